/* cdc_feed.c — reads the store for waiting readers, with one job at a time in the APPLY lane.
 *
 * A chunk goes to the readers whose position is within it. Readers at the end of the store wait for
 * GATHER_MS, so that they share one read, and many groups share one write to each socket.
 * Each reader adds a millisecond, which limits the number of such writes per second. */
#include "cdc_int.h"

enum { GATHER_MS = 20, GATHER_MS_MAX = 200, RETRY_MS = 1000 };

/* Each reader filters and copies its chunk on the event loop. After so many bytes, the remaining
 * readers wait for the next job. They are then first in the list. */
enum { DISTRIBUTED_BYTES = 8 * 1024 * 1024 };

static void job_run(struct env_job *job)
{
    struct cdc *c = LIST_ENTRY(job, struct cdc, feed.job);
    struct cdc_feed *f = &c->feed;

    ASSERT(!f->reads || f->after < f->applied);
    ASSERT(buf_len(&f->text) == 0);
    c->store.share = f->share;
    if (f->prunes)
        cdc_store_prune(&c->store, f->watermark);
    /* The store has not received the entries of an installed snapshot. */
    f->rc = cdc_store_append(&c->store, f->applied, f->applied, slice_of(NULL, 0));
    if (f->reads && f->after < c->store.last)
        f->rc = cdc_store_read(&c->store, f->after, &f->text, &f->chunk);
    f->run_bytes = cdc_store_bytes(&c->store);
    f->run_last_group = c->store.last_group;
}

static struct cdc_reader *reader_before(struct cdc_feed *f, uint64_t index)
{
    for (struct list *l = f->readers.next; l != &f->readers; l = l->next)
        if (LIST_ENTRY(l, struct cdc_reader, link)->after < index)
            return LIST_ENTRY(l, struct cdc_reader, link);
    return NULL;
}

/* Starts a job for a reader before this index, or for old segments. */
static void job_start(struct cdc *c, uint64_t before)
{
    struct cdc_feed *f = &c->feed;
    const struct cdc_reader *r = reader_before(f, before);

    ASSERT(c->phase == CDC_RUNNING);
    ASSERT(before <= c->applied);
    if (f->busy || (!r && !f->prune_due))
        return;
    f->busy = true;
    f->reads = r != NULL;
    f->after = r ? r->after : 0;
    f->prunes = f->prune_due;
    f->prune_due = false;
    f->applied = c->applied;
    f->watermark = c->watermark;
    f->share = c->share;
    c->owner.submit(c->owner.ctx, &f->job);
}

static void distribute(struct cdc_feed *f)
{
    struct list served; /* a callback may add and remove readers */
    size_t bytes = 0;

    ASSERT(f->chunk.through > f->after);
    list_init(&served);
    for (struct list *l = f->readers.next, *next; l != &f->readers; l = next) {
        if (bytes >= DISTRIBUTED_BYTES)
            break;
        uint64_t after = LIST_ENTRY(l, struct cdc_reader, link)->after;
        next = l->next;
        if (after >= f->after && after < f->chunk.through) {
            list_remove(l);
            list_push_back(&served, l);
            bytes += f->chunk.lines.len;
        }
    }
    for (struct list *l; (l = list_pop_front(&served)) != NULL;) {
        struct cdc_reader *r = LIST_ENTRY(l, struct cdc_reader, link);
        struct cdc_chunk chunk = f->chunk;
        chunk.lines = cdc_lines_after(chunk.lines, r->after);
        r->done(r, &chunk);
    }
}

static void job_done(struct env_job *job)
{
    struct cdc *c = LIST_ENTRY(job, struct cdc, feed.job);
    struct cdc_feed *f = &c->feed;

    ASSERT(f->busy);
    c->file_bytes = f->run_bytes;
    f->last_group = f->run_last_group;
    if (c->phase == CDC_RUNNING && f->reads && f->rc == 0)
        distribute(f);
    buf_reset(&f->text, cdc_keep_bytes(&c->store));
    f->busy = false;
    if (c->phase == CDC_STOPPED) {
        c->owner.job_ended(c->owner.ctx);
    } else if (f->rc) {
        env_warn(c->env, CDC_LOG, "cannot use %s: %s", c->store.dir, err_text_of(f->rc));
        env_timer_arm(&f->timer, RETRY_MS * ENV_MS_NS);
    } else {
        job_start(c, f->due);
        cdc_feed_schedule(c);
    }
}

static void timer_fired(struct env_timer *t)
{
    struct cdc *c = t->ctx;

    c->feed.due = c->applied;
    job_start(c, c->feed.due);
}

void cdc_feed_schedule(struct cdc *c)
{
    struct cdc_feed *f = &c->feed;

    if (c->phase != CDC_RUNNING || env_timer_armed(&f->timer) ||
        (!f->prune_due && !reader_before(f, c->applied)))
        return;
    uint64_t ms = GATHER_MS;
    for (struct list *l = f->readers.next; l != &f->readers && ms < GATHER_MS_MAX; l = l->next)
        ms++;
    env_timer_arm(&f->timer, ms * ENV_MS_NS);
}

void cdc_read(struct cdc *c, struct cdc_reader *r)
{
    ASSERT(list_empty(&r->link));
    list_push_back(&c->feed.readers, &r->link);
    if (c->feed.busy || c->phase != CDC_RUNNING)
        return;
    job_start(c, c->feed.due);
    cdc_feed_schedule(c);
}

void cdc_feed_init(struct cdc *c)
{
    struct cdc_feed *f = &c->feed;

    list_init(&f->readers);
    env_timer_init(&f->timer, c->env, timer_fired, c);
    buf_init(&f->text, CDC_BYTES_MAX + CDC_KEEP_BYTES);
    f->job.run = job_run;
    f->job.done = job_done;
}
