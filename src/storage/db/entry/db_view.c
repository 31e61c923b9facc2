/* db_view.c — the published view: the state of the applied entries, which readers see.
 *
 * The pages of an entry that this node's writer has made are in the WAL already, and its mark tells
 * where they end. To publish them needs only memory, so the LOOP thread does it, while the writer
 * may be executing the next write. */
#include "db_int.h"

#include <rq/sql/redact.h>

/* db_publish leaves further entries to db_apply if so much waits for db_capture_flush. */
enum { LINES_BYTES_MAX = 1024 * 1024 };

/* ---- captured rows --------------------------------------------------------------------------- */

void db_view_capture(struct db *d, uint64_t index, struct slice events)
{
    struct db_view *v = &d->view;

    if (!d->config.capture || events.len == 0)
        return;
    (void)buf_append_str(&v->lines, "{\"index\":");
    (void)buf_append_u64(&v->lines, index);
    (void)buf_append_str(&v->lines, ",\"commit_timestamp\":");
    (void)buf_append_i64(&v->lines, v->wall_ns / (int64_t)ENV_MS_NS);
    (void)buf_append_str(&v->lines, ",\"events\":[");
    (void)buf_append_slice(&v->lines, events);
    if (buf_append_str(&v->lines, "]}\n")) { /* the sink reports these entries as missing */
        buf_reset(&v->lines, 0);
        v->lines_after = index;
    }
}

uint64_t db_capture_flush(struct db *d)
{
    const struct db_capture_sink *sink = d->config.capture;
    struct db_view *v = &d->view;

    sqlite3_mutex_enter(v->mutex);
    struct buf lines = v->lines;
    uint64_t after = v->lines_after, through = v->index;
    ASSERT(after <= through);
    buf_init(&v->lines, lines.max_bytes);
    v->lines_after = through;
    sqlite3_mutex_leave(v->mutex);
    if (sink && through > after)
        sink->append(sink->ctx, after, through, buf_slice(&lines));
    buf_fini(&lines);
    return through;
}

/* ---- publishing ------------------------------------------------------------------------------ */

void db_view_advance(struct db *d, const struct db_entry *e, bool complete)
{
    struct db_view *v = &d->view;

    ASSERT(e->index > v->index);
    ASSERT(e->term >= v->term);
    v->index = e->index;
    v->term = e->term;
    if (complete) {
        v->complete_index = e->index;
        v->complete_term = e->term;
    }
}

void db_view_log_schema(struct db *d, uint64_t index, struct slice commands, bool is_limited)
{
    struct slice user, text, statement;
    char shown[WIRE_COMMAND_TEXT_MAX];

    if (!d->config.start_index || index <= *d->config.start_index)
        return;
    while (wire_delta_next_command(&commands, &user, &text)) {
        while (sql_split_next(&text, &statement)) {
            struct env_log_limit unused = {0};
            if (sql_changes_schema(statement))
                env_log_limited(d->env, is_limited ? &d->view.schema_log : &unused, ENV_LOG_INFO,
                                "schema", "%sindex %llu%s%.*s: %s", text_or(d->config.label, ""),
                                (unsigned long long)index, user.len > 0 ? ", user " : "",
                                (int)user.len, (const char *)user.data,
                                sql_redact_schema(statement, shown, sizeof(shown)));
        }
    }
}

void db_view_announce(struct db *d, const struct db_entry *e, const struct db_replicated *state,
                      const struct wire_delta *delta)
{
    static const char gap[] = "{\"op\":\"GAP\",\"error\":\"the changes of this entry are missing: "
                              "its leader did not capture them\"}";
    struct db_view *v = &d->view;

    v->wall_ns = wire_cmd_wall_ns(e->payload);
    if (delta->flags & WIRE_DELTA_CAPTURED)
        db_view_capture(d, e->index, delta->events);
    else if (state->changed_index == e->index)
        db_view_capture(d, e->index, slice_str(gap));
    if (state->plans_index != v->state.plans_index)
        db_view_log_schema(d, e->index, delta->commands, true);
}

