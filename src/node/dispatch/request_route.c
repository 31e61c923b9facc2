/* request_route.c — decides how a request is processed, once per turn for all that arrived, and
 * again when a condition that it waited for is met.
 *
 *                 on the leader                       on a follower
 *   EXECUTE, LOAD log                                 forward
 *   none          read                                read
 *   weak          read; after an election: index      forward
 *   linearizable  index, read                         index (from the leader), read; or forward
 *   strong        log, read                           forward
 *   BACKUP        index, backup                       forward (level none: backup)
 *   PAGES         as a read of its level, or as a step
 *   LEASE         lease_request.c                     forward
 *   HTTP          forward to the member with its address
 *
 * A REQUEST is first classified, on the node that would execute it as a read: if it only reads, its
 * level decides; otherwise it goes through the log. A forwarded request is never forwarded again. A
 * read waits for the client's wait_index on the node that executes it. The steps of a transaction
 * go to the writer of the leader, except those that read its snapshot. A REQUEST with an
 * idempotency key or a condition is treated like EXECUTE, because the writer evaluates both. */
#include "dispatch_module_int.h"
#include <rq/node/identity.h>
#include <rq/node/leader.h>

bool node_is_pending(struct node *n, uint64_t ticket)
{
    const struct request_pending *req = request_pending_find(n, ticket);

    return req && req->client < CLIENT_ANSWERED;
}

void node_abandon(struct node *n, uint64_t ticket)
{
    struct request_pending *req = request_pending_find(n, ticket);

    if (!req || req->client >= CLIENT_ANSWERED)
        return;
    /* A proposed write may still be applied; all others are not executed. */
    request_pending_discard(req);
}

void node_cancel(struct node *n, uint64_t ticket)
{
    static const char text[] = "the request was canceled: the client closed its "
                               "side of the connection before the answer came";
    struct request_pending *req = request_pending_find(n, ticket);

    if (!req || req->client >= CLIENT_ANSWERED || req->state == REQUEST_PROPOSED)
        return;
    if (req->state == REQUEST_FORWARD && request_may_write(req))
        request_forward_cancel(req);     /* the leader knows if the request is in the log */
    else if (req->state == REQUEST_HTTP) /* it may have begun a COMMIT */
        request_pending_fail(req, ERR_CANCELED, NULL);
    else if (req->state == REQUEST_EXECUTE)
        request_pending_interrupt(req, ERR_CANCELED, text);
    else
        request_pending_abort(req, ERR_CANCELED, text);
}

void node_request_next_part(struct node *n, uint64_t ticket)
{
    struct request_pending *req = request_pending_find(n, ticket);

    ASSERT(req && req->client == CLIENT_READING_PART);
    request_pending_next_part(req);
    if (req->replying)
        return; /* request_pending_part has called the client, and continues */
    if (req->state == REQUEST_FORWARD)
        request_forward_next_part(req);
    else if (req->backup)
        request_backup_next_part(req);
    else
        request_read_next_part(req);
}

/* Starts the read if its index is applied and no newer leader exists. Otherwise determines a new
 * index, or waits. */
static void dispatch_linearizable(struct request_pending *req)
{
    struct node *n = req->node;
    bool outdated = req->read_index.term != 0 && req->read_index.term < n->view.hard.term;

    ASSERT(!req->reader && !req->backup);
    if (req->read_index.index == 0 || outdated)
        read_index_request(req);
    else if (req->read_index.index > database_current_index(req->database))
        read_index_wait(req, req->read_index.index);
    else if (req->args.f.kind == WIRE_BACKUP)
        request_backup_start(req);
    else if (req->args.f.step)
        request_read_step(req);
    else
        read_short_start(req);
}

/* A backup is created by the leader, after Raft has confirmed its leadership, so that it contains
 * all acknowledged writes. With level none every node creates it. */
static void dispatch_backup(struct request_pending *req, bool leader)
{
    if (req->args.f.level == WIRE_LEVEL_NONE)
        request_backup_start(req);
    else if (leader)
        dispatch_linearizable(req);
    else
        request_forward(req);
}

