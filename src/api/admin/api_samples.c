/* api_samples.c — GET /metrics/samples and /metrics/metadata: values of this node from the last half
 * hour, under rqlite's names (reference/monitoring.md, "Counters of rqlite"). They are kept in memory,
 * in a ring of a fixed size.
 * Only values that this program measures are included. LOOP. */
#include "api_int.h"

#include <rq/json/fields.h>
#include <rq/util/text.h>

enum { INTERVAL_S = 10, SAMPLES_MAX = 30 * 60 / INTERVAL_S, BODY_BYTES_MAX = 4 * 1024 * 1024 };

struct metric {
    const char *space, *name; /* the metrics of one name space are adjacent */
    const char *type;
    const char *unit; /* a code of UCUM; "": a count */
    const char *description;
};

/* The metrics that /debug/vars does not have under the same name. */
enum {
    METRIC_APPLIED_INDEX,
    METRIC_COMMIT_INDEX,
    METRIC_ROLE,
    METRIC_TERM,
    METRIC_RESIDENT_BYTES,
    METRIC_MAPPED_BYTES,
    METRIC_DATABASE_BYTES,
    METRIC_DIRECTORY_BYTES,
    METRIC_LOG_BYTES,
    METRIC_WAL_BYTES,
    METRIC_FIRST_OF_VARS,
};

static const struct metric metrics[] = {
    [METRIC_APPLIED_INDEX] = {"raft", "applied_index", "gauge", "", "Last applied entry."},
    [METRIC_COMMIT_INDEX] = {"raft", "commit_index", "gauge", "", "Last committed entry."},
    [METRIC_ROLE] = {"raft", "role", "info", "", "Role of this node in Raft."},
    [METRIC_TERM] = {"raft", "term", "gauge", "", "Current term."},
    [METRIC_RESIDENT_BYTES] = {"runtime", "memstats.HeapAlloc", "gauge", "By",
                               "Resident memory of the process."},
    [METRIC_MAPPED_BYTES] = {"runtime", "memstats.Sys", "gauge", "By",
                             "Mapped memory of the process."},
    [METRIC_DATABASE_BYTES] = {"store.files", "database_size", "gauge", "By",
                               "Size of the database default."},
    [METRIC_DIRECTORY_BYTES] = {"store.files", "dir_size", "gauge", "By",
                                "Disk space of the data directory."},
    [METRIC_LOG_BYTES] = {"store.files", "raft_log_size", "gauge", "By",
                          "Disk space of the Raft log."},
    [METRIC_WAL_BYTES] = {"store.files", "wal_size", "gauge", "By",
                          "Size of the write-ahead log of the database default."},
    {"cdc.service", "dropped_failed_to_send", "counter", "",
     "Deliveries of row changes that were given up."},
    {"cdc.service", "fifo_size", "gauge", "By", "Captured row changes on disk."},
    {"cdc.service", "num_bytes_tx", "counter", "By", "Row changes that were sent to the webhook."},
    {"cdc.service", "num_events_tx_failed", "counter", "", "Failed deliveries to the webhook."},
    {"cdc.service", "num_events_tx_ok", "counter", "", "Successful deliveries to the webhook."},
    {"cdc.service", "retries", "counter", "", "Deliveries to the webhook that were repeated."},
    {"db", "checkpoint_duration_ms", "gauge", "ms", "Duration of the last checkpoint."},
    {"db", "checkpoint_errors", "counter", "", "Checkpoints that failed."},
    {"db", "checkpoints", "counter", "", "Checkpoints of the write-ahead log."},
    {"db", "execute_transactions", "counter", "",
     "Transactions of /db/execute that this node executed."},
    {"db", "execution_errors", "counter", "", "Statements of writes that failed."},
    {"db", "executions", "counter", "", "Statements of /db/execute that this node executed."},
    {"db", "queries", "counter", "", "Statements of reads that this node executed."},
    {"db", "query_errors", "counter", "", "Statements of reads that failed."},
    {"db", "query_transactions", "counter", "", "Reads that were a transaction."},
    {"db", "request_transactions", "counter", "",
     "Transactions of /db/request that this node executed."},
    {"db", "requests", "counter", "",
     "Statements of /db/request that the writer of this node executed."},
    {"http", "auth_fail", "counter", "", "Requests that lacked a permission."},
    {"http", "auth_ok", "counter", "", "Requests whose permissions were checked and sufficed."},
    {"http", "backups", "counter", "", "Requests for a backup."},
    {"http", "execute_stmts_rx", "counter", "",
     "Statements that arrived at /db/execute, except queued ones."},
    {"http", "executions", "counter", "", "Requests to /db/execute."},
    {"http", "leader_not_found", "counter", "",
     "Requests that failed because there was no leader."},
    {"http", "loads", "counter", "", "Requests to /db/load."},
    {"http", "queries", "counter", "", "Requests to /db/query."},
    {"http", "query_stmts_rx", "counter", "", "Statements that arrived at /db/query."},
    {"http", "queued_executions", "counter", "", "Queued writes."},
    {"http", "queued_executions_failed", "counter", "", "Failed attempts to write a queued batch."},
    {"http", "queued_executions_num_stmts_rx", "counter", "", "Statements of queued writes."},
    {"http", "queued_executions_ok", "counter", "",
     "Queued batches that were written without an error."},
    {"http", "request_stmts_rx", "counter", "", "Statements that arrived at /db/request."},
    {"http", "requests", "counter", "",
     "Requests to /db/request, to transactions and of libSQL's clients."},
    {"proxy", "remote_executions", "counter", "",
     "Requests to /db/execute that were forwarded to the leader."},
    {"proxy", "remote_queries", "counter", "",
     "Requests to /db/query that were forwarded to the leader."},
    {"proxy", "remote_requests", "counter", "",
     "Requests to /db/request that were forwarded to the leader."},
    {"store", "auto_optimize_duration", "gauge", "ms", "Duration of the last automatic ANALYZE."},
    {"store", "auto_vacuum_duration", "gauge", "ms", "Duration of the last automatic VACUUM."},
    {"store", "failed_heartbeat_observed", "counter", "",
     "Times that a member stopped replying to this leader."},
    {"store", "leader_changes_observed", "counter", "", "Changes of the leader."},
    {"store", "num_snapshots", "counter", "", "Snapshots that this node has taken."},
    {"store", "num_snapshots_failed", "counter", "", "Snapshots that failed."},
    {"uploader", "num_uploads_fail", "counter", "", "Automatic backups that failed."},
    {"uploader", "num_uploads_ok", "counter", "", "Automatic backups that were uploaded."},
    {"uploader", "total_upload_bytes", "counter", "By", "Size of all uploaded automatic backups."},
};
enum { METRIC_COUNT = sizeof(metrics) / sizeof(metrics[0]) };

