/* raft_election.c — pre-vote, vote, and the transitions between follower, candidate and leader.
 *
 *              deadline, SUSPECT              quorum would vote    own vote durable, quorum voted
 *  FOLLOWER ───────────────────► PRECANDIDATE ─────────────► CANDIDATE ───────────────────► LEADER
 *     ▲   ▲                        │    ▲                    │  │                               │
 *     │   └── append of this term ─┘    └──── deadline ──────┘  │                               │
 *     └────────── higher term; no contact to a quorum; removed ◄┴───────────────────────────────┘
 *
 * A pre-vote (§9.6) changes neither term nor vote nor leader contact on any node.
 *
 * Leader stickiness (§4.2.3): a node with recent leader contact refuses both kinds of request,
 * so a partitioned or removed node cannot disturb the cluster. If the term of a follower is
 * higher than that of its leader, its append replies contain the higher term, and the next
 * leader has a higher one (etcd-io/etcd#8501). A node grants votes even if the candidate is not
 * in its configuration: that configuration may be older than the candidate's
 * (etcd-io/etcd#10998). */
#include "raft_int.h"

/* Restart the timeout: campaign_ms for votes to arrive, election_ms for contact from a leader. */
void election_rearm(struct raft *r)
{
    bool campaigns = r->role == RAFT_PRECANDIDATE || r->role == RAFT_CANDIDATE;
    uint64_t timeout_ms = campaigns ? r->config.campaign_ms : r->config.election_ms;

    r->deadline_ms = r->now_ms + timeout_ms + prng_below(&r->prng, timeout_ms);
}

static void vote_cast(struct raft *r, uint64_t term, raft_id candidate)
{
    hard_set(r, term, candidate);
    r->voted_ms = r->now_ms;
    r->syncs_vote = true;
}

bool election_has_leader_contact(const struct raft *r)
{
    if (r->role == RAFT_LEADER)
        return true;
    return r->leader != 0 && r->now_ms - r->leader_contact_ms < r->config.election_ms;
}

void election_follow(struct raft *r, uint64_t term, raft_id leader)
{
    ASSERT(term >= r->hard.term && leader != r->config.id);
    PROBE(CANDIDATE_LOSES, r->role == RAFT_CANDIDATE);
    if (r->role == RAFT_LEADER) {
        leader_end(r);
        r->patience_ms = 0;
        election_rearm(r);
    }
    if (term > r->hard.term) {
        hard_set(r, term, 0);
        r->match_index = 0;
        r->round_seen = 0;
    }
    r->role = RAFT_FOLLOWER;
    r->leader = leader;
    r->vote_count = 0;
    if (leader != 0) {
        r->suspect_tries = 0;
        r->patience_ms = 0;
    }
}

/* Only voters campaign. This includes a node if its removal is in the log but not known to be
 * committed: possibly no other node has that entry (§4.2.2). Such a leader commits its removal
 * without counting itself, then steps down. A node never campaigns in the name of its predecessor.
 * The term table must have space for the no-op. */
static bool may_campaign(const struct raft *r)
{
    const struct confs *c = &r->confs;
    bool voter = false;

    for (uint32_t i = 0; i <= c->pending_count; i++) {
        const struct raft_conf *conf = i == 0 ? &c->base.conf : &c->pending[i - 1].conf;
        const struct raft_member *m = conf_find(conf, r->config.id);
        if (m)
            voter = !m->predecessor && (voter || m->voter);
    }
    return voter && !r->hard.missing_index && raft_terms_has_room(&r->terms, r->hard.term + 1);
}

static void ask_voters(struct raft *r, enum raft_msg_kind kind, bool transfer)
{
    const struct raft_conf *c = conf_active(r);

    for (uint32_t i = 0; i < c->count; i++) {
        if (!c->members[i].voter || c->members[i].id == r->config.id)
            continue;
        struct raft_msg m = msg_to(r, c->members[i].id, kind);
        m.log_index = r->terms.last_index;
        m.log_term = raft_terms_last_term(&r->terms);
        m.transfer = transfer;
        if (kind == RAFT_MSG_PREVOTE_REQ) {
            m.term = r->hard.term + 1;
            output_send_now(r, &m);
        } else {
            /* The term must survive a crash: a vote for it could reach this node after a restart,
             * when its log may be shorter than it has claimed. */
            output_send_stored(r, &m);
        }
    }
}

/* An election is won when a quorum has voted and this node's own vote is durable. Without the
 * second condition, a restarted node could campaign again in this term with a different log. */
static void check_won(struct raft *r)
{
    if (r->role == RAFT_CANDIDATE && hard_is_durable(r) && commit_quorum_of_votes(r))
        leader_begin(r);
}

static void campaign(struct raft *r, bool transfer)
{
    ASSERT(r->role != RAFT_LEADER && may_campaign(r));
    vote_cast(r, r->hard.term + 1, r->config.id);
    r->role = RAFT_CANDIDATE;
    r->leader = 0;
    r->match_index = 0;
    r->round_seen = 0;
    r->vote_count = 0;
    election_rearm(r);
    ask_voters(r, RAFT_MSG_VOTE_REQ, transfer);
}

/* A node that detects the leader's crash first is refused by voters that have not detected it yet,
 * and it may be the only node with a complete log. It therefore repeats the pre-vote after a short
 * delay. Pre-votes have no side effects. */
