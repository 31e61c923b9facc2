/* daemon_start.c — starts the parts of a daemon whose HTTP port is open; daemon_parts_start has the order.
 * Each step returns 0, or ERR_CANCELED after a failure or daemon_stop.
 *
 * A node that would create a cluster first checks the store of -auto-backup, and downloads the backup of
 * -auto-restore. It accepts writes after that was loaded. */
#include "daemon_int.h"

#include "config_files.h"
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/store_check.h>
#include <rq/cluster.h>
#include <rq/extensions.h>
#include <rq/limits.h>
#include <rq/monitor.h>
#include <rq/recovery.h>
#include <rq/util/text.h>

#include <string.h>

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

/* ---- the files ------------------------------------------------------------------------------- */

/* Backups begin only after the node has joined. A node that failed then would leave the cluster with
 * a voter that is down. */
static int backup_config_check(struct daemon *d, struct err_text *why)
{
    struct err_text reason = {""};

    if (d->flags->auto_backup[0] == '\0')
        return 0;
    d->takes_over =
        d->flags->auto_restore[0] != '\0' &&
        store_check_is_same_place(d->env, d->flags->auto_restore, d->flags->auto_backup);
    /* A missing directory that may have the backup to restore can be on a volume that is not mounted. And a
     * member must start without its store. */
    const bool writes = !d->takes_over && !d->found.has_state;
    const int rc = auto_backup_check_config(d->env, d->flags->auto_backup, writes, &reason);
    if (rc == 0)
        return 0;
    return err_set(why, rc, "failed to start auto-backups: %.400s",
                   text_or(reason.text, err_text_of(rc)));
}

static int peers_file_check(struct daemon *d, struct err_text *why)
{
    struct err_text reason;
    const int rc = recovery_file_read(d->env, d->dir, d->flags->node_id, &d->listed, &reason);

    if (rc == 0 || rc == ERR_NOT_FOUND)
        return 0;
    return err_set(why, rc, "failed to open store: %.480s", reason.text);
}

struct files_check {
    struct daemon *daemon;
    int claim_rc; /* result of data_dir_claim */
};

static int files_check_run(void *ctx, struct err_text *why)
{
    struct files_check *c = ctx;
    struct daemon *d = c->daemon;
    const uint32_t version_max =
        d->config.cluster_version_max ? d->config.cluster_version_max : CLUSTER_VERSION_MAX;
    const struct cluster_options cluster = cluster_options_of(d->flags);

    TRY(config_files_check(d->env, d->flags, &cluster, why));
    c->claim_rc = data_dir_claim(d->env, d->dir, d->flags, version_max, &d->found, why);
    TRY(c->claim_rc);
    TRY(backup_config_check(d, why));
    if (d->found.has_peers)
        TRY(peers_file_check(d, why));
    auto_restore_remove_leftovers(d->env, d->dir, d->flags->auto_restore[0] != '\0');
    if (!d->found.owns_extensions)
        return 0;
    return extensions_open(d->env, d->flags->extensions_path, d->dir, &d->extensions, why);
}

static int files_check(struct daemon *d)
{
    struct files_check check = {.daemon = d};
    struct err_text why = {""};
    const int rc = env_proc_job(&d->proc, ENV_LANE_LOG, files_check_run, &check, &why);

    if (daemon_is_stopping(d))
        return ERR_CANCELED;
    if (rc != 0) {
        d->failure_rc = check.claim_rc == ERR_BUSY ? ERR_BUSY : 0;
        return daemon_fail(d, text_or(why.text, err_text_of(rc)), "");
    }
    if (d->found.has_state)
        env_log(d->env, "rqlited", "preexisting node state detected in %s", d->dir);
    else
        env_log(d->env, "rqlited",
                "no preexisting node state detected in %s, node may be bootstrapping", d->dir);
    return 0;
}

/* ---- -auto-restore and -auto-backup ---------------------------------------------------------- */

static void restore_failed(void *ctx, const char *why)
{
    (void)daemon_fail(ctx, why, "");
}

static void restore_finished(void *ctx)
{
    env_proc_wake(&((struct daemon *)ctx)->proc);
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
        .finished = restore_finished,
        .ctx = d,
    };
    int rc = archive_target_parse(f->restore_to, f->restore_index, f->restore_cluster,
                                  &config.target, &why);
    if (rc == 0)
        rc = archive_target_as_of_parse(f->restore_as_of, &config.target, &why);
    if (rc == 0)
        rc = auto_restore_start(d->env, &config, &d->restore);
    return rc == 0 ? 0 : daemon_fail(d, err_text_of(rc), "");
}

