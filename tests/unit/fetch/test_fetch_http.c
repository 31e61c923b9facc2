/* Tests what env_fetch.h promises about connections, bodies and cancellation, against a server in a
 * thread. The process tests of the services cover TLS, redirects and HTTP/2. */
#include <rq/env_fetch.h>
#include <rq/env_uv.h>

#include <arpa/inet.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

static struct env *env;
static struct err_text why;
static atomic_bool cancel;
static char url[64];

static int listener;
static pthread_t thread;
static atomic_uint connections;
static char request[1024]; /* the last one; read it only after the thread has ended */

/* A request ends with '$'. The server does not respond to one that contains "cancel". */
static void *serve(void *ctx)
{
    static const char response[] = "HTTP/1.1 200 OK\r\nETag:  x \r\nContent-Length: 2\r\n\r\nok";

    for (int fd; (fd = accept(listener, NULL, NULL)) >= 0; close(fd)) {
        connections++;
        for (size_t len = 0; len + 1 < sizeof(request) && read(fd, request + len, 1) == 1;) {
            request[++len] = '\0';
            if (request[len - 1] != '$')
                continue;
            len = 0;
            if (strstr(request, "cancel"))
                cancel = true;
            else if (write(fd, response, sizeof(response) - 1) < 0)
                break;
        }
    }
    return ctx;
}

static int set_up(void **state)
{
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(addr);

    (void)state;
    cancel = false;
    connections = 0;
    listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&addr, len), 0);
    assert_int_equal(listen(listener, 4), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&addr, &len), 0);
    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%u/a/../b", ntohs(addr.sin_port));
    assert_int_equal(pthread_create(&thread, NULL, serve, NULL), 0);
    return env_uv_create(&(struct env_uv_config){.read_threads = 1}, &env, &why);
}

static void finish(void)
{
    env_uv_destroy(env);
    assert_int_equal(shutdown(listener, SHUT_RDWR), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    close(listener);
}

static struct env_fetch put(const char *body)
{
    return (struct env_fetch){
        .method = "PUT", .url = url, .body.head = slice_str(body), .timeout_ms = 60 * 1000};
}

static void test_connections_are_kept_only_on_request(void **state)
{
    struct env_fetch f = put("$");

    (void)state;
    for (int i = 0; i < 5; i++) {
        f.keeps_connection = i >= 2;
        assert_int_equal(env_fetch(env, &f, &cancel, &why), 0);
    }
    finish();
    assert_int_equal(connections, 3);
}

static void etag_note(void *ctx, struct slice name, struct slice value)
{
    *(bool *)ctx |= slice_equal_str(name, "etag") && slice_equal_str(value, "x");
}

static void test_request_and_response_are_passed_unchanged(void **state)
{
    struct env_fetch f = put("head,");
    struct buf answer;
    bool has_etag = false;

    (void)state;
    buf_init(&answer, 3);
    f.body.tail = slice_str("tail$");
    f.answer = &answer;
    f.on_header = etag_note;
    f.ctx = &has_etag;
    assert_int_equal(env_fetch(env, &f, &cancel, &why), 0);
    assert_int_equal(f.status, 200);
    assert_true(has_etag);
    assert_true(slice_equal_str(buf_slice(&answer), "ok"));
    assert_int_equal(env_fetch(env, &f, &cancel, &why), ERR_TOO_BIG);
    buf_fini(&answer);
    finish();
    assert_ptr_equal(strstr(request, "PUT /a/../b HTTP/1.1\r\n"), request);
    assert_non_null(strstr(request, "\r\n\r\nhead,tail$"));
    assert_null(strstr(request, "Content-Type"));
}

static void test_cancel_ends_the_wait_for_a_response(void **state)
{
    struct env_fetch f = put("cancel$");

    (void)state;
    assert_int_equal(env_fetch(env, &f, &cancel, &why), ERR_CANCELED);
    assert_false(env_job_sleep(env, 3600 * ENV_S_NS, &cancel));
    finish();
}

static void test_the_proxy_may_be_named_in_upper_case(void **state)
{
    struct env_fetch f = put("$");

    (void)state;
    assert_int_equal(unsetenv("http_proxy") | setenv("no_proxy", "other", 1), 0);
    assert_int_equal(setenv("HTTP_PROXY", "http://127.0.0.1:1", 1), 0);
    assert_int_equal(env_fetch(env, &f, &cancel, &why), 0); /* loopback: without the proxy */
    f.url = "http://server.invalid/";
    assert_int_equal(setenv("HTTP_PROXY", url, 1), 0);
    assert_int_equal(env_fetch(env, &f, &cancel, &why), 0);
    finish();
    assert_non_null(strstr(request, "PUT http://server.invalid/ "));
}

#define TEST(name) cmocka_unit_test_setup(name, set_up)
int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_connections_are_kept_only_on_request),
        TEST(test_request_and_response_are_passed_unchanged),
        TEST(test_cancel_ends_the_wait_for_a_response),
        TEST(test_the_proxy_may_be_named_in_upper_case), /* last: it changes the environment */
    };
    if (setenv("no_proxy", "*", 1) != 0)
        return 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
