/* sim_script_state.c — scenarios about what one request must not do to later ones: through the
 * connections that all clients share, through a read index, or through the space that it takes. */
#include "sim_model.h"
#include "sim_script_ask.h"
#include <stdio.h>
#include <stdlib.h>

#define CHILDREN "[\"SELECT count(*) FROM child\"]"
#define LARGE_WRITE "[\"REPLACE INTO child VALUES(1,NULL,randomblob(9000))\"]"
#define DONE "}]}" /* results, and no error after them */

static void child_add(struct sim_script *g, struct sim_server *v)
{
    sim_require_post(g, v, "/db/execute", "[\"INSERT INTO child(note) VALUES(1)\"]",
                     "\"rows_affected\":1", "a new row");
}

/* ---- the connection of the writer ------------------------------------------------------------ */

/* A long write comes first, so that the requests after it are executed together. */
static void batch_begin(struct sim_script *g, struct sim_server *v)
{
    sim_ask_long(g->sim, v, "/db/execute?db_timeout=300ms", ENDLESS_WRITE);
    sim_script_pass_ms(g, 30);
}

static void batch_add(struct sim_script *g, struct sim_server *v, const char *target,
                      const char *body)
{
    sim_ask_long(g->sim, v, target, body);
    sim_script_pass_ms(g, 30);
}

static void batch_with_failures(struct sim_script *g, struct sim_server *v)
{
    static const char keyed[] = "POST /db/execute HTTP/1.1\r\nHost: sim\r\nIdempotency-Key: k\r\n"
                                "Content-Length: 37\r\n\r\n[\"INSERT INTO child(note) VALUES(5)\"]";

    batch_begin(g, v);
    batch_add(g, v, keyed, "");
    batch_add(g, v, "/db/execute", "[\"INSERT OR ROLLBACK INTO child(id) VALUES(91),(0)\"]");
    sim_require_long(g, PROMPT_MS, "execute timeout", "an endless write");
    sim_require_long(g, PROMPT_MS, "\"rows_affected\":1", "a write with a key");
    sim_require_long(g, PROMPT_MS, "UNIQUE constraint", "a write that rolls back its batch");
    sim_ask_long(g->sim, v, keyed, "");
    sim_require_long(g, PROMPT_MS, "\"rows_affected\":1", "the write with a key, repeated");
    sim_require_post(g, v, "/db/query", CHILDREN, "[[2]]", "the rows after the batch");
}

static void batch_with_half_a_statement(struct sim_script *g, struct sim_server *v)
{
    /* With a constraint, SQLite would undo a failed statement itself. */
    sim_require_post(g, v, "/db/execute", "[\"CREATE TABLE plain(a)\"]", DONE, "a new table");
    batch_begin(g, v);
    batch_add(g, v, "/db/execute", "[\"UPDATE child SET note=note\"]");
    batch_add(g, v, "/db/execute",
              "[\"INSERT INTO plain SELECT value FROM (VALUES('[1]'),('[')),json_each(column1)\"]");
    sim_require_long(g, PROMPT_MS, "execute timeout", "an endless write");
    sim_require_long(g, PROMPT_MS, "rows_affected", "the first write of a batch");
    sim_require_long(g, PROMPT_MS, "malformed JSON", "a statement that fails at its second row");
    sim_require_post(g, v, "/db/query", "[\"SELECT count(*) FROM plain\"]", "[[0]]",
                     "the first row of the statement that failed");
}

static void play_writer(struct sim_script *g, struct sim_server *leader)
{
    batch_with_half_a_statement(g, leader);
    batch_with_failures(g, leader);
    sim_require_post(g, leader, "/db/execute", "[\"CREATE TABLE temp.mine(a)\"]", DONE,
                     "a temporary table");
    sim_require_post(g, leader, "/db/execute", "[\"INSERT INTO mine VALUES(1)\"]", "no such table",
                     "the temporary table of an earlier request");
    sim_require_post(g, leader, "/db/execute?db_timeout=300ms",
                     "[\"PRAGMA auto_vacuum=FULL\",\"DELETE FROM kv WHERE k=(" ENDLESS ")\"]",
                     "execute timeout", "a setting in a write that is rolled back");
    sim_ask_long(g->sim, leader, "/db/request", "[\"VACUUM\",\"PRAGMA auto_vacuum\"]");
    sim_require_long(g, 60000, "[[0]]", "the setting of a write that was rolled back");
    sim_script_met(g);
}

