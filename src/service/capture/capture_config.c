/* capture_config.c — reads and checks the value of -cdc-config (reference/changes.md, "Configuration"). */
#include <rq/capture.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>
#include <rq/config.h>
#include <rq/db.h>
#include <rq/json/fields.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

enum {
    FILE_BYTES_MAX = 64 * 1024,
    ARENA_BYTES_MAX = 64 * FILE_BYTES_MAX,
    RETENTION_BYTES_MIN = 64 * 1024
};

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
static int filter_compile(struct capture *c, const struct json_value *root, struct err_text *why)
{
    const char *pattern = config_text(root, "table_filter");
    PCRE2_UCHAR reason[160];
    PCRE2_SIZE offset;
    int code;

    if (pattern[0] == '\0')
        return 0;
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
    return config_refuse(why, root, "table_filter",
                         "table_filter: invalid regular expression %s: %s", pattern,
                         (const char *)reason);
}

/* ---- the file -------------------------------------------------------------------------------- */

static const struct config_key tls_keys[] = {
    {.name = "ca_cert_file", .type = CONFIG_TEXT},
    {.name = "cert_file", .type = CONFIG_TEXT},
    {.name = "key_file", .type = CONFIG_TEXT},
    {.name = "server_name", .type = CONFIG_TEXT},
    {.name = "insecure_skip_verify", .type = CONFIG_BOOL},
    {},
};
static const struct config_key root_keys[] = {
    {.name = "endpoint", .type = CONFIG_TEXT},
    {.name = "service_id", .type = CONFIG_TEXT},
    {.name = "row_ids_only", .type = CONFIG_BOOL},
    {.name = "shadow_tables", .type = CONFIG_BOOL},
    {.name = "table_filter", .type = CONFIG_TEXT},
    {.name = "max_batch_size", .type = CONFIG_INTEGER},
    {.name = "max_batch_delay", .type = CONFIG_DURATION},
    {.name = "high_watermark_interval", .type = CONFIG_DURATION},
    {.name = "transmit_timeout", .type = CONFIG_DURATION},
    {.name = "transmit_max_retries", .type = CONFIG_INTEGER},
    {.name = "transmit_retry_policy", .type = CONFIG_ANY},
    {.name = "transmit_min_backoff", .type = CONFIG_DURATION},
    {.name = "transmit_max_backoff", .type = CONFIG_DURATION},
    {.name = "voter_timeout", .type = CONFIG_DURATION},
    {.name = "retention_bytes", .type = CONFIG_INTEGER},
    {.name = "max_queue_bytes", .type = CONFIG_INTEGER},
    {.name = "tls", .type = CONFIG_OBJECT, .keys = tls_keys},
    {},
};

/* As in rqlite, a number that is not positive leaves the default. */
static void number_read(const struct json_value *root, const char *key, uint64_t *to)
{
    const int64_t number = config_number(root, key, 0);

    if (number > 0)
        *to = (uint64_t)number;
}

static const char *text_or_null(const struct json_value *object, const char *key)
{
    return text_or(config_text(object, key), NULL);
}

static int policy_read(const struct json_value *root, bool *exponential, struct err_text *why)
{
    const struct json_value *policy = json_field(root, "transmit_retry_policy");

    if (!policy || text_is_one_of(policy->text, "0 linear LinearRetryPolicy"))
        return 0;
    *exponential = text_is_one_of(policy->text, "1 exponential ExponentialRetryPolicy");
    if (*exponential)
        return 0;
    return config_refuse(why, policy, NULL, "transmit_retry_policy must be linear or exponential");
}

static int tls_read(struct capture *c, const struct json_value *tls, struct err_text *why)
{
    c->ca_file = text_or_null(tls, "ca_cert_file");
    c->cert_file = text_or_null(tls, "cert_file");
    c->key_file = text_or_null(tls, "key_file");
    c->server_name = text_or_null(tls, "server_name");
    c->insecure = config_bool(tls, "insecure_skip_verify");
    if (!c->cert_file != !c->key_file)
        return config_refuse(why, tls, NULL, "cert_file and key_file must be given together");
    return 0;
}

