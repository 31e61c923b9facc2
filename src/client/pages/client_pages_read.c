/* client_pages_read.c — takes snapshots, and fetches their pages into the cache.
 *
 * The cache has pages of one version only. A new snapshot removes those that have changed. */
#include "client_pages_int.h"

#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/wire/sqlite_file.h>

enum {
    READ_ATTEMPTS_MIN = 4, /* one address may be a load balancer */
};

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
    r->hold.until_ns = now_ns + 1;      /* so client_pages_lock_prepare keeps the hold id */
    r->contested_until_ns = now_ns + 1; /* the reservation goes before those that wait */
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

int client_pages_snapshot_replied(struct client_pages *r, uint64_t now_ns,
                                  const struct wire_pages_reply *reply)
{
    const bool unchanged = wire_pages_unchanged(&r->version, reply);
    /* The version of the reply replaces the base of a pending commit. */
    const bool base_differs = is_committing(r) && reply->version.sum != r->version.sum;

    const bool is_outdated =
        !unchanged || base_differs || !wire_version_same_database(&reply->version, &r->version);

    if (r->keeps_snapshot && is_outdated) {
        const char *loss = r->commit.loss.text;
        r->fresh_until_ns = 0;
        (void)err_set(&r->error, 0, "another client has written since this transaction began%s%s",
                      loss[0] ? "; " : "", loss);
        return client_pages_unlock(r, now_ns, ERR_ABORTED);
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

int client_pages_read_replied(struct client_pages *r, const struct wire_pages_reply *reply)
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
