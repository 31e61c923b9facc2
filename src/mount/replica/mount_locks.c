/* mount_locks.c — the fcntl(2) locks of programs. They conflict as in the kernel, and they tell the
 * mount where transactions begin and end (https://sqlite.org/walformat.html §2.3, lockingv3.html).
 * The mount itself counts as a connection that keeps the WAL index, and does all copying.
 *
 * SQLite merges the locks of the connections in one process. So a read lock can stand for several
 * transactions, of which only the first one is seen to begin. */
#include "mount_int.h"

enum { SHM_LOCKS_AT = 120, SHM_LOCKS = 9, MAIN_LOCKS_AT = 0x40000000, MAIN_LOCK_BYTES = 512 };
enum { OWNERS_MAX = 4096, READERS_MS = 100 };
enum { TURN_AFTER_MS = 500, TURN_MS = 150 }; /* SQLite's busy handler sleeps for at most 100 ms */

static unsigned locks_of(enum mount_kind kind, uint64_t first, uint64_t last)
{
    unsigned locks = 0;

    for (uint64_t i = 0; kind == MOUNT_SHM && i < SHM_LOCKS; i++)
        if (first <= SHM_LOCKS_AT + i && last >= SHM_LOCKS_AT + i)
            locks |= 1U << i;
    for (uint64_t i = 0; kind == MOUNT_MAIN && i < 3; i++)
        if (first <= MAIN_LOCKS_AT + (i == 2 ? MAIN_LOCK_BYTES - 1 : i) &&
            last >= MAIN_LOCKS_AT + i)
            locks |= (unsigned)LOCK_PENDING << i;
    return locks;
}

static enum env_file_lock conflict_of(const struct replica *r, uint64_t id, enum env_file_lock lock,
                                      unsigned locks)
{
    unsigned held = 0;

    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        if (o->id != id && o->exclusive & locks)
            return ENV_LOCKED_EXCLUSIVE;
        held |= o->id != id ? o->held : 0;
    }
    return lock == ENV_LOCKED_EXCLUSIVE && held & locks ? ENV_LOCKED_SHARED : ENV_UNLOCKED;
}

/* ---- may a lock be granted? ------------------------------------------------------------------ */

static bool idle_await(struct replica *r)
{
    const uint64_t end_ns = mount_time(r->mount, LOCK_PATIENCE_MS);

    while (r->busy && mount_wait(r->mount, r, end_ns))
        continue;
    return !r->busy;
}

static int freshness_check(struct replica *r)
{
    const uint64_t limit_ns = r->mount->config.staleness_ns;

    if (r->refusal)
        return replica_fail(r, ERR_BUSY, "reads are refused: %s", err_text_of(r->refusal));
    if (limit_ns && (r->fresh_ns == 0 || mount_time(r->mount, 0) - r->fresh_ns > limit_ns))
        return replica_fail(r, ERR_BUSY,
                            "reads are refused: the replica may be older than --max-staleness");
    return 0;
}

/* With a journal, new readers wait for a moment so that a commit can be published. */
static int shared_admit(struct replica *r)
{
    const uint64_t end_ns = mount_time(r->mount, LOCK_PATIENCE_MS);

    while (r->cache.is_torn || (r->uses_journal && r->wal.committed > 0)) {
        const uint64_t readers_ns = r->wal.committed_ns + READERS_MS * ENV_MS_NS;
        if (!mount_wait(r->mount, r, r->cache.is_torn || end_ns < readers_ns ? end_ns : readers_ns))
            break;
    }
    if (r->cache.is_torn)
        return ERR_BUSY;
    if (r->uses_journal || r->refusal)
        return freshness_check(r);
    return 0; /* in WAL mode a transaction begins later, with its read lock */
}

/* A connection that leaves WAL mode keeps its cached pages if the change counter is the same, but a
 * commit in WAL mode does not change that. Its next write would undo the commits that it has not
 * seen. Within a transaction the counter cannot change, so that one must have seen all. */
