/* forwarded_http.c — executes an HTTP request that another member has forwarded, because this node
 * has its transaction. The HTTP API gets it as a connection with one request, so it checks the
 * credentials and applies its limits as for any client.
 *
 * The stream and the request can each end first. The API then gets ended(), or the request gets its
 * reply. */
#include "forward_module_int.h"

#include <rq/env_impl.h>

struct http_stream {
    struct env_stream stream;
    struct env env;                  /* has only the operations of streams */
    struct request_pending *request; /* NULL: it has ended */
    struct env_turn turn;            /* calls closed() */
};

static void stream_free(struct env_turn *t)
{
    struct http_stream *h = t->ctx;

    ASSERT(!h->request);
    h->stream.events->closed(h->stream.ctx);
    mem_free(h);
}

static void request_release(struct request_pending *req)
{
    struct env_stream *s = req->stream;

    ASSERT(LIST_ENTRY(s, struct http_stream, stream)->request == req);
    LIST_ENTRY(s, struct http_stream, stream)->request = NULL;
    request_pending_free(req);
    s->events->ended(s->ctx, ERR_RESET);
}

static void stream_read(struct env_stream *s)
{
    (void)s; /* all bytes are passed at once */
}

static int stream_write(struct env_stream *s, const struct slice *parts, size_t count,
                        size_t pending_max)
{
    struct request_pending *req = LIST_ENTRY(s, struct http_stream, stream)->request;

    (void)pending_max;
    for (size_t i = 0; req && i < count; i++)
        (void)buf_append_slice(&req->out, parts[i]);
    return req ? req->out.failed : ERR_RESET;
}

static size_t stream_pending(const struct env_stream *s)
{
    (void)s;
    return 0;
}

static const char *stream_peer(const struct env_stream *s)
{
    (void)s;
    return "another node";
}

/* The other member notices an incomplete response, as an HTTP client would. */
static void stream_close(struct env_stream *s)
{
    struct http_stream *h = LIST_ENTRY(s, struct http_stream, stream);
    struct request_pending *req = h->request;

    h->request = NULL;
    env_turn_schedule(&h->turn);
    if (!req)
        return;
    ASSERT(req->state == REQUEST_HTTP);
    req->release = NULL;
    request_pending_reply(req, &(struct node_answer){.body = buf_slice(&req->out)});
}

void forwarded_http_start(struct request_pending *req)
{
    static const struct env_ops ops = {
        .stream_read_start = stream_read,
        .stream_read_stop = stream_read,
        .stream_write = stream_write,
        .stream_pending = stream_pending,
        .stream_peer = stream_peer,
        .stream_finish = stream_close,
        .stream_close = stream_close,
    };
    struct forwarded_http *all = &req->node->forward->http;
    struct http_stream *h = all->accepted ? mem_zalloc(sizeof(*h)) : NULL;

    ASSERT(req->args.forwarded && req->state == REQUEST_SUBMITTED);
    if (!h) {
        request_pending_fail(req, all->accepted ? ERR_NOMEM : ERR_NOT_OPEN, NULL);
        return;
    }
    h->env.ops = &ops;
    h->stream.env = &h->env;
    h->request = req;
    env_turn_init(&h->turn, req->node->env, stream_free, h);
    req->state = REQUEST_HTTP;
    req->stream = &h->stream;
    req->release = request_release;
    list_push_back(&all->running, &req->link);
    /* The request can end within either call. */
    struct log_entry *payload = entry_cache_ref(req->payload);
    all->accepted(all->ctx, &h->stream);
    if (h->request)
        h->stream.events->data(h->stream.ctx, slice_of(payload->payload, payload->len));
    entry_cache_unref(payload);
}

void node_http_listen(struct node *n, void (*accepted)(void *ctx, struct env_stream *s), void *ctx)
{
    n->forward->http.accepted = accepted;
    n->forward->http.ctx = ctx;
}

void forwarded_http_cancel_all(struct node *n)
{
    request_pending_cancel_all(&n->forward->http.running);
}
