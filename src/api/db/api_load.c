/* api_load.c — /db/load and /boot (reference/loads.md, "Loads"), and the first content of a new
 * database. Passes a database file, a compressed body or a large SQL text to src/node in chunks. The
 * next bytes are requested only when src/node has stored the last ones, so a client that is faster
 * than the disk has to wait. SQL text that fits into one write is handled in api_db.c. */
#include "api_databases.h"
#include <rq/sql/script.h>
#include <rq/util/base64.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>
#include <stdio.h>

#define NOTICE_BODY "{\"notice\":\"%s\"}"

static const char too_many_text[] = "too many loads are in progress, try again";

struct load_op {
    struct api_op op; /* must be the first field */
    struct node_load *load;
    const struct api_history *past; /* not NULL: a restore of a past moment is running */
    bool boot;
    bool text;                     /* the body is SQL text that is not compressed */
    struct api_database_plan plan; /* of a new database */
    struct slice database;  /* of the request, while the permission for plan.from is checked */
    struct api_past wanted; /* of a creation or a restore; without `at`, only its load */
    struct err_text notice; /* see wanted.notice */
    struct api_turn turn;
};

static void load_disconnected(struct api_op *o)
{
    struct load_op *op = LIST_ENTRY(o, struct load_op, op);
    api_turn_cancel(&op->turn);
    if (op->load)
        node_load_cancel(op->load);
    if (op->past)
        op->past->restore_cancel(op->past->ctx);
    mem_free(op);
}

static void load_taken(void *ctx)
{
    struct load_op *op = ctx;
    api_conn_body_want(op->op.conn);
}

