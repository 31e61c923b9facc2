/* node_load_state.c — the phase, the result and the client of a load: what both its procedure and the
 * events of the node change. */
#include "node_load_int.h"
#include <rq/env_progress.h>
#include <rq/util/machine.h>

enum { PROGRESS_MS = 10 * 1000, INTERRUPTION_MS = 15 * 60 * 1000 };

static const struct machine_state load_states[] = {
    [LOAD_FINDING] = {"finding", TO(LOAD_WORKING) | TO(LOAD_CLOSING)},
    [LOAD_WORKING] = {"working", TO(LOAD_WAITING) | TO(LOAD_OPENING) | TO(LOAD_EXECUTING) |
                                     TO(LOAD_INSTALLING) | TO(LOAD_CLOSING)},
    [LOAD_WAITING] = {"waiting", TO(LOAD_WORKING) | TO(LOAD_CLOSING)},
    [LOAD_OPENING] = {"opening", TO(LOAD_WORKING) | TO(LOAD_CLOSING)},
    [LOAD_EXECUTING] = {"executing", TO(LOAD_WORKING) | TO(LOAD_CLOSING)},
    [LOAD_INSTALLING] = {"installing", TO(LOAD_WORKING) | TO(LOAD_INSTALLED) | TO(LOAD_CLOSING)},
    [LOAD_INSTALLED] = {"installed", TO(LOAD_CLOSING)},
    [LOAD_CLOSING] = {"closing", 0}};
static const struct machine load_machine = MACHINE("load", load_states);

void node_load_phase_set(struct node_load *u, enum load_phase phase)
{
    machine_check(&load_machine, u->phase, phase);
    ASSERT(phase != LOAD_INSTALLING || (!node_load_is_over(u) && !node_load_is_suspended(u)));
    ASSERT(phase != LOAD_CLOSING || node_load_is_over(u));
    u->phase = phase;
}

void node_load_over(struct node_load *u, int rc, enum wire_outcome outcome, const char *why)
{
    if (node_load_is_over(u))
        return;
    u->result.rc = rc;
    u->result.outcome = outcome;
    (void)snprintf(u->result.message, sizeof(u->result.message), "%s",
                   why && why[0] != '\0' ? why : err_text_of(rc));
    env_proc_cancel(&u->proc);
}

void node_load_fail(struct node_load *u, int rc, const char *why)
{
    node_load_over(u, rc, WIRE_OUTCOME_NOT_EXECUTED, why);
}

const char *node_load_label(const struct node_load *u)
{
    return u->database ? u->database->label : "";
}

bool node_load_progress_is_due(struct node_load *u)
{
    return env_progress_is_due(u->node->env, &u->logged_ns, PROGRESS_MS);
}

/* ---- the client ------------------------------------------------------------------------------ */

static const struct machine_state client_states[] = {
    [LOAD_CLIENT_PRESENT] = {"present", TO(LOAD_CLIENT_SUSPENDED) | TO(LOAD_CLIENT_GONE)},
    [LOAD_CLIENT_SUSPENDED] = {"suspended", TO(LOAD_CLIENT_RESUMING)},
    [LOAD_CLIENT_RESUMING] = {"resuming", TO(LOAD_CLIENT_PRESENT) | TO(LOAD_CLIENT_SUSPENDED)},
    [LOAD_CLIENT_GONE] = {"gone", 0}};
static const struct machine client_machine = MACHINE("load client", client_states);

void node_load_client_set(struct node_load *u, enum load_client_state state)
{
    machine_check(&client_machine, u->client.state, state);
    u->client.state = state;
}

bool node_load_has_client(const struct node_load *u)
{
    return u->client.state == LOAD_CLIENT_PRESENT || u->client.state == LOAD_CLIENT_RESUMING;
}

bool node_load_is_suspended(const struct node_load *u)
{
    return u->client.state == LOAD_CLIENT_SUSPENDED || u->client.state == LOAD_CLIENT_RESUMING;
}

void node_load_client_forget(struct node_load *u)
{
    node_load_client_set(u, node_load_is_suspended(u) ? LOAD_CLIENT_SUSPENDED : LOAD_CLIENT_GONE);
}

int node_load_await_bytes(struct node_load *u)
{
    ASSERT(!u->client.has_given_all && buf_len(&u->bytes) == 0);
    node_load_phase_set(u, LOAD_WAITING);
    if (node_load_has_client(u))
        u->config.taken(u->config.ctx);
    while (u->phase == LOAD_WAITING)
        TRY(env_proc_wait(&u->proc, ENV_NEVER));
    return 0;
}

int node_load_await_client(struct node_load *u)
{
    while (node_load_is_suspended(u))
        TRY(env_proc_wait(&u->proc, ENV_NEVER));
    return node_load_is_over(u) ? ERR_CANCELED : 0;
}

void node_load_notify(struct node_load *u)
{
    ASSERT(node_load_is_over(u));
    if (!node_load_has_client(u))
        return;
    node_load_client_forget(u);
    if (u->result.rc == 0 && u->result.is_text)
        u->config.text(u->config.ctx, buf_slice(&u->bytes));
    else
        u->config.done(u->config.ctx, u->result.rc, u->result.outcome, u->result.message,
                       u->result.served_by[0] ? u->result.served_by : NULL);
}

/* ---- interruptions --------------------------------------------------------------------------- */

uint64_t node_load_interruption_ns(const struct node_load *u)
{
    const bool shorter = !u->config.waits_while_connected && u->config.timeout_ms < INTERRUPTION_MS;

    return (shorter ? u->config.timeout_ms : INTERRUPTION_MS) * ENV_MS_NS;
}

bool node_load_may_continue(const struct node_load *u)
{
    const bool is_restore = u->config.origin != 0; /* the next leader begins its own */

    return u->client.state != LOAD_CLIENT_GONE && !is_restore &&
           env_now_ns(u->node->env) - u->advanced_ns < node_load_interruption_ns(u);
}

bool node_load_may_repeat(const struct node_load *u, int rc)
{
    return node_load_may_continue(u) &&
           (rc == ERR_NO_LEADER || rc == ERR_NOT_LEADER || rc == ERR_LEADERSHIP_LOST ||
            rc == ERR_RESET || rc == ERR_UNREACHABLE || rc == ERR_REFUSED || rc == ERR_TIMEOUT ||
            rc == ERR_CANCELED);
}
