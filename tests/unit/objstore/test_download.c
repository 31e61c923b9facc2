/* Downloads that a later process continues, and the time limit of listings. */
#include "objstore_int.h"

#include "env/env_sim.h"
#include <rq/env_impl.h>
#include <rq/util/clamp.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

enum { SMALL = 300, PART = 100, MIB = 1024 * 1024 };

static struct {
    struct sim_disk *disk;
    struct env *env;
    struct env_ops ops;
    const char *etag;            /* its first character determines the content */
    size_t total, stop_at, from; /* from: start of the last response */
    int stop_rc;
    uint64_t now_ns, silent_requests;
    uint8_t object[18 * MIB], file[18 * MIB];
} t;

static int fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel,
                 struct err_text *why)
{
    char text[80];
    int rc = err_set(why, 0, "stopped");
    (void)e;
    (void)cancel;
    t.from = 0;
    for (size_t i = 0; i < f->header_count; i++)
        if (strcmp(f->headers[i].name, "range") == 0)
            t.from = strtoul(f->headers[i].value + strlen("bytes="), NULL, 10);
    if (t.from >= t.total)
        f->status = 416;
    else if (t.from > 0)
        f->status = 206;
    else
        f->status = 200;
    f->on_header(f->ctx, slice_str("etag"), slice_str(t.etag));
    (void)snprintf(text, sizeof(text), "%zu", t.total - t.from);
    f->on_header(f->ctx, slice_str("content-length"), slice_str(text));
    (void)snprintf(text, sizeof(text), "bytes %zu-%zu/%zu", t.from, t.total - 1, t.total);
    f->on_header(f->ctx, slice_str("content-range"), slice_str(text));
    for (size_t at = t.from; rc == 0 && at < t.stop_at; at += MIB)
        rc = f->on_body(f->ctx, f->status,
                        slice_of(t.object + at, t.stop_at - at < MIB ? t.stop_at - at : MIB));
    return rc == 0 && f->status != 416 && t.stop_at < t.total ? t.stop_rc : rc;
}

static bool job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    (void)e;
    (void)ns;
    (void)cancel;
    return true;
}

/* Returns the number of bytes that were taken from the existing file. */
static size_t get(const char *name, const char *etag, size_t total, size_t stop_at)
{
    static const atomic_bool cancel = false;
    struct objstore s = {
        .env = t.env,
        .kind = &objstore_s3,
        .name = name,
        .s3 = {.id = "k", .secret = "s", .region = "r", .bucket = "b", .endpoint = "http://store"}};
    struct err_text why;
    uint64_t bytes;
    size_t got;

    t.etag = etag;
    t.total = total;
    t.stop_at = stop_at;
    for (size_t i = 0; i < total; i++)
        t.object[i] = (uint8_t)(i % 251 + (uint8_t)etag[0]);
    assert_int_equal(objstore_get(&s, 0, "/to", 60 * ENV_S_NS, &cancel, &bytes, &why),
                     stop_at < total ? t.stop_rc : 0);
    if (stop_at == total) {
        assert_int_equal(sim_disk_cache_read(t.disk, "/to", t.file, sizeof(t.file), 0, &got), 0);
        assert_int_equal(got, total);
        assert_true(memcmp(t.file, t.object, total) == 0);
    }
    return t.from;
}

static void test_each_process_continues(void **state)
{
    (void)state;
    for (size_t at = 0; at < SMALL; at += PART)
        assert_int_equal(get("db", "a", SMALL, at + PART), at);
}

static void test_a_part_of_another_object_is_not_used(void **state)
{
    (void)state;
    (void)get("db", "a", SMALL, PART);
    assert_int_equal(get("db", "b", SMALL, SMALL), 0);
    (void)get("db", "a", SMALL, PART);
    assert_int_equal(get("other", "a", SMALL, SMALL), 0);
    (void)get("db", "W/a", SMALL, PART);
    assert_int_equal(get("db", "W/a", SMALL, SMALL), 0);
    (void)get("db", "a", SMALL, PART);
    assert_int_equal(get("db", "b", PART, 1), 0);
    assert_int_equal(get("db", "b", PART, PART), 1);
}

