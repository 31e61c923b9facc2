/* wire_pages.c — encodes and validates the messages of librqlite. rq/wire/pages.h specifies the
 * format. */
#include "wire_int.h"

#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/prng.h>
#include <rq/wire/pages.h>
#include <rq/wire/sqlite_file.h>

/* The newest format that each cluster version allows. */
static const uint8_t newest_formats[] = {[1] = 3};

struct version_range wire_pages_formats(unsigned cluster_version)
{
    const size_t row = clamp_u64(cluster_version, 1, sizeof(newest_formats) - 1);

    return (struct version_range){.min = WIRE_PAGES_FORMAT_MIN, .max = newest_formats[row]};
}

static bool format_is_known(uint8_t format)
{
    return format >= WIRE_PAGES_FORMAT_MIN && format <= WIRE_PAGES_FORMAT_MAX;
}

static void format_give(struct buf *out, uint8_t format)
{
    wire_give_u8(out, format ? format : WIRE_PAGES_FORMAT_MIN);
}

static void version_give(struct buf *out, const struct wire_version *v)
{
    wire_give_u64(out, v->cluster_id);
    wire_give_u64(out, v->database_id);
    wire_give_u64(out, v->index);
    wire_give_u64(out, v->sum);
    wire_give_u32(out, v->page_count);
}

static void version_take(struct wire_reader *r, struct wire_version *v)
{
    v->cluster_id = wire_take_u64(r);
    v->database_id = wire_take_u64(r);
    v->index = wire_take_u64(r);
    v->sum = wire_take_u64(r);
    v->page_count = wire_take_u32(r);
    r->bad |= v->index > INT64_MAX || v->page_count > WIRE_PAGES_COUNT_MAX;
}

static bool flag_take(struct wire_reader *r)
{
    const uint8_t byte = wire_take_u8(r);

    r->bad |= byte > 1;
    return byte == 1;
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
        if (p.number <= last || p.number > q->new_page_count || p.file > WIRE_PAGE_FROM_ZEROS ||
            p.neighbor_count > 0 || ++count > WIRE_PAGES_COMMIT_MAX)
            return false;
    return rest.len == 0 && q->new_page_count > 0 && q->new_page_count <= WIRE_PAGES_COUNT_MAX;
}

void wire_pages_request_put(struct buf *out, const struct wire_pages_request *q)
{
    struct wire_version version = q->version;

    if (q->operation == WIRE_PAGES_HOLD)
        version.sum = q->host_id;
    format_give(out, q->format);
    wire_give_u8(out, (uint8_t)q->operation);
    version_give(out, &version);
    switch (q->operation) {
    case WIRE_PAGES_SYNC:
    case WIRE_PAGES_READ:
        wire_give_u32(out, q->lease_id);
        break;
    case WIRE_PAGES_WAIT:
        wire_give_u32(out, q->wait_ms);
        break;
    case WIRE_PAGES_COMPARE:
        wire_give_u64(out, q->since_index);
        wire_give_u32(out, q->first_page);
        break;
    case WIRE_PAGES_LOCK:
        wire_give_u64(out, q->transaction);
        wire_give_u32(out, q->lease_id);
        wire_give_u64(out, q->earlier_transaction);
        wire_give_u8(out, q->only_if_free);
        break;
    case WIRE_PAGES_COMMIT:
    case WIRE_PAGES_PART:
        wire_give_u64(out, q->transaction);
        wire_give_u32(out, q->new_page_count);
        wire_give_u32(out, q->part);
        break;
    case WIRE_PAGES_UNLOCK:
    case WIRE_PAGES_HOLD:
    case WIRE_PAGES_RESERVE:
        wire_give_u64(out, q->transaction);
        break;
    }
}

