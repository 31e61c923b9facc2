/* api_status_snapshot.c — /status, store.snapshot: whether the data of this node is undamaged, and
 * how many snapshots were sent and received. */
#include "api_json_tree.h"

void api_status_snapshot(cJSON *store, const struct api *a, const struct node_status *s)
{
    struct node_counters c;

    node_counters_get(a->node, &c);
    cJSON *stored = api_json_tree_object(store, "snapshot");
    cJSON *repairs = api_json_tree_object(stored, "repair");
    api_json_tree_u64(repairs, "begun", c.repairs_begun);
    api_json_tree_u64(repairs, "done", c.repairs);
    api_json_tree_u64(stored, "repaired_pages", c.repaired_pages);
    cJSON *scrub = api_json_tree_object(stored, "scrub");
    api_json_tree_u64(scrub, "damaged", c.scrub.damaged);
    api_json_tree_u64(scrub, "pages", c.scrub.pages);
    api_json_tree_u64(scrub, "passes", c.scrub.passes);
    api_json_tree_bool(stored, "serving", !s->repair.held);
    api_json_tree_text(stored, "state", s->repair.state == NODE_WHOLE ? "whole" : "damaged");
    if (s->repair.text && s->repair.text[0])
        api_json_tree_text(stored, "trouble", s->repair.text);
    cJSON *transfers = api_json_tree_object(stored, "transfers");
    api_json_tree_u64(transfers, "installed_in_place", c.snapshot_receive.in_place);
    api_json_tree_u64(transfers, "received_bytes", c.snapshot_receive.bytes);
    api_json_tree_u64(transfers, "received_failed", c.snapshot_receive.failed);
    api_json_tree_u64(transfers, "received_resumed", c.snapshot_receive.resumed);
    api_json_tree_bool(transfers, "receiving", s->transfers.receiving);
    api_json_tree_u64(transfers, "sending", s->transfers.sending);
    api_json_tree_u64(transfers, "sent_bytes", c.snapshot_send.bytes);
    api_json_tree_u64(transfers, "sent_failed", c.snapshot_send.failed);
    api_json_tree_u64(transfers, "sent_resumed", c.snapshot_send.resumed);
    api_json_tree_u64(transfers, "write_pause_ms", s->transfers.write_pause_ms);
}
