/* database_watch.c — tells the operator which databases other than `default` are damaged, and which
 * one keeps the log from being compacted. /status has ids, because its reader may not be allowed to know
 * the names.
 *
 * The log may have the only copy of acknowledged writes. It is given up only if no member has an intact
 * snapshot to apply them to, the operator has had time, and its size endangers the other databases. */
#include "node_int.h"

enum { IDS_MAX = 8, ID_BYTES = 24, LOG_MS = 60 * 1000, LONG_LOG_FACTOR = 4 };

static bool is_beyond_repair(const struct database *d)
{
    struct node *n = d->node;
    const struct wire_conf *conf = node_conf(n);

    if (!conf || !repair_may_pause(d) || env_now_ns(n->env) < d->snapshot.repair.keep_log_ns ||
        d->snapshot.replace.step != REPLACE_IDLE)
        return false;
    for (uint32_t i = 0; i < conf->count; i++)
        if (conf->members[i].id != n->id && !peer_conns_to(n, conf->members[i].id))
            return false;
    /* Otherwise the stored snapshot may be intact, and a restart would apply the entries to it. */
    return !d->db || d->snapshot.receiver.met_damage || d->snapshot.repair.lacks_pages;
}

static void log_release(struct database *d)
{
    struct node *n = d->node;
    const uint64_t first = d->slot->unsaved_index, last = d->slot->routed_index;
    const bool is_long =
        disk_reserve_is_near(n) || n->replication.log.stat.disk_bytes / LONG_LOG_FACTOR >=
                                       n->config.limits.databases_log_bytes;

    if (!is_long || !is_beyond_repair(d) || !catalog_fetch_give_up(d, last))
        return;
    env_error(
        n->env, "store",
        "the entries %llu to %llu are no longer kept for the database %s, which no member can "
        "repair: drop it, and restore it from the archive or a backup",
        (unsigned long long)first, (unsigned long long)last, database_name(d));
    catalog_save_demand(n);
}

static void holder_report(struct node *n, const struct database_slot *s)
{
    struct database_watch *w = &n->databases.watch;
    const size_t len = strlen(w->trouble.text);
    const uint64_t now_ns = env_now_ns(n->env);

    (void)snprintf(w->trouble.text + len, sizeof(w->trouble.text) - len,
                   "%sthe log is kept from index %llu for the database with id %llu: %.180s",
                   len ? "; " : "", (unsigned long long)s->unsaved_index, (unsigned long long)s->id,
                   catalog_save_obstacle(s));
    if (s->unsaved_index > n->snapshot.catalog.compact_index ||
        (w->logged_ns && now_ns - w->logged_ns < LOG_MS * ENV_MS_NS))
        return;
    w->logged_ns = now_ns;
    env_error(
        n->env, "store",
        "the log has %llu MB, and grows until the database %s takes a snapshot or is dropped: %s",
        (unsigned long long)n->replication.log.stat.disk_bytes >> 20, s->record->database.name,
        catalog_save_obstacle(s));
}

void database_watch_check(struct node *n)
{
    struct database_watch *w = &n->databases.watch;
    const struct list *slots = &n->request.route.slots;
    const struct database_slot *holder = NULL;
    char ids[IDS_MAX * ID_BYTES] = "";

    w->damaged = 0;
    w->refuses_entries = false;
    w->trouble.text[0] = '\0';
    for (const struct list *l = slots->next; l != slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        const struct database *d =
            s->database && s->database->phase == NODE_OPEN ? s->database : NULL;
        if (!s->record)
            continue;
        if (d && s->unsaved_index)
            log_release(s->database);
        w->refuses_entries |= d && wal_pace_refuses_entries(d);
        if (d && d->snapshot.repair.text.text[0] && w->damaged++ < IDS_MAX)
            (void)snprintf(ids + strlen(ids), ID_BYTES, " %llu", (unsigned long long)s->id);
        if (s->unsaved_index && catalog_save_obstacle(s) &&
            (!holder || s->unsaved_index < holder->unsaved_index))
            holder = s;
    }
    if (w->damaged)
        (void)err_set(&w->trouble, 0, "damaged databases: %u (ids:%s)", w->damaged, ids);
    if (holder)
        holder_report(n, holder);
}
