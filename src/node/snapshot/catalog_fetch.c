/* catalog_fetch.c — catches up when the leader has deleted entries that this node lacks. Raft's snapshot
 * consists of the catalog and the snapshots of all its databases.
 *
 *   offer ─► fetch the catalog, and a position in the leader's log: the target
 *   ─► for each database that lacks entries up to there: fetch its snapshot
 *   ─► store the catalog with the target as its saved index ─► delete the log ─► notify Raft
 *
 * So Raft learns of the snapshot only when all databases contain its entries durably. Databases can be
 * ahead of the log, also after a crash; they skip the entries that they contain.
 *
 * A database that the senders cannot provide does not delay the others for long: it becomes damaged
 * here, and repair.c continues to ask for it.
 *
 *   request:  u64 index of the requester's catalog, u64 target that it prefers
 *   reply:    u64 term of the sender, u64 count, (u64 id, u64 index) …, position, catalog
 *
 * The list has the databases whose stored snapshot is older than both their last entry and the target.
 * It still has all their entries up to the target, so the sender need not take another one. */
#include "snapshot_module_int.h"
#include <rq/util/endian.h>

enum { ASK_MS = 2000, AGAIN_MS = 200, LOG_MS = 10 * 1000 };
enum { DAMAGE_AGAIN_MS = 2000, DAMAGE_WAIT_MS = 30 * 1000 };
enum { PAIR_BYTES = 2 * sizeof(uint64_t) };

static const struct machine_state fetch_states[] = {
    [FETCH_IDLE] = {"idle", TO(FETCH_CATALOG)},
    [FETCH_CATALOG] = {"catalog", TO(FETCH_CATALOG) | TO(FETCH_DATABASES) | TO(FETCH_IDLE)},
    [FETCH_DATABASES] = {"databases", TO(FETCH_CATALOG) | TO(FETCH_DATABASES) | TO(FETCH_STORE) |
                                          TO(FETCH_IDLE)},
    [FETCH_STORE] = {"store", TO(FETCH_RESET_LOG) | TO(FETCH_IDLE)},
    [FETCH_RESET_LOG] = {"reset_log", TO(FETCH_IDLE)},
};
static const struct machine fetch_machine = MACHINE("catalog fetch", fetch_states);

static void step_set(struct node *n, enum fetch_step step)
{
    machine_check(&fetch_machine, n->fetch_step, step);
    ASSERT(step < FETCH_STORE || n->catalog.index >= n->snapshot->fetch.target.index);
    n->fetch_step = step;
}

void catalog_fetch_on_offer(struct node *n, raft_id from, uint64_t index)
{
    struct catalog_fetch *f = &n->snapshot->fetch;

    PROBE(OFFER_DURING_INSTALL, n->fetch_step >= FETCH_STORE);
    /* A new leader may need this node for a quorum before it can reach the target of the old one. */
    const bool has_new_leader = n->fetch_step < FETCH_STORE && from != f->from;
    if (n->fetch_step != FETCH_IDLE && !has_new_leader)
        return;
    step_set(n, FETCH_CATALOG);
    *f = (struct catalog_fetch){.from = from,
                                .installs = n->counters.installs,
                                .offered_index = index,
                                .logged_ns = env_now_ns(n->env)};
    n->events->databases_changed(n);
}

bool catalog_fetch_is_reversible(const struct node *n)
{
    const struct catalog_fetch *f = &n->snapshot->fetch;

    return (n->fetch_step == FETCH_CATALOG || n->fetch_step == FETCH_DATABASES) &&
           f->installs == n->counters.installs;
}

/* ---- sending the catalog --------------------------------------------------------------------- */

static void pair_put(struct buf *out, uint64_t first, uint64_t second)
{
    uint8_t pair[PAIR_BYTES];

    put_u64(pair, first);
    put_u64(pair + sizeof(first), second);
    (void)buf_append(out, pair, sizeof(pair));
}

static bool has_older_snapshot(const struct wire_database *d, uint64_t target)
{
    return d->local.stored_index < min_u64(d->last_index, target);
}

