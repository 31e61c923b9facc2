/* test_replay.c — suspends a transaction after each step, lets others write, and replays it
 * (internals/transactions.md, "Suspend and replay"). The tests keep the records and the reserved
 * rowids, as nodes do. */
#include "db_fixture.h"
#include <rq/db/replay.h>
#include <rq/wire/delta.h>

#define COUNT_TO(n) "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT " #n ") "

struct client {
    struct db_step step;
    struct wire_session session;
    struct buf record;
};

static struct node_db node;
static struct client ann, bob;
static struct record events;

static void begin(struct client *c)
{
    c->step =
        (struct db_step){.recording.replay = {.concurrent = true, .seed = {{c == &ann, 4, 5, 6}}}};
    c->session = (struct wire_session){.own = true};
    buf_reset(&c->record, 0);
}

static int write_run(struct db_write *w)
{
    static struct wire_reservations reserved;

    reserved = ann.step.reserved;
    for (uint32_t i = 0; i < bob.step.reserved.count; i++)
        assert_true(wire_reservations_add(&reserved, bob.step.reserved.highest[i]));
    w->sink = &node.last.sink;
    if (w->step != WIRE_STEP_ROLLBACK)
        on_reset(w->sink);
    node.batch = (struct db_batch){.term = node.term,
                                   .proposed_index = node.batch.proposed_index,
                                   .writes = w,
                                   .count = 1,
                                   .reserved = &reserved};
    const int rc = db_write(node.db, &node.batch, &node.why);
    if (node.batch.has_entry) {
        assert_int_equal(entry_make(&node), 0);
        commit_all(&node);
    }
    return rc;
}

/* A write outside of a transaction. */
static const char *other(const char *sql)
{
    const struct payload p = payload_make('r', &sql, 1);

    assert_int_equal(write_run(&(struct db_write){.payload = slice_of(p.bytes, p.len)}), 0);
    free(p.bytes);
    if (strstr(node.last.text, "error"))
        fail_msg("%s: %s", sql, node.last.text);
    return node.last.text;
}

