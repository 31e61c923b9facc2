/* sim_services — the part of a plan that configures the services of the daemon: how the cluster
 * forms, credentials, backups, change capture and telemetry. Most seeds have few of them. */
#ifndef SIM_SERVICES_H
#define SIM_SERVICES_H

#include <stdint.h>

enum sim_start {
    SIM_START_JOIN,     /* the first node starts alone, the others with -join */
    SIM_START_JOIN_URL, /* the same with the addresses of the HTTP API */
    SIM_START_EXPECT,   /* -bootstrap-expect and -join */
    SIM_START_DNS,      /* -disco-mode, from here on */
    SIM_START_DNS_SRV,
    SIM_START_CONSUL,
    SIM_START_ETCD,
    SIM_START_COUNT
};

enum sim_store_kind { SIM_STORE_NONE, SIM_STORE_S3, SIM_STORE_GCS, SIM_STORE_FILE };

/* Where the nodes find their keys for S3. */
enum sim_keys {
    SIM_KEYS_CONFIG,
    SIM_KEYS_VARIABLES,
    SIM_KEYS_PROFILE,
    SIM_KEYS_WEB_IDENTITY,
    SIM_KEYS_CONTAINER,
    SIM_KEYS_INSTANCE,
    SIM_KEYS_COUNT
};

/* What the store has under the name of the backup at the start. */
enum sim_stored {
    SIM_STORED_NOTHING,
    SIM_STORED_ORIGIN,  /* the cluster is restored from it */
    SIM_STORED_FOREIGN, /* it must stay */
};

enum sim_sink { SIM_SINK_WEBHOOK, SIM_SINK_STDOUT, SIM_SINK_STREAM_ONLY };

#define SIM_AGE_RECIPIENT "age1mfnwunwr9pxm0yhd0ln22jey96ud8r73k3rvus4qc8d02wk2u3rs20ugx8"
#define SIM_AGE_OTHER_RECIPIENT "age1k4f90453fvte95zaf5xu7jjcxhp7x36yg8hydpvnugqttg9u3u4q74h87y"
#define SIM_AGE_IDENTITIES                                                                         \
    "AGE-SECRET-KEY-1A29JHEH32Y0XT9F5N66FN4PFV6W48J92704HX4X32JJ53J4358UQ5C9JKD\n"                 \
    "AGE-SECRET-KEY-1Z90WCVPJHF0M28YH93WDM5E9M57MDWR9HNUFK5MMFA4Y4QD8LDJSCV5CTJ"

struct sim_services {
    enum sim_start start;
    bool faults_at_start; /* while the cluster forms and restores its backup */
    bool keeps_join;      /* members restart with -join */
    bool auth, otlp;
    bool leases; /* the instances of applications compete for them */

    enum sim_store_kind store; /* NONE: no -auto-backup */
    enum sim_keys keys;
    enum sim_stored stored;
    bool refuses_conditions; /* S3 answers a conditional write with 501 */
    bool loses_metadata;     /* S3 returns none */
    bool omits_export;       /* only for scripts whose database lacks the tables that B1 checks */
    bool vacuum, compress, timestamp, archive, encrypts;
    uint32_t backup_ms, archive_ms, archive_snapshot_ms, retention_ms;
    uint32_t merge_count; /* 0: the default */
    uint32_t grace_ms;    /* 0: the default */
    uint32_t verify_ms;   /* 0: the default */
    bool lacks_identity;  /* with encrypts: the nodes have no private key */
    uint32_t part_bytes;  /* of uploads to S3; 0: the default */

    /* With sim_plan.captures. */
    enum sim_sink sink;
    bool all_tables, row_ids_only, short_history;
    bool streams; /* a client follows /db/changes */
};

static inline bool sim_store_is_remote(const struct sim_services *x)
{
    return x->store == SIM_STORE_S3 || x->store == SIM_STORE_GCS;
}

struct sim_plan;
/* Draws p->services, and the families of faults that concern them. */
void sim_services_draw(struct sim_plan *p);

#endif
