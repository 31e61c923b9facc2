/* sim_single_request.c — single requests of the checks, outside of any history, at any time of the
 * run; also long requests that run while others are sent. */
#include "sim_http_client.h"
#include <rq/util/assert.h>
#include <stdio.h>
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

enum { LONG_MAX_COUNT = 16 };

struct sim_long_requests {
    struct sim_requester *at[LONG_MAX_COUNT]; /* NULL until the first use */
    uint32_t first, count;                    /* of those that are in use */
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

/* method NULL: body has the handshake and the frames of a WebSocket. */
static bool ask_begin(struct sim_requester *k, struct sim_server *v, const char *method,
                      const char *target, struct slice body)
{
    sim_text_truncate(&k->request, 0);
    k->http.socket = !method;
    if (!method)
        sim_text_put(&k->request, body);
    else if (target[0] == '/')
        sim_http_request_add(&k->request, &k->http, method, target, "", body);
    else
        sim_text_put(&k->request, slice_str(target));
    if (world_tracing(k->http.sim->world))
        world_trace(k->http.sim->world, "request single to %s: %.4000s", v->name, k->request.data);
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

char *sim_single_request_bytes(struct sim *s, struct sim_server *v, const char *method,
                               const char *target, struct slice body, uint64_t timeout_ns,
                               int *status)
{
    struct sim_requester *k = s->requesters.single;

    if (!ask_begin(k, v, method, target, body))
        return NULL;
    (void)world_run_while(s->world, timeout_ns, unmet, k);
    return ask_end(k, status);
}

char *sim_single_request(struct sim *s, struct sim_server *v, const char *method,
                         const char *target, const char *body, uint64_t timeout_ns, int *status)
{
    return sim_single_request_bytes(s, v, method, target, slice_str(body), timeout_ns, status);
}

char *sim_single_request_socket(struct sim *s, struct sim_server *v, const char *const *messages,
                                uint64_t timeout_ns)
{
    struct sim_text bytes = {0};
    int status = 0;

    sim_socket_open_add(&bytes, &s->requesters.single->http);
    for (; *messages; messages++)
        sim_socket_message_add(&bytes, &s->requesters.single->http, *messages);
    char *answer =
        sim_single_request_bytes(s, v, NULL, NULL, sim_text_slice(&bytes), timeout_ns, &status);
    sim_text_free(&bytes);
    return answer;
}

size_t sim_single_request_len(const struct sim *s)
{
    return s->requesters.single->body_len;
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

void sim_ask_long_bytes(struct sim *s, struct sim_server *v, const char *target, struct slice body)
{
    struct sim_long_requests *all = s->requesters.long_requests;
    uint32_t at = all->first + all->count++;
    char name[16];

    ASSERT(at < LONG_MAX_COUNT);
    (void)snprintf(name, sizeof(name), "long%u", at);
    if (!all->at[at])
        all->at[at] = requester_new(s, name);
    (void)ask_begin(all->at[at], v, "POST", target, body);
}

void sim_ask_long(struct sim *s, struct sim_server *v, const char *target, const char *body)
{
    sim_ask_long_bytes(s, v, target, slice_str(body));
}

bool sim_ask_long_done(struct sim *s)
{
    const struct sim_long_requests *all = s->requesters.long_requests;

    for (uint32_t i = 0; i < all->count; i++)
        if (!all->at[all->first + i]->done)
            return false;
    return true;
}

char *sim_ask_long_end(struct sim *s, int *status)
{
    struct sim_long_requests *all = s->requesters.long_requests;
    struct sim_requester *k = all->at[all->first];

    all->first = --all->count ? all->first + 1 : 0;
    return ask_end(k, status);
}

void sim_requester_create(struct sim *s)
{
    s->requesters.single = requester_new(s, "c0");
    s->requesters.long_requests = calloc(1, sizeof(*s->requesters.long_requests));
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
    requester_free(s->requesters.single);
    for (uint32_t i = 0; i < LONG_MAX_COUNT; i++)
        requester_free(s->requesters.long_requests->at[i]);
    free(s->requesters.long_requests);
}

struct host *sim_requester_host(const struct sim *s)
{
    return s->requesters.single->host;
}
