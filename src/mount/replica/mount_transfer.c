/* mount_transfer.c — brings a replica to a version of the cluster. Programs see nothing of it until
 * all pages together have the checksum of that version.
 *
 *   which pages? ─► READ them ─► all there? ─► commit frame
 *        ▲                          │ no
 *        └────────── SYNC ◄─────────┘
 *
 * The reply to a SYNC names the changed pages, or else digests are compared. A node omits a page
 * that has changed again long ago; the next round gets it. A replica that is not complete has no
 * readers, so its pages go directly to the main file. */
#include "mount_int.h"

#include <rq/env_progress.h>
#include <rq/util/crc.h>

enum { ROUNDS_MAX = 32, PROGRESS_MS = 5000, WAIT_MS = 1000 };

struct transfer {
    struct replica *replica;
    const struct replica_link *link;
    const uint64_t *end_ns;       /* NULL: no limit */
    struct wire_version from, to; /* of this round */
    struct buf staged;            /* numbers of the pages that have a staged_crc */
    uint64_t progress_ns;         /* the start, or the last log line */
    uint32_t received;            /* pages */
    bool blocks_program;          /* it runs on the thread of a lock */
    bool has_waited;              /* continues() has been called */
    bool has_compared;            /* a round has compared digests */
    bool lacks_pages;             /* the node has omitted pages in this round */
    uint8_t first[PAGE];          /* it is written last, as the commit frame */
};

/* ---- requests -------------------------------------------------------------------------------- */

int link_open(struct replica *r, struct replica_link *l)
{
    const struct mount_host *host = &r->mount->config.host;

    mount_leave(r->mount);
    l->link = host->link_create(host->ctx, r->name, &l->remote);
    mount_enter(r->mount);
    return l->link ? 0 : ERR_NOMEM;
}

void link_close(struct replica *r, struct replica_link *l)
{
    mount_leave(r->mount);
    if (l->link)
        r->mount->config.host.link_destroy(l->link);
    mount_enter(r->mount);
}

bool replica_is_needed(const struct replica *r)
{
    const struct mount *m = r->mount;

    if (r->phase == REPLICA_CLOSING || m->phase == MOUNT_ENDING)
        return false;
    if (r->users > 0)
        return true;
    return !r->refusal && mount_now_ns(m) - r->used_ns < m->config.idle_ns;
}

static bool continues(void *argument)
{
    struct transfer *t = argument;
    const struct mount *m = t->replica->mount;

    mount_enter(m);
    t->replica->writer.is_contested |= client_pages_request(t->link->remote)->waits;
    /* A stored replica can be very old, so it is used only if no node answers. */
    const bool tries_more =
        t->replica->phase == REPLICA_OPENING && !client_pages_has_tried_all(t->link->remote);
    const bool result =
        replica_is_needed(t->replica) && (tries_more || !t->end_ns || mount_now_ns(m) < *t->end_ns);
    const bool yields_writer =
        t->link == &t->replica->writer.link && t->replica->writer.is_contested;
    /* The first call comes as soon as the request is sent, and asking for the caller is slow. */
    const bool gives_up = t->blocks_program && (yields_writer || mount_is_stopping(m) ||
                                                (t->has_waited && mount_caller_is_killed(m)));
    t->has_waited = true;
    mount_leave(m);
    return result && !gives_up;
}

static int call(struct transfer *t, const struct wire_pages_request *q)
{
    struct replica *r = t->replica;
    struct client_pages *remote = t->link->remote;
    const uint64_t now_ns = mount_now_ns(r->mount);
    const bool locks = q->operation == WIRE_PAGES_LOCK;

    if (!replica_is_needed(r))
        return ERR_CANCELED;
    mount_leave(r->mount);
    if (locks)
        client_pages_version_set(remote, &q->version);
    int rc =
        locks ? client_pages_begin(remote, now_ns, true) : client_pages_call(remote, now_ns, q);
    const bool queues = client_pages_request(remote)->waits;
    rc = r->mount->config.host.link_run(t->link->link, rc, continues, t);
    mount_enter(r->mount);
    r->writer.is_contested |= queues;
    /* The drop of a database that no program has open is no failure. */
    if (rc && rc != ERR_BUSY && (rc != ERR_NO_DATABASE || r->users > 0))
        (void)replica_fail(r, rc, "%s: %s",
                           locks ? "programs cannot write" : "the replica is not updated",
                           client_pages_error(remote));
    return rc;
}

