/* mount_follow.c — the life of a replica: one thread opens it, follows the commits of other clients,
 * and closes it when no program has used it for some time. */
#include "mount_int.h"

#include <rq/util/machine.h>

enum {
    FIRST_CONTACT_MS = 2000, /* then a stored replica is used, once each node has failed */
    RETRY_MS = 200,
    /* After a transfer that has not fit on the disk. Its repetitions use about 1 MB/s. */
    DISCARDED_PAGE_MS = 4,
    DISCARDED_MAX_MS = 5 * 60 * 1000,
    /* If a smaller transfer has not fit, the disk is full, and may refuse overwriting too. */
    IN_PLACE_PAGES_MIN = 64,
    IN_PLACE_RETRY_MS = 1000,
    READERS_MS = 100,
    WRITING_MS = 2,       /* after a commit, the next transaction is expected for so long */
    UNCONFIRMED_MS = 20,  /* an older replica is followed even while programs write */
    WRITING_MAX_MS = 200, /* then the size of the WAL is checked */
};

static const struct machine_state replica_states[] = {
    [REPLICA_OPENING] = {"opening", TO(REPLICA_OPEN) | TO(REPLICA_CLOSING)},
    [REPLICA_OPEN] = {"open", TO(REPLICA_CLOSING)},
    [REPLICA_CLOSING] = {"closing", 0},
};
static const struct machine replica_machine = MACHINE("replica", replica_states);

static void phase_set(struct replica *r, enum replica_phase phase)
{
    machine_check(&replica_machine, r->phase, phase);
    ASSERT(phase != REPLICA_OPEN || r->refusal == 0);
    r->phase = phase;
}

void replica_close_soon(struct replica *r)
{
    if (r->phase != REPLICA_CLOSING)
        phase_set(r, REPLICA_CLOSING);
}

static bool is_refusal(int rc)
{
    return rc == ERR_DENIED || rc == ERR_NO_DATABASE || rc == ERR_NOT_RESTORED;
}

/* For a disk that cannot hold both versions of the changed pages. The next transfer overwrites the pages
 * that differ in the main file. No transaction is open, and none begins until that has succeeded. */
static void version_give_up(struct replica *r)
{
    ASSERT(r->wal.tail == 0);
    env_log(r->mount->config.env, "mount",
            "%s: the disk is too small for two versions, so the replica is updated in place",
            r->name);
    r->is_complete = false;
    r->version = (struct wire_version){0};
    (void)replica_truncate(r, MOUNT_WAL, 0);
}

/* Loads the stored replica, updates it, and moves all pages to the main file. If the stored replica
 * is complete, this also succeeds without the cluster. */
static int replica_open(struct replica *r, struct replica_link *link)
{
    int rc = replica_load(r);

    rc = rc ? rc : link_open(r, link);
    rc = rc ? rc : link_open(r, &r->writer.link);
    if (rc)
        return rc;
    const uint64_t end_ns = mount_deadline_ns(r->mount, FIRST_CONTACT_MS);
    rc = replica_update(r, link, WIRE_PAGES_SYNC, r->is_complete ? &end_ns : NULL);
    if (rc == ERR_NOSPC && r->is_complete && r->fits_in_place) {
        version_give_up(r);
        rc = replica_update(r, link, WIRE_PAGES_SYNC, NULL);
    }
    if (!r->is_complete || is_refusal(rc))
        return rc == ERR_BUSY ? ERR_CANCELED : rc;
    if (rc)
        (void)replica_fail(r, rc, "the stored replica is kept until the cluster answers");
    ASSERT(!r->busy);
    r->busy = true;
    rc = wal_copy(r, r->wal.committed);
    rc = rc ? rc : blocks_assume_version(r);
    if (rc == 0)
        wal_reset(r);
    /* The first open(2) drops the kernel's cache, so no page has to be stored there. */
    for (uint32_t number = r->cache.first; number > 0 && number <= r->cache.last; number++)
        r->pages[number].cache_is_old = false;
    r->cache.first = r->cache.last = 0;
    r->wal.index_is_old = true;
    replica_mark_published(r);
    replica_busy_end(r);
    return rc;
}

/* The WAL can restart only if all readers have its last frame. With overlapping readers that needs
 * a pause in the updates. Returns true if the next frame can be the first one. */
static bool readers_await(struct replica *r)
{
    const uint64_t end_ns = mount_deadline_ns(r->mount, READERS_MS);

    do {
        replica_checkpoint(r);
        if (r->wal.copied == r->wal.committed && !(r->held & LOCK_READ_WAL))
            return true;
    } while (r->wal.committed >= r->mount->config.checkpoint_frames &&
             mount_wait(r->mount, r, end_ns));
    return false;
}

static bool programs_are_writing(const struct replica *r)
{
    const struct replica_writer *w = &r->writer;

    if (w->phase != WRITER_FREE && !w->is_contested)
        return true;
    return mount_now_ns(r->mount) < w->committed_ns + WRITING_MS * ENV_MS_NS;
}

/* Waits while programs of this mount commit in quick succession. The reply to each LOCK updates the
 * replica, and a WAIT would only report their own commits. The longer that lasts, the less often this
 * thread looks. */