static void load_body(struct api_request *r, struct slice bytes, bool last)
{
    struct load_op *op = LIST_ENTRY(r->op, struct load_op, op);
    /* Otherwise a load that its client has given up would replace later writes. */
    if (last)
        api_conn_cancelable(r->conn);
    node_load_give(op->load, bytes, last);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void reply_message(struct api_request *r, int status, struct wire_failure f,
                          const char *before, const char *error_text, const char *after)
{
    struct err_text text;
    err_set(&text, 0, "%s%s%s", before, error_text, after);
    api_reply_error(r, status, f, text.text);
}

/* The leader reports a refused installation only as text (db_load_entry.c). Its advice is meant
 * for large SQL text, which the node itself loads with an if_index. */
static bool condition_is_unmet(const struct api_request *r, const char *error_text)
{
    return r->params.has_if_index &&
           slice_begins_with(slice_str(error_text), "another client changed the database");
}

static void load_refused(struct api_request *r, struct wire_failure f, const char *error_text,
                         const char *served_by)
{
    const int rc = f.rc;

    if (api_not_ready_explained(r, f, error_text))
        return;
    switch (rc) {
    case ERR_NO_LEADER:
    case ERR_NOT_OPEN:
        api_reply_error(r, 500, f, "store not ready");
        return;
    case ERR_DENIED:
        api_auth_denied_remote(r, f.outcome);
        return;
    case ERR_NO_DATABASE:
    case ERR_FENCED:
        api_reply_error(r, err_http_status(rc), f, error_text);
        return;
    case ERR_SQL:
        api_db_reply_error(r, 200, f, error_text);
        return;
    case ERR_BUSY:
    case ERR_FULL:
    case ERR_NOMEM:
    case ERR_NOSPC:
        api_reply_error(r, 503, f, error_text);
        return;
    default:
        if (rc == ERR_INVALID && condition_is_unmet(r, error_text))
            api_refuse(r, ERR_CONDITION,
                       "the database has changed after if_index; nothing was loaded");
        else if (served_by)
            reply_message(r, 500, f, "remote node failed to load: ", error_text, "");
        else if (rc == ERR_INVALID)
            reply_message(r, 500, f, "error swapping databases: ", error_text, "");
        else
            reply_message(r, 500, f, "", error_text, "");
        return;
    }
}

/* Clients expect one result for SQL text. */
static void text_loaded(struct api_request *r, const char *served_by)
{
    static const uint8_t body[] = {API_BODY_RESULTS, '[', '{', '}', ']'};
    const struct node_answer answer = {.body = slice_of(body, sizeof(body)),
                                       .served_by = served_by};
    api_db_reply(r, &answer);
}

static void load_done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                      const char *served_by)
{
    struct load_op *op = ctx;
    struct api_request *r = api_op_end(&op->op);
    const struct wire_failure f = {rc, outcome};
    bool boot = op->boot, text = op->text;
    ASSERT(r != NULL); /* otherwise the request was canceled */
    mem_free(op);
    if (rc == ERR_TOO_BIG)
        api_reply_error(r, 413, f, "the database is larger than the limit");
    else if (rc == 0 && boot)
        api_reply_empty(r, 200);
    else if (rc == 0 && text)
        text_loaded(r, served_by);
    else if (rc == 0)
        api_db_reply_nothing(r, served_by ? served_by : r->conn->api->adv_addr);
    else if (!wire_changed_nothing(outcome))
        reply_message(r, boot ? 503 : 500, f, "", why,
                      outcome == WIRE_OUTCOME_EXECUTED
                          ? ""
                          : ": the database may have been loaded nevertheless");
    else if (boot) /* every error has status 503 (reference/loads.md, "Loads") */
        reply_message(r, 503, f, rc == ERR_INVALID ? "error swapping database file: " : "", why,
                      "");
    else
        load_refused(r, f, why, served_by);
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Returns true for the last line that the sqlite3 program writes if it cannot read all rows. */
static bool is_failed_dump(struct slice body)
{
    const struct slice last = slice_str("\nROLLBACK; -- due to errors");

    while (body.len > 0 && body.data[body.len - 1] <= ' ')
        body.len--;
    return body.len >= last.len &&
           slice_equal(slice_of(body.data + body.len - last.len, last.len), last);
}

/* Returns NULL, or the reason why the body is neither a database file nor SQL text. */
static const char *text_refused(struct slice body)
{
    if (body.len == 0)
        return "the request has no body: send a SQLite database file or SQL text, for example with "
               "curl --data-binary @FILE";
    if (memchr(body.data, 0, body.len))
        return DB_DUMP_NUL_TEXT;
    if (sql_comment_hides_line(body))
        return SQL_HIDDEN_LINE_TEXT;
    if (sql_classify(body) == SQL_CLASS_EMPTY)
        return DB_DUMP_EMPTY_TEXT;
    if (is_failed_dump(body))
        return DB_DUMP_ROLLBACK_TEXT;
    return NULL;
}

static void text_received(void *ctx, struct slice sql)
{
    struct load_op *op = ctx;
    struct api_request *r = api_op_end(&op->op);
    ASSERT(r != NULL); /* otherwise the request was canceled */
    mem_free(op);
    const char *copy = arena_dup(&r->conn->arena, sql.data, sql.len);
    if (copy)
        api_db_load_text(r, slice_of(copy, sql.len), text_refused);
    else
        api_refuse(r, ERR_NOMEM, NULL);
}

static bool is_text(struct slice start)
{
    return !api_body_is_sqlite(start) && !gzip_is_start(start);
}

/* Returns true if the text begins like a script that creates a database: with a comment, a command
 * of the sqlite3 program, or one of these statements. */
static bool is_dump(struct slice start)
{
    return sql_begins_with(start, ". PRAGMA BEGIN CREATE DROP") ||
           (sql_classify(start) == SQL_CLASS_EMPTY && !memchr(start.data, 0, start.len));
}

/* Reads Repr-Digest (RFC 9530 §3) and Upload-Offset. Returns false if they are invalid. */
static bool resumption_read(const struct api_request *r, struct node_load_args *args)
{
    const struct http_header *offset = http_header_find(r->message, "Upload-Offset");
    size_t len;

    for (struct slice rest = http_header_value(r->message, "Repr-Digest"); rest.len > 0;) {
        struct slice member = slice_trim(text_cut(&rest, ','));
        if (!text_take(&member, "sha-256="))
            continue;
        if (!text_take(&member, ":") ||
            !base64_decode(text_cut(&member, ':'), args->sha256, sizeof(args->sha256), &len) ||
            len != sizeof(args->sha256))
            return false;
        args->resumable = true;
    }
    return !offset || (args->resumable && text_number(offset->value, UINT64_MAX, &args->offset));
}

/* A request with a digest and no body asks where an interrupted load can continue. */
static void offset_reply(struct api_request *r, const struct node_load_args *args)
{
    char line[48];

    (void)snprintf(line, sizeof(line), "Upload-Offset: %llu\r\n",
                   (unsigned long long)node_load_suspend(r->conn->api->node, args));
    api_reply(r, &(struct api_reply){.status = 200, .headers = slice_str(line)});
}

static struct node_load_args load_args_of(const struct api_request *r, bool boot)
{
    return (struct node_load_args){
        .database = r->database,
        .boot = boot,
        .checks = api_params_has(&r->params, API_FLAG_NO_INTEGRITY_CHECK) ? DB_IMPORT_SCHEMA
                                                                          : DB_IMPORT_ALL,
        .bytes = api_body_announced_bytes(r->message),
        .empty = r->message->body.len == 0 && !r->body_open,
        .timeout_ms = api_params_timeout_ms(&r->params),
        .waits_while_connected = !r->params.has_timeout,
        .retries = api_params_retries(&r->params),
        .user = api_auth_user(r),
        .password = api_auth_password(r),
        .client = api_auth_client(r),
        .lease_token = r->lease_token,
        .taken = load_taken,
        .done = load_done,
        .text = boot ? NULL : text_received,
    };
}

static void load_begin(struct api_request *r, struct node_load_args args)
{
    struct load_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    args.ctx = op;
    op->boot = args.boot;
    op->text = args.offset == 0 && is_text(r->message->body);
    int rc = node_load_begin(r->conn->api->node, &args, &op->load);
    if (rc == ERR_NOT_FOUND) {
        api_reply_error(
            api_op_end(&op->op), 409, wire_refusal(rc),
            "this node has no interrupted load with this user, digest, offset and size");
        mem_free(op);
        return;
    }
    if (rc != 0) {
        const char *text = err_text_of(rc);
        if (rc == ERR_BUSY)
            text = "another load is in progress";
        else if (rc == ERR_FULL)
            text = too_many_text;
        load_done(op, rc, WIRE_OUTCOME_NOT_EXECUTED, text, NULL);
        return;
    }
    op->op.disconnected = load_disconnected;
    api_op_watch_disks(&op->op, false);
    r->body = load_body;
}

/* Returns false if the request has an if_index that cannot be used. */
static bool condition_read(const struct api_request *r, struct node_load_args *args)
{
    if (!r->params.has_if_index)
        return true;
    return args->offset == 0 && api_body_is_sqlite(r->message->body) &&
           text_number(r->params.if_index, UINT64_MAX, &args->if_index) && args->if_index > 0;
}

void api_load(struct api_request *r)
{
    struct node_status status;
    struct node_load_args args = load_args_of(r, false);
    const bool open = api_node_status(r->conn->api, &status), valid = resumption_read(r, &args);
    const bool begins = args.offset == 0;
    const char *form = begins ? api_form_not_database(r->message) : NULL;
    if (!valid)
        api_refuse(r, ERR_INVALID,
                   "expected Repr-Digest: sha-256=:BASE64:, and a number in Upload-Offset");
    else if (!condition_read(r, &args))
        api_refuse(r, ERR_INVALID,
                   "this endpoint supports neither an Idempotency-Key nor a condition, except "
                   "an if_index above 0 with a database file");
    else if (form)
        api_refuse(r, ERR_INVALID, form);
    else if (!args.resumable && is_text(r->message->body) && !r->body_open)
        api_db_load_text(r, r->message->body, text_refused);
    else if (open && begins && args.empty)
        offset_reply(r, &args);
    else if (!open || (begins && !status.has_leader))
        api_reply_error(r, 500, wire_refusal(open ? ERR_NO_LEADER : ERR_NOT_OPEN),
                        "store not ready");
    else if (begins && status.role != RAFT_LEADER && api_params_has(&r->params, API_FLAG_REDIRECT))
        api_redirect_leader(r);
    else
        load_begin(r, args);
}

void api_boot(struct api_request *r)
{
    enum { HEADER_BYTES = 32 };
    struct node_status status;
    bool open = api_node_status(r->conn->api, &status);
    const char *form = api_form_not_database(r->message);
    if (form)
        api_refuse(r, ERR_INVALID, form);
    else if (!r->body_open && r->message->body.len < HEADER_BYTES)
        api_reply_error(r, 503, wire_refusal(ERR_INVALID), "EOF");
    else if (is_text(r->message->body) && !is_dump(r->message->body))
        api_refuse(r, ERR_INVALID, "invalid SQLite data");
    else if (!open)
        api_refuse(r, ERR_NOT_OPEN, "store not open");
    else if (status.role != RAFT_LEADER)
        api_refuse(r, ERR_NOT_LEADER, NULL);
    else if (status.member_count != 1)
        api_reply_error(r, 503, wire_refusal(ERR_NOT_SUPPORTED), "not single-node");
    else
        load_begin(r, load_args_of(r, true));
}

/* ---- a new database from a file, or from another one ----------------------------------------- */

static void creation_done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                          const char *served_by)
{
    struct load_op *op = ctx;
    struct api_request *r = api_op_end(&op->op);
    const struct wire_failure f = {rc, outcome};
    api_catalog_fn *created = op->plan.created;
    char body[sizeof(op->notice.text) + sizeof(NOTICE_BODY)] = "{}";

    (void)served_by;
    if (op->notice.text[0] != '\0') /* it has no character that JSON escapes */
        (void)snprintf(body, sizeof(body), NOTICE_BODY, op->notice.text);
    mem_free(op);
    if (rc && !wire_changed_nothing(outcome))
        reply_message(r, 500, f, "", why, ": the request may have succeeded nevertheless");
    else if (rc == 0 && created)
        created(r, &(struct node_answer){.rc = 0});
    else if (rc == 0)
        api_reply(r,
                  &(struct api_reply){.status = r->message->method == HTTP_METHOD_PUT ? 201 : 200,
                                      .content_type = API_TYPE_JSON,
                                      .parts = {slice_str(body)}});
    else
        api_database_failed(r, f, why);
}

