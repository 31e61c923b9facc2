/* sim_refusal.c — the table of error responses (sim_refusal.h). The first row that fits gives the
 * promise. */
#include "sim_refusal.h"
#include <string.h>

/* What must have happened in a run before the response. */
enum cause {
    USUAL,  /* nothing: conflicts, loads, timeouts and full queues are part of each workload */
    LEADER, /* a fault, or a node was without a leader */
    FAULT,  /* any fault */
    MEMORY, /* an allocation was made to fail */
    SPACE,  /* a disk was full */
    DAMAGE, /* a database was damaged */
    /* The plan has this setting. */
    RESTORE,
    CREDENTIALS,
    FEW_KEYS,
    FEW_CONNECTIONS,
    FEW_STREAMS,
    SMALL_INPUT,
    SMALL_RESULTS,
};

struct refusal {
    int status; /* 0: any */
    enum sim_promise promise;
    const char *text; /* a part of the response */
    enum cause cause;
};

#define UNKNOWN(status, text, cause) {status, SIM_MAY_BE_DONE, text, cause}
#define REFUSED(text, cause) {0, SIM_NOT_EXECUTED, text, cause}

/* The statuses 400, 413 and 503 promise by themselves that nothing was executed, so the rows with
 * an unknown outcome name their status. Only the first two are exceptions to that. */
