/* auth_jwt.c — verifies the tokens of libSQL's clients (docs/reference/libsql.md). A cache holds the
 * tokens whose signature was correct. Their claims are read for each request, because they depend
 * on time. */
#include "auth_int.h"

#include <rq/util/base64.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

#include <cjson/cJSON.h>
#include <openssl/err.h>
#include <openssl/pem.h>

enum {
    KEY_BYTES = 32,
    SIGNATURE_BYTES = 64,
    CLOCK_SKEW_S = 60, /* the clock of the issuer may be ahead */
    PERMS_READ = AUTH_QUERY | AUTH_BACKUP | AUTH_SHOW | AUTH_TABLES,
    PERMS_WRITE = PERMS_READ | AUTH_EXECUTE | AUTH_DELETED_DATA | AUTH_TABLE_WRITES,
};

struct auth_jwt {
    uint8_t keys[AUTH_JWT_KEYS_MAX][KEY_BYTES];
    uint32_t key_count;
    uint8_t cache_key[AUTH_KEY_BYTES];
    struct auth_cache signed_tokens;
};

/* Decodes base64 with the alphabet for URLs (RFC 4648 §5), or the standard one. Returns the length;
 * 0: the text is invalid. */
static size_t decode(struct slice text, uint8_t out[AUTH_JWT_MAX])
{
    uint8_t standard[AUTH_JWT_MAX];
    size_t len;

    if (text.len > sizeof(standard))
        return 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == '-')
            standard[i] = '+';
        else if (text.data[i] == '_')
            standard[i] = '/';
        else
            standard[i] = text.data[i];
    }
    return base64_decode(slice_of(standard, text.len), out, AUTH_JWT_MAX, &len) ? len : 0;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Returns false if a block is not an Ed25519 public key. */
static bool pem_read(struct auth_jwt *j, struct slice text)
{
    BIO *in = BIO_new_mem_buf(text.data, (int)text.len);
    char *name, *header;
    uint8_t *der;
    long der_len;
    bool ok = in != NULL;

    while (ok && PEM_read_bio(in, &name, &header, &der, &der_len)) {
        const uint8_t *at = der;
        EVP_PKEY *key = d2i_PUBKEY(NULL, &at, der_len);
        size_t len = KEY_BYTES;
        ok = key && EVP_PKEY_get_id(key) == EVP_PKEY_ED25519 && j->key_count < AUTH_JWT_KEYS_MAX &&
             EVP_PKEY_get_raw_public_key(key, j->keys[j->key_count++], &len);
        EVP_PKEY_free(key);
        OPENSSL_free(name);
        OPENSSL_free(header);
        OPENSSL_free(der);
    }
    ok = ok && ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
    BIO_free(in);
    ERR_clear_error();
    return ok && j->key_count > 0;
}

int auth_jwt_create(struct slice text, const uint8_t key[AUTH_KEY_BYTES], struct auth_jwt **out,
                    struct err_text *why)
{
    uint8_t raw[AUTH_JWT_MAX];

    if (text_file_begin(&text, why) != 0)
        return ERR_INVALID;
    struct auth_jwt *j = mem_zalloc(sizeof(*j));
    if (!j)
        return err_set(why, ERR_NOMEM, "out of memory");
    memcpy(j->cache_key, key, AUTH_KEY_BYTES);
    int rc = auth_digest_start(why);
    if (decode(slice_trim(text), raw) == KEY_BYTES)
        memcpy(j->keys[j->key_count++], raw, KEY_BYTES);
    else if (text.len == 0 || !pem_read(j, text))
        rc = err_set(why, ERR_INVALID,
                     "expected 1 to %d public Ed25519 keys in PEM, or one in base64; "
                     "`openssl pkey -in PRIVATE_KEY -pubout` prints one",
                     AUTH_JWT_KEYS_MAX);
    if (rc)
        mem_free(j);
    else
        *out = j;
    return rc;
}

void auth_jwt_destroy(struct auth_jwt *j)
{
    mem_free(j);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

static bool is_signed_by(const uint8_t raw[KEY_BYTES], struct slice text, const uint8_t *signature)
{
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, raw, KEY_BYTES);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool valid = key && context && EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
                 EVP_DigestVerify(context, signature, SIGNATURE_BYTES, text.data, text.len) == 1;

    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return valid;
}

/* Ed25519 is the only algorithm, whatever the header says. signed_len: of the token
 * before its second dot. */