/* The `begin` of struct api_turn for a load from a past moment. */
static bool past_begin(struct api_turn *t, bool may_wait)
{
    struct load_op *op = LIST_ENTRY(t, struct load_op, turn);
    const struct api_history *history = &op->op.conn->api->history;
    struct err_text why = {"store not open"};
    int rc = ERR_NOT_READY;
    if (history->restore)
        rc = history->restore(history->ctx, &op->wanted, &why);

    if (rc == ERR_BUSY && may_wait)
        return false;
    if (rc)
        creation_done(op, rc, WIRE_OUTCOME_NOT_EXECUTED, why.text, NULL);
    else
        op->past = history;
    return true;
}

/* The `begin` of struct api_turn for a load from a file or from another database. */
static bool content_begin(struct api_turn *t, bool may_wait)
{
    struct load_op *op = LIST_ENTRY(t, struct load_op, turn);
    struct api_conn *c = op->op.conn;
    int rc = ERR_NOT_READY;
    if (c->api->node)
        rc = node_load_begin(c->api->node, &op->wanted.load, &op->load);

    if (rc == ERR_FULL && may_wait)
        return false;
    if (rc)
        creation_done(op, rc, WIRE_OUTCOME_NOT_EXECUTED,
                      rc == ERR_FULL ? too_many_text : err_text_of(rc), NULL);
    else if (op->plan.file)
        c->request.body = load_body;
    return true;
}

