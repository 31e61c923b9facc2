/* contract_file.c — tests files, names, directories and locks. All cases run in jobs. */
#include "env_contract.h"
#include <stdio.h>
#include <string.h>

enum { PATH_BYTES = 512 };

struct path {
    char text[PATH_BYTES];
};

static struct path path_of(struct contract *c, const char *name)
{
    struct path p;
    int len = snprintf(p.text, sizeof(p.text), "%s/%s", c->driver->folder(), name);

    CHECK(len > 0);
    CHECK((size_t)len < sizeof(p.text));
    return p;
}

static struct env_file *open_file(struct contract *c, const char *name, unsigned flags)
{
    struct env_file *f = NULL;

    CHECK(env_dir_create(c->env, c->driver->folder()) == 0);
    CHECK(env_file_open(c->env, path_of(c, name).text, flags, &f) == 0);
    return f;
}

static void put_file(struct contract *c, const char *name, const char *text)
{
    struct env_file *f = open_file(c, name, ENV_FILE_CREATE);

    CHECK(env_file_truncate(f, 0) == 0);
    CHECK(env_file_write(f, text, strlen(text), 0) == 0);
    CHECK(env_file_sync(f) == 0);
    env_file_close(f);
}

static void check_file(struct contract *c, const char *name, const char *text)
{
    struct env_file *f = open_file(c, name, ENV_FILE_READONLY);
    char bytes[64] = "";
    size_t got = 0;

    CHECK(env_file_read(f, bytes, sizeof(bytes) - 1, 0, &got) == 0);
    CHECK(got == strlen(text));
    CHECK_TEXT(bytes, text);
    env_file_close(f);
}

static void job_write_read(struct contract *c)
{
    struct env_file *f = open_file(c, "a", ENV_FILE_CREATE);
    uint8_t bytes[16];
    size_t got = 99;
    uint64_t size = 99;

    CHECK(env_file_size(f, &size) == 0);
    CHECK(size == 0);
    CHECK(env_file_read(f, bytes, 4, 0, &got) == 0);
    CHECK(got == 0);
    CHECK(env_file_write(f, "hello", 5, 0) == 0);
    static alignas(ENV_DIRECT_ALIGN) uint8_t block[ENV_DIRECT_ALIGN] = "hallo";
    CHECK(env_file_write_direct(f, block, sizeof(block), 0) == 0); /* over cached bytes */
    CHECK(env_file_read(f, bytes, 5, 0, &got) == 0);
    CHECK(memcmp(bytes, "hallo", 5) == 0);
    CHECK(env_file_write_direct(f, "e", 1, 1) == 0); /* not aligned */
    CHECK(env_file_truncate(f, 5) == 0);
    CHECK(env_file_write(f, "J", 1, 0) == 0); /* in place */
    CHECK(env_file_read(f, bytes, 5, 0, &got) == 0);
    CHECK(got == 5);
    CHECK(memcmp(bytes, "Jello", 5) == 0);
    int rc = ERR_BUSY;
    for (int i = 0; rc == ERR_BUSY && i < 100; i++)
        rc = env_file_read_cached(f, bytes, 4, 1);
    CHECK(rc == ERR_NOT_SUPPORTED || (rc == 0 && memcmp(bytes, "ello", 4) == 0));
    CHECK(env_file_read_cached(f, bytes, 5, 1) != 0);
    /* short at the end */
    env_file_read_ahead(f, 4096, 3);
    CHECK(env_file_read(f, bytes, 16, 3, &got) == 0);
    CHECK(got == 2);
    CHECK(memcmp(bytes, "lo", 2) == 0);
    CHECK(env_file_read(f, bytes, 16, 5, &got) == 0);
    CHECK(got == 0);
    CHECK(env_file_read(f, bytes, 16, 1000, &got) == 0);
    CHECK(got == 0);
    CHECK(env_file_write(f, "", 0, 0) == 0);
    CHECK(env_file_size(f, &size) == 0);
    CHECK(size == 5);
    CHECK(env_file_sync(f) == 0);
    env_file_close(f);
    check_file(c, "a", "Jello");
    env_file_close(NULL);
}

