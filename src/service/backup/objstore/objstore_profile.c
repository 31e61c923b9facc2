/* objstore_profile.c — the settings that AWS programs share: variables, and a profile in the files
 * `credentials` and `config`. They also determine the address of a service.
 *
 * https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html
 * https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html */
#include "objstore_int.h"

#include <rq/util/text.h>
#include <rq/util/text_file.h>
#include <stdio.h>
#include <strings.h>

enum { PATH_BYTES = 4096 };

/* ---- the syntax of the files ----------------------------------------------------------------- */

/* [KIND NAME]
 * KEY = value
 * PARENT =
 *     KEY = value */
struct place {
    const char *kind, *name;
    const char *parent; /* NULL: the key is not nested */
    const char *key;
};

static bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t';
}

static struct slice without_comment(struct slice line)
{
    for (size_t i = 0; i < line.len; i++) {
        const bool begins_word = i == 0 || is_blank(line.data[i - 1]);
        if (begins_word && (line.data[i] == '#' || line.data[i] == ';'))
            return slice_of(line.data, i);
    }
    return line;
}

/* header: the text between the brackets. The word "profile" may be left out. */
static bool is_section(struct slice header, const struct place *at)
{
    struct slice name = slice_trim(header);

    if (strcmp(at->kind, "profile") == 0 && slice_equal_str(name, at->name))
        return true;
    return text_take(&name, at->kind) && name.len > 0 && is_blank(name.data[0]) &&
           slice_equal_str(slice_trim(name), at->name);
}

/* Returns true if the section exists. Sets *value to the last value of the key, if it has one. */
static bool value_find(struct slice text, const struct place *at, struct slice *value)
{
    struct slice parent = {NULL, 0};
    size_t parent_indent = 0;
    bool has_section = false, is_within = false;

    while (text.len > 0) {
        const struct slice whole = text_cut(&text, '\n');
        struct slice line = slice_trim(without_comment(whole));
        if (line.len == 0)
            continue;
        const size_t indent = (size_t)(line.data - whole.data);
        if (text_take(&line, "[")) {
            is_within = is_section(text_cut(&line, ']'), at);
            has_section |= is_within;
            parent.len = 0;
            continue;
        }
        const struct slice key = slice_trim(text_cut(&line, '='));
        const bool is_nested = parent.len > 0 && indent > parent_indent;
        if (!is_nested) {
            parent = slice_trim(line).len == 0 ? key : slice_of(NULL, 0);
            parent_indent = indent;
        }
        const bool has_parent =
            at->parent ? is_nested && text_is_one_of(parent, at->parent) : !is_nested;
        if (is_within && has_parent && text_is_one_of(key, at->key))
            *value = slice_trim(line);
    }
    return has_section;
}

/* ---- the profile ----------------------------------------------------------------------------- */

/* The home directory of a service is often closed to it, so only a file that a variable names must be
 * readable. */
static void file_load(struct objstore_profile *p, const char *variable, const char *name,
                      struct slice *out)
{
    const char *given = env_variable_text(p->env, variable);
    struct err_text reason = {""};
    char path[PATH_BYTES];
    struct buf text;

    if (given[0] != '\0')
        (void)snprintf(path, sizeof(path), "%s", given);
    else
        (void)snprintf(path, sizeof(path), "%s/.aws/%s", env_variable_text(p->env, "HOME"), name);
    buf_init(&text, OBJSTORE_CONFIG_MAX + 1);
    int rc = env_file_load(p->env, path, &text, NULL);
    if (rc == 0 && buf_len(&text) > 0) {
        const char *copy = arena_dup(&p->arena, buf_slice(&text).data, buf_len(&text));
        *out = slice_of(copy, copy ? buf_len(&text) : 0);
        rc = copy ? text_file_begin(out, &reason) : ERR_NOMEM;
    }
    buf_wipe(&text);
    const bool is_absent = rc == ERR_NOT_FOUND || rc == ERR_NOT_DIRECTORY ||
                           (rc == ERR_PERMISSION && given[0] == '\0');
    if (rc != 0 && !is_absent)
        p->rc = err_set(&p->why, rc, "%.300s: %.200s", path, text_or(reason.text, err_text_of(rc)));
}

/* The credentials file has precedence. Returns true if one of the files has the section. */
static bool files_search(const struct objstore_profile *p, const struct place *at,
                         struct slice *value)
{
    const bool is_in_config = value_find(p->config, at, value);

    return value_find(p->credentials, at, value) || is_in_config;
}