static int reply_encode(const struct node *n, uint64_t since, uint64_t target, struct buf *out)
{
    struct catalog_position position;
    uint64_t count = 0;

    for (uint32_t i = 0; i < n->catalog.count; i++)
        count += has_older_snapshot(&n->catalog.by_id[i]->database, target);
    pair_put(out, n->view.hard.term, count);
    for (uint32_t i = 0; i < n->catalog.count; i++) {
        const struct wire_database *d = &n->catalog.by_id[i]->database;
        if (has_older_snapshot(d, target))
            pair_put(out, d->id, d->local.stored_index);
    }
    catalog_save_position(n, target, &position);
    const int rc = catalog_position_put(out, &position);
    return rc ? rc : catalog_encode(&n->catalog, since, out);
}

static void catalog_send(struct node *n, const struct peer_conns_entry *to, uint64_t since,
                         uint64_t preferred)
{
    uint64_t target = min_u64(n->saved.index, n->routed_index);

    if (preferred >= n->view.snapshot_index && preferred < target)
        target = preferred;
    if (target == 0 || raft_driver_is_shut_down(n))
        return;
    struct buf *out = peer_frame_begin(n->peers, to->conn, WIRE_CATALOG_RES, 0);
    if (!out)
        return;
    const size_t before = buf_len(out);
    if (reply_encode(n, since, target, out) == 0)
        n->counters.snapshot_send.bytes += buf_len(out) - before;
    n->snapshot->catch_up.receiver = to->id;
    n->snapshot->catch_up.sent_index = target;
    (void)peer_frame_send(n->peers, to->conn);
}

/* ---- receiving the catalog ------------------------------------------------------------------- */

/* Returns the target that needs the fewest further transfers. A long transfer ends with a newer snapshot
 * than was asked for, and the leader may then offer a snapshot again. */
static uint64_t preferred_target(const struct node *n)
{
    const struct catalog_fetch *f = &n->snapshot->fetch;
    uint64_t index = 0;

    if (n->fetch_step == FETCH_DATABASES)
        return f->target.index;
    for (uint32_t i = 0; i < n->catalog.count; i++)
        index = max_u64(index, n->catalog.by_id[i]->database.local.stored_index);
    return index;
}

/* Also after a failed transfer, because its database may have been dropped. */
static void catalog_ask(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot->fetch;
    const uint64_t now_ns = env_now_ns(n->env);
    const bool is_needed =
        n->fetch_step == FETCH_CATALOG || f->failures != n->counters.snapshot_receive.failed;
    uint8_t body[PAIR_BYTES];

    if (!is_needed || now_ns < f->ask_ns)
        return;
    put_u64(body, n->catalog.index);
    put_u64(body + sizeof(uint64_t), preferred_target(n));
    if (peer_send(n->peers, peer_conns_to(n, f->from), WIRE_CATALOG_REQ, 0,
                  slice_of(body, sizeof(body))) == 0)
        f->ask_ns = now_ns + ASK_MS * ENV_MS_NS;
}

struct reply {
    uint64_t sender_term;
    struct slice older; /* the list */
    struct catalog_position target;
    struct slice catalog;
};

static int reply_decode(struct slice body, struct reply *r)
{
    if (body.len < PAIR_BYTES)
        return ERR_PROTOCOL;
    const uint64_t count = get_u64(body.data + sizeof(uint64_t));
    if (count >= body.len / PAIR_BYTES)
        return ERR_PROTOCOL;
    r->sender_term = get_u64(body.data);
    r->older = slice_of(body.data + PAIR_BYTES, count * PAIR_BYTES);
    r->catalog = slice_of(r->older.data + r->older.len, body.len - PAIR_BYTES - r->older.len);
    if (catalog_position_take(&r->catalog, &r->target) != 0 || r->target.term > r->sender_term)
        return ERR_PROTOCOL;
    return 0;
}

/* Notes in each record which snapshot has all entries of its database up to the target. */
static void fetch_indexes_set(struct catalog *c, const struct reply *reply)
{
    for (uint32_t i = 0; i < c->count; i++) {
        struct catalog_record *r = c->by_id[i];
        const bool exists = r->database.id <= reply->target.index;
        r->fetch_index = exists ? min_u64(r->database.last_index, reply->target.index) : 0;
    }
    for (size_t at = 0; at < reply->older.len; at += PAIR_BYTES) {
        const uint8_t *pair = reply->older.data + at;
        struct catalog_record *r = catalog_find_id(c, get_u64(pair));
        if (r)
            r->fetch_index = min_u64(r->fetch_index, get_u64(pair + sizeof(uint64_t)));
    }
}

