/* queue.c — sends queued writes. The server refuses idempotency keys for them, so they are never
 * repeated. */
#include "queue.h"

/* Returns the sequence number; 0 after printing a message. */
static uint64_t exchange(struct session *s, const struct client_request *r)
{
    struct client_reply reply;
    struct arena arena;
    uint64_t number = 0;

    buf_init(&reply.body, 0);
    arena_init(&arena, 1 << 20);
    if (session_fetch(s, r, &reply)) {
        number =
            json_member_u64(json_value_parse(buf_slice(&reply.body), &arena), "sequence_number");
        if (number == 0)
            session_refused(s, &reply, "not queued: server responded with ", ": ");
    }
    arena_fini(&arena);
    buf_fini(&reply.body);
    return number;
}

void queue_send(struct session *s, struct slice body)
{
    const struct client_request r = {
        .method = "POST", .path = "db/execute?queue", .body = body, .once = true};
    uint64_t number = exchange(s, &r);
    struct buf out;

    if (number == 0)
        return;
    s->requests.queued = true;
    buf_init(&out, 1 << 10);
    (void)buf_printf(&out, "queued with sequence number %llu\n", (unsigned long long)number);
    session_write(s, &out);
    buf_fini(&out);
}

bool queue_flush(struct session *s)
{
    char path[80] = "db/execute?queue&wait";
    /* No other node is tried, because it has another queue. */
    const struct client_request r = {.method = "POST",
                                     .path = path,
                                     .address = client_address(s->client),
                                     .body = slice_str("[]")};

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
