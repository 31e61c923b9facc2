/* Configuration files, names, signatures and the directory store (docs/reference/backups.md and
 * reference/backups.md, "Restores").
 * Servers are in tests/integration/backup/test_object_store.py. */
#include "objstore_int.h"

#include <rq/env_uv.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

static struct env *env;
static struct err_text why;
static char folder[] = "/tmp/rq-objstore-XXXXXX";

static int set_up(void **state)
{
    const struct env_uv_config config = {.read_threads = 1};
    (void)state;
    assert_non_null(mkdtemp(folder));
    return env_uv_create(&config, &env, &why);
}

static int tear_down(void **state)
{
    char command[100];
    (void)state;
    env_uv_destroy(env);
    (void)snprintf(command, sizeof(command), "rm -r %s", folder);
    return system(command);
}

static void expect_text(struct buf *b, const char *text)
{
    assert_int_equal(b->failed, 0);
    assert_int_equal(buf_len(b), strlen(text));
    assert_memory_equal(buf_slice(b).data, text, strlen(text));
    buf_reset(b, 4096);
}

/* ---- texts ----------------------------------------------------------------------------------- */

static void test_the_time_is_put_before_the_last_element(void **state)
{
    int64_t wall_ns = INT64_C(1769903999) * (int64_t)ENV_S_NS; /* 2026-01-31 23:59:59 UTC */
    struct buf out;
    (void)state;
    buf_init(&out, 4096);
    objstore_stamp(&out, "backups/db.gz", wall_ns);
    expect_text(&out, "backups/20260131235959_db.gz");
    objstore_stamp(&out, "db.gz", wall_ns);
    expect_text(&out, "20260131235959_db.gz");
    objstore_stamp(&out, "/a/b/", wall_ns);
    expect_text(&out, "/a/b/20260131235959_");
    objstore_stamp(&out, "a/b", 0);
    expect_text(&out, "a/b");
    buf_fini(&out);
}

static void test_urls_xml_and_times(void **state)
{
    const struct slice xml =
        slice_str("<R><UploadId>a/b&amp;&#43;c</UploadId><Empty></Empty><Cut>x</R>");
    struct arena a;
    struct buf out;
    (void)state;
    buf_init(&out, 4096);
    http_percent_encode(&out, slice_str("a b/\xc3\xa4+~_-."), true);
    expect_text(&out, "a%20b/%C3%A4%2B~_-.");
    http_percent_encode(&out, slice_str("a/b"), false);
    expect_text(&out, "a%2Fb");
    arena_init(&a, 4096);
    assert_string_equal(objstore_xml(xml, "UploadId", &a), "a/b&+c");
    assert_string_equal(objstore_xml(xml, "Empty", &a), "");
    assert_string_equal(objstore_xml(xml, "Cut", &a), "");
    assert_string_equal(objstore_xml(slice_of(NULL, 0), "Cut", &a), "");
    assert_string_equal(objstore_xml(slice_str(" <?xml version='1.0'?><A x='1'>y</A>"), "A", &a),
                        "y");
    assert_string_equal(objstore_xml(slice_str("<!DOCTYPE A><A>y</A>"), "A", &a), "");
    arena_fini(&a);
    assert_int_equal(objstore_time_parse(slice_str("2013-05-24T00:00:10.123Z")), 1369353610);
    assert_int_equal(objstore_time_parse(slice_str("soon")), 0);
    buf_fini(&out);
}

