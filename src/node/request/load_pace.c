/* load_pace.c — delays the chunks of a load or a VACUUM, so that snapshots and followers keep up with
 * them. Otherwise chunks would accumulate in memory and in the log, and a follower would need entries
 * that are already deleted. Each wait is limited, so no failure of others stops a load. */
#include "node_int.h"

enum { POLL_MS = 5 };

static bool waits(struct node *n, bool ahead, uint64_t *since_ns, uint64_t limit_ms)
{
    uint64_t now_ns = env_now_ns(n->env);

    if (!ahead || *since_ns == 0)
        *since_ns = ahead ? now_ns : 0;
    if (!ahead || now_ns - *since_ns >= limit_ms * ENV_MS_NS)
        return false;
    if (n->phase == NODE_OPEN && !env_timer_armed(&n->request.space.pace.timer))
        env_timer_arm(&n->request.space.pace.timer, POLL_MS * ENV_MS_NS);
    return true;
}

bool load_pace_awaits_snapshot(struct node *n)
{
    return waits(
        n, n->request.apply.state.load_bytes_since_snapshot > n->config.limits.load_ahead_bytes,
        &n->request.space.pace.snapshot_ns, LIMIT_LOAD_AHEAD_MS);
}

/* Returns true if the member responds, and lacks a quarter of what a compaction would keep. */
static bool is_behind(const struct node *n, const struct raft_peer_view *p)
{
    uint64_t bytes = 0;

    if (p->snapshotting || p->match < n->view.snapshot_index || p->last_reply_ms == 0 ||
        node_now_ms(n) - p->last_reply_ms > 2 * n->config.heartbeat_timeout_ms)
        return false;
    for (uint64_t index = p->match + 1; index <= n->view.commit_index; index++) {
        uint32_t size;
        bytes += entry_cache_size(&n->replication.cache, index, &size) ? size
                                                                       : n->config.load.chunk_bytes;
        if (bytes > n->config.limits.log_trailing_bytes / 4 ||
            index - p->match > n->config.snapshot.trailing / 4)
            return true;
    }
    return false;
}

bool load_pace_awaits_member(struct node *n)
{
    struct load_pace *pace = &n->request.space.pace;
    /* A read replica on a slow link must not prolong a VACUUM. */
    const bool blocks_writes = n->request.writer.state == WRITER_SERIES;
    bool ahead = false;

    raft_view_get(n->replication.raft, &n->view);
    for (uint32_t i = 0; !ahead && i < n->view.peer_count; i++)
        ahead = (n->view.peers[i].voter || !blocks_writes) && is_behind(n, &n->view.peers[i]);
    if (waits(n, ahead, &pace->member_ns, n->config.heartbeat_timeout_ms / 10))
        return true;
    pace->member_ns = 0; /* the next chunk waits again */
    return false;
}

static void timer_fired(struct env_timer *t)
{
    request_write_resume(t->ctx);
}

void load_pace_init(struct node *n)
{
    env_timer_init(&n->request.space.pace.timer, n->env, timer_fired, n);
}
