/* tls.c — creates and stops a TLS instance, and provides its environment: listeners and the
 * function table. */
#include "tls_int.h"

enum { STRINGS_MAX = 4 * LIMIT_PEM_BYTES };

/* ---- listeners ------------------------------------------------------------------------------- */

struct tls_listener {
    struct env_listener base; /* must be the first member */
    struct tls *t;
    struct env_listener *under;
    void (*accepted)(void *ctx, struct env_stream *s);
    void *ctx;
};

static struct tls_listener *listener_of(const struct env_listener *l)
{
    return (struct tls_listener *)(uintptr_t)l;
}

static void listener_accepted(void *ctx, struct env_stream *under)
{
    struct tls_listener *l = ctx;
    tls_stream_accept(l->t, under, l->accepted, l->ctx);
}

static int tls_listen(struct env *net, const char *bind_addr,
                      void (*accepted)(void *ctx, struct env_stream *s), void *ctx,
                      struct env_listener **out, struct err_text *why)
{
    struct tls *t = tls_of(net);
    ASSERT(t->contexts.server != NULL); /* tls.h: a listener needs a certificate */
    struct tls_listener *l = mem_zalloc(sizeof(*l));
    if (!l)
        return err_set(why, ERR_NOMEM, "out of memory");
    l->base.env = net;
    l->t = t;
    l->accepted = accepted;
    l->ctx = ctx;
    int rc = env_listen(t->env, bind_addr, listener_accepted, l, &l->under, why);
    if (rc != 0) {
        mem_free(l);
        return rc;
    }
    t->listener_count++;
    *out = &l->base;
    return 0;
}

static const char *tls_listener_addr(const struct env_listener *base)
{
    return env_listener_addr(listener_of(base)->under);
}

static void tls_listener_close(struct env_listener *base)
{
    struct tls_listener *l = listener_of(base);
    env_listener_close(l->under);
    l->t->listener_count--;
    mem_free(l);
}

/* Only the functions for streams exist. For time or files use the original environment. */
static const struct env_ops net_ops = {
    .stream_connect = tls_stream_connect,
    .stream_read_start = tls_stream_read_start,
    .stream_read_stop = tls_stream_read_stop,
    .stream_write = tls_stream_write,
    .stream_pending = tls_stream_pending,
    .stream_peer = tls_stream_peer,
    .stream_finish = tls_stream_finish,
    .stream_require_finish = tls_stream_require_finish,
    .stream_close = tls_stream_close,
    .listen = tls_listen,
    .listener_addr = tls_listener_addr,
    .listener_close = tls_listener_close,
};

/* ---- creation and shutdown ------------------------------------------------------------------- */

static const char *copy_string(struct arena *a, const char *s, bool *failed)
{
    const char *copy = s ? arena_dup(a, s, strlen(s)) : NULL;
    *failed = *failed || (s && !copy);
    return copy;
}

static int config_copy(struct tls *t, const struct tls_config *c)
{
    bool failed = false;
    t->cert_path = copy_string(&t->arena, c->cert_path, &failed);
    t->key_path = copy_string(&t->arena, c->key_path, &failed);
    t->ca_path = copy_string(&t->arena, c->ca_path, &failed);
    t->component = copy_string(&t->arena, c->component ? c->component : "tls", &failed);
    t->rules.common_name = copy_string(&t->arena, c->common_name, &failed);
    t->rules.server_name = copy_string(&t->arena, c->server_name, &failed);
    t->rules.node_host = copy_string(&t->arena, c->node_host, &failed);
    t->rules.verify_client = c->verify_client;
    t->rules.no_verify = c->no_verify;
    t->rules.http = c->http;
    const char *ca = c->ca.len > 0 ? arena_dup(&t->arena, c->ca.data, c->ca.len) : NULL;
    t->rules.ca = slice_of(ca, ca ? c->ca.len : 0);
    return failed || (c->ca.len > 0 && !ca) ? ERR_NOMEM : 0;
}

static void stop_run(struct env_turn *turn)
{
    struct tls *t = turn->ctx;
    t->stopped(t->stopped_ctx);
}

static void stop_check(struct tls *t)
{
    if (t->stopped && !t->reload.busy && t->stream_count == 0)
        env_turn_schedule(&t->stop_turn);
}

int tls_create(struct env *e, const struct tls_config *config, struct tls **out,
               struct err_text *why)
{
    ASSERT((config->cert_path == NULL) == (config->key_path == NULL));
    struct tls *t = mem_zalloc(sizeof(*t));
    if (!t)
        return err_set(why, ERR_NOMEM, "out of memory");
    t->net.ops = &net_ops;
    t->env = e;
    t->idle = stop_check;
    arena_init(&t->arena, STRINGS_MAX);
    env_turn_init(&t->stop_turn, e, stop_run, t);
    list_init(&t->postponed);
    env_turn_init(&t->postponed_turn, e, tls_streams_continue, t);
    int rc = config_copy(t, config);
    if (rc != 0)
        err_set(why, rc, "out of memory");
    else
        rc = tls_contexts_make(&t->rules, config->cert, config->key, &t->contexts, why);
    tls_reload_init(t, config->cert, config->key);
    if (rc != 0) {
        tls_destroy(t);
        return rc;
    }
    tls_check(&t->rules, &t->contexts);
    /* No error, because the other nodes may have other rules than this one. */
    if (t->contexts.peer_fault.text[0] != '\0')
        env_warn(e, t->component,
                 "nodes with the same CA and flags will refuse the certificate of this node: %s",
                 t->contexts.peer_fault.text);
    *out = t;
    return 0;
}

int tls_load(struct env *e, struct tls_config config, struct tls **out, struct err_text *why)
{
    struct tls_files f;
    int rc = tls_files_read(e, &config, &f, why);

    config.cert = buf_slice(&f.cert);
    config.key = buf_slice(&f.key);
    config.ca = buf_slice(&f.ca);
    if (rc == 0)
        rc = tls_create(e, &config, out, why);
    tls_files_fini(&f);
    return rc;
}

struct env *tls_net(struct tls *t)
{
    return &t->net;
}

void tls_stop(struct tls *t, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!t->stopped);
    ASSERT(t->listener_count == 0);
    t->stopped = stopped;
    t->stopped_ctx = ctx;
    stop_check(t);
}

void tls_destroy(struct tls *t)
{
    if (!t)
        return;
    ASSERT(t->stream_count == 0);
    ASSERT(t->listener_count == 0);
    ASSERT(!t->reload.busy);
    env_turn_cancel(&t->stop_turn);
    env_turn_cancel(&t->postponed_turn);
    tls_contexts_free(&t->contexts);
    arena_fini(&t->arena);
    mem_free(t);
}
