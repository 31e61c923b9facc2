/* sim_durability.c — checks that a node makes votes, log entries and writes durable before it
 * confirms them (oracles P1–P3, internals/simulator.md, "Durability").
 *
 * The tap reads the bytes that leave a node. A granted vote, an append acknowledgement or a
 * successful write is a promise. For each promise the check computes what recovery would find after
 * a power failure at that time.
 *
 * The tap runs inside env_stream_write, on the stack of the node. It only decodes the bytes, clones
 * the disk and records the promise. Recovery on the clone (sim_power_loss.c) runs after the event,
 * before any byte is delivered. */
#include "sim_int.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/list.h>
#include <rq/wire/delta.h>
#include <stdlib.h>
#include <string.h>

enum { PROMISES_MAX = 4096 };

enum promise_kind { PROMISE_VOTE, PROMISE_APPEND, PROMISE_WRITE };

struct promise {
    enum promise_kind kind;
    struct sim_server *server;
    /* Clone of the disk at that time; NULL: the state is already checked, or kind is
     * PROMISE_WRITE. */
    struct sim_disk *disk;
    uint64_t version;
    uint64_t term, index, candidate, index_term;
};

struct wire_tap { /* one direction of a connection between two nodes */
    struct wire_tap *next;
    uint64_t connection;
    uint32_t server;
    struct buf bytes;
};

struct sim_durability {
    struct promise made[PROMISES_MAX];
    uint32_t count;
    struct wire_tap *taps;
};

/* ---- the tap --------------------------------------------------------------------------------- */

static struct promise *promise_note(struct sim *s, enum promise_kind kind, struct sim_server *v,
                                    uint64_t index)
{
    struct sim_durability *p = s->durability;

    bool sampled = kind == PROMISE_VOTE || sim_power_loss_sampled(s, index);
    if (p->count == PROMISES_MAX || !sampled)
        return NULL;
    struct promise *made = &p->made[p->count++];
    memset(made, 0, sizeof(*made));
    made->kind = kind;
    made->server = v;
    made->index = index;
    made->version = sim_disk_durable_changes(host_disk(v->host));
    if (kind != PROMISE_WRITE && !sim_power_loss_known(s, v, made->version))
        made->disk = sim_power_loss_clone(s, v);
    return made;
}

static int entry_seen(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct sim *s = ctx;
    struct wire_cmd cmd;
    struct wire_delta delta;
    uint32_t crc = crc32c((uint32_t)e->kind, e->payload.data, e->payload.len);

    if (!sim_raft_entry_seen(s, index, e->term, crc) || e->kind != RAFT_ENTRY_NORMAL ||
        wire_cmd_open(e->payload, true, &cmd) || cmd.kind != WIRE_CMD_DELTA)
        return 0;
    wire_delta_open(&cmd, &delta);
    sim_probe(s, SIM_PROBE_SERIES, delta.flags == WIRE_DELTA_FIRST);
    return 0;
}

static void raft_message_leaves(struct sim *s, struct sim_server *v, const struct wire_frame *f)
{
    struct raft_msg m;
    struct promise *made;

    if (wire_raft_get(f->body, &m, entry_seen, s))
        return;
    if (m.kind == RAFT_MSG_VOTE_REQ) /* a candidate votes for itself */
        sim_raft_vote_seen(s, v->at, m.term, m.from);
    if (m.kind == RAFT_MSG_VOTE_RES && m.granted) {
        sim_raft_vote_seen(s, v->at, m.term, m.to);
        s->on.voted(s, v, m.to, m.term);
        made = promise_note(s, PROMISE_VOTE, v, 0);
        if (made) {
            made->term = m.term;
            made->candidate = m.to;
        }
    }
    if (m.kind == RAFT_MSG_APPEND_RES && m.granted && m.log_index > 0) {
        sim_raft_acked(s, v, m.log_index, raft_term_at(node_raft(v->node), m.log_index));
        s->on.acked(s, v, m.log_index);
        made = promise_note(s, PROMISE_APPEND, v, m.log_index);
        if (made)
            made->index_term = raft_term_at(node_raft(v->node), m.log_index);
    }
}

