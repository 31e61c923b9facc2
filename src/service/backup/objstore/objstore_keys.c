/* objstore_keys.c — finds the keys for S3 in the first of these places that has some:
 *
 *   1. AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN
 *   2. AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN: exchanged at the token service (STS)
 *   3. the profile AWS_PROFILE ("default") of the shared credentials file and the shared
 *      configuration file: keys, or role_arn and web_identity_token_file
 *   4. AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI: the agent of
 *      the container service
 *   5. the instance metadata service, version 2
 *
 * Temporary keys are requested again a few minutes before they expire. If that fails, they are used
 * as long as they are valid. */
#include "objstore_int.h"

#include <rq/util/text.h>
#include <stdio.h>
#include <strings.h>

enum {
    EXPIRY_MARGIN_S = 5 * 60,
    RENEWAL_PAUSE_S = 30, /* between two attempts within that margin */
    FILE_BYTES_MAX = 1024 * 1024,
    PATH_BYTES = 4096,
    LOCAL_LIMIT_S = 5, /* for services of this machine */
};

struct search {
    struct objstore_key_cache *found;
    struct objstore_profile profile;
    const char *region;
    const struct objstore_limits *l;
    struct err_text why;
};

/* Returns a copy without surrounding white space; "" if memory is short. */
static const char *keep(struct arena *a, struct slice text)
{
    text = slice_trim(text);
    return text_or(arena_dup(a, text.data, text.len), "");
}

/* ---- services -------------------------------------------------------------------------------- */

struct plain { /* a request without a signature */
    struct objstore_exchange *x;
    const struct objstore_limits *l;
    struct err_text *why;
};

static int send_plain(void *ctx)
{
    const struct plain *p = ctx;
    return objstore_http(p->x, p->l, p->why);
}

/* 0: status 200. */
static int ask(struct objstore_exchange *x, const struct objstore_limits *l, struct err_text *why)
{
    struct plain p = {x, l, why};
    int rc = objstore_http_repeat(send_plain, &p, x, l);
    if (rc != 0 || x->status == STATUS_OK)
        return rc;
    struct arena a;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    rc = objstore_http_error(x) == ERR_BUSY ? ERR_BUSY : ERR_DENIED;
    (void)err_set(why, rc, "%s %s: status %ld %.100s %.200s", x->method, x->url, x->status,
                  objstore_xml(buf_slice(&x->answer), "Code", &a),
                  objstore_xml(buf_slice(&x->answer), "Message", &a));
    arena_fini(&a);
    return rc;
}

static int token_service_find(struct search *s, struct buf *url)
{
    const char *endpoint;
    const int rc = objstore_profile_endpoint(&s->profile, OBJSTORE_SERVICE_STS, &endpoint, &s->why);

    if (rc != 0)
        return rc;
    if (endpoint[0] != '\0')
        return buf_printf(url, "%s%s", strstr(endpoint, "://") ? "" : "https://", endpoint);
    objstore_profile_amazon_url(&s->profile, OBJSTORE_SERVICE_STS, s->region, url);
    return buf_append_byte(url, '/');
}

