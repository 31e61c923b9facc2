/* db/rebuild.h — replays a log on a database that has no node, and saves the result as an SQLite file.
 * Both calls block, and nothing else may use the database meanwhile. Thread: that of db_apply. */
#ifndef RQ_DB_REBUILD_H
#define RQ_DB_REBUILD_H

#include <rq/db.h>

/* Stores a snapshot of the database, from which its db_replacer can read the pages of a load. */
typedef int db_rebuild_prepare_fn(void *ctx, struct err_text *why);
/* As db_apply, but it calls prepare() instead of returning DB_PREPARE. count may be 0. */
int db_rebuild_apply(struct db *d, struct db_entry *entries, uint32_t count,
                     db_rebuild_prepare_fn *prepare, void *ctx, struct err_text *why) MUST_USE;

/* Sees the next whole pages of the file before they are written. A result other than 0 ends the saving. */
typedef int db_rebuild_part_fn(void *ctx, uint64_t offset, struct slice part);
/* Writes the database into an empty file, without a sync. file NULL: only on_part() gets the pages.
 * Returns 0, the result of on_part(), or an error of db_backup_step or of the file. */
int db_rebuild_save(struct db *d, struct env_file *file, db_rebuild_part_fn *on_part, void *ctx,
                    struct err_text *why) MUST_USE;

#endif
