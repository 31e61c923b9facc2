/* log_writer.c — makes log entries and the hard state durable, in one job of the LOG lane at a
 * time.
 *
 * This is group commit without a timer. While a job syncs, new work is combined into "hard state to
 * save" and "the disk must equal the cache from `first` on"; the next job writes all of it in
 * one batch. Overwritten entries need no special case: the range is read from the cache when the
 * job starts, and STORED reports the newest output that the job covers.
 *
 * A job holds references to its entries, so the LOOP thread may truncate the cache at the same
 * time. */
#include "replication_module_int.h"
#include <rq/format_marker.h>
#include <rq/node/version.h>
#include <rq/util/machine.h>

enum { LOG_RETRY_MS = 250, LOG_HINT_STEP = 64 };

/* Entries and votes wait for a job, so a long log is removed in several jobs. A job adds at most one
 * segment, so the removal keeps up. */
enum { COMPACT_SEGMENTS_MAX = 4 };

static const struct machine_state log_states[] = {
    [LOG_WRITER_IDLE] = {"idle", TO(LOG_WRITER_WRITING)},
    [LOG_WRITER_WRITING] = {"writing", TO(LOG_WRITER_IDLE) | TO(LOG_WRITER_FULL)},
    [LOG_WRITER_FULL] = {"full", TO(LOG_WRITER_RETRYING)},
    [LOG_WRITER_RETRYING] = {"retrying", TO(LOG_WRITER_IDLE) | TO(LOG_WRITER_FULL)},
};
static const struct machine log_machine = MACHINE("log writer", log_states);

static bool has_job(enum log_writer_phase phase)
{
    return phase == LOG_WRITER_WRITING || phase == LOG_WRITER_RETRYING;
}

static void phase_set(struct log_writer *l, enum log_writer_phase to)
{
    machine_check(&log_machine, l->phase, to);
    ASSERT(!env_timer_armed(&l->retry));
    ASSERT(has_job(to) || l->run_count == 0); /* only a job holds references to entries */
    ASSERT(l->seq_stored <= l->run_seq && l->run_seq <= l->seq_pending);
    l->phase = to;
}

/* A full disk must not keep the job from freeing space, so the next job then tries again. Until
 * then, an older release refuses the directory because of the stored configuration. */
static int directory_mark(struct node *n)
{
    struct log_writer *l = &n->replication->log;
    const int rc = format_marker_write(n->env, n->dir, l->run_version);

    if (rc == 0)
        l->marked_version = l->run_version;
    return rc == ERR_IO ? rc : 0;
}

static void log_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct replication_module, log.job)->node;
    struct log_writer *l = &n->replication->log;
    struct log_store *store = n->replication->log_store;
    const struct log_work *w = &l->running;
    uint64_t began_ns = env_now_ns(n->env);

    ASSERT(store);
    ASSERT(w->has_range || l->run_count == 0);
    l->rc = l->run_version > l->marked_version ? directory_mark(n) : 0;
    if (!l->rc && w->has_hard && l->run_settings.cluster_id)
        l->rc = log_store_recovery_save(store, &w->hard, l->run_settings.cluster_id);
    else if (!l->rc && w->has_hard)
        l->rc = log_store_hard_save(store, &w->hard);
    log_store_keep_free(store, w->has_reset ? 0 : l->run_settings.keep_free_bytes);
    if (!l->rc && w->has_range && !w->has_reset) /* a reset would remove the entries anyway */
        l->rc = log_store_append(store, w->first, l->run_entries, l->run_count);
    if (!l->rc && w->has_reset)
        l->rc = log_store_reset(store, w->reset.index, w->reset.term);
    if (!l->rc) /* after each batch, so that damage to it is not taken for a torn write */
        l->rc = log_store_hint(store, l->run_hint);
    l->write_ns = env_now_ns(n->env) - began_ns;
    if (!l->rc && w->has_compact)
        l->rc = log_store_compact(store, w->compact.index, w->compact.term, COMPACT_SEGMENTS_MAX);
    /* The compaction may free the space that the new entries need. It ends before the last stored
     * entry, so it needs no term. */
    if (l->rc == ERR_NOSPC && w->has_compact && !w->has_reset && w->first > 2) {
        uint64_t index = w->compact.index < w->first - 2 ? w->compact.index : w->first - 2;
        if (log_store_compact(store, index, 0, UINT32_MAX))
            l->rc = ERR_IO;
    }
    l->compact_continues =
        !l->rc && w->has_compact && log_store_can_compact(store, w->compact.index);
    log_store_stat(store, &l->run_stat);
    l->run_ns = env_now_ns(n->env) - began_ns;
}

/* The disk is full. No acknowledgement depends on this work yet: keep it, refuse new writes, and
 * try again later. */
