/* Tests the events for the commits of programs, and for changes of the schema
 * (internals/programs.md, "Rows from pages"). */
#include "db_program.h"
#include <rq/json/tree.h>
#include <rq/util/text.h>

static struct buf captured;
static struct node_db node;

static int wanted(void *ctx, const char *table, bool *out)
{
    (void)ctx;
    *out = strcmp(table, "hidden") != 0;
    return 0;
}

static void append(void *ctx, uint64_t after, uint64_t through, struct slice lines)
{
    (void)ctx, (void)after, (void)through;
    assert_int_equal(buf_append_slice(&captured, lines), 0);
}

static void begin(bool shadow_tables)
{
    static struct db_capture_sink sink = {.wanted = wanted, .append = append};
    struct db_config config = config_default();

    library_once();
    sink.shadow_tables = shadow_tables;
    config.capture = &sink;
    buf_init(&captured, LIMIT_ENTRY_BYTES);
    node_db_init(&node, 1, &config);
    follower_drop(&node);
    lead(&node);
}

static void end(void)
{
    node_db_fini(&node);
    buf_fini(&captured);
}

static void program_run(const char *sql)
{
    sqlite3 *conn = program_open(&node);

    sql_run(conn, sql);
    if (file_commit(&node, program_close(conn)))
        fail_msg("%s: %s", sql, node.why.text);
}

/* Returns the events of a program's commit, with single quotes. */
static const char *events_of(const char *sql)
{
    buf_reset(&captured, 0);
    program_run(sql);
    if (buf_len(&captured) == 0)
        return "";
    char *text = (char *)captured.data;
    text[buf_len(&captured) - strlen("]}\n")] = '\0';
    for (char *p = text; *p; p++)
        *p = *p == '"' ? '\'' : *p;
    return strchr(text, '[') + 1;
}

#define SCHEMA(table, type, name)                                                                  \
    "{'op':'SCHEMA','table':'" table "','type':'" type "','name':'" name "',"

static void test_events_are_the_net_changes(void **state)
{
    static const char *const rows[][2] = {
        {"CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL); CREATE INDEX i ON t(r);"
         "INSERT INTO t VALUES(1,1),(2,2); DELETE FROM t WHERE id=2",
         SCHEMA("t", "table",
                "t") "'new_sql':'CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL)'},"
                     "{'op':'INSERT','table':'t','new_row_id':1,'after':{'id':1,'r':1},"
                     "'after_exact':{'r':{'type':'real'}}}," SCHEMA(
                         "t", "index", "i") "'new_sql':'CREATE INDEX i ON t(r)'}"},
        {"ALTER TABLE t ADD d TEXT DEFAULT 5",
         SCHEMA(
             "t", "table",
             "t") "'old_sql':'CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL)',"
                  "'new_sql':'CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL, d TEXT DEFAULT 5)'}"},
        {"UPDATE t SET r=2; UPDATE t SET r=1", ""},
        {"UPDATE t SET id=3",
         "{'op':'DELETE','table':'t','old_row_id':1,'before':{'d':'5','id':1,'r':1},"
         "'before_exact':{'r':{'type':'real'}}},"
         "{'op':'INSERT','table':'t','new_row_id':3,'after':{'d':'5','id':3,'r':1},"
         "'after_exact':{'r':{'type':'real'}}}"},
        {"CREATE TABLE hidden(x); INSERT INTO hidden VALUES(1); ANALYZE; VACUUM", ""},
        {"DROP TABLE t",
         SCHEMA("t", "index", "i") "'old_sql':'CREATE INDEX i ON t(r)'}," SCHEMA(
             "t", "table",
             "t") "'old_sql':'CREATE TABLE t(id INTEGER PRIMARY KEY, r REAL, d TEXT DEFAULT 5)'}"},
        {"CREATE VIRTUAL TABLE f USING fts5(x); INSERT INTO f VALUES(1)",
         SCHEMA("f", "table", "f") "'new_sql':'CREATE VIRTUAL TABLE f USING fts5(x)'}"},
        {"CREATE TABLE w(v, k COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID",
         SCHEMA("w", "table",
                "w") "'new_sql':'CREATE TABLE w(v, k COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID'}"},
        {"INSERT INTO w VALUES(1,'a')", "{'op':'INSERT','table':'w','after':{'k':'a','v':1}}"},
        {"UPDATE w SET k='A'", "{'op':'DELETE','table':'w','before':{'k':'a','v':1}},"
                               "{'op':'INSERT','table':'w','after':{'k':'A','v':1}}"},
    };

    (void)state;
    begin(false);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(events_of(rows[i][0]), rows[i][1]);
    end();
}

