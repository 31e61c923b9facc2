/* api_params.c — parses and validates the query string before anything else is processed
 * (reference/http-api.md, "Query parameters"). Called by api_route.c for every request except OPTIONS.
 * No side effects. */
#include "api_int.h"

#include <rq/util/clamp.h>
#include <rq/util/text.h>
#include <rq/wire/session.h>

enum { PARAMS_MAX = 64 };
static const int64_t default_timeout_ns = 30 * INT64_C(1000000000);

struct param_list {
    uint32_t count;
    uint64_t key_bits; /* key_bit() of all keys: most keys are absent, and need no search */
    struct http_param at[PARAMS_MAX];
};

static inline uint64_t key_bit(struct slice key)
{
    return UINT64_C(1) << (key.len ? key.len * 7 + key.data[0] : 0) % 64;
}

static const struct http_param *param_search(const struct param_list *list, struct slice key)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (slice_equal(list->at[i].key, key))
            return &list->at[i];
    return NULL;
}

/* Returns the first parameter with this key; NULL: none. */
static inline const struct http_param *param_find(const struct param_list *list, const char *key)
{
    return list->key_bits & key_bit(slice_str(key)) ? param_search(list, slice_str(key)) : NULL;
}

/* Parses an optional sign and decimal digits that fit into 64 bits (Go's strconv.ParseInt, base
 * 10). */
static int integer_parse(struct slice text, int64_t *out)
{
    const bool negative = text_take(&text, "-");
    uint64_t v;

    if (!negative)
        (void)text_take(&text, "+");
    if (!text_number(text, (uint64_t)INT64_MAX + negative, &v))
        return ERR_INVALID;
    *out = negative ? (int64_t)(0 - v) : (int64_t)v;
    return 0;
}

static int level_parse(struct slice text, enum wire_level *out, struct err_text *why)
{
    static const struct {
        const char *name;
        enum wire_level level;
    } levels[] = {{"none", WIRE_LEVEL_NONE},
                  {"weak", WIRE_LEVEL_WEAK},
                  {"linearizable", WIRE_LEVEL_LINEARIZABLE},
                  {"strong", WIRE_LEVEL_STRONG},
                  {"auto", WIRE_LEVEL_AUTO}};
    UNROLL
    for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++) {
        if (slice_equal_str_nocase(text, levels[i].name)) {
            *out = levels[i].level;
            return 0;
        }
    }
    return err_set(why, ERR_INVALID, "level must be none, weak, linearizable, strong or auto");
}

/* The names that are no flags, also those that an endpoint parses itself. */
static const char valued_names[] =
    "after at base before db_timeout errors fmt fork freshness id if if_index is key "
    "last_insert_id level limit linearizable_timeout match mode node order path q retries "
    "rows_affected since tables timeout trailing_logs until user ver wait_index";

static const struct {
    const char *name;
    enum api_flag flag;
} flag_names[] = {
#define FLAG_ROW(name, text) {text, API_FLAG_##name},
    API_FLAG_TABLE(FLAG_ROW)
#undef FLAG_ROW
};

/* Returns 0 if the name is no flag. */
static uint32_t flag_of(struct slice name)
{
    UNROLL
    for (size_t i = 0; i < sizeof(flag_names) / sizeof(flag_names[0]); i++)
        if (slice_equal_str(name, flag_names[i].name))
            return flag_names[i].flag;
    return 0;
}

static int repetition_refuse(struct slice name, struct err_text *why)
{
    return err_set(why, ERR_INVALID, "%.*s is given more than once, with different values",
                   (int)name.len, (const char *)name.data);
}

/* off: receives the flags that are turned off. */
static int flag_take(const struct http_param *p, uint32_t flag, struct api_params *out,
                     uint32_t *off, struct err_text *why)
{
    /* These take names, and `cluster` is an id for /db/changes. */
    const bool takes_text = flag & (API_FLAG_DROPPED | API_FLAG_RENAMED | API_FLAG_CLUSTER);
    const bool takes_names = flag & (API_FLAG_DROPPED | API_FLAG_RENAMED);

    if (!takes_names && p->value.len > 0 && text_is_one_of(p->value, "false 0 no off"))
        *off |= flag;
    else if (takes_text || p->value.len == 0 || text_is_one_of(p->value, "true 1 yes on"))
        out->flags |= flag;
    else
        return err_set(why, ERR_INVALID, "%.*s must be true or false, or have no value",
                       (int)p->key.len, (const char *)p->key.data);
    return out->flags & *off ? repetition_refuse(p->key, why) : 0;
}

/* Sets the flags, and refuses a known parameter whose repetition contradicts it. */
static int params_scan(const struct param_list *list, struct api_params *out, struct err_text *why)
{
    uint32_t off = 0;

    for (const struct http_param *p = list->at; p < list->at + list->count; p++) {
        const uint32_t flag = flag_of(p->key);
        if (flag && flag_take(p, flag, out, &off, why))
            return ERR_INVALID;
        if (!flag && !slice_equal(param_search(list, p->key)->value, p->value) &&
            text_is_one_of(p->key, valued_names))
            return repetition_refuse(p->key, why);
    }
    return 0;
}

/* Checks the rules of reference/http-api.md, "Query parameters" in their order; the first error is
 * reported. */
