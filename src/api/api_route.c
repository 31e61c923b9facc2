/* api_route — the order of checks for every request, and the table of endpoints
 * (reference/http-api.md, "Transport and common rules").
 * Called through struct api's dispatch pointer.
 *
 * tests/integration/api/test_openapi.py compares the routes with docs/reference/openapi.yaml. */
#include "api_console.h"
#include "api_databases.h"
#include "api_health.h"
#include "api_hrana.h"
#include "api_statements.h"
#include <rq/node/identity.h>
#include <rq/node/leases.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <stdio.h>

enum {
    GET = 1U << HTTP_METHOD_GET,
    HEAD = 1U << HTTP_METHOD_HEAD,
    POST = 1U << HTTP_METHOD_POST,
    PUT = 1U << HTTP_METHOD_PUT,
    PATCH = 1U << HTTP_METHOD_PATCH,
    DELETE = 1U << HTTP_METHOD_DELETE,
    ANY = ~0U >> 1,
};
enum {
    OR_READ_ONLY = 1 << 30, /* beside the bits of enum auth_perm: see enum api_auth_option */
    OR_TABLES = 1 << 22,    /* the same; only for endpoints that do nothing but submit SQL */
    OF_LIBSQL = 1 << 29,    /* no permission: the endpoint responds in the format of libSQL */
    PERMS_OF_SQL = AUTH_QUERY | AUTH_EXECUTE | OR_READ_ONLY | OR_TABLES,
    PERMS_OF_LIBSQL = PERMS_OF_SQL | OF_LIBSQL,
};

static void root_handle(struct api_request *r)
{
    if (!api_hrana_socket(r))
        api_root(r);
}

static void execute_handle(struct api_request *r)
{
    if (api_params_has(&r->params, API_FLAG_ONLINE))
        api_migration(r);
    else
        api_db_execute(r);
}

enum route_scope {
    CLUSTER,      /* it is refused after /databases/NAME */
    NEUTRAL,      /* it is the same after /databases/NAME, where clients of libSQL expect it */
    DATABASE,     /* it concerns the database that the request chooses */
    CREATES,      /* as DATABASE, and with -database-auto-create the router creates it */
    ONLY_DEFAULT, /* as DATABASE, but any other than `default` is refused */
};

enum route_match {
    EXACT,
    SLASH, /* a slash may follow the path */
    PREFIX,
};

struct api_route {
    const char *path;
    enum route_scope scope;
    enum route_match match;
    bool json; /* empty responses also have the type JSON */
    int methods;
    uint32_t perms; /* all of them are needed (reference/security.md, "Permissions"); 0: none */
    enum api_counter counter; /* counts requests to this route, with any result */
    void (*handle)(struct api_request *r);
};