static void log_no_space(struct node *n)
{
    struct log_writer *l = &n->replication->log;

    PROBE(LOG_FULL, true);
    phase_set(l, LOG_WRITER_FULL);
    /* The next job must cover both the failed entries and those that were added meanwhile. */
    if (l->running.has_range && (!l->pending.has_range || l->running.first < l->pending.first))
        l->pending.first = l->running.first;
    l->pending.has_range |= l->running.has_range;
    l->pending.has_reset |= l->running.has_reset;
    l->pending.has_compact |= l->running.has_compact;
    env_timer_arm(&l->retry, LOG_RETRY_MS * ENV_MS_NS);
}

/* The hard state is overwritten in place, so it is saved even on a full disk. An election may need
 * the vote of this node, which must not wait for the entries. */
static void hard_state_report(struct node *n, uint64_t seq)
{
    struct raft_in in = {.kind = RAFT_IN_STORED, .without_entries = true, .u.stored_seq = seq};

    if (!n->replication->raft)
        return;
    message_send_release_votes(n, seq);
    const int rc = raft_driver_step(n, &in);
    ASSERT(rc == 0);
}

uint64_t log_writer_replicated_index(const struct node *n)
{
    uint64_t index = n->view.last_index;

    for (uint32_t i = 0; i < n->view.peer_count; i++)
        if (n->view.peers[i].match < index)
            index = n->view.peers[i].match;
    return index;
}

/* Raft also counts entries as durable that an installed snapshot contains. They may still have to be
 * written, because the log has no gaps. */
static uint64_t written_index(const struct node *n)
{
    const struct log_writer *l = &n->replication->log;
    uint64_t index = n->view.durable_index;

    if (l->pending.has_range)
        index = min_u64(index, l->pending.first - 1);
    /* With a full disk, the next job needs them again. */
    if (has_job(l->phase) && l->running.has_range)
        index = min_u64(index, l->running.first - 1);
    return index;
}

/* Evicts written entries. A follower also evicts committed entries that are not routed yet, but
 * only from a full cache. A leader keeps such entries, because it needs them to publish its
 * writes. */
static void cache_evict(struct node *n)
{
    const uint64_t last = n->view.role == RAFT_LEADER ? n->routed_index : n->view.commit_index;

    entry_cache_evict(&n->replication->cache, min_u64(written_index(n), last),
                      min_u64(log_writer_replicated_index(n), n->routed_index));
}

static void log_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct replication_module, log.job)->node;
    struct log_writer *l = &n->replication->log;

    l->stat = l->run_stat;
    if (l->run_ns > n->config.heartbeat_timeout_ms * ENV_MS_NS)
        l->slow_ns = env_now_ns(n->env);
    if (l->rc == 0 && l->running.has_range)
        latency_on_sync(n, l->running.first, l->run_count, l->write_ns);
    for (uint32_t i = 0; i < l->run_count; i++)
        entry_cache_unref(l->run_refs[i]);
    l->run_count = 0;
    if (l->rc == ERR_NOSPC) {
        log_no_space(n);
        hard_state_report(n, l->run_seq);
        n->events->job_ended(n);
        return;
    }
    if (l->rc)
        env_halt(n->env, "the Raft log cannot be written: a write or sync failed, and what was "
                         "written since the last good sync cannot be trusted");
    phase_set(l, LOG_WRITER_IDLE);
    l->pending.has_compact |= l->compact_continues;
    uint64_t seq = l->run_seq; /* the calls below may start the next job */
    if (l->running.has_reset)
        n->events->log_reset(n);
    if (seq > l->seq_stored && n->replication->raft) {
        l->seq_stored = seq;
        message_send_release_deferred(n);
        struct raft_in in = {.kind = RAFT_IN_STORED, .u.stored_seq = seq};
        int rc = raft_driver_step(n, &in);
        ASSERT(rc == 0);
    }
    cache_evict(n);
    log_writer_start_next(n);
    n->events->job_ended(n);
}

static void log_retry(struct env_timer *t)
{
    log_writer_start_next(t->ctx);
}

void log_writer_init(struct node *n)
{
    env_timer_init(&n->replication->log.retry, n->env, log_retry, n);
    n->replication->log.job.run = log_run;
    n->replication->log.job.done = log_done;
    n->replication->log.run_version = CLUSTER_VERSION_FIRST;
}

void log_writer_stop(struct node *n)
{
    env_timer_disarm(&n->replication->log.retry);
}

void log_writer_fini(struct node *n)
{
    ASSERT(!has_job(n->replication->log.phase));
    ASSERT(n->replication->log.run_count == 0);
    env_timer_disarm(&n->replication->log.retry);
    mem_free(n->replication->log.run_entries);
    mem_free(n->replication->log.run_refs);
}

void log_writer_save_hard_state(struct node *n, const struct raft_hard *hard, uint64_t seq)
{
    ASSERT(seq >= n->replication->log.seq_pending);
    ASSERT(hard->term >= n->replication->log.pending.hard.term);
    n->replication->log.pending.hard = *hard;
    n->replication->log.pending.has_hard = true;
    n->replication->log.seq_pending = seq;
}

