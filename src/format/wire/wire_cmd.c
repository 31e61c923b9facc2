/* wire_cmd.c — payload of requests and of NORMAL log entries: statements with typed parameters.
 * wire.h specifies the format.
 *
 * The api module decodes JSON directly into the builder (hot path: one buffer reservation per
 * statement and per parameter; counts are updated in place). The node module seals the payload, the
 * db module reads it. wire_cmd_open validates everything, so later reads cannot fail. */
#include "wire_int.h"
#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/wire/catalog.h>
#include <rq/wire/delta.h>
#include <rq/wire/joined.h>

enum {
    CMD_VERSION = 2,
    CMD_KIND_LAST = WIRE_CMD_CATALOG,
    CMD_CRC = 4,
    CMD_CONDITION = WIRE_CMD_IF_INDEX | WIRE_CMD_IF | WIRE_CMD_IS | WIRE_CMD_RECORD,
    CMD_FLAGS_GIVEN =
        WIRE_CMD_TRANSACTION | WIRE_CMD_QUEUED | WIRE_CMD_MAINTENANCE | WIRE_CMD_LOAD_TEXT,
    CMD_FLAGS = CMD_FLAGS_GIVEN | CMD_CONDITION | WIRE_CMD_JOINED
};

enum { /* offsets in the head */
       AT_VERSION = 0,
       AT_KIND = 1,
       AT_FLAGS = 2,
       AT_ZEROS = 4,
       AT_WALL = 8,
       AT_DATABASE = 16,
       AT_COUNT = 24,
       AT_KEY_LEN = 28,
       AT_BUILD = 30,
       /* During construction, the field of the database contains the offset of the last statement's
        * parameter count … */
       AT_OPEN_COUNT = AT_DATABASE,
       /* … and the wall clock field the offset of the condition's count. */
       AT_OPEN_IF = AT_WALL,
};

/* ---- builder --------------------------------------------------------------------------------- */

static uint8_t *head_of(const struct buf *b)
{
    return b->data + b->start;
}

void wire_cmd_head(struct buf *b, enum wire_cmd_kind kind, uint16_t flags, size_t key_len)
{
    uint8_t *head = buf_reserve(b, WIRE_CMD_HEAD);

    ASSERT(buf_len(b) == 0);
    if (!head)
        return;
    memset(head, 0, WIRE_CMD_HEAD);
    head[AT_VERSION] = CMD_VERSION;
    head[AT_KIND] = (uint8_t)kind;
    put_u16(head + AT_FLAGS, flags);
    put_u16(head + AT_KEY_LEN, (uint16_t)key_len);
    buf_commit(b, WIRE_CMD_HEAD);
}

void wire_cmd_begin(struct buf *b, enum wire_cmd_kind kind, uint16_t flags,
                    struct slice idempotency_key)
{
    ASSERT(kind >= WIRE_CMD_EXECUTE && kind <= WIRE_CMD_QUERY);
    ASSERT((flags & ~CMD_FLAGS_GIVEN) == 0);
    wire_cmd_head(b, kind, flags, idempotency_key.len);
    (void)buf_append_slice(b, idempotency_key);
    if (idempotency_key.len > LIMIT_KEY_BYTES)
        wire_fail(b, ERR_INVALID);
}

/* Increments the u32 at `at`. Returns 0, or ERR_INVALID at max. */
static int count_up(uint8_t *at, uint32_t max)
{
    uint32_t count = get_u32(at);
    if (count >= max)
        return ERR_INVALID;
    put_u32(at, count + 1);
    return 0;
}

void wire_cmd_statement(struct buf *b, struct slice sql)
{
    if (sql.len > LIMIT_ENTRY_BYTES)
        wire_fail(b, ERR_TOO_BIG);
    uint8_t *p = buf_reserve(b, 4 + sql.len + 4);
    if (!p)
        return;
    ASSERT(buf_len(b) >= WIRE_CMD_HEAD);
    put_u32(p, (uint32_t)sql.len);
    if (sql.len)
        memcpy(p + 4, sql.data, sql.len);
    put_u32(p + 4 + sql.len, 0);
    put_u64(head_of(b) + AT_OPEN_COUNT, buf_len(b) + 4 + sql.len);
    buf_commit(b, 4 + sql.len + 4);
    if (count_up(head_of(b) + AT_COUNT, LIMIT_STATEMENTS))
        wire_fail(b, ERR_INVALID);
}