/* The first match is used, so exact paths precede the prefixes that contain them. */
static const struct api_route route_table[] = {
    {"/", DATABASE, EXACT, false, ANY, 0, API_COUNT_NONE, root_handle},
    {"", DATABASE, EXACT, false, ANY, 0, API_COUNT_NONE, root_handle},
    {"/console", CLUSTER, EXACT, false, ANY, 0, API_COUNT_UI, api_console_slash},
    {API_CONSOLE_STATIC, CLUSTER, PREFIX, false, GET | HEAD, 0, API_COUNT_UI, api_console},
    {"/console/access/", CLUSTER, PREFIX, true, GET, AUTH_UI, API_COUNT_NONE, api_console_access},
    {"/console/tickets", CLUSTER, EXACT, true, POST, AUTH_UI, API_COUNT_NONE,
     api_console_ticket_issue},
    {"/console/tickets/", CLUSTER, PREFIX, true, DELETE, AUTH_UI, API_COUNT_NONE,
     api_console_ticket_withdraw},
    {"/console", CLUSTER, PREFIX, false, GET | HEAD, AUTH_UI, API_COUNT_UI, api_console},
    {"/db/execute", CREATES, SLASH, true, POST, AUTH_EXECUTE | OR_TABLES, API_COUNT_EXECUTIONS,
     execute_handle},
    {"/db/query", CREATES, SLASH, true, GET | POST, AUTH_QUERY | OR_TABLES, API_COUNT_QUERIES,
     api_db_query},
    {"/db/request", CREATES, SLASH, true, POST, PERMS_OF_SQL, API_COUNT_REQUESTS, api_db_request},
    {"/db/transaction", DATABASE, EXACT, true, POST, PERMS_OF_SQL, API_COUNT_REQUESTS,
     api_db_transaction},
    {"/db/pages/read", CREATES, EXACT, false, POST, AUTH_PAGES | AUTH_QUERY, API_COUNT_NONE,
     api_pages_read},
    {"/db/pages/write", CREATES, EXACT, false, POST, AUTH_PAGES | AUTH_QUERY | AUTH_EXECUTE,
     API_COUNT_NONE, api_pages_write},
    {"/db/backup", DATABASE, SLASH, false, GET, AUTH_BACKUP | AUTH_DELETED_DATA, API_COUNT_BACKUPS,
     api_backup},
    {"/db/changes", DATABASE, EXACT, true, GET, AUTH_QUERY | AUTH_DELETED_DATA, API_COUNT_NONE,
     api_changes},
    {"/db/restore", DATABASE, EXACT, true, POST, AUTH_DATABASES | AUTH_LOAD, API_COUNT_NONE,
     api_restore},
    {"/db/history", DATABASE, EXACT, true, GET, AUTH_BACKUP | AUTH_DELETED_DATA, API_COUNT_NONE,
     api_history},
    {"/db/migration", DATABASE, EXACT, true, PUT | POST | DELETE, API_MIGRATION_PERMS,
     API_COUNT_NONE, api_migration},
    {"/db/load", CREATES, SLASH, true, POST, AUTH_LOAD, API_COUNT_LOADS, api_load},
    {"/db/import", DATABASE, EXACT, true, POST | DELETE, AUTH_QUERY | AUTH_EXECUTE, API_COUNT_NONE,
     api_import},
    {"/db/optimize", DATABASE, EXACT, true, POST, AUTH_OPTIMIZE, API_COUNT_NONE, api_optimize},
    {"/db/sql", DATABASE, SLASH, true, GET | POST, AUTH_QUERY, API_COUNT_SQL_ANALYZE, api_db_sql},
    {"/v2/pipeline", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS,
     api_hrana_pipeline},
    {"/v3/pipeline", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS,
     api_hrana_pipeline},
    {"/v3/cursor", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS,
     api_hrana_cursor},
    {"/v1/execute", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS,
     api_hrana_v1_execute},
    {"/v1/batch", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS,
     api_hrana_v1_batch},
    {"/db/statements", DATABASE, EXACT, true, GET | DELETE, AUTH_RUNNING | AUTH_QUERY,
     API_COUNT_NONE, api_statements},
    {"/db/running", DATABASE, EXACT, true, GET, AUTH_RUNNING | AUTH_QUERY, API_COUNT_NONE,
     api_running},
    {"/db/running/", DATABASE, PREFIX, true, DELETE, AUTH_RUNNING | AUTH_QUERY | AUTH_EXECUTE,
     API_COUNT_NONE, api_running_end},
    {"/db/writers", DATABASE, EXACT, true, GET, AUTH_RUNNING | AUTH_QUERY, API_COUNT_NONE,
     api_writers},
    {"/db/writers/", DATABASE, PREFIX, true, DELETE, AUTH_RUNNING | AUTH_QUERY | AUTH_EXECUTE,
     API_COUNT_NONE, api_writers},
    {"/v1", NEUTRAL, EXACT, false, GET, 0, API_COUNT_NONE, api_hrana_supported},
    {"/v2", NEUTRAL, EXACT, false, GET, 0, API_COUNT_NONE, api_hrana_supported},
    {"/v3", NEUTRAL, EXACT, false, GET, 0, API_COUNT_NONE, api_hrana_supported},
    {"/v3-protobuf", NEUTRAL, PREFIX, false, ANY, 0, API_COUNT_NONE, api_hrana_no_protobuf},
    {"/wal_log.ReplicationLog/", NEUTRAL, PREFIX, false, ANY, 0, API_COUNT_NONE,
     api_hrana_no_replica},
    {"/proxy.Proxy/", NEUTRAL, PREFIX, false, ANY, 0, API_COUNT_NONE, api_hrana_no_replica},
    {"/info", NEUTRAL, EXACT, false, ANY, 0, API_COUNT_NONE, api_hrana_no_replica},
    {"/export/", NEUTRAL, PREFIX, false, ANY, 0, API_COUNT_NONE, api_hrana_no_replica},
    {"/pull-updates", NEUTRAL, EXACT, false, ANY, 0, API_COUNT_NONE, api_hrana_no_replica},
    {"/health", NEUTRAL, EXACT, false, GET, 0, API_COUNT_NUM_READYZ, api_health},
    {"/version", NEUTRAL, EXACT, false, GET, 0, API_COUNT_NONE, api_hrana_version},
    {"/dump", DATABASE, EXACT, false, GET, AUTH_BACKUP, API_COUNT_BACKUPS, api_hrana_dump},
    {"/databases", CLUSTER, EXACT, true, GET, AUTH_LIST, API_COUNT_NONE, api_databases},
    {"/trash", CLUSTER, EXACT, true, GET | POST | DELETE, AUTH_DATABASES, API_COUNT_NONE,
     api_trash},
    {"/migrations", CLUSTER, EXACT, true, GET, AUTH_LIST, API_COUNT_NONE, api_migrations},
    {"/leases", CLUSTER, EXACT, true, GET, AUTH_LIST, API_COUNT_NONE, api_leases},
    {"/applications", CLUSTER, EXACT, true, GET | POST, AUTH_LIST, API_COUNT_NONE,
     api_applications},
    {"/boot", ONLY_DEFAULT, EXACT, true, POST, AUTH_LOAD, API_COUNT_BOOT, api_boot},
    {"/snapshot", CLUSTER, EXACT, true, POST, AUTH_SNAPSHOT, API_COUNT_USER_SNAPSHOTS,
     api_snapshot},
    {"/auto-backup", CLUSTER, EXACT, true, POST, AUTH_BACKUP | AUTH_OF_USER, API_COUNT_NONE,
     api_auto_backup},
    {"/reap", CLUSTER, EXACT, true, POST, AUTH_SNAPSHOT, API_COUNT_USER_REAPS, api_reap},
    {"/remove", CLUSTER, SLASH, true, DELETE, AUTH_REMOVE, API_COUNT_NONE, api_remove},
    {"/promote", CLUSTER, SLASH, true, POST, AUTH_PROMOTE, API_COUNT_NONE, api_promote},
    {"/demote", CLUSTER, SLASH, true, POST, AUTH_DEMOTE, API_COUNT_NONE, api_demote},
    {"/recover", CLUSTER, EXACT, false, GET | POST, AUTH_REMOVE | AUTH_LOAD, API_COUNT_NONE,
     api_recover},
    {"/status", CLUSTER, SLASH, true, GET, AUTH_STATUS, API_COUNT_NUM_STATUS, api_status},
    {"/nodes", CLUSTER, SLASH, true, GET, AUTH_STATUS, API_COUNT_NONE, api_nodes},
    {"/leader", CLUSTER, EXACT, true, GET | POST, AUTH_LEADER_OPS, API_COUNT_NONE, api_leader},
    {"/cluster-version", CLUSTER, EXACT, true, GET | POST, AUTH_STATUS, API_COUNT_NONE,
     api_cluster_version},
    {"/readyz", CLUSTER, SLASH, false, GET, AUTH_READY, API_COUNT_NUM_READYZ, api_ready},
    {"/licenses", CLUSTER, EXACT, false, GET, AUTH_STATUS, API_COUNT_NONE, api_licenses},
    {"/openapi.yaml", CLUSTER, EXACT, false, GET | HEAD, 0, API_COUNT_NONE, api_openapi},
    {"/activity", CLUSTER, EXACT, true, GET, AUTH_STATUS, API_COUNT_NONE, api_activity},
    {"/metrics", CLUSTER, EXACT, false, GET, AUTH_STATUS, API_COUNT_NONE, api_metrics},
    {"/metrics/samples", CLUSTER, EXACT, true, GET, AUTH_STATUS, API_COUNT_NONE, api_samples},
    {"/metrics/metadata", CLUSTER, EXACT, true, GET, AUTH_STATUS, API_COUNT_NONE,
     api_samples_metadata},
    {"/debug/vars", CLUSTER, EXACT, true, ANY, AUTH_STATUS, API_COUNT_NONE, api_vars},
    {"/debug/pprof", CLUSTER, PREFIX, false, ANY, AUTH_STATUS, API_COUNT_NONE, api_pprof},
};

