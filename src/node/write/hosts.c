/* hosts.c — the leader's table of hosts (rq/node/applications.h,
 * internals/programs.md, "Reports of hosts").
 *
 * The table is only in memory, and a new leader begins with an empty one. It is sorted by application, so
 * the hosts of one application are adjacent. Within an application, those that have stopped are last. */
#include "write_module_int.h"

#include <rq/node/applications.h>
#include <rq/util/text.h>

struct host_table {
    uint32_t count;
    struct node_host *at[NODE_HOSTS_MAX];
};

static const char *application_name(const struct node_host *h)
{
    return text_or(h->report.lease, h->report.directory);
}

/* A lease belongs to all users who may hold it, but a directory only to one user. */
static int application_compare(const struct node_host *a, const struct node_host *b)
{
    const int order = strcmp(application_name(a), application_name(b));

    return order != 0 || a->report.lease[0] ? order : strcmp(a->user, b->user);
}

static bool has_stopped(const struct node_host *h)
{
    return strcmp(h->report.state, WIRE_HOST_STOPPED) == 0;
}

bool node_host_is_silent(const struct node *n, const struct node_host *h)
{
    return env_now_ns(n->env) >= h->reported_ns + WIRE_HOST_SILENCE_MS * ENV_MS_NS;
}

/* ---- the table ------------------------------------------------------------------------------- */

/* Returns the position of the host; t->count if it is unknown. */
static uint32_t position_of(const struct host_table *t, uint64_t id)
{
    uint32_t i = 0;

    while (i < t->count && t->at[i]->report.id != id)
        i++;
    return i;
}

static void host_remove(struct host_table *t, uint32_t i)
{
    ASSERT(i < t->count);
    mem_free(t->at[i]);
    t->count--;
    memmove(t->at + i, t->at + i + 1, (t->count - i) * sizeof(struct node_host *));
}

/* Returns true if a must be before b in the table. */
static bool precedes(const struct node_host *a, const struct node_host *b)
{
    const int order = application_compare(a, b);

    return order < 0 || (order == 0 && !has_stopped(a) && has_stopped(b));
}

/* h: transferred. */
static void host_insert(struct host_table *t, struct node_host *h)
{
    uint32_t i = t->count++;

    ASSERT(t->count <= NODE_HOSTS_MAX);
    for (; i > 0 && precedes(h, t->at[i - 1]); i--)
        t->at[i] = t->at[i - 1];
    t->at[i] = h;
}

uint32_t hosts_expire(struct node *n)
{
    struct host_table *t = n->write->hosts;
    const uint64_t now_ns = env_now_ns(n->env);

    if (!t)
        return 0;
    for (uint32_t i = t->count; i-- > 0;)
        if (now_ns >= t->at[i]->reported_ns + NODE_HOST_KEPT_MS * ENV_MS_NS)
            host_remove(t, i);
    return t->count;
}

/* Forgets the silent hosts of the application to which `like` belongs. */
static void silent_hosts_forget(const struct node *n, struct host_table *t,
                                const struct node_host *like)
{
    for (uint32_t i = t->count; i-- > 0;)
        if (application_compare(t->at[i], like) == 0 && node_host_is_silent(n, t->at[i]))
            host_remove(t, i);
}

void hosts_on_lease_removed(struct node *n, struct slice name)
{
    struct node_host like = {.reported_ns = 0};

    (void)text_copy(like.report.lease, sizeof(like.report.lease), name);
    if (n->write->hosts)
        silent_hosts_forget(n, n->write->hosts, &like);
}

void hosts_forget(struct node *n)
{
    struct host_table *t = n->write->hosts;

    while (t && t->count > 0)
        host_remove(t, t->count - 1);
    mem_free(t);
    n->write->hosts = NULL;
}

uint64_t hosts_reported_ns(const struct node *n, uint64_t id)
{
    const struct host_table *t = n->write->hosts;

    if (!t || id == 0)
        return 0;
    const uint32_t i = position_of(t, id);
    return i < t->count ? t->at[i]->reported_ns : 0;
}

