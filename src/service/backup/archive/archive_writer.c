/* archive_writer.c — the uploader: decides what the leader stores and removes, in rounds
 * (reference/backups.md, "Uploads"). round_run has the order, and archive_writer.h lists the parts.
 *
 * The store is the only durable state: a new leader continues after what it lists. Followers only look at
 * the store, to keep the entries that it lacks, and to notice that uploads have stopped. */
#include "archive_writer.h"

#include <rq/node/clock.h>
#include <rq/node/entry_fetch.h>
#include <rq/util/text.h>

/* ---- the retention --------------------------------------------------------------------------- */

struct removal {
    struct archive *archive;
    bool has_expired; /* further objects */
    int rc;
    struct err_text why;
};

static int expired_remove(void *removal, struct err_text *why)
{
    struct removal *r = removal;
    struct archive *a = r->archive;
    const struct archive_access access = {
        .env = a->env, .store = a->store, .cancel = &a->proc.cancel};
    int rc = archive_retention_apply(&a->retention, &a->settings, &access, &a->listing,
                                     &r->has_expired, why);

    if (rc == 0 && !r->has_expired)
        rc = archive_retention_of_owners(&a->retention, &a->settings, &access, &a->listing,
                                         &r->has_expired, why);
    archive_look_summarize(a);
    return rc;
}

/* Returns 0 or ERR_CANCELED. *r tells how the removal has ended. */
static int retention_run(struct archive *a, bool is_store_full, struct removal *r)
{
    if (a->retention.cluster_id != a->position.cluster_id)
        a->retention = (struct archive_retention){.cluster_id = a->position.cluster_id,
                                                  .stamp_ms = a->retention.stamp_ms};
    a->retention.is_store_full = is_store_full;
    a->retention.has_rival = a->owner.decision.rival_id != 0;
    a->retention.now_ms =
        min_u64(archive_ms(env_wall_ns(a->env)), archive_ms(node_time(a->node).earliest_ns));
    /* Until a bad object is replaced, an expired snapshot may be the only intact one. */
    const bool may_remove =
        a->snapshot.state == SNAPSHOT_NONE && a->snapshot.reports == a->snapshot.reports_served;
    *r = (struct removal){.archive = a};
    if (may_remove && !archive_is_finishing(a)) /* no quorum confirms the last rounds */
        r->rc = env_proc_job(&a->proc, ENV_LANE_READ, expired_remove, r, &r->why);
    if (env_proc_is_stopping(&a->proc))
        return ERR_CANCELED;
    archive_look_publish(a);
    return 0;
}

/* ---- a round --------------------------------------------------------------------------------- */

static enum archive_look round_begin(struct archive *a)
{
    const struct node_export_position now = node_export_position(a->node);
    const enum archive_look look = archive_schedule_look(a, &now);

    archive_snapshots_on_round_begin(a);
    archive_requests_on_round_begin(a);
    a->position = now;
    if (a->summary.branch_id != 0)
        a->position.cluster_id = a->summary.branch_id;
    return look;
}

/* A store that refuses removals is reported, but still gets its snapshots. */
static void success_record(struct archive *a, const struct removal *r)
{
    a->failures_in_row = 0;
    a->error.text[0] = '\0';
    if (r->rc != 0)
        archive_failure_report(a, &a->error, text_or(r->why.text, err_text_of(r->rc)));
    if (archive_error(a)[0] == '\0' && !archive_is_behind(a))
        a->success_ms = archive_ms(env_wall_ns(a->env));
}

/* Returns as a step. *has_expired: the retention has more to remove. */
static int round_run(struct archive *a, bool *has_expired, struct err_text *why)
{
    const enum archive_look look = round_begin(a);
    struct removal removal;

    if (look == LOOK_NOTHING)
        return a->position.leads ? 0 : ERR_NOT_LEADER;
    TRY(archive_look_run(a, look, why));
    int rc = archive_ownership_secure(a, why);
    if (rc == 0)
        rc = archive_log_store(a, why);
    if (rc == ERR_NOSPC) /* only the retention can make room */
        TRY(retention_run(a, true, &removal));
    TRY(rc);
    TRY(retention_run(a, false, &removal));
    if (!node_export_leads(a->node, a->position.term))
        return ERR_NOT_LEADER;
    success_record(a, &removal);
    *has_expired = removal.has_expired;
    if (!removal.has_expired) /* else snapshots in a row would never let them be removed */
        archive_snapshots_begin_if_needed(a);
    return 0;
}

