/* db_writer.c — the connection that writes, and how its changes are taken back.
 *
 * Within a transaction of SQLite, that is a rollback. After SQLite has committed, it is a rewind of
 * the WAL. The connection is then closed, because it and its virtual tables keep copies of what
 * they have read. */
#include "db_change_int.h"
#include <rq/db/journal.h>
#include <rq/db/memory.h>

enum { KEEP_BYTES = 64 * 1024, JOURNAL_BYTES_MAX = 8 * 1024 * 1024 /* of one entry */ };

/* ---- the connection -------------------------------------------------------------------------- */

int db_control(struct db *d, enum db_control which, int *refused)
{
    sqlite3_stmt *s = d->writer.control[which];

    db_context_statement();
    db_open_transaction_update(&d->writer.authorizer); /* SQLite may have rolled one back */
    int step = sqlite3_step(s), sqlite_rc = sqlite3_reset(s);
    db_open_transaction_update(&d->writer.authorizer);
    if (step == SQLITE_DONE)
        db_commands_follow(&d->writer.commands, s);
    if (d->capture && step == SQLITE_DONE)
        db_capture_control(d->capture, s);
    if (refused)
        *refused = step == SQLITE_DONE ? SQLITE_OK : step;
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    return step == SQLITE_DONE || refused ? 0 : db_machine_code(sqlite_rc);
}

int db_roll_back(struct db *d)
{
    if (!db_writer_in_transaction(&d->writer))
        return 0;
    if (d->writer.schema_touched)
        db_stmts_clear(&d->writer.stmts);
    return db_control(d, DB_ROLLBACK, NULL);
}

static int controls_prepare(struct db_writer *writer)
{
    static const char *const sql[DB_CONTROL_COUNT] = {
        [DB_BEGIN] = "BEGIN",
        [DB_COMMIT] = "COMMIT",
        [DB_ROLLBACK] = "ROLLBACK",
        [DB_SAVEPOINT] = "SAVEPOINT rq_entry",
        [DB_RELEASE] = "RELEASE rq_entry",
        [DB_ROLLBACK_TO] = "ROLLBACK TO rq_entry",
    };

    for (size_t i = 0; i < DB_CONTROL_COUNT; i++)
        if (sqlite3_prepare_v3(writer->conn, sql[i], -1, SQLITE_PREPARE_PERSISTENT,
                               &writer->control[i], NULL))
            return ERR_NOMEM;
    return 0;
}

/* Sets the value that the next VACUUM applies to the file. The PRAGMA is executed on the schema
 * temp, because main may already have another value. */
static int auto_vacuum_set(struct db_writer *writer)
{
    char sql[64];

    if (writer->state.auto_vacuum == 0)
        return 0;
    (void)snprintf(sql, sizeof(sql), "PRAGMA temp.auto_vacuum=%u",
                   (unsigned)writer->state.auto_vacuum - 1);
    return db_exec(writer->conn, sql, NULL);
}

static void settings_apply(struct db *d)
{
    struct db_writer *writer = &d->writer;

    writer->authorizer.database = db_settings_effective(&d->config, &writer->state);
    if (writer->conn)
        db_digits_set(writer->conn, writer->authorizer.database.real_digits);
}

void db_writer_settings_store(struct db *d, struct wire_settings change)
{
    db_settings_store(&d->writer.state, change, DB_THIS_ENTRY);
    settings_apply(d);
}

static void on_rollback(void *db)
{
    struct db *d = db;

    db_commands_roll_back(&d->writer.commands);
    if (d->capture)
        db_capture_roll_back(d->capture);
}

