/* sim_single_request.c — single requests of the checks, outside of any history, at any time of the
 * run; also one long request that runs while others are sent. */
#include "sim_http_client.h"
#include <stdlib.h>
#include <string.h>

struct sim_requester {
    struct sim_http_client http;
    struct host *host;
    struct sim_server *server;
    struct sim_text request;
    bool done;
    int status;
    char *body;
    size_t body_len;
};

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct sim_requester *k = ctx;

    if (world_tracing(k->http.sim->world))
        world_trace(k->http.sim->world, "answer single: %d %.300s", a->status, a->body);
    k->status = a->status;
    free(k->body);
    k->body = malloc(a->len + 1);
    memcpy(k->body, a->body, a->len + 1);
    k->body_len = a->len;
    k->done = true;
}

static void on_broken(void *ctx, bool sent)
{
    struct sim_requester *k = ctx;
    (void)sent;
    k->done = true;
}

static bool unmet(void *ctx)
{
    struct sim_requester *k = ctx;
    return sim_after_event(k->http.sim) && !k->done;
}

static void boot(struct env *e, void *ctx)
{
    struct sim_requester *k = ctx;
    k->http.env = e;
}

static void start(struct env *e, void *ctx)
{
    struct sim_requester *k = ctx;
    (void)e;
    sim_http_client_drop(&k->http);
    sim_http_client_ask(&k->http, k->server, sim_text_slice(&k->request), 1);
}

static void stop(struct env *e, void *ctx)
{
    struct sim_requester *k = ctx;
    (void)e;
    sim_http_client_drop(&k->http);
}

static bool ask_begin(struct sim_requester *k, struct sim_server *v, const char *method,
                      const char *target, const char *body)
{
    sim_text_truncate(&k->request, 0);
    sim_http_request_add(&k->request, &k->http, method, target, "", slice_str(body));
    k->server = v;
    k->done = false;
    k->status = 0;
    if (!k->http.env) /* the start of the client's host is an event */
        (void)world_run_for(k->http.sim->world, 1000);
    return host_call(k->host, start, k);
}

static char *ask_end(struct sim_requester *k, int *status)
{
    (void)host_call(k->host, stop, k);
    *status = k->status;
    char *answer = k->body;
    k->body = NULL;
    return answer;
}

char *sim_single_request(struct sim *s, struct sim_server *v, const char *method,
                         const char *target, const char *body, uint64_t timeout_ns, int *status)
{
    struct sim_requester *k = s->requester;

    if (!ask_begin(k, v, method, target, body))
        return NULL;
    (void)world_run_while(s->world, timeout_ns, unmet, k);
    return ask_end(k, status);
}

size_t sim_single_request_len(const struct sim *s)
{
    return s->requester->body_len;
}

static struct sim_requester *requester_new(struct sim *s, const char *name)
{
    struct sim_requester *k = calloc(1, sizeof(*k));

    k->http.sim = s;
    k->http.ctx = k;
    k->http.answered = on_answered;
    k->http.broken = on_broken;
    k->host = world_host_add(s->world, name, NULL);
    host_start(k->host, boot, k);
    return k;
}

void sim_ask_long(struct sim *s, struct sim_server *v, const char *target, const char *body)
{
    if (!s->long_requester)
        s->long_requester = requester_new(s, "long");
    (void)ask_begin(s->long_requester, v, "POST", target, body);
}

bool sim_ask_long_done(struct sim *s)
{
    return s->long_requester->done;
}

char *sim_ask_long_end(struct sim *s, int *status)
{
    return ask_end(s->long_requester, status);
}

void sim_requester_create(struct sim *s)
{
    s->requester = requester_new(s, "c0");
}

static void requester_free(struct sim_requester *k)
{
    if (!k)
        return;
    sim_text_free(&k->request);
    free(k->body);
    free(k);
}

void sim_requester_destroy(struct sim *s)
{
    requester_free(s->requester);
    requester_free(s->long_requester);
}