/* Returns the error for the caller of archive_update. */
static int failure_record(struct archive *a, int rc, const char *why)
{
    /* Without segments, a follower needs no store, and its account may have no access to the archive. */
    if (a->position.leads || a->settings.archive)
        archive_failure_report(a, &a->error, why);
    a->failures_in_row++;
    archive_schedule_relist(a); /* the store may have executed a request whose reply was lost */
    if (a->listing.failed == ERR_VERSION)
        return ERR_VERSION;
    return rc == ERR_DENIED ? ERR_DENIED : ERR_IO;
}

static void failures_forget(struct archive *a)
{
    a->log.lacks_entries = false;
    a->failures_in_row = 0;
    a->error.text[0] = a->key_error.text[0] = '\0';
    archive_snapshots_forget(a);
}

static bool needs_next_round(const struct archive *a, int rc, bool has_expired)
{
    const struct archive_snapshots *s = &a->snapshot;
    const bool has_reports = s->state == SNAPSHOT_NONE && s->reports > s->reports_taken;
    const bool has_work = has_reports || a->log.bad_segment_count > 0 || has_expired;

    return s->state == SNAPSHOT_ENDED || (rc == 0 && has_work);
}

/* Returns the time of the next round that nobody requests. */
static uint64_t round_end(struct archive *a, int rc, bool has_expired, const char *why)
{
    if (rc == ERR_NOT_LEADER)
        failures_forget(a);
    else if (rc != 0)
        rc = failure_record(a, rc, why);
    const uint64_t due_ns = archive_schedule_next(a);
    if (!archive_is_finishing(a) && needs_next_round(a, rc, has_expired))
        archive_schedule_request(a, 0);
    archive_requests_on_round_end(a, rc, has_expired);
    return archive_is_finishing(a) ? ENV_NEVER : due_ns;
}

static void rounds_run(void *archive)
{
    struct archive *a = archive;
    uint64_t due_ns = ENV_NEVER;

    while (archive_schedule_await(a, due_ns) == 0) {
        struct err_text why = {""};
        bool has_expired = false;
        const int rc = round_run(a, &has_expired, &why);
        if (rc == ERR_CANCELED)
            return;
        due_ns = round_end(a, rc, has_expired, why.text);
    }
}

void archive_replace(struct archive *a, const struct archive_object *bad)
{
    const struct node_export_position now = node_export_position(a->node);

    if (!now.leads || bad->cluster_id != a->summary.branch_id)
        return;
    archive_log_report(a, bad, now.index);
    archive_snapshots_report(a, bad);
    archive_schedule_request(a, 0);
}

/* ---- start and stop -------------------------------------------------------------------------- */

int archive_start(struct env *e, struct node *n, const char *path, const char *dir,
                  const struct objstore_config *settings, struct archive **out)
{
    struct archive *a = mem_zalloc(sizeof(*a));
    if (!a)
        return ERR_NOMEM;
    a->env = e;
    a->node = n;
    a->config_path = path;
    a->dir = dir;
    a->settings = *settings;
    a->recipients = settings->recipients;
    a->schedule.requested_ns = env_now_ns(e);
    env_proc_init(&a->proc, e);
    if (archive_snapshots_init(a) != 0 || env_proc_start(&a->proc, rounds_run, NULL, a) != 0) {
        archive_destroy(a);
        return ERR_NOMEM;
    }
    if (settings->archive) {
        node_export_keep(n, 0, a->settings.archive_backlog_bytes);
        node_export_pace(n, 0, archive_schedule_hurry, a);
    }
    *out = a;
    return 0;
}

static void part_stopped(void *archive)
{
    struct archive *a = archive;

    if (--a->stop.waits == 0)
        a->stop.done(a->stop.ctx);
}

void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx)
{
    archive_requests_on_stop(a);
    a->stop.done = stopped;
    a->stop.ctx = ctx;
    a->stop.waits = 2;
    env_proc_stop(&a->proc, part_stopped, a);
    archive_snapshot_stop(a->snapshot.uploader, part_stopped, a);
    /* The callbacks of these two point into the stacks of the uploads. */
    node_export_cancel(a->node);
    entry_fetch_cancel(a->node);
    a->node = NULL;
}

void archive_destroy(struct archive *a)
{
    if (!a)
        return;
    ASSERT(!env_proc_is_running(&a->proc));
    archive_snapshot_destroy(a->snapshot.uploader);
    objstore_free(a->store);
    objstore_free(a->snapshot_store);
    mem_free(a->listing.at);
    mem_free(a);
}
