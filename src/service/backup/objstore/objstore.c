/* objstore.c — public functions: reads the configuration file, and transfers files to and from the
 * object store. */
#include "objstore_int.h"

#include <rq/http.h>
#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { RESTORE_TIMEOUT_S = 30, CONDITIONS_TEST_S = 5, FINGERPRINT_DIGITS = 16 };
enum { PART_BYTES = 16 * 1024 * 1024 };
static const char *const key_files[] = {[AGE_RECIPIENTS] = "age_recipients_file",
                                        [AGE_IDENTITIES] = "age_identity_file"};

/* ---- configuration --------------------------------------------------------------------------- */

/* One file may serve backup and restore, so the keys of both are known. */
static const struct config_key root_keys[] = {
    {.name = "version", .type = CONFIG_INTEGER},
    {.name = "type", .type = CONFIG_TEXT},
    {.name = "sub", .type = CONFIG_OBJECT},
    {.name = "interval", .type = CONFIG_DURATION},
    {.name = "export", .type = CONFIG_BOOL},
    {.name = "vacuum", .type = CONFIG_BOOL},
    {.name = "no_compress", .type = CONFIG_BOOL},
    {.name = "timestamp", .type = CONFIG_BOOL},
    {.name = "replace", .type = CONFIG_TEXT},
    {.name = "timeout", .type = CONFIG_DURATION},
    {.name = "continue_on_failure", .type = CONFIG_BOOL},
    {.name = "age_recipients_file", .type = CONFIG_TEXT},
    {.name = "age_identity_file", .type = CONFIG_TEXT},
    {.name = "verify_interval", .type = CONFIG_DURATION},
    {.name = "verify_bytes_per_second", .type = CONFIG_INTEGER},
    {.name = "archive", .type = CONFIG_BOOL},
    {.name = "archive_allow_plaintext", .type = CONFIG_BOOL},
    {.name = "archive_retention", .type = CONFIG_DURATION},
    {.name = "archive_grace_period", .type = CONFIG_DURATION},
    {.name = "archive_piece_size", .type = CONFIG_INTEGER},
    {.name = "archive_interval", .type = CONFIG_DURATION},
    {.name = "archive_snapshot_interval", .type = CONFIG_DURATION},
    {.name = "archive_backlog_size", .type = CONFIG_INTEGER},
    {.name = "archive_merge_count", .type = CONFIG_INTEGER},
    {},
};
static const struct objstore_kind *const kinds[] = {&objstore_s3, &objstore_gcs, &objstore_dir,
                                                    NULL};

static int merge_count_read(const struct json_value *root, struct objstore_config *c,
                            struct err_text *why)
{
    enum { COUNT = 360, COUNT_MAX = 10000 };
    const int64_t count = config_number(root, "archive_merge_count", COUNT);

    if (count < 0 || count == 1 || count > COUNT_MAX)
        return config_refuse(why, root, "archive_merge_count",
                             "archive_merge_count must be 0, or from 2 to %d", COUNT_MAX);
    c->archive_merge_count = (uint64_t)count;
    return 0;
}

static int archive_read(const struct json_value *root, struct objstore_config *c,
                        struct err_text *why)
{
    enum { DAY_S = 24 * 3600 };
    const struct {
        const char *key;
        int64_t *to, default_s;
    } rows[] = {{"archive_interval", &c->archive_interval_ns, 10},
                {"archive_snapshot_interval", &c->archive_snapshot_ns, DAY_S},
                {"archive_retention", &c->archive_retention_ns, OBJSTORE_RETENTION_S}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        *rows[i].to = config_number(root, rows[i].key, rows[i].default_s * (int64_t)ENV_S_NS);
        if (*rows[i].to < 10 * (int64_t)ENV_MS_NS)
            return config_refuse(why, root, rows[i].key, "%s must be at least 10ms", rows[i].key);
    }
    if (c->archive_retention_ns / c->archive_interval_ns +
            c->archive_snapshot_ns / c->archive_interval_ns +
            c->archive_retention_ns / c->archive_snapshot_ns >
        OBJSTORE_ARCHIVE_OBJECTS_MAX)
        return config_refuse(why, root, "archive_interval",
                             "the archive could exceed %d objects: raise archive_interval or "
                             "lower archive_retention",
                             OBJSTORE_ARCHIVE_OBJECTS_MAX);
    return merge_count_read(root, c, why);
}

