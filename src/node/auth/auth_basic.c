/* auth_basic.c — parses the Authorization header: "Basic ", then base64 of user:password (RFC
 * 7617); or "Bearer ", then a token of the credentials file or user:password in plain text
 * (RFC 6750). */
#include "auth_int.h"

static int digit_of(uint8_t c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    return c == '+' ? 62 : c == '/' ? 63 : -1;
}

/* Decodes padded base64 (RFC 4648 §4) without other characters. Returns false if it is invalid or
 * longer than cap. */
static bool base64_decode(struct slice in, char *dst, size_t cap, size_t *len)
{
    *len = 0;
    if (in.len == 0 || in.len % 4 != 0)
        return false;
    size_t pad = in.data[in.len - 1] != '=' ? 0 : in.data[in.len - 2] != '=' ? 1 : 2;
    size_t count = in.len - pad;
    if (in.len / 4 * 3 - pad > cap)
        return false;
    uint32_t bits = 0;
    for (size_t i = 0; i < count; i++) {
        int digit = digit_of(in.data[i]);
        if (digit < 0)
            return false;
        bits = (bits << 6) | (uint32_t)digit;
        if (i % 4 > 0) /* each digit except the first of four completes a byte */
            dst[(*len)++] = (char)(bits >> (6 - 2 * (i % 4)));
    }
    return true;
}

/* scheme: in lower case, with a trailing space. */
static bool scheme_is(struct slice value, const char *scheme)
{
    size_t len = strlen(scheme);
    if (value.len < len)
        return false;
    for (size_t i = 0; i < len; i++) {
        uint8_t c = value.data[i];
        if ((c >= 'A' && c <= 'Z' ? c + ('a' - 'A') : c) != scheme[i])
            return false;
    }
    return true;
}

void auth_basic_parse(struct slice value, struct auth_basic *out)
{
    size_t len = 0;
    out->user = out->password = slice_of(NULL, 0);
    if (scheme_is(value, "bearer ") && value.len - 7 <= sizeof(out->text)) {
        len = value.len - 7;
        memcpy(out->text, value.data + 7, len);
    } else if (!scheme_is(value, "basic ") ||
               !base64_decode(slice_of(value.data + 6, value.len - 6), out->text, sizeof(out->text),
                              &len)) {
        return;
    }
    if (memchr(out->text, 0, len))
        return;
    const char *colon = memchr(out->text, ':', len);
    if (!colon && scheme_is(value, "bearer ") && len >= AUTH_TOKEN_MIN &&
        len <= AUTH_PASSWORD_MAX) {
        out->user = slice_str(AUTH_TOKEN_USER);
        out->password = slice_of(out->text, len);
    }
    if (!colon)
        return;
    size_t user_len = (size_t)(colon - out->text);
    size_t password_len = len - user_len - 1;
    if (user_len > AUTH_USER_MAX || password_len > AUTH_PASSWORD_MAX)
        return;
    out->user = slice_of(out->text, user_len);
    out->password = slice_of(colon + 1, password_len);
}
