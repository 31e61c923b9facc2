/* request_forward.c — sends requests that only the leader can execute to the leader. A request is
 * forwarded only once. A write is never sent again if any byte of it may have left this node: when
 * the connection is lost, its outcome is unknown, and the client gets this error. Reads are
 * repeated (request_retry.c).
 *
 * An HTTP request takes the same way, but to the member that has its transaction.
 *
 * The reply is one FORWARD_RES. A long reply consists of several FORWARD_PART frames and a
 * FORWARD_RES. A large result consists of several such replies. Each is requested with a
 * FORWARD_PULL when the client has read the one before. */
#include "forward_module_int.h"

#include <rq/node/leader.h>
#include <rq/node/version.h>

/* The stream number contains slot and generation of the request, so a late reply does not match
 * another request. */
static uint32_t forward_stream(const struct request_pending *req)
{
    return ((req->generation << 14) ^ req->slot) | 0x80000000U;
}

/* Returns how long this node waits for each reply
 * (reference/http-api.md, "Forwarding and redirection to the leader"). A write may wait beyond the
 * client's timeout: a lost connection would end the request at once, so a leader that is connected is
 * still working on it. */
static uint64_t answer_limit_ms(const struct request_pending *req)
{
    return req->args.waits_while_connected && request_may_write(req)
               ? (uint64_t)LIMIT_WRITE_QUEUED_MS
               : req->args.f.timeout_ms;
}

static int pull_send(struct node *n, peer_conn c, uint32_t stream, struct wire_forward_pull p)
{
    struct buf body;

    buf_init(&body, 16);
    int rc = wire_forward_pull_put(&body, &p);
    if (rc == 0)
        rc = peer_send(n->peers, c, WIRE_FORWARD_PULL, stream, buf_slice(&body));
    buf_fini(&body);
    return rc;
}

/* Frees the request, and tells the leader to stop executing it. A leader that has replied already
 * ignores that message. */
static void forward_release(struct request_pending *req)
{
    if (req->state == REQUEST_FORWARD && req->forward.conn)
        (void)pull_send(req->node, req->forward.conn, req->forward.stream,
                        (struct wire_forward_pull){.stop = true});
    request_pending_free(req);
}

/* Returns false if nothing was sent, and the request has not ended. */
static bool forward_send(struct request_pending *req, peer_conn c)
{
    static const char no_tables_text[] =
        "the leader runs a release without permissions for tables: finish the upgrade";
    struct node *n = req->node;
    const bool needs_1_4 = (req->args.f.encode_options & ~(uint32_t)NODE_ENCODE_OPTIONS_1_3) ||
                           req->args.f.privileges.len > 0;

    if (c && needs_1_4 &&
        peer_protocol_of(n->peers, c) < WIRE_PROTOCOL_OFFSET + CLUSTER_VERSION_1_4) {
        request_pending_fail(req, ERR_NOT_READY,
                             req->args.f.privileges.len > 0 ? no_tables_text
                                                            : NODE_NEWER_OPTION_TEXT);
        return true;
    }
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_FORWARD_REQ, forward_stream(req));
    struct wire_forward f = req->args.f;

    ASSERT(!req->args.forwarded && !req->in_lane);
    ASSERT(req->args.f.step <= WIRE_STEP_ROLLBACK);
    if (!out)
        return false;
    /* The leader stops waiting slightly earlier than this node, so that its error text reaches the
     * client. */
    if (f.wait_index)
        f.timeout_ms -= f.timeout_ms / 8;
    (void)wire_forward_put(out, &f);
    if (peer_frame_send(n->peers, c))
        return false;
    buf_reset(&req->out, 0); /* remove output of an earlier attempt */
    req->state = REQUEST_FORWARD;
    req->forward.sent_ns = env_now_ns(n->env);
    n->counters.forwarded.executions += req->args.f.kind == WIRE_EXECUTE;
    n->counters.forwarded.queries += req->args.f.kind == WIRE_QUERY;
    n->counters.forwarded.requests += req->args.f.kind == WIRE_REQUEST;
    /* First chunk of a load. */
    n->counters.forwarded.loads += req->args.f.kind == WIRE_LOAD && !req->args.f.further;
    n->counters.forwarded.backups += req->args.f.kind == WIRE_BACKUP;
    request_pending_set_timeout(req, env_now_ns(n->env) + answer_limit_ms(req) * ENV_MS_NS);
    req->release = forward_release;
    req->forward.conn = c;
    req->forward.stream = forward_stream(req);
    list_push_back(&n->forward->sent, &req->link);
    return true;
}