/* Without segments, each interval adds a manifest and at least one image. */
static int retention_read(const struct json_value *root, struct objstore_config *c,
                          struct err_text *why)
{
    static const char *const of_segments[] = {"archive_interval", "archive_snapshot_interval",
                                              "archive_backlog_size", "archive_merge_count", NULL};

    for (const char *const *key = of_segments; *key; key++)
        if (json_field(root, *key) && !json_field(root, "archive"))
            return config_refuse(why, root, *key,
                                 "%s has no effect without the log archive: add \"archive\": "
                                 "true, or remove it",
                                 *key);
    c->archive_retention_ns = config_number(root, "archive_retention", 0);
    if (c->archive_retention_ns < 0)
        return config_refuse(why, root, "archive_retention",
                             "archive_retention must not be negative");
    if (c->archive_retention_ns / c->interval_ns > OBJSTORE_ARCHIVE_OBJECTS_MAX / 2)
        return config_refuse(
            why, root, "archive_retention",
            "the archive could exceed %d objects: raise interval or lower archive_retention",
            OBJSTORE_ARCHIVE_OBJECTS_MAX);
    return 0;
}

static int size_get(const struct json_value *root, const char *key, uint64_t *out,
                    struct err_text *why)
{
    enum { BYTES_MIN = 4096 };
    const int64_t bytes = config_number(root, key, (int64_t)*out);

    if (bytes < BYTES_MIN)
        return config_refuse(why, root, key, "%s must be a number of at least %d", key, BYTES_MIN);
    *out = (uint64_t)bytes;
    return 0;
}

/* Milliseconds or seconds, read as nanoseconds, would remove the history. */
static int period_check(const struct json_value *root, const char *key, int64_t interval_ns,
                        struct err_text *why)
{
    const int64_t ns = config_number(root, key, 0);

    if (ns <= 0 || ns >= interval_ns || json_field(root, key)->kind != JSON_VALUE_NUMBER)
        return 0;
    return config_refuse(why, root, key,
                         "%s is shorter than interval, because a bare number counts nanoseconds: "
                         "write it with its unit, such as \"168h\"",
                         key);
}

static int snapshots_read(const struct json_value *root, struct objstore_config *c,
                          struct err_text *why)
{
    enum { GRACE_S = 72 * 3600, PIECE_MIB = 64, BACKLOG_MIB = 2048 };

    c->archive_piece_bytes = (uint64_t)PIECE_MIB << 20;
    c->archive_backlog_bytes = (uint64_t)BACKLOG_MIB << 20;
    c->omits_retention = !json_field(root, "archive_retention");
    c->archive_grace_ns = config_number(root, "archive_grace_period", GRACE_S * (int64_t)ENV_S_NS);
    int rc = size_get(root, "archive_piece_size", &c->archive_piece_bytes, why);
    if (rc == 0)
        rc = size_get(root, "archive_backlog_size", &c->archive_backlog_bytes, why);
    if (rc == 0)
        rc = period_check(root, "archive_retention", c->interval_ns, why);
    if (rc == 0)
        rc = period_check(root, "archive_grace_period", c->interval_ns, why);
    if (rc != 0)
        return rc;
    if (c->archive_grace_ns < 0)
        return config_refuse(why, root, "archive_grace_period",
                             "archive_grace_period must not be negative");
    return c->archive ? archive_read(root, c, why) : retention_read(root, c, why);
}

/* At a lower rate, the pause after one part of a response would count as a stalled connection. */
static int verify_read(const struct json_value *root, struct objstore_config *c,
                       struct err_text *why)
{
    enum {
        INTERVAL_S = 24 * 3600,
        INTERVAL_MIN_MS = 100,
        RATE = 10 * 1000 * 1000,
        RATE_MIN = 100 * 1000
    };
    const int64_t rate = config_number(root, "verify_bytes_per_second", RATE);

    if (rate < RATE_MIN)
        return config_refuse(why, root, "verify_bytes_per_second",
                             "verify_bytes_per_second must be a number of at least %d", RATE_MIN);
    c->verify_bytes_per_s = (uint64_t)rate;
    c->verify_interval_ns = config_number(root, "verify_interval", INTERVAL_S * (int64_t)ENV_S_NS);
    if (c->verify_interval_ns != 0 && c->verify_interval_ns < INTERVAL_MIN_MS * (int64_t)ENV_MS_NS)
        return config_refuse(why, root, "verify_interval",
                             "verify_interval must be 0, or at least %dms", INTERVAL_MIN_MS);
    return 0;
}

