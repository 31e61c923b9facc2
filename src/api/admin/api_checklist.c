/* api_checklist.c — what the configuration of this node lacks for production (docs/reference/monitoring.md).
 * Called by api_health.c.
 *
 * These findings are no conditions: each may be intended, as on the machine of a developer, and none
 * ends by itself, so an alert would only be ignored. */
#include "api_health.h"

#include <rq/json/fields.h>

enum { VOTERS_MIN = 3 }; /* of a cluster that tolerates a failure */

/* Returns true if the node knows its members, and too few of them vote. */
static bool lacks_voters(const struct node_status *s)
{
    uint32_t voters = 0;

    for (uint32_t i = 0; i < s->member_count; i++)
        voters += s->members[i].voter;
    return voters > 0 && voters < VOTERS_MIN;
}

void api_checklist_write(const struct api *a, const struct node_status *status,
                         struct json_writer *w)
{
    const struct api_checklist_facts *f = &a->facts.checklist;
    const struct {
        bool applies;
        const char *name, *cause, *remedy;
    } items[] = {
        {f->admits_strangers && auth_queue_lets_anyone_write(a->auth_queue), "no_credentials",
         "other machines can reach the HTTP port, and change data without a password",
         "Use -auth, and let the user * change nothing (docs/use/security.md)."},
        {f->lacks_https, "no_tls",
         "other machines can reach the HTTP port, and its traffic is not encrypted",
         "Use -http-cert and -http-key, unless only a proxy with TLS can reach the port."},
        {f->lacks_node_credentials, "raft_port_open",
         "other machines can reach the Raft port, and read and change all data through it",
         "Use -node-secret-file without -raft-insecure, or -node-verify-client."},
        {f->lacks_backup, "no_backup", "this node makes no automatic backups",
         "Give all voters -auto-backup (docs/use/backups.md)."},
        {lacks_voters(status), "no_redundancy",
         "the cluster has fewer than three voters, so it stops when one of them fails",
         "Add voters on other machines (docs/use/members.md)."},
    };

    json_array_begin(w);
    for (size_t i = 0; i < sizeof(items) / sizeof(items[0]); i++) {
        if (!items[i].applies)
            continue;
        json_object_begin(w);
        json_put_text(w, "name", items[i].name);
        json_put_text(w, "cause", items[i].cause);
        json_put_text(w, "remedy", items[i].remedy);
        json_object_end(w);
    }
    json_array_end(w);
}
