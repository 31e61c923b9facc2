/* client_pages.c — the operations of rq/client_pages.h. Each is one request of rq/wire/pages.h, which is
 * repeated at other nodes until it has a final response.
 *
 * The cache has pages of one version only. A new snapshot removes those that have changed.
 *
 * A COMMIT succeeds if its version is current and its transaction has the writer. If that is lost, the
 * leader discards any parts, and this transaction number can never commit. The commit then starts
 * again with a new one:
 *
 *   ┌─► LOCK ─► PART ─► … ─► COMMIT
 *   └────────────┴─ conflict ──┘ */
#include "http_failure.h"

#include <rq/client_pages/changed_pages.h>
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <rq/wire/sqlite_file.h>

enum {
    MS_NS = 1000 * 1000,
    PAUSE_MS = 20, /* after all nodes have failed; it doubles with each such round */
    PAUSE_DOUBLINGS_MAX = 4,
    WANTED_MAX = 32,
    READ_ATTEMPTS_MIN = 4, /* one address may be a load balancer */
    BODY_KEEP_BYTES = 64 * 1024,
    PART_BYTES = 1000 * 1000, /* with one more page, it is below the default limit of nginx */
    PART_PAGES = 2048,
    PAGE_WORK_NS = MS_NS / 2, /* allowed for the replication of a page */
    COMMIT_LOCKS_MAX = 5,
    HOLD_ID_MS = 10 * 1000, /* limits the use of a HOLD whose node has stopped unnoticed */
};

struct client_pages {
    struct client_pages_config config;
    struct prng random;
    struct wire_version version;
    uint32_t lease_id; /* a node keeps the last snapshot for this number */
    uint32_t generation, replacements;
    bool short_digits;
    uint64_t fresh_until_ns;
    struct page_map cache;
    struct changed_pages changed;
    uint64_t transaction; /* not 0: it has the writer, or may get it */
    bool locked;          /* … it has got it, with this version */

    struct {
        uint64_t last;     /* the last number of a transaction */
        uint64_t until_ns; /* from then on, a transaction gets a new hold id */
        struct buf body;
        struct client_pages_request request;
    } hold;

    struct client_pages_commit {
        struct client_pages_changes changes; /* zeros: no commit is pending */
        uint32_t page_count;
        uint32_t part;  /* how many parts the leader has accepted */
        uint32_t next;  /* the position in `changes` at which the next part begins */
        uint32_t locks; /* how often this commit has asked for the writer */
    } commit;

    /* Read-ahead. */
    uint32_t wanted[WANTED_MAX], wanted_count; /* were in the cache until they changed */
    uint32_t run_end, run_length;              /* the last range of a sequential read */
    uint32_t last_fetched;                     /* the last page that was missing in the cache */
    bool scans; /* the sequential read has reached the largest run_length */

    /* The pending operation. */
    enum wire_pages_operation operation;
    struct client_pages_request request;
    struct buf body;
    uint64_t began_ns;
    uint32_t failures;            /* attempts that have failed */
    uint32_t omissions;           /* READ: replies without the needed page */
    bool has_synced_again;        /* SYNC: after WIRE_PAGES_VERSIONS_BEGUN */
    uint32_t needed_page;         /* READ; 0: it only reads ahead */
    uint64_t earlier_transaction; /* LOCK: the number of its last attempt; 0: none */
    bool keeps_snapshot;          /* LOCK: it fails if the snapshot is outdated */
    bool in_doubt;                /* an attempt may have reached a node */
    int unlock_result;            /* UNLOCK: the result of the operation that it ends */
    struct err_text error;

    bool is_call;         /* the operation is that of client_pages_call */
    bool has_replied;     /* any node, to any request */
    bool node_has_failed; /* in the last attempt, which may have been that of another operation */
    struct wire_pages_reply reply;
    struct buf reply_list;
};

struct client_pages *client_pages_create(const struct client_pages_config *config, uint64_t seed)
{
    struct client_pages *r = mem_zalloc(sizeof(*r));

    ASSERT(config->node_count > 0);
    ASSERT(config->cache_pages >= CLIENT_PAGES_CACHE_PAGES_MIN);
    if (!r)
        return NULL;
    r->config = *config;
    r->config.part_bytes = config->part_bytes ? config->part_bytes : PART_BYTES;
    prng_init(&r->random, seed);
    r->lease_id = (uint32_t)prng_mix(seed, 1) | 1;
    buf_init(&r->hold.body, BODY_KEEP_BYTES);
    buf_init(&r->body, LIMIT_ENTRY_BYTES);
    buf_init(&r->reply_list, LIMIT_ENTRY_BYTES);
    const bool has_cache = page_map_init(&r->cache, config->cache_pages);
    if (changed_pages_init(&r->changed) && has_cache)
        return r;
    client_pages_destroy(r);
    return NULL;
}

