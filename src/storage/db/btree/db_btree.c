/* db_btree.c — locates the cells of a b-tree page, and decodes the fields of their records. */
#include "db_btree_int.h"

enum { COUNT_AT = 3, RIGHT_CHILD_AT = 8 }; /* in the header of a page */
enum { PAGE_NUMBER_BYTES = 4, VARINT_BYTES_MAX = 9 };

uint64_t db_varint_take(struct slice bytes, size_t *at)
{
    uint64_t value = 0;

    for (int i = 1; i <= VARINT_BYTES_MAX && *at < bytes.len; i++) {
        const uint8_t byte = bytes.data[(*at)++];
        value = i == VARINT_BYTES_MAX ? value << 8 | byte : value << 7 | (byte & 0x7FU);
        if (byte < 0x80)
            break;
    }
    return value;
}

/* ---- pages ----------------------------------------------------------------------------------- */

bool db_btree_page_get(struct db_btree_page *p, const uint8_t *bytes, uint32_t number,
                       size_t usable)
{
    ASSERT(usable >= WIRE_PAGE_BYTES - UINT8_MAX && usable <= WIRE_PAGE_BYTES);
    p->bytes = bytes;
    p->usable = usable;
    p->head = number == 1 ? FILE_HEADER_BYTES : 0;
    p->type = bytes[p->head];
    p->pointers = p->head + (db_btree_is_interior(p) ? 12 : 8);
    p->cell_count = get_be16(bytes + p->head + COUNT_AT);
    return (db_btree_is_interior(p) || p->type == DB_INDEX_LEAF || p->type == DB_TABLE_LEAF) &&
           p->pointers + 2 * p->cell_count <= usable;
}

/* SQLite ignores the high bits of a pointer too. */
static size_t cell_offset(const struct db_btree_page *p, size_t i)
{
    ASSERT(i < p->cell_count);
    return get_be16(p->bytes + p->pointers + 2 * i) % WIRE_PAGE_BYTES;
}

static uint32_t page_number_at(const struct db_btree_page *p, size_t at)
{
    return at + PAGE_NUMBER_BYTES <= WIRE_PAGE_BYTES ? get_be32(p->bytes + at) : 0;
}

uint32_t db_btree_child(const struct db_btree_page *p, size_t i)
{
    ASSERT(db_btree_is_interior(p));
    return page_number_at(p, i == p->cell_count ? p->head + RIGHT_CHILD_AT : cell_offset(p, i));
}

/* Returns how many bytes of a payload stay in the page ("B-tree Pages" in fileformat2.html). */
static size_t local_bytes(const struct db_btree_page *p, uint64_t payload_bytes)
{
    const size_t min = (p->usable - 12) * 32 / 255 - 23;
    const size_t max = p->type == DB_TABLE_LEAF ? p->usable - 35 : (p->usable - 12) * 64 / 255 - 23;

    if (payload_bytes <= max)
        return (size_t)payload_bytes;
    const size_t surplus = min + (size_t)((payload_bytes - min) % (p->usable - PAGE_NUMBER_BYTES));
    return surplus <= max ? surplus : min;
}

struct db_btree_cell db_btree_cell_get(const struct db_btree_page *p, size_t i)
{
    const struct slice page = slice_of(p->bytes, WIRE_PAGE_BYTES);
    struct db_btree_cell c = {.from = cell_offset(p, i)};

    c.content = c.from;
    if (db_btree_is_interior(p)) {
        c.child = page_number_at(p, c.from);
        c.content += PAGE_NUMBER_BYTES;
    }
    c.payload = c.content;
    if (p->type != DB_TABLE_INTERIOR)
        c.payload_bytes = db_varint_take(page, &c.payload);
    if (p->type == DB_TABLE_INTERIOR || p->type == DB_TABLE_LEAF)
        c.rowid = (int64_t)db_varint_take(page, &c.payload);
    const size_t local = local_bytes(p, c.payload_bytes);
    c.to = c.payload + local;
    c.overflow_bytes = c.payload_bytes - local;
    if (c.overflow_bytes > 0) {
        c.overflow = page_number_at(p, c.to);
        c.to += PAGE_NUMBER_BYTES;
    }
    return c;
}

/* ---- records --------------------------------------------------------------------------------- */