/* POST AssumeRoleWithWebIdentity; the response is XML. */
static int assume_role(struct search *s, const char *role, const char *token_path,
                       const char *session)
{
    struct objstore_key_cache *c = s->found;
    const struct objstore_limits *l = s->l;
    struct err_text *why = &s->why;
    struct objstore_exchange x = {.method = "POST"};
    struct buf token, form, url;
    buf_init(&token, FILE_BYTES_MAX + 1);
    buf_init(&form, 4 * FILE_BYTES_MAX);
    buf_init(&url, PATH_BYTES);
    buf_init(&x.answer, OBJSTORE_ANSWER_MAX);
    int rc = env_file_load(l->env, token_path, &token, NULL);
    if (rc != 0)
        (void)err_set(why, rc, "%s: %s", token_path, err_text_of(rc));
    (void)buf_append_str(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    http_percent_encode(&form, slice_str(role), false);
    (void)buf_append_str(&form, "&RoleSessionName=");
    http_percent_encode(&form, slice_str(text_or(session, "rqlited")), false);
    (void)buf_append_str(&form, "&WebIdentityToken=");
    http_percent_encode(&form, slice_trim(buf_slice(&token)), false);
    if (rc == 0)
        rc = token_service_find(s, &url);
    x.url = text_terminate(&url);
    if (rc == 0)
        rc = form.failed ? form.failed : url.failed;
    if (rc == 0) {
        x.body.head = buf_slice(&form);
        objstore_header_add(&x, "content-type", "application/x-www-form-urlencoded");
        rc = ask(&x, l, why);
    }
    if (rc == 0) {
        const struct slice xml = buf_slice(&x.answer);
        c->keys = (struct objstore_keys){
            .id = objstore_xml(xml, "AccessKeyId", &c->arena),
            .secret = objstore_xml(xml, "SecretAccessKey", &c->arena),
            .token = objstore_xml(xml, "SessionToken", &c->arena),
        };
        c->expires_s = objstore_time_parse(slice_str(objstore_xml(xml, "Expiration", &c->arena)));
    }
    buf_fini(&token);
    buf_fini(&form);
    buf_fini(&url);
    buf_fini(&x.answer);
    return rc;
}

/* {"AccessKeyId":…,"SecretAccessKey":…,"Token":…,"Expiration":…}, of containers and instances */
static int keys_of_json(struct objstore_key_cache *c, struct slice json, struct err_text *why)
{
    struct json_fields f = {.arena = &c->arena, .why = why};
    const struct json_value *root = json_fields_parse(&f, json);

    c->keys.id = json_field_text(&f, root, "AccessKeyId");
    c->keys.secret = json_field_text(&f, root, "SecretAccessKey");
    c->keys.token = json_field_text(&f, root, "Token");
    c->expires_s = objstore_time_parse(slice_str(json_field_text(&f, root, "Expiration")));
    return f.rc;
}

static int ask_container(struct objstore_key_cache *c, const struct objstore_limits *l,
                         struct err_text *why)
{
    const char *relative = env_variable_text(l->env, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const char *token_path = env_variable_text(l->env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    char url[PATH_BYTES];
    struct objstore_exchange x = {.method = "GET", .url = url};
    struct buf token;
    int rc = 0;
    buf_init(&token, FILE_BYTES_MAX + 1);
    buf_init(&x.answer, OBJSTORE_ANSWER_MAX);
    if (relative[0] != '\0')
        (void)snprintf(url, sizeof(url), "http://169.254.170.2%s", relative);
    else
        (void)snprintf(url, sizeof(url), "%s",
                       env_variable_text(l->env, "AWS_CONTAINER_CREDENTIALS_FULL_URI"));
    if (token_path[0] != '\0')
        rc = env_file_load(l->env, token_path, &token, NULL);
    else
        (void)buf_append_str(&token,
                             env_variable_text(l->env, "AWS_CONTAINER_AUTHORIZATION_TOKEN"));
    if (rc != 0)
        (void)err_set(why, rc, "%s: %s", token_path, err_text_of(rc));
    const char *authorization = keep(&c->arena, buf_slice(&token));
    if (authorization[0] != '\0')
        objstore_header_add(&x, "authorization", authorization);
    if (rc == 0)
        rc = ask(&x, l, why);
    if (rc == 0)
        rc = keys_of_json(c, buf_slice(&x.answer), why);
    buf_fini(&token);
    buf_fini(&x.answer);
    return rc;
}

/* A session token, the name of the role, its keys. */
static int ask_instance(struct objstore_key_cache *c, const char *base,
                        const struct objstore_limits *l, struct err_text *why)
{
    static const char role_path[] = "latest/meta-data/iam/security-credentials/";
    const char *slash = base[strlen(base) - 1] == '/' ? "" : "/";
    char url[PATH_BYTES];
    struct objstore_exchange x = {.method = "PUT", .url = url};
    buf_init(&x.answer, OBJSTORE_ANSWER_MAX);
    (void)snprintf(url, sizeof(url), "%s%slatest/api/token", base, slash);
    objstore_header_add(&x, "x-aws-ec2-metadata-token-ttl-seconds", "21600");
    int rc = ask(&x, l, why);
    const char *token = rc == 0 ? keep(&c->arena, buf_slice(&x.answer)) : "";
    x.method = "GET";
    x.header_count = 0;
    objstore_header_add(&x, "x-aws-ec2-metadata-token", token);
    (void)snprintf(url, sizeof(url), "%s%s%s", base, slash, role_path);
    if (rc == 0)
        rc = ask(&x, l, why);
    if (rc == 0) {
        struct slice rest = buf_slice(&x.answer);
        const char *role = rest.len > 0 ? keep(&c->arena, text_cut(&rest, '\n')) : "";
        (void)snprintf(url, sizeof(url), "%s%s%s%s", base, slash, role_path, role);
        rc = ask(&x, l, why);
    }
    if (rc == 0)
        rc = keys_of_json(c, buf_slice(&x.answer), why);
    buf_fini(&x.answer);
    return rc;
}

/* ---- search order ---------------------------------------------------------------------------- */

static bool are_complete(const struct objstore_keys *keys)
{
    return keys->id[0] != '\0' && keys->secret[0] != '\0';
}

static const char *profile_keep(struct search *s, const char *key)
{
    return keep(&s->found->arena, slice_str(objstore_profile_value(&s->profile, NULL, key)));
}

static int machine_search(struct search *s)
{
    struct env *e = s->l->env;
    struct objstore_limits local = *s->l;
    const uint64_t local_end_ns = env_now_ns(e) + LOCAL_LIMIT_S * ENV_S_NS;

    if (local.deadline_ns == 0 || local.deadline_ns > local_end_ns)
        local.deadline_ns = local_end_ns;
    if (env_variable_text(e, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")[0] != '\0' ||
        env_variable_text(e, "AWS_CONTAINER_CREDENTIALS_FULL_URI")[0] != '\0')
        return ask_container(s->found, &local, &s->why);
    if (strcasecmp(env_variable_text(e, "AWS_EC2_METADATA_DISABLED"), "true") == 0)
        return err_set(&s->why, ERR_NOT_FOUND,
                       "the configuration, the environment and the shared files have none");
    const char *base = objstore_profile_value(&s->profile, "AWS_EC2_METADATA_SERVICE_ENDPOINT",
                                              "ec2_metadata_service_endpoint");
    return ask_instance(s->found, text_or(base, "http://169.254.169.254"), &local, &s->why);
}

/* If the profile names an account in another way, the account of the machine is the wrong one. */
static int profile_search(struct search *s)
{
    static const char *const unsupported[] = {"role_arn", "credential_process", "sso_session",
                                              "sso_start_url", "login_session"};
    struct objstore_profile *p = &s->profile;
    const char *role = objstore_profile_value(p, NULL, "role_arn");
    const char *token_path = objstore_profile_value(p, NULL, "web_identity_token_file");

    s->found->keys = (struct objstore_keys){
        .id = profile_keep(s, "aws_access_key_id"),
        .secret = profile_keep(s, "aws_secret_access_key"),
        .token = profile_keep(s, "aws_session_token"),
    };
    if (are_complete(&s->found->keys))
        return 0;
    if (role[0] != '\0' && token_path[0] != '\0')
        return assume_role(s, role, token_path,
                           objstore_profile_value(p, NULL, "role_session_name"));
    for (size_t i = 0; i < sizeof(unsupported) / sizeof(unsupported[0]); i++)
        if (objstore_profile_value(p, NULL, unsupported[i])[0] != '\0')
            return err_set(&s->why, ERR_NOT_FOUND,
                           "the AWS profile %.100s gets its keys through %s, which is not "
                           "supported: give it keys or web_identity_token_file, or set AWS_PROFILE",
                           p->name, unsupported[i]);
    const int rc = objstore_profile_check(p, &s->why);
    return rc ? rc : machine_search(s);
}

static int search(struct search *s)
{
    struct env *e = s->l->env;
    const char *role = env_variable_text(e, "AWS_ROLE_ARN");
    const char *token_path = env_variable_text(e, "AWS_WEB_IDENTITY_TOKEN_FILE");

    s->found->keys = (struct objstore_keys){
        .id = text_or(env_variable_text(e, "AWS_ACCESS_KEY_ID"),
                      env_variable_text(e, "AWS_ACCESS_KEY")),
        .secret = text_or(env_variable_text(e, "AWS_SECRET_ACCESS_KEY"),
                          env_variable_text(e, "AWS_SECRET_KEY")),
        .token = env_variable_text(e, "AWS_SESSION_TOKEN"),
    };
    if (are_complete(&s->found->keys))
        return 0;
    if (token_path[0] == '\0')
        return profile_search(s);
    if (role[0] == '\0')
        return err_set(&s->why, ERR_NOT_FOUND, "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN");
    return assume_role(s, role, token_path, env_variable_text(e, "AWS_ROLE_SESSION_NAME"));
}

/* ---- renewal --------------------------------------------------------------------------------- */

static int64_t now_s(const struct objstore_limits *l)
{
    return env_wall_ns(l->env) / (int64_t)ENV_S_NS;
}

/* After an error, the cache is unchanged. */
static int renew(struct objstore_key_cache *c, const char *region, const struct objstore_limits *l,
                 struct err_text *why)
{
    struct objstore_key_cache found = {.expires_s = 0};
    struct search s = {.found = &found, .region = region, .l = l};

    arena_init(&found.arena, 4 * FILE_BYTES_MAX);
    objstore_profile_init(&s.profile, l->env);
    int rc = search(&s);
    objstore_profile_fini(&s.profile);
    if (rc == 0 && !are_complete(&found.keys))
        rc = err_set(&s.why, ERR_NOT_FOUND, "the response contains no keys");
    if (rc != 0) {
        arena_fini(&found.arena);
        return err_set(why, rc, "no credentials for S3 were found: %.400s", s.why.text);
    }
    arena_fini(&c->arena);
    *c = found;
    if (c->expires_s == 0)
        c->expires_s = INT64_MAX;
    return 0;
}

int objstore_keys_find(struct objstore_key_cache *c, const char *region,
                       const struct objstore_limits *l, struct err_text *why)
{
    struct err_text reason = {""};

    if (now_s(l) < c->renew_s && now_s(l) < c->expires_s)
        return 0;
    const int rc = renew(c, region, l, &reason);
    if (rc == ERR_CANCELED)
        return rc;
    if (rc != 0 && now_s(l) >= c->expires_s)
        return err_set(why, rc, "%s", reason.text);
    if (rc != 0)
        env_warn(l->env, "uploader", "the present keys stay in use: %s", reason.text);
    c->renew_s = c->expires_s - EXPIRY_MARGIN_S;
    if (c->renew_s <= now_s(l))
        c->renew_s = now_s(l) + RENEWAL_PAUSE_S;
    return 0;
}
