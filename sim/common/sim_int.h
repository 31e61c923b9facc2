/* sim_int — runs one seed: the cluster, its clients, the faults and the checks. Private to the
 * simulator; only main.c calls sim_run.
 *
 * Files call only files that are further down in this list:
 *
 *      sim_run.c                     start ─► faults ─► heal ─► quiet ─► final check
 *      sim_scenario.c sim_script*.c  instead of random faults: a scripted scenario (sim_scenario.h)
 *      exchange/                     requests and expected responses as text, oracle C18
 *      sim_final_check.c             oracles S2, S4, C1–C13 and liveness, at the end of the run
 *      sim_service_check.c           oracles L6 and B2: services catch up, backups restore
 *      sim_slow_case.c               requests while a resource is slow; oracles L10, H1
 *      sim_nemesis.c                 injects faults within the fault budget
 *      sim_corrupt_snapshot.c           damages or changes a snapshot while its node is down
 *      sim_slow.c sim_health.c       lasting slowness; conditions; oracles H2, H3 (sim_slow.h)
 *      sim_release.c                 upgrades, rollbacks and confirmations
 *      sim_flip.c                    changes a bit in the database of a running node
 *      sim_other_reader.c            another process reads an -on-disk database; oracle D1
 *      sim_probe_fault.c             faults at a chosen time: when a node reaches a probe
 *      sim_wait_stop.c               stops a node when one of its procedures begins a wait
 *      sim_stop_branch.c             does that in a copy of the run, which then ends
 *      sim_split_vote.c              fault at a chosen time: two candidates in one term
 *      sim_leader_change.c           faults at a chosen time: around a change of leader
 *      sim_wipe.c                    replaces the disk of a node by an empty one
 *      sim_storage_case.c            storage cases, played after the faults
 *      sim_peers_recovery.c          one storage case: recovery with raft/peers.json
 *      sim_node_leave.c              nodes that change their address, are reaped, or leave at
 *                                    shutdown
 *      sim_membership.c              removes and adds members
 *      application/                  threads in the process of a node (sim_application.h)
 *      mount/                        hosts with a mount and SQLite programs (sim_mount.h)
 *      sim_transaction_client.c      clients that run transactions over several requests
 *      sim_workload.c                HTTP clients: operations and histories (sim_workload_int.h)
 *      sim_load_client.c             a client that loads databases
 *      sim_backup_client.c           a client that makes backups, and oracle S6
 *      sim_import_client.c           a client that imports files into tables, oracle C21
 *      sim_purge_client.c            a client that changes rows in steps, oracle C22
 *      sim_schema_client.c           a client with generated SQL and a model, oracle C16
 *      sim_operator_client.c         a client for the other endpoints and invalid requests, C17
 *      sim_change_client.c           a client that follows /db/changes
 *      sim_permission_client.c       a client with few permissions, and oracle A1
 *      sim_sign_up_client.c          transactions in further databases, oracle T3
 *      sim_tenant_client.c           clients of further databases, oracles T1 and T2
 *      sim_lease_client.c            instances that compete for leases, oracles F1–F3
 *      sim_single_request.c          single requests of the checks
 *      sim_http_client.c             HTTP over simulated streams
 *      sim_epoch.c                   divides the ledger at each load of a database
 *      sim_order.c sim_history.c     pure checkers: is the observed result possible?
 *      sim_step.c                    advances time, runs the oracles after every event
 *      sim_durability.c              oracles P1–P3: durable before confirmed
 *      sim_cluster.c                 hosts that run the daemon (the shipped object code)
 *      sim_memory.c                  its memory budget
 *      sim_operator.c                its flags, files and variables
 *      peer/                         the services that it calls (sim_peers.h)
 *      sim_changes.c sim_copy.c      what consumers of changes and of backups have received
 *      sim_raft.c sim_conf.c         oracles R1–R12, P5
 *      sim_version.c                 oracles V1–V3
 *      sim_databases.c               oracle P6
 *      sim_bounds.c                  oracle N2; sim_idle_check.c has N3
 *      sim_power_loss.c              what recovery would find after a power failure
 *      sim_record.c sim_probe.c      the record of a run; counts of probes
 *      sim_waits.c sim_transitions.c counts of waits and of transitions
 *      sim_violation.c               reports a violation
 *
 * All files share struct sim. Lower files notify higher ones through struct sim_callbacks, which
 * sim_run.c sets. */
#ifndef SIM_RUN_H
#define SIM_RUN_H

#include "env/env_sim.h"
#include "sim_order.h"
#include "sim_plan.h"
#include "sim_probe.h"
#include "sim_record.h"
#include "sim_skip.h"
#include "sim_sql.h"
#include "sim_transitions.h"
#include "sim_waits.h"
#include <rq/api.h>
#include <rq/cdc.h>
#include <rq/node.h>
#include <rq/node/export.h>

/* ---- the result of a seed -------------------------------------------------------------------- */

