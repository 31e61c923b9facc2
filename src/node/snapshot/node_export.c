/* node_export.c — passes applied log entries and the stored snapshot to the log archive, in parts.
 * Neither delays the node: entries are read as for a follower that is behind, and the snapshot as
 * for a transfer to another member. */
#include "node_int.h"
#include <rq/node/identity.h>
#include <rq/util/endian.h>

enum { PART_BYTES = 512 * 1024, PART_ENTRIES = 4096, KEEP_OPEN_MS = 5000 };
/* A write cannot pause within one instruction of SQLite. After this time, the backup continues with
 * the other databases. */
enum { WRITE_WAIT_MS = 5000 };

/* A restore loads `default` last. */
static bool is_only_restored(const struct node *n)
{
    const struct db_state *state = &n->default_db->apply.state;

    return db_state_is_only_restored(state) && n->catalog.changed_index <= state->origin_index;
}

struct node_export_position node_export_position(const struct node *n)
{
    struct node_export_position p = {
        .leads = n->phase == NODE_OPEN && n->view.role == RAFT_LEADER &&
                 n->default_db->applied_index >= n->view.term_start_index &&
                 !n->default_db->snapshot.repair.active && !node_former_is_pending(n) &&
                 !node_awaits_restore(n) && !is_only_restored(n) && !node_data_refusal(n) &&
                 !member_copy_is_unchecked(n),
        .routed_index = n->routed_index,
        .term_start_index = n->view.term_start_index,
        .proposed_bytes = n->space.archive.proposed_bytes,
        .cluster_id = n->cluster_id,
        .idle = n->read.index.idle,
        .term = n->view.hard.term,
        .index = min_u64(database_current_index(n->default_db), n->routed_index),
        .checksum = n->default_db->apply.state.checksum,
    };
    if (p.leads)
        memcpy(p.former, node_conf(n)->former, sizeof(p.former));
    return p;
}

void node_export_confirm_idle(struct node *n)
{
    if (node_export_position(n).leads)
        read_index_confirm_idle(n);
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
    if (e->kind == RAFT_ENTRY_NORMAL && wire_cmd_wall_ns(payload) > x->part.wall_ns)
        x->part.wall_ns = wire_cmd_wall_ns(payload);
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
    const struct entry_cache *cache = &n->replication.cache;

    ASSERT(first <= last);
    if (node_resets_log(n)) {
        part_end(x, ERR_NOT_FOUND);
        return;
    }
    if (last - first >= PART_ENTRIES)
        last = first + PART_ENTRIES - 1;
    if (first < cache->first) { /* the disk is only known to be current before the cache */
        uint64_t end = last < cache->first ? last + 1 : cache->first;
        x->reader.done = entries_read;
        log_reader_start(&x->reader, n, first, (uint32_t)(end - first), PART_BYTES);
        return;
    }
    for (uint64_t i = first; i <= last && buf_len(&x->bytes) < PART_BYTES; i++) {
        const struct log_entry *e = entry_cache_get(cache, i);
        if (!e)
            break;
        entry_put(x, i, e);
    }
    part_end(x, x->part.index ? 0 : ERR_NOT_FOUND);
}

void node_export_entries(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx)
{
    entries_get(n, part_begin(&n->snapshot.segment, done, ctx), first, last);
}

void node_export_history(struct node *n, uint64_t first, uint64_t last, node_export_fn *done,
                         void *ctx)
{
    n->snapshot.history.reader.optional = true;
    entries_get(n, part_begin(&n->snapshot.history, done, ctx), first, last);
}

void node_export_history_cancel(struct node *n)
{
    n->snapshot.history.done = NULL;
}

uint64_t node_export_first_index(const struct node *n)
{
    uint64_t stored = n->replication.log.stat.first_index;

    return stored > 0 && stored <= n->view.snapshot_index ? stored : n->view.snapshot_index + 1;
}

void node_export_pace(struct node *n, uint64_t archived_bytes, bool (*hurry)(void *ctx), void *ctx)
{
    struct archive_pace *pace = &n->space.archive;

    ASSERT(archived_bytes <= pace->proposed_bytes);
    pace->archived_bytes = archived_bytes;
    pace->keep_bytes = n->snapshot.exported.keep_bytes;
    pace->hurry = hurry;
    pace->hurry_ctx = ctx;
}

void node_export_keep(struct node *n, uint64_t index, uint64_t bytes_max)
{
    n->snapshot.exported.keep_index = index;
    n->snapshot.exported.keep_bytes = bytes_max;
}

/* ---- the snapshot ---------------------------------------------------------------------------- */

static void send_end(struct snapshot_source **send)
{
    snapshot_source_end(*send);
    *send = NULL;
}

