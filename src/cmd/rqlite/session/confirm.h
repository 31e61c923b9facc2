/* confirm.h — asks before a destructive input that was entered at the prompt. */
#ifndef RQ_SHELL_CONFIRM_H
#define RQ_SHELL_CONFIRM_H

#include "session.h"

/* Returns true if a destructive input needs a confirmation now. Only a typed one does: the
 * question would discard the rest of a paste. */
bool confirm_applies(const struct session *s);
/* Asks on the terminal, which standard input must be. Returns true if the input may run; otherwise
 * prints a message. */
bool confirm_ask(struct session *s);

#endif
