/* auth_load.c — reads the credentials file: a JSON array of {username, password, token, perms,
 * databases, default_database} (http-api.md §16.1).
 *
 * A misinterpreted file could allow too much, so the parser is strict: it refuses repeated members,
 * missing names, invalid hashes, and text after the array. An entry without "password" has an empty
 * one, without "perms" it has no permissions. Unknown permission names are ignored, because other
 * versions may have more. */
#include "auth_int.h"

#include <rq/util/text.h>

#include <cjson/cJSON.h>

#define REFUSE(why, ...) return err_set(why, ERR_INVALID, __VA_ARGS__)

/* Finds NUL characters: cJSON's strings end there, so "ro\u0000ot" would become another user
 * name. */
static bool holds_nul(struct slice json)
{
    for (size_t i = 0; i < json.len; i++) {
        if (json.data[i] == 0)
            return true;
        if (json.data[i] != '\\')
            continue;
        if (json.len - i >= 6 && memcmp(json.data + i, "\\u0000", 6) == 0)
            return true;
        i++; /* the escaped character may be a backslash */
    }
    return false;
}

static uint32_t perm_of(const char *name)
{
    static const char *const names[] = {
#define AUTH_PERM_NAME_(perm, text) text,
        AUTH_PERM_TABLE(AUTH_PERM_NAME_)
#undef AUTH_PERM_NAME_
    };
    for (uint32_t bit = 0; bit < sizeof(names) / sizeof(names[0]); bit++)
        if (strcmp(names[bit], name) == 0)
            return UINT32_C(1) << bit;
    return 0;
}

static int perms_parse(const cJSON *perms, uint32_t *out, int number, struct err_text *why)
{
    const cJSON *perm = NULL;
    *out = 0;
    if (!perms || cJSON_IsNull(perms))
        return 0;
    if (!cJSON_IsArray(perms))
        REFUSE(why, "entry %d: perms is not an array", number);
    cJSON_ArrayForEach(perm, perms)
    {
        if (!cJSON_IsString(perm))
            REFUSE(why, "entry %d: a permission is not a string", number);
        *out |= perm_of(perm->valuestring);
    }
    if (*out & (AUTH_JOIN_READ_ONLY | AUTH_JOIN_READ_REPLICA))
        *out |= AUTH_JOIN_READ_ONLY | AUTH_JOIN_READ_REPLICA;
    return 0;
}

struct entry {
    const cJSON *username, *password, *token, *perms, *databases, *default_database;
};

static int entry_parse(const cJSON *item, struct entry *out, int number, struct err_text *why)
{
    const struct {
        const char *name;
        const cJSON **at;
    } members[] = {{"username", &out->username},   {"password", &out->password},
                   {"token", &out->token},         {"perms", &out->perms},
                   {"databases", &out->databases}, {"default_database", &out->default_database}};
    int known = 0;
    memset(out, 0, sizeof(*out));
    if (!cJSON_IsObject(item))
        REFUSE(why, "entry %d is not an object", number);
    for (const cJSON *member = item->child; member; member = member->next) {
        for (size_t i = 0; i < sizeof(members) / sizeof(members[0]); i++) {
            if (!slice_equal_str_nocase(slice_str(member->string), members[i].name))
                continue;
            if (*members[i].at)
                REFUSE(why, "entry %d: %s is given twice", number, members[i].name);
            *members[i].at = member;
            known++;
        }
    }
    if (!cJSON_IsString(out->username) || out->username->valuestring[0] == '\0')
        REFUSE(why, "entry %d has no username", number);
    /* After a misspelling, anyone could log in with the empty password. */
    if (!out->password && !out->token && strcmp(out->username->valuestring, "*") != 0 &&
        cJSON_GetArraySize(item) > known)
        REFUSE(why, "entry %d has an unknown key, and no \"password\"", number);
    if (out->password && !cJSON_IsNull(out->password) && !cJSON_IsString(out->password))
        REFUSE(why, "entry %d: password is not a string", number);
    return 0;
}

static int rule_add(struct auth *a, const cJSON *item, int number, struct err_text *why)
{
    uint32_t perms = 0;
    const int rc = perms_parse(item, &perms, number, why);

    if (rc != 0)
        return rc;
    if (!auth_name_is_valid(item->string, AUTH_NAME_CHARACTERS "*?"))
        REFUSE(why,
               "entry %d: a pattern has 1 to %d lower case letters, digits or characters of -_*?",
               number, AUTH_DATABASE_MAX);
    for (const cJSON *perm = item->child; perm; perm = perm->next)
        if (!(perm_of(perm->valuestring) &
              (AUTH_ALL | AUTH_OF_DATA | AUTH_STATUS | AUTH_DATABASES)))
            REFUSE(why, "entry %d: \"%.40s\" is not a permission for a database", number,
                   perm->valuestring);
    if (perms == 0) /* it would look like an exception to another pattern */
        REFUSE(why, "entry %d: the pattern %s has no permission", number, item->string);
    if (a->rule_count == a->rule_cap) {
        const uint32_t cap = a->rule_cap ? a->rule_cap * 2 : 16;
        struct auth_rule *rules = mem_realloc(a->rules, cap * sizeof(*rules));
        if (!rules)
            return err_set(why, ERR_NOMEM, "out of memory");
        a->rules = rules;
        a->rule_cap = cap;
    }
    struct auth_rule *rule = &a->rules[a->rule_count++];
    (void)text_copy(rule->pattern, sizeof(rule->pattern), slice_str(item->string));
    /* Without `databases`: a tenant could replace its database by one without limits. */
    if (perms & AUTH_ALL)
        perms |= AUTH_OF_DATA | AUTH_STATUS;
    rule->perms = (perms & (AUTH_OF_DATA | AUTH_DATABASES)) | AUTH_SHOW;
    if (perms & AUTH_STATUS)
        rule->perms |= AUTH_RUNNING;
    return 0;
}

