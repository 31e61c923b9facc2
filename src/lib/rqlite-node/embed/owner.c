/* owner.c — the thread that creates, runs and destroys one node, and what runs on its LOOP.
 *
 * When the LOOP has ended, for any reason, the thread ends the waits of all connections and calls. It
 * destroys the environment only at close, because open connections still refer to it. */
#include "embed_int.h"
#include <rq/local.h>
#include <rq/util/machine.h>

enum { LEADER_NAME_MS = 20 };

static const struct machine_state embed_states[] = {
    [EMBED_PREPARING] = {"preparing", TO(EMBED_OPENING) | TO(EMBED_STOPPED)},
    [EMBED_OPENING] = {"opening", TO(EMBED_RUNNING) | TO(EMBED_STOPPED)},
    [EMBED_RUNNING] = {"running", TO(EMBED_STOPPED)},
    [EMBED_STOPPED] = {"stopped", TO(EMBED_DRAINED)},
    [EMBED_DRAINED] = {"drained", TO(EMBED_RELEASED)},
    [EMBED_RELEASED] = {"released", 0},
};
static const struct machine embed_machine = MACHINE("embed", embed_states);

void owner_phase_set(struct embed_node *n, enum embed_phase phase)
{
    machine_check(&embed_machine, n->phase, phase);
    ASSERT(phase != EMBED_STOPPED || n->failure_code != RQLITE_NODE_OK);
    n->phase = phase;
    uv_cond_broadcast(&n->changed);
}

/* ---- struct local_host; libuv's conditions use the monotonic clock on all systems ------------ */

static void host_lock(void *ctx)
{
    pthread_mutex_lock(&((struct embed_node *)ctx)->local_mutex);
}

static void host_unlock(void *ctx)
{
    pthread_mutex_unlock(&((struct embed_node *)ctx)->local_mutex);
}

static void *condition_create(void *ctx)
{
    uv_cond_t *condition = mem_alloc(sizeof(uv_cond_t));

    (void)ctx;
    if (condition && uv_cond_init(condition) == 0)
        return condition;
    mem_free(condition);
    return NULL;
}

static void condition_destroy(void *ctx, void *condition)
{
    (void)ctx;
    uv_cond_destroy(condition);
    mem_free(condition);
}

static void condition_wait(void *ctx, void *condition, uint64_t until_ns)
{
    struct embed_node *n = ctx;
    const uint64_t now_ns = env_now_ns(n->runner.env);

    if (until_ns >= INT64_MAX)
        uv_cond_wait(condition, &n->local_mutex);
    else if (now_ns < until_ns)
        (void)uv_cond_timedwait(condition, &n->local_mutex, until_ns - now_ns);
}

static void condition_signal(void *ctx, void *condition)
{
    (void)ctx;
    uv_cond_signal(condition);
}

static void wake_loop(void *ctx)
{
    env_uv_wake(((struct embed_node *)ctx)->runner.env);
}

static void leader_changed(void *ctx)
{
    env_timer_arm(&((struct embed_node *)ctx)->leader_timer, 0);
}

static void database_changed(void *ctx, const char *name, uint64_t index)
{
    callbacks_changed(((struct embed_node *)ctx)->callbacks, name, index);
}

/* ---- the LOOP -------------------------------------------------------------------------------- */

static void leader_report(struct embed_node *n, const char *name, bool is_this_node)
{
    if (strcmp(name, n->leader) != 0)
        callbacks_leader(n->callbacks, name, is_this_node);
    (void)text_copy(n->leader, sizeof(n->leader), slice_str(name));
}

static void leader_check(struct env_timer *t)
{
    struct embed_node *n = t->ctx;
    struct node_status s = {.open = false};

    if (n->parts.node)
        node_status_get(n->parts.node, &s);
    const bool leads = s.role == RAFT_LEADER;
    leader_report(n, leads ? s.name : s.leader_name, leads);
    /* A new member learns the name later, from a configuration in the log. */
    if (s.has_leader && n->leader[0] == '\0')
        env_timer_arm(t, LEADER_NAME_MS * ENV_MS_NS);
}

/* No other thread reads the failure before EMBED_STOPPED. The first one counts. */
static void failure_set(struct embed_node *n, int code, const char *text)
{
    if (n->failure_code == RQLITE_NODE_OK)
        n->failure_code = err_set(&n->failure, code, "%s", text);
}

