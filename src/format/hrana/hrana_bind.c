/* hrana_bind.c — puts the arguments of a statement into the order of its parameters. The numbers of
 * the parameters follow https://sqlite.org/lang_expr.html#varparam. */
#include "hrana_int.h"

#include <rq/limits.h>
#include <rq/sql/variables.h>

struct slot {
    struct slice name;              /* of the parameter; empty: none */
    const struct wire_param *value; /* NULL: none yet */
};

/* Gives each parameter the argument with its name, or else with its name without the prefix. */
static int named_assign(const struct hrana_statement *s, const struct names *parameters,
                        struct arena *arena, struct slot *slots, struct err_text *why)
{
    struct names arguments;

    if (names_init(&arguments, s->param_count, arena))
        return ERR_NOMEM;
    for (uint32_t i = 0; i < s->param_count; i++) {
        const struct slice name = s->params[i].name;
        if (name.len == 0)
            continue;
        struct names_entry *argument = names_add(&arguments, name);
        if (argument->number != 0)
            return err_set(why, ERR_INVALID, "more than one value for parameter %.*s",
                           (int)name.len, (const char *)name.data);
        argument->number = i + 1;
    }
    for (const struct names_entry *p = parameters->at; p < parameters->at + parameters->count;
         p++) {
        if (p->number == 0)
            continue;
        uint32_t found = names_find(&arguments, p->text);
        if (found == 0)
            found = names_find(&arguments, slice_of(p->text.data + 1, p->text.len - 1));
        slots[p->number - 1].name = p->text;
        if (found != 0)
            slots[p->number - 1].value = &s->params[found - 1];
    }
    return 0;
}

/* A parameter without a named argument takes the argument at its position. */
static int values_assign(struct hrana_statement *s, const struct slot *slots, uint32_t count,
                         struct wire_param *values, struct err_text *why)
{
    static const struct wire_param null = {.type = WIRE_NULL};
    const bool explains = sql_classify(s->text.sql) == SQL_CLASS_EXPLAIN;

    for (uint32_t i = 0; i < count; i++) {
        const bool positional = i < s->param_count && s->params[i].name.len == 0;
        const struct wire_param *value = slots[i].value;
        if (value && positional)
            return err_set(why, ERR_INVALID, "parameter %.*s has a positional and a named value",
                           (int)slots[i].name.len, (const char *)slots[i].name.data);
        if (positional)
            value = &s->params[i];
        if (!value && !explains && slots[i].name.len > 0)
            return err_set(why, ERR_INVALID, "value for parameter %.*s not found",
                           (int)slots[i].name.len, (const char *)slots[i].name.data);
        if (!value && !explains)
            return err_set(why, ERR_INVALID, "value for parameter %u not found", i + 1);
        values[i] = value ? *value : null;
        values[i].name = slice_of(NULL, 0);
    }
    s->params = values;
    s->param_count = count;
    return 0;
}

int hrana_bind(struct hrana_statement *s, struct arena *arena, struct err_text *why)
{
    struct sql_variables parameters;
    int rc = sql_variables_read(s->text.sql, arena, &parameters);
    const uint32_t count = parameters.slot_count;

    if (rc)
        return rc;
    if (count > LIMIT_PARAMS_PER_STATEMENT)
        return err_set(why, ERR_INVALID, "a statement can have %d parameters",
                       LIMIT_PARAMS_PER_STATEMENT);
    if (s->param_count > count)
        return err_set(why, ERR_INVALID, "too many parameters, expected %u found %u", count,
                       s->param_count);
    if (s->param_count == count && (count == 0 || s->params[count - 1].name.len == 0))
        return 0; /* each parameter has a positional argument */
    /* With ?NNN a few bytes of text would cost the memory and time of thousands of parameters. */
    if (count - s->param_count > s->text.sql.len)
        return err_set(why, ERR_INVALID, "too few parameters, expected %u found %u", count,
                       s->param_count);
    struct slot *slots = arena_alloc(arena, count * sizeof(*slots));
    struct wire_param *values = arena_alloc(arena, count * sizeof(*values));
    if (!slots || !values)
        return ERR_NOMEM;
    memset(slots, 0, count * sizeof(*slots));
    rc = named_assign(s, &parameters.names, arena, slots, why);
    return rc ? rc : values_assign(s, slots, count, values, why);
}
