/* db_dump_check.c — checks the rows of a dump against the constraints of their table (db_dump_check.h).
 *
 * An index cannot show that its keys are unique, because it may lack rows. Sorting the keys can, but takes
 * longer than the dump. So each key is hashed as its row passes, in such a way that equal keys have equal
 * hashes. SQLite sorts them only if a hash repeats, or if there is no memory for all hashes. */
#include "db_dump_check.h"

#include "db_int.h"
#include <rq/util/clamp.h>
#include <rq/util/endian.h>

enum { GROUPS = 64, GROUP_MIN = 16, PROBES_MAX = 256, HASHES_MAX = 8 * 1024 * 1024 };
enum { ANY_TYPE = 0xff };
enum {
    PART_NUMBER = 1,
    PART_DESCENDING = 3,
    PART_COLLATION,
    PART_IS_KEY
}; /* in PRAGMA index_xinfo */

enum affinity { AFFINITY_NONE, AFFINITY_TEXT, AFFINITY_NUMBER };

/* A value in the result of the query for the rows. */
struct column {
    const char *name; /* NULL: it is an expression of an index */
    int position;
    uint8_t types;          /* a bit for each SQLITE_* type that it may have */
    enum affinity affinity; /* that the INSERT applies */
};

struct key_part {
    struct column column;
    enum { COLLATION_BINARY, COLLATION_BUILT_IN, COLLATION_OTHER } collation;
};

/* Some hashes, none of which is 0. They are compared only at the end, and a group at a time, because one large set
 * would miss the cache for each row. */
struct group {
    uint64_t *hashes;
    size_t count, cap;
};

struct unique_key {
    struct unique_key *next;
    const char *index;
    struct key_part *parts;
    int part_count;
    int condition_position; /* of the WHERE of a partial index; -1: none */
    char *sort_sql;         /* it returns a row if two keys are equal */
    bool needs_sort;
    struct group groups[GROUPS]; /* by the high bits of a hash */
};

struct db_dump_check {
    sqlite3 *conn;
    const char *table;
    struct arena arena;
    struct column *columns; /* all of the table, by their number */
    int column_count;
    struct column *limited; /* those that may not have all types */
    int limited_count;
    int next_position;
    struct unique_key *keys;
    size_t hashes_cap; /* of all groups */
    struct err_text finding;
};

void db_dump_check_free(struct db_dump_check *c)
{
    if (!c)
        return;
    for (const struct unique_key *k = c->keys; k; k = k->next) {
        sqlite3_free(k->sort_sql);
        for (const struct group *g = k->groups; g < k->groups + GROUPS; g++)
            mem_free(g->hashes);
    }
    arena_fini(&c->arena);
    mem_free(c);
}

const char *db_dump_check_finding(const struct db_dump_check *c)
{
    return c->finding.text;
}

/* ---- the schema ------------------------------------------------------------------------------ */

/* format: for sqlite3_mprintf, with one name. */
static int prepare(const struct db_dump_check *c, const char *format, const char *name,
                   sqlite3_stmt **out)
{
    char *sql = sqlite3_mprintf(format, name);
    const int rc = sql ? sqlite3_prepare_v2(c->conn, sql, -1, out, NULL) : SQLITE_NOMEM;

    sqlite3_free(sql);
    return rc;
}

/* Finalizes a statement after a loop over its rows that ended with rc. */
static int finish(sqlite3_stmt *s, int rc)
{
    const int step_rc = sqlite3_finalize(s);

    return rc != SQLITE_OK ? rc : step_rc;
}

static const char *text_of(sqlite3_stmt *s, int column)
{
    const char *text = (const char *)sqlite3_column_text(s, column);
    return text ? text : "";
}

static const char *text_keep(struct db_dump_check *c, sqlite3_stmt *s, int column)
{
    return arena_dup(&c->arena, text_of(s, column), strlen(text_of(s, column)));
}

static bool is_like(const char *text, const char *pattern)
{
    return sqlite3_strlike(pattern, text, 0) == 0;
}

/* Source: https://sqlite.org/datatype3.html §3.1, https://sqlite.org/stricttables.html §3 */
static enum affinity affinity_of(const char *type, bool is_strict)
{
    if (is_like(type, "%INT%"))
        return AFFINITY_NUMBER;
    if (is_like(type, "%CHAR%") || is_like(type, "%CLOB%") || is_like(type, "%TEXT%"))
        return AFFINITY_TEXT;
    if (type[0] == '\0' || is_like(type, "%BLOB%") || (is_strict && is_like(type, "ANY")))
        return AFFINITY_NONE;
    return AFFINITY_NUMBER;
}

