/* sim_operator_client.c — a client for the endpoints of operators, and for invalid requests, in
 * some seeds (oracle C17). It sends the requests of sim_operator_requests.c, and compares the
 * documents about a node with that node. It also ends running requests and open transactions of
 * other clients, whose own checks then hold the server to its promise. */
#include "sim_actor.h"
#include "sim_failure.h"
#include "sim_operator_requests.h"
#include <cjson/cJSON.h>
#include <rq/node/access.h>
#include <stdio.h>
#include <stdlib.h>

struct sim_operator_client {
    struct sim_actor actor; /* must be the first field */
    const struct sim_operator_request *request;
    /* The request that the last response has led to, for the same server; method NULL: none. */
    struct sim_operator_request follow_up;
    char target[128], header[128];
    struct raft_view before;        /* of the server, when the request was sent */
    struct raft_view leader_before; /* the same of the leader; term 0: there was none */
    uint64_t leader_default_index;  /* its last command for `default` at that time */
    bool was_behind;                /* the server had not applied that command */
    uint64_t incarnation;           /* 0: it was not open */
};

static void require(struct sim_operator_client *c, bool holds, const char *fault)
{
    if (!holds)
        sim_violate(c->actor.sim, SIM_C17, "%s, from %s: %s", c->request->target,
                    c->actor.server->name, fault);
}

/* Returns false if the server is not open. */
static bool view_get(const struct sim_server *v, struct raft_view *out)
{
    if (v->node && v->open)
        raft_view_get(node_raft(v->node), out);
    return v->node && v->open;
}

/* ---- documents about a node ------------------------------------------------------------------ */

/* path: names with dots between them. */
static const cJSON *item_at(const cJSON *item, const char *path)
{
    char name[64];

    for (int len; sscanf(path, "%63[^.]%n", name, &len) == 1; path += len + (path[len] == '.'))
        item = cJSON_GetObjectItemCaseSensitive(item, name);
    return item;
}

static const char *text_at(const cJSON *item, const char *path)
{
    const char *text = cJSON_GetStringValue(item_at(item, path));

    return text ? text : "";
}

/* The numbers only grow, so the reported one lies between those before and after the request. */
static void progress_check(struct sim_operator_client *c, const struct raft_view *now, double term,
                           double commit, double applied)
{
    const struct raft_view *before = &c->before;

    require(c, term >= (double)before->hard.term && term <= (double)now->hard.term, "wrong term");
    require(c, commit >= (double)before->commit_index && commit <= (double)now->commit_index,
            "wrong commit index");
    require(c, applied <= commit, "wrong applied index");
}

static void status_check(struct sim_operator_client *c, const struct raft_view *now,
                         const cJSON *root)
{
    const cJSON *raft = item_at(root, "store.raft");
    bool leads = strcmp(text_at(raft, "state"), "Leader") == 0;

    require(c, strcmp(text_at(root, "store.node_id"), c->actor.server->name) == 0, "wrong node_id");
    progress_check(c, now, cJSON_GetNumberValue(item_at(raft, "term")),
                   cJSON_GetNumberValue(item_at(raft, "commit_index")),
                   cJSON_GetNumberValue(item_at(raft, "applied_index")));
    if (now->hard.term == c->before.hard.term && now->role == c->before.role)
        require(c, leads == (now->role == RAFT_LEADER), "wrong state");
    const char *leader = text_at(root, "store.leader.node_id"); /* none while it removes itself */
    require(c, !leads || !leader[0] || strcmp(leader, c->actor.server->name) == 0,
            "a leader names another one");
}

static double metric(const char *body, const char *name)
{
    const char *at = strstr(body, name);

    return at ? strtod(at + strlen(name), NULL) : -1;
}

static void metrics_check(struct sim_operator_client *c, const struct raft_view *now,
                          const char *body)
{
    for (const char *line = body, *end; (end = strchr(line, '\n')); line = end + 1) {
        const char *value = end;
        char *value_end;
        while (value > line && value[-1] != ' ')
            value--;
        (void)strtod(value, &value_end);
        require(c, line[0] == '#' || (strncmp(line, "rqlited_", 8) == 0 && value_end == end),
                "a line is not a metric");
    }
    progress_check(c, now, metric(body, "\nrqlited_raft_term "),
                   metric(body, "\nrqlited_raft_commit_index "),
                   metric(body, "\nrqlited_raft_applied_index "));
}

