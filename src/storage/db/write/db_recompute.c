/* db_recompute.c — brings indexes, and the stored generated columns that they use, into agreement with what this connection
 * computes. Another version of SQLite, an extension or real_digits may have given other values. A DELETE of
 * such a row would fail with "database disk image is malformed", and an UPDATE would store the new value of
 * a column without changing its index.
 *
 * No list says which values can differ, so all are verified, and only those that differ are written. After
 * another build, that includes the full-text indexes that an old SQLite could damage (db_fts5_flags.h).
 *
 * Source: https://sqlite.org/lang_reindex.html, https://sqlite.org/gencol.html */
#include "db_capture_int.h"
#include "db_fts5_flags.h"

struct recomputation {
    struct db *db;
    bool keeps_collated;
    struct err_text *why; /* NULL: each change commits by itself, and a failure is only logged */
};

static const char *label_of(const struct db *d)
{
    return text_or(d->config.label, "");
}

/* Without a transaction, one object that needs too much memory does not keep the others from being renewed. */
static bool shortage_is_ignored(const struct recomputation *r)
{
    if (r->why || db_exec_context()->machine_rc != ERR_NOMEM)
        return false;
    db_context_statement();
    return true;
}

/* sql: transferred. what, name: the object that it changes. */
static int change_run(const struct recomputation *r, char *sql, const char *what, const char *name)
{
    struct db *d = r->db;
    const int rc = sql ? db_exec(d->writer.conn, sql, NULL) : ERR_NOMEM;

    sqlite3_free(sql);
    if (d->capture && !db_writer_in_transaction(&d->writer))
        db_capture_committed(d->capture);
    if (rc == 0)
        env_log(d->env, "store",
                "%sthe %s %s had other values than SQLite %s computes, and was renewed",
                label_of(d), what, name, sqlite3_libversion());
    if (rc != ERR_SQL && !shortage_is_ignored(r))
        return rc;
    if (r->why)
        return err_set(r->why, ERR_INVALID, "the %s %.100s fails: %s", what, name,
                       sqlite3_errmsg(d->writer.conn));
    env_error(d->env, "store",
              "%sthe %s %s cannot be computed again with SQLite %s: %s. Remove the cause, and run "
              "REINDEX",
              label_of(d), what, name, sqlite3_libversion(), sqlite3_errmsg(d->writer.conn));
    return 0;
}

static int indexes_recompute(const struct recomputation *r, struct db_schema *s, struct db_table *t)
{
    int rc = 0;

    for (struct db_index *i = t->indexes; rc == 0 && i < t->indexes + t->index_count; i++) {
        const enum db_verdict verdict = db_index_verify(s, i);
        if (verdict == DB_UNDECIDED && (shortage_is_ignored(r) || !db_exec_context()->machine_rc))
            env_warn(
                r->db->env, "store",
                "%sthe index %s cannot be verified with SQLite %s. If it needs an extension, add "
                "that to -extensions-path",
                label_of(r->db), i->name, sqlite3_libversion());
        if (verdict != DB_DIFFERS)
            continue;
        if (i->is_collated && r->keeps_collated)
            env_error(
                r->db->env, "store",
                "%sthe index %s differs from what SQLite %s computes. It is not rebuilt, because "
                "a program may have its own collation. If there is no such program, run REINDEX",
                label_of(r->db), i->name, sqlite3_libversion());
        else
            rc = change_run(r, sqlite3_mprintf("REINDEX main.\"%w\"", i->name), "index", i->name);
    }
    return rc;
}

/* Assigning each ordinary column to itself makes SQLite update the indexes too. */
static char *update_sql(const struct db_table *t)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);
    const char *separator = "";

    sqlite3_str_appendf(sql, "UPDATE OR ABORT main.\"%w\" SET ", t->name);
    for (const struct db_column *c = t->columns; c < t->columns + t->column_count; c++) {
        if (c->is_generated)
            continue;
        sqlite3_str_appendf(sql, "%s\"%w\"=\"%w\"", separator, c->name, c->name);
        separator = ",";
    }
    sqlite3_str_appendf(sql, " WHERE %s NOT NULL", t->differing_column);
    return sqlite3_str_finish(sql);
}

static int table_recompute(void *ctx, struct db_schema *s, struct db_table *t)
{
    const struct recomputation *r = ctx;
    int rc = indexes_recompute(r, s, t); /* first, because the UPDATE must find their entries */
    const char *column = rc ? NULL : db_stored_difference(s, t, NULL);

    (void)shortage_is_ignored(r);
    if (column)
        rc = change_run(r, update_sql(t), "stored column", column);
    if (column && rc == 0) /* it has not updated those of a generated column that is constant */
        rc = indexes_recompute(r, s, t);
    return rc ? rc : r->db->writer.limit_rc;
}

