/* command_writers.c — `.writers`: shows GET /db/writers as a table, or ends one of its entries. */
#include "command.h"

#include <rq/json/value.h>
#include <rq/util/hex.h>

#include <string.h>

enum { TABLE_BYTES_MAX = 1 << 22 };

static const char *const columns[] = {"id",      "database", "kind",          "state", "reason",
                                      "blocker", "age",      "idle",          "user",  "node",
                                      "client",  "program",  "last_statement"};
enum { COLUMN_COUNT = sizeof(columns) / sizeof(columns[0]) };

/* Appends the values of an entry as an array; for NULL, the names of the columns. */
static void row_put(struct buf *json, const struct json_value *entry)
{
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        (void)buf_append_byte(json, i == 0 ? '[' : ',');
        print_json_string(json,
                          entry ? json_member_text(entry, columns[i]) : slice_str(columns[i]));
    }
    (void)buf_append_byte(json, ']');
}

static void rows_put(struct buf *json, const struct json_value *list, size_t *count)
{
    for (const struct json_value *entry = json_first(list); entry; entry = entry->next) {
        if ((*count)++ > 0)
            (void)buf_append_byte(json, ',');
        row_put(json, entry);
    }
}

static void writers_show(struct session *s)
{
    const struct json_value *all = session_get(s, "db/writers?all");
    size_t count = 0;
    struct buf json;

    if (!all)
        return;
    if (!json_member_is_true(all, "leader"))
        (void)fprintf(stderr, "No leader has responded: these are the writes of one node.\n");
    if (json_member(all, "omitted"))
        (void)fprintf(stderr, "%llu younger entries are not shown.\n",
                      (unsigned long long)json_member_u64(all, "omitted"));
    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_append_str(&json, "{\"columns\":");
    row_put(&json, NULL);
    (void)buf_append_str(&json, ",\"values\":[");
    rows_put(&json, json_member(all, "holders"), &count);
    rows_put(&json, json_member(all, "waiting"), &count);
    (void)buf_append_str(&json, "]}");
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

static void writer_end(struct session *s, uint64_t id)
{
    char path[64];

    (void)snprintf(path, sizeof(path), "db/writers/%016llx?all", (unsigned long long)id);
    const struct client_reply *reply =
        session_send(s, &(struct client_request){.method = "DELETE", .path = path});
    if (!reply)
        return;
    if (reply->status == 202)
        (void)printf(
            "Interrupted. It changes nothing, unless it had just finished.\n"
            "The write queue repeats the requests of a batch one by one, if it has several.\n");
    else if (reply->status == 200)
        (void)printf("Ended. It has changed nothing.\n");
    else
        session_refused(s, "server responded with ", ": ");
}

void command_writers(struct session *s, const struct statement_words *w)
{
    uint64_t id;

    if (w->count == 0)
        writers_show(s);
    else if (w->count == 2 && strcmp(w->words[0], "end") == 0 &&
             hex_parse(slice_str(w->words[1]), &id))
        writer_end(s, id);
    else
        session_error(s, "usage: .writers [end ID]");
}
