/* change_watch.c — tells clients that follow a database when it has changed (struct node_watch).
 *
 * A watch refers to its database by id, so the database may be closed meanwhile: its next entry
 * opens it again. */
#include "read_module_int.h"

static struct list *bucket_of(struct node *n, uint64_t id)
{
    return &n->read->watches[id % WATCH_BUCKETS];
}

void change_watch_init(struct node *n)
{
    for (uint64_t i = 0; i < WATCH_BUCKETS; i++)
        list_init(bucket_of(n, i));
}

bool node_watch_begin(struct node *n, struct node_watch *w)
{
    const struct database *d = database_find_open(n, w->database_id);

    ASSERT(w->changed && list_empty(&w->link));
    if (n->phase != NODE_OPEN || !d || d->state.transaction_index > w->index)
        return false;
    list_push_back(bucket_of(n, w->database_id), &w->link);
    return true;
}

/* A callback may end other watches, so those that are due are collected first. */
static void bucket_notify(struct list *bucket,
                          bool (*is_due)(const struct node_watch *w, const void *ctx),
                          const void *ctx)
{
    struct list due;

    list_init(&due);
    for (struct list *l = bucket->next, *next; l != bucket; l = next) {
        next = l->next;
        if (is_due(LIST_ENTRY(l, struct node_watch, link), ctx)) {
            list_remove(l);
            list_push_back(&due, l);
        }
    }
    for (struct list *l; (l = list_pop_front(&due));) {
        struct node_watch *w = LIST_ENTRY(l, struct node_watch, link);
        w->changed(w);
    }
}

static bool is_behind(const struct node_watch *w, const void *ctx)
{
    const struct database *d = ctx;

    return w->database_id == d->id && w->index < d->state.transaction_index;
}

void node_observe(struct node *n, const struct node_observer *o)
{
    n->read->observer = o;
}

void change_watch_on_applied(struct database *d)
{
    const struct node_observer *o = d->node->read->observer;
    const uint64_t index = d->state.changed_index;

    bucket_notify(bucket_of(d->node, d->id), is_behind, d);
    if (o && index > d->read->observed_index && !database_slot_is_dropped(d->slot)) {
        d->read->observed_index = index;
        o->database_changed(o->ctx, database_name(d), index);
    }
}

/* Returns true if the node stops, or the watched database was dropped or has just been altered. */
static bool is_obsolete(const struct node_watch *w, const void *ctx)
{
    const struct node *n = ctx;

    if (n->phase != NODE_OPEN)
        return true;
    const struct catalog_record *record = catalog_find_id(&n->catalog, w->database_id);
    return !record || record->database.altered_index == n->routed_index;
}

void change_watch_check(struct node *n)
{
    for (uint64_t i = 0; i < WATCH_BUCKETS; i++)
        bucket_notify(bucket_of(n, i), is_obsolete, n);
}

void change_watch_report_catalog(struct node *n)
{
    if (n->read->observer)
        n->read->observer->catalog_changed(n->read->observer->ctx);
}

void change_watch_report_leader(struct node *n)
{
    if (n->read->observer)
        n->read->observer->leader_changed(n->read->observer->ctx);
}
