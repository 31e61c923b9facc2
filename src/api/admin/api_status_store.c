/* api_status_store.c — /status, store (reference/monitoring.md, "Counters of rqlite"): the current
 * state of the node; values that only a lane has are those after its last job. Features of rqlite that
 * this program does not have are omitted. */
#include "api_imitation.h"

#include <rq/node/clock.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- raft ------------------------------------------------------------------------------------ */

static void status_cluster_version(cJSON *store, const struct node_versions *v)
{
    cJSON *version = api_json_tree_object(store, "cluster_version");
    api_json_tree_u64(version, "available", v->available);
    api_json_tree_u64(version, "max", v->supported.max);
    api_json_tree_u64(version, "min", v->supported.min);
    api_json_tree_u64(version, "version", v->current);
}

static void raft_config(cJSON *raft, const struct api *a, const struct node_status *s)
{
    const struct api_facts *f = &a->facts;
    cJSON *config = api_json_tree_object(raft, "config");
    api_json_tree_i64(config, "CommitTimeout", f->commit_timeout_ns);
    api_json_tree_i64(config, "ElectionTimeout", f->election_timeout_ns);
    api_json_tree_i64(config, "HeartbeatTimeout", f->heartbeat_timeout_ns);
    api_json_tree_i64(config, "LeaderLeaseTimeout", f->lease_timeout_ns);
    api_json_tree_text(config, "LocalID", s->name);
    api_json_tree_text(config, "LogLevel", f->log_level);
    api_json_tree_u64(config, "MaxAppendEntries", s->log.append_count_max);
    api_json_tree_bool(config, "NoSnapshotRestoreOnStart", false);
    api_json_tree_bool(config, "ShutdownOnRemove", f->remove_shutdown);
    api_json_tree_i64(config, "SnapshotInterval", f->snapshot_interval_ns);
    api_json_tree_u64(config, "SnapshotThreshold", f->snapshot_threshold);
}

/* Writes the configuration like rqlite: [{Suffrage:Voter ID:1 Address:localhost:4002}]. */
static void raft_configuration(cJSON *raft, const struct node_status *s)
{
    struct buf text;
    buf_init(&text, 64 * 1024);
    buf_append_byte(&text, '[');
    for (uint32_t i = 0; i < s->member_count; i++)
        buf_printf(&text, "%s{Suffrage:%s ID:%s Address:%s}", i > 0 ? " " : "",
                   s->members[i].voter ? "Voter" : "Nonvoter", s->members[i].name,
                   s->members[i].addr);
    buf_append(&text, "]", 2); /* including the NUL */
    if (!text.failed)
        api_json_tree_text(raft, "latest_configuration", (const char *)buf_slice(&text).data);
    buf_fini(&text);
}

static uint32_t other_voters(const struct node_status *s)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->member_count; i++)
        count += s->members[i].voter && !s->members[i].self;
    return count;
}

static void raft_contact(cJSON *raft, int64_t age_ns)
{
    if (age_ns == 0)
        api_json_tree_u64(raft, "last_contact", 0);
    else if (age_ns < 0)
        api_json_tree_text(raft, "last_contact", "never");
    else
        api_json_tree_duration(raft, "last_contact", age_ns);
}

/* There is one snapshot, named like those of rqlite: by term and index. */
static void status_snapshots(cJSON *out, const struct api *a, const struct node_status *s)
{
    char dir[4096 + 16];
    (void)snprintf(dir, sizeof(dir), "%s/snapshot", a->facts.dir);
    api_json_tree_text(out, "dir", dir);
    api_json_tree_u64(out, "dir_size", /* estimate from the current size of the database */
                      s->snapshot_index ? s->db.page_count * (uint64_t)s->db_settings.page_size
                                        : 0);
    cJSON *snapshots = api_json_tree_array(out, "snapshots");
    char id[64];
    if (s->snapshot_index == 0)
        return;
    (void)snprintf(id, sizeof(id), "%llu-%llu", (unsigned long long)s->snapshot_term,
                   (unsigned long long)s->snapshot_index);
    api_json_tree_add(snapshots, NULL, cJSON_CreateString(id));
}

