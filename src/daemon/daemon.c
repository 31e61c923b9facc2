/* daemon.c — starts and stops the parts of a node in order.
 *
 *   HTTP port open ─► check for state (job) ─► node opens ─► join, create or continue ─► ready
 *                                                └◄── again, with the first configuration ──┘
 *      └────────────┴─────────────────────┴───────────────┴──► drain ─► HTTP ─► node ─► finished()
 *
 * A node with raft/peers.json looks for its cluster only after the recovery. A node that would create a
 * cluster first checks the store of -auto-backup, and downloads the backup of -auto-restore. It accepts
 * writes after that was loaded. Automatic backups start after that.
 *
 * A failure leads to the same shutdown, with exit status 1. */
#include <rq/daemon.h>
#include <rq/node/export.h>
#include <rq/node/speed.h>
#include <rq/util/text.h>

#include "config_files.h"
#include "data_dir.h"
#include "facts.h"
#include "flags_int.h"
#include "node_config.h"
#include "query_log.h"
#include "secrets.h"
#include "start_watch.h"
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/past_restore.h>
#include <rq/backup/store_check.h>
#include <rq/capture.h>
#include <rq/cluster.h>
#include <rq/cluster/leave.h>
#include <rq/env_watch.h>
#include <rq/extensions.h>
#include <rq/history.h>
#include <rq/monitor.h>
#include <rq/node/identity.h>
#include <rq/node/leader.h>
#include <rq/recovery.h>

#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>

#include <stdio.h>
#include <string.h>

enum {
    STOP_GRACE_MS = 10 * 1000,
    TRANSFER_MS = 7 * 1000, /* the wait for the holders of writers, and an election */
    PATH_BYTES = 4096 + FLAGS_DIR_MAX,
};

struct daemon {
    struct env *env;
    struct daemon_config config;
    const struct flags *flags;
    char dir[PATH_BYTES]; /* the data directory; absolute if possible */
    struct api *api;
    struct node *node;
    struct secrets secrets;
    uint32_t stop_waits; /* parts that have not stopped yet */
    struct cluster *cluster;
    struct db_query_log query_log;
    struct capture *capture;         /* NULL: no -cdc-config */
    struct auto_backup *backup;      /* NULL: not started */
    struct past_restore *past;       /* NULL: not requested yet */
    struct history *history;         /* NULL: not requested yet */
    struct auto_restore *restore;    /* NULL: not started */
    struct store_check *store_check; /* NULL: not needed yet */
    struct recovery *recovery;       /* NULL: not requested yet */
    struct env_log_limit backup_log;
    bool others_restore; /* another node of the first configuration has -auto-restore */
    bool clustered;      /* cluster_ready was called */
    struct wire_conf initial_members; /* count 0: this node alone */
    struct env_job state_job;
    struct data_dir found; /* written by state_job */
    bool state_job_runs;
    /* The node is, or was, created again with the first configuration of a cluster. */
    bool bootstrapping;
    /* With other nodes: limit for creating the cluster, after which their reservations may have
     * expired. 0: no limit. */
    uint64_t bootstrap_deadline_ns;
    bool node_stopping; /* the node is being stopped, in order to be created again */
    bool open;          /* daemon_parts.open */
    bool stopping;
    uint64_t stop_wait_ms;   /* -shutdown-timeout; 0 after a failure or a second signal */
    struct err_text failure; /* "": none */
    int failure_rc;          /* as in struct daemon_parts */
    struct env_turn stop_turn;
    struct env_timer transfer_timer; /* armed only during the drain */
    void (*finished)(void *ctx, int status);
    void *ctx;
    char api_url[300]; /* "": no HTTP */
    struct monitor *monitor;
    struct start_watch start_watch;
    struct extensions *extensions; /* written by state_job, as are the next fields */
    struct err_text state_error;   /* "": none */
    struct wire_conf listed;       /* in raft/peers.json; count 0: there is no such file */
    bool takes_over;               /* see auto_restore_config */
    int claim_rc;                  /* result of data_dir_claim */
};

static void daemon_stop_begin(struct daemon *d);

static void observer_notify(const struct daemon *d)
{
    const struct daemon_observer *o = d->config.observer;
    const struct daemon_parts parts = {.api = d->api,
                                       .node = d->node,
                                       .open = d->open,
                                       .clustered = d->clustered,
                                       .stopping = d->stopping,
                                       .failure = d->failure.text,
                                       .failure_rc = d->failure_rc,
                                       .join_user = d->secrets.join_user,
                                       .join_password = d->secrets.join_password};

    if (o)
        o->changed(o->ctx, &parts);
}

