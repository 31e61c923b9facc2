/* cluster_folder.c — reads the files of a cluster folder, and writes the changes of a tool. */
#include "cluster_folder.h"

#include <rq/util/assert.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 4 * 1024 * 1024, TEXTS_BYTES_MAX = 64 * 1024 * 1024 };

enum change { UNCHANGED, TO_ADD, ADDED, TO_REPLACE };

struct cluster_file {
    struct cluster_file *next; /* an older one */
    const char *name, *path;
    enum change change;
    struct buf content;
};

char *cluster_folder_text(struct cluster_folder *f, const char *fmt, ...)
{
    va_list args;

    va_start(args, fmt);
    const size_t size = (size_t)vsnprintf(NULL, 0, fmt, args) + 1;
    va_end(args);
    char *text = arena_alloc(&f->texts, size);
    ASSERT(text != NULL);
    va_start(args, fmt);
    (void)vsnprintf(text, size, fmt, args);
    va_end(args);
    return text;
}

const char *cluster_folder_random(struct cluster_folder *f, size_t bytes)
{
    uint64_t words[4];
    char digits[2 * sizeof(words) + 1];

    ASSERT(bytes <= sizeof(words));
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        words[i] = env_random_u64(f->env);
    *hex_write(slice_of(words, bytes), HEX_LOWER, digits) = '\0';
    return cluster_folder_text(f, "%s", digits);
}

static void file_seen(void *has_files, const char *name)
{
    (void)name;
    *(bool *)has_files = true;
}

int cluster_folder_open(struct cluster_folder *f, struct env *e, const char *path,
                        enum cluster_folder_use use, struct err_text *why)
{
    *f = (struct cluster_folder){.env = e, .path = path, .lock_fd = -1};
    arena_init(&f->texts, TEXTS_BYTES_MAX);
    if (use == CLUSTER_FOLDER_NEW) {
        bool has_files = false;
        const int rc = env_dir_list(e, path, file_seen, &has_files);
        if (rc != 0 && rc != ERR_NOT_FOUND)
            return err_set(why, rc, "cannot use %s: %s", path, err_text_of(rc));
        if (has_files)
            return err_set(why, ERR_EXISTS,
                           "%s has files, and keys are never overwritten: choose a new folder",
                           path);
        return 0;
    }
    f->lock_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (f->lock_fd < 0)
        return err_set(why, ERR_IO, "cannot open %s: %s. Name the folder of `rqlited cluster init`",
                       path, strerror(errno));
    (void)flock(f->lock_fd, LOCK_EX); /* some network file systems cannot lock a directory */
    return 0;
}

/* ---- files in memory ------------------------------------------------------------------------- */

static struct cluster_file *file_find(const struct cluster_folder *f, const char *name)
{
    struct cluster_file *file = f->files;

    while (file && strcmp(file->name, name) != 0)
        file = file->next;
    return file;
}

static struct cluster_file *file_create(struct cluster_folder *f, const char *name,
                                        enum change change)
{
    struct cluster_file *file = mem_must_alloc(sizeof(*file));

    *file = (struct cluster_file){.next = f->files,
                                  .name = cluster_folder_text(f, "%s", name),
                                  .path = cluster_folder_text(f, "%s/%s", f->path, name),
                                  .change = change};
    buf_init(&file->content, FILE_BYTES_MAX);
    f->files = file;
    return file;
}

bool cluster_folder_has(struct cluster_folder *f, const char *name)
{
    const struct cluster_file *file = file_find(f, name);
    struct stat facts;

    return (file && file->change != UNCHANGED) ||
           lstat(cluster_folder_text(f, "%s/%s", f->path, name), &facts) == 0;
}

int cluster_folder_read(struct cluster_folder *f, const char *name, struct slice *out,
                        struct err_text *why)
{
    struct cluster_file *file = file_find(f, name);

