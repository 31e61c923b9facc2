/* Tests the log archive in the simulated world (docs/reference/backups.md). Three nodes archive
 * to one store, which this file implements in place of the objstore module. A fourth host restores.
 *
 * The model computes the value of table t after each committed entry, without SQLite.
 *
 *   archive_test_archive [RESTORES [FIRST_SEED [TESTS]]] */
#include "../node/node_state.h"
#include "archive_int.h"
#include "node_load_int.h"

#include <env/world.h>
#include <rq/api.h>
#include <rq/archive/verify.h>
#include <rq/env_impl.h>
#include <rq/node/leader.h>
#include <rq/wire/delta.h>
#include <sqlite3.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

enum {
    NODES = 3,
    TENANTS = 4,
    STEPS = 70,
    ENTRIES_MAX = 8192,
    OBJECTS_MAX = 4096,
    RESTORES_PER_SEED = 20,
    PRIME = 1000003,
    LOADED = 7
};
#define UPDATE_HEAD "UPDATE t SET v = (v * 31 + "
static const char schema[] = "CREATE TABLE IF NOT EXISTS t AS SELECT 0 AS v, 0 AS other";
static uint64_t restores = RESTORES_PER_SEED, first_seed = 1;
static const char *build; /* of the nodes; NULL: the real one */
static enum { SNAPSHOTS_PASS, SNAPSHOTS_WAIT, SNAPSHOTS_FAIL } snapshots; /* at their upload */
static uint64_t interval_ms = 200, chunk_bytes; /* of rounds; of loads, 0: default */
static bool has_tenants;                        /* databases other than `default` */
static bool has_segments = true;
static int64_t grace_s;
static uint64_t piece_bytes = UINT64_MAX, backlog_bytes = UINT32_MAX;
static uint64_t merge_count;
static bool listings_wait; /* those of a leader */
static bool store_is_directory;
static unsigned char *load_bytes;
static sqlite3_int64 load_size;

static struct {
    struct world *world;
    struct prng rng;
    struct member {
        struct host *host;
        struct node *node;
        struct archive *archive;
        struct env_timer timer;
        bool joined;
    } members[NODES];
    bool writes, has_wrong_clock;
    unsigned next_id;
    uint64_t trailing;

    struct object {
        char name[ARCHIVE_NAME_MAX];
        uint8_t *bytes;
        size_t len;
        bool visible, delayed; /* delayed: its request has failed, and is executed later */
    } objects[OBJECTS_MAX];
    size_t object_count;
    char claims[ARCHIVE_CLAIMS_MAX][ARCHIVE_NAME_MAX]; /* "": free */
    unsigned failure_percent;
    bool refuses_images; /* except those of `default` */
    const char *held;    /* downloads of objects with this extension wait */
    bool is_waiting;
    uint64_t ns_per_byte; /* of uploads */
    unsigned loads;       /* that have succeeded */
    int64_t retention_s, snapshot_s;
    bool omits_retention;

    uint64_t last; /* of the model */
    int64_t value[ENTRIES_MAX];
    uint64_t ms[ENTRIES_MAX];
    bool key_used[ENTRIES_MAX];
    unsigned installed_files; /* by loads and by VACUUM */

    struct host *restorer;
    struct env_job job;
    struct archive_target target;
    struct archive_plan plan;
    struct slice database;
    struct catalog others;
    struct wire_database records[TENANTS];
    bool restoring, may_omit;
    int rc;
    struct err_text why;
} t;

static bool chance(unsigned percent)
{
    return prng_below(&t.rng, 100) < percent;
}

/* ---- the store ------------------------------------------------------------------------------- */

#pragma GCC diagnostic ignored "-Wunused-parameter"

int objstore_open(struct env *e, const char *path, enum objstore_use use,
                  struct objstore_config *config, struct objstore **out, struct err_text *why)
{
    *config = (struct objstore_config){.archive = has_segments,
                                       .omits_retention = t.omits_retention,
                                       .archive_backlog_bytes = backlog_bytes,
                                       .archive_piece_bytes = piece_bytes,
                                       .archive_merge_count = merge_count,
                                       .archive_grace_ns = grace_s * (int64_t)ENV_S_NS,
                                       .interval_ns = (int64_t)ENV_S_NS,
                                       .archive_interval_ns = (int64_t)(interval_ms * ENV_MS_NS),
                                       .archive_snapshot_ns = t.snapshot_s * (int64_t)ENV_S_NS,
                                       .archive_retention_ns = t.retention_s * (int64_t)ENV_S_NS};
    *out = (struct objstore *)e;
    return 0;
}

void objstore_free(struct objstore *s)
{
}

const char *objstore_destination(const struct objstore *s)
{
    return "store";
}

bool objstore_is_directory(const struct objstore *s)
{
    return store_is_directory;
}

void objstore_count_stalls(struct objstore *s, atomic_uint *count)
{
}

static struct object *object_find(const char *name)
{
    for (size_t i = 0; i < t.object_count; i++)
        if (strcmp(t.objects[i].name, name) == 0)
            return &t.objects[i];
    return NULL;
}

