/* image_int.h — private state and functions of the image. A file calls only files below it:
 *
 *   image.c          open, close, recovery, scrub
 *   image_send.c  image_receive.c
 *   image_replace.c  replacement of the main file
 *   image_update.c   begin, page, seal, apply; recovery applies a journal again
 *   image_pages.c    reads and writes pages of all sets
 *   image_files.c    files of a generation, records, journal buffer
 *   image_format.c */
#ifndef RQ_IMAGE_INT_H
#define RQ_IMAGE_INT_H

#include "image_format.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/list.h>
#include <rq/util/mem.h>
#include <string.h>

enum {
    IMAGE_BUF_BYTES = 256 * 1024, /* write buffer or read-ahead of the journal */
    IMAGE_JOURNAL_KEPT = 8 * 1024 * 1024,
    IMAGE_NAME_MAX = 40,
};

/* One page set of one generation. */
struct image_pages {
    /* Live: pages of IMAGE_MAIN is NULL while the database has the file open. */
    struct env_file *pages, *table;
    uint32_t *sums; /* checksums of the current pages */
};

enum image_phase { IMAGE_IDLE, IMAGE_UPDATING, IMAGE_SEALED };

struct image_update {
    enum image_phase phase;
    struct image_head head; /* head of the journal, with the new metadata */
    uint8_t *state;
    struct {
        uint32_t *sums;      /* new table; NULL during recovery: the journal contains it */
        uint8_t *given;      /* for each page: its checksum is known */
        uint8_t *sector_new; /* for each sector of the table: it changed */
        bool unsynced;       /* pages were written since the last sync */
    } set[IMAGE_SET_COUNT];
    /* End of the journal's frames. During image_update_apply: end of the applied frames. */
    uint64_t at;
    uint32_t chain;  /* chain value of the frame before `at` */
    uint64_t frames; /* number of frames written or applied */
    bool frames_done;
};

/* A buffered range of the journal. */
struct image_window {
    uint8_t *data; /* IMAGE_BUF_BYTES and the largest frame; allocated at first use */
    uint64_t offset;
    size_t len;
};

struct image {
    struct env *env;
    char *dir, *main_path; /* main_path NULL: never live */
    bool keeps;            /* see struct image_place */
    bool live;
    struct image_live database; /* .read NULL: the database does not have the live file open */
    bool poisoned, receiving;
    bool damaged; /* found by image_open: only a received image can replace it */
    struct env_file *record[2], *journal;
    struct image_head now; /* number 0: no image yet */
    uint8_t *state;        /* memory of now.moment.state */
    struct image_pages set[IMAGE_SET_COUNT];
    struct image_update update;
    struct image_window window;
    struct list sends;
};

/* ---- image_files.c --------------------------------------------------------------------------- */

static inline int image_poison(struct image *im, int rc)
{
    im->poisoned = im->poisoned || rc == ERR_IO || rc == ERR_CORRUPT;
    return rc;
}
int image_file_open(struct image *im, const char *name, unsigned flags,
                    struct env_file **out) MUST_USE;
void image_set_name(char out[IMAGE_NAME_MAX], uint64_t generation, enum image_set set, bool table);
/* Open the files of a generation; empty: create them, or truncate them to 0. */
int image_generation_open(struct image *im, uint64_t generation, bool empty,
                          struct image_pages set[IMAGE_SET_COUNT]) MUST_USE;
/* The same for one set. */
int image_set_open(struct image *im, uint64_t generation, enum image_set set, bool empty,
                   struct image_pages *out) MUST_USE;
/* The same for the current generation. Live: opens main_path, or (empty) leaves the main file to
 * the database. */
int image_present_open(struct image *im, uint64_t generation, bool empty) MUST_USE;
void image_generation_close(struct image_pages set[IMAGE_SET_COUNT]);
void image_generation_remove(struct image *im, uint64_t generation);
int image_set_sync(struct image_pages *set) MUST_USE;
int image_generation_sync(struct image_pages set[IMAGE_SET_COUNT]) MUST_USE;
/* Syncs the directory that contains path. */
int image_parent_sync(struct env *e, const char *path) MUST_USE;
/* The caller frees it with mem_free. */
char *image_path_of(const struct image *im, const char *name);
int image_sums_load(struct image *im, enum image_set set, struct err_text *why) MUST_USE;
/* Writes the complete table, without a sync. */
int image_table_write(struct image_pages *set, uint32_t count) MUST_USE;
uint32_t image_sum_of_zeros(uint32_t page_bytes);

