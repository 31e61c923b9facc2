/* sim_script_offline.c — `rqlited data export` reads copies of the leader's disk after a power
 * failure, with and without damage (oracle B4). */
#include "env/env_sim.h"
#include "sim_script_ask.h"
#include <rq/offline.h>
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

#define EXPORT_PATH "out/export.db"

enum { WRITES = 36, WRITES_PER_COPY = 4, DAMAGED_COPIES = 6 };

struct attempt {
    struct env *env;
    int rc;
    struct err_text why, problem; /* problem: the last one that was reported; "": none */
    bool ignores_write;           /* a note has said that the last write is incomplete */
    enum offline_state state;     /* of `default` */
};

static void on_found(void *ctx, enum offline_finding kind, const char *text)
{
    struct attempt *x = ctx;

    if (kind == OFFLINE_PROBLEM)
        (void)err_set(&x->problem, 0, "%s", text);
    else if (strstr(text, "an incomplete write"))
        x->ignores_write = true;
}

static void on_progress(void *ctx, const char *step, uint64_t done, uint64_t total)
{
    (void)ctx;
    (void)step;
    (void)done;
    (void)total;
}

static void export_run(void *ctx)
{
    static const atomic_bool never;
    struct attempt *x = ctx;
    const struct offline_config config = {.env = x->env,
                                          .dir = "data",
                                          .cancel = &never,
                                          .found = on_found,
                                          .progress = on_progress,
                                          .ctx = x};
    struct offline *o = NULL;

    x->rc = env_dir_create(x->env, "out");
    if (x->rc == 0)
        x->rc = env_dir_sync(x->env, ".");
    if (x->rc == 0)
        x->rc = offline_open(&config, &o, &x->why);
    if (x->rc == 0)
        x->rc = offline_replay(o, 0, "out", EXPORT_PATH, &x->why);
    if (x->rc == 0)
        x->rc = env_dir_sync(x->env, "out");
    if (x->rc == 0)
        x->state = offline_database(o, 0)->state;
    offline_close(o);
}

/* Returns how many of the first writes the exported file has; -1: it has anything else. */
static int writes_count(const struct sim_disk *disk)
{
    static const char sql[] = "SELECT n, v = printf('%.*c', 300 * n, 'x') FROM exported";
    uint64_t size = 0;
    size_t len = 0;
    sqlite3 *conn = NULL;
    sqlite3_stmt *rows = NULL;
    int count = 0;

    if (sim_disk_durable_size(disk, EXPORT_PATH, &size) != 0 || size < WIRE_PAGE_BYTES)
        return -1;
    uint8_t *file = malloc(size);
    int rc = sim_disk_durable_read(disk, EXPORT_PATH, file, size, 0, &len);
    ASSERT(rc == 0);
    file[18] = file[19] = 1; /* sqlite3_deserialize does not support the WAL format */
    (void)sqlite3_open(":memory:", &conn);
    (void)sqlite3_deserialize(conn, "main", file, (sqlite3_int64)len, (sqlite3_int64)len, 0);
    const bool lacks_table = sqlite3_prepare_v2(conn, sql, -1, &rows, NULL) == SQLITE_ERROR;
    while (rows && (rc = sqlite3_step(rows)) == SQLITE_ROW &&
           sqlite3_column_int(rows, 0) == count + 1 && sqlite3_column_int(rows, 1))
        count++;
    (void)sqlite3_finalize(rows);
    (void)sqlite3_close(conn);
    free(file);
    return lacks_table || rc == SQLITE_DONE ? count : -1;
}

static bool is_truthful(const struct attempt *x, int found, int acknowledged, bool has_damage)
{
    const bool has_problem = x->problem.text[0] != '\0';

    if (!has_damage)
        return x->state == OFFLINE_COMPLETE && found == acknowledged && !has_problem;
    /* Damage to the last batch can look like an interrupted write. */
    if (x->state == OFFLINE_COMPLETE)
        return found == acknowledged || (found == acknowledged - 1 && x->ignores_write);
    return has_problem && (x->state != OFFLINE_OUTDATED || found >= 0);
}

/* damaged: a part of the path of a file in which a bit flips; NULL: none does. */
static void copy_check(struct sim_script *g, struct sim_server *v, int acknowledged,
                       const char *damaged)
{
    struct sim_disk *disk = sim_disk_clone(host_disk(v->host), prng_u64(&g->rng));

    sim_disk_power_cut(disk);
    const bool has_damage = damaged && sim_disk_rot(disk, damaged);
    struct attempt x = {.env = env_sim_create(disk, prng_u64(&g->rng))};
    const bool has_returned = env_sim_run(x.env, export_run, &x);
    const int found = writes_count(disk);

    sim_evaluated(g->sim, SIM_B4);
    if (!has_returned || x.rc != 0)
        sim_violate(g->sim, SIM_B4, "the export fails: %s", x.why.text);
    else if (!is_truthful(&x, found, acknowledged, has_damage))
        sim_violate(g->sim, SIM_B4, "%s damage, the export has state %d and %d of %d writes: %s",
                    has_damage ? "with" : "without", (int)x.state, found, acknowledged,
                    x.problem.text);
    if (x.problem.text[0])
        sim_script_met(g);
    env_sim_destroy(x.env);
    sim_disk_destroy(disk);
}

static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->nodes[0].on_disk = p->seed % 2 == 0;
    p->nodes[0].segment_bytes = 16384;
}

static void play(struct sim_script *g, struct sim_server *leader)
{
    char body[160];

    for (int n = 1; n <= WRITES && !g->sim->result->violated; n++) {
        (void)snprintf(body, sizeof(body),
                       "[\"CREATE TABLE IF NOT EXISTS exported(n,v);"
                       "INSERT INTO exported VALUES(%d,printf('%%.*c',%d,'x'))\"]",
                       n, 300 * n);
        sim_require_post(g, leader, "/db/execute", body, "\"rows_affected\":1", "a write");
        if (n % WRITES_PER_COPY != 0)
            continue;
        copy_check(g, leader, n, NULL);
        for (int i = 0; i < DAMAGED_COPIES; i++)
            copy_check(g, leader, n, i % 2 ? ".seg" : "data/");
    }
}

static const struct sim_scenario offline_export = {
    .name = "export_of_a_stopped_node",
    .text = "after a power failure, an export has all writes, or it reports the damage",
    .nodes = 1,
    .plan = plan,
    .play = play,
};

const struct sim_scenario *const sim_scripts_of_exports[] = {&offline_export, NULL};
