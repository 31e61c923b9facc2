/* command_doctor.c — .doctor and `rqlite doctor`: the conditions of the cluster, the checklist for
 * production, the applications, the holders of writers, long reads, and the statements that lack an index
 * (use/troubleshooting.md, "Ask the cluster"). The nodes judge; this file only prints. */
#include "command.h"

#include <rq/http.h>
#include <rq/shell_text/options.h>
#include <rq/util/text.h>

enum { SHOWN_AGE_MS = 1000, COMMITS_PER_EXPLAINED_CONFLICT = 10 };

/* Appends the form, with each {key} replaced by that member of v. */
static void form_fill(struct buf *out, const char *form, const struct json_value *v)
{
    for (struct slice rest = slice_str(form); rest.len > 0;) {
        char key[32];
        (void)buf_append_slice(out, text_cut(&rest, '{'));
        text_copy(key, sizeof(key), text_cut(&rest, '}'));
        print_escaped(out, json_member_text(v, key));
    }
}

static void optional_fill(struct buf *out, const char *lead, const struct json_value *v,
                          const char *key)
{
    const struct slice text = json_member_text(v, key);

    if (text.len == 0)
        return;
    (void)buf_append_str(out, lead);
    print_escaped(out, text);
}

static void condition_print(struct buf *out, const struct json_value *v)
{
    form_fill(out, "\n{severity}: {name}", v);
    optional_fill(out, " of node ", v, "node");
    form_fill(out, ", found {age_s} s ago\n  Cause:  {cause}.\n  Remedy: {remedy}\n", v);
}

static bool application_is_shown(const struct json_value *v)
{
    (void)v;
    return true;
}

static void host_print(struct buf *out, const struct json_value *application,
                       const struct json_value *v)
{
    const char *lease = command_applications_lease(application, v);
    const bool is_silent = slice_equal_str(json_member_text(v, "state"), "silent");
    const struct json_value *refusal = json_member(v, "last_refusal");

    form_fill(out,
              is_silent ? "  Host:   {host} is silent for {reported_s} s"
                        : "  Host:   {host} is {state}",
              v);
    if (lease[0])
        (void)buf_printf(out, ", lease %s", lease);
    optional_fill(out, ", program ", v, "program");
    optional_fill(out, ", user ", v, "user");
    if (json_member(v, "directory"))
        form_fill(
            out,
            "; lag {lag_ms} ms, {commits} commits, {refused} refused, {conflicts} lock conflicts",
            v);
    if (refusal)
        form_fill(out, "\n          Last refusal, in the database {database}: {reason}", refusal);
    (void)buf_append_byte(out, '\n');
}

static void application_print(struct buf *out, const struct json_value *v)
{
    uint64_t commits = 0, conflicts = 0;

    form_fill(out,
              json_member_is_true(v, "has_host") ? "\napplication: {name}\n"
                                                 : "\napplication: {name}, without a host\n",
              v);
    if (!command_applications_lists_holder(v)) {
        form_fill(out, "  Host:   {holder} sends no reports", json_member(v, "lease"));
        (void)buf_printf(out, ", lease %s\n", command_applications_lease(v, NULL));
    }
    for (const struct json_value *h = json_first(json_member(v, "hosts")); h; h = h->next) {
        host_print(out, v, h);
        commits += json_member_u64(h, "commits");
        conflicts += json_member_u64(h, "conflicts");
    }
    if (conflicts > commits / COMMITS_PER_EXPLAINED_CONFLICT + 1)
        (void)buf_append_str(
            out,
            "  Note:   After a lock conflict, a transaction that has already read gets \"database "
            "is locked\"; others wait. If the program reports that error, make it use BEGIN "
            "IMMEDIATE or one connection, or move it nearer to the leader.\n");
}

static bool is_old(const struct json_value *v)
{
    char age[32];
    int64_t age_ms = 0;

    text_copy(age, sizeof(age), json_member_text(v, "age"));
    return options_duration_ms(age, &age_ms) == 0 && age_ms >= SHOWN_AGE_MS;
}

static bool holder_is_shown(const struct json_value *v)
{
    return is_old(v) && !text_is_one_of(json_member_text(v, "state"), "suspended sending");
}

static void holder_print(struct buf *out, const struct json_value *v)
{
    form_fill(out,
              "\nnote: a {kind} has held the writer of the database {database} for {age}\n  State: "
              " {state}",
              v);
    optional_fill(out, ", user ", v, "user");
    optional_fill(out, ", connected to node ", v, "node");
    optional_fill(out, ", client ", v, "client");
    optional_fill(out, ", program ", v, "program");
    optional_fill(out, "\n  SQL:    ", v, "last_statement");
    form_fill(
        out,
        json_member_is_true(v, "can_end") ? "\n  Remedy: `.writers end {id}` ends it.\n" : "\n", v);
}

static bool scan_is_shown(const struct json_value *v)
{
    return json_member_is_true(v, "lacks_index");
}

