/* archive_writer_status.c — the errors and counters of the uploader. */
#include "archive_writer.h"

#include <rq/util/text.h>

void archive_failure_report(struct archive *a, struct err_text *to, const char *why)
{
    (void)text_copy(to->text, sizeof(to->text), slice_str(why));
    if (a->settings.archive) /* else the caller of archive_update logs it */
        env_error(a->env, "archive", "failed to update the archive: %s", why);
    a->failures++;
}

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
    c.gaps += now.leads && a->log.lacks_entries && s->index != 0 && s->reach <= s->index;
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
    return a->recipients;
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
