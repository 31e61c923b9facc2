/* objstore_dir.c — stores backups in a local or mounted directory
 * (reference/backups.md, "Object stores" and "The export"). Each file is written under a temporary
 * name, synced, then renamed.
 *
 *   NAME                            the backup; its version is its size and checksum
 *   .NAME..mark-VERSION-CLUSTER-ID  empty. It is created before the rename, so a crash never leaves
 *                                   a backup whose cluster is unknown.
 *   .NAME..part-RANDOM              an upload in progress
 *   METADATA.json                   describes the last backup in the directory, as in rqlite
 *
 * An upload creates its part file, removes those of other uploads, and only then compares the
 * version. So of two concurrent uploads, either the earlier one cannot rename its file, or the
 * later one sees the new version. Unlike with a lock, a paused process does not block others. */
#include "objstore_int.h"

#include <rq/json.h>
#include <rq/json/fields.h>
#include <rq/util/crc.h>
#include <rq/util/probe.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { PATH_BYTES = 4096, NAME_BYTES = 1024, STEP_BYTES = 1024 * 1024, REST_MAX_MS = 200 };
static const char metadata_name[] = "METADATA.json";

static int path_make(char path[PATH_BYTES], const char *dir, const char *name, const char *end)
{
    int len = snprintf(path, PATH_BYTES, "%s/%s%s", dir, name, end);
    return len < PATH_BYTES ? 0 : ERR_TOO_BIG;
}

/* Give the complete file `from` its final name, durably. */
static int settle(struct env *e, const char *dir, const char *from, const char *to)
{
    int rc = env_file_rename(e, from, to);
    PROBE(BACKUP_RENAMED, rc == 0);
    return rc ? rc : env_dir_sync(e, dir);
}

/* A file can have its final name although its upload failed or crashed at the sync in settle. A
 * writer does not upload again what it finds, so it first makes the names durable. */
static int names_sync(struct objstore *s, const char *dir)
{
    return s->dir.writes ? env_dir_sync(s->env, dir) : 0;
}

/* The directory may be on the disk of the node's log, whose syncs wait for earlier large
 * ones. So each step is synced, followed by a pause of the same duration. */
int objstore_file_copy(struct env_file *from, uint64_t bytes, struct env_file *to, uint32_t *sum,
                       const struct objstore_limits *l)
{
    uint8_t *step = mem_alloc(STEP_BYTES);
    int rc = step ? 0 : ERR_NOMEM;
    for (uint64_t at = 0; rc == 0 && at < bytes;) {
        size_t got = 0;
        uint64_t began_ns = env_now_ns(l->env);
        if (atomic_load(l->cancel))
            rc = ERR_CANCELED;
        else
            rc = env_file_read(from, step, STEP_BYTES, at, &got);
        if (rc == 0 && got == 0)
            rc = ERR_IO;
        if (rc == 0 && to)
            rc = env_file_write(to, step, got, at);
        if (rc == 0 && sum)
            *sum = crc32c(*sum, step, got);
        at += got;
        if (rc == 0 && to && at < bytes) {
            rc = env_file_sync(to);
            uint64_t ms = (env_now_ns(l->env) - began_ns) / ENV_MS_NS;
            (void)objstore_pause(ms < REST_MAX_MS ? ms : REST_MAX_MS, l);
        }
    }
    mem_free(step);
    return rc;
}

/* ---- the hidden files of a backup -------------------------------------------------------------
 */

struct listing {
    char prefix[NAME_BYTES];
    struct buf names; /* of the files with that prefix, each with its NUL */
};

static void listing_visit(void *ctx, const char *name)
{
    struct listing *g = ctx;
    if (strncmp(name, g->prefix, strlen(g->prefix)) == 0)
        (void)buf_append(&g->names, name, strlen(name) + 1);
}

/* Lists the files ".NAME..KIND-REST…". Call buf_fini for g->names, also after an error. */
static int listing_make(struct objstore *s, const char *kind, const char *rest, struct listing *g)
{
    (void)snprintf(g->prefix, sizeof(g->prefix), ".%s..%s-%s", s->dir.name, kind, rest);
    buf_init(&g->names, OBJSTORE_ANSWER_MAX);
    int rc = env_dir_list(s->env, s->dir.dir, listing_visit, g);
    return rc && rc != ERR_NOT_FOUND ? rc : g->names.failed;
}

