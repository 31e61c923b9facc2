/* env_replace.h — replaces a small file durably. run() of any lane. */
#ifndef RQ_ENV_REPLACE_H
#define RQ_ENV_REPLACE_H

#include <rq/env.h>

/* Gives the file at path this content, or creates it. Its directory must exist. After a crash or an error,
 * the file is as before or has the new content, and "PATH.new" may be left, which the next call removes.
 *
 * Returns 0 when the content is durable, or the error of a file. *sync_failed, unless NULL: that error is
 * from a sync, which some callers must not survive (env_file_sync). */
int env_file_replace(struct env *e, const char *path, struct slice content,
                     bool *sync_failed) MUST_USE;

#endif
