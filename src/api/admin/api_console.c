/* api_console.c — sends the web console: / and /console/
 * (reference/console.md, "Endpoints of the page"), and /openapi.yaml.
 *
 * The page requires the permission "ui", as in rqlite. The password dialog of the browser is not
 * used, because a browser would then add the password to requests that other web sites cause.
 * Therefore:
 *   - a browser without the permission gets the page with status 401 and without a challenge; the
 *     page shows a form;
 *   - the scripts and styles of the page are equal for all users and require no permission. */
#include "api_int.h"

#include <rq/console.h>
#include <rq/util/text.h>

#include <stdio.h>

static const char page_path[] = "/console/";

#define HEADERS_OF_ALL                                                                             \
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "           \
    "connect-src 'self'; img-src 'self' blob:; base-uri 'none'; form-action 'none'; "              \
    "frame-ancestors 'none'; require-trusted-types-for 'script'\r\n"                               \
    "Referrer-Policy: no-referrer\r\n"                                                             \
    "Vary: Accept, Accept-Encoding\r\n"

static void file_reply(struct api_request *r, const struct console_file *file, int status)
{
    bool gzip = text_contains(http_header_value(r->message, "Accept-Encoding"), "gzip");
    bool known =
        status == 200 && text_contains(http_header_value(r->message, "If-None-Match"), file->etag);
    const bool name_has_hash = slice_begins_with(r->path, API_CONSOLE_STATIC);
    const struct slice body = gzip ? file->gzip : file->plain;
    char headers[1024];
    int len =
        snprintf(headers, sizeof(headers), HEADERS_OF_ALL "ETag: %s\r\nCache-Control: %s\r\n%s",
                 file->etag, name_has_hash ? "max-age=31536000, immutable" : "no-cache",
                 gzip ? "Content-Encoding: gzip\r\n" : "");
    ASSERT(len > 0);
    ASSERT((size_t)len < sizeof(headers));
    const struct api_reply reply = {.status = known ? 304 : status,
                                    .failure = wire_refusal(status == 401 ? ERR_DENIED : 0),
                                    .content_type = file->type,
                                    .no_sniff = true,
                                    .no_challenge = status == 401,
                                    .headers = slice_of(headers, (size_t)len),
                                    .parts = {body}};
    const bool has_body = !known && r->message->method != HTTP_METHOD_HEAD;
    /* The connection keeps a copy until the client reads it, and anyone may request these files. */
    if (!has_body || mem_account_admits(api_conn_account(r->conn, NODE_MEMORY_EXECUTION), body.len))
        api_reply(r, &reply);
    else
        api_refuse(r, ERR_FULL,
                   "too many responses are waiting for their clients; try again later");
}

void api_openapi(struct api_request *r)
{
    file_reply(r, &console_openapi, 200);
}

void api_root(struct api_request *r)
{
    api_reply_location(r, 302, slice_str(page_path));
}

void api_console_slash(struct api_request *r)
{
    api_reply_location(r, 301, slice_str(page_path));
}

void api_console(struct api_request *r)
{
    struct slice name = r->path;
    if (slice_equal_str(r->path, "/console/index.html")) {
        api_reply_location(r, 301, slice_str("./"));
        return;
    }
    const struct console_file *file = text_take(&name, page_path) ? console_find(name) : NULL;
    if (file)
        file_reply(r, file, 200);
    else
        api_refuse(r, ERR_NOT_FOUND, "404 page not found");
}

bool api_console_sign_in(struct api_request *r)
{
    if (!slice_equal_str(r->path, page_path) ||
        !text_contains(http_header_value(r->message, "Accept"), "text/html"))
        return false;
    file_reply(r, console_find(slice_str("")), 401);
    return true;
}
