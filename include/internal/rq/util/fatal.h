/* fatal.h — the last message of a process that cannot continue. */
#ifndef RQ_UTIL_FATAL_H
#define RQ_UTIL_FATAL_H

/* Prints the text to stderr, unless that is a pipe which stays full, and aborts. Any thread. */
[[noreturn]] void fatal_abort(const char *text);

#endif
