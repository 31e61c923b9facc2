/* sim_script_api.c — scenarios that check the content of responses, feature by feature. Each plays
 * the exchanges of one stage (sim/exchange/README.md), and may then run a model. */
#include "sim_api_model.h"
#include "sim_peers.h"
#include "sim_script_ask.h"

struct stage {
    struct sim_scenario scenario; /* must be the first field */
    const char *name;
    const char *self;     /* the role that gets the requests; NULL: each goes to any node */
    const char *flags[8]; /* of all nodes */
    struct sim_services services;
    bool uses_any_database; /* every third seed plays it in a named one */
    void (*model)(struct sim_player *p);
};

static const struct stage *stage_of(const struct sim_plan *p)
{
    return (const struct stage *)(const void *)p->scenario;
}

/* The exchanges rely on the defaults of the daemon, on equal clocks and on prompt responses. */
static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 1000;
    p->holder_idle_ms = 2000;
    p->holder_ms = 30000;
    p->writer_wait_ms = 60000;
    p->stream_idle_ms = 0;
    p->captures = false;
    p->services = stage_of(p)->services;
    p->disk.sync_ns = ENV_MS_NS / 2;
    /* Slow steps let a statement reach its time limit in little real time. */
    p->world.step_ns = stage_of(p)->self ? 200 : 5000;
    p->world.lane_delay_max_ns = p->world.switch_delay_max_ns = ENV_MS_NS / 10;
    p->world.net.latency = SIM_LATENCY_UNIFORM;
    p->services.encrypts = p->services.archive && p->seed % 2;
    p->limits.loop_decode_bytes = p->seed % 2 * 60;
    p->limits.former_pages = 128;
    p->limits.record_bytes = 100 * 1000;
    p->limits.vacuum_file_bytes = p->seed % 2;
    p->voter_count = p->node_count < 3 ? p->node_count : 3;
    for (uint32_t i = 0; i < p->node_count; i++) {
        struct sim_node_plan *n = &p->nodes[i];
        n->replica = i >= p->voter_count;
        n->on_disk = (p->seed + i) % 3 == 0;
        n->wall_offset_ns = n->drift_ppm = 0;
        n->part_bytes = n->load_chunk_bytes = n->delta_bytes = n->window_msgs = 0;
        n->snapshot_entries = n->snapshot_trailing = 8192;
        n->snapshot_wal_bytes = 0;
        n->snapshot_interval_ms = 10000;
        n->segment_bytes = p->services.archive ? 4096 : n->segment_bytes;
        n->reader_count = n->cpu_percent = 100;
    }
}

static void files_play(struct sim_player *p)
{
    for (const struct sim_exchange_file *f = sim_exchange_files; f->path; f++)
        sim_player_play(p, f->path, (const char *)f->text);
}

/* Writes the files that the flags name. They allow everything, as the checks of the run require. */
static void configuration_write(struct sim *s)
{
    struct sim_player p;

    sim_player_init(&p, s, "configuration");
    files_play(&p);
    sim_player_fini(&p);
}

static void prepare(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        s->servers[i].more.flags = stage_of(&s->plan)->flags;
    sim_peers_add_recorder(s);
    configuration_write(s);
}

static void play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const struct stage *stage = stage_of(&s->plan);
    const bool is_named = stage->uses_any_database && s->plan.seed % 3 == 2;
    struct sim_player p;

    (void)leader;
    sim_player_init(&p, s, stage->name);
    p.self = stage->self ? sim_player_server(&p, stage->self) : NULL;
    sim_player_roles_name(&p);
    sim_player_run(&p, "elect leader");
    if (is_named)
        sim_player_run(&p, "PUT /databases/shop | {\"settings\":{\"foreign_keys\":\"auto\"}}\n201\n"
                           "define database shop");
    files_play(&p);
    if (stage->model)
        stage->model(&p);
    configuration_write(s);
    sim_player_run(&p, "heal");
    if (is_named) /* the snapshot of a program would keep it open */
        sim_player_run(&p, "DELETE /databases/shop\n200");
    sim_player_fini(&p);
    if (s->result->evaluations[SIM_C18] > 0)
        sim_script_met(g);
}

#define STAGE(stage_name, node_count, description, ...)                                            \
    &(const struct stage){.scenario = {.name = "api_" stage_name,                                  \
                                       .text = (description),                                      \
                                       .nodes = (node_count),                                      \
                                       .plan = plan,                                               \
                                       .prepare = prepare,                                         \
                                       .play = play},                                              \
                          .name = (stage_name),                                                    \
                          __VA_ARGS__}                                                             \
         .scenario

