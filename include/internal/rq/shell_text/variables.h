/* variables.h — texts of .set, and their substitution in SQL. Pure. */
#ifndef RQ_SHELL_TEXT_VARIABLES_H
#define RQ_SHELL_TEXT_VARIABLES_H

#include <rq/util/buf.h>

enum { VARIABLES_MAX = 128 };

struct variable {
    char *name, *text; /* owned */
};
struct variables {                        /* all zero: empty */
    struct variable items[VARIABLES_MAX]; /* in the order in which they were set */
    size_t count;                         /* of items */
};

void variables_fini(struct variables *v);
/* Copies name and text. Returns 0; ERR_INVALID (name), ERR_TOO_BIG (count), ERR_NOMEM: no change.
 */
int variables_set(struct variables *v, const char *name, const char *text) MUST_USE;
/* Returns false if there is none of this name. */
bool variables_unset(struct variables *v, const char *name);
/* Appends sql with :NAME replaced by the text, :'NAME' by a string and :"NAME" by an identifier.
 * Strings, comments, unknown names and inserted texts stay as they are. Failures stay in
 * out->failed. */
void variables_expand(const struct variables *v, struct slice sql, struct buf *out);

#endif
