/* read_short.c — tries the reads of one turn together, on a connection where each has a small
 * limit of work (docs/decisions/0015). A job for each would cost more than a point read itself.
 *
 *   queue ─(end of the turn)─► batch ─┬─ complete ─► reply
 *                                     └─ limit reached, or any error ─► request_read.c
 *
 * If the database is in memory, the batch runs on the LOOP thread. It is one job of the READ lane
 * if it can wait for the disk, or if the connection must be opened first. */
#include "node_int.h"

enum {
    BATCH_MAX = 128,
    LOOP_MS = 2,          /* on the LOOP thread: the remaining reads follow in the next turn */
    TIMEOUT_MIN_MS = 100, /* a shorter db_timeout is checked by request_read.c */
};

static bool output_is_large(void *ctx)
{
    const struct request_pending *w = ctx;
    size_t len = buf_len(&w->out);

    return len >= LIMIT_SHORT_RESULT_BYTES || len >= w->node->config.part_bytes;
}

/* LOOP or READ. Returns the time of its end. */
static uint64_t try_query(struct request_pending *w, struct db_short *conn, uint64_t now_ns)
{
    const struct node_codec *codec = w->node->config.codec;
    const struct db_query q = {
        .payload = w->args.f.payload,
        .user = w->args.f.user,
        .qualify_columns = (w->args.f.encode_options & codec->qualify_columns_option) != 0,
        .sink = conn ? codec->sink_new(w->args.f.encode_options, &w->out) : NULL,
        .pause = output_is_large,
        .pause_ctx = w,
    };

    w->read.short_statements = q.sink ? db_short_query(conn, &q) : 0;
    if (w->read.short_statements)
        codec->sink_finish(q.sink);
    if (q.sink)
        codec->sink_free(q.sink);
    w->read.run_started_ns = now_ns;
    w->read.run_ns = env_now_ns(w->node->env) - now_ns;
    return now_ns + w->read.run_ns;
}

static void tried(struct request_pending *w)
{
    struct node *n = w->node;

    ASSERT(!w->in_lane);
    if (w->client == CLIENT_GONE) {
        request_pending_free(w);
    } else if (w->read.short_statements && database_access_allows(n, USE_READ_QUEUE)) {
        n->counters.short_reads++;
        n->counters.queries.statements += w->read.short_statements;
        request_read_reply(w);
    } else if (n->phase != NODE_OPEN) {
        request_pending_fail(w, ERR_CANCELED, "the node is stopping");
    } else {
        buf_reset(&w->out, 0);
        request_read_start(w, false);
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

static void batch_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.short_reads.job);
    struct read_short *s = &n->request.short_reads;

    if (!db_short_is_current(s->conn)) {
        db_short_close(s->conn);
        s->conn = db_short_open(n->db);
    }
    uint64_t now_ns = env_now_ns(n->env);
    if (s->conn && has_several(&s->batch))
        db_short_batch_begin(s->conn);
    for (struct list *l = s->batch.next; l != &s->batch; l = l->next)
        now_ns = try_query(LIST_ENTRY(l, struct request_pending, link), s->conn, now_ns);
    if (s->conn)
        db_short_batch_end(s->conn);
}

static void batch_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, request.short_reads.job);
    struct read_short *s = &n->request.short_reads;

    ASSERT(n->request.readers_busy > 0);
    for (struct request_pending *w; (w = take(&s->batch));) {
        w->in_lane = false;
        tried(w);
    }
    n->request.readers_busy--;
    if (!list_empty(&s->queue))
        env_turn_schedule(&n->request.turn);
    n->events->job_ended(n);
}

static void batch_submit(struct node *n)
{
    struct read_short *s = &n->request.short_reads;
    struct request_pending *w;

    ASSERT(list_empty(&s->batch));
    for (uint32_t i = 0; i < BATCH_MAX && (w = take(&s->queue)); i++) {
        w->in_lane = true;
        list_push_back(&s->batch, &w->link);
    }
    n->request.readers_busy++;
    env_job_submit(n->env, ENV_LANE_READ, &s->job);
}

static void run_on_loop(struct node *n)
{
    struct read_short *s = &n->request.short_reads;
    uint64_t now_ns = env_now_ns(n->env), end_ns = now_ns + LOOP_MS * ENV_MS_NS;
    struct request_pending *w;
    struct list batch;

    ASSERT(s->conn && !n->config.db.on_disk);
    list_init(&batch);
    if (has_several(&s->queue))
        db_short_batch_begin(s->conn);
    for (uint32_t i = 0; i < BATCH_MAX && now_ns < end_ns && (w = take(&s->queue)); i++) {
        now_ns = try_query(w, s->conn, now_ns);
        list_push_back(&batch, &w->link);
    }
    db_short_batch_end(s->conn);
    while ((w = take(&batch)))
        tried(w);
    if (!list_empty(&s->queue))
        env_turn_schedule(&n->request.turn);
}

void read_short_end_of_turn(struct node *n)
{
    struct read_short *s = &n->request.short_reads;

    if (list_empty(&s->queue) || !list_empty(&s->batch))
        return;
    if (!database_access_allows(n, USE_READ_START)) {
        for (struct request_pending *w; (w = take(&s->queue));)
            request_read_start(w, false);
    } else if (n->config.db.on_disk || !db_short_is_current(s->conn)) {
        batch_submit(n);
    } else {
        run_on_loop(n);
    }
}

void read_short_start(struct request_pending *w)
{
    struct node *n = w->node;
    const struct wire_forward *f = &w->args.f;

    ASSERT(!w->in_lane && !w->reader);
    if (f->kind == WIRE_PAGES && request_pages_start(w)) {
        request_read_reply(w);
        return;
    }
    /* An extension can replace any function or collation, and no limit interrupts its code. */
    if (db_extensions()->count > 0 || f->kind == WIRE_PAGES || n->phase != NODE_OPEN ||
        w->payload->len > LIMIT_SHORT_REQUEST_BYTES || w->args.health ||
        (w->args.f.session.settings & ~(uint32_t)WIRE_SETTING_FOREIGN_KEYS) != 0 ||
        (f->encode_options & n->config.codec->describe_option) ||
        (f->db_timeout_ns && f->db_timeout_ns < TIMEOUT_MIN_MS * ENV_MS_NS)) {
        request_read_start(w, false);
        return;
    }
    if (w->state != REQUEST_SUBMITTED) /* else its timer is still that of the arrival */
        request_pending_set_timeout(w, w->until_ns);
    w->state = REQUEST_READ;
    list_remove(&w->link);
    list_push_back(&n->request.short_reads.queue, &w->link);
    env_turn_schedule(&n->request.turn);
}

void read_short_init(struct node *n)
{
    struct read_short *s = &n->request.short_reads;

    list_init(&s->queue);
    list_init(&s->batch);
    s->job.run = batch_run;
    s->job.done = batch_done;
}
