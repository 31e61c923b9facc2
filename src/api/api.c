/* api.c — creates, starts and stops the HTTP server. */
#include "api_int.h"

#include <rq/http/host.h>
#include <rq/node/writers.h>
#include <rq/util/text.h>

enum { STRINGS_MAX = 64 * 1024 };

static const char *copy_string(struct arena *a, const char *s)
{
    return s ? arena_dup(a, s, strlen(s)) : NULL;
}

/* Copies the texts of config, and its facts, monitor and history. Returns 0 or ERR_NOMEM. */
static int api_config_copy(struct api *a, const struct api_config *config)
{
    a->bind_addr = copy_string(&a->arena, config->bind_addr);
    a->adv_addr = copy_string(&a->arena, config->adv_addr);
    a->raft_addr = copy_string(&a->arena, config->raft_addr);
    a->version = copy_string(&a->arena, config->version);
    if (!a->bind_addr || !a->adv_addr || !a->raft_addr || !a->version)
        return ERR_NOMEM;
    a->allowed.origin = config->allow_origin;
    a->allowed.hosts = config->allow_hosts;
    a->databases.domain = text_or(config->database_domain, NULL);
    a->facts = config->facts;
    a->monitor = config->monitor;
    a->history = config->history;
    /* These still point to memory of the caller. Each may be NULL. */
    const char **texts[] = {&a->allowed.origin,
                            &a->allowed.hosts,
                            &a->databases.domain,
                            &a->facts.release,
                            &a->facts.dir,
                            &a->facts.commit,
                            &a->facts.build_time,
                            &a->facts.sqlite_version,
                            &a->facts.compiler,
                            &a->facts.hostname,
                            &a->facts.executable,
                            &a->facts.os,
                            &a->facts.arch,
                            &a->facts.db_path,
                            &a->facts.log_level,
                            &a->facts.https.cert_file,
                            &a->facts.https.key_file,
                            &a->facts.https.ca_file};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        bool given = *texts[i] != NULL;
        *texts[i] = copy_string(&a->arena, *texts[i]);
        if (given && !*texts[i])
            return ERR_NOMEM;
    }
    return 0;
}

/* cors: a page of another origin may use the whole API. Otherwise the lists are those of rqlite. */
static int api_common_headers(const struct api *a, bool cors, struct buf *b)
{
    const char *methods = "OPTIONS, GET, POST, DELETE";
    const char *headers = a->auth_queue ? "Content-Type, Authorization" : "Content-Type";

    http_put_header(b, "X-Rqlite-Version", slice_str(a->version));
    http_put_header(b, "X-RQLITE-RAFT-ADDR", slice_str(a->raft_addr));
    if (cors) {
        methods = "OPTIONS, GET, POST, PUT, PATCH, DELETE";
        /* libSQL's clients send the last two, and Authorization also to a node without users. */
        headers = "Content-Type, Authorization, Idempotency-Key, Last-Event-ID, "
                  "X-Namespace, X-Namespace-Bin, X-Libsql-Client-Version, X-Turso-Encryption-Key";
        http_put_header(b, "Access-Control-Expose-Headers",
                        slice_str("Idempotency-Replayed, Location, Retry-After, WWW-Authenticate, "
                                  "X-RQLITE-RAFT-ADDR, X-Rqlite-Cluster, " WIRE_CODE_HEADER
                                  ", " WIRE_OUTCOME_HEADER
                                  ", X-Rqlite-Served-By, X-Rqlite-Version"));
    }
    http_put_header(b, "Access-Control-Allow-Methods", slice_str(methods));
    http_put_header(b, "Access-Control-Allow-Headers", slice_str(headers));
    if (a->auth_queue)
        http_put_header(b, "Access-Control-Allow-Credentials", slice_str("true"));
    if (a->allowed.origin && a->allowed.origin[0] != '\0')
        http_put_header(b, "Access-Control-Allow-Origin", slice_str(a->allowed.origin));
    return b->failed;
}

static void api_accepted(void *ctx, struct env_stream *s)
{
    api_conn_accept(ctx, s);
}

static void api_free(struct api *a)
{
    buf_fini(&a->headers.common);
    buf_fini(&a->headers.preflight);
    buf_fini(&a->date.header);
    arena_fini(&a->arena);
    api_queue_destroy(a);
    api_streams_destroy(a);
    mem_free(a->recent.activity);
    mem_free(a->recent.samples);
    api_conn_buffers_free_all(a);
    mem_free(a);
}

static void api_stopped_run(struct env_turn *t)
{
    struct api *a = t->ctx;
    ASSERT(a->conn_count == 0);
    ASSERT(a->stopped.reported);
    a->stopped.done(a->stopped.ctx);
}

/* A connection was freed, a job has ended, or queued writes were completed. Calls stopped() if this
 * was the last event that a stop waits for. */
static void api_conn_removed(struct api *a)
{
    if (!a->stopping || a->stopped.reported || a->conn_count > 0 || a->jobs[0].running ||
        a->jobs[1].running || !list_empty(&a->imports) || !api_queue_idle(a))
        return;
    a->stopped.reported = true;
    api_streams_close_all(a); /* frees the leader's writer while the node still runs */
    env_timer_disarm(&a->stopped.grace);
    env_turn_schedule(&a->stopped.turn);
}

