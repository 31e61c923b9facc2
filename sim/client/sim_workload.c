/* sim_workload.c — HTTP clients of the simulated cluster.
 *
 *   think ─► choose operation and server ─► send ─► response | broken | timeout ─► record ─► think
 *                                            ▲                 │
 *                                            └── again, other server, same key (KEYED)
 *
 * After an operation with an unknown result a client continues as a new process. Every operation
 * is recorded for sim_order.h; operations on one key that must be linearizable also for
 * sim_history.h. A scripted client (agent) sends only the operations that it is given, at that
 * time to that server. */
#include "sim_workload_int.h"
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    ATTEMPTS_MAX = 6,
    BURST_MAX = 3,
    WAIT_SLACK_MS = 700, /* for network, disks, snapshots and loads */
    WAIT_SYNCS = 10,     /* their time is added, because snapshots can keep a slow disk busy */
    WAIT_VACUUM_MS = 700,
    PROCESS_STRIDE = SIM_CLIENTS_MAX + SIM_SCRIPTED_CLIENTS + 1
};

struct sim_client {
    struct sim *sim;
    struct host *host;
    struct prng rng;
    uint32_t number, process;
    struct env_timer think, timeout;
    struct sim_http_client http;
    struct sim_server *server;
    bool is_scripted_client;
    const struct sim_scripted_op *scripted_op; /* malloc'ed; NULL: no operation is waiting */
    /* current operation */
    bool busy;
    struct sim_client_op client_ops[BURST_MAX]; /* pipelined; the first `contact` of them have their
                                                 * response */
    uint32_t asked, received;
    struct sim_text request;
    uint32_t large_rows;
    bool in_doubt; /* an earlier attempt may have taken effect */
    bool in_history;
    size_t history_at;
    struct {
        uint64_t incarnation, applied;
        bool led;
    } nodes[SIM_NODES_MAX]; /* state of the nodes when the request was sent */
};

struct clients_shared {
    struct sim_client_ops client_ops;
    uint64_t next_number, next_mark, last_index;
    int64_t next_value;
    int64_t last_seen[SIM_KEYS_MAX];
};

/* ---- leaders during the request (C4) --------------------------------------------------------- */

static struct sim_client_op *current(struct sim_client *c)
{
    return &c->client_ops[c->received];
}

static bool leads_now(const struct sim_server *v, uint64_t *applied)
{
    const struct raft *r = v->node && v->open ? node_raft(v->node) : NULL;
    struct raft_view view;

    *applied = 0;
    if (!r)
        return false;
    raft_view_get(r, &view);
    *applied = sim_applied_index(v);
    return view.role == RAFT_LEADER;
}

static void nodes_record(struct sim_client *c)
{
    for (uint32_t i = 0; i < c->sim->plan.node_count; i++) {
        const struct sim_server *v = &c->sim->servers[i];
        c->nodes[i].led = leads_now(v, &c->nodes[i].applied);
        c->nodes[i].incarnation = host_incarnation(v->host);
    }
}

/* The minimum state of a weak read: the lowest index that a leader of that period had applied when
 * the request was sent. */
static uint64_t leader_index(struct sim_client *c)
{
    uint64_t least = UINT64_MAX, now_applied;

    for (uint32_t i = 0; i < c->sim->plan.node_count; i++) {
        const struct sim_server *v = &c->sim->servers[i];
        bool same = c->nodes[i].incarnation == host_incarnation(v->host);
        uint64_t applied = same ? c->nodes[i].applied : 0;
        if ((c->nodes[i].led || v->led_ns >= current(c)->invoke_ns || leads_now(v, &now_applied)) &&
            applied < least)
            least = applied;
    }
    if (least == UINT64_MAX)
        sim_violate(c->sim, SIM_C4,
                    "weak read %llu got a response, but there was no leader during the request",
                    (unsigned long long)current(c)->number);
    return least;
}

/* ---- contact with the leader (C12) ----------------------------------------------------------- */

/* If the node had contact within the limit at the response, it had contact within the limit before
 * the request, or later. The tolerance covers clock drift and raft's resolution of 1 ms. */