struct sim_result {
    bool violated;
    bool violation_is_deferred; /* `violated` is set when the run ends */
    enum sim_oracle oracle;     /* see sim_violate() */
    char text[400];
    uint64_t virtual_ns, events;
    uint64_t ok, fail, info; /* requests by result: success, no effect, unknown */
    uint64_t reads_ok[SIM_LEVEL_COUNT];
    uint64_t client_ops_ok[SIM_CLIENT_OP_COUNT];
    uint64_t aborted;    /* ABORTED requests that were rolled back with the expected error */
    uint64_t in_bursts;  /* successful requests that were pipelined with others */
    uint64_t sent_again; /* KEYED requests that succeeded at a later attempt */
    uint64_t probes[SIM_PROBE_COUNT];
    struct sim_waits waits;
    struct sim_transitions transitions;
    uint32_t matrix[SIM_FAMILY_COUNT][SIM_STATE_COUNT]; /* faults, by the states of their node */
    uint64_t evaluations[SIM_ORACLE_COUNT];
    uint64_t faults[WORLD_FAULT_COUNT];
    uint64_t families[SIM_FAMILY_COUNT];            /* injections of each family */
    uint64_t storage_cases[SIM_STORAGE_CASE_COUNT]; /* storage cases that were completed */
    uint64_t loads_ok, loads_refused, boots_ok;
    uint64_t skipped[SIM_SKIP_COUNT];
    uint64_t elections, commits, compactions, installs, conf_changes;
    uint64_t refused_for_space; /* writes refused with 503 because the disk was full */
    struct sim_script_result {
        uint64_t met;                      /* how often the situation of the scenario occurred */
        uint64_t writes;                   /* acknowledged writes of the script */
        uint64_t wait_ns, wait_allowed_ns; /* longest time without an acknowledged write */
        uint64_t terms, terms_allowed;     /* term changes, and the maximum in one phase */
    } script;
    struct world_hash hash;
};

/* Run one seed and fill *out. plan: borrowed. */
void sim_run(const struct sim_plan *plan, struct sim_result *out);

/* ---- private to the simulator ---------------------------------------------------------------- */

struct sim;

enum sim_role {
    SIM_ROLE_MEMBER,   /* one of sim.servers */
    SIM_ROLE_INTRUDER, /* tries to join without the permission */
    SIM_ROLE_RESTORED, /* a cluster of its own, restored from the object store */
    SIM_ROLE_STRANGER, /* a scenario decides */
};

enum { SIM_POSTPONED_MAX = 256, SIM_OUTSIDERS_MAX = SIM_ROLE_STRANGER + 6 };

/* The simulated newer release is this build with one more cluster version. */
enum { SIM_NEWER_VERSION = CLUSTER_VERSION_MAX + 1 };
struct sim_release {
    bool installs_newer; /* at its next start */
    bool runs_newer;     /* in its current or last incarnation */
    bool ran_newer;      /* in any incarnation */
    bool skips;          /* the newer release only reads the version of this build */
    uint32_t refusals;   /* how often a release has refused to run because of the cluster version */
};
struct sim_upgrade {
    struct prng rng;
    uint32_t steps_left; /* of the operator (sim_release.c) */
    bool was_requested;  /* a confirmation was sent, with any result */
    uint64_t
        raised_index; /* the lowest commit index that was seen with the newer version; 0: none */
};

/* One server: a host and the objects of its current incarnation. */
struct sim_server {
    struct sim *sim;
    struct host *host;
    uint32_t at;
    const struct sim_node_plan *plan;
    char name[16], raft_addr[32], api_addr[32], api_url[48];
    enum sim_role role;
    bool bootstrap;               /* it creates the cluster alone, if the others start with -join */
    bool was_member;              /* it has joined or created a cluster with its current disk */
    struct sim_more_settings {    /* beside those of the plan; each may be NULL */
        const char *const *flags; /* a NULL-terminated list */
        const char *file;         /* the content of the file "x" */
        const char *secret;       /* its node secret, in a run without -auth */
    } more;
    char failure[ERR_TEXT_MAX]; /* the reason of its last exit with status 1; "": none */
    const char *successor;      /* target of a leadership transfer; NULL: any node */
    uint32_t moves;             /* how often its address has changed */
    bool moving;                /* its new address is not in the configuration yet */
    uint32_t replaced;          /* how often a node with an empty disk replaced it */
    raft_id old_id;             /* member id before the replacement; 0: none */
    const char *build;          /* reported as the build of its SQLite; NULL: the real one */
    bool rejoins;               /* it starts with -join until it has joined */
    bool was_demoted;           /* it may be a read replica, although its plan is that of a voter */
    bool stays_down; /* damaged beyond its own repair: stays down, within the fault budget */
    bool wiped;      /* its disk was replaced by an empty one; false again when it can vote */
    bool damaged;    /* bits of its durable log were flipped: recovery may refuse to start */
    struct
        sim_repairs { /* the databases that catch-ups have left to a repair, in all incarnations */
        uint32_t count;
        struct sim_postponed {
            uint64_t database_id;
            bool is_repaired;
        } postponed[SIM_POSTPONED_MAX];
        uint64_t begun; /* also of other databases */
    } repairs;          /* oracle S5 */
    bool corrupted; /* the nemesis changed its stored snapshot or its pages: it may find damage */
    unsigned tables_flipped;     /* by sim_flip: a bit for each enum db_table */
    unsigned slowed;             /* a bit for each enum sim_resource that has ever been slow */
    bool halt_expected;          /* its disk was made to fail: a halt is correct */
    uint64_t io_errors_before;   /* sim_server_io_errors() at its last start */
    uint64_t restart_at_ns;      /* 0: no restart is planned */
    struct sim_process *process; /* sim_operator.h */
    struct sim_release release;
    struct sim_failed_snapshots {
        uint64_t incarnation, count;
        uint64_t index; /* none of them had a later entry */
    } failed_snapshots; /* sim_bounds.c */
    struct sim_other_reader {
        uint64_t end_ns; /* of its wait or its transaction; 0: there is no process */
        struct prng random;
        uint64_t index_inode; /* of the -shm file */
        uint32_t first_frame, last_frame, page_count;
        uint64_t sum; /* of the pages that it sees */
    } other_reader;   /* sim_other_reader.c */
    /* of the current incarnation (in the host's pool; NULL when down) */
    struct node *node;
    struct api *api;
    struct daemon *daemon;
    bool open, clustered, stopping; /* as in struct daemon_parts */
    /* When it was last seen without a leader, after the cluster had formed; 0: in no incarnation. */
    uint64_t lacked_leader_ns;
    bool needed_snapshot;     /* a leader had removed entries that it lacked */
    uint64_t led_ns;          /* last time when it was leader, in any incarnation */
    struct sim_last_contact { /* with its leader */
        uint64_t ns;          /* virtual time */
        uint64_t reported_ms; /* the value that raft reports */
    } last_contact;
};

