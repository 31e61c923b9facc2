/* sim_script_daemon.c — scenarios about the start of a daemon and its services. A *stranger* is a
 * further daemon that the script starts with flags of its own. */
#include "sim_peers.h"
#include "sim_scenario.h"
#include <rq/daemon/flags.h>
#include <stdlib.h>

enum { QUICK = 4, ELECTION = 10, START_S = 60 };

static bool has_ended_or_joined(struct sim *s)
{
    return !host_up(s->watched->host) || s->watched->clustered;
}

static void stranger_start(struct sim *s, struct sim_server *v, const char *const *flags)
{
    s->watched = v;
    v->more.flags = flags;
    sim_server_start(v);
    (void)sim_go(s, START_S * ENV_S_NS, has_ended_or_joined);
}

/* True if the response has this status, and contains the text. */
static bool answers(struct sim *s, struct sim_server *v, const char *target, const char *body,
                    int status, const char *text)
{
    int got = 0;
    char *answer =
        sim_single_request(s, v, body[0] ? "POST" : "GET", target, body, 5 * ENV_S_NS, &got);
    bool found = answer && got == status && strstr(answer, text);

    free(answer);
    return found;
}

/* ---- starts that must fail ------------------------------------------------------------------- */

#define STORE(more) "{\"type\":\"s3\",\"interval\":\"1s\"," more "}"
#define SUB(more) STORE("\"sub\":{\"bucket\":\"b\",\"path\":\"p\"," more "}")