static struct wire_tap *tap_of(struct sim_durability *p, struct sim_server *v, uint64_t connection)
{
    for (struct wire_tap *t = p->taps; t; t = t->next)
        if (t->connection == connection && t->server == v->at)
            return t;
    struct wire_tap *t = calloc(1, sizeof(*t));
    t->connection = connection;
    t->server = v->at;
    t->next = p->taps;
    p->taps = t;
    buf_init(&t->bytes, 1U << 30);
    return t;
}

/* The simulator owns the tap's buffers. They must not come from the memory pool of the running
 * host. */
static void tap_append(struct buf *b, const uint8_t *data, size_t len)
{
    if (b->cap - b->end < len) {
        size_t used = b->end - b->start;
        size_t cap = (used + len) * 2;
        uint8_t *grown = malloc(cap);
        if (used)
            memcpy(grown, b->data + b->start, used);
        free(b->data);
        b->data = grown;
        b->cap = cap;
        b->start = 0;
        b->end = used;
    }
    memcpy(b->data + b->end, data, len);
    b->end += len;
}

static void peer_bytes_leave(struct sim *s, struct sim_server *v, const struct world_bytes *b)
{
    struct wire_tap *t = tap_of(s->durability, v, b->connection);
    struct wire_frame f;
    size_t used, need;

    tap_append(&t->bytes, b->data, b->len);
    while (wire_frame_get(buf_slice(&t->bytes), &f, &used, &need) == 0) {
        if (f.kind == WIRE_RAFT && v->open)
            raft_message_leaves(s, v, &f);
        buf_consume(&t->bytes, used);
    }
}

static bool find_text(const uint8_t *data, size_t len, const char *text, size_t *after)
{
    size_t n = strlen(text);
    for (size_t i = 0; i + n <= len; i++) {
        if (data[i] == (uint8_t)text[0] && memcmp(data + i, text, n) == 0) {
            *after = i + n;
            return true;
        }
    }
    return false;
}

/* Simulated clients always request raft_index, so a successful response contains the index of its
 * entry. */
static void http_bytes_leave(struct sim *s, struct sim_server *v, const struct world_bytes *b)
{
    size_t at;

    if (b->len < 12 || memcmp(b->data, "HTTP/1.1 200", 12) != 0 ||
        !find_text(b->data, b->len, "\"raft_index\":", &at))
        return;
    uint64_t index = 0;
    while (at < b->len && b->data[at] >= '0' && b->data[at] <= '9')
        index = index * 10 + (uint64_t)(b->data[at++] - '0');
    struct promise *made = index ? promise_note(s, PROMISE_WRITE, v, index) : NULL;
    if (!made)
        return;
    /* The node may crash within this event, before sim_raft.c has seen its commit index. */
    struct raft_view view = {.commit_index = 0};
    if (v->node && node_raft(v->node))
        raft_view_get(node_raft(v->node), &view);
    if (view.commit_index >= index)
        made->index_term = raft_term_at(node_raft(v->node), index);
}

static void on_bytes(void *ctx, const struct world_bytes *b)
{
    struct sim *s = ctx;
    struct sim_server *v = sim_server_of(s, b->host);

    if (!v)
        return;
    const char *served = strrchr(b->dialed ? b->remote : b->local, ':');
    if (served && strcmp(served, ":4002") == 0)
        peer_bytes_leave(s, v, b);
    else if (served && !b->dialed && strcmp(served, ":4001") == 0)
        http_bytes_leave(s, v, b);
}

