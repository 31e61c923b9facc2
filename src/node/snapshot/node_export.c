/* node_export.c — passes committed log entries and stored snapshots to the backup, in parts.
 * Neither delays the node: entries are read as for a follower that is behind, and the snapshot as
 * for a transfer to another member. */
#include "snapshot_module_int.h"
#include <rq/node/identity.h>
#include <rq/util/endian.h>

enum { PART_BYTES = 512 * 1024, PART_ENTRIES = 4096, KEEP_OPEN_MS = 5000 };
/* A write cannot pause within one instruction of SQLite. After this time, the backup continues with
 * the other databases. */
enum { WRITE_WAIT_MS = 5000 };

bool node_export_is_current(const struct node *n, uint64_t database_id)
{
    const struct database *d = database_find_open(n, database_id);

    return d && !d->snapshot->repair.active && d->applied_index >= n->view.term_start_index;
}

uint64_t node_export_applied(const struct node *n, uint64_t database_id)
{
    const struct catalog_record *record = catalog_find_id(&n->catalog, database_id);
    const struct database_slot *s = record ? record->ctx : NULL;

    return s && s->database ? min_u64(database_current_index(s->database), n->routed_index) : 0;
}

/* Returns true if a restore is pending, or that is not known yet. A restore ends with the load of
 * `default`, whose state records it. */
static bool may_await_restore(const struct node *n)
{
    const struct database *d = n->default_db;
    const bool is_stuck = d->snapshot->repair.active || catalog_save_obstacle(d->slot);

    return node_awaits_restore(n) || (d->applied_index < n->view.term_start_index && !is_stuck);
}

/* A successor that has changed nothing may be stopping too, and then exports nothing. */
static bool has_led_last_change(const struct node *n)
{
    const struct wire_position led = log_route_last_led(n);

    return led.term != 0 && catalog_last_change(&n->catalog, 0) <= led.index;
}

bool node_export_last_begin(struct node *n)
{
    if (!has_led_last_change(n) || node_data_refusal(n) || member_copy_is_unchecked(n) ||
        node_awaits_restore(n))
        return false;
    n->snapshot->last_export_term = log_route_last_led(n).term;
    return true;
}

void node_export_last_cancel(struct node *n)
{
    n->snapshot->last_export_term = 0;
}

bool node_export_leads(const struct node *n, uint64_t term)
{
    if (n->snapshot->last_export_term != 0)
        return term == n->snapshot->last_export_term && has_led_last_change(n);
    if (n->phase != NODE_OPEN || n->view.role != RAFT_LEADER || n->view.hard.term != term)
        return false;
    return n->routed_index >= n->view.term_start_index && !node_data_refusal(n) &&
           !member_copy_is_unchecked(n);
}

struct node_export_position node_export_position(const struct node *n)
{
    const uint64_t last_term = n->snapshot->last_export_term;
    const uint64_t term = last_term != 0 ? last_term : n->view.hard.term;
    struct node_export_position p = {
        .leads = node_export_leads(n, term) && !may_await_restore(n),
        .index = n->routed_index,
        .term_start_index = n->view.term_start_index,
        .proposed_bytes = load_pace_proposed_bytes(n),
        .cluster_id = n->cluster_id,
        .start_id = n->start_id,
        .conf_index = n->view.conf_index,
        .idle = read_index_idle(n),
        .term = term,
    };
    if (p.leads)
        memcpy(p.former, node_conf(n)->former, sizeof(p.former));
    return p;
}

void node_export_members(const struct node *n, struct wire_conf *out)
{
    *out = *node_conf(n);
}

bool node_export_confirm(struct node *n, uint64_t since_ns)
{
    if (n->snapshot->last_export_term != 0)
        return true;
    return read_index_confirm_leader(n, since_ns);
}

uint64_t node_export_tag(const struct node *n, struct slice text)
{
    const struct peer_secrets *secrets = n->config.peers.secrets;

    return secrets && secrets->count > 0 ? peer_secret_tag(&secrets->at[0], text) : 0;
}

