/* load_pace.c — delays the chunks of a load or a VACUUM, so that snapshots, followers and the log
 * archive keep up with them. Otherwise chunks would accumulate in memory and in the log, and others
 * would need entries that are already deleted. Each wait is limited, so no failure of others
 * stops a load.
 *
 * A VACUUM also asks the members before its first chunk and before its last entry. If the switch of
 * files would end a reader, it becomes a series. If space is lacking, it is refused. */
#include "write_module_int.h"

enum { POLL_MS = 5, MEASURE_POLLS = 100 };

static void poll_arm(struct database *d)
{
    if (d->phase == NODE_OPEN && !env_timer_armed(&d->write->pace.timer))
        env_timer_arm(&d->write->pace.timer, POLL_MS * ENV_MS_NS);
}

/* Returns true while the chunks are `ahead`, but for at most limit_ms. *since_ns keeps the start of
 * the wait between the calls. */
static bool waits(struct database *d, bool ahead, uint64_t *since_ns, uint64_t limit_ms)
{
    const uint64_t now_ns = env_now_ns(d->env);

    if (!ahead) {
        *since_ns = 0;
        return false;
    }
    if (*since_ns == 0)
        *since_ns = now_ns;
    if (now_ns - *since_ns >= limit_ms * ENV_MS_NS)
        return false;
    poll_arm(d);
    return true;
}

bool load_pace_awaits_snapshot(struct database *d)
{
    return waits(d, d->state.load_bytes_since_snapshot > d->node->config.limits.load_ahead_bytes,
                 &d->write->pace.snapshot_ns, LIMIT_LOAD_AHEAD_MS);
}

/* Returns true if the member responds, and lacks a quarter of what a compaction would keep. */
static bool is_behind(const struct database *d, const struct raft_peer_view *p)
{
    uint64_t bytes = 0;

    if (p->snapshotting || p->match < d->node->view.snapshot_index || p->last_reply_ms == 0 ||
        node_now_ms(d->node) - p->last_reply_ms > 2 * d->node->config.heartbeat_timeout_ms)
        return false;
    for (uint64_t index = p->match + 1; index <= d->node->view.commit_index; index++) {
        uint32_t size;
        bytes += log_cache_size(d->node, index, &size) ? size : d->node->config.load.chunk_bytes;
        if (bytes > d->node->config.limits.log_trailing_bytes / 4 ||
            index - p->match > d->node->config.snapshot.trailing / 4)
            return true;
    }
    return false;
}

/* Returns how long chunks wait for the archive: not at all up to an eighth of what the log keeps for
 * it, and 41 s at one half. The wait grows in steps, because a single one for a whole upload could
 * exceed the timeout of the client. */
static uint64_t archive_wait_ms(struct database *d)
{
    enum { FIRST_MS = 10, STEPS = 32, HURRY_STEP = 2, WAIT_STEP = 4, LAST_STEP = 16 };
    const struct archive_pace *pace = &d->node->write->space.archive;
    const uint64_t kept = pace->keep_bytes / STEPS;
    const uint64_t most = d->node->config.limits.load_bytes_since_snapshot;
    const uint64_t step_bytes = 1 + (kept < most ? kept : most);
    const uint64_t step = (pace->proposed_bytes - pace->archived_bytes) / step_bytes;

    if (!pace->hurry || step < HURRY_STEP)
        return 0;
    const bool waiting_helps = pace->hurry(pace->hurry_ctx); /* starts an upload */
    if (!waiting_helps || step < WAIT_STEP)
        return 0;
    return (uint64_t)FIRST_MS << ((step < LAST_STEP ? step : LAST_STEP) - WAIT_STEP);
}

enum write_delay load_pace_chunk_delay(struct database *d)
{
    struct load_pace *pace = &d->write->pace;
    /* A read replica, or a voter on a very slow link, must not prolong a VACUUM. */
    const bool blocks_writes = d->write->writer.state == WRITER_SERIES;
    bool ahead = false;

    raft_driver_view_refresh(d->node);
    for (uint32_t i = 0; !ahead && i < d->node->view.peer_count; i++) {
        const struct raft_peer_view *peer = &d->node->view.peers[i];
        if (!blocks_writes || (peer->voter && !d->events->replies_late(d->node, peer->id)))
            ahead = is_behind(d, peer);
    }
    const uint64_t archive_ms = archive_wait_ms(d);
    pace->archive_ms = blocks_writes ? 0 : archive_ms; /* a VACUUM only starts uploads */
    const uint64_t limit_ms =
        pace->archive_ms + (ahead ? d->node->config.heartbeat_timeout_ms / 10 : 0);
    if (waits(d, limit_ms > 0, &pace->member_ns, limit_ms))
        return pace->archive_ms > 0 ? DELAY_ARCHIVE : DELAY_FOLLOWER;
    pace->member_ns = 0; /* the next chunk waits again */
    return DELAY_NONE;
}

