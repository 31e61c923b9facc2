/* disk_reserve.c — keeps a reserve of free disk space. The leader refuses writes before its disk is
 * full, so that the log, snapshots and deletions still have space. The same applies to memory if
 * the database is in memory.
 *
 *   write ─► last check older than CHECK_MS ─► READ lane: check ─► result for later writes
 *              └► low: refused, unless the write only deletes
 *
 * An applied entry needs space again when a snapshot stores it; that is pending. The levels, in
 * reserves that are free beyond what is pending (internals/storage.md, "Disk space"):
 *
 *   4    near: every node takes snapshots early, and writes wait for them
 *   3    delivered row changes are deleted (cdc_store.c; it ignores what is pending)
 *   1    low: the leader accepts only deletions
 *   1/4  no large write may leave less, not even a deletion (writer.c)
 *   1/8  a follower does not extend its log
 *
 * While its disk is low, a leader also transfers leadership: another node may have more space. If
 * all disks are low, each node transfers leadership at most once in PAUSE_MS. It waits for
 * the running statements, so that a long DELETE can complete. So that one tenant cannot stop the writes
 * of all others, it does not wait for later statements while writes are being refused. */
#include "write_module_int.h"
#include <rq/cdc/space.h>
#include <rq/db/memory.h>
#include <rq/sql.h>
#include <rq/util/machine.h>

enum { CHECK_MS = 1000, PAUSE_MS = 10000 };

/* A write that began before a reclaim can find no space at any step, and so begin it again. */
static const struct machine_state reclaim_states[] = {
    [RECLAIM_IDLE] = {"idle", TO(RECLAIM_RUNNING)},
    [RECLAIM_RUNNING] = {"running", TO(RECLAIM_ENDED)},
    [RECLAIM_ENDED] = {"ended", TO(RECLAIM_CHECKING) | TO(RECLAIM_RUNNING)},
    [RECLAIM_CHECKING] = {"checking", TO(RECLAIM_IDLE) | TO(RECLAIM_RUNNING)},
};
static const struct machine reclaim_machine = MACHINE("reclaim", reclaim_states);

static void reclaim_set(struct disk_reserve *s, enum reclaim_step to)
{
    machine_check(&reclaim_machine, s->reclaim, to);
    ASSERT(to != RECLAIM_CHECKING || s->in_lane);
    ASSERT(to != RECLAIM_IDLE || !s->in_lane); /* writes continue with a new result */
    s->reclaim = to;
}

/* Only an attempt shows a quota. The failed write does not, because it may have been very large. */
static bool quota_is_reached(const struct disk_reserve *s)
{
    enum { PROBE_BYTES = 1024 * 1024 };
    static const uint8_t zeros[16 * 1024];
    char path[DB_PATH_MAX + 64];
    struct env_file *f;

    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(path, sizeof(path), "%s/rqlite-backup-temp-quota", s->dir);
    int rc = env_file_open(s->env, path, ENV_FILE_CREATE, &f);
    if (rc)
        return rc == ERR_NOSPC;
    for (uint64_t at = 0; rc == 0 && at < PROBE_BYTES; at += sizeof(zeros))
        rc = env_file_write(f, zeros, sizeof(zeros), at);
    env_file_close(f);
    (void)!env_file_remove(s->env, path);
    return rc == ERR_NOSPC;
}

static void check_run(struct env_job *job)
{
    struct disk_reserve *s = LIST_ENTRY(job, struct disk_reserve, job);
    struct disk_check *c = &s->check;

    c->is_known = disk_room_measure(s->env, s->dir, &c->room) == 0;
    c->is_over_quota = c->probes && disk_room_spare(&c->room) > 0 && quota_is_reached(s);
}

/* Returns true if the node has several databases, and has recently refused a write for lack of
 * space. */
static bool tenants_are_refused(const struct node *n)
{
    const uint64_t ns = n->write->space.refused_ns;

    return node_is_shared(n) && ns && env_now_ns(n->env) - ns < PAUSE_MS * ENV_MS_NS;
}

/* Transfers leadership. If this node is still leader of the same term, the last transfer has
 * failed, and is repeated at once. */