static void test_a_table_whose_values_change_with_its_definition_is_sent_again(void **state)
{
    (void)state;
    begin(false);
    program_run("CREATE TABLE t(a TEXT); INSERT INTO t VALUES('1'), (printf('x%3000s', '')), "
                "(printf('y%3000s', ''));"
                "ALTER TABLE t ADD x DEFAULT 'old'");
    assert_non_null(strstr(events_of("ALTER TABLE t DROP x; ALTER TABLE t ADD x DEFAULT 'new'"),
                           "'after':{'a':'1','x':'new'}"));
    buf_reset(&captured, 0);
    assert_null(strstr(apply(&node, 'e', "ALTER TABLE t ALTER COLUMN a TO a INTEGER"), "error"));
    assert_true(text_contains(buf_slice(&captured), "\"after\":{\"a\":1,"));
    end();
}

static void test_a_gap_names_each_table_beyond_the_size_limit(void **state)
{
    (void)state;
    begin(false);
    program_run("CREATE TABLE a(x); CREATE TABLE b(x); CREATE TABLE c(x); CREATE TABLE d(x)");
    assert_string_equal(
        events_of("INSERT INTO a VALUES(1); INSERT INTO b VALUES(zeroblob(26000000)),(2);"
                  "INSERT INTO d VALUES(3),(4)"),
        "{'op':'INSERT','table':'a','new_row_id':1,'after':{'x':1}},"
        "{'op':'GAP','table':'b','error':'further changes of this entry are missing: they are "
        "larger than 32 MiB'},"
        "{'op':'GAP','table':'d','error':'further changes of this entry are missing: they are "
        "larger than 32 MiB'}");
    end();
}

/* SQLite does not write a page that it frees, so the page can return without being part of a commit. */
static void test_a_free_page_that_returns_unchanged_has_new_rows(void **state)
{
    size_t count = 0;

    (void)state;
    begin(false);
    program_run("CREATE TABLE t(x); WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c "
                "LIMIT 50)"
                " INSERT INTO t SELECT printf('%500d', i) FROM c");
    const struct payload full = file_of(&node);
    program_run("DELETE FROM t");
    buf_reset(&captured, 0);
    assert_int_equal(file_commit(&node, full), 0);
    assert_int_equal(buf_append_byte(&captured, 0), 0);
    for (const char *at = (const char *)captured.data; (at = strstr(at, "INSERT")); at++)
        count++;
    assert_int_equal(count, 50);
    end();
}

static int reverse(void *ctx, int a_len, const void *a, int b_len, const void *b)
{
    const int order = memcmp(b, a, (size_t)(a_len < b_len ? a_len : b_len));

    (void)ctx;
    return order ? order : b_len - a_len;
}

static void test_a_table_that_needs_a_collation_of_the_program_gets_a_gap(void **state)
{
    (void)state;
    begin(false);
    for (int i = 0; i < 2; i++) {
        sqlite3 *conn = program_open(&node);
        assert_int_equal(sqlite3_create_collation(conn, "own", SQLITE_UTF8, NULL, reverse),
                         SQLITE_OK);
        sql_run(conn,
                i == 0
                    ? "CREATE TABLE a(k COLLATE own PRIMARY KEY) WITHOUT ROWID; CREATE TABLE b(x)"
                    : "INSERT INTO a VALUES('x'); INSERT INTO b VALUES(7)");
        buf_reset(&captured, 0);
        assert_int_equal(file_commit(&node, program_close(conn)), 0);
    }
    assert_int_equal(buf_append_byte(&captured, 0), 0);
    assert_non_null(strstr((const char *)captured.data, "{\"op\":\"GAP\",\"table\":\"a\""));
    assert_non_null(strstr((const char *)captured.data, "{\"x\":7}"));
    end();
}

