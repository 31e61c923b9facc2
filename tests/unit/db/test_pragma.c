/* test_pragma.c — PRAGMAs on query connections, in entries, and in requests that only read. */
#include "db_fixture.h"
#include "db_int.h"

static struct node_db node;
static struct db_reader *reader;
static struct record out;

static int open_node(void **state)
{
    struct db_config c = config_default();
    struct err_text why;

    (void)state;
    library_once();
    node_db_init(&node, 1, &c);
    record_init(&out);
    apply(&node, 'e', "CREATE TABLE t(x INTEGER PRIMARY KEY, y TEXT)");
    return db_reader_open(node.db, &reader, &why);
}

static int close_node(void **state)
{
    (void)state;
    db_reader_close(reader);
    record_fini(&out);
    node_db_fini(&node);
    return 0;
}

static const char *ask(const char *sql)
{
    return query(reader, &out, 'q', sql);
}

/* The columns that the linked SQLite gives for a PRAGMA, as the record of a query has them. */
static void columns_of(const char *pragma, char *text, size_t cap)
{
    sqlite3 *conn;
    sqlite3_stmt *s;
    char sql[100];

    assert_int_equal(sqlite3_open(":memory:", &conn), SQLITE_OK);
    snprintf(sql, sizeof(sql), "PRAGMA %s", pragma);
    assert_int_equal(sqlite3_prepare_v2(conn, sql, -1, &s, NULL), SQLITE_OK);
    int at = 0;
    for (int i = 0; i < sqlite3_column_count(s); i++)
        at += snprintf(text + at, cap - (size_t)at, "%s%s:", i ? "," : "columns ",
                       sqlite3_column_name(s, i));
    snprintf(text + at, cap - (size_t)at, "\n");
    (void)sqlite3_finalize(s);
    (void)sqlite3_close(conn);
}

/* Fails when a newer SQLite has a PRAGMA that the table in db_pragma.c lacks. */
static void test_every_pragma_that_reads_answers_as_sqlite_does(void **state)
{
    static const char not_reads[] =
        " activate_extensions data_store_directory incremental_vacuum "
        "lock_proxy_file lock_status optimize parser_trace shrink_memory "
        "sql_trace stats vdbe_addoptrace vdbe_debug vdbe_eqp "
        "vdbe_listing vdbe_trace wal_checkpoint ";
    struct record names;
    char want[1000], padded[100];

    (void)state;
    record_init(&names);
    (void)query(reader, &names, 'q', "PRAGMA pragma_list");
    int count = 0;
    for (char *at = strstr(names.text, "row "); at; at = strstr(at + 1, "row "), count++) {
        char name[80];
        assert_int_equal(sscanf(at, "row %79s", name), 1);
        snprintf(padded, sizeof(padded), " %s ", name);
        if (strstr(not_reads, padded))
            continue;
        columns_of(name, want, sizeof(want));
        const char *got = ask(name[0] ? strcat(strcpy(padded, "PRAGMA "), name) : "");
        if (strncmp(got, want, strlen(want)) != 0)
            fail_msg("PRAGMA %s: got %s, want %s", name, got, want);
    }
    assert_true(count > 50);
    record_fini(&names);
}

