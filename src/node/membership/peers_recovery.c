/* peers_recovery.c — applies a configuration that an operator has forced with raft/peers.json,
 * once, at a start (daemon.md §8).
 *
 *   check ─► raft/forced durable ─► the new cluster id durable ─► peers.json becomes peers.info
 *            └── from here on the recovery takes place, also after a crash: each start repeats
 *                the steps until the last one is done
 *
 * The log does not change, only the valid configuration. The node with the most entries is elected,
 * because a candidate needs the votes of all survivors (docs/decisions/0102).
 *
 * A recovery creates a new cluster. Its id is computed from the former id and the given members, so
 * all nodes that are recovered with the same file have the same id. A node that was left out is
 * refused in the handshake. So it cannot vote, and cannot send entries that the others have given up.
 *
 * A configuration contains the id of its cluster. Configurations of a former cluster are ignored,
 * both in the log and in a snapshot. Until a snapshot contains one of the new cluster, raft/forced
 * is the initial configuration.
 *
 *   raft/forced:  | 'RQF1' | crc32c of the rest | configuration (src/format/wire/wire_conf.c) |
 *                   u32      u32
 *
 * The configuration also names the former clusters, whose automatic backup the new cluster may
 * replace unless it has later changes. The first leader adds the index (former_cluster.c). */
#include "node_int.h"
#include <rq/json/value.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>

enum { FORCED_MAGIC = 0x31465152, FORCED_HEAD = 8, PEERS_BYTES_MAX = 1024 * 1024 };

static void path_of(const struct peers_recovery *r, const char *name, char out[DB_PATH_MAX + 64])
{
    (void)snprintf(out, DB_PATH_MAX + 64, "%s/%s", r->dir, name);
}

static bool file_exists(const struct peers_recovery *r, const char *name)
{
    char path[DB_PATH_MAX + 64];
    struct env_file *f;

    path_of(r, name, path);
    if (env_file_open(r->env, path, ENV_FILE_READONLY, &f))
        return false;
    env_file_close(f);
    return true;
}

/* ---- the stored forced configuration --------------------------------------------------------- */