void request_forward(struct request_pending *req)
{
    struct node *n = req->node;
    raft_id leader = n->view.leader;
    const struct wire_member *m = node_member(n, leader);

    list_remove(&req->link);
    request_pending_unbind(req);
    /* A request is forwarded only once. A redirect needs the address of another leader. */
    if (req->args.forwarded || (req->args.redirect && m && leader != n->id)) {
        request_pending_fail(req, ERR_NOT_LEADER, NULL);
        return;
    }
    if (!m || leader == n->id) {
        request_retry_leaderless(req);
        return;
    }
    peer_conn c = peer_conns_to(n, leader);
    if (forward_send(req, c))
        return;
    struct err_text t;
    if (c)
        request_retry(req, ERR_FULL, NULL);
    else
        request_retry(
            req, ERR_REFUSED,
            request_pending_leader_text(n, "dial tcp", "connect: connection refused", &t));
}

uint32_t node_http_address(const struct node *n)
{
    return node_http_address_of(n->id);
}

uint32_t node_leader_http_address(const struct node *n)
{
    return node_http_address_of(n->view.leader);
}

/* The heartbeats of a leader must not wait behind a large request, so it takes the connection that the
 * member has dialled. */
static peer_conn http_conn_for(const struct request_pending *req, raft_id to)
{
    const struct node *n = req->node;
    const bool is_large = req->payload->len > n->config.part_bytes;

    return n->view.role == RAFT_LEADER && is_large ? peer_conns_other(n, to) : peer_conns_to(n, to);
}

void request_forward_http(struct request_pending *req)
{
    struct node *n = req->node;
    const struct wire_conf *conf = node_conf(n);
    raft_id to = 0;

    ASSERT(req->args.f.kind == WIRE_HTTP);
    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (node_http_address_of(conf->members[i].id) == req->args.address)
            to = conf->members[i].id;
    if (to == 0) {
        request_pending_fail(req, ERR_NOT_FOUND, NULL);
        return;
    }
    if (!forward_send(req, http_conn_for(req, to)))
        request_pending_fail(req, ERR_UNREACHABLE, NULL);
}

/* ---- the reply ------------------------------------------------------------------------------- */

static struct request_pending *forward_find(struct node *n, peer_conn c, uint32_t stream)
{
    for (struct list *l = n->forward->sent.next; l != &n->forward->sent; l = l->next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        /* Replies arrive roughly in the order of the requests, so the search is short. */
        if (req->forward.stream == stream && req->forward.conn == c)
            return req;
    }
    return NULL;
}

static void forward_count_failed(const struct request_pending *req, int rc)
{
    struct node_counters *c = &req->node->counters;

    if (rc == 0)
        return;
    c->forwarded.executions_failed += req->args.f.kind == WIRE_EXECUTE;
    c->forwarded.queries_failed += req->args.f.kind == WIRE_QUERY;
    c->forwarded.requests_failed += req->args.f.kind == WIRE_REQUEST;
}

/* The reply arrives as usual, even if this message is lost. */
void request_forward_cancel(struct request_pending *req)
{
    ASSERT(req->state == REQUEST_FORWARD && req->forward.conn);
    (void)pull_send(req->node, req->forward.conn, req->forward.stream,
                    (struct wire_forward_pull){.cancel = true});
}

void request_forward_next_part(struct request_pending *req)
{
    ASSERT(req->state == REQUEST_FORWARD && req->parts_end_ns != 0);
    int rc =
        pull_send(req->node, req->forward.conn, req->forward.stream, (struct wire_forward_pull){0});
    if (rc && rc != ERR_NOT_FOUND) /* lost: the error is reported in a later turn */
        request_pending_fail(req, rc, NULL);
}

/* The leader has executed the request, but its reply cannot be used. */
static void answer_unusable(struct request_pending *req, int rc, const char *text)
{
    if (!request_may_write(req))
        request_pending_fail(req, rc, text);
    else
        request_pending_fail(req, ERR_RESET, NODE_REPLY_LOST_TEXT);
}

static void answer_malformed(struct request_pending *req)
{
    answer_unusable(req, ERR_PROTOCOL, "the leader's answer is malformed");
}

/* Returns false if the request has failed instead. */
static bool answer_append(struct request_pending *req, struct slice bytes)
{
    const struct mem_scope outer =
        request_memory_enter(req->node, req->args.f.database, MEM_LIMITED);
    const int rc = buf_append_slice(&req->out, bytes);
    struct err_text why;

    if (mem_leave(outer))
        answer_unusable(req, rc, node_memory_refusal(req->node, req->args.f.database, &why));
    else if (rc)
        answer_unusable(req, rc, "the leader's answer does not fit into memory");
    return rc == 0;
}

void request_forward_part(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct request_pending *req = forward_find(n, c, f->stream);

    if (!req)
        return; /* timed out or canceled */
    if (f->body.len == 0 || req->client == CLIENT_READING_PART)
        answer_malformed(req);
    else
        (void)answer_append(req, f->body);
}

