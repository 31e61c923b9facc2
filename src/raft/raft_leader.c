/* raft_leader.c — proposals, progress of each peer (§3.5, §10.2), flow control and leadership
 * transfer (§3.10). raft_int.h shows the states of a peer.
 *
 * A heartbeat is an APPEND_REQ without entries at the peer's match index. The peer can accept it in
 * every state, and it does not wait for bulk data. Entries are sent before earlier ones are
 * acknowledged, as long as the window is open. */
#include "raft_int.h"
#include <string.h>

enum {
    RETRY_CHEAP_BYTES = 4096, /* fewer are sent again without a sign that they were lost */
    COMMIT_STREAK = 32, /* shorter streaks, as from a script, reach all followers without a delay */
    ENTRY_DELAYS = 4,   /* a peer outside the quorum gets entries every so many commit_delay_ms */
};

static struct peer *peer_find(struct raft *r, raft_id id)
{
    for (uint32_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].id == id)
            return &r->peers[i];
    return NULL;
}

/* ---- the set of peers ------------------------------------------------------------------------ */

static struct flight *window_take(struct raft *r, const struct peer *peers, uint32_t count)
{
    for (uint32_t slot = 0; slot < RAFT_NODES_MAX; slot++) {
        struct flight *window = r->windows + (size_t)slot * r->config.window_msgs;
        uint32_t i = 0;
        while (i < count && peers[i].window != window)
            i++;
        if (i == count)
            return window;
    }
    UNREACHABLE();
}

static void peer_init(struct raft *r, struct peer *p, raft_id id)
{
    struct flight *window = p->window;

    memset(p, 0, sizeof(*p));
    p->window = window;
    p->window_bytes = r->config.window_bytes;
    p->id = id;
    p->state = PEER_PROBE;
    p->next = r->terms.last_index + 1;
    p->contact_ms = r->now_ms;
    p->min_round = p->probe_round = ++r->reads.round;
}

/* Make the peers equal to the active configuration. A member that was removed and added again
 * starts with new state: replies to messages from before its removal contain older rounds
 * (tikv/raft-rs#571). */
static void peers_refresh(struct raft *r)
{
    const struct raft_conf *c = conf_active(r);
    struct peer peers[RAFT_NODES_MAX];
    uint32_t count = 0;

    memset(peers, 0, sizeof(peers));
    for (uint32_t i = 0; i < c->count; i++) { /* existing peers first: they keep their windows */
        struct peer *old = peer_find(r, c->members[i].id);
        if (c->members[i].id == r->config.id)
            continue;
        if (old)
            peers[count] = *old;
        peers[count++].id = c->members[i].id;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!peers[i].window) {
            peers[i].window = window_take(r, peers, count);
            peer_init(r, &peers[i], peers[i].id);
        }
        peers[i].voter = conf_has_voter(c, peers[i].id);
    }
    memcpy(r->peers, peers, sizeof(peers));
    r->peer_count = count;
}

/* Call after match has increased. An entry below the start of the log is not recorded: a majority
 * without this peer has it. */
static void peer_note_acked(const struct raft *r, struct peer *p)
{
    if (p->match <= p->acked_index || p->match < r->terms.base_index)
        return;
    p->acked_index = p->match;
    p->acked_term = raft_terms_term_at(&r->terms, p->match);
}

/* ---- messages to a peer ---------------------------------------------------------------------- */

static void peer_beat(struct raft *r, struct peer *p)
{
    struct raft_msg m = msg_to(r, p->id, RAFT_MSG_APPEND_REQ);

    m.log_index = p->match >= r->terms.base_index ? p->match : 0;
    m.log_term = raft_terms_term_at(&r->terms, m.log_index);
    m.span.first = m.log_index + 1;
    /* After match, the peer may have other entries. */
    m.commit = min_u64(r->commit_index, p->match);
    m.read_round = r->reads.round;
    m.hint_index = p->acked_index;
    m.hint_term = p->acked_term;
    p->commit_sent = max_u64(p->commit_sent, m.commit);
    output_send_now(r, &m);
}

