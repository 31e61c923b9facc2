/* api_db.c — /db/execute, /db/query, /db/request: converts the body to a payload, passes it to
 * src/node, and writes the envelope around the results
 * (reference/http-api.md, "Statement request bodies"). The results are encoded by the node that has
 * the rows. */
#include "api_activity.h"
#include "api_auth.h"

#include <rq/json/fields.h>
#include <rq/node/version.h>
#include <rq/sql/script.h>
#include <rq/util/endian.h>
#include <rq/util/utf8.h>
#include <rq/wire/session.h>

static const struct slice no_text = {NULL, 0};

/* ---- the envelope ---------------------------------------------------------------------------- */

struct envelope {
    struct slice results; /* encoded JSON; len 0: none */
    struct slice error;   /* len 0: none */
    uint64_t raft_index;  /* 0: absent */
    const char *served_by;
    int status;                       /* 0: 200 */
    bool replayed;                    /* outcome of an earlier request with the same key */
    struct wire_failure failure;      /* with `error` */
    bool marks_unknown;               /* the text itself does not say that the outcome is unknown */
    bool own_fault;                   /* see api_db_reply_own_fault */
    bool more;                        /* the results are not complete */
    const struct node_answer *phases; /* NULL: not known */
};

/* Writes how long each phase took, if the parameter `phases` is set. Not in rqlite. */
static void phases_write(struct json_writer *w, const struct node_answer *a, uint64_t total_ns)
{
    json_key_str(w, "phases");
    json_object_begin(w);
    if (a->raft_index != 0) {
        json_put_seconds(w, "queue", a->phases.queue_ns);
        json_put_seconds(w, "sync", a->phases.sync_ns);
        json_put_seconds(w, "quorum", a->phases.quorum_ns);
        json_put_seconds(w, "apply", a->phases.apply_ns);
    } else {
        json_put_seconds(w, "wait", a->phases.wait_ns);
        json_put_seconds(w, "run", a->phases.run_ns);
    }
    if (a->served_by)
        json_put_seconds(w, "forward", a->forward_ns);
    json_put_seconds(w, "total", total_ns);
    json_object_end(w);
}

/* Returns true if `results` is written by api_error_results_put: for a failure with status 200, at
 * the endpoints to which pyrqlite and rqlite-js send statements. */
static bool has_error_results(const struct api_request *r, const struct envelope *v)
{
    return v->error.len > 0 && v->status == 200 && !v->own_fault &&
           (slice_begins_with(r->path, "/db/execute") || slice_begins_with(r->path, "/db/query") ||
            slice_begins_with(r->path, "/db/request"));
}

/* Returns the text before the results, and from *split on the text after them. It may be in
 * c->text. */
static struct slice envelope_text(struct api_request *r, const struct envelope *v, size_t *split)
{
    bool pretty = api_params_has(&r->params, API_FLAG_PRETTY);
    struct buf *text = &r->conn->text;
    struct json_writer w;
    buf_reset(text, 64 * 1024);
    if (v->error.len == 0 && !(r->params.flags & (API_FLAG_PRETTY | API_FLAG_TIMINGS |
                                                  API_FLAG_PHASES | API_FLAG_RAFT_INDEX))) {
        const struct slice plain = slice_str("{\"results\":}");
        *split = plain.len - 1;
        return plain;
    }
    json_writer_init(&w, text, pretty, 0);
    json_object_begin(&w);
    json_key_str(&w, "results");
    if (has_error_results(r, v))
        api_error_results_put(r, &w, v->error, v->marks_unknown);
    else
        json_raw(&w, no_text);
    *split = buf_len(text);
    if (v->error.len > 0)
        json_put_slice(&w, "error", v->error);
    if (api_params_has(&r->params, API_FLAG_TIMINGS))
        json_put_seconds(&w, "time", env_now_ns(r->conn->api->env) - r->started_ns);
    if (v->phases && api_params_has(&r->params, API_FLAG_PHASES))
        phases_write(&w, v->phases, env_now_ns(r->conn->api->env) - r->started_ns);
    if (v->raft_index != 0 && api_params_has(&r->params, API_FLAG_RAFT_INDEX))
        json_put_u64(&w, "raft_index", v->raft_index);
    json_object_end(&w);
    return buf_slice(text);
}

