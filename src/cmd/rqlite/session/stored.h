/* stored.h — results with the flag exact_values, for output that must have the stored values. */
#ifndef RQ_SHELL_STORED_H
#define RQ_SHELL_STORED_H

#include "session.h"

#include <rq/util/mem.h>

/* Returns true for .export, and for the mode insert. */
bool stored_is_wanted(const struct session *s);
/* Replaces the arrays of bytes in a result by the strings that the mode writes, which are in the arena. */
void stored_strings_make(const struct session *s, const struct json_value *result, struct arena *a);

#endif
