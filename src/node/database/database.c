/* database.c — creates, opens, stops and closes one database. node_open.c and node_stop.c use it for
 * `default`, and database_pool.c for all others.
 *
 *   OPENING ─► OPEN ─► STOPPING: requests fail, jobs end ─► STOPPED: its files are closed */
#include "database_module_int.h"

static void opening_init(struct database *d, void *memory)
{
    d->opening = memory;
    d->opening->database = d;
}

static const struct database_part opening_part = {.bytes = sizeof(struct database_opening),
                                                  .init = opening_init};

/* Lowest first. They follow struct database in its allocation. */
static const struct database_part *const parts[] = {&slot_database_part,     &read_database_part,
                                                    &write_database_part,    &apply_database_part,
                                                    &snapshot_database_part, &opening_part};
enum { PART_COUNT = sizeof(parts) / sizeof(parts[0]) };

static size_t part_bytes(const struct node *n, const struct database_part *part)
{
    return node_part_aligned(part->bytes +
                             mem_array_bytes(n->config.reader_count, part->bytes_per_reader));
}

static struct database *database_alloc(const struct node *n)
{
    size_t bytes = node_part_aligned(sizeof(struct database));

    for (size_t i = 0; i < PART_COUNT; i++)
        bytes += part_bytes(n, parts[i]);
    return mem_zalloc(bytes);
}

static void parts_init(struct database *d)
{
    char *memory = (char *)d + node_part_aligned(sizeof(*d));

    for (size_t i = 0; i < PART_COUNT; i++) {
        parts[i]->init(d, memory);
        memory += part_bytes(d->node, parts[i]);
    }
}

struct database *database_new(struct database_slot *s)
{
    struct node *n = s->node;
    struct database *d = database_alloc(n);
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
    d->is_pooled = d->id != WIRE_DEFAULT_ID;
    catalog_database_dir(n->dir, d->id, d->dir, sizeof(d->dir));
    (void)snprintf(d->db_path, sizeof(d->db_path), "%s%s", path ? path : d->dir,
                   path ? "" : "/db.sqlite");
    if (d->id != WIRE_DEFAULT_ID) /* its log lines are those of rqlite */
        (void)snprintf(d->label, sizeof(d->label),
                       "database %s (id %llu): ", s->record->database.name,
                       (unsigned long long)d->id);
    d->space.pooled_files = &n->pool->temp_files;
    d->space.label = d->label;
    d->on_disk = n->config.db.on_disk || d->is_pooled;
    d->live = d->on_disk && !path;
    list_push_back(&n->databases.all, &d->link);
    list_init(&d->idle_link);
    list_init(&d->due_link);
    parts_init(d);
    node_capture_create(d);
    return d;
}

void database_free(struct database *d)
{
    ASSERT(!d->db);
    ASSERT(!database_gate_has(d, USERS_IN_FLIGHT | USER_CLIENT));
    node_capture_note(d);
    if (d->capture.cdc)
        cdc_destroy(d->capture.cdc);
    for (size_t i = PART_COUNT; i-- > 0;)
        if (parts[i]->fini)
            parts[i]->fini(d);
    list_remove(&d->link);
    list_remove(&d->due_link);
    d->slot->database = NULL;
    mem_free(d);
}

/* ---- opening --------------------------------------------------------------------------------- */

int database_open_files(struct database *d, struct err_text *why)
{
    const uint64_t stored = d->stored.index,
                   index = stored > d->least_index ? stored : d->least_index;
    int rc = d->capture.cdc ? cdc_open(d->capture.cdc, d->node->store_id, why) : 0;

    ASSERT(!d->db);
    if (rc)
        return rc;
    if (!d->found_damage.text[0]) {
        const struct mem_scope outer = request_memory_enter_node(d->node);
        rc = snapshot_tasks_open_database(d, why);
        (void)mem_leave(outer);
        /* Without a stored snapshot, there is no damaged content that a repair could replace. */
        if (rc == ERR_CORRUPT && stored)
            d->found_damage = *why;
    }
    /* Other nodes may have valid data (repair.c). */
    if (d->found_damage.text[0]) {
        *why = d->found_damage;
        log_apply_open(d, index);
        return 0;
    }
    if (rc == 0 && d->id == WIRE_DEFAULT_ID) /* for /status */
        db_settings(d->db, &d->db_settings);
    if (rc == 0)
        log_apply_open(d, index);
    return rc;
}

void database_start(struct database *d)
{
    ASSERT(d->phase == NODE_OPENING);
    ASSERT(d->db || d->found_damage.text[0]);
    log_apply_start(d);
    read_module_start(d);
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
    if (d->phase > NODE_OPEN)
        return;
    d->phase = NODE_STOPPING;
    d->node->pool->closing += d->is_pooled;
    list_remove(&d->idle_link);
    if (d->is_pooled)
        database_pool_close_soon(d);
    access_state_update(d);
    auto_maintenance_stop(d);
    if (d->capture.cdc) {
        cdc_stop(d->capture.cdc);
        cdc_readers_take(d->capture.cdc, &d->node->pool->capture.readers);
    }
    snapshot_module_stop(d); /* it can let the pool close d, which needs a stopped capture */
    log_apply_stop(d);
    write_module_stop_database(d);
    read_module_stop_database(d);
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
