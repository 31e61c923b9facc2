/* node_capture.c — connects change capture (rq/cdc.h) to each open database and to the other members. */
#include "database_module_int.h"
#include <rq/node/identity.h>
#include <rq/util/endian.h>

/* The body of WIRE_CDC. */
enum { AT_WATERMARK = 1, AT_UNTIL = 9, AT_DATABASE = 17, MESSAGE_BYTES = 25 };
static_assert((int)RAFT_NODES_MAX <= (int)CDC_VOTERS_MAX, "all voters fit");

static int sink_wanted(void *ctx, const char *table, bool *out)
{
    const struct database *d = ctx;
    const struct cdc_config *config = d->node->databases.cdc.config;

    *out = true;
    return config->wanted ? config->wanted(config->ctx, table, out) : 0;
}

static void sink_append(void *ctx, uint64_t after, uint64_t through, struct slice lines)
{
    const struct database *d = ctx;
    cdc_append(d->capture.cdc, after, through, lines);
}

static int sink_sync(void *ctx, uint64_t through)
{
    const struct database *d = ctx;
    return cdc_sync(d->capture.cdc, through);
}

static uint32_t voters(void *ctx, uint64_t ids[CDC_VOTERS_MAX])
{
    const struct database *d = ctx;
    const struct wire_conf *conf = node_conf(d->node);
    uint32_t count = 0;

    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].voter && conf->members[i].id != d->node->id)
            ids[count++] = conf->members[i].id;
    return count;
}

static int frame_send(struct node *n, uint64_t id, raft_id to, const struct cdc_message *m)
{
    uint8_t body[MESSAGE_BYTES] = {(uint8_t)m->kind};

    ASSERT(to != n->id);
    put_u64(body + AT_WATERMARK, m->watermark);
    put_u64(body + AT_UNTIL, m->until);
    put_u64(body + AT_DATABASE, id);
    return peer_send(n->peers, peer_conns_to(n, to), WIRE_CDC, 0, slice_of(body, sizeof(body)));
}

static int owner_send(void *ctx, uint64_t to, const struct cdc_message *m)
{
    const struct database *d = ctx;
    return frame_send(d->node, d->id, to, m);
}

static void watermark_note(struct node *n, struct wire_database *d, uint64_t watermark)
{
    /* After a recovery of the cluster from this node, higher indexes belong to other entries. */
    watermark = watermark < n->catalog.index ? watermark : n->catalog.index;
    if (watermark <= d->local.delivered_index)
        return;
    n->catalog_is_changed |= d->local.delivered_index < d->last_index;
    d->local.delivered_index = watermark;
}

/* Watermarks are exchanged without opening a database. */
static void record_on_message(struct node *n, struct catalog_record *record, raft_id from,
                              const struct cdc_message *m)
{
    struct database *d = database_find_open(n, record->database.id);
    const struct cdc_message own = {.kind = CDC_MESSAGE_WATERMARK,
                                    .watermark = record->database.local.delivered_index};

    watermark_note(n, &record->database, m->watermark);
    /* The sender is behind, and a closed database has no cdc that could tell it so. */
    if (!d && m->watermark < own.watermark) {
        (void)frame_send(n, record->database.id, from, &own);
    } else if (m->kind == CDC_MESSAGE_DELIVER) {
        database_slot_want(n, record)->delivery =
            (struct delivery_request){from, m->until, env_now_ns(n->env)};
        if (d && d->applied_index < m->until)
            log_route_skip(d);
    }
    if (d)
        cdc_receive(d->capture.cdc, from, m);
}