static const struct sim_scenario writer = {
    .name = "failed_writes_leave_nothing",
    .text = "rows, settings and temporary tables of one write do not reach the others",
    .nodes = 1,
    .plan = sim_plan_slow,
    .play = play_writer,
};

/* ---- the connections of readers -------------------------------------------------------------- */

static void play_readers(struct sim_script *g, struct sim_server *leader)
{
    static const char pooled[] = "[\"SELECT unicode('a')*0+count(*) FROM child\"]";

    for (int rows = 1; rows < 4; rows++) {
        char expected[16];
        sim_require_post(g, leader, "/db/query", "[\"BEGIN\",\"SELECT count(*) FROM child\"]",
                         "\"results\"", "a read that leaves its transaction open");
        host_pause(leader->host); /* so that the reads arrive together */
        for (int i = 0; i < 6; i++)
            batch_add(g, leader, "/db/query?level=none", "[\"SELECT max(id) FROM child\"]");
        host_resume(leader->host);
        for (int i = 0; i < 6; i++)
            sim_require_long(g, PROMPT_MS, "\"values\"", "several short reads at once");
        child_add(g, leader);
        (void)snprintf(expected, sizeof(expected), "[[%d]]", rows + 1);
        sim_require_post(g, leader, "/db/query", pooled, expected, "a read after a write");
        sim_require_post(g, leader, "/db/query", "[\"SELECT max(id)+1 FROM child\"]", expected,
                         "a short read after a write");
    }
    sim_script_met(g);
}

static const struct sim_scenario readers = {
    .name = "reads_leave_no_snapshot",
    .text = "no read finds the transaction of an earlier read on its connection",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_readers,
};

/* ---- read indexes ---------------------------------------------------------------------------- */

/* The reply with the first read index is delayed until a write is complete and a second read has
 * arrived. That index is too old for the second read (etcd-io/etcd#20418). */
static void play_read_index(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);

    sim_script_block(g, leader, follower);
    batch_add(g, follower, "/db/query?level=linearizable&linearizable_timeout=5s", CHILDREN);
    child_add(g, leader);
    batch_add(g, follower, "/db/query?level=linearizable&linearizable_timeout=5s", CHILDREN);
    /* The entry may arrive before that reply, and must not be applied yet. */
    sim_disk_stall_once(host_disk(follower->host), 300 * ENV_MS_NS, 300 * ENV_MS_NS, 0);
    sim_script_repair(g, leader, follower);
    sim_require_long(g, PROMPT_MS, "\"values\"", "a read before a write");
    sim_require_long(g, PROMPT_MS, "[[2]]", "a linearizable read after a write");
    sim_script_met(g);
}

static void plan_patient(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 5000;
}

static const struct sim_scenario read_index = {
    .name = "read_index_arrives_late",
    .text = "a read arrives at a follower while the read index of an earlier read is on its way",
    .nodes = 3,
    .plan = plan_patient,
    .play = play_read_index,
};

/* ---- space ----------------------------------------------------------------------------------- */

enum { WAL_LIMIT_BYTES = 32 * 1024, OVERLAPPING = 8, TARGET_MAX = 128 };

static void plan_short_wal(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->limits = (struct limits){.retained_bytes = 512 * 1024};
    p->nodes[0].on_disk = p->seed % 2;
    p->nodes[0].reader_count = 100;
    p->nodes[0].snapshot_wal_bytes = p->nodes[0].wal_limit_bytes = WAL_LIMIT_BYTES;
    p->nodes[0].snapshot_interval_ms = 10;
}