static bool has_failed(const struct daemon *d)
{
    return d->failure.text[0] != '\0';
}

/* A fatal error after the flags were parsed: logs it, then stops the daemon. */
static void daemon_fail(struct daemon *d, const char *what, const char *why)
{
    env_error(d->env, "rqlited", "%s%s", what, why);
    if (!has_failed(d))
        (void)err_set(&d->failure, ERR_INVALID, "%s%s", what, why);
    ASSERT(has_failed(d));
    observer_notify(d);
    daemon_stop_begin(d);
}

/* Makes the API and the observer stop using the node. */
static void node_withdraw(struct daemon *d)
{
    api_node_set(d->api, NULL);
    d->open = false;
    observer_notify(d);
}

/* ---- shutdown -------------------------------------------------------------------------------- */

static void part_stopped(void *ctx)
{
    struct daemon *d = ctx;
    if (--d->stop_waits > 0)
        return;
    if (!has_failed(d))
        env_log(d->env, "rqlited", "rqlite server stopped");
    d->finished(d->ctx, has_failed(d));
}

/* The node has stopped, or never existed. Frees it and the API, and stops the parts that they
 * used. */
static void daemon_finish(void *ctx)
{
    struct daemon *d = ctx;

    if (d->node)
        node_destroy(d->node);
    d->node = NULL;
    api_destroy(d->api);
    d->api = NULL;
    observer_notify(d);
    d->stop_waits++; /* for the secrets */
    if (d->cluster) {
        d->stop_waits++;
        cluster_finish(d->cluster, part_stopped, d);
    }
    secrets_stop(&d->secrets, part_stopped, d);
    part_stopped(d); /* the count that daemon_stop_node has added for this function */
}

static void last_upload_done(void *ctx)
{
    const struct daemon *d = ctx;
    node_export_last_end(d->node);
}

static bool last_upload_begin(void *ctx)
{
    struct daemon *d = ctx;
    return auto_backup_finish(d->backup, last_upload_done, d);
}

static void backup_stop(void *ctx)
{
    struct daemon *d = ctx;
    auto_backup_stop(d->backup, part_stopped, d);
}

/* Stops the parts that use the node, and the node. */
static void daemon_stop_node(struct daemon *d)
{
    d->stop_waits = 1; /* one for daemon_finish */
    d->stop_waits++;
    monitor_stop(d->monitor, part_stopped, d);
    if (d->restore) {
        d->stop_waits++;
        auto_restore_node(d->restore, NULL);
        auto_restore_stop(d->restore, part_stopped, d);
    }
    if (d->store_check) {
        d->stop_waits++;
        store_check_stop(d->store_check, part_stopped, d);
    }
    if (d->recovery) {
        d->stop_waits++;
        recovery_stop(d->recovery, part_stopped, d);
    }
    if (d->past) {
        d->stop_waits++;
        past_restore_stop(d->past, part_stopped, d);
    }
    if (d->history) {
        d->stop_waits++;
        history_stop(d->history, part_stopped, d);
    }
    if (d->backup) {
        d->stop_waits++;
        node_export_last_offer(d->node,
                               (struct node_last_export){last_upload_begin, backup_stop, d});
    }
    if (d->node)
        node_stop(d->node, daemon_finish, d);
    else
        daemon_finish(d);
}

static void daemon_left(void *ctx, int rc, const char *why)
{
    struct daemon *d = ctx;
    if (rc == 0)
        env_log(d->env, "cluster-remove",
                "removed this node successfully from cluster before shutdown");
    else
        daemon_fail(d, "failed to remove this node from cluster before shutdown: ", why);
    daemon_stop_node(d);
}

static bool has_other_members(const struct node *n)
{
    struct node_status status;
    node_status_get(n, &status);
    return node_status_self(&status) && status.member_count > 1;
}

/* Without credentials, a node can remove itself only while it is the leader. */
static bool may_transfer_early(const struct daemon *d)
{
    const struct flags *f = d->flags;
    if (f->raft_cluster_remove_shutdown && f->auth[0] != '\0' && !d->secrets.join_user)
        return false;
    return f->raft_shutdown_stepdown && d->stop_wait_ms > 0;
}

/* Removes this node from the cluster before the shutdown (-raft-cluster-remove-shutdown). Not if it
 * is the only member, or after a failed start. Returns true if daemon_left will be called. */
static bool daemon_leave_begin(struct daemon *d)
{
    if (!d->flags->raft_cluster_remove_shutdown || has_failed(d) || !d->node ||
        !has_other_members(d->node))
        return false;
    env_log(d->env, "cluster-remove",
            "initiating removal of this node from cluster before shutdown");
    return leave_start(d->env, d->node, d->secrets.join_user, d->secrets.join_password,
                       may_transfer_early(d), daemon_left, d) == 0;
}

