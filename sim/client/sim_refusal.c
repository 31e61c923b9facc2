/* sim_refusal.c — the table of error responses (sim_refusal.h). The first row that fits counts. */
#include "sim_refusal.h"
#include <string.h>

/* What a seed needs for the response. */
enum cause { ALWAYS, DAMAGE, FEW_KEYS };

struct refusal {
    int status; /* 0: any */
    enum sim_promise promise;
    const char *text; /* a part of the response */
    enum cause cause;
};

#define UNKNOWN(status, text) {status, SIM_MAY_BE_DONE, text, ALWAYS}
#define REFUSED(text) {0, SIM_NOT_EXECUTED, text, ALWAYS}

/* The statuses 400, 413 and 503 promise by themselves that nothing was executed, so the rows with
 * an unknown outcome name their status. Only the first two are exceptions to that. */
static const struct refusal refusals[] = {
    UNKNOWN(503, "the outcome of the transaction is not known, repeat this request"),
    UNKNOWN(0, "the database may have been loaded nevertheless"),
    UNKNOWN(0, "the write is committed"),
    {410, SIM_MAY_BE_DONE, "cannot be known any more", FEW_KEYS},
    UNKNOWN(200, "COMMIT was sent for this transaction"),
    UNKNOWN(500, "the statements were executed"),
    UNKNOWN(500, "those before it were executed"),

    {0, SIM_ROLLED_BACK, "nothing was changed: repeat the transaction", ALWAYS},
    {0, SIM_ROLLED_BACK, "the transaction was rolled back", ALWAYS},
    {409, SIM_ROLLED_BACK, "", ALWAYS},
    REFUSED("nothing was changed"),

    UNKNOWN(200, "leadership lost while committing log"),
    UNKNOWN(200, "the outcome of a write is unknown"),
    UNKNOWN(200, "read tcp "),
    UNKNOWN(500, "{\"message\":\"read tcp "), /* Hrana 1 has no errors with status 200 */
    UNKNOWN(200, "the request may have been executed"),
    UNKNOWN(502, "the request may have been executed"),
    UNKNOWN(200, "the statements were executed"),
    UNKNOWN(200, "the node is stopping"),
    UNKNOWN(500, "the node is stopping"),
    UNKNOWN(200, "\"canceled\""),
    UNKNOWN(500, "\"canceled\""),
    UNKNOWN(200, "its response was too large to store"),
    UNKNOWN(500, "result is larger than the limit"),
    UNKNOWN(500, "out of memory while encoding the result"),
    UNKNOWN(408, "queue wait timeout"),

    /* No leader, or it is not reachable. */
    REFUSED("leader not found"),
    REFUSED("not leader"),
    REFUSED("dial tcp "),
    {503, SIM_NOT_EXECUTED, "the node is stopping", ALWAYS}, /* a change of the catalog */
    REFUSED("store not open"),
    REFUSED("store not ready"),
    REFUSED("the restore of a backup is not finished"),
    REFUSED("writes are refused here"),
    REFUSED("writes are refused until a load has been applied"),
    REFUSED("is being repaired"),
    REFUSED("timed out enqueuing operation"),
    {401, SIM_NOT_EXECUTED, "", ALWAYS},
    REFUSED("unauthorized"),

    /* Limits. */
    REFUSED("too many requests in progress"),
    REFUSED("timed out waiting for the database to be opened"),
    REFUSED("has kept its database open for too long"),
    REFUSED("the database cannot be opened on this node"),
    REFUSED("the leader is changing"),
    REFUSED("too many connections"),
    REFUSED("too much input in progress"),
    REFUSED("too many passwords are being checked"),
    REFUSED("too many transactions are "),
    REFUSED("too many streams are in use"),
    REFUSED("too many large results"),
    REFUSED("too many long queries"),
    REFUSED("too many backups"),
    REFUSED("write queue is full"),
    REFUSED("no space left"),
    REFUSED("not enough disk space"),
    REFUSED("no memory left for writes"),
    REFUSED("out of memory"),
    REFUSED("snapshot already in progress"),
    REFUSED("no memory for "),
    REFUSED("cannot read the history: "),
    REFUSED("this node is searching its history"),
    {413, SIM_NOT_EXECUTED, "", ALWAYS},
    {414, SIM_NOT_EXECUTED, "", ALWAYS},
    {431, SIM_NOT_EXECUTED, "", ALWAYS},
    {200, SIM_NOT_EXECUTED, "\"error\":\"SQL error\"", ALWAYS}, /* a queue has dropped it */

    /* Reads, and requests that are not classified yet. */
    REFUSED("stale read"),
    REFUSED("timeout waiting for fsm"),
    REFUSED("timed out waiting for a database connection"),
    REFUSED("other long queries are running"),
    REFUSED("query timeout"),
    REFUSED("context deadline exceeded"),
    REFUSED("the database was replaced during the query"),
    REFUSED("the database was replaced while a backup was made"),
    REFUSED("the database is being replaced"),
    REFUSED("the query was too slow"),
    REFUSED("the backup was too slow"),
    REFUSED("the query was ended"),
    REFUSED("the query needs more memory"),
    REFUSED("the query could not be run"),
    REFUSED("the leader's answer does not fit into memory"),
    /* A strong read whose entry the node cannot apply; a write is told that it is committed. */
    REFUSED("the entry was not applied here yet"),
    REFUSED("the entry is applied here after a snapshot"),
    REFUSED("the database of this node is being replaced"),
    {0, SIM_NOT_EXECUTED, "the database of this node is damaged", DAMAGE},
    {0, SIM_NOT_EXECUTED, "malformed", DAMAGE},
    {0, SIM_NOT_EXECUTED, "stored data is damaged", DAMAGE},

    /* Transactions and streams. */
    {404, SIM_NOT_EXECUTED, "no such transaction", ALWAYS},
    REFUSED("the snapshot of the transaction has ended"),
    REFUSED("STREAM_NOT_OPEN"),
    REFUSED("is not a member of the cluster"),
    REFUSED("the request was not executed"),
    {400, SIM_NOT_EXECUTED, "STREAM_EXPIRED", ALWAYS},
};

static const struct refusal *row_find(int status, const char *text)
{
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++)
        if ((refusals[i].status == 0 || refusals[i].status == status) &&
            strstr(text, refusals[i].text))
            return &refusals[i];
    return NULL;
}

enum sim_promise sim_refusal_find(int status, const char *text)
{
    const struct refusal *r = row_find(status, text);

    return r ? r->promise : SIM_NO_REFUSAL;
}

enum sim_promise sim_refusal_check(struct sim *s, int status, const char *text)
{
    const struct refusal *r = row_find(status, text);
    bool corrupted = false;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        corrupted = corrupted || s->servers[i].corrupted;
    sim_evaluated(s, SIM_C15);
    if (r && r->cause == DAMAGE && !corrupted)
        sim_violate(s, SIM_S5, "no data was changed, but a request failed: %.200s", text);
    else if (!r && (strstr(text, "scratch") || strstr(text, "FOREIGN KEY")))
        sim_violate(s, SIM_C14, "a statement failed because of another client: %.200s", text);
    else if (!r || (r->cause == FEW_KEYS && !s->plan.limits.keys_count))
        sim_violate(s, SIM_C15, "unexpected error with status %d: %.300s", status, text);
    return r ? r->promise : SIM_MAY_BE_DONE;
}
