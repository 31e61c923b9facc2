/* db_fts5_flags.c — reads the segments of an FTS5 index side by side, in the order of terms and rowids.
 *
 *   structure   u32 cookie; varints: levels, segments, a counter; for each level from the newest: the
 *               segments in a merge, its segments; for each of them from the oldest: id, first and last leaf
 *   leaf        u16 offset of a rowid before the first term, or 0; u16 offset of the footer; terms, each
 *               followed by its entries; the footer has the offsets of the terms, as differences
 *   term        the length of its prefix from the previous term, unless it is the first of the leaf; the
 *               length of the rest; the rest
 *   entry       rowid, as a difference unless it is the first of the term or of the leaf; 2 * length of the
 *               positions + delete flag; the positions, which can continue in the next leaves.
 *               With detail=none: rowid; a zero byte for the flag; a second one if the row has the term
 *
 * Source: https://sqlite.org/fts5.html#fts5_data_structures */
#include "db_fts5_flags.h"
#include "db_btree_int.h"

enum {
    STRUCTURE_ID = 10,
    SEGMENT_SHIFT = 37, /* in the id of a leaf */
    SEGMENTS_MAX = 2000,
    LEAF_HEADER_BYTES = 4,
    LEAF_BYTES_MAX = 256 * 1024,
    TERM_BYTES_MAX = 64 * 1024,
};

struct segment {
    uint64_t id, next_leaf, last_leaf;
    struct buf leaf;
    struct slice rest, footer; /* what was not read of the leaf's content, and of its footer */
    uint64_t term_offset;      /* of the next term in the leaf; UINT64_MAX: there is none */
    bool is_first_term, is_first_rowid;
    /* The current entry. */
    bool has_entry, has_flag, is_live;
    struct buf term;
    int64_t rowid;
};

struct index {
    sqlite3_stmt *record; /* selects one by its id */
    bool has_positions;
    struct segment *segments; /* the newest first */
    size_t count;
};

/* ---- records --------------------------------------------------------------------------------- */

static struct slice bytes_take(struct slice *from, uint64_t len)
{
    const struct slice taken = slice_of(from->data, len < from->len ? (size_t)len : from->len);

    *from = slice_of(from->data + taken.len, from->len - taken.len);
    return taken;
}

static bool varint_take(struct slice *from, uint64_t *out)
{
    size_t len = 0;

    *out = db_varint_take(*from, &len);
    return bytes_take(from, len).len > 0;
}

/* These functions return 0; ERR_INVALID: the index is malformed; or as db_machine_code. */
static int record_read(const struct index *x, uint64_t id, struct buf *out)
{
    buf_truncate(out, 0);
    (void)sqlite3_bind_int64(x->record, 1, (int64_t)id);
    if (sqlite3_step(x->record) == SQLITE_ROW) {
        const void *bytes = sqlite3_column_blob(x->record, 0);
        if (bytes)
            (void)buf_append(out, bytes, (size_t)sqlite3_column_bytes(x->record, 0));
    }
    const int rc = sqlite3_reset(x->record);
    if (rc != SQLITE_OK && ((rc & 0xFF) != SQLITE_CORRUPT || db_exec_context()->machine_rc))
        return db_machine_code(rc);
    if (out->failed == ERR_NOMEM)
        return ERR_NOMEM;
    return buf_len(out) < LEAF_HEADER_BYTES ? ERR_INVALID : 0;
}

/* ---- one segment ----------------------------------------------------------------------------- */

static void term_offset_advance(struct segment *s)
{
    uint64_t distance;

    s->term_offset = varint_take(&s->footer, &distance) ? s->term_offset + distance : UINT64_MAX;
}

/* Continues at the first rowid or term of the next leaf, and so skips the rest of any positions. */
static int leaf_next(const struct index *x, struct segment *s)
{
    const int rc = record_read(x, s->id << SEGMENT_SHIFT | s->next_leaf++, &s->leaf);

    if (rc)
        return rc;
    s->footer = buf_slice(&s->leaf);
    const uint16_t rowid_offset = get_be16(s->footer.data);
    s->rest = bytes_take(&s->footer, get_be16(s->footer.data + 2));
    s->term_offset = 0;
    term_offset_advance(s);
    (void)bytes_take(&s->rest, rowid_offset ? rowid_offset : s->term_offset);
    s->is_first_term = s->is_first_rowid = true;
    return 0;
}

