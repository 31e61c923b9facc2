/* request_read.c — executes reads that do not go through the log, on a pooled read connection in a
 * READ lane.
 *
 *   CLASSIFY       a request of unknown kind: do all its statements only read?
 *   READ ⇄ PAUSED  one job per part, one connection for all parts; db resets it afterwards
 *
 * Both are done in one job if nothing else is necessary in between. A small result is one job and
 * one reply. A larger one pauses with its statement open until the client requests the next part;
 * it keeps the connection, but not the lane. read_long.c limits the number of running reads. The
 * remaining connections of reader_count are for paused reads.
 *
 * A read of a transaction also stays PAUSED after its reply, and keeps the connection with its
 * snapshot. The next read of that transaction takes the connection over.
 *
 * The client's timeout limits the time to wait for a connection. db_timeout, or
 * config.read_timeout_ns, limits the execution; this time starts when the read has a connection
 * (http-api.md §6.9). */
#include "node_int.h"

#include <rq/sql.h>

static struct read_connection *reader_take(struct node *n)
{
    for (uint32_t i = 0; i < n->config.reader_count; i++) {
        if (!n->request.readers[i].busy) {
            n->request.readers[i].busy = true;
            n->request.readers_busy++;
            return &n->request.readers[i];
        }
    }
    UNREACHABLE(); /* the limits of running and paused reads are lower than reader_count */
}

static void reader_give_back(struct request_pending *w)
{
    struct node *n = w->node;

    ASSERT(w->reader && w->reader->busy && !w->in_lane);
    ASSERT(n->request.readers_busy > 0 &&
           n->request.parts_count >= (w->read.hold == HOLD_CONNECTION));
    w->reader->busy = false;
    w->reader->open = w->reader->reader != NULL;
    w->reader->counts = w->reader->run_counts;
    w->reader = NULL;
    w->release = NULL;
    n->request.readers_busy--;
    n->request.parts_count -= w->read.hold == HOLD_CONNECTION;
    w->read.hold = HOLD_NONE;
}

/* ---- in the READ lane ------------------------------------------------------------------------ */

static bool part_full(void *ctx)
{
    const struct request_pending *w = ctx;
    return buf_len(&w->out) >= w->node->config.part_bytes;
}

/* The query has ended, or pauses (rc is DB_MORE). */
static void read_stepped(struct request_pending *w)
{
    const struct node_codec *codec = w->node->config.codec;

    if (w->rc != DB_MORE) {
        codec->sink_finish(w->sink);
    } else if (!codec->sink_pause(w->sink)) {
        db_query_end(w->reader->reader);
        w->rc = 0;
    }
}

/* Within a transaction only the writer changes settings. */
static bool has_own_settings(const struct request_pending *w)
{
    return w->args.f.session.own && w->args.f.step == WIRE_STEP_NONE;
}

static void read_query(struct request_pending *w)
{
    const struct node_codec *codec = w->node->config.codec;
    struct wire_cmd cmd;

    w->rc = wire_cmd_open(w->args.f.payload, false, &cmd);
    if (w->rc)
        return;
    w->sink = codec->sink_new(w->args.f.encode_options, &w->out);
    if (!w->sink) {
        w->rc = ERR_NOMEM;
        return;
    }
    struct db_query q = {
        .payload = w->args.f.payload,
        .user = w->args.f.user,
        .transaction = (cmd.flags & WIRE_CMD_TRANSACTION) != 0,
        .qualify_columns = (w->args.f.encode_options & codec->qualify_columns_option) != 0,
        .describe = (w->args.f.encode_options & codec->describe_option) != 0,
        .session = w->args.f.session,
        .session_after = has_own_settings(w) ? &w->args.f.session : NULL,
        .seen = w->args.f.step ? &w->args.seen : NULL,
        .deadline_ns = w->read.deadline_ns,
        .timeout_text = w->args.f.db_timeout_ns ? NULL : w->node->request.read_timeout_text.text,
        .sink = w->sink,
        .pause = w->args.f.in_parts ? part_full : NULL,
        .pause_ctx = w,
        .canceled = &w->canceled,
    };
    w->rc = db_query_begin(w->reader->reader, &q, &w->why);
    read_stepped(w);
}

static void read_job_ends(struct request_pending *w, uint64_t began_ns)
{
    if (w->reader->reader)
        db_reader_counts(w->reader->reader, &w->reader->run_counts);
    w->read.run_ns += env_now_ns(w->node->env) - began_ns;
}

/* Returns true if the job only classifies the request: it may write, or its level requires an index
 * first. */