static void turn_take(struct load_op *op, struct api_turns *queue,
                      bool (*begin)(struct api_turn *t, bool may_wait))
{
    struct api_conn *c = op->op.conn;

    op->turn = (struct api_turn){.database = op->wanted.from,
                                 .until_ns =
                                     c->request.started_ns + op->wanted.load.timeout_ms * ENV_MS_NS,
                                 .begin = begin};
    /* Otherwise a restore that its client has given up would replace later writes. */
    if (api_turn_take(queue, &op->turn))
        api_conn_cancelable(c);
}

void api_load_past(struct api_request *r, struct slice at, const struct node_answer *found)
{
    struct api_past past = {.from = r->database, .at = at, .load = load_args_of(r, false)};
    struct load_op *op = api_op_begin(r, sizeof(*op));

    if (!op)
        return;
    op->op.disconnected = load_disconnected;
    api_op_watch_disks(&op->op, true);
    past.load.creates = found->rc != 0;
    past.load.database_id = found->rc ? 0 : found->database_id;
    past.load.done = creation_done;
    past.load.ctx = op;
    past.notice = &op->notice;
    op->wanted = past;
    turn_take(op, &r->conn->api->databases.restores, past_begin);
}

/* Returns true if the permission was granted. Otherwise it sends the response and frees op. */
static bool creation_is_allowed(struct load_op *op, enum auth_queue_result answer)
{
    if (answer == AUTH_QUEUE_YES)
        return true;
    struct api_request *r = api_op_end(&op->op);
    if (answer == AUTH_QUEUE_FULL)
        api_refuse(r, ERR_FULL, "too many passwords are being checked, try again");
    else
        api_refuse(r, ERR_DENIED,
                   "this needs the permission load for the new database, and a fork "
                   "also backup for its source; from a past moment, databases too");
    mem_free(op);
    return false;
}

