/* database_slot.c — what each database has for itself: its queues of committed entries and of jobs.
 *
 * An entry stays in the queue until it is applied. The queue of a database that is far behind has only
 * indexes, so that database holds little memory, and delays no other. */
#include "slot_module_int.h"

#include <rq/db/memory.h>

enum { FIRST_CAP = 8, KEEP_CAP = 4096, HELD_SHARE = 4 };

struct database_slot *database_slot_new(struct node *n, struct catalog_record *record)
{
    struct database_slot *s = mem_must_zalloc(sizeof(*s));

    s->node = n;
    list_init(&s->link);
    list_init(&s->wanted_link);
    list_init(&s->requests);
    ASSERT(!record->ctx);
    record->ctx = s;
    s->record = record;
    s->id = record->database.id;
    list_push_back(&n->databases.slots, &s->link);
    return s;
}

void database_slot_free(struct database_slot *s)
{
    ASSERT(!s->database && list_empty(&s->requests));
    ASSERT(s->unsaved_index == 0 || !s->record || s->node->phase != NODE_OPEN);
    database_slot_trim(s, UINT64_MAX);
    if (s->record)
        s->record->ctx = NULL;
    list_remove(&s->link);
    list_remove(&s->wanted_link);
    mem_free(s->entries);
    mem_free(s);
}

struct database_slot *database_slot_want(struct node *n, struct catalog_record *record)
{
    struct database_slot *s = record->ctx ? record->ctx : database_slot_new(n, record);

    if (s->database && s->database->phase <= NODE_OPEN) {
        database_touch(s->database);
    } else if (list_empty(&s->wanted_link)) {
        s->wanted_ns = env_now_ns(n->env);
        list_push_back(&n->databases.wanted, &s->wanted_link);
        n->events->databases_changed(n);
    }
    return s;
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void room_make(struct database_slot *s)
{
    const size_t count = s->end - s->first;

    if (s->end < s->cap)
        return;
    s->cap = 2 * count + FIRST_CAP;
    struct queued_entry *moved = mem_must_alloc(mem_array_bytes(s->cap, sizeof(*moved)));
    if (count > 0)
        memcpy(moved, s->entries + s->first, count * sizeof(*moved));
    mem_free(s->entries);
    s->entries = moved;
    s->first = 0;
    s->end = count;
}

void database_slot_push(struct database_slot *s, uint64_t index, uint64_t term, struct log_entry *e)
{
    const struct queued_entry *last = database_slot_is_empty(s) ? NULL : &s->entries[s->end - 1];

    if (last && last->index >= index) {
        ASSERT(!e);
        return;
    }
    if (last && last->skips && !e) /* the new skip replaces the last one */
        s->end--;
    room_make(s);
    /* The writer recognizes its own entries, and limits their size. */
    const bool holds =
        e && (e->of_writer || s->held_bytes <= s->node->config.entry_cache_bytes / HELD_SHARE);
    struct queued_entry *q = &s->entries[s->end++];
    *q = (struct queued_entry){.index = index, .term = term, .skips = !e};
    if (holds) {
        q->entry = entry_cache_ref(e);
        s->held_bytes += e->len;
        s->node->slots->held_bytes += e->len;
    }
}

static void payload_release(struct database_slot *s, struct queued_entry *q)
{
    if (!q->entry)
        return;
    ASSERT(s->held_bytes >= q->entry->len);
    s->held_bytes -= q->entry->len;
    s->node->slots->held_bytes -= q->entry->len;
    entry_cache_unref(q->entry);
    q->entry = NULL;
}

void database_slot_trim(struct database_slot *s, uint64_t index)
{
    while (s->first < s->end && s->entries[s->first].index <= index)
        payload_release(s, &s->entries[s->first++]);
    if (s->first < s->end)
        return;
    ASSERT(s->held_bytes == 0);
    s->first = s->end = 0;
    if (s->cap > KEEP_CAP) {
        mem_free(s->entries);
        s->entries = NULL;
        s->cap = 0;
    }
}

void database_slot_rewind(struct database_slot *s, uint64_t index)
{
    database_slot_trim(s, UINT64_MAX);
    for (uint64_t i = max_u64(s->unsaved_index, index + 1); i <= s->routed_index; i++) {
        room_make(s);
        s->entries[s->end++] = (struct queued_entry){.index = i};
    }
}

void database_slot_release_payloads(struct database_slot *s)
{
    for (size_t i = s->first; i < s->end && s->held_bytes > 0; i++)
        if (s->entries[i].entry && !s->entries[i].entry->of_writer)
            payload_release(s, &s->entries[i]);
}

uint64_t database_slots_held_bytes(const struct node *n)
{
    return n->slots->held_bytes;
}

/* ---- an open database ------------------------------------------------------------------------ */

bool database_admits_requests(const struct database *d)
{
    /* Extra places are kept for entries and transfers. A follower also uses one for clients,
     * because it cannot close a database that keeps getting entries. */
    return d->phase == NODE_OPEN && !(d->is_extra && d->node->view.role == RAFT_LEADER);
}

struct database *database_find_open(const struct node *n, uint64_t id)
{
    const struct catalog_record *record = catalog_find_id(&n->catalog, id);
    const struct database_slot *s = record ? record->ctx : NULL;

