/* snapshot_install.c — replaces a database and its stored snapshot by a received snapshot.
 *
 *   stop applying, reads and snapshots ─► READ: close readers
 *   ─► APPLY: patch or switch the stored snapshot, open the database from it ─► continue
 *
 * The log does not change. If the database is now ahead of it, it skips the entries that it contains. */
#include "snapshot_module_int.h"

enum { READS_TIMEOUT_MS = 2000 };

static const struct machine_state install_states[] = {
    [INSTALL_IDLE] = {"idle", TO(INSTALL_WAIT)},
    [INSTALL_WAIT] = {"wait", TO(INSTALL_SWITCH)},
    [INSTALL_SWITCH] = {"switch", TO(INSTALL_IDLE)},
};
static const struct machine install_machine = MACHINE("snapshot install", install_states);

static void step_set(struct database *d, enum install_step step)
{
    machine_check(&install_machine, d->snapshot->install.step, step);
    ASSERT(!d->snapshot->install.task.queued);
    ASSERT(step == INSTALL_SWITCH || !d->snapshot->install.receive);
    d->snapshot->install.step = step;
    access_state_update(d);
}

static void install_over(struct database *d)
{
    env_timer_disarm(&d->snapshot->install.timeout);
    step_set(d, INSTALL_IDLE);
    log_apply_start_next(d);
    d->events->databases_changed(d->node);
    request_read_resume(d);
    d->events->database_job_ended(d);
}

/* ---- after the switch ------------------------------------------------------------------------ */

static void installed(struct database *d)
{
    struct snapshot_install *install = &d->snapshot->install;

    ASSERT(install->step == INSTALL_SWITCH);
    ASSERT(!database_gate_has(d, USER_APPLY));
    ASSERT(!install->receive);
    const uint64_t before = d->applied_index;
    log_apply_on_installed(d, install->index, &install->state, d->snapshot->repair.exclusive);
    d->db_settings = install->settings;
    d->stored.index = install->index;
    d->stored.term = install->term;
    snapshot_take_end_postponement(d);
    catalog_save_note(d);
    d->node->counters.installs++;
    d->node->counters.snapshot_receive.in_place += install->in_place;
    log_apply_report_installed(d, before, &install->state);
    env_log(d->env, "snapshot", "%sinstalled the snapshot of index %llu", d->label,
            (unsigned long long)install->index);
    d->events->repaired(d);
    install_over(d);
}

/* Keeps the received files, so that the next transfer need not send their pages again. */
static void drop_run(struct snapshot_task *t)
{
    snapshot_sink_suspend(t->database->snapshot->install.receive);
    t->database->snapshot->install.receive = NULL;
}

/* Also removes the received files, because the disk is full. */
static void discard_run(struct snapshot_task *t)
{
    drop_run(t);
    snapshot_incoming_remove(t->database->snapshot->stored.store);
}

static void dropped(struct snapshot_task *t)
{
    ASSERT(t->database->snapshot->install.step == INSTALL_SWITCH);
    install_over(t->database);
}

static void switched(struct snapshot_task *t)
{
    struct database *d = t->database;

    ASSERT(d->snapshot->install.step == INSTALL_SWITCH);
    if (d->snapshot->install.receive) { /* nothing has changed */
        env_warn(d->env, "snapshot", "%sthe received pages cannot be written in place: %s",
                 d->label, t->why.text);
        d->snapshot->receiver.needs_new_files = t->rc == ERR_BUSY;
        if (d->phase == NODE_OPEN)
            snapshot_tasks_submit(d, t, ENV_LANE_READ, t->rc == ERR_NOSPC ? discard_run : drop_run,
                                  dropped);
        return;
    }
    if (t->rc && !database_slot_is_dropped(d->slot)) {
        env_error(d->env, "snapshot", "%s%s", d->label, t->why.text);
        env_halt(d->env, "the database cannot be opened from the snapshot that was received");
    }
    if (d->phase == NODE_OPEN)
        installed(d);
}

/* ---- in the lanes ---------------------------------------------------------------------------- */

/* Another process would keep the former WAL index, and so the database could not be opened again. */
static int patch_seal(struct database *d, struct err_text *why)
{
    int rc = d->db ? db_main_exclude_others(d->db, true) : 0;

    if (rc)
        return err_set(why, rc, "%s: %s", d->db_path,
                       rc == ERR_BUSY ? "it is open in another process" : err_text_of(rc));
    rc = snapshot_sink_seal(d->snapshot->install.receive, why);
    /* After a failure the old database stays in use, so other processes may open it again. */
    if (rc && d->db && db_main_exclude_others(d->db, false) != 0)
        return ERR_IO;
    return rc;
}

static int files_switch(struct database *d, struct err_text *why)
{
    struct snapshot_install *install = &d->snapshot->install;
    int rc = install->in_place ? patch_seal(d, why) : snapshot_sink_install(install->receive);

    if (rc && install->in_place)
        return rc;
    install->receive = NULL;
    if (rc == 0) {
        snapshot_tasks_close_database(d, !install->in_place);
        do
            rc = install->in_place ? snapshot_patch_apply(d->snapshot->stored.store) : 0;
        while (snapshot_tasks_await_remedy(d, rc));
    }
    return rc ? err_set(why, rc, "the stored snapshot cannot be installed: %s", err_text_of(rc))
              : 0;
}

