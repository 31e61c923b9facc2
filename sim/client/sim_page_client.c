/* sim_page_client.c — a program with librqlite, in some seeds. It runs the logic of rq/client_pages.h,
 * and sends each request to any node. Its SQL runs on a copy of its snapshot (sim_page_copy.h).
 *
 *   begin ─► read all pages ─► SQL ─► lock ─► commit ─► end */
#include "sim_lease.h"
#include "sim_page_copy.h"
#include <rq/client_pages.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

enum { PAGE = WIRE_PAGE_BYTES, TIMEOUT_MS = 3000 };
enum phase { PHASE_NONE, PHASE_READ, PHASE_LOCK, PHASE_COMMIT, PHASE_END };

struct sim_page_client {
    struct sim_actor actor; /* must be the first field */
    struct client_pages *remote;
    enum phase phase; /* of the pending operation */
    struct sim_page_copy copy;
    uint32_t attempts, parts;
    const struct sim_grant *grant; /* whose token the transaction has; NULL: none */
    struct sim_http_client hold;   /* for client_pages_hold_request */
    struct sim_text hold_body, hold_request;
    struct env_timer hold_cut;
};

static uint64_t now_of(const struct sim_page_client *c)
{
    return world_now_ns(c->actor.sim->world);
}

/* ---- the phases ------------------------------------------------------------------------------ */

static void op_end(struct sim_page_client *c, int rc)
{
    struct sim *s = c->actor.sim;
    const bool committed = c->phase == PHASE_COMMIT && rc == 0;

    sim_page_copy_end(&c->copy, rc);
    if (c->grant && committed)
        sim_grants_check_write(s, c->grant, 0, client_pages_version(c->remote)->index);
    sim_probe(s, SIM_PROBE_PAGES_COMMIT, committed);
    sim_probe(s, SIM_PROBE_PAGES_IN_PARTS, committed && c->parts > 0);
    sim_probe(s, SIM_PROBE_PAGES_REPEATED, committed && c->attempts > 1);
}

static int commit_begin(struct sim_page_client *c)
{
    const uint32_t count = sim_file_page_count(&c->copy.after);

    for (uint32_t n = 1; n <= count; n++)
        if (sim_page_copy_differs(&c->copy, n))
            ASSERT(client_pages_write(c->remote, n, sim_file_page(&c->copy.after, n)) == 0);
    c->phase = PHASE_COMMIT;
    c->attempts = c->parts = 0;
    sim_page_copy_commit(&c->copy);
    return client_pages_commit(c->remote, now_of(c), count);
}

static int pages_read(struct sim_page_client *c)
{
    for (uint32_t n = sim_file_page_count(&c->copy.before) + 1; n <= client_pages_count(c->remote);
         n++) {
        const uint8_t *page = client_pages_read(c->remote, n);
        if (!page)
            return client_pages_fetch(c->remote, now_of(c), n);
        sim_text_put(&c->copy.before, slice_of(page, PAGE));
    }
    sim_page_copy_run(&c->copy, &c->actor.rng);
    if (c->copy.op.kind == SIM_CLIENT_OP_TRANSACTION) {
        c->phase = PHASE_LOCK;
        return client_pages_lock(c->remote, now_of(c));
    }
    op_end(c, 0);
    c->phase = PHASE_END;
    return client_pages_end(c->remote, now_of(c));
}

/* Continues after an operation with this result, until a request is pending or the phase is NONE.
 */
static void advance(struct sim_page_client *c, int rc)
{
    struct sim *s = c->actor.sim;

    while (rc != CLIENT_PAGES_PENDING && c->phase != PHASE_END) {
        if (rc == ERR_DENIED && c->grant)
            sim_grants_check_refusal(s, c->grant);
        else if (rc == ERR_INVALID || rc == ERR_PROTOCOL || rc == ERR_DENIED)
            sim_violate(s, SIM_C8, "librqlite was refused: %s", client_pages_error(c->remote));
        sim_probe(s, SIM_PROBE_PAGES_TOO_OLD, rc == ERR_STALE);
        if (rc == 0 && c->phase != PHASE_COMMIT) {
            rc = c->phase == PHASE_READ ? pages_read(c) : commit_begin(c);
            continue;
        }
        op_end(c, rc);
        c->phase = PHASE_END;
        rc = client_pages_end(c->remote, now_of(c));
    }
    if (rc != CLIENT_PAGES_PENDING)
        c->phase = PHASE_NONE;
}

static void transaction_begin(struct sim_page_client *c)
{
    const bool writes = sim_actor_chance(&c->actor, 70);

    c->grant = sim_lease_grant_draw(c->actor.sim, &c->actor.rng);
    sim_text_truncate(&c->copy.before, 0);
    sim_page_copy_begin(&c->copy, &c->actor.rng, writes);
    c->phase = PHASE_READ;
    advance(
        c, client_pages_begin(c->remote, now_of(c), sim_actor_chance(&c->actor, writes ? 70 : 10)));
}

/* ---- requests -------------------------------------------------------------------------------- */

static void hold_answered(void *ctx, const struct sim_answer *answer)
{
    (void)ctx, (void)answer;
}

static void hold_broken(void *ctx, bool sent)
{
    (void)ctx, (void)sent;
}

static void hold_cut(struct env_timer *t)
{
    sim_http_client_break(t->ctx);
}

