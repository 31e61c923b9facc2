/* member_lag.c — reports, on the leader, members that have not had all committed entries for some
 * time, and why.
 *
 * A follower never has the entries that are on their way to it. So the leader records its commit
 * index together with the time at intervals. A follower that has the entries up to this index was
 * not behind at that time. Called by node_events.c at intervals; node.c and peer_rpc.c report the
 * result. */
#include "membership_module_int.h"

enum { BEHIND_MS = 1000 };

void member_lag_check(struct node *n)
{
    struct member_lag *lag = &n->membership->lag;
    struct member_lag now = {.term = n->view.hard.term};
    uint64_t now_ms = node_now_ms(n);

    if (n->view.role != RAFT_LEADER)
        return;
    ASSERT(lag->term <= now.term);
    raft_driver_view_refresh(n);
    for (uint32_t i = 0; i < n->view.peer_count; i++) {
        const struct raft_peer_view *p = &n->view.peers[i];
        struct node_follower *f = &now.followers[now.count++];
        *f = (struct node_follower){
            .id = p->id, .index = n->view.commit_index, .at_ms = now_ms, .had_all_ms = now_ms};
        for (uint32_t k = 0; k < lag->count && lag->term == now.term; k++)
            if (lag->followers[k].id == p->id)
                *f = lag->followers[k];
        ASSERT(f->index <= n->view.commit_index);
        ASSERT(f->had_all_ms <= f->at_ms);
        if (p->match < f->index)
            continue;
        f->had_all_ms = f->at_ms;
        f->index = n->view.commit_index;
        f->at_ms = now_ms;
    }
    *lag = now;
}

static enum wire_behind_why lag_reason(const struct node *n, const struct raft_peer_view *p)
{
    uint64_t limit_ms = n->config.heartbeat_timeout_ms / 2; /* several heartbeats */

    if (p->last_reply_ms == 0 || node_now_ms(n) - p->last_reply_ms > limit_ms)
        return WIRE_BEHIND_SILENT;
    if (p->acked > p->match)
        return WIRE_BEHIND_OLDER;
    return p->snapshotting ? WIRE_BEHIND_SNAPSHOT : WIRE_BEHIND_SLOW;
}

uint32_t member_lag_get(const struct node *n, struct wire_behind out[RAFT_NODES_MAX])
{
    const struct member_lag *lag = &n->membership->lag;
    uint64_t now_ms = node_now_ms(n), heartbeat_ms = n->config.heartbeat_timeout_ms;
    uint64_t limit_ms = heartbeat_ms > BEHIND_MS ? heartbeat_ms : BEHIND_MS;
    struct raft_view view;
    uint32_t count = 0;

    if (!node_raft(n) || n->view.role != RAFT_LEADER || lag->term != n->view.hard.term)
        return 0;
    raft_view_get(node_raft(n), &view);
    for (uint32_t i = 0; i < view.peer_count; i++) {
        const struct raft_peer_view *p = &view.peers[i];
        for (uint32_t k = 0; k < lag->count; k++)
            if (lag->followers[k].id == p->id && p->match < view.commit_index &&
                now_ms - lag->followers[k].had_all_ms > limit_ms)
                out[count++] =
                    (struct wire_behind){p->id, view.commit_index - p->match, lag_reason(n, p)};
    }
    return count;
}

void member_lag_progress(const struct node *n, raft_id id, struct node_member_view *out)
{
    const struct member_lag *lag = &n->membership->lag;
    struct raft_view view;

    out->match_index = out->lag_ms = 0;
    if (n->view.role != RAFT_LEADER)
        return;
    raft_view_get(node_raft(n), &view);
    for (uint32_t i = 0; i < view.peer_count; i++)
        if (view.peers[i].id == id)
            out->match_index = view.peers[i].match;
    if (out->match_index >= view.commit_index || lag->term != view.hard.term)
        return;
    for (uint32_t i = 0; i < lag->count; i++)
        if (lag->followers[i].id == id)
            out->lag_ms = node_now_ms(n) - lag->followers[i].had_all_ms;
}
