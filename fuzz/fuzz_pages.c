/* fuzz_pages.c — fuzzes the messages of librqlite (rq/wire/pages.h). The input is decoded as a
 * request. It is also a series of responses to a client, each with a byte that selects the next
 * operation, a byte for the status, a length of two bytes, and its body. Every request of the
 * client must be valid, whatever it has received. */
#include "fuzz_int.h"
#include <rq/client_pages.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>

static void request_check(struct slice bytes)
{
    static const uint8_t old[WIRE_PAGE_BYTES];
    uint8_t now[WIRE_PAGE_BYTES];
    struct wire_pages_request q;

    if (wire_pages_request_get(bytes, &q) || !wire_pages_has_changes(q.operation))
        return;
    for (struct wire_page p; wire_delta_next_page(&q.list, &p);)
        if (wire_page_edits_are_valid(&p))
            wire_page_apply(&p, old, now);
}

static int change_get(void *ctx, uint32_t at, struct client_pages_change *out)
{
    static const uint8_t page[WIRE_PAGE_BYTES] = {1};

    (void)ctx;
    *out =
        (struct client_pages_change){.number = at + 1, .old = at == 3 ? page : NULL, .now = page};
    return at < 5 ? 0 : ERR_IO;
}

static int operation_begin(struct client_pages *r, uint64_t now_ns, uint8_t choice)
{
    const uint8_t page[WIRE_PAGE_BYTES] = {choice};
    const uint32_t number = 1 + choice / 4U, count = client_pages_count(r);

    if (choice >= 254)
        return client_pages_call(
            r, now_ns,
            &(struct wire_pages_request){.operation =
                                             choice % 2 ? WIRE_PAGES_WAIT : WIRE_PAGES_COMPARE});
    if (choice % 4 == 2 && number <= count && !client_pages_read(r, number))
        return client_pages_fetch(r, now_ns, number);
    if (choice % 4 == 3 && count > 0 && client_pages_write(r, number, page) == 0)
        return client_pages_commit(r, now_ns, count > number ? count : number);
    int rc = client_pages_end(r, now_ns);
    if (rc == 0 && choice % 8 == 4)
        return client_pages_commit_changes(
            r, now_ns, &(struct wire_version){.page_count = 8}, 8,
            &(struct client_pages_changes){choice / 8U % 8, change_get, NULL});
    if (rc != 0)
        return rc;
    if (choice == 5 && count > 0)
        return client_pages_lock(r, now_ns);
    return client_pages_begin(r, now_ns, choice % 2);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const int statuses[] = {
        200, 200, CLIENT_PAGES_NOT_SENT, CLIENT_PAGES_NO_RESPONSE, 400, 401, 409, 410, 423, 503};
    struct client_pages *r = client_pages_create(
        &(struct client_pages_config){2, CLIENT_PAGES_CACHE_PAGES_MIN, 0, 3, 1, 0}, 1);
    struct wire_pages_request q;
    int rc = 0;

    request_check(slice_of(data, size));
    for (size_t at = 0, now_ns = 0; r && at + 4 <= size; now_ns++) {
        const size_t rest = size - at - 4,
                     len = get_u16(data + at + 2) < rest ? get_u16(data + at + 2) : rest;
        rc = rc == CLIENT_PAGES_PENDING ? rc : operation_begin(r, now_ns, data[at]);
        if (rc == CLIENT_PAGES_PENDING) {
            ASSERT(wire_pages_request_get(client_pages_request(r)->body, &q) == 0);
            rc = client_pages_replied(r, now_ns, statuses[data[at + 1] % 10],
                                      (enum wire_outcome)(data[at + 1] / 10 % 4),
                                      slice_of(data + at + 4, len));
        }
        if (client_pages_hold_request(r))
            ASSERT(wire_pages_request_get(client_pages_hold_request(r)->body, &q) == 0);
        at += 4 + len;
    }
    client_pages_destroy(r);
    return 0;
}
