/* api_gather.h — sends an HTTP request to all other members, with the method, database and
 * credentials of a client's request. Each member checks those itself. It needs no leader. LOOP. */
#ifndef RQ_API_GATHER_H
#define RQ_API_GATHER_H

#include "api_int.h"

struct api_gather {
    struct api_op op; /* must be the first field */
    /* Receives the body of a member's response with status 200, borrowed. Returns 0, or why it is not
     * used. */
    int (*answered)(struct api_gather *g, const char *member, struct slice body);
    /* Called once, at the end. Responds to r, unless it is NULL, and frees g. */
    void (*done)(struct api_gather *g, struct api_request *r);
    uint64_t database_id; /* its memory account has the responses */
    /* The other fields are private. */
    struct api *api;
    uint32_t count, waiting;
    struct api_gather_member {
        struct api_gather *gather;
        uint64_t ticket; /* 0: no reply is expected */
        struct buf response;
        char name[WIRE_NAME_MAX + 1], error[80];
    } members[RAFT_NODES_MAX];
};

/* g: from api_op_begin, with its public fields. target: path and query; NULL: no member is asked.
 * done() may be called before this returns. */
void api_gather_start(struct api_gather *g, const struct api_request *r, const char *target);
void api_gather_unanswered_put(const struct api_gather *g,
                               struct json_writer *w); /* with its key */

/* Responds with {"nodes": {NAME: DOCUMENT, …}, "unanswered": […]}: the JSON document of this node,
 * and those with which the other members respond to target. own: borrowed. The api must have a node. */
void api_gather_documents(struct api_request *r, const char *target, const struct buf *own);

#endif
