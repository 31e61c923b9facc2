/* catch_up.c — what a leader does so that a member catches up although writes continue.
 *
 *   - It keeps the entries that a joining voter, or the last receiver of a snapshot, needs next. This
 *     ends when the log is larger than the databases, or the disk is near its reserve.
 *   - It slows the writer down while a joining voter makes progress but does not get closer. No
 *     batch waits longer than PAUSE_MAX_MS, and the attempt ends after GIVE_UP_MS without success.
 *   - It starts no automatic VACUUM while a voter joins or a member needs a snapshot.
 *
 * All end with the leadership, or when the member is silent. Called by node_events.c at intervals. */
#include "snapshot_module_int.h"
#include <rq/wire/delta.h>

enum { CHECK_MS = 500, SILENT_MS = 10 * 1000, GIVE_UP_MS = 60 * 1000 };
enum { PAUSE_MIN_MS = 2, PAUSE_MAX_MS = 128 };

/* On a slow link, heartbeats wait behind entries for longer than an election timeout. */
static bool replies(const struct node *n, const struct raft_peer_view *p)
{
    return p->last_reply_ms && node_now_ms(n) - p->last_reply_ms < SILENT_MS;
}

/* A joining voter has no vote until it has caught up. A replica never gets one. */
static bool joins(const struct node *n, raft_id id)
{
    const struct wire_member *m = node_member(n, id);

    return m && !m->voter && !m->replica;
}

static bool needs_snapshot(const struct node *n, const struct raft_peer_view *p)
{
    return p->snapshotting || p->match < n->view.snapshot_index;
}

/* ---- the log --------------------------------------------------------------------------------- */

/* Returns true if entries may be kept for a member. Beyond the size of the databases, sending
 * snapshots costs less than sending the log. */
static bool log_may_grow(const struct node *n)
{
    uint64_t bytes_max =
        max_u64(n->config.limits.snapshot_postponed_bytes, n->snapshot->catalog.total_bytes);

    if (node_is_shared(n))
        bytes_max += n->config.limits.databases_log_bytes;
    return n->view.role == RAFT_LEADER && !disk_reserve_is_near(n) && !log_writer_is_full(n) &&
           log_writer_stat(n)->disk_bytes < bytes_max;
}

/* A transfer follows the snapshots that are taken meanwhile. So its receiver will not need their
 * entries, unless other databases have some among them. */
void catch_up_on_chunk(const struct database *d)
{
    const struct catalog *catalog = &d->node->catalog;
    struct catch_up *c = &d->node->snapshot->catch_up;

    if (d->stored.index <= c->sent_index)
        return;
    for (uint32_t i = 0; i < catalog->count; i++) {
        const struct wire_database *other = &catalog->by_id[i]->database;
        if (other->id != d->id && other->last_index > c->sent_index)
            return;
    }
    c->sent_index = d->stored.index;
}

void catch_up_compact(struct node *n, uint64_t index)
{
    struct catch_up *c = &n->snapshot->catch_up;

    ASSERT(index <= n->saved.index);
    c->compact_index = index;
    raft_driver_view_refresh(n);
    for (uint32_t i = 0; log_may_grow(n) && i < n->view.peer_count; i++) {
        const struct raft_peer_view *p = &n->view.peers[i];
        const uint64_t has = needs_snapshot(n, p) ? c->sent_index : p->match;
        /* Keeping entries is useless if the next one that the member needs is already deleted. */
        if (has < index && has >= n->view.snapshot_index && replies(n, p) &&
            (joins(n, p->id) || (p->id == c->receiver && peer_conns_to(n, p->id))))
            index = has;
    }
    log_compact(n, index);
}

/* ---- the writer ------------------------------------------------------------------------------ */

static const struct raft_peer_view *learner_find(const struct node *n)
{
    for (uint32_t i = 0; n->view.role == RAFT_LEADER && i < n->view.peer_count; i++)
        if (joins(n, n->view.peers[i].id) && replies(n, &n->view.peers[i]))
            return &n->view.peers[i];
    return NULL;
}

/* Returns a member that a VACUUM would set back, or 0. */
static raft_id catching_up_find(const struct node *n)
{
    for (uint32_t i = 0; n->view.role == RAFT_LEADER && i < n->view.peer_count; i++) {
        const struct raft_peer_view *p = &n->view.peers[i];
        if (replies(n, p) && (joins(n, p->id) || needs_snapshot(n, p)))
            return p->id;
    }
    return 0;
}

/* A trial begins when the pause has reached its maximum, and again every GIVE_UP_MS. The leader gives
 * up if the learner's lag, in entries, has not become smaller during a trial. */
static void trial_update(struct catch_up_learner *l, uint32_t pause_ms, uint64_t lag,
                         uint64_t now_ms)
{
    const bool in_trial = l->trial_ms != 0;

    if (!in_trial && pause_ms != PAUSE_MAX_MS)
        return;
    if (in_trial && now_ms - l->trial_ms < GIVE_UP_MS)
        return;
    l->given_up = in_trial && lag >= l->trial_lag;
    l->trial_ms = now_ms;
    l->trial_lag = lag;
}

/* Returns the new pause between batches. It aims at a log that grows at a quarter to a half of the
 * speed at which the learner p receives it. p is NULL if no learner replies. */
static uint32_t pause_next(struct node *n, const struct raft_peer_view *p, uint32_t pause_ms)
{
    struct catch_up_learner *l = &n->snapshot->catch_up.learner;
    uint64_t now_ms = node_now_ms(n);

    if (!p) {
        /* A learner that is only silent stays recorded, so that it gets no new attempt. */
        if (n->view.role != RAFT_LEADER || !joins(n, l->id))
            l->id = 0;
        return 0;
    }
    if (p->id != l->id) {
        *l = (struct catch_up_learner){
            .id = p->id, .match = p->match, .commit_index = n->view.commit_index};
        return 0;
    }
    if (p->match <= l->match && !l->outrun)
        return now_ms - l->progress_ms < SILENT_MS ? pause_ms : 0;
    const uint64_t gained = l->outrun ? 0 : p->match - l->match;
    const uint64_t added = n->view.commit_index - l->commit_index;
    const uint64_t lag = n->view.last_index - p->match;
    trial_update(l, pause_ms, lag, now_ms);
    l->match = p->match;
    l->commit_index = n->view.commit_index;
    l->progress_ms = now_ms;
    l->outrun = false;
    if (l->given_up || lag <= MEMBER_CATCH_UP_SLACK / 2)
        return 0;
    if (added < gained / 4)
        return pause_ms / 2;
    if (added <= gained / 2)
        return pause_ms;
    if (pause_ms == 0)
        return PAUSE_MIN_MS;
    return pause_ms < PAUSE_MAX_MS ? 2 * pause_ms : PAUSE_MAX_MS;
}

void catch_up_tick(struct node *n)
{
    struct catch_up *c = &n->snapshot->catch_up;

    if (n->phase != NODE_OPEN || node_now_ms(n) - c->checked_ms < CHECK_MS)
        return;
    c->checked_ms = node_now_ms(n);
    if (c->compact_index > n->view.snapshot_index)
        catch_up_compact(n, c->compact_index);
    raft_driver_view_refresh(n);
    const uint32_t former_ms = write_admission_pause_ms(n);
    const uint32_t pause_ms = pause_next(n, learner_find(n), former_ms);
    if (pause_ms && !former_ms)
        env_warn(n->env, "store", "writes are slowed down so that node %s can catch up",
                 node_member(n, c->learner.id)->name);
    write_admission_note_catch_up(n, catching_up_find(n), pause_ms);
}
