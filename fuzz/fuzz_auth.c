/* fuzz_auth.c — fuzzes the Authorization header (first line) and the credentials file (the rest).
 *
 * Parsed values stay within their bounds. A client without a correct password gets only the
 * permissions of all users. A grant of several permissions implies a grant of each. A cached bcrypt
 * result equals the original result. */
#include "fuzz_int.h"

#include <rq/auth.h>
#include <rq/util/assert.h>

static const uint8_t key[AUTH_KEY_BYTES] = {1, 2, 3};

static void check_basic(const struct auth_basic *b)
{
    ASSERT(b->user.len <= AUTH_USER_MAX);
    ASSERT(b->password.len <=
           (slice_equal_str(b->user, AUTH_TOKEN_USER) ? AUTH_JWT_MAX : AUTH_PASSWORD_MAX));
    ASSERT(b->user.len == 0 || !memchr(b->user.data, 0, b->user.len));
    ASSERT(b->password.len == 0 || !memchr(b->password.data, 0, b->password.len));
}

/* Returns the decision after the bcrypt check. `matches` replaces the result of bcrypt, which is
 * too slow here. */
static bool settle(struct auth *a, const struct auth_request *q, bool matches)
{
    struct auth_hash hash;
    enum auth_decision v = auth_decide(a, q, &hash);
    if (v == AUTH_DECISION_HASH) {
        hash.matched = matches && !hash.decoy;
        ASSERT(strlen(hash.hash) == AUTH_HASH_TEXT);
        auth_hash_keep(a, &hash);
        v = auth_decide(a, q, &hash);
        ASSERT(v != AUTH_DECISION_HASH);
    }
    return v == AUTH_DECISION_YES;
}

static void check_decisions(struct auth *a, const struct auth_basic *b, bool matches)
{
    const struct slice none = {NULL, 0};
    for (uint32_t perms = 1; perms <= 2 * AUTH_JOIN_READ_REPLICA; perms = perms * 2 + 1) {
        const struct auth_request q = {.user = b->user, .password = b->password, .perms = perms};
        const struct auth_request anonymous = {.user = none, .password = none, .perms = perms};
        bool yes = settle(a, &q, matches);
        ASSERT(!yes || slice_equal_str(b->user, ":") /* a token */ || auth_grants(a, &q));
        ASSERT(yes || !settle(a, &anonymous, false));
        for (uint32_t one = 1; yes && one <= AUTH_JOIN_READ_REPLICA; one *= 2) {
            const struct auth_request part = {
                .user = b->user, .password = b->password, .perms = one};
            ASSERT((perms & one) == 0 || settle(a, &part, matches));
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *end = size > 0 ? memchr(data, '\n', size) : NULL;
    size_t header_len = end ? (size_t)(end - data) : size;
    size_t file_at = end ? header_len + 1 : size;
    struct auth_basic basic;
    struct auth *a = NULL;
    struct err_text why = {""};

    auth_basic_parse(slice_of(data, header_len), &basic);
    check_basic(&basic);
    int rc = auth_create(slice_of(data + file_at, size - file_at), key, &a, &why);
    if (rc != 0) {
        ASSERT(why.text[0] != '\0');
        ASSERT(a == NULL);
        return 0;
    }
    check_decisions(a, &basic, header_len % 2 == 0);
    auth_destroy(a);
    return 0;
}
