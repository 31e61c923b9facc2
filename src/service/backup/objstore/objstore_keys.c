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
 * Temporary keys are requested again a few minutes before they expire. */
#include "objstore_int.h"

#include <rq/util/text.h>
#include <stdio.h>
#include <strings.h>

enum {
    EXPIRY_MARGIN_S = 5 * 60,
    FILE_BYTES_MAX = 1024 * 1024,
    PATH_BYTES = 4096,
    LOCAL_LIMIT_S = 5, /* for services of this machine */
};

/* ---- files ----------------------------------------------------------------------------------- */

/* Returns a copy without surrounding white space; "" if memory is short. */
static const char *keep(struct arena *a, struct slice text)
{
    text = slice_trim(text);
    return text_or(arena_dup(a, text.data, text.len), "");
}

/* Returns true if the line begins the section of the profile: "[name]" or "[profile name]". */
static bool begins_profile(struct slice line, const char *profile)
{
    if (line.len < 2 || line.data[line.len - 1] != ']')
        return false;
    struct slice name = slice_trim(slice_of(line.data + 1, line.len - 2));
    (void)text_take(&name, "profile ");
    return slice_equal_str(slice_trim(name), profile);
}

/* Value of key in the section of the profile, in a; "": there is none. */
static const char *ini_value(struct slice text, const char *profile, const char *key,
                             struct arena *a)
{
    for (bool within = false; text.len > 0;) { /* a comment begins with neither '[' nor the key */
        struct slice line = slice_trim(text_cut(&text, '\n'));
        if (line.len > 0 && line.data[0] == '[')
            within = begins_profile(line, profile);
        else if (within && slice_equal_str(slice_trim(text_cut(&line, '=')), key))
            return keep(a, line);
    }
    return "";
}

/* From the shared credentials file, else from the shared configuration file. */
static const char *profile_value(struct env *e, const char *key, struct arena *a)
{
    static const char *const files[][2] = {{"AWS_SHARED_CREDENTIALS_FILE", "credentials"},
                                           {"AWS_CONFIG_FILE", "config"}};
    const char *profile = text_or(env_variable_text(e, "AWS_PROFILE"), "default");
    const char *value = "";
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]) && value[0] == '\0'; i++) {
        char path[PATH_BYTES];
        struct buf text;
        (void)snprintf(path, sizeof(path), "%s", env_variable_text(e, files[i][0]));
        if (path[0] == '\0')
            (void)snprintf(path, sizeof(path), "%s/.aws/%s", env_variable_text(e, "HOME"),
                           files[i][1]);
        buf_init(&text, FILE_BYTES_MAX + 1);
        if (env_file_load(e, path, &text, NULL) == 0 && buf_len(&text) > 0)
            value = ini_value(buf_slice(&text), profile, key, a);
        buf_fini(&text);
    }
    return value;
}

const char *objstore_region_find(struct env *e, struct arena *a)
{
    const char *region =
        text_or(env_variable_text(e, "AWS_REGION"), env_variable_text(e, "AWS_DEFAULT_REGION"));
    return region[0] != '\0' ? region : profile_value(e, "region", a);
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
    rc = err_set(why, ERR_DENIED, "%s %s: status %ld %.100s %.200s", x->method, x->url, x->status,
                 objstore_xml(buf_slice(&x->answer), "Code", &a),
                 objstore_xml(buf_slice(&x->answer), "Message", &a));
    arena_fini(&a);
    return rc;
}

