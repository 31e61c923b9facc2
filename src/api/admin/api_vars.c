/* api_vars.c — GET /debug/vars: counters (reference/monitoring.md, "Counters of rqlite").
 * api_imitation.c has the list of maps and keys, and this file the values. */
#include "api_imitation.h"

#include <rq/util/text.h>
#include <stdio.h>

static const char *const counter_names[API_COUNT_MAX_] = {
#define COUNTER_ROW(name, text) [API_COUNT_##name] = text,
    API_COUNTER_TABLE(COUNTER_ROW)
#undef COUNTER_ROW
};

/* Counters of src/node and src/storage/db. All fields are uint64_t. */
struct vars {
    struct cdc_counters c;
    struct node_counters n;
    struct db_counters d;
    struct api_transfers t;
    /* Sums of several counters. */
    uint64_t execution_errors;
    uint64_t vacuums_failed;
    uint64_t retries;
    uint64_t resident_bytes, mapped_bytes;
};

static const struct {
    const char *name;
    size_t offset;
    uint64_t unit; /* the value is divided by this number */
} value_table[] = {
#define VALUE_ROW(name, field) {name, offsetof(struct vars, field), 1}
#define VALUE_MS(name, field) {name, offsetof(struct vars, field), ENV_MS_NS}
    VALUE_ROW("cdc.service.dropped_failed_to_send", c.dropped),
    VALUE_ROW("cdc.service.fifo_size", c.file_bytes),
    VALUE_ROW("cdc.service.num_bytes_tx", c.sent_bytes),
    VALUE_ROW("cdc.service.num_events_tx_failed", c.failed),
    VALUE_ROW("cdc.service.num_events_tx_ok", c.sent),
    VALUE_ROW("cdc.service.retries", c.retries),
    VALUE_ROW("cluster.num_backup_req", n.served.backups),
    VALUE_ROW("cluster.num_client_force_new_conn", n.retried.last_attempts),
    VALUE_ROW("cluster.num_client_execute_retries", n.retried.executions),
    VALUE_ROW("cluster.num_client_load_retries", n.retried.loads),
    VALUE_ROW("cluster.num_client_query_retries", n.retried.queries),
    VALUE_ROW("cluster.num_client_request_retries", n.retried.requests),
    VALUE_ROW("cluster.num_client_retries", retries),
    VALUE_ROW("cluster.num_client_read_timeouts", n.asks_timed_out),
    VALUE_ROW("cluster.num_conn_rejected", n.peers.turned_away),
    VALUE_ROW("cluster.num_execute_req", n.served.executions),
    VALUE_ROW("cluster.num_get_node_api_req", n.served.metas),
    VALUE_ROW("cluster.num_get_node_api_req_local", n.self_metas),
    VALUE_ROW("cluster.num_get_node_api_resp", n.served.meta_replies),
    VALUE_ROW("cluster.num_join_req", n.served.joins),
    VALUE_ROW("cluster.num_load_req", n.served.loads),
    VALUE_ROW("cluster.num_notify_req", n.served.notifies),
    VALUE_ROW("cluster.num_query_req", n.served.queries),
    VALUE_ROW("cluster.num_remove_node_req", n.served.removals),
    VALUE_ROW("cluster.num_request_req", n.served.requests),
    VALUE_ROW("cluster.num_stepdown_req", n.served.stepdowns),
    VALUE_ROW("db.backup_step_dones", n.backups),
    VALUE_ROW("db.backup_step_errors", n.backups_failed),
    VALUE_MS("db.checkpoint_duration_ms", d.checkpoint_last_ns),
    VALUE_ROW("db.checkpoint_errors", d.checkpoint_errors),
    VALUE_ROW("db.checkpoint_total", d.checkpoints),
    VALUE_ROW("db.checkpoints", d.checkpoints),
    VALUE_ROW("db.dropped_cdc_events", c.gaps),
    VALUE_ROW("db.execute_transactions", d.executions.transactions),
    VALUE_ROW("db.execution_errors", execution_errors),
    VALUE_ROW("db.executions", d.executions.statements),
    VALUE_MS("db.open_duration_ms", d.open_ns),
    VALUE_ROW("db.queries", n.queries.statements),
    VALUE_ROW("db.query_errors", n.queries.errors),
    VALUE_ROW("db.query_transactions", n.queries.transactions),
    VALUE_ROW("db.request_transactions", d.requests.transactions),
    VALUE_ROW("db.requests", d.requests.statements),
    VALUE_ROW("downloader.download_bytes", t.download_bytes),
    VALUE_ROW("downloader.num_downloads_fail", t.downloads_failed),
    VALUE_ROW("downloader.num_downloads_ok", t.downloads),
    VALUE_ROW("memstats.Alloc", resident_bytes),
    VALUE_ROW("memstats.Sys", mapped_bytes),
    VALUE_ROW("mux.num_connections_handled", n.peers.accepted),
    VALUE_ROW("mux.num_unregistered_handlers", n.peers.unidentified),
    VALUE_ROW("proto.num_requests", n.commands_proposed),
    VALUE_ROW("proto.num_uncompressed_bytes", n.command_bytes_proposed),
    VALUE_ROW("proto.num_uncompressed_requests", n.commands_proposed),
    VALUE_ROW("proxy.remote_backups", n.forwarded.backups),
    VALUE_ROW("proxy.remote_executions", n.forwarded.executions),
    VALUE_ROW("proxy.remote_executions_failed", n.forwarded.executions_failed),
    VALUE_ROW("proxy.remote_loads", n.forwarded.loads),
    VALUE_ROW("proxy.remote_queries", n.forwarded.queries),
    VALUE_ROW("proxy.remote_queries_failed", n.forwarded.queries_failed),
    VALUE_ROW("proxy.remote_remove_node", n.forwarded.removals),
    VALUE_ROW("proxy.remote_requests", n.forwarded.requests),
    VALUE_ROW("proxy.remote_requests_failed", n.forwarded.requests_failed),
    VALUE_ROW("proxy.remote_stepdowns", n.forwarded.stepdowns),
    VALUE_ROW("store.failed_heartbeat_observed", n.members_suspected),
    {"store.fsm_apply_duration_us", offsetof(struct vars, n.apply_last_ns), 1000},
    VALUE_ROW("store.leader_changes_observed", n.leader_changes),
    VALUE_ROW("store.nodes_reaped_failed", n.members_not_reaped),
    VALUE_ROW("store.nodes_reaped_ok", n.members_reaped),
    VALUE_ROW("store.num_backups", n.backups),
    VALUE_ROW("store.num_ignored_joins", n.joins_ignored),
    VALUE_ROW("store.num_joins", n.joins),
    VALUE_ROW("store.num_loads", d.loads),
    VALUE_ROW("store.num_removed_before_joins", n.removed_before_joins),
    VALUE_ROW("store.num_auto_optimizes", d.optimizes.done),
    VALUE_ROW("store.num_auto_optimizes_failed", d.optimizes.failed),
    VALUE_ROW("store.num_auto_restores", t.restores),
    VALUE_ROW("store.num_auto_restores_failed", t.restores_failed),
    VALUE_ROW("store.num_auto_restores_skipped", t.restores_skipped),
    VALUE_ROW("store.num_auto_vacuums", d.vacuums.done),
    VALUE_ROW("store.num_auto_vacuums_failed", vacuums_failed),
    VALUE_MS("store.auto_optimize_duration", d.optimizes.last_ns),
    VALUE_MS("store.auto_vacuum_duration", d.vacuums.last_ns),
    VALUE_ROW("store.num_recoveries", n.recoveries),
    VALUE_ROW("store.num_restores", n.installs),
    VALUE_ROW("store.num_snapshots", n.snapshots),
    VALUE_ROW("store.num_snapshots_failed", n.snapshots_failed),
    VALUE_ROW("store.num_user_snapshots", n.snapshots_asked),
    VALUE_ROW("store.num_user_snapshots_failed", n.snapshots_asked_failed),
    VALUE_ROW("store.num_wal_snapshots", n.snapshots_wal),
    VALUE_ROW("store.num_uncompressed_commands", n.commands_proposed),
    VALUE_ROW("store.num_verify_leader", n.reads_confirmed),
    VALUE_ROW("store.num_verify_leader_failed", n.reads_unconfirmed),
    VALUE_MS("store.verify_leader_duration", n.confirm_last_ns),
    VALUE_ROW("uploader.last_upload_bytes", t.upload_last_bytes),
    VALUE_ROW("uploader.num_sum_get_fail", t.ids_failed),
    VALUE_ROW("uploader.num_uploads_fail", t.uploads_failed),
    VALUE_ROW("uploader.num_uploads_ok", t.uploads),
    VALUE_ROW("uploader.num_uploads_skipped", t.uploads_skipped),
    VALUE_ROW("uploader.num_uploads_skipped_id", t.uploads_skipped_id),
    VALUE_ROW("uploader.total_upload_bytes", t.upload_bytes),
#undef VALUE_ROW
#undef VALUE_MS
};