/* Resumes the transaction, executes sql, and suspends it again. sql NULL: commits. */
static int step_try(struct client *c, const char *sql)
{
    struct db_recording *recording = &c->step.recording;
    const struct payload p = payload_make('r', &sql, sql != NULL);
    struct db_write w = {.step = sql ? WIRE_STEP_CONTINUE : WIRE_STEP_COMMIT,
                         .of_transaction = &c->step,
                         .transaction = 5,
                         .session = c->session};
    struct buf joined;

    buf_init(&joined, 1 << 20);
    wire_cmd_begin(&joined, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    if (buf_len(&c->record) > 0)
        wire_cmd_record(&joined, buf_slice(&c->record));
    else
        w.step = WIRE_STEP_BEGIN;
    wire_cmd_join(&joined, slice_of(p.bytes, p.len));
    assert_int_equal(wire_cmd_finish(&joined), 0);
    w.payload = buf_slice(&joined);
    buf_init(&recording->receipt, 1 << 20);
    recording->replay.serial++;
    recording->replay.records = sql != NULL;
    c->step.result = (struct db_step_result){0};
    c->step.claims.count = 0;
    const int rc = write_run(&w);
    if (node.batch.in_transaction) {
        assert_non_null(sql);
        assert_int_equal(recording->receipt.failed, 0);
        wire_record_append(&c->record, &c->session, slice_of(p.bytes, p.len),
                           buf_slice(&recording->receipt));
        c->session = w.session_after;
        assert_int_equal(write_run(&(struct db_write){.step = WIRE_STEP_ROLLBACK}), 0);
    }
    buf_fini(&recording->receipt);
    buf_fini(&joined);
    free(p.bytes);
    return rc;
}

static const char *step(struct client *c, const char *sql)
{
    if (step_try(c, sql))
        fail_msg("%s: %s", sql ? sql : "COMMIT", node.why.text);
    return node.last.text;
}

/* This and the next function also begin the next transaction of the client. */
static void commit(struct client *c)
{
    assert_string_equal(step(c, NULL), "");
    assert_true(c->step.result.replayed);
    begin(c);
}

static void expect_conflict(struct client *c, const char *statement)
{
    const uint64_t before = content_of(&node);

    if (step_try(c, NULL) != ERR_ABORTED || !strstr(node.why.text, statement))
        fail_msg("no conflict of %s: %s", statement, node.why.text);
    assert_true(c->step.result.conflicts);
    begin(c);
    (void)other("SELECT 1"); /* commits whatever the writer has kept */
    assert_int_equal(content_of(&node), before);
}

static const char *rows(const char *table)
{
    char sql[200];

    (void)snprintf(sql, sizeof(sql),
                   "SELECT group_concat(id||n,' ') FROM (SELECT * FROM %s ORDER BY id)", table);
    return row_of(node.follower, sql);
}

static void needs_hook(void)
{
    if (!RQ_SQLITE_HAS_HOOKS)
        skip();
}

static int is_captured(void *ctx, const char *table, bool *out)
{
    (void)ctx;
    *out = strcmp(table, "t") == 0;
    return 0;
}

static void on_events(void *ctx, uint64_t after, uint64_t through, struct slice lines)
{
    (void)ctx;
    (void)after;
    (void)through;
    if (lines.len > 0)
        put(&events, (const char *)lines.data, lines.len);
}

static int set_up(void **state)
{
    static const struct db_capture_sink capture = {.wanted = is_captured, .append = on_events};
    struct db_config config = config_default();

    (void)state;
    config.capture = RQ_SQLITE_HAS_PREUPDATE ? &capture : NULL;
    record_init(&events);
    node_db_init(&node, 1, &config);
    buf_init(&ann.record, 1 << 20);
    buf_init(&bob.record, 1 << 20);
    begin(&ann);
    begin(&bob);
    (void)apply(&node, 'e',
                "CREATE TABLE first(n); CREATE TABLE t(id INTEGER PRIMARY KEY, n UNIQUE);"
                "CREATE TABLE a(id INTEGER PRIMARY KEY AUTOINCREMENT, n)");
    on_reset(&events.sink);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    expect_intact(&node);
    node_db_fini(&node);
    buf_fini(&ann.record);
    buf_fini(&bob.record);
    record_fini(&events);
    return 0;
}

/* ---- the digest ------------------------------------------------------------------------------ */

/* The statement can be replayed until another client makes the change. */
static void expect_compared(const char *statement, const char *change)
{
    (void)other("DROP TABLE IF EXISTS v; CREATE TABLE v(i UNIQUE, r, s, z);"
                "INSERT INTO v VALUES(0, 1.25, 'ab', '')");
    ann.step.recording.replay.concurrent = false;
    (void)step(&ann, "INSERT INTO first VALUES(1)");
    (void)step(&ann, statement);
    (void)other("INSERT INTO a(n) VALUES(1)");
    (void)step(&ann, "SELECT 1");
    (void)other(change);
    expect_conflict(&ann, statement);
}

static void test_each_part_of_a_result_is_compared(void **state)
{
    static const char *const cases[][2] = {
        /* values */
        {"SELECT i FROM v", "UPDATE v SET i=1"},
        {"SELECT i FROM v", "UPDATE v SET i=1<<40"},
        {"SELECT r FROM v", "UPDATE v SET r=1.2500000000000002"},
        {"SELECT i, s FROM v", "UPDATE v SET s='ac'"},
        {"SELECT CAST(zeroblob(9000)||s AS BLOB) FROM v", "UPDATE v SET s='ac'"},
        {"SELECT s, z FROM v", "UPDATE v SET s='a', z='b'"},
        {"UPDATE v SET i=i+1 RETURNING i", "UPDATE v SET i=1"},
        {"PRAGMA user_version", "PRAGMA user_version=1"},
        /* types */
        {"SELECT i FROM v", "UPDATE v SET i=NULL"},
        {"SELECT i FROM v", "DELETE FROM v; INSERT INTO v(i) VALUES(0.0)"},
        {"SELECT s FROM v", "UPDATE v SET s=CAST(s AS BLOB)"},
        {"SELECT z FROM v", "UPDATE v SET z=NULL"},
        /* the number and the order of the rows */
        {"SELECT NULL FROM v", "INSERT INTO v(i) VALUES(1)"},
        {"SELECT NULL FROM v", "DELETE FROM v"},
        {"SELECT column1 FROM (VALUES(1),(2)), v ORDER BY column1*r", "UPDATE v SET r=-1"},
        /* columns */
        {"SELECT * FROM v", "ALTER TABLE v RENAME z TO y"},
        {"SELECT * FROM v WHERE 0", "ALTER TABLE v ADD y"},
        {"SELECT z FROM v WHERE 0", "ALTER TABLE v DROP z; ALTER TABLE v ADD z TEXT"},
        /* rows affected, and the rowid */
        {"UPDATE v SET r=2", "INSERT INTO v(i) VALUES(1)"},
        {"INSERT INTO v(i) VALUES(2)", "INSERT INTO v(i) VALUES(1)"},
        /* errors */
        {"INSERT INTO v(i) VALUES(0)", "UPDATE v SET i=1"},
        {"INSERT INTO v(i) VALUES(1)", "UPDATE v SET i=1"},
        {"INSERT OR ROLLBACK INTO v(i) VALUES(1)", "UPDATE v SET i=1"},
        {"SELECT json_extract('1', s) FROM v", "UPDATE v SET s='ac'"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        expect_compared(cases[i][0], cases[i][1]);
}

static void on_outcome(struct db_sink *s, const struct db_outcome *o)
{
    (void)s;
    (void)o;
}

/* libSQL's clients get the rowid also with rows. */
static void test_outcomes_are_compared_if_the_client_gets_them(void **state)
{
    static struct db_sink_ops ops;

    (void)state;
    ann.step.recording.replay.concurrent = false;
    (void)step(&ann, "INSERT INTO t(n) VALUES('a') RETURNING n");
    (void)other("INSERT INTO t(n) VALUES('o')");
    commit(&ann);
    assert_string_equal(rows("t"), "1o 2a");
    ops = *node.last.sink.ops;
    ops.outcome = on_outcome;
    node.last.sink.ops = &ops;
    expect_compared("INSERT INTO v(i) VALUES(2) RETURNING i", "INSERT INTO v(i) VALUES(1)");
}

static void test_what_the_client_has_not_seen_may_change(void **state)
{
    (void)state;
    (void)other("INSERT INTO first VALUES(1)");
    (void)step(&ann, "UPDATE first SET n=n+1");
    (void)step(&ann, "SELECT n>0 FROM first");
    (void)other("UPDATE first SET n=n*10");
    commit(&ann);
    assert_string_equal(row_of(&node, "SELECT n FROM first"), "11");
}

static void test_the_time_and_random_values_repeat(void **state)
{
    static const char insert[] =
        "INSERT INTO v VALUES(random(), hex(randomblob(40)), unixepoch()) RETURNING *";

    (void)state;
    (void)other("CREATE TABLE v(r, b, s)");
    for (int64_t i = 0; i < 5; i++) {
        env_sim_wall_set(node.env, (1800000000 + 100 * i) * 1000000000);
        if (i < 2)
            (void)step(&ann, insert);
        else if (i == 2)
            commit(&ann);
        else if (i == 3)
            (void)step(&bob, insert);
        else
            commit(&bob);
    }
    (void)other(insert);
    assert_string_equal(row_of(&node, "SELECT count(DISTINCT r), count(DISTINCT b),"
                                      " group_concat((s-1800000000)/100) FROM v"),
                        "4|4|0,0,3,4");
}

static void test_the_time_does_not_go_back_in_the_default_mode(void **state)
{
    (void)state;
    ann.step.recording.replay.concurrent = bob.step.recording.replay.concurrent = false;
    (void)other("CREATE TABLE v(s PRIMARY KEY, n) WITHOUT ROWID");
    env_sim_wall_set(node.env, INT64_C(1800000000) * 1000000000);
    (void)step(&ann, "INSERT INTO v VALUES('a', unixepoch())");
    (void)step(&bob, "INSERT INTO v VALUES('b', unixepoch()) RETURNING n");
    env_sim_wall_set(node.env, INT64_C(1800000100) * 1000000000);
    (void)other("INSERT INTO v VALUES('o', unixepoch())");
    commit(&ann);
    expect_conflict(&bob, "RETURNING n");
    assert_string_equal(row_of(&node, "SELECT group_concat(s||(n-1800000000)) FROM v"),
                        "a100,o100");
}

/* ---- rowids ---------------------------------------------------------------------------------- */

static void test_only_reserved_rowids_let_an_insert_give_up_the_writer(void **state)
{
    (void)state;
    (void)step(&ann, "UPDATE t SET n=1");
    assert_false(ann.step.result.keeps_writer);
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    assert_int_equal(ann.step.result.keeps_writer, !RQ_SQLITE_HAS_HOOKS);
    (void)step(&bob, "CREATE INDEX i ON first(n)");
    assert_true(bob.step.result.keeps_writer);
}

static void test_other_writes_skip_reserved_rowids(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, "INSERT INTO t(n) VALUES('a'); INSERT INTO a(n) VALUES('a')");
    (void)step(&bob, "INSERT INTO t(n) VALUES('b'); INSERT INTO a(n) VALUES('b')");
    (void)other("INSERT INTO t(n) VALUES('o'); INSERT INTO a(n) VALUES('o'); DELETE FROM a");
    assert_string_equal(step(&ann, "INSERT INTO t(n) VALUES('c')"), "write 4 1\n");
    commit(&bob);
    commit(&ann);
    assert_string_equal(rows("t"), "1a 2b 3o 4c");
    assert_string_equal(rows("a"), "1a 2b");
    assert_string_equal(row_of(&node, "SELECT group_concat(seq) FROM sqlite_sequence"), "3");
}

static void test_a_reserved_rowid_never_overwrites_a_row(void **state)
{
    (void)state;
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    (void)other("INSERT INTO t VALUES(1, 'o')");
    expect_conflict(&ann, "statement 1 ");
    (void)step(&ann, "REPLACE INTO t VALUES(?, 'a')" US "n");
    (void)other("INSERT INTO t VALUES(2, 'p'), (3, 'q')");
    expect_conflict(&ann, "REPLACE");
    /* The client does not see the rowid that a trigger gets, so it can be another one. */
    (void)other("CREATE TRIGGER g AFTER INSERT ON first BEGIN INSERT INTO t(n) VALUES(new.n); END");
    (void)step(&ann, "INSERT INTO first VALUES('a')");
    (void)other("INSERT INTO t VALUES(4, 'r')");
    commit(&ann);
    assert_string_equal(rows("t"), "1o 2p 3q 4r 5a");
}

static void test_explicit_ids_meet_reserved_ones(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, "INSERT INTO t VALUES(NULL,'a'), (10,'b'), (NULL,'c'), (5,'d'), (NULL,'e')");
    (void)step(&bob, "INSERT INTO t VALUES(11, 'x')");
    (void)other("INSERT INTO t VALUES(7, 'o'), (NULL, 'p')");
    commit(&ann);
    expect_conflict(&bob, "(11, 'x')");
    assert_string_equal(rows("t"), "1a 5d 7o 10b 11c 12e 13p");
    (void)step(&ann, "INSERT INTO t VALUES(9223372036854775806, 'y'), (NULL, 'z')");
    assert_string_equal(other("INSERT INTO t(n) VALUES('q')"), "write 14 1\n");
    commit(&ann);
}

static void test_autoincrement_repeats_no_rowid_after_a_lost_reservation(void **state)
{
    (void)state;
    (void)step(&ann, "INSERT INTO a(n) VALUES('a')");
    ann.step.reserved.count = 0;
    commit(&ann);
    (void)step(&ann, "INSERT INTO a(n) VALUES('b'), ('c')");
    ann.step.reserved.count = 0;
    (void)other("INSERT INTO a(n) VALUES('o'), ('p'); DELETE FROM a");
    expect_conflict(&ann, "('b'), ('c')");
}

static void test_sql_that_relies_on_the_order_of_rowids_conflicts(void **state)
{
    static const char *const statements[] = {
        "INSERT INTO a(n) VALUES((SELECT max(id) FROM t))",
        "UPDATE OR FAIL main.\"T\" SET n=id WHERE id=(SELECT max(id) FROM t)",
        "WITH m(i) AS (SELECT max(id) FROM t) DELETE FROM [t] WHERE id IN (SELECT i FROM m)",
        "DELETE FROM t ORDER BY id DESC LIMIT 1",
        "INSERT INTO chained VALUES(1)",
        "WITH m AS (SELECT max(id) FROM t) UPDATE t SET n=id WHERE id IN m",
        "INSERT INTO words SELECT max(id) FROM t",
        "INSERT INTO front SELECT max(id) FROM t",
    };

    (void)state;
    needs_hook();
    (void)other("CREATE TABLE chained(x); CREATE TRIGGER link AFTER INSERT ON chained BEGIN"
                " INSERT INTO a(n) SELECT max(id) FROM t; END;"
                "CREATE VIRTUAL TABLE words USING fts5(x); CREATE VIEW front AS SELECT 1 x;"
                "CREATE TRIGGER behind INSTEAD OF INSERT ON front BEGIN"
                " INSERT INTO a(n) VALUES(-new.x); END");
    for (size_t i = 0; i < sizeof(statements) / sizeof(statements[0]); i++) {
        for (int overtaken = 0; overtaken <= 1; overtaken++) {
            (void)step(&ann, "INSERT INTO t(n) VALUES(random())");
            (void)step(&ann, statements[i]);
            if (overtaken) {
                (void)other("INSERT INTO t(n) VALUES(random())");
                expect_conflict(&ann, statements[i]);
            } else {
                commit(&ann);
            }
        }
    }
}

static void test_a_lost_autoincrement_rowid_belongs_to_its_new_owner(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, "INSERT INTO a(n) VALUES('a')");
    ann.step.reserved.count = 0;
    assert_string_equal(step(&bob, "INSERT INTO a(n) VALUES('b')"), "write 1 1\n");
    expect_conflict(&ann, "('a')");
    commit(&bob);
}

