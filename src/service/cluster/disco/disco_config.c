/* disco_config.c — reads -disco-config: expands variables, parses JSON, sets defaults (daemon.md
 * §4.1–§4.3). Unknown keys are ignored. */
#include "disco_int.h"

#include <rq/json/value.h>
#include <rq/limits.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>

/* ---- text ------------------------------------------------------------------------------------ */

int disco_base64_get(struct slice text, struct buf *out)
{
    size_t len = text.len;
    if (len % 4 != 0 || len > DISCO_BODY_MAX)
        return ERR_INVALID;
    uint8_t *dst = len > 0 ? buf_reserve(out, len / 4 * 3) : NULL;
    if (!dst)
        return out->failed;
    if (!base64_decode(text, dst, len / 4 * 3, &len))
        return ERR_INVALID;
    buf_commit(out, len);
    return 0;
}

/* ---- members of the JSON object -------------------------------------------------------------- */

/* variable: replaces a missing or empty member; may be NULL. */
static const char *get_text(struct json_fields *f, const struct disco_settings *s,
                            const struct json_value *object, const char *key, const char *variable)
{
    const char *text = text_or(json_field_text(f, object, key),
                               variable ? env_variable_text(s->env, variable) : "");
    if (strlen(text) >= DISCO_TEXT_MAX)
        (void)json_fields_fail(f, key, "is too long");
    return text;
}

static uint64_t get_number(struct json_fields *f, const struct json_value *object, const char *key,
                           double max, uint64_t otherwise)
{
    const struct json_value *v = json_field(object, key);
    const double number = v && v->kind == JSON_VALUE_NUMBER ? json_real_parse(v->text) : -1;

    if (number >= 0 && number <= max)
        return (uint64_t)number;
    if (v)
        (void)json_fields_fail(f, key, "is not a number in range");
    return otherwise;
}

static void get_pem(struct json_fields *f, const struct json_value *object, const char *key,
                    struct buf *dst)
{
    buf_init(dst, DISCO_PEM_MAX);
    if (disco_base64_get(slice_str(json_field_text(f, object, key)), dst) != 0)
        (void)json_fields_fail(f, key, "is not base64");
}

/* ---- dns ------------------------------------------------------------------------------------- */

static int read_dns(struct json_fields *f, const struct json_value *root, struct disco_settings *s)
{
    s->name = text_or(get_text(f, s, root, "name", NULL), "rqlite");
    s->service = text_or(get_text(f, s, root, "service", NULL), "rqlite");
    s->servers = get_text(f, s, root, "servers", NULL);
    s->port = (uint16_t)get_number(f, root, "port", UINT16_MAX, s->port);
    return f->rc;
}

/* ---- consul: Consul's variables replace missing settings ------------------------------------- */

static bool variable_is(const struct disco_settings *s, const char *name, bool value)
{
    const char *text = env_variable_text(s->env, name);
    return strcmp(text, value ? "1" : "0") == 0 || strcmp(text, value ? "true" : "false") == 0;
}

static void read_tls(struct json_fields *f, const struct json_value *tls, struct disco_settings *s)
{
    s->tls.server_name = get_text(f, s, tls, "address", "CONSUL_TLS_SERVER_NAME");
    s->tls.ca_file = get_text(f, s, tls, "ca_file", "CONSUL_CACERT");
    s->tls.ca_path = get_text(f, s, tls, "ca_path", "CONSUL_CAPATH");
    s->tls.cert_file = get_text(f, s, tls, "cert_file", "CONSUL_CLIENT_CERT");
    s->tls.key_file = get_text(f, s, tls, "key_file", "CONSUL_CLIENT_KEY");
    get_pem(f, tls, "ca_pem", &s->tls.ca_pem);
    get_pem(f, tls, "cert_pem", &s->tls.cert_pem);
    get_pem(f, tls, "key_pem", &s->tls.key_pem);
    s->tls.no_verify = json_field_bool(f, tls, "insecure_skip_verify") ||
                       variable_is(s, "CONSUL_HTTP_SSL_VERIFY", false);
}

static int token_from_file(const char *path, struct disco_settings *s, struct err_text *why)
{
    struct err_text reason;
    struct buf text;

    buf_init(&text, LIMIT_PEM_BYTES);
    int rc = env_file_load(s->env, path, &text, &reason);
    (void)text_copy(s->token, sizeof(s->token), buf_slice(&text));
    s->token[strcspn(s->token, " \t\r\n")] = '\0';
    buf_fini(&text);
    if (rc != 0)
        return err_set(why, ERR_NOT_FOUND, "token file %s cannot be read: %s", path, reason.text);
    return 0;
}

/* scheme: applies unless the address has its own. */
static void endpoint_add(struct json_fields *f, struct disco_settings *s, const char *scheme,
                         struct slice address)
{
    char *dst = s->endpoints[s->endpoint_count++];

    if (text_take(&address, "http://"))
        scheme = "http";
    if (text_take(&address, "https://"))
        scheme = "https";
    while (address.len > 0 && address.data[address.len - 1] == '/')
        address.len--;
    if (snprintf(dst, DISCO_TEXT_MAX, "%s://%.*s", scheme, (int)address.len,
                 (const char *)address.data) >= DISCO_TEXT_MAX)
        (void)json_fields_fail(f, "an address", "is too long");
}

