/* db_settings_change.c — changes the settings of a database (internals/databases.md, "Settings"): for
 * a client's PRAGMA, and when a program begins to write. */
#include "db_schema_int.h"

/* ---- the PRAGMA ------------------------------------------------------------------------------ */

bool db_settings_change_is(struct wire_cmd cmd, struct slice *text)
{
    struct sql_tokens t;
    struct slice sql;
    uint32_t params;

    if (cmd.statement_count != 1 || wire_cmd_next(&cmd, &sql, &params) || params > 0)
        return false;
    sql_tokens_init(&t, sql);
    if (!sql_tokens_take(&t, "PRAGMA " WIRE_SETTINGS_PRAGMA " ="))
        return false;
    const struct sql_token value = sql_tokens_next(&t);
    if (value.kind != SQL_TOKEN_STRING || sql_tokens_first(&t).kind != SQL_TOKEN_END)
        return false;
    *text = slice_of(value.text.data + 1, value.text.len - 2);
    return true;
}

/* An index that differs already may have the collation of a program, and must not be rebuilt. */
static int digits_convert(struct db *d, uint8_t digits, struct err_text *why)
{
    struct err_text reason;
    int rc = db_index_guard(d->writer.conn, DB_INDEXES_COLLATED, NULL, "that", &reason);

    rc = rc == ERR_SQL ? ERR_INVALID : rc;
    rc = rc ? rc : db_recompute(d, digits, false, &reason);
    return rc == ERR_INVALID ? err_set(why, rc, "real_digits was not changed: %s", reason.text)
                             : rc;
}

int db_settings_change(struct db *d, struct slice text, struct err_text *why)
{
    struct wire_settings change = {0};
    int rc = wire_settings_parse(&change, text, why);

    ASSERT(!db_writer_in_transaction(&d->writer));
    if (rc == 0 && change.real_digits &&
        change.real_digits != db_digits_possible(change.real_digits))
        return err_set(why, ERR_INVALID,
                       "real_digits=%d is not possible with SQLite %s of the leader: only 3.52 to "
                       "3.54 support both values",
                       change.real_digits, sqlite3_libversion());
    if (rc == 0 && change.real_digits &&
        change.real_digits != d->writer.authorizer.database.real_digits)
        rc = digits_convert(d, change.real_digits, why);
    if (rc == 0)
        db_writer_settings_store(d, change);
    return rc;
}

/* ---- programs -------------------------------------------------------------------------------- */

/* *version: of the oldest SQLite that has written pages; 0: none. */
static int program_version_read(struct db *d, uint32_t *version)
{
    uint8_t first[DB_PAGE_BYTES];
    int rc = db_wal_read(&d->files, db_wal_tip(&d->files), 1, first, NULL);

    *version = rc ? 0 : get_be32(first + FILE_PROGRAM_VERSION_AT);
    return rc;
}

static uint8_t maintenance_of(const struct db *d)
{
    return db_settings_stored(&d->config, &d->writer.state).maintenance;
}

int db_settings_note_program(struct db *d)
{
    const struct wire_settings now = db_settings_stored(&d->config, &d->writer.state);
    struct wire_settings change = {.digits_decided = true};
    uint32_t version = 0;

    if (now.maintenance == WIRE_SWITCH_AUTO)
        db_writer_settings_store(d, (struct wire_settings){.maintenance = WIRE_SWITCH_OFF});
    if (now.digits_decided || !d->writer.parts.has_header)
        return 0;
    const int rc = program_version_read(d, &version);
    if (version == 0)
        return rc;
    if (file_digits_of(version) != now.real_digits) {
        if (d->writer.state.changed_index > 0)
            return 0; /* see db_settings_adopt_digits */
        change.real_digits = file_digits_of(version);
    }
    db_writer_settings_store(d, change);
    return 0;
}

static int table_verify(void *unused, struct db_schema *s, struct db_table *t)
{
    (void)unused;
    for (uint32_t i = 0; i < t->index_count; i++)
        if (db_index_verify(s, &t->indexes[i]) == DB_DIFFERS)
            return ERR_INVALID;
    return db_stored_difference(s, t, NULL) ? ERR_INVALID : 0;
}

/* The digits change only if all stored values agree with the new ones. The commit of the program waits for
 * that check, so a large database keeps its digits. */
bool db_settings_adopt_digits(struct db *d)
{
    enum { PAGES_MAX = 1024 };
    const struct wire_settings now = db_settings_stored(&d->config, &d->writer.state);
    struct db_writer *writer = &d->writer;
    uint32_t version = 0;

    if (now.digits_decided || db_wal_tip(&d->files).page_count > PAGES_MAX ||
        program_version_read(d, &version) || version == 0)
        return false;
    const uint8_t digits = file_digits_of(version);
    if (digits == now.real_digits || digits != db_digits_possible(digits))
        return false;
    db_digits_set(writer->conn, digits);
    const bool agree = db_tables_each(writer->conn, table_verify, NULL) == 0 && !writer->limit_rc;
    db_digits_set(writer->conn, writer->authorizer.database.real_digits);
    if (agree)
        db_writer_settings_store(
            d, (struct wire_settings){.real_digits = digits, .digits_decided = true});
    return agree;
}

/* Only the header shows a program that wrote before there were settings. */
int db_settings_allow_maintenance(struct db *d, bool *allowed)
{
    uint32_t version = 0;
    int rc = maintenance_of(d) == WIRE_SWITCH_AUTO ? program_version_read(d, &version) : 0;

    if (version)
        db_writer_settings_store(d, (struct wire_settings){.maintenance = WIRE_SWITCH_OFF});
    *allowed = rc == 0 && maintenance_of(d) != WIRE_SWITCH_OFF;
    return rc;
}
