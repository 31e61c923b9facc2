/* http_failure.c — a node states the result of a failed request in the body. Only a status is available
 * if a proxy responds, or if the node's HTTP server refuses the request before its endpoint runs. */
#include "http_failure.h"

#include <rq/util/text.h>

enum { TEXT_BYTES_MAX = 300 };

/* Never returns WIRE_PAGES_NO_DATABASE: any server can respond with 404, and a mount deletes its
 * copy of a database that does not exist. Never returns WIRE_PAGES_CONFLICT either, which
 * guarantees that no attempt of a COMMIT has succeeded. */
static enum wire_pages_result result_of_status(int status)
{
    switch (status) {
    case CLIENT_PAGES_NOT_SENT:
    case 421: /* a node of another cluster has executed nothing */
        return WIRE_PAGES_NOT_SENT;
    case CLIENT_PAGES_NO_RESPONSE:
        return WIRE_PAGES_NO_RESPONSE;
    case 400:
        return WIRE_PAGES_INVALID;
    case 401:
    case 403:
        return WIRE_PAGES_DENIED;
    case 408:
    case 429:
        return WIRE_PAGES_UNAVAILABLE;
    case 412:
        return WIRE_PAGES_FENCED;
    case 413:
    case 507:
        return WIRE_PAGES_NO_SPACE;
    case 423:
        return WIRE_PAGES_WRITER_BUSY;
    default:
        return status >= 200 && status < 500 ? WIRE_PAGES_WRONG_SERVER : WIRE_PAGES_UNAVAILABLE;
    }
}

/* Copies the start of the server's own text, without a final newline. */
static void server_text_copy(struct err_text *why, struct slice text)
{
    if (text.len > TEXT_BYTES_MAX)
        text.len = TEXT_BYTES_MAX;
    text = slice_trim(text);
    if (text.len > 0 && text.data[text.len - 1] == '\n')
        text.len--;
    (void)err_set(why, 0, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
}

enum wire_pages_result http_failure_classify(int status, struct slice body, struct err_text *why)
{
    enum wire_pages_result result;
    struct slice text = body;

    if (status < 400 || !wire_pages_failure_get(body, &result, &text))
        result = result_of_status(status);

    if (result == WIRE_PAGES_DENIED)
        (void)err_set(why, 0,
                      "wrong user or password, or a missing permission: reads need `pages` and "
                      "`query`, writes also `execute`");
    else if (status == 413)
        (void)err_set(
            why, 0,
            "the commit is too large: raise the limit for request bodies in the proxy or the node");
    else if (status / 100 == 3)
        (void)err_set(why, 0, "the server redirects (status %d): check the URL and its scheme",
                      status);
    else if (result == WIRE_PAGES_WRONG_SERVER)
        (void)err_set(why, 0, "the server is no rqlited that supports librqlite (status %d)",
                      status);
    else
        server_text_copy(why, text);
    return result;
}
