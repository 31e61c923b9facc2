/* sim_permission_client.c — sends requests as users with few permissions, in seeds with -auth
 * (oracle A1). The table below is written from http-api.md §16.3, not from the table of routes.
 *
 * A request that the node must refuse would change a row that every read checks, or remove a
 * member. A user can also have a permission on the receiving node only: then the leader must refuse
 * the forwarded request. */
#include "sim_http_client.h"
#include "sim_operator.h"
#include <rq/auth.h>
#include <rq/util/assert.h>
#include <rq/util/base64.h>
#include <stdlib.h>

enum { THINK_MS = 150, TIMEOUT_MS = 3000 };

#define HARMFUL "UPDATE child SET note=1"
#define HARMLESS "UPDATE kv SET v=v WHERE k=-1"
#define PIPELINE(sql)                                                                              \
    "{\"requests\":[{\"type\":\"execute\",\"stmt\":{\"sql\":\"" sql "\"}},{\"type\":\"close\"}]}"

static const struct endpoint {
    const char *request;
    uint32_t perms;
    uint32_t leader_perms; /* it cannot succeed without these on the leader */
    const char *refused;   /* body for a user without the permissions */
    const char *granted;   /* body for one with them; NULL: not sent */
} endpoints[] = {
    {"POST /db/execute?raft_index", AUTH_EXECUTE, AUTH_EXECUTE, "[\"" HARMFUL "\"]",
     "[\"" HARMLESS "\"]"},
    {"POST /db/execute?queue&wait", AUTH_EXECUTE, AUTH_EXECUTE, "[\"" HARMFUL "\"]",
     "[\"" HARMLESS "\"]"},
    {"POST /db/request?raft_index", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE | AUTH_QUERY,
     "[\"" HARMFUL "\"]", "[\"" HARMLESS "\"]"},
    {"POST /v2/pipeline", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE, PIPELINE(HARMFUL),
     PIPELINE(HARMLESS)},
    {"POST /v3/cursor", AUTH_EXECUTE | AUTH_QUERY, 0, "{}", "{}"},
    {"POST /db/transaction", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE | AUTH_QUERY,
     "[\"" HARMFUL "\"]", NULL},
    {"POST /db/query?level=weak", AUTH_QUERY, AUTH_QUERY, "[\"SELECT 1\"]", "[\"SELECT 1\"]"},
    {"POST /db/query?level=strong", AUTH_QUERY, AUTH_QUERY, "[\"SELECT 1\"]",
     "[\"SELECT 1\",\"" HARMFUL " RETURNING 1\"]"},
    {"POST /db/query?level=none", AUTH_QUERY, 0, "[\"SELECT 1\"]", "[\"" HARMFUL "\"]"},
    {"POST /db/sql", AUTH_QUERY, 0, "[\"SELECT 1\"]", "[\"" HARMFUL "\"]"},
    {"GET /db/changes?nofollow", AUTH_QUERY, 0, "", ""},
    {"GET /db/backup?fmt=sql&tables=kv", AUTH_BACKUP, AUTH_BACKUP, "", ""},
    {"POST /db/load", AUTH_LOAD, AUTH_LOAD, HARMFUL ";", NULL},
    {"POST /boot", AUTH_LOAD, AUTH_LOAD, HARMFUL ";", NULL},
    {"POST /snapshot", AUTH_SNAPSHOT, 0, "", NULL},
    {"POST /reap", AUTH_SNAPSHOT, 0, "", ""},
    {"DELETE /remove", AUTH_REMOVE, AUTH_REMOVE, "{\"id\":\"n1\"}", "{\"id\":\"nobody\"}"},
    {"POST /leader?wait", AUTH_LEADER_OPS, AUTH_LEADER_OPS, "", "{\"id\":\"nobody\"}"},
    {"GET /leader", AUTH_LEADER_OPS, 0, "", ""},
    {"GET /status?key=node", AUTH_STATUS, 0, "", NULL},
    {"GET /nodes", AUTH_STATUS, 0, "", ""},
    {"GET /metrics", AUTH_STATUS, 0, "", NULL},
    {"GET /debug/vars", AUTH_STATUS, 0, "", NULL},
    {"GET /licenses", AUTH_STATUS, 0, "", NULL},
    {"GET /db/running", AUTH_STATUS | AUTH_QUERY, 0, "", ""},
    {"DELETE /db/running/0", AUTH_STATUS | AUTH_QUERY | AUTH_EXECUTE, 0, "", ""},
    {"GET /readyz", AUTH_READY, 0, "", ""},
    {"GET /console/", AUTH_UI, 0, "", ""},
};