struct sample {
    int64_t wall_ms;
    uint64_t values[METRIC_COUNT];
};

struct api_samples {
    uint64_t due_ns;
    /* The ring has the samples with the numbers from `first` to before `end`, in the order of their
     * times. Number n is at index n modulo its size. */
    uint64_t first, end;
    struct sample ring[SAMPLES_MAX];
};

static const struct sample *sample_at(const struct api_samples *t, uint64_t number)
{
    ASSERT(number >= t->first && number < t->end);
    return &t->ring[number % SAMPLES_MAX];
}

/* Returns the number of the first sample after that time; `end` if there is none. */
static uint64_t first_after(const struct api_samples *t, int64_t wall_ms)
{
    uint64_t number = t->end;

    while (number > t->first && sample_at(t, number - 1)->wall_ms > wall_ms)
        number--;
    return number;
}

/* ---- recording ------------------------------------------------------------------------------- */

static void variable_take(void *ctx, const char *map, struct slice key, uint64_t value)
{
    struct sample *s = ctx;

    for (size_t i = METRIC_FIRST_OF_VARS; i < METRIC_COUNT; i++)
        if (slice_equal_str(key, metrics[i].name) && strcmp(map, metrics[i].space) == 0)
            s->values[i] = value;
}

static void values_take(const struct api *a, const struct node_status *status, struct sample *s)
{
    struct api_disk disk = {.size_bytes = 0};
    uint64_t *v = s->values;

    api_vars_each(a, variable_take, s);
    if (a->facts.process.memory)
        a->facts.process.memory(&v[METRIC_RESIDENT_BYTES], &v[METRIC_MAPPED_BYTES]);
    if (a->monitor.disk)
        a->monitor.disk(a->monitor.ctx, &disk);
    v[METRIC_APPLIED_INDEX] = status->applied_index;
    v[METRIC_COMMIT_INDEX] = status->commit_index;
    v[METRIC_ROLE] = status->role;
    v[METRIC_TERM] = status->term;
    v[METRIC_DATABASE_BYTES] = status->db.page_count * WIRE_PAGE_BYTES;
    v[METRIC_DIRECTORY_BYTES] = disk.database_bytes + disk.log_bytes + disk.snapshot_bytes +
                                disk.temporary_bytes + disk.other_bytes;
    v[METRIC_LOG_BYTES] = status->log.disk_bytes;
    v[METRIC_WAL_BYTES] = status->db.wal_bytes;
}

void api_samples_record(struct api *a, const struct node_status *status)
{
    struct api_samples *t = a->recent.samples;
    const uint64_t now_ns = env_now_ns(a->env), interval_ns = INTERVAL_S * ENV_S_NS;

    if (now_ns < t->due_ns)
        return;
    /* A late call does not delay the following samples. */
    t->due_ns = now_ns + interval_ns - (t->end > 0 ? (now_ns - t->due_ns) % interval_ns : 0);
    struct sample s = {.wall_ms = env_wall_ns(a->env) / (int64_t)ENV_MS_NS};
    values_take(a, status, &s);
    t->end = first_after(t, s.wall_ms - 1); /* the clock may have been set back */
    t->first += t->end - t->first == SAMPLES_MAX;
    t->ring[t->end++ % SAMPLES_MAX] = s;
}

