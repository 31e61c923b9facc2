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
 * (reference/http-api.md, "db_timeout"). */
#include "read_module_int.h"

#include <rq/sql.h>

static struct read_connection *reader_take(struct database *d)
{
    for (uint32_t i = 0; i < d->node->config.reader_count; i++) {
        if (!d->read->readers[i].busy) {
            d->read->readers[i].busy = true;
            database_gate_enter(d, USER_READER);
            return &d->read->readers[i];
        }
    }
    UNREACHABLE(); /* the limits of running and paused reads are lower than reader_count */
}

static void reader_give_back(struct request_pending *req)
{
    struct database *d = req->database;

    ASSERT(req->reader && req->reader->busy && !req->in_lane);
    ASSERT(d->node->read->parts_count >= req->read.keeps_connection);
    req->reader->busy = false;
    req->reader->open = req->reader->reader != NULL;
    req->reader->counts = req->reader->run_counts;
    req->reader = NULL;
    req->release = NULL;
    database_gate_leave(d, USER_READER);
    if (req->read.keeps_connection) {
        d->read->parts_count--;
        d->node->read->parts_count--;
    }
    req->read.keeps_connection = false;
}

/* ---- in the READ lane ------------------------------------------------------------------------ */

static bool part_full(void *ctx)
{
    const struct request_pending *req = ctx;
    return buf_len(&req->out) >= req->node->config.part_bytes;
}

/* The query has ended, or pauses (rc is DB_MORE). */
static void read_stepped(struct request_pending *req)
{
    const struct node_codec *codec = req->node->config.codec;

    if (req->rc != DB_MORE) {
        codec->sink_finish(req->sink);
    } else if (!codec->sink_pause(req->sink)) {
        db_query_end(req->reader->reader);
        req->rc = 0;
    }
}

/* Within a transaction only the writer changes settings. */
static bool has_own_settings(const struct request_pending *req)
{
    return req->args.f.session.own && req->args.f.step == WIRE_STEP_NONE;
}

/* Returns the error for a query that reaches its deadline; NULL: the client has set db_timeout, and
 * gets the usual text. */
static const char *timeout_text(const struct request_pending *req)
{
    if (req->quota.limits_time)
        return "query " QUOTA_TIMEOUT_TEXT;
    if (req->args.f.db_timeout_ns)
        return NULL;
    return req->node->read->timeout_text.text;
}

static void read_query(struct request_pending *req)
{
    const struct node_codec *codec = req->node->config.codec;
    struct wire_cmd cmd;

    ASSERT(!req->sink && req->reader->reader);
    req->rc = wire_cmd_open(req->args.f.payload, false, &cmd);
    if (req->rc)
        return;
    req->sink = codec->sink_new(req->args.f.encode_options, &req->out);
    if (!req->sink) {
        req->rc = ERR_NOMEM;
        return;
    }
    struct db_recording step = {.replay = req->args.f.replay,
                                .snapshot_wall_ns = req->args.snapshot_wall_ns};
    buf_init(&step.receipt, LIMIT_RECORD_BYTES);
    struct db_query q = {
        .payload = req->args.f.payload,
        .user = req->args.f.user,
        .privileges = req->args.f.privileges,
        .transaction = (cmd.flags & WIRE_CMD_TRANSACTION) != 0,
        .qualify_columns = (req->args.f.encode_options & codec->qualify_columns_option) != 0,
        .describe = (req->args.f.encode_options & codec->describe_option) != 0,
        .on_first_reader = req->reader == &req->database->read->readers[0],
        .session = req->args.f.session,
        .session_after = has_own_settings(req) ? &req->args.f.session : NULL,
        .step = req->args.f.step ? &step : NULL,
        .deadline_ns = req->read.deadline_ns,
        .timeout_text = timeout_text(req),
        .sink = req->sink,
        .pause = req->args.f.in_parts ? part_full : NULL,
        .pause_ctx = req,
        .canceled = &req->canceled,
        .disk_waits = &req->read.disk_waits,
        .calls = request_calls(req),
    };
    db_calls_reset(q.calls); /* of an attempt that had to give up its place */
    req->rc = db_query_begin(req->reader->reader, &q, &req->why);
    read_stepped(req);
    req->read.receipt_bytes = request_pending_append_receipt(req, &step.receipt);
    buf_fini(&step.receipt);
}

