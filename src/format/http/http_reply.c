/* http_reply.c — writes the heads of responses and requests. Errors are stored in the buffer. */
#include "http_int.h"

#include <rq/util/date.h>

const char *http_status_text(int status)
{
    static const struct {
        int status;
        const char *text;
    } table[] = {
        {100, "Continue"},
        {101, "Switching Protocols"},
        {200, "OK"},
        {201, "Created"},
        {202, "Accepted"},
        {204, "No Content"},
        {206, "Partial Content"},
        {301, "Moved Permanently"},
        {302, "Found"},
        {303, "See Other"},
        {304, "Not Modified"},
        {307, "Temporary Redirect"},
        {308, "Permanent Redirect"},
        {400, "Bad Request"},
        {401, "Unauthorized"},
        {403, "Forbidden"},
        {404, "Not Found"},
        {405, "Method Not Allowed"},
        {406, "Not Acceptable"},
        {408, "Request Timeout"},
        {409, "Conflict"},
        {410, "Gone"},
        {411, "Length Required"},
        {412, "Precondition Failed"},
        {413, "Request Entity Too Large"},
        {414, "Request URI Too Long"},
        {415, "Unsupported Media Type"},
        {417, "Expectation Failed"},
        {421, "Misdirected Request"},
        {422, "Unprocessable Entity"},
        {429, "Too Many Requests"},
        {431, "Request Header Fields Too Large"},
        {500, "Internal Server Error"},
        {501, "Not Implemented"},
        {502, "Bad Gateway"},
        {503, "Service Unavailable"},
        {504, "Gateway Timeout"},
        {505, "HTTP Version Not Supported"},
        {507, "Insufficient Storage"},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
        if (table[i].status == status)
            return table[i].text;
    return "Unknown";
}

void http_put_status(struct buf *out, int status)
{
    (void)buf_append_str(out, "HTTP/1.1 ");
    (void)buf_append_i64(out, status);
    (void)buf_append_byte(out, ' ');
    (void)buf_append_str(out, http_status_text(status));
    (void)buf_append_str(out, "\r\n");
}

/* Replaces control characters by spaces, because values may contain external data. */
static void put_line_safe(struct buf *out, struct slice text)
{
    uint8_t *p = buf_reserve(out, text.len);
    if (!p)
        return;
    size_t i = 0;
    for (; text.len - i >= 8 && http_word_is_printable(text.data + i); i += 8)
        memcpy(p + i, text.data + i, 8);
    for (; i < text.len; i++)
        p[i] = http_is_control(text.data[i]) ? ' ' : text.data[i];
    buf_commit(out, text.len);
}

void http_put_header(struct buf *out, const char *name, struct slice value)
{
    (void)buf_append_str(out, name);
    (void)buf_append_str(out, ": ");
    put_line_safe(out, value);
    (void)buf_append_str(out, "\r\n");
}

void http_put_header_u64(struct buf *out, const char *name, uint64_t value)
{
    (void)buf_append_str(out, name);
    (void)buf_append_str(out, ": ");
    (void)buf_append_u64(out, value);
    (void)buf_append_str(out, "\r\n");
}

void http_put_end(struct buf *out)
{
    (void)buf_append_str(out, "\r\n");
}

void http_put_request(struct buf *out, const char *method, struct slice target, const char *host)
{
    (void)buf_append_str(out, method);
    (void)buf_append_byte(out, ' ');
    for (size_t i = 0; i < target.len; i++) {
        uint8_t c = target.data[i];
        if (c == ' ' || c == '\t' || http_is_control(c))
            (void)buf_printf(out, "%%%02X", c);
        else
            (void)buf_append_byte(out, c);
    }
    (void)buf_append_str(out, " HTTP/1.1\r\n");
    http_put_header(out, "Host", slice_str(host));
}

/* ---- Date ------------------------------------------------------------------------------------ */

void http_put_date(struct buf *out, int64_t wall_ns)
{
    static const char week_days[] = "ThuFriSatSunMonTueWed"; /* 1970-01-01 was a Thursday */
    static const char months[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
    int64_t day_seconds = 86400;
    int64_t seconds = wall_ns / 1000000000 - (wall_ns % 1000000000 < 0);
    int64_t days = seconds / day_seconds - (seconds % day_seconds < 0);
    const struct date c = date_of_seconds(seconds);
    size_t week_day = (size_t)(((days % 7) + 7) % 7);

    (void)buf_printf(out, "Date: %.3s, %02u %.3s %04u %02u:%02u:%02u GMT\r\n",
                     week_days + 3 * week_day, c.day, months + (size_t)3 * (c.month - 1),
                     (unsigned)c.year, c.hour, c.minute, c.second);
}
