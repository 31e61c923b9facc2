/* speed_samples.c — the last few values of one measurement. */
#include "speed_module_int.h"

uint32_t speed_ms(uint64_t ns)
{
    return (uint32_t)min_u64(ns / ENV_MS_NS + 1, UINT32_MAX);
}

void speed_samples_add(struct speed_samples *s, uint64_t now_ms, uint64_t ns, uint64_t explained_ns)
{
    const struct wire_duration took = {speed_ms(ns - min_u64(ns, explained_ns)), speed_ms(ns)};

    memmove(s->newest_first + 1, s->newest_first, (SPEED_SAMPLES - 1) * sizeof(*s->newest_first));
    s->newest_first[0] = (struct speed_sample){now_ms, took};
    if (s->count < SPEED_SAMPLES)
        s->count++;
}

void speed_samples_expire(struct speed_samples *s, uint64_t now_ms)
{
    while (s->count > 0 && now_ms - s->newest_first[s->count - 1].at_ms > SPEED_SAMPLE_LIFE_MS)
        s->count--;
}

struct wire_duration speed_samples_range(const struct speed_samples *s)
{
    struct wire_duration range = {.least_ms = s->count == SPEED_SAMPLES ? UINT32_MAX : 0};

    for (uint32_t i = 0; i < s->count; i++) {
        range.least_ms = (uint32_t)min_u64(range.least_ms, s->newest_first[i].took.least_ms);
        range.most_ms = (uint32_t)max_u64(range.most_ms, s->newest_first[i].took.most_ms);
    }
    return range;
}
