/* db_migration.c — the file of an online migration (rq/db/migration.h).
 *
 * The file is never synced: after a crash the migration begins again. It has rollback journal mode, and the
 * VFS notes the pages that SQLite writes, so that a chunk has only those. */
#include "db_migration_int.h"

#include <rq/util/clamp.h>
#include <rq/util/crc.h>

enum { COPY_PAGES = 64, PATH_BYTES = DB_PATH_MAX + 16 };
#define VACUUM_ENDING "-vacuum"

/* What the chunks so far contain. */
struct sent {
    uint64_t bytes;
    uint32_t digest;
    uint32_t page_count;
    struct buf crcs; /* u32 for each page */
    uint32_t next;   /* no page before it is changed */
};

struct db_migration {
    struct env *env;
    struct db_migration_config config;
    struct db_past pasts[2];
    struct db_past *merged; /* one of these: the file has all changes of the original up to it */
    uint64_t changed_index; /* of that state */
    uint64_t fork_index;    /* the changed_index of the fork when it was copied */
    struct wire_settings settings;
    bool has_other_build; /* another SQLite has computed the indexes of the fork */
    struct db_merge_names names;
    struct db_import_file *file; /* NULL: it is closed */
    struct db_merge merge;
    struct sent sent;
    struct buf commands; /* for the history */
    struct {
        _Atomic uint64_t done, total, inserted, updated, deleted;
    } progress;
};

struct db_migration *db_migration_create(struct env *e, const struct db_migration_config *config)
{
    struct db_migration *m = mem_zalloc(sizeof(*m));

    if (!m)
        return NULL;
    m->env = e;
    m->config = *config;
    buf_init(&m->sent.crcs, SIZE_MAX / 2);
    buf_init(&m->commands, LIMIT_ENTRY_BYTES);
    return m;
}

struct db_migration_progress db_migration_progress(const struct db_migration *m)
{
    return (struct db_migration_progress){
        .done = m->progress.done,
        .total = m->progress.total,
        .rows = {m->progress.inserted, m->progress.updated, m->progress.deleted}};
}

static void progress_set(struct db_migration *m, uint64_t done, uint64_t total)
{
    m->progress.done = done;
    m->progress.total = total;
}

static void work_begin(struct db_migration *m)
{
    db_random_seed(m->env);
    db_context_query(env_wall_ns(m->env));
    db_exec_context()->temp = &m->config.original->temp;
    db_heap_limit(m->config.limits.memory_bytes);
    db_work_begin(m->env, (struct db_limit){.canceled = m->config.limits.canceled});
}

/* A failure of the machine may have caused any other result. */
static int work_end(int rc, struct err_text *why)
{
    const int machine_rc = db_exec_context()->machine_rc;
    const int stopped = db_work_end();

    if (stopped == ERR_TIMEOUT)
        rc = err_set(why, ERR_SQL,
                     "merging the changes takes longer than -db-write-timeout allows for the size "
                     "of the database: look at the new triggers, and index the foreign keys");
    else if (stopped)
        rc = err_set(why, ERR_CANCELED, "canceled");
    else if (machine_rc == ERR_ABORTED)
        rc = err_set(why, machine_rc,
                     "the application has changed more pages than the database can keep for the "
                     "migration: run it when there are fewer writes");
    else if (machine_rc == ERR_TOO_BIG)
        rc = err_set(why, ERR_SQL,
                     "the migrated file needs more space than the disk or the size "
                     "limit of the database allows");
    else if (machine_rc)
        rc = db_merge_failed(machine_rc, why);
    else if (rc && why->text[0] == '\0')
        (void)db_merge_failed(rc, why);
    db_heap_limit(0);
    db_context_idle();
    return rc;
}

/* ---- the file -------------------------------------------------------------------------------- */

void db_migration_remove_files(struct env *e, const char *path)
{
    char vacuumed[PATH_BYTES];

    (void)snprintf(vacuumed, sizeof(vacuumed), "%s" VACUUM_ENDING, path);
    (void)!env_file_remove(e, path); /* or the next migration does, or fails to create it */
    (void)!env_file_remove(e, vacuumed);
}

