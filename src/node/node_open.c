/* node_open.c — starts a node from its data directory.
 *
 *   LOG    lock ─► catalog ─► snapshot of `default` ─► log_store_open (collect terms, configurations)
 *          ─► compare catalog and log ─► bootstrap, if this node creates a cluster
 *   APPLY  db_open, from the snapshot; empty if there is none
 *   LOOP   raft_create ─► listen ─► members ─► first step; entries are applied again when Raft
 *          reports them as committed
 *
 * Raft starts at the saved index of the catalog. Each database starts with its own snapshot, and skips
 * the entries that this contains. If the saved index is beyond the log, a catch-up ended just before a
 * crash: the log is then deleted, as it would have been without the crash. */
#include "node_root_int.h"
#include <rq/node/old_directory.h>
#include <rq/snapshot_store.h>

static int entry_refuse_newer(struct node *n, uint64_t index)
{
    return err_set(
        &n->start->why, ERR_VERSION,
        "%.300s/raft: log entry %llu was written by a newer release: start the node with "
        "that release",
        n->dir, (unsigned long long)index);
}

static int visit_conf(struct node *n, uint64_t index, struct slice payload)
{
    struct wire_conf conf;

    int rc = wire_conf_get(payload, &conf);
    if (rc == ERR_VERSION)
        return entry_refuse_newer(n, index);
    if (rc)
        return err_set(&n->start->why, ERR_CORRUPT, "log entry %llu: configuration is malformed",
                       (unsigned long long)index);
    rc = cluster_version_check_stored(n, conf.version, &n->start->why);
    if (rc)
        return rc;
    cluster_version_note(n, index, conf.version);
    conf_list_push(n, index, &conf);
    return 0;
}

static int visit_entry(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct node *n = ctx;
    struct wire_cmd cmd;

    ASSERT(n->start->run_count == 0 || index > n->start->runs[n->start->run_count - 1].first_index);
    if (index == NODE_AWAIT_INDEX && e->kind == RAFT_ENTRY_NORMAL)
        n->restore_logged =
            wire_cmd_open(e->payload, true, &cmd) == 0 && cmd.kind == WIRE_CMD_LOAD_AWAIT;
    if (index <= n->saved.index) { /* the snapshot contains it */
        if (index == n->saved.index)
            n->start->saved_term = e->term;
        return 0;
    }
    if (n->start->run_count == 0 || n->start->runs[n->start->run_count - 1].term != e->term) {
        if (n->start->run_count == n->start->run_cap) {
            uint32_t cap = n->start->run_cap ? n->start->run_cap * 2 : 64;
            struct raft_term_run *grown =
                mem_realloc(n->start->runs, mem_array_bytes(cap, sizeof(*grown)));
            if (!grown)
                return ERR_NOMEM;
            n->start->runs = grown;
            n->start->run_cap = cap;
        }
        n->start->runs[n->start->run_count].first_index = index;
        n->start->runs[n->start->run_count].term = e->term;
        n->start->run_count++;
    }
    if (e->kind == RAFT_ENTRY_NORMAL && wire_cmd_is_newer(e->payload))
        return entry_refuse_newer(n, index);
    return e->kind == RAFT_ENTRY_CONF ? visit_conf(n, index, e->payload) : 0;
}

/* Returns the configuration of a new cluster: this node alone, or all nodes that granted a
 * reservation. */
static void first_conf(const struct node *n, struct wire_conf *conf)
{
    struct wire_member *m = &conf->members[0];

    if (n->start->initial_members.count) {
        *conf = n->start->initial_members;
    } else {
        conf->version = n->config.replication.versions.max;
        conf->count = 1;
        m->id = n->id;
        m->store_id = n->store_id;
        m->voter = true;
        memcpy(m->name, n->name, sizeof(m->name));
        memcpy(m->addr, n->raft_addr, sizeof(m->addr));
    }
    conf->cluster_id = n->cluster_id;
}

/* The configuration is the first entry of the log (thesis §4.4). A pending restore is the second,
 * so that it precedes all requests and all new members. */