static bool is_of_snapshot(const char *name)
{
    return !strstr(name, ".log") && !strstr(name, ".end");
}

static struct archive_object fields_of(const struct object *o)
{
    struct archive_object fields;
    assert_true(archive_object_parse(slice_str(o->name), &fields));
    return fields;
}

/* Returns the place of this claim, or else a free one. */
static char *claim_find(const char *name)
{
    for (size_t i = 0; i < ARCHIVE_CLAIMS_MAX; i++)
        if (strcmp(t.claims[i], name) == 0)
            return t.claims[i];
    assert_true(name[0] != '\0');
    return claim_find("");
}

static int claim_set(const char *name, const char *content)
{
    if (chance(t.failure_percent))
        return ERR_REFUSED;
    (void)snprintf(claim_find(name), ARCHIVE_NAME_MAX, "%s", content);
    return chance(t.failure_percent) ? ERR_TIMEOUT : 0;
}

int objstore_archive_list_folder(struct objstore *s, const char *folder, struct objstore_visitor v,
                                 const atomic_bool *cancel, struct err_text *why)
{
    for (size_t i = 0; i < ARCHIVE_CLAIMS_MAX; i++)
        if (t.claims[i][0] != '\0')
            v.visit(v.ctx, slice_str(t.claims[i] + strlen(folder)));
    return 0;
}

int objstore_archive_put(struct objstore *s, const char *name, struct env_file *from,
                         uint64_t bytes, const atomic_bool *cancel, struct err_text *why)
{
    static uint8_t copies[2][1 << 22]; /* two jobs upload at the same time */
    uint8_t *copy = copies[is_of_snapshot(name)];
    size_t len;
    if (strchr(name, '/'))
        return claim_set(name, name);
    while (snapshots == SNAPSHOTS_WAIT && is_of_snapshot(name))
        (void)env_job_sleep((struct env *)s, 50 * ENV_MS_NS, cancel);
    if (snapshots == SNAPSHOTS_FAIL && is_of_snapshot(name))
        return ERR_REFUSED;
    if (t.refuses_images && strstr(name, ".image") && strncmp(name + 16, "-0-", 3) != 0)
        return ERR_REFUSED;
    if (t.ns_per_byte)
        (void)env_job_sleep((struct env *)s, bytes * t.ns_per_byte, cancel);
    assert_true(bytes < sizeof(copies[0]));
    assert_true(t.object_count < OBJECTS_MAX);
    if (chance(t.failure_percent) || env_file_read(from, copy, bytes, 0, &len) != 0)
        return ERR_REFUSED;
    struct object *o = object_find(name) ? object_find(name) : &t.objects[t.object_count++];
    (void)snprintf(o->name, sizeof(o->name), "%s", name);
    o->bytes = memcpy(realloc(o->bytes, len), copy, len);
    o->len = len;
    o->delayed = !o->visible && chance(t.failure_percent);
    o->visible = !o->delayed;
    return o->delayed || chance(t.failure_percent) ? ERR_TIMEOUT : 0;
}

int objstore_archive_get(struct objstore *s, const char *name, struct env_file *into,
                         int64_t timeout_ns, const atomic_bool *cancel, struct err_text *why)
{
    const struct object *o = object_find(name);
    while ((t.is_waiting = t.held && strstr(name, t.held)))
        (void)env_job_sleep(host_env(t.restorer), 50 * ENV_MS_NS, cancel);
    int rc = o->visible ? env_file_truncate(into, 0) : ERR_NOT_FOUND;
    return rc ? rc : env_file_write(into, o->bytes, o->len, 0);
}

int objstore_archive_remove(struct objstore *s, const char *name, const atomic_bool *cancel,
                            struct err_text *why)
{
    if (strchr(name, '/'))
        return claim_set(name, "");
    if (chance(t.failure_percent))
        return ERR_REFUSED;
    object_find(name)->visible = false;
    return chance(t.failure_percent) ? ERR_TIMEOUT : 0;
}

int64_t objstore_oldest_stamp(struct objstore *s, const atomic_bool *cancel)
{
    return 0;
}

int objstore_archive_list(struct objstore *s, struct objstore_visitor v, const atomic_bool *cancel,
                          struct err_text *why)
{
    for (const struct member *m = t.members; listings_wait && m < t.members + NODES; m++)
        if (m->node && m->node->env == (struct env *)s && m->node->view.role == RAFT_LEADER)
            while (listings_wait)
                (void)env_job_sleep(m->node->env, 50 * ENV_MS_NS, cancel);
    v.visit(v.ctx, slice_str("1-2-3-4-5.txt"));
    for (size_t i = t.object_count; i-- > 0;) {
        struct object *o = &t.objects[i];
        if (o->visible)
            v.visit(v.ctx, slice_str(o->name));
        o->visible = o->visible || o->delayed;
        o->delayed = false;
    }
    return chance(t.failure_percent) ? ERR_TIMEOUT : 0;
}

struct selection {
    const char *prefix, *first;
    struct objstore_visitor visitor;
};

