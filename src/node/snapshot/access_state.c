/* access_state.c — derives the state of the database (database_access.c) from the three operations
 * that need it exclusively. They can overlap; the most restrictive one decides. */
#include "node_int.h"

enum database_access access_state(const struct node *n)
{
    bool installing = n->snapshot.install.step != INSTALL_IDLE;

    ASSERT(!n->snapshot.repair.exclusive || n->snapshot.repair.active);
    if (n->snapshot.repair.exclusive)
        return installing ? ACCESS_REPAIR_INSTALLING : ACCESS_REPAIRING;
    if (installing)
        return ACCESS_INSTALLING;
    if (n->snapshot.replace.step == REPLACE_STALLED)
        return ACCESS_STALLED;
    if (n->snapshot.replace.step != REPLACE_IDLE)
        return ACCESS_LOADING;
    return ACCESS_SERVING;
}

void access_state_update(struct node *n)
{
    n->request.access = access_state(n);
    n->request.write_refusal = n->request.access == ACCESS_STALLED
                                   ? n->snapshot.replace.stall.text
                                   : "the leader's database is being repaired";
}
