/* read_only.h — reads the stored snapshot of a stopped node without changing any file, also if it is
 * damaged (internals/storage.md, "Reading a stopped node"). It sees the snapshot that
 * snapshot_store_open_placed would recover, in either storage mode. Thread: run() of any lane, one
 * call at a time. */
#ifndef RQ_SNAPSHOT_STORE_READ_ONLY_H
#define RQ_SNAPSHOT_STORE_READ_ONLY_H

#include <rq/snapshot_store.h>

struct snapshot_reader;

/* dir, and main_path as in struct snapshot_place: copied. Without files the snapshot has index 0.
 * Returns 0 and *out, which snapshot_reader_close frees; ERR_CORRUPT: no record is valid;
 * ERR_VERSION; the errors of files. All with `why`. */
int snapshot_reader_open(struct env *e, const char *dir, const char *main_path,
                         struct snapshot_reader **out, struct err_text *why) MUST_USE;
void snapshot_reader_close(struct snapshot_reader *r); /* r may be NULL */

/* Reads the last entry of the snapshot in dir; zeros: it has none. It does not open the main file, so it
 * is safe beside a running node. Returns 0 or an error of snapshot_reader_open. */
int snapshot_position_read(struct env *e, const char *dir, uint64_t *index,
                           uint64_t *term) MUST_USE;
/* The same for a snapshot that release 1.0 or 1.1 has stored, whose state it appends to `state`. Returns
 * ERR_NOT_FOUND if dir has no such snapshot. */
int snapshot_version_1_read(struct env *e, const char *dir, uint64_t *index, uint64_t *term,
                            struct buf *state) MUST_USE;

struct snapshot_reader_facts {
    struct snapshot_metadata metadata;
    bool has_bad_record; /* one of the two copies is invalid */
    /* The first file that is missing, or the first damaged checksums that a read has met; "": none. */
    struct err_text damage;
};
/* Borrowed until snapshot_reader_close. */
const struct snapshot_reader_facts *snapshot_reader_facts(const struct snapshot_reader *r);

/* Writes a page to dst in any case, with zeros for what cannot be read. number: from 1. Returns
 * false, with file and offset in `why`, if it is damaged. If its checksum is lost, only the checksum
 * of the whole database can verify it. */
bool snapshot_reader_page(struct snapshot_reader *r, enum snapshot_set set, uint32_t number,
                          void *dst, struct err_text *why);

#endif