/* Sends the envelope. The results, which can be large, are not copied between its two halves. */
static void envelope_reply(struct api_request *r, const struct envelope *v)
{
    size_t split;
    const struct slice all = envelope_text(r, v, &split);
    const struct slice tail = slice_of(all.data + split, v->more ? 0 : all.len - split);
    const struct api_reply reply = {
        .status = v->status ? v->status : 200,
        .failure = v->failure,
        .content_type = API_TYPE_JSON,
        .replayed = v->replayed,
        .served_by = v->error.len > 0 ? NULL : v->served_by,
        .parts = {slice_of(all.data, split),
                  v->results.len > 0 || has_error_results(r, v) ? v->results : slice_str("[]"),
                  tail},
    };
    if (r->conn->text.failed) /* status 503 would promise that nothing was executed */
        api_reply_abort(r, err_text_of(r->conn->text.failed));
    else if (v->more)
        api_reply_begin(r, &reply);
    else
        api_reply(r, &reply);
}

/* Ends results that were sent in parts: their rest, and the second half of the envelope. */
static void envelope_end(struct api_request *r, const struct envelope *v)
{
    size_t split;
    const struct slice all = envelope_text(r, v, &split);
    if (r->conn->text.failed)
        api_reply_abort(r, err_text_of(r->conn->text.failed));
    else
        api_reply_end(r, v->results, slice_of(all.data + split, all.len - split));
}

void api_db_reply_nothing(struct api_request *r, const char *served_by)
{
    const struct envelope v = {.served_by = served_by};
    envelope_reply(r, &v);
}

/* ---- the reply of src/node ------------------------------------------------------------------- */

/* The results could not be encoded: status 500 with the header that names the node
 * (reference/http-api.md, "Headers of every response" and "Values"). */
static void fail_reply(struct api_request *r, struct slice text, const char *served_by)
{
    const struct api_reply reply = {
        .status = 500,
        .failure = {ERR_TOO_BIG, WIRE_OUTCOME_EXECUTED},
        .content_type = API_TYPE_TEXT,
        .no_sniff = true,
        .served_by = served_by,
        .parts = {text, slice_str("\n")},
    };
    api_reply(r, &reply);
}

/* The outcome of an earlier entry: removes its index from the start of the body. */
static struct slice body_replayed(struct slice body, struct envelope *v)
{
    enum { HEAD = 1 + 8 };
    if (body.len < HEAD || body.data[0] != API_BODY_REPLAYED)
        return body;
    v->replayed = true;
    v->raft_index = get_u64(body.data + 1);
    return slice_of(body.data + HEAD, body.len - HEAD);
}

/* For an error of the whole request that the codec has written. A stored error does not say what its
 * request has done. */
static struct wire_failure sql_failure(const struct api_request *r, bool is_replayed)
{
    return (struct wire_failure){ERR_SQL,
                                 is_replayed ? WIRE_OUTCOME_UNKNOWN : r->sql_failure_outcome};
}

static void results_reply(struct api_request *r, const struct node_answer *answer)
{
    struct envelope v = {
        .raft_index = answer->raft_index,
        .served_by = answer->served_by ? answer->served_by : r->conn->api->adv_addr,
        .more = answer->more,
        .phases = answer,
    };
    const struct slice body = body_replayed(answer->body, &v);
    const struct slice rest = body.len > 0 ? slice_of(body.data + 1, body.len - 1) : no_text;
    switch (body.len > 0 ? body.data[0] : API_BODY_RESULTS) {
    case API_BODY_RESULTS:
        v.results = rest;
        break;
    case API_BODY_ERROR:
        v.status = 200;
        v.failure = sql_failure(r, v.replayed);
        v.error = rest;
        break;
    case API_BODY_EXPIRED:
        v.own_fault = true;
        v.failure = wire_refusal(ERR_TIMEOUT);
        v.error = rest;
        break;
    case API_BODY_UNMET:
        v.status = 412;
        v.failure = wire_refusal(ERR_CONDITION);
        v.error = rest;
        break;
    case API_BODY_KEY_REUSED:
        v.status = 422;
        v.failure = wire_refusal(ERR_KEY_REUSED);
        v.error = rest;
        break;
    default:
        fail_reply(r, rest, v.served_by);
        return;
    }
    envelope_reply(r, &v);
}

