/* host.h — what a host tells the leader about itself: the body of POST /applications
 * (internals/programs.md, "Reports of hosts"). A host is one process of `rqlite mount` or `rqlite run
 * --single`.
 *
 * The body is a JSON object, which docs/reference/openapi.yaml describes. A node ignores unknown keys, so
 * the report needs no format number. All texts end with a NUL. */
#ifndef RQ_WIRE_HOST_H
#define RQ_WIRE_HOST_H

#include <rq/wire/lease.h>

enum {
    WIRE_HOST_REPORT_MS = 1000,  /* between two reports */
    WIRE_HOST_SILENCE_MS = 5000, /* without a report for so long, a host is silent */
    WIRE_HOST_WORKING_MAX = 16,
};

/* The states that a host reports, with spaces between them. All but the last are those of its /health. */
#define WIRE_HOST_STATES "active unconfirmed standby disconnected " WIRE_HOST_STOPPED
#define WIRE_HOST_STOPPED "stopped"

struct wire_host {
    uint64_t id;                        /* random, not 0; the same until the process ends */
    char name[WIRE_LEASE_HOST_MAX + 1]; /* for people; as in the grant of its lease */
    char state[16];                     /* one of WIRE_HOST_STATES */
    char program[32];                   /* that it runs; may be empty */
    /* The name of its application is the first of these two that is not empty. */
    char lease[WIRE_DATABASE_MAX + 1];
    char directory[256]; /* the mount point, which begins with '/'; empty without a mount */

    /* Only a mount has the other fields. Its counters begin with the process. */
    uint64_t lag_ms;    /* the greatest age of an open replica that is overdue; 0: none is */
    uint64_t commits;   /* that the cluster has accepted */
    uint64_t refused;   /* commits that have failed, or whose outcome is unknown */
    uint64_t conflicts; /* write locks that were refused, or that came with an outdated snapshot */
    /* The database of the last refusal, or else one that the mount has opened; empty: none. */
    char database[WIRE_DATABASE_MAX + 1];
    char refusal[ERR_TEXT_MAX]; /* its reason; empty: there was none */
};

/* The databases on which a program has the write lock, and has run since the last report. */
struct wire_host_work {
    uint32_t count;
    char databases[WIRE_HOST_WORKING_MAX][WIRE_DATABASE_MAX + 1];
};

#endif