static int params_validate(const struct param_list *list, struct api_params *out,
                           struct err_text *why)
{
    if (api_params_has(out, API_FLAG_FRESHNESS_STRICT) && !param_find(list, "freshness"))
        return err_set(why, ERR_INVALID, "freshness_strict requires freshness");
    const struct {
        const char *key;
        int64_t *value;
    } durations[] = {{"timeout", &out->timeout_ns},
                     {"freshness", &out->freshness_ns},
                     {"db_timeout", &out->db_timeout_ns},
                     {"linearizable_timeout", &out->linearizable_timeout_ns}},
      integers[] = {{"retries", &out->retries},
                    {"trailing_logs", &out->trailing_logs},
                    {"wait_index", &out->wait_index}};
    UNROLL
    for (size_t i = 0; i < sizeof(durations) / sizeof(durations[0]); i++) {
        const struct http_param *p = param_find(list, durations[i].key);
        if (p && http_duration_parse(p->value, durations[i].value) != 0)
            return err_set(why, ERR_INVALID, "%s is not a valid duration", durations[i].key);
    }
    UNROLL
    for (size_t i = 0; i < sizeof(integers) / sizeof(integers[0]); i++) {
        const struct http_param *p = param_find(list, integers[i].key);
        if (p && integer_parse(p->value, integers[i].value) != 0)
            return err_set(why, ERR_INVALID, "%s is not a valid integer", integers[i].key);
    }
    if (out->wait_index < 0)
        return err_set(why, ERR_INVALID, "wait_index is not a valid integer");
    const struct http_param *q = param_find(list, "q");
    if (q && q->value.len == 0)
        return err_set(why, ERR_INVALID, "query parameter not set");
    return 0;
}

static int counters_take(const struct param_list *list, struct wire_session *out,
                         struct err_text *why)
{
    const struct http_param *id = param_find(list, "last_insert_id");
    const struct http_param *count = param_find(list, "rows_affected");

    if (!id && !count)
        return 0;
    *out = wire_session_of_request();
    out->own = true;
    if (id && id->value.len > 0 && integer_parse(id->value, &out->last_insert_rowid) != 0)
        return err_set(why, ERR_INVALID, "last_insert_id is not a valid integer");
    if (count && count->value.len > 0 &&
        (integer_parse(count->value, &out->changes) != 0 || out->changes < 0))
        return err_set(why, ERR_INVALID, "rows_affected is not a valid integer");
    return 0;
}

static void condition_take(const struct param_list *list, struct api_params *out)
{
    const struct {
        const char *key;
        bool *has;
        struct slice *value;
    } parts[] = {{"if_index", &out->has_if_index, &out->if_index},
                 {"if", &out->has_if, &out->if_query},
                 {"is", &out->has_is, &out->is_rows}};
    UNROLL
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        const struct http_param *p = param_find(list, parts[i].key);
        *parts[i].has = p != NULL;
        if (p)
            *parts[i].value = p->value;
    }
}

/* As in rqlite, any other value selects both forms, so no client can miss an error. */
static uint32_t error_options_of(struct slice value)
{
    if (slice_equal_str_nocase(value, "v1"))
        return API_ENCODE_ONLY_ERROR_V1;
    return slice_equal_str_nocase(value, "v2") ? API_ENCODE_ONLY_ERROR_V2 : 0;
}

FLATTEN int api_params_parse(struct slice query, struct arena *a, struct api_params *out,
                             struct err_text *why)
{
    ASSERT(a != NULL);
    ASSERT(out != NULL);
    struct param_list parsed, *list = &parsed;
    memset(out, 0, sizeof(*out));
    out->level = WIRE_LEVEL_LINEARIZABLE;
    out->timeout_ns = default_timeout_ns;
    if (query.len == 0)
        return 0;
    int rc = http_query_parse(query, a, list->at, PARAMS_MAX, &list->count, why);
    if (rc == ERR_TOO_BIG)
        return err_set(why, ERR_INVALID, "too many query parameters");
    if (rc != 0)
        return rc;
    list->key_bits = 0;
    for (uint32_t i = 0; i < list->count; i++)
        list->key_bits |= key_bit(list->at[i].key);
    rc = params_scan(list, out, why);
    if (rc == 0)
        rc = params_validate(list, out, why);
    if (rc == 0)
        rc = counters_take(list, &out->session, why);
    if (rc != 0)
        return rc;
    const struct http_param *p = param_find(list, "level");
    out->has_level = p && p->value.len > 0;
    if (out->has_level && (rc = level_parse(p->value, &out->level, why)) != 0)
        return rc;
    if ((p = param_find(list, "q")) != NULL) {
        out->has_q = true;
        out->q = p->value;
    }
    if ((p = param_find(list, "key")) != NULL) {
        out->has_key = true;
        out->key = p->value;
    }
    if ((p = param_find(list, "ver")) != NULL)
        out->ver = p->value;
    if ((p = param_find(list, "fmt")) != NULL)
        out->fmt = p->value;
    if ((p = param_find(list, "mode")) != NULL)
        out->mode = p->value;
    if ((p = param_find(list, "tables")) != NULL)
        out->tables = p->value;
    if ((p = param_find(list, "node")) != NULL)
        out->node = p->value;
    if ((p = param_find(list, "at")) != NULL)
        out->at = p->value;
    if ((p = param_find(list, "since")) != NULL)
        out->since = p->value;
    if ((p = param_find(list, "limit")) != NULL)
        out->limit = p->value;
    if ((p = param_find(list, "errors")) != NULL)
        out->error_options = error_options_of(p->value);
    condition_take(list, out);
    out->has_timeout = param_find(list, "timeout") != NULL;
    out->has_linearizable_timeout = param_find(list, "linearizable_timeout") != NULL;
    return 0;
}

uint64_t api_params_timeout_ms(const struct api_params *p)
{
    int64_t ns = p->timeout_ns == 0 ? default_timeout_ns : p->timeout_ns;
    return ns < 1000000 ? 1 : (uint64_t)(ns / 1000000);
}

uint32_t api_params_retries(const struct api_params *p)
{
    enum { RETRIES_MAX = 1000000 };
    return (uint32_t)clamp_i64(p->retries, 0, RETRIES_MAX);
}