static bool is_only_classified(const struct request_pending *w)
{
    bool needs_index =
        w->args.f.step == WIRE_STEP_NONE &&
        (w->args.f.level == WIRE_LEVEL_LINEARIZABLE || w->args.f.level == WIRE_LEVEL_STRONG);

    return w->state == REQUEST_CLASSIFY && (w->class == CLASS_WRITES || needs_index);
}

/* In a transaction such statements are not classified. So one that cannot be prepared fails on the
 * snapshot, and does not count as a write. */
static bool only_selects(const struct request_pending *w)
{
    struct slice sql, statement;
    struct wire_cmd cmd;
    uint32_t params;

    if (wire_cmd_open(w->args.f.payload, false, &cmd))
        return false;
    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (sql_effect_of(statement) != SQL_EFFECT_READS)
                return false;
    return true;
}

static void read_run(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct read_connection *r = w->reader;

    ASSERT(r && w->node->db);
    w->rc = 0;
    w->read.run_started_ns = env_now_ns(w->node->env);
    if (!r->reader)
        w->rc = db_reader_open(w->node->db, &r->reader, &w->why);
    if (w->rc == 0 && w->state == REQUEST_CLASSIFY) {
        bool read_only = w->args.f.step && only_selects(w);
        if (!read_only)
            w->rc = db_classify(r->reader, w->args.f.payload, w->args.f.user, has_own_settings(w),
                                &read_only);
        w->class = read_only ? CLASS_READS : CLASS_WRITES;
    }
    if (w->rc == 0 && w->args.f.kind == WIRE_PAGES)
        request_pages_read(w);
    else if (w->rc == 0 && !is_only_classified(w))
        read_query(w);
    read_job_ends(w, w->read.run_started_ns);
}

static void read_run_on(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);

    ASSERT(w->reader->reader && w->sink);
    uint64_t began_ns = env_now_ns(w->node->env);

    /* One allocation instead of repeated growth. */
    (void)!buf_reserve(&w->out, w->node->config.part_bytes + 1024);
    w->node->config.codec->sink_resume(w->sink);
    w->rc = db_query_resume(w->reader->reader, &w->why);
    read_stepped(w);
    read_job_ends(w, began_ns);
}

static void read_run_end(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    if (w->reader->reader)
        db_query_end(w->reader->reader);
}

/* ---- on the LOOP thread ---------------------------------------------------------------------- */

void request_read_reply(struct request_pending *w)
{
    struct node_answer a = {.rc = w->rc,
                            .outcome = WIRE_OUTCOME_NOT_EXECUTED,
                            .raft_index = w->strong_index,
                            .session = w->args.f.session};

    if (w->rc == 0 && w->out.failed) {
        a.rc = w->out.failed;
        a.reason = a.rc == ERR_TOO_BIG ? "the result is larger than the limit" : NULL;
    } else if (w->rc) {
        a.reason = w->why.text;
    } else {
        a.body = buf_slice(&w->out);
    }
    if (w->strong_index) { /* apply_ns then includes the read */
        request_pending_phases(w, env_now_ns(w->node->env), &a.phases);
    } else {
        a.phases.wait_ns = w->read.run_started_ns - w->submitted_ns;
        a.phases.run_ns = w->read.run_ns;
        histogram_add(&w->node->replication.latency.times.read_wait, a.phases.wait_ns);
        histogram_add(&w->node->replication.latency.times.read_run, a.phases.run_ns);
    }
    request_running_log_slow(w, "read", w->read.run_ns);
    if (a.rc || w->args.f.step == WIRE_STEP_NONE) {
        request_pending_reply(w, &a);
        return;
    }
    a.in_transaction = true;
    a.writes = w->class == CLASS_WRITES;
    a.seen = w->args.seen;
    request_pending_reply_and_keep(w, &a);
}

static void read_ended(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node *n = w->node;

    ASSERT(w->in_lane && w->client == CLIENT_GONE);
    read_long_job_ended(w);
    w->in_lane = false;
    reader_give_back(w);
    request_pending_free(w);
    request_read_start_next(n);
    n->events->job_ended(n);
}

/* Ends a paused query in a job, then frees the request. */
static void request_read_end(struct request_pending *w)
{
    ASSERT(w->reader && !w->in_lane);
    list_remove(&w->link);
    /* May exceed the limit by one: this job is short, and the next reads start later. */
    read_long_job_started(w);
    w->client = CLIENT_GONE;
    w->in_lane = true;
    w->job.run = read_run_end;
    w->job.done = read_ended;
    env_job_submit(w->node->env, ENV_LANE_READ, &w->job);
}

static const char replaced_text[] = "the database was replaced during the query";

/* Connections that are not reserved for running reads and for a health check. */
static uint32_t parts_max(const struct node *n)
{
    return n->config.reader_count - n->config.reader_jobs - n->config.reader_long_jobs - 1;
}

