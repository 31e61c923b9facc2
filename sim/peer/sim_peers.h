/* sim_peers — the services around the cluster, as simulated peers (env/sim_peer.h).
 *
 *      sim_peers.c      creates them; the OTLP collector
 *      sim_store_api.c  S3 and Google Cloud Storage, and the services that issue their keys
 *      sim_signature.c  the signatures of S3
 *      sim_store.c      the objects of the store; oracle B1
 *      sim_discovery.c  DNS, Consul and etcd
 *      sim_webhook.c    the endpoint for captured changes
 *
 * They answer as the documents of the real services say, and refuse wrong credentials. */
#ifndef SIM_PEERS_H
#define SIM_PEERS_H

#include "sim_int.h"
#include <rq/archive.h>

/* What sim_operator.c configures. The name needs escapes in URLs and in XML. */
#define SIM_STORE_URL "http://store:9000"
#define SIM_BACKUP_NAME "db&co.sqlite"
#define SIM_BACKUP_PATH "backups/" SIM_BACKUP_NAME
#define SIM_SITE_FOLDER "site/" /* of sim_site.h, whose own oracles replace B1 */
#define SIM_STORE_KEY "SIMULATEDKEY"
#define SIM_KMS_KEY "projects/p/locations/l/keyRings/r/cryptoKeys/k" /* for both kinds of stores */
#define SIM_TOKEN "simulated-token" /* for every service that wants one */

struct sim_object {
    char name[256], id[64], cluster[64];
    char checksum[16]; /* CRC32C of the upload, in base64; "": none */
    uint64_t version;  /* S3: a hash of the content; GCS: the generation */
    uint8_t *bytes;    /* malloc'ed */
    size_t len;
    struct archive_object fields; /* of its name; cluster_id 0: it is not in the archive */
    bool is_late; /* it has arrived after a manifest with its index or a higher one */
};

struct sim_upload { /* in parts; GCS appends all to the first one */
    struct sim_object object;
    struct buf *parts; /* malloc'ed; by part number */
    size_t part_count;
    uint64_t generation; /* GCS: the condition; UINT64_MAX: none */
    bool open;
};

struct sim_store {
    struct sim_object *objects; /* sorted by name */
    size_t count;
    struct sim_upload *uploads; /* by upload ID */
    size_t upload_count;
    uint64_t generation;
    uint64_t last_row; /* of the ledger, in the backup that was written last */
    bool has_backup;
    bool vacuum_may_fail;      /* the seed has faults of memory or disk */
    bool vacuum_has_failed;    /* a node has reported that, so a backup may be a plain copy */
    bool delays_upload;        /* the next upload of a backup arrives late */
    bool is_read_only;         /* a request with a body gets status 403 */
    uint64_t refused_id;       /* S3: so does one with an image of this database; 0: none */
    size_t count_max;          /* S3: of objects; a further one gets status 507. 0: no limit */
    uint32_t broken_downloads; /* the next ones end early */
    size_t broken_len;         /* of the object of the last such download */
    uint32_t continued_downloads;
};

struct sim_peers {
    struct prng rng;
    struct sim_store store;
    struct buf record;              /* of Consul or etcd; empty: none */
    struct sim_peer_config *all[8]; /* the store is first */
    uint32_t count;
    uint64_t faulty_until_ns;
    int recorder_status;
    uint64_t recorder_delay_ns;
    struct buf recorded; /* one line for each request: the status, and its body */
};

/* sim_peers.c */
void sim_peers_create(struct sim *s);
void sim_peers_destroy(struct sim *s);
void sim_peers_add_s3(struct sim *s);       /* for scripts, if the plan has no peers */
void sim_peers_add_recorder(struct sim *s); /* http://recorder, an endpoint for scripts */

/* sim_store_api.c; ctx is the struct sim */
void sim_s3_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
void sim_gcs_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
void sim_keys_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);

/* sim_signature.c */
bool sim_s3_signature_is_valid(const struct sim_peer_request *r);

/* sim_store.c */
void sim_store_fill(struct sim *s); /* adds a backup of rqlite, or of another cluster */
void sim_store_on_log(void *sim, struct host *h, const char *component, const char *line);
void sim_store_fini(struct sim_store *store);
struct sim_object *sim_store_find(struct sim_store *store, const char *name); /* NULL: none */
/* Creates or replaces an object. o: its name, id, cluster and checksum. Returns the stored object. */
const struct sim_object *sim_store_put(struct sim *s, const struct sim_object *o,
                                       struct slice bytes);
void sim_store_lose(struct sim_store *store, struct sim_object *o); /* without a request */
void sim_store_remove(struct sim *s, const struct sim_peer_request *r, const char *name);
/* With the store "file": checks the durable backup on the disk of v, and returns its last row. */
uint64_t sim_store_inspect_file(struct sim *s, const struct sim_server *v);

/* A part of the archive, as the names describe it (internals/backups.md, "Objects"). */
struct sim_range {
    uint64_t cluster, first, last, first_ms, last_ms;
};
/* Returns false unless that object is a complete manifest. Else *out has it with the segments that follow.
 */
bool sim_store_range(const struct sim_store *store, size_t at, struct sim_range *out);
/* Returns the index up to which the archive has all databases; 0: it has no complete snapshot. */
uint64_t sim_store_newest_index(const struct sim_store *store, uint64_t cluster);
/* Returns true if all times in the archive are of one clock that has not jumped. */
bool sim_store_has_one_clock(const struct sim *s, uint64_t cluster);

/* sim_discovery.c */
void sim_dns_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
void sim_consul_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
void sim_etcd_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);

/* sim_webhook.c */
void sim_webhook_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
void sim_webhook_stdout(void *ctx, struct host *h, struct slice bytes);

#endif
