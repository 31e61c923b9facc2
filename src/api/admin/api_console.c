/* api_console.c — sends the web console: / and /console/ (http-api.md §15.6).
 *
 * The page requires the permission "ui", as in rqlite. The password dialog of the browser is not
 * used, because a browser would then add the password to requests that other web sites cause.
 * Therefore:
 *   - a browser without the permission gets the page with status 401 and without a challenge; the
 *     page shows a form;
 *   - the scripts and styles of the page are equal for all users and require no permission. */
#include "api_int.h"

#include <rq/console.h>

#include <stdio.h>

static const char page_path[] = "/console/";

#define HEADERS_OF_ALL                                                                             \
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "           \
    "connect-src 'self'; img-src 'self' blob:; base-uri 'none'; form-action 'none'; "              \
    "frame-ancestors 'none'; require-trusted-types-for 'script'\r\n"                               \
    "Referrer-Policy: no-referrer\r\n"                                                             \
    "Vary: Accept, Accept-Encoding\r\n"

static bool header_has(const struct api_request *r, const char *name, const char *value)
{
    const struct http_header *h = http_header_find(r->message, name);
    size_t len = strlen(value);
    for (size_t i = 0; h && i + len <= h->value.len; i++)
        if (memcmp(h->value.data + i, value, len) == 0)
            return true;
    return false;
}

static void file_reply(struct api_request *r, const struct console_file *file, int status)
{
    bool gzip = header_has(r, "Accept-Encoding", "gzip");
    bool known = status == 200 && header_has(r, "If-None-Match", file->etag);
    char headers[1024];
    int len =
        snprintf(headers, sizeof(headers), HEADERS_OF_ALL "ETag: %s\r\nCache-Control: %s\r\n%s",
                 file->etag, file->name[0] != '\0' ? "max-age=31536000, immutable" : "no-cache",
                 gzip ? "Content-Encoding: gzip\r\n" : "");
    ASSERT(len > 0 && (size_t)len < sizeof(headers));
    const struct api_reply reply = {.status = known ? 304 : status,
                                    .content_type = file->type,
                                    .no_sniff = true,
                                    .no_challenge = status == 401,
                                    .headers = slice_of(headers, (size_t)len),
                                    .parts = {gzip ? file->gzip : file->plain}};
    api_reply(r, &reply);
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
    size_t start = strlen(page_path);
    const struct console_file *file = NULL;
    if (slice_equal_str(r->path, "/console/index.html")) {
        api_reply_location(r, 301, slice_str("./"));
        return;
    }
    if (r->path.len >= start && memcmp(r->path.data, page_path, start) == 0)
        file = console_find(slice_of(r->path.data + start, r->path.len - start));
    if (file)
        file_reply(r, file, 200);
    else
        api_reply_text(r, 404, "404 page not found");
}

bool api_console_sign_in(struct api_request *r)
{
    if (!slice_equal_str(r->path, page_path) || !header_has(r, "Accept", "text/html"))
        return false;
    file_reply(r, console_find(slice_str("")), 401);
    return true;
}