static uint8_t strict_types_of(const char *type)
{
    static const char *const patterns[] = {[SQLITE_INTEGER] = "INT%",
                                           [SQLITE_FLOAT] = "REAL",
                                           [SQLITE_TEXT] = "TEXT",
                                           [SQLITE_BLOB] = "BLOB"};

    for (int i = SQLITE_INTEGER; i <= SQLITE_BLOB; i++)
        if (is_like(type, patterns[i]))
            return (uint8_t)(1 << i | 1 << SQLITE_NULL);
    return ANY_TYPE;
}

/* s: at a row of PRAGMA table_xinfo. A virtual generated column is selected even without a constraint: if its
 * expression fails for a row, the INSERT would fail too. */
static int column_add(struct db_dump_check *c, sqlite3_stmt *s, bool is_strict, sqlite3_str *more)
{
    enum { AT_NAME = 1, AT_TYPE, AT_NOT_NULL, AT_HIDDEN = 6 };
    struct column *column = &c->columns[c->column_count++];

    *column = (struct column){.name = text_keep(c, s, AT_NAME),
                              .position = -1,
                              .types = is_strict ? strict_types_of(text_of(s, AT_TYPE)) : ANY_TYPE,
                              .affinity = affinity_of(text_of(s, AT_TYPE), is_strict)};
    if (sqlite3_column_int(s, AT_NOT_NULL))
        column->types &= (uint8_t)~(1 << SQLITE_NULL);
    if (sqlite3_column_int(s, AT_HIDDEN) == 0)
        column->position = c->next_position++;
    else
        sqlite3_str_appendf(more, ",\"%w\"", text_of(s, AT_NAME));
    return column->name ? SQLITE_OK : SQLITE_NOMEM;
}

/* The options of a table follow its last parenthesis. */
static bool is_strict_table(const char *definition)
{
    struct sql_tokens t;
    bool is_strict = false;

    sql_tokens_init(&t, slice_str(definition));
    for (struct sql_token x; (x = sql_tokens_next(&t)).kind != SQL_TOKEN_END;)
        is_strict = !slice_equal_str(x.text, ")") && (is_strict || sql_token_is(x, "STRICT"));
    return is_strict;
}

static int columns_read(struct db_dump_check *c, bool is_strict, sqlite3_str *more)
{
    sqlite3_stmt *s = NULL;
    size_t count = 0;
    int rc = prepare(c, "PRAGMA table_xinfo(%Q)", c->table, &s);

    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        count++;
    if (rc == SQLITE_OK)
        rc = sqlite3_reset(s);
    c->columns = arena_alloc(&c->arena, count * sizeof(struct column));
    c->limited = arena_alloc(&c->arena, count * sizeof(struct column));
    if (!c->columns || !c->limited)
        return finish(s, SQLITE_NOMEM);
    for (; rc == SQLITE_OK && count > 0 && sqlite3_step(s) == SQLITE_ROW; count--)
        rc = column_add(c, s, is_strict, more);
    for (struct column *x = c->columns; x < c->columns + c->column_count; x++) {
        if (x->position < 0)
            x->position = c->next_position++;
        if (x->types != ANY_TYPE)
            c->limited[c->limited_count++] = *x;
    }
    return finish(s, rc);
}

/* Takes the next term of the list in a CREATE INDEX, and the comma or parenthesis after it. */
static struct slice term_take(struct sql_tokens *t, bool is_descending)
{
    struct slice term = sql_tokens_until(t, ",");
    const struct sql_token last = sql_last_token(term);

    (void)sql_tokens_next(t);
    if (is_descending || sql_token_is(last, "ASC"))
        term.len -= last.text.len;
    return term;
}

/* Appends a part of a key as the INSERT will store it. */
static void sort_term_put(const struct column *column, sqlite3_str *terms)
{
    static const char *const formats[] = {
        [AFFINITY_NONE] = "\"%w\"",
        [AFFINITY_TEXT] = "iif(typeof(\"%w\")='blob',\"%w\",\"%w\"||'')",
        [AFFINITY_NUMBER] = "iif(\"%w\"=CAST(\"%w\" AS NUMERIC),CAST(\"%w\" AS NUMERIC),\"%w\")"};
    const char *name = column->name;

    sqlite3_str_appendf(terms, formats[column->affinity], name, name, name, name);
}

