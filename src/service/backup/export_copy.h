/* export_copy.h — makes the local file that becomes the export: a copy of `default`, which is compressed and
 * encrypted as configured. */
#ifndef RQ_EXPORT_COPY_H
#define RQ_EXPORT_COPY_H

#include <rq/env_proc.h>
#include <rq/node.h>
#include <rq/objstore.h>

enum { EXPORT_COPY_PATH_MAX = 1024 };

struct export_copy {
    char path[EXPORT_COPY_PATH_MAX];
    uint64_t bytes;
    uint32_t crc, content_crc; /* as in struct export_note */
};

/* Call it in the body of p. After a success, the caller removes the file, which is in the data directory
 * `dir`. After an error none is left, and `why` has the reason. p may be stopping after either.
 *   returns  0
 *            ERR_NOSPC, ERR_IO  another attempt would fail too
 *            another error      of the node; ERR_NOT_LEADER also if it has lost the leadership meanwhile */
int export_copy_make(struct env_proc *p, struct node *n, const char *dir,
                     const struct objstore_config *settings, struct export_copy *out,
                     struct err_text *why) MUST_USE;

#endif
