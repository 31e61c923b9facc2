/* disco_consul.c — HTTP requests to Consul's key-value store: GET and PUT of /v1/kv/KEY/leader;
 * ?cas=0 writes only if the key does not exist. */
#include "disco_int.h"

#include <rq/http.h>
#include <rq/util/text.h>

static void put_parameter(struct buf *out, bool *first, const char *name, const char *value)
{
    if (value[0] == '\0')
        return;
    (void)buf_printf(out, "%c%s=", *first ? '?' : '&', name);
    http_percent_encode(out, slice_str(value), true);
    *first = false;
}

/* The key is a part of a path, and Consul redirects each request whose path it would simplify. */
int disco_consul_key_check(const char *key, struct err_text *why)
{
    char path[DISCO_TEXT_MAX];

    (void)snprintf(path, sizeof(path), "/%s/", key);
    if (strstr(path, "//") || strstr(path, "/./") || strstr(path, "/../"))
        return err_set(why, ERR_INVALID,
                       "-disco-key \"%s\" is no key of Consul: use names with single slashes "
                       "between them, as in apps/rqlite",
                       key);
    return 0;
}

int disco_consul_ask(const struct disco_settings *s, const char *key,
                     enum disco_operation operation, struct slice value, struct disco_exchange *x)
{
    struct buf url;
    bool first = true;
    buf_init(&url, sizeof(x->url) - 1);
    (void)buf_printf(&url, "%s/v1/kv/", s->endpoints[0]);
    http_percent_encode(&url, slice_str(key), true);
    (void)buf_append_str(&url, "/leader");
    put_parameter(&url, &first, "cas", operation == DISCO_CLAIM ? "0" : "");
    put_parameter(&url, &first, "dc", s->datacenter);
    put_parameter(&url, &first, "ns", s->ns);
    put_parameter(&url, &first, "partition", s->partition);
    int rc = url.failed;
    (void)text_copy(x->url, sizeof(x->url), buf_slice(&url));
    buf_fini(&url);
    x->method = operation == DISCO_READ ? "GET" : "PUT";
    if (s->token[0] != '\0')
        x->headers[x->header_count++] = (struct env_fetch_header){"X-Consul-Token", s->token};
    x->user = s->user[0] != '\0' ? s->user : NULL;
    x->password = s->password;
    if (rc == 0 && operation != DISCO_READ)
        (void)buf_append_slice(&x->body, value);
    return rc != 0 ? rc : x->body.failed;
}

static int value_of(const struct disco_exchange *x, struct buf *value, struct err_text *why)
{
    struct arena a;

    arena_init(&a, DISCO_BODY_MAX);
    const struct json_value *v =
        json_member(json_first(json_value_parse(buf_slice(&x->answer), &a)), "Value");
    int rc = ERR_PROTOCOL;
    if (v && (v->kind == JSON_VALUE_STRING || v->kind == JSON_VALUE_NULL)) /* null: empty */
        rc = disco_base64_get(v->kind == JSON_VALUE_STRING ? v->text : slice_str(""), value);
    arena_fini(&a);
    return rc ? err_set(why, rc, "Consul's response is invalid") : 0;
}

int disco_consul_answer(enum disco_operation operation, const struct disco_exchange *x,
                        struct buf *value, struct err_text *why)
{
    const struct slice body = buf_slice(&x->answer);
    if (x->status == 404 && operation == DISCO_READ)
        return ERR_NOT_FOUND;
    if (x->status != 200)
        return err_set(why, x->status == 403 ? ERR_DENIED : ERR_UNREACHABLE,
                       "Consul returned %ld: %.*s", x->status,
                       (int)(body.len < 200 ? body.len : 200), (const char *)body.data);
    if (operation == DISCO_READ)
        return value_of(x, value, why);
    if (slice_begins_with(body, "true"))
        return 0;
    if (slice_begins_with(body, "false"))
        return err_set(why, ERR_EXISTS, "Consul did not write");
    return err_set(why, ERR_PROTOCOL, "Consul's response is invalid");
}
