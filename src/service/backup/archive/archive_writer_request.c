/* archive_writer_request.c — archive_update and archive_finish: which rounds and snapshots their callers
 * wait for. Only a round that has begun after a call can answer it. */
#include "archive_writer.h"

#include <rq/util/machine.h>
#include <rq/util/probe.h>

static const struct machine_state update_states[] = {
    [UPDATE_NONE] = {"none", TO(UPDATE_QUEUED)},
    [UPDATE_QUEUED] = {"queued", TO(UPDATE_NEEDS_SNAPSHOT) | TO(UPDATE_RUNNING)},
    [UPDATE_NEEDS_SNAPSHOT] = {"needs_snapshot", TO(UPDATE_AWAITS_SNAPSHOT) | TO(UPDATE_NONE)},
    [UPDATE_AWAITS_SNAPSHOT] = {"awaits_snapshot",
                                TO(UPDATE_RUNNING) | TO(UPDATE_NEEDS_SNAPSHOT) | TO(UPDATE_NONE)},
    [UPDATE_RUNNING] = {"running", TO(UPDATE_NONE)},
};
static const struct machine update_machine = MACHINE("archive_update", update_states);

static const struct machine_state finish_states[] = {
    [FINISH_NONE] = {"none", TO(FINISH_QUEUED)},
    [FINISH_QUEUED] = {"queued", TO(FINISH_RUNNING)},
    [FINISH_RUNNING] = {"running", TO(FINISH_ENDED)},
    [FINISH_ENDED] = {"ended", 0},
};
static const struct machine finish_machine = MACHINE("archive_finish", finish_states);

/* ---- an update ------------------------------------------------------------------------------- */

static void update_enter(struct archive *a, enum archive_update_state state)
{
    machine_check(&update_machine, a->update.state, state);
    if (state == UPDATE_AWAITS_SNAPSHOT)
        ASSERT(a->snapshot.state == SNAPSHOT_RUNNING);
    a->update.state = state;
}

void archive_update(struct archive *a, bool snapshot, void (*done)(void *ctx, int rc), void *ctx)
{
    update_enter(a, UPDATE_QUEUED);
    a->update.wants_snapshot = snapshot;
    a->update.done = done;
    a->update.ctx = ctx;
    archive_schedule_request(a, 0);
}

/* After a round that has succeeded. */
static bool update_waits(const struct archive *a, bool has_expired)
{
    const struct archive_snapshots *s = &a->snapshot;
    const bool snapshot_follows = s->state != SNAPSHOT_NONE || has_expired;

    if (a->update.state != UPDATE_RUNNING)
        return snapshot_follows;
    /* A snapshot that fails again and again must not keep the caller waiting. */
    if (s->error.text[0] != '\0')
        return false;
    return snapshot_follows && (archive_is_behind(a) || s->state == SNAPSHOT_ENDED);
}

static void update_continue(struct archive *a, int rc, bool has_expired)
{
    const struct archive_update *u = &a->update;

    if (u->state == UPDATE_QUEUED) {
        archive_schedule_request(a, 0);
        return;
    }
    if (u->state == UPDATE_NONE || (rc == 0 && update_waits(a, has_expired)))
        return;
    update_enter(a, UPDATE_NONE);
    u->done(u->ctx, rc == 0 && archive_error(a)[0] != '\0' ? ERR_IO : rc);
}

/* ---- the last upload ------------------------------------------------------------------------- */

static void finish_enter(struct archive *a, enum archive_finish_state state)
{
    machine_check(&finish_machine, a->finish.state, state);
    a->finish.state = state;
}

bool archive_finish(struct archive *a, void (*done)(void *ctx), void *ctx)
{
    if (!archive_lacks_changes(a))
        return false;
    finish_enter(a, FINISH_QUEUED);
    a->finish.done = done;
    a->finish.ctx = ctx;
    a->snapshot.error.text[0] = '\0';
    archive_schedule_request(a, 0);
    return true;
}

static void finish_log(const struct archive *a, int rc)
{
    PROBE(LAST_UPLOAD, !archive_lacks_changes(a));
    if (!archive_lacks_changes(a))
        env_log(a->env, "archive", "the backup has all changes, up to index %" PRIu64,
                a->summary.reach);
    else if (rc == ERR_NOT_LEADER)
        env_log(a->env, "archive", "the changes after index %" PRIu64 " are left to another leader",
                a->summary.reach);
    else
        env_warn(a->env, "archive", "the backup lacks the changes after index %" PRIu64 ": %s",
                 a->summary.reach, archive_error(a));
}

static void finish_continue(struct archive *a, int rc)
{
    const bool has_failed = rc != 0 || a->snapshot.error.text[0] != '\0';

    if (a->finish.state == FINISH_ENDED)
        return;
    if (a->finish.state == FINISH_QUEUED) {
        archive_schedule_request(a, 0);
        return;
    }
    if (archive_lacks_changes(a) && !has_failed) {
        if (a->snapshot.state != SNAPSHOT_RUNNING) /* else its end begins a round */
            archive_schedule_request(a, 0);
        return;
    }
    finish_log(a, rc);
    finish_enter(a, FINISH_ENDED);
    a->finish.done(a->finish.ctx);
}

/* ---- events ---------------------------------------------------------------------------------- */

void archive_requests_on_round_begin(struct archive *a)
{
    if (a->update.state == UPDATE_QUEUED)
        update_enter(a, a->update.wants_snapshot ? UPDATE_NEEDS_SNAPSHOT : UPDATE_RUNNING);
    if (a->finish.state == FINISH_QUEUED)
        finish_enter(a, FINISH_RUNNING);
}

void archive_requests_on_round_end(struct archive *a, int rc, bool has_expired)
{
    if (archive_is_finishing(a))
        finish_continue(a, rc);
    else
        update_continue(a, rc, has_expired);
}

void archive_requests_on_snapshot_begin(struct archive *a)
{
    if (a->update.state == UPDATE_NEEDS_SNAPSHOT)
        update_enter(a, UPDATE_AWAITS_SNAPSHOT);
}

void archive_requests_on_snapshot_end(struct archive *a, int rc)
{
    if (a->update.state == UPDATE_AWAITS_SNAPSHOT)
        update_enter(a, rc == ERR_NOT_LEADER ? UPDATE_NEEDS_SNAPSHOT : UPDATE_RUNNING);
}

void archive_requests_on_stop(const struct archive *a)
{
    if (a->finish.state == FINISH_QUEUED || a->finish.state == FINISH_RUNNING)
        env_warn(a->env, "archive",
                 "the backup lacks the changes after index %" PRIu64
                 ": the node stops before their upload",
                 a->summary.reach);
}