static void job_statistics_update(struct request_pending *req, uint64_t began_ns)
{
    if (req->reader->reader)
        db_reader_counts(req->reader->reader, &req->reader->run_counts);
    req->read.run_ns += env_now_ns(req->node->env) - began_ns;
}

/* Returns true if the job only classifies the request: it may write, or its level requires an index
 * first. */
static bool is_only_classified(const struct request_pending *req)
{
    bool needs_index =
        req->args.f.step == WIRE_STEP_NONE &&
        (req->args.f.level == WIRE_LEVEL_LINEARIZABLE || req->args.f.level == WIRE_LEVEL_STRONG);

    return req->state == REQUEST_CLASSIFY && (req->class == CLASS_WRITES || needs_index);
}

/* Returns true if the text alone shows that all statements only read. In a transaction such
 * statements are not prepared for classification. So a SELECT that cannot be prepared fails on the
 * snapshot, and does not count as a write. */
static bool only_selects(const struct request_pending *req)
{
    struct slice sql, statement;
    struct wire_cmd cmd;
    uint32_t params;

    if (wire_cmd_open(req->args.f.payload, false, &cmd))
        return false;
    while (wire_cmd_next(&cmd, &sql, &params) == 0)
        while (sql_split_next(&sql, &statement))
            if (sql_effect_of(statement) != SQL_EFFECT_READS)
                return false;
    return true;
}

static int read_classify(struct request_pending *req, bool *read_only)
{
    const struct db_query q = {
        .payload = req->args.f.payload,
        .user = req->args.f.user,
        .session_after = has_own_settings(req) ? &req->args.f.session : NULL,
        .deadline_ns = req->read.deadline_ns,
        .canceled = &req->canceled,
    };

    return db_classify(req->reader->reader, &q, read_only);
}

static void read_run(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct read_connection *r = req->reader;
    const struct mem_scope outer = mem_enter(req->database->memory, MEM_LIMITED);

    ASSERT(r && req->database->db);
    req->rc = 0;
    req->read.run_started_ns = env_now_ns(req->node->env);
    if (!r->reader)
        req->rc = db_reader_open(req->database->db, &r->reader, &req->why);
    if (req->rc == 0 && req->state == REQUEST_CLASSIFY) {
        bool read_only = req->args.f.step && only_selects(req);
        if (!read_only)
            req->rc = read_classify(req, &read_only);
        req->class = read_only ? CLASS_READS : CLASS_WRITES;
    }
    if (req->rc == 0 && req->args.f.kind == WIRE_PAGES)
        request_pages_read(req, req->reader->reader);
    else if (req->rc == 0 && !is_only_classified(req))
        read_query(req);
    request_memory_leave(req, outer);
    job_statistics_update(req, req->read.run_started_ns);
}

static void next_part_run(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);

    ASSERT(req->reader->reader && req->sink);
    if (buf_len(&req->out) > 0) /* the rest of a divided part is next */
        return;
    uint64_t began_ns = env_now_ns(req->node->env);
    const struct mem_scope outer = mem_enter(req->database->memory, MEM_COUNTED);

    /* One allocation instead of repeated growth. */
    (void)!buf_reserve(&req->out, req->node->config.part_bytes + 1024);
    req->node->config.codec->sink_resume(req->sink);
    req->rc = db_query_resume(req->reader->reader, &req->why);
    read_stepped(req);
    request_memory_leave(req, outer);
    job_statistics_update(req, began_ns);
}

static void read_run_end(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    if (req->reader->reader)
        db_query_end(req->reader->reader);
}

/* ---- on the LOOP thread ---------------------------------------------------------------------- */

void request_read_reply(struct request_pending *req)
{
    struct node_answer a = {.rc = req->rc,
                            .outcome = WIRE_OUTCOME_NOT_EXECUTED,
                            .raft_index = req->strong_index,
                            .session = req->args.f.session};

    ASSERT(!req->in_lane && req->rc != DB_MORE);
    if (req->rc == 0 && req->out.failed) {
        a.rc = req->out.failed;
        a.reason = a.rc == ERR_TOO_BIG ? "the result is larger than the limit" : NULL;
    } else if (req->rc) {
        a.reason = req->why.text;
    } else {
        a.body = buf_slice(&req->out);
    }
    if (req->strong_index) { /* apply_ns then includes the read */
        request_pending_phases(req, env_now_ns(req->node->env), &a.phases);
    } else {
        a.phases.wait_ns = req->read.run_started_ns - req->submitted_ns;
        a.phases.run_ns = req->read.run_ns;
        histogram_add(&latency_times(req->node)->read_wait, a.phases.wait_ns);
        histogram_add(&latency_times(req->node)->read_run, a.phases.run_ns);
    }
    if (a.rc || req->args.f.step == WIRE_STEP_NONE) {
        request_pending_reply(req, &a);
        return;
    }
    a.in_transaction = true;
    a.writes = req->class == CLASS_WRITES;
    a.receipt_bytes = req->read.receipt_bytes;
    request_pending_reply_and_keep(req, &a);
}

