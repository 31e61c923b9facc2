/* operations.c — the calls of rqlite_node.h on an open node. One with a timeout repeats two steps on the
 * caller's thread: it gets the status, and then makes an attempt. */
#include "embed_int.h"

#include <signal.h>
#include <sys/select.h>

enum {
    AGAIN = -1, /* a result of an attempt, beside the codes of rqlite_node.h */
    PAUSE_MAX_MS = 50,
    ANSWER_MIN_MS = 250, /* so that a timeout of 0 makes one attempt */
    LOOP_MS = 30 * 1000,
};

struct operation {
    struct embed_node *node;
    uint64_t until_ns;
    sigset_t pause_mask;                  /* all signals but those that end the call */
    struct embed_request request;         /* after AGAIN, its `why` has the reason */
    char first_leader[WIRE_NAME_MAX + 1]; /* of a transfer */
    bool was_member;                      /* of a removal: it was one during this call */
};

static int ask(struct operation *o, enum request_kind kind)
{
    const uint64_t earliest_ns = uv_hrtime() + ANSWER_MIN_MS * ENV_MS_NS;

    o->request.kind = kind;
    return requests_run(o->node, &o->request,
                        o->until_ns > earliest_ns ? o->until_ns : earliest_ns);
}

static int again(struct operation *o, const char *reason)
{
    return err_set(&o->request.why, AGAIN, "%s", reason);
}

/* Blocks SIGINT and SIGTERM if the program handles them, so that they arrive only during a pause, where
 * they are noticed. Other signals, such as those of timers and profilers, must not end a call. */
static void signals_defer(struct operation *o, sigset_t *former_mask)
{
    static const int numbers[] = {SIGINT, SIGTERM};
    sigset_t handled;

    (void)sigemptyset(&handled);
    (void)sigfillset(&o->pause_mask);
    (void)pthread_sigmask(SIG_BLOCK, NULL, former_mask);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        struct sigaction action;
        if (sigismember(former_mask, numbers[i]) || sigaction(numbers[i], NULL, &action) ||
            action.sa_handler == SIG_DFL || action.sa_handler == SIG_IGN)
            continue;
        (void)sigaddset(&handled, numbers[i]);
        (void)sigdelset(&o->pause_mask, numbers[i]);
    }
    (void)pthread_sigmask(SIG_BLOCK, &handled, NULL);
}

static int attempts_run(struct operation *o, int (*attempt)(struct operation *))
{
    for (uint64_t pause_ms = 1;;) {
        int code = ask(o, REQUEST_STATUS);
        code = code ? code : attempt(o);
        if (code != AGAIN)
            return code;
        if (uv_hrtime() >= o->until_ns)
            return handles_error(RQLITE_NODE_TIMEOUT, "timed out: %s", o->request.why.text);
        const struct timespec pause = {.tv_nsec = (long)(pause_ms * ENV_MS_NS)};
        if (pselect(0, NULL, NULL, NULL, &pause, &o->pause_mask) < 0)
            return handles_error(RQLITE_NODE_INTERRUPTED, "interrupted: %s", o->request.why.text);
        if (pause_ms < PAUSE_MAX_MS)
            pause_ms++;
    }
}

/* o: zeros, except for the arguments in its request. */
static int operation_run(rqlite_node node, struct operation *o, int (*attempt)(struct operation *),
                         int timeout_ms)
{
    if (timeout_ms < 0)
        return handles_error(RQLITE_NODE_MISUSE, "the timeout is negative");
    o->until_ns = uv_hrtime() + (uint64_t)timeout_ms * ENV_MS_NS;
    int code = handles_call_begin(node, &o->node);
    if (code != RQLITE_NODE_OK)
        return code;
    sigset_t former_mask;
    signals_defer(o, &former_mask);
    code = attempts_run(o, attempt);
    handles_call_end(o->node);
    (void)pthread_sigmask(SIG_SETMASK, &former_mask, NULL);
    return code;
}

/* member: NULL if the operation names none. */
static int run(rqlite_node node, int (*attempt)(struct operation *), const char *member,
               int timeout_ms)
{
    struct operation o = {0};

    if (member && (member[0] == '\0' ||
                   !text_copy(o.request.member, sizeof(o.request.member), slice_str(member))))
        return handles_error(RQLITE_NODE_MISUSE, "the ID must have 1 to %d bytes", WIRE_NAME_MAX);
    return operation_run(node, &o, attempt, timeout_ms);
}

/* ---- this node ------------------------------------------------------------------------------- */

