/* api_json_tree.h — builds and writes the JSON document of /status (api_json_tree.c). Private to
 * src/api. */
#ifndef RQ_API_TREE_H
#define RQ_API_TREE_H

#include "api_int.h"

#include <rq/json/tree.h>

/* Members are written in the order in which they are added. Objects that are maps must get their
 * keys in ascending order (reference/monitoring.md, "Counters of rqlite"). parent may be NULL. */
cJSON *api_json_tree_object(cJSON *parent, const char *key);
cJSON *api_json_tree_array(cJSON *parent, const char *key);
/* key: NULL for an array. item: transferred, also if it cannot be added; NULL: memory was short. */
void api_json_tree_add(cJSON *parent, const char *key, cJSON *item);
void api_json_tree_text(cJSON *parent, const char *key, const char *value); /* NULL: "unknown" */
void api_json_tree_texts(cJSON *parent, const char *key, const char *const *values, uint32_t count);
void api_json_tree_bool(cJSON *parent, const char *key, bool value);
void api_json_tree_u64(cJSON *parent, const char *key, uint64_t value);
void api_json_tree_i64(cJSON *parent, const char *key, int64_t value);
void api_json_tree_duration(cJSON *parent, const char *key, int64_t ns); /* in the format of Go */
/* RFC 3339; 0: the year 1. */
void api_json_tree_wall(cJSON *parent, const char *key, int64_t wall_ns);
void api_json_tree_hex(cJSON *parent, const char *key, uint64_t value);
/* "4.1 kB": decimal units. */
void api_json_tree_bytes(cJSON *parent, const char *key, uint64_t bytes);

/* Appends the document without white space. Errors are in out->failed. */
void api_json_tree_write(struct buf *out, const cJSON *root);
/* Responds with the document, or with the part that the parameter `key` selects: compact, sorted,
 * with numbers converted to doubles (reference/monitoring.md, "Counters of rqlite"). root: transferred. */
void api_json_tree_reply(struct api_request *r, cJSON *root);

/* Adds "transactions": the open ones of a database (empty: `default`); absent if none of its
 * streams has a transaction, open or failed (api_stream.c). with_values: the client may read that
 * database, so it gets the SQL as it was sent. */
void api_streams_show(const struct api *a, struct slice database, cJSON *parent, bool with_values);
/* On the leader: returns a lease as GET /leases lists it; NULL without memory (api_leases.c). */
cJSON *api_lease_show(struct node *n, struct catalog_lease *l);
/* Adds store.snapshot (api_status_snapshot.c). */
void api_status_snapshot(cJSON *store, const struct api *a, const struct node_status *s);
/* Adds store and all its members (api_status_store.c). */
void api_status_store(cJSON *root, const struct api *a, const struct node_status *s);

#endif
