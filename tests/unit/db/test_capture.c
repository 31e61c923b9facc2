/* Tests the captured rows (reference/changes.md, "Groups and events") against the content of the
 * database. */
#include "db_fixture.h"
#include <rq/cdc.h>
#include <rq/util/prng.h>

static struct buf captured;

static int wanted(void *ctx, const char *table, bool *out)
{
    (void)ctx;
    *out = strcmp(table, "hidden") != 0;
    return strcmp(table, "filter_fails") == 0 ? ERR_NOMEM : 0;
}

static void append(void *ctx, uint64_t after, uint64_t through, struct slice lines)
{
    (void)ctx;
    assert_true(after < through);
    assert_int_equal(buf_append_slice(&captured, lines), 0);
}

static void begin(struct node_db *n, bool captures)
{
    static const struct db_capture_sink sink = {.wanted = wanted, .append = append};
    struct db_config config = config_default();

    library_once();
    config.capture = captures ? &sink : NULL;
    config.foreign_keys = true;
    buf_reset(&captured, 0);
    node_db_init(n, 1, &config);
}

static bool is_row_event(void *ctx, struct slice op, struct slice table)
{
    (void)ctx, (void)table;
    return !slice_equal_str(op, "\"SCHEMA\"");
}

/* Returns the events of one entry, with single quotes. test_page_rows.c has those for the schema. */
static const char *events_of(struct node_db *n, const char *sql)
{
    struct buf line;

    buf_reset(&captured, 0);
    (void)apply(n, 'e', sql);
    line = captured;
    buf_init(&captured, line.max_bytes);
    if (buf_len(&line) > 0 &&
        cdc_line_filter(slice_of(line.data, buf_len(&line) - 1), is_row_event, NULL, &captured))
        assert_int_equal(buf_append_byte(&captured, '\n'), 0);
    buf_fini(&line);
    if (buf_len(&captured) == 0)
        return "";
    char *text = (char *)captured.data;
    text[buf_len(&captured) - strlen("]}\n")] = '\0';
    for (char *p = text; *p; p++)
        *p = *p == '"' ? '\'' : *p;
    return strchr(text, '[') + 1;
}

static void test_events_have_the_specified_form(void **state)
{
    static const char *const rows[][2] = {
        {"CREATE TABLE t(z, v AS (1), id INTEGER PRIMARY KEY AUTOINCREMENT, r REAL, s AS (2) "
         "STORED)",
         ""},
        {"INSERT INTO t(z,r) VALUES(x'000102',2.5)",
         "{'op':'INSERT','table':'t','new_row_id':1,'after':{'id':1,'r':2.5,'s':2,'z':'AAEC'},"
         "'after_exact':{'z':{'type':'blob'}}}"},
        {"ALTER TABLE t ADD a DEFAULT 'd'; UPDATE t SET id=5,z=NULL",
         "{'op':'UPDATE','table':'t','new_row_id':5,'old_row_id':1,'before':{'a':'d','id':1,'r':2."
         "5,'s':2,'z':'AAEC'},'before_exact':{'z':{'type':'blob'}},"
         "'after':{'a':'d','id':5,'r':2.5,'s':2,'z':null}}"},
        {"; /**/ DELETE FROM main.[T]; DROP TABLE t",
         "{'op':'DELETE','table':'t','old_row_id':5,'before':{'a':'d','id':5,'r':2.5,'s':2,'z':"
         "null}}"},
        {"CREATE TABLE t(b, v AS (1), k PRIMARY KEY) WITHOUT ROWID; INSERT INTO t VALUES(7,8)",
         "{'op':'INSERT','table':'t','after':{'b':7,'k':8}}"},
        {"UPDATE t SET b=9",
         "{'op':'UPDATE','table':'t','before':{'b':7,'k':8},'after':{'b':9,'k':8}}"},
        {"DELETE FROM t", "{'op':'DELETE','table':'t','before':{'b':9,'k':8}}"},
        {"BEGIN; CREATE TABLE u(x); INSERT INTO u VALUES(1)", ""},
        {"CREATE TABLE u(rowid); INSERT INTO u VALUES(7); DELETE FROM u",
         "{'op':'INSERT','table':'u','new_row_id':1,'after':{'rowid':7}},{'op':'DELETE','table':'u'"
         ",'old_row_id':1,'before':{'rowid':7}}"},
        {"CREATE TABLE hidden(x); INSERT INTO hidden VALUES(1); ANALYZE; DELETE FROM hidden", ""},
        {"CREATE TABLE c(p REFERENCES t DEFERRABLE INITIALLY DEFERRED); INSERT INTO c VALUES(1)",
         ""},
        {"BEGIN; INSERT INTO c VALUES(1); COMMIT", ""},
        {"VACUUM", "{'op':'VACUUM'}"},
        {"CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f VALUES('a'); DELETE FROM f", ""},
        {"CREATE TABLE f_node(x); INSERT INTO f_node VALUES(1)",
         "{'op':'INSERT','table':'f_node','new_row_id':1,'after':{'x':1}}"},
        {"CREATE VIRTUAL TABLE rt USING RTREE(i,a,b); INSERT INTO rt VALUES(1,2,3)", ""},
        {"CREATE VIRTUAL TABLE work USING rtree(i,a,b,+shifts); CREATE TABLE work_content(x);"
         "INSERT INTO work_content VALUES(1)",
         "{'op':'INSERT','table':'work_content','new_row_id':1,'after':{'x':1}}"},
        {"CREATE TABLE u_data(x); INSERT INTO u_data VALUES('')",
         "{'op':'INSERT','table':'u_data','new_row_id':1,'after':{'x':''}}"},
        {"INSERT INTO u VALUES(zeroblob(26000000)),(1)",
         "{'op':'GAP','table':'u','error':'further changes of this entry are missing: they are "
         "larger than 32 "
         "MiB'}"},
    };
    struct node_db n;

    (void)state;
    begin(&n, true);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(events_of(&n, rows[i][0]), rows[i][1]);
    node_db_fini(&n);
}