static int program_cache_outdate(struct replica *r)
{
    uint8_t first[PAGE];

    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        if (o->held & LOCK_READ)
            return o->generation == r->wal.generation ? 0 : ERR_BUSY;
    }
    if (r->counted_generation == r->wal.generation)
        return 0;
    if (program_may_write(r) || !replica_take(r, 0))
        return ERR_BUSY;
    header_for_programs(r, memcpy(first, r->first, PAGE), r->version.page_count);
    int rc = page_write(r, 1, first);
    page_cache_outdate(r, 1);
    rc = rc ? rc : cache_refresh(r);
    r->counted_generation = rc ? r->counted_generation : r->wal.generation;
    replica_give(r);
    return rc ? ERR_BUSY : 0;
}

/* Returns true if a connection uses the WAL index, but has lost its lock of the main file. */
static bool has_unlocked_connection(const struct replica *r, uint64_t other_than)
{
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        if (o->id != other_than && o->file_of[MOUNT_MAIN] && o->held & LOCK_INDEX_IN_USE &&
            !(o->held & LOCK_FILE))
            return true;
    }
    return false;
}

/* SQLite takes RESERVED, and EXCLUSIVE after PENDING, only while it has SHARED. */
static bool has_lost_shared(unsigned held, unsigned locks)
{
    return !(held & LOCK_FILE) &&
           (locks == LOCK_RESERVED || (locks == LOCK_FILE && held & LOCK_PENDING));
}

/* In WAL mode, the last connection closes, or changes its journal mode or its locking mode. It would
 * copy or recover the frames, so it gets an empty WAL, unless it is in a transaction. */
static int exclusive_admit(struct replica *r)
{
    if (!idle_await(r))
        return ERR_BUSY;
    if (!r->uses_journal && !(r->held & LOCK_READ) && r->wal.committed > 0) {
        replica_checkpoint(r);
        if (program_may_write(r) || !replica_take(r, 0))
            return ERR_BUSY;
        int rc = wal_restart(r);
        replica_give(r);
        if (rc || r->wal.committed > 0)
            return ERR_BUSY;
    }
    if (!frames_are_published(r))
        return ERR_BUSY;
    /* A transaction that must fail would otherwise wait for its whole timeout. */
    if (r->cache.needs_header && !r->transaction.may_have_misread)
        return ERR_BUSY;
    return r->uses_journal ? 0 : program_cache_outdate(r);
}

/* A reader asks for the write lock if the header of the index is changing or damaged; after a refusal
 * it reads the header again. With SQLITE_ENABLE_SETLK_TIMEOUT, a write transaction begins in the same
 * way. Only that keeps asking although the header is intact, and it needs the cluster's writer. */
static int lone_write_admit(struct replica *r, struct lock_owner *o)
{
    if (o->locks_write_first || o->lone_attempts == 2)
        return writer_request(r);
    r->wal.index_is_old |= ++o->lone_attempts == 2;
    return ERR_BUSY;
}

static bool all_frames_copy(struct replica *r)
{
    if (idle_await(r))
        replica_checkpoint(r);
    return !r->busy && r->wal.copied == r->wal.committed;
}

/* A checkpoint with the write lock must find no frame to copy: it would wait for its whole timeout,
 * and block all writers. The request can also be for a transaction of another thread. */
static int checkpoint_write_admit(struct replica *r)
{
    const int rc = all_frames_copy(r) ? writer_request(r) : ERR_BUSY;

    if (rc)
        return rc;
    /* A long copy can outlast the time for which the writer is kept. */
    return all_frames_copy(r) && replica_is_published(r) && r->writer.held ? 0 : ERR_BUSY;
}

