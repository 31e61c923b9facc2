/* hrana_parse.c — converts the tree of a request body to structs. One invalid request makes the
 * complete body invalid, because the client then uses a different version of the protocol. */
#include "hrana_int.h"

#include <rq/limits.h>
#include <rq/sql/nul.h>

struct parse {
    struct arena *arena;
    struct err_text *why;
};

static int refuse(const struct parse *p, const char *text)
{
    return err_set(p->why, ERR_INVALID, "%s", text);
}

/* ---- statements ------------------------------------------------------------------------------ */

static int text_read(const struct parse *p, const struct json_value *n, struct hrana_text *out)
{
    const struct json_value *sql = hrana_member(n, "sql"), *id = hrana_member(n, "sql_id");
    int64_t number = 0;

    if ((sql && sql->kind != JSON_VALUE_STRING) ||
        (id && (!json_value_i64(id, &number) || number < INT32_MIN || number > INT32_MAX)))
        return refuse(p, "sql must be a string, and sql_id a 32-bit integer");
    if (sql && sql_has_nul(sql->text))
        return refuse(p, SQL_NUL_TEXT);
    *out = (struct hrana_text){.has_sql = sql != NULL, .has_id = id != NULL};
    if (sql)
        out->sql = sql->text;
    if (id)
        out->id = (int32_t)number;
    return 0;
}

/* Requires exactly one of sql and sql_id. */
static int one_text_read(const struct parse *p, const struct json_value *n, struct hrana_text *out)
{
    int rc = text_read(p, n, out);

    if (rc == 0 && out->has_sql == out->has_id)
        return refuse(p, "one of sql and sql_id is required");
    return rc;
}

static int value_read(const struct parse *p, const struct json_value *n, struct wire_param *out)
{
    int rc = hrana_value_read(n, p->arena, out);

    return rc == ERR_INVALID ? refuse(p, "a value is malformed") : rc;
}

static int params_read(const struct parse *p, const struct json_value *n,
                       struct hrana_statement *out)
{
    const struct json_value *args = hrana_member(n, "args"), *named = hrana_member(n, "named_args");
    uint32_t count = (args ? args->count : 0) + (named ? named->count : 0);

    if ((args && args->kind != JSON_VALUE_ARRAY) || (named && named->kind != JSON_VALUE_ARRAY))
        return refuse(p, "args and named_args must be arrays");
    if (count > LIMIT_PARAMS_PER_STATEMENT)
        return refuse(p, "too many parameters");
    struct wire_param *params = arena_alloc(p->arena, (count + 1) * sizeof(*params));
    if (!params)
        return ERR_NOMEM;
    memset(params, 0, (count + 1) * sizeof(*params));
    out->params = params;
    for (const struct json_value *a = args ? args->child : NULL; a; a = a->next) {
        int rc = value_read(p, a, &params[out->param_count++]);
        if (rc)
            return rc;
    }
    for (const struct json_value *a = named ? named->child : NULL; a; a = a->next) {
        const struct json_value *name = hrana_member(a, "name");
        struct wire_param *param = &params[out->param_count++];
        if (!name || name->kind != JSON_VALUE_STRING || name->text.len == 0)
            return refuse(p, "a named argument needs a name");
        param->name = name->text;
        int rc = value_read(p, hrana_member(a, "value"), param);
        if (rc)
            return rc;
    }
    return 0;
}

static int statement_read(const struct parse *p, const struct json_value *n,
                          struct hrana_statement *out)
{
    const struct json_value *rows = hrana_member(n, "want_rows");

    if (!n)
        return refuse(p, "stmt is missing");
    if (rows && rows->kind != JSON_VALUE_TRUE && rows->kind != JSON_VALUE_FALSE)
        return refuse(p, "want_rows must be true or false");
    out->want_rows = !rows || rows->kind != JSON_VALUE_FALSE;
    int rc = one_text_read(p, n, &out->text);
    return rc ? rc : params_read(p, n, out);
}

/* ---- conditions ------------------------------------------------------------------------------ */