static void check_fresh(struct sim_client *c)
{
    const struct sim_server *v = &c->sim->servers[current(c)->server];
    uint64_t bound_ns = c->sim->plan.heartbeat_timeout_ms * ENV_MS_NS;
    uint64_t within_ns = bound_ns + bound_ns / 50 + 5 * ENV_MS_NS;

    sim_evaluated(c->sim, SIM_C12);
    if (v->led_ns < current(c)->invoke_ns && v->last_contact.ns + within_ns < current(c)->invoke_ns)
        sim_violate(c->sim, SIM_C12,
                    "%s served read %llu, but had no leader contact for %llu ms at the request",
                    v->name, (unsigned long long)current(c)->number,
                    (unsigned long long)((current(c)->invoke_ns - v->last_contact.ns) / ENV_MS_NS));
}

/* ---- end of an operation --------------------------------------------------------------------- */

static void think_again(struct sim_client *c)
{
    uint64_t mean = c->sim->plan.think_ns;
    env_timer_arm(&c->think, prng_range(&c->rng, mean / 10, 2 * mean));
}

size_t sim_clients_record(struct sim *s, const struct sim_client_op *d)
{
    struct sim_client_ops *all = &s->shared->client_ops;

    if (all->count == all->cap) {
        all->cap = all->cap ? 2 * all->cap : 1024;
        all->at = realloc(all->at, all->cap * sizeof(*all->at));
    }
    all->at[all->count] = *d;
    if (d->end != SIM_END_OPEN)
        (void)sim_mark(s, SIM_MARK_REQUEST, d->server, d->end);
    return all->count++;
}

uint64_t sim_clients_number(struct sim *s)
{
    return ++s->shared->next_number;
}

int64_t sim_clients_value(struct sim *s)
{
    return ++s->shared->next_value;
}

/* The queue is fair, so each transaction client can hold the writer once before this request, and
 * once more with a transaction that it has abandoned. A VACUUM that is sent as a file is
 * another holder: it keeps the writer while its chunks are replicated and stored by snapshots. */
void sim_clients_check_wait(struct sim *s, uint64_t sent_ns)
{
    uint64_t waited_ms = (world_now_ns(s->world) - sent_ns) / ENV_MS_NS;
    uint64_t holders = s->plan.transaction_client_count + s->plan.generates_sql + s->plan.imports +
                       s->plan.mount_count + s->plan.application_count;
    uint64_t limit_ms = 2 * holders * s->plan.holder_ms + WAIT_SLACK_MS +
                        WAIT_SYNCS * s->plan.disk.sync_ns / ENV_MS_NS +
                        (s->vacuumed_ns > sent_ns ? WAIT_VACUUM_MS : 0);

    if (s->disturbed)
        return;
    sim_evaluated(s, SIM_L5);
    if (waited_ms > limit_ms)
        sim_violate(s, SIM_L5, "a write has waited for %llu ms, at most %llu are allowed",
                    (unsigned long long)waited_ms, (unsigned long long)limit_ms);
}

static void shared_update(struct sim_client *c)
{
    struct clients_shared *g = c->sim->shared;
    const struct sim_client_op *d = current(c);

    if (d->end != SIM_END_OK)
        return;
    if (d->kind == SIM_CLIENT_OP_READ)
        g->last_seen[d->key] = d->value;
    if (d->raft_index > g->last_index)
        g->last_index = d->raft_index;
}

static void op_end(struct sim_client *c, enum sim_op_end end)
{
    struct sim_result *r = c->sim->result;
    struct sim_client_op *d = current(c);

    ASSERT(c->busy && c->received < c->asked);
    d->end = end;
    d->return_ns = world_now_ns(c->sim->world);
    r->ok += end == SIM_END_OK;
    r->fail += end == SIM_END_FAIL;
    r->info += end == SIM_END_INFO;
    r->client_ops_ok[d->kind] += end == SIM_END_OK;
    r->aborted += d->kind == SIM_CLIENT_OP_ABORTED && end == SIM_END_FAIL;
    r->in_bursts += c->asked > 1 && end == SIM_END_OK;
    r->sent_again += d->attempts > 1 && end == SIM_END_OK;
    if (!sim_client_op_writes(d->kind))
        r->reads_ok[d->level] += end == SIM_END_OK;
    if (!sim_client_op_writes(d->kind) && d->level == SIM_WEAK && end == SIM_END_OK)
        d->leader_index = leader_index(c);
    if (d->kind == SIM_CLIENT_OP_FRESH && end == SIM_END_OK)
        check_fresh(c);
    if (sim_client_op_writes(d->kind) && d->attempts == 1 && !sim_client_op_queues(d->kind))
        sim_clients_check_wait(c->sim, d->invoke_ns);
    world_note(c->sim->world, "end", d->number, (uint64_t)end);
    (void)sim_clients_record(c->sim, d);
    shared_update(c);
    if (c->in_history) {
        bool nothing = d->kind == SIM_CLIENT_OP_UNCHANGED && !d->swapped;
        sim_history_end(c->sim->histories[d->key], c->history_at,
                        end == SIM_END_OK && nothing ? SIM_END_FAIL : end, d->return_ns, d->value,
                        d->swapped);
    }
    if (end == SIM_END_INFO)
        c->process += PROCESS_STRIDE; /* the result stays unknown: the old process never ends its
                                       * operation */
    c->busy = ++c->received < c->asked;
    if (c->is_scripted_client)
        c->sim->on.scripted_client_done(c->sim, d);
}