struct key_texts {
    struct sql_tokens definition; /* at the next term */
    struct slice where;           /* of a partial index; else "1" */
    sqlite3_str *more;            /* see db_dump_check_begin */
    sqlite3_str *terms, *filter;  /* of sort_sql */
};

/* The expression of a partial index may fail for the rows that are not in it. */
static void expression_put(const struct key_texts *t, struct slice term, sqlite3_str *out)
{
    sqlite3_str_appendf(out, "CASE WHEN %.*s THEN %.*s END", (int)t->where.len, t->where.data,
                        (int)term.len, term.data);
}

/* s: at a row of PRAGMA index_xinfo. */
static void key_part_add(struct db_dump_check *c, struct unique_key *k, sqlite3_stmt *s,
                         struct key_texts *t)
{
    const int number = sqlite3_column_int(s, PART_NUMBER);
    const char *collation = text_of(s, PART_COLLATION);
    const struct slice term = term_take(&t->definition, sqlite3_column_int(s, PART_DESCENDING));
    struct key_part *p = &k->parts[k->part_count++];

    sqlite3_str_appendall(t->terms, k->part_count > 1 ? ",(" : "(");
    if (number >= 0 && number < c->column_count) {
        p->column = c->columns[number];
        sort_term_put(&p->column, t->terms);
        sqlite3_str_appendf(t->filter, " AND \"%w\" NOTNULL", p->column.name);
    } else {
        p->column = (struct column){.position = c->next_position++};
        sqlite3_str_appendall(t->more, ",");
        expression_put(t, term, t->more);
        sqlite3_str_append(t->terms, (const char *)term.data, (int)term.len);
        sqlite3_str_appendall(t->filter, " AND ");
        expression_put(t, term, t->filter);
        sqlite3_str_appendall(t->filter, " NOTNULL");
    }
    sqlite3_str_appendf(t->terms, ") COLLATE \"%w\"", collation);
    p->collation = COLLATION_OTHER;
    if (is_like(collation, "BINARY"))
        p->collation = COLLATION_BINARY;
    else if (is_like(collation, "NOCASE") || is_like(collation, "RTRIM"))
        p->collation = COLLATION_BUILT_IN;
    k->needs_sort |= p->collation == COLLATION_OTHER;
}

/* parts: PRAGMA index_xinfo, whose first `count` rows are the key. definition: may be empty if the index has
 * neither expressions nor a WHERE. */
static int key_read(struct db_dump_check *c, sqlite3_stmt *parts, size_t count,
                    const char *definition, sqlite3_str *more)
{
    struct unique_key *k = c->keys;
    struct key_texts t = {
        .more = more, .terms = sqlite3_str_new(c->conn), .filter = sqlite3_str_new(c->conn)};
    struct sql_token token;

    sql_tokens_init(&t.definition, slice_str(definition));
    do
        token = sql_tokens_next(&t.definition);
    while (token.kind != SQL_TOKEN_END && !slice_equal_str(token.text, "("));
    struct sql_tokens rest = t.definition;
    (void)sql_tokens_until(&rest, NULL);
    (void)sql_tokens_next(&rest); /* the end of the list */
    const bool is_partial = sql_tokens_take(&rest, "WHERE");
    const struct slice where = is_partial ? sql_tokens_until(&rest, NULL) : slice_str("1");
    t.where = where;
    for (; count > 0 && sqlite3_step(parts) == SQLITE_ROW; count--)
        key_part_add(c, k, parts, &t);
    if (is_partial) {
        k->condition_position = c->next_position++;
        sqlite3_str_appendf(more, ",iif(%.*s,1,0)", (int)where.len, where.data);
        sqlite3_str_appendf(t.filter, " AND (%.*s)", (int)where.len, where.data);
    }
    char *terms = sqlite3_str_finish(t.terms), *filter = sqlite3_str_finish(t.filter);
    if (terms && filter)
        k->sort_sql = sqlite3_mprintf(
            "SELECT 1 FROM \"%w\" NOT INDEXED WHERE 1%s GROUP BY %s HAVING count(*)>1", c->table,
            filter, terms);
    sqlite3_free(terms);
    sqlite3_free(filter);
    return k->sort_sql ? SQLITE_OK : SQLITE_NOMEM;
}

/* Adds the key of the index at this row of PRAGMA index_list. Its definition is only read if necessary,
 * because that scans the schema. */
