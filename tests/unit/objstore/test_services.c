/* What the stores do with the settings of AWS, with keys and tokens that expire, and with responses that
 * only look like success. No request leaves the process, and pauses take no time. */
#include "objstore_int.h"

#include "env/env_sim.h"
#include <openssl/pem.h>
#include <rq/env_impl.h>
#include <rq/util/date.h>
#include <rq/util/text.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define KEYS "\"access_key_id\":\"k\",\"secret_access_key\":\"s\","
#define S3(keys) "\"type\":\"s3\",\"sub\":{" keys "\"bucket\":\"bucket\",\"path\":\"db\"}"
#define GCS(keys)                                                                                  \
    "\"type\":\"gcs\",\"sub\":{" keys                                                              \
    "\"bucket\":\"b\",\"name\":\"db\",\"credentials_path\":\"/account\"}"
#define AGENT "http://agent/keys"
#define TOKENS "http://tokens/"

enum { LIFE_S = 3600, START_S = 1800000000, REPLIES_MAX = 8 };

struct reply {
    int status; /* 0: there are no more */
    const char *body, *length, *content_range;
    bool breaks;
};

static struct state {
    struct sim_disk *disk;
    struct env *env;
    struct env_ops ops;
    struct objstore *store;
    const char *const *variables; /* "NAME=value", up to a NULL */
    int64_t now_s;
    unsigned key_requests, key_failures; /* so many of the next ones get the status 503 */
    struct reply replies[REPLIES_MAX];   /* of the store; the last one is repeated */
    size_t reply_at;
    char url[512], key_url[512]; /* of the last requests */
    struct err_text why;
} t;
static const atomic_bool cancel = false;

static const char *variable(struct env *e, const char *name)
{
    (void)e;
    for (const char *const *v = t.variables; v && *v; v++)
        if (strncmp(*v, name, strlen(name)) == 0 && (*v)[strlen(name)] == '=')
            return *v + strlen(name) + 1;
    return NULL;
}

static int64_t wall_ns(struct env *e)
{
    (void)e;
    return t.now_s * (int64_t)ENV_S_NS;
}

static bool job_sleep(struct env *e, uint64_t ns, const atomic_bool *canceled)
{
    (void)e, (void)ns, (void)canceled;
    return true;
}

static int keys_serve(struct env_fetch *f)
{
    char end[DATE_TEXT_MAX];

    t.key_requests++;
    (void)snprintf(t.key_url, sizeof(t.key_url), "%s", f->url);
    f->status = t.key_failures > 0 ? 503 : 200;
    t.key_failures -= t.key_failures > 0;
    (void)date_text(date_of_seconds(t.now_s + LIFE_S), end);
    return buf_printf(f->answer,
                      "{\"AccessKeyId\":\"k\",\"SecretAccessKey\":\"s\",\"Expiration\":\"%sZ\","
                      "\"access_token\":\"t\",\"expires_in\":%d}",
                      end, LIFE_S);
}

static void header_send(struct env_fetch *f, const char *name, const char *value)
{
    if (value)
        f->on_header(f->ctx, slice_str(name), slice_str(value));
}

static int fetch(struct env *e, struct env_fetch *f, const atomic_bool *canceled,
                 struct err_text *why)
{
    const struct reply *r = &t.replies[t.reply_at];

    (void)e, (void)canceled;
    if (strcmp(f->url, AGENT) == 0 || strcmp(f->url, TOKENS) == 0 || strstr(f->url, "sts") ||
        strstr(f->url, "/latest/"))
        return keys_serve(f);
    (void)snprintf(t.url, sizeof(t.url), "%s", f->url);
    t.reply_at += r[1].status != 0;
    f->status = r->status;
    header_send(f, "etag", "\"1\"");
    header_send(f, "content-length", r->length);
    header_send(f, "content-range", r->content_range);
    const int rc = r->body ? env_fetch_deliver(f, slice_str(r->body)) : 0;
    return err_set(why, r->breaks ? ERR_UNREACHABLE : rc, "broken");
}

static void file_make(const char *path, const char *text)
{
    struct env_file *f;

    assert_int_equal(env_file_open(t.env, path, ENV_FILE_CREATE, &f), 0);
    assert_int_equal(env_file_truncate(f, 0), 0);
    assert_int_equal(env_file_write(f, text, strlen(text), 0), 0);
    env_file_close(f);
}

