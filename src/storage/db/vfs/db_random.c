/* db_random.c — random numbers of SQL. Applications make secrets from them.
 *
 * They come from SQLite's own generator (ChaCha20), which extensions use too. Its seed is from env.
 *
 * The exception is a transaction over several requests, which a leader may replay with the
 * same results (db_results.c). Each transaction has a secret seed of 256 bits, which is expanded
 * with SHA-256 in counter mode. */
#define OPENSSL_API_COMPAT 10101 /* SHA256_CTX: a digest that allocates nothing and cannot fail */
#include "db_int.h"

#include <openssl/sha.h>

enum { PIECE_BYTES = 4096 }; /* other threads wait for the generator during one piece */

/* Allowed global: SQLite has one generator per process. Guarded by the mutex of that generator. */
static struct {
    struct wire_seed seed;
    uint64_t blocks;
} entropy;

static void seed_expand(const struct wire_seed *seed, uint64_t stream, uint64_t *blocks,
                        uint8_t *out, size_t len)
{
    uint8_t block[SHA256_DIGEST_LENGTH];

    for (size_t at = 0; at < len; at += sizeof(block), ++*blocks) {
        SHA256_CTX hash;
        (void)SHA256_Init(&hash);
        (void)SHA256_Update(&hash, seed, sizeof(*seed));
        (void)SHA256_Update(&hash, &stream, sizeof(stream));
        (void)SHA256_Update(&hash, blocks, sizeof(*blocks));
        (void)SHA256_Final(block, &hash);
        memcpy(out + at, block, len - at < sizeof(block) ? len - at : sizeof(block));
    }
}

void db_random_seed(struct env *e)
{
    sqlite3_mutex *mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_PRNG);
    struct wire_seed seed;

    for (size_t i = 0; i < WIRE_SEED_WORDS; i++)
        seed.words[i] = env_random_u64(e);
    sqlite3_mutex_enter(mutex);
    entropy.seed = seed;
    entropy.blocks = 0;
    sqlite3_mutex_leave(mutex);
    sqlite3_randomness(0, NULL); /* its next use asks the VFS */
}

int db_random_of_vfs(sqlite3_vfs *vfs, int len, char *out)
{
    (void)vfs;
    seed_expand(&entropy.seed, 0, &entropy.blocks, (uint8_t *)out, (size_t)len);
    return len;
}

static void random_fill(void *out, size_t len)
{
    struct db_exec_context *now = db_exec_context();

    if (now->seed) {
        seed_expand(now->seed, now->random_stream, &now->random_blocks, out, len);
        return;
    }
    for (size_t at = 0; at < len; at += PIECE_BYTES)
        sqlite3_randomness(len - at < PIECE_BYTES ? (int)(len - at) : PIECE_BYTES,
                           (uint8_t *)out + at);
}

/* ---- SQL functions --------------------------------------------------------------------------- */

static void sql_random(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    int64_t value;

    (void)argc;
    (void)argv;
    random_fill(&value, sizeof(value));
    /* As in SQLite, abs(random()) never overflows. */
    sqlite3_result_int64(c, value == INT64_MIN ? 0 : value);
}

static void sql_randomblob(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    sqlite3_int64 len = sqlite3_value_int64(argv[0]);

    (void)argc;
    if (len < 1)
        len = 1;
    if (len > sqlite3_limit(sqlite3_context_db_handle(c), SQLITE_LIMIT_LENGTH, -1)) {
        sqlite3_result_error_toobig(c);
        return;
    }
    void *bytes = sqlite3_malloc64((sqlite3_uint64)len);
    if (!bytes) {
        sqlite3_result_error_nomem(c);
        return;
    }
    random_fill(bytes, (size_t)len);
    sqlite3_result_blob64(c, bytes, (sqlite3_uint64)len, sqlite3_free);
}

int db_functions_install(sqlite3 *conn)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    int rc = sqlite3_create_function(conn, "random", 0, flags, NULL, sql_random, NULL, NULL);

    if (rc != SQLITE_OK)
        return rc;
    return sqlite3_create_function(conn, "randomblob", 1, flags, NULL, sql_randomblob, NULL, NULL);
}