static int ready_attempt(struct operation *o)
{
    const struct embed_request *r = &o->request;

    if (!r->clustered)
        return again(o, "the node has not created or joined a cluster yet");
    if (!r->status.ready)
        return again(o, r->status.not_ready.text);
    if (r->leader_term == 0) { /* the first answer of a leader stays the target */
        const int code = ask(o, REQUEST_COMMIT_INDEX);
        if (code != RQLITE_NODE_OK)
            return code;
    }
    if (r->rc != 0)
        return AGAIN;
    if (!node_has_caught_up(&r->status, r->leader_term, r->leader_commit_index))
        return again(o, "the node is behind the leader");
    return RQLITE_NODE_OK;
}

int rqlite_node_wait_ready(rqlite_node node, int timeout_ms)
{
    return run(node, ready_attempt, NULL, timeout_ms);
}

static int reload_attempt(struct operation *o)
{
    return ask(o, REQUEST_RELOAD);
}

int rqlite_node_reload(rqlite_node node)
{
    return run(node, reload_attempt, NULL, LOOP_MS);
}

int rqlite_node_status(rqlite_node node, struct rqlite_node_status *status)
{
    struct operation o = {.until_ns = uv_hrtime() + LOOP_MS * ENV_MS_NS};
    const struct node_status *s = &o.request.status;

    if (!status || status->size != sizeof(*status))
        return handles_error(RQLITE_NODE_MISUSE, "status is NULL, or its size is not %zu",
                             sizeof(*status));
    int code = handles_call_begin(node, &o.node);
    if (code != RQLITE_NODE_OK)
        return code;
    code = ask(&o, REQUEST_STATUS);
    if (code == RQLITE_NODE_OK) {
        *status = (struct rqlite_node_status){.size = sizeof(*status),
                                              .ready = s->ready && o.request.clustered,
                                              .is_leader = s->role == RAFT_LEADER,
                                              .is_voter = s->voter,
                                              .member_count = (int)s->member_count,
                                              .term = s->term,
                                              .commit_index = s->commit_index,
                                              .applied_index = s->applied_index};
        (void)text_copy(status->id, sizeof(status->id), slice_str(o.node->flags.node_id));
        (void)text_copy(status->leader_id, sizeof(status->leader_id), slice_str(s->leader_name));
    }
    handles_call_end(o.node);
    return code;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

int rqlite_node_members(rqlite_node node, struct rqlite_node_member *members, size_t member_size,
                        size_t capacity, size_t *count)
{
    struct operation o = {.until_ns = uv_hrtime() + LOOP_MS * ENV_MS_NS};
    const struct node_status *s = &o.request.status;

    static_assert(sizeof(members->raft_addr) > WIRE_ADDR_MAX, "an address is never cut");
    if (!count || (!members && capacity > 0) || member_size != sizeof(*members))
        return handles_error(RQLITE_NODE_MISUSE,
                             "members or count is NULL, or member_size is not %zu",
                             sizeof(*members));
    int code = handles_call_begin(node, &o.node);
    if (code != RQLITE_NODE_OK)
        return code;
    code = ask(&o, REQUEST_STATUS);
    handles_call_end(o.node);
    if (code != RQLITE_NODE_OK)
        return code;
    *count = s->member_count;
    for (size_t i = 0; i < s->member_count && i < capacity; i++) {
        const struct node_member_view *from = &s->members[i];
        struct rqlite_node_member *to = &members[i];
        *to = (struct rqlite_node_member){
            .is_voter = from->voter, .is_leader = from->leader, .is_this_node = from->self};
        (void)text_copy(to->id, sizeof(to->id), slice_str(from->name));
        (void)text_copy(to->raft_addr, sizeof(to->raft_addr), slice_str(from->addr));
    }
    return RQLITE_NODE_OK;
}

static int refuse_unknown(const struct embed_request *r)
{
    return handles_error(RQLITE_NODE_CLUSTER, "the cluster has no member \"%s\"", r->member);
}

/* invalid: the meaning of ERR_INVALID. */
static int leader_ask(struct operation *o, enum request_kind kind, const char *invalid)
{
    const struct embed_request *r = &o->request;
    const int code = ask(o, kind);

    if (code != RQLITE_NODE_OK || r->rc == 0)
        return code;
    if (r->rc == ERR_NOT_FOUND && kind == REQUEST_REMOVE && o->was_member)
        return RQLITE_NODE_OK; /* an earlier attempt may have removed it */
    if (r->rc == ERR_NOT_FOUND && r->member[0] != '\0')
        return refuse_unknown(r);
    if (r->rc == ERR_INVALID || r->rc == ERR_NOT_FOUND)
        return handles_error(RQLITE_NODE_CLUSTER, "%s", invalid);
    if (r->rc == ERR_DENIED)
        return handles_error(RQLITE_NODE_CLUSTER,
                             "unauthorized: -join-as must name a user with this permission");
    return AGAIN;
}

static int transfer_attempt(struct operation *o)
{
    const char *leader = o->request.status.leader_name, *to = o->request.member;

    if (leader[0] == '\0')
        return again(o, "no leader is known");
    if (o->first_leader[0] == '\0')
        memcpy(o->first_leader, leader, sizeof(o->first_leader));
    const bool has_target = to[0] != '\0';
    if (has_target && strcmp(leader, to) == 0)
        return RQLITE_NODE_OK;
    if (!has_target && strcmp(leader, o->first_leader) != 0)
        return RQLITE_NODE_OK;
    const int code = leader_ask(
        o, REQUEST_TRANSFER, has_target ? "that member is not a voter" : "there is no other voter");
    return code ? code : again(o, "the new leader is not known yet");
}

int rqlite_node_transfer(rqlite_node node, const char *to_id, int timeout_ms)
{
    return run(node, transfer_attempt, to_id, timeout_ms);
}

static bool has_member(const struct node_status *s, const char *name)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, name) == 0)
            return true;
    return false;
}

