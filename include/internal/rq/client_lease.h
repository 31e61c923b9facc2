/* client_lease.h — acquires, renews and releases the lease of an application
 * (internals/programs.md, "Leases").
 * Pure: the caller sends the requests and reads the clock; client_http_lease_step does that in a real
 * program. One thread at a time.
 *
 *   WAITING ─► HELD ─► LOST          client_lease_release: any state ─► RELEASING ─► RELEASED
 *      └─► REFUSED
 *
 * Send one request after the other, without a pause, until the state is final. To compete again, begin
 * with another claim. When the state becomes HELD, all commits of former holders are in the log, so a
 * linearizable read that begins afterwards has them. */
#ifndef RQ_CLIENT_LEASE_H
#define RQ_CLIENT_LEASE_H

#include <rq/client_pages.h>
#include <rq/wire/lease.h>

enum client_lease_state {
    CLIENT_LEASE_WAITING,
    CLIENT_LEASE_HELD, /* also while the cluster is unreachable: see client_lease_is_confirmed */
    CLIENT_LEASE_RELEASING, /* has no time limit */
    /* Final states. */
    CLIENT_LEASE_LOST,
    CLIENT_LEASE_RELEASED,
    CLIENT_LEASE_REFUSED, /* before any success: no permission, or too many leases */
};

/* It owns no memory, so it may be copied and needs no cleanup. The caller only reads it. */
struct client_lease {
    enum client_lease_state state;
    uint64_t token;        /* from HELD on: for WIRE_LEASE_HEADER */
    uint64_t index;        /* of the last known grant in the log; higher for each holder */
    uint64_t confirmed_ns; /* when the last successful request was sent; 0: there was none */
    uint32_t failures;     /* requests that have failed since then */
    struct err_text error; /* the reason for the last failure, or for LOST or REFUSED */
    char holder[WIRE_LEASE_HOST_MAX + 1]; /* the host that has the lease; "": none, or unknown */

    /* Private. */
    char path[sizeof("/leases/") + WIRE_DATABASE_MAX], host[WIRE_LEASE_HOST_MAX + 1];
    uint64_t claim, serial, mark, sent_ns, observed_ns;
    uint8_t format;
};

/* name: copied; it follows the rules for databases. host: copied and truncated; for operators and
 * standbys. claim: random, not 0. Returns 0, or ERR_INVALID with l->error. */
int client_lease_init(struct client_lease *l, const char *name, const char *host,
                      uint64_t claim) MUST_USE;
/* Gives the lease up, or ends the wait for it. Call it between two requests. It also works on a copy of
 * any age, in another thread or process; the original is then LOST if it was HELD. */
void client_lease_release(struct client_lease *l);

static inline bool client_lease_has_ended(const struct client_lease *l)
{
    return l->state >= CLIENT_LEASE_LOST;
}
/* Returns true if the lease is HELD, and was renewed within WIRE_LEASE_SILENCE_MS. Otherwise another
 * host may have it. If only the cluster was unavailable, it is confirmed again with the same token. */
bool client_lease_is_confirmed(const struct client_lease *l, uint64_t now_ns);

/* ---- for the transport -----------------------------------------------------------------------
 *
 * It keeps its connection while l->failures is 0. Otherwise it waits for CLIENT_LEASE_PAUSE_MS, and
 * connects to the next node. A closed connection tells the cluster that the process has ended. So the
 * last CLIENT_LEASE_UNANSWERED_MAX connections without a response stay open until the next success. */
enum { CLIENT_LEASE_PAUSE_MS = 50, CLIENT_LEASE_UNANSWERED_MAX = 8 };

/* Appends the body of the next POST to l->path. port: the local one of the connection. Returns
 * body->failed. */
int client_lease_request(struct client_lease *l, uint64_t now_ns, uint16_t port,
                         struct buf *body) MUST_USE;
/* Takes the result of that request, or of a failed attempt to connect. Arguments: as for
 * client_pages_replied. */
void client_lease_replied(struct client_lease *l, uint64_t now_ns, int status, struct slice body);

#endif
