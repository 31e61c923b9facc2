/* api_statement_list.c — merges, sorts and writes the statements of several members. A percentile
 * cannot be computed from those of the members, so they send their histograms. */
#include "api_statements.h"

#include <rq/catalog.h>
#include <rq/json/fields.h>
#include <rq/node/statements.h>
#include <rq/sql.h>
#include <rq/util/clamp.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <stdlib.h>

enum { BYTES_MAX = 64 * 1024 * 1024 };

/* The fields of struct db_call_totals, and one that is computed. */
static const struct measure {
    char name[16];
    uint8_t offset;
    bool is_time;
} measures[] = {
    {"calls", offsetof(struct db_call_totals, calls), false},
    {"errors", offsetof(struct db_call_totals, errors), false},
    {"conflicts", offsetof(struct db_call_totals, conflicts), false},
    {"rows_returned", offsetof(struct db_call_totals, rows_returned), false},
    {"rows_changed", offsetof(struct db_call_totals, rows_changed), false},
    {"scan_steps", offsetof(struct db_call_totals, scan_steps), false},
    {"total_time", offsetof(struct db_call_totals, total_ns), true},
    {"wait_time", offsetof(struct db_call_totals, wait_ns), true},
    {"max_time", offsetof(struct db_call_totals, max_ns), true},
    {"p99_time", 0, true},
};
enum { MEASURES = sizeof(measures) / sizeof(measures[0]), MEASURE_P99 = MEASURES - 1 };

struct row {
    uint64_t database_id, id;
    struct slice database;
    uint64_t rank;    /* the measure by which it is sorted */
    uint64_t idle_ns; /* since its last call; the clocks of the members differ */
    const struct node_statement *statement;
    struct node_statement *sum; /* the same, if the list owns it */
};

/* ---- measures -------------------------------------------------------------------------------- */

int api_statement_order(struct slice name)
{
    for (int i = 0; i < MEASURES; i++)
        if (slice_equal_str(name, measures[i].name))
            return i;
    return -1;
}

static uint64_t p99_ns(const struct node_statement *s)
{
    const uint64_t wanted = s->totals.calls - s->totals.calls / 100;
    uint64_t seen = 0;

    for (uint32_t i = 0; i + 1 < DB_CALL_BUCKETS; i++) {
        seen += s->buckets[i];
        if (seen >= wanted)
            return min_u64(histogram_bound(2 * i), s->totals.max_ns);
    }
    return s->totals.max_ns;
}

static uint64_t measure_of(const struct node_statement *s, int measure)
{
    uint64_t value;

    if (measure == MEASURE_P99)
        return p99_ns(s);
    memcpy(&value, (const char *)&s->totals + measures[measure].offset, sizeof(value));
    return value;
}

/* Returns true if the text explains why the statement reads many rows for each of its result: it
 * summarizes, skips or matches patterns, and selects no rows by equality. */
static bool is_meant_to_scan(struct slice sql)
{
    struct sql_tokens tokens = {.input = sql};
    struct sql_token last = sql_tokens_first(&tokens);
    bool scans = false, has_where = false;

    if (!text_is_one_of(last.text, "SELECT WITH INSERT REPLACE UPDATE DELETE"))
        return true;
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END; last = t) {
        if (has_where && text_is_one_of(t.text, "= == IN") &&
            !text_is_one_of(last.text, "< > ! NOT"))
            return false;
        has_where |= sql_token_is(t, "WHERE");
        scans |= text_is_one_of(t.text, "GROUP DISTINCT UNION OFFSET LIKE GLOB REGEXP");
        scans |= sql_token_is(t, "(") &&
                 text_is_one_of(last.text, "COUNT SUM TOTAL AVG GROUP_CONCAT STRING_AGG "
                                           "JSON_GROUP_ARRAY JSON_GROUP_OBJECT RANDOM");
    }
    return scans;
}

/* The last call decides, so that the hint ends when the index exists. */
static bool lacks_index(const struct node_statement *s)
{
    enum { STEPS_MIN = 1000, STEPS_PER_ROW_MIN = 10 };
    const struct db_call_totals *t = &s->totals;

    return s->last_scan_steps >= STEPS_MIN &&
           t->scan_steps / STEPS_PER_ROW_MIN >= t->rows_returned + t->rows_changed &&
           !is_meant_to_scan(s->sql);
}

