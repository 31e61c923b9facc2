/* bootstrap_loop.c — contacts the target nodes again and again until there is a leader.
 *
 *      ┌──────────────────────────────── 1–2 s ◄──────────────────────────────────────────┐
 *      ▼                                                                                  │
 *   WAITING ─► LOOKUP ─► JOINING ─► NOTIFYING ─► (set complete?) POLLING ─► GATHERING ─► CREATING
 *      └── leader known: done  └── joined: done                     └── refused ┴─► WAITING
 *
 * POLLING collects the reservations of a majority of the addresses, and GATHERING those of the set.
 *
 * While it waits, it checks several times a second if there is a leader, and if notices of other
 * nodes have completed the set. Each pass first tries to join, so that the same command line
 * creates, restarts and extends a cluster. */
#include "bootstrap_loop.h"

#include "majority.h"
#include <rq/node/identity.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum { WATCH_MS = 50, PASS_MS = 1000, RESERVATION_MS = 5000, REFUSED_MS = 200 };
enum { REPORT_FIRST = 3, REPORT_EVERY = 10 }; /* passes that log unreachable nodes */

enum boot_step {
    BOOT_WAITING,
    BOOT_LOOKUP,
    BOOT_JOINING,
    BOOT_NOTIFYING,
    BOOT_POLLING,
    BOOT_GATHERING, /* node_bootstrap_start is running and cannot be canceled */
    BOOT_CREATING,  /* the node is created again with the first configuration */
};

struct bootstrap_loop {
    struct env *env;
    struct node *node;
    struct boot_config config;
    const struct boot_events *events;
    void *ctx;
    enum boot_step step;
    bool canceled;
    const char *const *addrs;
    uint32_t count;
    uint32_t missing_count; /* listed nodes that are not in addrs */
    struct join *join;
    struct majority *majority;
    uint32_t passes;
    uint32_t minorities; /* polls that have found no majority */
    struct env_timer watch;
    uint64_t end_ns;    /* time limit; 0: none */
    uint64_t pass_ns;   /* WAITING: start of the next pass */
    uint64_t gather_ns; /* earliest time of the next request for reservations */
    uint64_t polled_ns; /* start of the last such request */
};

static void boot_end(struct bootstrap_loop *b, int rc, const char *message)
{
    const struct boot_events *events = b->events;
    void *ctx = b->ctx;
    bool must_report = !b->canceled;
    env_timer_disarm(&b->watch);
    join_cancel(b->join);
    majority_cancel(b->majority);
    mem_free(b);
    if (must_report)
        events->done(ctx, rc, message);
}

static void boot_wait(struct bootstrap_loop *b)
{
    b->step = BOOT_WAITING;
    b->pass_ns = env_now_ns(b->env) + (PASS_MS + env_random_u64(b->env) % PASS_MS) * ENV_MS_NS;
}

/* ---- creating the cluster -------------------------------------------------------------------- */

/* Other nodes count on a node that has notified them, so a notice needs this permission too. The time for
 * the bootstrap begins when it is given, because a store can be down, or a download take hours. */
static bool may_create(struct bootstrap_loop *b)
{
    if (node_cluster_id(b->node) != 0 || node_bootstrap_is_postponed(b->node))
        return false;
    const bool is_allowed = b->events->may_create(b->ctx);
    if (!is_allowed && b->end_ns != 0)
        b->end_ns = env_now_ns(b->env) + b->config.limit_ns;
    return is_allowed;
}

static struct join_config join_config_of(const struct bootstrap_loop *b, enum join_purpose purpose)
{
    const bool is_due = b->passes == REPORT_FIRST || b->passes % REPORT_EVERY == 0;

    return (struct join_config){
        .purpose = purpose,
        .addrs = b->addrs,
        .count = b->count,
        .https = b->config.https,
        .attempts = 1,
        .connect_timeout_ms = b->config.connect_timeout_ms,
        .anonymous = b->config.anonymous,
        .creating = true,
        .report = is_due && purpose != JOIN_RESERVE,
    };
}

/* The next pass starts at its normal time: a refused node must continue to send notices. */
static void boot_refused(struct bootstrap_loop *b, uint64_t pause_ms)
{
    b->gather_ns = env_now_ns(b->env) + pause_ms * ENV_MS_NS;
    b->step = BOOT_WAITING;
}

static void boot_reserved(void *ctx, int rc, const char *why)
{
    struct bootstrap_loop *b = ctx;
    struct wire_conf initial_members;
    (void)why;
    if (b->canceled) {
        boot_end(b, ERR_CANCELED, "");
        return;
    }
    const bool is_late = env_now_ns(b->env) - b->polled_ns > NODE_RESERVE_BY_MS * ENV_MS_NS;
    if (rc != 0 || is_late || !node_bootstrap_members(b->node, &initial_members)) {
        boot_refused(b, REFUSED_MS);
        return;
    }
    b->step = BOOT_CREATING;
    b->events->create_cluster(b->ctx, &initial_members);
}

static void boot_polled(void *ctx, int rc, const char *why)
{
    struct bootstrap_loop *b = ctx;

    b->majority = NULL;
    if (rc == ERR_REFUSED) {
        if (b->minorities++ % REPORT_EVERY == 0)
            env_log(b->env, "cluster-bootstrap", "creating no cluster yet: %s", why);
        boot_refused(b, PASS_MS);
    } else if (rc == 0 && node_bootstrap_start(b->node, RESERVATION_MS, boot_reserved, b) == 0) {
        b->step = BOOT_GATHERING;
    } else {
        boot_refused(b, REFUSED_MS);
    }
}