struct sim_permission_client {
    struct sim *sim;
    struct prng rng;
    struct env_timer timer; /* the next request, or the timeout of this one */
    struct sim_http_client http;
    char request[600];
    const struct endpoint *endpoint;
    struct sim_server *server;
    uint64_t invoke_ns;
    uint32_t user;
    bool granted_here;
    uint32_t lacks_elsewhere; /* permissions of the endpoint */
};

static void think(struct sim_permission_client *c)
{
    env_timer_arm(&c->timer, prng_range(&c->rng, 1, 2 * THINK_MS) * ENV_MS_NS);
}

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct sim_permission_client *c = ctx;
    bool busy = a->status == 503 && strstr(a->body, "too many passwords");
    bool executed = a->status == 200 && !strstr(a->body, "\"error\"");
    bool has_led = c->server->led_ns >= c->invoke_ns;
    const char *wrong = NULL;

    if (!c->granted_here && a->status != 401 && !busy)
        wrong = "has no permission";
    else if (c->granted_here && !c->lacks_elsewhere && a->status == 401)
        wrong = "has the permission";
    else if ((c->lacks_elsewhere & c->endpoint->leader_perms) && executed && !has_led)
        wrong = "has no permission on the leader";
    sim_evaluated(c->sim, SIM_A1);
    if (wrong)
        sim_violate(c->sim, SIM_A1, "user u%u %s, but %s answers %s with %d: %.100s", c->user,
                    wrong, c->server->name, c->endpoint->request, a->status, a->body);
    think(c);
}

static void on_broken(void *ctx, bool sent)
{
    (void)sent;
    think(ctx);
}

/* Returns the body; NULL: draw again. */
static const char *request_draw(struct sim_permission_client *c, bool known)
{
    struct sim *s = c->sim;
    const struct endpoint *e =
        &endpoints[prng_below(&c->rng, sizeof(endpoints) / sizeof(endpoints[0]))];
    uint32_t anybody = sim_user_perms(s, NULL, SIM_USER_COUNT);

    c->endpoint = e;
    c->server = &s->servers[prng_below(&c->rng, s->plan.node_count)];
    c->user = prng_chance_ppm(&c->rng, 500000)
                  ? c->server->at
                  : (uint32_t)prng_range(&c->rng, SIM_USERS_LOCAL, SIM_USER_COUNT - 1);
    c->granted_here =
        !(e->perms & ~(anybody | (known ? sim_user_perms(s, c->server, c->user) : 0)));
    c->lacks_elsewhere = e->perms & ~(anybody | (known ? sim_user_perms(s, NULL, c->user) : 0));
    return c->granted_here ? e->granted : e->refused;
}

static void on_timer(struct env_timer *t)
{
    static const char *const passwords[] = {"secret", "secret", "secret", "secret",
                                            "",       "secre",  "secrets"};
    struct sim_permission_client *c = t->ctx;
    const char *password = passwords[prng_below(&c->rng, 7)], *body = NULL;
    char credentials[32];
    struct buf encoded;

    if (c->http.due) {
        sim_http_client_break(&c->http);
        return;
    }
    if (c->sim->stop_clients)
        return;
    while (!body)
        body = request_draw(c, strcmp(password, "secret") == 0);
    (void)snprintf(credentials, sizeof(credentials), "u%u:%s", c->user, password);
    buf_init(&encoded, 64);
    (void)base64_append(&encoded, slice_str(credentials));
    (void)snprintf(
        c->request, sizeof(c->request),
        "%s HTTP/1.1\r\nHost: other\r\nAuthorization: Basic %.*s\r\nContent-Length: %zu\r\n\r\n%s",
        c->endpoint->request, (int)buf_len(&encoded), (const char *)encoded.data, strlen(body),
        body);
    buf_fini(&encoded);
    c->invoke_ns = world_now_ns(c->sim->world);
    env_timer_arm(t, TIMEOUT_MS * ENV_MS_NS);
    sim_http_client_ask(&c->http, c->server, slice_str(c->request), 1);
}

static void boot(struct env *e, void *ctx)
{
    struct sim_permission_client *c = ctx;

    c->http.env = e;
    env_timer_init(&c->timer, e, on_timer, c);
    think(c);
}

void sim_permission_client_create(struct sim *s)
{
    if (!s->plan.services.auth)
        return;
    struct sim_permission_client *c = s->permission_client = calloc(1, sizeof(*c));
    ASSERT(c);
    c->sim = s;
    c->http =
        (struct sim_http_client){.sim = s, .ctx = c, .answered = on_answered, .broken = on_broken};
    world_stream_init(s->world, &c->rng, "permissions", 0);
    host_start(world_host_add(s->world, "guest", NULL), boot, c);
    if (prng_chance_ppm(&c->rng, 300000)) /* may join as a read replica, but asks for a vote */
        sim_server_start(sim_outsider_add(s, SIM_ROLE_INTRUDER));
}
