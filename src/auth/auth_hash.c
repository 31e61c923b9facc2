/* auth_hash.c — keyed hash, comparison in constant time, and bcrypt.
 *
 * SipHash-2-4 (Aumasson, Bernstein 2012) is a keyed function for short texts. Without the key,
 * which is random for each process, its values cannot be predicted and collisions cannot be
 * constructed. The hashes are only in memory and never stored. */
#include "auth_int.h"

#include <crypt.h>
#include <openssl/evp.h>
#include <pthread.h>

/* Kept for the life of the process, so that a digest allocates nothing and cannot fail. Each digest
 * initializes it again, so no call affects another. */
static EVP_MAC_CTX *siphash;
static pthread_mutex_t siphash_mutex =
    PTHREAD_MUTEX_INITIALIZER; /* a process can have several nodes */

static bool siphash_create(void)
{
    /* A library context of its own: the system's configuration may allow only FIPS algorithms. */
    OSSL_LIB_CTX *library = OSSL_LIB_CTX_new();
    EVP_MAC *mac = library ? EVP_MAC_fetch(library, "SIPHASH", NULL) : NULL;
    siphash = mac ? EVP_MAC_CTX_new(mac) : NULL;
    EVP_MAC_free(mac);
    return siphash != NULL;
}

int auth_digest_start(struct err_text *why)
{
    (void)pthread_mutex_lock(&siphash_mutex);
    const bool exists = siphash || siphash_create();
    (void)pthread_mutex_unlock(&siphash_mutex);
    return exists ? 0 : err_set(why, ERR_NOT_SUPPORTED, "OpenSSL does not provide SipHash");
}

struct auth_digest auth_digest_of(const uint8_t key[AUTH_KEY_BYTES], struct slice text)
{
    struct auth_digest out;
    size_t len = 0;

    ASSERT(siphash != NULL);
    (void)pthread_mutex_lock(&siphash_mutex);
    bool done = EVP_MAC_init(siphash, key, AUTH_KEY_BYTES, NULL) == 1 &&
                EVP_MAC_update(siphash, text.data, text.len) == 1 &&
                EVP_MAC_final(siphash, out.bytes, &len, sizeof(out.bytes)) == 1;
    (void)pthread_mutex_unlock(&siphash_mutex);
    ASSERT(done);
    ASSERT(len == sizeof(out.bytes));
    return out;
}

bool auth_digest_equal(const struct auth_digest *a, const struct auth_digest *b)
{
    unsigned different = 0;
    for (size_t i = 0; i < AUTH_KEY_BYTES; i++)
        different |= (unsigned)(a->bytes[i] ^ b->bytes[i]);
    return different == 0;
}

/* ---- bcrypt: $2b$cost$ and 53 characters of salt and hash ------------------------------------ */

bool auth_is_hash(struct slice password)
{
    return password.len >= 4 && password.data[0] == '$' && password.data[1] == '2' &&
           (password.data[2] == 'a' || password.data[2] == 'b' || password.data[2] == 'y') &&
           password.data[3] == '$';
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_hash_char(uint8_t c)
{
    return is_digit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '.' || c == '/';
}

const char *auth_hash_fault(struct slice p)
{
    ASSERT(auth_is_hash(p));
    if (p.len != AUTH_HASH_TEXT || !is_digit(p.data[4]) || !is_digit(p.data[5]) || p.data[6] != '$')
        return "begins as a bcrypt hash but is none";
    for (size_t i = 7; i < AUTH_HASH_TEXT; i++)
        if (!is_hash_char(p.data[i]))
            return "begins as a bcrypt hash but is none";
    int cost = (p.data[4] - '0') * 10 + (p.data[5] - '0');
    if (cost < 4 || cost > 31)
        return "is a bcrypt hash with an impossible cost";
    return cost > AUTH_COST_MAX ? "is a bcrypt hash that takes too long (cost over 15)" : NULL;
}

int auth_hash_run(struct auth_hash *h)
{
    struct crypt_data *data =
        mem_zalloc(sizeof(*data)); /* 32 KiB: too large for a thread's stack */
    if (!data)
        return ERR_NOMEM;
    const char *got = crypt_r(h->password, h->hash, data);
    unsigned different = got && strlen(got) == AUTH_HASH_TEXT ? 0 : 1;
    /* Both have AUTH_HASH_TEXT bytes. */
    for (size_t i = 0; different == 0 && i < AUTH_HASH_TEXT; i++)
        different |= (unsigned)(got[i] ^ h->hash[i]);
    h->matched = different == 0 && !h->decoy;
    mem_wipe(data, sizeof(*data));
    mem_wipe(h->password, sizeof(h->password));
    mem_free(data);
    return 0;
}
