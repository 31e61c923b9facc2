/* sim_permission_client.c — sends requests as users with few permissions, in seeds with -auth
 * (oracle A1). The table below is written from reference/security.md, "Permissions", not from the
 * table of routes.
 *
 * A request that the node must refuse would change a row that every read checks, or remove a
 * member. A user can also have a permission on the receiving node only: then the leader must refuse
 * the forwarded request. */
#include "sim_actor.h"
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
    const char *method, *target;
    uint32_t perms;
    uint32_t leader_perms; /* it cannot succeed without these on the leader */
    const char *refused;   /* body for a user without the permissions */
    const char *granted;   /* body for one with them; NULL: not sent */
} endpoints[] = {
    {"POST", "/db/execute?raft_index", AUTH_EXECUTE, AUTH_EXECUTE, "[\"" HARMFUL "\"]",
     "[\"" HARMLESS "\"]"},
    {"POST", "/db/execute?queue&wait", AUTH_EXECUTE, AUTH_EXECUTE, "[\"" HARMFUL "\"]",
     "[\"" HARMLESS "\"]"},
    {"POST", "/db/request?raft_index", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE | AUTH_QUERY,
     "[\"" HARMFUL "\"]", "[\"" HARMLESS "\"]"},
    {"POST", "/v2/pipeline", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE, PIPELINE(HARMFUL),
     PIPELINE(HARMLESS)},
    {"POST", "/v3/cursor", AUTH_EXECUTE | AUTH_QUERY, 0, "{}", "{}"},
    {"POST", "/db/transaction", AUTH_EXECUTE | AUTH_QUERY, AUTH_EXECUTE | AUTH_QUERY, "", NULL},
    {"POST", "/db/query?level=weak", AUTH_QUERY, AUTH_QUERY, "[\"SELECT 1\"]", "[\"SELECT 1\"]"},
    {"POST", "/db/query?level=strong", AUTH_QUERY, AUTH_QUERY, "[\"SELECT 1\"]",
     "[\"SELECT 1\",\"" HARMFUL " RETURNING 1\"]"},
    {"POST", "/db/query?level=none", AUTH_QUERY, 0, "[\"SELECT 1\"]", "[\"" HARMFUL "\"]"},
    {"POST", "/db/sql", AUTH_QUERY, 0, "[\"SELECT 1\"]", "[\"" HARMFUL "\"]"},
    {"GET", "/db/changes?nofollow", AUTH_QUERY, 0, "", ""},
    {"GET", "/db/backup?fmt=sql&tables=kv", AUTH_BACKUP, AUTH_BACKUP, "", ""},
    {"POST", "/db/load", AUTH_LOAD, AUTH_LOAD, HARMFUL ";", NULL},
    {"POST", "/boot", AUTH_LOAD, AUTH_LOAD, HARMFUL ";", NULL},
    {"POST", "/snapshot", AUTH_SNAPSHOT, 0, "", NULL},
    {"POST", "/reap", AUTH_SNAPSHOT, 0, "", ""},
    {"DELETE", "/remove", AUTH_REMOVE, AUTH_REMOVE, "{\"id\":\"n1\"}", "{\"id\":\"no one\"}"},
    {"POST", "/leader?wait", AUTH_LEADER_OPS, AUTH_LEADER_OPS, "", "{\"id\":\"no one\"}"},
    {"GET", "/leader", AUTH_LEADER_OPS, 0, "", ""},
    {"GET", "/status?key=node", AUTH_STATUS, 0, "", NULL},
    {"GET", "/nodes", AUTH_STATUS, 0, "", ""},
    {"GET", "/metrics", AUTH_STATUS, 0, "", NULL},
    {"GET", "/debug/vars", AUTH_STATUS, 0, "", NULL},
    {"GET", "/licenses", AUTH_STATUS, 0, "", NULL},
    {"GET", "/db/statements", AUTH_STATUS | AUTH_QUERY, 0, "", ""},
    {"DELETE", "/db/statements", AUTH_STATUS | AUTH_QUERY | AUTH_EXECUTE, 0, "", ""},
    {"GET", "/db/history", AUTH_BACKUP, 0, "", ""},
    {"GET", "/activity?timeout=500ms", AUTH_STATUS, 0, "", ""},
    {"GET", "/db/running", AUTH_STATUS | AUTH_QUERY, 0, "", ""},
    {"DELETE", "/db/running/0", AUTH_STATUS | AUTH_QUERY | AUTH_EXECUTE, 0, "", ""},
    {"GET", "/readyz", AUTH_READY, 0, "", ""},
    {"GET", "/console/", AUTH_UI, 0, "", ""},
};

