/* http_int.h — private parts of the incremental parser: line validation, head, body. http_parse.c
 * combines them. */
#ifndef RQ_HTTP_INT_H
#define RQ_HTTP_INT_H

#include <rq/http.h>
#include <rq/util/hex.h>

/* ---- http_chars.c ---------------------------------------------------------------------------- */

/* Refused in all lines; HTAB is allowed. */
static inline bool http_is_control(uint8_t c)
{
    return (c < 0x20 && c != '\t') || c == 0x7f;
}

/* Returns true if eight bytes are all printable ASCII, 0x20 to 0x7e. */
static inline bool http_word_is_printable(const uint8_t *bytes)
{
    uint64_t ones = UINT64_C(0x0101010101010101), w;

    memcpy(&w, bytes, sizeof(w));
    return ((w | (w - ones * 0x20) | (w + ones)) & ones * 0x80) == 0;
}

/* tchar, RFC 9110 §5.6.2 */
static inline bool http_is_token_char(uint8_t c)
{
    if ((uint8_t)((c | 0x20) - 'a') < 26 || (c >= '0' && c <= '9') || c == '-')
        return true;
    return c != 0 && c < 0x80 && strchr("!#$%&'*+-.^_`|~", c) != NULL;
}

struct slice http_trim(struct slice s); /* removes SP and HTAB at both ends */

/* Fills *r and returns false. */
static inline bool http_refuse(struct http_refusal *r, int status, const char *text)
{
    r->status = status;
    r->text = text;
    return false;
}

/* ---- http_head.c ----------------------------------------------------------------------------- */

enum http_line_state {
    HTTP_LINE_LEADING, /* empty lines before a message are skipped */
    HTTP_LINE_LEADING_CR,
    HTTP_LINE_FIRST, /* inside the request or status line */
    HTTP_LINE_FIRST_CR,
    HTTP_LINE_START,    /* first byte of a header line */
    HTTP_LINE_START_CR, /* CR of the empty line */
    HTTP_LINE_INSIDE,
    HTTP_LINE_INSIDE_CR,
    HTTP_LINE_DONE /* the head is complete */
};
/* Returns the next state. If the byte is invalid, *error is the reason. */
enum http_line_state http_line_step(enum http_line_state state, uint8_t c, const char **error_text);

enum http_body_kind { HTTP_BODY_NONE, HTTP_BODY_LENGTH, HTTP_BODY_CHUNKED, HTTP_BODY_UNTIL_EOF };
struct http_framing {
    enum http_body_kind kind;
    uint64_t length; /* HTTP_BODY_LENGTH */
};
/* Parse a complete head with valid lines. Fills *m except the body. Returns false with *refusal if
 * it is invalid. */
bool http_head_parse(enum http_side side, struct slice head, struct http_message *m,
                     struct http_framing *framing, struct http_refusal *refusal);

/* ---- http_body.c ----------------------------------------------------------------------------- */

struct http_body {
    enum http_body_kind kind;
    int state;
    uint64_t left; /* remaining bytes of this body or chunk */
    uint32_t size_digits;
    uint32_t extension_bytes; /* total of all chunks */
    size_t trailer_bytes;
    enum http_line_state trailer_line;
    struct http_parser_limits limits;
};
/* Returns false if the body is larger than the limit. */
bool http_body_begin(struct http_body *b, const struct http_framing *framing,
                     const struct http_parser_limits *limits, struct http_refusal *refusal);
bool http_body_done(const struct http_body *b);
/* Process bytes and append the decoded body to out; *used: processed bytes. Returns false if the
 * body is refused. */
bool http_body_feed(struct http_body *b, struct slice bytes, struct buf *out, size_t *used,
                    struct http_refusal *refusal);

#endif
