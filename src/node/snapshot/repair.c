/* repair.c — replaces the database of this node by that of another node if it is damaged.
 *
 *   damaged snapshot at the start, a page without its checksum, damage of a database on disk
 *     ─► the database is not used ─► transfer leadership ─► receive a snapshot
 *     ─► snapshot_install.c ─► continue
 *   damaged snapshot of a database in memory
 *     ─► the next snapshot writes all pages; the database stays in use
 *
 * Log and hard state are not affected. So the node still votes and stores entries, and applies them
 * when it has a valid database. The received snapshot must therefore include all entries that were
 * applied on this node. But a damaged node cannot take such a snapshot. If the sender is damaged too,
 * this node returns to an older one and applies its log again, as after a restart. It serves no read
 * until it has reached its former index.
 *
 * A transfer of leadership interrupts the writes of all databases. So if there are several, a leader
 * repairs one by itself: it stops that writer, and receives a snapshot that contains all its proposals. */
#include "snapshot_module_int.h"

enum { REPAIR_TRY_MS = 500, FOLLOWER_TRIES = 6 };
enum { YIELD_PAUSE_MS = 10 * 1000, YIELD_PAUSE_MAX_MS = 3600 * 1000, YIELD_PAUSE_FACTOR = 4 };

/* ---- choosing a node ------------------------------------------------------------------------- */

/* Returns the leader at first, then also each other node in turn; 0: none now. */
static raft_id source_choose(struct database *d)
{
    struct repair *r = &d->snapshot->repair;
    const struct wire_conf *conf = node_conf(d->node);
    raft_id leader = d->node->view.leader;

    if (leader == 0 || !conf)
        return 0; /* without a leader the commit index is unknown */
    if (leader != d->node->id && (r->tries < REPAIR_LEADER_TRIES || r->tries % 2 == 0))
        return leader;
    for (uint32_t i = 0; i < conf->count; i++) {
        raft_id id = conf->members[(r->tries / 2 + i) % conf->count].id;
        if (id != d->node->id && peer_conns_to(d->node, id))
            return id;
    }
    return 0;
}

/* ---- leadership ------------------------------------------------------------------------------ */

/* For a sole database, which is repaired only on a follower.
 * If this node fails to repair itself, the leader may be the
 * only node that can, so they change places. */
bool repair_refuses_leadership(const struct database *d)
{
    const struct repair *r = &d->snapshot->repair;

    return r->exclusive &&
           (r->tries < r->led_tries + FOLLOWER_TRIES || snapshot_receive_is_active(d) ||
            d->snapshot->install.step != INSTALL_IDLE);
}

void repair_on_elected(struct database *d)
{
    d->snapshot->repair.offers = 0;
    if (d->snapshot->repair.exclusive)
        env_timer_arm(&d->snapshot->repair.timer, REPAIR_TRY_MS * ENV_MS_NS);
}

/* Raft chooses first. That voter may be damaged too, so then each one is asked in turn. */
static void leadership_offer(struct database *d)
{
    struct repair *r = &d->snapshot->repair;

    r->led_tries = r->tries;
    for (uint32_t i = 0; i < d->node->view.peer_count && !d->node->view.transferring; i++) {
        const raft_id to =
            r->offers ? d->node->view.peers[r->offers % d->node->view.peer_count].id : 0;
        struct raft_in in = {.kind = RAFT_IN_TRANSFER, .u.transfer_to = to};
        r->offers++;
        if (raft_driver_step(d->node, &in) == 0 && to == 0)
            env_warn(d->env, "repair",
                     "transferring leadership: the database of this node is unusable");
    }
}

