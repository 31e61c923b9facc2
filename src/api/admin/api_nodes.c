/* api_nodes.c — GET /nodes and GET /leader: lists the members and checks if they are reachable
 * (docs/reference/http-api.md). All members are contacted in parallel. The response is sent when the
 * last one has replied or timed out. */
#include "api_int.h"

#include <rq/json/fields.h>
#include <rq/util/text.h>
#include <stdio.h>

struct nodes_op;

struct nodes_entry {
    struct nodes_op *op;
    struct node_member_view member;
    struct api_meta meta;
    bool done, reachable, leader, ready;
    uint64_t commit_index, applied_index;
    struct wire_usage usage;
    char api_url[WIRE_ADDR_MAX + 1], version[WIRE_TEXT_MAX + 1], error[WIRE_TEXT_MAX + 1];
    uint64_t elapsed_ns;
};

enum nodes_shape { NODES_BY_ID, NODES_LIST, NODES_LEADER };

struct nodes_op {
    struct api_op op; /* must be the first field */
    struct env *env;
    enum nodes_shape shape;
    uint64_t started_ns;
    uint32_t waiting; /* number of missing replies, plus one while requests are being sent */
    uint32_t count;
    uint64_t leader_term;  /* the highest in which a member leads */
    uint32_t behind_count; /* as reported by the leader */
    struct wire_behind behind[RAFT_NODES_MAX];
    struct nodes_entry entries[];
};

/* ---- writing --------------------------------------------------------------------------------- */

/* Writes how far a member is behind. Not in rqlite; omitted for other members. */
static void entry_write_behind(struct json_writer *w, const struct nodes_entry *e)
{
    raft_id id = wire_member_id(slice_str(e->member.name));
    for (uint32_t i = 0; i < e->op->behind_count; i++) {
        const struct wire_behind *b = &e->op->behind[i];
        if (b->id != id)
            continue;
        json_put_u64(w, "behind", b->entries);
        json_put_text(w, "behind_reason", wire_behind_text(b->why));
    }
}

static void usage_write(struct json_writer *w, const struct wire_usage *u)
{
    if (!u->known)
        return;
    json_put_u64(w, "dir_size", u->disk_bytes);
    json_put_u64(w, "memory", u->memory_bytes);
    if (u->contact_ms == UINT64_MAX)
        return;
    json_put_u64(w, "last_contact_ms", u->contact_ms);
}

static void versions_write(struct json_writer *w, struct version_range supported)
{
    if (supported.max == 0)
        return;
    json_put_u64(w, "cluster_version_min", supported.min);
    json_put_u64(w, "cluster_version_max", supported.max);
}

/* progress: also write the indexes and the usage of the member (docs/reference/http-api.md). */
static void entry_write(struct json_writer *w, const struct nodes_entry *e, bool progress)
{
    char duration[64];
    json_object_begin(w);
    json_put_text(w, "id", e->member.name);
    if (e->reachable)
        json_put_text(w, "api_addr", e->api_url);
    json_put_text(w, "addr", e->member.addr);
    json_put_text(w, "version", e->version);
    json_put_bool(w, "voter", e->member.voter);
    json_put_bool(w, "reachable", e->reachable);
    json_put_bool(w, "leader", e->leader);
    if (e->reachable) {
        json_put_seconds(w, "time", e->elapsed_ns);
        json_put_slice(w, "time_s",
                       slice_of(duration, http_duration_text((int64_t)e->elapsed_ns, duration)));
        if (progress) {
            json_put_bool(w, "ready", e->ready);
            json_put_u64(w, "commit_index", e->commit_index);
            json_put_u64(w, "applied_index", e->applied_index);
            usage_write(w, &e->usage);
            versions_write(w, e->member.versions);
        }
    } else {
        json_put_text(w, "error", e->error);
    }
    entry_write_behind(w, e);
    json_object_end(w);
}

static void nodes_write(struct json_writer *w, const struct nodes_op *op, bool progress)
{
    if (op->shape == NODES_LEADER) {
        entry_write(w, &op->entries[0], progress);
        return;
    }
    json_object_begin(w);
    if (op->shape == NODES_LIST) {
        json_key_str(w, "nodes");
        json_array_begin(w);
    }
    /* node_status orders the members by name. */
    for (uint32_t i = 0; i < op->count; i++) {
        if (op->shape == NODES_BY_ID)
            json_key_str(w, op->entries[i].member.name);
        entry_write(w, &op->entries[i], progress);
    }
    if (op->shape == NODES_LIST)
        json_array_end(w);
    json_object_end(w);
}

