/* api_origin.c — refuses requests from web pages of other sites (http-api.md §1.2). Called by
 * api_route.c for every request.
 *
 * CORS only keeps a page from reading a response. A browser still sends a POST of a form, and opens
 * a WebSocket, so without this check any page could use a node that the browser can reach. */
#include "api_int.h"

#include <rq/util/text.h>

/* Returns true if the origin is a scheme followed by this host and port. */
static bool origin_is_of(struct slice origin, struct slice host)
{
    (void)text_cut(&origin, ':');
    return text_take(&origin, "//") && host.len > 0 && slice_equal(origin, host);
}

/* A proxy may have replaced Host. A page of another site cannot set the other two headers: the
 * browser sets Sec-Fetch-Site itself, and no preflight response allows that of the console. */
static bool is_own_page(const struct http_message *m, struct slice origin)
{
    return origin_is_of(origin, http_header_value(m, "Host")) ||
           slice_equal_str(http_header_value(m, "Sec-Fetch-Site"), "same-origin") ||
           http_header_find(m, "X-Rqlite-Console") != NULL;
}

bool api_origin_refuses(struct api_request *r)
{
    const struct slice origin = http_header_value(r->message, "Origin");
    const char *allowed = r->conn->api->allow_origin;

    if (origin.len == 0 || is_own_page(r->message, origin))
        return false;
    if (allowed && (strcmp(allowed, "*") == 0 || slice_equal_str(origin, allowed)))
        return false;
    /* A browser loads the scripts of the console with an Origin, but without the console's header. */
    if (slice_begins_with(r->path, API_CONSOLE_STATIC))
        return false;
    /* Not 401: no credentials can make up for the origin. */
    api_reply_error(r, 403, wire_refusal(ERR_DENIED),
                    "this origin is not allowed: see -http-allow-origin");
    return true;
}
