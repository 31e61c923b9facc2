/* wire_delta.c — encodes, validates and applies the changed bytes of pages. rq/wire/delta.h
 * specifies the format.
 *
 * Most writes change a few bytes in place. But an insert into a b-tree page shifts its cell
 * pointers, and a split or a defragmentation moves cells (sqlite.org/fileformat2.html §1.6). So
 * changed bytes are searched in the old page and its neighbors, and copied from there if they are
 * found. */
#include "wire_int.h"

#include <rq/util/assert.h>
#include <rq/wire/delta.h>

enum {
    PAGE = WIRE_PAGE_BYTES,
    AT_FLAGS = WIRE_CMD_HEAD,
    AT_PAGES = AT_FLAGS + 1 + 4,
    PAGE_HEAD = 1 + 4 + 4 + 2,
    /* Every edit is followed by 8 equal bytes or by a copy, or is a copy of at least 12 bytes. */
    EDITS_MAX = PAGE + 2 * EDIT_HEAD,
    WORD = 8,
    COPY_MIN = 12,
    POINTER_BYTES = 2,
    SEARCH_AFTER = 96, /* changed bytes that were not found; then the old page gets an index */
    INDEX_BITS = 12,
};

/* ---- finding the edits ----------------------------------------------------------------------- */

struct differ {
    const uint8_t *old, *now;
    size_t old_bytes;
    uint8_t *out;
    bool searches;   /* the old page has content */
    size_t searched; /* positions at which no copy was found */
    /* By the hash of a word: its aligned offset in the base. Valid after SEARCH_AFTER. */
    uint16_t index[1U << INDEX_BITS];
};

static inline uint64_t word_at(const uint8_t *p)
{
    uint64_t word;

    memcpy(&word, p, sizeof(word));
    return word;
}

static inline size_t slot_of(uint64_t word)
{
    return (size_t)(word * UINT64_C(0x9E3779B97F4A7C15) >> (64 - INDEX_BITS));
}

/* Returns the number of equal bytes at the start of a and b, at most max. */
static size_t equal_bytes(const uint8_t *a, const uint8_t *b, size_t max)
{
    enum { BLOCK = 256 };
    size_t n = 0;

    while (n + WORD <= max && word_at(a + n) == word_at(b + n))
        n += n + BLOCK <= max && memcmp(a + n, b + n, BLOCK) == 0 ? BLOCK : WORD;
    while (n < max && a[n] == b[n])
        n++;
    return n;
}

/* Returns an offset at which the base has the word of the new page at `at`; SIZE_MAX: none. */
static size_t source_of(struct differ *x, size_t at)
{
    uint64_t word = word_at(x->now + at);

    if (at >= POINTER_BYTES && word_at(x->old + at - POINTER_BYTES) == word)
        return at - POINTER_BYTES;
    if (at + POINTER_BYTES + WORD <= PAGE && word_at(x->old + at + POINTER_BYTES) == word)
        return at + POINTER_BYTES;
    if (++x->searched < SEARCH_AFTER)
        return SIZE_MAX;
    if (x->searched == SEARCH_AFTER) {
        memset(x->index, 0, sizeof(x->index));
        for (size_t i = x->old_bytes; i > 0; i -= WORD)
            x->index[slot_of(word_at(x->old + i - WORD))] = (uint16_t)(i - WORD);
    }
    size_t from = x->index[slot_of(word)];
    return word_at(x->old + from) == word ? from : SIZE_MAX;
}

static void bytes_put(struct differ *x, size_t from, size_t to)
{
    if (from == to)
        return;
    put_u16(x->out, (uint16_t)from);
    put_u16(x->out + 2, (uint16_t)(to - from));
    memcpy(x->out + EDIT_HEAD, x->now + from, to - from);
    x->out += EDIT_HEAD + to - from;
}

/* Tries a copy that includes the byte at `at`. The changed bytes from `start` on are not written
 * yet. Returns the end of the copy; 0: there is none. */
static size_t copy_put(struct differ *x, size_t start, size_t at)
{
    size_t from = source_of(x, at);

    if (from == SIZE_MAX)
        return 0;
    size_t left = x->old_bytes - from;
    size_t end = at + equal_bytes(x->old + from, x->now + at, left < PAGE - at ? left : PAGE - at);
    for (; at > start && from > 0 && x->old[from - 1] == x->now[at - 1]; at--)
        from--;
    if (end - at < COPY_MIN)
        return 0;
    bytes_put(x, start, at);
    put_u16(x->out, (uint16_t)at);
    put_u16(x->out + 2, (uint16_t)((end - at) | EDIT_COPY));
    put_u16(x->out + 4, (uint16_t)from);
    x->out += EDIT_HEAD + 2;
    return end;
}

/* Writes the edits for the changed bytes that begin at `start`. Returns their end. */
static size_t change_put(struct differ *x, size_t start)
{
    size_t at = start;

    for (; at + WORD <= PAGE; at += x->searches ? 1 : WORD) {
        if (word_at(x->old + at) == word_at(x->now + at)) {
            bytes_put(x, start, at);
            return at;
        }
        size_t end = x->searches ? copy_put(x, start, at) : 0;
        if (end)
            return end;
    }
    bytes_put(x, start, PAGE);
    return PAGE;
}

/* ---- builder --------------------------------------------------------------------------------- */

void wire_delta_begin(struct buf *b)
{
    wire_cmd_head(b, WIRE_CMD_DELTA, 0, 0);
    wire_give_u8(b, 0);
    wire_give_u32(b, 0);
}

