/* wire_pages.c — encodes and validates the messages of librqlite. rq/wire/pages.h specifies the
 * format. */
#include "wire_int.h"

#include <rq/util/prng.h>
#include <rq/wire/pages.h>
#include <rq/wire/sqlite_file.h>

enum { FORMAT = 2 };

static void version_give(struct buf *out, const struct wire_version *v)
{
    wire_give_u64(out, v->cluster);
    wire_give_u64(out, v->index);
    wire_give_u64(out, v->sum);
    wire_give_u32(out, v->page_count);
}

static void version_take(struct wire_reader *r, struct wire_version *v)
{
    v->cluster = wire_take_u64(r);
    v->index = wire_take_u64(r);
    v->sum = wire_take_u64(r);
    v->page_count = wire_take_u32(r);
    r->bad |= v->index > INT64_MAX || v->page_count > WIRE_PAGES_COUNT_MAX;
}

/* Checks a list of elements that begin with the number of a page. */
static bool list_is_valid(struct slice list, size_t element_bytes, size_t count_max)
{
    if (list.len % element_bytes != 0 || list.len / element_bytes > count_max)
        return false;
    for (size_t at = 0; at < list.len; at += element_bytes)
        if (get_u32(list.data + at) == 0)
            return false;
    return true;
}

static bool commit_is_valid(const struct wire_pages_request *q)
{
    struct slice rest = q->list;
    uint32_t last = 0, count = 0;

    for (struct wire_page p; wire_delta_next_page(&rest, &p); last = p.number)
        if (p.number <= last || p.number > q->page_count || p.file > WIRE_PAGE_FROM_ZEROS ||
            p.neighbor_count > 0 || ++count > WIRE_PAGES_COMMIT_MAX)
            return false;
    return rest.len == 0 && q->page_count > 0 && q->page_count <= WIRE_PAGES_COUNT_MAX;
}

void wire_pages_request_put(struct buf *out, const struct wire_pages_request *q)
{
    wire_give_u8(out, FORMAT);
    wire_give_u8(out, (uint8_t)q->operation);
    version_give(out, &q->version);
    wire_give_u64(out, q->transaction);
    wire_give_u32(out, q->page_count);
    if (wire_pages_has_changes(q->operation))
        wire_give_u32(out, q->part);
}

NOINLINE int wire_pages_request_get(struct slice bytes, struct wire_pages_request *q)
{
    struct wire_reader r = wire_reader_of(bytes);

    if (wire_take_u8(&r) != FORMAT)
        return ERR_VERSION;
    const uint8_t operation = wire_take_u8(&r);
    version_take(&r, &q->version);
    q->transaction = wire_take_u64(&r);
    q->page_count = wire_take_u32(&r);
    q->part = wire_pages_has_changes(operation) ? wire_take_u32(&r) : 0;
    q->list = wire_take_slice(&r, r.left);
    q->operation = (enum wire_pages_operation)operation;
    if (operation == WIRE_PAGES_WAIT || operation == WIRE_PAGES_COMPARE)
        return r.bad || q->list.len > 0 ? ERR_PROTOCOL : 0;
    if (r.bad || operation < WIRE_PAGES_SYNC || operation > WIRE_PAGES_HOLD ||
        (operation >= WIRE_PAGES_LOCK && q->transaction == 0))
        return ERR_PROTOCOL;
    if (operation == WIRE_PAGES_LOCK && q->list.len == 8)
        return get_u64(q->list.data) != 0 ? 0 : ERR_PROTOCOL;
    const bool valid =
        wire_pages_has_changes(q->operation)
            ? commit_is_valid(q)
            : list_is_valid(q->list, 4, operation == WIRE_PAGES_READ ? WIRE_PAGES_READ_MAX : 0);
    return valid ? 0 : ERR_PROTOCOL;
}

void wire_pages_reply_put(struct buf *out, const struct wire_pages_reply *r)
{
    wire_give_u8(out, FORMAT);
    wire_give_u8(out, r->flags);
    version_give(out, &r->version);
}

static bool digests_are_valid(const struct wire_pages_reply *r)
{
    enum { ELEMENT_BYTES = 4 + WIRE_PAGE_DIGEST_BYTES };
    uint32_t last = 0;

    if (!list_is_valid(r->list, ELEMENT_BYTES, WIRE_PAGES_COMPARE_MAX))
        return false;
    for (size_t at = 0; at < r->list.len; at += ELEMENT_BYTES) {
        const uint32_t number = get_u32(r->list.data + at);
        if (number <= last || number == FILE_LOCK_PAGE)
            return false;
        last = number;
    }
    return r->version.page_count == 0 || r->version.page_count > last;
}

int wire_pages_reply_get(struct slice bytes, enum wire_pages_operation operation,
                         struct wire_pages_reply *reply)
{
    struct wire_reader r = wire_reader_of(bytes);
    const bool syncs = operation == WIRE_PAGES_SYNC || operation == WIRE_PAGES_LOCK ||
                       operation == WIRE_PAGES_WAIT;

    if (wire_take_u8(&r) != FORMAT)
        return ERR_VERSION;
    reply->flags = wire_take_flags(&r, WIRE_PAGES_ALL_CHANGED | WIRE_PAGES_VERSIONS_BEGUN |
                                           WIRE_PAGES_SHORT_DIGITS);
    version_take(&r, &reply->version);
    reply->list = wire_take_slice(&r, r.left);
    if (r.bad || (syncs && reply->version.page_count == 0))
        return ERR_PROTOCOL;
    if (operation == WIRE_PAGES_COMPARE)
        return digests_are_valid(reply) ? 0 : ERR_PROTOCOL;
    const bool valid = operation == WIRE_PAGES_READ
                           ? list_is_valid(reply->list, 4 + WIRE_PAGE_BYTES, WIRE_PAGES_READ_MAX)
                           : list_is_valid(reply->list, 4, syncs ? WIRE_PAGES_CHANGED_MAX : 0);
    return valid ? 0 : ERR_PROTOCOL;
}

/* A node that has restarted does not know the changes, but the checksum shows if there are none. */
bool wire_pages_unchanged(const struct wire_version *known, const struct wire_pages_reply *r)
{
    if (r->version.page_count != known->page_count)
        return false;
    return r->flags & WIRE_PAGES_ALL_CHANGED ? r->version.sum == known->sum : r->list.len == 0;
}

uint64_t wire_page_share(uint32_t number, uint32_t crc)
{
    return number == FILE_LOCK_PAGE ? 0 : prng_mix(number, crc);
}

enum wire_step wire_pages_step(enum wire_pages_operation operation)
{
    static const enum wire_step steps[] = {[WIRE_PAGES_LOCK] = WIRE_STEP_BEGIN,
                                           [WIRE_PAGES_UNLOCK] = WIRE_STEP_ROLLBACK,
                                           [WIRE_PAGES_COMMIT] = WIRE_STEP_COMMIT,
                                           [WIRE_PAGES_PART] = WIRE_STEP_CONTINUE};

    return operation <= WIRE_PAGES_PART ? steps[operation] : WIRE_STEP_NONE;
}

int wire_pages_status(int rc)
{
    switch (rc) {
    case ERR_SQL:
    case ERR_PROTOCOL:
    case ERR_VERSION:
        return 400;
    case ERR_DENIED:
        return 401;
    case ERR_NO_DATABASE:
        return 404;
    case ERR_ABORTED:
        return 409;
    case ERR_NOT_FOUND:
        return 410;
    case ERR_BUSY:
        return 423;
    case ERR_NOSPC:
    case ERR_TOO_BIG:
        return 507;
    default:
        return 503;
    }
}
