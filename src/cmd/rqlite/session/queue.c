/* queue.c — sends queued writes. The server refuses idempotency keys for them, so they are
 * repeated only after a refusal. */
#include "queue.h"

/* Returns the sequence number; 0 after printing a message. */
static uint64_t exchange(struct session *s, const struct client_request *r)
{
    const struct client_reply *reply = session_fetch(s, r);
    const uint64_t number = reply ? json_member_u64(reply->json, "sequence_number") : 0;

    if (reply && number == 0)
        session_refused(s, "not queued: server responded with ", ": ");
    return number;
}

void queue_send(struct session *s, struct slice body)
{
    /* The flush of another node would succeed even if the earlier writes are lost. */
    const struct client_request r = {.method = "POST",
                                     .path = "db/execute?queue",
                                     .keeps_node = s->requests.queued,
                                     .body = body,
                                     .once = true};
    uint64_t number = exchange(s, &r);

    if (number == 0)
        return;
    s->requests.queued = true;
    (void)buf_printf(&s->text, "queued with sequence number %llu\n", (unsigned long long)number);
    session_write(s);
}

bool queue_flush(struct session *s)
{
    char path[80] = "db/execute?queue&wait";
    /* No other node is tried, because it has another queue. */
    const struct client_request r = {
        .method = "POST", .path = path, .keeps_node = true, .body = slice_str("[]")};

    if (s->requests.timeout_ms > 0)
        (void)snprintf(path, sizeof(path), "db/execute?queue&wait&timeout=%lldms",
                       (long long)s->requests.timeout_ms);
    s->requests.queued = false; /* after a failure, the user can still change to another node */
    return exchange(s, &r) != 0;
}

bool queue_wait(struct session *s)
{
    return !s->requests.queued || queue_flush(s);
}
