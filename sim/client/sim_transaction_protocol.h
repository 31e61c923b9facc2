/* sim_transaction_protocol — the requests and responses of transactions over several requests, in
 * both protocols: /db/transaction, and libSQL streams (Hrana). For sim_transaction_client.c and
 * sim_sign_up_client.c. */
#ifndef SIM_TRANSACTION_PROTOCOL_H
#define SIM_TRANSACTION_PROTOCOL_H

#include "sim_workload_int.h"

enum { SIM_STATEMENTS_MAX = 3, SIM_COLUMNS_MAX = 6, SIM_HANDLE_MAX = 256 };
enum sim_mode {
    SIM_MODE_WRITE,
    SIM_MODE_DEFERRED,
    SIM_MODE_READ,
    SIM_MODE_CONCURRENT,
    SIM_MODE_EXCLUSIVE
};

struct sim_session {
    const struct sim_http_client *http;
    char prefix[32]; /* of its paths, which names the database; not for a WebSocket */
    bool stream;
    bool socket; /* the stream is that of a WebSocket; its handle is not empty while that is open */
    char handle[SIM_HANDLE_MAX]; /* ID or baton; "": none */
};

struct sim_results {
    uint32_t count; /* of statements that succeeded before the first error */
    int64_t rows[SIM_STATEMENTS_MAX][SIM_COLUMNS_MAX]; /* first row of each; zeros: none */
    uint64_t raft_index;                               /* 0: not reported */
    bool failed;
    char error[ERR_TEXT_MAX]; /* with failed */
};

/* Each function replaces the content of q. */
void sim_session_begin(const struct sim_session *x, enum sim_mode mode, struct sim_text *q);
/* A stream takes one statement at a time. */
void sim_session_execute(const struct sim_session *x, char (*sql)[SIM_SQL_MAX], uint32_t count,
                         struct sim_text *q);
/* key: number for the idempotency key; 0: none. A stream takes none. */
void sim_session_commit(const struct sim_session *x, uint64_t key, struct sim_text *q);
void sim_session_rollback(const struct sim_session *x, struct sim_text *q);

/* Parses the response to any of them, and stores a new ID or baton. */
void sim_session_read(struct sim_session *x, const struct sim_answer *a, struct sim_results *out);

#endif
