/* terminal.h — properties of the terminal at standard output. */
#ifndef RQ_SHELL_TERMINAL_H
#define RQ_SHELL_TERMINAL_H

#include <stddef.h>

/* Returns true if the terminal can move its cursor, according to the variable TERM. */
bool terminal_is_usable(void);
/* Return the size in characters; a default if it is unknown. */
size_t terminal_columns(void);
/* 0: unknown. */
size_t terminal_rows(void);

#endif
