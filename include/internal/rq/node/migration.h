/* migration.h — what the leader knows about the online migration that it runs
 * (internals/sql.md, "Online migrations"). A change of the catalog starts one, and its record there
 * has the outcome. LOOP. */
#ifndef RQ_NODE_MIGRATION_H
#define RQ_NODE_MIGRATION_H

#include <rq/db/migration.h>
#include <rq/node.h>

struct node_migration {
    uint64_t id; /* as in its record */
    const char
        *phase; /* "preparing", "copying", "executing", "sending", "catching up", "switching" or
                        * "ending"; static */
    uint32_t rounds;
    struct db_migration_progress progress;
};

/* Returns false unless this node runs a migration. The leader runs one at a time, the oldest first. */
bool node_migration_get(const struct node *n, struct node_migration *out);

#endif