static int file_open(struct db_migration *m, struct err_text *why)
{
    const uint64_t kilobytes = min_u64(m->config.limits.cache_bytes / 1024, INT32_MAX);
    char sql[96];

    ASSERT(!m->file);
    const int rc = db_import_open(m->env, m->config.path, &m->file, why);
    if (rc)
        return rc;
    m->file->files.is_migrated = true;
    m->file->files.bytes_max = m->config.limits.copy_bytes;
    db_digits_set(m->file->conn, m->settings.real_digits);
    (void)snprintf(sql, sizeof(sql), "PRAGMA journal_mode=TRUNCATE;PRAGMA cache_size=-%u",
                   (unsigned)max_u64(kilobytes, 1024));
    return db_exec(m->file->conn, sql, why);
}

static void file_close(struct db_migration *m)
{
    db_merge_close(&m->merge);
    if (m->file) {
        db_conn_close(m->file->conn); /* a rollback still writes pages */
        m->file->conn = NULL;
        mem_free(m->file->files.dirty.page);
    }
    db_import_close(m->file);
    m->file = NULL;
}

void db_migration_close(struct db_migration *m)
{
    db_context_query(0);
    file_close(m);
    db_past_close(&m->pasts[0]);
    db_past_close(&m->pasts[1]);
    db_context_idle();
}

void db_migration_destroy(struct db_migration *m)
{
    if (!m)
        return;
    db_migration_close(m);
    db_migration_remove_files(m->env, m->config.path);
    db_merge_names_fini(&m->names);
    buf_fini(&m->sent.crcs);
    buf_fini(&m->commands);
    mem_free(m);
}

/* ---- copying --------------------------------------------------------------------------------- */

static int pages_copy(struct db_migration *m, const struct db_past *from, struct env_file *to,
                      uint8_t *pages)
{
    const uint32_t count = from->main.pin.at.page_count;
    int rc = 0;

    for (uint32_t first = 0; rc == 0 && first < count; first += COPY_PAGES) {
        const uint32_t part = (uint32_t)min_u64(count - first, COPY_PAGES);
        for (uint32_t i = 0; rc == 0 && i < part; i++)
            rc = db_past_read(from, first + i + 1, pages + (size_t)i * DB_PAGE_BYTES);
        if (rc == 0 && first == 0)
            db_backup_header_write(pages, count, true);
        rc = rc ? rc
                : env_file_write(to, pages, (size_t)part * DB_PAGE_BYTES,
                                 (uint64_t)first * DB_PAGE_BYTES);
        progress_set(m, (uint64_t)(first + part) * DB_PAGE_BYTES, (uint64_t)count * DB_PAGE_BYTES);
    }
    return rc;
}

static int file_copy(struct db_migration *m, const struct db_past *from, struct err_text *why)
{
    uint8_t *pages = mem_alloc((size_t)COPY_PAGES * DB_PAGE_BYTES);
    struct env_file *to = NULL;

    m->has_other_build = from->state.build != 0 && from->state.build != from->db->build;
    db_migration_remove_files(m->env, m->config.path);
    int rc = pages
                 ? env_file_open(m->env, m->config.path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &to)
                 : ERR_NOMEM;
    rc = rc ? rc : pages_copy(m, from, to, pages);
    env_file_close(to);
    mem_free(pages);
    return rc ? err_set(why, rc, "the database cannot be copied: %s", err_text_of(rc)) : 0;
}

static int fork_copy(struct db_migration *m, struct err_text *why)
{
    struct db_past *fork = &m->pasts[1];
    int rc = db_past_open(fork, m->config.fork, why);

    if (rc == 0 && fork->settings.real_digits != m->settings.real_digits)
        rc = err_set(why, ERR_SQL, "the fork has other real_digits than the database");
    if (rc == 0 && m->merged->state.changed_index > m->config.run->fork_id)
        rc = err_set(why, ERR_SQL,
                     "the base was written after the fork was made, so the changes of the "
                     "application are not known: cancel the migration, and write only to the fork");
    m->fork_index = fork->state.changed_index;
    rc = rc ? rc : file_copy(m, fork, why);
    db_past_close(fork);
    return rc;
}

int db_migration_copy(struct db_migration *m, struct err_text *why)
{
    const struct db_migration_config *c = &m->config;

    work_begin(m);
    m->merged = &m->pasts[0];
    int rc = db_past_open(m->merged, c->base ? c->base : c->original, why);
    db_past_keys_release(m->merged);
    m->settings = m->merged->settings;
    rc = rc ? rc : db_merge_names_read(&m->names, c->run, &m->merged->schema, why);
    if (rc == 0)
        rc = c->fork ? fork_copy(m, why) : file_copy(m, m->merged, why);
    return work_end(rc, why);
}

/* ---- the statements -------------------------------------------------------------------------- */

