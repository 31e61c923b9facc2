/* api_hrana_http.c — the HTTP endpoints of libSQL's server (docs/reference/libsql.md). LOOP.
 *
 * A stream with a transaction or stored texts stays on its node (api_stream.c). Any other stream
 * has only its session, so the node keeps nothing, and the baton contains the session:
 *
 *   's', then 16 hexadecimal digits each: settings, last rowid, changes, total changes;
 *   unless its database is `default`, also the id of the database and a hash of its name
 *
 * Such a stream never expires, and continues on any node. A client that alters its baton gains
 * nothing that it could not set with SQL: the id is compared with that of the named database. */
#include "api_hrana.h"

#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <stdio.h>

enum {
    FIELD_COUNT = 6,
    FIELD_DIGITS = 16,
    SESSION_BATON_LEN = 1 + FIELD_COUNT * FIELD_DIGITS,
    DEFAULT_BATON_LEN = SESSION_BATON_LEN - 2 * FIELD_DIGITS,
};

/* Clients read the body only if the content type is exactly this one. */
static const char json_type[] = "application/json";

/* Over HTTP, this line tells a complete cursor from one that was cut off. A WebSocket has `done` for
 * that, and @libsql/client refuses the entry there. */
static const char cursor_end[] = "{\"type\":\"replication_index\",\"replication_index\":null}\n";

static void refuse(struct api_request *r, int status, struct wire_failure f,
                   const struct api_hrana_error *e)
{
    struct buf text;

    buf_init(&text, LIMIT_HTTP_BODY_BYTES);
    api_hrana_error_write(&text, e, true);
    const struct api_reply reply = {.status = status,
                                    .failure = f,
                                    .content_type = json_type,
                                    .retry_after = status == 503,
                                    .parts = {buf_slice(&text)}};
    if (text.failed)
        api_reply_abort(r, err_text_of(text.failed));
    else
        api_reply(r, &reply);
    buf_fini(&text);
}

/* ---- batons ---------------------------------------------------------------------------------- */

static uint64_t name_hash(struct slice name)
{
    return name.len > 0 ? prng_hash(0, name.data, name.len) : 0;
}

/* Returns false if the baton contains no session. Otherwise it also sets r->database_id, and
 * *elsewhere tells if the baton is of another database than the request. */
static bool session_parse(struct api_request *r, struct slice baton, struct wire_session *out,
                          bool *elsewhere)
{
    uint64_t fields[FIELD_COUNT] = {0};

    if ((baton.len != SESSION_BATON_LEN && baton.len != DEFAULT_BATON_LEN) || baton.data[0] != 's')
        return false;
    for (size_t i = 0; i < baton.len / FIELD_DIGITS; i++)
        if (!hex_parse(slice_of(baton.data + 1 + i * FIELD_DIGITS, FIELD_DIGITS), &fields[i]))
            return false;
    *out = (struct wire_session){.own = true,
                                 .has_settings = true,
                                 .settings = (uint16_t)fields[0],
                                 .last_insert_rowid = (int64_t)fields[1],
                                 .changes = (int64_t)fields[2],
                                 .total_changes = (int64_t)fields[3]};
    r->database_id = r->database.len > 0 ? fields[4] : 0;
    *elsewhere = fields[5] != name_hash(r->database);
    return true;
}

/* Writes the baton as JSON, and keeps or frees the stream. s: NULL if it was closed. */
static void baton_write(struct api_stream *s, char *out, size_t cap)
{
    if (!s) {
        (void)snprintf(out, cap, "null");
    } else if (s->transaction || s->text_count > 0) {
        api_stream_keep(s);
        (void)snprintf(out, cap, "\"%s\"", s->baton);
    } else {
        (void)snprintf(out, cap, "\"s%016x%016llx%016llx%016llx\"", s->session.settings,
                       (unsigned long long)s->session.last_insert_rowid,
                       (unsigned long long)s->session.changes,
                       (unsigned long long)s->session.total_changes);
        if (s->database[0] != '\0')
            (void)snprintf(out + 1 + DEFAULT_BATON_LEN, cap - 1 - DEFAULT_BATON_LEN,
                           "%016llx%016llx\"", (unsigned long long)s->database_id,
                           (unsigned long long)name_hash(slice_str(s->database)));
        api_stream_close(s);
    }
}

static void refuse_with(struct api_request *r, int status, int rc, const char *code,
                        const char *text)
{
    const struct api_hrana_error e = api_hrana_error_of(code, text);

    refuse(r, status, wire_refusal(rc), &e);
}

static void relay_failed(struct api_request *r, int rc)
{
    const char *text = api_relay_text(rc);

    switch (rc) {
    case ERR_RESET:
        api_reply_libsql_error(r, 502, api_relay_failure(rc), API_HRANA_OUTCOME_UNKNOWN, text);
        break;
    case ERR_NOT_FOUND:
        refuse_with(r, 400, ERR_NO_TRANSACTION, "STREAM_EXPIRED", text);
        break;
    case ERR_TOO_BIG:
        refuse_with(r, 413, rc, "SQLITE_TOOBIG", text);
        break;
    default:
        refuse_with(r, 503, rc, "NODE_UNREACHABLE", text);
        break;
    }
}

