/* old_directory.h — data directories from before release 1.2 (internals/formats.md, "Old data"). Those
 * of 1.0 and 1.1 are converted, and older ones are refused. All functions are for run(), and an error
 * comes with
 * `why`. Only old_directory_rename changes files or needs the lock of the directory. */
#ifndef RQ_NODE_OLD_DIRECTORY_H
#define RQ_NODE_OLD_DIRECTORY_H

#include <rq/catalog.h>
#include <rq/env.h>

/* Finds out if the files in dir can be read.
 *   returns  ERR_VERSION  it is from before release 1.0, or a newer release has written its catalog
 *            ERR_EXISTS   two releases have each stored a snapshot of `default` in it
 *            0            otherwise, also if files are missing, damaged or unreadable */
int old_directory_check(struct env *e, const char *dir, struct err_text *why) MUST_USE;
/* The same before a node changes anything. It also refuses an old directory that a conversion would
 * leave unusable: its log is missing, or its recovery is unfinished. */
int old_directory_check_start(struct env *e, const char *dir, struct err_text *why) MUST_USE;

/* Returns the name of the folder in dir that has the snapshot of `default`. */
const char *old_directory_snapshot_name(struct env *e, const char *dir);
/* Gives the files of release 1.0 their present names, durably. It can be interrupted and repeated. */
int old_directory_rename(struct env *e, const char *dir, struct err_text *why) MUST_USE;

/* Completes a stored catalog that has no position: saved->term is 0. Afterwards saved->index is 0 if
 * the whole log must be applied. Otherwise saved->term may still be 0, and is then that of the log
 * entry at this index. Returns 0, or the reason why the snapshot of `default` cannot be read. */
int old_directory_position(struct env *e, const char *dir, struct catalog *catalog,
                           struct catalog_position *saved, struct err_text *why) MUST_USE;

/* A recovery of release 1.0 or 1.1 has appended no configuration, but replaced that of the snapshot. Returns
 * true if `logged`, which follows the saved position, is from before such a recovery and must be ignored.
 * cluster_id: of the node. Pure. */
bool old_directory_conf_is_former(const struct wire_conf *logged, const struct wire_conf *saved,
                                  uint64_t cluster_id);

#endif
