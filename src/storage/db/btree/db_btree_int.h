/* db_btree_int.h — private declarations of src/storage/db/btree, which reads the b-trees of a database
 * file without SQLite. The pages may have any content. It uses no other folder.
 *
 * Source: https://sqlite.org/fileformat2.html §1.5 to §2.6 */
#ifndef RQ_DB_BTREE_INT_H
#define RQ_DB_BTREE_INT_H

#include <rq/db.h>
#include <rq/util/assert.h>
#include <rq/wire/sqlite_file.h>

/* ---- pages and cells (db_btree.c) ------------------------------------------------------------ */

enum db_btree_type {
    DB_INDEX_INTERIOR = 2,
    DB_TABLE_INTERIOR = 5,
    DB_INDEX_LEAF = 10,
    DB_TABLE_LEAF = 13
};

struct db_btree_page {
    const uint8_t *bytes; /* borrowed */
    size_t usable;        /* so many of them are not reserved */
    uint8_t type;
    size_t head, pointers; /* offsets: of its header, and of the pointers to its cells */
    size_t cell_count;
};

struct db_btree_cell {
    /* Offsets of the cell, of its part after the child, and of its payload. The cell is malformed if
     * `to` is beyond the usable bytes. */
    size_t from, content, payload, to;
    uint32_t child, overflow; /* pages; 0: none */
    uint64_t payload_bytes, overflow_bytes;
    int64_t rowid; /* in a table */
};

static inline bool db_btree_is_interior(const struct db_btree_page *p)
{
    return p->type == DB_INDEX_INTERIOR || p->type == DB_TABLE_INTERIOR;
}

/* bytes: page `number`. Returns false if SQLite would read no cell of it. */
bool db_btree_page_get(struct db_btree_page *p, const uint8_t *bytes, uint32_t number,
                       size_t usable) MUST_USE;
struct db_btree_cell db_btree_cell_get(const struct db_btree_page *p, size_t i);
/* Returns a child of an interior page; i == cell_count: the rightmost. 0: its cell is malformed. */
uint32_t db_btree_child(const struct db_btree_page *p, size_t i);

/* One state of a database file. */
struct db_pages {
    int (*read)(void *ctx, uint32_t number, uint8_t *page); /* returns 0 or an ERR_* */
    void *ctx;
    uint32_t count;
    size_t usable; /* bytes of a page, at least WIRE_PAGE_BYTES - 255 */
    uint64_t sum;  /* as in struct wire_version */
};

static inline bool db_pages_have(const struct db_pages *file, uint32_t number)
{
    return number >= 1 && number <= file->count && number != FILE_LOCK_PAGE;
}

/* Reads one of SQLite's varints at *at, which advances, but not beyond the bytes. */
uint64_t db_varint_take(struct slice bytes, size_t *at);

/* A row of a table, or an entry of an index. */
struct db_record {
    const struct db_pages *file;
    const struct db_btree_page *page;
    struct db_btree_cell cell; /* it is not malformed */
};
/* Decodes the fields with these numbers. It reads only the overflow pages that they need.
 *   scratch  has the bytes of the values afterwards
 *   returns  0; ERR_INVALID: the record is malformed, or lacks a field; an error of the file or of
 *            scratch */
int db_record_fields(const struct db_record *r, const uint32_t *numbers, uint32_t count,
                     struct buf *scratch, struct db_value *out) MUST_USE;

/* ---- what a commit has changed (db_trees.c) -------------------------------------------------- */

enum db_side { DB_BEFORE, DB_AFTER, DB_SIDES };

/* A table or an index, before and after a commit. */
struct db_tree {
    uint32_t roots[DB_SIDES]; /* 0: it does not exist then */
    /* Results. A dropped tree has none. */
    struct db_tree_part { /* the pages of one side that the other side does not share */
        size_t first;     /* in a list of db_trees.c */
        uint32_t page_count;
        uint64_t record_count; /* in these pages */
    } parts[DB_SIDES];
    bool shares_pages;
};

static inline bool db_tree_is_changed(const struct db_tree *t)
{
    return t->parts[DB_BEFORE].page_count > 0 || t->parts[DB_AFTER].page_count > 0;
}

struct db_comparison {
    struct db_pages files[DB_SIDES];
    struct slice written;  /* u32 numbers: at least all pages whose content differs */
    struct db_tree *trees; /* all of both sides */
    size_t tree_count;
    size_t malformed; /* result, with ERR_INVALID: the position of that tree */
};

/* Knows the parent of each page in one state of a file. It takes 8 bytes for each page. */
struct db_trees;
struct db_trees *db_trees_create(void);    /* NULL: out of memory */
void db_trees_destroy(struct db_trees *t); /* t may be NULL */

/* Sets the results of all trees. Unless t knows the state before the commit, it first reads the interior
 * pages of that state, and if a written overflow page requires it, all pages.
 *   returns  0; ERR_INVALID: a tree is malformed after the commit; ERR_NOMEM; an error of a file */
int db_trees_compare(struct db_trees *t, struct db_comparison *c) MUST_USE;
/* After db_trees_compare: calls visit() once for each record of one side that the other side does not
 * have, and also for records that have only moved. Stops at its first result other than 0, and returns
 * that, or an error of a file. */
int db_trees_visit(struct db_trees *t, const struct db_comparison *c, const struct db_tree *tree,
                   enum db_side side, int (*visit)(void *ctx, const struct db_record *r),
                   void *ctx) MUST_USE;
/* Follows a commit that has not changed any root. c: has no trees. Returns false if t has not known the
 * former state, after any error, and once following has cost more than reading the file again. Then the
 * caller destroys t. */
bool db_trees_follow(struct db_trees *t, struct db_comparison *c) MUST_USE;

#endif
