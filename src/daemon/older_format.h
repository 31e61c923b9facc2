/* older_format.h — recognizes a data directory from before release 1.1.0. */
#ifndef RQ_DAEMON_OLDER_FORMAT_H
#define RQ_DAEMON_OLDER_FORMAT_H

#include <rq/env.h>

/* Only reads. Returns false for files that are damaged or unreadable, which the node reports when it
 * opens them. In run(). */
bool older_format_is_in(struct env *e, const char *dir);

#endif
