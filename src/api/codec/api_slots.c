/* api_slots.c — finds a variable of a statement that gets no value, if objects are among the
 * parameters.
 *
 * An object gives values by name: {"a":1} is for :a, @a and $a
 * (reference/http-api.md, "Parameter values"). rqlite stores NULL for every variable without a value,
 * so a JSON document that was meant as one value would be lost. Called by api_body.c only for
 * statements with objects. No side effects. */
#include "api_int.h"

#include <rq/sql.h>
#include <rq/util/names.h>

static uint32_t variables_count(struct slice statement)
{
    struct sql_tokens tokens;
    struct sql_token t;
    uint32_t count = 0;
    sql_tokens_init(&tokens, statement);
    while ((t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END && t.kind != SQL_TOKEN_ILLEGAL)
        count += t.kind == SQL_TOKEN_VARIABLE;
    return count;
}

struct search {
    const struct api_slots *given;
    struct names by_name;  /* names of the parameters */
    struct names variable; /* slots of the current statement's variables, with their prefix */
    uint32_t from;         /* number of parameters that earlier statements used */
    uint32_t slots;        /* slots of the current statement so far */
};

/* Numbers the variables like SQLite (https://sqlite.org/lang_expr.html#varparam). */
static uint32_t slot_of(struct search *s, struct slice variable)
{
    if (variable.data[0] == '?' && variable.len > 1) {
        uint32_t slot = sql_variable_number(variable);
        if (slot > s->slots)
            s->slots = slot;
        return slot;
    }
    if (variable.data[0] == '?')
        return ++s->slots;
    uint32_t *slot = &names_add(&s->variable, variable)->number;
    if (*slot == 0)
        *slot = ++s->slots;
    return *slot;
}

static bool slot_has_value(struct search *s, uint32_t slot, struct slice variable)
{
    const struct api_slots *g = s->given;
    uint64_t position = (uint64_t)s->from + slot - 1;
    if (position < g->first_named)
        return true;
    if (position < g->count && g->names[position - g->first_named].len == 0)
        return true;
    return variable.data[0] != '?' && variable.len > 1 &&
           names_find(&s->by_name, slice_of(variable.data + 1, variable.len - 1)) != 0;
}

/* Finds the first variable without a value. len 0: none, or too few parameters, which SQLite
 * reports. */
static int statement_search(struct search *s, struct slice statement, struct arena *arena,
                            struct slice *empty)
{
    struct sql_tokens tokens;
    struct sql_token t;
    int rc = names_init(&s->variable, variables_count(statement), arena);
    if (rc != 0)
        return rc;
    s->slots = 0;
    sql_tokens_init(&tokens, statement);
    while ((t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END && t.kind != SQL_TOKEN_ILLEGAL) {
        if (t.kind != SQL_TOKEN_VARIABLE)
            continue;
        uint32_t slot = slot_of(s, t.text);
        if (empty->len == 0 && !slot_has_value(s, slot, t.text))
            *empty = t.text;
    }
    if ((uint64_t)s->from + s->slots > s->given->count)
        *empty = slice_of(NULL, 0);
    s->from += s->slots;
    return 0;
}

static bool begins_with_letter(struct slice name)
{
    uint8_t c = name.data[0];
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c >= 0x80;
}

int api_slots_check(const struct api_slots *given, struct slice sql, struct arena *arena,
                    struct err_text *why)
{
    ASSERT(given->first_named < given->count);
    struct search s = {.given = given};
    struct slice statement, empty = {NULL, 0};
    int rc = names_init(&s.by_name, given->count - given->first_named, arena);
    for (uint32_t i = 0; rc == 0 && i < given->count - given->first_named; i++) {
        if (given->names[i].len > 0 && !begins_with_letter(given->names[i]))
            return 0; /* the statement fails for another reason, reference/http-api.md, "Parameter values" */
        if (given->names[i].len > 0)
            names_add(&s.by_name, given->names[i])->number = 1;
    }
    while (rc == 0 && empty.len == 0 && s.from < given->count && sql_split_next(&sql, &statement))
        rc = statement_search(&s, statement, arena, &empty);
    if (rc != 0 || empty.len == 0)
        return rc;
    return err_set(
        why, ERR_INVALID,
        "no value for %.*s: a JSON object gives values by name, {\"a\":1} for :a; to store "
        "an object send it as a string",
        empty.len > 100 ? 100 : (int)empty.len, (const char *)empty.data);
}
