/* auth.c — decides if a user may do something (reference/security.md, "Users"). */
#include "auth_int.h"

#include <rq/util/text.h>

#include <fnmatch.h>

int auth_create(struct slice json, const uint8_t key[AUTH_KEY_BYTES], struct auth **out,
                struct err_text *why)
{
    struct auth *a = mem_zalloc(sizeof(*a));
    if (!a)
        return err_set(why, ERR_NOMEM, "out of memory");
    memcpy(a->key, key, sizeof(a->key));
    buf_init(&a->privileges, AUTH_FILE_MAX);
    int rc = auth_digest_start(why);
    if (rc == 0)
        rc = auth_load(a, json, why);
    if (rc != 0) {
        auth_destroy(a);
        return rc;
    }
    *out = a;
    return 0;
}

void auth_destroy(struct auth *a)
{
    if (!a)
        return;
    buf_fini(&a->privileges);
    mem_free(a->rules);
    mem_free(a->users);
    mem_free(a);
}

/* Compares all users, so that the duration does not depend on the result. NULL: unknown user. */
static const struct auth_user *user_find(const struct auth *a, struct slice name)
{
    const struct auth_digest digest = auth_digest_of(a->key, name);
    const struct auth_user *found = NULL;
    for (uint32_t i = 0; i < a->user_count; i++)
        if (auth_digest_equal(&a->users[i].name, &digest))
            found = &a->users[i];
    return found;
}

/* Like user_find, for a token. */
static const struct auth_user *token_find(const struct auth *a, struct slice token)
{
    const struct auth_digest digest = auth_digest_of(a->key, token);
    const struct auth_user *found = NULL;
    for (uint32_t i = 0; i < a->user_count; i++)
        if (auth_digest_equal(&a->users[i].token, &digest) && a->users[i].has_token)
            found = &a->users[i];
    return found;
}

static const struct auth_user *client_find(const struct auth *a, const struct auth_request *q)
{
    if (slice_equal_str(q->user, AUTH_TOKEN_USER))
        return token_find(a, q->password);
    return user_find(a, q->user);
}

/* Like wire_database_name_is_of_trash. */
static bool is_of_trash(struct slice database)
{
    uint64_t id;

    return text_take(&database, "trash-") && text_number(database, UINT64_MAX, &id);
}

/* Returns the permissions of r for a database, and appends its privileges unless `privileges` is NULL. */
static uint32_t perms_for(const struct auth *a, const struct auth_rights *r, struct slice database,
                          struct buf *privileges)
{
    const bool is_default = database.len == 0 || slice_equal_str(database, AUTH_DEFAULT_DATABASE);
    uint32_t perms = r->perms | (is_default ? r->default_perms : 0);
    char name[AUTH_DATABASE_MAX + 1] = AUTH_DEFAULT_DATABASE;

    if (!is_default && !text_copy(name, sizeof(name), database))
        return 0;
    if (is_of_trash(database)) /* it may have belonged to any tenant */
        return perms;
    for (uint32_t i = r->first_rule; i < r->first_rule + r->rule_count; i++) {
        const struct auth_rule *rule = &a->rules[i];
        if (fnmatch(rule->pattern, name, 0) != 0)
            continue;
        perms |= rule->perms;
        if (privileges && rule->privilege_bytes > 0)
            (void)buf_append(privileges, buf_slice(&a->privileges).data + rule->privileges_at,
                             rule->privilege_bytes);
    }
    return perms;
}

static bool granted_for(const struct auth *a, const struct auth_user *u, uint32_t perms,
                        struct slice database)
{
    const uint32_t all = AUTH_OF_USER | AUTH_DELETED_DATA |
                         perms_for(a, &a->everyone, database, NULL) |
                         (u ? perms_for(a, &u->rights, database, NULL) : 0);

    return (all & AUTH_ALL) != 0 || (perms & ~all) == 0;
}

/* u: NULL for a client without valid credentials. */
static bool granted(const struct auth *a, const struct auth_user *u, const struct auth_request *q)
{
    return granted_for(a, u, q->perms, q->database) &&
           (q->new_name.len == 0 || granted_for(a, u, q->perms, q->new_name));
}

bool auth_grants(const struct auth *a, const struct auth_request *q)
{
    return granted(a, user_find(a, q->user), q);
}

bool auth_lets_anyone_write(const struct auth *a)
{
    const struct auth_rights *r = &a->everyone;
    uint32_t perms = r->perms | r->default_perms;

    for (uint32_t i = r->first_rule; i < r->first_rule + r->rule_count; i++)
        perms |= a->rules[i].perms;
    return (perms & (AUTH_ALL | AUTH_EXECUTE | AUTH_LOAD | AUTH_DATABASES | AUTH_TABLE_WRITES)) !=
           0;
}

