/* fuzz_delta.c — fuzzes the entries of wire/delta.h. The input is the body of one.
 *
 * The edits of an accepted entry stay within their page and its base. The encoder must then find
 * edits that give the same page, and that the decoder accepts. */
#include "fuzz_int.h"
#include <rq/util/assert.h>
#include <rq/wire/delta.h>

enum { PAGE = WIRE_PAGE_BYTES, OUT_MAX = 1 << 20 };

static bool seal_and_open(struct buf *b, struct wire_delta *d)
{
    struct wire_cmd c;

    wire_cmd_seal(b->data + b->start, buf_len(b), 0, 0);
    if (wire_cmd_open(buf_slice(b), true, &c))
        return false;
    wire_delta_open(&c, d);
    return true;
}

static void encode(struct wire_page p, const uint8_t *old, const uint8_t *now)
{
    uint8_t again[PAGE];
    struct wire_delta d = {.flags = 0};
    struct buf b;

    buf_init(&b, OUT_MAX);
    wire_delta_begin(&b);
    (void)wire_delta_page(&b, &p, old, now);
    bool valid = wire_delta_finish(&b, &d) == 0 && seal_and_open(&b, &d);
    ASSERT(valid);
    memcpy(again, old, PAGE);
    if (wire_delta_next_page(&d.pages, &p))
        wire_page_apply(&p, old, again);
    ASSERT(memcmp(again, now, PAGE) == 0);
    buf_fini(&b);
}

/* Each page is the base of the next one. */
static void walk(struct wire_delta *d)
{
    uint8_t old[WIRE_BASE_BYTES], now[PAGE];
    struct slice user, sql;
    struct wire_page p;

    for (size_t i = 0; i < sizeof(old); i++)
        old[i] = (uint8_t)(i * i >> 9);
    while (wire_delta_next_page(&d->pages, &p)) {
        wire_page_apply(&p, old, now);
        encode(p, old, now);
        memcpy(old, now, PAGE);
    }
    while (wire_delta_next_command(&d->commands, &user, &sql)) {
        ASSERT(user.len <= WIRE_USER_MAX);
        ASSERT(sql.len <= WIRE_COMMAND_TEXT_MAX);
    }
    ASSERT(d->pages.len == 0);
    ASSERT(d->commands.len == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct wire_delta d;
    struct buf b;

    buf_init(&b, OUT_MAX);
    wire_delta_begin(&b);
    buf_truncate(&b, WIRE_CMD_HEAD);
    (void)buf_append(&b, data, size);
    if (wire_cmd_finish(&b) == 0 && seal_and_open(&b, &d))
        walk(&d);
    buf_fini(&b);
    return 0;
}
