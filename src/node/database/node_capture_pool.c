/* node_capture_pool.c — opens a closed database when its stored changes need that, and limits the
 * changes of all databases other than `default` together.
 *
 * Neither readers nor undelivered changes keep a database open. Its record in the catalog tells
 * whether a reader lacks entries, whether the endpoint does, and how large the files are. For the last
 * two, a few databases at a time are *visited*, in turn, so a failing endpoint occupies few places. */
#include "database_module_int.h"

#include <rq/node/webhook.h>

enum { STEP_RECORDS = 4096, VISIT_S = 30, PLACES_SHARE = 4 };
enum { SHARE_MIN_BYTES = 1024, LOWER_INTERVALS = 3 };

/* ---- readers --------------------------------------------------------------------------------- */

uint64_t node_capture_position(const struct node *n, const struct catalog_record *record)
{
    const struct database_slot *s = record->ctx;
    const uint64_t index =
        s && !database_slot_is_empty(s) ? s->entries[s->first].index - 1 : n->routed_index;

    return index > record->database.id ? index : record->database.id;
}

void node_capture_read(struct node *n, struct cdc_reader *r)
{
    struct catalog_record *record = catalog_find_id(&n->catalog, r->database_id);

    if (record && n->phase == NODE_OPEN && r->after < record->database.last_index)
        (void)database_slot_want(n, record);
    struct database *d = database_find_open(n, r->database_id);
    if (d)
        cdc_read(d->capture.cdc, r);
    else
        list_push_back(&n->pool->capture.readers, &r->link);
}

/* Retries the readers that wait at closed databases, and ends those of dropped ones. */
static void readers_check(struct node *n)
{
    struct list all;

    list_init(&all);
    for (struct list *l; (l = list_pop_front(&n->pool->capture.readers));)
        list_push_back(&all, l);
    for (struct list *l; (l = list_pop_front(&all));) {
        struct cdc_reader *r = LIST_ENTRY(l, struct cdc_reader, link);
        /* An id is the index of the creating entry, so a higher one may not have arrived yet. */
        if (r->database_id > n->catalog.index || catalog_find_id(&n->catalog, r->database_id))
            node_capture_read(n, r);
        else
            r->done(r, NULL);
    }
}

/* ---- disk space ------------------------------------------------------------------------------ */

/* Returns the next lower limit for one database, but at least its equal part of the total. */
static uint64_t lowered(uint64_t bytes, uint64_t total, uint32_t count)
{
    const uint64_t least = total / count > SHARE_MIN_BYTES ? total / count : SHARE_MIN_BYTES;

    return bytes / 4 * 3 > least ? bytes / 4 * 3 : least;
}

/* The databases with the most changes lose them first: the delivered ones above half of
 * queue_bytes, and also the others above all of it. */
static void share_update(struct node *n)
{
    const struct cdc_config *config = n->databases.cdc.config;
    const struct disk_space space = disk_reserve_space(n);
    struct capture_pool *p = &n->pool->capture;
    const struct capture_sum *sum = &p->sum;
    const uint64_t now_ns = env_now_ns(n->env), former = p->share.retention_bytes;
    uint64_t total = config->queue_bytes / 2;

    if (space.free_bytes < 3 * space.reserve_bytes && space.reserve_bytes / 4 < total)
        total = space.reserve_bytes / 4;
    if (sum->bytes <= total) {
        p->share = (struct cdc_share){0};
        return;
    }
    if (former == 0 ||
        (now_ns - p->lowered_ns) / LOWER_INTERVALS >= config->watermark_interval_ns) {
        p->share.retention_bytes =
            lowered(former && former < sum->largest ? former : sum->largest, total, sum->count);
        p->lowered_ns = now_ns;
    }
    p->share.queue_bytes = sum->bytes > config->queue_bytes && sum->largest > SHARE_MIN_BYTES
                               ? lowered(sum->largest, config->queue_bytes, sum->count)
                               : 0;
}

/* Sums the stored changes for share_update, in steps, so that a large catalog does not block the
 * LOOP. */