/* Tells the operator which requests a stop waits for, or cuts off. */
static void requests_log(const struct api *a, const char *action)
{
    const struct api_request *oldest = NULL;
    uint32_t count = 0;

    for (const struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        count += c->busy;
        if (c->busy && (!oldest || c->request.started_ns < oldest->started_ns))
            oldest = &c->request;
    }
    if (oldest)
        env_log(a->env, "http", "the stop %s %u requests; the oldest is for %s, from %s", action,
                count, api_route_path(oldest), env_stream_peer(oldest->conn->stream));
}

static void api_grace_over(struct env_timer *t)
{
    struct api *a = t->ctx;

    requests_log(a, "cuts off");
    for (struct list *l = a->conns.next, *next; l != &a->conns; l = next) {
        next = l->next;
        api_conn_close(LIST_ENTRY(l, struct api_conn, link));
    }
    api_queue_abandon(a);
    a->conn_removed(a);
}

int api_create(struct env *e, const struct api_config *config, struct api **out,
               struct err_text *why)
{
    ASSERT(e != NULL);
    ASSERT(config != NULL);
    ASSERT(out != NULL);
    struct api *a = mem_zalloc(sizeof(*a));
    if (!a)
        return err_set(why, ERR_NOMEM, "out of memory");
    a->env = e;
    a->auth_queue = config->auth_queue;
    a->databases.auto_create = config->creates_databases;
    a->databases.local_reads = config->libsql_local_reads;
    a->dispatch = api_dispatch;
    a->conn_removed = api_conn_removed;
    a->conn_max = config->connection_max ? config->connection_max : LIMIT_HTTP_CONNECTIONS;
    a->limits = limits_complete(config->limits);
    a->transactions = config->transactions;
    api_transaction_defaults(&a->transactions);
    a->start_ns = env_now_ns(e);
    a->start_wall_ns = env_wall_ns(e);
    arena_init(&a->arena, STRINGS_MAX);
    buf_init(&a->headers.common, STRINGS_MAX);
    buf_init(&a->headers.preflight, STRINGS_MAX);
    buf_init(&a->date.header, 4096);
    api_conns_init(a);
    api_turns_init(&a->databases.forks, e);
    api_turns_init(&a->databases.restores, e);
    api_turns_init(&a->databases.searches, e);
    list_init(&a->imports);
    list_init(&a->jobs[0].waiting);
    list_init(&a->jobs[1].waiting);
    list_init(&a->spare.stores);
    env_timer_init(&a->stopped.grace, e, api_grace_over, a);
    env_turn_init(&a->stopped.turn, e, api_stopped_run, a);
    int rc = api_queue_create(a, &config->queue);
    if (rc == 0)
        rc = api_streams_create(a);
    if (rc == 0)
        rc = api_config_copy(a, config);
    if (rc == 0)
        rc = api_activity_create(a);
    if (rc == 0)
        rc = api_samples_create(a);
    if (rc == 0)
        rc = api_common_headers(a, a->allowed.origin && a->allowed.origin[0] != '\0',
                                &a->headers.common);
    if (rc == 0)
        rc = api_common_headers(a, true, &a->headers.preflight);
    if (rc != 0)
        err_set(why, rc, "%s", err_text_of(rc));
    else if (a->bind_addr[0] != '\0')
        rc = env_listen(config->net ? config->net : e, a->bind_addr, api_accepted, a, &a->listener,
                        why);
    if (rc != 0) {
        api_free(a);
        return rc;
    }
    if (a->listener)
        env_log(e, "http", "service listening on %s", env_listener_addr(a->listener));
    if (!a->listener || !http_host_is_loopback(env_listener_addr(a->listener)))
        a->allowed.hosts = NULL;
    *out = a;
    return 0;
}

void api_node_set(struct api *a, struct node *n)
{
    if (a->node) {
        node_http_listen(a->node, NULL, NULL);
        node_writers_listen(a->node, NULL, NULL);
    }
    a->node = n;
    if (n) {
        node_http_listen(n, api_accepted, a);
        node_writers_listen(n, api_streams_on_writer_lost, a);
    }
}

void api_stop(struct api *a, uint64_t grace_ms, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!a->stopping);
    ASSERT(stopped != NULL);
    a->stopping = true;
    a->stopped.done = stopped;
    a->stopped.ctx = ctx;
    if (a->listener)
        env_listener_close(a->listener);
    a->listener = NULL;
    for (struct list *l = a->conns.next, *next; l != &a->conns; l = next) {
        next = l->next;
        api_conn_retire(LIST_ENTRY(l, struct api_conn, link));
    }
    requests_log(a, "waits for");
    api_queue_stop(a);
    env_timer_arm(&a->stopped.grace, grace_ms * ENV_MS_NS);
    api_conn_removed(a); /* there may have been no connections */
}

void api_destroy(struct api *a)
{
    if (!a)
        return;
    ASSERT(a->conn_count == 0);
    ASSERT(!a->stopping || api_queue_idle(a));
    if (a->listener)
        env_listener_close(a->listener);
    env_timer_disarm(&a->stopped.grace);
    env_timer_disarm(&a->handlers.timer);
    env_turn_cancel(&a->stopped.turn);
    a->node = NULL; /* it may have been destroyed */
    api_free(a);
}
