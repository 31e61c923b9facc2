/* mount_writer.c — gets the cluster's writer for the programs of this mount, and commits for them.
 * As in librqlite, a commit that lacks the writer gets it again, and succeeds if its version is current.
 *
 * A program that has to wait for another client gets SQLITE_BUSY, so that its own busy handler decides
 * for how long. Meanwhile a thread keeps its place in the queue, and then keeps the writer for its next
 * attempt. A program that only waits for the cluster is blocked
 * (internals/programs.md, "Only another client makes a database locked"). */
#include "mount_int.h"

#include <rq/util/crc.h>
#include <rq/util/machine.h>
#include <rq/wire/sqlite_variant.h>

enum {
    KEPT_MS = 120,     /* SQLite's busy handler sleeps for at most 100 ms */
    WANTED_MS = 1200,  /* without another attempt, the program has given up */
    CONFIRM_MS = 1000, /* below WANTED_MS, so that a waiting lock extends that in time */
    LINK_MS = 10000,
    POLL_MS = 50,
};

static const struct machine_state writer_states[] = {
    [WRITER_FREE] = {"free", TO(WRITER_WANTED)},
    [WRITER_WANTED] = {"wanted", TO(WRITER_HELD) | TO(WRITER_FREE)},
    [WRITER_HELD] = {"held", TO(WRITER_FREE)},
};
static const struct machine writer_machine = MACHINE("replica_writer", writer_states);

static const struct machine_state link_states[] = {
    [WRITER_LINK_IDLE] = {"idle", TO(WRITER_LINK_IN_USE)},
    [WRITER_LINK_IN_USE] = {"in_use", TO(WRITER_LINK_IDLE) | TO(WRITER_LINK_ABANDONED)},
    [WRITER_LINK_ABANDONED] = {"abandoned", TO(WRITER_LINK_IN_USE)},
};
static const struct machine link_machine = MACHINE("replica_writer_link", link_states);

static void phase_set(struct replica_writer *w, enum writer_phase phase)
{
    machine_check(&writer_machine, w->phase, phase);
    ASSERT(phase != WRITER_HELD || w->link_phase == WRITER_LINK_IN_USE);
    w->phase = phase;
}

