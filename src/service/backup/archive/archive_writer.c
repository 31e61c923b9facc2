/* archive_writer.c — the uploader: decides what the leader stores and removes, in rounds
 * (docs/reference/operations.md §12.1).
 *
 *   look ─► a quorum confirms the leader ─► claim ─► segment ─► end marker ─► fill holes ─► merge ─► retention
 *   ─► begin a snapshot
 *
 * With "archive": true there is a round in each archive_interval. Otherwise there are no segments, and
 * rounds run on request, and now and then to notice another owner. While nothing changes, most rounds are left
 * out. A snapshot can take hours, so it is uploaded beside the following rounds, and its end starts another
 * one. A load starts rounds early, and waits for them unless they fail.
 *
 * The store is the only durable state: a new leader continues after what it lists. Followers only look at
 * the store, to keep the entries that it lacks, and to notice that uploads have
 * stopped. */
#include "archive_int.h"

#include <rq/node.h>
#include <rq/node/clock.h>
#include <rq/node/entry_fetch.h>
#include <rq/node/recovery.h>
#include <rq/node/version.h>
#include <rq/util/prng.h>
#include <rq/util/probe.h>
#include <rq/util/text.h>

enum {
    /* Between two whole listings of a leader, in rounds that are not left out, unless something unexpected may
     * be in the store. */
    LIST_ROUNDS = 60,
    IDLE_FOLLOWER_ROUNDS = 360, /* between two looks of a follower that has nothing new */
    FOLLOWER_ROUNDS = 60,       /* between two looks of a follower whose changes the store lacks */
    RECHECK_ROUNDS = 6,         /* the same, once the store has lacked a change at a look */
    IDLE_ROUNDS = 30,           /* the most from one round of an idle leader to the next */
    IDLE_S = 5 * 60,        /* the same as a time, and the pause between rounds without segments */
    IDLE_MARKER_PAUSES = 3, /* of that length, between two end markers */
    BACKOFF_MAX = 6,        /* intervals */
    CONFIRM_MS = 5,         /* between two checks for the confirmation */
    HURRY_MS = 100,         /* between rounds while a load waits */
    HURRY_FAILURES = 3,     /* after so many in a row, it no longer waits */
    BAD_SEGMENTS_MAX = 16,
};

struct snapshots {
    struct archive_snapshot *uploader;
    enum {
        SNAPSHOT_NONE,
        SNAPSHOT_RUNNING,
        SNAPSHOT_ENDED, /* and no round has begun since, so the listing may lack its objects */
    } state;
    uint64_t base;     /* of the running one */
    bool has_uploaded; /* the ended one may have changed the store */
    uint64_t reports, reports_taken,
        reports_served; /* of bad objects: all; before its start; before a success */
    uint64_t failures_in_row, after_ns; /* one that is merely due does not begin earlier */
    uint64_t count, bytes;
    struct err_text error;
};

struct update { /* a call of archive_update */
    enum { UPDATE_NONE, UPDATE_QUEUED, UPDATE_RUNNING } state;
    bool needs_snapshot, awaits_snapshot; /* it has not begun; it has */
    void (*done)(void *ctx, int rc);
    void *ctx;
};

struct ownership {
    struct archive_decision decision; /* of the last round */
    uint64_t term;                    /* of that round; 0: none yet */
    struct archive_parents parents;
    struct archive_claims authentic;
    uint64_t ordered_id;      /* see archive_take_over */
    uint32_t claims_in_round; /* that were stored */
    struct wire_conf members; /* for the claim that is being stored */
};

/* How much a round reads of the store. */
enum look {
    LOOK_NOTHING,
    LOOK_CLAIMS,
    LOOK_NEW, /* the claims, and the recent segments and end markers */
    LOOK_ALL,
};

struct schedule {
    enum look look;          /* of this round */
    uint32_t rounds_to_list; /* 0: the next look must be at all objects */
    uint32_t left_out;       /* rounds since the last look */
    uint32_t idle_pause;     /* a leader leaves out so many if nothing changes; it doubles */
    uint64_t look_ns;        /* start of the last round with a look */
    /* A change that the store lacked, and since when this node has it; 0: none. */
    uint64_t lacking_index, lacking_ns;
    uint64_t stopped_ns; /* see archive_counters */
};

struct finish {              /* a call of archive_finish */
    void (*done)(void *ctx); /* NULL: there is none, or it has ended */
    void *ctx;
    bool is_requested;
    bool has_round; /* the present round has begun after the call */
};

struct archive {
    struct env *env;
    struct node *node; /* NULL after archive_stop */
    const char *config_path, *dir;
    struct objstore_config settings;

    struct env_task task; /* its job owns the fields from here to `replaced` while it runs */
    struct objstore *store, *snapshot_store; /* the job only opens the second one */
    atomic_uint stalls;                      /* of both; any thread */
    struct archive_listing listing;
    struct archive_summary found;
    struct node_export_position position; /* of this round, with the id of the branch */
    struct archive_lineage lineage;
    struct ownership owner;
    struct schedule schedule;
    bool may_change_keys;            /* no upload uses settings.recipients */
    struct err_text found_key_error; /* why those are not the configured ones; "": they are */
    uint64_t least_merge_base;       /* the log of this leader lacks earlier entries */
    uint64_t checked_term;           /* in which this leader has chosen the branch */
    uint64_t spare_bytes;            /* of the disk, above the reserve of the node */
    struct archive_retention retention;
    bool has_expired_objects;
    struct archive_object replaced; /* the segment that is being uploaded again; last 0: none */

    void (*then)(struct archive *a); /* follows the job if it succeeds */
    struct archive_summary summary;  /* copy of `found` for the LOOP thread */
    enum { ROUND_PAUSED, ROUND_SOON, ROUND_RUNNING } round;
    uint64_t listed_ns;
    bool lacks_entries;      /* the log does not continue the archive */
    uint64_t fill_base;      /* this round has tried the holes that begin before it; 0: none */
    uint64_t archived_bytes; /* see node_export_pace */
    uint64_t failures, failures_in_row, success_ms, vanished_ms;
    struct err_text error;     /* of the last round */
    struct err_text key_error; /* copy of found_key_error */

