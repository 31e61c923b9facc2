/* sim_script_backup.c — a scenario in which the store loses or damages objects; oracle B3. Each lost
 * object is put back after its round, so that the checks at the end of the run apply as usual. */
#include "sim_copy.h"
#include "sim_peers.h"
#include "sim_script_ask.h"
#include <inttypes.h>
#include <rq/archive.h>
#include <rq/json/fields.h>
#include <rq/util/assert.h>
#include <stdlib.h>

enum { LOSSES = 3, PERIOD_MS = 3000, WAIT_S = 60, RANGES_MAX = 16 };

/* ---- what the leader reports ----------------------------------------------------------------- */

struct report {
    uint64_t runs, runs_with_problems, problems, index;
    bool lacks_newest, has_warnings;
    struct {
        uint64_t first, last;
    } ranges[RANGES_MAX]; /* the newest */
    size_t range_count;
};

static uint64_t number_of(const struct json_value *object, const char *key)
{
    int64_t number = 0;

    (void)json_value_i64(json_field(object, key), &number);
    return (uint64_t)number;
}

static struct report report_get(struct sim_server *leader)
{
    struct arena arena;
    struct json_fields f = {.arena = &arena};
    int status = 0;
    char *text =
        sim_single_request(leader->sim, leader, "GET", "/status?key=auto_backups.verification", "",
                           5 * ENV_S_NS, &status);

    arena_init(&arena, 1024 * 1024);
    const struct json_value *root = json_fields_parse(&f, slice_str(text ? text : ""));
    struct report r = {.runs = number_of(root, "runs"),
                       .runs_with_problems = number_of(root, "runs_with_problems"),
                       .problems = number_of(root, "problem_count"),
                       .index = number_of(root, "index"),
                       .lacks_newest = json_field_bool(&f, root, "lacks_newest"),
                       .has_warnings = json_first(json_field(root, "warnings")) != NULL};
    for (const struct json_value *g = json_first(json_field(root, "ranges")); g; g = g->next) {
        ASSERT(r.range_count < RANGES_MAX);
        r.ranges[r.range_count].first = number_of(g, "first_index");
        r.ranges[r.range_count++].last = number_of(g, "last_index");
    }
    arena_fini(&arena);
    free(text);
    return r;
}

/* Returns the report of the next verification that ends. */
static struct report report_await(struct sim_server *leader)
{
    struct report r = report_get(leader);
    const uint64_t runs = r.runs;

    for (int i = 0;
         r.runs == runs && sim_leader(leader->sim) == leader && !leader->sim->result->violated;
         i++) {
        if (i == 5 * WAIT_S)
            sim_violate(leader->sim, SIM_B3, "no verification has ended for %d s", WAIT_S);
        (void)sim_go(leader->sim, 200 * ENV_MS_NS, NULL);
        r = report_get(leader);
    }
    return r;
}

static bool report_has(const struct report *r, uint64_t index)
{
    for (size_t i = 0; i < r->range_count; i++)
        if (index >= r->ranges[i].first && index <= r->ranges[i].last)
            return true;
    return false;
}

/* ---- a restore of all databases, as `rqlited backup restore` makes it -------------------------- */

struct restore {
    struct env_job job;
    struct env *env;
    uint64_t index;
    struct archive_plan plan;
    atomic_bool cancel;
    bool is_running;
    int rc;
    struct err_text why;
};

static void restore_run(struct env_job *j)
{
    struct restore *r = (struct restore *)j;
    struct objstore_config settings;
    struct catalog all = {.count = 0};
    struct archive_restore_config c = {.access = {.env = r->env,
                                                  .download_path = "restored/download",
                                                  .timeout_ns = WAIT_S * (int64_t)ENV_S_NS,
                                                  .cancel = &r->cancel},
                                       .target = {.kind = ARCHIVE_TARGET_INDEX, .index = r->index},
                                       .dir = "restored",
                                       .plan = &r->plan,
                                       .all = &all};

    r->rc = objstore_open(r->env, "/etc/backup.json", OBJSTORE_BACKUP, &settings, &c.access.store,
                          &r->why);
    if (r->rc == 0 && settings.recipients.count > 0)
        r->rc = age_keys_parse(slice_str(SIM_AGE_IDENTITIES), AGE_IDENTITIES, &c.access.identities,
                               &r->why);
    if (r->rc == 0)
        r->rc = archive_restore(&c, &r->why);
    catalog_fini(&all);
    objstore_free(c.access.store);
}

