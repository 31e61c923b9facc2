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

enum { POLL_MS = 10, AGAIN_MS = 200, ATTEMPTS_MAX = 3 };

struct migration {
    struct node *node;
    uint64_t id, database_id;
    uint64_t term;          /* in which this node runs it */
    uint64_t barrier_index; /* the database must have applied it before the next decision */
    uint64_t not_before_ns;
    struct migration_attempt *attempt; /* NULL: none runs */
    uint32_t attempt_count;
    struct migration_result result; /* of the last attempt */
    bool is_changing;               /* a change of the catalog is pending */
    struct env_turn turn;
    struct env_timer timer;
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

static void changed(void *ctx, const struct node_answer *a)
{
    struct migration *m = ctx;

    m->is_changing = false;
    if (a->rc)
        m->not_before_ns = env_now_ns(m->node->env) + AGAIN_MS * ENV_MS_NS;
    env_turn_schedule(&m->turn);
}

/* The next decision repeats a change that has failed. */
static void change_submit(struct migration *m, const struct wire_catalog_change *change)
{
    struct node_request r = {.f = {.kind = WIRE_EXECUTE,
                                   .level = WIRE_LEVEL_WEAK,
                                   .timeout_ms = m->node->config.apply_timeout_ms},
                             .redirect = true};
    struct buf payload;

    buf_init(&payload, 2 * WIRE_TEXT_MAX + 1024);
    if (wire_cmd_catalog(&payload, change) == 0) {
        r.f.payload = buf_slice(&payload);
        m->is_changing = node_submit(m->node, &r, changed, m, NULL) == 0;
    }
    buf_fini(&payload);
}

/* Returns false if there is no such fork any more. One in the trash belongs to the operator. */
static bool fork_drop(struct migration *m, uint64_t id)
{
    const struct catalog_record *fork = id ? catalog_find_id(&m->node->catalog, id) : NULL;

    if (!fork || wire_database_is_in_trash(&fork->database))
        return false;
    change_submit(m, &(struct wire_catalog_change){.operation = WIRE_CATALOG_DROP,
                                                   .name = slice_str(fork->database.name),
                                                   .id = id});
    return true;
}

static void end_record(struct migration *m, const struct wire_migration *run,
                       const struct wire_database *database, enum wire_migration_state state)
{
    const bool keeps_forks = state == WIRE_MIGRATION_FAILED || state == WIRE_MIGRATION_REHEARSED;
    const bool has_succeeded =
        state == WIRE_MIGRATION_SWITCHED || state == WIRE_MIGRATION_REHEARSED;
    const struct slice why = slice_str(m->result.why.text);
    struct wire_catalog_change change = {
        .operation = WIRE_CATALOG_MIGRATE,
        .name = slice_str(database->name),
        .id = database->id,
        .migration = {.state = state, .id = m->id, .rows = m->result.rows}};

    if (!keeps_forks && (fork_drop(m, run->fork_id) || fork_drop(m, run->base_id)))
        return;
    change.migration.has_rows = has_succeeded && m->attempt_count > 0;
    if (state == WIRE_MIGRATION_FAILED)
        change.migration.error = slice_of(why.data, (size_t)min_u64(why.len, WIRE_TEXT_MAX));
    change_submit(m, &change);
}

/* ---- the next step --------------------------------------------------------------------------- */

static bool has_failed(const struct migration *m)
{
    return m->result.rc == ERR_SQL || m->attempt_count >= ATTEMPTS_MAX;
}

static void decide(struct migration *m, const struct wire_migration *run)
{
    struct node *n = m->node;
    struct catalog_record *record = catalog_find_id(&n->catalog, m->database_id);

    ASSERT(record); /* a drop removes the migration */
    const struct database *d = migration_database_open(n, record);
    if (!d || database_current_index(d) < m->barrier_index ||
        !database_access_allows(d, USE_BACKUP))
        return;
    if (d->state.migration_id == m->id) {
        end_record(m, run, &record->database, WIRE_MIGRATION_SWITCHED);
    } else if (run->state == WIRE_MIGRATION_CANCELING) {
        end_record(m, run, &record->database, WIRE_MIGRATION_CANCELED);
    } else if (run->rehearses && m->attempt_count > 0 && m->result.rc == 0) {
        end_record(m, run, &record->database, WIRE_MIGRATION_REHEARSED);
    } else if (has_failed(m)) {
        end_record(m, run, &record->database, WIRE_MIGRATION_FAILED);
    } else {
        m->attempt = migration_attempt_begin(n, run, &m->turn);
        env_turn_schedule(&m->turn);
    }
}

static void attempt_continue(struct migration *m)
{
    const struct wire_migration *run = record_of(m);
    struct node *n = m->node;

    if (!run)
        migration_attempt_cancel(m->attempt, "this node no longer runs the migration");
    else if (run->state == WIRE_MIGRATION_CANCELING)
        migration_attempt_cancel(m->attempt, "it was canceled");
    if (!migration_attempt_step(m->attempt, &m->result))
        return;
    m->attempt = NULL;
    m->attempt_count++;
    m->barrier_index = n->view.last_index;
    if (m->result.rc == 0)
        return;
    /* The error of a statement or of a conflict can contain values. */
    env_log(n->env, "store", "an attempt of the migration %llu has ended: %s",
            (unsigned long long)m->id,
            m->result.rc == ERR_SQL ? "it has failed; /migrations shows why" : m->result.why.text);
    if (!has_failed(m))
        m->not_before_ns = env_now_ns(n->env) + AGAIN_MS * ENV_MS_NS;
}

static void migration_free(struct migration *m)
{
    struct node *n = m->node;

    env_turn_cancel(&m->turn);
    env_timer_disarm(&m->timer);
    mem_free(m);
    n->migration = NULL;
    migration_check(n);
    n->events->job_ended(n);
}

static void progress(struct migration *m)
{
    env_timer_arm(&m->timer, POLL_MS * ENV_MS_NS);
    if (m->attempt)
        attempt_continue(m);
    if (m->attempt || m->is_changing)
        return;
    const struct wire_migration *run = record_of(m);
    if (!run)
        migration_free(m);
    else if (env_now_ns(m->node->env) >= m->not_before_ns)
        decide(m, run);
}

static void turn_due(struct env_turn *t)
{
    progress(t->ctx);
}

static void timer_fired(struct env_timer *t)
{
    progress(t->ctx);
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
                            .term = n->view.hard.term,
                            .barrier_index = n->view.last_index};
    env_turn_init(&m->turn, n->env, turn_due, m);
    env_timer_init(&m->timer, n->env, timer_fired, m);
    env_turn_schedule(&m->turn);
    n->migration = m;
}

void migration_stop(struct node *n)
{
    if (n->migration)
        env_turn_schedule(&n->migration->turn);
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
