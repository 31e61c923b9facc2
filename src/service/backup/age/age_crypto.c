/* age_crypto.c — the primitives of age, from OpenSSL. Each result depends only on the arguments,
 * and no object of OpenSSL outlives a call. */
#include "age_int.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/kdf.h>
#include <rq/util/endian.h>

/* TLS may use this thread next, and would take a queued error for its own. */
static bool result(bool ok)
{
    if (!ok)
        ERR_clear_error();
    return ok;
}

void age_random_fill(struct age_random random, uint8_t *out, size_t len)
{
    for (size_t at = 0; at < len; at += sizeof(uint64_t))
        put_u64(out + at, random.next(random.env));
}

bool age_hkdf(struct slice secret, struct slice salt, const char *label, uint8_t *out)
{
    EVP_PKEY_CTX *c = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, NULL);
    size_t len = AGE_KEY_BYTES;
    bool ok = c && EVP_PKEY_derive_init(c) == 1 && EVP_PKEY_CTX_set_hkdf_md(c, EVP_sha256()) == 1 &&
              EVP_PKEY_CTX_set1_hkdf_key(c, secret.data, (int)secret.len) == 1 &&
              (salt.len == 0 || EVP_PKEY_CTX_set1_hkdf_salt(c, salt.data, (int)salt.len) == 1) &&
              EVP_PKEY_CTX_add1_hkdf_info(c, (const uint8_t *)label, (int)strlen(label)) == 1 &&
              EVP_PKEY_derive(c, out, &len) == 1;
    EVP_PKEY_CTX_free(c);
    return result(ok);
}

bool age_hmac(const uint8_t *key, struct slice text, uint8_t *out)
{
    return result(HMAC(EVP_sha256(), key, AGE_KEY_BYTES, text.data, text.len, out, NULL) != NULL);
}

bool age_agree(const uint8_t *secret, const uint8_t *other, uint8_t *own, uint8_t *shared)
{
    size_t len = AGE_KEY_BYTES;
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_X25519, NULL, secret, len);
    EVP_PKEY *peer = EVP_PKEY_new_raw_public_key(EVP_PKEY_X25519, NULL, other, len);
    EVP_PKEY_CTX *c = key && peer ? EVP_PKEY_CTX_new(key, NULL) : NULL;
    bool ok = c && EVP_PKEY_get_raw_public_key(key, own, &len) == 1 &&
              EVP_PKEY_derive_init(c) == 1 && EVP_PKEY_derive_set_peer(c, peer) == 1 &&
              EVP_PKEY_derive(c, shared, &len) == 1;
    EVP_PKEY_CTX_free(c);
    EVP_PKEY_free(peer);
    EVP_PKEY_free(key);
    return result(ok);
}

bool age_cipher(enum age_direction direction, const uint8_t *key, const uint8_t *nonce,
                uint8_t *bytes, size_t len)
{
    EVP_CIPHER_CTX *c = EVP_CIPHER_CTX_new();
    const bool encrypts = direction == AGE_ENCRYPT;
    uint8_t *tag = bytes + len;
    int count;
    bool ok =
        c && EVP_CipherInit_ex(c, EVP_chacha20_poly1305(), NULL, key, nonce, encrypts) == 1 &&
        (encrypts || EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_AEAD_SET_TAG, AGE_TAG_BYTES, tag) == 1) &&
        EVP_CipherUpdate(c, bytes, &count, bytes, (int)len) == 1 &&
        EVP_CipherFinal_ex(c, tag, &count) == 1 &&
        (!encrypts || EVP_CIPHER_CTX_ctrl(c, EVP_CTRL_AEAD_GET_TAG, AGE_TAG_BYTES, tag) == 1);
    EVP_CIPHER_CTX_free(c);
    return result(ok);
}
