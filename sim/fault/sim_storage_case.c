/* sim_storage_case.c — storage cases. Some seeds play one of them after the random faults: a
 * situation that random faults rarely cause. Only broken links, full disks and operator requests
 * are used.
 *
 *   LATE      a node is partitioned until its missing entries are compacted on the leader. It is
 *             connected again, and during the snapshot transfer it loses the link to the leader,
 *             which transfers its leadership. The next leader may still have the entries. Then the
 *             snapshot arrives, older than the node's state.
 *   TRICKLE   as above; then each connection that transfers the snapshot breaks after two chunks.
 *             The transfer must complete, with only the pages that differ (L3). During a
 *             second transfer, its sender or its receiver crashes; then the receiver crashes
 *             before it has deleted its old log.
 *   FULL      the disk of the leader is full. It must serve reads, refuse writes with 503, and let
 *             another node become leader and accept writes. Then the disk has space again (N5).
 *   FORCED    sim_peers_recovery.c
 *
 * Clients continue to send requests, except in TRICKLE, where only the storage case writes. All
 * oracles check the result. */
#include "sim_int.h"
#include <fnmatch.h>
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    BEHIND_WRITES = 6,
    TRICKLE_CHUNKS = 2,
    TRICKLE_BREAKS = 40,
    TRICKLE_LIMIT_S = 240,
    FULL_WRITES = 120, /* number of writes of FULL_BYTES each: more than any log can store */
    FULL_BYTES = 16 * 1024,
    FULL_READS = 5,
    FULL_TAKES_OVER_S = 30
};

struct sim_storage_case {
    struct sim_server *leader, *victim;
    uint64_t target;                /* an index that the victim must reach */
    uint64_t installs, chunk_count; /* counters of the victim at the last check */
    uint64_t incarnation[2];        /* incarnations of leader and victim at the start */
    uint64_t catalogs_stored;       /* count of that probe before the install */
    uint32_t breaks, breaks_most;
    struct sim_server *asked;
    struct node_status status; /* status of `asked` */
};

/* ---- state of the nodes ---------------------------------------------------------------------- */

static bool all_running(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (!s->servers[i].clustered || s->servers[i].stopping || s->servers[i].moving)
            return false;
    return sim_leader(s) != NULL;
}

static bool same_processes(const struct sim_storage_case *x)
{
    return x->leader->node && x->victim->node && x->leader->open && x->victim->open &&
           host_incarnation(x->leader->host) == x->incarnation[0] &&
           host_incarnation(x->victim->host) == x->incarnation[1];
}

static uint64_t last_index(const struct sim_server *v)
{
    struct raft_view view;

    raft_view_get(node_raft(v->node), &view);
    return view.last_index;
}

static void status_run(struct env *e, void *ctx)
{
    struct sim_storage_case *x = ctx;

    (void)e;
    node_status_get(x->asked->node, &x->status);
}

/* The status as the API returns it. */
static const struct node_status *status_of(struct sim *s, struct sim_server *v)
{
    struct sim_storage_case *x = s->storage_case;

    memset(&x->status, 0, sizeof(x->status));
    x->asked = v;
    if (v->node && v->open)
        (void)host_call(v->host, status_run, x);
    return &x->status;
}

/* Waits until all nodes are running. Returns false if one is damaged beyond repair: then no other
 * node may be partitioned. */
static bool nodes_ready(struct sim *s, uint32_t least)
{
    if (s->plan.voter_count < least)
        return false;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].stays_down || sim_excused(&s->servers[i]))
            return false;
    return sim_go(s, 30 * ENV_S_NS, all_running);
}

/* ---- a node misses entries ------------------------------------------------------------------- */

static bool ask(struct sim *s, struct sim_server *v, const char *target, const char *body)
{
    int status = 0;

    if (!v || !v->node || !v->open)
        return false;
    char *answer = sim_single_request(s, v, "POST", target, body, 5 * ENV_S_NS, &status);
    free(answer);
    return status == 200;
}

