/* api_auto_backup.c — /auto-backup: makes the automatic backup now (reference/backups.md, "Uploads"). */
#include "api_int.h"

#include <inttypes.h>
#include <stdio.h>

static void not_leader_reply(struct api_request *r)
{
    if (api_relay_unless_leader(r))
        api_refuse(
            r, ERR_NOT_READY,
            "this leader makes no backups yet: it was just elected, or it waits for a restore");
}

static void backup_done(void *ctx, int rc, uint64_t index, const char *why)
{
    struct api_request *r = api_op_end(ctx);
    char body[48];

    mem_free(ctx);
    if (!r)
        return;
    (void)snprintf(body, sizeof(body), "{\"index\":%" PRIu64 "}", index);
    if (rc == 0)
        api_reply_json(r, slice_str(body));
    else if (rc == ERR_NOT_LEADER)
        not_leader_reply(r);
    else
        api_reply_error(r, rc == ERR_IO ? 500 : 503,
                        (struct wire_failure){rc, WIRE_OUTCOME_UNKNOWN}, why);
}

static bool follows_leader(struct node *n)
{
    struct node_status status;

    if (!n)
        return false;
    node_status_get(n, &status);
    return status.has_leader && status.role != RAFT_LEADER;
}

void api_auto_backup(struct api_request *r)
{
    const struct api_history *history = &r->conn->api->history;
    struct err_text why = {""};

    /* A replica never uploads, so it usually lacks -auto-backup. */
    if (!history->back_up && follows_leader(r->conn->api->node)) {
        not_leader_reply(r);
        return;
    }
    if (!history->back_up) {
        api_reply_error(r, 400, wire_refusal(ERR_NOT_SUPPORTED),
                        "there are no automatic backups: start the voters with -auto-backup");
        return;
    }
    struct api_op *op = api_op_begin(r, sizeof(*op));
    if (!op)
        return;
    api_op_watch_disks(op, true);
    const int rc = history->back_up(history->ctx, backup_done, op, &why);
    if (rc != 0)
        backup_done(op, rc, 0, why.text);
}
