/* node_config.h — the settings of the node that follow from the flags. */
#ifndef RQ_DAEMON_NODE_CONFIG_H
#define RQ_DAEMON_NODE_CONFIG_H

#include "raft_timeouts.h"
#include <rq/daemon.h>

/* The result borrows texts of f and c. The caller adds the directory, the secrets and the state of
 * the start. */
struct node_config node_config_of_flags(const struct flags *f, const struct daemon_config *c,
                                        const struct raft_timeouts *timing);
/* docs/reference/flags.md: case-insensitive; unknown values mean INFO. */
enum node_raft_log node_config_raft_log(const char *text);

#endif
