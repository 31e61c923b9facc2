/* test_load.c — a database file that arrives through the log replaces the database atomically and
 * equally on every node, despite snapshots, restarts, and missing or corrupt chunks. Only a
 * complete database is accepted. */
#include "db_int.h"
#include "db_replicas.h"

static struct node_db node;
static struct fake_store stored; /* what a node keeps for it */
static struct db_replacer replacer;

static int open_node(void **state)
{
    struct db_config c = config_default();

    (void)state;
    library_once();
    node_db_init_snapshot(&node, 1, c, &stored, &replacer);
    apply(&node, 'e', "CREATE TABLE old(id INTEGER PRIMARY KEY, v)");
    apply(&node, 'e', "INSERT INTO old(v) VALUES(1),(2),(3)");
    return 0;
}

static int close_node(void **state)
{
    (void)state;
    fake_store_fini(&stored);
    node_db_fini(&node);
    return 0;
}

static const char fresh_sql[] = "CREATE TABLE fresh(a INTEGER PRIMARY KEY AUTOINCREMENT, b);"
                                "CREATE INDEX fresh_b ON fresh(b);"
                                "INSERT INTO fresh(b) WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL "
                                "SELECT i+1 FROM c WHERE i<2000) SELECT hex(i*7919) FROM c;";

/* Returns why the entry was refused; "": it was not. */
static const char *apply_load(enum wire_cmd_kind kind, struct wire_load l)
{
    propose(&node, load_make(kind, &l));
    commit_all(&node);
    const char *refused = node.log[node.applied - 1].entry.refused;
    return refused ? refused : "";
}

static const char *apply_load_chunk(const struct payload *f, uint64_t id, uint64_t at, size_t len)
{
    if (len > f->len - at)
        len = f->len - at;
    return apply_load(
        WIRE_CMD_LOAD_CHUNK,
        (struct wire_load){.id = id, .at = at, .bytes = slice_of(f->bytes + at, len)});
}

static const char *apply_load_install(const struct payload *f, uint64_t id)
{
    return apply_load(WIRE_CMD_LOAD_INSTALL, install_of(f, id));
}

static void apply_load_chunks(const struct payload *f, uint64_t id, size_t piece)
{
    for (uint64_t at = 0; at < f->len; at += piece)
        assert_string_equal(apply_load_chunk(f, id, at, piece), "");
}

static void assert_rows(const char *sql, const char *rows)
{
    char want[200];
    const char *reported = apply(&node, 'r', sql);

    snprintf(want, sizeof(want), "row %s\n", rows);
    if (!strstr(reported, want))
        fail_msg("%s: %s", sql, reported);
}

static void assert_old(void)
{
    struct err_text why;
    assert_rows("SELECT count(*) FROM old", "3");
    assert_int_equal(db_integrity_check(node.db, &why), 0);
}

static void assert_fresh(void)
{
    struct err_text why;
    assert_rows("SELECT count(*), (SELECT count(*) FROM sqlite_schema) FROM fresh", "2000|3");
    assert_rows("SELECT seq FROM sqlite_sequence", "2000");
    assert_int_equal(db_integrity_check(node.db, &why), 0);
}

static void fake_store_snapshot(struct fake_store *s)
{
    struct db_snapshot *cut;
    struct err_text why;

    assert_int_equal(db_snapshot_begin(node.db, &cut, &why), 0);
    fake_store_snapshot_take(s, cut);
}

static void test_installed_file_is_the_database(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunks(&f, 7, 10000);
    assert_old();
    assert_string_equal(apply_load_install(&f, 7), "");
    assert_fresh();
    assert_string_equal(apply(&node, 'e', "INSERT INTO fresh(b) VALUES(1)"), "write 2001 1\n");
    assert_string_equal(apply(&node, 'e', "INSERT INTO old(v) VALUES(1)"),
                        "error no such table: old\n");
    assert_true(node.db->stage.now.id == 0);
    free(f.bytes);
}

/* What the stored snapshot has is nowhere else. */
static void test_chunks_are_stored_once(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunks(&f, 7, 10000);
    assert_int_equal(db_load_staging_since_snapshot(node.db), f.len);
    fake_store_snapshot(&stored);
    assert_true(db_load_staging_since_snapshot(node.db) < 4096);
    assert_string_equal(apply_load_install(&f, 7), "");
    assert_int_equal(db_load_staging_since_snapshot(node.db), 0);
    assert_int_equal(stored.metadata.page_count[DB_SET_LOAD], 0);
    free(f.bytes);
}

