/* api_imitation.c — the parts of /debug/vars and /status that describe Go's runtime, BoltDB and
 * other internals of rqlite. This program has no such parts, but monitoring scripts read these keys
 * (reference/monitoring.md, "Counters of rqlite"). A key without an equivalent has a constant value,
 * usually 0. */
#include "api_imitation.h"

/* ---- /debug/vars ----------------------------------------------------------------------------- */

const struct api_imitation_map api_imitation_vars[] = {
    {"cdc.service",
     "batcher_events_write batcher_reads batcher_write_ignored batcher_writes"
     " dropped_failed_to_send fifo_enqueue_ignored fifo_size hwm_ignored num_bytes_tx"
     " num_events_tx_failed num_events_tx_ok retries snapshot_sync"},
    {"cluster", "num_backup_req num_broadcast_hwm_req num_client_execute_retries"
                " num_client_force_new_conn num_client_load_retries num_client_query_retries"
                " num_client_read_timeouts num_client_request_retries num_client_retries"
                " num_client_write_timeouts num_conn_rejected num_execute_req"
                " num_get_node_api_req num_get_node_api_req_local num_get_node_api_req_retries"
                " num_get_node_api_resp num_hwm_update_dropped num_join_req num_load_req"
                " num_notify_req num_query_req num_remove_node_req num_request_req"
                " num_stepdown_req"},
    {"cmdline", NULL}, /* an array, written by api_vars.c */
    {"db", "backup_sleeps backup_step_dones backup_step_errors checkpoint_busy_errors"
           " checkpoint_duration_ms checkpoint_errors checkpoint_invariant_errors"
           " checkpoint_partial checkpoint_total checkpoint_wal_truncated checkpointed_moves"
           " checkpoints commit_hooks compacted_wal_size create_compacted_wal_duration_ms"
           " dropped_cdc_events execute_transactions execution_errors executions"
           " executions_force_queries open_duration_ms precompact_wal_size preupdates"
           " preupdates_callback_errors preupdates_errors queries query_errors"
           " query_transactions request_transactions requests update_hooks"
           " update_hooks_callback_errors update_hooks_errors"},
    {"db.wal", "compact_frames_input compact_frames_output compact_frames_ratio"
               " compact_scan_duration_ms compact_scan_errors compact_write_duration_ms"},
    {"downloader", "download_bytes num_downloads_fail num_downloads_ok"},
    {"http", "auth_fail auth_ok backups boot execute_stmts_rx executions leader_not_found"
             " loads num_readyz num_status queries query_stmts_rx queued_executions"
             " queued_executions_failed queued_executions_leadership_lost"
             " queued_executions_no_leader queued_executions_not_leader"
             " queued_executions_num_stmts_rx queued_executions_num_stmts_tx"
             " queued_executions_ok queued_executions_unknown_error queued_executions_wait"
             " queued_executions_wait_timeout request_stmts_rx requests sql_analyze"
             " tls_cert_fetched ui user_reaps user_snapshots"},
    {"memstats", "Alloc Sys"},
    {"mux", "num_connections_handled num_tls_cert_fetched num_unregistered_handlers"},
    {"proto", "num_compressed_bytes num_compressed_requests num_compression_misses"
              " num_precompressed_bytes num_requests num_uncompressed_bytes"
              " num_uncompressed_requests"},
    {"proxy", "remote_backups remote_executions remote_executions_failed remote_loads"
              " remote_queries remote_queries_failed remote_remove_node remote_requests"
              " remote_requests_failed remote_stepdowns"},
    {"queue", "num_flush num_timeout objects_rx objects_tx"},
    {"snapshot", "auto_reap_duration_ms persist_duration_ms persist_size read_timeout_total"
                 " reap_errors reap_execute_duration_ms reap_plan_recovered reap_snapshots"
                 " reap_total reap_wals sink_errors sink_full_crc32_duration_ms sink_full_total"
                 " sink_incremental_total upgrade_fail upgrade_ok"},
    {"snapshot.plan", "calc_crc32_duration_ms checkpoint_duration_ms"},
    {"sql.processor", "num_parser_panics num_rewritten_stmts"},
    {"store", "auto_optimize_duration auto_vacuum_duration failed_heartbeat_observed"
              " fsm_apply_duration_us leader_changes_dropped leader_changes_observed"
              " nodes_reaped_failed nodes_reaped_ok num_auto_optimizes"
              " num_auto_optimizes_failed num_auto_restores num_auto_restores_failed"
              " num_auto_restores_skipped num_auto_vacuums num_auto_vacuums_failed num_backups"
              " num_boots num_compressed_commands num_db_stats_errors num_ignored_joins"
              " num_joins num_loads num_provider_checks num_provider_provides"
              " num_provider_provides_fail num_recoveries num_removed_before_joins num_restores"
              " num_restores_failed num_restores_start num_restores_start_skipped"
              " num_snapshot_persists num_snapshot_persists_failed num_snapshots"
              " num_snapshots_failed num_snapshots_full num_snapshots_incremental"
              " num_uncompressed_commands num_user_snapshots num_user_snapshots_failed"
              " num_verify_leader num_verify_leader_failed num_wal_snapshots"
              " num_wal_snapshots_failed snapshot_crc32_create_duration"
              " snapshot_create_duration snapshot_persist_duration snapshot_sync_duration"
              " verify_leader_duration"},
    {"uploader", "last_upload_bytes num_sum_get_fail num_uploads_fail num_uploads_ok"
                 " num_uploads_skipped num_uploads_skipped_id total_upload_bytes"},
    {NULL, NULL},
};

