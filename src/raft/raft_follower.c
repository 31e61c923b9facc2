/* raft_follower.c — processes entries and snapshots from the leader of this term (§3.5, paper fig.
 * 13).
 *
 * A reply to an append contains two positions: hint_index is the last entry received, log_index the
 * last entry that is durable. Only log_index counts for commitment. New entries are acknowledged in
 * send_stored. Replies to a heartbeat, or to repeated entries with an unfinished first write,
 * contain only what is durable. */
#include "raft_int.h"

static struct raft_msg answer_to(const struct raft *r, const struct raft_msg *m,
                                 enum raft_msg_kind kind)
{
    struct raft_msg reply = msg_to(r, m->from, kind);
    reply.read_round = m->read_round;
    return reply;
}

/* Returns false if another leader of the same term is known: one of the two messages is invalid. */
static bool meet_leader(struct raft *r, const struct raft_msg *m)
{
    ASSERT(r->role != RAFT_LEADER && m->term == r->hard.term);
    if (r->leader != 0 && r->leader != m->from)
        return false;
    election_follow(r, r->hard.term, m->from);
    r->round_seen = max_u64(r->round_seen, m->read_round);
    r->leader_contact_ms = r->now_ms;
    election_rearm(r);
    return true;
}

/* Returns true if the log does not have an entry that this node acknowledged to the leader of this
 * term. */
static bool lacks_acknowledged(const struct raft *r, const struct raft_msg *m)
{
    return m->hint_index > r->commit_index &&
           raft_terms_term_at(&r->terms, m->hint_index) != m->hint_term;
}

static void reject(struct raft *r, const struct raft_msg *m)
{
    struct raft_msg reply = answer_to(r, m, RAFT_MSG_APPEND_RES);
    uint64_t from = min_u64(r->terms.last_index, m->log_index - 1);
    uint64_t hint = raft_terms_below_term(&r->terms, from, m->log_term);

    ASSERT(m->log_index > r->commit_index);
    reply.log_index = m->log_index;
    reply.hint_index = max_u64(hint, r->commit_index);
    reply.hint_term = raft_terms_term_at(&r->terms, reply.hint_index);
    reply.missing = lacks_acknowledged(r, m);
    output_send_answer(r, &reply);
}

static uint64_t term_in(const struct raft_msg *m, uint64_t index)
{
    ASSERT(index > m->log_index && index <= m->log_index + m->span.count);
    return m->entries[index - m->log_index - 1].term;
}

/* Returns the first index of the message that the log does not have, or has with another term; one
 * past the message's end if there is none. */
static uint64_t first_news(const struct raft *r, const struct raft_msg *m)
{
    uint64_t end = m->log_index + m->span.count;
    uint64_t index = max_u64(m->log_index, r->terms.base_index) + 1;

    while (index <= min_u64(end, r->terms.last_index) &&
           raft_terms_term_at(&r->terms, index) == term_in(m, index))
        index++;
    return index;
}

static bool has_room(const struct raft *r, const struct raft_entry *e)
{
    return raft_terms_has_room(&r->terms, e->term) &&
           (e->kind != RAFT_ENTRY_CONF || r->confs.pending_count < r->confs.pending_cap);
}

/* Replaces the log from `from` on. Returns the last index added: the end of the message, or less if
 * a table of this module is full. */
static uint64_t take_entries(struct raft *r, const struct raft_msg *m, uint64_t from)
{
    uint64_t end = m->log_index + m->span.count;
    uint64_t index = from;

    ASSERT(from > r->commit_index && from <= r->terms.last_index + 1);
    if (!has_room(r, &m->entries[from - m->log_index - 1]))
        return from - 1;
    if (from <= r->terms.last_index) {
        disk_log_truncated(r, from);
        raft_terms_truncate(&r->terms, from);
        conf_truncate(r, from);
    }
    for (; index <= end; index++) {
        const struct raft_entry *e = &m->entries[index - m->log_index - 1];
        if (!has_room(r, e))
            break;
        raft_terms_push(&r->terms, e->term, e->bytes);
        if (e->kind == RAFT_ENTRY_CONF)
            conf_push(r, index, e->conf);
    }
    ASSERT(index > from); /* truncation never reduces the free space of the tables */
    disk_wrote(r, index - 1);
    r->output.append.first = from;
    r->output.append.count = (uint32_t)(index - from);
    r->output.append_from_msg = true;
    return index - 1;
}