static void switch_run(struct snapshot_task *t)
{
    struct database *d = t->database;
    const bool is_empty = !d->snapshot->install.receive;

    ASSERT(!is_empty || snapshot_store_now(d->snapshot->stored.store)->index == 0);
    ASSERT(!database_gate_has(d, USER_READER | USER_BACKUP));
    PROBE(INSTALL_BEGUN, true);
    if (is_empty)
        snapshot_tasks_close_database(d, true);
    else
        t->rc = files_switch(d, &t->why);
    if (t->rc)
        return;
    do {
        t->rc = d->live && !is_empty ? main_file_guard_place(d, &t->why) : 0;
        if (t->rc == 0)
            t->rc = snapshot_tasks_open_database(d, &t->why);
    } while (snapshot_tasks_await_remedy(d, t->rc));
    if (t->rc == 0) {
        db_state(d->db, &d->snapshot->install.state);
        db_settings(d->db, &d->snapshot->install.settings);
    }
}

static void readers_closed(struct snapshot_task *t)
{
    ASSERT(t->database->snapshot->install.step == INSTALL_SWITCH);
    snapshot_tasks_submit(t->database, t, ENV_LANE_APPLY, switch_run, switched);
}

static void readers_close(struct snapshot_task *t)
{
    request_read_close_connections(t->database);
}

/* ---- start ----------------------------------------------------------------------------------- */

/* Returns the index of the oldest snapshot that may replace a damaged database (repair.c). */
static uint64_t repair_index_min(const struct database *d)
{
    const uint64_t index = d->snapshot->repair.sender_damaged ? d->stored.index : d->applied_index;

    return index > d->least_index ? index : d->least_index;
}

/* Continues when nothing uses the old database. If a snapshot of this node is stalled, the received
 * one is dropped, so that reads continue. */
static void progress(struct database *d)
{
    struct snapshot_install *install = &d->snapshot->install;
    bool stalled = snapshot_take_stalled(d);
    bool late = d->snapshot->repair.exclusive ? install->index < repair_index_min(d)
                                              : install->index <= d->applied_index;
    /* The sender follows a leader that this node has not had contact with. It will send again
     * afterwards. */
    bool early = install->term > d->node->view.hard.term;
    /* The damage may be in a page that was intact when it was compared. */
    bool unverified =
        install->in_place && d->snapshot->receiver.repairs_begun != d->node->counters.repairs_begun;
    bool leads =
        d->node->view.role == RAFT_LEADER &&
        !repair_is_quiet_after(&d->snapshot->repair, d->node->view.hard.term, install->index);
    /* A stalled snapshot is not awaited: the received one is dropped instead. */
    const unsigned awaited = stalled ? USERS_OF_CONTENT & ~USER_SNAPSHOT : USERS_OF_CONTENT;

    ASSERT(install->step == INSTALL_WAIT);
    if (d->phase != NODE_OPEN)
        return;
    if (d->snapshot->replace.step != REPLACE_IDLE || database_gate_has(d, awaited)) {
        database_gate_await(d, awaited, &install->waiter);
        return;
    }
    ASSERT(install->receive || install->index == 0);
    step_set(d, INSTALL_SWITCH);
    PROBE(INSTALL_TOO_LATE, late);
    if (early && !late)
        env_warn(
            d->env, "snapshot",
            "%signoring the snapshot of index %llu: its term is newer than the term of this node",
            d->label, (unsigned long long)install->index);
    /* snapshot_install_start marks an invalid snapshot with index 0. */
    if ((install->receive && install->index == 0) || late || early || leads || stalled ||
        unverified)
        snapshot_tasks_submit(d, &install->task, ENV_LANE_READ, drop_run, dropped);
    else
        snapshot_tasks_submit(d, &install->task, ENV_LANE_READ, readers_close, readers_closed);
}

/* Compares the received pages with the checksums that the entries have left in the state, so that
 * wrong content of the sender does not spread. */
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

void snapshot_install_start(struct database *d, struct snapshot_sink *receive)
{
    struct snapshot_install *install = &d->snapshot->install;
    const struct snapshot_metadata *m = snapshot_sink_metadata(receive);
    struct snapshot_state state;

    ASSERT(!snapshot_receive_is_active(d));
    step_set(d, INSTALL_WAIT);
    install->receive = receive;
    install->in_place = snapshot_sink_is_patch(receive);
    install->index = m->index;
    install->term = m->term;
    /* A malformed state is handled like a snapshot that is too old: it is dropped. */
    if (snapshot_state_decode(m->state, &state) || state.database_id != d->id) {
        env_warn(d->env, "snapshot", "%sthe state beside a received snapshot is malformed",
                 d->label);
        install->index = 0;
    } else if (!has_checksums_of_log(receive, state.db_state)) {
        env_error(
            d->env, "snapshot",
            "%srefusing the snapshot of index %llu: its pages do not have the checksums of the log",
            d->label, (unsigned long long)install->index);
        install->index = 0;
    }
    request_read_cancel_all(d, false);
    env_timer_arm(&install->timeout, READS_TIMEOUT_MS * ENV_MS_NS);
    progress(d);
}

void snapshot_install_empty(struct database *d)
{
    struct snapshot_install *install = &d->snapshot->install;

    ASSERT(d->snapshot->repair.exclusive); /* so the reads are canceled */
    step_set(d, INSTALL_WAIT);
    install->in_place = false;
    install->index = install->term = 0;
    progress(d);
}

static void timed_out(struct env_timer *timer)
{
    request_read_cancel_all(timer->ctx, true);
}

void snapshot_install_init(struct database *d)
{
    database_gate_waiter_init(&d->snapshot->install.waiter, progress);
    env_timer_init(&d->snapshot->install.timeout, d->env, timed_out, d);
}

void snapshot_install_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->install.timeout);
}
