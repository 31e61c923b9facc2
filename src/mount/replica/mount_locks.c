/* mount_locks.c — the fcntl(2) locks of programs. They conflict as in the kernel, and they tell the
 * mount where transactions begin and end (https://sqlite.org/walformat.html §2.3, lockingv3.html).
 * The mount itself counts as a connection that keeps the WAL index, and does all copying.
 *
 * SQLite merges the locks of the connections in one process. So a read lock can stand for several
 * transactions, of which only the first one is seen to begin. */
#include "mount_int.h"

enum { SHM_LOCKS_AT = 120, SHM_LOCKS = 9, MAIN_LOCKS_AT = 0x40000000, MAIN_LOCK_BYTES = 512 };
enum { OWNERS_MAX = 4096, READERS_MS = 100, LONE_ATTEMPTS_MAX = 2 };
enum { TURN_AFTER_MS = 500, TURN_MS = 150 }; /* SQLite's busy handler sleeps for at most 100 ms */
enum { EXCHANGE_ATTEMPTS_MAX = 80 };         /* SQLite gives up after 100, which take about 10 s */
enum { LOCK_LAST_READ = LOCK_READ_MAIN << (WAL_READ_MARKS - 1) };

/* Returns the LOCK_* bits that the bytes first to last of this file overlap. */
static unsigned locks_of(enum mount_kind kind, uint64_t first, uint64_t last)
{
    static const struct {
        unsigned lock;
        uint64_t first, last;
    } main_locks[] = {
        {LOCK_PENDING, MAIN_LOCKS_AT, MAIN_LOCKS_AT},
        {LOCK_RESERVED, MAIN_LOCKS_AT + 1, MAIN_LOCKS_AT + 1},
        {LOCK_FILE, MAIN_LOCKS_AT + 2, MAIN_LOCKS_AT + MAIN_LOCK_BYTES - 1},
    };
    unsigned locks = 0;

    if (kind == MOUNT_SHM) {
        for (uint64_t i = 0; i < SHM_LOCKS; i++)
            if (first <= SHM_LOCKS_AT + i && last >= SHM_LOCKS_AT + i)
                locks |= 1U << i;
    } else if (kind == MOUNT_MAIN) {
        for (size_t i = 0; i < sizeof(main_locks) / sizeof(main_locks[0]); i++)
            if (first <= main_locks[i].last && last >= main_locks[i].first)
                locks |= main_locks[i].lock;
    }
    return locks;
}

/* Returns the kind of another owner's lock that conflicts with this request, or ENV_UNLOCKED. */
static enum env_file_lock conflict_of(const struct replica *r, uint64_t id, enum env_file_lock lock,
                                      unsigned locks)
{
    unsigned held = 0;

    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        if (o->id == id)
            continue;
        if (o->exclusive & locks)
            return ENV_LOCKED_EXCLUSIVE;
        held |= o->held;
    }
    return lock == ENV_LOCKED_EXCLUSIVE && held & locks ? ENV_LOCKED_SHARED : ENV_UNLOCKED;
}

/* ---- may a lock be granted? ------------------------------------------------------------------ */

static bool idle_await(struct replica *r)
{
    const uint64_t end_ns = mount_deadline_ns(r->mount, LOCK_PATIENCE_MS);

    while (r->busy && mount_wait(r->mount, r, end_ns))
        continue;
    return !r->busy;
}

static int refusal_check(struct replica *r)
{
    if (r->refusal)
        return replica_fail(r, ERR_BUSY, "reads are refused: %s", err_text_of(r->refusal));
    return 0;
}

/* Returns true for the first lock of the main file. With a journal it begins a transaction, and in
 * WAL mode a connection, which may never take another lock if its locking is exclusive.
 *
 * SQLite asks for a shared PENDING lock before SHARED. Readers wait for the cluster before they get
 * it, or else they would keep a writer from ever getting its own PENDING lock. */
static bool is_first_of_main(const struct lock_owner *o, unsigned locks)
{
    const unsigned of_readers = LOCK_PENDING | LOCK_FILE;

    return locks & of_readers && !(o && o->held & of_readers);
}

/* Decides about the read lock that begins a transaction in WAL mode.
 *
 * SQLite has read the header of the index before this call, and starts again if that changes. While
 * other clients keep writing, each confirmation would change it, and the read would never begin. So
 * such a lock is refused, which SQLite always answers with a retry (walTryBeginRead in wal.c), and
 * the retry counts as having arrived with the first attempt. */