static int key_add(struct db_dump_check *c, sqlite3_stmt *listed, sqlite3_str *more)
{
    enum { AT_NAME = 1, AT_PARTIAL = 4 };
    struct unique_key *k = arena_alloc(&c->arena, sizeof(*k));
    const char *index = text_keep(c, listed, AT_NAME);
    bool needs_definition = sqlite3_column_int(listed, AT_PARTIAL);
    sqlite3_stmt *parts = NULL, *s = NULL;
    size_t count = 0;

    if (!k || !index)
        return SQLITE_NOMEM;
    *k = (struct unique_key){.next = c->keys, .index = index, .condition_position = -1};
    c->keys = k;
    int rc = prepare(c, "PRAGMA index_xinfo(%Q)", index, &parts);
    for (; rc == SQLITE_OK && sqlite3_step(parts) == SQLITE_ROW &&
           sqlite3_column_int(parts, PART_IS_KEY);
         count++)
        needs_definition |= sqlite3_column_int(parts, PART_NUMBER) < 0;
    if (rc == SQLITE_OK)
        rc = sqlite3_reset(parts);
    k->parts = arena_alloc(&c->arena, count * sizeof(*k->parts));
    if (!k->parts)
        rc = SQLITE_NOMEM;
    if (rc == SQLITE_OK && needs_definition)
        rc = prepare(c, "SELECT sql FROM sqlite_schema WHERE type='index' AND name=%Q", index, &s);
    if (rc == SQLITE_OK)
        rc = key_read(c, parts, count, s && sqlite3_step(s) == SQLITE_ROW ? text_of(s, 0) : "",
                      more);
    return finish(parts, finish(s, rc));
}

int db_dump_check_begin(sqlite3 *conn, struct db_dump_table table, sqlite3_str *more,
                        struct db_dump_check **out)
{
    enum { AT_UNIQUE = 2 };
    struct db_dump_check *c = *out = mem_zalloc(sizeof(*c));
    sqlite3_stmt *s = NULL;

    if (!c)
        return SQLITE_NOMEM;
    *c = (struct db_dump_check){.conn = conn, .table = table.name, .next_position = table.first};
    arena_init(&c->arena, LIMIT_ENTRY_BYTES);
    int rc = columns_read(c, is_strict_table(table.definition), more);
    if (rc == SQLITE_OK)
        rc = prepare(c, "PRAGMA index_list(%Q)", table.name, &s);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        if (sqlite3_column_int(s, AT_UNIQUE))
            rc = key_add(c, s, more);
    return finish(s, rc);
}

/* ---- hashes ---------------------------------------------------------------------------------- */

/* Returns false if there is no memory for it. */
static bool group_add(struct db_dump_check *c, struct group *g, uint64_t hash)
{
    if (g->count == g->cap) {
        const size_t more = max_u64(g->cap, GROUP_MIN);
        uint64_t *grown = c->hashes_cap + more <= HASHES_MAX
                              ? mem_realloc(g->hashes, (g->cap + more) * sizeof(hash))
                              : NULL;
        if (!grown)
            return false;
        g->hashes = grown;
        g->cap += more;
        c->hashes_cap += more;
    }
    g->hashes[g->count++] = hash;
    return true;
}

/* slots: a set with linear probing, whose size is a power of two. Returns false if it may have the hash already. */
static bool slot_fill(uint64_t *slots, size_t size, uint64_t hash)
{
    for (size_t i = 0; i < PROBES_MAX; i++) {
        uint64_t *slot = &slots[(hash + i) & (size - 1)];
        if (*slot == hash)
            return false;
        if (*slot == 0) {
            *slot = hash;
            return true;
        }
    }
    return false;
}

/* Returns false if a hash repeats, or if that is not known. */
static bool group_is_distinct(const struct group *g)
{
    if (g->count < 2)
        return true;
    const size_t size = 4 * g->cap;
    uint64_t *slots = mem_zalloc(size * sizeof(*slots));
    bool is_distinct = slots != NULL;

    for (size_t i = 0; is_distinct && i < g->count; i++)
        is_distinct = slot_fill(slots, size, g->hashes[i]);
    mem_free(slots);
    return is_distinct;
}

/* prng_hash would take a tenth of the time of a dump. A weak hash can only cause a needless sort. */
static uint64_t word_hash(uint64_t seed, uint64_t word)
{
    const uint64_t product = ((seed ^ word) + 1) * UINT64_C(0x9e3779b97f4a7c15);

    return product ^ product >> 32;
}

static uint64_t bytes_hash(uint64_t seed, struct slice bytes)
{
    uint64_t tail = bytes.len;
    size_t at = 0;

    for (; bytes.len - at >= sizeof(seed); at += sizeof(seed))
        seed = word_hash(word_hash(seed, get_u64(bytes.data + at)), 0);
    for (; at < bytes.len; at++)
        tail = tail << 8 | bytes.data[at];
    return word_hash(seed, tail);
}