static bool has_restore_settings(enum objstore_use use)
{
    return use == OBJSTORE_RESTORE || use == OBJSTORE_INSPECT || use == OBJSTORE_INSPECT_OWN_KEYS;
}

static int backup_settings_read(const struct json_value *root, struct objstore_config *c,
                                struct err_text *why)
{
    const struct slice replace = slice_str(config_text(root, "replace"));

    if (c->interval_ns <= 0)
        return config_refuse(why, root, "interval",
                             "invalid interval: set \"interval\" to a duration such as \"15m\"");
    if (replace.len > 0 && (replace.len != FINGERPRINT_DIGITS || !hex_parse(replace, &c->replace)))
        return config_refuse(why, root, "replace",
                             "replace must be the 16 digits that the refused upload names");
    if (c->timestamp && !c->exports)
        return config_refuse(
            why, root, "timestamp",
            "timestamp needs the export: to keep earlier snapshots, set archive_retention");
    return snapshots_read(root, c, why);
}

static int settings_read(const struct json_value *root, enum objstore_use use,
                         struct objstore_config *c, struct err_text *why)
{
    *c = (struct objstore_config){
        .vacuum = config_bool(root, "vacuum"),
        .no_compress = config_bool(root, "no_compress"),
        .exports = !json_field(root, "export") || config_bool(root, "export"),
        .timestamp = config_bool(root, "timestamp"),
        .archive = config_bool(root, "archive"),
        .archive_allow_plaintext = config_bool(root, "archive_allow_plaintext"),
        .continue_on_failure = config_bool(root, "continue_on_failure"),
        .interval_ns = config_number(root, "interval", 0),
        .timeout_ns = config_number(root, "timeout", 0),
    };
    if (c->timeout_ns == 0) /* also in rqlite */
        c->timeout_ns = RESTORE_TIMEOUT_S * (int64_t)ENV_S_NS;
    if (c->timeout_ns < 0)
        return config_refuse(why, root, "timeout", "invalid timeout: it must not be negative");
    const int rc = verify_read(root, c, why);
    return rc != 0 || has_restore_settings(use) ? rc : backup_settings_read(root, c, why);
}

static int keys_read(struct env *e, const struct json_value *root, enum age_key_kind kind,
                     struct age_keys *out, struct err_text *why)
{
    const char *key = key_files[kind], *path = config_text(root, key);
    struct err_text reason = {""};
    struct buf text;
    if (path[0] == '\0')
        return config_refuse(why, root, key, "%s is missing or empty", key);
    if (strstr(path, "AGE-SECRET-KEY-")) /* the error of the file would put it into the log */
        return config_refuse(why, root, key, "%s must be a path, not a key", key);
    buf_init(&text, OBJSTORE_CONFIG_MAX);
    int rc = env_file_load(e, path, &text, &reason);
    if (rc == 0)
        rc = age_keys_parse(buf_slice(&text), kind, out, &reason);
    buf_wipe(&text);
    if (rc != 0)
        (void)config_refuse(why, root, key, "%s: %.300s", key, reason.text);
    return rc;
}

/* The identity file may be named for restores, but be absent from the nodes. */
static int keys_compare(struct env *e, const struct json_value *root,
                        const struct age_keys *recipients, struct err_text *why)
{
    struct age_keys identities = {.count = 0};
    const bool differ = keys_read(e, root, AGE_IDENTITIES, &identities, NULL) == 0 &&
                        !age_keys_match(&identities, recipients);

    mem_wipe(&identities, sizeof(identities));
    if (!differ)
        return 0;
    return config_refuse(why, root, key_files[AGE_IDENTITIES],
                         "no key of age_identity_file belongs to a key of age_recipients_file, so "
                         "the backups could not be decrypted: `age-keygen -y FILE` prints the "
                         "public keys of an identity file");
}

