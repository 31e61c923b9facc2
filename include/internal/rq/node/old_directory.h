/* old_directory.h — recognizes a data directory from before release 1.2 (docs/decisions/0047). */
#ifndef RQ_NODE_OLD_DIRECTORY_H
#define RQ_NODE_OLD_DIRECTORY_H

#include <rq/env.h>

/* Call it before anything in dir is changed. It only reads, and needs no lock. In run().
 *   returns  ERR_VERSION  with `why`: release 1.2 has not converted the directory, or a newer release has
 *                         written its catalog
 *            0            otherwise, also if files are missing, damaged or unreadable */
int old_directory_check(struct env *e, const char *dir, struct err_text *why) MUST_USE;

#endif
