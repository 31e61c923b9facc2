/* sqlite_build.c — detects members with other builds of SQLite or other extensions, for the log
 * output and for /status. They store the same pages, but their queries, and their writes as the
 * leader, can have other results. The version of a build with extensions is "3.54.1+digest". */
#include "replication_module_int.h"

const char *sqlite_build(const struct node *n)
{
    return n->config.db.build ? n->config.db.build : db_library_identity(n->env);
}

/* Returns the version, the first word of the identity: "3.54.1". */
static struct slice version_of(struct slice build)
{
    const uint8_t *end = build.len ? memchr(build.data, ' ', build.len) : NULL;
    return end ? slice_of(build.data, (size_t)(end - build.data)) : build;
}

/* Returns the digest of the extensions in a version, or "none". */
static struct slice extensions_of(struct slice version)
{
    const uint8_t *plus = version.len ? memchr(version.data, '+', version.len) : NULL;
    return plus ? slice_of(plus + 1, version.len - (size_t)(plus + 1 - version.data))
                : slice_str("none");
}

/* ---- members --------------------------------------------------------------------------------- */

/* Returns the index of a member, or count if it has no element. */
static uint32_t member_find(const struct node_builds *b, raft_id id)
{
    uint32_t i = 0;

    while (i < b->count && b->members[i].id != id)
        i++;
    return i;
}

/* Returns a free element, or that of a node that is no longer a member. */
static uint32_t member_place(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    struct node_builds *b = &n->replication->builds;
    uint32_t i = 0;

    if (b->count < RAFT_NODES_MAX)
        return b->count++;
    while (i + 1 < b->count && conf_member_by_id(conf, b->members[i].id))
        i++;
    return i;
}

void sqlite_build_on_handshake(struct node *n, const struct wire_hello *h)
{
    struct slice v = version_of(h->sqlite), own = version_of(slice_str(sqlite_build(n)));
    uint32_t at = member_find(&n->replication->builds, h->id);
    bool known = at < n->replication->builds.count;
    bool differs = !slice_equal_str(h->sqlite, sqlite_build(n));
    bool differed = known && n->replication->builds.members[at].differs;

    if (!known && !differs)
        return;
    struct sqlite_build_member *m = &n->replication->builds.members[known ? at : member_place(n)];
    m->id = h->id;
    m->differs = differs;
    (void)snprintf(m->sqlite, sizeof(m->sqlite), "%.*s", (int)v.len, (const char *)v.data);
    struct slice theirs = extensions_of(v), ours = extensions_of(own);
    if (!differed && !slice_equal(theirs, ours))
        env_warn(n->env, "cluster",
                 "node %.*s has other SQLite extensions (%.*s) than this node (%.*s): use the same "
                 "files for -extensions-path on all nodes",
                 (int)h->name.len, (const char *)h->name.data, (int)theirs.len,
                 (const char *)theirs.data, (int)ours.len, (const char *)ours.data);
    else if (differs && !differed)
        env_warn(n->env, "cluster",
                 "node %.*s has SQLite %s%s, this node has %.*s: use one version on all nodes soon",
                 (int)h->name.len, (const char *)h->name.data, m->sqlite,
                 slice_equal(v, own) ? " of another build or CPU architecture" : "", (int)own.len,
                 (const char *)own.data);
}

const char *sqlite_build_other(const struct node *n, raft_id id)
{
    uint32_t at = member_find(&n->replication->builds, id);
    if (at == n->replication->builds.count)
        return NULL;
    const struct sqlite_build_member *m = &n->replication->builds.members[at];
    return m->differs ? m->sqlite : NULL;
}

void sqlite_build_init(struct node *n)
{
    n->replication->builds.own = db_build_id(sqlite_build(n));
}

uint16_t sqlite_build_id(const struct node *n)
{
    return n->replication->builds.own;
}
