/* node_capture.c — connects change capture (rq/cdc.h) to the database and to the other members. */
#include "node_int.h"
#include <rq/util/endian.h>

enum { AT_WATERMARK = 1, AT_UNTIL = 9, MESSAGE_BYTES = 17 }; /* body of WIRE_CDC */
_Static_assert((int)RAFT_NODES_MAX <= (int)CDC_VOTERS_MAX, "all voters fit");

static bool sink_wanted(void *ctx, const char *table)
{
    const struct node_capture *c = ctx;
    return !c->config->wanted || c->config->wanted(c->config->ctx, table);
}

static void sink_append(void *ctx, uint64_t after, uint64_t through, struct slice lines)
{
    const struct node_capture *c = ctx;
    cdc_append(c->cdc, after, through, lines);
}

static int sink_sync(void *ctx, uint64_t through)
{
    const struct node_capture *c = ctx;
    return cdc_sync(c->cdc, through);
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

static int send_message(void *ctx, uint64_t to, const struct cdc_message *m)
{
    struct database *d = ctx;
    peer_conn c = peer_conns_to(d->node, to);
    uint8_t body[MESSAGE_BYTES] = {(uint8_t)m->kind};

    ASSERT(to != d->node->id);
    put_u64(body + AT_WATERMARK, m->watermark);
    put_u64(body + AT_UNTIL, m->until);
    return peer_send(d->node->peers, c, WIRE_CDC, 0, slice_of(body, sizeof(body)));
}

void node_capture_on_message(struct database *d, raft_id from, struct slice body)
{
    if (body.len < MESSAGE_BYTES || body.data[0] < CDC_MESSAGE_WATERMARK ||
        body.data[0] > CDC_MESSAGE_MISSING)
        return;
    struct cdc_message m = {.kind = (enum cdc_message_kind)body.data[0],
                            .watermark = get_u64(body.data + AT_WATERMARK),
                            .until = get_u64(body.data + AT_UNTIL)};
    if (d->capture.cdc && d->capture.config->post) {
        cdc_receive(d->capture.cdc, from, &m);
    } else if (m.kind == CDC_MESSAGE_DELIVER) {
        m.kind = CDC_MESSAGE_MISSING;
        (void)send_message(d, from, &m);
    }
}

void node_capture_update(struct database *d)
{
    if (d->capture.cdc)
        cdc_update(d->capture.cdc, d->request.apply.captured_index,
                   d->node->view.role == RAFT_LEADER);
}

static void job_ended(void *ctx)
{
    struct database *d = ctx;
    d->events->database_job_ended(d);
}

struct cdc *node_capture_enable(struct node *n, const struct cdc_config *config)
{
    struct node_capture *c = &n->default_db->capture;
    const struct cdc_owner owner = {.dir = n->dir,
                                    .name = n->name,
                                    .voters = voters,
                                    .send = send_message,
                                    .job_ended = job_ended,
                                    .ctx = n->default_db};

    ASSERT(n->phase == NODE_OPENING && !c->cdc);
    c->cdc = cdc_create(n->env, config, &owner);
    c->config = config;
    c->sink = (struct db_capture_sink){.row_ids_only = config->row_ids_only,
                                       .wanted = sink_wanted,
                                       .append = sink_append,
                                       .sync = sink_sync,
                                       .ctx = c};
    return c->cdc;
}