static bool is_signed(struct auth_jwt *j, struct slice token, size_t signed_len)
{
    const struct auth_digest digest = auth_digest_of(j->cache_key, token);
    uint8_t signature[AUTH_JWT_MAX];

    ASSERT(signed_len < token.len);
    ASSERT(j->key_count > 0);
    if (auth_cache_has(&j->signed_tokens, &digest))
        return true;
    if (decode(slice_of(token.data + signed_len + 1, token.len - signed_len - 1), signature) !=
        SIGNATURE_BYTES)
        return false;
    for (uint32_t i = 0; i < j->key_count; i++) {
        if (is_signed_by(j->keys[i], slice_of(token.data, signed_len), signature)) {
            auth_cache_put(&j->signed_tokens, &digest);
            return true;
        }
    }
    return false;
}

/* ---- claims ---------------------------------------------------------------------------------- */

#define COUNT(names) (sizeof(names) / sizeof((names)[0]))

/* Returns a bit for the position of the name; 0: it is not in the list. name: may be NULL. */
static uint32_t name_bit(const char *name, const char *const *names, size_t count)
{
    ASSERT(count <= 32);
    for (size_t i = 0; name && i < count; i++)
        if (strcmp(name, names[i]) == 0)
            return 1U << i;
    return 0;
}

static bool is_named(const cJSON *member, const char *name)
{
    return member->string && strcmp(member->string, name) == 0;
}

static bool is_database(const cJSON *value, struct slice name)
{
    return name.len > 0 && cJSON_IsString(value) && slice_equal_str(name, value->valuestring);
}

struct verdict {
    struct slice database; /* empty: one that the token does not name */
    uint32_t perms;        /* each claim can only remove some */
    bool expired, unsupported, has_unknown, states_access;
    bool states_databases; /* otherwise the token is only for `default` */
    const cJSON *rules;    /* the claim `perm`; NULL: none */
};

/* The value of `a`, or a key of `p`. ATTACH is refused for everyone. */
static uint32_t access_perms(struct verdict *v, const char *access)
{
    static const char *const reads[] = {"ro", "roa"}, *const writes[] = {"rw", "rwa", "ddl"};

    if (name_bit(access, reads, COUNT(reads)))
        return PERMS_READ;
    if (name_bit(access, writes, COUNT(writes)))
        return PERMS_WRITE;
    v->unsupported = true;
    return 0;
}

/* sqld's `p`: {"ro":{"ns":["default"]}, …}. */
static uint32_t scopes_perms(struct verdict *v, const cJSON *scopes)
{
    uint32_t perms = 0;

    for (const cJSON *scope = scopes->child; scope; scope = scope->next) {
        const uint32_t granted = access_perms(v, scope->string);
        for (const cJSON *list = scope->child; list; list = list->next) {
            v->unsupported |= !cJSON_IsNull(list) && !(is_named(list, "ns") && cJSON_IsArray(list));
            for (const cJSON *name = list->child; name; name = name->next)
                if (is_database(name, v->database))
                    perms |= granted;
        }
    }
    return perms;
}

/* Turso's actions. The first four have the bits of enum wire_action. */
static const char *const action_names[] = {"data_read",    "data_add",   "data_update",
                                           "data_delete",  "schema_add", "schema_update",
                                           "schema_delete"};
enum { ACTIONS_ALL = (1 << COUNT(action_names)) - 1 };

/* One rule of Turso's `perm`: {"t":tables,"a":actions}, where null means all tables. */
struct rule {
    const cJSON *tables; /* an array of names; NULL: all */
    uint32_t actions;
};

/* Returns false if the rule has anything that is not understood. */
static bool rule_read(const cJSON *json, struct rule *out)
{
    *out = (struct rule){};
    for (const cJSON *list = json->child; list; list = list->next) {
        const bool has_actions = is_named(list, "a");
        if (cJSON_IsNull(list))
            continue;
        if (!cJSON_IsArray(list) || !(has_actions || (is_named(list, "t") && !out->tables)))
            return false;
        if (!has_actions)
            out->tables = list;
        for (const cJSON *item = list->child; item; item = item->next) {
            const char *name = text_or(cJSON_GetStringValue(item), "");
            const uint32_t action = name_bit(name, action_names, COUNT(action_names));
            if (name[0] == '\0' || (has_actions && action == 0))
                return false;
            out->actions |= has_actions ? action : 0;
        }
    }
    return cJSON_IsObject(json);
}