static const struct start {
    const char *failure;  /* a part of its reason */
    const char *flags[5]; /* the file "x" has the next text */
    const char *config;
    const char *foreign; /* a file on the disk, which must stay as it is */
} starts[] = {
    {"data directory of rqlite", .foreign = "data/raft.db"},
    {"of another program", .foreign = "data/metadata1"},
    {"of another program", .foreign = "data/raft/other"},
    {"no state to recover", .foreign = "data/raft/peers.json"},
    {"not the database of this node", .foreign = "data/db.sqlite"},
    {"not the database of this node", .flags = {"-on-disk", "-on-disk-path=user.db"},
     .foreign = "user.db"},
    {"files that this node did not create", .flags = {"-cdc-config=stream"},
     .foreign = "data/cdc/notes"},
    {"files that this node did not create", .flags = {"-extensions-path=none"},
     .foreign = "data/extensions/a"},
    {"cannot create a new non-voting node", .flags = {"-raft-non-voter"}},
    {"failed to join cluster", .flags = {"-join=n1:4002", "-node-id=n2", "-join-attempts=1"}},
    {"failed to join cluster",
     .flags = {"-join=n1:4002", "-raft-adv-addr=nowhere:1", "-join-attempts=1"}},
    {"failed to join cluster",
     .flags = {"-join=http://n1:4999,http://nowhere", "-join-attempts=1"}},
    {"appears to be serving HTTP", .flags = {"-join=n1:4001"}},
    {"boot timeout",
     .flags = {"-join=nowhere:4002", "-bootstrap-expect=2", "-bootstrap-expect-timeout=5s"}},
    {"failed to start HTTP server", .flags = {"-http-addr=n1:4001"}},
    {"failed to listen on", .flags = {"-raft-addr=n1:4002"}},
    {"cannot be larger than heartbeat timeout", .flags = {"-raft-leader-lease-timeout=1m"}},
    {"must be equal or greater", .flags = {"-raft-heartbeat-timeout=1m"}},
    {"SnapshotInterval is too low", .flags = {"-raft-snap-int=1ms"}},
    {"failed to get credential store", .flags = {"-auth=x"}, "[{\"username\":1}]"},
    {"failed to get credential store", .flags = {"-auth=missing"}},
    {"must have 16 to 256", .flags = {"-node-secret-file=x"}, "short"},
    {"contains no secret", .flags = {"-node-secret-file=x"}, "\n"},
    {"failed to start HTTP server", .flags = {"-http-cert=missing", "-http-key=missing"}},
    {"failed to start node mux", .flags = {"-node-cert=missing", "-node-key=missing"}},
    {"failed to create TLS config", .flags = {"-otlp-endpoint=c:1", "-otlp-ca-cert=missing"}},
    {"unsupported scheme", .flags = {"-cdc-config=ftp://host"}},
    {"endpoint is required", .flags = {"-cdc-config=x"}, "{}"},
    {"must be a duration", .flags = {"-cdc-config=x"},
     "{\"endpoint\":\"stdout\",\"transmit_timeout\":\"1\"}"},
    {"invalid regular expression", .flags = {"-cdc-config=x"},
     "{\"endpoint\":\"stdout\",\"table_filter\":\"(\"}"},
    {"error reading DNS configuration",
     .flags = {"-disco-mode=dns", "-bootstrap-expect=1", "-disco-config=x"}, "{\"port\":\"\"}"},
    {"create etcd config", .flags = {"-disco-mode=etcd-kv", "-disco-config=x"},
     "{\"endpoints\":[]}"},
    {"neither JSON nor a readable file",
     .flags = {"-disco-mode=consul-kv", "-disco-config=missing"}},
    {"failed to read auto-backup file", .flags = {"-auto-backup=missing"}},
    {"sub is missing", .flags = {"-auto-backup=x"}, STORE("\"version\":1")},
    {"timeout must be a duration", .flags = {"-auto-backup=x"}, STORE("\"timeout\":\"soon\"")},
    {"must be at least 10ms", .flags = {"-auto-backup=x"},
     STORE("\"archive\":true,\"archive_interval\":1000000,\"sub\":{}")},
    {"a number counts nanoseconds", .flags = {"-auto-backup=x"}, STORE("\"timeout\":900")},
    {"did you mean \"age_recipients_file\"", .flags = {"-auto-backup=x"},
     STORE("\"age_recipient_file\":\"k\"")},
    {"this variable is not set", .flags = {"-auto-restore=x"}, SUB("\"region\":\"$UNSET\"")},
    {"line 2, column 1: this user has an empty password", .flags = {"-auth=x"},
     "[{\"username\":\"a\",\n\"password\":\"\"}]"},
    {"neither http:// nor https://", .flags = {"-auto-backup=x"}, SUB("\"endpoint\":\"ftp://s\"")},
    {"no credentials for S3", .flags = {"-auto-restore=x"}, SUB("\"endpoint\":\"s\"")},
    {"failed to download", .flags = {"-auto-restore=x"},
     "{\"type\":\"file\",\"sub\":{\"dir\":\"/\",\"name\":\"no\"}}"},
    {"has no archive", .flags = {"-auto-restore=x", "-restore-to=latest"},
     "{\"type\":\"file\",\"sub\":{\"dir\":\"/b\",\"name\":\"a\"}}", "/b/a"},
    {"failed to preload", .flags = {"-auto-restore=x"},
     "{\"type\":\"file\",\"sub\":{\"dir\":\"/b\",\"name\":\"a\"}}", "/b/a"},
};

static void start_check(struct sim *s, struct sim_server *v, const struct start *row)
{
    static const char content[] = "the bytes of somebody else";
    struct sim_disk *disk = host_disk(v->host);
    char now[sizeof(content) + 1];
    size_t got = 0;

    sim_disk_wipe(disk);
    if (row->foreign)
        sim_disk_file_put(disk, row->foreign, content, strlen(content));
    v->more.file = row->config;
    stranger_start(s, v, row->flags);
    if (v->clustered) /* some failures follow the start */
        (void)sim_go(s, 5 * ENV_S_NS, NULL);
    sim_evaluated(s, SIM_N4);
    if (host_up(v->host) || !strstr(v->failure, row->failure))
        sim_violate(s, SIM_N4, "a start must fail with \"%s\", but has: %s", row->failure,
                    v->failure);
    else if (row->foreign && (sim_disk_cache_read(disk, row->foreign, now, sizeof(now), 0, &got) ||
                              !slice_equal_str(slice_of(now, got), content)))
        sim_violate(s, SIM_N4, "a start that failed has changed %s", row->foreign);
}

