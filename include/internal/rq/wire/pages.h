/* pages.h — the messages between librqlite and a node: bodies of POST /db/pages/read and
 * /db/pages/write, and of their responses (docs/decisions/0036). Pure: any thread.
 *
 *   request:  u8 format, u8 operation, version, u64 transaction, u32 page count, list
 *   reply:    u8 format, u8 flags, version, list
 *   version:  u64 cluster, u64 index, u64 checksum, u32 page count
 *
 * All integers are little-endian.
 *
 *   operation  list of the request                 list of the reply
 *   SYNC       -                                   u32 number for each change of a page
 *   READ       u32 number of each page             u32 number and content of each available page
 *   LOCK       - or u64 transaction to UNLOCK      as for SYNC, after the writer was obtained
 *   UNLOCK     -                                   -
 *   COMMIT     u32 part, pages of rq/wire/delta.h  -
 *   PART       the same                            -
 *   HOLD       -                                   the body is no reply, and has no meaning
 *   WAIT       -                                   as for SYNC
 *   COMPARE    -                                   u32 number and digest of pages, ascending
 *
 * A large commit is a series of PARTs and a COMMIT with the same version and page count. Its pages
 * are in ascending order and have no neighbors. */
#ifndef RQ_WIRE_PAGES_H
#define RQ_WIRE_PAGES_H

#include <rq/wire/delta.h>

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
enum { WIRE_PAGES_OPERATION_AT = 1 }; /* offset in a request */
/* wire_page.file in a COMMIT: what the edits of the page change. */
enum { WIRE_PAGE_FROM_BASE, WIRE_PAGE_FROM_ZEROS };

/* The database as of one entry of the log. All zero: none. */
struct wire_version {
    uint64_t cluster; /* its id, XOR that of the database */
    uint64_t index;
    uint64_t sum; /* checksum of its pages; 0: unknown */
    uint32_t page_count;
};

enum wire_pages_operation {
    WIRE_PAGES_SYNC = 1, /* get the current version, and what has changed since `version` */
    WIRE_PAGES_READ,     /* get pages of `version` */
    WIRE_PAGES_LOCK,     /* wait for the writer and hold it; then SYNC */
    WIRE_PAGES_UNLOCK,   /* free the writer, or stop waiting for it */
    WIRE_PAGES_COMMIT,   /* with the writer: change pages if `version` is current; UNLOCK */
    WIRE_PAGES_PART,     /* pages for the COMMIT; they are discarded if the writer is lost */
    /* While this request is open, a transaction of the same group keeps the writer. A disconnect
     * frees it. The response ends some time after the group has no writer. */
    WIRE_PAGES_HOLD,

    /* A SYNC whose reply is held while the database has the pages of `version`, for at most
     * `page_count` milliseconds. It is known to be current only as of the start of the request. */
    WIRE_PAGES_WAIT = 16,
    /* Get the digests of the pages of `version`, from number `page_count` on, that may have changed
     * after the index `transaction` (0: of all), except the lock page. Zeros: the node no longer has
     * that version of the page. The node cannot verify that the client's pages are those of that
     * index, so the client checks its result against version.sum. */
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

struct wire_pages_request {
    enum wire_pages_operation operation;
    struct wire_version version;
    uint64_t transaction; /* of a write: a random number, not 0. It is also the key of COMMIT. */
    /* COMMIT, PART: of the database afterwards. SYNC, READ: 0, or a random number of the client,
     * for which the node keeps that snapshot readable in place of the one before. LOCK: it
     * releases that. */
    uint32_t page_count;
    uint32_t part;     /* COMMIT, PART: how many PARTs precede it */
    struct slice list; /* borrowed */
};
/* Consecutive transactions of a client have the same group, so that one HOLD serves many. */
static inline uint32_t wire_pages_group(uint64_t transaction)
{
    return (uint32_t)(transaction >> 32);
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
    uint8_t flags;
    /* SYNC, LOCK: the current one. COMMIT: only index and checksum of the new one; the checksum is
     * unknown if an earlier attempt has committed. COMPARE: that of the request, but page_count is the
     * next number to ask for, or 0 at the end. */
    struct wire_version version;
    struct slice list; /* borrowed */
};
void wire_pages_reply_put(struct buf *out, const struct wire_pages_reply *r); /* as the request */
/* Validates the reply to this operation. Returns as wire_pages_request_get. */
int wire_pages_reply_get(struct slice bytes, enum wire_pages_operation operation,
                         struct wire_pages_reply *r) MUST_USE;
/* Returns true if the reply to a SYNC, WAIT or LOCK with the version `known` has the same pages. */
bool wire_pages_unchanged(const struct wire_version *known, const struct wire_pages_reply *r);

enum wire_step wire_pages_step(enum wire_pages_operation operation); /* not for a HOLD */
/* Returns the HTTP status for an error of the node. 400 and 507 mean that this attempt has changed
 * nothing. After 503 it is repeated. */
int wire_pages_status(int rc);

/* Returns what a page with this CRC-32C adds to wire_version.sum; 0 for the lock page. */
uint64_t wire_page_share(uint32_t number, uint32_t crc);
/* Writes the first WIRE_PAGE_DIGEST_BYTES of the page's SHA-256. librqlite.so lacks it. */
void wire_page_digest(const uint8_t *page, uint8_t *digest);

#endif
