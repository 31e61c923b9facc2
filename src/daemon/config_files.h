/* config_files.h — checks the configuration that a node reads late or only in rare cases, before
 * the node has written anything. */
#ifndef RQ_DAEMON_CONFIG_FILES_H
#define RQ_DAEMON_CONFIG_FILES_H

#include <rq/cluster.h>
#include <rq/daemon/flags.h>

/* Reads -auto-backup, -auto-restore and -disco-config. Returns 0, or ERR_INVALID with the text of
 * the fatal log line. run() */
int config_files_check(struct env *e, const struct flags *f, const struct cluster_options *cluster,
                       struct err_text *why) MUST_USE;

#endif