static void test_settings_outlive_a_load(void **state)
{
    (void)state;
    struct payload f = file_make(4096, "CREATE TABLE x(y)");
    struct db_state before, after;

    apply(&node, 'e', "PRAGMA foreign_keys=ON");
    apply(&node, 'e', "INSERT INTO old(v) VALUES(4),(5)");
    db_state(node.db, &before);
    apply_load_chunks(&f, 1, f.len);
    assert_string_equal(apply_load_install(&f, 1), "");
    db_state(node.db, &after);
    assert_true(after.settings.foreign_keys == WIRE_SWITCH_ON);
    assert_true(after.checksum != before.checksum);
    assert_int_equal(after.changed_index, node.next - 1);
    free(f.bytes);
}

/* The request was made for the former database. */
static void test_a_requested_auto_vacuum_ends_with_a_load(void **state)
{
    struct payload f = file_make(4096, "CREATE TABLE x(y)");

    (void)state;
    apply(&node, 'e', "PRAGMA auto_vacuum=FULL");
    apply_load_chunks(&f, 1, f.len);
    assert_string_equal(apply_load_install(&f, 1), "");
    apply(&node, 'e', "VACUUM");
    assert_rows("PRAGMA auto_vacuum", "0");
    free(f.bytes);
}

static void start_from(struct fake_store *s)
{
    db_close(node.db);
    node_db_open_from(&node, s);
}

static void test_chunks_survive_a_snapshot_and_a_restart(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    for (uint64_t at = 0; at < f.len; at += 10000) {
        apply_load_chunk(&f, 7, at, 10000);
        fake_store_snapshot(&stored);
        start_from(&stored);
    }
    assert_old();
    assert_string_equal(apply_load_install(&f, 7), "");
    fake_store_snapshot(&stored);
    start_from(&stored);
    assert_fresh();
    free(f.bytes);
}

/* A snapshot with only the pages that statements changed would keep pages of the old database. */
static void test_snapshot_after_a_load_has_all_pages(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql), g = file_make(4096, "CREATE TABLE g(a)");

    fake_store_snapshot(&stored);
    apply_load_chunks(&f, 7, 10000);
    assert_string_equal(apply_load_install(&f, 7), "");
    fake_store_snapshot(&stored);
    apply_load_chunks(&g, 8, 10000);
    assert_string_equal(apply_load_install(&g, 8), "");
    apply(&node, 'e',
          "INSERT INTO g WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c"
          " WHERE i<3000) SELECT hex(zeroblob(20)) FROM c");
    fake_store_snapshot(&stored);
    start_from(&stored);
    struct err_text why;
    assert_rows("SELECT count(*), (SELECT count(*) FROM sqlite_schema) FROM g", "3000|1");
    assert_int_equal(db_integrity_check(node.db, &why), 0);
    free(f.bytes);
    free(g.bytes);
}

/* What SQLite keeps in memory of a file must be the new one's: free pages, reserved bytes,
 * encodings of rows. */
static void test_files_with_other_settings_stay_writable(void **state)
{
    (void)state;
    static const char *const settings[] = {"PRAGMA auto_vacuum=FULL;",
                                           "PRAGMA auto_vacuum=INCREMENTAL;", "",
                                           "PRAGMA user_version=7;PRAGMA application_id=9;"};
    struct err_text why;
    char sql[2000];

    for (size_t i = 0; i < 2 * sizeof(settings) / sizeof(settings[0]); i++) {
        file_reserve_bytes = i % 3 ? 0 : 12;
        snprintf(sql, sizeof(sql), "%s%s", settings[i % 4], fresh_sql);
        struct payload f = file_make(4096, sql);
        file_reserve_bytes = 0;
        assert_int_equal(f.bytes[20], i % 3 ? 0 : 12);
        apply_load_chunks(&f, 1 + i, 10000);
        assert_string_equal(apply_load_install(&f, 1 + i), "");
        assert_fresh();
        apply(&node, 'e', "DELETE FROM fresh WHERE a%3>0");
        apply(&node, 'e', "INSERT INTO fresh(b) SELECT hex(zeroblob(3000)) FROM fresh LIMIT 300");
        apply(&node, 'e', "CREATE TABLE more AS SELECT * FROM fresh");
        assert_int_equal(db_integrity_check(node.db, &why), 0);
        fake_store_snapshot(&stored);
        start_from(&stored);
        apply(&node, 'e', "INSERT INTO more SELECT * FROM fresh");
        apply(&node, 'e', "DELETE FROM fresh");
        assert_int_equal(db_integrity_check(node.db, &why), 0);
        assert_rows("SELECT count(*) FROM more", "1932");
        free(f.bytes);
    }
}

