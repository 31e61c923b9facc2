/* api_metrics.c — GET /metrics: counters and measurements of this node in the text format of
 * Prometheus (version 0.0.4, prometheus.io/docs/instrumenting/exposition_formats). Not in rqlite.
 *
 * All values are copies of existing counters. So a response has about 20 kB, whatever the size of
 * the database, and never has to wait. */
#include "api_health.h"
#include <rq/env_watch.h>
#include <rq/node/clock.h>
#include <rq/node/migration.h>
#include <rq/node/webhook.h>

enum { METRICS_BYTES_MAX = 256 * 1024 };

struct metrics {
    struct buf *text;
    const struct api *a;
    struct node_status s;
    struct node_counters c;
};

/* ---- lines ----------------------------------------------------------------------------------- */

static void family(const struct metrics *m, const char *name, const char *type, const char *help)
{
    buf_printf(m->text, "# HELP rqlited_%s %s\n# TYPE rqlited_%s %s\n", name, help, name, type);
}

static void seconds(struct buf *text, uint64_t ns)
{
    buf_printf(text, "%llu.%09llu", (unsigned long long)(ns / ENV_S_NS),
               (unsigned long long)(ns % ENV_S_NS));
}

static void value(const struct metrics *m, const char *name, uint64_t v)
{
    buf_printf(m->text, "rqlited_%s %llu\n", name, (unsigned long long)v);
}

static void value_of(const struct metrics *m, const char *name, const char *label, const char *what,
                     uint64_t v)
{
    buf_printf(m->text, "rqlited_%s{%s=\"%s\"} %llu\n", name, label, what, (unsigned long long)v);
}

static void duration_put(const struct metrics *m, const char *name, const char *help, uint64_t ns)
{
    family(m, name, "gauge", help);
    buf_printf(m->text, "rqlited_%s ", name);
    seconds(m->text, ns);
    buf_append_byte(m->text, '\n');
}

/* Writes a label; escapes backslash, quote and newline. */
static void label_put(struct buf *text, const char *name, const char *what)
{
    buf_printf(text, "%s=\"", name);
    for (; what && *what != '\0'; what++) {
        if (*what == '\\' || *what == '"')
            buf_append_byte(text, '\\');
        buf_append_str(text, *what == '\n' ? "\\n" : (const char[2]){*what, '\0'});
    }
    buf_append_byte(text, '"');
}

/* Writes one line per power of two; the finer buckets are used for quantiles only. */
static void histogram_put(const struct metrics *m, const char *name, const char *help,
                          const struct histogram *h)
{
    struct buf *text = m->text;
    uint64_t seen = 0;
    family(m, name, "histogram", help);
    for (uint32_t i = 0; i + 1 < HISTOGRAM_BUCKETS; i++) {
        seen += h->buckets[i];
        if (i % (1U << HISTOGRAM_SUB_BITS) != 0)
            continue;
        buf_printf(text, "rqlited_%s_bucket{le=\"", name);
        seconds(text, histogram_bound(i));
        buf_printf(text, "\"} %llu\n", (unsigned long long)seen);
    }
    buf_printf(text, "rqlited_%s_bucket{le=\"+Inf\"} %llu\nrqlited_%s_sum ", name,
               (unsigned long long)h->count, name);
    seconds(text, h->sum);
    buf_printf(text, "\nrqlited_%s_count %llu\n", name, (unsigned long long)h->count);
}

/* ---- families -------------------------------------------------------------------------------- */

#define GAUGE(name, help, v) (family(m, name, "gauge", help), value(m, name, (uint64_t)(v)))
#define COUNTER(name, help, v) (family(m, name, "counter", help), value(m, name, (uint64_t)(v)))

