/* counters.h — last_insert_rowid() and changes() of the shell. The server keeps them only for one
 * request, so the shell sends the values of each response with its next statement
 * (reference/http-api.md, "last_insert_id and rows_affected"). A value that the shell does not know is
 * left empty, and a statement that needs it fails. */
#ifndef RQ_SHELL_COUNTERS_H
#define RQ_SHELL_COUNTERS_H

#include "session.h"

#include <rq/json/value.h>

/* Appends the values to the query string of a path, each after an ampersand. */
void counters_put(const struct session *s, struct buf *path);
/* Updates the values after an INSERT, UPDATE or DELETE. result: its entry of "results". */
void counters_follow(struct session *s, const struct json_value *result);

#endif
