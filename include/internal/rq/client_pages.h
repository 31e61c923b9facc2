/* client_pages.h — the database of a cluster as one connection of librqlite sees it: a snapshot, its
 * cached pages, and the changed pages of a transaction (docs/internals/programs.md). Pure: the caller
 * sends the requests and reads the clock. One thread at a time.
 *
 *   begin ─► read, fetch … ─► lock ─► write … ─► commit ─► end
 *     └── for writing ─────────────────┘
 *
 * A function that returns CLIENT_PAGES_PENDING has begun an operation. Send client_pages_request,
 * and pass the result to client_pages_replied, until that returns something else: the result of the
 * operation. Each operation may fail with ERR_NOMEM; ERR_DENIED; ERR_PROTOCOL: the server is no
 * rqlited of this version; ERR_UNREACHABLE: no node has answered in time; ERR_NO_DATABASE;
 * ERR_NOT_RESTORED. client_pages_error has the text. */
#ifndef RQ_CLIENT_PAGES_H
#define RQ_CLIENT_PAGES_H

#include <rq/wire/failure.h>
#include <rq/wire/pages.h>

enum { CLIENT_PAGES_PENDING = 1, CLIENT_PAGES_CACHE_PAGES_MIN = 8 };

struct client_pages_config {
    uint32_t node_count;   /* at least 1 */
    uint32_t cache_pages;  /* at least CLIENT_PAGES_CACHE_PAGES_MIN */
    uint64_t staleness_ns; /* a snapshot is used for new reads for so long; 0: never */
    uint64_t timeout_ns;   /* no attempt of an operation begins later than this after the first */
    uint32_t part_bytes;   /* a larger commit is sent in parts; 0: just below 1 MiB */
    uint64_t host_id;      /* of the reports of this process (rq/wire/host.h); 0: it sends none */
};
struct client_pages;
/* seed: random; the numbers of transactions follow from it. Returns NULL if memory is short. */
struct client_pages *client_pages_create(const struct client_pages_config *config, uint64_t seed);
void client_pages_destroy(struct client_pages *r); /* may be NULL */
/* In the child after fork(): takes a new seed, and leaves the writer to the parent. */
void client_pages_forked(struct client_pages *r, uint64_t seed);
void client_pages_timeout_set(struct client_pages *r,
                              uint64_t timeout_ns); /* 0: no further attempt */
/* Returns the reason for the last error; borrowed until the next call. */
const char *client_pages_error(const struct client_pages *r);

/* ---- reading --------------------------------------------------------------------------------- */

/* Takes a new snapshot, which has all writes that were acknowledged before, or before the allowed
 * staleness. for_writing: first waits for the writer, and is never stale. After an error call
 * client_pages_end. now_ns: of a monotonic clock. */
int client_pages_begin(struct client_pages *r, uint64_t now_ns, bool for_writing) MUST_USE;
/* Returns the size of the snapshot; 0 before the first one. */
uint32_t client_pages_count(const struct client_pages *r);
/* Returns a number that changes if a page may have changed. A commit adds exactly 1. */
uint32_t client_pages_generation(const struct client_pages *r);
/* Returns how often a snapshot may have been of another database than the one before, as after a
 * load. */
uint32_t client_pages_replacements(const struct client_pages *r);
bool client_pages_short_digits(const struct client_pages *r); /* the setting real_digits is 15 */
/* Returns the page with the changes of the transaction; zeros beyond the snapshot. Borrowed until
 * the next call. NULL: call client_pages_fetch. */
const uint8_t *client_pages_read(struct client_pages *r, uint32_t number);
/* Gets a page into the cache, with others that may be needed soon. Also fails with ERR_STALE: no
 * node has that version of the page any more. */
int client_pages_fetch(struct client_pages *r, uint64_t now_ns, uint32_t number) MUST_USE;
/* Call it after a page was used. If a scan has reached the last range, it requests the next one.
 * That operation has one attempt, and the caller may use cached pages until its response. */
int client_pages_fetch_ahead(struct client_pages *r, uint64_t now_ns, uint32_t number) MUST_USE;

/* ---- writing --------------------------------------------------------------------------------- */

/* Waits for the writer, unless the transaction has it. Also fails with ERR_ABORTED: the snapshot is
 * outdated. It can still be read. */
int client_pages_lock(struct client_pages *r, uint64_t now_ns) MUST_USE;
/* The same after a commit, with the hold id of that commit, for which the writer may be reserved. */
int client_pages_lock_again(struct client_pages *r, uint64_t now_ns) MUST_USE;
/* A temporary file for the changed pages of a large transaction. read and write return 0 or an error,
 * and use WIRE_PAGE_BYTES. */
struct client_pages_spill {
    uint32_t memory_pages; /* so many stay in memory; 2 to WIRE_PAGES_COMMIT_MAX */
    int (*read)(void *ctx, uint32_t number, uint8_t *page);
    int (*write)(void *ctx, uint32_t number, const uint8_t *page);
    void *ctx;
};
/* spill: copied; NULL: none. No page may be changed. After client_pages_end the file is not needed. */
void client_pages_spill_set(struct client_pages *r, const struct client_pages_spill *spill);
/* Changes a page. bytes: WIRE_PAGE_BYTES, copied. Returns 0; ERR_NOMEM; an error of the temporary
 * file; without one, ERR_TOO_BIG beyond WIRE_PAGES_COMMIT_MAX pages. */
