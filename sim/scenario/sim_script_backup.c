/* sim_script_backup.c — scenarios for the verification of backups (oracle B3) and for gaps (L6). Each lost
 * object is put back after its round, so that the checks at the end of the run apply as usual. */
#include "sim_copy.h"
#include "sim_peers.h"
#include "sim_script_ask.h"
#include <inttypes.h>
#include <rq/archive.h>
#include <rq/backup/newer_export.h>
#include <rq/json/fields.h>
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <sqlite3.h>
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

/* ---- named databases ------------------------------------------------------------------------- */

/* Only the script writes to them. Row n of database d has the values (n, d). */
enum { NAMED_COUNT = 2, NAMED_ROWS_MAX = 2 * LOSSES };
static const char *const named_names[NAMED_COUNT] = {"shop", "blog"};
static struct named {
    struct {
        uint64_t first, last; /* its entry has one of these indexes */
    } rows[NAMED_ROWS_MAX];
    uint32_t count;
} named[NAMED_COUNT];

struct request {
    const char *method, *target, *body;
    const char *expected; /* a part of the response */
};

/* Returns the number after the expected text. */
static uint64_t request_require(struct sim_server *v, struct request q)
{
    int status = 0;
    char *text =
        sim_single_request(v->sim, v, q.method, q.target, q.body, WAIT_S * ENV_S_NS, &status);
    const char *found = text && status < 300 ? strstr(text, q.expected) : NULL;
    const uint64_t number = found ? strtoull(found + strlen(q.expected), NULL, 10) : 0;

    if (!found)
        sim_violate(v->sim, SIM_B3, "%s %s: status %d: %s", q.method, q.target, status,
                    text ? text : "");
    free(text);
    return number;
}

static void named_write(struct sim_server *leader)
{
    char target[96], body[160];

    for (uint32_t d = 0; d < NAMED_COUNT; d++) {
        struct named *n = &named[d];
        ASSERT(n->count < NAMED_ROWS_MAX);
        (void)snprintf(target, sizeof(target), "/databases/%s", named_names[d]);
        if (n->count == 0)
            (void)request_require(leader, (struct request){"PUT", target, "", ""});
        (void)snprintf(target, sizeof(target), "/databases/%s/db/execute?transaction&raft_index",
                       named_names[d]);
        /* After a large first row, the later images are increments. */
        (void)snprintf(body, sizeof(body),
                       "[\"CREATE TABLE IF NOT EXISTS t(n,d,b)\",\"INSERT INTO t "
                       "VALUES(%u,%u,zeroblob(%d))\"]",
                       n->count + 1, d, n->count == 0 ? 40000 : 1);
        n->rows[n->count].first = node_export_position(leader->node).index + 1;
        n->rows[n->count++].last =
            request_require(leader, (struct request){"POST", target, body, "\"raft_index\":"});
    }
}

/* Returns the number of rows of database d in the file, which is changed; -1: a row is wrong. */
static int named_rows_count(uint32_t d, uint8_t *file, size_t len)
{
    sqlite3 *conn = NULL;
    sqlite3_stmt *rows = NULL;
    int rc = sqlite3_open(":memory:", &conn), count = 0;

    ASSERT(rc == SQLITE_OK);
    if (len > 19)
        file[18] = file[19] = 1; /* sqlite3_deserialize does not support the WAL format */
    rc = sqlite3_deserialize(conn, "main", file, (sqlite3_int64)len, (sqlite3_int64)len, 0);
    ASSERT(rc == SQLITE_OK);
    rc = sqlite3_prepare_v2(conn, "SELECT n, d FROM t", -1, &rows, NULL);
    const bool lacks_table = rc == SQLITE_ERROR;
    while (rows && (rc = sqlite3_step(rows)) == SQLITE_ROW &&
           sqlite3_column_int(rows, 0) == count + 1 && sqlite3_column_int(rows, 1) == (int)d)
        count++;
    (void)sqlite3_finalize(rows);
    (void)sqlite3_close(conn);
    return lacks_table || rc == SQLITE_DONE ? count : -1;
}