void repair_yield_leadership(struct database *d)
{
    struct repair *r = &d->snapshot->repair;
    struct node *n = d->node;
    const uint64_t now_ns = env_now_ns(d->env);

    const bool pauses =
        now_ns < r->yield_ns + r->yield_pause_ms * ENV_MS_NS ||
        (n->snapshot->yield_ns && now_ns < n->snapshot->yield_ns + YIELD_PAUSE_MS * ENV_MS_NS);
    if (n->view.role != RAFT_LEADER || n->view.transferring || (pauses && node_is_shared(n)))
        return;
    n->snapshot->yield_ns = r->yield_ns = now_ns;
    if (node_is_shared(n) && r->yield_pause_ms < YIELD_PAUSE_MAX_MS)
        r->yield_pause_ms = YIELD_PAUSE_FACTOR * (r->yield_pause_ms + YIELD_PAUSE_MS);
    if (raft_driver_step(n, &(struct raft_in){.kind = RAFT_IN_TRANSFER}) == 0)
        env_warn(d->env, "store", "transferring leadership: the database %s makes no progress",
                 database_name(d));
}

/* Stops the writer of a damaged database on the leader. Returns true if it has left a series
 * unfinished, which only a new term can end. */
static bool writer_silence(struct database *d)
{
    struct repair *r = &d->snapshot->repair;
    const bool in_series = writer_owes_entry(d);

    r->quiet_term = d->node->view.hard.term;
    r->quiet_index = d->node->view.last_index;
    r->led_tries = r->tries;
    writer_on_step_down(d);
    request_write_refuse_all(d, ERR_NOT_READY, d->write_refusal);
    return in_series;
}

/* ---- attempts -------------------------------------------------------------------------------- */

/* Returns the index of a snapshot that lacks nothing which this node has had or proposed. */
static uint64_t index_needed(const struct database *d)
{
    const uint64_t proposed =
        d->node->view.role == RAFT_LEADER ? d->snapshot->repair.quiet_index : 0;
    const uint64_t index = d->applied_index > d->least_index ? d->applied_index : d->least_index;

    return index > proposed ? index : proposed;
}

/* One attempt of a leader with several databases to repair d without giving up its leadership. */
static void leader_try(struct database *d)
{
    struct repair *r = &d->snapshot->repair;
    const bool in_series = r->quiet_term != d->node->view.hard.term && writer_silence(d);

    if (snapshot_receive_is_active(d) || d->snapshot->install.step != INSTALL_IDLE)
        return;
    const raft_id from = source_choose(d);
    /* Only a new term ends the series; or the repair as leader has failed too often. */
    if (in_series || r->tries > r->led_tries + REPAIR_LEADER_TRIES)
        repair_yield_leadership(d);
    if (from == 0 || d->node->view.transferring)
        return;
    r->tries++;
    snapshot_receive_start(d, from, index_needed(d));
}

bool repair_may_pause(const struct database *d)
{
    const struct repair *r = &d->snapshot->repair;
    const struct node *n = d->node;

    return r->exclusive && (r->tries > REPAIR_LEADER_TRIES + 1 || !repair_possible(n)) &&
           d->snapshot->install.step == INSTALL_IDLE &&
           (n->view.role != RAFT_LEADER ||
            repair_is_quiet_after(r, n->view.hard.term, n->routed_index));
}

/* Starts the next attempt of the repair. The pause between two attempts doubles, up to a limit. */
static void attempt_due(struct env_timer *timer)
{
    struct database *d = timer->ctx;
    uint32_t slower = d->snapshot->repair.tries < 6 ? d->snapshot->repair.tries : 6;

    ASSERT(d->snapshot->repair.active);
    ASSERT(d->phase == NODE_OPEN);
    env_timer_arm(timer, (REPAIR_TRY_MS * ENV_MS_NS) << slower);
    /* Committed writes have no timeout, and this leader does not step down to end them. */
    if (node_is_shared(d->node) && d->snapshot->repair.exclusive)
        request_write_fail_through(d, d->node->committed_index, ERR_NOT_READY,
                                   "the database of this node is damaged");
    if (!d->snapshot->repair.exclusive) {
        d->snapshot->repair.tries++;
        snapshot_take_rewrite_all(d);
    } else if (d->node->view.role == RAFT_LEADER && node_is_shared(d->node)) {
        leader_try(d);
    } else if (d->node->view.role == RAFT_LEADER) {
        env_timer_arm(timer, REPAIR_TRY_MS * ENV_MS_NS); /* this was no attempt */
        leadership_offer(d);
    } else if (!snapshot_receive_is_active(d) && d->snapshot->install.step == INSTALL_IDLE) {
        raft_id from = source_choose(d);
        if (from == 0)
            return;
        d->snapshot->repair.tries++;
        const bool goes_back =
            repair_is_last_resort(&d->snapshot->repair) && d->snapshot->repair.sender_damaged;
        if (goes_back && d->stored.index == 0)
            snapshot_install_empty(d);
        else
            snapshot_receive_start(d, from, goes_back ? d->stored.index : index_needed(d));
    }
}

