/* api.h — rqlite's HTTP API (specification: http-api.md). Converts HTTP requests to requests of the
 * node module, and replies to JSON. It has no access to the node's Raft state, log or database. Of
 * rq/db.h it calls only functions that need no database: db_disallowed_pragma, db_extensions and
 * db_library_option. LOOP only, except the codec (any lane). */
#ifndef RQ_API_H
#define RQ_API_H

#include <rq/env.h>
#include <rq/limits.h>
#include <rq/node.h>

struct api;

/* A network interface, for /status. */
enum { API_INTERFACE_ADDRS = 8 };
struct api_interface {
    char name[32], flags[64], hardware_address[24];
    uint32_t addr_count;
    char addrs[API_INTERFACE_ADDRS][64]; /* "10.0.0.1/24" */
};

/* What this process knows about the stored backup. Times are Unix times; 0: none. */
struct api_verification {
    uint64_t interval_ns;                     /* 0: it is not verified */
    uint64_t restorable_index, restorable_ms; /* the newest moment that is not known to be lost */
    /* Of the last verification: its newest intact moment, its end, and what it has found. */
    uint64_t verified_index, verified_ms, problems;
    bool lacks_newest;
    bool running;                     /* a verification is in progress */
    uint64_t intact, damaged, failed; /* numbers of verifications */
};

/* Totals of automatic backups and restores since the start. */
struct api_transfers {
    uint64_t uploads, uploads_failed, uploads_skipped, uploads_skipped_id, ids_failed;
    uint64_t upload_bytes, upload_last_bytes;
    int64_t upload_wall_ns;      /* time of the last successful upload; 0: none */
    uint64_t upload_interval_ns; /* 0: no automatic backups */
    /* Time since the stored backup had all changes, or since this node began to make backups. */
    uint64_t backup_age_ns;
    uint64_t downloads, downloads_failed, download_bytes;
    uint64_t restores, restores_failed, restores_skipped;
    bool uploading; /* an automatic backup is being made now */
    bool archives;  /* the log archive is configured */
    uint64_t archive_index, archive_lag, archive_failures, archive_gaps, archive_success_s;
    struct api_verification verification;
};

/* The last measurement of the data directory. */
struct api_disk {
    uint64_t size_bytes, free_bytes; /* of its file system; size 0: not measured */
    uint64_t database_bytes, log_bytes, snapshot_bytes, temporary_bytes, other_bytes;
    int64_t snapshot_wall_ns; /* when the snapshot was last written; 0: unknown */
};

struct api_process_usage { /* 0: unknown */
    uint64_t descriptors, descriptors_max;
};

/* Values for /status and /metrics. The callbacks must not block; each may be NULL. */
struct api_monitor {
    void (*disk)(void *ctx, struct api_disk *out);
    /* Unix times at which the certificates expire; 0: no certificate. */
    void (*expiry)(void *ctx, uint64_t *http_s, uint64_t *node_s);
    void (*otlp)(void *ctx, struct buf *out); /* appends the object `otlp_metrics`, or nothing */
    void *ctx;
};

/* GET /db/history. */
enum { API_HISTORY_ROWS_MAX = 1000, API_HISTORY_TEXT_MAX = 1024 };
struct api_history_query {    /* borrowed for the call */
    uint64_t database_id;     /* 0: `default` */
    uint64_t before;          /* only entries with a lower index */
    uint32_t limit;           /* of rows, 1..API_HISTORY_ROWS_MAX; the last entry may exceed it */
    struct slice user, match; /* empty: any; at most API_HISTORY_TEXT_MAX bytes */
    char until[64];           /* the latest time, as the client wrote it; "": any */
    bool with_catalog;        /* also the creations, renames and drops of all databases */
    bool pretty;
};
/* text: the body of the response, or the error if rc is not 0; borrowed. */
typedef void api_history_done_fn(void *ctx, int rc, struct slice text);
struct api_past {      /* borrowed for the call */
    struct slice from; /* the name of a database at that moment, or now; empty: `default` */
    struct slice at;   /* the moment, as the client wrote it; empty: before its drop */
    /* As wire_catalog_change.given. A created database gets the other limits of that moment. */
    uint8_t given_limits;
    struct node_load_args load; /* receives that content; of its functions, only done() is used */
    /* Needed without `at`, until done() or the cancellation: gets archive_dropped.notice. */
    struct err_text *notice;
};
/* POST /auto-backup. rc 0: the store has all changes up to index; ERR_NOT_LEADER; else why, borrowed. */
typedef void api_backup_done_fn(void *ctx, int rc, uint64_t index, const char *why);
/* /recover: what the operator has named. replace_id 0: only the plan is wanted. */
struct api_recovery_order {
    uint64_t replace_id;
    struct slice lost; /* IDs of nodes, separated by commas; borrowed */
    bool accepts_loss;
};
/* rc 0: text is the plan or the result; ERR_INVALID: refused; ERR_NOT_LEADER: the leader must decide;
 * ERR_TIMEOUT, ERR_CANCELED: the order may take effect; else nothing has changed. text: borrowed. */