/* Either key turns encryption on, so that an incomplete configuration never stores plaintext. */
static int encryption_read(struct env *e, const struct json_value *root, enum objstore_use use,
                           struct objstore_config *c, struct err_text *why)
{
    const bool has_identities = json_field(root, key_files[AGE_IDENTITIES]) != NULL;
    if (!has_identities &&
        (use == OBJSTORE_INSPECT || !json_field(root, key_files[AGE_RECIPIENTS])))
        return 0;
    const bool may_download = use != OBJSTORE_BACKUP && use != OBJSTORE_LIST;
    if (use == OBJSTORE_RESTORE || (may_download && has_identities)) {
        const int rc = keys_read(e, root, AGE_IDENTITIES, &c->identities, why);
        if (rc != 0 && use == OBJSTORE_INSPECT) {
            const struct err_text reason = *why;
            return err_set(why, rc, "%.400s; -identity PATH names another file", reason.text);
        }
        /* The identity file may be named for restores, but be absent from the nodes. */
        if (rc == 0 || use != OBJSTORE_VERIFY)
            return rc;
        c->identities = (struct age_keys){0};
    }
    const int rc = keys_read(e, root, AGE_RECIPIENTS, &c->recipients, why);
    return rc == 0 && !may_download ? keys_compare(e, root, &c->recipients, why) : rc;
}

static const struct objstore_kind *kind_find(const char *type)
{
    for (size_t i = 0; kinds[i]; i++)
        if (strcmp(type, kinds[i]->type) == 0)
            return kinds[i];
    return NULL;
}

static int sub_check(const struct objstore_kind *kind, const struct json_value *sub,
                     struct err_text *why)
{
    for (const struct json_value *m = sub->child; m; m = m->next) {
        for (size_t i = 0; kinds[i] && !config_key_find(kind->keys, m->key); i++) {
            const struct config_key *other = config_key_find(kinds[i]->keys, m->key);
            if (other)
                return config_refuse(why, m, NULL,
                                     "%s is a key of the type %s, not of %s: remove it, or change "
                                     "the type",
                                     other->name, kinds[i]->type, kind->type);
        }
    }
    return config_check(sub, kind->keys, why);
}

int objstore_config_check(const struct json_value *root, struct err_text *why)
{
    const int rc = config_check(root, root_keys, why);

    if (rc != 0)
        return rc;
    const struct objstore_kind *kind = kind_find(config_text(root, "type"));
    const struct json_value *sub = json_field(root, "sub");
    if (config_number(root, "version", 0) > 1)
        return config_refuse(why, root, "version", "invalid version: it must be 1");
    if (!kind)
        return config_refuse(why, root, "type",
                             "unsupported storage type: set \"type\" to s3, gcs or file");
    if (!RQ_HAS_OBJECT_STORES && kind != &objstore_dir)
        return config_refuse(why, root, "type",
                             "the storage type \"%s\" is not supported in this build: use the "
                             "type \"%s\", or build with -DRQ_WITH_OBJECT_STORES=ON",
                             kind->type, objstore_dir.type);
    if (!sub)
        return config_refuse(why, root, "sub", "sub is missing: add the settings of the store");
    return sub_check(kind, sub, why);
}

/* The kinds parse it again, because it can also come from a variable or a profile. */
static int endpoint_check(struct objstore *s, const struct json_value *sub, struct err_text *why)
{
    const char *endpoint = config_text(sub, "endpoint");
    struct err_text reason = {""};

    if (endpoint[0] == '\0')
        return 0;
    const int rc = objstore_endpoint_parse(endpoint, &s->arena, &endpoint, &reason);
    return rc == 0 || rc == ERR_NOMEM ? rc : config_refuse(why, sub, "endpoint", "%s", reason.text);
}

static int bucket_check(const struct json_value *sub, struct err_text *why)
{
    if (!strchr(config_text(sub, "bucket"), '/'))
        return 0;
    return config_refuse(why, sub, "bucket",
                         "bucket must be only the name, without s3://, gs:// or a slash: put a "
                         "folder before the name of the object instead");
}

static int root_read(struct objstore *s, const struct json_value *root, enum objstore_use use,
                     struct objstore_config *config, struct err_text *why)
{
    int rc = objstore_config_check(root, why);

    rc = rc ? rc : settings_read(root, use, config, why);
    if (rc == 0 && use != OBJSTORE_INSPECT_OWN_KEYS)
        rc = encryption_read(s->env, root, use, config, why);
    if (rc != 0)
        return rc;
    s->kind = kind_find(config_text(root, "type"));
    const struct json_value *sub = json_field(root, "sub");
    const int64_t part_bytes = config_number(sub, "part_size", 0);
    if (part_bytes < 0)
        return config_refuse(why, sub, "part_size", "part_size must not be negative");
    s->part_bytes = part_bytes > 0 ? (uint64_t)part_bytes : PART_BYTES;
    if (has_restore_settings(use))
        s->list_timeout_ns = (uint64_t)config->timeout_ns;
    rc = endpoint_check(s, sub, why);
    rc = rc ? rc : bucket_check(sub, why);
    return rc ? rc : s->kind->open(s, sub, use, why);
}