/* ---- a copy that is fed only by the events --------------------------------------------------- */

static sqlite3 *copy;

/* Returns the first value of the last row, as text; free it with sqlite3_free. */
static char *text_of(sqlite3 *conn, const char *format, ...)
{
    char *text = NULL;
    sqlite3_stmt *s;
    va_list arguments;

    va_start(arguments, format);
    char *sql = sqlite3_vmprintf(format, arguments);
    va_end(arguments);
    for (const char *rest = sql; *rest; (void)sqlite3_finalize(s)) {
        int rc = sqlite3_prepare_v2(conn, rest, -1, &s, &rest);
        while (s && (rc = sqlite3_step(s)) == SQLITE_ROW) {
            sqlite3_free(text);
            text = sqlite3_mprintf("%s", sqlite3_column_text(s, 0));
        }
        if (rc != SQLITE_OK && rc != SQLITE_DONE)
            fail_msg("%.300s: %s", sql, sqlite3_errmsg(conn));
    }
    sqlite3_free(sql);
    return text;
}
#define COPY_RUN(...) sqlite3_free(text_of(copy, __VA_ARGS__))

static const char *field(const cJSON *event, const char *name)
{
    return cJSON_GetStringValue(cJSON_GetObjectItem(event, name));
}

/* The copy has only the ordinary tables, and lists all objects in `objects`. An altered table keeps its
 * values by their positions, and so its records. */
static void schema_event_apply(const cJSON *event)
{
    const char *name = field(event, "name"), *old = field(event, "old_sql"),
               *now = field(event, "new_sql");
    const bool has_rows = strncmp(old ? old : now, "CREATE TABLE", 12) == 0;

    COPY_RUN("DELETE FROM objects WHERE name=%Q AND sql=%Q", name, old);
    assert_int_equal(sqlite3_changes(copy), old != NULL);
    COPY_RUN("INSERT INTO objects SELECT %Q, %Q WHERE %d", name, now, now != NULL);
    if (has_rows && old && now)
        COPY_RUN("PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql=%Q WHERE name=%Q;"
                 "PRAGMA writable_schema=RESET",
                 now, name);
    else if (has_rows && old)
        COPY_RUN("DROP TABLE \"%w\"", name);
    else if (has_rows)
        sql_run(copy, now);
}

/* Returns the SQL for the value of a column in a row of an event. */
static char *literal_of(const cJSON *value)
{
    if (cJSON_IsString(value))
        return sqlite3_mprintf("%Q", value->valuestring);
    return cJSON_IsNumber(value) ? sqlite3_mprintf("%.17g", value->valuedouble)
                                 : sqlite3_mprintf("NULL");
}

