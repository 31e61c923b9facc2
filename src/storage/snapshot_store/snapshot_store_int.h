/* snapshot_store_int.h — private state and functions of the stored snapshot. A file calls only
 * files below it:
 *
 *   snapshot_store.c          open, close, recovery
 *   snapshot_sink_install.c   makes a received snapshot the stored one
 *   snapshot_source.c
 *   snapshot_sink.c
 *   snapshot_replace.c  replacement of the main file
 *   snapshot_update.c   begin, page, seal, apply; recovery applies a journal again
 *   snapshot_load.c     pages of a load that bypass the journal
 *   snapshot_pages.c    reads and writes pages of all sets
 *   snapshot_files.c    files of a generation, records, journal buffer
 *   snapshot_phase.c    tables of the transitions
 *   snapshot_format.c */
#ifndef RQ_SNAPSHOT_STORE_INT_H
#define RQ_SNAPSHOT_STORE_INT_H

#include "snapshot_format.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <rq/util/probe.h>
#include <rq/util/two_copies.h>
#include <string.h>

enum {
    SNAPSHOT_BUF_BYTES = 256 * 1024, /* write buffer or read-ahead of the journal */
    SNAPSHOT_JOURNAL_KEPT = 8 * 1024 * 1024,
    SNAPSHOT_NAME_MAX = 40,
};

/* One page set of one generation. */
struct snapshot_pages {
    /* Live: pages of SNAPSHOT_MAIN is NULL while the database has the file open. */
    struct env_file *pages, *table;
    uint32_t *sums;    /* checksums of the current pages */
    uint32_t *written; /* for each page, as in snapshot_format.h; NULL with version 1 */
    /* SNAPSHOT_LOAD: the file has all pages of this load, also beyond the record's count. */
    uint64_t adopted_id;
};

enum snapshot_store_phase {
    SNAPSHOT_STORE_IDLE,
    SNAPSHOT_UPDATING,  /* the journal is being written */
    SNAPSHOT_SEALED,    /* it is complete, and its frames are being applied */
    SNAPSHOT_WRITTEN,   /* all frames are applied; the syncs and the records follow */
    SNAPSHOT_VERIFYING, /* by the recovery, for which `now` is the head of the journal meanwhile */
};

struct snapshot_sector {
    uint32_t sums[SNAPSHOT_SUMS_PER_SECTOR], written[SNAPSHOT_SUMS_PER_SECTOR];
    bool known[SNAPSHOT_SUMS_PER_SECTOR];
};

struct snapshot_update {
    enum snapshot_store_phase phase;
    struct snapshot_head head; /* head of the journal, with the new metadata */
    uint8_t *state;
    struct {
        /* The sectors of the table; NULL for an unchanged one. The array is NULL during recovery: the
         * journal contains them. */
        struct snapshot_sector **sectors;
        bool unsynced; /* pages were written since the last sync */
        bool changed;  /* a frame was applied */
    } set[SNAPSHOT_SET_COUNT];
    /* End of the journal's frames. During snapshot_update_apply: end of the applied frames. */
    uint64_t at;
    uint32_t chain;  /* chain value of the frame before `at` */
    uint64_t frames; /* number of frames written or applied */
    struct snapshot_load {
        uint64_t id; /* see snapshot_update_load */
        bool is_vacuum;
        bool adopts;   /* an offered file replaces the page file after the seal */
        bool appended; /* pages have bypassed the journal */
        uint8_t *run;  /* memory for adjacent pages that are not written yet */
        uint64_t run_at;
        size_t run_bytes;
    } load;
};

/* A buffered range of the journal. */
struct snapshot_window {
    uint8_t *data; /* SNAPSHOT_BUF_BYTES and the largest frame; allocated at first use */
    uint64_t offset;
    size_t len;
};

/* Where a sink has a page. */
enum snapshot_have { SNAPSHOT_MISSING, SNAPSHOT_IN_STORE, SNAPSHOT_INCOMING };

enum snapshot_sink_phase {
    SNAPSHOT_SINK_RECEIVING,
    SNAPSHOT_SINK_COMPLETE, /* all pages and the metadata were received and verified */
    SNAPSHOT_SINK_SETTLED,  /* snapshot_sink_finalize has made the new files durable */
};

