/* recovery.h — forms a new cluster after a lost quorum, and lets a cluster replace another one
 * (docs/internals/cluster.md). Both happen only on an order of the operator: a request of
 * `rqlited recover`, or the file raft/peers.json. LOOP thread, except where stated.
 *
 *   ask the old members and list the store ─► plan ─► refuse, wait, or act (rq/node/recovery.h) */
#ifndef RQ_RECOVERY_H
#define RQ_RECOVERY_H

#include <rq/api.h>

struct recovery;
struct auto_backup;

/* Reads raft/peers.json of the data directory `dir`, for the node with this ID. run()
 *   returns  0              *out has the listed members, without store ids
 *            ERR_NOT_FOUND  there is no such file
 *            otherwise      why has rqlite's text, which follows "failed to open store: " */
int recovery_file_read(struct env *e, const char *dir, const char *node_id, struct wire_conf *out,
                       struct err_text *why) MUST_USE;

struct recovery_config {     /* all is borrowed until recovery_destroy */
    const char *dir;         /* the data directory */
    const char *raft_addr;   /* that this node advertises */
    const char *api_url;     /* for the commands that it prints */
    const char *backup_path; /* the file of -auto-backup; "": none */
    /* Of recovery_file_read; NULL: none. The node must have been created with awaits_recovery. */
    const struct wire_conf *listed;
    struct auto_backup *const *backup; /* points to NULL until the backups have started */
    /* Only with `listed`: the node takes part in a cluster again. At most once, in a later turn. */
    void (*settled)(void *ctx);
    void *ctx;
};

/* n: open; borrowed until recovery_stop. Returns NULL without memory. */
struct recovery *recovery_start(struct env *e, struct node *n,
                                const struct recovery_config *config);
/* As api_history.recover. Errors: ERR_BUSY, ERR_NOMEM. */
int recovery_request(struct recovery *r, const struct api_recovery_order *order,
                     api_recovery_done_fn *done, void *ctx, struct err_text *why) MUST_USE;
/* Ends a request. The node may stop after this call. stopped() is called once, in a later turn. Call
 * recovery_destroy after that, and after the node has stopped. */
void recovery_stop(struct recovery *r, void (*stopped)(void *ctx), void *ctx);
void recovery_destroy(struct recovery *r); /* may be NULL */

#endif
