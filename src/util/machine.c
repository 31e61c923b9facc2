/* machine.c — checks a transition against its table. */
#include <rq/util/machine.h>

#include <rq/util/assert.h>
#include <rq/util/err.h>
#include <rq/util/fatal.h>

void machine_check(const struct machine *m, unsigned from, unsigned to)
{
    ASSERT(from < m->state_count && to < m->state_count);
    if (!(m->states[from].next & TO(to))) {
        struct err_text why;
        (void)err_set(&why, 0, "%s cannot change from %s to %s", m->name, m->states[from].name,
                      m->states[to].name);
        fatal_abort(why.text);
    }
    machine_trace(m, from, to);
}

__attribute__((weak)) void machine_trace(const struct machine *, unsigned, unsigned)
{
}