void client_pages_destroy(struct client_pages *r)
{
    if (!r)
        return;
    page_map_fini(&r->cache);
    changed_pages_fini(&r->changed);
    buf_fini(&r->hold.body);
    buf_fini(&r->body);
    buf_fini(&r->reply_list);
    mem_free(r);
}

void client_pages_forked(struct client_pages *r, uint64_t seed)
{
    prng_init(&r->random, seed);
    r->lease_id = (uint32_t)prng_mix(seed, 1) | 1;
    r->transaction = r->hold.until_ns = 0;
    r->locked = false;
}

void client_pages_timeout_set(struct client_pages *r, uint64_t timeout_ns)
{
    r->config.timeout_ns = timeout_ns;
}

const char *client_pages_error(const struct client_pages *r)
{
    return r->error.text;
}

uint32_t client_pages_count(const struct client_pages *r)
{
    return r->version.page_count;
}

uint32_t client_pages_generation(const struct client_pages *r)
{
    return r->generation;
}

uint32_t client_pages_replacements(const struct client_pages *r)
{
    return r->replacements;
}

bool client_pages_short_digits(const struct client_pages *r)
{
    return r->short_digits;
}

/* ---- requests -------------------------------------------------------------------------------- */

const struct client_pages_request *client_pages_request(const struct client_pages *r)
{
    return &r->request;
}

static bool is_committing(const struct client_pages *r)
{
    return r->commit.changes.get != NULL;
}

/* Returns the lease that the pending request names; 0: none. */
static uint32_t request_lease_id(const struct client_pages *r)
{
    if (r->locked) /* no other client can change the snapshot */
        return 0;
    /* A LOCK would release the lease, but this transaction reads on if its LOCK is refused. */
    if (r->operation == WIRE_PAGES_LOCK && r->keeps_snapshot)
        return 0;
    return r->lease_id;
}

/* Begins the body of a request. The caller appends the list of pages, if the operation has one. */
static void client_pages_body_begin(struct client_pages *r, enum wire_pages_operation operation)
{
    r->operation = operation;
    r->is_call = false;
    buf_reset(&r->body, BODY_KEEP_BYTES);
    const struct wire_pages_request q = {.operation = operation,
                                         .version = r->version,
                                         .transaction = r->transaction,
                                         .earlier_transaction = r->earlier_transaction,
                                         .lease_id = request_lease_id(r),
                                         .new_page_count = r->commit.page_count,
                                         .part = r->commit.part};
    wire_pages_request_put(&r->body, &q);
}

/* Returns true if the pending request needs nothing that the last node keeps for this client. */
static bool takes_new_snapshot(const struct client_pages *r)
{
    if (r->locked)
        return false;
    if (r->operation == WIRE_PAGES_LOCK)
        return !r->keeps_snapshot;
    return r->operation == WIRE_PAGES_SYNC || r->operation == WIRE_PAGES_WAIT;
}

/* Makes r->body the request that the caller sends next. Returns CLIENT_PAGES_PENDING or ERR_NOMEM. */
static int client_pages_attempt_prepare(struct client_pages *r)
{
    r->request = (struct client_pages_request){
        .path = wire_pages_writes(r->operation) ? "/db/pages/write" : "/db/pages/read",
        .body = buf_slice(&r->body),
        .other_node = r->node_has_failed,
        .any_node = !r->node_has_failed && takes_new_snapshot(r),
        .waits = r->operation == WIRE_PAGES_LOCK && !is_committing(r)};
    if (r->operation == WIRE_PAGES_COMMIT)
        r->request.work_ns = (uint64_t)r->commit.changes.count * PAGE_WORK_NS;
    r->node_has_failed = false;
    return r->body.failed ? err_set(&r->error, ERR_NOMEM, "out of memory") : CLIENT_PAGES_PENDING;
}

/* Begins the first attempt of the request in r->body. Returns CLIENT_PAGES_PENDING or ERR_NOMEM. */
static int client_pages_operation_begin(struct client_pages *r, uint64_t now_ns)
{
    r->began_ns = now_ns;
    r->failures = r->omissions = 0;
    r->has_synced_again = false;
    r->in_doubt = false;
    return client_pages_attempt_prepare(r);
}

const struct client_pages_request *client_pages_hold_request(const struct client_pages *r)
{
    return r->locked && !r->hold.body.failed ? &r->hold.request : NULL;
}

/* Prepares the HOLD for a transaction that has got the writer. The body is the same for all
 * transactions with one hold id, so an open HOLD is not sent again. */
