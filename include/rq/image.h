/* image.h — the image: a copy of the database on disk, as of one log index. A start uses it, and it
 * is sent to members that need log entries which were removed. docs/internals/storage.md describes
 * the files.
 *
 * An image consists of page sets (SQLite files), a checksum for each page in separate files, and a
 * record with the metadata. An update changes it:
 *
 *   begin ─► page* ─► seal ─────────► apply* ─► done
 *   (journal: what will change)   │   (page files, checksums, then the record)
 *                                 └── from here on the update will be completed, also after a crash
 *
 * So an update writes each changed page twice, and recovery does not need SQLite's WAL. There are
 * two ways to replace more: a received image is written to new files, then the record selects them;
 * and image_replace replaces the main set by the pages of a load.
 *
 * The pages of IMAGE_MAIN are in a file of the image, or they are "live": in the file that the
 * database has open. Only updates write to a live file, through functions of the database (struct
 * image_live).
 *
 * Thread: all calls in run(), one at a time. After ERR_IO or ERR_CORRUPT of any function except
 * image_page_read, the image is poisoned: later calls return ERR_IO. */
#ifndef RQ_IMAGE_H
#define RQ_IMAGE_H

#include <rq/env.h>
#include <rq/util/buf.h>

/* LOAD: chunks of a database file that is being loaded; it can replace the main set. */
enum image_set { IMAGE_MAIN, IMAGE_KEYS, IMAGE_LOAD, IMAGE_SET_COUNT };
enum {
    /* Page sizes are powers of two, https://sqlite.org/fileformat2.html §1.3.2. */
    IMAGE_PAGE_MIN = 512,
    IMAGE_PAGE_MAX = 65536,
    IMAGE_STATE_MAX = 16 * 1024,
};

struct image;

/* Metadata of an image. */
struct image_metadata {
    uint64_t index, term; /* last log entry that the image contains; index 0: no image yet */
    struct {
        uint32_t page_bytes; /* 0 if page_count is 0 */
        uint32_t page_count;
    } set[IMAGE_SET_COUNT];
    /* Data of the caller: membership, checksum, settings; at most IMAGE_STATE_MAX. */
    struct slice state;
};

/* Open the image in dir (copied; created if it does not exist). Completes a sealed update, discards
 * an unsealed one, and removes the files of an interrupted receive. Recovered data is durable on
 * return.
 *   returns  0            *out is returned to the caller, which frees it with image_close
 *            ERR_CORRUPT  both copies of the record, or a checksum table, are damaged, or a file is
 *                         missing; why names file and offset. If *out is not NULL, a record is
 *                         valid, and image_now returns its metadata. Then only image_receive_* can
 *                         be used, to replace the image.
 *            ERR_VERSION  written by a newer program
 *            ERR_IO, ERR_NOSPC */
int image_open(struct env *e, const char *dir, struct image **out, struct err_text *why) MUST_USE;
/* The same for an image with a live main set, or one that was live before. If the main file is in
 * the wrong directory, it is moved: after a restart in the other mode, or after a received image
 * was installed. No process may have main_path open. */
struct image_place {
    const char *main_path; /* path of the live database; copied */
    bool live;             /* true: the main set is live from now on */
    bool keeps; /* image_file_keep is called before the open replaces a file at main_path */
};
/* Give a database file that is about to be replaced, and that may be a user's, the further name
 * <path>.kept-<number>, and log that. The same for its WAL. The old names may be lost. No effect if
 * there is no file, or it has no tables. Returns 0, or the error of the file system. */
int image_file_keep(struct env *e, const char *path, struct err_text *why) MUST_USE;
int image_open_placed(struct env *e, const char *dir, const struct image_place *place,
                      struct image **out, struct err_text *why) MUST_USE;
/* Functions of the database, which has the live file open between image_live_begin and
 * image_live_end. */
struct image_live {
    /* As env_file_read. */
    int (*read)(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got);
    /* Write one page of the update that is being applied. Pages that the database has already
     * written can be skipped. */
    int (*write)(void *ctx, uint32_t number, const void *bytes, size_t len);
    int (*finalize)(void *ctx, uint64_t size); /* set the minimum size of the file, and sync it */
    void *ctx;
};
void image_live_begin(struct image *im, const struct image_live *live); /* copied */
/* Call it after the database is closed; no effect without image_live_begin. */
void image_live_end(struct image *im);
/* Returns the checksums of a set's pages; their number is in image_now. Borrowed until the next
 * update or receive ends. */
const uint32_t *image_sums(const struct image *im, enum image_set set);
void image_close(struct image *im); /* may be NULL; an unsealed update is discarded */
/* Returns the current metadata; state is borrowed until the next update or receive ends. */
const struct image_metadata *image_now(const struct image *im);

/* Read and verify one page. number: from 1. dst: set[].page_bytes. Returns 0; ERR_CORRUPT: wrong
 * checksum (why names file, offset, page); ERR_IO; neither poisons the image, because another node
 * may have the page; ERR_BUSY: an update is being applied, try again. */
int image_page_read(struct image *im, enum image_set set, uint32_t number, void *dst,
                    struct err_text *why) MUST_USE;

/* ---- update ---------------------------------------------------------------------------------- */

/* Begin to change the image to m (copied). m->index must not decrease. If the page_bytes of a set
 * changes, the caller must pass all of its pages; otherwise the changed and the new ones. SQLite's
 * lock page at 1 GiB is never passed and reads as zeros. Returns 0; ERR_IO; ERR_NOSPC:
 * unchanged. */
