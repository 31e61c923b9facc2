/* wire_privileges.c — lists of privileges (rq/wire/privileges.h). */
#include <rq/wire/privileges.h>

#include <rq/util/assert.h>

void wire_privileges_begin(struct buf *list)
{
    wire_privileges_add(list, 0, slice_str(""));
}

void wire_privileges_add(struct buf *list, unsigned actions, struct slice table)
{
    ASSERT(actions <= (WIRE_ACTION_SELECT | WIRE_ACTIONS_WRITE));
    (void)buf_append_byte(list, (uint8_t)actions);
    (void)buf_append_slice(list, table);
    (void)buf_append_byte(list, '\0');
}

bool wire_privileges_next(struct slice *rest, struct wire_privilege *out)
{
    const uint8_t *end = rest->len > 1 ? memchr(rest->data + 1, '\0', rest->len - 1) : NULL;

    if (!end || rest->data[0] > (WIRE_ACTION_SELECT | WIRE_ACTIONS_WRITE))
        return false;
    *out = (struct wire_privilege){.actions = rest->data[0], .table = (const char *)rest->data + 1};
    *rest = slice_of(end + 1, rest->len - (size_t)(end + 1 - rest->data));
    return true;
}

bool wire_privileges_are_valid(struct slice list)
{
    struct wire_privilege ignored;

    if (list.len > WIRE_PRIVILEGES_MAX)
        return false;
    while (list.len > 0)
        if (!wire_privileges_next(&list, &ignored))
            return false;
    return true;
}

unsigned wire_privileges_actions(struct slice list, const char *table)
{
    const struct slice name = slice_str(table);
    unsigned actions = 0;

    for (struct wire_privilege g; wire_privileges_next(&list, &g);)
        if (g.table[0] == '\0' || slice_equal_str_nocase(name, g.table))
            actions |= g.actions;
    return actions;
}

/* Adds each privilege of `list`, as far as `other` allows it. */
static void narrowed_add(struct slice list, struct slice other, struct buf *out)
{
    for (struct wire_privilege g; wire_privileges_next(&list, &g);)
        wire_privileges_add(out, g.actions & wire_privileges_actions(other, g.table),
                            slice_str(g.table));
}

int wire_privileges_intersect(struct slice a, struct slice b, struct buf *out)
{
    ASSERT(a.len > 0 && b.len > 0);
    if (slice_equal(a, b))
        return buf_append_slice(out, a);
    narrowed_add(a, b, out);
    narrowed_add(b, a, out);
    return out->failed;
}
