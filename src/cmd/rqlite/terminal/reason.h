/* reason.h — converts system errors to the texts of rqlite. */
#ifndef RQ_SHELL_REASON_H
#define RQ_SHELL_REASON_H

/* Returns the text of an errno, such as "no such file or directory"; valid until the next call. */
const char *reason_of(int number);

#endif