static void on_stream_end(void *ctx, struct host *host, uint64_t connection)
{
    struct sim *s = ctx;
    struct sim_server *v = sim_server_of(s, host);

    for (struct wire_tap **at = &s->durability->taps; v && *at; at = &(*at)->next) {
        struct wire_tap *t = *at;
        if (t->connection != connection || t->server != v->at)
            continue;
        *at = t->next;
        free(t->bytes.data);
        free(t);
        return;
    }
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void check_vote(struct sim *s, const struct promise *p, const struct sim_power_loss *x)
{
    sim_evaluated(s, SIM_P1);
    bool kept = x->rc == 0 && (x->hard.term > p->term ||
                               (x->hard.term == p->term && x->hard.vote == p->candidate));
    if (!kept)
        sim_violate(
            s, SIM_P1,
            "%s promised its vote of term %llu; after power loss it would have term %llu (%s)",
            p->server->name, (unsigned long long)p->term, (unsigned long long)x->hard.term,
            err_text_of(x->rc));
}

static void check_append(struct sim *s, const struct promise *p, const struct sim_power_loss *x)
{
    sim_evaluated(s, SIM_P2);
    bool kept = sim_power_loss_has(x, p->index, p->index_term);
    if (!kept)
        sim_violate(s, SIM_P2,
                    "%s acknowledged entry %llu of term %llu; after power loss its log would end "
                    "at %llu (%s)",
                    p->server->name, (unsigned long long)p->index,
                    (unsigned long long)p->index_term, (unsigned long long)x->last_index,
                    err_text_of(x->rc));
}

static bool votes_in(const struct sim *s, const struct raft_conf *conf, const struct sim_server *v)
{
    if (!conf)
        return sim_conf_votes(s, v);
    for (uint32_t i = 0; i < conf->count; i++)
        if (sim_server_is(v, conf->members[i].id) && conf->members[i].voter)
            return true;
    return false;
}

/* Counts the voters of conf that would still have the entry after a power failure, at least up to a
 * quorum. conf NULL: the latest committed configuration. */
static uint32_t count_durable(struct sim *s, const struct promise *p, uint64_t term,
                              const struct raft_conf *conf, uint32_t *voters)
{
    uint32_t have = 0;

    *voters = 0;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *v = &s->servers[i];
        if (!votes_in(s, conf, v))
            continue;
        ++*voters;
        if (have > s->plan.node_count / 2)
            continue; /* already a quorum */
        /* Excused nodes count: their loss is within the fault budget, and other nodes have the
         * entry. */
        have += sim_excused(v) || sim_power_loss_has(sim_power_loss_take(s, v), p->index, term);
    }
    return have;
}

/* A leader counts by the latest configuration in its log, committed or not (thesis §4.1). So it may
 * have committed the entry by a configuration whose own entry comes later in the log. That leader
 * can have crashed by the time a follower passes its reply on. */
static bool durable_in_latest_conf(struct sim *s, const struct promise *p, uint64_t term)
{
    const struct raft_conf *conf = sim_conf_uncommitted(s);
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;
    uint32_t voters;

    if (conf && count_durable(s, p, term, conf, &voters) > voters / 2)
        return true;
    if (!leader)
        return false;
    raft_view_get(node_raft(leader->node), &view); /* after a recovery, it is in no log */
    return count_durable(s, p, term, view.conf, &voters) > voters / 2;
}

static void check_write(struct sim *s, const struct promise *p)
{
    uint32_t voters = sim_conf_voters(s), have = 0;
    uint64_t term = sim_raft_committed_term(s, p->index);

    sim_evaluated(s, SIM_P3);
    term = term ? term : p->index_term;
    if (term)
        have = count_durable(s, p, term, NULL, &voters);
    if (have <= voters / 2 && !(term && durable_in_latest_conf(s, p, term)))
        sim_violate(s, SIM_P3,
                    "%s reported success for entry %llu, which only %u of %u nodes would keep%s",
                    p->server->name, (unsigned long long)p->index, have, voters,
                    term ? "" : " (no node has committed it)");
}

void sim_durability_check(struct sim *s)
{
    struct sim_durability *p = s->durability;

    for (uint32_t i = 0; i < p->count; i++) {
        struct promise *made = &p->made[i];
        if (made->kind == PROMISE_WRITE) {
            check_write(s, made);
            continue;
        }
        const struct sim_power_loss *x =
            made->disk ? sim_power_loss_learn(s, made->server, made->disk, made->version)
                       : sim_power_loss_last(s, made->server);
        made->disk = NULL;
        if (sim_excused(made->server))
            (void)0; /* its recovery correctly refuses to start */
        else if (made->kind == PROMISE_VOTE)
            check_vote(s, made, x);
        else
            check_append(s, made, x);
    }
    p->count = 0;
}

void sim_durability_create(struct sim *s)
{
    s->durability = calloc(1, sizeof(*s->durability));
    world_on_stream_bytes(s->world, on_bytes, s);
    world_on_stream_end(s->world, on_stream_end, s);
}

void sim_durability_destroy(struct sim *s)
{
    struct sim_durability *p = s->durability;

    for (uint32_t i = 0; i < p->count; i++)
        if (p->made[i].disk)
            sim_disk_destroy(p->made[i].disk);
    for (struct wire_tap *t = p->taps; t;) {
        struct wire_tap *next = t->next;
        free(t->bytes.data);
        free(t);
        t = next;
    }
    free(p);
}
