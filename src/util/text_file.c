/* text_file.c — removes the byte order mark that some editors put before a text. */
#include <rq/util/text_file.h>

#include <rq/util/text.h>

int text_file_begin(struct slice *content, struct err_text *why)
{
    if (content->len > 0 && memchr(content->data, '\0', content->len))
        return err_set(why, ERR_INVALID,
                       "the file has NUL bytes, as text in UTF-16 does: save it as UTF-8");
    (void)text_take(content, TEXT_FILE_MARK);
    return 0;
}