/* One attempt has ended. */
static void attempt_end(struct sim_client *c, enum sim_op_end end)
{
    const struct sim_client_op *d = current(c);

    c->in_doubt = c->in_doubt || end == SIM_END_INFO;
    bool again = d->kind == SIM_CLIENT_OP_KEYED && c->in_doubt && end != SIM_END_OK;
    /* The repetition of a write whose key was displaced writes again. */
    if (again && d->attempts < ATTEMPTS_MAX && !c->sim->plan.limits.keys_count &&
        !c->sim->stop_clients) {
        c->server = NULL;
    } else {
        const bool stays_in_doubt = c->in_doubt && end != SIM_END_OK;
        op_end(c, stays_in_doubt ? SIM_END_INFO : end);
        c->in_doubt = false;
        if (c->busy)
            return; /* more responses are expected */
    }
    env_timer_disarm(&c->timeout);
    think_again(c);
}

/* ---- events of the HTTP client --------------------------------------------------------------- */

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct sim_client *c = ctx;

    if (world_tracing(c->sim->world))
        world_trace(c->sim->world, "answer c%u %s %llu: %d %.200s", c->number,
                    sim_client_op_name(current(c)->kind), (unsigned long long)current(c)->number,
                    a->status, a->body);
    attempt_end(c, sim_outcome(c->sim, current(c), c->large_rows, a));
}

static void on_broken(void *ctx, bool sent)
{
    struct sim_client *c = ctx;

    for (uint32_t open = c->asked - c->received; open > 0; open--)
        attempt_end(c, sent ? SIM_END_INFO : SIM_END_FAIL);
}

static void on_timeout(struct env_timer *t)
{
    struct sim_client *c = t->ctx;

    sim_http_client_break(&c->http);
    c->server = NULL; /* use another server next time */
}

/* ---- the next operation ---------------------------------------------------------------------- */

static const uint8_t weights[SIM_CLIENT_OP_COUNT] = {
    [SIM_CLIENT_OP_WRITE] = 16,    [SIM_CLIENT_OP_SWAP] = 6,   [SIM_CLIENT_OP_MIXED] = 6,
    [SIM_CLIENT_OP_ABORTED] = 3,   [SIM_CLIENT_OP_KEYED] = 8,  [SIM_CLIENT_OP_CONDITION] = 5,
    [SIM_CLIENT_OP_UNCHANGED] = 3, [SIM_CLIENT_OP_QUEUED] = 6, [SIM_CLIENT_OP_AWAITED] = 4,
    [SIM_CLIENT_OP_READ] = 36,     [SIM_CLIENT_OP_FRESH] = 3,  [SIM_CLIENT_OP_CAUGHT_UP] = 4,
    [SIM_CLIENT_OP_LARGE] = 2,     [SIM_CLIENT_OP_BULK] = 2,   [SIM_CLIENT_OP_TEMPORARY] = 2,
};

bool sim_client_op_happens(enum sim_client_op_kind kind)
{
    return weights[kind] > 0 || kind == SIM_CLIENT_OP_TRANSACTION || kind == SIM_CLIENT_OP_SNAPSHOT;
}

static enum sim_client_op_kind kind_draw(struct sim_client *c)
{
    uint32_t sum = 0;

    for (int i = 0; i < SIM_CLIENT_OP_COUNT; i++)
        sum += weights[i];
    uint64_t dice = prng_below(&c->rng, sum);
    int kind = 0;
    for (; dice >= weights[kind]; kind++)
        dice -= weights[kind];
    return (enum sim_client_op_kind)kind;
}