static const struct {
    const char *type;
    enum hrana_condition_kind kind;
} condition_kinds[] = {
    {"ok", HRANA_IF_OK}, {"error", HRANA_IF_FAILED}, {"not", HRANA_NOT},
    {"and", HRANA_AND},  {"or", HRANA_OR},           {"is_autocommit", HRANA_IF_AUTOCOMMIT},
};

static const struct json_value *parts_of(const struct json_value *n, enum hrana_condition_kind kind,
                                         uint32_t *count)
{
    const struct json_value *list;

    *count = 0;
    if (kind == HRANA_NOT) {
        *count = 1;
        return hrana_member(n, "cond");
    }
    if (kind != HRANA_AND && kind != HRANA_OR)
        return NULL;
    list = hrana_member(n, "conds");
    *count = list ? list->count : 0;
    return list ? list->child : NULL;
}

/* index: of the step that has the condition. The depth limit of the JSON text limits the
 * recursion. */
static int condition_read(const struct parse *p, const struct json_value *n, uint32_t index,
                          struct hrana_condition *out)
{
    const struct json_value *type = hrana_member(n, "type"), *step = hrana_member(n, "step");
    int64_t number = 0;
    size_t known = sizeof(condition_kinds) / sizeof(condition_kinds[0]);
    size_t i = 0;

    while (i < known && (!type || !slice_equal_str(type->text, condition_kinds[i].type)))
        i++;
    if (i == known)
        return refuse(p, "a condition has an unknown type");
    *out = (struct hrana_condition){.kind = condition_kinds[i].kind};
    if (out->kind == HRANA_IF_OK || out->kind == HRANA_IF_FAILED) {
        if (!json_value_i64(step, &number) || number < 0 || number >= (int64_t)index)
            return refuse(p, "the step of a condition must be one before it");
        out->step = (uint32_t)number;
    }
    const struct json_value *list = hrana_member(n, "conds");
    if ((out->kind == HRANA_AND || out->kind == HRANA_OR) &&
        (!list || list->kind != JSON_VALUE_ARRAY))
        return refuse(p, "conds must be an array");
    const struct json_value *part = parts_of(n, out->kind, &out->count);
    struct hrana_condition *parts = arena_alloc(p->arena, (out->count + 1) * sizeof(*parts));
    if (!parts)
        return ERR_NOMEM;
    out->parts = parts;
    for (uint32_t at = 0; at < out->count; at++) {
        int rc = condition_read(p, part, index, &parts[at]);
        if (rc)
            return rc;
        part = part->next;
    }
    return 0;
}

bool hrana_condition_met(const struct hrana_condition *c, const enum hrana_outcome *outcomes,
                         bool autocommit)
{
    if (!c)
        return true;
    switch (c->kind) {
    case HRANA_IF_OK:
        return outcomes[c->step] == HRANA_OK;
    case HRANA_IF_FAILED:
        return outcomes[c->step] == HRANA_FAILED;
    case HRANA_IF_AUTOCOMMIT:
        return autocommit;
    case HRANA_NOT:
        return !hrana_condition_met(c->parts, outcomes, autocommit);
    case HRANA_AND:
    case HRANA_OR:
        for (uint32_t i = 0; i < c->count; i++)
            if (hrana_condition_met(&c->parts[i], outcomes, autocommit) == (c->kind == HRANA_OR))
                return c->kind == HRANA_OR;
        return c->kind == HRANA_AND;
    }
    return false;
}

/* ---- requests -------------------------------------------------------------------------------- */

static int step_read(const struct parse *p, const struct json_value *n, uint32_t index,
                     struct hrana_step *out)
{
    const struct json_value *condition = hrana_member(n, "condition");

    if (condition) {
        struct hrana_condition *c = arena_alloc(p->arena, sizeof(*c));
        int rc = c ? condition_read(p, condition, index, c) : ERR_NOMEM;
        if (rc)
            return rc;
        out->condition = c;
    }
    return statement_read(p, hrana_member(n, "stmt"), &out->statement);
}