    if (!file || file->change == UNCHANGED) {
        file = file_create(f, name, UNCHANGED);
        const int rc = env_file_load(f->env, file->path, &file->content, why);
        if (rc != 0)
            return rc;
    }
    const char *text = text_terminate(&file->content);
    if (file->content.failed)
        return err_set(why, file->content.failed, "%s is too large", file->path);
    *out = slice_of(text, buf_len(&file->content));
    return 0;
}

int cluster_folder_read_text(struct cluster_folder *f, const char *name, struct slice *out,
                             struct err_text *why)
{
    struct err_text reason;
    const int rc = cluster_folder_read(f, name, out, why);

    if (rc == 0 && text_file_begin(out, &reason) != 0)
        return err_set(why, ERR_INVALID, "%s/%s: %s", f->path, name, reason.text);
    return rc;
}

struct buf *cluster_folder_add(struct cluster_folder *f, const char *name)
{
    return &file_create(f, name, TO_ADD)->content;
}

struct buf *cluster_folder_replace(struct cluster_folder *f, const char *name)
{
    return &file_create(f, name, TO_REPLACE)->content;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Creates a file that only its owner can read. After an error it has created none. */
static int content_write(struct env *e, const char *path, const struct buf *content)
{
    struct env_file *file = NULL;
    int rc = content->failed;

    rc = rc ? rc : env_file_open(e, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &file);
    if (rc != 0)
        return rc;
    if (buf_len(content) > 0)
        rc = env_file_write(file, buf_slice(content).data, buf_len(content), 0);
    rc = rc ? rc : env_file_sync(file);
    env_file_close(file);
    if (rc != 0)
        (void)!env_file_remove(e, path);
    return rc;
}

static int file_write(struct cluster_folder *f, struct cluster_file *file, struct err_text *why)
{
    int rc;

    if (file->change == TO_ADD) {
        rc = content_write(f->env, file->path, &file->content);
        file->change = rc == 0 ? ADDED : TO_ADD;
    } else { /* a node may be reading it */
        const char *part = cluster_folder_text(f, "%s.part", file->path);
        (void)!env_file_remove(f->env, part);
        rc = content_write(f->env, part, &file->content);
        rc = rc ? rc : env_file_rename(f->env, part, file->path);
    }
    if (rc == ERR_EXISTS)
        return err_set(why, rc, "%s exists, and is never overwritten: move it away", file->path);
    return rc ? err_set(why, rc, "cannot write %s: %s", file->path, err_text_of(rc)) : 0;
}

/* The added files go first, because only they can be taken back. */
static int changes_write(struct cluster_folder *f, struct err_text *why)
{
    int rc = 0;

    if (f->lock_fd < 0 && mkdir(f->path, 0700) != 0 && errno != EEXIST)
        return err_set(why, ERR_IO, "cannot create %s: %s", f->path, strerror(errno));
    for (struct cluster_file *file = f->files; file && rc == 0; file = file->next)
        if (file->change == TO_ADD)
            rc = file_write(f, file, why);
    for (struct cluster_file *file = f->files; file && rc == 0; file = file->next)
        if (file->change == TO_REPLACE)
            rc = file_write(f, file, why);
    for (struct cluster_file *file = f->files; file && rc != 0; file = file->next)
        if (file->change == ADDED)
            (void)!env_file_remove(f->env, file->path);
    if (rc == 0 && env_dir_sync(f->env, f->path) != 0)
        env_warn(f->env, "rqlited", "cannot sync %s", f->path);
    return rc;
}

int cluster_folder_close(struct cluster_folder *f, int rc, struct err_text *why)
{
    bool has_changes = false;

    for (const struct cluster_file *file = f->files; file; file = file->next)
        has_changes |= file->change != UNCHANGED;
    if (rc == 0 && has_changes)
        rc = changes_write(f, why);
    while (f->files) {
        struct cluster_file *file = f->files;
        f->files = file->next;
        buf_wipe(&file->content);
        mem_free(file);
    }
    arena_fini(&f->texts);
    if (f->lock_fd >= 0)
        (void)close(f->lock_fd);
    return rc;
}