static void backup_failed(void *ctx, const char *why)
{
    (void)daemon_fail(ctx, "failed to start auto-backups: ", why);
}

/* It waits for the restore, because an earlier start could replace the backup by an empty database. */
static int backup_begin(struct daemon *d)
{
    const struct auto_backup_config config = {
        .path = d->flags->auto_backup, .dir = d->dir, .failed = backup_failed, .ctx = d};

    if (config.path[0] == '\0')
        return 0;
    while (!auto_restore_is_finished(d->restore))
        TRY(env_proc_wait(&d->proc, ENV_NEVER));
    const int rc = auto_backup_start(d->env, d->node, &config, &d->backup);
    return rc == 0 ? 0 : daemon_fail(d, "failed to start auto-backups: ", err_text_of(rc));
}

/* ---- recovery -------------------------------------------------------------------------------- */

static void recovery_settled(void *ctx)
{
    struct daemon *d = ctx;

    d->has_recovered = true;
    env_proc_wake(&d->proc);
}

int daemon_recovery_begin(struct daemon *d)
{
    const struct recovery_config config = {.dir = d->dir,
                                           .raft_addr = d->flags->raft_adv_addr,
                                           .api_url = d->api_url,
                                           .backup_path = d->flags->auto_backup,
                                           .listed = d->listed.count > 0 ? &d->listed : NULL,
                                           .backup = &d->backup,
                                           .settled = recovery_settled,
                                           .ctx = d};

    if (!d->recovery)
        d->recovery = recovery_start(d->env, d->node, &config);
    return d->recovery ? 0 : ERR_NOMEM;
}

static int peers_file_obey(struct daemon *d)
{
    if (daemon_recovery_begin(d) != 0)
        return daemon_fail(d, "failed to open store: ", err_text_of(ERR_NOMEM));
    while (!d->has_recovered)
        TRY(env_proc_wait(&d->proc, ENV_NEVER));
    return 0;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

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
        (void)daemon_fail(d, "clustering failure: ", text.text);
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

static struct node *cluster_create_requested(void *ctx, const struct wire_conf *initial_members)
{
    struct daemon *d = ctx;

    return daemon_node_bootstrap(d, initial_members) == 0 ? d->node : NULL;
}

static int cluster_find(struct daemon *d)
{
    const struct cluster_config config = {
        .options = cluster_options_of(d->flags),
        .owner = {cluster_may_create, cluster_create_requested, d},
        .https = d->secrets.tls ? tls_net(d->secrets.tls) : NULL,
        .anonymous = d->secrets.join_user == NULL,
        .state_found = d->found.has_state,
        .creates_alone = d->found.creates_cluster,
        .api_url = d->api_url,
    };
    struct err_text why = {""};

    d->cluster = cluster_create(d->env, &config);
    if (!d->cluster)
        return daemon_fail(d, "clustering failure: ", err_text_of(ERR_NOMEM));
    const int rc = cluster_enter(d->cluster, &d->proc, d->node, &why);
    if (rc != 0 && why.text[0] != '\0' && !daemon_has_failed(d))
        return daemon_fail(d, "clustering failure: ", why.text);
    return daemon_is_stopping(d) ? ERR_CANCELED : rc;
}

static void http_addresses_log(struct daemon *d)
{
    const struct flags *f = d->flags;
    const char *host = f->http_adv_host[0] != '\0' ? f->http_adv_host : "localhost";
    env_log(d->env, "rqlited", "node HTTP API available at %s", d->api_url);
    env_log(d->env, "rqlited", "connect using the command-line tool via 'rqlite -H %s -p %s%s'",
            host, f->http_adv_port, strncmp(d->api_url, "https:", 6) == 0 ? " -s https" : "");
    env_log(d->env, "rqlited", "visit the console at %s/console/", d->api_url);
}

/* ---- the order ------------------------------------------------------------------------------- */

int daemon_parts_start(struct daemon *d)
{
    if (secrets_watch(&d->secrets) != 0)
        return daemon_fail(d, err_text_of(ERR_NOMEM), "");
    TRY(files_check(d));
    TRY(restore_begin(d));
    TRY(daemon_node_open(d));
    if (d->listed.count > 0)
        TRY(peers_file_obey(d));
    TRY(cluster_find(d));
    d->clustered = true;
    daemon_observer_notify(d);
    node_cluster_ready(d->node);
    monitor_export_begin(d->monitor, d->api);
    if (flags_has_http(d->flags))
        http_addresses_log(d);
    return backup_begin(d);
}
