/* api_pages.c — /db/pages/read and /db/pages/write, the endpoints of librqlite (rq/wire/pages.h,
 * docs/internals/programs.md). Each request may go to any node.
 *
 *   SYNC     a linearizable read
 *   WAIT     a SYNC; while nothing has changed, a node_watch and then a SYNC of this node alone
 *   READ     a read that waits for the index of its version; so is COMPARE
 *   LOCK     step BEGIN, then a SYNC that waits for all that the writer has done before
 *   UNLOCK   step ROLLBACK
 *   COMMIT   step COMMIT, whose idempotency key is the number of the transaction
 *   PART     step CONTINUE
 *   HOLD     api_pages_hold.c
 *
 * Called by api_route.c. LOOP. */
#include "api_activity.h"
#include "api_transaction.h"

#include <rq/node/identity.h>
#include <rq/node/version.h>
#include <rq/wire/negotiation.h>
#include <rq/wire/pages.h>

struct pages {
    struct api_op op; /* must be the first field */
    struct wire_pages_request request;
    struct api_request *owner;
    bool locked;   /* LOCK: the writer was obtained, and the SYNC is in progress */
    uint64_t term; /* Raft's term on this node when the request arrived */

    /* Only for WAIT: */
    bool has_watched; /* the first SYNC found no change; watch and timer are initialized */
    struct node_watch watch;
    struct env_timer timer; /* armed while the watch waits */
    uint64_t until_ns;      /* when the client gets a reply even without a change */
};

/* Frees the writer after a LOCK whose client will not learn of a success. Otherwise all writes
 * would wait until the transaction times out. */
static void lock_undo(const struct api_request *r, const struct pages *p)
{
    if (p->request.operation == WIRE_PAGES_LOCK)
        api_writer_release(r, p->request.transaction);
}

static void watch_end(struct pages *p)
{
    if (!p->has_watched)
        return;
    list_remove(&p->watch.link);
    env_timer_disarm(&p->timer);
}

static void disconnected(struct api_op *op)
{
    struct pages *p = LIST_ENTRY(op, struct pages, op);

    watch_end(p);
    lock_undo(p->owner, p);
    mem_free(p);
}

static void failure_respond(struct api_request *r, const struct node_answer *a)
{
    const enum wire_pages_result result = wire_pages_result_of(a->rc);
    const char *text = a->text ? a->text : err_text_of(a->rc);
    uint8_t head[WIRE_PAGES_FAILURE_HEAD_BYTES];

    wire_pages_failure_head(head, result);
    api_reply(r, &(struct api_reply){.status = wire_pages_status(result),
                                     .failure = api_failure_of(a),
                                     .content_type = "application/octet-stream",
                                     .no_sniff = true,
                                     .retry_after = result == WIRE_PAGES_UNAVAILABLE,
                                     .parts = {slice_of(head, sizeof(head)), slice_str(text)}});
}

/* A mount must know this when a program opens the file, because SQLite takes any refused lock for
 * "database is locked". */
static struct slice read_only_header(struct api_request *r, enum wire_pages_operation operation)
{
    const bool is_asked = operation == WIRE_PAGES_SYNC || operation == WIRE_PAGES_WAIT;

    if (is_asked && !api_auth_allows(r, AUTH_EXECUTE, r->database))
        return slice_str(WIRE_PAGES_READ_ONLY_HEADER ": true\r\n");
    return slice_str("");
}

/* Sends the HTTP response, and frees p. */
static void respond(struct api_request *r, struct pages *p, const struct node_answer *a)
{
    const enum wire_pages_operation operation = p->request.operation;
    const uint8_t format = p->request.format;
    struct buf *text = &r->conn->text;

    if (a->rc)
        lock_undo(r, p);
    (void)api_op_end(&p->op);
    mem_free(p);
    if (a->rc) {
        failure_respond(r, a);
    } else if (operation != WIRE_PAGES_UNLOCK) {
        api_reply(r, &(struct api_reply){.status = 200,
                                         .content_type = "application/octet-stream",
                                         .headers = read_only_header(r, operation),
                                         .parts = {a->body}});
    } else {
        /* The client expects a reply of the page protocol, which the step ROLLBACK does not
         * make. */
        buf_reset(text, 4096);
        wire_pages_reply_put(text, &(struct wire_pages_reply){.format = format});
        api_reply_buf(r, "application/octet-stream", text);
    }
}

