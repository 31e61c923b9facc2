/* api_imitation.h — keys of /debug/vars and /status that exist only because rqlite has them. */
#ifndef RQ_API_IMITATION_H
#define RQ_API_IMITATION_H

#include "api_json_tree.h"

/* All maps of /debug/vars, in ascending order; the last name is NULL. A key for which api_vars.c
 * has no value stays 0. */
struct api_imitation_map {
    const char *name;
    const char *keys; /* in ascending order, separated by spaces; NULL: it is not a map */
};
extern const struct api_imitation_map api_imitation_vars[];

/* Each adds members to the object of /status that its first parameter names. */
void api_imitation_runtime(cJSON *root, const struct api_facts *f);
void api_imitation_peer_pools(cJSON *cluster, const struct node_status *s);
void api_imitation_sqlite_pools(cJSON *sqlite, const struct api *a, const struct node_status *s);
void api_imitation_transaction(cJSON *sqlite);
void api_imitation_bolt(cJSON *raft);
void api_imitation_snapshot_versions(cJSON *raft);
void api_imitation_marshaler(cJSON *store);
void api_imitation_observer(cJSON *store, const struct api *a);
void api_imitation_snapshot_cas(cJSON *store);

#endif