/* The whole request failed (reference/http-api.md, "Forwarding and redirection to the leader"). If
 * something may have been written, the response is status 200 with a top-level error, so that clients
 * do not repeat the request automatically. */
static void failure_reply(struct api_request *r, struct wire_failure f, const char *text)
{
    const int rc = f.rc;
    const char *error_text = text && text[0] != '\0' ? text : err_text_of(rc);
    struct err_text why;
    if (rc == ERR_NOMEM && !text && node_memory_budget(r->conn->api->node))
        error_text = node_memory_refusal(r->conn->api->node, r->database, &why);
    if (api_leader_refused(r, f) || api_not_ready_explained(r, f, text))
        return;
    switch (rc) {
    case ERR_NOT_LEADER:
        api_db_reply_error(r, 200, f, "not leader");
        return;
    case ERR_NOT_OPEN:
        api_db_reply_error(r, 200, f, "store not open");
        return;
    case ERR_STALE:
        api_db_reply_own_fault(r, f, "stale read");
        return;
    case ERR_NO_DATABASE:
    case ERR_FENCED:
        api_reply_error(r, err_http_status(rc), f, error_text);
        return;
    case ERR_ABORTED:
        api_db_reply_error(r, 409, f, error_text);
        return;
    case ERR_BUSY:
    case ERR_FULL:
    case ERR_NOMEM:
    case ERR_NOSPC:
        api_reply_error(r, 503, f, error_text);
        return;
    case ERR_TOO_BIG:
        api_reply_error(r, 413, f, error_text);
        return;
    case ERR_INVALID:
    case ERR_PROTOCOL:
        api_reply_error(r, 400, f, error_text);
        return;
    default:
        envelope_reply(r, &(struct envelope){.error = slice_str(error_text),
                                             .status = 200,
                                             .failure = f,
                                             .marks_unknown = f.outcome == WIRE_OUTCOME_UNKNOWN});
        return;
    }
}

/* Sends a part after the first one. An error that the format can no longer express closes the
 * connection: the last chunk is missing. */
static void part_reply(struct api_request *r, const struct node_answer *answer)
{
    const struct slice body = answer->body;
    const struct slice rest = body.len > 0 ? slice_of(body.data + 1, body.len - 1) : no_text;
    const struct envelope v = {.results = rest, .raft_index = answer->raft_index, .phases = answer};
    if (answer->rc != 0)
        api_reply_abort(r, answer->text ? answer->text : err_text_of(answer->rc));
    else if (body.len == 0 || body.data[0] != API_BODY_RESULTS)
        api_reply_abort(r, "the rest of the results cannot be shown");
    else if (answer->more)
        api_reply_part(r, rest);
    else
        envelope_end(r, &v);
}

void api_db_reply(struct api_request *r, const struct node_answer *answer)
{
    if (answer->rc == 0)
        results_reply(r, answer);
    else
        failure_reply(r, api_failure_of(answer), answer->text);
}

void api_db_reply_error(struct api_request *r, int status, struct wire_failure f, const char *text)
{
    const struct envelope v = {.error = slice_str(text), .status = status, .failure = f};
    envelope_reply(r, &v);
}

void api_db_reply_own_fault(struct api_request *r, struct wire_failure f, const char *text)
{
    const struct envelope v = {.error = slice_str(text), .own_fault = true, .failure = f};
    envelope_reply(r, &v);
}

static void db_replied(void *ctx, const struct node_answer *answer)
{
    struct api_conn *c = ctx;
    struct api_request *r = &c->request;
    ASSERT(c->busy);
    ASSERT(r->ticket != 0);
    if (!answer->more) {
        r->ticket = 0;
        api_activity_count_results(r, answer);
    }
    if (r->in_parts)
        part_reply(r, answer);
    else
        api_db_reply(r, answer);
}

/* ---- the request ----------------------------------------------------------------------------- */

/* What differs between the endpoints of this file. */
struct endpoint {
    enum wire_request_kind kind;
    enum wire_cmd_kind cmd;
    enum api_counter statements;
};

