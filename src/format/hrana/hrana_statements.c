/* hrana_statements.c — converts the body of POST / to a batch, as libSQL's server does:
 *
 *   {"statements":["SELECT 1", {"q":"SELECT ?","params":[1]}, {"q":"SELECT :a","params":{"a":1}}]}
 *
 * Each step requires the success of the previous one, and a ROLLBACK follows a failure. */
#include "hrana_int.h"

#include <rq/limits.h>
#include <rq/sql/nul.h>

static void *zeros_alloc(struct arena *arena, size_t count, size_t size)
{
    void *items = arena_alloc(arena, (count + 1) * size);

    return items ? memset(items, 0, (count + 1) * size) : NULL;
}

static int params_read(const struct json_value *list, struct arena *arena,
                       struct hrana_statement *out, struct err_text *why)
{
    if (list->kind != JSON_VALUE_ARRAY && list->kind != JSON_VALUE_OBJECT)
        return err_set(why, ERR_INVALID, "params must be an array or an object");
    if (list->count > LIMIT_PARAMS_PER_STATEMENT)
        return err_set(why, ERR_INVALID, "too many parameters");
    struct wire_param *param = zeros_alloc(arena, list->count, sizeof(*param));
    if (!param)
        return ERR_NOMEM;
    out->params = param;
    out->param_count = list->count;
    for (const struct json_value *v = list->child; v; v = v->next, param++) {
        if (list->kind == JSON_VALUE_OBJECT && v->key.len == 0)
            return err_set(why, ERR_INVALID, "a named parameter needs a name");
        param->name = v->key;
        const int rc = hrana_plain_value_read(v, arena, param);
        if (rc)
            return err_set(why, rc,
                           "a parameter must be null, a boolean, a 64-bit number, a string, or an "
                           "object with base64");
    }
    return 0;
}

static int statement_read(const struct json_value *n, struct arena *arena,
                          struct hrana_statement *out, struct err_text *why)
{
    const bool is_object = n->kind == JSON_VALUE_OBJECT;
    const struct json_value *sql = is_object ? hrana_member(n, "q") : n;
    const struct json_value *params = hrana_member(n, "params");

    if (!sql || sql->kind != JSON_VALUE_STRING ||
        (is_object && n->count != (json_member(n, "params") ? 2U : 1U)))
        return err_set(why, ERR_INVALID,
                       "a statement must be a string, or an object with q and params");
    if (sql_has_nul(sql->text))
        return err_set(why, ERR_INVALID, SQL_NUL_TEXT);
    *out = (struct hrana_statement){.text = {.has_sql = true, .sql = sql->text}, .want_rows = true};
    return params ? params_read(params, arena, out, why) : 0;
}

/* The stream ends with the response. A transaction that is still open then would be rolled back,
 * although its statements have reported success. */
static int transactions_check(const struct hrana_step *steps, uint32_t count, struct err_text *why)
{
    bool is_open = false;

    for (uint32_t i = 0; i < count; i++) {
        const struct sql_control c = sql_control_parse(steps[i].statement.text.sql);
        if (c.kind == SQL_CONTROL_SAVEPOINT && !is_open)
            return err_set(why, ERR_INVALID, "a SAVEPOINT needs BEGIN before it in this API");
        if (c.kind == SQL_CONTROL_BEGIN)
            is_open = true;
        else if (c.kind == SQL_CONTROL_COMMIT || c.kind == SQL_CONTROL_ROLLBACK)
            is_open = false;
    }
    if (is_open)
        return err_set(why, ERR_INVALID,
                       "interactive transaction not allowed in HTTP queries: send BEGIN and COMMIT "
                       "in one request, or use /v2/pipeline");
    return 0;
}

int hrana_statements_read(const struct json_value *root, struct arena *arena,
                          struct hrana_request *out, struct err_text *why)
{
    const struct json_value *list = hrana_member(root, "statements");
    uint32_t count = 0;

    if (!list || list->kind != JSON_VALUE_ARRAY)
        return err_set(why, ERR_INVALID, "statements must be an array");
    if (list->count >= LIMIT_STATEMENTS)
        return err_set(why, ERR_INVALID, "too many statements");
    struct hrana_step *steps = zeros_alloc(arena, list->count, sizeof(*steps));
    struct hrana_condition *succeeded = zeros_alloc(arena, list->count, sizeof(*succeeded));
    if (!steps || !succeeded)
        return ERR_NOMEM;
    for (const struct json_value *n = list->child; n; n = n->next, count++) {
        const int rc = statement_read(n, arena, &steps[count].statement, why);
        if (rc)
            return rc;
        succeeded[count] = (struct hrana_condition){.kind = HRANA_IF_OK, .step = count};
        steps[count].condition = count > 0 ? &succeeded[count - 1] : NULL;
    }
    *out = (struct hrana_request){.kind = HRANA_BATCH, .steps = steps};
    if (count == 0)
        return 0;
    struct hrana_condition *failed = &succeeded[count];
    *failed = (struct hrana_condition){.kind = HRANA_NOT, .parts = failed - 1, .count = 1};
    steps[count] = (struct hrana_step){
        .condition = failed, .statement.text = {.has_sql = true, .sql = slice_str("ROLLBACK")}};
    out->step_count = count + 1;
    return transactions_check(steps, count, why);
}
