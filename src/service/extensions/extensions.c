/* extensions.c — copies the files of -extensions-path to the data directory, computes their digest
 * and passes them to src/storage/db. The digest is that of the output of `sha256sum *` in that
 * directory.
 */
#include <rq/extensions.h>
#include <rq/util/text.h>

#include <rq/db.h>
#include <rq/unpack.h>
#include <rq/util/hex.h>
#include <rq/util/mem.h>

#include <dlfcn.h>
#include <limits.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    FILES_MAX = 256,
    BYTES_MAX = 256 * 1024 * 1024, /* of all files */
    HEX_BYTES = 2 * SHA256_DIGEST_LENGTH + 1,
    FILE_PATH_BYTES = PATH_MAX + NAME_MAX + 2,
};

struct extensions {
    struct env *env;
    char dir[PATH_MAX];
    uint64_t bytes; /* copied so far */
    uint32_t count;
    struct extension {
        char name[NAME_MAX + 1], sha256[HEX_BYTES];
    } files[FILES_MAX];
    const char *names[FILES_MAX];
};

static void sha256_hex(struct slice bytes, char out[HEX_BYTES])
{
    uint8_t sum[SHA256_DIGEST_LENGTH];

    (void)SHA256(bytes.data, bytes.len, sum);
    *hex_write(slice_of(sum, sizeof(sum)), HEX_LOWER, out) = '\0';
}

static bool is_directory(struct env *e, const char *path)
{
    struct env_file_facts facts;
    return env_file_stat(e, path, &facts) == 0 && facts.kind == ENV_KIND_DIRECTORY;
}

/* ---- copying --------------------------------------------------------------------------------- */

/* Replaces an earlier file of the same name. */
static int file_add(struct extensions *x, const char *name, struct slice content,
                    struct err_text *why)
{
    char path[FILE_PATH_BYTES];
    struct env_file *f = NULL;
    uint32_t at = 0;

    while (at < x->count && strcmp(x->files[at].name, name) != 0)
        at++;
    x->bytes += content.len;
    if (at == FILES_MAX || x->bytes > BYTES_MAX)
        return err_set(why, ERR_TOO_BIG, "more than %d files or %d MB", FILES_MAX, BYTES_MAX >> 20);
    x->count += at == x->count;
    (void)snprintf(x->files[at].name, sizeof(x->files[at].name), "%s", name);
    sha256_hex(content, x->files[at].sha256);
    (void)snprintf(path, sizeof(path), "%s/%s", x->dir, name);
    (void)!env_file_remove(x->env, path); /* usually it does not exist */
    int rc = env_file_open(x->env, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f);
    if (rc == 0 && content.len > 0)
        rc = env_file_write(f, content.data, content.len, 0);
    env_file_close(f);
    return rc ? err_set(why, rc, "%s: %s", path, err_text_of(rc)) : 0;
}

static int archived_add(void *ctx, const char *name, struct slice content, struct err_text *why)
{
    return name[0] == '.' ? 0 : file_add(ctx, name, content, why);
}

struct scan {
    struct extensions *x;
    const char *dir;
    struct buf *content;
    int rc;
    struct err_text *why;
};

/* Follows symbolic links, which volumes of Kubernetes consist of. */
static bool entry_add(void *ctx, const char *name, const struct env_file_facts *own_facts)
{
    struct scan *s = ctx;
    struct env_file_facts facts;
    char path[FILE_PATH_BYTES];

    (void)own_facts;
    (void)snprintf(path, sizeof(path), "%s/%s", s->dir, name);
    if (name[0] == '.' ||
        (env_file_stat(s->x->env, path, &facts) == 0 && facts.kind != ENV_KIND_REGULAR))
        return true;
    buf_reset(s->content, BYTES_MAX);
    s->rc = env_file_load(s->x->env, path, s->content, s->why);
    if (s->rc == 0)
        s->rc = file_add(s->x, name, buf_slice(s->content), s->why);
    return s->rc == 0;
}

static int directory_add(struct extensions *x, const char *dir, struct buf *content,
                         struct err_text *why)
{
    struct scan s = {.x = x, .dir = dir, .content = content, .why = why};
    int rc = env_dir_scan(x->env, dir, entry_add, &s);

    return rc ? err_set(why, rc, "%s", err_text_of(rc)) : s.rc;
}

static int source_add(struct extensions *x, const char *path, struct err_text *why)
{
    const struct unpack u = {.bytes_max = BYTES_MAX, .file = archived_add, .ctx = x};
    const char *what = "extension from file", *slash = strrchr(path, '/');
    bool directory = is_directory(x->env, path);
    struct err_text reason = {""};
    struct buf content;

    buf_init(&content, BYTES_MAX);
    int rc;
    if (directory)
        rc = directory_add(x, path, &content, &reason);
    else
        rc = env_file_load(x->env, path, &content, &reason);
    const struct slice bytes = buf_slice(&content);
    if (directory) {
        what = "extensions from directory";
    } else if (rc == 0 && slice_begins_with(bytes, "PK\3\4")) {
        what = "extensions from zip file";
        rc = unpack_zip(bytes, &u, &reason);
    } else if (rc == 0 && slice_begins_with(bytes, "\x1f\x8b")) {
        what = "extensions from tar.gz file";
        rc = unpack_tar_gz(bytes, &u, &reason);
    } else if (rc == 0) {
        rc = file_add(x, slash ? slash + 1 : path, bytes, &reason);
    }
    buf_fini(&content);
    return rc ? err_set(why, rc, "failed to load %s: %s (%s)", what, reason.text, path) : 0;
}

