/* query.c — sends SQL to the server and prints the results. */
#include "query.h"

#include "batch.h"
#include "counters.h"
#include "foreign_keys.h"
#include "queue.h"
#include "settings.h"
#include "stored.h"
#include "terminal.h"
#include "transaction.h"

#include <rq/http.h>
#include <rq/json.h>
#include <rq/shell_text/mark.h>
#include <rq/shell_text/plan.h>
#include <rq/shell_text/statement.h>
#include <rq/sql.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>
#include <sqlite3.h>

/* ---- printing -------------------------------------------------------------------------------- */

static double seconds_of(const struct json_value *result)
{
    return json_real_parse(json_member_text(result, "time"));
}

/* counts: the statement changes rows. For others rqlite may repeat an earlier number. */
static void put_write(struct session *s, const struct json_value *result, bool counts)
{
    const unsigned long long rows = counts ? json_member_u64(result, "rows_affected") : 0;
    int64_t id = 0;

    (void)json_value_i64(json_member(result, "last_insert_id"), &id);
    (void)buf_printf(&s->text, "%llu row%s affected", rows, rows > 1 ? "s" : "");
    if (s->writetime)
        (void)buf_printf(&s->text, " (%.6f sec)", seconds_of(result));
    (void)buf_append_byte(&s->text, '\n');
    if (s->changes)
        (void)buf_printf(&s->text, "last insert ID: %lld\n", (long long)id);
}

/* Prints "Error: …" for a statement. With --batch it goes to standard error, because it is not a
 * result. sql: the statement, in which the screen shows the place of the error; may be empty. */
static void put_failure(struct session *s, struct slice message, struct slice sql)
{
    const bool apart = s->batch || s->exporting;

    if (apart)
        session_write(s); /* results before the error */
    (void)buf_append_str(&s->text, "Error: ");
    print_escaped(&s->text, message);
    (void)buf_append_byte(&s->text, '\n');
    if (s->on_screen && s->out == stdout)
        mark_error(&s->text, s->parser, sql, message, terminal_columns());
    if (apart) {
        (void)fputs(text_terminate(&s->text), s->errors);
        buf_truncate(&s->text, 0);
    }
    session_log(s, message);
    session_fail(s, SESSION_FAILED);
}

/* result: has no error. */
static void put_result(struct session *s, const struct json_value *result, bool counts)
{
    if (!json_member(result, "columns") && !json_member(result, "types") &&
        !json_member(result, "values")) {
        put_write(s, result, counts);
        return;
    }
    if (!session_put_rows(s, result))
        session_error(s, "the response is not one of rqlite's: its rows do not fit its columns");
    if (s->timer && !s->exporting)
        (void)buf_printf(&s->text, "Run Time: %.6f seconds\n", seconds_of(result));
}

/* ---- replies --------------------------------------------------------------------------------- */

/* Returns the results of the last response; NULL after printing a message. */
static const struct json_value *results_of(struct session *s)
{
    const struct json_value *root = client_reply(s->client)->json;
    const struct json_value *error = json_member(root, "error"),
                            *results = json_member(root, "results");

    if (error) {
        const struct slice text = batch_error_locate(s, error->text, SIZE_MAX);
        session_error(s, "%.*s", (int)text.len, (const char *)text.data);
        return NULL;
    }
    if (!results || results->kind != JSON_VALUE_ARRAY)
        session_error(s, "the response is not one of rqlite's: is %s a node?",
                      client_address(s->client));
    else
        return results;
    return NULL;
}

enum request_kind {
    REQUEST_ROWS,        /* a statement of the user that changes rows */
    REQUEST_PRAGMA,      /* without the counters, which would keep a setting from lasting */
    REQUEST_ONE,         /* any other statement of the user */
    REQUEST_OWN,         /* an internal statement of the shell: its error is printed as "ERR!" */
    REQUEST_QUIET,       /* only an error is printed, as for SAVEPOINT */
    REQUEST_TRANSACTION, /* the statements of the batch; all or none are applied */
};

static const char rolled_back_text[] = "the transaction was rolled back, nothing was changed";

static enum session_batch_kind kind_at(const struct session_batch *b, size_t i)
{
    return i < buf_len(&b->kinds) ? buf_slice(&b->kinds).data[i] : SESSION_BATCH_OTHER;
}