static int wal_read_admit(struct replica *r, uint64_t id, unsigned locks)
{
    struct lock_owner *o = owner_find(r, id);
    const uint32_t generation = r->wal.generation;
    struct read_retry attempt = {.arrived_ns = mount_now_ns(r->mount)};

    if (r->wal.index_is_old || refusal_check(r))
        return ERR_BUSY;
    if (o && o->exclusive & LOCK_WRITE) /* that has made the replica current, and keeps it so */
        return 0;
    if (o && attempt.arrived_ns < o->retry.until_ns)
        attempt = o->retry;
    if (o)
        o->retry.until_ns = 0;
    if (replica_current_await(r, attempt.arrived_ns))
        return ERR_BUSY;
    const bool has_old_header = attempt.keeps_header && locks != LOCK_READ_MAIN;
    if (generation == r->wal.generation && !has_old_header)
        return r->wal.index_is_old || !cache_is_trusted(r) ? ERR_BUSY : 0;
    o = owner_find(r, id);
    if (o)
        o->retry = (struct read_retry){.arrived_ns = attempt.arrived_ns,
                                       .until_ns = mount_deadline_ns(r->mount, LOCK_PATIENCE_MS),
                                       .keeps_header = locks == LOCK_READ_MAIN};
    return ERR_BUSY;
}

/* Decides about SQLite's SHARED lock of the main file. With a journal, new readers wait for a
 * moment so that a commit can be published. */
static int shared_admit(struct replica *r)
{
    const uint64_t end_ns = mount_deadline_ns(r->mount, LOCK_PATIENCE_MS);

    while (r->cache.is_torn || (r->uses_journal && r->wal.committed > 0)) {
        const uint64_t readers_ns = r->wal.committed_ns + READERS_MS * ENV_MS_NS;
        uint64_t until_ns = end_ns;
        if (!r->cache.is_torn && readers_ns < end_ns) /* the former version can still be read */
            until_ns = readers_ns;
        if (!mount_wait(r->mount, r, until_ns))
            break;
    }
    if (r->cache.is_torn || !cache_is_trusted(r))
        return ERR_BUSY;
    return refusal_check(r);
}

/* Gives the main file a new change counter. A connection that leaves WAL mode keeps its cached
 * pages if the counter is the same, but commits in WAL mode do not change the counter. So its next
 * write would undo the commits that it has not seen. The counter cannot change during a
 * transaction; then this returns ERR_BUSY unless the transaction has seen all commits. */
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
    if (!replica_busy_try_between_writes(r))
        return ERR_BUSY;
    memcpy(first, r->first, PAGE);
    header_for_programs(r, first, r->version.page_count);
    int rc = page_write(r, 1, first);
    page_cache_outdate(r, 1);
    rc = rc ? rc : cache_refresh(r);
    if (rc == 0)
        r->counted_generation = r->wal.generation;
    replica_busy_end(r);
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

/* Decides about SQLite's EXCLUSIVE lock of the main file. In WAL mode it means that the last
 * connection closes, or changes its journal mode or its locking mode. That connection would copy or
 * recover the frames, so it gets an empty WAL, unless it is in a transaction. */