static int connect(struct db *d, struct err_text *why)
{
    struct db_writer *writer = &d->writer;
    uint64_t prepared = writer->stmts.prepared, hits = writer->stmts.hits;

    ASSERT(!writer->conn);
    db_context_statement();
    writer->write_cache_bytes = db_memory_plan(&d->config)->write_cache;
    int rc = db_conn_open(&d->files, &d->config, DB_CONN_WRITER, &writer->conn, why);
    if (rc && db_exec_context()->machine_rc == 0)
        return ERR_SQL;
    if (rc == 0)
        rc = controls_prepare(writer);
    if (rc == 0)
        rc = auto_vacuum_set(writer);
    if (rc == 0)
        rc = db_replay_install(&writer->replay, writer->conn);
    if (rc == 0)
        rc = db_stmts_init(&writer->stmts, d->config.statement_cache);
    if (rc)
        return rc;
    writer->stmts.prepared = prepared;
    writer->stmts.hits = hits;
    writer->schema_bytes = d->config.budget ? db_schema_bytes(writer->conn) : 0;
    writer->authorizer = (struct db_authorizer){.mode = DB_AUTHORIZER_WRITER,
                                                .auto_vacuum = (uint8_t)writer->state.auto_vacuum};
    writer->deferred_keys = DB_DEFERRED_UNKNOWN;
    settings_apply(d);
    db_authorizer_install(writer->conn, &writer->authorizer);
    (void)sqlite3_db_config(writer->conn, SQLITE_DBCONFIG_DEFENSIVE, 1, NULL);
    db_limit_install(d);
    (void)sqlite3_rollback_hook(writer->conn, on_rollback, d);
    if (d->capture)
        db_capture_install(d->capture);
    return db_session_open(&writer->session, &writer->authorizer);
}

int db_writer_open(struct db *d, struct err_text *why)
{
    int rc = d->writer.conn ? 0 : connect(d, why);

    if (rc)
        db_writer_close(d);
    return rc;
}

void db_writer_close(struct db *d)
{
    struct db_writer *writer = &d->writer;

    db_page_rows_forget(d);
    if (d->capture)
        db_capture_uninstall(d->capture);
    db_stmts_fini(&writer->stmts);
    for (size_t i = 0; i < DB_CONTROL_COUNT; i++) {
        (void)sqlite3_finalize(writer->control[i]);
        writer->control[i] = NULL;
    }
    db_conn_close(writer->conn);
    writer->conn = NULL;
    writer->checks.known = false;
    db_idempotency_keys_close(&d->keys);
}

void db_journal_set(struct db *d, bool records, uint64_t log_index)
{
    struct db_journal *j = &d->writer.journal;

    j->log_index = log_index;
    if (j->records == records || db_writer_in_transaction(&d->writer))
        return;
    /* The next connection gets the hook. A DELETE that was prepared without it reports no rows. */
    db_context_query(0);
    db_writer_close(d);
    db_context_idle();
    if (records && !d->capture)
        d->capture = db_capture_create(d);
    if (!records && !d->config.capture) {
        db_capture_destroy(d->capture);
        d->capture = NULL;
    }
    j->records = records && d->capture;
}

uint32_t db_writer_settings(const struct db *d, const struct wire_session *client)
{
    return client->has_settings ? client->settings
                                : db_session_initial(d->writer.authorizer.database);
}

/* ---- taking writes back ---------------------------------------------------------------------- */

void db_undo_save(struct db *d, struct db_undo *u)
{
    bool failed;

    ASSERT(!db_writer_in_transaction(&d->writer));
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        u->at[i] = db_wal_tip(db_files_of(d, i));
    u->state = d->writer.state;
    u->counters = d->counters;
    u->keys_len = buf_len(&d->writer.keys);
    u->commands_len = buf_len(&d->writer.commands.list);
    u->events_len = d->capture ? db_capture_events(d->capture, &failed).len : 0;
    u->journal_len = buf_len(&d->writer.journal.changes);
}