struct power_loss_cache;       /* sim_power_loss.c */
struct sim_raft_watch;         /* sim_raft.c */
struct sim_probes;             /* sim_probe.c */
struct sim_durability;         /* sim_durability.c */
struct sim_client;             /* sim_workload.c */
struct sim_nemesis;            /* sim_nemesis.c */
struct sim_wait_stop;          /* sim_wait_stop.c */
struct sim_split_vote;         /* sim_split_vote.c */
struct sim_leader_change;      /* sim_leader_change.c */
struct sim_wipe;               /* sim_wipe.c */
struct sim_storage_case;       /* sim_storage_case.c */
struct sim_members;            /* sim_membership.c */
struct sim_leave_state;        /* sim_node_leave.c */
struct sim_conf_watch;         /* sim_conf.c */
struct clients_shared;         /* sim_workload.c */
struct sim_load_client;        /* sim_load_client.c */
struct sim_backup_client;      /* sim_backup_client.c */
struct sim_transaction_client; /* sim_transaction_client.c */
struct sim_changes;            /* sim_changes.c */
struct sim_requester;          /* sim_single_request.c */

/* Checks that a shutdown ends in time. */
struct stop_watch {
    struct sim_server *server;
    uint64_t incarnation, due_ns;
};

struct sim_callbacks {
    /* On the loop of v: its daemon has reported a change; it has ended, and the process exits when
     * this returns true. */
    void (*changed)(struct sim_server *v);
    bool (*may_exit)(struct sim_server *v);
    /* an incarnation ended */
    void (*ended)(struct sim *s, struct sim_server *v, const char *reason);
    void (*campaigned)(struct sim *s, struct sim_server *v, uint64_t term);
    /* A granted vote is being sent. Called on the stack of the voter. */
    void (*voted)(struct sim *s, struct sim_server *voter, uint64_t candidate, uint64_t term);
    /* an append acknowledgement is being sent; called as voted */
    void (*acked)(struct sim *s, struct sim_server *v, uint64_t index);
    void (*led)(struct sim *s, struct sim_server *v, uint64_t term); /* v became the leader */
    void (*committed)(struct sim *s, struct sim_server *leader, uint64_t term);
    /* called on the stack of v */
    void (*repair)(struct sim_server *v, enum probe_repair event, uint64_t database_id);
    void (*scripted_client_done)(struct sim *s, const struct sim_client_op *d);
    /* between two events, in a branch of the run; NULL: no branch */
    void (*branched)(struct sim *s);
    /* at a later wait of a member; false: no stop may begin now. It is reset after a stop */
    bool (*stop_at_wait)(struct sim *s, struct sim_server *v);
};