static void status_raft(cJSON *store, const struct api *a, const struct node_status *s)
{
    cJSON *raft = api_json_tree_object(store, "raft");
    api_json_tree_u64(raft, "applied_index", s->applied_index);
    api_imitation_bolt(raft);
    api_json_tree_u64(raft, "commit_index", s->commit_index);
    raft_config(raft, a, s);
    api_json_tree_u64(raft, "fsm_pending",
                      s->commit_index > s->applied_index ? s->commit_index - s->applied_index : 0);
    raft_contact(raft, s->leader_contact_ns);
    api_json_tree_u64(raft, "last_log_index", s->last_log_index);
    api_json_tree_u64(raft, "last_log_term", s->last_log_term);
    api_json_tree_u64(raft, "last_snapshot_index", s->snapshot_index);
    api_json_tree_u64(raft, "last_snapshot_term", s->snapshot_term);
    raft_configuration(raft, s);
    api_json_tree_u64(raft, "latest_configuration_index", s->conf_index);
    api_json_tree_u64(raft, "log_first_index", s->log.first_index);
    api_json_tree_u64(raft, "log_size", s->log.disk_bytes);
    api_json_tree_bytes(raft, "log_size_friendly", s->log.disk_bytes);
    api_json_tree_u64(raft, "log_syncs", s->log.sync_count);
    api_json_tree_u64(raft, "num_peers", other_voters(s));
    /* Version of the protocol between nodes. */
    api_json_tree_u64(raft, "protocol_version", WIRE_PROTOCOL_OFFSET + s->versions.current);
    api_json_tree_u64(raft, "protocol_version_max",
                      WIRE_PROTOCOL_OFFSET + s->versions.supported.max);
    api_json_tree_u64(raft, "protocol_version_min",
                      WIRE_PROTOCOL_OFFSET + s->versions.supported.min);
    api_imitation_snapshot_versions(raft);
    api_json_tree_text(raft, "state", s->shutdown ? "Shutdown" : raft_role_name(s->role));
    api_json_tree_u64(raft, "term", s->term);
    cJSON *transport = api_json_tree_object(raft, "transport");
    api_json_tree_u64(transport, "command_commit_index", s->commit_index);
    api_json_tree_bool(transport, "compress_snap", a->facts.compress_snapshots);
    api_json_tree_u64(transport, "leader_commit_index", s->commit_index);
    api_json_tree_bool(raft, "voter", s->voter);
}

/* ---- SQLite ---------------------------------------------------------------------------------- */

static void sqlite_memory(cJSON *sqlite, const struct node_status *s)
{
    cJSON *memory = api_json_tree_object(sqlite, "mem_stats");
    api_json_tree_i64(memory, "cache_size", s->db_settings.cache_size);
    api_json_tree_u64(memory, "freelist_count", s->db.freelist_count);
    api_json_tree_i64(memory, "hard_heap_limit", s->db_settings.hard_heap_limit);
    api_json_tree_i64(memory, "max_page_count", s->db_settings.max_page_count);
    api_json_tree_u64(memory, "page_count", s->db.page_count);
    api_json_tree_i64(memory, "page_size", s->db_settings.page_size);
    api_json_tree_i64(memory, "soft_heap_limit", s->db_settings.soft_heap_limit);
}

static void pragma_side(cJSON *pragmas, const char *side, const struct db_pragmas *p,
                        const char *foreign_keys)
{
    cJSON *out = api_json_tree_object(pragmas, side);
    api_json_tree_text(out, "busy_timeout", p->busy_timeout);
    api_json_tree_text(out, "foreign_keys", foreign_keys);
    api_json_tree_text(out, "journal_mode", p->journal_mode);
    api_json_tree_text(out, "synchronous", p->synchronous);
    api_json_tree_text(out, "wal_autocheckpoint", p->wal_autocheckpoint);
}

/* Members whose clocks differ from that of this node, by name; absent if there is none. */
static void status_clocks(cJSON *store, const struct api *a, const struct node_status *s)
{
    const int64_t tolerance_ns = NODE_CLOCK_TOLERANCE_MS * (int64_t)ENV_MS_NS;
    cJSON *all = NULL;

    for (uint32_t i = 0; i < s->member_count; i++) {
        const char *name = s->members[i].name;
        int64_t ahead_ns;
        if (!node_clock_difference(a->node, wire_member_id(slice_str(name)), &ahead_ns) ||
            (ahead_ns <= tolerance_ns && ahead_ns >= -tolerance_ns))
            continue;
        if (!all)
            all = api_json_tree_object(store, "clock_differences");
        api_json_tree_duration(all, name, ahead_ns - ahead_ns % (int64_t)ENV_MS_NS);
    }
}