static void peer_send(struct raft *r, struct peer *p, uint32_t count)
{
    struct raft_msg m = msg_to(r, p->id, RAFT_MSG_APPEND_REQ);

    ASSERT(p->next > r->terms.base_index && p->next - 1 + count <= r->terms.last_index);
    m.log_index = p->next - 1;
    m.log_term = raft_terms_term_at(&r->terms, m.log_index);
    m.span.first = p->next;
    m.span.count = count;
    m.commit = r->commit_index;
    m.read_round = r->reads.round;
    m.hint_index = p->acked_index;
    m.hint_term = p->acked_term;
    p->commit_sent = r->commit_index;
    output_send_now(r, &m);
}

/* Returns the number of entries from p->next on that fit one message, and their size. */
static uint32_t peer_batch(const struct raft *r, const struct peer *p, uint32_t *bytes)
{
    uint64_t left = r->terms.last_index + 1 - p->next;
    uint32_t count = 0;
    uint64_t total = 0;

    while (count < left && count < r->config.append_count_max) {
        total += raft_terms_bytes_at(&r->terms, p->next + count);
        if (count > 0 && total > r->config.append_bytes_max)
            break;
        *bytes = (uint32_t)min_u64(total, UINT32_MAX);
        count++;
    }
    return count;
}

static void peer_offer_snapshot(struct raft *r, struct peer *p, bool notify_caller)
{
    struct raft_msg m = msg_to(r, p->id, RAFT_MSG_SNAPSHOT_REQ);
    struct output *o = &r->output;

    p->state = PEER_SNAPSHOT;
    p->moved_ms = r->now_ms;
    p->offered = m.log_index = r->terms.base_index;
    m.log_term = r->terms.base_term;
    m.read_round = r->reads.round;
    output_send_now(r, &m);
    if (notify_caller && o->snapshot_count < RAFT_NODES_MAX) {
        o->snapshots[o->snapshot_count].to = p->id;
        o->snapshots[o->snapshot_count++].index = r->terms.base_index;
    }
}

/* ---- progress -------------------------------------------------------------------------------- */

static void peer_probe(struct raft *r, struct peer *p, uint64_t next)
{
    ASSERT(next > p->match);
    p->state = PEER_PROBE;
    p->next = min_u64(next, r->terms.last_index + 1);
    p->probe_sent = false;
    p->probe_last = 0;
    p->probe_round = ++r->reads.round;
    p->flight_count = 0;
    p->flight_bytes = 0;
}

static void peer_replicate_probe(struct raft *r, struct peer *p)
{
    uint32_t bytes = 0;

    if (p->next <= r->terms.base_index) {
        peer_offer_snapshot(r, p, true);
        return;
    }
    uint32_t count = peer_batch(r, p, &bytes);
    peer_send(r, p, count);
    p->probe_sent = true;
    p->probe_last = p->next - 1 + count;
    p->probe_bytes = bytes;
    p->moved_ms = r->now_ms;
}

static bool window_is_open(const struct raft *r, const struct peer *p)
{
    const uint64_t bytes_max = p->voter ? r->config.window_bytes : p->window_bytes;

    if (p->flight_count == 0)
        return true;
    return p->flight_count < r->config.window_msgs && p->flight_bytes < bytes_max;
}

static void window_push(struct raft *r, struct peer *p, uint64_t last_index, uint32_t bytes)
{
    uint32_t at = (p->flight_head + p->flight_count) % r->config.window_msgs;

    ASSERT(p->flight_count < r->config.window_msgs && last_index >= p->next);
    if (p->flight_count == 0)
        p->moved_ms = r->now_ms;
    p->window[at].last_index = last_index;
    p->window[at].bytes = bytes;
    p->window[at].sent_ms = r->now_ms;
    p->flight_count++;
    p->flight_bytes += bytes;
    p->next = last_index + 1;
    p->entries_ms = r->now_ms;
    p->sent_all = last_index == r->terms.last_index;
}

