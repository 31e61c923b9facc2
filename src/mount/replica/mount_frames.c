/* mount_frames.c — the parser of mount_frames.h. */
#include "mount_frames.h"

#include <rq/util/endian.h>

void mount_frames_rewind(struct mount_frames *p, uint32_t committed)
{
    *p = (struct mount_frames){.order = p->order, .committed = committed, .tail = committed};
}

/* The header or the page of the frame f has been written completely. */
static enum mount_frames_result part_written(struct mount_frames *p, bool is_header,
                                             const struct mount_frame *f)
{
    if (f->frame <= p->committed) {
        const bool has_written_frames = p->order != FRAMES_ORDER_UNKNOWN;
        if (is_header && has_written_frames && !p->begun)
            return FRAMES_HEADER_AGAIN;
        return FRAMES_REFUSED;
    }
    if (p->order == FRAMES_ORDER_UNKNOWN)
        p->order = is_header ? FRAMES_HEADER_FIRST : FRAMES_PAGE_FIRST;
    const bool is_first_part = is_header == (p->order == FRAMES_HEADER_FIRST);

    if (!is_first_part && p->begun == f->frame) {
        p->begun = 0;
        p->tail = f->frame;
        if (f->page_count)
            p->committed = f->frame;
        return f->page ? FRAMES_COMPLETE : FRAMES_REFUSED;
    }
    /* Only the page of an existing frame may stay without its other part. */
    if (p->begun > p->tail || (p->begun && p->order == FRAMES_HEADER_FIRST))
        return FRAMES_REFUSED;
    if (is_first_part) {
        p->begun = f->frame;
        return FRAMES_NOTHING;
    }
    p->begun = 0;
    const bool overwrites_page = !is_header && f->frame <= p->tail;
    return overwrites_page ? FRAMES_NOTHING : FRAMES_REFUSED;
}

enum mount_frames_result mount_frames_write(struct mount_frames *p, struct slice bytes,
                                            uint64_t offset, struct mount_frame *out)
{
    if (offset < WAL_HEADER_BYTES || offset >= wal_frame_offset(p->tail + 2) || bytes.len == 0)
        return FRAMES_REFUSED;
    const uint32_t frame = wal_frame_at(offset);
    const size_t at = (size_t)(offset - wal_frame_offset(frame));
    const bool is_header = at < WAL_FRAME_HEADER_BYTES;
    const size_t left = (is_header ? WAL_FRAME_HEADER_BYTES : WAL_FRAME_BYTES) - at;
    const bool begins_part = at == 0 || at == WAL_FRAME_HEADER_BYTES;

    if (bytes.len > left)
        return FRAMES_REFUSED;
    /* SQLite divides a part only in the new frames that fill a sector after a commit. */
    const bool may_divide = frame > p->tail && (p->begun == 0 || p->begun == frame);
    if (bytes.len < left && !may_divide)
        return FRAMES_REFUSED;
    /* The pieces of a divided part must follow each other directly. */
    if (p->continues_at != (begins_part ? 0 : offset))
        return FRAMES_REFUSED;
    if (is_header)
        memcpy(p->header + at, bytes.data, bytes.len);
    p->continues_at = bytes.len < left ? offset + bytes.len : 0;
    *out = (struct mount_frame){frame, get_be32(p->header), get_be32(p->header + 4)};
    return p->continues_at ? FRAMES_NOTHING : part_written(p, is_header, out);
}