/* Its connection breaks at any time, which frees the writer, also between two parts. */
static void hold_renew(struct sim_page_client *c)
{
    const struct client_pages_request *q = client_pages_hold_request(c->remote);
    struct sim_actor *a = &c->actor;
    struct sim *s = a->sim;

    if (!q || (c->hold.due && slice_equal(q->body, sim_text_slice(&c->hold_body))))
        return;
    sim_http_client_break(&c->hold);
    sim_text_truncate(&c->hold_body, 0);
    sim_text_put(&c->hold_body, q->body);
    sim_text_truncate(&c->hold_request, 0);
    sim_http_request_add(&c->hold_request, &c->hold, "POST", q->path, "", q->body);
    sim_http_client_ask(&c->hold, &s->servers[prng_below(&a->rng, s->plan.node_count)],
                        sim_text_slice(&c->hold_request), 1);
    env_timer_arm(&c->hold_cut,
                  prng_range(&a->rng, 1, (sim_actor_chance(a, 20) ? 10 : 500) * ENV_MS_NS));
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_page_client *c = (struct sim_page_client *)a;
    int status = CLIENT_PAGES_NOT_SENT;
    if (answer)
        status = answer->status;
    else if (a->http.sent)
        status = CLIENT_PAGES_NO_RESPONSE;

    advance(c, client_pages_replied(c->remote, now_of(c), status,
                                    answer ? answer->failure.outcome : WIRE_OUTCOME_UNKNOWN,
                                    answer ? slice_of(answer->body, answer->len)
                                           : slice_str("broken")));
    if (status == 200)
        hold_renew(c);
    if (c->phase == PHASE_NONE || sim_actor_chance(a, 3))
        return prng_range(&a->rng, 1, 4 * a->sim->plan.think_ns);
    return client_pages_request(c->remote)->delay_ns;
}

/* `after` serves as the temporary file. */
static int spill_read(void *ctx, uint32_t number, uint8_t *page)
{
    memcpy(page, sim_file_page(ctx, number), PAGE);
    return 0;
}

static int spill_write(void *ctx, uint32_t number, const uint8_t *page)
{
    memmove(sim_file_page(ctx, number), page, PAGE);
    return 0;
}

/* Its memory belongs to the host, and ends with the world. */
static void remote_start(struct sim_page_client *c)
{
    static const uint32_t part_bytes[] = {0, 1, 200};
    struct env *e = c->actor.http.env;
    const struct client_pages_config config = {
        .part_bytes = part_bytes[prng_mix(c->actor.sim->plan.seed, 1) % 3],
        .node_count = c->actor.sim->plan.node_count,
        .cache_pages = sim_actor_chance(&c->actor, 30) ? CLIENT_PAGES_CACHE_PAGES_MIN : 1000,
        .timeout_ns = (uint64_t)2 * TIMEOUT_MS * ENV_MS_NS};

    c->remote = client_pages_create(&config, prng_u64(&c->actor.rng));
    ASSERT(c->remote);
    client_pages_spill_set(
        c->remote, &(struct client_pages_spill){3, spill_read, spill_write, &c->copy.after});
    c->hold = (struct sim_http_client){
        .sim = c->actor.sim, .env = e, .answered = hold_answered, .broken = hold_broken};
    env_timer_init(&c->hold_cut, e, hold_cut, &c->hold);
}

static void next(struct sim_actor *a)
{
    struct sim_page_client *c = (struct sim_page_client *)a;

    if (!c->remote)
        remote_start(c);
    if (c->phase == PHASE_NONE)
        transaction_begin(c);
    const struct client_pages_request *q = client_pages_request(c->remote);
    const uint8_t operation = q->body.data[WIRE_PAGES_OPERATION_AT];
    const bool loses_response = operation == WIRE_PAGES_COMMIT
                                    ? c->attempts++ == 0 && sim_actor_chance(a, 25)
                                    : operation == WIRE_PAGES_PART && sim_actor_chance(a, 10);
    c->parts += operation == WIRE_PAGES_PART;
    a->timeout_ns = loses_response ? prng_range(&a->rng, 1, 5 * ENV_MS_NS) : TIMEOUT_MS * ENV_MS_NS;
    a->server = q->other_node ? NULL : a->server;
    char header[SIM_TOKEN_HEADER_BYTES];
    sim_actor_build(a, "POST", q->path, sim_lease_header(c->grant, header), q->body);
    sim_actor_send(a, NULL);
}

/* Not with one event per byte: the pages would take too long. */
static bool happens(const struct sim *s)
{
    return (prng_mix(s->plan.seed, 0x7061676573) % 3 == 0 || s->plan.services.leases) &&
           !s->plan.scenario && s->plan.storage_case == SIM_STORAGE_CASE_NONE &&
           s->plan.world.net.cut != SIM_SPLIT_BYTE;
}

void sim_page_client_create(struct sim *s)
{
    if (!happens(s))
        return;
    struct sim_page_client *c = calloc(1, sizeof(*c));
    ASSERT(c);
    s->page_client = c;
    c->copy.sim = s;
    c->actor = (struct sim_actor){.next = next, .answered = answered};
    sim_actor_start(&c->actor, s, "program", 500 * ENV_MS_NS);
}

void sim_page_client_destroy(struct sim *s)
{
    struct sim_page_client *c = s->page_client;

    if (!c)
        return;
    sim_actor_fini(&c->actor);
    sim_page_copy_fini(&c->copy);
    sim_text_free(&c->hold_body);
    sim_text_free(&c->hold_request);
    free(c);
}
