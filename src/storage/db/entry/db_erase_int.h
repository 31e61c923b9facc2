/* db_erase_int.h — the second step of db_erase.c. */
#ifndef RQ_DB_ERASE_INT_H
#define RQ_DB_ERASE_INT_H

#include "db_int.h"
#include <rq/db/erase.h>

/* Overwrites with zeros what SQLite cannot read from the file. roots: the u32 root pages of all
 * b-trees; it is consumed. Returns as db_erase_deleted. */
int db_erase_pages(struct env *e, const struct db_erase *config, struct buf *roots, uint64_t *bytes,
                   struct err_text *why) MUST_USE;

#endif
