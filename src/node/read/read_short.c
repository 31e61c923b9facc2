/* read_short.c — tries the reads of one turn together, on a connection where each has a small
 * limit of work (internals/runtime.md, "Short reads"). A job for each would cost more than a point
 * read itself.
 *
 *   queue ─(end of the turn)─► batch ─┬─ complete ─► reply
 *     ▲                               ├─ limit reached, or any error ─► request_read.c
 *     └──── a job reads the page ◄────┴─ a page is not cached
 *
 * The batch runs on the LOOP thread, and never waits for the disk. It is one job of the READ lane if
 * the connection must be opened first, if a query that is not simple must be prepared, or
 * if the file system does not tell what is cached.
 *
 * All databases share LOOP_MS in each turn, and LIMIT_PREFETCH_JOBS jobs. */
#include "read_module_int.h"

enum {
    BATCH_MAX = 128,
    PREFETCHES_MAX = 8, /* for one read */
    LOOP_MS = 2,        /* on the LOOP thread: the remaining reads follow in the next turn */
    JOB_MS = 100,       /* in a job: the remaining reads get jobs of their own, with their limits */
    TIMEOUT_MIN_MS = 100, /* a shorter db_timeout is checked by request_read.c */
    /* The share of one of several databases; see loop_charge. */
    AVERAGE_NS = 100 * 1000,
    EXCESS_MAX_MS = 10,
    EXCLUSION_FACTOR = 200,
    EXCLUSION_MAX_MS = 2000,
};

static bool output_is_large(void *ctx)
{
    const struct request_pending *req = ctx;
    size_t len = buf_len(&req->out);

    return len >= LIMIT_SHORT_RESULT_BYTES || len >= req->node->config.part_bytes;
}

/* LOOP or READ. read.short_statements stays 0 unless the query completes; without conn it is not
 * tried. Returns the time at which the attempt has ended. */
static uint64_t try_query(struct request_pending *req, struct db_short *conn, bool on_loop,
                          uint64_t now_ns)
{
    const struct node_codec *codec = req->node->config.codec;
    const struct db_query q = {
        .payload = req->args.f.payload,
        .user = req->args.f.user,
        .privileges = req->args.f.privileges,
        .qualify_columns = (req->args.f.encode_options & codec->qualify_columns_option) != 0,
        .sink = conn ? codec->sink_new(req->args.f.encode_options, &req->out) : NULL,
        .pause = output_is_large,
        .pause_ctx = req,
        .calls = &req->cost.calls,
    };

    q.calls->now_ns = now_ns;
    req->read.uncached_page = 0;
    req->read.short_statements = 0;
    if (q.sink)
        req->read.short_statements =
            on_loop ? db_short_query_on_loop(conn, &q, &req->read.uncached_page)
                    : db_short_query(conn, &q, &req->read.uncached_page);
    if (req->read.short_statements)
        codec->sink_finish(q.sink);
    if (q.sink)
        codec->sink_free(q.sink);
    req->read.run_started_ns = now_ns;
    if (req->read.short_statements && q.calls->count > 0) {
        req->read.run_ns = q.calls->run_ns; /* saves a reading of the clock */
    } else {
        req->read.run_ns = env_now_ns(req->node->env) - now_ns;
        request_calls_discard(req);
    }
    return now_ns + req->read.run_ns;
}

/* After try_query: replies, waits for a page, or passes the read to request_read.c. */
static void attempt_finish(struct request_pending *req)
{
    struct database *d = req->database;

    ASSERT(!req->in_lane);
    if (req->client == CLIENT_GONE) {
        request_pending_free(req);
    } else if (req->read.short_statements && database_access_allows(d, USE_READ_QUEUE)) {
        d->node->counters.short_reads++;
        d->node->counters.queries.statements += req->read.short_statements;
        request_read_reply(req);
    } else if (d->phase != NODE_OPEN) {
        request_pending_fail(req, ERR_CANCELED, "the node is stopping");
    } else if (req->read.uncached_page && req->read.prefetches++ < PREFETCHES_MAX) {
        buf_reset(&req->out, 0);
        list_push_back(&d->read->short_reads.uncached, &req->link);
        database_schedule(d);
    } else {
        buf_reset(&req->out, 0);
        request_read_start(req, false);
    }
}

static struct request_pending *take(struct list *queue)
{
    struct list *l = list_pop_front(queue);

    return l ? LIST_ENTRY(l, struct request_pending, link) : NULL;
}

static bool has_several(const struct list *queue)
{
    return queue->next != queue->prev;
}

/* Counts a further job. Returns false if the database must wait for its turn instead. */
static bool job_take(struct database *d)
{
    struct read_short *s = &d->read->short_reads;
    struct read_short_totals *all = &d->node->read->short_reads;

    if (request_quota_has_share(d->node, s->prefetch_jobs, all->jobs, LIMIT_PREFETCH_JOBS)) {
        all->jobs++;
        return true;
    }
    if (list_empty(&s->link))
        list_push_back(&all->waiting, &s->link);
    return false;
}

