/* bootstrap_loop.c — contacts the target nodes every 1 to 2 s, until there is a leader.
 *
 * Each pass first tries to join, so that the same command line creates, restarts and extends a cluster.
 * Then it notifies the targets. When the notices of other nodes have completed its set, a node collects
 * the reservations of a majority of the addresses, then those of the set, and creates the cluster.
 *
 * The steps return 0, or ERR_CANCELED if the loop must end. */
#include "bootstrap_loop.h"

#include "majority.h"
#include <rq/disco.h>
#include <rq/node/identity.h>
#include <rq/util/mem.h>

enum { WATCH_MS = 50, PASS_MS = 1000, RESERVATION_MS = 5000, REFUSED_MS = 200 };
enum { REPORT_FIRST = 3, REPORT_EVERY = 10 }; /* passes that log unreachable nodes */

struct boot {
    struct search *search;
    bool voter; /* false: it only joins */
    struct watch watch;
    int result; /* ERR_CANCELED until it is known */
    struct disco_nodes targets;
    uint32_t passes;
    uint32_t minorities;       /* polls that have found no majority */
    uint64_t limit_ns, end_ns; /* 0: no time limit */
    uint64_t pass_ns;          /* start of the next pass */
    uint64_t gather_ns;        /* earliest time of the next request for reservations */
};

static uint64_t now_ns(const struct boot *b)
{
    return env_now_ns(b->search->env);
}

static bool is_over(void *boot)
{
    struct boot *b = boot;
    const struct search *s = b->search;

    if (join_is_complete(s->node, b->voter)) {
        env_log(s->env, "cluster-bootstrap", "boot operation marked done");
        b->result = 0;
    } else if (b->end_ns != 0 && now_ns(b) >= b->end_ns && !join_must_go_on(s->node)) {
        b->result = ERR_TIMEOUT;
    }
    return b->result != ERR_CANCELED;
}

static void pass_postpone(struct boot *b)
{
    b->pass_ns = now_ns(b) + (PASS_MS + env_random_u64(b->search->env) % PASS_MS) * ENV_MS_NS;
}

/* ---- creating the cluster -------------------------------------------------------------------- */

/* Other nodes count on a node that has notified them, so a notice needs this permission too. The time for
 * the bootstrap begins when it is given, because a store can be down, or a download take hours. */
static bool may_create(struct boot *b)
{
    const struct search *s = b->search;

    if (node_cluster_id(s->node) != 0 || node_bootstrap_is_postponed(s->node))
        return false;
    const bool is_allowed = search_may_create(s);
    if (!is_allowed && b->end_ns != 0)
        b->end_ns = now_ns(b) + b->limit_ns;
    return is_allowed;
}

static bool may_gather(struct boot *b)
{
    struct wire_conf initial_members;

    return b->voter && b->targets.count > 0 && now_ns(b) >= b->gather_ns &&
           node_bootstrap_members(b->search->node, &initial_members) && may_create(b);
}

/* The next pass starts at its normal time: a refused node must continue to send notices. */
static int gather_postpone(struct boot *b, uint64_t pause_ms)
{
    b->gather_ns = now_ns(b) + pause_ms * ENV_MS_NS;
    return 0;
}

/* Returns as node_bootstrap_start. The watch does not end it. */
static int set_reserve(const struct search *s)
{
    struct reply *reply = reply_create(s);
    const int rc =
        reply ? node_bootstrap_start(s->node, RESERVATION_MS, reply_arrived, reply) : ERR_NOMEM;

    if (rc == 0)
        return reply_await(reply, NULL, NULL);
    mem_free(reply);
    return rc;
}

/* Requests the reservations, and creates the cluster if it gets them in time. */
static int gather(struct boot *b)
{
    struct search *s = b->search;
    struct join join = {.search = s, .watch = &b->watch, .creating = true};
    const uint64_t began_ns = now_ns(b);
    struct wire_conf initial_members;
    struct err_text why;

    int rc =
        majority_reserve(&join, b->targets.addrs, b->targets.count, b->targets.missing_count, &why);
    if (rc == ERR_REFUSED) {
        if (b->minorities++ % REPORT_EVERY == 0)
            env_log(s->env, "cluster-bootstrap", "creating no cluster yet: %s", why.text);
        return gather_postpone(b, PASS_MS);
    }
    if (rc == 0)
        rc = set_reserve(s);
    if (rc == ERR_CANCELED)
        return rc;
    const bool is_late = now_ns(b) - began_ns > NODE_RESERVE_BY_MS * ENV_MS_NS;
    if (rc != 0 || is_late || !node_bootstrap_members(s->node, &initial_members))
        return gather_postpone(b, REFUSED_MS);
    TRY(search_create_cluster(s, &initial_members));
    pass_postpone(b);
    return 0;
}

/* ---- one pass -------------------------------------------------------------------------------- */

static int targets_find(struct boot *b)
{
    const struct search *s = b->search;
    const struct cluster_options *o = &s->config->options;
    struct err_text why = {""};

    if (!s->disco) {
        b->targets = (struct disco_nodes){.addrs = o->joins, .count = o->join_count};
        return 0;
    }
    const int rc = disco_lookup(s->disco, s->proc, &b->targets, &why);
    if (rc == ERR_CANCELED)
        return rc;
    if (rc != 0)
        env_warn(s->env, "cluster-bootstrap", "provider lookup failed %s", why.text);
    return 0;
}

/* *has_notified: the targets were told that this node is ready for a bootstrap. */
static int targets_visit(struct boot *b, bool *has_notified)
{
    struct join join = {.search = b->search,
                        .watch = &b->watch,
                        .creating = true,
                        .report = b->passes == REPORT_FIRST || b->passes % REPORT_EVERY == 0};

    int rc = join_cluster(&join, b->targets.addrs, b->targets.count, 1);
    if (rc == 0)
        b->result = 0;
    if (rc == 0 || rc == ERR_CANCELED)
        return ERR_CANCELED;
    if (!b->voter || !may_create(b))
        return 0;
    rc = join_notify(&join, b->targets.addrs, b->targets.count);
    if (rc == ERR_CANCELED)
        return rc;
    if (rc == 0)
        env_log(b->search->env, "cluster-bootstrap", "succeeded notifying all targets");
    *has_notified = true;
    return 0;
}

static int pass_run(struct boot *b)
{
    bool has_notified = false;

    b->passes++;
    TRY(targets_find(b));
    if (b->targets.count > 0)
        TRY(targets_visit(b, &has_notified));
    if (has_notified && may_gather(b))
        return gather(b);
    pass_postpone(b);
    return 0;
}

int bootstrap_loop_run(struct search *s, uint64_t limit_ns)
{
    struct boot b = {.search = s,
                     .voter = !s->config->options.raft_non_voter,
                     .result = ERR_CANCELED,
                     .limit_ns = limit_ns,
                     .end_ns = limit_ns ? env_now_ns(s->env) + limit_ns : 0};

    b.watch = (struct watch){.is_over = is_over, .ctx = &b, .interval_ns = WATCH_MS * ENV_MS_NS};
    while (!is_over(&b)) {
        int rc = 0;
        if (may_gather(&b))
            rc = gather(&b);
        else if (now_ns(&b) >= b.pass_ns)
            rc = pass_run(&b);
        if (rc != 0 || env_proc_sleep(s->proc, WATCH_MS * ENV_MS_NS) != 0)
            break;
    }
    return b.result;
}