struct script {
    const struct db_migration *migration;
    struct db_authorizer authorizer;
    struct db_stmts stmts;
    struct db_run run;
    struct err_text failure;
    bool wants_vacuum;
};

static bool script_must_stop(void *ctx)
{
    const struct script *s = ctx;

    return db_work_must_stop() || db_run_late(&s->run);
}

static int script_on_progress(void *ctx)
{
    const struct script *s = ctx;

    return db_progress_is_due(s->run.env) && script_must_stop(ctx);
}

static int statement_run(struct script *s, struct slice sql, struct err_text *why)
{
    const uint64_t timeout_ns = s->migration->config.limits.timeout_ns;
    struct sql_tokens t;
    bool ok = false;

    sql_tokens_init(&t, sql);
    if (sql_token_is(sql_tokens_first(&t), "VACUUM")) {
        (void)sql_tokens_take(&t, "main");
        if (sql_tokens_first(&t).kind == SQL_TOKEN_END) {
            s->wants_vacuum = true;
            return 0;
        }
    }
    s->run.deadline_ns = timeout_ns ? env_now_ns(s->run.env) + timeout_ns : 0;
    const int rc = db_run_text(&s->run, sql, &ok);
    db_exec_context()->running.sql.len = 0;
    if (rc)
        return db_merge_failed(rc, why);
    return ok ? 0
              : err_set(why, ERR_SQL, "%.300s, in: %.*s", s->failure.text,
                        (int)min_u64(sql.len, 150), (const char *)sql.data);
}

/* The statements of a text share its parameters, so only a text without them is split. */
static int text_run(struct script *s, struct wire_cmd *cmd, struct slice text, uint32_t param_count,
                    struct err_text *why)
{
    int rc = db_merge_failed(db_params_read(&s->run.params, cmd, param_count), why);

    if (rc || param_count > 0)
        return rc ? rc : statement_run(s, text, why);
    for (struct slice sql; rc == 0 && sql_split_next(&text, &sql);)
        rc = statement_run(s, sql, why);
    return rc;
}

static int script_run(struct db_migration *m, struct script *s, struct err_text *why)
{
    sqlite3 *conn = s->run.conn;
    struct wire_cmd cmd;
    struct slice text;
    uint32_t param_count, done = 0;

    if (wire_cmd_open(m->config.run->statements, false, &cmd) || cmd.kind != WIRE_CMD_EXECUTE)
        return err_set(why, ERR_SQL, "the statements of the migration cannot be read");
    const bool is_transaction = (cmd.flags & WIRE_CMD_TRANSACTION) != 0;
    int rc = db_merge_failed(db_settings_apply(conn, 0, db_session_initial(m->settings)), why);
    if (rc == 0 && is_transaction)
        rc = db_exec(conn, "BEGIN", why);
    while (rc == 0 && wire_cmd_next(&cmd, &text, &param_count) == 0) {
        progress_set(m, done++, cmd.statement_count);
        rc = text_run(s, &cmd, text, param_count, why);
    }
    if (rc == 0 && is_transaction && !sqlite3_get_autocommit(conn))
        rc = db_exec(conn, "COMMIT", why);
    if (rc == 0 && !sqlite3_get_autocommit(conn))
        return err_set(why, ERR_SQL, "the statements end within a transaction: add a COMMIT");
    return rc;
}

