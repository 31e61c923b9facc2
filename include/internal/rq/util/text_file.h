/* text_file.h — the content of a small text file that an operator has saved with an editor:
 * configuration, keys and passwords. Pure: any thread. */
#ifndef RQ_UTIL_TEXT_FILE_H
#define RQ_UTIL_TEXT_FILE_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

#define TEXT_FILE_MARK "\xef\xbb\xbf"

/* Removes the byte order mark of UTF-8 from *content, if it has one. Returns 0; or ERR_INVALID with
 * `why`, which may be NULL, if the file is in UTF-16 or has a NUL byte for another reason. */
int text_file_begin(struct slice *content, struct err_text *why) MUST_USE;

#endif