static bool cannot_read_soon(const struct request_pending *req)
{
    const bool is_damaged = req->database && !database_access_allows(req->database, USE_READ_QUEUE);

    return req->read_index.is_left_to_leader || is_damaged ||
           req->node->events->reads_slowly(req->node);
}

/* Returns true if a follower leaves a linearizable read to the leader. */
static bool is_left_to_leader(const struct request_pending *req)
{
    const bool is_sql = req->args.f.kind == WIRE_QUERY || req->args.f.kind == WIRE_REQUEST;

    if (request_stall_disk_hangs(req->node) && is_sql && !req->args.finds)
        return true;
    /* A REQUEST may write. A follower would open the database and prepare it, only to forward it. */
    return req->args.leader_may_read &&
           (req->args.redirect || req->args.f.kind == WIRE_REQUEST || cannot_read_soon(req));
}

/* Returns true if this node executes a read of this level itself, instead of forwarding it. */
static bool answered_here(const struct request_pending *req, bool leader)
{
    switch (req->args.f.level) {
    case WIRE_LEVEL_NONE:
        return true;
    case WIRE_LEVEL_LINEARIZABLE:
        return leader || (!req->args.forwarded && !is_left_to_leader(req));
    case WIRE_LEVEL_WEAK:
    case WIRE_LEVEL_AUTO:
    case WIRE_LEVEL_STRONG:
        return leader;
    }
    UNREACHABLE();
}

/* The first message of the next leader makes the data fresh again. */
static void dispatch_stale(struct request_pending *req)
{
    if (node_awaits_successor(req->node))
        request_retry_until_timeout(req, ERR_STALE, NULL);
    else
        request_pending_fail(req, ERR_STALE, NULL);
}

/* A new leader lacks acknowledged writes until it has applied the first entry of its term. Until then a
 * weak read needs an index, like a linearizable one. */
static bool is_weak_after_election(const struct request_pending *req, bool leader)
{
    return leader && req->args.f.level == WIRE_LEVEL_WEAK &&
           database_current_index(req->database) < req->node->view.term_start_index;
}

static void dispatch_reads(struct request_pending *req, bool leader)
{
    bool classify = req->args.f.kind == WIRE_REQUEST && req->class == CLASS_UNKNOWN;
    uint64_t index = req->args.f.wait_index;

    ASSERT(req->class != CLASS_WRITES);
    if (is_weak_after_election(req, leader) && read_index_awaits_confirmation(req))
        return;
    /* A read of a weaker level can have the leader's index too: after an election, or if it had to
     * catch up to find its database. It must then see the data of that index. */
    if (req->args.f.level != WIRE_LEVEL_LINEARIZABLE && req->read_index.index > index)
        index = req->read_index.index;
    if (!answered_here(req, leader))
        request_forward(req);
    else if (index > database_current_index(req->database))
        read_index_wait(req, index);
    else if (req->args.f.level == WIRE_LEVEL_NONE && !read_freshness_check(req->node, req))
        dispatch_stale(req);
    else if (classify)
        request_read_start(req, true);
    else if (req->args.f.level != WIRE_LEVEL_LINEARIZABLE)
        read_short_start(req);
    else
        dispatch_linearizable(req);
}

/* Level strong: the entry of a request that only reads marks a position in the log, like that of a
 * QUERY. Returns true if the request must be classified first. */
static bool must_classify(struct request_pending *req)
{
    struct log_entry *e = req->payload;

    if (req->args.f.kind != WIRE_REQUEST || req->args.f.level != WIRE_LEVEL_STRONG ||
        wire_cmd_must_log(slice_of(e->payload, e->len)))
        return false;
    if (req->class == CLASS_READS) {
        wire_cmd_make_query(e->payload, e->len);
        req->args.f.kind = WIRE_QUERY;
    }
    return req->class == CLASS_UNKNOWN;
}

