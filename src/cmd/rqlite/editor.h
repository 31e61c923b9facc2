/* editor.h — line editing on a terminal with libedit: keys, history, completion, colours
 * (docs/spec/shell-and-tools.md §1.9). */
#ifndef RQ_SHELL_EDITOR_H
#define RQ_SHELL_EDITOR_H

#include "history.h"

#include <rq/util/buf.h>

/* Finds candidates for the end of text (the line up to the cursor).
 *    out      receives the candidates, each terminated by NUL
 *    returns  number of bytes at the end of text that a candidate replaces */
typedef size_t editor_complete_fn(void *context, struct slice text, struct buf *out);

struct editor;

/* Returns NULL if the terminal cannot be used. past and context are borrowed until
 * editor_destroy. */
struct editor *editor_create(struct past *past, bool color, editor_complete_fn *complete,
                             void *context);
void editor_destroy(struct editor *e); /* e may be NULL */

enum editor_event { EDITOR_LINE, EDITOR_END, EDITOR_INTERRUPTED };
/* Prints the prompt and reads a line. *line is valid until the next call; its line end is
 * removed. */
enum editor_event editor_next(struct editor *e, const char *prompt, struct slice *line);

#endif
