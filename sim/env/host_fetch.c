/* host_fetch.c — env_fetch and env_resolve of a host: carries a request to a simulated peer
 * (sim_peer.h) and the reply back, while the job waits. */
#include "env/world_int.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <stdlib.h>
#include <strings.h>

enum { MESSAGE_MAX = 64 * 1024 * 1024, RESOLVE_TIMEOUT_MS = 3000, STATUS_BUSY = 503 };

enum fate { DELIVERED, REFUSED, REQUEST_LOST, REPLY_LOST, BUSY, SLOW };

/* It belongs to the world, because the sender can crash at any time. */
struct exchange {
    struct list in_world;
    struct sim_peer_config *peer;
    struct sim_peer_request request;
    struct sim_peer_response response;
    char *storage, *unused; /* of the texts and the body of the request */
    enum fate fate;
    bool travelling, awaited;
};

struct sim_peer_config *world_peer_add(struct world *w, const struct sim_peer_config *c)
{
    ASSERT(w->peer_count < WORLD_PEER_MAX);
    w->peers[w->peer_count] = *c;
    return &w->peers[w->peer_count++];
}

static struct sim_peer_config *peer_find(struct world *w, const char *authority, size_t len)
{
    for (size_t i = 0; i < w->peer_count; i++)
        if (slice_equal_str(slice_of(authority, len), w->peers[i].authority))
            return &w->peers[i];
    return NULL;
}

const char *sim_peer_header(const struct sim_peer_request *r, const char *name)
{
    for (size_t i = 0; i < r->header_count; i++)
        if (strcasecmp(r->headers[i].name, name) == 0)
            return r->headers[i].value;
    return "";
}

/* ---- exchanges ------------------------------------------------------------------------------- */

static void exchange_free(struct exchange *x)
{
    struct sim_pool *was = sim_pool_switch(NULL);

    list_remove(&x->in_world);
    buf_fini(&x->response.headers);
    buf_fini(&x->response.body);
    free(x->storage);
    free(x);
    (void)sim_pool_switch(was);
}

void world_exchanges_free(struct world *w)
{
    while (!list_empty(&w->exchanges))
        exchange_free(LIST_ENTRY(w->exchanges.next, struct exchange, in_world));
}

static char *text_copy(struct exchange *x, const char *text)
{
    char *copy = x->unused;

    x->unused = stpcpy(copy, text) + 1;
    return copy;
}

/* Copies everything but the body, for which x->unused has space. */
static struct exchange *exchange_create(struct host *h, const struct env_fetch *f,
                                        const char *target)
{
    struct exchange *x = calloc(1, sizeof(*x));
    const char *user = f->user ? f->user : "";
    size_t bytes = strlen(f->method) + strlen(target) + strlen(user) + 3;

    ASSERT(x && f->header_count <= SIM_PEER_HEADERS_MAX);
    for (size_t i = 0; i < f->header_count; i++)
        bytes += strlen(f->headers[i].name) + strlen(f->headers[i].value) + 2;
    x->storage = x->unused = malloc(bytes + (size_t)env_fetch_body_len(&f->body));
    ASSERT(x->storage);
    list_push_back(&h->world->exchanges, &x->in_world);
    buf_init(&x->response.headers, MESSAGE_MAX);
    buf_init(&x->response.body, MESSAGE_MAX);

    struct sim_peer_request *r = &x->request;
    char *path = text_copy(x, target), *mark = strchr(path, '?');
    if (mark)
        *mark = '\0';
    r->from = h;
    r->method = text_copy(x, f->method);
    r->path = path;
    r->query = mark ? mark + 1 : "";
    r->user = text_copy(x, user);
    for (; r->header_count < f->header_count; r->header_count++) {
        r->headers[r->header_count].name = text_copy(x, f->headers[r->header_count].name);
        r->headers[r->header_count].value = text_copy(x, f->headers[r->header_count].value);
    }
    return x;
}

static int body_copy(struct exchange *x, const struct env_fetch_body *b)
{
    size_t len = (size_t)env_fetch_body_len(b), got;

    for (size_t at = 0; at < len; at += got) {
        int rc = env_fetch_body_read(b, at, x->unused + at, len - at, &got);
        if (rc)
            return rc;
    }
    x->request.body = slice_of(x->unused, len);
    return 0;
}

