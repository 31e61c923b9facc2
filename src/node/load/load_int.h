/* load_int.h — loads a database file or a dump that a client sends. This is what the rest of the
 * node uses; node_load_int.h has the state of one load. LOOP. */
#ifndef RQ_NODE_LOAD_INT_H
#define RQ_NODE_LOAD_INT_H

#include "slot_int.h"
#include <rq/limits.h>

enum { NODE_UPLOADS = 1 + LIMIT_LOADS };
struct node_uploads {
    struct node_upload *at[NODE_UPLOADS]; /* NULL: free; the first is for `default` */
    uint32_t count;
    struct {
        uint64_t term, index, ns;
    } searched; /* when this leader last looked for abandoned incomplete databases */
};

void node_upload_stop(struct node *n);
/* Returns true if a load keeps d open for work that ends by itself, unlike the SQL of a dump. */
bool node_upload_needs_place(const struct database *d);
void node_upload_end_turn(const struct database *d); /* ends a load that executes a dump for d */
void node_upload_check_catalog(struct node *n);      /* after it has changed, and at intervals */
/* Removes files of a crashed process. LOG. */
void node_upload_remove_leftovers(struct node *n);

#endif