    struct archive_upload upload; /* of segments and end markers */
    struct archive_object bad_segments[BAD_SEGMENTS_MAX];
    size_t bad_segment_count;
    bool has_bad_end;
    struct snapshots snapshot;
    struct update update;
    struct finish finish;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static void summarize(struct archive *a)
{
    archive_summary_make(&a->found, &a->listing, a->position.cluster_id, &a->settings);
    a->found.ms = archive_ms(env_wall_ns(a->env));
    a->found.run =
        archive_merge_next(&a->listing, a->position.cluster_id, a->least_merge_base, &a->settings);
}

/* Opening creates the directory of a store. That must happen at the start: later, a missing directory
 * may be a volume that is not mounted. */
static int stores_open(struct archive *a)
{
    struct objstore_config unused;
    int rc = 0;

    if (!a->store) {
        rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &unused, &a->store,
                           &a->task.why);
        objstore_count_stalls(a->store, &a->stalls);
    }
    if (rc == 0 && !a->snapshot_store) {
        rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &unused, &a->snapshot_store,
                           &a->task.why);
        objstore_count_stalls(a->snapshot_store, &a->stalls);
    }
    return rc;
}

/* Another leader may have written exports with times. The sign of that is more manifests than this one
 * would keep; the folder of the exports can be too large to list it without a reason. */
static bool may_have_stamps(const struct archive *a, bool elected)
{
    const struct archive_span all =
        archive_listing_span(&a->listing, a->position.cluster_id, ARCHIVE_MANIFEST);

    if (a->settings.timestamp || a->retention.stamp_ms != 0)
        return true;
    return elected && a->settings.archive_retention_ns == 0 && all.end - all.begin > 1;
}

/* A later leader's objects also look like those of another log. So the choice has an effect only after
 * a quorum has confirmed this leader. */
static void branch_choose(struct archive *a, bool elected)
{
    struct archive_lineage *l = &a->lineage;

    l->term = a->position.leads ? a->position.term : 0;
    l->branch_id = elected ? 0 : a->found.branch_id;
    l->branch_id = archive_lineage_branch(&a->listing, l);
    a->position.cluster_id = l->branch_id;
}

static void recipients_renew(struct archive *a)
{
    struct err_text why = {""};

    if (a->settings.recipients.count == 0 || !a->may_change_keys)
        return;
    const uint32_t before = age_keys_tag(&a->settings.recipients);
    if (objstore_recipients_read(a->store, &a->settings.recipients, &why) != 0) {
        (void)err_set(&a->found_key_error, 0, "the former recipients are still used: %.400s",
                      why.text);
        return;
    }
    a->found_key_error.text[0] = '\0';
    if (age_keys_tag(&a->settings.recipients) == before)
        return;
    env_log(a->env, "archive", "backups are now encrypted for other recipients");
    a->schedule.look = LOOK_ALL;
}

/* Returns what differs after another owner, term, snapshot or retention. */
static uint64_t listing_hash(const struct archive *a)
{
    const struct archive_claim *owner = archive_claims_owner(&a->listing.claims);
    const struct archive_object end = archive_listing_end(&a->listing, a->position.cluster_id);
    const uint64_t fields[] = {
        owner ? owner->epoch : 0, owner ? owner->term : 0, owner ? owner->start_id : 0,
        end.newest_base,          end.kept_base,           end.last != 0};

    return prng_hash(0, fields, sizeof(fields));
}

/* Returns the base of the oldest entries that a leader may still upload, if this node has those from
 * least_base on. */
static uint64_t needed_base(const struct archive_summary *s, uint64_t least_base)
{
    const struct archive_hole *hole = archive_summary_hole(s, least_base);

    return min_u64(s->run.count > 0 ? s->run.base : s->index, hole ? hole->base : UINT64_MAX);
}

/* Reads less than all objects. *is_enough: the rest of the listing can be assumed to be current. */
static int listing_update(struct archive *a, bool *is_enough)
{
    const struct archive_summary *s = &a->found;
    const uint64_t before = listing_hash(a);
    const uint64_t index = min_u64(needed_base(s, 0), s->end.last);
    const int rc =
        a->schedule.look == LOOK_CLAIMS
            ? archive_claims_read(&a->listing.claims, a->store, &a->task.cancel, &a->task.why)
            : archive_listing_extend(&a->listing, a->store, a->position.cluster_id, index,
                                     &a->task.cancel, &a->task.why);

    *is_enough = listing_hash(a) == before;
    if (rc == 0 && a->schedule.look == LOOK_NEW)
        summarize(a);
    return rc;
}

static int listing_renew(struct archive *a)
{
    const bool elected = a->position.leads && a->position.term != a->checked_term;

    a->schedule.rounds_to_list = LIST_ROUNDS;
    const int rc = archive_listing_read(&a->listing, a->store, &a->task.cancel, &a->task.why);
    if (rc != 0)
        return rc;
    branch_choose(a, elected);
    summarize(a);
    if (a->position.leads && may_have_stamps(a, elected))
        a->retention.stamp_ms = (uint64_t)objstore_oldest_stamp(a->store, &a->task.cancel) * 1000;
    if (elected)
        a->checked_term = a->position.term;
    return 0;
}

static int look_run(void *ctx)
{
    struct archive *a = ctx;
    bool is_enough = false;
    int rc = stores_open(a);

    if (rc != 0)
        return rc;
    a->spare_bytes = archive_spare_bytes(a->env, a->dir);
    if (a->position.leads)
        recipients_renew(a);
    if (a->schedule.look != LOOK_ALL)
        rc = listing_update(a, &is_enough);
    return rc || is_enough ? rc : listing_renew(a);
}

/* A claim of this history as a rival has served its purpose when it becomes the owner. The claim of the rival
 * that it replaces stays, although it may be from a time when both had the same log. */
