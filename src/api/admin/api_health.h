/* api_health.h — GET /health (http-api.md §14.7). LOOP. */
#ifndef RQ_API_HEALTH_H
#define RQ_API_HEALTH_H

#include "api_int.h"

void api_health(struct api_request *r); /* api_ready.c */
/* Responds with the conditions. status, checks: the result of /readyz. */
void api_health_reply(struct api_request *r, int status, struct slice checks);

#endif