/* The paths that follow /db/transaction/ID. */
static const struct api_route transaction_routes[] = {
    {"", DATABASE, EXACT, true, POST | DELETE, PERMS_OF_SQL, API_COUNT_REQUESTS,
     api_db_transaction},
    {"/commit", DATABASE, EXACT, true, POST, PERMS_OF_SQL, API_COUNT_REQUESTS, api_db_transaction},
    {"/rollback", DATABASE, EXACT, true, POST, PERMS_OF_SQL, API_COUNT_REQUESTS,
     api_db_transaction},
};

/* The paths that follow /v1/namespaces/NAME. */
static const struct api_route namespace_routes[] = {
    {"", CLUSTER, EXACT, true, DELETE, AUTH_DATABASES, API_COUNT_NONE, api_namespace_drop},
    {"/create", CLUSTER, EXACT, true, POST, AUTH_DATABASES, API_COUNT_NONE, api_namespace_create},
    {"/config", CLUSTER, EXACT, true, GET | POST, AUTH_DATABASES, API_COUNT_NONE,
     api_namespace_config},
    {"/stats", CLUSTER, EXACT, true, GET, AUTH_DATABASES, API_COUNT_NONE, api_namespace_stats},
    {"/fork/", CLUSTER, PREFIX, true, POST, AUTH_DATABASES, API_COUNT_NONE, api_namespace_fork},
};