static int claim_run(void *ctx)
{
    struct archive *a = ctx;
    const struct archive_claim *claim = &a->owner.decision.claim;
    struct archive_claims *claims = &a->listing.claims;
    char path[DB_PATH_MAX + 32];
    const struct archive_access access = {
        .env = a->env, .store = a->store, .download_path = path, .cancel = &a->task.cancel};
    struct err_text unused;

    (void)snprintf(path, sizeof(path), "%s/rqlite-backup-temp-claim", a->dir);
    const int rc = archive_claim_store(&access, claim, &a->owner.members, &a->task.why);
    if (rc != 0)
        return rc;
    for (const struct archive_claim *x = claims->at; x < claims->at + claims->count; x++)
        if (x->kind == ARCHIVE_CLAIM_RIVAL && x->epoch < claim->epoch &&
            x->branch_id != claim->parent_id && archive_lineage_has_claim(&a->lineage, x))
            (void)!archive_claim_remove(&access, x, &unused);
    const int list_rc = archive_claims_read(claims, a->store, &a->task.cancel, &a->task.why);
    if (list_rc == 0) {
        branch_choose(a, false);
        summarize(a);
    }
    return list_rc;
}

/* Returns true if the object that was just stored takes the place of o. */
static bool is_replaced(const struct archive *a, const struct archive_object *o)
{
    const struct archive_object *stored = &a->upload.object;

    if (o->cluster_id != stored->cluster_id || o->kind != stored->kind || o->term > stored->term)
        return false;
    if (o->crc == stored->crc)
        return false;
    if (o->kind == ARCHIVE_END)
        return o->last <= stored->last;
    return a->replaced.last != 0 && o->base == stored->base && o->last == stored->last;
}

/* A store may protect its objects for some time, so a failure to remove one is no error. */
static int add_run(void *ctx)
{
    enum { REMOVALS_MAX = 100 };
    struct archive *a = ctx;
    char name[ARCHIVE_NAME_MAX];
    struct err_text unused;
    const int rc = archive_listing_add(&a->listing, &a->upload.object);

    for (size_t i = 0, count = 0; i < a->listing.count && count < REMOVALS_MAX; i++) {
        struct archive_object *o = &a->listing.at[i];
        if (!is_replaced(a, o))
            continue;
        if (objstore_archive_remove(a->store, archive_object_name(o, name), &a->task.cancel,
                                    &unused))
            break;
        o->cluster_id = 0;
        count++;
    }
    archive_listing_compact(&a->listing);
    if (rc == 0 && !a->finish.has_round)
        archive_merge_remove(&(struct archive_access){.store = a->store, .cancel = &a->task.cancel},
                             &a->listing, a->position.cluster_id);
    summarize(a);
    return rc;
}

static int retention_run(void *ctx)
{
    struct archive *a = ctx;
    const struct archive_access access = {
        .env = a->env, .store = a->store, .cancel = &a->task.cancel};
    int rc = archive_retention_apply(&a->retention, &a->settings, &access, &a->listing,
                                     &a->has_expired_objects, &a->task.why);

    if (rc == 0 && !a->has_expired_objects)
        rc = archive_retention_of_owners(&a->retention, &a->settings, &access, &a->listing,
                                         &a->has_expired_objects, &a->task.why);
    summarize(a);
    return rc;
}

/* ---- between rounds -------------------------------------------------------------------------- */

static void round_begin(void *ctx);

static uint64_t pause_ns(const struct archive *a, uint64_t failures_in_row)
{
    return (uint64_t)a->settings.archive_interval_ns * clamp_u64(failures_in_row, 1, BACKOFF_MAX);
}

/* During a round it does nothing: round_end finds out if another one is needed. */
static void round_soon(struct archive *a, uint64_t ms)
{
    if (a->round != ROUND_PAUSED)
        return;
    a->round = ROUND_SOON;
    env_task_after(&a->task, ms * ENV_MS_NS, round_begin);
}

/* The node calls this while a load waits for the archive. Starts the next round early, and returns
 * false if the load should not wait, because the archive makes no progress. */
static bool hurry(void *ctx)
{
    struct archive *a = ctx;

    if (!node_export_position(a->node).leads || a->failures_in_row >= HURRY_FAILURES ||
        (a->lacks_entries && a->snapshot.failures_in_row > 0))
        return false;
    round_soon(a, HURRY_MS);
    return true;
}

static void failure_report(struct archive *a, struct err_text *to, const char *why)
{
    (void)text_copy(to->text, sizeof(to->text), slice_str(why));
    if (a->settings.archive) /* else the caller of archive_update logs it */
        env_error(a->env, "archive", "failed to update the archive: %s", why);
    a->failures++;
}

/* Returns true if the newest moment lacks entries that were committed before this round. */
static bool is_behind(const struct archive *a)
{
    return a->settings.archive && a->summary.reach < a->position.index;
}

static bool lacks_changes(const struct archive *a)
{
    return a->summary.reach < catalog_last_change(node_catalog(a->node), 0);
}

/* Takes the place of the rest of round_end. */
static void finish_continue(struct archive *a, int rc)
{
    struct finish *f = &a->finish;
    void (*done)(void *ctx) = f->done;
    const bool has_failed = rc != 0 || a->snapshot.error.text[0] != '\0';

    if (!done)
        return;
    if (!f->has_round || (lacks_changes(a) && !has_failed)) {
        /* The end of a snapshot begins a round. */
        if (!f->has_round || a->snapshot.state != SNAPSHOT_RUNNING)
            round_soon(a, 0);
        return;
    }
    PROBE(LAST_UPLOAD, !lacks_changes(a));
    if (!lacks_changes(a))
        env_log(a->env, "archive", "the backup has all changes, up to index %" PRIu64,
                a->summary.reach);
    else if (rc == ERR_NOT_LEADER)
        env_log(a->env, "archive", "the changes after index %" PRIu64 " are left to another leader",
                a->summary.reach);
    else
        env_warn(a->env, "archive", "the backup lacks the changes after index %" PRIu64 ": %s",
                 a->summary.reach, archive_error(a));
    f->done = NULL;
    done(f->ctx);
}

