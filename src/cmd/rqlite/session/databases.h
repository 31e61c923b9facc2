/* databases.h — asks the cluster for its databases. */
#ifndef RQ_SHELL_DATABASES_H
#define RQ_SHELL_DATABASES_H

#include "session.h"

/* database: an element of GET /databases. */
typedef void databases_put_fn(struct buf *out, const struct json_value *database);
/* Calls put for each database that matches a pattern, in the order of the names, which are valid.
 * Returns false after printing a message. */
bool databases_list(struct session *s, const char *pattern, databases_put_fn *put, struct buf *out);
/* Returns true for a valid name; otherwise prints a message. */
bool databases_name_check(struct session *s, const char *name);

#endif
