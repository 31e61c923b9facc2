/* db_bind.c — binds the parameters of a request to the statements of its text, by the rules of
 * reference/http-api.md, "Parameter values". The time is linear in the text and the parameters, apart
 * from one sort. */
#include "db_int.h"

#include <rq/sql/variables.h>
#include <stdlib.h>

/* ---- the parameters of a text ---------------------------------------------------------------- */

/* Any total order will do. */
static int names_compare(struct slice a, struct slice b)
{
    if (a.len != b.len)
        return a.len < b.len ? -1 : 1;
    return memcmp(a.data, b.data, a.len);
}

static int named_compare(const void *a, const void *b)
{
    const struct wire_param *const *x = a, *const *y = b;

    return names_compare((*x)->name, (*y)->name);
}

static bool starts_with_letter(struct slice name)
{
    ASSERT(name.len > 0);
    uint8_t c = name.data[0];
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c >= 0x80;
}

/* Both arrays are in one allocation. */
static int params_grow(struct db_params *p, uint32_t count)
{
    struct wire_param *grown =
        mem_realloc(p->at, mem_array_bytes(count, (sizeof(*p->at) + sizeof(void *))));

    if (!grown)
        return ERR_NOMEM;
    p->at = grown;
    p->named = (const struct wire_param **)(void *)(grown + count);
    p->cap = count;
    return 0;
}

static void named_sort(struct db_params *p)
{
    qsort((void *)p->named, p->named_count, sizeof(void *), named_compare);
    for (uint32_t i = 1; i < p->named_count && !p->invalid; i++)
        if (slice_equal(p->named[i - 1]->name, p->named[i]->name))
            p->invalid = p->named[i];
}

FLATTEN int db_params_read(struct db_params *p, struct wire_cmd *c, uint32_t count)
{
    ASSERT(count <= LIMIT_PARAMS_PER_STATEMENT);
    p->count = p->named_count = p->positional_end = 0;
    p->invalid = NULL;
    if (count > p->cap && params_grow(p, count))
        return ERR_NOMEM;
    while (p->count < count) {
        struct wire_param *param = &p->at[p->count];
        int rc = wire_cmd_next_param(c, param);
        if (rc)
            return rc;
        p->count++;
        if (param->name.len == 0)
            p->positional_end = p->count;
        else
            p->named[p->named_count++] = param;
        if (param->name.len > 0 && !p->invalid && !starts_with_letter(param->name))
            p->invalid = param;
    }
    if (p->named_count > 1)
        named_sort(p);
    return 0;
}

static int too_many(const struct db_params *p, uint32_t wanted, struct err_text *why)
{
    return err_set(why, ERR_SQL,
                   "too many args to execute query: want %u got %u; each statement needs an array "
                   "of its own",
                   wanted, p->positional_end);
}

static bool may_have_variables(struct slice sql)
{
    for (size_t i = 0; i < sql.len; i++)
        if (sql.data[i] == '?' || sql.data[i] == ':' || sql.data[i] == '@' || sql.data[i] == '$' ||
            sql.data[i] == '#')
            return true;
    return false;
}

int db_params_check(const struct db_params *p, struct slice sql, struct err_text *why)
{
    return p->positional_end > 0 && !may_have_variables(sql) ? too_many(p, 0, why) : 0;
}

int db_params_check_used(const struct db_params *p, uint32_t used, struct err_text *why)
{
    return p->positional_end > used ? too_many(p, used, why) : 0;
}

/* ---- one statement --------------------------------------------------------------------------- */

static int bind_value(sqlite3_stmt *s, int slot, const struct wire_param *p)
{
    ASSERT(slot > 0);
    switch (p->type) {
    case WIRE_NULL:
        return sqlite3_bind_null(s, slot);
    case WIRE_INTEGER:
        return sqlite3_bind_int64(s, slot, p->integer);
    case WIRE_REAL:
        return sqlite3_bind_double(s, slot, p->real);
    case WIRE_TEXT: /* static: the payload exists longer than the step */
        return sqlite3_bind_text64(s, slot, p->bytes.len ? (const char *)p->bytes.data : "",
                                   p->bytes.len, SQLITE_STATIC, SQLITE_UTF8);
    case WIRE_BLOB:
        if (p->bytes.len == 0)
            return sqlite3_bind_zeroblob(s, slot, 0);
        return sqlite3_bind_blob64(s, slot, p->bytes.data, p->bytes.len, SQLITE_STATIC);
    }
    return SQLITE_MISUSE;
}

static int bind(sqlite3_stmt *s, uint32_t slot, const struct wire_param *p, struct err_text *why)
{
    const int rc = bind_value(s, (int)slot, p);

    return rc == SQLITE_OK ? 0 : err_set(why, ERR_SQL, "%s", sqlite3_errstr(rc));
}

/* {"a":5} is the value of :a, @a and $a. Returns NULL if the variable has none. */
static const struct wire_param *named_find(const struct db_params *p, struct slice variable)
{
    const struct wire_param wanted = {.name = slice_of(variable.data + 1, variable.len - 1)};
    const struct wire_param *key = &wanted;
    const struct wire_param *const *found = bsearch((const void *)&key, (const void *)p->named,
                                                    p->named_count, sizeof(void *), named_compare);

    return found ? *found : NULL;
}

/* SQLite's own search for a name is linear, so the names come from the text. */
NOINLINE static int named_bind(const struct db_run_at *at, const struct db_params *p,
                               struct err_text *why)
{
    struct sql_variables variables;
    struct arena arena;

    arena_init(&arena, SIZE_MAX);
    int rc = sql_variables_read(at->sql, &arena, &variables) ? db_context_failed(ERR_NOMEM) : 0;
    if (rc == 0 && variables.slot_count != (uint32_t)at->stmt->param_count)
        rc = err_set(why, ERR_SQL, "the variables of this statement cannot be bound by name");
    for (size_t i = 0; rc == 0 && i < variables.names.count; i++) {
        const struct names_entry *variable = &variables.names.at[i];
        const struct wire_param *value = named_find(p, variable->text);
        if (value && p->at[at->from + variable->number - 1].name.len == 0)
            rc = err_set(why, ERR_SQL, "%.*s has two values: one by name, and one by position",
                         (int)variable->text.len, (const char *)variable->text.data);
        else if (value)
            rc = bind(at->stmt->stmt, variable->number, value, why);
    }
    arena_fini(&arena);
    return rc;
}

int db_bind(const struct db_run_at *at, const struct db_params *p, struct err_text *why)
{
    const uint32_t wanted = (uint32_t)at->stmt->param_count;
    const uint32_t given = p->count > at->from ? p->count - at->from : 0;

    ASSERT(at->stmt->param_count >= 0);
    if (p->invalid)
        return err_set(why, ERR_SQL, "name \"%.*s\" %s", (int)p->invalid->name.len,
                       (const char *)p->invalid->name.data,
                       starts_with_letter(p->invalid->name) ? "has two values"
                                                            : "does not begin with a letter");
    if (given < wanted)
        return err_set(why, ERR_SQL, "not enough args to execute query: want %u got %u", wanted,
                       given);
    int rc = at->last ? db_params_check_used(p, at->from + wanted, why) : 0;
    for (uint32_t i = 0; rc == 0 && i < wanted; i++)
        if (p->at[at->from + i].name.len == 0)
            rc = bind(at->stmt->stmt, i + 1, &p->at[at->from + i], why);
    return rc == 0 && wanted > 0 && p->named_count > 0 ? named_bind(at, p, why) : rc;
}