static const struct refusal refusals[] = {
    UNKNOWN(503, "the outcome of the transaction is not known, repeat this request", USUAL),
    UNKNOWN(0, "the database may have been loaded nevertheless", USUAL),
    UNKNOWN(0, "the write is committed", USUAL),
    {410, SIM_MAY_BE_DONE, "cannot be known any more", FEW_KEYS},
    UNKNOWN(200, "COMMIT was sent for this transaction", USUAL),
    UNKNOWN(500, "the statements were executed", USUAL),
    UNKNOWN(500, "those before it were executed", USUAL),

    {0, SIM_ROLLED_BACK, "nothing was changed: repeat the transaction", USUAL},
    {0, SIM_ROLLED_BACK, "the transaction was rolled back", USUAL},
    {409, SIM_ROLLED_BACK, "", USUAL},
    REFUSED("nothing was changed", USUAL),

    UNKNOWN(200, "leadership lost while committing log", LEADER),
    UNKNOWN(200, "the outcome of a write is unknown", USUAL),
    UNKNOWN(200, "read tcp ", USUAL),
    UNKNOWN(500, "{\"message\":\"read tcp ", USUAL), /* Hrana 1 has no errors with status 200 */
    UNKNOWN(200, "the request may have been executed", USUAL),
    UNKNOWN(502, "the request may have been executed", USUAL),
    UNKNOWN(200, "the statements were executed", USUAL),
    UNKNOWN(200, "the node is stopping", FAULT),
    UNKNOWN(500, "the node is stopping", FAULT),
    UNKNOWN(200, "\"canceled\"", USUAL),
    UNKNOWN(500, "\"canceled\"", USUAL),
    UNKNOWN(200, "its response was too large to store", USUAL),
    UNKNOWN(500, "result is larger than the limit", SMALL_RESULTS),
    UNKNOWN(500, "out of memory while encoding the result", MEMORY),
    UNKNOWN(408, "queue wait timeout", USUAL),

    /* No leader, or it is not reachable. */
    REFUSED("leader not found", LEADER),
    REFUSED("not leader", LEADER),
    REFUSED("dial tcp ", USUAL),
    {503, SIM_NOT_EXECUTED, "the node is stopping", FAULT}, /* a change of the catalog */
    REFUSED("store not open", FAULT),
    REFUSED("store not ready", USUAL),
    REFUSED("the restore of a backup is not finished", RESTORE),
    REFUSED("writes are refused until a load has been applied", USUAL),
    REFUSED("is being repaired", FAULT),
    REFUSED("timed out enqueuing operation", USUAL),
    {401, SIM_NOT_EXECUTED, "", CREDENTIALS},
    REFUSED("unauthorized", CREDENTIALS),

    /* Limits. */
    REFUSED("too many requests in progress", USUAL),
    REFUSED("timed out waiting for the database to be opened", USUAL),
    REFUSED("has kept its database open for too long", USUAL),
    REFUSED("the database cannot be opened on this node", FAULT),
    REFUSED("the leader is changing", LEADER),
    REFUSED("too many connections", FEW_CONNECTIONS),
    REFUSED("too much input in progress", SMALL_INPUT),
    REFUSED("too many passwords are being checked", CREDENTIALS),
    REFUSED("too many transactions are ", USUAL),
    REFUSED("too many streams are in use", FEW_STREAMS),
    REFUSED("too many large results", USUAL),
    REFUSED("too many long queries", USUAL),
    REFUSED("too many backups", USUAL),
    REFUSED("write queue is full", USUAL),
    REFUSED("no space left", SPACE),
    REFUSED("not enough disk space", SPACE),
    REFUSED("no memory left for writes", MEMORY),
    REFUSED("out of memory", MEMORY),
    REFUSED("snapshot already in progress", USUAL),
    REFUSED("no memory for ", MEMORY),
    REFUSED("cannot read the history: ", USUAL),
    REFUSED("this node is searching its history", USUAL),
    {413, SIM_NOT_EXECUTED, "", USUAL},
    {414, SIM_NOT_EXECUTED, "", USUAL},
    {431, SIM_NOT_EXECUTED, "", USUAL},
    {200, SIM_NOT_EXECUTED, "\"error\":\"SQL error\"", USUAL}, /* a queue has dropped it */

    /* Reads, and requests that are not classified yet. */
    REFUSED("stale read", USUAL),
    REFUSED("timeout waiting for fsm", USUAL),
    REFUSED("timed out waiting for a database connection", USUAL),
    REFUSED("other long queries are running", USUAL),
    REFUSED("query timeout", USUAL),
    REFUSED("context deadline exceeded", USUAL),
    REFUSED("the database was replaced during the query", USUAL),
    REFUSED("the database was replaced while a backup was made", USUAL),
    REFUSED("the database is being replaced", USUAL),
    REFUSED("the query was too slow", USUAL),
    REFUSED("the backup was too slow", USUAL),
    REFUSED("the query needs more memory", MEMORY),
    REFUSED("the query could not be run", USUAL),
    REFUSED("the leader's answer does not fit into memory", SMALL_RESULTS),
    /* A strong read whose entry the node cannot apply; a write is told that it is committed. */
    REFUSED("the entry was not applied here yet", USUAL),
    REFUSED("the entry is applied here after a snapshot", USUAL),
    REFUSED("the database of this node is being replaced", USUAL),
    {0, SIM_NOT_EXECUTED, "the database of this node is damaged", DAMAGE},
    {0, SIM_NOT_EXECUTED, "malformed", DAMAGE},
    {0, SIM_NOT_EXECUTED, "stored data is damaged", DAMAGE},

    /* Transactions and streams. */
    {404, SIM_NOT_EXECUTED, "no such transaction", USUAL},
    REFUSED("the snapshot of the transaction has ended", USUAL),
    REFUSED("STREAM_NOT_OPEN", USUAL),
    REFUSED("is not a member of the cluster", FAULT),
    REFUSED("the request was not executed", USUAL),
    {400, SIM_NOT_EXECUTED, "STREAM_EXPIRED", USUAL},
};

enum { ROW_COUNT = sizeof(refusals) / sizeof(refusals[0]) };

static bool row_fits(const struct refusal *r, int status, const char *text)
{
    return (r->status == 0 || r->status == status) && strstr(text, r->text);
}

static const struct refusal *row_find(int status, const char *text)
{
    for (const struct refusal *r = refusals; r < refusals + ROW_COUNT; r++)
        if (row_fits(r, status, text))
            return r;
    return NULL;
}

/* The first row may fit only the promise, as in "out of memory; nothing was changed". */
static enum cause cause_find(const struct refusal *first, int status, const char *text)
{
    if (first->cause != USUAL)
        return first->cause;
    for (const struct refusal *r = first; r < refusals + ROW_COUNT; r++)
        if ((r->cause == MEMORY || r->cause == SPACE) && row_fits(r, status, text))
            return r->cause;
    return USUAL;
}

/* `disturbed` alone is also true at the end of a run without faults. */
static bool had_fault(const struct sim *s)
{
    const struct sim_plan *p = &s->plan;

    return s->disturbed && (p->profile != SIM_QUIET || p->services.faults_at_start ||
                            p->storage_case != SIM_STORAGE_CASE_NONE);
}

