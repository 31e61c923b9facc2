/* snapshot_store.h — the stored snapshot: a copy of the database on disk, as of one log index. A
 * start uses it, and it is sent to members that need log entries which were removed.
 * docs/internals/storage.md describes the files.
 *
 * After a crash at any moment, the open finds either the old snapshot or the new one, never a
 * mixture. Each page is verified when it is read. The callers are the tasks of src/node/snapshot,
 * and the restore from a log archive.
 *
 * A snapshot consists of page sets (SQLite files), a checksum for each page in separate files, and
 * a record with the metadata. An update changes it:
 *
 *   begin ─► page* ─► seal ─────────► apply* ─► done
 *   (journal: what will change)   │   (page files, checksums, then the record)
 *                                 └── from here on the update will be completed, also after a crash
 *
 * So an update writes each changed page twice, and recovery does not need SQLite's WAL. There are
 * two ways to replace more: a received snapshot that differs in most pages gets new files, which
 * the record selects; and snapshot_replace replaces the main set by the pages of a load.
 *
 * The pages of SNAPSHOT_MAIN are in a file of the stored snapshot, or they are "live": in the file
 * that the database has open. Only updates write to a live file, through functions of the database
 * (struct snapshot_live).
 *
 * Thread: all calls in run(), one at a time. After ERR_IO or ERR_CORRUPT of any function except
 * snapshot_page_read, the stored snapshot is poisoned: later calls return ERR_IO. */
#ifndef RQ_SNAPSHOT_STORE_H
#define RQ_SNAPSHOT_STORE_H

#include <rq/env.h>
#include <rq/util/buf.h>

/* LOAD: chunks of a database file that is being loaded; it can replace the main set. */
enum snapshot_set { SNAPSHOT_MAIN, SNAPSHOT_KEYS, SNAPSHOT_LOAD, SNAPSHOT_SET_COUNT };
enum {
    /* Page sizes are powers of two, https://sqlite.org/fileformat2.html §1.3.2. */
    SNAPSHOT_PAGE_MIN = 512,
    SNAPSHOT_PAGE_MAX = 65536,
    SNAPSHOT_STATE_MAX = 16 * 1024,
};

struct snapshot_store;

/* Metadata of a snapshot. */
struct snapshot_metadata {
    uint64_t index, term; /* last log entry that it contains; index 0: no snapshot yet */
    struct {
        uint32_t page_bytes; /* 0 if page_count is 0 */
        uint32_t page_count;
    } set[SNAPSHOT_SET_COUNT];
    /* Data of the caller: membership, checksum, settings; at most SNAPSHOT_STATE_MAX. */
    struct slice state;
};

/* Open the stored snapshot in dir (copied; created if it does not exist). Completes a sealed
 * update, and discards an unsealed one. Recovered data
 * is durable on return.
 *   returns  0            *out is returned to the caller, which frees it with snapshot_store_close
 *            ERR_CORRUPT  both copies of the record, or a checksum table, are damaged, or a file is
 *                         missing; why names file and offset. If *out is not NULL, a record is
 *                         valid, and snapshot_store_now returns its metadata. Then only
 *                         snapshot_sink_* can be used, to replace the stored snapshot.
 *            ERR_VERSION  written by a newer program
 *            ERR_IO, ERR_NOSPC */
int snapshot_store_open(struct env *e, const char *dir, struct snapshot_store **out,
                        struct err_text *why) MUST_USE;
/* The same for a snapshot with a live main set, or one that was live before. If the main file is in
 * the wrong directory, it is moved: after a restart in the other mode, or after a received snapshot
 * was installed. No process may have main_path open. */
