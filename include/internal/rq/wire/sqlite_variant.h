/* sqlite_variant.h — recognizes the variants of SQLite's file format that a program could not read from
 * a cluster. Pure: any thread. */
#ifndef RQ_WIRE_SQLITE_VARIANT_H
#define RQ_WIRE_SQLITE_VARIANT_H

#include <rq/util/slice.h>

enum { WIRE_VARIANT_BYTES = 1024 };
/* Returns a constant text that says why the file cannot be replicated; NULL for an ordinary SQLite
 * file, and for a file of another kind. start: its first WIRE_VARIANT_BYTES or more, or all of it. */
const char *wire_variant_refusal(struct slice start, uint64_t file_bytes);

#endif
