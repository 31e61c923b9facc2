/* stepwise.c — the order of the requests of a run, what it refuses, and the size of its steps.
 *
 *   DESCRIBE ─► EXPLAIN ─► BEGIN ─► STEP … STEP ─► END ─► DONE
 *                  └── continues ────┘ */
#include "stepwise_int.h"

#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <stdio.h>

/* A step is meant to take TARGET_MS. The leader rolls back one that exceeds LIMIT_MS, as where the selected
 * rows suddenly become dense. Only that reduces a step below ROWS_USUAL, because the time of a statement may
 * not depend on its rows. */
enum { TARGET_MS = 8, LIMIT_MS = 40, ROWS_USUAL = 100, ROWS_MAX = 1000 * 1000 };

enum phase { PHASE_DESCRIBE, PHASE_EXPLAIN, PHASE_BEGIN, PHASE_STEP, PHASE_END, PHASE_DONE };

struct stepwise {
    enum phase phase;
    bool continues, replaces; /* an earlier run */
    uint64_t step_rows;
    struct stepwise_status status;

    struct arena kept; /* the text of the statement, and the key */
    struct stepwise_statement statement;
    struct stepwise_sql sql;
    struct buf progress_table;
    char step_path[80];
};

/* ---- responses ------------------------------------------------------------------------------- */

static const struct json_value *item_at(const struct json_value *array, uint32_t position)
{
    const struct json_value *item = json_first(array);

    for (; item && position > 0; position--)
        item = item->next;
    return item;
}

static const struct json_value *rows_of(const struct json_value *results, uint32_t position)
{
    return json_member(item_at(results, position), "values");
}

static struct slice text_at(const struct json_value *row, uint32_t column)
{
    const struct json_value *value = item_at(row, column);

    return value ? value->text : slice_str("");
}

static uint64_t number_at(const struct json_value *row, uint32_t column)
{
    uint64_t n;

    return text_number(text_at(row, column), UINT64_MAX, &n) ? n : 0;
}

/* Fails if one of the first `count` statements has. */
static int results_check(const struct json_value *results, uint32_t count, struct err_text *why)
{
    for (const struct json_value *r = json_first(results); r && count > 0; r = r->next, count--) {
        const struct slice error = json_member_text(r, "error");
        if (text_contains(error, STEPWISE_VALIDITY))
            return err_set(why, ERR_SQL,
                           "the position of this run is no longer valid: its table was redefined, "
                           "its rows were renumbered, or another run has replaced it");
        if (error.len > 0)
            return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
    }
    return 0;
}

/* ---- the table ------------------------------------------------------------------------------- */

static int text_keep(struct stepwise *s, struct slice text, struct slice *out)
{
    const char *copy = arena_dup(&s->kept, text.data, text.len);

    *out = slice_of(copy, copy ? text.len : 0);
    return copy ? 0 : ERR_NOMEM;
}

static int primary_key_take(struct stepwise *s, const struct json_value *rows)
{
    struct stepwise_key *key = &s->sql.key;

    for (const struct json_value *row = json_first(rows); row; row = row->next) {
        struct stepwise_key_column *c = &key->columns[key->count++];
        TRY(text_keep(s, text_at(row, 1), &c->name));
        TRY(text_keep(s, text_at(row, 2), &c->collation));
    }
    return text_keep(s, text_at(json_first(rows), 0), &key->index);
}

/* A primary key without an index is the rowid. */
static int rowid_take(struct stepwise *s, const struct json_value *columns, bool key_has_index,
                      struct err_text *why)
{
    struct stepwise_key *key = &s->sql.key;
    struct slice rest = slice_str("rowid oid _rowid_"), name = slice_str("");

    for (const struct json_value *c = json_first(columns); c; c = c->next)
        if (!key_has_index && number_at(c, 1) > 0)
            name = text_at(c, 0);
    key->may_be_renumbered = name.len == 0;
    while (rest.len > 0) {
        const struct slice synonym = text_cut(&rest, ' ');
        const struct json_value *c = json_first(columns);
        while (c && !slice_equal_nocase(text_at(c, 0), synonym))
            c = c->next;
        if (!c && (name.len == 0 || stepwise_statement_assigns(&s->statement, synonym)))
            name = synonym; /* the caller refuses an assigned one */
    }
    if (name.len == 0)
        return err_set(why, ERR_INVALID, "columns of this table hide each name of its rowid");
    key->count = 1;
    key->columns[0].collation = slice_str("BINARY");
    return text_keep(s, name, &key->columns[0].name);
}

