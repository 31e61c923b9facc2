/* db_conn_settings.c — PRAGMAs of the writer's connection that are replicated
 * (docs/internals/determinism.md, "Settings"). The state of a snapshot contains them
 * (db_snapshot.c). A load of SQL text must not change them for later entries (db_entry_run.c).
 *
 * They are encoded as bits: one for each name below, in this order, then two for the value of
 * auto_vacuum that the next VACUUM applies.
 *
 * Foreign keys are enforced if the leader that proposed an entry had the flag -fk, so a change of
 * the flag never changes the result of an old entry. A client's PRAGMA foreign_keys overrides the
 * flag for later entries. A leader with -fk that was started after that PRAGMA ends the override,
 * as a restart of rqlite does; a mere change of leader during a migration does not. */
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

int db_conn_settings_copy(sqlite3 *conn, uint32_t bits)
{
    return pragmas_set(conn, bits, bits);
}

/* ---- foreign keys ---------------------------------------------------------------------------- */

static bool overridden(const struct db *d, bool flag, uint64_t start_index)
{
    return d->foreign_keys.index > (flag ? start_index : 0);
}

static bool enforced(const struct db *d, bool flag, uint64_t start_index)
{
    return overridden(d, flag, start_index) ? d->foreign_keys.on : flag;
}

/* While members have different builds, entries do not have the flag. */
static bool flag_of(const struct db *d, const struct wire_cmd *cmd)
{
    return cmd->flags & WIRE_CMD_ANY_BUILD ? d->config.foreign_keys
                                           : (cmd->flags & WIRE_CMD_FOREIGN_KEYS) != 0;
}

/* on: 0 or 1 to set it; -1 to keep it. Unlike the PRAGMA, this also works inside a transaction. */
static bool writer_enforces(const struct db *d, int on)
{
    (void)sqlite3_db_config(d->writer, SQLITE_DBCONFIG_ENABLE_FKEY, on, &on);
    return on != 0;
}

bool db_foreign_keys_enforced(const struct db *d, const struct wire_cmd *cmd)
{
    return enforced(d, flag_of(d, cmd), cmd->start_index);
}

bool db_foreign_keys_resets(const struct db *d, const struct wire_cmd *cmd)
{
    bool writes = cmd->kind == WIRE_CMD_EXECUTE || cmd->kind == WIRE_CMD_REQUEST;

    return writes && d->foreign_keys.index != 0 &&
           !overridden(d, flag_of(d, cmd), cmd->start_index);
}

void db_foreign_keys_begin(struct db *d, const struct wire_cmd *cmd, uint64_t index)
{
    bool on = db_foreign_keys_enforced(d, cmd);

    if (db_foreign_keys_resets(d, cmd)) {
        d->foreign_keys = (struct db_foreign_keys){0};
        d->schema.touched = true;
    }
    if (writer_enforces(d, -1) == on)
        return;
    (void)writer_enforces(d, on);
    db_stmts_clear(&d->stmts);
    d->schema_index = index;
}

void db_foreign_keys_end(struct db *d, const struct wire_cmd *cmd, uint64_t index)
{
    bool on = writer_enforces(d, -1);

    if (on == db_foreign_keys_enforced(d, cmd))
        return;
    d->foreign_keys = on == flag_of(d, cmd) ? (struct db_foreign_keys){0}
                                            : (struct db_foreign_keys){.index = index, .on = on};
}

int db_conn_settings_publish(struct db *d)
{
    bool on =
        enforced(d, d->config.foreign_keys, d->config.start_index ? *d->config.start_index : 0);
    uint32_t bits;

    if (writer_enforces(d, -1) != on) /* the next entry probably needs this value */
        db_stmts_clear(&d->stmts);
    (void)writer_enforces(d, on);
    int rc = db_conn_settings_get(d, &bits);
    if (rc == 0)
        atomic_store(&d->reader_settings, bits);
    return rc;
}
