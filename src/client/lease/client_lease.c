/* client_lease.c — the states of a lease's client (rq/client_lease.h). */
#include <rq/client_lease.h>

#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <rq/wire/negotiation.h>
#include <stdio.h>

enum {
    MS_NS = 1000 * 1000,
    /* One reply adds at most so much to an observation: a node may have been frozen for the rest. */
    ROUND_MAX_MS = 400,
    TEXT_BYTES_MAX = 300,
};
static_assert((int)ROUND_MAX_MS < (int)WIRE_LEASE_CLOSED_MS, "one reply is no observation");

static const char path_start[] = "/leases/";

int client_lease_init(struct client_lease *l, const char *name, const char *host, uint64_t claim)
{
    *l = (struct client_lease){
        .state = CLIENT_LEASE_WAITING, .claim = claim, .format = WIRE_LEASE_FORMAT_MAX};
    if (!wire_database_name_is_valid(slice_str(name)))
        return err_set(&l->error, ERR_INVALID,
                       "the name of a lease has 1 to %d lower case letters, digits, '-' and '_'",
                       WIRE_DATABASE_MAX);
    (void)snprintf(l->path, sizeof(l->path), "%s%s", path_start, name);
    (void)text_copy(l->host, sizeof(l->host), slice_str(host));
    for (char *c = l->host; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
    return 0;
}

void client_lease_release(struct client_lease *l)
{
    l->state = CLIENT_LEASE_RELEASING;
}

bool client_lease_is_confirmed(const struct client_lease *l, uint64_t now_ns)
{
    return l->state == CLIENT_LEASE_HELD &&
           now_ns < l->confirmed_ns + (uint64_t)WIRE_LEASE_SILENCE_MS * MS_NS;
}

int client_lease_request(struct client_lease *l, uint64_t now_ns, uint16_t port, struct buf *body)
{
    static const enum wire_lease_operation operations[] = {
        [CLIENT_LEASE_WAITING] = WIRE_LEASE_ACQUIRE,
        [CLIENT_LEASE_HELD] = WIRE_LEASE_RENEW,
        [CLIENT_LEASE_RELEASING] = WIRE_LEASE_RELEASE};

    ASSERT(!client_lease_has_ended(l));
    l->serial++;
    l->sent_ns = now_ns;
    const struct wire_lease_request q = {.format = l->format,
                                         .operation = operations[l->state],
                                         .claim = l->claim,
                                         .serial = l->serial,
                                         .token = l->token,
                                         .mark = l->mark,
                                         .observed_ms = (uint32_t)(l->observed_ns / MS_NS),
                                         .port = port,
                                         .host = slice_str(l->host)};
    return wire_lease_request_put(body, &q);
}

/* Once the cluster has accepted this client, a refusal may be the mistake of a single node. */
static void failed(struct client_lease *l, int status, struct slice body)
{
    const bool is_denied = status == 401 || status == 403;
    const struct slice line = body.len > 0 ? text_cut(&body, '\n') : slice_str("no reason given");

    l->failures++;
    l->mark = l->observed_ns = 0;
    if (is_denied)
        (void)err_set(&l->error, 0,
                      "wrong user or password, or a missing permission: the lease needs `pages`, "
                      "`query` and `execute` for a database with the name \"%s\"",
                      l->path + strlen(path_start));
    else if ((status >= 200 && status < 400) || status == 404 || status == 405)
        (void)err_set(&l->error, 0, "the server is no rqlited that supports leases (status %d)",
                      status);
    else
        (void)err_set(&l->error, 0, "%.*s", (int)min_u64(line.len, TEXT_BYTES_MAX),
                      (const char *)line.data);
    if (l->confirmed_ns == 0 && (is_denied || status == 413))
        l->state = CLIENT_LEASE_REFUSED;
}

static bool is_expected(const struct client_lease *l, const struct wire_lease_reply *r)
{
    if (l->state == CLIENT_LEASE_WAITING)
        return r->result != WIRE_LEASE_ENDED;
    if (l->state == CLIENT_LEASE_HELD && r->result == WIRE_LEASE_GRANTED)
        return r->token == l->token;
    return r->result == WIRE_LEASE_ENDED;
}

static void lost(struct client_lease *l, bool has_successor)
{
    l->state = CLIENT_LEASE_LOST;
    if (has_successor)
        (void)err_set(&l->error, 0, "the lease was granted to %s",
                      text_or(l->holder, "another host"));
    else
        (void)err_set(&l->error, 0,
                      "the lease was released or removed, or the cluster was recovered");
}

void client_lease_replied(struct client_lease *l, uint64_t now_ns, int status, struct slice body)
{
    struct wire_lease_reply r;

    ASSERT(!client_lease_has_ended(l));
    if (wire_format_lower(&l->format, WIRE_LEASE_FORMAT_MIN, status, body))
        return;
    if (status != 200 || wire_lease_reply_get(body, &r) || !is_expected(l, &r)) {
        failed(l, status, body);
        return;
    }
    const uint64_t round_ns = min_u64(now_ns - l->sent_ns, (uint64_t)ROUND_MAX_MS * MS_NS);
    l->observed_ns = r.mark == l->mark ? l->observed_ns + round_ns : 0;
    l->mark = r.mark;
    l->failures = 0;
    l->confirmed_ns = l->sent_ns;
    (void)text_copy(l->holder, sizeof(l->holder), r.host);
    if (r.result == WIRE_LEASE_GRANTED) {
        l->state = CLIENT_LEASE_HELD;
        l->token = r.token;
    } else if (l->state == CLIENT_LEASE_HELD) {
        lost(l, r.index > l->index);
    } else if (l->state == CLIENT_LEASE_RELEASING) {
        l->state = CLIENT_LEASE_RELEASED;
    }
    l->index = r.index;
}