/* The transaction reads another table, so that its connection caches no row of `child`. */
static void reader_begin(struct sim_script *g, struct sim_server *v, char target[TARGET_MAX])
{
    char id[64] = "";
    int status;

    sim_ask_long(g->sim, v, "/db/transaction?mode=read", "");
    sim_script_pass_ms(g, 200);
    char *answer = sim_ask_long_end(g->sim, &status);
    const char *field = answer ? strstr(answer, "\"transaction\"") : NULL;
    if (field)
        (void)sscanf(field, "\"transaction\":\"%63[^\"]", id);
    free(answer);
    (void)snprintf(target, TARGET_MAX, "/db/transaction/%s", id);
    sim_require_post(g, v, target, "[\"SELECT 7\"]", "[[7]]", "the first read of a transaction");
}

static void reader_end(struct sim_script *g, struct sim_server *v, const char *target, int rows)
{
    char text[TARGET_MAX + 16];

    (void)snprintf(text, sizeof(text), "[[%d]]", rows);
    sim_require_post(g, v, target, CHILDREN, text, "a read of an older state");
    (void)snprintf(text, sizeof(text), "%.127s/commit", target);
    sim_require_post(g, v, text, "", "{", "the end of a read transaction");
}

static void wal_check(struct env *e, void *ctx)
{
    const struct sim_server *v = ctx;
    struct node_status status;

    (void)e;
    node_status_get(v->node, &status);
    if (status.db.wal_used_bytes > 8 * WAL_LIMIT_BYTES)
        sim_violate(v->sim, SIM_L1, "the WAL does not restart");
}

static void play_overlapping(struct sim_script *g, struct sim_server *leader)
{
    enum { ROUNDS = 5 * OVERLAPPING };
    char targets[OVERLAPPING][TARGET_MAX];

    sim_require_post(g, leader, "/db/execute", LARGE_WRITE, DONE, "the first write");
    for (int i = 0; i < ROUNDS && leader->node; i++) {
        if (i >= OVERLAPPING)
            reader_end(g, leader, targets[i % OVERLAPPING], i - OVERLAPPING + 2);
        reader_begin(g, leader, targets[i % OVERLAPPING]);
        child_add(g, leader);
        sim_require_post(g, leader, "/db/execute", LARGE_WRITE, DONE, "a write beside readers");
        (void)host_call(leader->host, wal_check, leader);
    }
    /* Each further reader needs other versions of many pages, so the limit is reached. */
    for (int i = 0; i < OVERLAPPING; i++) {
        sim_require_post(g, leader, "/db/execute",
                         "[\"UPDATE child SET note=randomblob(3000) WHERE id>0\"]", DONE,
                         "a write of all rows");
        reader_begin(g, leader, targets[i]);
    }
    sim_require_post(g, leader, targets[0], CHILDREN, "open for too long", "the oldest reader");
    reader_end(g, leader, targets[OVERLAPPING - 2], ROUNDS + 2);
    sim_script_met(g);
}

static const struct sim_scenario overlapping = {
    .name = "overlapping_readers",
    .text = "there is always a reader: the WAL stays short, and only the oldest readers are ended",
    .nodes = 1,
    .plan = plan_short_wal,
    .play = play_overlapping,
};

static void plan_small_chunks(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->limits = (struct limits){.wal_bytes = 2 * WAL_LIMIT_BYTES, .io_chunk_bytes = 4096};
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].on_disk = true;
        p->nodes[i].snapshot_wal_bytes = p->nodes[i].wal_limit_bytes = WAL_LIMIT_BYTES;
    }
}