/* Removes the listed files, except the one at the path `keep`. */
static int listing_remove(struct objstore *s, const struct listing *g, const char *keep)
{
    char path[PATH_BYTES];
    const char *names = (const char *)buf_slice(&g->names).data;
    for (size_t at = 0; at < buf_len(&g->names); at += strlen(names + at) + 1) {
        int rc = path_make(path, s->dir.dir, names + at, "");
        if (rc == 0 && strcmp(path, keep) != 0)
            rc = env_file_remove(s->env, path);
        if (rc != 0 && rc != ERR_NOT_FOUND)
            return rc;
    }
    return 0;
}

static int part_create(struct objstore *s, char path[PATH_BYTES], struct env_file **out)
{
    int len = snprintf(path, PATH_BYTES, "%s/.%s..part-%016llx", s->dir.dir, s->dir.name,
                       (unsigned long long)env_random_u64(s->env));
    if (len < PATH_BYTES)
        return env_file_open(s->env, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, out);
    return ERR_TOO_BIG;
}

static int mark_create(struct objstore *s, const char *version, const struct objstore_mark *mark,
                       char path[PATH_BYTES])
{
    struct env_file *f = NULL;
    int len = snprintf(path, PATH_BYTES, "%s/.%s..mark-%s-%s-%s", s->dir.dir, s->dir.name, version,
                       mark->cluster, mark->id);
    int rc = len < PATH_BYTES ? env_file_open(s->env, path, ENV_FILE_CREATE, &f) : ERR_TOO_BIG;
    env_file_close(f);
    return rc ? rc : env_dir_sync(s->env, s->dir.dir);
}

/* Several marks of one version describe equal content, so any of them is correct. */
static int mark_find(struct objstore *s, struct objstore_found *out)
{
    struct listing g;
    char rest[OBJSTORE_VERSION_MAX + 1];
    (void)snprintf(rest, sizeof(rest), "%s-", out->version);
    int rc = listing_make(s, "mark", rest, &g);
    if (rc == 0 && buf_len(&g.names) > 0 &&
        sscanf((const char *)buf_slice(&g.names).data + strlen(g.prefix), "%63[^-]-%63s",
               out->mark.cluster, out->mark.id) != 2)
        memset(&out->mark, 0, sizeof(out->mark));
    buf_fini(&g.names);
    return rc;
}

/* ---- METADATA.json --------------------------------------------------------------------------- */

struct metadata {
    struct objstore_mark mark;
    char name[NAME_BYTES];              /* without the directory */
    char version[OBJSTORE_VERSION_MAX]; /* "": written by rqlite */
};

/* If the file is missing or invalid, all texts are empty. */
static void metadata_read(struct objstore *s, struct metadata *out)
{
    char path[PATH_BYTES];
    struct arena a;
    struct buf json;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    buf_init(&json, 2 * OBJSTORE_ANSWER_MAX);
    memset(out, 0, sizeof(*out));
    int rc = path_make(path, s->dir.dir, metadata_name, "");
    if (rc == 0)
        rc = env_file_load(s->env, path, &json, NULL);
    struct json_fields f = {.arena = &a, .rc = rc};
    const struct json_value *root = json_fields_parse(&f, buf_slice(&json));
    const char *name = json_field_text(&f, root, "name");
    const char *version = json_field_text(&f, root, "version");
    out->mark = objstore_mark_read(&f, root, "id", "cluster");
    if (f.rc == 0) {
        (void)text_copy(out->name, sizeof(out->name),
                        slice_str(strrchr(name, '/') ? strrchr(name, '/') + 1 : name));
        (void)text_copy(out->version, sizeof(out->version), slice_str(version));
    }
    buf_fini(&json);
    arena_fini(&a);
}

static int metadata_write(struct objstore *s, const char *backup_path, const char *version,
                          const struct objstore_mark *mark)
{
    char path[PATH_BYTES], part[PATH_BYTES];
    struct json_writer w;
    struct buf text;
    struct env_file *f = NULL;
    buf_init(&text, 4 * PATH_BYTES);
    json_writer_init(&w, &text, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "id", mark->id);
    json_put_text(&w, "cluster", mark->cluster);
    json_put_i64(&w, "timestamp", env_wall_ns(s->env) / (int64_t)ENV_MS_NS);
    json_put_text(&w, "name", backup_path);
    json_put_text(&w, "version", version);
    json_object_end(&w);
    int rc = text.failed ? text.failed : path_make(path, s->dir.dir, metadata_name, "");
    if (rc == 0)
        rc = part_create(s, part, &f);
    if (rc == 0)
        rc = env_file_write(f, buf_slice(&text).data, buf_len(&text), 0);
    if (rc == 0)
        rc = env_file_sync(f);
    env_file_close(f);
    if (rc == 0)
        rc = settle(s->env, s->dir.dir, part, path);
    buf_fini(&text);
    return rc;
}

