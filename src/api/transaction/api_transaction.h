/* api_transaction.h — the client's side of a transaction over several requests
 * (docs/decisions/0027): chooses the step of each request to src/node, and frees the snapshot or
 * the writer when the transaction ends.
 *
 *   NEW ──► SNAPSHOT ──► WRITER ──► COMMITTED
 *    │ mode write, or a write ▲ └─► UNKNOWN
 *    └────────────────────────┘
 *
 * NEW and SNAPSHOT commit without a request. The first three states can change to FAILED.
 *
 * Used by api_hrana.c and api_db_transaction.c. LOOP. */
#ifndef RQ_API_TRANSACTION_H
#define RQ_API_TRANSACTION_H

#include "api_int.h"

#include <rq/sql.h>

enum api_transaction_state {
    API_TRANSACTION_NEW,      /* src/node has not seen it */
    API_TRANSACTION_SNAPSHOT, /* it reads a snapshot of this node */
    API_TRANSACTION_WRITER,   /* it holds the leader's writer, or waits for it */
    API_TRANSACTION_COMMITTED,
    API_TRANSACTION_FAILED,  /* it was rolled back and has changed nothing */
    API_TRANSACTION_UNKNOWN, /* its COMMIT was sent and may have been applied */
};

/* A request of the client in a transaction. */
struct api_transaction_request {
    struct api_request *request; /* its ticket is set while src/node works */
    uint32_t encode_options;
    node_reply_fn *reply; /* its context is the connection of the request */
};

struct api_transaction {
    struct api *api;
    enum sql_transaction_mode mode;
    enum api_transaction_state state;
    uint64_t number; /* wire_forward.transaction */
    uint64_t began_ns;
    struct wire_session *session;      /* borrowed until api_transaction_end */
    struct wire_session first_session; /* its value before the first statement */
    /* Mode deferred: an unfinished payload with the statements that were executed on the snapshot.
     * It has failed if they exceed a limit; then the transaction cannot write. */
    struct buf reads;
    struct wire_results seen;
    struct api_transaction_request pending; /* request NULL: none */
    enum wire_step pending_step;
    bool by_statement;   /* FAILED: a statement has rolled it back, by the rules of SQLite */
    struct err_text why; /* FAILED, UNKNOWN: for the client */
    uint64_t statement_count;
    char last_statement[200];    /* its start, for /status */
    struct slice user, password; /* in `credentials`, for a ROLLBACK without a request */
    uint8_t credentials[];
};

/* Begins a transaction with the credentials of r. number: unique in the cluster, not 0. Returns
 * NULL if too many are open, or memory is short. */
struct api_transaction *api_transaction_begin(const struct api_request *r,
                                              enum sql_transaction_mode mode, uint64_t number,
                                              struct wire_session *session);
/* Rolls t back unless it has committed, and frees it. A pending request must have been abandoned.
 * t may be NULL. */
void api_transaction_end(struct api_transaction *t);
/* Rolls t back, and keeps the reason for its pending and its later requests. Returns false and does
 * nothing if its COMMIT was sent. */
bool api_transaction_abort(struct api_transaction *t, const char *reason);

/* What a transaction must know about the statements of a payload. */
struct api_transaction_statements {
    uint32_t count;
    bool writes;       /* one of them certainly writes */
    struct slice last; /* in the payload */
};
/* payload: finished without an error. Any thread. */
struct api_transaction_statements api_transaction_statements_of(struct slice payload);

/* The next two functions return true if ask->reply runs later, or false with the answer in *now.
 * The state of t shows if the transaction continues. If it is FAILED, rc is ERR_ABORTED; or, for
 * the request that caused it, 0 (by_statement), ERR_SQL, ERR_DENIED or ERR_CANCELED. */

/* Executes the finished payload of the request's connection, which has the kind REQUEST and must
 * not change until the reply. In mode read, a payload that may write gets ERR_READ_ONLY. */
bool api_transaction_execute(struct api_transaction *t, const struct api_transaction_request *ask,
                             const struct api_transaction_statements *statements,
                             struct node_answer *now);
/* Commits. Overwrites the payload of the request's connection. key: borrowed; may be empty. */
bool api_transaction_commit(struct api_transaction *t, const struct api_transaction_request *ask,
                            struct slice key, struct node_answer *now);

/* Submits a step without statements, COMMIT or ROLLBACK, for a transaction that this node does not
 * have. begin_index: an entry that was committed before it began. Returns as node_submit. */
int api_transaction_submit(const struct api_transaction_request *ask, uint64_t number,
                           uint64_t begin_index, enum wire_step step, struct slice key) MUST_USE;

/* Sends ROLLBACK for that transaction, and does not wait. If this fails, the leader ends the
 * transaction when another write waits (-tx-lock-idle). */
void api_writer_release(struct api *a, uint64_t number, struct slice user, struct slice password);

static inline bool api_transaction_is_open(const struct api_transaction *t)
{
    return t->state <= API_TRANSACTION_WRITER;
}

#endif