static void replied(void *ctx, const struct node_answer *a);

/* Submits the body of the request to the node: as this step of its transaction, or as a read with
 * WIRE_STEP_NONE. wait_index: the node first applies the log up to this index. If the submission
 * fails, this responds and frees p. */
static void submit(struct api_request *r, struct pages *p, enum wire_step step, uint64_t wait_index)
{
    struct api_conn *c = r->conn;
    struct node_request request = api_node_request(r, WIRE_PAGES, r->message->body);
    /* These need not ask the leader: READ and COMPARE name their version, and a WAIT has done its
     * linearizable read already. */
    if (wire_pages_reads_version(p->request.operation) || p->has_watched)
        request.f.level = WIRE_LEVEL_NONE;
    request.f.wait_index = wait_index;
    request.f.repeated = step == WIRE_STEP_COMMIT; /* an earlier attempt may have committed */
    request.f.begin_index = p->request.version.index;
    request.f.session.own = step != WIRE_STEP_NONE;
    request.f.step = step;
    request.f.transaction = step != WIRE_STEP_NONE ? p->request.transaction : 0;
    request.waits_while_connected = true;
    if (step != WIRE_STEP_NONE)
        request.f.client = api_auth_client(r);
    int rc = api_submit(c->api, &request, replied, c, &r->ticket);
    if (rc)
        respond(r, p, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
}

static void watch_changed(struct node_watch *w)
{
    struct pages *p = LIST_ENTRY(w, struct pages, watch);

    watch_end(p);
    submit(p->owner, p, WIRE_STEP_NONE, w->index);
}

static void watch_timed_out(struct env_timer *t)
{
    watch_changed(t->ctx);
}

/* Ends the wait now, so that it does not delay the shutdown of the server. */
static void watch_expire(struct api_op *op)
{
    struct pages *p = LIST_ENTRY(op, struct pages, op);

    if (env_timer_armed(&p->timer))
        env_timer_arm(&p->timer, 0);
}

/* Handles the result of a SYNC for a WAIT. Returns true if the result shows no change and time is
 * left: it is then discarded, and the watch submits another SYNC later. */
static bool watch_begin(struct pages *p, const struct node_answer *a)
{
    const struct api *api = p->owner->conn->api;
    const struct wire_pages_request *q = &p->request;
    const uint64_t now_ns = env_now_ns(api->env);
    struct wire_pages_reply reply;

    if (!p->has_watched) {
        const uint64_t wait_ms =
            q->wait_ms < WIRE_PAGES_WAIT_MS_MAX ? q->wait_ms : WIRE_PAGES_WAIT_MS_MAX;
        p->until_ns = now_ns + wait_ms * ENV_MS_NS;
    }
    if (api->stopping || !api->node || now_ns >= p->until_ns)
        return false;
    if (wire_pages_reply_get(a->body, q->operation, &reply) != 0)
        return false;
    if (!wire_version_same_database(&reply.version, &q->version) ||
        !wire_pages_unchanged(&q->version, &reply))
        return false;

    p->has_watched = true;
    p->op.stopping = watch_expire;
    p->watch = (struct node_watch){
        .database_id = a->database_id, .index = reply.version.index, .changed = watch_changed};
    list_init(&p->watch.link);
    env_timer_init(&p->timer, api->env, watch_timed_out, &p->watch);
    const bool is_watching = node_watch_begin(api->node, &p->watch);
    env_timer_arm_at(&p->timer, is_watching ? p->until_ns : now_ns);
    return true;
}

static uint64_t term_of(const struct api_request *r)
{
    return r->conn->api->node ? node_term(r->conn->api->node) : 0;
}

/* The first half of a LOCK has succeeded. Its reply has the format of the reply to a COMMIT, with
 * the index of the writer's last entry, which the SYNC must include. */
static void lock_obtained(struct api_request *r, struct pages *p, const struct node_answer *a)
{
    struct wire_pages_reply tip;

    if (wire_pages_reply_get(a->body, WIRE_PAGES_COMMIT, &tip) != 0) {
        respond(r, p, &(struct node_answer){.rc = ERR_PROTOCOL});
        return;
    }
    p->locked = true;
    submit(r, p, WIRE_STEP_NONE, tip.version.index);
}

/* The second half of a LOCK has succeeded. It fails nevertheless if the term has changed: holding
 * the writer of a former leader does not exclude a pending COMMIT at the new leader.
 *
 * It also fails if the client has closed the connection, as it does with a frozen node. When that node
 * continues, the old LOCK would otherwise keep the writer from its own client. */
static void lock_synced(struct api_request *r, struct pages *p, const struct node_answer *a)
{
    if (r->conn->saw_eof)
        respond(r, p, &(struct node_answer){.rc = ERR_CANCELED});
    else if (p->term == term_of(r))
        respond(r, p, a);
    else
        respond(r, p, &(struct node_answer){.rc = ERR_NOT_READY, .text = "the leader has changed"});
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)ctx)->request;
    struct pages *p = LIST_ENTRY(r->op, struct pages, op);

    r->ticket = 0;
    if (a->raft_index && wire_pages_has_changes(p->request.operation))
        api_activity_count(r, a, false); /* programs execute their reads themselves */
    if (a->rc == 0 && p->request.operation == WIRE_PAGES_WAIT && watch_begin(p, a))
        return;
    if (a->rc || p->request.operation != WIRE_PAGES_LOCK)
        respond(r, p, a);
    else if (p->locked)
        lock_synced(r, p, a);
    else
        lock_obtained(r, p, a);
}

