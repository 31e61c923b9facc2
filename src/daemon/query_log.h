/* query_log.h — the value of -query-log (reference/daemon.md, "The log"). */
#ifndef RQ_DAEMON_QUERY_LOG_H
#define RQ_DAEMON_QUERY_LOG_H

#include <rq/db.h>
#include <rq/env.h>

/* value: "", "stderr", or the path of a configuration file, which is read now. Returns 0, or an error
 * with `why`. */
int query_log_load(struct env *e, const char *value, struct db_query_log *out,
                   struct err_text *why) MUST_USE;

#endif
