/* mount_metrics.c — the metrics of the replicas, and their part of the host's report
 * (docs/reference/leases.md). Names of databases need no escaping in a label. */
#include "mount_int.h"

#include <rq/util/clamp.h>

/* A reply to a WAIT confirms the time of its request, so a current replica is up to two of them old. */
enum { CURRENT_AGE_MS = 2500 };

static double age_of(const struct replica *r)
{
    return r->fresh_ns ? (double)(mount_now_ns(r->mount) - r->fresh_ns) / (double)ENV_S_NS : -1;
}

static double bytes_of(const struct replica *r)
{
    return (double)r->version.page_count * (double)PAGE;
}

static void head_put(struct buf *out, const char *name, const char *type, const char *help)
{
    (void)buf_printf(out, "# HELP rqlite_mount_%s %s\n# TYPE rqlite_mount_%s %s\n", name, help,
                     name, type);
}

static void counter_put(struct buf *out, const char *name, const char *help, double value)
{
    head_put(out, name, "counter", help);
    (void)buf_printf(out, "rqlite_mount_%s %.15g\n", name, value);
}

/* value_of: negative for infinity. */
static void gauges_put(const struct mount *m, struct buf *out, const char *name, const char *help,
                       double (*value_of)(const struct replica *r))
{
    head_put(out, name, "gauge", help);
    for (struct list *l = m->replicas.next; l != &m->replicas; l = l->next) {
        const struct replica *r = LIST_ENTRY(l, struct replica, link);
        const double value = value_of(r);
        (void)buf_printf(out, "rqlite_mount_%s{database=\"%s\"} ", name, r->name);
        if (value < 0)
            (void)buf_append_str(out, "+Inf\n");
        else
            (void)buf_printf(out, "%.15g\n", value);
    }
}

void mount_metrics(struct mount *m, struct buf *out)
{
    mount_enter(m);
    counter_put(out, "commits_total", "Commits that were sent to the cluster.",
                (double)m->commits.count);
    counter_put(out, "commit_failures_total", "Those that failed or have an unknown outcome.",
                (double)m->commits.failures);
    counter_put(out, "lock_conflicts_total", "Write locks that were refused or came too late.",
                (double)m->commits.conflicts);
    counter_put(out, "commit_seconds_total", "Time that commits have waited for the cluster.",
                (double)m->commits.total_ns / (double)ENV_S_NS);
    gauges_put(m, out, "replica_age_seconds", "Time since the replica was known to be current.",
               age_of);
    gauges_put(m, out, "replica_bytes", "Size of the database.", bytes_of);
    mount_leave(m);
}

void mount_report(struct mount *m, struct wire_host *host, struct wire_host_work *writing)
{
    mount_enter(m);
    host->commits = m->commits.count - m->commits.failures;
    host->refused = m->commits.failures;
    host->conflicts = m->commits.conflicts;
    (void)text_copy(host->database, sizeof(host->database), slice_str(m->commits.database));
    (void)text_copy(host->refusal, sizeof(host->refusal), slice_str(m->commits.refusal.text));
    host->lag_ms = writing->count = 0;
    for (struct list *l = m->replicas.next; l != &m->replicas; l = l->next) {
        const struct replica *r = LIST_ENTRY(l, struct replica, link);
        if (r->phase != REPLICA_OPEN || r->fresh_ns == 0)
            continue;
        const uint64_t age_ms = (mount_now_ns(m) - r->fresh_ns) / ENV_MS_NS;
        if (age_ms > CURRENT_AGE_MS)
            host->lag_ms = max_u64(host->lag_ms, age_ms);
        if (program_may_write(r) && writing->count < WIRE_HOST_WORKING_MAX)
            (void)text_copy(writing->databases[writing->count++], WIRE_DATABASE_MAX + 1,
                            slice_str(r->name));
    }
    mount_leave(m);
}
