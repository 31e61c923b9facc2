/* forwarded_request.c — executes requests that other nodes forward to this node, because it is, or
 * was, the leader. They are processed like requests of clients of this node, but never forwarded
 * again. The replies are sent on the same connection.
 *
 *   frame ─► credentials ─► auth_queue: valid ────────────► execute ─► reply
 *                             ├── later: copy ─► valid ──┘        ▲
 *                             └── invalid, queue full ────────────┘
 *
 * The other node has already checked the client. This node checks again with its own file
 * (reference/http-api.md, "Forwarding and redirection to the leader"). */
#include "dispatch_module_int.h"
#include <rq/node/leases.h>
#include <rq/wire/privileges.h>

struct incoming_request {
    struct list link; /* in dispatch.authorizing while auth_queue checks the credentials */
    struct node *node;
    peer_conn conn;
    uint32_t stream;
    enum wire_kind kind;
    struct auth_queue_request wait;
    uint8_t *kept; /* copy of the body during the check */
    size_t kept_len;
    struct forwarded_reply reply; /* used by FORWARD requests */
};

/* ---- replies --------------------------------------------------------------------------------- */

static void incoming_free(struct incoming_request *s)
{
    ASSERT(s->node->dispatch->authorizing_bytes >= s->kept_len);
    list_remove(&s->link);
    if (s->kept) {
        s->node->dispatch->authorizing_bytes -= s->kept_len;
        mem_wipe(s->kept, s->kept_len);
        mem_free(s->kept);
    }
    mem_free(s);
}

static void member_reply_send(const struct incoming_request *s, const struct node_answer *a)
{
    static const enum wire_kind kinds[] = {[WIRE_JOIN_REQ] = WIRE_JOIN_RES,
                                           [WIRE_NOTIFY_REQ] = WIRE_NOTIFY_RES,
                                           [WIRE_REMOVE_REQ] = WIRE_REMOVE_RES,
                                           [WIRE_STEPDOWN_REQ] = WIRE_STEPDOWN_RES,
                                           [WIRE_UPGRADE_REQ] = WIRE_UPGRADE_RES};
    struct wire_answer answer = {
        .rc = a->rc,
        .cluster_id = s->node->cluster_id,
        .text = slice_str(a->reason ? a->reason : ""),
    };
    ASSERT(kinds[s->kind] != 0);
    struct buf *out = peer_frame_begin(s->node->peers, s->conn, kinds[s->kind], s->stream);
    if (!out)
        return; /* the other node has disconnected or does not read: its connection will end */
    (void)wire_answer_put(out, &answer);
    (void)peer_frame_send(s->node->peers, s->conn);
}

static void reply_over(struct forwarded_reply *r)
{
    incoming_free(LIST_ENTRY(r, struct incoming_request, reply));
}

/* Sends the reply and frees s. */
static void incoming_end(struct incoming_request *s, const struct node_answer *a)
{
    if (s->kind == WIRE_FORWARD_REQ) {
        forwarded_reply_send(&s->reply, a);
        return;
    }
    member_reply_send(s, a);
    incoming_free(s);
}

static void incoming_fail(struct incoming_request *s, int rc)
{
    struct node_answer a = {
        .rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED, .reason = err_text_of(rc)};
    incoming_end(s, &a);
}

/* ---- executing ------------------------------------------------------------------------------- */

static void incoming_count(struct node_counters *c, const struct wire_forward *f)
{
    enum wire_request_kind kind = f->kind;

    c->served.executions += kind == WIRE_EXECUTE;
    c->served.queries += kind == WIRE_QUERY;
    c->served.requests += kind == WIRE_REQUEST;
    c->served.loads += kind == WIRE_LOAD && !f->further; /* first chunk of a load */
    c->served.backups += kind == WIRE_BACKUP;
}