static void link_phase_set(struct replica_writer *w, enum writer_link_phase phase)
{
    machine_check(&link_machine, w->link_phase, phase);
    ASSERT(phase != WRITER_LINK_ABANDONED || w->phase != WRITER_HELD);
    w->link_phase = phase;
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* Ends the transaction on the link. A writer that is only wanted stays so. */
static void writer_release(struct replica *r)
{
    const struct replica_link *l = &r->writer.link;

    if (r->writer.phase == WRITER_HELD)
        phase_set(&r->writer, WRITER_FREE);
    mount_leave(r->mount);
    (void)r->mount->config.host.link_run(
        l->link, client_pages_end(l->remote, mount_now_ns(r->mount)), NULL, NULL);
    mount_enter(r->mount);
}

/* Gets the writer, and brings the replica up to date. If the writer is held already, it may have
 * been lost since, which a transaction that changes nothing would never notice. So a SYNC confirms
 * the version then. */
static void writer_obtain(struct replica *r)
{
    struct replica_writer *w = &r->writer;
    const uint32_t generation = r->wal.generation;
    const bool was_held = w->phase == WRITER_HELD;
    const int rc = replica_update(r, &w->link, was_held ? WIRE_PAGES_SYNC : WIRE_PAGES_LOCK,
                                  &w->wanted_until_ns);

    if (!was_held || generation != r->wal.generation)
        w->kept_until_ns = replica_next_attempt_ns(r, KEPT_MS);
    if (rc) {
        phase_set(w, WRITER_FREE);
        w->failures++;
        mount_wake(r->mount, r);
        writer_release(r);
    } else if (!was_held) {
        phase_set(w, WRITER_HELD);
    }
}

/* The thread that obtains the writer when a program wants it, and releases it when none uses it. */
static void writer_run(void *replica)
{
    struct replica *r = replica;
    struct replica_writer *w = &r->writer;
    const struct mount *m = r->mount;

    mount_enter(m);
    while (r->phase == REPLICA_OPEN) {
        const bool is_held = w->phase == WRITER_HELD;
        const bool is_unused = is_held && !program_may_write(r) && w->waiters == 0;
        const bool releases = w->link_phase == WRITER_LINK_ABANDONED ||
                              (is_unused && mount_now_ns(m) >= w->kept_until_ns);
        /* writer_obtain_directly does not wake this thread. */
        const bool polls = is_held || w->waiters > 0 || mount_now_ns(m) < w->wanted_until_ns;
        const bool obtains = is_held ? w->confirm_ns > r->confirmed_ns && !program_may_write(r)
                                     : w->phase == WRITER_WANTED;
        if (w->link_phase == WRITER_LINK_IN_USE || !(releases || obtains)) {
            if (is_unused && !releases)
                (void)mount_wait(m, w, w->kept_until_ns);
            else
                (void)mount_wait(m, w, mount_deadline_ns(m, polls ? KEPT_MS : LINK_MS));
            continue;
        }
        link_phase_set(w, WRITER_LINK_IN_USE);
        if (releases)
            writer_release(r);
        else
            writer_obtain(r);
        link_phase_set(w, WRITER_LINK_IDLE);
        mount_wake(m, r);
    }
    writer_release(r);
    w->has_thread = false;
    mount_wake(m, r);
    mount_leave(m);
}

/* Makes the thread obtain the writer, or confirm the version, for a request of a lock that began at
 * began_ns. Returns until when that request may wait. */
static uint64_t writer_ask(struct replica *r, uint64_t began_ns)
{
    struct replica_writer *w = &r->writer;

    if (w->phase == WRITER_HELD && r->confirmed_ns < began_ns && w->confirm_ns < began_ns) {
        w->confirm_ns = began_ns;
        mount_wake(r->mount, w);
    } else if (w->phase == WRITER_FREE) {
        phase_set(w, WRITER_WANTED);
        w->is_contested = false;
        w->wanted_ns = began_ns;
        mount_wake(r->mount, w);
    }
    if (w->phase == WRITER_HELD)
        return began_ns + CONFIRM_MS * ENV_MS_NS;
    return w->wanted_ns + LOCK_PATIENCE_MS * ENV_MS_NS;
}

/* Returns until when a lock waits if no other client competes. The time counts from the last answer of
 * the cluster. So in a long outage, writes do not keep blocking the readers of their process. */
static uint64_t outage_end_ns(const struct replica *r)
{
    return r->confirmed_ns ? r->confirmed_ns + r->mount->config.timeout_ns : 0;
}

/* While no other client writes, the thread of the lock sends the LOCK itself, which saves two switches of
 * threads. It leaves all else to writer_run: waiting behind other clients, and fetching their pages. */
static void writer_obtain_directly(struct replica *r, uint64_t end_ns)
{
    struct replica_writer *w = &r->writer;

    if (w->phase != WRITER_FREE || w->link_phase != WRITER_LINK_IDLE || w->is_contested)
        return;
    if (r->busy || r->is_suspect || program_may_write(r) || !replica_is_published(r) ||
        end_ns < mount_deadline_ns(r->mount, WANTED_MS))
        return;
    phase_set(w, WRITER_WANTED);
    link_phase_set(w, WRITER_LINK_IN_USE);
    w->wanted_ns = mount_now_ns(r->mount);
    const int rc = replica_lock_alone(r, end_ns);
    if (rc == 0) {
        phase_set(w, WRITER_HELD);
    } else if (rc != ERR_BUSY) { /* behind another client, it stays wanted */
        phase_set(w, WRITER_FREE);
        w->failures++;
    }
    link_phase_set(w, rc ? WRITER_LINK_ABANDONED : WRITER_LINK_IDLE);
    w->kept_until_ns = replica_next_attempt_ns(r, KEPT_MS);
    w->wanted_until_ns = mount_deadline_ns(r->mount, WANTED_MS);
    mount_wake(r->mount, r);
    if (rc)
        mount_wake(r->mount, w);
}

/* Waits for one event. Returns false if the lock shall be refused. */
static bool writer_await(struct replica *r, uint64_t contested_end_ns, uint64_t alone_end_ns)
{
    const struct mount *m = r->mount;

    if (mount_wait(m, r, contested_end_ns))
        return true;
    if (r->writer.is_contested || mount_now_ns(m) >= alone_end_ns)
        return false;
    r->writer.wanted_until_ns = mount_deadline_ns(m, WANTED_MS);
    (void)mount_wait(m, r, mount_deadline_ns(m, POLL_MS));
    return !mount_caller_is_killed(m);
}

int writer_request(struct replica *r)
{
    struct replica_writer *w = &r->writer;
    const struct mount *m = r->mount;
    const uint64_t began_ns = mount_now_ns(m);
    const uint64_t alone_end_ns = outage_end_ns(r);
    const uint32_t failures = w->failures;
    int rc = ERR_BUSY;

    if (!w->has_thread && m->config.host.spawn(m->config.host.ctx, writer_run, r))
        return replica_fail(r, ERR_NOMEM, "a thread could not be started");
    w->has_thread = true;
    if (began_ns >= w->wanted_until_ns) /* the thread has stopped polling */
        mount_wake(m, w);
    w->wanted_until_ns = mount_deadline_ns(m, WANTED_MS);
    w->waiters++;
    writer_obtain_directly(r, alone_end_ns);
    while (rc && w->failures == failures && !program_may_write(r) && !mount_is_stopping(m)) {
        const uint64_t end_ns = writer_ask(r, began_ns);
        if (!r->busy && !replica_is_published(r)) /* the program's own locks may prevent that */
            break;
        if (w->phase == WRITER_HELD && w->link_phase == WRITER_LINK_IDLE && !r->busy &&
            r->confirmed_ns >= began_ns)
            rc = 0;
        else if (!writer_await(r, end_ns, alone_end_ns))
            break;
    }
    ASSERT(w->waiters > 0);
    w->waiters--;
    return rc;
}

/* ---- commits --------------------------------------------------------------------------------- */

struct commit {
    struct replica *replica;
    struct buf numbers;           /* of the changed pages, sorted */
    uint32_t change_counter;      /* as the program has written it */
    uint8_t first[PAGE];          /* the new first page, translated for the cluster */
    uint8_t old[PAGE], now[PAGE]; /* both versions of the page that change_get returned last */
};

static int first_page_get(struct commit *c, struct client_pages_change *out)
{
    struct replica *r = c->replica;
    int rc = page_read(r, 1, true, c->first);
    const uint32_t version = get_be32(c->first + FILE_LIBRARY_VERSION_AT);
    const bool has_other_pages = buf_len(&c->numbers) > sizeof(uint32_t);

    c->change_counter = get_be32(c->first + FILE_CHANGE_COUNTER_AT);
    header_for_cluster(r, c->first);
    if (has_other_pages || memcmp(c->first, r->first, PAGE) != 0)
        file_header_note_program(c->first, version);
    *out = (struct client_pages_change){1, r->first, c->first};
    const char *refusal = rc ? NULL : wire_variant_refusal(slice_of(c->first, PAGE), PAGE);
    if (refusal && !wire_variant_refusal(slice_of(r->first, PAGE), PAGE))
        return replica_fail(r, ERR_IO, "the new format of the file was refused: %s", refusal);
    return rc;
}

static int page_get(struct commit *c, uint32_t number, struct client_pages_change *out)
{
    struct replica *r = c->replica;
    int rc = page_read(r, number, true, c->now);

    *out = (struct client_pages_change){number, number <= r->version.page_count ? c->old : NULL,
                                        c->now};
    if (rc || !out->old)
        return rc;
    rc = page_read(r, number, false, c->old);
    if (rc)
        return rc;
    if (crc32c(0, c->old, PAGE) == r->pages[number].crc)
        return 0;
    r->is_suspect = true;
    return replica_fail(r, ERR_IO, "page %u of the replica is damaged, and will be repaired",
                        number);
}

/* Supplies one changed page to the request, and records its checksum. Called without the mutex. */
static int change_get(void *ctx, uint32_t at, struct client_pages_change *out)
{
    struct commit *c = ctx;
    const uint32_t number = numbers_at(&c->numbers, at);

    mount_enter(c->replica->mount);
    int rc = number == 1 ? first_page_get(c, out) : page_get(c, number, out);
    c->replica->pages[number].staged_crc = rc ? 0 : crc32c(0, out->now, PAGE);
    mount_leave(c->replica->mount);
    return rc;
}

static int commit_send(struct commit *c, uint32_t page_count)
{
    struct replica *r = c->replica;
    const struct replica_link *l = &r->writer.link;
    const struct client_pages_changes changes = {(uint32_t)(buf_len(&c->numbers) / 4), change_get,
                                                 c};

    mount_leave(r->mount);
    int rc = client_pages_commit_changes(l->remote, mount_now_ns(r->mount), &r->version, page_count,
                                         &changes);
    rc = r->mount->config.host.link_run(l->link, rc, NULL, NULL);
    mount_enter(r->mount);
    if (rc == ERR_TIMEOUT)
        return replica_fail(r, ERR_TIMEOUT, "COMMIT has no result: %s",
                            client_pages_error(l->remote));
    if (rc)
        return replica_fail(r, rc == ERR_NOSPC ? ERR_NOSPC : ERR_IO,
                            "COMMIT has failed, and changed nothing: %s",
                            client_pages_error(l->remote));
    struct wire_version v = *client_pages_version(l->remote);
    const uint64_t sum = staged_sum(r, &c->numbers, page_count);
    if (v.sum != 0 && v.sum != sum)
        r->is_suspect = true;
    v.sum = sum;
    if (r->pages[1].staged_frame) {
        memcpy(r->first, c->first, PAGE);
        r->change_counter = c->change_counter;
    }
    staged_accept(r, &c->numbers, &v);
    return 0;
}

static int commit_measure(struct commit *c, uint32_t page_count)
{
    struct mount *m = c->replica->mount;
    const uint64_t began_ns = mount_now_ns(m);
    const int rc = commit_send(c, page_count);

    m->commits.count++;
    m->commits.failures += rc != 0;
    m->commits.total_ns += mount_now_ns(m) - began_ns;
    if (rc) {
        (void)err_set(&m->commits.refusal, rc, "%s",
                      client_pages_error(c->replica->writer.link.remote));
        (void)text_copy(m->commits.database, sizeof(m->commits.database),
                        slice_str(c->replica->name));
    }
    return rc;
}

/* New pages that SQLite has not written are sent too, so that the replica equals the cluster. */
int writer_commit(struct replica *r, uint32_t page_count)
{
    struct replica_writer *w = &r->writer;
    const uint64_t end_ns = mount_deadline_ns(r->mount, LINK_MS);
    struct commit c = {.replica = r};

    ASSERT(r->busy);
    ASSERT(page_count > 0);
    while (w->link_phase == WRITER_LINK_IN_USE)
        if (!mount_wait(r->mount, r, end_ns))
            return replica_fail(r, ERR_IO, "COMMIT has failed: the cluster does not answer");
    const bool was_abandoned = w->link_phase == WRITER_LINK_ABANDONED;
    link_phase_set(w, WRITER_LINK_IN_USE);
    if (was_abandoned)
        writer_release(r);
    buf_init(&c.numbers, UINT32_MAX);
    for (uint32_t frame = r->wal.committed + 1; frame <= r->wal.tail; frame++) {
        r->pages[r->wal.page_of[frame]].staged_frame = frame;
        (void)buf_append(&c.numbers, &r->wal.page_of[frame], 4);
    }
    int rc = pages_reserve(r, page_count);
    rc = rc ? rc : numbers_complete(&c.numbers, r->version.page_count, page_count);
    rc = rc ? rc : transaction_verify(r, &c.numbers);
    rc = rc ? rc : commit_measure(&c, page_count);
    buf_fini(&c.numbers);
    if (rc)
        writer_release(r);
    if (w->phase != WRITER_FREE) /* with exclusive locking, a program commits without a lock */
        phase_set(w, WRITER_FREE);
    link_phase_set(w, WRITER_LINK_IDLE);
    w->committed_ns = mount_now_ns(r->mount);
    return rc;
}