/* ---- the backup ------------------------------------------------------------------------------ */

static void version_make(uint64_t bytes, uint32_t sum, char out[OBJSTORE_VERSION_MAX])
{
    (void)snprintf(out, OBJSTORE_VERSION_MAX, "%llux%08x", (unsigned long long)bytes,
                   (unsigned)sum);
}

/* The version depends only on the content, so it stays valid if the directory is copied. */
static int version_read(struct objstore *s, const char *name, struct objstore_found *out,
                        const struct objstore_limits *l)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;
    struct env_file *f = NULL;
    uint64_t bytes = 0;
    uint32_t sum = 0;
    int rc = path_make(path, s->dir.dir, name, "");
    if (rc == 0)
        rc = env_file_stat(s->env, path, &facts);
    if (rc != 0)
        return rc == ERR_NOT_FOUND ? 0 : rc;
    if (facts.size != s->dir.summed.size || facts.inode != s->dir.summed.inode ||
        facts.changed_ns != s->dir.summed.changed_ns) {
        rc = env_file_open(s->env, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &f);
        if (rc == 0)
            rc = env_file_size(f, &bytes);
        if (rc == 0)
            rc = objstore_file_copy(f, bytes, NULL, &sum, l);
        env_file_close(f);
        if (rc == 0)
            rc = names_sync(s, s->dir.dir);
        if (rc != 0)
            return rc;
        s->dir.summed = facts;
        s->dir.sum = sum;
    }
    out->exists = true;
    version_make(facts.size, s->dir.sum, out->version);
    return 0;
}

/* Returns true if both are the configured name with a time before it. */
static bool both_have_times(const struct objstore *s, const char *a, const char *b)
{
    size_t len = strlen(a), time_len = len - strlen(s->dir.name);
    return time_len > 0 && strlen(b) == len && strcmp(a + time_len, b + time_len) == 0;
}

static int dir_stat(struct objstore *s, const char *name, struct objstore_found *out,
                    const struct objstore_limits *l, struct err_text *why)
{
    struct metadata last;
    int rc = version_read(s, name, out, l);
    if (rc == 0 && out->exists)
        rc = mark_find(s, out);
    if (rc != 0)
        return err_set(why, rc, "%s/%s: %s", s->dir.dir, name, err_text_of(rc));
    if (out->mark.id[0] != '\0')
        return 0;
    metadata_read(s, &last);
    if (out->exists ? strcmp(last.name, name) == 0 &&
                          (last.version[0] == '\0' || strcmp(last.version, out->version) == 0)
                    : both_have_times(s, name, last.name))
        out->mark = last.mark;
    return 0;
}

/* Writes the complete backup to a new part file, and ends all other uploads. */
static int part_write(struct objstore *s, const struct objstore_put *p, char part[PATH_BYTES],
                      char version[OBJSTORE_VERSION_MAX], const struct objstore_limits *l)
{
    struct listing others;
    struct env_file *to = NULL;
    uint32_t sum = 0;
    int rc = part_create(s, part, &to);
    if (rc != 0)
        return rc;
    rc = listing_make(s, "part", "", &others);
    if (rc == 0)
        rc = listing_remove(s, &others, part);
    buf_fini(&others.names);
    if (rc == 0)
        rc = objstore_file_copy(p->file, p->bytes, to, &sum, l);
    if (rc == 0)
        rc = env_file_sync(to);
    env_file_close(to);
    version_make(p->bytes, sum, version);
    return rc;
}

/* A former leader may finish a backup with a time in its name after its successor. */
static bool metadata_is_newer(struct objstore *s, const struct objstore_put *p)
{
    struct metadata last;
    metadata_read(s, &last);
    return both_have_times(s, p->name, last.name) && strcmp(last.name, p->name) > 0;
}