static void test_file_reads_what_was_written(struct contract *c)
{
    contract_job(c, ENV_LANE_LOG, job_write_read);
}

static void job_gap(struct contract *c)
{
    struct env_file *f = open_file(c, "gap", ENV_FILE_CREATE);
    uint8_t bytes[10003];
    size_t got;
    uint64_t size;

    CHECK(env_file_write(f, "end", 3, 10000) == 0);
    CHECK(env_file_size(f, &size) == 0);
    CHECK(size == 10003);
    CHECK(env_file_read(f, bytes, sizeof(bytes), 0, &got) == 0);
    CHECK(got == 10003);
    for (size_t i = 0; i < 10000; i++)
        CHECK(bytes[i] == 0);
    CHECK(memcmp(bytes + 10000, "end", 3) == 0);
    env_file_close(f);
}

static void test_file_gap_reads_as_zeros(struct contract *c)
{
    contract_job(c, ENV_LANE_APPLY, job_gap);
}

static void job_truncate(struct contract *c)
{
    struct env_file *f = open_file(c, "cut", ENV_FILE_CREATE);
    uint8_t bytes[16];
    size_t got;
    uint64_t size;

    CHECK(env_file_write(f, "0123456789", 10, 0) == 0);
    CHECK(env_file_truncate(f, 4) == 0);
    CHECK(env_file_size(f, &size) == 0);
    CHECK(size == 4);
    CHECK(env_file_read(f, bytes, 16, 0, &got) == 0);
    CHECK(got == 4);
    CHECK(env_file_truncate(f, 8) == 0);
    CHECK(env_file_read(f, bytes, 16, 0, &got) == 0);
    CHECK(got == 8);
    CHECK(memcmp(bytes, "0123\0\0\0\0", 8) == 0);
    env_file_close(f);
}

static void test_file_truncate_shrinks_and_grows_with_zeros(struct contract *c)
{
    contract_job(c, ENV_LANE_READ, job_truncate);
}

static void job_open(struct contract *c)
{
    struct env_file *f = (struct env_file *)(void *)c; /* must stay untouched */
    struct env_file *before = f;

    CHECK(env_dir_create(c->env, c->driver->folder()) == 0);
    CHECK(env_file_open(c->env, path_of(c, "none").text, 0, &f) == ERR_NOT_FOUND);
    CHECK(env_file_open(c->env, path_of(c, "none").text, ENV_FILE_READONLY, &f) == ERR_NOT_FOUND);
    CHECK(env_file_open(c->env, path_of(c, "no/such/folder").text, ENV_FILE_CREATE, &f) ==
          ERR_NOT_FOUND);
    put_file(c, "there", "x");
    CHECK(env_file_open(c->env, path_of(c, "there").text, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE,
                        &f) == ERR_EXISTS);
    CHECK(f == before);
    f = open_file(c, "new", ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE);
    env_file_close(f);
    check_file(c, "there", "x");
    check_file(c, "new", "");
}

static void test_file_open_finds_refuses_and_creates(struct contract *c)
{
    contract_job(c, ENV_LANE_LOG, job_open);
}

static void job_names(struct contract *c)
{
    const char *folder = c->driver->folder();

    put_file(c, "one", "1");
    put_file(c, "two", "2");
    CHECK(env_file_rename(c->env, path_of(c, "one").text, path_of(c, "three").text) == 0);
    check_file(c, "three", "1");
    CHECK(env_file_rename(c->env, path_of(c, "three").text, path_of(c, "two").text) == 0);
    check_file(c, "two", "1"); /* replaced */
    CHECK(env_file_rename(c->env, path_of(c, "one").text, path_of(c, "two").text) == ERR_NOT_FOUND);
    CHECK(env_dir_sync(c->env, folder) == 0);
    CHECK(env_file_remove(c->env, path_of(c, "two").text) == 0);
    CHECK(env_file_remove(c->env, path_of(c, "two").text) == ERR_NOT_FOUND);
    CHECK(env_dir_sync(c->env, folder) == 0);
}