/* The writer checks only the index and the checksum of the base, which a restored cluster can share.
 * The other operations treat a version of another cluster as unknown (db_versions.c). */
static bool changes_other_cluster(const struct node *node, const struct wire_pages_request *q)
{
    if (!wire_pages_has_changes(q->operation) || q->version.cluster_id == 0)
        return false;
    const bool has_cluster = node && node_cluster_id(node) != 0;
    return has_cluster && !node_is_of_cluster(node, q->version.cluster_id);
}

/* writes: the endpoint is /db/pages/write. The permission was checked for the endpoint, so an
 * operation of the other endpoint is refused. */
static void handle(struct api_request *r, bool writes)
{
    const struct node *node = r->conn->api->node;
    const struct version_range formats =
        wire_pages_formats(node ? node_cluster_version(node) : CLUSTER_VERSION_MIN);
    struct err_text refusal;
    struct wire_pages_request q;

    if (wire_format_is_refused(r->message->body, formats, &refusal)) {
        api_reply_error(r, 400, wire_refusal(ERR_VERSION), refusal.text);
        return;
    }
    if (wire_pages_request_get(r->message->body, &q) || wire_pages_writes(q.operation) != writes ||
        q.operation == WIRE_PAGES_RESERVE) {
        /* Plain text, which a client of any version can show. */
        api_refuse(r, ERR_INVALID, "this is no request of librqlite");
        return;
    }
    if (changes_other_cluster(node, &q)) {
        api_refuse(r, ERR_WRONG_CLUSTER, "the transaction has read its pages from another cluster");
        return;
    }
    if (q.operation == WIRE_PAGES_HOLD) {
        api_pages_hold(r, q.transaction);
        return;
    }
    if (q.earlier_transaction)
        api_writer_release(r, q.earlier_transaction);
    struct pages *p = api_op_begin(r, sizeof(*p));
    if (!p)
        return;
    p->op.disconnected = disconnected;
    p->owner = r;
    p->request = q;
    p->term = term_of(r);
    api_conn_cancelable(r->conn);
    submit(r, p, wire_pages_step(q.operation),
           wire_pages_reads_version(q.operation) ? q.version.index : 0);
}

void api_pages_read(struct api_request *r)
{
    handle(r, false);
}

void api_pages_write(struct api_request *r)
{
    handle(r, true);
}