/* Only a token with all actions on all tables may change the schema. */
static uint32_t rules_perms(struct verdict *v, const cJSON *rules)
{
    uint32_t on_all = 0, on_any = 0;
    struct rule rule;

    for (const cJSON *json = rules->child; json; json = json->next) {
        v->unsupported |= !rule_read(json, &rule);
        on_any |= rule.actions;
        on_all |= rule.tables ? 0 : rule.actions;
    }
    v->unsupported |= v->rules || !cJSON_IsArray(rules) || on_any == 0;
    v->rules = rules;
    if (on_all == ACTIONS_ALL)
        return PERMS_WRITE;
    return auth_perms_of_actions(on_any) | (on_all & WIRE_ACTION_SELECT ? PERMS_READ : 0);
}

/* v: of a valid token. Its other claims may have taken the right to write. */
static void privileges_append(const struct verdict *v, struct buf *out)
{
    const unsigned allowed =
        WIRE_ACTION_SELECT | (v->perms & AUTH_TABLE_WRITES ? WIRE_ACTIONS_WRITE : 0);
    struct rule rule;

    for (const cJSON *json = v->rules ? v->rules->child : NULL; json && rule_read(json, &rule);
         json = json->next) {
        if (!rule.tables)
            wire_privileges_add(out, rule.actions & allowed, slice_str(""));
        for (const cJSON *name = rule.tables ? rule.tables->child : NULL; name; name = name->next)
            wire_privileges_add(out, rule.actions & allowed, slice_str(name->valuestring));
    }
}

static void claim_apply(struct verdict *v, const cJSON *claim, int64_t now_s)
{
    /* RFC 7519 §4.1, OpenID Connect Core, and Turso's `rid`. */
    static const char *const descriptive[] = {"iss",         "sub",       "iat",
                                              "jti",         "rid",       "azp",
                                              "sid",         "nonce",     "auth_time",
                                              "acr",         "amr",       "at_hash",
                                              "client_id",   "name",      "given_name",
                                              "family_name", "nickname",  "preferred_username",
                                              "picture",     "email",     "email_verified",
                                              "locale",      "updated_at"};
    static const char *const restrictive[] = {"aud",   "gid",         "cnf",
                                              "scope", "scopes",      "scp",
                                              "perms", "permissions", "authorization_details"};

    /* A time that is no number gives NaN, which fails both comparisons. */
    if (is_named(claim, "exp")) {
        v->expired |= !((double)now_s < cJSON_GetNumberValue(claim));
    } else if (is_named(claim, "nbf")) {
        const bool has_begun = (double)(now_s + CLOCK_SKEW_S) >= cJSON_GetNumberValue(claim);
        if (!has_begun)
            v->perms = 0;
    } else if (is_named(claim, "all_databases")) {
        v->states_databases |= cJSON_IsTrue(claim) != 0;
        v->unsupported |= !cJSON_IsBool(claim);
    } else if (is_named(claim, "id")) {
        v->states_databases = true;
        if (!is_database(claim, v->database))
            v->perms = 0;
    } else if (is_named(claim, "a")) {
        v->states_access = true;
        v->perms &= access_perms(v, cJSON_GetStringValue(claim));
    } else if (is_named(claim, "p")) {
        v->states_access = v->states_databases = true;
        v->perms &= scopes_perms(v, claim);
    } else if (is_named(claim, "perm")) {
        v->states_access = true;
        v->perms &= rules_perms(v, claim);
    } else if (name_bit(claim->string, restrictive, COUNT(restrictive))) {
        v->unsupported = true;
    } else if (!name_bit(claim->string, descriptive, COUNT(descriptive))) {
        v->has_unknown = true;
    }
}

/* claims: NULL if the token is invalid. */
static struct verdict verdict_for(const cJSON *claims, struct slice database, int64_t now_s)
{
    struct verdict v = {.database = database, .perms = claims ? PERMS_WRITE : 0};

    for (const cJSON *claim = claims ? claims->child : NULL; claim; claim = claim->next)
        if (!cJSON_IsNull(claim))
            claim_apply(&v, claim, now_s);
    if (!v.states_databases && !slice_equal_str(database, AUTH_DEFAULT_DATABASE))
        v.perms = 0;
    ASSERT((v.perms & ~(uint32_t)PERMS_WRITE) == 0); /* claims only remove permissions */
    return v;
}