void objstore_profile_init(struct objstore_profile *p, struct env *e)
{
    const char *name =
        text_or(env_variable(e, "AWS_PROFILE"), env_variable_text(e, "AWS_DEFAULT_PROFILE"));
    struct slice unused;

    *p = (struct objstore_profile){.env = e, .name = text_or(name, "default")};
    arena_init(&p->arena, 8 * OBJSTORE_CONFIG_MAX);
    file_load(p, "AWS_SHARED_CREDENTIALS_FILE", "credentials", &p->credentials);
    file_load(p, "AWS_CONFIG_FILE", "config", &p->config);
    if (p->rc == 0 && strcmp(p->name, "default") != 0 &&
        !files_search(p, &(struct place){"profile", p->name, NULL, "region"}, &unused))
        p->rc = err_set(&p->why, ERR_INVALID,
                        "the shared files of AWS have no profile %.100s: correct AWS_PROFILE, "
                        "AWS_CONFIG_FILE or AWS_SHARED_CREDENTIALS_FILE",
                        p->name);
}

void objstore_profile_fini(struct objstore_profile *p)
{
    arena_fini(&p->arena);
}

static const char *value_keep(struct objstore_profile *p, struct slice value)
{
    const char *copy = value.len > 0 ? arena_dup(&p->arena, value.data, value.len) : "";

    if (!copy)
        p->rc = err_set(&p->why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    return text_or(copy, "");
}

const char *objstore_profile_value(struct objstore_profile *p, const char *variable,
                                   const char *key)
{
    const char *given = variable ? env_variable_text(p->env, variable) : "";
    struct slice value = {NULL, 0};

    if (given[0] != '\0')
        return given;
    (void)files_search(p, &(struct place){"profile", p->name, NULL, key}, &value);
    return value_keep(p, value);
}

int objstore_profile_check(const struct objstore_profile *p, struct err_text *why)
{
    return p->rc ? err_set(why, p->rc, "%s", p->why.text) : 0;
}

/* ---- addresses of services ------------------------------------------------------------------- */

static bool is_on(struct objstore_profile *p, const char *variable, const char *key)
{
    return strcasecmp(objstore_profile_value(p, variable, key), "true") == 0;
}

int objstore_profile_endpoint(struct objstore_profile *p, enum objstore_service service,
                              const char **url, struct err_text *why)
{
    const bool is_s3 = service == OBJSTORE_SERVICE_S3;
    struct slice of_service = {NULL, 0};

    *url = "";
    if (is_on(p, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "ignore_configured_endpoint_urls"))
        return 0;
    *url = text_or(env_variable(p->env, is_s3 ? "AWS_ENDPOINT_URL_S3" : "AWS_ENDPOINT_URL_STS"),
                   env_variable_text(p->env, "AWS_ENDPOINT_URL"));
    if ((*url)[0] != '\0')
        return 0;
    const struct place at = {"services", objstore_profile_value(p, NULL, "services"),
                             is_s3 ? "s3" : "sts", "endpoint_url"};
    if (at.name[0] != '\0' && !files_search(p, &at, &of_service))
        return err_set(why, ERR_INVALID,
                       "the AWS profile %.100s needs the section [services %.100s]: add it to the "
                       "shared configuration file",
                       p->name, at.name);
    *url = text_or(value_keep(p, of_service), objstore_profile_value(p, NULL, "endpoint_url"));
    return objstore_profile_check(p, why);
}

void objstore_profile_amazon_url(struct objstore_profile *p, enum objstore_service service,
                                 const char *region, struct buf *out)
{
    static const struct partition {
        const char *region_prefix, *domain, *dual_stack_domain;
    } partitions[] = {
        {"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
        {"eusc-", "amazonaws.eu", "api.amazonwebservices.eu"},
        {"us-iso-", "c2s.ic.gov", "api.aws.ic.gov"},
        {"us-isob-", "sc2s.sgov.gov", "api.aws.scloud"},
        {"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
        {"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
        {"", "amazonaws.com", "api.aws"},
    };
    const bool wants_fips = is_on(p, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint");
    const bool is_dual_stack = is_on(p, "AWS_USE_DUALSTACK_ENDPOINT", "use_dualstack_endpoint");
    const struct partition *in = partitions;

    while (strncmp(region, in->region_prefix, strlen(in->region_prefix)) != 0)
        in++;
    if (service == OBJSTORE_SERVICE_S3) {
        (void)buf_printf(out, "https://s3%s%s.%s.%s", wants_fips ? "-fips" : "",
                         is_dual_stack ? ".dualstack" : "", region, in->domain);
        return;
    }
    /* In GovCloud, the usual address of the token service is the one for FIPS. */
    const bool is_fips_anyway = !is_dual_stack && slice_begins_with(slice_str(region), "us-gov-");
    (void)buf_printf(out, "https://sts%s.%s.%s", wants_fips && !is_fips_anyway ? "-fips" : "",
                     region, is_dual_stack ? in->dual_stack_domain : in->domain);
}