/* If a statement has failed, only its error is printed: the changes before it were not kept. */
static void put_transaction(struct session *s, const struct json_value *results)
{
    const struct session_batch *b = &s->transaction.batch;
    size_t i = 0;

    for (const struct json_value *item = results->child; item; item = item->next, i++) {
        const struct slice error = json_member_text(item, "error");
        if (!json_member(item, "error"))
            continue;
        if (batch_becomes_dump(s, error))
            return;
        put_failure(s, batch_error_locate(s, error, i), slice_of(NULL, 0));
        session_write(s);
        session_error(s, "%s", rolled_back_text);
        return;
    }
    if (!b->load) {
        i = 0;
        for (const struct json_value *item = results->child; item; item = item->next, i++)
            if (kind_at(b, i) != SESSION_BATCH_QUIET)
                put_result(s, item, kind_at(b, i) == SESSION_BATCH_ROWS);
        return;
    }
    (void)buf_printf(&s->text, "%zu statement%s committed\n", b->count, b->count == 1 ? "" : "s");
}

static void put_results(struct session *s, const struct json_value *results, enum request_kind kind)
{
    const struct json_value *error = json_member(results->child, "error");

    if (kind == REQUEST_TRANSACTION)
        put_transaction(s, results);
    else if (results->count != 1)
        session_error(s, "unexpected results length: %u", results->count);
    else if (kind == REQUEST_OWN && error)
        session_error(s, "%.*s", (int)error->text.len, (const char *)error->text.data);
    else if (error)
        put_failure(s, batch_error_locate(s, error->text, SIZE_MAX),
                    kind == REQUEST_QUIET ? slice_of(NULL, 0) : buf_slice(&s->last));
    else if (kind != REQUEST_QUIET)
        put_result(s, results->child, kind == REQUEST_ROWS);
}

static void counters_update(struct session *s, const struct json_value *results,
                            enum request_kind kind)
{
    const struct session_batch *b = &s->transaction.batch;
    const bool is_batch = kind == REQUEST_TRANSACTION && !b->load;
    size_t i = 0;

    for (const struct json_value *item = results->child; item; item = item->next, i++)
        if (is_batch ? json_member(item, "error") || kind_at(b, i) == SESSION_BATCH_ROWS
                     : kind == REQUEST_ROWS || kind == REQUEST_TRANSACTION)
            counters_follow(s, item);
    /* The result of a whole text does not show whether one of its statements has set the count to 0. */
    if (kind == REQUEST_TRANSACTION && b->load && s->requests.counters.changes == 0)
        s->requests.counters.has_changes = false;
}

static bool send_and_print(struct session *s, const struct client_request *r,
                           enum request_kind kind)
{
    const struct session_counters counters = s->requests.counters;
    const struct client_reply *reply = stored_send(s, r);
    if (!reply)
        return false;
    if (reply->status != 200) {
        if (r->address) /* only a request of an open transaction names its node */
            transaction_refused(s);
        else
            session_refused(s, "server responded with ", ": ");
        return false;
    }
    const struct json_value *results = results_of(s);
    if (results) {
        s->requests.counters = counters;
        counters_update(s, results, kind);
        put_results(s, results, kind);
    }
    session_write(s);
    return results != NULL;
}

