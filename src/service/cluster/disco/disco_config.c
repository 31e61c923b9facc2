/* disco_config.c — reads -disco-config, and sets the defaults (reference/cluster.md, "Consul and etcd"). */
#include "disco_int.h"

#include <rq/config.h>
#include <rq/limits.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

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

/* It keeps the first refusal, so that a caller reads all members and checks once. */
struct reading {
    struct disco_settings *settings;
    struct err_text *why;
    int rc;
};

static int refuse(struct reading *r, const struct json_value *object, const char *key,
                  const char *problem)
{
    if (r->rc == 0)
        r->rc = config_refuse(r->why, object, key, "%s %s", key, problem);
    return r->rc;
}

/* variable: replaces a missing or empty member; may be NULL. */
static const char *get_text(struct reading *r, const struct json_value *object, const char *key,
                            const char *variable)
{
    const char *text = text_or(config_text(object, key),
                               variable ? env_variable_text(r->settings->env, variable) : "");
    if (strlen(text) >= DISCO_TEXT_MAX)
        (void)refuse(r, object, key, "is too long");
    return text;
}

static void get_pem(struct reading *r, const struct json_value *object, const char *key,
                    struct buf *dst)
{
    buf_init(dst, DISCO_PEM_MAX);
    if (disco_base64_get(slice_str(config_text(object, key)), dst) != 0)
        (void)refuse(r, object, key, "is not base64: encode the file with `base64 -w0`");
}

/* ---- dns ------------------------------------------------------------------------------------- */

static const struct config_key dns_keys[] = {
    {.name = "name", .type = CONFIG_TEXT},
    {.name = "port", .type = CONFIG_INTEGER},
    {.name = "servers", .type = CONFIG_TEXT},
    {},
};
static const struct config_key dns_srv_keys[] = {
    {.name = "name", .type = CONFIG_TEXT},
    {.name = "service", .type = CONFIG_TEXT},
    {.name = "servers", .type = CONFIG_TEXT},
    {},
};

static int read_dns(struct reading *r, const struct json_value *root)
{
    struct disco_settings *s = r->settings;
    const int64_t port = config_number(root, "port", 0);

    s->name = text_or(get_text(r, root, "name", NULL), "rqlite");
    s->service = text_or(get_text(r, root, "service", NULL), "rqlite");
    s->servers = get_text(r, root, "servers", NULL);
    if (port < 0 || port > UINT16_MAX)
        return refuse(r, root, "port", "must be from 1 to 65535");
    if (port != 0) /* as in rqlite, 0 leaves the default */
        s->port = (uint16_t)port;
    return r->rc;
}

/* ---- consul: Consul's variables replace missing settings ------------------------------------- */

static const struct config_key basic_auth_keys[] = {
    {.name = "username", .type = CONFIG_TEXT},
    {.name = "password", .type = CONFIG_TEXT},
    {},
};
static const struct config_key tls_keys[] = {
    {.name = "address", .type = CONFIG_TEXT},
    {.name = "ca_file", .type = CONFIG_TEXT},
    {.name = "ca_path", .type = CONFIG_TEXT},
    {.name = "ca_pem", .type = CONFIG_TEXT},
    {.name = "cert_file", .type = CONFIG_TEXT},
    {.name = "cert_pem", .type = CONFIG_TEXT},
    {.name = "key_file", .type = CONFIG_TEXT},
    {.name = "key_pem", .type = CONFIG_TEXT},
    {.name = "insecure_skip_verify", .type = CONFIG_BOOL},
    {},
};
static const struct config_key consul_keys[] = {
    {.name = "address", .type = CONFIG_TEXT},
    {.name = "scheme", .type = CONFIG_TEXT},
    {.name = "datacenter", .type = CONFIG_TEXT},
    {.name = "token", .type = CONFIG_TEXT},
    {.name = "token_file", .type = CONFIG_TEXT},
    {.name = "namespace", .type = CONFIG_TEXT},
    {.name = "partition", .type = CONFIG_TEXT},
    {.name = "basic_auth", .type = CONFIG_OBJECT, .keys = basic_auth_keys},
    {.name = "tls_config", .type = CONFIG_OBJECT, .keys = tls_keys},
    {},
};

/* A value that means neither is refused: it could be meant to turn TLS on. */
static bool variable_bool(struct reading *r, const char *name, bool otherwise)
{
    const struct slice text = slice_str(env_variable_text(r->settings->env, name));

    if (text.len == 0)
        return otherwise;
    if (r->rc == 0 && !text_is_one_of(text, "1 t true 0 f false"))
        r->rc = err_set(r->why, ERR_INVALID, "the variable %s must be true or false", name);
    return text_is_one_of(text, "1 t true");
}

