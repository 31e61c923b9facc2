/* succession.c — what a node does when its cluster has ended (docs/internals/cluster.md).
 *
 * Nodes of different clusters refuse each other. After such a refusal, this node asks the other one for
 * its configuration, which names the clusters that it was recovered from.
 *
 *   it lists this node, and has all its entries   this node enters that cluster
 *   otherwise, it replaces this node's cluster    this node stops
 *   the other node has stopped for that reason    this node stops
 *
 * A node also stops if its leader lacks an entry that it has committed. A stopped node serves no data and
 * takes no part in Raft, but it keeps its directory, and answers inquiries. The file raft/stopped makes
 * that outlast a restart. It has two hexadecimal numbers: the ids of the cluster and of its successor. */
#include "membership_module_int.h"
#include <rq/env_replace.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

enum { INQUIRY_PAUSE_MS = 200, ID_DIGITS = 16, RECORD_BYTES = 2 * (ID_DIGITS + 1) };

/* ---- stopping -------------------------------------------------------------------------------- */

static const char *path_of(const struct node *n, char out[DB_PATH_MAX + 32])
{
    (void)snprintf(out, DB_PATH_MAX + 32, "%s/raft/stopped", n->dir);
    return out;
}

static int record_write(const struct node *n, const struct stop_record *record)
{
    char path[DB_PATH_MAX + 32], text[RECORD_BYTES + 1];

    (void)snprintf(text, sizeof(text), "%016llx %016llx\n", (unsigned long long)record->cluster_id,
                   (unsigned long long)record->successor_id);
    return env_file_replace(n->env, path_of(n, path), slice_of(text, RECORD_BYTES), NULL);
}

/* Without the file, the node stops again when it learns the reason again. */
static void record_run(struct env_job *job)
{
    const struct node *n = LIST_ENTRY(job, struct membership_module, succession.job)->node;
    const int rc = record_write(n, &n->membership->succession.written);

    if (rc)
        env_error(n->env, "cluster", "cannot write %s/raft/stopped: %s", n->dir, err_text_of(rc));
}

static void record_store(struct node *n)
{
    struct succession *s = &n->membership->succession;

    if (s->busy || s->record.cluster_id == s->written.cluster_id)
        return;
    s->busy = true;
    s->written = s->record;
    env_job_submit(n->env, ENV_LANE_LOG, &s->job);
}

static void record_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct membership_module, succession.job)->node;

    n->membership->succession.busy = false;
    record_store(n);
    n->events->job_ended(n);
}

static void stop_report(struct node *n)
{
    const struct stop_record *record = &n->membership->succession.record;
    struct err_text reason, text;

    if (record->successor_id == record->cluster_id)
        (void)err_set(&reason, 0, "another history of its cluster has replaced this one");
    else if (record->successor_id != 0)
        (void)err_set(&reason, 0, "cluster %016llx has replaced its cluster",
                      (unsigned long long)record->successor_id);
    else
        (void)err_set(&reason, 0,
                      "the leader lacks a committed write, probably because a voter was started "
                      "from an older copy of its directory");
    (void)err_set(&text, 0,
                  "this node serves no data: %.200s. It may have writes that no other node has: "
                  "stop it, and save them with `rqlited data export`. Then let it join with an "
                  "empty directory",
                  reason.text);
    cluster_conflict_set(n, NODE_CONFLICT_STOPPED, text.text);
}

/* The other members ask for the reason when their next connections are refused. */
static void stop_serving(struct node *n, uint64_t successor_id)
{
    if (n->membership->conflict.kind == NODE_CONFLICT_STOPPED)
        return;
    n->membership->succession.record = (struct stop_record){n->cluster_id, successor_id};
    raft_driver_pause(n);
    stop_report(n);
    EACH_PEER_CONN (n, k)
        peer_conn_close(n->peers, k->conn);
    record_store(n);
}

void node_stop_replaced(struct node *n, uint64_t successor_id)
{
    ASSERT(successor_id != 0);
    if (n->phase == NODE_OPEN)
        stop_serving(n, successor_id);
}

int succession_open(struct node *n, struct err_text *why)
{
    struct succession *s = &n->membership->succession;
    char path[DB_PATH_MAX + 32];
    struct buf text;

    buf_init(&text, 2 * RECORD_BYTES);
    struct err_text unused;
    int rc = env_file_load(n->env, path_of(n, path), &text, &unused);
    struct slice rest = buf_slice(&text);
    if (rc == 0 && !(hex_parse(text_cut(&rest, ' '), &s->written.cluster_id) &&
                     hex_parse(text_cut(&rest, '\n'), &s->written.successor_id)))
        rc = ERR_CORRUPT;
    buf_fini(&text);
    if (rc && rc != ERR_NOT_FOUND)
        return err_set(why, rc, "%.300s: %s", path, err_text_of(rc));
    s->record = s->written;
    return 0;
}

bool succession_start(struct node *n)
{
    const bool has_stopped =
        n->cluster_id != 0 && n->membership->succession.record.cluster_id == n->cluster_id;

    if (has_stopped)
        stop_report(n);
    else if (n->config.start.awaits_recovery)
        cluster_conflict_set(
            n, NODE_CONFLICT_RECOVERY,
            "this node was started with raft/peers.json, and waits for the recovery");
    return has_stopped || n->config.start.awaits_recovery;
}

