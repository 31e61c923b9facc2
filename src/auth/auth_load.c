/* auth_load.c — reads the credentials file: a JSON array of {username, password, token, perms,
 * databases, tables, default_database} (reference/security.md, "Users").
 *
 * A misinterpreted file could allow too much, so whatever has no clear meaning is refused. */
#include "auth_int.h"

#include <rq/config.h>
#include <rq/json/fields.h>
#include <rq/util/names.h>
#include <rq/util/text.h>

enum { ARENA_BYTES_MAX = 64 * AUTH_FILE_MAX };

static const struct config_key entry_keys[] = {
    {.name = "username", .type = CONFIG_TEXT},
    {.name = "password", .type = CONFIG_TEXT},
    {.name = "token", .type = CONFIG_TEXT},
    {.name = "perms", .type = CONFIG_TEXTS},
    {.name = "databases", .type = CONFIG_OBJECT},
    {.name = "tables", .type = CONFIG_OBJECT},
    {.name = "default_database", .type = CONFIG_TEXT},
    {},
};

/* ---- permissions ----------------------------------------------------------------------------- */

static uint32_t perm_of(struct slice name)
{
    static const char *const names[] = {
#define AUTH_PERM_NAME_(perm, text) text,
        AUTH_PERM_TABLE(AUTH_PERM_NAME_)
#undef AUTH_PERM_NAME_
    };
    for (uint32_t bit = 0; bit < sizeof(names) / sizeof(names[0]); bit++)
        if (slice_equal_str(name, names[bit]))
            return UINT32_C(1) << bit;
    return 0;
}

/* perms: an array, or NULL. */
static int perms_parse(const struct json_value *perms, uint32_t *out, struct err_text *why)
{
#define AUTH_PERM_WORD_(perm, text) " " text
    static const char known[] = AUTH_PERM_TABLE(AUTH_PERM_WORD_);
#undef AUTH_PERM_WORD_

    *out = 0;
    for (const struct json_value *perm = json_first(perms); perm; perm = perm->next) {
        if (perm_of(perm->text) == 0)
            return config_refuse_unknown(why, perm, "permission", perm->text, known + 1);
        *out |= perm_of(perm->text);
    }
    if (*out & (AUTH_JOIN_READ_ONLY | AUTH_JOIN_READ_REPLICA))
        *out |= AUTH_JOIN_READ_ONLY | AUTH_JOIN_READ_REPLICA;
    return 0;
}

/* item: a member of `databases`. */
static int rule_parse(const struct json_value *item, struct auth_rule *out, struct err_text *why)
{
    uint32_t perms = 0;

    /* An empty array would look like an exception to another pattern. */
    if (item->kind != JSON_VALUE_ARRAY || item->count == 0)
        return config_refuse(why, item, NULL,
                             "the pattern %s has no permission: give it an array such as "
                             "[\"query\"], or remove it",
                             out->pattern);
    const int rc = perms_parse(item, &perms, why);
    if (rc != 0)
        return rc;
    for (const struct json_value *perm = item->child; perm; perm = perm->next)
        if (!(perm_of(perm->text) & (AUTH_ALL | AUTH_OF_DATA | AUTH_STATUS | AUTH_DATABASES)))
            return config_refuse(why, perm, NULL,
                                 "\"%s\" is not a permission for a database: move it to perms",
                                 config_string(perm));
    /* Without `databases`: a tenant could replace its database by one without limits. */
    if (perms & AUTH_ALL)
        perms |= AUTH_OF_DATA | AUTH_STATUS;
    out->perms = (perms & (AUTH_OF_DATA | AUTH_DATABASES)) | AUTH_SHOW;
    if (perms & AUTH_STATUS)
        out->perms |= AUTH_RUNNING;
    return 0;
}

/* Adds a rule without permissions, whose pattern is the key of `item`. */
static int rule_add(struct auth *a, const struct json_value *item, struct auth_rule **out,
                    struct err_text *why)
{
    if (a->rule_count == a->rule_cap) {
        const uint32_t cap = a->rule_cap ? a->rule_cap * 2 : 16;
        struct auth_rule *rules = mem_realloc(a->rules, mem_array_bytes(cap, sizeof(*rules)));
        if (!rules)
            return err_set(why, ERR_NOMEM, "out of memory");
        a->rules = rules;
        a->rule_cap = cap;
    }
    struct auth_rule *rule = *out = &a->rules[a->rule_count++];
    *rule = (struct auth_rule){};
    if (!text_copy(rule->pattern, sizeof(rule->pattern), item->key) ||
        !auth_name_is_valid(rule->pattern, AUTH_NAME_CHARACTERS "*?"))
        return config_refuse(
            why, item, NULL,
            "a pattern has 1 to %d lower case letters, digits or characters of -_*?",
            AUTH_DATABASE_MAX);
    return 0;
}

