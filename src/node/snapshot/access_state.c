/* access_state.c — derives the state of the database (database_access.c) from the three operations
 * that need it exclusively. They can overlap; the most restrictive one decides. */
#include "snapshot_module_int.h"

enum database_access access_state(const struct database *d)
{
    bool installing = d->snapshot->install.step != INSTALL_IDLE;

    ASSERT(!d->snapshot->repair.exclusive || d->snapshot->repair.active);
    if (d->is_pooled && d->phase > NODE_OPEN)
        return ACCESS_CLOSED;
    if (d->snapshot->repair.exclusive)
        return installing ? ACCESS_REPAIR_INSTALLING : ACCESS_REPAIRING;
    if (installing)
        return ACCESS_INSTALLING;
    if (d->snapshot->replace.step == REPLACE_STALLED)
        return ACCESS_STALLED;
    if (d->snapshot->replace.step != REPLACE_IDLE)
        return ACCESS_LOADING;
    return ACCESS_SERVING;
}

void access_state_update(struct database *d)
{
    d->access = access_state(d);
    if (d->access == ACCESS_STALLED)
        d->write_refusal = d->snapshot->replace.stall.text;
    else if (d->id != WIRE_DEFAULT_ID) /* the text advises to drop it */
        d->write_refusal = DATABASE_DAMAGED_TEXT;
    else
        d->write_refusal = "the leader's database is being repaired";
    database_gate_wake(d); /* these operations wait for each other, or give way */
}
