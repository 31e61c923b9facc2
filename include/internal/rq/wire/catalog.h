/* catalog.h — the bytes of the catalog of databases (docs/internals/databases.md): its changes in the
 * log, and its records in files and messages. Pure: any thread. */
#ifndef RQ_WIRE_CATALOG_H
#define RQ_WIRE_CATALOG_H

#include <rq/wire/migration.h>

/* The database that always exists. */
#define WIRE_DEFAULT_DATABASE "default"
enum { WIRE_DEFAULT_ID = 0 };

/* Returns true for 1 to WIRE_DATABASE_MAX lower case letters, digits, '-' and '_'. */
bool wire_database_name_is_valid(struct slice name);
/* The path of a database is where mounts show it, relative to their directory. Nodes only store it. */
enum { WIRE_DATABASE_PATH_MAX = 255 };
/* Returns true for UTF-8 without control characters whose parts are not empty, "." or "..". */
bool wire_database_path_is_valid(struct slice path);

/* The settings of a database. Each is a number below 2^63; 0: it is not set. */
enum wire_database_setting {
    WIRE_DATABASE_INCOMPLETE,   /* enum wire_incomplete */
    WIRE_DATABASE_MAX_BYTES,    /* of its main file */
    WIRE_DATABASE_STATEMENT_MS, /* for the execution of one request */
    WIRE_DATABASE_TRANSACTIONS, /* open ones on one node */
    WIRE_DATABASE_REQUESTS,     /* pending ones on one node */
    WIRE_DATABASE_SETTINGS,
};

/* Why a database accepts no requests, except the load that gives it its first content. */
enum wire_incomplete {
    WIRE_BEING_CREATED = 1, /* it is dropped if that load fails */
    WIRE_NOT_RESTORED,      /* its backup was unusable; it stays until an operator acts */
    WIRE_DROPPED_MEANWHILE, /* only in a backup or a restore, during which it was dropped */
    /* It has its content, but only an operator can bring it back. */
    WIRE_IN_TRASH,
};
#define WIRE_TRASH_PREFIX "trash-" /* with its id, this is the name of such a database */
/* Returns true for a name of that form. No request can give it to another database. */
bool wire_database_name_is_of_trash(struct slice name);

enum wire_catalog_operation {
    WIRE_CATALOG_CREATE = 1,
    WIRE_CATALOG_ALTER,
    WIRE_CATALOG_DROP,
    WIRE_CATALOG_SOURCE, /* records what a restore has read; its name is `default` */
    WIRE_CATALOG_GRANT, /* gives the lease with this name to a holder (internals/programs.md, "Leases") */
    WIRE_CATALOG_REVOKE,  /* leaves it without a holder */
    WIRE_CATALOG_MIGRATE, /* changes the online migration of the database */
};

enum { WIRE_LEASE_HOST_MAX = 63 };
struct wire_grant {
    uint64_t token;                     /* random, so that no restored cluster repeats it; not 0 */
    uint64_t claim;                     /* of the holder's requests (rq/wire/lease.h) */
    uint64_t cluster_id;                /* the token is valid only while the cluster has this id */
    uint64_t owner;                     /* a hash of the user's name, for its share of the leases */
    char host[WIRE_LEASE_HOST_MAX + 1]; /* printable ASCII */
};

/* The backup that a cluster was restored from; zeros: none. */
struct wire_restore_source {
    uint64_t cluster_id; /* of the restored cluster */
    uint64_t backup_id;  /* the cluster in the names of the objects */
    uint64_t index;      /* the highest that those objects had then */
};

/* The body of a WIRE_CMD_CATALOG. Names are borrowed. */
struct wire_catalog_change {
    enum wire_catalog_operation operation;
    struct slice name;
    uint64_t id;           /* ALTER, DROP: refused unless the name has this id; 0: any */
    struct slice new_name; /* ALTER; empty: it keeps its name */
    struct slice path;     /* CREATE, ALTER; empty: it keeps its path */
    /* Bit i is set if settings[i] applies. A DROP with INCOMPLETE is refused for a complete database. */
    uint8_t given;
    uint64_t settings[WIRE_DATABASE_SETTINGS];
    int64_t trash_ns;                  /* ALTER to WIRE_IN_TRASH: the wall clock; else 0 */
    struct wire_restore_source source; /* SOURCE */
    struct wire_grant grant;           /* GRANT */
    /* MIGRATE. The catalog sets database_id and changed_ns. `id` counts only for an end, and the ids of the
     * forks only for OPEN. */
    struct wire_migration migration;
    /* DROP: the leader proposes it only if no later entry has changed the database or its record, and
     * otherwise replies ERR_ABORTED; 0: no condition. It has no effect when the entry is applied. */
    uint64_t if_index;
    /* Only for the history and for log lines. */
    struct slice user; /* of the request; empty: none */
    bool refused;      /* the leader knew at the proposal that the catalog would refuse it */
};
/* Build a complete payload on an empty buffer, not yet sealed. Returns 0; ERR_INVALID: a name or a
 * setting is invalid; b->failed. */