static void nodes_check(struct sim_operator_client *c, const struct raft_view *now,
                        const cJSON *root)
{
    const cJSON *nodes = item_at(root, "nodes"), *node;
    const char *previous = "";
    int leaders = 0;

    cJSON_ArrayForEach(node, nodes)
    {
        bool reachable = cJSON_IsTrue(item_at(node, "reachable"));
        require(c, strcmp(previous, text_at(node, "id")) < 0, "the nodes are not sorted");
        require(c, reachable == !item_at(node, "error"), "reachable contradicts error");
        previous = text_at(node, "id");
        leaders += cJSON_IsTrue(item_at(node, "leader"));
        require(c, reachable || c->actor.sim->disturbed, "a node is not reachable without a fault");
    }
    require(c, leaders <= 1, "two leaders");
    if (now->conf_index == c->before.conf_index && now->hard.term == c->before.hard.term)
        require(c, cJSON_GetArraySize(nodes) == (int)now->conf->count, "a member is missing");
}

/* ---- requests that follow from a response ---------------------------------------------------- */

static void running_end(struct sim_operator_client *c, const cJSON *root)
{
    const cJSON *list = item_at(root, "requests");
    bool of_requests = cJSON_GetArraySize(list) > 0 && sim_actor_chance(&c->actor, 80);

    list = of_requests ? list : item_at(root, "transactions");
    const cJSON *victim = cJSON_GetArrayItem(list, 0);
    /* A queue drops a batch that is ended, although its clients have their responses. */
    if (!victim || !c->actor.sim->disturbed || c->actor.sim->faults_over ||
        strncmp(text_at(victim, "sql"), "INSERT INTO ledger", 18) == 0)
        return;
    (void)snprintf(c->target, sizeof(c->target), "/db/%s/%s",
                   of_requests ? "running" : "transaction", text_at(victim, "id"));
    c->follow_up = (struct sim_operator_request){"DELETE", c->target, .expected = {{200, "{"}}};
    c->follow_up.expected[1] = of_requests ? (struct sim_expected){404, "no such request"}
                                           : (struct sim_expected){400, "COMMIT was sent"};
    if (of_requests) /* it cannot be ended, or not here */
        c->follow_up.expected[2] = (struct sim_expected){409, " end"};
}

static void holder_end(struct sim_operator_client *c, const cJSON *root)
{
    const cJSON *victim = cJSON_GetArrayItem(item_at(root, "holders"), 0);

    if (!victim || !c->actor.sim->disturbed || c->actor.sim->faults_over ||
        strcmp(text_at(victim, "kind"), "transaction") != 0)
        return;
    (void)snprintf(c->target, sizeof(c->target), "/db/writers/%s?timeout=200ms",
                   text_at(victim, "id"));
    c->follow_up = (struct sim_operator_request){"DELETE", c->target,
                                                 .expected = {{200, "{}"},
                                                              {202, "{}"},
                                                              {404, "no such holder"},
                                                              {409, "cannot be ended"},
                                                              {503, "no leader has responded"}}};
}

static void console_follow(struct sim_operator_client *c, const struct sim_answer *a)
{
    const struct http_header *tag = http_header_find(a->message, "ETag");
    const char *file = strstr(a->body, "static/");

    require(c, tag && file, "the page has no ETag, or no files");
    if (!tag || !file)
        return;
    bool again = sim_actor_chance(&c->actor, 50);
    (void)snprintf(c->target, sizeof(c->target), "/console/%.*s",
                   again ? 0 : (int)strcspn(file, "\""), file);
    (void)snprintf(c->header, sizeof(c->header), "If-None-Match: %.*s\r\nAccept-Encoding: gzip\r\n",
                   (int)tag->value.len, (const char *)tag->value.data);
    c->follow_up = (struct sim_operator_request){
        "GET", c->target, c->header, .expected = {{again ? 304 : 200, again ? "" : "\x1f\x8b"}}};
}

static uint64_t last_index_of_default(const struct sim_server *v)
{
    return catalog_find_id(node_catalog(v->node), WIRE_DEFAULT_ID)->database.last_index;
}

/* The index of `default` can lag behind entries of other databases, which have none of its rows. A command
 * for `default` that was committed after the request was sent need not be applied either. */
static bool has_rows_of_leader(const struct sim_operator_client *c)
{
    const struct sim_server *v = c->actor.server;
    const uint64_t index = c->leader_before.commit_index, applied = sim_applied_index(v);
    const uint64_t last = last_index_of_default(v);

    if (applied >= index)
        return true;
    /* One of several databases that is stalled for lack of space does not count for /readyz. */
    if (node_catalog(v->node)->count > 1 && sim_disk_was_full(v->sim) &&
        node_default_is_stalled(v->node))
        return node_export_position(v->node).index >= index;
    return node_export_position(v->node).index >= index &&
           applied >= (last <= index ? last : c->leader_default_index);
}