static int settings_read(struct capture *c, const struct json_value *root, struct err_text *why)
{
    struct cdc_config *k = &c->config;

    c->endpoint = text_or_null(root, "endpoint");
    k->service_id = text_or_null(root, "service_id");
    k->row_ids_only = config_bool(root, "row_ids_only");
    k->shadow_tables = config_bool(root, "shadow_tables");
    number_read(root, "max_batch_size", &k->batch_size);
    number_read(root, "max_batch_delay", &k->batch_delay_ns);
    number_read(root, "high_watermark_interval", &k->watermark_interval_ns);
    number_read(root, "transmit_timeout", &c->timeout_ns);
    number_read(root, "transmit_max_retries", &k->attempts_max);
    number_read(root, "transmit_min_backoff", &k->backoff_min_ns);
    number_read(root, "transmit_max_backoff", &k->backoff_max_ns);
    number_read(root, "voter_timeout", &k->voter_timeout_ns);
    number_read(root, "retention_bytes", &k->retention_bytes);
    number_read(root, "max_queue_bytes", &k->queue_bytes);
    if (!c->endpoint)
        return config_refuse(why, root, "endpoint",
                             "endpoint is required: set it to a URL, stdout or stream");
    if (k->retention_bytes < RETENTION_BYTES_MIN || k->retention_bytes > k->queue_bytes)
        return config_refuse(why, root, "retention_bytes",
                             "retention_bytes must be between %d and max_queue_bytes",
                             RETENTION_BYTES_MIN);
    int rc = policy_read(root, &k->exponential, why);
    rc = rc ? rc : tls_read(c, json_field(root, "tls"), why);
    return rc ? rc : filter_compile(c, root, why);
}

static int content_read(struct capture *c, struct slice text, struct err_text *why)
{
    const struct json_value *root;
    struct err_text reason = {""};
    int rc = config_parse(text, NULL, &c->arena, &root, why);

    rc = rc ? rc : config_check(root, root_keys, why);
    rc = rc ? rc : settings_read(c, root, why);
    if (rc != 0)
        return rc;
    rc = capture_endpoint_open(c, &reason);
    if (rc != 0)
        (void)config_refuse(why, root, "endpoint", "%s", reason.text);
    return rc;
}

static int file_read(struct capture *c, const char *path, struct err_text *why)
{
    struct err_text reason = {""};
    struct buf text;

    buf_init(&text, FILE_BYTES_MAX);
    int rc = env_file_load(c->env, path, &text, why);
    if (rc == 0) {
        rc = content_read(c, buf_slice(&text), &reason);
        if (rc != 0)
            (void)err_set(why, rc, "%s: %s", path, reason.text);
    }
    buf_fini(&text);
    return rc;
}

static int value_read(struct capture *c, const char *value, struct err_text *why)
{
    if (!db_library_reports_rows())
        return err_set(why, ERR_NOT_SUPPORTED, "this build of SQLite has no pre-update hook");
    if (strcmp(value, "stdout") != 0 && strcmp(value, "stream") != 0 && !strstr(value, "://"))
        return file_read(c, value, why);
    c->endpoint = value;
    return capture_endpoint_open(c, why);
}

int capture_create(struct env *e, const char *value, struct capture **out, struct err_text *why)
{
    struct err_text reason = {""};

    *out = NULL;
    if (value[0] == '\0')
        return 0;
    struct capture *c = mem_must_alloc(sizeof(*c));
    *c = defaults;
    c->env = e;
    c->config.ctx = c;
    arena_init(&c->arena, ARENA_BYTES_MAX);
    const int rc = value_read(c, value, &reason);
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
    pcre2_code_free(c->filter);
    pcre2_general_context_free(c->filter_memory);
    arena_fini(&c->arena);
    mem_free(c);
}
