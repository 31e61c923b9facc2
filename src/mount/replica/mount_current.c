/* mount_current.c — lets a read begin only when the replica shows every write that was acknowledged
 * before it arrived. Called by mount_locks.c, on the thread of the lock.
 *
 * The proof is the reply to a request that was sent after the read arrived, for which a quorum has
 * confirmed the leader. Times only order these two events on this host. One reader at a time sends
 * a SYNC, and it serves all readers that were waiting when it was sent. */
#include "mount_int.h"

#include <rq/util/clamp.h>

enum { POLL_MS = 50, RETRY_MS = 200 };

/* Returns the time before which no acknowledged write may be missing for this read. */
static uint64_t required_ns_of(const struct mount *m, uint64_t arrived_ns)
{
    const uint64_t limit_ns = m->config.staleness_ns;

    if (limit_ns == MOUNT_ANY_AGE || (m->required_ns && m->config.holder_reads_locally))
        return m->required_ns;
    /* At least 1, because a replica that was never confirmed has the time 0. */
    return max_u64(m->required_ns, arrived_ns > limit_ns ? arrived_ns - limit_ns : 1);
}

/* Returns true if the replica has commits that it cannot publish yet, usually because of the locks
 * of a program. */
static bool publication_is_blocked(const struct replica *r)
{
    return r->wal.published < r->wal.committed && (!r->busy || program_may_write(r));
}

/* Returns why waiting is of no use, or NULL. */
static const char *obstacle_of(const struct replica *r, uint64_t end_ns)
{
    if (r->refusal)
        return err_text_of(r->refusal);
    if (mount_is_stopping(r->mount) || r->phase != REPLICA_OPEN)
        return "the mount is stopping";
    if (r->discarded_pages > 0 || !r->is_complete)
        return "the disk has no room for the commits of other clients";
    if (mount_now_ns(r->mount) >= end_ns)
        return "the cluster has not confirmed that the replica is current; --max-staleness allows "
               "reads of older data";
    return NULL;
}

/* Sends one SYNC, and fetches what the replica lacks. Returns 0 if the caller may go on waiting. */
static int sync_send(struct replica *r, uint64_t end_ns)
{
    struct replica_readers *readers = &r->readers;
    const struct mount *m = r->mount;
    const uint64_t sent_ns = mount_now_ns(m);

    ASSERT(!readers->link_in_use);
    readers->link_in_use = true;
    int rc = readers->link.link ? 0 : link_open(r, &readers->link);
    rc = rc ? rc : replica_update(r, &readers->link, WIRE_PAGES_SYNC, &end_ns);
    if (rc == 0)
        readers->sync_ns = min_u64(mount_now_ns(m) - sent_ns, LOCK_PATIENCE_MS * ENV_MS_NS);
    if (rc == ERR_UNREACHABLE) /* all nodes may have refused the connection at once */
        (void)mount_wait(m, &readers->link, min_u64(end_ns, mount_deadline_ns(m, RETRY_MS)));
    readers->link_in_use = false;
    mount_wake(m, r);
    return rc == ERR_BUSY || rc == ERR_UNREACHABLE ? 0 : rc;
}

int replica_current_await(struct replica *r, uint64_t arrived_ns)
{
    struct replica_readers *readers = &r->readers;
    const struct mount *m = r->mount;
    const uint64_t required_ns = required_ns_of(m, arrived_ns);
    uint64_t blocked_end_ns = 0;

    if (r->fresh_ns >= required_ns)
        return 0;
    /* All reads share one timeout for each outage, because SQLite repeats a refused lock. */
    if (r->confirmed_ns >= readers->unanswered_ns)
        readers->unanswered_ns = mount_now_ns(m);
    const uint64_t end_ns = readers->unanswered_ns + m->config.timeout_ns;
    for (bool is_first = true; r->fresh_ns < required_ns; is_first = false) {
        if (publication_is_blocked(r)) {
            if (blocked_end_ns == 0)
                blocked_end_ns = mount_deadline_ns(m, LOCK_PATIENCE_MS);
            if (!mount_wait(m, r, blocked_end_ns))
                return ERR_BUSY;
            continue;
        }
        const char *obstacle = obstacle_of(r, end_ns);
        if (obstacle)
            return replica_fail(r, ERR_UNREACHABLE, "reads are refused: %s", obstacle);
        const bool is_slow = !is_first && mount_now_ns(m) - arrived_ns > POLL_MS * ENV_MS_NS;
        if (is_slow && mount_caller_is_killed(m))
            return ERR_CANCELED;
        if (r->fresh_ns >= required_ns) /* the mutex was released */
            break;
        if (readers->link_in_use || r->confirmed_ns >= required_ns) {
            (void)mount_wait(m, r, mount_deadline_ns(m, POLL_MS));
            continue;
        }
        const int rc = sync_send(r, end_ns);
        if (rc)
            return rc;
    }
    return 0;
}

int mount_confirm(struct mount_file *f)
{
    const struct mount *m = f->replica->mount;

    mount_enter(m);
    const int rc = replica_current_await(f->replica, mount_now_ns(m));
    mount_leave(m);
    return rc;
}
