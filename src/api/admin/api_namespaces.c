/* api_namespaces.c — the admin routes of libSQL's server under /v1/namespaces/NAME
 * (docs/reference/libsql.md). A namespace is a database. A setting that would have no effect here is
 * refused. Called by api_route.c. LOOP. */
#include "api_databases.h"

#include <rq/util/text.h>
#include <stdio.h>

static void changed(struct api_request *r, const struct node_answer *a)
{
    if (a->rc == 0)
        api_reply_empty(r, 200);
    else if (a->rc == ERR_EXISTS) /* programs look for this status and these words */
        api_reply_libsql_error(r, 400, api_failure_of(a), "EXISTS", "the namespace already exists");
    else
        api_database_changed(r, a);
}

/* Returns 0 if the unit is unknown. */
static uint64_t unit_bytes(struct slice unit)
{
    static const char *const decimal[] = {"b", "k kb", "m mb", "g gb", "t tb", "p pb"};
    static const char *const binary[] = {"b", "ki kib", "mi mib", "gi gib", "ti tib", "pi pib"};
    uint64_t decimal_bytes = 1, binary_bytes = 1;

    for (size_t i = 0; i < sizeof(decimal) / sizeof(decimal[0]); i++) {
        if (text_is_one_of(unit, decimal[i]))
            return decimal_bytes;
        if (text_is_one_of(unit, binary[i]))
            return binary_bytes;
        decimal_bytes *= 1000;
        binary_bytes *= 1024;
    }
    return 0;
}

/* Reads "4096", "10MB" or "1.5 GiB". */
static bool size_parse(struct slice text, uint64_t *bytes)
{
    size_t len = 0;
    uint64_t whole, decimals = 0;

    while (len < text.len &&
           (text.data[len] == '.' || (text.data[len] >= '0' && text.data[len] <= '9')))
        len++;
    struct slice digits = slice_of(text.data, len);
    if (len == 0 || !text_number(text_cut(&digits, '.'), INT64_MAX, &whole))
        return false;
    if (digits.len > 0 && !text_number(digits, INT64_MAX, &decimals))
        return false;
    double fraction = (double)decimals;
    for (size_t i = 0; i < digits.len; i++)
        fraction /= 10;

    double value = (double)whole + fraction;
    if (len < text.len)
        value *= (double)unit_bytes(slice_trim(slice_of(text.data + len, text.len - len)));
    if (value < 1 || value >= 9e18)
        return false;
    *bytes = (uint64_t)value;
    return true;
}

static int field_parse(const struct json_value *v, struct api_database_plan *plan,
                       struct err_text *why)
{
    const bool drops = plan->change.operation == WIRE_CATALOG_DROP, forks = plan->from.len > 0;

    if (drops && slice_equal_str(v->key, "keep_backup")) {
        if (v->kind != JSON_VALUE_TRUE)
            return api_database_bad_field(v, "must be true: a drop deletes no backup", why);
        return 0;
    }
    if (v->kind == JSON_VALUE_NULL || v->kind == JSON_VALUE_FALSE)
        return 0; /* it asks for nothing */
    if (forks && slice_equal_str(v->key, "timestamp") && v->kind == JSON_VALUE_STRING &&
        v->text.len > 0) {
        plan->at = v->text;
        return 0;
    }
    if (!drops && !forks && slice_equal_str(v->key, "max_db_size")) {
        if (!size_parse(v->text, &plan->change.settings[WIRE_DATABASE_MAX_BYTES]))
            return api_database_bad_field(v, "must be a size like \"100MB\"", why);
        plan->change.given = 1U << WIRE_DATABASE_MAX_BYTES;
        return 0;
    }
    if (slice_equal_str(v->key, "durability_mode") &&
        text_is_one_of(v->text, "off relaxed strong extra"))
        return 0; /* each write is synced, which satisfies all modes */
    return api_database_bad_field(v, "is not supported", why);
}