static void client_pages_hold_prepare(struct client_pages *r)
{
    const struct wire_pages_request q = {.operation = WIRE_PAGES_HOLD,
                                         .version.cluster_id = r->version.cluster_id,
                                         .version.database_id = r->version.database_id,
                                         .transaction = r->transaction | UINT32_MAX};

    buf_reset(&r->hold.body, BODY_KEEP_BYTES);
    wire_pages_request_put(&r->hold.body, &q);
    r->hold.request =
        (struct client_pages_request){.path = r->request.path, .body = buf_slice(&r->hold.body)};
}

/* Prepares a LOCK with a new, odd number of a transaction. A repeated LOCK also needs a new number,
 * and unlocks the earlier one: a proxy may keep a request whose client has disconnected, and that
 * request must not get the writer. */
static void client_pages_lock_prepare(struct client_pages *r, uint64_t now_ns,
                                      uint64_t earlier_transaction)
{
    if (now_ns >= r->hold.until_ns) {
        r->hold.last = prng_u64(&r->random) | 1;
        r->hold.until_ns = now_ns + (uint64_t)HOLD_ID_MS * MS_NS;
    }
    r->hold.last += 2;
    r->transaction = r->hold.last;
    r->earlier_transaction = earlier_transaction;
    client_pages_body_begin(r, WIRE_PAGES_LOCK);
}

/* Frees the writer, and then ends the operation with this result. */
static int client_pages_unlock(struct client_pages *r, uint64_t now_ns, int result)
{
    if (r->transaction == 0)
        return result;
    client_pages_body_begin(r, WIRE_PAGES_UNLOCK);
    if (!r->locked) /* the node may have stopped */
        r->hold.until_ns = 0;
    r->transaction = 0;
    r->locked = false;
    r->unlock_result = result;
    return client_pages_operation_begin(r, now_ns) == CLIENT_PAGES_PENDING ? CLIENT_PAGES_PENDING
                                                                           : result;
}

/* ---- for a client that stores the pages itself ----------------------------------------------- */

const struct wire_version *client_pages_version(const struct client_pages *r)
{
    return &r->version;
}

void client_pages_version_set(struct client_pages *r, const struct wire_version *v)
{
    page_map_truncate(&r->cache, 0);
    r->version = *v;
    r->generation++;
    r->wanted_count = 0;
    r->fresh_until_ns = 0;
}

const struct wire_pages_reply *client_pages_reply(const struct client_pages *r)
{
    return &r->reply;
}

/* Empties the reply of client_pages_reply. */
static void client_pages_reply_reset(struct client_pages *r)
{
    buf_reset(&r->reply_list, BODY_KEEP_BYTES);
    r->reply = (struct wire_pages_reply){.version = r->version};
}

/* Adds a reply to that of client_pages_reply. client_pages_begin can need two requests, whose lists
 * of changed pages add up. Returns 0 or ERR_NOMEM. */
static int client_pages_reply_add(struct client_pages *r, const struct wire_pages_reply *reply)
{
    r->reply.flags |= reply->flags;
    r->reply.version = reply->version;
    r->reply.next_page = reply->next_page;
    if (r->reply.flags & WIRE_PAGES_ALL_CHANGED)
        buf_reset(&r->reply_list, BODY_KEEP_BYTES);
    else if (buf_append_slice(&r->reply_list, reply->list))
        return err_set(&r->error, ERR_NOMEM, "out of memory");
    r->reply.list = buf_slice(&r->reply_list);
    return 0;
}

int client_pages_call(struct client_pages *r, uint64_t now_ns, const struct wire_pages_request *q)
{
    ASSERT(!wire_pages_writes(q->operation));
    r->operation = q->operation;
    r->is_call = true;
    buf_reset(&r->body, BODY_KEEP_BYTES);
    wire_pages_request_put(&r->body, q);
    (void)buf_append_slice(&r->body, q->list);
    client_pages_reply_reset(r);
    return client_pages_operation_begin(r, now_ns);
}

/* ---- databases ------------------------------------------------------------------------------- */

/* Begins an HTTP request outside the page protocol. It is repeated by the rules for a SYNC. */
static int plain_begin(struct client_pages *r, uint64_t now_ns, const char *method,
                       const char *path)
{
    int rc =
        client_pages_call(r, now_ns, &(struct wire_pages_request){.operation = WIRE_PAGES_SYNC});

    r->request = (struct client_pages_request){
        .method = method, .path = path, .body = slice_str(""), .any_node = true};
    return rc;
}

int client_pages_database_create(struct client_pages *r, uint64_t now_ns)
{
    return plain_begin(r, now_ns, "PUT", "");
}