static void chunk_run(struct snapshot_task *t)
{
    struct node_export *x = LIST_ENTRY(t, struct node_export, task);
    struct snapshot_store *stored = t->database->snapshot.stored.store;

    if (x->restart) {
        send_end(x->send);
        t->rc = snapshot_source_begin(stored, x->send);
    } else if (!*x->send) { /* the database was closed meanwhile */
        t->rc = ERR_CANCELED;
    }
    if (t->rc == 0)
        t->rc = snapshot_source_next(*x->send, PART_BYTES, &x->bytes, &x->part.last, &t->why);
    x->part.index = snapshot_store_now(stored)->index;
    if (t->rc || x->part.last)
        send_end(x->send);
}

static void chunk_done(struct snapshot_task *t)
{
    struct database *d = t->database;
    struct node_export *x = LIST_ENTRY(t, struct node_export, task);
    int64_t now_ns = env_wall_ns(d->env), entry_ns = d->apply.state.entry_wall_ns;

    ASSERT(!x->part.last || !*x->send);
    if (!*x->send)
        d->snapshot.export_until_ns[x->send - d->snapshot.exports] = 0;
    if (t->rc == ERR_CORRUPT && d->phase == NODE_OPEN)
        repair_on_damage(d, t->why.text);
    x->part.wall_ns = now_ns > entry_ns ? now_ns : entry_ns;
    part_end(x, t->rc == 0 && buf_len(&x->bytes) == 0 ? ERR_BUSY : t->rc);
}

static void chunk_get(struct database *d, struct node_export *x, const struct node_export_source *s)
{
    if (d->applied_index < s->index) { /* the last entries may belong to other databases */
        log_route_skip(d);
        part_end(x, ERR_BUSY);
        return;
    }
    if (d->snapshot.stored.index < s->index) {
        /* A snapshot that would have been recent enough has ended without being stored. */
        bool failed = d->snapshot.take.step == SNAPSHOT_IDLE && d->snapshot.take.index >= s->index;
        snapshot_take_request(d);
        part_end(x, failed ? ERR_NOT_READY : ERR_BUSY);
        return;
    }
    x->restart = s->restart;
    x->send = &d->snapshot.exports[s->reader];
    snapshot_tasks_submit(d, &x->task, ENV_LANE_READ, chunk_run, chunk_done);
}

void node_export_snapshot(struct node *n, uint64_t index, bool restart, node_export_fn *done,
                          void *ctx)
{
    const struct node_export_source source = {.index = index, .restart = restart};

    chunk_get(n->default_db, part_begin(&n->snapshot.exported, done, ctx), &source);
}

void node_export_database(struct node *n, const struct node_export_source *source,
                          node_export_fn *done, void *ctx)
{
    struct node_export *x = part_begin(&n->snapshot.named[source->reader], done, ctx);
    struct catalog_record *record = catalog_find_id(&n->catalog, source->database_id);
    const uint64_t now_ns = env_now_ns(n->env);

    if (!record) {
        part_end(x, ERR_NO_DATABASE);
        return;
    }
    struct database_slot *s = database_slot_want(n, record);
    struct database *d = s->database;
    s->for_transfer = true;
    if (d)
        d->snapshot.export_until_ns[source->reader] = now_ns + KEEP_OPEN_MS * ENV_MS_NS;
    if (!d || d->phase != NODE_OPEN)
        part_end(x, now_ns < s->not_before_ns ? ERR_NOT_READY : ERR_BUSY);
    else if (d->snapshot.repair.active)
        part_end(x, ERR_CORRUPT);
    else if (d->snapshot.stored.write_wait_ns)
        part_end(x, now_ns - d->snapshot.stored.write_wait_ns < WRITE_WAIT_MS * ENV_MS_NS
                        ? ERR_BUSY
                        : ERR_TIMEOUT);
    else if (d->apply.state.complete_index < source->index)
        part_end(x, ERR_BUSY);
    else
        chunk_get(d, x, source);
}

uint64_t node_export_first_database(struct slice state)
{
    return snapshot_state_first_database(state);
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
    n->snapshot.exported.done = n->snapshot.segment.done = NULL;
    for (unsigned i = 0; i < NODE_EXPORT_READERS; i++)
        n->snapshot.named[i].done = NULL;
    node_export_pace(n, 0, NULL, NULL);
}

bool node_export_uses(const struct database *d)
{
    for (unsigned i = 0; i < NODE_EXPORT_READERS; i++)
        if (env_now_ns(d->env) < d->snapshot.export_until_ns[i])
            return true;
    return false;
}

/* A task that has not begun would never end. */
void node_export_stop(struct database *d)
{
    for (unsigned i = 0; i < NODE_EXPORT_READERS; i++) {
        struct node_export *x = &d->node->snapshot.named[i];
        if (!x->task.queued || x->task.database != d || d->snapshot.stored.running == &x->task)
            continue;
        list_remove(&x->task.link);
        x->task.queued = false;
        part_end(x, ERR_BUSY);
    }
}

void node_export_close(struct database *d)
{
    for (unsigned i = 0; i < NODE_EXPORT_READERS; i++)
        send_end(&d->snapshot.exports[i]);
}
