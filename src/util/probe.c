/* probe.c — the empty function behind PROBE. It is weak, so that the simulator can replace it. */
#include <rq/util/probe.h>

__attribute__((weak)) void probe_hit(enum probe_id p)
{
    (void)p;
}

__attribute__((weak)) void probe_repair(enum probe_repair event, uint64_t database_id)
{
    (void)event, (void)database_id;
}