static void scan_print(struct buf *out, const struct json_value *v)
{
    form_fill(out,
              "\nnote: a statement in the database {database} probably lacks an index\n"
              "  SQL:    {sql}\n"
              "  Cause:  no node is at fault. In the cluster, {calls} calls have read {scan_steps} "
              "rows, to return "
              "{rows_returned} and change {rows_changed}.\n"
              "  Remedy: If it needs only a few of those rows, create an index on the columns by "
              "which it filters, joins or sorts. "
              "`.statements` shows its plan.\n",
              v);
}

/* A list of another endpoint. It has SQL, so that endpoint decides what the user may see. */
struct part {
    const char *key; /* of the list, in the response and in the output */
    const char *path;
    bool (*is_shown)(const struct json_value *v);
    void (*print)(struct buf *out, const struct json_value *v);
};

static const struct part parts[] = {
    {"applications", "applications?timeout=2s", application_is_shown, application_print},
    {"holders", "db/writers?timeout=2s", holder_is_shown, holder_print},
    {"statements", "db/statements?order=scan_steps&timeout=2s", scan_is_shown, scan_print},
};

/* Returns NULL with the reason. That is no error, because the cluster may be in trouble. */
static const struct json_value *part_fetch(struct session *s, const struct part *p,
                                           struct err_text *why)
{
    const struct client_reply *reply = client_reply(s->client);
    char of_all[128];

    (void)snprintf(of_all, sizeof(of_all), "%s&all", p->path);
    int rc = client_send(
        s->client, &(struct client_request){.method = "GET", .path = of_all, .never_waits = true},
        why);
    if (rc == 0 && reply->status == 401)
        rc = client_send(
            s->client,
            &(struct client_request){.method = "GET", .path = p->path, .never_waits = true}, why);
    if (rc != 0)
        return NULL;
    (void)err_set(why, 0, "%s%s",
                  reply->status == 200 ? "the release of this node is too old" : reply->status_text,
                  reply->status == 401 ? " (this needs the permissions status and query)" : "");
    return json_member(reply->json, p->key);
}

static void part_print(struct session *s, const struct part *p, bool as_json)
{
    struct err_text why;
    const struct json_value *list = part_fetch(s, p, &why);
    const char *separator = "";

    if (as_json)
        (void)buf_printf(&s->text, ",\"%s\":%s", p->key, list ? "[" : "null");
    else if (!list)
        (void)buf_printf(&s->text, "\nThe %s could not be checked: %s\n", p->key, why.text);
    for (const struct json_value *v = json_first(list); v; v = v->next) {
        if (!p->is_shown(v))
            continue;
        if (as_json) {
            (void)buf_append_str(&s->text, separator);
            print_json_value(&s->text, v);
            separator = ",";
        } else {
            p->print(&s->text, v);
        }
    }
    if (as_json && list)
        (void)buf_append_byte(&s->text, ']');
}

/* A long write is listed as the holder of its writer, and a forwarded read by the leader. */
static bool read_is_shown(const struct json_value *v)
{
    return is_old(v) && statement_kind_of(json_member_text(v, "sql")) == STATEMENT_READ &&
           text_is_one_of(json_member_text(v, "state"), "running sending stopping");
}

/* chosen: the database of the session; "": none. */
static void read_print(struct buf *out, struct slice node, const char *chosen,
                       const struct json_value *v)
{
    form_fill(out, "\nnote: a read has been {state} for {age} on node ", v);
    print_escaped(out, node);
    optional_fill(out, ", in the database ", v, "database");
    form_fill(out, "\n  SQL:    {sql}\n", v);
    if (!json_member_is_true(v, "can_end"))
        return;
    (void)buf_append_str(out, "  Remedy: End it in the console, or with DELETE ");
    optional_fill(out, "/databases/", v, "database");
    if (!json_member(v, "database") && chosen[0] != '\0')
        (void)buf_printf(out, "/databases/%s", chosen);
    form_fill(out, "/db/running/{id}?node=", v);
    http_percent_encode(out, node, false);
    (void)buf_append_byte(out, '\n');
}

/* Like part_print, for the lists of all nodes. */
static void reads_print(struct session *s, bool as_json)
{
    static const struct part running = {.key = "nodes", .path = "db/running?cluster&timeout=2s"};
    struct err_text why;
    const struct json_value *nodes = part_fetch(s, &running, &why);
    const char *separator = "";

    if (as_json)
        (void)buf_printf(&s->text, ",\"reads\":%s", nodes ? "[" : "null");
    else if (!nodes)
        (void)buf_printf(&s->text, "\nThe reads could not be checked: %s\n", why.text);
    for (const struct json_value *n = json_first(nodes); n; n = n->next) {
        for (const struct json_value *v = json_first(json_member(n, "requests")); v; v = v->next) {
            if (!read_is_shown(v))
                continue;
            if (!as_json) {
                read_print(&s->text, n->key, client_database(s->client), v);
                continue;
            }
            (void)buf_printf(&s->text, "%s{\"node\":", separator);
            print_json_string(&s->text, n->key);
            (void)buf_append_str(&s->text, ",\"request\":");
            print_json_value(&s->text, v);
            (void)buf_append_byte(&s->text, '}');
            separator = ",";
        }
    }
    if (as_json && nodes)
        (void)buf_append_byte(&s->text, ']');
}