static void arrive(struct world *w, const struct event *ev)
{
    struct exchange *x = ev->ctx;
    const struct sim_peer_request *r = &x->request;

    if (x->fate == BUSY)
        x->response.status = STATUS_BUSY;
    else
        x->peer->serve(x->peer->ctx, r, &x->response);
    ASSERT(x->response.status && !x->response.headers.failed && !x->response.body.failed);
    world_note(w, "served", (uint64_t)x->response.status, buf_len(&x->response.body));
    world_trace(w, "%s answers %s %s%s%s of %s (%zu bytes) with %d", x->peer->authority, r->method,
                r->path, r->query[0] ? "?" : "", r->query, r->from->name, r->body.len,
                x->response.status);
    x->travelling = false;
    if (!x->awaited)
        exchange_free(x);
}

static enum fate fate_draw(struct world *w, const struct sim_peer_faults *f)
{
    const uint32_t ppm[] = {[REFUSED] = f->refused_ppm,
                            [REQUEST_LOST] = f->request_lost_ppm,
                            [REPLY_LOST] = f->reply_lost_ppm,
                            [BUSY] = f->busy_ppm,
                            [SLOW] = f->slow_ppm};

    for (enum fate fate = REFUSED; fate <= SLOW; fate++) {
        if (prng_chance_ppm(&w->peer_prng, ppm[fate])) {
            world_fault(w, WORLD_FAULT_PEER);
            return fate;
        }
    }
    return DELIVERED;
}

/* The duration of one direction. A lost message breaks the connection, or nothing is heard again.
 */
static uint64_t transit_ns(struct world *w, const struct exchange *x, bool lost)
{
    struct prng *r = &w->peer_prng;
    uint64_t ns = prng_range(r, 1, x->peer->latency_max_ns);

    if (lost && prng_chance_ppm(r, 100000))
        return 3600 * ENV_S_NS;
    if (x->fate == SLOW && prng_chance_ppm(r, 500000))
        ns += prng_range(r, 0, x->peer->faults.slow_ns);
    return ns;
}

/* Waits for ns, at most for *left_ns, which it reduces. */
static int wait_for(struct host *h, uint64_t ns, uint64_t *left_ns, const atomic_bool *cancel)
{
    bool too_long = ns > *left_ns;

    if (!host_job_sleep(h, too_long ? *left_ns : ns, cancel))
        return ERR_CANCELED;
    *left_ns -= too_long ? *left_ns : ns;
    return too_long ? ERR_TIMEOUT : 0;
}

/* Returns 0 if x->response has arrived, even if only in part (REPLY_LOST). */
static int exchange_run(struct host *h, struct exchange *x, uint64_t limit_ms,
                        const atomic_bool *cancel)
{
    struct world *w = h->world;
    uint64_t left_ns = limit_ms * ENV_MS_NS;

    if (!host_job_sleep(h, 1, cancel)) /* the time that the job has used so far passes first */
        return ERR_CANCELED;
    if (!x->peer)
        return ERR_UNREACHABLE;
    x->fate = fate_draw(w, &x->peer->faults);
    x->request.sent_ns = w->now_ns;
    uint64_t there_ns = transit_ns(w, x, x->fate == REQUEST_LOST);
    if (x->fate != REFUSED && x->fate != REQUEST_LOST) {
        x->travelling = x->awaited = true;
        there_ns += x->peer->delay_ns ? x->peer->delay_ns(x->peer->ctx, &x->request) : 0;
        (void)event_post(w, there_ns, "peer", arrive, x, 0);
    }
    int rc = wait_for(h, there_ns + 1, &left_ns, cancel);
    if (rc == 0 && !x->awaited)
        return x->fate == REFUSED ? ERR_REFUSED : ERR_UNREACHABLE;
    return rc ? rc : wait_for(h, transit_ns(w, x, x->fate == REPLY_LOST), &left_ns, cancel);
}

static void exchange_release(struct exchange *x)
{
    x->awaited = false;
    if (!x->travelling)
        exchange_free(x);
}

