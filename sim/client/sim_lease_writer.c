/* sim_lease_writer.c — clients that write with the token of a lease (sim_lease.h): SQL in `default`, and
 * in seeds with tenants also creations, imports, writes and drops of further databases. */
#include "sim_lease.h"
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS = 3000, THINK_MS = 600, HURRY_MS = 3 };

#define ULL unsigned long long

const struct sim_grant *sim_lease_grant_draw(struct sim *s, struct prng *r)
{
    const struct sim_leases *all = s->programs.leases;

    if (!all)
        return NULL;
    const struct sim_lease *l = &all->at[prng_below(r, all->count)];
    return prng_below(r, 100) < 15 ? l->previous : l->newest;
}

const char *sim_lease_header(const struct sim_grant *g, char out[SIM_TOKEN_HEADER_BYTES])
{
    if (!g)
        return "";
    (void)snprintf(out, SIM_TOKEN_HEADER_BYTES, WIRE_LEASE_HEADER ": %llx\r\n", (ULL)g->token);
    return out;
}

/* A database without tables (sqlite.org/fileformat2.html §1.3, §1.6). */
static struct slice empty_file(void)
{
    static const uint8_t page[WIRE_PAGE_BYTES] = {
        'S', 'Q', 'L', 'i', 't',      'e',      ' ',      'f',        'o',       'r',
        'm', 'a', 't', ' ', '3',      0,        16,       0,          1,         1,
        0,   64,  32,  32,  [31] = 1, [47] = 4, [59] = 1, [100] = 13, [105] = 16};

    return slice_of(page, sizeof(page));
}

static void database_request_build(struct sim_lease_writer *w, const char *header)
{
    struct sim_actor *a = &w->actor;
    char path[96], body[64];

    (void)snprintf(path, sizeof(path), "/databases/" SIM_LEASED_PREFIX "%llu%s",
                   (ULL)w->created_index,
                   w->step == SIM_LEASED_WRITE ? "/db/execute?raft_index" : "");
    /* It changes a page but no row, so the consumers of changes get no row. */
    (void)snprintf(body, sizeof(body), "[\"PRAGMA user_version=%u\"]",
                   (unsigned)prng_below(&a->rng, INT32_MAX));
    if (w->step == SIM_LEASED_DROP)
        sim_actor_build(a, "DELETE", path, header, slice_str(""));
    else if (w->step == SIM_LEASED_WRITE)
        sim_actor_build(a, "POST", path, header, slice_str(body));
    else
        sim_actor_build(a, "PUT", path, header,
                        sim_actor_chance(a, 50) ? empty_file() : slice_str(""));
}

static void next(struct sim_actor *a)
{
    struct sim_lease_writer *w = (struct sim_lease_writer *)a;
    char bytes[SIM_TOKEN_HEADER_BYTES];

    w->grant = sim_lease_grant_draw(a->sim, &a->rng);
    w->sent_ns = world_now_ns(a->sim->world);
    if (!w->created_index && w->grant && a->sim->tenants && sim_actor_chance(a, 25)) {
        w->created_index = w->grant->index;
        w->step = SIM_LEASED_CREATE;
    }
    const char *header = sim_lease_header(w->grant, bytes);
    if (w->created_index)
        database_request_build(w, header);
    else
        sim_actor_build(a, "POST", "/db/execute?raft_index", header,
                        slice_str("[\"UPDATE kv SET v=v WHERE k=-1\"]"));
    sim_actor_send(a, NULL);
}

static bool has_release(const struct sim_leases *all)
{
    for (const struct sim_lease *l = all->at; l < all->at + all->count; l++)
        for (uint32_t i = 0; i < l->instance_count; i++)
            if (l->instances[i].releases)
                return true;
    return false;
}

static void database_answered(struct sim_lease_writer *w, int status, bool succeeded)
{
    sim_probe(w->actor.sim, SIM_PROBE_LEASE_FENCED_NAMED,
              w->step == SIM_LEASED_WRITE && status == 412);
    if (w->step == SIM_LEASED_DROP && (succeeded || status == 404))
        w->created_index = 0;
    else if (w->step == SIM_LEASED_CREATE && succeeded)
        w->step = SIM_LEASED_WRITE;
    else if (w->step == SIM_LEASED_CREATE || sim_actor_chance(&w->actor, 25))
        w->step = SIM_LEASED_DROP;
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    static const char key[] = "\"raft_index\":";
    struct sim_lease_writer *w = (struct sim_lease_writer *)a;
    const int status = answer ? answer->status : 0;
    const bool succeeded = status / 100 == 2 && !strstr(answer->body, "\"error\"");
    const char *index = succeeded ? strstr(answer->body, key) : NULL;

    if (w->grant && succeeded)
        sim_grants_check_write(a->sim, w->grant, w->sent_ns,
                               index ? strtoull(index + strlen(key), NULL, 10) : 0);
    if (w->grant && status == 412)
        sim_grants_check_refusal(a->sim, w->grant);
    sim_probe(a->sim, SIM_PROBE_LEASE_IMPORT, succeeded && a->request.len > WIRE_PAGE_BYTES);
    if (w->created_index)
        database_answered(w, status, succeeded);
    /* The end of a grant should meet writes in every state. */
    const bool hurries = succeeded && has_release(a->sim->programs.leases);
    return prng_range(&a->rng, 1, (hurries ? HURRY_MS : THINK_MS) * ENV_MS_NS);
}

void sim_lease_writers_start(struct sim *s)
{
    for (uint32_t i = 0; i < SIM_LEASE_WRITERS; i++) {
        struct sim_actor *a = &s->programs.leases->writers[i].actor;
        char name[24];
        *a = (struct sim_actor){
            .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
        (void)snprintf(name, sizeof(name), "holder%u", i + 1);
        sim_actor_start(a, s, name, THINK_MS * ENV_MS_NS);
    }
}
