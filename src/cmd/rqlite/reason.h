/* reason.h — converts system errors to the texts of rqlite. */
#ifndef RQ_SHELL_REASON_H
#define RQ_SHELL_REASON_H

enum { REASON_MAX = 128 };

/* Writes the text of an errno, such as "no such file or directory", to text. Returns text. */
const char *reason_of(int number, char text[REASON_MAX]);

#endif