static int write_admit(struct replica *r, unsigned held, unsigned locks)
{
    if (locks & LOCK_RECOVER) { /* the program has found the index damaged */
        r->wal.index_is_old = true;
        return ERR_BUSY;
    }
    if (locks == LOCK_WRITE && held & LOCK_CHECKPOINT)
        return checkpoint_write_admit(r);
    if (locks == LOCK_RESERVED || locks == LOCK_WRITE)
        return writer_request(r);
    if (locks == LOCK_FILE)
        return exclusive_admit(r);
    if (locks == LOCK_CHECKPOINT)
        return all_frames_copy(r) ? 0 : ERR_BUSY;
    if (locks == LOCK_READ_WAL) /* to restart the WAL */
        return held & LOCK_WRITE && !r->busy && r->wal.copied == r->wal.committed ? 0 : ERR_BUSY;
    return locks & ~(unsigned)(LOCK_READ_WAL | LOCK_PENDING) ? ERR_BUSY : 0;
}

/* A program can enter WAL mode and open the index without releasing its exclusive lock. */
static int index_admit(struct replica *r)
{
    if (!r->uses_journal && replica_take(r, 0)) {
        replica_publish(r);
        replica_give(r);
    }
    return frames_are_published(r) ? 0 : ERR_BUSY;
}

static int lock_admit(struct replica *r, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    r->cache.is_known = true;
    cache_drop_await(r);
    replica_settle(r);
    struct lock_owner *o = owner_find(r, id);
    const unsigned held = o ? o->held : 0, exclusive = o ? o->exclusive : 0;

    if (exclusive & LOCK_FILE && lock == ENV_LOCKED_SHARED && locks == LOCK_INDEX_IN_USE)
        return index_admit(r);
    if (exclusive & LOCK_FILE || (locks & ~(lock == ENV_LOCKED_SHARED ? held : exclusive)) == 0)
        return 0;
    if (r->mount->stopping || !cache_is_trusted(r) || conflict_of(r, id, lock, locks))
        return ERR_BUSY;
    if (lock == ENV_LOCKED_EXCLUSIVE && has_lost_shared(held, locks))
        return replica_fail(r, ERR_PERMISSION,
                            "a write was refused: its transaction has lost its locks");
    if (lock == ENV_LOCKED_EXCLUSIVE && locks == LOCK_FILE && has_unlocked_connection(r, id))
        return ERR_BUSY;
    if (lock == ENV_LOCKED_EXCLUSIVE && locks == LOCK_WRITE && o &&
        !(held & (LOCK_READ | LOCK_CHECKPOINT)))
        return lone_write_admit(r, o);
    if (lock == ENV_LOCKED_EXCLUSIVE)
        return write_admit(r, held, locks);
    if (locks & LOCK_FILE)
        return shared_admit(r);
    if (!(locks & LOCK_READ))
        return 0;
    if (r->wal.index_is_old)
        return ERR_BUSY;
    return freshness_check(r);
}

/* ---- changing a lock ------------------------------------------------------------------------- */

/* A program that was killed may not have entered its commit into the index. One whose snapshot was
 * outdated will try again, so the writer is kept for it. */
static void write_end(struct replica *r, struct lock_owner *o, bool closes)
{
    const bool tries_again = !r->uses_journal && !(o->held & LOCK_CHECKPOINT) &&
                             (o->generation != r->wal.generation || !(o->held & LOCK_READ));

    transaction_discard(r);
    r->transaction = (struct replica_transaction){0};
    r->wal.index_is_old |= closes;
    o->has_written = r->wal.published < r->wal.committed;
    if (o->has_written && !r->wal.index_is_old && !r->uses_journal)
        replica_mark_published(r);
    if (closes || !tries_again)
        r->writer.kept_until_ns = 0;
    if (r->turn.owner == o->id && (closes || !tries_again || o->has_written))
        r->turn.until_ns = 0;
    if (r->writer.held)
        mount_wake(r->mount, &r->writer);
}