static int batch_read(const struct parse *p, const struct json_value *n, struct hrana_request *out)
{
    const struct json_value *steps = hrana_member(n, "steps");
    int rc = 0;

    if (!steps || steps->kind != JSON_VALUE_ARRAY)
        return refuse(p, "a batch needs steps");
    if (steps->count > LIMIT_STATEMENTS)
        return refuse(p, "too many statements");
    out->steps = arena_alloc(p->arena, (steps->count + 1) * sizeof(*out->steps));
    if (!out->steps)
        return ERR_NOMEM;
    memset(out->steps, 0, (steps->count + 1) * sizeof(*out->steps));
    for (const struct json_value *s = steps->child; rc == 0 && s; s = s->next) {
        rc = step_read(p, s, out->step_count, &out->steps[out->step_count]);
        out->step_count++;
    }
    return rc;
}

static const char *const kind_names[] = {
    [HRANA_EXECUTE] = "execute",
    [HRANA_BATCH] = "batch",
    [HRANA_SEQUENCE] = "sequence",
    [HRANA_DESCRIBE] = "describe",
    [HRANA_STORE_SQL] = "store_sql",
    [HRANA_CLOSE_SQL] = "close_sql",
    [HRANA_GET_AUTOCOMMIT] = "get_autocommit",
    [HRANA_CLOSE] = "close",
    [HRANA_HELLO] = "hello",
    [HRANA_OPEN_STREAM] = "open_stream",
    [HRANA_CLOSE_STREAM] = "close_stream",
    [HRANA_OPEN_CURSOR] = "open_cursor",
    [HRANA_FETCH_CURSOR] = "fetch_cursor",
    [HRANA_CLOSE_CURSOR] = "close_cursor",
};

const char *hrana_kind_name(enum hrana_kind kind)
{
    return kind_names[kind];
}

/* WebSocket and HTTP have different sets of requests. */
static bool is_request_kind(enum hrana_kind kind, bool socket)
{
    if (socket)
        return kind != HRANA_CLOSE && kind != HRANA_HELLO;
    return kind <= HRANA_CLOSE;
}

/* Returns 0 if the type is unknown. */
static enum hrana_kind kind_of(const struct json_value *n, bool socket)
{
    const struct slice type = json_member_text(n, "type");

    for (enum hrana_kind k = HRANA_EXECUTE; k <= HRANA_CLOSE_CURSOR; k++)
        if (slice_equal_str(type, kind_names[k]))
            return is_request_kind(k, socket) ? k : 0;
    return 0;
}

static int request_read(const struct parse *p, const struct json_value *n, enum hrana_kind kind,
                        struct hrana_request *out)
{
    int rc;

    out->kind = kind;
    switch (out->kind) {
    case HRANA_EXECUTE:
        return statement_read(p, hrana_member(n, "stmt"), &out->statement);
    case HRANA_BATCH:
    case HRANA_OPEN_CURSOR:
        return batch_read(p, hrana_member(n, "batch"), out);
    case HRANA_SEQUENCE:
        if (json_first(hrana_member(n, "args")) || json_first(hrana_member(n, "named_args")))
            return refuse(p, "a sequence cannot have arguments: use execute or batch");
        return one_text_read(p, n, &out->text);
    case HRANA_DESCRIBE:
        return one_text_read(p, n, &out->text);
    case HRANA_STORE_SQL:
    case HRANA_CLOSE_SQL:
        rc = text_read(p, n, &out->text);
        if (rc == 0 && (!out->text.has_id || out->text.has_sql != (out->kind == HRANA_STORE_SQL)))
            rc = refuse(p, "store_sql needs sql_id and sql, close_sql needs sql_id");
        return rc;
    case HRANA_GET_AUTOCOMMIT:
    case HRANA_CLOSE:
    case HRANA_HELLO:
    case HRANA_OPEN_STREAM:
    case HRANA_CLOSE_STREAM:
    case HRANA_FETCH_CURSOR:
    case HRANA_CLOSE_CURSOR:
        return 0;
    }
    return refuse(p, "a request has an unknown type");
}

static int root_read(const struct parse *p, struct slice text, struct json_value **root)
{
    int rc = json_value_read(text, JSON_VALUE_FINITE | JSON_VALUE_UNIQUE, p->arena, root);

    if (rc == ERR_INVALID)
        return refuse(p, "the body is not a JSON object, or has a repeated key, invalid UTF-8 or "
                         "an unpaired surrogate");
    if (rc == 0 && (*root)->kind != JSON_VALUE_OBJECT)
        return refuse(p, "the body is not a JSON object");
    return rc;
}