static int backup_put(struct objstore *s, const struct objstore_put *p,
                      const struct objstore_limits *l)
{
    char path[PATH_BYTES], part[PATH_BYTES] = "", mark[PATH_BYTES] = "",
                           version[OBJSTORE_VERSION_MAX];
    struct objstore_found now = {.exists = false};
    struct listing old_marks;
    int rc = listing_make(s, "mark", "", &old_marks);
    bool keeps_name = strcmp(p->name, s->dir.name) == 0;
    if (rc == 0)
        rc = path_make(path, s->dir.dir, p->name, "");
    if (rc == 0 && s->dir.needs_creation) {
        rc = env_dir_create(s->env, s->dir.dir);
        s->dir.needs_creation = rc != 0;
    }
    if (rc == 0)
        rc = part_write(s, p, part, version, l);
    if (rc == 0)
        rc = version_read(s, p->name, &now, l);
    if (rc == 0 && !objstore_is_unchanged(&now, p->expected))
        rc = ERR_STALE;
    if (rc == 0 && keeps_name)
        rc = mark_create(s, version, p->mark, mark);
    if (rc == 0 && (rc = settle(s->env, s->dir.dir, part, path)) == ERR_NOT_FOUND)
        rc = ERR_STALE; /* a later upload has removed the part file */
    if (rc != 0 && part[0] != '\0')
        (void)!env_file_remove(s->env, part);
    if (rc == 0 && keeps_name)
        rc = listing_remove(s, &old_marks, mark);
    buf_fini(&old_marks.names);
    /* after the file: METADATA.json never refers to a missing backup */
    return rc || metadata_is_newer(s, p) ? rc : metadata_write(s, path, version, p->mark);
}

/* ---- other operations ------------------------------------------------------------------------ */

/* The sync fails if the directory has vanished. env_dir_create would create it again. */
static int archive_create(struct objstore *s, const char *folder)
{
    int rc = s->dir.needs_creation ? 0 : env_dir_sync(s->env, s->dir.dir);
    if (rc == 0)
        rc = env_dir_create(s->env, folder);
    if (rc == 0)
        s->dir.needs_creation = false;
    return rc;
}

/* Two nodes never write the same name of the archive. */
static int archive_put(struct objstore *s, const struct objstore_put *p,
                       const struct objstore_limits *l)
{
    char folder[PATH_BYTES], path[PATH_BYTES], part[PATH_BYTES];
    struct env_file *to = NULL;
    int rc = path_make(path, s->dir.dir, p->name, "");
    if (rc == 0) /* the archive, or its subfolder */
        (void)snprintf(folder, sizeof(folder), "%.*s", (int)(strrchr(path, '/') - path), path);
    if (rc == 0)
        rc = path_make(part, s->dir.dir, p->name, ".part");
    if (rc == 0 && !s->dir.has_archive)
        rc = archive_create(s, folder);
    if (rc != 0)
        return rc;
    s->dir.has_archive = true;
    (void)!env_file_remove(s->env, part);
    rc = env_file_open(s->env, part, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &to);
    if (rc == ERR_NOT_FOUND && archive_create(s, folder) == 0)
        rc = env_file_open(s->env, part, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &to);
    if (rc == 0)
        rc = objstore_file_copy(p->file, p->bytes, to, NULL, l);
    if (rc == 0)
        rc = env_file_sync(to);
    env_file_close(to);
    if (rc == 0)
        rc = settle(s->env, folder, part, path);
    if (rc != 0)
        (void)!env_file_remove(s->env, part);
    return rc;
}

static int dir_put(struct objstore *s, const struct objstore_put *p,
                   const struct objstore_limits *l, struct err_text *why)
{
    int rc = p->archive ? archive_put(s, p, l) : backup_put(s, p, l);
    return rc ? err_set(why, rc, "%s/%s: %s", s->dir.dir, p->name, err_text_of(rc)) : 0;
}

static int dir_get(struct objstore *s, const char *name, struct objstore_download *d,
                   struct err_text *why)
{
    char path[PATH_BYTES] = "";
    struct env_file *from = NULL;
    uint8_t *step = mem_alloc(STEP_BYTES);
    int rc = step ? path_make(path, s->dir.dir, name, "") : ERR_NOMEM;
    if (rc == 0)
        rc = env_file_open(s->env, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &from);
    if (rc == 0)
        rc = env_file_size(from, &d->total);
    while (rc == 0 && d->bytes < d->total) {
        size_t got = 0;
        if (atomic_load(d->limits.cancel))
            rc = ERR_CANCELED;
        else
            rc = env_file_read(from, step, STEP_BYTES, d->bytes, &got);
        if (rc == 0)
            rc = got > 0 ? objstore_download_write(d, slice_of(step, got)) : ERR_IO;
    }
    mem_free(step);
    env_file_close(from);
    return rc ? err_set(why, rc, "%s: %s", path, err_text_of(rc)) : 0;
}