static void write_some(struct sim *s, struct sim_server *v, int count)
{
    static const char body[] = "[\"UPDATE kv SET v=v WHERE k=-1\"]";

    for (int i = 0; i < count && !s->result->violated; i++)
        (void)ask(s, v, "/db/execute?timeout=3s", body);
}

static void isolate(struct sim *s, const struct sim_server *v)
{
    struct host *hosts[SIM_NODES_MAX];

    s->disturbed = true;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        hosts[i] = s->servers[i].host;
    world_partition_isolate(s->world, hosts, s->plan.node_count, v->at);
}

static bool log_is_compacted(const struct sim_storage_case *x)
{
    struct raft_view view;

    raft_view_get(node_raft(x->leader->node), &view);
    return view.role == RAFT_LEADER && view.snapshot_index > last_index(x->victim);
}

/* Partitions the victim until the log of the leader starts after the end of the victim's log. Then
 * all links are restored. */
static bool make_outdated(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    bool compacted = false;

    x->leader = sim_leader(s);
    x->victim = &s->servers[(x->leader->at + 1 + s->plan.seed % (s->plan.voter_count - 1)) %
                            s->plan.voter_count];
    if (x->leader->plan->replica || x->victim == x->leader)
        return false;
    x->incarnation[0] = host_incarnation(x->leader->host);
    x->incarnation[1] = host_incarnation(x->victim->host);
    isolate(s, x->victim);
    for (int tries = 0; tries < 5 && !compacted && !s->result->violated; tries++) {
        if (s->plan.storage_case == SIM_STORAGE_CASE_TRICKLE) /* pages that no client reads */
            (void)ask(s, x->leader, "/db/execute?timeout=3s",
                      "[\"REPLACE INTO child VALUES(2,NULL,randomblob(16000))\"]");
        write_some(s, x->leader, BEHIND_WRITES);
        (void)ask(s, x->leader, "/snapshot?trailing_logs=1", "");
        (void)sim_go(s, 300 * ENV_MS_NS, NULL);
        if (!same_processes(x))
            break;
        compacted = log_is_compacted(x);
    }
    struct node_counters c;
    if (compacted) {
        node_counters_get(x->victim->node, &c);
        x->installs = c.installs;
        x->chunk_count = c.snapshot_receive.chunks;
        x->target = last_index(x->leader);
    }
    world_trace(s->world, "scene %s: %s is %sbehind %s",
                sim_storage_case_name(s->plan.storage_case), x->victim->name,
                compacted ? "" : "not ", x->leader->name);
    for (uint32_t i = 0; i < s->plan.node_count; i++) /* else messages that were sent before would
                                                       * still arrive */
        if (&s->servers[i] != x->victim)
            world_reset_all(s->world, s->servers[i].host, x->victim->host);
    world_links_heal(s->world);
    return compacted;
}

/* ---- LATE ------------------------------------------------------------------------------------ */

static bool chunks_arrive(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    struct node_counters c;

    if (!same_processes(x))
        return true;
    node_counters_get(x->victim->node, &c);
    return c.installs > x->installs || c.snapshot_receive.chunks > x->chunk_count;
}

static bool has_new_leader(struct sim *s)
{
    struct sim_server *v = sim_leader(s);

    return v && v != s->storage_case->leader;
}

static bool has_passed_target(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;

    return !same_processes(x) || sim_applied_index(x->victim) > x->target;
}

/* The sender continues to update its stored snapshot. The stored snapshot must be older than the
 * state of the victim when the links are restored. */
static bool snapshot_is_late(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    bool late = false;

    for (int tries = 0; tries < 5 && !late && same_processes(x); tries++) {
        x->target = status_of(s, x->leader)->snapshot_index;
        (void)sim_go(s, 2 * ENV_S_NS, has_passed_target);
        late = same_processes(x) && status_of(s, x->victim)->transfers.receiving &&
               sim_applied_index(x->victim) > status_of(s, x->leader)->snapshot_index;
    }
    return late;
}

