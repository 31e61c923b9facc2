/* members.h — the nodes of the cluster, from /nodes and from the status of each. */
#ifndef RQ_SHELL_MEMBERS_H
#define RQ_SHELL_MEMBERS_H

#include "session.h"

enum { MEMBERS_MAX = 256, MEMBERS_TEXT_MAX = 256 };

struct members_node {                                     /* longer texts are truncated */
    char id[MEMBERS_TEXT_MAX], address[MEMBERS_TEXT_MAX]; /* as /nodes reports them */
    bool leader, voter, reachable;                        /* the same */

    /* set by members_fetch_status */
    bool has_status; /* false: state contains the reason, and the other fields are empty */
    char state[80], version[40];          /* of Raft; of the server */
    uint64_t applied_index, commit_index; /* of Raft */
    uint64_t db_bytes;                    /* of the database `default` */
    char checksum[72];                    /* "": the server has none */
    uint64_t checksum_index;              /* last entry that the checksum covers */
};
struct members {
    size_t count; /* 1 to MEMBERS_MAX */
    struct members_node nodes[];
};

/* Returned; free it with mem_free. NULL after printing a message. */
struct members *members_fetch(struct session *s, bool with_replicas);
/* Requests the status of each node. Returns false after Ctrl-C, with a message. */
bool members_fetch_status(struct session *s, struct members *m);
/* Returns "host:port" in the address of n. NULL if it is malformed or has another scheme than the
 * client: credentials for HTTPS must not be sent with HTTP. */
const char *members_host(const struct session *s, const struct members_node *n);

#endif