static const char *variable_get(void *ctx, const char *name)
{
    return env_variable(ctx, name);
}

int objstore_parse(struct env *e, struct slice text, enum objstore_use use,
                   struct objstore_config *config, struct objstore **out, struct err_text *why)
{
    const struct config_variables variables = {.get = variable_get, .ctx = e};
    struct objstore *s = mem_zalloc(sizeof(*s));
    struct err_text reason = {""};
    const struct json_value *root;
    if (!s)
        return err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    s->env = e;
    arena_init(&s->arena, 8 * OBJSTORE_CONFIG_MAX);
    int rc = config_parse(text, &variables, &s->arena, &root, &reason);
    if (rc == 0)
        rc = root_read(s, root, use, config, &reason);
    if (rc != 0) {
        (void)err_set(why, rc, "%s", text_or(reason.text, err_text_of(rc)));
        objstore_free(s);
        return rc;
    }
    *out = s;
    return 0;
}

static int file_parse(struct env *e, const char *path, enum objstore_use use,
                      struct objstore_config *config, struct objstore **out, struct err_text *why)
{
    bool backup = use != OBJSTORE_RESTORE;
    struct err_text reason = {""};
    struct buf text;
    buf_init(&text, 2 * OBJSTORE_CONFIG_MAX);
    int rc = env_file_load(e, path, &text, NULL);
    if (rc != 0) {
        (void)err_set(why, rc, "failed to read auto-%s file: %s: %s", backup ? "backup" : "restore",
                      path, err_text_of(rc));
    } else {
        rc = objstore_parse(e, buf_slice(&text), use, config, out, &reason);
        if (rc != 0)
            (void)err_set(why, rc, "failed to %s: %s: %.400s",
                          has_restore_settings(use) ? "create storage client"
                                                    : "parse auto-backup file",
                          path, reason.text);
    }
    buf_fini(&text);
    return rc;
}

/* The arena has room for thousands of changes. Without it, the old text stays. */
static void text_renew(struct objstore *s, const char **text, const char *now)
{
    if (*text && now && strcmp(*text, now) != 0) {
        const char *copy = arena_dup(&s->arena, now, strlen(now));
        *text = copy ? copy : *text;
    }
}

static void credentials_renew(struct objstore *s)
{
    struct objstore_config unused;
    struct objstore *now = NULL;
    struct err_text why;

    if (file_parse(s->env, s->config_path, OBJSTORE_INSPECT_OWN_KEYS, &unused, &now, &why) != 0) {
        env_warn(s->env, "uploader", "the keys of the store cannot be read again: %s", why.text);
    } else if (strcmp(now->destination, s->destination) == 0) {
        text_renew(s, &s->s3.id, now->s3.id);
        text_renew(s, &s->s3.secret, now->s3.secret);
        text_renew(s, &s->gcs.email, now->gcs.email);
        text_renew(s, &s->gcs.private_key, now->gcs.private_key);
    }
    objstore_free(now);
}

int objstore_open(struct env *e, const char *path, enum objstore_use use,
                  struct objstore_config *config, struct objstore **out, struct err_text *why)
{
    struct objstore *s = NULL;
    const int rc = file_parse(e, path, use, config, &s, why);

    if (rc != 0)
        return rc;
    s->config_path = arena_dup(&s->arena, path, strlen(path));
    s->credentials_renew = credentials_renew;
    if (!s->config_path) {
        objstore_free(s);
        return err_set(why, ERR_NOMEM, "failed to read %s: %s", path, err_text_of(ERR_NOMEM));
    }
    *out = s;
    return 0;
}

int objstore_write_test(struct objstore *s, struct err_text *why)
{
    return s->kind == &objstore_dir ? objstore_dir_write_test(s, why) : 0;
}