static void read_tls(struct reading *r, const struct json_value *tls)
{
    struct disco_settings *s = r->settings;

    s->tls.server_name = get_text(r, tls, "address", "CONSUL_TLS_SERVER_NAME");
    s->tls.ca_file = get_text(r, tls, "ca_file", "CONSUL_CACERT");
    s->tls.ca_path = get_text(r, tls, "ca_path", "CONSUL_CAPATH");
    s->tls.cert_file = get_text(r, tls, "cert_file", "CONSUL_CLIENT_CERT");
    s->tls.key_file = get_text(r, tls, "key_file", "CONSUL_CLIENT_KEY");
    get_pem(r, tls, "ca_pem", &s->tls.ca_pem);
    get_pem(r, tls, "cert_pem", &s->tls.cert_pem);
    get_pem(r, tls, "key_pem", &s->tls.key_pem);
    s->tls.no_verify = config_bool(tls, "insecure_skip_verify") ||
                       !variable_bool(r, "CONSUL_HTTP_SSL_VERIFY", true);
}

static int token_from_file(struct reading *r, const struct json_value *root, const char *path)
{
    struct disco_settings *s = r->settings;
    struct err_text reason;
    struct buf text;

    buf_init(&text, LIMIT_PEM_BYTES);
    int rc = env_file_load(s->env, path, &text, &reason);
    struct slice token = buf_slice(&text);
    if (rc == 0)
        rc = text_file_begin(&token, &reason);
    if (rc == 0 && !text_copy(s->token, sizeof(s->token), slice_trim(token)))
        rc = err_set(&reason, ERR_INVALID, "the token is too long");
    buf_wipe(&text);
    if (rc == 0 && strpbrk(s->token, " \t\r\n"))
        rc = err_set(&reason, ERR_INVALID, "it must contain nothing but the token");
    if (rc != 0)
        return config_refuse(r->why, root, "token_file", "token file %s cannot be read: %s", path,
                             reason.text);
    return 0;
}

/* has_tls: https also if the address says http. Returns false if the address is empty, is too long, or
 * has another scheme. */
static bool endpoint_add(struct disco_settings *s, bool has_tls, struct slice address)
{
    char *dst = s->endpoints[s->endpoint_count++];

    if (text_take(&address, "https://"))
        has_tls = true;
    else
        (void)text_take(&address, "http://");
    while (address.len > 0 && address.data[address.len - 1] == '/')
        address.len--;
    if (address.len == 0 || text_contains(address, ":/"))
        return false;
    return snprintf(dst, DISCO_TEXT_MAX, "%s://%.*s", has_tls ? "https" : "http", (int)address.len,
                    (const char *)address.data) < DISCO_TEXT_MAX;
}