/* ---- the condition --------------------------------------------------------------------------- */

static void flag_set(struct buf *b, uint16_t flags)
{
    uint8_t *at = head_of(b) + AT_FLAGS;
    put_u16(at, get_u16(at) | flags);
}

void wire_cmd_record(struct buf *b, struct slice record)
{
    wire_give_u32(b, (uint32_t)record.len);
    (void)buf_append_slice(b, record);
    if (b->failed)
        return;
    ASSERT((get_u16(head_of(b) + AT_FLAGS) & CMD_CONDITION) == 0);
    ASSERT(get_u32(head_of(b) + AT_COUNT) == 0);
    flag_set(b, WIRE_CMD_RECORD);
}

void wire_cmd_if_index(struct buf *b, uint64_t index)
{
    wire_give_u64(b, index);
    if (b->failed)
        return;
    ASSERT((get_u16(head_of(b) + AT_FLAGS) & CMD_CONDITION) == 0);
    ASSERT(get_u32(head_of(b) + AT_COUNT) == 0);
    flag_set(b, WIRE_CMD_IF_INDEX);
}

void wire_cmd_if_begin(struct buf *b, bool with_rows)
{
    size_t at = buf_len(b);

    wire_give_u32(b, 0);
    if (b->failed)
        return;
    ASSERT((get_u16(head_of(b) + AT_FLAGS) & WIRE_CMD_IF) == 0);
    ASSERT(get_u32(head_of(b) + AT_COUNT) == 0);
    flag_set(b, with_rows ? WIRE_CMD_IF | WIRE_CMD_IS : WIRE_CMD_IF);
    put_u64(head_of(b) + AT_OPEN_IF, at);
}

/* The statements counted so far belong to the condition. */
void wire_cmd_if_end(struct buf *b)
{
    if (b->failed)
        return;
    uint8_t *head = head_of(b);
    uint64_t at = get_u64(head + AT_OPEN_IF);

    ASSERT(at >= WIRE_CMD_HEAD && at + 4 <= buf_len(b));
    ASSERT(get_u32(head + AT_COUNT) > 0);
    put_u32(head + at, get_u32(head + AT_COUNT));
    put_u32(head + AT_COUNT, 0);
    put_u64(head + AT_OPEN_IF, 0);
    put_u64(head + AT_OPEN_COUNT, 0);
}

void wire_joined_begin(struct buf *b, uint32_t count)
{
    wire_give_u32(b, count);
    if (b->failed)
        return;
    ASSERT(get_u16(head_of(b) + AT_FLAGS) == WIRE_CMD_QUEUED);
    ASSERT(get_u32(head_of(b) + AT_COUNT) == 0);
    flag_set(b, WIRE_CMD_JOINED);
}

void wire_joined_add(struct buf *b, uint32_t statement_count, bool is_transaction)
{
    ASSERT(statement_count > 0);
    wire_give_u32(b, statement_count);
    (void)buf_append_byte(b, is_transaction);
}

/* ---- parameters ------------------------------------------------------------------------------ */

static size_t value_len(const struct wire_param *p)
{
    switch (p->type) {
    case WIRE_NULL:
        return 0;
    case WIRE_INTEGER:
    case WIRE_REAL:
        return 8;
    case WIRE_TEXT:
    case WIRE_BLOB:
        return 4 + p->bytes.len;
    }
    UNREACHABLE();
}

static void value_put(uint8_t *at, const struct wire_param *p)
{
    uint64_t bits = (uint64_t)p->integer;

    switch (p->type) {
    case WIRE_NULL:
        break;
    case WIRE_REAL:
        memcpy(&bits, &p->real, sizeof(bits));
        put_u64(at, bits);
        break;
    case WIRE_INTEGER:
        put_u64(at, bits);
        break;
    case WIRE_TEXT:
    case WIRE_BLOB:
        put_u32(at, (uint32_t)p->bytes.len);
        if (p->bytes.len)
            memcpy(at + 4, p->bytes.data, p->bytes.len);
        break;
    }
}

