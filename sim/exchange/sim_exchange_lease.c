/* sim_exchange_lease.c — the binary messages about leases (rq/wire/lease.h) as the text of an exchange:
 *
 *   lease OPERATION NAME HOST [token=HEX] [mark=HEX] [observed=MS] [serial=N]
 *   lease RESULT token=HEX index=N mark=HEX host=HOST */
#include "sim_exchange.h"
#include <inttypes.h>
#include <rq/util/assert.h>
#include <rq/wire/lease.h>
#include <stdlib.h>

static uint64_t field_of(const char *text, const char *key, int base, uint64_t otherwise)
{
    const char *at = strstr(text, key);

    return at ? strtoull(at + strlen(key), NULL, base) : otherwise;
}

static enum wire_lease_operation operation_of(const char *text)
{
    if (sim_word_skip(text, "acquire"))
        return WIRE_LEASE_ACQUIRE;
    if (sim_word_skip(text, "renew"))
        return WIRE_LEASE_RENEW;
    ASSERT(sim_word_skip(text, "release"));
    return WIRE_LEASE_RELEASE;
}

/* The port is not that of the connection, so all hosts seem to be behind one proxy. */
void sim_player_lease_encode(struct sim_player *p, const char *text, struct sim_text *line,
                             struct sim_text *body)
{
    char name[64], host[32];
    struct buf bytes;

    const int count = sscanf(text, "%*s %63s %31s", name, host);
    ASSERT(count == 2);
    const struct wire_lease_request q = {
        .operation = operation_of(text),
        .claim = prng_hash(0, host, strlen(host)) | 1,
        .serial = field_of(text, " serial=", 10, ++p->lease_serial),
        .token = field_of(text, " token=", 16, 0),
        .mark = field_of(text, " mark=", 16, 0),
        .observed_ms = (uint32_t)field_of(text, " observed=", 10, 0),
        .port = 1,
        .host = slice_str(host)};
    buf_init(&bytes, WIRE_LEASE_MESSAGE_MAX);
    const int rc = wire_lease_request_put(&bytes, &q);
    ASSERT(rc == 0);
    sim_text_add(line, "POST /leases/%s", name);
    sim_text_put(body, buf_slice(&bytes));
    buf_fini(&bytes);
}

void sim_player_lease_decode(struct sim_text *body)
{
    static const char *const results[] = {[WIRE_LEASE_GRANTED] = "granted",
                                          [WIRE_LEASE_TAKEN] = "taken",
                                          [WIRE_LEASE_ENDED] = "ended"};
    struct sim_text text = {0};
    struct wire_lease_reply r;

    if (wire_lease_reply_get(sim_text_slice(body), &r) != 0)
        return;
    sim_text_add(&text, "lease %s token=%" PRIx64 " index=%" PRIu64 " mark=%" PRIx64 " host=",
                 results[r.result], r.token, r.index, r.mark);
    sim_text_put(&text, r.host);
    sim_text_free(body);
    *body = text;
}