static uint32_t encode_options(const struct api_params *p, enum wire_request_kind kind)
{
    uint32_t options = p->error_options;
    options |= api_params_has(p, API_FLAG_ASSOCIATIVE) ? API_ENCODE_ASSOCIATIVE : 0;
    options |= api_params_has(p, API_FLAG_BLOB_ARRAY) ? API_ENCODE_BLOB_ARRAY : 0;
    options |= api_params_has(p, API_FLAG_EXACT_BLOBS) ? API_ENCODE_EXACT_BLOBS : 0;
    options |= api_params_has(p, API_FLAG_EXACT_VALUES) ? API_ENCODE_EXACT_VALUES : 0;
    options |= api_params_has(p, API_FLAG_PRETTY) ? API_ENCODE_PRETTY : 0;
    options |= api_params_has(p, API_FLAG_TIMINGS) ? API_ENCODE_TIMINGS : 0;
    options |= api_params_has(p, API_FLAG_PHASES) ? API_ENCODE_PHASES : 0;
    if (kind == WIRE_QUERY ||
        kind == WIRE_REQUEST) /* reference/http-api.md, "Executing statements" */
        options |= api_params_has(p, API_FLAG_QUALIFY_COLUMNS) ? API_ENCODE_QUALIFY : 0;
    return options;
}

/* Returns the timeout of a linearizable read; an explicit 0 means 1 s
 * (reference/http-api.md, "Query parameters"). A client that names no level may not know
 * linearizable_timeout, so its `timeout` limits this wait too. */
static uint64_t linearizable_ms(const struct api_params *p, uint64_t default_ms)
{
    if (!p->has_linearizable_timeout)
        return p->has_timeout && !p->has_level ? api_params_timeout_ms(p) : default_ms;
    if (p->linearizable_timeout_ns == 0)
        return 1000;
    if (p->linearizable_timeout_ns < 1000000)
        return 1;
    return (uint64_t)(p->linearizable_timeout_ns / 1000000);
}

uint32_t api_db_encode_options(const struct api_request *r)
{
    return encode_options(&r->params, WIRE_REQUEST);
}

struct wire_session api_db_session(const struct api_request *r, bool is_transaction)
{
    const struct node *n = r->conn->api->node;
    struct wire_session s = r->params.session;
    const bool has_both = s.last_insert_rowid != WIRE_NO_ROWID && s.changes != WIRE_NO_COUNT;

    /* An older leader would give SQL the marks of unknown values. */
    if (!s.own || (!has_both && (!n || node_cluster_version(n) < CLUSTER_VERSION_1_4)))
        return (struct wire_session){.own = false};
    s.transaction = is_transaction;
    return s;
}

static void db_submit(struct api_request *r, const struct endpoint *endpoint)
{
    struct api_conn *c = r->conn;
    const struct api_params *p = &r->params;
    struct node_request request = api_node_request(r, endpoint->kind, buf_slice(&c->payload));
    if (endpoint->kind != WIRE_QUERY)
        request.f.client = api_auth_client(r);
    request.f.level = p->level;
    request.f.encode_options = encode_options(p, endpoint->kind);
    request.f.linearizable_timeout_ms = linearizable_ms(p, request.f.linearizable_timeout_ms);
    request.f.db_timeout_ns = p->db_timeout_ns > 0 ? (uint64_t)p->db_timeout_ns : 0;
    request.f.wait_index = (uint64_t)p->wait_index;
    request.f.session = api_db_session(r, api_params_has(p, API_FLAG_TRANSACTION));
    request.f.in_parts = true;
    request.divides_parts = true;
    request.redirect = api_params_has(p, API_FLAG_REDIRECT);
    request.leader_may_read = !p->has_level;
    request.freshness_ns = p->freshness_ns > 0 ? p->freshness_ns : 0;
    request.freshness_strict = api_params_has(p, API_FLAG_FRESHNESS_STRICT);
    request.retries = api_params_retries(p);
    request.waits_while_connected = !p->has_timeout;
    /* reference/http-api.md, "db_timeout": the limit was reached before the first statement, and
     * nothing is sent to src/node. For a read, the time starts when it gets its connection; db checks
     * it. */
    bool logged = endpoint->kind != WIRE_QUERY || p->level == WIRE_LEVEL_STRONG;
    if (logged && request.f.db_timeout_ns > 0 &&
        env_now_ns(c->api->env) - r->started_ns >= request.f.db_timeout_ns) {
        api_db_reply_own_fault(r, wire_refusal(ERR_TIMEOUT), "context deadline exceeded");
        return;
    }
    if (endpoint->kind == WIRE_QUERY)
        r->sql_failure_outcome = WIRE_OUTCOME_NOT_EXECUTED;
    else if (endpoint->kind != WIRE_LOAD && api_params_has(p, API_FLAG_TRANSACTION))
        r->sql_failure_outcome = WIRE_OUTCOME_ROLLED_BACK;
    api_conn_cancelable(c);
    int rc = api_submit(c->api, &request, db_replied, c, &r->ticket);
    api_conn_buffer_return(&c->payload, &c->api->spare.payload); /* it was copied */
    if (rc != 0)
        failure_reply(r, wire_refusal(rc), NULL);
}

