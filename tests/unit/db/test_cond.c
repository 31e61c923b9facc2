/* test_cond.c — tests conditional writes. The condition is evaluated before the statements, with
 * the same result in any batch. If it is false or invalid, nothing changes. */
#include "db_fixture.h"

#define UNMET "note unmet 0\nrequest error condition not met\n"

static struct node_db node;

static int open_node(void **state)
{
    struct db_config c = config_default();

    (void)state;
    library_once();
    node_db_init(&node, 1, &c);
    apply(&node, 'e', "CREATE TABLE t(id INTEGER PRIMARY KEY, v)");                      /* 2 */
    apply(&node, 'e', "INSERT INTO t VALUES(7,1),(8,2.5),(9,'x'),(10,NULL),(11,x'00')"); /* 3 */
    return 0;
}

static int close_node(void **state)
{
    (void)state;
    node_db_fini(&node);
    return 0;
}

/* What is asked for: texts as the fixture's. rows: NULL: any; else up to an empty string, values
 * between US. */
struct asked {
    const char *key;
    const char *query;
    const char *const *rows;
    bool by_index;
    uint64_t index;
    char kind;
};

static void add_row(struct buf *b, const char *row)
{
    char text[200];

    snprintf(text, sizeof(text), "%s%s", row[0] ? US : "", row);
    add_statement(b, text);
}

static struct payload conditional(const struct asked *a, const char *const *sql, size_t count)
{
    struct buf b;

    buf_init(&b, 1 << 20);
    wire_cmd_begin(&b, (a->kind | 0x20) == 'r' ? WIRE_CMD_REQUEST : WIRE_CMD_EXECUTE,
                   a->kind && a->kind < 'a' ? WIRE_CMD_TRANSACTION : 0,
                   slice_str(a->key ? a->key : ""));
    if (a->by_index)
        wire_cmd_if_index(&b, a->index);
    if (a->query) {
        wire_cmd_if_begin(&b, a->rows != NULL);
        add_statement(&b, a->query);
        for (size_t i = 0; a->rows && a->rows[i]; i++)
            add_row(&b, a->rows[i]);
        wire_cmd_if_end(&b);
    }
    for (size_t i = 0; i < count; i++)
        add_statement(&b, sql[i]);
    assert_int_equal(wire_cmd_finish(&b), 0);
    return payload_take(&b);
}

static const char *ask(struct asked a, const char *sql)
{
    return apply_payload(&node, conditional(&a, &sql, 1), false);
}

static const char *if_rows(const char *query, const char *const *rows)
{
    return ask((struct asked){.query = query, .rows = rows}, "UPDATE t SET v=v WHERE id=-1");
}
#define IF(query, ...) if_rows(query, (const char *const[]){__VA_ARGS__, NULL})
static bool met(const char *reported)
{
    if (strcmp(reported, UNMET) == 0)
        return false;
    assert_string_equal(reported, "write 0 0\n");
    return true;
}

static uint64_t changed_index(void)
{
    struct db_state s;
    db_state(node.db, &s);
    return s.changed_index;
}

/* ---- queries --------------------------------------------------------------------------------- */

static void test_write_happens_only_if_a_row_is_there(void **state)
{
    struct asked there = {.query = "SELECT 1 FROM t WHERE id=?" US "i7"};
    struct asked missing = {.query = "SELECT 1 FROM t WHERE id=?" US "i70"};

    (void)state;
    assert_string_equal(ask(there, "UPDATE t SET v='new' WHERE id=7"), "write 0 1\n");
    assert_string_equal(ask(missing, "DELETE FROM t"), UNMET);
    assert_string_equal(apply(&node, 'r', "SELECT v FROM t WHERE id=7"),
                        "columns v:\nrow new\nend\n");
}

static void test_rows_must_be_exactly_these(void **state)
{
    (void)state;
    assert_true(met(IF("SELECT v FROM t WHERE id=7", "i1")));
    assert_false(met(IF("SELECT v FROM t WHERE id=7", "i2")));
    assert_true(met(IF("SELECT id,v FROM t ORDER BY id LIMIT 2", "i7" US "i1", "i8" US "r2.5")));
    assert_false(met(IF("SELECT id,v FROM t ORDER BY id LIMIT 2", "i7" US "i1")));
    assert_false(met(IF("SELECT id,v FROM t ORDER BY id LIMIT 1", "i7" US "i1", "i8" US "r2.5")));
    assert_false(
        met(IF("SELECT id,v FROM t ORDER BY id DESC LIMIT 2", "i7" US "i1", "i8" US "r2.5")));
    assert_false(met(IF("SELECT id,v FROM t WHERE id=7", "i7")));
    assert_false(met(IF("SELECT id FROM t WHERE id=7", "i7" US "i1")));
    assert_true(met(if_rows("SELECT v FROM t WHERE id=70", (const char *const[]){NULL})));
    assert_false(met(if_rows("SELECT v FROM t WHERE id=7", (const char *const[]){NULL})));
    assert_true(met(IF("VALUES(1),(2)", "i1", "i2")));
    assert_true(met(IF("WITH n(i) AS (SELECT 3) SELECT i FROM n", "i3")));
}

