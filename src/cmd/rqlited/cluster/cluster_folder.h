/* cluster_folder.h — the folder with the keys and the configuration of a cluster
 * (reference/security.md, "The cluster folder"). A tool collects its changes in memory, and they are
 * written only if it succeeds. For run() of a tool; arguments are borrowed, and an error comes with
 * `why`. */
#ifndef RQ_CLUSTER_FOLDER_H
#define RQ_CLUSTER_FOLDER_H

#include <rq/env.h>
#include <rq/util/buf.h>
#include <rq/util/mem.h>

struct cluster_folder {
    struct env *env;
    const char *path;
    /* private */
    int lock_fd; /* -1: the folder is created by cluster_folder_close */
    struct arena texts;
    struct cluster_file *files;
};

enum cluster_folder_use {
    CLUSTER_FOLDER_NEW,      /* it must be missing or empty */
    CLUSTER_FOLDER_EXISTING, /* other tools cannot open it meanwhile */
};
/* Call cluster_folder_close also after an error. */
int cluster_folder_open(struct cluster_folder *f, struct env *e, const char *path,
                        enum cluster_folder_use use, struct err_text *why) MUST_USE;
/* If rc is 0, writes the changes. Returns rc, or the error of that; then no file was added. */
int cluster_folder_close(struct cluster_folder *f, int rc, struct err_text *why) MUST_USE;

/* Returns a text that is valid until cluster_folder_close. */
char *cluster_folder_text(struct cluster_folder *f, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Returns 2 * bytes random hexadecimal digits, valid as long. bytes: 8, 16, 24 or 32. */
const char *cluster_folder_random(struct cluster_folder *f, size_t bytes);

/* These two see the changes. *out is followed by a NUL, and is valid until that file is changed. */
bool cluster_folder_has(struct cluster_folder *f, const char *name);
int cluster_folder_read(struct cluster_folder *f, const char *name, struct slice *out,
                        struct err_text *why) MUST_USE;
/* The same for a file that may have been saved by an editor: *out has no byte order mark. */
int cluster_folder_read_text(struct cluster_folder *f, const char *name, struct slice *out,
                             struct err_text *why) MUST_USE;

/* Each returns an empty buffer for the content; its errors are reported by cluster_folder_close.
 * If a file to be added exists, nothing is written, so keys are always added, never replaced. */
struct buf *cluster_folder_add(struct cluster_folder *f, const char *name);
struct buf *cluster_folder_replace(struct cluster_folder *f, const char *name);

#endif
