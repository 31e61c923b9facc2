/* entry_fetch.h — gets committed entries from the logs of the other members, for the log archive. A node
 * that has caught up from a snapshot lacks the entries before it. LOOP thread. */
#ifndef RQ_NODE_ENTRY_FETCH_H
#define RQ_NODE_ENTRY_FETCH_H

#include <rq/util/slice.h>

struct node;

/* entries: in the format of rq/node/export.h; borrowed, and not validated. Empty: no connected member has
 * sent any. */
typedef void entry_fetch_fn(void *ctx, struct slice entries);
/* Ask for some entries, from `first` to at most `last`. One call at a time. done() is called once,
 * possibly within this call. */
void entry_fetch_begin(struct node *n, uint64_t first, uint64_t last, entry_fetch_fn *done,
                       void *ctx);
/* done() does not run after this call. Call it before node_stop. */
void entry_fetch_cancel(struct node *n);

#endif
