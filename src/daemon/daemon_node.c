/* daemon_node.c — opens and closes the node of a daemon. */
#include "daemon_int.h"

#include "node_config.h"
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/store_check.h>
#include <rq/capture.h>
#include <rq/monitor.h>
#include <rq/util/text.h>

/* The node creates a cluster with these. */
struct bootstrap {
    const struct wire_conf *initial_members; /* NULL: only this node */
    bool others_restore;                     /* another one of them has -auto-restore */
};

/* ---- its configuration ----------------------------------------------------------------------- */

static void services_measure(void *ctx, struct health *h)
{
    const struct daemon *d = ctx;

    if (d->backup)
        auto_backup_health(d->backup, h);
    monitor_health(d->monitor, d->node, h);
    secrets_health(&d->secrets, h);
    api_activity_record(d->api);
}

static bool clients_drain(void *ctx)
{
    const struct daemon *d = ctx;

    return api_drain_for_removal(d->api, flags_ms(d->flags->shutdown_timeout));
}

/* b: NULL, unless the node was told to create a cluster. */
static struct node_config node_config_of(struct daemon *d, const struct raft_timeouts *timing,
                                         const struct bootstrap *b)
{
    struct node_config c = node_config_of_flags(d->flags, &d->config, timing);
    const bool has_store = d->flags->auto_backup[0] != '\0' || d->flags->auto_restore[0] != '\0';

    c.dir = d->dir;
    c.api_url = d->api_url;
    c.peers.net = d->secrets.node_tls ? tls_net(d->secrets.node_tls) : NULL;
    c.peers.join_user = d->secrets.join_user;
    c.peers.join_password = d->secrets.join_password;
    c.peers.secrets = d->secrets.of_nodes.count > 0 ? &d->secrets.of_nodes : NULL;
    c.auth_queue = d->secrets.auth_queue;
    /* With a store, the daemon first checks that it has no backup (cluster_may_create). */
    c.bootstrap = b || (d->found.creates_cluster && !has_store);
    c.start.awaits_recovery = d->listed.count > 0;
    c.start.may_move = d->flags->join_count > 0 || d->flags->disco_mode[0] != '\0';
    c.initial_members = b ? b->initial_members : NULL;
    c.awaits_restore = !auto_restore_is_finished(d->restore) || (b && b->others_restore);
    c.report.health = services_measure;
    c.report.drain = clients_drain;
    c.report.ctx = d;
    c.db.tag = d->found.tag;
    c.db.query_log = d->query_log;
    return c;
}

/* ---- opening --------------------------------------------------------------------------------- */

/* Warns if a database in memory takes more than half of the memory. rqlite keeps its database on
 * disk, so an operator who comes from rqlite may not expect a limit. */
static void memory_check(const struct daemon *d)
{
    struct node_status s;
    node_status_get(d->node, &s);
    uint64_t bytes = s.db.page_count * (uint64_t)s.db_settings.page_size;
    if (!d->flags->on_disk && bytes > d->config.memory.database_warning)
        env_warn(d->env, "rqlited",
                 "the database is in memory and has %llu MB; this process may use %llu MB, and "
                 "refuses writes at three quarters of that: restart the node with -on-disk",
                 (unsigned long long)bytes >> 20, (unsigned long long)d->config.memory.limit >> 20);
}

/* It precedes the reason of the failure, which scripts expect at the end of the log. */
static void data_tools_mention(const struct daemon *d)
{
    env_error(
        d->env, "rqlited",
        "this node cannot start. `rqlited data verify %s` checks its files, and `rqlited data "
        "export %s FOLDER` saves its databases; neither changes the directory",
        d->dir, d->dir);
}

static int opening_failed(struct daemon *d, int rc, const char *why)
{
    struct err_text message;

    if (rc == ERR_ADDRESS) {
        (void)err_set(&message, rc, "failed to listen on %s: %s", d->flags->raft_addr, why);
        return daemon_fail(d, message.text, "");
    }
    d->failure_rc = rc == ERR_BUSY ? ERR_BUSY : 0;
    if (d->found.has_state && rc != ERR_BUSY && rc != ERR_VERSION && rc != ERR_IDENTITY)
        data_tools_mention(d);
    return daemon_fail(d, "failed to open store: ", text_or(why, err_text_of(rc)));
}