static void metrics_transactions(const struct metrics *m, const struct node_transaction_counters *c)
{
    COUNTER("transactions_aborted_total",
            "Transactions that were rolled back because they made other writes wait.", c->aborted);
    COUNTER("transaction_suspensions_total", "Times that an open transaction gave up the writer.",
            c->suspensions);
    COUNTER("transaction_replays_total",
            "Times that the earlier statements of a transaction were executed again.", c->replays);
    COUNTER("transaction_conflicts_total",
            "Transactions that failed because a replay had another result.", c->conflicts);
    COUNTER("transaction_waits_total",
            "Times that a concurrent transaction waited for another one to avoid a conflict.",
            c->waits);
    family(m, "transaction_replay_seconds_total", "counter", "Time that writers spent on replays.");
    buf_append_str(m->text, "rqlited_transaction_replay_seconds_total ");
    seconds(m->text, c->replay_ns);
    buf_append_byte(m->text, '\n');
}

static void metrics_usage(const struct metrics *m)
{
    struct api_process_usage u = {.descriptors = 0};
    if (!m->a->facts.process.usage || !m->a->facts.process.cpu_ns)
        return;
    m->a->facts.process.usage(&u);
    family(m, "cpu_seconds_total", "counter", "CPU time of the process, in user and kernel mode.");
    buf_append_str(m->text, "rqlited_cpu_seconds_total ");
    seconds(m->text, m->a->facts.process.cpu_ns());
    buf_append_byte(m->text, '\n');
    if (u.descriptors == 0)
        return;
    GAUGE("descriptors", "Open file descriptors.", u.descriptors);
    GAUGE("descriptors_max", "The limit of open file descriptors.", u.descriptors_max);
}

/* The common statuses are there from the start, so that the first error shows as an increase. */
static void metrics_responses(const struct metrics *m)
{
    family(m, "http_responses_total", "counter", "Responses by HTTP status.");
    for (int status = API_STATUS_FIRST; status < API_STATUS_END; status++) {
        uint64_t count = m->a->responses[status - API_STATUS_FIRST];
        if (count > 0 || status == 200 || status == 400 || status == 401 || status == 500 ||
            status == 503)
            buf_printf(m->text, "rqlited_http_responses_total{status=\"%d\"} %llu\n", status,
                       (unsigned long long)count);
    }
}

static void metrics_process(const struct metrics *m)
{
    const struct api *a = m->a;
    family(m, "build_info", "gauge", "Always 1; the labels identify the build.");
    buf_append_str(m->text, "rqlited_build_info{");
    label_put(m->text, "version", a->version);
    buf_append_byte(m->text, ',');
    label_put(m->text, "release", a->facts.release);
    buf_append_byte(m->text, ',');
    label_put(m->text, "sqlite", a->facts.sqlite_version);
    buf_append_byte(m->text, ',');
    label_put(m->text, "commit", a->facts.commit);
    buf_append_str(m->text, "} 1\n");
    duration_put(m, "uptime_seconds", "Time since the API was started.",
                 env_now_ns(a->env) - a->start_ns);
    if (a->facts.process.memory) {
        uint64_t resident = 0, mapped = 0;
        a->facts.process.memory(&resident, &mapped);
        GAUGE("memory_bytes", "Memory of the process that is in RAM.", resident);
    }
    const struct mem_budget *budget = node_memory_budget(a->node);
    if (budget) {
        GAUGE("memory_budget_bytes", "Memory for databases, requests and caches.",
              budget->plan.budget);
        GAUGE("memory_pages_bytes", "Part of the budget that the database in memory takes.",
              budget->pages);
        GAUGE("memory_work_bytes", "Part of the budget that requests and caches take.",
              mem_budget_work(budget));
        COUNTER("memory_refusals_total", "Refusals because of the memory budget.",
                budget->refusals);
        GAUGE("memory_changed_pages_bytes", "Part of the budget for pages that await a snapshot.",
              budget->changed);
        const struct page_pool_stat cache = page_pool_stat(budget->pool);
        GAUGE("page_cache_bytes", "Part of the budget that pages from disk take.",
              cache.copy_bytes);
        COUNTER("page_cache_hits_total", "Pages that came from the page cache.", cache.hits);
        COUNTER("page_cache_misses_total", "Pages that were read from files.", cache.misses);
    }
    COUNTER("log_lines_dropped_total", "Log lines that the standard error did not accept.",
            env_log_dropped(a->env));
    GAUGE("http_connections", "Open HTTP connections, without the reserve.",
          a->conn_count - a->overflow.reserve_count);
    GAUGE("http_connections_max", "The limit of open HTTP connections.", a->conn_max);
    COUNTER("http_connections_refused_total", "HTTP connections refused because of their limit.",
            a->overflow.refused);
}