struct snapshot_place {
    const char *main_path; /* path of the live database; copied */
    bool live;             /* true: the main set is live from now on */
    bool keeps; /* snapshot_file_keep is called before the open replaces a file at main_path */
    /* Writes the page with that checksum to dst, or returns false. For damage in the main set or
     * the keys, outside the live file. May be NULL. */
    bool (*fetch)(void *ctx, enum snapshot_set set, uint32_t number, uint32_t crc, void *dst);
    void *fetch_ctx;
    /* For one of many stores. The files that only a change needs are created by the first change, and
     * are open only during one. The store creates the parent of its directory too. */
    bool lazy;
    /* With lazy: a snapshot with this index is known to have become durable. If it is still the
     * current one, the open writes and syncs nothing. */
    uint64_t durable_index;
    bool clean; /* snapshot_store_is_clean was true when this process last closed it */
};
/* Returns true if a lazy store has nothing to recover or to sync. store may be NULL. */
bool snapshot_store_is_clean(const struct snapshot_store *store);
/* Give a database file that is about to be replaced, and that may be a user's, the further name
 * <path>.kept-<number>, and log that. The same for its WAL. The old names may be lost. No effect if
 * there is no file, or it has no tables. Returns 0, or the error of the file system. */
int snapshot_file_keep(struct env *e, const char *path, struct err_text *why) MUST_USE;
int snapshot_store_open_placed(struct env *e, const char *dir, const struct snapshot_place *place,
                               struct snapshot_store **out, struct err_text *why) MUST_USE;
/* Functions of the database, which has the live file open between snapshot_live_begin and
 * snapshot_live_end. */
struct snapshot_live {
    /* As env_file_read. */
    int (*read)(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got);
    /* Write one page of the update that is being applied. Pages that the database has already
     * written can be skipped. */
    int (*write)(void *ctx, uint32_t number, const void *bytes, size_t len);
    int (*finalize)(void *ctx, uint64_t size); /* set the minimum size of the file, and sync it */
    /* Restore a page that lacks its checksum, and copy it to dst. Returns 0 or ERR_*. May be NULL. */
    int (*repair)(void *ctx, uint32_t number, uint32_t crc, void *dst);
    void *ctx;
};
void snapshot_live_begin(struct snapshot_store *store,
                         const struct snapshot_live *live); /* copied */
/* Call it after the database is closed; no effect without snapshot_live_begin. */
void snapshot_live_end(struct snapshot_store *store);
/* Returns the checksums of a set's pages; their number is in snapshot_store_now. Borrowed until the
 * next update or receive ends. */
const uint32_t *snapshot_sums(const struct snapshot_store *store, enum snapshot_set set);
void snapshot_store_close(
    struct snapshot_store *store); /* may be NULL; an unsealed update is discarded */
/* Returns the current metadata; state is borrowed until the next update or receive ends. */
const struct snapshot_metadata *snapshot_store_now(const struct snapshot_store *store);

/* Read and verify one page. number: from 1. dst: set[].page_bytes. Returns 0; ERR_CORRUPT: wrong
 * checksum or unreadable (why names file, offset, page); that poisons nothing, because
 * another node may have the page; ERR_BUSY: an update is being applied, try again. */
int snapshot_page_read(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                       void *dst, struct err_text *why) MUST_USE;

/* ---- update ---------------------------------------------------------------------------------- */

/* Begin to change the stored snapshot to m (copied). m->index must not decrease. If the page_bytes
 * of a set changes, the caller must pass all of its pages; otherwise the new ones, and those that an
 * entry has written, even if a later entry has restored their content: increments rely on that.
 * SQLite's lock page at 1 GiB is never passed and reads as zeros. Returns 0; ERR_IO; ERR_NOSPC:
 * unchanged. */
int snapshot_update_begin(struct snapshot_store *store, const struct snapshot_metadata *m) MUST_USE;
/* Optional, directly after the begin: the pages of SNAPSHOT_LOAD belong to this load (0: none), and
 * will be passed in ascending order up to the last one. New ones then bypass the journal, and may bypass
 * the page cache unless is_vacuum. */
void snapshot_update_load(struct snapshot_store *store, uint64_t load_id, bool is_vacuum);
/* Returns the path in `dir` at which a complete, durable file of a load can be offered before its first
 * page is passed. That file then becomes the page file, so its pages are not written again. Its lock
 * page must be zeros, and updates must pass only complete pages. The id must be above all generations.
 * The caller removes the name after the load, or the next open does. Any lane. */
