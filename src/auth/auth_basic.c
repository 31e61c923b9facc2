/* auth_basic.c — parses the Authorization header: "Basic ", then base64 of user:password (RFC
 * 7617); or "Bearer ", then a token of the credentials file or user:password in plain text
 * (RFC 6750). */
#include "auth_int.h"

#include <rq/util/base64.h>

/* scheme: with a trailing space. */
static bool scheme_is(struct slice value, const char *scheme)
{
    return value.len >= strlen(scheme) &&
           slice_equal_str_nocase(slice_of(value.data, strlen(scheme)), scheme);
}

/* Splits the first len bytes of out->text at their first colon. */
static void pair_split(struct auth_basic *out, size_t len)
{
    const char *colon = memchr(out->text, ':', len);
    ASSERT(len <= sizeof(out->text));
    if (!colon || memchr(out->text, 0, len))
        return;
    size_t user_len = (size_t)(colon - out->text);
    size_t password_len = len - user_len - 1;
    if (user_len > AUTH_USER_MAX || password_len > AUTH_PASSWORD_MAX)
        return;
    out->user = slice_of(out->text, user_len);
    out->password = slice_of(colon + 1, password_len);
}

void auth_bearer_parse(struct slice token, struct auth_basic *out)
{
    out->user = out->password = slice_of(NULL, 0);
    if (token.len == 0 || token.len > sizeof(out->text) || memchr(token.data, 0, token.len))
        return;
    memcpy(out->text, token.data, token.len);
    if (memchr(token.data, ':', token.len)) {
        pair_split(out, token.len);
    } else if (token.len >= AUTH_TOKEN_MIN) {
        out->user = slice_str(AUTH_TOKEN_USER);
        out->password = slice_of(out->text, token.len);
    }
}

void auth_basic_parse(struct slice value, struct auth_basic *out)
{
    size_t len = 0;
    out->user = out->password = slice_of(NULL, 0);
    if (scheme_is(value, "bearer "))
        auth_bearer_parse(slice_of(value.data + 7, value.len - 7), out);
    else if (scheme_is(value, "basic ") && (value.len - 6) % 4 == 0 /* the padding is required */ &&
             base64_decode(slice_of(value.data + 6, value.len - 6), (uint8_t *)out->text,
                           sizeof(out->text), &len))
        pair_split(out, len);
}
