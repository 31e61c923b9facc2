/* archive_writer_look.c — keeps the uploader's listing of the store, and the summary of it. */
#include "archive_writer.h"

#include <rq/env_room.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>

struct look {
    struct archive *archive;
    enum archive_look extent; /* it becomes LOOK_ALL if less turns out not to be enough */
    bool may_change_keys;     /* no upload uses settings.recipients */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

void archive_look_summarize(struct archive *a)
{
    archive_summary_make(&a->found, &a->listing, a->position.cluster_id, &a->settings);
    a->found.ms = archive_ms(env_wall_ns(a->env));
    a->found.run =
        archive_merge_next(&a->listing, a->position.cluster_id, a->least_merge_base, &a->settings);
}

static int store_open(struct archive *a, struct objstore **store, struct err_text *why)
{
    struct objstore_config unused;

    if (*store)
        return 0;
    const int rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &unused, store, why);
    objstore_count_stalls(*store, &a->stalls);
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

void archive_look_on_claims(struct archive *a)
{
    branch_choose(a, false);
    archive_look_summarize(a);
}

/* Returns true if they have changed. */
static bool recipients_renew(struct archive *a)
{
    struct err_text why = {""};

    if (a->settings.recipients.count == 0)
        return false;
    const uint32_t before = age_keys_tag(&a->settings.recipients);
    if (objstore_recipients_read(a->store, &a->settings.recipients, &why) != 0) {
        (void)err_set(&a->found_key_error, 0, "the former recipients are still used: %.400s",
                      why.text);
        return false;
    }
    a->found_key_error.text[0] = '\0';
    if (age_keys_tag(&a->settings.recipients) == before)
        return false;
    env_log(a->env, "archive", "backups are now encrypted for other recipients");
    return true;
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

/* Reads less than all objects. */
static int listing_update(struct archive *a, enum archive_look extent, struct err_text *why)
{
    const uint64_t index = min_u64(needed_base(&a->found, 0), a->found.end.last);

    if (extent == LOOK_CLAIMS)
        return archive_claims_read(&a->listing.claims, a->store, &a->proc.cancel, why);
    TRY(archive_listing_extend(&a->listing, a->store, a->position.cluster_id, index,
                               &a->proc.cancel, why));
    archive_look_summarize(a);
    return 0;
}

static int listing_renew(struct archive *a, struct err_text *why)
{
    const bool elected = a->position.leads && a->position.term != a->checked_term;

    TRY(archive_listing_read(&a->listing, a->store, &a->proc.cancel, why));
    branch_choose(a, elected);
    archive_look_summarize(a);
    if (a->position.leads && may_have_stamps(a, elected))
        a->retention.stamp_ms = (uint64_t)objstore_oldest_stamp(a->store, &a->proc.cancel) * 1000;
    if (elected)
        a->checked_term = a->position.term;
    return 0;
}

static int store_read(void *look, struct err_text *why)
{
    struct look *l = look;
    struct archive *a = l->archive;

    /* Opening creates the directory of a store. That must happen at the start: later, a missing directory
     * may be a volume that is not mounted. */
    TRY(store_open(a, &a->store, why));
    TRY(store_open(a, &a->snapshot_store, why));
    a->spare_bytes = disk_room_spare_at(a->env, a->dir);
    if (l->may_change_keys && recipients_renew(a))
        l->extent = LOOK_ALL;
    if (l->extent != LOOK_ALL) {
        const uint64_t before = listing_hash(a);
        TRY(listing_update(a, l->extent, why));
        if (listing_hash(a) == before) /* so the rest of the listing is assumed to be current */
            return 0;
        l->extent = LOOK_ALL;
    }
    return listing_renew(a, why);
}

/* ---- in the procedure ------------------------------------------------------------------------ */

void archive_look_publish(struct archive *a)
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
    a->recipients = a->settings.recipients;
    if (!a->settings.archive)
        return;
    node_export_keep(a->node, needed_base(&a->summary, node_export_first_index(a->node) - 1),
                     min_u64(a->spare_bytes / 4, a->settings.archive_backlog_bytes));
    if (a->summary.index >= a->position.index)
        a->archived_bytes = a->position.proposed_bytes;
    node_export_pace(a->node, a->archived_bytes, archive_schedule_hurry, a);
}

int archive_look_after_job(struct archive *a, int rc, struct err_text *why)
{
    if (env_proc_is_stopping(&a->proc))
        return ERR_CANCELED;
    archive_look_publish(a);
    if (rc == 0) {
        why->text[0] = '\0';
        return 0;
    }
    if (why->text[0] == '\0')
        (void)err_set(why, rc, "%s", err_text_of(rc));
    return rc == ERR_DENIED ? ERR_DENIED : ERR_IO;
}

int archive_look_run(struct archive *a, enum archive_look look, struct err_text *why)
{
    const struct node_export_position *now = &a->position;
    struct look l = {.archive = a,
                     .extent = look,
                     .may_change_keys = now->leads && a->snapshot.state == SNAPSHOT_NONE};

    ASSERT(look != LOOK_NOTHING);
    if (!now->leads || now->term != a->checked_term)
        a->least_merge_base = now->leads ? node_export_first_index(a->node) - 1 : 0;
    archive_lineage_get(a->node, &a->lineage);
    a->lineage.branch_id = now->cluster_id;
    const int rc = env_proc_job(&a->proc, ENV_LANE_READ, store_read, &l, why);
    TRY(archive_look_after_job(a, rc, why));
    archive_schedule_on_look(a, l.extent == LOOK_ALL);
    return 0;
}