static int exclusive_admit(struct replica *r)
{
    if (!idle_await(r))
        return ERR_BUSY;
    if (!r->uses_journal && !(r->held & LOCK_READ) && r->wal.committed > 0) {
        replica_checkpoint(r);
        if (!replica_busy_try_between_writes(r))
            return ERR_BUSY;
        int rc = wal_restart(r);
        replica_busy_end(r);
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

/* Decides about the write lock for an owner without a read lock. A reader asks for it if the header
 * of the index is changing or damaged, and reads the header again after a refusal. With
 * SQLITE_ENABLE_SETLK_TIMEOUT, a write transaction begins in the same way. Only the write
 * transaction keeps asking when the header is intact, and then it gets the cluster's writer. */
static int lone_write_admit(struct replica *r, struct lock_owner *o)
{
    if (o->locks_write_first || o->lone_attempts == LONE_ATTEMPTS_MAX)
        return writer_request(r);
    o->lone_attempts++;
    if (o->lone_attempts == LONE_ATTEMPTS_MAX) /* repair the index, in case it is a reader */
        r->wal.index_is_old = true;
    return ERR_BUSY;
}

/* A reader that may not write asks for a shared write lock if the header of the index is changing or
 * damaged. With the lock it would fail; after a refusal it reads the header again.
 * o: may be NULL. */
static int read_only_refuse(struct replica *r, struct lock_owner *o)
{
    if (o && ++o->lone_attempts >= LONE_ATTEMPTS_MAX) {
        o->lone_attempts = 0;
        r->wal.index_is_old = !r->uses_journal;
    }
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
    return all_frames_copy(r) && replica_is_published(r) && r->writer.phase == WRITER_HELD
               ? 0
               : ERR_BUSY;
}

/* Decides about any exclusive lock (F_WRLCK) that has no conflict. */
static int write_admit(struct replica *r, uint64_t id, unsigned locks)
{
    struct lock_owner *o = owner_find(r, id);
    const unsigned held = o ? o->held : 0;

    if (has_lost_shared(held, locks))
        return replica_fail(r, ERR_PERMISSION,
                            "a write was refused: its transaction has lost its locks");
    if (locks == LOCK_FILE && has_unlocked_connection(r, id))
        return ERR_BUSY;
    if (locks == LOCK_WRITE && o && !(held & (LOCK_READ | LOCK_CHECKPOINT)))
        return lone_write_admit(r, o);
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
    if (locks == LOCK_READ_WAL) { /* all read locks at once: the program wants to restart the WAL */
        const bool all_are_copied = !r->busy && r->wal.copied == r->wal.committed;
        return held & LOCK_WRITE && all_are_copied ? 0 : ERR_BUSY;
    }
    /* A program may set a read mark, or announce EXCLUSIVE. With the remaining locks it would copy
 * frames or reset the index, which only the mount does. */
    const unsigned harmless = LOCK_READ_WAL | LOCK_PENDING;
    return locks & ~harmless ? ERR_BUSY : 0;
}

/* A program can enter WAL mode and open the index without releasing its exclusive lock. */
static int index_admit(struct replica *r)
{
    if (!r->uses_journal && replica_busy_try(r)) {
        replica_publish(r);
        replica_busy_end(r);
    }
    return frames_are_published(r) ? 0 : ERR_BUSY;
}

/* Returns true if the owner has all these locks, at least as strongly as it requests them. */
static bool owner_has(const struct lock_owner *o, enum env_file_lock lock, unsigned locks)
{
    const unsigned sufficient = lock == ENV_LOCKED_SHARED ? o->held : o->exclusive;

    return (locks & sufficient) == locks;
}

/* Before a transaction writes its first frame, SQLite exchanges read lock 0 for another read lock
 * (walRestartLog in wal.c). That can happen in the middle of a statement. After a refusal, SQLite
 * would keep the half-finished statement, and the program could commit it. */
static bool exchanges_read_lock(const struct lock_owner *o, unsigned locks)
{
    const bool is_only_read_lock = (locks & LOCK_READ_WAL) == locks;
    const bool restarts_wal = locks == LOCK_READ_WAL;

    return o->exclusive & LOCK_WRITE && is_only_read_lock && !restarts_wal;
}

/* The snapshot stays the same, so its age does not matter, and neither does a stop of the mount.
 * Short conflicts are normal. After any refusal that can make SQLite give up, the transaction must
 * not commit. A lock that is granted proves nothing: it can be for another connection of the process. */
static int exchange_admit(struct replica *r, const struct lock_owner *o, enum env_file_lock lock,
                          unsigned locks)
{
    struct replica_transaction *t = &r->transaction;

    if (!cache_is_trusted(r) || r->wal.index_is_old) {
        t->may_be_partial = true;
        return ERR_BUSY;
    }
    if (!conflict_of(r, o->id, lock, locks))
        return 0;
    /* An attempt ends with a shared lock. If no read mark fits, it ends when the last one could not
     * be locked for an update; the mark of a lock that the process holds always fits. */
    const bool has_no_mark = locks == LOCK_LAST_READ && !(o->held & LOCK_READ_WAL);
    const bool ends_attempt = lock == ENV_LOCKED_SHARED || has_no_mark;
    if (ends_attempt && ++t->lock_failures >= EXCHANGE_ATTEMPTS_MAX)
        t->may_be_partial = true;
    return ERR_BUSY;
}

/* Prepares the replica for a lock, and returns 0 if the owner `id` may take it. It may release the
 * mutex, so the caller checks for conflicts again. */
static int lock_admit(struct replica *r, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    ASSERT(lock != ENV_UNLOCKED);
    ASSERT(locks != 0);
    r->cache.is_known = true;
    if (!r->is_complete && !idle_await(r)) /* it is being updated in place */
        return ERR_BUSY;
    cache_drop_await(r);
    replica_settle(r);
    const struct lock_owner *o = owner_find(r, id);

    if (o && o->exclusive & LOCK_FILE) { /* the owner has the database to itself */
        const bool opens_index = lock == ENV_LOCKED_SHARED && locks == LOCK_INDEX_IN_USE;
        return opens_index ? index_admit(r) : 0;
    }
    if (o && owner_has(o, lock, locks))
        return 0;
    if (o && exchanges_read_lock(o, locks))
        return exchange_admit(r, o, lock, locks);
    if (mount_is_stopping(r->mount) || !cache_is_trusted(r) || conflict_of(r, id, lock, locks))
        return ERR_BUSY;
    if (lock == ENV_LOCKED_EXCLUSIVE)
        return write_admit(r, id, locks);
    if (is_first_of_main(o, locks) && replica_current_await(r, mount_now_ns(r->mount)))
        return ERR_BUSY;
    if (locks & LOCK_FILE)
        return shared_admit(r);
    if (locks == LOCK_WRITE)
        return read_only_refuse(r, owner_find(r, id));
    return locks & LOCK_READ ? wal_read_admit(r, id, locks) : 0;
}

/* ---- changing a lock ------------------------------------------------------------------------- */

/* The owner has released its last write lock. closes: it has closed the index too, so it may have
 * been killed before it entered its commit there. A program whose snapshot was outdated will try
 * again, so the writer and the turn are kept for it. */
static void write_end(struct replica *r, struct lock_owner *o, bool closes)
{
    const bool has_current_snapshot = o->held & LOCK_READ && o->generation == r->wal.generation;
    const bool is_checkpoint = o->held & LOCK_CHECKPOINT;
    const bool tries_again = !closes && !r->uses_journal && !is_checkpoint && !has_current_snapshot;

    ASSERT(!program_may_write(r));
    transaction_discard(r);
    r->transaction = (struct replica_transaction){0};
    if (closes)
        r->wal.index_is_old = true;
    o->has_written = r->wal.published < r->wal.committed;
    if (o->has_written && !r->wal.index_is_old && !r->uses_journal)
        replica_mark_published(r);
    if (!tries_again)
        r->writer.kept_until_ns = 0;
    else if (!o->has_written && o->held & LOCK_READ) /* without a snapshot, it has only recovered */
        r->mount->commits.conflicts++;
    if (r->turn.owner == o->id && (!tries_again || o->has_written))
        r->turn.until_ns = 0;
    if (r->writer.phase == WRITER_HELD)
        mount_wake(r->mount, &r->writer);
}

/* Records which frames an owner sees with the read locks among these new shared locks. */
static void snapshot_note(const struct replica *r, struct lock_owner *o, unsigned locks)
{
    const unsigned already_shared = o->held & ~o->exclusive;

    for (unsigned i = 0; i < WAL_READ_MARKS; i++) {
        const unsigned read_lock = (unsigned)LOCK_READ_MAIN << i;
        if (!(locks & read_lock) || already_shared & read_lock)
            continue;
        o->frames[i] = r->wal.published;
        o->generation = r->wal.generation;
        if (o->lone_attempts > 0 && o->exclusive & LOCK_WRITE)
            o->locks_write_first = true;
        o->lone_attempts = 0;
    }
}

/* Sets these locks of the owner to the state `lock`. The caller has checked for conflicts. */
static void owner_change(struct replica *r, struct lock_owner *o, enum env_file_lock lock,
                         unsigned locks)
{
    switch (lock) {
    case ENV_UNLOCKED:
        o->held &= ~locks;
        o->exclusive &= ~locks;
        break;
    case ENV_LOCKED_SHARED:
        snapshot_note(r, o, locks);
        o->held |= locks;
        o->exclusive &= ~locks;
        break;
    case ENV_LOCKED_EXCLUSIVE:
        o->held |= locks;
        o->exclusive |= locks;
        break;
    }
    r->held = r->exclusive = 0;
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *each = LIST_ENTRY(l, struct lock_owner, link);
        ASSERT((r->exclusive & each->exclusive) == 0); /* an exclusive lock has one owner */
        r->held |= each->held;
        r->exclusive |= each->exclusive;
    }
    mount_wake(r->mount, r);
}

/* Sets locks to shared or unlocked, and then does the work that they have delayed. Before it gives
 * up a write lock, it waits for a running write of another thread of the owner; that write has a
 * timeout. */
static void lock_lower(struct replica *r, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    struct lock_owner *o;

    ASSERT(lock != ENV_LOCKED_EXCLUSIVE);
    while ((o = owner_find(r, id)) && r->busy && o->exclusive & locks & LOCKS_OF_WRITERS)
        (void)mount_wait(r->mount, r, mount_deadline_ns(r->mount, LOCK_PATIENCE_MS));
    if (!o)
        return;
    const bool could_write = program_may_write(r);
    /* With exclusive locking, SQLite empties the index without any call, before it writes a new
     * header of the WAL. The program may have been killed in between. */
    if (o->exclusive & locks & LOCK_FILE && !r->uses_journal && r->wal.committed > 0)
        r->wal.index_is_old = true;
    const bool was_reading = o->held & ~o->exclusive & LOCK_READ;
    owner_change(r, o, lock, locks);
    /* The retry may have shared the lock of another connection, and then it has ended too. */
    if (was_reading && !(o->held & ~o->exclusive & LOCK_READ))
        o->retry.until_ns = 0;
    if (could_write && !program_may_write(r))
        write_end(r, o, locks & LOCK_INDEX_IN_USE);
    const bool checkpoints = o->has_written && !(o->held & LOCK_READ);
    if (checkpoints)
        o->has_written = false;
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

/* Like lock_admit for the start of a write, but a process that has kept asking for TURN_AFTER_MS
 * goes first. After a commit of another host, a program gets the write lock, finds its snapshot
 * outdated, and sleeps in its busy handler. The longer it has waited, the longer it sleeps, so a
 * newer process would always overtake it. A turn therefore lasts for two grants. */
static int turn_admit(struct replica *r, uint64_t id, unsigned locks)
{
    struct replica_turn *t = &r->turn;
    const uint64_t now_ns = mount_now_ns(r->mount);

    if (now_ns >= t->until_ns || t->grants >= 2)
        *t = (struct replica_turn){.owner = id,
                                   .from_ns = mount_deadline_ns(r->mount, TURN_AFTER_MS)};
    if (t->owner == id)
        t->until_ns = UINT64_MAX; /* the turn does not expire during this call */
    else if (now_ns >= t->from_ns)
        return ERR_BUSY;
    int rc = lock_admit(r, id, ENV_LOCKED_EXCLUSIVE, locks);
    if (t->owner == id) {
        t->until_ns = replica_next_attempt_ns(r, TURN_MS);
        if (rc == 0 && now_ns >= t->from_ns)
            t->grants++;
    }
    return rc;
}

static int lock_take(struct mount_file *f, uint64_t id, enum env_file_lock lock, unsigned locks)
{
    struct replica *r = f->replica;
    int rc;

    if (lock == ENV_LOCKED_EXCLUSIVE && begins_write(r, id, locks)) {
        rc = turn_admit(r, id, locks);
        r->mount->commits.conflicts += rc == ERR_BUSY;
    } else {
        rc = lock_admit(r, id, lock, locks);
    }
    if (rc)
        return rc;
    if (!r->is_complete || conflict_of(r, id, lock, locks))
        return ERR_BUSY;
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
        const bool leaves_wal_mode =
            locks == LOCK_FILE && r->transaction.wal_is_removed && !r->uses_journal;
        if (!leaves_wal_mode)
            lock_lower(r, id, lock, locks);
        return 0;
    }
    if (!program_may_write(r))
        mount_frames_rewind(&r->transaction.frames, r->wal.committed);
    owner_change(r, o, lock, locks);
    if (r->cache.needs_header && program_may_write(r))
        r->transaction.may_have_misread = true;
    if (locks == LOCK_READ_WAL && o->exclusive & LOCK_WRITE)
        r->transaction.may_restart = true;
    if (locks == LOCK_FILE)
        r->transaction.file_of[MOUNT_MAIN] = f;
    return 0;
}

/* An owner that releases a write lock which it does not hold has lost that lock earlier. Its
 * rollback has still removed entries from the index, so the index and the cache are distrusted. */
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
    struct replica *r = f->replica;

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
    const bool uses_index = o && o->held & LOCK_INDEX_IN_USE;
    const bool asks_for_index_users = lock == ENV_LOCKED_EXCLUSIVE && locks & LOCK_INDEX_IN_USE;
    enum env_file_lock conflict = conflict_of(r, owner, lock, locks);
    if (conflict == ENV_UNLOCKED && asks_for_index_users && !uses_index)
        conflict = ENV_LOCKED_SHARED; /* the mount itself is such a user */
    mount_leave(r->mount);
    return conflict;
}