void db_view_publish(struct db *d, const struct db_entry *e, const struct db_position *at,
                     const struct db_replicated *state, const struct wire_delta *delta)
{
    struct db_view *v = &d->view;
    bool plans = state->plans_index != v->state.plans_index ||
                 state->settings_index != v->state.settings_index;

    db_view_announce(d, e, state, delta);
    if (state->changed_index == e->index ||
        state->files[DB_SET_MAIN].sum != v->state.files[DB_SET_MAIN].sum)
        atomic_store(&d->versions.published, e->index);
    v->state = *state;
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        db_wal_publish(db_files_of(d, i), at[i]);
    db_lease_publish(&d->files, at[DB_SET_MAIN], state->last_index, state->files[DB_SET_MAIN].sum);
    if (plans) {
        db_settings_publish(d);
        atomic_fetch_add(&d->plans, 1);
    }
    db_view_advance(d, e, true);
}

/* Applies an entry of this node's writer, whose pages are already in the WAL. */
static void own_publish(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd)
{
    struct db_view *v = &d->view;
    const struct db_mark *mark = &v->marks[v->mark_first];
    struct db_replicated state;
    struct wire_delta delta;

    v->own_count--;
    wire_delta_open(cmd, &delta);
    if (!(delta.flags & WIRE_DELTA_LAST)) {
        db_view_advance(d, e, false);
        return;
    }
    ASSERT(v->mark_count > 0);
    ASSERT(mark->commit_number == db_commit_number(&v->state));
    if (!db_replicated_get(delta.state, e->index, &state))
        UNREACHABLE();
    db_view_publish(d, e, mark->at, &state, &delta);
    v->mark_first = (v->mark_first + 1) % DB_UNPUBLISHED_MAX;
    v->mark_count--;
}

bool db_entry_main_sum(const struct db_entry *e, uint64_t *out)
{
    struct db_replicated state;
    struct wire_delta delta;
    struct wire_cmd cmd;

    if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_open(e->payload, true, &cmd) ||
        cmd.kind != WIRE_CMD_DELTA)
        return false;
    wire_delta_open(&cmd, &delta);
    if (!(delta.flags & WIRE_DELTA_LAST) || !db_replicated_get(delta.state, e->index, &state))
        return false;
    *out = state.files[DB_SET_MAIN].sum;
    return true;
}

bool db_view_apply(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd)
{
    struct db_view *v = &d->view;

    if (e->kind == RAFT_ENTRY_NORMAL && cmd->kind != WIRE_CMD_QUERY) {
        const bool is_own =
            cmd->kind == WIRE_CMD_DELTA && e->term == v->own_term && v->own_count > 0;
        if (is_own)
            own_publish(d, e, cmd);
        return is_own;
    }
    if (e->kind == RAFT_ENTRY_NORMAL)
        v->wall_ns = cmd->wall_ns;
    /* An entry without pages can lie between those of a series. A new term ends the series. */
    const bool within_series = v->complete_index != v->index && e->term <= v->term;
    db_view_advance(d, e, !within_series);
    return true;
}

/* ---- state ----------------------------------------------------------------------------------- */

/* A series or a transaction that has not ended keeps the room for its new pages. */
static void memory_count(struct db *d)
{
    for (unsigned i = 0; d->files.memory.budget && i < DB_SET_LOAD; i++) {
        struct db_files *f = db_files_of(d, i);
        if (!d->series.on && !db_writer_in_transaction(&d->writer))
            db_memory_count(f);
    }
}

