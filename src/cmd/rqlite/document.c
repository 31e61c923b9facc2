/* document.c — fetches and parses a JSON object. */
#include "document.h"

enum { ARENA_MAX = 1 << 28 };

void document_fini(struct document *d)
{
    arena_fini(&d->arena);
    buf_fini(&d->reply.body);
}

bool document_fetch(struct session *s, struct document *d, const char *path)
{
    const struct client_request r = {.method = "GET", .path = path};

    d->root = NULL;
    buf_init(&d->reply.body, 0);
    arena_init(&d->arena, ARENA_MAX);
    if (!session_fetch(s, &r, &d->reply))
        return false;
    d->root = json_value_parse(buf_slice(&d->reply.body), &d->arena);
    if (d->root && d->root->kind == JSON_VALUE_OBJECT)
        return true;
    session_error(s, "the response is not one of rqlite's: is %s a node?",
                  client_address(s->client));
    return false;
}
