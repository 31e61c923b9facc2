/* statements.h — the totals of the statements that this node has executed, for each database
 * (internals/sql.md, "Statistics by statement"). They are in memory only. LOOP. */
#ifndef RQ_NODE_STATEMENTS_H
#define RQ_NODE_STATEMENTS_H

#include <rq/db/calls.h>

struct node;
struct catalog_record;

struct node_statement {
    uint64_t id;
    struct db_call_totals totals;
    uint64_t last_ns;                  /* env_now_ns when the request of its last call arrived */
    uint64_t last_scan_steps;          /* of that call */
    struct slice sql;                  /* normalized */
    uint64_t buckets[DB_CALL_BUCKETS]; /* calls by db_call_bucket */
};

/* database, s: borrowed until the node handles its next event. */
typedef void node_statement_fn(void *ctx, const struct catalog_record *database,
                               const struct node_statement *s);
/* Visits the statements of a database; NULL: of all. Returns the number of calls that no statement
 * contains, because of the limits of memory. */
uint64_t node_statements_visit(const struct node *n, const struct catalog_record *database,
                               node_statement_fn *visit, void *ctx);
/* Deletes the statements of a database; NULL: of all. */
void node_statements_reset(struct node *n, const struct catalog_record *database);

#endif
