/* sim_backup_model.c — creates, writes, renames, limits, drops and restores databases one after the
 * other, and keeps the state of all after each step. That list predicts each restore of a past moment:
 * of one database in the running cluster, and of all databases on a new node. The steps take several
 * retention periods, in some of which the store refuses the images of one database. */
#include "sim_api_model.h"
#include "sim_peers.h"
#include <inttypes.h>
#include <rq/util/assert.h>
#include <stdlib.h>

enum { STEPS_PER_PHASE = 30, MOMENTS_MAX = 4 * STEPS_PER_PHASE };
enum { DEFAULT = 1, STEADY = 2 }; /* positions of the databases that are only written */
/* A moment with at most this age stays within the retention period until its restore has ended. */
enum { RECENT_MS = 7000 };

/* In the order of the list of databases. */
static const char *const names[] = {"blog", "default", "shop", "shop-2", "wiki"};
enum { NAME_COUNT = sizeof(names) / sizeof(names[0]) };

struct database {
    unsigned number; /* stays the same after a rename; 0: the name is free */
    unsigned rows, sum;
    unsigned requests; /* its limit; 0: none */
};

struct moment {
    uint64_t index, ms;
    struct database at[NAME_COUNT];
};

struct model {
    struct sim_player *player;
    struct moment now, past[MOMENTS_MAX];
    size_t past_count;
    struct database dropped[NAME_COUNT]; /* the last one under each name */
    uint64_t dropped_ms[NAME_COUNT];
    unsigned numbers;
};

static uint64_t draw(struct model *m, uint64_t count)
{
    return prng_below(&m->player->rng, count);
}

static uint64_t wall_ms(const struct model *m)
{
    return (uint64_t)host_wall_ns(m->player->sim->servers[0].host) / ENV_MS_NS;
}

static bool continues(const struct model *m)
{
    return !m->player->failed && !m->player->sim->result->violated;
}

static void moment_keep(struct model *m)
{
    sim_player_run(m->player, "settle\nwait 0.01s");
    if (!continues(m))
        return;
    m->now.index = node_catalog(sim_leader(m->player->sim)->node)->index;
    m->now.ms = wall_ms(m);
    ASSERT(m->past_count < MOMENTS_MAX);
    m->past[m->past_count++] = m->now;
    sim_player_run(m->player, "wait 0.01s");
}

static bool archive_reaches(const struct model *m, const struct moment *x)
{
    const struct sim_store *store = &m->player->sim->peers->store;
    struct sim_range r;

    for (size_t i = 0; i < store->count; i++)
        if (sim_store_range(store, i, &r) && r.last >= x->index && r.last_ms >= x->ms)
            return true;
    return false;
}

/* Waits until the archive has it. Defines {target}, by its index or by its time. */
static const struct moment *recent_draw(struct model *m, bool by_time)
{
    const struct moment *x = &m->past[m->past_count - 1];
    char time[ARCHIVE_TIME_MAX];

    for (uint64_t back = draw(m, 12); back > 0 && x > m->past; back--)
        x -= x[-1].ms + RECENT_MS > wall_ms(m);
    /* Uploads also wait while the retention removes objects. */
    while (continues(m) && !archive_reaches(m, x) && x->ms + RECENT_MS > wall_ms(m))
        sim_player_run(m->player, "wait 0.1s");
    if (by_time)
        sim_player_run(m->player, "define target %s", archive_time_text(x->ms, time));
    else
        sim_player_run(m->player, "define target %" PRIu64, x->index);
    return x;
}

/* to: "self" or a role. */
static void database_check(struct model *m, const char *to, const char *name,
                           const struct database *d)
{
    char limit[32] = "";

    if (d->requests)
        (void)snprintf(limit, sizeof(limit), "\"requests\":%u", d->requests);
    sim_player_run(m->player,
                   "to %s\n{at %s}/query | [\"SELECT count(*), ifnull(sum(v),0) FROM t\"]\n"
                   "{rows [%u,%u]}\nto %s\nGET /databases/%s?brief\n200\nhas \"limits\":{%s}",
                   to, name, d->rows, d->sum, to, name, limit);
}