typedef void api_recovery_done_fn(void *ctx, int rc, const char *text);
struct api_history {
    /* Returns 0: done() is called once, in a later turn and before api_destroy. Or an error with
     * `why`. May be NULL. */
    int (*find)(void *ctx, const struct api_history_query *q, api_history_done_fn *done,
                void *done_ctx, struct err_text *why);
    /* The same for load.done(), unless restore_cancel is called before. */
    int (*restore)(void *ctx, const struct api_past *past, struct err_text *why);
    void (*restore_cancel)(void *ctx);
    /* Stores the present moment; results as for find. NULL: the node has no automatic backups. */
    int (*back_up)(void *ctx, api_backup_done_fn *done, void *done_ctx, struct err_text *why);
    /* Results as for find. May be NULL. */
    int (*recover)(void *ctx, const struct api_recovery_order *order, api_recovery_done_fn *done,
                   void *done_ctx, struct err_text *why);
    void *ctx;
};

struct api_config {
    const char *bind_addr;    /* "host:port"; "": no port; strings are copied */
    const char *adv_addr;     /* "host:port" shown to clients */
    const char *raft_addr;    /* value of X-RQLITE-RAFT-ADDR */
    const char *version;      /* "v10.…" */
    const char *allow_origin; /* NULL: no header */
    /* Further names in Host for a port on loopback, with commas between them. NULL: any name. */
    const char *allow_hosts;
    const char
        *database_domain;     /* the host NAME.domain chooses a database; NULL or "": none does */
    bool creates_databases;   /* at their first use */
    bool libsql_local_reads;  /* outside of transactions, libSQL's clients read at level none */
    struct api_queue_config { /* queued writes (reference/http-api.md, "Queued writes") */
        uint32_t capacity, batch_size; /* requests; 0 has the effect of 1 */
        /* A batch waits at most this long for more requests; 0: no limit. */
        uint64_t timeout_ns;
        bool transaction;      /* each batch is one transaction */
        uint64_t attempts_max; /* a batch is dropped after so many have failed; 0: never */
    } queue;
    /* Transactions over several requests (docs/use/transactions.md). 0: the default in
     * rq/limits.h. */
    struct api_transaction_config {
        uint64_t idle_ms, age_ms; /* without a request; in all */
        uint64_t lock_idle_ms;    /* node_config.transaction.idle_ms */
        uint32_t open_max;
    } transactions;
    /* Limit for open connections, up to LIMIT_HTTP_CONNECTIONS; 0: LIMIT_HTTP_CONNECTIONS. */
    uint32_t connection_max;
    struct limits limits;
    struct env *net; /* Environment for the listener (tls_net); NULL: the environment of the API. */
    /* Borrowed until api_stop has completed. NULL: no credentials file, everything is allowed. */
    struct auth_queue *auth_queue;
    struct api_facts {       /* only for reports such as /status; strings may be NULL: "unknown" */
        const char *release; /* version of this program; clients get api_config.version */
        const char *dir, *commit, *build_time, *sqlite_version;
        const char *compiler; /* one word */
        const char *executable, *hostname, *os, *arch;
        struct api_https_facts {
            const char *cert_file, *key_file, *ca_file; /* cert_file NULL: HTTP */
            bool verify_client;
        } https;
        struct api_checklist_facts { /* the first three are false on a loopback address */
            bool admits_strangers;   /* to the HTTP port, where only `auth_queue` can refuse them */
            bool lacks_https, lacks_node_credentials;
            bool lacks_backup; /* false on a read replica, which uploads nothing */
        } checklist;
        const char *db_path;     /* path of the SQLite file; NULL: in memory */
        const char *const *args; /* command line, NULL-terminated; borrowed until api_destroy */
        /* Interfaces of the machine; borrowed until api_destroy. */
        const struct api_interface *interfaces;
        uint32_t interface_count;
        struct api_process_facts {
            bool serves_pprof; /* -http-pprof */
            /* Returns the memory of the process in bytes. NULL: unknown. LOOP; must not block. */
            void (*memory)(uint64_t *resident, uint64_t *mapped);
            void (*usage)(
                struct api_process_usage *out); /* likewise; it may scan all descriptors */
            uint64_t (*cpu_ns)(void); /* likewise; of all threads, in user and kernel mode */
        } process;
        /* Append the JSON object `disco` of /status, or nothing. NULL: none. */
        void (*disco)(void *ctx, struct buf *out);
        void *disco_ctx;
        /* Append the JSON object `auto_backups` of /status, or nothing. NULL: none. */
        void (*auto_backups)(void *ctx, struct buf *out);
        /* NULL: all values are 0. */
        void (*transfers)(void *ctx, struct api_transfers *out);
        void *transfers_ctx;     /* for auto_backups and transfers */
        const char *log_level;   /* -raft-log-level */
        bool compress_snapshots; /* -compress-snap-transport */
        bool remove_shutdown;    /* -raft-remove-shutdown */
        struct api_reap_timeouts {
            int64_t voter_ns, read_only_ns;
        } reap;
        bool captures; /* -cdc-config */
        bool no_freelist_sync;
        uint32_t pid, ppid, page_size, cpu_count;
        bool kubernetes, foreign_keys, on_disk, node_tls;
        int64_t db_reader_max; /* -db-max-ro-conns */
        int64_t apply_timeout_ns, heartbeat_timeout_ns, election_timeout_ns, lease_timeout_ns,
            commit_timeout_ns;
        int64_t snapshot_interval_ns;
        uint64_t snapshot_threshold;
        int64_t auto_vacuum_ns; /* -auto-vacuum-int; 0: off */
    } facts;
    struct api_monitor monitor;
    struct api_history history;
};