/* Returns NULL if the request is refused or relayed. */
static struct api_stream *stream_of(struct api_request *r, struct slice baton)
{
    struct wire_session session;
    bool elsewhere = api_stream_is_elsewhere(r, baton);
    const bool has_session = session_parse(r, baton, &session, &elsewhere);
    const bool opens = has_session || baton.len == 0;
    uint32_t address;

    if (elsewhere) {
        api_reply_libsql_error(r, 400, wire_refusal(ERR_INVALID), "BATON_INVALID",
                               API_STREAM_ELSEWHERE_TEXT);
        return NULL;
    }
    struct api_stream *s = NULL;
    int rc = 0;
    if (opens)
        rc = api_stream_open(r, false, &s);
    else
        s = api_stream_take(r, baton, false);
    if (s && has_session)
        s->session = session;
    if (s)
        return s;
    enum api_baton_origin origin = api_baton_origin(r->conn->api, baton, &address);
    if (origin == API_BATON_OTHER_NODE)
        api_relay(r, address, relay_failed);
    else if (rc == ERR_NOMEM)
        refuse_with(r, 503, rc, "NOMEM", err_text_of(rc));
    else if (rc == ERR_FULL)
        refuse_with(r, 503, rc, "TOO_MANY_STREAMS", "too many streams are in use, try again");
    else if (origin == API_BATON_EARLIER_START)
        refuse_with(r, 400, ERR_NO_TRANSACTION, "STREAM_EXPIRED",
                    "The stream has expired because its node has restarted");
    else
        refuse_with(r, 400, ERR_NO_TRANSACTION, "STREAM_EXPIRED",
                    "The stream has expired due to inactivity");
    return NULL;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void executed(struct api_request *r, const struct api_hrana_result *result)
{
    struct api_reply reply = {.status = result->status, .content_type = json_type};
    char baton[SESSION_BATON_LEN + 3], head[sizeof(baton) + 64];

    if (result->error) {
        refuse(r, result->status, result->failure, result->error);
        return;
    }
    const bool cursor = result->answer->form == HRANA_FORM_CURSOR;
    reply.parts[1] = buf_slice(&result->answer->out);
    if (cursor || result->answer->form == HRANA_FORM_PIPELINE) {
        baton_write(result->stream, baton, sizeof(baton));
        (void)snprintf(head, sizeof(head), "{\"baton\":%s,\"base_url\":null%s", baton,
                       cursor ? "}\n" : ",\"results\":[");
        reply.parts[0] = slice_str(head);
        if (!cursor)
            reply.parts[2] = slice_str("]}");
        else if (!result->answer->failed) /* else the error is the last line */
            reply.parts[2] = slice_str(cursor_end);
    } else {
        api_stream_close(result->stream);
    }
    api_reply(r, &reply);
}

static void task_start(struct api_request *r, struct api_hrana_task *task)
{
    task->stream = stream_of(r, task->body.baton);
    if (!task->stream)
        return;
    api_conn_cancelable(r->conn);
    api_hrana_start(r, task);
}

/* Returns true if the baton has an id that this node does not know under the name. Limits are counted by
 * id, so it must not be used unchecked. */
static bool id_is_doubtful(struct api_request *r, struct slice baton)
{
    const struct node *n = r->conn->api->node;
    struct wire_session session;
    bool elsewhere;

    if (r->database.len == 0 || !session_parse(r, baton, &session, &elsewhere) || elsewhere)
        return false;
    const struct catalog_record *record = n ? catalog_find(node_catalog(n), r->database) : NULL;
    return !record || record->database.id != r->database_id;
}

/* A new stream is bound to the id of its database, for which a follower must ask the leader. A
 * stream that executes one statement and closes needs no id, if this node knows the name. */
static bool needs_database_id(const struct api_request *r, const struct api_hrana_task *task)
{
    const struct hrana_body *b = &task->body;

    if (r->database.len == 0 || b->baton.len > 0)
        return false;
    const bool is_one_statement =
        b->count == 2 && b->requests[0].kind == HRANA_EXECUTE && b->requests[1].kind == HRANA_CLOSE;
    return !is_one_statement || !api_choice_is_known(r);
}

struct binding {
    struct api_op op; /* must be the first field */
    struct api_hrana_task task;
    uint64_t claimed_id; /* by the baton */
};

static void binding_free(struct api_op *op)
{
    mem_free(op);
}

static void bound(struct api_request *r, const struct node_answer *a)
{
    struct binding *b = LIST_ENTRY(r->op, struct binding, op);

    (void)api_op_end(&b->op);
    if (a->rc)
        api_reply_libsql_error(r, err_http_status(a->rc), wire_refusal(a->rc),
                               wire_failure_code(a->rc), a->text);
    else
        task_start(r, &b->task);
    mem_free(b);
}

static void id_compare(struct api_request *r, const struct node_answer *a)
{
    const struct binding *b = LIST_ENTRY(r->op, struct binding, op);
    const struct node_answer gone = {.rc = ERR_NO_DATABASE,
                                     .text = "the database of this stream was dropped or renamed"};

    if (a->rc == ERR_NO_DATABASE || (a->rc == 0 && a->database_id != b->claimed_id))
        bound(r, &gone);
    else
        bound(r, a);
}

struct parsing {
    struct api_hrana_task task;
    int rc;
    struct err_text why;
};

static void parse(struct api_request *r, void *state)
{
    struct parsing *p = state;

    p->rc = hrana_parse(r->message->body, p->task.form, &r->conn->arena, &p->task.body, &p->why);
}

static void parsed(struct api_request *r, void *state)
{
    struct parsing *p = state;

    if (p->rc) {
        const struct node *n = r->conn->api->node;
        const char *text = p->rc == ERR_INVALID ? p->why.text : err_text_of(p->rc);
        if (p->rc == ERR_NOMEM && node_memory_budget(n))
            text = node_memory_refusal(n, r->database, &p->why);
        const struct api_hrana_error e = api_hrana_error_of("HRANA_PROTO_ERROR", text);
        refuse(r, p->rc == ERR_INVALID ? 400 : 503, wire_refusal(p->rc), &e);
        return;
    }
    const bool doubtful = id_is_doubtful(r, p->task.body.baton);
    if (!doubtful && !needs_database_id(r, &p->task)) {
        task_start(r, &p->task);
        return;
    }
    struct binding *b = api_op_begin(r, sizeof(*b));
    if (!b)
        return;
    b->op.disconnected = binding_free;
    b->task = p->task;
    b->claimed_id = r->database_id;
    r->database_id = 0;
    if (doubtful)
        api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, id_compare);
    else
        api_choice_prepare(r, true, bound);
}