static void test_values_are_equal_as_sqlite_has_them(void **state)
{
    (void)state;
    assert_true(met(IF("SELECT v FROM t WHERE id=9", "tx")));
    assert_false(met(IF("SELECT v FROM t WHERE id=9", "bx")));
    assert_false(met(IF("SELECT v FROM t WHERE id=9", "tX")));
    assert_true(met(IF("SELECT v FROM t WHERE id=10", "n")));
    assert_false(met(IF("SELECT v FROM t WHERE id=10", "i0")));
    assert_false(met(IF("SELECT v FROM t WHERE id=7", "n")));
    assert_false(met(IF("SELECT '1'", "i1")));
    assert_false(met(IF("SELECT ''", "b")));
    assert_true(met(IF("SELECT 5.0", "i5")));
    assert_true(met(IF("SELECT 5", "r5")));
    assert_false(met(IF("SELECT 5", "r5.5")));
    assert_false(met(IF("SELECT 9223372036854775807", "r9223372036854775807"))); /* = 2^63 */
    assert_true(met(IF("SELECT -9223372036854775807-1", "r-9223372036854775808")));
    assert_false(met(IF("SELECT 9007199254740993", "r9007199254740992")));
    assert_false(met(IF("SELECT 1e999", "i9223372036854775807")));
    assert_true(met(IF("SELECT 0.0", "r-0")));
}

static void test_an_invalid_condition_changes_nothing(void **state)
{
    static const struct {
        const char *query, *message;
    } rows[] = {
        {"SELECT * FROM nowhere", "condition: no such table: nowhere"},
        {"SELECT nonsense FROM", "condition: incomplete input"},
        {"SELECT ?1,?2" US "i1", "condition: not enough args to execute query: want 2 got 1"},
        {"SELECT abs(-9223372036854775807-1)", "condition: integer overflow"},
        {"SELECT load_extension('x')", "condition: not authorized to use function: load_extension"},
        {"WITH x AS (SELECT 1) INSERT INTO t(v) SELECT 1",
         "condition: attempt to change database via query operation"},
        {"WITH x AS (SELECT 1) DELETE FROM t RETURNING id",
         "condition: attempt to change database via query operation"},
        /* normally refused earlier, by db_condition_refused */
        {"DELETE FROM t", "a condition must be a query: SELECT, VALUES or WITH"},
        {"PRAGMA user_version", "a condition must be a query: SELECT, VALUES or WITH"},
        {"EXPLAIN SELECT 1", "a condition must be a query: SELECT, VALUES or WITH"},
        {"BEGIN", "a condition must be a query: SELECT, VALUES or WITH"},
        {"COMMIT", "a condition must be a query: SELECT, VALUES or WITH"},
        {"SELECT 1; SELECT 2", "a condition must be one statement"},
        {"-- nothing", "a condition must be a query"},
        {"", "a condition must be a query"},
    };
    struct db_state before, after;
    char message[200];

    (void)state;
    db_state(node.db, &before);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        snprintf(message, sizeof(message), "request error %s\n", rows[i].message);
        assert_string_equal(ask((struct asked){.query = rows[i].query}, "DELETE FROM t"), message);
    }
    db_state(node.db, &after);
    assert_int_equal(after.changed_index, before.changed_index);
    assert_string_equal(apply(&node, 'r', "SELECT count(*) AS n FROM t"),
                        "columns n:\nrow 5\nend\n");
}

static const char *refused(const char *query)
{
    const char *sql = "SELECT 1";
    struct payload p = conditional(&(struct asked){.query = query}, &sql, 1);
    const char *message = db_condition_refused(slice_of(p.bytes, p.len));
    free(p.bytes);
    return message;
}

