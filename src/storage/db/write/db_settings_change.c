/* db_settings_change.c — changes the settings of a database (docs/decisions/0066): for a client's
 * PRAGMA, and when a program begins to write. */
#include "db_int.h"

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

/* Rebuilds the index if it is valid with the present digits, but not with the new ones. An index
 * that is valid with neither differs for another reason, and the change is refused. */
static int index_convert(struct db_writer *writer, const struct db_index *index, uint8_t digits,
                         struct err_text *why)
{
    db_digits_set(writer->conn, digits);
    if (db_index_agrees(writer->conn, index, NULL))
        return 0;
    db_digits_set(writer->conn, writer->authorizer.database.real_digits);
    if (!db_index_agrees(writer->conn, index, NULL))
        return err_set(why, ERR_INVALID,
                       "real_digits was not changed: the index %.100s was written with another "
                       "collation or function than this node has; drop it, or run REINDEX",
                       index->name);
    db_digits_set(writer->conn, digits);
    char *sql = sqlite3_mprintf("REINDEX main.\"%w\"", index->name);
    int rc = sql ? db_exec(writer->conn, sql, NULL) : ERR_NOMEM;
    sqlite3_free(sql);
    if (rc != ERR_SQL)
        return rc;
    return err_set(why, ERR_INVALID,
                   "real_digits was not changed: with %d digits, the index %.100s fails: %s",
                   digits, index->name, sqlite3_errmsg(writer->conn));
}

static int indexes_convert(struct db *d, uint8_t digits, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    struct db_index index;
    struct buf list;

    buf_init(&list, LIMIT_ENTRY_BYTES);
    int rc = db_control(d, DB_BEGIN, NULL);
    rc = rc ? rc : db_index_list(writer->conn, DB_COMPUTED_INDEXES_SQL, NULL, &list);
    for (struct slice rest = buf_slice(&list); rc == 0 && db_index_next(&rest, &index);)
        rc = index_convert(writer, &index, digits, why);
    buf_fini(&list);
    db_digits_set(writer->conn, writer->authorizer.database.real_digits);
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    if (rc == 0)
        return db_control(d, DB_COMMIT, NULL);
    const int undone = rc == ERR_INVALID ? db_roll_back(d) : 0;
    return undone ? undone : rc;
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
        rc = indexes_convert(d, change.real_digits, why);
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

/* The commit of a program waits for this check, so a large database counts as differing. */
static bool indexes_agree_with(struct db *d, uint8_t digits)
{
    enum { PAGES_MAX = 1024 };
    struct db_writer *writer = &d->writer;
    struct slice list = buf_slice(&writer->checks.indexes);
    struct db_index index;
    bool agree = db_wal_tip(&d->files).page_count <= PAGES_MAX;

    db_context_statement();
    db_digits_set(writer->conn, digits);
    while (agree && !writer->limit_rc && db_index_next(&list, &index))
        agree = db_index_agrees(writer->conn, &index, NULL);
    db_digits_set(writer->conn, writer->authorizer.database.real_digits);
    return agree;
}

static bool has_stored_columns(struct db *d)
{
    int some = 0;

    const int rc =
        db_query_integer(&d->writer.authorizer, "SELECT EXISTS(" DB_STORED_COLUMNS_SQL ")", &some);
    return rc != 0 || some; /* after an error, assume that there are some */
}

/* Returns true if real_digits may change to the value of a program with this version of SQLite.
 * Texts in existing rows have the present digits, so only the first computed index justifies a
 * change. */
static bool digits_may_follow(struct db *d, uint32_t version, bool had_indexes)
{
    /* The library gives these versions the digits of the database. */
    if (version >= 3052000 && version < 3055000)
        return false;
    if (d->writer.state.changed_index == 0)
        return true;
    return !had_indexes && indexes_agree_with(d, file_digits_of(version)) && !has_stored_columns(d);
}

int db_settings_note_program(struct db *d, bool had_indexes)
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
    const bool differs = file_digits_of(version) != now.real_digits;
    if (differs && d->writer.state.changed_index > 0 && buf_len(&d->writer.checks.indexes) == 0)
        return 0; /* the first computed index decides */
    if (differs && digits_may_follow(d, version, had_indexes))
        change.real_digits = file_digits_of(version);
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    if (!d->writer.limit_rc)
        db_writer_settings_store(d, change);
    return d->writer.limit_rc;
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
