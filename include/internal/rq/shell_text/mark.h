/* mark.h — shows the place of an error in a statement. Pure. */
#ifndef RQ_SHELL_TEXT_MARK_H
#define RQ_SHELL_TEXT_MARK_H

#include <rq/util/buf.h>

struct sqlite3;

/* Appends the line of sql that has the error, and below it a line with a caret. The server does not
 * report the place, so nothing is appended unless the local parser has the same error, or the error
 * names something that occurs exactly once.
 *   parser   an empty in-memory database, used to parse only; may be NULL
 *   error    a text of sqlite3_errmsg; not that of parser
 *   columns  of the screen; a longer line is cut */
void mark_error(struct buf *out, struct sqlite3 *parser, struct slice sql, struct slice error,
                size_t columns);

#endif