static void dispatch_step(struct request_pending *req, bool leader)
{
    ASSERT(req->args.f.transaction != 0 && req->args.f.session.own);
    if (req->args.f.step == WIRE_STEP_SNAPSHOT && req->args.f.level == WIRE_LEVEL_LINEARIZABLE)
        dispatch_linearizable(req);
    else if (req->args.f.step >= WIRE_STEP_SNAPSHOT)
        request_read_step(req);
    else if (leader)
        writer_holder_dispatch(req);
    else
        request_forward(req);
}

/* Returns true if the request needs the data of `default`, whose restore has failed. A lookup and a
 * health check need none, and a load replaces it. */
static bool needs_lost_default(const struct request_pending *req)
{
    return db_state_is_not_restored(&req->node->default_db->state) &&
           req->args.f.database.len == 0 && !req->args.finds && !req->args.health &&
           !request_is_part_of_file(req);
}

/* A follower can install the backup before its leader does. It is ready then, so its requests wait. */
static void dispatch_before_restore(struct request_pending *req)
{
    const struct node *n = req->node;
    const bool may_be_committed = database_current_index(n->default_db) < n->committed_index ||
                                  database_current_index(n->default_db) < n->view.term_start_index;

    if (req->args.forwarded && may_be_committed)
        request_retry_until_timeout(req, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
    else
        request_pending_fail(req, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
}

static bool needs_log(const struct request_pending *req)
{
    return req->args.f.kind == WIRE_EXECUTE || req->args.f.kind == WIRE_LOAD ||
           req->class == CLASS_WRITES || req->args.f.level == WIRE_LEVEL_STRONG ||
           (request_command(req) && wire_cmd_must_log(req->args.f.payload));
}

static bool is_routed_as_write(const struct request_pending *req)
{
    if (req->args.f.step != WIRE_STEP_NONE)
        return req->args.f.step < WIRE_STEP_SNAPSHOT;
    return req->args.f.kind != WIRE_BACKUP && needs_log(req);
}

/* A former holder may still read, and free a writer. */
static bool needs_lease(const struct request_pending *req)
{
    return req->args.f.lease_token && request_may_write(req) && is_routed_as_write(req) &&
           req->args.f.step != WIRE_STEP_ROLLBACK;
}

/* A transaction must see all writes that were acknowledged before its first statement, and the writer
 * of a leader that has been replaced lacks some. The confirmation comes before the wait for the
 * writer, so it delays no other write. The LOCK of a program is followed by a read of its own. */
static bool needs_confirmed_leader(const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;

    return f->step == WIRE_STEP_BEGIN && f->kind != WIRE_PAGES && f->replay.after == 0;
}

static bool follower_may_read(const struct request_pending *req)
{
    if (req->args.f.kind == WIRE_BACKUP)
        return req->args.f.level == WIRE_LEVEL_NONE;
    return req->args.f.step != WIRE_STEP_NONE || answered_here(req, false);
}

/* Returns true if the request has its open database. A node does not open one for a request that it
 * forwards. */
static bool dispatch_named(struct request_pending *req, bool leader)
{
    const bool writes = is_routed_as_write(req);

    request_pending_unbind(req);
    if (leader || (!writes && follower_may_read(req)))
        return request_database_bind(req, writes);
    request_forward(req);
    return false;
}

/* A restore changes the catalog only in its own term, because the next leader begins another
 * one. */
static void dispatch_of_restore(struct request_pending *req, bool leader)
{
    const struct node *n = req->node;

    if (leader && n->view.hard.term == req->args.restore_term &&
        db_state_awaits_restore(&n->default_db->state))
        request_database_change(req);
    else
        request_pending_fail(req, ERR_NOT_READY, "the leader has changed");
}

void request_route_dispatch(struct request_pending *req)
{
    bool leader = req->node->view.role == RAFT_LEADER;

    ASSERT(req->client == CLIENT_WAITING);
    ASSERT(req->state != REQUEST_FREE && !req->in_lane);
    if (req->read_index.limits_catch_up)
        read_index_end_catch_up(req);
    if (req->node->phase != NODE_OPEN) { /* it was in a job when the queues were emptied */
        request_pending_fail(req, ERR_CANCELED, "the node is stopping");
        return;
    }
    if (node_data_refusal(req->node) && req->args.f.step != WIRE_STEP_ROLLBACK) {
        request_pending_fail(req, ERR_NOT_READY, node_data_refusal(req->node));
        return;
    }
    if (req->args.f.kind == WIRE_HTTP) {
        if (req->args.forwarded)
            forwarded_http_start(req);
        else
            request_forward_http(req);
        return;
    }
    if (req->args.restore_term) {
        dispatch_of_restore(req, leader);
        return;
    }
    /* The restore would overwrite a write. */
    /* The restore itself brings the content as a file. */
    if (node_awaits_restore(req->node) && !request_is_part_of_file(req)) {
        dispatch_before_restore(req);
        return;
    }
    if (req->args.f.kind == WIRE_LEASE) {
        lease_request_dispatch(req);
        return;
    }
    if (leader && needs_lease(req) && !lease_fence_admits(req))
        return;
    if (leader && needs_confirmed_leader(req) && read_index_awaits_confirmation(req))
        return;
    if (request_command(req) == WIRE_CMD_CATALOG) {
        if (leader)
            request_database_change(req);
        else
            request_forward(req);
        return;
    }
    if (needs_lost_default(req)) {
        request_database_not_restored(req, WIRE_DEFAULT_DATABASE);
        return;
    }
    if (req->args.finds && !leader && req->args.f.level == WIRE_LEVEL_WEAK)
        req->args.f.level = WIRE_LEVEL_LINEARIZABLE; /* the catalog of this node must have it */
    if ((req->args.f.database.len > 0 || req->args.finds) && !req->strong_index &&
        !dispatch_named(req, leader))
        return;
    if (req->args.f.kind == WIRE_BACKUP) {
        dispatch_backup(req, leader);
        return;
    }
    if (req->args.f.step) {
        dispatch_step(req, leader);
        return;
    }
    /* The entry is applied: the read runs on this node, whichever node is leader now. */
    if (req->strong_index) {
        read_short_start(req);
        return;
    }
    if (must_classify(req) && leader) {
        request_read_start(req, true);
        return;
    }
    if (!needs_log(req))
        dispatch_reads(req, leader);
    else if (leader)
        request_write_queue(req, NULL);
    else
        request_forward(req);
}

/* The databases stay due, because applied entries may let their writers continue. */
static void due_entries_apply(struct node *n)
{
    for (struct list *l = n->databases.due.next; l != &n->databases.due; l = l->next)
        log_apply_end_of_turn(LIST_ENTRY(l, struct database, due_link));
}

/* Requests that are submitted meanwhile wait for the next turn. */
static void submitted_dispatch(struct node *n)
{
    struct list arrived;

    list_init(&arrived);
    request_pending_take_submitted(n, &arrived);
    for (struct list *l; (l = list_pop_front(&arrived));) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (node_is_shared(n) && req->database && !req->database->is_pooled && !req->args.health)
            cpu_share_on_use(req->database, req->submitted_ns); /* others: database_touch */
        if (!node_is_shared(n) || request_quota_admit(req))
            request_route_dispatch(req);
    }
}

/* A database that becomes due again meanwhile waits for the next turn. */
static void due_databases_run(struct node *n)
{
    struct list due;

    list_init(&due);
    for (struct list *l; (l = list_pop_front(&n->databases.due));)
        list_push_back(&due, l);
    read_short_begin_turn(n);
    for (struct list *l; (l = list_pop_front(&due));) {
        struct database *d = LIST_ENTRY(l, struct database, due_link);
        log_apply_end_of_turn(d);
        writer_end_of_turn(d);
        read_short_end_of_turn(d);
    }
}

void request_route_end_of_turn(struct env_turn *t)
{
    struct node *n = t->ctx;

    log_route_end_of_turn(n);
    due_entries_apply(n); /* first, so that new reads need not wait for these entries */
    request_retry_end_of_turn(n);
    submitted_dispatch(n);
    read_index_end_of_turn(n);
    due_databases_run(n);
}
