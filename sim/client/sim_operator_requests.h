/* sim_operator_requests — requests with the responses that http-api.md specifies for them. */
#ifndef SIM_OPERATOR_REQUESTS_H
#define SIM_OPERATOR_REQUESTS_H

#include <rq/util/prng.h>

/* What sim_operator_client.c does in addition. The responses up to RUNNING are JSON. */
enum sim_operator_check {
    SIM_CHECK_NOTHING,
    SIM_CHECK_STATUS,
    SIM_CHECK_NODES,
    SIM_CHECK_HISTORY,
    SIM_CHECK_WRITERS,
    SIM_CHECK_RUNNING,
    SIM_CHECK_METRICS,
    SIM_CHECK_CONSOLE,
    SIM_CHECK_READY,
    SIM_CHECK_TRANSFER, /* it is a fault of that family */
};

struct sim_operator_request {
    const char *method; /* NULL: target is the complete request */
    const char *target;
    const char *header, *body; /* NULL: none */
    /* One of them, or an error of sim_failure.h. text: a pattern for sim_json_matches if it is an
     * object; otherwise a part of the body; "": the body is empty. */
    struct sim_expected {
        int status;
        const char *text;
    } expected[5];
    enum sim_operator_check check;
    bool needs_quiet; /* after a fault or without a leader, any status from 500 on is possible */
};

/* The result is static. */
const struct sim_operator_request *sim_operator_request_draw(struct prng *rng);

#endif
