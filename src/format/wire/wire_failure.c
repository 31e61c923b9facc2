/* wire_failure.c — the codes that clients see, and the rule for repeating a request. */
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/wire/failure.h>

/* What another attempt can achieve after an error. */
enum prospect {
    TEMPORARY, /* it can succeed soon, or at another node */
    LASTING,   /* it would be refused too, but it may reveal the outcome of an earlier attempt */
    FINAL,     /* nothing */
};

struct code {
    int rc;
    enum prospect prospect;
    const char *name; /* never changes */
};

/* tools/site/tables.py writes these rows into the manual, each with the comment above it. A test compares
 * openapi.yaml with them. IO is first, because it stands for all errors without a row. */
static const struct code codes[] = {
    /* A disk or the store of the backups has failed. */
    {ERR_IO, LASTING, "IO"},
    /* The node knows no leader. */
    {ERR_NO_LEADER, TEMPORARY, "NO_LEADER"},
    /* The request needs the leader, and has reached another node. */
    {ERR_NOT_LEADER, TEMPORARY, "NOT_LEADER"},
    /* The leader has lost its role during the request. */
    {ERR_LEADERSHIP_LOST, TEMPORARY, "LEADERSHIP_LOST"},
    /* The node or the database is starting, stopping, or being created, restored or repaired. `/readyz`
     * and `/health` use it for their status 503. */
    {ERR_NOT_READY, TEMPORARY, "NOT_READY"},
    {ERR_NOT_OPEN, TEMPORARY, "NOT_READY"},
    /* The node has no connection to the member that must execute the request. */
    {ERR_UNREACHABLE, TEMPORARY, "UNREACHABLE"},
    {ERR_IDENTITY, TEMPORARY, "UNREACHABLE"}, /* the other node does not know this one */
    /* The node cannot connect to the leader. */
    {ERR_REFUSED, TEMPORARY, "REFUSED"},
    /* The connection to another node was lost, or its reply could not be used. */
    {ERR_RESET, TEMPORARY, "RESET"},
    /* The node stops, the database was replaced, or the client has closed its side of the connection.
     * */
    {ERR_CANCELED, TEMPORARY, "CANCELED"},
    /* Other transactions have kept the writer, or a similar operation is running. */
    {ERR_BUSY, TEMPORARY, "BUSY"},
    /* The node has reached a limit of requests, queued writes, transactions, streams or backups. */
    {ERR_FULL, TEMPORARY, "FULL"},
    /* The node or the database has reached its limit of connections. */
    {ERR_TOO_MANY_CONNECTIONS, TEMPORARY, "TOO_MANY_CONNECTIONS"},
    /* The node does not belong to the cluster that the request names. */
    {ERR_WRONG_CLUSTER, TEMPORARY, "WRONG_CLUSTER"},
    /* A time limit of the request has ended. */
    {ERR_TIMEOUT, LASTING, "TIMEOUT"},
    /* The data of the node is older than `freshness` allows. */
    {ERR_STALE, LASTING, "STALE"},
    /* The request needs more memory than the node or the database has left. */
    {ERR_NOMEM, LASTING, "NOMEM"},
    /* The disk is nearly full. */
    {ERR_NOSPC, LASTING, "NOSPC"},
    /* Stored data is damaged. */
    {ERR_CORRUPT, LASTING, "CORRUPT"},
    /* The database could not be restored, and needs a load. */
    {ERR_NOT_RESTORED, LASTING, "NOT_RESTORED"},
    /* The request or the file in it is not valid. */
    {ERR_INVALID, LASTING, "INVALID"},
    /* A message between nodes is not valid. */
    {ERR_PROTOCOL, LASTING, "PROTOCOL"},
    /* The request needs another release, or another cluster version. */
    {ERR_VERSION, LASTING, "VERSION"},
    /* The endpoint lacks this method or feature, or the node was started without it. */
    {ERR_NOT_SUPPORTED, LASTING, "NOT_SUPPORTED"},
    /* The credentials are wrong, or lack a permission. */
    {ERR_DENIED, LASTING, "DENIED"},
    /* A transaction in the mode `read` has tried to write. */
    {ERR_READ_ONLY, LASTING, "READ_ONLY"},
    /* The path, or the thing that it names, does not exist. */
    {ERR_NOT_FOUND, LASTING, "NOT_FOUND"},
    /* The transaction or the stream has ended, or belongs to another client. */
    {ERR_NO_TRANSACTION, LASTING, "NO_TRANSACTION"},
    /* The name is taken, or the lease is in use. */
    {ERR_EXISTS, LASTING, "EXISTS"},
    /* The database does not exist, or was dropped or renamed. */
    {ERR_NO_DATABASE, FINAL, "NO_DATABASE"}, /* the next one with its name lacks the key */
    /* The SQL has failed as a whole, or an operator, `db_timeout` or a limit of the database has ended
     * it. Without the parameter `transaction`, earlier statements can be kept, so the outcome can be
     * `unknown`. */
    {ERR_SQL, FINAL, "SQL"},
    /* The request or its result is larger than a limit, or than the memory that is left for the result.
     * */
    {ERR_TOO_BIG, FINAL, "TOO_BIG"},
    /* A condition is not met. */
    {ERR_CONDITION, FINAL, "CONDITION"},
    /* The transaction had a conflict, was idle or open for too long, or has failed in an earlier
     * request. */
    {ERR_ABORTED, FINAL, "ABORTED"},
    /* The lease of the writer has ended. */
    {ERR_FENCED, FINAL, "FENCED"},
    /* The idempotency key was used for a different request. */
    {ERR_KEY_REUSED, FINAL, "KEY_REUSED"},
    /* The outcome of an earlier commit cannot be known any more. */
    {ERR_KEY_LOST, FINAL, "KEY_LOST"},
};
enum { CODE_COUNT = sizeof(codes) / sizeof(codes[0]) };

