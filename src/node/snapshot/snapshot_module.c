/* snapshot_module.c — creates, stops and frees the state of this folder, and reports it. */
#include "snapshot_module_int.h"

static void init(struct node *n, void *memory)
{
    n->snapshot = memory;
    n->snapshot->catalog.node = n;
}

static void fini(struct node *n)
{
    ASSERT(!snapshot_module_has_jobs(n));
}

const struct node_part snapshot_node_part = {
    .bytes = sizeof(struct snapshot_module), .init = init, .fini = fini};

bool snapshot_module_has_jobs(const struct node *n)
{
    const struct snapshot_module *m = n->snapshot;

    return m->catalog.busy || m->segment.reader.busy || m->history.reader.busy ||
           m->served.reader.busy;
}

/* ---- one database ---------------------------------------------------------------------------- */

static void database_init(struct database *d, void *memory)
{
    d->snapshot = memory;
    list_init(&d->snapshot->senders);
    snapshot_tasks_init(d);
    snapshot_policy_init(d);
    snapshot_receive_init(d);
    snapshot_install_init(d);
    main_file_replace_init(d);
    repair_init(d);
    mirror_watch_init(d);
}

static void database_fini(struct database *d)
{
    ASSERT(!d->snapshot->stored.store);
    snapshot_receive_free_buffers(d);
    snapshot_send_fini(d);
    snapshot_policy_fini(d);
    snapshot_tasks_fini(d);
}

const struct database_part snapshot_database_part = {
    .bytes = sizeof(struct database_snapshots), .init = database_init, .fini = database_fini};

void snapshot_module_start(struct database *d)
{
    if (d->found_damage.text[0])
        (void)repair_on_damaged_database(d, d->found_damage.text);
    snapshot_policy_start(d);
    catalog_save_note(d);
    scrub_start(d);
    mirror_watch_start(d);
    snapshot_receive_clean_later(d);
}

void snapshot_module_stop(struct database *d)
{
    ASSERT(d->phase == NODE_STOPPING);
    snapshot_policy_stop(d);
    mirror_watch_stop(d);
    snapshot_take_cancel(d);
    snapshot_receive_stop(d);
    snapshot_send_stop(d);
    node_export_stop(d);
    repair_stop(d);
    scrub_stop(d);
    atomic_store(&d->snapshot->stored.stopping, true);
    snapshot_install_stop(d);
    main_file_replace_stop(d);
}

void snapshot_module_close(struct database *d)
{
    struct snapshot_tasks *stored = &d->snapshot->stored;

    snapshot_take_close(d);
    snapshot_tasks_close_database(d, false);
    main_file_guard_close(d);
    snapshot_receive_close(d);
    snapshot_send_close(d);
    node_export_close(d);
    d->clean = snapshot_store_is_clean(stored->store);
    snapshot_store_close(stored->store);
    stored->store = NULL;
}

bool snapshot_module_has_transfers(const struct database *d)
{
    return snapshot_receive_is_active(d) || d->snapshot->sender_count > 0;
}

void snapshot_module_check(const struct database *d)
{
    const struct database_snapshots *s = d->snapshot;

    ASSERT(!snapshot_receive_is_active(d) || s->install.step == INSTALL_IDLE);
    ASSERT(list_empty(&s->senders) == (s->sender_count == 0));
    ASSERT(d->access == access_state(d));
}

void snapshot_module_status(const struct database *d, struct node_status *out)
{
    const struct database_snapshots *s = d->snapshot;

    out->snapshot_index = d->stored.index;
    out->snapshot_term = d->stored.term;
    out->snapshot_step = snapshot_take_step_name(d);
    out->transfers.receiving = snapshot_receive_is_active(d);
    out->transfers.sending = s->sender_count;
    out->repair.held = s->repair.exclusive;
    out->repair.since_ns = s->repair.since_ns;
}

void snapshot_module_counters_add(const struct database *d, struct node_counters *out)
{
    const struct scrub *scrub = &d->snapshot->scrub;

    out->scrub.pages += scrub->pages;
    out->scrub.passes += scrub->passes;
    out->scrub.damaged += scrub->damaged;
}
