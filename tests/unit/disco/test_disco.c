/* Tests the configuration of -disco-config, and the requests to Consul and etcd
 * (reference/cluster.md, "Discovery"). */
#include "disco_int.h"

#include <rq/env_uv.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

static struct env *env;
static struct disco_settings settings;
static struct disco_exchange x;
static struct err_text why;

static int tear_down(void **state)
{
    (void)state;
    disco_settings_fini(&settings);
    buf_fini(&x.body);
    buf_fini(&x.answer);
    memset(&settings, 0, sizeof(settings));
    memset(&x, 0, sizeof(x));
    return 0;
}

static int set_up(void **state)
{
    (void)state;
    memset(&why, 0, sizeof(why));
    buf_init(&x.body, DISCO_BODY_MAX);
    buf_init(&x.answer, DISCO_BODY_MAX);
    return 0;
}

static int settings_of(enum disco_kind kind, const char *json)
{
    disco_settings_fini(&settings);
    memset(&settings, 0, sizeof(settings));
    return disco_settings_read(env, kind, slice_str(json), 4002, &settings, &why);
}

static void expect_buf(const struct buf *b, const char *text)
{
    assert_int_equal(buf_len(b), strlen(text));
    assert_memory_equal(buf_slice(b).data, text, strlen(text));
}

/* ---- settings -------------------------------------------------------------------------------- */

static void test_dns_defaults_and_what_is_given(void **state)
{
    (void)state;
    assert_int_equal(settings_of(DISCO_DNS, ""), 0);
    assert_string_equal(settings.name, "rqlite");
    assert_int_equal(settings.port, 4002);
    assert_int_equal(
        settings_of(DISCO_DNS, "{\"name\":\"n\",\"port\":7,\"servers\":\"1.2.3.4:53\"}"), 0);
    assert_string_equal(settings.name, "n");
    assert_string_equal(settings.servers, "1.2.3.4:53");
    assert_int_equal(settings.port, 7);
    assert_int_equal(setenv("RQ_A", "s", 1), 0);
    assert_int_equal(settings_of(DISCO_DNS_SRV, "{\"service\":\"$RQ_A\"}"), 0);
    assert_string_equal(settings.service, "s");
    assert_int_equal(settings_of(DISCO_DNS, "{\"port\":70000}"), ERR_INVALID);
    assert_int_equal(settings_of(DISCO_DNS, "{\"name\":7}"), ERR_INVALID);
    assert_string_equal(why.text, "line 1, column 2: name must be a text in quotes");
    assert_int_equal(settings_of(DISCO_DNS, "{"), ERR_INVALID);
    assert_int_equal(settings_of(DISCO_DNS, "\"text\""), ERR_INVALID);
}

static void test_consul_settings(void **state)
{
    (void)state;
    (void)unsetenv("CONSUL_HTTP_ADDR");
    assert_int_equal(settings_of(DISCO_CONSUL, ""), 0);
    assert_string_equal(settings.endpoints[0], "http://127.0.0.1:8500");
    assert_int_equal(
        settings_of(DISCO_CONSUL,
                    "{\"address\":\"c:1\",\"scheme\":\"https\",\"token\":\"t\","
                    "\"basic_auth\":{\"username\":\"u\",\"password\":\"p\"},"
                    "\"tls_config\":{\"ca_pem\":\"Y2E=\",\"insecure_skip_verify\":true}}"),
        0);
    assert_string_equal(settings.endpoints[0], "https://c:1");
    assert_string_equal(settings.token, "t");
    assert_string_equal(settings.user, "u");
    expect_buf(&settings.tls.ca_pem, "ca");
    assert_true(settings.tls.no_verify);
    assert_int_equal(settings_of(DISCO_CONSUL, "{\"address\":\"https://c:1\"}"), ERR_INVALID);
    assert_non_null(strstr(why.text, "address should not contain HTTP or HTTPS"));
    assert_int_equal(settings_of(DISCO_CONSUL, "{\"tls_config\":{\"ca_pem\":\"*\"}}"), ERR_INVALID);
    assert_int_equal(setenv("CONSUL_HTTP_ADDR", "https://e:2", 1), 0);
    assert_int_equal(setenv("CONSUL_HTTP_AUTH", "a:b:c", 1), 0);
    assert_int_equal(settings_of(DISCO_CONSUL, "{}"), 0);
    assert_string_equal(settings.endpoints[0], "https://e:2");
    assert_string_equal(settings.user, "a");
    assert_string_equal(settings.password, "b:c");
    assert_int_equal(settings_of(DISCO_CONSUL, "{\"address\":\"c:1\"}"), 0);
    assert_string_equal(settings.endpoints[0], "http://c:1");
    (void)unsetenv("CONSUL_HTTP_ADDR");
    (void)unsetenv("CONSUL_HTTP_AUTH");
}

