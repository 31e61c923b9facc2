/* command_applications.c — `.applications`: shows GET /applications as a table with one row for each host, or
 * removes the lease of an application that has ended. */
#include "command.h"

#include <rq/json/value.h>
#include <rq/wire/catalog.h>

#include <string.h>

enum { TABLE_BYTES_MAX = 1 << 22 };

static const char *const host_columns[] = {"host",   "state",   "reported_s", "user",     "program",
                                           "lag_ms", "commits", "refused",    "conflicts"};
enum { HOST_COLUMN_COUNT = sizeof(host_columns) / sizeof(host_columns[0]) };

const char *command_applications_lease(const struct json_value *application,
                                       const struct json_value *host)
{
    const struct json_value *lease = json_member(application, "lease");

    if (!lease ||
        (host && !slice_equal(json_member_text(lease, "holder"), json_member_text(host, "host"))))
        return "";
    return json_member_is_true(lease, "expired") ? "expired" : "held";
}

bool command_applications_lists_holder(const struct json_value *application)
{
    for (const struct json_value *h = json_first(json_member(application, "hosts")); h; h = h->next)
        if (command_applications_lease(application, h)[0])
            return true;
    return !json_member(application, "lease");
}

static void cell_put(struct buf *json, const struct json_value *v)
{
    (void)buf_append_byte(json, ',');
    if (v)
        print_json_value(json, v);
    else
        (void)buf_append_str(json, "\"\"");
}

/* host: NULL for the holder of the lease, if the leader has no report of it. */
static void row_put(struct buf *json, const struct json_value *application,
                    const struct json_value *host, size_t *row_count)
{
    (void)buf_append_str(json, (*row_count)++ > 0 ? ",[" : "[");
    print_json_string(json, json_member_text(application, "name"));
    (void)buf_printf(json, ",\"%s\"", command_applications_lease(application, host));
    for (size_t i = 0; i < HOST_COLUMN_COUNT; i++)
        cell_put(json, !host && i == 0 ? json_member(json_member(application, "lease"), "holder")
                                       : json_member(host, host_columns[i]));
    cell_put(json, json_member(json_member(host, "last_refusal"), "reason"));
    (void)buf_append_byte(json, ']');
}

static void applications_show(struct session *s)
{
    const struct json_value *all = session_get(s, "applications");
    size_t row_count = 0;
    struct buf json;

    if (!all)
        return;
    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_append_str(&json, "{\"columns\":[\"application\",\"lease\"");
    for (size_t i = 0; i < HOST_COLUMN_COUNT; i++)
        (void)buf_printf(&json, ",\"%s\"", host_columns[i]);
    (void)buf_append_str(&json, ",\"last_refusal\"],\"values\":[");
    for (const struct json_value *a = json_first(json_member(all, "applications")); a;
         a = a->next) {
        if (!command_applications_lists_holder(a))
            row_put(&json, a, NULL, &row_count);
        for (const struct json_value *h = json_first(json_member(a, "hosts")); h; h = h->next)
            row_put(&json, a, h, &row_count);
    }
    (void)buf_append_str(&json, "]}");
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

static void application_remove(struct session *s, const char *name)
{
    char path[sizeof("leases/") + WIRE_DATABASE_MAX];

    if (!wire_database_name_is_valid(slice_str(name))) {
        session_error(s, "that is not the name of a lease. An application without --single is "
                         "forgotten ten minutes after its last report");
        return;
    }
    (void)snprintf(path, sizeof(path), "leases/%s", name);
    const struct client_reply *reply =
        session_send(s, &(struct client_request){.method = "DELETE", .path = path});
    if (reply && reply->status != 200)
        session_refused(s, "server responded with ", ": ");
}

void command_applications(struct session *s, const struct statement_words *w)
{
    if (w->count == 0)
        applications_show(s);
    else if (w->count == 2 && strcmp(w->words[0], "remove") == 0)
        application_remove(s, w->words[1]);
    else
        session_error(s, "usage: .applications [remove NAME]");
}