static int databases_parse(struct auth *a, const struct json_value *entry, struct err_text *why)
{
    struct auth_rule *rule;

    for (auto item = json_first(json_field(entry, "databases")); item; item = item->next) {
        TRY(rule_add(a, item, &rule, why));
        TRY(rule_parse(item, rule, why));
    }
    return 0;
}

/* ---- tables ---------------------------------------------------------------------------------- */

static unsigned action_of(struct slice name)
{
    struct slice names = slice_str(WIRE_ACTION_NAMES);

    for (unsigned action = 1; names.len > 0; action <<= 1)
        if (slice_equal(text_cut(&names, ' '), name))
            return action;
    return 0;
}

/* table: a member such as "film": ["select"]. */
static int actions_parse(const struct json_value *table, unsigned *out, struct err_text *why)
{
    if (table->key.len == 0 || table->kind != JSON_VALUE_ARRAY || table->count == 0)
        return config_refuse(why, table, NULL,
                             "a table needs a name and an array such as [\"select\"]");
    *out = 0;
    for (auto name = json_first(table); name; name = name->next) {
        if (action_of(name->text) == 0)
            return config_refuse_unknown(why, name, "action", name->text, WIRE_ACTION_NAMES);
        *out |= action_of(name->text);
    }
    return 0;
}

/* item: a member of `tables`. */
static int privileges_parse(struct auth *a, const struct json_value *item, struct auth_rule *out,
                            struct err_text *why)
{
    if (item->kind != JSON_VALUE_OBJECT || item->count == 0)
        return config_refuse(why, item, NULL,
                             "tables are grouped by their database, as in "
                             "{\"default\": {\"film\": [\"select\"]}}");
    out->privileges_at = (uint32_t)buf_len(&a->privileges);
    for (auto table = json_first(item); table; table = table->next) {
        unsigned actions = 0;
        TRY(actions_parse(table, &actions, why));
        wire_privileges_add(&a->privileges, actions,
                            slice_equal_str(table->key, "*") ? slice_str("") : table->key);
        out->perms |= auth_perms_of_actions(actions);
    }
    out->privilege_bytes = (uint32_t)buf_len(&a->privileges) - out->privileges_at;
    return a->privileges.failed ? err_set(why, ERR_NOMEM, "out of memory") : 0;
}

/* `tables` only adds permissions, so that a release which ignores the key allows nothing. But it reads
 * like a limit of the others, and is therefore refused beside any that would reach all data. */
static int tables_parse(struct auth *a, const struct json_value *entry, uint32_t perms,
                        struct err_text *why)
{
    const struct json_value *tables = json_field(entry, "tables");
    const size_t bytes_before = buf_len(&a->privileges);
    struct auth_rule *rule;

    if (tables &&
        ((perms & ~(uint32_t)(AUTH_STATUS | AUTH_READY)) || json_field(entry, "databases")))
        return config_refuse(why, entry, "tables",
                             "tables does not limit the other permissions of this user: remove "
                             "databases, and all perms except status and ready");
    for (auto item = json_first(tables); item; item = item->next) {
        TRY(rule_add(a, item, &rule, why));
        TRY(privileges_parse(a, item, rule, why));
    }
    if (buf_len(&a->privileges) - bytes_before > AUTH_PRIVILEGES_MAX)
        return config_refuse(why, entry, "tables",
                             "the names of these tables have more than %d bytes: divide them among "
                             "several users",
                             AUTH_PRIVILEGES_MAX);
    return 0;
}

/* ---- users ----------------------------------------------------------------------------------- */

static int rights_parse(struct auth *a, const struct json_value *entry, struct auth_rights *out,
                        struct err_text *why)
{
    const bool has_default = json_field(entry, "default_database") != NULL;
    const char *name = config_text(entry, "default_database");
    uint32_t perms = 0;

