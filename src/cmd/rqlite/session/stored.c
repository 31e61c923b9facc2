/* stored.c — see stored.h. */
#include "stored.h"

#include <rq/util/assert.h>
#include <rq/util/text.h>

const struct client_reply *stored_send(struct session *s, const struct client_request *r)
{
    const struct client_reply *reply = session_send(s, r);

    if (!reply || !r->has_exact_values || s->exporting || !client_lacks_exact_values(reply))
        return reply;
    const size_t len = strlen(r->path) - strlen(STORED_EXACT_FLAG);
    struct client_request older = *r;
    char *path = mem_must_strdup(r->path);
    ASSERT(strcmp(path + len, STORED_EXACT_FLAG) == 0);
    path[len] = '\0';
    older.path = path;
    reply = session_send(s, &older);
    mem_free(path);
    return reply;
}

/* Returns the first row of the result; NULL if there is none, or if the request has failed. */
static const struct json_value *first_row_fetch(struct session *s, const struct client_request *r)
{
    struct err_text ignored;

    if (client_send(s->client, r, &ignored))
        return NULL;
    const struct json_value *results = json_member(client_reply(s->client)->json, "results");
    return json_first(json_member(json_first(results), "values"));
}

bool stored_is_ignored(struct session *s)
{
    const struct client_request r = {.method = "POST",
                                     .path = "db/query?level=none" STORED_EXACT_FLAG,
                                     .body = slice_str("[\"SELECT x'41'\"]")};
    const struct json_value *blob = json_first(first_row_fetch(s, &r));

    return blob && blob->kind != JSON_VALUE_ARRAY;
}

void stored_generated_update(struct session *s)
{
    [[gnu::cleanup(buf_fini)]] struct buf body;
    char path[64];

    buf_init(&body, 1 << 16);
    buf_reset(&s->texts.generated, 1 << 16);
    if (!s->style.table)
        return;
    (void)snprintf(path, sizeof(path), "db/query?level=%s", s->level);
    (void)buf_append_str(&body, "[[\"SELECT name FROM pragma_table_xinfo(?) WHERE hidden > 1\",");
    print_json_string(&body, slice_str(s->style.table));
    (void)buf_append_str(&body, "]]");
    const struct client_request r = {.method = "POST", .path = path, .body = buf_slice(&body)};
    for (const struct json_value *row = first_row_fetch(s, &r); row && row->child;
         row = row->next) {
        (void)buf_append_slice(&s->texts.generated, row->child->text);
        (void)buf_append_byte(&s->texts.generated, '\0');
    }
}