static void test_file_rename_replaces_and_remove_removes(struct contract *c)
{
    contract_job(c, ENV_LANE_LOG, job_names);
}

static void job_link(struct contract *c)
{
    struct env_file_facts one, two;

    put_file(c, "one", "1");
    CHECK(env_file_link(c->env, path_of(c, "one").text, path_of(c, "two").text) == 0);
    CHECK(env_file_link(c->env, path_of(c, "one").text, path_of(c, "two").text) == ERR_EXISTS);
    CHECK(env_file_link(c->env, path_of(c, "none").text, path_of(c, "three").text) ==
          ERR_NOT_FOUND);
    CHECK(env_file_stat(c->env, path_of(c, "one").text, &one) == 0);
    CHECK(env_file_stat(c->env, path_of(c, "two").text, &two) == 0);
    CHECK(one.size == 1);
    CHECK(one.inode == two.inode);
    CHECK(one.changed_ns == two.changed_ns);
    CHECK(env_file_remove(c->env, path_of(c, "one").text) == 0);
    check_file(c, "two", "1");
    put_file(c, "one", "longer");
    CHECK(env_file_stat(c->env, path_of(c, "one").text, &one) == 0);
    CHECK(one.size == 6);
    CHECK(one.inode != two.inode);
    CHECK(env_file_stat(c->env, path_of(c, "none").text, &one) == ERR_NOT_FOUND);
    CHECK(env_file_protect(c->env, path_of(c, "none").text, true) == ERR_NOT_FOUND);
    CHECK(env_file_protect(c->env, path_of(c, "two").text, true) == 0);
    check_file(c, "two", "1");
    CHECK(env_file_protect(c->env, path_of(c, "two").text, false) == 0);
    put_file(c, "two", "2");
    CHECK(env_dir_sync(c->env, c->driver->folder()) == 0);
}

static void test_file_link_gives_a_second_name(struct contract *c)
{
    contract_job(c, ENV_LANE_LOG, job_link);
}

struct listing {
    unsigned a, b, others;
};

static void on_entry(void *ctx, const char *name)
{
    struct listing *l = ctx;

    l->a += strcmp(name, "a") == 0;
    l->b += strcmp(name, "b") == 0;
    l->others += strcmp(name, "a") != 0 && strcmp(name, "b") != 0;
}

struct scan {
    unsigned files, directories, limit;
};

static bool on_scanned(void *ctx, const char *name, const struct env_file_facts *facts)
{
    struct scan *s = ctx;

    CHECK(facts->kind == (strcmp(name, "deep") == 0 ? ENV_KIND_DIRECTORY : ENV_KIND_REGULAR));
    s->files += facts->kind == ENV_KIND_REGULAR;
    s->directories += facts->kind == ENV_KIND_DIRECTORY;
    return s->files + s->directories < s->limit;
}

static void check_scan(struct contract *c)
{
    struct scan all = {.limit = 10}, first = {.limit = 1};
    struct env_file_facts facts;

    CHECK(env_dir_scan(c->env, path_of(c, "list").text, on_scanned, &all) == 0);
    CHECK(all.files == 2);
    CHECK(all.directories == 1);
    CHECK(env_dir_scan(c->env, path_of(c, "list").text, on_scanned, &first) == 0);
    CHECK(first.files + first.directories == 1);
    CHECK(env_dir_scan(c->env, path_of(c, "nowhere").text, on_scanned, &all) == ERR_NOT_FOUND);
    CHECK(env_file_stat(c->env, path_of(c, "list/deep").text, &facts) == 0);
    CHECK(facts.kind == ENV_KIND_DIRECTORY);
}