/* Sends the request and prints each result. Returns false if there are no results. */
static bool run_request(struct session *s, const struct client_request *r, enum request_kind kind)
{
    const struct client_reply *reply = client_reply(s->client);

    if (!queue_wait(s))
        return false;
    if (send_and_print(s, r, kind))
        return true;
    /* The errors of rqlite have no code, and are printed as its shell prints them. */
    if (r->once && !r->address && reply->has_code && reply->failure.outcome == WIRE_OUTCOME_UNKNOWN)
        session_error(s, "the statement may or may not have been applied");
    return false;
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Ends the path of a request with has_exact_values. */
static void put_flags(const struct session *s, struct buf *path)
{
    const struct session_requests *r = &s->requests;

    if (r->freshness_ms > 0)
        (void)buf_printf(path, "&freshness=%lldms%s", (long long)r->freshness_ms,
                         r->strict ? "&freshness_strict=" : "");
    if (r->timeout_ms > 0)
        (void)buf_printf(path, "&timeout=%lldms", (long long)r->timeout_ms);
    if (s->writetime)
        (void)buf_append_str(path, "&timings=");
    (void)buf_append_str(path, STORED_BLOB_FLAGS STORED_EXACT_FLAG);
}

bool query_send(struct session *s, const char *path, struct slice body)
{
    char key[SESSION_KEY_MAX];
    const struct client_request r = {.method = "POST",
                                     .path = path,
                                     .body = body,
                                     .key = s->supports_keys && session_key_make(key) ? key : NULL,
                                     .once = true};
    return session_fetch(s, &r) != NULL;
}

/* Sends a JSON array of statements, within the open transaction if there is one, and prints the
 * results. writes: they may change data, so the request is repeated only with an idempotency
 * key. */
static void send_statements(struct session *s, struct slice body, bool writes,
                            enum request_kind kind)
{
    struct session_transaction *t = &s->transaction;
    struct client_request r = {
        .method = "POST", .body = body, .once = true, .has_exact_values = true};
    char key[SESSION_KEY_MAX];
    struct buf path;

    buf_init(&path, 4096);
    if (t->state == SESSION_TRANSACTION_OPEN) {
        (void)buf_printf(&path, "%s?", t->path);
        r.address = t->address;
    } else {
        (void)buf_printf(&path, "db/%s?level=%s",
                         s->forcewrites && !s->exporting ? "execute" : "request", s->level);
        r.key = s->supports_keys && writes && session_key_make(key) ? key : NULL;
        r.once = writes || s->forcewrites;
        if (kind != REQUEST_PRAGMA)
            counters_put(s, &path);
    }
    (void)buf_append_str(&path, kind == REQUEST_TRANSACTION ? "&transaction=" : "");
    put_flags(s, &path);
    r.path = text_terminate(&path);
    /* Without results it is unknown if the statement is part of the transaction. */
    if (!run_request(s, &r, kind) && r.address)
        t->state = SESSION_TRANSACTION_FAILED;
    buf_fini(&path);
}

/* Sends the batch as SQL text. /db/load ignores idempotency keys. */
static void send_text(struct session *s, enum request_kind kind)
{
    struct session_batch *b = &s->transaction.batch;
    struct buf path;

    if (!batch_finish(s, kind == REQUEST_TRANSACTION))
        return;
    buf_init(&path, 4096);
    (void)buf_append_str(&path, "db/load?timings=");
    counters_put(s, &path);
    const struct client_request r = {.method = "POST",
                                     .path = text_terminate(&path),
                                     .file = b->spool,
                                     .body = buf_slice(&b->text),
                                     .content_type = "text/plain",
                                     .once = true};
    if (!run_request(s, &r, kind) && s->outcome == SESSION_UNAUTHORIZED)
        session_error(s, "dumps, and writes after a PRAGMA setting, need the permission \"load\"");
    buf_fini(&path);
}

static void say_line(const struct session *s, const char *text)
{
    if (!s->batch)
        (void)printf("%s\n", text);
}

static void send_one(struct session *s, struct slice sql, enum request_kind kind)
{
    struct buf body;

    buf_init(&body, SIZE_MAX / 4);
    (void)buf_append_byte(&body, '[');
    params_statement(&s->params, sql, &body);
    if (buf_append_byte(&body, ']') != 0)
        session_error(s, "out of memory");
    else if (s->transaction.state != SESSION_TRANSACTION_OPEN && s->requests.queue &&
             statement_kind_of(sql) == STATEMENT_WRITE && !statement_returns_rows(sql))
        queue_send(s, buf_slice(&body));
    else
        send_statements(s, buf_slice(&body), statement_kind_of(sql) != STATEMENT_READ, kind);
    buf_fini(&body);
}

/* Returns true if JSON would change a token: it cannot contain invalid UTF-8. */
static bool has_invalid_token(struct slice sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens))
        if (!utf8_valid(t.text))
            return true;
    return false;
}

static enum request_kind request_kind_of(struct slice sql)
{
    if (statement_changes_rows(sql))
        return REQUEST_ROWS;
    return sql_begins_with(sql, "PRAGMA") ? REQUEST_PRAGMA : REQUEST_ONE;
}

