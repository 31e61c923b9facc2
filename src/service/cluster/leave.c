/* leave.c — removes this node from its cluster: up to five attempts, a quarter of a second apart,
 * ten seconds in total. A leader transfers its leadership before that, because requests would fail
 * during the election that follows its removal.
 *
 *   leader known? ─► request the removal ─► (follower: until its configuration shows it) ─► done
 *       └─ wait        └─ failed: again
 *
 * A removed node may not receive the entry of its removal, so a follower also succeeds if it does
 * not see it in time. */
#include <rq/cluster/leave.h>

#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <string.h>

enum { TRIES = 5, PAUSE_MS = 250, CHECK_MS = 50, TRY_MS = 5000, LIMIT_MS = 10000, KNOW_MS = 1000 };

struct leave {
    struct env *env;
    struct node *node;
    const char *user, *password;
    struct env_timer timer;
    uint32_t tries;
    bool transfers; /* false after the only attempt */
    bool removed;
    /* Limit for all attempts; after the removal: for waiting until the configuration shows it. */
    uint64_t end_ns;
    void (*done)(void *ctx, int rc, const char *why);
    void *ctx;
};

static void leave_end(struct leave *l, int rc, const char *why)
{
    env_timer_disarm(&l->timer);
    l->done(l->ctx, rc, why);
    mem_free(l);
}

static void leave_answered(void *ctx, int rc, const char *why)
{
    struct leave *l = ctx;
    if (rc == 0 || rc == ERR_NOT_FOUND) { /* an earlier attempt may have removed this node */
        l->removed = true;
        l->end_ns = env_now_ns(l->env) + KNOW_MS * ENV_MS_NS;
        env_timer_arm(&l->timer, 0);
    } else if (++l->tries == TRIES) {
        leave_end(l, rc, why);
    } else {
        env_timer_arm(&l->timer, PAUSE_MS * ENV_MS_NS);
    }
}

static void leave_ask(struct leave *l, const struct node_status *status)
{
    const struct node_member_request order = {
        .name = slice_str(status->name),
        .user = slice_str(l->user ? l->user : ""),
        .password = slice_str(l->password ? l->password : ""),
        .timeout_ms = TRY_MS,
    };
    int rc = node_remove(l->node, &order, leave_answered, l);
    if (rc != 0)
        leave_answered(l, rc, err_text_of(rc));
}

/* After a failed transfer the leader removes itself. The pause lets a former leader learn the outcome
 * of its last writes while it is still a member. */
static void transfer_ended(void *ctx, int rc, const char *why)
{
    struct leave *l = ctx;
    (void)rc;
    (void)why;
    l->transfers = false;
    l->end_ns = env_now_ns(l->env) + LIMIT_MS * ENV_MS_NS;
    env_timer_arm(&l->timer, PAUSE_MS * ENV_MS_NS);
}

static void transfer_begin(struct leave *l)
{
    const int rc = node_transfer(l->node, slice_of(NULL, 0), transfer_ended, l);
    if (rc == ERR_BUSY) { /* another transfer, whose time is limited too */
        l->end_ns += PAUSE_MS * ENV_MS_NS;
        env_timer_arm(&l->timer, PAUSE_MS * ENV_MS_NS);
    } else if (rc != 0) {
        transfer_ended(l, rc, "");
    }
}

static void leave_step(struct env_timer *t)
{
    struct leave *l = t->ctx;
    struct node_status status;
    node_status_get(l->node, &status);
    bool late = env_now_ns(l->env) >= l->end_ns;
    if (!node_status_self(&status) || status.member_count == 1 || (l->removed && late)) {
        leave_end(l, 0, "");
    } else if (late) {
        leave_end(l, ERR_TIMEOUT, "timed out");
    } else if (l->removed || (!status.has_leader && status.role != RAFT_LEADER)) {
        env_timer_arm(&l->timer, CHECK_MS * ENV_MS_NS);
    } else if (l->transfers && status.role == RAFT_LEADER) {
        transfer_begin(l);
    } else {
        leave_ask(l, &status);
    }
}

int leave_start(struct env *e, struct node *n, const char *user, const char *password,
                bool transfers, void (*done)(void *ctx, int rc, const char *why), void *ctx)
{
    struct leave *l = mem_zalloc(sizeof(*l));
    if (!l)
        return ERR_NOMEM;
    l->env = e;
    l->node = n;
    l->user = user;
    l->password = password;
    l->transfers = transfers;
    l->done = done;
    l->ctx = ctx;
    l->end_ns = env_now_ns(e) + LIMIT_MS * ENV_MS_NS;
    env_timer_init(&l->timer, e, leave_step, l);
    env_timer_arm(&l->timer, 0);
    return 0;
}