    if (!s || !s->database || s->database->phase != NODE_OPEN)
        return NULL;
    return s->database;
}

uint64_t database_current_index(const struct database *d)
{
    const struct database_slot *s = d->slot;

    uint64_t index = d->node->routed_index;
    if (!database_slot_is_empty(s)) {
        /* An entry that skips can have the routed index, and the result must not decrease. */
        const struct queued_entry *next = &s->entries[s->first];
        index = next->skips ? next->index : next->index - 1;
    }
    return index > d->applied_index ? index : d->applied_index;
}

const struct queued_entry *database_slot_oldest(const struct database_slot *s)
{
    for (size_t i = s->first; i < s->end; i++)
        if (!s->entries[i].skips)
            return &s->entries[i];
    return NULL;
}

uint64_t database_applied_index(const struct node *n)
{
    const struct list *slots = &n->databases.slots;
    const struct database *sole = node_sole_database(n);
    uint64_t index = n->routed_index;

    if (sole)
        return min_u64(index, database_current_index(sole));
    for (const struct list *l = slots->next; l != slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        const struct queued_entry *q = database_slot_oldest(s);
        /* A database that is dropped, cannot be opened, or is damaged or stalled would hold the
         * index back without limit. */
        if (!q || q->index > index || !s->record || s->not_before_ns)
            continue;
        if (!s->database || s->database->phase != NODE_OPEN ||
            database_access_allows(s->database, USE_PROPOSE))
            index = q->index - 1;
    }
    return index;
}

const char *database_name(const struct database *d)
{
    return d->slot->record ? d->slot->record->database.name : "(dropped)";
}

void database_touch(struct database *d)
{
    if (!d->is_pooled || d->phase != NODE_OPEN)
        return;
    d->used_ns = env_now_ns(d->env);
    cpu_share_on_use(d, d->used_ns);
    list_remove(&d->idle_link);
    list_push_back(&d->node->databases.by_use, &d->idle_link);
}

void database_schedule(struct database *d)
{
    if (d->node->phase != NODE_OPEN)
        return;
    if (list_empty(&d->due_link))
        list_push_back(&d->node->databases.due, &d->due_link);
    env_turn_schedule(&d->node->turn);
}

/* ---- the jobs -------------------------------------------------------------------------------- */

static void jobs_run(struct env_job *job)
{
    const struct database_jobs *jobs = LIST_ENTRY(job, struct database_jobs, job);

    jobs->running->run(jobs->running);
}

static void jobs_start_next(struct database *d)
{
    struct database_jobs *jobs = &d->activity->jobs;

    jobs->running = jobs->head;
    if (!jobs->running)
        return;
    jobs->head = jobs->head->next;
    env_job_submit(d->env, ENV_LANE_DATABASES, &jobs->job);
}

static void jobs_done(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_activity, jobs.job)->database;
    struct env_job *ended = d->activity->jobs.running;

    database_gate_leave(d, USER_QUEUED_JOB);
    jobs_start_next(d);
    ended->done(ended); /* may free d */
}

void database_job_submit(struct database *d, enum env_lane lane, struct env_job *job)
{
    struct database_jobs *jobs = &d->activity->jobs;

    if (lane != ENV_LANE_APPLY || !d->is_pooled) {
        env_job_submit(d->env, lane, job);
        return;
    }
    ASSERT(job != jobs->running);
    database_gate_enter(d, USER_QUEUED_JOB);
    job->next = NULL;
    if (jobs->head)
        jobs->tail->next = job;
    else
        jobs->head = job;
    jobs->tail = job;
    if (jobs->running)
        return;
    jobs->job.run = jobs_run;
    jobs->job.done = jobs_done;
    jobs_start_next(d);
}

/* The WAL can reach twice its limit, and must then still fit beside the database. */
uint64_t database_wal_memory_limit(const struct database *d)
{
    const struct db_config *c = &d->node->config.db;
    const uint64_t used = (uint64_t)d->state.page_count * WIRE_PAGE_BYTES;
    const uint64_t budget = db_memory_plan(c)->budget, spare = budget - min_u64(used, budget);

    if (d->on_disk)
        return UINT64_MAX;
    return min_u64(db_memory_plan(c)->wal, max_u64(spare / 2, 2 * c->wal_limit_bytes));
}