/* The database that had the name, or else the one that has it now. Returns NULL if neither existed. */
static const struct database *named_at(const struct model *m, const struct moment *x, size_t name)
{
    if (x->at[name].number)
        return &x->at[name];
    for (size_t i = 0; i < NAME_COUNT; i++)
        if (x->at[i].number && x->at[i].number == m->now.at[name].number)
            return &x->at[i];
    return NULL;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* The first row is large, so that later images are increments. */
static void row_add(struct model *m, size_t name)
{
    struct database *d = &m->now.at[name];
    const unsigned value = (unsigned)draw(m, 1000000);

    sim_player_run(m->player,
                   "{at %s}/execute?transaction | [\"CREATE TABLE IF NOT EXISTS t(v, pad);"
                   "INSERT INTO t VALUES(%u,zeroblob(%d))\"]\n{done}",
                   names[name], value, d->rows == 0 ? 30000 : 1000);
    d->rows++;
    d->sum += value;
}

static void create(struct model *m, size_t name)
{
    sim_player_run(m->player, "PUT /databases/%s\n201", names[name]);
    m->now.at[name] = (struct database){.number = ++m->numbers};
    row_add(m, name);
}

static void drop(struct model *m, size_t name)
{
    sim_player_run(m->player, "DELETE /databases/%s\n200", names[name]);
    m->dropped[name] = m->now.at[name];
    m->dropped_ms[name] = wall_ms(m);
    m->now.at[name] = (struct database){0};
}

static void rename_to(struct model *m, size_t name, size_t new_name)
{
    sim_player_run(m->player, "PATCH /databases/%s | {\"name\":\"%s\"}\n200", names[name],
                   names[new_name]);
    m->now.at[new_name] = m->now.at[name];
    m->now.at[name] = (struct database){0};
}

static void limit_change(struct model *m, size_t name)
{
    m->now.at[name].requests = 100 + (unsigned)draw(m, 100);
    sim_player_run(m->player, "PATCH /databases/%s | {\"limits\":{\"requests\":%u}}\n200",
                   names[name], m->now.at[name].requests);
}

static void dropped_restore(struct model *m, size_t name)
{
    sim_player_run(m->player, "{at %s}/restore\n200 or 201", names[name]);
    m->now.at[name] = m->dropped[name];
    m->now.at[name].number = ++m->numbers;
    database_check(m, "self", names[name], &m->now.at[name]);
}

/* A database that exists keeps its limits. */
static void past_restore(struct model *m, size_t name)
{
    const struct database *then = named_at(m, recent_draw(m, draw(m, 2)), name);
    struct database *d = &m->now.at[name];

    sim_player_run(m->player, "{at %s}/restore | {\"at\":\"{target}\"}\n%s", names[name],
                   then ? "200 or 201" : "404");
    if (!then)
        return;
    if (!d->number)
        *d = (struct database){.number = ++m->numbers, .requests = then->requests};
    d->rows = then->rows;
    d->sum = then->sum;
    database_check(m, "self", names[name], d);
}

static void step_run(struct model *m)
{
    const size_t name = draw(m, NAME_COUNT), other = draw(m, NAME_COUNT);
    const bool exists = m->now.at[name].number != 0;
    const bool may_go = exists && name != DEFAULT && name != STEADY;
    const bool was_dropped =
        m->dropped[name].number && m->dropped_ms[name] + RECENT_MS > wall_ms(m);
    const uint64_t dice = draw(m, 100);

    if (!exists && was_dropped && dice < 60)
        dropped_restore(m, name);
    else if (dice >= 88)
        past_restore(m, name);
    else if (!exists)
        create(m, name);
    else if (may_go && dice < 25)
        drop(m, name);
    else if (may_go && dice < 55 && !m->now.at[other].number)
        rename_to(m, name, other);
    else if (name != DEFAULT && dice >= 80)
        limit_change(m, name);
    else
        row_add(m, name);
}

/* ---- checks ---------------------------------------------------------------------------------- */

static void fork_check(struct model *m)
{
    const size_t name = draw(m, NAME_COUNT);
    const struct database *then = named_at(m, recent_draw(m, draw(m, 2)), name);

    sim_player_run(m->player, "PUT /databases/past | {\"from\":\"%s\",\"at\":\"{target}\"}\n%d",
                   names[name], then ? 201 : 404);
    if (!then)
        return;
    database_check(m, "self", "past", then);
    sim_player_run(m->player, "DELETE /databases/past\n200");
}

static void cluster_check(struct model *m, const struct moment *x, const char *flag)
{
    struct sim_text list = {0};

    sim_player_run(m->player,
                   "launch -auto-restore=/etc/backup.json -restore-%s={target}\n"
                   "to stranger\nwithin 20s\nGET /readyz\n200",
                   flag);
    for (size_t i = 0; i < NAME_COUNT; i++) {
        if (!x->at[i].number)
            continue;
        database_check(m, "stranger", names[i], &x->at[i]);
        sim_text_add(&list, "%s{\"name\":\"%s\",<flat>{<flat>}}", list.len ? "," : "", names[i]);
    }
    sim_player_run(m->player,
                   "to stranger\nGET /databases\n200 | {\"databases\":[%s]}\nkill stranger",
                   list.data);
    sim_text_free(&list);
}

static void phase_run(struct model *m)
{
    for (int i = 1; i <= STEPS_PER_PHASE && continues(m); i++) {
        step_run(m);
        if (i % 5 == 0)
            row_add(m, STEADY);
        moment_keep(m);
        sim_player_run(m->player, "wait 0.%us", (unsigned)draw(m, 8));
        if (i % 4 == 0)
            fork_check(m);
        if (i % 15 == 0)
            cluster_check(m, recent_draw(m, i % 2), i % 2 ? "to" : "index");
        if (i == STEPS_PER_PHASE / 2 + 1)
            sim_player_run(m->player, "elect self");
    }
}

/* After two periods of writes to one database, nothing older is left but the images that it needs. */
static void expiry_check(struct model *m)
{
    const struct moment *last = &m->past[m->past_count - 1];

    for (int i = 0; i < 14; i++) {
        row_add(m, DEFAULT);
        sim_player_run(m->player, "wait 2s");
    }
    sim_player_run(m->player,
                   "PUT /databases/past | {\"from\":\"default\",\"at\":%" PRIu64 "}\n400\n"
                   "store has 3 7 manifest\nstore has 5 12 log\nstore has 0 0 dropped\n"
                   "store has 1 2 end",
                   last->index);
}

/* While clients' loads have all places, a restore waits for one of them. */
static void places_check(struct sim_player *p)
{
    for (int i = 1; i <= LIMIT_LOADS; i++)
        sim_player_run(p,
                       "PUT /databases/slow%d\n201\nconnection %d\nto leader\nraw\n"
                       "| POST /databases/slow%d/db/load HTTP/1.1␍⏎Host: sim␍⏎"
                       "Content-Length: 8192␍⏎␍⏎SQLite format 3«00»\nsilent 0.01s",
                       i, i, i);
    sim_player_run(p, "connection %d\nto leader\n{at old}/restore\nsilent 2s", LIMIT_LOADS + 1);
    for (int i = 1; i <= LIMIT_LOADS; i++)
        sim_player_run(p, "connection %d\ndisconnect\nDELETE /databases/slow%d\n200", i, i);
    sim_player_run(p, "connection %d\n200 or 201\nDELETE /databases/old\n200", LIMIT_LOADS + 1);
}

/* The store gets no further object until the retention has removed some. */
static void full_store_check(struct model *m)
{
    sim_player_run(m->player, "store fills");
    row_add(m, STEADY);
    /* One retention period, an attempt that removes the objects, and the next attempt. */
    sim_player_run(m->player, "wait 25s\ndefine target latest");
    cluster_check(m, &m->now, "to");
    sim_player_run(m->player, "store heals");
}

/* An earlier snapshot and the log make up for a damaged image. */
static void damage_check(struct model *m)
{
    row_add(m, STEADY);
    sim_player_run(m->player,
                   "POST /auto-backup\n200\nwait 4s\nstore damages image %s\ndefine target latest",
                   names[STEADY]);
    cluster_check(m, &m->now, "to");
}

void sim_backup_model_run(struct sim_player *p)
{
    struct model *m = calloc(1, sizeof(*m));

    ASSERT(m);
    places_check(p);
    m->player = p;
    m->now.at[DEFAULT].number = ++m->numbers;
    row_add(m, DEFAULT);
    create(m, STEADY);
    sim_player_run(p, "wait 4s");
    moment_keep(m);
    phase_run(m);
    sim_player_run(p, "store refuses %s", names[STEADY]);
    phase_run(m);
    sim_player_run(p, "store heals");
    phase_run(m);
    if (continues(m)) {
        expiry_check(m);
        sim_player_run(p, "GET /status?key=auto_backups.verification.runs_with_problems\n200 | 0");
        full_store_check(m);
        damage_check(m);
    }
    free(m);
}
