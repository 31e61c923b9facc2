/* Tests the age format at the limits of chunks, and with damage. The files of the corpus were
 * written by the program age; tests/integration/backup/test_encryption.py has the other
 * direction. */
#include <rq/age.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define RECIPIENT "age1mfnwunwr9pxm0yhd0ln22jey96ud8r73k3rvus4qc8d02wk2u3rs20ugx8"
#define IDENTITY "AGE-SECRET-KEY-1A29JHEH32Y0XT9F5N66FN4PFV6W48J92704HX4X32JJ53J4358UQ5C9JKD"

enum { CHUNK = 65536, STORED = CHUNK + 16, HEADER = 184 };
static uint8_t plain[3 * CHUNK], result[3 * CHUNK + 1000];
static size_t result_len;
static struct age_keys recipients, identities;
static struct err_text why;

static uint64_t counter_next(struct env *e)
{
    static uint64_t counter;
    (void)e;
    return ++counter;
}
static const struct age_random counting = {.next = counter_next};

static struct buf encrypted(size_t len)
{
    struct age_writer *w;
    struct buf file;
    buf_init(&file, 4 * STORED);
    assert_int_equal(age_writer_open(counting, &recipients, &file, &w), 0);
    assert_int_equal(age_write(w, slice_of(plain, len / 3), false, &file), 0);
    assert_int_equal(age_write(w, slice_of(plain + len / 3, len - len / 3), false, &file), 0);
    assert_int_equal(age_write(w, slice_of(NULL, 0), true, &file), 0);
    age_writer_close(w);
    return file;
}

static int decrypt(const uint8_t *file, size_t len)
{
    struct age_reader *r;
    size_t got = 1;
    int rc = age_reader_open((struct age_source){.bytes = {file, len}}, &identities, &r, &why);
    for (result_len = 0; rc == 0 && got > 0; result_len += got)
        rc = age_read(r, result + result_len, 1000, result_len, &got, &why);
    age_reader_close(r);
    return rc;
}

static int corpus_decrypt(const char *name)
{
    char path[64];
    uint8_t file[2048];
    (void)snprintf(path, sizeof(path), "fuzz/corpus/age/%s", name);
    FILE *f = fopen(path, "rb");
    assert_non_null(f);
    size_t len = fread(file, 1, sizeof(file), f);
    (void)fclose(f);
    return decrypt(file, len);
}

static void test_files_of_the_program_age(void **state)
{
    (void)state;
    assert_int_equal(corpus_decrypt("three_recipients"), 0); /* the first one is an SSH key */
    assert_true(slice_equal_str(slice_of(result, result_len), "secret"));
    assert_int_equal(corpus_decrypt("empty"), 0);
    assert_int_equal(result_len, 0);
    assert_int_equal(corpus_decrypt("other_key"), ERR_DENIED);
    assert_int_equal(corpus_decrypt("identity"), ERR_INVALID);
}

static void test_sizes_around_a_chunk(void **state)
{
    static const size_t sizes[] = {0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK};
    (void)state;
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct buf file = encrypted(sizes[i]);
        assert_int_equal(decrypt(file.data, file.end), 0);
        assert_true(slice_equal(slice_of(result, result_len), slice_of(plain, sizes[i])));
        buf_fini(&file);
    }
}

static void test_each_changed_bit_and_each_truncation_is_refused(void **state)
{
    (void)state;
    for (size_t len = 0; len < 2; len++) {
        struct buf file = encrypted(len);
        for (size_t bit = 0; bit < 8 * file.end; bit++) {
            file.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
            assert_int_not_equal(decrypt(file.data, file.end), 0);
            file.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        }
        for (size_t end = 0; end < file.end; end++)
            assert_int_equal(decrypt(file.data, end),
                             end < strlen(AGE_MAGIC) ? ERR_INVALID : ERR_CORRUPT);
        buf_fini(&file);
    }
}

static void test_missing_added_and_repeated_chunks_are_refused(void **state)
{
    struct buf file = encrypted(3 * CHUNK);
    (void)state;
    assert_int_equal(file.end, HEADER + 3 * STORED);
    assert_int_equal(decrypt(file.data, HEADER + 2 * STORED), ERR_CORRUPT);
    assert_int_equal(buf_append(&file, plain, 16), 0);
    assert_int_equal(decrypt(file.data, file.end), ERR_CORRUPT);
    memcpy(file.data + HEADER + STORED, file.data + HEADER, STORED);
    assert_int_equal(decrypt(file.data, HEADER + 3 * STORED), ERR_CORRUPT);
    assert_int_equal(result_len, CHUNK);
    buf_fini(&file);
}

static void test_unusable_keys_are_refused(void **state)
{
    struct age_keys keys = {.count = 1}; /* a point of low order */
    struct age_writer *w;
    struct buf b;
    (void)state;
    buf_init(&b, 4096);
    assert_int_equal(age_writer_open(counting, &keys, &b, &w), ERR_INVALID);
    buf_truncate(&b, 0);
    for (int count = 0; count <= AGE_KEYS_MAX + 1; count++) {
        assert_int_equal(age_keys_parse(buf_slice(&b), AGE_RECIPIENTS, &keys, &why),
                         count > 0 && count <= AGE_KEYS_MAX ? 0 : ERR_INVALID);
        (void)buf_append_str(&b, "# comment\n\n" RECIPIENT "\r\n");
    }
    buf_fini(&b);
    for (size_t i = 0; i < strlen(RECIPIENT); i++) {
        char text[] = RECIPIENT;
        text[i] = text[i] == 'q' ? 'p' : 'q';
        assert_int_equal(age_keys_parse(slice_str(text), AGE_RECIPIENTS, &keys, &why), ERR_INVALID);
    }
}

static void test_other_types_are_skipped_only_among_identities(void **state)
{
    static const char mixed[] = "AGE-SECRET-KEY-PQ-1QQQ\n" IDENTITY "\nAGE-PLUGIN-X-1QQQ\n";
    struct age_keys keys;
    (void)state;
    assert_int_equal(age_keys_parse(slice_str(mixed), AGE_IDENTITIES, &keys, &why), 0);
    assert_int_equal(keys.count, 1);
    assert_memory_equal(keys.at[0], identities.at[0], AGE_KEY_BYTES);
    assert_int_equal(
        age_keys_parse(slice_str("AGE-SECRET-KEY-PQ-1QQQ"), AGE_IDENTITIES, &keys, &why),
        ERR_INVALID);
    assert_non_null(strstr(why.text, "line 1 is a post-quantum key"));
    assert_int_equal(
        age_keys_parse(slice_str(RECIPIENT "\nage1pq1qqq"), AGE_RECIPIENTS, &keys, &why),
        ERR_INVALID);
    assert_non_null(strstr(why.text, "line 2 is a post-quantum key"));
}

static int set_up(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(plain); i++)
        plain[i] = (uint8_t)(i % 251);
    return age_keys_parse(slice_str(RECIPIENT), AGE_RECIPIENTS, &recipients, &why) ||
           age_keys_parse(slice_str(IDENTITY), AGE_IDENTITIES, &identities, &why);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_files_of_the_program_age),
        cmocka_unit_test(test_sizes_around_a_chunk),
        cmocka_unit_test(test_each_changed_bit_and_each_truncation_is_refused),
        cmocka_unit_test(test_missing_added_and_repeated_chunks_are_refused),
        cmocka_unit_test(test_unusable_keys_are_refused),
        cmocka_unit_test(test_other_types_are_skipped_only_among_identities),
    };
    return cmocka_run_group_tests(tests, set_up, NULL);
}