static int bootstrap(struct node *n)
{
    struct wire_conf conf = {.count = 0};
    struct raft_hard hard = {.term = max_u64(n->start->recovered.hard.term, 1)};
    struct buf b, await;
    uint32_t count = n->config.awaits_restore ? NODE_AWAIT_INDEX : 1;

    ASSERT(n->cluster_id != 0);
    first_conf(n, &conf);
    ASSERT(conf_member_by_id(&conf, n->id) != NULL);
    buf_init(&b, LIMIT_ENTRY_BYTES);
    buf_init(&await, LIMIT_ENTRY_BYTES);
    int rc = wire_conf_put(&b, &conf);
    if (rc == 0 && n->config.awaits_restore) {
        rc = wire_cmd_load(&await, WIRE_CMD_LOAD_AWAIT, &(struct wire_load){.id = 1});
        if (rc == 0)
            wire_cmd_seal(await.data + await.start, buf_len(&await), env_wall_ns(n->env), 0);
    }
    const struct wire_entry e[NODE_AWAIT_INDEX] = {
        {.term = 1, .kind = RAFT_ENTRY_CONF, .payload = buf_slice(&b)},
        {.term = 1, .kind = RAFT_ENTRY_NORMAL, .payload = buf_slice(&await)}};
    if (rc == 0)
        rc = log_store_hard_save(replication_log_store(n), &hard);
    if (rc == 0)
        rc = log_store_identity_save(replication_log_store(n), n->cluster_id);
    if (rc == 0)
        rc = log_store_append(replication_log_store(n), 1, e, count);
    if (rc == 0) {
        n->start->recovered.hard = hard;
        n->start->recovered.last_index = count;
        n->start->recovered.identity.cluster_id = n->cluster_id;
    }
    for (uint32_t i = 0; rc == 0 && i < count; i++)
        rc = visit_entry(n, i + 1, &e[i]);
    buf_fini(&b);
    buf_fini(&await);
    return rc;
}

static int open_snapshot(struct node *n)
{
    struct database *d = n->default_db;
    struct snapshot_state state;

    ASSERT(n->locks.directory);
    d->least_index = d->slot->record->database.local.stored_index;
    int rc = snapshot_tasks_open_store(d, &n->start->why);
    if (rc == 0 && d->stored.index > 0)
        rc = snapshot_tasks_decode_state(d, &state, &n->start->why);
    return rc;
}

/* *converts: the position is from the snapshot of release 1.0 or 1.1, and not stored yet. */
static int open_catalog(struct node *n, bool *converts)
{
    int rc = old_directory_rename(n->env, n->dir, &n->start->why);

    rc = rc ? rc : catalog_save_load(n, &n->start->why);
    if (rc || n->saved.term != 0)
        return rc;
    rc = old_directory_position(n->env, n->dir, &n->catalog, &n->saved, &n->start->why);
    *converts = n->saved.index > 0;
    if (*converts)
        env_warn(
            n->env, "store",
            "converting the data directory of release 1.0 or 1.1. That release cannot read it "
            "afterwards, and its nodes cannot connect to this one: upgrade all nodes together");
    return rc;
}

