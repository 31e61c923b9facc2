/* foreign_keys.h — warns if a database has foreign keys that are not enforced. Its application may
 * rely on them, because libSQL's clients and many programs switch them on for their connections. */
#ifndef RQ_SHELL_FOREIGN_KEYS_H
#define RQ_SHELL_FOREIGN_KEYS_H

#include "session.h"

/* Sends a query for the database of c. Returns false also if that fails. The thread of c. */
bool foreign_keys_are_ignored(struct client *c);
void foreign_keys_warn(const char *database); /* on standard error; "": the user's default */
/* Call it before each statement. It warns before the first change of rows in a database. */
void foreign_keys_check(struct session *s, struct slice sql);

#endif