/* A write needs one sync, and its snapshot one for each few pages. */
static void play_fast_writes(struct sim_script *g, struct sim_server *leader)
{
    enum { WRITES = 60, SYNC_MS = 5 };
    struct sim_server *both[] = {leader, sim_script_other(g, leader, 0)};

    for (int k = 0; k < 2; k++)
        sim_disk_config(host_disk(both[k]->host))->sync_ns = SYNC_MS * ENV_MS_NS;
    for (int i = 0; i < WRITES && leader->node; i++) {
        sim_require_post(g, leader, "/db/execute",
                         "[\"INSERT INTO child(note) VALUES(zeroblob(9000))\"]", DONE,
                         "a write beside snapshots");
        (void)host_call(leader->host, wal_check, leader);
    }
    sim_script_met(g);
}

static const struct sim_scenario fast_writes = {
    .name = "writes_faster_than_snapshots",
    .text = "a client writes without a pause on a slow disk: it is slowed down, and the WAL stays "
            "short",
    .nodes = 2,
    .plan = plan_small_chunks,
    .play = play_fast_writes,
};

static void play_reserve(struct sim_script *g, struct sim_server *leader)
{
    enum { DISK_BYTES = 32 << 20, FREE_BYTES = 1 << 20 };
    struct sim_disk *disk = host_disk(leader->host);

    sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk) + FREE_BYTES;
    sim_disk_config(disk)->foreign_bytes = DISK_BYTES;
    for (int i = 0; i < 3; i++) { /* a write starts the next check of the free space */
        sim_require_post(g, leader, "/db/execute", "[\"DELETE FROM kv WHERE k=-1\"]", DONE,
                         "a DELETE with little free space");
        sim_script_pass_ms(g, 1000);
    }
    sim_require_post(g, leader, "/db/execute", "[\"INSERT INTO child(note) VALUES(1)\"]",
                     "below the reserve", "an INSERT with little free space");
    sim_disk_config(disk)->quota_bytes = 0;
    sim_script_met(g);
}

static const struct sim_scenario reserve = {
    .name = "disk_nearly_full",
    .text = "other files fill the disk up to its reserve: only deletions are accepted",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_reserve,
};

static void plan_in_memory(struct sim_plan *p)
{
    sim_plan_alone(p);
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].on_disk = false; /* so that the log is the first to lack space */
}

/* As with a quota, the file system reports free space nevertheless. */
static void play_quota(struct sim_script *g, struct sim_server *leader)
{
    enum { UNITS = 60 };
    struct sim_disk_config *disk = sim_disk_config(host_disk(leader->host));

    disk->quota_bytes = sim_disk_used_bytes(host_disk(leader->host));
    disk->hides_quota = true;
    for (int i = 0; i < UNITS && sim_leader(g->sim) == leader; i++) {
        int status;
        free(sim_single_request(g->sim, leader, "POST", "/db/execute", LARGE_WRITE, g->unit_ns,
                                &status));
        sim_script_idle(g, 1);
    }
    sim_evaluated(g->sim, SIM_N5);
    if (sim_leader(g->sim) == leader)
        sim_violate(g->sim, SIM_N5, "%s leads although its log cannot grow", leader->name);
    disk->quota_bytes = 0;
    sim_script_watch(g, sim_script_all(g), UNITS, 3);
    sim_script_pass(g, 10);
    sim_script_met(g);
}

static const struct sim_scenario quota = {
    .name = "leader_exceeds_its_quota",
    .text = "the files of the leader cannot grow, although its disk has free space",
    .nodes = 3,
    .plan = plan_in_memory,
    .play = play_quota,
};

static void leader_require(struct sim_script *g, const struct sim_server *expected,
                           const char *when)
{
    const struct sim_server *leader = sim_leader(g->sim);

    sim_evaluated(g->sim, SIM_L1);
    if (!leader || (expected && leader != expected))
        sim_violate(g->sim, SIM_L1, "with a full log, the leader is lost %s", when);
}