void snapshot_load_offer_path(const char *dir, uint64_t load_id, char *out, size_t cap);
/* Add a changed page. bytes: set[].page_bytes of them. If a page is passed twice, the last version
 * is used. Returns 0; ERR_NOSPC: call snapshot_update_drop; ERR_IO. */
int snapshot_update_page(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                         const void *bytes) MUST_USE;
/* Make the journal durable. After 0 the update will be completed, if necessary by the next
 * snapshot_store_open. ERR_NOSPC: call snapshot_update_drop. */
int snapshot_update_seal(struct snapshot_store *store) MUST_USE;
/* After the seal: write up to about bytes_max of pages to their files. *all: all pages are written,
 * and snapshot_update_apply only has to finish. Returns 0; ERR_NOSPC: try again later; ERR_IO,
 * ERR_CORRUPT. */
int snapshot_update_write(struct snapshot_store *store, uint64_t bytes_max, bool *all) MUST_USE;
/* Sync the journal or, after the seal, the page files. It is not required for correctness. It makes
 * the last sync short, so that the log on the same disk waits less. Returns 0; ERR_NOSPC: call
 * snapshot_update_drop; ERR_IO. */
int snapshot_update_flush(struct snapshot_store *store) MUST_USE;
/* Continue to apply a sealed update, up to about bytes_max of pages. *done: snapshot_store_now
 * returns m, durably. Returns 0; ERR_NOSPC: try again later; ERR_IO, ERR_CORRUPT. */
int snapshot_update_apply(struct snapshot_store *store, uint64_t bytes_max, bool *done) MUST_USE;
void snapshot_update_drop(struct snapshot_store *store); /* discards an unsealed update */

/* ---- replacement of the main file ------------------------------------------------------------ */

/* Replace the main set atomically and durably by the pages of SNAPSHOT_LOAD, which is empty
 * afterwards. SNAPSHOT_KEYS is unchanged. No update may be running. No page is copied. Running
 * transfers end. Live: no process may have main_path open.
 *   m        index, term and state are used (copied); index must increase
 *   returns  0; ERR_IO: poisoned; ERR_NOSPC: nothing changed */
int snapshot_replace(struct snapshot_store *store, const struct snapshot_metadata *m) MUST_USE;

/* ---- sending and receiving ------------------------------------------------------------------- */

/* A transfer is a sequence of chunks. Pages that an update changes after they were sent are sent
 * again. The last chunk contains the metadata and a digest of all pages. Updates do not wait for a
 * transfer. The receiver may first describe the pages that it has; these are not sent:
 *
 *   sink_resume ─► (sink_describe ─► source_compare ─► sink_chunk)* ─┐
 *   sink_begin ──────────────────────────────────────────────────────┤
 *       ┌──────────────── (source_next ─► sink_chunk)* ◄─────────────┘
 *       ├─► sink_fill* ─► sink_finalize ─► sink_install
 *       └─► if sink_is_patch: sink_seal ─► snapshot_patch_apply */
struct snapshot_source;
/* Returns 0; ERR_NOT_FOUND: no snapshot yet. */
int snapshot_source_begin(struct snapshot_store *store, struct snapshot_source **out) MUST_USE;
/* The same, but damaged pages are omitted. The transfer then succeeds only if the receiver has pages
 * with their checksums. ERR_CORRUPT: the checksums are damaged too. */
int snapshot_source_begin_damaged(struct snapshot_store *store,
                                  struct snapshot_source **out) MUST_USE;
/* Process a summary (untrusted), and write the chunk that answers it to out, replacing its content.
 * The answer to an empty summary announces the size of the transfer. If out is empty, an update is
 * being applied: try again. Returns 0, ERR_PROTOCOL, ERR_IO, ERR_CANCELED. */
int snapshot_source_compare(struct snapshot_source *s, struct slice summary, struct buf *out,
                            struct err_text *why) MUST_USE;
