/* health.h — the conditions of the cluster, as one node knows them
 * (use/troubleshooting.md, "Ask the cluster"). LOOP only.
 * The functions wait neither for the disk nor for other members. */
#ifndef RQ_NODE_HEALTH_H
#define RQ_NODE_HEALTH_H

#include <rq/health.h>

struct node;

/* Fills the list, whose texts are borrowed until the caller returns to the loop. only_own: without
 * the conditions that other members have reported. */
void node_health(const struct node *n, bool only_own, struct health_list *out);
/* Returns true, and the reason, if a condition keeps this node from being ready. The caller checks
 * that there is a leader. */
bool node_health_is_unready(const struct node *n, struct err_text *why);
/* Returns true, and the reason, if this node should not even get reads of its own copy. */
bool node_health_cannot_read(const struct node *n, struct err_text *why);
/* Returns true if this node may get no new entries: it is not ready, or has had no leader for longer than an
 * election takes. */
bool node_health_is_cut_off(const struct node *n);
/* Returns the index up to which the node counts as current. That is its applied index, but without
 * the databases other than `default` that are behind only because of their own work. */
uint64_t node_health_current_index(const struct node *n);

#endif
