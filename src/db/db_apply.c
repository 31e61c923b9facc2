/* db_apply.c — applies committed entries. Many entries share one SQLite transaction, and each has
 * the same outcome as if it had run alone (docs/internals/determinism.md, "Implementation rules").
 *
 * Changes of the idempotency keys are committed and rolled back together with the entries.
 *
 *   batch:  BEGIN ─► entry ─► entry ─► … ─► COMMIT
 *                      │ after every statement: is the transaction still open?
 *                      └─ no ─► ROLLBACK, restore counters and digest, reset sinks ─► one by one
 *   alone:  transaction control, PRAGMA, VACUUM, …: in autocommit
 *
 * If the schema contains one of the following, every entry runs alone, because SQL could observe
 * the batch in a way that is not detectable afterwards:
 *   - deferred foreign keys: a transaction has one counter of violations. SQLite reports
 *     if it is above zero, but not if the repair of old violations made it negative;
 *   - virtual tables: full-text search writes its data at COMMIT, so its segments, and changes(),
 *     depend on transactions.
 *
 * A machine failure rolls the batch back and is returned. It is never the outcome of an entry. */
#include "db_int.h"

/* Checks if the schema contains something that makes batches visible. Repeated after each possible
 * change. */
static int schema_inspect(struct db *d)
{
    sqlite3_stmt *s = d->control[DB_SCHEMA];

    if (d->schema.known)
        return 0;
    db_context_statement();
    int step = sqlite3_step(s);
    bool has_virtual = sqlite3_column_int(s, 0) != 0, has_deferred = sqlite3_column_int(s, 1) != 0;
    (void)sqlite3_reset(s);
    if (db_exec_context()->machine_rc || step != SQLITE_ROW)
        return db_exec_context()->machine_rc ? db_exec_context()->machine_rc
                                             : db_machine_code(step);
    d->schema.has_virtual = has_virtual;
    d->schema.has_deferred = has_deferred;
    d->schema.known = true;
    return 0;
}

/* Invariants between two batches: no transaction is open, and the counters are consistent. */
static void steady_check(const struct db *d)
{
    ASSERT(sqlite3_get_autocommit(d->writer));
    ASSERT(!d->keys.in_transaction);
    ASSERT(sqlite3_get_autocommit(d->keys.conn));
    ASSERT(d->changed_index <= d->applied_index);
    ASSERT(d->keys.now.count > 0 || d->keys.now.bytes == 0);
    ASSERT(d->stage.now.id != 0 || d->stage.now.bytes == 0);
    ASSERT(!d->next.set && !d->vacuum_output && !d->held.on);
    ASSERT(d->stmts.count <= d->stmts.max);
    ASSERT(d->batches_redone <= d->batches);
}

/* Decodes the entries of the next batch. *n: their number, at least one. */
static int batch_open(struct db *d, const struct db_entry *entries, uint32_t count, uint32_t *n)
{
    ASSERT(count > 0);
    *n = 0;
    int rc = schema_inspect(d);
    while (rc == 0 && *n < count && *n < d->config.batch_max) {
        rc = db_entry_run_open(d, &entries[*n], &d->work[*n]);
        if (rc == 0 && d->work[*n].replaces && entries[*n].prepared == DB_UNPREPARED)
            rc = DB_PREPARE;
        if (rc && *n > 0)
            return 0; /* the entries before it are applied first */
        if (rc || (d->work[*n].alone && *n > 0))
            return rc;
        ++*n;
        if (d->work[0].alone)
            return 0;
    }
    return rc;
}

int db_entry_run_inspect(struct db *d, const struct db_entry *e, struct db_entry_run *w)
{
    steady_check(d);
    int rc = schema_inspect(d);
    return rc ? rc : db_entry_run_open(d, e, w);
}

void db_sinks_reset(const struct db_entry *entries, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (entries[i].sink)
            entries[i].sink->ops->reset(entries[i].sink);
}

void db_mark_set(struct db *d, struct db_mark *m)
{
    m->counters = d->counters;
    m->stage = d->stage.now;
    m->maintenance = d->maintenance;
    m->entry_wall_ns = d->entry_wall_ns;
    d->schema.touched = d->schema.statistics_touched = false;
    db_conn_state_save(d, &m->conn_state);
}