/* Refuses a source that would be deleted with the old copies. */
static int source_check(struct extensions *x, const char *path, struct err_text *why)
{
    char source[PATH_MAX], dir[PATH_MAX];

    if (!realpath(path, source) || !realpath(x->dir, dir))
        return 0;
    size_t len = strlen(dir);
    if (strncmp(source, dir, len) != 0 || (source[len] != '\0' && source[len] != '/'))
        return 0;
    return err_set(
        why, ERR_INVALID,
        "failed to load extensions: %s is emptied at each start; keep them in another directory",
        x->dir);
}

static int each_source(struct extensions *x, const char *paths,
                       int (*visit)(struct extensions *, const char *, struct err_text *),
                       struct err_text *why)
{
    char path[PATH_MAX];
    int rc = 0;

    for (struct slice rest = slice_str(paths); rc == 0 && rest.len > 0;) {
        (void)text_copy(path, sizeof(path), text_cut(&rest, ','));
        rc = path[0] != '\0' ? visit(x, path, why) : 0;
    }
    return rc;
}

static void copy_remove(void *ctx, const char *name)
{
    struct extensions *x = ctx;
    char path[FILE_PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s/%s", x->dir, name);
    (void)!env_file_remove(x->env, path); /* a file that remains is not loaded */
}

/* Takes the lock of the data directory first, because a running node may own the copies. */
static int directory_empty(struct extensions *x, const char *data_dir, struct env_lock **lock,
                           struct err_text *why)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), "%s/lock", data_dir);
    int rc = env_dir_create(x->env, x->dir);
    if (rc == 0)
        rc = env_lock_take(x->env, path, lock);
    if (rc == ERR_BUSY)
        return err_set(why, rc, "failed to open store: %s is in use by another process", data_dir);
    if (rc == 0)
        rc = env_dir_list(x->env, x->dir, copy_remove, x);
    return rc ? err_set(why, rc, "failed to open store: %s: %s", x->dir, err_text_of(rc)) : 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct extension *)a)->name, ((const struct extension *)b)->name);
}

/* If dlopen fails, SQLite appends ".so" and reports only that this second file does not exist. So
 * the library is opened here first. It stays mapped: SQLite keeps pointers to a VFS of it. */
static int library_open(const struct extensions *x, const char *name, struct err_text *why)
{
    char path[FILE_PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s/%s", x->dir, name);
    if (dlopen(path, RTLD_NOW | RTLD_GLOBAL))
        return 0;
    return err_set(why, ERR_INVALID, "cannot load the extension %s: %s", name, dlerror());
}

static int load(struct extensions *x, struct err_text *why)
{
    struct db_extensions set = {.dir = x->dir, .names = x->names, .count = x->count};
    struct err_text reason = {"out of memory"};
    char digest[HEX_BYTES];
    struct buf sums, names;
    int rc = 0;

    qsort(x->files, x->count, sizeof(x->files[0]), by_name);
    buf_init(&sums, 2 * sizeof(x->files));
    buf_init(&names, sizeof(x->files));
    for (uint32_t i = 0; rc == 0 && i < x->count; i++) {
        x->names[i] = x->files[i].name;
        (void)buf_printf(&sums, "%s  %s\n", x->files[i].sha256, x->names[i]);
        (void)buf_printf(&names, "%s%s", i > 0 ? ", " : "", x->names[i]);
        rc = sums.failed || names.failed ? ERR_NOMEM : library_open(x, x->names[i], &reason);
    }
    sha256_hex(buf_slice(&sums), digest);
    memcpy(set.digest, digest, sizeof(set.digest) - 1);
    if (rc == 0)
        rc = db_extensions_open(x->env, &set, &reason);
    if (rc == 0)
        env_log(x->env, "db", "loaded extensions: %.*s", (int)buf_len(&names),
                (const char *)buf_slice(&names).data);
    buf_fini(&sums);
    buf_fini(&names);
    return rc ? err_set(why, rc, "failed to open store: %s", reason.text) : 0;
}

int extensions_open(struct env *e, const char *paths, const char *data_dir, struct extensions **out,
                    struct err_text *why)
{
    struct env_lock *lock = NULL;
    char dir[PATH_MAX];

    *out = NULL;
    (void)snprintf(dir, sizeof(dir), "%s/extensions", data_dir);
    if (paths[0] == '\0' && !is_directory(e, dir))
        return 0;
    struct extensions *x = *out = mem_must_zalloc(sizeof(*x));
    x->env = e;
    memcpy(x->dir, dir, sizeof(dir));
    int rc = each_source(x, paths, source_check, why);
    if (rc == 0)
        rc = directory_empty(x, data_dir, &lock, why);
    if (rc == 0)
        rc = each_source(x, paths, source_add, why);
    if (rc == 0 && x->count > 0)
        rc = load(x, why);
    env_lock_release(lock);
    return rc;
}

void extensions_close(struct extensions *x)
{
    if (x)
        db_extensions_close(x->env);
    mem_free(x);
}
