/* member_clock.c — compares the wall clocks of the members (rq/node/clock.h).
 *
 * Each node asks each other member for its time, at intervals and after it has connected:
 *
 *   WIRE_PING   u64 monotonic clock of the sender
 *   WIRE_PONG   that number, i64 wall clock of the member
 *
 * A wall clock is kept as its offset from the monotonic clock of this node. So a reading stays
 * usable while time passes, and a jump shows as a change of the offset. */
#include "membership_module_int.h"
#include <rq/node/clock.h>
#include <rq/util/endian.h>

enum { ASK_MS = 2000, READING_LIFE_MS = 30 * 1000, PING_BYTES = 8, PONG_BYTES = 16 };
static const int64_t tolerance_ns = NODE_CLOCK_TOLERANCE_MS * (int64_t)ENV_MS_NS;
/* In the year 2116. Sums and differences of such times do not overflow. */
static const int64_t wall_ns_max = INT64_MAX / 2;

static int64_t earlier(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t later(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* Returns how far a is at least ahead of b; negative: behind; 0: the ranges overlap. */
static int64_t difference(struct clock_offset a, struct clock_offset b)
{
    return a.min_ns > b.max_ns ? a.min_ns - b.max_ns : earlier(a.max_ns - b.min_ns, 0);
}

static bool exceeds(int64_t difference_ns, int64_t limit_ns)
{
    return difference_ns > limit_ns || difference_ns < -limit_ns;
}

/* The clock showed wall_ns at some moment from asked_ns to now_ns. */
static void reading_add(struct member_clock *c, int64_t wall_ns, uint64_t asked_ns, uint64_t now_ns)
{
    ASSERT(asked_ns <= now_ns);
    wall_ns = earlier(later(wall_ns, 0), wall_ns_max);
    const struct clock_offset offset = {wall_ns - (int64_t)now_ns, wall_ns - (int64_t)asked_ns};

    if (exceeds(difference(offset, c->current), tolerance_ns))
        c->jumped_ns = now_ns;
    if (!c->was_read || !exceeds(difference(offset, c->settled), tolerance_ns) ||
        now_ns - c->jumped_ns >= NODE_CLOCK_SETTLE_MS * ENV_MS_NS)
        c->settled = offset;
    c->current = offset;
    c->read_ns = now_ns;
    c->was_read = true;
}

/* Returns the clock of this node with a new reading. The process may be paused during it. */
static struct member_clock own_clock(const struct node *n)
{
    struct member_clock own = n->membership->clocks.own;
    const uint64_t asked_ns = env_now_ns(n->env);
    const int64_t wall_ns = env_wall_ns(n->env);

    reading_add(&own, wall_ns, asked_ns, env_now_ns(n->env));
    return own;
}

/* Returns the clock of another member; NULL: it has no recent reading. */
static const struct member_clock *recent_clock(const struct node *n, raft_id id, uint64_t now_ns)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        const struct member_clock *c = &n->membership->clocks.others[i];
        if (c->id == id)
            return now_ns - c->read_ns <= READING_LIFE_MS * ENV_MS_NS ? c : NULL;
    }
    return NULL;
}

/* ---- results --------------------------------------------------------------------------------- */

static void insert_ascending(int64_t *values, uint32_t count, int64_t value)
{
    for (; count > 0 && values[count - 1] > value; count--)
        values[count] = values[count - 1];
    values[count] = value;
}

/* A majority of the voters has reached earliest_ns, and a majority has not passed latest_ns. */
struct node_time node_time(const struct node *n)
{
    const struct wire_conf *conf = n->phase == NODE_OPEN ? node_conf(n) : NULL;
    const struct member_clock own = own_clock(n);
    const int64_t now_ns = (int64_t)own.read_ns;
    int64_t mins[RAFT_NODES_MAX] = {0}, maxes[RAFT_NODES_MAX] = {0};
    uint32_t voters = 0, known = 0;