/* Returns the bytes of the file, which the caller frees; NULL: there is none. */
static uint8_t *file_read(struct sim_server *v, const char *path, size_t *len)
{
    uint64_t size = 0;

    if (sim_disk_cache_size(host_disk(v->host), path, &size) != 0)
        return NULL;
    uint8_t *bytes = malloc(size + 1);
    ASSERT(bytes);
    (void)!sim_disk_cache_read(host_disk(v->host), path, bytes, size, 0, len);
    return bytes;
}

static uint8_t *restored_read(struct sim_server *v, uint64_t id, size_t *len)
{
    char path[DB_PATH_MAX];

    archive_restore_path("restored", id, path, sizeof(path));
    return file_read(v, path, len);
}

/* id: in the restored catalog; 0: it lacks the name. */
static void named_check(struct sim_server *v, uint32_t d, const struct archive_plan *plan,
                        uint64_t id)
{
    size_t len = 0;
    uint8_t *file = id ? restored_read(v, id, &len) : NULL;
    const int count = file ? named_rows_count(d, file, len) : 0;
    int least = 0, most = 0;

    for (uint32_t i = 0; i < named[d].count; i++) {
        least += named[d].rows[i].last <= plan->index;
        most += named[d].rows[i].first <= max_u64(plan->index, plan->manifest.last);
    }
    if (count < least || count > most)
        sim_violate(v->sim, SIM_B3,
                    "%s is restored to index %" PRIu64 " with %d rows, not %d to %d",
                    named_names[d], plan->index, count, least, most);
    free(file);
}

/* Any node restores a dropped database by its name. The log makes a backup before the drop needless. */
static void dropped_play(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *v =
        prng_chance_ppm(&g->rng, 500000) ? leader : sim_script_other(g, leader, 0);
    const struct request back_up = {"POST", "/auto-backup", "", "index"};

    if (!g->sim->plan.services.archive)
        (void)request_require(v, back_up);
    (void)request_require(leader, (struct request){"DELETE", "/databases/shop", "", ""});
    if (prng_chance_ppm(&g->rng, 500000))
        (void)request_require(v, back_up);
    (void)request_require(
        v, (struct request){"POST", "/databases/shop/db/restore?timeout=50s", "", ""});
    const uint64_t count = request_require(
        leader, (struct request){"POST", "/databases/shop/db/query",
                                 "[\"SELECT count(*) FROM t WHERE n=rowid AND d=0\"]", "[["});
    if (count != named[0].count)
        sim_violate(g->sim, SIM_B3, "the dropped database returns with %" PRIu64 " of %u rows",
                    count, named[0].count);
}

/* ---- a restore of all databases, as `rqlited backup restore` makes it -------------------------- */

struct restore {
    struct env_job job;
    struct env *env;
    uint64_t index;
    struct archive_plan plan;
    uint64_t named_ids[NAMED_COUNT]; /* 0: absent */
    atomic_bool cancel;
    bool is_running;
    int rc;
    struct err_text why;
};

/* The caller frees a->store, also after an error. */
static int access_open(struct restore *r, struct archive_access *a)
{
    struct objstore_config settings;

    *a = (struct archive_access){.env = r->env,
                                 .download_path = "restored/download",
                                 .timeout_ns = WAIT_S * (int64_t)ENV_S_NS,
                                 .cancel = &r->cancel};
    const int rc =
        objstore_open(r->env, "/etc/backup.json", OBJSTORE_BACKUP, &settings, &a->store, &r->why);
    if (rc != 0 || settings.recipients.count == 0)
        return rc;
    return age_keys_parse(slice_str(SIM_AGE_IDENTITIES), AGE_IDENTITIES, &a->identities, &r->why);
}

