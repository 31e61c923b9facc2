/* committed.h — the committed content of a SQLite file that has a WAL or a journal beside it. */
#ifndef RQ_SHELL_COMMITTED_H
#define RQ_SHELL_COMMITTED_H

#include "session.h"

/* Returns true if the main file alone may lack commits, or have parts of an open transaction. */
bool committed_needs_copy(const char *path);
/* Returns a temporary file with what SQLite reads from the database, which stays as it is. The caller
 * must not have the database open, because closing it would end SQLite's locks. Returns NULL after
 * printing a message. */
FILE *committed_copy(struct session *s, const char *path);

#endif
