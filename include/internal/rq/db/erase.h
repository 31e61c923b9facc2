/* erase.h — removes deleted content from the file of a fork
 * (internals/backups.md, "What was stored is restored"). */
#ifndef RQ_DB_ERASE_H
#define RQ_DB_ERASE_H

#include <rq/db.h>

struct db_erase {                   /* all borrowed */
    const char *path;               /* has passed db_import_check, and has pages of DB_PAGE_BYTES */
    struct db_import_limits limits; /* canceled is not NULL */
};
/* Changes the file in place, and does not sync it. Rows, rowids and the order of indexes stay.
 *   bytes    has its size, and receives its new size
 *   returns  0; otherwise the file must not be used: ERR_INVALID (why has the next step),
 *            ERR_CANCELED, ERR_NOMEM, the errors of files
 *   lane     READ */
int db_erase_deleted(struct env *e, const struct db_erase *config, uint64_t *bytes,
                     struct err_text *why) MUST_USE;

#endif