static void api_stopped(void *ctx)
{
    struct daemon *d = ctx;
    monitor_export_end(d->monitor);
    node_withdraw(d);
    if (!daemon_leave_begin(d))
        daemon_stop_node(d);
}

static void api_drained(void *ctx)
{
    struct daemon *d = ctx;
    env_timer_disarm(&d->transfer_timer);
    api_changes_set(d->api, NULL);
    api_stop(d->api, max_u64(STOP_GRACE_MS, d->stop_wait_ms), api_stopped, d);
}

/* A supervisor may kill a node whose drain takes long, so its leadership ends within
 * -shutdown-timeout. Not at once, because a transfer gives exclusive transactions less time. */
static void transfer_timer_fired(struct env_timer *t)
{
    struct daemon *d = t->ctx;
    if (may_transfer_early(d))
        (void)!node_transfer(d->node, slice_of(NULL, 0), NULL, NULL); /* fails on a follower */
}

static void daemon_stop_run(struct env_turn *t)
{
    struct daemon *d = t->ctx;
    if (has_failed(d) || !d->open || d->stop_wait_ms == 0)
        daemon_stop_skip_waits(d);
    if (d->state_job_runs || d->node_stopping)
        return; /* state_done or bootstrap_node_stopped schedules this function again */
    if (d->node)
        node_decline_leadership(d->node);
    const uint64_t delay_ms = d->stop_wait_ms - min_u64(d->stop_wait_ms, TRANSFER_MS);
    env_timer_init(&d->transfer_timer, d->env, transfer_timer_fired, d);
    env_timer_arm(&d->transfer_timer, delay_ms * ENV_MS_NS);
    api_drain(d->api, d->stop_wait_ms, api_drained, d);
}

static void daemon_stop_begin(struct daemon *d)
{
    const char *message;
    if (d->stopping)
        return;
    d->stopping = true;
    d->stop_wait_ms = flags_ms(d->flags->shutdown_timeout);
    start_watch_cancel(&d->start_watch);
    observer_notify(d);
    if (d->cluster)
        (void)cluster_stop(d->cluster, &message);
    env_turn_schedule(&d->stop_turn);
}

void daemon_reload(struct daemon *d)
{
    if (!d->stopping)
        secrets_reload(&d->secrets);
}

void daemon_stop_skip_waits(struct daemon *d)
{
    d->stop_wait_ms = 0;
    if (d->api)
        api_drain_skip(d->api);
    if (d->node)
        node_stop_skip_waits(d->node);
}

