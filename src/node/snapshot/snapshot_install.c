/* snapshot_install.c — replaces snapshot, database and log by a received snapshot.
 *
 *   stop applying, reads and snapshots ─► READ: close readers
 *   ─► APPLY: patch or switch the stored snapshot, open the database from it
 *   ─► LOG: delete the log, unless it has the last entry of the snapshot ─► notify Raft
 *
 * After a crash in between, the next start finds a snapshot that is newer than the log
 * (node_open.c). While the log is being deleted, new entries are dropped; the leader sends them
 * again. */
#include "node_int.h"

enum { READS_TIMEOUT_MS = 2000 };

static void step_set(struct node *n, enum install_step step)
{
    ASSERT((step == INSTALL_WAIT) == (n->snapshot.install.step == INSTALL_IDLE));
    n->snapshot.install.step = step;
    access_state_update(n);
}

static void install_over(struct node *n)
{
    ASSERT(n->snapshot.install.step != INSTALL_IDLE);
    ASSERT(!n->snapshot.install.receive);
    ASSERT(!n->snapshot.install.task.queued);
    env_timer_disarm(&n->snapshot.install.timeout);
    step_set(n, INSTALL_IDLE);
    log_apply_start_next(n);
    request_read_start_next(n);
    n->events->job_ended(n);
}

/* ---- Raft and the cached log ----------------------------------------------------------------- */

static void notify_raft(struct node *n)
{
    struct snapshot_install *install = &n->snapshot.install;
    struct raft_conf conf;
    struct raft_in in = {
        .kind = RAFT_IN_SNAPSHOT,
        .u.snapshot = {.index = install->index, .term = install->term, .installed = true}};

    ASSERT(install->step == INSTALL_SWITCH || install->step == INSTALL_RESET_LOG);
    ASSERT(!n->request.apply.busy);
    ASSERT(!install->receive);
    uint64_t before = n->applied_index;
    if (n->snapshot.repair.exclusive && before > n->request.apply.former_index)
        n->request.apply.former_index = before;
    wire_conf_to_raft(&install->conf, n->id, n->store_id, &conf);
    in.u.snapshot.conf = &conf;
    n->applied_index = install->index;
    n->request.apply.target =
        n->request.apply.target > install->index ? n->request.apply.target : install->index;
    n->request.apply.state = install->state;
    n->db_settings = install->settings;
    n->snapshot.stored.index = install->index;
    n->snapshot.stored.term = install->term;
    n->snapshot.policy.wanted &= install->index == 0;
    n->counters.installs++;
    n->counters.snapshot_receive.in_place += install->in_place;
    int rc = install->index ? raft_driver_step(n, &in) : 0;
    if (rc)
        env_halt(n->env, "the snapshot that was received contradicts the log");
    if (n->on_applied && install->index > before && install->index > n->request.apply.former_index)
        n->on_applied(n->on_applied_ctx, install->index, install->state.checksum);
    n->request.apply.captured_index = install->index;
    n->request.apply.obstacle.text[0] = '\0';
    n->events->captured(n);
    request_write_on_applied(n, NULL, 0);
    read_index_on_applied(n);
    env_log(n->env, "snapshot", "installed the snapshot of index %llu",
            (unsigned long long)install->index);
    n->events->repaired(n);
    install_over(n);
}

void snapshot_install_on_log_reset(struct node *n)
{
    struct snapshot_install *install = &n->snapshot.install;

    ASSERT(install->step == INSTALL_RESET_LOG);
    entry_cache_reset(&n->replication.cache, install->index + 1);
    n->replication.confs.count = 0;
    conf_list_push(&n->replication.confs, install->conf_index, &install->conf);
    notify_raft(n);
}

/* Raft paper, figure 13: entries after an entry that log and snapshot have in common are kept. */
static bool log_agrees(const struct node *n)
{
    const struct snapshot_install *install = &n->snapshot.install;

    return install->index >= n->view.snapshot_index && install->index <= n->view.last_index &&
           raft_term_at(n->replication.raft, install->index) == install->term;
}

static void drop_run(struct snapshot_task *t)
{
    snapshot_sink_suspend(t->node->snapshot.install.receive);
    t->node->snapshot.install.receive = NULL;
}

static void discard_run(struct snapshot_task *t)
{
    drop_run(t);
    snapshot_incoming_remove(t->node->snapshot.stored.store);
}

static void dropped(struct snapshot_task *t)
{
    ASSERT(t->node->snapshot.install.step == INSTALL_SWITCH);
    install_over(t->node);
}

