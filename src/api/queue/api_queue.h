/* api_queue.h — queued writes (reference/http-api.md, "Queued writes"). Private to src/api.
 *
 *   api_queue_request.c   POST /db/execute?queue: adds a request; waits for space, or for the batch
 *   api_queue_flush.c     sends batches to src/node, one at a time; repeats each until it is
 *                         complete
 *   api_queue_results.c   divides the results of a batch among its requests
 *   api_queue.c           the queue as a data structure, without clock, node and HTTP
 *
 *   request ─► [blocked: queue full] ─► items ─► batch ─► src/node ─► complete
 *                   │ timeout: 503               │ └── 1 s ──┘ on failure: same payload and key
 *                   └─ at most LIMIT_QUEUE_BLOCKED_COUNT
 *
 * If the leader refuses a batch because of its SQL (it takes too long, or needs too much memory),
 * its requests are sent one by one. Then only those are dropped that are refused alone.
 *
 * Order: requests are added in the order of their sequence numbers. A batch consists of consecutive
 * requests with the same credentials; a request with its own BEGIN is a batch of its own. The next
 * batch is sent only when the one before is in the log.
 *
 * A batch of several requests is a joined command (rq/wire/joined.h). Before the cluster version allows
 * that, it is one list of statements, which cannot contain a request with the flag `transaction`.
 *
 * Each database has a queue of its own, so none waits for another. Except for `default`, it exists only
 * while it has requests. It belongs to the id: it follows a rename, and is discarded after a drop. */
#ifndef RQ_API_QUEUE_H
#define RQ_API_QUEUE_H

#include "api_int.h"

/* ---- the data structure (api_queue.c) -------------------------------------------------------- */

/* Idempotency key of a batch: 0x01, store id, start of this process, sequence number of the batch
 * (three times u64, little-endian). 0x01 marks keys of queues; keys of clients start with other
 * bytes. */
enum { API_QUEUE_KEY_BYTES = 1 + 3 * 8 };

struct api_queue_batch { /* removed from the queue, and not complete */
    bool under_way;
    uint32_t request_count, statement_count;
    struct list items;  /* its elements */
    uint64_t sequence;  /* highest sequence number of its elements */
    struct buf payload; /* sent to src/node, the same bytes in every attempt */
    struct buf secrets; /* credentials of the client: user, password, privileges */
    size_t user_len, password_len;
};

/* The content of a request. All fields are borrowed. */
struct api_queue_entry {
    struct slice payload; /* an EXECUTE command; empty: a marker */
    uint32_t statement_count;
    bool alone;                  /* api_queue_transaction_of(payload) is not UNUSED */
    bool is_transaction;         /* all of its statements take effect, or none */
    struct slice user, password; /* checked by the leader; user of len 0: none */
    struct slice privileges;     /* rq/wire/privileges.h */
};

struct api_queue {
    struct api_queue_config config;
    size_t bytes_max, batch_bytes; /* api_queue_init sets the defaults */
    uint64_t start;                /* the first sequence number is start + 1 */
    uint64_t sequence;             /* of the last request that was added */
    uint64_t finished;             /* of the last completed batch; 0: none */
    bool flushing;                 /* send all elements without delay */
    bool may_join;                 /* the next batch may be a joined command */
    struct list items; /* in the order of sequence numbers; without those of the batch */
    uint32_t count;
    size_t bytes;
    size_t taken_bytes; /* of the elements of the batch, and of singles */
    /* Elements of a refused batch, which are sent one by one, before items. */
    struct list singles;
    uint32_t single_count;
    struct api_queue_batch batch;
};

enum api_queue_transaction {
    API_QUEUE_TRANSACTION_UNUSED,
    /* A transaction, savepoint, setting or temporary object, which must not reach other requests.
     * Also an empty text: it has no result, and the results of a batch are assigned by counting. */
    API_QUEUE_TRANSACTION_USED,
    API_QUEUE_TRANSACTION_UNENDED, /* the last transaction control is BEGIN or SAVEPOINT */
};
enum api_queue_transaction api_queue_transaction_of(struct slice payload);

void api_queue_init(struct api_queue *q, const struct api_queue_config *config, uint64_t start);
void api_queue_fini(struct api_queue *q); /* frees the remaining elements */
/* Returns true if a request with a payload of len bytes can be added now. */
bool api_queue_has_room(const struct api_queue *q, size_t len);
/* Adds a request at the end. The queue must have space for it. Returns 0 and its number;
 * ERR_TOO_BIG if it can never be part of a batch; ERR_NOMEM. */
int api_queue_add(struct api_queue *q, const struct api_queue_entry *entry, uint64_t now_ns,
                  uint64_t *sequence) MUST_USE;