static void account_make(void)
{
    EVP_PKEY *key = EVP_RSA_gen(1024);
    BIO *bio = BIO_new(BIO_s_mem());
    char pem[2048] = "";
    struct json_writer w;
    struct buf json;

    assert_int_equal(PEM_write_bio_PrivateKey(bio, key, NULL, NULL, 0, NULL, NULL), 1);
    assert_true(BIO_read(bio, pem, sizeof(pem) - 1) > 0);
    buf_init(&json, 4096);
    json_writer_init(&w, &json, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "client_email", "a@example.iam");
    json_put_text(&w, "private_key", pem);
    json_put_text(&w, "token_uri", TOKENS);
    json_object_end(&w);
    file_make("/account", text_terminate(&json));
    buf_fini(&json);
    BIO_free(bio);
    EVP_PKEY_free(key);
}

static int set_up(void **state)
{
    struct sim_disk_config config;

    (void)state;
    sim_disk_config_default(&config, 1);
    t = (struct state){
        .disk = sim_disk_create(&config), .now_s = START_S, .replies = {{.status = 404}}};
    t.env = env_sim_create(t.disk, 1);
    t.ops = *t.env->ops;
    t.ops.fetch = fetch;
    t.ops.job_sleep = job_sleep;
    t.ops.wall_ns = wall_ns;
    t.ops.variable = variable;
    t.env->ops = &t.ops;
    account_make();
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    objstore_free(t.store);
    env_sim_destroy(t.env);
    sim_disk_destroy(t.disk);
    return 0;
}

static int store_open(const char *keys)
{
    struct objstore_config config;
    char json[1024];

    objstore_free(t.store);
    t.store = NULL;
    (void)snprintf(json, sizeof(json), "{\"interval\":\"1s\",%s}", keys);
    return objstore_parse(t.env, slice_str(json), OBJSTORE_BACKUP, &config, &t.store, &t.why);
}

static int look(void)
{
    struct objstore_found found;

    return objstore_stat(t.store, 0, 0, &found, &cancel, &t.why);
}

static void expect_url(const char *keys, const char *url)
{
    assert_int_equal(store_open(keys), 0);
    assert_int_equal(look(), 0);
    assert_string_equal(t.url, url);
}

static void expect_failure(int rc, const char *text)
{
    assert_int_not_equal(rc, 0);
    if (!strstr(t.why.text, text))
        fail_msg("\"%s\" lacks \"%s\"", t.why.text, text);
}

#define VARIABLES(...)                                                                             \
    (t.variables = (const char *const[]){"AWS_CONFIG_FILE=/config", __VA_ARGS__, NULL})
#define REPLIES(...)                                                                               \
    (t.reply_at = 0, memcpy(t.replies, (struct reply[REPLIES_MAX]){__VA_ARGS__}, sizeof(t.replies)))

/* ---- addresses ------------------------------------------------------------------------------- */

static void test_the_region_determines_the_domain(void **state)
{
    (void)state;
    VARIABLES("AWS_REGION=eusc-de-east-1");
    expect_url(S3(KEYS), "https://bucket.s3.eusc-de-east-1.amazonaws.eu/db");
    VARIABLES("AWS_REGION=us-isob-east-1");
    expect_url(S3(KEYS), "https://bucket.s3.us-isob-east-1.sc2s.sgov.gov/db");
    VARIABLES("AWS_DEFAULT_REGION=cn-north-1");
    expect_url(S3(KEYS), "https://bucket.s3.cn-north-1.amazonaws.com.cn/db");
    VARIABLES("AWS_USE_FIPS_ENDPOINT=true", "AWS_USE_DUALSTACK_ENDPOINT=true");
    expect_url(S3(KEYS), "https://bucket.s3-fips.dualstack.us-east-1.amazonaws.com/db");
    file_make("/token", "t");
    VARIABLES("AWS_REGION=eusc-de-east-1", "AWS_ROLE_ARN=r", "AWS_WEB_IDENTITY_TOKEN_FILE=/token");
    assert_int_equal(store_open(S3("")), 0);
    (void)look();
    assert_string_equal(t.key_url, "https://sts.eusc-de-east-1.amazonaws.eu/");
}