/* ---- one round ------------------------------------------------------------------------------- */

static int page_note(struct transfer *t, uint32_t number, const uint8_t *page)
{
    t->replica->pages[number].staged_crc = crc32c(0, page, PAGE);
    return buf_append(&t->staged, &number, sizeof(number));
}

static int page_receive(struct transfer *t, uint32_t number, const uint8_t *page)
{
    if (number > t->to.page_count)
        return ERR_PROTOCOL;
    t->received++;
    t->replica->writer.is_contested = true;
    int rc = 0;
    if (number == 1)
        memcpy(t->first, page, PAGE);
    else
        rc = page_stage(t->replica, number, page, 0);
    return rc ? rc : page_note(t, number, page);
}

static int pages_fetch(struct transfer *t, const struct buf *numbers)
{
    int rc = numbers->failed;

    for (size_t at = 0; rc == 0 && at < buf_len(numbers) / 4;) {
        uint8_t list[4 * WIRE_PAGES_READ_MAX];
        size_t count = 0;
        for (; count < WIRE_PAGES_READ_MAX && at + count < buf_len(numbers) / 4; count++)
            put_u32(list + 4 * count, numbers_at(numbers, at + count));
        rc = call(t, &(struct wire_pages_request){.operation = WIRE_PAGES_READ,
                                                  .version = t->to,
                                                  .list = slice_of(list, 4 * count)});
        const struct slice got = rc ? slice_str("") : client_pages_reply(t->link->remote)->list;
        for (size_t i = 0; rc == 0 && i < got.len; i += 4 + PAGE)
            rc = page_receive(t, get_u32(got.data + i), got.data + i + 4);
        /* A reply also ends at the node's limit for responses. The pages after its last one
 * are requested again. */
        while (got.len > 0 && count > 1 &&
               numbers_at(numbers, at + count - 1) > get_u32(got.data + got.len - 4 - PAGE))
            count--;
        if (got.len < count * (4 + PAGE))
            t->lacks_pages = true;
        at += count;
    }
    return rc;
}

/* Adds the page to `wanted` unless the replica has it. */
static int page_compare(struct transfer *t, uint32_t number, const uint8_t *digest,
                        struct buf *wanted)
{
    struct replica *r = t->replica;
    uint8_t page[PAGE], own[WIRE_PAGE_DIGEST_BYTES];

    if (number > t->to.page_count)
        return ERR_PROTOCOL;
    const uint32_t stored_count = r->is_complete ? r->version.page_count : r->cache.page_count;
    if (number > stored_count && !r->pages[number].staged_frame)
        return buf_append(wanted, &number, sizeof(number));
    int rc = page_read(r, number, true, page);
    if (rc)
        return rc == ERR_CORRUPT ? buf_append(wanted, &number, sizeof(number)) : rc;
    if (number == 1) /* the stored header is the one for programs */
        memcpy(page, t->first, FILE_HEADER_BYTES);
    mount_leave(r->mount);
    wire_page_digest(page, own);
    mount_enter(r->mount);
    if (memcmp(own, digest, sizeof(own)) != 0 || (number == 1 && memcmp(page, t->first, PAGE) != 0))
        return buf_append(wanted, &number, sizeof(number));
    return page_note(t, number, page);
}

static void progress_log(struct transfer *t, uint32_t number)
{
    const struct mount *m = t->replica->mount;

    if (!env_progress_is_due(m->config.env, &t->progress_ns, PROGRESS_MS))
        return;
    env_log(m->config.env, "mount", "%s: updating the replica: %u of %u MB", t->replica->name,
            number / 256, t->to.page_count / 256);
}

