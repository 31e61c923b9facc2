/* prompt.h — creates the prompt. In its format %h is the host, %d the chosen database, %l the read
 * consistency, %t is * in a transaction and ! after its failure, %n the number of collected
 * statements, %% is %. */
#ifndef RQ_SHELL_PROMPT_H
#define RQ_SHELL_PROMPT_H

#include "session.h"

enum { PROMPT_MAX = 300 };

/* Returns false for an unknown escape or a control character. */
bool prompt_is_valid(const char *format);
/* A longer prompt is truncated. more: "...> " in the same width, for a continuation line. */
void prompt_build(const struct session *s, bool more, char prompt[PROMPT_MAX]);

#endif