static void opening_ended(void *ctx, int rc, const char *why)
{
    struct daemon *d = ctx;

    d->opening.has_ended = true;
    d->opening.rc = err_set(&d->opening.why, rc, "%s", text_or(why, ""));
    env_proc_wake(&d->proc);
}

static int opening_begin(struct daemon *d, const struct bootstrap *b)
{
    const struct flags *f = d->flags;
    struct err_text why = {""};
    struct raft_timeouts timing;

    if (raft_timeouts_of(f, &timing, &why) != 0)
        return daemon_fail(d, "failed to open store: ", why.text);
    env_log(d->env, "store", "opening store with node ID %s, listening on %s", f->node_id,
            f->raft_adv_addr);
    struct node_config config = node_config_of(d, &timing, b);
    if (d->config.observer && d->config.observer->node_config)
        d->config.observer->node_config(d->config.observer->ctx, &config);
    d->opening.has_ended = false;
    const int rc = node_create(d->env, &config, opening_ended, d, &d->node, &why);
    if (rc != 0) {
        d->failure_rc = rc == ERR_INVALID ? ERR_INVALID : 0;
        return daemon_fail(d, "failed to open store: ", text_or(why.text, err_text_of(rc)));
    }
    api_node_set(d->api, d->node);
    if (d->capture)
        api_changes_set(d->api, node_capture_enable(d->node, &d->capture->config));
    auto_restore_node(d->restore, d->node);
    daemon_observer_notify(d);
    return 0;
}

static int node_open(struct daemon *d, const struct bootstrap *b)
{
    const struct daemon_observer *o = d->config.observer;

    TRY(opening_begin(d, b));
    while (!d->opening.has_ended)
        TRY(env_proc_wait(&d->proc, ENV_NEVER));
    if (d->opening.rc != 0)
        return opening_failed(d, d->opening.rc, d->opening.why.text);
    env_log(d->env, "cluster", "service listening on %s", d->flags->raft_adv_addr);
    env_log(d->env, "mux", "%smux serving on %s, advertising %s", d->secrets.node_tls ? "TLS " : "",
            node_bound_addr(d->node), d->flags->raft_adv_addr);
    d->open = true;
    daemon_observer_notify(d);
    memory_check(d);
    monitor_start(d->monitor);
    if (o && o->started)
        start_watch_begin(&d->start_watch, d->env, d->node, o->started, o->ctx);
    return 0;
}

int daemon_node_open(struct daemon *d)
{
    return node_open(d, NULL);
}

/* ---- closing and replacing ------------------------------------------------------------------- */

void daemon_node_withdraw(struct daemon *d)
{
    api_node_set(d->api, NULL);
    d->open = false;
    daemon_observer_notify(d);
}

void daemon_node_close(struct daemon *d)
{
    struct countdown stop = {.daemon = d};

    node_stop(d->node, countdown_done, countdown_add(&stop));
    countdown_await(&stop);
    node_destroy(d->node);
    d->node = NULL;
    daemon_observer_notify(d);
}

int daemon_node_bootstrap(struct daemon *d, const struct wire_conf *initial_members)
{
    const struct bootstrap b = {initial_members, node_bootstrap_awaits_restore(d->node)};
    /* After this time, the reservations of the other nodes may have expired. */
    const uint64_t deadline_ns = env_now_ns(d->env) + NODE_FOUND_BY_MS * ENV_MS_NS;

    start_watch_cancel(&d->start_watch);
    api_changes_set(d->api, NULL);
    daemon_node_withdraw(d);
    auto_restore_node(d->restore, NULL);
    if (d->store_check)
        store_check_forget_node(d->store_check);
    daemon_node_close(d);
    if (daemon_is_stopping(d))
        return ERR_CANCELED;
    if (initial_members && env_now_ns(d->env) > deadline_ns) {
        env_warn(d->env, "store", "cluster bootstrap failed: it took too long to stop this node");
        return node_open(d, NULL);
    }
    TRY(node_open(d, &b));
    env_log(d->env, "store", "cluster bootstrap successful, servers: %u",
            initial_members ? (unsigned)initial_members->count : 1);
    return 0;
}
