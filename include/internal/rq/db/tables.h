/* db/tables.h — for tests and the simulator: the tables in memory that lead to a page or verify it
 * (internals/replication.md, "Each page is verified against its version"). */
#ifndef RQ_DB_TABLES_H
#define RQ_DB_TABLES_H

#include <rq/db.h>
#include <rq/util/prng.h>

enum db_table {
    DB_TABLE_INDEX_HEADER, /* of the WAL index, with the read marks */
    DB_TABLE_INDEX_NUMBERS,
    DB_TABLE_INDEX_SLOTS,
    DB_TABLE_PAGE_SUMS,
    DB_TABLE_FRAME_SUMS, /* frames, and older versions of pages */
    DB_TABLE_DIRTY,      /* the pages for the next snapshot */
    DB_TABLE_CHANGED_AT, /* the last two serve db_pages_sync and db_pages_read */
    DB_TABLE_FORMER_PAGES,
    DB_TABLE_COUNT
};
/* Returns a random byte that is in use, of either file and either view; NULL: none was found. It is
 * borrowed until the next call of this module. No job may be using the database. */
uint8_t *db_table_byte(struct db *d, enum db_table table, struct prng *r);
/* Returns the checksum of the published state of the main file. No job may be using the database. */
uint64_t db_table_published_sum(const struct db *d);

#endif
