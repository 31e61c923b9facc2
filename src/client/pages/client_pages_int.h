/* client_pages_int.h — private state and functions of rq/client_pages.h. Each file calls only those
 * below it:
 *
 *   client_pages_response.c  responses, and further attempts
 *   client_pages_commit.c    changed pages and their commit
 *   client_pages_read.c      snapshots and the cache
 *   client_pages.c           requests
 *
 * Unless a comment differs, an int is CLIENT_PAGES_PENDING or the result of the operation. */
#ifndef RQ_CLIENT_PAGES_INT_H
#define RQ_CLIENT_PAGES_INT_H

#include <rq/client_pages/changed_pages.h>

enum {
    MS_NS = 1000 * 1000,
    PAUSE_MS = 20, /* before a node is asked again that has just responded */
    WANTED_MAX = 32,
};

struct client_pages {
    struct client_pages_config config;
    uint8_t format; /* of its requests; a node can lower it */
    struct wire_version version;
    uint32_t lease_id; /* a node keeps the last snapshot for this number */
    uint32_t generation, replacements;
    bool short_digits;
    uint64_t fresh_until_ns;
    struct page_map cache;
    struct changed_pages changed;
    uint64_t transaction; /* not 0: it has the writer, or may get it */
    bool locked;          /* … it has got it, with this version */

    uint64_t contested_until_ns; /* until then, a LOCK queues without asking for a free writer */

    struct {
        uint64_t last;     /* the last number of a transaction */
        uint64_t until_ns; /* from then on, a transaction gets a new hold id */
        struct buf body;
        struct client_pages_request request;
    } hold;

    struct client_pages_commit {
        struct client_pages_changes changes; /* zeros: no commit is pending */
        uint32_t page_count;
        uint32_t part;        /* how many parts the leader has accepted */
        uint32_t next;        /* the position in `changes` at which the next part begins */
        uint32_t locks;       /* how often this commit has asked for the writer */
        struct err_text loss; /* why the leader has last refused its pages; empty: it has not */
    } commit;

    /* Read-ahead. */
    uint32_t wanted[WANTED_MAX], wanted_count; /* were in the cache until they changed */
    uint32_t run_end, run_length;              /* the last range of a sequential read */
    uint32_t last_fetched;                     /* the last page that was missing in the cache */
    bool scans; /* the sequential read has reached the largest run_length */

    /* The pending operation. */
    enum wire_pages_operation operation;
    struct client_pages_request request;
    struct buf body;
    uint64_t began_ns;
    uint32_t failures;            /* attempts that have failed */
    uint32_t omissions;           /* READ: replies without the needed page */
    bool has_synced_again;        /* SYNC: after WIRE_PAGES_VERSIONS_BEGUN */
    uint32_t needed_page;         /* READ; 0: it only reads ahead */
    uint64_t earlier_transaction; /* LOCK: the number of its last attempt; 0: none */
    bool keeps_snapshot;          /* LOCK: it fails if the snapshot is outdated */
    bool only_if_free;            /* LOCK: as in its request */
    bool was_sent;                /* an attempt may have reached a node */
    struct wire_attempts attempts;
    int unlock_result; /* UNLOCK: the result of the operation that it ends */
    struct err_text error;

    bool is_call;         /* the operation is that of client_pages_call */
    bool has_replied;     /* any node, to any request */
    bool node_has_failed; /* in the last attempt, which may have been that of another operation */
    struct wire_pages_reply reply;
    struct buf reply_list;
};

static inline bool is_committing(const struct client_pages *r)
{
    return r->commit.changes.get != NULL;
}

/* ---- client_pages.c -------------------------------------------------------------------------- */

/* Begins the body of a request. The caller appends the list of pages, if the operation has one. */
void client_pages_body_begin(struct client_pages *r, enum wire_pages_operation operation);
/* Makes r->body the request that the caller sends next. Returns CLIENT_PAGES_PENDING or ERR_NOMEM. */
int client_pages_attempt_prepare(struct client_pages *r);
/* Encodes the request in r->body again, in r->format. Then like client_pages_attempt_prepare. */
int client_pages_attempt_convert(struct client_pages *r);
/* Begins the first attempt of the request in r->body. Returns CLIENT_PAGES_PENDING or ERR_NOMEM. */
int client_pages_operation_begin(struct client_pages *r, uint64_t now_ns);
/* Prepares the HOLD for a transaction that has got the writer. The body is the same for all
 * transactions with one hold id, so an open HOLD is not sent again. */
void client_pages_hold_prepare(struct client_pages *r);
/* Prepares a LOCK with a new, odd number of a transaction. A repeated LOCK also needs a new number,
 * and unlocks the earlier one: a proxy may keep a request whose client has disconnected, and that
 * request must not get the writer. */
void client_pages_lock_prepare(struct client_pages *r, uint64_t now_ns,
                               uint64_t earlier_transaction);
/* Frees the writer, and then ends the operation with this result. */
int client_pages_unlock(struct client_pages *r, uint64_t now_ns, int result);
/* Empties the reply of client_pages_reply. */
void client_pages_reply_reset(struct client_pages *r);
/* Adds a reply to that of client_pages_reply. client_pages_begin can need two requests, whose lists
 * of changed pages add up. Returns 0 or ERR_NOMEM. */
int client_pages_reply_add(struct client_pages *r, const struct wire_pages_reply *reply);

/* ---- client_pages_read.c --------------------------------------------------------------------- */

/* Handles the reply to a SYNC or LOCK: its version becomes the snapshot. */
int client_pages_snapshot_replied(struct client_pages *r, uint64_t now_ns,
                                  const struct wire_pages_reply *reply);
/* Caches the pages of a READ. If the needed page is missing, the next node is asked. */
int client_pages_read_replied(struct client_pages *r, const struct wire_pages_reply *reply);

/* ---- client_pages_commit.c ------------------------------------------------------------------- */

/* Asks for the writer, after which the commit starts with its first part. */
int client_pages_commit_lock(struct client_pages *r, uint64_t now_ns);
/* Sends the next pages as a PART, or as the COMMIT if they are the last ones. */
int client_pages_part_send(struct client_pages *r, uint64_t now_ns);
/* After a successful COMMIT: the changed pages go into the cache, and become the new snapshot. */
int client_pages_commit_replied(struct client_pages *r, const struct wire_pages_reply *reply);

#endif