static void play_refused(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *v = sim_outsider_add(s, SIM_ROLE_STRANGER);

    (void)leader;
    s->stop_clients = true;
    sim_script_watch(g, sim_script_all(g), QUICK, 0);
    for (size_t i = 0; i < sizeof(starts) / sizeof(starts[0]) && !s->result->violated; i++)
        start_check(s, v, &starts[i]);
    if (!strstr(flags_usage(), "-raft-addr"))
        sim_violate(s, SIM_N4, "the usage text lacks a flag");
    sim_script_pass(g, QUICK);
    sim_script_met(g);
}

static const struct sim_scenario refused = {
    .name = "starts_that_must_fail",
    .text = "a daemon starts with the files of another program, wrong addresses or configurations",
    .nodes = 2,
    .play = play_refused,
};

/* ---- a second cluster ------------------------------------------------------------------------ */

/* The stranger has the name and the Raft address of the first node; clients do not know its HTTP
 * port. */
static void play_second_cluster(struct sim_script *g, struct sim_server *leader)
{
    static const char write[] = "[\"CREATE TABLE IF NOT EXISTS t(x)\"]";
    static const char *const flags[] = {"-node-id=n1", "-raft-addr=n1:4002", "-http-addr=n1:4011",
                                        NULL};
    struct sim *s = g->sim;
    struct sim_server *first = &s->servers[0], *v = sim_outsider_add(s, SIM_ROLE_STRANGER);
    struct host *own = v->host;

    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(first), ELECTION, 3);
    sim_script_kill(g, first);
    sim_wipe_server(s, first);
    v->host = first->host;
    (void)snprintf(v->api_addr, sizeof(v->api_addr), "n1:4011");
    stranger_start(s, v, flags);
    sim_script_pass(g, ELECTION);
    (void)sim_go(s, 5 * ENV_S_NS, NULL);
    leader = sim_script_leader(g);
    sim_evaluated(s, SIM_M1);
    if (!leader || !answers(s, v, "/db/execute", write, 503, "has it as a member") ||
        !answers(s, v, "/db/query?q=SELECT+1", "", 503, "has it as a member") ||
        !answers(s, v, "/status?key=store.conflict", "", 200, "cluster") ||
        !answers(s, leader, "/nodes", "", 200, "another cluster")) {
        sim_violate(s, SIM_M1, "a second cluster with a member of the first is not reported");
        return;
    }
    sim_membership_remove(s, leader, first);
    (void)sim_go(s, 10 * ENV_S_NS, NULL);
    if (!answers(s, v, "/db/execute", write, 200, "}]}"))
        sim_violate(s, SIM_M1, "the second cluster refuses writes after its node was removed");
    host_crash(v->host, HOST_CRASH_POWER);
    v->host = own;
    sim_wipe_server(s, first);
    sim_script_restart(g, first);
    s->watched = first;
    (void)sim_go(s, START_S * ENV_S_NS, has_ended_or_joined);
    sim_script_met(g);
}

static const struct sim_scenario second_cluster = {
    .name = "first_node_loses_its_disk",
    .text = "the first node restarts with an empty disk and without -join, and creates a cluster",
    .nodes = 3,
    .play = play_second_cluster,
};

/* ---- the configurations of a predecessor ----------------------------------------------------- */

/* The log stays complete, and a follower gets it entry by entry. */
static void plan_predecessor(struct sim_plan *p)
{
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].append_count_max = p->nodes[i].window_msgs = 1;
        p->nodes[i].snapshot_trailing = 1000000;
    }
}

static bool has_first_configuration(struct sim *s)
{
    struct raft_view view = {.conf = NULL};

    if (s->watched->open)
        raft_view_get(node_raft(s->watched->node), &view);
    return view.conf && view.conf->count == 1;
}

