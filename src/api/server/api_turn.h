/* api_turn.h — requests that wait for something of which a node runs only a few at a time. The
 * databases take turns, and the requests of one database keep their order. A connection has one
 * request, which bounds a queue. LOOP thread. */
#ifndef RQ_API_TURN_H
#define RQ_API_TURN_H

#include <rq/env.h>
#include <rq/util/list.h>

struct api_turns {
    struct env *env;
    struct list waiting;
    struct env_timer timer; /* armed while requests wait */
};

struct api_turn {          /* zeroed at first; then the caller sets the first three fields */
    struct slice database; /* borrowed */
    /* From this time (env_now_ns) on, begin() is called without may_wait. */
    uint64_t until_ns;
    /* Returns false if it must wait, which it may only with may_wait. Otherwise it has begun or
     * has responded, and may have freed t. */
    bool (*begin)(struct api_turn *t, bool may_wait);
    struct api_turns *queue; /* NULL: it does not wait */
    struct list link;
};

void api_turns_init(struct api_turns *q, struct env *e);
/* Calls t->begin now or later, until it returns true. Returns true if t waits. */
bool api_turn_take(struct api_turns *q, struct api_turn *t);
void api_turn_cancel(struct api_turn *t); /* also if it does not wait */

#endif