static inline bool route_matches(const struct api_route *route, struct slice path)
{
    const size_t len = strlen(route->path);
    const bool ends_with_slash = path.len == len + 1 && path.data[len] == '/';

    return (path.len == len || route->match == PREFIX ||
            (route->match == SLASH && ends_with_slash)) &&
           slice_begins_with(path, route->path);
}

/* rest: the path from the ID on. */
static const struct api_route *transaction_route_find(struct slice rest)
{
    struct slice segments = rest;
    const size_t id_len = text_cut(&segments, '/').len;
    const struct slice action = slice_of(rest.data + id_len, rest.len - id_len);

    for (size_t i = 0; i < sizeof(transaction_routes) / sizeof(transaction_routes[0]); i++)
        if (route_matches(&transaction_routes[i], action))
            return &transaction_routes[i];
    return NULL;
}

static const struct api_route *namespace_route_find(struct slice action)
{
    for (size_t i = 0; i < sizeof(namespace_routes) / sizeof(namespace_routes[0]); i++)
        if (route_matches(&namespace_routes[i], action))
            return &namespace_routes[i];
    return NULL;
}

static const struct api_route *route_find(struct slice path)
{
    UNROLL
    for (size_t i = 0; i < sizeof(route_table) / sizeof(route_table[0]); i++)
        if (route_matches(&route_table[i], path))
            return &route_table[i];
    return text_take(&path, "/db/transaction/") ? transaction_route_find(path) : NULL;
}

static void path_refuse(struct api_request *r)
{
    if (slice_begins_with(r->path, "/db/transaction"))
        api_refuse(r, ERR_NOT_FOUND,
                   "expected /db/transaction/ID, followed by nothing, /commit or /rollback");
    else
        api_refuse_empty(r, ERR_NOT_FOUND, false);
}

static const struct api_route root_post_route = {
    "/", DATABASE, EXACT, true, POST, PERMS_OF_LIBSQL, API_COUNT_REQUESTS, api_hrana_statements};