const struct sim_scenario *const sim_scripts_of_api[] = {
    STAGE("node", 1, "the API of rqlite, at a single node", .self = "leader"),
    STAGE("leader", 3, "the API of rqlite, at the leader", .self = "leader"),
    STAGE("follower", 4, "the API of rqlite, at a follower", .self = "follower"),
    STAGE("lonely", 4, "the API of rqlite, without a quorum", .self = "follower"),
    STAGE("auth", 1, "the API of rqlite, with passwords", .self = "leader",
          .flags = {"-auth=users"}),
    STAGE("transactions", 4, "modes, conflicts, limits and failures of /db/transaction",
          .flags = {"-tx-lock-timeout=5s", "-tx-busy-timeout=7s", "-tx-idle-timeout=9s",
                    "-tx-timeout=20s", "-tx-max-open=4"},
          .uses_any_database = true),
    STAGE("concurrent", 3, "reserved ids, claims, replays and their handover, in many databases",
          .flags = {"-tx-lock-timeout=14s"}, .uses_any_database = true,
          .model = sim_many_databases_run),
    STAGE("leases", 3, "several leases, when they move, and which writes they fence",
          .flags = {"-auth=users"}, .model = sim_many_leases_run),
    STAGE("stops", 3, "each wait of a planned stop, with open work in several databases",
          .flags = {"-shutdown-timeout=10s", "-write-queue-timeout=20s"}),
    STAGE("libsql", 4, "streams of libSQL, over HTTP and WebSockets",
          .flags = {"-tx-idle-timeout=15s", "-fk-rebuild-prefix=__new_"}, .uses_any_database = true,
          .model = sim_stream_model_run),
    STAGE("access", 3, "permissions and tokens, also forwarded, and changes of their files",
          .flags = {"-auth=users", "-auth-jwt-key-file=keys", "-cdc-config=stream",
                    "-http-allow-origin=http://app"}),
    STAGE("writes", 4, "idempotency keys, conditions, the queue, and writes that share a batch",
          .flags = {"-write-queue-capacity=4", "-write-queue-batch-size=3",
                    "-write-queue-timeout=1s", "-db-write-timeout=500ms"}),
    STAGE("sql", 3, "values, settings, dumps, and the SQL of libSQL", .flags = {"-fk"}),
    STAGE("operations", 4, "running requests, counters, members and limits",
          .flags = {"-db-read-timeout=1s", "-raft-reap-read-only-node-timeout=20s"}),
    STAGE("writers", 3, "any node lists and ends the holders of writers", .flags = {"-auth=users"},
          .uses_any_database = true),
    STAGE("changes", 3, "the content of captured changes, and their delivery",
          .flags = {"-cdc-config=capture"}),
    STAGE("history", 3, "history, changes and restores agree with a list of all writes",
          .flags = {"-auth=users", "-cdc-config=stream"}, .model = sim_history_model_run,
          .services = {.store = SIM_STORE_S3,
                       .archive = true,
                       .omits_export = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 4000,
                       .retention_ms = 86400000}),
    STAGE("clocks", 3, "wrong clocks are reported, and cause no lasting harm",
          .flags = {"-auto-optimize-int=2s"}),
    STAGE("backup_clocks", 3, "a wrong clock neither shortens a restore nor erases the archive",
          .services = {.store = SIM_STORE_S3,
                       .archive = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 2000,
                       .omits_export = true,
                       .retention_ms = 86400000}),
    STAGE("backup_restarts", 1, "a node that restarts more often than it backs up has backups",
          .services = {.store = SIM_STORE_S3,
                       .backup_ms = 20000,
                       .omits_export = true,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 86400000,
                       .retention_ms = 86400000}),
    STAGE("past", 3, "databases are restored to any moment that the retention must keep",
          .model = sim_backup_model_run,
          .services = {.store = SIM_STORE_S3,
                       .archive = true,
                       .omits_export = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 3000,
                       .retention_ms = 12000,
                       .verify_ms = 7000}),
    STAGE("snapshots", 1, "backups without the log: drops, grace periods, refused and lost images",
          .services = {.store = SIM_STORE_S3,
                       .omits_export = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 86400000,
                       .grace_ms = 30000}),
    STAGE("repairs", 1, "each kind of object is lost or damaged, and the leader replaces it",
          .services = {.store = SIM_STORE_S3,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 86400000,
                       .verify_ms = 3000}),
    STAGE("log_repairs", 1, "the same with a log archive",
          .services = {.store = SIM_STORE_S3,
                       .archive = true,
                       .backup_ms = 86400000,
                       .archive_ms = 1000,
                       .archive_snapshot_ms = 86400000,
                       .retention_ms = 10000,
                       .verify_ms = 3000}),
    STAGE("stamps", 1, "exports with a time in their names keep their snapshots",
          .services = {.store = SIM_STORE_S3,
                       .timestamp = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 86400000}),
    STAGE("branches", 1, "a restore chooses among drills, successors and older copies",
          .services = {.store = SIM_STORE_S3,
                       .archive = true,
                       .omits_export = true,
                       .backup_ms = 86400000,
                       .archive_ms = 500,
                       .archive_snapshot_ms = 86400000,
                       .retention_ms = 86400000}),
    STAGE("programs", 3, "what the leader accepts from librqlite, and what a program reads",
          .flags = {"-cdc-config=stream"}, .uses_any_database = true,
          .model = sim_program_model_run),
    NULL};