void wire_cmd_param(struct buf *b, const struct wire_param *p)
{
    if (p->name.len > UINT8_MAX)
        wire_fail(b, ERR_INVALID);
    if (p->bytes.len > LIMIT_ENTRY_BYTES)
        wire_fail(b, ERR_TOO_BIG);
    size_t len = 2 + p->name.len + value_len(p);
    uint8_t *at = buf_reserve(b, len);
    if (!at)
        return;
    at[0] = (uint8_t)p->type;
    at[1] = (uint8_t)p->name.len;
    if (p->name.len)
        memcpy(at + 2, p->name.data, p->name.len);
    value_put(at + 2 + p->name.len, p);
    buf_commit(b, len);

    uint64_t open_count = get_u64(head_of(b) + AT_OPEN_COUNT);
    ASSERT(open_count >= WIRE_CMD_HEAD && open_count + 4 <= buf_len(b));
    if (count_up(head_of(b) + open_count, LIMIT_PARAMS_PER_STATEMENT))
        wire_fail(b, ERR_INVALID);
}

int wire_cmd_finish(struct buf *b)
{
    wire_give_u32(b, 0); /* checksum, set by wire_cmd_seal */
    if (!b->failed && buf_len(b) > LIMIT_ENTRY_BYTES)
        wire_fail(b, ERR_TOO_BIG);
    if (!b->failed) {
        ASSERT(get_u64(head_of(b) + AT_OPEN_IF) == 0); /* wire_cmd_if_end was called */
        put_u64(head_of(b) + AT_OPEN_COUNT, 0);
    }
    return b->failed;
}

static_assert(LIMIT_LOAD_CHUNK_BYTES <= 64 * WIRE_PAGE_BYTES, "wire_load.zero_pages");

/* Returns a bit for each page of the chunk that has only zeros, from the lowest bit on. */
static uint64_t zero_pages_find(struct slice chunk)
{
    uint64_t pages = 0;

    if (chunk.len % WIRE_PAGE_BYTES != 0 || chunk.len > LIMIT_LOAD_CHUNK_BYTES)
        return 0;
    for (size_t i = 0; i < chunk.len / WIRE_PAGE_BYTES; i++)
        if (slice_is_zeros(slice_of(chunk.data + i * WIRE_PAGE_BYTES, WIRE_PAGE_BYTES)))
            pages |= UINT64_C(1) << i;
    return pages;
}

/* Appends the bits of zero_pages, if any is set, and the other pages of the chunk. */
static void chunk_give(struct buf *b, const struct wire_load *chunk, uint64_t zero_pages)
{
    if (zero_pages)
        wire_give_u64(b, zero_pages);
    if (zero_pages == chunk->zero_pages) { /* none, or a decoded chunk, which lacks them already */
        (void)buf_append_slice(b, chunk->bytes);
        return;
    }
    for (size_t at = 0; at < chunk->bytes.len; at += WIRE_PAGE_BYTES, zero_pages >>= 1)
        if (!(zero_pages & 1))
            (void)buf_append(b, chunk->bytes.data + at, WIRE_PAGE_BYTES);
}

static bool chunk_is_valid(const struct wire_load *chunk)
{
    const size_t len = wire_load_chunk_bytes(chunk);

    if (len == 0 || len > LIMIT_LOAD_CHUNK_BYTES)
        return false;
    if (chunk->zero_pages == 0)
        return true;
    const size_t last_page = len / WIRE_PAGE_BYTES - 1;
    const bool has_bit_after_last_page = (chunk->zero_pages >> last_page) > 1;
    return len % WIRE_PAGE_BYTES == 0 && !has_bit_after_last_page;
}

size_t wire_load_chunk_bytes(const struct wire_load *chunk)
{
    size_t len = chunk->bytes.len;

    for (uint64_t pages = chunk->zero_pages; pages; pages &= pages - 1)
        len += WIRE_PAGE_BYTES;
    return len;
}

