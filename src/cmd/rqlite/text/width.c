/* width.c — decodes UTF-8 and computes the display width. */
#define _XOPEN_SOURCE 700
#include <langinfo.h>
#include <locale.h>
#include <rq/shell_text/width.h>
#include <rq/util/utf8.h>
#include <wchar.h>

enum { REPLACEMENT = 0xfffd };

void width_locale_init(void)
{
    if (setlocale(LC_CTYPE, "") && strcmp(nl_langinfo(CODESET), "UTF-8") == 0)
        return;
    if (!setlocale(LC_CTYPE, "C.UTF-8"))
        (void)setlocale(LC_CTYPE, "en_US.UTF-8");
}

uint32_t width_next_char(struct slice *text)
{
    const uint8_t *p = text->data;
    size_t len = utf8_len(p, text->len);
    uint32_t c = p[0];

    if (len == 0) { /* an invalid byte */
        c = REPLACEMENT;
        len = 1;
    } else if (len > 1) {
        c &= 0x7fU >> len;
        for (size_t i = 1; i < len; i++)
            c = c << 6 | (p[i] & 0x3f);
    }
    *text = slice_of(p + len, text->len - len);
    return c;
}

bool width_is_control(uint32_t c)
{
    return c < 0x20 || (c >= 0x7f && c < 0xa0) || (c >= 0x2028 && c <= 0x202e) ||
           (c >= 0x2066 && c <= 0x2069);
}

size_t width_of_char(uint32_t c)
{
    if (c < 0x7f)
        return c >= 0x20;
    int columns = wcwidth((wchar_t)c);
    return columns > 0 ? (size_t)columns : 0;
}

size_t width_of(struct slice text)
{
    size_t columns = 0;
    while (text.len > 0)
        columns += width_of_char(width_next_char(&text));
    return columns;
}