static void test_a_damaged_part_is_not_used(void **state)
{
    (void)state;
    for (uint64_t at = 0, size = 1; at < size; at += 3) {
        (void)get("db", "a", SMALL, PART);
        assert_int_equal(sim_disk_cache_size(t.disk, "/to", &size), 0);
        assert_int_equal(sim_disk_flip_cached(t.disk, "/to", at, 0), 0);
        assert_int_equal(get("db", "a", SMALL, SMALL), at >= PART && at < SMALL ? PART : 0);
    }
}

static void test_progress_is_saved_during_a_response(void **state)
{
    (void)state;
    t.stop_rc = ERR_IO; /* nothing is saved after it, as after a kill */
    (void)get("db", "a", 17 * MIB + 1, 17 * MIB);
    assert_int_equal(get("db", "a", 17 * MIB + 1, 17 * MIB + 1), 16 * MIB);
}

static uint64_t now_ns(struct env *e)
{
    (void)e;
    return t.now_ns;
}

/* Sends three pages in 2 s each, and is silent from then on. */
static int fetch_page(struct env *e, struct env_fetch *f, const atomic_bool *cancel,
                      struct err_text *why)
{
    (void)e;
    (void)cancel;
    if (t.now_ns >= 6 * ENV_S_NS) {
        t.silent_requests++;
        t.now_ns += min_u64(f->timeout_ms ? f->timeout_ms : UINT64_MAX, f->stall_ms) * ENV_MS_NS;
        return err_set(why, ERR_TIMEOUT, "silent");
    }
    t.now_ns += 2 * ENV_S_NS;
    f->status = 200;
    return buf_printf(f->answer,
                      "<R><IsTruncated>true</IsTruncated>"
                      "<NextContinuationToken>%u</NextContinuationToken></R>",
                      (unsigned)(t.now_ns / ENV_S_NS));
}

static void test_the_timeout_applies_to_each_page_of_a_listing(void **state)
{
    static const char text[] =
        "{\"type\":\"s3\",\"timeout\":\"5s\",\"sub\":{\"access_key_id\":\"k\","
        "\"secret_access_key\":\"s\",\"region\":\"r\",\"bucket\":\"b\",\"path\":\"db\"}}";
    static const enum objstore_use uses[] = {OBJSTORE_RESTORE, OBJSTORE_INSPECT};
    static const atomic_bool cancel = false;
    const struct env_ops before = t.ops;
    struct objstore_config config;
    struct objstore *s;
    struct err_text why;

    (void)state;
    t.ops.fetch = fetch_page;
    t.ops.now_ns = now_ns;
    for (size_t i = 0; i < sizeof(uses) / sizeof(uses[0]); i++) {
        t.now_ns = t.silent_requests = 0;
        assert_int_equal(objstore_parse(t.env, slice_str(text), uses[i], &config, &s, &why), 0);
        assert_int_equal(objstore_archive_list(s, (struct objstore_visitor){0}, &cancel, &why),
                         ERR_TIMEOUT);
        assert_int_equal(t.now_ns / ENV_S_NS, 6 + 5);
        assert_int_equal(t.silent_requests, 2);
        objstore_free(s);
    }
    t.ops = before;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_process_continues),
        cmocka_unit_test(test_a_part_of_another_object_is_not_used),
        cmocka_unit_test(test_a_damaged_part_is_not_used),
        cmocka_unit_test(test_progress_is_saved_during_a_response),
        cmocka_unit_test(test_the_timeout_applies_to_each_page_of_a_listing),
    };
    struct sim_disk_config config;

    sim_disk_config_default(&config, 1);
    t.disk = sim_disk_create(&config);
    t.env = env_sim_create(t.disk, 1);
    t.ops = *t.env->ops;
    t.ops.fetch = fetch;
    t.ops.job_sleep = job_sleep;
    t.env->ops = &t.ops;
    t.stop_rc = ERR_CANCELED;
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    env_sim_destroy(t.env);
    sim_disk_destroy(t.disk);
    return failed;
}
