/* child.h — runs a program as a child that behaves, for the caller of this process, much as if this
 * process had executed it. Unlike rq/supervisor.h it leaves the descendants of the program alone. */
#ifndef RQ_CHILD_H
#define RQ_CHILD_H

#include <sys/types.h>

/* Like fork(2). The child is killed if this process ends. In the parent, signals stay blocked. */
pid_t child_fork(void);
/* Forwards signals until the child has ended. Returns its status as from waitpid(2). */
int child_await(pid_t child);
/* Returns the exit status for such a status, or ends this process with the same signal. */
int child_end_alike(int status);

#endif