static void peer_replicate_window(struct raft *r, struct peer *p)
{
    if (p->next > r->terms.last_index)
        peer_send(r, p, 0); /* only the commit index */
    while (p->next <= r->terms.last_index && window_is_open(r, p) && output_has_space(r)) {
        uint32_t bytes = 0;
        uint32_t count = peer_batch(r, p, &bytes);

        peer_send(r, p, count);
        window_push(r, p, p->next - 1 + count, bytes);
    }
}

/* Returns the time at which a peer in state REPLICATE gets its next APPEND_REQ; UINT64_MAX: it
 * needs none, or must reply first. During a streak of commits, messages that no client waits for
 * are combined (internals/replication.md, "Combining work under steady writes"). They leave when the
 * streak pauses, whatever the reason is. */
static uint64_t peer_due_ms(const struct raft *r, const struct peer *p)
{
    bool has_entries = p->next <= r->terms.last_index;
    uint64_t pause_ms = r->commit_ms + r->config.commit_delay_ms;

    if (p->state != PEER_REPLICATE || !window_is_open(r, p))
        return UINT64_MAX;
    if (!has_entries && (p->flight_count > 0 || p->commit_sent >= r->commit_index))
        return UINT64_MAX;
    if (r->deferred_ms)
        return r->deferred_ms;
    if (r->commit_streak < COMMIT_STREAK || r->transfer_to || r->confs.pending_count > 0 ||
        p->commit_sent < max_u64(r->urgent_index, p->urgent_index))
        return r->now_ms;
    if (!has_entries)
        return pause_ms;
    if (p->in_quorum || !p->sent_all)
        return r->now_ms;
    return min_u64(pause_ms, p->entries_ms + ENTRY_DELAYS * r->config.commit_delay_ms);
}

static void peer_replicate(struct raft *r, struct peer *p)
{
    if (!output_has_space(r)) {
        r->output.more = true;
        return;
    }
    PROBE(ENTRIES_COMPACTED, p->state == PEER_REPLICATE && p->next <= r->terms.base_index);
    if (p->state == PEER_REPLICATE && p->next <= r->terms.base_index)
        peer_probe(r, p, p->match + 1); /* a snapshot replaced entries that the peer needs */
    if (p->state == PEER_PROBE && !p->probe_sent)
        peer_replicate_probe(r, p);
    else if (peer_due_ms(r, p) <= r->now_ms)
        peer_replicate_window(r, p);
    if (!output_has_space(r))
        r->output.more = true;
}

/* A full window can occupy a slow link for so long that connections time out, and then all of it
 * would be sent again. So it is reduced to what is acknowledged within an election timeout. */
static void window_adapt(const struct raft *r, struct peer *p, bool acknowledged)
{
    if (p->flight_count == 0)
        return;
    const struct flight *oldest = &p->window[p->flight_head];
    if (r->now_ms - oldest->sent_ms > r->config.election_ms)
        p->window_bytes = min_u64(p->window_bytes, max_u64(p->flight_bytes / 2, RETRY_CHEAP_BYTES));
    else if (acknowledged)
        p->window_bytes = min_u64(p->window_bytes + oldest->bytes / 4, r->config.window_bytes);
}

static void peer_window_free(struct raft *r, struct peer *p)
{
    while (p->flight_count && p->window[p->flight_head].last_index <= p->match) {
        window_adapt(r, p, true);
        p->flight_bytes -= p->window[p->flight_head].bytes;
        p->flight_head = (p->flight_head + 1) % r->config.window_msgs;
        p->flight_count--;
        p->moved_ms = r->now_ms;
    }
}

static void peer_accepted(struct raft *r, struct peer *p, const struct raft_msg *m)
{
    uint64_t received = max_u64(m->log_index, m->hint_index);

    if (received > r->terms.last_index)
        return; /* invalid: acknowledges entries that were never sent */
    p->match = max_u64(p->match, m->log_index);
    peer_note_acked(r, p);
    if (m->read_round >= p->acked_round)
        p->received = received; /* may decrease: a crash loses entries that were not durable */
    p->received = max_u64(p->received, p->match);
    peer_window_free(r, p);
    if (p->state == PEER_PROBE && received + 1 >= p->next) {
        p->state = PEER_REPLICATE;
        p->next = received + 1;
        p->moved_ms = r->now_ms;
        if (p->probe_sent &&
            p->probe_last > received) /* a heartbeat was acknowledged before the probe */
            window_push(r, p, p->probe_last, p->probe_bytes);
    } else if (p->state == PEER_SNAPSHOT && p->match >= p->offered) {
        peer_probe(r, p, p->match + 1);
    }
    p->next = max_u64(p->next, p->match + 1);
}

