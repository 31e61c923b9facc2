/* api_activity.h — counts the reads and writes of clients for GET /activity and GET /metrics. LOOP. */
#ifndef RQ_API_ACTIVITY_H
#define RQ_API_ACTIVITY_H

#include "api_int.h"

/* Counts the last answer to a request. A transaction that succeeds counts once, at its end.
 *   has_sql_error  a statement has failed, which answer->rc does not show */
void api_activity_count(const struct api_request *r, const struct node_answer *answer,
                        bool has_sql_error);
/* The same for an answer in the format of api_encode.c. */
void api_activity_count_results(const struct api_request *r, const struct node_answer *answer);

#endif