/* The request keeps its connection after the job. Returns false if it has ended instead. */
static bool read_keep(struct request_pending *w)
{
    struct node *n = w->node;

    ASSERT(w->reader && !w->in_lane);
    if (w->client == CLIENT_GONE) {
        request_read_end(w);
    } else if (n->phase != NODE_OPEN) {
        request_pending_fail(w, ERR_CANCELED, "the node is stopping");
    } else if (w->cancel_rc || !database_access_allows(n, USE_READ_PAUSE)) {
        request_pending_fail(w, ERR_CANCELED, replaced_text);
    } else if (w->read.hold != HOLD_CONNECTION && n->request.parts_count >= parts_max(n)) {
        request_pending_fail(w, ERR_FULL,
                             w->args.f.step ? "too many transactions are reading, try again"
                                            : "too many large results are being read, try again");
    } else {
        n->request.parts_count += w->read.hold != HOLD_CONNECTION;
        w->read.hold = HOLD_CONNECTION;
        w->state = REQUEST_PAUSED;
        list_push_back(&n->request.paused, &w->link);
        return true;
    }
    return false;
}

/* The query pauses: sends the output to the requester, which then requests the next part. */
static void read_paused(struct request_pending *w)
{
    struct node_answer a = {
        .more = true, .body = buf_slice(&w->out), .raft_index = w->strong_index};

    if (!read_keep(w))
        return;
    if (!request_pending_part(w, &a))
        return;
    buf_reset(&w->out, 0);
    if (w->client == CLIENT_WAITING)
        request_read_next_part(w);
}

static void read_over(struct request_pending *w)
{
    struct node *n = w->node;

    reader_give_back(w);
    if (w->client == CLIENT_GONE)
        request_pending_free(w);
    else if (w->cancel_rc)
        request_pending_fail(w, w->cancel_rc, w->cancel_text);
    else if (w->rc == 0 && is_only_classified(w))
        n->events->dispatch(w);
    else
        request_read_reply(w);
}

/* Deletes the output and queues the read for a place. */
static void read_again(struct request_pending *w)
{
    ASSERT(w->parts_end_ns == 0);
    reader_give_back(w);
    if (w->sink)
        w->node->config.codec->sink_free(w->sink);
    w->sink = NULL;
    buf_reset(&w->out, 0);
    read_long_wait(w);
}

static void read_done(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node *n = w->node;

    ASSERT(w->in_lane && w->reader);
    read_long_job_ended(w);
    w->in_lane = false;
    bool broken = w->rc == ERR_CORRUPT && n->events->damaged(n, w->why.text);
    if (w->rc == ERR_IO || (w->rc == ERR_CORRUPT && !broken))
        env_halt(n->env, "the database cannot be read: the machine failed");
    if (read_long_yielded(w))
        read_again(w);
    else if (w->rc == DB_MORE)
        read_paused(w);
    else if (w->args.f.step == WIRE_STEP_NONE)
        read_over(w);
    else if (read_keep(w))
        request_read_reply(w);
    request_read_start_next(n);
    n->events->job_ended(n);
}

static void long_timer_fired(struct env_timer *t)
{
    read_long_check(t->ctx);
    request_read_start_next(t->ctx);
}

void request_read_init(struct node *n)
{
    list_init(&n->request.read_queue);
    list_init(&n->request.paused);
    list_init(&n->request.reading.running);
    list_init(&n->request.reading.waiting);
    env_timer_init(&n->request.reading.timer, n->env, long_timer_fired, n);
}

void request_read_start_next(struct node *n)
{
    for (struct request_pending *w; n->phase == NODE_OPEN &&
                                    database_access_allows(n, USE_READ_START) &&
                                    (w = read_long_start_next(n)) != NULL;) {
        bool begins = w->parts_end_ns == 0;
        if (!w->reader) {
            w->reader = reader_take(n);
            w->release = request_read_end;
            wal_limit_hold(w);
            w->read.connected_ns = env_now_ns(n->env);
        }
        if (begins) {
            uint64_t limit_ns =
                w->args.f.db_timeout_ns ? w->args.f.db_timeout_ns : n->config.read_timeout_ns;
            w->read.deadline_ns = limit_ns ? env_now_ns(n->env) + limit_ns : 0;
        }
        if (w->read.queued_ns) {
            n->counters.reader_waits++;
            n->counters.reader_wait_ns += env_now_ns(n->env) - w->read.queued_ns;
            w->read.queued_ns = 0;
        }
        request_pending_clear_timeout(w);
        read_long_job_started(w);
        w->in_lane = true;
        w->job.run = begins ? read_run : read_run_on;
        w->job.done = read_done;
        env_job_submit(n->env, ENV_LANE_READ, &w->job);
    }
}