/* Executes a statement at once. A write outside of a transaction goes to /db/load as text if it
 * needs the settings of its script, or if JSON cannot represent it. */
static void run_now(struct session *s, struct slice sql, enum statement_kind kind)
{
    const enum request_kind request = request_kind_of(sql);
    bool writes_alone = kind != STATEMENT_READ && s->transaction.state == SESSION_TRANSACTION_NONE;

    if (s->explain && !s->exporting)
        query_plan(s, sql, false);
    buf_reset(&s->last, 1 << 16);
    (void)buf_append_slice(&s->last, sql);
    if (writes_alone && (s->settings.given || !utf8_valid(sql))) {
        batch_begin(s, false);
        if (batch_add(s, sql))
            send_text(s, request);
        batch_reset(&s->transaction.batch);
    } else if (has_invalid_token(sql)) {
        session_error(s, "the statement is not valid UTF-8 and was not sent: write such a text as "
                         "CAST(x'…' AS TEXT)");
    } else {
        send_one(s, sql, request);
    }
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* Prints the syntax error of a statement that the shell does not send, such as a BEGIN whose
 * semicolon is missing. Returns true if there is none. */
static bool syntax_check(struct session *s, struct slice sql)
{
    const struct sql_control control = sql_control_parse(sql);

    if (control.kind == SQL_CONTROL_BEGIN && control.mode == SQL_TRANSACTION_CONCURRENT)
        return true; /* SQLite does not know it */
    sqlite3_stmt *prepared = NULL;
    int len = sql.len < INT32_MAX ? (int)sql.len : INT32_MAX;
    int rc = sqlite3_prepare_v2(s->parser, (const char *)sql.data, len, &prepared, NULL);

    (void)sqlite3_finalize(prepared);
    if (rc == SQLITE_OK)
        return true;
    char message[512]; /* a copy, because put_failure uses the parser again */
    (void)text_copy(message, sizeof(message), slice_str(sqlite3_errmsg(s->parser)));
    put_failure(s, slice_str(message), sql);
    session_write(s);
    return false;
}

/* At a terminal, BEGIN opens a transaction on the server. The statements of a script are collected
 * instead: a script cannot react to results, and one request is faster and has no conflicts. They
 * are also collected after a PRAGMA setting, which only /db/load can apply. */
static void run_begin(struct session *s, struct slice sql)
{
    if (s->transaction.state != SESSION_TRANSACTION_NONE) {
        session_error(s, "a transaction is open already: COMMIT or ROLLBACK it first");
        return;
    }
    if (s->scripted || s->settings.given)
        s->transaction.state = SESSION_TRANSACTION_COLLECTING;
    else if (queue_wait(s))
        transaction_begin(s, sql_control_parse(sql).mode);
    else
        s->transaction.state = SESSION_TRANSACTION_FAILED;
    if (s->transaction.state != SESSION_TRANSACTION_COLLECTING)
        return;
    batch_begin(s, true);
    say_line(s, "Statements are collected now, and sent as one transaction when it ends.");
}

/* /db/load returns no rows. The PRAGMA foreign_key_check that ends the rebuild of a table has the
 * same result after COMMIT, so it is repeated then. */
static void commit_text(struct session *s)
{
    const char *check = s->transaction.batch.check;
    const unsigned failures = s->failures;

    send_text(s, REQUEST_TRANSACTION);
    if (check[0] != '\0' && s->failures == failures)
        send_one(s, slice_str(check), REQUEST_ONE);
}

static void commit_batch(struct session *s)
{
    const struct session_batch *b = &s->transaction.batch;

    if (!b->load && batch_finish(s, true))
        send_statements(s, buf_slice(&b->json), true, REQUEST_TRANSACTION);
    if (b->load) /* also after batch_becomes_dump */
        commit_text(s);
}

static void run_commit(struct session *s)
{
    struct session_transaction *t = &s->transaction;

    if (t->state == SESSION_TRANSACTION_OPEN) {
        transaction_commit(s);
        return;
    }
    if (t->state == SESSION_TRANSACTION_FAILED)
        session_error(s, "%s", rolled_back_text);
    else if (t->batch.count == 0)
        settings_used(s);
    else
        commit_batch(s);
    transaction_drop(s);
}

/* A script that rolls back is a dry run: its user wants the results and the errors. */
static void run_rollback(struct session *s)
{
    struct session_transaction *t = &s->transaction;
    const bool has_collected = t->state == SESSION_TRANSACTION_COLLECTING && t->batch.count > 0;

    if (t->state == SESSION_TRANSACTION_COLLECTING && s->input.typed) {
        say_line(s, "transaction dropped, nothing was sent");
    } else if (has_collected && t->batch.load) {
        session_error(s, "nothing was sent: a transaction with PRAGMA settings, invalid UTF-8 "
                         "or " BATCH_LARGE_TEXT " cannot be executed and then rolled back");
    } else if (has_collected) {
        batch_undo(&t->batch);
        if (batch_finish(s, true))
            send_statements(s, buf_slice(&t->batch.json), true, REQUEST_TRANSACTION);
    }
    transaction_drop(s);
}

/* BEGIN, COMMIT or ROLLBACK. */
static void run_control(struct session *s, struct slice sql, enum statement_kind kind)
{
    struct session_transaction *t = &s->transaction;

    if (t->forced) {
        session_error(s, "with --transaction the input cannot begin or end a transaction itself");
    } else if (!syntax_check(s, sql)) {
        /* The statements after it were meant to be part of a transaction. */
        if (kind == STATEMENT_BEGIN && !s->input.typed)
            t->state = SESSION_TRANSACTION_FAILED;
    } else if (kind == STATEMENT_BEGIN) {
        run_begin(s, sql);
    } else if (kind == STATEMENT_COMMIT) {
        run_commit(s);
    } else {
        run_rollback(s);
    }
}

/* As in SQLite, a SAVEPOINT outside of a transaction begins one. Returns true if the statement is
 * the RELEASE that commits it. */
static bool savepoint_track(struct session *s, struct slice sql)
{
    struct session_transaction *t = &s->transaction;
    bool saves = sql_begins_with(sql, "SAVEPOINT");

    if (!saves && !sql_begins_with(sql, "RELEASE"))
        return false;
    const uint64_t name = sql_control_parse(sql).name;
    if (saves && t->state == SESSION_TRANSACTION_NONE) {
        run_begin(s, sql);
        t->savepoint = name;
    } else if (t->savepoint_depth == 0 || name != t->savepoint) {
        return false;
    }
    t->savepoint_depth = saves ? t->savepoint_depth + 1 : t->savepoint_depth - 1;
    return t->savepoint_depth == 0;
}

/* A statement between BEGIN and COMMIT. */
static void run_in_transaction(struct session *s, struct slice sql, enum statement_kind kind)
{
    struct session_transaction *t = &s->transaction;

    if (t->state == SESSION_TRANSACTION_FAILED) {
        if (s->input.typed) /* in a script, the error of COMMIT stands for all its statements */
            session_error(s, "the transaction has failed: enter ROLLBACK, and repeat it");
    } else if (t->state == SESSION_TRANSACTION_COLLECTING) {
        if (!batch_add(s, sql))
            t->state = SESSION_TRANSACTION_FAILED;
    } else if (sql_begins_with(sql, "SAVEPOINT RELEASE ROLLBACK")) {
        send_one(s, sql, REQUEST_QUIET);
    } else {
        run_now(s, sql, kind);
    }
}

/* Answers a query such as "PRAGMA foreign_keys" with the value that the script has set, which the
 * server does not have. Returns like run_setting. */
static bool setting_show(struct session *s, const struct setting *setting)
{
    char query[SETTINGS_QUERY_MAX];

    if (s->transaction.state != SESSION_TRANSACTION_NONE || !settings_query(s, setting, query))
        return false;
    send_one(s, slice_str(query), REQUEST_ONE);
    return true;
}

/* The shell does not keep a setting that is typed at the prompt, so it refuses one that the server
 * would not keep either. Returns like run_setting. */
static bool setting_check_typed(struct session *s, const struct setting *setting)
{
    if (setting->shared) {
        say_line(s, "This setting is for all clients of the cluster.");
        return false;
    }
    if (s->transaction.state == SESSION_TRANSACTION_OPEN)
        return false;
    session_error(s, "this setting would end with its statement: type it after BEGIN, or put "
                     "it in a script");
    return true;
}

/* Handles a PRAGMA of settings.h. Returns true if the statement has been answered, recorded or
 * refused; false if the caller must send it like any other statement. */
static bool run_setting(struct session *s, struct slice sql)
{
    struct session_transaction *t = &s->transaction;
    /* The first statements of --transaction count as being before its BEGIN. */
    const bool before_forced = t->forced && t->batch.count == 0;
    const bool in_transaction = t->state != SESSION_TRANSACTION_NONE && !before_forced;
    struct setting setting;

    if (!settings_parse(sql, &setting))
        return false;
    if (!setting.assigned)
        return setting_show(s, &setting);
    if (!setting.is_valid && syntax_check(s, sql))
        session_error(s, SQL_PRAGMA_SWITCH_TEXT);
    if (!setting.is_valid)
        return true;
    if (setting.shared && in_transaction) {
        /* Only /db/load keeps it from other clients, and an open transaction has its own. */
        t->batch.load |= t->state == SESSION_TRANSACTION_COLLECTING;
        if (t->state != SESSION_TRANSACTION_COLLECTING)
            return false;
    }
    if (in_transaction && !setting.outlasts_transaction)
        return false;
    if (s->input.typed && !s->settings.given && !(setting.shared && in_transaction))
        return setting_check_typed(s, &setting);
    if (t->state == SESSION_TRANSACTION_OPEN) {
        session_error(s, "this setting would end with the open transaction: put it before BEGIN");
        return true;
    }
    if (!syntax_check(s, sql))
        return true;
    settings_set(s, &setting);
    if (before_forced)
        batch_begin(s, true); /* again, so that the new setting precedes BEGIN */
    if (t->state == SESSION_TRANSACTION_COLLECTING)
        t->batch.load = true;
    /* Within a transaction, the PRAGMA must also run at its place among the statements. */
    return !in_transaction;
}

void query_run(struct session *s, struct slice sql)
{
    struct session_transaction *t = &s->transaction;
    enum statement_kind kind = statement_kind_of(sql);
    bool ends = kind == STATEMENT_COMMIT || kind == STATEMENT_ROLLBACK;

    if (kind == STATEMENT_BEGIN || (ends && t->state != SESSION_TRANSACTION_NONE)) {
        run_control(s, sql, kind);
        return;
    }
    if (run_setting(s, sql))
        return;
    foreign_keys_check(s, sql);
    if (s->style.mode == PRINT_INSERT && statement_returns_rows(sql))
        stored_generated_update(s);
    unsigned failures = s->failures;
    bool commits = savepoint_track(s, sql);
    /* Outside of a transaction, a temporary table ends with its request. A script that copies rows
     * to such a table and then deletes the originals would lose them. */
    if (t->state == SESSION_TRANSACTION_NONE && sql_creates_temporary(sql))
        session_error(s, SQL_TEMPORARY_TEXT);
    else if (t->state == SESSION_TRANSACTION_NONE)
        run_now(s, sql, kind);
    else
        run_in_transaction(s, sql, kind);
    if (commits && (s->failures == failures || t->state == SESSION_TRANSACTION_FAILED))
        run_commit(s);
}

void query_skip(struct session *s, struct slice sql)
{
    struct session_transaction *t = &s->transaction;
    enum statement_kind kind = statement_kind_of(sql);
    bool begun = t->state != SESSION_TRANSACTION_NONE;
    bool begins = kind == STATEMENT_BEGIN || sql_begins_with(sql, "SAVEPOINT");
    struct setting setting;

    if (begun || begins) {
        t->state = SESSION_TRANSACTION_FAILED;
    }
    /* Later statements depend on a setting, and on the end of the transaction. */
    const bool ends_transaction = begun && (kind == STATEMENT_COMMIT || kind == STATEMENT_ROLLBACK);
    const bool assigns_setting = !begun && settings_parse(sql, &setting) && setting.assigned;
    if (ends_transaction || assigns_setting)
        query_run(s, sql);
}

void query_plan(struct session *s, struct slice sql, bool complain)
{
    struct buf text, body;

    buf_init(&text, SIZE_MAX / 4);
    buf_init(&body, SIZE_MAX / 4);
    (void)buf_append_str(&text, "EXPLAIN QUERY PLAN ");
    (void)buf_append_slice(&text, sql);
    (void)buf_append_byte(&body, '[');
    params_statement(&s->params, buf_slice(&text), &body);
    (void)buf_append_byte(&body, ']');
    const struct client_request r = {
        .method = "POST", .path = "db/query", .body = buf_slice(&body)};
    const struct json_value *results = session_fetch(s, &r) ? results_of(s) : NULL;
    const struct json_value *error = json_member(json_first(results), "error");
    if (results && !error && !plan_print(&s->text, results->child))
        session_error(s, "the response is no query plan");
    else if (error && complain)
        put_failure(s, error->text, sql);
    session_write(s);
    buf_fini(&body);
    buf_fini(&text);
}

void query_show(struct session *s, const char *sql)
{
    struct buf path;

    if (s->transaction.state == SESSION_TRANSACTION_OPEN) {
        send_one(s, slice_str(sql), REQUEST_OWN);
        return;
    }
    buf_init(&path, 1 << 16);
    (void)buf_printf(&path, "db/query?level=%s", s->level);
    (void)buf_append_str(&path, "&q=");
    http_percent_encode(&path, slice_str(sql), false);
    put_flags(s, &path);
    const struct client_request r = {
        .method = "GET", .path = text_terminate(&path), .has_exact_values = true};
    if (path.failed)
        session_error(s, "the argument is too long");
    else
        (void)run_request(s, &r, REQUEST_OWN);
    buf_fini(&path);
}

/* Returns 1 or 0 as a query with one parameter has a row or none; -1 if it has failed. */
static int row_find(struct session *s, const char *sql, const char *parameter)
{
    struct err_text ignored;
    struct buf body;

    buf_init(&body, 1 << 20);
    (void)buf_printf(&body, "[[\"%s\",", sql);
    print_json_string(&body, slice_str(parameter));
    (void)buf_append_str(&body, "]]");
    const struct client_request r = {
        .method = "POST", .path = "db/query", .body = buf_slice(&body)};
    const int rc = body.failed ? body.failed : client_send(s->client, &r, &ignored);
    buf_fini(&body);
    const struct json_value *result =
        rc == 0 ? json_first(json_member(client_reply(s->client)->json, "results")) : NULL;
    if (!json_member(result, "columns"))
        return -1;
    return json_first(json_member(result, "values")) != NULL;
}

bool query_has_objects(struct session *s)
{
    return row_find(s, "SELECT 1 FROM sqlite_master WHERE ? NOTNULL LIMIT 1", "") != 0;
}

bool query_has_table(struct session *s, const char *name)
{
    return row_find(s, "SELECT 1 FROM sqlite_master WHERE tbl_name = ? COLLATE NOCASE", name) == 1;
}

void query_change(struct session *s, struct slice sql)
{
    send_one(s, sql, REQUEST_QUIET);
}

void query_abandon(struct session *s)
{
    const struct session_transaction *t = &s->transaction;

    if (t->state == SESSION_TRANSACTION_COLLECTING)
        session_error(s, "no COMMIT: %zu statements of the transaction were not sent",
                      t->batch.count);
    else if (t->state != SESSION_TRANSACTION_NONE)
        session_error(s, "no COMMIT: the transaction was rolled back");
    transaction_drop(s);
}

uint64_t query_empty_index(struct session *s)
{
    const struct json_value *root =
        session_get(s, "db/query?level=strong&raft_index&"
                       "q=SELECT+1+FROM+sqlite_schema+WHERE+name+NOT+GLOB+'sqlite_*'+LIMIT+1");
    const struct json_value *first = json_first(json_member(root, "results"));
    const uint64_t index = json_member_u64(root, "raft_index");
    const char *name = client_database(s->client);

    if (index > 0 && json_member(first, "columns") && !json_member(first, "values"))
        return index;
    if (root)
        session_error(s,
                      "the %s%s of %s is not empty, and was not changed: make a new one with "
                      ".database create NAME, and choose it with -D NAME",
                      name[0] ? "database " : "default database", name, client_address(s->client));
    return 0;
}
