/* line_map.c — keeps a mark wherever the lines of a script stop following the positions. */
#include "line_map.h"

#include <rq/util/text.h>

struct mark {
    uint64_t position, line;
    size_t file_offset; /* in `files` */
};

void line_map_init(struct line_map *m)
{
    buf_init(&m->marks, SIZE_MAX / 4);
    buf_init(&m->files, SIZE_MAX / 4);
}

void line_map_fini(struct line_map *m)
{
    buf_fini(&m->marks);
    buf_fini(&m->files);
}

/* Finds the last mark at or before the position. */
static bool mark_find(const struct line_map *m, uint64_t position, struct mark *mark)
{
    if (m->marks.failed || m->files.failed)
        return false;
    for (size_t end = buf_len(&m->marks); end > 0; end -= sizeof(*mark)) {
        memcpy(mark, buf_slice(&m->marks).data + end - sizeof(*mark), sizeof(*mark));
        if (mark->position <= position)
            return true;
    }
    return false;
}

static const char *file_of(const struct line_map *m, const struct mark *mark)
{
    return (const char *)buf_slice(&m->files).data + mark->file_offset;
}

void line_map_add(struct line_map *m, uint64_t position, const struct place *place)
{
    struct mark mark = {position, place->line, buf_len(&m->files)}, last;

    if (!mark_find(m, position, &last) || strcmp(file_of(m, &last), place->file) != 0)
        (void)buf_append(&m->files, place->file, strlen(place->file) + 1);
    else if (last.line + (position - last.position) != place->line)
        mark.file_offset = last.file_offset;
    else
        return;
    (void)buf_append(&m->marks, &mark, sizeof(mark));
}

bool line_map_find(const struct line_map *m, uint64_t position, struct place *place)
{
    struct mark mark;

    if (!mark_find(m, position, &mark))
        return false;
    (void)text_copy(place->file, sizeof(place->file), slice_str(file_of(m, &mark)));
    place->line = mark.line + (position - mark.position);
    return true;
}

uint64_t line_map_take_line(struct slice *error)
{
    struct slice rest = *error;
    uint64_t line = 0;

    if (!text_take(&rest, "line ") || !text_number(text_cut(&rest, ':'), UINT64_MAX, &line))
        return 0;
    *error = slice_trim(rest);
    return line;
}