/* Serial types (fileformat2.html §2.1). Those from 1 to 6 are integers. */
enum { TYPE_NULL = 0, TYPE_REAL = 7, TYPE_ZERO = 8, TYPE_ONE = 9, TYPE_BLOB = 12 };

struct payload {
    const struct db_record *record;
    struct buf *bytes; /* its beginning */
    uint32_t next;     /* the overflow page that follows them */
};

/* Reads overflow pages until p->bytes has at least len bytes. */
static int payload_extend(struct payload *p, uint64_t len)
{
    const struct db_pages *file = p->record->file;
    uint8_t page[WIRE_PAGE_BYTES];

    if (len > p->record->cell.payload_bytes || len > p->bytes->max_bytes ||
        len / WIRE_PAGE_BYTES > file->count)
        return ERR_INVALID;
    while (!p->bytes->failed && buf_len(p->bytes) < len) {
        const int rc =
            db_pages_have(file, p->next) ? file->read(file->ctx, p->next, page) : ERR_INVALID;
        if (rc)
            return rc;
        p->next = get_be32(page);
        (void)buf_append(p->bytes, page + PAGE_NUMBER_BYTES, file->usable - PAGE_NUMBER_BYTES);
    }
    return p->bytes->failed;
}

struct field {
    uint64_t type, from, to;
};

static uint64_t type_bytes(uint64_t type)
{
    static const uint8_t sizes[TYPE_BLOB] = {0, 1, 2, 3, 4, 6, 8, 8};

    return type < TYPE_BLOB ? sizes[type] : (type - TYPE_BLOB) / 2;
}

/* header: of a record. Returns false if that has no such field. */
static bool field_find(struct slice header, uint32_t number, struct field *f)
{
    size_t at = 0;

    (void)db_varint_take(header, &at);
    f->to = header.len;
    for (uint32_t i = 0; i <= number; i++) {
        if (at == header.len || f->to > UINT32_MAX)
            return false;
        f->type = db_varint_take(header, &at);
        f->from = f->to;
        f->to += type_bytes(f->type);
    }
    return true;
}

static struct db_value value_of(uint64_t type, struct slice bytes)
{
    struct db_value v = {.type = DB_INTEGER, .integer = type == TYPE_ONE};

    if (type >= TYPE_BLOB)
        return (struct db_value){.type = type % 2 ? DB_TEXT : DB_BLOB, .bytes = bytes};
    if (type == TYPE_NULL || type > TYPE_ONE)
        return (struct db_value){.type = DB_NULL};
    if (type >= TYPE_ZERO)
        return v;
    uint64_t bits = bytes.data[0] >= 0x80 ? UINT64_MAX : 0; /* extends the sign */
    for (size_t i = 0; i < bytes.len; i++)
        bits = bits << 8 | bytes.data[i];
    if (type == TYPE_REAL) {
        v.type = DB_REAL;
        memcpy(&v.real, &bits, sizeof(v.real));
    } else {
        v.integer = (int64_t)bits;
    }
    return v;
}

int db_record_fields(const struct db_record *r, const uint32_t *numbers, uint32_t count,
                     struct buf *scratch, struct db_value *out)
{
    const struct db_btree_cell *c = &r->cell;
    struct payload p = {.record = r, .bytes = scratch, .next = c->overflow};
    uint32_t last = 0;
    size_t at = 0;
    struct field f;

    ASSERT(c->to <= r->page->usable);
    for (uint32_t i = 0; i < count; i++)
        last = numbers[i] > last ? numbers[i] : last;
    buf_truncate(scratch, 0);
    (void)buf_append(scratch, r->page->bytes + c->payload,
                     (size_t)(c->payload_bytes - c->overflow_bytes));
    const uint64_t header_bytes = db_varint_take(buf_slice(scratch), &at);
    int rc = payload_extend(&p, header_bytes);
    if (rc)
        return rc;
    if (!field_find(slice_of(buf_slice(scratch).data, (size_t)header_bytes), last, &f))
        return ERR_INVALID;
    rc = payload_extend(&p, f.to);
    const uint8_t *bytes = buf_slice(scratch).data;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        if (!field_find(slice_of(bytes, (size_t)header_bytes), numbers[i], &f))
            UNREACHABLE();
        out[i] = value_of(f.type, slice_of(bytes + f.from, (size_t)(f.to - f.from)));
    }
    return rc;
}
