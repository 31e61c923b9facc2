/* age_keys.c — parses and writes files of keys. A key is in Bech32 (BIP 173), whose checksum keeps a mistyped
 * recipient from getting backups that nobody can decrypt. */
#include <rq/age.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

enum { KEY_DIGITS = 52, CHECK_DIGITS = 6, RADIX = 32 };

static const struct form {
    const char *prefix, *summed_prefix, *digits;
} forms[] = {
    [AGE_RECIPIENTS] = {"age1", "age", "qpzry9x8gf2tvdw0s3jn54khce6mua7l"},
    [AGE_IDENTITIES] = {"AGE-SECRET-KEY-1", "age-secret-key-", "QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L"},
};

static uint32_t sum_add(uint32_t sum, uint32_t digit)
{
    static const uint32_t generator[] = {0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd,
                                         0x2a1462b3};
    uint32_t next = (sum & 0x1ffffff) << 5 | digit;

    for (unsigned i = 0; i < 5; i++)
        next ^= (sum >> (25 + i) & 1) * generator[i];
    return next;
}

static uint32_t sum_begin(const struct form *form)
{
    uint32_t sum = 1;

    for (const char *c = form->summed_prefix; *c; c++)
        sum = sum_add(sum, (uint32_t)*c / RADIX);
    sum = sum_add(sum, 0);
    for (const char *c = form->summed_prefix; *c; c++)
        sum = sum_add(sum, (uint32_t)*c % RADIX);
    return sum;
}

void age_key_append(const uint8_t key[AGE_KEY_BYTES], enum age_key_kind kind, struct buf *out)
{
    const struct form *form = &forms[kind];
    uint32_t sum = sum_begin(form);

    (void)buf_append_str(out, form->prefix);
    for (size_t bit = 0; bit < (size_t)KEY_DIGITS * 5; bit += 5) {
        const uint32_t next = bit / 8 + 1 < AGE_KEY_BYTES ? key[bit / 8 + 1] : 0;
        const uint32_t digit = (((uint32_t)key[bit / 8] << 8 | next) >> (11 - bit % 8)) % RADIX;
        sum = sum_add(sum, digit);
        (void)buf_append_byte(out, (uint8_t)form->digits[digit]);
    }
    for (size_t i = 0; i < CHECK_DIGITS; i++)
        sum = sum_add(sum, 0);
    for (size_t i = CHECK_DIGITS; i-- > 0;)
        (void)buf_append_byte(out, (uint8_t)form->digits[((sum ^ 1) >> (5 * i)) % RADIX]);
    (void)buf_append_byte(out, '\n');
}

static bool key_parse(struct slice text, const struct form *form, uint8_t *key)
{
    uint32_t sum = sum_begin(form), bits = 0, bit_count = 0;

    if (!text_take(&text, form->prefix) || text.len != KEY_DIGITS + CHECK_DIGITS)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const char *found = memchr(form->digits, text.data[i], RADIX);
        if (!found)
            return false;
        const uint32_t digit = (uint32_t)(found - form->digits);
        sum = sum_add(sum, digit);
        if (i >= KEY_DIGITS)
            continue;
        bits = bits << 5 | digit;
        bit_count += 5;
        if (bit_count >= 8) {
            bit_count -= 8;
            *key++ = (uint8_t)(bits >> bit_count);
            bits &= (1U << bit_count) - 1;
        }
    }
    return sum == 1 && bits == 0;
}

/* Returns the type of a key that age knows and this module cannot use; NULL: it is none of those.
 * "1" is no digit of Bech32, so no X25519 key begins like one of these. */
static const char *unsupported_type(struct slice line, enum age_key_kind kind)
{
    static const struct {
        enum age_key_kind kind;
        const char *prefix, *type;
    } types[] = {
        {AGE_RECIPIENTS, "age1pq1", "a post-quantum key"},
        {AGE_RECIPIENTS, "ssh-", "an SSH key"},
        {AGE_IDENTITIES, "AGE-SECRET-KEY-PQ-1", "a post-quantum key"},
        {AGE_IDENTITIES, "AGE-PLUGIN-", "the key of a plugin"},
    };

    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (types[i].kind == kind && text_take(&line, types[i].prefix))
            return types[i].type;
    return NULL;
}

int age_keys_parse(struct slice text, enum age_key_kind kind, struct age_keys *out,
                   struct err_text *why)
{
    struct err_text unsupported = {""};

    out->count = 0;
    if (text_file_begin(&text, why) != 0)
        return ERR_INVALID;
    for (size_t number = 1; text.len > 0; number++) {
        const struct slice line = slice_trim(text_cut(&text, '\n'));
        if (line.len == 0 || line.data[0] == '#')
            continue;
        const char *type = unsupported_type(line, kind);
        if (type) {
            (void)err_set(&unsupported, ERR_INVALID,
                          "line %zu is %s, but only X25519 keys are supported: "
                          "age-keygen -pq=false makes one",
                          number, type);
            continue;
        }
        if (out->count == AGE_KEYS_MAX)
            return err_set(why, ERR_INVALID, "it has more than %d keys", AGE_KEYS_MAX);
        if (!key_parse(line, &forms[kind], out->at[out->count++]))
            return err_set(why, ERR_INVALID,
                           "line %zu is not a valid X25519 key (%s and %d more characters)", number,
                           forms[kind].prefix, KEY_DIGITS + CHECK_DIGITS);
    }
    /* A recipient is never skipped, because its owner expects to be able to decrypt. */
    if (unsupported.text[0] != '\0' && (kind == AGE_RECIPIENTS || out->count == 0))
        return err_set(why, ERR_INVALID, "%s", unsupported.text);
    return out->count > 0 ? 0 : err_set(why, ERR_INVALID, "it has no key");
}

uint32_t age_keys_tag(const struct age_keys *recipients)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < recipients->count; i++)
        sum += prng_hash(0, recipients->at[i], AGE_KEY_BYTES);
    return recipients->count > 0 ? (uint32_t)(sum % UINT32_MAX) + 1 : 0;
}
