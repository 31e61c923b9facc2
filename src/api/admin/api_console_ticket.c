/* api_console_ticket.c — tickets, with which a request of the console takes effect at most once and
 * can be withdrawn (http-api.md §15.6). Called by api_route.c.
 *
 * A browser silently repeats a request if its connection breaks before the response, and most
 * endpoints have no idempotency key. A ticket is valid for one request, in the process that has
 * issued it. So a repetition is refused even after a restart, or if a balancer sends it elsewhere.
 *
 * A ticket is ISSUER-NUMBER in hexadecimal. Both parts are random, and never 0. */
#include "api_console.h"

#include <rq/util/hex.h>
#include <rq/util/text.h>

#include <stdio.h>

static const char header_name[] = "X-Rqlite-Ticket";

void api_console_ticket_issue(struct api_request *r)
{
    struct api *a = r->conn->api;
    struct api_tickets *t = &a->tickets;
    const uint64_t number = env_random_u64(a->env) | 1;
    char text[64];

    if (t->issuer == 0)
        t->issuer = env_random_u64(a->env) | 1;
    t->unused[t->next] = number; /* a ticket that this displaces counts as used */
    t->next = (t->next + 1) % API_TICKETS_MAX;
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
    for (size_t i = 0; i < API_TICKETS_MAX; i++) {
        if (t->unused[i] == number) {
            t->unused[i] = 0;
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