static const struct api_route database_route = {
    "/databases/NAME",          CLUSTER,        EXACT,          true,
    GET | PUT | PATCH | DELETE, AUTH_DATABASES, API_COUNT_NONE, api_database};
static const struct api_route lease_route = {
    "/leases/NAME", CLUSTER, EXACT, false, POST, NODE_LEASE_PERMS, API_COUNT_NONE, api_lease};
static const struct api_route lease_removal_route = {
    "/leases/NAME", CLUSTER, EXACT, true, DELETE, AUTH_DATABASES, API_COUNT_NONE, api_lease};

static bool route_is_of_database(const struct api_route *route)
{
    return route->scope != CLUSTER && route->scope != NEUTRAL;
}

static bool route_is_of_libsql(const struct api_request *r)
{
    return r->route->perms == PERMS_OF_LIBSQL || r->route->handle == api_hrana_dump ||
           (r->route->handle == root_handle && http_header_find(r->message, "Upgrade"));
}

/* Removes the name from the path. rest: the end of path_raw, from the name on; it is not decoded,
 * because an escaped slash must not end the name. Returns false after sending the response. */
static bool prefix_take(struct api_request *r, struct slice rest)
{
    size_t len = r->path_raw.len - rest.len;
    const struct slice name = text_cut(&rest, '/');

    if (!api_choose_name(r, name))
        return false;
    len += name.len;
    if (slice_begins_with(rest, "/")) /* a client has added a second slash */
        len++;
    r->path = slice_of(r->path.data + len, r->path.len - len);
    r->has_prefix = true;
    return true;
}

/* Sets the route for the rest of a path that began with the name of a database. Returns false after
 * sending the response. */
static bool route_choose_after_prefix(struct api_request *r)
{
    const bool manages =
        r->path.len == 0 && slice_begins_with(r->path_raw, "/databases/") &&
        !slice_equal_str_nocase(http_header_value(r->message, "Upgrade"), "websocket");

    r->route = manages ? &database_route : route_find(r->path);
    if (manages || (r->route && r->route->scope != CLUSTER))
        return true;
    if (r->route)
        api_refuse(r, ERR_NOT_FOUND,
                   "this endpoint concerns the whole cluster: omit /databases/NAME");
    else if (text_is_one_of(r->database, "v1 v2 v3 v3-protobuf") &&
             text_is_one_of(r->path, "/pipeline /cursor /execute /batch"))
        api_reply_libsql_error(
            r, 404, wire_refusal(ERR_NOT_FOUND), "URL_INVALID",
            "the name of the database is missing: end the URL with a slash, as in "
            "/databases/NAME/");
    else
        path_refuse(r);
    return false;
}

/* Sets the route for the rest of a path that began with /v1/namespaces/NAME. Returns false after sending the response. */
static bool route_choose_in_namespace(struct api_request *r)
{
    r->route = namespace_route_find(r->path);
    if (!r->route)
        api_reply_libsql_error(r, 404, wire_refusal(ERR_NOT_SUPPORTED), "NOT_SUPPORTED",
                               "not supported: a namespace has DELETE, POST create, POST "
                               "fork/NAME, GET and POST config, and GET stats");
    return r->route != NULL;
}

/* Sets route and database. Returns false after sending the response. */
static bool route_choose(struct api_request *r)
{
    struct slice rest = r->path_raw;

    if (text_take(&rest, "/databases/") || text_take(&rest, "/dev/")) { /* the second is sqld's */
        if (!prefix_take(r, rest) || !route_choose_after_prefix(r))
            return false;
    } else if (text_take(&rest, "/leases/")) { /* permissions apply as to a database of that name */
        r->route = r->message->method == HTTP_METHOD_DELETE ? &lease_removal_route : &lease_route;
        return api_choose_name(r, rest);
    } else if (text_take(&rest, "/v1/namespaces/")) {
        if (!prefix_take(r, rest) || !route_choose_in_namespace(r))
            return false;
    } else {
        r->route = route_find(r->path);
        if (!r->route) {
            path_refuse(r);
            return false;
        }
    }
    if (r->route->handle == root_handle && r->message->method == HTTP_METHOD_POST)
        r->route = &root_post_route;
    if (route_is_of_database(r->route))
        return api_choose_by_headers(r) && api_choose_by_host(r, route_is_of_libsql(r));
    /* The routes that manage a database refuse a header that names another one. */
    if (r->has_prefix && r->route->scope == CLUSTER)
        return api_choose_by_headers(r);
    r->auth.has_database = true; /* a tenant's default database gives it no right in the cluster */
    return true;
}

