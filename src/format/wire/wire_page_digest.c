/* wire_page_digest.c — the digest by which a replica finds the pages that differ. It has its own
 * file, so that librqlite.so need not be linked with OpenSSL. */
#define OPENSSL_SUPPRESS_DEPRECATED /* SHA256_CTX allocates nothing */
#include <openssl/sha.h>
#include <rq/wire/pages.h>
#include <string.h>

void wire_page_digest(const uint8_t *page, uint8_t *digest)
{
    uint8_t whole[SHA256_DIGEST_LENGTH];
    SHA256_CTX hash;

    (void)SHA256_Init(&hash);
    (void)SHA256_Update(&hash, page, WIRE_PAGE_BYTES);
    (void)SHA256_Final(whole, &hash);
    memcpy(digest, whole, WIRE_PAGE_DIGEST_BYTES);
}