/* Returns false after sending the response. */
static bool plan_parse(struct api_request *r, struct api_database_plan *plan)
{
    const struct json_value *v;
    struct err_text why;
    int rc = api_database_body(r, &v, &why);

    plan->change.name = api_database_name(r);
    for (; v && rc == 0; v = v->next)
        rc = field_parse(v, plan, &why);
    if (rc == ERR_NOMEM)
        api_reply_libsql_error(r, 503, wire_refusal(rc), "NOMEM", why.text);
    else if (rc)
        api_reply_libsql_error(r, 400, wire_refusal(ERR_INVALID), "INVALID", why.text);
    return rc == 0;
}

static void change(struct api_request *r, enum wire_catalog_operation operation)
{
    struct api_database_plan plan = {.change.operation = operation};

    if (!plan_parse(r, &plan))
        return;
    if (wire_catalog_alters_limits(&plan.change) &&
        !api_auth_also(r, AUTH_LIMITS, plan.change.name, api_namespace_config))
        return;
    api_database_change(r, &plan.change, changed);
}

static void show(struct api_request *r, const struct node_answer *found)
{
    char text[256], size[32] = "null";
    struct wire_database d;

    if (!api_database_record(r, found, &d))
        return;
    if (d.settings[WIRE_DATABASE_MAX_BYTES])
        (void)snprintf(size, sizeof(size), "\"%llu B\"",
                       (unsigned long long)d.settings[WIRE_DATABASE_MAX_BYTES]);
    if (slice_equal_str(r->path, "/stats"))
        (void)snprintf(text, sizeof(text), "{\"storage_bytes_used\":%llu}",
                       (unsigned long long)d.local.bytes);
    else
        (void)snprintf(text, sizeof(text),
                       "{\"block_reads\":false,\"block_writes\":false,\"allow_attach\":false,\"max_"
                       "db_size\":%s}",
                       size);
    api_reply_json(r, slice_str(text));
}

static struct slice fork_name(const struct api_request *r)
{
    return slice_of(r->path.data + strlen("/fork/"), r->path.len - strlen("/fork/"));
}

/* As in sqld, a fork gets the limits of its source, and the timestamp is UTC without a zone. */
static void fork_source_found(struct api_request *r, const struct node_answer *found)
{
    struct api_database_plan plan = {.change.operation = WIRE_CATALOG_CREATE,
                                     .from = api_database_name(r)};
    struct wire_database source;

    if (!api_database_record(r, found, &source))
        return;
    r->names_database = false; /* from here on, the request concerns the new database */
    if (!api_choose_name(r, fork_name(r)) || !plan_parse(r, &plan))
        return;
    for (unsigned i = WIRE_DATABASE_MAX_BYTES; i < WIRE_DATABASE_SETTINGS; i++) {
        plan.change.settings[i] = source.settings[i];
        if (source.settings[i] != 0)
            plan.change.given |= (uint8_t)(1U << i);
    }
    if (plan.at.len > 0 && plan.at.data[plan.at.len - 1] != 'Z') {
        char *at = arena_dup(&r->conn->arena, plan.at.data, plan.at.len);
        if (!at) {
            api_database_failed(r, wire_refusal(ERR_NOMEM), NULL);
            return;
        }
        at[plan.at.len] = 'Z'; /* in place of the NUL */
        plan.at = slice_of(at, plan.at.len + 1);
    }
    api_database_create_from(r, &plan);
}

void api_namespace_fork(struct api_request *r)
{
    if (!wire_database_name_is_valid(fork_name(r)))
        api_refuse(r, ERR_INVALID, API_DATABASE_NAME_RULE);
    else if (api_auth_also(r, AUTH_DATABASES, fork_name(r), api_namespace_fork))
        api_database_find(r, fork_source_found);
}

void api_namespace_create(struct api_request *r)
{
    change(r, WIRE_CATALOG_CREATE);
}

void api_namespace_drop(struct api_request *r)
{
    change(r, WIRE_CATALOG_DROP);
}

void api_namespace_config(struct api_request *r)
{
    if (r->message->method == HTTP_METHOD_POST)
        change(r, WIRE_CATALOG_ALTER);
    else
        api_database_find(r, show);
}

void api_namespace_stats(struct api_request *r)
{
    api_database_find(r, show);
}
