/* db_fts5_flags.h — finds out if SQLite before 3.44 can write an FTS5 index without damaging it.
 *
 * An index is a list of segments. For one term and row, the entry in the newest segment hides the others.
 * An entry has the *delete flag* if it has replaced or deleted an older one. When SQLite before 3.44 merges
 * two entries, it keeps the flag of the older, and drops a deletion that then has none. SQLite 3.44 to 3.54
 * keeps the flag of the newer, so after its merge an entry can hide another without having the flag. If an old
 * version deletes that entry and merges the two, both vanish, and the hidden one is found again.
 *
 * The pinned SQLite is built to keep both flags (tools/cmake/sqlite.cmake). An index that another SQLite has
 * written is checked after a load (db_import.c, db_recompute.c), and when an old program follows a new one
 * (db_page_commit.c). */
#ifndef RQ_DB_FTS5_FLAGS_H
#define RQ_DB_FTS5_FLAGS_H

#include "db_schema_int.h"

enum { DB_FTS5_IGNORES_FLAGS_VERSION = 3044000 };

/* Calls visit() for each FTS5 table in whose index an entry lacks its flag, until it returns another result
 * than 0. FTS5's command `optimize` repairs that. It reads all indexes, and ignores what follows a malformed
 * record. Returns the result of visit(), or as db_machine_code. */
int db_fts5_each_unflagged(sqlite3 *conn, int (*visit)(void *ctx, const char *table),
                           void *ctx) MUST_USE;

#endif
