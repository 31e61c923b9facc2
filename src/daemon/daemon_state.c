/* daemon_state.c — begins the stop after a signal or a failure, and tells the observer of each change. */
#include "daemon_int.h"

#include <rq/node/leader.h>
#include <rq/util/assert.h>

void daemon_observer_notify(const struct daemon *d)
{
    const struct daemon_observer *o = d->config.observer;
    const struct daemon_parts parts = {.api = d->api,
                                       .node = d->node,
                                       .open = d->open,
                                       .clustered = d->clustered,
                                       .stopping = daemon_is_stopping(d),
                                       .failure = d->failure.text,
                                       .failure_rc = d->failure_rc,
                                       .join_user = d->secrets.join_user,
                                       .join_password = d->secrets.join_password};

    if (o)
        o->changed(o->ctx, &parts);
}

void daemon_stop(struct daemon *d)
{
    if (daemon_is_stopping(d))
        return;
    env_proc_cancel(&d->proc);
    d->stop_wait_ms = flags_ms(d->flags->shutdown_timeout);
    start_watch_cancel(&d->start_watch);
    daemon_observer_notify(d);
}

int daemon_fail(struct daemon *d, const char *what, const char *why)
{
    env_error(d->env, "rqlited", "%s%s", what, why);
    if (!daemon_has_failed(d))
        (void)err_set(&d->failure, ERR_INVALID, "%s%s", what, why);
    ASSERT(daemon_has_failed(d));
    daemon_observer_notify(d);
    daemon_stop(d);
    return ERR_CANCELED;
}

void daemon_stop_skip_waits(struct daemon *d)
{
    d->stop_wait_ms = 0;
    if (d->api)
        api_drain_skip(d->api);
    if (d->node)
        node_stop_skip_waits(d->node);
}