/* Returns true if the endpoint writes later, or over several requests, without the token. */
static bool route_ignores_token(const struct api_request *r)
{
    return route_is_of_libsql(r) || r->route->handle == api_db_transaction ||
           api_params_has(&r->params, API_FLAG_QUEUE);
}

/* Returns false after sending the response. */
static bool token_read(struct api_request *r)
{
    const struct http_header *h = http_header_find(r->message, WIRE_LEASE_HEADER);

    if (h && !hex_parse(h->value, &r->lease_token))
        api_refuse(r, ERR_INVALID,
                   WIRE_LEASE_HEADER " must be the token of a lease, in hexadecimal");
    else if (r->lease_token && route_ignores_token(r))
        api_refuse(r, ERR_INVALID,
                   "queues, transactions and libSQL do not support " WIRE_LEASE_HEADER);
    else
        return true;
    return false;
}

/* The only condition of a load is if_index, which api_load checks. */
static bool is_conditional_load(const struct api_request *r)
{
    return r->route->handle == api_load && !r->params.has_if && !r->params.has_is &&
           !http_header_find(r->message, "Idempotency-Key");
}

/* Returns true for the endpoints that have no body with any method. */
static bool route_lacks_body(const struct api_route *route)
{
    return route == &lease_removal_route || route->handle == api_snapshot ||
           route->handle == api_reap || route->handle == api_auto_backup ||
           route->handle == api_migration || route->handle == api_statements ||
           route->handle == api_running_end || route->handle == api_writers ||
           route->handle == api_optimize;
}

/* Returns the enum api_use of a request. */
static uint32_t route_uses(const struct api_request *r)
{
    const struct api_route *route = r->route;
    const enum http_method method = r->message->method;
    const uint32_t body = method == HTTP_METHOD_GET || route_lacks_body(route) ? 0 : API_USE_BODY;

    if (route->handle == api_db_query || route->handle == api_db_sql)
        return body | API_USE_STATEMENTS;
    if (route->handle == execute_handle || route->handle == api_db_request)
        return body | API_USE_STATEMENTS | API_USE_CONDITION;
    if (route == &transaction_routes[0] && method == HTTP_METHOD_POST)
        return body | API_USE_STATEMENTS | API_USE_CONDITION;
    if (route->handle == api_db_transaction)
        return slice_equal_str(r->path, "/db/transaction") ? API_USE_MODE : API_USE_CONDITION;
    if (route->handle == api_load)
        return body | API_USE_LOAD | API_USE_FORMAT | API_USE_CONDITION;
    if (route->handle == api_backup || route->handle == api_changes ||
        route->handle == api_hrana_dump)
        return API_USE_FORMAT | API_USE_TABLES;
    if (route->handle == api_database || route->handle == api_migration)
        return body | API_USE_CONDITION;
    return route_is_of_libsql(r) ? body | API_USE_LIBSQL : body;
}

/* Responds and returns true if the request asks for something that its endpoint would ignore. */
static bool route_refuses(struct api_request *r)
{
    const struct api_route *route = r->route;

    if ((route_is_of_libsql(r) || route->perms == AUTH_LOAD) && api_write_options_refused(r) &&
        !is_conditional_load(r)) {
        api_refuse(r, ERR_INVALID,
                   "this endpoint supports neither an Idempotency-Key nor a condition: use "
                   "/db/execute or /db/request");
        return true;
    }
    if (api_params_has(&r->params, API_FLAG_ONLINE) && route->handle != execute_handle) {
        api_refuse(r, ERR_INVALID, "only /db/execute supports the parameter online");
        return true;
    }
    if (api_params_has(&r->params, API_FLAG_REHEARSE | API_FLAG_DROPPED | API_FLAG_RENAMED) &&
        !api_params_has(&r->params, API_FLAG_ONLINE) && route->handle != api_migration) {
        api_refuse(r, ERR_INVALID, "rehearse, dropped and renamed need /db/execute?online");
        return true;
    }
    if (r->database.len > 0 && route->scope == ONLY_DEFAULT) {
        api_refuse(r, ERR_NOT_SUPPORTED,
                   "not supported: this works only for the database \"default\"");
        return true;
    }
    return false;
}