void log_writer_append_from(struct node *n, uint64_t first, uint64_t seq)
{
    struct log_writer *l = &n->replication->log;

    ASSERT(first > 0);
    ASSERT(seq >= l->seq_pending);
    ASSERT(seq > l->seq_stored);
    if (!l->pending.has_range || first < l->pending.first)
        l->pending.first = first;
    l->pending.has_range = true;
    l->seq_pending = seq;
}

void log_writer_reset(struct node *n, uint64_t index, uint64_t term)
{
    ASSERT(!n->replication->log.pending.has_reset);
    ASSERT(term <= n->view.hard.term);
    n->replication->log.pending.has_reset = true;
    n->replication->log.pending.reset.index = index;
    n->replication->log.pending.reset.term = term;
    log_writer_compact(n, index, term);
}

void log_writer_compact(struct node *n, uint64_t index, uint64_t term)
{
    n->replication->log.pending.has_compact = true;
    n->replication->log.pending.compact.index = index;
    n->replication->log.pending.compact.term = term;
    log_writer_start_next(n);
}

bool log_writer_is_compacting(const struct node *n)
{
    const struct log_writer *l = &n->replication->log;

    return (l->pending.has_compact && !log_writer_is_full(n)) ||
           (has_job(l->phase) && l->running.has_compact);
}

bool log_writer_is_full(const struct node *n)
{
    const enum log_writer_phase phase = n->replication->log.phase;

    return phase == LOG_WRITER_FULL || phase == LOG_WRITER_RETRYING;
}

bool log_writer_is_busy(const struct node *n)
{
    return has_job(n->replication->log.phase);
}

uint64_t log_writer_running_ns(const struct node *n)
{
    const struct log_writer *l = &n->replication->log;

    return has_job(l->phase) ? env_now_ns(n->env) - l->started_ns : 0;
}

bool log_writer_was_slow(const struct node *n, uint64_t within_ns)
{
    const struct log_writer *l = &n->replication->log;

    return (l->slow_ns && env_now_ns(n->env) - l->slow_ns < within_ns) ||
           log_writer_running_ns(n) > n->config.heartbeat_timeout_ms * ENV_MS_NS;
}

const struct log_store_stat *log_writer_stat(const struct node *n)
{
    return &n->replication->log.stat;
}

void log_writer_keep_free(struct node *n, uint64_t bytes)
{
    n->replication->log.settings.keep_free_bytes = bytes;
}

static void log_reserve(struct log_writer *l, uint32_t count)
{
    ASSERT(l->run_count == 0); /* the arrays hold no references */
    if (count <= l->run_cap)
        return;
    uint32_t cap = l->run_cap ? l->run_cap : 256;
    while (cap < count)
        cap *= 2;
    mem_free(l->run_entries);
    mem_free(l->run_refs);
    l->run_entries = mem_must_alloc(mem_array_bytes(cap, sizeof(*l->run_entries)));
    l->run_refs = mem_must_alloc(mem_array_bytes(cap, sizeof(*l->run_refs)));
    l->run_cap = cap;
}

static void log_take_range(struct node *n)
{
    struct log_writer *l = &n->replication->log;
    uint64_t end = n->replication->cache.first +
                   n->replication->cache.count; /* index after the newest entry */

    ASSERT(l->running.first >= n->replication->cache.first && l->running.first <= end);
    uint32_t count = (uint32_t)(end - l->running.first);
    log_reserve(l, count);
    for (uint32_t i = 0; i < count; i++) {
        struct log_entry *e = entry_cache_get(&n->replication->cache, l->running.first + i);
        l->run_refs[i] = entry_cache_ref(e);
        l->run_entries[i] = entry_cache_wire(e);
    }
    l->run_count = count;
}

void log_writer_start_next(struct node *n)
{
    struct log_writer *l = &n->replication->log;
    const uint32_t version = cluster_version_committed(n);

    if (l->pending.has_hard) /* it needs no space */
        env_timer_disarm(&l->retry);
    bool has_work = l->pending.has_hard || l->pending.has_range || l->pending.has_reset ||
                    l->pending.has_compact;
    has_work |= version > l->run_version;
    if (n->phase != NODE_OPEN || has_job(l->phase) || !has_work || env_timer_armed(&l->retry) ||
        n->view.defers)
        return;

    /* Copies the pending work, except entries, into the job. */
    l->run_version = version;
    l->run_settings = l->settings;
    l->running = l->pending;
    l->pending.has_hard = l->pending.has_range = false;
    l->pending.has_reset = l->pending.has_compact = false;

    l->run_count = 0;
    if (l->running.has_range)
        log_take_range(n);
    l->run_seq = l->seq_pending;
    l->run_hint = 0;
    if (n->view.commit_index >= l->hint_written + LOG_HINT_STEP &&
        n->view.commit_index <= n->view.durable_index) {
        l->run_hint = n->view.commit_index;
        l->hint_written = l->run_hint;
    }
    phase_set(l, l->phase == LOG_WRITER_FULL ? LOG_WRITER_RETRYING : LOG_WRITER_WRITING);
    l->started_ns = env_now_ns(n->env);
    env_job_submit(n->env, ENV_LANE_LOG, &l->job);
}
