/* fuzz_websocket.c — sends arbitrary input on a WebSocket, after a valid handshake. The node must
 * send whole frames with valid JSON, and then serve the next client. The first byte is as in
 * fuzz_api.c.
 *
 * A line that begins with "{" becomes a text message, so that mutations reach the requests. Other
 * lines are sent as they are, without their end. */
#include "api_target.h"

static void lines_put(struct buf *out, struct slice input)
{
    for (size_t at = 0, end = 0; at < input.len; at = ++end) {
        while (end < input.len && input.data[end] != '\n')
            end++;
        const size_t len = end - at;
        const uint8_t head[] = {0x81, 0xFE, (uint8_t)(len >> 8), (uint8_t)len}, mask[4] = {0};
        if (input.data[at] == '{') {
            buf_append(out, len < 126 ? (uint8_t[]){0x81, (uint8_t)(0x80 | len)} : head,
                       len < 126 ? 2 : 4);
            buf_append(out, mask, sizeof(mask));
        }
        buf_append(out, input.data + at, len);
    }
}

static void frames_check(struct slice bytes)
{
    size_t at = 0;

    ASSERT(bytes.len > 12);
    ASSERT(memcmp(bytes.data, "HTTP/1.1 101", 12) == 0);
    while (memcmp(bytes.data + at, "\r\n\r\n", 4) != 0)
        at++;
    for (at += 4; at < bytes.len;) {
        const uint8_t first = bytes.data[at++];
        ASSERT(at < bytes.len);
        ASSERT(first == 0x81 || (first >= 0x88 && first <= 0x8A));
        size_t len = bytes.data[at++];
        size_t digits = 0; /* bytes of the extended length */
        if (len == 126)
            digits = 2;
        else if (len == 127)
            digits = 8;
        ASSERT(len <= 127);
        ASSERT(digits <= bytes.len - at);
        for (len = digits ? 0 : len; digits > 0; digits--)
            len = len << 8 | bytes.data[at++];
        ASSERT(len <= bytes.len - at);
        if (first == 0x81)
            check_json(slice_of(bytes.data + at, len));
        at += len;
    }
}

static void play(enum delivery how, struct slice bytes)
{
    struct buf out;

    buf_init(&out, SIZE_MAX / 8);
    buf_append_str(
        &out, "GET / HTTP/1.1\r\nHost: n1\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
              "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n");
    lines_put(&out, bytes);
    api_world_dial(&world);
    deliver(how, buf_slice(&out));
    if (how != HANG_UP) {
        api_world_listen(&world);
        frames_check(slice_of(world.answer, world.answer_len));
    }
    api_world_leave(&world);
    buf_fini(&out);
}
