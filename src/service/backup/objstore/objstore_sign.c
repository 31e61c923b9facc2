/* objstore_sign.c — AWS signature version 4 for requests with headers. Pure, but for
 * objstore_hash_file.
 *
 *   canonical request = method, path, query, headers, names of headers, hash of the body
 *   text to sign      = algorithm, time, scope (day/region/service/aws4_request), hash of the
 *                       canonical request
 *   signature         = HMAC(HMAC(HMAC(HMAC(HMAC("AWS4" + secret, day), region), service),
 *                       "aws4_request"), text to sign)
 */
/* For SHA256_CTX and MD5_CTX: digests that hold no memory while a file is read. */
#define OPENSSL_API_COMPAT 10101
#include "objstore_int.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/md5.h>
#include <openssl/sha.h>
#include <rq/util/assert.h>
#include <rq/util/hex.h>
#include <stdio.h>

enum { HASH_BYTES = 32, DAY_CHARS = 8, SIGN_MAX = 256 * 1024, FILE_STEP = 256 * 1024 };

static void hex_of(const uint8_t hash[HASH_BYTES], char hex[OBJSTORE_HASH_HEX])
{
    *hex_write(slice_of(hash, HASH_BYTES), HEX_LOWER, hex) = '\0';
}

void objstore_hash(struct slice bytes, char hex[OBJSTORE_HASH_HEX])
{
    uint8_t hash[HASH_BYTES] = {0};
    unsigned len = 0;
    int ok = EVP_Digest(bytes.len ? (const void *)bytes.data : "", bytes.len, hash, &len,
                        EVP_sha256(), NULL);
    ASSERT(ok == 1);
    ASSERT(len == HASH_BYTES);
    hex_of(hash, hex);
}

int objstore_hash_file(struct env_file *f, uint64_t offset, uint64_t len,
                       char hex[OBJSTORE_HASH_HEX], char md5[OBJSTORE_MD5_TEXT])
{
    uint8_t hash[HASH_BYTES] = {0}, checksum[MD5_DIGEST_LENGTH] = {0};
    uint8_t *step = mem_alloc(FILE_STEP);
    SHA256_CTX md;
    MD5_CTX sum;
    int rc = SHA256_Init(&md) == 1 && MD5_Init(&sum) == 1 && step ? 0 : ERR_NOMEM;
    while (rc == 0 && len > 0) {
        size_t got = 0;
        rc = env_file_read(f, step, len < FILE_STEP ? (size_t)len : FILE_STEP, offset, &got);
        if (rc == 0 &&
            (got == 0 || SHA256_Update(&md, step, got) != 1 || MD5_Update(&sum, step, got) != 1))
            rc = ERR_IO;
        offset += got;
        len -= got;
    }
    if (rc == 0 && (SHA256_Final(hash, &md) != 1 || MD5_Final(checksum, &sum) != 1))
        rc = ERR_NOMEM;
    hex_of(hash, hex);
    (void)EVP_EncodeBlock((uint8_t *)md5, checksum, sizeof(checksum));
    mem_free(step);
    return rc;
}

static void mac(uint8_t key[HASH_BYTES], struct slice text)
{
    uint8_t result[HASH_BYTES];
    unsigned len = 0;
    const uint8_t *done =
        HMAC(EVP_sha256(), key, HASH_BYTES, text.len ? text.data : key, text.len, result, &len);
    ASSERT(done);
    ASSERT(len == HASH_BYTES);
    memcpy(key, result, HASH_BYTES);
}

static int first_key(const char *secret, struct slice day, uint8_t key[HASH_BYTES])
{
    struct buf text;
    unsigned len = 0;
    buf_init(&text, SIGN_MAX);
    (void)buf_append_str(&text, "AWS4");
    (void)buf_append_str(&text, secret);
    const struct slice s = buf_slice(&text);
    int rc = text.failed;
    if (rc == 0 && !HMAC(EVP_sha256(), s.data, (int)s.len, day.data, day.len, key, &len))
        rc = ERR_NOMEM;
    buf_wipe(&text);
    return rc;
}

static void names_put(const struct objstore_signed *r, struct buf *out)
{
    for (size_t i = 0; i < r->header_count; i++)
        (void)buf_printf(out, "%s%s", i > 0 ? ";" : "", r->headers[i].name);
}

static void canonical_put(const struct objstore_signed *r, struct buf *out)
{
    (void)buf_printf(out, "%s\n", r->method);
    (void)buf_append_slice(out, r->path);
    (void)buf_append_byte(out, '\n');
    (void)buf_append_slice(out, r->query);
    (void)buf_append_byte(out, '\n');
    for (size_t i = 0; i < r->header_count; i++)
        (void)buf_printf(out, "%s:%s\n", r->headers[i].name, r->headers[i].value);
    (void)buf_append_byte(out, '\n');
    names_put(r, out);
    (void)buf_printf(out, "\n%s", r->payload_hash);
}

int objstore_sign(const struct objstore_signed *r, const struct objstore_keys *keys,
                  struct buf *out)
{
    const struct slice day = slice_of(r->time, DAY_CHARS);
    char hash[OBJSTORE_HASH_HEX], scope[256];
    uint8_t key[HASH_BYTES] = {0};
    struct buf text;
    if ((size_t)snprintf(scope, sizeof(scope), "%.8s/%s/%s/aws4_request", r->time, r->region,
                         r->service) >= sizeof(scope))
        return ERR_TOO_BIG;
    buf_init(&text, SIGN_MAX);
    canonical_put(r, &text);
    objstore_hash(buf_slice(&text), hash);
    int rc = text.failed;
    buf_reset(&text, SIGN_MAX);
    (void)buf_printf(&text, "AWS4-HMAC-SHA256\n%s\n%s\n%s", r->time, scope, hash);
    if (rc == 0)
        rc = text.failed;
    if (rc == 0)
        rc = first_key(keys->secret, day, key);
    if (rc == 0) {
        mac(key, slice_str(r->region));
        mac(key, slice_str(r->service));
        mac(key, slice_str("aws4_request"));
        mac(key, buf_slice(&text));
        hex_of(key, hash);
        (void)buf_printf(out, "AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=", keys->id, scope);
        names_put(r, out);
        (void)buf_printf(out, ", Signature=%s", hash);
        rc = out->failed;
    }
    buf_fini(&text);
    return rc;
}
