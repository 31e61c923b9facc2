/* sim_power_loss.c — computes what recovery would find on the disk of a server after a power
 * failure now that loses all pending writes. It runs the shipped snapshot_store_open and
 * log_store_open on a clone of the disk. A clone is cheap, because pages are shared. */
#include "sim_int.h"
#include <rq/log_store.h>
#include <rq/snapshot_store.h>
#include <stdlib.h>
#include <string.h>

struct power_loss_cache { /* result of recovery; valid until the disk changes */
    bool valid;
    uint64_t version;
    struct sim_power_loss power_loss;
};

struct recovery {
    struct env *env;
    bool live;
    struct sim_power_loss *out;
};

static int recovery_visit(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct sim_power_loss *x = ctx;

    if (index >= x->terms_cap) {
        uint64_t cap = x->terms_cap ? x->terms_cap * 2 : 1024;
        while (cap <= index)
            cap *= 2;
        x->terms = realloc(x->terms, cap * sizeof(*x->terms));
        x->terms_cap = cap;
    }
    x->terms[index] = e->term;
    return 0;
}

static int saved_index_read(struct env *e, uint64_t *index)
{
    struct catalog_files files = {.env = e, .data_dir = "data"};
    struct catalog catalog = {0};
    struct catalog_position saved;
    struct err_text why;

    const int rc = catalog_files_load(&files, &catalog, &saved, &why);
    catalog_fini(&catalog);
    *index = saved.index;
    return rc;
}

static void recovery_run(void *ctx)
{
    struct recovery *r = ctx;
    struct log_store_config config = {.dir = "data/raft", .segment_bytes = 65536};
    struct log_store_recovered found;
    struct log_store *log = NULL;
    struct snapshot_store *stored = NULL;
    struct err_text why;

    struct snapshot_place place = {.main_path = "data/db.sqlite", .live = r->live};
    r->out->rc = snapshot_store_open_placed(r->env, "data/snapshot", &place, &stored, &why);
    /* The node would repair the stored snapshot; vote and log are intact. */
    r->out->needs_repair = r->out->rc == ERR_CORRUPT && stored;
    if (r->out->rc && !r->out->needs_repair)
        return;
    r->out->default_index = snapshot_store_now(stored)->index;
    r->out->default_term = snapshot_store_now(stored)->term;
    snapshot_store_close(stored);
    r->out->rc = saved_index_read(r->env, &r->out->stored_index);
    if (r->out->rc)
        return;
    r->out->rc = log_store_open(r->env, &config, 1, recovery_visit, r->out, &found, &log, &why);
    if (r->out->rc)
        return;
    r->out->hard = found.hard;
    r->out->first_index = found.first_index;
    r->out->last_index = found.last_index;
    if (found.first_index > r->out->stored_index + 1)
        r->out->rc = ERR_CORRUPT; /* entries are missing between snapshot and log */
    log_store_close(log);
}

static void power_loss_recover(struct sim_disk *clone, uint64_t seed, bool live,
                               struct sim_power_loss *out)
{
    struct env *e = env_sim_create(clone, seed);
    struct recovery r = {.env = e, .live = live, .out = out};

    memset(out, 0, sizeof(*out));
    if (!env_sim_run(e, recovery_run, &r))
        out->rc = ERR_IO;
    env_sim_destroy(e);
}

bool sim_power_loss_sampled(const struct sim *s, uint64_t index)
{
    struct prng pick;

    prng_init(&pick, prng_mix(index, s->plan.seed));
    return prng_chance_ppm(&pick, s->plan.power_loss_ppm);
}

bool sim_power_loss_has(const struct sim_power_loss *x, uint64_t index, uint64_t term)
{
    if (x->rc)
        return false;
    if (index <= x->stored_index)
        return true; /* a snapshot contains only committed entries */
    return index >= x->first_index && index <= x->last_index && x->terms[index] == term;
}

/* Clone the disk and apply a power failure that loses all pending writes. */
struct sim_disk *sim_power_loss_clone(struct sim *s, struct sim_server *v)
{
    struct sim_disk *clone =
        sim_disk_clone_synced(host_disk(v->host), prng_mix(s->plan.seed, v->at));

    memset(&sim_disk_config(clone)->faults, 0, sizeof(struct sim_disk_faults));
    sim_disk_config(clone)->quota_bytes = 0;
    return clone;
}

bool sim_power_loss_known(const struct sim *s, const struct sim_server *v, uint64_t version)
{
    const struct power_loss_cache *c = &s->power_loss_caches[v->at];
    return c->valid && c->version == version;
}

/* Run recovery on the clone and cache the result. Destroys the clone. */
const struct sim_power_loss *sim_power_loss_learn(struct sim *s, struct sim_server *v,
                                                  struct sim_disk *clone, uint64_t version)
{
    struct power_loss_cache *c = &s->power_loss_caches[v->at];

    free(c->power_loss.terms);
    power_loss_recover(clone, s->plan.seed, v->plan->on_disk, &c->power_loss);
    sim_disk_destroy(clone);
    c->valid = true;
    c->version = version;
    return &c->power_loss;
}

const struct sim_power_loss *sim_power_loss_take(struct sim *s, struct sim_server *v)
{
    uint64_t version = sim_disk_durable_changes(host_disk(v->host));

    if (sim_power_loss_known(s, v, version))
        return &s->power_loss_caches[v->at].power_loss;
    return sim_power_loss_learn(s, v, sim_power_loss_clone(s, v), version);
}

void sim_power_loss_invalidate(struct sim *s, struct sim_server *v)
{
    s->power_loss_caches[v->at].valid = false;
}

const struct sim_power_loss *sim_power_loss_last(const struct sim *s, const struct sim_server *v)
{
    return &s->power_loss_caches[v->at].power_loss;
}

void sim_power_loss_create(struct sim *s)
{
    s->power_loss_caches = calloc(SIM_NODES_MAX, sizeof(*s->power_loss_caches));
}

void sim_power_loss_destroy(struct sim *s)
{
    for (int i = 0; i < SIM_NODES_MAX; i++)
        free(s->power_loss_caches[i].power_loss.terms);
    free(s->power_loss_caches);
}
