/* sim_failure — the code and the outcome of an error response (docs/reference/errors.md). All clients
 * believe the outcome, and the checks of the history then hold the server to it. */
#ifndef SIM_FAILURE_H
#define SIM_FAILURE_H

#include "sim_http_client.h"
#include <rq/wire/failure.h>

/* Returns what the headers say, or else the codes of libSQL. rc is 0 if the request has succeeded,
 * even if statements in it have failed. */
struct wire_failure sim_failure_of(const struct sim_answer *a);
/* Returns true if a fault or a limit can cause this response to a valid request. */
bool sim_failure_is_possible(const struct sim_answer *a);
/* Returns the outcome of a response that is known to be an error. It violates C15 if that error is
 * not possible, if its cause has not occurred, or if it cannot have that outcome. A failed statement
 * counts as not executed. */
enum wire_outcome sim_failure_check(const struct sim_answer *a);

static inline enum sim_op_end sim_failure_end(const struct sim_answer *a)
{
    return wire_changed_nothing(sim_failure_check(a)) ? SIM_END_FAIL : SIM_END_INFO;
}

#endif