static int key_take(struct stepwise *s, const struct json_value *results, struct err_text *why)
{
    const struct json_value *table = json_first(rows_of(results, STEPWISE_TABLE));
    const struct json_value *primary = rows_of(results, STEPWISE_PRIMARY_KEY);
    struct stepwise_key *key = &s->sql.key;

    if (!slice_equal_str(text_at(table, 0), "table"))
        return err_set(why, ERR_INVALID,
                       "it needs an ordinary table, not a view or a virtual table");
    key->columns = arena_alloc(
        &s->kept, mem_array_bytes(1 + (primary ? primary->count : 0U), sizeof(*key->columns)));
    if (!key->columns)
        return ERR_NOMEM;
    if (number_at(table, 1))
        TRY(primary_key_take(s, primary));
    else
        TRY(rowid_take(s, rows_of(results, STEPWISE_COLUMNS), primary != NULL, why));
    for (const struct stepwise_key_column *c = key->columns; c < key->columns + key->count; c++)
        if (stepwise_statement_assigns(&s->statement, c->name))
            return err_set(why, ERR_INVALID,
                           "the steps follow the key of the table, so they cannot change %.*s",
                           (int)c->name.len, (const char *)c->name.data);
    return 0;
}

static int earlier_run_check(struct stepwise *s, const struct json_value *run, struct err_text *why)
{
    const char *table = s->status.progress_table;

    if (!run && s->continues)
        return err_set(why, ERR_NOT_FOUND,
                       "this table has no unfinished run: it has finished, or has never begun");
    /* A run whose first step has failed is simply replaced. That no row has changed would not suffice,
     * because that number omits the writes of triggers. */
    s->replaces = run && !s->continues && number_at(run, 2) == 0;
    if (!run || s->replaces)
        return 0;
    if (!slice_equal(text_at(run, 0), s->statement.whole))
        return err_set(why, ERR_INVALID,
                       "this table has an unfinished run of another statement: continue with the "
                       "text of SELECT statement FROM %s, or give it up with DROP TABLE %s",
                       table, table);
    if (!s->continues)
        return err_set(
            why, ERR_EXISTS,
            "this statement has an unfinished run: use .stepwise continue, or give it up with "
            "DROP TABLE %s",
            table);
    s->status.changed = number_at(run, 1);
    return 0;
}

static int description_take(struct stepwise *s, const struct json_value *results,
                            struct err_text *why)
{
    TRY(results_check(results, STEPWISE_EARLIER_RUN, why));
    TRY(key_take(s, results, why));
    TRY(earlier_run_check(s, json_first(rows_of(results, STEPWISE_EARLIER_RUN)), why));
    s->status.total = number_at(json_first(rows_of(results, STEPWISE_ROW_COUNT)), 0);
    s->phase = PHASE_EXPLAIN;
    return stepwise_sql_explain(&s->sql, rows_of(results, STEPWISE_COLUMNS));
}

