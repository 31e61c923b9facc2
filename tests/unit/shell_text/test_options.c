/* test_options.c — the option grammar of reference/shell.md, "Options and addresses", and addresses
 * (reference/shell.md, "Options and addresses"). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/shell_text/options.h>

static struct options o;
static struct err_text why;

/* Arguments separated by '|'. */
static int parse(const char *line)
{
    static char text[400];
    const char *argv[16] = {"rqlite"};
    int argc = 1;

    assert_true(strlen(line) < sizeof(text));
    strcpy(text, line);
    for (char *at = text; *line != '\0' && at; argc++) {
        argv[argc] = at;
        at = strchr(at, '|');
        if (at)
            *at++ = '\0';
    }
    why.text[0] = '\0';
    return options_parse(&o, argc, argv, &why);
}

/* S4.4 S1.3.4 S1.3.6 */
static void test_each_form_of_a_value_is_the_same(void **state)
{
    static const char *const forms[] = {"--port=4002", "--port|4002", "-p|4002",    "-p=4002",
                                        "-p4002",      "-p0xfa2",     "-p1|-p4002", "-ip4002"};
    (void)state;
    for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++) {
        assert_int_equal(parse(forms[i]), 0);
        assert_int_equal(o.port, 4002);
        assert_true(o.target_given);
    }
    assert_int_equal(parse(""), 0);
    assert_int_equal(o.port, 4001);
    assert_false(o.target_given);
}

/* S1.3.1 S1.3.5 */
static void test_a_value_does_not_begin_with_a_dash(void **state)
{
    (void)state;
    assert_int_equal(parse("-u|-i"), 0);
    assert_string_equal(o.user, "");
    assert_true(o.insecure);
    assert_int_equal(parse("-p|-i"), ERR_INVALID);
    assert_int_equal(parse("-f|-|-e|-- a comment"), 0);
    assert_int_equal(o.run_count, 2);
    assert_true(o.run[0].is_file);
    assert_string_equal(o.run[1].text, "-- a comment");
}

/* S1.3.2 S1.3.3 S1.2.3 */
static void test_booleans(void **state)
{
    (void)state;
    assert_int_equal(parse("-i|false"), ERR_INVALID); /* takes no next word */
    assert_non_null(strstr(why.text, "unexpected argument 'false'"));
    assert_int_equal(parse("--insecure=NO"), 0);
    assert_false(o.insecure);
    assert_int_equal(parse("-i=2"), 0);
    assert_true(o.insecure);
    assert_int_equal(parse("-i=maybe"), ERR_INVALID);
    assert_int_equal(parse("-iv"), 0);
    assert_true(o.insecure);
    assert_true(o.version);
}

static void test_errors_name_the_option(void **state)
{
    static const struct {
        const char *line, *text;
    } rows[] = {{"--nope", "undefined option --nope"},
                {"--nope=1", "undefined option --nope"},
                {"-iz", "undefined option -z"},
                {"-", "undefined option -"},
                {"-p=70000", "value overflow"},
                {"-p=x", "invalid number 'x' for --port"},
                {"-t=5x", "invalid duration '5x' for --http-timeout"},
                {"-t", "invalid duration '' for --http-timeout"}};
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(parse(rows[i].line), ERR_INVALID);
        assert_string_equal(why.text, rows[i].text);
    }
    assert_int_equal(parse("-p=x|-h"), 0); /* help was asked for */
    assert_int_equal(parse("-h|--nope"), ERR_INVALID);
}

/* S4.8 */
static void test_durations(void **state)
{
    int64_t ms = 0;
    (void)state;
    assert_int_equal(options_duration_ms("5", &ms), 0);
    assert_int_equal(ms, 5000);
    assert_int_equal(options_duration_ms("5s", &ms), 0);
    assert_int_equal(ms, 5000);
    assert_int_equal(options_duration_ms("1m30s", &ms), 0);
    assert_int_equal(ms, 90000);
    assert_int_equal(options_duration_ms("1us", &ms), 0);
    assert_int_equal(ms, 1);
    assert_int_equal(options_duration_ms("-1", &ms), ERR_INVALID);
    assert_int_equal(options_duration_ms("99999999999999999999", &ms), ERR_INVALID);
}

static void address(const char *url, const char *scheme, const char *host, int port)
{
    static char storage[OPTIONS_URL_MAX];
    assert_int_equal(parse(""), 0);
    if (options_url_parse(&o, url, storage, &why) != 0)
        fail_msg("%s: %s", url, why.text);
    assert_string_equal(o.scheme, scheme);
    assert_string_equal(o.host, host);
    assert_int_equal(o.port, port);
}