/* Unlike VACUUM, VACUUM INTO writes the file only once, and keeps the rowids of tables without a key. */
static int file_vacuum(struct db_migration *m, struct err_text *why)
{
    struct db_import_file *f = m->file;
    char path[PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s" VACUUM_ENDING, m->config.path);
    int rc = db_index_guard(f->conn, DB_INDEXES_COLLATED, NULL, "VACUUM", why);
    if (rc)
        return rc;
    if (!text_copy(f->target.path, sizeof(f->target.path), slice_str(path)))
        return err_set(why, ERR_SQL, "the path of the data directory is too long");
    f->target.bytes_max = m->config.limits.copy_bytes;
    db_vfs_opening(&f->target);
    const int step = sqlite3_exec(f->conn, "VACUUM INTO 'vacuumed'", NULL, NULL, NULL);
    db_vfs_opening(NULL);
    if (step != SQLITE_OK)
        return err_set(why, db_machine_code(step), "VACUUM: %s", sqlite3_errmsg(f->conn));
    file_close(m);
    return db_merge_failed(env_file_rename(m->env, path, m->config.path), why);
}

static int statements_execute(struct db_migration *m, struct err_text *why)
{
    sqlite3 *conn = m->file->conn;
    struct script s = {.migration = m,
                       .authorizer = {.mode = DB_AUTHORIZER_WRITER, .database = m->settings}};

    (void)db_stmts_init(&s.stmts, 0);
    s.run = (struct db_run){.conn = conn,
                            .stmts = &s.stmts,
                            .authorizer = &s.authorizer,
                            .env = m->env,
                            .mode = DB_RUN_EXECUTE,
                            .timeout_text = "execute timeout",
                            .rebuild_prefix = m->config.original->config.rebuild_prefix,
                            .must_stop = script_must_stop,
                            .on_progress = script_on_progress,
                            .must_stop_ctx = &s,
                            .failure = &s.failure};
    sqlite3_progress_handler(conn, DB_PROGRESS_STEPS, script_on_progress, &s);
    db_authorizer_install(conn, &s.authorizer);
    const int rc = script_run(m, &s, why);
    (void)sqlite3_set_authorizer(conn, NULL, NULL);
    sqlite3_progress_handler(conn, DB_PROGRESS_STEPS, db_work_on_progress, NULL);
    db_stmts_fini(&s.stmts);
    mem_free(s.run.params.at);
    return rc == 0 && s.wants_vacuum ? file_vacuum(m, why) : rc;
}

/* The same checks as for a loaded file. */
static int schema_check(sqlite3 *conn, struct err_text *why)
{
    int rc = db_statistics_check(conn, NULL, why);

    rc = rc ? rc : db_fulltext_check(conn, "main", why);
    return rc ? rc : db_schema_size_check(db_schema_bytes(conn), why);
}

int db_migration_execute(struct db_migration *m, struct err_text *why)
{
    int rc = 0;

    work_begin(m);
    if (m->config.run->statements.len > 0) {
        rc = file_open(m, why);
        rc = rc ? rc : statements_execute(m, why);
        file_close(m); /* its PRAGMAs and TEMP objects must not affect the rounds */
    }
    rc = rc ? rc : file_open(m, why);
    rc = rc ? rc : schema_check(m->file->conn, why);
    rc = rc ? rc : db_merge_open(&m->merge, m->file->conn, &m->names, m->merged, why);
    if (rc == 0 && m->config.has_history) {
        db_migration_history_put(&m->commands, m->config.run, &m->merged->schema, &m->merge.target);
        rc = m->commands.failed;
    }
    progress_set(m, 0, 0);
    return work_end(rc, why);
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static uint32_t file_page_count(const struct db_migration *m)
{
    return (uint32_t)(m->file->files.stores[DB_SLOT_MAIN].size / DB_PAGE_BYTES);
}

static int fork_check(const struct db_migration *m, struct err_text *why)
{
    struct db *fork = m->config.fork;

    if (!fork)
        return 0;
    sqlite3_mutex_enter(fork->view.mutex);
    const bool is_written = fork->view.state.changed_index != m->fork_index;
    sqlite3_mutex_leave(fork->view.mutex);
    return is_written ? err_set(why, ERR_SQL,
                                "the fork was written after the switch had begun: switch again "
                                "when it is complete")
                      : 0;
}

int db_migration_merge(struct db_migration *m, struct err_text *why)
{
    struct db_past *before = m->merged;
    struct db_past *after = before == &m->pasts[0] ? &m->pasts[1] : &m->pasts[0];

    work_begin(m);
    int rc = db_past_open(after, m->config.original, why);
    /* The clock starts again, now that the size is known. A new trigger may never end. */
    db_work_begin_on_file(m->env, (uint64_t)after->main.pin.at.page_count * DB_PAGE_BYTES,
                          m->config.limits.timeout_ns, m->config.limits.canceled);
    rc = rc ? rc : db_merge_round(&m->merge, before, after, why);
    rc = rc ? rc : fork_check(m, why);
    if (rc == 0 && m->file->files.dirty.all)
        rc = db_merge_failed(ERR_NOMEM, why);
    db_past_close(before);
    m->merged = after;
    m->changed_index = after->state.changed_index;
    m->sent.next = 1;
    m->sent.page_count = (uint32_t)min_u64(m->sent.page_count, file_page_count(m));
    m->progress.inserted = m->merge.rows.inserted;
    m->progress.updated = m->merge.rows.updated;
    m->progress.deleted = m->merge.rows.deleted;
    return work_end(rc, why);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* Returns the next page that the chunks lack; 0: none. */
static uint32_t page_next(struct db_migration *m)
{
    struct db_dirty *dirty = &m->file->files.dirty;
    struct sent *s = &m->sent;

    for (; s->next <= file_page_count(m); s->next++) {
        const bool is_changed = s->next < dirty->cap && dirty->page[s->next];
        if (is_changed)
            dirty->page[s->next] = 0;
        if (is_changed || s->next > s->page_count)
            return s->next++;
    }
    return 0;
}

/* The checksum of the database comes from these very bytes, so that every node can open the result. */
static int page_append(struct db_migration *m, uint32_t number, struct buf *pages)
{
    struct sent *s = &m->sent;
    uint8_t *page = buf_reserve(pages, DB_PAGE_BYTES);
    size_t got = DB_PAGE_BYTES;

    if (!page)
        return ERR_NOMEM;
    memset(page, 0, DB_PAGE_BYTES);
    const int rc = number == DB_LOCK_PAGE
                       ? 0
                       : db_backing_read(&m->file->files.stores[DB_SLOT_MAIN], page, DB_PAGE_BYTES,
                                         db_page_offset(number), &got);
    if (rc || got != DB_PAGE_BYTES)
        return rc ? rc : ERR_IO;
    if (number == 1)
        db_import_prepare(page, DB_PAGE_BYTES);
    buf_commit(pages, DB_PAGE_BYTES);

    const uint32_t crc = crc32c(0, page, DB_PAGE_BYTES);
    if (number > s->page_count) {
        ASSERT(number == s->page_count + 1);
        buf_truncate(&s->crcs, s->page_count++ * sizeof(crc));
        return buf_append(&s->crcs, &crc, sizeof(crc));
    }
    memcpy(s->crcs.data + s->crcs.start + (number - 1) * sizeof(crc), &crc, sizeof(crc));
    return 0;
}

int db_migration_chunk(struct db_migration *m, uint32_t pages_max, struct buf *payload,
                       struct err_text *why)
{
    struct sent *s = &m->sent;
    struct buf numbers, pages;
    int rc = 0;

    ASSERT(pages_max > 0 && pages_max <= LIMIT_LOAD_CHUNK_BYTES / DB_PAGE_BYTES);
    buf_init(&numbers, LIMIT_LOAD_CHUNK_BYTES);
    buf_init(&pages, LIMIT_LOAD_CHUNK_BYTES);
    for (uint32_t count = 0, number; rc == 0 && count < pages_max && (number = page_next(m));
         count++) {
        db_append_u32(&numbers, number);
        rc = numbers.failed ? numbers.failed : page_append(m, number, &pages);
    }
    if (rc == 0 && buf_len(&pages) > 0) {
        const struct wire_load chunk = {.id = m->config.load_id,
                                        .at = s->bytes,
                                        .bytes = buf_slice(&pages),
                                        .migration = {.id = m->config.run->id,
                                                      .page_count = s->page_count,
                                                      .numbers = buf_slice(&numbers)}};
        rc = wire_cmd_load(payload, WIRE_CMD_LOAD_CHUNK, &chunk);
        s->bytes += chunk.bytes.len;
        s->digest = crc32c(s->digest, chunk.bytes.data, chunk.bytes.len);
    }
    buf_fini(&numbers);
    buf_fini(&pages);
    progress_set(m, (uint64_t)s->page_count * DB_PAGE_BYTES,
                 (uint64_t)file_page_count(m) * DB_PAGE_BYTES);
    return rc ? err_set(why, rc, "the migrated file cannot be read: %s", err_text_of(rc)) : 0;
}

struct wire_load db_migration_install(const struct db_migration *m)
{
    const struct sent *s = &m->sent;
    struct wire_load install = {.id = m->config.load_id,
                                .at = s->bytes,
                                .digest = s->digest,
                                .if_index = max_u64(m->changed_index, 1),
                                .has_settings =
                                    true, /* none is given, so the database keeps them */
                                .index_build = m->has_other_build ? DB_BUILD_UNVERIFIED : 0,
                                .migration = {.id = m->config.run->id,
                                              .page_count = s->page_count,
                                              .commands = buf_slice(&m->commands)}};

    for (uint32_t i = 0; i < s->page_count; i++) {
        uint32_t crc;
        memcpy(&crc, buf_slice(&s->crcs).data + i * sizeof(crc), sizeof(crc));
        install.sum += wire_page_share(i + 1, crc);
    }
    return install;
}