int client_pages_http_get(struct client_pages *r, uint64_t now_ns, const char *path)
{
    return plain_begin(r, now_ns, "GET", path);
}

/* ---- snapshots ------------------------------------------------------------------------------- */

int client_pages_begin(struct client_pages *r, uint64_t now_ns, bool for_writing)
{
    ASSERT(r->changed.memory.count == 0);
    ASSERT(r->transaction == 0);
    r->keeps_snapshot = r->scans = false;
    client_pages_reply_reset(r);
    r->commit = (struct client_pages_commit){.part = 0};
    if (for_writing)
        client_pages_lock_prepare(r, now_ns, 0);
    else if (now_ns < r->fresh_until_ns)
        return 0;
    else
        client_pages_body_begin(r, WIRE_PAGES_SYNC);
    return client_pages_operation_begin(r, now_ns);
}

int client_pages_lock(struct client_pages *r, uint64_t now_ns)
{
    if (r->locked)
        return 0;
    r->keeps_snapshot = true;
    client_pages_lock_prepare(r, now_ns, 0);
    return client_pages_operation_begin(r, now_ns);
}

int client_pages_lock_again(struct client_pages *r, uint64_t now_ns)
{
    r->hold.until_ns = now_ns + 1; /* so client_pages_lock_prepare keeps the hold id */
    return client_pages_lock(r, now_ns);
}

/* Removes the changed pages from the cache, and notes some of them for the next READ. */
static void cache_update(struct client_pages *r, const struct wire_pages_reply *reply)
{
    r->generation++;
    r->replacements += (reply->flags & WIRE_PAGES_ALL_CHANGED) != 0;
    r->wanted_count = 0;
    if (reply->flags & WIRE_PAGES_ALL_CHANGED)
        page_map_truncate(&r->cache, 0);
    else if (reply->version.page_count < r->version.page_count)
        page_map_truncate(&r->cache, reply->version.page_count);
    for (size_t at = 0; at < reply->list.len; at += 4) {
        const uint32_t number = get_u32(reply->list.data + at);
        if (page_map_remove(&r->cache, number) && r->wanted_count < WANTED_MAX)
            r->wanted[r->wanted_count++] = number;
    }
}

/* Handles the reply to a SYNC or LOCK: its version becomes the snapshot. */
static int client_pages_snapshot_replied(struct client_pages *r, uint64_t now_ns,
                                         const struct wire_pages_reply *reply)
{
    const bool unchanged = wire_pages_unchanged(&r->version, reply);
    /* The version of the reply replaces the base of a pending commit. */
    const bool base_differs = is_committing(r) && reply->version.sum != r->version.sum;

    const bool is_outdated =
        !unchanged || base_differs || !wire_version_same_database(&reply->version, &r->version);

    if (r->keeps_snapshot && is_outdated) {
        r->fresh_until_ns = 0;
        return client_pages_unlock(
            r, now_ns,
            err_set(&r->error, ERR_ABORTED,
                    "another client has written since this transaction began"));
    }
    if (!r->keeps_snapshot && client_pages_reply_add(r, reply))
        return ERR_NOMEM;
    if (!unchanged)
        cache_update(r, reply);
    r->short_digits = (reply->flags & WIRE_PAGES_SHORT_DIGITS) != 0;
    r->version = reply->version;
    r->fresh_until_ns = r->config.staleness_ns ? r->began_ns + r->config.staleness_ns : 0;
    r->locked = r->operation == WIRE_PAGES_LOCK;
    if (r->locked) {
        client_pages_hold_prepare(r);
        return 0;
    }
    if (!(reply->flags & WIRE_PAGES_VERSIONS_BEGUN) || r->has_synced_again)
        return 0;
    /* The node may lack former pages of this version, but it keeps those of a slightly later one. */
    r->has_synced_again = true;
    client_pages_body_begin(r, WIRE_PAGES_SYNC);
    int rc = client_pages_attempt_prepare(r);
    r->request.delay_ns = (uint64_t)PAUSE_MS * MS_NS;
    return rc;
}

/* ---- pages ----------------------------------------------------------------------------------- */

const uint8_t *client_pages_read(struct client_pages *r, uint32_t number)
{
    static const uint8_t zeros[WIRE_PAGE_BYTES];

    if (changed_pages_has(&r->changed, number))
        return changed_pages_get(&r->changed, number);
    if (number > r->version.page_count || number == FILE_LOCK_PAGE)
        return zeros;
    struct page_map_entry *p = page_map_find(&r->cache, number);
    if (p)
        page_map_touch(&r->cache, p);
    return p ? p->bytes : NULL;
}

