/* migration.h — the record of an online migration, in the catalog and in its changes
 * (internals/sql.md, "Online migrations"). Pure: any thread. */
#ifndef RQ_WIRE_MIGRATION_H
#define RQ_WIRE_MIGRATION_H

#include <rq/wire.h>
#include <rq/wire/delta.h>

/* A change of the catalog asks for one of these states. Clients ask for the first three, and only the
 * leader for the others.
 *
 *   (statements) ──────────► RUNNING ─┬─► SWITCHED
 *   (a fork) ─► OPEN ──────►    │     └─► FAILED, REHEARSED: with a fork, these continue like OPEN
 *                 └─────────────┴─► CANCELING ─► CANCELED, or SWITCHED if it was too late */
enum wire_migration_state {
    WIRE_MIGRATION_OPEN = 1,
    WIRE_MIGRATION_RUNNING,
    WIRE_MIGRATION_CANCELING,
    WIRE_MIGRATION_SWITCHED,
    WIRE_MIGRATION_CANCELED,
    WIRE_MIGRATION_FAILED,
    WIRE_MIGRATION_REHEARSED,
};

enum { WIRE_MIGRATION_STATEMENTS_MAX = 128 * 1024, WIRE_MIGRATION_NAMES_MAX = 4096 };

/* The rows that the application has changed while the migration ran. */
struct wire_migration_rows {
    uint64_t inserted, updated, deleted;
};

/* Its slices are borrowed. */
struct wire_migration {
    enum wire_migration_state state;
    uint64_t database_id;
    uint64_t id;        /* the index of the entry that has opened it, or has started its last run */
    int64_t changed_ns; /* wall clock of the last change of state */
    /* Two copies of the database from one moment. A tool migrates the fork, and the base stays as it is.
     * Zeros: the migration consists of `statements`, or has ended. */
    uint64_t base_id, fork_id;
    /* Of a run. */
    struct slice statements;       /* a payload of kind WIRE_CMD_EXECUTE */
    struct slice dropped, renamed; /* as in rq/db/migration.h */
    struct slice user; /* who has started it; unless empty, it needs CLUSTER_VERSION_1_4 */
    bool rehearses;    /* it ends before the switch */
    /* Of a run that has ended. */
    bool has_rows; /* false if the leader has changed after the switch */
    struct wire_migration_rows rows;
    struct slice error; /* at most WIRE_TEXT_MAX bytes */
};

/* Returns true if the leader has work to do for it. */
static inline bool wire_migration_is_active(const struct wire_migration *m)
{
    return m->state == WIRE_MIGRATION_RUNNING || m->state == WIRE_MIGRATION_CANCELING;
}

/* Returns true if it waits for a person. */
static inline bool wire_migration_is_open(const struct wire_migration *m)
{
    return m->fork_id != 0 && !wire_migration_is_active(m);
}

/* Returns the size that the file of a load has reached with this entry. A page of a migration counts once,
 * however often it was sent. */
static inline uint64_t wire_load_file_bytes(const struct wire_load *l)
{
    if (l->migration.id)
        return (uint64_t)l->migration.page_count * WIRE_PAGE_BYTES;
    return l->at + wire_load_chunk_bytes(l);
}

const char *wire_migration_state_name(enum wire_migration_state state); /* "open", …; static */

/* Appends a record. Errors are stored in out->failed; ERR_TOO_BIG: a text is too long. */
void wire_migration_put(struct buf *out, const struct wire_migration *m);
/* Removes the first record from *rest (untrusted). Returns 0 or ERR_PROTOCOL. */
int wire_migration_take(struct slice *rest, struct wire_migration *m) MUST_USE;

#endif