static void test_upserts_and_savepoints(void **state)
{
    static const char upsert[] = "INSERT INTO t(n) VALUES('o'), ('a')"
                                 " ON CONFLICT(n) DO UPDATE SET n=upper(n) RETURNING id";

    (void)state;
    needs_hook();
    (void)other("INSERT INTO t(n) VALUES('o')");
    (void)step(&ann, upsert);
    (void)step(&bob, upsert);
    (void)step(&ann, "SAVEPOINT s; INSERT INTO t(n) VALUES('b')");
    (void)other("INSERT INTO t(n) VALUES('p')");
    (void)step(&ann, "ROLLBACK TO s");
    (void)step(&ann, "INSERT INTO t(n) VALUES('c')");
    commit(&ann);
    expect_conflict(&bob, upsert);
    assert_string_equal(rows("t"), "1O 2a 5p 6c");
}

/* SQLite expects to append these rows, and copies them unchanged between equal tables. */
static void test_selected_rows_are_inserted_between_others(void **state)
{
    (void)state;
    needs_hook();
    (void)other("CREATE TABLE v(n);" COUNT_TO(300) "INSERT INTO v SELECT printf('%99d',i) FROM c");
    (void)step(&ann, "INSERT INTO first SELECT * FROM v");
    (void)step(&bob, "INSERT INTO first SELECT n FROM v WHERE n<>''");
    (void)other("INSERT INTO first SELECT * FROM v");
    commit(&ann);
    commit(&bob);
    assert_string_equal(row_of(&node, "SELECT count(*), sum((rowid-n)%300=0) FROM first"),
                        "900|900");
}