/* It serves both NOCASE, which stops at a NUL, and RTRIM. */
static uint64_t folded_hash(uint64_t seed, struct slice text)
{
    uint8_t folded[64];
    size_t len = text.len > 0 ? strnlen((const char *)text.data, text.len) : 0;

    while (len > 0 && text.data[len - 1] == ' ')
        len--;
    for (size_t at = 0; at < len; at += sizeof(folded)) {
        const size_t count = min_u64(len - at, sizeof(folded));
        for (size_t i = 0; i < count; i++)
            folded[i] = text.data[at + i] | ('a' - 'A');
        seed = bytes_hash(seed, slice_of(folded, count));
    }
    return seed;
}

/* A real number without a fraction equals an integer. */
static uint64_t real_bits(double value)
{
    uint64_t bits;

    if (value >= -0x1p63 && value < 0x1p63 && (double)(int64_t)value == value)
        return (uint64_t)(int64_t)value;
    memcpy(&bits, &value, sizeof(bits));
    return bits;
}

static uint64_t part_hash(uint64_t seed, const struct key_part *p, sqlite3_value *v, int type)
{
    if (p->column.affinity == AFFINITY_NUMBER && type == SQLITE_TEXT)
        type = sqlite3_value_numeric_type(v);
    if (p->column.affinity == AFFINITY_TEXT && type != SQLITE_BLOB)
        type = SQLITE_TEXT;
    if (type == SQLITE_INTEGER)
        return word_hash(seed, (uint64_t)sqlite3_value_int64(v));
    if (type == SQLITE_FLOAT)
        return word_hash(seed, real_bits(sqlite3_value_double(v)));
    const void *data = sqlite3_value_blob(v);
    const struct slice bytes = slice_of(data, data ? (size_t)sqlite3_value_bytes(v) : 0);
    if (type == SQLITE_TEXT && p->collation == COLLATION_BUILT_IN)
        return folded_hash(seed, bytes);
    return bytes_hash(seed, bytes);
}

/* Returns 0 if the row cannot conflict with another one. */
static uint64_t key_hash(const struct unique_key *k, sqlite3_value *const *row)
{
    uint64_t hash = 0;

    if (k->condition_position >= 0 && !sqlite3_value_int(row[k->condition_position]))
        return 0;
    for (const struct key_part *p = k->parts; p < k->parts + k->part_count; p++) {
        sqlite3_value *v = row[p->column.position];
        const int type = sqlite3_value_type(v);
        if (type == SQLITE_NULL)
            return 0;
        hash = part_hash(hash, p, v, type);
    }
    return word_hash(hash, 0) | UINT64_C(1) << 32;
}

/* ---- rows ------------------------------------------------------------------------------------ */

int db_dump_check_row(struct db_dump_check *c, sqlite3_value *const *row)
{
    for (const struct column *x = c->limited; x < c->limited + c->limited_count; x++) {
        const int type = sqlite3_value_type(row[x->position]);
        if (x->types >> type & 1)
            continue;
        (void)err_set(&c->finding, 0,
                      type == SQLITE_NULL ? "a NOT NULL column contains NULL: %s"
                                          : "a STRICT column contains a value of another type: %s",
                      x->name);
        return SQLITE_CONSTRAINT;
    }
    for (struct unique_key *k = c->keys; k; k = k->next) {
        const uint64_t hash = k->needs_sort ? 0 : key_hash(k, row);
        if (hash != 0)
            k->needs_sort = !group_add(c, &k->groups[hash / (UINT64_MAX / GROUPS + 1)], hash);
    }
    return SQLITE_OK;
}

int db_dump_check_end(struct db_dump_check *c)
{
    int rc = SQLITE_OK;

    for (struct unique_key *k = c->keys; rc == SQLITE_OK && k; k = k->next) {
        sqlite3_stmt *s = NULL;
        for (const struct group *g = k->groups; !k->needs_sort && g < k->groups + GROUPS; g++)
            k->needs_sort = !group_is_distinct(g);
        if (!k->needs_sort)
            continue;
        rc = sqlite3_prepare_v2(c->conn, k->sort_sql, -1, &s, NULL);
        if (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
            (void)err_set(&c->finding, 0, "two rows have the same key in the UNIQUE index %s",
                          k->index);
            rc = SQLITE_CONSTRAINT;
        }
        rc = finish(s, rc);
    }
    return rc;
}