static void check_dir_remove(struct contract *c)
{
    const struct path outer = path_of(c, "list/gone"), inner = path_of(c, "list/gone/too");
    struct env_file_facts facts;

    CHECK(env_dir_create(c->env, inner.text) == 0);
    put_file(c, "list/gone/too/a", "");
    CHECK(env_dir_remove(c->env, inner.text) == ERR_EXISTS);
    CHECK(env_file_remove(c->env, path_of(c, "list/gone/too/a").text) == 0);
    CHECK(env_dir_remove(c->env, outer.text) == ERR_EXISTS);
    CHECK(env_dir_remove(c->env, inner.text) == 0);
    CHECK(env_dir_remove(c->env, inner.text) == ERR_NOT_FOUND);
    CHECK(env_dir_remove(c->env, outer.text) == 0);
    CHECK(env_file_stat(c->env, outer.text, &facts) == ERR_NOT_FOUND);
}

static void job_list(struct contract *c)
{
    struct listing l = {0, 0, 0};

    put_file(c, "list", "");
    CHECK(env_file_remove(c->env, path_of(c, "list").text) == 0);
    CHECK(env_dir_create(c->env, path_of(c, "list/deep/er").text) == 0);
    CHECK(env_dir_create(c->env, path_of(c, "list/deep/er").text) == 0); /* it was there */
    put_file(c, "list/a", "");
    put_file(c, "list/b", "");
    put_file(c, "list/deep/c", "");
    CHECK(env_dir_list(c->env, path_of(c, "list").text, on_entry, &l) == 0);
    /* plain files of this directory only */
    CHECK(l.a == 1);
    CHECK(l.b == 1);
    CHECK(l.others == 0);
    check_scan(c);
    check_dir_remove(c);
    CHECK(env_dir_list(c->env, path_of(c, "nowhere").text, on_entry, &l) == ERR_NOT_FOUND);
    CHECK(env_dir_sync(c->env, path_of(c, "nowhere").text) == ERR_NOT_FOUND);
}

static void test_directory_lists_its_plain_files(struct contract *c)
{
    contract_job(c, ENV_LANE_READ, job_list);
}

static void job_lock(struct contract *c)
{
    struct env_lock *first = NULL;
    struct env_lock *second = NULL;

    CHECK(env_dir_create(c->env, c->driver->folder()) == 0);
    CHECK(env_lock_take(c->env, path_of(c, "lock").text, &first) == 0);
    CHECK(env_lock_take(c->env, path_of(c, "lock").text, &second) == ERR_BUSY);
    env_lock_release(first);
    CHECK(env_lock_take(c->env, path_of(c, "lock").text, &second) == 0);
    env_lock_release(second);
    env_lock_release(NULL);
}

static void test_lock_excludes_until_released(struct contract *c)
{
    contract_job(c, ENV_LANE_LOG, job_lock);
}

static void job_range_locks(struct contract *c)
{
    const struct contract_driver *d = c->driver;
    struct env_file *f = open_file(c, "locked", ENV_FILE_CREATE);
    struct path p = path_of(c, "locked");

    CHECK(env_file_lock(f, ENV_LOCKED_EXCLUSIVE, 100, 10) == 0);
    CHECK(d->other_lock(p.text, ENV_LOCKED_SHARED, 109, 2) == ERR_BUSY);
    CHECK(d->other_lock(p.text, ENV_LOCKED_EXCLUSIVE, 99, 1) == 0);
    CHECK(d->other_lock(p.text, ENV_LOCKED_EXCLUSIVE, 110, 1) == 0);
    CHECK(env_file_lock(f, ENV_LOCKED_SHARED, 110, 1) == ERR_BUSY);
    /* A part of the range changes, the rest stays. */
    CHECK(env_file_lock(f, ENV_LOCKED_SHARED, 104, 2) == 0);
    CHECK(d->other_lock(p.text, ENV_LOCKED_SHARED, 103, 1) == ERR_BUSY);
    CHECK(d->other_lock(p.text, ENV_LOCKED_SHARED, 106, 1) == ERR_BUSY);
    CHECK(d->other_lock(p.text, ENV_LOCKED_SHARED, 104, 2) == 0);
    /* A refused upgrade keeps the shared lock. */
    CHECK(env_file_lock(f, ENV_LOCKED_EXCLUSIVE, 104, 1) == ERR_BUSY);
    CHECK(d->other_lock(p.text, ENV_LOCKED_EXCLUSIVE, 104, 1) == ERR_BUSY);
    CHECK(env_file_lock(f, ENV_UNLOCKED, 104, 1) == 0);
    CHECK(d->other_lock(p.text, ENV_LOCKED_EXCLUSIVE, 104, 1) == 0);
    CHECK(env_file_is_open_elsewhere(f));
    d->other_exit();
    CHECK(!env_file_is_open_elsewhere(f));
    CHECK(env_file_lock(f, ENV_LOCKED_EXCLUSIVE, 104, 7) == 0);
    CHECK(d->other_lock(p.text, ENV_LOCKED_SHARED, 100, 1) == ERR_BUSY);
    env_file_close(f);
    CHECK(d->other_lock(p.text, ENV_LOCKED_EXCLUSIVE, 0, 200) == 0);
    d->other_exit();
}