static void conditions_print(struct buf *out, const struct json_value *root,
                             const struct json_value *list)
{
    form_fill(out, "Node {node} knows of ", root);
    (void)buf_printf(out, "%u condition%s in the cluster", list->count,
                     list->count == 1 ? "" : "s");
    optional_fill(out, ". The leader is node ", root, "leader");
    (void)buf_append_str(out, ".\n");
    for (const struct json_value *v = json_first(list); v; v = v->next)
        condition_print(out, v);
}

static void checklist_print(struct buf *out, const struct json_value *root,
                            const struct json_value *list)
{
    if (json_first(list))
        form_fill(out, "\nNode {node} is not set up for production:\n", root);
    for (const struct json_value *v = json_first(list); v; v = v->next)
        form_fill(out, "  {name}: {cause}.\n    {remedy}\n", v);
}

/* required: the checklist, if its findings count as warnings; else NULL. */
static enum session_outcome outcome_of(const struct json_value *conditions,
                                       const struct json_value *required)
{
    const struct json_value *worst = json_first(conditions);

    if (!worst)
        return json_first(required) ? SESSION_WARNING : SESSION_GOOD;
    return slice_equal_str(json_member_text(worst, "severity"), "critical") ? SESSION_CRITICAL
                                                                            : SESSION_WARNING;
}

/* Returns false after printing the error. */
static bool options_read(struct session *s, const char *text, bool *as_json, bool *is_production)
{
    for (struct slice rest = slice_str(text); rest.len > 0;) {
        const struct slice word = text_cut(&rest, ' ');
        if (slice_equal_str(word, "--json")) {
            *as_json = true;
        } else if (slice_equal_str(word, "--production")) {
            *is_production = true;
        } else if (word.len > 0) {
            session_error(s, "invalid option '%s'. Use --json, --production, or none", text);
            return false;
        }
    }
    return true;
}

const char *command_doctor_usage(void)
{
    return "Shows what is wrong with the cluster, and what to do. Any node can be asked.\n"
           "\n"
           "Usage: rqlite doctor [--json] [--production] [OPTIONS] [URL]\n"
           "\n"
           "It lists the conditions of all nodes, the applications, the requests that have\n"
           "run for more than a second, and the statements that probably lack an index.\n"
           "OPTIONS and URL choose the cluster, as in rqlite -h.\n"
           "\n"
           "  --json        print one JSON object\n"
           "  --production  count the findings of the checklist for production as warnings\n"
           "\n"
           "The exit status is 0 if all is well, 5 for a warning, 6 for a critical\n"
           "condition, 3 if no node responds, and 4 for a wrong password.\n"
           "\n"
           "Example: rqlite doctor -c ca.pem -u admin https://node1:4001\n";
}

void command_doctor(struct session *s, const struct statement_words *w)
{
    bool as_json = false, is_production = false;

    if (w->count > 0 && !options_read(s, w->all, &as_json, &is_production))
        return;
    const struct client_reply *reply =
        session_send(s, &(struct client_request){
                            .method = "GET", .path = "health?timeout=2s", .never_waits = true});
    if (!reply)
        return;
    if (reply->status != 200 && reply->status != 503) {
        session_refused(s, "server responded with ", ": ");
        return;
    }
    const struct json_value *conditions = json_member(reply->json, "conditions");
    if (!conditions) {
        session_fail(s, SESSION_UNAUTHORIZED);
        session_error(s,
                      "the node shows no conditions: the name or password is wrong, the user lacks "
                      "the permission \"status\" for the cluster, or the release is too old");
        struct err_text why;
        for (size_t i = 0; !as_json && i < sizeof(parts) / sizeof(parts[0]); i++)
            if (part_fetch(s, &parts[i], &why)) /* a tenant still gets the notes of its database */
                part_print(s, &parts[i], false);
        session_write(s);
        return;
    }
    const struct json_value *checklist = json_member(reply->json, "checklist");
    if (is_production && !checklist) {
        session_error(s, "the release of this node is too old for --production");
        return;
    }
    const enum session_outcome outcome = outcome_of(conditions, is_production ? checklist : NULL);
    if (as_json) {
        (void)buf_append_str(&s->text, "{\"conditions\":");
        print_json_value(&s->text, conditions);
        (void)buf_append_str(&s->text, checklist ? ",\"checklist\":" : ",\"checklist\":null");
        if (checklist)
            print_json_value(&s->text, checklist);
    } else {
        conditions_print(&s->text, reply->json, conditions);
        checklist_print(&s->text, reply->json, checklist);
        session_write(s); /* the other parts may have to wait for a timeout */
    }
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++)
        part_print(s, &parts[i], as_json);
    reads_print(s, as_json);
    if (as_json)
        (void)buf_append_str(&s->text, "}\n");
    session_write(s);
    if (outcome != SESSION_GOOD)
        session_fail(s, outcome);
}