/* Members with another version, by name; absent if there is none. */
static void sqlite_others(cJSON *sqlite, const struct node_status *s)
{
    cJSON *others = NULL;

    for (uint32_t i = 0; i < s->member_count; i++) {
        if (!s->members[i].build_differs)
            continue;
        if (!others)
            others = api_json_tree_object(sqlite, "other_versions");
        api_json_tree_text(others, s->members[i].name, s->members[i].sqlite);
    }
}

static void sqlite_dsn(cJSON *sqlite, const char *key, const struct api_facts *f, const char *mode)
{
    char text[4096 + 64] = ":memory:";
    if (f->db_path)
        (void)snprintf(text, sizeof(text), "file:%s?mode=%s&_fk=%s", f->db_path, mode,
                       f->foreign_keys ? "true" : "false");
    api_json_tree_text(sqlite, key, text);
}

static void status_sqlite(cJSON *store, const struct api *a, const struct node_status *s)
{
    const struct api_facts *f = &a->facts;
    uint64_t bytes = s->db.page_count * (uint64_t)s->db_settings.page_size;
    cJSON *sqlite = api_json_tree_object(store, "sqlite3");
    const char *option;
    cJSON *options = api_json_tree_array(sqlite, "compile_options");
    for (uint32_t i = 0; options && (option = db_library_option(i)) != NULL; i++)
        api_json_tree_add(options, NULL, cJSON_CreateString(option));
    api_imitation_sqlite_pools(sqlite, a, s);
    api_json_tree_u64(sqlite, "db_size", bytes);
    api_json_tree_bytes(sqlite, "db_size_friendly", bytes);
    api_json_tree_texts(sqlite, "extensions", db_extensions(a->env)->names,
                        db_extensions(a->env)->count);
    api_json_tree_wall(sqlite, "last_modified", s->applied_wall_ns);
    sqlite_memory(sqlite, s);
    sqlite_others(sqlite, s);
    api_json_tree_text(sqlite, "path", f->db_path ? f->db_path : ":memory:");
    cJSON *pragmas = api_json_tree_object(sqlite, "pragmas");
    pragma_side(pragmas, "ro", &s->db_settings.ro, s->db_settings.ro.foreign_keys);
    pragma_side(pragmas, "rw", &s->db_settings.rw,
                s->db.settings.foreign_keys == WIRE_SWITCH_ON ? "1" : "0");
    sqlite_dsn(sqlite, "ro_dsn", f, "ro");
    sqlite_dsn(sqlite, "rw_dsn", f, "rw");
    api_json_tree_u64(sqlite, "size", s->db.main_bytes);
    api_json_tree_u64(sqlite, "statements_cached", s->db.statements_cached);
    api_json_tree_u64(sqlite, "statements_prepared", s->db.statements_prepared);
    api_imitation_transaction(sqlite);
    api_json_tree_text(sqlite, "version", f->sqlite_version);
    api_json_tree_u64(sqlite, "wal_size", s->db.wal_bytes);
}

/* ---- other members of store ------------------------------------------------------------------ */

static void status_members(cJSON *store, const struct node_status *s)
{
    cJSON *nodes = api_json_tree_array(store, "nodes");
    for (uint32_t i = 0; nodes && i < s->member_count; i++) {
        cJSON *node = cJSON_CreateObject(); /* fixed order of keys */
        api_json_tree_text(node, "id", s->members[i].name);
        api_json_tree_text(node, "addr", s->members[i].addr);
        api_json_tree_text(node, "suffrage", s->members[i].voter ? "voter" : "nonvoter");
        api_json_tree_add(nodes, NULL, node);
    }
}

/* Exists only on the leader, and only if members are behind. */
static void status_behind(cJSON *store, const struct node_status *s)
{
    cJSON *behind = NULL;
    for (uint32_t i = 0; i < s->member_count; i++) {
        if (!s->members[i].behind_why)
            continue;
        if (!behind)
            behind = api_json_tree_array(store, "behind");
        cJSON *node = cJSON_CreateObject(); /* fixed order of keys */
        api_json_tree_text(node, "id", s->members[i].name);
        api_json_tree_u64(node, "entries", s->members[i].behind);
        api_json_tree_text(node, "reason", s->members[i].behind_why);
        api_json_tree_add(behind, NULL, node);
    }
}

/* Returns the size of the data directory as known to this node: the log, and the databases if they
 * are on disk. */
static uint64_t dir_bytes(const struct api *a, const struct node_status *s)
{
    return s->log.disk_bytes + (s->open ? node_database_disk_bytes(a->node) : 0);
}