/* ---- reports --------------------------------------------------------------------------------- */

/* Returns true if the user may add a host. If necessary, it removes the oldest one of that user that no
 * longer reports. */
static bool room_make(const struct node *n, struct host_table *t, const char *user)
{
    uint32_t own_count = 0, oldest = t->count;

    for (uint32_t i = 0; i < t->count; i++) {
        const struct node_host *h = t->at[i];
        if (strcmp(h->user, user) != 0)
            continue;
        own_count++;
        const bool is_gone = has_stopped(h) || node_host_is_silent(n, h);
        if (is_gone && (oldest == t->count || h->reported_ns < t->at[oldest]->reported_ns))
            oldest = i;
    }
    if (catalog_share_allows(own_count, t->count, 1, NODE_HOSTS_MAX))
        return true;
    if (oldest == t->count)
        return false;
    host_remove(t, oldest);
    return true;
}

static int host_add(const struct node *n, struct host_table *t, const struct node_host *now)
{
    struct node_host *h = mem_alloc(sizeof(*h));

    if (!h)
        return ERR_NOMEM;
    if (!room_make(n, t, now->user)) {
        mem_free(h);
        return ERR_TOO_BIG;
    }
    *h = *now;
    host_insert(t, h);
    return 0;
}

/* A host that has stopped stays in the table, because one of its earlier reports can arrive late. */
static int host_update(struct host_table *t, uint32_t i, const struct node_host *now)
{
    struct node_host *h = t->at[i];

    if (strcmp(h->user, now->user) != 0 || application_compare(h, now) != 0)
        return ERR_INVALID;
    if (has_stopped(h))
        return 0;
    *h = *now;
    for (; i + 1 < t->count && precedes(t->at[i + 1], h); i++)
        t->at[i] = t->at[i + 1];
    t->at[i] = h;
    return 0;
}

int node_host_report(struct node *n, struct slice user, const struct wire_host *report,
                     const struct wire_host_work *work)
{
    struct node_host now = {.report = *report, .reported_ns = env_now_ns(n->env)};

    ASSERT(n->view.role == RAFT_LEADER);
    ASSERT(report->id != 0);
    (void)text_copy(now.user, sizeof(now.user), user);
    if (!n->write->hosts && !(n->write->hosts = mem_zalloc(sizeof(struct host_table))))
        return ERR_NOMEM;
    struct host_table *t = n->write->hosts;
    const uint32_t i = position_of(t, report->id);
    const int rc = i < t->count ? host_update(t, i, &now) : host_add(n, t, &now);
    if (rc)
        return rc;
    /* After a planned stop, a host that had failed earlier must not make the application look failed. */
    if (has_stopped(&now))
        silent_hosts_forget(n, t, &now);
    for (uint32_t k = 0; k < work->count; k++) {
        const struct catalog_record *r = catalog_find(&n->catalog, slice_str(work->databases[k]));
        struct database *d = r ? database_find_open(n, r->database.id) : NULL;
        if (d)
            writer_holder_on_work(d, report->id);
    }
    return 0;
}

/* ---- applications ---------------------------------------------------------------------------- */

uint32_t hosts_application_at(const struct node *n, uint32_t i, struct node_application *a)
{
    const struct host_table *t = n->write->hosts;

    ASSERT(i < t->count);
    const struct node_host *first = t->at[i];

    *a = (struct node_application){.name = application_name(first),
                                   .uses_lease = first->report.lease[0] != '\0',
                                   .hosts = (const struct node_host *const *)t->at + i,
                                   .lacks_host = true};
    for (; i < t->count && application_compare(t->at[i], first) == 0; i++) {
        if (has_stopped(t->at[i]))
            continue;
        a->host_count++;
        a->lacks_host &= node_host_is_silent(n, t->at[i]);
    }
    return i;
}
