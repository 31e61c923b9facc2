/* sql_variables.c — finds the slot of each variable in a statement. */
#include <rq/sql/variables.h>

#include <rq/limits.h>
#include <rq/util/assert.h>

/* Returns an empty slice at the end of the text. */
static struct slice variable_next(struct sql_tokens *t)
{
    struct sql_token token;

    do
        token = sql_tokens_next(t);
    while (token.kind != SQL_TOKEN_VARIABLE && token.kind != SQL_TOKEN_END);
    return token.kind == SQL_TOKEN_VARIABLE ? token.text : slice_of(NULL, 0);
}

int sql_variables_read(struct slice statement, struct arena *arena, struct sql_variables *out)
{
    /* Each slot can have both a name and a number. */
    constexpr size_t most = 2 * (size_t)LIMIT_PARAMS_PER_STATEMENT + 1;
    struct sql_tokens t;
    struct slice variable;
    size_t named = 0;

    out->slot_count = 0;
    for (sql_tokens_init(&t, statement); (variable = variable_next(&t)).len > 0;) {
        named += variable.len > 1;
        out->slot_count += variable.len == 1;
    }
    if (names_init(&out->names, named < most ? named : most, arena))
        return ERR_NOMEM;
    if (named == 0)
        return 0;
    out->slot_count = 0;
    for (sql_tokens_init(&t, statement); (variable = variable_next(&t)).len > 0;) {
        if (out->names.count == most) {
            out->slot_count = LIMIT_PARAMS_PER_STATEMENT + 1;
            return 0;
        }
        struct names_entry *name = variable.len > 1 ? names_add(&out->names, variable) : NULL;
        if (name && name->number != 0)
            continue;
        const uint32_t number =
            name && variable.data[0] == '?' ? sql_variable_number(variable) : out->slot_count + 1;
        if (name)
            name->number = number;
        out->slot_count = number > out->slot_count ? number : out->slot_count;
    }
    return 0;
}

int sql_variables_unname(struct slice statement, const struct sql_variables *v, struct buf *out)
{
    const uint8_t *copied = statement.data;
    struct sql_tokens t;
    struct slice variable;
    uint32_t highest = 0;

    ASSERT(v->slot_count <= LIMIT_PARAMS_PER_STATEMENT);
    for (sql_tokens_init(&t, statement); (variable = variable_next(&t)).len > 0;) {
        const uint32_t number = variable.len > 1 ? names_find(&v->names, variable) : highest + 1;
        (void)buf_append(out, copied, (size_t)(variable.data - copied));
        /* The space separates it from a digit that may follow a name such as $a(b). */
        if (number == highest + 1)
            (void)buf_append_str(out, "? ");
        else
            (void)buf_printf(out, "?%u ", number);
        copied = variable.data + variable.len;
        highest = number > highest ? number : highest;
    }
    return buf_append(out, copied, (size_t)(statement.data + statement.len - copied));
}
