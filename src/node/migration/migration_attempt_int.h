/* migration_attempt_int.h — one attempt of this leader to carry out a migration (migration_attempt.c), for
 * migration.c. LOOP. */
#ifndef RQ_NODE_MIGRATION_ATTEMPT_INT_H
#define RQ_NODE_MIGRATION_ATTEMPT_INT_H

#include "node_int.h"
#include <rq/node/migration.h>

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
/* run: copied. wake: scheduled when migration_attempt_step has something to do. NULL: out of memory. */
struct migration_attempt *migration_attempt_begin(struct node *n, const struct wire_migration *run,
                                                  struct env_turn *wake);
/* Continues the attempt; call it also at short intervals. Returns true if the attempt has ended: then it is
 * freed, has released everything, and *result is set. */
bool migration_attempt_step(struct migration_attempt *a, struct migration_result *result);
/* Makes it end soon, unless it has proposed the switch. why: static. */
void migration_attempt_cancel(struct migration_attempt *a, const char *why);
bool migration_attempt_uses(const struct migration_attempt *a, const struct database *d);
void migration_attempt_show(const struct migration_attempt *a, struct node_migration *out);

#endif
