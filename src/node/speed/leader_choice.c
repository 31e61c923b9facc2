/* leader_choice.c — decides from the reports of the members whether another one should lead. */
#include "speed_module_int.h"

#include <rq/util/clamp.h>

/* The operator has chosen the place of a member with a higher priority, and knows its distance. */
enum { PREFERRED_LINK_MS = 400 };

static bool disk_is_much_slower(uint64_t ms, uint64_t than_ms)
{
    return ms >= NODE_SLOW_DISK_MS && ms >= SPEED_FACTOR * than_ms;
}

/* A disk that was not measured is worth a try. If it is no faster, leader_placement.c ends the search. */
static bool disk_is_better(const struct leader_field *f, struct wire_duration own,
                           struct wire_duration leaders)
{
    return own.most_ms <= f->stall_ms && disk_is_much_slower(leaders.least_ms, own.most_ms);
}

static bool log_is_better(const struct leader_field *f, const struct wire_speed *c)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < f->count; i++)
        count += disk_is_better(f, f->candidates[i].speed.log, f->leader.log);
    return count >= f->quorum && disk_is_better(f, c->log, f->leader.log);
}

static uint32_t slow_link_ms(const struct wire_speed *of, const struct wire_speed *other)
{
    const bool is_higher = of->configured_priority > other->configured_priority;

    return is_higher ? PREFERRED_LINK_MS : NODE_SLOW_LINK_MS;
}

static bool links_are_better(const struct leader_field *f, const struct wire_speed *c)
{
    const uint64_t least_ms = (uint64_t)SPEED_FACTOR * c->trial_ms;
    uint32_t count = 0;

    for (uint32_t i = 0; i < f->count; i++)
        count +=
            f->candidates[i].speed.leader_link_ms >= max_u64(least_ms, slow_link_ms(&f->leader, c));
    return count >= f->quorum && c->trial_ms > 0 && least_ms <= SPEED_INTERVAL_MS;
}

/* The shares of nodes that all lack a processor differ by chance. */
static bool cpu_is_better(const struct wire_speed *c, const struct wire_speed *than)
{
    return node_speed_lacks_cpu(than) &&
           c->cpu_permille >= max_u64(SPEED_FACTOR * than->cpu_permille, NODE_SLOW_CPU_PERMILLE);
}

/* Returns true if the candidate would soon have to pass leadership on. */
static bool has_slow_part(const struct wire_speed *c, const struct wire_speed *leader)
{
    return disk_is_much_slower(c->log.least_ms, leader->log.most_ms) ||
           disk_is_much_slower(c->files.least_ms, leader->files.most_ms) ||
           (node_speed_lacks_cpu(c) && !node_speed_lacks_cpu(leader)) ||
           c->quorum_link_ms >=
               max_u64(slow_link_ms(c, leader), (uint64_t)SPEED_FACTOR * leader->quorum_link_ms);
}

bool leader_choice_is_stalled(const struct leader_field *f)
{
    return max_u64(f->leader.log.least_ms, f->leader.files.least_ms) > f->stall_ms;
}

static bool is_suitable(const struct leader_field *f, const struct wire_speed *c)
{
    return c->candidacy >= WIRE_LEADS_WITH_DELAY && !has_slow_part(c, &f->leader);
}

enum leader_reason leader_choice_reason(const struct leader_field *f, const struct wire_speed *c)
{
    if (c->candidacy == WIRE_CANNOT_LEAD ||
        max_u64(c->log.least_ms, c->files.least_ms) > f->stall_ms)
        return LEADER_STAYS;
    if (!is_suitable(f, c) && !leader_choice_is_stalled(f))
        return LEADER_STAYS;
    if (log_is_better(f, c))
        return LEADER_SLOW_LOG;
    if (disk_is_better(f, c->files, f->leader.files))
        return LEADER_SLOW_FILES;
    if (!is_suitable(f, c))
        return LEADER_STAYS;
    /* With such syncs an election takes seconds, and fails writes. */
    const bool votes_in_time = c->log.least_ms < f->stall_ms / SPEED_FACTOR;
    if (votes_in_time && cpu_is_better(c, &f->leader))
        return LEADER_SLOW_CPU;
    if (links_are_better(f, c))
        return LEADER_SLOW_LINKS;
    if (votes_in_time && c->priority > f->leader.priority && c->leader_link_ms < PREFERRED_LINK_MS)
        return LEADER_LOWER_PRIORITY;
    return LEADER_STAYS;
}

static bool is_preferred(const struct leader_field *f, const struct wire_speed *c,
                         const struct wire_speed *to)
{
    if (is_suitable(f, c) != is_suitable(f, to))
        return is_suitable(f, c);
    if (c->candidacy != to->candidacy)
        return c->candidacy > to->candidacy;
    if (c->priority != to->priority)
        return c->priority > to->priority;
    return c->log.most_ms < to->log.most_ms;
}

const struct leader_candidate *leader_choice_best(const struct leader_field *f)
{
    const struct leader_candidate *best = NULL;

    for (const struct leader_candidate *c = f->candidates; c < f->candidates + f->count; c++)
        if (leader_choice_reason(f, &c->speed) != LEADER_STAYS &&
            (!best || is_preferred(f, &c->speed, &best->speed)))
            best = c;
    return best;
}