static void test_etcd_settings(void **state)
{
    (void)state;
    assert_int_equal(settings_of(DISCO_ETCD, ""), 0);
    assert_int_equal(settings.endpoint_count, 1);
    assert_string_equal(settings.endpoints[0], "http://localhost:2379");
    assert_int_equal(settings_of(DISCO_ETCD, "{\"endpoints\":[\"a:1\",\"https://b:2/\"],"
                                             "\"dial-timeout\":1500000000,\"username\":\"u\"}"),
                     0);
    assert_int_equal(settings.endpoint_count, 2);
    assert_string_equal(settings.endpoints[0], "http://a:1");
    assert_string_equal(settings.endpoints[1], "https://b:2");
    assert_int_equal(settings.dial_timeout_ms, 1500);
    assert_int_equal(settings_of(DISCO_ETCD, "{}"), ERR_INVALID);
    assert_non_null(strstr(why.text, "no available endpoints"));
    assert_int_equal(settings_of(DISCO_ETCD, "{\"endpoints\":\"a\"}"), ERR_INVALID);
    assert_int_equal(settings_of(DISCO_ETCD, "{\"endpoints\":[7]}"), ERR_INVALID);
}

/* ---- base64 ---------------------------------------------------------------------------------- */

static void test_base64_needs_its_padding(void **state)
{
    static const char *const pairs[][2] = {
        {"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foo", "Zm9v"}, {"foob", "Zm9vYg=="}};
    struct buf b;
    (void)state;
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        buf_init(&b, 100);
        assert_int_equal(disco_base64_get(slice_str(pairs[i][1]), &b), 0);
        expect_buf(&b, pairs[i][0]);
        buf_fini(&b);
    }
    buf_init(&b, 100);
    assert_int_equal(disco_base64_get(slice_str("Zg="), &b), ERR_INVALID);
    assert_int_equal(disco_base64_get(slice_str("Z*=="), &b), ERR_INVALID);
    buf_fini(&b);
}

/* ---- requests and responses ------------------------------------------------------------------ */

static void test_consul_requests(void **state)
{
    (void)state;
    assert_int_equal(
        settings_of(DISCO_CONSUL, "{\"address\":\"c:1\",\"token\":\"t\",\"datacenter\":\"d 1\"}"),
        0);
    assert_int_equal(disco_consul_ask(&settings, "a b/c", DISCO_CLAIM, slice_str("{}"), &x), 0);
    assert_string_equal(x.method, "PUT");
    assert_string_equal(x.url, "http://c:1/v1/kv/a%20b/c/leader?cas=0&dc=d%201");
    assert_string_equal(x.headers[0].name, "X-Consul-Token");
    assert_string_equal(x.headers[0].value, "t");
    expect_buf(&x.body, "{}");
    (void)tear_down(NULL);
    (void)set_up(NULL);
    assert_int_equal(settings_of(DISCO_CONSUL, ""), 0);
    assert_int_equal(disco_consul_ask(&settings, "k", DISCO_READ, slice_str(""), &x), 0);
    assert_string_equal(x.method, "GET");
    assert_string_equal(x.url, "http://127.0.0.1:8500/v1/kv/k/leader");
    assert_int_equal(buf_len(&x.body), 0);
}

static int answer(int (*read)(enum disco_operation, const struct disco_exchange *, struct buf *,
                              struct err_text *),
                  enum disco_operation operation, long status, const char *body, struct buf *value)
{
    buf_reset(&x.answer, 0);
    (void)buf_append_str(&x.answer, body);
    x.status = status;
    return read(operation, &x, value, &why);
}