/* The log must continue at the saved index. */
static int fit_log(struct node *n, bool converts)
{
    struct log_store_recovered *recovered = &n->start->recovered;
    const uint64_t index = n->saved.index;
    const uint64_t log_term =
        recovered->compacted_index == index ? recovered->compacted_term : n->start->saved_term;

    if (converts && n->saved.term == 0)
        n->saved.term = log_term;
    const uint64_t term = n->saved.term;
    if (recovered->compacted_index > index || (index > 0 && term == 0))
        return err_set(&n->start->why, ERR_CORRUPT,
                       "%.300s/databases: the catalog is missing, or older than the log. Put it "
                       "back; or empty the data directory and join the cluster again",
                       n->dir);
    const bool agrees = log_term == term;
    PROBE(INSTALL_INTERRUPTED, !agrees);
    /* The last sync of the catalog may have failed, so it is stored again before the log is deleted. */
    int rc = agrees && !converts ? 0 : catalog_save_store_again(n, &n->start->why);
    if (rc)
        return rc;
    /* The node knew this term, but crashed before it was durable. So it has sent no vote in it. */
    if (term > recovered->hard.term) {
        recovered->hard.term = term;
        recovered->hard.vote = 0;
        rc = log_store_hard_save(replication_log_store(n), &recovered->hard);
        if (rc)
            return err_set(&n->start->why, rc, "%s/raft: the term cannot be stored", n->dir);
    }
    if (!agrees) {
        rc = log_store_reset(replication_log_store(n), index, term);
        if (rc == 0)
            rc = log_store_compact(replication_log_store(n), index, term, UINT32_MAX);
        if (rc)
            return err_set(&n->start->why, rc, "%s/raft: cannot be reset", n->dir);
        recovered->last_index = index;
        n->start->run_count = 0;
        conf_list_truncate(n, index + 1);
        cluster_version_truncate(n, index + 1);
    }
    recovered->compacted_index = index;
    recovered->compacted_term = term;
    return 0;
}

/* A catch-up can leave a database ahead of the log, and the leader then sends the rest. A node that
 * would lead by itself would use these indexes again, and the database would skip its writes. */
static int log_check_length(struct node *n)
{
    const struct log_store_recovered *recovered = &n->start->recovered;
    const uint64_t stored = n->default_db->stored.index;
    const struct wire_member *self = node_member(n, n->id);
    const bool is_member = self && self->store_id == recovered->identity.store_id;
    const bool is_alone = recovered->identity.cluster_id == 0 || (is_member && !repair_possible(n));

    if (stored <= recovered->last_index || !is_alone)
        return 0;
    return err_set(
        &n->start->why, ERR_CORRUPT,
        "%.300s/raft: the log ends at entry %llu, but the stored snapshot has entry %llu. "
        "Put the log back, or restore a backup",
        n->dir, (unsigned long long)recovered->last_index, (unsigned long long)stored);
}

/* The configurations of a former cluster precede all others. */
static void former_confs_drop(struct node *n)
{
    const struct wire_conf *latest = node_conf(n);
    const uint64_t cluster_id = n->start->recovered.identity.cluster_id;

    if (latest && old_directory_conf_is_former(latest, &n->saved.conf, cluster_id))
        conf_list_truncate(n, n->saved.index + 1);
}

/* Release 1.2 kept the configuration of a recovery in this file, until its first leader had appended one. */
static int old_recovery_check(struct node *n, const char *log_dir)
{
    const struct wire_conf *conf = node_conf(n);
    char path[DB_PATH_MAX + 64];
    struct env_file_facts facts;

    (void)snprintf(path, sizeof(path), "%s/forced", log_dir);
    const bool lacks_entry = conf && conf->cluster_id != n->start->recovered.identity.cluster_id &&
                             n->start->recovered.hard.missing_index == 0;
    const bool is_pending = conf && conf->former[0].last_index == UINT64_MAX;
    if (!is_pending && !(lacks_entry && env_file_stat(n->env, path, &facts) == 0))
        return 0;
    return err_set(&n->start->why, ERR_VERSION,
                   "%.300s is in a recovery that release 1.2 has begun: run the node with that "
                   "release until its cluster accepts writes",
                   n->dir);
}

/* A copy of a directory has the ids of its original, so a new address alone must not make it a member.
 * The only voter has no node to join, and checks its old address instead (member_copy.c). */
