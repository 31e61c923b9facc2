/* highlight.h — colours an input line. */
#ifndef RQ_SHELL_TEXT_HIGHLIGHT_H
#define RQ_SHELL_TEXT_HIGHLIGHT_H

#include <rq/util/buf.h>

/* Append line with ANSI colours: keywords, strings, numbers, comments, parameters; a quote that is
 * not closed is red. The text itself is unchanged. */
void highlight_line(struct buf *out, struct slice line);

#endif