void daemon_stop(struct daemon *d)
{
    const char *message;
    if (d->cluster && !d->stopping && cluster_stop(d->cluster, &message))
        daemon_fail(d, "clustering failure: ", message);
    daemon_stop_begin(d);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void http_addresses_log(struct daemon *d)
{
    const struct flags *f = d->flags;
    const char *host = f->http_adv_host[0] != '\0' ? f->http_adv_host : "localhost";
    env_log(d->env, "rqlited", "node HTTP API available at %s", d->api_url);
    env_log(d->env, "rqlited", "connect using the command-line tool via 'rqlite -H %s -p %s%s'",
            host, f->http_adv_port, strncmp(d->api_url, "https:", 6) == 0 ? " -s https" : "");
    env_log(d->env, "rqlited", "visit the console at %s/console/", d->api_url);
}

static void backup_failed(void *ctx, const char *why)
{
    daemon_fail(ctx, "failed to start auto-backups: ", why);
}

/* Starts automatic backups once the node is in a cluster and the restore has ended; it is called
 * after each of the two. An earlier start could replace the backup by an empty database. */
static void backup_begin(void *ctx)
{
    struct daemon *d = ctx;
    const struct auto_backup_config config = {
        .path = d->flags->auto_backup, .dir = d->dir, .failed = backup_failed, .ctx = d};
    if (config.path[0] == '\0' || d->stopping || !d->clustered ||
        !auto_restore_is_finished(d->restore))
        return;
    int rc = auto_backup_start(d->env, d->node, &config, &d->backup);
    if (rc != 0)
        backup_failed(d, err_text_of(rc));
}

static void cluster_ready(void *ctx)
{
    struct daemon *d = ctx;
    d->clustered = true;
    observer_notify(d);
    if (!d->stopping) {
        node_cluster_ready(d->node);
        monitor_export_begin(d->monitor, d->api);
    }
    if (flags_has_http(d->flags))
        http_addresses_log(d);
    backup_begin(d);
}

static void cluster_failed(void *ctx, const char *message)
{
    daemon_fail(ctx, "clustering failure: ", message);
}

/* Returns true if the node may create a cluster whose store has this backup. Otherwise another node of a
 * list may still restore it. */
static bool accepts_backup(struct daemon *d)
{
    struct err_text text;

    if (d->takes_over)
        return true;
    (void)err_set(&text, 0,
                  "%.200s has a backup, so this node creates no empty cluster. To restore it, add "
                  "-auto-restore with the same file. For a new cluster, give -auto-backup another "
                  "place",
                  store_check_destination(d->store_check));
    if (d->found.creates_cluster)
        daemon_fail(d, "clustering failure: ", text.text);
    else
        env_log_limited(d->env, &d->backup_log, ENV_LOG_ERROR, "cluster", "%s", text.text);
    return false;
}

static bool cluster_may_create(void *ctx)
{
    struct daemon *d = ctx;
    enum store_content content = STORE_EMPTY;

    if (d->flags->auto_backup[0] != '\0') {
        if (!d->store_check)
            d->store_check = store_check_create(d->env, d->flags->auto_backup, d->dir);
        content = d->store_check ? store_check_result(d->store_check, d->node) : STORE_UNKNOWN;
    }
    if (content == STORE_UNKNOWN || (content == STORE_HAS_BACKUP && !accepts_backup(d)))
        return false;
    return auto_restore_prepare(d->restore, content == STORE_HAS_BACKUP);
}

static void daemon_open_node(struct daemon *d);

static void bootstrap_node_stopped(void *ctx)
{
    struct daemon *d = ctx;
    node_destroy(d->node);
    d->node = NULL;
    d->node_stopping = false;
    observer_notify(d);
    if (d->stopping)
        env_turn_schedule(&d->stop_turn);
    else
        daemon_open_node(d);
}

/* Creates the node again: it then starts with the first configuration of a new cluster. */
static void cluster_create_requested(void *ctx, const struct wire_conf *initial_members)
{
    struct daemon *d = ctx;
    d->bootstrapping = true;
    d->initial_members.count = 0;
    d->bootstrap_deadline_ns = 0;
    if (initial_members) {
        d->initial_members = *initial_members;
        d->bootstrap_deadline_ns = env_now_ns(d->env) + NODE_FOUND_BY_MS * ENV_MS_NS;
    }
    d->others_restore = node_bootstrap_awaits_restore(d->node);
    d->node_stopping = true;
    start_watch_cancel(&d->start_watch);
    api_changes_set(d->api, NULL);
    node_withdraw(d);
    auto_restore_node(d->restore, NULL);
    if (d->store_check)
        store_check_forget_node(d->store_check);
    node_stop(d->node, bootstrap_node_stopped, d);
}

static struct cluster_options cluster_options_of(const struct flags *f)
{
    return (struct cluster_options){
        .node_id = f->node_id,
        .raft_addr = f->raft_addr,
        .raft_adv_addr = f->raft_adv_addr,
        .joins = f->joins,
        .join_count = f->join_count,
        .join_attempts = f->join_attempts,
        .join_interval = f->join_interval,
        .cluster_connect_timeout = f->cluster_connect_timeout,
        .bootstrap_expect = f->bootstrap_expect,
        .bootstrap_expect_timeout = f->bootstrap_expect_timeout,
        .raft_non_voter = f->raft_non_voter,
        .disco_mode = f->disco_mode,
        .disco_key = f->disco_key,
        .disco_config = f->disco_config,
    };
}

static void cluster_begin(void *ctx)
{
    struct daemon *d = ctx;
    static const struct cluster_events events = {.ready = cluster_ready,
                                                 .failed = cluster_failed,
                                                 .may_create = cluster_may_create,
                                                 .create_cluster = cluster_create_requested};
    const struct cluster_config config = {
        .options = cluster_options_of(d->flags),
        .https = d->secrets.tls ? tls_net(d->secrets.tls) : NULL,
        .anonymous = d->secrets.join_user == NULL,
        .state_found = d->found.has_state,
        .creates_alone = d->found.creates_cluster,
        .api_url = d->api_url,
    };
    if (d->stopping)
        return;
    if (d->bootstrapping)
        env_log(d->env, "store", "cluster bootstrap successful, servers: %u",
                (unsigned)(d->initial_members.count ? d->initial_members.count : 1));
    if (d->cluster) {
        cluster_reopened(d->cluster, d->node);
        return;
    }
    int rc = cluster_start(d->env, d->node, &config, &events, d, &d->cluster);
    if (rc != 0)
        daemon_fail(d, "clustering failure: ", err_text_of(rc));
}

/* ---- recovery -------------------------------------------------------------------------------- */

static int recovery_begin(struct daemon *d)
{
    const struct recovery_config config = {.dir = d->dir,
                                           .raft_addr = d->flags->raft_adv_addr,
                                           .api_url = d->api_url,
                                           .backup_path = d->flags->auto_backup,
                                           .listed = d->listed.count > 0 ? &d->listed : NULL,
                                           .backup = &d->backup,
                                           .settled = cluster_begin,
                                           .ctx = d};

    if (!d->recovery)
        d->recovery = recovery_start(d->env, d->node, &config);
    return d->recovery ? 0 : ERR_NOMEM;
}

static int recovery_requested(void *ctx, const struct api_recovery_order *order,
                              api_recovery_done_fn *done, void *done_ctx, struct err_text *why)
{
    struct daemon *d = ctx;

    if (!d->open)
        return err_set(why, ERR_NOT_READY, "store not open");
    if (node_cluster_id(d->node) == 0) /* a bootstrap may still replace such a node */
        return err_set(why, ERR_INVALID, "This node has no data. Use the URL of a survivor.");
    if (recovery_begin(d) != 0)
        return err_set(why, ERR_NOMEM, "out of memory");
    return recovery_request(d->recovery, order, done, done_ctx, why);
}

/* ---- the node -------------------------------------------------------------------------------- */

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

static void node_opened(void *ctx, int rc, const char *why)
{
    struct daemon *d = ctx;
    struct err_text message;
    if (d->stopping)
        return;
    if (rc == ERR_ADDRESS) {
        err_set(&message, rc, "failed to listen on %s: %s", d->flags->raft_addr, why);
        daemon_fail(d, message.text, "");
    } else if (rc != 0) {
        d->failure_rc = rc == ERR_BUSY ? ERR_BUSY : 0;
        if (d->found.has_state && rc != ERR_BUSY && rc != ERR_VERSION && rc != ERR_IDENTITY)
            data_tools_mention(d);
        daemon_fail(d, "failed to open store: ", text_or(why, err_text_of(rc)));
    } else {
        env_log(d->env, "cluster", "service listening on %s", d->flags->raft_adv_addr);
        env_log(d->env, "mux", "%smux serving on %s, advertising %s",
                d->secrets.node_tls ? "TLS " : "", node_bound_addr(d->node),
                d->flags->raft_adv_addr);
        d->open = true;
        observer_notify(d);
        memory_check(d);
        monitor_start(d->monitor);
        const struct daemon_observer *o = d->config.observer;
        if (o && o->started)
            start_watch_begin(&d->start_watch, d->env, d->node, o->started, o->ctx);
        if (d->listed.count == 0)
            cluster_begin(d);
        else if (recovery_begin(d) != 0)
            daemon_fail(d, "failed to open store: ", err_text_of(ERR_NOMEM));
    }
}

static void services_measure(void *ctx, struct health *h)
{
    const struct daemon *d = ctx;

    if (d->backup)
        auto_backup_health(d->backup, h);
    monitor_health(d->monitor, d->node, h);
    api_activity_record(d->api);
}

static bool clients_drain(void *ctx)
{
    const struct daemon *d = ctx;

    return api_drain_for_removal(d->api, flags_ms(d->flags->shutdown_timeout));
}

static struct node_config node_config_of(struct daemon *d, const struct raft_timeouts *timing)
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
    c.bootstrap = d->bootstrapping || (d->found.creates_cluster && !has_store);
    c.start.awaits_recovery = d->listed.count > 0;
    c.start.may_move = d->flags->join_count > 0 || d->flags->disco_mode[0] != '\0';
    c.initial_members = d->initial_members.count > 0 ? &d->initial_members : NULL;
    c.awaits_restore =
        !auto_restore_is_finished(d->restore) || (d->bootstrapping && d->others_restore);
    c.report.health = services_measure;
    c.report.drain = clients_drain;
    c.report.ctx = d;
    c.db.tag = d->found.tag;
    c.db.query_log = d->query_log;
    return c;
}