static int rights_parse(struct auth *a, const struct entry *e, struct auth_rights *out, int number,
                        struct err_text *why)
{
    const char *name = cJSON_GetStringValue(e->default_database);
    uint32_t perms = 0;

    if (e->databases && !cJSON_IsObject(e->databases))
        REFUSE(why, "entry %d: databases is not an object", number);
    if (e->default_database && !auth_name_is_valid(name, AUTH_NAME_CHARACTERS))
        REFUSE(why, "entry %d: default_database is not the name of a database", number);
    int rc = perms_parse(e->perms, &perms, number, why);
    *out =
        (struct auth_rights){.perms = perms & ~(uint32_t)AUTH_OF_DATA, .first_rule = a->rule_count};
    (void)text_copy(out->default_database, sizeof(out->default_database),
                    slice_str(text_or(name, "")));
    a->has_default_databases |= name != NULL;
    for (const cJSON *item = e->databases ? e->databases->child : NULL; item && rc == 0;
         item = item->next)
        rc = rule_add(a, item, number, why);
    out->rule_count = a->rule_count - out->first_rule;
    if (perms & AUTH_OF_DATA)
        out->default_perms = (perms & AUTH_OF_DATA) | AUTH_SHOW;
    if (perms & AUTH_STATUS)
        out->perms |= AUTH_RUNNING;
    if (perms & (AUTH_DATABASES | AUTH_ALL))
        out->perms |= AUTH_LIMITS | AUTH_SHOW | AUTH_LIST;
    if (out->default_perms || out->rule_count > 0)
        out->perms |= AUTH_LIST;
    return rc;
}

/* Returns the entry with that name, which is overwritten (the last one is used), or a new one. */
static struct auth_user *user_place(struct auth *a, const struct auth_digest *name)
{
    for (uint32_t i = 0; i < a->user_count; i++)
        if (auth_digest_equal(&a->users[i].name, name))
            return &a->users[i];
    if (a->user_count == a->user_cap) {
        uint32_t cap = a->user_cap ? a->user_cap * 2 : 16;
        struct auth_user *users = mem_realloc(a->users, cap * sizeof(*users));
        if (!users)
            return NULL;
        a->users = users;
        a->user_cap = cap;
    }
    return &a->users[a->user_count++];
}

static int token_set(struct auth *a, struct auth_user *u, const cJSON *token, int number,
                     struct err_text *why)
{
    /* RFC 6750 §2.1 */
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~+/=";
    const char *text = cJSON_IsString(token) ? token->valuestring : "";
    size_t len = strlen(text);

    ASSERT(!u->has_token);
    if (len < AUTH_TOKEN_MIN || len > AUTH_PASSWORD_MAX || strspn(text, allowed) != len)
        REFUSE(why,
               "entry %d: token must be %d to %d letters, digits or characters of -._~+/=", number,
               AUTH_TOKEN_MIN, AUTH_PASSWORD_MAX);
    u->token = auth_digest_of(a->key, slice_str(text));
    for (uint32_t i = 0; i < a->user_count; i++)
        if (a->users[i].has_token && auth_digest_equal(&a->users[i].token, &u->token))
            REFUSE(why, "entry %d: another user has the same token", number);
    u->has_token = true;
    return 0;
}

/* Recognizes what mkpasswd, htpasswd and `openssl passwd` print unless bcrypt is chosen. As plain
 * text, such a hash would itself be the password. A generated password can have the same prefix,
 * so the text must also end with a digest. */
