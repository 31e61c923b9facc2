/* api_stall.c — ends the requests whose operation waits for a disk that hangs: loads, snapshots,
 * change streams and the like (internals/runtime.md, "Operations that hang"). request_stall.c does
 * that for node_submit. */
#include "api_int.h"

#include <rq/env_watch.h>
#include <rq/util/clamp.h>

enum { STREAM_CHECK_MS = 1000 }; /* many streams can be open for days */

static void check(struct api_op *op, uint64_t stalled_ns)
{
    static const char text[] = "timed out without progress: a disk of this node does not respond; "
                               "the request may have been executed";
    struct api_conn *c = op->conn;
    struct api_request *r = &c->request;
    const uint64_t age_ns = env_now_ns(c->api->env) - r->started_ns;

    if (!env_stall_exceeds(stalled_ns, age_ns, api_params_timeout_ms(&r->params))) {
        api_conn_check_within(c, r->in_parts ? STREAM_CHECK_MS : ENV_STALL_CHECK_MS);
    } else if (r->in_parts) {
        api_reply_abort(r, "a disk of this node does not respond");
    } else {
        (void)api_op_end(op);
        if (op->disconnected)
            op->disconnected(op);
        api_reply_error(r, 500, (struct wire_failure){ERR_TIMEOUT, WIRE_OUTCOME_UNKNOWN}, text);
    }
}

static void own_disk_check(struct api_op *op)
{
    check(op, env_disk_wait_ns(op->conn->api->env));
}

static void all_disks_check(struct api_op *op)
{
    struct env *e = op->conn->api->env;

    check(op, max_u64(env_disk_wait_ns(e), env_other_disk_wait_ns(e)));
}

void api_op_watch_disks(struct api_op *op, bool with_backups)
{
    op->check = with_backups ? all_disks_check : own_disk_check;
    api_conn_check_within(op->conn, ENV_STALL_CHECK_MS);
}
