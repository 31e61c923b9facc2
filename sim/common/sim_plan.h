/* sim_plan — what one seed means: topology, settings, faults and workload, drawn from the "config"
 * stream. It is the same for every build, and printed as the first line of a trace. */
#ifndef SIM_PLAN_H
#define SIM_PLAN_H

#include "env/world.h"
#include "sim_services.h"
#include <rq/limits.h>
#include <stdint.h>

enum sim_profile {
    SIM_CRASH_ONLY, /* crashes and power failures; every promise is checked by a simulated power
                     * failure */
    SIM_NET_ONLY,   /* partitions, loss, resets, pauses */
    SIM_DISK_ONLY,  /* failing reads, writes, syncs; full disks; rot within the budget; restarts */
    SIM_SWARM,      /* each family is on with the same random probability */
    SIM_MEMBERSHIP, /* members are removed and added, with crashes and partitions */
    SIM_QUIET,      /* no faults */
    SIM_PROFILE_COUNT
};
const char *sim_profile_name(enum sim_profile p);
bool sim_profile_parse(const char *text, enum sim_profile *out);

enum { SIM_NODES_MAX = 7, SIM_CLIENTS_MAX = 8, SIM_SCRIPTED_CLIENTS = 4, SIM_KEYS_MAX = 8 };
enum { SIM_TRANSACTION_CLIENTS_MAX = 4, SIM_TENANTS_MAX = 3, SIM_MOUNTS_MAX = 2 };

/* Families of faults; each on or off per seed. */
enum sim_family {
    SIM_FAMILY_CRASH,
    SIM_FAMILY_POWER,
    SIM_FAMILY_CRASH_CALL, /* crash at the k-th env call from now */
    SIM_FAMILY_PAUSE,
    SIM_FAMILY_PARTITION,
    SIM_FAMILY_RESET,
    SIM_FAMILY_LOSS,
    SIM_FAMILY_BLACK_HOLE,
    SIM_FAMILY_SYNC_EIO,
    SIM_FAMILY_WRITE_EIO,
    SIM_FAMILY_NOSPC,
    SIM_FAMILY_STALL,
    SIM_FAMILY_ROT,
    SIM_FAMILY_WALL_JUMP,
    SIM_FAMILY_STOP,     /* SIGTERM and restart */
    SIM_FAMILY_TRANSFER, /* leadership transfer on request */
    SIM_FAMILY_MEMBER,   /* removed and added again; counted at the removal */
    /* Faults at a chosen time in Raft; counted when the situation occurred. */
    SIM_FAMILY_SPLIT_VOTE, /* two candidates in one term; a voter of one restarts before the other
                              asks */
    SIM_FAMILY_OVERTAKE,   /* a candidate with a longer log of an older term, and few voters left */
    SIM_FAMILY_STALE_LEADER, /* a leader is partitioned, another is elected, and the old one gets
                              * requests */
    SIM_FAMILY_NEW_LEADER,   /* a new leader that has not committed an entry yet gets requests */
    SIM_FAMILY_WIPE,         /* an empty disk under the same name */
    /* Only in profile membership. */
    SIM_FAMILY_REPLACE, /* an empty disk under a new name, at the same address */
    SIM_FAMILY_MOVE,    /* the same disk at a new address; counted when it is a member there */
    SIM_FAMILY_REAP,    /* down until the cluster removes it; counted if that happened */
    SIM_FAMILY_LEAVE,   /* leaves the cluster at shutdown; counted if it succeeded */
    /* Only in profiles disk_only and swarm. */
    SIM_FAMILY_FLIP, /* a bit changes in the pages or the WAL of a running node */
    /* When a node reaches a probe; counted then. */
    SIM_FAMILY_CRASH_PROBE, /* it crashes */
    SIM_FAMILY_CUT_PROBE,   /* its links or connections are cut, or its disk stalls */
    /* Only in profiles disk_only and swarm. */
    SIM_FAMILY_OTHER_READER, /* another process holds a read transaction on an -on-disk file */
    SIM_FAMILY_READ_EIO,
    SIM_FAMILY_NO_MEMORY, /* single allocations of a node fail */
    /* Only with the services that they concern. */
    SIM_FAMILY_PEER,        /* requests to a service fail or are slow */
    SIM_FAMILY_LATE_UPLOAD, /* the upload of a backup arrives after that of the next leader */
    /* Only in profiles net_only, disk_only and swarm. */
    SIM_FAMILY_SLOW, /* one resource of one node or of all is slow for seconds (sim_slow.h) */
    /* In all profiles except quiet. */
    SIM_FAMILY_RELEASE, /* nodes are upgraded and rolled back, and upgrades are confirmed */
    SIM_FAMILY_COUNT
};
const char *sim_family_name(enum sim_family f);

/* Storage cases, played after the faults (sim_storage_case.c). */
enum sim_storage_case_kind {
    SIM_STORAGE_CASE_NONE,
    SIM_STORAGE_CASE_LATE,    /* a snapshot arrives that is older than the state of the receiver */
    SIM_STORAGE_CASE_TRICKLE, /* each connection that transfers a snapshot breaks after two chunks
                               */
    SIM_STORAGE_CASE_FULL,    /* the disk of the leader is full */
    SIM_STORAGE_CASE_FORCED,  /* all nodes lose power; some are recovered with raft/peers.json */
    SIM_STORAGE_CASE_COUNT
};
const char *sim_storage_case_name(enum sim_storage_case_kind k);
struct sim_scenario;
struct sim_record;
struct sim_stop_places;

