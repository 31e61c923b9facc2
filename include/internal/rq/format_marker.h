/* format_marker.h — the empty file `format.N` says that its directory may contain data of version N
 * (internals/formats.md, "Newer data is refused untouched"). Version 1 has no marker. A directory has
 * the markers of all its versions, so a program looks only for the first one that it does not support.
 * run() of any lane. */
#ifndef RQ_FORMAT_MARKER_H
#define RQ_FORMAT_MARKER_H

#include <rq/env.h>

/* Call it before anything in the directory is changed; the directory need not exist. Returns 0, or with
 * `why` ERR_VERSION: it may contain data of a version above version_max; ERR_IO: that is not known. */
int format_marker_check(struct env *e, const char *dir, unsigned version_max,
                        struct err_text *why) MUST_USE;
/* Creates the markers up to this version. Returns 0 when the markers are durable; or the error
 * of a file, after which the call can be repeated. */
int format_marker_write(struct env *e, const char *dir, unsigned version) MUST_USE;

#endif