/* ---- random entries -------------------------------------------------------------------------- */

enum { ENTRIES = 150, SEEDS = 4, KEYS = 8 };

static struct payload random_entry(struct prng *rng)
{
    static const char *const forms[] = {
        "INSERT INTO @ VALUES(#,#),(#,#)", "INSERT OR FAIL INTO @ VALUES(#,#),(#,#)",
        "INSERT OR ROLLBACK INTO @ VALUES(#,#),(#,#)", "REPLACE INTO @ VALUES(#,#)",
        "UPDATE @ SET k=#,v=# WHERE k>#", "UPDATE OR FAIL @ SET k=# WHERE k>#",
        "DELETE FROM @ WHERE k=#", "DELETE FROM @", "INSERT INTO fails VALUES(#,#)",
        /* only in some entries, because they end a batch: */
        "SAVEPOINT p", "SAVEPOINT \"Q\"", "ROLLBACK TO 'P'", "RELEASE p", "ROLLBACK TO q",
        "SAVEPOINT p; DELETE FROM @; ROLLBACK TO [p]; RELEASE p", "BEGIN", "COMMIT", "ROLLBACK"};
    char texts[8][80];
    const char *sql[8];
    bool control = prng_below(rng, 5) == 0;
    size_t count = control ? 8 : 1 + prng_below(rng, 2);

    for (size_t i = 0; i < count; i++) {
        sql[i] = strcpy(texts[i], forms[prng_below(rng, control ? 18 : 9)]);
        for (char *p = texts[i]; *p; p++)
            if (*p == '#' || *p == '@')
                *p = (char)(*p == '#' ? '0' + prng_below(rng, KEYS) : 'a' + prng_below(rng, 2));
    }
    return payload_make(prng_below(rng, 3) ? 'e' : 'E', sql, count);
}

