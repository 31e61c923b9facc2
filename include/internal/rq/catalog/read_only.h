/* read_only.h — reads the stored catalog of a stopped node
 * (internals/storage.md, "Reading a stopped node"). run() of any lane. */
#ifndef RQ_CATALOG_READ_ONLY_H
#define RQ_CATALOG_READ_ONLY_H

#include <rq/catalog.h>

/* Like catalog_files_load, but it needs no write permission and syncs nothing. So no
 * catalog_files_store may follow. *has_bad_copy: a copy exists and is invalid. */
int catalog_files_read(struct catalog_files *f, struct catalog *c, struct catalog_position *saved,
                       bool *has_bad_copy, struct err_text *why) MUST_USE;

#endif
