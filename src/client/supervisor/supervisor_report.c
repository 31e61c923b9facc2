/* supervisor_report.c — the state of this host for /health, /metrics and the log (docs/reference/leases.md). */
#include "supervisor_int.h"

#include <rq/platform.h>

enum state { ACTIVE, UNCONFIRMED, STANDBY, DISCONNECTED, STATE_COUNT };
static const char *const state_names[] = {"active", "unconfirmed", "standby", "disconnected"};

static enum state state_of(const struct supervisor *s)
{
    const uint64_t now_ns = client_http_now_ns(), confirmed_ns = s->lease.confirmed_ns;

    if (!s->config.options.single)
        return ACTIVE;
    if (s->tree == TREE_RUNNING && now_ns < s->deadline_ns &&
        client_lease_is_confirmed(&s->lease, now_ns))
        return ACTIVE;
    if (s->tree != TREE_NONE)
        return UNCONFIRMED;
    if (confirmed_ns && now_ns - confirmed_ns < WIRE_LEASE_SILENCE_MS * ENV_MS_NS)
        return STANDBY;
    return DISCONNECTED;
}

const char *supervisor_report_state(const struct supervisor *s)
{
    return state_names[state_of(s)];
}

static void metrics_put(const struct supervisor *s, struct buf *out)
{
    const char *name = text_or(s->config.options.single, "");
    const enum state state = state_of(s);

    (void)buf_append_str(out, "# HELP rqlite_host_state 1 for the state that /health reports.\n"
                              "# TYPE rqlite_host_state gauge\n");
    for (enum state each = ACTIVE; each < STATE_COUNT; each++)
        (void)buf_printf(out, "rqlite_host_state{lease=\"%s\",state=\"%s\"} %d\n", name,
                         state_names[each], each == state);
    (void)buf_printf(out,
                     "# HELP rqlite_host_program_starts_total Starts of the program.\n"
                     "# TYPE rqlite_host_program_starts_total counter\n"
                     "rqlite_host_program_starts_total %llu\n"
                     "# HELP rqlite_host_lease_losses_total Times that the lease was lost.\n"
                     "# TYPE rqlite_host_lease_losses_total counter\n"
                     "rqlite_host_lease_losses_total %llu\n",
                     (unsigned long long)s->starts, (unsigned long long)s->losses);
    if (s->config.metrics)
        s->config.metrics(s->config.ctx, out);
}

int supervisor_report_respond(void *supervisor, struct slice path, struct buf *body,
                              const char **type)
{
    const struct supervisor *s = supervisor;

    if (slice_equal_str(path, "/health")) {
        const enum state state = state_of(s);
        (void)buf_printf(body, "%s\n", state_names[state]);
        return state == ACTIVE ? 200 : 503;
    }
    if (slice_equal_str(path, "/metrics")) {
        *type = "text/plain; version=0.0.4; charset=utf-8";
        metrics_put(s, body);
        return 200;
    }
    (void)buf_append_str(body, "use /health or /metrics\n");
    return 404;
}

/* Nodes that were down may now refuse this host. The rate has a limit, because each node can have its own reason. */
static bool has_new_reason(const struct supervisor *s)
{
    enum { PAUSE_S = 5 };

    return strcmp(s->lease.error.text, s->logged_reason.text) != 0 &&
           client_http_now_ns() >= s->logged_ns + PAUSE_S * ENV_S_NS;
}

void supervisor_report_lease(struct supervisor *s)
{
    const char *name = s->config.options.single;
    const enum state state = state_of(s);
    struct err_text news;
    char status[sizeof("STATUS=") + sizeof(news.text)];

    if (state == ACTIVE)
        (void)err_set(&news, 0, "active: this host holds the lease %s", name);
    else if (state == STANDBY && s->lease.holder[0])
        (void)err_set(&news, 0, "standby: %s holds the lease %s", s->lease.holder, name);
    else if (state != STANDBY && s->lease.failures > 0)
        (void)err_set(&news, 0, "%s: requests for the lease %s fail", state_names[state], name);
    else
        return;
    const bool works = state == ACTIVE || state == STANDBY;
    if (strcmp(news.text, s->logged.text) == 0 && (works || !has_new_reason(s)))
        return;
    s->logged = news;
    s->logged_reason = s->lease.error;
    s->logged_ns = client_http_now_ns();
    if (works)
        env_log(s->env, s->config.command, "%s", news.text);
    else
        env_warn(s->env, s->config.command, "%s: %s", news.text, s->lease.error.text);
    (void)snprintf(status, sizeof(status), "STATUS=%s", news.text);
    platform_notify_service_manager(status);
}