static void test_file_locks_conflict_with_another_process(struct contract *c)
{
    contract_job(c, ENV_LANE_READ, job_range_locks);
}

static void job_map(struct contract *c)
{
    struct env_file *f = open_file(c, "mapped", ENV_FILE_CREATE);
    struct path p = path_of(c, "mapped");
    void *first = NULL, *second = NULL;

    CHECK(env_file_write(f, "01234567", 8, 0) == 0);
    CHECK(env_file_map(f, 0, 8, &first) == 0);
    CHECK(env_file_write(f, "abcdefgh", 8, 5000) == 0); /* not at the start of a page */
    CHECK(env_file_map(f, 5000, 8, &second) == 0);
    CHECK(memcmp(first, "01234567", 8) == 0);
    CHECK(memcmp(second, "abcdefgh", 8) == 0);
    ((uint8_t *)first)[7] = 'X';
    ((uint8_t *)second)[1] = 'Y';
    CHECK(c->driver->other_byte(p.text, 7) == 'X');
    CHECK(c->driver->other_byte(p.text, 5001) == 'Y');
    env_file_close(f);
}

static void test_file_mapping_is_shared_with_another_process(struct contract *c)
{
    contract_job(c, ENV_LANE_APPLY, job_map);
}

static void job_disk_free(struct contract *c)
{
    uint64_t bytes = 0, all = 0;

    CHECK(env_dir_create(c->env, c->driver->folder()) == 0);
    CHECK(env_disk_free(c->env, c->driver->folder(), &bytes) == 0);
    CHECK(env_disk_size(c->env, c->driver->folder(), &all) == 0);
    CHECK(bytes > 0);
    CHECK(bytes <= all);
}

static void test_disk_reports_its_space(struct contract *c)
{
    contract_job(c, ENV_LANE_READ, job_disk_free);
}

const struct contract_case contract_file_cases[] = {
    {"file_reads_what_was_written", test_file_reads_what_was_written},
    {"file_gap_reads_as_zeros", test_file_gap_reads_as_zeros},
    {"file_truncate_shrinks_and_grows_with_zeros", test_file_truncate_shrinks_and_grows_with_zeros},
    {"file_open_finds_refuses_and_creates", test_file_open_finds_refuses_and_creates},
    {"file_rename_replaces_and_remove_removes", test_file_rename_replaces_and_remove_removes},
    {"file_link_gives_a_second_name", test_file_link_gives_a_second_name},
    {"file_locks_conflict_with_another_process", test_file_locks_conflict_with_another_process},
    {"file_mapping_is_shared_with_another_process",
     test_file_mapping_is_shared_with_another_process},
    {"directory_lists_its_plain_files", test_directory_lists_its_plain_files},
    {"lock_excludes_until_released", test_lock_excludes_until_released},
    {"disk_reports_its_space", test_disk_reports_its_space},
    {NULL, NULL},
};