/* A ready follower has synced and applied what its leader had committed before the request. */
static void ready_check(struct sim_operator_client *c, const struct raft_view *now)
{
    const struct raft_view *leader = &c->leader_before;

    if (leader->hard.term == 0 || c->before.hard.term != leader->hard.term ||
        c->before.role == RAFT_LEADER || now->hard.term != leader->hard.term)
        return;
    require(c, has_rows_of_leader(c), "it is ready, but lacks rows");
    require(c, now->durable_index >= leader->commit_index, "it is ready, but lacks entries");
    if (now->conf_index == c->before.conf_index)
        require(c, now->am_voter || c->actor.server->plan->replica || c->actor.server->was_demoted,
                "it is ready, but has no vote");
}

/* ---- requests and responses ------------------------------------------------------------------ */

static void history_check(struct sim_operator_client *c, const struct raft_view *now,
                          const cJSON *root)
{
    const cJSON *command,
        *end = item_at(root, "next") ? item_at(root, "next") : item_at(root, "first_index");
    double later = (double)now->commit_index;

    cJSON_ArrayForEach(command, item_at(root, "commands"))
    {
        double index = cJSON_GetNumberValue(item_at(command, "index"));
        require(c, index <= later && sim_raft_committed_ns(c->actor.sim, (uint64_t)index),
                "a command is out of order, or not committed");
        later = index;
    }
    require(c,
            end && end->valuedouble <= later + (cJSON_GetArraySize(item_at(root, "commands")) == 0),
            "the next page would repeat a command");
}

static void content_check(struct sim_operator_client *c, const struct sim_answer *a)
{
    const struct sim_server *v = c->actor.server;
    enum sim_operator_check check = c->request->check;
    struct raft_view now;

    if (a->status / 100 != 2 || !view_get(v, &now) || c->incarnation != host_incarnation(v->host) ||
        c->incarnation != a->incarnation)
        return;
    cJSON *root = check <= SIM_CHECK_RUNNING && check ? cJSON_Parse(a->body) : NULL;
    if (check == SIM_CHECK_STATUS)
        status_check(c, &now, root);
    else if (check == SIM_CHECK_NODES)
        nodes_check(c, &now, root);
    else if (check == SIM_CHECK_HISTORY)
        history_check(c, &now, root);
    else if (check == SIM_CHECK_RUNNING)
        running_end(c, root);
    else if (check == SIM_CHECK_WRITERS)
        holder_end(c, root);
    else if (check == SIM_CHECK_METRICS)
        metrics_check(c, &now, a->body);
    else if (check == SIM_CHECK_CONSOLE)
        console_follow(c, a);
    else if (check == SIM_CHECK_READY)
        ready_check(c, &now);
    cJSON_Delete(root);
}

static bool is_expected(const struct sim_expected *e, const struct sim_answer *a)
{
    size_t at;

    if (a->status != e->status)
        return false;
    if (e->text[0] == '{' && e->text[1])
        return sim_json_matches(slice_str(e->text), slice_of(a->body, a->len), &at);
    return e->text[0] ? strstr(a->body, e->text) != NULL : a->len == 0;
}

/* A response to HEAD has no text. A client of HTTP/1.0 does not notice that a crash, or an error
 * after the first rows, has cut off its response. */
static bool may_be_incomplete(const struct sim_operator_client *c, const struct sim_answer *a)
{
    const struct host *host = c->actor.server->host;

    if (c->request->method)
        return strcmp(c->request->method, "HEAD") == 0 && a->status == 503;
    return !host_up(host) || host_incarnation(host) != a->incarnation ||
           (a->status == 200 && strstr(a->body, "\"values\"") && !strstr(a->body, "]}]}"));
}

/* With syncs of 10 ms, opening a few databases keeps the disk busy for longer than the timeout. */
static bool may_sync_late(struct sim *s, const struct sim_answer *a)
{
    const bool is_late =
        a->status == 503 && strstr(a->body, "[+]sync timeout waiting for commit index");

    return sim_skipped(s, SIM_SKIP_LATE_SYNC,
                       is_late && s->plan.disk.sync_ns >= 10 * ENV_MS_NS &&
                           s->plan.tenant_count > 0);
}

/* If the leader keeps few entries, a follower can need a snapshot without any fault. And the clients
 * start when the leader has restored a backup, which a follower may still be applying. */
