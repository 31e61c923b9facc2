/* migrations.h — the part of the catalog that has the last online migration of each database
 * (internals/sql.md, "Online migrations"). Memory and threads: as in rq/catalog.h. */
#ifndef RQ_CATALOG_MIGRATIONS_H
#define RQ_CATALOG_MIGRATIONS_H

#include <rq/wire/migration.h>

/* At this limit, a new record replaces the oldest one that has ended. */
enum { CATALOG_MIGRATIONS_MAX = 64 };

struct catalog_migration {
    struct wire_migration stored;
    uint8_t *texts; /* owns the bytes of its slices */
};

/* Zeros: there are none. Each change invalidates the pointers to records. */
struct catalog_migrations {
    uint32_t count;
    struct catalog_migration *at; /* by ascending id */
};

void catalog_migrations_fini(struct catalog_migrations *all);
/* Returns NULL if that database has no record. */
const struct wire_migration *catalog_migrations_find(const struct catalog_migrations *all,
                                                     uint64_t database_id);
/* Returns true if that database is the base or the fork of a migration. */
bool catalog_migrations_has_fork(const struct catalog_migrations *all, uint64_t id);
/* Returns 0 if the migration of that database can get the state of `change`, and has its id unless that is 0.
 * Otherwise why has a text for the client: ERR_EXISTS, ERR_NOT_FOUND, ERR_INVALID, ERR_TOO_BIG. */
int catalog_migrations_check(const struct catalog_migrations *all, uint64_t database_id,
                             const struct wire_migration *change, struct err_text *why);
/* Applies a change that has passed the check. index, wall_ns: of its entry. */
void catalog_migrations_apply(struct catalog_migrations *all, uint64_t database_id,
                              const struct wire_migration *change, uint64_t index, int64_t wall_ns);
void catalog_migrations_remove(struct catalog_migrations *all,
                               uint64_t database_id); /* if it has one */

/* Appends at least one record. Errors are stored in out->failed. */
void catalog_migrations_put(struct buf *out, const struct catalog_migrations *all);
/* Removes those bytes from the start of *rest (untrusted). all: empty; it needs catalog_migrations_fini
 * in any case. Returns 0 or ERR_PROTOCOL. */
int catalog_migrations_take(struct slice *rest, struct catalog_migrations *all) MUST_USE;

#endif