static void name_select(void *ctx, struct slice name)
{
    const struct selection *x = ctx;

    if (slice_begins_with(name, x->prefix) &&
        strncmp((const char *)name.data, x->first, strlen(x->first)) >= 0)
        x->visitor.visit(x->visitor.ctx, name);
}

int objstore_archive_list_from(struct objstore *s, const char *prefix, const char *first,
                               struct objstore_visitor v, const atomic_bool *cancel,
                               struct err_text *why)
{
    const struct objstore_visitor selector = {name_select, &(struct selection){prefix, first, v}};

    return objstore_archive_list(s, selector, cancel, why);
}

bool objstore_archive_needs_prefetch(const struct objstore *s, const char *name)
{
    return false;
}

void objstore_archive_prefetch(struct objstore *s, const char *const *names, size_t count,
                               const atomic_bool *cancel)
{
    fail();
}

int objstore_recipients_read(const struct objstore *s, struct age_keys *out, struct err_text *why)
{
    return ERR_NOT_SUPPORTED;
}

/* ---- the cluster and the model --------------------------------------------------------------- */

/* An entry lists the commands of its requests, also of those with a known key. */
static void model_apply(const struct db_entry *e)
{
    struct wire_delta delta;
    struct wire_cmd cmd;
    struct slice user, sql;
    for (; (has_tenants || e->kind != RAFT_ENTRY_NORMAL) && t.last + 1 < e->index; t.last++)
        t.value[t.last + 1] = t.value[t.last];
    assert_int_equal(e->index, ++t.last);
    assert_true(t.last < ENTRIES_MAX);
    int64_t *v = &t.value[t.last];
    *v = v[-1];
    if (e->kind != RAFT_ENTRY_NORMAL)
        return;
    assert_int_equal(wire_cmd_open(e->payload, true, &cmd), 0);
    t.ms[t.last] = archive_ms(cmd.wall_ns);
    if (cmd.kind == WIRE_CMD_LOAD_INSTALL) {
        *v = LOADED;
        t.installed_files++;
    }
    if (cmd.kind != WIRE_CMD_DELTA)
        return;
    wire_delta_open(&cmd, &delta);
    if (delta.flags & WIRE_DELTA_FILE)
        t.installed_files++;
    while (wire_delta_next_command(&delta.commands, &user, &sql)) {
        if (sql.len < strlen(UPDATE_HEAD) || memcmp(sql.data, UPDATE_HEAD, strlen(UPDATE_HEAD)))
            continue;
        long id = strtol((const char *)sql.data + strlen(UPDATE_HEAD), NULL, 10);
        if (!t.key_used[id])
            *v = (*v * 31 + id) % PRIME;
        t.key_used[id] = true;
    }
}

static void applied(void *ctx, uint64_t id, uint64_t index, const struct db_entry *entries,
                    uint32_t count, const struct db_state *state)
{
    (void)state;
    if (id != 0)
        return;
    for (uint32_t i = 0; i < count; i++)
        if (entries[i].index > t.last)
            model_apply(&entries[i]);
}

static void answered(void *ctx, const struct node_answer *a)
{
}

/* Some requests repeat an old idempotency key. Only the checksum checks the column `other`. */
static void write_one(struct member *m)
{
    unsigned id = t.next_id && chance(20) ? (unsigned)prng_below(&t.rng, t.next_id) : t.next_id++;
    bool vacuum = chance(1);
    char key[16], sql[160];
    struct buf b;
    (void)snprintf(key, sizeof(key), "%uk", id);
    (void)snprintf(sql, sizeof(sql),
                   UPDATE_HEAD "%u) %% %d, other = random() || total_changes() || "
                               "julianday() WHERE rowid = 1",
                   id, PRIME);
    buf_init(&b, 4096);
    wire_cmd_begin(&b, WIRE_CMD_EXECUTE, 0, slice_str(vacuum ? "" : key));
    if (!vacuum && id < 20)
        wire_cmd_statement(&b, slice_str(schema));
    wire_cmd_statement(&b, slice_str(vacuum ? "VACUUM" : sql));
    assert_int_equal(wire_cmd_finish(&b), 0);
    const struct node_request r = {
        .f = {.kind = WIRE_EXECUTE, .timeout_ms = 1000, .payload = buf_slice(&b)}};
    (void)!node_submit(m->node, &r, answered, NULL, NULL);
    buf_fini(&b);
}

static void load_taken(void *ctx)
{
    node_load_give(((struct node *)ctx)->loads->at[0], slice_of(load_bytes, (size_t)load_size),
                   true);
}

static void load_done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                      const char *served_by)
{
    t.loads += rc == 0;
}

static void joined(void *ctx, int rc, const char *why)
{
    ((struct member *)ctx)->joined = rc == 0;
}

static void load_begin(struct env *e, void *ctx)
{
    struct member *m = ctx;
    const struct node_load_args load = {.bytes = (uint64_t)load_size,
                                        .timeout_ms = 1000,
                                        .taken = load_taken,
                                        .done = load_done,
                                        .ctx = m->node};
    struct node_load *upload;
    (void)!node_load_begin(m->node, &load, &upload);
}