int objstore_recipients_read(const struct objstore *s, struct age_keys *out, struct err_text *why)
{
    struct objstore_config config;
    struct objstore *now = NULL;
    const int rc = file_parse(s->env, s->config_path, OBJSTORE_LIST, &config, &now, why);

    objstore_free(now);
    if (rc != 0)
        return rc;
    if (config.recipients.count == 0)
        return err_set(why, ERR_INVALID, "only a restart turns the encryption off");
    *out = config.recipients;
    return 0;
}

void objstore_count_stalls(struct objstore *s, atomic_uint *count)
{
    if (s)
        s->stalls = count;
}

void objstore_free(struct objstore *s)
{
    if (!s)
        return;
    objstore_prefetched_drop(s);
    objstore_versions_fini(&s->s3.versions);
    arena_fini(&s->s3.keys.arena);
    mem_free(s->gcs.token);
    arena_fini(&s->arena);
    mem_free(s);
}

const char *objstore_destination(const struct objstore *s)
{
    return s->destination;
}

bool objstore_is_directory(const struct objstore *s)
{
    return s->kind == &objstore_dir;
}

/* ---- transfers ------------------------------------------------------------------------------- */

/* Returns the name of the object with a time, in the new buffer b. Check b->failed. */
static const char *name_make(const struct objstore *s, int64_t wall_ns, struct buf *b)
{
    buf_init(b, 2 * OBJSTORE_DESTINATION_MAX);
    objstore_stamp(b, s->name, wall_ns);
    return text_terminate(b);
}

static void conditions_warn(const struct objstore *s, const char *verb)
{
    env_warn(s->env, "uploader",
             "%s %s conditional writes: two uploads at the same time can end in any order; set "
             "\"timestamp\": true to keep both",
             s->destination, verb);
}

void objstore_conditions_test(struct objstore *s, const atomic_bool *cancel)
{
    char own[32], name[OBJSTORE_MARKS_NAME_MAX];
    struct err_text why = {""};
    if (s->kind != &objstore_s3 || s->conditions_tested)
        return;
    const struct objstore_limits l = {.env = s->env,
                                      .cancel = cancel,
                                      .deadline_ns =
                                          env_now_ns(s->env) + CONDITIONS_TEST_S * ENV_S_NS};
    (void)snprintf(own, sizeof(own), "test-%016llx", (unsigned long long)env_random_u64(s->env));
    int rc = objstore_s3_put_falsely(s, objstore_marks_name(s, own, name), &l, &why);
    if (rc == 0 || rc == ERR_NOT_SUPPORTED)
        conditions_warn(s, rc ? "does not support" : "ignores");
    else if (rc == ERR_STALE)
        env_log(s->env, "uploader", "%s checks conditional writes", s->destination);
    else if (rc == ERR_DENIED || rc == ERR_PROTOCOL)
        env_warn(s->env, "uploader", "cannot test conditional writes: %s", why.text);
    else
        return;
    s->conditions_tested = true;
}

/* A backup with a time in its name is never replaced. */
static bool has_marks(const struct objstore *s, const char *name)
{
    return s->kind == &objstore_s3 && strcmp(name, s->name) == 0;
}

static int stat_named(struct objstore *s, const char *name, struct objstore_found *out,
                      const struct objstore_limits *l, struct err_text *why)
{
    memset(out, 0, sizeof(*out));
    int rc = s->kind->stat(s, name, out, l, why);
    if (rc == 0 && out->exists && out->mark.id[0] == '\0' && has_marks(s, name))
        rc = objstore_marks_find(s, out, l, why);
    if (rc != 0 || !out->exists)
        return rc;
    uint64_t hash = prng_hash(0, out->version, strlen(out->version));
    if (s->kind != &objstore_dir) { /* there the mark is in other files, which may be lost */
        hash = prng_hash(hash, out->mark.id, strlen(out->mark.id));
        hash = prng_hash(hash, out->mark.cluster, strlen(out->mark.cluster));
    }
    out->fingerprint = hash | 2;
    return 0;
}

int objstore_stat(struct objstore *s, int64_t wall_ns, int64_t timeout_ns,
                  struct objstore_found *out, const atomic_bool *cancel, struct err_text *why)
{
    struct objstore_limits l = {
        .env = s->env, .cancel = cancel, .stalls = s->stalls, .timeout_ns = (uint64_t)timeout_ns};
    objstore_limits_renew(&l);
    struct buf b;
    const char *name = name_make(s, wall_ns, &b);
    int rc = b.failed ? b.failed : stat_named(s, name, out, &l, why);
    buf_fini(&b);
    return rc;
}