static void metrics_http(const struct metrics *m)
{
    static const struct {
        const char *endpoint;
        enum api_counter counter;
    } endpoints[] = {{"execute", API_COUNT_EXECUTIONS}, {"query", API_COUNT_QUERIES},
                     {"request", API_COUNT_REQUESTS},   {"backup", API_COUNT_BACKUPS},
                     {"load", API_COUNT_LOADS},         {"boot", API_COUNT_BOOT},
                     {"status", API_COUNT_NUM_STATUS},  {"readyz", API_COUNT_NUM_READYZ}},
      statements[] = {{"execute", API_COUNT_EXECUTE_STMTS_RX},
                      {"query", API_COUNT_QUERY_STMTS_RX},
                      {"request", API_COUNT_REQUEST_STMTS_RX}};
    family(m, "http_requests_total", "counter", "Requests by endpoint, with any result.");
    for (size_t i = 0; i < sizeof(endpoints) / sizeof(endpoints[0]); i++)
        value_of(m, "http_requests_total", "endpoint", endpoints[i].endpoint,
                 m->a->counters[endpoints[i].counter]);
    family(m, "http_statements_total", "counter", "SQL statements received from clients.");
    for (size_t i = 0; i < sizeof(statements) / sizeof(statements[0]); i++)
        value_of(m, "http_statements_total", "endpoint", statements[i].endpoint,
                 m->a->counters[statements[i].counter]);
    family(m, "queued_statements_total", "counter",
           "Statements of queued writes: that entered the queue, that left it in a batch.");
    value_of(m, "queued_statements_total", "direction", "in",
             m->a->counters[API_COUNT_QUEUE_OBJECTS_RX]);
    value_of(m, "queued_statements_total", "direction", "out",
             m->a->counters[API_COUNT_QUEUE_OBJECTS_TX]);
    COUNTER("queued_requests_failed_total", "Queued writes that were dropped or had an SQL error.",
            m->a->counters[API_COUNT_QUEUED_REQUESTS_FAILED]);
    COUNTER("http_leader_not_found_total", "Requests refused because no leader was known.",
            m->a->counters[API_COUNT_LEADER_NOT_FOUND]);
}

static void metrics_raft(const struct metrics *m)
{
    const struct node_status *s = &m->s;
    uint32_t voters = 0, connected = 0;
    for (uint32_t i = 0; i < s->member_count; i++) {
        voters += s->members[i].voter;
        connected += s->members[i].connected;
    }
    GAUGE("store_open", "1 once the log and the database are open.", s->open);
    GAUGE("store_ready", "1 while /status has no reason in store.not_ready.", s->ready);
    family(m, "raft_role", "gauge", "1 for the role this node has.");
    value_of(m, "raft_role", "role", "follower", s->open && s->role == RAFT_FOLLOWER);
    value_of(m, "raft_role", "role", "candidate",
             s->role == RAFT_CANDIDATE || s->role == RAFT_PRECANDIDATE);
    value_of(m, "raft_role", "role", "leader", s->role == RAFT_LEADER);
    GAUGE("raft_voter", "1 if this node votes.", s->voter);
    GAUGE("raft_leader_known", "1 while this node knows a leader.", s->has_leader);
    GAUGE("cluster_version", "Version of the formats that the cluster writes.",
          s->versions.current);
    GAUGE("cluster_version_available",
          "Highest cluster version that all members are known to support.", s->versions.available);
    GAUGE("raft_term", "Current term.", s->term);
    GAUGE("raft_commit_index", "Highest index known to be committed.", s->commit_index);
    GAUGE("raft_applied_index", "Highest index applied to the database.", s->applied_index);
    GAUGE("raft_last_log_index", "Highest index in this node's log.", s->last_log_index);
    COUNTER("raft_leader_changes_total", "Changes of the known leader, its loss included.",
            m->c.leader_changes);
    family(m, "members", "gauge", "Members of the cluster.");
    value_of(m, "members", "suffrage", "voter", voters);
    value_of(m, "members", "suffrage", "nonvoter", s->member_count - voters);
    GAUGE("members_connected", "Other members this node holds a connection to.", connected);
}