struct image_records { /* the two copies on disk */
    bool empty[2], good[2];
    struct image_head head[2];
    uint8_t *state[2]; /* of valid copies; free with mem_free */
};
int image_record_prepare(struct image *im, unsigned copy) MUST_USE;
int image_records_inspect(struct image *im, struct image_records *found,
                          struct err_text *why) MUST_USE;
/* Write im->now to one copy and sync it. */
int image_record_write(struct image *im, unsigned copy) MUST_USE;
int image_record_clear(struct image *im, unsigned copy) MUST_USE; /* zeros, synced */
/* Set im->now; state is transferred to im. */
void image_now_set(struct image *im, const struct image_head *h, uint8_t *state);

/* Append to the journal through a buffer; image_window_flush writes it. */
int image_window_put(struct image *im, const void *src, size_t len) MUST_USE;
int image_window_flush(struct image *im) MUST_USE;
void image_window_begin(struct image *im, uint64_t offset);
/* Returns len bytes of the journal at offset, borrowed until the next call; *out NULL: the journal
 * is shorter. */
int image_window_get(struct image *im, uint64_t offset, size_t len, const uint8_t **out) MUST_USE;
void image_window_free(struct image *im);

/* Returns true while the page files may contain pages of two versions. Live: from the seal on,
 * because the database may start to write. */
static inline bool image_is_applying(const struct image *im)
{
    return im->update.phase == IMAGE_SEALED &&
           (im->live || im->update.frames > 0 || im->update.frames_done);
}

/* ---- image_pages.c --------------------------------------------------------------------------- */

int image_pages_write(struct image *im, enum image_set set, uint32_t number, const void *bytes,
                      size_t len) MUST_USE;
int image_pages_sync(struct image *im, enum image_set set) MUST_USE;
/* Set the file sizes of m, and sync the files. */
int image_pages_finalize(struct image *im, const struct image_metadata *m) MUST_USE;
/* Move the main file of this generation to the directory where it belongs. Returns 0 or ERR_IO. */
int image_place_move(struct image *im, uint64_t generation) MUST_USE;
/* Store the attributes of the live main file in im->now; zeros if it is not live or not trusted. */
int image_main_inspect(struct image *im, bool trusted) MUST_USE;
bool image_main_is_there(struct image *im);
/* Returns true if the main file of that generation is in the image's directory; then *facts is set.
 */
bool image_own_is_there(struct image *im, uint64_t generation, struct env_file_facts *facts);
/* Returns true if the file has the attributes in the record: no other process changed it. */
bool image_main_is_known(struct image *im);
/* Verify all pages of a set. Returns 0; ERR_CORRUPT: why names the first damaged page. */
int image_pages_verify(struct image *im, enum image_set set, struct err_text *why) MUST_USE;

/* ---- image_update.c -------------------------------------------------------------------------- */

/* Read the journal. If it is sealed, im->cut is ready for image_update_apply; otherwise it is idle.
 * Only reads. */
int image_update_find(struct image *im) MUST_USE;
void image_update_fini(struct image *im);
static inline uint64_t image_frames_begin(const struct image_head *h)
{
    return IMAGE_SECTOR + h->metadata.state.len;
}

/* ---- image_send.c ---------------------------------------------------------------------------- */

/* Call after a page was written. */
void image_sends_changed(struct image *im, enum image_set set, uint32_t number);
void image_sends_resized(struct image *im); /* call after im->now has changed */
void image_sends_ended(struct image *im);   /* call when another image replaces this one */
/* Returns a digest of all pages. */
uint64_t image_digest(const struct image_metadata *m, const uint32_t *const sums[IMAGE_SET_COUNT]);

#endif
