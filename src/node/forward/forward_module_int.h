/* forward_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use forward_int.h. */
#ifndef RQ_NODE_FORWARD_MODULE_INT_H
#define RQ_NODE_FORWARD_MODULE_INT_H

#include "node_int.h"

/* ---- forwarded_http.c ------------------------------------------------------------------------ */

struct forwarded_http {
    struct list running;                               /* requests in the state HTTP */
    void (*accepted)(void *ctx, struct env_stream *s); /* of node_http_listen */
    void *ctx;
};

/* ---- state of the module --------------------------------------------------------------------- */

struct forward_module {
    struct list sent; /* struct request_pending in the state FORWARD */
    struct forwarded_http http;
};

#endif
