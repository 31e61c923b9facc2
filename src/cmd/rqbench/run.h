/* run.h — sends requests over several connections and measures them.
 *
 * Closed loop: a connection sends its next request when the response to the last one has arrived.
 * Open loop (rate > 0): requests have planned times, and latency counts from the planned time. A
 * request that has to wait because all connections are busy counts as slow. Otherwise a server that
 * stops for a second would affect one sample only, instead of all samples of this second. */
#ifndef BENCH_RUN_H
#define BENCH_RUN_H

#include "latency.h"
#include "workload.h"
#include <rq/http_client.h>

enum { RUN_REASONS_MAX = 16, RUN_REASON_BYTES = ERR_TEXT_MAX };

struct run_reason { /* a text of failures */
    char text[RUN_REASON_BYTES];
    uint64_t count;
};
struct run_result {
    uint64_t statements;              /* in requests that succeeded */
    uint64_t failed;                  /* requests */
    uint64_t elapsed_ns;              /* from the end of the warm-up to the last response */
    struct latency latency;           /* of requests that succeeded */
    uint64_t retries;                 /* repetitions of transactions */
    uint64_t retries_max;             /* the most of one transaction */
    uint64_t connection_requests_min; /* successes of the connection that had the fewest */
    uint32_t reason_count;
    struct run_reason reasons[RUN_REASONS_MAX]; /* the last element counts all further texts */
};

struct run_config { /* pointers: borrowed during run_execute */
    const struct http_client_target *target;
    struct workload *workload;
    const char *host;          /* Host header */
    const char *authorization; /* header line with its CR LF, or "" */
    const char *database;      /* NULL: the default one */
    /* Not 0: each request goes to `database`-N, with N below this number. A limited number of requests
     * visits them in turn. Otherwise connection i begins with i, and advances by `connections`. */
    uint32_t databases;
    bool creates; /* the requests are PUT, and 409 is a success */
    uint32_t connections;
    uint64_t requests; /* 0: no limit */
    /* Without the warm-up; 0: no limit. One of the two limits is required. */
    uint64_t duration_ns;
    uint64_t warm_up_ns; /* requests with a planned time before its end are not counted */
    uint64_t rate;       /* requests per second over all connections; 0: closed loop */
    uint64_t pause_ns;   /* before each request except a rollback; part of the latency */
    uint64_t retries;    /* how often an entry is repeated that has failed without effect */
    bool keep_going;     /* continue after a failure */
    bool status_only;    /* ignore the body of responses: queued writes */
    /* Calls progressed() each time after that many successful requests; 0: never. */
    uint64_t progress;
    void (*progressed)(uint64_t requests, uint64_t last_ns);
    /* Called once a second; may be NULL. */
    void (*second)(const struct run_result *r, uint64_t elapsed_ns);
};

/* Runs the event loop of target->env until all responses have arrived, and adds the measurements to
 * *out. The process ends if memory is short. */
void run_execute(const struct run_config *config, struct run_result *out);

#endif
