/* auth.h — the credentials file, and the permissions of its users (reference/security.md, "Users").
 * Pure: no clock, random numbers or files. Thread: one at a time in the process, except auth_hash_run.
 *
 *   question ─► auth_decide ─► YES, NO
 *                    └──────► HASH: bcrypt is necessary, which takes 50–250 ms
 *                             ─► auth_hash_run, on a thread that may block
 *                             ─► auth_hash_keep ─► next time YES or NO at once
 *
 * Passwords that begin with $2a$, $2b$ or $2y$ are bcrypt hashes, all others are plain text. The
 * duration of a refusal does not show if the user exists: if the file contains a hash, each
 * wrong password costs one bcrypt. */
#ifndef RQ_AUTH_H
#define RQ_AUTH_H

#include <rq/util/buf.h>
#include <rq/util/err.h>
#include <rq/util/slice.h>

/* X(name, "name in the file"). join-read-only and join-read-replica are synonyms. cdc-hwm-update is
 * in files for rqlite, and allows nothing: members report their progress without a user. */
#define AUTH_PERM_TABLE(X)                                                                         \
    X(ALL, "all")                                                                                  \
    X(EXECUTE, "execute")                                                                          \
    X(QUERY, "query")                                                                              \
    X(BACKUP, "backup")                                                                            \
    X(LOAD, "load")                                                                                \
    X(SNAPSHOT, "snapshot")                                                                        \
    X(REMOVE, "remove")                                                                            \
    X(STATUS, "status")                                                                            \
    X(READY, "ready")                                                                              \
    X(LEADER_OPS, "leader-ops")                                                                    \
    X(UI, "ui")                                                                                    \
    X(JOIN, "join")                                                                                \
    X(JOIN_READ_ONLY, "join-read-only")                                                            \
    X(JOIN_READ_REPLICA, "join-read-replica")                                                      \
    X(PAGES, "pages")                                                                              \
    X(DATABASES, "databases")                                                                      \
    X(PROMOTE, "promote")                                                                          \
    X(DEMOTE, "demote")                                                                            \
    X(OPTIMIZE, "optimize")                                                                        \
    X(CDC_HWM_UPDATE, "cdc-hwm-update")

enum auth_perm_bit {
#define AUTH_PERM_BIT_(name, text) AUTH_PERM_BIT_##name,
    AUTH_PERM_TABLE(AUTH_PERM_BIT_)
#undef AUTH_PERM_BIT_
};
enum auth_perm {
#define AUTH_PERM_(name, text) AUTH_##name = 1 << AUTH_PERM_BIT_##name,
    AUTH_PERM_TABLE(AUTH_PERM_)
#undef AUTH_PERM_
    /* The client is limited to some tables, or may change some. Each is required alone, in place of
     * `query` or `execute`; wrong credentials never have them. */
    AUTH_TABLES = 1 << 20,
    AUTH_TABLE_WRITES = 1 << 21,
    /* Required in addition where a permission for data has an effect on the whole cluster. All users
     * have it, but no signed token. */
    AUTH_OF_USER = 1 << 23,
    /* Required in addition where deleted data can be seen. It has no name in the file: all users
     * have it, and so do signed tokens that may write. */
    AUTH_DELETED_DATA = 1 << 24,
    /* These have no name either; they follow from others. */
    AUTH_LIMITS = 1 << 25,  /* change the limits of a database: `databases`, but not of a pattern */
    AUTH_RUNNING = 1 << 26, /* see its requests: `status`, also of a pattern */
    AUTH_SHOW = 1 << 27,    /* know that it exists: any permission for it */
    /* Any permission for any database. Required alone; wrong credentials never have it. */
    AUTH_LIST = 1 << 28,
    /* In the plain `perms` of a user, these apply only to the database `default`. */
    AUTH_OF_DATA = AUTH_EXECUTE | AUTH_QUERY | AUTH_BACKUP | AUTH_LOAD | AUTH_PAGES | AUTH_OPTIMIZE,
};

enum {
    AUTH_USER_MAX = 255,     /* bytes; no user matches a longer name or password */
    AUTH_PASSWORD_MAX = 511, /* bcrypt uses only the first 72 */
    AUTH_JWT_MAX = 8192,     /* bytes of a signed token */
    AUTH_DATABASE_MAX = 63,  /* bytes of the name of a database, or of a pattern */
    AUTH_USERS_MAX = 4096,
    AUTH_FILE_MAX = 1024 * 1024,
    AUTH_PRIVILEGES_MAX = 12 * 1024, /* bytes of the privileges of one user */
    AUTH_COST_MAX = 15, /* limit for a bcrypt hash: beyond it, one check takes seconds */
    AUTH_KEY_BYTES = 16,
    AUTH_HASH_TEXT = 60, /* length of a bcrypt hash */
};

struct auth;

/* Read a credentials file. json: borrowed. key: random, copied; used to store results of password
 * checks. Returns 0 and *out, which auth_destroy frees; ERR_INVALID, ERR_TOO_BIG or ERR_NOMEM with
 * `why`. */
int auth_create(struct slice json, const uint8_t key[AUTH_KEY_BYTES], struct auth **out,
                struct err_text *why) MUST_USE;
void auth_destroy(struct auth *a); /* may be NULL */