int api_samples_create(struct api *a)
{
    a->recent.samples = mem_zalloc(sizeof(*a->recent.samples));
    return a->recent.samples ? 0 : ERR_NOMEM;
}

/* ---- responses ------------------------------------------------------------------------------- */

typedef void metric_write_fn(struct json_writer *w, size_t metric, const struct sample *s);

/* Writes an object of name spaces, each of which is an object of metrics. */
static void spaces_write(struct json_writer *w, metric_write_fn *write, const struct sample *s)
{
    json_object_begin(w);
    for (size_t i = 0; i < METRIC_COUNT;) {
        const char *space = metrics[i].space;
        json_key_str(w, space);
        json_object_begin(w);
        for (; i < METRIC_COUNT && strcmp(metrics[i].space, space) == 0; i++) {
            json_key_str(w, metrics[i].name);
            write(w, i, s);
        }
        json_object_end(w);
    }
    json_object_end(w);
}

static void value_write(struct json_writer *w, size_t metric, const struct sample *s)
{
    if (metric == METRIC_ROLE)
        json_string_str(w, raft_role_name((enum raft_role)s->values[metric]));
    else
        json_u64(w, s->values[metric]);
}

static void definition_write(struct json_writer *w, size_t metric,
                             [[maybe_unused]] const struct sample *s)
{
    json_object_begin(w);
    json_put_text(w, "type", metrics[metric].type);
    json_put_text(w, "unit", metrics[metric].unit);
    json_put_text(w, "description", metrics[metric].description);
    json_object_end(w);
}

static void time_put(struct json_writer *w, const char *key, int64_t wall_ns)
{
    char text[API_TIME_TEXT_MAX];

    json_put_slice(w, key, slice_of(text, api_time_wall_text(wall_ns, text)));
}

static void samples_reply(struct api_request *r, const char *node_name, uint64_t first,
                          uint64_t end)
{
    const struct api *a = r->conn->api;
    struct json_writer w;
    struct buf text;
    char interval[32];

    buf_init(&text, BODY_BYTES_MAX);
    json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    json_object_begin(&w);
    json_put_bool(&w, "cdc_enabled", a->facts.captures);
    json_put_slice(&w, "collection_interval",
                   slice_of(interval, http_duration_text(INTERVAL_S * ENV_S_NS, interval)));
    json_put_text(&w, "id", node_name);
    time_put(&w, "start_time", a->start_wall_ns);
    time_put(&w, "time", env_wall_ns(a->env));
    json_key_str(&w, "values");
    json_array_begin(&w);
    for (uint64_t number = first; number < end; number++) {
        const struct sample *s = sample_at(a->recent.samples, number);
        json_object_begin(&w);
        time_put(&w, "timestamp", s->wall_ms * (int64_t)ENV_MS_NS);
        json_key_str(&w, "values");
        spaces_write(&w, value_write, s);
        json_object_end(&w);
    }
    json_array_end(&w);
    json_object_end(&w);
    if (text.failed)
        api_reply_error(r, 503, wire_refusal(text.failed), NULL);
    else /* the same URL soon has further samples */
        api_reply(r, &(struct api_reply){.status = 200,
                                         .content_type = API_TYPE_JSON,
                                         .headers = slice_str("Cache-Control: no-store\r\n"),
                                         .parts = {buf_slice(&text)}});
    buf_fini(&text);
}

void api_samples(struct api_request *r)
{
    const struct api_samples *t = r->conn->api->recent.samples;
    const struct slice at = r->params.at, since = r->params.since;
    struct node_status status;
    int64_t wall_ms = INT64_MIN;

    if (at.len > 0 && since.len > 0)
        api_refuse(r, ERR_INVALID, "at and since are mutually exclusive");
    else if (at.len > 0 && !api_time_parse_ms(at, &wall_ms))
        api_refuse(r, ERR_INVALID, "at must be an RFC3339 timestamp");
    else if (since.len > 0 && !api_time_parse_ms(since, &wall_ms))
        api_refuse(r, ERR_INVALID, "since must be an RFC3339 timestamp");
    else if (!api_node_status(r->conn->api, &status))
        api_refuse(r, ERR_NOT_READY, NULL);
    else if (at.len == 0)
        samples_reply(r, status.name, first_after(t, wall_ms), t->end);
    else if (first_after(t, wall_ms) > t->first)
        samples_reply(r, status.name, first_after(t, wall_ms) - 1, first_after(t, wall_ms));
    else
        api_refuse(r, ERR_NOT_FOUND, "no retained sample at or before the requested time");
}

void api_samples_metadata(struct api_request *r)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, BODY_BYTES_MAX);
    json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
    spaces_write(&w, definition_write, NULL);
    api_reply_buf(r, API_TYPE_JSON, &text);
    buf_fini(&text);
}
