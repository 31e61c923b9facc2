/* db_change.c — compares and encodes the change of a row. Numbers are little-endian.
 *
 *   change  u8 flags, with HAS_BEFORE and HAS_AFTER; text table; u32 count; u64 rowid for each side that
 *           exists; for each column: u8 assigned, and a value for each side that exists
 *   value   u8 enum db_type, and then u64 for a number, or text; or only SAME: as before the change
 *   text    u32 length, bytes */
#include "db_change_int.h"

enum { HAS_BEFORE = 0x40, HAS_AFTER = 0x80, SAME = 0xFF };

void db_change_fini(struct db_change *c)
{
    mem_free(c->columns);
    *c = (struct db_change){.columns = NULL};
}

/* Makes c a change of so many columns that are NULL. */
static int change_reset(struct db_change *c, uint32_t count)
{
    if (count > c->column_cap) {
        db_change_fini(c);
        c->columns = mem_alloc(mem_array_bytes(count, sizeof(*c->columns)));
        if (!c->columns)
            return ERR_NOMEM;
        c->column_cap = count;
    }
    *c = (struct db_change){
        .column_count = count, .column_cap = c->column_cap, .columns = c->columns};
    for (uint32_t i = 0; i < count; i++)
        c->columns[i] = (struct db_change_column){.assigned = DB_ASSIGNED_NOTHING};
    return 0;
}

int db_change_set(struct db_change *c, const struct db_row *before, const struct db_row *after)
{
    const struct db_row *const rows[DB_SIDES] = {before, after};
    const struct db_table *t = before->table ? before->table : after->table;

    if (change_reset(c, t->column_count))
        return ERR_NOMEM;
    c->table = slice_str(t->name);
    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        c->exists[side] = rows[side]->table != NULL;
        c->rowids[side] = c->exists[side] && t->has_rowid ? rows[side]->rowid : 0;
        for (uint32_t i = 0; c->exists[side] && i < t->column_count; i++) {
            struct db_value *v = &c->columns[i].values[side];
            sqlite3_value *value = db_row_value(rows[side], i);
            if (value)
                db_value_read(value, v);
            if (!value || (v->bytes.len > 0 && !v->bytes.data))
                return ERR_NOMEM;
        }
    }
    return 0;
}

bool db_row_pair_read(struct db_row_pair *p, const struct db_value *key)
{
    bool is_readable = true;

    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++) {
        struct db_table *t = p->tables[side];
        sqlite3_stmt *query = db_schema_query(p->schemas[side], &t->row, key, t->key_count);
        const int step = query ? sqlite3_step(query) : SQLITE_ERROR;
        p->at[side] =
            step == SQLITE_ROW ? db_row_of_query(t, query) : (struct db_row){.query = query};
        is_readable &= step == SQLITE_ROW || step == SQLITE_DONE;
    }
    return is_readable;
}

void db_row_pair_release(struct db_row_pair *p)
{
    (void)sqlite3_reset(p->at[DB_BEFORE].query);
    (void)sqlite3_reset(p->at[DB_AFTER].query);
}

/* ---- comparing ------------------------------------------------------------------------------- */

bool db_change_is_update(const struct db_change *c)
{
    return c->exists[DB_BEFORE] && c->exists[DB_AFTER];
}

bool db_change_column_differs(const struct db_change *c, uint32_t column)
{
    const struct db_value *x = &c->columns[column].values[DB_BEFORE];
    const struct db_value *y = &c->columns[column].values[DB_AFTER];

    return x->type != y->type || x->integer != y->integer || x->real != y->real ||
           !signbit(x->real) != !signbit(y->real) || !slice_equal(x->bytes, y->bytes);
}

bool db_change_is_empty(const struct db_change *c)
{
    bool is_empty = db_change_is_update(c) && c->rowids[DB_BEFORE] == c->rowids[DB_AFTER];

    for (uint32_t i = 0; is_empty && i < c->column_count; i++)
        is_empty = !db_change_column_differs(c, i);
    return is_empty;
}

uint64_t db_value_hash(const struct db_value *v)
{
    if (v->type == DB_TEXT || v->type == DB_BLOB)
        return v->bytes.data ? prng_hash(v->type, v->bytes.data, v->bytes.len)
                             : prng_hash(v->type, "", 0);
    if (v->type == DB_NULL)
        return 0;
    const bool is_whole =
        v->real >= -0x1p63 && v->real < 0x1p63 && v->real == (double)(int64_t)v->real;
    if (v->type == DB_REAL && !is_whole)
        return prng_hash(DB_REAL, &v->real, sizeof(v->real));
    return prng_mix(DB_INTEGER, (uint64_t)(v->type == DB_REAL ? (int64_t)v->real : v->integer));
}

static uint64_t row_hash(const struct db_change *c, enum db_side side)
{
    uint64_t hash = prng_mix(1, (uint64_t)c->rowids[side]);

    if (!c->exists[side])
        return 0;
    for (uint32_t i = 0; i < c->column_count; i++)
        hash = prng_mix(hash, db_value_hash(&c->columns[i].values[side]));
    return hash;
}

