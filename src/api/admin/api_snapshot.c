/* api_snapshot.c — /snapshot and /reap (reference/daemon.md, "Snapshots"). */
#include "api_int.h"

static void snapshot_done(void *ctx, int rc, const char *why)
{
    struct api_op *op = ctx;
    struct api_request *r = api_op_end(op);
    if (r && rc == ERR_EXISTS)
        api_reply_empty(r, 204);
    else if (r && rc != 0)
        api_reply_error(r, rc == ERR_NOT_READY ? 503 : 500, wire_refusal(rc),
                        why); /* no data changes */
    else if (r)
        api_reply_empty(r, 200);
    mem_free(op);
}

/* A value of trailing_logs that is not positive means the configured value
 * (reference/http-api.md, "Query parameters"). */
void api_snapshot(struct api_request *r)
{
    struct api *a = r->conn->api;
    int64_t given = r->params.trailing_logs;
    struct api_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    api_op_watch_disks(op, false);
    uint64_t trailing =
        given > 0 ? (uint64_t)given : node_snapshot_trailing(a->facts.snapshot_threshold);
    int rc = a->node ? node_snapshot(a->node, trailing, snapshot_done, op) : ERR_NOT_READY;
    if (rc != 0)
        snapshot_done(op, rc, rc == ERR_BUSY ? "snapshot already in progress" : NULL);
}

/* There is one stored snapshot, which each new one replaces, so nothing can be removed. */
void api_reap(struct api_request *r)
{
    static const char none[] = "{\"snapshots_reaped\":0,\"wals_checkpointed\":0}\n";
    api_reply_json(r, slice_str(none));
}
