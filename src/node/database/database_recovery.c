/* database_recovery.c — finds the last entry that the catalog or a database contains although the log
 * lacks it, as after an interrupted catch-up. A recovery with this log would use those indexes again: the
 * databases would skip its writes, and a new database could get the files of another one.
 *
 * The stored catalog may be older than the files of the databases, so a job reads their snapshots. That
 * takes long with many databases. It is therefore done once, and only if a recovery may follow. */
#include "database_module_int.h"
#include <rq/snapshot_store/read_only.h>
#include <rq/util/hex.h>

/* A log that has the newest snapshot has the older ones too, because all of them are committed. A database
 * without a valid record serves nothing. */
static bool directory_visit(void *ctx, const char *name, const struct env_file_facts *facts)
{
    struct node *n = ctx;
    struct snapshot_search *s = &n->pool->search;
    char dir[DB_PATH_MAX], path[DB_PATH_MAX + 32];
    struct wire_position found;
    uint64_t id;

    if (facts->kind != ENV_KIND_DIRECTORY || strlen(name) != 2 * sizeof(id) ||
        !hex_parse(slice_str(name), &id) || id == 0)
        return true;
    catalog_database_dir(n->dir, id, dir, sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/snapshot", dir);
    const int rc = snapshot_position_read(n->env, path, &found.index, &found.term);
    if (rc == 0 && found.index > s->newest.index)
        s->newest = found;
    s->failed = rc == ERR_IO;
    return !s->failed;
}

static void search_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct database_pool, search.job)->node;
    char path[DB_PATH_MAX + 32];

    (void)snprintf(path, sizeof(path), "%s/databases", n->dir);
    const int rc = env_dir_scan(n->env, path, directory_visit, n);
    n->pool->search.failed |= rc != 0 && rc != ERR_NOT_FOUND;
}

static void search_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct database_pool, search.job)->node;
    struct snapshot_search *s = &n->pool->search;

    s->state = s->failed ? SEARCH_NOT_DONE : SEARCH_DONE;
    n->events->job_ended(n);
}

static void position_raise(struct wire_position *p, uint64_t index, uint64_t term)
{
    if (index > p->index)
        *p = (struct wire_position){index, term};
}

bool database_recovery_newest(struct node *n, struct wire_position *out)
{
    struct snapshot_search *s = &n->pool->search;
    const struct wire_position stored = n->default_db->stored; /* it is elsewhere */
    const struct wire_position origin = catalog_save_origin(n);

    if (s->state == SEARCH_NOT_DONE) {
        *s = (struct snapshot_search){.state = SEARCH_RUNNING,
                                      .job = {.run = search_run, .done = search_done}};
        env_job_submit(n->env, ENV_LANE_READ, &s->job);
    }
    *out = s->state == SEARCH_DONE ? s->newest : (struct wire_position){0, 0};
    position_raise(out, stored.index, stored.term);
    position_raise(out, origin.index, origin.term); /* it covers the catch-ups since the start */
    position_raise(out, n->catalog.index, raft_term_at(node_raft(n), n->catalog.index));
    return s->state == SEARCH_DONE;
}