int db_mark_restore(struct db *d, const struct db_mark *m)
{
    int back = db_roll_back(d), keys_back = db_idempotency_keys_roll_back(&d->keys);

    db_load_staging_roll_back(d, &m->stage);
    int rc = back ? back : keys_back;
    if (rc == 0)
        rc = db_schema_renew(d);
    if (rc) {
        d->digest = m->conn_state.digest;
        return rc;
    }
    d->counters = m->counters; /* an entry that is repeated is counted once */
    d->maintenance = m->maintenance;
    d->entry_wall_ns = m->entry_wall_ns;
    if (d->schema.touched)
        db_stmts_clear(&d->stmts);
    return db_conn_state_restore(d, &m->conn_state);
}

static void advance(struct db *d, const struct db_entry *last)
{
    ASSERT(last->index > d->applied_index);
    ASSERT(last->term >= d->applied_term);
    if (d->capture)
        db_capture_publish(d->capture, last->index);
    d->applied_index = last->index;
    d->applied_term = last->term;
    if (d->schema.touched || d->schema.statistics_touched)
        atomic_fetch_add(&d->plans, 1);
}

/* Applies an entry in autocommit. SQLite keeps PRAGMA defer_foreign_keys until the next transaction
 * ends; here it ends with the request. */
static int apply_alone(struct db *d, const struct db_entry *e, const struct db_entry_run *w,
                       struct err_text *why)
{
    struct db_conn_state s;
    bool redo;

    ASSERT(!d->keys.in_transaction);
    db_conn_state_save(d, &s);
    d->schema.touched = d->schema.statistics_touched = false;
    int rc = db_entry_run_apply(d, e, w, false, &redo);
    if (rc == 0 && d->schema.touched && w->alone)
        rc = db_conn_settings_publish(d);
    if (rc == 0 && d->schema.touched)
        rc = db_control(d, DB_BEGIN, NULL);
    int back = db_roll_back(d);
    rc = rc ? rc : back;
    if (rc == 0)
        rc = db_idempotency_keys_commit(&d->keys);
    if (rc) {
        (void)db_idempotency_keys_roll_back(&d->keys);
        d->digest = s.digest;
        return rc;
    }
    ASSERT(sqlite3_get_autocommit(d->writer));
    if (d->next.set) {
        rc = db_replace(d, e, why);
        if (d->applied_index != e->index)
            d->digest = s.digest;
        return rc;
    }
    advance(d, e);
    return 0;
}

static int apply_singly(struct db *d, const struct db_entry *entries, uint32_t count,
                        struct err_text *why)
{
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < count; i++)
        rc = apply_alone(d, &entries[i], &d->work[i], why);
    return rc;
}

static int apply_together(struct db *d, const struct db_entry *entries, uint32_t count, bool *redo)
{
    int refused = SQLITE_OK;

    ASSERT(sqlite3_get_autocommit(d->writer));
    *redo = false;
    db_context_statement();
    int rc = db_control(d, DB_BEGIN, NULL);
    for (uint32_t i = 0; rc == 0 && !*redo && i < count; i++)
        rc = db_entry_run_apply(d, &entries[i], &d->work[i], true, redo);
    if (rc || *redo)
        return rc;
    db_context_statement();
    rc = db_control(d, DB_COMMIT, &refused);
    *redo = rc == 0 && refused;
    return rc || refused ? rc : db_idempotency_keys_commit(&d->keys);
}

static int apply_batch(struct db *d, const struct db_entry *entries, uint32_t count,
                       struct err_text *why)
{
    struct db_mark before;
    bool redo;

    ASSERT(count > 1 && count <= d->config.batch_max);
    d->batches++;
    db_mark_set(d, &before);
    int rc = apply_together(d, entries, count, &redo);
    if (rc == 0 && !redo) {
        advance(d, &entries[count - 1]);
        return 0;
    }
    int back = db_mark_restore(d, &before);
    rc = rc ? rc : back;
    if (rc)
        return rc;
    d->batches_redone++;
    db_sinks_reset(entries, count);
    return apply_singly(d, entries, count, why);
}

enum { WAL_WAIT_MS = 20, BUSY_MS = 5000 };