void db_view_report(struct db *d)
{
    struct db_state s = {.statements_prepared = d->writer.stmts.prepared,
                         .statements_cached = d->writer.stmts.hits,
                         .batches = d->batches,
                         .batches_redone = d->batches_redone,
                         .counters = d->counters};

    memory_count(d);
    /* The sizes can also change in the READ lane: a snapshot copies frames to the main file. */
    sqlite3_mutex_enter(d->files.mutex);
    s.main_bytes = db_files_main_bytes(&d->files);
    s.wal_bytes = db_files_wal_bytes(&d->files);
    s.retained_bytes = (uint64_t)d->files.wal.table.retained * DB_PAGE_BYTES;
    s.counters.readers_ended = d->files.wal.retained.expired_pins;
    sqlite3_mutex_leave(d->files.mutex);
    sqlite3_mutex_enter(d->view.mutex);
    d->view.reported = s;
    sqlite3_mutex_leave(d->view.mutex);
}

/* Returns how many versions stay outside the main file until a snapshot ends. */
static uint64_t pages_awaiting_snapshot(const struct db_files *f)
{
    if (f->live)
        return (uint64_t)f->dirty.count + f->wal.snapshot_pages;
    return f->wal.snapshot ? f->dirty.count : 0;
}

/* With view.mutex. */
static void state_fill(struct db *d, struct db_state *out)
{
    const struct db_view *v = &d->view;

    *out = v->reported;
    out->applied_index = v->index;
    out->applied_term = v->term;
    out->complete_index = v->complete_index;
    out->checksum = prng_mix(v->state.files[DB_SET_MAIN].sum, v->state.files[DB_SET_KEYS].sum);
    out->transaction_index = v->state.last_index;
    out->main_sum = v->state.files[DB_SET_MAIN].sum;
    out->changed_index = v->state.changed_index;
    out->plans_index = v->state.plans_index;
    out->origin = v->origin.fingerprint;
    out->origin_index = v->origin.index;
    out->migration_id = v->migration_id;
    out->maintenance = v->state.maintenance;
    out->load_bytes_since_snapshot = db_load_staging_since_snapshot(d);
    out->staged = d->stage.now;
    out->load_dropped =
        d->stage.stored && (d->stage.now.id == 0 || db_load_staging_is_abandoned(d));
    out->bytes_since_snapshot =
        d->files.dirty.bytes + d->keys.files.dirty.bytes + out->load_bytes_since_snapshot;
    out->changed_bytes =
        ((uint64_t)d->files.dirty.count + d->keys.files.dirty.count) * DB_PAGE_BYTES +
        out->load_bytes_since_snapshot;
    out->wal_used_bytes = pages_awaiting_snapshot(&d->files) * DB_PAGE_BYTES;
    out->page_count = v->state.files[DB_SET_MAIN].page_count;
    /* A client has written this number, and nothing has compared it with the list. */
    out->freelist_count = v->state.freelist_count < out->page_count ? v->state.freelist_count : 0;
    out->entry_wall_ns = v->wall_ns;
    out->settings = db_settings_published(&d->files);
    out->settings_index = v->state.settings_index;
    out->needs_reindex = d->view.state.build != 0 && d->view.state.build != d->build;
}

void db_state(struct db *d, struct db_state *out)
{
    memset(out, 0, sizeof(*out));
    if (!d->keys.files.shm[0])
        return; /* replacing the main file has failed */
    db_view_report(d);
    sqlite3_mutex_enter(d->view.mutex);
    state_fill(d, out);
    sqlite3_mutex_leave(d->view.mutex);
}

uint32_t db_publish(struct db *d, const struct db_entry *entries, uint32_t count,
                    struct db_state *state, bool *busy)
{
    struct db_view *v = &d->view;
    uint32_t done = 0;

    *busy = sqlite3_mutex_try(v->mutex) != SQLITE_OK;
    if (*busy)
        return 0;
    for (; done < count && !v->damaged && buf_len(&v->lines) < LINES_BYTES_MAX; done++) {
        const struct db_entry *e = &entries[done];
        struct wire_cmd cmd;
        if (e->term != v->own_term ||
            (e->kind == RAFT_ENTRY_NORMAL && wire_cmd_open(e->payload, true, &cmd)) ||
            !db_view_apply(d, e, &cmd))
            break;
    }
    if (done > 0)
        state_fill(d, state);
    sqlite3_mutex_leave(v->mutex);
    return done;
}
