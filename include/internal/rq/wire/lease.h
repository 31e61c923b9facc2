/* lease.h — the messages about the lease of an application: the bodies of POST /leases/NAME and of its
 * response (internals/programs.md, "Leases"). Pure: any thread.
 *
 *   request:  u8 format, u8 operation, u64 claim, u64 serial, u64 token, u64 mark, u32 observed ms,
 *             u16 port, text host
 *   reply:    u8 format, u8 result, u64 token, u64 index, u64 mark, text host
 *   text:     u16 length, bytes
 *
 * All integers are little-endian. A failure has a status other than 200, and a text as its body.
 * rq/wire/negotiation.h describes the choice of the format. */
#ifndef RQ_WIRE_LEASE_H
#define RQ_WIRE_LEASE_H

#include <rq/wire/catalog.h>

enum { WIRE_LEASE_FORMAT_MIN = 1, WIRE_LEASE_FORMAT_MAX = 1 }; /* of this program */
/* Returns the formats that a node accepts from clients, like wire_pages_formats. */
struct version_range wire_lease_formats(unsigned cluster_version);

/* Has the fencing token of a write, in hexadecimal. */
#define WIRE_LEASE_HEADER "X-Rqlite-Lease"
enum { WIRE_LEASE_NEVER_GRANTED = 1 }; /* a token with which each write is refused */

/* These times decide when a lease moves. No guarantee about the data depends on them. */
enum {
    WIRE_LEASE_ROUND_MS = 250,     /* the leader delays a reply without news for so long */
    WIRE_LEASE_ATTEMPT_MS = 1000,  /* a client waits so long for a connection, and for a response */
    WIRE_LEASE_SILENCE_MS = 5000,  /* a holder keeps its lease for so long after a renewal */
    WIRE_LEASE_OBSERVED_MS = 2500, /* a standby must have observed so much of that silence … */
    WIRE_LEASE_CLOSED_MS = 450,    /* … or so much after the holder's connection was closed */
};
enum { WIRE_LEASE_MESSAGE_MAX = 128 }; /* bytes */

enum wire_lease_operation {
    WIRE_LEASE_ACQUIRE = 1,
    WIRE_LEASE_RENEW,
    WIRE_LEASE_RELEASE,
    /* Only nodes send these, to the leader. */
    WIRE_LEASE_CLOSED, /* the client's side has closed the connection of the request `serial` */
    WIRE_LEASE_REMOVE, /* for an operator; refused while the lease is renewed */
};

struct wire_lease_request {
    uint8_t format; /* 0 is encoded as the oldest one */
    enum wire_lease_operation operation;
    uint64_t claim;  /* a random number that identifies the client until it loses the lease */
    uint64_t serial; /* counts the requests with this claim */
    uint64_t token;  /* RENEW */
    /* ACQUIRE: all requests of the last observed_ms have succeeded, and returned this mark. */
    uint64_t mark;
    uint32_t observed_ms;
    uint16_t port;     /* of the client's socket. A node that sees another one is behind a proxy. */
    struct slice host; /* describes the client to people; borrowed */
};

enum wire_lease_result {
    WIRE_LEASE_GRANTED = 1, /* the client holds the lease */
    WIRE_LEASE_TAKEN,       /* ACQUIRE: not yet */
    WIRE_LEASE_ENDED,       /* the other operations: the client does not hold it */
};

struct wire_lease_reply {
    uint8_t format; /* that of the request; 0 is encoded as the oldest one */
    enum wire_lease_result result;
    uint64_t token;    /* GRANTED */
    uint64_t index;    /* of the present grant in the log; 0: there is none */
    uint64_t mark;     /* TAKEN: changes whenever the leader learns something about the holder */
    struct slice host; /* of the present holder; borrowed */
};

/* Both append to out, and return out->failed. */
int wire_lease_request_put(struct buf *out, const struct wire_lease_request *q);
int wire_lease_reply_put(struct buf *out, const struct wire_lease_reply *r);
/* Both return 0 or ERR_PROTOCOL. */
int wire_lease_request_get(struct slice bytes, struct wire_lease_request *q) MUST_USE;
int wire_lease_reply_get(struct slice bytes, struct wire_lease_reply *r) MUST_USE;

#endif