struct memory_share {
    const char *name;
    uint64_t bytes;
};

static int share_compare(const void *a, const void *b)
{
    return strcmp(((const struct memory_share *)a)->name, ((const struct memory_share *)b)->name);
}

static void status_memory_plan(cJSON *out, const struct mem_plan *plan)
{
#define SHARE_OF(name) {#name, plan->name},
    struct memory_share shares[] = {MEM_PLAN_SHARES(SHARE_OF)};
#undef SHARE_OF
    const size_t count = sizeof(shares) / sizeof(shares[0]);

    qsort(shares, count, sizeof(shares[0]), share_compare);
    for (size_t i = 0; i < count; i++)
        api_json_tree_u64(out, shares[i].name, shares[i].bytes);
}

static void status_memory(cJSON *store, const struct api *a)
{
    const struct mem_budget *b = node_memory_budget(a->node);

    if (!b)
        return;
    cJSON *memory = api_json_tree_object(store, "memory");
    api_json_tree_u64(memory, "changed_pages", b->changed);
    api_json_tree_u64(memory, "limit", b->plan.limit);
    const struct page_pool_stat stat = page_pool_stat(b->pool);
    cJSON *cache = api_json_tree_object(memory, "page_cache");
    api_json_tree_u64(cache, "bytes", stat.copy_bytes);
    api_json_tree_u64(cache, "bytes_max", stat.copy_bytes_max);
    api_json_tree_u64(cache, "damaged", stat.damaged);
    api_json_tree_u64(cache, "evictions", stat.evictions);
    api_json_tree_u64(cache, "hits", stat.hits);
    api_json_tree_u64(cache, "misses", stat.misses);
    api_json_tree_u64(memory, "pages", b->pages);
    status_memory_plan(api_json_tree_object(memory, "plan"), &b->plan);
    api_json_tree_u64(memory, "work", mem_budget_work(b));
}

static void status_disk(cJSON *store, const struct api *a, const struct node_status *s)
{
    struct api_disk d = {.size_bytes = 0};
    cJSON *disk = api_json_tree_object(store, "disk");
    api_json_tree_u64(disk, "free", s->disk.free_bytes);
    api_json_tree_bool(disk, "low", s->disk.low);
    api_json_tree_u64(disk, "reserve", s->disk.reserve_bytes);
    if (a->monitor.disk)
        a->monitor.disk(a->monitor.ctx, &d);
    if (d.size_bytes == 0)
        return;
    uint64_t known = d.free_bytes + d.database_bytes + d.log_bytes + d.other_bytes +
                     d.snapshot_bytes + d.temporary_bytes;
    cJSON *usage = api_json_tree_object(disk, "usage");
    api_json_tree_u64(usage, "database", d.database_bytes);
    api_json_tree_u64(usage, "free", d.free_bytes);
    api_json_tree_u64(usage, "log", d.log_bytes);
    api_json_tree_u64(usage, "other", d.other_bytes);
    api_json_tree_u64(usage, "outside", d.size_bytes > known ? d.size_bytes - known : 0);
    api_json_tree_u64(usage, "snapshot", d.snapshot_bytes);
    api_json_tree_u64(usage, "temporary", d.temporary_bytes);
}

/* Equal on all nodes, except the interval; that of the leader counts. */
static void status_auto_vacuum(cJSON *store, const struct api *a, const struct node_status *s)
{
    const struct db_maintenance *u = &s->db.maintenance;
    int64_t base = u->vacuum.wall_ns ? u->vacuum.wall_ns : u->first_wall_ns;
    if (a->facts.auto_vacuum_ns <= 0)
        return;
    cJSON *out = api_json_tree_object(store, "auto_vacuum");
    if (u->vacuum.wall_ns)
        api_json_tree_wall(out, "last_vacuum", u->vacuum.wall_ns);
    api_json_tree_wall(out, "next_vacuum_after", base ? base + a->facts.auto_vacuum_ns : 0);
}

