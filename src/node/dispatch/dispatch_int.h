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

/* Checks the credentials of another node's request, then executes it. Also for joins,
 * notifications, removals and stepdowns. */
void forwarded_request_run(struct node *n, peer_conn c, const struct wire_frame *f);
/* Fails only the requests whose credentials are still being checked. */
void forwarded_request_cancel_all(struct node *n);
/* Handles WIRE_FORWARD_PULL, which asks for the next part, or stops or cancels the request. */
void forwarded_reply_next_part(struct node *n, peer_conn c, const struct wire_frame *f);
void forwarded_reply_on_drained(struct node *n, peer_conn c);
void forwarded_reply_on_disconnect(struct node *n, peer_conn c);

/* ---- dispatch_module.c ----------------------------------------------------------------------- */

/* Returns true if another node waits for the reply to a request. */
bool dispatch_module_serves_others(const struct node *n);
/* For node_usage. request_count: of all pending requests. */
void dispatch_module_usage(const struct node *n, uint64_t request_count, limit_usage_fn *visit,
                           void *ctx);

#endif
