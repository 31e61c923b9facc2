/* database.c — creates, opens, stops and closes one database. node_open.c and node_stop.c use it for
 * `default`, and database_pool.c for all others.
 *
 *   OPENING ─► OPEN ─► STOPPING: requests fail, jobs end ─► STOPPED: its files are closed */
#include "node_int.h"

static void modules_init(struct database *d)
{
    list_init(&d->idle_link);
    list_init(&d->due_link);
    list_init(&d->write.queue);
    list_init(&d->write.entry_queue);
    list_init(&d->write.proposed);
    list_init(&d->read.indexed);
    list_init(&d->read.blocked);
    list_init(&d->cpu.read_queue);
    list_init(&d->cpu.turn_link);
    read_short_init(d);
    log_apply_init(d);
    writer_init(d);
    writer_holder_init(d);
    auto_maintenance_init(d);
    load_pace_init(d);
    snapshot_module_add(d);
}

struct database *database_new(struct database_slot *s)
{
    struct node *n = s->node;
    struct database *d = mem_zalloc(
        sizeof(*d) + mem_array_bytes(n->config.reader_count, sizeof(struct read_connection)));
    const char *path = s->id == WIRE_DEFAULT_ID ? n->config.db.path : NULL;

    ASSERT(!s->database);
    if (!d)
        return NULL;
    s->database = d;
    d->slot = s;
    d->id = s->id;
    d->node = n;
    d->memory = node_memory_account(n, d->id, NODE_MEMORY_EXECUTION);
    d->env = n->env;
    d->events = n->events;
    d->read.readers = (struct read_connection *)(void *)(d + 1);
    d->is_pooled = d->id != WIRE_DEFAULT_ID;
    catalog_database_dir(n->dir, d->id, d->dir, sizeof(d->dir));
    (void)snprintf(d->db_path, sizeof(d->db_path), "%s%s", path ? path : d->dir,
                   path ? "" : "/db.sqlite");
    if (d->id != WIRE_DEFAULT_ID) /* its log lines are those of rqlite */
        (void)snprintf(d->label, sizeof(d->label),
                       "database %s (id %llu): ", s->record->database.name,
                       (unsigned long long)d->id);
    d->space.pooled_files = &n->databases.temp_files;
    d->space.label = d->label;
    d->on_disk = n->config.db.on_disk || d->is_pooled;
    d->live = d->on_disk && !path;
    list_push_back(&n->databases.all, &d->link);
    modules_init(d);
    node_capture_create(d);
    return d;
}

void database_free(struct database *d)
{
    ASSERT(!d->db);
    ASSERT(!database_gate_has(d, USERS_IN_FLIGHT | USER_CLIENT));
    writer_fini(d);
    log_apply_fini(d);
    node_capture_note(d);
    if (d->capture.cdc)
        cdc_destroy(d->capture.cdc);
    snapshot_module_remove(d);
    list_remove(&d->link);
    list_remove(&d->due_link);
    list_remove(&d->cpu.turn_link);
    list_remove(&d->read.short_reads.link);
    d->slot->database = NULL;
    mem_free(d);
}

/* ---- opening --------------------------------------------------------------------------------- */

int database_open_files(struct database *d, struct err_text *why)
{
    struct database_opening *o = &d->opening;
    const uint64_t stored = d->stored.index,
                   index = stored > o->least_index ? stored : o->least_index;
    int rc = d->capture.cdc ? cdc_open(d->capture.cdc, d->node->store_id, why) : 0;

    ASSERT(!d->db);
    if (rc)
        return rc;
    if (!o->damage.text[0]) {
        const struct mem_scope outer = request_memory_enter_node(d->node);
        rc = snapshot_tasks_open_database(d, why);
        (void)mem_leave(outer);
        /* Without a stored snapshot, there is no damaged content that a repair could replace. */
        if (rc == ERR_CORRUPT && stored)
            o->damage = *why;
    }
    /* Other nodes may have valid data (repair.c). */
    if (o->damage.text[0]) {
        *why = o->damage;
        d->apply.run_state = (struct db_state){.applied_index = index, .complete_index = index};
        return 0;
    }
    if (rc == 0 && d->id == WIRE_DEFAULT_ID) /* for /status */
        db_settings(d->db, &d->db_settings);
    if (rc == 0)
        db_state(d->db, &d->apply.run_state);
    return rc;
}

void database_start(struct database *d)
{
    ASSERT(d->phase == NODE_OPENING);
    ASSERT(d->db || d->opening.damage.text[0]);
    d->apply.state = d->apply.run_state;
    d->read.observed_index = d->apply.state.changed_index;
    d->apply.captured_index = d->applied_index = d->apply.state.applied_index;
    database_slot_trim(d->slot, d->applied_index);
    d->opened_index = d->slot->routed_index;
    d->phase = NODE_OPEN;
    snapshot_module_start(d);
    disk_reserve_count(d);
    auto_maintenance_start(d);
    node_capture_start(d);
    page_repair_check(d);
    log_route_skip(d);
}

/* ---- closing --------------------------------------------------------------------------------- */

void database_stop(struct database *d)
{
    struct list *const queues[] = {&d->write.queue,
                                   &d->write.proposed,
                                   &d->read.short_reads.queue,
                                   &d->read.short_reads.uncached,
                                   &d->read.blocked,
                                   &d->write.entry_queue,
                                   &d->write.holder.waiting,
                                   &d->write.holder.blocked,
                                   &d->read.indexed};

    if (d->phase > NODE_OPEN)
        return;
    d->phase = NODE_STOPPING;
    d->node->databases.closing += d->is_pooled;
    list_remove(&d->idle_link);
    access_state_update(d);
    auto_maintenance_stop(d);
    if (d->capture.cdc) {
        cdc_stop(d->capture.cdc);
        cdc_readers_take(d->capture.cdc, &d->node->databases.capture.readers);
    }
    snapshot_module_stop(d); /* it can let the pool close d, which needs a stopped capture */
    env_timer_disarm(&d->apply.retry);
    env_timer_disarm(&d->write.pace.timer);
    writer_on_step_down(d);
    for (size_t i = 0; i < sizeof(queues) / sizeof(queues[0]); i++)
        request_pending_cancel_all(queues[i]);
}

bool database_has_jobs(const struct database *d)
{
    return database_gate_has(d, USERS_IN_FLIGHT) || (d->capture.cdc && !cdc_idle(d->capture.cdc));
}

void database_close_files(struct database *d)
{
    ASSERT(!database_gate_has(d, USER_TASK | USER_BACKUP));
    request_read_close_connections(d);
    snapshot_module_close(d);
    if (d->capture.cdc)
        cdc_close(d->capture.cdc);
}
