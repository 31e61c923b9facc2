/* test_threads.c — runs reader threads concurrently with the writer, as the real program does. No
 * read fails, or returns a partial commit or a write that is taken back. The WAL stays bounded
 * although a read is always active, because the writer waits up to 20 ms for readers. The bound
 * requires shorter reads, which a busy machine may prevent. */
#include "db_fixture.h"
#include "db_int.h"
#include <pthread.h>
#include <rq/env_impl.h>
#include <stdatomic.h>
#include <time.h>

enum { READERS = 3, WRITES = 1500, WAL_LIMIT = 64 * 1024, LONG_READ_MS = 5, LOST_EVERY = 7 };

static struct node_db node;
static atomic_int stop;
static atomic_long bad, reads, long_reads;

static long long now_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000LL + t.tv_nsec / 1000000;
}

/* The threads are real, so virtual time is no use to one that waits for another. */
static bool real_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    (void)e;
    (void)cancel;
    (void)nanosleep(&(struct timespec){(time_t)(ns / ENV_S_NS), (long)(ns % ENV_S_NS)}, NULL);
    return true;
}

static void *read_on(void *ctx)
{
    const char *sql = "SELECT count(*), sum(x) FROM t";
    struct payload p = payload_make('q', &sql, 1);
    struct db_reader *r;
    struct record out;
    struct err_text why;

    (void)ctx;
    record_init(&out);
    if (db_reader_open(node.db, &r, &why))
        abort();
    while (!stop) {
        struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &out.sink};
        long long count, sum;
        on_reset(&out.sink);
        long long before = now_ms();
        int rc = db_query(r, &q, &why);
        long_reads += now_ms() - before > LONG_READ_MS;
        const char *row = strstr(out.text, "row");
        if (rc || !row || sscanf(row, "row %lld|%lld", &count, &sum) != 2 ||
            sum != count * (count + 1) / 2)
            bad++;
        reads++;
    }
    db_reader_close(r);
    free(p.bytes);
    record_fini(&out);
    return NULL;
}

/* The lost writes would change the sum. They are on the tip while sql is published, and during a
 * possible checkpoint; then a new term takes them back. */
static void apply_before_lost_writes(const char *sql)
{
    write_ahead(&node, sql);
    write_ahead(&node, "INSERT INTO t VALUES(-1)");
    commit_to(&node, node.applied + 1);
    write_ahead(&node, "INSERT INTO t VALUES(-2)");
    term_begin(&node);
}

static void test_readers_run_concurrently_with_the_writer(void **state)
{
    struct db_config c = config_default();
    struct db_state s;
    pthread_t threads[READERS];
    uint64_t wal_most = 0;

    (void)state;
    c.wal_limit_bytes = WAL_LIMIT;
    c.cache_pages = 10;
    node_db_init(&node, 1, &c);
    struct env_ops ops = *node.env->ops;
    ops.job_sleep = real_sleep;
    node.env->ops = &ops;
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY)");
    apply(&node, 'e', "INSERT INTO t VALUES(1)");
    for (int i = 0; i < READERS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, read_on, NULL), 0);
    for (int i = 2; i < WRITES; i++) {
        char sql[80];
        snprintf(sql, sizeof(sql), "INSERT INTO t VALUES(%d)", i);
        if (i % LOST_EVERY)
            apply(&node, 'e', sql);
        else
            apply_before_lost_writes(sql);
        db_state(node.db, &s);
        wal_most = s.wal_bytes > wal_most ? s.wal_bytes : wal_most;
    }
    stop = 1;
    for (int i = 0; i < READERS; i++)
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    assert_int_equal(bad, 0);
    assert_true(reads > 0);
    if (long_reads == 0)
        assert_true(wal_most < 32 * WAL_LIMIT);
    else
        print_message("the WAL is not judged: %ld of %ld reads took longer than %d ms\n",
                      long_reads, reads, LONG_READ_MS);
    node_db_fini(&node);
}

/* The first call begins a write of the header that readers use, and the second one ends it. */
static void header_write_toggle(void)
{
    node.db->files.wal.readers[16] ^= 1;
    atomic_fetch_add(&node.db->files.wal.header_writes, 1);
}

static bool sleep_until_published(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    (void)e;
    (void)ns;
    (void)cancel;
    header_write_toggle();
    return true;
}

/* The test above meets this moment only once in hundreds of runs. */
static void test_a_reader_opens_while_a_commit_is_published(void **state)
{
    const struct db_config c = config_default();
    struct db_reader *r;
    struct err_text why;

    (void)state;
    node_db_init(&node, 1, &c);
    struct env_ops ops = *node.env->ops;
    ops.job_sleep = sleep_until_published;
    node.env->ops = &ops;
    apply(&node, 'e', "CREATE TABLE t(x)");
    header_write_toggle();
    assert_int_equal(db_reader_open(node.db, &r, &why), 0);
    db_reader_close(r);
    node_db_fini(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_reader_opens_while_a_commit_is_published),
        cmocka_unit_test(test_readers_run_concurrently_with_the_writer)};
    if (db_library_init(false) != 0)
        return 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
