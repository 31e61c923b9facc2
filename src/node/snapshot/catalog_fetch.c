/* catalog_fetch.c — brings the databases other than `default` up to date when the leader has deleted
 * entries that this node lacks.
 *
 *   the snapshot of `default` is received, with index D ─► fetch the catalog, as of D or later
 *   ─► for each database that has changed: fetch its snapshot ─► store the catalog
 *   ─► install the snapshot of `default`, which deletes the log
 *
 * So Raft learns of the snapshot only when all databases contain its entries durably. Until then some
 * are ahead of the log, also after a crash; they skip the entries that they contain.
 *
 * A database that the senders cannot provide does not prevent this for long: it becomes damaged here,
 * and repair.c continues to ask for it. */
#include "node_int.h"
#include <rq/util/endian.h>

enum { ASK_MS = 2000, AGAIN_MS = 200, LOG_MS = 10 * 1000 };
enum { DAMAGE_AGAIN_MS = 2000, DAMAGE_WAIT_MS = 30 * 1000 };

/* Returns true if no entry of another database is lost when a snapshot with this index is installed. */
static bool is_covered(const struct node *n, uint64_t index, uint64_t term)
{
    return index <= n->snapshot.catalog.durable_index || index <= n->view.snapshot_index ||
           (index <= n->view.durable_index && raft_term_at(n->replication.raft, index) == term);
}

bool catalog_fetch_begin(struct node *n, raft_id from, const struct snapshot_metadata *m)
{
    struct catalog_fetch *f = &n->snapshot.fetch;
    const uint64_t first_index = snapshot_state_first_database(m->state);

    ASSERT(f->index == 0);
    if (first_index == 0 || first_index > m->index)
        return false;
    atomic_store(&n->first_database_index, first_index);
    n->events->databases_changed(n);
    if (is_covered(n, m->index, m->term))
        return false;
    *f = (struct catalog_fetch){.index = m->index,
                                .term = m->term,
                                .from = from,
                                .fetched_index = f->fetched_index,
                                .logged_ns = env_now_ns(n->env)};
    return true;
}

bool catalog_fetch_cancel(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot.fetch;

    if (f->fetched_index >= f->index)
        return false;
    f->index = 0;
    return true;
}

/* ---- the catalog ----------------------------------------------------------------------------- */

/* Also after a failed transfer, because its database may have been dropped. */
static void catalog_ask(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot.fetch;
    const uint64_t now_ns = env_now_ns(n->env);
    uint8_t body[sizeof(uint64_t)];

    if (now_ns < f->ask_ns ||
        (n->catalog.index >= f->index && f->failures == n->counters.snapshot_receive.failed))
        return;
    put_u64(body, n->catalog.index);
    if (peer_send(n->peers, peer_conns_to(n, f->from), WIRE_CATALOG_REQ, 0,
                  slice_of(body, sizeof(body))))
        return;
    f->ask_ns = now_ns + ASK_MS * ENV_MS_NS;
    f->failures = n->counters.snapshot_receive.failed;
}

static void catalog_send(struct node *n, peer_conn c, uint64_t since)
{
    struct buf *out =
        n->catalog.first_index ? peer_frame_begin(n->peers, c, WIRE_CATALOG_RES, 0) : NULL;

    if (!out)
        return;
    const size_t before = buf_len(out);
    if (catalog_encode(&n->catalog, since, out) == 0)
        n->counters.snapshot_send.bytes += buf_len(out) - before;
    (void)peer_frame_send(n->peers, c);
}

void catalog_fetch_on_frame(struct node *n, const struct peer_conns_entry *from,
                            const struct wire_frame *frame)
{
    if (frame->kind == WIRE_CATALOG_REQ) {
        if (frame->body.len == sizeof(uint64_t))
            catalog_send(n, from->conn, get_u64(frame->body.data));
    } else if (n->snapshot.fetch.index && from->id == n->snapshot.fetch.from) {
        n->counters.snapshot_receive.bytes += frame->body.len;
        PROBE(CATALOG_FETCHED, true);
        if (catalog_merge(&n->catalog, frame->body, false))
            env_warn(n->env, "snapshot", "the received catalog of databases is malformed");
        n->snapshot.catalog.origin =
            (struct catalog_origin){n->snapshot.fetch.index, n->snapshot.fetch.term};
        /* Before a crash, this node may have opened a database that neither catalog has. */
        n->snapshot.catalog.has_dropped = true;
        n->route.changed = true;
        n->events->databases_changed(n);
    }
}

/* ---- the databases --------------------------------------------------------------------------- */

