/* offline_int.h — private state of the reader of data directories.
 *
 *   offline.c, offline_replay.c ─► offline_log.c ─► offline_common.c */
#ifndef RQ_OFFLINE_INT_H
#define RQ_OFFLINE_INT_H

#include <rq/db.h>
#include <rq/node/snapshot_state.h>
#include <rq/offline.h>
#include <rq/snapshot_store/read_only.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>

#include <inttypes.h>
#include <stdio.h>

enum { OFFLINE_PATH_BYTES = DB_PATH_MAX + 64 };

struct found_database {
    struct offline_database shown;
    uint64_t covered_index; /* its snapshot lacks none of its entries up to here */
    uint64_t first_entry;   /* index of its first entry in the log; 0: none */
    bool snapshot_is_lost;  /* it had one, but no record of it is usable */
};

/* Values of offline.links that are neither ids nor indexes. */
#define LINK_LOST UINT64_MAX
#define LINK_CATALOG (UINT64_MAX - 1)
#define LINK_NO_EFFECT (UINT64_MAX - 2)

struct offline {
    struct offline_config config;
    struct offline_node node;
    const char *default_snapshot_name; /* of the folder with the snapshot of `default` */
    struct log_store *log;             /* NULL: there is none */
    /* One for each entry. At first the id of its database; after offline_log_link, the index of the
     * next entry of that database, or 0. */
    uint64_t *links;
    uint64_t end_index; /* the last entry to apply */
    /* The last entry that exists, or has existed, but cannot be read from the log: it is compacted,
     * damaged, or was never received. UINT64_MAX: the end of the log is lost. */
    uint64_t absent_index;
    struct found_database *databases; /* node.database_count, ascending by id */
};

static inline uint64_t *offline_link(const struct offline *o, uint64_t index)
{
    ASSERT(index >= o->node.first_index);
    ASSERT(index <= o->node.last_index);
    return &o->links[index - o->node.first_index];
}

static inline bool offline_is_damage(int rc)
{
    return rc == ERR_CORRUPT || rc == ERR_IO;
}

/* ---- offline_common.c ------------------------------------------------------------------------ */

/* d: the database that the finding is about, or NULL. */
void offline_report(const struct offline *o, enum offline_finding kind,
                    const struct found_database *d, const char *fmt, ...) PRINTF_LIKE(4, 5);
/* Returns 0 or ERR_CANCELED. */
int offline_progress(const struct offline *o, const char *step, uint64_t done,
                     uint64_t total) MUST_USE;
struct found_database *offline_find(const struct offline *o, uint64_t id); /* NULL: none */
/* Writes the path of a name in the directory of a database, and returns out. */
const char *offline_path(const struct offline *o, uint64_t id, const char *name,
                         char out[OFFLINE_PATH_BYTES]);
/* Returns the name of the folder with its snapshot. */
const char *offline_snapshot_name(const struct offline *o, uint64_t id);
/* As snapshot_reader_open. *state borrows from *out; it is zeroed if there is no snapshot. */
int offline_snapshot_open(const struct offline *o, uint64_t id, struct snapshot_reader **out,
                          struct snapshot_state *state, struct err_text *why) MUST_USE;

/* ---- offline_log.c: in the order of their calls ---------------------------------------------- */

int offline_log_open(struct offline *o, struct err_text *why) MUST_USE;
/* Another file proves that the entry at index is committed, and has this term; 0: unknown. */
void offline_log_compare(struct offline *o, uint64_t index, uint64_t term);
/* Reads all entries. conf_index: that of node.conf. Returns 0, ERR_CANCELED or ERR_NOMEM. */
int offline_log_scan(struct offline *o, uint64_t conf_index, struct err_text *why) MUST_USE;
void offline_log_link(struct offline *o);
/* Returns the first index after this one whose entry cannot be read from the log. */
uint64_t offline_log_next_absent(const struct offline *o, uint64_t index);

#endif
