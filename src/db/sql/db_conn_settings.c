/* db_conn_settings.c — PRAGMAs of the writer's connection that are replicated
 * (docs/internals/determinism.md, "Settings"). The state of a snapshot contains them
 * (db_snapshot.c). A load of SQL text must not change them for later entries (db_entry_run.c).
 *
 * They are encoded as bits: one for each name below, in this order, then two for the value of
 * auto_vacuum that the next VACUUM applies. Bit 3 is ignored: it was case_sensitive_like. */
#include "db_int.h"

static const char *const pragmas[] = {"foreign_keys", "recursive_triggers",
                                      "ignore_check_constraints", "legacy_alter_table"};
enum { PRAGMA_COUNT = sizeof(pragmas) / sizeof(pragmas[0]) };
enum { AUTO_VACUUM_SHIFT = 8 }; /* two bits: value for the next VACUUM, plus one; 0: none */

int db_conn_settings_get(struct db *d, uint32_t *bits)
{
    *bits = 0;
    for (unsigned i = 0; i < PRAGMA_COUNT; i++) {
        char sql[64];
        int on = 0;
        (void)snprintf(sql, sizeof(sql), "PRAGMA %s", pragmas[i]);
        int rc = db_query_integer(&d->authorizer, sql, &on);
        if (rc)
            return rc;
        *bits |= on ? 1U << i : 0;
    }
    *bits |= (uint32_t)d->authorizer.auto_vacuum << AUTO_VACUUM_SHIFT;
    return 0;
}

/* Sets the value that the next VACUUM applies to the file. The PRAGMA is executed on the schema
 * temp, because main may already have another value. */
static int auto_vacuum_set(struct db *d, uint32_t bits)
{
    char sql[64];

    d->authorizer.auto_vacuum = (uint8_t)(bits >> AUTO_VACUUM_SHIFT & 3U);
    if (d->authorizer.auto_vacuum == 0)
        return 0;
    (void)snprintf(sql, sizeof(sql), "PRAGMA temp.auto_vacuum=%u", d->authorizer.auto_vacuum - 1U);
    return db_exec(d->writer, sql, NULL);
}

/* The bits of a new connection. */
static uint32_t defaults(const struct db *d)
{
    return d->config.foreign_keys ? 1U : 0;
}

/* Sets the PRAGMAs that `which` selects to their values in `bits`. */
static int pragmas_set(sqlite3 *conn, uint32_t which, uint32_t bits)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < PRAGMA_COUNT; i++) {
        char sql[64];
        if ((which >> i & 1U) == 0)
            continue;
        (void)snprintf(sql, sizeof(sql), "PRAGMA %s=%s", pragmas[i], bits >> i & 1U ? "ON" : "OFF");
        rc = db_exec(conn, sql, NULL);
    }
    return rc;
}

int db_conn_settings_set(struct db *d, uint32_t bits)
{
    enum db_authorizer_mode mode = d->authorizer.mode;

    d->authorizer.mode = DB_AUTHORIZER_OFF;
    int rc = pragmas_set(d->writer, UINT32_MAX, bits);
    if (rc == 0)
        rc = auto_vacuum_set(d, bits);
    d->authorizer.mode = mode;
    atomic_store(&d->reader_settings, bits ^ defaults(d));
    return rc;
}

int db_conn_settings_restore(struct db *d, uint32_t before)
{
    enum db_authorizer_mode mode = d->authorizer.mode;
    uint32_t now = 0;
    int rc = db_conn_settings_get(d, &now);

    d->authorizer.mode = DB_AUTHORIZER_OFF;
    if (rc == 0)
        rc = pragmas_set(d->writer, now ^ before, before);
    d->authorizer.mode = mode;
    db_stmts_clear(&d->stmts);
    return rc;
}

int db_conn_settings_publish(struct db *d)
{
    uint32_t bits;
    int rc = db_conn_settings_get(d, &bits);

    if (rc == 0)
        atomic_store(&d->reader_settings, bits ^ defaults(d));
    return rc;
}

int db_conn_settings_copy(struct db *d, sqlite3 *reader)
{
    uint32_t changed = atomic_load(&d->reader_settings);

    return pragmas_set(reader, changed, changed ^ defaults(d));
}