/* Wakes all databases that wait for a job. Those that get none wait again, in the same order. */
static void job_give_back(struct node *n)
{
    struct read_short_totals *all = &n->read->short_reads;

    ASSERT(all->jobs > 0);
    all->jobs--;
    for (struct list *l; (l = list_pop_front(&all->waiting));)
        database_schedule(LIST_ENTRY(l, struct database_reads, short_reads.link)->database);
}

static void prefetch_run(struct env_job *job)
{
    const struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);

    db_short_prefetch(req->database->db, req->read.uncached_page);
}

static void prefetch_done(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct database *d = req->database;

    ASSERT(req->in_lane && d->read->short_reads.prefetch_jobs > 0);
    req->in_lane = false;
    job_give_back(d->node);
    d->read->short_reads.prefetch_jobs--;
    database_gate_leave(d, USER_READER);
    if (req->client == CLIENT_GONE || d->phase != NODE_OPEN)
        attempt_finish(req);
    else
        list_push_back(&d->read->short_reads.queue, &req->link);
    if (d->phase == NODE_OPEN)
        database_schedule(d);
    d->events->database_job_ended(d);
}

/* Starts jobs that bring missing pages into the cache, so that the next attempt of each read need
 * not wait for the disk. */
static void prefetches_start(struct database *d)
{
    struct read_short *s = &d->read->short_reads;

    while (!list_empty(&s->uncached)) {
        if (!database_access_allows(d, USE_READ_START)) {
            request_read_start(take(&s->uncached), false);
            continue;
        }
        if (!job_take(d))
            return;
        struct request_pending *req =
            LIST_ENTRY(list_pop_front(&s->uncached), struct request_pending, link);
        s->prefetch_jobs++;
        database_gate_enter(d, USER_READER);
        req->in_lane = true;
        req->job.run = prefetch_run;
        req->job.done = prefetch_done;
        env_job_submit(d->env, ENV_LANE_READ, &req->job);
    }
}

static void batch_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_reads, short_reads.job)->database;
    struct read_short *s = &d->read->short_reads;
    const struct mem_scope outer = mem_enter(d->memory, MEM_COUNTED);

    if (!db_short_is_current(s->conn)) {
        db_short_close(s->conn);
        mem_mode_set(MEM_LIMITED);
        s->conn = db_short_open(d->db);
        mem_mode_set(MEM_COUNTED);
    }
    uint64_t now_ns = env_now_ns(d->env);
    const uint64_t until_ns = now_ns + JOB_MS * ENV_MS_NS;
    if (s->conn && has_several(&s->batch))
        db_short_batch_begin(s->conn);
    for (struct list *l = s->batch.next; l != &s->batch; l = l->next)
        now_ns = try_query(LIST_ENTRY(l, struct request_pending, link),
                           now_ns < until_ns ? s->conn : NULL, false, now_ns);
    if (s->conn)
        db_short_batch_end(s->conn);
    (void)mem_leave(outer);
}

static void batch_done(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_reads, short_reads.job)->database;
    struct read_short *s = &d->read->short_reads;

    job_give_back(d->node);
    for (struct request_pending *req; (req = take(&s->batch));) {
        req->in_lane = false;
        attempt_finish(req);
    }
    database_gate_leave(d, USER_READER);
    if (!list_empty(&s->queue))
        database_schedule(d);
    d->events->database_job_ended(d);
}

static void batch_submit(struct database *d)
{
    struct read_short *s = &d->read->short_reads;

    ASSERT(list_empty(&s->batch));
    if (!job_take(d))
        return;
    for (uint32_t i = 0; i < BATCH_MAX && !list_empty(&s->queue); i++) {
        struct request_pending *req =
            LIST_ENTRY(list_pop_front(&s->queue), struct request_pending, link);
        req->in_lane = true;
        list_push_back(&s->batch, &req->link);
    }
    database_gate_enter(d, USER_READER);
    env_job_submit(d->env, ENV_LANE_READ, &s->job);
}

/* A read within all limits can still take milliseconds. If the reads of a database take more than
 * AVERAGE_NS on average, they leave the LOOP for a multiple of the excess. Some excess is allowed,
 * because the operating system can suspend the thread during any read. */
static void loop_charge(struct read_short *s, uint64_t run_ns, uint64_t now_ns)
{
    const uint64_t allowed_ns = EXCESS_MAX_MS * ENV_MS_NS, max_ns = EXCLUSION_MAX_MS * ENV_MS_NS;

    s->excess_ns = s->excess_ns + run_ns > AVERAGE_NS ? s->excess_ns + run_ns - AVERAGE_NS : 0;
    if (s->excess_ns <= allowed_ns)
        return;
    const uint64_t ns = (s->excess_ns - allowed_ns) * EXCLUSION_FACTOR;
    s->excluded_until_ns = now_ns + (ns < max_ns ? ns : max_ns);
    s->excess_ns = allowed_ns;
}

