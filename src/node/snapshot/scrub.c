/* scrub.c — reads every page of the stored snapshot in the background, again and again, to find
 * damage while other nodes still have the data.
 *
 * It reads 64 pages per second (256 KB with SQLite's default page size), and pauses for an hour
 * after each pass, because a disk degrades over weeks. Damage is logged and repaired (repair.c). */
#include "node_int.h"

enum { SCRUB_MS = 1000, SCRUB_PAGES = 64, SCRUB_PAUSE_S = 3600 };

static uint64_t pages_of(const struct node *n)
{
    const struct snapshot_metadata *m = snapshot_store_now(n->snapshot.stored.store);
    return (uint64_t)m->set[0].page_count + m->set[1].page_count;
}

static void scrub_run(struct snapshot_task *t)
{
    struct scrub *s = LIST_ENTRY(t, struct scrub, task);
    struct snapshot_store *store = t->node->snapshot.stored.store;
    uint64_t left = pages_of(t->node) > s->at ? pages_of(t->node) - s->at : 0;

    s->count = left < SCRUB_PAGES ? (uint32_t)left : SCRUB_PAGES;
    enum snapshot_set set = s->set;
    uint32_t number = s->number;
    if (s->count)
        t->rc = snapshot_store_scrub(store, &s->set, &s->number, s->count, &t->why);
    if (t->rc == ERR_BUSY) { /* a snapshot is being written: read the same pages next time */
        s->set = set;
        s->number = number;
    }
    /* A page that cannot be read is treated like a changed one. */
    if (t->rc == ERR_IO)
        t->rc = ERR_CORRUPT;
}

static void scrubbed(struct snapshot_task *t)
{
    struct scrub *s = LIST_ENTRY(t, struct scrub, task);
    struct node *n = t->node;
    uint64_t next_ns =
        (n->config.snapshot.scrub_ms ? n->config.snapshot.scrub_ms : SCRUB_MS) * ENV_MS_NS;

    ASSERT(!env_timer_armed(&s->timer));
    if (n->phase != NODE_OPEN)
        return;
    if (t->rc == ERR_CORRUPT) {
        s->damaged++;
        repair_on_damage(n, t->why.text);
    } else if (t->rc == 0) {
        s->at += s->count;
        s->pages += s->count;
    }
    if (s->count < SCRUB_PAGES) {
        s->passes += s->at > 0;
        s->at = 0;
        s->set = SNAPSHOT_MAIN;
        s->number = 1;
        if (!n->config.snapshot.scrub_ms)
            next_ns = SCRUB_PAUSE_S * ENV_S_NS;
    }
    env_timer_arm(&s->timer, next_ns);
}

static void scrub_due(struct env_timer *timer)
{
    struct scrub *s = timer->ctx;
    struct node *n = s->task.node;

    ASSERT(!s->task.queued);
    if (n->phase != NODE_OPEN)
        return;
    if (n->snapshot.repair.active || !database_access_allows(n, USE_SCRUB))
        env_timer_arm(timer, ENV_S_NS);
    else
        snapshot_tasks_submit(n, &s->task, ENV_LANE_READ, scrub_run, scrubbed);
}

void scrub_start(struct node *n)
{
    struct scrub *s = &n->snapshot.scrub;

    ASSERT(!s->task.node);
    s->task.node = n;
    s->set = SNAPSHOT_MAIN;
    s->number = 1;
    env_timer_init(&s->timer, n->env, scrub_due, s);
    env_timer_arm(&s->timer,
                  (n->config.snapshot.scrub_ms ? n->config.snapshot.scrub_ms : SCRUB_MS) *
                      ENV_MS_NS);
}

void scrub_stop(struct node *n)
{
    if (n->snapshot.scrub.task.node)
        env_timer_disarm(&n->snapshot.scrub.timer);
}
