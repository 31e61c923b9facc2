/* disco_etcd.c — requests to etcd's key-value store through its gRPC gateway: JSON over HTTP, keys
 * and values in base64, numbers as strings. A claim is a transaction: write if the key has version
 * 0. */
#include "disco_int.h"

#include <rq/util/base64.h>

static void put_key(struct buf *out, const char *key)
{
    char full[DISCO_TEXT_MAX + 16];
    (void)snprintf(full, sizeof(full), "/%s/leader", key);
    (void)base64_append(out, slice_str(full));
}

static void put_put(struct buf *out, const char *key, struct slice value)
{
    (void)buf_append_str(out, "{\"key\":\"");
    put_key(out, key);
    (void)buf_append_str(out, "\",\"value\":\"");
    (void)base64_append(out, value);
    (void)buf_append_str(out, "\"}");
}

static void put_claim(struct buf *out, const char *key, struct slice value)
{
    (void)buf_append_str(
        out,
        "{\"compare\":[{\"result\":\"EQUAL\",\"target\":\"VERSION\",\"version\":\"0\",\"key\":\"");
    put_key(out, key);
    (void)buf_append_str(out, "\"}],\"success\":[{\"requestPut\":");
    put_put(out, key, value);
    (void)buf_append_str(out, "}]}");
}

static void put_login(const struct disco_settings *s, struct buf *out)
{
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "name", s->user);
    json_put_text(&w, "password", s->password);
    json_object_end(&w);
}

int disco_etcd_ask(const struct disco_settings *s, const char *endpoint, const char *token,
                   const char *key, enum disco_operation operation, struct slice value,
                   struct disco_exchange *x)
{
    static const char *const paths[] = {[DISCO_READ] = "/v3/kv/range",
                                        [DISCO_WRITE] = "/v3/kv/put",
                                        [DISCO_CLAIM] = "/v3/kv/txn",
                                        [DISCO_LOGIN] = "/v3/auth/authenticate",
                                        [DISCO_MEMBERS] = "/v3/cluster/member/list"};
    x->method = "POST";
    (void)snprintf(x->url, sizeof(x->url), "%s%s", endpoint, paths[operation]);
    x->headers[0] = (struct env_fetch_header){"Content-Type", "application/json"};
    x->header_count = 1;
    if (token[0] != '\0' && operation != DISCO_LOGIN)
        x->headers[x->header_count++] = (struct env_fetch_header){"Authorization", token};
    switch (operation) {
    case DISCO_READ:
        (void)buf_append_str(&x->body, "{\"key\":\"");
        put_key(&x->body, key);
        (void)buf_append_str(&x->body, "\"}");
        break;
    case DISCO_WRITE:
        put_put(&x->body, key, value);
        break;
    case DISCO_CLAIM:
        put_claim(&x->body, key, value);
        break;
    case DISCO_LOGIN:
        put_login(s, &x->body);
        break;
    case DISCO_MEMBERS:
        (void)buf_append_str(&x->body, "{}");
        break;
    }
    return x->body.failed;
}

/* A learner refuses the requests of clients. */
static int members_read(const struct json_value *members, struct buf *out)
{
    for (const struct json_value *m = json_first(members); m; m = m->next) {
        if (json_member_is_true(m, "isLearner"))
            continue;
        for (const struct json_value *u = json_first(json_member(m, "clientURLs")); u;
             u = u->next) {
            (void)buf_append_slice(out, u->text);
            (void)buf_append_byte(out, '\n');
        }
    }
    return out->failed;
}

static int answer_read(enum disco_operation operation, const struct json_value *root,
                       struct buf *value, struct err_text *why)
{
    const struct json_value *pair = json_first(json_member(root, "kvs"));
    const struct slice token = json_member_text(root, "token"),
                       text = json_member_text(pair, "value");

    /* The gateway omits false and empty values. */
    if (operation == DISCO_CLAIM && !json_member_is_true(root, "succeeded"))
        return err_set(why, ERR_EXISTS, "another node wrote the record first");
    if (operation == DISCO_LOGIN)
        return token.len > 0 ? buf_append_slice(value, token)
                             : err_set(why, ERR_PROTOCOL, "etcd's response contains no token");
    if (operation == DISCO_MEMBERS)
        return members_read(json_member(root, "members"), value);
    if (operation == DISCO_READ && !pair)
        return ERR_NOT_FOUND;
    if (operation == DISCO_READ && disco_base64_get(text, value) != 0)
        return err_set(why, ERR_PROTOCOL, "etcd's response is invalid");
    return 0;
}

int disco_etcd_answer(enum disco_operation operation, const struct disco_exchange *x,
                      struct buf *value, struct err_text *why)
{
    const struct slice body = buf_slice(&x->answer);
    if (x->status == 404)
        return err_set(why, ERR_UNREACHABLE,
                       "etcd returned 404 for %s: use the client port of etcd 3.4 or later, and "
                       "set enable-grpc-gateway there",
                       x->url);
    if (x->status != 200)
        return err_set(why, x->status == 401 || x->status == 403 ? ERR_DENIED : ERR_UNREACHABLE,
                       "etcd returned %ld: %.*s", x->status, (int)(body.len < 200 ? body.len : 200),
                       (const char *)body.data);
    struct arena a;
    arena_init(&a, DISCO_BODY_MAX);
    const struct json_value *root = json_value_parse(body, &a);
    int rc;
    /* The empty object of another server would read as "no record" and as "written". */
    if (json_member(root, "header"))
        rc = answer_read(operation, root, value, why);
    else
        rc = err_set(why, ERR_PROTOCOL, "etcd's response is invalid");
    arena_fini(&a);
    return rc;
}
