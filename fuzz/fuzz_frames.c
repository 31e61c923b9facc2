/* fuzz_frames.c — the parser of a program's writes to the WAL of a mount. Each input is used twice:
 *
 *   as the steps of a model of SQLite   nothing is refused, and exactly its frames are reported
 *   as arbitrary writes                 what is reported is what the file contains
 *
 * In both, no accepted write changes a committed page, and no header of a frame goes unreported. */
#include "fuzz_int.h"
#include "mount_frames.h"

#include <rq/util/assert.h>
#include <rq/util/endian.h>

enum { FRAMES_MAX = 64, HEADER = WAL_FRAME_HEADER_BYTES, PAGE = WAL_FRAME_BYTES - HEADER };

struct wal {
    struct mount_frames parser;
    struct slice input;
    bool page_first;
    uint32_t committed, tail;
    uint32_t unreported; /* the header of this frame has changed; 0: none */
    struct frame {
        uint8_t header[HEADER];
        size_t header_len, page_len; /* written without a gap since it was last reported */
    } frames[FRAMES_MAX + 2];
};

static uint32_t draw(struct wal *w, uint32_t below)
{
    if (w->input.len == 0)
        return 0;
    w->input.len--;
    return *w->input.data++ % below;
}

/* ---- the oracle ------------------------------------------------------------------------------ */

static void report_check(struct wal *w, uint32_t number, const struct mount_frame *out)
{
    struct frame *f = &w->frames[number];

    ASSERT(out->frame == number);
    ASSERT(f->header_len == HEADER);
    ASSERT(out->page == get_be32(f->header));
    ASSERT(out->page_count == get_be32(f->header + 4));
    f->header_len = f->page_len = 0;
    w->unreported = 0;
}

static enum mount_frames_result checked_write(struct wal *w, struct slice bytes, uint64_t offset)
{
    struct mount_frame out;
    const enum mount_frames_result result = mount_frames_write(&w->parser, bytes, offset, &out);

    if (result == FRAMES_REFUSED)
        return result;
    ASSERT(offset >= WAL_HEADER_BYTES);
    ASSERT((offset - WAL_HEADER_BYTES) / WAL_FRAME_BYTES <= w->tail);
    const uint32_t number = (uint32_t)((offset - WAL_HEADER_BYTES) / WAL_FRAME_BYTES) + 1;
    const size_t at = (size_t)((offset - WAL_HEADER_BYTES) % WAL_FRAME_BYTES);
    struct frame *f = &w->frames[number];

    ASSERT(w->unreported == 0 || w->unreported == number);
    ASSERT((number <= w->committed) == (result == FRAMES_HEADER_AGAIN));
    if (at < HEADER) {
        ASSERT(at <= f->header_len);
        ASSERT(at + bytes.len <= HEADER);
        memcpy(f->header + at, bytes.data, bytes.len);
        f->header_len = at + bytes.len;
        w->unreported = number;
    } else {
        ASSERT(number > w->committed);
        ASSERT(at - HEADER <= f->page_len);
        f->page_len = at - HEADER + bytes.len;
        ASSERT(f->page_len <= PAGE);
        ASSERT(result == FRAMES_COMPLETE || f->header_len < HEADER || f->page_len < PAGE);
    }
    if (result == FRAMES_COMPLETE) {
        ASSERT(f->page_len == PAGE);
        ASSERT(out.page > 0);
        w->tail = number;
        w->committed = out.page_count ? number : w->committed;
    }
    if (result != FRAMES_NOTHING)
        report_check(w, number, &out);
    return result;
}

static void rewind_to_commit(struct wal *w)
{
    mount_frames_rewind(&w->parser, w->committed);
    w->tail = w->committed;
    w->unreported = 0;
    memset(w->frames + w->committed + 1, 0, (FRAMES_MAX + 1 - w->committed) * sizeof(struct frame));
}

/* ---- arbitrary writes ------------------------------------------------------------------------ */

static uint8_t content[2 * WAL_FRAME_BYTES]; /* allowed global: each write sets what matters */

static void any_step(struct wal *w)
{
    static const size_t places[] = {0, HEADER, 0, HEADER, 1, 4, HEADER + 1, WAL_FRAME_BYTES - 1};
    const size_t at = places[draw(w, 8)], left = (at < HEADER ? HEADER : WAL_FRAME_BYTES) - at;
    const size_t lengths[] = {left, left, left - 1, left + 1, 0, 1, 4, WAL_FRAME_BYTES};
    const size_t len = lengths[draw(w, 8)];
    const uint32_t where = draw(w, 8), values = draw(w, 16);
    /* The last distance is 0 in 32 bits. */
    const int64_t distances[] = {0, 0, -1, -2, -3, -FRAMES_MAX, 1, INT64_C(1) << 32};
    const int64_t offset = WAL_HEADER_BYTES + (w->tail + distances[where]) * WAL_FRAME_BYTES;

    put_be32(content, values % 4);
    put_be32(content + 4, values / 12);
    if (checked_write(w, slice_of(content, len), (uint64_t)offset + at) == FRAMES_REFUSED)
        rewind_to_commit(w);
}

/* ---- a model of SQLite ----------------------------------------------------------------------- */

static enum mount_frames_result part_write(struct wal *w, uint32_t frame, bool header, bool divides)
{
    const uint64_t offset = wal_frame_offset(frame) + (header ? 0 : HEADER);
    const uint32_t len = header ? HEADER : PAGE, first = divides ? draw(w, len) : 0;

    if (first)
        ASSERT(checked_write(w, slice_of(content, first), offset) == FRAMES_NOTHING);
    return checked_write(w, slice_of(content + first, len - first), offset + first);
}

static void frame_write(struct wal *w, uint32_t frame, bool commits, bool divides)
{
    put_be32(content, 1 + draw(w, 256));
    put_be32(content + 4, commits ? 256 : 0);
    ASSERT(part_write(w, frame, !w->page_first, divides) == FRAMES_NOTHING);
    ASSERT(part_write(w, frame, w->page_first, divides) == FRAMES_COMPLETE);
}

static void sqlite_step(struct wal *w)
{
    const uint32_t first = w->committed + 1, earlier = first + draw(w, w->tail + 2 - first);
    const uint32_t dice = draw(w, 32);
    const bool overwrites = dice % 4 == 0, commits = dice % 4 == 1, rolled_back = dice / 4 % 4 == 0;

    if (overwrites && earlier <= w->tail)
        ASSERT(part_write(w, earlier, false, false) == FRAMES_NOTHING);
    else
        frame_write(w, rolled_back ? earlier : w->tail + 1, commits, false);
    for (uint32_t frame = earlier; commits && frame <= w->tail; frame++) /* new checksums */
        ASSERT(part_write(w, frame, true, false) == FRAMES_HEADER_AGAIN);
    if (commits && dice >= 16) /* it fills the sector */
        frame_write(w, w->tail + 1, true, true);
}

static void run(struct slice input, void (*step)(struct wal *w))
{
    struct wal w = {.input = input};

    w.page_first = draw(&w, 2);
    w.committed = draw(&w, 4);
    rewind_to_commit(&w);
    while (w.input.len > 0 && w.tail < FRAMES_MAX)
        step(&w);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    run(slice_of(data, size), sqlite_step);
    run(slice_of(data, size), any_step);
    return 0;
}
