/* writers.h — the holders of the writers of all databases, and the writes that wait
 * (reference/monitoring.md, "Running requests"; internals/transactions.md, "Ending a holder"). Only
 * the leader has holders. LOOP. */
#ifndef RQ_NODE_WRITERS_H
#define RQ_NODE_WRITERS_H

#include <rq/node.h>
#include <rq/wire/replay.h>

enum { NODE_WRITERS_MAX = 100 };

/* wire_client.program of a batch of the write queue. Unlike a client, it has no address. */
#define NODE_WRITERS_QUEUE_PROGRAM "the write queue"

/* Why a write does not continue. */
struct node_wait {
    const char *reason; /* static; NULL: it does not wait */
    uint64_t blocker;   /* the id of the holder that it waits for; 0: none */
};

/* A holder or a waiting write. Its texts are borrowed for the visit; empty ones are unknown. */
struct node_writer {
    uint64_t id; /* for node_writers_end on this node */
    const char *database, *kind, *state, *user, *last_statement;
    const char *node; /* the member to which the client is connected */
    const struct wire_client *client;
    uint64_t age_ns, idle_ns;
    struct node_wait wait;
    bool can_end;
};

/* The databases that a caller may use. allows() must not call the node. */
struct node_writers_scope {
    bool (*allows)(void *ctx, const char *database);
    void *ctx;
};

enum node_writers_list {
    NODE_WRITERS_HOLDING,   /* what has a writer now, and loads */
    NODE_WRITERS_SUSPENDED, /* concurrent transactions, which keep their claims */
    NODE_WRITERS_WAITING,
};
/* Visits the NODE_WRITERS_MAX oldest entries of a list, oldest first. visit() must not call the node.
 * Returns the number of the other entries. */
uint32_t node_writers_visit(struct node *n, enum node_writers_list list,
                            const struct node_writers_scope *scope,
                            void (*visit)(void *ctx, const struct node_writer *w), void *ctx);
/* Returns why a request of node_running_list waits, if it may write. */
struct node_wait node_writers_wait_of(struct node *n, uint64_t running_id);

/* Ends an entry of any list. Must not be called inside of a reply.
 *   returns  0              nothing of it is kept
 *            ERR_BUSY       it was interrupted, but succeeds if its execution is just complete
 *            ERR_INVALID    it cannot be ended, and continues; with `why`
 *            ERR_NOT_FOUND  the scope has no such entry; with `why` */
int node_writers_end(struct node *n, const struct node_writers_scope *scope, uint64_t id,
                     struct err_text *why) MUST_USE;

/* Returns the setting concurrent_transactions of a database as this node has applied it, or false
 * if the database is not open here. The leader may have another value. */
bool node_transactions_are_concurrent(struct node *n, uint64_t database_id);

/* lost() is called when a leader reports that it has taken the writer from a transaction, which need not
 * be one of this node. It may submit requests. NULL: off. */
typedef void node_writer_lost_fn(void *ctx, const struct wire_writer_lost *lost);
void node_writers_listen(struct node *n, node_writer_lost_fn *lost, void *ctx);

#endif