/* rc: 0, ERR_NOT_LEADER, or ERR_IO, ERR_DENIED or ERR_VERSION with a->error. */
static void round_end(struct archive *a, int rc)
{
    const struct snapshots *s = &a->snapshot;
    struct update *u = &a->update;
    const bool has_reports = s->state == SNAPSHOT_NONE && s->reports > s->reports_taken;
    const bool has_work = has_reports || a->bad_segment_count > 0 || a->has_expired_objects;

    a->round = ROUND_PAUSED;
    if (a->finish.is_requested) {
        finish_continue(a, rc);
        return;
    }
    if (u->state == UPDATE_QUEUED || s->state == SNAPSHOT_ENDED || (rc == 0 && has_work))
        round_soon(a, 0);
    else if (a->settings.archive)
        env_task_after(&a->task, pause_ns(a, a->failures_in_row), round_begin);
    else
        env_task_after(&a->task, IDLE_S * ENV_S_NS, round_begin);

    const bool depends_on_snapshot =
        u->needs_snapshot || u->awaits_snapshot || is_behind(a) || s->state == SNAPSHOT_ENDED;
    const bool waits =
        rc == 0 && depends_on_snapshot && (s->state != SNAPSHOT_NONE || a->has_expired_objects);
    /* A snapshot that fails again and again must not keep the caller waiting. */
    const bool has_failed = s->error.text[0] != '\0' && !u->needs_snapshot && !u->awaits_snapshot;
    if (u->state != UPDATE_RUNNING || (waits && !has_failed))
        return;
    u->state = UPDATE_NONE;
    u->done(u->ctx, rc == 0 && archive_error(a)[0] != '\0' ? ERR_IO : rc);
}

static void fail(struct archive *a, const char *why)
{
    /* Without segments, a follower needs no store, and its account may have no access to the archive. */
    if (a->position.leads || a->settings.archive)
        failure_report(a, &a->error, why);
    a->failures_in_row++;
    a->schedule.rounds_to_list = 0; /* the store may have executed a request whose reply was lost */
    if (a->listing.failed == ERR_VERSION)
        round_end(a, ERR_VERSION);
    else
        round_end(a, a->task.rc == ERR_DENIED ? ERR_DENIED : ERR_IO);
}

static void end_as_follower(struct archive *a)
{
    a->lacks_entries = false;
    a->failures_in_row = a->snapshot.failures_in_row = a->snapshot.after_ns = 0;
    a->error.text[0] = a->snapshot.error.text[0] = a->key_error.text[0] = '\0';
    round_end(a, ERR_NOT_LEADER);
}

/* ---- snapshots ------------------------------------------------------------------------------- */

static void snapshot_done(void *ctx, const struct archive_snapshot_result *result)
{
    struct archive *a = ctx;
    struct snapshots *s = &a->snapshot;

    ASSERT(s->state == SNAPSHOT_RUNNING);
    s->state = SNAPSHOT_ENDED;
    s->has_uploaded = result->rc != 0 || result->bytes > 0;
    s->bytes += result->bytes;
    if (result->rc == 0 || result->rc == ERR_NOT_READY)
        s->reports_served = s->reports_taken;
    if (result->rc == 0) {
        s->count += result->bytes > 0;
        s->failures_in_row = s->after_ns = 0;
        s->error.text[0] = '\0';
    } else if (result->rc == ERR_NOT_LEADER) {
        a->update.needs_snapshot |= a->update.awaits_snapshot;
    } else {
        s->after_ns = env_now_ns(a->env) + pause_ns(a, ++s->failures_in_row);
        failure_report(a, &s->error, result->why);
    }
    a->update.awaits_snapshot = false;
    round_soon(a, 0);
}

/* With segments. A time in the future is from a wrong clock, and must not stop the snapshots. */
static bool snapshot_is_due(const struct archive *a)
{
    const struct archive_object *m = &a->summary.manifest;
    const uint64_t now_ms = archive_ms(env_wall_ns(a->env));
    const uint64_t distance_ms = max_u64(now_ms, m->ms) - min_u64(now_ms, m->ms);

    if (is_behind(a) || a->summary.needs_other_keys || (m->flags & ARCHIVE_STANDALONE))
        return true;
    return a->position.index > m->last &&
           distance_ms >= (uint64_t)a->settings.archive_snapshot_ns / ENV_MS_NS;
}

static void snapshot_begin(struct archive *a, enum archive_snapshot_cause cause)
{
    struct snapshots *s = &a->snapshot;

    s->state = SNAPSHOT_RUNNING;
    s->base = node_catalog(a->node)->index;
    s->reports_taken = s->reports;
    archive_snapshot_begin(s->uploader, a->snapshot_store, &a->position, cause);
}

static void snapshot_begin_if_needed(struct archive *a)
{
    struct snapshots *s = &a->snapshot;
    const bool is_requested = a->update.state == UPDATE_RUNNING && a->update.needs_snapshot;
    const bool is_due =
        s->reports > s->reports_served || (a->settings.archive && snapshot_is_due(a));
    const bool is_partial = a->summary.manifest.flags & ARCHIVE_PARTIAL;
    const bool may_begin = a->settings.archive && env_now_ns(a->env) >= s->after_ns;
    const bool is_needed = is_due || is_partial || s->failures_in_row > 0;
    enum archive_snapshot_cause cause = is_requested ? ARCHIVE_IF_CHANGED : ARCHIVE_IF_READABLE;

    if (s->state != SNAPSHOT_NONE)
        return;
    if (a->finish.is_requested) { /* segments are enough, unless some are missing */
        if (lacks_changes(a) && s->error.text[0] == '\0' && (!a->settings.archive || is_behind(a)))
            snapshot_begin(a, ARCHIVE_ALWAYS);
        return;
    }
    if (!is_requested && s->reports == s->reports_taken && !(may_begin && is_needed))
        return;
    if (is_due)
        cause = ARCHIVE_ALWAYS;
    if (is_requested) {
        a->update.needs_snapshot = false;
        a->update.awaits_snapshot = true;
    }
    snapshot_begin(a, cause);
}

/* ---- a round --------------------------------------------------------------------------------- */