static void test_reader_sees_old_or_new_only(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);
    struct db_reader *r;
    struct record out;
    struct err_text why;

    record_init(&out);
    for (int after = 0; after < 2; after++) {
        assert_int_equal(db_reader_open(node.db, &r, &why), 0);
        assert_non_null(strstr(query(r, &out, 'q', "SELECT count(*) FROM old"),
                               after ? "no such table" : "row 3\n"));
        assert_non_null(strstr(query(r, &out, 'q', "SELECT count(*) FROM fresh"),
                               after ? "row 2000\n" : "no such table"));
        stored.reader = &r;
        if (!after) {
            apply_load_chunks(&f, 7, 4096);
            assert_string_equal(apply_load_install(&f, 7), "");
            assert_null(r);
        }
    }
    db_reader_close(r);
    record_fini(&out);
    free(f.bytes);
}

static void test_missing_chunk_changes_nothing(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunk(&f, 7, 0, 4096);
    assert_string_equal(apply_load_chunk(&f, 7, 8192, 4096), "a chunk of the load is missing");
    assert_string_equal(apply_load_install(&f, 7), "a chunk of the load is missing");
    assert_old();
    free(f.bytes);
}

/* A snapshot may begin before the entry is applied again. */
static void test_chunk_without_memory_changes_nothing(void **)
{
    static const uint8_t page[4096] = {1};
    const struct wire_load chunk = {.id = 7, .bytes = slice_of(page, sizeof(page))};
    const char *refused;

    bool has_failed = true;
    for (unsigned long n = 1; has_failed; n++) {
        mem_fault_arm(n);
        has_failed = db_load_staging_put(node.db, &chunk, node.applied + 1, &refused) != 0;
        mem_fault_arm(0);
        db_context_idle();
        assert_int_equal(db_load_staging_since_snapshot(node.db), has_failed ? 0 : sizeof(page));
    }
}

static void test_damaged_chunk_changes_nothing(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunks(&f, 7, 10000);
    f.bytes[5000] ^= 1;
    assert_string_equal(apply_load_install(&f, 7), "a chunk of the load is damaged");
    assert_old();
    free(f.bytes);
}

static void test_chunk_after_the_last_is_refused(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    assert_true(f.len % 10000 != 0);
    apply_load_chunks(&f, 7, 10000);
    assert_string_equal(
        apply_load(WIRE_CMD_LOAD_CHUNK,
                   (struct wire_load){.id = 7, .at = f.len, .bytes = slice_str("x")}),
        "a chunk of the load is missing");
    assert_string_equal(apply_load_install(&f, 7), "");
    free(f.bytes);
}

static void test_newer_load_replaces_an_older_one(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql), g = file_make(4096, "CREATE TABLE g(a)");

    apply_load_chunk(&f, 7, 0, 4096);
    apply_load_chunks(&g, 8, 5000);
    const char *refused = apply_load_chunk(&f, 7, 4096, 4096);
    assert_non_null(strstr(refused, "the load was canceled"));
    assert_string_equal(apply_load_install(&g, 8), "");
    assert_rows("SELECT count(*) FROM g", "0");
    free(f.bytes);
    free(g.bytes);
}

static void test_untouched_chunks_expire(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunks(&f, 7, 10000);
    node.db->stage.now.touched -= LIMIT_LOAD_IDLE_ENTRIES;
    apply(&node, 'e', "INSERT INTO old(v) VALUES(1)");
    fake_store_snapshot(&stored);
    assert_true(node.db->stage.now.id == 0);
    assert_int_equal(stored.metadata.page_count[DB_SET_LOAD], 0);
    assert_int_equal(db_load_staging_since_snapshot(node.db), 0);
    const char *refused = apply_load_install(&f, 7);
    assert_non_null(strstr(refused, "the load was canceled"));
    free(f.bytes);
}

static const char *apply_restore(const struct payload *f, uint64_t origin)
{
    struct wire_load install = install_of(f, 7);

    install.origin = origin;
    apply_load_chunks(f, 7, 10000);
    return apply_load(WIRE_CMD_LOAD_INSTALL, install);
}