/* Write the next chunk to out, replacing its content: up to about bytes_max, at least one page.
 * *last: the transfer is complete. If the chunk is empty and not the last one, an update is being
 * applied: try again. Returns 0; ERR_CORRUPT: a damaged page, see why; ERR_IO; ERR_TIMEOUT: pages
 * change faster than they are sent, see why; ERR_CANCELED: the stored snapshot was replaced. */
int snapshot_source_next(struct snapshot_source *s, size_t bytes_max, struct buf *out, bool *last,
                         struct err_text *why) MUST_USE;
/* Returns true if updates have changed or added so many pages that more than twice the snapshot was
 * sent, by its size at the beginning or now. */
bool snapshot_source_is_outrun(const struct snapshot_source *s);
/* s may be NULL. Call it before snapshot_store_close. */
void snapshot_source_end(struct snapshot_source *s);
/* Append a chunk to out, compressed as one zstd frame. ERR_TOO_BIG: it would not become smaller; or
 * the error of out. Any lane. */
int snapshot_pack(struct slice chunk, struct buf *out) MUST_USE;
/* Decompress a chunk into out, replacing its content. ERR_PROTOCOL: invalid, or larger than the
 * limit of out. */
int snapshot_unpack(struct slice packed, struct buf *out) MUST_USE;

struct snapshot_sink;
/* Start to receive a snapshot; one at a time. Returns 0, ERR_IO, ERR_NOSPC. */
int snapshot_sink_begin(struct snapshot_store *store, struct snapshot_sink **out) MUST_USE;
/* The same, but the pages of the stored snapshot and of interrupted transfers are used, if they have
 * page_bytes. may_patch false: the result gets new files, however few pages differ. */
int snapshot_sink_resume(struct snapshot_store *store, uint32_t page_bytes, bool may_patch,
                         struct snapshot_sink **out) MUST_USE;
/* Read up to about bytes_max of those pages, and write their summary to out, replacing its content.
 * It is empty after the last page. Returns 0, ERR_NOMEM, ERR_NOSPC, ERR_IO. */
int snapshot_sink_describe(struct snapshot_sink *sink, size_t bytes_max, struct buf *out) MUST_USE;
/* Process one chunk. *complete: it was the last one, and all pages were received and verified.
 * Returns 0; ERR_PROTOCOL: invalid or incomplete, see why; ERR_NOSPC, ERR_IO. After an error call
 * snapshot_sink_end. */
int snapshot_sink_chunk(struct snapshot_sink *sink, struct slice chunk, bool *complete,
                        struct err_text *why) MUST_USE;
/* Give up the sender's snapshot, and complete the sink as a copy of the stored one, with received
 * pages in place of its damaged ones. Also allowed after ERR_PROTOCOL. Returns false if a page is
 * still missing: then end or suspend the sink. */
bool snapshot_sink_revert(struct snapshot_sink *sink) MUST_USE;
/* Sync the received pages; see snapshot_update_flush. Returns 0 or ERR_IO. */
int snapshot_sink_flush(struct snapshot_sink *sink) MUST_USE;
/* Returns the metadata of the received snapshot; only when complete. Borrowed until
 * snapshot_sink_end. */
const struct snapshot_metadata *snapshot_sink_metadata(const struct snapshot_sink *sink);
/* Like snapshot_sums, for the received snapshot; only when complete. */
const uint32_t *snapshot_sink_sums(const struct snapshot_sink *sink, enum snapshot_set set);
/* Returns true if the complete snapshot is to be installed as an update of the stored one. */
bool snapshot_sink_is_patch(const struct snapshot_sink *sink);
/* Seal that update; no other may be running. The index must not decrease. Returns 0, and frees sink;
 * or ERR_IO. Nothing has changed after ERR_NOSPC, or ERR_CANCELED: local pages or the live file
 * are no longer those that were described. */
int snapshot_sink_seal(struct snapshot_sink *sink, struct err_text *why) MUST_USE;
/* Apply it, after the database was closed. Live: snapshot_place_finalize must follow. Returns 0;
 * ERR_NOSPC, or ERR_BUSY if another process has the live file open: try again; other errors of files. */
int snapshot_patch_apply(struct snapshot_store *store) MUST_USE;
/* Copy up to about bytes_max of the pages that were not sent into the received files. *all: none is
 * left. Returns 0, or an error of snapshot_sink_seal. */
