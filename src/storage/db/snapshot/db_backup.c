/* db_backup.c — sends a copy of the database at one point in time to a client, in parts.
 *
 *   db_backup_begin (READ): starts a read transaction, which fixes the point in
 *                   time
 *   db_backup_step  (READ): returns pages, or SQL text
 *   db_backup_end   (READ)
 *
 * A vacuumed copy is created by the first step, with a separate read transaction; the other steps
 * need none. */
#include "db_int.h"

struct db_backup {
    enum db_backup_format format;
    struct db *db;
    struct db_pin pin; /* for pages */
    sqlite3 *conn;     /* for SQL; in a read transaction */
    struct db_backup_pages pages;
    struct db_dump *dump;
    struct db_vacuum *vacuum;
    struct wire_settings settings;
    const atomic_bool *canceled;
    uint64_t timeout_ns;
    uint16_t index_build;
    bool has_header; /* it was returned */
};

static int backup_set(struct db_backup *b, const struct db_backup_config *c, struct err_text *why)
{
    struct db *d = b->db;

    b->index_build = (uint16_t)d->view.state.build;
    b->settings = db_settings_exported(&d->config, &d->view.state);
    /* The flag -fk would enforce them again in the fork, and its DROP TABLE would cascade. */
    if (c->is_for_fork && d->config.foreign_keys &&
        db_settings_effective(&d->config, &d->view.state).foreign_keys == WIRE_SWITCH_OFF)
        b->settings.foreign_keys = WIRE_SWITCH_OFF;
    if (c->format == DB_BACKUP_VACUUM) {
        b->vacuum = db_backup_vacuum_new(d, c->path);
        return b->vacuum ? 0 : err_set(why, ERR_NOMEM, "no memory for a backup");
    }
    /* A copy of the pages must not depend on a schema that SQLite can read. */
    if (c->format != DB_BACKUP_SQL) {
        db_pin_begin(&b->pin, &d->files);
        b->pin.is_bulk = true;
        b->pages = (struct db_backup_pages){
            .pin = &b->pin, .delete_mode = c->format == DB_BACKUP_DELETE, .next = 1};
        return 0;
    }
    int rc = db_conn_open(&d->files, &d->config, DB_CONN_READER, &b->conn, why);
    if (rc == 0)
        rc = db_exec(b->conn, "BEGIN;PRAGMA schema_version", why);
    if (rc)
        return rc;
    b->dump = db_dump_new(b->conn, d, c->tables, c->table_count);
    return b->dump ? 0 : err_set(why, ERR_NOMEM, "no memory for a backup");
}

int db_backup_begin(struct db *d, const struct db_backup_config *c, struct db_backup **out,
                    struct err_text *why)
{
    struct db_backup *b = mem_zalloc(sizeof(*b));

    if (!b)
        return err_set(why, ERR_NOMEM, "no memory for a backup");
    b->db = d;
    b->format = c->format;
    b->canceled = c->canceled;
    b->timeout_ns = c->timeout_ns;

    db_context_query(env_wall_ns(d->env));
    sqlite3_mutex_enter(d->view.mutex);
    int rc = backup_set(b, c, why);
    sqlite3_mutex_leave(d->view.mutex);
    db_context_idle();
    if (rc) {
        db_backup_end(b);
        return rc;
    }
    *out = b;
    return 0;
}

/* Both formats evaluate expressions of the schema. */
static int sqlite_step(struct db_backup *b, struct buf *out, size_t bytes, struct err_text *why)
{
    db_work_begin_on_file(b->db->env, db_files_bytes(&b->db->files), b->timeout_ns, b->canceled);
    const int rc = b->dump ? db_dump_step(b->dump, out, bytes, why)
                           : db_backup_vacuum_step(b->vacuum, out, bytes, why);
    const int stopped = db_work_end();
    if (stopped == ERR_TIMEOUT)
        return err_set(why, ERR_SQL,
                       "the backup " DB_WORK_LATE_TEXT ": make a binary one without vacuum");
    return stopped ? err_set(why, stopped, "canceled") : rc;
}

int db_backup_step(struct db_backup *b, struct buf *out, size_t bytes, struct err_text *why)
{
    const size_t start = buf_len(out);
    int rc = ERR_INVALID;

    ASSERT((b->format == DB_BACKUP_SQL) == (b->conn != NULL));
    db_context_query(env_wall_ns(b->db->env));
    switch (b->format) {
    case DB_BACKUP_SQL:
    case DB_BACKUP_VACUUM:
        rc = sqlite_step(b, out, bytes, why);
        break;
    case DB_BACKUP_WAL:
    case DB_BACKUP_DELETE:
        rc = db_backup_pages_step(&b->pages, out, bytes);
        if (rc && rc != DB_MORE)
            (void)err_set(why, rc, "%s", err_text_of(rc));
        break;
    }
    if (b->format != DB_BACKUP_SQL && !b->has_header && buf_len(out) >= start + FILE_HEADER_BYTES) {
        uint8_t *header = out->data + out->start + start;
        put_be32(header + FILE_INDEX_BUILD_AT, b->index_build);
        put_be32(header + FILE_SETTINGS_AT, wire_settings_pack(b->settings));
        b->has_header = true;
    }
    if (rc == ERR_ABORTED || db_exec_context()->machine_rc == ERR_ABORTED)
        rc = err_set(why, ERR_CANCELED, "the backup was too slow: too much was written meanwhile");
    db_context_idle();
    return rc;
}

void db_backup_end(struct db_backup *b)
{
    db_backup_vacuum_free(b->vacuum);
    db_dump_free(b->dump);
    db_conn_close(b->conn);
    db_pin_end(&b->pin);
    db_retained_trim(&b->db->files);
    mem_free(b);
}
