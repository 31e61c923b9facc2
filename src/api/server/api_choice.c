/* api_choice.c — decides which database a request concerns (docs/reference/databases.md). LOOP.
 *
 * The path, the headers and the host can each name one. A name that is invalid, or that differs from
 * another, is refused and never ignored. The catalog is consulted only after the credentials were
 * checked, so a client without permission cannot learn which databases exist. */
#include "api_choice.h"
#include "api_head.h"

#include <rq/util/text.h>

bool api_choose_name(struct api_request *r, struct slice name)
{
    struct err_text why;

    if (!wire_database_name_is_valid(name)) {
        api_refuse(r, ERR_INVALID, API_DATABASE_NAME_RULE);
        return false;
    }
    const struct slice chosen = api_database_name(r);
    if (r->names_database && !slice_equal(name, chosen)) {
        (void)err_set(&why, 0, "the request names two databases, \"%.*s\" and \"%.*s\"",
                      (int)chosen.len, (const char *)chosen.data, (int)name.len,
                      (const char *)name.data);
        api_refuse(r, ERR_INVALID, why.text);
        return false;
    }
    r->names_database = true;
    r->database = slice_equal_str(name, WIRE_DEFAULT_DATABASE) ? slice_of(NULL, 0) : name;
    return true;
}

/* text: base64, or else a label of a host name, whose case has no meaning. */
static bool choose_converted(struct api_request *r, struct slice text, bool is_base64)
{
    uint8_t *name = arena_alloc(&r->conn->arena, WIRE_DATABASE_MAX);

    if (!name) {
        api_refuse(r, ERR_NOMEM, NULL);
        return false;
    }
    return api_choose_name(r, api_head_name_convert(text, is_base64, name));
}

bool api_choose_by_headers(struct api_request *r)
{
    const struct http_message *m = r->message;

    for (const struct http_header *h = m->headers; h < m->headers + m->header_count; h++) {
        if (h->name.len == 0 || slice_byte_lower(h->name.data[0]) != 'x')
            continue; /* spares most headers the comparisons */
        if (slice_equal_str_nocase(h->name, "x-namespace") && !api_choose_name(r, h->value))
            return false;
        if (slice_equal_str_nocase(h->name, "x-namespace-bin") &&
            !choose_converted(r, h->value, true))
            return false;
        if (slice_equal_str_nocase(h->name, "x-turso-encryption-key") && h->value.len > 0) {
            api_reply_libsql_error(
                r, 400, wire_refusal(ERR_NOT_SUPPORTED), "NOT_SUPPORTED",
                "encryption keys are not supported: send none, and encrypt the disks of the nodes");
            return false;
        }
    }
    return true;
}

bool api_choose_by_host(struct api_request *r, bool libsql)
{
    const char *domain = r->conn->api->databases.domain;
    struct slice label =
        domain ? api_head_host_label(r->conn->api, r->message, domain) : slice_of(NULL, 0);

    if (label.len > 0)
        return choose_converted(r, label, false);
    if (!libsql || r->names_database)
        return true;
    /* sqld needs no domain. Without this error, all tenants would share `default`. */
    label = api_head_host_label(r->conn->api, r->message, "localhost");
    if (label.len == 0 || slice_equal_str_nocase(label, WIRE_DEFAULT_DATABASE))
        return true;
    api_reply_libsql_error(r, 404, wire_refusal(ERR_NOT_SUPPORTED), "NOT_SUPPORTED",
                           "host names choose namespaces only with the flag -database-domain");
    return false;
}

/* ---- requests to src/node -------------------------------------------------------------------- */

void api_database_failed(struct api_request *r, struct wire_failure f, const char *text)
{
    /* ERR_SQL has the status 200 only where the body has results. */
    if (!api_leader_refused(r, f))
        api_reply_error(r, f.rc == ERR_SQL ? 400 : err_http_status(f.rc), f, text);
}

static void answered(void *ctx, const struct node_answer *a)
{
    struct api_request *r = ctx;

    r->ticket = 0;
    r->catalog_done(r, a);
}

/* rc: of building the payload. */
static void submit(struct api_request *r, int rc, const struct node_request *request,
                   api_catalog_fn *done)
{
    r->catalog_done = done;
    if (rc == 0)
        rc = api_submit(r->conn->api, request, answered, r, &r->ticket);
    buf_reset(&r->conn->payload, 0);
    if (rc)
        done(r, &(struct node_answer){.rc = rc,
                                      .outcome = WIRE_OUTCOME_NOT_EXECUTED,
                                      .reason = err_text_of(rc),
                                      .text = err_text_of(rc)});
}

