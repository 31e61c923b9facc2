/* api_ready.c — GET /readyz: can this node replace another one (reference/monitoring.md, "Probes")?
 *
 *   node ok ─► leader known? ─► conditions? ─► leader replies? ─► ready, caught up? ─► SELECT 1
 *
 * With ?reads, the steps that need a leader are left out. The first step that fails ends the text,
 * with status 503. Failures also start with "[+]", as in rqlite. GET /health has the same status. */
#include "api_health.h"

#include <rq/node/health.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

enum {
    /* Under writes a follower always lacks the newest entries, so it gets this time for them. */
    CATCH_UP_MS = 1000,
    POLL_MS = 10,
    QUERY_MS = 4000, /* only a disk that hangs delays SELECT 1 for so long */
    TEXT_MAX = 4096,
};

typedef void ready_reply_fn(struct api_request *r, int status, struct slice text);

struct ready_op {
    struct api_op op; /* must be the first field */
    ready_reply_fn *reply;
    struct buf text;
    struct api_meta leader;
    struct env_timer timer;
    uint64_t term, commit_index; /* from the leader's reply */
    uint64_t deadline_ns;
};

static void ready_line(struct buf *text, const char *line)
{
    if (buf_len(text) > 0)
        buf_append_byte(text, '\n');
    buf_append_str(text, "[+]");
    buf_append_str(text, line);
}

static void text_reply(struct api_request *r, int status, struct slice text)
{
    api_reply(r, &(struct api_reply){.status = status,
                                     .failure = wire_refusal(status == 200 ? 0 : ERR_NOT_READY),
                                     .content_type = API_TYPE_TEXT,
                                     .parts = {text}});
}

static void ready_free(struct ready_op *op)
{
    env_timer_disarm(&op->timer);
    buf_fini(&op->text);
    mem_free(op);
}

/* Writes the last line, if any, and sends the response, unless the client has disconnected. */
static void ready_end(struct ready_op *op, int status, const char *line)
{
    struct api_request *r = api_op_end(&op->op);
    if (line)
        ready_line(&op->text, line);
    if (r && op->text.failed)
        api_reply_error(r, 503, wire_refusal(op->text.failed), NULL);
    else if (r)
        op->reply(r, status, buf_slice(&op->text));
    ready_free(op);
}

/* Returns NULL if the client has disconnected; op is freed then. */
static struct api *ready_api(struct ready_op *op)
{
    if (op->op.conn)
        return op->op.conn->api;
    ready_free(op);
    return NULL;
}

static void ready_db_done(void *ctx, const struct node_answer *answer)
{
    struct ready_op *op = ctx;
    struct err_text line;
    bool ok = answer->rc == 0 && answer->body.len > 0 && answer->body.data[0] == API_BODY_RESULTS;
    /* ERR_SQL counts as ready. Otherwise a schema of `default` that SQLite cannot read would take
     * all nodes and databases out of service. */
    ok |= answer->rc == ERR_SQL;
    if (op->op.conn)
        op->op.conn->request.ticket = 0;
    err_set(&line, 0, "db not ok: (%s, [])", answer->text ? answer->text : err_text_of(answer->rc));
    ready_end(op, ok ? 200 : 503, ok ? "db ok" : line.text);
}

static void ready_db_late(struct env_timer *t)
{
    struct ready_op *op = t->ctx;
    const struct api_conn *c = op->op.conn;

    node_abandon(c->api->node, c->request.ticket);
    ready_db_done(op, &(struct node_answer){.rc = ERR_TIMEOUT});
}

static void ready_db(struct ready_op *op, struct api *a)
{
    struct buf payload;
    struct err_text line;
    buf_init(&payload, TEXT_MAX);
    int rc = api_body_plain(slice_str("SELECT 1"), WIRE_CMD_QUERY, 0, &payload);
    const struct node_request request = {.f = {.kind = WIRE_QUERY,
                                               .level = WIRE_LEVEL_NONE,
                                               .timeout_ms = 1000,
                                               .payload = buf_slice(&payload)},
                                         .health = true};
    env_timer_init(&op->timer, a->env, ready_db_late, op);
    env_timer_arm(&op->timer, QUERY_MS * ENV_MS_NS);
    if (rc == 0)
        rc = api_submit(a, &request, ready_db_done, op, &op->op.conn->request.ticket);
    buf_fini(&payload);
    if (rc == 0)
        return;
    err_set(&line, rc, "db not ok: (%s, [])", err_text_of(rc));
    ready_end(op, 503, line.text);
}

static void ready_refuse(struct ready_op *op, const char *reason)
{
    if (reason[0] != '\0')
        ready_line(&op->text, reason);
    ready_end(op, 503, "store not ready");
}