/* Returns true, and counts that, if the run has had the cause. */
static bool cause_excuses(struct sim *s, enum cause cause)
{
    const struct sim_plan *p = &s->plan;
    bool has_damage = false, lacked_leader = s->result->elections > 1;

    for (uint32_t i = 0; i < p->node_count; i++) {
        has_damage |= sim_may_have_damage(&s->servers[i]);
        lacked_leader |= s->servers[i].lacked_leader;
    }
    switch (cause) {
    case USUAL:
        return sim_skipped(s, SIM_SKIP_ERROR_USUAL, true);
    case LEADER:
        return sim_skipped(s, SIM_SKIP_ERROR_LEADER, lacked_leader || had_fault(s));
    case FAULT:
        return sim_skipped(s, SIM_SKIP_ERROR_FAULT, had_fault(s) || s->stop_clients);
    case MEMORY:
        return sim_skipped(s, SIM_SKIP_ERROR_MEMORY, sim_was_injected(s, SIM_FAMILY_NO_MEMORY));
    case SPACE:
        return sim_skipped(s, SIM_SKIP_ERROR_SPACE, sim_disk_was_full(s));
    case DAMAGE:
        return sim_skipped(s, SIM_SKIP_ERROR_DAMAGE, has_damage);
    case RESTORE:
        return sim_skipped(s, SIM_SKIP_ERROR_SETTING, p->services.store != SIM_STORE_NONE);
    case CREDENTIALS:
        return sim_skipped(s, SIM_SKIP_ERROR_SETTING, p->services.auth);
    case FEW_KEYS:
        return sim_skipped(s, SIM_SKIP_ERROR_LIMIT, p->limits.keys_count > 0);
    case FEW_CONNECTIONS:
        return sim_skipped(s, SIM_SKIP_ERROR_LIMIT, p->connection_max > 0);
    case FEW_STREAMS:
        return sim_skipped(s, SIM_SKIP_ERROR_LIMIT, p->limits.streams > 0);
    case SMALL_INPUT:
        return sim_skipped(s, SIM_SKIP_ERROR_LIMIT,
                           p->limits.http_input_bytes || p->limits.http_input_small_bytes);
    case SMALL_RESULTS:
        return sim_skipped(s, SIM_SKIP_ERROR_LIMIT,
                           p->limits.result_bytes || p->limits.hrana_answer_bytes);
    }
    return false;
}

/* A node that cannot allocate a stream, a buffer or a file in memory reports that it has no room. */
static bool is_lack_of_room(enum cause cause)
{
    return cause == SPACE || cause == FEW_CONNECTIONS || cause == FEW_STREAMS ||
           cause == SMALL_INPUT || cause == SMALL_RESULTS;
}

static void cause_check(struct sim *s, enum cause cause, int status, const char *text)
{
    if (cause_excuses(s, cause) || (is_lack_of_room(cause) && cause_excuses(s, MEMORY)))
        return;
    if (cause == DAMAGE)
        sim_violate(s, SIM_S5, "no data was changed, but a request failed: %.200s", text);
    else if (!sim_skipped(s, SIM_SKIP_ERROR_SCRIPT, s->plan.scenario && cause != FEW_KEYS))
        sim_violate(s, SIM_C15, "an error without its cause, with status %d: %.300s", status, text);
}

enum sim_promise sim_refusal_find(int status, const char *text)
{
    const struct refusal *r = row_find(status, text);

    return r ? r->promise : SIM_NO_REFUSAL;
}

enum sim_promise sim_refusal_check(struct sim *s, int status, const char *text)
{
    const struct refusal *r = row_find(status, text);

    sim_evaluated(s, SIM_C15);
    if (r)
        cause_check(s, cause_find(r, status, text), status, text);
    else if (strstr(text, "scratch") || strstr(text, "FOREIGN KEY"))
        sim_violate(s, SIM_C14, "a statement failed because of another client: %.200s", text);
    else
        sim_violate(s, SIM_C15, "unexpected error with status %d: %.300s", status, text);
    return r ? r->promise : SIM_MAY_BE_DONE;
}