static void daemon_open_node(struct daemon *d)
{
    const struct flags *f = d->flags;
    struct err_text why = {""};
    struct raft_timeouts timing;
    if (d->bootstrapping && d->bootstrap_deadline_ns != 0 &&
        env_now_ns(d->env) > d->bootstrap_deadline_ns) {
        env_warn(d->env, "store", "cluster bootstrap failed: it took too long to stop this node");
        d->bootstrapping = false;
        d->initial_members.count = 0;
    }
    if (raft_timeouts_of(f, &timing, &why) != 0) {
        daemon_fail(d, "failed to open store: ", why.text);
        return;
    }
    env_log(d->env, "store", "opening store with node ID %s, listening on %s", f->node_id,
            f->raft_adv_addr);
    struct node_config config = node_config_of(d, &timing);
    if (d->config.observer && d->config.observer->node_config)
        d->config.observer->node_config(d->config.observer->ctx, &config);
    int rc = node_create(d->env, &config, node_opened, d, &d->node, &why);
    if (rc != 0) {
        d->failure_rc = rc == ERR_INVALID ? ERR_INVALID : 0;
        daemon_fail(d, "failed to open store: ", text_or(why.text, err_text_of(rc)));
        return;
    }
    api_node_set(d->api, d->node);
    if (d->capture)
        api_changes_set(d->api, node_capture_enable(d->node, &d->capture->config));
    auto_restore_node(d->restore, d->node);
    observer_notify(d);
}

