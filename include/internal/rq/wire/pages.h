/* pages.h — the messages between librqlite and a node: bodies of POST /db/pages/read and
 * /db/pages/write, and of their responses (docs/internals/programs.md, 0073). Pure: any thread.
 *
 *   request:  u8 format, u8 operation, version, the fields of the operation, list
 *   reply:    u8 format, u8 result (0), u8 flags, version, u32 next page, list
 *   failure:  u8 format, u8 result (not 0), a text for people
 *   version:  u64 cluster id, u64 database id, u64 index, u64 checksum, u32 page count
 *
 * All integers are little-endian. rq/wire/negotiation.h describes the choice of the format. A failure
 * always has the oldest format, which all clients read.
 *
 *   operation     fields of the request                            list of the request
 *   SYNC          u32 lease id
 *   READ          u32 lease id                                     u32 number of each page
 *   WAIT          u32 milliseconds
 *   COMPARE       u64 since index, u32 first page
 *   LOCK          u64 transaction, u32 lease id, u64 earlier transaction, u8 only if free
 *   COMMIT, PART  u64 transaction, u32 new page count, u32 part    pages of rq/wire/delta.h
 *   the others    u64 transaction
 *
 *   operation         list of the reply
 *   SYNC, WAIT, LOCK  u32 number for each change of a page
 *   READ              u32 number and content of each available page
 *   COMPARE           u32 number and digest of pages, ascending
 *
 * A HOLD has the id of its host in the place of the checksum, or 0. The body of the response to
 * a HOLD is no reply, and has no meaning.
 *
 * A large commit is a series of PARTs and a COMMIT with the same version and page count. Its pages
 * are in ascending order and have no neighbors. */
#ifndef RQ_WIRE_PAGES_H
#define RQ_WIRE_PAGES_H

#include <rq/wire/delta.h>

enum { WIRE_PAGES_FORMAT_MIN = 3, WIRE_PAGES_FORMAT_MAX = 3 }; /* of this program */
/* Returns the formats that a node accepts from clients. It forwards their requests as they are, so a
 * format needs a cluster version with which every member can read it. */
struct version_range wire_pages_formats(unsigned cluster_version);

enum {
    WIRE_PAGES_COUNT_MAX = 1 << 30, /* pages of a database */
    WIRE_PAGES_READ_MAX = 256,      /* pages in one READ */
    WIRE_PAGES_COMMIT_MAX = 15000,  /* pages in one COMMIT or PART */
    WIRE_PAGES_CHANGED_MAX = 16384  /* numbers in the reply to a SYNC */
};
enum {
    WIRE_PAGES_WAIT_MS_MAX = 2000, /* a longer WAIT is shortened */
    WIRE_PAGES_COMPARE_MAX = 2048, /* digests in one reply */
    WIRE_PAGE_DIGEST_BYTES = 16,
};
/* The response to a SYNC or WAIT has this header if the user lacks the permission to commit. */
#define WIRE_PAGES_READ_ONLY_HEADER "X-Rqlite-Read-Only"
enum { WIRE_PAGES_OPERATION_AT = 1 }; /* offset in a request */
/* wire_page.file in a COMMIT: what the edits of the page change. */
enum { WIRE_PAGE_FROM_BASE, WIRE_PAGE_FROM_ZEROS };

/* The database as of one entry of the log. All zero: none. */
struct wire_version {
    uint64_t cluster_id;
    uint64_t database_id;
    uint64_t index;
    uint64_t sum; /* checksum of its pages; 0: unknown */
    uint32_t page_count;
};
static inline bool wire_version_same_database(const struct wire_version *a,
                                              const struct wire_version *b)
{
    return a->cluster_id == b->cluster_id && a->database_id == b->database_id;
}

