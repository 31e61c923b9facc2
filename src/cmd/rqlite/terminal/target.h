/* target.h — the files that the shell writes. They contain data, so only the user can read a new one. A file
 * that exists keeps its mode. */
#ifndef RQ_SHELL_TARGET_H
#define RQ_SHELL_TARGET_H

#include <limits.h>
#include <rq/util/err.h>
#include <stdio.h>

/* Replaces a file atomically: its new content becomes visible when it is complete. */
struct target {
    FILE *file; /* write here */
    /* private; "": path is not a regular file and is written directly */
    char temporary[PATH_MAX + 8];
    char path[PATH_MAX]; /* a symbolic link is resolved, so that it stays a link */
};

/* Creates a temporary file next to path. Returns 0, or ERR_IO with a text; no file
 * remains then. */
int target_open(struct target *t, const char *path, struct err_text *why) MUST_USE;
/* Renames the file, and makes its content and name durable. After a failure, path has its old or its new
 * content. */
int target_commit(struct target *t, struct err_text *why) MUST_USE;
/* Removes the temporary file; path is unchanged. */
void target_abort(struct target *t);

/* Opens a file whose content is visible while it is written. Returns NULL and sets errno if it fails. */
FILE *target_direct(const char *path, bool append);
/* Makes the name of a file or folder durable. Returns 0, or ERR_IO with a text. */
int target_name_sync(const char *path, struct err_text *why) MUST_USE;

/* Creates a file with mode 0600 in TMPDIR, and opens it for writing and reading. path: gets its
 * name, which the caller unlinks; NULL: the file has no name. Returns NULL and sets errno if it
 * fails. */
FILE *target_temporary(char path[PATH_MAX]);

#endif