/* The last entry deletes all rows. */
static void run(uint64_t seed, uint32_t at_once)
{
    const char *first =
        "CREATE TABLE a(k INTEGER PRIMARY KEY, v); CREATE TABLE b(k PRIMARY KEY, v) WITHOUT ROWID;"
        "CREATE VIEW fails AS SELECT * FROM a; CREATE TRIGGER f INSTEAD OF INSERT ON fails BEGIN"
        " UPDATE b SET v=new.v WHERE k=new.k; INSERT INTO a VALUES(new.k,new.v); SELECT "
        "RAISE(FAIL,'x'); END";
    const char *last = "DELETE FROM a; DELETE FROM b";
    static struct record reported[ENTRIES];
    struct payload p[ENTRIES];
    struct db_state state;
    struct node_db n;
    struct prng rng;

    prng_init(&rng, seed);
    p[0] = payload_make('e', &first, 1);
    for (uint32_t i = 1; i < ENTRIES - 1; i++)
        p[i] = random_entry(&rng);
    p[ENTRIES - 1] = payload_make('e', &last, 1);
    begin(&n, true);
    apply_in_batches(&n, p, ENTRIES, at_once, reported);
    for (uint32_t i = 0; i < ENTRIES; i++)
        record_fini(&reported[i]);
    db_state(n.db, &state);
    assert_true(at_once == 1 || state.batches_redone > 0);
    node_db_fini(&n);
    assert_int_equal(buf_append_byte(&captured, 0), 0);
}

/* Applies the events to a model: each "before" must be in it, and it must be empty at the end.
 * Returns the number of rows. */
static int replay(const char *text)
{
    char model[2][KEYS] = {{0}}, empty[2][KEYS] = {{0}};
    int table = 0, rows = 0;

    for (const char *p = text; *p; p++) {
        if (strncmp(p, "\"table\":\"", 9) == 0)
            table = p[9] - 'a';
        if (strncmp(p, "\":{\"k\":", 7) != 0)
            continue;
        bool before = p[-1] == 'e';
        char *row = &model[table][p[7] - '0'], value = p[13];
        assert_int_equal(*row, before ? value : 0);
        *row = before ? 0 : value;
        rows++;
    }
    assert_true(rows > ENTRIES / 2);
    assert_memory_equal(model, empty, sizeof(model));
    return rows;
}

/* O3.17, O3.18 */
static void test_events_are_exactly_the_committed_changes(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        run(seed, 1);
        int rows = replay((const char *)captured.data);
        run(seed, ENTRIES);
        assert_int_equal(replay((const char *)captured.data), rows);
    }
}

static void test_a_write_has_events_only_after_its_commit(void **state)
{
    struct node_db n;

    (void)state;
    begin(&n, true);
    (void)events_of(&n, "CREATE TABLE t(x)");
    (void)write_ahead(&n, "INSERT INTO t VALUES(1)");
    term_begin(&n);
    (void)write_ahead(&n, "INSERT INTO t VALUES(2)");
    assert_int_equal(buf_len(&captured), 0);
    assert_string_equal(events_of(&n, "CREATE TEMP TABLE u(x); INSERT INTO u VALUES(3)"),
                        "{'op':'INSERT','table':'t','new_row_id':1,'after':{'x':2}}");
    node_db_fini(&n);
}

static void test_a_follower_gets_the_events_of_its_leader_or_a_gap(void **state)
{
    struct node_db leader, n;

    (void)state;
    for (int captures = 0; captures < 2; captures++) {
        begin(&leader, captures);
        (void)apply(&leader, 'e', "CREATE TABLE t(x); INSERT INTO t VALUES(7)");
        begin(&n, true);
        follow(&n, &leader);
        assert_int_equal(buf_append_byte(&captured, 0), 0);
        assert_non_null(strstr((const char *)captured.data, captures ? "{\"x\":7}" : "\"GAP\""));
        node_db_fini(&n);
        node_db_fini(&leader);
    }
}

static void test_a_failure_of_the_filter_gives_a_gap(void **state)
{
    struct node_db n;

    (void)state;
    begin(&n, true);
    const char *events =
        events_of(&n, "CREATE TABLE filter_fails(x); INSERT INTO filter_fails VALUES('secret')");
    assert_non_null(strstr(events, "'GAP'"));
    assert_null(strstr(events, "secret"));
    node_db_fini(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_events_have_the_specified_form),
        cmocka_unit_test(test_events_are_exactly_the_committed_changes),
        cmocka_unit_test(test_a_write_has_events_only_after_its_commit),
        cmocka_unit_test(test_a_follower_gets_the_events_of_its_leader_or_a_gap),
        cmocka_unit_test(test_a_failure_of_the_filter_gives_a_gap),
    };
    buf_init(&captured, 64 << 20);
    return db_library_reports_rows() ? cmocka_run_group_tests(tests, NULL, NULL) : 0;
}