static void test_a_step_with_too_many_rowids_keeps_the_writer(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, COUNT_TO(1024) "INSERT INTO first SELECT i FROM c");
    assert_false(ann.step.result.keeps_writer);
    (void)other("INSERT INTO first VALUES(0)");
    commit(&ann);
    (void)step(&ann, COUNT_TO(1100) "INSERT INTO first SELECT i FROM c");
    assert_true(ann.step.result.keeps_writer);
    /* It is still suspended after a long pause. Its own reservation must not cause a conflict. */
    (void)other("INSERT INTO t(n) VALUES('o')");
    commit(&ann);
    assert_string_equal(row_of(&node, "SELECT count(*), max(rowid) FROM first"), "2125|2125");
}

static void test_a_full_text_index_has_only_committed_terms(void **state)
{
    (void)state;
    needs_hook();
    (void)other("CREATE VIRTUAL TABLE f USING fts5(x)");
    (void)step(&ann, "INSERT INTO f VALUES('red apple')");
    assert_non_null(strstr(step(&ann, "SELECT rowid FROM f('apple')"), "row 1\n"));
    begin(&ann);
    (void)step(&ann, "INSERT INTO f VALUES('red apple')");
    (void)step(&bob, "INSERT INTO f VALUES('red cherry')");
    assert_non_null(strstr(step(&bob, "SELECT count(*) FROM f('red')"), "row 1\n"));
    (void)other("INSERT INTO f VALUES('red wine')");
    expect_conflict(&bob, "f('red')");
    commit(&ann);
    (void)other("INSERT INTO f(f, rank) VALUES('integrity-check', 1)");
    assert_string_equal(row_of(&node, "SELECT group_concat(rowid) FROM f('red')"), "1,3");
}