static void part_pass_to_client(struct request_pending *req, const struct node_answer *a)
{
    ASSERT(req->state == REQUEST_FORWARD);
    if (!req->args.f.in_parts || req->client == CLIENT_READING_PART) {
        answer_malformed(req);
        return;
    }
    if (!request_pending_part(req, a))
        return;
    buf_reset(&req->out, 0);
    if (req->client == CLIENT_WAITING)
        request_forward_next_part(req);
}

void request_forward_on_reply(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct wire_forward_answer got;
    struct request_pending *req = forward_find(n, c, f->stream);
    const struct peer_conns_entry *from = peer_conns_find(n, c);
    int rc = wire_forward_answer_get(f->body, &got);

    PROBE(FORWARD_REPLY_LATE, !req);
    if (!req) { /* timed out or canceled */
        if (rc == 0 && got.more)
            (void)pull_send(n, c, f->stream, (struct wire_forward_pull){.stop = true});
        return;
    }
    const bool is_valid = from && rc == 0;
    if (is_valid && got.rc && req->client == CLIENT_READING_PART) {
        answer_unusable(req, got.rc,
                        "the leader has ended the request while the client read a part");
        return;
    }
    /* No reply is due before the next FORWARD_PULL. ERR_NOT_LEADER would repeat a request of which
     * the client already has parts. */
    const bool is_expected = is_valid && req->client != CLIENT_READING_PART &&
                             !(got.rc == ERR_NOT_LEADER && req->parts_end_ns);
    if (!is_expected) {
        answer_malformed(req);
        return;
    }
    const struct wire_member *m = node_member(n, from->id);
    char text[WIRE_TEXT_MAX + 1] = "";
    if (got.text.len < sizeof(text) && got.text.len)
        memcpy(text, got.text.data, got.text.len);
    if (buf_len(&req->out) > 0 && !answer_append(req, got.body))
        return;
    struct node_answer a = {
        .more = got.more,
        .rc = got.rc,
        .outcome = got.outcome,
        .reason = text,
        .body = buf_len(&req->out) > 0 ? buf_slice(&req->out) : got.body,
        .raft_index = got.raft_index,
        .database_id = got.database_id,
        .served_by = m ? m->addr : "",
        .phases = got.phases,
        .session = got.session,
        .in_transaction = got.in_transaction,
        .is_suspended = got.is_suspended,
        .receipt_bytes = got.receipt_bytes,
        .forward_ns = env_now_ns(n->env) - req->forward.sent_ns,
    };
    if (a.receipt_bytes > a.body.len) {
        answer_malformed(req);
        return;
    }
    if (a.more) {
        part_pass_to_client(req, &a);
        return;
    }
    histogram_add(&latency_times(n)->forward, a.forward_ns);
    forward_count_failed(req, got.rc);
    req->forward.conn = 0; /* the request has ended on the leader */
    PROBE(FORWARD_TO_OLD_LEADER, got.rc == ERR_NOT_LEADER);
    /* The request was not executed. The former leader is not asked for its successor, because this
     * node learns of the new leader just as soon. */
    if (got.rc == ERR_NOT_LEADER) {
        const bool knows_successor = n->view.leader != 0 && n->view.leader != from->id;
        list_remove(&req->link);
        if (n->view.leader == from->id)
            request_retry_on_resigned(n);
        if (knows_successor && !request_is_part_of_file(req)) {
            request_retry(req, ERR_NO_LEADER, NULL);
            request_retry_now(n);
        } else {
            request_retry_leaderless(req);
        }
        return;
    }
    request_pending_reply(req, &a);
}

/* Returns true if the request cannot change anything on any node, and the client has received no
 * part of the result. A REQUEST may write. */
static bool may_repeat(const struct request_pending *req)
{
    return !request_may_write(req) && !req->parts_end_ns;
}

void request_forward_on_disconnect(struct node *n, peer_conn c)
{
    const struct peer_conns_entry *to = peer_conns_find(n, c);
    const struct wire_member *m = to ? node_member(n, to->id) : NULL;
    char text[WIRE_ADDR_MAX + 64];
    struct list lost;

    (void)snprintf(text, sizeof(text), "read tcp %s: connection reset by peer",
                   m ? m->addr : "leader");

    list_init(&lost);
    for (struct list *l = n->forward->sent.next; l != &n->forward->sent;) {
        struct list *next = l->next;
        if (LIST_ENTRY(l, struct request_pending, link)->forward.conn == c) {
            list_remove(l);
            list_push_back(&lost, l);
        }
        l = next;
    }
    for (struct list *l; (l = list_pop_front(&lost));) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (may_repeat(req)) {
            PROBE(FORWARD_REPEATED, req->forward.attempts_left > 0);
            request_retry(req, ERR_RESET, text);
            continue;
        }
        forward_count_failed(req, ERR_RESET);
        request_pending_fail(req, ERR_RESET, text);
    }
}

void request_forward_cancel_all(struct node *n)
{
    request_pending_cancel_all(&n->forward->sent);
}