static bool is_unsupported_hash(struct slice password)
{
    enum { DIGEST_TEXT_MIN = 22 }; /* of MD5 */
    static const char alphabet[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789./+";

    if (!text_take(&password, "$") ||
        !text_is_one_of(text_cut(&password, '$'), "1 5 6 7 y gy apr1 argon2d argon2i argon2id"))
        return false;
    size_t start = password.len;
    while (start > 0 && strchr(alphabet, password.data[start - 1]))
        start--;
    return start > 0 && password.data[start - 1] == '$' && password.len - start >= DIGEST_TEXT_MIN;
}

static int user_add(struct auth *a, const struct entry *e, int number, struct err_text *why)
{
    const struct slice name = slice_str(e->username->valuestring);
    bool given = e->password && cJSON_IsString(e->password);
    const struct slice password = slice_str(given ? e->password->valuestring : "");
    struct auth_rights rights;
    int rc = rights_parse(a, e, &rights, number, why);
    if (rc != 0)
        return rc;
    if (slice_equal_str(name, "*")) {
        if (e->token)
            REFUSE(why, "entry %d: the user * cannot have a token", number);
        if (e->default_database)
            REFUSE(why, "entry %d: the user * cannot have a default_database", number);
        a->everyone = rights;
        return 0;
    }
    if (name.len > AUTH_USER_MAX || password.len > AUTH_PASSWORD_MAX)
        REFUSE(why, "entry %d: username or password is too long", number);
    if (is_unsupported_hash(password))
        REFUSE(why, "entry %d: password is a hash, but not bcrypt: use mkpasswd -m bcrypt", number);
    bool hashed = auth_is_hash(password);
    const char *fault = hashed ? auth_hash_fault(password) : NULL;
    if (fault)
        REFUSE(why, "entry %d: password %s", number, fault);
    const struct auth_digest digest = auth_digest_of(a->key, name);
    struct auth_user *u = user_place(a, &digest);
    if (!u)
        return err_set(why, ERR_NOMEM, "out of memory");
    memset(u, 0, sizeof(*u));
    u->name = digest;
    u->rights = rights;
    u->hashed = hashed;
    if (hashed)
        memcpy(u->hash, password.data, AUTH_HASH_TEXT);
    else
        u->password = auth_digest_of(a->key, password);
    u->token_only = e->token && password.len == 0;
    return e->token ? token_set(a, u, e->token, number, why) : 0;
}

/* Select the hash with the highest cost. It is used for unknown users, so that their refusal takes
 * as long as that of the slowest existing user. */
static void decoy_choose(struct auth *a)
{
    for (uint32_t i = 0; i < a->user_count; i++) {
        const struct auth_user *u = &a->users[i];
        if (u->hashed && (a->decoy[0] == '\0' || memcmp(u->hash + 4, a->decoy + 4, 2) > 0))
            memcpy(a->decoy, u->hash, sizeof(a->decoy));
    }
}

static int load_array(struct auth *a, const cJSON *root, struct err_text *why)
{
    const cJSON *item = NULL;
    int number = 0;
    if (!cJSON_IsArray(root))
        REFUSE(why, "not a JSON array");
    cJSON_ArrayForEach(item, root)
    {
        struct entry e;
        if (++number > AUTH_USERS_MAX)
            return err_set(why, ERR_TOO_BIG, "more than %d entries", AUTH_USERS_MAX);
        int rc = entry_parse(item, &e, number, why);
        if (rc == 0)
            rc = user_add(a, &e, number, why);
        if (rc != 0)
            return rc;
    }
    decoy_choose(a);
    return 0;
}

static bool only_blanks(struct slice json, const char *from)
{
    for (const char *end = (const char *)json.data + json.len; from < end; from++)
        if (*from != ' ' && *from != '\t' && *from != '\r' && *from != '\n')
            return false;
    return true;
}

int auth_load(struct auth *a, struct slice json, struct err_text *why)
{
    const char *end = NULL;
    ASSERT(a->user_count == 0);
    if (json.len > AUTH_FILE_MAX)
        return err_set(why, ERR_TOO_BIG, "larger than %d bytes", AUTH_FILE_MAX);
    if (holds_nul(json))
        REFUSE(why, "a NUL character is in it");
    cJSON *root =
        json.len > 0 ? cJSON_ParseWithLengthOpts((const char *)json.data, json.len, &end, 0) : NULL;
    if (!root || !only_blanks(json, end)) {
        cJSON_Delete(root);
        REFUSE(why, "not valid JSON");
    }
    int rc = load_array(a, root, why);
    cJSON_Delete(root);
    return rc;
}

int auth_password_find(struct slice json, const char *user, char dst[AUTH_PASSWORD_MAX + 1])
{
    cJSON *all = cJSON_ParseWithLength((const char *)json.data, json.len);
    const cJSON *item = NULL;
    struct err_text why;
    struct entry e;
    int rc = ERR_NOT_FOUND;
    cJSON_ArrayForEach(item, all)
    {
        if (entry_parse(item, &e, 0, &why) != 0 || strcmp(e.username->valuestring, user) != 0)
            continue;
        const struct slice password =
            slice_str(cJSON_IsString(e.password) ? e.password->valuestring : "");
        if (password.len > AUTH_PASSWORD_MAX)
            continue;
        memset(dst, 0, AUTH_PASSWORD_MAX + 1);
        rc = auth_is_hash(password) ? ERR_INVALID : 0; /* the last entry with that name is used */
        if (rc == 0 && password.len > 0)
            memcpy(dst, password.data, password.len);
    }
    cJSON_Delete(all);
    return rc;
}
