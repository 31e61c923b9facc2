/* api_console_ticket.c — tickets, with which a request of the console takes effect at most once and
 * can be withdrawn (reference/console.md, "Endpoints of the page"). Called by api_route.c.
 *
 * A browser silently repeats a request if its connection breaks before the response, and most
 * endpoints have no idempotency key. A ticket is valid for one request, in the process that has
 * issued it. So a repetition is refused even after a restart, or if a balancer sends it elsewhere.
 *
 * A ticket is ISSUER-NUMBER in hexadecimal. Both parts are random, and never 0. */
#include "api_console.h"

#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>

#include <stdio.h>

static const char header_name[] = "X-Rqlite-Ticket";

static void ticket_remove(struct api_tickets *t, size_t at)
{
    ASSERT(at < t->count);
    t->count--;
    memmove(t->unused + at, t->unused + at + 1, (t->count - at) * sizeof(t->unused[0]));
}

/* Returns the place of the oldest ticket of the user who has the most, so that nobody can displace
 * the tickets of a user with fewer. asking: the user who is about to get one more. */
static size_t displaced_find(const struct api_tickets *t, uint64_t asking)
{
    size_t place = 0, most = 0;

    for (size_t i = 0; i + most <= t->count && i < t->count; i++) {
        size_t held = t->unused[i].user == asking;
        for (size_t k = i; k < t->count; k++)
            held += t->unused[k].user == t->unused[i].user;
        if (held > most) {
            most = held;
            place = i;
        }
    }
    return place;
}

void api_console_ticket_issue(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct api_tickets *t = &a->tickets;
    const uint64_t number = env_random_u64(a->env) | 1;
    const struct slice name = api_auth_user(r);
    const uint64_t user = prng_hash(0, name.data, name.len);
    char text[64];

    if (t->issuer == 0)
        t->issuer = env_random_u64(a->env) | 1;
    if (t->count == API_TICKETS_MAX)
        ticket_remove(t, displaced_find(t, user)); /* it counts as used */
    t->unused[t->count].number = number;
    t->unused[t->count++].user = user;
    (void)snprintf(text, sizeof(text), "{\"ticket\":\"%llx-%llx\"}", (unsigned long long)t->issuer,
                   (unsigned long long)number);
    api_reply_json(r, slice_str(text));
}

/* Sets *number. Returns false after a response, unless this process has issued the ticket. */
static bool ticket_read(struct api_request *r, struct slice ticket, uint64_t *number)
{
    uint64_t issuer;

    if (!hex_parse(text_cut(&ticket, '-'), &issuer) || !hex_parse(ticket, number) || *number == 0) {
        api_refuse(r, ERR_INVALID, "this is not a ticket of POST /console/tickets");
        return false;
    }
    if (issuer == r->conn->api->tickets.issuer)
        return true;
    /* Some balancers choose a node only for each new connection. */
    r->conn->close_after = true;
    api_reply_error(r, 421, wire_refusal(ERR_UNREACHABLE),
                    "the ticket is from another node, or this node has restarted");
    return false;
}

/* Returns true if the ticket was unused until now. */
static bool ticket_use(struct api_tickets *t, uint64_t number)
{
    ASSERT(number != 0);
    for (size_t i = 0; i < t->count; i++) {
        if (t->unused[i].number == number) {
            ticket_remove(t, i);
            return true;
        }
    }
    return false;
}

bool api_console_ticket_take(struct api_request *r)
{
    const struct http_header *h = http_header_find(r->message, header_name);
    uint64_t number;

    if (!h)
        return true;
    if (!ticket_read(r, h->value, &number))
        return false;
    if (ticket_use(&r->conn->api->tickets, number))
        return true;
    api_reply_error(r, 409, (struct wire_failure){ERR_KEY_REUSED, WIRE_OUTCOME_UNKNOWN},
                    "the ticket was used or withdrawn, so the request was not executed again");
    return false;
}

/* Ends the request with this ticket if it is still receiving its file, and so has changed nothing.
 * Returns false if there is none. */
static bool upload_end(struct api *a, struct slice ticket)
{
    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        const bool is_receiving = c->busy && c->request.op && c->request.body_open;
        if (is_receiving &&
            slice_equal(http_header_value(c->request.message, header_name), ticket)) {
            api_conn_close(c);
            return true;
        }
    }
    return false;
}

void api_console_ticket_withdraw(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct slice ticket = r->path;
    uint64_t number;

    if (!text_take(&ticket, API_CONSOLE_TICKETS))
        UNREACHABLE();
    if (!ticket_read(r, ticket, &number))
        return;
    if (ticket_use(&a->tickets, number) || upload_end(a, ticket))
        api_reply_json(r, slice_str("{}"));
    else
        api_refuse(r, ERR_EXISTS, "it is too late: the request with this ticket has arrived");
}