static int pages_compare(struct transfer *t, struct buf *wanted)
{
    const bool follows =
        wire_version_same_database(&t->from, &t->to) && t->from.index <= t->to.index;
    struct wire_pages_request q = {.operation = WIRE_PAGES_COMPARE,
                                   .version = t->to,
                                   .since_index = follows ? t->from.index : 0,
                                   .first_page = 1};
    int rc = 0;

    t->has_compared = true;
    while (rc == 0 && q.first_page > 0) {
        progress_log(t, q.first_page);
        if ((rc = call(t, &q)))
            return rc;
        const struct wire_pages_reply *reply = client_pages_reply(t->link->remote);
        if (reply->next_page > 0 && reply->next_page <= q.first_page)
            return ERR_PROTOCOL;
        q.first_page = reply->next_page;
        buf_truncate(wanted, 0);
        for (size_t at = 0; rc == 0 && at < reply->list.len; at += 4 + WIRE_PAGE_DIGEST_BYTES)
            rc = page_compare(t, get_u32(reply->list.data + at), reply->list.data + at + 4, wanted);
        rc = rc ? rc : pages_fetch(t, wanted);
    }
    return rc;
}

/* Stages the pages that differ between t->from and the cluster's version. The link must have the
 * reply to a request with the version t->from. */
static int round_run(struct transfer *t)
{
    const struct wire_pages_reply *reply = client_pages_reply(t->link->remote);
    struct buf wanted;

    t->to = reply->version;
    t->lacks_pages = false;
    buf_init(&wanted, UINT32_MAX);
    for (size_t at = 0; at < reply->list.len; at += 4)
        (void)buf_append(&wanted, &(uint32_t){get_u32(reply->list.data + at)}, 4);
    int rc = pages_reserve(t->replica, t->to.page_count);
    if (reply->flags & WIRE_PAGES_ALL_CHANGED) {
        rc = rc ? rc : pages_compare(t, &wanted);
    } else {
        rc = rc ? rc : numbers_complete(&wanted, t->from.page_count, t->to.page_count);
        rc = rc ? rc : pages_fetch(t, &wanted);
    }
    buf_fini(&wanted);
    return rc ? rc : numbers_complete(&t->staged, t->to.page_count, t->to.page_count);
}

/* ---- the whole transfer ---------------------------------------------------------------------- */

static int transfer_commit(struct transfer *t)
{
    struct replica *r = t->replica;
    /* A loaded database can have the same schema cookie, and SQLite would keep the former schema. */
    const bool reparses = t->has_compared && r->phase == REPLICA_OPEN;

    if (t->received > 0 || t->to.page_count != r->version.page_count) {
        int rc = header_stage(r, t->first, t->to.page_count, reparses);
        if (rc)
            return rc;
    }
    if (t->has_compared)
        env_log(r->mount->config.env, "mount", "%s: copied %u of %u pages", r->name, t->received,
                t->to.page_count);
    memcpy(r->first, t->first, PAGE);
    staged_accept(r, &t->staged, &t->to);
    r->is_complete = true;
    return 0;
}

static int transfer_run(struct transfer *t)
{
    struct replica *r = t->replica;

    memcpy(t->first, r->first, PAGE);
    t->progress_ns = mount_now_ns(r->mount);
    for (int round = 0; round < ROUNDS_MAX; round++) {
        int rc = round_run(t);
        if (rc)
            return rc;
        if (!t->lacks_pages && staged_sum(r, &t->staged, t->to.page_count) == t->to.sum)
            return transfer_commit(t);
        /* After a wrong checksum, the empty version makes the next round compare all pages. */
        t->from = t->lacks_pages ? t->to : (struct wire_version){0};
        if ((rc = call(t, &(struct wire_pages_request){.operation = WIRE_PAGES_SYNC,
                                                       .version = t->from})))
            return rc;
    }
    return replica_fail(r, ERR_STALE, "the database changes faster than it can be copied");
}

static bool version_equal(const struct wire_version *a, const struct wire_version *b)
{
    return wire_version_same_database(a, b) && a->index == b->index && a->sum == b->sum &&
           a->page_count == b->page_count;
}

/* Returns true if the replica has that version or a later one. before: its version at the request. */
static bool replica_has(const struct replica *r, const struct wire_version *before,
                        const struct wire_version *v)
{
    if (version_equal(&r->version, v))
        return true;
    const bool has_changed = !version_equal(&r->version, before);
    return has_changed && wire_version_same_database(&r->version, v) && r->version.index > v->index;
}