static void transfer_leadership(struct node *n)
{
    struct disk_reserve *s = &n->write->space;
    struct raft_in in = {.kind = RAFT_IN_TRANSFER};
    uint64_t now_ns = env_now_ns(n->env), term = n->view.hard.term;

    if (n->view.role != RAFT_LEADER || n->view.transferring)
        return;
    const bool was_elected_again = s->transfer_ns != 0 && s->transfer_term != term;
    if (was_elected_again && now_ns - s->transfer_ns < PAUSE_MS * ENV_MS_NS)
        return;
    /* The transfer waits for the writes that have started up to transfer_due_ns. */
    if (s->transfer_due_ns == 0 || !tenants_are_refused(n))
        s->transfer_due_ns = now_ns;
    EACH_DATABASE (n, d)
        if (d->write->writer.state != WRITER_IDLE &&
            d->write->writer.started_ns <= s->transfer_due_ns)
            return;
    s->transfer_due_ns = 0;
    s->transfer_ns = now_ns;
    s->transfer_term = term;
    (void)raft_driver_step(n, &in); /* refused if there is no other voter */
}

/* Each changed page goes to the journal, and may extend the page file. */
static struct disk_use use_of(const struct database *d)
{
    const struct db_state *db = &d->state;
    const uint64_t changed = db->changed_bytes + d->write->snapshot_bytes;
    const uint64_t all = db->page_count * WIRE_PAGE_BYTES + db->load_bytes_since_snapshot;

    return (struct disk_use){.changed = db->bytes_since_snapshot,
                             .obstacles = d->obstacle.text[0] != '\0',
                             .pending = 2 * (changed < all ? changed : all)};
}

void disk_reserve_count(struct database *d)
{
    struct disk_use *sum = &d->node->write->space.total, *counted = &d->write->counted;
    const struct disk_use now = d->phase == NODE_OPEN ? use_of(d) : (struct disk_use){0};

    sum->changed += now.changed - counted->changed;
    sum->pending += now.pending - counted->pending;
    sum->obstacles += now.obstacles - counted->obstacles;
    *counted = now;
}

/* Returns true if d is in memory, and has its full share of it. Its free pages count as available. */
static bool memory_is_low(const struct database *d)
{
    const struct db_state *db = &d->state;

    ASSERT(db->freelist_count <= db->page_count);
    const uint64_t used = (db->page_count - db->freelist_count) * WIRE_PAGE_BYTES + db->wal_bytes;
    return !d->on_disk && used > db_memory_plan(&d->node->config.db)->database;
}

uint64_t disk_reserve_idle_ms(const struct node *n)
{
    const uint64_t ms = n->config.limits.database_idle_ms;

    return ms > CHECK_MS && n->write->space.low ? CHECK_MS : ms;
}

uint64_t disk_reserve_pending(const struct node *n)
{
    return n->write->space.total.pending;
}

/* The last check may not include the newest entries in log and WAL, so they count twice. */
bool disk_reserve_is_near(const struct node *n)
{
    const struct disk_reserve *s = &n->write->space;

    return s->reserve_bytes &&
           (s->repeats || s->free_bytes < 4 * s->reserve_bytes + 2 * disk_reserve_pending(n));
}

/* The leader keeps the entries that a slow member lacks. They would fill the leader's disk, and
 * later the member's disk all at once. So if space is short, writes wait while the slowest member
 * lacks more than an eighth of the reserve, unless it has made no progress for PROGRESS_MS. */
bool disk_reserve_awaits_member(struct node *n)
{
    enum { PROGRESS_MS = 3000 };
    struct disk_reserve *s = &n->write->space;
    uint64_t bytes = 0;

    s->member.is_active = false;
    if (!disk_reserve_is_near(n) ||
        s->free_bytes > 2 * (s->reserve_bytes + n->config.replication.window_bytes))
        return false;
    raft_driver_view_refresh(n);
    uint64_t index = log_writer_replicated_index(n), now_ns = env_now_ns(n->env);
    if (index != s->member.index)
        s->member.ns = 0;
    s->member.index = index;
    if (s->member.ns && now_ns - s->member.ns >= PROGRESS_MS * ENV_MS_NS)
        return false;
    while (index < n->view.last_index && bytes <= s->reserve_bytes / 8) {
        uint32_t size;
        index++;
        if (!log_cache_size(n, index, &size))
            break;
        bytes += size;
    }
    s->member.is_active = bytes > s->reserve_bytes / 8;
    if (s->member.is_active && s->member.ns == 0)
        s->member.ns = now_ns;
    return s->member.is_active;
}