static const char *const outcome_names[] = {
    [WIRE_OUTCOME_UNKNOWN] = "unknown",
    [WIRE_OUTCOME_NOT_EXECUTED] = "not-executed",
    [WIRE_OUTCOME_ROLLED_BACK] = "rolled-back",
    [WIRE_OUTCOME_EXECUTED] = "executed",
};

static const struct code *code_of(int rc)
{
    ASSERT(rc != 0);
    for (const struct code *c = codes; c < codes + CODE_COUNT; c++)
        if (c->rc == rc)
            return c;
    return &codes[0];
}

/* ---- the headers ----------------------------------------------------------------------------- */

const char *wire_failure_code(int rc)
{
    return code_of(rc)->name;
}

int wire_failure_rc(struct slice code)
{
    for (const struct code *c = codes; c < codes + CODE_COUNT; c++)
        if (slice_equal_str(code, c->name))
            return c->rc;
    return 0;
}

const char *wire_outcome_name(enum wire_outcome outcome)
{
    ASSERT(outcome <= WIRE_OUTCOME_EXECUTED);
    return outcome_names[outcome];
}

enum wire_outcome wire_outcome_parse(struct slice name)
{
    for (enum wire_outcome o = WIRE_OUTCOME_UNKNOWN; o <= WIRE_OUTCOME_EXECUTED; o++)
        if (slice_equal_str(name, outcome_names[o]))
            return o;
    return WIRE_OUTCOME_UNKNOWN;
}

/* A proxy can send any status of 5xx after the node has executed the request (RFC 9110 §15.6). */
static struct wire_failure failure_of_status(int status)
{
    if (status >= 502 && status <= 504)
        return (struct wire_failure){ERR_UNREACHABLE, WIRE_OUTCOME_UNKNOWN};
    if (status >= 500 || status == 408)
        return (struct wire_failure){ERR_IO, WIRE_OUTCOME_UNKNOWN};
    if (status == 421)
        return wire_refusal(ERR_WRONG_CLUSTER);
    return wire_refusal(status >= 400 ? ERR_INVALID : 0);
}

struct wire_failure wire_failure_of_response(int status, struct slice code, struct slice outcome)
{
    if (code.len == 0)
        return failure_of_status(status);
    const int rc = wire_failure_rc(code); /* a later release may have more codes */
    return (struct wire_failure){rc ? rc : ERR_IO, wire_outcome_parse(outcome)};
}

struct wire_failure wire_failure_of_silence(bool was_sent)
{
    if (was_sent)
        return (struct wire_failure){ERR_RESET, WIRE_OUTCOME_UNKNOWN};
    return wire_refusal(ERR_UNREACHABLE);
}

/* ---- repeating a request --------------------------------------------------------------------- */

bool wire_attempt_failed(struct wire_attempts *a, struct wire_failure f)
{
    const enum prospect prospect = code_of(f.rc)->prospect;

    /* A transaction that was aborted has not committed in an earlier attempt either. */
    if (f.rc == ERR_ABORTED && f.outcome == WIRE_OUTCOME_ROLLED_BACK) {
        a->in_doubt = false;
        return false;
    }
    if (!wire_changed_nothing(f.outcome) && a->repetition != WIRE_REPETITION_HARMLESS)
        a->in_doubt = true;
    if (a->in_doubt)
        return a->repetition == WIRE_REPETITION_REPLAYS && prospect != FINAL;
    if (a->in_transaction && f.outcome == WIRE_OUTCOME_ROLLED_BACK)
        return false;
    return prospect == TEMPORARY;
}

uint32_t wire_attempt_pause_ms(uint32_t rounds)
{
    enum { FIRST_MS = 20, DOUBLINGS_MAX = 4 };

    ASSERT(rounds >= 1);
    return (uint32_t)FIRST_MS << min_u64(rounds - 1, DOUBLINGS_MAX);
}
