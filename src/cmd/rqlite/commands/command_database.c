/* command_database.c — .databases and .database: list, create, fork, rename, drop, settings and the trash. */
#include "command.h"

#include "confirm.h"
#include "databases.h"
#include "query.h"

#include <rq/util/text.h>
#include <rq/wire.h>

enum { LIST_BYTES_MAX = 1 << 28 };

static void row_put(struct buf *json, const struct json_value *database)
{
    static const char *const keys[] = {"name", "size", "last_write"};

    const bool follows_row = buf_slice(json).data[buf_len(json) - 1] == ']';
    if (follows_row)
        (void)buf_append_byte(json, ',');
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        const struct json_value *value = json_member(database, keys[i]);
        (void)buf_append_byte(json, i ? ',' : '[');
        const bool is_size = strcmp(keys[i], "size") == 0;
        if (is_size && json_member_is_true(database, "incomplete"))
            (void)buf_append_str(json, "\"being created\"");
        else
            print_json_value(json, value ? value : &(struct json_value){.kind = JSON_VALUE_NULL});
    }
    (void)buf_append_byte(json, ']');
}

void command_databases(struct session *s, const struct statement_words *w)
{
    struct buf json;

    buf_init(&json, LIST_BYTES_MAX);
    if (buf_append_str(&json, "{\"columns\":[\"name\",\"size\",\"last_write\"],\"values\":[")) {
        session_error(s, "out of memory");
    } else if (databases_list(s, text_or(w->all, "*"), row_put, &json)) {
        (void)buf_append_str(&json, "]}");
        session_write_table(s, buf_slice(&json));
    }
    buf_fini(&json);
}

/* Sends a request to /databases/NAME and prints its outcome. Returns true after a success.
 *   members  keys and values of the JSON body in turn, up to the first NULL; NULL: no body
 *   done     the verb for the message, such as "created" */
static bool change_send(struct session *s, const char *method, const char *name,
                        const char *const *members, const char *done)
{
    char path[128];
    struct buf body;

    if (!databases_name_check(s, name))
        return false;
    (void)snprintf(path, sizeof(path), "databases/%s", name);
    buf_init(&body, SIZE_MAX / 4);
    for (size_t i = 0; members && members[i] && members[i + 1]; i += 2) {
        (void)buf_printf(&body, "%c\"%s\":", i ? ',' : '{', members[i]);
        print_json_string(&body, slice_str(members[i + 1]));
    }
    (void)buf_append_str(&body, members ? "}" : "");
    const struct client_request r = {.method = method,
                                     .path = path,
                                     .body = buf_slice(&body),
                                     .content_type = members ? "application/json" : NULL,
                                     .once = true};
    const struct client_reply *reply = body.failed ? NULL : session_send(s, &r);
    const bool changed = reply && reply->status / 100 == 2;
    if (changed && !s->batch)
        (void)printf("The database %s was %s.\n", name, done);
    else if (!changed && reply)
        session_refused(s, "server responded with ", ": ");
    else if (body.failed)
        session_error(s, "out of memory");
    buf_fini(&body);
    return changed;
}

/* A dropped database stays chosen, so that later statements do not reach another one. */
static void drop(struct session *s, const char *name, bool confirmed)
{
    if (!confirmed && !s->interactive) {
        session_error(s, "nothing was dropped: without a terminal, confirm with --yes");
        return;
    }
    if (!databases_name_check(s, name))
        return;
    if (!confirmed)
        (void)fprintf(stderr, "All data of the database %s will be deleted.\n", name);
    if (confirmed || confirm_ask(s))
        (void)change_send(s, "DELETE", name, NULL, "dropped");
}

/* .database settings NAME [SETTING=VALUE…]: shows or changes settings. It chooses that database for
 * one PRAGMA, because the PRAGMA needs only the permissions that a tenant has. */
static void settings_run(struct session *s, const struct statement_words *w)
{
    struct wire_settings wanted = {0};
    char chosen[WIRE_DATABASE_MAX + 1];
    struct err_text why;
    struct buf sql;

    for (size_t i = 2; i < w->count; i++) {
        if (wire_settings_parse(&wanted, slice_str(w->words[i]), &why)) {
            session_error(s, "%s", why.text);
            return;
        }
    }
    (void)text_copy(chosen, sizeof(chosen), slice_str(client_database(s->client)));
    client_set_database(s->client, w->words[1]);
    buf_init(&sql, SIZE_MAX / 4);
    if (w->count > 2) {
        wire_settings_pragma_put(&sql, wanted);
        if (sql.failed)
            session_error(s, "out of memory");
        else
            query_change(s, buf_slice(&sql));
    } else {
        query_show(s, "PRAGMA " WIRE_SETTINGS_PRAGMA);
    }
    buf_fini(&sql);
    client_set_database(s->client, chosen);
}