struct snapshot_sink {
    enum snapshot_sink_phase phase;
    struct snapshot_store *store; /* NULL: a plain sink */
    struct {
        struct env_file *file; /* borrowed; may be NULL */
        uint8_t *run;          /* adjacent pages that are not written yet */
        uint64_t run_at;
        size_t run_bytes;
    } plain;
    uint64_t previous_index; /* of the previous transfer of a chain; 0: none */
    uint64_t generation;     /* 0: the files are still named incoming.* */
    struct snapshot_pages set[SNAPSHOT_SET_COUNT];
    struct {
        uint32_t page_bytes;
        uint32_t high, cap;           /* highest page number so far; capacity of sums and have */
        uint32_t in_store, inherited; /* at the start: pages of the stored and the incoming file */
        uint32_t filled;              /* pages that snapshot_sink_fill has passed */
        uint8_t *have;                /* enum snapshot_have */
        bool unsynced;                /* pages were received since the last sync */
    } got[SNAPSHOT_SET_COUNT];
    uint64_t salt; /* of the page hashes in summaries */
    uint64_t incoming_bytes;
    bool may_patch; /* the result may be installed as an update of the stored snapshot */
    struct snapshot_head head;
    uint8_t *state;
    uint8_t page[SNAPSHOT_PAGE_MAX];
};

/* Only the open finds damage, and only a received snapshot can replace a damaged one. */
enum snapshot_condition {
    SNAPSHOT_OPENING, /* the checksums are not loaded yet */
    SNAPSHOT_USABLE,
    SNAPSHOT_BAD_PAGES,  /* the checksums are still those of the record */
    SNAPSHOT_BAD_TABLES, /* the checksums are unknown */
};

enum snapshot_files_phase {
    SNAPSHOT_FILES_HELD,
    SNAPSHOT_FILES_RELEASED, /* see snapshot_files_release */
    SNAPSHOT_FILES_UNSETTLED, /* the same; the records are equal, but one of them may not be durable */
};

struct snapshot_store {
    struct env *env;
    char *dir, *main_path; /* main_path NULL: never live */
    bool keeps;            /* see struct snapshot_place */
    bool (*fetch)(void *ctx, enum snapshot_set set, uint32_t number, uint32_t crc, void *dst);
    void *fetch_ctx;
    bool live;
    struct snapshot_live database; /* .read NULL: the database does not have the live file open */
    uint64_t live_inode;           /* of the file that the database has opened; 0: none */
    struct snapshot_sink *sink;    /* NULL: nothing is being received */
    bool is_lazy;                  /* snapshot_place.lazy */
    enum snapshot_files_phase files;
    enum snapshot_condition condition;
    bool poisoned;
    struct env_file *record[2], *journal;
    struct snapshot_head now; /* number 0: no snapshot yet */
    uint8_t *state;           /* memory of now.metadata.state */
    struct snapshot_pages set[SNAPSHOT_SET_COUNT];
    struct snapshot_update update;
    struct snapshot_window window;
    struct list sends; /* struct snapshot_source: the running transfers to other nodes */
};

/* ---- snapshot_phase.c ------------------------------------------------------------------------ */

void snapshot_condition_set(struct snapshot_store *store, enum snapshot_condition to);
void snapshot_files_phase_set(struct snapshot_store *store, enum snapshot_files_phase to);
void snapshot_update_phase_set(struct snapshot_store *store, enum snapshot_store_phase to);
void snapshot_sink_phase_set(struct snapshot_sink *sink, enum snapshot_sink_phase to);

static inline bool snapshot_is_damaged(const struct snapshot_store *store)
{
    return store->condition == SNAPSHOT_BAD_PAGES || store->condition == SNAPSHOT_BAD_TABLES;
}

/* Returns true if the journal is complete, and the records do not have its number yet. */
static inline bool snapshot_is_sealed(const struct snapshot_store *store)
{
    return store->update.phase == SNAPSHOT_SEALED || store->update.phase == SNAPSHOT_WRITTEN;
}

/* ---- snapshot_files.c ---------------------------------------------------------------------------
 */

static inline int snapshot_store_poison(struct snapshot_store *store, int rc)
{
    store->poisoned = store->poisoned || rc == ERR_IO || rc == ERR_CORRUPT;
    return rc;
}
/* Asserts the invariants that hold between the calls of an open store, unless it is poisoned. */
void snapshot_store_check(const struct snapshot_store *store);
int snapshot_file_open(struct snapshot_store *store, const char *name, unsigned flags,
                       struct env_file **out) MUST_USE;
void snapshot_set_name(char out[SNAPSHOT_NAME_MAX], uint64_t generation, enum snapshot_set set,
                       bool table);
/* Open the files of one set of a generation; empty: create them, or truncate them to 0. */
int snapshot_set_open(struct snapshot_store *store, uint64_t generation, enum snapshot_set set,
                      bool empty, struct snapshot_pages *out) MUST_USE;
/* The same for the current generation. Live: opens main_path, or (empty) leaves the main file to
 * the database. */
