/* line_map.h — finds the place in a script from which a statement of a request has come. */
#ifndef RQ_SHELL_LINE_MAP_H
#define RQ_SHELL_LINE_MAP_H

#include <rq/util/buf.h>

struct place {
    char file[512]; /* for messages; "": the input is no script */
    uint64_t line;  /* from 1 */
};

/* A position is the index of a statement in a JSON array, or its first line in a text. */
struct line_map { /* private */
    struct buf marks;
    struct buf files;
};

void line_map_init(struct line_map *m);
void line_map_fini(struct line_map *m); /* m may be all zero */
/* Positions must increase. Consecutive lines at consecutive positions take no memory. */
void line_map_add(struct line_map *m, uint64_t position, const struct place *place);
/* Returns false, and leaves *place as it is, if the position precedes all that were added. */
bool line_map_find(const struct line_map *m, uint64_t position, struct place *place);

/* Removes the "line N: " with which an error of /db/load begins, and returns N; 0 if it has none. */
uint64_t line_map_take_line(struct slice *error);

#endif
