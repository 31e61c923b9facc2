/* A failing disk halts one of three nodes in a process, under load
 * (internals/library.md, "A halt does not end the process"). The variable RQ_ROUNDS adds so many halts
 * at later and later file operations. */
#include "nodes.h"
#include <rq/local.h>
#include <rq/util/assert.h>

#include <errno.h>
#include <sys/syscall.h>

enum { WRITERS = 3, ROWS_MAX = 1000 * 1000, BULK_MB = 100 };

/* A halt loses memory. */
__attribute__((visibility("default"))) int leak_check_is_off(void) __asm__("__lsan_is_turned_off");
int leak_check_is_off(void)
{
    return 1;
}

/* ---- the disk of node 1 ---------------------------------------------------------------------- */

struct fault {
    long call;
    const char *path; /* a part of it */
    const char *option;
    int delay; /* so many matching calls succeed; all later ones fail */
};
static _Atomic(const struct fault *) armed;
static atomic_int matches;

static bool has_path(int fd, const char *part)
{
    char link[32], path[1024] = "";

    snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, part);
}

static bool fails(long call, int fd)
{
    const struct fault *f = armed;
    const bool is_due = f && f->call == call && has_path(fd, f->path) && matches++ >= f->delay;

    errno = EIO;
    return is_due;
}

int failing_sync(int fd) __asm__("fdatasync");
int failing_sync(int fd)
{
    return fails(SYS_fdatasync, fd) ? -1 : (int)syscall(SYS_fdatasync, fd);
}

ssize_t failing_write(int fd, const void *bytes, size_t len, off_t at) __asm__("pwrite");
ssize_t failing_write(int fd, const void *bytes, size_t len, off_t at)
{
    return fails(SYS_pwrite64, fd) ? -1 : syscall(SYS_pwrite64, fd, bytes, len, at);
}

/* ---- its clients ----------------------------------------------------------------------------- */

static struct seen seen;
static atomic_int last_row;
static bool acknowledged[ROWS_MAX];

static void *rows_write(void *arg)
{
    while (seen.stops == 0) {
        const int row = ++last_row;
        ASSERT(row < ROWS_MAX);
        acknowledged[row] =
            http(1, "POST /db/execute",
                 text("[\"INSERT INTO t(rowid, x) VALUES(%d, zeroblob(3000))\"]", row),
                 "\"rows_affected\":1");
    }
    return arg;
}

static void *pages_read(void *local)
{
    const struct local_options options = {.database = "default", .level = LOCAL_LEVEL_NONE};
    struct local_conn *c;
    struct err_text why;
    const uint8_t *page;

    if (local_open(local, &options, &c, &why) != 0)
        return NULL;
    for (; seen.stops == 0; usleep(200))
        if (local_begin(c, false) == 0 && local_page(c, 1, &page) == 0)
            ASSERT(memcmp(page, "SQLite", 6) == 0);
    local_close(c);
    return NULL;
}

#define ENDLESS "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x FROM c) SELECT count(*) FROM c"

static void *endless_read(void *arg)
{
    (void)http(1, "POST /db/query?db_timeout=1h&timeout=1h", "[\"" ENDLESS "\"]", "");
    return arg;
}

static void *endless_write(void *arg)
{
    (void)http(1, "POST /databases/other/db/execute?db_timeout=1h&timeout=1h",
               "[\"CREATE TABLE u AS " ENDLESS "\"]", "");
    return arg;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void halt_and_close(rqlite_node node, const struct fault *f)
{
    pthread_t threads[1 + WRITERS];
    struct local *local;
    struct err_text why;

    assert_int_equal(embed_connection_begin(&node, &local, &why), 0);
    matches = 0;
    armed = f;
    for (int i = 0; i <= WRITERS; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, i ? rows_write : pages_read, local), 0);
    EVENTUALLY(seen.stops == 1);
    for (int i = 0; i <= WRITERS; i++)
        pthread_join(threads[i], NULL);
    assert_false(http(1, "GET /status", "", "HTTP"));
    EXPECT(rqlite_node_reload(node), FAILED, "");
    print_message("%s\n", rqlite_node_error());
    embed_connection_end(node);
    SUCCEEDS(rqlite_node_close(node));
    armed = NULL;
    for (int fd = 0; fd < 1024; fd++)
        assert_false(has_path(fd, "/n1"));
    assert_int_not_equal(system(text("grep -q /n1/ /proc/%d/maps", (int)getpid())), 0);
}

