/* database_access.c — what the database of this node may be used for while it is replaced or
 * repaired. The module snapshot sets the state (access_state.c). */
#include "slot_module_int.h"
#include <rq/node/access.h>

static const struct {
    const char *name;
    unsigned uses;
} states[] = {
    [ACCESS_SERVING] = {"serving", USE_WRITER | USE_READ_QUEUE | USE_READ_START | USE_READ_PAUSE |
                                       USE_BACKUP | USE_PROPOSE | USE_SNAPSHOT |
                                       USE_SNAPSHOT_QUEUE | USE_SCRUB},
    [ACCESS_LOADING] = {"loading", USE_READ_QUEUE | USE_PROPOSE | USE_SNAPSHOT_QUEUE | USE_SCRUB},
    [ACCESS_STALLED] = {"stalled", USE_READ_QUEUE | USE_READ_START | USE_READ_PAUSE | USE_BACKUP |
                                       USE_SNAPSHOT | USE_SNAPSHOT_QUEUE | USE_SCRUB},
    [ACCESS_INSTALLING] = {"installing", USE_READ_QUEUE | USE_PROPOSE},
    [ACCESS_REPAIRING] = {"repairing", 0},
    [ACCESS_REPAIR_INSTALLING] = {"repair_installing", 0},
    [ACCESS_CLOSED] = {"closed", 0},
};

bool database_access_allows(const struct database *d, enum database_use use)
{
    /* A repair has returned to an older snapshot. Reads must not see older data than before. */
    if (d->applied_index < d->former_index &&
        (use & (USE_READ_QUEUE | USE_READ_START | USE_BACKUP)) != 0)
        return false;
    return (states[d->access].uses & use) != 0;
}

const char *database_access_name(const struct database *d)
{
    return states[d->access].name;
}

bool node_default_is_stalled(const struct node *n)
{
    return n->default_db->access == ACCESS_STALLED;
}