static uint16_t load_flags(const struct wire_load *l, uint64_t zero_pages)
{
    uint16_t flags = 0;

    if (zero_pages)
        flags |= WIRE_CMD_SPARSE;
    if (l->origin)
        flags |= WIRE_CMD_RESTORE;
    if (l->if_index)
        flags |= WIRE_CMD_IF_INDEX;
    if (l->was_stored)
        flags |= WIRE_CMD_STORED;
    if (l->has_settings)
        flags |= WIRE_CMD_SETTINGS;
    if (l->migration.id)
        flags |= WIRE_CMD_MIGRATION;
    return flags;
}

int wire_cmd_load(struct buf *b, enum wire_cmd_kind kind, const struct wire_load *l)
{
    ASSERT(kind >= WIRE_CMD_LOAD_CHUNK && kind <= WIRE_CMD_LOAD_AWAIT);
    ASSERT(l->id != 0);
    ASSERT((l->origin == 0 && l->if_index == 0 && !l->has_settings) ||
           kind == WIRE_CMD_LOAD_INSTALL);
    uint64_t zero_pages = 0;
    if (kind == WIRE_CMD_LOAD_CHUNK && !l->migration.id)
        zero_pages = l->zero_pages ? l->zero_pages : zero_pages_find(l->bytes);
    wire_cmd_head(b, kind, load_flags(l, zero_pages), 0);
    wire_give_u64(b, l->id);
    if (l->origin)
        wire_give_u64(b, l->origin);
    if (kind < WIRE_CMD_LOAD_DROP)
        wire_give_u64(b, l->at);
    if (kind == WIRE_CMD_LOAD_INSTALL) {
        wire_give_u32(b, l->digest);
        wire_give_u64(b, l->sum);
    }
    if (l->if_index)
        wire_give_u64(b, l->if_index);
    if (l->has_settings) {
        wire_give_u32(b, wire_settings_pack(l->settings));
        wire_give_u16(b, l->index_build);
    }
    if (l->migration.id) {
        wire_give_u64(b, l->migration.id);
        wire_give_u32(b, l->migration.page_count);
        wire_give_u32(b, (uint32_t)l->migration.numbers.len);
        (void)buf_append_slice(b, l->migration.numbers);
        (void)buf_append_slice(b, l->migration.commands);
    }
    if (kind == WIRE_CMD_LOAD_CHUNK)
        chunk_give(b, l, zero_pages);
    wire_give_u32(b, 0); /* checksum, set by wire_cmd_seal */
    return b->failed;
}

void wire_cmd_make_query(uint8_t *payload, size_t len)
{
    ASSERT(len >= WIRE_CMD_HEAD + CMD_CRC);
    ASSERT(payload[AT_KIND] == WIRE_CMD_REQUEST);
    payload[AT_KIND] = WIRE_CMD_QUERY;
}

int wire_cmd_catalog(struct buf *b, const struct wire_catalog_change *c)
{
    struct wire_cmd cmd;

    if (c->name.len > WIRE_DATABASE_MAX || c->new_name.len > WIRE_DATABASE_MAX ||
        c->path.len > WIRE_DATABASE_PATH_MAX)
        return ERR_INVALID;
    wire_cmd_head(b, WIRE_CMD_CATALOG, 0, 0);
    wire_catalog_change_put(b, c);
    wire_give_u32(b, 0); /* checksum, set by wire_cmd_seal */
    if (b->failed)
        return b->failed;
    return wire_cmd_open(buf_slice(b), false, &cmd) ? ERR_INVALID : 0;
}

void wire_cmd_set_database(uint8_t *payload, uint64_t id)
{
    put_u64(payload + AT_DATABASE, id);
}

void wire_cmd_seal(uint8_t *payload, size_t len, int64_t wall_ns, uint16_t build)
{
    ASSERT(len >= WIRE_CMD_HEAD + CMD_CRC);
    ASSERT(payload[AT_VERSION] == CMD_VERSION);
    put_u64(payload + AT_WALL, (uint64_t)wall_ns);
    put_u16(payload + AT_BUILD, build);
    put_u32(payload + len - CMD_CRC, crc32c(0, payload, len - CMD_CRC));
}