static void summary_publish(struct archive *a)
{
    const struct archive_object *known = &a->summary.manifest;

    /* A new snapshot follows at once, and then nothing would show that the earlier moments are lost. */
    if (known->last != 0 && known->cluster_id == a->found.branch_id &&
        a->found.manifest.last == 0) {
        env_warn(a->env, "archive", "all snapshots of this cluster have vanished from the store");
        a->vanished_ms = a->found.ms;
    }
    a->summary = a->found;
    a->key_error = a->found_key_error;
    if (!a->settings.archive)
        return;
    node_export_keep(a->node, needed_base(&a->summary, node_export_first_index(a->node) - 1),
                     min_u64(a->spare_bytes / 4, a->settings.archive_backlog_bytes));
    if (a->summary.index >= a->position.index)
        a->archived_bytes = a->position.proposed_bytes;
    node_export_pace(a->node, a->archived_bytes, hurry, a);
}

static void job_done(void *ctx)
{
    struct archive *a = ctx;

    summary_publish(a);
    if (a->task.rc != 0)
        fail(a, text_or(a->task.why.text, err_text_of(a->task.rc)));
    else
        a->then(a);
}

static void submit(struct archive *a, env_task_work_fn *work, void (*then)(struct archive *))
{
    env_task_run(&a->task, ENV_LANE_READ, work, job_done);
    a->then = then;
}

/* A store that refuses removals is reported, but still gets its snapshots. */
static void round_complete(void *ctx)
{
    struct archive *a = ctx;

    summary_publish(a);
    if (!node_export_leads(a->node, a->position.term)) {
        end_as_follower(a);
        return;
    }
    a->failures_in_row = 0;
    a->error.text[0] = '\0';
    if (a->task.rc != 0)
        failure_report(a, &a->error, text_or(a->task.why.text, err_text_of(a->task.rc)));
    if (archive_error(a)[0] == '\0' && !is_behind(a))
        a->success_ms = archive_ms(env_wall_ns(a->env));
    if (!a->has_expired_objects) /* else snapshots in a row would never let them be removed */
        snapshot_begin_if_needed(a);
    round_end(a, 0);
}

static void retention_submit(struct archive *a, bool is_store_full, env_task_step_fn *then)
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
    if (may_remove && !a->finish.is_requested) { /* no quorum confirms the last rounds */
        env_task_run(&a->task, ENV_LANE_READ, retention_run, then);
        return;
    }
    then(a);
}

static void retention_begin(struct archive *a)
{
    retention_submit(a, false, round_complete);
}

static void upload_failed(void *ctx)
{
    struct archive *a = ctx;

    summary_publish(a);
    fail(a, a->upload.why.text);
}

static void object_upload(struct archive *a, struct archive_object o)
{
    o.cluster_id = a->position.cluster_id;
    o.term = a->position.term;
    archive_upload_begin(&a->upload, a->store, &o);
}

/* At most one in each round, after all that is more urgent. */
static void merge_begin(struct archive *a)
{
    const struct archive_run *run = &a->summary.run;

    if (!run->is_due || !a->settings.archive || a->finish.is_requested) {
        retention_begin(a);
        return;
    }
    a->upload.piece_bytes = UINT64_MAX;
    object_upload(a, (struct archive_object){.kind = ARCHIVE_SEGMENT,
                                             .base = run->base,
                                             .last = run->last,
                                             .merged_count = run->count});
}

/* A member that has the entries of a hole may have returned. Each round asks once for each hole. */
static void hole_fill(struct archive *a)
{
    const struct archive_hole *hole = archive_summary_hole(&a->summary, a->fill_base);

    if (!hole || !a->settings.archive || a->finish.is_requested) {
        merge_begin(a);
        return;
    }
    a->fill_base = hole->base + 1;
    a->upload.piece_bytes = a->settings.archive_piece_bytes;
    object_upload(a, (struct archive_object){
                         .kind = ARCHIVE_SEGMENT, .base = hole->base, .last = hole->last});
}

static uint64_t idle_pause_max_ns(const struct archive *a)
{
    return min_u64(IDLE_ROUNDS * (uint64_t)a->settings.archive_interval_ns, IDLE_S * ENV_S_NS);
}

/* The longer a cluster has been idle, the more seldom its marker gets a new time. */
static bool marker_time_is_due(const struct archive *a, uint64_t ms)
{
    const struct archive_summary *s = &a->summary;
    const uint64_t idle_ms = s->end.ms - min_u64(s->end.ms, s->entry_ms);
    const uint64_t pause_ms =
        min_u64(idle_ms, IDLE_MARKER_PAUSES * idle_pause_max_ns(a) / ENV_MS_NS);
    const bool is_requested = a->update.state == UPDATE_RUNNING && a->update.needs_snapshot;

    return ms != s->end.ms && (ms < s->end.ms || ms - s->end.ms >= pause_ms || is_requested);
}

/* Without the time in the marker, a restore could not tell an idle cluster from writes that were never
 * uploaded. Times of entries are rounded up, so the current millisecond is not covered. */
static void end_mark(struct archive *a)
{
    const struct archive_summary *s = &a->summary;
    const struct node_idle *idle = &a->position.idle;
    struct archive_object end = {.kind = ARCHIVE_END, .last = max_u64(s->index, s->reach)};

    if (a->settings.archive && idle->index == end.last && idle->wall_ns > 0)
        end.ms = archive_ms(idle->wall_ns) - 1;
    else if (a->settings.archive && s->end.ms >= s->entry_ms)
        end.ms = s->end.ms;
    end.newest_base = max_u64(s->end.newest_base, s->manifest.base);
    end.kept_base = s->end.last != 0 ? s->end.kept_base : s->oldest_base;
    if (a->retention.cluster_id == a->position.cluster_id)
        end.kept_base = max_u64(end.kept_base, a->retention.kept_base);
    const bool has_other_bases =
        end.newest_base != s->end.newest_base || end.kept_base != s->end.kept_base;
    const bool differs = has_other_bases || end.last != s->end.last ||
                         marker_time_is_due(a, end.ms) || a->has_bad_end ||
                         archive_has_other_keys(&a->settings, &s->end);
    a->has_bad_end = false;
    if (differs && end.last != 0 && end.last >= s->end.last)
        object_upload(a, end);
    else
        hole_fill(a);
}

static void segment_upload(struct archive *a, uint64_t base, uint64_t last)
{
    /* A replacement must have the same entries. */
    a->upload.piece_bytes = a->replaced.last != 0 ? UINT64_MAX : a->settings.archive_piece_bytes;
    object_upload(a, (struct archive_object){.kind = ARCHIVE_SEGMENT,
                                             .base = base,
                                             .last = last,
                                             .merged_count = a->replaced.merged_count});
}