static void storage_case_late(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    uint64_t timeout_ns = s->plan.heartbeat_timeout_ms * ENV_MS_NS;

    if (!make_outdated(s) || !sim_go(s, 20 * ENV_S_NS, chunks_arrive) || !same_processes(x) ||
        !status_of(s, x->victim)->transfers.receiving)
        return;
    world_link_set(s->world, x->leader->host, x->victim->host, false);
    world_link_set(s->world, x->victim->host, x->leader->host, false);
    sim_server_transfer(x->leader);
    if (sim_go(s, 10 * timeout_ns + 5 * ENV_S_NS, has_new_leader)) {
        write_some(s, sim_leader(s), BEHIND_WRITES);
        s->result->storage_cases[SIM_STORAGE_CASE_LATE] += snapshot_is_late(s);
    }
    world_links_heal(s->world);
    (void)sim_go(s, 5 * ENV_S_NS, NULL);
}

/* ---- TRICKLE --------------------------------------------------------------------------------- */

static void pages_count(void *ctx, const char *path, uint64_t size)
{
    const char *dot = strrchr(path, '.');

    if (dot &&
        (strcmp(dot, ".main") == 0 || strcmp(dot, ".keys") == 0 || strcmp(dot, ".sqlite") == 0))
        *(uint32_t *)ctx += (uint32_t)(size / SIM_PAGE_BYTES);
}

/* Breaks the connection after some chunks. Each connection transfers at least these, so the
 * transfer ends in limited time. */
static bool break_after_chunks(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    struct node_counters c;

    if (!same_processes(x) || sim_applied_index(x->victim) >= x->target)
        return true;
    node_counters_get(x->victim->node, &c);
    if (c.snapshot_receive.chunks < x->chunk_count + TRICKLE_CHUNKS)
        return false;
    x->chunk_count = c.snapshot_receive.chunks;
    x->breaks++;
    world_reset_all(s->world, x->leader->host, x->victim->host);
    return x->breaks > x->breaks_most;
}

struct page_file {
    struct sim_disk *disk;
    const char *pattern;
    char path[128];
};

static void page_file_seen(void *ctx, const char *path, uint64_t size)
{
    struct page_file *f = ctx;

    (void)size;
    if (fnmatch(f->pattern, path, 0) == 0)
        (void)snprintf(f->path, sizeof(f->path), "%s", path);
}

static struct page_file page_file_find(const struct sim_server *v, const char *pattern)
{
    struct page_file f = {.disk = host_disk(v->host), .pattern = pattern};

    if (strcmp(pattern, "data/snapshot/0*.main") == 0 && v->plan->on_disk)
        (void)snprintf(f.path, sizeof(f.path), "data/db.sqlite");
    sim_disk_list(f.disk, false, page_file_seen, &f);
    return f;
}

static bool page_file_read(const struct page_file *f, uint64_t at, uint8_t *page)
{
    size_t got = 0;

    return f->path[0] &&
           sim_disk_cache_read(f->disk, f->path, page, SIM_PAGE_BYTES, at, &got) == 0 &&
           got == SIM_PAGE_BYTES;
}

struct directory {
    char path[64];
    uint64_t bytes;
};

static void directory_add(void *ctx, const char *path, uint64_t size)
{
    struct directory *dir = ctx;

    dir->bytes += strncmp(path, dir->path, strlen(dir->path)) == 0 ? size : 0;
}

