/* search.c — the waits of a node that looks for its cluster. */
#include "search.h"

#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

bool search_may_create(const struct search *s)
{
    return s->config->owner.may_create(s->config->owner.ctx);
}

int search_create_cluster(struct search *s, const struct wire_conf *initial_members)
{
    s->node = s->config->owner.create_cluster(s->config->owner.ctx, initial_members);
    return s->node ? 0 : ERR_CANCELED;
}

/* ---- waits ----------------------------------------------------------------------------------- */

static int watch_check(struct watch *w, uint64_t now_ns)
{
    if (!w)
        return 0;
    if (!w->has_ended && now_ns >= w->due_ns) {
        w->due_ns = now_ns + w->interval_ns;
        w->has_ended = w->is_over(w->ctx);
    }
    return w->has_ended ? ERR_CANCELED : 0;
}

int search_sleep(const struct search *s, struct watch *w, uint64_t ns)
{
    uint64_t now_ns = env_now_ns(s->env);
    const uint64_t end_ns = now_ns + ns;

    do {
        TRY(watch_check(w, now_ns));
        TRY(env_proc_sleep(s->proc, min_u64(end_ns, w ? w->due_ns : ENV_NEVER) - now_ns));
        now_ns = env_now_ns(s->env);
    } while (now_ns < end_ns);
    return 0;
}

int search_await(const struct search *s, struct watch *w, const bool *flag)
{
    while (!*flag) {
        TRY(watch_check(w, env_now_ns(s->env)));
        if (env_proc_wait(s->proc, w ? w->due_ns : ENV_NEVER) == ERR_CANCELED)
            return ERR_CANCELED;
    }
    return 0;
}

/* ---- replies --------------------------------------------------------------------------------- */

struct reply {
    const struct search *search; /* NULL: nobody waits any more, so reply_arrived frees it */
    bool has_arrived;
    int rc;
    struct err_text why;
};

struct reply *reply_create(const struct search *s)
{
    struct reply *r = mem_zalloc(sizeof(*r));

    if (r)
        r->search = s;
    return r;
}

void reply_arrived(void *reply, int rc, const char *why)
{
    struct reply *r = reply;

    if (!r->search) {
        mem_free(r);
        return;
    }
    r->has_arrived = true;
    /* Another node that stops must not look like the stop of this one. */
    r->rc = err_set(&r->why, rc == ERR_CANCELED ? ERR_REFUSED : rc, "%s",
                    text_or(why, err_text_of(rc)));
    env_proc_wake(r->search->proc);
}

int reply_await(struct reply *r, struct watch *w, struct err_text *why)
{
    int rc = search_await(r->search, w, &r->has_arrived);

    if (rc == 0)
        rc = err_set(why, r->rc, "%s", r->why.text);
    if (r->has_arrived)
        mem_free(r);
    else
        r->search = NULL;
    return rc;
}