static void start(struct api_request *r, enum hrana_form form)
{
    struct parsing p = {
        .task = {.body_bytes = r->message->body.len, .form = form, .done = executed}};

    api_job_run(r, p.task.body_bytes, parse, parsed, &p, sizeof(p));
}

void api_hrana_pipeline(struct api_request *r)
{
    start(r, HRANA_FORM_PIPELINE);
}

void api_hrana_cursor(struct api_request *r)
{
    start(r, HRANA_FORM_CURSOR);
}

void api_hrana_v1_execute(struct api_request *r)
{
    start(r, HRANA_FORM_V1_EXECUTE);
}

void api_hrana_v1_batch(struct api_request *r)
{
    start(r, HRANA_FORM_V1_BATCH);
}

void api_hrana_statements(struct api_request *r)
{
    start(r, HRANA_FORM_STATEMENTS);
}

/* ---- other endpoints ------------------------------------------------------------------------- */

void api_hrana_unauthorized(struct api_request *r)
{
    api_reply(r, &(struct api_reply){.status = 401,
                                     .failure = wire_refusal(ERR_DENIED),
                                     .content_type = json_type,
                                     .parts = {slice_str("{\"error\":\"Unauthorized: `"),
                                               api_hrana_error_of_credentials(r).text,
                                               slice_str("`\"}")}});
}

void api_hrana_supported(struct api_request *r)
{
    api_reply_empty(r, 200);
}

void api_hrana_version(struct api_request *r)
{
    const char *release = r->conn->api->facts.release;

    api_reply(r, &(struct api_reply){
                     .status = 200,
                     .content_type = API_TYPE_TEXT,
                     .parts = {slice_str("rqlited "), slice_str(release ? release : "")}});
}

void api_hrana_dump(struct api_request *r)
{
    r->params.fmt = slice_str("sql");
    api_backup(r);
}

/* The status is 404, because clients then try the next encoding or protocol. */
void api_hrana_no_protobuf(struct api_request *r)
{
    const struct api_hrana_error e =
        api_hrana_error_of("NOT_SUPPORTED", "Protobuf is not supported: use JSON, at /v3/pipeline");

    refuse(r, 404, wire_refusal(ERR_NOT_SUPPORTED), &e);
}

void api_hrana_no_replica(struct api_request *r)
{
#define TEXT                                                                                       \
    "embedded replicas are not supported: connect with the URL alone, or run a read replica "      \
    "(-raft-non-voter -libsql-local-reads) beside the application"
    const struct api_hrana_error e = api_hrana_error_of("NOT_SUPPORTED", TEXT);

    /* Some clients report only a timeout. */
    env_log_limited(r->conn->api->env, &r->conn->api->refusals_limit, ENV_LOG_WARN, "http",
                    "%s: " TEXT, env_stream_peer(r->conn->stream));
    if (memchr(r->path.data, '.', r->path.len)) /* a method of gRPC-Web; 12 is UNIMPLEMENTED */
        api_reply(r, &(struct api_reply){
                         .status = 200,
                         .content_type = "application/grpc-web+proto",
                         .headers = slice_str("grpc-status: 12\r\ngrpc-message: " TEXT "\r\n")});
    else
        refuse(r, 404, wire_refusal(ERR_NOT_SUPPORTED), &e);
#undef TEXT
}
