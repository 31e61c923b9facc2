/* mount_frames.h — finds the frames and the commits in a program's writes to the WAL. Pure.
 *
 * SQLite writes the header and the page of a frame separately: the header first, or in 3.55 the page
 * first. Within a transaction it overwrites pages, and after ROLLBACK TO whole frames. All pages are
 * final when a frame with a commit mark is complete; only headers are written again, for their
 * checksums. Checksums cannot show a commit, because older versions omit them after ROLLBACK TO.
 * Any other sequence is refused, so a commit cannot be missed. */
#ifndef RQ_MOUNT_FRAMES_H
#define RQ_MOUNT_FRAMES_H

#include <rq/wire/sqlite_wal.h>

struct mount_frames { /* zeroed for each program that gets the write lock */
    enum { FRAMES_ORDER_UNKNOWN, FRAMES_HEADER_FIRST, FRAMES_PAGE_FIRST } order;
    uint32_t committed, tail; /* the last frame of the last commit; the last complete frame */
    uint32_t begun;           /* the frame whose first part was just written; 0: none */
    uint64_t continues_at;    /* the last write has ended here, within a part; 0: no */
    uint8_t header[WAL_FRAME_HEADER_BYTES];
};
struct mount_frame {
    uint32_t frame, page;
    uint32_t page_count; /* not 0: it commits */
};
enum mount_frames_result {
    FRAMES_REFUSED,
    FRAMES_NOTHING,      /* a part of a frame, or new content for an uncommitted one */
    FRAMES_COMPLETE,     /* *out is now the last frame */
    FRAMES_HEADER_AGAIN, /* of *out; the caller checks that it has the same page */
};

/* Forgets all frames after this one. Call it at first, and after a write has failed. */
void mount_frames_rewind(struct mount_frames *p, uint32_t committed);
enum mount_frames_result mount_frames_write(struct mount_frames *p, struct slice bytes,
                                            uint64_t offset, struct mount_frame *out);

#endif