/* A virtual table may read any table, as a full-text index does with its content. instruction: a row of EXPLAIN. */
static bool may_read(const struct json_value *instruction, const struct json_value *root_pages)
{
    enum { OPCODE = 1, P2 = 3 };

    if (slice_equal_str(text_at(instruction, OPCODE), "VOpen"))
        return true;
    if (!text_is_one_of(text_at(instruction, OPCODE), "OpenRead ReopenIdx"))
        return false;
    for (const struct json_value *page = json_first(root_pages); page; page = page->next)
        if (number_at(page, 0) == number_at(instruction, P2))
            return true;
    return false;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* A single row has no limit, so that the run always advances. */
static int step_compose(struct stepwise *s)
{
    s->phase = PHASE_STEP;
    s->status.stage = STEPWISE_UNFINISHED;
    (void)snprintf(s->step_path, sizeof(s->step_path),
                   "db/request?transaction&timings&db_timeout=%dms",
                   s->step_rows > 1 ? LIMIT_MS : 0);
    return stepwise_sql_step(&s->sql, s->step_rows);
}

static int explanation_take(struct stepwise *s, const struct json_value *results,
                            struct err_text *why)
{
    TRY(results_check(results, UINT32_MAX, why));
    for (const struct json_value *i = json_first(rows_of(results, STEPWISE_PROGRAM)); i;
         i = i->next)
        if (may_read(i, rows_of(results, STEPWISE_ROOT_PAGES)))
            return err_set(
                why, ERR_INVALID,
                "a subquery or a join reads the table itself, or a virtual table that may do "
                "so. Later steps would see the changes of earlier ones: copy what it needs "
                "into another table first");
    if (s->continues)
        return step_compose(s);
    s->phase = PHASE_BEGIN;
    return stepwise_sql_begin(&s->sql, s->replaces);
}

static uint64_t rows_after(uint64_t rows, double seconds)
{
    const double fitting = (double)rows * (double)TARGET_MS / 1000 / seconds;
    const uint64_t most = min_u64(2 * rows, ROWS_MAX);

    return seconds > 0 && fitting < (double)most
               ? clamp_u64((uint64_t)fitting, min_u64(most, ROWS_USUAL), most)
               : most;
}

static int step_take(struct stepwise *s, const struct json_value *results, struct err_text *why)
{
    const struct json_value *row = json_first(rows_of(results, results->count - 1));
    double seconds = 0;

    TRY(results_check(results, UINT32_MAX, why));
    if (!row)
        return err_set(why, ERR_SQL, "the table %s has lost its row", s->status.progress_table);
    s->status.changed = number_at(row, 1);
    s->status.examined = min_u64(number_at(row, 2), s->status.total);
    if (number_at(row, 0)) {
        s->phase = PHASE_END;
        return stepwise_sql_end(&s->sql);
    }
    for (const struct json_value *r = results->child; r; r = r->next)
        if (json_member_text(r, "time").len > 0)
            seconds += json_real_parse(json_member_text(r, "time"));
    s->step_rows = rows_after(s->step_rows, seconds);
    return step_compose(s);
}

static int response_take(struct stepwise *s, const struct json_value *response,
                         struct err_text *why)
{
    const struct json_value *results = json_member(response, "results");
    const struct slice error = json_member_text(response, "error");

    if (s->phase == PHASE_STEP && s->step_rows > 1 && slice_begins_with(error, "execute timeout")) {
        s->step_rows = max_u64(s->step_rows / 4, 1);
        return step_compose(s);
    }
    if (error.len > 0)
        return err_set(why, ERR_SQL, "%.*s", (int)error.len, (const char *)error.data);
    if (!json_first(results))
        return err_set(why, ERR_INVALID, "the response is not one of rqlite's");
    switch (s->phase) {
    case PHASE_DESCRIBE:
        return description_take(s, results, why);
    case PHASE_EXPLAIN:
        return explanation_take(s, results, why);
    case PHASE_BEGIN:
        TRY(results_check(results, UINT32_MAX, why));
        return step_compose(s);
    case PHASE_STEP:
        return step_take(s, results, why);
    case PHASE_END:
        TRY(results_check(results, UINT32_MAX, why));
        s->phase = PHASE_DONE;
        s->status.stage = STEPWISE_FINISHED;
        break;
    case PHASE_DONE:
        break;
    }
    return 0;
}

/* ---- the interface --------------------------------------------------------------------------- */

static int memory_explained(int rc, struct err_text *why)
{
    return rc == ERR_NOMEM || rc == ERR_TOO_BIG ? err_set(why, ERR_NOMEM, "out of memory") : rc;
}

int stepwise_take(struct stepwise *s, const struct json_value *response, struct err_text *why)
{
    ASSERT(s->phase != PHASE_DONE);
    return memory_explained(response_take(s, response, why), why);
}

struct stepwise_request stepwise_request(const struct stepwise *s)
{
    struct stepwise_request r = {.path = "db/request?transaction", .body = buf_slice(&s->sql.body)};

    ASSERT(s->phase != PHASE_DONE);
    if (s->phase < PHASE_BEGIN)
        r.path = "db/query?transaction&level=linearizable";
    else if (s->phase == PHASE_STEP)
        r.path = s->step_path;
    else
        r.needs_key = true;
    return r;
}

struct stepwise_status stepwise_status(const struct stepwise *s)
{
    return s->status;
}

static int prepare(struct stepwise *s, struct slice sql, struct err_text *why)
{
    TRY(text_keep(s, sql, &sql));
    TRY(stepwise_statement_parse(&s->statement, sql, why));
    stepwise_progress_table_put(&s->statement, &s->progress_table);
    s->status.progress_table = text_terminate(&s->progress_table);
    return s->progress_table.failed ? ERR_NOMEM : stepwise_sql_describe(&s->sql);
}

int stepwise_create(struct stepwise **out, struct slice sql, bool continues, struct err_text *why)
{
    struct stepwise *s = mem_zalloc(sizeof(*s));

    *out = NULL;
    if (!s)
        return memory_explained(ERR_NOMEM, why);
    s->continues = continues;
    s->step_rows = ROWS_USUAL;
    s->sql.statement = &s->statement;
    arena_init(&s->kept, STEPWISE_BYTES_MAX);
    arena_init(&s->sql.texts, STEPWISE_BYTES_MAX);
    buf_init(&s->sql.body, STEPWISE_BYTES_MAX);
    buf_init(&s->progress_table, STEPWISE_BYTES_MAX);
    const int rc = prepare(s, sql, why);
    if (rc)
        stepwise_destroy(s);
    else
        *out = s;
    return memory_explained(rc, why);
}

void stepwise_destroy(struct stepwise *s)
{
    if (!s)
        return;
    stepwise_statement_fini(&s->statement);
    buf_fini(&s->progress_table);
    buf_fini(&s->sql.body);
    arena_fini(&s->sql.texts);
    arena_fini(&s->kept);
    mem_free(s);
}
