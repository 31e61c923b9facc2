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
    const struct client_request r = {
        .method = "POST", .path = "db/execute?queue", .body = body, .once = true};
    uint64_t number = exchange(s, &r);

    if (number == 0)
        return;
    s->requests.queued = true;
    /* The flush of another node would succeed even if this write is lost. */
    client_node_keep(s->client, true);
    (void)buf_printf(&s->text, "queued with sequence number %llu\n", (unsigned long long)number);
    session_write(s);
}

bool queue_flush(struct session *s)
{
    char path[80] = "db/execute?queue&wait";
    const struct client_request r = {.method = "POST", .path = path, .body = slice_str("[]")};

    if (s->requests.timeout_ms > 0)
        (void)snprintf(path, sizeof(path), "db/execute?queue&wait&timeout=%lldms",
                       (long long)s->requests.timeout_ms);
    client_node_keep(s->client, true);
    const bool is_flushed = exchange(s, &r) != 0;
    /* After a failure, the user can still change to another node. */
    s->requests.queued = false;
    client_node_keep(s->client, false);
    return is_flushed;
}

bool queue_wait(struct session *s)
{
    return !s->requests.queued || queue_flush(s);
}
