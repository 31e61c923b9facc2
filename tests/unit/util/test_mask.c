/* test_mask.c — tests that URLs and arguments lose their secrets, and nothing else. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/util/mask.h>
#include <string.h>

static void test_only_parts_that_can_be_secret_are_masked(void **state)
{
    static const char *const rows[][2] = {
        {"", ""},
        {"-join=a:4002,b:4002", "-join=a:4002,b:4002"},
        {"http://a:1,https://[::1]:2/", "http://a:1,https://[::1]:2/"},
        {"/var/lib/rqlited@1", "/var/lib/rqlited@1"},
        {"-cdc-config=https://u:p@h/a?b=c", "-cdc-config=https://xxxxx@h/xxxxx"},
        {"https://h?token=1", "https://h/xxxxx"},
        {"http://u:p@a,http://u:p,q@b", "http://xxxxx@a,http://xxxxx@b"},
        {"http://u:p@q@h", "http://xxxxx@h"},
        {"http://u:p/q@h", "http://xxxxx"},
        {"token@h:4317", "xxxxx@h:4317"},
        {"-disco-config={token: t}", "-disco-config={xxxxx}"},
    };
    char out[128];

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        assert_string_equal(mask_argument(rows[i][0], out, sizeof(out)), rows[i][1]);
    assert_string_equal(mask_url("https://u:p@host", out, 10), "https://x");
}

static void test_no_character_of_a_password_ends_its_mask(void **state)
{
    static const char characters[] = "Z:/?#@,=[]{% ";
    char url[] = "https://ZZ:ZZZZZZZ@host/path", out[128];
    const size_t count = sizeof(characters) - 1;

    (void)state;
    for (size_t n = 0; n < count * count * count; n++) {
        url[12] = characters[n % count];
        url[13] = characters[n / count % count];
        url[15] = characters[n / count / count];
        assert_null(strchr(mask_argument(url, out, sizeof(out)), 'Z'));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_only_parts_that_can_be_secret_are_masked),
        cmocka_unit_test(test_no_character_of_a_password_ends_its_mask),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