/* ---- -auto-restore --------------------------------------------------------------------------- */

static void restore_failed(void *ctx, const char *why)
{
    daemon_fail(ctx, why, "");
}

/* Also runs without -auto-restore, because the log may say that a restore is pending. */
static int restore_begin(struct daemon *d)
{
    const struct flags *f = d->flags;
    struct err_text why;
    struct auto_restore_config config = {
        .path = d->flags->auto_restore,
        .dir = d->dir,
        .state_found = d->found.has_state,
        .database = slice_str(f->restore_database),
        .takes_over = d->takes_over,
        .failed = restore_failed,
        .finished = backup_begin,
        .ctx = d,
    };
    int rc = archive_target_parse(f->restore_to, f->restore_index, f->restore_cluster,
                                  &config.target, &why);
    if (rc == 0)
        rc = archive_target_as_of_parse(f->restore_as_of, &config.target, &why);
    if (rc == 0)
        rc = auto_restore_start(d->env, &config, &d->restore);
    if (rc != 0)
        restore_failed(d, err_text_of(rc));
    return rc;
}

/* ---- check for existing state ---------------------------------------------------------------- */

/* Backups begin only after the node has joined. A node that failed then would leave the cluster with
 * a voter that is down. */
static int backup_config_check(struct daemon *d)
{
    struct err_text why = {""};

    if (d->flags->auto_backup[0] == '\0')
        return 0;
    d->takes_over =
        d->flags->auto_restore[0] != '\0' &&
        store_check_is_same_place(d->env, d->flags->auto_restore, d->flags->auto_backup);
    /* A missing directory that may have the backup to restore can be on a volume that is not mounted. And a
     * member must start without its store. */
    const bool writes = !d->takes_over && !d->found.has_state;
    const int rc = auto_backup_check_config(d->env, d->flags->auto_backup, writes, &why);
    if (rc != 0)
        err_set(&d->state_error, rc, "failed to start auto-backups: %.400s",
                text_or(why.text, err_text_of(rc)));
    return rc;
}

static int peers_file_check(struct daemon *d)
{
    struct err_text why;
    const int rc = recovery_file_read(d->env, d->dir, d->flags->node_id, &d->listed, &why);

    if (rc == 0 || rc == ERR_NOT_FOUND)
        return 0;
    return err_set(&d->state_error, rc, "failed to open store: %.480s", why.text);
}

static void state_run(struct env_job *job)
{
    struct daemon *d = (struct daemon *)(void *)((char *)job - offsetof(struct daemon, state_job));
    const uint32_t version_max =
        d->config.cluster_version_max ? d->config.cluster_version_max : CLUSTER_VERSION_MAX;
    const struct cluster_options cluster = cluster_options_of(d->flags);
    if (config_files_check(d->env, d->flags, &cluster, &d->state_error) != 0)
        return;
    d->claim_rc = data_dir_claim(d->env, d->dir, d->flags, version_max, &d->found, &d->state_error);
    if (d->claim_rc != 0 || backup_config_check(d) != 0)
        return;
    if (d->found.has_peers && peers_file_check(d) != 0)
        return;
    auto_restore_remove_leftovers(d->env, d->dir, d->flags->auto_restore[0] != '\0');
    if (d->found.owns_extensions)
        (void)!extensions_open(d->env, d->flags->extensions_path, d->dir, &d->extensions,
                               &d->state_error);
}

