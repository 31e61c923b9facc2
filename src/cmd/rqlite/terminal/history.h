/* history.h — stores the inputs of this and earlier sessions, in memory and in a file with one
 * entry per line (reference/shell.md, "History"). */
#ifndef RQ_SHELL_HISTORY_H
#define RQ_SHELL_HISTORY_H

#include <rq/util/buf.h>

struct history; /* type of libedit */

struct past {
    struct history *entries; /* for libedit; newest first */
    char *path;              /* path of the file; NULL: no file */
    long size;               /* maximum number of entries, in memory and in the file */
};

/* Reads the file in $HOME. RQLITE_HISTFILESIZE sets the size; 0 or less removes the file at the
 * end. keep: false: no file is used. */
void past_init(struct past *p, bool keep);
/* Writes the file again, with the entries that other shells have added, limited to its size. */
void past_fini(struct past *p);
/* Adds a line, also to the file. Blank lines, lines that begin with a space or contain credentials,
 * and a repetition of the last one are skipped. Pasted lines become one entry. */
void past_add(struct past *p, struct slice line);
/* Returns the n-th entry, 0 is the newest; NULL: none. Valid until the next past_add. */
const char *past_at(const struct past *p, int n);
/* Appends the entries that contain part, oldest first, as numbered lines. */
void past_list(const struct past *p, const char *part, struct buf *out);

#endif