/* Adds a page to the list of a READ, unless the page is cached or beyond the snapshot. */
static void read_list_add(struct client_pages *r, uint32_t number)
{
    uint8_t bytes[4];

    put_u32(bytes, number);
    if (number <= r->version.page_count && !page_map_find(&r->cache, number))
        (void)buf_append(&r->body, bytes, sizeof(bytes));
}

static uint32_t range_max(const struct client_pages *r)
{
    return r->cache.max / 4 < WIRE_PAGES_READ_MAX ? r->cache.max / 4 : WIRE_PAGES_READ_MAX;
}

/* Returns the first page of the range to read; it ends before run_end. 0: there is no scan. The
 * range doubles while a scan continues after the last one. A single page elsewhere, such as an
 * inner page of the b-tree, does not end the scan. */
static uint32_t range_next(struct client_pages *r, uint32_t number)
{
    const bool continues = number >= r->run_end && number - r->run_end <= r->run_length / 2;
    const bool begins = number > r->last_fetched && number - r->last_fetched <= 2;
    const uint32_t first = continues && r->run_end > 0 ? r->run_end : number;

    r->last_fetched = number;
    if (!continues && !begins)
        return 0;
    r->run_length = continues ? 2 * r->run_length : 4;
    r->run_length = r->run_length < range_max(r) ? r->run_length : range_max(r);
    r->run_end = first + r->run_length;
    return first;
}

int client_pages_fetch(struct client_pages *r, uint64_t now_ns, uint32_t number)
{
    const uint32_t first = range_next(r, number);
    uint32_t count = 1;

    if (changed_pages_has(&r->changed, number))
        return err_set(&r->error, ERR_IO, "cannot read the temporary file of the transaction");
    ASSERT(number >= 1);
    ASSERT(number <= r->version.page_count);
    r->needed_page = number;
    client_pages_body_begin(r, WIRE_PAGES_READ);
    read_list_add(r, number);
    if (first != 0) {
        count = r->run_length;
        r->scans = count == range_max(r);
        for (uint32_t i = first; i < r->run_end; i++)
            if (i != number)
                read_list_add(r, i);
    }
    for (; r->wanted_count > 0 && count < range_max(r); count++) {
        const uint32_t wanted = r->wanted[--r->wanted_count];
        if (wanted != number)
            read_list_add(r, wanted);
    }
    return client_pages_operation_begin(r, now_ns);
}

int client_pages_fetch_ahead(struct client_pages *r, uint64_t now_ns, uint32_t number)
{
    const bool is_in_last_range = r->run_end - number <= r->run_length;

    if (!r->scans || !is_in_last_range || r->run_end > r->version.page_count)
        return 0;
    r->needed_page = 0;
    client_pages_body_begin(r, WIRE_PAGES_READ);
    for (uint32_t i = 0; i < r->run_length; i++)
        read_list_add(r, r->run_end++);
    return client_pages_operation_begin(r, now_ns) == CLIENT_PAGES_PENDING ? CLIENT_PAGES_PENDING
                                                                           : 0;
}

/* Caches the pages of a READ. If the needed page is missing, the next node is asked. */
static int client_pages_read_replied(struct client_pages *r, const struct wire_pages_reply *reply)
{
    for (size_t at = 0; at < reply->list.len; at += 4 + WIRE_PAGE_BYTES) {
        const uint32_t number = get_u32(reply->list.data + at);
        if (number <= r->version.page_count &&
            !page_map_put(&r->cache, number, reply->list.data + at + 4))
            return err_set(&r->error, ERR_NOMEM, "out of memory");
    }
    if (r->needed_page == 0 || page_map_find(&r->cache, r->needed_page))
        return 0;
    r->omissions++;
    if (r->omissions < r->config.node_count || r->omissions < READ_ATTEMPTS_MIN) {
        r->request.other_node = true;
        r->request.delay_ns = 0;
        return CLIENT_PAGES_PENDING;
    }
    r->fresh_until_ns = 0;
    return err_set(&r->error, ERR_STALE,
                   "the snapshot of this transaction is too old: others have changed too much "
                   "since it began, or the database was replaced");
}

/* ---- commits --------------------------------------------------------------------------------- */

void client_pages_spill_set(struct client_pages *r, const struct client_pages_spill *spill)
{
    ASSERT(r->changed.memory.count == 0);
    ASSERT(!spill || (spill->memory_pages >= 2 && spill->memory_pages <= WIRE_PAGES_COMMIT_MAX));
    r->changed.spill = spill ? *spill : (struct client_pages_spill){0};
}

int client_pages_write(struct client_pages *r, uint32_t number, const uint8_t *bytes)
{
    return changed_pages_put(&r->changed, number, bytes, &r->error);
}