static int catalog_receive(struct node *n, struct slice body)
{
    struct catalog_fetch *f = &n->snapshot->fetch;
    struct reply reply;

    /* Shortly after a recovery, its configuration is still that of the former cluster. */
    if (reply_decode(body, &reply) != 0)
        return ERR_PROTOCOL;
    if (reply.target.conf.version > n->config.replication.versions.max)
        return ERR_VERSION;
    /* This node could still be elected in a term before the target was committed. */
    if (reply.sender_term > n->view.hard.term)
        return 0;
    if (catalog_merge(&n->catalog, reply.catalog, false) != 0 ||
        n->catalog.index < reply.target.index)
        return ERR_PROTOCOL;
    PROBE(CATALOG_FETCHED, true);
    fetch_indexes_set(&n->catalog, &reply);
    step_set(n, FETCH_DATABASES);
    f->target = reply.target;
    f->next_id = 0;
    f->failures = n->counters.snapshot_receive.failed;
    if (f->target.index > n->snapshot->catalog.origin.index)
        n->snapshot->catalog.origin = (struct catalog_origin){f->target.index, f->target.term};
    /* Before a crash, this node may have opened a database that neither catalog has. */
    n->snapshot->catalog.has_dropped = true;
    n->catalog_is_changed = true;
    return 0;
}

void catalog_fetch_on_frame(struct node *n, const struct peer_conns_entry *from,
                            const struct wire_frame *frame)
{
    const struct catalog_fetch *f = &n->snapshot->fetch;
    const struct slice body = frame->body;

    if (frame->kind == WIRE_CATALOG_REQ) {
        if (body.len == PAIR_BYTES)
            catalog_send(n, from, get_u64(body.data), get_u64(body.data + sizeof(uint64_t)));
    } else if ((n->fetch_step == FETCH_CATALOG || n->fetch_step == FETCH_DATABASES) &&
               from->id == f->from) {
        n->counters.snapshot_receive.bytes += body.len;
        const int rc = catalog_receive(n, body);
        if (rc)
            env_warn(n->env, "snapshot", "the received catalog of databases %s",
                     rc == ERR_VERSION ? "needs a newer release" : "is malformed");
        n->events->databases_changed(n);
    }
}

/* ---- the databases --------------------------------------------------------------------------- */

/* The record then demands a snapshot that the files do not have, so a restart also finds the damage. */
static void database_give_up(struct database *d, uint64_t index)
{
    struct database_slot *s = d->slot;

    if (snapshot_receive_is_active(d) || database_gate_has(d, USER_APPLY | USER_LOG_READ) ||
        d->snapshot->install.step != INSTALL_IDLE || d->snapshot->replace.step != REPLACE_IDLE ||
        repair_must_stop_node(d))
        return;
    d->node->counters.databases.postponed++;
    probe_repair(PROBE_REPAIR_POSTPONED, d->id);
    (void)d->events->damaged(d, "it is out of date, and no member has sent an intact copy");
    d->snapshot->repair.sender_damaged = false;
    s->record->database.local.stored_index = d->least_index = index;
    s->unsaved_index = s->routed_index > index ? index + 1 : 0;
    database_slot_trim(s, index);
}

/* After a failed transfer from the leader, another member is asked: a long write delays only the
 * leader's snapshot. */
static raft_id source_choose(const struct database *d)
{
    struct node *n = d->node;
    const struct wire_conf *conf = node_conf(n);
    const raft_id leader = n->snapshot->fetch.from;

    if (d->snapshot->receiver.failure == RECEIVE_NO_FAILURE ||
        d->snapshot->receiver.from != leader || !conf)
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
    const bool is_usable = !d->snapshot->repair.exclusive;
    const struct snapshot_receiver *receiver = &d->snapshot->receiver;
    struct catalog_fetch *f = &d->node->snapshot->fetch;
    const uint64_t now_ns = env_now_ns(d->env);
    const bool met_damage = receiver->failure == RECEIVE_SENDER_DAMAGED;
    const uint64_t again_ms = met_damage ? DAMAGE_AGAIN_MS : AGAIN_MS;

    if (met_damage && f->damage_ns == 0)
        f->damage_ns = now_ns;
    const bool delays_others = node_is_shared(d->node) && met_damage &&
                               now_ns - f->damage_ns >= DAMAGE_WAIT_MS * ENV_MS_NS;
    /* A repair needs the applied index. The leader may be unable to reach it without this node. */
    const bool needs_newer = !is_usable && d->applied_index > index;
    const bool is_applying = is_usable && !database_slot_is_empty(d->slot) &&
                             !d->obstacle.text[0] && d->access != ACCESS_STALLED;
    if (is_usable && d->state.complete_index >= index) {
        (void)snapshot_take_demand(d);
    } else if (needs_newer || delays_others) {
        database_give_up(d, index);
    } else if (!is_applying && now_ns - receiver->began_ns >= again_ms * ENV_MS_NS) {
        snapshot_receive_start(d, source_choose(d),
                               is_usable ? max_u64(index, d->applied_index + 1) : index);
    }
}