/* Returns true, and appends the name with its NUL, if the token is valid for that database. */
static bool name_append(const cJSON *claims, const char *name, int64_t now_s, struct buf *out)
{
    if (!auth_name_is_valid(name, AUTH_NAME_CHARACTERS) ||
        !verdict_for(claims, slice_str(name), now_s).perms)
        return false;
    if (out)
        buf_append(out, name, strlen(name) + 1);
    return true;
}

/* Returns true if the token is valid for some database. out: may be NULL. */
static bool patterns_append(const cJSON *claims, int64_t now_s, struct buf *out)
{
    const cJSON *scopes = cJSON_GetObjectItemCaseSensitive(claims, "p");
    const cJSON *id = cJSON_GetObjectItemCaseSensitive(claims, "id");
    bool some = verdict_for(claims, slice_str(""), now_s).perms != 0;

    if (some && out)
        buf_append(out, "*", sizeof("*"));
    some |= name_append(claims, AUTH_DEFAULT_DATABASE, now_s, out);
    some |= name_append(claims, cJSON_GetStringValue(id), now_s, out);
    for (const cJSON *scope = scopes ? scopes->child : NULL; scope; scope = scope->next)
        for (const cJSON *list = scope->child; list; list = list->next)
            for (const cJSON *name = list->child; name; name = name->next)
                some |= name_append(claims, cJSON_GetStringValue(name), now_s, out);
    return some;
}

/* Decodes the part of a token before `end`. NULL: it is invalid. */
static cJSON *part_parse(const uint8_t *start, const uint8_t *end)
{
    char json[AUTH_JWT_MAX];

    json[decode(slice_of(start, (size_t)(end - start)), (uint8_t *)json)] = '\0';
    /* The strings of cJSON end at a NUL, so a longer name could equal a known one. */
    return strstr(json, "\\u0000") ? NULL : cJSON_ParseWithOpts(json, NULL, true);
}

uint32_t auth_jwt_perms(struct auth_jwt *j, const struct auth_request *q, int64_t now_s,
                        struct buf *out, enum auth_jwt_fault *fault)
{
    const struct slice token = q->password;
    const uint8_t *end = token.data + token.len;
    const uint8_t *first = token.len > 0 ? memchr(token.data, '.', token.len) : NULL;
    const uint8_t *second = first ? memchr(first + 1, '.', (size_t)(end - first - 1)) : NULL;

    *fault = AUTH_JWT_OTHER;
    if (!second || !is_signed(j, token, (size_t)(second - token.data)))
        return 0;
    cJSON *header = part_parse(token.data, first), *claims = part_parse(first + 1, second);
    const cJSON *valid = header && cJSON_IsObject(claims) ? claims : NULL;
    struct verdict v = verdict_for(
        valid, q->database.len > 0 ? q->database : slice_str(AUTH_DEFAULT_DATABASE), now_s);
    v.unsupported |= cJSON_HasObjectItem(header, "crit") != 0; /* RFC 7515 §4.1.11 */
    if (v.expired)
        *fault = AUTH_JWT_EXPIRED;
    else if (v.unsupported)
        *fault = AUTH_JWT_UNSUPPORTED;
    else if (v.has_unknown && !v.states_access)
        *fault = AUTH_JWT_AMBIGUOUS;
    if (*fault == AUTH_JWT_OTHER && q->perms == AUTH_LIST && patterns_append(valid, now_s, out))
        v.perms |= AUTH_LIST;
    if (*fault == AUTH_JWT_OTHER && (q->perms & v.perms) == AUTH_TABLES && out)
        privileges_append(&v, out);
    cJSON_Delete(header);
    cJSON_Delete(claims);
    return *fault == AUTH_JWT_OTHER ? v.perms : 0;
}

const char *auth_jwt_fault_text(enum auth_jwt_fault fault)
{
    static const char *const texts[] = {
        [AUTH_JWT_OTHER] = "The token is invalid, or lacks the permission for this database",
        [AUTH_JWT_EXPIRED] = "The JWT has expired",
        [AUTH_JWT_UNSUPPORTED] =
            "The JWT has a restriction that is not supported: use only the claims a and perm",
        [AUTH_JWT_AMBIGUOUS] = ("The JWT has an unknown claim, which may be a restriction: add the "
                                "claim a, with ro or rw"),
    };
    return texts[fault];
}
