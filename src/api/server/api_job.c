/* api_job.c — runs the work on a large request in a job, so that the LOOP continues to send
 * heartbeats (internals/runtime.md, "Large requests").
 *
 *   api_job_start ─► waiting ─► in a lane: work() ─► then()
 *                       └──────────┴─ the request is dropped ─► the functions of api_job_release */
#include "api_int.h"
#include <rq/util/prng.h>

enum { RELEASES_MAX = 2 }; /* the operation and the connection */
/* An input of more than so many times loop_decode_bytes can take seconds. It has a queue of its
 * own, so that it does not delay each step of a batch. */
enum { LARGEST_FACTOR = 32 };
static_assert(LIMIT_DECODE_JOBS == 2, "one job runs for each queue");

struct api_job {
    struct env_job job;
    struct api_jobs *queue;
    struct list link; /* in queue->waiting, until it is submitted */
    struct api_conn *conn;
    struct mem_account *memory;
    uint64_t database;       /* a hash of its name */
    api_job_fn *work, *then; /* then NULL: the request was dropped */
    struct {
        void (*run)(void *ctx);
        void *ctx;
    } releases[RELEASES_MAX];
    uint32_t release_count;
    max_align_t state[];
};

static void submit_next(struct api *a, struct api_jobs *q)
{
    if (q->running || list_empty(&q->waiting))
        return;
    struct list *first = list_pop_front(&q->waiting);
    q->running = true;
    /* All threads of READ may wait for a disk. */
    env_job_submit(a->env, ENV_LANE_DATABASES, &LIST_ENTRY(first, struct api_job, link)->job);
}

/* Moves the waiting jobs of a database behind all others, so that databases take turns. */
static void turn_end(struct api_jobs *q, uint64_t database)
{
    struct list own;

    list_init(&own);
    for (struct list *l = q->waiting.next, *next; l != &q->waiting; l = next) {
        next = l->next;
        if (LIST_ENTRY(l, struct api_job, link)->database == database) {
            list_remove(l);
            list_push_back(&own, l);
        }
    }
    while (!list_empty(&own))
        list_push_back(&q->waiting, list_pop_front(&own));
}

static void job_run(struct env_job *job)
{
    struct api_job *j = LIST_ENTRY(job, struct api_job, job);

    const struct mem_scope outer = mem_enter(j->memory, MEM_LIMITED);
    j->work(&j->conn->request, j->state);
    (void)mem_leave(outer);
}

static void job_done(struct env_job *job)
{
    struct api_job *j = LIST_ENTRY(job, struct api_job, job);
    struct api *a = j->conn->api;

    j->conn->job = NULL;
    if (j->then)
        j->then(&j->conn->request, j->state);
    for (uint32_t i = 0; i < j->release_count; i++)
        j->releases[i].run(j->releases[i].ctx);
    j->queue->running = false;
    turn_end(j->queue, j->database);
    submit_next(a, j->queue);
    mem_free(j);
    a->conn_removed(a);
}

bool api_job_start(struct api_request *r, size_t input_bytes, api_job_fn *work, api_job_fn *then,
                   const void *state, size_t state_bytes)
{
    struct api_conn *c = r->conn;
    struct api_job *j = mem_zalloc(sizeof(*j) + state_bytes);

    ASSERT(c->busy);
    ASSERT(!c->job);
    ASSERT(!r->body_open);
    if (!j)
        return false;
    j->job = (struct env_job){.run = job_run, .done = job_done};
    j->conn = c;
    j->memory = api_conn_account(c, NODE_MEMORY_EXECUTION);
    j->database = r->database.len ? prng_hash(0, r->database.data, r->database.len) : 0;
    j->work = work;
    j->then = then;
    memcpy(j->state, state, state_bytes);
    c->job = j;
    const bool is_largest = input_bytes / LARGEST_FACTOR > c->api->limits.loop_decode_bytes;
    j->queue = &c->api->jobs[is_largest ? 1 : 0];
    list_push_back(&j->queue->waiting, &j->link);
    submit_next(c->api, j->queue);
    return true;
}

void api_job_work_now(struct api_request *r, size_t input_bytes, api_job_fn *work, void *state)
{
    /* Small requests are not charged to the memory budget: a COMMIT must not be refused because of
 * the writes that wait for it. The limit of connections bounds their memory. */
    enum { UNCOUNTED_BYTES = 512 };

    if (input_bytes <= UNCOUNTED_BYTES) {
        work(r, state);
        return;
    }
    const struct mem_scope outer = api_conn_input_enter(r->conn);
    work(r, state);
    (void)mem_leave(outer);
}

void api_job_drop(struct api_conn *c)
{
    struct api_job *j = c->job;

    if (!j)
        return;
    if (list_empty(&j->link)) { /* it runs, and job_done frees it */
        j->then = NULL;
    } else {
        list_remove(&j->link);
        mem_free(j);
        c->job = NULL;
    }
}

void api_job_release(struct api_conn *c, void (*release)(void *ctx), void *ctx)
{
    struct api_job *j = c->job;

    if (!j) {
        release(ctx);
        return;
    }
    ASSERT(!j->then);
    ASSERT(j->release_count < RELEASES_MAX);
    j->releases[j->release_count].run = release;
    j->releases[j->release_count++].ctx = ctx;
}