static void row_event_apply(const cJSON *event, bool is_net)
{
    const char *table = field(event, "table");
    const cJSON *before = cJSON_GetObjectItem(event, "before"),
                *after = cJSON_GetObjectItem(event, "after"), *v;
    char *has_rowid = text_of(copy, "SELECT 1 FROM pragma_table_list(%Q) WHERE NOT wr", table);
    char *key = sqlite3_mprintf("%s", "1"), *equal = sqlite3_mprintf("%s", "1");
    char *names = sqlite3_mprintf("%s", has_rowid ? ",rowid" : "");
    char *values = sqlite3_mprintf(
        has_rowid ? ",%d" : "",
        (int)cJSON_GetNumberValue(cJSON_GetObjectItem(event, after ? "new_row_id" : "old_row_id")));

    if (has_rowid && before)
        key = sqlite3_mprintf("%z AND rowid=%d", key,
                              (int)cJSON_GetNumberValue(cJSON_GetObjectItem(event, "old_row_id")));
    cJSON_ArrayForEach(v, before)
    {
        if (!has_rowid && v->string[0] == 'k')
            key = sqlite3_mprintf("%z AND \"%w\"=%z", key, v->string, literal_of(v));
        equal =
            sqlite3_mprintf("%z AND \"%w\" IS %z COLLATE BINARY", equal, v->string, literal_of(v));
    }
    cJSON_ArrayForEach(v, after)
    {
        if (strcmp(v->string, "stored") == 0 || strcmp(v->string, "id") == 0)
            continue;
        names = sqlite3_mprintf("%z,\"%w\"", names, v->string);
        values = sqlite3_mprintf("%z,%z", values, literal_of(v));
    }
    if (before) {
        COPY_RUN("DELETE FROM \"%w\" WHERE %s AND %s", table, key, is_net ? equal : "1");
        assert_int_equal(sqlite3_changes(copy), 1);
    }
    if (after)
        COPY_RUN("INSERT INTO \"%w\"(%s) VALUES(%s)", table, names + 1, values + 1);
    sqlite3_free(has_rowid), sqlite3_free(key), sqlite3_free(equal), sqlite3_free(names),
        sqlite3_free(values);
}

static void events_apply(void)
{
    for (struct slice rest = buf_slice(&captured); rest.len > 0;) {
        const struct slice line = text_cut(&rest, '\n');
        cJSON *group = cJSON_ParseWithLength((const char *)line.data, line.len);
        const cJSON *event;
        bool keeps_columns = true;
        cJSON_ArrayForEach(event, cJSON_GetObjectItem(group, "events"))
        {
            assert_string_not_equal(field(event, "op"), "GAP");
            keeps_columns &= !field(event, "old_sql");
            if (field(event, "name"))
                schema_event_apply(event);
            else
                row_event_apply(event, keeps_columns);
        }
        cJSON_Delete(group);
    }
    buf_reset(&captured, 0);
}

static char *rows_of(sqlite3 *conn, const char *table)
{
    char *columns =
        text_of(conn,
                "SELECT iif((SELECT wr FROM pragma_table_list(%Q)), '', 'rowid||') ||"
                " group_concat('quote(\"' || name || '\")', '||') FROM pragma_table_xinfo(%Q)",
                table, table);

    return text_of(conn, "SELECT group_concat(x ORDER BY x) FROM (SELECT %z AS x FROM \"%w\")",
                   columns, table);
}

static void expect_equal(char *a, char *b)
{
    assert_string_equal(a, b);
    sqlite3_free(a);
    sqlite3_free(b);
}

static void copy_compare(void)
{
    sqlite3 *conn = program_open(&node);
    char *tables =
        text_of(conn, "SELECT group_concat(name) FROM sqlite_schema WHERE sql GLOB 'CREATE TABLE *'"
                      " AND name NOT GLOB 'sqlite_*' AND name NOT GLOB 'f_*'");

    expect_equal(text_of(conn, "SELECT group_concat(name || sql ORDER BY name) FROM sqlite_schema"
                               " WHERE tbl_name NOT GLOB 'sqlite_*' AND name NOT GLOB 'f_*'"),
                 text_of(copy, "SELECT group_concat(name || sql ORDER BY name) FROM objects"));
    for (char *state, *t = strtok_r(tables, ",", &state); t; t = strtok_r(NULL, ",", &state))
        expect_equal(rows_of(conn, t), rows_of(copy, t));
    sqlite3_free(tables);
    assert_int_equal(sqlite3_close(conn), SQLITE_OK);
}

/* ---- random transactions --------------------------------------------------------------------- */

#define ROWID_TABLE "(id INTEGER PRIMARY KEY, k, v, big, n, stored AS (length(big)) STORED)"
#define CLUSTERED_TABLE                                                                            \
    "(v, k TEXT COLLATE NOCASE, k2 DEFAULT 0, big, n, PRIMARY KEY(k DESC, k2)) WITHOUT ROWID"