/* Removes the first line from *text. */
static bool line_next(struct slice *text, struct slice *line)
{
    const uint8_t *end = text->len ? memchr(text->data, '\n', text->len) : NULL;

    if (!end)
        return false;
    *line = slice_of(text->data, (size_t)(end - text->data));
    *text = slice_of(end + 1, text->len - line->len - 1);
    return true;
}

/* ---- HTTP ------------------------------------------------------------------------------------ */

static int response_deliver(struct world *w, const struct exchange *x, struct env_fetch *f)
{
    struct slice headers = buf_slice(&x->response.headers), body = buf_slice(&x->response.body),
                 line;

    if (x->fate == REPLY_LOST && (body.len == 0 || prng_chance_ppm(&w->peer_prng, 500000)))
        return ERR_UNREACHABLE;
    f->status = x->response.status;
    while (f->on_header && line_next(&headers, &line)) {
        size_t len = (size_t)((const uint8_t *)memchr(line.data, ':', line.len) - line.data);
        f->on_header(f->ctx, slice_of(line.data, len),
                     slice_of(line.data + len + 2, line.len - len - 2));
    }
    if (x->fate == REPLY_LOST)
        body.len = (size_t)prng_below(&w->peer_prng, body.len);
    while (body.len > 0) { /* in a few parts */
        size_t len = (size_t)prng_range(&w->peer_prng, (body.len + 1) / 2, 2 * body.len);
        len = len < body.len ? len : body.len;
        int rc = env_fetch_deliver(f, slice_of(body.data, len));
        if (rc)
            return rc;
        body = slice_of(body.data + len, body.len - len);
    }
    return x->fate == REPLY_LOST ? ERR_UNREACHABLE : 0;
}

int host_fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel, struct err_text *why)
{
    struct host *h =
        host_note(e, "fetch", env_fetch_body_len(&f->body), crc32c(0, f->url, strlen(f->url)));
    const char *authority = strstr(f->url, "://");

    ASSERT(h->job);
    if (!authority)
        return err_set(why, ERR_INVALID, "the URL has no scheme");
    authority += 3;
    size_t user_len = strcspn(authority, "@/?");
    authority += authority[user_len] == '@' ? user_len + 1 : 0;
    size_t len = strcspn(authority, "/?");
    struct exchange *x = exchange_create(h, f, authority + len);
    x->peer = peer_find(h->world, authority, len);
    int rc = body_copy(x, &f->body);
    if (rc == 0)
        rc = exchange_run(h, x, f->timeout_ms ? f->timeout_ms : f->stall_ms, cancel);
    if (rc == 0)
        rc = response_deliver(h->world, x, f);
    exchange_release(x);
    if (rc)
        f->status = 0;
    return rc ? err_set(why, rc, "%s", err_text_of(rc)) : 0;
}

/* ---- DNS ------------------------------------------------------------------------------------- */

int host_resolve(struct env *e, const struct env_resolve *r, const atomic_bool *cancel,
                 struct err_text *why)
{
    struct host *h = host_note(e, "resolve", r->srv, crc32c(0, r->name, strlen(r->name)));
    const struct env_fetch query = {.method = r->srv ? "SRV" : "A"};
    struct exchange *x = exchange_create(h, &query, r->name);
    struct slice line;
    char addr[128];

    ASSERT(h->job);
    x->peer = peer_find(h->world, "dns", 3);
    int rc = exchange_run(h, x, RESOLVE_TIMEOUT_MS, cancel);
    if (rc == ERR_REFUSED || (rc == 0 && (x->fate == REPLY_LOST || x->fate == BUSY)))
        rc = ERR_UNREACHABLE;
    if (rc == 0 && x->response.status != 200)
        rc = ERR_NOT_FOUND;
    for (struct slice text = buf_slice(&x->response.body); rc == 0 && line_next(&text, &line);) {
        if (line.len == 0) {
            r->unresolved(r->ctx, "a target has no address");
            continue;
        }
        int len = snprintf(addr, sizeof(addr), "%.*s", (int)line.len, (const char *)line.data);
        if (!r->srv)
            (void)snprintf(addr + len, sizeof(addr) - (size_t)len, ":%u", (unsigned)r->port);
        r->found(r->ctx, addr);
    }
    exchange_release(x);
    return rc ? err_set(why, rc, "lookup %s: %s", r->name, err_text_of(rc)) : 0;
}
