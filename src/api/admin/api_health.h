/* api_health.h — GET /health (reference/monitoring.md, "Conditions"). LOOP. */
#ifndef RQ_API_HEALTH_H
#define RQ_API_HEALTH_H

#include "api_int.h"
#include <rq/node/health.h>

/* Like node_health, also while the node is not open. The list may borrow from status. */
void api_health_list(const struct api *a, const struct node_status *status, bool only_own,
                     struct health_list *out);
#define API_HIDDEN_TEXT "see the log, or ask with the permission \"databases\""
/* For a request that was just authorized. Returns true if its user must get API_HIDDEN_TEXT instead
 * of a text that may name any database. */
bool api_health_hides_names(const struct api_request *r);
/* Writes the array `checklist` (api_checklist.c). */
void api_checklist_write(const struct api *a, const struct node_status *status,
                         struct json_writer *w);
void api_health(struct api_request *r); /* api_ready.c */
/* Responds with the conditions. status, checks: the result of /readyz. */
void api_health_reply(struct api_request *r, int status, struct slice checks);

#endif