bool node_export_tag_is_valid(const struct node *n, struct slice text, uint64_t tag)
{
    const struct peer_secrets *secrets = n->config.peers.secrets;

    for (uint32_t i = 0; tag != 0 && secrets && i < secrets->count; i++)
        if (peer_secret_tag(&secrets->at[i], text) == tag)
            return true;
    return false;
}

static struct node_export *part_begin(struct node_export *x, node_export_fn *done, void *ctx)
{
    ASSERT(!x->done);
    ASSERT(!x->reader.busy);
    ASSERT(!x->task.queued);
    x->done = done;
    x->ctx = ctx;
    buf_init(&x->bytes, NODE_EXPORT_PART_MAX);
    x->part = (struct node_export_part){.rc = 0};
    return x;
}

/* The callback may start the next part, so it gets copies. */
static void part_end(struct node_export *x, int rc)
{
    node_export_fn *done = x->done;
    struct node_export_part part = x->part;
    struct buf bytes = x->bytes;

    ASSERT(!x->reader.busy);
    ASSERT(!x->task.queued);
    ASSERT(x->reader.count == 0);
    buf_init(&x->bytes, 0);
    x->done = NULL;
    part.rc = rc ? rc : bytes.failed;
    part.bytes = &bytes;
    if (done)
        done(x->ctx, &part);
    buf_fini(&bytes);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void entry_put(struct node_export *x, uint64_t index, const struct log_entry *e)
{
    const struct slice payload = slice_of(e->payload, e->len);
    uint8_t head[NODE_EXPORT_ENTRY_HEAD];

    ASSERT(x->part.index == 0 || index == x->part.index + 1);
    put_u64(head, index);
    put_u64(head + 8, e->term);
    put_u32(head + 16, e->kind);
    put_u32(head + 20, e->len);
    (void)buf_append(&x->bytes, head, sizeof(head));
    (void)buf_append_slice(&x->bytes, payload);
    x->part.index = index;
    const int64_t wall_ns = e->kind == RAFT_ENTRY_NORMAL ? wire_cmd_wall_ns(payload) : 0;
    if (wall_ns > x->part.latest_ns)
        x->part.latest_ns = wall_ns;
    if (wall_ns > 0 && (x->part.earliest_ns == 0 || wall_ns < x->part.earliest_ns))
        x->part.earliest_ns = wall_ns;
}

static void entries_read(struct log_reader *l)
{
    struct node_export *x = LIST_ENTRY(l, struct node_export, reader);
    int rc = l->rc == 0 && l->count == 0 ? ERR_NOT_FOUND : l->rc;

    for (uint32_t i = 0; i < l->count; i++)
        entry_put(x, l->first + i, l->entries[i]);
    log_reader_free(l);
    part_end(x, rc);
}

static void entries_get(struct node *n, struct node_export *x, uint64_t first, uint64_t last)
{
    const uint64_t cached = log_cache_first_index(n);

    ASSERT(first <= last);
    if (node_resets_log(n)) {
        part_end(x, ERR_NOT_FOUND);
        return;
    }
    if (last - first >= PART_ENTRIES)
        last = first + PART_ENTRIES - 1;
    if (first < cached) { /* the disk is only known to be current before the cache */
        uint64_t end = last < cached ? last + 1 : cached;
        x->reader.done = entries_read;
        log_reader_start(&x->reader, n, first, (uint32_t)(end - first), PART_BYTES);
        return;
    }
    for (uint64_t i = first; i <= last; i++) {
        const struct log_entry *e = log_cache_get(n, i);
        /* A large entry is alone in its part, which must fit into a frame. */
        if (!e || (i > first && buf_len(&x->bytes) + e->len > PART_BYTES))
            break;
        entry_put(x, i, e);
    }
    part_end(x, x->part.index ? 0 : ERR_NOT_FOUND);
}

void node_export_entries(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx)
{
    entries_get(n, part_begin(&n->snapshot->segment, done, ctx), first, last);
}

void node_export_history(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx)
{
    n->snapshot->history.reader.optional = true;
    entries_get(n, part_begin(&n->snapshot->history, done, ctx), first, last);
}

void node_export_serve(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                       void *ctx)
{
    n->snapshot->served.reader.optional = true;
    entries_get(n, part_begin(&n->snapshot->served, done, ctx), first, last);
}

void node_export_history_cancel(struct node *n)
{
    n->snapshot->history.done = NULL;
}

uint64_t node_export_first_index(const struct node *n)
{
    uint64_t stored = log_writer_stat(n)->first_index;

    return stored > 0 && stored <= n->view.snapshot_index ? stored : n->view.snapshot_index + 1;
}

void node_export_pace(struct node *n, uint64_t archived_bytes, bool (*hurry)(void *ctx), void *ctx)
{
    load_pace_note_archive(n, archived_bytes, n->snapshot->segment.keep_bytes, hurry, ctx);
}

void node_export_keep(struct node *n, uint64_t index, uint64_t bytes_max)
{
    n->snapshot->segment.keep_index = index;
    n->snapshot->segment.keep_bytes = bytes_max;
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

void node_export_close(struct database *d)
{
    snapshot_source_end(d->snapshot->export);
    d->snapshot->export = NULL;
}

static uint64_t parent_choose(const struct snapshot_store *stored,
                              const struct node_export_source *s)
{
    const uint64_t all_bytes = snapshot_bytes_since(stored, 0);

    for (const struct node_export_parent *p = s->parents; p < s->parents + NODE_EXPORT_PARENTS;
         p++) {
        const uint64_t bytes = snapshot_bytes_since(stored, p->index);
        if (bytes <= all_bytes / 2 && p->chain_bytes <= 2 * all_bytes - bytes)
            return p->index;
    }
    return 0;
}

static int source_begin(struct node_export *x, struct database *d)
{
    const struct node_export_passed *p = &x->source.passed;
    struct snapshot_store *stored = d->snapshot->stored.store;

    node_export_close(d);
    x->read_bytes = 0;
    x->all_bytes = snapshot_bytes_since(stored, 0);
    if (p->page_count != 0 &&
        (p->is_required || snapshot_bytes_since(stored, p->start_index) <= x->all_bytes / 2)) {
        x->parent_index = p->parent_index;
        x->is_resumed = true;
        const int rc = snapshot_source_begin_since(stored, p->parent_index, &d->snapshot->export);
        if (rc != 0 || snapshot_source_resume(d->snapshot->export, p->start_index, p->page_count))
            return rc;
        node_export_close(d);
    }
    if (p->is_required)
        return ERR_CANCELED;
    x->parent_index = parent_choose(stored, &x->source);
    x->is_resumed = false;
    return snapshot_source_begin_since(stored, x->parent_index, &d->snapshot->export);
}

static void chunk_run(struct snapshot_task *t)
{
    struct node_export *x = LIST_ENTRY(t, struct node_export, task);
    struct database_snapshots *s = t->database->snapshot;

    if (x->source.restart)
        t->rc = source_begin(x, t->database);
    else if (!s->export) /* the database was closed meanwhile */
        t->rc = ERR_CANCELED;
    if (t->rc == 0)
        t->rc = snapshot_source_next(s->export, min_u64(PART_BYTES, x->source.chunk_bytes_max),
                                     &x->bytes, &x->part.last, &t->why);
    x->part.index = snapshot_store_now(s->stored.store)->index;
    x->part.parent_index = x->parent_index;
    x->part.is_resumed = x->is_resumed;
    x->part.page_count = t->rc ? 0 : snapshot_source_passed(s->export);
    x->read_bytes += buf_len(&x->bytes);
    if (t->rc || x->part.last)
        node_export_close(t->database);
}

static void chunk_done(struct snapshot_task *t)
{
    struct database *d = t->database;
    struct node_export *x = LIST_ENTRY(t, struct node_export, task);

    x->rounds = x->read_bytes / (x->all_bytes + PART_BYTES);
    if (t->rc || x->part.last)
        x->until_ns = 0;
    if (t->rc == ERR_CORRUPT && d->phase == NODE_OPEN)
        repair_on_damage(d, t->why.text);
    part_end(x, t->rc == 0 && buf_len(&x->bytes) == 0 ? ERR_BUSY : t->rc);
}

/* Returns 0 if the stored snapshot can be read and includes the index. Otherwise works towards that. */
static int snapshot_prepare(struct database *d, uint64_t index)
{
    const uint64_t wait_ns = d->snapshot->stored.write_wait_ns;

    if (d->snapshot->repair.active)
        return ERR_CORRUPT;
    if (wait_ns != 0)
        return env_now_ns(d->env) - wait_ns < WRITE_WAIT_MS * ENV_MS_NS ? ERR_BUSY : ERR_TIMEOUT;
    if (d->applied_index < index) /* the last entries may belong to other databases */
        log_route_skip(d);
    if (d->state.complete_index < index)
        return d->obstacle.text[0] ? ERR_NOT_READY : ERR_BUSY;
    if (d->stored.index >= index)
        return 0;
    /* A snapshot that would have been recent enough has ended without being stored. */
    const bool failed = snapshot_take_has_failed(d, index);
    snapshot_take_request(d);
    return failed ? ERR_NOT_READY : ERR_BUSY;
}

void node_export_database(struct node *n, const struct node_export_source *source,
                          node_export_fn *done, void *ctx)
{
    struct node_export *x = part_begin(&n->snapshot->image, done, ctx);
    struct catalog_record *record = catalog_find_id(&n->catalog, source->database_id);
    const uint64_t now_ns = env_now_ns(n->env);

    if (!record) {
        part_end(x, ERR_NO_DATABASE);
        return;
    }
    struct database_slot *s = database_slot_want(n, record);
    struct database *d = s->database;
    int rc = now_ns < s->not_before_ns ? ERR_NOT_READY : ERR_BUSY;
    s->for_transfer = true;
    /* Also if it is not open yet: it could be opened and closed again between two calls. */
    x->until_ns = now_ns + KEEP_OPEN_MS * ENV_MS_NS;
    if (d && d->phase == NODE_OPEN)
        rc = snapshot_prepare(d, source->index);
    if (source->restart)
        x->rounds = 0;
    x->source = *source;
    if (rc == 0)
        snapshot_tasks_submit(d, &x->task, ENV_LANE_READ, chunk_run, chunk_done);
    else
        part_end(x, rc);
}

int node_export_db_state(struct slice state, struct slice *db_state)
{
    struct snapshot_state decoded;
    const int rc = snapshot_state_decode(state, &decoded);

    *db_state = decoded.db_state;
    return rc;
}

void node_export_cancel(struct node *n)
{
    n->snapshot->image.done = n->snapshot->segment.done = NULL;
    node_export_pace(n, 0, NULL, NULL);
}

bool node_export_uses(const struct database *d)
{
    const struct node_export *x = &d->node->snapshot->image;

    return x->source.database_id == d->id && env_now_ns(d->env) < x->until_ns;
}

uint64_t node_export_rounds(const struct database *d)
{
    return node_export_uses(d) ? d->node->snapshot->image.rounds : 0;
}

/* A task that has not begun would never end. */
void node_export_stop(struct database *d)
{
    struct node_export *x = &d->node->snapshot->image;

    if (!x->task.queued || x->task.database != d || d->snapshot->stored.running == &x->task)
        return;
    list_remove(&x->task.link);
    x->task.queued = false;
    part_end(x, ERR_BUSY);
}
