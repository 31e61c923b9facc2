/* db_calls.c — measures the statements of a request for db_run.c (rq/db/calls.h), and writes the query log. A statement begins
 * when the previous one has ended, so each needs one reading of the clock. A lack of memory loses
 * calls, but never fails a statement. */
#include "db_int.h"

#include <rq/util/clamp.h>

void db_calls_reset(struct db_calls *c)
{
    if (!c)
        return;
    buf_reset(&c->records, DB_CALLS_KEEP_BYTES);
    *c = (struct db_calls){.records = c->records};
}

/* ---- the normalized text --------------------------------------------------------------------- */

void db_names_begin(struct db_authorizer *g, struct slice sql)
{
    /* The text may be the rest of a long script. */
    const size_t len = sql.len < SQL_NORMALIZED_BYTES ? sql.len : SQL_NORMALIZED_BYTES;

    g->names.count = 0;
    g->collects_names = len > 0 && memchr(sql.data, '"', len);
}

void db_names_note(struct db_authorizer *g, int action, const char *table, const char *column)
{
    if (action != SQLITE_READ && action != SQLITE_UPDATE)
        return;
    sql_names_add(&g->names, slice_str(text_or(table, "")));
    sql_names_add(&g->names, slice_str(text_or(column, "")));
}

NOINLINE void db_stmt_normalize(struct db_stmt *s, struct db_stmts *cache, struct db_authorizer *g,
                                struct slice sql)
{
    struct sql_normalized normalized;

    ASSERT(!s->normalized.text);
    sql_normalize(sql, &g->names, &normalized);
    s->normalized.text = mem_alloc(normalized.len);
    if (!s->normalized.text)
        return;
    memcpy(s->normalized.text, normalized.text, normalized.len);
    s->normalized.len = normalized.len;
    s->normalized.id = normalized.id;
    if (s->cached) {
        s->bytes += normalized.len;
        cache->bytes += normalized.len;
    }
}

/* ---- the query log --------------------------------------------------------------------------- */

/* Returns false if the text with its values could be far longer than a line of the log. */
static bool is_expandable(const struct db_run *r)
{
    enum { BYTES_MAX = 4096 };
    size_t bytes = r->at.sql.len;

    for (uint32_t i = 0; i < r->params.count && bytes <= BYTES_MAX; i++)
        bytes += 1 + r->params.at[i].bytes.len;
    return bytes <= BYTES_MAX;
}

NOINLINE static void query_log(const struct db_run *r, uint64_t ns)
{
    enum { SHOWN_BYTES_MAX = 3000 }; /* leaves room for the duration */
    const bool expands = r->config->query_log.shows_values && is_expandable(r);
    char *expanded = expands ? sqlite3_expanded_sql(r->at.stmt->stmt) : NULL;
    const struct slice sql = slice_trim(expanded ? slice_str(expanded) : r->at.sql);

    env_log(r->env, "db-query", "%s%.*s%s (%llu.%03llums)", text_or(r->config->label, ""),
            (int)min_u64(sql.len, SHOWN_BYTES_MAX), (const char *)sql.data,
            sql.len > SHOWN_BYTES_MAX ? "..." : "", (unsigned long long)(ns / ENV_MS_NS),
            (unsigned long long)(ns % ENV_MS_NS / 1000));
    sqlite3_free(expanded);
}

/* ---- calls ----------------------------------------------------------------------------------- */

static void call_add(struct db_calls *c, uint64_t id, struct slice text,
                     const struct db_call_totals *t)
{
    const uint32_t bucket = db_call_bucket(t->total_ns);
    struct db_call *call;
    size_t offset = 0;

    while ((call = db_calls_next(c, &offset))) {
        if (call->id != id)
            continue;
        if (call->bucket == bucket) {
            db_call_totals_add(&call->totals, t);
            return;
        }
        text.len = 0;
    }
    const size_t bytes = sizeof(*call) + ((text.len + 7) & ~(size_t)7);
    c->records.max_bytes = DB_CALLS_BYTES_MAX;
    call = (void *)buf_reserve(&c->records, bytes);
    if (!call) {
        c->omitted++;
        return;
    }
    *call =
        (struct db_call){.id = id, .totals = *t, .bucket = bucket, .text_len = (uint32_t)text.len};
    memcpy(call->text, text.data, text.len);
    buf_commit(&c->records, bytes);
}

void db_call_begin(struct db_run *r)
{
    struct db_calls *c = r->calls;

    if (c->now_ns == 0)
        c->now_ns = env_now_ns(r->env);
    if (c->began_ns == 0)
        c->began_ns = c->now_ns;
    r->at.rows_returned = 0;
}

static uint64_t counter_take(sqlite3_stmt *s, int counter)
{
    return (unsigned)sqlite3_stmt_status(s, counter, true);
}

/* Returns the duration of the statement that has just ended. */
static uint64_t time_take(const struct db_run *r)
{
    struct db_calls *c = r->calls;
    const uint64_t ns = env_now_ns(r->env) - c->now_ns;

    c->now_ns += ns;
    c->run_ns += ns;
    c->count++;
    if (ns > c->slowest.ns || c->count == 1) {
        c->slowest.sql = r->at.sql;
        c->slowest.ns = ns;
        c->slowest.number = c->count;
    }
    return ns;
}

void db_call_end(const struct db_run *r, bool ok)
{
    enum { UNPREPARED_ID = 1 };
    enum {
        OTHER_STEPS = 0
    }; /* a counter without a name (internals/sql.md, "What the server assumes about SQLite") */
    const struct db_stmt *s = r->at.stmt;
    const uint64_t ns = time_take(r);
    struct db_call_totals t = {.calls = 1,
                               .errors = !ok,
                               .rows_returned = r->at.rows_returned,
                               .total_ns = ns,
                               .max_ns = ns};

    r->calls->has_error |= !ok;
    if (s && r->config && r->config->query_log.is_on && ns >= r->config->query_log.min_ns)
        query_log(r, ns);
    /* Tools ask for the plans of the listed statements, which must not add to that list. */
    if (s ? s->is_explain : sql_begins_with(r->at.sql, "EXPLAIN"))
        return;
    if (!s) { /* any word of it may be a value */
        call_add(r->calls, UNPREPARED_ID, slice_str("-- statements that could not be prepared"),
                 &t);
        return;
    }
    t.scan_steps = counter_take(s->stmt, SQLITE_STMTSTATUS_FULLSCAN_STEP) +
                   counter_take(s->stmt, OTHER_STEPS) +
                   counter_take(s->stmt, SQLITE_STMTSTATUS_AUTOINDEX);
    if (ok && s->is_dml)
        t.rows_changed = (uint64_t)sqlite3_changes64(r->conn);
    if (s->normalized.text)
        call_add(r->calls, s->normalized.id, slice_of(s->normalized.text, s->normalized.len), &t);
    else
        r->calls->omitted++;
}

void db_calls_replay_end(struct db_calls *c, bool conflicts)
{
    size_t offset = 0;

    if (!c || !conflicts) {
        db_calls_reset(c);
        return;
    }
    *c = (struct db_calls){.records = c->records};
    for (struct db_call *call; (call = db_calls_next(c, &offset));)
        call->totals = (struct db_call_totals){.conflicts = offset == c->records.end};
}
