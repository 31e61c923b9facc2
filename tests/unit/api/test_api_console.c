/* The web console as files: headers, caching, compression, and the way to sign in. */
#include "api_fixture.h"

#include <rq/console.h>

#define MARY "Authorization: Basic bWFyeTpz\r\n" /* mary:s, query */
#define UMA "Authorization: Basic dW1hOnM=\r\n"  /* uma:s, ui */
#define BROWSER "Accept: text/html,*/*;q=0.8\r\nAccept-Encoding: gzip, deflate\r\n"

static const char users[] = "[{\"username\":\"mary\",\"password\":\"s\",\"perms\":[\"query\"]},"
                            "{\"username\":\"uma\",\"password\":\"s\",\"perms\":[\"ui\"]}]";

static int setup_guarded(void **state)
{
    (void)state;
    return setup_with_users(users);
}

/* The path of the page's style sheet, as the page names it. */
static const char *style_path(void)
{
    static char path[128];
    const struct slice page = console_find(slice_str(""))->plain;
    for (size_t i = 0; i + 20 < page.len; i++) {
        const char *at = (const char *)page.data + i;
        if (memcmp(at, "static/", 7) == 0 && sscanf(at, "%100[^\"]", path + 9) == 1 &&
            strstr(path + 9, "console.css")) {
            memcpy(path, "/console/", 9);
            return path;
        }
    }
    fail_msg("the page names no style sheet");
    return NULL;
}

static void test_page_allows_nothing_from_elsewhere(void **state)
{
    (void)state;
    const char *answer = ask("GET", "/console/", "", NULL);
    expect_starts(answer, 200, "page");
    expect_has(answer, "\r\nContent-Security-Policy: default-src 'none'; script-src 'self'; ");
    expect_has(answer, "frame-ancestors 'none'");
    expect_has(answer, "\r\nX-Content-Type-Options: nosniff\r\n");
    expect_has(answer, "\r\nCache-Control: no-cache\r\n");
    expect_lacks(answer, "Content-Encoding");
    expect_has(body_of(answer), "<!DOCTYPE html>");
    expect_lacks(body_of(answer), "{{");
}

static void test_files_are_compressed_and_kept_by_browsers(void **state)
{
    char match[200];
    (void)state;
    const char *answer = ask("GET", style_path(), BROWSER, NULL);
    expect_starts(answer, 200, "style sheet");
    expect_has(answer, "\r\nContent-Type: text/css; charset=utf-8\r\n");
    expect_has(answer, "\r\nContent-Encoding: gzip\r\n");
    expect_has(answer, "\r\nCache-Control: max-age=31536000, immutable\r\n");
    assert_memory_equal(body_of(answer), "\x1f\x8b", 2);
    snprintf(match, sizeof(match), "If-None-Match: %s\r\n", console_find(slice_str(""))->etag);
    answer = ask("GET", "/console/", match, NULL);
    expect_starts(answer, 304, "known page");
    assert_string_equal(body_of(answer), "");
    expect_lacks(answer, "Content-Length: 0\r\n");
    expect_starts(ask("GET", "/console/", "If-None-Match: \"other\"\r\n", NULL), 200, "other page");
    expect_starts(ask("GET", "/console/static/nope.css", "", NULL), 404, "nothing");
}

/* With a challenge, the browser would ask itself, and then send the password with requests of other
 * sites. */
static void test_browser_without_password_gets_the_page_to_sign_in(void **state)
{
    (void)state;
    const char *answer = ask("GET", "/console/", BROWSER, NULL);
    expect_starts(answer, 401, "browser");
    expect_lacks(answer, "WWW-Authenticate");
    expect_has(answer, "\r\nContent-Type: text/html; charset=utf-8\r\n");
    answer = ask("GET", "/console/", MARY BROWSER, NULL);
    expect_starts(answer, 401, "a user without the permission");
    answer = ask("GET", "/console/", "", NULL);
    expect_starts(answer, 401, "a program");
    expect_has(answer, "WWW-Authenticate: Basic realm=\"rqlite\"\r\n");
    assert_string_equal(body_of(answer), "");
    expect_starts(ask("GET", "/console/", UMA, NULL), 200, "a user with the permission");
    expect_starts(ask("GET", style_path(), "", NULL), 200, "style sheet");
    expect_starts(ask("GET", "/status", BROWSER, NULL), 401, "status");
    expect_starts(ask("GET", "/console/nope", BROWSER, NULL), 401, "anything else");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_page_allows_nothing_from_elsewhere, setup, teardown),
        cmocka_unit_test_setup_teardown(test_files_are_compressed_and_kept_by_browsers, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(test_browser_without_password_gets_the_page_to_sign_in,
                                        setup_guarded, teardown_with_users),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