static void restore_run(struct env_job *j)
{
    struct restore *r = (struct restore *)j;
    struct catalog all = {.count = 0};
    struct archive_restore_config c = {.target = {.kind = ARCHIVE_TARGET_INDEX, .index = r->index},
                                       .dir = "restored",
                                       .plan = &r->plan,
                                       .all = &all};

    r->rc = access_open(r, &c.access);
    if (r->rc == 0)
        r->rc = archive_restore(&c, &r->why);
    for (uint32_t d = 0; r->rc == 0 && d < NAMED_COUNT; d++) {
        const struct catalog_record *record = catalog_find(&all, slice_str(named_names[d]));
        r->named_ids[d] = record ? record->database.id : 0;
    }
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

/* Returns true if the job has succeeded in time. */
static bool restore_await(struct sim_server *v, struct restore *r)
{
    (void)host_call(v->host, restore_submit, r);
    for (int i = 0; r->is_running && i < 20 * WAIT_S; i++)
        (void)sim_go(v->sim, 50 * ENV_MS_NS, NULL);
    sim_evaluated(v->sim, SIM_B3);
    return !r->is_running && r->rc == 0;
}

/* The restored `default` is compared with the ledger at the end of the run. */
static void restore_check(struct sim_server *v, uint64_t index)
{
    static struct restore r; /* after a violation, its job outlasts this call */
    struct sim *s = v->sim;
    struct sim_copy copy = {
        .oracle = SIM_B3, .source = "verified moment", .version = 1, .may_be_empty = true};
    size_t got = 0;

    if (s->result->violated)
        return;
    r = (struct restore){.job = {.run = restore_run, .done = restore_done}, .index = index};
    uint8_t *bytes = restore_await(v, &r) ? restored_read(v, WIRE_DEFAULT_ID, &got) : NULL;
    if (!bytes) {
        sim_violate(s, SIM_B3, "index %" PRIu64 " is reported as restorable, but: %s", index,
                    r.why.text);
        return;
    }
    for (uint32_t d = 0; d < NAMED_COUNT; d++)
        named_check(v, d, &r.plan, r.named_ids[d]);
    /* Without segments, each database has its own index. */
    copy.index = r.plan.index == index && index >= r.plan.manifest.last ? index : 0;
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
    if (how == 0)
        o->bytes[offset] ^= 1;
    else if (how == 1)
        o->len = offset;
    else
        sim_store_lose(store, o);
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

    named_write(leader);
    (void)report_await(leader); /* it may have begun before the last object was put back */
    named_write(leader);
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
    p->family[SIM_FAMILY_WALL_JUMP] = true; /* the script makes them */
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

static int64_t jump_draw(struct sim_script *g)
{
    const int64_t ns = (int64_t)(PICK(&g->rng, 0, 0, 5, UINT64_C(90) * 86400) * ENV_S_NS);

    return prng_chance_ppm(&g->rng, 500000) ? ns : -ns;
}

static void server_restart(struct sim_script *g, struct sim_server *v)
{
    sim_script_kill(g, v);
    sim_script_restart(g, v);
}

static void play_losses(struct sim_script *g, struct sim_server *leader)
{
    memset(named, 0, sizeof(named));
    for (int i = 0; i < LOSSES && leader && !g->sim->result->violated; i++) {
        const int64_t jump_ns = jump_draw(g);
        host_wall_jump(leader->host, jump_ns);
        loss_play(g, leader);
        host_wall_jump(leader->host, -jump_ns);
        const uint64_t change = prng_below(&g->rng, 3);
        if (change == 1)
            sim_server_transfer(leader);
        else if (change == 2)
            server_restart(g, leader);
        if (change != 0)
            sim_script_pass_ms(g, 4000);
        leader = sim_script_leader(g);
    }
    if (leader && !g->sim->plan.services.lacks_identity && !g->sim->result->violated)
        dropped_play(g, leader);
    g->sim->plan.services.lacks_identity = false; /* for the node that is restored at the end */
}

static const struct sim_scenario losses = {
    .name = "store_loses_objects",
    .text = "the object store loses, truncates and damages objects, which the leader must find",
    .nodes = 3,
    .plan = plan_losses,
    .play = play_losses,
};

/* ---- restarts -------------------------------------------------------------------------------- */

/* No process leads for a tenth of the period, which is the delay of the first verification. */
enum { LONG_PERIOD_S = 50, LEADING_MS = 4000, RESTARTS_S = 90 };

static void plan_restarts(struct sim_plan *p)
{
    plan_losses(p);
    p->think_ns = 5 * ENV_S_NS;
    p->services.lacks_identity = p->services.archive = false;
    p->services.retention_ms = 0;
    p->services.verify_ms = LONG_PERIOD_S * 1000;
}

/* In odd seeds, all clocks are months ahead until the first verification. */
static void play_restarts(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const uint64_t end_ns = world_now_ns(s->world) + RESTARTS_S * ENV_S_NS;
    const int64_t ahead_ns = (int64_t)(s->plan.seed % 2 * 90 * 86400 * ENV_S_NS);
    uint32_t verifiers = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++) /* the hosts begin with different clocks */
        host_wall_jump(s->servers[i].host,
                       host_wall_ns(leader->host) - host_wall_ns(s->servers[i].host));
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        host_wall_jump(s->servers[i].host, ahead_ns);
    while (leader && !s->result->violated && world_now_ns(s->world) < end_ns) {
        sim_script_pass_ms(g, LEADING_MS);
        const struct report r = report_get(leader);
        if (verifiers > 0 && r.index == 0 && ahead_ns == 0 && sim_leader(s) == leader)
            sim_violate(s, SIM_B3, "the new leader does not report the last verification");
        if (r.runs > 0)
            sim_script_pass_ms(g, LEADING_MS); /* it stores the result, and finishes any repair */
        for (uint32_t i = 0; r.runs > 0 && verifiers == 0 && i < s->plan.node_count; i++)
            host_wall_jump(s->servers[i].host, -ahead_ns);
        verifiers += r.runs > 0;
        server_restart(g, leader);
        leader = sim_script_leader(g);
    }
    sim_evaluated(s, SIM_B3);
    sim_script_met(g);
    if (verifiers < 2 || verifiers > 4)
        sim_violate(s, SIM_B3, "%u leaders have verified the backup in %d s, with a period of %d s",
                    verifiers, RESTARTS_S, LONG_PERIOD_S);
}

static const struct sim_scenario restarts = {
    .name = "verifier_restarts",
    .text =
        "each leader is restarted after seconds, and the backup is still verified once in a period",
    .nodes = 3,
    .plan = plan_restarts,
    .play = play_restarts,
};

/* ---- a leader that lacks entries ------------------------------------------------------------- */

enum { ELECTION_UNITS = 20, ABSENCE_UNITS = 10, UPLOAD_MS = 15000 };

static void plan_lack(struct sim_plan *p)
{
    p->services = (struct sim_services){.store = SIM_STORE_S3,
                                        .archive = true,
                                        .backup_ms = 1000,
                                        .archive_ms = 200,
                                        .archive_snapshot_ms = 86400000,
                                        .retention_ms = 86400000};
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].snapshot_entries = 10;
        /* A member that gets a snapshot deletes its log, so the first leader must not need one. */
        p->nodes[i].snapshot_trailing = i == 0 ? 10 : 10000;
        p->nodes[i].segment_bytes = 4096;
    }
}

