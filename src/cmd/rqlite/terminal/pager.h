/* pager.h — displays long text with another program, one screen at a time. */
#ifndef RQ_SHELL_PAGER_H
#define RQ_SHELL_PAGER_H

#include <rq/util/slice.h>

/* Displays text with the program of the variable PAGER, or less. Returns false if the text fits
 * into the terminal, or if there is no such program; nothing was printed then. */
bool pager_show(struct slice text);

#endif
