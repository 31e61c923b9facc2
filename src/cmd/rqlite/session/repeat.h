/* repeat.h — repeats an action at an interval, for .watch and .hosts. */
#ifndef RQ_SHELL_REPEAT_H
#define RQ_SHELL_REPEAT_H

#include "session.h"

struct repeat {
    double seconds; /* between two starts */
    double count;   /* less than 1: until Ctrl-C */
};
typedef void repeat_fn(struct session *s, struct slice text);

/* Removes "[SECONDS [COUNT]]" from the start of text. */
struct repeat repeat_take(struct slice *text);
/* text: the title of each result, and the argument of action. */
void repeat_run(struct session *s, struct repeat r, repeat_fn *action, struct slice text);
/* Waits for a time of progress_clock_ms, or for Ctrl-C. */
void repeat_pause_until(int64_t then_ms);

#endif
