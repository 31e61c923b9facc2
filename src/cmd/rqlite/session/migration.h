/* migration.h — applies a file of SQL to a database completely or not at all, and at most once.
 *
 * Its transaction first inserts the name of the file into the table rqlite_migrations, where that is
 * the primary key. So the request may be repeated, at any time and by any number of shells. */
#ifndef RQ_SHELL_MIGRATION_H
#define RQ_SHELL_MIGRATION_H

#include "online.h"

/* Prisma and Drizzle give each migration a folder with this file. */
#define MIGRATION_FILE "migration.sql"

struct migration {
    char name[280]; /* of its row: that of the file, for MIGRATION_FILE with its folder */
    bool is_online;
    char path[ONLINE_QUERY_BYTES + 80]; /* of the request that applies it */
    struct buf body;                    /* … and its body */
    bool is_text;      /* SQL for /db/load, the only way to set foreign_keys for one request */
    struct buf lookup; /* the body of the query for its row */
    char sha256[65];   /* of the file */
};

/* is_of_folder: the user has named a folder of migrations, not this file. online: NULL for an ordinary
 * write. Returns false after printing a message. Call migration_fini in both cases. */
bool migration_read(struct session *s, const char *file, bool is_of_folder,
                    const struct online_options *online, struct migration *m);
void migration_fini(struct migration *m);
/* Applies the migration to the chosen database of c, and retries during a change of leader. Several
 * threads may call this at once, each with its own client.
 *   returns  0; ERR_EXISTS: the database had it already; ERR_CANCELED; otherwise with a text:
 *            ERR_UNREACHABLE: no node responds; ERR_SQL: any other failure */
int migration_apply(const struct migration *m, struct client *c, struct err_text *why) MUST_USE;

#endif