static void rows_check(int node, int after)
{
    for (int row = after + 1; row <= last_row; row++)
        if (acknowledged[row])
            EVENTUALLY(http(node, "POST /db/query?level=none",
                            text("[\"SELECT length(x) FROM t WHERE rowid=%d\"]", row), "[[3000]]"));
}

static rqlite_node member_open(int i, const char *option)
{
    rqlite_node node;

    SUCCEEDS(try_open(
        i,
        OPTIONS(with_http(i), "-bootstrap-expect=3",
                text("%s,%s:%d,%s:%d", joining(1), host, RAFT_PORT + 2, host, RAFT_PORT + 3),
                "-join-interval=100ms", "-cdc-config=stream", "-raft-snap=8", "-raft-snap-int=20ms",
                option),
        i == 1 ? watch(&seen, "") : NULL, &node));
    return node;
}

static void test_the_others_continue_and_no_acknowledged_row_is_lost(void **state)
{
    (void)state;
    static const struct fault faults[] = {
        {SYS_fdatasync, "/n1/raft/", NULL, 10},
        {SYS_pwrite64, "/n1/db.sqlite", "-on-disk", 30},
        {SYS_fdatasync, "/n1/cdc/", NULL, 1}, /* it halts in a job */
    };
    const int count = 3,
              more = getenv("RQ_ROUNDS") ? (int)strtol(getenv("RQ_ROUNDS"), NULL, 10) : 0;
    const rqlite_node second = member_open(2, NULL), third = member_open(3, NULL);
    static struct fault any[1000]; /* the other nodes may still read an earlier one */

    assert_in_range(more, 0, 1000);
    for (int i = 0; i < more; i++)
        any[i] = (struct fault){i % 2 ? SYS_fdatasync : SYS_pwrite64, "/n1/",
                                i % 4 < 2 ? "-on-disk" : NULL, 3 * i};
    for (int i = 0; i < count + more; i++) {
        const struct fault *f = i < count ? &faults[i] : &any[i - count];
        const rqlite_node node = member_open(1, f->option);
        const int before = last_row;
        SUCCEEDS(rqlite_node_wait_ready(node, WAIT_MS));
        EVENTUALLY(http(1, "POST /db/execute", "[\"CREATE TABLE IF NOT EXISTS t(x)\"]", "200 OK"));
        if (i % 3 != 1)
            (void)rqlite_node_transfer(node, "n1", WAIT_MS);
        halt_and_close(node, f);
        rows_check(2, before);
    }
    const rqlite_node node = member_open(1, NULL);
    rows_check(1, 0);
    SUCCEEDS(rqlite_node_close(node));
    SUCCEEDS(rqlite_node_close(second));
    SUCCEEDS(rqlite_node_close(third));
}

static const struct fault log_fault = {SYS_fdatasync, "/n1/raft/", NULL, 5};

static void test_endless_statements_end(void **state)
{
    (void)state;
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), watch(&seen, ""));
    pthread_t reader, writer;

    row_write(1);
    assert_true(http(1, "PUT /databases/other", "", " 20"));
    assert_int_equal(pthread_create(&reader, NULL, endless_read, NULL), 0);
    assert_int_equal(pthread_create(&writer, NULL, endless_write, NULL), 0);
    EVENTUALLY(http(1, "GET /db/running", "", "RECURSIVE"));
    EVENTUALLY(http(1, "GET /databases/other/db/running", "", "CREATE"));
    halt_and_close(node, &log_fault);
    pthread_join(reader, NULL);
    pthread_join(writer, NULL);
}

static long heap_mb(void)
{
    return heap_bytes() >> 20;
}

static void test_the_pages_in_memory_are_freed(void **state)
{
    (void)state;
    if (heap_bytes() == 0) {
        print_message("a sanitizer hides the size of the heap\n");
        skip();
    }
    const long before = heap_mb();
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), watch(&seen, ""));
    row_write(1);
    for (int i = 0; i < BULK_MB; i++)
        assert_true(http(1, "POST /db/execute", "[\"INSERT INTO t VALUES(randomblob(1 << 20))\"]",
                         "\"rows_affected\":1"));
    const long used = heap_mb() - before;
    halt_and_close(node, &log_fault);
    print_message("%ld of %ld MB remain\n", heap_mb() - before, used);
    assert_true(heap_mb() - before < BULK_MB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        NODE_TEST(test_the_others_continue_and_no_acknowledged_row_is_lost),
        NODE_TEST(test_endless_statements_end),
        NODE_TEST(test_the_pages_in_memory_are_freed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