static void local_commits_await(const struct replica *r, const struct replica_link *link)
{
    const uint64_t end_ns = mount_deadline_ns(r->mount, WRITING_MAX_MS);

    for (uint64_t ms = WRITING_MS; programs_are_writing(r) && mount_now_ns(r->mount) < end_ns;
         ms++) {
        const uint64_t due_ns = r->confirmed_ns + UNCONFIRMED_MS * ENV_MS_NS;
        const uint64_t look_ns = mount_deadline_ns(r->mount, ms);
        if (!mount_wait(r->mount, link, look_ns < due_ns ? look_ns : due_ns))
            return;
    }
}

/* Checkpoints a WAL that has reached its limit. From twice the limit, it also pauses for readers.
 * *pause_at: after a pause without success, the number of frames at which to pause again. */
static void wal_limit(struct replica *r, uint32_t *pause_at)
{
    const uint32_t limit = r->mount->config.checkpoint_frames;

    if (r->wal.committed < limit || r->uses_journal) {
        *pause_at = 0;
        return;
    }
    if (r->wal.committed < 2 * limit || r->wal.committed < *pause_at)
        replica_checkpoint(r);
    else if (readers_await(r))
        *pause_at = 0;
    else
        *pause_at = r->wal.committed + limit;
}

/* Sets `busy` if no transaction is open, and the main file has all commits. */
static bool main_take(struct replica *r)
{
    replica_checkpoint(r);
    if (r->held & (r->uses_journal ? LOCK_FILE : LOCK_READ))
        return false;
    return frames_are_published(r) && r->wal.copied == r->wal.committed &&
           replica_busy_try_between_writes(r);
}

/* Like the update in replica_open, but for a replica that has connections. Between two attempts the main
 * file has no version, so this ends only with success, or when the replica closes. */
static void update_in_place(struct replica *r, const struct replica_link *link)
{
    ASSERT(r->busy);
    r->wal.index_is_old = r->cache.is_torn = true;
    wal_reset(r);
    version_give_up(r);
    for (int rc; (rc = replica_overwrite(r, link)) && replica_is_needed(r);) {
        if (is_refusal(rc))
            r->refusal = rc;
        (void)mount_wait(r->mount, link, mount_deadline_ns(r->mount, IN_PLACE_RETRY_MS));
    }
    if (r->is_complete) {
        cache_distrust(r);
        (void)wal_copy(r, 0); /* only for the size, which the header has too */
    } else {
        replica_close_soon(r);
    }
    replica_busy_end(r);
    cache_drop_await(r);
    replica_settle(r);
}

/* Pauses after a failed update. If the disk was too full, it updates the replica in place; or it closes a
 * replica that no program uses, so that the next open does that. */
static void retry_await(struct replica *r, const struct replica_link *link)
{
    const struct mount *m = r->mount;
    const uint64_t ms = (uint64_t)r->discarded_pages * DISCARDED_PAGE_MS;
    const uint64_t end_ns = mount_deadline_ns(m, ms < DISCARDED_MAX_MS ? ms : DISCARDED_MAX_MS);

    do {
        (void)mount_wait(m, link, mount_deadline_ns(m, RETRY_MS));
        if (r->discarded_pages > 0 && r->fits_in_place && r->users == 0)
            replica_close_soon(r);
        else if (r->discarded_pages >= IN_PLACE_PAGES_MIN && r->fits_in_place && main_take(r))
            update_in_place(r, link);
    } while (r->discarded_pages > 0 && replica_is_needed(r) && mount_now_ns(m) < end_ns);
}

/* Applies the commits of other clients for as long as the replica is needed. */
static void changes_follow(struct replica *r, const struct replica_link *link)
{
    uint32_t pause_at = 0;
    int rc = 0;

    ASSERT(r->is_complete);
    while (replica_is_needed(r)) {
        local_commits_await(r, link);
        rc = replica_update(r, link, rc ? WIRE_PAGES_SYNC : WIRE_PAGES_WAIT, NULL);
        if (rc == 0 || is_refusal(rc))
            r->refusal = rc;
        if (rc && rc != ERR_BUSY && replica_is_needed(r))
            retry_await(r, link);
        wal_limit(r, &pause_at);
    }
}

void replica_follow(void *replica)
{
    struct replica *r = replica;
    struct mount *m = r->mount;
    struct replica_link link = {0};

    mount_enter(m);
    /* mount_forget can close the replica before or during the open, so that its files are removed. */
    const int rc = r->phase == REPLICA_OPENING ? replica_open(r, &link) : 0;
    if (r->phase == REPLICA_OPENING)
        r->refusal = rc;
    mount_wake(m, m);
    if (r->phase == REPLICA_OPENING && rc == 0) {
        phase_set(r, REPLICA_OPEN);
        if (m->commits.failures == 0)
            (void)text_copy(m->commits.database, sizeof(m->commits.database), slice_str(r->name));
        changes_follow(r, &link);
    }
    replica_close_soon(r);
    mount_wake(m, &r->writer);
    while (r->writer.has_thread || r->cache.has_thread || r->readers.link_in_use ||
           !replica_busy_try(r))
        (void)mount_wait(m, r, mount_deadline_ns(m, RETRY_MS));
    link_close(r, &link);
    link_close(r, &r->readers.link);
    link_close(r, &r->writer.link);
    mount_leave(m);
    m->config.host.cache_close(m->config.host.ctx, r->name);
    mount_enter(m);
    replica_save(r);
    list_remove(&r->link);
    replica_release(r);
    mount_wake(m, m);
    /* mount_destroy may free m as soon as the mutex is free. */
    mount_leave(m);
}
