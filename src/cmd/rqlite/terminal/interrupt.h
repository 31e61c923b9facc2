/* interrupt.h — Ctrl-C cancels a request or discards a line, without ending the shell. */
#ifndef RQ_SHELL_INTERRUPT_H
#define RQ_SHELL_INTERRUPT_H

#include <stdatomic.h>

/* Handles SIGINT from now on. Blocking system calls return EINTR. */
void interrupt_install(void);
/* Treats SIGTERM and SIGHUP like SIGINT, for a command that must clean up. */
void interrupt_terminations(void);
/* For line editing: system calls also return EINTR when the window size changes. Ctrl-Z and Ctrl-\
 * are ignored, because they would leave the terminal without echo. */
void interrupt_edit(void);
/* Returns true if SIGINT was received since the last interrupt_clear. */
bool interrupt_pending(void);
void interrupt_clear(void);
const atomic_bool *interrupt_flag(void); /* the same, for functions that can be canceled */

#endif
