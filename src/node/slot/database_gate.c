/* database_gate.c — counts who is using a database. Each activity enters the gate before it uses the
 * database, and leaves it afterwards. Whoever needs the database for itself first keeps new users out
 * (database_access.c), and then waits here for the others.
 *
 * A user leaves in the middle of its own work, so the waiters are called only at the end of the turn. */
#include "slot_module_int.h"

static unsigned index_of(enum database_user user)
{
    ASSERT(user != 0 && (user & (user - 1)) == 0);
    ASSERT(user < 1U << DATABASE_USER_KINDS);
    return (unsigned)__builtin_ctz(user);
}

static void waiter_wake(struct database_gate *gate, struct gate_waiter *w)
{
    list_remove(&w->link);
    list_push_back(&gate->woken, &w->link);
    env_turn_schedule(&gate->turn);
}

void database_gate_enter(struct database *d, enum database_user user)
{
    d->activity->gate.counts[index_of(user)]++;
    d->activity->gate.present |= user;
}

void database_gate_leave(struct database *d, enum database_user user)
{
    struct database_gate *gate = &d->activity->gate;
    uint32_t *count = &gate->counts[index_of(user)];

    ASSERT(*count > 0);
    if (--*count > 0)
        return;
    gate->present &= ~(unsigned)user;
    for (struct list *l = gate->waiting.next; l != &gate->waiting;) {
        struct gate_waiter *w = LIST_ENTRY(l, struct gate_waiter, link);
        l = l->next;
        if ((w->users & user) && !(w->users & gate->present))
            waiter_wake(gate, w);
    }
}

bool database_gate_has(const struct database *d, unsigned users)
{
    return (d->activity->gate.present & users) != 0;
}

uint32_t database_gate_count(const struct database *d, enum database_user user)
{
    return d->activity->gate.counts[index_of(user)];
}

void database_gate_waiter_init(struct gate_waiter *w, void (*woken)(struct database *d))
{
    list_init(&w->link);
    w->woken = woken;
}

void database_gate_await(struct database *d, unsigned users, struct gate_waiter *w)
{
    w->users = users;
    list_remove(&w->link);
    list_push_back(&d->activity->gate.waiting, &w->link);
}

void database_gate_wake(struct database *d)
{
    struct database_gate *gate = &d->activity->gate;

    while (!list_empty(&gate->waiting))
        waiter_wake(gate, LIST_ENTRY(gate->waiting.next, struct gate_waiter, link));
}

static void turn_ended(struct env_turn *turn)
{
    struct database *d = turn->ctx;

    for (struct list *l; (l = list_pop_front(&d->activity->gate.woken));)
        LIST_ENTRY(l, struct gate_waiter, link)->woken(d);
}

void database_gate_init(struct database *d)
{
    struct database_gate *gate = &d->activity->gate;

    list_init(&gate->waiting);
    list_init(&gate->woken);
    env_turn_init(&gate->turn, d->env, turn_ended, d);
}

void database_gate_fini(struct database *d)
{
    env_turn_cancel(&d->activity->gate.turn);
}