static int read_consul(struct reading *r, const struct json_value *root)
{
    struct disco_settings *s = r->settings;
    const struct json_value *basic = json_field(root, "basic_auth");
    const char *address = get_text(r, root, "address", "CONSUL_HTTP_ADDR");
    const char *scheme = get_text(r, root, "scheme", NULL);
    const char *token = get_text(r, root, "token", "CONSUL_HTTP_TOKEN");
    /* A file precedes a token, but the configuration precedes the variables. */
    const bool has_own_token = config_text(root, "token")[0] != '\0';
    const char *file =
        get_text(r, root, "token_file", has_own_token ? NULL : "CONSUL_HTTP_TOKEN_FILE");
    const char *password = get_text(r, basic, "password", NULL);
    const char *both = env_variable_text(s->env, "CONSUL_HTTP_AUTH");

    if (strncmp(config_text(root, "address"), "http", 4) == 0) /* only the variable may */
        return refuse(r, root, "address", "should not contain HTTP or HTTPS: use \"scheme\"");
    scheme = text_or(scheme, variable_bool(r, "CONSUL_HTTP_SSL", false) ? "https" : "http");
    if (!text_is_one_of(slice_str(scheme), "http https"))
        return refuse(r, root, "scheme", "must be http or https");
    if (!endpoint_add(s, slice_equal_str_nocase(slice_str(scheme), "https"),
                      slice_str(text_or(address, "127.0.0.1:8500"))))
        return refuse(r, root, "address",
                      "or CONSUL_HTTP_ADDR must be HOST:PORT; Unix sockets are not supported");
    s->datacenter = get_text(r, root, "datacenter", NULL);
    s->ns = get_text(r, root, "namespace", "CONSUL_NAMESPACE");
    s->partition = get_text(r, root, "partition", "CONSUL_PARTITION");
    s->user = get_text(r, basic, "username", NULL);
    if (s->user[0] == '\0' && both[0] != '\0') {
        const size_t len = strcspn(both, ":");
        s->user = arena_dup(&s->arena, both, len);
        password = both + len + (both[len] == ':');
    }
    if (!s->user)
        return err_set(r->why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    (void)text_copy(s->password, sizeof(s->password), slice_str(password));
    (void)text_copy(s->token, sizeof(s->token), slice_str(token));
    read_tls(r, json_field(root, "tls_config"));
    return r->rc == 0 && file[0] != '\0' ? token_from_file(r, root, file) : r->rc;
}

/* ---- etcd ------------------------------------------------------------------------------------ */

/* The keys of etcd's clientv3.Config, which rqlite reads. */
static const struct config_key etcd_keys[] = {
    {.name = "endpoints", .type = CONFIG_TEXTS},
    {.name = "username", .type = CONFIG_TEXT},
    {.name = "password", .type = CONFIG_TEXT},
    {.name = "token", .type = CONFIG_TEXT},
    {.name = "dial-timeout", .type = CONFIG_DURATION},
    {.name = "auto-sync-interval", .type = CONFIG_DURATION},
    /* These need no code. No connection stays idle, a message is far below any limit, a node repeats
     * a failed request at its own intervals, and an old etcd lacks the paths of /v3. */
    {.name = "dial-keep-alive-time", .type = CONFIG_DURATION},
    {.name = "dial-keep-alive-timeout", .type = CONFIG_DURATION},
    {.name = "permit-without-stream", .type = CONFIG_BOOL},
    {.name = "MaxCallSendMsgSize", .type = CONFIG_INTEGER},
    {.name = "MaxCallRecvMsgSize", .type = CONFIG_INTEGER},
    {.name = "max-unary-retries", .type = CONFIG_INTEGER},
    {.name = "backoff-wait-between", .type = CONFIG_DURATION},
    {.name = "backoff-jitter-fraction", .type = CONFIG_NUMBER},
    {.name = "reject-old-cluster", .type = CONFIG_BOOL},
    {},
};

static int read_etcd(struct reading *r, const struct json_value *root)
{
    struct disco_settings *s = r->settings;
    const int64_t dial_ns = config_number(root, "dial-timeout", 0);
    const int64_t sync_ns = config_number(root, "auto-sync-interval", 0);

    s->user = get_text(r, root, "username", NULL);
    (void)text_copy(s->password, sizeof(s->password),
                    slice_str(get_text(r, root, "password", NULL)));
    s->etcd_token = config_text(root, "token");
    if (s->etcd_token[0] != '\0' && s->user[0] != '\0')
        return refuse(r, root, "token", "replaces username and password: remove one of them");
    if (strpbrk(s->etcd_token, " \t\r\n"))
        return refuse(r, root, "token", "must not contain white space");
    if (dial_ns < 0 || dial_ns > 3600 * (int64_t)ENV_S_NS)
        return refuse(r, root, "dial-timeout", "must be from 0 to 1h");
    s->dial_timeout_ms = (uint64_t)dial_ns / ENV_MS_NS;
    if (sync_ns < 0)
        return refuse(r, root, "auto-sync-interval", "must not be negative");
    s->sync_interval_ns = (uint64_t)sync_ns;
    for (const struct json_value *v = json_first(json_field(root, "endpoints")); v; v = v->next) {
        if (s->endpoint_count == DISCO_ENDPOINTS_MAX)
            return config_refuse(r->why, v, NULL, "too many endpoints: list at most %d",
                                 DISCO_ENDPOINTS_MAX);
        if (!endpoint_add(s, false, v->text))
            return config_refuse(r->why, v, NULL,
                                 "an endpoint must be HOST:PORT, or a URL with http or https");
    }
    if (!root)
        (void)endpoint_add(s, false, slice_str("localhost:2379"));
    if (r->rc == 0 && s->endpoint_count == 0)
        return config_refuse(r->why, root, "endpoints",
                             "no available endpoints: set \"endpoints\"");
    return r->rc;
}

/* ---- all modes ------------------------------------------------------------------------------- */

static const struct {
    const struct config_key *keys;
    int (*read)(struct reading *r, const struct json_value *root); /* root may be NULL */
} modes[] = {
    [DISCO_DNS] = {dns_keys, read_dns},
    [DISCO_DNS_SRV] = {dns_srv_keys, read_dns},
    [DISCO_CONSUL] = {consul_keys, read_consul},
    [DISCO_ETCD] = {etcd_keys, read_etcd},
};

static const char *variable_get(void *ctx, const char *name)
{
    return env_variable(ctx, name);
}

int disco_settings_read(struct env *e, enum disco_kind kind, struct slice json, uint16_t raft_port,
                        struct disco_settings *s, struct err_text *why)
{
    const struct config_variables variables = {.get = variable_get, .ctx = e};
    struct reading r = {.settings = s, .why = why};
    const struct json_value *root = NULL;

    s->env = e;
    s->port = raft_port;
    arena_init(&s->arena, 8 * DISCO_BODY_MAX);
    int rc = json.len > 0 ? config_parse(json, &variables, &s->arena, &root, why) : 0;
    if (rc == 0 && root)
        rc = config_check(root, modes[kind].keys, why);
    return rc ? rc : modes[kind].read(&r, root);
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