/* The follower does not have the position before the entries. Continue at its hint: the last index
 * at or below which the terms can match (end of §3.5). */
static uint64_t next_after_rejection(const struct raft *r, const struct raft_msg *m)
{
    uint64_t back = min_u64(m->hint_index, r->terms.last_index);

    if (back >= r->terms.base_index)
        back = raft_terms_below_term(&r->terms, back, m->hint_term);
    return min_u64(back + 1, m->log_index);
}

/* The follower lost entries that it had acknowledged. Its earlier replies are invalid, including
 * those that have not arrived yet. */
static void peer_lost_entries(struct raft *r, struct peer *p, const struct raft_msg *m)
{
    p->match = p->received = 0;
    p->min_round = ++r->reads.round;
    peer_probe(r, p, max_u64(next_after_rejection(r, m), 1));
}

/* A rejection is stale if its round is old, or if its position is not the one being tried or was
 * accepted since. */
static void peer_rejected(struct raft *r, struct peer *p, const struct raft_msg *m)
{
    if (m->missing) {
        peer_lost_entries(r, p, m);
        return;
    }
    PROBE(STALE_REJECTION, m->read_round < p->probe_round);
    if (p->state == PEER_SNAPSHOT || m->read_round < p->probe_round || m->log_index <= p->match)
        return;
    if (p->state == PEER_PROBE ? m->log_index != p->next - 1 : m->log_index >= p->next)
        return;
    peer_probe(r, p, max_u64(next_after_rejection(r, m), p->match + 1));
}

void leader_answered(struct raft *r, const struct raft_msg *m)
{
    struct peer *p = peer_find(r, m->from);

    if (!p || m->read_round < p->min_round || m->read_round > r->reads.round)
        return;
    if (m->granted)
        peer_accepted(r, p, m);
    else
        peer_rejected(r, p, m);
    p->reply_ms = p->contact_ms = r->now_ms;
    p->acked_round = max_u64(p->acked_round, m->read_round);
}

void leader_snapshot_answered(struct raft *r, const struct raft_msg *m)
{
    struct peer *p = peer_find(r, m->from);

    if (!p || m->read_round < p->min_round || m->read_round > r->reads.round)
        return;
    p->reply_ms = p->contact_ms = r->now_ms;
    if (!m->granted || m->log_index > r->terms.last_index)
        return;
    p->match = max_u64(p->match, m->log_index);
    peer_note_acked(r, p);
    p->received = max_u64(p->received, p->match);
    peer_window_free(r, p);
    if (p->state == PEER_SNAPSHOT && p->match >= p->offered)
        peer_probe(r, p, p->match + 1);
    p->next = max_u64(p->next, p->match + 1);
}

void leader_peer_receiving(struct raft *r, raft_id id)
{
    struct peer *p = peer_find(r, id); /* only a leader has peers */

    if (!p)
        return;
    p->reply_ms = p->contact_ms = r->now_ms;
    p->moved_ms = r->now_ms; /* entries that are arriving must not be sent again */
}

void leader_snapshot_sent(struct raft *r, raft_id to, bool ok)
{
    struct peer *p = peer_find(r, to);

    if (!p)
        return;
    bool was_snapshot = p->state == PEER_SNAPSHOT;
    peer_probe(r, p, max_u64(p->match, was_snapshot && ok ? p->offered : 0) + 1);
    if (was_snapshot && !ok) { /* retried by peer_retry, not immediately */
        p->probe_sent = true;
        p->moved_ms = r->now_ms;
    }
}

/* ---- timers ---------------------------------------------------------------------------------- */