static int forced_read(struct peers_recovery *r, struct err_text *why)
{
    struct buf b;

    buf_init(&b, PEERS_BYTES_MAX);
    int rc = log_dir_file_read(r->env, r->dir, "forced", &b);
    struct slice s = buf_slice(&b);
    r->forced = r->forced_exists = rc == 0;
    if (rc == 0 && (s.len < FORCED_HEAD || get_u32(s.data) != FORCED_MAGIC ||
                    get_u32(s.data + 4) != crc32c(0, s.data + FORCED_HEAD, s.len - FORCED_HEAD) ||
                    wire_conf_get(slice_of(s.data + FORCED_HEAD, s.len - FORCED_HEAD), &r->conf)))
        rc = err_set(why, ERR_CORRUPT, "%s/forced: offset 0: the forced configuration is damaged",
                     r->dir);
    else if (rc && rc != ERR_NOT_FOUND)
        rc = err_set(why, rc, "%s/forced: %s", r->dir, err_text_of(rc));
    buf_fini(&b);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static int forced_write(const struct peers_recovery *r)
{
    uint8_t head[FORCED_HEAD] = {0};
    struct buf b;

    ASSERT(r->conf.cluster_id != 0);
    ASSERT(conf_member_by_id(&r->conf, r->self));
    buf_init(&b, PEERS_BYTES_MAX);
    (void)buf_append(&b, head, sizeof(head));
    int rc = wire_conf_put(&b, &r->conf);
    if (rc == 0) {
        uint8_t *at = b.data + b.start;
        put_u32(at, FORCED_MAGIC);
        put_u32(at + 4, crc32c(0, at + FORCED_HEAD, buf_len(&b) - FORCED_HEAD));
        rc = log_dir_file_write(r->env, r->dir, "forced.new", buf_slice(&b));
    }
    buf_fini(&b);
    return rc ? rc : log_dir_file_rename(r->env, r->dir, "forced.new", "forced");
}

/* ---- the request of the operator ------------------------------------------------------------- */

static bool same_members(const struct wire_conf *a, const struct wire_conf *b)
{
    bool same = a->count == b->count;

    for (uint32_t i = 0; same && i < a->count; i++)
        same = strcmp(a->members[i].name, b->members[i].name) == 0 &&
               strcmp(a->members[i].addr, b->members[i].addr) == 0 &&
               a->members[i].voter == b->members[i].voter;
    return same;
}

static bool cluster_has_conf(const struct peers_recovery *r, uint64_t cluster_id)
{
    for (uint32_t i = 0; i < r->confs->count; i++)
        if (r->confs->at[i].conf.cluster_id == cluster_id)
            return true;
    return false;
}

/* Computes the id of the new cluster. It is equal on all nodes with the same list of members. */
static uint64_t next_cluster(uint64_t former, const struct wire_conf *conf)
{
    uint64_t id = former;

    for (uint32_t i = 0; i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        id = prng_mix(id, prng_hash(m->voter, m->name, strlen(m->name)));
        id = prng_mix(id, prng_hash(m->id, m->addr, strlen(m->addr)));
    }
    return id ? id : 1;
}

/* Returns 0 for a node that is not known as a member. The latest configuration may not be committed,
 * so a member that it removes can have acknowledged later writes. A leader appends a configuration
 * only after the one before is committed (thesis §4.1). */
static uint64_t former_store_id(const struct conf_list *confs, raft_id id)
{
    const struct wire_conf *latest = conf_list_latest(confs);
    const struct wire_member *m = conf_member_by_id(latest, id);

    if (!m && confs->count >= 2) {
        const struct wire_conf *previous = &confs->at[confs->count - 2].conf;
        if (previous->cluster_id == latest->cluster_id)
            m = conf_member_by_id(previous, id);
    }
    return m ? m->store_id : 0;
}

/* Adds the ids of data directories, which are known by node name. For a new name the id is
 * unknown until a leader adds it (member_store_ids_fill). */
static void conf_complete(const struct peers_recovery *r, struct wire_conf *conf)
{
    for (uint32_t i = 0; i < conf->count; i++) {
        struct wire_member *m = &conf->members[i];
        m->store_id = m->id == r->self ? r->store_id : former_store_id(r->confs, m->id);
    }
    conf->cluster_id = next_cluster(r->cluster_id, conf);
}

/* There may have been no backup since earlier recoveries, so their clusters stay in the list. */
static void former_add(const struct peers_recovery *r, struct wire_conf *conf)
{
    const struct wire_conf *old = conf_list_latest(r->confs);

    ASSERT(r->cluster_id != 0);
    if (r->forced && r->conf.cluster_id == r->cluster_id && !cluster_has_conf(r, r->cluster_id))
        old = &r->conf;
    memset(conf->former, 0, sizeof(conf->former));
    conf->former[0] = (struct wire_former){r->cluster_id, WIRE_FORMER_PENDING};
    if (old)
        memcpy(conf->former + 1, old->former, sizeof(conf->former) - sizeof(conf->former[0]));
    if (conf->former[1].last_index == WIRE_FORMER_PENDING)
        conf->former[1].last_index = r->last_index;
}

static int peers_read(const struct peers_recovery *r, struct wire_conf *conf, bool *requested,
                      struct err_text *why)
{
    struct buf b;

    buf_init(&b, PEERS_BYTES_MAX);
    int rc = log_dir_file_read(r->env, r->dir, "peers.json", &b);
    *requested = rc != ERR_NOT_FOUND;
    if (*requested)
        env_log(r->env, "store", "attempting node recovery using %s/peers.json", r->dir);
    struct err_text unused;
    if (rc == 0 && json_keys_unused(buf_slice(&b), "id address non_voter", false, &unused))
        env_warn(r->env, "store", "peers.json: %s", unused.text);
    if (rc == 0)
        rc = peers_file_parse(buf_slice(&b), conf, why);
    else if (*requested)
        rc = err_set(why, rc, "failed to read peers file: %s/peers.json: %s", r->dir,
                     err_text_of(rc));
    buf_fini(&b);
    return *requested ? rc : 0;
}

/* ---- recovery -------------------------------------------------------------------------------- */

/* Returns true if an earlier start has already stored this recovery but did not finish it. */
static bool done_before(const struct peers_recovery *r, const struct wire_conf *requested)
{
    return r->forced && same_members(&r->conf, requested) &&
           !cluster_has_conf(r, r->conf.cluster_id);
}

static int force(struct peers_recovery *r, struct log_store *log, struct wire_conf *requested,
                 struct err_text *why)
{
    int rc = 0;

    if (r->cluster_id == 0)
        return err_set(why, ERR_INVALID,
                       "failed to recover node: there is no state to recover in %s", r->dir);
    if (!conf_member_by_id(requested, r->self))
        return err_set(why, ERR_INVALID,
                       "failed to recover node: this node's ID is not in %s/peers.json", r->dir);
    /* Also together with others: nothing tells this node whether their leader has that entry. */
    if (r->ahead_index != 0)
        return err_set(
            why, ERR_INVALID,
            "failed to recover node: it was catching up: its databases contain entry %llu, "
            "which its log lacks. Recover the other nodes, and let this one join with an "
            "empty directory; or restore a backup. `rqlited data export` saves what this node has",
            (unsigned long long)r->ahead_index);
    if (!done_before(r, requested)) {
        conf_complete(r, requested);
        former_add(r, requested);
        r->conf = *requested;
        rc = forced_write(r);
    }
    /* The operator has decided that this node continues with the entries that it has. */
    if (rc == 0 && r->hard.missing_index != 0) {
        r->hard.missing_index = r->hard.missing_term = 0;
        rc = log_store_hard_save(log, &r->hard);
    }
    if (rc == 0)
        rc = log_store_identity_save(log, r->conf.cluster_id);
    if (rc == 0)
        rc = log_dir_file_rename(r->env, r->dir, "peers.json", "peers.info");
    if (rc)
        return err_set(why, rc, "failed to recover node: %s: %s", r->dir, err_text_of(rc));
    r->cluster_id = r->conf.cluster_id;
    r->forced = r->forced_exists = r->recovered = true;
    env_log(r->env, "store", "node recovered successfully using %s/peers.json", r->dir);
    env_warn(r->env, "store",
             "the log of this node ends at index %llu. Later writes are lost, unless another "
             "recovered node has them. A log archive or a backup may have more: see \"Recovery by "
             "raft/peers.json\" in docs/use/lost-quorum.md",
             (unsigned long long)r->last_index);
    return 0;
}

int peers_recovery_run(struct peers_recovery *r, struct log_store *log, struct err_text *why)
{
    struct wire_conf requested_conf;
    bool requested;

    r->recovered_before = file_exists(r, "peers.info");
    int rc = forced_read(r, why);
    if (rc == 0)
        rc = peers_read(r, &requested_conf, &requested, why);
    if (rc == 0 && requested)
        rc = force(r, log, &requested_conf, why);
    /* the operator removed peers.json before the recovery took place */
    if (r->forced && r->conf.cluster_id != r->cluster_id)
        r->forced = false;
    return rc;
}

/* It works in place, because the list has 270 KB, most of which a node never touches. */
static void confs_keep_cluster(struct conf_list *confs, uint64_t cluster_id)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < confs->count; i++)
        if (confs->at[i].conf.cluster_id == cluster_id)
            memmove(&confs->at[kept++], &confs->at[i], sizeof(confs->at[0]));
    confs->count = kept;
}