/* The numbers of its nodes are generated rowids too. */
static void test_an_rtree_splits_other_nodes_in_a_replay(void **state)
{
    static const char insert[] = COUNT_TO(150) "INSERT INTO r SELECT NULL, i, i+1 FROM c";

    (void)state;
    needs_hook();
    (void)other("CREATE VIRTUAL TABLE r USING rtree(id, low, high)");
    (void)step(&ann, insert);
    (void)step(&bob, insert);
    (void)other(insert);
    commit(&bob);
    commit(&ann);
    assert_string_equal(row_of(&node, "SELECT rtreecheck('r'), count(*), max(id) FROM r"),
                        "ok|450|450");
}

/* After the VACUUM, the second table has the root page for which the receipt lists rowid 1. */
static void test_a_reservation_stays_with_its_table(void **state)
{
    (void)state;
    needs_hook();
    (void)other("INSERT INTO t VALUES(500, 'o')");
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    (void)other("DROP TABLE first; VACUUM");
    (void)other("INSERT INTO a(n) VALUES('p'); INSERT INTO t(n) VALUES('p')");
    commit(&ann);
    assert_string_equal(rows("a"), "1p");
    assert_string_equal(rows("t"), "500o 501a 502p");
}

static void test_each_rowid_of_a_statement_counts_as_seen(void **state)
{
    (void)state;
    (void)step(&ann, "INSERT INTO t(n) VALUES('a'), ('b')");
    (void)other("INSERT INTO t VALUES(1, 'o'), (3, 'p')");
    expect_conflict(&ann, "INSERT INTO t");
}

static void test_random_names_of_columns_are_no_conflict(void **state)
{
    (void)state;
    (void)step(&ann, "SELECT * FROM (SELECT 1 x, 2 x, 3 x, 4 x, 5 x, 6 x, 7 x)");
    (void)other("CREATE TABLE prepares_again(x)");
    commit(&ann);
}

static void test_a_counter_may_be_found_by_a_query(void **state)
{
    (void)state;
    (void)other("INSERT INTO t VALUES(1, 5)");
    (void)step(&ann, "UPDATE t SET n=n+1 WHERE id=(SELECT min(id) FROM t)");
    (void)step(&ann, "UPDATE t SET n=n+(n IS DISTINCT FROM 0)");
    (void)other("UPDATE t SET n=n+1");
    commit(&ann);
    assert_string_equal(rows("t"), "18");
}

