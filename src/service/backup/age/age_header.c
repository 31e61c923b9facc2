/* age_header.c — writes and parses the header of a file. No key is returned before the MAC of the
 * whole header is verified.
 *
 *   age-encryption.org/v1
 *   -> X25519 SHARE          one stanza for each recipient; those of other types are skipped
 *   ENCRYPTED FILE KEY       the body of a stanza: lines of 64 characters, then a shorter one
 *   --- MAC
 *   16 bytes of nonce
 *
 * Values are in base64 without padding. */
#include "age_int.h"

#include <rq/util/assert.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>

enum { LINE_BYTES = 48, PAYLOAD_NONCE_BYTES = 16 };

struct stanza {
    uint8_t share[AGE_KEY_BYTES]; /* the public key of the writer, for this stanza only */
    uint8_t body[AGE_FILE_KEY_BYTES + AGE_TAG_BYTES];
};

/* Encrypts the body for a recipient and sets the share, or decrypts it if recipient is NULL. */
static bool stanza_cipher(struct stanza *s, const uint8_t *secret, const uint8_t *recipient)
{
    static const uint8_t nonce[AGE_NONCE_BYTES] = {0};
    uint8_t own[AGE_KEY_BYTES], shared[AGE_KEY_BYTES], key[AGE_KEY_BYTES], salt[2 * AGE_KEY_BYTES];

    if (!age_agree(secret, recipient ? recipient : s->share, recipient ? s->share : own, shared))
        return false;
    memcpy(salt, s->share, AGE_KEY_BYTES);
    memcpy(salt + AGE_KEY_BYTES, recipient ? recipient : own, AGE_KEY_BYTES);
    bool ok =
        age_hkdf(slice_of(shared, sizeof(shared)), slice_of(salt, sizeof(salt)),
                 "age-encryption.org/v1/X25519", key) &&
        age_cipher(recipient ? AGE_ENCRYPT : AGE_DECRYPT, key, nonce, s->body, AGE_FILE_KEY_BYTES);
    OPENSSL_cleanse(shared, sizeof(shared));
    OPENSSL_cleanse(key, sizeof(key));
    return ok;
}

/* Computes the MAC of a header up to its "---", and the key of the payload. */
static bool derive(const uint8_t *file_key, struct slice header, const uint8_t *nonce, uint8_t *mac,
                   uint8_t *key)
{
    const struct slice secret = slice_of(file_key, AGE_FILE_KEY_BYTES);

    return age_hkdf(secret, slice_of(NULL, 0), "header", key) && age_hmac(key, header, mac) &&
           age_hkdf(secret, slice_of(nonce, PAYLOAD_NONCE_BYTES), "payload", key);
}

/* ---- writing --------------------------------------------------------------------------------- */

static void line_put(struct buf *out, const char *prefix, const uint8_t value[AGE_KEY_BYTES])
{
    (void)buf_append_str(out, prefix);
    if (base64_append(out, slice_of(value, AGE_KEY_BYTES)) == 0)
        out->data[out->end - 1] = '\n'; /* in place of the padding */
}

int age_header_put(struct age_random random, const struct age_keys *recipients, struct buf *out,
                   uint8_t *key)
{
    uint8_t file_key[AGE_FILE_KEY_BYTES], secret[AGE_KEY_BYTES], nonce[PAYLOAD_NONCE_BYTES];
    uint8_t mac[AGE_KEY_BYTES] = {0};
    const size_t start = buf_len(out);
    struct stanza s;
    bool ok = true;

    ASSERT(recipients->count > 0);
    age_random_fill(random, file_key, sizeof(file_key));
    age_random_fill(random, nonce, sizeof(nonce));
    (void)buf_append_str(out, AGE_MAGIC);
    for (size_t i = 0; i < recipients->count; i++) {
        age_random_fill(random, secret, sizeof(secret));
        memcpy(s.body, file_key, sizeof(file_key));
        ok = stanza_cipher(&s, secret, recipients->at[i]);
        if (!ok)
            break;
        line_put(out, "-> X25519 ", s.share);
        line_put(out, "", s.body);
    }
    ok = ok && buf_append_str(out, "---") == 0 &&
         derive(file_key, slice_of(buf_slice(out).data + start, buf_len(out) - start), nonce, mac,
                key);
    line_put(out, " ", mac);
    (void)buf_append(out, nonce, sizeof(nonce));
    OPENSSL_cleanse(file_key, sizeof(file_key));
    OPENSSL_cleanse(secret, sizeof(secret));
    if (out->failed)
        return out->failed;
    return ok ? 0 : ERR_INVALID;
}

