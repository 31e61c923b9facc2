/* dispatch_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use dispatch_int.h. */
#ifndef RQ_NODE_DISPATCH_MODULE_INT_H
#define RQ_NODE_DISPATCH_MODULE_INT_H

#include "node_int.h"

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

void forwarded_reply_init(struct forwarded_reply *r, struct node *n, peer_conn c, uint32_t stream,
                          void (*over)(struct forwarded_reply *r));
/* The request was submitted, and can be canceled from now on. */
void forwarded_reply_started(struct forwarded_reply *r);
/* A node_reply_fn; ctx is the struct forwarded_reply. */
void forwarded_reply_send(void *ctx, const struct node_answer *a);
void forwarded_reply_fini(struct node *n);

/* ---- state of the module --------------------------------------------------------------------- */

struct dispatch_module {
    struct list authorizing; /* requests of other members, during the check of their credentials */
    size_t authorizing_bytes;
    struct list forwarded_replies; /* struct forwarded_reply */
};

#endif
