/* sim_grants.c — compares the leases of all nodes, and the writes of holders with them (sim_grants.h). */
#include "sim_grants.h"
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <rq/wire/lease.h>
#include <string.h>

#define ULL unsigned long long

/* Each name is a prefix of another, or has one. */
const char *const sim_lease_names[SIM_LEASES] = {"app", "app-2", "ap"};

const struct sim_grant sim_grant_of_standby = {.token = WIRE_LEASE_NEVER_GRANTED, .end_index = 1};

struct sim_grant *sim_grants_find(struct sim *s, uint64_t token)
{
    struct sim_grants *all = s->programs.grants;

    for (uint32_t i = all->count; i-- > 0;)
        if (all->at[i].token == token)
            return &all->at[i];
    return NULL;
}

void sim_grants_check_write(struct sim *s, const struct sim_grant *g, uint64_t sent_ns,
                            uint64_t index)
{
    sim_evaluated(s, SIM_F1);
    if (g->end_index && (index > g->end_index || sent_ns > g->ended_ns))
        sim_violate(s, SIM_F1, "the holder since index %llu has written entry %llu, after %llu",
                    (ULL)g->index, (ULL)index, (ULL)g->end_index);
}

void sim_grants_check_refusal(struct sim *s, const struct sim_grant *g)
{
    sim_probe(s, SIM_PROBE_LEASE_FENCED, true);
    if (g->end_index == 0 && g->cluster_id == s->cluster_id)
        sim_violate(s, SIM_F2, "the grant at index %llu is in force, but its token was refused",
                    (ULL)g->index);
}

static void databases_check(struct sim *s, const struct catalog *c, const struct sim_grant *g)
{
    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_database *d = &c->by_id[i]->database;
        struct slice name = slice_str(d->name);
        uint64_t index;
        if (text_take(&name, SIM_LEASED_PREFIX) && text_number(name, INT64_MAX, &index) &&
            index == g->index)
            sim_grants_check_write(s, g, 0, d->altered_index);
    }
}

/* Not catalog_leases_find, which is under test. Returns NULL if the lease is free. */
static const struct wire_lease *lease_of(const struct catalog *c, uint32_t lease)
{
    for (uint32_t i = 0; i < c->leases.count; i++)
        if (strcmp(c->leases.at[i].stored.name, sim_lease_names[lease]) == 0)
            return &c->leases.at[i].stored;
    return NULL;
}

static void lease_inspect(struct sim *s, const struct sim_server *v, const struct catalog *c,
                          uint32_t lease)
{
    struct sim_grants *all = s->programs.grants;
    const struct wire_lease *l = lease_of(c, lease);
    const uint64_t token = l ? l->grant.token : 0;

    if (l && !sim_grants_find(s, token)) {
        ASSERT(all->count < SIM_GRANTS_MAX);
        all->at[all->count++] = (struct sim_grant){
            .lease = lease, .token = token, .index = l->index, .cluster_id = l->grant.cluster_id};
    }
    for (struct sim_grant *g = all->at; g < all->at + all->count; g++) {
        if (g->lease != lease)
            continue;
        if (g->token == token) {
            g->last_index = max_u64(g->last_index, c->index);
        } else if (c->index >= g->index && (g->end_index == 0 || c->index < g->end_index)) {
            g->ended_ns = g->end_index ? g->ended_ns : world_now_ns(s->world);
            g->end_index = c->index;
        }
        if (g->end_index && g->end_index <= g->last_index)
            sim_violate(s, SIM_F2,
                        "%s: the grant of index %llu is missing at %llu, but not at %llu", v->name,
                        (ULL)g->index, (ULL)g->end_index, (ULL)g->last_index);
        databases_check(s, c, g);
    }
}

static void catalog_inspect(struct sim *s, const struct sim_server *v, const struct catalog *c)
{
    uint32_t held = 0;

    sim_evaluated(s, SIM_F2);
    for (uint32_t lease = 0; lease < SIM_LEASES; lease++) {
        held += lease_of(c, lease) != NULL;
        lease_inspect(s, v, c, lease);
    }
    if (held != c->leases.count)
        sim_violate(s, SIM_F2, "%s has %u records for %u leases", v->name, c->leases.count, held);
}

void sim_grants_inspect(struct sim *s)
{
    struct sim_grants *all = s->programs.grants;

    for (uint32_t i = 0; all && i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        /* A leader that stops still commits until it has handed over. */
        const bool commits = v->node && (v->open || v->stopping);
        const struct catalog *c = commits ? node_catalog(v->node) : NULL;
        if (!c || c->index == all->inspected[i])
            continue;
        all->inspected[i] = c->index;
        catalog_inspect(s, v, c);
    }
}