void api_database_find_at(struct api_request *r, enum wire_level level, api_catalog_fn *done)
{
    struct buf *payload = &r->conn->payload;

    buf_reset(payload, 0);
    wire_cmd_begin(payload, WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    const int rc = wire_cmd_finish(payload);
    struct node_request request = api_node_request(r, WIRE_QUERY, buf_slice(payload));
    request.finds = true;
    request.f.level = level;
    submit(r, rc, &request, done);
}

static enum wire_level lookup_level(const struct api_request *r)
{
    return r->params.level == WIRE_LEVEL_NONE ? WIRE_LEVEL_NONE : WIRE_LEVEL_LINEARIZABLE;
}

void api_database_find(struct api_request *r, api_catalog_fn *done)
{
    api_database_find_at(r, lookup_level(r), done);
}

void api_database_change(struct api_request *r, const struct wire_catalog_change *change,
                         api_catalog_fn *done)
{
    struct buf *payload = &r->conn->payload;
    struct wire_catalog_change with_user = *change;

    with_user.user = api_auth_user(r);
    buf_reset(payload, 0);
    const int rc = wire_cmd_catalog(payload, &with_user);
    struct node_request request = api_node_request(r, WIRE_EXECUTE, buf_slice(payload));
    request.redirect = api_params_has(&r->params, API_FLAG_REDIRECT);
    submit(r, rc, &request, done);
}

/* A read is not forwarded, because the leader would demand the permission `query`. */
void api_database_settings(struct api_request *r, const struct wire_settings *change,
                           api_catalog_fn *done)
{
    enum { SQL_BYTES_MAX = 256, READ_MS = 5000 };
    struct buf *payload = &r->conn->payload, sql;

    buf_init(&sql, SQL_BYTES_MAX);
    if (change)
        wire_settings_pragma_put(&sql, *change);
    else
        (void)buf_append_str(&sql, "PRAGMA " WIRE_SETTINGS_PRAGMA);
    buf_reset(payload, 0);
    wire_cmd_begin(payload, change ? WIRE_CMD_EXECUTE : WIRE_CMD_QUERY, 0, slice_of(NULL, 0));
    wire_cmd_statement(payload, buf_slice(&sql));
    const int rc = sql.failed ? sql.failed : wire_cmd_finish(payload);
    buf_fini(&sql);
    struct node_request request =
        api_node_request(r, change ? WIRE_EXECUTE : WIRE_QUERY, buf_slice(payload));
    request.f.encode_options = 0;
    if (!change) {
        request.f.level = lookup_level(r);
        request.f.timeout_ms = READ_MS;
        request.waits_while_connected = false;
    }
    submit(r, rc, &request, done);
}

/* ---- creation at first use, and the id ------------------------------------------------------- */

bool api_choice_is_known(const struct api_request *r)
{
    const struct node *n = r->conn->api->node;

    return r->database.len == 0 || (n && catalog_find(node_catalog(n), r->database));
}

static void found(struct api_request *r, const struct node_answer *a)
{
    r->database_id = a->database_id;
    r->choice.done(r, a);
}

bool api_choice_is_binding(const struct api_request *r)
{
    return r->choice.binds && r->database.len > 0 && r->database_id == 0 && r->ticket != 0;
}

/* The last step of api_choice_prepare: looks up the id of the database, if the caller needs it. */
static void prepared(struct api_request *r)
{
    const bool is_local = api_params_has(&r->params, API_FLAG_NOLEADER) ||
                          (r->conn->api->databases.local_reads && api_choice_is_known(r));

    if (r->choice.binds && r->database.len > 0)
        api_database_find_at(r, is_local ? WIRE_LEVEL_NONE : WIRE_LEVEL_WEAK, found);
    else
        r->choice.done(r, &(struct node_answer){0});
}

static void created(struct api_request *r, const struct node_answer *a)
{
    if (a->rc == 0 || a->rc == ERR_EXISTS)
        prepared(r);
    else
        r->choice.done(r, a);
}

static void creation_authorized(struct api_request *r, enum auth_queue_result answer)
{
    const struct wire_catalog_change change = {.operation = WIRE_CATALOG_CREATE,
                                               .name = r->database};

    r->read_only = r->choice.read_only; /* api_auth_check has reset it */
    if (answer == AUTH_QUEUE_YES)
        api_database_change(r, &change, created);
    else
        prepared(r);
}

void api_choice_prepare(struct api_request *r, bool binds, api_catalog_fn *done)
{
    r->choice.binds = binds;
    r->choice.read_only = r->read_only;
    r->choice.done = done;
    if (r->conn->api->databases.auto_create && !api_choice_is_known(r))
        api_auth_check(r, AUTH_DATABASES, 0, creation_authorized);
    else
        prepared(r);
}