static void metrics_members(const struct metrics *m)
{
    enum { LAG_SECONDS = 4, GAUGE_COUNT };
    static const char *const gauges[GAUGE_COUNT][2] = {
        {"member_behind_entries",
         "Committed entries that a member has lacked for more than a second. Only on the leader."},
        {"member_connected", "1 while there is a connection to a member. Only on the leader."},
        {"member_match_index", "Highest index that a member has stored. Only on the leader."},
        {"member_lag_entries",
         "Committed entries that a member has not stored. Only on the leader."},
        {"member_lag_seconds",
         "Time since a member had all committed entries. Only on the leader."},
    };
    const uint64_t commit = m->s.commit_index;
    uint32_t other_builds = 0;
    for (uint32_t i = 0; i < m->s.member_count; i++)
        other_builds += m->s.members[i].build_differs;
    GAUGE("members_other_build", "Members with another SQLite or other extensions.", other_builds);
    GAUGE("removed", "1 if this node was removed from its cluster.",
          m->s.conflict == NODE_CONFLICT_REMOVED || m->s.shutdown);
    for (int g = 0; m->s.role == RAFT_LEADER && g < GAUGE_COUNT; g++) {
        family(m, gauges[g][0], "gauge", gauges[g][1]);
        for (uint32_t i = 0; i < m->s.member_count; i++) {
            const struct node_member_view *v = &m->s.members[i];
            const uint64_t counts[] = {v->behind, v->connected, v->match_index,
                                       commit > v->match_index ? commit - v->match_index : 0};
            if (v->self)
                continue;
            buf_printf(m->text, "rqlited_%s{", gauges[g][0]);
            label_put(m->text, "id", v->name);
            buf_append_str(m->text, "} ");
            if (g == LAG_SECONDS)
                seconds(m->text, v->lag_ms * ENV_MS_NS);
            else
                buf_append_u64(m->text, counts[g]);
            buf_append_byte(m->text, '\n');
        }
    }
}

static void condition_put(struct buf *text, enum health_kind kind, const char *node, int number)
{
    buf_printf(text, "rqlited_condition{name=\"%s\",severity=\"%s\",", health_rule(kind)->name,
               health_severity(kind));
    label_put(text, "id", node);
    buf_printf(text, "} %d\n", number);
}

static void metrics_health(const struct metrics *m)
{
    struct health_list list = {.count = 0};

    api_health_list(m->a, &m->s, true, &list);
    COUNTER("requests_failed_total",
            "Requests that failed because of the cluster, also with status 200.",
            m->c.failed.count);
    family(m, "condition", "gauge", "1 while this node finds a condition; id: the node at fault.");
    for (enum health_kind kind = 0; kind < HEALTH_KINDS; kind++) {
        bool is_found = false;
        for (uint32_t i = 0; i < list.count; i++) {
            if (list.items[i].kind == kind) {
                condition_put(m->text, kind, list.items[i].node, 1);
                is_found = true;
            }
        }
        if (!is_found)
            condition_put(m->text, kind, "", 0);
    }
}

