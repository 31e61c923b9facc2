/* db_self_test.c — refuses a SQLite that this module does not understand
 * (internals/sql.md, "The self-test").
 *
 * The VFS relies on behaviour that SQLite does not document: how frames are written, which page it
 * expects from a read, and how it uses the WAL index. With a version that differs, intact data would
 * look damaged. So the runner calls this test before the node opens its directory. A leader executes
 * writes that depend on each of these behaviours, a follower applies the entries, and both must then
 * have the expected rows. Both databases are in memory. */
#include "db_int.h"

enum { TERM = 1, CACHE_PAGES = 10 /* so that transactions write pages before their commit */ };

static const struct step {
    const char *name;
    const char *write;
    const char *check; /* a query that must return 1 afterwards */
} steps[] = {
    {"a small commit", "CREATE TABLE t(id INTEGER PRIMARY KEY, n, filler)",
     "SELECT count(*) = 0 FROM t"},
    {"a commit that is larger than the cache",
     "WITH RECURSIVE c(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM c WHERE i < 30) "
     "INSERT INTO t SELECT i, 10, zeroblob(3000) FROM c",
     "SELECT sum(n) = 300 FROM t"},
    {"pages that one transaction writes twice",
     "BEGIN; UPDATE t SET n = n + 1; UPDATE t SET n = n + 1; COMMIT", "SELECT sum(n) = 360 FROM t"},
    {"a rollback to a savepoint",
     "BEGIN; UPDATE t SET n = n + 1 WHERE id <= 15; SAVEPOINT s; UPDATE t SET n = 99; "
     "ROLLBACK TO s; UPDATE t SET n = n + 1 WHERE id > 15; COMMIT",
     "SELECT sum(n) = 390 FROM t"},
    {"a commit after a rollback",
     "BEGIN; UPDATE t SET n = 99; ROLLBACK; DELETE FROM t WHERE id > 20",
     "SELECT sum(n) = 260 FROM t"},
};

struct test_node {
    struct db *db;
    sqlite3 *reader; /* stays open, so that it has to notice each commit */
};

struct self_test {
    struct test_node leader, follower;
    uint64_t index; /* of the last entry */
};

/* ---- a sink that ignores the results: the query of the step finds any failure ---------------- */

static void reset_ignore(struct db_sink *s)
{
    (void)s;
}

static void write_ignore(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                         uint64_t elapsed_ns)
{
    (void)s;
    (void)last_insert_id;
    (void)rows_affected;
    (void)elapsed_ns;
}

static void error_ignore(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    (void)s;
    (void)as_query;
    (void)sqlite_rc;
    (void)text;
}

static void request_error_ignore(struct db_sink *s, struct slice text)
{
    error_ignore(s, false, 0, text);
}

static const struct db_sink_ops sink_ops = {.reset = reset_ignore,
                                            .write = write_ignore,
                                            .error = error_ignore,
                                            .request_error = request_error_ignore};

/* ---- the steps ------------------------------------------------------------------------------- */

static int test_node_open(struct test_node *r, struct env *e)
{
    /* The identity of the build is not known before the extensions are loaded. */
    const struct db_config config = {
        .path = "self-test", .cache_pages = CACHE_PAGES, .build = "self-test"};

    int rc = db_open(e, &config, NULL, &r->db, NULL);
    if (rc)
        return rc;
    r->db->files.of_self_test = true;
    db_context_query(0);
    rc = db_conn_open(&r->db->files, &r->db->config, DB_CONN_READER, &r->reader, NULL);
    db_context_idle();
    return rc;
}

static void test_node_close(struct test_node *r)
{
    db_conn_close(r->reader);
    if (r->db)
        db_close(r->db);
}

static int test_node_check(struct test_node *r, const char *query)
{
    struct db_authorizer reader = {.conn = r->reader};
    int result = 0;

    db_context_query(0);
    const int rc = db_query_integer(&reader, query, &result);
    db_context_idle();
    return rc == 0 && result != 1 ? ERR_NOT_SUPPORTED : rc;
}

