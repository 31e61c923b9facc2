/* api_origin.c — refuses requests from web pages of other sites
 * (reference/http-api.md, "Other sites and host names"). Called by api_route.c for every request.
 *
 * CORS only keeps a page from reading a response. A browser still sends a POST of a form, and opens
 * a WebSocket, so without this check any page could use a node that the browser can reach. A site
 * that points its own name at the node passes that check, so the name in Host is checked too. */
#include "api_int.h"

#include <rq/http/host.h>
#include <rq/util/text.h>

/* ---- Host ------------------------------------------------------------------------------------ */

static bool is_configured_host(const struct api *a, struct slice name)
{
    const char *const addresses[] = {a->bind_addr, a->adv_addr, a->raft_addr};

    for (size_t i = 0; i < sizeof(addresses) / sizeof(addresses[0]); i++)
        if (slice_equal_nocase(name, http_host_name(slice_str(addresses[i]))))
            return true;
    for (struct slice rest = slice_str(a->allowed.hosts); rest.len > 0;) {
        const struct slice allowed = http_host_name(slice_trim(text_cut(&rest, ',')));
        if (slice_equal_str(allowed, "*") || slice_equal_nocase(name, allowed))
            return true;
    }
    return a->databases.domain && http_host_is_in(name, slice_str(a->databases.domain));
}

static bool is_foreign_host(const struct api_request *r)
{
    const struct api *a = r->conn->api;

    if (!a->allowed.hosts)
        return false;
    const struct slice name = http_host_name(http_header_value(r->message, "Host"));
    if (http_host_is_fixed(name) || is_configured_host(a, name))
        return false;
    /* A request that a member has relayed has no address, and was checked there. */
    if (!http_host_is_loopback(env_stream_peer(r->conn->stream)))
        return false;
    /* A page has no credentials, so it gains nothing if every database demands some. */
    return auth_queue_allows_now(a->auth_queue, &(struct auth_request){.perms = AUTH_LIST});
}

/* ---- Origin ---------------------------------------------------------------------------------- */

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

static bool is_foreign_origin(const struct api_request *r)
{
    const struct slice origin = http_header_value(r->message, "Origin");
    const char *allowed = r->conn->api->allowed.origin;

    if (origin.len == 0 || is_own_page(r->message, origin))
        return false;
    if (allowed && (strcmp(allowed, "*") == 0 || slice_equal_str(origin, allowed)))
        return false;
    /* A browser loads the scripts of the console with an Origin, but without the console's header. */
    return !slice_begins_with(r->path, API_CONSOLE_STATIC);
}

bool api_origin_refuses(struct api_request *r)
{
    const char *refusal = NULL;

    if (is_foreign_host(r))
        refusal =
            "this host name is not allowed: use localhost, or start the node with the name in "
            "-http-allow-host";
    else if (is_foreign_origin(r))
        refusal = "this origin is not allowed: see -http-allow-origin";
    if (refusal) /* not 401: no credentials can make up for it */
        api_reply_error(r, 403, wire_refusal(ERR_DENIED), refusal);
    return refusal != NULL;
}
