/* api_transaction.h — a transaction over several requests
 * (internals/transactions.md, "A transaction holds the writer"). This module owns its state, on the
 * node where it began, and chooses the step of each request to src/node. The lower layers only have
 * what it holds: a read connection (request_read.c), or the lock of the leader's writer
 * (writer_holder.c). They may take that away. The next step then resumes the transaction from its
 * record (internals/transactions.md, "Suspend and replay"), or fails with ERR_ABORTED.
 *
 *   NEW ──► READING ──► WAITING ──► WRITING ⇄ COMMITTING ──► COMMITTED, or UNKNOWN
 *    │                     ▲
 *    └─────────────────────┘ it reads no snapshot, or its first statement writes
 *
 * NEW and READING commit without a request. Each of the first five states can change to ABORTED.
 * WAITING returns to NEW if the leader's setting shows that the transaction should read a snapshot.
 * The table in api_transaction.c has all transitions.
 *
 * It guarantees that ABORTED and ROLLED_BACK have changed nothing, and that every end of a
 * transaction frees what it holds. Used by api_hrana.c and api_db_transaction.c. LOOP. */
#ifndef RQ_API_TRANSACTION_H
#define RQ_API_TRANSACTION_H

#include "api_int.h"

#include <rq/sql.h>

#define API_TRANSACTION_ENDED_TEXT "it was ended by an operator"

enum api_transaction_state {
    API_TRANSACTION_NEW,        /* src/node has not seen it */
    API_TRANSACTION_READING,    /* it has a snapshot of this node */
    API_TRANSACTION_WAITING,    /* its first request for the leader's writer has no reply yet */
    API_TRANSACTION_WRITING,    /* it holds the writer, or the leader has suspended it */
    API_TRANSACTION_COMMITTING, /* its COMMIT waits for the writer's job, then for a quorum */
    API_TRANSACTION_COMMITTED,
    API_TRANSACTION_ROLLED_BACK, /* by one of its statements, following the rules of SQLite */
    API_TRANSACTION_ABORTED,     /* by an error, a limit, a change of leader or an operator */
    API_TRANSACTION_UNKNOWN,     /* its COMMIT was sent and may have been applied */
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
    bool is_concurrent; /* by its mode; or by the setting of its database, as a receipt has shown */
    enum api_transaction_state state;
    uint64_t number;                      /* wire_forward.transaction */
    char database[WIRE_DATABASE_MAX + 1]; /* "": `default` */
    uint64_t database_id;
    uint64_t began_ns;
    uint64_t used_ns;          /* the end of its last request */
    uint64_t writer_term;      /* for operators: it holds the writer of this term; 0: it does not */
    struct wire_client client; /* that has begun it */
    struct wire_session *session; /* borrowed until api_transaction_end */
    uint64_t begin_index;         /* see wire_forward; set by the caller if COMMIT can have a key */
    int64_t snapshot_wall_ns;
    struct api_transaction_record {
        struct buf steps;       /* rq/wire/replay.h */
        bool is_complete;       /* otherwise `steps` is empty, and stays so */
        size_t counted_bytes;   /* its part of api.bytes.transactions */
        uint32_t serial, after; /* see struct wire_replay */
        struct wire_seed seed;
    } record;
    struct api_transaction_step { /* of the pending request */
        enum wire_step kind;
        uint32_t statement_count;
        bool may_only_read;     /* none of its statements is known to write */
        bool records;           /* the record has room for it */
        bool has_record;        /* it was sent with the record */
        bool was_lost;          /* an attempt has reached a leader, and got no reply */
        uint64_t until_ns;      /* end of the attempts to reach a leader; 0: none has failed */
        struct env_timer pause; /* before the next attempt */
    } step;
    struct api_transaction_request pending; /* request NULL: none */
    struct err_text why;                    /* for the client, in the states after COMMITTED */
    int cause; /* of the rollback, if the last request has failed with it; otherwise 0 */
    uint64_t statement_count;
    char last_statement[200];    /* its start, for /status */
    struct slice user, password; /* in `credentials`, for a ROLLBACK without a request */
    uint8_t credentials[];
};

/* Begins a transaction with the credentials and the database of r. number: unique in the cluster,
 * not 0. api_stream_may_begin must have allowed it. Returns NULL if memory is short. */
