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
 * until it has reached its former index. */
#include "node_int.h"

enum { REPAIR_TRY_MS = 500, LEADER_TRIES = 3, FOLLOWER_TRIES = 6 };

/* ---- choosing a node ------------------------------------------------------------------------- */

/* Returns the leader at first, then also each other node in turn; 0: none now. */
static raft_id source_choose(struct node *n)
{
    struct repair *r = &n->snapshot.repair;
    const struct wire_conf *conf = node_conf(n);
    raft_id leader = n->view.leader;

    if (leader == 0 || !conf)
        return 0; /* without a leader the commit index is unknown */
    if (leader != n->id && (r->tries < LEADER_TRIES || r->tries % 2 == 0))
        return leader;
    for (uint32_t i = 0; i < conf->count; i++) {
        raft_id id = conf->members[(r->tries / 2 + i) % conf->count].id;
        if (id != n->id && peer_conns_to(n, id))
            return id;
    }
    return 0;
}

/* If all nodes are damaged, in different pages, each tries to complete its own snapshot or that
 * of another. Only a CRC-32C identifies a page that its sender cannot read, so this comes last. */
bool repair_is_last_resort(const struct node *n)
{
    return n->snapshot.repair.exclusive && n->snapshot.repair.tries > LEADER_TRIES;
}

/* ---- leadership ------------------------------------------------------------------------------ */

/* A leader cannot install a snapshot. If this node fails to repair itself, the leader may be the
 * only node that can, so they change places. */
bool repair_refuses_leadership(const struct node *n)
{
    const struct repair *r = &n->snapshot.repair;

    return r->exclusive &&
           (r->tries < r->led_tries + FOLLOWER_TRIES || n->snapshot.receiver.active ||
            n->snapshot.install.step != INSTALL_IDLE);
}

void repair_on_elected(struct node *n)
{
    n->snapshot.repair.offers = 0;
    if (n->snapshot.repair.exclusive)
        env_timer_arm(&n->snapshot.repair.timer, REPAIR_TRY_MS * ENV_MS_NS);
}

/* Raft chooses first. That voter may be damaged too, so then each one is asked in turn. */
static void leadership_offer(struct node *n)
{
    struct repair *r = &n->snapshot.repair;

    r->led_tries = r->tries;
    for (uint32_t i = 0; i < n->view.peer_count && !n->view.transferring; i++) {
        const raft_id to = r->offers ? n->view.peers[r->offers % n->view.peer_count].id : 0;
        struct raft_in in = {.kind = RAFT_IN_TRANSFER, .u.transfer_to = to};
        r->offers++;
        if (raft_driver_step(n, &in) == 0 && to == 0)
            env_warn(n->env, "repair",
                     "transferring leadership: the database of this node is unusable");
    }
}

/* ---- attempts -------------------------------------------------------------------------------- */

static void tried(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    uint32_t slower = n->snapshot.repair.tries < 6 ? n->snapshot.repair.tries : 6;

    ASSERT(n->snapshot.repair.active);
    ASSERT(n->phase == NODE_OPEN);
    env_timer_arm(timer, (REPAIR_TRY_MS * ENV_MS_NS) << slower);
    if (!n->snapshot.repair.exclusive) {
        n->snapshot.repair.tries++;
        snapshot_take_rewrite_all(n);
    } else if (n->view.role == RAFT_LEADER) {
        env_timer_arm(timer, REPAIR_TRY_MS * ENV_MS_NS); /* this was no attempt */
        leadership_offer(n);
    } else if (!n->snapshot.receiver.active && n->snapshot.install.step == INSTALL_IDLE) {
        raft_id from = source_choose(n);
        if (from == 0)
            return;
        n->snapshot.repair.tries++;
        const bool goes_back = repair_is_last_resort(n) && n->snapshot.repair.sender_damaged;
        if (goes_back && n->snapshot.stored.index == 0)
            snapshot_install_empty(n);
        else
            snapshot_receive_start(n, from,
                                   goes_back ? n->snapshot.stored.index : n->applied_index);
    }
}

/* ---- start and end of a repair --------------------------------------------------------------- */

static void repair_begin(struct node *n, bool exclusive, const char *text)
{
    struct repair *r = &n->snapshot.repair;

    ASSERT(n->phase == NODE_OPEN);
    ASSERT(exclusive || !n->config.db.on_disk);
    ASSERT(!exclusive || repair_possible(n));
    if (r->active && (r->exclusive || !exclusive))
        return;
    r->active = true;
    r->exclusive = exclusive;
    access_state_update(n);
    r->tries = r->led_tries = r->offers = 0;
    r->sender_damaged = false;
    r->since_ns = env_wall_ns(n->env);
    (void)err_set(&r->text, ERR_CORRUPT, "%s", text);
    env_error(n->env, "repair", "%s", text);
    env_error(n->env, "repair", "%s",
              exclusive
                  ? "requests are refused until the database has been copied from another node"
                  : "the stored snapshot is written again from the database in memory");
    n->counters.repairs_begun++;
    if (exclusive)
        request_read_cancel_all(n, true);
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

void repair_on_damage(struct node *n, const char *text)
{
    if (n->snapshot.repair.active || n->phase != NODE_OPEN)
        return;
    if (n->config.db.on_disk && !repair_possible(n)) {
        if (!n->snapshot.repair.text.text[0]) /* log it once */
            env_error(n->env, "repair", "%s; there is no other node to fetch it from", text);
        (void)err_set(&n->snapshot.repair.text, ERR_CORRUPT, "%s", text);
        return;
    }
    repair_begin(n, n->config.db.on_disk, text);
}

bool repair_on_damaged_database(struct node *n, const char *text)
{
    if (n->phase != NODE_OPEN || !repair_possible(n))
        return false;
    repair_begin(n, true, text[0] ? text : "the database is damaged");
    return n->snapshot.repair.exclusive;
}

void repair_finish(struct node *n)
{
    struct repair *r = &n->snapshot.repair;

    if (!r->active)
        return;
    env_log(n->env, "repair", "repaired: the %s is valid again, at index %llu",
            r->exclusive ? "database" : "stored snapshot",
            (unsigned long long)n->snapshot.stored.index);
    n->counters.repairs++;
    env_timer_disarm(&r->timer);
    r->active = false;
    r->exclusive = false;
    access_state_update(n);
    r->text.text[0] = '\0';
}

void repair_init(struct node *n)
{
    env_timer_init(&n->snapshot.repair.timer, n->env, tried, n);
    page_repair_init(n);
}

void repair_stop(struct node *n)
{
    env_timer_disarm(&n->snapshot.repair.timer);
    env_timer_disarm(&n->snapshot.pages.poll);
}
