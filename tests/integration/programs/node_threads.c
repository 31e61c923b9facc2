/* node_threads.c — 16 threads use three nodes of this process through the system's SQLite, while the
 * leadership moves and nodes are closed and reopened. Each step waits for progress, not for a time.
 * usage: node_threads DIRECTORY ROUNDS PORT PORT PORT (test_node_sqlite.py) */
#include <sqlite3.h>

#include <pthread.h>
#include <rqlite_node.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { NODES = 3, ACCOUNTS = 40, BALANCE = 100, STEPS = 4, LIMIT_MS = 90000 };

#define CHECK(condition, detail) ((condition) ? (void)0 : failed(__LINE__, #condition, detail))
#define NODE_OK(call) CHECK((call) == RQLITE_NODE_OK, rqlite_node_error())

struct worker {
    bool (*step)(struct worker *w); /* returns true after success */
    const char *database, *level;
    bool is_rare; /* it takes one step in four rounds */
    pthread_t thread;
    unsigned id, seed;
    sqlite3 *db;
    int code;        /* of the last SQL */
    long long value; /* its last row */
    atomic_int wanted_steps, acknowledged, unknown;
};

static _Atomic rqlite_node nodes[NODES]; /* 0: connections to it must close */
static atomic_bool stopping;
static atomic_int default_commits; /* acknowledged in the database `default` */

static void failed(int line, const char *condition, const char *detail)
{
    fprintf(stderr, "node_threads.c:%d: %s: %s\n", line, condition, detail);
    _exit(1);
}

/* ---- SQL ------------------------------------------------------------------------------------- */

static int on_row(void *context, int count, char **values, char **names)
{
    (void)count;
    CHECK(strcmp(names[0], "integrity_check") != 0 || strcmp(values[0], "ok") == 0, values[0]);
    ((struct worker *)context)->value = values[0] ? atoll(values[0]) : 0;
    return 0;
}

/* A change of the leader may cause only these errors. */
static bool succeeded(struct worker *w, int rc)
{
    w->code = sqlite3_extended_errcode(w->db);
    CHECK(rc == SQLITE_OK || rc == SQLITE_BUSY || rc == SQLITE_ABORT || rc == SQLITE_IOERR,
          sqlite3_errmsg(w->db));
    return rc == SQLITE_OK;
}

static bool run(struct worker *w, const char *sql)
{
    return succeeded(w, sqlite3_exec(w->db, sql, on_row, w, NULL));
}

/* Moves money, and counts that in the table `done`. */
static bool pay(struct worker *w)
{
    char sql[100];
    const int from = rand_r(&w->seed) % ACCOUNTS, to = rand_r(&w->seed) % ACCOUNTS;

    snprintf(sql, sizeof(sql), "INSERT INTO payment VALUES(%u, %d, %d)", w->id, from, to);
    return run(w, sql);
}

/* Records the outcome of a transaction with one payment. */
static bool counted(struct worker *w, bool committed)
{
    w->acknowledged += committed;
    w->unknown += !committed && w->code == SQLITE_IOERR_FSYNC;
    default_commits += committed && strcmp(w->database, "default") == 0;
    return committed;
}

static bool audit(struct worker *w)
{
    const bool read = run(w, "SELECT sum(balance) FROM account");

    CHECK(!read || w->value == ACCOUNTS * BALANCE, w->level);
    return read;
}