/* Each database gets one read even if the time of this turn is used up. */
static void run_on_loop(struct database *d)
{
    struct read_short *s = &d->read->short_reads;
    struct read_short_totals *all = &d->node->read->short_reads;
    uint64_t now_ns = env_now_ns(d->env);
    struct list batch;

    ASSERT(s->conn && !db_short_may_block(s->conn));
    list_init(&batch);
    const struct mem_scope outer = mem_enter(d->memory, MEM_COUNTED);
    if (has_several(&s->queue))
        db_short_batch_begin(s->conn);
    for (uint32_t i = 0; i < BATCH_MAX && !list_empty(&s->queue); i++) {
        struct request_pending *req =
            LIST_ENTRY(list_pop_front(&s->queue), struct request_pending, link);
        now_ns = try_query(req, s->conn, true, now_ns);
        const bool needs_job = db_short_needs_job(s->conn);
        if (needs_job) {
            buf_reset(&req->out, 0);
            list_push_front(&s->queue, &req->link);
        } else {
            list_push_back(&batch, &req->link);
        }
        all->turn_ns += req->read.run_ns;
        if (node_is_shared(d->node))
            loop_charge(s, req->read.run_ns, now_ns);
        if (needs_job || all->turn_ns >= LOOP_MS * ENV_MS_NS || s->excluded_until_ns)
            break;
    }
    db_short_batch_end(s->conn);
    (void)mem_leave(outer);
    for (struct request_pending *req; (req = take(&batch));)
        attempt_finish(req);
    if (!list_empty(&s->queue))
        database_schedule(d);
}

void read_short_end_of_turn(struct database *d)
{
    struct read_short *s = &d->read->short_reads;

    prefetches_start(d);
    if (list_empty(&s->queue) || !list_empty(&s->batch))
        return;
    if (s->excluded_until_ns && env_now_ns(d->env) >= s->excluded_until_ns)
        s->excluded_until_ns = 0;
    /* A further connection would keep its copy of the schema until the database is closed. */
    const bool lacks_memory = !s->conn && mem_budget_is_short(d->node->config.db.budget);
    if (!database_access_allows(d, USE_READ_START) || s->excluded_until_ns || lacks_memory) {
        for (struct request_pending *req; (req = take(&s->queue));)
            request_read_start(req, false);
    } else if (!db_short_is_current(s->conn) || db_short_may_block(s->conn) ||
               db_short_needs_job(s->conn)) {
        batch_submit(d);
    } else {
        run_on_loop(d);
    }
}

/* Returns false if the read needs something that only request_read.c provides. */
static bool may_be_short(const struct request_pending *req)
{
    const struct database *d = req->database;
    const struct wire_forward *f = &req->args.f;
    const bool has_settings = (f->session.settings & ~(uint32_t)WIRE_SETTING_FOREIGN_KEYS) != 0;
    const bool describes = (f->encode_options & d->node->config.codec->describe_option) != 0;
    const bool has_short_timeout =
        f->db_timeout_ns != 0 && f->db_timeout_ns < TIMEOUT_MIN_MS * ENV_MS_NS;

    /* An extension can replace any function or collation, and no limit interrupts its code. */
    if (db_extensions(d->env)->count > 0)
        return false;
    /* An attempt can be abandoned, so it logs nothing. It takes less than any other threshold. */
    if (d->node->config.db.query_log.is_on && d->node->config.db.query_log.min_ns == 0)
        return false;
    if (f->kind == WIRE_PAGES || req->args.health || req->payload->len > LIMIT_SHORT_REQUEST_BYTES)
        return false;
    return !has_settings && !describes && !has_short_timeout;
}

void read_short_start(struct request_pending *req)
{
    struct database *d = req->database;
    const struct wire_forward *f = &req->args.f;

    ASSERT(req->args.f.step == WIRE_STEP_NONE && req->class != CLASS_WRITES);
    ASSERT(req->strong_index <= database_current_index(d) &&
           req->read_index.index <= database_current_index(d));
    ASSERT(!req->in_lane && !req->reader);
    if (f->kind == WIRE_PAGES && request_pages_start(req)) {
        request_read_reply(req);
        return;
    }
    if (d->phase != NODE_OPEN || !may_be_short(req)) {
        request_read_start(req, false);
        return;
    }
    if (req->state != REQUEST_SUBMITTED) /* else its timer is still that of the arrival */
        request_pending_set_timeout(req, req->until_ns);
    req->state = REQUEST_READ;
    list_remove(&req->link);
    list_push_back(&d->read->short_reads.queue, &req->link);
    database_schedule(d);
}

void read_short_init(struct database *d)
{
    struct read_short *s = &d->read->short_reads;

    list_init(&s->queue);
    list_init(&s->batch);
    list_init(&s->uncached);
    list_init(&s->link);
    s->job.run = batch_run;
    s->job.done = batch_done;
}

void read_short_begin_turn(struct node *n)
{
    n->read->short_reads.turn_ns = 0;
}
