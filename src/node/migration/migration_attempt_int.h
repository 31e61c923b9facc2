/* migration_attempt_int.h — one attempt of this leader to carry out a migration (migration_attempt.c), for
 * migration.c. LOOP. */
#ifndef RQ_NODE_MIGRATION_ATTEMPT_INT_H
#define RQ_NODE_MIGRATION_ATTEMPT_INT_H

#include "node_int.h"
#include <rq/node/migration.h>

enum { MIGRATION_POLL_MS = 10 }; /* for changes of a database that nothing reports */

enum { MIGRATION_PATH_BYTES = DB_PATH_MAX + 32 };
void migration_path(const struct node *n, char out[MIGRATION_PATH_BYTES]);

/* Returns the database once it is open and accepts requests; until then NULL. */
struct database *migration_database_open(struct node *n, struct catalog_record *record);

struct migration_result {
    /* 0: it has proposed the switch, or has rehearsed. ERR_SQL: another attempt would fail too. */
    int rc;
    struct err_text why;
    struct wire_migration_rows rows;
};

struct migration_attempt;
/* Starts the procedure of an attempt, for the procedure `owner`, which must then call
 * migration_attempt_await. run: copied. NULL: out of memory. */
struct migration_attempt *migration_attempt_begin(struct node *n, const struct wire_migration *run,
                                                  struct env_proc *owner);
/* Waits until the attempt has ended and has released everything, and frees it. */
struct migration_result migration_attempt_await(struct migration_attempt *a);
/* Ends the attempt if something waits to replace or close one of its databases. Call it at intervals of
 * MIGRATION_POLL_MS. */
void migration_attempt_watch(struct migration_attempt *a);
/* Makes it end soon, unless it has proposed the switch. why: static. */
void migration_attempt_cancel(struct migration_attempt *a, const char *why);
bool migration_attempt_uses(const struct migration_attempt *a, const struct database *d);
void migration_attempt_show(const struct migration_attempt *a, struct node_migration *out);

#endif