static void creation_begin(struct api_request *r, enum auth_queue_result answer)
{
    struct load_op *op = LIST_ENTRY(r->op, struct load_op, op);
    struct api *a = r->conn->api;

    r->database = op->database;
    if (!creation_is_allowed(op, answer))
        return;
    struct node_load_args args = load_args_of(r, false);
    args.creates = true;
    memcpy(args.settings, op->plan.change.settings, sizeof(args.settings));
    args.path = op->plan.change.path;
    args.from = op->plan.from;
    args.fork.on = !op->plan.file;
    args.fork.is_exact = op->plan.is_exact;
    if (args.fork.on) {
        args.checks = DB_IMPORT_HEADER;
        args.bytes = 0;
    }
    args.done = creation_done;
    args.text = NULL;
    args.ctx = op;
    op->wanted = (struct api_past){.from = op->plan.from,
                                   .at = op->plan.at,
                                   .given_limits = op->plan.change.given,
                                   .load = args};
    if (op->plan.file)
        (void)content_begin(&op->turn, false);
    else if (op->plan.at.len > 0)
        turn_take(op, &a->databases.restores, past_begin);
    else
        turn_take(op, &a->databases.forks, content_begin);
}

/* Follows the check for the new database. api_auth_check tests r->database, so that is the source
 * until creation_begin restores it. */
static void source_authorize(struct api_request *r, enum auth_queue_result answer)
{
    struct load_op *op = LIST_ENTRY(r->op, struct load_op, op);

    if (!creation_is_allowed(op, answer))
        return;
    if (slice_equal_str(op->plan.from, WIRE_DEFAULT_DATABASE))
        r->database = slice_of(NULL, 0);
    else
        r->database = op->plan.from;
    /* In the past, the name may have been that of another tenant. */
    api_auth_check(r, AUTH_BACKUP | AUTH_DELETED_DATA | (op->plan.at.len > 0 ? AUTH_DATABASES : 0),
                   0, creation_begin);
}

/* The leader demands the same permissions of the requests that a follower forwards for this. */
void api_database_create_from(struct api_request *r, const struct api_database_plan *plan)
{
    struct load_op *op = api_op_begin(r, sizeof(*op));

    if (!op)
        return;
    op->plan = *plan;
    op->database = r->database;
    op->op.disconnected = load_disconnected;
    api_op_watch_disks(&op->op, plan->at.len > 0);
    api_auth_check(r, AUTH_LOAD, 0, plan->file ? creation_begin : source_authorize);
}
