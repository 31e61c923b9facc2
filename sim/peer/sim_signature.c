/* sim_signature.c — verifies the signature of a request to S3, without code of the server:
 * https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html */
#include "sim_peers.h"
#include <openssl/hmac.h>
#include <openssl/sha.h>

enum { HASH_BYTES = SHA256_DIGEST_LENGTH, HEX_MAX = 2 * HASH_BYTES + 1, PART_MAX = 512 };

static const char *hex_of(const uint8_t *hash, char out[HEX_MAX])
{
    for (size_t i = 0; i < HASH_BYTES; i++)
        (void)snprintf(out + 2 * i, 3, "%02x", hash[i]);
    return out;
}

static const char *hash_of(struct slice bytes, char out[HEX_MAX])
{
    uint8_t hash[HASH_BYTES];

    return hex_of(SHA256(bytes.data, bytes.len, hash), out);
}

/* S3 sorts parameters and headers before it hashes them, but the server signs them in the order in
 * which it sends them. */
static bool is_sorted(const char *list, char separator)
{
    for (const char *next; (next = strchr(list, separator)); list = next + 1) {
        const size_t len = strcspn(list, "=;&"), next_len = strcspn(next + 1, "=;&");
        const int order = strncmp(list, next + 1, len < next_len ? len : next_len);
        if (order > 0 || (order == 0 && len > next_len))
            return false;
    }
    return true;
}

static void canonical_hash(const struct sim_peer_request *r, const char *names, char out[HEX_MAX])
{
    char copy[PART_MAX], *rest;
    struct buf text;

    buf_init(&text, SIZE_MAX);
    (void)buf_printf(&text, "%s\n%s\n%s\n", r->method, r->path, r->query);
    (void)snprintf(copy, sizeof(copy), "%s", names);
    for (char *name = copy; (name = strtok_r(name, ";", &rest)); name = NULL)
        (void)buf_printf(&text, "%s:%s\n", name, sim_peer_header(r, name));
    (void)buf_printf(&text, "\n%s\n%s", names, hash_of(r->body, out));
    (void)hash_of(buf_slice(&text), out);
    buf_fini(&text);
}

/* HMAC pads a key with zeros, so the shorter first key also has this length. */
static void key_advance(uint8_t key[HASH_BYTES], const char *text)
{
    uint8_t next[HASH_BYTES] = {0};

    (void)HMAC(EVP_sha256(), key, HASH_BYTES, (const uint8_t *)text, strlen(text), next, NULL);
    memcpy(key, next, HASH_BYTES);
}

bool sim_s3_signature_is_valid(const struct sim_peer_request *r)
{
    char scope[PART_MAX], names[PART_MAX], signature[HEX_MAX], hex[HEX_MAX], text[2 * PART_MAX],
        *rest;
    uint8_t key[HASH_BYTES] = "AWS4s"; /* the secret is "s" */

    if (sscanf(
            sim_peer_header(r, "authorization"),
            "AWS4-HMAC-SHA256 Credential=%*[^/]/%511[^,], SignedHeaders=%511[^,], Signature=%64s",
            scope, names, signature) != 3 ||
        !is_sorted(names, ';') || !is_sorted(r->query, '&'))
        return false;
    for (size_t i = 0; i < r->header_count; i++)
        if (strncmp(r->headers[i].name, "x-amz-", 6) == 0 && !strstr(names, r->headers[i].name))
            return false;
    canonical_hash(r, names, hex);
    (void)snprintf(text, sizeof(text), "AWS4-HMAC-SHA256\n%s\n%s\n%s",
                   sim_peer_header(r, "x-amz-date"), scope, hex);
    for (char *part = scope; (part = strtok_r(part, "/", &rest)); part = NULL)
        key_advance(key, part);
    key_advance(key, text);
    return strcmp(hex_of(key, hex), signature) == 0;
}