struct sim {
    struct sim_plan plan;
    struct world *world;
    struct sim_server servers[SIM_NODES_MAX];
    struct stop_watch stop_watches[SIM_NODES_MAX];
    struct sim_client *clients[SIM_CLIENTS_MAX];
    struct sim_client *scripted_clients[SIM_SCRIPTED_CLIENTS]; /* scripted clients: send only the
                                                                * operations that they are given */
    struct sim_transaction_client *transaction_clients[SIM_TRANSACTION_CLIENTS_MAX];
    /* By role - 1, and then further strangers. No oracle of the cluster inspects them. */
    struct sim_server outsiders[SIM_OUTSIDERS_MAX];
    struct sim_programs { /* those with local pages */
        struct sim_mount *mounts[SIM_MOUNTS_MAX];
        struct sim_applications *applications; /* NULL: before the workload */
        struct sim_leases *leases;             /* NULL: none, like the next */
        struct sim_grants *grants;
        struct sim_election *election; /* NULL: no program writes alone (sim_election.h) */
    } programs;
    struct sim_changes *changes;
    struct sim_copies *copies;
    struct sim_peers *peers;
    struct sim_change_client *change_client;         /* NULL: none */
    struct sim_permission_client *permission_client; /* NULL: none */
    uint64_t cluster_id;                             /* 0: there was no leader yet */
    struct power_loss_cache *power_loss_caches;      /* one per server */
    struct sim_raft_watch *watch;
    struct sim_probes *probes;
    struct sim_durability *durability;
    struct sim_nemesis *nemesis;
    struct { /* faults at a chosen time */
        struct sim_wait_stop *wait_stop;
        struct sim_split_vote *split_vote;
        struct sim_leader_change *leader_change;
    };
    struct sim_wipe *wipe;
    struct sim_storage_case *storage_case;
    struct sim_members *members;
    struct sim_leave_state *node_leave;
    struct sim_conf_watch *confs;
    struct sim_upgrade upgrade;
    struct clients_shared *shared;
    struct sim_file_clients {
        struct sim_load_client *loader;     /* NULL: none */
        struct sim_backup_client *saver;    /* NULL: none */
        struct sim_import_client *importer; /* NULL: none */
        struct sim_purge_client *purger;    /* NULL: none */
    } files;
    struct sim_page_client *page_client;         /* NULL: none */
    struct sim_schema_client *schema_client;     /* NULL: none */
    struct sim_operator_client *operator_client; /* NULL: none */
    struct sim_tenant_model *tenants;            /* NULL: none */
    struct sim_entry_owners {
        uint64_t *ids, cap; /* by index: the database that the entry has changed; 0: not known */
    } owners;
    struct sim_requesters { /* sim_single_request.c */
        struct sim_requester *single;
        struct sim_long_requests *long_requests;
    } requesters;
    struct sim_history *histories[SIM_KEYS_MAX];
    struct sim_result *result;
    struct sim_callbacks on;
    struct sim_server *watched; /* by the script of a scenario */
    uint64_t vacuumed_ns;       /* the last step of a VACUUM whose result is sent as a file */
    bool disturbed; /* a fault was injected, or a script or the final check may inject one */
    bool forming;   /* the cluster is not complete yet */
    bool faults_over;
    bool stop_clients;
};

/* sim_violation.c */
/* Report a violation. Only the first one counts; the run stops after the current event.
 * After L10, H1 or H2 the run continues instead, so that its final checks still examine the data. Such
 * a violation is the result only if no other oracle is violated. */
void sim_violate(struct sim *s, enum sim_oracle o, const char *fmt, ...) PRINTF_LIKE(3, 4);
static inline void sim_evaluated(struct sim *s, enum sim_oracle o)
{
    s->result->evaluations[o]++;
}
/* Counts a check as left out if `skips` is true, and returns `skips`. */
static inline bool sim_skipped(struct sim *s, enum sim_skip check, bool skips)
{
    s->result->skipped[check] += skips;
    return skips;
}

/* Causes that excuse an observation. Each asks what has happened so far, not what the plan allows. */
static inline bool sim_was_injected(const struct sim *s, enum sim_family f)
{
    return s->result->families[f] > 0;
}
static inline bool sim_disk_was_full(const struct sim *s)
{
    return sim_was_injected(s, SIM_FAMILY_NOSPC) ||
           (s->faults_over && s->plan.storage_case == SIM_STORAGE_CASE_FULL);
}
static inline bool sim_may_have_damage(const struct sim_server *v)
{
    return v->corrupted || v->repairs.count > 0;
}
static inline bool sim_was_postponed(const struct sim_server *v, uint64_t database_id)
{
    for (uint32_t i = 0; i < v->repairs.count; i++)
        if (v->repairs.postponed[i].database_id == database_id)
            return true;
    return false;
}

/* sim_record.c */
/* Appends a mark and returns it; NULL if the run has no record, or it is full. */
struct sim_mark *sim_mark(struct sim *s, enum sim_mark_kind kind, uint32_t node, uint32_t what);
void sim_record_ended(struct sim *s, const struct sim_server *v, const char *reason);
void sim_record_observe(struct sim *s); /* after every event of a run that has a record */

/* sim_probe.c */
void sim_probes_create(struct sim *s);
void sim_probes_destroy(struct sim *s);
static inline void sim_probe(struct sim *s, enum sim_probe p, bool met)
{
    s->result->probes[p] += met;
}
/* Calls action once, on the stack of the next node that reaches the probe before the faults end.
 * Its random numbers come from `seed`. */
typedef void sim_probe_action(struct sim_server *v, enum probe_id p, struct prng *r);
void sim_probe_await(struct sim *s, enum probe_id p, sim_probe_action *action, uint64_t seed);
void sim_probes_opened(struct sim *s, const struct sim_server *v);
void sim_probes_ended(struct sim *s, const struct sim_server *v, bool crashed);
/* Returns one bit for each enum sim_state that applies. *term: 0 if it is not known. */
uint32_t sim_server_states(const struct sim_server *v, uint64_t *term);

/* sim_step.c */
/* Run the oracles that inspect state. Call it after every event. Returns false after a violation:
 * stop. */
bool sim_after_event(struct sim *s);
/* Run for ns of virtual time with all oracles, or until met(s) returns true (met NULL: never).
 * Returns true if met did. */
bool sim_go(struct sim *s, uint64_t ns, bool (*met)(struct sim *s));

