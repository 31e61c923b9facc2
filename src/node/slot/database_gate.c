/* database_gate.c — counts who is using a database. Each activity enters the gate before it uses the
 * database, and leaves it afterwards. Whoever needs the database for itself first keeps new users out
 * (database_access.c), and then waits here for the others. */
#include "slot_module_int.h"

static unsigned index_of(enum database_user user)
{
    ASSERT(user != 0 && (user & (user - 1)) == 0);
    ASSERT(user < 1U << DATABASE_USER_KINDS);
    return (unsigned)__builtin_ctz(user);
}

void database_gate_enter(struct database *d, enum database_user user)
{
    d->activity->gate.counts[index_of(user)]++;
    d->activity->gate.present |= user;
}

void database_gate_leave(struct database *d, enum database_user user)
{
    uint32_t *count = &d->activity->gate.counts[index_of(user)];

    ASSERT(*count > 0);
    if (--*count == 0)
        d->activity->gate.present &= ~(unsigned)user;
}

bool database_gate_has(const struct database *d, unsigned users)
{
    return (d->activity->gate.present & users) != 0;
}

uint32_t database_gate_count(const struct database *d, enum database_user user)
{
    return d->activity->gate.counts[index_of(user)];
}
