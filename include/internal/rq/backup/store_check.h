/* store_check.h — looks at the store of -auto-backup before a node creates a cluster, so that no empty
 * cluster serves beside a backup (docs/internals/cluster.md). A node that joins never needs it. LOOP. */
#ifndef RQ_BACKUP_STORE_CHECK_H
#define RQ_BACKUP_STORE_CHECK_H

#include <rq/node.h>

struct store_check;

enum store_content {
    STORE_UNKNOWN, /* the check runs, the store cannot be read, or its owner answers. It logs why */
    STORE_EMPTY,
    STORE_HAS_BACKUP,
};

/* path: the file of -auto-backup; dir: the data directory. Both are borrowed until store_check_destroy.
 * Starts nothing yet. Returns NULL without memory. */
struct store_check *store_check_create(struct env *e, const char *path, const char *dir);
/* Returns the result of a recent check, and otherwise starts one. n: open; borrowed until it stops. */
enum store_content store_check_result(struct store_check *c, struct node *n);
/* After a result: returns the name of the store, borrowed until the next call. */
const char *store_check_destination(const struct store_check *c);
/* The node may stop after this call. */
void store_check_forget_node(struct store_check *c);
/* stopped() is called once, in a later turn. Call store_check_destroy after that, and after the node has
 * stopped. */
void store_check_stop(struct store_check *c, void (*stopped)(void *ctx), void *ctx);
void store_check_destroy(struct store_check *c); /* may be NULL */

/* Returns true if the files of -auto-restore and -auto-backup name the same place; false also if one of
 * them is invalid. It sends no request. run() */
bool store_check_is_same_place(struct env *e, const char *restore_path, const char *backup_path);

#endif
