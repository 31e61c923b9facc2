/* daemon.c — the life of a daemon: one procedure starts its parts, waits, and stops them. daemon_stop
 * cancels the start or the wait. A failure does the same, and leads to exit status 1. */
#include "daemon_int.h"

#include "query_log.h"
#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/past_restore.h>
#include <rq/backup/store_check.h>
#include <rq/capture.h>
#include <rq/cluster.h>
#include <rq/env_watch.h>
#include <rq/extensions.h>
#include <rq/history.h>
#include <rq/monitor.h>
#include <rq/recovery.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

#include <stdio.h>
#include <string.h>

/* ---- the procedure --------------------------------------------------------------------------- */

static void daemon_run(void *ctx)
{
    struct daemon *d = ctx;
    int rc = daemon_parts_start(d);

    while (rc == 0)
        rc = env_proc_wait(&d->proc, ENV_NEVER);
    ASSERT(daemon_is_stopping(d));
    daemon_parts_stop(d);
}

static void daemon_ended(void *ctx)
{
    const struct daemon *d = ctx;

    if (!daemon_has_failed(d))
        env_log(d->env, "rqlited", "rqlite server stopped");
    d->finished(d->ctx, daemon_has_failed(d));
}

void daemon_reload(struct daemon *d)
{
    if (!daemon_is_stopping(d))
        secrets_reload(&d->secrets);
}

/* ---- creation and destruction ---------------------------------------------------------------- */

static int daemon_open(struct daemon *d, struct err_text *why)
{
    TRY(secrets_load(d->env, d->flags, &d->secrets, why));
    TRY(query_log_load(d->env, d->flags->query_log, &d->query_log, why));
    TRY(capture_create(d->env, d->flags->cdc_config, &d->capture, why));
    if (d->capture && d->flags->embedded && strcmp(d->capture->config.sink_name, "stdout") == 0)
        return err_set(why, ERR_INVALID,
                       "-cdc-config: stdout is only for rqlited, not for the library");
    TRY(daemon_api_open(d, why));
    if (env_proc_start(&d->proc, daemon_run, daemon_ended, d) == 0)
        return 0;
    api_destroy(d->api);
    d->api = NULL;
    return err_set(why, ERR_NOMEM, "out of memory");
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
    env_proc_init(&d->proc, e);
    if (flags_has_http(d->flags))
        (void)snprintf(d->api_url, sizeof(d->api_url), "%s://%s",
                       d->flags->http_cert[0] != '\0' ? "https" : "http", d->flags->http_adv_addr);
    flags_log_unused(e, d->flags);
    const int rc = daemon_open(d, why);
    if (rc != 0) {
        daemon_destroy(d);
        return rc;
    }
    *out = d;
    daemon_observer_notify(d);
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