/* ---- reader ---------------------------------------------------------------------------------- */

enum wire_cmd_kind wire_cmd_kind_of(struct slice payload)
{
    return (enum wire_cmd_kind)(payload.len < WIRE_CMD_HEAD ? 0 : payload.data[AT_KIND]);
}

uint64_t wire_cmd_database(struct slice payload)
{
    ASSERT(payload.len >= WIRE_CMD_HEAD);
    return get_u64(payload.data + AT_DATABASE);
}

int64_t wire_cmd_wall_ns(struct slice payload)
{
    ASSERT(payload.len >= WIRE_CMD_HEAD);
    return (int64_t)get_u64(payload.data + AT_WALL);
}

static uint32_t take_statement(struct wire_reader *r, struct slice *sql)
{
    *sql = wire_take_slice(r, wire_take_u32(r));
    return wire_take_u32(r);
}

static void take_param(struct wire_reader *r, struct wire_param *p)
{
    uint8_t type = wire_take_u8(r);
    uint64_t bits = 0;

    p->name = wire_take_slice(r, wire_take_u8(r));
    p->bytes = slice_of(NULL, 0);
    if (type > WIRE_BLOB)
        r->bad = true;
    if (type == WIRE_INTEGER || type == WIRE_REAL)
        bits = wire_take_u64(r);
    else if (type != WIRE_NULL)
        p->bytes = wire_take_slice(r, wire_take_u32(r));
    p->type = r->bad ? WIRE_NULL : (enum wire_param_type)type;
    p->integer = type == WIRE_INTEGER ? (int64_t)bits : 0;
    p->real = 0;
    if (type == WIRE_REAL)
        memcpy(&p->real, &bits, sizeof(bits));
}

/* Validates and skips parameters. A payload is traversed several times, and bound only once. */
static inline void params_pass(struct wire_reader *r, uint32_t count)
{
    for (; count > 0 && !r->bad; count--) {
        uint8_t type = wire_take_u8(r);
        (void)wire_take(r, wire_take_u8(r));
        if (type == WIRE_INTEGER || type == WIRE_REAL)
            (void)wire_take(r, 8);
        else if (type != WIRE_NULL)
            (void)wire_take(r, wire_take_u32(r));
        r->bad |= type > WIRE_BLOB;
    }
}

/* Reads `count` statements with their parameters. */
static void statements_pass(struct wire_reader *r, uint32_t count)
{
    struct slice sql;

    for (uint32_t i = 0; i < count && !r->bad; i++) {
        uint32_t params = take_statement(r, &sql);
        if (params > LIMIT_PARAMS_PER_STATEMENT)
            r->bad = true;
        params_pass(r, params);
    }
}

/* Validates and skips the table of a joined command. */
static void joined_pass(struct wire_reader *r, uint32_t statement_count)
{
    uint64_t sum = 0;

    for (uint32_t left = wire_take_u32(r); left > 0 && !r->bad; left--) {
        const uint32_t statements = wire_take_u32(r);
        (void)wire_take_flags(r, 1);
        r->bad |= statements == 0;
        sum += statements;
    }
    r->bad |= sum != statement_count;
}

static void condition_take(struct wire_reader *r, struct wire_cmd *c)
{
    c->if_index = 0;
    c->if_count = 0;
    c->record = slice_of(NULL, 0);
    if (c->flags & WIRE_CMD_RECORD) {
        c->record = wire_take_slice(r, wire_take_u32(r));
        r->bad |= c->record.len == 0;
    }
    if (c->flags & WIRE_CMD_IF_INDEX)
        c->if_index = wire_take_u64(r);
    if (c->flags & WIRE_CMD_IF) {
        c->if_count = wire_take_u32(r);
        if (c->if_count == 0 || c->if_count > LIMIT_STATEMENTS)
            r->bad = true;
        if (c->if_count > 1 && !(c->flags & WIRE_CMD_IS))
            r->bad = true; /* rows without the flag that compares them */
    }
    const uint8_t *from = r->at;
    statements_pass(r, c->if_count);
    c->if_body = slice_of(from, r->bad ? 0 : (size_t)(r->at - from));
}

