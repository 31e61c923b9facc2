/* daemon_api.c — configures the API from the flags, and passes its requests to the services. */
#include "daemon_int.h"

#include "facts.h"
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/past_restore.h>
#include <rq/cluster.h>
#include <rq/history.h>
#include <rq/monitor.h>
#include <rq/node/identity.h>
#include <rq/recovery.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <stdio.h>

/* ---- reports --------------------------------------------------------------------------------- */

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

static void count_transfers(void *ctx, struct api_transfers *out)
{
    const struct daemon *d = ctx;
    if (d->backup)
        auto_backup_counters(d->backup, out);
    if (d->restore)
        auto_restore_counters(d->restore, out);
}

/* ---- requests -------------------------------------------------------------------------------- */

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

static int recovery_requested(void *ctx, const struct api_recovery_order *order,
                              api_recovery_done_fn *done, void *done_ctx, struct err_text *why)
{
    struct daemon *d = ctx;

    if (!d->open)
        return err_set(why, ERR_NOT_READY, "store not open");
    if (node_cluster_id(d->node) == 0) /* a bootstrap may still replace such a node */
        return err_set(why, ERR_INVALID, "This node has no data. Use the URL of a survivor.");
    if (daemon_recovery_begin(d) != 0)
        return err_set(why, ERR_NOMEM, "out of memory");
    return recovery_request(d->recovery, order, done, done_ctx, why);
}

/* ---- creation -------------------------------------------------------------------------------- */

static uint32_t positive_count(int64_t v)
{
    return (uint32_t)clamp_i64(v, 1, UINT32_MAX);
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

int daemon_api_open(struct daemon *d, struct err_text *why)
{
    const struct flags *f = d->flags;
    char db_path[DAEMON_PATH_BYTES + sizeof("/db.sqlite")];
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