uint32_t request_read_cancel_older(struct node *n, uint64_t than_ns, const char *why)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n->request.table.cap; i++) {
        struct request_pending *w = n->request.table.slots[i];
        if (!w || w->state == REQUEST_FREE || !w->reader || w->client == CLIENT_GONE ||
            w->replying || w->read.connected_ns >= than_ns)
            continue;
        request_pending_fail(w, ERR_CANCELED, why);
        count++;
    }
    return count;
}

static void read_enqueue(struct request_pending *w)
{
    list_remove(&w->link);
    if (w->args.health)
        list_push_front(&w->node->request.read_queue, &w->link);
    else
        list_push_back(&w->node->request.read_queue, &w->link);
    request_read_start_next(w->node);
}

void request_read_next_part(struct request_pending *w)
{
    ASSERT(w->state == REQUEST_PAUSED && w->reader && w->client == CLIENT_WAITING);
    w->state = REQUEST_READ;
    read_enqueue(w); /* after the other reads: one part per turn */
}

void request_read_start(struct request_pending *w, bool classify)
{
    ASSERT(!w->in_lane);
    w->state = classify ? REQUEST_CLASSIFY : REQUEST_READ;
    if (!database_access_allows(w->node, USE_READ_QUEUE)) {
        request_pending_fail(w, ERR_NOT_READY, "the database of this node is being repaired");
        return;
    }
    request_pending_set_timeout(w, w->until_ns);
    read_enqueue(w);
    if (!w->in_lane) /* all connections are busy */
        w->read.queued_ns = env_now_ns(w->node->env);
}

/* Returns the answered read that keeps the snapshot of a transaction; NULL: none. */
static struct request_pending *snapshot_find(struct node *n, uint64_t transaction)
{
    for (struct list *l = n->request.paused.next; l != &n->request.paused; l = l->next) {
        struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        if (w->args.f.step && w->args.f.transaction == transaction && w->client != CLIENT_GONE)
            return w;
    }
    return NULL;
}

void request_read_step(struct request_pending *w)
{
    struct node *n = w->node;
    bool first = w->args.f.step == WIRE_STEP_SNAPSHOT;
    struct request_pending *last = first ? NULL : snapshot_find(n, w->args.f.transaction);

    ASSERT(w->args.f.step >= WIRE_STEP_SNAPSHOT && !w->reader);
    if (!first && !last) {
        request_pending_abort(w, ERR_ABORTED,
                              "the snapshot of the transaction has ended: it was open for too long "
                              "while others wrote, or the database was replaced");
        return;
    }
    if (last) {
        w->reader = last->reader;
        w->release = request_read_end;
        w->read.hold = HOLD_CONNECTION;
        w->read.wal_bytes = last->read.wal_bytes;
        w->read.connected_ns = last->read.connected_ns;
        last->reader = NULL;
        request_pending_free(last);
    }
    request_read_start(w, !(w->args.f.encode_options & n->config.codec->describe_option));
}

void node_snapshot_release(struct node *n, uint64_t transaction)
{
    struct request_pending *w = snapshot_find(n, transaction);

    if (w)
        request_pending_discard(w);
}

void request_read_close_connections(struct node *n)
{
    ASSERT(n->request.readers_busy == 0);
    db_short_close(n->request.short_reads.conn);
    n->request.short_reads.conn = NULL;
    for (uint32_t i = 0; i < n->config.reader_count; i++) {
        if (n->request.readers[i].reader)
            db_reader_close(n->request.readers[i].reader);
        n->request.readers[i].reader = NULL;
    }
}

/* Returns a paused query: its part is being read, or it is queued for the next one. */
static struct request_pending *paused_find(struct node *n)
{
    if (!list_empty(&n->request.paused))
        return LIST_ENTRY(n->request.paused.next, struct request_pending, link);
    for (struct list *l = n->request.read_queue.next; l != &n->request.read_queue; l = l->next)
        if (LIST_ENTRY(l, struct request_pending, link)->reader)
            return LIST_ENTRY(l, struct request_pending, link);
    return NULL;
}

void request_read_cancel_all(struct node *n, bool running)
{
    /* A reply may end other requests. */
    for (struct request_pending *w; (w = paused_find(n));) {
        list_remove(&w->link);
        request_pending_fail(w, ERR_CANCELED, replaced_text);
    }
    for (uint32_t i = 0; running && i < n->request.table.cap; i++) {
        struct request_pending *w = n->request.table.slots[i];
        if (w && w->in_lane && w->reader && w->client != CLIENT_GONE)
            request_pending_interrupt(w, ERR_CANCELED, replaced_text);
    }
}