static bool is_at_term(const struct segment *s)
{
    return (uint64_t)(s->rest.data - buf_slice(&s->leaf).data) == s->term_offset;
}

static int term_take(struct segment *s)
{
    uint64_t prefix_len = 0, len;

    if ((!s->is_first_term && !varint_take(&s->rest, &prefix_len)) ||
        prefix_len > buf_len(&s->term) || !varint_take(&s->rest, &len) || len == 0)
        return ERR_INVALID;
    buf_truncate(&s->term, (size_t)prefix_len);
    const int rc = buf_append_slice(&s->term, bytes_take(&s->rest, len));
    s->is_first_term = false;
    s->is_first_rowid = true;
    term_offset_advance(s);
    return rc == 0 || rc == ERR_NOMEM ? rc : ERR_INVALID;
}

static bool zero_take(struct segment *s)
{
    if (s->rest.len == 0 || is_at_term(s) || s->rest.data[0] != 0)
        return false;
    (void)bytes_take(&s->rest, 1);
    return true;
}

static int entry_take(const struct index *x, struct segment *s)
{
    uint64_t rowid, size = 0;

    if (buf_len(&s->term) == 0 || !varint_take(&s->rest, &rowid) ||
        (x->has_positions && !varint_take(&s->rest, &size)))
        return ERR_INVALID;
    s->rowid = (int64_t)(s->is_first_rowid ? rowid : (uint64_t)s->rowid + rowid);
    s->is_first_rowid = false;
    s->has_entry = true;
    s->has_flag = x->has_positions ? size % 2 == 1 : zero_take(s);
    s->is_live = x->has_positions ? size > 1 : !s->has_flag || zero_take(s);
    (void)bytes_take(&s->rest, size / 2);
    return 0;
}

/* Clears has_entry at the end of the segment. */
static int entry_next(const struct index *x, struct segment *s)
{
    int rc = 0;

    s->has_entry = false;
    while (rc == 0 && !s->has_entry && (s->rest.len > 0 || s->next_leaf <= s->last_leaf)) {
        if (s->rest.len == 0)
            rc = leaf_next(x, s);
        else if (is_at_term(s))
            rc = term_take(s);
        else
            rc = entry_take(x, s);
    }
    return rc;
}

/* ---- all segments ---------------------------------------------------------------------------- */

static int level_take(struct index *x, struct slice *from, uint64_t total)
{
    uint64_t merging, count;

    if (!varint_take(from, &merging) || !varint_take(from, &count) || count > total - x->count)
        return ERR_INVALID;
    struct segment *level = x->segments + x->count;
    for (size_t i = 0; i < count; i++, x->count++) {
        buf_init(&level[i].leaf, LEAF_BYTES_MAX);
        buf_init(&level[i].term, TERM_BYTES_MAX);
    }
    for (size_t i = (size_t)count; i-- > 0;) {
        struct segment *s = &level[i];
        if (!varint_take(from, &s->id) || !varint_take(from, &s->next_leaf) ||
            !varint_take(from, &s->last_leaf) || s->last_leaf > INT32_MAX)
            return ERR_INVALID;
        if (s->next_leaf == 0) /* a merge that has not ended has taken all its entries */
            s->next_leaf = s->last_leaf + 1;
    }
    return 0;
}

/* With contentless_delete, a mark follows the cookie, and reads as too many levels. That is right, because
 * such a table deletes without flags. */
static int structure_take(struct index *x, struct slice from)
{
    uint64_t levels, total, counter;
    int rc = 0;

    (void)bytes_take(&from, sizeof(uint32_t));
    if (!varint_take(&from, &levels) || !varint_take(&from, &total) ||
        !varint_take(&from, &counter) || levels > SEGMENTS_MAX || total > SEGMENTS_MAX)
        return ERR_INVALID;
    x->segments = mem_zalloc(mem_array_bytes(((size_t)total + 1), sizeof(*x->segments)));
    if (!x->segments)
        return ERR_NOMEM;
    for (uint64_t i = 0; rc == 0 && i < levels; i++)
        rc = level_take(x, &from, total);
    return rc;
}