/* Returns the plain text password of a user in a credentials file, for requests to other nodes.
 * json: as for auth_create. dst: NUL-terminated. 0; ERR_NOT_FOUND: no such user; ERR_INVALID: the
 * file contains a hash, dst is empty. */
int auth_password_find(struct slice json, const char *user,
                       char dst[AUTH_PASSWORD_MAX + 1]) MUST_USE;

struct auth_request {
    struct slice user, password; /* borrowed; user.len 0: no credentials */
    uint32_t perms;              /* bits of enum auth_perm; all of them are required */
    struct slice database;       /* a valid name, borrowed; empty: `default` */
    struct slice new_name;       /* of a rename, which needs perms for both names; empty: none */
    /* For auth_queue_ask, if perms are `query`, `execute` or both: permissions for some tables suffice
     * too, and the caller enforces them. */
    bool or_tables;
};

/* A password check for bcrypt. It contains copies, so that another thread can use it. */
struct auth_hash {
    uint8_t id[AUTH_KEY_BYTES]; /* equal for equal user and password */
    char hash[AUTH_HASH_TEXT + 1];
    char password[AUTH_PASSWORD_MAX + 1];
    bool decoy;   /* the result is always "no match"; bcrypt runs only for equal duration */
    bool matched; /* set by auth_hash_run */
};

enum auth_decision {
    AUTH_DECISION_NO,
    AUTH_DECISION_YES,
    AUTH_DECISION_HASH, /* *hash is set. After auth_hash_run: allowed if matched and auth_grants. */
};
enum auth_decision auth_decide(struct auth *a, const struct auth_request *q,
                               struct auth_hash *hash);
/* Returns true if the user, with a correct password, has all of q->perms. Includes the permissions of
 * all users ("*"). */
bool auth_grants(const struct auth *a, const struct auth_request *q);
/* Returns true if the user "*" can change or drop some database. */
bool auth_lets_anyone_write(const struct auth *a);
/* Returns the database for requests of this user that name none, borrowed from a; empty: `default`.
 * It does not check a password. */
struct slice auth_default_database(const struct auth *a, const struct auth_request *q);
/* Appends patterns for the databases with AUTH_SHOW. q: it was granted AUTH_LIST. */
void auth_patterns(const struct auth *a, const struct auth_request *q, struct buf *out);
/* Appends the privileges (rq/wire/privileges.h) for q->database. q: it was granted AUTH_TABLES. */
void auth_privileges(const struct auth *a, const struct auth_request *q, struct buf *out);
/* patterns: each ends with a NUL. */
bool auth_patterns_match(struct slice patterns, const char *name);

/* Run bcrypt. Blocks for 50–250 ms; uses only h. Returns 0 or ERR_NOMEM. */
int auth_hash_run(struct auth_hash *h) MUST_USE;
/* Store the result, match or not, in a cache of limited size. */
void auth_hash_keep(struct auth *a, const struct auth_hash *h);

/* ---- JSON Web Tokens (RFC 7519), signed with Ed25519 (RFC 8037) ------------------------------ */

/* A token is passed, also to the leader, as the password of this user. A name in an Authorization
 * header cannot contain a colon. */
#define AUTH_TOKEN_USER ":"
enum { AUTH_JWT_KEYS_MAX = 16 };
struct auth_jwt;
/* Reads public keys: one or more in PEM, or the 32 bytes of one in base64. key: as for auth_create.
 * Returns 0 and *out, which auth_jwt_destroy frees; ERR_INVALID or ERR_NOMEM with `why`. */
int auth_jwt_create(struct slice text, const uint8_t key[AUTH_KEY_BYTES], struct auth_jwt **out,
                    struct err_text *why) MUST_USE;
void auth_jwt_destroy(struct auth_jwt *j); /* may be NULL */
enum auth_jwt_fault {
    AUTH_JWT_OTHER, /* also: none */
    AUTH_JWT_EXPIRED,
    AUTH_JWT_UNSUPPORTED, /* it has a restriction that cannot be enforced */
    AUTH_JWT_AMBIGUOUS,   /* it has an unknown claim, and none that states its access */
};
/* Returns the permissions that the token q->password has for q->database at now_s (Unix
 * time); 0: it is refused because of *fault. The first use of a token takes about 0.1 ms for each key.
 *   out  may be NULL; for AUTH_LIST as of auth_patterns, for AUTH_TABLES as of auth_privileges */
uint32_t auth_jwt_perms(struct auth_jwt *j, const struct auth_request *q, int64_t now_s,
                        struct buf *out, enum auth_jwt_fault *fault);
const char *auth_jwt_fault_text(enum auth_jwt_fault fault); /* for the client; static, no quotes */

/* ---- HTTP Basic (RFC 7617), and the same as a Bearer token ----------------------------------- */

struct auth_basic { /* without NUL; user.len 0: no credentials */
    struct slice user, password;
    char text[AUTH_JWT_MAX];
};
/* Parse the value of an Authorization header: "Basic" and base64 of user:password, or "Bearer" and
 * user:password, or "Bearer" and a token, which becomes the password of the user ":". Anything
 * else, a NUL, or too many bytes give no credentials. The slices are valid as long as out is. */
void auth_basic_parse(struct slice value, struct auth_basic *out);
/* The same for what follows "Bearer ". */
void auth_bearer_parse(struct slice token, struct auth_basic *out);

#endif
