/* load_file.h — replaces a database by a file of this node, from a procedure. */
#ifndef RQ_NODE_LOAD_FILE_H
#define RQ_NODE_LOAD_FILE_H

#include <rq/env_proc.h>
#include <rq/node.h>

struct node_load_progress {
    /* Called with 0 when the load has begun, and then for each part. It must not call the node. */
    void (*passed)(void *ctx, uint64_t bytes, uint64_t total);
    void *ctx;
};

/* Passes the file to node_load_begin, and waits for the result. While too many other loads are running,
 * it waits for up to args.timeout_ms. It sets the size and the callbacks of `args` itself. progress may be NULL.
 * Returns as node_load_begin and its done(), or ERR_CANCELED. *outcome and *why describe an error. */
int node_load_from_file(struct env_proc *p, struct node *n, const char *path,
                        struct node_load_args args, const struct node_load_progress *progress,
                        enum wire_outcome *outcome, struct err_text *why) MUST_USE;

#endif