int snapshot_present_open(struct snapshot_store *store, uint64_t generation, bool empty) MUST_USE;
void snapshot_generation_close(struct snapshot_pages set[SNAPSHOT_SET_COUNT]);
void snapshot_generation_remove(struct snapshot_store *store, uint64_t generation);
int snapshot_set_sync(struct snapshot_pages *set) MUST_USE;
/* Syncs the directory that contains path. */
int snapshot_parent_sync(struct env *e, const char *path) MUST_USE;
/* The caller frees it with mem_free. */
char *snapshot_path_of(const struct snapshot_store *store, const char *name);
int snapshot_sums_load(struct snapshot_store *store, enum snapshot_set set,
                       struct err_text *why) MUST_USE;
/* Writes the complete table of set i of h, without a sync. */
int snapshot_table_write(struct snapshot_pages *set, const struct snapshot_head *h,
                         unsigned i) MUST_USE;
uint32_t snapshot_sum_of_zeros(uint32_t page_bytes);

struct snapshot_records { /* the two copies on disk */
    bool empty[2], good[2];
    struct snapshot_head head[2];
    uint8_t *state[2]; /* of valid copies; free with mem_free */
};
/* Opens or creates both records and the journal. */
int snapshot_records_open(struct snapshot_store *store) MUST_USE;
/* A lazy store that is idle closes its records, journal and tables, and an empty file of a load. Each
 * change begins with snapshot_files_acquire, which returns 0 or an error of the file system. */
void snapshot_files_release(struct snapshot_store *store);
int snapshot_files_acquire(struct snapshot_store *store) MUST_USE;
char *snapshot_parent_of(const char *path); /* the caller frees it with mem_free */
int snapshot_records_inspect(struct snapshot_store *store, struct snapshot_records *found,
                             struct err_text *why) MUST_USE;
/* Write store->now to both copies, each with its sync: first A, then B. */
int snapshot_records_save(struct snapshot_store *store) MUST_USE;
/* Write store->now to one copy and sync it. */
int snapshot_record_write(struct snapshot_store *store, unsigned copy) MUST_USE;
int snapshot_record_clear(struct snapshot_store *store, unsigned copy) MUST_USE; /* zeros, synced */
/* Set store->now; state is transferred to store. */
void snapshot_store_now_set(struct snapshot_store *store, const struct snapshot_head *h,
                            uint8_t *state);

/* Append to the journal through a buffer; snapshot_window_flush writes it. */
int snapshot_window_put(struct snapshot_store *store, const void *src, size_t len) MUST_USE;
int snapshot_window_flush(struct snapshot_store *store) MUST_USE;
void snapshot_window_begin(struct snapshot_store *store, uint64_t offset);
/* Returns len bytes of the journal at offset, borrowed until the next call; *out NULL: the journal
 * is shorter. */
int snapshot_window_get(struct snapshot_store *store, uint64_t offset, size_t len,
                        const uint8_t **out) MUST_USE;
void snapshot_window_free(struct snapshot_store *store);
/* Syncs a complete journal. After a failure the page cache may count it as written, so it is written
 * again. The sync of the next start then covers it, before its pages overwrite the main file. */
int snapshot_journal_sync(struct snapshot_store *store) MUST_USE;

/* Returns true while the page files may contain pages of two versions. Live: from the seal on,
 * because the database may start to write. */
static inline bool snapshot_is_applying(const struct snapshot_store *store)
{
    return store->update.phase == SNAPSHOT_WRITTEN ||
           (store->update.phase == SNAPSHOT_SEALED && (store->live || store->update.frames > 0));
}

/* ---- snapshot_pages.c ---------------------------------------------------------------------------
 */

/* Read a page, also of a damaged snapshot or without a database. Returns false if that fails, or if
 * its checksum is known and wrong. */
bool snapshot_page_salvage(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                           uint8_t *dst);
int snapshot_pages_write(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                         const void *bytes, size_t len) MUST_USE;
int snapshot_pages_sync(struct snapshot_store *store, enum snapshot_set set) MUST_USE;
/* Set the file sizes of m, and sync the files. */
int snapshot_pages_finalize(struct snapshot_store *store,
                            const struct snapshot_metadata *m) MUST_USE;
/* Move the main file of this generation to the directory where it belongs. Returns 0 or ERR_IO. */
int snapshot_place_move(struct snapshot_store *store, uint64_t generation) MUST_USE;
/* Store the attributes of the live main file in store->now; zeros if it is not live or not
 * trusted. */
int snapshot_main_inspect(struct snapshot_store *store, bool trusted) MUST_USE;
/* Write both records of a new generation, and remove the old one. Until snapshot_place_finalize,
 * the records describe the live file that is to be replaced, so that a start recognizes it. */
