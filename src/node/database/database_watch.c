/* database_watch.c — tells the operator which databases are damaged, and which
 * one keeps the log from being compacted. The log is never given up for it: it may have the only copy
 * of acknowledged writes. /status has ids, because its reader may not be allowed to know the names. */
#include "database_module_int.h"

enum { IDS_MAX = 8, ID_BYTES = 24, LOG_MS = 60 * 1000 };

/* Reports that the database of s keeps the log from being compacted. */
static void holder_report(struct node *n, const struct database_slot *s)
{
    struct database_watch *w = &n->pool->watch;
    const size_t len = strlen(w->trouble.text);
    const uint64_t now_ns = env_now_ns(n->env);

    (void)snprintf(w->trouble.text + len, sizeof(w->trouble.text) - len,
                   "%sthe log is kept from index %llu for the database with id %llu: %.180s",
                   len ? "; " : "", (unsigned long long)s->unsaved_index, (unsigned long long)s->id,
                   catalog_save_obstacle(s));
    /* A compaction keeps the trailing entries anyway, so fewer are not worth an error. */
    if (n->routed_index - s->unsaved_index < n->config.snapshot.trailing ||
        (w->logged_ns && now_ns - w->logged_ns < LOG_MS * ENV_MS_NS))
        return;
    w->logged_ns = now_ns;
    env_error(
        n->env, "store",
        "the log has %llu MB, and grows until the database %s takes a snapshot or is dropped: %s",
        (unsigned long long)log_writer_stat(n)->disk_bytes >> 20, s->record->database.name,
        catalog_save_obstacle(s));
}

void database_watch_check(struct node *n)
{
    struct database_watch *w = &n->pool->watch;
    const struct list *slots = &n->databases.slots;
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
        w->refuses_entries |= d && wal_pace_refuses_entries(d);
        if (d && repair_damage(d)[0]) {
            if (w->damaged < IDS_MAX)
                (void)snprintf(ids + strlen(ids), ID_BYTES, " %llu", (unsigned long long)s->id);
            w->damaged++;
        }
        if (s->unsaved_index && catalog_save_obstacle(s) &&
            (!holder || s->unsaved_index < holder->unsaved_index))
            holder = s;
    }
    if (w->damaged)
        (void)err_set(&w->trouble, 0, "damaged databases: %u (ids:%s)", w->damaged, ids);
    if (holder && node_is_shared(n))
        holder_report(n, holder);
}

void database_watch_tick(struct node *n)
{
    const uint64_t now_ns = env_now_ns(n->env);
    const uint64_t limit_ns = n->config.heartbeat_timeout_ms * ENV_MS_NS;

    if (n->view.role != RAFT_LEADER || now_ns - n->pool->watch.lanes_ns < limit_ns / 20)
        return;
    n->pool->watch.lanes_ns = now_ns;
    EACH_DATABASE (n, d)
        if (d->phase == NODE_OPEN && d->obstacle.text[0])
            repair_yield_leadership(d);
}

bool database_watch_has_damage(const struct node *n)
{
    return n->pool->watch.damaged > 0;
}

bool database_watch_refuses_entries(const struct node *n)
{
    return n->pool->watch.refuses_entries;
}

const char *database_watch_trouble(const struct node *n)
{
    return n->pool->watch.trouble.text;
}
