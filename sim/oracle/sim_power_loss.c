/* sim_power_loss.c — computes what recovery would find on the disk of a server after a power
 * failure now that loses all pending writes. It runs the shipped snapshot_store_open and
 * log_store_open on clones of the disk. A clone is cheap, because pages are shared.
 *
 * Between two checks, usually only the last segment of the log changes. So the results for the other
 * files are kept, and used again if sim_disk_durable_version shows that those files are unchanged:
 *
 *   the stored snapshot and the catalog   are not opened again
 *   the older segments                    are left out of the clone, like compacted ones */
#include "sim_int.h"
#include <rq/log_store.h>
#include <rq/snapshot_store.h>
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <stdlib.h>
#include <string.h>

#define LOG_DIR "data/raft"

/* The head of a segment (log_store_format.h). It has the last entry before that segment. */
enum { HEAD_BYTES = 512, HEAD_BASE_INDEX = 56, HEAD_BASE_TERM = 64 };

/* Divides the log into older segments, and the rest from one segment on. */
struct log_split {
    char segment[64]; /* the path of that segment; empty: there is no split */
    uint8_t head[HEAD_BYTES];
    uint64_t older_version;
};

struct power_loss_cache { /* result of recovery; valid until the disk changes */
    bool valid;
    uint64_t version;
    struct sim_power_loss power_loss;
    uint64_t recoveries;
    uint64_t snapshot_version; /* of the files from which the snapshot's part of the result comes */
    int snapshot_rc;
    struct log_split split; /* at the last segment of the log in power_loss, if that was intact */
};

struct recovery {
    struct env *env;
    bool live;
    struct sim_power_loss *out;
    struct log_store_recovered found;
    int rc;
};

static struct sim_disk *clone_of(const struct sim_disk *disk, uint64_t seed,
                                 const struct sim_disk_filter *files)
{
    struct sim_disk *clone = sim_disk_clone_synced(disk, seed, files);

    memset(&sim_disk_config(clone)->faults, 0, sizeof(struct sim_disk_faults));
    sim_disk_config(clone)->quota_bytes = 0;
    return clone;
}

/* Runs fn on a clone with the selected files, and returns its result. */
static int recovery_run(const struct sim_disk *disk, uint64_t seed,
                        const struct sim_disk_filter *files, void (*fn)(void *ctx),
                        struct recovery *r)
{
    struct sim_disk *clone = clone_of(disk, seed, files);

    r->env = env_sim_create(clone, seed);
    if (!env_sim_run(r->env, fn, r))
        r->rc = ERR_IO;
    env_sim_destroy(r->env);
    sim_disk_destroy(clone);
    return r->rc;
}

static bool begins_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

/* ---- the stored snapshot and the catalog ----------------------------------------------------- */