/* Returns the code of rqlite_node.h for daemon_parts.failure_rc. */
static int daemon_failure_code(int rc)
{
    switch (rc) {
    case ERR_BUSY:
        return RQLITE_NODE_LOCKED;
    case ERR_INVALID:
        return RQLITE_NODE_OPTION;
    default:
        return RQLITE_NODE_FAILED;
    }
}

static void parts_changed(void *ctx, const struct daemon_parts *parts)
{
    struct embed_node *n = ctx;

    n->parts = *parts;
    n->parts.node = parts->open ? parts->node : NULL;
    local_node_set(n->local, n->parts.node);
    leader_changed(n);
    if (parts->failure[0] != '\0')
        failure_set(n, daemon_failure_code(parts->failure_rc), parts->failure);
    atomic_store(&n->has_news, true);
    wake_loop(n);
}

static void woken(void *ctx)
{
    struct embed_node *n = ctx;

    local_poll(n->local);
    /* Each call of a connection wakes the LOOP, so the cheaper load comes first. */
    if (!atomic_load(&n->has_news) || !atomic_exchange(&n->has_news, false))
        return;
    handles_lock();
    const bool stops = n->stop_wanted;
    if (n->phase == EMBED_OPENING && n->parts.open && !n->parts.stopping) {
        owner_phase_set(n, EMBED_RUNNING);
        handles_phase_set(n, EMBED_HANDLE_VALID);
    }
    handles_unlock();
    if (stops)
        daemon_stop(n->runner.daemon);
    requests_start(n);
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* Returns a code of rqlite_node.h. */
static int start(struct embed_node *n, const struct daemon_observer *observer, struct err_text *why)
{
    const struct env_uv_config uv = {.log = n->log, .guest = true, .woken = woken, .woken_ctx = n};
    const struct local_host host = {
        .lock = host_lock,
        .unlock = host_unlock,
        .condition_create = condition_create,
        .condition_destroy = condition_destroy,
        .wait = condition_wait,
        .signal = condition_signal,
        .wake_loop = wake_loop,
        .leader_changed = leader_changed,
        .database_changed = callbacks_want_changes(n->callbacks) ? database_changed : NULL,
        .ctx = n,
    };
    struct descriptors descriptors;

    int rc = descriptors_share(descriptors_limit(), flags_has_http(&n->flags), &descriptors, why);
    rc = rc ? rc : runner_init(&n->runner, &n->flags, n->args, uv, why);
    if (rc != 0)
        return rc == ERR_NOMEM ? RQLITE_NODE_NOMEM : RQLITE_NODE_FAILED;
    handles_lock();
    owner_phase_set(n, EMBED_OPENING);
    handles_unlock();
    env_timer_init(&n->leader_timer, n->runner.env, leader_check, n);
    n->local = local_create(n->runner.env, &host);
    if (!n->local)
        return err_set(why, RQLITE_NODE_NOMEM, "out of memory");
    switch (runner_start(&n->runner, &descriptors, observer, why)) {
    case 0:
        return RQLITE_NODE_OK;
    case ERR_NOMEM:
        return RQLITE_NODE_NOMEM;
    case ERR_ADDRESS:
        return RQLITE_NODE_FAILED;
    default:
        return RQLITE_NODE_OPTION;
    }
}

static void stop_report(struct embed_node *n)
{
    if (n->local)
        local_stop(n->local, n->failure.text);
    handles_lock();
    const bool by_itself = n->phase == EMBED_RUNNING && !n->stop_wanted;
    owner_phase_set(n, EMBED_STOPPED);
    handles_unlock();
    leader_report(n, "", false);
    if (by_itself)
        callbacks_stopped(n->callbacks, n->failure.text);
}

void *owner_main(void *node)
{
    struct embed_node *n = node;
    const struct daemon_observer observer = {.changed = parts_changed, .ctx = n};
    struct err_text why = {""};

    const int code = start(n, &observer, &why);
    if (code == RQLITE_NODE_OK) {
        (void)runner_run(&n->runner);
        failure_set(
            n, RQLITE_NODE_FAILED,
            text_or(env_uv_halt_reason(n->runner.env), "it was closed, or the process is exiting"));
    } else {
        failure_set(n, code, why.text);
    }
    stop_report(n);
    if (n->runner.env)
        env_uv_threads_end(n->runner.env);
    handles_lock();
    owner_phase_set(n, EMBED_DRAINED);
    while (n->phase != EMBED_RELEASED)
        (void)handles_wait(n, UINT64_MAX);
    handles_unlock();
    if (n->runner.env)
        runner_fini(&n->runner);
    local_destroy(n->local); /* last, because a halt leaves its timer armed */
    return NULL;
}