static void vars_get(const struct api *a, struct vars *v)
{
    memset(v, 0, sizeof(*v));
    if (a->facts.process.memory)
        a->facts.process.memory(&v->resident_bytes, &v->mapped_bytes);
    if (a->cdc)
        cdc_counters_get(a->cdc, &v->c);
    if (a->facts.transfers)
        a->facts.transfers(a->facts.transfers_ctx, &v->t);
    if (!a->node)
        return;
    node_counters_get(a->node, &v->n);
    v->d = v->n.writers.db;
    v->retries =
        v->n.retried.executions + v->n.retried.queries + v->n.retried.requests + v->n.retried.loads;
    v->vacuums_failed = v->d.vacuums.failed + v->n.vacuums_put_off;
    v->execution_errors = v->d.executions.errors + v->d.requests.errors;
}

/* Returns 0 for a key that exists only because rqlite has it. */
static uint64_t value_of(const struct api *a, const struct vars *v, const char *map,
                         struct slice key)
{
    char name[128];

    (void)snprintf(name, sizeof(name), "%s.%.*s", map, (int)key.len, (const char *)key.data);
    for (int i = API_COUNT_NONE + 1; i < API_COUNT_MAX_; i++)
        if (strcmp(counter_names[i], name) == 0)
            return a->counters[i];
    for (size_t i = 0; i < sizeof(value_table) / sizeof(value_table[0]); i++) {
        const void *field = (const char *)v + value_table[i].offset;
        if (strcmp(value_table[i].name, name) == 0)
            return *(const uint64_t *)field / value_table[i].unit;
    }
    return 0;
}

