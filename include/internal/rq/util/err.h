/* err.h — the table of all expected failures.
 *
 * Each function that can fail returns int: 0, or one of these codes. Codes of libuv and SQLite are
 * translated once, where they enter. A bug is never an ERR_*: it fails an ASSERT. After ERR_IO from
 * a sync, or ERR_CORRUPT in committed data, the disk is not trusted any more and the node stops. */
#ifndef RQ_UTIL_ERR_H
#define RQ_UTIL_ERR_H

#include <stdarg.h>

#define MUST_USE __attribute__((warn_unused_result))
/* Inlines all calls in a function. Only for functions that run for each request or row. */
#define FLATTEN __attribute__((flatten))
/* Keeps a rare path out of such functions. */
#define NOINLINE __attribute__((noinline))
/* Before a loop over a constant table, so that the lengths of its strings become constants. */
#define UNROLL _Pragma("GCC unroll 64")
#define PRINTF_LIKE(fmt, first) __attribute__((format(printf, fmt, first)))

/* X(name, HTTP status, text) */
#define ERR_TABLE(X)                                                                               \
    X(ERR_IO, 500, "disk I/O error")                                                               \
    X(ERR_CORRUPT, 500, "stored data is damaged")                                                  \
    X(ERR_NOSPC, 503, "no space left on device")                                                   \
    X(ERR_NOMEM, 503, "out of memory")                                                             \
    X(ERR_FULL, 503, "too many requests in progress, try again")                                   \
    X(ERR_TOO_BIG, 413, "larger than the limit")                                                   \
    X(ERR_INVALID, 400, "invalid argument")                                                        \
    X(ERR_NOT_FOUND, 404, "not found")                                                             \
    X(ERR_EXISTS, 409, "already exists")                                                           \
    X(ERR_NOT_LEADER, 503, "not leader")                                                           \
    X(ERR_NO_LEADER, 503, "leader not found")                                                      \
    X(ERR_LEADERSHIP_LOST, 503, "leadership lost while committing log")                            \
    X(ERR_STALE, 503, "stale read")                                                                \
    X(ERR_TIMEOUT, 503, "timed out")                                                               \
    X(ERR_CANCELED, 503, "canceled")                                                               \
    X(ERR_NOT_READY, 503, "store not ready")                                                       \
    X(ERR_BUSY, 503, "busy")                                                                       \
    X(ERR_EOF, 500, "end of stream")                                                               \
    X(ERR_REFUSED, 503, "connection refused")                                                      \
    X(ERR_RESET, 503, "connection reset by peer")                                                  \
    X(ERR_UNREACHABLE, 503, "host unreachable")                                                    \
    X(ERR_ADDRESS, 500, "address already in use or not usable")                                    \
    X(ERR_IDENTITY, 403, "identity does not match")                                                \
    X(ERR_VERSION, 500, "version not supported")                                                   \
    X(ERR_PROTOCOL, 400, "protocol error")                                                         \
    X(ERR_SQL, 200, "SQL error")                                                                   \
    X(ERR_NOT_SUPPORTED, 501, "not supported")                                                     \
    X(ERR_DENIED, 401, "unauthorized")                                                             \
    X(ERR_PERMISSION, 500, "permission denied")                                                    \
    X(ERR_READ_ONLY, 500, "read-only file system")                                                 \
    X(ERR_NOT_DIRECTORY, 500, "not a directory")                                                   \
    X(ERR_IS_DIRECTORY, 500, "is a directory")                                                     \
    X(ERR_NAME_TOO_LONG, 500, "file name too long")                                                \
    X(ERR_LINK_LOOP, 500, "too many levels of symbolic links")                                     \
    X(ERR_OPEN_FILES, 503, "too many open files")                                                  \
    X(ERR_ABORTED, 409, "the transaction was rolled back")                                         \
    X(ERR_NO_DATABASE, 404, "the database does not exist")                                         \
    X(ERR_NOT_RESTORED, 503, "the database could not be restored")                                 \
    X(ERR_FENCED, 412, "this host does not hold the lease (--single), so it cannot write")         \
    X(ERR_NOT_OPEN, 503, "store not ready") /* the node starts or stops; no reason is given */     \
    /* Only for clients: these are not sent to other nodes. */                                     \
    X(ERR_CONDITION, 412, "condition not met")                                                     \
    X(ERR_KEY_REUSED, 422, "idempotency key was used for a different request")                     \
    X(ERR_KEY_LOST, 410, "the outcome cannot be known any more")                                   \
    X(ERR_NO_TRANSACTION, 404, "no such transaction")                                              \
    X(ERR_TOO_MANY_CONNECTIONS, 503, "too many connections")                                       \
    X(ERR_WRONG_CLUSTER, 421, "this node belongs to another cluster")

enum err {
    ERR_OK = 0,
    ERR_TABLE_START_ = -1000,
#define ERR_ENUM_(name, status, text) name,
    ERR_TABLE(ERR_ENUM_)
#undef ERR_ENUM_
};

/* Short text of a code, e.g. "not leader"; "ok" for 0; never NULL. */
const char *err_text_of(int rc);
/* Name of a code, e.g. "ERR_NOT_LEADER"; "ERR_OK" for 0; "ERR_?" if unknown. */
const char *err_name_of(int rc);
/* HTTP status of a code; 200 for 0, 500 if unknown. */
int err_http_status(int rc);

/* Returns from the calling function if the expression is an error. */
#define TRY(expression)                                                                            \
    do {                                                                                           \
        const int tried_rc = (expression);                                                         \
        if (tried_rc != 0)                                                                         \
            return tried_rc;                                                                       \
    } while (0)

enum { ERR_TEXT_MAX = 512 };

/* Error message for users. Filled only on failure; always NUL-terminated. */
struct err_text {
    char text[ERR_TEXT_MAX];
};

/* Format the message into t and return rc, so that `return err_set(why, ERR_INVALID, "…", …);` is
 * possible. t may be NULL. The text is truncated to ERR_TEXT_MAX - 1 bytes. */
int err_set(struct err_text *t, int rc, const char *fmt, ...) PRINTF_LIKE(3, 4);

#endif
