/* capture_config.c — reads and checks the value of -cdc-config (operations.md §3.1). */
#include <rq/capture.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <rq/db.h>
#include <rq/http.h>
#include <rq/json/tree.h>
#include <rq/json/value.h>
#include <rq/util/mem.h>
#include <stdio.h>
#include <strings.h>

enum { FILE_BYTES_MAX = 64 * 1024, RETENTION_BYTES_MIN = 64 * 1024 };

static const struct capture defaults = {
    .config = {.batch_size = 10,
               .batch_delay_ns = 200 * ENV_MS_NS,
               .watermark_interval_ns = ENV_S_NS,
               .backoff_min_ns = ENV_S_NS,
               .backoff_max_ns = 30 * ENV_S_NS,
               .voter_timeout_ns = 300 * ENV_S_NS,
               .retention_bytes = UINT64_C(64) << 20,
               .queue_bytes = UINT64_C(4) << 30},
    .timeout_ns = 5 * ENV_S_NS,
};

/* ---- table_filter ---------------------------------------------------------------------------- */

static void *filter_alloc(size_t len, void *ctx)
{
    (void)ctx;
    return mem_alloc(len);
}

static void filter_free(void *p, void *ctx)
{
    (void)ctx;
    mem_free(p);
}

/* Clients choose the names, so the work is limited. If a match reaches the limit, the table is
 * captured: an unwanted event does less harm than a missing one. */
static int table_wanted(void *ctx, const char *table, bool *out)
{
    enum { STEPS_MAX = 100 * 1000 };
    const struct capture *c = ctx;
    pcre2_match_data *match = pcre2_match_data_create(1, c->filter_memory);
    pcre2_match_context *limits = pcre2_match_context_create(c->filter_memory);
    int rc = PCRE2_ERROR_NOMEMORY;

    if (match && limits && pcre2_set_match_limit(limits, STEPS_MAX) == 0)
        rc = pcre2_match(c->filter, (PCRE2_SPTR)table, PCRE2_ZERO_TERMINATED, 0, 0, match, limits);
    pcre2_match_context_free(limits);
    pcre2_match_data_free(match);
    if (rc == PCRE2_ERROR_NOMEMORY)
        return ERR_NOMEM;
    *out = rc != PCRE2_ERROR_NOMATCH;
    return 0;
}

/* The options give the syntax of RE2, which rqlite uses, the same meaning. */
static int filter_compile(struct capture *c, const char *pattern, struct err_text *why)
{
    PCRE2_UCHAR reason[160];
    PCRE2_SIZE offset;
    int code;

    c->filter_memory = pcre2_general_context_create(filter_alloc, filter_free, NULL);
    pcre2_compile_context *context = pcre2_compile_context_create(c->filter_memory);
    if (!c->filter_memory || !context) {
        pcre2_compile_context_free(context);
        return err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    }
    c->filter = pcre2_compile((PCRE2_SPTR)pattern, PCRE2_ZERO_TERMINATED,
                              PCRE2_UTF | PCRE2_MATCH_INVALID_UTF | PCRE2_DOLLAR_ENDONLY, &code,
                              &offset, context);
    pcre2_compile_context_free(context);
    if (c->filter) {
        c->config.wanted = table_wanted;
        return 0;
    }
    (void)pcre2_get_error_message(code, reason, sizeof(reason));
    return err_set(why, ERR_INVALID, "table_filter: invalid regular expression %s: %s", pattern,
                   (const char *)reason);
}

/* ---- the file -------------------------------------------------------------------------------- */

enum kind { TEXT, BOOL, COUNT, DURATION, POLICY, OBJECT };
static const char *const kind_names[] = {"a string",   "true or false",         "an integer",
                                         "a duration", "linear or exponential", "an object"};

static bool is_policy(const cJSON *v, int number, const char *name, const char *long_name)
{
    if (cJSON_IsString(v))
        return strcasecmp(v->valuestring, name) == 0 || strcasecmp(v->valuestring, long_name) == 0;
    return cJSON_IsNumber(v) && v->valuedouble == number;
}

/* An empty string and a number <= 0 leave the default. Returns false if the type is wrong. */
static bool value_read(const cJSON *v, enum kind kind, void *to)
{
    int64_t number = 0;

    switch (kind) {
    case TEXT:
        if (cJSON_IsString(v) && v->valuestring[0] != '\0')
            *(const char **)to = v->valuestring;
        return cJSON_IsString(v);
    case BOOL:
        *(bool *)to = cJSON_IsTrue(v);
        return cJSON_IsBool(v);
    case POLICY:
        *(bool *)to = is_policy(v, 1, "exponential", "ExponentialRetryPolicy");
        return *(bool *)to || is_policy(v, 0, "linear", "LinearRetryPolicy");
    case OBJECT:
        return cJSON_IsObject(v);
    case COUNT:
    case DURATION:
        break;
    }
    if (cJSON_IsNumber(v) && v->valuedouble > -9e18 && v->valuedouble < 9e18)
        number = (int64_t)v->valuedouble;
    else if (kind == COUNT || !cJSON_IsString(v) ||
             http_duration_parse(slice_str(v->valuestring), &number) != 0)
        return false;
    if (number > 0)
        *(uint64_t *)to =
            kind == DURATION && (uint64_t)number < ENV_MS_NS ? ENV_MS_NS : (uint64_t)number;
    return cJSON_IsString(v) || (double)number == v->valuedouble;
}

