/* sim_waits.c — implements sim_waits.h. */
#include "sim_waits.h"
#include <rq/env_proc.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

enum { RARE_STOPS = 3, NAME_MAX_BYTES = 96 };

/* The linker defines these. */
#ifdef __ELF__
extern const struct env_proc_site sim_sites[] __asm__("__start_env_proc_sites");
extern const struct env_proc_site sim_sites_end[] __asm__("__stop_env_proc_sites");
#else
extern const struct env_proc_site sim_sites[] __asm__("section$start$__DATA$env_proc_sites");
extern const struct env_proc_site sim_sites_end[] __asm__("section$end$__DATA$env_proc_sites");
#endif

static size_t index_of(const struct env_proc_site *site)
{
    const size_t bytes = (uintptr_t)site - (uintptr_t)sim_sites;

    ASSERT(bytes % sizeof(*site) == 0);
    ASSERT(bytes / sizeof(*site) < SIM_WAIT_PLACES_MAX);
    return bytes / sizeof(*site);
}

static size_t place_count(void)
{
    return index_of(sim_sites_end);
}

static const char *name_of(size_t place, char out[static NAME_MAX_BYTES])
{
    (void)snprintf(out, NAME_MAX_BYTES, "%s:%d", sim_sites[place].file, sim_sites[place].line);
    return out;
}

struct sim_wait_counts *sim_waits_at(struct sim_waits *w, const struct env_proc_site *site)
{
    return &w->places[index_of(site)];
}

void sim_waits_add(struct sim_waits *sums, const struct sim_waits *w)
{
    for (size_t i = 0; i < place_count(); i++) {
        sums->places[i].reached += w->places[i].reached;
        sums->places[i].stops += w->places[i].stops;
        sums->places[i].canceled += w->places[i].canceled;
    }
}

/* ---- the report ------------------------------------------------------------------------------ */

static int place_compare(const void *a, const void *b)
{
    const struct env_proc_site *x = &sim_sites[*(const size_t *)a];
    const struct env_proc_site *y = &sim_sites[*(const size_t *)b];
    const int by_file = strcmp(x->file, y->file);

    return by_file != 0 ? by_file : x->line - y->line;
}

void sim_waits_print(FILE *out, const struct sim_waits *w)
{
    const size_t count = place_count();
    size_t order[SIM_WAIT_PLACES_MAX];
    char name[NAME_MAX_BYTES];

    for (size_t i = 0; i < count; i++)
        order[i] = i;
    qsort(order, count, sizeof(order[0]), place_compare);
    (void)fprintf(out, "waits of procedures:\n  %12s %8s %8s\n", "reached", "stops", "canceled");
    for (size_t i = 0; i < count; i++) {
        const struct sim_wait_counts *c = &w->places[order[i]];
        (void)fprintf(out, "  %12llu %8llu %8llu  %s\n", (unsigned long long)c->reached,
                      (unsigned long long)c->stops, (unsigned long long)c->canceled,
                      name_of(order[i], name));
    }
    for (size_t i = 0; i < count; i++)
        if (w->places[order[i]].stops == 0 && w->places[order[i]].canceled == 0)
            (void)fprintf(out, "  never stopped at %s\n", name_of(order[i], name));
}

/* ---- --stop-at ------------------------------------------------------------------------------- */

bool sim_stop_places_parse(const char *text, struct sim_stop_places *out)
{
    char name[NAME_MAX_BYTES];
    bool has_any = false;

    *out = (struct sim_stop_places){.are_rare = strcmp(text, "rare") == 0};
    for (size_t i = 0; i < place_count(); i++) {
        out->is_chosen[i] = out->are_rare || strcmp(text, "all") == 0 ||
                            strcmp(text, sim_sites[i].file) == 0 ||
                            strcmp(text, name_of(i, name)) == 0;
        has_any |= out->is_chosen[i];
    }
    return has_any;
}

/* The 1st, 4th, 16th time and so on: a loop is also stopped in later rounds, at a bounded cost. */
static bool is_power_of_four(uint64_t n)
{
    while (n > 1 && n % 4 == 0)
        n /= 4;
    return n == 1;
}

bool sim_stop_places_want(const struct sim_stop_places *places, const struct sim_waits *run,
                          const struct env_proc_site *site)
{
    const size_t i = index_of(site);

    if (places->are_rare && places->earlier.places[i].stops + run->places[i].stops >= RARE_STOPS)
        return false;
    return places->is_chosen[i] && is_power_of_four(run->places[i].reached);
}