static void sum_continue(struct node *n)
{
    struct capture_sum *sum = &n->pool->capture.sum;

    for (uint32_t i = 0; i < STEP_RECORDS && sum->next < n->catalog.count; i++) {
        const struct wire_database *d = &n->catalog.by_id[sum->next++]->database;
        const uint64_t bytes = d->local.changes_bytes;
        sum->undelivered_count += d->id != 0 && d->local.delivered_index < d->last_index;
        sum->bytes += bytes;
        sum->count += bytes > 0;
        if (bytes > sum->largest)
            sum->largest = bytes;
    }
    if (sum->next < n->catalog.count)
        return;
    share_update(n);
    n->pool->capture.undelivered_count = sum->undelivered_count;
    *sum = (struct capture_sum){0};
}

/* ---- visits ---------------------------------------------------------------------------------- */

static bool needs_visit(const struct node *n, const struct wire_database *d)
{
    const struct cdc_share *share = &n->pool->capture.share;
    const bool undelivered =
        n->databases.cdc.config->post && d->local.delivered_index < d->last_index;
    const uint64_t bytes_max = undelivered ? share->queue_bytes : share->retention_bytes;

    /* Above queue_bytes, deleting must not wait for an endpoint that fails. */
    return (undelivered && node_capture_delivers(n) && share->queue_bytes == 0) ||
           (bytes_max && d->local.changes_bytes > bytes_max);
}

/* Returns the next closed database that needs a visit; NULL: none within *steps records. */
static struct catalog_record *visit_find(struct node *n, uint32_t *steps)
{
    struct capture_pool *p = &n->pool->capture;

    for (; *steps > 0; --*steps) {
        p->visit_next = (p->visit_next + 1) % n->catalog.count;
        struct catalog_record *record = n->catalog.by_id[p->visit_next];
        if (!record->ctx && needs_visit(n, &record->database))
            return record;
    }
    return NULL;
}

static void visits_continue(struct node *n)
{
    const uint64_t now_ns = env_now_ns(n->env);
    uint32_t steps = n->catalog.count < STEP_RECORDS ? n->catalog.count : STEP_RECORDS;

    for (uint32_t i = 0; i < CAPTURE_VISITS && i <= n->config.limits.open_databases / PLACES_SHARE;
         i++) {
        struct capture_visit *v = &n->pool->capture.visits[i];
        struct catalog_record *record = v->id ? catalog_find_id(&n->catalog, v->id) : NULL;
        if (!record || now_ns >= v->until_ns || !needs_visit(n, &record->database)) {
            record = visit_find(n, &steps);
            *v = (struct capture_visit){record ? record->database.id : 0,
                                        now_ns + VISIT_S * ENV_S_NS};
        }
        if (record)
            (void)database_slot_want(n, record);
    }
}

/* The leader repeats its request at each interval, as long as it needs this node. */
static bool delivers_for_leader(const struct database *d)
{
    const struct delivery_request *r = &d->slot->delivery;

    return r->from && (env_now_ns(d->env) - r->received_ns) / 2 <
                          d->node->databases.cdc.config->watermark_interval_ns;
}

/* A size limit deletes no undelivered changes: a failure of the endpoint is not caused by the tenant. */
static struct cdc_share share_of(const struct database *d)
{
    struct cdc_share share = d->node->pool->capture.share;
    const uint64_t bytes = atomic_load(&d->space.working_bytes);

    if (bytes && (share.retention_bytes == 0 || bytes < share.retention_bytes))
        share.retention_bytes = bytes;
    return share;
}

void node_capture_pool_check(struct node *n)
{
    if (!n->databases.cdc.config)
        return;
    EACH_DATABASE (n, d) {
        if (!d->is_pooled || d->phase != NODE_OPEN)
            continue;
        if (delivers_for_leader(d))
            database_touch(d);
        node_capture_note(d);
        cdc_share_set(d->capture.cdc, share_of(d));
    }
    readers_check(n);
    sum_continue(n);
    visits_continue(n);
}

void node_webhook(const struct node *n, struct node_webhook *out)
{
    *out = (struct node_webhook){.configured =
                                     n->databases.cdc.config && n->databases.cdc.config->post};
    if (!out->configured || n->phase != NODE_OPEN)
        return;
    const struct cdc *c = n->default_db->capture.cdc;
    out->backlog_entries = cdc_backlog(c);
    out->backlog_databases = n->pool->capture.undelivered_count + (out->backlog_entries > 0);
    out->failing_ns = cdc_failing_ns(c, &out->cause);
}
