/* Uploads in parts, to servers that fail in the middle. Pauses take no time. */
#include "objstore_int.h"

#include "env/env_sim.h"
#include <rq/env_impl.h>

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define SESSION "http://store/session?upload_id=secret"
#define LARGE_BYTES (UINT64_C(100) * 1000 * 1000 * 1000)
enum { SMALL_BYTES = 25000, UNIT_BYTES = 256 * 1024, REQUESTS_MAX = 20000 };

static struct server {
    unsigned failures; /* requests that fail once half of the object is stored */
    int status;        /* of them; 0: the connection breaks */
    const char *body, *range;
    bool fails_at_end; /* once */
    bool discards;     /* all parts */
    bool has_other;    /* an object of another node; the server ignores conditions */
    unsigned lost_heads;

    uint64_t total, stored, sent, paused_ns;
    unsigned requests, parts;
    bool complete, aborted;
    struct err_text why;
} t;

static int reply(struct env_fetch *f, int status, const char *body, const char *range)
{
    f->status = status;
    if (range)
        f->on_header(f->ctx, slice_str("range"), slice_str(range));
    if (status == 0)
        return ERR_UNREACHABLE;
    return buf_append_str(f->answer, body ? body : "");
}

static int s3_serve(struct env_fetch *f)
{
    if (strstr(f->url, "?uploads"))
        return reply(f, 200, "<R><UploadId>1</UploadId></R>", NULL);
    if (strstr(f->url, "partNumber")) {
        assert_int_equal(f->body.offset, t.stored);
        assert_true(++t.parts <= 10000);
        t.stored += f->body.len;
        return reply(f, 200, NULL, NULL);
    }
    if (strcmp(f->method, "HEAD") == 0 && t.lost_heads > 0) {
        t.lost_heads--;
        return reply(f, 0, NULL, NULL);
    }
    if (strcmp(f->method, "POST") != 0)
        return reply(f, t.has_other ? 200 : 404, NULL, NULL);
    if (f->stall_ms < 5 * 60 * 1000) /* the time that this server needs to join the parts */
        return ERR_TIMEOUT;
    t.complete = !t.fails_at_end;
    t.fails_at_end = false;
    return reply(f, 200, t.complete ? "<R/>" : "<Error><Code>InternalError</Code></Error>", NULL);
}

/* Some parts are stored only partly, and some of those responses are lost. */
static int gcs_serve(struct env_fetch *f)
{
    char range[80];

    if (strcmp(f->url, SESSION) != 0) {
        assert_non_null(strstr(f->url, "uploadType=resumable&ifGenerationMatch=0"));
        f->on_header(f->ctx, slice_str("location"), slice_str(SESSION));
        return reply(f, 200, NULL, NULL);
    }
    if (t.discards)
        return reply(f, 308, NULL, NULL);
    (void)snprintf(range, sizeof(range), "bytes */%" PRIu64, t.total);
    if (f->body.len > 0) {
        assert_int_equal(f->body.offset, t.stored);
        assert_true(f->body.len % UNIT_BYTES == 0 || t.stored + f->body.len == t.total);
        (void)snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, t.stored,
                       t.stored + f->body.len - 1, t.total);
        t.stored += ++t.parts % 500 == 0 ? UNIT_BYTES : f->body.len;
    }
    assert_string_equal(f->headers[0].value, range);
    t.complete = t.stored == t.total;
    if (f->body.len > 0 && (t.parts % 1000 == 0 || (t.complete && t.fails_at_end)))
        return ERR_UNREACHABLE;
    (void)snprintf(range, sizeof(range), "bytes=0-%" PRIu64, t.stored - 1);
    return t.complete ? reply(f, 201, "{}", NULL) : reply(f, 308, NULL, range);
}

static int fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel,
                 struct err_text *why)
{
    (void)e;
    (void)cancel;
    (void)err_set(why, 0, "broken");
    assert_true(++t.requests < REQUESTS_MAX);
    t.sent += f->body.len;
    t.aborted |= strcmp(f->method, "DELETE") == 0;
    if (t.stored > t.total / 2 && t.failures > 0) {
        t.failures--;
        return reply(f, t.status, t.body, t.range);
    }
    return t.total == LARGE_BYTES ? gcs_serve(f) : s3_serve(f);
}

static bool job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    (void)e;
    (void)cancel;
    t.paused_ns += ns;
    return true;
}