static void test_restore_is_installed_only_without_data(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);
    struct db_state s;

    assert_non_null(strstr(apply_restore(&f, 40), "the database has data"));
    assert_old();
    db_close(node.db);
    fake_store_fini(&stored);
    node_db_open(&node);
    lead(&node);
    assert_string_equal(apply_load(WIRE_CMD_LOAD_AWAIT, (struct wire_load){.id = 1}), "");
    db_state(node.db, &s);
    assert_true(db_state_awaits_restore(&s));
    assert_string_equal(apply_restore(&f, 42), "");
    assert_fresh();
    apply(&node, 'e', "INSERT INTO fresh(b) VALUES(1)");
    assert_non_null(strstr(apply_restore(&f, 44), "the database has data"));
    assert_rows("SELECT count(*) FROM fresh", "2001");
    db_state(node.db, &s);
    assert_false(db_state_awaits_restore(&s));
    assert_int_equal(s.origin, 42);
    free(f.bytes);
}

static void test_dropped_chunks_are_removed(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);

    apply_load_chunks(&f, 7, 10000);
    assert_string_equal(apply_load(WIRE_CMD_LOAD_DROP, (struct wire_load){.id = 9}), "");
    assert_true(node.db->stage.now.id == 7);
    assert_string_equal(apply_load(WIRE_CMD_LOAD_DROP, (struct wire_load){.id = 7}), "");
    assert_true(node.db->stage.now.id == 0);
    free(f.bytes);
}

/* What passes the checks of the node that proposes it cannot be trusted to have passed them. */
static void test_unreadable_file_is_refused_at_install(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);
    static const struct {
        size_t at;
        uint8_t byte;
    } bad[] = {{0, 'X'}, {16, 2}, {18, 1}, {31, 0xFE}, {59, 2}, {100, 0x77}};

    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct payload g = {malloc(f.len), f.len};
        memcpy(g.bytes, f.bytes, f.len);
        g.bytes[bad[i].at] = bad[i].byte;
        apply_load_chunks(&g, 10 + i, 10000);
        const char *reported = apply_load_install(&g, 10 + i);
        if (reported[0] == '\0')
            fail_msg("byte %zu: %s", bad[i].at, reported);
        assert_true(node.db->stage.now.id == 0);
        assert_old();
        free(g.bytes);
    }
    free(f.bytes);
}

/* ---- SQL text -------------------------------------------------------------------------------- */

static void test_dump_leaves_settings_as_they_were(void **state)
{
    (void)state;
    apply(&node, 'e', "PRAGMA foreign_keys=ON");
    apply(&node, 'e', "CREATE TABLE child(id INTEGER PRIMARY KEY, p REFERENCES old(id))");
    apply(&node, 'l',
          "PRAGMA foreign_keys=OFF;PRAGMA recursive_triggers=ON;"
          "PRAGMA ignore_check_constraints=ON;BEGIN;INSERT INTO child VALUES(1, 99);COMMIT;");
    assert_rows("SELECT count(*) FROM child", "1");
    assert_non_null(strstr(apply(&node, 'e', "INSERT INTO child VALUES(2, 99)"), "FOREIGN KEY"));
    assert_rows("PRAGMA recursive_triggers", "0");
    assert_rows("PRAGMA ignore_check_constraints", "0");
    apply(&node, 'l', "PRAGMA foreign_keys=OFF;INSERT INTO nowhere VALUES(1)");
    assert_non_null(strstr(apply(&node, 'e', "INSERT INTO child VALUES(2, 99)"), "FOREIGN KEY"));
    apply(&node, 'e', "PRAGMA foreign_keys=OFF"); /* other entries change them permanently */
    assert_string_equal(apply(&node, 'e', "INSERT INTO child VALUES(2, 99)"), "write 2 1\n");
}

static void test_truncated_dump_is_an_error(void **state)
{
    (void)state;
    const char *reported = apply(&node, 'l', "BEGIN;INSERT INTO old(v) VALUES(4);");

    if (!strstr(reported, "request error the SQL text ends inside a transaction"))
        fail_msg("%s", reported);
    assert_old();
    assert_string_equal(apply(&node, 'l', "BEGIN;INSERT INTO old(v) VALUES(4);COMMIT"),
                        "write 4 1\n");
    assert_rows("SELECT count(*) FROM old", "4");
}

/* ---- validation of files --------------------------------------------------------------------- */

