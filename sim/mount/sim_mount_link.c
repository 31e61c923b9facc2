/* sim_mount_link.c — the links of a simulated mount. Streams belong to the loop of the host, so a
 * thread passes each request to the loop, and waits for its result. */
#include "sim_mount.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum { TIMEOUT_MS = 3000, CONTINUES_MS = 100, BYTES_MAX = 8 * 1024 * 1024, NO_STATUS = -1 };

struct mount_link {
    struct sim_mount *mount;
    struct client_pages *remote;
    struct sim_http_client http, hold; /* the second one is for client_pages_hold_request */
    uint32_t node;
    const struct sim_grant *grant; /* of the mount when the operation began */
    struct buf request, response, hold_request;
    int status; /* as for client_pages_replied, or NO_STATUS */
    enum wire_outcome outcome;
    void (*on_loop)(struct mount_link *l); /* NULL: it has run */
};

/* ---- on the loop ----------------------------------------------------------------------------- */

static void result_set(struct mount_link *l, int status, struct slice body)
{
    world_trace(l->mount->sim->world, "answer %s: %d %.*s", host_name(l->mount->host), status,
                status == 200 ? 0 : (int)body.len, (const char *)body.data);
    l->status = status;
    buf_reset(&l->response, BYTES_MAX);
    ASSERT(buf_append_slice(&l->response, body) == 0);
    sim_mutex_wake(l->mount->host, l);
}

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct mount_link *l = ctx;

    l->outcome = a->failure.outcome;
    result_set(ctx, a->status, slice_of(a->body, a->len));
}

static void on_broken(void *ctx, bool sent)
{
    result_set(ctx, sent ? CLIENT_PAGES_NO_RESPONSE : CLIENT_PAGES_NOT_SENT, slice_str("broken"));
}

static void on_hold_answered(void *ctx, const struct sim_answer *a)
{
    (void)ctx;
    (void)a;
}

static void on_hold_broken(void *ctx, bool sent)
{
    (void)ctx;
    (void)sent;
}

/* Does nothing if the same request is open. */
static void post(struct mount_link *l, struct sim_http_client *http, struct buf *kept,
                 const struct client_pages_request *q)
{
    struct sim_mount *m = l->mount;
    struct sim_server *v = &m->sim->servers[l->node % m->sim->plan.node_count];
    char header[SIM_TOKEN_HEADER_BYTES];

    sim_text_truncate(&m->request, 0);
    sim_http_request_add(&m->request, http, "POST", q->path, sim_lease_header(l->grant, header),
                         q->body);
    if (http->due && slice_equal(buf_slice(kept), sim_text_slice(&m->request)))
        return;
    if (http->due)
        sim_http_client_drop(http);
    world_trace(m->sim->world, "request %s to %s: operation %u", host_name(m->host), v->name,
                q->body.data[WIRE_PAGES_OPERATION_AT]);
    buf_reset(kept, BYTES_MAX);
    ASSERT(buf_append_slice(kept, sim_text_slice(&m->request)) == 0);
    sim_http_client_ask(http, v, buf_slice(kept), 1);
}

static void request_send(struct mount_link *l)
{
    l->status = NO_STATUS;
    l->outcome = WIRE_OUTCOME_UNKNOWN;
    post(l, &l->http, &l->request, client_pages_request(l->remote));
}

static void hold_send(struct mount_link *l)
{
    post(l, &l->hold, &l->hold_request, client_pages_hold_request(l->remote));
}

static void hold_end(struct mount_link *l)
{
    sim_http_client_drop(&l->hold);
}

static void disconnect(struct mount_link *l)
{
    sim_http_client_break(&l->http);
}

static void on_posted(struct env *e, void *ctx)
{
    struct mount_link *l = ctx;

    l->http.env = l->hold.env = e;
    l->on_loop(l);
    l->on_loop = NULL;
    sim_mutex_wake(l->mount->host, l);
}

/* ---- in a thread ----------------------------------------------------------------------------- */

static void loop_call(struct mount_link *l, void (*fn)(struct mount_link *l))
{
    l->on_loop = fn;
    host_post(l->mount->host, 0, on_posted, l);
    while (l->on_loop)
        sim_mutex_wait(NULL, l, ENV_S_NS);
}

