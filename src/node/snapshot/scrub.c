/* scrub.c — reads every page of the stored snapshot in the background, again and again, to find
 * damage while other nodes still have the data.
 *
 * The steps of a pass are spread over the time that is left of -scrub-interval. A small database
 * gets a step every second, and a pause after each pass. Damage is logged and repaired.
 *
 * After a start, the time of day determines the first page. So a node that is restarted more often
 * than a pass takes still reads all pages.
 *
 * The other databases may be closed, so a round opens them one at a time, each for one pass. */
#include "snapshot_module_int.h"

enum { STEP_PAGES = 64, STEP_PAGES_MAX = 1024, STEP_MIN_MS = 10, PAUSE_MAX_S = 3600 };
enum { VISIT_MIN_MS = 500, FEW_PLACES = 8 };

static void scrub_run(struct snapshot_task *t)
{
    struct scrub *s = LIST_ENTRY(t, struct scrub, task);
    struct snapshot_store *store = t->database->snapshot->stored.store;
    const struct snapshot_metadata *m = snapshot_store_now(store);
    const uint64_t main_pages = m->set[SNAPSHOT_MAIN].page_count,
                   all = main_pages + m->set[SNAPSHOT_KEYS].page_count;
    const uint64_t began_ns = env_now_ns(t->database->env);
    uint8_t page[WIRE_PAGE_BYTES];

    for (s->count = 0; t->rc == 0 && s->count < s->step_pages && s->at < all; s->count++, s->at++) {
        const bool in_main = s->at < main_pages;
        const enum snapshot_set set = in_main ? SNAPSHOT_MAIN : SNAPSHOT_KEYS;
        const uint64_t at_in_set = in_main ? s->at : s->at - main_pages;
        ASSERT(m->set[set].page_bytes == sizeof(page));
        t->rc = snapshot_page_read(store, set, (uint32_t)at_in_set + 1, page, &t->why);
        if (t->rc == ERR_BUSY) /* a snapshot is being written */
            break;
    }
    s->left = all > s->at ? all - s->at : 0;
    s->run_ns = env_now_ns(t->database->env) - began_ns;
}

static void scrubbed(struct snapshot_task *t)
{
    struct scrub *s = LIST_ENTRY(t, struct scrub, task);
    struct database *d = t->database;
    const uint64_t now_ns = env_now_ns(d->env), min_ns = STEP_MIN_MS * ENV_MS_NS;
    const uint64_t left_ns = s->end_ns > now_ns ? s->end_ns - now_ns : 0;
    uint64_t pause_ns = min_u64(left_ns / (s->left / STEP_PAGES + 2), ENV_S_NS);

    ASSERT(!env_timer_armed(&s->timer));
    if (d->phase != NODE_OPEN)
        return;
    s->pages += s->count;
    if (t->rc == ERR_CORRUPT) {
        s->damaged++;
        repair_on_damage(d, t->why.text);
    }
    if (s->left == 0) {
        s->passes += s->at > 0 && !s->is_partial;
        s->at = s->end_ns = 0;
        pause_ns = min_u64(left_ns, (s->is_partial ? 1 : PAUSE_MAX_S) * ENV_S_NS);
        s->is_partial = false;
    }
    s->step_pages = pause_ns < min_ns ? STEP_PAGES_MAX : STEP_PAGES;
    if (pause_ns < s->run_ns) /* others get the disk at least as long */
        pause_ns = s->run_ns;
    env_timer_arm(&s->timer, pause_ns > min_ns ? pause_ns : min_ns);
}

/* A small database begins at its first page. */
static void first_pass_begin(struct scrub *s, uint64_t interval_ms)
{
    struct database *d = s->task.database;
    const uint64_t passed_ms = (uint64_t)env_wall_ns(d->env) / ENV_MS_NS % interval_ms;
    const uint64_t steps = d->state.page_count / STEP_PAGES_MAX;

    ASSERT(s->at == 0);
    s->at = (uint64_t)((double)passed_ms / (double)interval_ms * (double)steps) * STEP_PAGES_MAX;
    s->is_partial = s->at > 0;
    if (s->is_partial)
        s->end_ns -= passed_ms * ENV_MS_NS;
}

static void scrub_due(struct env_timer *timer)
{
    struct scrub *s = timer->ctx;
    struct database *d = s->task.database;

    ASSERT(!s->task.queued);
    if (d->phase != NODE_OPEN)
        return;
    if (s->end_ns == 0) {
        s->end_ns = env_now_ns(d->env) + d->node->config.snapshot.scrub_ms * ENV_MS_NS;
        if (s->pages == 0)
            first_pass_begin(s, d->node->config.snapshot.scrub_ms);
    }
    if (d->snapshot->repair.active || !database_access_allows(d, USE_SCRUB))
        env_timer_arm(timer, ENV_S_NS);
    else
        snapshot_tasks_submit(d, &s->task, ENV_LANE_READ, scrub_run, scrubbed);
}

