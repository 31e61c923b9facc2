/* client_pages_response.c — passes a reply to its operation. After a failure it decides whether the
 * request is repeated, at which node, and when. */
#include "client_pages_int.h"
#include "http_failure.h"

#include <rq/util/assert.h>
#include <rq/wire/negotiation.h>

enum { CONTESTED_MS = 1000 }; /* steady competition costs one further request in this time */

static int outcome_unknown(struct client_pages *r)
{
    const struct err_text reason = r->error;

    return err_set(&r->error, ERR_TIMEOUT, "it is not known if the transaction has committed: %s",
                   reason.text);
}

bool client_pages_has_tried_all(const struct client_pages *r)
{
    return r->failures >= r->config.node_count;
}

/* Returns true if a client_pages_call has not tried each node yet. After a failed call a mount uses its
 * stored pages, and the failure of a single node must not cause that. */
static bool must_try_next(const struct client_pages *r)
{
    return r->is_call && r->failures + 1 < r->config.node_count;
}

/* Prepares an attempt at the next node, or ends the operation if its time is over. */
static int attempt_repeat(struct client_pages *r, uint64_t now_ns, bool was_sent)
{
    const bool is_late =
        !must_try_next(r) && now_ns - r->began_ns >= r->config.timeout_ns + r->request.work_ns;

    r->failures++;
    r->node_has_failed = true;
    /* If no node was ever reached, the URLs are probably wrong, and one round is enough. */
    const bool never_reached = r->version.page_count == 0 && !r->has_replied && !r->was_sent;
    if (r->config.timeout_ns == 0 || is_late || (never_reached && client_pages_has_tried_all(r)))
        return r->attempts.in_doubt ? outcome_unknown(r) : ERR_UNREACHABLE;
    if (r->operation == WIRE_PAGES_LOCK && was_sent)
        client_pages_lock_prepare(r, now_ns, r->transaction);
    const int rc = client_pages_attempt_prepare(r);
    if (r->failures % r->config.node_count == 0)
        r->request.delay_ns =
            (uint64_t)wire_attempt_pause_ms(r->failures / r->config.node_count) * MS_NS;
    return rc;
}

/* The protocol defines the outcome of most results, so that nodes without the header can be used. */
static struct wire_failure failure_of(enum wire_pages_result result, enum wire_outcome outcome)
{
    switch (result) {
    case WIRE_PAGES_UNAVAILABLE:
        return (struct wire_failure){ERR_UNREACHABLE, outcome};
    case WIRE_PAGES_WRITER_BUSY:
        return (struct wire_failure){ERR_BUSY, outcome};
    case WIRE_PAGES_INVALID:
        return wire_refusal(ERR_INVALID);
    case WIRE_PAGES_DENIED:
        return wire_refusal(ERR_DENIED);
    case WIRE_PAGES_FENCED:
        return wire_refusal(ERR_FENCED);
    case WIRE_PAGES_NO_SPACE:
        return wire_refusal(ERR_NOSPC);
    case WIRE_PAGES_NO_DATABASE:
        return wire_refusal(ERR_NO_DATABASE);
    case WIRE_PAGES_NOT_RESTORED:
        return wire_refusal(ERR_NOT_RESTORED);
    case WIRE_PAGES_CONFLICT:
        return (struct wire_failure){ERR_ABORTED, WIRE_OUTCOME_ROLLED_BACK};
    case WIRE_PAGES_KEY_LOST: /* a conflict that says nothing of earlier attempts */
        return wire_refusal(ERR_ABORTED);
    case WIRE_PAGES_WRONG_SERVER:
        return wire_refusal(ERR_PROTOCOL);
    case WIRE_PAGES_NOT_SENT:
    case WIRE_PAGES_NO_RESPONSE:
        return wire_failure_of_silence(result == WIRE_PAGES_NO_RESPONSE);
    case WIRE_PAGES_OK:
        break;
    }
    UNREACHABLE();
}

/* Ends an operation that another attempt cannot help. */
static int operation_refused(struct client_pages *r, uint64_t now_ns, int rc)
{
    if (r->attempts.in_doubt)
        return outcome_unknown(r);
    if (rc == ERR_ABORTED && wire_pages_has_changes(r->operation)) {
        r->commit.loss = r->error;
        return client_pages_commit_lock(r, now_ns);
    }
    return rc == ERR_FENCED ? ERR_DENIED : rc;
}

/* The leader has reported another client. The LOCK is sent to the same node again, and waits. */
static int lock_queue(struct client_pages *r, uint64_t now_ns)
{
    r->has_replied = true;
    r->contested_until_ns = now_ns + (uint64_t)CONTESTED_MS * MS_NS;
    client_pages_lock_prepare(r, now_ns, 0);
    return client_pages_operation_begin(r, now_ns);
}

/* Ends the operation, or prepares its next attempt. */
static int failure_handle(struct client_pages *r, uint64_t now_ns, enum wire_pages_result result,
                          enum wire_outcome outcome, const char *text)
{
    const struct wire_failure failure = failure_of(result, outcome);
    const bool was_sent = result != WIRE_PAGES_NOT_SENT;

