/* wire_variant.c — recognizes encrypted SQLite files, and those of https://sqlite.org/cksumvfs.html. */
#include <rq/wire/sqlite_variant.h>

enum { RESERVED_AT = 20, CHECKSUM_BYTES = 8, ZEROS_AT = 72 }; /* fileformat2.html §1.3 */

/* 1024 random bytes have 251 different values on average, with a standard deviation of 2. */
static bool seems_random(const uint8_t *bytes)
{
    bool seen[256] = {false};
    unsigned count = 0;

    for (size_t i = 0; i < WIRE_VARIANT_BYTES; i++) {
        count += !seen[bytes[i]];
        seen[bytes[i]] = true;
    }
    return count >= 232;
}

const char *wire_variant_refusal(struct slice start, uint64_t file_bytes)
{
    static const uint8_t zeros[8];

    if (start.len < WIRE_VARIANT_BYTES || file_bytes % 512 != 0)
        return NULL;
    const bool has_magic = memcmp(start.data, "SQLite format 3", 16) == 0;
    if (has_magic && start.data[RESERVED_AT] == CHECKSUM_BYTES)
        return "it has the page checksums of SQLite's checksum VFS, which a cluster does not "
               "maintain; copy it with .dump";
    /* SQLCipher can leave the first bytes unencrypted. */
    if (memcmp(start.data + ZEROS_AT, zeros, sizeof(zeros)) != 0 && seems_random(start.data))
        return "it seems to be encrypted, as by SQLCipher, and the nodes must be able to read it; "
               "decrypt it, or keep it with --local";
    return NULL;
}
