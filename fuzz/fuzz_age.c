/* fuzz_age.c — any bytes as an encrypted file and as a file of keys. The program age wrote the
 * corpus; no change of a file may give another plaintext. Inputs are too short for several chunks,
 * so the shortest ones describe how to rearrange a longer file. */
#include "fuzz_int.h"

#include <rq/age.h>
#include <rq/util/assert.h>

static const char identity[] =
    "AGE-SECRET-KEY-1A29JHEH32Y0XT9F5N66FN4PFV6W48J92704HX4X32JJ53J4358UQ5C9JKD";

static const char recipient[] = "age1mfnwunwr9pxm0yhd0ln22jey96ud8r73k3rvus4qc8d02wk2u3rs20ugx8";

enum { CHUNKS = 3, CHUNK = 65536, STORED = CHUNK + 16, HEADER = 184, RECIPE_MAX = 6 };
static uint8_t plain[CHUNKS * CHUNK], original[HEADER + CHUNKS * STORED];

static uint64_t constant(struct env *e)
{
    (void)e;
    return 1;
}

static void original_make(void)
{
    struct age_writer *w = NULL;
    struct age_keys keys;
    struct err_text why;
    struct buf file;

    for (size_t i = 0; i < sizeof(plain); i++)
        plain[i] = (uint8_t)(i % 251);
    buf_init(&file, 2 * sizeof(original));
    int rc = age_keys_parse(slice_str(recipient), AGE_RECIPIENTS, &keys, &why);
    rc = rc ? rc : age_writer_open((struct age_random){.next = constant}, &keys, &file, &w);
    rc = rc ? rc : age_write(w, slice_of(plain, sizeof(plain)), true, &file);
    ASSERT(rc == 0);
    ASSERT(buf_len(&file) == sizeof(original));
    memcpy(original, file.data, sizeof(original));
    age_writer_close(w);
    buf_fini(&file);
}

/* Each byte appends a chunk, or with its high bit only the start of one. */
static void rearranged_read(struct slice recipe, const struct age_keys *keys)
{
    static uint8_t file[HEADER + RECIPE_MAX * STORED], text[RECIPE_MAX * CHUNK];
    struct age_reader *r;
    struct err_text why;
    size_t len = HEADER, got = 0;

    if (original[0] == 0)
        original_make();
    memcpy(file, original, HEADER);
    for (size_t i = 0; i < recipe.len; i++) {
        const size_t byte = recipe.data[i], count = byte < 128 ? STORED : byte - 128;
        memcpy(file + len, original + HEADER + byte % CHUNKS * STORED, count);
        len += count;
    }
    int rc = age_reader_open((struct age_source){.bytes = {file, len}}, keys, &r, &why);
    rc = rc ? rc : age_read(r, text, sizeof(text), 0, &got, &why);
    ASSERT((rc == 0) == slice_equal(slice_of(file, len), slice_of(original, sizeof(original))));
    ASSERT((rc == 0) == (got == sizeof(plain)));
    ASSERT(memcmp(text, plain, got) == 0);
    age_reader_close(r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct age_source source = {.bytes = slice_of(data, size)};
    struct err_text why = {""};
    struct age_reader *r;
    struct age_keys keys;
    char text[16];
    size_t got = 0;

    for (enum age_key_kind kind = AGE_RECIPIENTS; kind <= AGE_IDENTITIES; kind++)
        if (age_keys_parse(source.bytes, kind, &keys, &why) == 0) {
            ASSERT(keys.count > 0);
            ASSERT(keys.count <= AGE_KEYS_MAX);
        }
    int rc = age_keys_parse(slice_str(identity), AGE_IDENTITIES, &keys, &why);
    ASSERT(rc == 0);
    if (size <= RECIPE_MAX)
        rearranged_read(source.bytes, &keys);
    why.text[0] = '\0';
    rc = age_reader_open(source, &keys, &r, &why);
    rc = rc ? rc : age_read(r, text, sizeof(text), 0, &got, &why);
    ASSERT((rc != 0) == (why.text[0] != '\0'));
    ASSERT(got == 0 || slice_equal_str(slice_of(text, got), "secret"));
    age_reader_close(r);
    return 0;
}
