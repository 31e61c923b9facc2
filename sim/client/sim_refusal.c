/* sim_refusal.c — the table of error responses (sim_refusal.h). The first row that fits gives the
 * promise. */
#include "sim_refusal.h"
#include "sim_cause.h"
#include <string.h>

/* Sets of causes that several rows share. */
enum {
    NO_LEADER = SIM_BY_LEADER | SIM_BY_FAULT,
    /* A node also closes the connection to a member whose output exceeds the limit. */
    NO_REPLY = NO_LEADER | SIM_BY_WAIT | SIM_BY_FEW_REQUESTS,
    /* Tenants load their databases, and a repair replaces one too. */
    REPLACED = SIM_BY_REPLACEMENT | SIM_BY_TENANT | SIM_BY_FAULT,
    NO_SPACE = SIM_BY_SPACE | SIM_BY_MEMORY, /* a file in memory can be full too */
    NO_RESULT = SIM_BY_SMALL_RESULTS | SIM_BY_MEMORY,
};

struct refusal {
    int status; /* 0: any */
    enum sim_promise promise;
    const char *text; /* a part of the response */
    unsigned causes;  /* one of these bits of enum sim_cause must apply */
    /* The text states only the outcome. If the reason beside it has a row, that row has the causes. */
    bool is_outcome;
};

#define ROW(status, promise, text, causes) {status, promise, text, causes, false}
#define OUTCOME(status, promise, text, causes) {status, promise, text, causes, true}
#define UNKNOWN(status, text, causes) ROW(status, SIM_MAY_BE_DONE, text, causes)
#define REFUSED(text, causes) ROW(0, SIM_NOT_EXECUTED, text, causes)

/* The statuses 400, 413 and 503 promise by themselves that nothing was executed, so the rows with
 * an unknown outcome name their status. Only the first two are exceptions to that. */