static void learn_commit(struct raft *r, uint64_t commit)
{
    uint64_t index = min_u64(commit, r->match_index);

    ASSERT(r->match_index <= r->terms.last_index);
    if (index <= r->commit_index)
        return;
    r->commit_index = index;
    conf_commit(r);
}

static void accept(struct raft *r, const struct raft_msg *m, uint64_t matched)
{
    struct raft_msg reply = answer_to(r, m, RAFT_MSG_APPEND_RES);

    /* The log of every later leader contains the committed entries (§3.6.3). */
    r->match_index = max_u64(r->match_index, max_u64(matched, r->commit_index));
    learn_commit(r, m->commit);
    reply.granted = true;
    reply.hint_index = r->match_index;
    if (m->span.count > 0 && matched > r->disk.durable_index) {
        reply.log_index = matched; /* all batches up to here are durable when it is sent */
        output_send_stored(r, &reply);
        return;
    }
    reply.log_index = min_u64(r->match_index, r->disk.durable_index);
    output_send_answer(r, &reply);
}

static bool contradicts_commit(const struct raft *r, uint64_t index, uint64_t term)
{
    return index >= r->terms.base_index && index <= r->commit_index &&
           raft_terms_term_at(&r->terms, index) != term;
}

/* Every leader has all committed entries (§3.6.3), unless a voter with an older copy of its log has
 * helped to elect it. Equal terms at one index imply equal entries before it, so one is compared. */
static bool leader_has_diverged(struct raft *r, const struct raft_msg *m)
{
    const uint64_t index = min_u64(m->log_index + m->span.count, r->commit_index);

    if (index >= m->log_index)
        r->output.diverged =
            contradicts_commit(r, index, index > m->log_index ? term_in(m, index) : m->log_term);
    return r->output.diverged;
}

void follower_append(struct raft *r, const struct raft_msg *m)
{
    uint64_t end = m->log_index + m->span.count;

    if (r->role == RAFT_LEADER || leader_has_diverged(r, m) || !meet_leader(r, m))
        return;
    if (lacks_acknowledged(r, m))
        hard_miss(r, m->hint_index, m->hint_term);
    if (m->log_index > r->commit_index &&
        raft_terms_term_at(&r->terms, m->log_index) != m->log_term) {
        reject(r, m);
        return;
    }
    uint64_t from = first_news(r, m);
    if (from > end) {
        accept(r, m, max_u64(end, r->terms.base_index));
        return;
    }
    if (from <= r->commit_index || from <= r->match_index)
        return; /* contradicts entries that are committed or matched: invalid */
    accept(r, m, take_entries(r, m, from));
}

/* Nothing of the message is used: its checksum is not verified yet. */
void follower_receiving(struct raft *r, raft_id from)
{
    if (r->role != RAFT_FOLLOWER || from == 0 || r->leader != from)
        return;
    r->leader_contact_ms = r->now_ms;
    election_rearm(r);
    struct raft_msg notice = msg_to(r, from, RAFT_MSG_RECEIVING);
    output_send_answer(r, &notice);
}

void follower_snapshot_offered(struct raft *r, const struct raft_msg *m)
{
    r->output.diverged = r->role != RAFT_LEADER && contradicts_commit(r, m->log_index, m->log_term);
    if (r->role == RAFT_LEADER || r->output.diverged || !meet_leader(r, m))
        return;
    if (m->log_index > r->commit_index &&
        raft_terms_term_at(&r->terms, m->log_index) != m->log_term) {
        r->output.install_wanted = true;
        r->output.install_from = m->from;
        r->output.install_index = m->log_index;
        r->output.install_term = m->log_term;
        return;
    }
    /* All of it is in the log: a snapshot contains only committed entries. */
    r->match_index = max_u64(r->match_index, max_u64(m->log_index, r->commit_index));
    learn_commit(r, m->log_index);
    struct raft_msg reply = answer_to(r, m, RAFT_MSG_SNAPSHOT_RES);
    reply.granted = true;
    reply.log_index = min_u64(r->commit_index, r->disk.durable_index);
    reply.log_term = raft_terms_term_at(&r->terms, reply.log_index);
    output_send_answer(r, &reply);
}