static void switched(struct snapshot_task *t)
{
    struct node *n = t->node;

    ASSERT(n->snapshot.install.step == INSTALL_SWITCH);
    if (n->snapshot.install.receive) { /* nothing has changed */
        env_warn(n->env, "snapshot", "the received pages cannot be written in place: %s",
                 t->why.text);
        n->snapshot.receiver.needs_new_files = t->rc == ERR_BUSY;
        if (n->phase == NODE_OPEN)
            snapshot_tasks_submit(n, t, ENV_LANE_READ, t->rc == ERR_NOSPC ? discard_run : drop_run,
                                  dropped);
        return;
    }
    if (t->rc) {
        env_error(n->env, "snapshot", "%s", t->why.text);
        env_halt(n->env, "the database cannot be opened from the snapshot that was received");
    }
    if (n->phase != NODE_OPEN)
        return;
    if (log_agrees(n)) {
        notify_raft(n);
        return;
    }
    step_set(n, INSTALL_RESET_LOG);
    log_writer_reset(n, n->snapshot.install.index, n->snapshot.install.term);
}

/* ---- in the lanes ---------------------------------------------------------------------------- */

/* Another process would keep the former WAL index, and so the database could not be opened again. */
static int patch_seal(struct node *n, struct err_text *why)
{
    int rc = n->db ? db_main_exclude_others(n->db, true) : 0;

    if (rc)
        return err_set(why, rc, "%s: %s", n->db_path,
                       rc == ERR_BUSY ? "it is open in another process" : err_text_of(rc));
    rc = snapshot_sink_seal(n->snapshot.install.receive, why);
    return rc && n->db && db_main_exclude_others(n->db, false) ? ERR_IO : rc;
}

/* The old database is closed, so a step can only be repeated. */
static bool repeats(struct node *n, int rc)
{
    if (rc != ERR_BUSY)
        return snapshot_tasks_await_space(n, rc);
    env_error(n->env, "store", "%s is open in another process, which must end first", n->db_path);
    return env_job_sleep(n->env, ENV_S_NS, &n->snapshot.stored.stopping);
}

static int files_switch(struct node *n, struct err_text *why)
{
    struct snapshot_install *install = &n->snapshot.install;
    int rc = install->in_place ? patch_seal(n, why) : snapshot_sink_install(install->receive);

    if (rc && install->in_place)
        return rc;
    install->receive = NULL;
    if (rc == 0) {
        snapshot_tasks_close_database(n);
        do
            rc = install->in_place ? snapshot_patch_apply(n->snapshot.stored.store) : 0;
        while (repeats(n, rc));
    }
    return rc ? err_set(why, rc, "the stored snapshot cannot be installed: %s", err_text_of(rc))
              : 0;
}

static void switch_run(struct snapshot_task *t)
{
    struct node *n = t->node;
    const bool is_empty = !n->snapshot.install.receive;

    ASSERT(!is_empty || snapshot_store_now(n->snapshot.stored.store)->index == 0);
    ASSERT(n->request.readers_busy == 0);
    ASSERT(n->request.backup_count == 0);
    PROBE(INSTALL_BEGUN, true);
    if (is_empty)
        snapshot_tasks_close_database(n);
    else
        t->rc = files_switch(n, &t->why);
    if (t->rc)
        return;
    do {
        t->rc =
            n->live && !is_empty ? snapshot_place_finalize(n->snapshot.stored.store, &t->why) : 0;
        if (t->rc == 0)
            t->rc = snapshot_tasks_open_database(n, &t->why);
    } while (repeats(n, t->rc));
    if (t->rc == 0) {
        db_state(n->db, &n->snapshot.install.state);
        db_settings(n->db, &n->snapshot.install.settings);
    }
}

static void readers_closed(struct snapshot_task *t)
{
    ASSERT(t->node->snapshot.install.step == INSTALL_SWITCH);
    snapshot_tasks_submit(t->node, t, ENV_LANE_APPLY, switch_run, switched);
}

static void readers_close(struct snapshot_task *t)
{
    request_read_close_connections(t->node);
}

/* ---- start ----------------------------------------------------------------------------------- */

/* Returns the index of the oldest snapshot that may replace a damaged database (repair.c). */
static uint64_t repair_index_min(const struct node *n)
{
    return n->snapshot.repair.sender_damaged ? n->snapshot.stored.index : n->applied_index;
}

/* Continues when nothing uses the old database. If a snapshot of this node is stalled, the received
 * one is dropped, so that reads continue. */
