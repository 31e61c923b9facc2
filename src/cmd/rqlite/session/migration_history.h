/* migration_history.h — finds out which migrations a database has: from rqlite_migrations, and from
 * the table of the tool for which they were written. */
#ifndef RQ_SHELL_MIGRATION_HISTORY_H
#define RQ_SHELL_MIGRATION_HISTORY_H

#include "migration_list.h"

enum migration_state {
    MIGRATION_STATE_MISSING,
    MIGRATION_STATE_APPLIED,
    MIGRATION_STATE_CHANGED, /* a different file with its name was applied */
};

/* Reads the chosen database of c. states: gets one for each migration of the list. Several threads may
 * call this at once, each with its own client.
 *   returns  0; ERR_CANCELED; otherwise with a text: ERR_UNREACHABLE: no node responds; ERR_SQL: any
 *            other failure, the tool has left a migration half done, or one would run out of order */
int migration_history_read(const struct migration_list *list, struct client *c,
                           enum migration_state *states, struct err_text *why) MUST_USE;

#endif