/* ---- /status --------------------------------------------------------------------------------- */

void api_imitation_runtime(cJSON *root, const struct api_facts *f)
{
    cJSON *runtime = api_json_tree_object(root, "runtime");
    api_json_tree_text(runtime, "GOARCH", f->arch);
    api_json_tree_u64(runtime, "GOMAXPROCS", f->cpu_count);
    api_json_tree_text(runtime, "GOOS", f->os);
    api_json_tree_bool(runtime, "kubernetes_hint", f->kubernetes);
    api_json_tree_u64(runtime, "num_cpu", f->cpu_count);
    api_json_tree_u64(runtime, "num_goroutine", 0);
    api_json_tree_text(runtime, "version", f->compiler);
}

/* There is one connection to each other member, which all requests share. */
void api_imitation_peer_pools(cJSON *cluster, const struct node_status *s)
{
    cJSON *pools = NULL;
    for (uint32_t i = 0; i < s->member_count; i++) {
        if (!s->members[i].connected)
            continue;
        if (!pools)
            pools = api_json_tree_object(cluster, "conn_pool_stats");
        cJSON *pool = api_json_tree_object(pools, s->members[i].addr); /* fixed order of keys */
        api_json_tree_u64(pool, "idle", 1);
        api_json_tree_u64(pool, "open_connections", 1);
        api_json_tree_u64(pool, "max_open_connections", 1);
    }
}

static void pool_side(cJSON *pools, const char *side, const uint32_t max_open_busy[3],
                      uint64_t waits, uint64_t wait_ns)
{
    uint32_t open = max_open_busy[1], busy = max_open_busy[2];
    cJSON *pool = api_json_tree_object(pools, side); /* fixed order of keys, as in rqlite */
    api_json_tree_u64(pool, "max_open_connections", max_open_busy[0]);
    api_json_tree_u64(pool, "open_connections", open);
    api_json_tree_u64(pool, "in_use", busy);
    api_json_tree_u64(pool, "idle", open > busy ? open - busy : 0);
    api_json_tree_u64(pool, "wait_count", waits);
    api_json_tree_u64(pool, "wait_duration", wait_ns);
    api_json_tree_u64(pool, "max_idle_closed", 0); /* connections stay open */
    api_json_tree_u64(pool, "max_idle_time_closed", 0);
    api_json_tree_u64(pool, "max_lifetime_closed", 0);
}

void api_imitation_sqlite_pools(cJSON *sqlite, const struct api *a, const struct node_status *s)
{
    struct node_counters c;
    node_counters_get(a->node, &c);
    const uint32_t ro[] = {(uint32_t)a->facts.db_reader_max, s->readers.open, s->readers.busy};
    const uint32_t rw[] = {1, 1, s->writer_busy};
    cJSON *pools = api_json_tree_object(sqlite, "conn_pool_stats");
    pool_side(pools, "ro", ro, c.reader_waits, c.reader_wait_ns);
    pool_side(pools, "rw", rw, 0, 0);
}

/* rqlite's log store has pages, the log of this program does not. See log_size and log_syncs
 * instead. */
void api_imitation_bolt(cJSON *raft)
{
    static const char *const zeros[] = {"FreePageN",     "PendingPageN", "FreeAlloc",
                                        "FreelistInuse", "TxN",          "OpenTxN"};
    cJSON *bolt = api_json_tree_object(raft, "bolt"); /* fixed order of keys, as in rqlite */
    api_json_tree_object(bolt, "TxStats");
    for (size_t i = 0; i < sizeof(zeros) / sizeof(zeros[0]); i++)
        api_json_tree_u64(bolt, zeros[i], 0);
}

/* Log entries are not compressed. */
void api_imitation_marshaler(cJSON *store)
{
    cJSON *marshaler = api_json_tree_object(store, "request_marshaler");
    api_json_tree_u64(marshaler, "compression_batch", 0);
    api_json_tree_u64(marshaler, "compression_size", 0);
    api_json_tree_bool(marshaler, "force_compression", false);
}

void api_imitation_observer(cJSON *store, const struct api *a)
{
    struct node_counters c;
    node_counters_get(a->node, &c);
    cJSON *observer = api_json_tree_object(store, "observer");
    api_json_tree_u64(observer, "dropped", 0);
    api_json_tree_u64(observer, "observed", c.leader_changes + c.members_suspected);
}

void api_imitation_snapshot_cas(cJSON *store)
{
    api_json_tree_add(api_json_tree_object(store, "snapshot_cas"), "owner", cJSON_CreateNull());
}

void api_imitation_snapshot_versions(cJSON *raft)
{
    api_json_tree_u64(raft, "snapshot_version_max", 0);
    api_json_tree_u64(raft, "snapshot_version_min", 0);
}

/* Open transactions are in http.transactions. */
void api_imitation_transaction(cJSON *sqlite)
{
    cJSON *transaction = api_json_tree_object(sqlite, "transaction");
    api_json_tree_bool(transaction, "ro", false);
    api_json_tree_bool(transaction, "rw", false);
}
