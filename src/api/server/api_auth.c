/* api_auth.c — reads the Authorization header, and reports that the leader has refused the client
 * (reference/http-api.md, "Forwarding and redirection to the leader" and
 * reference/security.md, "Users"). src/auth/queue checks the credentials; api_route.c defines the
 * order of checks. */
#include "api_auth.h"

#include <rq/util/text.h>
#include <rq/wire/privileges.h>

static_assert((int)AUTH_JWT_MAX <= (int)WIRE_PASSWORD_MAX, "tokens are forwarded as passwords");
static_assert((int)AUTH_DATABASE_MAX == (int)WIRE_DATABASE_MAX, "both limit the same names");

int api_auth_read(struct api_request *r)
{
    const struct http_header *h = http_header_find(r->message, "Authorization");
    if (!h)
        return 0;
    struct auth_basic *basic = arena_alloc(&r->conn->arena, sizeof(*basic));
    if (!basic)
        return ERR_NOMEM;
    auth_basic_parse(h->value, basic);
    r->basic = basic;
    return 0;
}

struct wire_client api_auth_client(const struct api_request *r)
{
    const struct api_request *http = r->handshake ? r->handshake : r;
    struct wire_client c = {0};

    (void)text_copy(c.address, sizeof(c.address), slice_str(env_stream_peer(http->conn->stream)));
    (void)text_copy(c.program, sizeof(c.program), http_header_value(http->message, "User-Agent"));
    return c;
}

/* A request without credentials is not logged: many clients send them only after a 401. */
static void refusal_log(const struct api_request *r)
{
    struct api *a = r->conn->api;
    struct slice user = api_auth_user(r);

    if (user.len == 0)
        return;
    /* Other services take a token as a name without a password, so some clients send it that way. */
    if (slice_equal_str(user, AUTH_TOKEN_USER) || api_auth_password(r).len == 0)
        user = slice_str("(a token)");
    env_log_limited(a->env, &a->refusals_limit, ENV_LOG_WARN, "http",
                    "refused user %.*s from %s for %.*s: %s", (int)user.len,
                    (const char *)user.data, env_stream_peer(r->conn->stream), (int)r->path_raw.len,
                    (const char *)r->path_raw.data,
                    r->auth_queue_request.fault ? auth_jwt_fault_text(r->auth_queue_request.fault)
                                                : "wrong password or missing permission");
}

void api_auth_refuse(struct api_request *r)
{
    r->conn->api->counters[API_COUNT_AUTH_FAIL]++;
    refusal_log(r);
    api_refuse_empty(r, ERR_DENIED, true);
}

static struct auth_request auth_request_of(const struct api_request *r, uint32_t perms)
{
    return (struct auth_request){.user = api_auth_user(r),
                                 .password = api_auth_password(r),
                                 .perms = perms,
                                 .database = r->database};
}

static enum auth_queue_result ask(struct api_request *r, uint32_t perms)
{
    const struct auth_request access = auth_request_of(r, perms);

    return auth_queue_ask(r->conn->api->auth_queue, &access, &r->auth_queue_request);
}

/* Gives a request that names no database the default_database of its user. That happens only once: a
 * WebSocket keeps its database when the token or the file changes. Returns false without memory. */
static bool default_database_choose(struct api_request *r, uint32_t perms)
{
    const bool chosen = r->auth.has_database || r->names_database;

    r->auth.has_database = true;
    if (chosen || !r->conn->api->auth_queue || !(perms & AUTH_OF_DATA))
        return true;
    const struct auth_request client = auth_request_of(r, perms);
    const struct slice name = auth_queue_default_database(r->conn->api->auth_queue, &client);
    const char *copy = name.len > 0 ? arena_dup(&r->conn->arena, name.data, name.len) : NULL;

    if (name.len > 0 && !copy)
        return false;
    r->database = slice_of(copy, name.len);
    return true;
}

/* Like ask, with the options of api_auth_check. */
static enum auth_queue_result check_ask(struct api_request *r, uint32_t perms)
{
    struct auth_request access = auth_request_of(r, perms);

    access.or_tables = (r->auth.options & API_AUTH_OR_TABLES) != 0;
    return auth_queue_ask(r->conn->api->auth_queue, &access, &r->auth_queue_request);
}

/* Returns false without memory. */
static bool privileges_keep(struct api_request *r)
{
    const struct auth_request client = auth_request_of(r, AUTH_TABLES);
    struct arena *arena = r->auth.arena ? r->auth.arena : &r->conn->arena;
    [[gnu::cleanup(buf_fini)]] struct buf list;

    buf_init(&list, WIRE_PRIVILEGES_MAX);
    if (auth_queue_privileges(r->conn->api->auth_queue, &client, &list) != 0)
        return false;
    r->privileges =
        slice_of(arena_dup(arena, buf_slice(&list).data, buf_len(&list)), buf_len(&list));
    return r->privileges.data != NULL;
}