static void file_put(const char *path, const struct payload *f, size_t len)
{
    struct env_file *e;

    assert_int_equal(env_file_open(node.env, path, ENV_FILE_CREATE, &e), 0);
    assert_int_equal(env_file_truncate(e, 0), 0);
    assert_int_equal(env_file_write(e, f->bytes, len, 0), 0);
    env_file_close(e);
}

static int check(const struct payload *f, size_t len, struct db_import *out, struct err_text *why)
{
    file_put("n/upload", f, len);
    int rc = db_import_check(node.env, "n/upload", DB_IMPORT_ALL, (struct db_import_limits){0}, out,
                             why);
    assert_true(rc || out->bytes == len);
    return rc;
}

static void test_check_accepts_databases(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);
    struct err_text why;
    struct db_import facts;

    assert_int_equal(check(&f, f.len, &facts, &why), 0);
    assert_false(facts.rewrite);
    f.bytes[18] = f.bytes[19] = 2; /* WAL mode, and all of it in the main file */
    assert_int_equal(check(&f, f.len, &facts, &why), 0);
    assert_true(facts.wal);
    struct env_file *e;
    uint8_t version[2];
    size_t got;
    assert_int_equal(env_file_open(node.env, "n/upload", 0, &e), 0);
    assert_int_equal(env_file_read(e, version, 2, 18, &got), 0);
    assert_true(version[0] == 1);
    assert_true(version[1] == 1);
    env_file_close(e);
    free(f.bytes);
}

static void test_check_refuses_incomplete_databases(void **state)
{
    (void)state;
    struct payload f = file_make(4096, fresh_sql);
    struct err_text why;
    struct db_import facts;

    assert_int_equal(check(&f, 50, &facts, &why), ERR_INVALID);
    assert_int_equal(check(&f, 4096, &facts, &why), ERR_INVALID);
    assert_int_equal(check(&f, f.len - 1, &facts, &why), ERR_INVALID);
    assert_int_equal(check(&f, f.len - 4096, &facts, &why), ERR_INVALID);
    f.bytes[4096] ^= 0xFF;
    assert_int_equal(check(&f, f.len, &facts, &why), ERR_INVALID);
    f.bytes[4096] ^= 0xFF;
    memset(f.bytes + 16384 + 8, 0xA5, 2000);
    assert_int_equal(check(&f, f.len, &facts, &why), ERR_INVALID);
    memcpy(f.bytes, "SQLite format 2", 16);
    assert_int_equal(check(&f, f.len, &facts, &why), ERR_INVALID);
    assert_string_equal(why.text, "invalid SQLite data");
    free(f.bytes);
}

/* What a copy of the main file alone holds while the rows are in the -wal file: nothing, or the
 * first pages. */
static void test_wal_mode_file_without_its_rows_is_refused(void **state)
{
    (void)state;
    struct payload f = file_make(4096, "PRAGMA user_version=1"), g = file_make(4096, fresh_sql);
    struct err_text why;
    struct db_import facts;

    assert_int_equal(check(&f, f.len, &facts, &why), 0); /* node_load.c decides */
    assert_true(facts.wal);
    assert_true(facts.unused);
    f.bytes[18] = f.bytes[19] = 1; /* an empty database that is complete */
    assert_int_equal(check(&f, f.len, &facts, &why), 0);
    assert_false(facts.wal);
    assert_int_equal(check(&g, g.len - 4096, &facts, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "VACUUM INTO"));
    memset(g.bytes + 8192 + 8, 0xA5, 2000);
    assert_int_equal(check(&g, g.len, &facts, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "VACUUM INTO"));
    free(f.bytes);
    free(g.bytes);
}

static void test_utf16_is_refused(void **state)
{
    (void)state;
    struct payload f = file_make(4096, "PRAGMA encoding='UTF-16le';CREATE TABLE x(y)");
    struct err_text why;
    struct db_import facts;

    assert_int_equal(check(&f, f.len, &facts, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "UTF-16"));
    free(f.bytes);
}

static void test_unusual_statistics_are_refused(void **state)
{
    (void)state;
    struct payload f =
        file_make(4096, "PRAGMA writable_schema=ON;CREATE TABLE sqlite_stat1(tbl UNIQUE,idx,stat)");
    struct db_import facts;
    struct err_text why;

    assert_int_equal(check(&f, f.len, &facts, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "statistics"));
    free(f.bytes);
}

