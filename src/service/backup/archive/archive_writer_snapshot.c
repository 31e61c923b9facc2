/* archive_writer_snapshot.c — decides when the uploader begins a snapshot. A snapshot can take hours, so it is
 * uploaded beside the following rounds (archive_snapshot.c), and its end starts another one. */
#include "archive_writer.h"

#include <rq/util/machine.h>

static const struct machine_state snapshot_states[] = {
    [SNAPSHOT_NONE] = {"none", TO(SNAPSHOT_RUNNING)},
    [SNAPSHOT_RUNNING] = {"running", TO(SNAPSHOT_ENDED)},
    [SNAPSHOT_ENDED] = {"ended", TO(SNAPSHOT_NONE)},
};
static const struct machine snapshot_machine = MACHINE("archive_snapshot", snapshot_states);

static void snapshot_enter(struct archive_snapshots *s, enum archive_snapshot_state state)
{
    machine_check(&snapshot_machine, s->state, state);
    ASSERT(s->reports_served <= s->reports_taken && s->reports_taken <= s->reports);
    s->state = state;
}

static void snapshot_ended(void *archive, const struct archive_snapshot_result *result)
{
    struct archive *a = archive;
    struct archive_snapshots *s = &a->snapshot;

    snapshot_enter(s, SNAPSHOT_ENDED);
    s->has_uploaded = result->rc != 0 || result->bytes > 0;
    s->bytes += result->bytes;
    if (result->rc == 0 || result->rc == ERR_NOT_READY)
        s->reports_served = s->reports_taken;
    if (result->rc == 0) {
        s->count += result->bytes > 0;
        archive_snapshots_forget(a);
    } else if (result->rc != ERR_NOT_LEADER) {
        s->after_ns = env_now_ns(a->env) + archive_schedule_backoff_ns(a, ++s->failures_in_row);
        archive_failure_report(a, &s->error, result->why.text);
    }
    archive_requests_on_snapshot_end(a, result->rc);
    archive_schedule_request(a, 0);
}

static void snapshot_begin(struct archive *a, enum archive_snapshot_cause cause)
{
    struct archive_snapshots *s = &a->snapshot;
    struct archive_snapshot_result refusal = {.bytes = 0};

    snapshot_enter(s, SNAPSHOT_RUNNING);
    s->base = node_catalog(a->node)->index;
    s->reports_taken = s->reports;
    archive_requests_on_snapshot_begin(a);
    const int rc = archive_snapshot_begin(s->uploader, a->snapshot_store, &a->position, cause);
    if (rc == 0)
        return;
    refusal.rc = err_set(&refusal.why, rc, "%s", err_text_of(rc));
    snapshot_ended(a, &refusal);
}

/* With segments. A time in the future is from a wrong clock, and must not stop the snapshots. */
static bool snapshot_is_due(const struct archive *a)
{
    const struct archive_object *m = &a->summary.manifest;
    const uint64_t now_ms = archive_ms(env_wall_ns(a->env));
    const uint64_t distance_ms = max_u64(now_ms, m->ms) - min_u64(now_ms, m->ms);

    if (archive_is_behind(a) || a->summary.needs_other_keys || (m->flags & ARCHIVE_STANDALONE))
        return true;
    return a->position.index > m->last &&
           distance_ms >= (uint64_t)a->settings.archive_snapshot_ns / ENV_MS_NS;
}

void archive_snapshots_begin_if_needed(struct archive *a)
{
    const struct archive_snapshots *s = &a->snapshot;

    if (s->state != SNAPSHOT_NONE)
        return;
    if (archive_is_finishing(a)) { /* segments are enough, unless some are missing */
        if (archive_lacks_changes(a) && s->error.text[0] == '\0' &&
            (!a->settings.archive || archive_is_behind(a)))
            snapshot_begin(a, ARCHIVE_ALWAYS);
        return;
    }
    const bool is_requested = a->update.state == UPDATE_NEEDS_SNAPSHOT;
    const bool is_due =
        s->reports > s->reports_served || (a->settings.archive && snapshot_is_due(a));
    const bool is_partial = a->summary.manifest.flags & ARCHIVE_PARTIAL;
    const bool may_begin = a->settings.archive && env_now_ns(a->env) >= s->after_ns;
    const bool is_needed = is_due || is_partial || s->failures_in_row > 0;
    if (!is_requested && s->reports == s->reports_taken && !(may_begin && is_needed))
        return;
    if (is_due)
        snapshot_begin(a, ARCHIVE_ALWAYS);
    else
        snapshot_begin(a, is_requested ? ARCHIVE_IF_CHANGED : ARCHIVE_IF_READABLE);
}

void archive_snapshots_on_round_begin(struct archive *a)
{
    if (a->snapshot.state == SNAPSHOT_ENDED)
        snapshot_enter(&a->snapshot, SNAPSHOT_NONE);
}

void archive_snapshots_report(struct archive *a, const struct archive_object *bad)
{
    if (bad->kind == ARCHIVE_IMAGE)
        archive_snapshot_distrust(a->snapshot.uploader, bad->database_id);
    a->snapshot.reports++;
}

void archive_snapshots_forget(struct archive *a)
{
    a->snapshot.failures_in_row = a->snapshot.after_ns = 0;
    a->snapshot.error.text[0] = '\0';
}

int archive_snapshots_init(struct archive *a)
{
    const struct archive_snapshot_config config = {.env = a->env,
                                                   .node = a->node,
                                                   .dir = a->dir,
                                                   .settings = &a->settings,
                                                   .done = snapshot_ended,
                                                   .ctx = a};

    a->snapshot.uploader = archive_snapshot_create(&config);
    return a->snapshot.uploader ? 0 : ERR_NOMEM;
}
