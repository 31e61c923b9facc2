/* migration.h — makes a migrated copy of a database in a file, and keeps it up to date with the rows that
 * change in the original (internals/sql.md, "Online migrations"). The original is only read.
 *
 *   create ─► copy ─► execute ─► merge ⇄ chunk ─► install ─► close ─► destroy
 *
 * Unless stated otherwise, the functions run in lane READ, one at a time. After an error only the last two
 * may be called. The errors, with a text in `why`:
 *
 *   ERR_SQL       the migration cannot succeed: a statement has failed, or a change does not fit
 *   ERR_CANCELED  config.canceled was set
 *   ERR_ABORTED   the original has changed more pages than it can retain
 *   others        a failure of disk or memory */
#ifndef RQ_DB_MIGRATION_H
#define RQ_DB_MIGRATION_H

#include <rq/db.h>
#include <rq/wire/migration.h>

/* Everything is borrowed until db_migration_close; `path` until db_migration_destroy. */
struct db_migration_config {
    /* They must stay open, and must not be replaced, as during a backup. */
    struct db *original;
    struct db *base, *fork; /* NULL: the original takes their place */
    /* Its `dropped` is a list such as `t, u.c`, and its `renamed` one such as `t=t2, u.c=c2`. They have the
     * names of the original, quoted as in SQL. */
    const struct wire_migration *run;
    uint64_t load_id; /* see wire_load */
    const char *path; /* of the file */
    bool has_history; /* the switch gets commands; see wire_load.migration */
    /* timeout_ns applies to each statement and each merge; copy_bytes to the file; real_digits is not used. */
    struct db_import_limits limits;
};

struct db_migration;
struct db_migration *
db_migration_create(struct env *e, const struct db_migration_config *config); /* NULL: no memory */
/* Copies the present state of the fork into the file. */
int db_migration_copy(struct db_migration *m, struct err_text *why) MUST_USE;
/* Executes the statements on the file, if there are any. A VACUUM among them runs last, and keeps rowids. */
int db_migration_execute(struct db_migration *m, struct err_text *why) MUST_USE;
/* Applies what was written to the original since the previous call, or else since the base. */
int db_migration_merge(struct db_migration *m, struct err_text *why) MUST_USE;
/* Builds a payload of kind WIRE_CMD_LOAD_CHUNK on an empty buffer, with up to pages_max pages that no
 * earlier chunk has in their present version. The buffer stays empty if there are none. */
int db_migration_chunk(struct db_migration *m, uint32_t pages_max, struct buf *payload,
                       struct err_text *why) MUST_USE;
/* After the last chunk: returns the entry that installs the file, unless the original has changed since the
 * last merge. Its commands are borrowed until db_migration_destroy. */
struct wire_load db_migration_install(const struct db_migration *m);
void db_migration_close(
    struct db_migration *m); /* ends all use of the databases; may be repeated */
void db_migration_destroy(
    struct db_migration *m); /* also closes it, and removes the file; m may be NULL */
void db_migration_remove_files(struct env *e,
                               const char *path); /* of a crashed process; any lane */

struct db_migration_progress {
    /* Of the copy; during `execute`, of the statements; afterwards, of the pages that chunks have. */
    uint64_t done, total;
    struct wire_migration_rows rows; /* as of the last merge that has ended */
};
struct db_migration_progress db_migration_progress(const struct db_migration *m); /* any thread */

#endif
