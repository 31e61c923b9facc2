/* mount_metrics.c — the metrics of the replicas (docs/reference/leases.md). Names of databases need no
 * escaping in a label. */
#include "mount_int.h"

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
    counter_put(out, "commit_seconds_total", "Time that commits have waited for the cluster.",
                (double)m->commits.total_ns / (double)ENV_S_NS);
    gauges_put(m, out, "replica_age_seconds", "Time since the replica was known to be current.",
               age_of);
    gauges_put(m, out, "replica_bytes", "Size of the database.", bytes_of);
    mount_leave(m);
}
