/* local.h — what the module `local` needs of a node besides node_submit (rq/local.h). LOOP. */
#ifndef RQ_NODE_LOCAL_H
#define RQ_NODE_LOCAL_H

#include <rq/db/local.h>
#include <rq/node.h>

struct node_observer {                  /* its functions must not change the node */
    void (*leader_changed)(void *ctx);  /* or the term */
    void (*catalog_changed)(void *ctx); /* before the reply to that change */
    void (*database_changed)(void *ctx, const char *name, uint64_t index);
    void *ctx;
};
void node_observe(struct node *n, const struct node_observer *o); /* borrowed until node_destroy */
/* Returns the configuration with its defaults filled in, borrowed until node_destroy. */
const struct node_config *node_config_get(const struct node *n);

struct node_attachment {
    struct wire_version version; /* the published one */
    uint64_t changed_index;      /* the last entry in which a client changed the database */
    bool is_new;                 /* the result of db_local_attach */
    bool leads; /* this node is the leader, and has applied the entries of earlier terms */
};
/* Attaches r to a database. Call it inside of the reply to a request with `attaches`. Returns false if
 * the database cannot be read now, as during a load. */
bool node_attach(struct node *n, uint64_t database_id, struct db_local *r,
                 struct node_attachment *out) MUST_USE;

#endif