static int changed(struct err_text *why)
{
    return err_set(
        why, ERR_STALE,
        "another node or program has written the backup in the meantime; it is not replaced");
}

/* The object is also compared before the upload, because some servers ignore conditions. */
static int put_expected(struct objstore *s, const struct objstore_put *p,
                        const struct objstore_limits *l, struct err_text *why)
{
    struct objstore_found now;
    int rc = stat_named(s, p->name, &now, l, why);
    if (rc != 0)
        return rc;
    if (!objstore_is_unchanged(&now, p->expected))
        return changed(why);
    int refusal = s->kind->put(s, p, l, why);
    if (refusal != ERR_STALE && refusal != ERR_NOT_SUPPORTED)
        return refusal;
    rc = stat_named(s, p->name, &now, l, why);
    /* A damaged backup that is being replaced has the same mark. */
    if (rc != 0 ||
        (objstore_mark_equal(&now.mark, p->mark) && !objstore_is_unchanged(&now, p->expected)))
        return rc; /* the response to an earlier attempt was lost */
    if (now.hidden && (refusal == ERR_STALE || strcmp(p->name, s->name) == 0))
        return err_set(why, ERR_DENIED,
                       "the account may not read the backup, so its cluster is unknown and it is "
                       "not replaced; allow reading, or set \"timestamp\": true");
    if (!objstore_is_unchanged(&now, p->expected) || s->kind != &objstore_s3 || s->unconditional)
        return changed(why);
    /* The condition was true and the server has refused it, so it is left out from now on. */
    conditions_warn(s, "does not support");
    s->unconditional = s->conditions_tested = true;
    return s->kind->put(s, p, l, why);
}

static int put_marked(struct objstore *s, const struct objstore_put *p,
                      const struct objstore_limits *l, struct err_text *why)
{
    struct buf old;
    buf_init(&old, OBJSTORE_MARKS_BYTES_MAX);
    int rc = has_marks(s, p->name) ? objstore_marks_add(s, p, &old, l, why) : 0;
    if (rc == 0)
        rc = put_expected(s, p, l, why);
    if (rc == 0)
        objstore_marks_remove(s, buf_slice(&old), l);
    buf_fini(&old);
    return rc;
}

int objstore_put_sum(const struct objstore *s, struct objstore_put *p,
                     const struct objstore_limits *l, struct err_text *why)
{
    const int rc =
        s->kind == &objstore_dir ? 0 : objstore_file_copy(p->file, p->bytes, NULL, &p->sum, l);

    return rc ? err_set(why, rc, "the backup cannot be read: %s", err_text_of(rc)) : 0;
}

int objstore_put(struct objstore *s, const struct objstore_upload *upload,
                 const atomic_bool *cancel, struct err_text *why)
{
    const struct objstore_limits l = {.env = s->env, .cancel = cancel, .stalls = s->stalls};
    struct buf b;
    struct objstore_put p = {.name = name_make(s, upload->wall_ns, &b),
                             .mark = upload->mark,
                             .expected = upload->expected};
    int rc = b.failed ? b.failed : env_file_open(s->env, upload->path, ENV_FILE_READONLY, &p.file);
    if (rc == 0)
        rc = env_file_size(p.file, &p.bytes);
    if (rc != 0)
        (void)err_set(why, rc, "%s: %s", upload->path, err_text_of(rc));
    else
        rc = objstore_put_sum(s, &p, &l, why);
    if (rc == 0)
        rc = put_marked(s, &p, &l, why);
    env_file_close(p.file);
    buf_fini(&b);
    return rc;
}

int objstore_get(struct objstore *s, int64_t wall_ns, const char *path, int64_t timeout_ns,
                 const atomic_bool *cancel, uint64_t *bytes, struct err_text *why)
{
    struct objstore_download d = {
        .path = path,
        .limits = {.env = s->env, .cancel = cancel, .timeout_ns = (uint64_t)timeout_ns}};
    int rc = env_file_open(s->env, path, ENV_FILE_CREATE, &d.file);
    if (rc != 0)
        return err_set(why, rc, "%s: %s", path, err_text_of(rc));
    struct buf b;
    const char *name = name_make(s, wall_ns, &b);
    rc = b.failed ? b.failed : objstore_download_run(s, name, &d, why);
    buf_fini(&b);
    *bytes = d.bytes;
    env_file_close(d.file);
    return rc;
}