static void test_values_of_query_connections(void **state)
{
    static const char *const facts[][2] = {{"read_uncommitted", "0"}, {"locking_mode", "normal"},
                                           {"mmap_size", "0"},        {"threads", "0"},
                                           {"soft_heap_limit", "0"},  {"user_version", "0"},
                                           {"journal_mode", "wal"},   {"main.cache_size", "2000"}};
    char sql[80], want[80];

    (void)state;
    for (size_t i = 0; i < sizeof(facts) / sizeof(facts[0]); i++) {
        snprintf(sql, sizeof(sql), "PRAGMA %s", facts[i][0]);
        snprintf(want, sizeof(want), "row %s\nend\n", facts[i][1]);
        if (!strstr(ask(sql), want))
            fail_msg("%s: %s", sql, out.text);
    }
    assert_non_null(strstr(ask("PRAGMA table_info(t)"), "row 0|x|INTEGER|0|null|1\nrow 1|y|"));
    assert_non_null(strstr(ask("PRAGMA table_info=t"), "row 0|x|INTEGER|0|null|1\nrow 1|y|"));
    assert_non_null(strstr(ask("SELECT name FROM pragma_table_info('t')"), "row x\nrow y\n"));
    /* SQLAlchemy looks for a table in both schemas. */
    assert_non_null(strstr(ask("PRAGMA main.table_info(t)"), "row 0|x|INTEGER|0|null|1\nrow 1|y|"));
    assert_null(strstr(ask("PRAGMA temp.table_info(t)"), "error"));
    assert_non_null(strstr(ask("PRAGMA temp.user_version=5"), "error"));
    assert_non_null(strstr(ask("SELECT name FROM pragma_database_list"), "row main\n"));
}

/* What a connection has of a setting must be the same before and after. */
static void test_a_setting_in_a_query_has_no_effect(void **state)
{
    static const char *const settings[][2] = {
        {"foreign_keys", "ON"},
        {"foreign_keys", "1"},
        {"query_only", "OFF"},
        {"busy_timeout", "1"},
        {"cache_size", "7"},
        {"cache_size", "-7"},
        {"temp_store", "FILE"},
        {"mmap_size", "1000000"},
        {"soft_heap_limit", "1000"},
        {"hard_heap_limit", "1000000000"},
        {"threads", "4"},
        {"locking_mode", "EXCLUSIVE"},
        {"writable_schema", "ON"},
        {"trusted_schema", "OFF"},
        {"recursive_triggers", "ON"},
        {"reverse_unordered_selects", "ON"},
        {"journal_size_limit", "5"},
        {"wal_autocheckpoint", "5"},
        {"synchronous", "FULL"},
        {"secure_delete", "ON"},
        {"automatic_index", "OFF"},
        {"ignore_check_constraints", "ON"},
        {"analysis_limit", "5"},
        {"legacy_alter_table", "ON"},
        {"read_uncommitted", "ON"},
        {"max_page_count", "5"},
        {"no_such_pragma", "5"},
        {"defer_foreign_keys", "ON"},
    };
    static const char change_results[] =
        "recursive_triggers reverse_unordered_selects ignore_check_constraints legacy_alter_table "
        "count_changes full_column_names short_column_names secure_delete locking_mode "
        "writable_schema schema_version max_page_count no_such_pragma";
    static const char *const forms[][3] = {{"PRAGMA ", "=", ""},
                                           {"PRAGMA ", "(", ")"},
                                           {"PRAGMA main.", "=", ""},
                                           {"EXPLAIN PRAGMA ", "=", ""}};

    (void)state;
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]) * 4; i++) {
        const char *const *s = settings[i / 4];
        char read[80], set[100];
        snprintf(read, sizeof(read), "PRAGMA %s", s[0]);
        char *before = strdup(ask(read));
        const char *const *form = forms[i % 4];
        (void)snprintf(set, sizeof(set), "%s%s%s%s%s", form[0], s[0], form[1], s[1], form[2]);
        (void)ask(set);
        const bool is_refused = strncmp(out.text, "error ", 6) == 0;
        if (is_refused != text_is_one_of(slice_str(s[0]), change_results) ||
            (!is_refused && i % 4 != 3 && strcmp(out.text, "\nend\n") != 0))
            fail_msg("%s: %s", set, out.text);
        if (strcmp(ask(read), before) != 0)
            fail_msg("%s: %s is now %s", set, before, out.text);
        free(before);
    }
    assert_non_null(strstr(ask("PRAGMA case_sensitive_like=ON"), "use GLOB"));
    assert_string_equal(ask("SELECT 'a' LIKE 'A' AS l"), "columns l:\nrow 1\nend\n");
    assert_string_equal(ask("PRAGMA no_such_pragma"), "\nend\n");
    assert_string_equal(ask("PRAGMA optimize"), "\nend\n");
    assert_string_equal(ask("PRAGMA shrink_memory"), "\nend\n");
}

