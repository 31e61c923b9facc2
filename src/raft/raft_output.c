/* raft_output.c — collects the outputs of the current step, and tracks which earlier batches are
 * durable.
 *
 * There are three ways to send a message: `now`: it does not depend on the disk.
 *
 * `stored`: it confirms a vote or entries, so it is sent after this batch is durable (§3.8).
 *
 * `answer`: it confirms only the term. It is sent immediately, unless that term is not durable
 * yet. */
#include "raft_int.h"
#include <string.h>

struct raft_msg msg_to(const struct raft *r, raft_id to, enum raft_msg_kind kind)
{
    struct raft_msg m;

    ASSERT(to != 0 && to != r->config.id);
    memset(&m, 0, sizeof(m));
    m.kind = kind;
    m.from = r->config.id;
    m.to = to;
    m.term = r->hard.term;
    return m;
}

void output_reset(struct raft *r)
{
    struct output *o = &r->output;

    o->hard_set = false;
    o->append.first = 0;
    o->append.count = 0;
    o->append_kind = RAFT_ENTRY_NORMAL;
    o->append_from_msg = false;
    o->now_count = o->stored_count = o->read_count = o->snapshot_count = 0;
    o->install_wanted = o->diverged = o->conf_changed = o->transfer_changed = o->more = false;
}

bool output_empty(const struct raft *r)
{
    const struct output *o = &r->output;
    return !o->hard_set && !o->append.count && !o->now_count && !o->stored_count &&
           !o->read_count && !o->snapshot_count && !o->install_wanted;
}

/* A message that does not fit is dropped. All kinds of messages are repeated later. */
void output_send_now(struct raft *r, const struct raft_msg *m)
{
    if (r->output.now_count < RAFT_MSGS_MAX)
        r->output.now[r->output.now_count++] = *m;
}

void output_send_stored(struct raft *r, const struct raft_msg *m)
{
    if (r->output.stored_count < RAFT_MSGS_MAX)
        r->output.stored[r->output.stored_count++] = *m;
}

void output_send_answer(struct raft *r, const struct raft_msg *m)
{
    if (hard_is_durable(r))
        output_send_now(r, m);
    else
        output_send_stored(r, m);
}

bool output_has_space(const struct raft *r)
{
    return r->output.now_count + MSGS_SPARE < RAFT_MSGS_MAX;
}

void hard_set(struct raft *r, uint64_t term, raft_id vote)
{
    ASSERT(term >= r->hard.term);
    ASSERT(term > r->hard.term || r->hard.vote == 0 || r->hard.vote == vote);
    r->hard.term = term;
    r->hard.vote = vote;
    r->disk.hard_order = r->disk.seq + 1;
    r->output.hard_set = true;
}

bool hard_is_durable(const struct raft *r)
{
    return r->disk.hard_order <= r->disk.hard_stored_seq;
}

static bool disk_lacks(const struct raft *r, uint64_t index, uint64_t term)
{
    uint64_t last = r->disk.durable_index;

    return is_before(last, raft_terms_term_at(&r->terms, last), index, term);
}

/* The votes may be lost together with the entries. So this node grants no further vote in this
 * term: it records a vote for itself if it has none. */
void hard_miss(struct raft *r, uint64_t index, uint64_t term)
{
    if (!disk_lacks(r, index, term) ||
        !is_before(r->hard.missing_index, r->hard.missing_term, index, term))
        return;
    r->hard.missing_index = index;
    r->hard.missing_term = term;
    hard_set(r, r->hard.term, r->hard.vote ? r->hard.vote : r->config.id);
}

void hard_miss_check(struct raft *r)
{
    if (r->hard.missing_index == 0 || disk_lacks(r, r->hard.missing_index, r->hard.missing_term))
        return;
    r->hard.missing_index = r->hard.missing_term = 0;
    hard_set(r, r->hard.term, r->hard.vote);
}

static struct write *write_at(struct disk *d, uint32_t i)
{
    return &d->writes[(d->write_head + i) % WRITES_MAX];
}

void disk_wrote(struct raft *r, uint64_t last_index)
{
    struct disk *d = &r->disk;

    ASSERT(last_index == r->terms.last_index && last_index > d->durable_index);
    /* merged: the older write counts as durable later than necessary, which is safe. */
    if (d->write_count == WRITES_MAX)
        d->write_count--;
    struct write *w = write_at(d, d->write_count++);
    w->seq = d->seq + 1;
    w->last_index = last_index;
    w->began_ms = r->now_ms;
}

bool disk_is_stalled(const struct raft *r)
{
    const struct disk *d = &r->disk;

    return d->write_count > 0 &&
           r->now_ms - d->writes[d->write_head].began_ms >= r->config.election_ms;
}

void disk_log_truncated(struct raft *r, uint64_t from)
{
    struct disk *d = &r->disk;

    ASSERT(from > r->commit_index);
    PROBE(TRUNCATION, true);
    PROBE(TRUNCATION_DURING_WRITE, d->write_count > 0);
    d->durable_index = min_u64(d->durable_index, from - 1);
    for (uint32_t i = 0; i < d->write_count; i++)
        write_at(d, i)->last_index = min_u64(write_at(d, i)->last_index, from - 1);
}

void disk_stored(struct raft *r, uint64_t seq)
{
    struct disk *d = &r->disk;

    ASSERT(seq <= d->seq);
    d->stored_seq = max_u64(d->stored_seq, seq);
    while (d->write_count && write_at(d, 0)->seq <= d->stored_seq) {
        d->durable_index = max_u64(d->durable_index, write_at(d, 0)->last_index);
        d->write_head = (d->write_head + 1) % WRITES_MAX;
        d->write_count--;
    }
    ASSERT(d->durable_index <= r->terms.last_index);
}

void disk_reset(struct raft *r, uint64_t index)
{
    r->disk.write_count = 0;
    r->disk.durable_index = index;
}

void log_append_own(struct raft *r, uint32_t count, enum raft_entry_kind kind,
                    const uint32_t *bytes)
{
    struct output *o = &r->output;

    ASSERT(r->role == RAFT_LEADER || kind == RAFT_ENTRY_CONF);
    ASSERT(count > 0);
    ASSERT(o->append.count == 0); /* one append per batch */
    o->append.first = r->terms.last_index + 1;
    o->append.count = count;
    o->append_kind = kind;
    for (uint32_t i = 0; i < count; i++)
        raft_terms_push(&r->terms, r->hard.term, bytes ? bytes[i] : 0);
    disk_wrote(r, r->terms.last_index);
}
