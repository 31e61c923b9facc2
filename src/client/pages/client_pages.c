/* client_pages.c — creates the client, and prepares its requests. Each operation is one request of
 * rq/wire/pages.h, which is repeated at other nodes until it has a final response. */
#include "client_pages_int.h"

#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>

enum {
    BODY_KEEP_BYTES = 64 * 1024,
    PART_BYTES = 1000 * 1000, /* with one more page, it is below the default limit of nginx */
    PAGE_WORK_NS = MS_NS / 2, /* allowed for the replication of a page */
    SHORT_ATTEMPTS = 2,       /* at a follower of a frozen leader, and then at that leader */
    LONG_TIMEOUT_MS = 5000,   /* it leaves time for one more attempt */
    HOLD_ID_MS = 10 * 1000,   /* limits the use of a HOLD whose node has stopped unnoticed */
};

static void identity_draw(struct client_pages *r, uint64_t seed)
{
    r->lease_id = (uint32_t)prng_mix(seed, 1) | 1;
    r->hold.last = prng_mix(seed, 2) | 1;
}

struct client_pages *client_pages_create(const struct client_pages_config *config, uint64_t seed)
{
    struct client_pages *r = mem_zalloc(sizeof(*r));

    ASSERT(config->node_count > 0);
    ASSERT(config->cache_pages >= CLIENT_PAGES_CACHE_PAGES_MIN);
    if (!r)
        return NULL;
    r->config = *config;
    r->format = WIRE_PAGES_FORMAT_MAX;
    r->config.part_bytes = config->part_bytes ? config->part_bytes : PART_BYTES;
    identity_draw(r, seed);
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
    identity_draw(r, seed);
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

void client_pages_body_begin(struct client_pages *r, enum wire_pages_operation operation)
{
    r->operation = operation;
    r->is_call = false;
    buf_reset(&r->body, BODY_KEEP_BYTES);
    const struct wire_pages_request q = {.format = r->format,
                                         .operation = operation,
                                         .version = r->version,
                                         .transaction = r->transaction,
                                         .earlier_transaction = r->earlier_transaction,
                                         .lease_id = request_lease_id(r),
                                         .only_if_free = r->only_if_free,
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

/* These requests end a transaction or begin one, and a working node answers them at once. */
static bool may_be_cut_short(const struct client_pages *r)
{
    if (r->failures >= SHORT_ATTEMPTS || r->config.node_count == 1 ||
        r->config.timeout_ns < (uint64_t)LONG_TIMEOUT_MS * MS_NS)
        return false;
    if (r->operation == WIRE_PAGES_LOCK)
        return r->only_if_free;
    if (r->operation == WIRE_PAGES_SYNC) /* on a mount it precedes each transaction */
        return r->is_call;
    return r->operation == WIRE_PAGES_COMMIT || r->operation == WIRE_PAGES_UNLOCK;
}

int client_pages_attempt_prepare(struct client_pages *r)
{
    r->request = (struct client_pages_request){
        .path = wire_pages_writes(r->operation) ? "/db/pages/write" : "/db/pages/read",
        .body = buf_slice(&r->body),
        .other_node = r->node_has_failed,
        .any_node = !r->node_has_failed && takes_new_snapshot(r),
        .begins_write = r->operation == WIRE_PAGES_LOCK && !is_committing(r)};
    r->request.waits = r->request.begins_write && !r->only_if_free;
    r->request.may_be_cut_short = may_be_cut_short(r);
    if (r->operation == WIRE_PAGES_COMMIT)
        r->request.work_ns = (uint64_t)r->commit.changes.count * PAGE_WORK_NS;
    r->node_has_failed = false;
    return r->body.failed ? err_set(&r->error, ERR_NOMEM, "out of memory") : CLIENT_PAGES_PENDING;
}

int client_pages_attempt_convert(struct client_pages *r)
{
    struct buf refused = r->body;
    struct wire_pages_request q;

    if (wire_pages_request_get(buf_slice(&refused), &q) != 0)
        return err_set(&r->error, ERR_INVALID, "the request is not valid in any format");
    q.format = r->format;
    buf_init(&r->body, LIMIT_ENTRY_BYTES);
    wire_pages_request_put(&r->body, &q);
    (void)buf_append_slice(&r->body, q.list);
    buf_fini(&refused);
    return client_pages_attempt_prepare(r);
}

int client_pages_operation_begin(struct client_pages *r, uint64_t now_ns)
{
    r->began_ns = now_ns;
    r->failures = r->omissions = 0;
    r->has_synced_again = false;
    r->was_sent = false;
    r->attempts = (struct wire_attempts){.repetition = r->operation == WIRE_PAGES_COMMIT
                                                           ? WIRE_REPETITION_REPLAYS
                                                           : WIRE_REPETITION_HARMLESS};
    return client_pages_attempt_prepare(r);
}

const struct client_pages_request *client_pages_hold_request(const struct client_pages *r)
{
    return r->locked && !r->hold.body.failed ? &r->hold.request : NULL;
}

void client_pages_hold_prepare(struct client_pages *r)
{
    const struct wire_pages_request q = {.operation = WIRE_PAGES_HOLD,
                                         .version.database_id = r->version.database_id,
                                         .transaction = r->transaction | UINT32_MAX,
                                         .host_id = r->config.host_id};

    buf_reset(&r->hold.body, BODY_KEEP_BYTES);
    wire_pages_request_put(&r->hold.body, &q);
    r->hold.request =
        (struct client_pages_request){.path = r->request.path, .body = buf_slice(&r->hold.body)};
}

void client_pages_lock_prepare(struct client_pages *r, uint64_t now_ns,
                               uint64_t earlier_transaction)
{
    if (now_ns >= r->hold.until_ns) {
        r->hold.last += UINT64_C(1) << 32; /* see wire_pages_same_client */
        r->hold.until_ns = now_ns + (uint64_t)HOLD_ID_MS * MS_NS;
    }
    r->hold.last += 2;
    r->transaction = r->hold.last;
    r->earlier_transaction = earlier_transaction;
    r->only_if_free = !is_committing(r) && now_ns >= r->contested_until_ns;
    client_pages_body_begin(r, WIRE_PAGES_LOCK);
}

int client_pages_unlock(struct client_pages *r, uint64_t now_ns, int result)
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

void client_pages_reply_reset(struct client_pages *r)
{
    buf_reset(&r->reply_list, BODY_KEEP_BYTES);
    r->reply = (struct wire_pages_reply){.version = r->version};
}

int client_pages_reply_add(struct client_pages *r, const struct wire_pages_reply *reply)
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
    struct wire_pages_request sent = *q;

    ASSERT(!wire_pages_writes(q->operation));
    sent.format = r->format;
    r->operation = q->operation;
    r->is_call = true;
    buf_reset(&r->body, BODY_KEEP_BYTES);
    wire_pages_request_put(&r->body, &sent);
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
