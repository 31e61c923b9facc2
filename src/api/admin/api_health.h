/* api_health.h — GET /health (http-api.md §14.7). LOOP. */
#ifndef RQ_API_HEALTH_H
#define RQ_API_HEALTH_H

#include "api_int.h"
#include <rq/node/health.h>

/* Like node_health, also while the node is not open. The list may borrow from status. */
void api_health_list(const struct api *a, const struct node_status *status, bool only_own,
                     struct health_list *out);
void api_health(struct api_request *r); /* api_ready.c */
/* Responds with the conditions. status, checks: the result of /readyz. */
void api_health_reply(struct api_request *r, int status, struct slice checks);

#endif
