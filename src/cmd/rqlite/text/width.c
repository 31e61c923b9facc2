/* width.c — decodes UTF-8 and computes the display width. */
#define _XOPEN_SOURCE 700
#include <langinfo.h>
#include <locale.h>
#include <rq/shell_text/width.h>
#include <wchar.h>

enum { REPLACEMENT = 0xfffd };

void width_locale_init(void)
{
    if (setlocale(LC_CTYPE, "") && strcmp(nl_langinfo(CODESET), "UTF-8") == 0)
        return;
    if (!setlocale(LC_CTYPE, "C.UTF-8"))
        (void)setlocale(LC_CTYPE, "en_US.UTF-8");
}

/* Returns the length of the sequence for its first byte; 0 if the byte is invalid there. */
static size_t sequence_len(uint8_t lead)
{
    if (lead < 0x80)
        return 1;
    if (lead >= 0xc2 && lead < 0xe0)
        return 2;
    if (lead >= 0xe0 && lead < 0xf0)
        return 3;
    return lead >= 0xf0 && lead < 0xf5 ? 4 : 0;
}

uint32_t width_next_char(struct slice *text)
{
    static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
    const uint8_t *p = text->data;
    size_t len = sequence_len(p[0]);
    uint32_t c = len > 1 ? p[0] & (0x7fU >> len) : p[0];
    bool good = len > 0 && len <= text->len;

    for (size_t i = 1; good && i < len; i++) {
        good = (p[i] & 0xc0) == 0x80;
        c = c << 6 | (p[i] & 0x3f);
    }
    if (len > 1 && good)
        good = c >= smallest[len] && c <= 0x10ffff && (c < 0xd800 || c > 0xdfff);
    *text = slice_of(p + (good ? len : 1), text->len - (good ? len : 1));
    return good ? c : REPLACEMENT;
}

bool width_is_utf8(struct slice text)
{
    while (text.len > 0) {
        size_t before = text.len;
        if (text.data[0] < 0x80)
            text = slice_of(text.data + 1, text.len - 1);
        else if (width_next_char(&text) == REPLACEMENT && before - text.len == 1)
            return false;
    }
    return true;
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
