/* cluster_users.c — edits users.json, the credentials file of the nodes
 * (reference/security.md, "Users"). It keeps the entries that were written by hand. */
#include "cluster_int.h"

#include <rq/auth.h>
#include <rq/util/text.h>

#include <cjson/cJSON.h>
#include <crypt.h>

enum { PASSWORD_BYTES = 16, BCRYPT_COST = 10 };

#define PERM_NAME_(name, text) " " text
static const char perm_names[] = AUTH_PERM_TABLE(PERM_NAME_);
#undef PERM_NAME_

/* Returns an error if a node would refuse the text. */
static int users_check(struct cluster_folder *f, struct slice text, struct err_text *why)
{
    static const uint8_t key[AUTH_KEY_BYTES] = {0};
    struct err_text reason = {""};
    struct auth *users = NULL;
    const int rc = auth_create(text, key, &users, &reason);

    auth_destroy(users);
    return rc ? err_set(why, rc, "%s/users.json: %s", f->path, reason.text) : 0;
}

static int users_read(struct cluster_folder *f, cJSON **out, struct err_text *why)
{
    struct slice text;
    int rc = cluster_folder_read(f, "users.json", &text, why);

    rc = rc ? rc : users_check(f, text, why);
    if (rc != 0)
        return rc;
    *out = cJSON_ParseWithLength((const char *)text.data, text.len);
    return *out ? 0 : err_set(why, ERR_NOMEM, "out of memory");
}

/* Writes one user on each line. */
static int users_write(struct cluster_folder *f, const cJSON *users, struct buf *out,
                       struct err_text *why)
{
    (void)buf_append_str(out, "[\n");
    for (const cJSON *user = users->child; user; user = user->next) {
        char *line = cJSON_PrintUnformatted(user);
        if (!line)
            return err_set(why, ERR_NOMEM, "out of memory");
        (void)buf_printf(out, "  %s%s\n", line, user->next ? "," : "");
        cJSON_free(line);
    }
    (void)buf_append_str(out, "]\n");
    return users_check(f, buf_slice(out), why);
}

static cJSON *user_find(const cJSON *users, const char *name)
{
    for (cJSON *user = users->child; user; user = user->next)
        if (strcmp(cJSON_GetObjectItem(user, "username")->valuestring, name) == 0)
            return user;
    return NULL;
}

/* Each is the items of a JSON array. */
struct perms {
    const char *plain, *of_database;
};

static int perms_parse(struct cluster_folder *f, const struct cluster_user *u, struct perms *perms,
                       struct err_text *why)
{
    *perms = (struct perms){"", ""};
    for (struct slice rest = slice_str(u->perms); rest.len > 0;) {
        const struct slice perm = text_cut(&rest, ',');
        const char *name = cluster_folder_text(f, "%.*s", (int)perm.len, (const char *)perm.data);
        if (!cluster_text_is_of(name, "abcdefghijklmnopqrstuvwxyz-") ||
            !text_is_one_of(perm, perm_names + 1))
            return err_set(why, ERR_INVALID, "\"%s\" is no permission. These exist:%s", name,
                           perm_names);
        /* These two concern no database, and give access to none. */
        const bool is_plain = !u->database || text_is_one_of(perm, "ui ready");
        const char **out = is_plain ? &perms->plain : &perms->of_database;
        *out = cluster_folder_text(f, "%s%s\"%s\"", *out, **out ? "," : "", name);
    }
    return 0;
}

/* Adds NAME.password, and sets *hash. */
static int password_add(struct cluster_folder *f, const char *name, const char **hash,
                        struct err_text *why)
{
    const char *password = cluster_folder_random(f, PASSWORD_BYTES);
    struct crypt_data *data = mem_must_zalloc(sizeof(*data));
    char salt[CRYPT_GENSALT_OUTPUT_SIZE];
    const char *made = crypt_gensalt_rn("$2b$", BCRYPT_COST, NULL, 0, salt, sizeof(salt))
                           ? crypt_r(password, salt, data)
                           : NULL;