static void test_a_profile_gives_the_endpoint(void **state)
{
    (void)state;
    file_make("/config", "\xEF\xBB\xBF[default] # the lab\r\n"
                         "endpoint_url = http://old\r\n"
                         "endpoint_url = http://lab:9000 ; the new one\r\n"
                         "[profile nested]\n"
                         "s3 =\n"
                         "  region = nowhere\n"
                         "[profile split]\n"
                         "services = own\n"
                         "endpoint_url = http://all\n"
                         "[services own]\n"
                         "sts =\n"
                         "  endpoint_url = http://sts\n"
                         "s3 =\n"
                         "  endpoint_url = http://objects\n");
    VARIABLES("AWS_PROFILE=");
    expect_url(S3(KEYS), "http://bucket.lab:9000/db");
    expect_url(S3(KEYS "\"endpoint\":\"own\","), "https://bucket.own/db");
    VARIABLES("AWS_PROFILE=split");
    expect_url(S3(KEYS), "http://bucket.objects/db");
    VARIABLES("AWS_PROFILE=split", "AWS_ENDPOINT_URL=http://variable");
    expect_url(S3(KEYS), "http://bucket.variable/db");
    VARIABLES("AWS_PROFILE=nested");
    expect_url(S3(KEYS), "https://bucket.s3.us-east-1.amazonaws.com/db");
    VARIABLES("AWS_ENDPOINT_URL=http://variable", "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true");
    expect_url(S3(KEYS), "https://bucket.s3.us-east-1.amazonaws.com/db");
}

static void test_an_unusable_profile_leads_to_no_other_server_or_account(void **state)
{
    (void)state;
    file_make("/config", "[profile role]\nrole_arn = r\nsource_profile = other\n"
                         "[profile split]\nservices = absent\n");
    VARIABLES("AWS_PROFILE=absent");
    expect_failure(store_open(S3(KEYS)), "no profile absent");
    expect_url(S3(KEYS "\"endpoint\":\"own\","), "https://bucket.own/db");
    assert_int_equal(store_open(S3("\"endpoint\":\"own\",")), 0);
    expect_failure(look(), "no profile absent");
    VARIABLES("AWS_PROFILE=split");
    expect_failure(store_open(S3(KEYS)), "[services absent]");
    VARIABLES("AWS_PROFILE=role");
    assert_int_equal(store_open(S3("")), 0);
    expect_failure(look(), "role_arn");
    assert_int_equal(t.key_requests, 0);
}

static void test_a_bucket_that_is_no_host_name_is_in_the_path(void **state)
{
    (void)state;
    expect_url("\"type\":\"s3\",\"sub\":{" KEYS "\"bucket\":\"Old_Name\",\"path\":\"db\"}",
               "https://s3.us-east-1.amazonaws.com/Old_Name/db");
}

static void test_a_token_is_sent_without_tls_only_on_request(void **state)
{
    (void)state;
    expect_url(GCS("\"endpoint\":\"private//\","), "https://private/storage/v1/b/b/o/db");
}