    (void)err_set(&r->error, 0, "%s", text);
    r->node_has_failed = result == WIRE_PAGES_WRONG_SERVER; /* such as a proxy without its node */
    r->fresh_until_ns = 0;
    if (result == WIRE_PAGES_WRITER_BUSY && r->operation == WIRE_PAGES_LOCK && r->only_if_free)
        return lock_queue(r, now_ns);
    /* A LOCK has no version that could conflict. Its leader has changed, or has lost its node. */
    if (result == WIRE_PAGES_CONFLICT && r->operation == WIRE_PAGES_LOCK)
        return attempt_repeat(r, now_ns, was_sent);
    if (result == WIRE_PAGES_WRONG_SERVER && must_try_next(r))
        return attempt_repeat(r, now_ns, was_sent);
    /* A follower that is behind may lack the load that has made the database available. */
    if (result == WIRE_PAGES_NOT_RESTORED && r->failures + 1 < r->config.node_count)
        return attempt_repeat(r, now_ns, was_sent);
    if (!wire_attempt_failed(&r->attempts, failure))
        return operation_refused(r, now_ns, failure.rc);
    r->was_sent |= was_sent;
    if (result == WIRE_PAGES_WRITER_BUSY && !is_committing(r))
        r->began_ns = now_ns; /* the caller limits the wait for the writer */
    return attempt_repeat(r, now_ns, was_sent);
}

/* An UNLOCK without a response gets one more attempt. After that, a timeout frees the writer. */
static int unlock_failed(struct client_pages *r, enum wire_pages_result result)
{
    const bool has_response = result != WIRE_PAGES_NOT_SENT && result != WIRE_PAGES_NO_RESPONSE;

    if (has_response || ++r->failures > 1)
        return r->unlock_result;
    r->request.other_node = true;
    return CLIENT_PAGES_PENDING;
}

int client_pages_attempt_failed(struct client_pages *r, uint64_t now_ns,
                                enum wire_pages_result result, enum wire_outcome outcome,
                                const char *text)
{
    const bool reads_ahead = r->operation == WIRE_PAGES_READ && r->needed_page == 0 && !r->is_call;

    ASSERT(result != WIRE_PAGES_OK);
    ASSERT(!r->request.method);
    /* The HOLD may be at the failed node, which must not free the writer of a later transaction. */
    r->hold.until_ns = 0;
    if (r->operation == WIRE_PAGES_UNLOCK)
        return unlock_failed(r, result);
    if (reads_ahead)
        return 0;
    return failure_handle(r, now_ns, result, outcome, text);
}

int client_pages_attempt_succeeded(struct client_pages *r, uint64_t now_ns,
                                   const struct wire_pages_reply *reply)
{
    ASSERT(!r->request.method);
    if (r->operation == WIRE_PAGES_UNLOCK)
        return r->unlock_result;
    r->has_replied = true;
    if (r->is_call)
        return client_pages_reply_add(r, reply);
    if (r->operation == WIRE_PAGES_READ)
        return client_pages_read_replied(r, reply);
    if (r->operation == WIRE_PAGES_COMMIT)
        return client_pages_commit_replied(r, reply);
    if (r->operation == WIRE_PAGES_PART) {
        r->commit.part++;
        return client_pages_part_send(r, now_ns);
    }
    const int rc = client_pages_snapshot_replied(r, now_ns, reply);
    if (rc == 0 && is_committing(r)) /* the commit has got the writer, and sends its first part */
        return client_pages_part_send(r, now_ns);
    return rc;
}

/* Handles the response to client_pages_database_create or client_pages_http_get. */
static int plain_replied(struct client_pages *r, uint64_t now_ns, int status, struct slice body)
{
    const struct client_pages_request sent = r->request;
    const bool creates = strcmp(sent.method, "PUT") == 0;
    const bool exists_already = creates && status == 409;
    struct err_text why;

    if (status / 100 == 2 || exists_already)
        return client_pages_reply_add(r, &(struct wire_pages_reply){.list = body});
    const enum wire_pages_result result = http_failure_classify(status, body, &why);
    if (creates && result == WIRE_PAGES_DENIED)
        return err_set(
            &r->error, ERR_DENIED,
            "the database does not exist, and creating it needs the permission `databases`");
    const int rc = failure_handle(r, now_ns, result, WIRE_OUTCOME_UNKNOWN, why.text);
    /* A further attempt was prepared as a SYNC; only its delay and its choice of a node apply. */
    r->request.method = sent.method;
    r->request.path = sent.path;
    r->request.body = sent.body;
    return rc;
}

int client_pages_replied(struct client_pages *r, uint64_t now_ns, int status,
                         enum wire_outcome outcome, struct slice body)
{
    struct wire_pages_reply reply;
    struct err_text why;

    if (r->request.method)
        return plain_replied(r, now_ns, status, body);
    if (status == 200) {
        if (wire_pages_reply_get(body, r->operation, &reply) == 0)
            return client_pages_attempt_succeeded(r, now_ns, &reply);
        r->was_sent = true;
        (void)wire_attempt_failed(&r->attempts,
                                  wire_failure_of_silence(true)); /* a node may have executed it */
    }
    /* The leader recognizes a repeated COMMIT by its bytes, so one that is in doubt keeps its format. */
    if (!r->attempts.in_doubt && wire_format_lower(&r->format, WIRE_PAGES_FORMAT_MIN, status, body))
        return client_pages_attempt_convert(r);
    const enum wire_pages_result result = http_failure_classify(status, body, &why);
    return client_pages_attempt_failed(r, now_ns, result, outcome, why.text);
}