/* Reads the fields of q->operation. Returns false if there is no such operation. */
static bool request_fields_take(struct wire_reader *r, struct wire_pages_request *q)
{
    switch (q->operation) {
    case WIRE_PAGES_SYNC:
    case WIRE_PAGES_READ:
        q->lease_id = wire_take_u32(r);
        return true;
    case WIRE_PAGES_WAIT:
        q->wait_ms = wire_take_u32(r);
        return true;
    case WIRE_PAGES_COMPARE:
        q->since_index = wire_take_u64(r);
        q->first_page = wire_take_u32(r);
        return true;
    case WIRE_PAGES_LOCK:
        q->transaction = wire_take_u64(r);
        q->lease_id = wire_take_u32(r);
        q->earlier_transaction = wire_take_u64(r);
        q->only_if_free = flag_take(r);
        return true;
    case WIRE_PAGES_COMMIT:
    case WIRE_PAGES_PART:
        q->transaction = wire_take_u64(r);
        q->new_page_count = wire_take_u32(r);
        q->part = wire_take_u32(r);
        return true;
    case WIRE_PAGES_HOLD:
        q->host_id = q->version.sum;
        q->version.sum = 0;
        q->transaction = wire_take_u64(r);
        return true;
    case WIRE_PAGES_UNLOCK:
    case WIRE_PAGES_RESERVE:
        q->transaction = wire_take_u64(r);
        return true;
    }
    return false;
}

static bool request_is_valid(const struct wire_pages_request *q)
{
    if (wire_pages_writes(q->operation) && q->transaction == 0)
        return false;
    if (wire_pages_has_changes(q->operation))
        return commit_is_valid(q);
    if (q->operation == WIRE_PAGES_READ)
        return list_is_valid(q->list, 4, WIRE_PAGES_READ_MAX);
    return q->list.len == 0;
}

NOINLINE int wire_pages_request_get(struct slice bytes, struct wire_pages_request *q)
{
    struct wire_reader r = wire_reader_of(bytes);

    *q = (struct wire_pages_request){.format = wire_take_u8(&r)};
    if (!format_is_known(q->format))
        return ERR_VERSION;
    q->operation = (enum wire_pages_operation)wire_take_u8(&r);
    version_take(&r, &q->version);
    if (!request_fields_take(&r, q))
        return ERR_PROTOCOL;
    q->list = wire_take_slice(&r, r.left);
    return !r.bad && request_is_valid(q) ? 0 : ERR_PROTOCOL;
}

void wire_pages_reply_put(struct buf *out, const struct wire_pages_reply *r)
{
    format_give(out, r->format);
    wire_give_u8(out, WIRE_PAGES_OK);
    wire_give_u8(out, r->flags);
    version_give(out, &r->version);
    wire_give_u32(out, r->next_page);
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
    return r->next_page == 0 || r->next_page > last;
}

static bool reply_is_valid(const struct wire_pages_reply *r, enum wire_pages_operation operation)
{
    if (operation == WIRE_PAGES_COMPARE)
        return digests_are_valid(r);
    if (operation == WIRE_PAGES_READ)
        return list_is_valid(r->list, 4 + WIRE_PAGE_BYTES, WIRE_PAGES_READ_MAX);
    if (operation == WIRE_PAGES_SYNC || operation == WIRE_PAGES_WAIT ||
        operation == WIRE_PAGES_LOCK)
        return r->version.page_count > 0 && list_is_valid(r->list, 4, WIRE_PAGES_CHANGED_MAX);
    return r->list.len == 0;
}

int wire_pages_reply_get(struct slice bytes, enum wire_pages_operation operation,
                         struct wire_pages_reply *reply)
{
    struct wire_reader r = wire_reader_of(bytes);