static void tick(struct env_timer *timer)
{
    struct member *m = timer->ctx;
    env_timer_arm(timer, 50 * ENV_MS_NS);
    if (!m->joined)
        m->joined = node_join(m->node, "a:4002", 1000, joined, m) == 0;
    if (!t.writes || m->node->view.role != RAFT_LEADER)
        return;
    if (chance(2))
        load_begin(NULL, m);
    write_one(m);
}

static void opened(void *ctx, int rc, const char *why)
{
    struct member *m = ctx;
    assert_int_equal(rc, 0);
    struct objstore_config settings;
    struct objstore *store;
    assert_int_equal(objstore_open(NULL, "", OBJSTORE_BACKUP, &settings, &store, NULL), 0);
    assert_int_equal(archive_start(host_env(m->host), m->node, "", "data", &settings, &m->archive),
                     0);
    env_timer_init(&m->timer, host_env(m->host), tick, m);
    env_timer_arm(&m->timer, 0);
}

static void boot(struct env *e, void *ctx)
{
    struct member *m = ctx;
    char addr[16];
    (void)snprintf(addr, sizeof(addr), "%s:4002", host_name(m->host));
    const struct node_config config = {
        .name = host_name(m->host),
        .dir = "data",
        .raft_bind = addr,
        .raft_addr = addr,
        .api_url = "http://api",
        .version = "v10",
        .codec = api_codec(),
        .bootstrap = m == t.members,
        .db = {.build = build,
               .on_disk = world_seed(t.world) % 2,
               .statement_cache = 4,
               .cache_pages = 100,
               .wal_limit_bytes = 1 << 20},
        .snapshot = {.entries = 25, .trailing = t.trailing},
        .limits.vacuum_file_bytes = world_seed(t.world) % 3, /* 0: VACUUM is a series */
        .limits.open_databases = 2,
        .limits.database_idle_ms = 1000,
        .load.chunk_bytes = (uint32_t)chunk_bytes,
        .entry_cache_bytes = 1024,
        .segment_bytes = 4096,
        .heartbeat_timeout_ms = 400,
        .election_timeout_ms = 400,
        .apply_timeout_ms = 1000,
        .reader_count = 2,
        .reader_jobs = 1,
    };
    assert_int_equal(node_create(e, &config, opened, m, &m->node, &t.why), 0);
    node_on_applied(m->node, applied, m->node);
}

static void run_ms(uint64_t ms)
{
    (void)world_run_for(t.world, ms * ENV_MS_NS);
}

static struct member *leader(void)
{
    for (int k = 0; k < 300; k++, run_ms(100))
        for (struct member *m = t.members; m < t.members + NODES; m++)
            if (node_export_position(m->node).leads)
                return m;
    abort();
}

static void begin(uint64_t seed, int64_t retention_s, uint64_t trailing)
{
    struct world_config config;
    memset(&t, 0, sizeof(t));
    t.retention_s = retention_s;
    t.snapshot_s = build || chunk_bytes ? 3600 : 3;
    t.trailing = trailing;
    world_config_default(&config, seed);
    t.world = world_create(&config);
    world_stream_init(t.world, &t.rng, "test", 0);
    t.restorer = world_host_add(t.world, "r", NULL);
    for (int i = 0; i < NODES; i++) {
        const char name[] = {(char)('a' + i), '\0'};
        t.members[i] =
            (struct member){.host = world_host_add(t.world, name, NULL), .joined = i == 0};
        host_start(t.members[i].host, boot, &t.members[i]);
        run_ms(1000);
    }
    t.writes = true;
    run_ms(500);
}

/* Ends writes and faults. Returns the last range, which must end with the last committed entry. */
static struct archive_range settle(unsigned range_count)
{
    struct archive_listing c = {.count = 0};
    struct archive_range g = {.last = 0};
    t.writes = false;
    t.failure_percent = 0;
    run_ms(5000);
    assert_int_equal(archive_listing_read(&c, NULL, NULL, &t.why), 0);
    assert_int_equal(archive_counters(leader()->archive).gaps, range_count - 1);
    for (size_t at = 0; archive_listing_range(&c, &at, &g);)
        range_count--;
    mem_free(c.at);
    assert_int_equal(range_count, 0);
    for (; has_tenants && t.last < leader()->node->view.commit_index; t.last++)
        t.value[t.last + 1] = t.value[t.last];
    assert_int_equal(g.last, t.last);
    for (int i = 0; i < NODES; i++)
        host_crash(t.members[i].host, HOST_CRASH_POWER);
    return g;
}

/* Each end marker must be true, including those of isolated leaders and those removed since. */
static void check_end_markers(void)
{
    for (const struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        if (!strstr(o->name, ".end") || t.has_wrong_clock)
            continue;
        uint64_t index = fields_of(o).last, ms = fields_of(o).ms;
        while (++index <= t.last)
            assert_true(t.ms[index] == 0 || t.ms[index] > ms);
    }
}

static void end(void)
{
    check_end_markers();
    world_destroy(t.world);
    for (size_t i = 0; i < t.object_count; i++)
        free(t.objects[i].bytes);
}