static void route_prepared(struct api_request *r, const struct node_answer *a)
{
    if (a->rc)
        api_database_failed(r, api_failure_of(a), a->text);
    else
        r->route->handle(r);
}

/* Responds and returns true if the node serves no data. The node would refuse a submitted request
 * itself, but some endpoints submit none. Clients of libSQL get the node's error in their
 * format. */
static bool route_lacks_data(struct api_request *r)
{
    const struct node *node = r->conn->api->node;
    const struct api_route *route = r->route;
    const char *refusal = node ? node_data_refusal(node) : NULL;

    if (!refusal || route->perms == PERMS_OF_LIBSQL || route->handle == root_handle)
        return false;
    const bool uses_catalog = route->perms == AUTH_LIST || route->perms == AUTH_DATABASES;
    if (!route_is_of_database(route) && !uses_catalog)
        return false;
    api_refuse(r, ERR_NOT_READY, refusal);
    return true;
}

/* A response with status 405 must list the allowed methods (RFC 9110 §15.5.6). */
static void method_refuse(struct api_request *r)
{
    int methods = r->route->methods;
    char allow[64];

    if (r->route == &lease_route)
        methods |= lease_removal_route.methods;
    (void)snprintf(allow, sizeof(allow), "Allow: %s%s%s%s%s%sOPTIONS\r\n",
                   methods & GET ? "GET, " : "", methods & HEAD ? "HEAD, " : "",
                   methods & POST ? "POST, " : "", methods & PUT ? "PUT, " : "",
                   methods & PATCH ? "PATCH, " : "", methods & DELETE ? "DELETE, " : "");
    api_reply(r, &(struct api_reply){.status = 405,
                                     .failure = wire_refusal(ERR_NOT_SUPPORTED),
                                     .content_type = r->route->json ? API_TYPE_JSON : NULL,
                                     .headers = slice_str(allow)});
}

static void route_handle(struct api_request *r)
{
    if (!api_console_ticket_take(r) || !token_read(r) || route_refuses(r) || route_lacks_data(r))
        return;
    const bool method_is_allowed = r->route->methods & (1 << r->message->method);
    if (!method_is_allowed)
        method_refuse(r);
    else if (api_unsupported_refuses(r, route_uses(r)))
        return;
    else if (r->database.len > 0 && r->route->scope == CREATES)
        api_choice_prepare(r, false, route_prepared);
    else
        r->route->handle(r);
}

static void route_authorized(struct api_request *r, enum auth_queue_result answer)
{
    /* /db/running must be able to end the statement behind which all connections wait. */
    const bool needs_admission =
        route_is_of_database(r->route) && !(r->route->perms & AUTH_RUNNING);
    const char *refusal =
        answer == AUTH_QUEUE_YES && needs_admission ? api_conn_admit(r->conn) : NULL;

    if (refusal)
        api_refuse(r, ERR_TOO_MANY_CONNECTIONS, refusal);
    else if (answer == AUTH_QUEUE_YES)
        route_handle(r);
    else if (answer == AUTH_QUEUE_FULL)
        api_refuse(r, ERR_FULL, "too many passwords are being checked, try again");
    else if (r->route->perms == PERMS_OF_LIBSQL)
        api_hrana_unauthorized(r);
    else if (api_console_sign_in(r))
        return;
    else
        api_refuse_empty(r, ERR_DENIED, r->route->json);
}

