/* embed.h — what the VFS needs of the nodes that rqlite_node.h has opened. Any thread. */
#ifndef RQ_EMBED_H
#define RQ_EMBED_H

#include <rq/util/err.h>
#include <stdint.h>

struct local;

/* Counts a connection, so that the node cannot be closed. *handle: that of the node, or 0 for the only
 * one, whose handle it then gets. Returns 0 and *out, borrowed until embed_connection_end. Else why,
 * with ERR_INVALID: no such node is open, or this is a callback; ERR_UNREACHABLE: it has stopped. */
int embed_connection_begin(uint64_t *handle, struct local **out, struct err_text *why) MUST_USE;
void embed_connection_end(uint64_t handle); /* no effect for a handle from before a fork */

/* Is higher in the child of fork(). An inherited connection must fail without using its `local`. */
unsigned embed_forks(void);
bool embed_in_callback(void);
void embed_error_set(const char *text); /* for rqlite_node_error on this thread; copied */
/* Logs a warning, unless the node is closed or this is a callback. */
void embed_log(uint64_t handle, const char *text);

#endif
