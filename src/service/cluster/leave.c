/* leave.c — removes this node from its cluster: up to five attempts, a quarter of a second apart,
 * ten seconds in total. A leader transfers its leadership before that, because requests would fail
 * during the election that follows its removal.
 *
 * A removed node may not receive the entry of its removal, so a follower also succeeds if it does
 * not see it in time. */
#include <rq/cluster/leave.h>

#include <rq/env_proc.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

enum { TRIES = 5, PAUSE_MS = 250, CHECK_MS = 50, TRY_MS = 5000, LIMIT_MS = 10000, KNOW_MS = 1000 };

struct leave {
    struct env_proc proc; /* it is never canceled */
    struct node *node;
    const char *user, *password;
    bool transfers; /* false after the only attempt */
    bool awaits_reply;
    int rc; /* of the last request; in the end, of the procedure */
    struct err_text why;
    void (*done)(void *ctx, int rc, const char *why);
    void *ctx;
};

static uint64_t time_after(const struct leave *l, uint64_t ms)
{
    return env_now_ns(l->proc.env) + ms * ENV_MS_NS;
}

static bool has_passed(const struct leave *l, uint64_t time_ns)
{
    return env_now_ns(l->proc.env) >= time_ns;
}

static void replied(void *ctx, int rc, const char *why)
{
    struct leave *l = ctx;

    l->awaits_reply = false;
    l->rc = err_set(&l->why, rc, "%s", text_or(why, ""));
    env_proc_wake(&l->proc);
}

static int reply_await(struct leave *l)
{
    while (l->awaits_reply)
        env_proc_wait_always(&l->proc);
    return l->rc;
}

/* After a failed transfer the leader removes itself. The pause lets a former leader learn the outcome
 * of its last writes while it is still a member. *end_ns is moved by the time that this takes. */
static int leadership_transfer(struct leave *l, uint64_t *end_ns)
{
    l->awaits_reply = true;
    const int rc = node_transfer(l->node, slice_of(NULL, 0), replied, l);
    if (rc == 0)
        (void)reply_await(l);
    l->transfers = rc == ERR_BUSY; /* another transfer, whose time is limited too */
    *end_ns = l->transfers ? *end_ns + PAUSE_MS * ENV_MS_NS : time_after(l, LIMIT_MS);
    return env_proc_sleep(&l->proc, PAUSE_MS * ENV_MS_NS);
}

static int removal_request(struct leave *l, const char *name)
{
    const struct node_member_request order = {
        .name = slice_str(name),
        .user = slice_str(l->user ? l->user : ""),
        .password = slice_str(l->password ? l->password : ""),
        .timeout_ms = TRY_MS,
    };

    l->awaits_reply = true;
    const int rc = node_remove(l->node, &order, replied, l);
    return rc == 0 ? reply_await(l) : err_set(&l->why, rc, "%s", err_text_of(rc));
}

static bool has_left(const struct leave *l, struct node_status *status)
{
    node_status_get(l->node, status);
    return !node_status_self(status) || status->member_count == 1;
}

static int configuration_await(struct leave *l)
{
    const uint64_t end_ns = time_after(l, KNOW_MS);
    struct node_status status;

    while (!has_left(l, &status) && !has_passed(l, end_ns))
        TRY(env_proc_sleep(&l->proc, CHECK_MS * ENV_MS_NS));
    return 0;
}

static int cluster_leave(struct leave *l)
{
    uint64_t end_ns = time_after(l, LIMIT_MS);
    uint32_t tries = 0;
    struct node_status status;

    while (!has_left(l, &status)) {
        if (has_passed(l, end_ns))
            return err_set(&l->why, ERR_TIMEOUT, "timed out");
        if (!status.has_leader && status.role != RAFT_LEADER) {
            TRY(env_proc_sleep(&l->proc, CHECK_MS * ENV_MS_NS));
            continue;
        }
        if (l->transfers && status.role == RAFT_LEADER) {
            TRY(leadership_transfer(l, &end_ns));
            continue;
        }
        const int rc = removal_request(l, status.name);
        if (rc == 0 || rc == ERR_NOT_FOUND) /* an earlier attempt may have removed this node */
            return configuration_await(l);
        if (++tries == TRIES)
            return rc;
        TRY(env_proc_sleep(&l->proc, PAUSE_MS * ENV_MS_NS));
    }
    return 0;
}

static void leave_run(void *ctx)
{
    struct leave *l = ctx;

    l->rc = cluster_leave(l);
}

static void leave_ended(void *ctx)
{
    struct leave *l = ctx;

    l->done(l->ctx, l->rc, l->rc == 0 ? "" : l->why.text);
    mem_free(l);
}

int leave_start(struct env *e, struct node *n, const char *user, const char *password,
                bool transfers, void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    struct leave *l = mem_alloc(sizeof(*l));

    if (!l)
        return ERR_NOMEM;
    *l = (struct leave){.node = n,
                        .user = user,
                        .password = password,
                        .transfers = transfers,
                        .done = done,
                        .ctx = ctx};
    env_proc_init(&l->proc, e);
    const int rc = env_proc_start(&l->proc, leave_run, leave_ended, l);
    if (rc != 0)
        mem_free(l);
    return rc;
}
