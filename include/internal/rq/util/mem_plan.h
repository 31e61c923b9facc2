/* mem_plan.h — all shares of a node's memory, computed from the limit of its process
 * (internals/runtime.md, "The memory budget"). /status shows them as store.memory.plan.
 *
 * The shares are upper limits of different things, and add up to more than the limit. mem_budget.h
 * keeps the sum of what is in use within `budget`. Pure: any thread. */
#ifndef RQ_UTIL_MEM_PLAN_H
#define RQ_UTIL_MEM_PLAN_H

#include <stdint.h>

/* All are in bytes. If the limit is unknown, those that have no fixed maximum are MEM_UNLIMITED. */
#define MEM_PLAN_SHARES(X)                                                                         \
    X(budget)     /* the limit, without the reserve for the program, the log and malloc */         \
    X(least_work) /* that requests may use, however large the database in memory is */             \
    X(small_work) /* of a database that may also use the reserve */                                \
    X(other_work) /* less than this is in use by others: a database is alone in the budget */      \
    /* Caches. */                                                                                  \
    X(page_cache)    /* of the node; 0 if the limit is unknown */                                  \
    X(changed_pages) /* of the databases on disk; further ones go to a spill file */               \
    X(disk_wal)      /* changed pages of one such database: beyond, writes wait for a snapshot */  \
    X(connection_cache) /* SQLite's own in each connection, and the memory of a sort */            \
    X(write_cache)      /* changed pages of a transaction, before they go to the WAL */            \
    X(pooled_caches)    /* one cache of each open database but `default`, together */              \
    X(idle_caches)      /* of one database: more is freed when memory is short */                  \
    X(idle_database)    /* one that uses more is closed when memory is short */                    \
    X(idle_connections) /* of one database: beyond, those with a large schema are closed */        \
    X(entry_cache)      /* the newest entries of the log */                                        \
    X(statement_tables) /* the statistics by statement */                                          \
    X(schema)           /* of one database; a larger one is refused */                             \
    X(kept_schema)      /* a connection with a larger one is closed when memory is short */        \
    /* Work. */                                                                                    \
    X(query)         /* SQLite's heap for one query */                                             \
    X(write)         /* the same for a write on disk, or for the check of a loaded file */         \
    X(check_cache)   /* the part of it that this check uses as a cache */                          \
    X(load_chunks)   /* of a load; further ones go to a file */                                    \
    X(load_text)     /* SQL text that is loaded by one write */                                    \
    X(large_entries) /* of all databases, while they are replicated */                             \
    X(record)        /* of a transaction that holds the writer */                                  \
    X(socket_input)  /* of one WebSocket */                                                        \
    X(older_pages)   /* of a database for its readers, and as much again for its programs */       \
    /* The pages of `default`, if it is in memory. */                                              \
    X(database_warning) /* the node advises -on-disk */                                            \
    X(database)         /* beyond, only deletions are accepted */                                  \
    X(database_write)   /* beyond, a running write that extends the file is rolled back */         \
    X(wal)              /* beyond, writes wait for a running snapshot */

#define MEM_UNLIMITED UINT64_MAX

/* The fields are atomic because the plan of a budget changes while other threads use it
 * (mem_budget_replan). Two fields can then be of different limits for a moment. */
struct mem_plan {
    _Atomic uint64_t limit; /* 0: unknown */
#define MEM_PLAN_FIELD_(name) _Atomic uint64_t name;
    MEM_PLAN_SHARES(MEM_PLAN_FIELD_)
#undef MEM_PLAN_FIELD_
    /* How many of these the memory at the start allows: their small blocks are not counted. */
    uint64_t open_databases, http_connections;
};

/* limit: the bytes that the process may use; 0: unknown. */
struct mem_plan mem_plan_of(uint64_t limit);

#endif
