/* past_restore.h — loads a past state of one database from the log archive into the running cluster
 * (docs/use/databases.md). Any node can do it, for one request at a time. LOOP thread.
 *
 * The state is rebuilt completely before anything is proposed, and is then an ordinary load. So a
 * failure changes nothing, and the archive keeps the replaced state too. */
#ifndef RQ_BACKUP_PAST_RESTORE_H
#define RQ_BACKUP_PAST_RESTORE_H

#include <rq/api.h>

struct past_restore;

/* dir: the data directory. backup_path: the file of -auto-backup, or "". All are borrowed. Returns NULL
 * without memory. */
struct past_restore *past_restore_create(struct env *e, struct node *n, const char *dir,
                                         const char *backup_path);
/* As api_history.restore. Errors: ERR_INVALID, ERR_BUSY, ERR_NOT_READY, ERR_NOMEM. */
int past_restore_begin(struct past_restore *p, const struct api_past *past,
                       struct err_text *why) MUST_USE;
void past_restore_cancel(struct past_restore *p);
/* Ends a pending request. The node may stop after this call. stopped() is called in a later turn. */
void past_restore_stop(struct past_restore *p, void (*stopped)(void *ctx), void *ctx);
void past_restore_destroy(struct past_restore *p); /* after stopped(); p may be NULL */

#endif
