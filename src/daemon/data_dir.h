/* data_dir.h — refuses a data directory with files of another program, before anything in it is
 * changed (reference/daemon.md, "Data directory"). */
#ifndef RQ_DAEMON_DATA_DIR_H
#define RQ_DAEMON_DATA_DIR_H

#include <rq/daemon/flags.h>

#include <rq/env.h>

struct data_dir {
    bool has_state; /* it contains the Raft state of a node */
    bool has_peers; /* and raft/peers.json */
    /* The flags ask for a cluster of one node, and did so when the directory was new. If the log is
     * empty, the node creates that cluster. */
    bool creates_cluster;
    bool owns_extensions; /* the folder "extensions" may be emptied */
    uint64_t tag;         /* for the file of -on-disk-path: db_config.tag */
};

/* Checks the directory and the other paths that the flags make the node write to, and records them
 * as the node's own. Creates the directory if it is missing, and removes the file that the last
 * start created at -on-disk-path. In run().
 *   returns  0 and *out; otherwise why contains the complete log line
 *            ERR_EXISTS: files of another program were found, and nothing was changed
 *            ERR_VERSION: the same for data of a cluster version above version_max, or from before
 *            release 1.0 */
int data_dir_claim(struct env *e, const char *dir, const struct flags *f, uint32_t version_max,
                   struct data_dir *out, struct err_text *why) MUST_USE;

#endif