void scrub_start(struct database *d)
{
    struct scrub *s = &d->snapshot->scrub;

    ASSERT(!s->task.database);
    s->task.database = d;
    s->step_pages = STEP_PAGES;
    env_timer_init(&s->timer, d->env, scrub_due, s);
    if (d->node->config.snapshot.scrub_ms)
        env_timer_arm(&s->timer, ENV_S_NS);
}

void scrub_stop(struct database *d)
{
    /* The timer is not initialized if the database stops before scrub_start. */
    if (d->snapshot->scrub.task.database)
        env_timer_disarm(&d->snapshot->scrub.timer);
}

/* ---- closed databases ------------------------------------------------------------------------ */

static const struct machine_state visit_states[] = {
    [VISIT_NONE] = {"none", TO(VISIT_OPENING)},
    [VISIT_OPENING] = {"opening", TO(VISIT_READING) | TO(VISIT_NONE)},
    [VISIT_READING] = {"reading", TO(VISIT_NONE)},
};
static const struct machine visit_machine = MACHINE("scrub visit", visit_states);

static void visit_step_set(struct scrub_round *r, enum visit_step step)
{
    machine_check(&visit_machine, r->step, step);
    r->step = step;
}

bool scrub_keeps_open(const struct database *d)
{
    const struct node *n = d->node;

    /* With few places, a visit gives way to the databases that wait for one. */
    return n->snapshot->scrub.step != VISIT_NONE && n->snapshot->scrub.id == d->id &&
           (n->config.limits.open_databases > FEW_PLACES || list_empty(&n->databases.wanted));
}

/* Half of the interval is shared equally, the other half by size. */
static void visit_begin(struct node *n)
{
    struct scrub_round *r = &n->snapshot->scrub;
    const struct catalog *c = &n->catalog;
    const uint64_t share_ms =
        min_u64(n->config.snapshot.scrub_ms / 2 / c->count, PAUSE_MAX_S * UINT64_C(1000));
    const uint64_t period_ns = (share_ms > VISIT_MIN_MS ? share_ms : VISIT_MIN_MS) * ENV_MS_NS;
    const uint64_t now_ns = env_now_ns(n->env);

    if (r->began_ns == 0)
        r->began_ns = now_ns;
    if (now_ns - r->began_ns < period_ns)
        return;
    const uint64_t at =
        r->id ? catalog_seek_id(c, r->id + 1) : (uint64_t)env_wall_ns(n->env) / period_ns;
    /* The first database is always open, and needs no visit. */
    struct catalog_record *record = c->by_id[max_u64(at % c->count, 1)];
    *r = (struct scrub_round){.id = record->database.id, .began_ns = now_ns};
    if (record->database.local.stored_index == 0)
        return;
    visit_step_set(r, VISIT_OPENING);
    if (!record->ctx) {
        r->used_ns = now_ns;
        (void)database_slot_want(n, record);
    }
}

/* The visited database is open: gives its pass a time by its size, unless it has completed one. */
static void visit_read(struct database *d)
{
    struct scrub_round *r = &d->node->snapshot->scrub;
    struct scrub *s = &d->snapshot->scrub;
    const double bytes = (double)d->slot->record->database.local.bytes;
    const double share = bytes / (2 * (double)d->node->snapshot->catalog.total_bytes + bytes + 1);

    visit_step_set(r, VISIT_READING);
    if (r->used_ns)
        r->used_ns = d->used_ns;
    if (s->passes > 0)
        return;
    s->end_ns = env_now_ns(d->env) +
                (uint64_t)(share * (double)d->node->config.snapshot.scrub_ms) * ENV_MS_NS;
    if (!s->task.queued)
        env_timer_arm(&s->timer, 0);
}

void scrub_round_check(struct node *n)
{
    struct scrub_round *r = &n->snapshot->scrub;

    if (r->step == VISIT_NONE) {
        if (n->config.snapshot.scrub_ms && node_is_shared(n))
            visit_begin(n);
        return;
    }
    const struct catalog_record *record = catalog_find_id(&n->catalog, r->id);
    const struct database_slot *slot = record ? record->ctx : NULL;
    struct database *d = database_find_open(n, r->id);
    /* The database was dropped or closed, or cannot be opened. */
    if (!slot || slot->not_before_ns) {
        visit_step_set(r, VISIT_NONE);
    } else if (d && r->step == VISIT_OPENING) {
        visit_read(d);
    } else if (d && (d->snapshot->scrub.end_ns == 0 || d->snapshot->scrub.passes > 0 ||
                     d->snapshot->repair.active)) {
        visit_step_set(r, VISIT_NONE);
        if (d->used_ns != r->used_ns)
            return;
        /* Only the visit has used the database. Counting it as long idle makes the pool close it. */
        d->used_ns -= min_u64(d->used_ns, n->config.limits.database_idle_ms * ENV_MS_NS);
        list_remove(&d->idle_link);
        list_push_front(&n->databases.by_use, &d->idle_link);
    }
}