int replica_lock_alone(struct replica *r, uint64_t end_ns)
{
    const struct wire_pages_request q = {.operation = WIRE_PAGES_LOCK, .version = r->version};
    struct transfer t = {
        .replica = r, .link = &r->writer.link, .end_ns = &end_ns, .blocks_program = true};
    const uint64_t sent_ns = mount_now_ns(r->mount);
    const int rc = call(&t, &q);

    if (rc == 0 && version_equal(&r->version, &client_pages_reply(t.link->remote)->version))
        replica_confirm(r, sent_ns);
    return rc;
}

/* Publishes what it can, and returns true if a transfer may append frames now. */
static bool may_stage(struct replica *r, bool repairs)
{
    replica_settle(r);
    if (r->busy || program_may_write(r))
        return false;
    if (r->phase == REPLICA_OPENING || replica_is_published(r))
        return true;
    /* A damaged frame cannot be published until it is replaced, so a repair does not wait. */
    const bool programs_read_frames = r->cache.has_frames && r->held & LOCK_FILE;
    return repairs && !programs_read_frames;
}

/* Returns for how long a node may delay its reply to a WAIT. Each reply confirms that the replica is
 * current, so several must arrive within the limit of staleness. */
static uint32_t wait_limit_ms(const struct mount *m)
{
    const uint64_t quarter_ms = m->config.staleness_ns / 4 / ENV_MS_NS;

    if (quarter_ms == 0 || quarter_ms > WAIT_MS)
        return WAIT_MS;
    return (uint32_t)quarter_ms;
}

int replica_update(struct replica *r, const struct replica_link *l,
                   enum wire_pages_operation operation, const uint64_t *end_ns)
{
    const struct wire_version before = r->version, none = {0};
    const bool repairs = r->is_suspect;
    struct transfer t = {.replica = r,
                         .link = l,
                         .end_ns = end_ns,
                         .from = repairs ? none : before,
                         .blocks_program = l == &r->readers.link};
    const uint64_t sent_ns = mount_now_ns(r->mount);
    const uint32_t wait_ms = operation == WIRE_PAGES_WAIT ? wait_limit_ms(r->mount) : 0;
    int rc = call(&t, &(struct wire_pages_request){
                          .operation = operation, .version = t.from, .wait_ms = wait_ms});

    if (rc)
        return rc;
    const struct wire_version v = client_pages_reply(l->remote)->version;
    const uint64_t limit_ns = mount_deadline_ns(r->mount, WAIT_MS);
    while ((repairs || !replica_has(r, &before, &v)) && !may_stage(r, repairs))
        if (!mount_wait(r->mount, r, limit_ns))
            return ERR_BUSY;
    if (!wire_version_same_database(&r->version, &before) ||
        (repairs && !version_equal(&r->version, &before)))
        return ERR_BUSY; /* the other thread may have a later reply */
    /* The reply lists the pages of a commit of this mount too. Fetching them would lock out its
     * programs, as the pages of another client do. The next request lists only the rest. */
    const bool only_follows = l != &r->writer.link;
    if (only_follows && !version_equal(&r->version, &before) && !replica_has(r, &before, &v))
        return ERR_BUSY;
    if (repairs || !replica_has(r, &before, &v)) {
        ASSERT(!r->busy);
        ASSERT(!program_may_write(r));
        r->busy = true;
        t.end_ns = NULL;
        buf_init(&t.staged, UINT32_MAX);
        rc = transfer_run(&t);
        if (repairs && rc == 0)
            r->is_suspect = false;
        r->discarded_pages = rc == ERR_NOSPC ? t.received : 0;
        r->fits_in_place = t.to.page_count < r->version.page_count + t.received;
        buf_fini(&t.staged);
        staged_discard(r);
        replica_busy_end(r);
    }
    if (repairs && rc == 0) /* it replaces damaged pages of the main file */
        replica_checkpoint(r);
    replica_settle(r);
    replica_confirm(r, rc ? 0 : sent_ns);
    return rc;
}

int replica_overwrite(struct replica *r, const struct replica_link *l)
{
    struct transfer t = {.replica = r, .link = l};

    ASSERT(r->busy);
    ASSERT(r->wal.tail == 0);
    int rc = call(&t, &(struct wire_pages_request){.operation = WIRE_PAGES_SYNC});
    if (rc)
        return rc;
    buf_init(&t.staged, UINT32_MAX);
    rc = transfer_run(&t);
    buf_fini(&t.staged);
    r->discarded_pages = rc == ERR_NOSPC ? t.received : 0;
    return rc;
}
