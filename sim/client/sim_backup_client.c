/* sim_backup_client.c — a client that makes backups, in some seeds (oracle S6).
 *
 *   think ─► GET /db/backup ─► complete ─► opened by SQLite, checked, stored ─► think
 *                           └─► refused or interrupted ─────────────────────► think
 *
 * A backup from the leader contains every write that was acknowledged before the request. */
#include "sim_actor.h"
#include "sim_copy.h"
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THINK_MS = 900, TIMEOUT_MS = 8000 };

struct sim_backup_client {
    struct sim_actor actor; /* must be the first field */
    struct sim_copy now;    /* the requested backup */
};

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    if (a && a->status == 200)
        (void)sim_copy_take(actor->sim, &((struct sim_backup_client *)actor)->now,
                            slice_of(a->body, a->len));
    return prng_range(&actor->rng, 1, 2 * THINK_MS) * ENV_MS_NS;
}

static void next(struct sim_actor *a)
{
    static const struct {
        const char *form;
        int version;
    } forms[] = {{"", 2}, {"&fmt=delete", 1}, {"&vacuum", 1}, {"&fmt=sql", 0}};
    struct sim_backup_client *v = (struct sim_backup_client *)a;
    size_t form = (size_t)prng_below(&a->rng, 4);
    bool local = sim_actor_chance(a, 30);
    char target[100];

    v->now = (struct sim_copy){.oracle = SIM_S6,
                               .source = "backup",
                               .packed = sim_actor_chance(a, 30),
                               .version = forms[form].version,
                               .may_be_empty = local,
                               .complete_ns = local ? 0 : world_now_ns(a->sim->world)};
    (void)snprintf(target, sizeof(target), "/db/backup?timeout=%ums%s%s%s", a->sim->plan.answer_ms,
                   forms[form].form, v->now.packed ? "&compress" : "", local ? "&noleader" : "");
    sim_actor_build(a, "GET", target, "", slice_str(""));
    sim_actor_send(a, NULL);
}

/* Not with one event per byte: a backup would take too long. */
static bool happens(const struct sim *s)
{
    return prng_mix(s->plan.seed, 0x6261636b7570) % 3 == 0 &&
           s->plan.world.net.cut != SIM_SPLIT_BYTE;
}

void sim_saver_create(struct sim *s)
{
    if (!happens(s))
        return;
    struct sim_backup_client *v = calloc(1, sizeof(*v));
    ASSERT(v);
    s->files.saver = v;
    v->actor = (struct sim_actor){
        .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
    sim_actor_start(&v->actor, s, "saver", 2 * THINK_MS * ENV_MS_NS);
}

void sim_saver_destroy(struct sim *s)
{
    if (s->files.saver)
        sim_actor_fini(&s->files.saver->actor);
    free(s->files.saver);
}