static void metrics_clocks(const struct metrics *m)
{
    family(m, "clock_difference_seconds", "gauge",
           "How far the clock of a member is ahead of this node's; negative: behind.");
    for (uint32_t i = 0; i < m->s.member_count; i++) {
        const char *name = m->s.members[i].name;
        int64_t ahead_ns = 0;
        if (!m->s.members[i].self &&
            !node_clock_difference(m->a->node, wire_member_id(slice_str(name)), &ahead_ns))
            continue;
        buf_append_str(m->text, "rqlited_clock_difference_seconds{");
        label_put(m->text, "id", name);
        buf_append_str(m->text, ahead_ns < 0 ? "} -" : "} ");
        seconds(m->text, (uint64_t)(ahead_ns < 0 ? -ahead_ns : ahead_ns));
        buf_append_byte(m->text, '\n');
    }
}

static void metrics_disk(const struct metrics *m)
{
    struct api_disk d = {.size_bytes = 0};
    GAUGE("snapshot_index", "Last entry in the stored snapshot; 0: none.", m->s.snapshot_index);
    COUNTER("snapshots_failed_total", "Snapshots that failed.", m->c.snapshots_failed);
    COUNTER("db_repairs_total", "Repairs of single pages or of the whole database.",
            m->c.repaired_pages + m->c.repairs);
    GAUGE("db_damaged", "1 while the database is damaged.", m->s.repair.state != NODE_WHOLE);
    if (m->a->monitor.disk)
        m->a->monitor.disk(m->a->monitor.ctx, &d);
    if (d.size_bytes == 0)
        return;
    GAUGE("disk_size_bytes", "Size of the file system of the data directory.", d.size_bytes);
    GAUGE("disk_free_bytes", "Free space of the file system of the data directory.", d.free_bytes);
    GAUGE("disk_reserve_bytes", "A leader with less free space refuses writes.",
          limit_disk_reserve(d.size_bytes));
    family(m, "disk_used_bytes", "gauge", "Disk space of the files in the data directory.");
    value_of(m, "disk_used_bytes", "kind", "database", d.database_bytes);
    value_of(m, "disk_used_bytes", "kind", "log", d.log_bytes);
    value_of(m, "disk_used_bytes", "kind", "snapshot", d.snapshot_bytes);
    value_of(m, "disk_used_bytes", "kind", "temporary", d.temporary_bytes);
    value_of(m, "disk_used_bytes", "kind", "other", d.other_bytes);
    int64_t age_ns = env_wall_ns(m->a->env) - d.snapshot_wall_ns;
    if (m->s.snapshot_index && d.snapshot_wall_ns)
        duration_put(m, "snapshot_age_seconds", "Time since the snapshot was last written.",
                     age_ns > 0 ? (uint64_t)age_ns : 0);
}

static void metrics_certificates(const struct metrics *m)
{
    static const char name[] = "certificate_expiry_timestamp_seconds";
    uint64_t http_s = 0, node_s = 0;
    if (m->a->monitor.expiry)
        m->a->monitor.expiry(m->a->monitor.ctx, &http_s, &node_s);
    if (http_s || node_s)
        family(m, name, "gauge",
               "Unix time at which a certificate or its chain expires, without the CA.");
    if (http_s)
        value_of(m, name, "use", "http", http_s);
    if (node_s)
        value_of(m, name, "use", "node", node_s);
}