/* One decision of the nemesis. */
struct sim_fault {
    uint64_t at_ns; /* since the start of the fault phase */
    enum sim_family family;
    uint32_t node;   /* index of the preferred node; some families choose their own */
    uint64_t stream; /* seed of the random numbers for its details */
};
enum { SIM_FAULTS_MAX = 256 };
struct sim_faults {
    uint32_t count;
    struct sim_fault at[SIM_FAULTS_MAX]; /* in the order of their times */
};

struct sim_node_plan {
    bool on_disk;
    bool replica; /* never votes */
    uint32_t statement_cache, cache_pages, segment_bytes;
    uint32_t page_cache_pages; /* for scenarios; 0: sim_memory.c draws it */
    bool spills_all_pages;     /* for scenarios: each write needs the disk while it is executed */
    uint32_t append_count_max, window_msgs, delay_ms;
    uint32_t reader_count, part_bytes, load_chunk_bytes;
    uint32_t delta_bytes, unpublished_bytes, wal_limit_bytes;
    uint64_t entry_cache_bytes;
    uint64_t snapshot_entries, snapshot_trailing, snapshot_wal_bytes, snapshot_interval_ms;
    uint64_t vacuum_interval_ms, optimize_interval_ms;
    uint64_t reap_voter_ms, reap_replica_ms;
    bool leaves;          /* leaves the cluster at shutdown */
    bool remove_shutdown; /* its Raft part shuts down after it was removed */
    int64_t wall_offset_ns;
    int32_t drift_ppm;
    uint32_t cpu_percent;
    uint32_t priority; /* -raft-priority */
};

/* The disks of all hosts; see struct sim_disk_config. */
struct sim_disk_plan {
    enum sim_disk_profile profile;
    bool unsafe_overwrite;
    uint64_t sync_ns; /* approximate duration of a sync; 0: by the profile */
    enum sim_disk_sync_eio sync_eio_mode;
};

struct sim_plan {
    uint64_t seed;
    enum sim_profile profile;
    uint32_t node_count, client_count, key_count;
    uint32_t voter_count; /* voters when all nodes are members */
    uint64_t heartbeat_timeout_ms;
    uint64_t fault_ns;       /* duration of the fault phase */
    uint64_t fault_every_ns; /* mean time between injections */
    uint64_t think_ns;       /* mean pause of a client between operations */
    uint64_t client_timeout_ns;
    uint32_t transaction_client_count;
    bool all_concurrent;        /* -tx-concurrent */
    bool only_sign_ups;         /* those clients run only concurrent sign-ups, and complete each */
    uint32_t tenant_count;      /* clients of databases other than `default` */
    uint32_t mount_count;       /* hosts with a mount of `default` */
    uint32_t application_count; /* the first nodes have an application in their process */
    uint64_t holder_idle_ms, holder_ms, writer_wait_ms; /* node_config.transaction of all nodes */
    uint32_t bulk_rows_max;                             /* of a large write, with 1 KB each; >= 1 */
    bool captures;           /* the voters capture the changes of the ledger */
    uint32_t answer_ms;      /* parameter timeout= of requests */
    uint32_t power_loss_ppm; /* share of promises checked by a simulated power failure */
    bool hunt_leaders;       /* partitions each new leader soon after its election */
    bool loads;              /* one more client loads databases */
    /* Of all nodes; 0: not small (sim_limits.c). */
    struct limits limits;
    uint32_t connection_max, transaction_max, queue_capacity, queue_batch_size, stream_idle_ms;
    struct {                /* further clients */
        bool generates_sql; /* sim_schema_client.c */
        bool operates;      /* sim_operator_client.c */
        bool imports;       /* sim_import_client.c */
        bool purges;        /* sim_purge_client.c */
    };
    bool unusual_http; /* clients also send chunks, read slowly, and close their side early */
    enum sim_storage_case_kind storage_case;
    bool half_partitioned; /* after the faults one node stays half partitioned; the others must
                            * accept requests */
    bool family[SIM_FAMILY_COUNT];
    struct sim_disk_plan disk;
    struct {                                 /* not drawn, but set by the command */
        const struct sim_scenario *scenario; /* replaces the nemesis; NULL: none */
        const struct sim_faults
            *faults;               /* the nemesis injects exactly these; NULL: it draws them */
        struct sim_record *record; /* filled during the run; starts as zeros. NULL: none */
        const struct sim_stop_places *stop_places; /* of sim_stop_branch.c; NULL: none */
    };
    struct sim_services services;
    struct sim_node_plan nodes[SIM_NODES_MAX];
    struct world_config world;
};

/* One of the values, at random. */
static inline uint64_t sim_pick(struct prng *r, const uint64_t *values, size_t count)
{
    return values[prng_below(r, count)];
}
#define PICK(r, ...)                                                                               \
    sim_pick(r, (const uint64_t[]){__VA_ARGS__},                                                   \
             sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

/* Draw the plan of a seed. node_count 0: drawn as well. */
void sim_plan_draw(struct sim_plan *p, uint64_t seed, enum sim_profile profile,
                   uint32_t node_count);
/* The part of it that draws small limits (sim_limits.c). */
void sim_bounds_draw(struct sim_plan *p);

#endif