int wire_cmd_catalog(struct buf *b, const struct wire_catalog_change *c) MUST_USE;
/* Decode wire_cmd.body. Returns 0, always after a successful wire_cmd_open; or ERR_PROTOCOL. */
int wire_catalog_change_get(struct slice body, struct wire_catalog_change *c);
/* Set `refused` in a valid payload that is not sealed yet. */
void wire_cmd_catalog_set_refused(uint8_t *payload, bool refused);
enum { WIRE_CATALOG_TEXT_MAX = 2 * WIRE_DATABASE_MAX + 40 };
/* Describe a creation, a rename, a removal or a drop, as in "drop database acme". Returns false for any other
 * change. */
bool wire_catalog_change_text(const struct wire_catalog_change *c, char out[WIRE_CATALOG_TEXT_MAX]);
/* Returns c->user as it is shown to an operator. */
struct slice wire_catalog_change_user(const struct wire_catalog_change *c);
static inline bool wire_catalog_changes_lease(const struct wire_catalog_change *c)
{
    return c->operation == WIRE_CATALOG_GRANT || c->operation == WIRE_CATALOG_REVOKE;
}
static inline bool wire_catalog_alters_limits(const struct wire_catalog_change *c)
{
    return c->operation == WIRE_CATALOG_ALTER && (c->given & ~(1U << WIRE_DATABASE_INCOMPLETE));
}

/* Copies the limits of `source` that `given` has no bit for. Both have WIRE_DATABASE_SETTINGS. */
void wire_database_limits_inherit(uint64_t *settings, uint8_t given, const uint64_t *source);

struct wire_database {
    /* Equal on all nodes at one index. */
    uint64_t id; /* index of the entry that has created it, so it is never reused */
    char name[WIRE_DATABASE_MAX + 1];
    char path[WIRE_DATABASE_PATH_MAX + 1]; /* "": none */
    uint64_t settings[WIRE_DATABASE_SETTINGS];
    int64_t created_ns;     /* wall clock */
    uint64_t altered_index; /* of its last change in the catalog */
    uint64_t last_index;    /* of its last entry with pages or chunks; 0: it is empty */
    struct wire_trash {     /* zeros without WIRE_IN_TRASH */
        int64_t since_ns;   /* wall clock */
        char former_name[WIRE_DATABASE_MAX + 1];
    } trash;
    /* What one node has. */
    struct wire_database_local {
        uint64_t stored_index; /* its stored snapshot has at least this index; 0: there is none */
        uint64_t bytes;        /* of the main file */
        int64_t written_ns;    /* wall clock of the last change; 0: none */
        uint64_t delivered_index; /* the watermark of its captured changes (rq/cdc.h) */
        uint64_t changes_bytes;   /* of their files */
    } local;
    /* Only in the manifest of a backup: the index of its image; 0: it has none. It is below last_index
     * if the leader could not read the database. */
    uint64_t image_index;
};
static inline bool wire_database_is_in_trash(const struct wire_database *d)
{
    return d->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_IN_TRASH;
}
/* Returns the only kind of change that applies to a database in the trash. A DROP is final. An ALTER brings it
 * back, and needs a new_name. The result borrows from d. */
struct wire_catalog_change wire_trash_change(enum wire_catalog_operation operation,
                                             const struct wire_database *d);
/* Returns true for such a change. */
bool wire_catalog_changes_trash(const struct wire_catalog_change *c);

/* Append a record; unless `whole`, only its id. Errors are stored in out->failed. */
void wire_database_put(struct buf *out, const struct wire_database *d, bool whole);
/* Remove the first record from *rest. The name is empty if it has only an id. Returns 0 or
 * ERR_PROTOCOL. */
int wire_database_take(struct slice *rest, struct wire_database *d) MUST_USE;

struct wire_lease {
    char name[WIRE_DATABASE_MAX + 1];
    struct wire_grant grant;
    uint64_t index;     /* of the entry with the grant */
    int64_t granted_ns; /* wall clock */
};
/* Like the two functions for a database. */
void wire_lease_put(struct buf *out, const struct wire_lease *l);
int wire_lease_take(struct slice *rest, struct wire_lease *l) MUST_USE;

#endif