/* sim_memory.c. In the host of the server: when its process starts, applies entries, and exits. */
void sim_memory_begin(struct sim_server *v);
void sim_memory_on_applied(struct sim_server *v, uint64_t index);
void sim_memory_end(struct sim_server *v);

/* sim_cluster.c */
/* Sets up SQLite for the process, with the SQL function node_value(). Returns 0 or ERR_*. */
int sim_library_init(void) MUST_USE;
void sim_cluster_create(struct sim *s);
void sim_cluster_destroy(struct sim *s);
/* Adds a server that is not part of the cluster; at most one for each role, except strangers. It is down. */
struct sim_server *sim_outsider_add(struct sim *s, enum sim_role role);
void sim_server_start(struct sim_server *v);
uint64_t sim_server_io_errors(const struct sim_server *v); /* failed writes and syncs of its disk */
void sim_server_stop(struct sim_server *v);                /* like SIGTERM */
void sim_server_transfer(struct sim_server *v); /* transfer leadership, if it is the leader */
void sim_server_move(struct sim_server *v);     /* v is down; it restarts with another address */
void sim_server_rejoin(struct sim_server *v);   /* stop it if it runs; it restarts with -join */
/* NULL: the host of a client */
struct sim_server *sim_server_of(struct sim *s, const struct host *h);
struct sim_server *sim_any_server_of(struct sim *s, const struct host *h); /* also an outsider */
/* Returns the index up to which the server has applied the entries of `default`; 0: it has no node. */
static inline uint64_t sim_applied_index(const struct sim_server *v)
{
    return v->node && node_raft(v->node) ? node_export_applied(v->node, 0) : 0;
}
struct sim_server *sim_leader(struct sim *s); /* the leader with the highest term; NULL: none */

/* sim_sqlite_mutex.c: db_library_init, with simulated mutexes. */
int sim_sqlite_init(void) MUST_USE;

/* sim_workload.c */
void sim_clients_create(struct sim *s);
void sim_clients_destroy(struct sim *s);
struct sim_client_ops {
    struct sim_client_op *at;
    size_t count, cap;
};
struct sim_client_ops *sim_clients_ops(struct sim *s);
bool sim_client_op_happens(enum sim_client_op_kind kind); /* does any client ever send this kind */
uint64_t sim_clients_number(struct sim *s);               /* next number of a write */
int64_t sim_clients_value(struct sim *s);                 /* a value that no client has written */
/* Oracle L5 for a request that needs the writer, was sent at sent_ns and has just ended. */
void sim_clients_check_wait(struct sim *s, uint64_t sent_ns);
/* returns its index in sim_clients_ops() */
size_t sim_clients_record(struct sim *s, const struct sim_client_op *d);
struct sim_scripted_op {
    enum sim_client_op_kind kind; /* WRITE or READ */
    enum sim_level level;
    uint32_t key;
    struct sim_server *server;
};
/* An idle scripted client sends the operation at once. It is recorded like that of any client.
 * errand: copied. Returns false if all scripted clients are busy. */
bool sim_scripted_client_send(struct sim *s, const struct sim_scripted_op *scripted_op);

/* sim_transaction_client.c */
void sim_transaction_clients_create(struct sim *s);
void sim_transaction_clients_destroy(struct sim *s);

/* sim_changes.c */
void sim_changes_create(struct sim *s);
void sim_changes_destroy(struct sim *s);
struct sim_epochs;
struct sim_epoch_row;
/* Check all delivered changes against the complete ledger, at the end of the run. */
void sim_changes_check(struct sim *s, const struct sim_order *o, const struct sim_epochs *epochs);

/* sim_load_client.c */
void sim_loader_create(struct sim *s);
void sim_loader_destroy(struct sim *s);
bool sim_loader_is_busy(const struct sim *s);
/* sim_backup_client.c */
void sim_saver_create(struct sim *s);
void sim_saver_destroy(struct sim *s);

struct sqlite3;
/* sim_import_client.c */
void sim_import_client_create(struct sim *s);
void sim_import_client_destroy(struct sim *s);
/* Compares a database file with the responses, after the clients have stopped. */
void sim_import_client_check(struct sim *s, struct sqlite3 *copy);
/* sim_purge_client.c; likewise */
void sim_purge_client_create(struct sim *s);
void sim_purge_client_destroy(struct sim *s);
void sim_purge_client_check(struct sim *s, struct sqlite3 *copy);

/* sim_page_client.c */
void sim_page_client_create(struct sim *s);
void sim_page_client_destroy(struct sim *s);

/* sim_lease_client.c */
void sim_leases_create(struct sim *s);
void sim_leases_destroy(struct sim *s);

/* sim_mount.c */
void sim_mounts_create(struct sim *s);
void sim_mounts_check_election(struct sim *s); /* oracle L13, after L8 and L9 */
void sim_applications_check_election(struct sim *s);
void sim_mounts_check_final(struct sim *s); /* oracle L8; then they stop */
void sim_mounts_destroy(struct sim *s);

/* sim_application.c */
void sim_applications_create(struct sim *s);
void sim_application_node_changed(struct sim_server *v);
bool sim_application_stop(struct sim_server *v);  /* false: it still has threads; call it again */
void sim_applications_check_final(struct sim *s); /* oracle L9 */
void sim_applications_destroy(struct sim *s);