/* A DELETE does not shrink the file, so its free pages count for most of the reserve. After the
 * disk was low, slightly more must be free. */
static bool disk_is_low(const struct node *n, uint64_t free_pages)
{
    const struct disk_reserve *s = &n->write->space;
    uint64_t unused = free_pages * WIRE_PAGE_BYTES;
    const uint64_t unused_max = s->reserve_bytes / 4 * 3;
    uint64_t needed = s->reserve_bytes + disk_reserve_pending(n);

    if (unused > unused_max)
        unused = unused_max;
    if (s->low)
        needed += s->reserve_bytes / 8;
    return s->free_bytes + unused < needed;
}

static void check_done(struct env_job *job)
{
    struct disk_reserve *s = LIST_ENTRY(job, struct disk_reserve, job);
    struct node *n = s->node;
    struct database *sole = node_sole_database(n);

    s->in_lane = false;
    s->free_bytes = s->check.room.free_bytes;
    s->reserve_bytes = s->check.room.reserve_bytes;
    if (s->check.probes)
        s->over_quota = s->check.is_over_quota;
    if (s->reclaim == RECLAIM_CHECKING)
        reclaim_set(s, RECLAIM_IDLE);
    /* If the free space is unknown, a full disk is reported by the write itself. */
    if (s->reclaim == RECLAIM_IDLE)
        s->low = s->check.is_known && disk_is_low(n, sole ? sole->state.freelist_count : 0);
    if (s->over_quota && s->for_write)
        s->refused_ns = env_now_ns(n->env);
    /* Another leader helps only if writes need the space, and no reclaim may still free it. */
    if ((s->low || s->over_quota) && s->for_write && s->reclaim == RECLAIM_IDLE)
        transfer_leadership(n);
    if (s->reclaim == RECLAIM_IDLE) /* otherwise the check after the reclaim decides */
        s->for_write = false;
    n->events->space_checked(n);
    n->events->job_ended(n);
}

static bool is_old(const struct node *n, uint64_t ns)
{
    return ns == 0 || env_now_ns(n->env) - ns >= CHECK_MS * ENV_MS_NS;
}

static void check_start(struct node *n)
{
    struct disk_reserve *s = &n->write->space;

    s->checked_ns = env_now_ns(n->env);
    s->checked_bytes = n->write->space.total.changed;
    s->in_lane = true;
    if (s->reclaim == RECLAIM_ENDED)
        reclaim_set(s, RECLAIM_CHECKING);
    /* The probe must not take the space that a reclaim needs. */
    s->check.probes = (s->needs_probe || s->over_quota) && s->reclaim != RECLAIM_RUNNING;
    if (s->check.probes)
        s->needs_probe = false;
    env_job_submit(n->env, ENV_LANE_READ, &s->job);
}

uint64_t disk_reserve_spare(struct node *n)
{
    const struct disk_reserve *s = &n->write->space;

    ASSERT(n->phase == NODE_OPEN);
    if (!s->in_lane && is_old(n, s->checked_ns))
        check_start(n);
    if (s->in_lane || !s->check.is_known)
        return 0;
    /* At least 1, because 0 means that the space is unknown. */
    const struct disk_room room = {.free_bytes = s->free_bytes, .reserve_bytes = s->reserve_bytes};
    return max_u64(disk_room_spare(&room), 1);
}

/* Captured rows fill the log and cdc/ even if few pages change. Returns true if a check is due. */
static bool captured_rows_count(struct node *n)
{
    struct disk_reserve *s = &n->write->space;

    if (!n->databases.cdc.config)
        return false;
    uint64_t bytes = 2 * cdc_space_take_appended(&n->databases.cdc);
    s->free_bytes -= bytes < s->free_bytes ? bytes : s->free_bytes;
    bool near = disk_reserve_is_near(n);
    cdc_space_set_reserve(n->default_db->capture.cdc, near ? s->reserve_bytes : 0);
    return near && bytes > 0;
}