static void test_rewriting_has_limits(void **state)
{
    (void)state;
    struct payload f = file_make(1024, "CREATE TABLE t AS SELECT zeroblob(2000000)");
    struct err_text why;
    uint64_t bytes = f.len;

    file_put("n/upload", &f, f.len);
    free(f.bytes);
    struct db_import_limits limits = {.copy_bytes = 1 << 20};
    assert_int_equal(db_import_rewrite(node.env, "n/upload", "n/a", limits, &bytes, &why),
                     ERR_INVALID);
    assert_non_null(strstr(why.text, "more than the 1 MB"));
    bytes = f.len;
    limits = (struct db_import_limits){.memory_bytes = 1 << 20};
    assert_int_equal(db_import_rewrite(node.env, "n/upload", "n/b", limits, &bytes, &why),
                     ERR_NOMEM);
}

static void test_other_page_sizes_are_rewritten(void **state)
{
    (void)state;
    struct err_text why;
    uint64_t bytes;
    struct db_import facts;

    for (int page = 512; page <= 65536; page *= 2) {
        struct payload f = file_make(page, fresh_sql), g;
        size_t got;
        struct env_file *e;
        assert_int_equal(check(&f, f.len, &facts, &why), 0);
        assert_true(facts.rewrite == (page != 4096));
        free(f.bytes);
        int removed = env_file_remove(node.env, "n/ready");
        assert_true(removed == 0 || removed == ERR_NOT_FOUND);
        bytes = facts.bytes;
        if (db_import_rewrite(node.env, "n/upload", "n/ready", (struct db_import_limits){0}, &bytes,
                              &why))
            fail_msg("%s", why.text);
        g = (struct payload){malloc(bytes), bytes};
        assert_int_equal(env_file_open(node.env, "n/ready", 0, &e), 0);
        assert_int_equal(env_file_read(e, g.bytes, g.len, 0, &got), 0);
        assert_int_equal(got, bytes);
        env_file_close(e);
        db_import_prepare(g.bytes, g.len);
        apply_load_chunks(&g, (uint64_t)page, 70000);
        assert_string_equal(apply_load_install(&g, (uint64_t)page), "");
        assert_fresh();
        free(g.bytes);
    }
}

static void test_file_with_an_invalid_check_is_refused(void **state)
{
    (void)state;
    struct payload f =
        file_make(4096, "CREATE TABLE t(a); PRAGMA writable_schema=ON;"
                        "UPDATE sqlite_schema SET sql='CREATE TABLE t(a CHECK(missing>0))'");

    apply_load_chunks(&f, 1, 4096);
    assert_non_null(strstr(apply_load_install(&f, 1), "invalid SQLite data"));
    assert_old();
    free(f.bytes);
}

static void test_a_file_with_another_checksum_than_its_entry_is_damage(void **state)
{
    struct payload f = file_make(4096, fresh_sql);
    struct wire_load install = install_of(&f, 7);

    (void)state;
    apply_load_chunks(&f, 7, 10000);
    install.sum++;
    propose(&node, load_make(WIRE_CMD_LOAD_INSTALL, &install));
    assert_int_equal(commit_one(&node), ERR_CORRUPT);
    free(f.bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define T(f) cmocka_unit_test_setup_teardown(f, open_node, close_node)
        T(test_installed_file_is_the_database),
        T(test_chunks_are_stored_once),
        T(test_settings_outlive_a_load),
        T(test_a_requested_auto_vacuum_ends_with_a_load),
        T(test_chunks_survive_a_snapshot_and_a_restart),
        T(test_snapshot_after_a_load_has_all_pages),
        T(test_files_with_other_settings_stay_writable),
        T(test_reader_sees_old_or_new_only),
        T(test_missing_chunk_changes_nothing),
        T(test_chunk_without_memory_changes_nothing),
        T(test_damaged_chunk_changes_nothing),
        T(test_chunk_after_the_last_is_refused),
        T(test_newer_load_replaces_an_older_one),
        T(test_untouched_chunks_expire),
        T(test_dropped_chunks_are_removed),
        T(test_restore_is_installed_only_without_data),
        T(test_unreadable_file_is_refused_at_install),
        T(test_dump_leaves_settings_as_they_were),
        T(test_truncated_dump_is_an_error),
        T(test_check_accepts_databases),
        T(test_check_refuses_incomplete_databases),
        T(test_wal_mode_file_without_its_rows_is_refused),
        T(test_utf16_is_refused),
        T(test_other_page_sizes_are_rewritten),
        T(test_rewriting_has_limits),
        T(test_unusual_statistics_are_refused),
        T(test_file_with_an_invalid_check_is_refused),
        T(test_a_file_with_another_checksum_than_its_entry_is_damage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