static void test_errors_visible_in_tokens_are_refused_early(void **state)
{
    (void)state;
    assert_null(refused("SELECT 1"));
    assert_null(refused(" ; /* so */ select 1 ; -- end"));
    assert_null(refused("WITH x AS (SELECT 1) DELETE FROM t")); /* only SQLite detects it */
    assert_null(refused(NULL));
    assert_string_equal(refused("PRAGMA user_version"),
                        "a condition must be a query: SELECT, VALUES or WITH");
    assert_string_equal(refused("SELECT 1; DELETE FROM t"), "a condition must be one statement");
    assert_string_equal(refused("  "), "a condition must be a query");
}

/* ---- changed since --------------------------------------------------------------------------- */

static const char *if_index(uint64_t index, char kind, const char *const *sql, size_t count)
{
    return apply_payload(
        &node,
        conditional(&(struct asked){.by_index = true, .index = index, .kind = kind}, sql, count),
        0);
}

static void test_index_of_the_last_change_decides(void **state)
{
    const char *sql = "INSERT INTO t(v) VALUES(1)";

    (void)state;
    assert_int_equal(changed_index(), 3);
    assert_string_equal(if_index(2, 'e', &sql, 1), UNMET);                   /* 4 */
    assert_string_equal(if_index(3, 'e', &sql, 1), "write 12 1\n");          /* 5 */
    assert_string_equal(if_index(4, 'e', &sql, 1), UNMET);                   /* 6 */
    assert_string_equal(if_index(UINT64_MAX, 'e', &sql, 1), "write 13 1\n"); /* 7 */
    assert_int_equal(changed_index(), 7);
}

static void test_what_counts_as_a_change(void **state)
{
    static const struct {
        const char *sql[3];
        bool changes;
        char kind;
    } rows[] = {
        {{"SELECT 1", "SELECT * FROM t"}, false, 'r'},
        {{"UPDATE t SET v=1 WHERE id=-1", "DELETE FROM t WHERE id=-1"}, false, 'e'},
        {{"UPDATE t SET v=v WHERE id=7"}, false, 'e'},
        {{"INSERT INTO nowhere VALUES(1)", "nonsense"}, false, 'e'},
        {{"INSERT INTO t VALUES(7,0)"}, false, 'e'}, /* taken: refused */
        {{"INSERT OR IGNORE INTO t VALUES(7,0)"}, false, 'e'},
        {{"INSERT OR FAIL INTO t VALUES(100,0),(7,0)"}, true, 'e'}, /* one of them stays */
        {{"INSERT INTO t VALUES(101,0)", "INSERT INTO t VALUES(7,0)"}, true, 'e'},
        {{"INSERT INTO t VALUES(102,0)", "INSERT INTO t VALUES(7,0)"},
         false,
         'E'}, /* all taken back */
        {{"CREATE TABLE u(x)"}, true, 'e'},
        {{"CREATE TABLE w(x)", "INSERT INTO nowhere VALUES(1)"}, false, 'E'},
        {{"PRAGMA user_version=3"}, true, 'e'},
        {{"PRAGMA user_version", "PRAGMA table_info(t)"}, false, 'r'},
        {{"PRAGMA recursive_triggers=ON"}, false, 'e'}, /* of the connection, not of the database */
        {{"EXPLAIN DELETE FROM t"}, false, 'r'},
        {{"BEGIN", "COMMIT"}, false, 'e'},
        {{"BEGIN", "INSERT INTO t VALUES(103,0)", "ROLLBACK"}, false, 'e'},
        {{"INSERT INTO t VALUES(104,0)", "COMMIT", "nonsense"}, false, 'E'}, /* refused */
        {{"DELETE FROM t WHERE id=7 RETURNING id"}, true, 'r'},
        {{"ANALYZE"}, true, 'e'},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint64_t before = changed_index();
        size_t n = 0;
        while (n < 3 && rows[i].sql[n])
            n++;
        apply_many(&node, rows[i].kind, rows[i].sql, n);
        if ((changed_index() != before) != rows[i].changes)
            fail_msg("%s: %d", rows[i].sql[0], !rows[i].changes);
        assert_true(!rows[i].changes || changed_index() == node.next - 1);
    }
}

static void test_both_conditions_must_be_met(void **state)
{
    struct asked a = {.query = "SELECT 1", .by_index = true, .index = 3};

    (void)state;
    assert_string_equal(ask(a, "INSERT INTO t(v) VALUES(1)"), "write 12 1\n");
    assert_string_equal(ask(a, "INSERT INTO t(v) VALUES(1)"), UNMET);
    a.index = 100;
    a.query = "SELECT 1 WHERE 0";
    assert_string_equal(ask(a, "INSERT INTO t(v) VALUES(1)"), UNMET);
}

