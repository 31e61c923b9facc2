/* wire/failure.h — how a failed request is described to a client, and the rule by which all clients of
 * this project repeat one (docs/reference/errors.md). Pure; any thread. */
#ifndef RQ_WIRE_FAILURE_H
#define RQ_WIRE_FAILURE_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

#define WIRE_CODE_HEADER "X-Rqlite-Error"
#define WIRE_OUTCOME_HEADER "X-Rqlite-Outcome"

/* What a request that has failed has done to the database. It says nothing of earlier attempts. The
 * numbers are part of the format between nodes. */
enum wire_outcome {
    WIRE_OUTCOME_UNKNOWN,      /* it may take effect, now or later, wholly or in part */
    WIRE_OUTCOME_NOT_EXECUTED, /* it has not reached the writer, or it only reads */
    WIRE_OUTCOME_ROLLED_BACK,  /* it was ended, and whatever it had changed was taken back */
    WIRE_OUTCOME_EXECUTED,     /* only its results are missing */
};
static inline bool wire_changed_nothing(enum wire_outcome outcome)
{
    return outcome == WIRE_OUTCOME_NOT_EXECUTED || outcome == WIRE_OUTCOME_ROLLED_BACK;
}

struct wire_failure {
    int rc; /* an ERR_*; 0: the request has not failed */
    enum wire_outcome outcome;
};
static inline struct wire_failure wire_refusal(int rc)
{
    return (struct wire_failure){rc, WIRE_OUTCOME_NOT_EXECUTED};
}

/* ---- the headers ----------------------------------------------------------------------------- */

/* Returns the code of an error for clients, such as "NO_LEADER"; static. Errors that concern only the
 * machine of a node share the code "IO". rc: not 0. */
const char *wire_failure_code(int rc);
/* Returns the error that has this code; 0 if there is none. */
int wire_failure_rc(struct slice code);
/* Returns the value of the outcome's header, such as "rolled-back"; static. */
const char *wire_outcome_name(enum wire_outcome outcome);
/* Returns the outcome with this name. A missing or unknown name promises nothing: UNKNOWN. */
enum wire_outcome wire_outcome_parse(struct slice name);
/* Returns the failure that a response describes; rc is 0 if the request has succeeded. code, outcome:
 * the values of the two headers; empty if they are absent, as from a proxy or from rqlite. Then
 * only the status counts. */
struct wire_failure wire_failure_of_response(int status, struct slice code, struct slice outcome);
/* Returns the failure of an attempt without a complete response. */
struct wire_failure wire_failure_of_silence(bool was_sent);

/* ---- repeating a request --------------------------------------------------------------------- */

/* What a second execution of a request would do. */
enum wire_repetition {
    WIRE_REPETITION_CHANGES,  /* it would change the data again */
    WIRE_REPETITION_REPLAYS,  /* it has a key, so the cluster reports the result of the first one */
    WIRE_REPETITION_HARMLESS, /* its client need not know whether it was executed, as for a read */
};
struct wire_attempts { /* of one request; the caller sets the first two, and zeroes the rest */
    enum wire_repetition repetition;
    bool in_transaction; /* a rollback also takes back earlier requests */
    bool in_doubt;       /* an attempt may have taken effect; never if HARMLESS */
};
/* Records a failed attempt. Returns true if the same request should be sent again, to any node, while
 * the caller has time left. f.rc: not 0. */
bool wire_attempt_failed(struct wire_attempts *a, struct wire_failure f);
/* Returns the pause in milliseconds after all nodes have failed `rounds` times; rounds >= 1. */
uint32_t wire_attempt_pause_ms(uint32_t rounds);

#endif