static void owner_change(struct replica *r, struct lock_owner *o, enum env_file_lock lock,
                         unsigned locks)
{
    for (unsigned i = 0; lock == ENV_LOCKED_SHARED && i < WAL_READ_MARKS; i++) {
        if (locks & (~o->held | o->exclusive) & (unsigned)LOCK_READ_MAIN << i) {
            o->frames[i] = r->wal.published;
            o->generation = r->wal.generation;
            o->locks_write_first |= o->lone_attempts > 0 && o->exclusive & LOCK_WRITE;
            o->lone_attempts = 0;
        }
    }
    o->held = lock == ENV_UNLOCKED ? o->held & ~locks : o->held | locks;
    o->exclusive = lock == ENV_LOCKED_EXCLUSIVE ? o->exclusive | locks : o->exclusive & ~locks;
    r->held = r->exclusive = 0;
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        r->held |= LIST_ENTRY(l, struct lock_owner, link)->held;
        r->exclusive |= LIST_ENTRY(l, struct lock_owner, link)->exclusive;
    }
    mount_wake(r->mount, r);
}

/* Also takes a shared lock. It waits for a write of another thread of the owner, which has a
 * timeout. */
static void lock_lower(struct replica *r, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    struct lock_owner *o;

    while ((o = owner_find(r, id)) && r->busy &&
           o->exclusive & locks & (LOCK_WRITE | LOCK_RESERVED | LOCK_FILE))
        (void)mount_wait(r->mount, r, mount_time(r->mount, LOCK_PATIENCE_MS));
    if (!o)
        return;
    const bool could_write = program_may_write(r);
    /* With exclusive locking, SQLite empties the index without any call, before it writes a new
     * header of the WAL. The program may have been killed in between. */
    if (o->exclusive & locks & LOCK_FILE && !r->uses_journal && r->wal.committed > 0)
        r->wal.index_is_old = true;
    owner_change(r, o, lock, locks);
    if (could_write && !program_may_write(r))
        write_end(r, o, locks & LOCK_INDEX_IN_USE);
    const bool checkpoints = o->has_written && !(o->held & LOCK_READ);
    o->has_written &= !checkpoints;
    if (o->held == 0) {
        list_remove(&o->link);
        mem_free(o);
    }
    if (checkpoints && r->wal.committed >= r->mount->config.checkpoint_frames)
        replica_checkpoint(r);
    replica_settle(r);
}

static bool begins_write(const struct replica *r, uint64_t id, unsigned locks)
{
    const struct lock_owner *o = owner_find(r, id);

    if (!o || o->exclusive)
        return false;
    return locks == LOCK_RESERVED ||
           (locks == LOCK_WRITE && (o->held & LOCK_READ || o->locks_write_first));
}

/* After a commit of another host, a program gets the write lock, finds its snapshot outdated, and
 * sleeps in its busy handler. The longer it has waited, the longer it sleeps, so a newer process would
 * always overtake it. A turn therefore lasts for two grants. */
static int turn_admit(struct replica *r, uint64_t id, unsigned locks)
{
    struct replica_turn *t = &r->turn;
    const uint64_t now_ns = mount_time(r->mount, 0);

    if (now_ns >= t->until_ns || t->grants >= 2)
        *t = (struct replica_turn){.owner = id, .from_ns = mount_time(r->mount, TURN_AFTER_MS)};
    if (t->owner == id)
        t->until_ns = UINT64_MAX;
    else if (now_ns >= t->from_ns)
        return ERR_BUSY;
    int rc = lock_admit(r, id, ENV_LOCKED_EXCLUSIVE, locks);
    if (t->owner == id) {
        t->until_ns = mount_time(r->mount, TURN_MS);
        t->grants += rc == 0 && now_ns >= t->from_ns;
    }
    return rc;
}

