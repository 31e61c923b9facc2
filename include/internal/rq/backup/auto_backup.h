/* auto_backup.h — automatic backups (-auto-backup; docs/reference/backups.md). LOOP thread.
 *
 * The daemon starts the service on every node once a restore is no longer pending, but only the
 * leader uploads, and only if its cluster owns the store. It updates the archive (rq/archive.h), and then
 * the export of `default`.
 * A failed upload is reported and repeated at the next interval; it does not stop the node.
 * auto_backup.c shows the schedule. */
#ifndef RQ_BACKUP_AUTO_BACKUP_H
#define RQ_BACKUP_AUTO_BACKUP_H

#include <rq/api.h>

struct auto_backup;

struct auto_backup_config {
    /* path of the configuration file; borrowed until auto_backup_destroy, like dir. */
    const char *path;
    const char *dir; /* data directory; contains the copy of the database during an upload */
    /* The configuration is invalid; why is the text after "failed to start auto-backups: ". Called
     * at most once, never within a call of this module. */
    void (*failed)(void *ctx, const char *why);
    void *ctx;
};

/* Checks that the configuration file at path is usable, without a request to its store. It blocks,
 * so call it in a job. Returns 0, or an error of objstore_open with a text.
 * writes: the directory of a store of the type `file` is created, and must be writable. */
int auto_backup_check_config(struct env *e, const char *path, bool writes,
                             struct err_text *why) MUST_USE;

/* Reads the configuration, then uploads backups of n until auto_backup_stop. n is borrowed until
 * then. Jobs run in the READ lane. Returns 0, or ERR_NOMEM if nothing was
 * started. */
int auto_backup_start(struct env *e, struct node *n, const struct auto_backup_config *config,
                      struct auto_backup **out) MUST_USE;
/* As archive_finish. After true, no further backup begins. */
bool auto_backup_finish(struct auto_backup *b, void (*done)(void *ctx), void *ctx);
/* Stops the backups. The node may stop after this call. stopped() is called once, in a later turn,
 * when no job is running; then call auto_backup_destroy. */
void auto_backup_stop(struct auto_backup *b, void (*stopped)(void *ctx), void *ctx);
void auto_backup_destroy(struct auto_backup *b); /* may be NULL */

/* As api_history.back_up. Errors: ERR_BUSY, ERR_NOT_READY. */
int auto_backup_now(struct auto_backup *b, api_backup_done_fn *done, void *ctx,
                    struct err_text *why) MUST_USE;

/* On the leader: returns the branch that owns the store instead of this cluster, or disputes it; 0: none. */
uint64_t auto_backup_rival(const struct auto_backup *b);
/* Returns true if this node leads, and has found its claim to be the newest. */
bool auto_backup_is_owner(const struct auto_backup *b);
/* The next backup takes the store over from that branch. */
void auto_backup_take_over(struct auto_backup *b, uint64_t rival_id);

/* Writes the object `auto_backups` of /status. */
void auto_backup_status(const struct auto_backup *b, struct buf *out);
/* Raises the conditions of the backup and of the log archive; on a follower, only that uploads have stopped. */
void auto_backup_health(const struct auto_backup *b, struct health *h);
/* Sets the counters of uploads and of the archive, and clears the others. */
void auto_backup_counters(const struct auto_backup *b, struct api_transfers *out);

#endif