/* In a full list, conf replaces the oldest configuration. */
static void confs_prepend(struct conf_list *confs, uint64_t index, const struct wire_conf *conf)
{
    ASSERT(confs->count == 0 || index < confs->at[0].index);
    if (confs->count < NODE_CONFS_MAX) {
        memmove(&confs->at[1], &confs->at[0], confs->count * sizeof(confs->at[0]));
        confs->count++;
    }
    confs->at[0].index = index;
    confs->at[0].conf = *conf;
}

int peers_recovery_confs(const struct peers_recovery *r, struct conf_list *confs,
                         uint64_t stored_index, bool *base)
{
    bool held = false, foreign = false;

    ASSERT(!r->forced || r->conf.cluster_id == r->cluster_id);
    for (uint32_t i = 0; i < confs->count; i++) {
        bool ours = confs->at[i].conf.cluster_id == r->cluster_id;
        bool in_snapshot = confs->at[i].index <= stored_index;
        held |= ours && in_snapshot;
        foreign |= !ours && in_snapshot;
    }
    *base = !held && r->forced;
    if (foreign && !held && !r->forced)
        return ERR_CORRUPT;
    confs_keep_cluster(confs, r->cluster_id);
    if (*base)
        confs_prepend(confs, stored_index, &r->conf);
    return 0;
}

bool peers_recovery_awaits_vote(const struct wire_conf *conf, const struct wire_member *m)
{
    const bool is_survivor = m->store_id != 0;

    return conf->former[0].last_index == WIRE_FORMER_PENDING && is_survivor;
}

void peers_recovery_require_votes(const struct wire_conf *conf, struct raft_conf *out)
{
    ASSERT(out->count == conf->count);
    for (uint32_t i = 0; i < conf->count; i++)
        out->members[i].must_vote = peers_recovery_awaits_vote(conf, &conf->members[i]);
}

void peers_recovery_remove_file(const struct peers_recovery *r)
{
    char path[DB_PATH_MAX + 64];

    path_of(r, "forced", path);
    int rc = env_file_remove(r->env, path);
    (void)rc; /* if the file reappears after a crash, it has no effect */
}
