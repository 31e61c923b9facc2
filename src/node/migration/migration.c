/* migration.c — the leader carries out the oldest active migration of the catalog.
 *
 *   wait until all earlier entries are applied ─► has the database been switched?
 *     ▲       yes ───────────────────────────────────► drop the forks ─► record the end
 *     │       no, but it is canceled ────────────────► drop the forks ─► record the end
 *     │       no, and it has failed or was rehearsed ──────────────────► record the end
 *     └────── no ─► an attempt (migration_attempt.c)
 *
 * The switch stores the id of the migration in the state of the database. So this is decided from replicated
 * facts alone, and neither a new leader nor an unknown outcome can apply a migration twice. A new leader
 * begins its own attempt. */
#include "migration_attempt_int.h"

enum { AGAIN_MS = 200, ATTEMPTS_MAX = 3 };

struct migration {
    struct node *node;
    uint64_t id, database_id;
    uint64_t term; /* in which this node runs it */
    struct env_proc proc;
    struct env_timer watch;            /* armed during an attempt */
    struct migration_attempt *attempt; /* NULL: none runs */
    uint32_t attempt_count;
    struct migration_result result; /* of the last attempt */
};

/* Returns NULL if there is nothing more to do for this node. */
static const struct wire_migration *record_of(const struct migration *m)
{
    const struct node *n = m->node;
    const struct wire_migration *r =
        catalog_migrations_find(&n->catalog.migrations, m->database_id);

    if (n->phase != NODE_OPEN || n->view.role != RAFT_LEADER || n->view.hard.term != m->term)
        return NULL;
    return r && r->id == m->id && wire_migration_is_active(r) ? r : NULL;
}

/* ---- changes of the catalog ------------------------------------------------------------------ */

struct change_reply {
    struct env_proc *proc;
    bool has_come;
    int rc;
};

static void changed(void *reply, const struct node_answer *a)
{
    struct change_reply *r = reply;

    r->has_come = true;
    r->rc = a->rc;
    env_proc_wake(r->proc);
}

static int change_submit(struct node *n, const struct wire_catalog_change *change,
                         struct change_reply *reply)
{
    struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                   .level = WIRE_LEVEL_WEAK,
                                   .timeout_ms = n->config.apply_timeout_ms},
                             .redirect = true};
    [[gnu::cleanup(buf_fini)]] struct buf payload;

    buf_init(&payload, 2 * WIRE_TEXT_MAX + 1024);
    TRY(wire_cmd_catalog(&payload, change));
    r.f.payload = buf_slice(&payload);
    return node_submit(n, &r, changed, reply, NULL);
}

static int catalog_change(struct migration *m, const struct wire_catalog_change *change)
{
    struct change_reply reply = {.proc = &m->proc};

    TRY(change_submit(m->node, change, &reply));
    while (!reply.has_come)
        env_proc_wait_always(&m->proc);
    return reply.rc;
}

/* Returns NULL if there is no such fork any more. One in the trash belongs to the operator. */
static const struct wire_database *fork_find(const struct migration *m, uint64_t id)
{
    const struct catalog_record *fork = id ? catalog_find_id(&m->node->catalog, id) : NULL;

    return fork && !wire_database_is_in_trash(&fork->database) ? &fork->database : NULL;
}

/* Drops one fork, or records the end if there is none to drop. */
static int end_step(struct migration *m, const struct wire_migration *run,
                    const struct wire_database *database, enum wire_migration_state state)
{
    const bool keeps_forks = state == WIRE_MIGRATION_FAILED || state == WIRE_MIGRATION_REHEARSED;
    const bool has_succeeded =
        state == WIRE_MIGRATION_SWITCHED || state == WIRE_MIGRATION_REHEARSED;
    const struct slice why = slice_str(m->result.why.text);
    const struct wire_database *fork = fork_find(m, run->fork_id);
    struct wire_catalog_change change = {
        .operation = WIRE_CATALOG_MIGRATE,
        .name = slice_str(database->name),
        .id = database->id,
        .migration = {.state = state, .id = m->id, .rows = m->result.rows}};

    if (!fork)
        fork = fork_find(m, run->base_id);
    if (fork && !keeps_forks)
        return catalog_change(m, &(struct wire_catalog_change){.operation = WIRE_CATALOG_DROP,
                                                               .name = slice_str(fork->name),
                                                               .id = fork->id});
    change.migration.has_rows = has_succeeded && m->attempt_count > 0;
    if (state == WIRE_MIGRATION_FAILED)
        change.migration.error = slice_of(why.data, (size_t)min_u64(why.len, WIRE_TEXT_MAX));
    return catalog_change(m, &change);
}

/* ---- attempts -------------------------------------------------------------------------------- */

static bool has_failed(const struct migration *m)
{
    return m->result.rc == ERR_SQL || m->attempt_count >= ATTEMPTS_MAX;
}

static void attempt_watch(struct migration *m)
{
    const struct wire_migration *run = record_of(m);

    if (!run)
        migration_attempt_cancel(m->attempt, "this node no longer runs the migration");
    else if (run->state == WIRE_MIGRATION_CANCELING)
        migration_attempt_cancel(m->attempt, "it was canceled");
    migration_attempt_watch(m->attempt);
}