struct slice auth_default_database(const struct auth *a, const struct auth_request *q)
{
    const struct auth_user *u = a->has_default_databases ? client_find(a, q) : NULL;
    const struct slice name = slice_str(u ? u->rights.default_database : "");

    return slice_equal_str(name, AUTH_DEFAULT_DATABASE) ? slice_str("") : name;
}

static void patterns_append(const struct auth *a, const struct auth_rights *r, struct buf *out)
{
    if (r->perms & AUTH_SHOW)
        buf_append(out, "*", sizeof("*"));
    if (r->default_perms)
        buf_append(out, AUTH_DEFAULT_DATABASE, sizeof(AUTH_DEFAULT_DATABASE));
    for (uint32_t i = r->first_rule; i < r->first_rule + r->rule_count; i++)
        buf_append(out, a->rules[i].pattern, strlen(a->rules[i].pattern) + 1);
}

void auth_patterns(const struct auth *a, const struct auth_request *q, struct buf *out)
{
    const struct auth_user *u = client_find(a, q);

    patterns_append(a, &a->everyone, out);
    if (u)
        patterns_append(a, &u->rights, out);
}

void auth_privileges(const struct auth *a, const struct auth_request *q, struct buf *out)
{
    const struct auth_user *u = client_find(a, q);
    uint32_t perms = perms_for(a, &a->everyone, q->database, out);

    if (u)
        perms |= perms_for(a, &u->rights, q->database, out);
    if (perms & AUTH_QUERY)
        wire_privileges_add(out, WIRE_ACTION_SELECT, slice_str(""));
}

bool auth_patterns_match(struct slice patterns, const char *name)
{
    while (patterns.len > 0)
        if (fnmatch((const char *)text_cut(&patterns, '\0').data, name, 0) == 0)
            return true;
    return false;
}

/* One digest for user and password; different pairs have different digests. */
static struct auth_digest pair_digest(const struct auth *a, const struct auth_request *q)
{
    uint8_t bytes[2 * AUTH_KEY_BYTES];
    const struct auth_digest user = auth_digest_of(a->key, q->user);
    const struct auth_digest password = auth_digest_of(a->key, q->password);
    memcpy(bytes, user.bytes, AUTH_KEY_BYTES);
    memcpy(bytes + AUTH_KEY_BYTES, password.bytes, AUTH_KEY_BYTES);
    return auth_digest_of(a->key, slice_of(bytes, sizeof(bytes)));
}

enum auth_decision auth_decide(struct auth *a, const struct auth_request *q, struct auth_hash *hash)
{
    ASSERT(q->perms != 0);
    /* What these allow depends on the user, so its password must be checked. */
    const bool is_personal = q->perms == AUTH_LIST || q->perms == AUTH_OF_USER ||
                             (q->perms & (AUTH_TABLES | AUTH_TABLE_WRITES));
    if (granted(a, NULL, q) && (!is_personal || q->user.len == 0))
        return AUTH_DECISION_YES; /* permitted to all users, even with wrong credentials */
    if (q->user.len == 0 || q->user.len > AUTH_USER_MAX || q->password.len > AUTH_PASSWORD_MAX ||
        (q->password.len > 0 && memchr(q->password.data, 0, q->password.len)))
        return AUTH_DECISION_NO;
    if (slice_equal_str(q->user, AUTH_TOKEN_USER)) {
        const struct auth_user *owner = token_find(a, q->password);
        return owner && granted(a, owner, q) ? AUTH_DECISION_YES : AUTH_DECISION_NO;
    }
    const struct auth_user *u = user_find(a, q->user);
    const struct auth_digest password = auth_digest_of(a->key, q->password);
    enum auth_decision if_right = granted(a, u, q) ? AUTH_DECISION_YES : AUTH_DECISION_NO;
    if (u && !u->hashed && !u->token_only && auth_digest_equal(&u->password, &password))
        return if_right;
    if (a->decoy[0] == '\0')
        return AUTH_DECISION_NO;
    const struct auth_digest id = pair_digest(a, q);
    if (auth_cache_has(&a->right, &id))
        return if_right;
    if (auth_cache_has(&a->wrong, &id))
        return AUTH_DECISION_NO;

    ASSERT(q->password.len < sizeof(hash->password));
    memset(hash, 0, sizeof(*hash));
    memcpy(hash->id, id.bytes, sizeof(hash->id));
    hash->decoy = !u || !u->hashed;
    memcpy(hash->hash, hash->decoy ? a->decoy : u->hash, sizeof(hash->hash));
    if (q->password.len > 0)
        memcpy(hash->password, q->password.data, q->password.len);
    return AUTH_DECISION_HASH;
}

void auth_hash_keep(struct auth *a, const struct auth_hash *h)
{
    struct auth_digest id;
    memcpy(id.bytes, h->id, sizeof(id.bytes));
    ASSERT(!(h->matched && h->decoy));
    auth_cache_put(h->matched ? &a->right : &a->wrong, &id);
}