bool wire_delta_page(struct buf *b, const struct wire_page *p, const uint8_t *old,
                     const uint8_t *now)
{
    static const uint8_t zeros[PAGE];
    size_t head_bytes = PAGE_HEAD + 4 * (size_t)p->neighbor_count;
    uint8_t *head = buf_reserve(b, head_bytes + EDITS_MAX);
    struct differ x; /* its index is filled only if it is needed */

    ASSERT(p->file < WIRE_DELTA_FILES && p->number > 0);
    ASSERT(p->neighbor_count <= (old ? WIRE_NEIGHBORS_MAX : 0));
    if (!head)
        return true;
    x.old = old ? old : zeros;
    x.now = now;
    x.old_bytes = (1 + (size_t)p->neighbor_count) * PAGE;
    x.out = head + head_bytes;
    x.searches = old != NULL;
    x.searched = p->neighbor_count > 0 ? SEARCH_AFTER - 1 : 0;
    for (size_t at = 0; (at += equal_bytes(x.old + at, now + at, PAGE - at)) < PAGE;)
        at = change_put(&x, at);
    size_t len = (size_t)(x.out - head) - head_bytes;
    ASSERT(len <= EDITS_MAX);
    if (len == 0 && old)
        return false;
    head[0] = (uint8_t)(p->file + NEIGHBOR * p->neighbor_count);
    put_u32(head + 1, p->number);
    put_u32(head + 5, p->crc);
    put_u16(head + 9, (uint16_t)len);
    for (size_t i = 0; i < p->neighbor_count; i++)
        put_u32(head + PAGE_HEAD + 4 * i, p->neighbors[i]);
    buf_commit(b, head_bytes + len);
    return true;
}

static void give_sized(struct buf *b, struct slice s)
{
    wire_give_u32(b, (uint32_t)s.len);
    (void)buf_append_slice(b, s);
}

int wire_delta_finish(struct buf *b, const struct wire_delta *d)
{
    if (b->failed)
        return b->failed;
    b->data[b->start + AT_FLAGS] = d->flags;
    put_u32(b->data + b->start + AT_FLAGS + 1, (uint32_t)(buf_len(b) - AT_PAGES));
    if (d->flags & WIRE_DELTA_LAST) {
        give_sized(b, d->state);
        give_sized(b, d->events);
        (void)buf_append_slice(b, d->commands);
    }
    return wire_cmd_finish(b);
}

void wire_delta_command(struct buf *commands, struct slice user, struct slice sql)
{
    size_t len = sql.len < WIRE_COMMAND_TEXT_MAX ? sql.len : WIRE_COMMAND_TEXT_MAX;

    ASSERT(user.len <= WIRE_USER_MAX);
    wire_give_text(commands, user, WIRE_USER_MAX);
    wire_give_text(commands, slice_of(sql.data, len), WIRE_COMMAND_TEXT_MAX);
}

/* ---- reader ---------------------------------------------------------------------------------- */

static int delta_take(struct slice body, struct wire_delta *d)
{
    enum {
        KNOWN_FLAGS = WIRE_DELTA_FIRST | WIRE_DELTA_LAST | WIRE_DELTA_CAPTURED | WIRE_DELTA_FILE |
                      WIRE_DELTA_OF_PROGRAM
    };
    struct wire_reader r = wire_reader_of(body);

    *d = (struct wire_delta){.flags = wire_take_flags(&r, KNOWN_FLAGS)};
    d->pages = wire_take_slice(&r, wire_take_u32(&r));
    if (d->flags & WIRE_DELTA_LAST) {
        d->state = wire_take_slice(&r, wire_take_u32(&r));
        d->events = wire_take_slice(&r, wire_take_u32(&r));
        d->commands = wire_take_slice(&r, r.left);
    } else if (d->flags & WIRE_DELTA_CAPTURED) {
        r.bad = true;
    }
    if ((d->flags & WIRE_DELTA_FILE) &&
        (d->pages.len > 0 || !(d->flags & WIRE_DELTA_FIRST) || !(d->flags & WIRE_DELTA_LAST)))
        r.bad = true;
    return wire_reader_end(&r);
}

void wire_delta_open(const struct wire_cmd *c, struct wire_delta *out)
{
    ASSERT(c->kind == WIRE_CMD_DELTA);
    if (delta_take(c->body, out))
        UNREACHABLE();
}

bool wire_delta_next_command(struct slice *commands, struct slice *user, struct slice *sql)
{
    struct wire_reader r = wire_reader_of(*commands);

    *user = wire_take_slice(&r, wire_take_u16(&r));
    *sql = wire_take_slice(&r, wire_take_u16(&r));
    if (!r.bad)
        *commands = slice_of(r.at, r.left);
    return !r.bad;
}

bool wire_commands_are_valid(struct slice commands)
{
    for (struct slice user, sql; wire_delta_next_command(&commands, &user, &sql);)
        if (user.len > WIRE_USER_MAX || sql.len > WIRE_COMMAND_TEXT_MAX)
            return false;
    return commands.len == 0;
}

int wire_delta_check(struct slice body)
{
    struct wire_delta d;
    struct wire_page p;

    if (delta_take(body, &d) || (d.events.len && memchr(d.events.data, '\n', d.events.len)))
        return ERR_PROTOCOL;
    while (wire_delta_next_page(&d.pages, &p))
        if (p.file >= WIRE_DELTA_FILES || p.number == 0 || !wire_page_edits_are_valid(&p))
            return ERR_PROTOCOL;
    return d.pages.len == 0 && wire_commands_are_valid(d.commands) ? 0 : ERR_PROTOCOL;
}