static int keys_read(struct capture *c, struct slice text, struct err_text *why)
{
    const cJSON *top = c->json, *tls = cJSON_GetObjectItem(top, "tls");
    struct cdc_config *k = &c->config;
    const char *filter = NULL;
    const struct {
        const cJSON *in;
        const char *name;
        enum kind kind;
        void *to;
    } keys[] = {
        {top, "endpoint", TEXT, &c->endpoint},
        {top, "service_id", TEXT, &k->service_id},
        {top, "row_ids_only", BOOL, &k->row_ids_only},
        {top, "shadow_tables", BOOL, &k->shadow_tables},
        {top, "table_filter", TEXT, &filter},
        {top, "max_batch_size", COUNT, &k->batch_size},
        {top, "max_batch_delay", DURATION, &k->batch_delay_ns},
        {top, "high_watermark_interval", DURATION, &k->watermark_interval_ns},
        {top, "transmit_timeout", DURATION, &c->timeout_ns},
        {top, "transmit_max_retries", COUNT, &k->attempts_max},
        {top, "transmit_retry_policy", POLICY, &k->exponential},
        {top, "transmit_min_backoff", DURATION, &k->backoff_min_ns},
        {top, "transmit_max_backoff", DURATION, &k->backoff_max_ns},
        {top, "voter_timeout", DURATION, &k->voter_timeout_ns},
        {top, "retention_bytes", COUNT, &k->retention_bytes},
        {top, "max_queue_bytes", COUNT, &k->queue_bytes},
        {top, "tls", OBJECT, NULL},
        {tls, "ca_cert_file", TEXT, &c->ca_file},
        {tls, "cert_file", TEXT, &c->cert_file},
        {tls, "key_file", TEXT, &c->key_file},
        {tls, "server_name", TEXT, &c->server_name},
        {tls, "insecure_skip_verify", BOOL, &c->insecure},
    };
    char known[1024];
    size_t len = 0;
    struct err_text unused;

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        len += (size_t)snprintf(known + len, sizeof(known) - len, "%s%s ",
                                keys[i].in == top ? "" : "tls.", keys[i].name);
        const cJSON *v = cJSON_GetObjectItem(keys[i].in, keys[i].name);
        if (v && !cJSON_IsNull(v) && !value_read(v, keys[i].kind, keys[i].to))
            return err_set(why, ERR_INVALID, "%s must be %s", keys[i].name,
                           kind_names[keys[i].kind]);
    }
    if (json_keys_unused(text, known, true, &unused))
        env_warn(c->env, "rqlited", "-cdc-config: %s", unused.text);
    if (!c->endpoint)
        return err_set(why, ERR_INVALID, "endpoint is required");
    if (k->retention_bytes < RETENTION_BYTES_MIN || k->retention_bytes > k->queue_bytes)
        return err_set(why, ERR_INVALID, "retention_bytes must be between %d and max_queue_bytes",
                       RETENTION_BYTES_MIN);
    if (!c->cert_file != !c->key_file)
        return err_set(why, ERR_INVALID, "cert_file and key_file must be given together");
    return filter ? filter_compile(c, filter, why) : 0;
}

static int file_read(struct capture *c, const char *path, struct err_text *why)
{
    struct buf text;

    buf_init(&text, FILE_BYTES_MAX);
    int rc = env_file_load(c->env, path, &text, why);
    if (rc == 0)
        c->json = json_tree_parse(buf_slice(&text));
    if (rc == 0 && !cJSON_IsObject(c->json))
        rc = err_set(why, ERR_INVALID, "%s is not a JSON object", path);
    if (rc == 0)
        rc = keys_read(c, buf_slice(&text), why);
    buf_fini(&text);
    return rc;
}

int capture_create(struct env *e, const char *value, struct capture **out, struct err_text *why)
{
    struct err_text reason = {""};
    int rc = 0;

    *out = NULL;
    if (value[0] == '\0')
        return 0;
    struct capture *c = mem_must_alloc(sizeof(*c));
    *c = defaults;
    c->env = e;
    c->config.ctx = c;
    if (!db_library_reports_rows())
        rc = err_set(&reason, ERR_NOT_SUPPORTED, "this build of SQLite has no pre-update hook");
    else if (strcmp(value, "stdout") == 0 || strcmp(value, "stream") == 0 || strstr(value, "://"))
        c->endpoint = value;
    else
        rc = file_read(c, value, &reason);
    if (rc == 0)
        rc = capture_endpoint_open(c, &reason);
    if (rc) {
        capture_destroy(c);
        return err_set(why, rc, "failed to create CDC Service: failed to create CDC config: %s",
                       reason.text);
    }
    *out = c;
    return 0;
}

void capture_destroy(struct capture *c)
{
    if (!c)
        return;
    buf_fini(&c->masked_url);
    pcre2_code_free(c->filter);
    pcre2_general_context_free(c->filter_memory);
    cJSON_Delete(c->json);
    mem_free(c);
}