const struct node_codec *api_codec(void);

/* Start to listen. The node may still be opening. Returns 0; ERR_ADDRESS, ERR_NOMEM. */
int api_create(struct env *e, const struct api_config *config, struct api **out,
               struct err_text *why) MUST_USE;
/* Set the node; NULL: none yet, requests get "store not open". Borrowed until api_stop has
 * completed. */
void api_node_set(struct api *a, struct node *n);
/* Set the captured changes of that node; NULL: none. Ends the running change streams. */
void api_changes_set(struct api *a, struct cdc *c);
/* Before api_stop: report "not ready", but serve until balancers have noticed that, and then until
 * the transactions have ended. Each wait lasts at most limit_ms. done() is called once, possibly
 * before this returns. */
void api_drain(struct api *a, uint64_t limit_ms, void (*done)(void *ctx), void *ctx);
void api_drain_skip(struct api *a); /* ends these waits soon */
/* The same two waits before this node is removed from its cluster, but the port stays open. Call it
 * repeatedly; it returns true when they have ended. The node is ready again a few seconds after the last
 * call, unless it has been removed. */
bool api_drain_for_removal(struct api *a, uint64_t limit_ms);
/* Stop accepting connections, complete running requests and queued writes for at most grace_ms,
 * then close all connections. stopped() is called once; then call api_destroy. The node must exist
 * until then. */
void api_stop(struct api *a, uint64_t grace_ms, void (*stopped)(void *ctx), void *ctx);
void api_destroy(struct api *a);
/* Add what has happened since the last call to the history of GET /activity. Call it about twice a
 * second. It neither waits nor allocates, and has no effect without a node. a: may be NULL. */
void api_activity_record(struct api *a);
/* For oracles and tests: as node_usage, for the queues and buffers of this module. */
void api_usage(const struct api *a, limit_usage_fn *visit, void *ctx);
/* Call visit for each counter of /debug/vars, except those of memstats. map, key: borrowed. */
void api_vars_each(const struct api *a,
                   void (*visit)(void *ctx, const char *map, struct slice key, uint64_t value),
                   void *ctx);

#endif