/* ---- restores -------------------------------------------------------------------------------- */

static void omitted(void *ctx, const struct wire_database *d, const char *why)
{
}

static bool keeps_target; /* of the previous restore */

static void restore_run(struct env_job *job)
{
    static const atomic_bool cancel = false;
    struct env *e = host_env(t.restorer);
    const struct archive_restore_config config = {
        .access = {.env = e, .download_path = "data/object", .cancel = &cancel},
        .target = t.target,
        .plan = &t.plan,
        .database = t.database,
        .all = t.database.len ? NULL : &t.others,
        .omitted = t.may_omit ? omitted : NULL,
        .dir = "data",
        .path = "data/out"};
    char path[DB_PATH_MAX];
    if (!keeps_target)
        (void)!env_file_remove(e, config.path);
    t.rc = archive_restore(&config, &t.why);
    if (t.others.count > 0)
        catalog_remove(&t.others, t.others.by_id[0]);
    archive_restore_path("data", WIRE_DEFAULT_ID, path, sizeof(path));
    (void)!env_file_rename(e, path, config.path);
}

static void restore_done(struct env_job *job)
{
    for (uint32_t i = 0; i < t.others.count; i++) /* its memory ends with the process */
        t.records[i] = t.others.by_id[i]->database;
    t.restoring = false;
}

static void restore_boot(struct env *e, void *ctx)
{
    t.others = (struct catalog){.count = 0};
    t.job = (struct env_job){.run = restore_run, .done = restore_done};
    env_job_submit(e, ENV_LANE_APPLY, &t.job);
}

static int restore(struct archive_target target)
{
    t.target = target;
    for (t.restoring = true; t.restoring;) {
        host_start(t.restorer, restore_boot, NULL);
        if (chance(20))
            host_crash_at_call(t.restorer, HOST_CRASH_POWER, 1 + prng_below(&t.rng, 300));
        while (t.restoring && host_up(t.restorer))
            run_ms(100);
    }
    if (host_up(t.restorer))
        host_crash(t.restorer, HOST_CRASH_PROCESS);
    return t.rc;
}

static struct archive_target at_index(uint64_t index)
{
    return (struct archive_target){.kind = ARCHIVE_TARGET_INDEX, .index = index};
}

static int64_t value_of(const char *path)
{
    static unsigned char bytes[1 << 22];
    size_t len;
    sqlite3 *db;
    sqlite3_stmt *s = NULL;
    int64_t value = 0; /* before the table exists */
    assert_int_equal(
        sim_disk_cache_read(host_disk(t.restorer), path, bytes, sizeof(bytes), 0, &len), 0);
    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(sqlite3_deserialize(db, "main", bytes, (int64_t)len, (int64_t)len, 0),
                     SQLITE_OK);
    if (sqlite3_prepare_v2(db, "SELECT v FROM t", -1, &s, NULL) == SQLITE_OK &&
        sqlite3_step(s) == SQLITE_ROW)
        value = sqlite3_column_int64(s, 0);
    sqlite3_finalize(s);
    sqlite3_close(db);
    return value;
}

static void check_restore(struct archive_target target, uint64_t index)
{
    if (restore(target) != 0)
        fail_msg("index %" PRIu64 ": %s", index, t.why.text);
    assert_int_equal(value_of("data/out"), t.value[index]);
}

static void check_time(uint64_t ms)
{
    uint64_t index = 0;
    while (index < t.last && t.ms[index + 1] <= ms)
        index++;
    check_restore((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = ms}, index);
}

static void check_refused(struct archive_target target, int rc, const char *words)
{
    uint64_t size;
    assert_int_equal(restore(target), rc);
    if (!strstr(t.why.text, words))
        fail_msg("%s", t.why.text);
    assert_int_not_equal(sim_disk_cache_size(host_disk(t.restorer), "data/out", &size), 0);
}

/* ---- tests ----------------------------------------------------------------------------------- */

/* For long enough that the others elect a leader. */
static void isolate(const struct member *m)
{
    for (int i = 0; i < NODES; i++)
        world_link_set(t.world, m->host, t.members[i].host, m == &t.members[i]);
    run_ms(1500);
    world_links_heal(t.world);
}

static void disturb_leader(void)
{
    struct member *m = leader();
    if (chance(40)) { /* it appends entries that are never committed */
        isolate(m);
    } else {
        host_crash_at_call(m->host, chance(50) ? HOST_CRASH_POWER : HOST_CRASH_PROCESS,
                           1 + prng_below(&t.rng, 1500));
        while (host_up(m->host))
            run_ms(100);
        host_start(m->host, boot, m);
    }
    run_ms(1500);
}