void node_recovery_wait(struct node *n, const char *reason, bool takes_part)
{
    n->config.start.awaits_recovery = takes_part;
    if (n->membership->conflict.kind == NODE_CONFLICT_RECOVERY)
        cluster_conflict_set(n, NODE_CONFLICT_RECOVERY, reason);
}

void node_recovery_skip(struct node *n)
{
    n->config.start.awaits_recovery = false;
    if (n->membership->conflict.kind != NODE_CONFLICT_RECOVERY)
        return;
    n->counters.recoveries++; /* as in rqlite, which replaces the configuration in any case */
    cluster_conflict_set(n, NODE_CONFLICT_NONE, NULL);
    raft_driver_resume(n);
}

/* ---- entering the next cluster --------------------------------------------------------------- */

int succession_enter(struct node *n, const struct wire_conf *conf, uint64_t term)
{
    const struct wire_former *parent = &conf->former[0];

    TRY(raft_driver_recover(n, conf, term));
    n->config.start.awaits_recovery = false;
    n->counters.recoveries++;
    cluster_conflict_set(n, NODE_CONFLICT_NONE, NULL);
    peer_conns_on_new_cluster(n);
    raft_driver_resume(n);
    env_log(n->env, "cluster", "this node now belongs to cluster %016llx, which continues %016llx",
            (unsigned long long)conf->cluster_id, (unsigned long long)parent->cluster_id);
    return 0;
}

/* The other cluster may be made of copies, which have the ids of their originals. So it must replace this
 * one and have the address of this node, unless the operator has given this node raft/peers.json too. */
static bool may_enter(const struct node *n, const struct wire_conf *conf,
                      const struct wire_former *own)
{
    const struct wire_member *self = conf_member_by_id(conf, n->id);
    const struct wire_position last = {n->view.last_index, n->view.last_term};

    if (!self || self->store_id != n->store_id)
        return false;
    if (!n->config.start.awaits_recovery && (own->is_copy || strcmp(self->addr, n->raft_addr) != 0))
        return false;
    return !wire_position_is_before((struct wire_position){own->last_index, own->last_term}, last);
}

/* ---- inquiries ------------------------------------------------------------------------------- */

static void answered(void *ctx, int rc, const struct wire_identity *other, const char *why)
{
    struct node *n = ctx;

    (void)why;
    n->membership->succession.is_asking = false;
    if (rc != 0 || other->is_incomplete || !node_conf(n))
        return;
    if (other->cluster_id == n->cluster_id) {
        /* If the successor is another history of this cluster, this node may belong to it. */
        if (other->successor_id != 0 && other->successor_id != n->cluster_id)
            stop_serving(n, other->successor_id);
        return;
    }
    if (other->conf.cluster_id != other->cluster_id || other->successor_id != 0)
        return;
    const struct wire_former *own = wire_conf_former(&other->conf, n->cluster_id);
    /* After an interrupted recovery, the stored id is one that no log has. */
    const struct wire_former *of_log = wire_conf_former(&other->conf, node_conf(n)->cluster_id);
    const struct wire_former *former = own ? own : of_log;
    if (former && may_enter(n, &other->conf, former))
        (void)!succession_enter(n, &other->conf, 0); /* the next refusal repeats it */
    else if (own && !own->is_copy)
        stop_serving(n, other->cluster_id);
}

static void timer_fired(struct env_timer *t)
{
    struct node *n = t->ctx;
    struct succession *s = &n->membership->succession;

    if (s->has_diverged) {
        s->has_diverged = false;
        stop_serving(n, 0);
    } else if (!s->is_asking) {
        s->asked_ns = env_now_ns(n->env);
        s->is_asking = node_inquire(n, s->addr, answered, n) == 0;
    }
}

/* Members are dialled again and again, so a refusal that is passed over here has a successor. */
void succession_on_refusal(struct node *n, struct slice addr)
{
    struct succession *s = &n->membership->succession;

    if (n->phase != NODE_OPEN || s->is_asking || env_timer_armed(&s->timer) || !node_conf(n))
        return;
    (void)text_copy(s->addr, sizeof(s->addr), addr);
    env_timer_arm_at(&s->timer,
                     max_u64(env_now_ns(n->env), s->asked_ns + INQUIRY_PAUSE_MS * ENV_MS_NS));
}

void succession_on_divergence(struct node *n)
{
    n->membership->succession.has_diverged = true;
    env_timer_arm(&n->membership->succession.timer, 0);
}

/* ---- start and stop -------------------------------------------------------------------------- */

void succession_init(struct node *n)
{
    struct succession *s = &n->membership->succession;

    env_timer_init(&s->timer, n->env, timer_fired, n);
    s->job = (struct env_job){.run = record_run, .done = record_done};
}

void succession_stop(struct node *n)
{
    env_timer_disarm(&n->membership->succession.timer);
}

uint64_t succession_successor_id(const struct node *n)
{
    const struct stop_record *stop = &n->membership->succession.record;

    return stop->cluster_id == n->cluster_id ? stop->successor_id : 0;
}
