/* text_file.c — removes what editors add to a text: the byte order mark and the ends of lines. */
#include <rq/util/text_file.h>

#include <rq/util/text.h>

int text_file_begin(struct slice *content, struct err_text *why)
{
    if (content->len > 0 && memchr(content->data, '\0', content->len))
        return err_set(why, ERR_INVALID,
                       "the file has NUL bytes, as text in UTF-16 does: save it as UTF-8");
    (void)text_take(content, "\xef\xbb\xbf");
    return 0;
}

struct slice text_file_line(struct slice *rest)
{
    struct slice line = text_cut(rest, '\n');

    if (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    return line;
}