/* Begins to request the reservations. Returns 0 if the requests were started. */
static int boot_gather(struct bootstrap_loop *b)
{
    const struct join_config config = join_config_of(b, JOIN_RESERVE);
    struct wire_conf initial_members;

    if (!b->config.voter || b->count == 0 || env_now_ns(b->env) < b->gather_ns ||
        !node_bootstrap_members(b->node, &initial_members) || !may_create(b))
        return ERR_NOT_READY;
    int rc =
        majority_start(b->env, b->node, &config, b->missing_count, boot_polled, b, &b->majority);
    if (rc == 0) {
        b->step = BOOT_POLLING;
        b->polled_ns = env_now_ns(b->env);
    }
    return rc;
}

void bootstrap_loop_reopened(struct bootstrap_loop *b, struct node *n)
{
    ASSERT(b->step == BOOT_CREATING);
    b->node = n;
    boot_wait(b);
}

/* ---- one pass -------------------------------------------------------------------------------- */

static int boot_visit(struct bootstrap_loop *b, enum join_purpose purpose,
                      void (*done)(void *ctx, int rc, const char *addr))
{
    const struct join_config config = join_config_of(b, purpose);

    return join_start(b->env, b->node, &config, done, b, &b->join);
}

static void boot_notified(void *ctx, int rc, const char *addr)
{
    struct bootstrap_loop *b = ctx;
    (void)addr;
    b->join = NULL;
    if (rc == 0)
        env_log(b->env, "cluster-bootstrap", "succeeded notifying all targets");
    if (boot_gather(b) != 0)
        boot_wait(b);
}

static void boot_joined(void *ctx, int rc, const char *addr)
{
    struct bootstrap_loop *b = ctx;
    b->join = NULL;
    if (rc == 0) {
        env_log(b->env, "rqlited", "successfully joined cluster at %s", addr);
        boot_end(b, 0, "");
        return;
    }
    b->step = BOOT_NOTIFYING;
    if (!b->config.voter || !may_create(b) || boot_visit(b, JOIN_NOTIFY, boot_notified) != 0)
        boot_wait(b);
}

void bootstrap_loop_targets(struct bootstrap_loop *b, int rc, const char *const *addrs,
                            uint32_t count, uint32_t missing_count)
{
    ASSERT(b->step == BOOT_LOOKUP);
    ASSERT(!b->canceled);
    b->addrs = addrs;
    b->count = count;
    b->missing_count = missing_count;
    b->step = BOOT_JOINING;
    if (rc != 0 || count == 0 || boot_visit(b, JOIN_MEMBER, boot_joined) != 0)
        boot_wait(b);
}

static void boot_pass(struct bootstrap_loop *b)
{
    b->step = BOOT_LOOKUP;
    b->passes++;
    if (b->events->lookup)
        b->events->lookup(b->ctx);
    else
        bootstrap_loop_targets(b, 0, b->config.addrs, b->config.count, 0);
}

/* ---- checks between passes ------------------------------------------------------------------- */

/* Returns true if the node has reached its goal: it has a leader and its configured role. */
static bool boot_over(const struct bootstrap_loop *b)
{
    return b->step != BOOT_CREATING && join_is_complete(b->node, b->config.voter);
}

static void boot_watch(struct env_timer *t)
{
    struct bootstrap_loop *b = t->ctx;
    uint64_t now = env_now_ns(b->env);
    bool recallable = b->step != BOOT_GATHERING && b->step != BOOT_LOOKUP;
    if (recallable && boot_over(b)) {
        env_log(b->env, "cluster-bootstrap", "boot operation marked done");
        boot_end(b, 0, "");
        return;
    }
    if (recallable && b->step != BOOT_CREATING && b->end_ns != 0 && now >= b->end_ns &&
        !join_must_go_on(b->node)) {
        boot_end(b, ERR_TIMEOUT, "boot timeout");
        return;
    }
    env_timer_arm(&b->watch, WATCH_MS * ENV_MS_NS);
    if (b->step == BOOT_WAITING && boot_gather(b) != 0 && now >= b->pass_ns)
        boot_pass(b);
}

int bootstrap_loop_start(struct env *e, struct node *n, const struct boot_config *config,
                         const struct boot_events *events, void *ctx, struct bootstrap_loop **out)
{
    struct bootstrap_loop *b = mem_zalloc(sizeof(*b));
    if (!b)
        return ERR_NOMEM;
    b->env = e;
    b->node = n;
    b->config = *config;
    b->events = events;
    b->ctx = ctx;
    b->end_ns = config->limit_ns ? env_now_ns(e) + config->limit_ns : 0;
    env_timer_init(&b->watch, e, boot_watch, b);
    env_timer_arm(&b->watch, 0);
    *out = b;
    return 0;
}

void bootstrap_loop_cancel(struct bootstrap_loop *b)
{
    if (!b)
        return;
    b->canceled = true;
    join_cancel(b->join);
    b->join = NULL;
    env_timer_disarm(&b->watch);
    if (b->step != BOOT_GATHERING) /* otherwise boot_reserved ends the loop */
        boot_end(b, ERR_CANCELED, "");
}