struct sim_permission_client {
    struct sim_actor actor; /* must be the first field */
    const struct endpoint *endpoint;
    uint64_t invoke_ns;
    uint32_t user;
    bool granted_here;
    bool may_read;            /* an endpoint of libSQL then refuses only the statement */
    uint32_t lacks_elsewhere; /* permissions of the endpoint */
};

static void answer_check(struct sim_permission_client *c, const struct sim_answer *a)
{
    /* Too many connections or passwords, too much input, or a failed allocation. */
    bool busy = a->failure.rc == ERR_FULL || a->failure.rc == ERR_TOO_MANY_CONNECTIONS ||
                a->failure.rc == ERR_NOMEM;
    bool executed = a->status == 200 && !strstr(a->body, "\"error\"");
    bool has_led = c->actor.server->led_ns >= c->invoke_ns;
    const char *wrong = NULL;

    if (!c->granted_here && (c->may_read ? executed : a->status != 401 && !busy))
        wrong = "has no permission";
    else if (c->granted_here && !c->lacks_elsewhere && a->status == 401)
        wrong = "has the permission";
    else if ((c->lacks_elsewhere & c->endpoint->leader_perms) && executed && !has_led)
        wrong = "has no permission on the leader";
    sim_evaluated(c->actor.sim, SIM_A1);
    if (wrong)
        sim_violate(c->actor.sim, SIM_A1, "user u%u %s, but %s answers %s with %d: %.100s", c->user,
                    wrong, c->actor.server->name, c->endpoint->target, a->status, a->body);
}

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    if (a)
        answer_check((struct sim_permission_client *)actor, a);
    return prng_range(&actor->rng, 1, 2 * THINK_MS) * ENV_MS_NS;
}

/* Returns the body; NULL: draw again. */
static const char *request_draw(struct sim_permission_client *c, bool known)
{
    struct sim *s = c->actor.sim;
    const struct endpoint *e =
        &endpoints[prng_below(&c->actor.rng, sizeof(endpoints) / sizeof(endpoints[0]))];
    uint32_t anybody = sim_user_perms(s, NULL, SIM_USER_COUNT);

    c->endpoint = e;
    c->actor.server = &s->servers[prng_below(&c->actor.rng, s->plan.node_count)];
    c->user = prng_chance_ppm(&c->actor.rng, 500000)
                  ? c->actor.server->at
                  : (uint32_t)prng_range(&c->actor.rng, SIM_USERS_LOCAL, SIM_USER_COUNT - 1);
    const uint32_t here = anybody | (known ? sim_user_perms(s, c->actor.server, c->user) : 0);
    c->granted_here = !(e->perms & ~here);
    c->may_read = e->target[1] == 'v' && (here & AUTH_QUERY);
    c->lacks_elsewhere = e->perms & ~(anybody | (known ? sim_user_perms(s, NULL, c->user) : 0));
    return c->granted_here ? e->granted : e->refused;
}

static void next(struct sim_actor *a)
{
    static const char *const passwords[] = {"secret", "secret", "secret", "secret",
                                            "",       "secre",  "secrets"};
    struct sim_permission_client *c = (struct sim_permission_client *)a;
    const char *password = passwords[prng_below(&c->actor.rng, 7)], *body = NULL;
    char credentials[32], header[128];
    struct buf encoded;

    while (!body)
        body = request_draw(c, strcmp(password, "secret") == 0);
    (void)snprintf(credentials, sizeof(credentials), "u%u:%s", c->user, password);
    buf_init(&encoded, 64);
    (void)base64_append(&encoded, slice_str(credentials));
    (void)snprintf(header, sizeof(header), "Authorization: Basic %.*s\r\n", (int)buf_len(&encoded),
                   (const char *)encoded.data);
    buf_fini(&encoded);
    c->invoke_ns = world_now_ns(c->actor.sim->world);
    sim_actor_build(a, c->endpoint->method, c->endpoint->target, header, slice_str(body));
    sim_actor_send(a, a->server);
}

void sim_permission_client_create(struct sim *s)
{
    if (!s->plan.services.auth)
        return;
    struct sim_permission_client *c = s->permission_client = calloc(1, sizeof(*c));
    ASSERT(c);
    c->actor = (struct sim_actor){
        .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
    sim_actor_start(&c->actor, s, "guest", THINK_MS * ENV_MS_NS);
    if (prng_chance_ppm(&c->actor.rng,
                        300000)) /* may join as a read replica, but asks for a vote */
        sim_server_start(sim_outsider_add(s, SIM_ROLE_INTRUDER));
}

void sim_permission_client_destroy(struct sim *s)
{
    if (s->permission_client)
        sim_actor_fini(&s->permission_client->actor);
    free(s->permission_client);
}