static void play_predecessor(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *first = &s->servers[0];

    (void)leader;
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(first), ELECTION, 3);
    sim_script_kill(g, first);
    sim_wipe_server(s, first);
    sim_script_pass(g, ELECTION);
    sim_script_restart(g, first);
    s->watched = first;
    if (!sim_go(s, START_S * ENV_S_NS, has_first_configuration))
        return;
    sim_script_isolate(g, first);
    sim_script_pass(g, ELECTION);
    sim_script_met(g);
}

static const struct sim_scenario predecessor = {
    .name = "first_node_reads_its_old_log",
    .text = "the first node joins with an empty disk, and is cut off after the first entry",
    .nodes = 3,
    .plan = plan_predecessor,
    .play = play_predecessor,
};

/* ---- another place for the database ---------------------------------------------------------- */

static void play_storage(struct sim_script *g, struct sim_server *leader)
{
    static const char *const elsewhere[] = {"-on-disk", "-on-disk-path=elsewhere.db", NULL};
    struct sim *s = g->sim;

    (void)leader;
    for (uint32_t i = 0; i < 12 && sim_script_leader(g); i++) {
        struct sim_server *v = &s->servers[prng_below(&g->rng, s->plan.node_count)];
        uint64_t mode = prng_below(&g->rng, 3);
        sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 4);
        v->stays_down = true;
        if (prng_chance_ppm(&g->rng, 500000))
            sim_server_stop(v);
        sim_script_pass(g, 3);
        sim_script_kill(g, v);
        s->plan.nodes[v->at].on_disk = mode == 0;
        v->more.flags = mode == 1 ? elsewhere : NULL;
        sim_script_restart(g, v);
        sim_script_pass(g, 3);
        sim_script_met(g);
    }
}

static const struct sim_scenario storage = {
    .name = "storage_flags_change",
    .text = "nodes restart with their database in memory, with -on-disk, or with -on-disk-path",
    .nodes = 3,
    .play = play_storage,
};

/* ---- the object store is down ---------------------------------------------------------------- */

static void plan_outage(struct sim_plan *p)
{
    p->services = (struct sim_services){.store = SIM_STORE_S3,
                                        .archive = true,
                                        .backup_ms = 1000,
                                        .archive_ms = 200,
                                        .archive_snapshot_ms = 86400000,
                                        .retention_ms = 86400000};
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].snapshot_entries = 10;
        p->nodes[i].snapshot_trailing = 10;
        p->nodes[i].segment_bytes = 4096;
    }
}

/* Followers must keep the entries that the leader could not upload. */
static void play_outage(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    const struct sim_store *store = &s->peers->store;
    size_t snapshots = 0;

    sim_script_watch(g, sim_script_all(g), ELECTION, 3);
    (void)sim_go(s, ENV_S_NS, NULL);
    s->peers->all[0]->faults.refused_ppm = 1000000;
    sim_script_pass(g, 10);
    sim_server_transfer(leader);
    sim_script_pass(g, QUICK);
    s->peers->all[0]->faults.refused_ppm = 0;
    (void)sim_go(s, 10 * ENV_S_NS, NULL);
    for (size_t i = 0; i < store->count; i++)
        snapshots += strstr(store->objects[i].name, ".manifest") != NULL;
    if (sim_leader(s) == leader || s->result->installs > 0) /* it may lack the entries then */
        return;
    sim_script_met(g);
    if (snapshots != 1)
        sim_violate(s, SIM_L6, "the archive has a gap after the store was down");
}

static const struct sim_scenario outage = {
    .name = "store_down_while_leader_changes",
    .text = "the object store is down while logs are compacted and leadership moves",
    .nodes = 3,
    .plan = plan_outage,
    .play = play_outage,
};

const struct sim_scenario *const sim_scripts_of_daemons[] = {
    &refused, &second_cluster, &predecessor, &storage, &outage, NULL};
