/* auto_restore.h — restores a backup into a new cluster (-auto-restore; reference/backups.md, "Restores").
 * LOOP thread.
 *
 * The daemon starts the service before it opens the node, even without the flag, because the log
 * may say that a restore is pending. The backup is loaded through the log, and never replaces
 * data that the cluster already has. If the leader fails meanwhile, the next one repeats the
 * restore.
 *
 *   (auto_restore_prepare: downloading ─►) waiting, or loading as the leader ─► finished() or failed() */
#ifndef RQ_BACKUP_AUTO_RESTORE_H
#define RQ_BACKUP_AUTO_RESTORE_H

#include <rq/api.h>
#include <rq/archive.h>

struct auto_restore;

struct auto_restore_config {
    /* path of the configuration file; borrowed until auto_restore_destroy, like dir. "": this node
     * cannot restore; as leader of a cluster that waits for a restore it transfers leadership. */
    const char *path;
    const char *dir;  /* data directory */
    bool state_found; /* the directory contains a log */
    /* -auto-backup names the same place. The restored cluster then takes that store over, and an empty
     * store is no error. */
    bool takes_over;
    struct archive_target target; /* NONE: the newest moment, or the export */
    struct slice database;        /* borrowed; not empty: restore only this one, as `default` */
    /* The node must not start, or continue, without the backup. */
    void (*failed)(void *ctx, const char *why);
    /* The restore is complete or not necessary, or the node continues after a failed download;
     * node_restored was called. Called once if there is a path, never within a call of this module.
     */
    void (*finished)(void *ctx);
    void *ctx;
};

/* Returns 0, or ERR_NOMEM if nothing was started. */
int auto_restore_start(struct env *e, const struct auto_restore_config *config,
                       struct auto_restore **out) MUST_USE;
/* Sets the node that was created with awaits_restore. Call it again if the node is created again.
 * NULL: the node may stop. n: borrowed. */
void auto_restore_node(struct auto_restore *r, struct node *n);
/* This node is about to create a cluster. Starts the download, and returns true once it has ended well, or
 * is not needed. has_backup: the store is known to have one, so the node must not start without it. */
bool auto_restore_prepare(struct auto_restore *r, bool has_backup);
bool auto_restore_is_finished(const struct auto_restore *r);
/* Stops the restore. The node may stop after this call. stopped() is called
 * once, in a later turn, when no job is running; then call auto_restore_destroy. */
void auto_restore_stop(struct auto_restore *r, void (*stopped)(void *ctx), void *ctx);
void auto_restore_destroy(struct auto_restore *r); /* may be NULL */

/* Sets the counters of downloads and restores. */
void auto_restore_counters(const struct auto_restore *r, struct api_transfers *out);

/* Removes files that a crashed process left. keeps_download: a restore may continue it.
 * Runs in a job. */
void auto_restore_remove_leftovers(struct env *e, const char *dir, bool keeps_download);

#endif