static void test_settings_that_the_store_would_refuse_are_invalid(void **state)
{
    static const char *const rows[][2] = {
        {S3("\"server_side_encryption\":\"aes256\","), "must be AES256"},
        {S3("\"sse_kms_key_id\":\"k\","), "needs the server_side_encryption"},
        {S3("\"server_side_encryption\":\"AES256\",\"sse_kms_key_id\":\"k\","), "needs the"},
        {S3("\"server_side_encryption\":\"aws:kms\",\"sse_kms_key_id\":\"k\\n\","), "white space"},
        {S3("\"part_size\":1000000,"), "part_size must be"},
        {GCS("\"kms_key_name\":\"k\","), "must have the form"},
        {GCS("\"kms_key_name\":\"projects/p/locations/l/keyRings/r/cryptoKeys/k/"
             "cryptoKeyVersions/1\","),
         "must have the form"},
        {"\"type\":\"file\",\"sub\":{\"dir\":\"/d\",\"name\":\"metadata.JSON\"}", "is reserved"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        expect_failure(store_open(rows[i][0]), rows[i][1]);
}

/* ---- keys and tokens ------------------------------------------------------------------------- */

static void expect_use_until_expiry(const char *keys)
{
    assert_int_equal(store_open(keys), 0);
    assert_int_equal(look(), 0);
    t.key_failures = 1000;
    t.now_s += LIFE_S - 1;
    assert_int_equal(look(), 0);
    assert_true(t.key_requests > 1);
    t.now_s++;
    expect_failure(look(), "status 503");
    t.key_failures = 0;
    assert_int_equal(look(), 0);
}

static void test_keys_are_used_until_they_expire(void **state)
{
    (void)state;
    VARIABLES("AWS_CONTAINER_CREDENTIALS_FULL_URI=" AGENT);
    expect_use_until_expiry(S3(""));
}

static void test_a_token_is_used_until_it_expires(void **state)
{
    (void)state;
    expect_use_until_expiry(GCS(""));
}

static void test_a_refusal_of_the_store_does_not_drop_valid_keys(void **state)
{
    (void)state;
    VARIABLES("AWS_CONTAINER_CREDENTIALS_FULL_URI=" AGENT);
    assert_int_equal(store_open(S3("")), 0);
    REPLIES({.status = 404}, {.status = 403}, {.status = 404});
    assert_int_equal(look(), 0);
    t.key_failures = 1000;
    assert_int_equal(look(), 0);
    assert_int_equal(look(), 0);
}

static void test_a_request_for_a_token_is_repeated(void **state)
{
    (void)state;
    assert_int_equal(store_open(GCS("")), 0);
    t.key_failures = 2;
    assert_int_equal(look(), 0);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void name_ignore(void *ctx, struct slice name)
{
    (void)ctx, (void)name;
}

/* After ERR_DENIED or ERR_PROTOCOL, a restore would take the export, although the archive may be newer. */
static void test_a_listing_that_fails_for_now_is_no_refusal(void **state)
{
    static const struct {
        const char *keys;
        struct reply reply;
        int rc;
    } rows[] = {
        {S3(KEYS), {.status = 200, .body = "<Error><Code>InternalError</Code></Error>"}, ERR_BUSY},
        {S3(KEYS), {.status = 200, .body = "<?xml version=\"1.0\"?>\n<ListBu"}, ERR_EOF},
        {S3(KEYS), {.status = 200}, ERR_EOF},
        {S3(KEYS), {.status = 403}, ERR_DENIED},
        {GCS(""), {.status = 503}, ERR_BUSY},
        {GCS(""), {.status = 200, .body = "{\"items\":["}, ERR_EOF},
        {GCS(""),
         {.status = 403, .body = "{\"error\":{\"errors\":[{\"reason\":\"rateLimitExceeded\"}]}}"},
         ERR_BUSY},
        {GCS(""), {.status = 403}, ERR_DENIED},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(store_open(rows[i].keys), 0);
        REPLIES(rows[i].reply);
        assert_int_equal(objstore_archive_list(t.store,
                                               (struct objstore_visitor){name_ignore, NULL},
                                               &cancel, &t.why),
                         rows[i].rc);
    }
}

static int upload(const char *keys)
{
    struct env_file *f;

    assert_int_equal(store_open(keys), 0);
    file_make("/from", "abcd");
    assert_int_equal(env_file_open(t.env, "/from", ENV_FILE_READONLY, &f), 0);
    const int rc = objstore_archive_put(t.store, "name", f, 4, &cancel, &t.why);
    env_file_close(f);
    return rc;
}

static void test_the_status_200_alone_confirms_no_upload(void **state)
{
    (void)state;
    REPLIES({.status = 200, .body = "<Error><Code>ServiceUnavailable</Code></Error>"});
    expect_failure(upload(S3(KEYS)), "ServiceUnavailable");
    REPLIES({.status = 200, .body = "<R><UploadId>1</UploadId></R>"}, {.status = 200},
            {.status = 200}, {.status = 404}, {.status = 200, .body = "  \n"});
    assert_int_not_equal(upload(S3(KEYS "\"endpoint\":\"own\",\"part_size\":2,")), 0);
    REPLIES({.status = 200, .body = "<html>Please log in</html>"});
    expect_failure(upload(GCS("")), "does not confirm");
    REPLIES({.status = 200, .body = "{\"crc32c\":\"AAAAAA==\"}"});
    expect_failure(upload(GCS("")), "other bytes");
}

static void test_a_part_of_an_object_is_no_download(void **state)
{
    static const struct reply first = {200, "ab", "4", NULL, true};
    uint64_t bytes;

    (void)state;
    assert_int_equal(store_open(S3(KEYS)), 0);
    REPLIES(first, {200, "cd", "2", "bytes 2-3/4", false});
    assert_int_equal(objstore_get(t.store, 0, "/to", 60 * ENV_S_NS, &cancel, &bytes, &t.why), 0);
    assert_int_equal(bytes, 4);
    REPLIES(first, {.status = 204});
    expect_failure(objstore_get(t.store, 0, "/to", 60 * ENV_S_NS, &cancel, &bytes, &t.why), "204");
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_the_region_determines_the_domain),
        TEST(test_a_profile_gives_the_endpoint),
        TEST(test_an_unusable_profile_leads_to_no_other_server_or_account),
        TEST(test_a_bucket_that_is_no_host_name_is_in_the_path),
        TEST(test_a_token_is_sent_without_tls_only_on_request),
        TEST(test_settings_that_the_store_would_refuse_are_invalid),
        TEST(test_keys_are_used_until_they_expire),
        TEST(test_a_token_is_used_until_it_expires),
        TEST(test_a_refusal_of_the_store_does_not_drop_valid_keys),
        TEST(test_a_request_for_a_token_is_repeated),
        TEST(test_a_listing_that_fails_for_now_is_no_refusal),
        TEST(test_the_status_200_alone_confirms_no_upload),
        TEST(test_a_part_of_an_object_is_no_download),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