static void checkpoint_count(struct db *d, int rc, bool partial, uint64_t ns)
{
    struct db_counters *c = &d->counters;

    ASSERT(c->checkpoint_partial <= c->checkpoints);
    c->checkpoints++;
    c->checkpoint_last_ns = ns;
    c->checkpoint_busy += (rc & 0xFF) == SQLITE_BUSY;
    c->checkpoint_errors += rc != SQLITE_OK && (rc & 0xFF) != SQLITE_BUSY;
    c->checkpoint_partial += rc == SQLITE_OK && partial;
}

/* Copies the WAL to the main file when it is longer than the limit. Nothing is synced, because the
 * file is not used after a restart. The next commit restarts the WAL if no reader uses it at that
 * time. If there is always a reader, this would never happen. So above four times the limit the
 * checkpoint waits for the readers for a short time, and again only after the WAL has grown by a
 * quarter. New readers do not need a WAL that was copied completely
 * (sqlite.org/c3ref/wal_checkpoint_v2, RESTART). */
static int limit_wal(struct db *d)
{
    uint64_t bytes = (uint64_t)d->wal_frames * 4096;

    if (bytes < d->config.wal_limit_bytes || d->config.live)
        return 0;
    int log_frames = 0, done_frames = 0;
    bool wait = bytes / 4 >= d->config.wal_limit_bytes && bytes >= d->wal_wait_bytes;
    db_context_statement();
    if (wait)
        (void)sqlite3_busy_timeout(d->writer, WAL_WAIT_MS);
    uint64_t began_ns = env_now_ns(d->env);
    int rc = sqlite3_wal_checkpoint_v2(d->writer, NULL,
                                       wait ? SQLITE_CHECKPOINT_RESTART : SQLITE_CHECKPOINT_PASSIVE,
                                       &log_frames, &done_frames);
    if (wait) {
        (void)sqlite3_busy_timeout(d->writer, BUSY_MS);
        d->wal_wait_bytes = rc == SQLITE_OK ? 0 : bytes + bytes / 4;
    }
    checkpoint_count(d, rc, log_frames != done_frames, env_now_ns(d->env) - began_ns);
    if (rc == SQLITE_OK && log_frames == done_frames)
        d->wal_frames = 0;
    return db_exec_context()->machine_rc;
}

/* Returns memory to the system after SQLite has truncated a large WAL in memory to
 * journal_size_limit; malloc would keep the memory. The WAL grows as long as a slow reader prevents
 * its restart. */
static void give_back_memory(struct db *d)
{
    enum { ENOUGH = 16 * 1024 * 1024 / STORE_CHUNK_BYTES };
    size_t chunks = d->files.stores[DB_SLOT_WAL].chunk_count;

    if (chunks + ENOUGH < d->wal_chunks)
        mem_trim();
    if (chunks + ENOUGH < d->wal_chunks || chunks > d->wal_chunks)
        d->wal_chunks = chunks;
}

static int limit_wals(struct db *d)
{
    int rc = limit_wal(d);
    give_back_memory(d);
    return rc ? rc : db_idempotency_keys_limit_wal(&d->keys, d->config.wal_limit_bytes);
}

int db_batch_committed(struct db *d, const struct db_entry *e)
{
    d->batches++;
    advance(d, e);
    return limit_wals(d);
}

int db_apply(struct db *d, const struct db_entry *entries, uint32_t count, struct err_text *why)
{
    int rc = 0;

    ASSERT(count > 0 && entries[0].index == d->applied_index + 1);
    steady_check(d);
    why->text[0] = '\0';
    db_context_entry(0, 0, d->applied_index);
    db_exec_context()->temp = &d->temp;
    while (count && rc == 0) {
        uint32_t n;
        rc = batch_open(d, entries, count, &n);
        /* VACUUM or a load creates a new main file and needs the disk space of the WAL. */
        if (rc == 0 && !d->work[0].replaces)
            rc = db_wal_begin(d);
        if (rc == 0)
            rc = n > 1 ? apply_batch(d, entries, n, why) : apply_singly(d, entries, n, why);
        if (rc == 0)
            rc = limit_wals(d);
        ASSERT(rc || d->applied_index == entries[n - 1].index);
        entries += n;
        count -= n;
    }
    if (rc == 0)
        steady_check(d);
    if (rc && rc != DB_PREPARE && why->text[0] == '\0')
        (void)err_set(why, rc, "entry %llu: %s", (unsigned long long)d->applied_index + 1,
                      err_text_of(rc));
    db_context_idle();
    return rc;
}