    if (has_default && !auth_name_is_valid(name, AUTH_NAME_CHARACTERS))
        return config_refuse(why, entry, "default_database",
                             "default_database is not the name of a database, which has 1 to %d "
                             "lower case letters, digits or characters of -_",
                             AUTH_DATABASE_MAX);
    TRY(perms_parse(json_field(entry, "perms"), &perms, why));
    *out =
        (struct auth_rights){.perms = perms & ~(uint32_t)AUTH_OF_DATA, .first_rule = a->rule_count};
    (void)text_copy(out->default_database, sizeof(out->default_database), slice_str(name));
    a->has_default_databases |= has_default;
    TRY(databases_parse(a, entry, why));
    TRY(tables_parse(a, entry, perms, why));
    out->rule_count = a->rule_count - out->first_rule;
    if (perms & AUTH_OF_DATA)
        out->default_perms = (perms & AUTH_OF_DATA) | AUTH_SHOW;
    if (perms & AUTH_STATUS)
        out->perms |= AUTH_RUNNING;
    if (perms & (AUTH_DATABASES | AUTH_ALL))
        out->perms |= AUTH_LIMITS | AUTH_SHOW | AUTH_LIST;
    if (out->default_perms || out->rule_count > 0)
        out->perms |= AUTH_LIST;
    return 0;
}

static int token_set(const struct auth *a, const struct json_value *entry, struct auth_user *u,
                     struct err_text *why)
{
    /* RFC 6750 §2.1 */
    static const char allowed[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~+/=";
    const char *text = config_text(entry, "token");
    const size_t len = strlen(text);

    if (len < AUTH_TOKEN_MIN || len > AUTH_PASSWORD_MAX || strspn(text, allowed) != len)
        return config_refuse(why, entry, "token",
                             "token must be %d to %d letters, digits or characters of -._~+/=",
                             AUTH_TOKEN_MIN, AUTH_PASSWORD_MAX);
    u->token = auth_digest_of(a->key, slice_str(text));
    for (uint32_t i = 0; i < a->user_count; i++)
        if (a->users[i].has_token && auth_digest_equal(&a->users[i].token, &u->token))
            return config_refuse(why, entry, "token",
                                 "another user has the same token: give each user its own");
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

    if (text_take(&password, "{SHA}")) /* of htpasswd -s */
        return password.len >= DIGEST_TEXT_MIN;
    if (!text_take(&password, "$") ||
        !text_is_one_of(text_cut(&password, '$'), "1 5 6 7 y gy apr1 argon2d argon2i argon2id"))
        return false;
    size_t start = password.len;
    while (start > 0 && strchr(alphabet, password.data[start - 1]))
        start--;
    return start > 0 && password.data[start - 1] == '$' && password.len - start >= DIGEST_TEXT_MIN;
}

static int password_set(const struct auth *a, const struct json_value *entry, struct auth_user *u,
                        struct err_text *why)
{
    const struct slice password = slice_str(config_text(entry, "password"));

    if (password.len == 0 && !u->has_token)
        return config_refuse(why, entry, "password",
                             "this user has an empty password, with which anyone could log in: "
                             "set \"password\" or \"token\"");
    if (config_has_variable(json_field(entry, "password")))
        return config_refuse(why, entry, "password",
                             "this file has no variables, so anyone could guess this password: "
                             "write the password itself or its bcrypt hash, or \\u0024 for a "
                             "dollar sign that is part of it");
    if (password.len > 0 && strchr(config_text(entry, "username"), ':'))
        return config_refuse(why, entry, "username",
                             "a username with a colon cannot log in with a password: change it");
    if (password.len > AUTH_PASSWORD_MAX)
        return config_refuse(why, entry, "password", "password is too long: use at most %d bytes",
                             AUTH_PASSWORD_MAX);
    if (is_unsupported_hash(password))
        return config_refuse(why, entry, "password",
                             "password is a hash, but not bcrypt: use mkpasswd -m bcrypt");
    u->hashed = auth_is_hash(password);
    const char *fault = u->hashed ? auth_hash_fault(password) : NULL;
    if (fault)
        return config_refuse(why, entry, "password", "password %s", fault);
    if (u->hashed)
        memcpy(u->hash, password.data, AUTH_HASH_TEXT);
    else
        u->password = auth_digest_of(a->key, password);
    u->token_only = password.len == 0;
    return 0;
}

static int user_add(struct auth *a, const struct json_value *entry, struct err_text *why)
{
    struct auth_user u = {.name =
                              auth_digest_of(a->key, slice_str(config_text(entry, "username")))};
    int rc = rights_parse(a, entry, &u.rights, why);

    if (rc == 0 && json_field(entry, "token"))
        rc = token_set(a, entry, &u, why);
    rc = rc ? rc : password_set(a, entry, &u, why);
    if (rc != 0)
        return rc;
    ASSERT(a->user_count < a->user_cap);
    a->users[a->user_count++] = u;
    return 0;
}

static int everyone_set(struct auth *a, const struct json_value *entry, struct err_text *why)
{
    static const char *const of_one_user[] = {"password", "token", "default_database", NULL};

    for (const char *const *key = of_one_user; *key; key++)
        if (config_text(entry, *key)[0] != '\0')
            return config_refuse(why, entry, *key,
                                 "the user * cannot have a %s, because it stands for all clients, "
                                 "also those without credentials: remove it, or name the user",
                                 *key);
    return rights_parse(a, entry, &a->everyone, why);
}

/* ---- the file -------------------------------------------------------------------------------- */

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

static int name_check(const struct json_value *entry, struct names *seen, struct err_text *why)
{
    const struct slice name = slice_str(config_text(entry, "username"));

    if (name.len == 0)
        return config_refuse(why, entry, "username", "this entry has no username: add one");
    if (name.len > AUTH_USER_MAX)
        return config_refuse(why, entry, "username", "username is too long: use at most %d bytes",
                             AUTH_USER_MAX);
    struct names_entry *first = names_add(seen, name);
    if (first->number != 0)
        return config_refuse(why, entry, "username",
                             "duplicate username %s, which is also in line %u: remove one of the "
                             "two entries",
                             (const char *)name.data, first->number);
    first->number = config_line(entry);
    return 0;
}

/* Sets *out to an array of entries that have valid keys and types, and different names. */
static int entries_parse(struct slice json, struct arena *arena, const struct json_value **out,
                         struct err_text *why)
{
    struct names seen;

