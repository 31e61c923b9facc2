/* db_settings.c — reads the settings of the connections from SQLite, once after they are opened, so
 * that /status shows the values that are in effect. Called by the job that opens the database
 * (src/node). */
#include "db_int.h"

#include <stdlib.h>

static void pragma_text(sqlite3 *conn, const char *name, char *dst, size_t cap)
{
    char sql[64];
    sqlite3_stmt *s = NULL;

    dst[0] = '\0';
    (void)snprintf(sql, sizeof(sql), "PRAGMA %s", name);
    if (sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
        const unsigned char *text = sqlite3_column_text(s, 0);
        (void)snprintf(dst, cap, "%s", text ? (const char *)text : "");
    }
    (void)sqlite3_finalize(s);
}

static int64_t pragma_number(sqlite3 *conn, const char *name)
{
    char text[24];

    pragma_text(conn, name, text, sizeof(text));
    return (int64_t)strtoull(text, NULL, 10); /* also converts a negative number */
}

static void pragmas_get(sqlite3 *conn, struct db_pragmas *p)
{
    pragma_text(conn, "busy_timeout", p->busy_timeout, sizeof(p->busy_timeout));
    pragma_text(conn, "foreign_keys", p->foreign_keys, sizeof(p->foreign_keys));
    pragma_text(conn, "journal_mode", p->journal_mode, sizeof(p->journal_mode));
    pragma_text(conn, "synchronous", p->synchronous, sizeof(p->synchronous));
    pragma_text(conn, "wal_autocheckpoint", p->wal_autocheckpoint, sizeof(p->wal_autocheckpoint));
}

void db_settings(struct db *d, struct db_settings *out)
{
    struct db_reader *r = NULL;

    memset(out, 0, sizeof(*out));
    out->page_size = DB_PAGE_BYTES;

    uint32_t settings = db_session_initial(db_settings_published(&d->files));
    sqlite3 *conn = NULL;
    db_context_query(0);
    if (db_conn_open(&d->files, &d->config, DB_CONN_WRITER, &conn, NULL) == 0 &&
        db_settings_apply(conn, 0, settings) == 0) {
        pragmas_get(conn, &out->rw);
        out->max_page_count = pragma_number(conn, "max_page_count");
        out->cache_size = pragma_number(conn, "cache_size");
        out->hard_heap_limit = pragma_number(conn, "hard_heap_limit");
        out->soft_heap_limit = pragma_number(conn, "soft_heap_limit");
    }
    db_conn_close(conn);
    db_context_idle();

    if (db_reader_open(d, &r, NULL))
        return;
    r->authorizer.mode = DB_AUTHORIZER_OFF;
    db_context_query(env_wall_ns(d->env));
    pragmas_get(r->conn, &out->ro);
    db_context_idle();
    db_reader_close(r);
}