static void test_members_of_json(void **state)
{
    const struct slice json =
        slice_str("{\"a\":\"1\\n\",\"sub\":{\"a\":[1,{}]} , \"n\":12,\"z\":null,\"a\":\"2\"}");
    const struct json_value *root;
    int64_t number;
    struct arena a;
    struct json_fields f = {.arena = &a, .why = &why};
    (void)state;
    arena_init(&a, 4096);
    root = json_fields_parse(&f, json);
    assert_string_equal(json_field_text(&f, root, "a"), "2");
    assert_int_equal(f.rc, 0);
    assert_int_equal(json_field(json_field(root, "sub"), "a")->count, 2);
    assert_true(json_value_i64(json_field(root, "n"), &number));
    assert_int_equal(number, 12);
    assert_null(json_field(root, "z"));
    assert_string_equal(json_field_text(&f, root, "n"), "");
    assert_false(json_field_bool(&f, root, "a")); /* the first error is kept */
    assert_int_equal(f.rc, ERR_INVALID);
    assert_string_equal(why.text, "n is not a string");
    f.rc = 0;
    assert_null(json_fields_parse(&f, slice_str("[1]")));
    assert_int_equal(f.rc, ERR_INVALID);
    f.rc = 0;
    assert_null(json_fields_parse(&f, slice_str("{\"n\":1")));
    assert_int_equal(f.rc, ERR_INVALID);
    f.rc = 0;
    assert_null(json_fields_parse(&f, slice_str("")));
    assert_int_equal(f.rc, ERR_INVALID);
    arena_fini(&a);
}

/* signatures: the examples of the documentation of S3, "Signature Calculations for the
 * Authorization Header" */

static void expect_signature(const struct objstore_signed *r, const char *signature)
{
    const struct objstore_keys keys = {"AKIAIOSFODNN7EXAMPLE",
                                       "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", ""};
    struct buf out;
    buf_init(&out, 4096);
    assert_int_equal(objstore_sign(r, &keys, &out), 0);
    (void)buf_append_byte(&out, '\0');
    const char *text = (const char *)buf_slice(&out).data;
    const char *found = strstr(text, "Signature=");
    assert_non_null(found);
    assert_string_equal(found + strlen("Signature="), signature);
    assert_non_null(strstr(
        text,
        "AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, "
        "SignedHeaders="));
    buf_fini(&out);
}