static int lock_take(struct mount_file *f, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    struct replica *r = f->replica;
    int rc = lock == ENV_LOCKED_EXCLUSIVE && begins_write(r, id, locks)
                 ? turn_admit(r, id, locks)
                 : lock_admit(r, id, lock, locks);

    if (rc || conflict_of(r, id, lock, locks))
        return rc ? rc : ERR_BUSY;
    struct lock_owner *o = owner_find(r, id);
    if (!o) {
        if (list_length(&r->owners) >= OWNERS_MAX || !(o = mem_zalloc(sizeof(*o))))
            return replica_fail(r, ERR_NOMEM, "too many processes have locks");
        o->id = id;
        list_push_back(&r->owners, &o->link);
    }
    ASSERT(f->kind == MOUNT_MAIN || f->kind == MOUNT_SHM);
    if (!(o->held & locks_of(f->kind, 0, UINT64_MAX)))
        o->file_of[f->kind] = f;
    f->locker = id;
    if (lock == ENV_LOCKED_SHARED) {
        /* To leave WAL mode, SQLite removes the WAL, lowers its lock, and then changes the header.
         * It would not see frames that are published in between, so its lock stays exclusive. */
        if (!(locks == LOCK_FILE && r->transaction.wal_is_removed && !r->uses_journal))
            lock_lower(r, id, lock, locks);
        return 0;
    }
    if (!program_may_write(r))
        mount_frames_rewind(&r->transaction.frames, r->wal.committed);
    owner_change(r, o, lock, locks);
    r->transaction.may_have_misread |= r->cache.needs_header && program_may_write(r);
    r->transaction.may_restart |= locks == LOCK_READ_WAL && o->exclusive & LOCK_WRITE;
    if (locks == LOCK_FILE)
        r->transaction.file_of[MOUNT_MAIN] = f;
    return 0;
}

/* A writer that has lost its lock has still removed entries from the WAL index, to roll back. */
static void lock_release(struct replica *r, uint64_t id, unsigned locks)
{
    const struct lock_owner *o = owner_find(r, id);

    if (locks == LOCK_WRITE && !(o && o->held & LOCK_WRITE)) {
        (void)replica_fail(r, 0, "a transaction has ended that had lost its locks");
        index_distrust(r);
        cache_distrust(r);
    }
    lock_lower(r, id, ENV_UNLOCKED, locks);
}

int mount_lock(struct mount_file *f, uint64_t owner, enum env_file_lock lock, uint64_t first,
               uint64_t last)
{
    struct replica *r = f->replica;
    const unsigned locks = locks_of(f->kind, first, last);
    int rc = 0;

    mount_enter(r->mount);
    if (lock != ENV_UNLOCKED && (locks == 0 || f->for_cache || last - first >= MAIN_LOCK_BYTES))
        rc = replica_fail(r, ERR_PERMISSION, "a lock was refused, because it is not one of SQLite");
    else if (lock != ENV_UNLOCKED)
        rc = lock_take(f, owner, lock, locks);
    else if (locks)
        lock_release(r, owner, locks);
    else if (f == r->transaction.file_of[MOUNT_JOURNAL] && owner_find(r, owner))
        r->transaction.journal_is_closed = true;
    mount_leave(r->mount);
    return rc;
}

/* In POSIX, a program that only opens and closes its database, to copy or inspect it, takes the locks
 * from its own connections. SQLite closes a descriptor only when none of them needs a lock. */
void mount_flush(struct mount_file *f, uint64_t owner)
{
    const struct replica *r = f->replica;

    mount_enter(r->mount);
    const struct lock_owner *o = f->kind <= MOUNT_SHM ? owner_find(r, owner) : NULL;
    const bool keeps = o && o->held & LOCK_FILE && o->file_of[f->kind] && o->file_of[f->kind] != f;
    mount_leave(r->mount);
    if (!keeps)
        (void)!mount_lock(f, owner, ENV_UNLOCKED, 0, UINT64_MAX);
}

/* SQLite asks for other users of the index when it opens it, and discards the content if there are
 * none. Recent versions ask again before an exclusive lock, which the mount must not prevent. */
enum env_file_lock mount_lock_test(struct mount_file *f, uint64_t owner, enum env_file_lock lock,
                                   uint64_t first, uint64_t last)
{
    const struct replica *r = f->replica;
    const unsigned locks = locks_of(f->kind, first, last);

    mount_enter(r->mount);
    const struct lock_owner *o = owner_find(r, owner);
    enum env_file_lock held = conflict_of(r, owner, lock, locks);
    if (!held && lock == ENV_LOCKED_EXCLUSIVE && locks & ~(o ? o->held : 0) & LOCK_INDEX_IN_USE)
        held = ENV_LOCKED_SHARED;
    mount_leave(r->mount);
    return held;
}