static void route_authorize(struct api_request *r)
{
    const bool shows = r->route == &database_route && r->message->method == HTTP_METHOD_GET;
    const uint32_t perms = shows ? (uint32_t)AUTH_SHOW : r->route->perms;
    const unsigned options = (perms & OR_READ_ONLY ? API_AUTH_OR_READ_ONLY : 0) |
                             (perms & OR_TABLES ? API_AUTH_OR_TABLES : 0);

    if (perms == 0)
        route_handle(r);
    else
        api_auth_check(r, perms & ~(uint32_t)(OR_READ_ONLY | OR_TABLES | OF_LIBSQL), options,
                       route_authorized);
}

static void parse_failed(struct api_request *r, int rc, const char *why_invalid)
{
    if (rc == ERR_INVALID)
        api_refuse(r, ERR_INVALID, why_invalid);
    else
        api_reply_error(r, 503, wire_refusal(rc), NULL);
}

static int target_decode(struct api_request *r, struct err_text *why)
{
    struct arena *arena = &r->conn->arena;
    struct slice bad = {0};

    http_target_split(r->message->target, &r->path_raw, &r->query_raw);
    int rc = api_params_parse(r->query_raw, arena, &r->params, why);
    if (rc != 0)
        return rc;
    rc = http_percent_decode(r->path_raw, false, arena, &r->path, &bad);
    return rc ? err_set(why, rc, "invalid URL escape") : 0;
}

/* The decoded copy lives as long as the request, which may be a WebSocket without credentials. The
 * limit of connections bounds the copies of short targets. The database of the request is not known
 * yet, so the copy counts like the head that it comes from. */
static int target_decode_within_budget(struct api_request *r, struct err_text *why)
{
    enum { SHORT_BYTES = 4096 };

    if (r->message->target.len <= SHORT_BYTES)
        return target_decode(r, why);
    const struct mem_scope outer = api_head_input_enter(r->conn->api);
    const int rc = target_decode(r, why);
    (void)mem_leave(outer);
    return rc;
}

/* Returns 0, or an error after sending the response. */
static int route_parse(struct api_request *r)
{
    struct err_text why;
    int rc = target_decode_within_budget(r, &why);
    if (rc != 0) {
        parse_failed(r, rc, why.text);
        return rc;
    }
    rc = api_auth_read(r);
    if (rc != 0)
        api_reply_error(r, 503, wire_refusal(rc), NULL);
    return rc;
}

/* Responds and returns true if the request is for another cluster. This precedes the check of the
 * credentials, because a client takes their refusal as final. */
static bool route_is_misdirected(struct api_request *r)
{
    const struct slice value = http_header_value(r->message, "X-Rqlite-Cluster");
    const struct node *node = r->conn->api->node;
    struct err_text why;
    uint64_t known;

    r->asks_cluster = value.len > 0;
    if (!r->asks_cluster)
        return false;
    if (!hex_parse(value, &known)) {
        api_refuse(r, ERR_INVALID, "X-Rqlite-Cluster must be store.cluster_id of /status, or 0");
        return true;
    }
    if (known == 0 || (node && node_is_of_cluster(node, known)))
        return false;
    const unsigned long long own = node ? node_cluster_id(node) : 0;
    (void)err_set(
        &why, 0,
        "this node belongs to cluster %016llx, not to %016llx. Check the address. If that "
        "cluster is lost, and this one replaces it, restart the mount or program with "
        "--cluster %016llx",
        own, (unsigned long long)known, own);
    api_refuse(r, ERR_WRONG_CLUSTER, own ? why.text : "this node is starting, joining or stopping");
    return true;
}

const char *api_route_path(const struct api_request *r)
{
    return r->route ? r->route->path : "an unknown path";
}

void api_dispatch(struct api_request *r)
{
    if (r->message->method == HTTP_METHOD_OPTIONS) {
        bool preflight = http_header_find(r->message, "Access-Control-Request-Method") != NULL;
        api_reply(r, &(struct api_reply){.status = 200, .preflight = preflight});
        return;
    }
    if (route_parse(r) != 0 || api_origin_refuses(r) || route_is_misdirected(r) || !route_choose(r))
        return;
    r->conn->api->counters[r->route->counter]++;
    route_authorize(r);
}