/* Returns the end of the oldest range; 0: there is none. */
static uint64_t oldest_reach(const struct sim *s)
{
    uint64_t index = 0;
    struct sim_range r;

    for (size_t i = 0; i < s->peers->store.count; i++)
        if (sim_store_range(&s->peers->store, i, &r) && (index == 0 || r.last < index))
            index = r.last;
    return index;
}

/* In odd seeds the only member with the entries is down until the archive has continued after them. */
static void play_lack(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const bool is_down = s->plan.seed % 2;
    bool others_lack = true;

    sim_script_watch(g, sim_script_all(g), ELECTION_UNITS, 6);
    sim_script_pass_ms(g, 2000);
    s->peers->all[0]->faults.refused_ppm = 1000000;
    for (uint32_t k = 0; k < 2; k++) {
        struct sim_server *v = sim_script_other(g, leader, k);
        sim_script_kill(g, v);
        sim_script_pass(g, ABSENCE_UNITS);
        sim_script_restart(g, v);
        sim_script_pass(g, ABSENCE_UNITS);
        others_lack &= v->open && node_export_first_index(v->node) > oldest_reach(s) + 1;
    }
    const bool is_met = others_lack && oldest_reach(s) != 0 && sim_leader(s) == leader;
    const uint64_t index = is_met ? node_export_position(leader->node).index : 0;
    if (is_down)
        sim_script_kill(g, leader);
    else
        sim_server_transfer(leader);
    sim_script_pass(g, ABSENCE_UNITS);
    s->peers->all[0]->faults.refused_ppm = 0;
    sim_script_pass_ms(g, UPLOAD_MS);
    if (is_down) {
        sim_script_restart(g, leader);
        sim_script_pass_ms(g, UPLOAD_MS);
    }
    if (!is_met)
        return;
    sim_script_met(g);
    if (oldest_reach(s) < index)
        sim_violate(s, SIM_L6,
                    "the archive has a gap after index %" PRIu64 ", although %s had the entries",
                    oldest_reach(s), leader->name);
}

