/* erase.h — removes deleted content from the file of a fork (docs/decisions/0065). */
#ifndef RQ_DB_ERASE_H
#define RQ_DB_ERASE_H

#include <rq/db.h>

struct db_erase {          /* all borrowed */
    const char *path;      /* has passed db_import_check, and has pages of DB_PAGE_BYTES */
    uint64_t memory_bytes; /* for SQLite; 0: no limit */
    uint64_t timeout_ns;   /* for SQLite; 0: no limit */
    const atomic_bool *canceled;
};
/* Changes the file in place, and does not sync it. Rows, rowids and the order of indexes stay.
 *   bytes    receives its new size
 *   returns  0; otherwise the file must not be used: ERR_INVALID (why has the next step),
 *            ERR_CANCELED, ERR_NOMEM, the errors of files
 *   lane     READ */
int db_erase_deleted(struct env *e, const struct db_erase *config, uint64_t *bytes,
                     struct err_text *why) MUST_USE;

#endif
