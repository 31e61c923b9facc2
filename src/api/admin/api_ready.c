/* api_ready.c — GET /readyz: can this node replace another one (http-api.md §14.6)?
 *
 *   node ok ─► leader known? ─► leader replies? ─► store ready? ─► caught up? ─► SELECT 1
 *
 * The first step that fails ends the text, with status 503. Failures also start with "[+]", as in
 * rqlite. */
#include "api_int.h"

#include <rq/util/text.h>

enum {
    /* Under writes a follower always lacks the newest entries, so it gets this time for them. */
    CATCH_UP_MS = 1000,
    POLL_MS = 10,
    TEXT_MAX = 4096,
};

struct ready_op {
    struct api_op op; /* must be the first field */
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

static void ready_reply(struct api_request *r, int status, const struct buf *text)
{
    const struct api_reply reply = {
        .status = status, .content_type = API_TYPE_TEXT, .parts = {buf_slice(text)}};
    if (text->failed)
        api_reply_text(r, 503, err_text_of(text->failed));
    else
        api_reply(r, &reply);
}

static void ready_free(struct ready_op *op)
{
    env_timer_disarm(&op->timer);
    buf_fini(&op->text);
    mem_free(op);
}

/* Writes the last line and sends the response, unless the client has disconnected. */
static void ready_end(struct ready_op *op, int status, const char *line)
{
    struct api_request *r = api_op_end(&op->op);
    ready_line(&op->text, line);
    if (r)
        ready_reply(r, status, &op->text);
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
    if (rc == 0)
        rc = api_submit(a, &request, ready_db_done, op, NULL);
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
                (unsigned long long)op->commit_index, (unsigned long long)status.log.durable_index,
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

/* The client has disconnected: ends a wait for a timer. A pending request ends by itself. */
static void ready_disconnected(struct api_op *base)
{
    struct ready_op *op = (struct ready_op *)base;
    if (env_timer_armed(&op->timer))
        ready_free(op);
    else
        api_member_meta_give_up(&op->leader);
}

/* Sends a response without further checks. line, reason: may be NULL. */
static void ready_now(struct api_request *r, int status, const char *line, const char *reason)
{
    struct buf text;
    buf_init(&text, TEXT_MAX);
    ready_line(&text, "node ok");
    if (line)
        ready_line(&text, line);
    if (reason)
        ready_line(&text, reason);
    ready_reply(r, status, &text);
    buf_fini(&text);
}

void api_ready(struct api_request *r)
{
    struct api *a = r->conn->api;
    uint64_t timeout_ms = api_params_timeout_ms(&r->params);
    struct node_status status;
    if (api_params_has(&r->params, API_FLAG_NOLEADER)) {
        ready_now(r, 200, NULL, NULL);
        return;
    }
    api_checkers_note(r);
    if (a->drain.phase != API_DRAIN_NONE) {
        ready_now(r, 503, "this node is stopping", "store not ready");
        return;
    }
    api_node_status(a, &status);
    if (!status.has_leader || status.leader_name[0] == '\0') {
        ready_now(r, 503, "leader does not exist", status.conflict_text);
        return;
    }
    struct ready_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    buf_init(&op->text, TEXT_MAX);
    env_timer_init(&op->timer, a->env, ready_store_again, op);
    op->deadline_ns = env_now_ns(a->env) + timeout_ms * ENV_MS_NS;
    ready_line(&op->text, "node ok");
    op->op.disconnected = ready_disconnected;
    op->leader.done = ready_leader_done;
    op->leader.ctx = op;
    api_member_meta_ask(&op->leader, a, status.leader_name, &r->params);
}