int client_pages_write(struct client_pages *r, uint32_t number, const uint8_t *bytes) MUST_USE;
/* Commits the changed pages up to page_count, and frees the writer. After success the snapshot is
 * the new state. ERR_TIMEOUT: the outcome is unknown. After all other errors nothing was changed:
 * ERR_ABORTED: the writer was lost, and another client has written; ERR_NOSPC; ERR_INVALID: the
 * pages were refused. */
int client_pages_commit(struct client_pages *r, uint64_t now_ns, uint32_t page_count) MUST_USE;

struct client_pages_change {
    uint32_t number;
    const uint8_t *old /* NULL: unknown or new */, *now;
};
struct client_pages_changes {
    uint32_t count;
    /* Gets the changed page at position `at`, from 0; it is borrowed until the next call. Numbers
     * ascend, up to page_count. A position may be requested again until the commit has ended.
     * Returns 0, or an error that fails the commit. */
    int (*get)(void *ctx, uint32_t at, struct client_pages_change *out);
    void *ctx;
};
/* Like client_pages_commit, for pages that the caller stores. `base` replaces the snapshot. It gets
 * the writer if necessary, and succeeds only if base is current, and has its checksum. If no page
 * differs, it only frees the writer. changes: copied. After an error call client_pages_end. */
int client_pages_commit_changes(struct client_pages *r, uint64_t now_ns,
                                const struct wire_version *base, uint32_t page_count,
                                const struct client_pages_changes *changes) MUST_USE;
/* Discards the changed pages, and frees the writer. It also ends an operation that is pending,
 * except a commit. The snapshot stays. It cannot fail. */
int client_pages_end(struct client_pages *r, uint64_t now_ns) MUST_USE;

/* ---- for a client that stores the pages itself ----------------------------------------------- */

const struct wire_version *
client_pages_version(const struct client_pages *r); /* of the snapshot; borrowed */
/* Replaces the snapshot and drops the cache, so that client_pages_begin asks for the changes since v. */
void client_pages_version_set(struct client_pages *r, const struct wire_version *v);
/* Sends a SYNC, WAIT, READ or COMPARE; q is copied. It leaves cache, snapshot and writer as they
 * are. A READ also succeeds if pages are omitted. */
int client_pages_call(struct client_pages *r, uint64_t now_ns,
                      const struct wire_pages_request *q) MUST_USE;
/* Returns true if the pending operation has failed at each node. Until then, client_pages_call continues
 * beyond its timeout. */
bool client_pages_has_tried_all(const struct client_pages *r);
/* Returns the reply after client_pages_call or client_pages_begin has succeeded. Borrowed until the next
 * operation begins, whose request may refer to it. */
const struct wire_pages_reply *client_pages_reply(const struct client_pages *r);

/* ---- databases ------------------------------------------------------------------------------- */

/* Creates the database that the URLs name, unless it exists. Also fails with ERR_NOSPC, ERR_INVALID. */
int client_pages_database_create(struct client_pages *r, uint64_t now_ns) MUST_USE;
/* Sends a GET; path: borrowed until it ends. client_pages_reply()->list is then the body of the response. */
int client_pages_http_get(struct client_pages *r, uint64_t now_ns, const char *path) MUST_USE;

/* ---- requests -------------------------------------------------------------------------------- */

struct client_pages_request { /* borrowed until the next call */
    const char *method;       /* NULL: a POST of rq/wire/pages.h */
    const char *path;
    struct slice body;
    uint64_t delay_ns; /* wait for so long first */
    uint64_t work_ns;  /* the response can take so much longer than usual */
    bool other_node;   /* the last node has failed */
    bool any_node;     /* it needs nothing that the last node keeps for this client */
    bool begins_write; /* it asks for the writer, before the commit of its transaction */
    /* Other clients compete for the writer, so the response can take long. Only this wait may be
     * ended by a busy handler (internals/programs.md, "Only another client makes a database locked"). */
    bool waits;
    bool may_be_cut_short; /* an early attempt, with time and nodes left for further ones */
};
const struct client_pages_request *client_pages_request(const struct client_pages *r);
/* Returns the request that keeps the writer while the caller is idle; NULL: it has no writer. Call it
 * after each response, and send it on a second connection, unless one with the same body is still open
 * there. Its response has no meaning. Closing that connection earlier frees the writer: do that
 * if another request has failed, and this returns NULL. Without this request, the writer is kept for
 * -tx-lock-idle. */
const struct client_pages_request *client_pages_hold_request(const struct client_pages *r);

enum { CLIENT_PAGES_NOT_SENT = 0, CLIENT_PAGES_NO_RESPONSE = 1 };
/* status: of HTTP, or one of the two above with the reason in body. outcome: of the header
 * WIRE_OUTCOME_HEADER; UNKNOWN without it. body: borrowed for the call. */
int client_pages_replied(struct client_pages *r, uint64_t now_ns, int status,
                         enum wire_outcome outcome, struct slice body) MUST_USE;
/* A transport without HTTP calls one of these two in place of client_pages_replied. reply: valid for the
 * request. The arguments are borrowed for the call. */
int client_pages_attempt_succeeded(struct client_pages *r, uint64_t now_ns,
                                   const struct wire_pages_reply *reply) MUST_USE;
int client_pages_attempt_failed(struct client_pages *r, uint64_t now_ns,
                                enum wire_pages_result result, enum wire_outcome outcome,
                                const char *text) MUST_USE;

#endif
