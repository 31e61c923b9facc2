/* foreign_keys.h — warns if a database has foreign keys that are not enforced. Its application may
 * rely on them, because libSQL's clients and many programs switch them on for their connections. */
#ifndef RQ_SHELL_FOREIGN_KEYS_H
#define RQ_SHELL_FOREIGN_KEYS_H

#include "session.h"

/* Returns true if the chosen database of c has foreign keys and does not enforce them; false also
 * if the query fails. Call it on the thread that uses c. */
bool foreign_keys_are_ignored(struct client *c);
void foreign_keys_warn(const char *database); /* on standard error; "": the user's default */
/* Call it before each statement. At the prompt, it warns before the first change of rows in a
 * database. */
void foreign_keys_check(struct session *s, struct slice sql);

#endif
