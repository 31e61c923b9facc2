/* counters.c — carries the id and the count of a write to the next statement. */
#include "counters.h"

#include <rq/util/text.h>

static bool are_of_this_database(const struct session *s)
{
    return strcmp(s->requests.counters.database, client_database(s->client)) == 0;
}

void counters_put(const struct session *s, struct buf *path)
{
    const struct session_counters *c = &s->requests.counters;

    if (c->rowid != 0 && are_of_this_database(s))
        (void)buf_printf(path, "&last_insert_id=%lld", (long long)c->rowid);
    else if (c->has_written)
        (void)buf_append_str(path, "&last_insert_id=");
    if (c->has_changes && are_of_this_database(s))
        (void)buf_printf(path, "&rows_affected=%llu", (unsigned long long)c->changes);
}

void counters_follow(struct session *s, const struct json_value *result)
{
    struct session_counters next = {.has_written = true};

    /* The result of RETURNING has neither value. */
    if (!json_member(result, "error") && !json_member(result, "columns")) {
        next.has_changes = true;
        next.changes = json_member_u64(result, "rows_affected");
        if (next.changes == 0 && are_of_this_database(s))
            next.rowid = s->requests.counters.rowid;
        (void)json_value_i64(json_member(result, "last_insert_id"), &next.rowid);
    }
    (void)text_copy(next.database, sizeof(next.database), slice_str(client_database(s->client)));
    s->requests.counters = next;
}