int snapshot_sink_fill(struct snapshot_sink *sink, uint64_t bytes_max, bool *all,
                       struct err_text *why) MUST_USE;
/* Make the complete snapshot durable in separate files. This is the slow part. Returns 0;
 * ERR_NOSPC, ERR_IO: call snapshot_sink_end. */
int snapshot_sink_finalize(struct snapshot_sink *sink) MUST_USE;
/* Replace the old snapshot atomically and durably. Transfers of the old snapshot end. The index
 * must not decrease. Frees sink. Returns 0 or ERR_IO. */
int snapshot_sink_install(struct snapshot_sink *sink) MUST_USE;
/* Live: call it after snapshot_sink_install, when the old database is closed. It moves the received
 * file to main_path. After a crash the next open does that. Returns 0 or ERR_IO. */
int snapshot_place_finalize(struct snapshot_store *store, struct err_text *why) MUST_USE;
/* Before that call: gives the caller the main file, which the call would close. NULL: it is not open. */
struct env_file *snapshot_main_take(struct snapshot_store *store);
void snapshot_sink_end(struct snapshot_sink *sink); /* discards the received files; may be NULL */
/* Like snapshot_sink_end, but keeps the received pages for snapshot_sink_resume, as a crash does. */
void snapshot_sink_suspend(struct snapshot_sink *sink);
/* Remove such pages. No sink may exist. */
void snapshot_incoming_remove(struct snapshot_store *store);

/* ---- increments ------------------------------------------------------------------------------ */

/* An increment is a transfer that omits the pages which no entry after its parent has written. The
 * parent is the same database at an earlier index of the same log, from any node. The store keeps
 * for each page the index of the update that last wrote it (internals/backups.md, "Increments"). It
 * does not know what happened before a received snapshot or a snapshot_replace, so an increment on a
 * parent from before those has all pages. So has one on index 0, or on an index above the stored one.
 * But the last patch hides only the indexes that it has skipped.
 *
 * A chain is a full transfer and any number of increments, each on the one before it:
 *
 *   sink_begin or sink_begin_plain ─► sink_chunk* ─► (sink_continue ─► sink_chunk*)*
 *
 * The last chunk of each transfer verifies all pages, including those of its ancestors. */

/* Like snapshot_source_begin, for an increment. It takes no summary. */
int snapshot_source_begin_since(struct snapshot_store *store, uint64_t parent_index,
                                struct snapshot_source **out) MUST_USE;
/* Before the first chunk: continue interrupted transfers on the same parent, of any nodes. They have
 * passed page_count pages of SNAPSHOT_MAIN, at indexes from start_index to the stored one. The sink takes
 * the chunks of all as one transfer. Returns false if the changes since start_index are unknown. */
bool snapshot_source_resume(struct snapshot_source *s, uint64_t start_index,
                            uint32_t page_count) MUST_USE;
/* After a chunk with pages: returns that page_count; 0: it is past the end of SNAPSHOT_MAIN. */
uint32_t snapshot_source_passed(const struct snapshot_source *s);
/* Returns the bytes of the pages that such an increment has now, without a running update. It reads
 * no file. parent_index 0 gives the size of a full transfer. */
uint64_t snapshot_bytes_since(const struct snapshot_store *store, uint64_t parent_index);
/* Make a complete sink expect the next transfer of its chain. If that is an increment on another
 * index, snapshot_sink_chunk returns ERR_PROTOCOL. */
void snapshot_sink_continue(struct snapshot_sink *sink);
/* Returns a sink without a store, for snapshot_sink_chunk, _continue, _metadata, _sums and _end. It
 * verifies all sets, and needs up to 15 bytes of memory for each page. Any lane.
 *   file  borrowed until snapshot_sink_end; NULL: nothing is written. Whenever the sink is complete,
 *         the file has exactly the pages of SNAPSHOT_MAIN. The caller syncs it. */
struct snapshot_sink *snapshot_sink_begin_plain(struct env_file *file);

#endif