static void restore_done(struct env_job *j)
{
    ((struct restore *)j)->is_running = false;
}

static void restore_submit(struct env *e, void *ctx)
{
    struct restore *r = ctx;

    r->env = e;
    r->is_running = true;
    env_job_submit(e, ENV_LANE_READ, &r->job);
}

/* The restored `default` is compared with the ledger at the end of the run. */
static void restore_check(struct sim_server *v, uint64_t index)
{
    static struct restore r; /* after a violation, its job outlasts this call */
    struct sim *s = v->sim;
    struct sim_copy copy = {
        .oracle = SIM_B3, .source = "verified moment", .version = 1, .may_be_empty = true};
    char path[DB_PATH_MAX];
    uint64_t size = 0;
    size_t got = 0;

    if (s->result->violated)
        return;
    r = (struct restore){.job = {.run = restore_run, .done = restore_done}, .index = index};
    (void)host_call(v->host, restore_submit, &r);
    for (int i = 0; r.is_running && i < 20 * WAIT_S; i++)
        (void)sim_go(s, 50 * ENV_MS_NS, NULL);
    sim_evaluated(s, SIM_B3);
    archive_restore_path("restored", WIRE_DEFAULT_ID, path, sizeof(path));
    if (r.is_running || r.rc != 0 || sim_disk_cache_size(host_disk(v->host), path, &size) != 0) {
        sim_violate(s, SIM_B3, "index %" PRIu64 " is reported as restorable, but: %s", index,
                    r.why.text);
        return;
    }
    uint8_t *bytes = malloc(size + 1);
    (void)!sim_disk_cache_read(host_disk(v->host), path, bytes, size, 0, &got);
    copy.index = r.plan.index == index ? index : 0; /* else each database has its own index */
    (void)sim_copy_take(s, &copy, slice_of(bytes, got));
    free(bytes);
}

/* ---- losses ---------------------------------------------------------------------------------- */

/* Half of the choices are among the newest objects, which the leader must replace. A loss of the oldest
 * manifest is not drawn, because the retention leaves the same objects. */
static struct sim_object *victim_draw(struct sim_script *g, struct archive_object *out)
{
    const uint64_t kind = PICK(&g->rng, ARCHIVE_IMAGE, ARCHIVE_IMAGE, ARCHIVE_MANIFEST,
                               g->sim->plan.services.archive ? ARCHIVE_SEGMENT : ARCHIVE_IMAGE);
    const bool wants_newest = prng_chance_ppm(&g->rng, 500000);
    struct sim_store *store = &g->sim->peers->store;
    struct sim_object *chosen = NULL;
    bool skips = kind == ARCHIVE_MANIFEST;
    struct archive_object o;

    for (size_t i = 0, count = 0; i < store->count; i++) {
        if (!archive_object_parse(slice_str(strrchr(store->objects[i].name, '/') + 1), &o) ||
            o.kind != kind)
            continue;
        if (!skips && (wants_newest ? o.last >= out->last : prng_below(&g->rng, ++count) == 0)) {
            chosen = &store->objects[i];
            *out = o;
        }
        skips = false;
    }
    return chosen;
}

static void object_spoil(struct sim_script *g, struct sim_object *o)
{
    struct sim_store *store = &g->sim->peers->store;
    const uint64_t how = prng_below(&g->rng, 4), offset = prng_below(&g->rng, o->len);

    world_trace(g->sim->world, "the store %s %s", how < 2 ? "damages" : "loses", o->name);
    if (how == 0) {
        o->bytes[offset] ^= 1;
    } else if (how == 1) {
        o->len = offset;
    } else {
        free(o->bytes);
        memmove(o, o + 1, (--store->count - (size_t)(o - store->objects)) * sizeof(*o));
    }
}

