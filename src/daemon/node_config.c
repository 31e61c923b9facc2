/* node_config.c — translates the flags and the size of the machine into the settings of the node.
 */
#include "node_config.h"

#include "flags_int.h"

#include <rq/limits.h>
#include <rq/util/clamp.h>

#include <strings.h>

enum {
    STATEMENT_CACHE = 256,
    /* Used for a -raft-snap-int of 0; the size of the WAL is then not checked. */
    SNAPSHOT_INTERVAL_MS = 120 * 1000,
    /* Concurrent short reads: the number of processors, within these limits. */
    READ_JOBS_MIN = 2,
    READ_JOBS_MAX = 8,
    LONG_READ_JOBS_MIN = 4,
    /* Threads that statements never take: for a health check and snapshots. */
    OTHER_READ_JOBS = 8,
};
static const uint64_t wal_limit_bytes = 64 * 1024 * 1024;

static uint32_t short_read_jobs(uint32_t cpu_count)
{
    return (uint32_t)clamp_u64(cpu_count, READ_JOBS_MIN, READ_JOBS_MAX);
}

static uint32_t long_read_jobs(uint32_t cpu_count)
{
    return cpu_count < LONG_READ_JOBS_MIN ? LONG_READ_JOBS_MIN : short_read_jobs(cpu_count);
}

/* A service blocks a thread while it waits for the network, so each gets its own. */
unsigned daemon_read_threads(const struct flags *f, uint32_t cpu_count)
{
    unsigned transfers = 0, clients = 0;

    /* The six: backup, segment, snapshot, verification, history, restore of a past moment. */
    if (f->auto_backup[0] != '\0')
        transfers = 6;
    else if (f->auto_restore[0] != '\0')
        transfers = 1;
    if (f->disco_mode[0] != '\0')
        clients++;
    if (f->cdc_config[0] != '\0')
        clients++;
    if (f->otlp_endpoint[0] != '\0')
        clients++;

    return short_read_jobs(cpu_count) + long_read_jobs(cpu_count) + LIMIT_PREFETCH_JOBS +
           LIMIT_READS_AT_DISK + LIMIT_FIRST_READS + LIMIT_BACKUPS + LIMIT_LOADS + OTHER_READ_JOBS +
           transfers + clients;
}

static uint32_t reader_count(int64_t flag)
{
    return flag <= 0 || flag > LIMIT_NODE_READERS ? LIMIT_NODE_READERS : (uint32_t)flag;
}

/* Returns how many databases may be open at once: -db-max-open, or else what the memory allows;
 * never more than the file descriptors allow. */
static uint32_t open_databases(int64_t flag, const struct daemon_config *c)
{
    const uint64_t max = c->database_max ? c->database_max : LIMIT_DATABASES;
    const uint64_t wanted =
        flag > 0 ? (uint64_t)flag : min_u64(c->memory.open_databases, LIMIT_OPEN_DATABASES);

    return (uint32_t)(wanted < max ? wanted : max);
}

enum node_raft_log node_config_raft_log(const char *text)
{
    static const struct {
        const char *name;
        enum node_raft_log level;
    } levels[] = {{"OFF", NODE_RAFT_LOG_OFF},     {"ERROR", NODE_RAFT_LOG_ERROR},
                  {"WARN", NODE_RAFT_LOG_WARN},   {"INFO", NODE_RAFT_LOG_INFO},
                  {"DEBUG", NODE_RAFT_LOG_DEBUG}, {"TRACE", NODE_RAFT_LOG_TRACE}};
    for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++)
        if (strcasecmp(text, levels[i].name) == 0)
            return levels[i].level;
    return NODE_RAFT_LOG_INFO;
}

static struct node_peers_config peers_config(const struct flags *f, const struct daemon_config *c)
{
    const bool has_credentials = flags_has_credentials(f);

    return (struct node_peers_config){
        .secret_is_optional = f->raft_insecure,
        .joins_need_secret =
            has_credentials && f->auth[0] == '\0' && !flags_checks_node_certificates(f),
        .distrusts_strangers = has_credentials && !flags_checks_nodes(f) && !f->raft_insecure,
        .accepted_max = c->peer_max,
        .forwarded_bytes_max =
            f->node_max_request_size > 0 ? (uint64_t)f->node_max_request_size : 0,
        .connect_timeout_ms = flags_ms(f->cluster_connect_timeout),
    };
}