/* Repeat messages that may have been lost: an unacknowledged probe, or the oldest message of a
 * window. A message that was received, but is not durable yet, is not repeated, unless the peer
 * has lost it in a crash. The window does not contain the entries of a received probe. */
static void peer_retry(struct raft *r, struct peer *p)
{
    uint64_t expected = p->flight_count ? p->window[p->flight_head].last_index : p->next - 1;

    window_adapt(r, p, false);
    if (p->state == PEER_PROBE)
        p->probe_sent = false;
    else if (p->state == PEER_SNAPSHOT)
        peer_offer_snapshot(r, p, false);
    else if (p->received < expected)
        peer_probe(r, p, p->received + 1);
}

/* On a slow link, heartbeats wait behind the entries. While they get no reply, the entries may still
 * be on their way, and a second copy would only take bandwidth. */
static bool retry_is_due(const struct raft *r, const struct peer *p)
{
    uint64_t wait_ms = RETRY_HEARTBEATS * r->config.heartbeat_ms;
    uint64_t bytes = p->state == PEER_PROBE ? p->probe_bytes : p->flight_bytes;

    if (r->now_ms - p->moved_ms < wait_ms)
        return false;
    if (p->state == PEER_SNAPSHOT || bytes < RETRY_CHEAP_BYTES)
        return true;
    return p->reply_ms >= p->moved_ms + wait_ms - r->config.heartbeat_ms;
}

void leader_connected(struct raft *r, raft_id id)
{
    struct peer *p = peer_find(r, id); /* only a leader has peers */

    if (p && p->state != PEER_SNAPSHOT)
        peer_retry(r, p);
}

static void transfer_end(struct raft *r)
{
    r->output.transfer_changed = r->transfer_to != 0;
    r->transfer_to = 0;
    r->timeout_now_sent = false;
}

void leader_tick(struct raft *r)
{
    ASSERT(r->role == RAFT_LEADER);
    if (r->transfer_to && r->now_ms >= r->transfer_deadline_ms)
        transfer_end(r);
    if (r->now_ms < r->beat_ms)
        return;
    r->beat_ms = r->now_ms + r->config.heartbeat_ms;
    for (uint32_t i = 0; i < r->peer_count; i++)
        if (retry_is_due(r, &r->peers[i]))
            peer_retry(r, &r->peers[i]);
    r->urgent_index = r->commit_index; /* a follower judges its freshness by this contact */
    for (uint32_t i = 0; i < r->peer_count; i++)
        peer_beat(r, &r->peers[i]);
}

uint64_t leader_wake_ms(const struct raft *r)
{
    uint64_t wake = min_u64(r->beat_ms, commit_contact_ms(r) + r->config.lease_ms);

    if (r->transfer_to)
        wake = min_u64(wake, r->transfer_deadline_ms);
    for (uint32_t i = 0; i < r->peer_count; i++)
        wake = min_u64(wake, peer_due_ms(r, &r->peers[i]));
    if (r->deferred_ms)
        wake = min_u64(wake, r->deferred_ms);
    if (r->round_is_partial)
        wake = min_u64(wake, r->quorum_until_ms);
    return r->output.more ? r->now_ms : wake;
}

/* ---- start and end of a leadership ----------------------------------------------------------- */

/* Entries of older terms must not be committed by counting (fig. 3.7). A no-op of the new term
 * commits them. */
void leader_begin(struct raft *r)
{
    ASSERT(r->role == RAFT_CANDIDATE && hard_is_durable(r));
    ASSERT(r->hard.vote == r->config.id && r->peer_count == 0);
    PROBE(ELECTED, true);
    r->role = RAFT_LEADER;
    r->leader = r->config.id;
    r->vote_count = 0;
    peers_refresh(r); /* before the no-op: the first probe is at the old end of the log */
    log_append_own(r, 1, RAFT_ENTRY_NOOP, NULL);
    r->term_start_index = r->terms.last_index;
    r->beat_ms = r->now_ms + r->config.heartbeat_ms;
}

