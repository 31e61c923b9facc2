/* history.h — finds committed commands in the node's log and, before that, in the log archive
 * (reference/monitoring.md, "The history of commands"). It serves one query at a time. LOOP thread.
 *
 * The daemon creates it for the first request to /db/history. It only reads. It is idle,
 * searching or stopping. An accepted query gets exactly one result, with the newest commands
 * first; if it ends early, the result has the index at which the client can continue. */
#ifndef RQ_HISTORY_H
#define RQ_HISTORY_H

#include <rq/api.h>

struct history;

/* n: open; borrowed until history_stop. dir: the data directory. backup_path: the file of
 * -auto-backup; "": none. Both are borrowed until history_destroy. Returns NULL without memory. */
struct history *history_create(struct env *e, struct node *n, const char *dir,
                               const char *backup_path);
/* As api_history.find. Its errors: ERR_BUSY: another query runs; ERR_INVALID: `until` is not a
 * time; ERR_NOMEM. Those of done() are the errors of the store, and ERR_NOT_READY at the stop. */
int history_find(struct history *h, const struct api_history_query *q, api_history_done_fn *done,
                 void *ctx, struct err_text *why) MUST_USE;
/* Ends a running query. The node may stop after this call. stopped() is called once, later. */
void history_stop(struct history *h, void (*stopped)(void *ctx), void *ctx);
void history_destroy(struct history *h); /* after stopped(); h may be NULL */

#endif