/* Asks for the writer, after which the commit starts with its first part. */
static int client_pages_commit_lock(struct client_pages *r, uint64_t now_ns)
{
    ASSERT(is_committing(r));
    r->commit.locks++;
    if (r->commit.locks > COMMIT_LOCKS_MAX)
        return ERR_ABORTED;
    r->commit.part = r->commit.next = 0;
    r->keeps_snapshot = true;
    r->locked = false;
    client_pages_lock_prepare(r, now_ns, r->transaction);
    return client_pages_operation_begin(r, now_ns);
}

/* Appends the next pages that differ, and counts them. */
static int part_fill(struct client_pages *r, uint32_t *count)
{
    struct client_pages_commit *c = &r->commit;

    while (c->next < c->changes.count && *count < PART_PAGES &&
           (*count == 0 || buf_len(&r->body) < r->config.part_bytes)) {
        struct client_pages_change change;
        int rc = c->changes.get(c->changes.ctx, c->next++, &change);
        if (rc)
            return err_set(&r->error, rc, "cannot read a changed page: %s", err_text_of(rc));
        const struct wire_page p = {.file = change.old ? WIRE_PAGE_FROM_BASE : WIRE_PAGE_FROM_ZEROS,
                                    .number = change.number,
                                    .crc = crc32c(0, change.now, WIRE_PAGE_BYTES)};
        *count += wire_delta_page(&r->body, &p, change.old, change.now);
    }
    return r->body.failed ? err_set(&r->error, ERR_NOMEM, "out of memory") : 0;
}

/* Sends the next pages as a PART, or as the COMMIT if they are the last ones. */
static int client_pages_part_send(struct client_pages *r, uint64_t now_ns)
{
    const struct client_pages_commit *c = &r->commit;
    uint32_t count = 0;

    ASSERT(is_committing(r));
    ASSERT(c->next <= c->changes.count);
    client_pages_body_begin(r, WIRE_PAGES_COMMIT);
    int rc = part_fill(r, &count);
    if (rc)
        return rc;
    const bool changes_nothing =
        count == 0 && c->part == 0 && c->page_count == r->version.page_count;
    if (changes_nothing) {
        r->generation++;
        return client_pages_end(r, now_ns);
    }
    if (!r->locked)
        return client_pages_commit_lock(r, now_ns);
    ASSERT(r->transaction != 0);
    if (c->next < c->changes.count) {
        r->operation = WIRE_PAGES_PART;
        r->body.data[WIRE_PAGES_OPERATION_AT] = WIRE_PAGES_PART;
    }
    return client_pages_operation_begin(r, now_ns);
}

static int commit_begin(struct client_pages *r, uint64_t now_ns, uint32_t page_count,
                        const struct client_pages_changes *changes)
{
    if (page_count == 0 || page_count > WIRE_PAGES_COUNT_MAX)
        return err_set(&r->error, ERR_NOSPC, "a database cannot have %u pages", page_count);
    r->commit = (struct client_pages_commit){.changes = *changes, .page_count = page_count};
    return client_pages_part_send(r, now_ns);
}

int client_pages_commit_changes(struct client_pages *r, uint64_t now_ns,
                                const struct wire_version *base, uint32_t page_count,
                                const struct client_pages_changes *changes)
{
    ASSERT(r->changed.memory.count == 0);
    page_map_truncate(&r->cache, 0);
    r->version = *base;
    r->fresh_until_ns = 0;
    return commit_begin(r, now_ns, page_count, changes);
}

static int own_change_get(void *ctx, uint32_t at, struct client_pages_change *out)
{
    struct client_pages *r = ctx;
    const uint32_t number = r->changed.numbers[at];
    const struct page_map_entry *old = page_map_find(&r->cache, number);

    *out =
        (struct client_pages_change){number, old ? old->bytes : NULL, client_pages_read(r, number)};
    return out->now ? 0 : ERR_IO;
}

int client_pages_commit(struct client_pages *r, uint64_t now_ns, uint32_t page_count)
{
    if (!r->locked)
        return err_set(&r->error, ERR_INVALID, "a transaction cannot continue after fork()");
    if (!changed_pages_list(&r->changed, page_count))
        return err_set(&r->error, ERR_NOMEM, "out of memory");
    return commit_begin(r, now_ns, page_count,
                        &(struct client_pages_changes){r->changed.count, own_change_get, r});
}

static void changes_forget(struct client_pages *r)
{
    changed_pages_reset(&r->changed);
    r->commit = (struct client_pages_commit){.part = 0};
}