static void checked(struct auth_queue_request *w, enum auth_queue_result answer)
{
    struct api_request *r = LIST_ENTRY(w, struct api_request, auth_queue_request);
    uint64_t *counters = r->conn->api->counters;

    if (answer == AUTH_QUEUE_NO && (r->auth.options & API_AUTH_OR_READ_ONLY) && !r->read_only) {
        r->read_only = true;
        answer = check_ask(r, AUTH_QUERY);
    }
    if (answer == AUTH_QUEUE_YES && w->is_limited && !privileges_keep(r))
        answer = AUTH_QUEUE_FULL;
    if (answer == AUTH_QUEUE_YES) {
        counters[API_COUNT_AUTH_OK]++;
    } else if (answer == AUTH_QUEUE_NO) {
        counters[API_COUNT_AUTH_FAIL]++;
        refusal_log(r);
    }
    if (answer != AUTH_QUEUE_LATER)
        r->auth.done(r, answer);
}

void api_auth_check(struct api_request *r, uint32_t perms, unsigned options,
                    void (*done)(struct api_request *r, enum auth_queue_result answer))
{
    r->auth.options = options;
    r->auth.done = done;
    r->read_only = false;
    if (options & API_AUTH_OR_TABLES) /* a later check of another permission must keep the limit */
        r->privileges = slice_of(NULL, 0);
    r->auth_queue_request.done = checked;
    if (r->conn->api->auth_queue)
        r->auth_queue_request.source = auth_queue_source(env_stream_peer(r->conn->stream));
    checked(&r->auth_queue_request,
            default_database_choose(r, perms) ? check_ask(r, perms) : AUTH_QUEUE_FULL);
}

static void checked_optional(struct auth_queue_request *w, enum auth_queue_result answer)
{
    struct api_request *r = LIST_ENTRY(w, struct api_request, auth_queue_request);

    if (answer != AUTH_QUEUE_LATER)
        r->auth.done(r, answer);
}

void api_auth_optional(struct api_request *r, uint32_t perms,
                       void (*done)(struct api_request *r, enum auth_queue_result answer))
{
    r->auth.done = done;
    r->auth_queue_request.done = checked_optional;
    checked_optional(&r->auth_queue_request, ask(r, perms));
}

static void checked_also(struct auth_queue_request *w, enum auth_queue_result answer)
{
    struct api_request *r = LIST_ENTRY(w, struct api_request, auth_queue_request);

    if (answer == AUTH_QUEUE_YES) {
        r->auth.again(r);
    } else if (answer == AUTH_QUEUE_FULL) {
        api_refuse(r, ERR_FULL, "too many passwords are being checked, try again");
    } else if (answer == AUTH_QUEUE_NO) {
        api_auth_refuse(r);
    }
}

bool api_auth_also(struct api_request *r, uint32_t perms, struct slice database,
                   void (*again)(struct api_request *r))
{
    struct auth_queue_request *w = &r->auth_queue_request;
    struct auth_request access = auth_request_of(r, perms);

    access.database = database;
    r->auth.again = again;
    w->done = checked_also;
    const enum auth_queue_result answer = auth_queue_ask(r->conn->api->auth_queue, &access, w);
    if (answer != AUTH_QUEUE_YES)
        checked_also(w, answer);
    return answer == AUTH_QUEUE_YES;
}

bool api_auth_allows(struct api_request *r, uint32_t perms, struct slice database)
{
    struct auth_queue_request *w = &r->auth_queue_request;
    struct auth_request access = auth_request_of(r, perms);

    access.database = database;
    const enum auth_queue_result answer = auth_queue_ask(r->conn->api->auth_queue, &access, w);
    if (answer == AUTH_QUEUE_LATER) /* the file has changed since the password was checked */
        auth_queue_cancel(w);
    return answer == AUTH_QUEUE_YES;
}

int api_auth_patterns(const struct api_request *r, struct buf *out)
{
    const struct auth_request client = auth_request_of(r, AUTH_LIST);

    return auth_queue_patterns(r->conn->api->auth_queue, &client, out);
}

static void checked_again(struct auth_queue_request *w, enum auth_queue_result answer)
{
    if (answer == AUTH_QUEUE_NO)
        api_reply_abort(LIST_ENTRY(w, struct api_request, auth_queue_request),
                        "the credentials are no longer valid");
}

bool api_auth_continues(struct api_request *r, uint32_t perms)
{
    struct auth_queue_request *w = &r->auth_queue_request;

    if (w->waiting)
        return true;
    w->done = checked_again;
    enum auth_queue_result answer = ask(r, perms);
    checked_again(w, answer);
    return answer != AUTH_QUEUE_NO;
}

void api_auth_denied_remote(struct api_request *r, enum wire_outcome outcome)
{
    static const struct {
        const char *path, *error_text;
    } rows[] = {
        {"/db/execute", "remote Execute not authorized"},
        {"/db/query", "remote query not authorized"},
        {"/db/request", "remote Request not authorized"},
        {"/db/backup", "remote backup not authorized"},
        {"/db/load", "remote load not authorized"},
        {"/remove", "remote remove node not authorized"},
        {"/leader", "remote stepdown not authorized"},
    };
    const char *text = NULL;

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        if (slice_begins_with(r->path, rows[i].path))
            text = rows[i].error_text;
    api_reply_error(r, 401, (struct wire_failure){ERR_DENIED, outcome}, text);
}
