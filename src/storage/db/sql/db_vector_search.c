/* db_vector_search.c — the table-valued function vector_top_k(index, vector, k). It scans the table
 * of the index and keeps the nearest rows in a heap, so its result is exact.
 * Source: https://sqlite.org/vtab.html#table_valued_functions */
#include "db_vector.h"

#include <math.h>

enum { COLUMN_INDEX, COLUMN_VECTOR, COLUMN_K, COLUMN_ID };

struct table {
    sqlite3_vtab base;
    sqlite3 *conn;
};

struct neighbor {
    float distance;
    int64_t row; /* its number in the scan; it decides between equal distances */
    sqlite3_value *key;
};

struct cursor {
    sqlite3_vtab_cursor base;
    struct neighbor *found; /* during the scan a heap with the farthest at its top, then sorted */
    size_t count, cap, at;
};

/* ---- the heap -------------------------------------------------------------------------------- */

static bool is_farther(const struct neighbor *a, const struct neighbor *b)
{
    return a->distance > b->distance || (a->distance == b->distance && a->row > b->row);
}

/* Replaces the top of the heap by n. */
static void top_replace(struct neighbor *heap, size_t count, struct neighbor n)
{
    size_t at = 0;

    ASSERT(count > 0);
    for (size_t child; (child = 2 * at + 1) < count; at = child) {
        child += child + 1 < count && is_farther(&heap[child + 1], &heap[child]);
        if (!is_farther(&heap[child], &n))
            break;
        heap[at] = heap[child];
    }
    heap[at] = n;
}

/* Keeps n if it is one of the k nearest. Returns false if memory is short. */
static bool neighbor_offer(struct cursor *c, size_t k, struct neighbor n)
{
    ASSERT(c->count <= k);
    ASSERT(c->count <= c->cap);
    if (c->count == k && !is_farther(c->found, &n))
        return true;
    if (c->count == c->cap) {
        struct neighbor *grown = sqlite3_realloc64(c->found, (2 * c->cap + 16) * sizeof(n));
        if (!grown)
            return false;
        c->found = grown;
        c->cap = 2 * c->cap + 16;
    }
    n.key = sqlite3_value_dup(n.key);
    if (c->count == k) {
        sqlite3_value_free(c->found->key);
        top_replace(c->found, k, n);
    } else {
        size_t at = c->count++;
        for (; at > 0 && is_farther(&n, &c->found[(at - 1) / 2]); at = (at - 1) / 2)
            c->found[at] = c->found[(at - 1) / 2];
        c->found[at] = n;
    }
    return n.key != NULL;
}

static void heap_sort(struct cursor *c)
{
    for (size_t count = c->count; count > 1; count--) {
        const struct neighbor farthest = c->found[0];
        top_replace(c->found, count - 1, c->found[count - 1]);
        c->found[count - 1] = farthest;
    }
}

static void cursor_clear(struct cursor *c)
{
    while (c->count > 0)
        sqlite3_value_free(c->found[--c->count].key);
    c->at = 0;
}

/* ---- the search ------------------------------------------------------------------------------ */

struct search {
    struct db_vector_index index;
    struct db_vector wanted;
    size_t k;
    struct err_text why;
};

/* Returns false with the error in s->why; then there is nothing to free. */
static bool vector_get(struct search *s, sqlite3_value *value, struct db_vector *out)
{
    if (!db_vector_read(value, s->index.type, out, &s->why))
        return false;
    if (out->count == s->index.count && out->type == s->index.type)
        return true;
    sqlite3_free(out->parsed);
    return out->count != s->index.count
               ? err_set(&s->why, 0, "vector index(search): dimensions are different: %u != %u",
                         out->count, s->index.count)
               : err_set(&s->why, 0,
                         "vector index(search): vector type differs from column type: %d != %d",
                         (int)out->type, (int)s->index.type);
}

/* Returns SQLite's result code. */
static int row_take(struct cursor *c, struct search *s, sqlite3_stmt *scan, int64_t row)
{
    sqlite3_value *value = sqlite3_column_value(scan, 0);
    struct db_vector v;
    bool ok = true;

    /* The index of a loaded file may not have checked its rows. */
    if (sqlite3_value_type(value) == SQLITE_NULL || !vector_get(s, value, &v))
        return db_exec_context()->machine_rc ? SQLITE_NOMEM : SQLITE_OK;
    if (c->count < s->k ||
        !db_vector_is_beyond(s->index.metric, &s->wanted, &v, c->found->distance)) {
        const float distance = db_vector_distance(s->index.metric, &s->wanted, &v);
        ok = neighbor_offer(c, s->k,
                            (struct neighbor){isnan(distance) ? INFINITY : distance, row,
                                              sqlite3_column_value(scan, 1)});
    }
    sqlite3_free(v.parsed);
    return ok ? SQLITE_OK : SQLITE_NOMEM;
}

static int table_scan(struct cursor *c, struct search *s, sqlite3 *conn)
{
    sqlite3_stmt *scan = NULL;

    ASSERT(c->count == 0);
    int rc = sqlite3_prepare_v2(conn, s->index.query, -1, &scan, NULL);
    for (int64_t row = 0; rc == SQLITE_OK && s->k > 0 && sqlite3_step(scan) == SQLITE_ROW; row++)
        rc = row_take(c, s, scan, row);
    int ended = sqlite3_finalize(scan);
    heap_sort(c);
    return rc ? rc : ended;
}

