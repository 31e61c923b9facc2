/* offline.h — reads the data directory of a stopped node, for `rqlited data`
 * (internals/storage.md, "Reading a stopped node").
 *
 *   offline_open: catalog, log, and the records of the snapshots ─► offline_replay, for each database
 *
 * All files of the directory are opened only for reading. The caller makes sure that no node uses them.
 * Damage is no error of a function: it is reported as a finding, and the rest is read.
 *
 * Thread: all calls in one run() of any lane, after db_library_init. */
#ifndef RQ_OFFLINE_H
#define RQ_OFFLINE_H

#include <rq/catalog.h>
#include <rq/log_store.h>

enum offline_finding {
    OFFLINE_NOTE,    /* normal after a crash, and nothing is lost */
    OFFLINE_PROBLEM, /* something is damaged or missing */
};

struct offline_config { /* all pointers are borrowed until offline_close */
    struct env *env;
    const char *dir;
    bool only_committed; /* the entries after offline_node.committed_index are not applied */
    const atomic_bool *cancel;
    /* Texts are borrowed. total: in the unit of done. */
    void (*found)(void *ctx, enum offline_finding kind, const char *text);
    void (*progress)(void *ctx, const char *step, uint64_t done, uint64_t total);
    void *ctx;
};

enum offline_state {
    OFFLINE_UNCHECKED,
    OFFLINE_COMPLETE, /* it has the checksum of the log, and all its entries */
    OFFLINE_OUTDATED, /* it has the checksum of the log, but later entries may be missing */
    OFFLINE_DAMAGED,  /* pages are wrong, or cannot be verified */
    OFFLINE_MISSING,  /* nothing is left of it */
    OFFLINE_UNFILLED, /* it never got its content: a fork, a load or a restore did not finish */
};

struct offline_database {
    /* If the catalog has lost it, the name is "id.NUMBER", which no other database can have. */
    struct wire_database record;
    uint64_t snapshot_index; /* 0: it has no usable snapshot */
    uint64_t entry_count;    /* of its entries in the log after the snapshot */
    /* offline_replay sets the rest. Until then, index and bytes are those of the snapshot. */
    enum offline_state state;
    uint64_t index; /* it is the database as of this entry; 0: unknown */
    uint64_t bytes;
    struct wire_settings settings;
};

static inline bool offline_has_content(const struct offline_database *d)
{
    return d->state == OFFLINE_COMPLETE || d->state == OFFLINE_OUTDATED ||
           d->state == OFFLINE_DAMAGED;
}

struct offline_node {
    struct log_store_identity identity; /* zeros: lost */
    uint64_t term;
    struct wire_conf conf;            /* the newest one */
    uint64_t first_index, last_index; /* of the log; if it is empty, last_index is lower */
    uint64_t last_term;               /* of the entry last_index; 0: unknown */
    uint64_t committed_index; /* the later entries of the log are not known to be committed */
    uint32_t database_count;
};

struct offline;

/* config: copied. Returns 0 and *out, which offline_close frees. Errors, with `why`: ERR_NOT_FOUND: it
 * is no data directory; ERR_VERSION; ERR_CANCELED; ERR_NOMEM; why the system refused a file. */
int offline_open(const struct offline_config *config, struct offline **out,
                 struct err_text *why) MUST_USE;
void offline_close(struct offline *o); /* o may be NULL */

/* The results are borrowed until offline_close. at: below database_count; ids ascend. */
const struct offline_node *offline_node(const struct offline *o);
const struct offline_database *offline_database(const struct offline *o, uint32_t at);
const struct offline_database *offline_database_of_id(const struct offline *o,
                                                      uint64_t id); /* NULL: none */
/* Calls visit() for one entry. Returns its result; ERR_CORRUPT or ERR_IO: the entry is lost. */
int offline_entry(struct offline *o, uint64_t index, log_store_visit_fn *visit, void *ctx) MUST_USE;

/* Builds a database from its snapshot and the log, verifies it, and sets its state.
 *   temp_dir  gets a copy of the database, and during a load two more
 *   path      NULL, or a new file that gets it durably in the form of a backup, if it has content
 *   returns   0, also for damage; with `why` ERR_CANCELED, ERR_VERSION, ERR_NOMEM, or the error of a
 *             file that it writes */
int offline_replay(struct offline *o, uint32_t at, const char *temp_dir, const char *path,
                   struct err_text *why) MUST_USE;

#endif