static void test_signatures(void **state)
{
    char none[OBJSTORE_HASH_HEX], body[OBJSTORE_HASH_HEX], time[OBJSTORE_TIME_MAX];
    (void)state;
    objstore_hash(slice_of(NULL, 0), none);
    objstore_hash(slice_str("Welcome to Amazon S3."), body);
    objstore_time_text(INT64_C(1369353600) * (int64_t)ENV_S_NS, time);
    assert_string_equal(time, "20130524T000000Z");
    struct env_fetch_header headers[] = {{"host", "examplebucket.s3.amazonaws.com"},
                                         {"range", "bytes=0-9"},
                                         {"x-amz-content-sha256", none},
                                         {"x-amz-date", time}};
    struct objstore_signed r = {.method = "GET",
                                .path = slice_str("/test.txt"),
                                .headers = headers,
                                .header_count = 4,
                                .payload_hash = none,
                                .time = time,
                                .region = "us-east-1",
                                .service = "s3"};
    expect_signature(&r, "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41");
    headers[1] = headers[2];
    headers[2] = headers[3];
    r.header_count = 3;
    r.path = slice_str("/");
    r.query = slice_str("lifecycle=");
    expect_signature(&r, "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543");
    r.query = slice_str("max-keys=2&prefix=J");
    expect_signature(&r, "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
    const struct env_fetch_header put[] = {{"date", "Fri, 24 May 2013 00:00:00 GMT"},
                                           {"host", "examplebucket.s3.amazonaws.com"},
                                           {"x-amz-content-sha256", body},
                                           {"x-amz-date", time},
                                           {"x-amz-storage-class", "REDUCED_REDUNDANCY"}};
    r = (struct objstore_signed){.method = "PUT",
                                 .path = slice_str("/test%24file.text"),
                                 .headers = put,
                                 .header_count = 5,
                                 .payload_hash = body,
                                 .time = time,
                                 .region = "us-east-1",
                                 .service = "s3"};
    expect_signature(&r, "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd");
}

/* ---- configuration --------------------------------------------------------------------------- */

static void expect_refused(enum objstore_use use, const char *json, const char *message)
{
    struct objstore_config config;
    struct objstore *s = NULL;
    why.text[0] = '\0';
    assert_int_not_equal(objstore_parse(env, slice_str(json), use, &config, &s, &why), 0);
    if (!strstr(why.text, message))
        fail_msg("%s: %s", json, why.text);
}

#define S3 "\"type\":\"s3\",\"sub\":{\"bucket\":\"b\",\"path\":\"p/q\"}"

static void test_configurations_that_are_refused(void **state)
{
    static const struct {
        const char *json, *message;
    } rows[] = {
        {"", "ends too early"},
        {"{\"version\":2," S3 "}", "invalid version"},
        {"{\"type\":\"ftp\",\"interval\":\"1s\",\"sub\":{}}", "unsupported storage type"},
        {"{\"interval\":\"1s\"}", "unsupported storage type"},
        {"{" S3 "}", "invalid interval"},
        {"{\"interval\":\"-5m\"," S3 "}", "invalid interval"},
        {"{\"interval\":\"1s\",\"age_recipients_file\":\"\"," S3 "}",
         "age_recipients_file is missing or empty"},
        {"{\"interval\":\"1s\",\"age_identity_file\":\"k\"," S3 "}",
         "age_recipients_file is missing or empty"},
        {"{\"interval\":\"1s\",\"age_recipients_file\":\"AGE-SECRET-KEY-1Q\"," S3 "}",
         "age_recipients_file must be a path, not a key"},
        {"{\"interval\":0," S3 "}", "invalid interval"},
        {"{\"interval\":true," S3 "}", "interval must be a duration"},
        {"{\"interval\":\"5 minutes\"," S3 "}", "interval must be a duration"},
        {"{\"interval\":\"1s\",\"vacuum\":\"yes\"," S3 "}", "vacuum must be true or false"},
        {"{\"interval\":\"1s\",\"archive_interval\":\"1s\"," S3 "}", "without the log archive"},
        {"{\"interval\":\"1s\",\"type\":\"s3\",\"sub\":{\"dir\":\"/b\"}}",
         "line 1, column 37: dir is a key of the type file, not of s3"},
        {"{\"interval\":\"1s\",\"type\":\"s3\"}", "sub is missing"},
        {"{\"interval\":\"1h\",\"archive_retention\":604800000," S3 "}",
         "archive_retention is shorter than interval"},
        {"{\"interval\":\"1h\",\"archive\":true,\"archive_retention\":604800000," S3 "}",
         "archive_retention is shorter than interval"},
        {"{\"interval\":\"1h\",\"archive_grace_period\":259200000," S3 "}",
         "archive_grace_period is shorter than interval"},
        {"{\"interval\":\"1s\",\"type\":\"s3\",\"sub\":{\"bucket\":\"s3://b\",\"path\":\"p\"}}",
         "bucket must be only the name"},
        {"{\"interval\":\"1s\",\"type\":\"gcs\",\"sub\":{\"bucket\":\"b/f\",\"name\":\"n\"}}",
         "bucket must be only the name"},
        {"{\"interval\":\"1s\",\"type\":\"s3\",\"sub\":{\"bucket\":\"b\"}}",
         "bucket and path are required"},
        {"{\"interval\":\"1s\",\"type\":\"s3\",\"sub\":{\"bucket\":\"b\",\"path\":\"p\","
         "\"endpoint\":\"ftp://h\"}}",
         "column 61: endpoint is neither http:// nor https://"},
        {"{\"interval\":\"1s\",\"type\":\"file\",\"sub\":{\"dir\":\"a\",\"name\":\"n\"}}",
         "directory path must be absolute: a"},
        {"{\"interval\":\"1s\",\"type\":\"file\",\"sub\":{\"dir\":\"/tmp\",\"name\":\"a/b\"}}",
         "invalid file parameter: a/b (must be a simple filename without path separators)"},
        {"{\"interval\":\"1s\",\"type\":\"file\",\"sub\":{\"dir\":\"/tmp\",\"name\":\"..\"}}",
         "invalid file parameter: .. (must be a simple filename without path separators)"},
        {"{\"interval\":\"1s\",\"type\":\"gcs\",\"sub\":{\"bucket\":\"b\",\"name\":\"n\","
         "\"credentials_path\":\"/nowhere/k\"}}",
         "failed to read credentials file /nowhere/k: not found"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        expect_refused(OBJSTORE_BACKUP, rows[i].json, rows[i].message);
    expect_refused(OBJSTORE_RESTORE, "{\"timeout\":\"-1s\"," S3 "}", "invalid timeout");
}

static struct objstore *opened(enum objstore_use use, const char *json,
                               struct objstore_config *config)
{
    struct objstore *s = NULL;
    if (objstore_parse(env, slice_str(json), use, config, &s, &why) != 0)
        fail_msg("%s: %s", json, why.text);
    return s;
}

static void test_settings_and_defaults(void **state)
{
    struct objstore_config c;
    (void)state;
    (void)unsetenv("AWS_ENDPOINT_URL");
    assert_int_equal(setenv("RQ_SECRET", "s3cret", 1), 0);
    struct objstore *s = opened(OBJSTORE_BACKUP,
                                "{\"version\":1,\"interval\":\"1h30m\",\"vacuum\":true,\"no_"
                                "compress\":true,\"timestamp\":true,"
                                "\"type\":\"s3\",\"sub\":{\"secret_access_key\":\"$RQ_"
                                "SECRET\",\"access_key_id\":"
                                "\"k\",\"region\":\"lab\",\"bucket\":\"b\",\"path\":\"p/q\"}}",
                                &c);
    assert_true(c.vacuum);
    assert_true(c.no_compress);
    assert_true(c.timestamp);
    assert_int_equal(c.interval_ns, INT64_C(5400) * (int64_t)ENV_S_NS);
    assert_string_equal(s->s3.secret, "s3cret");
    assert_string_equal(s->s3.endpoint, "https://s3.lab.amazonaws.com");
    assert_string_equal(objstore_destination(s), "s3://b/p/q");
    objstore_free(s);
    s = opened(OBJSTORE_RESTORE,
               "{\"type\":\"s3\",\"sub\":{\"bucket\":\"b\",\"path\":\"p\",\"endpoint\":\"minio.lan:"
               "9000/\",\"region\":\"r\"}}",
               &c);
    assert_int_equal(c.timeout_ns, INT64_C(30) * (int64_t)ENV_S_NS);
    assert_false(c.continue_on_failure);
    assert_false(c.vacuum);
    assert_string_equal(objstore_destination(s), "https://minio.lan:9000/b/p");
    objstore_free(s);
    s = opened(OBJSTORE_BACKUP, "{\"interval\":1000000," S3 "}", &c);
    assert_int_equal(c.interval_ns, 1000000);
    objstore_free(s);
}

/* ---- directory ------------------------------------------------------------------------------- */

static void file_make(const char *path, const char *text)
{
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    (void)fputs(text, f);
    (void)fclose(f);
}

static void expect_file(const char *path, const char *text)
{
    char got[4096] = "";
    FILE *f = fopen(path, "r");
    assert_non_null(f);
    got[fread(got, 1, sizeof(got) - 1, f)] = '\0';
    (void)fclose(f);
    assert_string_equal(got, text);
}

static const atomic_bool cancel = false;

static struct objstore_found found_at(struct objstore *s, int64_t wall_ns)
{
    struct objstore_found found;
    assert_int_equal(objstore_stat(s, wall_ns, 0, &found, &cancel, &why), 0);
    return found;
}

static int put(struct objstore *s, const char *path, struct objstore_mark mark, int64_t wall_ns,
               struct objstore_found expected)
{
    const struct objstore_upload upload = {path, &mark, wall_ns, &expected};
    return objstore_put(s, &upload, &cancel, &why);
}

static void test_a_part_size_that_google_refuses_is_invalid(void **state)
{
    static const char json[] = "{\"interval\":\"1s\",\"type\":\"gcs\",\"sub\":{\"bucket\":\"b\","
                               "\"name\":\"n\",\"part_size\":1000000}}";
    struct objstore_config c;
    struct objstore *s;
    (void)state;
    assert_int_equal(objstore_parse(env, slice_str(json), OBJSTORE_BACKUP, &c, &s, &why),
                     ERR_INVALID);
    assert_non_null(strstr(why.text, "part_size must be"));
}

static void test_a_directory_keeps_the_object_and_its_identifier(void **state)
{
    const int64_t wall_ns = INT64_C(1769903999) * (int64_t)ENV_S_NS;
    struct objstore_config c;
    char json[300], from[100], to[100], kept[100];
    uint64_t bytes = 0;
    (void)state;
    (void)snprintf(
        json, sizeof(json),
        "{\"interval\":\"1s\",\"type\":\"file\",\"sub\":{\"dir\":\"%s/new/dir\",\"name\":\"db\"}}",
        folder);
    (void)snprintf(from, sizeof(from), "%s/from", folder);
    (void)snprintf(to, sizeof(to), "%s/to", folder);
    (void)snprintf(kept, sizeof(kept), "%s/new/dir/db", folder);
    struct objstore *s = opened(OBJSTORE_BACKUP, json, &c);
    const struct objstore_found none = found_at(s, 0);
    assert_false(none.exists);
    assert_int_equal(objstore_get(s, 0, to, INT64_C(1000000000), &cancel, &bytes, &why),
                     ERR_NOT_FOUND);
    assert_int_equal(remove(to), 0);
    file_make(from, "first");
    assert_int_equal(put(s, from, (struct objstore_mark){"7", "c1"}, 0, none), 0);
    const struct objstore_found first = found_at(s, 0);
    file_make(from, "2nd");
    assert_int_equal(put(s, from, (struct objstore_mark){"12", "c1"}, 0, first), 0);
    file_make(from, "late");
    assert_int_equal(put(s, from, (struct objstore_mark){"9", "c1"}, 0, first), ERR_STALE);
    assert_int_equal(put(s, from, (struct objstore_mark){"9", "c2"}, 0, none), ERR_STALE);
    expect_file(kept, "2nd");
    const struct objstore_found second = found_at(s, 0);
    assert_string_equal(second.mark.id, "12");
    assert_string_equal(second.mark.cluster, "c1");
    assert_true(first.fingerprint > 1);
    assert_true(second.fingerprint != first.fingerprint);
    assert_int_equal(objstore_get(s, 0, to, INT64_C(1000000000), &cancel, &bytes, &why), 0);
    assert_int_equal(bytes, 3);
    expect_file(to, "2nd");
    file_make(from, "third");
    assert_int_equal(put(s, from, second.mark, wall_ns, found_at(s, wall_ns)), 0);
    expect_file(kept, "2nd");
    file_make(kept, "of another program");
    assert_string_equal(found_at(s, 0).mark.cluster, "");
    (void)snprintf(kept, sizeof(kept), "%s/new/dir/20260131235959_db", folder);
    expect_file(kept, "third");
    objstore_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_part_size_that_google_refuses_is_invalid),
        cmocka_unit_test(test_the_time_is_put_before_the_last_element),
        cmocka_unit_test(test_urls_xml_and_times),
        cmocka_unit_test(test_members_of_json),
        cmocka_unit_test(test_signatures),
        cmocka_unit_test(test_configurations_that_are_refused),
        cmocka_unit_test(test_settings_and_defaults),
        cmocka_unit_test(test_a_directory_keeps_the_object_and_its_identifier),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
