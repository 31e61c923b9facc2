/* migration.h — applies a file of SQL to a database completely or not at all, and at most once.
 *
 * Its transaction first inserts the name of the file into the table rqlite_migrations, where that is
 * the primary key. So the request may be repeated, at any time and by any number of shells. */
#ifndef RQ_SHELL_MIGRATION_H
#define RQ_SHELL_MIGRATION_H

#include "line_map.h"
#include "online.h"

#include <rq/shell_text/migration_file.h>

/* Prisma and Drizzle give each migration a folder with this file. */
#define MIGRATION_FILE "migration.sql"
#define MIGRATION_CHANGED_TEXT "a different file with this name was applied before"

struct migration {
    char *file;     /* its path, for messages; owned */
    char name[280]; /* of its row: that of the file, for MIGRATION_FILE with its folder */
    struct migration_name kind; /* refers to `name` */
    char sha256[65];            /* of the file */
    /* Why it cannot be applied; "": it can. That matters only to a database that lacks it. */
    struct err_text refusal;
    bool sets_foreign_keys;

    /* private */
    bool is_online;
    char path[ONLINE_QUERY_BYTES + 80]; /* of the request that applies it */
    struct buf body;                    /* … and its body */
    bool is_text;          /* SQL for /db/load, which takes any size, and can set foreign_keys */
    struct line_map lines; /* of the body */
    struct buf lookup;     /* the body of the query for its row */
};

/* is_of_folder: the user has named a folder of migrations, not this file. online: NULL for an ordinary
 * write. Returns NULL after printing a message if the file cannot be read. */
struct migration *migration_read(struct session *s, const char *file, bool is_of_folder,
                                 const struct online_options *online);
void migration_destroy(struct migration *m);
/* Applies a migration without a refusal to the chosen database of c, and retries during a change of
 * leader. Several threads may call this at once, each with its own client.
 *   returns  0; ERR_EXISTS: the database had it already; ERR_CANCELED; otherwise with a text:
 *            ERR_UNREACHABLE: no node responds; ERR_SQL: any other failure */
int migration_apply(const struct migration *m, struct client *c, struct err_text *why) MUST_USE;
/* Returns the error of a whole request; it is empty if the response has results. */
struct slice migration_request_error(const struct client_reply *reply);

#endif
