/* request_tentative.c — executes statements of transactions that a client has open
 * (docs/decisions/0014). Each runs on the database of this node, in one job on the writer's
 * connection, and is rolled back. No lock or transaction stays open between two of them.
 *
 *   dispatch ─► queue ─► the writer is free ─► job: db_tentative ─► reply
 *
 * They alternate with batches of committed entries, and with writes that are executed before they
 * are proposed. */
#include "node_int.h"

static void tentative_run(struct env_job *job)
{
    struct request_tentative *t = LIST_ENTRY(job, struct request_tentative, job);

    t->rc = db_tentative(t->db, &t->entry, &t->result, &t->why);
    t->running->node->config.codec->sink_finish(t->running->sink);
}

static void answer(struct node *n, struct request_pending *w)
{
    const struct request_tentative *t = &n->request.tentative;
    struct node_answer a = {.rc = t->rc, .text = t->rc ? t->why.text : NULL};

    if (t->rc == ERR_TIMEOUT || t->rc == ERR_NOMEM || t->rc == ERR_INVALID)
        a.rc = ERR_SQL;
    if (t->rc == 0 && w->out.failed) {
        a.rc = w->out.failed;
        a.text = "the result is larger than the limit";
    } else if (t->rc == 0) {
        a.body = buf_slice(&w->out);
        a.tentative = t->result;
    }
    if (w->abandoned)
        request_pending_free(w);
    else
        request_pending_reply(w, &a);
}

static void tentative_done(struct env_job *job)
{
    struct request_tentative *t = LIST_ENTRY(job, struct request_tentative, job);
    struct node *n = LIST_ENTRY(t, struct node, request.tentative);
    struct request_pending *w = t->running;

    if (t->rc == ERR_IO || (t->rc == ERR_CORRUPT && !n->events->damaged(n, t->why.text))) {
        env_log(n->env, "store", "%s", t->why.text);
        env_halt(n->env, "a statement could not be executed because the machine failed");
    }
    t->running = NULL;
    t->yields = true;
    w->in_lane = false;
    answer(n, w);
    n->request.apply.busy = false;
    log_apply_start_next(n);
    if (n->phase == NODE_OPEN)
        env_turn_schedule(&n->request.turn); /* writes may wait for the writer */
    n->events->job_ended(n);
}

static bool writer_is_free(const struct node *n)
{
    return n->phase == NODE_OPEN && !n->request.apply.busy && n->request.apply.count == 0 &&
           !n->request.apply.paused && database_access_allows(n, USE_WRITER);
}

bool request_tentative_start_next(struct node *n)
{
    struct request_tentative *t = &n->request.tentative;

    if (list_empty(&t->queue) || t->stopping || !writer_is_free(n))
        return false;
    struct request_pending *w = LIST_ENTRY(list_pop_front(&t->queue), struct request_pending, link);
    struct log_entry *e = w->payload;
    w->sink = n->config.codec->sink_new(w->options.encode, &w->out);
    if (!w->sink) {
        request_pending_fail(w, ERR_NOMEM, NULL);
        return false;
    }
    if (n->config.db.foreign_keys)
        wire_cmd_stamp_foreign_keys(e->payload, n->replication.start_index);
    wire_cmd_seal(e->payload, e->len, 0, 0);
    t->db = n->db;
    t->running = w;
    t->entry = (struct db_entry){.payload = slice_of(e->payload, e->len),
                                 .sink = w->sink,
                                 .limit = request_pending_db_limit(w)};
    if (w->options.encode & n->config.codec->describe_option)
        t->entry.sink_flags |= DB_DESCRIBE;
    if (w->options.encode & n->config.codec->qualify_columns_option)
        t->entry.sink_flags |= DB_QUALIFY_COLUMNS;
    w->in_lane = true;
    request_pending_clear_timeout(w);
    n->request.apply.busy = true;
    n->request.apply.started_ns = env_now_ns(n->env);
    env_job_submit(n->env, ENV_LANE_APPLY, &t->job);
    return true;
}

bool request_tentative_before_apply(struct node *n)
{
    struct request_tentative *t = &n->request.tentative;

    if (!t->yields)
        return request_tentative_start_next(n);
    t->yields = false;
    return false;
}

void request_tentative_start(struct request_pending *w)
{
    struct node *n = w->node;

    if (!database_access_allows(n, USE_READ_QUEUE)) {
        request_pending_fail(w, ERR_NOT_READY, "the database of this node is being repaired");
        return;
    }
    w->state = REQUEST_TENTATIVE;
    list_remove(&w->link);
    list_push_back(&n->request.tentative.queue, &w->link);
    request_pending_set_timeout(w, w->until_ns);
    env_turn_schedule(&n->request.turn);
}

void request_tentative_stop(struct node *n)
{
    n->request.tentative.stopping = true;
    if (n->request.tentative.running)
        atomic_store_explicit(&n->request.tentative.running->canceled, true, memory_order_relaxed);
}

void request_tentative_init(struct node *n)
{
    list_init(&n->request.tentative.queue);
    n->request.tentative.job.run = tentative_run;
    n->request.tentative.job.done = tentative_done;
}