/* Keys of up to 1500 bytes overflow in an index, and make its tree deep. */
#define KEY "printf('%0*d', # * # % 5 * 370, # * 100 + #)"
#define BIG "printf('%*d', # * # % 7 * 2000, #)"

/* In the SQL, @ is a table, $ is another, and # is a number below 100. */
static const char *const changes_of_rows[] = {
    "REPLACE INTO @(k, v, big, n) VALUES(" KEY ", #, " BIG ", 50)",
    "WITH RECURSIVE c(i) AS (SELECT # UNION ALL SELECT i + 1 FROM c LIMIT #)"
    " REPLACE INTO @(k, v, n) SELECT printf('%0*d', # * 9, i), i % 100, 50 FROM c",
    "UPDATE @ SET n = 2 + # WHERE v % 5 = # % 5",              /* only the last overflow page */
    "UPDATE @ SET big = replace(big, ' 1', ' 2') WHERE v < #", /* the same size */
    "UPDATE @ SET big = " BIG " WHERE v % 20 = # % 20",
    "UPDATE OR REPLACE @ SET k = k || 'a', v = # WHERE v = #",
    "UPDATE OR IGNORE @ SET k = upper(k) WHERE v > #",
    "DELETE FROM @ WHERE v % 7 = # % 7",
    "DELETE FROM @ WHERE v > 50 + #",
    "REPLACE INTO $(k, v, big, n) SELECT k, v, big, n FROM @ WHERE v < # / 5; DELETE FROM @ WHERE "
    "v < # / 5",
    "INSERT INTO f VALUES('word# word#'); PRAGMA incremental_vacuum(#)",
};
static const char *const changes_of_schema[] = {
    "DELETE FROM @",
    "CREATE INDEX @_# ON @(v, k)",
    "CREATE INDEX @_# ON @(substr(big, -3) DESC, n) WHERE v > #",
    "CREATE INDEX @_# ON @(n COLLATE NOCASE)",
    "REINDEX @",
    "ALTER TABLE @ ADD c# TEXT DEFAULT #",
    "ALTER TABLE @ ADD gone DEFAULT 1; ALTER TABLE @ DROP gone",
    "ALTER TABLE @ ADD last DEFAULT 7",
    "ALTER TABLE @ DROP last",
    "ALTER TABLE @ RENAME last TO c#",
    "ALTER TABLE @ RENAME TO x; ALTER TABLE $ RENAME TO @; ALTER TABLE x RENAME TO $",
    "CREATE TABLE x" ROWID_TABLE "; INSERT INTO x(k, v, big, n) SELECT k, v, big, n FROM @;"
    "DROP TABLE @; ALTER TABLE x RENAME TO @",
    "CREATE TABLE x" CLUSTERED_TABLE "; REPLACE INTO x(k, v, big, n) SELECT k, v, big, n FROM @;"
    "DROP TABLE @; ALTER TABLE x RENAME TO @",
    "DROP TABLE IF EXISTS y; CREATE TABLE y AS SELECT k, v FROM @ WHERE v < #",
    "DROP VIEW IF EXISTS z; CREATE VIEW z AS SELECT #",
    "SAVEPOINT s; DROP TABLE @; ROLLBACK TO s; RELEASE s",
};
#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

static void statement_add(sqlite3_str *sql, struct prng *rng, const char *form)
{
    const uint64_t table = prng_below(rng, 3), other = (table + 1 + prng_below(rng, 2)) % 3;

    for (const char *p = form; *p; p++) {
        if (*p == '#')
            sqlite3_str_appendf(sql, "%d", (int)prng_below(rng, 100));
        else if (*p == '@' || *p == '$')
            sqlite3_str_appendchar(sql, 1, (char)('a' + (*p == '@' ? table : other)));
        else
            sqlite3_str_appendchar(sql, 1, *p);
    }
    sqlite3_str_appendall(sql, ";");
}

