/* dispatch_int.h — accepts the requests of clients and of other members, and passes each to read/,
 * write/ or forward/. LOOP. */
#ifndef RQ_NODE_DISPATCH_INT_H
#define RQ_NODE_DISPATCH_INT_H

#include "request_int.h"

/* ---- request_route.c ------------------------------------------------------------------------- */

/* Routes and applies committed entries, dispatches new requests, and runs the databases that are
 * due. */
void request_route_end_of_turn(struct env_turn *t);
/* Starts the next step of a request, from its kind, its level and the role of this node. */
void request_route_dispatch(struct request_pending *req);

/* ---- forwarded_request.c, forwarded_reply.c: on the leader ----------------------------------- */

enum forwarded_reply_state { REPLY_RUNNING, REPLY_SENDING, REPLY_PART_SENT };

/* The reply to one request of another node. In memory of the caller, until over() is called. */
struct forwarded_reply {
    struct list link;
    struct node *node;
    peer_conn conn;
    uint32_t stream;
    uint64_t ticket;
    enum forwarded_reply_state state;
    struct wire_forward_answer answer; /* the last one; its text and body are not valid */
    struct buf unsent;                 /* SENDING: the body, or the text of rc */
    void (*over)(struct forwarded_reply *r);
};

/* Checks the credentials of another node's request, then executes it. Also for joins,
 * notifications, removals and stepdowns. */
void forwarded_request_run(struct node *n, peer_conn c, const struct wire_frame *f);
/* Fails only the requests whose credentials are still being checked. */
void forwarded_request_cancel_all(struct node *n);
void forwarded_reply_init(struct forwarded_reply *r, struct node *n, peer_conn c, uint32_t stream,
                          void (*over)(struct forwarded_reply *r));
/* The request was submitted, and can be canceled from now on. */
void forwarded_reply_started(struct forwarded_reply *r);
/* A node_reply_fn; ctx is the struct forwarded_reply. */
void forwarded_reply_send(void *ctx, const struct node_answer *a);
/* Handles WIRE_FORWARD_PULL, which asks for the next part, or stops or cancels the request. */
void forwarded_reply_next_part(struct node *n, peer_conn c, const struct wire_frame *f);
void forwarded_reply_on_drained(struct node *n, peer_conn c);
void forwarded_reply_on_disconnect(struct node *n, peer_conn c);
void forwarded_reply_fini(struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct dispatch_module {
    struct list authorizing; /* requests of other members, during the check of their credentials */
    size_t authorizing_bytes;
    struct list forwarded_replies; /* struct forwarded_reply */
};

#endif