static int dir_remove(struct objstore *s, const char *name, const struct objstore_limits *l,
                      struct err_text *why)
{
    char path[PATH_BYTES];
    int rc = path_make(path, s->dir.dir, name, "");
    if (rc == 0)
        rc = env_file_remove(l->env, path);
    return rc ? err_set(why, rc, "%s: %s", path, err_text_of(rc)) : 0;
}

static void name_listed(void *ctx, const char *name)
{
    const struct objstore_visitor *v = ctx;
    v->visit(v->ctx, slice_str(name));
}

static int dir_list(struct objstore *s, struct objstore_selection selection, struct buf *token,
                    struct objstore_visitor v, const struct objstore_limits *l,
                    struct err_text *why)
{
    char path[PATH_BYTES];
    (void)token;
    int rc = path_make(path, s->dir.dir, selection.folder, "");
    if (rc == 0)
        rc = names_sync(s, path);
    if (rc == 0)
        rc = env_dir_list(l->env, path, name_listed, &v);
    /* A directory that has vanished, such as one on a volume that is not mounted, can return. If it
     * counted as empty, the archive would begin anew and leave a gap. */
    if (rc == ERR_NOT_FOUND && !s->dir.needs_creation && names_sync(s, s->dir.dir) == ERR_NOT_FOUND)
        return err_set(why, ERR_IO, "the directory %s is missing: mount or create it", s->dir.dir);
    return rc && rc != ERR_NOT_FOUND ? err_set(why, rc, "%s: %s", path, err_text_of(rc)) : 0;
}

/* A full disk is no error of the configuration. */
int objstore_dir_write_test(struct objstore *s, struct err_text *why)
{
    char path[PATH_BYTES] = "";
    struct env_file *f = NULL;
    int rc = env_dir_create(s->env, s->dir.dir);
    s->dir.needs_creation = rc != 0;
    if (rc != 0 && rc != ERR_NOSPC)
        return err_set(why, rc, "failed to create directory %s: %s", s->dir.dir, err_text_of(rc));
    if (rc == 0)
        rc = part_create(s, path, &f);
    if (rc == 0)
        rc = env_file_write(f, "", 1, 0);
    env_file_close(f);
    if (path[0] != '\0')
        (void)!env_file_remove(s->env, path); /* an upload of another node may have removed it */
    if (rc && rc != ERR_NOSPC)
        return err_set(why, rc, "failed to test writing to directory %s: %s", s->dir.dir,
                       err_text_of(rc));
    return 0;
}

static int dir_open(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                    struct err_text *why)
{
    struct json_fields f = {.arena = &s->arena, .why = why};

    s->dir.dir = json_field_text(&f, sub, "dir");
    s->dir.name = json_field_text(&f, sub, "name");
    if (f.rc != 0)
        return f.rc;
    if (s->dir.dir[0] != '/')
        return config_refuse(why, sub, "dir", "directory path must be absolute: %s", s->dir.dir);
    if (s->dir.name[0] == '\0' || strchr(s->dir.name, '/') || strchr(s->dir.name, '\\') ||
        strstr(s->dir.name, ".."))
        return config_refuse(
            why, sub, "name",
            "invalid file parameter: %s (must be a simple filename without path separators)",
            s->dir.name);
    if (text_is_one_of(slice_str(s->dir.name), metadata_name))
        return config_refuse(
            why, sub, "name",
            "invalid file parameter: %s is reserved for internal use; choose another name",
            s->dir.name);
    (void)snprintf(s->destination, sizeof(s->destination), "dir:%s, file:%s", s->dir.dir,
                   s->dir.name);
    s->name = s->dir.name;
    s->dir.writes = use == OBJSTORE_BACKUP || use == OBJSTORE_LIST;
    if (use == OBJSTORE_BACKUP) /* otherwise the first upload tries again, and reports why */
        s->dir.needs_creation = env_dir_create(s->env, s->dir.dir) != 0;
    return 0;
}

static const struct config_key sub_keys[] = {
    {.name = "dir", .type = CONFIG_TEXT},
    {.name = "name", .type = CONFIG_TEXT},
    {},
};

const struct objstore_kind objstore_dir = {
    .type = "file",
    .keys = sub_keys,
    .open = dir_open,
    .put = dir_put,
    .stat = dir_stat,
    .get = dir_get,
    .remove = dir_remove,
    .list = dir_list,
};