static void metrics_store(const struct metrics *m)
{
    const struct node_status *s = &m->s;
    const struct db_counters *d = &m->c.writers.db;
    uint64_t page = (uint64_t)s->db_settings.page_size;
    GAUGE("log_bytes", "Disk space of the Raft log.", s->log.disk_bytes);
    GAUGE("log_entries", "Entries in the Raft log.",
          s->log.first_index ? s->log.last_index + 1 - s->log.first_index : 0);
    COUNTER("log_syncs_total", "Calls that made log files durable.", s->log.sync_count);
    GAUGE("entry_cache_bytes", "Recent entries in memory.", s->log.cache_bytes);
    GAUGE("db_bytes", "Size of the database as of its last commit.", s->db.page_count * page);
    GAUGE("db_free_bytes", "Size of the free pages of the database.", s->db.freelist_count * page);
    GAUGE("db_retained_bytes", "Older versions of pages that reads and backups need.",
          s->db.retained_bytes);
    COUNTER("db_readers_ended_total",
            "Reads and backups whose older versions of pages could not be kept.",
            m->c.writers.db.readers_ended);
    GAUGE("db_wal_bytes", "Versions of pages that are not in the main file.", s->db.wal_bytes);
    COUNTER("db_batches_total", "Batches of writes that this node executed as the leader.",
            m->c.writers.batches);
    COUNTER("db_batches_redone_total", "Batches that were taken back and executed again.",
            m->c.writers.batches_redone);
    COUNTER("db_statements_prepared_total", "Statements the writer prepared.",
            m->c.writers.statements_prepared);
    COUNTER("db_statements_cached_total", "Statements the writer found prepared.",
            m->c.writers.statements_cached);
    COUNTER("db_short_reads_total", "Reads that needed no job of their own.", m->c.short_reads);
    family(m, "db_statements_total", "counter", "Statements run, by kind of request.");
    value_of(m, "db_statements_total", "kind", "execute", d->executions.statements);
    value_of(m, "db_statements_total", "kind", "request", d->requests.statements);
    value_of(m, "db_statements_total", "kind", "query", m->c.queries.statements);
    family(m, "db_statement_errors_total", "counter",
           "Statements that failed, by kind of request.");
    value_of(m, "db_statement_errors_total", "kind", "execute", d->executions.errors);
    value_of(m, "db_statement_errors_total", "kind", "request", d->requests.errors);
    value_of(m, "db_statement_errors_total", "kind", "query", m->c.queries.errors);
    COUNTER("db_checkpoints_total", "Checkpoints of SQLite's write-ahead log.", d->checkpoints);
}

/* No label names a database: there can be 100,000, and tenants may read this. */
static void metrics_databases(const struct metrics *m)
{
    const struct node_database_counters *d = &m->c.databases;
    GAUGE("databases", "Databases other than default.", d->count);
    GAUGE("databases_open", "Open databases other than default.", d->open);
    COUNTER("databases_opened_total", "Times that a database was opened.", d->opened);
    COUNTER("databases_closed_total", "Times that a database was closed.", d->closed);
    GAUGE("databases_bytes", "Sum of the sizes of the databases other than default.", d->bytes);
    GAUGE("databases_saved_index", "The snapshots of the databases have all entries up to here.",
          d->saved_index);
}

static void metrics_migration(const struct metrics *m)
{
    struct node_migration now = {.phase = "none"};
    const bool runs = m->a->node && node_migration_get(m->a->node, &now);
    const struct wire_migration_rows rows = now.progress.rows;

    family(m, "migration_running", "gauge", "1 if this node runs an online migration.");
    value_of(m, "migration_running", "phase", now.phase, runs);
    GAUGE("migration_done", "Bytes or statements of the migration's phase that are done.",
          now.progress.done);
    GAUGE("migration_planned", "Bytes or statements that the migration's phase has.",
          now.progress.total);
    GAUGE("migration_rounds", "Rounds in which the migration has caught up.", now.rounds);
    GAUGE("migration_rows", "Rows that the migration's rounds have applied.",
          rows.inserted + rows.updated + rows.deleted);
}

