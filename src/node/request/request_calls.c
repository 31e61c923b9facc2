/* request_calls.c — adds the calls of a request that has ended to the totals of its database, and
 * logs a slow request. Each attempt starts without calls, so only the last one counts. LOOP. */
#include "request_module_int.h"

#include <rq/sql/normalize.h>
#include <rq/sql/redact.h>
#include <rq/util/text.h>

/* A larger payload is read once, when it arrives, because a list shows many requests in one turn. */
enum { SMALL_PAYLOAD_BYTES = 1024 };

static struct request_summary summary_read(const struct request_pending *req)
{
    const enum wire_cmd_kind kind = request_command(req);
    struct request_summary s = {0};
    struct wire_cmd c;
    uint32_t params;

    if (!kind || kind > WIRE_CMD_QUERY || wire_cmd_open(req->args.f.payload, false, &c) != 0)
        return s;
    s.has_record = c.record.len > 0;
    s.is_maintenance = (c.flags & WIRE_CMD_MAINTENANCE) != 0;
    while (s.count < c.statement_count && wire_cmd_next(&c, &s.last, &params) == 0)
        if (s.count++ == 0)
            s.first = s.last;
    return s;
}

void request_calls_init(struct request_pending *req)
{
    if (req->args.f.payload.len > SMALL_PAYLOAD_BYTES)
        req->cost.summary = summary_read(req);
}

struct request_summary request_calls_summary(const struct request_pending *req)
{
    return req->args.f.payload.len > SMALL_PAYLOAD_BYTES ? req->cost.summary : summary_read(req);
}

bool request_calls_have_succeeded(const struct request_pending *req)
{
    const struct db_calls *c = &req->cost.calls;

    return !c->has_error && c->count >= request_calls_summary(req).count;
}

bool request_calls_first(const struct request_pending *req, struct slice *sql, uint32_t *count)
{
    const struct request_summary s = request_calls_summary(req);

    if (req->args.health || s.is_maintenance) /* they come from the node itself */
        return false;
    if (s.count == 0 && s.has_record) { /* its replay can take long */
        *sql = slice_str("COMMIT");
        *count = 1;
        return true;
    }
    *sql = s.first;
    *count = s.count;
    return s.count > 0;
}

/* Returns true if the writer has run the request's SQL, or will. Commands of other kinds wait in the same
 * state to be proposed. */
static bool uses_writer(const struct request_pending *req)
{
    const enum wire_cmd_kind kind = request_command(req);

    return req->cost.write_began_ns || (req->state == REQUEST_WRITE_QUEUED &&
                                        (kind == WIRE_CMD_EXECUTE || kind == WIRE_CMD_REQUEST));
}

/* Returns the statement that a step of a transaction stands for if it has none; else NULL. */
static const char *control_text(const struct request_pending *req)
{
    struct wire_cmd c;

    if (!req->args.f.step || !request_command(req) || !uses_writer(req) ||
        wire_cmd_open(req->args.f.payload, false, &c) != 0 || c.statement_count > 0)
        return NULL;
    if (req->args.f.step == WIRE_STEP_BEGIN)
        return "BEGIN";
    return req->args.f.step == WIRE_STEP_COMMIT && !req->args.f.repeated ? "COMMIT" : NULL;
}

/* Writes the first statement of sql without its values. If SQLite has prepared it, its call has the
 * text that /db/statements shows. */
static void shown_write(const struct db_calls *c, struct slice sql, char *out, size_t cap)
{
    struct sql_normalized normalized;
    struct slice statement = {0};
    size_t offset = 0;

    sql.len = min_u64(sql.len, SQL_NORMALIZED_BYTES);
    (void)sql_split_next(&sql, &statement);
    sql_normalize(statement, NULL, &normalized);
    for (const struct db_call *call; (call = db_calls_next(c, &offset));) {
        if (call->id == normalized.id) {
            (void)text_copy(out, cap, slice_of(call->text, call->text_len));
            return;
        }
    }
    (void)sql_redact_unchecked(statement, out, cap);
}

NOINLINE static void slow_log(const struct request_pending *req, uint64_t run_ns, uint64_t wait_ns)
{
    enum { SQL_BYTES_MAX = 500 };
    const struct db_calls *c = &req->cost.calls;
    struct slice sql = slice_str(text_or(control_text(req), ""));
    char waited[80] = "", slowest[80] = "", shown[SQL_BYTES_MAX + 1];
    uint32_t count = 1;

    if (c->count > 0) {
        sql = c->slowest.sql;
        count = c->count;
    } else if (sql.len == 0 && !request_calls_first(req, &sql, &count)) {
        return;
    }
    if (wait_ns >= ENV_MS_NS)
        (void)snprintf(waited, sizeof(waited), " after waiting %llu ms for the writer",
                       (unsigned long long)(wait_ns / ENV_MS_NS));
    if (c->count > 1)
        (void)snprintf(slowest, sizeof(slowest), "; statement %u took %llu ms", c->slowest.number,
                       (unsigned long long)(c->slowest.ns / ENV_MS_NS));
    shown_write(c, sql, shown, sizeof(shown));
    /* The many writes that wait for a slow one must not use up the lines for slow ones. */
    struct request_module *m = req->node->request;
    env_log_limited(req->node->env, wait_ns > run_ns ? &m->wait_log : &m->slow_log, ENV_LOG_WARN,
                    "slow", "%sa %s with %u statement%s took %llu ms%s%s%.*s%s: %s",
                    req->database->label, uses_writer(req) ? "write" : "read", count,
                    count == 1 ? "" : "s", (unsigned long long)(run_ns / ENV_MS_NS), waited,
                    req->credentials ? ", user " : "", (int)req->args.f.user.len,
                    req->credentials ? (const char *)req->credentials : "", slowest, shown);
}

