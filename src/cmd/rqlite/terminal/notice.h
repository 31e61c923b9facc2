/* notice.h — prints messages that contain texts of a server or of a file. */
#ifndef RQ_SHELL_NOTICE_H
#define RQ_SHELL_NOTICE_H

#include <rq/util/err.h>
#include <stdio.h>

/* Like fprintf, but control characters are written as by print_escaped. */
void notice_print(FILE *f, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