static void test_a_query_that_would_change_the_file_is_an_error(void **state)
{
    static const char *const changes[] = {
        "PRAGMA user_version=5",        "PRAGMA application_id(5)", "PRAGMA incremental_vacuum",
        "PRAGMA incremental_vacuum(5)", "PRAGMA auto_vacuum=FULL",  "PRAGMA wal_checkpoint"};

    (void)state;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++)
        assert_string_equal(ask(changes[i]),
                            "error query attempt to change database via query operation\n");
}

static void test_settings_of_a_connection_are_accepted_in_entries(void **state)
{
    static const char *const settings[] = {
        "PRAGMA busy_timeout=1",       "PRAGMA cache_size=5",       "PRAGMA temp_store=FILE",
        "PRAGMA mmap_size=5",          "PRAGMA threads=5",          "PRAGMA journal_size_limit=5",
        "PRAGMA soft_heap_limit=5",    "PRAGMA hard_heap_limit=5",  "PRAGMA page_size=512",
        "PRAGMA locking_mode=NORMAL",  "PRAGMA encoding='UTF-8'",   "PRAGMA no_such_pragma",
        "PRAGMA legacy_alter_table=0", "PRAGMA writable_schema=off"};
    char *before = strdup(apply_many(&node, 'r',
                                     ARRAY("PRAGMA busy_timeout", "PRAGMA cache_size",
                                           "PRAGMA temp_store", "PRAGMA soft_heap_limit")));

    (void)state;
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        assert_string_equal(apply(&node, 'e', settings[i]), "write 0 0\n");
        assert_string_equal(apply(&node, 'r', settings[i]), "\nend\n");
    }
    assert_string_equal(apply_many(&node, 'r',
                                   ARRAY("PRAGMA busy_timeout", "PRAGMA cache_size",
                                         "PRAGMA temp_store", "PRAGMA soft_heap_limit")),
                        before);
    free(before);
}

static void test_dangerous_settings_are_refused_with_the_next_step(void **state)
{
    static const char *const refused[][2] = {
        {"PRAGMA writable_schema=ON", "/db/load"},
        {"PRAGMA writable_schema(1)", "/db/load"},
        {"PRAGMA schema_version=7", "user_version"},
        {"PRAGMA max_page_count=7", "VACUUM"},
        {"PRAGMA secure_delete=fast", "encrypt the disk"},
        {"PRAGMA locking_mode=EXCLUSIVE", "leave this statement out"},
        {"PRAGMA wal_checkpoint", "POST /snapshot"},
        {"PRAGMA auto_vacuum=on", "NONE, FULL or INCREMENTAL"}};

    (void)state;
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++) {
        const char *got = apply(&node, 'e', refused[i][0]);
        if (strncmp(got, "error ", 6) != 0 || !strstr(got, refused[i][1]))
            fail_msg("%s: %s", refused[i][0], got);
    }
}

static void test_readers_show_replicated_settings(void **state)
{
    (void)state;
    (void)apply(&node, 'e', "PRAGMA foreign_keys=ON; PRAGMA recursive_triggers=ON");
    assert_non_null(strstr(ask("PRAGMA foreign_keys"), "row 1\n"));
    (void)apply(&node, 'e', "PRAGMA foreign_keys=OFF");
    assert_non_null(strstr(ask("PRAGMA foreign_keys"), "row 0\n"));
    assert_string_equal(row_of(node.follower, "PRAGMA recursive_triggers"), "0");
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, open_node, close_node)
    const struct CMUnitTest tests[] = {
        T(test_every_pragma_that_reads_answers_as_sqlite_does),
        T(test_values_of_query_connections),
        T(test_a_setting_in_a_query_has_no_effect),
        T(test_a_query_that_would_change_the_file_is_an_error),
        T(test_settings_of_a_connection_are_accepted_in_entries),
        T(test_dangerous_settings_are_refused_with_the_next_step),
        T(test_readers_show_replicated_settings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