/* The record then demands a snapshot that the files do not have, so a restart also finds the damage. */
static void database_give_up(struct database *d, uint64_t index)
{
    struct database_slot *s = d->slot;

    if (d->snapshot.receiver.active || d->apply.busy || d->apply.load.busy ||
        d->snapshot.install.step != INSTALL_IDLE || d->snapshot.replace.step != REPLACE_IDLE)
        return;
    d->node->counters.databases.postponed++;
    probe_repair(PROBE_REPAIR_POSTPONED, d->id);
    (void)d->events->damaged(
        d, d->snapshot.receiver.met_stall
               ? "it is out of date, and the leader must first commit a large write"
               : "it is out of date, and no member has sent an intact copy");
    d->snapshot.repair.sender_damaged = false;
    s->record->database.local.stored_index = d->opening.least_index = index;
    s->unsaved_index = s->routed_index > index ? index + 1 : 0;
    database_slot_trim(s, index);
}

/* After a failed transfer from the leader, another member is asked: a long write delays only the
 * leader's snapshot. */
static raft_id source_choose(const struct database *d)
{
    struct node *n = d->node;
    const struct wire_conf *conf = node_conf(n);
    const raft_id leader = n->snapshot.fetch.from;

    if (!d->snapshot.receiver.over || d->snapshot.receiver.from != leader || !conf)
        return leader;
    const uint64_t first = (uint32_t)env_random_u64(n->env);
    for (uint32_t i = 0; i < conf->count; i++) {
        const raft_id id = conf->members[(first + i) % conf->count].id;
        if (id != n->id && id != leader && peer_conns_to(n, id))
            return id;
    }
    return leader;
}

/* Takes the next step towards a stored snapshot with this index. */
static void database_fetch(struct database *d, uint64_t index)
{
    const struct log_apply *a = &d->apply;
    const bool is_usable = !d->snapshot.repair.exclusive;
    const struct snapshot_receiver *receiver = &d->snapshot.receiver;
    struct catalog_fetch *f = &d->node->snapshot.fetch;
    const uint64_t now_ns = env_now_ns(d->env);
    const uint64_t again_ms = receiver->met_damage ? DAMAGE_AGAIN_MS : AGAIN_MS;

    if (receiver->met_damage && f->damage_ns == 0)
        f->damage_ns = now_ns;
    if (is_usable && a->state.complete_index >= index) {
        (void)catalog_save_snapshot(d);
    } else if (receiver->met_stall ||
               (receiver->met_damage && now_ns - f->damage_ns >= DAMAGE_WAIT_MS * ENV_MS_NS)) {
        database_give_up(d, index);
    } else if ((!is_usable || database_slot_is_empty(d->slot) || a->obstacle.text[0]) &&
               now_ns - receiver->began_ns >= again_ms * ENV_MS_NS) {
        snapshot_receive_start(d, source_choose(d),
                               index > d->applied_index ? index : d->applied_index + 1);
    }
}

/* Returns true if all have their entries. */
static bool databases_fetch(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot.fetch;
    const uint32_t first = catalog_seek_id(&n->catalog, f->next_id);
    uint32_t lacking = 0;

    ASSERT(n->catalog.index >= f->index);
    for (uint32_t i = first; i < n->catalog.count && lacking < NODE_PARALLEL_DATABASES; i++) {
        struct catalog_record *r = n->catalog.by_id[i];
        const uint64_t index =
            r->database.last_index < f->index ? r->database.last_index : f->index;
        if (r->database.id > f->index || r->database.local.stored_index >= index) {
            if (lacking == 0)
                f->next_id = r->database.id + 1;
            continue;
        }
        struct database_slot *s = database_slot_want(n, r);
        struct database *d = s->database;
        s->for_transfer = true;
        lacking++;
        if (d && d->phase == NODE_OPEN)
            database_fetch(d, index);
    }
    if (env_now_ns(n->env) - f->logged_ns >= LOG_MS * ENV_MS_NS) {
        f->logged_ns = env_now_ns(n->env);
        env_log(n->env, "snapshot", "%u of %u databases are up to date", first, n->catalog.count);
    }
    return lacking == 0;
}

bool catalog_fetch_progress(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot.fetch;

    if (f->index == 0)
        return false;
    if (is_covered(n, f->index, f->term)) {
        f->index = 0;
        return true;
    }
    if (n->view.leader != 0 && n->view.leader != n->id)
        f->from = n->view.leader;
    catalog_ask(n);
    if (f->fetched_index < f->index && n->catalog.index >= f->index && databases_fetch(n))
        f->fetched_index = f->index;
    if (f->fetched_index >= f->index)
        n->snapshot.catalog.demanded_index = f->fetched_index;
    return false;
}