/* Compares the two disks. Returns the bytes of the chunks that the victim needs, at most. */
static uint64_t transfer_bytes_max(const struct sim_storage_case *x)
{
    enum { METADATA_BYTES = 3000, HEAD_BYTES = 32 };
    static const char *const patterns[] = {"data/snapshot/0*.main", "data/snapshot/0*.keys",
                                           "data/snapshot/0*.load"};
    uint8_t theirs[SIM_PAGE_BYTES], ours[SIM_PAGE_BYTES];
    uint64_t bytes = METADATA_BYTES;

    for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++) {
        struct page_file from = page_file_find(x->leader, patterns[i]),
                         to = page_file_find(x->victim, patterns[i]);
        for (uint64_t at = 0; page_file_read(&from, at, theirs); at += SIM_PAGE_BYTES) {
            bool equal = page_file_read(&to, at, ours) && memcmp(ours, theirs, sizeof(ours)) == 0;
            bytes += equal ? HEAD_BYTES : HEAD_BYTES + SIM_PAGE_BYTES;
        }
    }
    /* Of the further databases, all files of those that the victim has not stored. */
    const struct catalog *all = node_catalog(x->leader->node);
    for (uint32_t i = 1; i < all->count; i++) {
        const struct wire_database *d = &all->by_id[i]->database;
        const struct catalog_record *own = catalog_find_id(node_catalog(x->victim->node), d->id);
        struct directory dir = {.bytes = METADATA_BYTES};
        catalog_database_dir("data", d->id, dir.path, sizeof(dir.path));
        sim_disk_list(host_disk(x->leader->host), false, directory_add, &dir);
        bytes += own && own->database.local.stored_index >= d->last_index ? 0 : dir.bytes;
    }
    return bytes;
}

/* Grows with each event after which the bound of transfer_bytes_max does not hold. */
static uint64_t disturbances(const struct sim_storage_case *x)
{
    struct node_counters from, to;
    struct raft_view view;

    node_counters_get(x->leader->node, &from);
    node_counters_get(x->victim->node, &to);
    raft_view_get(node_raft(x->leader->node), &view);
    return view.hard.term + from.snapshots + to.snapshots + to.snapshot_receive.failed;
}

/* A page that the sender cannot read for the comparison is sent too. */
static uint64_t unreadable_bytes(const struct sim_storage_case *x)
{
    struct sim_disk_stat stat;

    sim_disk_stat(host_disk(x->leader->host), &stat);
    return stat.count[SIM_DISK_EIO_READ] * SIM_PAGE_BYTES;
}

static void storage_case_trickle(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    uint32_t pages = 0;
    struct node_counters before, after;

    for (uint32_t i = 0; i < s->plan.node_count; i++) /* so that the victim has most pages */
        (void)ask(s, &s->servers[i], "/snapshot?trailing_logs=3", "");
    if (!nodes_ready(s, 3) || !make_outdated(s))
        return;
    const uint64_t bytes_max = transfer_bytes_max(x), disturbed = disturbances(x);
    const uint64_t unreadable = unreadable_bytes(x);
    const bool comparable = status_of(s, x->victim)->snapshot_index > 0 &&
                            !page_file_find(x->victim, "data/snapshot/incoming.*").path[0];
    node_counters_get(x->victim->node, &before);
    sim_disk_list(host_disk(x->leader->host), false, pages_count, &pages);
    x->breaks = 0;
    x->breaks_most = TRICKLE_BREAKS + 2 * pages;
    bool ended = sim_go(s, TRICKLE_LIMIT_S * ENV_S_NS, break_after_chunks);
    if (s->result->violated || !same_processes(x))
        return;
    sim_evaluated(s, SIM_L3);
    s->result->storage_cases[SIM_STORAGE_CASE_TRICKLE] += x->breaks > 0;
    if (!ended || sim_applied_index(x->victim) < x->target)
        sim_violate(s, SIM_L3,
                    "%s did not receive a snapshot of %u pages, although at least %d chunks "
                    "arrived on each "
                    "of %u connections",
                    x->victim->name, pages, TRICKLE_CHUNKS, x->breaks);
    node_counters_get(x->victim->node, &after);
    const uint64_t bytes =
        after.snapshot_receive.stored_bytes - before.snapshot_receive.stored_bytes;
    if (!s->result->violated && comparable && !sim_may_have_damage(x->victim) &&
        disturbances(x) == disturbed && bytes > bytes_max + unreadable_bytes(x) - unreadable)
        sim_violate(s, SIM_L3,
                    "%s received %llu bytes, but the pages that it lacked need only %llu",
                    x->victim->name, (unsigned long long)bytes, (unsigned long long)bytes_max);
}