int snapshot_records_switch(struct snapshot_store *store, uint64_t old_generation) MUST_USE;
bool snapshot_main_is_there(struct snapshot_store *store);
/* Returns true if the main file of that generation is in the stored snapshot's directory; then
 * *facts is set.
 */
bool snapshot_own_is_there(struct snapshot_store *store, uint64_t generation,
                           struct env_file_facts *facts);
/* Returns true if the file has the attributes in the record: no other process changed it. */
bool snapshot_main_is_known(struct snapshot_store *store);
/* Verify all pages of a set. Returns 0; ERR_CORRUPT: why names the first damaged page. */
int snapshot_pages_verify(struct snapshot_store *store, enum snapshot_set set,
                          struct err_text *why) MUST_USE;

/* ---- snapshot_load.c ------------------------------------------------------------------------- */

/* Store a page of SNAPSHOT_LOAD, unless it must go through the journal (*stored false). */
int snapshot_load_page(struct snapshot_store *store, uint32_t number, struct slice page,
                       bool *stored) MUST_USE;
int snapshot_load_sync(struct snapshot_store *store) MUST_USE; /* before the end of the journal */
void snapshot_load_drop(struct snapshot_store *store);
/* Call it before a page of the journal is written. *present: the file has that page. */
int snapshot_load_adopt(struct snapshot_store *store, bool *present) MUST_USE;
/* Call it before the files are opened for a sealed journal. */
int snapshot_load_recover(struct snapshot_store *store) MUST_USE;
/* Returns true if the page file must keep the pages beyond the count of this update. */
static inline bool snapshot_load_is_adopted(const struct snapshot_store *store)
{
    const uint64_t adopted = store->set[SNAPSHOT_LOAD].adopted_id, id = store->update.load.id;

    return adopted && (id == adopted || id == 0) &&
           store->update.head.metadata.set[SNAPSHOT_LOAD].page_count > 0;
}

/* ---- snapshot_update.c --------------------------------------------------------------------------
 */

/* snapshot_update_begin for a patch, which passes only the pages that differ. */
int snapshot_update_begin_patch(struct snapshot_store *store,
                                const struct snapshot_metadata *m) MUST_USE;
/* Read the journal. If it is sealed, store->update is ready for snapshot_update_apply; otherwise it
 * is idle. Only reads. */
int snapshot_update_find(struct snapshot_store *store) MUST_USE;
/* Pass the next frame of a sealed journal without applying it. Returns 0, ERR_EOF, ERR_IO, ERR_CORRUPT. */
int snapshot_update_skip_frame(struct snapshot_store *store, struct snapshot_frame *f,
                               uint64_t *payload_offset) MUST_USE;
void snapshot_update_fini(struct snapshot_store *store);
static inline uint64_t snapshot_frames_begin(const struct snapshot_head *h)
{
    return SNAPSHOT_SECTOR + h->metadata.state.len;
}

/* ---- snapshot_store.c ------------------------------------------------------------------------ */

/* Set store->now from the records, and store->update from the journal. Only reads. */
int snapshot_record_choose(struct snapshot_store *store, struct snapshot_records *found,
                           struct err_text *why) MUST_USE;

/* ---- snapshot_sink.c ------------------------------------------------------------------------- */

/* The caller frees it with mem_free. */
char *snapshot_incoming_path(const struct snapshot_store *store, unsigned set);
/* Read a page of the incoming file into sink->page. Returns false if that fails. */
bool snapshot_incoming_read(struct snapshot_sink *sink, unsigned set, uint32_t number);
int snapshot_incoming_write(struct snapshot_sink *sink, unsigned set, uint32_t number,
                            const uint8_t *page) MUST_USE;
/* Returns true if an update would reach the pages that snapshot_page_salvage reads. */
bool snapshot_can_be_patched(struct snapshot_store *store);
/* These pages of the stored snapshot change, so the sink cannot use them. sink may be NULL. */
void snapshot_sink_forget(struct snapshot_sink *sink, unsigned set, uint32_t first, uint32_t last);
/* Returns a digest of all pages. */
uint64_t snapshot_digest(const struct snapshot_metadata *m,
                         const uint32_t *const sums[SNAPSHOT_SET_COUNT]);
uint64_t snapshot_total_bytes(const struct snapshot_metadata *m);

/* ---- snapshot_source.c
 * ---------------------------------------------------------------------------- */

/* Call after a page was written. */
void snapshot_sources_changed(struct snapshot_store *store, enum snapshot_set set, uint32_t number);
void snapshot_sources_resized(struct snapshot_store *store); /* call after store->now has changed */
void snapshot_sources_ended(
    struct snapshot_store *store); /* call when another snapshot replaces this one */

#endif
