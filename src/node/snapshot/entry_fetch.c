/* entry_fetch.c — asks the other members, one after the other, for committed entries that this node lacks
 * (rq/node/entry_fetch.h), and serves their requests.
 *
 *   request:  u64 first index, u64 last index
 *   reply:    some of these entries, from the first on; empty: the log of the member lacks it */
#include "snapshot_module_int.h"
#include <rq/util/endian.h>

enum { REPLY_MS = 10 * 1000, REQUEST_BYTES = 2 * sizeof(uint64_t) };

/* ---- asking ---------------------------------------------------------------------------------- */

void entry_fetch_cancel(struct node *n)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;

    if (f->done)
        env_timer_disarm(&f->timer);
    f->done = NULL;
}

static void fetch_end(struct node *n, struct slice entries)
{
    const struct entry_fetch *f = &n->snapshot->entry_fetch;
    entry_fetch_fn *done = f->done;

    entry_fetch_cancel(n);
    done(f->ctx, entries);
}

static bool request_send(struct node *n, raft_id to)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;
    uint8_t body[REQUEST_BYTES];

    if (to == n->id || cluster_version_of_member(n, to).max < CLUSTER_VERSION_1_4)
        return false;
    f->conn = peer_conns_to(n, to);
    f->stream = peer_next_stream(n->peers);
    put_u64(body, f->first);
    put_u64(body + sizeof(uint64_t), f->last);
    return peer_send(n->peers, f->conn, WIRE_ENTRIES_REQ, f->stream,
                     slice_of(body, sizeof(body))) == 0;
}

/* Asks the member at f->position, or else the next one that can be asked. */
static void member_ask(struct node *n)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;
    const struct wire_conf *conf = node_conf(n);

    for (; f->asked_count < conf->count; f->position++) {
        f->asked_count++;
        if (request_send(n, conf->members[f->position % conf->count].id)) {
            env_timer_arm(&f->timer, REPLY_MS * ENV_MS_NS);
            return;
        }
    }
    fetch_end(n, slice_of(NULL, 0));
}

static void member_pass(struct env_timer *t)
{
    struct node *n = t->ctx;

    n->snapshot->entry_fetch.position++;
    member_ask(n);
}

void entry_fetch_begin(struct node *n, uint64_t first, uint64_t last, entry_fetch_fn *done,
                       void *ctx)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;

    ASSERT(!f->done);
    ASSERT(first <= last);
    f->first = first;
    f->last = last;
    f->asked_count = 0;
    f->done = done;
    f->ctx = ctx;
    env_timer_init(&f->timer, n->env, member_pass, n);
    member_ask(n);
}

static void reply_receive(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;

    if (!f->done || c != f->conn || frame->stream != f->stream)
        return;
    if (frame->body.len > 0)
        fetch_end(n, frame->body);
    else
        member_pass(&f->timer);
}

/* ---- serving --------------------------------------------------------------------------------- */

static void entries_send(void *ctx, const struct node_export_part *part)
{
    struct node *n = ctx;
    const struct entry_fetch *f = &n->snapshot->entry_fetch;

    if (n->phase == NODE_OPEN)
        (void)!peer_send(n->peers, f->served_conn, WIRE_ENTRIES_RES, f->served_stream,
                         part->rc ? slice_of(NULL, 0) : buf_slice(part->bytes));
}

/* Entries after routed_index may not be committed. */
static void request_serve(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    struct entry_fetch *f = &n->snapshot->entry_fetch;

    if (frame->body.len != REQUEST_BYTES)
        return;
    const uint64_t first = get_u64(frame->body.data);
    const uint64_t last = min_u64(get_u64(frame->body.data + sizeof(first)), n->routed_index);
    if (first < node_export_first_index(n) || first > last || n->snapshot->served.done) {
        (void)!peer_send(n->peers, c, WIRE_ENTRIES_RES, frame->stream, slice_of(NULL, 0));
        return;
    }
    f->served_conn = c;
    f->served_stream = frame->stream;
    node_export_serve(n, first, last, entries_send, n);
}

void entry_fetch_on_frame(struct node *n, peer_conn c, const struct wire_frame *frame)
{
    if (frame->kind == WIRE_ENTRIES_REQ)
        request_serve(n, c, frame);
    else
        reply_receive(n, c, frame);
}