static void test_addresses(void **state)
{
    (void)state;
    address("https://localhost:4002", "https", "localhost", 4002);
    address("http://localhost", "http", "localhost", 4001);
    address("//localhost", "http", "localhost", 4001);
    address("http://[::1]:4003", "http", "[::1]", 4003);
    address("localhost:4004", "http", "localhost", 4004);
    address("127.0.0.1", "http", "127.0.0.1", 4001);
    address("rqlites://me:p%40%3a@a:1,b:2/rq/x?level=strong#f", "https", "a", 1);
    assert_string_equal(o.user, "me:p@:");
    assert_string_equal(o.alternatives, "b:2");
    assert_string_equal(o.prefix, "rq/x");
    assert_string_equal(o.level, "strong");
}

static void test_lists_of_urls(void **state)
{
    static char storage[OPTIONS_URL_MAX];
    static const char *const wrong[] = {"http://a,https://b",      "http://a/x,http://b/y",
                                        "http://a,http://b/y",     "http://a/x,http://b",
                                        "http://a/x/y,http://b/y", "http://u:p@a,http://u:p@b",
                                        "http://a,http://b,c",     "a,http://b"};
    (void)state;
    address("https://a:1,https://b:2,https://[::1]:3", "https", "a", 1);
    assert_string_equal(o.alternatives, "b:2,[::1]:3");
    address("http://u:p@a:1/databases/x,http://b:2/databases/x", "http", "a", 1);
    assert_string_equal(o.alternatives, "b:2");
    assert_string_equal(o.prefix, "databases/x");
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++)
        assert_int_equal(options_url_parse(&o, wrong[i], storage, &why), ERR_INVALID);
}

static void test_wrong_addresses(void **state)
{
    static char storage[OPTIONS_URL_MAX];
    static const struct {
        const char *url, *text;
    } rows[] = {
        {"ftp://localhost:4001", "unsupported protocol ftp"},
        {"http://localhost:99999999", "port number 99999999 is outside of valid range [0, 65535]"},
        {"http://localhost:-1", "'http://localhost:-1' is not an address: use http://host:port"},
        {"http://localhost:port",
         "'http://localhost:port' is not an address: use http://host:port"},
        {"http://[bad", "'http://[bad' is not an address: use http://host:port"},
        {"http://:4001", "'http://:4001' does not contain a hostname"},
        {"http://a?x=1", "'http://a?x=1': only ?level= is known there"}};
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(parse(""), 0);
        assert_int_equal(options_url_parse(&o, rows[i].url, storage, &why), ERR_INVALID);
        assert_string_equal(why.text, rows[i].text);
    }
}

static void test_usage_lists_the_options_of_rqlite_first(void **state)
{
    struct buf out;
    (void)state;
    buf_init(&out, 1 << 16);
    options_list(&out, false);
    (void)buf_append_byte(&out, '\0');
    const char *text = (const char *)out.data, *at = text;
    static const char *const lines[] = {"Options:\n\n  -h, --help\n      ",
                                        "\n\n  -a, --alternatives\n      ",
                                        "\n\n  -s, --scheme[=http]\n",
                                        "\n\n  -H, --host[=127.0.0.1]\n",
                                        "\n\n  -p, --port[=4001]\n",
                                        "\n\n  -P, --prefix[=/]\n",
                                        "\n\n  -i, --insecure[=false]\n",
                                        "\n\n  -c, --ca-cert\n",
                                        "\n\n  -d, --client-cert\n",
                                        "\n\n  -k, --client-key\n",
                                        "\n\n  -u, --user\n",
                                        "\n\n  -v, --version\n",
                                        "\n\n  -t, --http-timeout[=30s]\n"};
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        const char *found = strstr(at, lines[i]);
        if (!found || (i == 0 && found != text))
            fail_msg("missing or misplaced: %s", lines[i]);
        at = found + 1;
    }
    buf_fini(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_form_of_a_value_is_the_same),
        cmocka_unit_test(test_a_value_does_not_begin_with_a_dash),
        cmocka_unit_test(test_booleans),
        cmocka_unit_test(test_errors_name_the_option),
        cmocka_unit_test(test_durations),
        cmocka_unit_test(test_addresses),
        cmocka_unit_test(test_lists_of_urls),
        cmocka_unit_test(test_wrong_addresses),
        cmocka_unit_test(test_usage_lists_the_options_of_rqlite_first),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