static void read_ended(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct database *d = req->database;

    ASSERT(req->in_lane && req->client == CLIENT_GONE);
    read_long_job_ended(req);
    req->in_lane = false;
    reader_give_back(req);
    request_pending_free(req);
    request_read_start_next(d->node);
    d->events->database_job_ended(d);
}

/* Ends a paused query in a job, then frees the request. */
static void request_read_end(struct request_pending *req)
{
    ASSERT(req->reader && !req->in_lane);
    list_remove(&req->link);
    /* May exceed the limit by one: this job is short, and the next reads start later. */
    read_long_job_started(req);
    req->client = CLIENT_GONE;
    req->in_lane = true;
    req->job.run = read_run_end;
    req->job.done = read_ended;
    env_job_submit(req->node->env, ENV_LANE_READ, &req->job);
}

static const char replaced_text[] = "the database was replaced during the query";

/* Connections that are not reserved for running reads and for a health check. */
static uint32_t parts_max(const struct node *n)
{
    return n->config.reader_count - n->config.reader_jobs - n->config.reader_long_jobs - 1;
}

/* The request keeps its connection after the job. Returns false if it has ended instead. */
static bool read_keep(struct request_pending *req)
{
    struct database *d = req->database;

    ASSERT(req->reader && !req->in_lane);
    if (req->client == CLIENT_GONE) {
        request_read_end(req);
    } else if (d->phase != NODE_OPEN) {
        request_pending_fail(req, ERR_CANCELED, "the node is stopping");
    } else if (req->cancel_rc || !database_access_allows(d, USE_READ_PAUSE)) {
        request_pending_fail(req, ERR_CANCELED, replaced_text);
    } else if (!req->read.keeps_connection &&
               !request_quota_has_share(d->node, d->read->parts_count, d->node->read->parts_count,
                                        parts_max(d->node))) {
        request_pending_fail(req, ERR_FULL,
                             req->args.f.step
                                 ? "too many transactions are reading (-db-max-ro-conns), try again"
                                 : "too many large results are being read, try again");
    } else {
        if (!req->read.keeps_connection) {
            d->read->parts_count++;
            d->node->read->parts_count++;
        }
        req->read.keeps_connection = true;
        req->state = REQUEST_PAUSED;
        list_push_back(&d->node->read->paused, &req->link);
        return true;
    }
    return false;
}

/* Returns the bytes to send next. A part ends after a row, which can have many megabytes. Copying
 * that to a connection at once would delay all other work of the LOOP. */
static struct slice next_piece(const struct request_pending *req)
{
    const size_t max = 2 * (size_t)req->node->config.part_bytes;
    struct slice piece = buf_slice(&req->out);

    if (req->args.divides_parts && piece.len > max)
        piece.len = max;
    return piece;
}

/* Removes the piece that was sent. The rest must again begin with the byte for its kind. */
static void piece_remove(struct buf *out, size_t len)
{
    if (len == buf_len(out)) {
        buf_reset(out, 0);
        return;
    }
    const uint8_t kind = out->data[out->start];
    buf_consume(out, len - 1);
    out->data[out->start] = kind;
}

/* The query pauses: sends the output to the requester, which then requests the next part. */
static void read_paused(struct request_pending *req)
{
    struct node_answer a = {.more = true, .body = next_piece(req), .raft_index = req->strong_index};

    ASSERT(req->args.f.in_parts);
    if (!read_keep(req))
        return;
    if (!request_pending_part(req, &a))
        return;
    piece_remove(&req->out, a.body.len);
    if (req->client == CLIENT_WAITING)
        request_read_next_part(req);
}

static void read_over(struct request_pending *req)
{
    struct node *n = req->node;

    reader_give_back(req);
    if (req->client == CLIENT_GONE)
        request_pending_free(req);
    else if (req->cancel_rc)
        request_pending_fail(req, req->cancel_rc, req->cancel_text);
    else if (req->rc == 0 && is_only_classified(req))
        n->events->dispatch(req);
    else
        request_read_reply(req);
}

