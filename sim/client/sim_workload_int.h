/* sim_workload_int.h — declarations shared by the files of the workload client. Files call only
 * files further down:
 *
 *      sim_transaction_client.c  the same for transactions, with sim_transaction_protocol.c
 *      sim_workload.c       think ─► choose ─► send ─► check the response ─► record ─► think
 *      sim_outcome.c        parses a response and decides how the operation ended
 *      sim_http_request.c   encodes an operation as an HTTP request
 *      sim_http_client.c    connections */
#ifndef SIM_CLIENT_INT_H
#define SIM_CLIENT_INT_H

#include "sim_http_client.h"

enum { REQUEST_BYTES_MAX = 4096, LARGE_ROWS_MAX = 1500 };

struct sim_http_request { /* one request, or several pipelined ones */
    char text[REQUEST_BYTES_MAX];
    size_t len;
};

/* Append a request. header: lines with their ends, or "". */
void sim_http_request_add(struct sim_http_request *q, const char *method, const char *target,
                          const char *header, const char *body);
/* Append the request for operation d. large_rows: number of rows for LARGE. Method, endpoint and
 * the place of the parameters are random. */
void sim_http_request_put(struct sim_http_request *q, const struct sim_client_op *d,
                          const struct sim_plan *plan, uint32_t large_rows, struct prng *rng);

/* Parse response a, store its values in d and return how d ended. A response that does not fit the
 * request is a violation. */
enum sim_op_end sim_outcome(struct sim *s, struct sim_client_op *d, uint32_t large_rows,
                            const struct sim_answer *a);
/* Reports an error text that no fault explains (S5, C14). */
void sim_outcome_check_error(struct sim *s, const char *text);
/* defects: the value of SIM_SQL_DEFECTS (S3). */
void sim_outcome_check_defects(struct sim *s, uint64_t defects);
/* An error with this text is a promise. */
#define SIM_NOTHING_CHANGED "nothing was changed"

#endif