/* Replies and returns true if the request exceeds -node-max-request-size. */
static bool size_refuses(struct incoming_request *s, size_t bytes)
{
    const uint64_t bytes_max = s->node->config.peers.forwarded_bytes_max;
    struct err_text why;

    if (bytes_max == 0 || bytes <= bytes_max)
        return false;
    (void)err_set(&why, 0,
                  "the forwarded request has %zu bytes, but node %s has -node-max-request-size "
                  "%llu: raise that, or send the request directly to that node",
                  bytes, s->node->name, (unsigned long long)bytes_max);
    incoming_end(s, &(struct node_answer){.rc = ERR_TOO_BIG,
                                          .outcome = WIRE_OUTCOME_NOT_EXECUTED,
                                          .reason = why.text});
    return true;
}

/* The file of this node limits the client to some tables. f keeps only what that of the other node
 * allows too. `list` gets the memory of f->privileges. */
static int privileges_narrow(const struct node *n, struct wire_forward *f, struct buf *list)
{
    const struct auth_request client = {
        .user = f->user, .password = f->password, .database = f->database};
    [[gnu::cleanup(buf_fini)]] struct buf own;

    buf_init(&own, WIRE_PRIVILEGES_MAX);
    TRY(auth_queue_privileges(n->config.auth_queue, &client, &own));
    TRY(wire_privileges_intersect(buf_slice(&own),
                                  f->privileges.len > 0 ? f->privileges : buf_slice(&own), list));
    f->privileges = buf_slice(list);
    return 0;
}

static void run_forward(struct incoming_request *s, struct slice body)
{
    const struct peer_conns_entry *from = peer_conns_find(s->node, s->conn);
    struct node_request r = {.forwarded = true, .origin = from ? from->id : 0};
    struct wire_pages_request pages;
    struct wire_cmd cmd;
    [[gnu::cleanup(buf_fini)]] struct buf privileges;

    buf_init(&privileges, 2 * WIRE_PRIVILEGES_MAX);
    if (size_refuses(s, body.len))
        return;
    int rc = wire_forward_get(body, &r.f);
    if (rc == 0 && s->wait.is_limited)
        rc = privileges_narrow(s->node, &r.f, &privileges);
    /* A backup is validated where it is created. A node reads pages only from its own database. */
    if (rc == 0 && r.f.kind == WIRE_PAGES)
        rc = r.f.step ? wire_pages_request_get(r.f.payload, &pages) : ERR_PROTOCOL;
    else if (rc == 0 && r.f.kind < WIRE_BACKUP)
        rc = wire_cmd_open(r.f.payload, false, &cmd);
    /* A request of this kind is classified, which decides how its command is executed. */
    if (rc == 0 && r.f.kind == WIRE_REQUEST && wire_cmd_kind_of(r.f.payload) != WIRE_CMD_REQUEST)
        rc = ERR_PROTOCOL;
    /* Only members may use the HTTP API this way, which does not check client certificates. */
    if (rc == 0 && r.f.kind == WIRE_HTTP &&
        (!from || !node_member(s->node, from->id) || peer_conns_is_another(s->node, from)))
        rc = ERR_IDENTITY;
    if (rc == 0)
        incoming_count(&s->node->counters, &r.f);
    if (rc == 0)
        rc = node_submit(s->node, &r, forwarded_reply_send, &s->reply, &s->reply.ticket);
    if (rc)
        incoming_fail(s, rc);
    else
        forwarded_reply_started(&s->reply);
}

static void member_request_done(void *ctx, int rc, const char *why)
{
    struct node_answer a = {.rc = rc, .reason = why};
    incoming_end(ctx, &a);
}

/* Returns why leadership cannot be transferred to a member, or why it cannot be removed
 * (reference/cluster.md, "Which node leads"). */
static const char *member_request_text(const struct incoming_request *s, int rc, struct slice name)
{
    if (rc == ERR_NOT_FOUND)
        return "node not found in cluster";
    if (rc == ERR_INVALID && s->kind == WIRE_STEPDOWN_REQ)
        return slice_equal_str(name, s->node->name) ? "cannot step down to the current Leader"
                                                    : "cannot find peer";
    return err_text_of(rc);
}