enum wire_pages_operation {
    WIRE_PAGES_SYNC = 1, /* get the current version, and what has changed since `version` */
    WIRE_PAGES_READ,     /* get pages of `version` */
    WIRE_PAGES_LOCK,     /* wait for the writer and hold it; then SYNC */
    WIRE_PAGES_UNLOCK,   /* free the writer, or stop waiting for it */
    WIRE_PAGES_COMMIT,   /* with the writer: change pages if `version` is current; UNLOCK */
    WIRE_PAGES_PART,     /* pages for the COMMIT; they are discarded if the writer is lost */
    /* While this request is open, a transaction with the same hold id keeps the writer. A disconnect
     * frees the writer. The response ends some time after no such transaction has the writer. */
    WIRE_PAGES_HOLD,
    /* After this transaction, the next LOCK with the same hold id gets the writer first. Only for the
     * connections of an embedded node (docs/internals/library.md); the HTTP API refuses it. */
    WIRE_PAGES_RESERVE,

    /* A SYNC whose reply is held while the database has the pages of `version`, for at most
     * `wait_ms`. The reply is known to be current only as of the start of the request. */
    WIRE_PAGES_WAIT = 16,
    /* Get the digests of the pages of `version`, from `first_page` on, that may have changed after
     * `since_index`, except the lock page. A digest of zeros: the node no longer has that version of
     * the page. The node cannot verify that the client's pages are those of `since_index`, so the
     * client checks its result against version.sum. */
    WIRE_PAGES_COMPARE,
};
/* Returns true for the operations of /db/pages/write. */
static inline bool wire_pages_writes(enum wire_pages_operation operation)
{
    return operation >= WIRE_PAGES_LOCK && operation < WIRE_PAGES_WAIT;
}
/* Returns true for those that read the pages of the request's version. */
static inline bool wire_pages_reads_version(enum wire_pages_operation operation)
{
    return operation == WIRE_PAGES_READ || operation == WIRE_PAGES_COMPARE;
}

/* Fields that the operation does not have are not sent, and are 0 after decoding. */
struct wire_pages_request {
    uint8_t format; /* 0 is encoded as the oldest one */
    enum wire_pages_operation operation;
    struct wire_version version;
    uint64_t transaction; /* of a write: a unique number, not 0. It is also the key of COMMIT. */
    uint64_t earlier_transaction; /* LOCK: an earlier attempt, which is unlocked first; 0: none */
    /* A random number that names the client's lease; 0: none. The node keeps one version readable for
     * each lease. SYNC moves the lease to the new version, READ uses it, and LOCK releases it. */
    uint32_t lease_id;
    bool only_if_free;    /* LOCK: WRITER_BUSY at once if another client has or awaits the writer */
    uint64_t host_id;     /* HOLD: as in rq/wire/host.h; 0: the client is no host */
    uint32_t wait_ms;     /* WAIT */
    uint64_t since_index; /* COMPARE; 0: all pages are compared */
    uint32_t first_page;  /* COMPARE */
    uint32_t new_page_count; /* COMMIT, PART: of the database after the commit */
    uint32_t part;           /* COMMIT, PART: how many PARTs precede it */
    struct slice list;       /* borrowed */
};
/* Consecutive transactions of a client have the same hold id, so that one HOLD serves many. */
static inline uint32_t wire_pages_hold_id(uint64_t transaction)
{
    return (uint32_t)(transaction >> 32);
}
/* A client begins with a random number, and counts up in both halves. So the upper 20 bits tell its
 * transactions from those of other clients. That only decides whether a LOCK waits or is refused, so
 * a rare wrong result does no harm. */
static inline bool wire_pages_same_client(uint64_t transaction, uint64_t other)
{
    return transaction >> 44 == other >> 44;
}
static inline bool wire_pages_has_changes(enum wire_pages_operation operation)
{
    return operation == WIRE_PAGES_COMMIT || operation == WIRE_PAGES_PART;
}
/* Appends all but the list, which the caller appends then. Errors are stored in out->failed. */
void wire_pages_request_put(struct buf *out, const struct wire_pages_request *q);
/* Validates the request with its list, except for the edits of its pages, which can be millions
 * (wire_page_edits_are_valid). Returns 0; ERR_VERSION: another format; ERR_PROTOCOL. */
int wire_pages_request_get(struct slice bytes, struct wire_pages_request *q) MUST_USE;