static bool has_incoming_page(struct sim *s)
{
    const struct sim_storage_case *x = s->storage_case;
    uint64_t size = 0;

    return !same_processes(x) || sim_applied_index(x->victim) >= x->target ||
           (sim_disk_cache_size(host_disk(x->victim->host), "data/snapshot/incoming.main", &size) ==
                0 &&
            size > 0);
}

/* A catch-up stores its catalog and then deletes the log. Returns true between the two. */
static bool log_is_obsolete(struct sim *s)
{
    struct sim_storage_case *x = s->storage_case;
    const uint64_t stored = s->result->probes[SIM_PROBE_CATALOG_STORED];

    if (!x->victim->node || !x->victim->open ||
        node_catalog(x->victim->node)->index <= last_index(x->victim))
        x->catalogs_stored = stored;
    return stored > x->catalogs_stored && !host_has_preempted_job(x->victim->host);
}

/* The final checks require that the victim catches up. */
static void transfer_interrupt(struct sim *s)
{
    const struct sim_storage_case *x = s->storage_case;

    if (s->result->violated || !nodes_ready(s, 3) || !make_outdated(s) ||
        !sim_go(s, 20 * ENV_S_NS, has_incoming_page) || !same_processes(x))
        return;
    host_crash((s->plan.seed % 4 == 0 ? x->leader : x->victim)->host,
               s->plan.seed % 3 == 0 ? HOST_CRASH_POWER : HOST_CRASH_PROCESS);
    if (sim_go(s, 5 * ENV_S_NS, log_is_obsolete)) {
        host_crash(x->victim->host, HOST_CRASH_PROCESS);
        (void)sim_go(s, 5 * ENV_S_NS, NULL);
    }
    (void)nodes_ready(s, 3);
}

/* ---- FULL ------------------------------------------------------------------------------------ */

static bool leads(const struct sim_server *v)
{
    struct raft_view view;

    if (!v->node || !v->open)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return view.role == RAFT_LEADER;
}

/* A write that uses space in the log and changes no row that a client reads. Returns -1 or 0
 * without a response. */
static int fill(struct sim *s, struct sim_server *v, bool *for_space)
{
    char body[100];
    int status = 0;

    (void)snprintf(body, sizeof(body), "[\"REPLACE INTO child VALUES(2,NULL,randomblob(%d))\"]",
                   FULL_BYTES);
    char *answer =
        sim_single_request(s, v, "POST", "/db/execute?timeout=3s", body, 5 * ENV_S_NS, &status);
    *for_space = answer && strstr(answer, "no space left");
    free(answer);
    return status;
}

static void must_read(struct sim *s, struct sim_server *v)
{
    uint64_t incarnation = host_incarnation(v->host);

    for (int i = 0; i < FULL_READS && !s->result->violated; i++) {
        int status = 0;
        char *answer = NULL;
        /* A reset that was planned during the faults may still break a connection. */
        for (int tries = 0; tries < 3 && !answer; tries++)
            answer = sim_single_request(s, v, "GET",
                                        "/db/query?level=none&q=SELECT+count(*)+FROM+ledger", "",
                                        5 * ENV_S_NS, &status);
        /* With level none, a node that has just started may not have applied the schema yet. */
        bool read = answer && status == 200 &&
                    (!strstr(answer, "\"error\"") || strstr(answer, "no such table"));
        /* Before the end of -auto-restore, a node refuses reads whatever its disk has. */
        read |= answer && strstr(answer, "the restore of a backup is not finished");
        free(answer);
        sim_evaluated(s, SIM_N5);
        if (!host_up(v->host) || host_incarnation(v->host) != incarnation)
            sim_violate(s, SIM_N5, "%s stopped because of a full disk", v->name);
        else if (!read)
            sim_violate(s, SIM_N5, "%s does not serve a read while its disk is full", v->name);
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
    }
}