/* No connected member has the entries after this index, so the archive continues at a later snapshot. The
 * segments after that snapshot do not wait for the end of its upload. */
static void gap_skip(struct archive *a, uint64_t index)
{
    const struct archive_object *m = &a->summary.manifest;
    uint64_t base = m->flags & ARCHIVE_STANDALONE ? 0 : m->base;

    if (base <= index && a->snapshot.state == SNAPSHOT_RUNNING)
        base = a->snapshot.base;
    a->lacks_entries = base <= index;
    if (a->lacks_entries || base >= a->position.index) {
        end_mark(a);
        return;
    }
    if (a->summary.index != 0)
        env_error(a->env, "archive",
                  "the archive has a gap between index %" PRIu64 " and %" PRIu64
                  ": no connected member has these entries",
                  a->summary.index, base);
    segment_upload(a, base, a->position.index);
}

static void segment_next(struct archive *a)
{
    a->replaced = (struct archive_object){.last = 0};
    if (a->bad_segment_count > 0) {
        a->replaced = a->bad_segments[--a->bad_segment_count];
        segment_upload(a, a->replaced.base, a->replaced.last);
    } else if (!a->settings.archive || a->summary.index >= a->position.index) {
        a->lacks_entries = false;
        end_mark(a);
    } else if (a->summary.index == 0) {
        gap_skip(a, 0);
    } else {
        segment_upload(a, a->summary.index, a->position.index);
    }
}

static void upload_done(void *ctx)
{
    struct archive *a = ctx;
    const struct archive_upload *u = &a->upload;
    const bool is_merge =
        u->object.kind == ARCHIVE_SEGMENT && u->object.merged_count != 0 && a->replaced.last == 0;

    /* A merge that fails must not be the reason why nothing expires and no snapshot begins. */
    if (is_merge && u->outcome != ARCHIVE_STORED && u->outcome != ARCHIVE_TERM_OVER) {
        a->least_merge_base = a->summary.run.last;
        a->schedule.rounds_to_list = 0;
        if (u->outcome != ARCHIVE_COMPACTED)
            env_warn(a->env, "archive", "%" PRIu64 " segments are not merged: %s",
                     u->object.merged_count, u->why.text);
        retention_begin(a);
        return;
    }
    switch (u->outcome) {
    case ARCHIVE_STORED:
        if (is_merge)
            submit(a, add_run, retention_begin);
        else if (u->object.kind == ARCHIVE_END || a->fill_base != 0)
            submit(a, add_run, hole_fill);
        else
            submit(a, add_run, segment_next);
        break;
    case ARCHIVE_FAILED:
    case ARCHIVE_UNREADABLE:
        if (u->is_store_full) /* only the retention can make room */
            retention_submit(a, true, upload_failed);
        else
            fail(a, u->why.text);
        break;
    case ARCHIVE_COMPACTED:
        if (a->replaced.last != 0)
            segment_next(a);
        else if (a->fill_base != 0)
            hole_fill(a);
        else
            gap_skip(a, u->object.base);
        break;
    case ARCHIVE_TERM_OVER:
        end_as_follower(a);
        break;
    }
}

/* ---- the owner ------------------------------------------------------------------------------- */

static void confirmation_await(void *ctx);

/* Follows the oldest change that the store has lacked at each look. */
static void lack_measure(struct archive *a)
{
    struct schedule *s = &a->schedule;

    if (s->lacking_index <= a->summary.reach)
        s->lacking_index = 0;
    s->stopped_ns = s->lacking_index != 0 ? s->look_ns - s->lacking_ns : 0;
}

static void refreshed(struct archive *a)
{
    archive_claims_authenticate(a->node, &a->listing.claims, &a->owner.authentic);
    const uint64_t successor_id =
        archive_owner_successor(&a->owner.authentic, a->lineage.cluster_id);

    if (successor_id != 0 && a->lineage.cluster_id == node_export_position(a->node).cluster_id)
        node_stop_replaced(a->node, successor_id);
    a->listed_ns = env_now_ns(a->env);
    lack_measure(a);
    confirmation_await(a);
}

static void yield(struct archive *a, uint64_t rival_id)
{
    struct err_text why;

    (void)err_set(&why, 0,
                  "the store belongs to %s %016" PRIx64 ", so nothing is uploaded. To keep its "
                  "backup, use another place. To replace it, run: rqlited recover -replace "
                  "%016" PRIx64 " URL",
                  archive_is_branch_of(rival_id, a->lineage.cluster_id)
                      ? "another history of this cluster,"
                      : "the cluster",
                  rival_id, rival_id);
    fail(a, why.text);
}

/* Otherwise the archive would seem to have all changes, and nothing would be uploaded. */
static void index_refuse(struct archive *a)
{
    struct err_text why;

    (void)err_set(&why, 0,
                  "an object in the store names the index %" PRIu64
                  ", which this cluster has not reached, so nothing is uploaded. Find out who has "
                  "written it, and remove it",
                  a->summary.index);
    fail(a, why.text);
}

/* The owner may run its retention without a new claim, and only that makes room in a full store. */
static void claim_stored(void *ctx)
{
    struct archive *a = ctx;

    if (a->task.rc == ERR_NOSPC && a->owner.decision.verdict == ARCHIVE_UPLOADS) {
        a->upload.why = a->task.why;
        retention_submit(a, true, upload_failed);
        return;
    }
    a->then = refreshed;
    job_done(a);
}