static int head_check(const uint8_t *head, bool sealed)
{
    uint16_t flags = get_u16(head + AT_FLAGS);

    if (head[AT_KIND] < WIRE_CMD_EXECUTE ||
        (sealed ? head[AT_KIND] < WIRE_CMD_QUERY : head[AT_KIND] == WIRE_CMD_DELTA))
        return ERR_PROTOCOL;
    if (head[AT_KIND] == WIRE_CMD_LOAD_INSTALL)
        flags &= (uint16_t)~(WIRE_CMD_RESTORE | WIRE_CMD_STORED | WIRE_CMD_IF_INDEX |
                             WIRE_CMD_SETTINGS | WIRE_CMD_MIGRATION);
    if (head[AT_KIND] == WIRE_CMD_LOAD_CHUNK)
        flags &= (uint16_t)~(WIRE_CMD_SPARSE | WIRE_CMD_STORED | WIRE_CMD_MIGRATION);
    if (head[AT_KIND] >= WIRE_CMD_LOAD_CHUNK &&
        (flags || get_u16(head + AT_KEY_LEN) || get_u32(head + AT_COUNT)))
        return ERR_PROTOCOL;
    if (flags & ~CMD_FLAGS)
        return ERR_PROTOCOL;
    if ((flags & (WIRE_CMD_MAINTENANCE | WIRE_CMD_LOAD_TEXT)) && head[AT_KIND] != WIRE_CMD_EXECUTE)
        return ERR_PROTOCOL;
    if ((flags & WIRE_CMD_JOINED) &&
        (head[AT_KIND] != WIRE_CMD_EXECUTE || flags != (WIRE_CMD_JOINED | WIRE_CMD_QUEUED)))
        return ERR_PROTOCOL;
    if ((flags & WIRE_CMD_IS) && !(flags & WIRE_CMD_IF))
        return ERR_PROTOCOL;
    if ((flags & WIRE_CMD_RECORD) &&
        (head[AT_KIND] != WIRE_CMD_REQUEST || (flags & CMD_CONDITION) != WIRE_CMD_RECORD))
        return ERR_PROTOCOL;
    if (head[AT_KIND] == WIRE_CMD_QUERY && get_u16(head + AT_KEY_LEN) > 0)
        return ERR_PROTOCOL; /* a read needs no idempotency key */
    if (get_u32(head + AT_ZEROS) != 0)
        return ERR_PROTOCOL;
    return get_u32(head + AT_COUNT) > LIMIT_STATEMENTS ? ERR_PROTOCOL : 0;
}

static bool migration_is_valid(const struct wire_load *l)
{
    const struct wire_load_migration *m = &l->migration;

    if (!wire_commands_are_valid(m->commands))
        return false;
    return m->id != 0 && m->page_count > 0 && m->page_count <= LIMIT_LOAD_BYTES / WIRE_PAGE_BYTES &&
           l->zero_pages == 0 && m->numbers.len % sizeof(uint32_t) == 0 &&
           l->bytes.len == m->numbers.len / sizeof(uint32_t) * WIRE_PAGE_BYTES;
}