static bool k_read(sqlite3_value *value, struct search *s)
{
    const int type = sqlite3_value_type(value);
    const int64_t k = sqlite3_value_int64(value);

    s->k = (size_t)k;
    return ((type == SQLITE_INTEGER || type == SQLITE_FLOAT) && k >= 0 &&
            (double)k == sqlite3_value_double(value)) ||
           err_set(&s->why, 0,
                   "vector index(search): third parameter (k) must be a non-negative integer");
}

static int on_filter(sqlite3_vtab_cursor *base, int plan, const char *plan_text, int argc,
                     sqlite3_value **argv)
{
    struct cursor *c = (struct cursor *)base;
    sqlite3 *conn = ((struct table *)base->pVtab)->conn;
    struct search s = {.k = 0};
    int rc = SQLITE_ERROR;

    (void)plan;
    (void)plan_text;
    cursor_clear(c);
    if (argc != COLUMN_ID) {
        (void)err_set(&s.why, 0, "vector index(search): got %d parameters, expected 3", argc);
    } else if (k_read(argv[COLUMN_K], &s) &&
               db_vector_index_find(conn, (const char *)sqlite3_value_text(argv[COLUMN_INDEX]),
                                    &s.index, &s.why) &&
               vector_get(&s, argv[COLUMN_VECTOR], &s.wanted)) {
        rc = table_scan(c, &s, conn);
        sqlite3_free(s.wanted.parsed);
    }
    sqlite3_free(s.index.query);
    if (rc != SQLITE_OK)
        base->pVtab->zErrMsg =
            sqlite3_mprintf("%s", s.why.text[0] ? s.why.text : sqlite3_errmsg(conn));
    return rc;
}

/* ---- the virtual table ----------------------------------------------------------------------- */

static int on_connect(sqlite3 *conn, void *ctx, int argc, const char *const *argv,
                      sqlite3_vtab **out, char **error)
{
    int rc = sqlite3_declare_vtab(conn, "CREATE TABLE x(idx HIDDEN, vector HIDDEN, k HIDDEN, id)");
    struct table *t = rc == SQLITE_OK ? sqlite3_malloc(sizeof(*t)) : NULL;

    (void)ctx, (void)argc, (void)argv, (void)error;
    if (!t)
        return rc ? rc : SQLITE_NOMEM;
    *t = (struct table){.conn = conn};
    *out = &t->base;
    return sqlite3_vtab_config(conn, SQLITE_VTAB_INNOCUOUS);
}

static int on_disconnect(sqlite3_vtab *t)
{
    sqlite3_free(t);
    return SQLITE_OK;
}

/* The cost is high, so that a join runs the search in its outer loop. */
static int on_best_index(sqlite3_vtab *t, sqlite3_index_info *plan)
{
    int count = 0;

    (void)t;
    for (int column = 0; column < COLUMN_ID; column++) {
        for (int i = 0; i < plan->nConstraint && count == column; i++) {
            if (plan->aConstraint[i].iColumn != column ||
                plan->aConstraint[i].op != SQLITE_INDEX_CONSTRAINT_EQ)
                continue;
            if (!plan->aConstraint[i].usable)
                return SQLITE_CONSTRAINT;
            plan->aConstraintUsage[i].argvIndex = ++count;
            plan->aConstraintUsage[i].omit = true;
        }
    }
    plan->estimatedCost = 1e9;
    plan->estimatedRows = 10;
    return SQLITE_OK;
}

static int on_open(sqlite3_vtab *t, sqlite3_vtab_cursor **out)
{
    struct cursor *c = sqlite3_malloc(sizeof(*c));

    (void)t;
    if (!c)
        return SQLITE_NOMEM;
    *c = (struct cursor){.count = 0};
    *out = &c->base;
    return SQLITE_OK;
}

static int on_close(sqlite3_vtab_cursor *base)
{
    struct cursor *c = (struct cursor *)base;

    cursor_clear(c);
    sqlite3_free(c->found);
    sqlite3_free(c);
    return SQLITE_OK;
}

static int on_next(sqlite3_vtab_cursor *base)
{
    ((struct cursor *)base)->at++;
    return SQLITE_OK;
}

static int on_eof(sqlite3_vtab_cursor *base)
{
    const struct cursor *c = (struct cursor *)base;

    return c->at >= c->count;
}

static int on_column(sqlite3_vtab_cursor *base, sqlite3_context *result, int column)
{
    const struct cursor *c = (struct cursor *)base;

    if (column == COLUMN_ID)
        sqlite3_result_value(result, c->found[c->at].key);
    return SQLITE_OK;
}

/* Clients also join on the rowid of the function. */
static int on_rowid(sqlite3_vtab_cursor *base, sqlite3_int64 *rowid)
{
    const struct cursor *c = (struct cursor *)base;
    ASSERT(c->at < c->count);
    sqlite3_value *key = c->found[c->at].key;

    *rowid = sqlite3_value_type(key) == SQLITE_INTEGER ? sqlite3_value_int64(key) : (int64_t)c->at;
    return SQLITE_OK;
}

int db_vector_search_install(sqlite3 *conn)
{
    static const sqlite3_module module = {
        .xConnect = on_connect,
        .xBestIndex = on_best_index,
        .xDisconnect = on_disconnect,
        .xOpen = on_open,
        .xClose = on_close,
        .xFilter = on_filter,
        .xNext = on_next,
        .xEof = on_eof,
        .xColumn = on_column,
        .xRowid = on_rowid,
    };

    return sqlite3_create_module(conn, "vector_top_k", &module, NULL);
}
