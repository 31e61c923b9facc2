/* api_console_access.c — GET /console/access/NAME,NAME,…: tells the console what its user may do
 * in the cluster, in its default database, and in the named ones
 * (reference/console.md, "Endpoints of the page"). Called by api_route.c.
 *
 * The response follows from the credentials alone, so it does not show which databases exist. */
#include "api_choice.h"
#include "api_console.h"

#include <rq/util/text.h>

enum { NAMES_MAX = 128, RESPONSE_BYTES_MAX = 64 * 1024 };

/* Something that the console offers, with the permissions of the requests that it sends for it. */
struct action {
    const char *name;
    uint32_t perms;     /* for the database; 0: none */
    uint32_t new_perms; /* for at least one name, which the user then chooses; 0: none */
    bool is_only_for_named;
};

static const struct action cluster_actions[] = {
    {.name = "status", .perms = AUTH_STATUS},
    {.name = "leader", .perms = AUTH_LEADER_OPS},
    {.name = "remove", .perms = AUTH_REMOVE},
    {.name = "snapshot", .perms = AUTH_SNAPSHOT},
    {.name = "autoBackup", .perms = AUTH_BACKUP | AUTH_OF_USER},
    {.name = "allStatements", .perms = AUTH_STATUS | AUTH_DATABASES | AUTH_LIMITS},
    {.name = "create", .new_perms = AUTH_DATABASES},
    {.name = "restoreDropped", .new_perms = AUTH_DATABASES | AUTH_LOAD},
    {0},
};

static const struct action database_actions[] = {
    {.name = "query", .perms = AUTH_QUERY},
    {.name = "execute", .perms = AUTH_EXECUTE},
    {.name = "pages", .perms = AUTH_PAGES | AUTH_QUERY},
    {.name = "backup", .perms = AUTH_BACKUP | AUTH_DELETED_DATA},
    {.name = "load", .perms = AUTH_LOAD},
    {.name = "statements", .perms = AUTH_RUNNING | AUTH_QUERY},
    {.name = "settings", .perms = AUTH_DATABASES | AUTH_EXECUTE},
    {.name = "drop", .perms = AUTH_DATABASES, .is_only_for_named = true},
    {.name = "rename", .perms = AUTH_DATABASES, .is_only_for_named = true},
    {.name = "fork",
     .perms = AUTH_BACKUP | AUTH_DELETED_DATA,
     .new_perms = AUTH_DATABASES | AUTH_LOAD},
    {0},
};

struct report {
    struct api_request *request;
    struct slice patterns; /* of the user's databases; each ends with a NUL */
    struct json_writer writer;
};

/* A pattern matches itself, so it can stand for the names that it matches. */
static bool is_allowed_for_some_name(const struct report *p, uint32_t perms)
{
    for (struct slice rest = p->patterns; rest.len > 0;)
        if (api_auth_allows(p->request, perms, text_cut(&rest, '\0')))
            return true;
    return false;
}

static bool is_allowed(const struct report *p, const struct action *a, struct slice database)
{
    if (a->is_only_for_named && slice_equal_str(database, WIRE_DEFAULT_DATABASE))
        return false;
    if (a->perms && !api_auth_allows(p->request, a->perms, database))
        return false;
    return !a->new_perms || is_allowed_for_some_name(p, a->new_perms);
}

static void actions_write(struct report *p, const struct action *actions, struct slice database)
{
    json_object_begin(&p->writer);
    for (const struct action *a = actions; a->name; a++) {
        json_key_str(&p->writer, a->name);
        json_bool(&p->writer, is_allowed(p, a, database));
    }
    json_object_end(&p->writer);
}

/* Returns the database of the requests to /db/… that this page sends without a prefix. */
static struct slice default_database_of(const struct api_request *r)
{
    const struct auth_request client = {.user = api_auth_user(r), .password = api_auth_password(r)};
    const struct slice name = auth_queue_default_database(r->conn->api->auth_queue, &client);

    return r->names_database || name.len == 0 ? api_database_name(r) : name;
}

static void report_write(struct report *p, struct slice names)
{
    const struct slice own = default_database_of(p->request);
    struct json_writer *w = &p->writer;

    json_object_begin(w);
    json_key_str(w, "guarded");
    json_bool(w, p->request->conn->api->auth_queue != NULL);
    json_key_str(w, "cluster");
    actions_write(p, cluster_actions, slice_str(WIRE_DEFAULT_DATABASE));
    json_key_str(w, "default_database");
    json_string(w, own);
    json_key_str(w, "default");
    actions_write(p, database_actions, own);
    json_key_str(w, "named");
    json_array_begin(w);
    for (unsigned i = 0; i < NAMES_MAX && names.len > 0; i++)
        actions_write(p, database_actions, text_cut(&names, ','));
    json_array_end(w);
    json_object_end(w);
}

void api_console_access(struct api_request *r)
{
    struct report report = {.request = r};
    struct slice names = r->path;
    struct buf patterns, text;

    /* If all users have `ui`, the router has not checked the password. */
    if (!api_auth_also(r, AUTH_OF_USER, slice_of(NULL, 0), api_console_access) ||
        !api_choose_by_host(r, false))
        return;
    if (!text_take(&names, API_CONSOLE_ACCESS))
        UNREACHABLE();
    buf_init(&patterns, (size_t)2 * AUTH_FILE_MAX);
    buf_init(&text, RESPONSE_BYTES_MAX);
    text.failed = api_auth_patterns(r, &patterns);
    report.patterns = buf_slice(&patterns);
    json_writer_init(&report.writer, &text, false, 0);
    report_write(&report, names);
    buf_fini(&patterns);
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}