void leader_end(struct raft *r)
{
    ASSERT(r->role == RAFT_LEADER);
    read_fail_all(r);
    transfer_end(r);
    for (uint32_t i = 0; i < r->peer_count; i++)
        r->peers[i].window = NULL;
    r->peer_count = 0;
    r->term_start_index = r->deferred_ms = 0;
    r->commit_streak = 0;
    r->round_is_partial = r->peer_reads = false;
}

/* Returns true if a configuration without this node as a voter is committed. */
static bool has_left(const struct raft *r)
{
    return r->confs.pending_count == 0 && !conf_has_voter(conf_active(r), r->config.id);
}

/* Returns true if no quorum replied for lease_ms (check-quorum, §6.2), or if this node was removed
 * (§4.2.2). */
bool leader_must_step_down(const struct raft *r)
{
    ASSERT(r->role == RAFT_LEADER);
    return r->now_ms - commit_contact_ms(r) >= r->config.lease_ms || has_left(r);
}

/* A voter with recent contact is preferred to one that had more entries at its last reply. */
static bool is_better_target(const struct raft *r, const struct peer *p, const struct peer *than)
{
    uint64_t recent_ms = 2 * r->config.heartbeat_ms;
    bool answers = p->reply_ms > 0 && r->now_ms - p->reply_ms <= recent_ms;
    bool than_answers = than->reply_ms > 0 && r->now_ms - than->reply_ms <= recent_ms;

    if (answers != than_answers)
        return answers;
    return p->match != than->match ? p->match > than->match : p->reply_ms > than->reply_ms;
}

static struct peer *best_voter(struct raft *r)
{
    struct peer *best = NULL;

    for (uint32_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].voter && (!best || is_better_target(r, &r->peers[i], best)))
            best = &r->peers[i];
    return best;
}

/* After its removal, the leader sends the commit index of that change and makes the most up-to-date
 * voter campaign immediately. */
void leader_transfer_on_removal(struct raft *r)
{
    struct peer *successor = best_voter(r);

    PROBE(LEADER_REMOVED, has_left(r));
    if (!has_left(r) || !successor)
        return;
    for (uint32_t i = 0; i < r->peer_count; i++)
        if (r->peers[i].state == PEER_REPLICATE && r->peers[i].next > r->terms.base_index)
            peer_send(r, &r->peers[i], 0);
    struct raft_msg m = msg_to(r, successor->id, RAFT_MSG_TIMEOUT_NOW);
    output_send_now(r, &m);
}

/* ---- inputs ---------------------------------------------------------------------------------- */

int leader_propose(struct raft *r, uint32_t count, const uint32_t *bytes, bool more)
{
    ASSERT(count >= 1 && count <= RAFT_ENTRIES_PER_STEP && bytes);
    if (r->role != RAFT_LEADER || r->transfer_to)
        return ERR_NOT_LEADER;
    if (r->terms.run_count >= r->terms.run_soft_max)
        return ERR_FULL;
    PROBE(PROPOSED, true);
    log_append_own(r, count, RAFT_ENTRY_NORMAL, bytes);
    if (!more)
        r->deferred_ms = 0;
    else if (r->deferred_ms == 0)
        r->deferred_ms = r->now_ms + min_u64(RAFT_DEFER_MS, r->config.commit_delay_ms);
    return 0;
}