static void test_consul_answers(void **state)
{
    struct buf v;
    (void)state;
    buf_init(&v, 1000);
    assert_int_equal(answer(disco_consul_answer, DISCO_READ, 404, "", &v), ERR_NOT_FOUND);
    assert_int_equal(answer(disco_consul_answer, DISCO_READ, 500, "no", &v), ERR_UNREACHABLE);
    assert_string_equal(why.text, "Consul returned 500: no");
    assert_int_equal(answer(disco_consul_answer, DISCO_READ, 200, "[{\"Value\":\"Zm9v\"}]", &v), 0);
    expect_buf(&v, "foo");
    static const char *const bad[] = {"", "[]", "{}", "[{\"Value\":7}]", "[{\"Value\":\"*\"}]"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_not_equal(answer(disco_consul_answer, DISCO_READ, 200, bad[i], &v), 0);
    assert_int_equal(answer(disco_consul_answer, DISCO_CLAIM, 200, "true\n", &v), 0);
    assert_int_equal(answer(disco_consul_answer, DISCO_CLAIM, 200, "false", &v), ERR_EXISTS);
    assert_int_equal(answer(disco_consul_answer, DISCO_WRITE, 403, "", &v), ERR_DENIED);
    assert_int_equal(answer(disco_consul_answer, DISCO_CLAIM, 200, "<html>", &v), ERR_PROTOCOL);
    buf_reset(&v, 0);
    assert_int_equal(answer(disco_consul_answer, DISCO_READ, 200, "[{\"Value\":null}]", &v), 0);
    expect_buf(&v, "");
    buf_fini(&v);
}

static void test_etcd_requests(void **state)
{
    (void)state;
    assert_int_equal(
        settings_of(DISCO_ETCD,
                    "{\"endpoints\":[\"e:1\"],\"username\":\"u\\\"\",\"password\":\"p\"}"),
        0);
    assert_int_equal(
        disco_etcd_ask(&settings, "http://e:1", "tok", "k", DISCO_CLAIM, slice_str("v"), &x), 0);
    assert_string_equal(x.url, "http://e:1/v3/kv/txn");
    assert_string_equal(x.headers[1].name, "Authorization");
    assert_string_equal(x.headers[1].value, "tok");
    expect_buf(
        &x.body,
        "{\"compare\":[{\"result\":\"EQUAL\",\"target\":\"VERSION\",\"version\":\"0\",\"key\":"
        "\"L2svbGVhZGVy\"}],\"success\":[{\"requestPut\":{\"key\":\"L2svbGVhZGVy\",\"value\":\"dg=="
        "\"}}]}");
    buf_reset(&x.body, 0);
    assert_int_equal(
        disco_etcd_ask(&settings, "http://e:1", "", "k", DISCO_LOGIN, slice_str(""), &x), 0);
    assert_string_equal(x.url, "http://e:1/v3/auth/authenticate");
    expect_buf(&x.body, "{\"name\":\"u\\\"\",\"password\":\"p\"}");
}

#define OF_ETCD(members) "{\"header\":{}," members "}"

static void test_etcd_answers(void **state)
{
    struct buf v;
    (void)state;
    buf_init(&v, 1000);
    assert_int_equal(answer(disco_etcd_answer, DISCO_READ, 200, "{\"header\":{}}", &v),
                     ERR_NOT_FOUND);
    assert_int_equal(answer(disco_etcd_answer, DISCO_READ, 200, OF_ETCD("\"kvs\":[{}]"), &v), 0);
    expect_buf(&v, "");
    assert_int_equal(
        answer(disco_etcd_answer, DISCO_READ, 200, OF_ETCD("\"kvs\":[{\"value\":\"Zm9v\"}]"), &v),
        0);
    expect_buf(&v, "foo");
    assert_int_equal(answer(disco_etcd_answer, DISCO_READ, 200, "nonsense", &v), ERR_PROTOCOL);
    assert_int_equal(answer(disco_etcd_answer, DISCO_READ, 401, "", &v), ERR_DENIED);
    assert_int_equal(answer(disco_etcd_answer, DISCO_READ, 403, "", &v), ERR_DENIED);
    assert_int_equal(answer(disco_etcd_answer, DISCO_CLAIM, 200, OF_ETCD("\"succeeded\":true"), &v),
                     0);
    assert_int_equal(answer(disco_etcd_answer, DISCO_CLAIM, 200, "{\"header\":{}}", &v),
                     ERR_EXISTS);
    assert_int_equal(answer(disco_etcd_answer, DISCO_WRITE, 200, "{\"header\":{}}", &v), 0);
    buf_reset(&v, 0);
    assert_int_equal(answer(disco_etcd_answer, DISCO_LOGIN, 200, OF_ETCD("\"token\":\"t\""), &v),
                     0);
    expect_buf(&v, "t");
    assert_int_equal(answer(disco_etcd_answer, DISCO_LOGIN, 200, "{\"header\":{}}", &v),
                     ERR_PROTOCOL);
    buf_reset(&v, 0);
    assert_int_equal(answer(disco_etcd_answer, DISCO_MEMBERS, 200,
                            OF_ETCD("\"members\":[{\"clientURLs\":[\"a\",\"b\"]},{},"
                                    "{\"clientURLs\":[\"c\"],\"isLearner\":true}]"),
                            &v),
                     0);
    expect_buf(&v, "a\nb\n");
    buf_fini(&v);
}

static void test_the_empty_object_of_another_server_is_no_answer_of_etcd(void **state)
{
    (void)state;
    for (enum disco_operation o = DISCO_READ; o <= DISCO_CLAIM; o++)
        assert_int_equal(answer(disco_etcd_answer, o, 200, "{}", &x.body), ERR_PROTOCOL);
}

static void test_a_key_that_consul_would_redirect_is_refused(void **state)
{
    static const char *const keys[] = {"", "/a", "a/", "a//b", ".", "a/../b"};

    (void)state;
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        assert_int_equal(disco_consul_key_check(keys[i], &why), ERR_INVALID);
    assert_int_equal(disco_consul_key_check("a b/.c/d..", &why), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_dns_defaults_and_what_is_given),
        TEST(test_consul_settings),
        TEST(test_etcd_settings),
        TEST(test_base64_needs_its_padding),
        TEST(test_consul_requests),
        TEST(test_consul_answers),
        TEST(test_etcd_requests),
        TEST(test_etcd_answers),
        TEST(test_the_empty_object_of_another_server_is_no_answer_of_etcd),
        TEST(test_a_key_that_consul_would_redirect_is_refused),
    };
    if (env_uv_create(&(struct env_uv_config){.read_threads = 1}, &env, &why) != 0)
        return 1;
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    env_uv_destroy(env);
    return failed;
}
