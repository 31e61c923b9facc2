/* statement_table.h — keeps the totals of statements within limits of memory. Each database that
 * has executed a statement has a table, which belongs to its record in the catalog. LOOP. */
#ifndef RQ_NODE_STATEMENT_TABLE_H
#define RQ_NODE_STATEMENT_TABLE_H

#include <rq/limits.h>
#include <rq/node/statements.h>
#include <rq/util/list.h>

enum { STATEMENT_TABLE_BYTES = 512 * 1024 };

struct statement_tables {
    struct list all;
    uint64_t count;
    uint64_t bytes, bytes_max;       /* of all entries */
    struct statement_entry **chains; /* one hash table for all databases; NULL: not needed yet */
};

/* bytes_max: of all tables together. */
void statement_tables_init(struct statement_tables *all, uint64_t bytes_max);
void statement_tables_fini(struct statement_tables *all); /* before the records are freed */
void statement_tables_usage(const struct statement_tables *all, limit_usage_fn *visit, void *ctx);

bool statement_table_has(const struct statement_tables *all, const struct catalog_record *database,
                         uint64_t id);
/* Adds calls. text: for a new entry, copied; if it is empty, or there is no room, they are omitted. */
void statement_table_add(struct statement_tables *all, struct catalog_record *database,
                         const struct db_call *call, struct slice text, uint64_t now_ns);

#endif