/* POST AssumeRoleWithWebIdentity; the response is XML. */
static int assume_role(struct objstore_key_cache *c, const char *role, const char *token_path,
                       const char *session, const char *region, const struct objstore_limits *l,
                       struct err_text *why)
{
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
    const char *endpoint = text_or(env_variable_text(l->env, "AWS_ENDPOINT_URL_STS"),
                                   env_variable_text(l->env, "AWS_ENDPOINT_URL"));
    if (endpoint[0] != '\0')
        (void)buf_printf(&url, "%s", endpoint);
    else
        (void)buf_printf(&url, "https://sts.%s.amazonaws.com%s/", region,
                         strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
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
static int ask_instance(struct objstore_key_cache *c, const struct objstore_limits *l,
                        struct err_text *why)
{
    static const char role_path[] = "latest/meta-data/iam/security-credentials/";
    const char *base = text_or(env_variable_text(l->env, "AWS_EC2_METADATA_SERVICE_ENDPOINT"),
                               "http://169.254.169.254");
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

static int search(struct objstore_key_cache *c, const char *region, const struct objstore_limits *l,
                  struct err_text *why)
{
    struct arena *a = &c->arena;
    struct objstore_limits local = *l;
    uint64_t local_end_ns = env_now_ns(l->env) + LOCAL_LIMIT_S * ENV_S_NS;
    const char *role = env_variable_text(l->env, "AWS_ROLE_ARN");
    const char *token_path = env_variable_text(l->env, "AWS_WEB_IDENTITY_TOKEN_FILE");
    const char *session = env_variable_text(l->env, "AWS_ROLE_SESSION_NAME");
    c->keys = (struct objstore_keys){
        .id = text_or(env_variable_text(l->env, "AWS_ACCESS_KEY_ID"),
                      env_variable_text(l->env, "AWS_ACCESS_KEY")),
        .secret = text_or(env_variable_text(l->env, "AWS_SECRET_ACCESS_KEY"),
                          env_variable_text(l->env, "AWS_SECRET_KEY")),
        .token = env_variable_text(l->env, "AWS_SESSION_TOKEN"),
    };
    if (c->keys.id[0] != '\0' && c->keys.secret[0] != '\0')
        return 0;
    if (role[0] != '\0' && token_path[0] != '\0')
        return assume_role(c, role, token_path, session, region, l, why);
    c->keys = (struct objstore_keys){
        .id = profile_value(l->env, "aws_access_key_id", a),
        .secret = profile_value(l->env, "aws_secret_access_key", a),
        .token = profile_value(l->env, "aws_session_token", a),
    };
    if (c->keys.id[0] != '\0' && c->keys.secret[0] != '\0')
        return 0;
    role = profile_value(l->env, "role_arn", a);
    token_path = profile_value(l->env, "web_identity_token_file", a);
    if (role[0] != '\0' && token_path[0] != '\0')
        return assume_role(c, role, token_path, profile_value(l->env, "role_session_name", a),
                           region, l, why);
    if (local.deadline_ns == 0 || local.deadline_ns > local_end_ns)
        local.deadline_ns = local_end_ns;
    if (env_variable_text(l->env, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")[0] != '\0' ||
        env_variable_text(l->env, "AWS_CONTAINER_CREDENTIALS_FULL_URI")[0] != '\0')
        return ask_container(c, &local, why);
    if (strcasecmp(env_variable_text(l->env, "AWS_EC2_METADATA_DISABLED"), "true") == 0)
        return err_set(why, ERR_NOT_FOUND,
                       "the configuration, the environment and the shared files have none");
    return ask_instance(c, &local, why);
}

int objstore_keys_find(struct objstore_key_cache *c, const char *region,
                       const struct objstore_limits *l, struct err_text *why)
{
    int64_t now_s = env_wall_ns(l->env) / (int64_t)ENV_S_NS;
    struct err_text reason = {""};
    if (c->known && (c->expires_s == 0 || now_s < c->expires_s - EXPIRY_MARGIN_S))
        return 0;
    arena_fini(&c->arena);
    arena_init(&c->arena, 4 * FILE_BYTES_MAX);
    c->expires_s = 0;
    int rc = search(c, region, l, &reason);
    if (rc == 0 && (c->keys.id[0] == '\0' || c->keys.secret[0] == '\0'))
        rc = err_set(&reason, ERR_NOT_FOUND, "the response contains no keys");
    c->known = rc == 0;
    if (rc == 0 || rc == ERR_CANCELED)
        return rc;
    return err_set(why, rc, "no credentials for S3 were found: %.400s", reason.text);
}