enum {                             /* flags of a reply to SYNC or LOCK */
       WIRE_PAGES_ALL_CHANGED = 1, /* the list is empty; any page may have changed */
       /* The node has just begun to keep former pages, so it may lack those of this version. */
       WIRE_PAGES_VERSIONS_BEGUN = 2,
       WIRE_PAGES_SHORT_DIGITS = 4, /* the setting real_digits is FILE_DIGITS_SHORT */
};
struct wire_pages_reply {
    uint8_t format; /* that of the request; 0 is encoded as the oldest one */
    uint8_t flags;
    /* SYNC, LOCK: the current one. COMMIT: only index and checksum of the new one; the checksum is
     * unknown if an earlier attempt has committed. READ, COMPARE: that of the request. */
    struct wire_version version;
    uint32_t next_page; /* COMPARE: first_page of the next request; 0: the comparison is complete */
    struct slice list;  /* borrowed */
};
void wire_pages_reply_put(struct buf *out, const struct wire_pages_reply *r); /* as the request */
/* Validates the reply to this operation. Returns as wire_pages_request_get. */
int wire_pages_reply_get(struct slice bytes, enum wire_pages_operation operation,
                         struct wire_pages_reply *r) MUST_USE;
/* Returns true if the reply to a SYNC, WAIT or LOCK with the version `known` has the same pages. */
bool wire_pages_unchanged(const struct wire_version *known, const struct wire_pages_reply *r);

/* Returns the step with which the operation is submitted to a node. */
enum wire_step wire_pages_step(enum wire_pages_operation operation);

/* The result of one attempt. The numbers are part of the format. */
enum wire_pages_result {
    WIRE_PAGES_OK,
    WIRE_PAGES_UNAVAILABLE, /* the attempt may have been executed; another one may succeed */
    WIRE_PAGES_WRITER_BUSY, /* the same, but the cause is that other clients use the writer */

    /* Refusals: this attempt has changed nothing. */
    WIRE_PAGES_INVALID,      /* the request or its pages are not acceptable */
    WIRE_PAGES_DENIED,       /* wrong credentials, or a missing permission */
    WIRE_PAGES_NO_SPACE,     /* a limit on size, or a full disk */
    WIRE_PAGES_NO_DATABASE,  /* it does not exist, or was dropped or renamed */
    WIRE_PAGES_NOT_RESTORED, /* the database is unusable until an operator loads a file */
    WIRE_PAGES_CONFLICT,     /* no attempt of this transaction has committed, or ever will */
    WIRE_PAGES_KEY_LOST,     /* a conflict, but an earlier attempt may have committed */
    WIRE_PAGES_FENCED,       /* the token is not valid; an earlier attempt may have committed */

    /* The client determines these itself; they are never in a message. */
    WIRE_PAGES_NOT_SENT,     /* the request has not reached a node that could execute it */
    WIRE_PAGES_NO_RESPONSE,  /* the request may have been executed */
    WIRE_PAGES_WRONG_SERVER, /* the response is not from a node of this version */
};
enum wire_pages_result wire_pages_result_of(int rc); /* rc: an error of a node, not 0 */
/* Returns the HTTP status that accompanies a failure, for proxies and metrics. */
int wire_pages_status(enum wire_pages_result result);

enum { WIRE_PAGES_FAILURE_HEAD_BYTES = 2 };
/* Writes the bytes that precede the text of a failure. */
void wire_pages_failure_head(uint8_t head[WIRE_PAGES_FAILURE_HEAD_BYTES],
                             enum wire_pages_result result);
/* Returns false, and sets nothing, if the bytes are no failure of this format. *text points into them. */
bool wire_pages_failure_get(struct slice bytes, enum wire_pages_result *result,
                            struct slice *text) MUST_USE;

/* Returns what a page with this CRC-32C adds to wire_version.sum; 0 for the lock page. */
uint64_t wire_page_share(uint32_t number, uint32_t crc);
/* Writes the first WIRE_PAGE_DIGEST_BYTES of the page's SHA-256. librqlite.so lacks it. */
void wire_page_digest(const uint8_t *page, uint8_t *digest);

#endif