void disk_reserve_check(struct node *n)
{
    struct disk_reserve *s = &n->write->space;
    uint64_t bytes = n->write->space.total.changed;
    bool lacks =
        log_writer_is_full(n) || s->over_quota || s->total.obstacles || disk_reserve_is_near(n);

    /* The leader has checked the space for its entries before it made them. */
    log_writer_keep_free(
        n, n->view.role == RAFT_LEADER ? 0 : disk_reserve_pending(n) + s->reserve_bytes / 8);
    if (bytes < s->checked_bytes)
        s->checked_bytes = 0;
    if (n->phase != NODE_OPEN || s->in_lane)
        return;
    const bool captured_rows_need_check = captured_rows_count(n);
    const bool much_has_changed = bytes - s->checked_bytes > s->reserve_bytes / 32;
    if (captured_rows_need_check || much_has_changed || s->reclaim == RECLAIM_ENDED ||
        (lacks && is_old(n, s->checked_ns)))
        check_start(n);
}

/* Returns true if each statement deletes, drops, only reads, or controls a transaction. */
static bool adds_nothing(struct slice sql)
{
    struct slice statement;
    struct sql_tokens tokens;

    while (sql_split_next(&sql, &statement)) {
        sql_tokens_init(&tokens, statement);
        const struct sql_token first = sql_tokens_next(&tokens);
        if (!sql_token_is(first, "DELETE") && !sql_token_is(first, "DROP") &&
            sql_effect_of(statement) != SQL_EFFECT_READS &&
            sql_control_parse(statement).kind == SQL_CONTROL_NONE)
            return false;
    }
    return true;
}

/* *bytes: the SQL that was read so far. */
static bool statements_add_nothing(struct wire_cmd c, size_t *bytes)
{
    enum { SQL_BYTES_MAX = 1024 * 1024 }; /* it is read on the LOOP */
    struct slice sql;
    uint32_t params;

    while (wire_cmd_next(&c, &sql, &params) == 0) {
        *bytes += sql.len;
        if (*bytes > SQL_BYTES_MAX || !adds_nothing(sql))
            return false;
    }
    return true;
}

/* A suspended transaction occupies no space, so each replay of its record is a new write. */
static bool record_adds_nothing(struct slice record, size_t *bytes)
{
    struct wire_session first;
    struct wire_receipt receipt;
    struct slice payload;
    struct wire_cmd c;

    if (record.len > 0 && wire_record_open(&record, &first))
        return false;
    while (record.len > 0) {
        if (wire_record_next(&record, &payload, &receipt) || wire_cmd_open(payload, false, &c))
            return false;
        if (!receipt.on_snapshot && !statements_add_nothing(c, bytes))
            return false;
    }
    return true;
}

/* Returns true if the command is accepted although space is low, because it adds no data. Loads and
 * the automatic VACUUM are accepted too: they check the disk space themselves. */
static bool is_allowed(const struct log_entry *e)
{
    struct wire_cmd c;
    struct wire_catalog_change change;
    size_t bytes = 0;

    if (wire_cmd_open(slice_of(e->payload, e->len), false, &c) != 0 || wire_cmd_loads(&c) ||
        c.kind == WIRE_CMD_QUERY || (c.flags & WIRE_CMD_MAINTENANCE))
        return true;
    if (c.kind == WIRE_CMD_CATALOG)
        return wire_catalog_change_get(c.body, &change) != 0 ||
               change.operation != WIRE_CATALOG_CREATE;
    return statements_add_nothing(c, &bytes) && record_adds_nothing(c.record, &bytes);
}

/* Returns the size of the largest file that can replace d in memory: as much as writes can reach
 * (db_memory.c), so that each backup can be loaded. The chunks wait on disk, and the old content is
 * freed first. */
static uint64_t load_bytes_max(const struct database *d)
{
    const struct mem_plan *plan = db_memory_plan(&d->node->config.db);

    return min_u64(plan->database_write, plan->budget);
}

/* Returns true if this entry of a load shows that the file is too large for a database in
 * memory. */
static bool load_exceeds_memory(const struct database *d, const struct log_entry *e)
{
    struct wire_cmd c;

    if (d->on_disk)
        return false;
    if (wire_cmd_open(slice_of(e->payload, e->len), false, &c) != 0 || !wire_cmd_loads(&c))
        return false;
    return wire_load_file_bytes(&c.load) > load_bytes_max(d);
}

/* Returns true if the disk is low, but the free pages of the request's database make up for it.
 * With several databases, space.low ignores free pages, because only their own database can use
 * them. */