static int address_check_own(struct node *n)
{
    const struct wire_member *self = node_member(n, n->id);

    if (n->config.start.awaits_recovery || !self || self->store_id != n->store_id ||
        strcmp(self->addr, n->raft_addr) == 0)
        return 0;
    /* The leader would refuse the move, and this voter would run where no member can reach it. */
    if (self->voter && n->config.non_voter)
        return err_set(&n->start->why, ERR_IDENTITY,
                       "this node has the ID of member %.100s, which is a voter at %.100s. To move "
                       "that member, start it without -raft-non-voter. To add a read replica, use "
                       "an empty directory",
                       self->name, self->addr);
    if (n->config.start.may_move || (self->voter && conf_quorum(node_conf(n)) == 1))
        return 0;
    return err_set(&n->start->why, ERR_IDENTITY,
                   "the Raft address of this node is %.100s, but its cluster has %.100s for it. To "
                   "move the member, start it with -join. To look at a copy of its directory, use "
                   "`rqlited data export`",
                   n->raft_addr, self->addr);
}

/* Several segments must fit into the reserve of a small disk. */
static uint32_t segment_bytes(struct node *n)
{
    enum { STEP_BYTES = 256 * 1024 };
    uint64_t size = 0;

    if (env_disk_size(n->env, n->dir, &size) != 0)
        return n->config.segment_bytes;
    uint64_t steps = limit_disk_reserve(size) / 8 / STEP_BYTES;
    uint32_t bytes = (uint32_t)(steps ? steps : 1) * STEP_BYTES;
    return bytes < n->config.segment_bytes ? bytes : n->config.segment_bytes;
}

/* During a load, one snapshot frees up to four segments. Each one that is not kept must be filled
 * with zeros again. */
static uint32_t spare_count(struct node *n)
{
    uint64_t size = 0;

    return env_disk_size(n->env, n->dir, &size) == 0 && size >= UINT64_C(8) << 30 ? 4 : 2;
}

/* If visit_entry() has refused an entry, its reason is more precise than that of the log store. */
static int replay_log(struct node *n, const struct log_store_config *config)
{
    const struct err_text earlier = n->start->why;
    struct err_text why = {""};

    n->start->why.text[0] = '\0';
    const int rc = replication_log_open(n, config, visit_entry, &n->start->recovered, &why);
    if (rc == 0)
        n->start->why = earlier; /* it may describe a damaged snapshot */
    else if (n->start->why.text[0] == '\0')
        n->start->why = why;
    return rc;
}

static int open_log(struct node *n)
{
    char path[DB_PATH_MAX + 32];
    struct log_store_config config = {.dir = path};
    bool converts = false;

    ASSERT(!n->locks.directory);
    int rc = env_dir_create(n->env, n->dir);
    if (rc)
        return err_set(&n->start->why, rc, "cannot create %s: %s", n->dir, err_text_of(rc));
    (void)snprintf(path, sizeof(path), "%s/lock", n->dir);
    rc = env_lock_take(n->env, path, &n->locks.directory);
    if (rc == ERR_BUSY)
        return err_set(&n->start->why, rc, "%s is in use by another process", n->dir);
    if (rc)
        return err_set(&n->start->why, rc, "cannot lock %s: %s", n->dir, err_text_of(rc));
    node_load_remove_leftovers(n);
    migration_remove_leftovers(n);
    rc = open_catalog(n, &converts);
    if (rc == 0)
        rc = open_snapshot(n);
    if (rc)
        return rc;
    if (n->saved.index > 0) {
        conf_list_push(n, n->saved.conf_index, &n->saved.conf);
        cluster_version_note(n, n->saved.index, n->saved.conf.version);
    }
    (void)snprintf(path, sizeof(path), "%s/raft", n->dir);
    config.segment_bytes = segment_bytes(n);
    config.spare_count = spare_count(n);
    rc = replay_log(n, &config);
    if (rc == 0)
        rc = fit_log(n, converts);
    if (rc)
        return rc;
    former_confs_drop(n);
    rc = old_recovery_check(n, path);
    if (rc == 0)
        rc = succession_open(n, &n->start->why);
    if (rc == 0)
        rc = log_check_length(n);
    if (rc)
        return rc;
    n->store_id = n->start->recovered.identity.store_id;
    rc = address_check_own(n);
    if (rc)
        return rc;
    const bool empty = n->start->recovered.last_index == 0 && n->catalog.index == 0 &&
                       n->default_db->stored.index == 0;
    if (empty && n->config.bootstrap) {
        n->start->bootstrapped = true;
        return bootstrap(n);
    }
    n->cluster_id = empty ? 0 : n->start->recovered.identity.cluster_id;
    return 0;
}