/* Deletes the output and queues the read for a place. */
static void read_again(struct request_pending *req)
{
    ASSERT(req->args.f.step == WIRE_STEP_NONE);
    ASSERT(req->parts_end_ns == 0);
    reader_give_back(req);
    if (req->sink)
        req->node->config.codec->sink_free(req->sink);
    req->sink = NULL;
    buf_reset(&req->out, 0);
    read_long_wait(req);
}

static void read_done(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct database *d = req->database;

    ASSERT(req->in_lane && req->reader);
    cpu_share_job_ended(&req->read.cpu);
    read_long_job_ended(req);
    req->in_lane = false;
    if (req->read.awaits_overrun && req->client == CLIENT_WAITING)
        request_pending_clear_timeout(req);
    req->read.awaits_overrun = false;
    bool will_be_repaired = req->rc == ERR_CORRUPT && d->events->damaged(d, req->why.text);
    if (req->rc == ERR_IO || (req->rc == ERR_CORRUPT && !will_be_repaired))
        env_halt(d->env, "the database cannot be read: the machine failed");
    if (read_long_yielded(req))
        read_again(req);
    else if (req->rc == DB_MORE)
        read_paused(req);
    else if (req->args.f.step == WIRE_STEP_NONE)
        read_over(req);
    else if (read_keep(req))
        request_read_reply(req);
    request_read_start_next(d->node);
    d->events->database_job_ended(d);
}

static void long_timer_fired(struct env_timer *t)
{
    read_long_check(t->ctx);
    request_read_start_next(t->ctx);
}

void request_read_init(struct node *n)
{
    change_watch_init(n);
    list_init(&n->read->short_reads.waiting);
    list_init(&n->read->places.turns);
    list_init(&n->read->paused);
    list_init(&n->read->places.running);
    list_init(&n->read->places.waiting);
    env_timer_init(&n->read->places.timer, n->env, long_timer_fired, n);
}

/* SQLite cannot interrupt a statement within one long function call. This timer answers the client
 * soon after the deadline, even if the job still runs. */
static void overrun_timeout_set(struct request_pending *req)
{
    enum { OVERRUN_MS = 1000 };
    const uint64_t at_ns = req->read.deadline_ns + OVERRUN_MS * ENV_MS_NS;

    /* A request has one timer, so the earlier timeout of a forwarded request must stay. */
    req->read.awaits_overrun = !req->args.forwarded || at_ns < req->until_ns;
    if (req->read.awaits_overrun)
        request_pending_set_timeout(req, at_ns);
}

void request_read_start_next(struct node *n)
{
    while (n->phase == NODE_OPEN) {
        struct request_pending *req = read_long_start_next(n);
        if (!req)
            return;
        bool begins = req->parts_end_ns == 0;
        if (!database_access_allows(req->database, USE_READ_START)) {
            list_push_back(&req->database->read->blocked, &req->link);
            continue;
        }
        if (!req->reader) {
            req->reader = reader_take(req->database);
            req->release = request_read_end;
        }
        if (begins)
            req->read.deadline_ns = request_quota_deadline(req, n->config.read_timeout_ns);
        if (req->read.queued_ns) {
            n->counters.reader_waits++;
            n->counters.reader_wait_ns += env_now_ns(n->env) - req->read.queued_ns;
            req->read.queued_ns = 0;
        }
        request_pending_clear_timeout(req);
        if (begins && req->quota.limits_time)
            overrun_timeout_set(req);
        read_long_job_started(req);
        req->in_lane = true;
        req->job.run = begins ? read_run : next_part_run;
        req->job.done = read_done;
        env_job_submit(n->env, ENV_LANE_READ, &req->job);
        cpu_share_job_started(&req->read.cpu, req->database, &req->job);
    }
}

void request_read_resume(struct database *d)
{
    for (struct list *l; (l = list_pop_front(&d->read->blocked));) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (req->read.place == PLACE_LONG)
            list_push_back(&d->node->read->places.waiting, l);
        else
            read_long_enqueue(req);
    }
    request_read_start_next(d->node);
}

static void read_enqueue(struct request_pending *req)
{
    list_remove(&req->link);
    read_long_enqueue(req);
    request_read_start_next(req->node);
}

void request_read_next_part(struct request_pending *req)
{
    ASSERT(req->state == REQUEST_PAUSED && req->reader && req->client == CLIENT_WAITING);
    req->state = REQUEST_READ;
    read_enqueue(req); /* after the other reads: one part per turn */
}