uint16_t api_db_cmd_flags(const struct api_request *r)
{
    return api_params_has(&r->params, API_FLAG_TRANSACTION) ? WIRE_CMD_TRANSACTION : 0;
}

/* The conversion of a request to the payload of its connection. */
struct decoding {
    const struct endpoint *endpoint;
    bool json; /* the statements are in the body; otherwise in `sql` */
    struct slice sql;
    const char *(*load_refused)(struct slice sql); /* NULL unless the SQL is that of /db/load */
    int rc;           /* ERR_INVALID: status 400. ERR_SQL: the error of the envelope. */
    const char *text; /* of the error; static or in the arena. NULL: that of rc. */
    bool has_disallowed_pragma;
    uint32_t count;
};

static bool has_evident_write(struct slice payload)
{
    struct slice text, statement;
    struct wire_cmd cmd;
    uint32_t params;

    if (wire_cmd_open(payload, false, &cmd))
        UNREACHABLE(); /* this node has built it */
    while (wire_cmd_next(&cmd, &text, &params) == 0)
        while (sql_split_next(&text, &statement))
            if (sql_effect_of(statement) == SQL_EFFECT_WRITES)
                return true;
    return false;
}

static int load_payload_build(struct slice sql, struct buf *payload)
{
    const size_t skipped = sql_dump_preamble_bytes(sql);
    struct buf changed;

    sql = slice_of(sql.data + skipped, sql.len - skipped);
    buf_init(&changed, SIZE_MAX / 4);
    if (sql_implied_insert(sql, &changed))
        sql = buf_slice(&changed);
    const int rc = changed.failed
                       ? changed.failed
                       : api_body_plain(sql, WIRE_CMD_EXECUTE, WIRE_CMD_LOAD_TEXT, payload);
    buf_fini(&changed);
    return rc;
}

static int payload_build(struct api_request *r, struct decoding *d, struct err_text *why)
{
    struct api_conn *c = r->conn;
    int rc = 0;

    if (d->load_refused) {
        d->text = d->load_refused(d->sql);
        return d->text ? ERR_INVALID : load_payload_build(d->sql, &c->payload);
    }
    if (!d->json && !utf8_valid(d->sql)) {
        d->text = "string field contains invalid UTF-8";
        return ERR_SQL;
    }
    if (d->endpoint->cmd == WIRE_CMD_QUERY)
        wire_cmd_begin(&c->payload, d->endpoint->cmd, api_db_cmd_flags(r), no_text);
    else
        rc = api_write_options_begin(r, d->endpoint->cmd, api_db_cmd_flags(r), why);
    if (rc != 0)
        return rc;
    if (d->json) {
        rc = api_body_statements(r, &d->count, why);
        d->text = rc == ERR_INVALID ? api_form_not_statements(r->message) : NULL;
        return rc;
    }
    d->count = 1;
    wire_cmd_statement(&c->payload, d->sql);
    return wire_cmd_finish(&c->payload);
}

