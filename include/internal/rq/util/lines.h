/* lines.h — the lines of a text, which end with LF, CR LF or CR. Pure: any thread. */
#ifndef RQ_UTIL_LINES_H
#define RQ_UTIL_LINES_H

#include <rq/util/slice.h>

/* Removes the first line from *text, and returns it with its end. */
struct slice lines_take(struct slice *text);
/* Returns the number of line ends. A CR at the end of the text counts as one. */
uint64_t lines_count(struct slice text);

#endif
