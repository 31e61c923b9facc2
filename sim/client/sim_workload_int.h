/* sim_workload_int.h — declarations shared by the files of the workload client. Files call only
 * files further down:
 *
 *      sim_transaction_client.c  the same for transactions, with sim_transaction_protocol.c
 *      sim_workload.c       think ─► choose ─► send ─► check the response ─► record ─► think
 *      sim_outcome.c        parses a response and decides how the operation ended
 *      sim_failure.c        the code and the outcome of an error response
 *      sim_http_request.c   encodes an operation as an HTTP request
 *      sim_http_client.c    connections */
#ifndef SIM_CLIENT_INT_H
#define SIM_CLIENT_INT_H

#include "sim_failure.h"
#include "sim_http_client.h"

enum { LARGE_ROWS_MAX = 1500 };

/* Append the request for operation d. large_rows: number of rows for LARGE. Method, endpoint and
 * the place of the parameters are random. */
void sim_http_request_put(struct sim_text *q, const struct sim_http_client *t,
                          const struct sim_client_op *d, uint32_t large_rows, struct prng *rng);

/* Parse response a, store its values in d and return how d ended. A response that does not fit the
 * request is a violation. */
enum sim_op_end sim_outcome(struct sim *s, struct sim_client_op *d, uint32_t large_rows,
                            const struct sim_answer *a);
/* defects: the value of SIM_SQL_DEFECTS (S3). */
void sim_outcome_check_defects(struct sim *s, uint64_t defects);

#endif