/* After a successful COMMIT: the changed pages go into the cache, and become the new snapshot. */
static int client_pages_commit_replied(struct client_pages *r, const struct wire_pages_reply *reply)
{
    const uint32_t page_count = r->commit.page_count;

    if (page_count < r->version.page_count)
        page_map_truncate(&r->cache, page_count);
    for (uint32_t i = 0; i < r->changed.count; i++) {
        const struct page_map_entry *p = page_map_find(&r->changed.memory, r->changed.numbers[i]);
        if (p)
            (void)page_map_put(&r->cache, p->number, p->bytes);
        else
            (void)page_map_remove(&r->cache, r->changed.numbers[i]);
    }
    changes_forget(r);
    r->version.index = reply->version.index;
    r->version.sum = reply->version.sum;
    r->version.page_count = page_count;
    r->generation++;
    r->transaction = 0;
    r->locked = false;
    return 0;
}

int client_pages_end(struct client_pages *r, uint64_t now_ns)
{
    changes_forget(r);
    return client_pages_unlock(r, now_ns, 0);
}

/* ---- responses ------------------------------------------------------------------------------- */

static int outcome_unknown(struct client_pages *r)
{
    const struct err_text reason = r->error;

    return err_set(&r->error, ERR_TIMEOUT, "it is not known if the transaction has committed: %s",
                   reason.text);
}

bool client_pages_has_tried_all(const struct client_pages *r)
{
    return r->failures >= r->config.node_count;
}

/* Returns true if a client_pages_call has not tried each node yet. After a failed call a mount uses its
 * stored pages, and the failure of a single node must not cause that. */
static bool must_try_next(const struct client_pages *r)
{
    return r->is_call && r->failures + 1 < r->config.node_count;
}

/* Prepares an attempt at the next node, or ends the operation if its time is over. */
static int attempt_repeat(struct client_pages *r, uint64_t now_ns, bool was_sent)
{
    const bool is_late =
        !must_try_next(r) && now_ns - r->began_ns >= r->config.timeout_ns + r->request.work_ns;

    r->failures++;
    r->node_has_failed = true;
    /* If no node was ever reached, the URLs are probably wrong, and one round is enough. */
    const bool never_reached = r->version.page_count == 0 && !r->has_replied && !r->in_doubt;
    if (r->config.timeout_ns == 0 || is_late || (never_reached && client_pages_has_tried_all(r))) {
        if (r->operation == WIRE_PAGES_COMMIT && r->in_doubt)
            return outcome_unknown(r);
        return ERR_UNREACHABLE;
    }
    if (r->operation == WIRE_PAGES_LOCK && was_sent)
        client_pages_lock_prepare(r, now_ns, r->transaction);
    const int rc = client_pages_attempt_prepare(r);
    if (r->failures % r->config.node_count == 0) {
        uint32_t doublings = r->failures / r->config.node_count - 1;
        if (doublings > PAUSE_DOUBLINGS_MAX)
            doublings = PAUSE_DOUBLINGS_MAX;
        r->request.delay_ns = ((uint64_t)PAUSE_MS * MS_NS) << doublings;
    }
    return rc;
}

/* Returns the error of the operation if this result is a refusal; 0: another attempt may succeed. */
static int refusal_of(enum wire_pages_result result)
{
    switch (result) {
    case WIRE_PAGES_INVALID:
        return ERR_INVALID;
    case WIRE_PAGES_DENIED:
        return ERR_DENIED;
    case WIRE_PAGES_NO_SPACE:
        return ERR_NOSPC;
    case WIRE_PAGES_NO_DATABASE:
        return ERR_NO_DATABASE;
    case WIRE_PAGES_NOT_RESTORED:
        return ERR_NOT_RESTORED;
    case WIRE_PAGES_CONFLICT:
    case WIRE_PAGES_KEY_LOST:
        return ERR_ABORTED;
    case WIRE_PAGES_WRONG_SERVER:
        return ERR_PROTOCOL;
    case WIRE_PAGES_UNAVAILABLE:
    case WIRE_PAGES_WRITER_BUSY:
    case WIRE_PAGES_NOT_SENT:
    case WIRE_PAGES_NO_RESPONSE:
        return 0;
    case WIRE_PAGES_OK:
        break;
    }
    UNREACHABLE();
}

/* Ends the operation, or prepares its next attempt. Only a conflict shows that no earlier attempt of a
 * COMMIT has succeeded, so a COMMIT that is in doubt is repeated even after other refusals. */
