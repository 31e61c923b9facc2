/* raft_driver.c — the only caller of raft_step. It passes inputs to Raft and processes the outputs.
 *
 * process_outputs() handles the fields of struct raft_out in their order. State that must be
 * durable is passed to the LOG lane before messages that may leave early are encoded. A message
 * that depends on durable state is deferred until that state is stored. Read the function together
 * with struct raft_out. */
#include "replication_module_int.h"

/* Returns the payload of entry `index` of these outputs, with a new reference. */
static struct log_entry *output_entry(struct node *n, const struct raft_out *out, uint64_t index)
{
    if (out->append_from_msg) {
        ASSERT(index >= n->replication->incoming.first &&
               index - n->replication->incoming.first < n->replication->incoming.count);
        return entry_cache_ref(
            n->replication->incoming.entries[index - n->replication->incoming.first]);
    }
    if (out->append_kind == RAFT_ENTRY_CONF) {
        ASSERT(n->replication->conf_entry);
        return entry_cache_ref(n->replication->conf_entry);
    }
    struct log_entry *e = entry_cache_new_entry(0);
    if (!e) /* an output of Raft must be executed */
        env_halt(n->env, "out of memory for an entry of the log");
    e->kind = RAFT_ENTRY_NOOP;
    return e;
}

static void note_conf(struct node *n, uint64_t index, const struct log_entry *e)
{
    struct wire_conf conf;
    int rc = wire_conf_get(slice_of(e->payload, e->len), &conf);
    ASSERT(rc == 0); /* validated when it arrived */
    cluster_version_note(n, index, conf.version);
    conf_list_push(n, index, &conf);
}

/* Field 2: the log from append.first on is replaced by these entries, in memory now and on disk
 * soon. */
static void process_append(struct node *n, const struct raft_out *out)
{
    uint64_t first = out->append.first;

    if (first <= n->replication->start_index)
        n->replication->start_index = first - 1;
    entry_cache_truncate(&n->replication->cache, first);
    conf_list_truncate(n, first);
    cluster_version_truncate(n, first);
    ASSERT(n->replication->cache.first + n->replication->cache.count == first);
    if (!out->append_from_msg && out->append_kind == RAFT_ENTRY_NORMAL) {
        n->events->appended(n, first, out->append.count);
    } else {
        for (uint32_t i = 0; i < out->append.count; i++) {
            struct log_entry *e = output_entry(n, out, first + i);
            e->term = raft_term_at(n->replication->raft, first + i);
            entry_cache_push(&n->replication->cache, e);
            if (e->kind == RAFT_ENTRY_CONF)
                note_conf(n, first + i, e);
            entry_cache_unref(e);
        }
    }
    ASSERT(n->replication->cache.first + n->replication->cache.count == first + out->append.count);
    log_writer_append_from(n, first, out->seq);
}

static void process_outputs(struct node *n, const struct raft_out *out)
{
    const struct raft_driver_previous was = {n->view.role, n->view.leader, n->view.hard.term,
                                             n->view.conf_index};

    raft_view_get(n->replication->raft, &n->view);
    ASSERT(n->view.hard.term >= was.term);
    ASSERT(n->view.role != RAFT_LEADER || n->view.leader == n->id);
    n->counters.leader_changes += n->view.leader != was.leader;
    if (out->hard) /* field 1 */
        log_writer_save_hard_state(n, out->hard, out->seq);
    if (out->append.count) /* field 2 */
        process_append(n, out);
    /* fields 3, 4 */
    for (uint32_t i = 0; i < out->send_now.count; i++)
        message_send(n, &out->send_now.msgs[i]);
    for (uint32_t i = 0; i < out->send_stored.count; i++)
        message_send_after_sync(n, &out->send_stored.msgs[i], n->replication->log.seq_pending);
    message_send_release_deferred(n);
    cluster_version_update(n);
    if (out->apply.count) /* field 5 */
        n->events->committed(n, out->apply.first, out->apply.first + out->apply.count - 1);
    raft_logging_step(n, &was);
    if (out->conf_changed) {
        message_send_set_members(n);
        peer_conns_publish_self(n);
    }
    n->events->view_updated(n, &was, out);
    for (uint32_t i = 0; i < out->reads.count; i++) /* field 6 */
        n->events->read_confirmed(n, &out->reads.reads[i]);
    /* Field 7: a node that needs a snapshot gets a message from Raft, and requests the snapshot
     * itself. */
    if (out->install_wanted) /* field 8 */
        n->events->snapshot_offered(n, out->install_from, out->install_index);
    uint64_t now_ms = node_now_ms(n);
    env_timer_arm(&n->replication->tick,
                  out->wake_ms > now_ms ? (out->wake_ms - now_ms) * ENV_MS_NS : 0);
    log_writer_start_next(n);
    n->events->step_ended(n);
}

