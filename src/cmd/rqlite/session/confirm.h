/* confirm.h — asks before a destructive input, with .confirm on and a terminal. */
#ifndef RQ_SHELL_CONFIRM_H
#define RQ_SHELL_CONFIRM_H

#include "session.h"

/* Returns true if the input may run; otherwise prints a message. */
bool confirm_ask(struct session *s);
/* The same, also without .confirm. Standard input must be a terminal. */
bool confirm_ask_always(struct session *s);

#endif