static int failure_handle(struct client_pages *r, uint64_t now_ns, enum wire_pages_result result,
                          const char *text)
{
    const bool may_have_committed = r->operation == WIRE_PAGES_COMMIT && r->in_doubt;
    const bool was_sent = result != WIRE_PAGES_NOT_SENT;
    const int refusal = refusal_of(result);

    (void)err_set(&r->error, 0, "%s", text);
    r->node_has_failed = result == WIRE_PAGES_WRONG_SERVER; /* such as a proxy without its node */
    r->fresh_until_ns = 0;
    if (result == WIRE_PAGES_WRONG_SERVER && must_try_next(r))
        return attempt_repeat(r, now_ns, was_sent);
    /* A follower that is behind may lack the load that has made the database available. */
    if (result == WIRE_PAGES_NOT_RESTORED && r->failures + 1 < r->config.node_count)
        return attempt_repeat(r, now_ns, was_sent);
    if (result == WIRE_PAGES_KEY_LOST && may_have_committed)
        return outcome_unknown(r);
    if (refusal == ERR_ABORTED && wire_pages_has_changes(r->operation))
        return client_pages_commit_lock(r, now_ns);
    if (refusal && !may_have_committed)
        return refusal;
    r->in_doubt |= was_sent;
    if (result == WIRE_PAGES_WRITER_BUSY && !is_committing(r))
        r->began_ns = now_ns; /* the caller limits the wait for the writer */
    return attempt_repeat(r, now_ns, was_sent);
}

/* An UNLOCK without a response gets one more attempt. After that, a timeout frees the writer. */
static int unlock_failed(struct client_pages *r, enum wire_pages_result result)
{
    const bool has_response = result != WIRE_PAGES_NOT_SENT && result != WIRE_PAGES_NO_RESPONSE;

    if (has_response || ++r->failures > 1)
        return r->unlock_result;
    r->request.other_node = true;
    return CLIENT_PAGES_PENDING;
}

int client_pages_attempt_failed(struct client_pages *r, uint64_t now_ns,
                                enum wire_pages_result result, const char *text)
{
    const bool reads_ahead = r->operation == WIRE_PAGES_READ && r->needed_page == 0 && !r->is_call;

    ASSERT(result != WIRE_PAGES_OK);
    ASSERT(!r->request.method);
    /* The HOLD may be at the failed node, which must not free the writer of a later transaction. */
    r->hold.until_ns = 0;
    if (r->operation == WIRE_PAGES_UNLOCK)
        return unlock_failed(r, result);
    if (reads_ahead)
        return 0;
    return failure_handle(r, now_ns, result, text);
}

int client_pages_attempt_succeeded(struct client_pages *r, uint64_t now_ns,
                                   const struct wire_pages_reply *reply)
{
    ASSERT(!r->request.method);
    if (r->operation == WIRE_PAGES_UNLOCK)
        return r->unlock_result;
    r->has_replied = true;
    if (r->is_call)
        return client_pages_reply_add(r, reply);
    if (r->operation == WIRE_PAGES_READ)
        return client_pages_read_replied(r, reply);
    if (r->operation == WIRE_PAGES_COMMIT)
        return client_pages_commit_replied(r, reply);
    if (r->operation == WIRE_PAGES_PART) {
        r->commit.part++;
        return client_pages_part_send(r, now_ns);
    }
    const int rc = client_pages_snapshot_replied(r, now_ns, reply);
    if (rc == 0 && is_committing(r)) /* the commit has got the writer, and sends its first part */
        return client_pages_part_send(r, now_ns);
    return rc;
}

/* Handles the response to client_pages_database_create or client_pages_http_get. */
static int plain_replied(struct client_pages *r, uint64_t now_ns, int status, struct slice body)
{
    const struct client_pages_request sent = r->request;
    const bool creates = strcmp(sent.method, "PUT") == 0;
    const bool exists_already = creates && status == 409;
    struct err_text why;

    if (status / 100 == 2 || exists_already)
        return client_pages_reply_add(r, &(struct wire_pages_reply){.list = body});
    const enum wire_pages_result result = http_failure_classify(status, body, &why);
    if (creates && result == WIRE_PAGES_DENIED)
        return err_set(
            &r->error, ERR_DENIED,
            "the database does not exist, and creating it needs the permission `databases`");
    const int rc = failure_handle(r, now_ns, result, why.text);
    /* A further attempt was prepared as a SYNC; only its delay and its choice of a node apply. */
    r->request.method = sent.method;
    r->request.path = sent.path;
    r->request.body = sent.body;
    return rc;
}

int client_pages_replied(struct client_pages *r, uint64_t now_ns, int status, struct slice body)
{
    struct wire_pages_reply reply;
    struct err_text why;

    if (r->request.method)
        return plain_replied(r, now_ns, status, body);
    if (status == 200) {
        if (wire_pages_reply_get(body, r->operation, &reply) == 0)
            return client_pages_attempt_succeeded(r, now_ns, &reply);
        r->in_doubt = true; /* a node may have executed the request */
    }
    const enum wire_pages_result result = http_failure_classify(status, body, &why);
    return client_pages_attempt_failed(r, now_ns, result, why.text);
}