static void test_restores_equal_the_model_after_faults(void **state)
{
    for (uint64_t seed = first_seed; (seed - first_seed) * RESTORES_PER_SEED < restores; seed++) {
        print_message("seed %" PRIu64 "\n", seed);
        /* A member that receives a snapshot lacks entries, which could cause a gap. */
        begin(seed, 3600, ENTRIES_MAX);
        t.failure_percent = 15;
        for (int i = 0; i < 6; i++)
            disturb_leader();
        const struct archive_range g = settle(1);
        assert_true(g.first < 5);
        assert_true(g.last > 30);
        for (int i = 0; i < RESTORES_PER_SEED; i++) {
            uint64_t index = prng_range(&t.rng, g.first, g.last);
            check_restore(at_index(index), index);
        }
        check_time(prng_range(&t.rng, g.first_ms, g.last_ms));
        check_time(g.last_ms);
        check_restore((struct archive_target){.kind = ARCHIVE_TARGET_LATEST}, t.last);
        end();
    }
}

static void test_merged_segments_restore_each_index_after_faults(void **state)
{
    size_t merged = 0, removed = 0;

    merge_count = 3;
    begin(first_seed, 3600, 10);
    t.failure_percent = 5;
    for (int i = 0; i < 3; i++)
        disturb_leader();
    const struct archive_range g = settle(1);
    for (const struct object *o = t.objects; o < t.objects + t.object_count; o++) {
        merged += strstr(o->name, ".log") && fields_of(o).merged_count != 0;
        removed += strstr(o->name, ".log") && !o->visible;
    }
    assert_true(merged >= 5 && removed >= 2 * merged);
    for (uint64_t index = g.first; index <= g.last; index += 1 + prng_below(&t.rng, 20))
        check_restore(at_index(index), index);
    check_time(prng_range(&t.rng, g.first_ms, g.last_ms));
    end();
    merge_count = 0;
}

static void test_followers_keep_entries_while_the_store_fails(void **state)
{
    begin(1, 3600, 10);
    t.failure_percent = 100;
    run_ms(6000);
    struct member *m = leader();
    host_crash(m->host, HOST_CRASH_POWER);
    t.failure_percent = 0;
    run_ms(3000);
    host_start(m->host, boot, m);
    (void)settle(1);
    assert_true(t.last > 100);
    check_restore(at_index(50), 50);
    end();
}

static void test_a_round_ends_with_its_term(void **state)
{
    struct archive_listing c = {.count = 0};
    listings_wait = true;
    begin(5, 3600, ENTRIES_MAX);
    const struct member *first = leader();
    do {
        isolate(leader());
        run_ms(1500);
    } while (leader() != first);
    const uint64_t term = first->node->view.hard.term;
    listings_wait = false;
    (void)settle(1);
    assert_int_equal(archive_listing_read(&c, NULL, NULL, &t.why), 0);
    for (size_t i = 0; i < c.count; i++)
        assert_int_equal(c.at[i].term, term);
    mem_free(c.at);
    end();
}

/* The first snapshot, and a later one. */
static void test_segments_do_not_wait_for_a_snapshot(void **state)
{
    snapshots = SNAPSHOTS_WAIT;
    begin(5, 3600, 10);
    for (int i = 0; i < 2; i++) {
        snapshots = SNAPSHOTS_WAIT;
        run_ms(4000);
        const uint64_t written = t.last;
        run_ms(1000);
        assert_true(archive_counters(leader()->archive).index >= written);
        snapshots = SNAPSHOTS_PASS;
        run_ms(500);
    }
    assert_true(settle(1).first < 5);
    check_restore(at_index(50), 50);
    end();
}

static void test_segments_do_not_hide_the_error_of_a_snapshot(void **state)
{
    begin(5, 3600, 10);
    snapshots = SNAPSHOTS_FAIL;
    run_ms(4000);
    const uint64_t written = t.last;
    for (int i = 0; i < 20; i++, run_ms(100))
        assert_string_not_equal(archive_error(leader()->archive), "");
    assert_true(archive_counters(leader()->archive).index >= written);
    snapshots = SNAPSHOTS_PASS;
    run_ms(3000);
    assert_string_equal(archive_error(leader()->archive), "");
    (void)settle(1);
    end();
}

static void load_make(unsigned filler_bytes)
{
    sqlite3 *db;
    char sql[160];
    (void)snprintf(sql, sizeof(sql), "CREATE TABLE t AS SELECT 7 AS v, hex(zeroblob(%u)) AS other",
                   filler_bytes / 2);
    assert_int_equal(sqlite3_open(":memory:", &db), SQLITE_OK);
    assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL), SQLITE_OK);
    sqlite3_free(load_bytes);
    load_bytes = sqlite3_serialize(db, "main", &load_size, 0);
    assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

/* The file has four times the size that the log keeps for the archive. */
static void load_large(uint64_t ns_per_byte, unsigned failure_percent, uint64_t limit_s)
{
    enum { KEEP_BYTES = 256 * 1024 };
    chunk_bytes = 4096;
    begin(1, 3600, 10);
    t.writes = false;
    run_ms(2 * interval_ms);
    load_make(4 * KEEP_BYTES);
    t.ns_per_byte = ns_per_byte;
    t.failure_percent = failure_percent;
    t.loads = 0;
    struct member *m = leader();
    (void)host_call(m->host, load_begin, m);
    for (uint64_t ms = 0; ms < 1000 * limit_s && t.loads == 0; ms++) {
        m->node->snapshot->segment.keep_bytes = m->node->write->space.archive.keep_bytes =
            KEEP_BYTES;
        run_ms(1);
    }
    assert_int_equal(t.loads, 1);
    t.ns_per_byte = chunk_bytes = 0;
    run_ms(5000 + interval_ms);
    load_make(0);
}