static bool has_own_room(const struct node *n, const struct request_pending *req)
{
    if (!n->write->space.low || !node_is_shared(n) || request_command(req) == WIRE_CMD_CATALOG)
        return false;
    const uint64_t free_pages = req->database->state.freelist_count;
    return free_pages > 0 && !disk_is_low(n, free_pages);
}

const char *disk_reserve_refusal(struct node *n, const struct request_pending *req)
{
    const struct log_entry *e = req->payload;
    struct disk_reserve *s = &n->write->space;

    if (is_old(n, s->write_ns)) {
        s->write_ns = env_now_ns(n->env);
        s->for_write = !has_own_room(n, req);
        /* Only the start of a batch shortens the leader's WAL, and refused writes start none. */
        if (memory_is_low(req->database))
            req->database->write->writer.needs_entry = true;
        if (!s->in_lane)
            check_start(n);
    }
    if (req->args.f.kind == WIRE_LOAD && load_exceeds_memory(req->database, e))
        return "not enough memory for the loaded database: nothing was changed; -on-disk needs "
               "less";
    /* A new database is on disk. */
    const bool lacks_memory =
        request_command(req) != WIRE_CMD_CATALOG && memory_is_low(req->database);
    /* While space is reclaimed, a write is queued, and the writer asks again before it executes the
     * write. A change of the catalog does not pass through a writer. */
    const bool decides_now = s->reclaim == RECLAIM_IDLE || request_command(req) == WIRE_CMD_CATALOG;
    const bool lacks_disk = s->low && decides_now && !has_own_room(n, req);
    if (!lacks_disk && !lacks_memory)
        return NULL;
    const bool may_grow = req->args.f.kind == WIRE_PAGES ? request_pages_grow(req) : !is_allowed(e);
    if (!may_grow)
        return NULL;
    if (!tenants_are_refused(n))
        s->transfer_due_ns = 0;
    s->refused_ns = env_now_ns(n->env);
    if (!lacks_memory && n->databases.cdc.config && n->databases.cdc.config->post)
        return "no space left for writes: the free disk space of the leader is below the reserve; "
               "DELETE and DROP are accepted (up to 1 MB of SQL). Undelivered row changes stay in "
               "cdc/ up to max_queue_bytes";
    if (lacks_memory)
        return "no memory left for writes: the database has its full share of it; DELETE and DROP "
               "are accepted (up to 1 MB of SQL), and -on-disk needs less";
    return "no space left for writes: the free disk space of the leader is below the reserve; "
           "DELETE and DROP are accepted (up to 1 MB of SQL)";
}

void disk_reserve_init(struct node *n)
{
    n->write->space.node = n;
    n->write->space.env = n->env;
    n->write->space.dir = n->dir;
    n->write->space.job.run = check_run;
    n->write->space.job.done = check_done;
}

struct disk_space disk_reserve_space(const struct node *n)
{
    const struct disk_reserve *s = &n->write->space;

    return (struct disk_space){.free_bytes = s->free_bytes,
                               .reserve_bytes = s->reserve_bytes,
                               .changed_bytes = s->total.changed,
                               .is_low = s->low,
                               .is_over_quota = s->over_quota,
                               .blocks_entries = s->total.obstacles > 0};
}

bool disk_reserve_is_short(const struct node *n)
{
    return n->write->space.low || n->write->space.over_quota;
}

bool disk_reserve_is_checking(const struct node *n)
{
    return n->write->space.in_lane;
}

bool disk_reserve_has_member_wait(const struct node *n)
{
    return n->write->space.member.is_active;
}

void disk_reserve_note_snapshot(struct database *d, uint64_t bytes)
{
    d->write->snapshot_bytes = bytes;
}

enum reclaim_step disk_reserve_reclaim_step(const struct node *n)
{
    return n->write->space.reclaim;
}

void disk_reserve_reclaim_begin(struct node *n)
{
    if (n->write->space.reclaim == RECLAIM_IDLE)
        reclaim_set(&n->write->space, RECLAIM_RUNNING);
}

void disk_reserve_on_no_space(struct node *n, bool is_refused)
{
    struct disk_reserve *s = &n->write->space;

    if (s->reclaim != RECLAIM_RUNNING)
        reclaim_set(s, RECLAIM_RUNNING);
    if (is_refused)
        s->needs_probe = s->for_write = true;
}

void disk_reserve_reclaim_end(struct node *n)
{
    reclaim_set(&n->write->space, RECLAIM_ENDED);
}
