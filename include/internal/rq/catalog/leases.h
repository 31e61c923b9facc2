/* leases.h — the part of the catalog that says who holds the lease of each application
 * (internals/programs.md, "Leases"). A lease has a record only while it is granted. Memory and
 * threads: as in rq/catalog.h. */
#ifndef RQ_CATALOG_LEASES_H
#define RQ_CATALOG_LEASES_H

#include <rq/wire/catalog.h>

enum { CATALOG_LEASES_MAX = 1024 };

struct catalog_lease {
    struct wire_lease stored;
    /* For the owner: what a leader has learned about the holder. Zeros after a grant or a merge. */
    struct catalog_lease_contact {
        uint64_t term;       /* in which the other fields apply */
        uint64_t serial;     /* of the holder's newest request; 0: none has arrived */
        uint64_t expires_ns; /* monotonic clock */
        bool is_closed;      /* the connection of that request was closed … */
        uint64_t proxy; /* … by the proxy with this hash of an address; 0: by the holder's host */
        bool is_ending; /* its token is refused, because an entry will end the grant */
    } contact;
};

/* Zeros: there are none. Each change invalidates the pointers to records. */
struct catalog_leases {
    uint32_t count;
    struct catalog_lease *at; /* by ascending name */
};

void catalog_leases_fini(struct catalog_leases *all);
/* Both return NULL if there is no such lease. */
struct catalog_lease *catalog_leases_find(const struct catalog_leases *all, struct slice name);
struct catalog_lease *catalog_leases_find_token(const struct catalog_leases *all, uint64_t token);
/* Applies a GRANT or a REVOKE. A new lease beyond CATALOG_LEASES_MAX is ignored. */
void catalog_leases_apply(struct catalog_leases *all, const struct wire_catalog_change *change,
                          uint64_t index, int64_t wall_ns);

/* Appends at least one lease. Errors are stored in out->failed. */
void catalog_leases_put(struct buf *out, const struct catalog_leases *all);
/* Removes those bytes from the start of *rest (untrusted). all: empty; it needs catalog_leases_fini in
 * any case. Returns 0 or ERR_PROTOCOL. */
int catalog_leases_take(struct slice *rest, struct catalog_leases *all) MUST_USE;

#endif
