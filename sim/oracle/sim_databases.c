/* sim_databases.c — oracle P6: the log is compacted only up to an index up to which a power failure
 * would take no change from any database. */
#include "sim_int.h"
#include <rq/snapshot_store.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long
#define NO_OWNER UINT64_MAX

void sim_databases_note_change(struct sim *s, uint64_t id, uint64_t index)
{
    struct sim_entry_owners *o = &s->owners;

    if (index >= o->cap) {
        const uint64_t cap = 2 * index + 1;
        uint64_t *grown = realloc(o->ids, cap * sizeof(*grown));
        ASSERT(grown);
        for (uint64_t i = o->cap; i < cap; i++)
            grown[i] = NO_OWNER;
        *o = (struct sim_entry_owners){grown, cap};
    }
    if (index && o->ids[index] != NO_OWNER && o->ids[index] != id)
        sim_violate(s, SIM_T2, "entry %llu has changed the databases with the ids %llu and %llu",
                    (ULL)index, (ULL)o->ids[index], (ULL)id);
    o->ids[index] = id;
}

/* Returns the last entry up to index that is known to have changed the database; 0: none. */
static uint64_t last_change(const struct sim_entry_owners *o, uint64_t id, uint64_t index)
{
    while (index > 0 && (index >= o->cap || o->ids[index] != id))
        index--;
    return index;
}

struct recovery {
    const struct sim_server *server;
    struct env *env;
    uint64_t compacted_index;
    struct err_text why;
    int rc;
};

static int database_recover(struct recovery *r, const struct wire_database *d, uint64_t saved_index)
{
    const uint64_t needed = last_change(&r->server->sim->owners, d->id, saved_index);
    char dir[64], path[96], main_path[96];
    const struct snapshot_place place = {
        .main_path = main_path, .live = r->server->plan->on_disk || d->id != WIRE_DEFAULT_ID};
    struct snapshot_store *store = NULL;

    if (needed == 0)
        return 0;
    catalog_database_dir("data", d->id, dir, sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/snapshot", dir);
    (void)snprintf(main_path, sizeof(main_path), "%s/db.sqlite", dir);
    int rc = snapshot_store_open_placed(r->env, path, &place, &store, &r->why);
    /* With such a record, the node would not use older files. */
    const bool awaits_repair =
        sim_was_postponed(r->server, d->id) && d->local.stored_index >= needed;
    if (rc == 0 && snapshot_store_now(store)->index < needed && !awaits_repair)
        rc = err_set(&r->why, ERR_CORRUPT, "%s would lack entry %llu", dir, (ULL)needed);
    else if (rc == ERR_CORRUPT && sim_may_have_damage(r->server))
        rc = 0;
    snapshot_store_close(store);
    return rc;
}

static void recovery_run(void *ctx)
{
    struct recovery *r = ctx;
    struct catalog_files files = {.env = r->env, .data_dir = "data"};
    struct catalog c = {0};
    struct catalog_position saved;

    r->rc = catalog_files_load(&files, &c, &saved, &r->why);
    const uint64_t saved_index = saved.index;
    if (r->rc == 0 && saved_index < r->compacted_index)
        r->rc = err_set(&r->why, ERR_CORRUPT, "its catalog would end at %llu", (ULL)saved_index);
    for (uint32_t i = 0; r->rc == 0 && i < c.count; i++)
        r->rc = database_recover(r, &c.by_id[i]->database, saved_index);
    catalog_fini(&c);
}

void sim_databases_check_compaction(struct sim *s, struct sim_server *v, uint64_t index)
{
    struct sim_disk *clone = sim_power_loss_clone(s, v);
    struct recovery r = {
        .server = v, .env = env_sim_create(clone, s->plan.seed), .compacted_index = index};
    sim_evaluated(s, SIM_P6);
    if (!env_sim_run(r.env, recovery_run, &r) || r.rc)
        sim_violate(s, SIM_P6, "%s compacted its log up to %llu; after power loss: %s", v->name,
                    (ULL)index, r.why.text);
    env_sim_destroy(r.env);
    sim_disk_destroy(clone);
}