static void suspect_rearm(struct raft *r)
{
    r->suspect_tries--;
    r->deadline_ms = min_u64(
        r->deadline_ms, r->now_ms + prng_range(&r->prng, SUSPECT_JITTER_MS, 2 * SUSPECT_JITTER_MS));
}

void election_prevote(struct raft *r, bool takes_over)
{
    if (r->role == RAFT_LEADER || !may_campaign(r))
        return;
    r->role = RAFT_PRECANDIDATE;
    r->takes_over = takes_over;
    r->leader = 0;
    r->vote_count = 0;
    election_rearm(r);
    if (r->suspect_tries > 0)
        suspect_rearm(r);
    if (commit_quorum_of_votes(r))
        campaign(r, false); /* this node is the only voter */
    else
        ask_voters(r, RAFT_MSG_PREVOTE_REQ, takes_over);
}

void election_tick(struct raft *r)
{
    ASSERT(r->role != RAFT_LEADER);
    if (r->now_ms < r->deadline_ms)
        return;
    if (r->syncs_vote && r->leader == 0) {
        election_rearm(r);
        return;
    }
    if (may_campaign(r)) {
        election_prevote(r, false);
        return;
    }
    election_follow(r, r->hard.term, 0);
    election_rearm(r);
}

static void patience_raise(struct raft *r)
{
    r->patience_ms = min_u64(max_u64(r->patience_ms, r->now_ms - r->voted_ms),
                             PATIENCE_TIMEOUTS_MAX * r->config.campaign_ms);
}

/* A vote is synced before it is sent, so with slow disks an election lasts longer than its timeout.
 * The timeout therefore does not expire during this node's own sync, and then allows as much time
 * for the syncs of the others. */
void election_stored(struct raft *r)
{
    if (r->syncs_vote && hard_is_durable(r)) {
        r->syncs_vote = false;
        if (r->leader == 0) {
            patience_raise(r);
            r->deadline_ms =
                max_u64(r->deadline_ms, r->now_ms + r->config.election_ms) + r->patience_ms;
        }
    }
    check_won(r);
}

void election_suspect(struct raft *r, raft_id id)
{
    if (r->role != RAFT_FOLLOWER || id == 0 || r->leader != id)
        return;
    r->leader = 0;
    r->suspect_tries = SUSPECT_TRIES;
    r->deadline_ms =
        min_u64(r->deadline_ms, r->now_ms + prng_range(&r->prng, 0, SUSPECT_JITTER_MS));
}

/* Compares the candidate's log with the log of this node, including acknowledged entries that are
 * missing now. */
static bool is_up_to_date(const struct raft *r, const struct raft_msg *m)
{
    return !is_before(m->log_index, m->log_term, r->terms.last_index,
                      raft_terms_last_term(&r->terms)) &&
           !is_before(m->log_index, m->log_term, r->hard.missing_index, r->hard.missing_term);
}

void election_prevote_req(struct raft *r, const struct raft_msg *m)
{
    struct raft_msg reply = msg_to(r, m->from, RAFT_MSG_PREVOTE_RES);

    /* The election in which this node has just voted can still succeed. */
    reply.granted = m->term > r->hard.term && !r->syncs_vote && is_up_to_date(r, m) &&
                    (m->transfer || !election_has_leader_contact(r));
    PROBE(CANDIDATE_BEHIND, !is_up_to_date(r, m));
    if (reply.granted)
        reply.term = m->term;
    output_send_answer(r, &reply);
}

static bool vote_add(struct raft *r, raft_id id)
{
    const struct raft_member *m = conf_find(conf_active(r), id);

    if (!m || !m->voter || commit_has_vote(r, id))
        return false;
    ASSERT(r->vote_count < RAFT_NODES_MAX);
    r->votes[r->vote_count++] = id;
    return true;
}

void election_prevote_res(struct raft *r, const struct raft_msg *m)
{
    if (r->role != RAFT_PRECANDIDATE || !m->granted || m->term != r->hard.term + 1)
        return;
    if (vote_add(r, m->from) && commit_quorum_of_votes(r) && may_campaign(r))
        campaign(r, r->takes_over);
}

void election_vote_req(struct raft *r, const struct raft_msg *m)
{
    struct raft_msg reply = msg_to(r, m->from, RAFT_MSG_VOTE_RES);
    bool free = r->hard.vote == m->from || (r->hard.vote == 0 && r->leader == 0);

    ASSERT(m->term <= r->hard.term);
    reply.granted = m->term == r->hard.term && free && is_up_to_date(r, m);
    PROBE(VOTE_TAKEN, !free);
    if (!reply.granted) {
        output_send_answer(r, &reply);
        return;
    }
    if (r->hard.vote == 0)
        vote_cast(r, r->hard.term, m->from);
    election_follow(r, r->hard.term, 0);
    election_rearm(r); /* §3.4: granting a vote restarts the election timeout */
    output_send_stored(r, &reply);
}

void election_vote_res(struct raft *r, const struct raft_msg *m)
{
    ASSERT(m->term == r->hard.term);
    if (r->role == RAFT_PRECANDIDATE && m->granted && r->voted_ms) /* it comes too late */
        patience_raise(r);
    if (r->role == RAFT_CANDIDATE && m->granted && vote_add(r, m->from))
        check_won(r);
}

void election_timeout_now(struct raft *r, const struct raft_msg *m)
{
    ASSERT(m->term == r->hard.term);
    if (r->role == RAFT_LEADER || (r->leader != 0 && r->leader != m->from) || !may_campaign(r))
        return;
    campaign(r, true);
}