static enum sim_level level_draw(struct sim_client *c, enum sim_client_op_kind kind)
{
    enum sim_level level = (enum sim_level)prng_below(&c->rng, SIM_LEVEL_COUNT);

    if (kind == SIM_CLIENT_OP_FRESH || kind == SIM_CLIENT_OP_CAUGHT_UP)
        return SIM_NONE;
    return c->sim->plan.hunt_leaders && prng_chance_ppm(&c->rng, 500000) ? SIM_LINEARIZABLE : level;
}

static void op_draw(struct sim_client *c, struct sim_client_op *d)
{
    struct clients_shared *g = c->sim->shared;

    memset(d, 0, sizeof(*d));
    d->kind = kind_draw(c);
    d->key = (uint32_t)prng_below(&c->rng, c->sim->plan.key_count);
    d->level = level_draw(c, d->kind);
    if (c->scripted_op) {
        d->kind = c->scripted_op->kind;
        d->key = c->scripted_op->key;
        d->level = c->scripted_op->level;
    }
    d->expected = g->last_seen[d->key];
    /* no known value yet: nothing to compare */
    if ((sim_client_op_swaps(d->kind) && d->expected == 0) ||
        (d->kind == SIM_CLIENT_OP_UNCHANGED && g->last_index == 0))
        d->kind = SIM_CLIENT_OP_WRITE;
    if (d->kind == SIM_CLIENT_OP_LARGE && c->sim->plan.world.net.cut == SIM_SPLIT_BYTE)
        d->kind = SIM_CLIENT_OP_READ;
    /* A queue repeats its batches, so it needs its keys. */
    if (sim_client_op_queues(d->kind) && c->sim->plan.limits.keys_count)
        d->kind = SIM_CLIENT_OP_KEYED;
    bool writes = sim_client_op_writes(d->kind);
    d->value = writes ? ++g->next_value : 0;
    d->number = writes ? ++g->next_number : UINT64_C(1000000000) + ++g->next_mark;
    d->wait_index = g->last_index;
    d->is_doomed = sim_client_op_queues(d->kind) && !c->scripted_op && d->number % 4 == 0;
    uint64_t dice = prng_below(&c->rng, 10);
    if (dice == 0)
        c->large_rows = LARGE_ROWS_MAX;
    else if (dice < 6)
        c->large_rows = LARGE_ROWS_MAX / 20;
    else
        c->large_rows = 0;
}

static void history_begin(struct sim_client *c)
{
    const struct sim_client_op *d = &c->client_ops[0];
    bool writes = sim_client_op_writes(d->kind);
    const enum sim_op_kind write_kind = sim_client_op_swaps(d->kind) ? SIM_OP_CAS : SIM_OP_WRITE;
    struct sim_op op = {
        .kind = writes ? write_kind : SIM_OP_READ,
        .invoke_ns = d->invoke_ns,
        .process = c->process,
        .value = d->value,
        .expected = d->expected,
    };

    c->in_history = writes ? !sim_client_op_queues(d->kind)
                           : d->kind == SIM_CLIENT_OP_READ &&
                                 (d->level == SIM_LINEARIZABLE || d->level == SIM_STRONG) &&
                                 c->asked == 1;
    if (c->in_history)
        c->history_at = sim_history_begin(c->sim->histories[d->key], &op);
}

/* Small reads may be pipelined. Their responses must arrive in the order of the requests, even if
 * an earlier one takes longer. */
static void ops_begin(struct sim_client *c)
{
    uint32_t burst = !c->is_scripted_client && prng_chance_ppm(&c->rng, 150000) ? BURST_MAX : 1;

    sim_text_truncate(&c->request, 0);
    c->asked = c->received = 0;
    c->busy = true;
    c->in_doubt = false;
    while (c->asked < burst) {
        struct sim_client_op *d = &c->client_ops[c->asked++];
        size_t len = c->request.len;
        op_draw(c, d);
        d->invoke_ns = world_now_ns(c->sim->world);
        sim_http_request_put(&c->request, &c->http, d, c->large_rows, &c->rng);
        if (!sim_client_op_writes(d->kind) && d->kind != SIM_CLIENT_OP_LARGE)
            continue;
        if (c->asked > 1) { /* writes and large reads are never pipelined */
            c->asked--;
            sim_text_truncate(&c->request, len);
        }
        break;
    }
    nodes_record(c);
    history_begin(c);
}

