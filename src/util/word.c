/* word.c — quotes a word of a command. */
#include <rq/util/word.h>

static bool is_plain(struct slice word)
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789,.:/_-";

    for (size_t i = 0; i < word.len; i++)
        if (!memchr(plain, word.data[i], sizeof(plain) - 1))
            return false;
    return word.len > 0;
}

void word_put(struct buf *out, struct slice word)
{
    if (is_plain(word)) {
        (void)buf_append_slice(out, word);
        return;
    }
    (void)buf_append_byte(out, '\'');
    for (size_t i = 0; i < word.len; i++) {
        if (word.data[i] == '\'') /* a backslash has no meaning in a dot-command */
            (void)buf_append_str(out, "'\"'\"'");
        else
            (void)buf_append_byte(out, word.data[i]);
    }
    (void)buf_append_byte(out, '\'');
}