static void decode(struct api_request *r, void *state)
{
    struct api_conn *c = r->conn;
    struct decoding *d = state;
    struct err_text why;

    why.text[0] = '\0';
    d->rc = payload_build(r, d, &why);
    if (d->rc != 0) {
        d->count = 0;
        if (d->rc == ERR_INVALID && !d->text) {
            d->text = arena_dup(&c->arena, why.text, strlen(why.text));
            d->rc = d->text ? ERR_INVALID : ERR_NOMEM;
        }
    } else if (db_disallowed_pragma(buf_slice(&c->payload))) {
        d->has_disallowed_pragma = true;
    } else if (r->read_only && has_evident_write(buf_slice(&c->payload))) {
        d->rc = ERR_DENIED;
    } else {
        d->text = db_condition_refused(buf_slice(&c->payload));
        d->rc = d->text ? ERR_INVALID : 0;
    }
}

static void decoded(struct api_request *r, void *state)
{
    const struct decoding *d = state;

    r->conn->api->counters[d->endpoint->statements] += d->count;
    if (d->rc == ERR_DENIED)
        api_auth_refuse(r);
    else if (d->rc != 0)
        failure_reply(r, wire_refusal(d->rc), d->text);
    else if (d->has_disallowed_pragma)
        api_db_reply_own_fault(r, wire_refusal(ERR_SQL), "disallowed pragma");
    else
        db_submit(r, d->endpoint);
}

static void db_start(struct api_request *r, struct decoding *d)
{
    api_conn_buffer_borrow(&r->conn->payload, &r->conn->api->spare.payload);
    api_job_run(r, d->load_refused ? d->sql.len : api_request_bytes(r), decode, decoded, d,
                sizeof(*d));
}

/* The body is one SQL text if the content type starts with exactly this text
 * (reference/http-api.md, "Statement request bodies"), else JSON. */
static void db_start_body(struct api_request *r, const struct endpoint *endpoint)
{
    const bool plain =
        slice_begins_with(http_header_value(r->message, "Content-Type"), "text/plain");

    db_start(r, &(struct decoding){.endpoint = endpoint, .json = !plain, .sql = r->message->body});
}

/* /db/load with SQL text: executes one text without an additional transaction
 * (reference/loads.md, "Loads"). If a transaction is open at its end, the text is incomplete, and the
 * request fails. */
void api_db_load_text(struct api_request *r, struct slice sql,
                      const char *(*refused)(struct slice sql))
{
    static const struct endpoint endpoint = {WIRE_LOAD, WIRE_CMD_EXECUTE, API_COUNT_NONE};
    db_start(r, &(struct decoding){.endpoint = &endpoint, .sql = sql, .load_refused = refused});
}

void api_db_execute(struct api_request *r)
{
    static const struct endpoint endpoint = {WIRE_EXECUTE, WIRE_CMD_EXECUTE,
                                             API_COUNT_EXECUTE_STMTS_RX};
    bool queued = api_params_has(&r->params, API_FLAG_QUEUE);
    const char *refused = queued ? api_write_options_refused(r) : NULL;
    if (refused)
        api_refuse(r, ERR_INVALID, refused);
    else if (queued)
        api_queue_execute(r);
    else
        db_start_body(r, &endpoint);
}

void api_db_query(struct api_request *r)
{
    static const struct endpoint endpoint = {WIRE_QUERY, WIRE_CMD_QUERY, API_COUNT_QUERY_STMTS_RX};
    if (r->message->method == HTTP_METHOD_POST)
        db_start_body(r, &endpoint);
    else if (r->params.has_q)
        db_start(r, &(struct decoding){.endpoint = &endpoint, .sql = r->params.q});
    else
        api_db_reply_nothing(r, NULL);
}

/* The statements of a client that may only read are executed as a query, in which SQLite refuses any
 * write. So the search for evident writes protects nothing. It gives them the status 401, after which
 * a client asks for other credentials. A condition needs the writer. */
void api_db_request(struct api_request *r)
{
    static const struct endpoint endpoint = {WIRE_REQUEST, WIRE_CMD_REQUEST,
                                             API_COUNT_REQUEST_STMTS_RX};
    static const struct endpoint query = {WIRE_QUERY, WIRE_CMD_QUERY, API_COUNT_REQUEST_STMTS_RX};
    const struct api_params *p = &r->params;

    if (r->read_only && (p->has_if_index || p->has_if || p->has_is))
        api_auth_refuse(r);
    else
        db_start(r,
                 &(struct decoding){.endpoint = r->read_only ? &query : &endpoint, .json = true});
}