/* Scripted clients use a short timeout, so that they are soon available again. */
static uint64_t timeout_ns(const struct sim_client *c)
{
    const struct sim_plan *p = &c->sim->plan;
    uint64_t short_ns = 3 * p->heartbeat_timeout_ms * ENV_MS_NS;
    return c->is_scripted_client && short_ns < p->client_timeout_ns ? short_ns
                                                                    : p->client_timeout_ns;
}

static struct sim_server *scripted_op_take(struct sim_client *c)
{
    struct sim_server *v = c->scripted_op->server;

    free((void *)c->scripted_op);
    c->scripted_op = NULL;
    return v;
}

static void on_think(struct env_timer *t)
{
    struct sim_client *c = t->ctx;
    struct sim *s = c->sim;

    if (c->is_scripted_client && (!c->scripted_op || s->stop_clients))
        return;
    if (s->stop_clients) {
        if (c->busy)
            op_end(c, SIM_END_INFO);
        return;
    }
    if (!c->busy)
        ops_begin(c);
    if (c->scripted_op)
        c->server = scripted_op_take(c);
    else if (!c->server || prng_chance_ppm(&c->rng, 200000))
        c->server = &s->servers[prng_below(&c->rng, s->plan.node_count)];
    for (uint32_t i = 0; i < c->asked; i++) {
        c->client_ops[i].attempts++;
        c->client_ops[i].server = c->server->at;
        world_note(s->world, "begin", c->client_ops[i].number, c->server->at);
    }
    env_timer_arm(&c->timeout, timeout_ns(c));
    sim_http_client_ask(&c->http, c->server, sim_text_slice(&c->request), c->asked);
}

/* ---- start and end --------------------------------------------------------------------------- */

static void boot(struct env *e, void *ctx)
{
    struct sim_client *c = ctx;

    c->http.env = e;
    env_timer_init(&c->think, e, on_think, c);
    env_timer_init(&c->timeout, e, on_timeout, c);
    if (!c->is_scripted_client)
        think_again(c);
}

static struct sim_client *client_create(struct sim *s, uint32_t number)
{
    struct sim_client *c = calloc(1, sizeof(*c));
    char name[16];

    c->sim = s;
    c->is_scripted_client = number > SIM_CLIENTS_MAX;
    c->number = number;
    c->process = number;
    c->http.sim = s;
    c->http.ctx = c;
    c->http.rng = c->is_scripted_client ? NULL : &c->rng;
    c->http.answered = on_answered;
    c->http.broken = on_broken;
    world_stream_init(s->world, &c->rng, "client", number);
    (void)snprintf(name, sizeof(name), "c%u", number);
    c->host = world_host_add(s->world, name, NULL);
    host_start(c->host, boot, c);
    return c;
}

void sim_clients_create(struct sim *s)
{
    s->shared = calloc(1, sizeof(*s->shared));
    for (uint32_t i = 0; i < s->plan.client_count; i++)
        s->clients[i] = client_create(s, i + 1);
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++)
        s->scripted_clients[i] = client_create(s, SIM_CLIENTS_MAX + i + 1);
}

static void scripted_op_run(struct env *e, void *ctx)
{
    struct sim_client *c = ctx;
    (void)e;
    on_think(&c->think);
}

bool sim_scripted_client_send(struct sim *s, const struct sim_scripted_op *scripted_op)
{
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++) {
        struct sim_client *c = s->scripted_clients[i];
        if (c->busy || c->scripted_op)
            continue;
        struct sim_scripted_op *copy = malloc(sizeof(*copy));
        *copy = *scripted_op;
        c->scripted_op = copy;
        host_post(c->host, 0, scripted_op_run, c);
        return true;
    }
    return false;
}

struct sim_client_ops *sim_clients_ops(struct sim *s)
{
    return &s->shared->client_ops;
}

static void client_free(struct sim_client *c)
{
    if (!c)
        return;
    free((void *)c->scripted_op);
    sim_text_free(&c->request);
    free(c);
}

void sim_clients_destroy(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.client_count; i++)
        client_free(s->clients[i]);
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++)
        client_free(s->scripted_clients[i]);
    if (s->shared)
        free(s->shared->client_ops.at);
    free(s->shared);
}