static void vars_map(struct buf *text, const struct api *a, const struct vars *v,
                     const struct api_imitation_map *map)
{
    buf_append_byte(text, '{');
    for (struct slice keys = slice_str(map->keys); keys.len > 0;) {
        const struct slice key = text_cut(&keys, ' ');
        text_quote(text, key, '"');
        buf_append_str(text, ": ");
        buf_append_u64(text, value_of(a, v, map->name, key));
        buf_append_str(text, keys.len > 0 ? ", " : "}");
    }
}

void api_vars_each(const struct api *a,
                   void (*visit)(void *ctx, const char *map, struct slice key, uint64_t value),
                   void *ctx)
{
    struct vars v;
    vars_get(a, &v);
    for (const struct api_imitation_map *map = api_imitation_vars; map->name; map++) {
        if (!map->keys || strcmp(map->name, "memstats") == 0)
            continue;
        for (struct slice keys = slice_str(map->keys); keys.len > 0;) {
            const struct slice key = text_cut(&keys, ' ');
            visit(ctx, map->name, key, value_of(a, &v, map->name, key));
        }
    }
}

static void vars_cmdline(struct buf *text, const struct api *a)
{
    struct json_writer w;
    json_writer_init(&w, text, false, 0);
    json_array_begin(&w);
    for (uint32_t i = 0; a->facts.args && a->facts.args[i]; i++)
        json_string_str(&w, a->facts.args[i]);
    json_array_end(&w);
}

void api_vars(struct api_request *r)
{
    const struct api *a = r->conn->api;
    struct buf text;
    struct vars v;
    bool first = true;
    vars_get(a, &v);
    buf_init(&text, 4 * 1024 * 1024);
    buf_append_str(&text, "{\n");
    for (const struct api_imitation_map *map = api_imitation_vars; map->name; map++) {
        if (r->params.has_key && !slice_equal_str(r->params.key, map->name))
            continue;
        buf_printf(&text, "%s\"%s\": ", first ? "" : ",\n", map->name);
        first = false;
        if (map->keys)
            vars_map(&text, a, &v, map);
        else
            vars_cmdline(&text, a);
    }
    buf_append_str(&text, "\n}\n");
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}