/* The client sees the same result of all these statements after the other client's insert. */
static void test_a_statement_may_test_a_later_row_but_not_use_it(void **state)
{
    static const struct {
        const char *query;
        bool uses_later_row;
    } cases[] = {
        {"SELECT max(id) FROM ledger", true},
        {"SELECT id FROM ledger ORDER BY id DESC LIMIT 1", true},
        {"SELECT max(id) FROM ledger WHERE x=1", true},
        {"SELECT max(id) FROM ledger WHERE y=1", true},
        {"SELECT max(id) FROM ledger NOT INDEXED WHERE x=1", true},
        {"SELECT max(+id) FROM ledger", true},
        {"SELECT id FROM ledger WHERE x IN (1, 2) ORDER BY -id LIMIT 1", true},
        {"SELECT id FROM ledger l WHERE NOT EXISTS (SELECT 1 FROM ledger WHERE id>l.id)", true},
        {"SELECT * FROM newest", true},
        {"SELECT seq FROM sqlite_sequence WHERE name='ledger'", true},
        {"SELECT id + count(*) FILTER (WHERE 0) FROM ledger WHERE z='other'", true},
        {"SELECT id + count(*) FILTER (WHERE 0) FROM (SELECT id FROM ledger ORDER BY id DESC)",
         true},
        {"SELECT count(*) FROM ledger", true},
        {"SELECT a.id FROM ledger a LEFT JOIN ledger b ON b.id>a.id "
         "WHERE a.id=last_insert_rowid() AND b.z IS NULL",
         true},
        {"SELECT count(*) FROM ledger WHERE z='ann'", false},
        {"SELECT count(*) FILTER (WHERE z='ann') FROM ledger", false},
        {"SELECT count(*) FROM t", false},
        {"SELECT x FROM ledger WHERE id=last_insert_rowid()", false},
        {"SELECT max(id) FROM ledger WHERE z='ann'", false},
        {"SELECT max(id) FROM ledger WHERE x=1 AND z='ann'", false},
        {"SELECT max(id) FROM ledger WHERE x=0", false},
        {"SELECT min(id) FROM ledger", false},
        {"SELECT max(id) FROM t", false},
    };
    char sql[200];

    (void)state;
    needs_hook();
    (void)other("CREATE TABLE ledger(id INTEGER PRIMARY KEY AUTOINCREMENT, x, y, z);"
                "CREATE INDEX by_x ON ledger(x); CREATE INDEX by_y ON ledger(y, id);"
                "CREATE VIEW newest AS SELECT max(id) FROM ledger");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        (void)snprintf(sql, sizeof(sql), "INSERT INTO first VALUES((%s))", cases[i].query);
        (void)step(&ann, "INSERT INTO ledger(x, y, z) VALUES(1, 1, 'ann')");
        (void)step(&ann, sql);
        assert_false(ann.step.result.keeps_writer);
        (void)other("INSERT INTO ledger(x, y, z) VALUES(1, 1, 'other')");
        if (cases[i].uses_later_row)
            expect_conflict(&ann, sql);
        else
            commit(&ann);
    }
}

/* The statement is new, so there is no earlier result with which to compare it. */
static void test_the_highest_id_is_never_that_of_a_later_row(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    (void)other("INSERT INTO t(n) VALUES('o')");
    assert_int_equal(step_try(&ann, "INSERT INTO a(n) SELECT max(id) FROM t"), ERR_ABORTED);
    assert_non_null(strstr(node.why.text, "has inserted a row after"));
    begin(&ann);
    /* Its own rows above the first one are not later rows. */
    (void)step(&ann, "INSERT INTO t(n) VALUES('b')");
    (void)other("INSERT INTO t(n) VALUES('p')");
    (void)step(&ann, "INSERT INTO t(n) VALUES('c')");
    (void)step(&ann, "INSERT INTO a(n) SELECT max(id) FROM t");
    commit(&ann);
    assert_string_equal(rows("t"), "2o 3b 4p 5c");
    assert_string_equal(rows("a"), "15");
}

static void test_a_later_row_counts_before_the_own_insert_too(void **state)
{
    static const char chain[] = "INSERT INTO a(n) VALUES((SELECT max(id) FROM a))";

    (void)state;
    needs_hook();
    (void)step(&ann, chain);
    (void)other(chain);
    expect_conflict(&ann, chain);
    (void)step(&ann, "INSERT INTO first SELECT max(id)+1 FROM a");
    (void)step(&ann, "INSERT INTO a(n) VALUES('a')");
    (void)other(chain);
    expect_conflict(&ann, "INSERT INTO first");
    (void)step(&ann, "SAVEPOINT s; INSERT INTO a VALUES(100, 0), (NULL, 0); ROLLBACK TO s;"
                     "INSERT INTO a(n) VALUES((SELECT max(id) FROM a))");
    (void)other("INSERT INTO a VALUES(50, 'o')");
    expect_conflict(&ann, "SAVEPOINT s");
}