static int entry_commit(struct self_test *t, enum raft_entry_kind kind, struct slice payload,
                        struct err_text *why)
{
    struct db_entry entry = {.index = ++t->index, .term = TERM, .kind = kind, .payload = payload};

    const int rc = db_apply(t->leader.db, &entry, 1, why);
    return rc ? rc : db_apply(t->follower.db, &entry, 1, why);
}

static int step_run(struct self_test *t, const struct step *step, struct err_text *why)
{
    struct db_sink sink = {.ops = &sink_ops, .untimed = true};
    struct buf request, entry;

    buf_init(&request, LIMIT_ENTRY_BYTES);
    buf_init(&entry, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&request, WIRE_CMD_EXECUTE, 0, slice_of(NULL, 0));
    wire_cmd_statement(&request, slice_str(step->write));
    int rc = wire_cmd_finish(&request);
    struct db_write write = {.payload = buf_slice(&request), .sink = &sink};
    struct db_batch batch = {
        .term = TERM, .proposed_index = t->index, .writes = &write, .count = 1};
    if (rc == 0)
        rc = db_write(t->leader.db, &batch, why);
    if (rc == 0)
        rc = batch.has_entry ? db_write_entry(t->leader.db, &entry, why) : ERR_NOT_SUPPORTED;
    if (rc == 0)
        rc = entry_commit(t, RAFT_ENTRY_NORMAL, buf_slice(&entry), why);
    if (rc == 0)
        rc = test_node_check(&t->leader, step->check);
    if (rc == 0)
        rc = test_node_check(&t->follower, step->check);
    buf_fini(&entry);
    buf_fini(&request);
    return rc;
}

/* The self-test cannot provoke every known bug, so the version decides
 * (internals/sql.md, "The pinned SQLite").
 * tools/cmake/sqlite.cmake defines the macros. */
int db_version_check(struct env *e, struct err_text *why)
{
    if (sqlite3_libversion_number() >= RQ_SQLITE_SAFE_NUMBER)
        return 0;
    if (!RQ_SQLITE_ALLOW_KNOWN_BUGS)
        return err_set(why, ERR_NOT_SUPPORTED,
                       "SQLite %s has a known bug that can corrupt a database. No data was read or "
                       "changed. Use SQLite %s or later, or accept the risk by building with "
                       "-DRQ_SQLITE_ALLOW_KNOWN_BUGS=ON",
                       sqlite3_libversion(), RQ_SQLITE_SAFE_VERSION);
    env_warn(e, "rqlited",
             "SQLite %s has a known bug that can corrupt a database: use SQLite %s or later",
             sqlite3_libversion(), RQ_SQLITE_SAFE_VERSION);
    return 0;
}

int db_self_test(struct env *e, struct err_text *why)
{
    struct self_test t = {.index = 0};
    const char *step_name = "opening a database";

    int rc = db_version_check(e, why);
    if (rc)
        return rc;
    rc = test_node_open(&t.leader, e);
    if (rc == 0)
        rc = test_node_open(&t.follower, e);
    if (rc == 0)
        rc = entry_commit(&t, RAFT_ENTRY_NOOP, slice_of(NULL, 0), why);
    for (size_t i = 0; rc == 0 && i < sizeof(steps) / sizeof(steps[0]); i++) {
        step_name = steps[i].name;
        rc = step_run(&t, &steps[i], why);
    }
    test_node_close(&t.follower);
    test_node_close(&t.leader);
    if (rc == 0)
        return 0;
    if (rc == ERR_NOMEM)
        return err_set(why, rc, "no memory for the self-test of SQLite");
    return err_set(why, ERR_NOT_SUPPORTED,
                   "SQLite %s is not supported: it has failed the self-test (%s). No data was read "
                   "or changed. Use a build with the pinned version of SQLite (-DRQ_SQLITE=pinned)",
                   sqlite3_libversion(), step_name);
}
