/* sim_cause — what can explain an error response (oracle C15): something that has happened in the
 * run, a setting of its plan, or a property of the request. */
#ifndef SIM_CAUSE_H
#define SIM_CAUSE_H

#include "sim_http_client.h"

/* Bits of a set. */
enum sim_cause {
    /* The request. */
    SIM_BY_WAIT = 1 << 0, /* it has taken at least as long as the shortest timeout */
    SIM_BY_TRANSACTION =
        1 << 1, /* it is for a transaction or a libSQL stream, which can conflict and expire */
    SIM_BY_QUEUE = 1 << 2,      /* it is a queued write */
    SIM_BY_KEY = 1 << 3,        /* it has an idempotency key */
    SIM_BY_FRESHNESS = 1 << 4,  /* it limits the age of what it reads */
    SIM_BY_TENANT = 1 << 5,     /* it names a database, which can be dropped or wait to be opened */
    SIM_BY_HALF_CLOSE = 1 << 6, /* its client has closed the sending side, which cancels it */
    /* Events of the run. */
    SIM_BY_LEADER = 1 << 7,       /* a node was without a leader */
    SIM_BY_FAULT = 1 << 8,        /* any fault */
    SIM_BY_MEMORY = 1 << 9,       /* an allocation was made to fail */
    SIM_BY_SPACE = 1 << 10,       /* a disk was full */
    SIM_BY_DAMAGE = 1 << 11,      /* a database was damaged */
    SIM_BY_REPLACEMENT = 1 << 12, /* a load, a VACUUM or a received snapshot replaces a database */
    SIM_BY_CLOCKS = 1 << 13,      /* see sim_clocks_may_expire_keys */
    /* Settings of the plan. */
    SIM_BY_STORE = 1 << 14, /* backups */
    SIM_BY_CREDENTIALS = 1 << 15,
    SIM_BY_FEW_KEYS = 1 << 16,
    SIM_BY_FEW_CONNECTIONS = 1 << 17,
    SIM_BY_FEW_STREAMS = 1 << 18,
    SIM_BY_FEW_REQUESTS = 1 << 19,
    SIM_BY_FEW_BACKUPS = 1 << 20, /* a low limit, or tenants share it */
    SIM_BY_FEW_READERS = 1 << 21,
    SIM_BY_FEW_OLD_PAGES = 1 << 22,
    SIM_BY_SMALL_INPUT = 1 << 23,
    SIM_BY_SMALL_REQUESTS = 1 << 24,
    SIM_BY_SMALL_RESULTS = 1 << 25,
};

/* Returns true, and counts that, if one of `causes` applies to the response that the client is
 * processing. */
bool sim_cause_excuses(const struct sim_http_client *client, unsigned causes);

/* A key can expire early if a majority of the clocks jump, because a node cannot detect a jump from
 * before its start (internals/cluster.md, "Clocks"). */
bool sim_clocks_may_expire_keys(const struct sim *s);

#endif