/* sim_copy.c */
void sim_copies_create(struct sim *s);
void sim_copies_destroy(struct sim *s);
/* Check all copies against the complete ledger, at the end of the run. */
void sim_copies_check(struct sim *s, const struct sim_order *o, const struct sim_epochs *epochs);

/* sim_change_client.c */
void sim_change_client_create(struct sim *s); /* free() destroys it, after the world */

/* sim_permission_client.c */
void sim_permission_client_create(struct sim *s);
void sim_permission_client_destroy(struct sim *s);

/* sim_tenant_client.c, sim_tenant_model.c, sim_tenant_check.c */
void sim_tenants_create(struct sim *s);
void sim_tenants_destroy(struct sim *s);
void sim_tenants_check_default(struct sim *s, struct slice file); /* it has nothing of theirs */
void sim_tenants_check_envelope(struct sim *s, const char *name, struct slice bytes); /* T2 */
void sim_tenants_check_final(struct sim *s);
/* v was restored from a backup that has all changes of this catalog and its databases. */
struct catalog;
void sim_tenants_check_restored(struct sim_server *v, const struct catalog *original);
void sim_tenants_check_past(struct sim_server *v, uint64_t index); /* v was restored to it */

/* sim_sign_up_client.c */
void sim_sign_up_clients_create(struct sim *s);  /* after the tenants */
void sim_sign_up_clients_destroy(struct sim *s); /* before them */

/* sim_databases.c */
void sim_databases_note_change(struct sim *s, uint64_t id, uint64_t index);
void sim_databases_check_compaction(struct sim *s, struct sim_server *v, uint64_t index);

/* sim_service_check.c */
/* Waits until /readyz of a node with -auto-restore is 200; else a violation of B2. */
bool sim_service_wait_ready(struct sim *s, struct sim_server *v);
void sim_service_check_prepare(struct sim *s); /* before the last writes */
/* last_row: of the ledger. Afterwards the servers may be paused. */
void sim_service_check_final(struct sim *s, uint64_t last_row);

/* sim_schema_client.c */
void sim_schema_client_create(struct sim *s);
void sim_schema_client_destroy(struct sim *s);
/* Compare a database file with the model, after the clients have stopped. */
void sim_schema_client_check(struct sim *s, struct slice database);
/* sim_operator_client.c */
void sim_operator_client_create(struct sim *s);
void sim_operator_client_destroy(struct sim *s);

/* sim_single_request.c */
void sim_requester_create(struct sim *s);
void sim_requester_destroy(struct sim *s);
struct host *sim_requester_host(const struct sim *s);
/* Send one request that is part of no history. Time passes until the response or the timeout.
 * Returns the body: NUL-terminated, the caller frees it; NULL if there was no response in time. */
char *sim_single_request(struct sim *s, struct sim_server *v, const char *method,
                         const char *target, const char *body, uint64_t timeout_ns, int *status);
char *sim_single_request_bytes(struct sim *s, struct sim_server *v, const char *method,
                               const char *target, struct slice body, uint64_t timeout_ns,
                               int *status);
/* The same on a WebSocket: see sim_socket_open_add and sim_http_client.socket. messages:
 * NULL-terminated. */
char *sim_single_request_socket(struct sim *s, struct sim_server *v, const char *const *messages,
                                uint64_t timeout_ns);
size_t sim_single_request_len(const struct sim *s); /* of the body that it returned last */

/* Up to 16 long requests that run while the caller makes others. Start one with sim_ask_long, let
 * time pass with other calls, and call sim_ask_long_end once for each, in the same order. A target
 * that does not begin with a slash is sent as it is, instead of a request. sim_ask_long_done
 * returns true when each has its response or has lost its connection. sim_ask_long_end before the
 * response closes the connection; it returns the same as sim_single_request. */
void sim_ask_long(struct sim *s, struct sim_server *v, const char *target, const char *body);
void sim_ask_long_bytes(struct sim *s, struct sim_server *v, const char *target, struct slice body);
bool sim_ask_long_done(struct sim *s);
char *sim_ask_long_end(struct sim *s, int *status);

/* sim_nemesis.c */
void sim_nemesis_create(struct sim *s);
/* A few faults while the cluster forms; time passes, and they have ended when it returns. */
void sim_nemesis_disturb_start(struct sim *s);
void sim_nemesis_begin(struct sim *s);
/* Stop the faults, repair what can be repaired, restart the other nodes. */
void sim_nemesis_heal(struct sim *s);
void sim_nemesis_destroy(struct sim *s);
/* callback for sim.on.ended */
void sim_nemesis_ended(struct sim *s, struct sim_server *v, const char *reason);

/* sim_peer_fault.c */
/* Some requests to one service fail for a while, or all of them. false: there is no service. */
bool sim_peers_disturb(struct sim *s, struct prng *r);
void sim_peers_delay_upload(struct sim *s); /* the next one; meanwhile leadership moves */
void sim_peers_heal(struct sim *s);

/* sim_corrupt_snapshot.c */
/* v is running; false: not possible now. */
bool sim_corrupt_snapshot(struct sim *s, struct sim_server *v, struct prng *r);
/* Returns false if path is one of two copies, and the other one is being written. A crash may then
 * tear that one, and the fault model allows only one bad copy. */
bool sim_other_copy_is_durable(const struct sim_server *v, const char *path);