uint64_t db_change_effect(const struct db_change *c)
{
    return row_hash(c, DB_AFTER) - row_hash(c, DB_BEFORE);
}

/* ---- encoding -------------------------------------------------------------------------------- */

static void u64_put(struct buf *out, uint64_t v)
{
    uint8_t bytes[sizeof(v)];

    put_u64(bytes, v);
    (void)buf_append(out, bytes, sizeof(bytes));
}

static void sized_put(struct buf *out, struct slice text)
{
    db_append_u32(out, (uint32_t)text.len);
    (void)buf_append_slice(out, text);
}

void db_value_put(struct buf *out, const struct db_value *v)
{
    uint64_t bits = (uint64_t)v->integer;

    (void)buf_append_byte(out, (uint8_t)v->type);
    if (v->type == DB_REAL)
        memcpy(&bits, &v->real, sizeof(bits));
    if (v->type == DB_INTEGER || v->type == DB_REAL)
        u64_put(out, bits);
    else if (v->type != DB_NULL)
        sized_put(out, v->bytes);
}

void db_change_put(struct buf *out, const struct db_change *c)
{
    (void)buf_append_byte(out, (uint8_t)(c->flags | (c->exists[DB_BEFORE] ? HAS_BEFORE : 0) |
                                         (c->exists[DB_AFTER] ? HAS_AFTER : 0)));
    sized_put(out, c->table);
    db_append_u32(out, c->column_count);
    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++)
        if (c->exists[side])
            u64_put(out, (uint64_t)c->rowids[side]);
    for (uint32_t i = 0; i < c->column_count; i++) {
        (void)buf_append_byte(out, (uint8_t)c->columns[i].assigned);
        if (c->exists[DB_BEFORE])
            db_value_put(out, &c->columns[i].values[DB_BEFORE]);
        if (db_change_is_update(c) && !db_change_column_differs(c, i))
            (void)buf_append_byte(out, SAME);
        else if (c->exists[DB_AFTER])
            db_value_put(out, &c->columns[i].values[DB_AFTER]);
    }
}

/* ---- decoding -------------------------------------------------------------------------------- */

/* After the first invalid field it is bad, and returns zeros. */
struct reader {
    struct slice rest;
    bool is_bad;
};

static struct slice bytes_take(struct reader *r, size_t len)
{
    const struct slice bytes = slice_of(r->rest.data, len);

    r->is_bad |= len > r->rest.len;
    if (r->is_bad)
        return slice_str("");
    r->rest = slice_of(r->rest.data + len, r->rest.len - len);
    return bytes;
}

static uint64_t number_take(struct reader *r, size_t len)
{
    const struct slice bytes = bytes_take(r, len);
    uint8_t padded[sizeof(uint64_t)] = {0};

    memcpy(padded, bytes.data, bytes.len);
    return get_u64(padded);
}

static struct slice sized_take(struct reader *r)
{
    return bytes_take(r, (size_t)number_take(r, sizeof(uint32_t)));
}

static struct db_value value_take(struct reader *r, struct db_value before)
{
    const uint64_t type = number_take(r, 1);

    if (type == SAME)
        return before;
    r->is_bad |= type > DB_BLOB;
    struct db_value v = {.type = r->is_bad ? DB_NULL : (enum db_type)type};
    if (v.type == DB_INTEGER) {
        v.integer = (int64_t)number_take(r, sizeof(v.integer));
    } else if (v.type == DB_REAL) {
        const uint64_t bits = number_take(r, sizeof(bits));
        memcpy(&v.real, &bits, sizeof(bits));
    } else if (v.type != DB_NULL) {
        v.bytes = sized_take(r);
    }
    return v;
}

int db_change_take(struct slice *rest, struct db_change *c)
{
    struct reader r = {.rest = *rest};
    const uint64_t flags = number_take(&r, 1);
    const struct slice table = sized_take(&r);
    const uint64_t count = number_take(&r, sizeof(uint32_t));

    if (r.is_bad || count > r.rest.len || !(flags & (HAS_BEFORE | HAS_AFTER)))
        return ERR_CORRUPT;
    if (change_reset(c, (uint32_t)count))
        return ERR_NOMEM;
    c->table = table;
    c->flags = (uint8_t)(flags & (HAS_BEFORE - 1));
    c->exists[DB_BEFORE] = (flags & HAS_BEFORE) != 0;
    c->exists[DB_AFTER] = (flags & HAS_AFTER) != 0;
    for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++)
        if (c->exists[side])
            c->rowids[side] = (int64_t)number_take(&r, sizeof(int64_t));
    for (struct db_change_column *column = c->columns; column < c->columns + count; column++) {
        const uint64_t assigned = number_take(&r, 1);
        r.is_bad |= assigned > DB_ASSIGNED_COMPUTED;
        column->assigned = r.is_bad ? DB_ASSIGNED_NOTHING : (enum db_assigned)assigned;
        for (enum db_side side = DB_BEFORE; side < DB_SIDES; side++)
            if (c->exists[side])
                column->values[side] = value_take(&r, column->values[DB_BEFORE]);
    }
    *rest = r.rest;
    return r.is_bad ? ERR_CORRUPT : 0;
}