static const struct refusal refusals[] = {
    OUTCOME(503, SIM_MAY_BE_DONE,
            "the outcome of the transaction is not known, repeat this request", SIM_BY_TRANSACTION),
    OUTCOME(0, SIM_MAY_BE_DONE, "the database may have been loaded nevertheless",
            NO_REPLY | SIM_BY_TENANT),
    OUTCOME(0, SIM_MAY_BE_DONE, "the write is committed", REPLACED | NO_RESULT),
    ROW(410, SIM_MAY_BE_DONE, "cannot be known any more", SIM_BY_FEW_KEYS),
    UNKNOWN(200, "COMMIT was sent for this transaction", SIM_BY_TRANSACTION),
    UNKNOWN(500, "the statements were executed", NO_RESULT),
    UNKNOWN(500, "those before it were executed", SIM_BY_HALF_CLOSE | SIM_BY_FAULT),

    OUTCOME(0, SIM_ROLLED_BACK, "nothing was changed: repeat the transaction", SIM_BY_TRANSACTION),
    OUTCOME(0, SIM_ROLLED_BACK, "the transaction was rolled back", SIM_BY_TRANSACTION),
    OUTCOME(409, SIM_ROLLED_BACK, "", SIM_BY_TRANSACTION | SIM_BY_TENANT | SIM_BY_REPLACEMENT),
    OUTCOME(0, SIM_NOT_EXECUTED, "nothing was changed",
            SIM_BY_TRANSACTION | NO_REPLY | SIM_BY_HALF_CLOSE | REPLACED),

    UNKNOWN(200, "leadership lost while committing log", NO_LEADER),
    UNKNOWN(200, "the outcome of a write is unknown", SIM_BY_WAIT),
    UNKNOWN(500, "the outcome of a write is unknown", SIM_BY_WAIT),
    UNKNOWN(500, "does not respond; the request may have been executed", SIM_BY_WAIT),
    UNKNOWN(200, "read tcp ", NO_REPLY),
    UNKNOWN(500, "{\"message\":\"read tcp ", NO_REPLY), /* Hrana 1 has no errors with status 200 */
    UNKNOWN(200, "the request may have been executed", NO_REPLY | NO_RESULT),
    UNKNOWN(502, "the request may have been executed", NO_REPLY | NO_RESULT),
    UNKNOWN(200, "the statements were executed", NO_RESULT),
    UNKNOWN(200, "the node is stopping", SIM_BY_FAULT),
    UNKNOWN(500, "the node is stopping", SIM_BY_FAULT),
    UNKNOWN(200, "\"canceled\"", SIM_BY_HALF_CLOSE | SIM_BY_FAULT),
    UNKNOWN(500, "\"canceled\"", SIM_BY_HALF_CLOSE | SIM_BY_FAULT),
    UNKNOWN(200, "its response was too large to store", SIM_BY_KEY),
    UNKNOWN(500, "result is larger than the limit", NO_RESULT),
    UNKNOWN(500, "out of memory while encoding the result", SIM_BY_MEMORY),
    UNKNOWN(408, "queue wait timeout", SIM_BY_WAIT),

    /* No leader, or it is not reachable. */
    REFUSED("leader not found", NO_LEADER),
    REFUSED("not leader", NO_LEADER),
    REFUSED("dial tcp ", NO_REPLY),
    ROW(503, SIM_NOT_EXECUTED, "the node is stopping", SIM_BY_FAULT), /* a change of the catalog */
    REFUSED("store not open", SIM_BY_FAULT),
    REFUSED("store not ready", NO_LEADER | SIM_BY_STORE),
    REFUSED("the restore of a backup is not finished", SIM_BY_STORE),
    REFUSED("writes are refused until a load has been applied", REPLACED),
    REFUSED("is being repaired", SIM_BY_FAULT),
    REFUSED("timed out enqueuing operation", SIM_BY_WAIT),
    REFUSED("timed out without progress", SIM_BY_WAIT | SIM_BY_FAULT),
    ROW(401, SIM_NOT_EXECUTED, "", SIM_BY_CREDENTIALS),
    REFUSED("unauthorized", SIM_BY_CREDENTIALS),

    /* Limits. */
    REFUSED("too many requests in progress", SIM_BY_FEW_REQUESTS | SIM_BY_TENANT | SIM_BY_FAULT),
    REFUSED("timed out waiting for the database to be opened", SIM_BY_WAIT),
    REFUSED("has kept its database open for too long", SIM_BY_TENANT),
    REFUSED("the database cannot be opened on this node", SIM_BY_FAULT),
    REFUSED("the leader is changing", NO_LEADER),
    REFUSED("too many connections", SIM_BY_FEW_CONNECTIONS | SIM_BY_MEMORY),
    REFUSED("too much input in progress", SIM_BY_SMALL_INPUT | SIM_BY_MEMORY),
    REFUSED("too many passwords are being checked", SIM_BY_CREDENTIALS),
    REFUSED("too many transactions are ", SIM_BY_TRANSACTION),
    REFUSED("too many streams are in use", SIM_BY_FEW_STREAMS),
    REFUSED("too many large results", SIM_BY_FEW_READERS | SIM_BY_FAULT),
    REFUSED("too many long queries", SIM_BY_FEW_READERS | SIM_BY_FAULT),
    REFUSED("too many backups", SIM_BY_FEW_BACKUPS | SIM_BY_FAULT),
    REFUSED("write queue is full", SIM_BY_QUEUE),
    REFUSED("no space left", NO_SPACE),
    REFUSED("not enough disk space", NO_SPACE),
    REFUSED("no memory left for writes", SIM_BY_MEMORY),
    REFUSED("out of memory", SIM_BY_MEMORY),
    REFUSED("snapshot already in progress", SIM_BY_REPLACEMENT),
    REFUSED("no memory for ", SIM_BY_MEMORY),
    REFUSED("cannot read the history: ", SIM_BY_STORE),
    REFUSED("this node is searching its history", SIM_BY_STORE),
    ROW(413, SIM_NOT_EXECUTED, "",
        SIM_BY_SMALL_REQUESTS | SIM_BY_TENANT | SIM_BY_QUEUE | NO_RESULT),
    ROW(414, SIM_NOT_EXECUTED, "", SIM_BY_SMALL_REQUESTS),
    ROW(431, SIM_NOT_EXECUTED, "", SIM_BY_SMALL_REQUESTS),
    ROW(200, SIM_NOT_EXECUTED, "\"error\":\"SQL error\"",
        SIM_BY_QUEUE), /* a queue has dropped it */

    /* Reads, and requests that are not classified yet. */
    REFUSED("stale read", SIM_BY_FRESHNESS),
    REFUSED("timeout waiting for fsm", SIM_BY_WAIT),
    REFUSED("timed out waiting for a database connection", SIM_BY_WAIT),
    REFUSED("other long queries are running", SIM_BY_WAIT),
    REFUSED("the leader has not finished this read", SIM_BY_WAIT),
    REFUSED("query timeout", SIM_BY_WAIT | SIM_BY_TENANT),
    REFUSED("context deadline exceeded", SIM_BY_WAIT),
    REFUSED("the database was replaced during the query", REPLACED),
    REFUSED("the database was replaced while a backup was made", REPLACED),
    REFUSED("the database is being replaced", REPLACED),
    REFUSED("the query was too slow", SIM_BY_FEW_OLD_PAGES | SIM_BY_FAULT),
    REFUSED("the backup was too slow", SIM_BY_FEW_OLD_PAGES | SIM_BY_FAULT),
    REFUSED("the query needs more memory", SIM_BY_MEMORY),
    OUTCOME(0, SIM_NOT_EXECUTED, "the query could not be run", REPLACED | SIM_BY_HALF_CLOSE),
    REFUSED("the leader's answer does not fit into memory", NO_RESULT),
    /* A strong read whose entry the node cannot apply; a write is told that it is committed. */
    REFUSED("the entry was not applied here yet", REPLACED),
    REFUSED("the entry is applied here after a snapshot", REPLACED),
    REFUSED("the database of this node is being replaced", REPLACED),
    UNKNOWN(0, "too large for the memory or malformed", NO_REPLY | NO_RESULT),
    ROW(0, SIM_NOT_EXECUTED, "the database of this node is damaged", SIM_BY_DAMAGE),
    ROW(0, SIM_NOT_EXECUTED, "malformed", SIM_BY_DAMAGE),
    ROW(0, SIM_NOT_EXECUTED, "stored data is damaged", SIM_BY_DAMAGE),

    /* Transactions and streams. */
    ROW(404, SIM_NOT_EXECUTED, "no such transaction", SIM_BY_TRANSACTION),
    REFUSED("the snapshot of the transaction has ended", SIM_BY_TRANSACTION),
    REFUSED("STREAM_NOT_OPEN", SIM_BY_TRANSACTION),
    REFUSED("is not a member of the cluster", SIM_BY_FAULT),
    OUTCOME(0, SIM_NOT_EXECUTED, "the request was not executed", NO_REPLY | SIM_BY_TENANT),
    ROW(400, SIM_NOT_EXECUTED, "STREAM_EXPIRED", SIM_BY_TRANSACTION),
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

/* The first row may fit only the outcome, as in "stale read; the request was not executed". A lack
 * of memory or space needs its cause in any text. */
static unsigned causes_find(const struct refusal *first, int status, const char *text)
{
    const struct refusal *reason = first;

    for (const struct refusal *r = first; r < refusals + ROW_COUNT; r++) {
        if (r->is_outcome || !row_fits(r, status, text))
            continue;
        if (r->causes == SIM_BY_MEMORY || r->causes == NO_SPACE)
            return r->causes;
        if (reason->is_outcome)
            reason = r;
    }
    /* A failed transaction repeats the timeout of an earlier request without waiting again. */
    if (first->causes == SIM_BY_TRANSACTION && (reason->causes & SIM_BY_WAIT))
        return reason->causes | SIM_BY_TRANSACTION;
    return reason->causes;
}

static void causes_check(const struct sim_http_client *client, unsigned causes, int status,
                         const char *text)
{
    if (sim_cause_excuses(client, causes))
        return;
    if (causes == SIM_BY_DAMAGE)
        sim_violate(client->sim, SIM_S5, "no data was changed, but a request failed: %.200s", text);
    else
        sim_violate(client->sim, SIM_C15, "an error without its cause, with status %d: %.300s",
                    status, text);
}

enum sim_promise sim_refusal_find(int status, const char *text)
{
    const struct refusal *r = row_find(status, text);

    return r ? r->promise : SIM_NO_REFUSAL;
}

enum sim_promise sim_refusal_check(const struct sim_http_client *client, int status,
                                   const char *text)
{
    struct sim *s = client->sim;
    const struct refusal *r = row_find(status, text);

    sim_evaluated(s, SIM_C15);
    if (r)
        causes_check(client, causes_find(r, status, text), status, text);
    else if (strstr(text, "scratch") || strstr(text, "FOREIGN KEY"))
        sim_violate(s, SIM_C14, "a statement failed because of another client: %.200s", text);
    else
        sim_violate(s, SIM_C15, "unexpected error with status %d: %.300s", status, text);
    return r ? r->promise : SIM_MAY_BE_DONE;
}
