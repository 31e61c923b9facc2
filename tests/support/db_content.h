/* db_content — examines the content of an open database. */
#ifndef DB_CONTENT_H
#define DB_CONTENT_H

#include <rq/db.h>

/* Computes a hash of the schema and all rows in order, independent of the page layout. */
int db_content_hash(struct db *d, uint64_t *out) MUST_USE;
/* Returns 0; ERR_CORRUPT with SQLite's text. */
int db_integrity_check(struct db *d, struct err_text *why) MUST_USE;

#endif