int leader_conf(struct raft *r, const struct raft_conf *conf)
{
    if (r->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (!conf_is_sane(conf) || !conf_is_one_change(conf_active(r), conf) ||
        conf_voter_count(conf) == 0)
        return ERR_INVALID;
    if (r->confs.pending_count > 0 || !commit_in_term(r) || r->transfer_to)
        return ERR_BUSY;
    if (r->terms.run_count >= r->terms.run_soft_max)
        return ERR_FULL;
    log_append_own(r, 1, RAFT_ENTRY_CONF, NULL);
    PROBE(CONF_APPENDED, true);
    conf_push(r, r->terms.last_index, conf);
    peers_refresh(r);
    return 0;
}

int leader_transfer(struct raft *r, raft_id to)
{
    if (r->role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    struct peer *p = to ? peer_find(r, to) : best_voter(r);
    if (!p || !p->voter)
        return ERR_INVALID;
    if (r->transfer_to)
        return ERR_BUSY;
    r->transfer_to = p->id;
    r->transfer_any = to == 0;
    r->timeout_now_sent = false;
    r->transfer_deadline_ms = r->now_ms + r->config.campaign_ms;
    r->output.transfer_changed = true;
    return 0;
}

/* Clients of pending entries should receive their result before the transfer: all entries are
 * committed, and durable on this node. The reason for the transfer may be a stalled disk, so the
 * wait ends when half an election timeout is left, or when the disk has had a whole one. */
static bool transfer_settled(const struct raft *r)
{
    uint64_t settled = min_u64(r->commit_index, r->disk.durable_index);

    return settled == r->terms.last_index || disk_is_stalled(r) ||
           r->now_ms + r->config.election_ms / 2 >= r->transfer_deadline_ms;
}

/* Without a named target, the target can change until TIMEOUT_NOW is sent: a new leader has no
 * replies yet, and the first choice may have crashed. */
static void transfer_work(struct raft *r)
{
    if (!r->transfer_to || r->timeout_now_sent)
        return;
    struct peer *p = r->transfer_any ? best_voter(r) : peer_find(r, r->transfer_to);
    if (!p || p->match != r->terms.last_index || !transfer_settled(r))
        return;
    r->transfer_to = p->id;
    struct raft_msg m = msg_to(r, p->id, RAFT_MSG_TIMEOUT_NOW);
    output_send_now(r, &m);
    r->timeout_now_sent = true;
}

static void commit_work(struct raft *r)
{
    bool changes_conf = r->confs.pending_count > 0;
    uint64_t before = r->commit_index;

    if (!commit_advance(r))
        return;
    if (changes_conf)
        r->commit_streak = 0;
    else if (before >= r->term_start_index && r->commit_index - before >= COMMIT_STREAK)
        r->commit_streak = 2 * COMMIT_STREAK; /* large commits can be a delay apart */
    else if (r->now_ms - r->commit_ms >= r->config.commit_delay_ms)
        r->commit_streak /= 2;
    else if (r->commit_streak < 2 * COMMIT_STREAK)
        r->commit_streak++;
    r->commit_ms = r->now_ms;
    r->quorum_until_ms = r->now_ms + r->config.commit_delay_ms;
    for (uint32_t i = 0; i < r->peer_count; i++)
        r->peers[i].in_quorum = r->peers[i].voter && r->peers[i].match >= r->commit_index;
}

/* While quorums reply quickly, a round goes only to the peers of the last one. */
static void read_work(struct raft *r)
{
    bool begun = read_begin(r), quick = r->now_ms < r->quorum_until_ms;
    bool overdue = r->round_is_partial && !quick;
    uint32_t open_count = r->reads.open_count;

    r->peer_reads &= !begun;
    if (begun || overdue)
        r->round_is_partial = quick;
    for (uint32_t i = 0; (begun || overdue) && i < r->peer_count; i++)
        if (r->peers[i].voter && (r->peers[i].in_quorum || !quick))
            peer_beat(r, &r->peers[i]);
    read_confirm(r);
    if (r->reads.open_count == open_count)
        return;
    r->round_is_partial &= r->reads.open_count > 0;
    r->quorum_until_ms = r->now_ms + r->config.commit_delay_ms;
    for (uint32_t i = 0; i < r->peer_count; i++)
        r->peers[i].in_quorum = r->peers[i].voter && r->peers[i].acked_round >= r->reads.confirmed;
}

void leader_work(struct raft *r)
{
    ASSERT(r->role == RAFT_LEADER);
    if (r->now_ms >= r->deferred_ms)
        r->deferred_ms = 0;
    commit_work(r);
    if (r->peer_reads)
        r->urgent_index = r->commit_index;
    for (uint32_t i = 0; i < r->peer_count; i++)
        peer_replicate(r, &r->peers[i]);
    read_work(r);
    transfer_work(r);
}