void request_read_start(struct request_pending *req, bool classify)
{
    ASSERT(!req->in_lane);
    req->state = classify ? REQUEST_CLASSIFY : REQUEST_READ;
    if (!database_access_allows(req->database, USE_READ_QUEUE)) {
        request_pending_fail(req, ERR_NOT_READY,
                             req->database->is_pooled
                                 ? DATABASE_DAMAGED_TEXT
                                 : "the database of this node is being repaired");
        return;
    }
    request_pending_set_timeout(req, req->until_ns);
    read_enqueue(req);
    if (!req->in_lane) /* all connections are busy */
        req->read.queued_ns = env_now_ns(req->node->env);
}

/* Returns the answered read that keeps the snapshot of a transaction; NULL: none. */
static struct request_pending *snapshot_find(struct node *n, uint64_t transaction)
{
    for (struct list *l = n->read->paused.next; l != &n->read->paused; l = l->next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        if (req->args.f.step && req->args.f.transaction == transaction &&
            req->client != CLIENT_GONE)
            return req;
    }
    return NULL;
}

void request_read_step(struct request_pending *req)
{
    struct node *n = req->node;
    bool first = req->args.f.step == WIRE_STEP_SNAPSHOT;
    struct request_pending *last = first ? NULL : snapshot_find(n, req->args.f.transaction);

    ASSERT(req->args.f.step >= WIRE_STEP_SNAPSHOT && !req->reader);
    if (!first && (!last || last->database != req->database)) {
        request_pending_abort(req, ERR_ABORTED,
                              "the snapshot of the transaction has ended: it was open for too long "
                              "while others wrote, or the database was replaced");
        return;
    }
    if (last) { /* take over the connection of the transaction's previous read */
        req->reader = last->reader;
        req->release = request_read_end;
        req->read.keeps_connection = true;
        last->reader = NULL;
        request_pending_free(last);
    }
    request_read_start(req, !(req->args.f.encode_options & n->config.codec->describe_option));
}

void node_snapshot_release(struct node *n, uint64_t transaction)
{
    struct request_pending *req = snapshot_find(n, transaction);

    if (req)
        request_pending_discard(req);
}

bool request_read_end_snapshots(struct database *d)
{
    const struct list *paused = &d->node->read->paused;
    bool found = false;

    for (struct list *l = paused->next, *next; l != paused; l = next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        next = l->next;
        if (req->database == d && req->args.f.step) {
            found = true;
            request_pending_discard(req);
        }
    }
    return found;
}

void request_read_close_connections(struct database *d)
{
    ASSERT(!database_gate_has(d, USER_READER));
    db_short_close(d->read->short_reads.conn);
    d->read->short_reads.conn = NULL;
    for (uint32_t i = 0; i < d->node->config.reader_count; i++) {
        if (d->read->readers[i].reader)
            db_reader_close(d->read->readers[i].reader);
        d->read->readers[i].reader = NULL;
    }
}

/* Returns a paused query or backup: its part is being read, or it is queued for the next one. */
static struct request_pending *paused_find(struct database *d)
{
    struct list *const queues[] = {&d->node->read->paused, &d->read->read_queue, &d->read->blocked};

    for (size_t i = 0; i < sizeof(queues) / sizeof(queues[0]); i++) {
        for (struct list *l = queues[i]->next; l != queues[i]; l = l->next) {
            struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
            if (req->database == d && (req->reader || req->backup))
                return req;
        }
    }
    return NULL;
}

void request_read_cancel_all(struct database *d, bool running)
{
    /* A reply may end other requests. */
    for (struct request_pending *req; (req = paused_find(d));) {
        list_remove(&req->link);
        request_pending_fail(req, ERR_CANCELED, replaced_text);
    }
    if (!running)
        return;
    EACH_REQUEST (d->node, req)
        if (req->in_lane && req->database == d && req->reader && req->client != CLIENT_GONE)
            request_pending_interrupt(req, ERR_CANCELED, replaced_text);
}

/* A busy connection belongs to its job. */
void request_read_free_caches(struct database *d)
{
    if (d->phase != NODE_OPEN || !database_access_allows(d, USE_READ_START))
        return;
    for (uint32_t i = 0; i < d->node->config.reader_count; i++)
        if (!d->read->readers[i].busy && d->read->readers[i].reader)
            db_reader_shrink(d->read->readers[i].reader);
}