    if (json.len > AUTH_FILE_MAX)
        return err_set(why, ERR_TOO_BIG, "larger than %d bytes", AUTH_FILE_MAX);
    int rc = config_parse(json, NULL, arena, out, why);
    if (rc != 0)
        return rc;
    const struct json_value *root = *out;
    if (root->kind != JSON_VALUE_ARRAY)
        return config_refuse(why, root, NULL, "this is not a JSON array of users: put it in [ ]");
    if (root->count > AUTH_USERS_MAX)
        return err_set(why, ERR_TOO_BIG, "more than %d entries", AUTH_USERS_MAX);
    if (names_init(&seen, root->count, arena) != 0)
        return err_set(why, ERR_NOMEM, "out of memory");
    for (const struct json_value *entry = root->child; entry && rc == 0; entry = entry->next) {
        rc = config_check(entry, entry_keys, why);
        rc = rc ? rc : name_check(entry, &seen, why);
    }
    return rc;
}

static int entries_load(struct auth *a, const struct json_value *entries, struct err_text *why)
{
    if (entries->count == 0)
        return 0;
    a->users = mem_zalloc(mem_array_bytes(entries->count, sizeof(*a->users)));
    if (!a->users)
        return err_set(why, ERR_NOMEM, "out of memory");
    a->user_cap = entries->count;
    for (const struct json_value *entry = entries->child; entry; entry = entry->next) {
        const bool is_everyone = strcmp(config_text(entry, "username"), "*") == 0;
        const int rc = is_everyone ? everyone_set(a, entry, why) : user_add(a, entry, why);
        if (rc != 0)
            return rc;
    }
    decoy_choose(a);
    return 0;
}

int auth_load(struct auth *a, struct slice json, struct err_text *why)
{
    const struct json_value *entries = NULL;
    struct arena arena;

    ASSERT(a->user_count == 0);
    arena_init(&arena, ARENA_BYTES_MAX);
    int rc = entries_parse(json, &arena, &entries, why);
    if (rc == 0)
        rc = entries_load(a, entries, why);
    arena_fini(&arena);
    return rc;
}

static int password_copy(const struct json_value *entries, const char *user,
                         char dst[AUTH_PASSWORD_MAX + 1])
{
    for (const struct json_value *entry = entries->child; entry; entry = entry->next) {
        if (strcmp(config_text(entry, "username"), user) != 0)
            continue;
        const struct slice password = slice_str(config_text(entry, "password"));
        memset(dst, 0, AUTH_PASSWORD_MAX + 1);
        if (auth_is_hash(password))
            return ERR_INVALID;
        (void)text_copy(dst, AUTH_PASSWORD_MAX + 1, password);
        return 0;
    }
    return ERR_NOT_FOUND;
}

int auth_password_find(struct slice json, const char *user, char dst[AUTH_PASSWORD_MAX + 1])
{
    const struct json_value *entries = NULL;
    struct arena arena;

    arena_init(&arena, ARENA_BYTES_MAX);
    const bool is_read = entries_parse(json, &arena, &entries, NULL) == 0;
    const int rc = is_read ? password_copy(entries, user, dst) : ERR_NOT_FOUND;
    arena_fini(&arena);
    return rc;
}