static int load_open(struct wire_cmd *c)
{
    struct wire_reader r = wire_reader_of(c->body);
    struct wire_load *l = &c->load;

    l->id = wire_take_u64(&r);
    l->was_stored = (c->flags & WIRE_CMD_STORED) != 0;
    if ((c->flags & WIRE_CMD_RESTORE) && (l->origin = wire_take_u64(&r)) == 0)
        r.bad = true;
    if (c->kind < WIRE_CMD_LOAD_DROP)
        l->at = wire_take_u64(&r);
    if (c->kind == WIRE_CMD_LOAD_INSTALL) {
        l->digest = wire_take_u32(&r);
        l->sum = wire_take_u64(&r);
    }
    if ((c->flags & WIRE_CMD_IF_INDEX) && (l->if_index = wire_take_u64(&r)) == 0)
        r.bad = true;
    l->has_settings = (c->flags & WIRE_CMD_SETTINGS) != 0;
    const uint32_t settings = l->has_settings ? wire_take_u32(&r) : 0;
    l->index_build = l->has_settings ? wire_take_u16(&r) : 0;
    l->settings = wire_settings_unpack(settings);
    r.bad |= !wire_settings_are_valid(settings);
    if (c->flags & WIRE_CMD_MIGRATION) {
        l->migration.id = wire_take_u64(&r);
        l->migration.page_count = wire_take_u32(&r);
        l->migration.numbers = wire_take_slice(&r, wire_take_u32(&r));
        if (c->kind == WIRE_CMD_LOAD_INSTALL)
            l->migration.commands = wire_take_slice(&r, r.left);
    }
    if (c->kind == WIRE_CMD_LOAD_CHUNK) {
        if ((c->flags & WIRE_CMD_SPARSE) && (l->zero_pages = wire_take_u64(&r)) == 0)
            r.bad = true;
        l->bytes = wire_take_slice(&r, r.left);
        if (!chunk_is_valid(l))
            r.bad = true;
    }
    if ((c->flags & WIRE_CMD_MIGRATION) && !migration_is_valid(l))
        r.bad = true;
    if (l->id == 0 || l->at > LIMIT_LOAD_BYTES)
        r.bad = true;
    return wire_reader_end(&r);
}

bool wire_cmd_is_newer(struct slice payload)
{
    return payload.len > AT_KIND &&
           (payload.data[AT_VERSION] > CMD_VERSION || payload.data[AT_KIND] > CMD_KIND_LAST);
}

FLATTEN int wire_cmd_open(struct slice payload, bool sealed, struct wire_cmd *c)
{
    const uint8_t *head = payload.data;

    if (payload.len < WIRE_CMD_HEAD + CMD_CRC || payload.len > LIMIT_ENTRY_BYTES)
        return ERR_PROTOCOL;
    size_t body_len = payload.len - CMD_CRC;
    if (sealed && get_u32(head + body_len) != crc32c(0, head, body_len))
        return ERR_CORRUPT;
    if (head[AT_VERSION] != CMD_VERSION || wire_cmd_is_newer(payload))
        return ERR_VERSION;
    int rc = head_check(head, sealed);
    if (rc)
        return rc;
    size_t key_len = get_u16(head + AT_KEY_LEN);
    if (body_len - WIRE_CMD_HEAD < key_len || key_len > LIMIT_KEY_BYTES)
        return ERR_PROTOCOL;
    c->kind = (enum wire_cmd_kind)head[AT_KIND];
    c->flags = get_u16(head + AT_FLAGS);
    c->build = get_u16(head + AT_BUILD);
    c->wall_ns = (int64_t)get_u64(head + AT_WALL);
    c->idempotency_key = slice_of(head + WIRE_CMD_HEAD, key_len);
    c->statement_count = get_u32(head + AT_COUNT);
    c->params_left = 0;
    c->body = slice_of(head + WIRE_CMD_HEAD + key_len, body_len - WIRE_CMD_HEAD - key_len);
    c->load = (struct wire_load){0};
    if (c->kind > WIRE_CMD_QUERY) {
        c->record = slice_of(NULL, 0);
        c->if_index = 0;
        c->if_count = 0;
        c->rest = slice_of(NULL, 0);
        if (c->kind == WIRE_CMD_CATALOG)
            return wire_catalog_change_get(c->body, &(struct wire_catalog_change){0});
        return c->kind == WIRE_CMD_DELTA ? wire_delta_check(c->body) : load_open(c);
    }
    struct wire_reader r = wire_reader_of(c->body);
    if (c->flags & WIRE_CMD_JOINED)
        joined_pass(&r, c->statement_count);
    condition_take(&r, c);
    const uint8_t *from = r.at;
    statements_pass(&r, c->statement_count);
    if (r.bad)
        return ERR_PROTOCOL;
    c->rest = slice_of(from, (size_t)(r.at - from));
    return wire_reader_end(&r);
}