static void metrics_node(const struct metrics *m)
{
    const struct node_status *s = &m->s;
    const struct node_counters *c = &m->c;
    GAUGE("pending_requests", "Client requests in progress in this node.", s->pending_writes);
    GAUGE("pending_request_bytes", "Size of the client requests in progress.", s->pending_bytes);
    GAUGE("pending_reads", "Reads waiting for a connection to the database.", s->pending_reads);
    GAUGE("writers_waiting", "Writes and transactions waiting for the leader's writer.",
          c->writers.waiting);
    metrics_transactions(m, &c->transactions);
    family(m, "read_connections", "gauge", "Connections to the database for reads.");
    value_of(m, "read_connections", "state", "busy", s->readers.busy);
    value_of(m, "read_connections", "state", "idle",
             s->readers.open > s->readers.busy ? s->readers.open - s->readers.busy : 0);
    COUNTER("commands_proposed_total", "Requests whose log entry this node proposed.",
            c->commands_proposed);
    COUNTER("command_bytes_proposed_total", "Size of the log entries that this node proposed.",
            c->command_bytes_proposed);
    family(m, "forwarded_total", "counter", "Client requests forwarded to the leader.");
    value_of(m, "forwarded_total", "kind", "execute", c->forwarded.executions);
    value_of(m, "forwarded_total", "kind", "query", c->forwarded.queries);
    value_of(m, "forwarded_total", "kind", "request", c->forwarded.requests);
    family(m, "served_total", "counter", "Requests forwarded to this node by others.");
    value_of(m, "served_total", "kind", "execute", c->served.executions);
    value_of(m, "served_total", "kind", "query", c->served.queries);
    value_of(m, "served_total", "kind", "request", c->served.requests);
    COUNTER("peer_accepted_total", "Connections of other nodes.", c->peers.accepted);
    COUNTER("peer_dialled_total", "Attempts to connect to other nodes.", c->peers.dialled);
    COUNTER("peer_lost_total", "Connections to or from other nodes that ended.", c->peers.lost);
    family(m, "peer_bytes_total", "counter", "Bytes of frames between nodes.");
    value_of(m, "peer_bytes_total", "direction", "in", c->peers.bytes_in);
    value_of(m, "peer_bytes_total", "direction", "out", c->peers.bytes_out);
}

static void metrics_webhook(const struct metrics *m)
{
    struct node_webhook w = {.configured = false};
    if (m->a->node)
        node_webhook(m->a->node, &w);
    if (!w.configured)
        return;
    GAUGE("webhook_backlog_entries",
          "Log entries from the last delivered change of default to its newest one.",
          w.backlog_entries);
    GAUGE("webhook_backlog_databases", "Databases with changes that are not delivered.",
          w.backlog_databases);
    duration_put(m, "webhook_failing_seconds", "Time for which this node has failed to deliver.",
                 w.failing_ns);
}

static void metrics_verification(const struct metrics *m, const struct api_verification *v)
{
    if (m->s.role == RAFT_LEADER) {
        GAUGE("backup_restorable_index",
              "Newest moment of the backup that is not known to be lost. Only on the leader.",
              v->restorable_index);
        GAUGE("backup_restorable_seconds",
              "Unix time of the newest restorable moment. Only on the leader.",
              v->restorable_ms / 1000);
    }
    if (v->interval_ns == 0)
        return;
    family(m, "backup_verifications_total", "counter", "Verifications of the backup by this node.");
    value_of(m, "backup_verifications_total", "result", "intact", v->intact);
    value_of(m, "backup_verifications_total", "result", "damaged", v->damaged);
    value_of(m, "backup_verifications_total", "result", "failed", v->failed);
    GAUGE("backup_verified_seconds",
          "Unix time of the last complete verification; 0: none is known.", v->verified_ms / 1000);
    GAUGE("backup_verified_index", "Newest moment that a verification has found intact.",
          v->verified_index);
    duration_put(m, "backup_verify_interval_seconds", "Configured verify_interval.",
                 v->interval_ns);
    if (m->s.role != RAFT_LEADER)
        return;
    GAUGE("backup_problems", "Missing or damaged objects in the backup. Only on the leader.",
          v->problems);
    GAUGE("backup_lacks_newest", "1: the newest upload cannot be restored. Only on the leader.",
          v->lacks_newest);
}