static void run_member_request(struct incoming_request *s, struct slice body)
{
    struct node *n = s->node;
    struct wire_member_request o;

    int rc = wire_member_request_get(body, &o);
    n->counters.served.removals += s->kind == WIRE_REMOVE_REQ;
    n->counters.served.stepdowns += s->kind == WIRE_STEPDOWN_REQ;
    if (rc == 0 && s->kind == WIRE_REMOVE_REQ)
        rc = member_change_remove(n, o.name, 0, member_request_done, s);
    else if (rc == 0)
        rc = node_transfer(n, o.name, member_request_done, s);
    if (rc)
        member_request_done(s, rc, member_request_text(s, rc, o.name));
}

static void run_upgrade(struct incoming_request *s, struct slice body)
{
    struct wire_upgrade u;

    int rc = wire_upgrade_get(body, &u);
    if (rc == 0)
        rc = member_change_upgrade(s->node, u.version, 0, member_request_done, s);
    if (rc)
        incoming_fail(s, rc);
}

/* member_change.c sends the reply when the change is complete. */
static void run_join(struct incoming_request *s, struct slice body)
{
    struct wire_frame f = {.kind = s->kind, .stream = s->stream, .body = body};

    member_change_on_request(s->node, s->conn, &f);
    incoming_free(s);
}

static void run_notify(struct incoming_request *s, struct slice body)
{
    struct wire_join j;

    int rc = wire_join_get(body, &j);
    if (rc == 0)
        bootstrap_on_notice(s->node, &j, member_request_done, s);
    else
        member_request_done(s, rc, err_text_of(rc));
}

static void incoming_run(struct incoming_request *s, struct slice body)
{
    if (s->node->phase != NODE_OPEN)
        incoming_fail(s, ERR_NOT_OPEN);
    else if (s->kind == WIRE_FORWARD_REQ)
        run_forward(s, body);
    else if (s->kind == WIRE_JOIN_REQ)
        run_join(s, body);
    else if (s->kind == WIRE_NOTIFY_REQ)
        run_notify(s, body);
    else if (s->kind == WIRE_UPGRADE_REQ)
        run_upgrade(s, body);
    else
        run_member_request(s, body);
}

/* ---- checking the credentials ---------------------------------------------------------------- */

static uint32_t kind_perms(enum wire_request_kind kind)
{
    switch (kind) {
    case WIRE_EXECUTE:
        return AUTH_EXECUTE;
    case WIRE_QUERY:
        return AUTH_QUERY;
    case WIRE_REQUEST:
        return AUTH_QUERY | AUTH_EXECUTE;
    case WIRE_LOAD:
        return AUTH_LOAD;
    case WIRE_BACKUP:
        return AUTH_BACKUP;
    case WIRE_PAGES:
        return AUTH_QUERY | AUTH_EXECUTE | AUTH_PAGES;
    case WIRE_LEASE:
        return NODE_LEASE_PERMS;
    case WIRE_HTTP:
        return 0; /* the HTTP API checks the credentials in its header */
    }
    UNREACHABLE();
}

/* Returns the permissions that a request needs. The sender could label a command with a harmless
 * kind of request, so the kind of the command in the payload counts too. */
