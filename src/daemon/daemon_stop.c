/* daemon_stop.c — stops the parts of a daemon; daemon_parts_stop has the order. Each part is stopped
 * after those that use it. The procedure is canceled by now, so its waits cannot be. */
#include "daemon_int.h"

#include <rq/backup/auto_backup.h>
#include <rq/backup/auto_restore.h>
#include <rq/backup/past_restore.h>
#include <rq/backup/store_check.h>
#include <rq/cluster.h>
#include <rq/cluster/leave.h>
#include <rq/history.h>
#include <rq/monitor.h>
#include <rq/node/export.h>
#include <rq/node/speed.h>
#include <rq/recovery.h>
#include <rq/util/clamp.h>

enum {
    STOP_GRACE_MS = 10 * 1000,
    TRANSFER_MS = 7 * 1000, /* the wait for the holders of writers, and an election */
};

/* ---- the clients ----------------------------------------------------------------------------- */

/* Without credentials, a node can remove itself only while it is the leader. */
static bool may_transfer_early(const struct daemon *d)
{
    const struct flags *f = d->flags;
    if (f->raft_cluster_remove_shutdown && f->auth[0] != '\0' && !d->secrets.join_user)
        return false;
    return f->raft_shutdown_stepdown && d->stop_wait_ms > 0;
}

/* A supervisor may kill a node whose drain takes long, so its leadership ends within
 * -shutdown-timeout. Not at once, because a transfer gives exclusive transactions less time. */
static void transfer_timer_fired(struct env_timer *t)
{
    struct daemon *d = t->ctx;
    if (may_transfer_early(d))
        (void)!node_transfer(d->node, slice_of(NULL, 0), NULL, NULL); /* fails on a follower */
}

static void clients_drain(struct daemon *d)
{
    const uint64_t delay_ms = d->stop_wait_ms - min_u64(d->stop_wait_ms, TRANSFER_MS);
    struct countdown drain = {.daemon = d};

    if (d->node)
        node_decline_leadership(d->node);
    env_timer_init(&d->transfer_timer, d->env, transfer_timer_fired, d);
    env_timer_arm(&d->transfer_timer, delay_ms * ENV_MS_NS);
    api_drain(d->api, d->stop_wait_ms, countdown_done, countdown_add(&drain));
    countdown_await(&drain);
    env_timer_disarm(&d->transfer_timer);
}

static void connections_close(struct daemon *d)
{
    struct countdown stop = {.daemon = d};

    api_changes_set(d->api, NULL);
    api_stop(d->api, max_u64(STOP_GRACE_MS, d->stop_wait_ms), countdown_done, countdown_add(&stop));
    countdown_await(&stop);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static bool has_other_members(const struct node *n)
{
    struct node_status status;
    node_status_get(n, &status);
    return node_status_self(&status) && status.member_count > 1;
}

static void cluster_left(void *countdown, int rc, const char *why)
{
    struct daemon *d = ((struct countdown *)countdown)->daemon;

    if (rc == 0)
        env_log(d->env, "cluster-remove",
                "removed this node successfully from cluster before shutdown");
    else
        (void)daemon_fail(d, "failed to remove this node from cluster before shutdown: ", why);
    countdown_done(countdown);
}

/* -raft-cluster-remove-shutdown. Not if the node is the only member, or after a failed start. */
static void cluster_leave(struct daemon *d)
{
    struct countdown leave = {.daemon = d};

    if (!d->flags->raft_cluster_remove_shutdown || daemon_has_failed(d) || !d->node ||
        !has_other_members(d->node))
        return;
    env_log(d->env, "cluster-remove",
            "initiating removal of this node from cluster before shutdown");
    if (leave_start(d->env, d->node, d->secrets.join_user, d->secrets.join_password,
                    may_transfer_early(d), cluster_left, countdown_add(&leave)) == 0)
        countdown_await(&leave);
}

/* ---- the services ---------------------------------------------------------------------------- */

static void last_upload_done(void *countdown)
{
    node_export_last_end(((struct countdown *)countdown)->daemon->node);
}

static bool last_upload_begin(void *countdown)
{
    return auto_backup_finish(((struct countdown *)countdown)->daemon->backup, last_upload_done,
                              countdown);
}

static void backup_stop(void *countdown)
{
    auto_backup_stop(((struct countdown *)countdown)->daemon->backup, countdown_done, countdown);
}

/* The node may stop after this call, while their jobs still run. */
static void services_stop(struct daemon *d, struct countdown *parts)
{
    monitor_stop(d->monitor, countdown_done, countdown_add(parts));
    if (d->restore)
        auto_restore_stop(d->restore, countdown_done, countdown_add(parts));
    if (d->store_check)
        store_check_stop(d->store_check, countdown_done, countdown_add(parts));
    if (d->recovery)
        recovery_stop(d->recovery, countdown_done, countdown_add(parts));
    if (d->past)
        past_restore_stop(d->past, countdown_done, countdown_add(parts));
    if (d->history)
        history_stop(d->history, countdown_done, countdown_add(parts));
    if (d->backup) /* the node stops it, after a last upload */
        node_export_last_offer(d->node, (struct node_last_export){last_upload_begin, backup_stop,
                                                                  countdown_add(parts)});
}

static void secrets_stop(struct secrets *s, struct countdown *parts)
{
    env_proc_stop(&s->watch, countdown_done, countdown_add(parts));
    if (s->auth_queue)
        auth_queue_stop(s->auth_queue, countdown_done, countdown_add(parts));
    if (s->tls)
        tls_stop(s->tls, countdown_done, countdown_add(parts));
    if (s->node_tls)
        tls_stop(s->node_tls, countdown_done, countdown_add(parts));
}

void daemon_parts_stop(struct daemon *d)
{
    struct countdown parts = {.daemon = d}; /* those that stop while the next steps run */

    if (d->cluster)
        cluster_stop(d->cluster, countdown_done, countdown_add(&parts));
    if (daemon_has_failed(d) || !d->open || d->stop_wait_ms == 0)
        daemon_stop_skip_waits(d);
    clients_drain(d);
    connections_close(d);
    monitor_export_end(d->monitor);
    daemon_node_withdraw(d);
    cluster_leave(d);
    services_stop(d, &parts);
    if (d->node)
        daemon_node_close(d);
    api_destroy(d->api);
    d->api = NULL;
    daemon_observer_notify(d);
    secrets_stop(&d->secrets, &parts);
    countdown_await(&parts);
}
