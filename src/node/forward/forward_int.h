/* forward_int.h — passes requests on: to the leader or another member, or from another member to the
 * HTTP API of this node. LOOP. */
#ifndef RQ_NODE_FORWARD_INT_H
#define RQ_NODE_FORWARD_INT_H

#include "request_int.h"

/* ---- request_forward.c ----------------------------------------------------------------------- */

/* Sends the request to the leader, or retries later. One that came from another node, or whose
 * client wants a redirect, fails instead. */
void request_forward(struct request_pending *req);
void request_forward_http(struct request_pending *req); /* to the member with args.address */
void request_forward_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
/* Handles WIRE_FORWARD_PART: collects a piece of a reply that needs several frames. */
void request_forward_part(struct node *n, peer_conn c, const struct wire_frame *f);
void request_forward_on_disconnect(struct node *n, peer_conn c);
void request_forward_next_part(struct request_pending *req);
/* Makes the leader call node_cancel() for the request. */
void request_forward_cancel(struct request_pending *req);
void request_forward_cancel_all(struct node *n); /* the node stops: fails them here */

/* ---- forwarded_http.c ------------------------------------------------------------------------ */

/* Executes a request of kind WIRE_HTTP that another node has forwarded. */
void forwarded_http_start(struct request_pending *req);
void forwarded_http_cancel_all(struct node *n); /* the node stops */

#endif
