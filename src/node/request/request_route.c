/* request_route.c — decides how a request is processed, once per turn for all that arrived, and
 * again when a condition that it waited for is met.
 *
 *                 on the leader                       on a follower
 *   EXECUTE, LOAD log                                 forward
 *   none          read                                read
 *   weak          read                                forward
 *   linearizable  index, read                         index (from the leader), read
 *   strong        log, read                           forward
 *   BACKUP        index, backup                       forward (level none: backup)
 *
 * A REQUEST is first classified, on the node that would execute it as a read: if it only reads, its
 * level decides; otherwise it goes through the log. A forwarded request is never forwarded again. A
 * read waits for the client's wait_index on the node that executes it. The steps of a transaction
 * go to the writer of the leader, except those that read its snapshot. A REQUEST with an
 * idempotency key or a condition is treated like EXECUTE, because the writer evaluates both. */
#include "node_int.h"

void node_abandon(struct node *n, uint64_t ticket)
{
    struct request_pending *w = request_pending_find(n, ticket);

    if (!w || w->client >= CLIENT_ANSWERED)
        return;
    /* A proposed write may still be applied; all others are not executed. */
    request_pending_discard(w);
}

void node_cancel(struct node *n, uint64_t ticket)
{
    static const char text[] = "the request was canceled: the client closed its "
                               "side of the connection before the answer came";
    struct request_pending *w = request_pending_find(n, ticket);

    if (!w || w->client >= CLIENT_ANSWERED || w->state == REQUEST_PROPOSED)
        return;
    if (w->state == REQUEST_FORWARD && request_may_write(w))
        request_forward_cancel(w);     /* the leader knows if the request is in the log */
    else if (w->state == REQUEST_HTTP) /* it may have begun a COMMIT */
        request_pending_fail(w, ERR_CANCELED, NULL);
    else if (w->state == REQUEST_EXECUTE)
        request_pending_interrupt(w, ERR_CANCELED, text);
    else
        request_pending_abort(w, ERR_CANCELED, text);
}

void node_request_next_part(struct node *n, uint64_t ticket)
{
    struct request_pending *w = request_pending_find(n, ticket);

    ASSERT(w && w->client == CLIENT_READING_PART);
    request_pending_next_part(w);
    if (w->replying)
        return; /* request_pending_part has called the client, and continues */
    if (w->state == REQUEST_FORWARD)
        request_forward_next_part(w);
    else if (w->backup)
        request_backup_next_part(w);
    else
        request_read_next_part(w);
}

/* Starts the read if its index is applied and no newer leader exists. Otherwise determines a new
 * index, or waits. */
static void dispatch_linearizable(struct request_pending *w)
{
    struct node *n = w->node;
    bool outdated = w->read_index.term != 0 && w->read_index.term < n->view.hard.term;

    if (w->read_index.index == 0 || outdated)
        read_index_request(w);
    else if (w->read_index.index > n->applied_index)
        read_index_wait(w, w->read_index.index);
    else if (w->args.f.kind == WIRE_BACKUP)
        request_backup_start(w);
    else if (w->args.f.step)
        request_read_step(w);
    else
        read_short_start(w);
}

/* A backup is created by the leader, after Raft has confirmed its leadership, so that it contains
 * all acknowledged writes. With level none every node creates it. */
static void dispatch_backup(struct request_pending *w, bool leader)
{
    if (w->args.f.level == WIRE_LEVEL_NONE)
        request_backup_start(w);
    else if (leader)
        dispatch_linearizable(w);
    else
        request_forward(w);
}

static bool answered_here(const struct request_pending *w, bool leader)
{
    switch (w->args.f.level) {
    case WIRE_LEVEL_NONE:
        return true;
    case WIRE_LEVEL_LINEARIZABLE:
        return leader || !w->args.forwarded;
    case WIRE_LEVEL_WEAK:
    case WIRE_LEVEL_AUTO:
    case WIRE_LEVEL_STRONG:
        return leader;
    }
    UNREACHABLE();
}