static const struct sim_scenario lack = {
    .name = "leader_lacks_unarchived_entries",
    .text =
        "the followers catch up from snapshots while the store is down, and one becomes the leader",
    .nodes = 3,
    .plan = plan_lack,
    .play = play_lack,
};

/* ---- an export that is newer than the archive ------------------------------------------------ */

#define NEWER_EXPORT_PATH "restored/export"

static void plan_newer_export(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->services = (struct sim_services){.store = SIM_STORE_S3,
                                        .archive = true,
                                        .compress = p->seed % 2,
                                        .encrypts = p->seed % 3 == 0,
                                        .backup_ms = 1000,
                                        .archive_ms = 200,
                                        .archive_snapshot_ms = 86400000,
                                        .retention_ms = 86400000};
}

static void newer_export_run(struct env_job *j)
{
    struct restore *r = (struct restore *)j;
    struct archive_access access;

    r->rc = access_open(r, &access);
    if (r->rc == 0)
        r->rc = env_dir_create(r->env, "restored");
    if (r->rc == 0)
        r->rc = newer_export_fetch(&access, 0, NEWER_EXPORT_PATH, &r->index, &r->why);
    objstore_free(access.store);
}

/* Returns the index of the export that a restore takes; 0: it takes the archive. */
static uint64_t newer_export_index(struct sim_server *v)
{
    static struct restore r; /* after a violation, its job outlasts this call */

    r = (struct restore){.job = {.run = newer_export_run, .done = restore_done}};
    if (!restore_await(v, &r))
        sim_violate(v->sim, SIM_B3, "a restore cannot choose its source: %s", r.why.text);
    return r.index;
}

static void play_newer_export(struct sim_script *g, struct sim_server *leader)
{
    enum { USER_VERSION_LAST_BYTE = 63 }; /* in the header of a SQLite file */
    const struct request change = {"POST", "/db/execute?raft_index", "[\"PRAGMA user_version=7\"]",
                                   "\"raft_index\":"};
    struct sim *s = g->sim;
    struct sim_store *store = &s->peers->store;
    size_t len = 0;

    sim_script_pass_ms(g, UPLOAD_MS);
    store->count_max = store->count; /* only the export can still be replaced */
    const uint64_t index = request_require(leader, change);
    sim_script_pass_ms(g, UPLOAD_MS);

    uint8_t *file =
        newer_export_index(leader) == index ? file_read(leader, NEWER_EXPORT_PATH, &len) : NULL;
    if (!file || len <= USER_VERSION_LAST_BYTE || file[USER_VERSION_LAST_BYTE] != 7)
        sim_violate(s, SIM_B3, "a restore lacks index %" PRIu64 ", which the export has", index);
    free(file);

    store->count_max = 0;
    sim_script_pass_ms(g, 4 * UPLOAD_MS); /* the uploader pauses after its failures */
    if (newer_export_index(leader) != 0)
        sim_violate(s, SIM_B3, "a restore takes the export, although the archive has caught up");
    sim_script_met(g);
}

static const struct sim_scenario newer_export = {
    .name = "export_outruns_the_archive",
    .text = "a full store still takes the export, which a restore prefers until the archive has "
            "caught up",
    .nodes = 3,
    .plan = plan_newer_export,
    .play = play_newer_export,
};

const struct sim_scenario *const sim_scripts_of_backups[] = {&losses, &restarts, &lack,
                                                             &newer_export, NULL};
