/* flags.h — parses and checks the command line (docs/reference/flags.md). No side effects. */
#ifndef RQ_DAEMON_FLAGS_H
#define RQ_DAEMON_FLAGS_H

#include <rq/limits.h>
#include <rq/util/buf.h>
#include <rq/util/err.h>
#include <stdint.h>

/* X(kind, field, "name", default): the table of all flags. Kinds: TEXT, BOOL, INT, UINT, TIME
 * (ns). */
#define FLAGS_S INT64_C(1000000000)
#define FLAGS_MS INT64_C(1000000)
#define FLAGS_TABLE(X)                                                                             \
    X(BOOL, version, "version", false)                                                             \
    X(TEXT, node_id, "node-id", "")                                                                \
    X(TEXT, extensions_path, "extensions-path", "")                                                \
    X(TEXT, log_level, "log-level", "info")                                                        \
    X(TEXT, log_format, "log-format", "text")                                                      \
    X(TEXT, log_timezone, "log-timezone", "")                                                      \
    X(TIME, log_slow, "log-slow", FLAGS_S)                                                         \
    X(TEXT, query_log, "query-log", "")                                                            \
    X(TEXT, http_addr, "http-addr", "localhost:4001")                                              \
    X(TEXT, http_adv_addr, "http-adv-addr", "")                                                    \
    X(TEXT, http_allow_origin, "http-allow-origin", "")                                            \
    X(BOOL, http_pprof, "http-pprof", false)                                                       \
    X(TEXT, http_allow_host, "http-allow-host", "")                                                \
    X(TEXT, database_domain, "database-domain", "")                                                \
    X(BOOL, database_auto_create, "database-auto-create", false)                                   \
    X(BOOL, libsql_local_reads, "libsql-local-reads", false)                                       \
    X(TEXT, http_ca_cert, "http-ca-cert", "")                                                      \
    X(TEXT, http_cert, "http-cert", "")                                                            \
    X(TEXT, http_key, "http-key", "")                                                              \
    X(BOOL, http_verify_client, "http-verify-client", false)                                       \
    X(TEXT, http_verify_common_name, "http-verify-common-name", "")                                \
    X(TEXT, auth, "auth", "")                                                                      \
    X(TEXT, raft_addr, "raft-addr", "localhost:4002")                                              \
    X(TEXT, raft_adv_addr, "raft-adv-addr", "")                                                    \
    X(TEXT, auth_jwt_key_file, "auth-jwt-key-file", "")                                            \
    X(TEXT, node_secret_file, "node-secret-file", "")                                              \
    X(BOOL, raft_insecure, "raft-insecure", false)                                                 \
    X(TEXT, node_ca_cert, "node-ca-cert", "")                                                      \
    X(TEXT, node_cert, "node-cert", "")                                                            \
    X(TEXT, node_key, "node-key", "")                                                              \
    X(BOOL, node_no_verify, "node-no-verify", false)                                               \
    X(BOOL, node_verify_client, "node-verify-client", false)                                       \
    X(TEXT, node_verify_server_name, "node-verify-server-name", "")                                \
    X(TEXT, node_verify_common_name, "node-verify-common-name", "")                                \
    X(TIME, cluster_connect_timeout, "cluster-connect-timeout", 30 * FLAGS_S)                      \
    X(INT, node_max_request_size, "node-max-request-size", 1073741824)                             \
    X(BOOL, compress_snap_transport, "compress-snap-transport", false)                             \
    X(TEXT, join, "join", "")                                                                      \
    X(INT, join_attempts, "join-attempts", 5)                                                      \
    X(TIME, join_interval, "join-interval", 3 * FLAGS_S)                                           \
    X(TEXT, join_as, "join-as", "")                                                                \
    X(INT, bootstrap_expect, "bootstrap-expect", 0)                                                \
    X(TIME, bootstrap_expect_timeout, "bootstrap-expect-timeout", 120 * FLAGS_S)                   \
    X(TEXT, disco_mode, "disco-mode", "")                                                          \
    X(TEXT, disco_key, "disco-key", "rqlite")                                                      \
    X(TEXT, disco_config, "disco-config", "")                                                      \
    X(BOOL, fk, "fk", false)                                                                       \
    X(TEXT, fk_rebuild_prefix, "fk-rebuild-prefix", "")                                            \
    X(INT, db_max_open, "db-max-open", 0)                                                          \
    X(TIME, db_idle_timeout, "db-idle-timeout", 30 * FLAGS_S)                                      \
    X(INT, db_max_ro_conns, "db-max-ro-conns", 256)                                                \
    X(TIME, db_read_timeout, "db-read-timeout", 5 * 60 * FLAGS_S)                                  \
    X(BOOL, io_uring, "io-uring", true)                                                            \
    X(TIME, db_write_timeout, "db-write-timeout", 10 * 60 * FLAGS_S)                               \
    X(TIME, auto_vacuum_int, "auto-vacuum-int", 0)                                                 \
    X(TIME, auto_optimize_int, "auto-optimize-int", 24 * 3600 * FLAGS_S)                           \
    X(TEXT, raft_log_level, "raft-log-level", "WARN")                                              \
    X(BOOL, raft_non_voter, "raft-non-voter", false)                                               \
    X(UINT, raft_priority, "raft-priority", 0)                                                     \
    X(UINT, raft_snap, "raft-snap", 8192)                                                          \
    X(UINT, raft_snap_wal_size, "raft-snap-wal-size", 4194304)                                     \
    X(TIME, scrub_interval, "scrub-interval", 86400 * FLAGS_S)                                     \
    X(TIME, raft_snap_int, "raft-snap-int", 10 * FLAGS_S)                                          \
    X(TIME, raft_leader_lease_timeout, "raft-leader-lease-timeout", 0)                             \
    X(TIME, raft_heartbeat_timeout, "raft-heartbeat-timeout", FLAGS_S)                             \
    X(TIME, raft_election_timeout, "raft-election-timeout", FLAGS_S)                               \
    X(TIME, raft_commit_timeout, "raft-commit-timeout", 50 * FLAGS_MS)                             \
    X(TIME, raft_apply_timeout, "raft-apply-timeout", 10 * FLAGS_S)                                \
    X(BOOL, raft_remove_shutdown, "raft-remove-shutdown", false)                                   \
    X(BOOL, raft_cluster_remove_shutdown, "raft-cluster-remove-shutdown", false)                   \
    X(TIME, shutdown_timeout, "shutdown-timeout", (10000 * FLAGS_MS))                              \
    X(BOOL, raft_shutdown_stepdown, "raft-shutdown-stepdown", true)                                \
    X(TIME, raft_reap_node_timeout, "raft-reap-node-timeout", 0)                                   \
    X(TIME, raft_reap_read_only_node_timeout, "raft-reap-read-only-node-timeout", 0)               \
    X(INT, write_queue_capacity, "write-queue-capacity", 1024)                                     \
    X(INT, write_queue_batch_size, "write-queue-batch-size", 128)                                  \
    X(TIME, write_queue_timeout, "write-queue-timeout", 50 * FLAGS_MS)                             \
    X(BOOL, write_queue_tx, "write-queue-tx", false)                                               \
    X(INT, write_queue_retry, "write-queue-retry", 0)                                              \
    X(TIME, tx_idle_timeout, "tx-idle-timeout", (LIMIT_TRANSACTION_IDLE_MS * FLAGS_MS))            \
    X(TIME, tx_timeout, "tx-timeout", (LIMIT_TRANSACTION_MS * FLAGS_MS))                           \
    X(INT, tx_max_open, "tx-max-open", LIMIT_TRANSACTIONS)                                         \
    X(TIME, tx_lock_idle, "tx-lock-idle", (LIMIT_HOLDER_IDLE_MS * FLAGS_MS))                       \
    X(TIME, tx_lock_timeout, "tx-lock-timeout", (LIMIT_HOLDER_MS * FLAGS_MS))                      \
    X(TIME, tx_busy_timeout, "tx-busy-timeout", (LIMIT_WRITER_WAIT_MS * FLAGS_MS))                 \
    X(BOOL, tx_concurrent, "tx-concurrent", false)                                                 \
    X(TEXT, restore_to, "restore-to", "")                                                          \
    X(TEXT, restore_index, "restore-index", "")                                                    \
    X(TEXT, restore_database, "restore-database", "")                                              \
    X(TEXT, restore_cluster, "restore-cluster", "")                                                \
    X(TEXT, restore_as_of, "restore-as-of", "")                                                    \
    X(TEXT, auto_backup, "auto-backup", "")                                                        \
    X(TEXT, auto_restore, "auto-restore", "")                                                      \
    X(TEXT, cdc_config, "cdc-config", "")                                                          \
    X(TEXT, cdc_as, "cdc-as", "")                                                                  \
    X(TEXT, otlp_endpoint, "otlp-endpoint", "")                                                    \
    X(TIME, otlp_interval, "otlp-interval", 30 * FLAGS_S)                                          \
    X(BOOL, otlp_insecure, "otlp-insecure", false)                                                 \
    X(BOOL, otlp_no_verify, "otlp-no-verify", false)                                               \
    X(TEXT, otlp_ca_cert, "otlp-ca-cert", "")                                                      \
    X(TEXT, otlp_cert, "otlp-cert", "")                                                            \
    X(TEXT, otlp_key, "otlp-key", "")                                                              \
    X(TEXT, cpu_profile, "cpu-profile", "")                                                        \
    X(TEXT, mem_profile, "mem-profile", "")                                                        \
    X(TEXT, trace_profile, "trace-profile", "")                                                    \
    X(BOOL, on_disk, "on-disk", false)                                                             \
    X(TEXT, on_disk_path, "on-disk-path", "")                                                      \
    X(BOOL, on_disk_startup, "on-disk-startup", false)                                             \
    X(BOOL, http_no_verify, "http-no-verify", false)                                               \
    X(BOOL, raft_no_freelist_sync, "raft-no-freelist-sync", false)