void node_capture_on_message(struct node *n, raft_id from, struct slice body)
{
    const struct cdc_config *config = n->databases.cdc.config;

    if (body.len < MESSAGE_BYTES || body.data[0] < CDC_MESSAGE_WATERMARK ||
        body.data[0] > CDC_MESSAGE_DELIVERING)
        return;
    const uint64_t id = get_u64(body.data + AT_DATABASE);
    struct catalog_record *record = n->phase == NODE_OPEN ? catalog_find_id(&n->catalog, id) : NULL;
    struct cdc_message m = {.kind = (enum cdc_message_kind)body.data[0],
                            .watermark = get_u64(body.data + AT_WATERMARK),
                            .until = get_u64(body.data + AT_UNTIL)};
    if (config && config->post) {
        if (record)
            record_on_message(n, record, from, &m);
    } else if (m.kind == CDC_MESSAGE_DELIVER) {
        m.kind = CDC_MESSAGE_MISSING;
        (void)frame_send(n, id, from, &m);
    }
}

bool node_capture_delivers(const struct node *n)
{
    return n->view.role == RAFT_LEADER && node_original_id(n) == 0;
}

void node_capture_update(struct database *d)
{
    if (d->capture.cdc && d->phase == NODE_OPEN)
        cdc_update(d->capture.cdc, log_apply_captured_index(d), node_capture_delivers(d->node));
}

void node_capture_note(struct database *d)
{
    struct catalog_record *record = d->slot->record;
    uint64_t watermark, bytes;

    if (!record || !d->capture.cdc || !cdc_progress(d->capture.cdc, &watermark, &bytes))
        return;
    watermark_note(d->node, &record->database, watermark);
    d->node->catalog_is_changed |= record->database.local.changes_bytes != bytes;
    record->database.local.changes_bytes = bytes;
}

static void job_submit(void *database, struct env_job *job)
{
    database_job_submit(database, ENV_LANE_APPLY, job);
}

static void job_ended(void *ctx)
{
    struct database *d = ctx;

    database_gate_wake(d); /* a close also waits for cdc_idle */
    d->events->database_job_ended(d);
}

static const char *name_get(void *database)
{
    return database_name(database);
}

static uint64_t cluster_id_get(void *ctx)
{
    const struct database *d = ctx;
    return d->node->cluster_id;
}

void node_capture_create(struct database *d)
{
    struct cdc_common *common = &d->node->databases.cdc;
    const struct catalog_record *record = d->slot->record;

    ASSERT(!d->capture.cdc);
    if (!common->config)
        return;
    const struct cdc_owner owner = {.dir = d->dir,
                                    .name = d->node->name,
                                    .database_id = d->id,
                                    .is_pooled = d->is_pooled,
                                    .watermark =
                                        record ? record->database.local.delivered_index : 0,
                                    .database_name = name_get,
                                    .cluster_id = cluster_id_get,
                                    .submit = job_submit,
                                    .voters = voters,
                                    .send = owner_send,
                                    .job_ended = job_ended,
                                    .ctx = d};
    d->capture.cdc = cdc_create(d->env, common, &owner);
    d->capture.sink = (struct db_capture_sink){.row_ids_only = common->config->row_ids_only,
                                               .shadow_tables = common->config->shadow_tables,
                                               .wanted = sink_wanted,
                                               .append = sink_append,
                                               .sync = sink_sync,
                                               .ctx = d};
}

struct cdc *node_capture_enable(struct node *n, const struct cdc_config *config)
{
    ASSERT(n->phase == NODE_OPENING);
    cdc_common_init(&n->databases.cdc, config);
    node_capture_create(n->default_db);
    return n->default_db->capture.cdc;
}

void node_capture_start(struct database *d)
{
    struct list *readers = &d->node->pool->capture.readers;

    if (!d->capture.cdc)
        return;
    node_capture_update(d);
    if (d->slot->delivery.from && d->slot->record)
        cdc_receive(d->capture.cdc, d->slot->delivery.from,
                    &(struct cdc_message){CDC_MESSAGE_DELIVER,
                                          d->slot->record->database.local.delivered_index,
                                          d->slot->delivery.until});
    for (struct list *l = readers->next, *next; l != readers; l = next) {
        struct cdc_reader *r = LIST_ENTRY(l, struct cdc_reader, link);
        next = l->next;
        if (r->database_id == d->id) {
            list_remove(l);
            cdc_read(d->capture.cdc, r);
        }
    }
}
