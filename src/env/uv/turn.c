/* turn.c — end-of-turn hooks and deferred work. round.c defines when turns end.
 *
 * A hook runs at the end of the turn that scheduled it. If a hook schedules a hook, that one runs
 * at the end of the next turn. Deferred work moves to `ripe` at the end of its turn, and runs at
 * the start of a later loop iteration. */
#include "env_uv_int.h"

thread_local const struct uv_env *uv_env_of_loop_thread; /* allowed global: one for each thread */

void uv_env_turn_end(struct uv_env *u)
{
    struct env_turn *t;

    ASSERT(u->hooks_running == NULL);
    u->hooks_running = u->hooks_head;
    u->hooks_head = NULL;
    u->hooks_tail = NULL;
    while ((t = u->hooks_running) != NULL) {
        u->hooks_running = t->next;
        t->next = NULL;
        t->scheduled = false;
        UV_ENV_CALL(u, t, .turn = t->run);
    }
    while (!list_empty(&u->deferred))
        list_push_back(&u->ripe, list_pop_front(&u->deferred));
    u->turn++;
}

void uv_env_ripe_run(struct uv_env *u)
{
    struct list now;
    struct list *item;

    list_init(&now);
    while ((item = list_pop_front(&u->ripe)) != NULL)
        list_push_back(&now, item);
    while ((item = list_pop_front(&now)) != NULL) { /* an item may unlink other items */
        struct uv_deferred *d = LIST_ENTRY(item, struct uv_deferred, link);
        d->run(d);
    }
}

void uv_env_turn_init(struct uv_env *u)
{
    list_init(&u->deferred);
    list_init(&u->ripe);
    (void)uv_idle_init(&u->loop, &u->idle);
}

static void on_idle(uv_idle_t *handle)
{
    (void)handle; /* an active idle handle is enough */
}

void uv_env_turn_again(struct uv_env *u)
{
    (void)uv_idle_start(&u->idle, on_idle);
}

void uv_env_defer(struct uv_env *u, struct uv_deferred *d)
{
    ASSERT(list_empty(&d->link));
    list_push_back(&u->deferred, &d->link);
    uv_env_turn_again(u);
}

void uv_env_turn_schedule(struct env_turn *t)
{
    struct uv_env *u = uv_env_of(t->env);

    uv_env_check_loop(u);
    t->scheduled = true;
    t->next = NULL;
    if (u->hooks_tail)
        u->hooks_tail->next = t;
    else
        u->hooks_head = t;
    u->hooks_tail = t;
}

/* Remove t from the singly linked list at *link. The lists are short. */
static bool unlink_hook(struct env_turn **link, struct env_turn *t)
{
    while (*link && *link != t)
        link = &(*link)->next;
    if (!*link)
        return false;
    *link = t->next;
    return true;
}

void uv_env_turn_cancel(struct env_turn *t)
{
    struct uv_env *u = uv_env_of(t->env);

    uv_env_check_loop(u);
    if (!unlink_hook(&u->hooks_running, t)) {
        bool found = unlink_hook(&u->hooks_head, t);
        ASSERT(found);
        u->hooks_tail = u->hooks_head;
        while (u->hooks_tail && u->hooks_tail->next)
            u->hooks_tail = u->hooks_tail->next;
    }
    t->next = NULL;
    t->scheduled = false;
}
