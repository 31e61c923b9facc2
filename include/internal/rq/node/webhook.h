/* webhook.h — the state of the delivery of row changes to the endpoint of -cdc-config. LOOP. */
#ifndef RQ_NODE_WEBHOOK_H
#define RQ_NODE_WEBHOOK_H

#include <stdint.h>

struct node;

struct node_webhook {
    bool configured;            /* false: all other fields are 0 */
    uint64_t backlog_entries;   /* of the log, from the watermark of `default` to its last change */
    uint32_t backlog_databases; /* that have undelivered changes, including `default` */
    uint64_t failing_ns;        /* for so long this node has tried in vain; 0: it has no failure */
    const char *cause;          /* of that failure; borrowed for this turn */
};
void node_webhook(const struct node *n, struct node_webhook *out);

#endif
