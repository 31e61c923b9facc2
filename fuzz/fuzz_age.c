/* fuzz_age.c — any bytes as an encrypted file and as a file of keys. The program age wrote the
 * corpus; no change of a file may give another plaintext. */
#include "fuzz_int.h"

#include <rq/age.h>
#include <rq/util/assert.h>

static const char identity[] =
    "AGE-SECRET-KEY-1A29JHEH32Y0XT9F5N66FN4PFV6W48J92704HX4X32JJ53J4358UQ5C9JKD";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct age_source source = {.bytes = slice_of(data, size)};
    struct err_text why = {""};
    struct age_reader *r;
    struct age_keys keys;
    char text[16];
    size_t got = 0;

    for (enum age_key_kind kind = AGE_RECIPIENTS; kind <= AGE_IDENTITIES; kind++)
        if (age_keys_parse(source.bytes, kind, &keys, &why) == 0)
            ASSERT(keys.count > 0 && keys.count <= AGE_KEYS_MAX);
    int rc = age_keys_parse(slice_str(identity), AGE_IDENTITIES, &keys, &why);
    ASSERT(rc == 0);
    why.text[0] = '\0';
    rc = age_reader_open(source, &keys, &r, &why);
    rc = rc ? rc : age_read(r, text, sizeof(text), 0, &got, &why);
    ASSERT((rc != 0) == (why.text[0] != '\0'));
    ASSERT(got == 0 || slice_equal_str(slice_of(text, got), "secret"));
    age_reader_close(r);
    return 0;
}