/* Returns true if all have their entries. */
static bool databases_fetch(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot->fetch;
    const uint32_t first = catalog_seek_id(&n->catalog, f->next_id);
    const uint32_t parallel = catalog_fetch_is_reversible(n) ? 1 : NODE_PARALLEL_DATABASES;
    uint32_t lacking = 0;

    ASSERT(n->catalog.index >= f->target.index);
    for (uint32_t i = first; i < n->catalog.count && lacking < parallel; i++) {
        struct catalog_record *r = n->catalog.by_id[i];
        if (r->database.local.stored_index >= r->fetch_index) {
            if (lacking == 0)
                f->next_id = r->database.id + 1;
            continue;
        }
        struct database_slot *s = database_slot_want(n, r);
        struct database *d = s->database;
        s->for_transfer = true;
        lacking++;
        if (d && d->phase == NODE_OPEN)
            database_fetch(d, r->fetch_index);
    }
    if (env_now_ns(n->env) - f->logged_ns >= LOG_MS * ENV_MS_NS) {
        f->logged_ns = env_now_ns(n->env);
        env_log(n->env, "snapshot", "%u of %u databases are up to date", first, n->catalog.count);
    }
    return lacking == 0;
}

/* ---- the log and Raft ------------------------------------------------------------------------ */

static void raft_notify(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot->fetch;
    const struct catalog_position *target = &f->target;
    struct raft_conf conf;
    struct raft_in in = {
        .kind = RAFT_IN_SNAPSHOT,
        .u.snapshot = {
            .index = target->index, .term = target->term, .conf = &conf, .installed = true}};

    step_set(n, FETCH_IDLE);
    if (raft_driver_is_shut_down(n)) /* the next start finds the catalog */
        return;
    wire_conf_to_raft(&target->conf, n->id, n->store_id, &conf);
    log_route_on_installed(n, target->index, target->term);
    if (raft_driver_step(n, &in) != 0)
        env_halt(n->env, "the snapshot that was received contradicts the log");
}

void catalog_fetch_on_log_reset(struct node *n)
{
    const struct catalog_position *target = &n->snapshot->fetch.target;

    ASSERT(n->fetch_step == FETCH_RESET_LOG);
    if (n->phase != NODE_OPEN || raft_driver_is_shut_down(n)) /* Raft takes no further step */
        return;
    replication_log_restart(n, target->index, target->conf_index, &target->conf);
    raft_notify(n);
}

/* Raft paper, figure 13: entries after an entry that log and snapshot have in common are kept. */
static void log_replace(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot->fetch;

    if (f->target.index <= n->committed_index ||
        raft_term_at(node_raft(n), f->target.index) == f->target.term) {
        raft_notify(n);
        return;
    }
    step_set(n, FETCH_RESET_LOG);
    log_writer_reset(n, f->target.index, f->target.term);
}

/* Returns true if another leader has sent the missing entries from its log. */
static bool is_needless(const struct node *n)
{
    const struct catalog_fetch *f = &n->snapshot->fetch;

    return n->committed_index >=
           (n->fetch_step == FETCH_CATALOG ? f->offered_index : f->target.index);
}

void catalog_fetch_progress(struct node *n)
{
    struct catalog_fetch *f = &n->snapshot->fetch;

    if (n->fetch_step == FETCH_CATALOG || n->fetch_step == FETCH_DATABASES) {
        if (is_needless(n))
            step_set(n, FETCH_IDLE);
        else
            catalog_ask(n);
    }
    if (n->fetch_step == FETCH_DATABASES && databases_fetch(n)) {
        step_set(n, FETCH_STORE);
        catalog_save_demand(n, f->target.index);
    }
    if (n->fetch_step == FETCH_STORE && n->snapshot->catalog.durable_index >= f->target.index)
        log_replace(n);
}