struct node_config node_config_of_flags(const struct flags *f, const struct daemon_config *c,
                                        const struct raft_timeouts *timing)
{
    return (struct node_config){
        .raft_log = node_config_raft_log(f->raft_log_level),
        .name = f->node_id,
        .raft_bind = f->raft_addr,
        .raft_addr = f->raft_adv_addr,
        .peers = peers_config(f, c),
        .version = c->facts.release,
        .codec = api_codec(),
        .non_voter = f->raft_non_voter,
        .bootstrap_expect = f->bootstrap_expect > 0 ? (uint32_t)f->bootstrap_expect : 0,
        .no_shutdown_transfer = !f->raft_shutdown_stepdown,
        .shutdown_timeout_ms = flags_ms(f->shutdown_timeout),
        .remove_shutdown = f->raft_remove_shutdown,
        .reap.voter_ms = flags_ms(f->raft_reap_node_timeout),
        .reap.replica_ms = flags_ms(f->raft_reap_read_only_node_timeout),
        .report = {.memory = c->facts.process.memory},
        .db = {.path = f->on_disk_path[0] != '\0' ? f->on_disk_path : NULL,
               .on_disk = f->on_disk,
               .shared = true, /* only if the database is at the default path */
               .foreign_keys = f->fk,
               .concurrent_transactions = f->tx_concurrent,
               .rebuild_prefix = f->fk_rebuild_prefix[0] ? f->fk_rebuild_prefix : NULL,
               .statement_cache = STATEMENT_CACHE,
               .cache_pages = (uint32_t)(c->memory.connection_cache / WIRE_PAGE_BYTES),
               .memory = c->memory,
               .budget = c->budget,
               .wal_limit_bytes = f->raft_snap_wal_size ? f->raft_snap_wal_size : wal_limit_bytes},
        .heartbeat_timeout_ms = flags_ms(timing->heartbeat),
        .election_timeout_ms = flags_ms(timing->election),
        .lease_timeout_ms = flags_ms(timing->lease),
        .replication.delay_ms = replication_delay_ms(timing),
        .replication.priority = (uint32_t)f->raft_priority,
        .apply_timeout_ms = flags_ms(timing->apply),
        .limits = {.wal_bytes = c->memory.disk_wal,
                   .open_databases = open_databases(f->db_max_open, c),
                   .database_idle_ms = f->db_idle_timeout > 0 ? flags_ms(f->db_idle_timeout)
                                                              : INT64_MAX / ENV_MS_NS},
        .entry_cache_bytes = c->memory.entry_cache,
        .reader_count = reader_count(f->db_max_ro_conns),
        .reader_jobs = short_read_jobs(c->facts.cpu_count),
        .reader_long_jobs = long_read_jobs(c->facts.cpu_count),
        .read_timeout_ns = f->db_read_timeout > 0 ? (uint64_t)f->db_read_timeout : 0,
        .slow_ns = f->log_slow > 0 ? (uint64_t)f->log_slow : 0,
        .snapshot.entries = f->raft_snap,
        .write_timeout_ns = f->db_write_timeout > 0 ? (uint64_t)f->db_write_timeout : 0,
        .transaction = {.idle_ms = flags_ms(f->tx_lock_idle),
                        .hold_ms = flags_ms(f->tx_lock_timeout),
                        .wait_ms = flags_ms(f->tx_busy_timeout),
                        /* A shorter -tx-timeout does not apply to programs. */
                        .abandoned_ms = flags_ms(f->tx_timeout) > LIMIT_TRANSACTION_MS
                                            ? flags_ms(f->tx_timeout)
                                            : 0},
        .maintenance.vacuum_interval_ms = flags_ms(f->auto_vacuum_int),
        .maintenance.optimize_interval_ms = flags_ms(f->auto_optimize_int),
        .snapshot.trailing = node_snapshot_trailing(f->raft_snap),
        .snapshot.scrub_ms = flags_ms(f->scrub_interval),
        .snapshot.wal_bytes = f->raft_snap_int ? f->raft_snap_wal_size : 0,
        .snapshot.postpones = !f->snapshot_threshold_given,
        .snapshot.interval_ms =
            f->raft_snap_int ? flags_ms(f->raft_snap_int) : SNAPSHOT_INTERVAL_MS,
        .compress_snapshots = f->compress_snap_transport,
    };
}
