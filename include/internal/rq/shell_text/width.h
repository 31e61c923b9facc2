/* width.h — display columns of UTF-8 text on a terminal. Uses wcwidth(): call width_locale_init
 * first, otherwise only ASCII has a width. */
#ifndef RQ_SHELL_TEXT_WIDTH_H
#define RQ_SHELL_TEXT_WIDTH_H

#include <rq/util/slice.h>

/* Select a UTF-8 character type for the process: that of the environment, else C.UTF-8. */
void width_locale_init(void);

/* Remove the first character of text and return its code point; a byte that is no UTF-8 is returned
 * as U+FFFD. text->len >= 1. */
uint32_t width_next_char(struct slice *text);
/* Returns true for a character that a terminal obeys instead of showing it: C0, DEL, C1, and those
 * that change the direction of the following text. */
bool width_is_control(uint32_t c);
/* Columns of one character: 0 (combining), 1 or 2. Control characters: 0. */
size_t width_of_char(uint32_t c);
/* Columns of a text without line breaks. */
size_t width_of(struct slice text);

#endif
