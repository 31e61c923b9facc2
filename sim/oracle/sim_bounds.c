/* sim_bounds.c — checks that queues and buffers stay within their bounds (N2). The server reports
 * them itself (node_usage, api_usage). */
#include "sim_int.h"

#define ULL unsigned long long

static void usage_check(void *ctx, const char *what, uint64_t used, uint64_t max)
{
    const struct sim_server *v = ctx;

    if (used > max)
        sim_violate(v->sim, SIM_N2, "%s: %s: %llu, at most %llu are allowed", v->name, what,
                    (ULL)used, (ULL)max);
}

void sim_bounds_inspect(struct sim *s, struct sim_server *v)
{
    if (!v->open)
        return;
    sim_evaluated(s, SIM_N2);
    node_usage(v->node, usage_check, v);
    api_usage(v->api, usage_check, v);
}

void sim_bounds_note_snapshots(struct sim_server *v, const struct node_counters *c)
{
    struct sim_failed_snapshots *f = &v->failed_snapshots;
    struct raft_view view;

    if (f->incarnation == host_incarnation(v->host) && f->count == c->snapshots_failed)
        return;
    raft_view_get(node_raft(v->node), &view);
    *f = (struct sim_failed_snapshots){host_incarnation(v->host), c->snapshots_failed,
                                       c->snapshots_failed ? view.commit_index : 0};
}