static void test_rows_that_a_transaction_replaces_are_not_later_ones(void **state)
{
    static const char *const deletes[] = {"DELETE FROM t WHERE id>1", "DELETE FROM t"};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        (void)other("DELETE FROM t; INSERT INTO t(n) VALUES(1), (2), (3), (4)");
        (void)step(&ann, deletes[i]);
        (void)step(&ann, "INSERT INTO t(n) VALUES('a'), ('b')");
        (void)step(&ann, "SELECT max(id) FROM t");
        commit(&ann);
    }
}

static void test_a_conflict_names_the_table_of_the_later_row(void **state)
{
    (void)state;
    needs_hook();
    (void)step(&ann, "INSERT INTO a(n) VALUES('a')");
    const uint64_t inserted = ann.step.result.opened_trees;
    (void)other("INSERT INTO a(n) VALUES('o')");
    assert_int_equal(step_try(&ann, "SELECT seq FROM sqlite_sequence"), ERR_ABORTED);
    assert_true(ann.step.result.conflict_trees & inserted);
}

static void test_an_ordered_table_has_its_ids_in_the_order_of_commits(void **state)
{
    (void)state;
    needs_hook();
    (void)other("CREATE TABLE rqlite_ordered_tables(id INTEGER PRIMARY KEY)");
    assert_int_equal(step_try(&bob, "DELETE FROM t"), ERR_SQL);
    assert_non_null(strstr(node.why.text, "column `name` of rqlite_ordered_tables"));
    (void)other("ALTER TABLE rqlite_ordered_tables ADD name;"
                "INSERT INTO rqlite_ordered_tables VALUES(1, 'T')");
    (void)step(&bob, "INSERT INTO a(n) VALUES('b')");
    assert_false(bob.step.result.keeps_writer);
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    assert_true(ann.step.result.keeps_writer);
    (void)other("INSERT INTO t(n) VALUES('o')");
    expect_conflict(&ann, "INSERT INTO t");
    /* A transaction that has inserted before the declaration follows it too. */
    (void)other("INSERT INTO a(n) VALUES('o'); INSERT INTO rqlite_ordered_tables VALUES(2,'a')");
    expect_conflict(&bob, "INSERT INTO a");
    assert_string_equal(rows("t"), "1o");
}

static void test_root_pages_can_move(void **state)
{
    (void)state;
    (void)other("DROP TABLE t; DROP TABLE a; CREATE TABLE u(id INTEGER PRIMARY KEY, n);"
                "CREATE TABLE v(id INTEGER PRIMARY KEY, n); INSERT INTO v VALUES(1, 'o'); VACUUM");
    char *root = strdup(row_of(&node, "SELECT rootpage FROM sqlite_schema WHERE name='u'"));
    (void)step(&ann, "INSERT INTO u(n) VALUES('a'); INSERT INTO v(n) VALUES('b')");
    (void)other("DROP TABLE first; VACUUM");
    assert_string_equal(row_of(&node, "SELECT rootpage FROM sqlite_schema WHERE name='v'"), root);
    free(root);
    commit(&ann);
    assert_string_equal(rows("u"), "1a");
    assert_string_equal(rows("v"), "1o 2b");
}

/* ---- traces and bad records ------------------------------------------------------------------ */

static void expect_history(const char *const *expected, size_t count)
{
    struct wire_delta delta;
    struct slice user, sql;
    struct wire_cmd cmd;

    assert_int_equal(wire_cmd_open(node.log[node.applied - 1].entry.payload, true, &cmd), 0);
    wire_delta_open(&cmd, &delta);
    for (size_t i = 0; i < count; i++) {
        assert_true(wire_delta_next_command(&delta.commands, &user, &sql));
        assert_true(slice_equal_str(sql, expected[i]));
    }
    assert_false(wire_delta_next_command(&delta.commands, &user, &sql));
}

static void expect_events(int count)
{
    int found = 0;

    for (const char *at = events.text; (at = strstr(at, "\"op\"")); at++)
        found++;
    assert_int_equal(found, RQ_SQLITE_HAS_PREUPDATE ? count : 0);
}

static void test_only_the_execution_that_commits_leaves_a_trace(void **state)
{
    static const char *const own[] = {"INSERT INTO t VALUES(1,'a')", "INSERT INTO t VALUES(2,'b')",
                                      "SELECT total_changes(), changes(), last_insert_rowid()"};
    static const char *const plain[] = {"INSERT INTO t VALUES(4,'o')"};

    (void)state;
    (void)step(&ann, own[0]);
    (void)step(&ann, own[1]);
    (void)step(&bob, "INSERT INTO t VALUES(3,'x')");
    (void)step(&bob, "SELECT count(*) FROM t");
    (void)other(plain[0]);
    expect_history(plain, 1);
    expect_events(1);
    assert_non_null(strstr(step(&ann, own[2]), "row 2|1|2\n"));
    assert_int_equal(step_try(&bob, NULL), ERR_ABORTED);
    commit(&ann);
    expect_history(own, 2);
    expect_events(3);
    assert_int_equal(state_of(&node).counters.requests.statements, 4);
    assert_int_equal(state_of(&node).counters.requests.transactions, 1);
    assert_non_null(strstr(apply(&node, 'r', own[2]), "have no value"));
}