static void ownership_decide(struct archive *a)
{
    enum { CLAIMS_MAX = 3 }; /* one is enough unless another cluster claims the store at once */
    struct ownership *o = &a->owner;
    const struct archive_claimant self = {.last_change =
                                              catalog_last_change(node_catalog(a->node), 0),
                                          .conf_index = a->position.conf_index,
                                          .ordered_id = o->ordered_id,
                                          .now_ms = archive_ms(env_wall_ns(a->env)),
                                          .authentic = &o->authentic};

    a->lineage.term = a->position.term;
    o->decision = archive_owner_decide(&a->listing, &a->lineage, &self);
    o->term = o->decision.claim.epoch == 0 ? a->position.term : 0;
    o->parents = archive_claims_parents(&a->listing.claims);
    o->ordered_id = 0;
    if (a->finish.is_requested && o->decision.verdict != ARCHIVE_UPLOADS) {
        end_as_follower(a); /* without a quorum, a successor looks like a rival */
    } else if (o->decision.claim.epoch != 0 && o->claims_in_round++ == CLAIMS_MAX) {
        fail(a, "the store does not list the claim that was just stored");
    } else if (o->decision.claim.epoch != 0) {
        node_export_members(a->node, &o->members);
        o->decision.claim.tag =
            o->decision.is_unproven ? 0 : archive_claim_tag(a->node, &o->decision.claim);
        env_task_run(&a->task, ENV_LANE_READ, claim_run, claim_stored);
    } else if (o->decision.verdict == ARCHIVE_REPLACED) {
        node_stop_replaced(a->node, o->decision.rival_id);
        end_as_follower(a);
    } else if (o->decision.verdict == ARCHIVE_YIELDS) {
        yield(a, o->decision.rival_id);
    } else if (a->summary.index > a->position.index) {
        index_refuse(a);
    } else {
        segment_next(a);
    }
}

/* After the confirmation, the position includes all writes that were acknowledged before the round, and
 * every later leader will list what this one has listed. */
static void confirmation_await(void *ctx)
{
    struct archive *a = ctx;

    if (!a->position.leads || !node_export_leads(a->node, a->position.term)) {
        end_as_follower(a);
        return;
    }
    if (!node_export_confirm(a->node, a->listed_ns)) {
        env_task_after(&a->task, CONFIRM_MS * ENV_MS_NS, confirmation_await);
        return;
    }
    const struct node_export_position now = node_export_position(a->node);
    a->position.index = now.index;
    a->position.proposed_bytes = now.proposed_bytes;
    a->position.idle = now.idle;
    ownership_decide(a);
}

/* ---- the beginning of a round ---------------------------------------------------------------- */

/* Returns true if the last round has left nothing to do, and nothing has happened since. */
static bool leader_is_idle(const struct archive *a, const struct node_export_position *now)
{
    const struct snapshots *s = &a->snapshot;

    return a->settings.archive && a->position.leads && now->term == a->position.term &&
           now->index == a->position.index && !is_behind(a) && archive_error(a)[0] == '\0' &&
           s->reports == s->reports_served && !a->summary.run.is_due && a->owner.ordered_id == 0;
}

static enum look leader_look(struct archive *a, const struct node_export_position *now)
{
    struct schedule *s = &a->schedule;
    const bool is_idle = leader_is_idle(a, now), is_requested = a->round != ROUND_PAUSED;

    if (now->term != a->checked_term || s->rounds_to_list == 0 || a->finish.is_requested)
        return LOOK_ALL;
    if (is_idle && !is_requested && s->left_out < s->idle_pause &&
        env_now_ns(a->env) - s->look_ns < idle_pause_max_ns(a))
        return LOOK_NOTHING;
    s->idle_pause = is_idle ? (uint32_t)min_u64(2 * s->idle_pause + 1, IDLE_ROUNDS - 1) : 0;
    s->rounds_to_list--;
    return LOOK_CLAIMS;
}

static enum look follower_look(const struct archive *a, const struct node_export_position *now)
{
    const struct schedule *s = &a->schedule;
    const bool is_ahead = a->settings.archive ? now->index > a->summary.index : lacks_changes(a);
    const uint32_t rounds_of_log = s->stopped_ns != 0 ? RECHECK_ROUNDS : FOLLOWER_ROUNDS;
    const uint32_t rounds_if_ahead = a->settings.archive ? rounds_of_log : 1;
    const uint32_t rounds = is_ahead ? rounds_if_ahead : IDLE_FOLLOWER_ROUNDS;

    if (s->rounds_to_list == 0)
        return LOOK_ALL;
    return s->left_out + 1 >= rounds ? LOOK_NEW : LOOK_NOTHING;
}

static enum look look_choose(struct archive *a, const struct node_export_position *now)
{
    struct schedule *s = &a->schedule;

    if (now->cluster_id != a->lineage.cluster_id ||
        (now->leads && a->snapshot.reports > a->snapshot.reports_taken) ||
        (a->snapshot.state == SNAPSHOT_ENDED && a->snapshot.has_uploaded))
        s->rounds_to_list = 0;
    if (s->lacking_index == 0 && lacks_changes(a)) {
        s->lacking_index = catalog_last_change(node_catalog(a->node), 0);
        s->lacking_ns = env_now_ns(a->env);
    }
    s->look = now->leads ? leader_look(a, now) : follower_look(a, now);
    s->left_out = s->look == LOOK_NOTHING ? s->left_out + 1 : 0;
    if (s->look != LOOK_NOTHING)
        s->look_ns = env_now_ns(a->env);
    return s->look;
}

