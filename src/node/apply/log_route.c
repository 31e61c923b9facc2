/* log_route.c — passes each committed entry to its database, and applies changes of the catalog.
 *
 *   committed ─► routed ─┬─► the catalog, at once
 *                        └─► the queue of its database ─► log_apply.c
 *
 * Routing waits for no single database. A database sees nothing of the entries of others. Raft's own
 * entries advance each open one, because a new term ends what is unpublished. */
#include "apply_module_int.h"
#include <rq/util/date.h>

enum { STEP_ENTRIES = 4096, PAUSE_MAX_MS = 1000 };

void log_route_skip(struct database *d)
{
    const struct node *n = d->node;

    if (d->phase != NODE_OPEN || n->route->term == 0 || n->routed_index <= d->applied_index)
        return;
    database_slot_push(d->slot, n->routed_index, n->route->term, NULL);
    database_schedule(d);
}

static void advance(struct node *n, uint64_t index, uint64_t term)
{
    ASSERT(index > n->routed_index && term >= n->route->term);
    n->routed_index = index;
    n->route->term = term;
    if (n->view.role == RAFT_LEADER && term == n->view.hard.term) {
        n->route->led_index = index;
        n->route->led_term = term;
    }
    n->route->paused_ns = 0;
    if (n->catalog.index < index)
        n->catalog.index = index;
}

/* ---- one entry ------------------------------------------------------------------------------- */

static void rename_report(struct node *n, const struct wire_cmd *cmd)
{
    struct wire_catalog_change change;

    if (wire_catalog_change_get(cmd->body, &change) || change.new_name.len == 0 ||
        slice_equal(change.name, change.new_name))
        return;
    const struct catalog_record *record = catalog_find(&n->catalog, change.new_name);
    struct database *d = record ? database_find_open(n, record->database.id) : NULL;
    if (d && d->phase == NODE_OPEN)
        writer_holder_on_rename(d);
    if (record)
        concurrent_on_rename(n, record->database.id);
}

/* The line has the time of the entry, because a start or a catch-up applies it later. */
static void change_log(struct node *n, const struct wire_cmd *cmd, uint64_t index)
{
    char text[WIRE_CATALOG_TEXT_MAX], date[DATE_TEXT_MAX];
    struct wire_catalog_change change;

    if (wire_catalog_change_get(cmd->body, &change) || !wire_catalog_change_text(&change, text))
        return;
    const struct slice user = wire_catalog_change_user(&change);
    env_log(n->env, "store", "index %llu: %s, at %sZ%s%.*s", (unsigned long long)index, text,
            date_text(date_of_seconds(cmd->wall_ns / (int64_t)ENV_S_NS), date),
            user.len > 0 ? " by user " : "", (int)user.len, (const char *)user.data);
}

static void lease_report(struct node *n, const struct wire_cmd *cmd, uint64_t index)
{
    struct wire_catalog_change change;

    if (wire_catalog_change_get(cmd->body, &change) || !wire_catalog_changes_lease(&change))
        return;
    env_log(n->env, "store", "index %llu: the lease %.*s %s%s", (unsigned long long)index,
            (int)change.name.len, (const char *)change.name.data,
            change.operation == WIRE_CATALOG_GRANT ? "is granted to " : "is free",
            change.grant.host);
    lease_request_wake_all(n);
}

/* After a start or a transfer, the catalog can be ahead of the routing. */
static void catalog_change(struct node *n, uint64_t index, const struct log_entry *e)
{
    struct err_text why = {""};
    struct wire_cmd cmd;

    if (wire_cmd_open(slice_of(e->payload, e->len), true, &cmd))
        env_halt(n->env, "an entry of the log is damaged in memory");
    /* The result of an entry that the catalog already has is lost, so its outcome is unknown. */
    const int rc = index > n->catalog.index ? catalog_apply(&n->catalog, &cmd, index, &why)
                                            : ERR_LEADERSHIP_LOST;
    if (rc == 0)
        change_log(n, &cmd, index);
    if (rc == 0 && n->view.role == RAFT_LEADER)
        rename_report(n, &cmd);
    lease_report(n, &cmd, index);
    n->catalog_is_changed = true;
    advance(n, index, e->term);
    n->events->databases_changed(n);
    change_watch_report_catalog(n);
    request_database_on_applied(n, index, rc, why.text);
    change_watch_check(n);
}

/* An entry that was proposed while its database was being dropped has no effect. */
static void change_push(struct node *n, uint64_t id, uint64_t index, struct log_entry *e)
{
    struct catalog_record *record = catalog_find_id(&n->catalog, id);

    if (!record)
        return;
    record->database.last_index = max_u64(record->database.last_index, index);
    const struct database *d = database_find_open(n, id);
    if (index <= n->saved.index || index <= record->database.local.stored_index)
        return;
    ASSERT(!d || index > d->applied_index); /* only a stored snapshot is ahead of the routing */
    struct database_slot *s = database_slot_want(n, record);
    database_slot_push(s, index, e->term, e);
    s->routed_index = index;
    if (s->unsaved_index == 0)
        s->unsaved_index = index;
    if (d)
        database_schedule(s->database);
}

static void entry_route(struct node *n, uint64_t index, struct log_entry *e)
{
    const struct slice payload = slice_of(e->payload, e->len);

    if (e->kind != RAFT_ENTRY_NORMAL) {
        advance(n, index, e->term);
        EACH_DATABASE (n, d)
            log_route_skip(d);
    } else if (wire_cmd_kind_of(payload) == WIRE_CMD_QUERY) {
        /* A strong read must neither open its database on every node nor make it need a snapshot. */
        struct database *d = database_find_open(n, wire_cmd_database(payload));
        advance(n, index, e->term);
        if (d)
            log_route_skip(d);
    } else {
        change_push(n, wire_cmd_database(payload), index, e);
        advance(n, index, e->term);
    }
}

