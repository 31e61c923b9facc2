/* age_int.h — private functions of the age module. A file calls only files below it:
 *
 *   age_stream.c              the chunks of the payload
 *   age_header.c              the file key, encrypted for each recipient
 *   age_crypto.c  age_keys.c  the calls of OpenSSL; keys as text */
#ifndef RQ_AGE_INT_H
#define RQ_AGE_INT_H

#include <openssl/crypto.h>
#include <rq/age.h>

enum { AGE_FILE_KEY_BYTES = 16, AGE_TAG_BYTES = 16, AGE_NONCE_BYTES = 12 };

/* ---- age_crypto.c: false means failure; keys and results have AGE_KEY_BYTES ------------------- */

void age_random_fill(struct age_random random, uint8_t *out, size_t len); /* len: a multiple of 8 */
bool age_hkdf(struct slice secret, struct slice salt, const char *label, uint8_t *out);
bool age_hmac(const uint8_t *key, struct slice text, uint8_t *out);
/* X25519. own: receives the public key of `secret`. Fails if `other` has a low order. */
bool age_agree(const uint8_t *secret, const uint8_t *other, uint8_t *own, uint8_t *shared);
/* ChaCha20-Poly1305 in place. The tag follows the len bytes. */
enum age_direction { AGE_DECRYPT, AGE_ENCRYPT };
bool age_cipher(enum age_direction direction, const uint8_t *key, const uint8_t *nonce,
                uint8_t *bytes, size_t len);

/* ---- age_header.c: errors as of age_writer_open and age_reader_open --------------------------- */

/* Append a header and the nonce that follows it. key: receives the key of the payload. */
int age_header_put(struct age_random random, const struct age_keys *recipients, struct buf *out,
                   uint8_t *key) MUST_USE;
/* Remove both from the start of *rest. */
int age_header_take(struct slice *rest, const struct age_keys *identities, uint8_t *key,
                    struct err_text *why) MUST_USE;

#endif