/* A removed node cannot ask a leader any more. A member may have told it. An entry in its own log counts
 * only if it is committed, because another leader could replace it (thesis §4.1). */
static bool knows_removal(const struct node_status *s)
{
    if (node_status_self(s))
        return s->conflict == NODE_CONFLICT_REMOVED;
    return !s->has_leader && s->member_count > 0 && s->commit_index >= s->conf_index;
}

static int remove_attempt(struct operation *o)
{
    struct embed_request *r = &o->request;
    const struct node_status *s = &r->status;
    const char *self = o->node->flags.node_id;

    if (r->member[0] == '\0')
        (void)text_copy(r->member, sizeof(r->member), slice_str(self));
    const bool leaves = strcmp(r->member, self) == 0;
    if (!r->clustered)
        return again(o, "the node has not created or joined a cluster yet");
    if (leaves && (atomic_load(&o->node->has_left) || knows_removal(s)))
        return RQLITE_NODE_OK;
    o->was_member |= leaves || has_member(s, r->member);
    const int code = leader_ask(o, REQUEST_REMOVE, "the last voter cannot be removed");
    if (code == RQLITE_NODE_OK && leaves)
        atomic_store(&o->node->has_left, true);
    return code;
}

int rqlite_node_remove(rqlite_node node, const char *id, int timeout_ms)
{
    return run(node, remove_attempt, id ? id : "", timeout_ms);
}

int rqlite_node_leave(rqlite_node node, int timeout_ms)
{
    return run(node, remove_attempt, NULL, timeout_ms);
}

/* ---- the cluster version --------------------------------------------------------------------- */

int rqlite_node_cluster_version(rqlite_node node, int *version, int *available)
{
    struct operation o = {.until_ns = uv_hrtime() + LOOP_MS * ENV_MS_NS};

    if (!version || !available)
        return handles_error(RQLITE_NODE_MISUSE, "version or available is NULL");
    int code = handles_call_begin(node, &o.node);
    if (code != RQLITE_NODE_OK)
        return code;
    code = ask(&o, REQUEST_STATUS);
    handles_call_end(o.node);
    if (code != RQLITE_NODE_OK)
        return code;
    *version = (int)o.request.status.versions.current;
    *available = (int)o.request.status.versions.available;
    return RQLITE_NODE_OK;
}

static int upgrade_attempt(struct operation *o)
{
    const int code = leader_ask(o, REQUEST_UPGRADE, "the leader has refused the version");

    if (code == AGAIN && o->request.rc == ERR_VERSION)
        return handles_error(RQLITE_NODE_CLUSTER, "%s", o->request.why.text);
    return code;
}

int rqlite_node_upgrade(rqlite_node node, int version, int timeout_ms)
{
    struct operation o = {.request.version = (uint32_t)version};

    if (version < CLUSTER_VERSION_FIRST)
        return handles_error(RQLITE_NODE_MISUSE, "the cluster version must be at least 1");
    return operation_run(node, &o, upgrade_attempt, timeout_ms);
}
