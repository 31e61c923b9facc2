/* auth_int.h — private state and functions of the auth module. A file calls only files below it:
 *
 *      auth.c                    creation, decisions
 *      auth_load.c auth_jwt.c    credentials file; signed tokens
 *      auth_cache.c              recent results of bcrypt
 *      auth_hash.c auth_basic.c  keyed hash, bcrypt; Authorization header
 *
 * A credentials file is accepted as a whole or not at all, and afterwards only the caches
 * change. Requests reach this module through auth_queue.c, which runs bcrypt outside the loop. */
#ifndef RQ_AUTH_INT_H
#define RQ_AUTH_INT_H

#include <rq/auth.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/wire/privileges.h>

/* Keyed hash of a text. The duration of a comparison does not depend on the content. */
struct auth_digest {
    uint8_t bytes[AUTH_KEY_BYTES];
};
/* Call before auth_digest_of. Returns 0, or ERR_NOT_SUPPORTED with `why`. */
int auth_digest_start(struct err_text *why) MUST_USE;
/* SipHash-2-4 with 128 bits of output. */
struct auth_digest auth_digest_of(const uint8_t key[AUTH_KEY_BYTES], struct slice text);
bool auth_digest_equal(const struct auth_digest *a, const struct auth_digest *b);
bool auth_is_hash(struct slice password); /* true: starts like a bcrypt hash */
/* Validates a text for which auth_is_hash is true. Returns NULL, or the error. */
const char *auth_hash_fault(struct slice password);

/* A set of digests with limited size. The position depends on the keyed digest, so a client cannot
 * choose which entry is replaced. */
enum { AUTH_CACHE_SETS = 64, AUTH_CACHE_WAYS = 4 };
struct auth_cache {
    struct auth_digest at[AUTH_CACHE_SETS][AUTH_CACHE_WAYS];
    uint8_t used[AUTH_CACHE_SETS]; /* used entries of each set */
    uint8_t next[AUTH_CACHE_SETS]; /* next entry to replace in a full set */
};
bool auth_cache_has(const struct auth_cache *c, const struct auth_digest *d);
void auth_cache_put(struct auth_cache *c, const struct auth_digest *d);

enum { AUTH_TOKEN_MIN = 16 }; /* bytes */

#define AUTH_DEFAULT_DATABASE "default"
#define AUTH_NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789-_"

static inline bool auth_name_is_valid(const char *name, const char *characters)
{
    const size_t len = name ? strlen(name) : 0;

    return len > 0 && len <= AUTH_DATABASE_MAX && strspn(name, characters) == len;
}

/* Returns the permissions of a client whose privileges have these actions. */
static inline uint32_t auth_perms_of_actions(unsigned actions)
{
    return AUTH_SHOW | AUTH_TABLES | (actions & WIRE_ACTIONS_WRITE ? AUTH_TABLE_WRITES : 0);
}

/* The permissions for the databases that match a pattern. */
struct auth_rule {
    char pattern[AUTH_DATABASE_MAX + 1];
    uint32_t perms;                          /* not 0 */
    uint32_t privileges_at, privilege_bytes; /* in auth.privileges */
};

struct auth_rights {
    uint32_t perms;                               /* for any database, and for the cluster */
    uint32_t default_perms;                       /* further ones for `default` */
    uint32_t first_rule, rule_count;              /* in auth.rules */
    char default_database[AUTH_DATABASE_MAX + 1]; /* empty: none */
};

struct auth_user {
    struct auth_digest name, password; /* password: only for plain text passwords */
    struct auth_digest token;          /* only if has_token */
    bool hashed, has_token;
    bool token_only; /* the entry has a token and no password: no password matches */
    char hash[AUTH_HASH_TEXT + 1];
    struct auth_rights rights;
};

struct auth {
    uint8_t key[AUTH_KEY_BYTES];
    struct auth_rights everyone; /* the user "*" */
    struct auth_rule *rules;
    uint32_t rule_count, rule_cap;
    struct buf privileges; /* those of all rules */
    bool has_default_databases;
    /* Hash with the highest cost in the file; empty: the file has no hash. */
    char decoy[AUTH_HASH_TEXT + 1];
    /* Separate, so that wrong passwords do not replace correct ones. */
    struct auth_cache right, wrong;
    uint32_t user_count, user_cap;
    struct auth_user *users; /* unique names, without "*" */
};

/* Fill users, everyone, rules, privileges and decoy. Returns 0, or an error with `why`. */
int auth_load(struct auth *a, struct slice json, struct err_text *why) MUST_USE;

#endif
