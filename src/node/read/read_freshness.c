/* read_freshness.c — decides if this node may execute a read of level none that limits the age of
 * the data (reference/http-api.md, "freshness, freshness_strict").
 *
 *   plain   the last contact with the leader is not older than the limit
 *   strict  also: all entries that the leader has announced as committed are applied, or the last
 *           applied entry was appended by the leader not longer than the limit before it was
 *           applied here (compares the clocks of two machines)
 *
 * Not used on the leader. */
#include "read_module_int.h"

bool read_freshness_allows(const struct read_freshness_input *f, uint64_t bound_ns, bool strict)
{
    if (f->contact_ns == 0 || f->now_ns - f->contact_ns > bound_ns)
        return false;
    if (!strict || f->applied >= f->announced)
        return true;
    if (f->appended_wall_ns == 0)
        return false; /* no entry with a timestamp was applied yet */
    if (f->applied_wall_ns <= f->appended_wall_ns)
        return true; /* the clock of the leader is ahead */
    return (uint64_t)f->applied_wall_ns - (uint64_t)f->appended_wall_ns <= bound_ns;
}

bool read_freshness_check(const struct node *n, const struct request_pending *req)
{
    struct read_freshness_input f = {
        .now_ns = env_now_ns(n->env),
        /* 0 if Raft has dropped the leader. */
        .contact_ns = n->view.leader_contact_ms ? n->read->freshness.contact_ns : 0,
        .applied = req->database ? database_current_index(req->database) : n->routed_index,
        .announced = n->read->freshness.announced,
        .appended_wall_ns = n->read->freshness.appended_wall_ns,
        .applied_wall_ns = n->read->freshness.applied_wall_ns,
    };

    if (req->args.freshness_ns == 0 || n->view.role == RAFT_LEADER)
        return true;
    /* The last applied entry may be of another database, so the oldest one that waits decides. */
    const struct queued_entry *q =
        node_is_shared(n) && req->database ? database_slot_oldest(req->database->slot) : NULL;
    if (q) {
        f.applied_wall_ns = env_wall_ns(n->env);
        f.appended_wall_ns = q->entry && q->entry->kind == RAFT_ENTRY_NORMAL
                                 ? wire_cmd_wall_ns(slice_of(q->entry->payload, q->entry->len))
                                 : 0;
    }
    return read_freshness_allows(&f, (uint64_t)req->args.freshness_ns, req->args.freshness_strict);
}

/* Records the contact if Raft has accepted the message as one of the current leader. Raft's clock
 * has a resolution of 1 ms. */
void read_freshness_on_contact(struct node *n, const struct raft_msg *m)
{
    bool leads = m->from == n->view.leader && m->term == n->view.hard.term;

    if (!leads || n->view.leader_contact_ms != node_now_ms(n))
        return;
    n->read->freshness.contact_ns = env_now_ns(n->env);
    if (m->kind == RAFT_MSG_APPEND_REQ && m->commit > n->read->freshness.announced)
        n->read->freshness.announced = m->commit;
}

/* entries: a batch that was committed to the database. */
void read_freshness_on_applied(struct node *n, const struct db_entry *entries, uint32_t count)
{
    while (count-- > 0)
        if (entries[count].kind == RAFT_ENTRY_NORMAL) {
            n->read->freshness.appended_wall_ns = wire_cmd_wall_ns(entries[count].payload);
            n->read->freshness.applied_wall_ns = env_wall_ns(n->env);
            return;
        }
}