static void nodes_answered(struct nodes_op *op)
{
    if (--op->waiting > 0)
        return;
    struct api_request *r = api_op_end(&op->op);
    if (r) {
        struct buf text;
        struct json_writer w;
        buf_init(&text, 4 * 1024 * 1024);
        json_writer_init(&w, &text, api_params_has(&r->params, API_FLAG_PRETTY), 0);
        nodes_write(&w, op, api_params_has(&r->params, API_FLAG_PROGRESS));
        api_reply_buf(r, API_TYPE_JSON, &text);
        buf_fini(&text);
    }
    mem_free(op);
}

/* ---- requests to members --------------------------------------------------------------------- */

static void entry_done(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    struct nodes_entry *e = ctx;
    ASSERT(!e->done);
    e->done = true;
    e->elapsed_ns = env_now_ns(e->op->env) - e->op->started_ns;
    if (rc == 0) {
        e->reachable = true;
        e->ready = meta->ready;
        e->commit_index = meta->commit_index;
        e->applied_index = meta->applied_index;
        e->usage = meta->usage;
        /* A former leader may not know yet that it has a successor. */
        if (meta->leader && meta->term > e->op->leader_term) {
            for (uint32_t i = 0; i < e->op->count; i++)
                e->op->entries[i].leader = &e->op->entries[i] == e;
            e->op->leader_term = meta->term;
            e->op->behind_count = meta->behind_count;
            memcpy(e->op->behind, meta->behind, sizeof(e->op->behind));
        }
        text_copy(e->api_url, sizeof(e->api_url), meta->api_url);
        text_copy(e->version, sizeof(e->version), meta->version);
    } else {
        if (rc == ERR_TIMEOUT)
            why = "timeout waiting for node to respond";
        text_copy(e->error, sizeof(e->error), slice_str(text_or(why, err_text_of(rc))));
    }
    nodes_answered(e->op);
}

/* The client has disconnected: stops further attempts. */
static void nodes_disconnected(struct api_op *base)
{
    struct nodes_op *op = (struct nodes_op *)base;
    op->waiting++;
    for (uint32_t i = 0; i < op->count; i++)
        if (!op->entries[i].done)
            api_member_meta_give_up(&op->entries[i].meta);
    nodes_answered(op);
}

static void nodes_ask(struct nodes_op *op, const struct api_request *r)
{
    op->waiting = op->count + 1;
    op->op.disconnected = nodes_disconnected;
    for (uint32_t i = 0; i < op->count; i++) {
        struct nodes_entry *e = &op->entries[i];
        e->op = op;
        e->meta.done = entry_done;
        e->meta.ctx = e;
        api_member_meta_ask(&e->meta, r->conn->api, e->member.name, &r->params);
    }
    nodes_answered(op);
}

static struct nodes_op *nodes_op_new(struct api_request *r, enum nodes_shape shape, uint32_t max)
{
    struct nodes_op *op = api_op_begin(r, sizeof(*op) + max * sizeof(op->entries[0]));
    if (!op)
        return NULL;
    op->env = r->conn->api->env;
    op->shape = shape;
    op->started_ns = r->started_ns;
    return op;
}

void api_nodes(struct api_request *r)
{
    bool all = api_params_has(&r->params, API_FLAG_NONVOTERS);
    struct node_status status;
    if (r->params.ver.len > 0 && !text_is_one_of(r->params.ver, "1 2")) {
        api_refuse(r, ERR_INVALID, "ver must be 1 or 2");
        return;
    }
    if (!api_node_status(r->conn->api, &status)) {
        api_refuse(r, ERR_NOT_OPEN, "store nodes: store not open");
        return;
    }
    enum nodes_shape shape = slice_equal_str(r->params.ver, "2") ? NODES_LIST : NODES_BY_ID;
    struct nodes_op *op = nodes_op_new(r, shape, status.member_count);
    if (!op)
        return;
    for (uint32_t i = 0; i < status.member_count; i++)
        if (all || status.members[i].voter)
            op->entries[op->count++].member = status.members[i];
    nodes_ask(op, r);
}

/* GET /leader. POST is handled in api_members.c. */
void api_leader_get(struct api_request *r)
{
    struct node_status status;
    r->has_json_errors = true;
    if (!api_node_status(r->conn->api, &status) || !status.has_leader ||
        status.leader_name[0] == '\0') {
        api_leader_not_found(r, 503);
        return;
    }
    struct nodes_op *op = nodes_op_new(r, NODES_LEADER, 1);
    if (!op)
        return;
    op->count = 1;
    text_copy(op->entries[0].member.name, sizeof(op->entries[0].member.name),
              slice_str(status.leader_name));
    text_copy(op->entries[0].member.addr, sizeof(op->entries[0].member.addr),
              slice_str(status.leader_addr));
    op->entries[0].member.voter = true;
    nodes_ask(op, r);
}