void wire_cmd_if_open(const struct wire_cmd *c, struct wire_cmd *condition)
{
    ASSERT(c->flags & WIRE_CMD_IF);
    *condition = *c;
    condition->statement_count = c->if_count;
    condition->params_left = 0;
    condition->rest = c->if_body;
}

void wire_joined_open(const struct wire_cmd *c, struct wire_joined *j)
{
    ASSERT(c->flags & WIRE_CMD_JOINED);
    ASSERT(c->rest.data >= c->body.data + sizeof(uint32_t));
    const uint8_t *table = c->body.data + sizeof(uint32_t);

    j->table = slice_of(table, (size_t)(c->rest.data - table));
    j->statements = c->rest;
    j->request = *c;
    j->request.idempotency_key = slice_of(NULL, 0);
}

const struct wire_cmd *wire_joined_next(struct wire_joined *j)
{
    struct wire_reader table = wire_reader_of(j->table), statements = wire_reader_of(j->statements);
    struct wire_cmd *c = &j->request;

    if (table.left == 0)
        return NULL;
    c->statement_count = wire_take_u32(&table);
    c->flags = wire_take_u8(&table) ? WIRE_CMD_QUEUED | WIRE_CMD_TRANSACTION : WIRE_CMD_QUEUED;
    statements_pass(&statements, c->statement_count);
    ASSERT(!table.bad); /* wire_cmd_open has validated all of it */
    ASSERT(!statements.bad);
    c->body = c->rest = slice_of(j->statements.data, j->statements.len - statements.left);
    j->table = slice_of(table.at, table.left);
    j->statements = slice_of(statements.at, statements.left);
    return c;
}

bool wire_cmd_must_log(struct slice payload)
{
    if (payload.len < WIRE_CMD_HEAD)
        return false;
    return get_u16(payload.data + AT_KEY_LEN) > 0 ||
           (get_u16(payload.data + AT_FLAGS) & CMD_CONDITION) != 0;
}

bool wire_cmd_has_record(struct slice payload)
{
    return payload.len >= WIRE_CMD_HEAD && (get_u16(payload.data + AT_FLAGS) & WIRE_CMD_RECORD);
}

bool wire_cmd_is_maintenance(struct slice payload)
{
    return payload.len >= WIRE_CMD_HEAD &&
           (get_u16(payload.data + AT_FLAGS) & WIRE_CMD_MAINTENANCE);
}

static void keep_rest(struct wire_cmd *c, const struct wire_reader *r)
{
    ASSERT(!r->bad); /* wire_cmd_open has validated all of it */
    c->rest = slice_of(r->at, r->left);
}

void wire_cmd_join(struct buf *b, struct slice payload)
{
    struct wire_cmd c;

    ASSERT(b->failed || buf_len(b) >= WIRE_CMD_HEAD);
    if (wire_cmd_open(payload, false, &c)) {
        wire_fail(b, ERR_PROTOCOL);
        return;
    }
    if (buf_append_slice(b, c.rest))
        return;
    uint8_t *count = head_of(b) + AT_COUNT;
    if (c.statement_count > LIMIT_STATEMENTS - get_u32(count))
        wire_fail(b, ERR_INVALID);
    else
        put_u32(count, get_u32(count) + c.statement_count);
    put_u64(head_of(b) + AT_OPEN_COUNT, 0); /* no parameter may follow */
}

FLATTEN int wire_cmd_next(struct wire_cmd *c, struct slice *sql, uint32_t *param_count)
{
    struct wire_reader r = wire_reader_of(c->rest);

    params_pass(&r, c->params_left);
    bool more = r.left > 0;
    c->params_left = 0;
    if (more)
        *param_count = c->params_left = take_statement(&r, sql);
    keep_rest(c, &r);
    return more ? 0 : ERR_EOF;
}

FLATTEN int wire_cmd_next_param(struct wire_cmd *c, struct wire_param *p)
{
    if (c->params_left == 0)
        return ERR_EOF;
    struct wire_reader r = wire_reader_of(c->rest);
    take_param(&r, p);
    c->params_left--;
    keep_rest(c, &r);
    return 0;
}