/* ---- parsing --------------------------------------------------------------------------------- */

/* Accepts only the canonical text: no padding, and zeros in the unused bits of the last digit. */
static bool line_decode(struct slice line, uint8_t *out, size_t cap, size_t *len)
{
    const char *last_digits = line.len % 4 == 2 ? "AQgw" : "AEIMQUYcgkosw048";

    return base64_decode(line, out, cap, len) && !text_contains(line, "=") &&
           (line.len % 4 == 0 || strchr(last_digits, line.data[line.len - 1]));
}

static bool value_decode(struct slice line, uint8_t value[AGE_KEY_BYTES])
{
    size_t len;

    return line_decode(line, value, AGE_KEY_BYTES, &len) && len == AGE_KEY_BYTES;
}

/* Words of visible ASCII, with one space between them. */
static bool are_arguments(struct slice line)
{
    uint8_t before = ' ';

    for (size_t i = 0; i < line.len; before = line.data[i++])
        if (line.data[i] < ' ' || line.data[i] > '~' || (line.data[i] == ' ' && before == ' '))
            return false;
    return before != ' ';
}

static bool body_skip(struct slice *rest)
{
    uint8_t bytes[LINE_BYTES];

    for (size_t len = LINE_BYTES; len == LINE_BYTES;)
        if (!line_decode(text_cut(rest, '\n'), bytes, sizeof(bytes), &len))
            return false;
    return true;
}

/* Removes all stanzas. opened: one with a decrypted body. Returns 0, ERR_DENIED, ERR_CORRUPT. */
static int stanzas_take(struct slice *rest, const struct age_keys *identities,
                        struct stanza *opened)
{
    bool found = false;
    struct stanza s;

    while (text_take(rest, "-> ")) {
        struct slice arguments = text_cut(rest, '\n');
        if (!are_arguments(arguments))
            return ERR_CORRUPT;
        if (!slice_equal_str(text_cut(&arguments, ' '), "X25519")) {
            if (!body_skip(rest))
                return ERR_CORRUPT;
            continue;
        }
        if (!value_decode(arguments, s.share) || !value_decode(text_cut(rest, '\n'), s.body))
            return ERR_CORRUPT;
        for (size_t i = 0; !found && i < identities->count; i++) {
            *opened = s;
            found = stanza_cipher(opened, identities->at[i], NULL);
        }
    }
    return found ? 0 : ERR_DENIED;
}

int age_header_take(struct slice *rest, const struct age_keys *identities, uint8_t *key,
                    struct err_text *why)
{
    uint8_t stored[AGE_KEY_BYTES], mac[AGE_KEY_BYTES];
    const struct slice all = *rest;
    struct stanza opened;

    if (!text_take(rest, AGE_MAGIC))
        return err_set(why, ERR_INVALID, "it is not encrypted in the binary format of age v1");
    int rc = stanzas_take(rest, identities, &opened);
    const struct slice header = slice_of(all.data, all.len - rest->len + strlen("---"));
    if (!text_take(rest, "--- ") || !value_decode(text_cut(rest, '\n'), stored) ||
        rest->len < PAYLOAD_NONCE_BYTES)
        rc = ERR_CORRUPT;
    if (rc == 0 && (!derive(opened.body, header, rest->data, mac, key) ||
                    CRYPTO_memcmp(mac, stored, sizeof(mac)) != 0))
        rc = ERR_CORRUPT;
    OPENSSL_cleanse(&opened, sizeof(opened));
    if (rc != 0)
        return err_set(why, rc, "%s",
                       rc == ERR_DENIED ? "it is encrypted for another key"
                                        : "its encryption header is damaged or truncated");
    *rest = slice_of(rest->data + PAYLOAD_NONCE_BYTES, rest->len - PAYLOAD_NONCE_BYTES);
    return 0;
}

bool age_keys_match(const struct age_keys *identities, const struct age_keys *recipients)
{
    uint8_t own[AGE_KEY_BYTES], shared[AGE_KEY_BYTES];
    bool matches = false;

    for (size_t i = 0; i < identities->count; i++)
        for (size_t k = 0; k < recipients->count; k++)
            matches |= age_agree(identities->at[i], recipients->at[k], own, shared) &&
                       memcmp(own, recipients->at[k], AGE_KEY_BYTES) == 0;
    OPENSSL_cleanse(shared, sizeof(shared));
    return matches;
}
