/* api_hrana_http.c — the HTTP endpoints of libSQL's server (docs/use/libsql.md). LOOP.
 *
 * A stream with a transaction or stored texts stays on its node (api_stream.c). Any other stream
 * has only its session, so the node keeps nothing, and the baton contains the session:
 *
 *   's', then 16 hexadecimal digits each: settings, last rowid, changes, total changes
 *
 * Such a stream never expires, and continues on any node. A client that alters its baton gains
 * nothing that it could not set with SQL. */
#include "api_hrana.h"

#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { FIELD_COUNT = 4, FIELD_DIGITS = 16, SESSION_BATON_LEN = 1 + FIELD_COUNT * FIELD_DIGITS };

/* Clients read the body only if the content type is exactly this one. */
static const char json_type[] = "application/json";

static void refuse(struct api_request *r, int status, const struct api_hrana_error *e)
{
    struct buf text;

    buf_init(&text, LIMIT_HTTP_BODY_BYTES);
    api_hrana_error_write(&text, e, true);
    const struct api_reply reply = {.status = status,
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

static bool session_parse(struct slice baton, struct wire_session *out)
{
    uint64_t fields[FIELD_COUNT];

    if (baton.len != SESSION_BATON_LEN || baton.data[0] != 's')
        return false;
    for (size_t i = 0; i < FIELD_COUNT; i++)
        if (!hex_parse(slice_of(baton.data + 1 + i * FIELD_DIGITS, FIELD_DIGITS), &fields[i]))
            return false;
    *out = (struct wire_session){.own = true,
                                 .has_settings = true,
                                 .settings = (uint16_t)fields[0],
                                 .last_insert_rowid = (int64_t)fields[1],
                                 .changes = (int64_t)fields[2],
                                 .total_changes = (int64_t)fields[3]};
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
        api_stream_close(s);
    }
}

static void relay_failed(struct api_request *r, int rc)
{
    const struct api_hrana_error e = api_hrana_error_of(rc == ERR_RESET       ? "OUTCOME_UNKNOWN"
                                                        : rc == ERR_NOT_FOUND ? "STREAM_EXPIRED"
                                                        : rc == ERR_TOO_BIG   ? "SQLITE_TOOBIG"
                                                                              : "NODE_UNREACHABLE",
                                                        api_relay_text(rc));

    refuse(r,
           rc == ERR_RESET       ? 502
           : rc == ERR_NOT_FOUND ? 400
           : rc == ERR_TOO_BIG   ? 413
                                 : 503,
           &e);
}

/* Returns NULL if the request is refused or relayed. */
static struct api_stream *stream_of(struct api_request *r, struct slice baton)
{
    struct wire_session session;
    const bool has_session = session_parse(baton, &session), opens = has_session || baton.len == 0;
    struct api_stream *s = opens ? api_stream_open(r, false) : api_stream_take(r, baton, false);
    uint32_t address;

    if (s && has_session)
        s->session = session;
    if (s)
        return s;
    enum api_baton_origin origin = api_baton_origin(r->conn->api, baton, &address);
    const struct api_hrana_error e =
        opens ? api_hrana_error_of("TOO_MANY_STREAMS", "too many streams are in use, try again")
        : origin == API_BATON_EARLIER_START
            ? api_hrana_error_of("STREAM_EXPIRED",
                                 "The stream has expired because its node has restarted")
            : api_hrana_error_of("STREAM_EXPIRED", "The stream has expired due to inactivity");
    if (origin == API_BATON_OTHER_NODE)
        api_relay(r, address, relay_failed);
    else
        refuse(r, opens ? 503 : 400, &e);
    return NULL;
}

/* ---- requests -------------------------------------------------------------------------------- */

static void executed(struct api_request *r, const struct api_hrana_result *result)
{
    struct api_reply reply = {.status = result->status, .content_type = json_type};
    char baton[SESSION_BATON_LEN + 3], head[sizeof(baton) + 64];

    if (result->error) {
        refuse(r, result->status, result->error);
        return;
    }
    const bool cursor = result->answer->form == HRANA_FORM_CURSOR;
    reply.parts[1] = buf_slice(&result->answer->out);
    if (cursor || result->answer->form == HRANA_FORM_PIPELINE) {
        baton_write(result->stream, baton, sizeof(baton));
        (void)snprintf(head, sizeof(head), "{\"baton\":%s,\"base_url\":null%s", baton,
                       cursor ? "}\n" : ",\"results\":[");
        reply.parts[0] = slice_str(head);
        reply.parts[2] = slice_str(cursor ? "" : "]}");
    } else {
        api_stream_close(result->stream);
    }
    api_reply(r, &reply);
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
        const struct api_hrana_error e = api_hrana_error_of(
            "HRANA_PROTO_ERROR", p->rc == ERR_INVALID ? p->why.text : err_text_of(p->rc));
        refuse(r, p->rc == ERR_INVALID ? 400 : 503, &e);
        return;
    }
    p->task.stream = stream_of(r, p->task.body.baton);
    if (!p->task.stream)
        return;
    api_conn_cancelable(r->conn);
    api_hrana_start(r, &p->task);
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

/* ---- namespaces ------------------------------------------------------------------------------ */

void api_hrana_no_namespace(struct api_request *r)
{
    const struct api_hrana_error e = api_hrana_error_of(
        "NOT_SUPPORTED", "namespaces are not supported: a cluster has one database, `default`; "
                         "name no other in x-namespace or the host name, and none in the path");

    refuse(r, 404, &e);
}

/* sqld can take the namespace from the first label of the host. A node does not know its names in
 * DNS, so it can tell that only for NAME.localhost. */
static bool host_names_namespace(const struct api_request *r)
{
    struct slice rest = http_header_value(r->message, "Host");
    const struct slice host = text_cut(&rest, ':');
    struct slice domain = host;
    const struct slice label = text_cut(&domain, '.');

    return slice_equal_str_nocase(domain, "localhost") &&
           !slice_equal_str_nocase(label, "default") &&
           strncmp(r->conn->api->adv_addr, (const char *)host.data, host.len) != 0;
}

bool api_hrana_database_refused(struct api_request *r, bool by_host)
{
    const struct http_message *m = r->message;
    bool other = false;

    for (const struct http_header *h = m->headers; h < m->headers + m->header_count; h++) {
        if (h->name.len == 0 || (h->name.data[0] | 0x20) != 'x')
            continue;
        if (slice_equal_str_nocase(h->name, "x-namespace")) {
            other |= !slice_equal_str(h->value, "default");
            by_host = false;
        } else if (slice_equal_str_nocase(h->name, "x-namespace-bin")) { /* base64 */
            other |= !slice_equal_str(h->value, "ZGVmYXVsdA") &&
                     !slice_equal_str(h->value, "ZGVmYXVsdA==");
            by_host = false;
        } else if (slice_equal_str_nocase(h->name, "x-turso-encryption-key") && h->value.len > 0) {
            const struct api_hrana_error e = api_hrana_error_of(
                "NOT_SUPPORTED",
                "encryption keys are not supported: send none, and encrypt the disks of the nodes");
            refuse(r, 400, &e);
            return true;
        }
    }
    other |= by_host && host_names_namespace(r);
    if (other)
        api_hrana_no_namespace(r);
    return other;
}

/* ---- other endpoints ------------------------------------------------------------------------- */

void api_hrana_unauthorized(struct api_request *r)
{
    api_reply(r, &(struct api_reply){.status = 401,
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

    refuse(r, 404, &e);
}

void api_hrana_no_replica(struct api_request *r)
{
#define TEXT                                                                                       \
    "embedded replicas are not supported: connect with the URL alone, or run a read replica "      \
    "(-raft-non-voter) beside the application"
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
        refuse(r, 404, &e);
#undef TEXT
}
