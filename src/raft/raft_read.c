/* raft_read.c — linearizable reads without log entries (thesis §6.4).
 *
 *   READ ──► waiting ──► begun(round, index = commit) ──► confirmed: returned with the index
 *              │                                             │
 *              needs a commit of this term,                  a quorum acknowledged messages
 *              and fewer than ROUNDS_OPEN_MAX open rounds    sent in this round or a later one
 *
 * The round number is assigned after the read arrived, and is part of all messages sent after
 * that. A reply to an older message has an older number and does not confirm this read. Any node
 * that has applied the index may then execute the read. The caller waits for that.
 *
 * A round shows that a quorum had no newer term after the read began. A follower knows that of
 * itself. So if it is a quorum together with the leader, its reads need no round. */
#include "raft_int.h"

static struct read_waiting *waiting_at(struct reads *q, uint32_t i)
{
    return &q->ring[(q->head + i) % RAFT_READS_MAX];
}

static bool is_quorum_with(const struct raft *r, raft_id reader)
{
    const struct raft_conf *c = conf_active(r);

    return reader != r->config.id && conf_has_voter(c, reader) && conf_has_voter(c, r->config.id) &&
           conf_voter_count(c) <= 3;
}

int read_add(struct raft *r, uint64_t token, raft_id reader)
{
    struct reads *q = &r->reads;

    ASSERT(r->role == RAFT_LEADER);
    if (q->count == RAFT_READS_MAX)
        return ERR_FULL;
    /* The reader may go on to wait for the next change. */
    for (uint32_t i = 0; reader != 0 && i < r->peer_count; i++)
        if (r->peers[i].id == reader)
            r->peers[i].urgent_index = r->commit_index + 1;
    if (is_quorum_with(r, reader) && commit_in_term(r)) {
        r->urgent_index = r->commit_index;
        r->output.reads[r->output.read_count++] =
            (struct raft_read){.token = token, .ok = true, .index = r->commit_index};
        return 0;
    }
    struct read_waiting *w = waiting_at(q, q->count++);
    PROBE(READ_BEFORE_COMMIT, !commit_in_term(r));
    r->peer_reads |= reader != 0;
    w->token = token;
    w->index = 0;
    w->round = 0;
    return 0;
}

bool read_begin(struct raft *r)
{
    struct reads *q = &r->reads;

    if (q->begun_count == q->count || q->open_count == ROUNDS_OPEN_MAX || !commit_in_term(r))
        return false;
    q->round++;
    q->open[q->open_count++] = q->round;
    for (; q->begun_count < q->count; q->begun_count++) {
        struct read_waiting *w = waiting_at(q, q->begun_count);
        w->round = q->round;
        w->index = r->commit_index;
    }
    return true;
}

void read_confirm(struct raft *r)
{
    struct reads *q = &r->reads;
    uint32_t done = 0;

    q->confirmed = max_u64(q->confirmed, commit_round(r));
    while (done < q->open_count && q->open[done] <= q->confirmed)
        done++;
    for (uint32_t i = done; i < q->open_count; i++)
        q->open[i - done] = q->open[i];
    q->open_count -= done;
    ASSERT(q->confirmed <= q->round);
}

static void answer(struct raft *r, bool ok)
{
    struct reads *q = &r->reads;
    const struct read_waiting *w = waiting_at(q, 0);
    struct raft_read *out = &r->output.reads[r->output.read_count++];

    ASSERT(q->count > 0 && r->output.read_count <= RAFT_READS_MAX);
    out->token = w->token;
    out->ok = ok;
    out->index = w->index;
    q->head = (q->head + 1) % RAFT_READS_MAX;
    q->count--;
    q->begun_count -= q->begun_count > 0;
}

void read_serve(struct raft *r)
{
    struct reads *q = &r->reads;

    while (q->begun_count > 0) {
        const struct read_waiting *w = waiting_at(q, 0);
        if (w->round > q->confirmed)
            return;
        answer(r, true);
    }
}

void read_fail_all(struct raft *r)
{
    PROBE(READ_OVERTAKEN, r->reads.count > 0);
    while (r->reads.count > 0)
        answer(r, false);
    r->reads.open_count = 0;
}