static void metrics_backups(const struct metrics *m)
{
    struct api_transfers t = {.uploads = 0};
    if (!m->a->facts.transfers)
        return;
    m->a->facts.transfers(m->a->facts.transfers_ctx, &t);
    family(m, "auto_backups_total", "counter", "Automatic backups by this node.");
    value_of(m, "auto_backups_total", "result", "ok", t.uploads);
    value_of(m, "auto_backups_total", "result", "failed", t.uploads_failed);
    GAUGE("auto_backup_last_success_seconds",
          "Unix time of the last successful backup; 0: none since the start.",
          (uint64_t)t.upload_wall_ns / ENV_S_NS);
    if (t.upload_interval_ns != 0 && m->s.role == RAFT_LEADER) {
        duration_put(m, "auto_backup_age_seconds",
                     "Time since the stored backup had all changes. Only on the leader.",
                     t.backup_age_ns);
        duration_put(m, "auto_backup_interval_seconds",
                     "Configured interval of the backups. Only on the leader.",
                     t.upload_interval_ns);
    }
    if (t.upload_interval_ns != 0)
        metrics_verification(m, &t.verification);
    if (!t.archives)
        return;
    GAUGE("archive_index", "Last entry in the log archive.", t.archive_index);
    GAUGE("archive_lag_entries", "Leader: applied entries that are not archived.", t.archive_lag);
    GAUGE("archive_gaps", "Gaps in the log archive of this cluster.", t.archive_gaps);
    GAUGE("archive_last_success_seconds",
          "Unix time at which this node last brought the archive up to date.", t.archive_success_s);
    COUNTER("archive_failures_total", "Failed rounds of the log archive.", t.archive_failures);
}

static void metrics_times(const struct metrics *m, const struct node_times *t)
{
    histogram_put(m, "write_queue_seconds", "Writes: submitted to executed and proposed.",
                  &t->write_queue);
    histogram_put(m, "write_quorum_seconds", "Writes: proposed to committed.", &t->write_quorum);
    histogram_put(m, "write_apply_seconds", "Writes: committed to published.", &t->write_apply);
    histogram_put(m, "log_sync_seconds", "Jobs of the Raft log: append and sync.", &t->log_sync);
    histogram_put(m, "read_wait_seconds", "Reads: submitted to started.", &t->read_wait);
    histogram_put(m, "read_run_seconds", "Reads: started to finished.", &t->read_run);
    histogram_put(m, "forward_seconds", "Forwarded requests: sent to reply received.", &t->forward);
}

void api_metrics(struct api_request *r)
{
    const struct api *a = r->conn->api;
    struct buf text;
    struct metrics *m = mem_zalloc(sizeof(*m));
    if (!m) {
        api_refuse(r, ERR_NOMEM, NULL);
        return;
    }
    buf_init(&text, METRICS_BYTES_MAX);
    m->text = &text;
    m->a = a;
    if (a->node) {
        node_status_get(a->node, &m->s);
        node_counters_get(a->node, &m->c);
    }
    metrics_process(m);
    metrics_usage(m);
    metrics_responses(m);
    metrics_http(m);
    metrics_raft(m);
    metrics_members(m);
    metrics_health(m);
    metrics_clocks(m);
    metrics_disk(m);
    metrics_certificates(m);
    metrics_store(m);
    metrics_databases(m);
    metrics_migration(m);
    metrics_node(m);
    metrics_backups(m);
    metrics_webhook(m);
    if (a->node)
        metrics_times(m, node_times_get(a->node));
    histogram_put(m, "write_total_seconds", "Writes: request to response.", &a->latency.write);
    histogram_put(m, "read_total_seconds", "Reads: request to response.", &a->latency.read);
    mem_free(m);
    api_reply_buf(r, "text/plain; version=0.0.4; charset=utf-8", &text);
    buf_fini(&text);
}