static int entries_compare(const struct segment *a, const struct segment *b)
{
    const struct slice x = buf_slice(&a->term), y = buf_slice(&b->term);
    const int order = memcmp(x.data, y.data, x.len < y.len ? x.len : y.len);

    if (order != 0)
        return order;
    if (x.len != y.len)
        return x.len < y.len ? -1 : 1;
    return (a->rowid > b->rowid) - (a->rowid < b->rowid);
}

/* Takes the lowest entry again and again, and of equal ones the newest. The next of those is the one that
 * it hides. */
static int segments_compare(struct index *x, bool *lacks)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < x->count; i++)
        rc = entry_next(x, &x->segments[i]);
    while (rc == 0 && !*lacks) {
        struct segment *lowest = NULL;
        const struct segment *hidden = NULL;
        size_t left = 0;
        for (struct segment *s = x->segments; s < x->segments + x->count; s++) {
            if (!s->has_entry)
                continue;
            const int order = left++ > 0 ? entries_compare(s, lowest) : -1;
            if (order < 0) {
                lowest = s;
                hidden = NULL;
            } else if (order == 0 && !hidden) {
                hidden = s;
            }
        }
        if (left < 2)
            break;
        *lacks = hidden && hidden->is_live && !lowest->has_flag;
        rc = entry_next(x, lowest);
    }
    return rc;
}

/* ---- the table ------------------------------------------------------------------------------- */

static bool abbreviates(struct slice text, const char *word)
{
    return text.len > 0 && sqlite3_strnicmp((const char *)text.data, word, (int)text.len) == 0;
}

/* arguments: the tokens after the name of the module. FTS5 accepts any prefix of an option and of its value. */
static bool has_positions(struct sql_tokens arguments)
{
    bool has = true;

    for (bool more = sql_tokens_take(&arguments, "("); more;
         more = sql_tokens_take(&arguments, ",")) {
        struct sql_tokens t;
        sql_tokens_init(&t, sql_tokens_argument(&arguments));
        if (abbreviates(sql_tokens_next(&t).text, "detail") && sql_tokens_take(&t, "="))
            has = !abbreviates(sql_token_unquoted(sql_tokens_next(&t)).text, "none");
    }
    return has;
}

static int table_check(const struct db_schema *s, const struct db_object *o, bool *lacks)
{
    struct sql_tokens arguments;
    struct buf structure;

    *lacks = false;
    if (!slice_equal_str_nocase(db_module_take(&arguments, o->sql).text, "fts5"))
        return 0;
    struct index x = {
        .record = db_schema_prepare(s, "SELECT block FROM main.\"%w_data\" WHERE id = ?", o->name),
        .has_positions = has_positions(arguments)};
    if (!x.record)
        return db_exec_context()->machine_rc;
    buf_init(&structure, LEAF_BYTES_MAX);
    int rc = record_read(&x, STRUCTURE_ID, &structure);
    rc = rc ? rc : structure_take(&x, buf_slice(&structure));
    rc = rc ? rc : segments_compare(&x, lacks);
    for (size_t i = 0; i < x.count; i++) {
        buf_fini(&x.segments[i].leaf);
        buf_fini(&x.segments[i].term);
    }
    mem_free(x.segments);
    buf_fini(&structure);
    (void)sqlite3_finalize(x.record);
    return rc == ERR_INVALID ? 0 : rc;
}

int db_fts5_each_unflagged(sqlite3 *conn, int (*visit)(void *ctx, const char *table), void *ctx)
{
    struct db_schema s = {.conn = NULL};
    int rc = db_schema_read(&s, conn);

    for (uint32_t i = 0; rc == 0 && i < s.count; i++) {
        bool lacks;
        rc = table_check(&s, &s.objects[i], &lacks);
        if (rc == 0 && lacks)
            rc = visit(ctx, s.objects[i].name);
    }
    db_schema_fini(&s);
    return rc == ERR_NOMEM ? db_context_failed(rc) : rc;
}