    for (uint32_t i = 0; conf && i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        if (!m->voter)
            continue;
        voters++;
        const struct member_clock *c = m->id == n->id ? &own : recent_clock(n, m->id, own.read_ns);
        if (!c)
            continue;
        insert_ascending(mins, known, earlier(c->current.min_ns, c->settled.min_ns));
        insert_ascending(maxes, known, later(c->current.max_ns, c->settled.max_ns));
        known++;
    }
    const uint32_t majority = voters / 2 + 1;
    if (known < majority)
        return (struct node_time){0, now_ns + (known ? maxes[known - 1] : own.current.max_ns)};
    return (struct node_time){now_ns + mins[known - majority], now_ns + maxes[majority - 1]};
}

bool node_clock_difference(const struct node *n, raft_id member, int64_t *ahead_ns)
{
    const struct member_clock *c = recent_clock(n, member, env_now_ns(n->env));

    if (c)
        *ahead_ns = c->ahead_ns;
    return c != NULL;
}

/* ---- readings -------------------------------------------------------------------------------- */

static double absolute_seconds(int64_t ns)
{
    return (double)later(ns, -ns) / (double)ENV_S_NS;
}

static void own_clock_update(struct node *n)
{
    const struct member_clock was = n->membership->clocks.own, own = own_clock(n);
    const int64_t jump_ns = difference(own.current, was.current);

    n->membership->clocks.own = own;
    if (was.was_read && exceeds(jump_ns, tolerance_ns))
        env_warn(n->env, "cluster", "the clock of this node has jumped %s by %.0f s",
                 jump_ns > 0 ? "forward" : "back", absolute_seconds(jump_ns));
}

/* Returns the element of a member. A new member gets one that no current member has. */
static struct member_clock *clock_place(struct node *n, raft_id id)
{
    struct member_clock *others = n->membership->clocks.others;
    uint32_t unused = 0;

    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        if (others[i].id == id)
            return &others[i];
    while (unused + 1 < RAFT_NODES_MAX && node_member(n, others[unused].id))
        unused++;
    others[unused] = (struct member_clock){.id = id};
    return &others[unused];
}

void member_clock_on_reply(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    const struct wire_member *m = node_member(n, from->id);
    const uint64_t now_ns = env_now_ns(n->env);

    if (!m || from->conn != peer_conns_to(n, from->id) || body.len != PONG_BYTES)
        return;
    const uint64_t asked_ns = get_u64(body.data);
    if (asked_ns > now_ns || now_ns - asked_ns > READING_LIFE_MS * ENV_MS_NS)
        return;
    struct member_clock *c = clock_place(n, m->id);
    reading_add(c, (int64_t)get_u64(body.data + PING_BYTES), asked_ns, now_ns);
    c->ahead_ns = difference(c->current, own_clock(n).current);
}

void member_clock_on_request(struct node *n, peer_conn c, struct slice body)
{
    uint8_t reply[PONG_BYTES];

    if (body.len != PING_BYTES)
        return;
    memcpy(reply, body.data, PING_BYTES);
    put_u64(reply + PING_BYTES, (uint64_t)env_wall_ns(n->env));
    (void)!peer_send(n->peers, c, WIRE_PONG, 0, slice_of(reply, sizeof(reply)));
}

/* After a failure, the next interval repeats the request. */
void member_clock_ask(struct node *n, raft_id member)
{
    uint8_t body[PING_BYTES];

    put_u64(body, env_now_ns(n->env));
    (void)!peer_send(n->peers, peer_conns_to(n, member), WIRE_PING, 0,
                     slice_of(body, sizeof(body)));
}

static void interval_passed(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    const struct wire_conf *conf = n->phase == NODE_OPEN ? node_conf(n) : NULL;

    own_clock_update(n);
    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].id != n->id)
            member_clock_ask(n, conf->members[i].id);
    env_timer_arm(timer, ASK_MS * ENV_MS_NS);
}

void member_clock_start(struct node *n)
{
    env_timer_init(&n->membership->clocks.timer, n->env, interval_passed, n);
    interval_passed(&n->membership->clocks.timer);
}

void member_clock_stop(struct node *n)
{
    env_timer_disarm(&n->membership->clocks.timer);
}