/* sim_probe_fault.c */
/* f: SIM_FAMILY_CRASH_PROBE or SIM_FAMILY_CUT_PROBE. */
void sim_probe_fault(struct sim *s, enum sim_family f, struct prng *r);

/* sim_wait_stop.c */
void sim_wait_stop_create(struct sim *s);
void sim_wait_stop_destroy(struct sim *s);

/* sim_stop_branch.c */
/* On the stack of v, which begins this wait. Like fork(), it returns twice: true in a copy of the
 * process, in which v stops; and then false in the run, which has gained only the counts and the
 * violation of that copy. */
bool sim_stop_branch(struct sim_server *v, const struct env_proc_site *site);

/* sim_release.c */
void sim_release_prepare(struct sim *s); /* chooses the first release of each node */
void sim_release_begin(struct sim *s, struct prng *r);
void sim_release_heal(struct sim *s);

/* sim_flip.c */
uint8_t *sim_marker_find(uint8_t *bytes, size_t len); /* the first SIM_MARKER; NULL: none */
/* v is running, and continues; false: nothing was changed. */
bool sim_flip(struct sim_server *v, struct prng *r);

/* sim_other_reader.c */
bool sim_other_reader_begin(struct sim *s, struct prng *r); /* false: on no node */

/* sim_split_vote.c */
void sim_split_vote_create(struct sim *s);
void sim_split_vote_destroy(struct sim *s);
/* Crashes the leader; does nothing while a split vote is in progress. */
void sim_split_vote_begin(struct sim *s, struct prng *rng);
/* Callback for sim.on.campaigned. */
void sim_split_vote_campaigned(struct sim *s, struct sim_server *v, uint64_t term);
void sim_split_vote_voted(struct sim *s, struct sim_server *voter, uint64_t candidate,
                          uint64_t term);

/* sim_membership.c */
void sim_members_create(struct sim *s);
void sim_members_destroy(struct sim *s);
void sim_membership_change(struct sim *s);
void sim_membership_remove(struct sim *s, struct sim_server *by, struct sim_server *member);
void sim_members_heal(struct sim *s); /* waits until all are members again; else violation of L1 */
/* As sim_go. It also notes how much the leader slows down writes for a joining voter. */
bool sim_members_await(struct sim *s, uint32_t seconds, bool (*are_back)(struct sim *s));
/* Returns true if such a voter stays behind the clients despite the leader's longest pause. It must
 * then get its vote when the clients have stopped. Time passes. */
bool sim_members_learner_is_too_slow(struct sim *s);

/* All nodes are members as planned and no removal is pending. Only then may a node lose its
 * disk. */
void sim_members_rejoin_missing(struct sim *s); /* restart them with -join */
bool sim_members_settled(struct sim *s);

/* sim_node_leave.c */
void sim_node_leave_create(struct sim *s);
void sim_node_leave_destroy(struct sim *s);
void sim_node_leave(struct sim *s, enum sim_family f); /* counted when it took effect */
void sim_node_leave_heal(struct sim *s);

/* sim_leader_change.c */
void sim_leader_change_create(struct sim *s);
void sim_leader_change_destroy(struct sim *s);
/* does nothing while another one is in progress */
void sim_leader_change_begin(struct sim *s, enum sim_family f);
void sim_leader_change_campaigned(struct sim *s, struct sim_server *v, uint64_t term);
void sim_leader_change_led(struct sim *s, struct sim_server *v, uint64_t term);
void sim_leader_change_committed(struct sim *s, struct sim_server *leader, uint64_t term);
void sim_leader_change_acked(struct sim *s, struct sim_server *v, uint64_t index);
void sim_leader_change_scripted_client_done(struct sim *s, const struct sim_client_op *d);
/* sim_wipe.c */
void sim_wipe_create(struct sim *s);
void sim_wipe_destroy(struct sim *s);
bool sim_wipe_begin(struct sim *s);   /* false: not possible now */
bool sim_wipe_replace(struct sim *s); /* a new node with another name and an empty disk takes the
                                       * address; false: not possible now */
void sim_wipe_server(struct sim *s, struct sim_server *v);
bool sim_wipe_pending(struct sim *s); /* a wiped node is not a voter yet */
/* The durability checks ignore this server: its loss is within the fault budget, and other nodes
 * have its data. */
static inline bool sim_excused(const struct sim_server *v)
{
    return v->damaged || v->wiped;
}

/* sim_storage_case.c */
void sim_storage_case_create(struct sim *s);
void sim_storage_case_destroy(struct sim *s);
void sim_storage_case_busy(struct sim *s);  /* while clients send requests */
void sim_storage_case_quiet(struct sim *s); /* after the clients have stopped */
/* sim_peers_recovery.c */
void sim_peers_recovery_play(struct sim *s); /* one of the storage cases */
/* True if id is the member id of this server. While it replaces another member, the old id counts
 * too. */
static inline bool sim_server_is(const struct sim_server *v, raft_id id)
{
    return id == wire_member_id(slice_str(v->name)) || (v->wiped && v->old_id && id == v->old_id);
}

/* sim_power_loss.c */
void sim_power_loss_create(struct sim *s);
void sim_power_loss_destroy(struct sim *s);
/* What recovery would find on the disk of this server after a power failure now that loses all
 * pending writes. */