static void record_replace(const uint8_t *bytes, size_t len)
{
    begin(&ann);
    assert_int_equal(buf_append(&ann.record, bytes, len), 0);
}

static void test_a_malformed_record_changes_nothing(void **state)
{
    struct wire_session first;
    uint8_t bytes[256];

    (void)state;
    (void)step(&ann, "INSERT INTO t(n) VALUES('a')");
    struct slice steps = buf_slice(&ann.record);
    const size_t len = steps.len;
    assert_in_range(len, 1, sizeof(bytes));
    memcpy(bytes, steps.data, len);
    assert_int_equal(wire_record_open(&steps, &first), 0);
    for (size_t cut = 1; cut < len; cut++) {
        record_replace(bytes, cut);
        assert_int_equal(step_try(&ann, NULL) == 0, cut == len - steps.len); /* no step at all */
    }
    for (size_t at = 0; at < len; at++) { /* some of these records are valid */
        bytes[at] ^= 0x81;
        record_replace(bytes, len);
        (void)step_try(&ann, "SELECT 1");
        bytes[at] ^= 0x81;
    }
    record_replace(bytes, len);
    commit(&ann);
    assert_string_equal(rows("t"), "1a");
}

static void test_a_receipt_needs_one_digest_for_each_text(void **state)
{
    (void)state;
    for (int copies = 0; copies <= 2; copies++) {
        struct wire_receipt r;
        struct slice payload;
        struct buf receipt;

        (void)step(&ann, "DELETE FROM t");
        struct slice record = buf_slice(&ann.record);
        assert_int_equal(wire_record_open(&record, &bob.session), 0);
        assert_int_equal(wire_record_next(&record, &payload, &r), 0);
        buf_init(&receipt, 1024);
        wire_receipt_begin(&receipt, &r);
        for (int i = 0; i < copies; i++)
            assert_int_equal(buf_append_slice(&receipt, r.digests), 0);
        wire_receipt_end(&receipt, r.rowids);
        wire_record_append(&bob.record, &bob.session, payload, buf_slice(&receipt));
        buf_fini(&receipt);
        assert_int_equal(step_try(&bob, NULL), ERR_ABORTED); /* a digest depends on the seed */
        bob.step.recording.replay.seed = ann.step.recording.replay.seed;
        assert_int_equal(step_try(&bob, NULL), copies == 1 ? 0 : ERR_ABORTED);
        begin(&ann);
        begin(&bob);
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_each_part_of_a_result_is_compared),
        TEST(test_outcomes_are_compared_if_the_client_gets_them),
        TEST(test_what_the_client_has_not_seen_may_change),
        TEST(test_the_time_and_random_values_repeat),
        TEST(test_the_time_does_not_go_back_in_the_default_mode),
        TEST(test_only_reserved_rowids_let_an_insert_give_up_the_writer),
        TEST(test_other_writes_skip_reserved_rowids),
        TEST(test_a_reserved_rowid_never_overwrites_a_row),
        TEST(test_explicit_ids_meet_reserved_ones),
        TEST(test_autoincrement_repeats_no_rowid_after_a_lost_reservation),
        TEST(test_sql_that_relies_on_the_order_of_rowids_conflicts),
        TEST(test_a_lost_autoincrement_rowid_belongs_to_its_new_owner),
        TEST(test_upserts_and_savepoints),
        TEST(test_selected_rows_are_inserted_between_others),
        TEST(test_a_step_with_too_many_rowids_keeps_the_writer),
        TEST(test_a_full_text_index_has_only_committed_terms),
        TEST(test_an_rtree_splits_other_nodes_in_a_replay),
        TEST(test_a_reservation_stays_with_its_table),
        TEST(test_each_rowid_of_a_statement_counts_as_seen),
        TEST(test_random_names_of_columns_are_no_conflict),
        TEST(test_a_counter_may_be_found_by_a_query),
        TEST(test_a_statement_may_test_a_later_row_but_not_use_it),
        TEST(test_the_highest_id_is_never_that_of_a_later_row),
        TEST(test_a_later_row_counts_before_the_own_insert_too),
        TEST(test_rows_that_a_transaction_replaces_are_not_later_ones),
        TEST(test_a_conflict_names_the_table_of_the_later_row),
        TEST(test_an_ordered_table_has_its_ids_in_the_order_of_commits),
        TEST(test_root_pages_can_move),
        TEST(test_only_the_execution_that_commits_leaves_a_trace),
        TEST(test_a_malformed_record_changes_nothing),
        TEST(test_a_receipt_needs_one_digest_for_each_text),
    };
    library_once();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
