/* catalog.h — the databases of a cluster, as of one log index, and the files that store this list
 * (docs/internals/databases.md).
 *
 * `default` has a record like the others. The stored catalog, with its position in the log, is Raft's
 * snapshot.
 *
 * The catalog is replicated state: the same entries give the same catalog on every node. Committed
 * changes cannot be refused for lack of memory, so this module allocates with mem_must_alloc. One
 * thread at a time may use a catalog. */
#ifndef RQ_CATALOG_H
#define RQ_CATALOG_H

#include <rq/catalog/leases.h>
#include <rq/catalog/lineage.h>
#include <rq/catalog/migrations.h>
#include <rq/env.h>
#include <rq/wire/catalog.h>

struct catalog_pending {
    uint32_t count, bytes; /* of requests on one node */
};

/* Returns true if a database that has `own` of something may take `more`, while all databases have
 * `all` of at most `max`. After its first one it must leave a third of its amount free. So one alone
 * gets three quarters, and several busy ones still leave some for the next. */
static inline bool catalog_share_allows(uint64_t own, uint64_t all, uint64_t more, uint64_t max)
{
    return all + more <= max && (own == 0 || own + more <= 3 * (max - all - more));
}

/* Its address stays valid until the database is dropped. */
struct catalog_record {
    struct wire_database database; /* the owner of the catalog updates last_index and local */
    void *ctx;                     /* for the owner; NULL in a new record */
    bool clean; /* for the owner: this process has closed its files, and left nothing to recover */
    uint64_t fetch_index;           /* for the owner: the snapshot that its catch-up needs */
    struct catalog_pending pending; /* for the owner; zeros in a new record */
    /* For the owner; NULL in a new record. */
    struct statement_table *statements;
};

/* A database that was dropped, or has moved to the trash. */
struct catalog_removal {
    uint64_t id;
    uint64_t named_index; /* the last one at which it had the name; 0: this is no removal */
    char name[WIRE_DATABASE_MAX + 1];
};

/* Zeros are a catalog without any database. */
struct catalog {
    uint64_t index; /* it contains the entries up to here; the owner advances it */
    uint64_t
        first_index; /* of the first creation of a database, lease or migration; 0: there was none */
    uint64_t dropped_index; /* of the last drop by catalog_apply; it is not encoded */
    struct catalog_drops {  /* private: the latest drops by catalog_apply; they are not encoded */
        struct catalog_removal *ring;
        uint64_t total;
    } drops;
    uint32_t count, cap;
    struct catalog_record **by_id, **by_name; /* both ascending */
    /* Called before the record of a dropped database is freed. It must not use the catalog. May be
     * NULL. */
    void (*dropped)(struct catalog *c, struct catalog_record *r);
    struct catalog_lineage lineage; /* the owner notes the entries */
    struct catalog_leases leases;
    struct catalog_migrations migrations;
};

/* Add the record with which every cluster begins, and return it. c must not have it yet. */
struct catalog_record *catalog_add_default(struct catalog *c);
/* Remove and free a record of c, without dropped(). */
void catalog_remove(struct catalog *c, struct catalog_record *r);
void catalog_fini(struct catalog *c); /* frees all records, without dropped() */

/* Both return NULL if there is no such database. */
struct catalog_record *catalog_find(const struct catalog *c, struct slice name);
struct catalog_record *catalog_find_id(const struct catalog *c, uint64_t id);
/* Return the first position in by_name, or by_id, whose key is not lower; count if there is none. */
uint32_t catalog_seek(const struct catalog *c, struct slice name);
uint32_t catalog_seek_id(const struct catalog *c, uint64_t id);
/* Returns the next database in the trash, or NULL at the end. *position: 0 at first. */
const struct wire_database *catalog_trash_next(const struct catalog *c, uint32_t *position);
/* Returns the last known entry that has changed the catalog, or a database with at least this id; 0:
 * none has. It visits all these records. */
uint64_t catalog_last_change(const struct catalog *c, uint64_t least_id);

/* d: the last record of a database, which it still has at `index`. Returns zeros if it has no content, because
 * a failed attempt to create or restore a database must not hide an earlier one. */