struct sim_power_loss {
    int rc;            /* result of snapshot_store_open and log_store_open */
    bool needs_repair; /* the stored snapshot is damaged */
    struct raft_hard hard;
    uint64_t stored_index;                /* the saved index of the catalog; 0: none */
    uint64_t default_index, default_term; /* of the stored snapshot of `default` */
    uint64_t first_index, last_index;     /* of the log */
    uint64_t terms_cap;
    uint64_t *terms; /* by index; owned by the cache of sim_power_loss.c */
};
/* Selects the entries for which a power failure is simulated. They are the same for all nodes and
 * oracles, so that one recovery often serves several checks. */
bool sim_power_loss_sampled(const struct sim *s, uint64_t index);
/* Would recovery find this entry, in the log or in the stored snapshot? */
bool sim_power_loss_has(const struct sim_power_loss *x, uint64_t index, uint64_t term);
/* Borrowed until the disk of the server changes. */
const struct sim_power_loss *sim_power_loss_take(struct sim *s, struct sim_server *v);
/* Call it after the simulator has changed the disk. */
void sim_power_loss_invalidate(struct sim *s, struct sim_server *v);
/* For promises. _clone copies the current disk. _learn runs recovery on that copy later. _known
 * returns true if the state with this sim_disk_durable_changes is checked; _last returns that
 * result. */
struct sim_disk *sim_power_loss_clone(struct sim *s, struct sim_server *v);
const struct sim_power_loss *sim_power_loss_last(const struct sim *s, const struct sim_server *v);
bool sim_power_loss_known(const struct sim *s, const struct sim_server *v, uint64_t version);
const struct sim_power_loss *sim_power_loss_learn(struct sim *s, struct sim_server *v,
                                                  struct sim_disk *clone,
                                                  uint64_t version); /* clone: transferred */

/* sim_raft.c */
void sim_raft_on_repair(struct sim_server *v, enum probe_repair event, uint64_t database_id);
void sim_raft_watch_create(struct sim *s);
void sim_raft_watch_destroy(struct sim *s);
void sim_raft_inspect(struct sim *s); /* after every event */
void sim_raft_ended(struct sim *s, struct sim_server *v);
void sim_raft_restarted(struct sim *s, struct sim_server *v); /* a new incarnation begins */
void sim_raft_wiped(struct sim *s, struct sim_server *v);     /* its disk is empty */
void sim_raft_forced(struct sim *s); /* all are down, and a recovery starts another cluster */
void sim_raft_applied(struct sim *s, struct sim_server *v, uint64_t id, uint64_t index,
                      const struct db_entry *entries, uint32_t count, const struct db_state *state);
/* C20: an application on v has read pages of `default` with this checksum. */
void sim_raft_snapshot_seen(struct sim *s, struct sim_server *v, uint64_t main_sum);
/* Returns true if the entry was not sent before. */
bool sim_raft_entry_seen(struct sim *s, uint64_t index, uint64_t term, uint32_t crc);
void sim_raft_acked(struct sim *s, struct sim_server *v, uint64_t index, uint64_t term);
void sim_raft_vote_seen(struct sim *s, uint32_t voter, uint64_t term, uint64_t candidate);
uint64_t sim_raft_elected_term(const struct sim *s); /* the highest that has had a leader */
uint64_t sim_raft_committed_term(const struct sim *s, uint64_t index); /* 0: not committed */
uint64_t sim_raft_committed_ns(const struct sim *s, uint64_t index);   /* 0: not committed */

/* sim_limits.c, sim_bounds.c, sim_idle_check.c */
void sim_bounds_configure_api(const struct sim_plan *p, struct api_config *c);
void sim_bounds_inspect(struct sim *s, struct sim_server *v); /* between events */
void sim_bounds_note_snapshots(struct sim_server *v, const struct node_counters *c);
void sim_bounds_check_idle(struct sim *s); /* after the last request */

/* sim_conf.c */
void sim_confs_create(struct sim *s);
void sim_confs_destroy(struct sim *s);
void sim_conf_inspect(struct sim *s, struct sim_server *v, const struct raft *r,
                      const struct raft_view *view);
void sim_conf_restarted(struct sim *s, struct sim_server *v);
void sim_conf_forced(struct sim *s);
/* By the newest committed configuration. */
uint32_t sim_conf_voters(const struct sim *s);
/* The configuration that a leader appended last; NULL: it is committed. */
const struct raft_conf *sim_conf_uncommitted(const struct sim *s);
bool sim_conf_votes(const struct sim *s, const struct sim_server *v);
bool sim_conf_has(const struct sim *s, const struct sim_server *v);

/* sim_version.c */
void sim_version_inspect(struct sim *s, struct sim_server *v, const struct raft_view *view);
/* v has exited with a failure. Returns true if that is the older release's refusal of newer data or of
 * a newer cluster; v then gets the newer release. */
bool sim_version_on_failure(struct sim_server *v);

/* sim_durability.c */
void sim_durability_create(struct sim *s);
void sim_durability_destroy(struct sim *s);
void sim_durability_check(struct sim *s); /* promises of the last event */

/* sim_final_check.c */
void sim_final_check_half_partitioned(struct sim *s);
void sim_final_check_final(struct sim *s);

#endif
