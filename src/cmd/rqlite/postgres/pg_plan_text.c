/* pg_plan_text.c — texts that last as long as a plan. */
#include "pg_plan.h"

#include <rq/util/text.h>

const char *pg_plan_keep(struct pg_plan *plan, struct slice text)
{
    const char *copy = arena_dup(&plan->arena, text.data, text.len);

    plan->lacks_memory |= !copy;
    return text_or(copy, "");
}

const char *pg_plan_keep_buf(struct pg_plan *plan, const struct buf *text)
{
    plan->lacks_memory |= text->failed != 0;
    return pg_plan_keep(plan, buf_slice(text));
}

const char *pg_plan_member_name(struct pg_plan *plan, const struct pg_table *t, struct slice member)
{
    struct buf name;

    buf_init(&name, PG_TEXT_BYTES_MAX);
    (void)buf_printf(&name, "%s.", t->name);
    (void)buf_append_slice(&name, member);
    const char *kept = pg_plan_keep_buf(plan, &name);
    buf_fini(&name);
    return kept;
}