static void ready_store(struct ready_op *op, struct api *a)
{
    bool sync = api_params_has(&op->op.conn->request.params, API_FLAG_SYNC);
    struct node_status status;
    struct err_text line;
    api_node_status(a, &status);
    /* A database that needs more than half of the time must not keep the others out of service. */
    if (status.ready && !sync &&
        env_now_ns(a->env) + CATCH_UP_MS / 2 * ENV_MS_NS >= op->deadline_ns)
        status.applied_index = max_u64(status.applied_index, node_health_current_index(a->node));
    const bool may_catch_up = status.ready || (sync && status.applied_index < op->commit_index);
    if (status.ready && node_has_caught_up(&status, op->term, op->commit_index)) {
        ready_line(&op->text, "store ok");
        if (sync)
            ready_line(&op->text, "sync ok");
        ready_db(op, a);
    } else if (may_catch_up && env_now_ns(a->env) < op->deadline_ns) {
        env_timer_arm(&op->timer, POLL_MS * ENV_MS_NS);
    } else if (!status.ready) {
        ready_refuse(op, status.not_ready.text);
    } else if (sync) {
        ready_line(&op->text, "store ok");
        ready_end(op, 503, "sync timeout waiting for commit index");
    } else {
        err_set(&line, 0, "this node is behind: of %llu entries, %llu are synced and %llu applied",
                (unsigned long long)op->commit_index,
                (unsigned long long)min_u64(status.log.durable_index, op->commit_index),
                (unsigned long long)status.applied_index);
        ready_refuse(op, line.text);
    }
}

static void ready_store_again(struct env_timer *t)
{
    struct ready_op *op = t->ctx;
    struct api *a = ready_api(op);
    if (a)
        ready_store(op, a);
}

static void ready_leader_done(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    struct ready_op *op = ctx;
    struct api *a = ready_api(op);
    struct err_text line;
    if (!a)
        return;
    if (rc != 0) {
        err_set(&line, rc, "leader not contactable: %s", text_or(why, err_text_of(rc)));
        ready_end(op, 503, line.text);
        return;
    }
    if (!meta->leader) {
        ready_end(op, 503, "leader not contactable: not leader");
        return;
    }
    op->term = meta->term;
    op->commit_index = meta->commit_index;
    uint64_t limit_ns = env_now_ns(a->env) + CATCH_UP_MS * ENV_MS_NS;
    if (!api_params_has(&op->op.conn->request.params, API_FLAG_SYNC) && limit_ns < op->deadline_ns)
        op->deadline_ns = limit_ns;
    ready_line(&op->text, "leader ok");
    ready_store(op, a);
}

/* The client has disconnected: its connection abandons the query, and a request to the leader ends
 * by itself. */
static void ready_disconnected(struct api_op *base)
{
    struct ready_op *op = (struct ready_op *)base;
    if (env_timer_armed(&op->timer))
        ready_free(op);
    else
        api_member_meta_give_up(&op->leader);
}

static void ready_for_reads(struct ready_op *op, struct api *a, const struct node_status *status)
{
    struct err_text why = {""};

    if (!status->open || node_health_cannot_read(a->node, &why)) {
        ready_refuse(op, why.text);
        return;
    }
    ready_line(&op->text, "store ok");
    ready_db(op, a);
}

static void ready_begin(struct api_request *r, ready_reply_fn *reply)
{
    struct api *a = r->conn->api;
    struct node_status status;
    struct err_text why;

    if (api_params_has(&r->params, API_FLAG_NOLEADER) ||
        (reply == api_health_reply && api_params_has(&r->params, API_FLAG_LOCAL))) {
        reply(r, 200, slice_str("[+]node ok"));
        return;
    }
    api_checkers_note(r);
    struct ready_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    op->reply = reply;
    buf_init(&op->text, TEXT_MAX);
    env_timer_init(&op->timer, a->env, ready_store_again, op);
    op->deadline_ns = env_now_ns(a->env) + api_params_timeout_ms(&r->params) * ENV_MS_NS;
    ready_line(&op->text, "node ok");
    op->op.disconnected = ready_disconnected;
    op->leader.done = ready_leader_done;
    op->leader.ctx = op;

    api_node_status(a, &status);
    if (api_checkers_refusal(a)) {
        ready_refuse(op, api_checkers_refusal(a));
    } else if (api_params_has(&r->params, API_FLAG_READS)) {
        ready_for_reads(op, a, &status);
    } else if (!status.has_leader || status.leader_name[0] == '\0') {
        ready_line(&op->text, "leader does not exist");
        ready_end(op, 503, status.conflict_text);
    } else if (node_health_is_unready(a->node, &why)) {
        ready_refuse(op, why.text);
    } else {
        api_member_meta_ask(&op->leader, a, status.leader_name, &r->params);
    }
}

void api_ready(struct api_request *r)
{
    ready_begin(r, text_reply);
}

static void health_authorized(struct api_request *r, enum auth_queue_result answer)
{
    ready_begin(r, answer == AUTH_QUEUE_YES ? api_health_reply : text_reply);
}

/* Balancers and clients of libSQL need only the status, so a lack of permission is no error. */
void api_health(struct api_request *r)
{
    if (r->has_prefix)
        api_ready(r);
    else if (r->basic) /* a wrong password is logged, as everywhere */
        api_auth_check(r, AUTH_STATUS, 0, health_authorized);
    else
        api_auth_optional(r, AUTH_STATUS, health_authorized);
}
