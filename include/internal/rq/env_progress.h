/* env_progress.h — decides when long work reports how far it has come. Short work reports nothing. */
#ifndef RQ_ENV_PROGRESS_H
#define RQ_ENV_PROGRESS_H

#include <rq/env.h>

/* Returns true once in each period. *since_ns: the start of the work or its last report, as a time of
 * env_now_ns; 0: the work starts now. LOOP and run(). */
static inline bool env_progress_is_due(struct env *e, uint64_t *since_ns, uint64_t period_ms)
{
    const uint64_t now_ns = env_now_ns(e);
    const bool is_due = *since_ns != 0 && now_ns - *since_ns >= period_ms * ENV_MS_NS;

    if (is_due || *since_ns == 0)
        *since_ns = now_ns;
    return is_due;
}

#endif
