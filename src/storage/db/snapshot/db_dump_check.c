/* db_dump_check.c — checks the rows of a dump against the constraints of their table (db_dump_check.h).
 *
 * An index cannot show that its keys are unique, because it may lack rows. Sorting the keys can, but takes
 * longer than the dump. So each key is hashed as its row passes, in such a way that equal keys have equal
 * hashes. The expressions of all indexes are computed in the same pass, because CREATE INDEX will compute them.
 *
 * If that pass cannot decide, a query for the one index does: if a hash repeats, if there is no memory for all
 * hashes, or if the rows have no room for more columns. */
#include "db_dump_check.h"

#include "db_int.h"
#include <rq/util/clamp.h>
#include <rq/util/endian.h>

enum { GROUPS = 64, GROUP_MIN = 16, PROBES_MAX = 256, HASHES_MAX = 8 * 1024 * 1024 };
enum { ANY_TYPE = 0xff };
enum { INDEX_NAME = 1, INDEX_UNIQUE, INDEX_ORIGIN, INDEX_PARTIAL }; /* in PRAGMA index_list */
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

/* Of an index that is unique, is partial or has expressions. */
struct key {
    struct key *next;
    const char *index;
    bool is_unique;
    struct key_part *parts;
    int part_count;
    char *terms;            /* the parts as the result of a query */
    struct slice where;     /* of a partial index; else "1" */
    int condition_position; /* of that WHERE; -1: none */
    bool needs_query;
    struct group groups[GROUPS]; /* by the high bits of a hash */
};

struct db_dump_check {
    sqlite3 *conn;
    const char *table;
    char *source; /* see db_dump_check_source */
    struct arena arena;
    struct column *columns; /* all of the table, by their number */
    int column_count;
    struct column *limited; /* those that may not have all types */
    int limited_count;
    int next_position;
    struct key *keys;
    size_t hashes_cap; /* of all groups */
    struct err_text finding;
};

void db_dump_check_free(struct db_dump_check *c)
{
    if (!c)
        return;
    for (const struct key *k = c->keys; k; k = k->next) {
        sqlite3_free(k->terms);
        for (const struct group *g = k->groups; g < k->groups + GROUPS; g++)
            mem_free(g->hashes);
    }
    sqlite3_free(c->source);
    arena_fini(&c->arena);
    mem_free(c);
}

const char *db_dump_check_finding(const struct db_dump_check *c)
{
    return c->finding.text;
}

const char *db_dump_check_source(const struct db_dump_check *c)
{
    return c->source;
}

/* ---- the schema ------------------------------------------------------------------------------ */