typedef const char *flags_type_TEXT;
typedef bool flags_type_BOOL;
typedef int64_t flags_type_INT;
typedef uint64_t flags_type_UINT;
typedef int64_t flags_type_TIME;

enum { FLAGS_JOIN_MAX = 64, FLAGS_JOIN_BYTES = 4096, FLAGS_DIR_MAX = 900 };

struct flags { /* texts are borrowed from argv, or static */
#define FLAGS_FIELD_(kind, field, name, value) flags_type_##kind field;
    FLAGS_TABLE(FLAGS_FIELD_)
#undef FLAGS_FIELD_
    bool embedded;           /* from flags_parse_embedded; then http_addr may be "": no HTTP */
    bool lacks_restore_file; /* then auto_restore is a placeholder, which messages may show */
    bool reap_given, reap_read_only_given;
    bool queue_retry_given;        /* without -write-queue-retry there is no limit */
    bool snapshot_threshold_given; /* -raft-snap or -raft-snap-wal-size */
    char dir[FLAGS_DIR_MAX];       /* data directory, trimmed */
    char http_adv_host[256];       /* host of http_adv_addr, for the log lines after the start */
    char http_adv_port[64];
    uint32_t join_count; /* elements of join, trimmed */
    const char *joins[FLAGS_JOIN_MAX];
    char join_text[FLAGS_JOIN_BYTES]; /* memory of the elements */
};

