/* unpack.h — reads the files of a zip or tar.gz archive that is in memory and has no directories.
 * Pure; any thread. The archive is untrusted input (reference/daemon.md, "Extensions").
 *
 * The extensions module calls it. It reports only regular files with plain names, so no entry
 * can lead out of the target folder, and it limits the total size of their content. */
#ifndef RQ_UNPACK_H
#define RQ_UNPACK_H

#include <rq/util/buf.h>

enum { UNPACK_NAME_MAX = 255 };

struct unpack {
    uint32_t bytes_max; /* of all content after decompression */
    /* Called for each file. name: 1 to UNPACK_NAME_MAX bytes without '/', not "." or "..". Both
     * arguments are borrowed. An error ends the iteration; the callback fills why. */
    int (*file)(void *ctx, const char *name, struct slice content, struct err_text *why);
    void *ctx;
};

/* Both return 0; ERR_INVALID, ERR_TOO_BIG, ERR_NOMEM with `why`; or the error of file(). Before an
 * error, file() may have been called for some files. archive: borrowed; below 4 GB.
 * In a build without libarchive, they always return ERR_NOT_SUPPORTED with `why`. */
int unpack_zip(struct slice archive, const struct unpack *u, struct err_text *why) MUST_USE;
int unpack_tar_gz(struct slice archive, const struct unpack *u, struct err_text *why) MUST_USE;

#endif
