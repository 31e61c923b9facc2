/* json_tree.c — connects cJSON to util/mem.h. */
#include <rq/json/tree.h>

#include <rq/util/mem.h>

/* The hooks belong to the process, which may be another program that uses cJSON too. */
static void hooks_set(void)
{
    cJSON_Hooks hooks = {.malloc_fn = mem_alloc, .free_fn = mem_free};

    if (mem_is_under_test())
        cJSON_InitHooks(&hooks);
}

cJSON *json_tree_object(void)
{
    hooks_set();
    return cJSON_CreateObject();
}

cJSON *json_tree_parse(struct slice text)
{
    hooks_set();
    return cJSON_ParseWithLength((const char *)text.data, text.len);
}