struct api_transaction *api_transaction_begin(const struct api_request *r,
                                              enum sql_transaction_mode mode, uint64_t number,
                                              struct wire_session *session);
/* Frees t, and rolls it back unless COMMIT was sent: a pending COMMIT may still be applied. A
 * pending request must have been abandoned. t may be NULL. */
void api_transaction_end(struct api_transaction *t);
/* Rolls t back, and keeps the reason for its pending and its later requests. Returns false and does
 * nothing if t has committed or its COMMIT may be applied. If t has already failed, the first
 * reason stays. */
bool api_transaction_abort(struct api_transaction *t, const char *reason);

/* What a transaction must know about the statements of a payload. */
struct api_transaction_statements {
    uint32_t count;
    bool writes;       /* one of them certainly writes */
    struct slice last; /* in the payload */
};
/* payload: finished without an error. Any thread. */
struct api_transaction_statements api_transaction_statements_of(struct slice payload);

/* The functions with `ask` return true if ask->reply runs later, or false with the answer in *now.
 * The state of t shows if the transaction continues. If it was rolled back, rc is ERR_ABORTED; or,
 * for the request that caused it, 0 (ROLLED_BACK), ERR_SQL, ERR_DENIED or ERR_CANCELED. */

/* Executes the finished payload of the request's connection, which has the kind REQUEST and must
 * not change until the reply. In mode read, a payload that may write gets ERR_READ_ONLY. */
bool api_transaction_execute(struct api_transaction *t, const struct api_transaction_request *ask,
                             const struct api_transaction_statements *statements,
                             struct node_answer *now);
/* Returns true if the BEGIN of t itself excludes other writes, as BEGIN IMMEDIATE does in SQLite.
 * That depends on a setting of the database, which this node may learn late. It then takes the writer
 * needlessly, or with the first statement. */
bool api_transaction_locks_at_begin(const struct api_transaction *t);
/* Takes the writer without a statement. Overwrites the payload of the request's connection. */
bool api_transaction_lock(struct api_transaction *t, const struct api_transaction_request *ask,
                          struct node_answer *now);
/* Commits. Overwrites the payload of the request's connection. key: borrowed; may be empty. */
bool api_transaction_commit(struct api_transaction *t, const struct api_transaction_request *ask,
                            struct slice key, struct node_answer *now);

/* Submits one of the two steps, ROLLBACK and then COMMIT, that ask for the outcome of a transaction
 * which this node cannot use. begin_index: an entry that was committed before it began. Returns as node_submit. */
int api_transaction_submit(const struct api_transaction_request *ask, uint64_t number,
                           uint64_t begin_index, enum wire_step step, struct slice key) MUST_USE;

/* Sends ROLLBACK for that transaction, and does not wait. If this fails, the leader ends the
 * transaction when another write waits (-tx-lock-idle). */
void api_writer_release(const struct api_request *r, uint64_t number);
/* api_pages_hold.c: handles a valid HOLD with this transaction. */
void api_pages_hold(struct api_request *r, uint64_t number);

/* api_transaction_record.c: makes room for the next step. Returns false if there is none; the record
 * is unchanged. is_optional: the transaction could commit without a record. */
bool api_transaction_record_reserve(struct api_transaction *t, size_t payload_bytes,
                                    bool is_optional);
/* Adds the step, before t->session changes. Without room or a receipt, the record is dropped. */
void api_transaction_record_append(struct api_transaction *t, struct slice payload,
                                   struct slice receipt);
void api_transaction_record_drop(struct api_transaction *t);
/* Builds the payload with the record in the empty buffer out. Returns 0, ERR_TOO_BIG, ERR_NOMEM. */
int api_transaction_record_attach(const struct api_transaction *t, struct slice payload,
                                  struct buf *out);

const char *api_transaction_state_name(const struct api_transaction *t); /* if open; static */

static inline bool api_transaction_has_failed(const struct api_transaction *t)
{
    return t->state == API_TRANSACTION_ROLLED_BACK || t->state == API_TRANSACTION_ABORTED;
}

static inline bool api_transaction_is_open(const struct api_transaction *t)
{
    return t->state <= API_TRANSACTION_COMMITTING;
}

#endif
