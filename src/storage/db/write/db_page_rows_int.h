/* db_page_rows_int.h — what the leader finds out about the commit of a program
 * (internals/programs.md, "Rows from pages").
 *
 *   db_page_rows.c     compares the trees before and after it, and handles each changed table:
 *   db_page_events.c     the events for its rows
 *   db_page_journal.c    its rows for an online migration
 *   db_page_verify.c     the verification of its indexes and stored columns
 *   db_page_keys.c     the keys of the rows that may have changed
 *   db_former.c        the pages and the rows before the commit */
#ifndef RQ_DB_PAGE_ROWS_INT_H
#define RQ_DB_PAGE_ROWS_INT_H

#include "db_btree_int.h"
#include "db_capture_int.h"

/* ---- db_former.c ----------------------------------------------------------------------------- */

/* Gets the pages of writer.base and of the tip. Reading them fails once the limit of the writer is reached.
 * Both functions return 0 or a system error. */
int db_former_pages(struct db *d, struct db_pages files[DB_SIDES]) MUST_USE;
int db_former_written(const struct db *d, struct buf *numbers) MUST_USE; /* for db_comparison */

/* Gets a schema whose connection reads writer.base. *former: NULL, or that of an earlier call with the same
 * schema; the caller closes it, also after an error. Returns 0, or as db_machine_code. */
struct db_former;
int db_former_schema(struct db *d, struct db_former **former, struct db_schema **out) MUST_USE;
void db_former_trim(struct db_former *f);  /* like db_schema_trim; f may be NULL */
void db_former_close(struct db_former *f); /* f may be NULL */

/* ---- one commit ------------------------------------------------------------------------------ */

struct db_commit {
    struct db *db;
    bool changes_schema;
    struct db_schema *schema; /* afterwards */
    struct db_former **former;
    /* The tree of schema->objects[i] is comparison.trees[i]. */
    struct db_comparison comparison;
    struct buf scratch;   /* for `key` */
    struct db_value *key; /* of the record that is being visited */
};

static inline const struct db_tree *db_commit_tree(const struct db_commit *c,
                                                   const struct db_object *o)
{
    return &c->comparison.trees[o - c->schema->objects];
}

/* Like db_trees_visit, but visit() gets the key of the row, and may return DB_MORE to stop without an error.
 * index: of the table; NULL: the rows of the table itself. A malformed record gives ERR_INVALID after the
 * commit, and is skipped before it. */
int db_commit_keys(struct db_commit *c, const struct db_object *table, const struct db_index *index,
                   enum db_side side, int (*visit)(void *ctx, const struct db_value *key),
                   void *ctx) MUST_USE;
/* Gets the table before the commit that continues as this one, and its schema. *out is NULL if there is
 * none. Returns 0, or as db_machine_code. */
int db_commit_former(struct db_commit *c, const struct db_object *table, struct db_schema **schema,
                     struct db_object **out) MUST_USE;

/* These three take a table after db_indexes_read. They return 0; ERR_INVALID: it is malformed; a system
 * error, or that of the writer's limit. The last also returns ERR_SQL with why. */
int db_page_events(struct db_commit *c, struct db_object *table) MUST_USE;
int db_page_journal(struct db_commit *c, struct db_object *table) MUST_USE;
int db_page_verify(struct db_commit *c, struct db_object *table, struct err_text *why) MUST_USE;

#endif
