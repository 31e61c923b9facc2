/* request_memory.c — the accounts of the databases in the memory budget
 * (internals/runtime.md, "The memory budget"). */
#include "request_module_int.h"

#include <rq/db/memory.h>

uint64_t node_database_id(const struct node *n, struct slice name)
{
    if (name.len == 0 || slice_equal_str(name, WIRE_DEFAULT_DATABASE))
        return 0;
    const struct catalog_record *record = catalog_find(&n->catalog, name);
    return record ? record->database.id : NODE_UNKNOWN_DATABASE;
}

struct mem_budget *node_memory_budget(const struct node *n)
{
    return n ? n->config.db.budget : NULL;
}

struct mem_account *node_memory_account(const struct node *n, uint64_t database_id,
                                        enum node_memory_use use)
{
    return mem_budget_account(node_memory_budget(n), database_id * 2 + use);
}

const char *request_memory_owner(const struct node *n, const struct mem_account *a)
{
    const uint64_t id = a->key / 2;
    const struct catalog_record *record = catalog_find_id(&n->catalog, id);

    return record ? record->database.name : "(unknown)";
}

struct mem_scope request_memory_enter(const struct node *n, struct slice database,
                                      enum mem_mode mode)
{
    return mem_enter(node_memory_account(n, node_database_id(n, database), NODE_MEMORY_EXECUTION),
                     mode);
}

struct mem_scope request_memory_enter_node(const struct node *n)
{
    return mem_enter(n->config.db.budget ? &n->config.db.budget->of_node : NULL, MEM_COUNTED);
}

void request_memory_leave(struct request_pending *req, struct mem_scope outer)
{
    if (mem_leave(outer) && req->rc == ERR_NOMEM)
        (void)node_memory_refusal(req->node, req->args.f.database, &req->why);
}

const char *node_memory_refusal(const struct node *n, struct slice database, struct err_text *out)
{
    const struct slice name = database.len > 0 ? database : slice_str(WIRE_DEFAULT_DATABASE);

    (void)err_set(
        out, 0,
        "not enough memory: the database \"%.*s\" would exceed its share of the node's budget "
        "of %llu MB; try again later, or with less data at a time",
        (int)name.len, (const char *)name.data,
        (unsigned long long)db_memory_plan(&n->config.db)->budget >> 20);
    return out->text;
}