static uint32_t forward_perms(const struct wire_forward *f)
{
    const enum wire_cmd_kind cmd = wire_cmd_kind_of(f->payload);
    uint32_t perms = kind_perms(f->kind);
    struct wire_backup backup;
    struct wire_lease_request lease;

    if (f->kind == WIRE_BACKUP) {
        /* Unlike a dump, a database file can contain remains of deleted rows. */
        const bool is_dump =
            wire_backup_get(f->payload, &backup) == 0 && backup.format == WIRE_BACKUP_SQL;
        return is_dump ? perms : perms | AUTH_DELETED_DATA;
    }
    if (f->kind == WIRE_LEASE && wire_lease_request_get(f->payload, &lease) == 0 &&
        lease.operation == WIRE_LEASE_REMOVE)
        return AUTH_DATABASES;
    if (f->kind > WIRE_BACKUP) /* the payload is not a command */
        return perms;
    if (cmd > WIRE_CMD_QUERY)
        perms |= AUTH_LOAD;
    else if (cmd != WIRE_CMD_EXECUTE)
        perms |= kind_perms(cmd == WIRE_CMD_QUERY ? WIRE_QUERY : WIRE_REQUEST);
    else if (f->kind != WIRE_LOAD)
        perms |= AUTH_EXECUTE;
    return perms;
}

/* Returns true if the change only marks a database as complete, which is the last step of a
 * load. */
static bool ends_load(const struct wire_catalog_change *c)
{
    return c->operation == WIRE_CATALOG_ALTER && c->new_name.len == 0 && c->path.len == 0 &&
           c->given == 1U << WIRE_DATABASE_INCOMPLETE && c->settings[WIRE_DATABASE_INCOMPLETE] == 0;
}

/* Fills in the question for auth_queue. For a change of the catalog, the names of the databases
 * come from the payload. Returns 0 or ERR_PROTOCOL. */
static int forward_question(const struct wire_forward *f, struct auth_request *q)
{
    struct wire_catalog_change change;
    struct wire_cmd cmd;

    *q = (struct auth_request){.user = f->user, .password = f->password, .perms = forward_perms(f)};
    q->database = f->database;
    /* The size limit does not apply to a restore or a fork, which need this permission. */
    if (f->kind < WIRE_BACKUP && wire_cmd_kind_of(f->payload) > WIRE_CMD_QUERY &&
        wire_cmd_open(f->payload, false, &cmd) == 0 && (cmd.flags & WIRE_CMD_STORED) &&
        f->database.len > 0)
        q->perms |= AUTH_DATABASES;
    q->or_tables = f->kind <= WIRE_REQUEST && wire_cmd_kind_of(f->payload) <= WIRE_CMD_QUERY;
    if (f->kind >= WIRE_BACKUP || wire_cmd_kind_of(f->payload) != WIRE_CMD_CATALOG)
        return 0;
    if (wire_cmd_open(f->payload, false, &cmd) || wire_catalog_change_get(cmd.body, &change))
        return ERR_PROTOCOL;
    if (change.operation == WIRE_CATALOG_SOURCE || wire_catalog_changes_lease(&change) ||
        change.migration.state > WIRE_MIGRATION_CANCELING)
        return ERR_PROTOCOL; /* the leader makes these itself */
    q->database = change.name;
    if (change.operation == WIRE_CATALOG_MIGRATE) {
        q->perms = AUTH_EXECUTE | AUTH_QUERY | AUTH_LOAD;
        return 0;
    }
    if (!change.trash_ns)
        q->new_name = change.new_name;
    q->perms = AUTH_DATABASES;
    if (wire_catalog_alters_limits(&change) || wire_catalog_changes_trash(&change))
        q->perms |= AUTH_LIMITS;
    if (ends_load(&change))
        q->perms = AUTH_LOAD;
    return 0;
}

static uint32_t join_perms(const struct wire_join *j)
{
    return j->voter ? AUTH_JOIN : AUTH_JOIN_READ_ONLY;
}

/* Returns 0 and the question for auth_queue, borrowed from body; or ERR_PROTOCOL. */
static int incoming_credentials(const struct incoming_request *s, struct slice body,
                                struct auth_request *q)
{
    struct wire_forward f;
    struct wire_member_request o;
    struct wire_join j;
    struct wire_upgrade u;
    int rc;