static void trash_show(struct session *s)
{
    static const char *const keys[] = {"id", "name", "path", "size", "removed"};
    const struct json_value *trash = session_get(s, "trash");
    struct buf json;

    if (!trash)
        return;
    buf_init(&json, LIST_BYTES_MAX);
    (void)buf_append_str(
        &json, "{\"columns\":[\"id\",\"name\",\"path\",\"size\",\"removed\"],\"values\":[");
    for (const struct json_value *d = json_first(json_member(trash, "databases")); d; d = d->next) {
        for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
            const struct json_value *value = json_member(d, keys[i]);
            (void)buf_append_byte(&json, i ? ',' : '[');
            print_json_value(&json, value ? value : &(struct json_value){.kind = JSON_VALUE_NULL});
        }
        (void)buf_append_str(&json, d->next ? "]," : "]");
    }
    if (buf_append_str(&json, "]}"))
        session_error(s, "out of memory");
    else
        session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

/* name: NULL for the former one. */
static void undelete(struct session *s, const char *id_text, const char *name)
{
    char body[2 * WIRE_DATABASE_MAX];
    uint64_t id;

    if (!text_number(slice_str(id_text), INT64_MAX, &id)) {
        session_error(s, "use the id that .database trash shows");
        return;
    }
    if (name && !databases_name_check(s, name))
        return;
    if (name)
        (void)snprintf(body, sizeof(body), "{\"id\":%llu,\"name\":\"%s\"}", (unsigned long long)id,
                       name);
    else
        (void)snprintf(body, sizeof(body), "{\"id\":%llu}", (unsigned long long)id);
    const struct client_reply *reply =
        session_send(s, &(struct client_request){.method = "POST",
                                                 .path = "trash",
                                                 .body = slice_str(body),
                                                 .content_type = "application/json",
                                                 .once = true});
    if (reply && reply->status / 100 != 2)
        session_refused(s, "server responded with ", ": ");
    else if (reply && !s->batch)
        (void)printf("The database is back.\n");
}

void command_database(struct session *s, const struct statement_words *w)
{
    const char *const *words = w->words;

    if (w->count == 2 && strcmp(words[0], "create") == 0) {
        (void)change_send(s, "PUT", words[1], NULL, "created");
    } else if ((w->count == 3 || w->count == 4) && strcmp(words[0], "fork") == 0) {
        (void)change_send(s, "PUT", words[2],
                          (const char *[]){"from", words[1], "at", words[3], NULL}, "created");
    } else if (w->count == 3 && strcmp(words[0], "rename") == 0) {
        if (databases_name_check(s, words[2]) &&
            change_send(s, "PATCH", words[1], (const char *[]){"name", words[2], NULL},
                        "renamed") &&
            strcmp(client_database(s->client), words[1]) == 0)
            client_set_database(s->client, words[2]);
    } else if ((w->count == 2 || (w->count == 3 && strcmp(words[2], "--yes") == 0)) &&
               strcmp(words[0], "drop") == 0) {
        drop(s, words[1], w->count == 3);
    } else if (w->count == 2 && strcmp(words[0], "restore") == 0) {
        if (databases_name_check(s, words[1]))
            command_archive_restore(s, words[1]);
    } else if (w->count == 1 && strcmp(words[0], "trash") == 0) {
        trash_show(s);
    } else if ((w->count == 2 || w->count == 3) && strcmp(words[0], "undelete") == 0) {
        undelete(s, words[1], words[2]);
    } else if (w->count >= 2 && strcmp(words[0], "settings") == 0) {
        if (databases_name_check(s, words[1]))
            settings_run(s, w);
    } else {
        session_error(s, "use .database create NAME, fork NAME NEW [TIME|INDEX], rename NAME NEW, "
                         "drop NAME [--yes], restore NAME, settings NAME [SETTING=VALUE], trash, "
                         "or undelete ID [NAME]");
    }
}