int image_update_begin(struct image *im, const struct image_metadata *m) MUST_USE;
/* Add a changed page. bytes: set[].page_bytes of them. If a page is passed twice, the last version
 * is used. Returns 0; ERR_NOSPC: call image_update_drop; ERR_IO. */
int image_update_page(struct image *im, enum image_set set, uint32_t number,
                      const void *bytes) MUST_USE;
/* Make the journal durable. After 0 the update will be completed, if necessary by the next
 * image_open. ERR_NOSPC: call image_update_drop. */
int image_update_seal(struct image *im) MUST_USE;
/* After the seal: write up to about bytes_max of pages to their files. *all: all pages are written,
 * and image_update_apply only has to finish. Returns 0; ERR_NOSPC: try again later; ERR_IO,
 * ERR_CORRUPT. */
int image_update_write(struct image *im, uint64_t bytes_max, bool *all) MUST_USE;
/* Sync the journal or, after the seal, the page files. It is not required for correctness. It makes
 * the last sync short, so that the log on the same disk waits less. Returns 0; ERR_NOSPC: call
 * image_update_drop; ERR_IO. */
int image_update_flush(struct image *im) MUST_USE;
/* Continue to apply a sealed update, up to about bytes_max of pages. *done: image_now returns m,
 * durably. Returns 0; ERR_NOSPC: try again later; ERR_IO, ERR_CORRUPT. */
int image_update_apply(struct image *im, uint64_t bytes_max, bool *done) MUST_USE;
void image_update_drop(struct image *im); /* discards an unsealed update */

/* ---- replacement of the main file ------------------------------------------------------------ */

/* Replace the main set atomically and durably by the pages of IMAGE_LOAD, which is empty
 * afterwards. IMAGE_KEYS is unchanged. No update may be running. No page is copied. Running
 * transfers end. Live: no process may have main_path open. m        index, term and state are used
 * (copied); index must increase returns  0; ERR_IO: poisoned; ERR_NOSPC: nothing changed */
int image_replace(struct image *im, const struct image_metadata *m) MUST_USE;

/* ---- sending and receiving ------------------------------------------------------------------- */

/* A transfer is a sequence of chunks. Pages that an update changes after they were sent are sent
 * again. The last chunk contains the metadata and a digest of all pages. Updates do not wait for a
 * transfer. */
struct image_send;
/* Returns 0; ERR_NOT_FOUND: no image yet. */
int image_send_begin(struct image *im, struct image_send **out) MUST_USE;
/* Write the next chunk to out, replacing its content: up to about bytes_max, at least one page.
 * *last: the transfer is complete. If the chunk is empty and not the last one, an update is being
 * applied: try again. Returns 0; ERR_CORRUPT: a damaged page, see why; ERR_IO; ERR_TIMEOUT: pages
 * change faster than they are sent, see why; ERR_CANCELED: the image was replaced. */
int image_send_next(struct image_send *s, size_t bytes_max, struct buf *out, bool *last,
                    struct err_text *why) MUST_USE;
void image_send_end(struct image_send *s); /* may be NULL; call it before image_close */
/* Append a chunk to out, compressed as one zstd frame. ERR_TOO_BIG: it would not become smaller; or
 * the error of out. Any lane. */
int image_pack(struct slice chunk, struct buf *out) MUST_USE;
/* Decompress a chunk into out, replacing its content. ERR_PROTOCOL: invalid, or larger than the
 * limit of out. */
int image_unpack(struct slice packed, struct buf *out) MUST_USE;

struct image_receive;
/* Start to receive an image; one at a time. Returns 0, ERR_IO, ERR_NOSPC. */
int image_receive_begin(struct image *im, struct image_receive **out) MUST_USE;
/* Process one chunk. *complete: it was the last one, and all pages were received and verified.
 * Returns 0; ERR_PROTOCOL: invalid or incomplete, see why; ERR_NOSPC, ERR_IO. After an error call
 * image_receive_end. */
int image_receive_chunk(struct image_receive *r, struct slice chunk, bool *complete,
                        struct err_text *why) MUST_USE;
/* Sync the received pages; see image_update_flush. Returns 0 or ERR_IO. */
int image_receive_flush(struct image_receive *r) MUST_USE;
/* Returns the metadata of the received image; only when complete. Borrowed until
 * image_receive_end. */
const struct image_metadata *image_receive_metadata(const struct image_receive *r);
/* Like image_sums, for the received image; only when complete. */
const uint32_t *image_receive_sums(const struct image_receive *r, enum image_set set);
/* Make the complete image durable in separate files. This is the slow part. Returns 0; ERR_NOSPC,
 * ERR_IO: call image_receive_end. */
int image_receive_finalize(struct image_receive *r) MUST_USE;
/* Replace the old image atomically and durably. Transfers of the old image end. The index must not
 * decrease. Frees r. Returns 0 or ERR_IO. */
int image_receive_install(struct image_receive *r) MUST_USE;
/* Live: call it after image_receive_install, when the old database is closed. It moves the received
 * file to main_path. After a crash the next open does that. Returns 0 or ERR_IO. */
int image_place_finalize(struct image *im, struct err_text *why) MUST_USE;
void image_receive_end(struct image_receive *r); /* discards the received files; may be NULL */

/* Verify up to count pages, starting at *set, *number. Both are advanced; after the last page they
 * continue at IMAGE_MAIN, 1. Returns 0; ERR_CORRUPT: why names the page; ERR_IO; ERR_BUSY. */
int image_scrub(struct image *im, enum image_set *set, uint32_t *number, uint32_t count,
                struct err_text *why) MUST_USE;

#endif
