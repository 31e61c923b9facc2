/* request_pages.c — the requests of librqlite (rq/wire/pages.h, docs/internals/programs.md). They are
 * routed like other reads and like the steps of other transactions, but they have no SQL and no sink: this
 * file makes their results. Their payloads were validated before node_submit. */
#include "request_module_int.h"

struct wire_pages_request request_pages_decode(const struct request_pending *req)
{
    struct wire_pages_request q;
    int rc = wire_pages_request_get(req->args.f.payload, &q);

    ASSERT(req->args.f.kind == WIRE_PAGES && rc == 0);
    return q;
}

static struct wire_version version_of(const struct database *d)
{
    const struct db_state *s = &d->state;

    return (struct wire_version){.cluster_id = d->node->cluster_id,
                                 .database_id = d->id,
                                 .index = s->transaction_index,
                                 .sum = s->main_sum,
                                 .page_count = (uint32_t)s->page_count};
}

static bool is_readable(const struct database *d)
{
    return d->phase == NODE_OPEN && database_access_allows(d, USE_READ_START);
}

/* A SYNC usually needs only memory. */
bool request_pages_start(struct request_pending *req)
{
    struct database *d = req->database;
    const struct wire_pages_request q = request_pages_decode(req);

    ASSERT(req->args.f.step == WIRE_STEP_NONE);
    req->read.version = version_of(d);
    req->read.run_started_ns = env_now_ns(d->env);
    /* A LOCK names its lease only to release it. The margin is for a job that starts late. */
    if (q.lease_id != 0 && q.operation != WIRE_PAGES_LOCK)
        d->leased_until_ns = req->read.run_started_ns +
                             (LIMIT_TRANSACTION_MS + (uint64_t)LEASE_CHECK_MS) * ENV_MS_NS;
    if (req->args.attaches)
        return true;
    /* These requests need a read connection, or must wait until the database is readable. */
    if (wire_pages_reads_version(q.operation) || !is_readable(d))
        return false;
    return db_pages_sync(d->db, &q, &req->read.version, false, &req->out) == 0;
}

bool node_attach(struct node *n, uint64_t database_id, struct db_local *r,
                 struct node_attachment *out)
{
    const struct database *d = database_find_open(n, database_id);

    if (!d || !is_readable(d))
        return false;
    *out = (struct node_attachment){.version = version_of(d),
                                    .changed_index = d->state.changed_index,
                                    .is_new = db_local_attach(r, d->db),
                                    .leads = n->view.role == RAFT_LEADER &&
                                             database_current_index(d) >= n->view.term_start_index};
    return true;
}

uint64_t request_pages_database_id(const struct request_pending *req)
{
    const struct wire_pages_request q = request_pages_decode(req);
    const bool continues = wire_pages_reads_version(q.operation) ||
                           wire_pages_has_changes(q.operation) || q.operation == WIRE_PAGES_HOLD;

    return continues ? q.version.database_id : 0;
}

void request_pages_read(struct request_pending *req, struct db_reader *reader)
{
    const struct wire_pages_request q = request_pages_decode(req);

    req->rc = wire_pages_reads_version(q.operation)
                  ? db_pages_read(reader, &q, &req->read.version, &req->out, &req->why)
                  : db_pages_sync(req->database->db, &q, &req->read.version, true, &req->out);
}

void request_pages_result(struct request_pending *req, const struct db_write *done, uint64_t index,
                          uint64_t sum)
{
    struct wire_pages_reply reply = {.format = req->args.f.payload.data[0],
                                     .version = {.index = index, .sum = sum}};

    ASSERT(done->of_program && buf_len(&req->out) == 0);
    if (done->replayed_index)
        reply.version = (struct wire_version){.index = done->replayed_index};
    if (done->aborted &&
        !req->cancel_text) /* otherwise it names the reason for losing the writer */
        req->cancel_text = "conflict: another client has written, or the writer was lost";
    wire_pages_reply_put(&req->out, &reply);
}

bool request_pages_grow(const struct request_pending *req)
{
    const struct wire_pages_request q = request_pages_decode(req);

    return wire_pages_has_changes(q.operation) && q.new_page_count > q.version.page_count;
}
