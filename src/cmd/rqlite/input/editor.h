/* editor.h — line editing on a terminal with libedit: keys, history, completion, colours
 * (docs/reference/shell.md). */
#ifndef RQ_SHELL_EDITOR_H
#define RQ_SHELL_EDITOR_H

#include "input.h"

#include <rq/util/buf.h>

struct editor;

/* Returns NULL if the terminal cannot be used. past and names are borrowed until
 * editor_destroy. */
struct editor *editor_create(struct past *past, bool color, struct complete *names);
void editor_destroy(struct editor *e); /* e may be NULL */

/* Prints the prompt and reads a line. *line is valid until the next call; its line end is
 * removed. */
enum input_event editor_next(struct editor *e, const char *prompt, struct slice *line);

#endif
