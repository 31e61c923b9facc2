/* auth_queue.h — checks permissions for requests without blocking the loop.
 *
 * bcrypt runs in a job of lane DATABASES, one at a time, so that the other threads of the lane stay free
 * for reads. Requests with the same user and password share one job. LOOP only.
 *
 * Clients that send wrong passwords without pause do not delay a correct one for long:
 *   - The reply to a wrong password is delayed, so that clients that wait for it use at most a
 *     quarter of the time of bcrypt. The delay depends only on earlier wrong passwords, so it does
 *     not show if a user exists.
 *   - The next password to check is from the source with the fewest pending ones. Of these it is
 *     twice the newest, then the oldest: the newest does not wait for a burst before it, the oldest
 *     not for clients that disconnect and return.
 *   - A client that has closed its side of the connection comes last: it may have disconnected.
 *   - If too many passwords are pending, the oldest of the source with the most pending ones
 *     gets AUTH_QUEUE_FULL.
 *
 * The callers are api, for clients, and node, for forwarded requests. A request is decided at
 * once, or it waits: first for its check, and after a wrong password for its delay. A waiting
 * request gets exactly one callback, in a later turn, unless it is canceled. */
#ifndef RQ_AUTH_QUEUE_H
#define RQ_AUTH_QUEUE_H

#include <rq/auth.h>
#include <rq/env.h>
#include <rq/util/list.h>

struct auth_queue;

/* json: a credentials file, borrowed. Returns 0 and *out; ERR_INVALID, ERR_TOO_BIG, ERR_NOMEM with
 * `why`. */
int auth_queue_create(struct env *e, struct slice json, struct auth_queue **out,
                      struct err_text *why) MUST_USE;
/* Replace the credentials by those of another file. Pending requests are decided by the old ones.
 * Returns like auth_queue_create; after an error the old credentials stay. */
int auth_queue_replace(struct auth_queue *queue, struct slice json, struct err_text *why) MUST_USE;
/* Accept the tokens that one of these keys has signed, instead of the previous keys. text: as for
 * auth_jwt_create, whose results it returns; after an error the old keys stay. */
int auth_queue_jwt_keys_set(struct auth_queue *queue, struct slice text,
                            struct err_text *why) MUST_USE;
/* Call it when no request is pending. stopped() is called exactly once, in a later turn, after the
 * running job; then call auth_queue_destroy. */
void auth_queue_stop(struct auth_queue *queue, void (*stopped)(void *ctx), void *ctx);
void auth_queue_destroy(struct auth_queue *queue); /* may be NULL */

enum auth_queue_result {
    AUTH_QUEUE_YES,
    AUTH_QUEUE_NO,
    /* done(answer) is called exactly once, later, unless auth_queue_cancel is called before. */
    AUTH_QUEUE_LATER,
    AUTH_QUEUE_FULL, /* too many passwords are pending, or memory is short: try again */
};
/* Memory of the caller, zeroed; borrowed from AUTH_QUEUE_LATER until done() is called or
 * auth_queue_cancel returns. */
struct auth_queue_request {
    /* Set by the caller: equal for requests of one client address (auth_queue_source). */
    uint32_t source;
    enum auth_jwt_fault fault;     /* result: why a token was refused */
    bool is_limited;               /* result, with YES: only through auth_request.or_tables */
    struct list link;              /* private */
    bool waiting;                  /* it is pending; the caller only reads it */
    bool granted;                  /* private: result if the password is correct */
    bool half_closed;              /* private */
    enum auth_queue_result answer; /* private: decided, but not reported before due_ns */
    uint64_t due_ns;               /* private; 0: not decided */
    void (*done)(struct auth_queue_request *w, enum auth_queue_result answer); /* YES, NO or FULL */
};
/* Returns the source of an address. peer: as env_stream_peer returns it, borrowed. The result is
 * equal for all ports of an IPv4 address, and for all addresses of an IPv6 network of 64 bits,
 * because one client can use all of them. */
uint32_t auth_queue_source(const char *peer);
/* Check a request. queue NULL: no credentials file, everything is allowed. q: borrowed for the
 * call. */
enum auth_queue_result auth_queue_ask(struct auth_queue *queue, const struct auth_request *q,
                                      struct auth_queue_request *w);
/* Returns true if auth_queue_ask would return AUTH_QUEUE_YES at once. It starts no job. */
bool auth_queue_allows_now(struct auth_queue *queue, const struct auth_request *q);
/* Like auth_lets_anyone_write. queue may be NULL. */
bool auth_queue_lets_anyone_write(const struct auth_queue *queue);
/* Like auth_default_database; the result is valid until auth_queue_replace. queue may be NULL. */
struct slice auth_queue_default_database(const struct auth_queue *queue,
                                         const struct auth_request *q);
/* Like auth_patterns, also for signed tokens. queue may be NULL. Returns out->failed. */
int auth_queue_patterns(struct auth_queue *queue, const struct auth_request *q,
                        struct buf *out) MUST_USE;
/* For a request that is_limited: writes its list of privileges (rq/wire/privileges.h). Returns out->failed. */
int auth_queue_privileges(struct auth_queue *queue, const struct auth_request *q,
                          struct buf *out) MUST_USE;
/* The client of w has closed its side of the connection. It may have disconnected, or still read
 * its response: other clients are served first, and the reply is not delayed. No effect if w is not
 * pending. */
void auth_queue_half_closed(struct auth_queue *queue, struct auth_queue_request *w);
/* Cancel: done() will not be called. No effect if w is not pending. */
void auth_queue_cancel(struct auth_queue_request *w);

#endif