static void dispatch_reads(struct request_pending *w, bool leader)
{
    bool classify = w->args.f.kind == WIRE_REQUEST && w->class == CLASS_UNKNOWN;

    if (!answered_here(w, leader))
        request_forward(w);
    else if (w->args.f.wait_index > w->node->applied_index)
        read_index_wait(w, w->args.f.wait_index);
    else if (w->args.f.level == WIRE_LEVEL_NONE && !read_freshness_check(w->node, w))
        request_pending_fail(w, ERR_STALE, NULL);
    else if (classify)
        request_read_start(w, true);
    else if (w->args.f.level != WIRE_LEVEL_LINEARIZABLE)
        read_short_start(w);
    else
        dispatch_linearizable(w);
}

/* Level strong: the entry of a request that only reads marks a position in the log, like that of a
 * QUERY. Returns true if the request must be classified first. */
static bool must_classify(struct request_pending *w)
{
    struct log_entry *e = w->payload;

    if (w->args.f.kind != WIRE_REQUEST || w->args.f.level != WIRE_LEVEL_STRONG ||
        wire_cmd_must_log(slice_of(e->payload, e->len)))
        return false;
    if (w->class == CLASS_READS) {
        wire_cmd_make_query(e->payload, e->len);
        w->args.f.kind = WIRE_QUERY;
    }
    return w->class == CLASS_UNKNOWN;
}

static void dispatch_step(struct request_pending *w, bool leader)
{
    if (w->args.f.step == WIRE_STEP_SNAPSHOT && w->args.f.level == WIRE_LEVEL_LINEARIZABLE)
        dispatch_linearizable(w);
    else if (w->args.f.step >= WIRE_STEP_SNAPSHOT)
        request_read_step(w);
    else if (leader)
        writer_holder_dispatch(w);
    else
        request_forward(w);
}

static bool is_part_of_file(const struct request_pending *w)
{
    struct wire_cmd cmd;

    return w->args.f.kind == WIRE_LOAD && wire_cmd_open(w->args.f.payload, false, &cmd) == 0 &&
           wire_cmd_loads(&cmd);
}

void request_route_dispatch(struct request_pending *w)
{
    bool leader = w->node->view.role == RAFT_LEADER;

    ASSERT(w->state != REQUEST_FREE && !w->in_lane);
    if (w->node->phase != NODE_OPEN) { /* it was in a job when the queues were emptied */
        request_pending_fail(w, ERR_CANCELED, "the node is stopping");
        return;
    }
    if (w->args.f.kind == WIRE_HTTP) {
        (w->args.forwarded ? forwarded_http_start : request_forward_http)(w);
        return;
    }
    /* The restore would overwrite a write. */
    if (node_awaits_restore(w->node) && !is_part_of_file(w)) {
        request_pending_fail(w, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
        return;
    }
    if (w->args.f.kind == WIRE_BACKUP) {
        dispatch_backup(w, leader);
        return;
    }
    if (w->args.f.step) {
        dispatch_step(w, leader);
        return;
    }
    /* The entry is applied: the read runs on this node, whichever node is leader now. */
    if (w->strong_index) {
        read_short_start(w);
        return;
    }
    if (must_classify(w) && leader) {
        request_read_start(w, true);
        return;
    }
    bool log = w->args.f.kind == WIRE_EXECUTE || w->args.f.kind == WIRE_LOAD ||
               w->class == CLASS_WRITES || w->args.f.level == WIRE_LEVEL_STRONG ||
               (request_command(w) && wire_cmd_must_log(w->args.f.payload));

    if (!log)
        dispatch_reads(w, leader);
    else if (leader)
        request_write_queue(w, NULL);
    else
        request_forward(w);
}

void request_route_end_of_turn(struct env_turn *t)
{
    struct node *n = t->ctx;
    struct list arrived;

    log_apply_end_of_turn(n);
    request_retry_end_of_turn(n);
    list_init(&arrived);
    for (struct list *l; (l = list_pop_front(&n->request.submitted));)
        list_push_back(&arrived, l);
    for (struct list *l; (l = list_pop_front(&arrived));)
        request_route_dispatch(LIST_ENTRY(l, struct request_pending, link));
    read_index_end_of_turn(n);
    writer_end_of_turn(n);
    read_short_end_of_turn(n);
}
