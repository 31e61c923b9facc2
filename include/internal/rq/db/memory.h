/* db/memory.h — the shares of memory that apply to a database now. Any thread. */
#ifndef RQ_DB_MEMORY_H
#define RQ_DB_MEMORY_H

#include <rq/db.h>

/* The plan of a budget follows the limit of the process; c->memory has the shares of the start. */
static inline const struct mem_plan *db_memory_plan(const struct db_config *c)
{
    return c->budget ? &c->budget->plan : &c->memory;
}

#endif