struct catalog_removal catalog_removal_of(const struct wire_database *d, uint64_t index);
/* Returns the dropped database that had this name last; zeros: none is known. c knows only the latest drops that
 * it has applied itself, so this differs between nodes. */
struct catalog_removal catalog_last_drop(const struct catalog *c, struct slice name);

/* Apply a committed entry of kind WIRE_CMD_CATALOG. index: above c->index, which becomes equal to it.
 *   returns  0; otherwise nothing else has changed, and why has a text for the client: ERR_EXISTS,
 *            ERR_NO_DATABASE, ERR_INVALID (it concerns `default`), ERR_TOO_BIG (LIMIT_DATABASES),
 *            ERR_NOT_READY (a database with the new name is still being created), or as
 *            catalog_migrations_check */
int catalog_apply(struct catalog *c, const struct wire_cmd *cmd, uint64_t index,
                  struct err_text *why);
/* Returns what catalog_apply would return for this change. */
int catalog_change_check(const struct catalog *c, const struct wire_catalog_change *change,
                         struct err_text *why);

enum { CATALOG_BYTES_MAX = 64 * 1024 * 1024 }; /* of an encoded catalog */
/* Append the catalog to out, for a reader whose own catalog has at least the index `since`. Records
 * that have not changed since then get only their id; 0: all are complete. Returns out->failed. */
int catalog_encode(const struct catalog *c, uint64_t since, struct buf *out) MUST_USE;
/* Make c equal to an encoded catalog (untrusted), unless that is not newer. own: this node has encoded
 * it, so its fields `local` apply. `default` is never dropped, even if the encoded catalog lacks
 * it. Returns 0; ERR_PROTOCOL: nothing has changed. */
int catalog_merge(struct catalog *c, struct slice encoded, bool own) MUST_USE;

/* What Raft needs to know about a snapshot (thesis §5.1): its last entry, and the members there. */
struct catalog_position {
    uint64_t index, term;
    uint64_t conf_index; /* of the entry with conf */
    struct wire_conf conf;
};

/* Append p to out. Returns out->failed. */
int catalog_position_put(struct buf *out, const struct catalog_position *p) MUST_USE;
/* Remove a position from the start of *rest (untrusted). Returns 0 or ERR_PROTOCOL. */
int catalog_position_take(struct slice *rest, struct catalog_position *p) MUST_USE;

/* ---- files: in run(), one call at a time ------------------------------------------------------ */

/* The last entry of the snapshot for which a catalog was fetched from another node; zeros: none. */
struct catalog_origin {
    uint64_t index, term;
};

struct catalog_files {
    struct env *env;
    const char *data_dir;         /* borrowed */
    uint64_t number;              /* of the last version; 0: none was stored */
    unsigned weak_copy;           /* the other copy has that version durably */
    struct catalog_origin origin; /* is loaded and stored with the catalog */
};

/* Write the directory of a database to out; for `default` that is data_dir. Any thread. */
void catalog_database_dir(const char *data_dir, uint64_t id, char *out, size_t cap);
/* Read the stored catalog into c, whose index is 0. f: with env and data_dir. Delete no log entry because of
 * it before it was stored again: its last sync may have failed.
 *   returns  0 and *saved, which has zeros if no catalog was stored, and only an index if release 1.1
 *            has stored it; ERR_VERSION: it is from a newer release; ERR_CORRUPT: both copies are
 *            damaged; the errors of files. why names them. */
int catalog_files_load(struct catalog_files *f, struct catalog *c, struct catalog_position *saved,
                       struct err_text *why) MUST_USE;
/* Store the result of catalog_encode durably. saved: the stored snapshots of its databases contain all
 * their entries up to here. Returns 0, ERR_NOMEM or the error of a file: then, as after a crash, a load
 * finds the previous version or this one. */
int catalog_files_store(struct catalog_files *f, struct slice encoded,
                        const struct catalog_position *saved) MUST_USE;
/* Remove the directories of the databases that were dropped up to the index of a stored catalog.
 * ids: ascending, those that it contains. Returns 0, or the first error. */
int catalog_files_prune(const struct catalog_files *f, const uint64_t *ids, uint32_t count,
                        uint64_t index) MUST_USE;

#endif
