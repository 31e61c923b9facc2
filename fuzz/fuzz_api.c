/* fuzz_api.c — sends arbitrary bytes to the HTTP API of a node. The node must respond with
 * well-formed HTTP and JSON, serve the next client, shut down cleanly and free all its memory.
 *
 * Bits 0-1 of the first byte select the delivery: whole, in halves, in pieces of 7 bytes, or whole
 * with an immediate disconnect. The other bytes are sent on the connection. One node serves many
 * inputs, so state left by one input affects the next. The node is replaced after INPUTS_PER_NODE
 * inputs. */
#include "api_target.h"

/* ---- checks of a response -------------------------------------------------------------------- */

static bool header_is(const struct http_message *m, const char *name, const char *value)
{
    const struct http_header *h = http_header_find(m, name);
    return h && slice_equal(h->value, slice_str(value));
}

static void check_answer(const struct http_message *m)
{
    ASSERT(m->status >= 200);
    ASSERT(m->status <= 599);
    ASSERT(m->status >= 400 ||
           http_header_find(m, "Date")); /* a refused request has but the refusal */
    ASSERT(!http_header_find(m, "Server"));
    if (header_is(m, "Content-Type", "application/json; charset=utf-8") && m->body.len)
        check_json(m->body);
    else if (m->status == 500 && m->body.len)
        ASSERT(m->body.data[m->body.len - 1] == '\n');
}

/* The received bytes must be a sequence of responses. The server may close the connection after any
 * of them. A response may be incomplete only if the client disconnected. */
static void check_answers(struct slice bytes)
{
    static const struct http_parser_limits limits = {.header_bytes_max = 64 * 1024,
                                                     .body_bytes_max = SIZE_MAX / 8};
    struct http_conn_parser *p;
    const struct http_message *m;
    struct http_refusal refusal;
    enum http_progress progress = HTTP_MESSAGE;
    size_t used;

    int rc = http_parser_create(HTTP_CLIENT, &limits, &p);
    ASSERT(rc == 0);
    while (bytes.len) {
        progress = http_parser_feed(p, bytes, &used, &m, &refusal);
        ASSERT(progress == HTTP_MESSAGE || progress == HTTP_NEED_MORE);
        bytes = slice_of(bytes.data + used, bytes.len - used);
        if (progress == HTTP_MESSAGE) {
            check_answer(m);
            http_parser_next(p);
        }
    }
    ASSERT(http_parser_idle(p));
    http_parser_destroy(p);
}

/* ---- one input ------------------------------------------------------------------------------- */

static void play(enum delivery how, struct slice bytes)
{
    api_world_dial(&world);
    deliver(how, bytes);
    if (how != HANG_UP) {
        api_world_listen(&world);
        /* Responses to HEAD cannot be parsed without the requests; fuzz_websocket.c checks frames.
         */
        if (!contains(bytes, "HEAD") &&
            !contains(slice_of(world.answer, world.answer_len), "101 Switching"))
            check_answers(slice_of(world.answer, world.answer_len));
    }
    api_world_leave(&world);
}