static void transaction_run(struct prng *rng, bool secure_delete)
{
    sqlite3_str *text = sqlite3_str_new(NULL);

    for (uint64_t i = 1 + prng_below(rng, 3); i > 0; i--)
        statement_add(text, rng,
                      prng_below(rng, 12)
                          ? changes_of_rows[prng_below(rng, COUNT(changes_of_rows))]
                          : changes_of_schema[prng_below(rng, COUNT(changes_of_schema))]);
    char *sql = sqlite3_str_finish(text);
    if (prng_below(rng, 4) == 0) {
        (void)apply(&node, 'E', sql);
    } else {
        sqlite3 *conn = program_open(&node);
        sql_run(conn, secure_delete ? "PRAGMA secure_delete=ON; BEGIN" : "BEGIN");
        sql_run(conn, sqlite3_exec(conn, sql, NULL, NULL, NULL) ? "ROLLBACK" : "COMMIT");
        if (prng_below(rng, 60) == 0)
            sql_run(conn, "VACUUM");
        if (file_commit(&node, program_close(conn)))
            fail_msg("%s: %s", sql, node.why.text);
    }
    sqlite3_free(sql);
}

/* RQ_CAPTURE_SEEDS gives more runs. */
static void test_a_copy_that_gets_only_the_events_stays_equal(void **state)
{
    const char *given = getenv("RQ_CAPTURE_SEEDS");
    const uint64_t seeds = given ? strtoull(given, NULL, 10) : 6;

    (void)state;
    for (uint64_t seed = 0; seed < seeds; seed++) {
        struct prng rng;
        prng_init(&rng, seed);
        begin(false);
        assert_int_equal(sqlite3_open(":memory:", &copy), SQLITE_OK);
        sql_run(copy, "CREATE TABLE objects(name, sql)");
        char *first = sqlite3_mprintf("PRAGMA auto_vacuum=%d; VACUUM; CREATE TABLE a" ROWID_TABLE
                                      "; CREATE TABLE b" CLUSTERED_TABLE
                                      "; CREATE TABLE c(k, v, big, n); CREATE INDEX of_c ON c(k); "
                                      "CREATE VIRTUAL TABLE f USING fts5(x)",
                                      (int)(seed % 3));
        program_run(first);
        sqlite3_free(first);
        for (int i = 0; i < 250; i++) {
            if (prng_below(&rng, 50) == 0)
                term_begin(&node);
            transaction_run(&rng, seed % 2);
            events_apply();
            if (i % 10 == 9)
                copy_compare();
        }
        expect_intact(&node);
        assert_int_equal(sqlite3_close(copy), SQLITE_OK);
        end();
    }
}

static void test_shadow_tables_are_captured_on_request(void **state)
{
    const char *created = "CREATE VIRTUAL TABLE f USING fts5(x)",
               *inserted = "INSERT INTO f VALUES('word')";
    const char *row = "{\"op\":\"INSERT\",\"table\":\"f_content\",\"new_row_id\":1,\"after\":{"
                      "\"c0\":\"word\",\"id\":1}}";

    (void)state;
    for (int as_pages = 0; as_pages < 2; as_pages++) {
        begin(true);
        for (int i = 0; i < 2; i++)
            if (as_pages)
                program_run(i ? inserted : created);
            else
                (void)apply(&node, 'e', i ? inserted : created);
        assert_int_equal(buf_append_byte(&captured, 0), 0);
        const char *text = (const char *)captured.data,
                   *config = strstr(text, "\"INSERT\",\"table\":\"f_config\"");
        assert_non_null(strstr(text, row));
        assert_non_null(config);
        assert_null(strstr(config + 1, "\"INSERT\",\"table\":\"f_config\""));
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_events_are_the_net_changes),
        cmocka_unit_test(test_a_table_whose_values_change_with_its_definition_is_sent_again),
        cmocka_unit_test(test_a_gap_names_each_table_beyond_the_size_limit),
        cmocka_unit_test(test_a_free_page_that_returns_unchanged_has_new_rows),
        cmocka_unit_test(test_a_table_that_needs_a_collation_of_the_program_gets_a_gap),
        cmocka_unit_test(test_a_copy_that_gets_only_the_events_stays_equal),
        cmocka_unit_test(test_shadow_tables_are_captured_on_request),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