static void state_done(struct env_job *job)
{
    struct daemon *d = (struct daemon *)(void *)((char *)job - offsetof(struct daemon, state_job));
    d->state_job_runs = false;
    if (d->stopping) {
        env_turn_schedule(&d->stop_turn);
        return;
    }
    if (d->state_error.text[0] != '\0') {
        d->failure_rc = d->claim_rc == ERR_BUSY ? ERR_BUSY : 0;
        daemon_fail(d, d->state_error.text, "");
        return;
    }
    if (d->found.has_state)
        env_log(d->env, "rqlited", "preexisting node state detected in %s", d->dir);
    else
        env_log(d->env, "rqlited",
                "no preexisting node state detected in %s, node may be bootstrapping", d->dir);
    if (restore_begin(d) == 0)
        daemon_open_node(d);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static uint32_t positive_count(int64_t v)
{
    return (uint32_t)clamp_i64(v, 1, UINT32_MAX);
}

static void status_disco(void *ctx, struct buf *out)
{
    const struct daemon *d = ctx;
    if (d->cluster)
        cluster_status(d->cluster, out);
}

static void status_backups(void *ctx, struct buf *out)
{
    const struct daemon *d = ctx;
    if (d->backup)
        auto_backup_status(d->backup, out);
}

static struct monitor *monitor_open(struct daemon *d, struct api_monitor *out)
{
    const struct flags *f = d->flags;
    const struct monitor_config config = {
        .dir = d->dir,
        .http_tls = d->secrets.tls,
        .node_tls = d->secrets.node_tls,
        .otlp = {.endpoint = f->otlp_endpoint,
                 .interval_ns = f->otlp_interval,
                 .insecure = f->otlp_insecure,
                 .no_verify = f->otlp_no_verify,
                 .ca_path = f->otlp_ca_cert,
                 .cert_path = f->otlp_cert,
                 .key_path = f->otlp_key,
                 .version = d->config.facts.release,
                 .node_id = f->node_id},
    };

    return monitor_create(d->env, &config, out);
}

static void count_transfers(void *ctx, struct api_transfers *out)
{
    const struct daemon *d = ctx;
    if (d->backup)
        auto_backup_counters(d->backup, out);
    if (d->restore)
        auto_restore_counters(d->restore, out);
}

static int backup_requested(void *ctx, api_backup_done_fn *done, void *done_ctx,
                            struct err_text *why)
{
    const struct daemon *d = ctx;
    if (!d->backup)
        return err_set(why, ERR_NOT_READY, "store not open");
    return auto_backup_now(d->backup, done, done_ctx, why);
}

static int past_requested(void *ctx, const struct api_past *past, struct err_text *why)
{
    struct daemon *d = ctx;
    if (!d->open || !d->clustered || !auto_restore_is_finished(d->restore))
        return err_set(why, ERR_NOT_READY, "store not open");
    if (!d->past)
        d->past = past_restore_create(d->env, d->node, d->dir, d->flags->auto_backup);
    if (d->past)
        return past_restore_begin(d->past, past, why);
    return err_set(why, ERR_NOMEM, "out of memory");
}

static void past_canceled(void *ctx)
{
    const struct daemon *d = ctx;
    past_restore_cancel(d->past);
}

static int history_requested(void *ctx, const struct api_history_query *q,
                             api_history_done_fn *done, void *done_ctx, struct err_text *why)
{
    struct daemon *d = ctx;
    if (!d->open || !d->clustered) /* until then, a bootstrap may replace the node */
        return err_set(why, ERR_NOT_READY, "store not open");
    if (!d->history)
        d->history = history_create(d->env, d->node, d->dir, d->flags->auto_backup);
    if (d->history)
        return history_find(d->history, q, done, done_ctx, why);
    return err_set(why, ERR_NOMEM, "out of memory");
}

static int daemon_open_api(struct daemon *d, struct err_text *why)
{
    const struct flags *f = d->flags;
    char db_path[PATH_BYTES + sizeof("/db.sqlite")];
    struct api_config api = {
        .bind_addr = f->http_addr,
        .adv_addr = f->http_adv_addr,
        .raft_addr = f->raft_adv_addr,
        .version = d->config.version,
        .allow_origin = f->http_allow_origin,
        .allow_hosts = f->http_verify_client ? NULL : f->http_allow_host,
        .database_domain = f->database_domain,
        .creates_databases = f->database_auto_create,
        .libsql_local_reads = f->libsql_local_reads,
        .queue = {.capacity = positive_count(f->write_queue_capacity),
                  .batch_size = positive_count(f->write_queue_batch_size),
                  .timeout_ns = f->write_queue_timeout > 0 ? (uint64_t)f->write_queue_timeout : 0,
                  .transaction = f->write_queue_tx,
                  .attempts_max = flags_queue_attempts(f)},
        .transactions = {.idle_ms = flags_ms(f->tx_idle_timeout),
                         .lock_idle_ms = flags_ms(f->tx_lock_idle),
                         .age_ms = flags_ms(f->tx_timeout),
                         .open_max = positive_count(f->tx_max_open)},
        .auth_queue = d->secrets.auth_queue,
        .connection_max = d->config.http_max,
        .net = f->http_cert[0] != '\0' ? tls_net(d->secrets.tls) : NULL,
        .facts = d->config.facts,
        .history = {history_requested, past_requested, past_canceled,
                    f->auto_backup[0] != '\0' ? backup_requested : NULL, recovery_requested, d},
    };
    struct err_text reason = {""};
    d->monitor = monitor_open(d, &api.monitor);
    (void)snprintf(db_path, sizeof(db_path), "%s/db.sqlite", d->dir);
    facts_of_flags(f, &api.facts);
    api.facts.dir = d->dir;
    api.facts.db_path = f->on_disk ? text_or(f->on_disk_path, db_path) : NULL;
    api.facts.sqlite_version = db_library_version();
    api.facts.kubernetes = env_variable(d->env, "KUBERNETES_SERVICE_HOST") != NULL;
    api.facts.disco = status_disco;
    api.facts.disco_ctx = d;
    api.facts.auto_backups = status_backups;
    api.facts.transfers = count_transfers;
    api.facts.transfers_ctx = d;
    if (d->config.observer && d->config.observer->api_config)
        d->config.observer->api_config(d->config.observer->ctx, &api);
    int rc = api_create(d->env, &api, &d->api, &reason);
    if (rc != 0)
        err_set(why, rc, "failed to start HTTP server: %s", text_or(reason.text, err_text_of(rc)));
    return rc;
}

int daemon_start(struct env *e, const struct daemon_config *config,
                 void (*finished)(void *ctx, int status), void *ctx, struct daemon **out,
                 struct err_text *why)
{
    ASSERT(config->flags != NULL);
    ASSERT(finished != NULL);
    struct daemon *d = mem_zalloc(sizeof(*d));
    if (!d)
        return err_set(why, ERR_NOMEM, "out of memory");
    d->env = e;
    d->config = *config;
    d->flags = config->flags;
    bool relative = d->flags->dir[0] != '/' && config->working_dir[0] != '\0';
    (void)snprintf(d->dir, sizeof(d->dir), "%s%s%s", relative ? config->working_dir : "",
                   relative ? "/" : "", d->flags->dir);
    env_disk_watch(e, d->dir, d->flags->on_disk_path);
    d->finished = finished;
    d->ctx = ctx;
    env_turn_init(&d->stop_turn, e, daemon_stop_run, d);
    if (flags_has_http(d->flags))
        (void)snprintf(d->api_url, sizeof(d->api_url), "%s://%s",
                       d->flags->http_cert[0] != '\0' ? "https" : "http", d->flags->http_adv_addr);
    flags_log_unused(e, d->flags);
    int rc = secrets_load(e, d->flags, &d->secrets, why);
    if (rc == 0)
        rc = query_log_load(e, d->flags->query_log, &d->query_log, why);
    if (rc == 0)
        rc = capture_create(e, d->flags->cdc_config, &d->capture, why);
    if (rc == 0 && d->capture && d->flags->embedded &&
        strcmp(d->capture->config.sink_name, "stdout") == 0)
        rc = err_set(why, ERR_INVALID,
                     "-cdc-config: stdout is only for rqlited, not for the library");
    if (rc == 0)
        rc = daemon_open_api(d, why);
    if (rc != 0) {
        capture_destroy(d->capture);
        monitor_destroy(d->monitor);
        secrets_destroy(&d->secrets);
        mem_free(d);
        return rc;
    }
    secrets_watch(&d->secrets);
    d->state_job.run = state_run;
    d->state_job.done = state_done;
    d->state_job_runs = true;
    env_job_submit(e, ENV_LANE_LOG, &d->state_job);
    *out = d;
    observer_notify(d);
    return 0;
}

void daemon_destroy(struct daemon *d)
{
    ASSERT(d->node == NULL);
    ASSERT(d->api == NULL);
    monitor_destroy(d->monitor);
    extensions_close(d->extensions);
    cluster_destroy(d->cluster);
    capture_destroy(d->capture);
    past_restore_destroy(d->past);
    history_destroy(d->history);
    recovery_destroy(d->recovery);
    store_check_destroy(d->store_check);
    auto_backup_destroy(d->backup);
    auto_restore_destroy(d->restore);
    secrets_destroy(&d->secrets);
    mem_free(d);
}
