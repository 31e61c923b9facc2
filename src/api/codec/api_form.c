/* api_form.c — detects request bodies in a form that the endpoints do not accept: web forms (`curl
 * -F`, `curl -d`). The error texts explain what is expected. Called by api_db.c,
 * api_load.c and api_queue_request.c. No side effects. */
#include "api_int.h"

#define SEND_FILE "; send the file itself, as curl --data-binary @FILE does"

static bool type_begins(const struct http_message *m, const char *type)
{
    return slice_begins_with(http_header_value(m, "Content-Type"), type);
}

/* The body of a multipart form begins with its boundary (RFC 2046 §5.1.1). */
static bool is_multipart(const struct http_message *m)
{
    return type_begins(m, "multipart/form-data") && slice_begins_with(m->body, "--");
}

/* Detects "name=" at the start, as in q=SELECT+1. No JSON text starts with letters followed by
 * "=". */
static bool is_urlencoded(const struct http_message *m)
{
    enum { NAME_BYTES_MAX = 256 };
    size_t at = 0;
    while (at < m->body.len && at < NAME_BYTES_MAX &&
           ((m->body.data[at] | 0x20) >= 'a' && (m->body.data[at] | 0x20) <= 'z'))
        at++;
    return type_begins(m, "application/x-www-form-urlencoded") && at > 0 && at < m->body.len &&
           m->body.data[at] == '=';
}

const char *api_form_not_statements(const struct http_message *m)
{
    if (is_multipart(m) || is_urlencoded(m))
        return "invalid JSON body: this is a web form; expected a JSON array of statements, such "
               "as "
               "[\"SELECT 1\"]";
    return NULL;
}

/* Detects an SQLite file without its NUL bytes, which clients remove if they send the file as text.
 * A valid header has "SQLite format 3", a NUL, and the page size, a power of two with one byte that
 * is not zero (https://sqlite.org/fileformat.html#the_database_header). */
static bool lacks_nul_bytes(const struct http_message *m)
{
    static const char magic[] = "SQLite format 3";
    size_t at = sizeof(magic) - 1;
    if (m->body.len <= at || !slice_begins_with(m->body, magic))
        return false;
    unsigned next = m->body.data[at];
    return next != 0 && (next & (next - 1)) == 0;
}

const char *api_form_not_database(const struct http_message *m)
{
    if (is_multipart(m))
        return "the body is a web form (multipart/form-data)" SEND_FILE;
    if (lacks_nul_bytes(m))
        return "the SQLite file lost bytes in transit, as with curl -d" SEND_FILE;
    return NULL;
}