enum flags_outcome {
    FLAGS_RUN,
    FLAGS_VERSION, /* print the version, exit 0 */
    FLAGS_HELP,    /* usage, exit 0 */
    FLAGS_SYNTAX,  /* print the error, exit 2 */
    FLAGS_REFUSED, /* print "fatal: " and the error, exit 1 */
    FLAGS_PLAIN,   /* print the error alone, exit 1 */
    FLAGS_MISSING, /* log the error, exit 1 */
};

/* Parses argv, without the program name. path_exists: for flags that name files; may be NULL. After
 * an error, why contains the text. */
enum flags_outcome flags_parse(int argc, const char *const *argv,
                               bool (*path_exists)(const char *path), struct flags *out,
                               struct err_text *why);
/* The same for a node in an application, whose directory is not in argv. There is no HTTP by default,
 * and flags that concern the whole process are refused. Paths are made absolute, because the
 * application may change its working directory. */
struct flags_embedded {
    const char *dir;
    const char *working_dir; /* "": unknown, so relative paths are refused */
    bool (*path_exists)(const char *path);
    struct arena *arena; /* for those paths */
};
/* Returns 0, or ERR_INVALID or ERR_NOMEM with why. */
int flags_parse_embedded(int argc, const char *const *argv, const struct flags_embedded *e,
                         struct flags *out, struct err_text *why) MUST_USE;
static inline bool flags_has_http(const struct flags *f)
{
    return !f->embedded || f->http_addr[0] != '\0';
}

/* Returns true if only this machine can reach HOST:PORT. It resolves no names. */
bool flags_is_loopback(const char *addr);

/* Returns the text of -h. It is static. */
const char *flags_usage(void);
/* Appends the flags whose name, meaning or group contains word, in any case; for "", all flags.
 * Returns false if there is none. */
bool flags_describe(struct buf *out, const char *word);

/* Returns how often a queued batch is tried at most; 0: without a limit. */
static inline uint64_t flags_queue_attempts(const struct flags *f)
{
    if (!f->queue_retry_given)
        return 0;
    return f->write_queue_retry > 0 ? (uint64_t)f->write_queue_retry + 1 : 1;
}

/* Converts the value of a duration flag to milliseconds. A positive value gives at least 1. */
static inline uint64_t flags_ms(int64_t ns)
{
    if (ns <= 0)
        return 0;
    return ns < FLAGS_MS ? 1 : (uint64_t)(ns / FLAGS_MS);
}

#endif
