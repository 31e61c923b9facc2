/* api_turn.c — the queues of api_turn.h. They poll, because the work that occupies a place can outlast
 * its request. */
#include "api_int.h"

#include <rq/util/text.h>

enum { POLL_MS = 5 };

void api_turn_cancel(struct api_turn *t)
{
    if (!t->queue)
        return;
    list_remove(&t->link);
    if (list_empty(&t->queue->waiting))
        env_timer_disarm(&t->queue->timer);
    t->queue = NULL;
}

static void move_to_end(struct api_turns *q, struct slice database)
{
    struct list moved;

    list_init(&moved);
    for (struct list *l = q->waiting.next, *next; l != &q->waiting; l = next) {
        next = l->next;
        if (slice_equal(LIST_ENTRY(l, struct api_turn, link)->database, database)) {
            list_remove(l);
            list_push_back(&moved, l);
        }
    }
    while (!list_empty(&moved))
        list_push_back(&q->waiting, list_pop_front(&moved));
}

/* Tries to begin the first waiting request. If it begins, the other requests of its database move to
 * the end of the queue. Its name is copied, because begin() may free the request. */
static bool first_begin(struct api_turns *q)
{
    struct api_turn *t = LIST_ENTRY(q->waiting.next, struct api_turn, link);
    char database[WIRE_DATABASE_MAX + 1];

    (void)text_copy(database, sizeof(database), t->database);
    api_turn_cancel(t);
    if (t->begin(t, true)) {
        move_to_end(q, slice_str(database));
        return true;
    }
    t->queue = q;
    list_push_front(&q->waiting, &t->link);
    return false;
}

static struct api_turn *expired_find(struct api_turns *q)
{
    const uint64_t now_ns = env_now_ns(q->env);

    for (struct list *l = q->waiting.next; l != &q->waiting; l = l->next)
        if (LIST_ENTRY(l, struct api_turn, link)->until_ns <= now_ns)
            return LIST_ENTRY(l, struct api_turn, link);
    return NULL;
}

static void timer_fired(struct env_timer *timer)
{
    struct api_turns *q = timer->ctx;

    for (bool begun = true; begun && !list_empty(&q->waiting);)
        begun = first_begin(q);
    /* The search starts again each time, because begin() can change the queue. */
    for (struct api_turn *t = expired_find(q); t; t = expired_find(q)) {
        api_turn_cancel(t);
        const bool ended = t->begin(t, false);
        ASSERT(ended);
    }
    if (!list_empty(&q->waiting))
        env_timer_arm(&q->timer, POLL_MS * ENV_MS_NS);
}

bool api_turn_take(struct api_turns *q, struct api_turn *t)
{
    ASSERT(!t->queue);
    if (list_empty(&q->waiting) && t->begin(t, true))
        return false;
    t->queue = q;
    list_push_back(&q->waiting, &t->link);
    if (!env_timer_armed(&q->timer))
        env_timer_arm(&q->timer, POLL_MS * ENV_MS_NS);
    return true;
}

void api_turns_init(struct api_turns *q, struct env *e)
{
    q->env = e;
    list_init(&q->waiting);
    env_timer_init(&q->timer, e, timer_fired, q);
}