/* ---- rows ------------------------------------------------------------------------------------ */

static size_t rows_count(const struct buf *rows)
{
    return buf_len(rows) / sizeof(struct row);
}

static struct row *row_at(const struct buf *rows, size_t i)
{
    return (struct row *)(void *)rows->data + i;
}

static int row_compare_ids(const void *left, const void *right)
{
    const struct row *a = left, *b = right;

    if (a->database_id != b->database_id)
        return a->database_id < b->database_id ? -1 : 1;
    return (a->id > b->id) - (a->id < b->id);
}

static int row_compare(const void *left, const void *right)
{
    const struct row *a = left, *b = right;

    if (a->rank != b->rank)
        return a->rank > b->rank ? -1 : 1;
    return row_compare_ids(a, b);
}

static void rows_sort(const struct buf *rows, int order)
{
    for (size_t i = 0; i < rows_count(rows); i++)
        row_at(rows, i)->rank = measure_of(row_at(rows, i)->statement, order);
    if (rows_count(rows) > 1)
        qsort(rows->data, rows_count(rows), sizeof(struct row), row_compare);
}

static void row_copy(struct api_statement_list *l, struct row row)
{
    const struct slice sql = row.statement->sql;
    const char *text = arena_dup(&l->arena, sql.data, sql.len);
    const char *name = arena_dup(&l->arena, row.database.data, row.database.len);

    row.sum = arena_alloc(&l->arena, sizeof(*row.sum));
    if (!text || !name || !row.sum) {
        l->rows.failed = ERR_NOMEM;
        return;
    }
    *row.sum = *row.statement;
    row.sum->sql = slice_of(text, sql.len);
    row.statement = row.sum;
    row.database = slice_of(name, row.database.len);
    (void)buf_append(&l->rows, &row, sizeof(row));
}

/* The first sorted_count rows are in the order of row_compare_ids. */
static void row_merge(struct api_statement_list *l, size_t sorted_count, const struct row *added)
{
    size_t low = 0, high = sorted_count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (row_compare_ids(row_at(&l->rows, middle), added) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == sorted_count || row_compare_ids(row_at(&l->rows, low), added) != 0) {
        row_copy(l, *added);
        return;
    }
    struct row *row = row_at(&l->rows, low);
    db_call_totals_add(&row->sum->totals, &added->statement->totals);
    for (uint32_t b = 0; b < DB_CALL_BUCKETS; b++)
        row->sum->buckets[b] += added->statement->buckets[b];
    if (added->idle_ns < row->idle_ns) {
        row->idle_ns = added->idle_ns;
        row->sum->last_scan_steps = added->statement->last_scan_steps;
    }
}

void api_statement_list_init(struct api_statement_list *l, int order)
{
    *l = (struct api_statement_list){.order = order};
    arena_init(&l->arena, BYTES_MAX);
    buf_init(&l->rows, BYTES_MAX);
}

void api_statement_list_fini(struct api_statement_list *l)
{
    arena_fini(&l->arena);
    buf_fini(&l->rows);
}

/* ---- input ----------------------------------------------------------------------------------- */

static void local_row_add(void *rows, const struct catalog_record *record,
                          const struct node_statement *s)
{
    const struct row row = {.database_id = record->database.id,
                            .id = s->id,
                            .database = slice_str(record->database.name),
                            .statement = s};

    (void)buf_append(rows, &row, sizeof(row));
}

void api_statement_list_add_local(struct api_statement_list *l, const struct api *a,
                                  const struct catalog_record *database)
{
    const uint64_t now_ns = env_now_ns(a->env);
    struct buf rows;

    ASSERT(rows_count(&l->rows) == 0);
    buf_init(&rows, BYTES_MAX);
    l->omitted_calls += node_statements_visit(a->node, database, local_row_add, &rows);
    rows_sort(&rows, l->order);
    for (size_t i = 0; i < rows_count(&rows); i++) {
        struct row *row = row_at(&rows, i);
        row->idle_ns = now_ns - row->statement->last_ns;
        if (i < API_STATEMENTS_MAX)
            row_copy(l, *row);
        else
            l->omitted_calls += row->statement->totals.calls;
    }
    if (rows.failed)
        l->rows.failed = rows.failed;
    buf_fini(&rows);
}