void db_undo_restore(struct db *d, const struct db_undo *u)
{
    struct db_writer *writer = &d->writer;
    bool rewinds = db_roll_back(d) != 0 || (d->keys.conn && !sqlite3_get_autocommit(d->keys.conn));

    ASSERT(db_wal_tip(&d->files).frames >= u->at[DB_SET_MAIN].frames);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        rewinds |= db_wal_tip(db_files_of(d, i)).frames != u->at[i].frames;
    if (rewinds || writer->authorizer.temporary ||
        writer->authorizer.auto_vacuum != u->state.auto_vacuum)
        db_writer_close(d);
    for (unsigned i = 0; !writer->conn && !d->keys.conn && i < DB_SET_LOAD; i++)
        db_wal_rewind(db_files_of(d, i), u->at[i]);
    writer->state = u->state;
    settings_apply(d);
    if (writer->schema_touched)
        writer->deferred_keys = DB_DEFERRED_UNKNOWN;
    d->counters.executions = u->counters.executions;
    d->counters.requests = u->counters.requests;
    d->counters.vacuums = u->counters.vacuums;
    d->counters.optimizes = u->counters.optimizes;
    buf_truncate(&writer->keys, u->keys_len);
    db_commands_truncate(&writer->commands, u->commands_len);
    db_journal_truncate(&writer->journal, u->journal_len);
    if (d->capture)
        db_capture_truncate(d->capture, u->events_len);
}

void db_writer_entry_reset(struct db *d)
{
    struct db_writer *writer = &d->writer;

    db_changed_reset(&writer->changed);
    buf_reset(&writer->keys, KEEP_BYTES);
    db_commands_truncate(&writer->commands, 0);
    buf_reset(&writer->parts.history, KEEP_BYTES);
    writer->parts = (struct db_page_parts){.history = writer->parts.history};
    writer->file = (struct db_writer_file){.on = false};
    writer->shared = writer->maintenance = writer->of_program = false;
    buf_reset(&writer->journal.changes, KEEP_BYTES);
    if (d->capture)
        db_capture_truncate(d->capture, 0);
    writer->next_entry = DB_ENTRY_NONE;
}

/* ---- terms ----------------------------------------------------------------------------------- */

void db_writer_begin(struct db *d, uint64_t term)
{
    struct db_writer *writer = &d->writer;

    ASSERT(writer->term == 0);
    ASSERT(!d->series.on);
    sqlite3_mutex_enter(d->view.mutex);
    ASSERT(d->view.term == term);
    ASSERT(d->view.mark_count == 0);
    d->view.own_term = writer->term = term;
    writer->state = d->view.state;
    writer->journal.is_removed = false;
    writer->tip_wall_ns = d->view.wall_ns;
    sqlite3_mutex_leave(d->view.mutex);
    db_undo_save(d, &writer->base);
}

void db_writer_end(struct db *d)
{
    if (d->writer.term == 0)
        return;
    PROBE(UNPUBLISHED_DROPPED, d->view.mark_count > 0);
    db_writer_close(d);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        db_wal_rewind(db_files_of(d, i), db_wal_published(db_files_of(d, i)));
    db_writer_entry_reset(d);
    db_versions_rewind(d);
    db_trees_destroy(d->writer.trees);
    d->writer.trees = NULL;
    d->writer.term = d->view.own_term = d->view.own_count = 0;
    d->view.mark_count = 0;
}

void db_writer_init(struct db_writer *writer)
{
    list_init(&writer->stmts.lru);
    db_outcome_init(&writer->record);
    db_replay_init(&writer->replay);
    buf_init(&writer->checks.schema_pages, LIMIT_ENTRY_BYTES);
    buf_init(&writer->parts.history, WIRE_COMMANDS_MAX * WIRE_COMMAND_TEXT_MAX);
    buf_init(&writer->keys, LIMIT_ENTRY_BYTES);
    db_commands_init(&writer->commands);
    buf_init(&writer->journal.changes, JOURNAL_BYTES_MAX);
}

void db_writer_fini(struct db_writer *writer)
{
    ASSERT(!writer->conn);
    db_outcome_fini(&writer->record);
    db_replay_fini(&writer->replay);
    buf_fini(&writer->checks.schema_pages);
    buf_fini(&writer->parts.history);
    buf_fini(&writer->keys);
    db_commands_fini(&writer->commands);
    buf_fini(&writer->journal.changes);
    mem_free(writer->params.at);
}