/* ---- start and end of a repair --------------------------------------------------------------- */

static void repair_begin(struct database *d, bool exclusive, const char *text)
{
    struct repair *r = &d->snapshot->repair;

    ASSERT(d->phase == NODE_OPEN);
    ASSERT(exclusive || !d->on_disk);
    const bool becomes_exclusive = exclusive && !r->exclusive;
    if (r->active && !becomes_exclusive)
        return;
    r->active = true;
    r->exclusive = exclusive;
    access_state_update(d);
    r->tries = r->led_tries = r->offers = 0;
    r->quiet_term = r->quiet_index = 0;
    r->sender_damaged = false;
    r->since_ns = env_wall_ns(d->env);
    (void)err_set(&r->text, ERR_CORRUPT, "%s", text);
    if (node_is_shared(d->node))
        env_error(d->env, "repair", "the database %s is damaged", database_name(d));
    env_error(d->env, "repair", "%s", text);
    env_error(d->env, "repair", "%s",
              exclusive
                  ? "requests are refused until the database has been copied from another node"
                  : "the stored snapshot is written again from the database in memory");
    d->node->counters.repairs_begun++;
    probe_repair(PROBE_REPAIR_BEGUN, d->id);
    if (exclusive)
        request_read_cancel_all(d, true);
    env_timer_arm(&r->timer, 0);
}

bool repair_possible(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].voter && conf->members[i].id != n->id)
            return true;
    return false;
}

void repair_on_damage(struct database *d, const char *text)
{
    if (d->snapshot->repair.active || d->phase != NODE_OPEN)
        return;
    if (d->on_disk && !repair_possible(d->node)) {
        if (!d->snapshot->repair.text.text[0]) /* log it once */
            env_error(d->env, "repair", "%s; there is no other node to fetch it from", text);
        (void)err_set(&d->snapshot->repair.text, ERR_CORRUPT, "%s", text);
        return;
    }
    repair_begin(d, d->on_disk, text);
}

bool repair_must_stop_node(const struct database *d)
{
    return database_is_sole(d) && !repair_possible(d->node);
}

bool repair_on_damaged_database(struct database *d, const char *text)
{
    if (repair_must_stop_node(d))
        return false;
    if (d->phase == NODE_OPEN)
        repair_begin(d, true, text[0] ? text : "the database is damaged");
    return true;
}

void repair_finish(struct database *d)
{
    struct repair *r = &d->snapshot->repair;

    ASSERT(r->active);
    env_log(d->env, "repair", "repaired: the %s is valid again, at index %llu",
            r->exclusive ? "database" : "stored snapshot", (unsigned long long)d->stored.index);
    d->node->counters.repairs++;
    probe_repair(PROBE_REPAIR_ENDED, d->id);
    env_timer_disarm(&r->timer);
    r->active = false;
    r->exclusive = false;
    access_state_update(d);
    r->text.text[0] = '\0';
}

void repair_init(struct database *d)
{
    env_timer_init(&d->snapshot->repair.timer, d->env, attempt_due, d);
    page_repair_init(d);
}

void repair_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->repair.timer);
    env_timer_disarm(&d->snapshot->pages.poll);
}

const char *repair_damage(const struct database *d)
{
    return d->snapshot->repair.text.text;
}

bool repair_is_active(const struct database *d)
{
    return d->snapshot->repair.active;
}

bool repair_is_exclusive(const struct database *d)
{
    return d->snapshot->repair.exclusive;
}