/* Counts a request that has executed no statement: BEGIN, COMMIT, or one that has failed before.
 * Nothing shows that the text of the latter is valid SQL, so it only selects an existing entry. */
NOINLINE static void unexecuted_add(const struct request_pending *req, bool failed,
                                    uint64_t wait_ns)
{
    enum { UNEXECUTED_ID = 2 };
    struct statement_tables *all = &req->node->request->statements;
    struct catalog_record *database = req->database->slot->record;
    struct slice text = slice_str(text_or(control_text(req), "")), sql = text;
    const uint64_t ns = text.len > 0 ? req->cost.write_ns : 0;
    struct db_call call = {
        .totals = {.calls = 1, .errors = failed, .total_ns = ns, .wait_ns = wait_ns, .max_ns = ns},
        .bucket = db_call_bucket(ns)};
    struct sql_normalized normalized;
    uint32_t count;

    if (text.len == 0 && (!failed || !request_calls_first(req, &sql, &count)))
        return;
    sql.len = min_u64(sql.len, SQL_NORMALIZED_BYTES);
    sql_normalize(sql, NULL, &normalized);
    call.id = normalized.id;
    if (text.len == 0 && !statement_table_has(all, database, call.id)) {
        call.id = UNEXECUTED_ID;
        text = slice_str("-- requests that failed before their first statement");
    }
    statement_table_add(all, database, &call, text, req->submitted_ns);
}

/* The first statement gets the waiting time, and the last one an error of the whole request. */
static void calls_add(const struct request_pending *req, bool failed, uint64_t wait_ns)
{
    struct statement_tables *all = &req->node->request->statements;
    struct catalog_record *database = req->database->slot->record;
    const struct db_calls *c = &req->cost.calls;
    size_t offset = 0;

    if (c->began_ns == 0) {
        unexecuted_add(req, failed, wait_ns);
        wait_ns = 0;
    }
    for (struct db_call *call; (call = db_calls_next(c, &offset)); wait_ns = 0) {
        call->totals.wait_ns = wait_ns;
        if (failed && !c->has_error && c->count > 0 && offset == buf_len(&c->records))
            call->totals.errors++;
        statement_table_add(all, database, call, slice_of(call->text, call->text_len),
                            req->submitted_ns);
    }
    if (c->omitted > 0)
        statement_table_add(all, database, &(struct db_call){.totals.calls = c->omitted},
                            slice_of(NULL, 0), 0);
}

/* Returns when its execution began, or when it gave up waiting for that; 0: neither has happened. */
static uint64_t began_ns_of(const struct request_pending *req, int rc)
{
    if (req->cost.calls.began_ns)
        return req->cost.calls.began_ns;
    if (req->cost.write_began_ns)
        return req->cost.write_began_ns;
    if (rc != ERR_BUSY && rc != ERR_TIMEOUT)
        return 0;
    const bool has_waited =
        uses_writer(req) || req->state == REQUEST_READ || req->state == REQUEST_CLASSIFY;
    return has_waited ? env_now_ns(req->node->env) : 0;
}

void request_calls_count(struct request_pending *req, int rc)
{
    const struct request_cost *cost = &req->cost;
    const uint64_t began_ns = began_ns_of(req, rc), slow_ns = req->node->config.slow_ns;

    ASSERT(!req->in_lane);
    if (began_ns == 0)
        return;
    if (req->database && !database_slot_is_dropped(req->database->slot)) {
        const uint64_t run_ns =
            max_u64(cost->calls.run_ns, max_u64(cost->write_ns, req->read.run_ns));
        const uint64_t wait_ns = began_ns - req->submitted_ns;
        /* write_ns includes a replay, and a read may wait because its client has asked for that. */
        uint64_t writer_wait_ns = uses_writer(req) ? wait_ns : 0;
        if (cost->write_ns > 0)
            writer_wait_ns = cost->write_began_ns - req->submitted_ns;
        calls_add(req, rc != 0, wait_ns);
        if (slow_ns > 0 && run_ns + writer_wait_ns >= slow_ns)
            slow_log(req, run_ns, writer_wait_ns);
    }
    request_calls_discard(req);
}

void request_calls_discard(struct request_pending *req)
{
    db_calls_reset(&req->cost.calls);
    req->cost.write_began_ns = req->cost.write_ns = 0;
}
