/* privileges.h — what a client that is limited to some tables may do in one database
 * (reference/security.md, "Permissions for tables"). Pure: any thread.
 *
 * A list of privileges is a sequence of: u8 actions, the name of a table or view, NUL. An empty name stands
 * for all tables. A client without such a limit has an empty list, so that of any other client begins
 * with wire_privileges_begin. */
#ifndef RQ_WIRE_PRIVILEGES_H
#define RQ_WIRE_PRIVILEGES_H

#include <rq/util/buf.h>

enum wire_action {
    WIRE_ACTION_SELECT = 1,
    WIRE_ACTION_INSERT = 2,
    WIRE_ACTION_UPDATE = 4,
    WIRE_ACTION_DELETE = 8,
    WIRE_ACTIONS_WRITE = WIRE_ACTION_INSERT | WIRE_ACTION_UPDATE | WIRE_ACTION_DELETE,
};
#define WIRE_ACTION_NAMES "select insert update delete" /* in the order of their bits */

enum { WIRE_PRIVILEGES_MAX = 64 * 1024 }; /* bytes of a list */

struct wire_privilege {
    unsigned actions;
    const char *table; /* borrowed from the list */
};

/* Errors of these two are stored in list->failed. table: without a NUL. */
void wire_privileges_begin(struct buf *list);
void wire_privileges_add(struct buf *list, unsigned actions, struct slice table);

/* Removes the first privilege from *rest. Returns false at the end, or if that privilege is malformed. */
bool wire_privileges_next(struct slice *rest, struct wire_privilege *out);
bool wire_privileges_are_valid(struct slice list);

/* Returns the actions that a list allows for a table. Like SQLite, it ignores ASCII case. */
unsigned wire_privileges_actions(struct slice list, const char *table);
/* Writes a list that allows only what both allow. Neither is empty. Returns out->failed. */
int wire_privileges_intersect(struct slice a, struct slice b, struct buf *out) MUST_USE;

#endif
