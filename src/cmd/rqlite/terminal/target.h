/* target.h — replaces a file atomically: its new content becomes visible when it is complete. */
#ifndef RQ_SHELL_TARGET_H
#define RQ_SHELL_TARGET_H

#include <limits.h>
#include <rq/util/err.h>
#include <stdio.h>

struct target {
    FILE *file; /* write here */
    /* private; "": path is not a regular file and is written directly */
    char temporary[PATH_MAX + 8];
    const char *path; /* borrowed */
};

/* Creates a temporary file next to path. Returns 0, or ERR_IO with a text; no file
 * remains then. */
int target_open(struct target *t, const char *path, struct err_text *why) MUST_USE;
/* Syncs the content and renames the file. After a failure path is unchanged. */
int target_commit(struct target *t, struct err_text *why) MUST_USE;
/* Removes the temporary file; path is unchanged. */
void target_abort(struct target *t);

/* Creates a file with mode 0600 in TMPDIR, and opens it for writing and reading. path: gets its
 * name, which the caller unlinks; NULL: the file has no name. Returns NULL and sets errno if it
 * fails. */
FILE *target_temporary(char path[PATH_MAX]);

#endif