    reply->format = wire_take_u8(&r);
    if (!format_is_known(reply->format))
        return ERR_VERSION;
    if (wire_take_u8(&r) != WIRE_PAGES_OK)
        return ERR_PROTOCOL;
    reply->flags = wire_take_flags(&r, WIRE_PAGES_ALL_CHANGED | WIRE_PAGES_VERSIONS_BEGUN |
                                           WIRE_PAGES_SHORT_DIGITS);
    version_take(&r, &reply->version);
    reply->next_page = wire_take_u32(&r);
    reply->list = wire_take_slice(&r, r.left);
    return !r.bad && reply_is_valid(reply, operation) ? 0 : ERR_PROTOCOL;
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
    static const enum wire_step steps[] = {
        [WIRE_PAGES_LOCK] = WIRE_STEP_BEGIN,    [WIRE_PAGES_UNLOCK] = WIRE_STEP_ROLLBACK,
        [WIRE_PAGES_COMMIT] = WIRE_STEP_COMMIT, [WIRE_PAGES_PART] = WIRE_STEP_CONTINUE,
        [WIRE_PAGES_HOLD] = WIRE_STEP_CONTINUE, [WIRE_PAGES_RESERVE] = WIRE_STEP_CONTINUE};

    return operation <= WIRE_PAGES_RESERVE ? steps[operation] : WIRE_STEP_NONE;
}

/* ---- failures -------------------------------------------------------------------------------- */

enum wire_pages_result wire_pages_result_of(int rc)
{
    ASSERT(rc != 0);
    switch (rc) {
    case ERR_SQL:
    case ERR_PROTOCOL:
    case ERR_VERSION:
        return WIRE_PAGES_INVALID;
    case ERR_DENIED:
        return WIRE_PAGES_DENIED;
    case ERR_NO_DATABASE:
        return WIRE_PAGES_NO_DATABASE;
    case ERR_NOT_RESTORED:
        return WIRE_PAGES_NOT_RESTORED;
    case ERR_ABORTED:
        return WIRE_PAGES_CONFLICT;
    case ERR_NOT_FOUND:
        return WIRE_PAGES_KEY_LOST;
    case ERR_FENCED:
        return WIRE_PAGES_FENCED;
    case ERR_BUSY:
        return WIRE_PAGES_WRITER_BUSY;
    case ERR_NOSPC:
    case ERR_TOO_BIG:
        return WIRE_PAGES_NO_SPACE;
    default:
        return WIRE_PAGES_UNAVAILABLE;
    }
}

static bool is_failure_of_node(unsigned result)
{
    return result > WIRE_PAGES_OK && result < WIRE_PAGES_NOT_SENT;
}

int wire_pages_status(enum wire_pages_result result)
{
    static const int statuses[WIRE_PAGES_NOT_SENT] = {
        [WIRE_PAGES_INVALID] = 400,      [WIRE_PAGES_DENIED] = 401,
        [WIRE_PAGES_NO_DATABASE] = 404,  [WIRE_PAGES_CONFLICT] = 409,
        [WIRE_PAGES_KEY_LOST] = 410,     [WIRE_PAGES_WRITER_BUSY] = 423,
        [WIRE_PAGES_UNAVAILABLE] = 503,  [WIRE_PAGES_NO_SPACE] = 507,
        [WIRE_PAGES_NOT_RESTORED] = 503, [WIRE_PAGES_FENCED] = 412,
    };

    ASSERT(is_failure_of_node(result));
    return statuses[result];
}

void wire_pages_failure_head(uint8_t head[WIRE_PAGES_FAILURE_HEAD_BYTES],
                             enum wire_pages_result result)
{
    ASSERT(is_failure_of_node(result));
    head[0] = WIRE_PAGES_FORMAT_MIN;
    head[1] = (uint8_t)result;
}

bool wire_pages_failure_get(struct slice bytes, enum wire_pages_result *result, struct slice *text)
{
    struct wire_reader r = wire_reader_of(bytes);
    const uint8_t format = wire_take_u8(&r);
    const uint8_t number = wire_take_u8(&r);

    if (r.bad || format != WIRE_PAGES_FORMAT_MIN || !is_failure_of_node(number))
        return false;
    *result = (enum wire_pages_result)number;
    *text = wire_take_slice(&r, r.left);
    return true;
}