static int read_consul(struct json_fields *f, const struct json_value *root,
                       struct disco_settings *s)
{
    const struct json_value *basic = json_field(root, "basic_auth");
    const char *address = get_text(f, s, root, "address", "CONSUL_HTTP_ADDR");
    const char *scheme = get_text(f, s, root, "scheme", NULL);
    const char *token = get_text(f, s, root, "token", "CONSUL_HTTP_TOKEN");
    const char *file = get_text(f, s, root, "token_file", "CONSUL_HTTP_TOKEN_FILE");
    const char *password = get_text(f, s, basic, "password", NULL);
    const char *both = env_variable_text(s->env, "CONSUL_HTTP_AUTH"), *colon = strchr(both, ':');

    if (strncmp(json_field_text(f, root, "address"), "http", 4) == 0) /* only the variable may */
        return json_fields_fail(f, "address", "should not contain HTTP or HTTPS");
    scheme = text_or(scheme, variable_is(s, "CONSUL_HTTP_SSL", true) ? "https" : "http");
    endpoint_add(f, s, scheme, slice_str(text_or(address, "127.0.0.1:8500")));
    s->datacenter = get_text(f, s, root, "datacenter", NULL);
    s->ns = get_text(f, s, root, "namespace", "CONSUL_NAMESPACE");
    s->partition = get_text(f, s, root, "partition", "CONSUL_PARTITION");
    s->user = get_text(f, s, basic, "username", NULL);
    if (s->user[0] == '\0' && colon) {
        s->user = arena_dup(&s->arena, both, (size_t)(colon - both));
        password = colon + 1;
    }
    if (!s->user)
        return err_set(f->why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    (void)text_copy(s->password, sizeof(s->password), slice_str(password));
    (void)text_copy(s->token, sizeof(s->token), slice_str(token));
    read_tls(f, json_field(root, "tls_config"), s);
    return f->rc == 0 && file[0] != '\0' ? token_from_file(file, s, f->why) : f->rc;
}

/* ---- etcd ------------------------------------------------------------------------------------ */

static int read_etcd(struct json_fields *f, const struct json_value *root, struct disco_settings *s)
{
    const struct json_value *endpoints = json_field(root, "endpoints");

    s->user = get_text(f, s, root, "username", NULL);
    (void)text_copy(s->password, sizeof(s->password),
                    slice_str(get_text(f, s, root, "password", NULL)));
    s->dial_timeout_ms = get_number(f, root, "dial-timeout", 3600e9, 0) / ENV_MS_NS;
    if (endpoints && endpoints->kind != JSON_VALUE_ARRAY)
        return json_fields_fail(f, "endpoints", "is not an array");
    for (const struct json_value *v = json_first(endpoints); v; v = v->next) {
        if (v->kind != JSON_VALUE_STRING)
            return json_fields_fail(f, "an endpoint", "is not a string");
        if (s->endpoint_count == DISCO_ENDPOINTS_MAX)
            return err_set(f->why, ERR_TOO_BIG, "too many endpoints");
        endpoint_add(f, s, "http", v->text);
    }
    if (!root)
        endpoint_add(f, s, "http", slice_str("localhost:2379"));
    if (f->rc == 0 && s->endpoint_count == 0)
        return err_set(f->why, ERR_INVALID, "no available endpoints");
    return f->rc;
}

/* ---- all modes ------------------------------------------------------------------------------- */

static const char *const known_keys[] = {
    [DISCO_DNS] = "name port servers",
    [DISCO_DNS_SRV] = "name service servers",
    [DISCO_CONSUL] = "address scheme datacenter token token_file namespace partition basic_auth "
                     "basic_auth.username basic_auth.password tls_config tls_config.address "
                     "tls_config.ca_file tls_config.ca_path tls_config.ca_pem tls_config.cert_file "
                     "tls_config.cert_pem tls_config.key_file tls_config.key_pem "
                     "tls_config.insecure_skip_verify",
    [DISCO_ETCD] = "endpoints username password dial-timeout",
};

int disco_settings_read(struct env *e, enum disco_kind kind, struct slice json, uint16_t raft_port,
                        struct disco_settings *s, struct err_text *why)
{
    struct buf text;
    struct json_fields f = {.arena = &s->arena, .why = why};
    const struct json_value *root = NULL;

    s->env = e;
    s->port = raft_port;
    arena_init(&s->arena, 8 * DISCO_BODY_MAX);
    buf_init(&text, DISCO_BODY_MAX);
    int rc = env_expand(e, json, &text);
    if (rc != 0)
        (void)err_set(why, rc, "%s",
                      rc == ERR_NOMEM ? err_text_of(rc) : "the configuration is too long");
    else if (buf_len(&text) > 0 && !(root = json_fields_parse(&f, buf_slice(&text))))
        rc = f.rc == ERR_NOMEM ? f.rc : err_set(why, f.rc, "not a JSON object");
    else if (kind == DISCO_CONSUL)
        rc = read_consul(&f, root, s);
    else
        rc = kind == DISCO_ETCD ? read_etcd(&f, root, s) : read_dns(&f, root, s);
    if (rc == 0 && root)
        (void)json_keys_unused(buf_slice(&text), known_keys[kind], false, &s->unused);
    buf_fini(&text);
    return rc;
}

void disco_settings_fini(struct disco_settings *s)
{
    arena_fini(&s->arena);
    buf_fini(&s->tls.ca_pem);
    buf_fini(&s->tls.cert_pem);
    buf_fini(&s->tls.key_pem);
    mem_wipe(s->password, sizeof(s->password));
    mem_wipe(s->token, sizeof(s->token));
}