/* Space that the node frees is taken away. Otherwise it could rightly stay leader. */
static void others_must_write(struct sim *s, const struct sim_server *full)
{
    uint64_t until = world_now_ns(s->world) + FULL_TAKES_OVER_S * ENV_S_NS;
    bool written = false;

    while (!written && world_now_ns(s->world) < until && !s->result->violated) {
        struct sim_server *v = sim_leader(s);
        struct sim_disk *disk = host_disk(full->host);
        if (sim_disk_used_bytes(disk) < sim_disk_config(disk)->quota_bytes)
            sim_disk_config(disk)->quota_bytes = sim_disk_used_bytes(disk);
        if (v && v != full)
            written = ask(s, v, "/db/execute?timeout=3s", "[\"UPDATE kv SET v=v WHERE k=-1\"]");
        (void)sim_go(s, 100 * ENV_MS_NS, NULL);
    }
    sim_evaluated(s, SIM_N5);
    if (!written && !s->result->violated)
        sim_violate(s, SIM_N5,
                    "%s has a full disk, and no other leader accepted a write within %d s",
                    full->name, FULL_TAKES_OVER_S);
}

static bool any_corrupted(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (sim_may_have_damage(&s->servers[i]))
            return true;
    return false;
}

/* Not for a damaged database, which serves no reads before its repair, and not after an I/O error,
 * which stops the node when its job ends. A damaged database of another node is a second failure,
 * and three voters tolerate only one. */
static void storage_case_full(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    bool refused = false, for_space;

    if (sim_may_have_damage(v) || sim_server_io_errors(v) > v->io_errors_before ||
        !sim_members_settled(s))
        return;
    sim_disk_cancel_failures(host_disk(v->host)); /* they would stop the node */
    uint64_t room = s->plan.seed % 4 * SIM_PAGE_BYTES;
    sim_disk_config(host_disk(v->host))->quota_bytes =
        sim_disk_used_bytes(host_disk(v->host)) + room;
    for (int i = 0; i < FULL_WRITES && leads(v) && !refused && !s->result->violated; i++) {
        int status = fill(s, v, &for_space);
        refused = for_space && status == 503;
        if (for_space && !refused && leads(v))
            sim_violate(s, SIM_N5, "%s refuses a write for lack of space with status %d", v->name,
                        status);
    }
    bool met = refused || !leads(v);
    if (met && !s->result->violated) {
        must_read(s, v);
        if (s->plan.voter_count >= 3 && !any_corrupted(s))
            others_must_write(s, v);
        must_read(s, v);
    }
    s->result->storage_cases[SIM_STORAGE_CASE_FULL] += met;
    sim_disk_config(host_disk(v->host))->quota_bytes = 0;
}

/* ---- selection ------------------------------------------------------------------------------- */

void sim_storage_case_busy(struct sim *s)
{
    if (s->plan.storage_case == SIM_STORAGE_CASE_LATE && nodes_ready(s, 3))
        storage_case_late(s);
    if (s->plan.storage_case == SIM_STORAGE_CASE_FULL && nodes_ready(s, 1))
        storage_case_full(s);
    if (s->plan.storage_case == SIM_STORAGE_CASE_FORCED && nodes_ready(s, 1))
        sim_peers_recovery_play(s);
}

void sim_storage_case_quiet(struct sim *s)
{
    if (s->plan.storage_case == SIM_STORAGE_CASE_TRICKLE && nodes_ready(s, 3)) {
        storage_case_trickle(s);
        transfer_interrupt(s);
    }
}

void sim_storage_case_create(struct sim *s)
{
    s->storage_case = calloc(1, sizeof(*s->storage_case));
    ASSERT(s->storage_case);
}

void sim_storage_case_destroy(struct sim *s)
{
    free(s->storage_case);
}