    if (s->kind == WIRE_JOIN_REQ || s->kind == WIRE_NOTIFY_REQ) {
        rc = wire_join_get(body, &j);
        if (rc == 0)
            *q = (struct auth_request){
                .user = j.user, .password = j.password, .perms = join_perms(&j)};
    } else if (s->kind == WIRE_FORWARD_REQ) {
        rc = wire_forward_get(body, &f);
        if (rc == 0)
            rc = forward_question(&f, q);
    } else if (s->kind == WIRE_UPGRADE_REQ) {
        rc = wire_upgrade_get(body, &u);
        if (rc == 0)
            *q =
                (struct auth_request){.user = u.user, .password = u.password, .perms = AUTH_REMOVE};
    } else {
        rc = wire_member_request_get(body, &o);
        if (rc == 0)
            *q = (struct auth_request){.user = o.user,
                                       .password = o.password,
                                       .perms = s->kind == WIRE_REMOVE_REQ
                                                    ? (uint32_t)AUTH_REMOVE
                                                    : (uint32_t)AUTH_LEADER_OPS};
    }
    return rc;
}

static void incoming_authorized(struct auth_queue_request *w, enum auth_queue_result answer)
{
    struct incoming_request *s = LIST_ENTRY(w, struct incoming_request, wait);

    ASSERT(s->kept && answer != AUTH_QUEUE_LATER);
    list_remove(&s->link);
    if (answer == AUTH_QUEUE_YES)
        incoming_run(s, slice_of(s->kept, s->kept_len));
    else
        incoming_fail(s, answer == AUTH_QUEUE_NO ? ERR_DENIED : ERR_FULL);
}

/* The bytes of the frame are valid only during the call: copies them until the check has ended. */
static void incoming_keep(struct incoming_request *s, struct slice body)
{
    struct node *n = s->node;

    bool room = n->dispatch->authorizing_bytes + body.len <= n->config.limits.pending_bytes;
    s->kept = room ? mem_alloc(body.len) : NULL;
    if (!s->kept) {
        auth_queue_cancel(&s->wait);
        incoming_fail(s, ERR_FULL);
        return;
    }
    memcpy(s->kept, body.data, body.len);
    s->kept_len = body.len;
    n->dispatch->authorizing_bytes += body.len;
    list_push_back(&n->dispatch->authorizing, &s->link);
}

void forwarded_request_run(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct auth_request q;
    struct incoming_request *s = mem_zalloc(sizeof(*s));

    if (!s) {
        peer_conn_close(n->peers, c); /* the requester may wait for as long as it is connected */
        return;
    }
    list_init(&s->link);
    s->node = n;
    s->conn = c;
    s->stream = f->stream;
    s->kind = f->kind;
    s->wait.done = incoming_authorized;
    /* All requests that one node forwards share one place in the queue. */
    s->wait.source = (uint32_t)c;
    forwarded_reply_init(&s->reply, n, c, f->stream, reply_over);
    int rc = incoming_credentials(s, f->body, &q);
    if (rc) {
        incoming_fail(s, rc);
        return;
    }
    switch (q.perms ? auth_queue_ask(n->config.auth_queue, &q, &s->wait) : AUTH_QUEUE_YES) {
    case AUTH_QUEUE_YES:
        incoming_run(s, f->body);
        return;
    case AUTH_QUEUE_NO:
        incoming_fail(s, ERR_DENIED);
        return;
    case AUTH_QUEUE_FULL:
        incoming_fail(s, ERR_FULL);
        return;
    case AUTH_QUEUE_LATER:
        incoming_keep(s, f->body);
        return;
    }
    UNREACHABLE();
}

void forwarded_request_cancel_all(struct node *n)
{
    while (!list_empty(&n->dispatch->authorizing)) {
        struct incoming_request *s =
            LIST_ENTRY(n->dispatch->authorizing.next, struct incoming_request, link);
        auth_queue_cancel(&s->wait);
        incoming_fail(s, ERR_CANCELED);
    }
}