/* Adds the keys from a to f; store_second adds the others. This is the order of the output. */
static void store_first(cJSON *store, const struct api *a, const struct node_status *s)
{
    const struct api_facts *f = &a->facts;
    api_json_tree_text(store, "addr", a->raft_addr);
    api_json_tree_duration(store, "apply_timeout", f->apply_timeout_ns);
    status_auto_vacuum(store, a, s);
    status_behind(store, s);
    cJSON *cdc = api_json_tree_object(store, "cdc");
    api_json_tree_bool(cdc, "enabled", f->captures);
    api_json_tree_bool(cdc, "registered", a->cdc != NULL);
    cJSON *checksum = api_json_tree_object(store, "checksum");
    api_json_tree_u64(checksum, "index", s->checksum_index);
    api_json_tree_hex(checksum, "value", s->db.checksum);
    api_json_tree_hex(store, "cluster_id", s->cluster_id);
    status_cluster_version(store, &s->versions);
    api_json_tree_duration(store, "commit_timeout", f->commit_timeout_ns);
    if (s->conflict_text)
        api_json_tree_text(store, "conflict", s->conflict_text);
    if (s->database_access)
        api_json_tree_text(store, "database_access", s->database_access);
    api_json_tree_u64(store, "db_applied_index", s->db.changed_index);
    cJSON *db_conf = api_json_tree_object(store, "db_conf");
    api_json_tree_bool(db_conf, "fk_constraints", f->foreign_keys);
    api_json_tree_bool(db_conf, "memory", !f->on_disk);
    api_json_tree_text(store, "dir", f->dir);
    api_json_tree_u64(store, "dir_size", dir_bytes(a, s));
    api_json_tree_bytes(store, "dir_size_friendly", dir_bytes(a, s));
    status_disk(store, a, s);
    api_json_tree_duration(store, "election_timeout", f->election_timeout_ns);
    api_json_tree_u64(store, "fsm_index", s->applied_index);
    api_json_tree_u64(store, "fsm_term", s->db.applied_term);
    api_json_tree_wall(store, "fsm_update_time", s->applied_wall_ns);
}

static void store_second(cJSON *store, const struct api *a, const struct node_status *s)
{
    const struct api_facts *f = &a->facts;
    api_json_tree_duration(store, "heartbeat_timeout", f->heartbeat_timeout_ns);
    cJSON *leader = api_json_tree_object(store, "leader");
    api_json_tree_text(leader, "addr", s->leader_addr);
    api_json_tree_text(leader, "node_id", s->leader_name);
    api_json_tree_wall(store, "leader_appended_at_time", s->db.entry_wall_ns);
    api_json_tree_duration(store, "leader_lease_timeout", f->lease_timeout_ns);
    status_memory(store, a);
    api_json_tree_bool(store, "no_freelist_sync", f->no_freelist_sync);
    api_json_tree_text(store, "node_id", s->name);
    status_members(store, s);
    if (!s->ready) /* "leader" above may have a value before this node is ready */
        api_json_tree_text(store, "not_ready", s->not_ready.text);
    api_imitation_observer(store, a);
    api_json_tree_bool(store, "open", true);
    api_json_tree_u64(store, "pending_reads", s->pending_reads);
    api_json_tree_u64(store, "pending_writes", s->pending_writes);
    status_raft(store, a, s);
    api_json_tree_bool(store, "ready", s->ready);
    api_json_tree_duration(store, "reap_read_only_timeout", f->reap.read_only_ns);
    api_json_tree_duration(store, "reap_timeout", f->reap.voter_ns);
    api_imitation_marshaler(store);
    api_status_snapshot(store, a, s);
    api_imitation_snapshot_cas(store);
    api_json_tree_duration(store, "snapshot_interval", f->snapshot_interval_ns);
    if (s->snapshot_step)
        api_json_tree_text(store, "snapshot_step", s->snapshot_step);
    status_snapshots(api_json_tree_object(store, "snapshot_store"), a, s);
    api_json_tree_u64(store, "snapshot_threshold", f->snapshot_threshold);
    status_sqlite(store, a, s);
    status_clocks(store, a, s);
    api_json_tree_hex(store, "store_id", s->store_id);
    api_json_tree_u64(store, "strong_read_term", s->strong_read_term);
    api_json_tree_u64(store, "trailing_logs", node_snapshot_trailing(f->snapshot_threshold));
    struct node_counters c;
    node_counters_get(a->node, &c);
    if (s->write_delay)
        api_json_tree_text(store, "write_delay", s->write_delay);
    api_json_tree_u64(store, "writers_waiting", c.writers.waiting);
}

void api_status_store(cJSON *root, const struct api *a, const struct node_status *s)
{
    cJSON *store = api_json_tree_object(root, "store");
    if (!s->open) {
        api_json_tree_bool(store, "open", false);
        return;
    }
    store_first(store, a, s);
    store_second(store, a, s);
}