static void test_a_load_waits_for_a_slow_store_but_not_for_the_interval(void **state)
{
    interval_ms = 20000;
    load_large(40000, 0, 70); /* the store needs 42 s */
    interval_ms = 200;
    (void)settle(1);
    check_restore(at_index(t.last), t.last);
    end();
}

static void test_a_load_does_not_wait_for_a_store_that_fails(void **state)
{
    load_large(0, 100, 20);
    end();
}

static void archive_stopped(void *ctx)
{
    struct member *m = ctx;
    archive_destroy(m->archive);
    node_export_keep(m->node, 0, 0);
}

static void archive_off(struct env *e, void *ctx)
{
    archive_stop(((struct member *)ctx)->archive, archive_stopped, ctx);
}

static void test_archive_continues_after_a_gap(void **state)
{
    begin(2, 3600, 10);
    for (int i = 0; i < NODES; i++)
        (void)host_call(t.members[i].host, archive_off, &t.members[i]);
    run_ms(6000);
    for (int i = 0; i < NODES; i++) {
        host_crash(t.members[i].host, HOST_CRASH_PROCESS);
        host_start(t.members[i].host, boot, &t.members[i]);
    }
    run_ms(3000);
    const struct archive_range g = settle(2);
    check_refused(at_index(g.first - 1), ERR_NOT_FOUND, "gap after index");
    check_refused((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = t.ms[50]},
                  ERR_NOT_FOUND, "gap after index");
    check_refused(at_index(g.last + 1), ERR_NOT_FOUND, "ends before");
    check_restore(at_index(g.first + 1), g.first + 1);
    end();
}

static void test_retention_keeps_its_period(void **state)
{
    begin(4, 7, 10);
    t.failure_percent = 5;
    run_ms(9000);
    const struct archive_range g = settle(1);
    check_refused(at_index(10), ERR_NOT_FOUND, "no snapshot before");
    check_time(g.last_ms - 6500);
    end();
}

static void test_a_time_after_the_last_write_is_restored(void **state)
{
    begin(3, 3600, 10);
    t.writes = false;
    run_ms(5000); /* the pauses between the markers of an idle cluster double */
    const struct archive_range g = settle(1);
    check_time(t.ms[t.last] + 4000);
    check_refused((struct archive_target){.kind = ARCHIVE_TARGET_TIME, .ms = g.last_ms + 1},
                  ERR_NOT_FOUND, "ends before");
    unsigned markers = 0;
    for (size_t i = 0; i < t.object_count; i++)
        markers += t.objects[i].visible && strstr(t.objects[i].name, ".end");
    assert_in_range(markers, 1, 2);
    end();
}

static void test_damage_is_refused(void **state)
{
    begin(6, 3600, 10);
    const struct archive_range g = settle(1);
    struct object *segment = t.objects;
    while (!strstr(segment->name, ".log"))
        segment++;
    const struct archive_target target = at_index(g.first + 1);
    for (size_t at = 0; at < segment->len; at += 29) {
        segment->bytes[at] ^= 1;
        check_refused(target, ERR_CORRUPT, segment->name);
        segment->bytes[at] ^= 1;
    }
    segment->len--;
    check_refused(target, ERR_CORRUPT, segment->name);
    segment->len++;

    /* An intact object under another name, and none. */
    const struct object intact = *segment, *other = segment + 1;
    while (!strstr(other->name, ".log"))
        other++;
    segment->bytes = other->bytes;
    segment->len = other->len;
    check_refused(target, ERR_CORRUPT, segment->name);
    *segment = intact;
    segment->visible = false;
    check_refused(target, ERR_NOT_FOUND, ".log is missing");
    end();
}

/* Restarts all nodes with another SQLite and writes. Returns the last index before that. */
static uint64_t build_change(const char *next)
{
    t.writes = false;
    run_ms(500);
    uint64_t old = t.last;
    build = next;
    for (int i = 0; i < NODES; i++) {
        host_crash(t.members[i].host, HOST_CRASH_PROCESS);
        host_start(t.members[i].host, boot, &t.members[i]);
    }
    t.writes = true;
    run_ms(3000);
    return old;
}

static void test_entries_of_another_sqlite_are_restored(void **state)
{
    build = "3.0.0 older";
    begin(8, 3600, 10);
    uint64_t old = build_change(NULL);
    (void)settle(1);
    check_restore(at_index(old - 1), old - 1);
    check_restore(at_index(t.last), t.last);
    end();
}