    *hash = cluster_folder_text(f, "%s", text_or(made, ""));
    mem_free(data);
    if (strlen(*hash) != AUTH_HASH_TEXT)
        return err_set(why, ERR_NOT_SUPPORTED, "the libcrypt of this system lacks bcrypt");
    (void)buf_printf(cluster_folder_add(f, cluster_folder_text(f, "%s.password", name)), "%s\n",
                     password);
    return 0;
}

static int user_append(struct cluster_folder *f, cJSON *users, const struct cluster_user *u,
                       struct err_text *why)
{
    const char *hash = NULL;
    struct perms perms;

    if (!cluster_text_is_of(u->name, NAME_CHARACTERS "@"))
        return err_set(why, ERR_INVALID, "a name has only letters, digits and characters of ._-@");
    if (u->database && !cluster_text_is_of(u->database, NAME_CHARACTERS "*?"))
        return err_set(why, ERR_INVALID, "-database must be the name of a database, or a pattern");
    if (user_find(users, u->name))
        return err_set(
            why, ERR_EXISTS,
            "the user %s exists: choose another name, or edit its permissions in users.json",
            u->name);
    int rc = perms_parse(f, u, &perms, why);
    rc = rc ? rc : password_add(f, u->name, &hash, why);
    if (rc != 0)
        return rc;
    const char *rights = cluster_folder_text(f, "\"perms\":[%s]", perms.plain);
    if (u->database)
        rights = cluster_folder_text(f, "%s,\"databases\":{\"%s\":[%s]}", rights, u->database,
                                     perms.of_database);
    if (u->database && !strpbrk(u->database, "*?"))
        rights = cluster_folder_text(f, "%s,\"default_database\":\"%s\"", rights, u->database);
    cJSON *user = cJSON_Parse(cluster_folder_text(f, "{\"username\":\"%s\",\"password\":\"%s\",%s}",
                                                  u->name, hash, rights));
    return cJSON_AddItemToArray(users, user) ? 0 : err_set(why, ERR_NOMEM, "out of memory");
}

/* The nodes have to send the password of `node`, so it cannot be a hash. */
int cluster_users_create(struct cluster_folder *f, struct err_text *why)
{
    const struct cluster_user admin = {.name = "admin", .perms = "all"};
    cJSON *users = cJSON_Parse(cluster_folder_text(
        f,
        "[{\"username\":\"*\",\"perms\":[\"ready\"]},"
        "{\"username\":\"node\",\"password\":\"%s\",\"perms\":[\"join\",\"join-read-only\","
        "\"remove\"]}]",
        cluster_folder_random(f, PASSWORD_BYTES)));
    int rc = users ? user_append(f, users, &admin, why) : err_set(why, ERR_NOMEM, "out of memory");

    rc = rc ? rc : users_write(f, users, cluster_folder_add(f, "users.json"), why);
    cJSON_Delete(users);
    return rc;
}

int cluster_user_add(struct cluster_folder *f, const struct cluster_user *user,
                     struct err_text *why)
{
    cJSON *users = NULL;
    int rc = users_read(f, &users, why);

    rc = rc ? rc : user_append(f, users, user, why);
    rc = rc ? rc : users_write(f, users, cluster_folder_replace(f, "users.json"), why);
    cJSON_Delete(users);
    return rc;
}

int cluster_user_remove(struct cluster_folder *f, const char *name, struct err_text *why)
{
    cJSON *users = NULL;
    int rc = users_read(f, &users, why);

    if (rc == 0 && strcmp(name, "node") == 0)
        rc = err_set(why, ERR_INVALID, "the nodes need the user node to join the cluster");
    if (rc == 0 && !user_find(users, name))
        rc = err_set(why, ERR_NOT_FOUND, "%s/users.json has no user %s", f->path, name);
    for (cJSON *user; rc == 0 && (user = user_find(users, name));)
        cJSON_Delete(cJSON_DetachItemViaPointer(users, user));
    rc = rc ? rc : users_write(f, users, cluster_folder_replace(f, "users.json"), why);
    cJSON_Delete(users);
    return rc;
}