/* Only an upload to S3 reads the file itself, for its signature. */
static int upload(const struct objstore_kind *kind, struct server server)
{
    static const atomic_bool cancel = false;
    static const struct objstore_mark mark = {"7", "c1"};
    static const struct objstore_found absent = {.exists = false};
    struct sim_disk_config config;
    char token[] = "Bearer t";

    t = server;
    t.total = kind == &objstore_gcs ? LARGE_BYTES : SMALL_BYTES;
    sim_disk_config_default(&config, 1);
    struct sim_disk *disk = sim_disk_create(&config);
    struct env *env = env_sim_create(disk, 1);
    struct env_ops ops = *env->ops;
    ops.fetch = fetch;
    ops.job_sleep = job_sleep;
    env->ops = &ops;
    struct objstore s = {
        .part_bytes = kind == &objstore_gcs ? 64 * UNIT_BYTES : 1,
        .s3 = {.id = "k", .secret = "s", .region = "r", .bucket = "b", .endpoint = "http://store"},
        .gcs = {
            .bucket = "b", .endpoint = "http://store", .token = token, .token_until_s = INT64_MAX}};
    struct objstore_put p = {.name = "db", .bytes = t.total, .mark = &mark, .expected = &absent};
    assert_int_equal(env_file_open(env, "/from", ENV_FILE_CREATE, &p.file), 0);
    assert_int_equal(env_file_truncate(p.file, SMALL_BYTES), 0);
    int rc = kind->put(&s, &p, &(struct objstore_limits){.env = env, .cancel = &cancel}, &t.why);
    env_file_close(p.file);
    env_sim_destroy(env);
    sim_disk_destroy(disk);
    assert_int_equal(rc == 0, t.complete && t.stored == t.total);
    assert_null(strstr(t.why.text, "secret"));
    return rc;
}

static void test_s3_continues_after_an_outage(void **state)
{
    (void)state;
    assert_int_equal(
        upload(&objstore_s3, (struct server){.failures = 90,
                                             .status = 400,
                                             .body = "<Error><Code>RequestTimeout</Code></Error>",
                                             .fails_at_end = true}),
        0);
    assert_true(t.paused_ns > 300 * ENV_S_NS);
    assert_true(t.sent < t.total + t.total / 50);
}

static void test_gcs_continues_after_an_outage(void **state)
{
    (void)state;
    assert_int_equal(upload(&objstore_gcs, (struct server){.failures = 90, .fails_at_end = true}),
                     0);
    assert_true(t.paused_ns > 300 * ENV_S_NS);
    assert_true(t.sent < t.total + t.total / 100);
}

static void test_an_upload_without_progress_ends(void **state)
{
    static const char *const ranges[] = {
        NULL, "bytes=0-5", "bytes=1-5", "bytes=0-x", "bytes=0-99999999999", "bytes=0-100000000000"};
    struct server server = {.failures = REQUESTS_MAX};

    (void)state;
    assert_int_equal(upload(&objstore_s3, server), ERR_UNREACHABLE);
    assert_true(t.aborted);
    assert_int_equal(upload(&objstore_gcs, server), ERR_UNREACHABLE);
    server.status = 412;
    assert_int_equal(upload(&objstore_gcs, server), ERR_STALE);
    server.status = 200;
    assert_int_equal(upload(&objstore_gcs, server), ERR_PROTOCOL);
    server.status = 308;
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
        server.range = ranges[i];
        assert_int_equal(upload(&objstore_gcs, server), ERR_PROTOCOL);
    }
    assert_int_equal(upload(&objstore_gcs, (struct server){.discards = true}), ERR_TIMEOUT);
    assert_true(t.paused_ns > 10 * ENV_S_NS);
}

static void test_s3_keeps_an_object_that_was_written_during_the_upload(void **state)
{
    (void)state;
    assert_int_equal(upload(&objstore_s3, (struct server){.has_other = true}), ERR_STALE);
    assert_true(t.aborted);
}

static void test_s3_joins_no_parts_without_a_comparison(void **state)
{
    (void)state;
    assert_int_not_equal(upload(&objstore_s3, (struct server){.lost_heads = 1000}), 0);
    assert_false(t.complete);
    assert_int_equal(upload(&objstore_s3, (struct server){.lost_heads = 6}), 0);
}

static void test_a_full_store_is_reported_at_once(void **state)
{
    static const struct {
        int status, rc;
        const char *body;
    } rows[] = {
        {507, ERR_NOSPC, NULL},
        {507, ERR_NOSPC, "<Error><Code>XMinioStorageFull</Code></Error>"},
        {400, ERR_NOSPC, "<Error><Code>XMinioAdminBucketQuotaExceeded</Code></Error>"},
        {403, ERR_NOSPC, "<Error><Code>QuotaExceeded</Code></Error>"},
        {403, ERR_DENIED, "<Error><Code>AccessDenied</Code></Error>"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct server server = {
            .failures = 1, .status = rows[i].status, .body = rows[i].body};
        assert_int_equal(upload(&objstore_s3, server), rows[i].rc);
        assert_true(t.aborted);
    }
    assert_int_equal(upload(&objstore_gcs, (struct server){.failures = 1, .status = 507}),
                     ERR_NOSPC);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_s3_continues_after_an_outage),
        cmocka_unit_test(test_gcs_continues_after_an_outage),
        cmocka_unit_test(test_s3_keeps_an_object_that_was_written_during_the_upload),
        cmocka_unit_test(test_an_upload_without_progress_ends),
        cmocka_unit_test(test_s3_joins_no_parts_without_a_comparison),
        cmocka_unit_test(test_a_full_store_is_reported_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