/* Returns when the next batch may start. 0: now, because it is full, the queue is flushing, or
 * `singles` wait. UINT64_MAX: the queue is empty, a batch is in progress, or the batch is not full
 * and there is no timeout. */
uint64_t api_queue_due_ns(const struct api_queue *q);
/* Makes the first elements the current batch. The queue must not be empty, and no batch may be in
 * progress. Returns 0; ERR_NOMEM if nothing has changed. */
int api_queue_batch_begin(struct api_queue *q, uint64_t store_id) MUST_USE;
struct api_queue_member {    /* a request of the current batch */
    const struct list *link; /* private; NULL before the first */
    uint64_t sequence;
    uint32_t statement_count; /* 0: a marker */
    bool is_transaction;
};
/* Advances *m, which is zeroed at first, to the next request. Returns false after the last. */
bool api_queue_batch_next(const struct api_queue *q, struct api_queue_member *m);
/* Frees the current batch, which was written or is dropped, and advances `finished`. */
void api_queue_batch_end(struct api_queue *q);
/* Turns each request of the current batch into a separate batch, because the batch was refused.
 * Call it only if it is certain that nothing was written. */
void api_queue_batch_split(struct api_queue *q);
/* Returns the number of requests that are not complete. */
uint32_t api_queue_pending(const struct api_queue *q);
/* Asserts the invariants of the queue. */
void api_queue_check(const struct api_queue *q);

/* ---- results (api_queue_results.c) ----------------------------------------------------------- */

struct api_queue_result {        /* of one request; borrowed from the reply of src/node */
    struct wire_failure failure; /* of the whole request; rc 0: it was executed */
    /* The text of `failure`, or else of the first statement that failed; len 0: none. */
    struct slice error;
    struct slice records; /* for api_queue_result_write */
};
/* Returns the records of a reply that was encoded with API_ENCODE_HRANA. If they say that the batch has
 * failed as a whole, or cannot be read, the result has that failure. */
struct api_queue_result api_queue_result_of_batch(struct slice body);
/* Removes the result of a request from that of its batch. Call it for each request, in order. */
struct api_queue_result api_queue_result_take(struct api_queue_result *batch,
                                              const struct api_queue_member *m);
/* Writes the array "results" of a request that was executed: empty, unless a statement has failed.
 * options: as for api_error_put. */
void api_queue_result_write(struct json_writer *w, const struct api_queue_result *result,
                            uint32_t options);

/* ---- the queue of a running server (api_queue_flush.c) --------------------------------------- */

/* Limits for the databases other than `default`. One queue may have an eighth of queue_bytes. While all
 * together have more than queue_bytes, each can still use 1 / API_QUEUES_MAX of that. */
enum { API_QUEUES_MAX = 1024, API_QUEUE_SHARES = 8 };

struct api_queued {
    struct api *api;
    struct list link; /* in api.databases.queues */
    uint64_t database_id;
    char database[WIRE_DATABASE_MAX + 1]; /* as of the last attempt; "": `default` */
    struct api_queue queue;
    /* Checks the queue at the end of a turn, when all requests were added. */
    struct env_turn turn;
    /* Fires when the oldest request has waited long enough, or for the next attempt. */
    struct env_timer timer;
    uint64_t ticket;           /* ticket of the current attempt; 0: none */
    uint32_t attempts;         /* failed attempts of the current batch */
    bool in_doubt;             /* one of them may have taken effect */
    uint32_t no_memory_count;  /* those that failed for lack of memory */
    uint32_t own_memory_count; /* the latest of those in a row that no other database has caused */
    /* Callbacks for api_queue_request.c: the queue has space again; a request was executed or
     * dropped. ended returns true if its client has got the result. */
    void (*room)(struct api_queued *d);
    bool (*ended)(struct api_queued *d, uint64_t sequence, const struct api_queue_result *result);

    /* api_queue_request.c: requests without a response, in order. */
    struct list blocked, waiting;
    uint32_t blocked_count;
};

static inline struct api_queued *api_queued_of(struct list *link)
{
    return LIST_ENTRY(link, struct api_queued, link);
}

/* d: from mem_zalloc, with its database. Unless that is `default`, it frees itself at the end of a turn
 * in which it has no requests. */
void api_queue_flush_init(struct api_queued *d, struct api *a,
                          const struct api_queue_config *config);
void api_queue_flush_free(struct api_queued *d);
/* A request was added, or all elements are due now. */
void api_queue_flush_schedule(struct api_queued *d);
/* Stops sending, discards all requests, and logs their number. The current batch may still be
 * written. */
void api_queue_flush_abandon(struct api_queued *d);

#endif