static int raw_row_add(struct api_statement_list *l, size_t sorted_count,
                       const struct json_value *v)
{
    struct node_statement s = {.sql = json_member_text(v, "sql"),
                               .last_scan_steps = json_member_u64(v, "last_scan_steps")};
    struct row row = {.database_id = json_member_u64(v, "database_id"),
                      .database = json_member_text(v, "database"),
                      .idle_ns = json_member_u64(v, "idle"),
                      .statement = &s};
    int64_t bucket, calls;

    if (!hex_parse(json_member_text(v, "id"), &row.id) || s.sql.len == 0 ||
        !wire_database_name_is_valid(row.database))
        return ERR_INVALID;
    for (int i = 0; i < MEASURE_P99; i++) {
        const uint64_t value = json_member_u64(v, measures[i].name);
        memcpy((char *)&s.totals + measures[i].offset, &value, sizeof(value));
    }
    for (const struct json_value *b = json_first(json_member(v, "buckets")); b; b = b->next->next) {
        if (!b->next || !json_value_i64(b, &bucket) || !json_value_i64(b->next, &calls) ||
            bucket < 0 || bucket >= DB_CALL_BUCKETS)
            return ERR_INVALID;
        s.buckets[bucket] = (uint64_t)calls;
    }
    row_merge(l, sorted_count, &row);
    return 0;
}

int api_statement_list_add_raw(struct api_statement_list *l, struct slice json)
{
    struct json_value *root;
    struct arena arena;
    const size_t sorted_count = rows_count(&l->rows);

    if (sorted_count > 1)
        qsort(l->rows.data, sorted_count, sizeof(struct row), row_compare_ids);
    arena_init(&arena, BYTES_MAX);
    int rc = json_value_read(json, 0, &arena, &root);
    const struct json_value *list = json_member(root, "statements");
    if (list && list->count > API_STATEMENTS_MAX)
        rc = ERR_INVALID;
    for (const struct json_value *v = json_first(list); v && rc == 0; v = v->next)
        rc = raw_row_add(l, sorted_count, v);
    l->omitted_calls += json_member_u64(root, "omitted_calls");
    arena_fini(&arena);
    return rc;
}

/* ---- output ---------------------------------------------------------------------------------- */

static void raw_fields_put(const struct row *row, struct json_writer *w)
{
    json_put_u64(w, "database_id", row->database_id);
    json_put_u64(w, "idle", row->idle_ns);
    json_put_u64(w, "last_scan_steps", row->statement->last_scan_steps);
    json_key_str(w, "buckets");
    json_array_begin(w);
    for (uint32_t i = 0; i < DB_CALL_BUCKETS; i++) {
        if (row->statement->buckets[i] == 0)
            continue;
        json_u64(w, i);
        json_u64(w, row->statement->buckets[i]);
    }
    json_array_end(w);
}

static void row_put(const struct row *row, bool raw, struct json_writer *w)
{
    char id[17];

    (void)snprintf(id, sizeof(id), "%016llx", (unsigned long long)row->id);
    json_object_begin(w);
    json_put_slice(w, "database", row->database);
    json_put_text(w, "id", id);
    json_put_slice(w, "sql", row->statement->sql);
    for (int i = 0; i < MEASURES; i++) {
        if (measures[i].is_time && !raw)
            json_put_seconds(w, measures[i].name, measure_of(row->statement, i));
        else
            json_put_u64(w, measures[i].name, measure_of(row->statement, i));
    }
    if (raw)
        raw_fields_put(row, w);
    else
        json_put_bool(w, "lacks_index", lacks_index(row->statement));
    json_object_end(w);
}

void api_statement_list_put(struct api_statement_list *l, uint64_t limit, bool raw,
                            struct json_writer *w)
{
    rows_sort(&l->rows, l->order);
    json_key_str(w, "statements");
    json_array_begin(w);
    for (size_t i = 0; i < rows_count(&l->rows) && i < limit; i++)
        row_put(row_at(&l->rows, i), raw, w);
    json_array_end(w);
    json_put_u64(w, "omitted_calls", l->omitted_calls);
}