int raft_driver_step(struct node *n, struct raft_in *in)
{
    struct raft_out out;

    if (n->phase != NODE_OPEN || n->replication->stopped)
        return 0; /* stopping, or removed: no more messages, votes or acknowledgements */
    const bool is_local = in->kind == RAFT_IN_STORED || in->kind == RAFT_IN_SNAPSHOT;
    if (n->replication->is_paused && !is_local)
        return 0;
    ASSERT(n->replication->raft);
    in->now_ms = node_now_ms(n);
    int rc = raft_step(n->replication->raft, in, &out);
    if (rc == 0)
        process_outputs(n, &out);
    return rc;
}

int raft_driver_step_conf(struct node *n, struct raft_in *in, const struct wire_conf *conf)
{
    struct buf b;

    buf_init(&b, LIMIT_ENTRY_BYTES);
    int rc = wire_conf_put(&b, conf);
    ASSERT(rc == 0 || rc == ERR_NOMEM);
    n->replication->conf_entry = rc ? NULL : entry_cache_new_entry(buf_len(&b));
    if (!n->replication->conf_entry) {
        buf_fini(&b);
        return ERR_NOMEM;
    }
    memcpy(n->replication->conf_entry->payload, buf_slice(&b).data, buf_len(&b));
    n->replication->conf_entry->kind = RAFT_ENTRY_CONF;
    buf_fini(&b);
    rc = raft_driver_step(n, in);
    entry_cache_unref(n->replication->conf_entry);
    n->replication->conf_entry = NULL;
    return rc;
}

static void tick_fired(struct env_timer *t)
{
    struct node *n = t->ctx;
    struct raft_in in = {.kind = RAFT_IN_TICK};

    ASSERT(n->phase == NODE_OPEN);
    int rc = raft_driver_step(n, &in);
    ASSERT(rc == 0);
    n->events->tick(n);
}

void raft_driver_pause(struct node *n)
{
    const struct raft_hard *hard = &n->view.hard;
    struct raft_in in = {.kind = RAFT_IN_RECOVER,
                         .u.recover = {.index = hard->missing_index, .term = hard->missing_term}};
    const int rc = raft_driver_step(n, &in);

    ASSERT(rc == 0);
    n->replication->is_paused = true;
    message_send_set_members(n);
}

void raft_driver_resume(struct node *n)
{
    n->replication->is_paused = false;
    message_send_set_members(n);
    /* The only member need not wait for an election timeout, because no other can be leader. */
    bool alone = n->view.am_voter && n->view.conf->count == 1;
    struct raft_in in = {.kind = alone ? RAFT_IN_CAMPAIGN : RAFT_IN_TICK};
    int rc = raft_driver_step(n, &in);
    ASSERT(rc == 0);
}

bool raft_driver_is_paused(const struct node *n)
{
    return n->replication->is_paused;
}

/* The log writer stores the new id together with the record of the missing entry, which keeps this node
 * from campaigning with the configuration of the former cluster. */