/* Returns false if continues() has. */
static bool attempt(struct mount_link *l, bool (*continues)(void *), void *argument)
{
    const struct client_pages_request *q = client_pages_request(l->remote);
    struct sim_mount *m = l->mount;
    const bool commits = q->body.data[WIRE_PAGES_OPERATION_AT] == WIRE_PAGES_COMMIT;
    const bool loses_response =
        m->sim->disturbed && !m->sim->faults_over && sim_mount_chance(m, commits ? 15 : 3);
    const uint64_t step_ns =
        loses_response ? prng_below(&m->rng, 5 * ENV_MS_NS) : CONTINUES_MS * ENV_MS_NS;
    bool goes_on = true;

    l->node += q->other_node;
    (void)env_job_sleep(m->config.env, q->delay_ns, NULL);
    loop_call(l, request_send);
    for (int steps = loses_response ? 1 : TIMEOUT_MS / CONTINUES_MS;
         steps > 0 && goes_on && l->status == NO_STATUS; steps--) {
        sim_mutex_wait(NULL, l, step_ns);
        goes_on = l->status != NO_STATUS || !continues || continues(argument);
    }
    if (l->status == NO_STATUS || !goes_on)
        loop_call(l, disconnect);
    l->node += !goes_on;
    return goes_on;
}

/* operation: of the last request. */
static void result_check(const struct mount_link *l, uint8_t operation, int rc)
{
    struct sim *s = l->mount->sim;

    if (l->grant && rc == 0 && operation == WIRE_PAGES_COMMIT)
        sim_grants_check_write(s, l->grant, 0, client_pages_version(l->remote)->index);
    else if (l->grant && rc == ERR_DENIED && operation != WIRE_PAGES_WAIT)
        sim_grants_check_refusal(s, l->grant);
    else if (rc == ERR_INVALID || rc == ERR_PROTOCOL || rc == ERR_DENIED)
        sim_violate(s, SIM_C8, "a mount was refused: %s", client_pages_error(l->remote));
}

static int link_run(struct mount_link *l, int rc, bool (*continues)(void *), void *argument)
{
    uint8_t operation = 0;

    l->grant = l->mount->grant;
    for (bool first = true; rc == CLIENT_PAGES_PENDING; first = false) {
        operation = client_pages_request(l->remote)->body.data[WIRE_PAGES_OPERATION_AT];
        if ((!first && continues && !continues(argument)) || !attempt(l, continues, argument))
            return ERR_BUSY;
        rc = client_pages_replied(l->remote, env_now_ns(l->mount->config.env), l->status,
                                  l->outcome, buf_slice(&l->response));
        if (client_pages_hold_request(l->remote))
            loop_call(l, hold_send);
        else if (l->status != 200 && l->hold.due)
            loop_call(l, hold_end);
    }
    result_check(l, operation, rc);
    return rc;
}

static struct mount_link *link_create(void *ctx, const char *database, struct client_pages **remote)
{
    struct sim_mount *m = ctx;
    struct mount_link *l = mem_must_zalloc(sizeof(*l));
    struct client_pages_config config = {.node_count = m->sim->plan.node_count,
                                         .cache_pages = CLIENT_PAGES_CACHE_PAGES_MIN,
                                         .timeout_ns = PICK(&m->rng, 1, 300, 6000) * ENV_MS_NS};

    (void)database;
    config.part_bytes = (uint32_t)PICK(&m->rng, 0, 0, 300, 2000);
    if (m->sim->programs.election)
        config.timeout_ns = m->config.timeout_ns;
    if (m->sim->programs.election && m->sim->plan.limits.pending_bytes)
        config.part_bytes = 300; /* no commit may fail, and larger parts can exceed that limit */
    l->mount = m;
    l->http = (struct sim_http_client){
        .sim = m->sim, .ctx = l, .answered = on_answered, .broken = on_broken};
    l->node = (uint32_t)prng_below(&m->rng, config.node_count);
    l->hold = (struct sim_http_client){
        .sim = m->sim, .answered = on_hold_answered, .broken = on_hold_broken};
    buf_init(&l->hold_request, BYTES_MAX);
    buf_init(&l->request, BYTES_MAX);
    buf_init(&l->response, BYTES_MAX);
    *remote = l->remote = client_pages_create(&config, prng_u64(&m->rng));
    ASSERT(l->remote);
    return l;
}

static void link_destroy(struct mount_link *l)
{
    loop_call(l, disconnect);
    loop_call(l, hold_end);
    buf_fini(&l->hold_request);
    client_pages_destroy(l->remote);
    buf_fini(&l->request);
    buf_fini(&l->response);
    mem_free(l);
}

void sim_mount_links_provide(struct mount_host *host)
{
    host->link_create = link_create;
    host->link_destroy = link_destroy;
    host->link_run = link_run;
}