static void round_begin(void *ctx)
{
    struct archive *a = ctx;
    const struct node_export_position now = node_export_position(a->node);

    ASSERT(a->upload.step == ARCHIVE_UPLOAD_IDLE); /* it uses the same store as the job */
    const enum look look = look_choose(a, &now);
    if (a->snapshot.state == SNAPSHOT_ENDED)
        a->snapshot.state = SNAPSHOT_NONE;
    if (a->update.state == UPDATE_QUEUED)
        a->update.state = UPDATE_RUNNING;
    a->round = ROUND_RUNNING;
    a->finish.has_round = a->finish.is_requested;
    a->has_expired_objects = false;
    a->may_change_keys = a->snapshot.state == SNAPSHOT_NONE;
    a->owner.claims_in_round = 0;
    a->fill_base = 0;
    a->position = now;
    if (a->summary.branch_id != 0)
        a->position.cluster_id = a->summary.branch_id;
    if (look == LOOK_NOTHING && now.leads) {
        round_end(a, 0);
    } else if (look == LOOK_NOTHING) {
        end_as_follower(a);
    } else {
        if (!now.leads || now.term != a->checked_term)
            a->least_merge_base = now.leads ? node_export_first_index(a->node) - 1 : 0;
        archive_lineage_get(a->node, &a->lineage);
        a->lineage.branch_id = a->position.cluster_id;
        submit(a, look_run, refreshed);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

void archive_update(struct archive *a, bool snapshot, void (*done)(void *ctx, int rc), void *ctx)
{
    ASSERT(a->update.state == UPDATE_NONE);
    a->update = (struct update){
        .state = UPDATE_QUEUED, .needs_snapshot = snapshot, .done = done, .ctx = ctx};
    round_soon(a, 0);
}

bool archive_finish(struct archive *a, void (*done)(void *ctx), void *ctx)
{
    if (!lacks_changes(a))
        return false;
    a->finish = (struct finish){.done = done, .ctx = ctx, .is_requested = true};
    a->snapshot.error.text[0] = '\0';
    round_soon(a, 0);
    return true;
}

void archive_take_over(struct archive *a, uint64_t rival_id)
{
    a->owner.ordered_id = rival_id;
}

void archive_replace(struct archive *a, const struct archive_object *bad)
{
    const struct node_export_position now = node_export_position(a->node);
    const bool has_entries = bad->kind == ARCHIVE_SEGMENT && bad->base > 0 &&
                             bad->base < bad->last && bad->last <= now.index;

    if (!now.leads || bad->cluster_id != a->summary.branch_id)
        return;
    if (bad->kind == ARCHIVE_IMAGE)
        archive_snapshot_distrust(a->snapshot.uploader, bad->database_id);
    if (has_entries && a->bad_segment_count < BAD_SEGMENTS_MAX)
        a->bad_segments[a->bad_segment_count++] = *bad;
    a->has_bad_end |= bad->kind == ARCHIVE_END;
    a->snapshot.reports++;
    round_soon(a, 0);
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
    const struct archive_snapshot_config snapshot = {
        .env = e, .node = n, .dir = dir, .settings = &a->settings, .done = snapshot_done, .ctx = a};
    a->snapshot.uploader = archive_snapshot_create(&snapshot);
    if (!a->snapshot.uploader) {
        mem_free(a);
        return ERR_NOMEM;
    }
    const struct archive_upload_config upload = {.env = e,
                                                 .node = n,
                                                 .dir = dir,
                                                 .recipients = &a->settings.recipients,
                                                 .name = "segment",
                                                 .done = upload_done,
                                                 .ctx = a};
    archive_upload_init(&a->upload, &upload);
    env_task_init(&a->task, e, a);
    round_soon(a, 0);
    if (settings->archive) {
        node_export_keep(n, 0, a->settings.archive_backlog_bytes);
        node_export_pace(n, 0, hurry, a);
    }
    *out = a;
    return 0;
}

void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx)
{
    if (a->finish.done)
        env_warn(a->env, "archive",
                 "the backup lacks the changes after index %" PRIu64
                 ": the node stops before their upload",
                 a->summary.reach);
    env_task_stop(&a->task, NULL, stopped, ctx);
    archive_upload_stop(&a->upload, &a->task);
    archive_snapshot_stop(a->snapshot.uploader, &a->task);
    node_export_cancel(a->node);
    entry_fetch_cancel(a->node);
    a->node = NULL;
}

void archive_destroy(struct archive *a)
{
    if (!a)
        return;
    ASSERT(!env_task_is_running(&a->task));
    archive_snapshot_destroy(a->snapshot.uploader);
    objstore_free(a->store);
    objstore_free(a->snapshot_store);
    mem_free(a->listing.at);
    mem_free(a);
}

/* ---- reports --------------------------------------------------------------------------------- */

struct archive_counters archive_counters(const struct archive *a)
{
    const struct archive_summary *s = &a->summary;
    struct archive_counters c = {.branch_id = s->branch_id,
                                 .index = max_u64(s->index, s->reach),
                                 .gaps = s->gaps,
                                 .failures = a->failures,
                                 .success_ms = a->success_ms,
                                 .vanished_ms = a->vanished_ms,
                                 .newest_index = s->reach,
                                 .newest_ms =
                                     max_u64(archive_manifest_start_ms(&s->manifest), s->reach_ms),
                                 .complete_index = archive_manifest_moment(&s->complete),
                                 .complete_ms = archive_manifest_start_ms(&s->complete),
                                 .has_end_marker = s->end.last != 0,
                                 .snapshot_index = s->manifest.base,
                                 .snapshot_ms = s->manifest.ms,
                                 .is_partial = s->manifest.flags & ARCHIVE_PARTIAL,
                                 .snapshots = a->snapshot.count,
                                 .snapshot_bytes = a->snapshot.bytes};

    if (s->reach >= max_u64(s->index, s->end.last))
        c.newest_ms = max_u64(c.newest_ms, s->end.ms);
    if (!a->node)
        return c;
    const struct node_export_position now = node_export_position(a->node);
    if (now.leads && a->owner.term == now.term) {
        c.is_owner = a->owner.decision.verdict == ARCHIVE_UPLOADS;
        if (c.is_owner)
            c.parents = a->owner.parents;
        c.rival_id = a->owner.decision.rival_id;
    }
    /* The listing shows such a gap only when the snapshot after it is stored. */
    c.gaps += now.leads && a->lacks_entries && s->index != 0 && s->reach <= s->index;
    if (now.leads)
        c.lag = now.index - min_u64(s->reach, now.index) + c.is_partial;
    else
        c.stopped_ns = a->schedule.stopped_ns;
    return c;
}

const char *archive_error(const struct archive *a)
{
    return text_or(a->error.text, text_or(a->snapshot.error.text, a->key_error.text));
}

struct age_keys archive_recipients(const struct archive *a)
{
    ASSERT(!env_task_is_running(&a->task));
    return a->settings.recipients;
}

bool archive_is_stalled(const struct archive *a)
{
    return atomic_load(&a->stalls) > 0;
}

void archive_status(const struct archive *a, struct json_writer *w)
{
    const struct archive_counters c = archive_counters(a);

    archive_summary_write(&a->summary, &c, c.branch_id ? c.branch_id : a->lineage.cluster_id,
                          archive_error(a), w);
}