static void test_targets(void **state)
{
    static const char *const bad[][3] = {{"2026-02-30T00:00:00Z", "", ""},
                                         {"2026-12-19T10:15:00", "", ""},
                                         {"2026-12-19", "", ""},
                                         {"latest", "1", ""},
                                         {"", "0", ""},
                                         {"", "-1", ""},
                                         {"", "99999999999999999999", ""},
                                         {"", "1", "abc"},
                                         {"", "", "0123456789abcde"}};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(archive_target_parse(bad[i][0], bad[i][1], bad[i][2], &t.target, &t.why),
                         ERR_INVALID);
    assert_int_equal(
        archive_target_parse("1970-01-01T01:30:02.3459+01:30", "", "", &t.target, &t.why), 0);
    assert_int_equal(t.target.ms, 2345);
}

#include "archive_tenants.inc"

#include "archive_increments.inc"

#include "archive_lineage.inc"
#include "archive_long_log.inc"
#include "archive_verification.inc"

static int group_set_up(void **state)
{
    assert_int_equal(db_library_init(true), 0);
    load_make(0);
    return 0;
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_targets),
        cmocka_unit_test(test_a_restore_reports_the_index_of_a_later_image),
        cmocka_unit_test(test_a_cluster_from_older_copies_uploads_only_when_it_is_chosen),
        cmocka_unit_test(test_the_newest_stretches_survive_encoding),
        cmocka_unit_test(test_upgraded_nodes_with_different_snapshots_share_a_branch),
        cmocka_unit_test(test_restores_equal_the_model_after_faults),
        cmocka_unit_test(test_merged_segments_restore_each_index_after_faults),
        cmocka_unit_test(test_followers_keep_entries_while_the_store_fails),
        cmocka_unit_test(test_archive_continues_after_a_gap),
        cmocka_unit_test(test_a_leader_stays_while_it_removes_a_long_log),
        cmocka_unit_test(test_a_stop_completes_the_removal_of_a_long_log),
        cmocka_unit_test(test_a_long_log_does_not_keep_a_stopping_leader_in_office),
        cmocka_unit_test(test_a_second_signal_ends_the_wait_for_the_removal),
        cmocka_unit_test(test_a_round_ends_with_its_term),
        cmocka_unit_test(test_segments_do_not_wait_for_a_snapshot),
        cmocka_unit_test(test_segments_do_not_hide_the_error_of_a_snapshot),
        cmocka_unit_test(test_retention_keeps_its_period),
        cmocka_unit_test(test_a_time_after_the_last_write_is_restored),
        cmocka_unit_test(test_all_databases_equal_the_model_after_faults),
        cmocka_unit_test(test_a_wrong_clock_expires_nothing_early),
        cmocka_unit_test(test_only_changed_databases_are_copied),
        cmocka_unit_test(test_entries_stay_while_images_fail),
        cmocka_unit_test(test_an_unreadable_database_is_restored_from_older_objects),
        cmocka_unit_test(test_the_backup_after_one_that_a_load_has_canceled_is_complete),
        cmocka_unit_test(test_a_database_is_dropped_during_a_restore),
        cmocka_unit_test(test_an_unreadable_database_delays_the_retention_by_the_grace_period),
        cmocka_unit_test(test_the_snapshot_before_a_drop_stays_for_the_grace_period),
        cmocka_unit_test(test_a_snapshot_has_the_time_of_its_start),
        cmocka_unit_test(test_an_image_that_takes_longer_than_any_term_is_completed),
        cmocka_unit_test(test_entries_after_a_gap_count_as_lag_until_a_snapshot),
        cmocka_unit_test(test_a_backlog_is_stored_in_several_segments),
        cmocka_unit_test(test_the_last_complete_snapshot_stays_while_images_are_refused),
        cmocka_unit_test(test_damage_is_refused),
        cmocka_unit_test(test_a_failed_restore_leaves_an_existing_file),
        cmocka_unit_test(test_a_damaged_default_does_not_stop_the_backup_of_others),
        cmocka_unit_test(test_chains_are_bounded_and_continue_with_another_leader),
        cmocka_unit_test(test_each_bad_object_is_named_and_can_be_replaced),
        cmocka_unit_test(test_a_late_manifest_of_a_former_leader_is_no_problem),
        cmocka_unit_test(test_a_manifest_is_verified_after_the_retention_was_omitted),
        cmocka_unit_test(test_the_snapshot_before_a_drop_is_verified_in_a_later_term),
        cmocka_unit_test(test_a_damaged_end_marker_is_replaced_although_an_upload_fails),
        cmocka_unit_test(test_a_full_disk_of_the_leader_is_not_taken_for_a_full_store),
        cmocka_unit_test(test_a_time_near_a_wrong_clock_is_refused),
        cmocka_unit_test(test_nodes_that_start_with_a_wrong_clock_remove_nothing),
        cmocka_unit_test(test_entries_of_another_sqlite_are_restored),
        cmocka_unit_test(test_a_load_waits_for_a_slow_store_but_not_for_the_interval),
        cmocka_unit_test(test_a_load_does_not_wait_for_a_store_that_fails),
    };
    if (argc > 1)
        restores = strtoull(argv[1], NULL, 10);
    if (argc > 2)
        first_seed = strtoull(argv[2], NULL, 10);
    if (argc > 3)
        cmocka_set_test_filter(argv[3]);
    return cmocka_run_group_tests(tests, group_set_up, NULL);
}