void snapshot_install_progress(struct node *n)
{
    struct snapshot_install *install = &n->snapshot.install;
    bool stalled = snapshot_take_stalled(n);
    bool late = n->snapshot.repair.exclusive ? install->index < repair_index_min(n)
                                             : install->index <= n->applied_index;
    /* The sender follows a leader that this node has not had contact with. It will send again
     * afterwards. A log must not start with a term that is newer than the hard state on disk. */
    bool early = install->term > n->view.hard.term;
    /* The damage may be in a page that was intact when it was compared. */
    bool unverified =
        install->in_place && n->snapshot.receiver.repairs_begun != n->counters.repairs_begun;

    if (install->step != INSTALL_WAIT || n->phase != NODE_OPEN ||
        n->snapshot.replace.step != REPLACE_IDLE || n->request.apply.busy ||
        n->request.apply.load.busy || n->request.apply.capture_busy ||
        n->request.writer.state == WRITER_RUNNING || n->request.readers_busy ||
        n->request.backup_count || (n->snapshot.take.step != SNAPSHOT_IDLE && !stalled))
        return;
    ASSERT(install->receive || install->index == 0);
    step_set(n, INSTALL_SWITCH);
    PROBE(INSTALL_TOO_LATE, late);
    if (early && !late)
        env_warn(
            n->env, "snapshot",
            "ignoring the snapshot of index %llu: its term is newer than the term of this node",
            (unsigned long long)install->index);
    if ((install->receive && install->index == 0) || late || early || n->view.role == RAFT_LEADER ||
        stalled || unverified)
        snapshot_tasks_submit(n, &install->task, ENV_LANE_READ, drop_run, dropped);
    else
        snapshot_tasks_submit(n, &install->task, ENV_LANE_READ, readers_close, readers_closed);
}

static bool has_checksums_of_log(const struct snapshot_sink *receive, struct slice db_state)
{
    const struct snapshot_metadata *m = snapshot_sink_metadata(receive);
    struct db_snapshot_metadata pages = {.state = db_state};
    const uint32_t *sums[DB_SET_LOAD];

    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        pages.page_bytes[i] = m->set[i].page_bytes;
        pages.page_count[i] = m->set[i].page_count;
        sums[i] = snapshot_sink_sums(receive, (enum snapshot_set)i);
    }
    return db_snapshot_check(&pages, sums) == 0;
}

void snapshot_install_start(struct node *n, struct snapshot_sink *receive)
{
    struct snapshot_install *install = &n->snapshot.install;
    const struct snapshot_metadata *m = snapshot_sink_metadata(receive);
    struct slice db_state;

    ASSERT(install->step == INSTALL_IDLE);
    ASSERT(!install->task.queued);
    ASSERT(!install->receive);
    ASSERT(!n->snapshot.receiver.active);
    step_set(n, INSTALL_WAIT);
    install->receive = receive;
    install->in_place = snapshot_sink_is_patch(receive);
    install->index = m->index;
    install->term = m->term;
    /* A malformed state is handled like a snapshot that is too old: it is dropped. */
    if (snapshot_tasks_decode_state(m->state, &install->conf_index, &install->conf, &db_state) ||
        install->conf.cluster_id != n->cluster_id) {
        env_warn(n->env, "snapshot", "the state beside a received snapshot is malformed");
        install->index = 0;
    } else if (!has_checksums_of_log(receive, db_state)) {
        env_error(
            n->env, "snapshot",
            "refusing the snapshot of index %llu: its pages do not have the checksums of the log",
            (unsigned long long)install->index);
        install->index = 0;
    }
    request_read_cancel_all(n, false);
    env_timer_arm(&install->timeout, READS_TIMEOUT_MS * ENV_MS_NS);
    snapshot_install_progress(n);
}

void snapshot_install_empty(struct node *n)
{
    struct snapshot_install *install = &n->snapshot.install;

    ASSERT(n->snapshot.repair.exclusive); /* so the reads are canceled */
    ASSERT(!install->receive);
    ASSERT(n->view.snapshot_index == 0);
    step_set(n, INSTALL_WAIT);
    install->in_place = false;
    install->index = install->term = 0;
    install->conf = (struct wire_conf){.cluster_id = n->cluster_id};
    snapshot_install_progress(n);
}

static void timed_out(struct env_timer *timer)
{
    request_read_cancel_all(timer->ctx, true);
}

void snapshot_install_init(struct node *n)
{
    env_timer_init(&n->snapshot.install.timeout, n->env, timed_out, n);
}

void snapshot_install_stop(struct node *n)
{
    env_timer_disarm(&n->snapshot.install.timeout);
}