static void watch_fired(struct env_timer *t)
{
    env_timer_arm(t, MIGRATION_POLL_MS * ENV_MS_NS);
    attempt_watch(t->ctx);
}

/* Returns an error if another attempt is to follow. */
static int attempt_make(struct migration *m, const struct wire_migration *run)
{
    m->attempt = migration_attempt_begin(m->node, run, &m->proc);
    if (!m->attempt)
        return ERR_NOMEM;
    env_timer_arm(&m->watch, MIGRATION_POLL_MS * ENV_MS_NS);
    m->result = migration_attempt_await(m->attempt);
    env_timer_disarm(&m->watch);
    m->attempt = NULL;
    m->attempt_count++;
    if (m->result.rc == 0)
        return 0;
    /* The error of a statement or of a conflict can contain values. */
    env_log(m->node->env, "store", "an attempt of the migration %llu has ended: %s",
            (unsigned long long)m->id,
            m->result.rc == ERR_SQL ? "it has failed; /migrations shows why" : m->result.why.text);
    return has_failed(m) ? 0 : m->result.rc;
}

/* ---- the procedure --------------------------------------------------------------------------- */

/* Returns the state with which the migration ends, or WIRE_MIGRATION_RUNNING if it needs an attempt. */
static enum wire_migration_state decide(const struct migration *m, const struct wire_migration *run,
                                        const struct database *d)
{
    if (d->state.migration_id == m->id)
        return WIRE_MIGRATION_SWITCHED;
    if (run->state == WIRE_MIGRATION_CANCELING)
        return WIRE_MIGRATION_CANCELED;
    if (run->rehearses && m->attempt_count > 0 && m->result.rc == 0)
        return WIRE_MIGRATION_REHEARSED;
    return has_failed(m) ? WIRE_MIGRATION_FAILED : WIRE_MIGRATION_RUNNING;
}

static void migration_run(void *migration)
{
    struct migration *m = migration;
    struct node *n = m->node;
    uint64_t barrier_index = n->view.last_index; /* the database must have applied it */

    for (const struct wire_migration *run; (run = record_of(m));) {
        struct catalog_record *record = catalog_find_id(&n->catalog, m->database_id);
        ASSERT(record); /* a drop removes the migration */
        const struct database *d = migration_database_open(n, record);
        if (!d || database_current_index(d) < barrier_index ||
            !database_access_allows(d, USE_BACKUP)) {
            if (env_proc_sleep(&m->proc, MIGRATION_POLL_MS * ENV_MS_NS))
                return;
            continue;
        }
        const enum wire_migration_state state = decide(m, run, d);
        int rc;
        if (state == WIRE_MIGRATION_RUNNING) {
            rc = attempt_make(m, run);
            barrier_index = n->view.last_index;
        } else {
            rc = end_step(m, run, &record->database, state);
        }
        if (rc && record_of(m) && env_proc_sleep(&m->proc, AGAIN_MS * ENV_MS_NS))
            return;
    }
}

static void migration_free(void *migration)
{
    struct migration *m = migration;
    struct node *n = m->node;

    mem_free(m);
    n->migration = NULL;
    migration_check(n);
    n->events->job_ended(n);
}

/* ---- for the rest of the node ---------------------------------------------------------------- */

void migration_check(struct node *n)
{
    const struct catalog_migrations *all = &n->catalog.migrations;
    uint32_t i = 0;

    if (n->migration || n->phase != NODE_OPEN || n->view.role != RAFT_LEADER)
        return;
    while (i < all->count && !wire_migration_is_active(&all->at[i].stored))
        i++;
    struct migration *m = i < all->count ? mem_zalloc(sizeof(*m)) : NULL;
    if (!m)
        return;
    *m = (struct migration){.node = n,
                            .id = all->at[i].stored.id,
                            .database_id = all->at[i].stored.database_id,
                            .term = n->view.hard.term};
    env_proc_init(&m->proc, n->env);
    env_timer_init(&m->watch, n->env, watch_fired, m);
    if (env_proc_start(&m->proc, migration_run, migration_free, m)) /* the next check tries again */
        mem_free(m);
    else
        n->migration = m;
}

void migration_stop(struct node *n)
{
    struct migration *m = n->migration;

    if (!m)
        return;
    env_proc_cancel(&m->proc);
    if (m->attempt)
        attempt_watch(m);
}

bool migration_uses(const struct database *d)
{
    const struct migration *m = d->node->migration;

    return m && m->attempt && migration_attempt_uses(m->attempt, d);
}

void migration_remove_leftovers(const struct node *n)
{
    char path[MIGRATION_PATH_BYTES];

    migration_path(n, path);
    db_migration_remove_files(n->env, path);
}

bool node_migration_get(const struct node *n, struct node_migration *out)
{
    const struct migration *m = n->migration;

    if (!m || !record_of(m))
        return false;
    *out = (struct node_migration){.id = m->id, .phase = m->attempt_count ? "ending" : "preparing"};
    if (m->attempt)
        migration_attempt_show(m->attempt, out);
    return true;
}