/* A loss needs no report if it has cost no moment: the uploader may have replaced the object first. */
static void loss_check(struct sim_script *g, struct sim_server *leader, const struct report *before,
                       uint64_t lost_index)
{
    struct sim *s = g->sim;
    struct sim_server *other = sim_script_other(g, leader, 0);

    /* One verification may have read the object before its loss. The next begins within a period. */
    (void)sim_go(s, PERIOD_MS * ENV_MS_NS, NULL);
    struct report r = report_await(leader);
    if (r.runs < before->runs + 2)
        r = report_await(leader);
    if (sim_leader(s) != leader)
        return;
    const bool is_reported = r.runs_with_problems > before->runs_with_problems || r.has_warnings;
    for (uint64_t i = r.range_count == RANGES_MAX ? r.ranges[0].first : 1;
         !is_reported && i <= before->index; i++)
        if (report_has(before, i) && !report_has(&r, i))
            sim_violate(s, SIM_B3, "the loss of index %" PRIu64 " is not reported", i);
    if (r.runs_with_problems > before->runs_with_problems)
        sim_script_met(g);

    uint64_t nearest = lost_index;
    while (nearest < r.index && !report_has(&r, nearest))
        nearest++;
    if (report_has(&r, nearest))
        restore_check(other, nearest);
    if (r.range_count > 0) {
        const size_t i = prng_below(&g->rng, r.range_count);
        restore_check(other, prng_range(&g->rng, r.ranges[i].first, r.ranges[i].last));
    }
    for (int i = 0; i < 4 && (r.lacks_newest || r.index < lost_index); i++)
        r = report_await(leader);
    if (!r.lacks_newest && r.index >= lost_index)
        restore_check(other, r.index);
    else if (sim_leader(s) == leader)
        sim_violate(s, SIM_B3, "the newest moment is not repaired after a loss at index %" PRIu64,
                    lost_index);
}

static void loss_play(struct sim_script *g, struct sim_server *leader)
{
    struct archive_object lost = {.last = 0};

    (void)report_await(leader); /* it may have begun before the last object was put back */
    const struct report before = report_await(leader);
    if (before.problems > 0 && sim_leader(g->sim) == leader)
        sim_violate(g->sim, SIM_B3, "an intact backup is reported to have problems");
    struct sim_object *victim = victim_draw(g, &lost);
    if (!victim)
        return;
    const struct sim_object saved = *victim;
    victim->bytes = malloc(saved.len);
    ASSERT(victim->bytes);
    memcpy(victim->bytes, saved.bytes, saved.len);
    object_spoil(g, victim);
    loss_check(g, leader, &before, lost.last);
    (void)sim_store_put(g->sim, &saved, slice_of(saved.bytes, saved.len));
    free(saved.bytes);
}

static void plan_losses(struct sim_plan *p)
{
    p->think_ns = ENV_S_NS;
    p->transaction_client_count = 0;
    p->heartbeat_timeout_ms = 1000;
    p->services = (struct sim_services){.store = p->seed % 5 ? SIM_STORE_S3 : SIM_STORE_GCS,
                                        .archive = p->seed % 4 != 0,
                                        .encrypts = p->seed % 3 != 0,
                                        .lacks_identity = p->seed % 3 == 1,
                                        .backup_ms = 4000,
                                        .archive_ms = 2000,
                                        .archive_snapshot_ms = p->seed % 2 ? 5000 : 86400000,
                                        .retention_ms = 86400000,
                                        .verify_ms = PERIOD_MS};
}

static void play_losses(struct sim_script *g, struct sim_server *leader)
{
    for (int i = 0; i < LOSSES && leader && !g->sim->result->violated; i++) {
        loss_play(g, leader);
        if (prng_chance_ppm(&g->rng, 300000)) {
            sim_server_transfer(leader);
            sim_script_pass_ms(g, 1000);
        }
        leader = sim_script_leader(g);
    }
    g->sim->plan.services.lacks_identity = false; /* for the node that is restored at the end */
}

static const struct sim_scenario losses = {
    .name = "store_loses_objects",
    .text = "the object store loses, truncates and damages objects, which the leader must find",
    .nodes = 3,
    .plan = plan_losses,
    .play = play_losses,
};

const struct sim_scenario *const sim_scripts_of_backups[] = {&losses, NULL};