static bool may_catch_up(const struct sim_operator_client *c, const struct sim_answer *a)
{
    const bool applies_restore = c->was_behind && strstr(a->body, "restore of a backup");

    return sim_skipped(c->actor.sim, SIM_SKIP_CATCH_UP,
                       a->failure.rc == ERR_NOT_READY &&
                           (c->actor.server->needed_snapshot || applies_restore));
}

/* A report that the node is not ready has the code of a refusal, but is the result of its request. */
static bool is_refusal(const struct sim_operator_request *r, const struct sim_answer *a)
{
    return sim_failure_is_possible(a) && !(r->needs_quiet && a->failure.rc == ERR_NOT_READY);
}

/* A priority moves the leadership without any fault. */
static bool was_quiet(const struct sim_actor *actor)
{
    const struct sim *s = actor->sim;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].lacked_leader_ns >= actor->http.asked.at_ns)
            return false;
    return !s->disturbed;
}

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    struct sim_operator_client *c = (struct sim_operator_client *)actor;
    const struct sim_operator_request *r = c->request;

    /* After a failed allocation, these diagnostics lack the members that did not fit. */
    if (actor->sim->plan.family[SIM_FAMILY_NO_MEMORY] &&
        (strncmp(r->target, "/status", 7) == 0 || strncmp(r->target, "/debug/vars", 11) == 0 ||
         r->check == SIM_CHECK_RUNNING || r->check == SIM_CHECK_WRITERS))
        a = NULL;
    bool expected = false;
    for (size_t i = 0; a && i < sizeof(r->expected) / sizeof(r->expected[0]); i++)
        expected |= is_expected(&r->expected[i], a);

    c->follow_up.method = NULL;
    actor->sim->result->ok += expected;
    if (a)
        sim_evaluated(actor->sim, SIM_C17);
    if (expected)
        content_check(c, a);
    else if (a && !is_refusal(r, a) && !may_be_incomplete(c, a) &&
             !(r->needs_quiet && a->status >= 500 && !was_quiet(actor)) &&
             !may_sync_late(actor->sim, a) && !may_catch_up(c, a))
        sim_violate(actor->sim, SIM_C17, "%.60s %.100s got status %d: %.200s", r->target,
                    r->body ? r->body : "", a->status, a->body);
    if (!r->method) /* the server ends the connection */
        sim_http_client_drop(&actor->http);
    return c->follow_up.method ? 0 : prng_range(&actor->rng, 1, 2 * actor->sim->plan.think_ns);
}

static void next(struct sim_actor *a)
{
    struct sim_operator_client *c = (struct sim_operator_client *)a;
    struct sim *s = a->sim;
    const struct sim_operator_request *r = &c->follow_up;
    bool follows = c->follow_up.method != NULL;
    bool may_transfer = s->plan.family[SIM_FAMILY_TRANSFER] && s->disturbed && !s->faults_over;

    if (!follows) {
        do
            r = sim_operator_request_draw(&a->rng);
        while (r->check == SIM_CHECK_TRANSFER && !may_transfer);
        a->server = &s->servers[prng_below(&a->rng, s->plan.node_count)];
    }
    c->request = r;
    if (r->method) {
        sim_actor_build(a, r->method, r->target, r->header ? r->header : "",
                        slice_str(r->body ? r->body : ""));
    } else {
        sim_text_truncate(&a->request, 0);
        sim_text_add(&a->request, "%s", r->target);
    }
    const struct sim_server *leader = sim_leader(a->server->sim);
    if (leader && view_get(leader, &c->leader_before))
        c->leader_default_index = last_index_of_default(leader);
    else
        c->leader_before.hard.term = 0;
    c->incarnation = view_get(a->server, &c->before) ? host_incarnation(a->server->host) : 0;
    c->was_behind = c->incarnation && sim_applied_index(a->server) < c->leader_default_index;
    sim_actor_send(a, a->server);
}

void sim_operator_client_create(struct sim *s)
{
    if (!s->plan.operates)
        return;
    struct sim_operator_client *c = calloc(1, sizeof(*c));
    s->operator_client = c;
    c->actor = (struct sim_actor){
        .next = next, .answered = answered, .timeout_ns = s->plan.client_timeout_ns};
    sim_actor_start(&c->actor, s, "operator", s->plan.think_ns);
}

void sim_operator_client_destroy(struct sim *s)
{
    if (s->operator_client)
        sim_actor_fini(&s->operator_client->actor);
    free(s->operator_client);
}