static int fulltext_merge(void *ctx, const char *table)
{
    return change_run(
        ctx, sqlite3_mprintf("INSERT INTO main.\"%w\"(\"%w\") VALUES('optimize')", table, table),
        "full-text index", table);
}

static int objects_run(struct recomputation *r)
{
    sqlite3 *conn = r->db->writer.conn;
    const int rc = db_tables_each(conn, table_recompute, r);

    return rc ? rc : db_fts5_each_unflagged(conn, fulltext_merge, r);
}

static int transaction_run(struct recomputation *r)
{
    struct db *d = r->db;
    int rc = db_control(d, DB_BEGIN, NULL);

    rc = rc ? rc : db_tables_each(d->writer.conn, table_recompute, r);
    rc = rc ? rc : db_control(d, DB_COMMIT, NULL);
    const int undone = rc ? db_roll_back(d) : 0;
    return undone && rc == ERR_INVALID ? undone : rc;
}

/* The rows stay the same for the application, so neither triggers nor constraints are due. */
int db_recompute(struct db *d, uint8_t digits, bool keeps_collated, struct err_text *why)
{
    struct recomputation r = {.db = d, .keeps_collated = keeps_collated, .why = why};
    struct db_writer *writer = &d->writer;
    const uint32_t usual = writer->session.settings;
    const uint32_t unchecked = DB_SETTING_IGNORE_CHECKS;

    ASSERT(!db_writer_in_transaction(writer));
    writer->authorizer.mode = DB_AUTHORIZER_OFF;
    db_digits_set(writer->conn, digits);
    (void)sqlite3_db_config(writer->conn, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    int rc = db_settings_apply(writer->conn, usual, unchecked);
    if (d->capture)
        db_capture_statement_begin(d->capture);
    if (rc == 0)
        rc = why ? transaction_run(&r) : objects_run(&r);
    const int restored = db_settings_apply(writer->conn, unchecked, usual);
    (void)sqlite3_db_config(writer->conn, SQLITE_DBCONFIG_ENABLE_TRIGGER, 1, NULL);
    db_digits_set(writer->conn, writer->authorizer.database.real_digits);
    writer->authorizer.mode = DB_AUTHORIZER_WRITER;
    writer->authorizer.settings |= restored != 0; /* then db_session_enter sets all of them */
    return restored ? restored : rc;
}

int db_recompute_for_build(struct db *d, struct err_text *why)
{
    enum { BASE_S = 10 * 60 };
    const bool is_loaded = d->writer.state.build == DB_BUILD_UNVERIFIED;
    const uint64_t bytes = (uint64_t)db_wal_tip(&d->files).page_count * DB_PAGE_BYTES;
    struct db_undo before;
    bool is_maintained;

    ASSERT(db_writer_is_idle(&d->writer));
    int rc = db_settings_allow_maintenance(d, &is_maintained);
    if (rc)
        return rc;
    env_log(d->env, "store", "%swrites wait while the indexes of %llu MB are verified, because %s",
            label_of(d), (unsigned long long)(bytes >> 20),
            is_loaded ? "some in the loaded file differ"
                      : "another build of SQLite has written them");
    db_undo_save(d, &before);
    const uint64_t deadline_ns = db_limit_for_file(d, env_now_ns(d->env) + BASE_S * ENV_S_NS);
    db_limit_set(d, &(struct db_limit){.deadline_ns = deadline_ns});
    /* A passing shortage must not leave an outdated index. This overrides the MEM_LIMITED of
     * db_limit_set, and needs no restoring: the end of the limit sets MEM_COUNTED too. */
    mem_mode_set(MEM_COUNTED);
    /* A program with its own collation may have written a loaded file, or one without maintenance. */
    const bool keeps_collated = is_loaded || !is_maintained;
    rc = db_recompute(d, d->writer.authorizer.database.real_digits, keeps_collated, NULL);
    rc = rc || !d->capture ? rc : db_capture_room_check(d, db_wal_tip_end(&d->files));
    db_limit_set(d, NULL);
    if (rc == 0 || rc == ERR_IO || rc == ERR_CORRUPT)
        return rc;
    env_error(d->env, "store",
              "%sthe indexes cannot be renewed for SQLite %s: %s. Remove the cause, and run PRAGMA "
              "integrity_check and REINDEX",
              label_of(d), sqlite3_libversion(), db_context_error_text(rc));
    db_undo_restore(d, &before);
    return db_writer_open(d, why);
}