static int snapshot_taken(struct raft *r, uint64_t index, uint64_t term)
{
    if (index <= r->terms.base_index)
        return 0;
    if (index > r->apply_index || raft_terms_term_at(&r->terms, index) != term)
        return ERR_INVALID;
    raft_terms_drop(&r->terms, index);
    return 0;
}

/* Paper, fig. 13: entries after the snapshot are kept if the log has the same term at the
 * snapshot's last index. */
static int snapshot_installed(struct raft *r, uint64_t index, uint64_t term,
                              const struct raft_conf *conf)
{
    bool agrees = raft_terms_term_at(&r->terms, index) == term;

    /* The leader's log and a log with this commit index contain the committed entry. */
    if (!agrees && (r->role == RAFT_LEADER || index <= r->commit_index))
        return ERR_INVALID;
    if (agrees) {
        r->disk.durable_index = max_u64(r->disk.durable_index, index);
        r->commit_index = max_u64(r->commit_index, index);
        conf_commit(r);
        raft_terms_drop(&r->terms, index);
    } else {
        raft_terms_reset(&r->terms, index, term);
        disk_reset(r, index);
        conf_reset(r, index, conf);
        r->commit_index = index;
        r->match_index = index;
    }
    r->apply_index = max_u64(r->apply_index, index);
    return 0;
}

int follower_snapshot(struct raft *r, uint64_t index, uint64_t term, const struct raft_conf *conf,
                      bool installed)
{
    if (!installed)
        return snapshot_taken(r, index, term);
    if (!conf_is_sane(conf) || term == 0 || term > r->hard.term)
        return ERR_INVALID;
    /* The snapshot may end below the commit index: committed entries in its range may not be
     * durable on this node yet. */
    if (index > r->apply_index) {
        int rc = snapshot_installed(r, index, term, conf);
        if (rc)
            return rc;
    }
    if (r->role == RAFT_LEADER || r->leader == 0)
        return 0;
    struct raft_msg reply = msg_to(r, r->leader, RAFT_MSG_SNAPSHOT_RES);
    reply.granted = true;
    reply.read_round = r->round_seen;
    reply.log_index = min_u64(r->commit_index, r->disk.durable_index);
    reply.log_term = raft_terms_term_at(&r->terms, reply.log_index);
    output_send_stored(r, &reply);
    return 0;
}

static bool may_append_first_entry(const struct raft *r, uint64_t index, uint64_t term,
                                   const struct raft_conf *conf)
{
    const struct raft_entry e = {.term = term, .kind = RAFT_ENTRY_CONF};

    return index == r->terms.last_index + 1 && term > r->hard.term && conf_is_sane(conf) &&
           conf_voter_count(conf) > 0 && has_room(r, &e);
}

/* The quorums of the new configuration need not overlap the former ones. So no election can find the log
 * with all committed entries: the caller has chosen it. The record of a missing entry then ensures that
 * each leader has that log, even if the node that appends the entry crashes before it is durable. */
int follower_recover(struct raft *r, uint64_t index, uint64_t term, const struct raft_conf *conf)
{
    if (index > NUMBER_MAX || term > NUMBER_MAX ||
        (conf && !may_append_first_entry(r, index, term, conf)))
        return ERR_INVALID;
    election_follow(r, max_u64(term, r->hard.term + 1), 0);
    election_rearm(r);
    r->hard.missing_index = index;
    r->hard.missing_term = index != 0 ? term : 0;
    if (conf) {
        log_append_own(r, 1, RAFT_ENTRY_CONF, NULL);
        conf_push(r, index, conf);
    }
    return 0;
}