/* Refuses the VACUUM if it needs more `bytes` than node `name` has `spare` (0: unknown). A small
 * amount fits into the reserve. reading: it needs so much because a reader is open. */
static void vacuum_space_check(struct database *d, const char *name, uint64_t spare, uint64_t bytes,
                               bool reading)
{
    if (spare == 0 || spare >= bytes || bytes < d->node->config.limits.load_bytes_since_snapshot)
        return;
    d->write->writer.vacuum.choice = VACUUM_REFUSED;
    (void)err_set(
        &d->write->writer.why, ERR_NOSPC,
        "no space left for VACUUM: it needs %llu MB beyond the reserve, node %s has %llu%s",
        (unsigned long long)(bytes >> 20), name, (unsigned long long)(spare >> 20),
        reading ? "; it needs less while no backup, read transaction or long read is open" : "");
}

static void survey_answered(struct member_survey *s)
{
    database_gate_leave(LIST_ENTRY(s, struct database_writes, writer.vacuum.survey)->database,
                        USER_SURVEY);
}

/* Surveys the members, and sets writer_vacuum.choice from their readers and their disk space.
 * Returns false while the survey is incomplete. */
static bool vacuum_choose(struct database *d)
{
    enum { SERIES_COPIES = 4 }; /* log, WAL, journal, and the pages that readers retain */
    struct writer_vacuum *v = &d->write->writer.vacuum;
    struct member_survey *s = &v->survey;
    struct wire_meta own;

    if (s->asking || env_now_ns(d->env) < s->again_ns || d->write->writer.unpublished_count > 0)
        return false;
    if (!v->surveys)
        *s = (struct member_survey){.database_id = d->id, .answered = survey_answered};
    v->surveys = true;
    member_survey_fill(d->node, d->id, &own);
    const bool is_complete = member_survey_step(d->node, s);
    if (s->asking)
        database_gate_enter(d, USER_SURVEY);
    if (!is_complete)
        return false;
    /* This node is still measuring its own space. */
    if (own.spare_bytes == 0 && d->node->write->space.in_lane && ++s->attempts < MEASURE_POLLS) {
        s->again_ns = env_now_ns(d->env) + POLL_MS * ENV_MS_NS;
        return false;
    }
    if (!s->reading && !own.reading) {
        vacuum_space_check(d, s->fullest, s->spare_bytes, v->left_bytes, false);
        return true;
    }
    v->choice = VACUUM_SERIES;
    vacuum_space_check(d, s->fullest, s->spare_bytes, SERIES_COPIES * v->bytes, true);
    /* This node has written its WAL. */
    vacuum_space_check(d, d->node->name, own.spare_bytes, (SERIES_COPIES - 1) * v->bytes, true);
    if (v->choice == VACUUM_SERIES)
        env_log(d->env, "store", "VACUUM changes the database in place, because a reader is open");
    return true;
}

enum write_delay load_pace_vacuum_delay(struct database *d)
{
    struct writer_vacuum *v = &d->write->writer.vacuum;

    ASSERT(d->write->writer.state == WRITER_SERIES && d->write->writer.batch.as_file);
    v->choice = VACUUM_FILE;
    const bool between_chunks = v->left_bytes > 0 && v->left_bytes < v->bytes;
    if (between_chunks)
        return load_pace_awaits_snapshot(d) ? DELAY_SNAPSHOT : load_pace_chunk_delay(d);
    if (vacuum_choose(d))
        return DELAY_NONE;
    poll_arm(d);
    return DELAY_SURVEY;
}

static void timer_fired(struct env_timer *t)
{
    request_write_resume(t->ctx);
}

void load_pace_init(struct database *d)
{
    env_timer_init(&d->write->pace.timer, d->env, timer_fired, d);
}

uint64_t load_pace_proposed_bytes(const struct node *n)
{
    return n->write->space.archive.proposed_bytes;
}

void load_pace_note_archive(struct node *n, uint64_t archived_bytes, uint64_t keep_bytes,
                            bool (*hurry)(void *ctx), void *ctx)
{
    struct archive_pace *pace = &n->write->space.archive;

    ASSERT(archived_bytes <= pace->proposed_bytes);
    pace->archived_bytes = archived_bytes;
    pace->keep_bytes = keep_bytes;
    pace->hurry = hurry;
    pace->hurry_ctx = ctx;
}