static bool is_of_snapshot(const void *ctx, const char *path)
{
    (void)ctx;
    return begins_with(path, "data/snapshot/") || begins_with(path, "data/databases/catalog") ||
           strcmp(path, "data/db.sqlite") == 0;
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

static void snapshot_open(void *ctx)
{
    struct recovery *r = ctx;
    const struct snapshot_place place = {.main_path = "data/db.sqlite", .live = r->live};
    struct snapshot_store *stored = NULL;
    struct err_text why;

    r->rc = snapshot_store_open_placed(r->env, "data/snapshot", &place, &stored, &why);
    /* The node would repair the stored snapshot; vote and log are intact. */
    r->out->needs_repair = r->rc == ERR_CORRUPT && stored;
    if (r->rc && !r->out->needs_repair)
        return;
    r->out->default_index = snapshot_store_now(stored)->index;
    r->out->default_term = snapshot_store_now(stored)->term;
    snapshot_store_close(stored);
    r->rc = saved_index_read(r->env, &r->out->stored_index);
}

static int snapshot_recover(struct power_loss_cache *c, const struct sim_disk *disk, uint64_t seed,
                            bool live)
{
    const struct sim_disk_filter files = {.accepts = is_of_snapshot};
    const uint64_t version = prng_mix(sim_disk_durable_version(disk, &files), live);
    struct sim_power_loss *x = &c->power_loss;
    struct recovery r = {.live = live, .out = x};

    if (version != c->snapshot_version) {
        x->needs_repair = false;
        x->default_index = x->default_term = x->stored_index = 0;
        c->snapshot_rc = recovery_run(disk, seed, &files, snapshot_open, &r);
        c->snapshot_version = version;
    }
    return c->snapshot_rc;
}

/* ---- the log --------------------------------------------------------------------------------- */

/* In the order of names, the segments come before the other files of the log. */
static bool is_before_split(const void *ctx, const char *path)
{
    const struct log_split *split = ctx;

    return begins_with(path, LOG_DIR "/") && strcmp(path, split->segment) < 0;
}

static bool is_after_split(const void *ctx, const char *path)
{
    const struct log_split *split = ctx;

    return begins_with(path, LOG_DIR "/") && strcmp(path, split->segment) >= 0;
}

/* Sets the other fields of a split from its segment. Returns false if that has no head. */
static bool split_read(struct log_split *split, const struct sim_disk *disk)
{
    const struct sim_disk_filter older = {is_before_split, split};
    size_t got = 0;

    split->older_version = sim_disk_durable_version(disk, &older);
    return sim_disk_durable_read(disk, split->segment, split->head, HEAD_BYTES, 0, &got) == 0 &&
           got == HEAD_BYTES;
}

/* Returns true if the older segments, and the head that refers to them, are as they were. */
static bool split_is_unchanged(const struct log_split *split, const struct sim_disk *disk)
{
    struct log_split now = *split;

    return split->segment[0] && split_read(&now, disk) &&
           now.older_version == split->older_version &&
           memcmp(now.head, split->head, HEAD_BYTES) == 0;
}

static void segment_seen(void *ctx, const char *path, uint64_t size)
{
    struct log_split *split = ctx;

    (void)size;
    if (begins_with(path, LOG_DIR "/") && strstr(path, ".seg"))
        (void)text_copy(split->segment, sizeof(split->segment), slice_str(path));
}

/* Returns a split at the last segment, if the recovered log x contains the entry before it. */
static struct log_split split_find(const struct sim_disk *disk, const struct sim_power_loss *x)
{
    struct log_split split = {.segment = ""};

    sim_disk_list(disk, true, segment_seen, &split);
    if (!split.segment[0] || !split_read(&split, disk))
        return (struct log_split){.segment = ""};
    const uint64_t base_index = get_u64(split.head + HEAD_BASE_INDEX);
    if (base_index < x->first_index || base_index > x->last_index ||
        x->terms[base_index] != get_u64(split.head + HEAD_BASE_TERM))
        return (struct log_split){.segment = ""};
    return split;
}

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

static void log_open(void *ctx)
{
    struct recovery *r = ctx;
    const struct log_store_config config = {.dir = LOG_DIR, .segment_bytes = 65536};
    struct log_store *log = NULL;
    struct err_text why;

    r->rc = log_store_open(r->env, &config, 1, recovery_visit, r->out, &r->found, &log, &why);
    if (r->rc == 0)
        log_store_close(log);
}

/* Recovers the log without its older segments. Returns false if that fails, or if the rest does not
 * begin where they end: a truncation or a reset has then removed entries of the older segments. */
static bool log_recover_rest(const struct log_split *split, const struct sim_disk *disk,
                             uint64_t seed, struct recovery *r)
{
    const struct sim_disk_filter rest = {is_after_split, split};

    return split_is_unchanged(split, disk) && recovery_run(disk, seed, &rest, log_open, r) == 0 &&
           r->found.compacted_index == get_u64(split->head + HEAD_BASE_INDEX) &&
           r->found.compacted_term == get_u64(split->head + HEAD_BASE_TERM);
}

static int log_recover(struct power_loss_cache *c, const struct sim_disk *disk, uint64_t seed)
{
    const struct log_split no_split = {.segment = ""};
    const struct sim_disk_filter all = {is_after_split, &no_split};
    struct sim_power_loss *x = &c->power_loss;
    struct recovery r = {.out = x};

    if (!log_recover_rest(&c->split, disk, seed, &r)) {
        const int rc = recovery_run(disk, seed, &all, log_open, &r);
        if (rc)
            return rc;
        x->first_index = r.found.first_index;
    }
    x->hard = r.found.hard;
    x->last_index = r.found.last_index;
    c->split = split_find(disk, x);
    return 0;
}

/* ---- results --------------------------------------------------------------------------------- */

static void cache_update(struct power_loss_cache *c, const struct sim_disk *disk, uint64_t seed,
                         bool live)
{
    struct sim_power_loss *x = &c->power_loss;

    x->rc = snapshot_recover(c, disk, seed, live);
    if (x->rc == 0)
        x->rc = log_recover(c, disk, seed);
    if (x->rc) {
        x->hard = (struct raft_hard){0};
        x->first_index = x->last_index = 0;
        c->split.segment[0] = '\0';
    } else if (x->first_index > x->stored_index + 1) {
        x->rc = ERR_CORRUPT; /* entries are missing between snapshot and log */
    }
}

/* Asserts that a recovery of all files has the same result. */
static void result_verify(const struct sim_power_loss *x, const struct sim_disk *disk,
                          uint64_t seed, bool live)
{
    struct power_loss_cache fresh = {.valid = false};
    const struct sim_power_loss *y = &fresh.power_loss;

    cache_update(&fresh, disk, seed, live);
    ASSERT(x->rc == y->rc && x->needs_repair == y->needs_repair);
    ASSERT(x->stored_index == y->stored_index && x->default_index == y->default_index);
    ASSERT(x->hard.term == y->hard.term && x->hard.vote == y->hard.vote);
    ASSERT(x->first_index == y->first_index && x->last_index == y->last_index);
    for (uint64_t i = x->first_index; x->rc == 0 && i <= x->last_index; i++)
        ASSERT(x->terms[i] == y->terms[i]);
    free(y->terms);
}

static const struct sim_power_loss *recover(struct sim *s, struct sim_server *v,
                                            const struct sim_disk *disk, uint64_t version)
{
    enum { VERIFY_EVERY = 100 };
    struct power_loss_cache *c = &s->power_loss_caches[v->at];
    const uint64_t seed = prng_mix(s->plan.seed, v->at);

    cache_update(c, disk, seed, v->plan->on_disk);
    if (++c->recoveries % VERIFY_EVERY == 0)
        result_verify(&c->power_loss, disk, seed, v->plan->on_disk);
    c->valid = true;
    c->version = version;
    return &c->power_loss;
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
    return clone_of(host_disk(v->host), prng_mix(s->plan.seed, v->at), NULL);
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
    const struct sim_power_loss *x = recover(s, v, clone, version);

    sim_disk_destroy(clone);
    return x;
}

const struct sim_power_loss *sim_power_loss_take(struct sim *s, struct sim_server *v)
{
    uint64_t version = sim_disk_durable_changes(host_disk(v->host));

    if (sim_power_loss_known(s, v, version))
        return &s->power_loss_caches[v->at].power_loss;
    return recover(s, v, host_disk(v->host), version);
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
