/* request_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use request_int.h. */
#ifndef RQ_NODE_REQUEST_MODULE_INT_H
#define RQ_NODE_REQUEST_MODULE_INT_H

#include "node_int.h"
#include "statement_table.h"

/* ---- request_pending.c ----------------------------------------------------------------------- */

struct request_table {
    struct request_pending **slots;
    uint32_t cap;
    uint32_t *free_slots;
    uint32_t free_count, live_count;
    uint64_t live_bytes;
    /* request_quota.c: all that it counts, and those of them that have no record. */
    struct catalog_pending counted, of_unknown;
};

/* Returns NULL if a limit is reached or memory is short; *rc has the reason. */
struct request_pending *request_pending_new(struct node *n, const struct node_request *r,
                                            node_reply_fn *reply, void *ctx, int *rc);
void request_table_fini(struct request_table *t); /* when no request is pending */

/* ---- request_quota.c ------------------------------------------------------------------------- */

void request_quota_release(struct request_pending *req);

/* ---- request_calls.c ------------------------------------------------------------------------- */

/* Counts its calls and discards them; logs it if it has reached config.slow_ns. rc: of its reply. */
void request_calls_count(struct request_pending *req, int rc);
void request_calls_init(struct request_pending *req); /* once it has its payload */
/* Finds the first text that a client has sent with the request, and their number. Returns false if
 * there is none. */
bool request_calls_first(const struct request_pending *req, struct slice *sql, uint32_t *count);

/* ---- request_retry.c ------------------------------------------------------------------------- */

void request_retry_init(struct node *n);

/* ---- request_stall.c ------------------------------------------------------------------------- */

struct request_stall {
    struct env_timer timer;       /* armed while there are requests, or something stalls */
    uint64_t disk_ns, commit_ns;  /* time without progress at the last check */
    uint64_t term, awaited_index; /* the first entry that this leader had not committed then … */
    uint64_t awaited_ns;          /* … and when it was first seen */
};
void request_stall_init(struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct request_module {
    struct request_table table;
    struct list submitted, retrying; /* struct request_pending in the states SUBMITTED and RETRY */
    struct env_timer retry_timer;
    struct request_stall stall;
    bool retry_now;              /* all of `retrying` are due at the end of this turn */
    uint64_t resigned_term;      /* the last one whose leader is known to have given up */
    uint64_t successor_until_ns; /* requests wait for the next leader until then */
    struct env_log_limit slow_log, wait_log;
    struct statement_tables statements;
};

#endif