static void test_an_endless_condition_ends_at_its_limit(void **state)
{
    const struct asked a = {.query =
                                "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c) "
                                "SELECT max(i) FROM c"};
    static const char *const sql[] = {"DELETE FROM t"};
    struct db_write w = {.limit.deadline_ns = env_now_ns(node.env) + 3 * ENV_MS_NS};

    (void)state;
    assert_int_equal(write_with(&node, conditional(&a, sql, 1), &w), ERR_TIMEOUT);
    assert_true(met(IF("SELECT v FROM t WHERE id=7", "i1")));
}

/* ---- with keys, transactions, batches -------------------------------------------------------- */

static void test_not_met_is_an_outcome_for_a_key(void **state)
{
    struct asked a = {.key = "k", .query = "SELECT 1 FROM t WHERE id=70"};
    struct asked bad = {.key = "b", .query = "SELECT * FROM later"};

    (void)state;
    assert_string_equal(ask(a, "INSERT INTO t(v) VALUES(1)"), UNMET);
    apply(&node, 'e', "INSERT INTO t VALUES(70,1)");
    assert_string_equal(ask(a, "INSERT INTO t(v) VALUES(1)"), "note replayed 4\n" UNMET);
    assert_string_equal(ask(bad, "SELECT 1"), "request error condition: no such table: later\n");
    apply(&node, 'e', "CREATE TABLE later(x)");
    assert_string_equal(ask(bad, "SELECT 1"),
                        "note replayed 7\nrequest error condition: no such table: later\n");
    /* the condition is part of the request */
    a.query = "SELECT 1 FROM t WHERE id=7";
    assert_string_equal(
        ask(a, "INSERT INTO t(v) VALUES(1)"),
        "note key reused 4\nrequest error idempotency key was used for a different request\n");
}

struct step {
    struct asked asked;
    const char *sql[3];
};
static const char *const none[] = {NULL}, *const one[] = {"i1", NULL};
static const struct step steps[] = {
    {{.kind = 'e'}, {"CREATE TABLE t(id INTEGER PRIMARY KEY, v UNIQUE)"}},
    {{.query = "SELECT * FROM t", .rows = none}, {"INSERT INTO t(v) VALUES('a') RETURNING *"}},
    {{.query = "SELECT * FROM t", .rows = none}, {"INSERT INTO t(v) VALUES('a') RETURNING *"}},
    {{.query = "SELECT count(*)=1 FROM t", .rows = one}, {"INSERT INTO t(v) VALUES('b')"}},
    {{.query = "SELECT count(*)=1 FROM t", .rows = one}, {"INSERT INTO t(v) VALUES('c')"}},
    {{.kind = 'E'}, {"INSERT INTO t(v) VALUES('d')", "INSERT INTO t(v) VALUES('a')"}},
    {{.by_index = true, .index = 99, .kind = 'E'}, {"INSERT INTO t(v) VALUES('e')"}},
    {{.query = "SELECT * FROM nowhere"}, {"DELETE FROM t"}},
    {{.key = "k", .query = "SELECT random()>0"}, {"INSERT INTO t(v) VALUES(77)"}},
    {{.kind = 'e'}, {"INSERT OR ROLLBACK INTO t(v) VALUES('a')"}}, /* done again, one by one */
    {{.by_index = true, .index = 99, .kind = 'r'},
     {"SELECT count(*), changes(), total_changes() FROM t"}},
    {{.query = "SELECT v FROM t ORDER BY id LIMIT 1"},
     {"INSERT OR ROLLBACK INTO t(v) VALUES('b')"}},
    {{.key = "k", .query = "SELECT random()>0"}, {"INSERT INTO t(v) VALUES(77)"}},
    {{.query = "SELECT 1"}, {"BEGIN", "INSERT INTO t(v) VALUES('z')", "ROLLBACK"}}, /* alone */
    {{.by_index = true, .index = 99}, {"INSERT INTO t(v) VALUES('y')"}},
    {{.query = "SELECT random()"}, {"INSERT INTO t(v) VALUES(77)", "SELECT 1"}},
};
enum { STEPS = sizeof(steps) / sizeof(steps[0]) };

static void run_steps(struct node_db *n, uint32_t at_once, struct record *reported)
{
    struct payload p[STEPS];

    for (uint32_t i = 0; i < STEPS; i++) {
        size_t count = 0;
        while (count < 3 && steps[i].sql[count])
            count++;
        p[i] = conditional(&steps[i].asked, steps[i].sql, count);
    }
    apply_in_batches(n, p, STEPS, at_once, reported);
}

