/* console_int — the table that tools/console writes when the program is built (console_files.c). */
#ifndef RQ_CONSOLE_INT_H
#define RQ_CONSOLE_INT_H

#include <rq/console.h>

extern const struct console_file console_files[];
extern const size_t console_file_count;

#endif
