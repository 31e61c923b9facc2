/* request_pages.c — the requests of librqlite (rq/wire/pages.h, docs/decisions/0036). They are routed
 * like other reads and like the steps of other transactions, but they have no SQL and no sink: this
 * file makes their results. Their payloads were validated before node_submit. */
#include "node_int.h"

static struct wire_pages_request decode(const struct request_pending *w)
{
    struct wire_pages_request q;
    int rc = wire_pages_request_get(w->args.f.payload, &q);

    ASSERT(w->args.f.kind == WIRE_PAGES && rc == 0);
    return q;
}

/* A SYNC usually needs only memory. */
bool request_pages_start(struct request_pending *w)
{
    struct node *n = w->node;
    const struct db_state *s = &n->request.apply.state;
    const struct wire_pages_request q = decode(w);

    ASSERT(w->args.f.step == WIRE_STEP_NONE);
    w->read.version = (struct wire_version){n->cluster_id, s->transaction_index, s->main_sum,
                                            (uint32_t)s->page_count};
    w->read.run_started_ns = env_now_ns(n->env);
    return q.operation != WIRE_PAGES_READ && n->phase == NODE_OPEN &&
           database_access_allows(n, USE_READ_START) &&
           db_pages_sync(n->db, &q.version, &w->read.version, false, &w->out) == 0;
}

void request_pages_read(struct request_pending *w)
{
    const struct wire_pages_request q = decode(w);

    w->rc = q.operation == WIRE_PAGES_READ
                ? db_pages_read(w->reader->reader, &q, &w->read.version, &w->out, &w->why)
                : db_pages_sync(w->node->db, &q.version, &w->read.version, true, &w->out);
}

void request_pages_result(struct request_pending *w, const struct db_write *done, uint64_t index,
                          uint64_t sum)
{
    struct wire_pages_reply reply = {.version = {.index = index, .sum = sum}};

    ASSERT(done->of_program && buf_len(&w->out) == 0);
    if (done->replayed_index)
        reply.version = (struct wire_version){.index = done->replayed_index};
    if (done->aborted)
        w->cancel_text = "conflict: another client has written";
    wire_pages_reply_put(&w->out, &reply);
}

bool request_pages_grow(const struct request_pending *w)
{
    const struct wire_pages_request q = decode(w);

    return q.page_count > q.version.page_count;
}