/* ---- all committed entries ------------------------------------------------------------------- */

/* Returns the next entry, borrowed; NULL: it is being read, or must wait. */
static struct log_entry *entry_next(struct node *n)
{
    struct log_route *r = n->route;
    const uint64_t index = n->routed_index + 1;

    if (index > n->committed_index || r->reader.busy)
        return NULL;
    struct log_entry *e = log_cache_get(n, index);
    /* Beyond the limit, many databases would each read the log again. */
    if (database_slots_held_bytes(n) > n->config.entry_cache_bytes && node_is_shared(n) &&
        !(e && e->of_writer)) {
        if (r->paused_ns == 0)
            r->paused_ns = env_now_ns(n->env);
        return NULL;
    }
    if (!e)
        e = log_reader_get(&r->reader, index);
    if (e || node_resets_log(n))
        return e;
    log_reader_start_evicted(&r->reader, n, index, n->committed_index, LOG_READER_BYTES_MAX);
    return NULL;
}

static void route(struct node *n, bool may_reply)
{
    struct log_route *r = n->route;
    uint32_t count = 0;

    if (n->phase != NODE_OPEN || n->routed_index == n->committed_index || r->running)
        return;
    r->running = true; /* a reply may cause a Raft step */
    for (struct log_entry *e; (e = entry_next(n)); count++) {
        const bool of_catalog = e->kind == RAFT_ENTRY_NORMAL &&
                                wire_cmd_kind_of(slice_of(e->payload, e->len)) == WIRE_CMD_CATALOG;
        if (count == STEP_ENTRIES || (of_catalog && !may_reply)) {
            env_turn_schedule(&n->turn);
            break;
        }
        if (node_is_shared(n)) /* the snapshots of a sole database keep the log short */
            r->bytes += e->len;
        if (n->routed_index >= n->catalog.index)
            catalog_lineage_note(&n->catalog.lineage, n->routed_index + 1, e->term, e->kind,
                                 slice_of(e->payload, e->len));
        if (of_catalog)
            catalog_change(n, n->routed_index + 1, e);
        else
            entry_route(n, n->routed_index + 1, e);
    }
    r->running = false;
    if (!r->reader.busy && r->reader.count > 0 && !log_reader_get(&r->reader, n->routed_index + 1))
        log_reader_free(&r->reader);
    if (count > 0 && !may_reply && read_index_awaits_routing(n))
        env_turn_schedule(&n->turn);
}

void log_route_start_next(struct node *n)
{
    route(n, false);
}

void log_route_end_of_turn(struct node *n)
{
    route(n, true);
    read_index_on_routed(n);
}

/* The databases that hold the memory may be unable to apply anything. */
void log_route_check(struct node *n)
{
    struct log_route *r = n->route;

    if (r->paused_ns && env_now_ns(n->env) - r->paused_ns >= PAUSE_MAX_MS * ENV_MS_NS) {
        for (struct list *l = n->databases.slots.next; l != &n->databases.slots; l = l->next)
            database_slot_release_payloads(LIST_ENTRY(l, struct database_slot, link));
    }
    log_route_start_next(n);
}

void log_route_on_committed(struct node *n, uint64_t first, uint64_t last)
{
    ASSERT(last <= n->view.commit_index);
    ASSERT(first == n->committed_index + 1);
    n->committed_index = last;
    latency_on_commit(n, last);
}

void log_route_on_installed(struct node *n, uint64_t index, uint64_t term)
{
    ASSERT(index <= n->saved.index);
    n->committed_index = max_u64(n->committed_index, index);
    if (index <= n->routed_index)
        return;
    advance(n, index, term);
    request_database_on_applied(n, index, ERR_LEADERSHIP_LOST, NULL);
    EACH_DATABASE (n, d)
        log_route_skip(d);
    env_turn_schedule(&n->turn);
}

static void entries_read(struct log_reader *l)
{
    if (l->rc == ERR_NOMEM || l->count == 0)
        env_halt(l->node->env, "committed entries cannot be read back for applying");
    log_route_start_next(l->node);
}

void log_route_start(struct node *n)
{
    n->routed_index = n->committed_index = n->saved.index;
    n->route->term = n->saved.term;
}

bool log_route_is_paused(const struct node *n)
{
    return n->route->paused_ns != 0;
}

bool log_route_is_reading(const struct node *n)
{
    return n->route->reader.busy;
}

uint64_t log_route_term(const struct node *n)
{
    return n->route->term;
}

struct wire_position log_route_last_led(const struct node *n)
{
    return (struct wire_position){n->route->led_index, n->route->led_term};
}

uint64_t log_route_bytes(const struct node *n)
{
    return n->route->bytes;
}

void log_route_bytes_reset(struct node *n)
{
    n->route->bytes = 0;
}

void node_on_applied(struct node *n, node_applied_fn *fn, void *ctx)
{
    n->route->on_applied = fn;
    n->route->on_applied_ctx = ctx;
}

static void init(struct node *n, void *memory)
{
    n->route = memory;
    n->route->reader.done = entries_read;
}

static void fini(struct node *n)
{
    log_reader_free(&n->route->reader);
}

const struct node_part apply_node_part = {
    .bytes = sizeof(struct log_route), .init = init, .fini = fini};