/* format: as for sqlite3_mprintf. */
static int prepare(const struct db_dump_check *c, sqlite3_stmt **out, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    char *sql = sqlite3_vmprintf(format, args);
    va_end(args);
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
static bool has_option(const char *definition, const char *word)
{
    struct sql_tokens t;
    bool is_found = false;

    sql_tokens_init(&t, slice_str(definition));
    for (struct sql_token x; (x = sql_tokens_next(&t)).kind != SQL_TOKEN_END;)
        is_found = !slice_equal_str(x.text, ")") && (is_found || sql_token_is(x, word));
    return is_found;
}

static int columns_read(struct db_dump_check *c, bool is_strict, sqlite3_str *more)
{
    sqlite3_stmt *s = NULL;
    size_t count = 0;
    int rc = prepare(c, &s, "PRAGMA table_xinfo(%Q)", c->table);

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

static bool is_expression(const struct db_dump_check *c, struct slice text)
{
    sqlite3_stmt *s = NULL;
    const int rc = prepare(c, &s, "SELECT (%.*s) FROM \"%w\"", (int)text.len, text.data, c->table);

    return finish(s, rc) != SQLITE_ERROR;
}

/* Takes the next term of the list in a CREATE INDEX, and the comma or parenthesis after it. A final ASC can
 * also be a name, which only SQLite can tell. */
static struct slice term_take(const struct db_dump_check *c, struct sql_tokens *t,
                              bool is_descending)
{
    struct slice term = sql_tokens_until(t, ",");
    const struct sql_token last = sql_last_token(term);

    (void)sql_tokens_next(t);
    if (is_descending || (sql_token_is(last, "ASC") && !is_expression(c, term)))
        term.len -= last.text.len;
    return term;
}

/* Appends a part of a key as the INSERT will store it. */
static void stored_term_put(const struct column *column, sqlite3_str *terms)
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
    sqlite3_str *more;            /* see db_dump_check_begin */
    sqlite3_str *terms;
};

/* Adds an expression to the query for the rows, and returns its position. That of a partial index may fail for
 * the rows that are not in the index. */
static int expression_select(struct db_dump_check *c, struct key *k, struct slice expression,
                             sqlite3_str *more)
{
    if (c->next_position >= sqlite3_limit(c->conn, SQLITE_LIMIT_COLUMN, -1)) {
        k->needs_query = true;
        return -1;
    }
    sqlite3_str_appendf(more, ",CASE WHEN %.*s THEN %.*s END", (int)k->where.len, k->where.data,
                        (int)expression.len, expression.data);
    return c->next_position++;
}

/* s: at a row of PRAGMA index_xinfo. */
static void key_part_add(struct db_dump_check *c, struct key *k, sqlite3_stmt *s,
                         struct key_texts *t)
{
    const int number = sqlite3_column_int(s, PART_NUMBER);
    const char *collation = text_of(s, PART_COLLATION);
    const struct slice term = term_take(c, &t->definition, sqlite3_column_int(s, PART_DESCENDING));
    struct key_part *p = &k->parts[k->part_count++];

    sqlite3_str_appendall(t->terms, k->part_count > 1 ? ",(" : "(");
    if (number >= 0 && number < c->column_count) {
        p->column = c->columns[number];
        stored_term_put(&p->column, t->terms);
    } else {
        p->column = (struct column){.position = expression_select(c, k, term, t->more)};
        sqlite3_str_append(t->terms, (const char *)term.data, (int)term.len);
    }
    sqlite3_str_appendf(t->terms, ") COLLATE \"%w\"", collation);
    p->collation = COLLATION_OTHER;
    if (is_like(collation, "BINARY"))
        p->collation = COLLATION_BINARY;
    else if (is_like(collation, "NOCASE") || is_like(collation, "RTRIM"))
        p->collation = COLLATION_BUILT_IN;
    k->needs_query |= k->is_unique && p->collation == COLLATION_OTHER;
}

/* parts: PRAGMA index_xinfo, whose first `count` rows are the key. definition: in c->arena; may be empty if the
 * index has neither expressions nor a WHERE. */
static int key_read(struct db_dump_check *c, sqlite3_stmt *parts, size_t count,
                    const char *definition, sqlite3_str *more)
{
    struct key *k = c->keys;
    struct key_texts t = {.more = more, .terms = sqlite3_str_new(c->conn)};
    struct sql_token token;

    sql_tokens_init(&t.definition, slice_str(definition));
    do
        token = sql_tokens_next(&t.definition);
    while (token.kind != SQL_TOKEN_END && !slice_equal_str(token.text, "("));
    struct sql_tokens rest = t.definition;
    (void)sql_tokens_until(&rest, NULL);
    (void)sql_tokens_next(&rest); /* the end of the list */
    const bool is_partial = sql_tokens_take(&rest, "WHERE");
    k->where = is_partial ? sql_tokens_until(&rest, NULL) : slice_str("1");
    k->condition_position = is_partial ? expression_select(c, k, slice_str("1"), more) : -1;
    for (; count > 0 && sqlite3_step(parts) == SQLITE_ROW; count--)
        key_part_add(c, k, parts, &t);
    k->terms = sqlite3_str_finish(t.terms);
    return k->terms ? SQLITE_OK : SQLITE_NOMEM;
}

/* Reads it only if it is needed, because that scans the schema. */
static int definition_read(struct db_dump_check *c, const char *index, const char **out)
{
    sqlite3_stmt *s = NULL;
    int rc = prepare(c, &s, "SELECT sql FROM sqlite_schema WHERE type='index' AND name=%Q", index);

    if (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        *out = text_keep(c, s, 0);
    return finish(s, *out ? rc : SQLITE_NOMEM);
}

/* Adds the key of the index at this row of PRAGMA index_list, unless no row can fail for it. */
static int key_add(struct db_dump_check *c, sqlite3_stmt *listed, sqlite3_str *more)
{
    const bool is_unique = sqlite3_column_int(listed, INDEX_UNIQUE);
    bool has_expressions = sqlite3_column_int(listed, INDEX_PARTIAL);
    const char *definition = "";
    sqlite3_stmt *parts = NULL;
    size_t count = 0;

    int rc = prepare(c, &parts, "PRAGMA index_xinfo(%Q)", text_of(listed, INDEX_NAME));
    for (; rc == SQLITE_OK && sqlite3_step(parts) == SQLITE_ROW &&
           sqlite3_column_int(parts, PART_IS_KEY);
         count++)
        has_expressions |= sqlite3_column_int(parts, PART_NUMBER) < 0;
    if (rc == SQLITE_OK)
        rc = sqlite3_reset(parts);
    if (rc != SQLITE_OK || (!is_unique && !has_expressions))
        return finish(parts, rc);
    struct key *k = arena_alloc(&c->arena, sizeof(*k));
    if (!k)
        return finish(parts, SQLITE_NOMEM);
    *k = (struct key){.next = c->keys,
                      .index = text_keep(c, listed, INDEX_NAME),
                      .is_unique = is_unique,
                      .parts = arena_alloc(&c->arena, count * sizeof(*k->parts))};
    c->keys = k;
    if (!k->index || !k->parts)
        rc = SQLITE_NOMEM;
    if (rc == SQLITE_OK && has_expressions)
        rc = definition_read(c, k->index, &definition);
    if (rc == SQLITE_OK)
        rc = key_read(c, parts, count, definition, more);
    return finish(parts, rc);
}

int db_dump_check_begin(sqlite3 *conn, struct db_dump_table table, sqlite3_str *more,
                        struct db_dump_check **out)
{
    struct db_dump_check *c = *out = mem_zalloc(sizeof(*c));
    const bool has_rowid = !has_option(table.definition, "WITHOUT");
    sqlite3_stmt *s = NULL;

    if (!c)
        return SQLITE_NOMEM;
    *c = (struct db_dump_check){.conn = conn, .table = table.name, .next_position = table.first};
    arena_init(&c->arena, LIMIT_ENTRY_BYTES);
    if (has_rowid)
        c->source = sqlite3_mprintf("\"%w\" NOT INDEXED", table.name);
    int rc = columns_read(c, has_option(table.definition, "STRICT"), more);
    if (rc == SQLITE_OK)
        rc = prepare(c, &s, "PRAGMA index_list(%Q)", table.name);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
        /* SQLite ignores NOT INDEXED for a table without a rowid. */
        if (!c->source && !has_rowid && strcmp(text_of(s, INDEX_ORIGIN), "pk") == 0)
            c->source =
                sqlite3_mprintf("\"%w\" INDEXED BY \"%w\"", table.name, text_of(s, INDEX_NAME));
        rc = key_add(c, s, more);
    }
    rc = finish(s, rc);
    return rc == SQLITE_OK && !c->source ? SQLITE_NOMEM : rc;
}

/* ---- hashes ---------------------------------------------------------------------------------- */

/* Returns false if there is no memory for it. */
static bool group_add(struct db_dump_check *c, struct group *g, uint64_t hash)
{
    if (g->count == g->cap) {
        const size_t more = max_u64(g->cap, GROUP_MIN);
        uint64_t *grown = c->hashes_cap + more <= HASHES_MAX
                              ? mem_realloc(g->hashes, mem_array_bytes(g->cap + more, sizeof(hash)))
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

/* Returns false if a hash repeats, or if that is not known. The groups share one set, because new memory costs
 * more than the comparison. */
static bool hashes_are_distinct(const struct key *k)
{
    size_t size = 0;

    for (const struct group *g = k->groups; g < k->groups + GROUPS; g++)
        size = max_u64(size, 4 * g->cap);
    if (size == 0)
        return true;
    uint64_t *slots = mem_alloc(mem_array_bytes(size, sizeof(*slots)));
    bool is_distinct = slots != NULL;
    for (const struct group *g = k->groups; is_distinct && g < k->groups + GROUPS; g++) {
        memset(slots, 0, size * sizeof(*slots));
        for (size_t i = 0; is_distinct && i < g->count; i++)
            is_distinct = slot_fill(slots, size, g->hashes[i]);
    }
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
static uint64_t key_hash(const struct key *k, sqlite3_value *const *row)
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
    for (struct key *k = c->keys; k; k = k->next) {
        const uint64_t hash = k->needs_query || !k->is_unique ? 0 : key_hash(k, row);
        if (hash != 0)
            k->needs_query = !group_add(c, &k->groups[hash / (UINT64_MAX / GROUPS + 1)], hash);
    }
    return SQLITE_OK;
}

/* A unique key gives only the values that repeat, any other key gives all. */
static int key_query_prepare(const struct db_dump_check *c, const struct key *k, sqlite3_stmt **out)
{
    sqlite3_str *text = sqlite3_str_new(c->conn);

    sqlite3_str_appendf(text, "SELECT %s FROM %s WHERE %.*s", k->terms, c->source,
                        (int)k->where.len, k->where.data);
    if (k->is_unique) {
        for (int i = 1; i <= k->part_count; i++)
            sqlite3_str_appendf(text, "%s%d", i > 1 ? "," : " GROUP BY ", i);
        sqlite3_str_appendall(text, " HAVING count(*)>1");
    }
    char *sql = sqlite3_str_finish(text);
    const int rc = sql ? sqlite3_prepare_v2(c->conn, sql, -1, out, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc;
}

static bool has_null(sqlite3_stmt *s)
{
    for (int i = 0; i < sqlite3_column_count(s); i++)
        if (sqlite3_column_type(s, i) == SQLITE_NULL)
            return true;
    return false;
}

static int key_query(struct db_dump_check *c, const struct key *k)
{
    sqlite3_stmt *s = NULL;
    int rc = key_query_prepare(c, k, &s);

    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        if (k->is_unique && !has_null(s))
            rc = err_set(&c->finding, SQLITE_CONSTRAINT,
                         "two rows have the same key in the UNIQUE index %s", k->index);
    rc = finish(s, rc);
    if (rc == SQLITE_ERROR)
        rc = err_set(&c->finding, SQLITE_CONSTRAINT, "%s", sqlite3_errmsg(c->conn));
    return rc;
}

int db_dump_check_end(struct db_dump_check *c)
{
    int rc = SQLITE_OK;

    for (const struct key *k = c->keys; rc == SQLITE_OK && k; k = k->next)
        if (k->needs_query || !hashes_are_distinct(k))
            rc = key_query(c, k);
    return rc;
}