static bool has_all_commits(struct worker *w, int before)
{
    CHECK(w->value >= before, "an acknowledged commit is missing");
    return true;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static bool step_fresh(struct worker *w)
{
    const int before = default_commits;

    return audit(w) && run(w, "SELECT sum(n) FROM done") && has_all_commits(w, before);
}

static bool step_integrity(struct worker *w)
{
    return run(w, "PRAGMA integrity_check");
}

static bool step_autocommit(struct worker *w)
{
    return counted(w, pay(w));
}

static bool step_immediate(struct worker *w)
{
    return counted(w, run(w, "BEGIN IMMEDIATE") && audit(w) && pay(w) && run(w, "COMMIT"));
}

static bool step_unchanged(struct worker *w)
{
    const int before = default_commits;

    return run(w, "BEGIN IMMEDIATE; SELECT sum(n) FROM done; COMMIT") && has_all_commits(w, before);
}

/* The small cache makes SQLite write pages before it restores them. */
static bool step_rollback(struct worker *w)
{
    return run(w, "PRAGMA cache_size = 2; BEGIN; UPDATE account SET balance = 0; ROLLBACK") &&
           counted(w, run(w, "SAVEPOINT s; DELETE FROM account; ROLLBACK TO s") && pay(w) &&
                          run(w, "RELEASE s"));
}

/* The cursor reads a page at a time, while this connection and others commit. */
static bool step_cursor(struct worker *w)
{
    sqlite3_stmt *cursor = NULL;
    int sum = 0;
    bool ok =
        run(w, "PRAGMA cache_size = 2; BEGIN IMMEDIATE") && pay(w) &&
        succeeded(w, sqlite3_prepare_v2(w->db, "SELECT balance FROM account", -1, &cursor, NULL));

    for (int i = 0; ok && sqlite3_step(cursor) == SQLITE_ROW; i++) {
        sum += sqlite3_column_int(cursor, 0);
        ok = i > 0 || counted(w, run(w, "COMMIT"));
        usleep(500);
    }
    ok = succeeded(w, sqlite3_finalize(cursor)) && ok;
    CHECK(!ok || sum == ACCOUNTS * BALANCE, "a cursor has left its snapshot");
    return ok;
}

/* It pauses, because SQLite gives up a statement that finds a new schema 50 times. */
static bool step_schema(struct worker *w)
{
    return w->wanted_steps <= 0 ||
           run(w, "BEGIN IMMEDIATE; DROP TABLE IF EXISTS copy; CREATE TABLE copy AS SELECT id, "
                  "balance "
                  "FROM account; CREATE INDEX by_balance ON copy(balance); COMMIT");
}

/* It exceeds the memory for changed pages. */
static bool step_large(struct worker *w)
{
    return counted(w, run(w, "BEGIN; REPLACE INTO large VALUES(1, randomblob(9000000))") &&
                          pay(w) && run(w, "COMMIT"));
}

/* It has the writer while the commits of faster threads are pending. */
static bool step_slow(struct worker *w)
{
    return counted(w,
                   run(w, "BEGIN IMMEDIATE") && pay(w) && usleep(30000) == 0 && run(w, "COMMIT"));
}

static struct worker workers[] = {
    {audit, "default", .level = "none"},
    {audit, "default", .level = "weak"},
    {step_fresh, "default", .level = "linearizable"},
    {step_integrity, "default", .level = "none"},
    {step_autocommit, "default", .level = "none"},
    {step_autocommit, "default", .level = "weak"},
    {step_immediate, "default", .level = "weak"},
    {step_immediate, "default", .level = "linearizable"},
    {step_unchanged, "default", .level = "weak"},
    {step_rollback, "default", .level = "weak"},
    {step_cursor, "default", .level = "weak"},
    {step_schema, "default", .level = "weak"},
    {step_slow, "default", .level = "weak"},
    {audit, "named", .level = "none"},
    {step_autocommit, "named", .level = "weak"},
    {step_large, "named", .level = "weak", .is_rare = true},
};
enum { WORKERS = sizeof(workers) / sizeof(workers[0]) };

static bool database_open(struct worker *w, rqlite_node node)
{
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI;
    char uri[200];

    snprintf(uri, sizeof(uri), "file:%s?vfs=rqlite-node&node=%llu&level=%s", w->database,
             (unsigned long long)node, w->level);
    const int rc = sqlite3_open_v2(uri, &w->db, flags, NULL);
    CHECK(rc == SQLITE_OK || rc == SQLITE_CANTOPEN, sqlite3_errmsg(w->db));
    return rc == SQLITE_OK && sqlite3_busy_timeout(w->db, 30000) == SQLITE_OK;
}

static void *work(void *argument)
{
    struct worker *w = argument;

    while (!stopping) {
        const int at = rand_r(&w->seed) % NODES;
        const rqlite_node node = nodes[at];
        usleep(2000); /* the node may be closing now */
        if (!node || (w->is_rare && w->wanted_steps <= 0))
            continue;
        int steps = 0;
        if (database_open(w, node))
            steps = w->is_rare ? 1 : 8;
        for (int i = 0; i < steps && nodes[at] && !stopping; i++) {
            w->wanted_steps -= w->step(w);
            if (!sqlite3_get_autocommit(w->db))
                (void)run(w, "ROLLBACK");
            /* Fast threads must leave the processors to those that are awaited. */
            for (int ms = 0; ms < 200 && w->wanted_steps < -2 * STEPS && nodes[at]; ms += 10)
                usleep(10000);
        }
        CHECK(sqlite3_close(w->db) == SQLITE_OK, "");
    }
    return NULL;
}

/* ---- the main thread ------------------------------------------------------------------------- */

static void on_log(void *context, int level, const char *line)
{
    (void)level;
    printf("%s %s\n", (const char *)context, line);
}

static void node_open(char **argv, int at)
{
    char *port = argv[3 + at], directory[4096], address[40], join[100];
    const char *options[] = {"-node-id", port, "-raft-snap=100", address, at ? join : NULL, NULL};
    const struct rqlite_node_callbacks callbacks = {sizeof(callbacks), port, .log = on_log};
    rqlite_node node;

    snprintf(directory, sizeof(directory), "%s/%s", argv[1], port);
    snprintf(address, sizeof(address), "-raft-addr=127.0.0.1:%s", port);
    snprintf(join, sizeof(join), "-join=127.0.0.1:%s", argv[3]);
    NODE_OK(rqlite_node_open(directory, options, &callbacks, &node));
    NODE_OK(rqlite_node_wait_ready(node, LIMIT_MS));
    nodes[at] = node;
}

static void node_close(int at)
{
    const rqlite_node node = atomic_exchange(&nodes[at], 0);
    int rc;

    for (int ms = 0; (rc = rqlite_node_close(node)) == RQLITE_NODE_BUSY && ms < LIMIT_MS; ms++)
        usleep(1000);
    NODE_OK(rc);
}

static void bank_create(const char *database)
{
    struct worker w = {.database = database, .level = "weak"};
    char *sql = sqlite3_mprintf(
        "BEGIN; CREATE TABLE account(id INTEGER PRIMARY KEY, balance, padding);"
        "WITH s(i) AS (SELECT 0 UNION SELECT i + 1 FROM s LIMIT %d) "
        "INSERT INTO account SELECT i, %d, zeroblob(1500) FROM s;"
        "CREATE TABLE done(worker INTEGER PRIMARY KEY, n);"
        "CREATE TABLE large(id INTEGER PRIMARY KEY, bytes);"
        "CREATE VIEW payment(worker, payer, payee) AS SELECT 0, 0, 0;"
        "CREATE TRIGGER pay INSTEAD OF INSERT ON payment BEGIN "
        "UPDATE account SET balance = balance - 7 WHERE id = new.payer;"
        "UPDATE account SET balance = balance + 7 WHERE id = new.payee;"
        "INSERT INTO done VALUES(new.worker, 1) ON CONFLICT DO UPDATE SET n = n + 1; END; COMMIT",
        ACCOUNTS, BALANCE);

    CHECK(database_open(&w, nodes[0]) && run(&w, sql), sqlite3_errmsg(w.db));
    sqlite3_free(sql);
    sqlite3_close(w.db);
}

static void steps_request(void)
{
    for (struct worker *w = workers; w < workers + WORKERS; w++)
        if (!w->is_rare)
            w->wanted_steps = STEPS;
}

/* Waits until each thread has had that success. It then requests more, so that the next event finds
 * all threads at work. */
static void progress_await(bool with_rare)
{
    steps_request();
    for (struct worker *w = workers; w < workers + WORKERS; w++)
        for (int ms = 0; w->wanted_steps > 0 && (with_rare || !w->is_rare); ms += 10) {
            CHECK(ms < LIMIT_MS, "a thread makes no progress");
            usleep(10000);
        }
    steps_request();
    usleep(20000);
}

static void outcome_check(struct worker *w, rqlite_node node)
{
    const bool whole = w == workers || w->is_rare; /* once for each database */
    char sql[100];

    snprintf(sql, sizeof(sql), "SELECT sum(n) FROM done WHERE worker = %u", w->id);
    w->level = "linearizable";
    CHECK(database_open(w, node) && (!whole || step_integrity(w)) && audit(w) && run(w, sql), sql);
    CHECK(w->value >= w->acknowledged && w->value <= w->acknowledged + w->unknown, sql);
    sqlite3_close(w->db);
}

int main(int argc, char **argv)
{
    CHECK(argc == 3 + NODES, "usage");
    setvbuf(stdout, NULL, _IOLBF, 0);
    /* The mutex of these statistics would order the threads, and hide races. */
    CHECK(sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0) == SQLITE_OK, "");
    CHECK(rqlite_node_register() == SQLITE_OK, "");
    node_open(argv, 0);
    bank_create("default");
    bank_create("named");
    for (int at = 1; at < NODES; at++)
        node_open(argv, at);
    for (unsigned i = 0; i < WORKERS; i++) {
        workers[i].id = workers[i].seed = i;
        CHECK(pthread_create(&workers[i].thread, NULL, work, &workers[i]) == 0, "");
    }
    for (int round = 0; round < atoi(argv[2]); round++) {
        const int leader = (round + 1) % NODES, closed = (leader + round % 2) % NODES;
        workers[WORKERS - 1].wanted_steps = round % 4 == 0;
        progress_await(false);
        NODE_OK(rqlite_node_transfer(nodes[0], argv[3 + leader], LIMIT_MS));
        progress_await(false);
        node_close(closed);
        progress_await(false);
        node_open(argv, closed);
        progress_await(true);
    }
    stopping = true;
    for (int i = 0; i < WORKERS; i++)
        pthread_join(workers[i].thread, NULL);
    for (int i = 0; i < WORKERS * NODES; i++)
        outcome_check(&workers[i / NODES], nodes[i % NODES]);
    for (int at = 0; at < NODES; at++)
        node_close(at);
    printf("%d commits in the default database\n", default_commits);
    return 0;
}