static void test_conditions_are_the_same_in_any_batch(void **state)
{
    static const struct {
        uint32_t at_once, cache;
    } ways[] = {{1, 0}, {2, 3}, {7, 100}, {STEPS, 100}};
    struct record first[STEPS], reported[STEPS];
    uint64_t content = 0;

    (void)state;
    for (size_t w = 0; w < sizeof(ways) / sizeof(ways[0]); w++) {
        struct db_config c = config_default();
        struct node_db n;
        c.statement_cache = ways[w].cache;
        node_db_init(&n, 10 + w, &c);
        run_steps(&n, ways[w].at_once, w ? reported : first);
        content = w ? content : content_of(&n);
        assert_int_equal(content_of(&n), content);
        for (uint32_t i = 0; w && i < STEPS; i++) {
            assert_true(results_equal(reported[i].text, first[i].text));
            record_fini(&reported[i]);
        }
        node_db_fini(&n);
    }
    assert_string_equal(first[2].text, UNMET);
    assert_string_equal(first[3].text, "write 2 1\n");
    assert_string_equal(first[4].text, UNMET);
    assert_string_equal(first[6].text, "write 3 1\n"); /* what failed before it changed nothing */
    for (uint32_t i = 0; i < STEPS; i++)
        record_fini(&first[i]);
}

/* What the first attempt changed is no change for the second. */
static void test_a_repeated_batch_evaluates_its_conditions_again(void **state)
{
    const struct asked first = {.by_index = true, .index = 3}, none_asked = {.kind = 'e'};
    const char *insert = "INSERT INTO t VALUES(70,1)",
               *failing = "INSERT OR ROLLBACK INTO t VALUES(7,1)";
    struct payload p[2] = {conditional(&first, &insert, 1), conditional(&none_asked, &failing, 1)};
    struct record reported[2];

    (void)state;
    apply_in_batches(&node, p, 2, 2, reported);
    assert_int_equal(state_of(&node).batches_redone, 1);
    assert_string_equal(reported[0].text, "write 70 1\n");
    assert_int_equal(changed_index(), 4);
    record_fini(&reported[0]);
    record_fini(&reported[1]);
}

/* A client with the index of a batch has not seen what its other requests changed. */
static void test_the_index_of_a_shared_entry_is_not_recent_enough(void **state)
{
    const char *sql = "INSERT INTO t(v) VALUES(1)";
    struct payload p[2] = {payload_make('e', &sql, 1), payload_make('e', &sql, 1)};
    struct record reported[2];

    (void)state;
    apply_in_batches(&node, p, 2, 2, reported);
    assert_int_equal(changed_index(), 4);
    assert_string_equal(if_index(4, 'e', &sql, 1), UNMET);
    assert_string_equal(if_index(5, 'e', &sql, 1), "write 14 1\n");
    record_fini(&reported[0]);
    record_fini(&reported[1]);
}

/* A cached statement of the condition does not outlive what it reads. */
static void test_condition_uses_the_current_schema(void **state)
{
    struct asked a = {.query = "SELECT * FROM t WHERE id=7",
                      .rows = (const char *const[]){"i7" US "i1", NULL}};

    (void)state;
    assert_string_equal(ask(a, "SELECT 1"), "write 0 0\n");
    apply(&node, 'e', "ALTER TABLE t ADD COLUMN w");
    assert_string_equal(ask(a, "SELECT 1"), UNMET);
    apply(&node, 'e', "DROP TABLE t");
    assert_string_equal(ask(a, "SELECT 1"), "request error condition: no such table: t\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, open_node, close_node)
    const struct CMUnitTest tests[] = {
        TEST(test_write_happens_only_if_a_row_is_there),
        TEST(test_rows_must_be_exactly_these),
        TEST(test_values_are_equal_as_sqlite_has_them),
        TEST(test_an_invalid_condition_changes_nothing),
        TEST(test_errors_visible_in_tokens_are_refused_early),
        TEST(test_index_of_the_last_change_decides),
        TEST(test_what_counts_as_a_change),
        TEST(test_both_conditions_must_be_met),
        TEST(test_an_endless_condition_ends_at_its_limit),
        TEST(test_not_met_is_an_outcome_for_a_key),
        TEST(test_conditions_are_the_same_in_any_batch),
        TEST(test_a_repeated_batch_evaluates_its_conditions_again),
        TEST(test_the_index_of_a_shared_entry_is_not_recent_enough),
        TEST(test_condition_uses_the_current_schema),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