/* The full node has entries that it cannot store, and every election needs its vote. */
static void play_quota_in_quorum(struct sim_script *g, struct sim_server *leader)
{
    enum { UNITS = 60, ELECTION_UNITS = 20 };
    struct sim_server *follower = sim_script_other(g, leader, 0);
    struct sim_server *down = sim_script_other(g, leader, 1);
    struct sim_server *full = prng_below(&g->rng, 2) ? leader : follower;
    struct sim_server *other = full == leader ? follower : leader;
    struct sim_disk_config *disk = sim_disk_config(host_disk(full->host));
    bool is_full = false;

    sim_script_kill(g, down);
    sim_script_idle(g, 2);
    disk->quota_bytes = sim_disk_used_bytes(host_disk(full->host));
    disk->hides_quota = true;
    for (int i = 0; i < UNITS && !is_full; i++) {
        struct raft_view view;
        int status;
        free(sim_single_request(g->sim, leader, "POST", "/db/execute", LARGE_WRITE, g->unit_ns,
                                &status));
        sim_script_idle(g, 3);
        raft_view_get(node_raft(full->node), &view);
        is_full = view.durable_index < view.last_index;
    }
    sim_script_idle(g, ELECTION_UNITS);
    leader_require(g, leader, "although no other could commit");
    sim_script_kill(g, other);
    sim_script_idle(g, 3);
    sim_script_restart(g, other);
    sim_script_idle(g, ELECTION_UNITS);
    leader_require(g, NULL, "after a restart of the other voter");
    disk->quota_bytes = 0;
    sim_script_restart(g, down);
    sim_script_watch(g, sim_script_all(g), UNITS, 3);
    sim_script_pass(g, 10);
    if (is_full)
        sim_script_met(g);
}

static const struct sim_scenario quota_in_quorum = {
    .name = "quota_while_a_voter_is_down",
    .text = "the log of one of the two running voters cannot grow: they keep or elect a leader",
    .nodes = 3,
    .plan = plan_in_memory,
    .play = play_quota_in_quorum,
};

/* ---- files that must not be loaded ----------------------------------------------------------- */

static void load_refused(struct sim_script *g, struct sim_server *v, const char *sql, bool wal,
                         const char *part, const char *what)
{
    enum { VERSIONS_AT = 18, VERSION_WAL = 2 }; /* https://sqlite.org/fileformat2.html §1.3.3 */
    sqlite3 *db = sim_model_open();
    sqlite3_int64 len;
    int status;

    (void)sqlite3_exec(db, sql, NULL, NULL, NULL);
    uint8_t *file = sqlite3_serialize(db, "main", &len, 0);
    if (wal)
        file[VERSIONS_AT] = file[VERSIONS_AT + 1] = VERSION_WAL;
    char *answer = sim_single_request_bytes(
        g->sim, v, "POST", "/db/load", slice_of(file, (size_t)len), PROMPT_MS * ENV_MS_NS, &status);
    sim_require_answer(g, answer, part, what);
    sqlite3_free(file);
    (void)sqlite3_close(db);
}

static void play_files(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);

    sim_script_pass_ms(g, 1000); /* the follower applies the tables */
    load_refused(g, follower, "PRAGMA user_version=0", true, "-wal",
                 "a file whose tables are in its WAL");
    load_refused(g, follower,
                 "CREATE TABLE t(a);PRAGMA writable_schema=ON;"
                 "UPDATE sqlite_schema SET sql='CREATE TABLE t(a CHECK(missing>0))'",
                 false, "databases: malformed database schema",
                 "a file with an invalid constraint");
    sim_require_post(g, follower, "/db/query", CHILDREN, "[[1]]", "the rows after refused loads");
    sim_script_met(g);
}

static const struct sim_scenario files = {
    .name = "unusable_files_are_loaded",
    .text = "a file without its WAL, and one with an invalid schema, do not replace the database",
    .nodes = 2,
    .plan = sim_plan_alone,
    .play = play_files,
};

const struct sim_scenario *const sim_scripts_of_state[] = {
    &writer,  &readers, &read_index,      &overlapping, &fast_writes,
    &reserve, &quota,   &quota_in_quorum, &files,       NULL};
