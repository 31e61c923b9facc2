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

/* ---- forwarded_http.c ------------------------------------------------------------------------ */

struct forwarded_http {
    struct list running;                               /* requests in the state HTTP */
    void (*accepted)(void *ctx, struct env_stream *s); /* of node_http_listen */
    void *ctx;
};

/* Executes a request of kind WIRE_HTTP that another node has forwarded. */
void forwarded_http_start(struct request_pending *req);

/* ---- state of the module --------------------------------------------------------------------- */

struct forward_module {
    struct list sent; /* struct request_pending in the state FORWARD */
    struct forwarded_http http;
};

#endif