int raft_driver_recover(struct node *n, const struct wire_conf *conf, uint64_t term)
{
    const struct wire_former *parent = &conf->former[0];
    const uint64_t former_id = n->cluster_id,
                   former_stored_id = n->replication->log.settings.cluster_id;
    const bool was_paused = n->replication->is_paused;
    struct raft_conf members;
    struct raft_in in = {.kind = RAFT_IN_RECOVER,
                         .u.recover = {.index = parent->last_index + 1,
                                       .term = term ? term : parent->last_term + 1,
                                       .conf = term ? &members : NULL}};

    if (n->replication->stopped)
        return ERR_NOT_READY;
    wire_conf_to_raft(conf, n->id, n->store_id, &members);
    n->replication->is_paused = false;
    n->cluster_id = n->replication->log.settings.cluster_id = conf->cluster_id;
    const int rc = term ? raft_driver_step_conf(n, &in, conf) : raft_driver_step(n, &in);
    if (rc) {
        n->replication->is_paused = was_paused;
        n->replication->log.settings.cluster_id = former_stored_id;
        n->cluster_id = former_id;
    }
    return rc;
}

void raft_driver_shut_down(struct node *n)
{
    n->replication->stopped = true;
    n->view.role = RAFT_FOLLOWER;
    n->view.leader = 0;
}

bool raft_driver_is_shut_down(const struct node *n)
{
    return n->replication->stopped;
}

const struct raft *node_raft(const struct node *n)
{
    return n->replication->raft;
}

void raft_driver_view_refresh(struct node *n)
{
    if (!n->replication->stopped) /* Raft itself would still report a leader */
        raft_view_get(n->replication->raft, &n->view);
}

int raft_driver_create(struct node *n, const struct log_store_recovered *log,
                       const struct raft_term_run *runs, uint32_t run_count, struct err_text *why)
{
    struct raft_conf_at confs[NODE_CONFS_MAX];
    struct raft_config config = {
        .id = n->id,
        .seed = env_random_u64(n->env),
        .heartbeat_ms =
            n->config.heartbeat_timeout_ms / 10 ? n->config.heartbeat_timeout_ms / 10 : 1,
        .election_ms = n->config.heartbeat_timeout_ms,
        .campaign_ms = n->config.election_timeout_ms > n->config.heartbeat_timeout_ms
                           ? n->config.election_timeout_ms
                           : 0,
        .lease_ms = n->config.lease_timeout_ms,
        .commit_delay_ms = n->config.replication.delay_ms,
        .append_count_max = n->config.replication.append_count_max,
        .append_bytes_max = n->config.replication.append_bytes_max,
        .window_msgs = n->config.replication.window_msgs,
        .window_bytes = n->config.replication.window_bytes,
        .term_runs_max = 64 * 1024,
    };
    struct raft_restore restore = {
        .hard = log->hard,
        .snapshot_index = log->compacted_index,
        .snapshot_term = log->compacted_term,
        .last_index = log->last_index,
        .runs = runs,
        .run_count = run_count,
        .confs = confs,
        .applied_index = n->saved.index,
    };

    ASSERT(!n->replication->raft);
    for (uint32_t i = 0; i < n->replication->confs.count; i++) {
        struct raft_conf_at *at = &confs[restore.conf_count];
        at->index = n->replication->confs.at[i].index;
        wire_conf_to_raft(&n->replication->confs.at[i].conf, n->id, n->store_id, &at->conf);
        if (at->index <= n->saved.index)
            restore.snapshot_conf = at->conf;
        else
            restore.conf_count++;
    }
    TRY(raft_create(&config, &restore, node_now_ms(n), &n->replication->raft, why));
    entry_cache_init(&n->replication->cache, log->last_index + 1, n->config.entry_cache_bytes);
    return 0;
}

void raft_driver_start(struct node *n, bool paused)
{
    ASSERT(n->replication->log.seq_pending == 0);
    env_timer_init(&n->replication->tick, n->env, tick_fired, n);
    raft_driver_view_refresh(n);
    n->replication->is_paused = paused;
    if (paused)
        cluster_version_update(n);
    else
        raft_driver_resume(n);
}

void raft_driver_stop(struct node *n)
{
    env_timer_disarm(&n->replication->tick);
}