/* Only stored texts and a further close need no connection. */
static int close_check(const struct parse *p, const struct hrana_body *body)
{
    bool is_closed = false;

    for (uint32_t i = 0; i < body->count; i++) {
        const enum hrana_kind kind = body->requests[i].kind;
        if (kind == HRANA_CLOSE)
            is_closed = true;
        else if (is_closed && kind != HRANA_STORE_SQL && kind != HRANA_CLOSE_SQL)
            return refuse(p, "a request follows close: make close the last one");
    }
    return 0;
}

int hrana_parse(struct slice body, enum hrana_form form, struct arena *arena,
                struct hrana_body *out, struct err_text *why)
{
    const struct parse p = {.arena = arena, .why = why};
    struct json_value *root;

    *out = (struct hrana_body){0};
    int rc = root_read(&p, body, &root);
    if (rc)
        return rc;
    const struct json_value *baton = hrana_member(root, "baton"),
                            *list = hrana_member(root, "requests");
    if (baton && baton->kind != JSON_VALUE_STRING)
        return refuse(&p, "baton must be a string");
    if (baton && form != HRANA_FORM_STATEMENTS)
        out->baton = baton->text;
    const bool has_list = list && list->kind == JSON_VALUE_ARRAY;
    uint32_t count = 1;
    if (form == HRANA_FORM_PIPELINE)
        count = has_list ? list->count : 0;
    out->requests = arena_alloc(arena, (count + 1) * sizeof(*out->requests));
    if (!out->requests)
        return ERR_NOMEM;
    memset(out->requests, 0, (count + 1) * sizeof(*out->requests));
    if (form != HRANA_FORM_PIPELINE) {
        out->count = 1;
        if (form == HRANA_FORM_STATEMENTS)
            return hrana_statements_read(root, arena, out->requests, why);
        return request_read(&p, root, form == HRANA_FORM_V1_EXECUTE ? HRANA_EXECUTE : HRANA_BATCH,
                            out->requests);
    }
    if (!has_list)
        return refuse(&p, "requests must be an array");
    for (const struct json_value *n = list->child; rc == 0 && n; n = n->next)
        rc = request_read(&p, n, kind_of(n, false), &out->requests[out->count++]);
    return rc ? rc : close_check(&p, out);
}

/* ---- messages on a WebSocket ----------------------------------------------------------------- */

static bool id_read(const struct json_value *n, const char *key, int32_t *out)
{
    int64_t number = 0;
    bool valid = json_value_i64(hrana_member(n, key), &number) && number == (int32_t)number;

    *out = valid ? (int32_t)number : 0;
    return valid;
}

int hrana_message_parse(struct slice text, struct arena *arena, struct hrana_message *out,
                        struct err_text *why)
{
    const struct parse p = {.arena = arena, .why = why};
    struct json_value *root;

    *out = (struct hrana_message){.request.kind = HRANA_HELLO};
    int rc = root_read(&p, text, &root);
    if (rc)
        return rc;
    out->token = json_member_text(root, "jwt");
    if (slice_equal_str(json_member_text(root, "type"), "hello"))
        return 0;
    if (!slice_equal_str(json_member_text(root, "type"), "request") ||
        !id_read(root, "request_id", &out->request_id))
        return refuse(&p, "a message must be hello, or a request with a request_id");
    const struct json_value *n = hrana_member(root, "request");
    const enum hrana_kind kind = kind_of(n, true);
    const bool has_stream =
        kind && kind != HRANA_STORE_SQL && kind != HRANA_CLOSE_SQL && kind <= HRANA_OPEN_CURSOR;
    if ((has_stream && !id_read(n, "stream_id", &out->stream_id)) ||
        (kind >= HRANA_OPEN_CURSOR && !id_read(n, "cursor_id", &out->cursor_id)))
        return refuse(&p, "stream_id and cursor_id must be 32-bit integers");
    const uint64_t count = json_member_u64(n, "max_count");
    out->max_count = count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
    return request_read(&p, n, kind, &out->request);
}
