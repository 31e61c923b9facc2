/* round.c — one iteration of libuv's loop; defines where turns begin and end.
 *
 *      timers   pending   idle   prepare    poll (may block)   check    closing
 *        │                          │                           │
 *        └ a turn ends      deferred work of the last turn;     └ jobs delivered; a turn ends
 *          before they fire       a turn ends
 *
 * The turn that ends at prepare contains all callbacks since the last poll; the loop may block
 * after it. The turn that ends at check contains all callbacks of one poll. The turn that ends
 * before the timers fire contains the closing callbacks. If work is pending for the next turn,
 * the idle handle is active, and libuv polls without blocking. */
#include "env_uv_int.h"

static bool something_waits(const struct uv_env *u)
{
    return u->hooks_head || !list_empty(&u->deferred) || !list_empty(&u->ripe) || u->held.head;
}

bool uv_env_round_has_work(struct uv_env *u)
{
    uv_env_timers_set_alarm(u);
    (void)uv_idle_stop(&u->idle);
    return something_waits(u) || !uv_env_jobs_allow_sleep(u);
}

static void on_prepare(uv_prepare_t *handle)
{
    struct uv_env *u = handle->data;

    uv_env_jobs_release_held(u);
    uv_env_ripe_run(u);
    uv_env_turn_end(u);
    uv_env_streams_send(u);
    if (uv_env_round_has_work(u) || (u->serial_jobs > 0 && !u->workers.keeps_loop))
        uv_env_turn_again(u);
}

static void on_check(uv_check_t *handle)
{
    struct uv_env *u = handle->data;

    uv_env_streams_receive(u);
    uv_env_jobs_deliver(u);
    uv_env_turn_end(u);
    if (u->hooks_head) /* usually they send what the first hooks have produced */
        uv_env_turn_end(u);
}

void uv_env_round_run(struct uv_env *u)
{
    (void)uv_run(&u->loop, UV_RUN_ONCE);
    u->stop_wanted |= uv_env_halted(&u->base);
    if (u->stop_wanted) /* libuv can run timers last */
        uv_env_turn_end(u);
    uv_env_streams_send(u);
}

void uv_env_round_init(struct uv_env *u)
{
    (void)uv_prepare_init(&u->loop, &u->prepare);
    (void)uv_check_init(&u->loop, &u->check);
    u->prepare.data = u;
    u->check.data = u;
    (void)uv_prepare_start(&u->prepare, on_prepare);
    (void)uv_check_start(&u->check, on_check);
}