/* The database replaces db.sqlite unless the snapshot is in it, and a repair replaces it if it does
 * not match the snapshot. In both cases it may be a file of the user. */
static int main_file_keep(struct node *n)
{
    const struct database *d = n->default_db;
    const bool is_damaged = d->found_damage.text[0] != '\0';
    const bool holds_snapshot = d->live && d->stored.index > 0;
    const bool is_replaced = is_damaged ? repair_possible(n) : !holds_snapshot;
    char path[DB_PATH_MAX + 32];

    if (!is_replaced || !n->config.db.on_disk || !n->config.db.shared)
        return 0;
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", n->dir);
    if (strcmp(path, d->db_path) != 0)
        return 0;
    return snapshot_file_keep(n->env, path, &n->start->why);
}

static void open_log_run(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, start.job)->node;
    n->start->rc = open_log(n);
    if (n->start->rc == 0)
        n->start->rc = main_file_keep(n);
}

static void open_db_run(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, start.job)->node;
    struct database *d = n->default_db;

    ASSERT(n->locks.directory);
    ASSERT(replication_log_store(n));
    n->start->rc = database_open_files(d, &n->start->why);
    if (n->start->rc == 0 && d->found_damage.text[0] && repair_must_stop_node(d))
        n->start->rc = ERR_CORRUPT;
}

static int start_running(struct node *n)
{
    ASSERT(n->phase == NODE_OPENING);

    TRY(raft_driver_create(n, &n->start->recovered, n->start->runs, n->start->run_count,
                           &n->start->why));
    log_route_start(n);
    peer_conns_publish_self(n);
    TRY(peer_set_listen(n->peers, n->start->raft_bind, &n->start->why));
    n->phase = NODE_OPEN;
    env_turn_init(&n->turn, n->env, request_route_end_of_turn, n);
    database_start(n->default_db);
    database_pool_wake(n);
    raft_driver_start(n, succession_start(n));
    if (n->start->bootstrapped && n->start->initial_members.count > 1)
        bootstrap_start_election(n);
    return 0;
}

static void open_ended(struct node *n, int rc)
{
    ASSERT(n->start->busy);
    ASSERT((rc == 0) == (n->phase == NODE_OPEN));
    mem_free(n->start->runs);
    n->start->runs = NULL;
    n->start->busy = false;
    n->start->done(n->start->ctx, rc, rc ? n->start->why.text : "");
    n->events->job_ended(n);
}

static void open_db_done(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, start.job)->node;
    int rc = n->start->rc;

    if (n->phase == NODE_STOPPING)
        rc = ERR_CANCELED;
    else if (rc == 0)
        rc = start_running(n);
    open_ended(n, rc);
}

static void open_log_done(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, start.job)->node;

    if (n->start->rc || n->phase == NODE_STOPPING) {
        open_ended(n, n->start->rc ? n->start->rc : ERR_CANCELED);
        return;
    }
    ASSERT(n->phase == NODE_OPENING);
    env_log(n->env, "store", "%d preexisting snapshots present",
            n->default_db->stored.index ? 1 : 0);
    if (n->start->recovered.torn_tail_removed)
        env_warn(n->env, "store", "removed an incomplete write at the end of the log");
    if (n->start->recovered.hard_repaired)
        env_warn(n->env, "store", "repaired one damaged copy of term and vote from the other");
    n->config.db.start_index = replication_start_index_follow(n, n->start->recovered.last_index);
    n->start->job.run = open_db_run;
    n->start->job.done = open_db_done;
    env_job_submit(n->env, ENV_LANE_APPLY, &n->start->job);
}

int node_open_start(struct node *n)
{
    n->start->busy = true;
    n->start->job.run = open_log_run;
    n->start->job.done = open_log_done;
    env_job_submit(n->env, ENV_LANE_LOG, &n->start->job);
    return 0;
}
