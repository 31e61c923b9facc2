/* fs_list.c — `rqlite mount --list DIR`, which tells replicated files from local ones, and the ioctl with
 * which it asks the running mount. That is one on the directory, because opening a database would copy
 * it. An extended attribute would add a call to each write(2). */
#include "fs_int.h"

#include <dirent.h>
#include <sys/ioctl.h>

struct question {
    char name[NAME_MAX + 1];      /* in the directory; "": only asks if this is a mount */
    char database[FS_NAME_BYTES]; /* the answer; "": the file is local */
};
#define FS_IOCTL_DATABASE _IOWR('r', 0xDB, struct question)

/* ---- in the mount ---------------------------------------------------------------------------- */

static int question_answer(struct fs *fs, struct fs_node *directory, struct question *q)
{
    struct fs_node *n = NULL;
    struct fs_place p;
    struct stat st;

    memset(q->database, 0, sizeof(q->database));
    if (q->name[NAME_MAX] || strchr(q->name, '/') || text_is_one_of(slice_str(q->name), ". .."))
        return EINVAL;
    if (!q->name[0])
        return 0;
    int error = fs_place_open(fs, directory, q->name, &p);
    error = error ? error : fs_databases_find(fs, &p, false, &n, &st);
    if (!error && n->database)
        (void)text_copy(q->database, sizeof(q->database), slice_str(n->database->name));
    fs_node_forget(fs, n, 1);
    fs_place_close(fs, &p);
    return error;
}

static void on_ioctl(fuse_req_t req, fuse_ino_t number, unsigned command, void *address,
                     struct fuse_file_info *fi, unsigned flags, const void *in, size_t in_bytes,
                     size_t out_bytes)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct question q;
    int error = ENOTTY;

    (void)address;
    (void)fi;
    if (command == FS_IOCTL_DATABASE && flags & FUSE_IOCTL_DIR && in_bytes == sizeof(q) &&
        out_bytes == sizeof(q)) {
        memcpy(&q, in, sizeof(q));
        error = question_answer(fs, fs_node_of(fs, number), &q);
    }
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_ioctl(req, 0, &q, sizeof(q));
}

void fs_list_register(struct fuse_lowlevel_ops *ops)
{
    ops->ioctl = on_ioctl;
}

/* ---- the command ----------------------------------------------------------------------------- */

/* A file name must not add a line or a column. */
static void line_print(const char *database, const struct stat *st, const char *path)
{
    printf("%s\t%s\t%lld\t", database[0] ? "replicated" : "local", text_or(database, "-"),
           (long long)st->st_size);
    for (; *path; path++)
        putchar((unsigned char)*path < ' ' ? '?' : *path);
    putchar('\n');
}

/* Reports errno. Returns true if it means only that the file was removed meanwhile. */
static bool failure_report(const char *path)
{
    if (errno == ENOENT)
        return true;
    (void)fprintf(stderr, "rqlite mount: %s: %s\n", path, strerror(errno));
    return false;
}

static bool file_list(int directory_fd, const char *name, const struct stat *st, const char *path)
{
    struct question q = {0};

    (void)text_copy(q.name, sizeof(q.name), slice_str(name));
    /* ENOTTY: another file system is mounted here. */
    if (ioctl(directory_fd, FS_IOCTL_DATABASE, &q) && errno != ENOTTY)
        return failure_report(path);
    q.database[sizeof(q.database) - 1] = '\0';
    line_print(q.database, st, path);
    return true;
}

static int is_listed(const struct dirent *e)
{
    return !text_is_one_of(slice_str(e->d_name), ". ..");
}

/* Lists all files below the path, which it extends and restores. Returns false if some are missing.
 * PATH_MAX limits the depth. NOLINTNEXTLINE(misc-no-recursion) */
static bool directory_list(char path[PATH_MAX + NAME_MAX + 2])
{
    const int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const size_t len = strlen(path);
    struct dirent **entries = NULL;
    struct stat st;

    if (fd < 0)
        return failure_report(path);
    const int count = scandir(path, &entries, is_listed, alphasort);
    bool is_complete = count >= 0 || failure_report(path);
    for (int i = 0; i < count; i++) {
        (void)snprintf(path + len, NAME_MAX + 2, "/%s", entries[i]->d_name);
        if (lstat(path, &st))
            is_complete &= failure_report(path);
        else if (S_ISDIR(st.st_mode))
            is_complete &= directory_list(path);
        else
            is_complete &= file_list(fd, entries[i]->d_name, &st, path + strlen("./"));
        free(entries[i]);
    }
    free((void *)entries);
    path[len] = '\0';
    (void)close(fd);
    return is_complete;
}

int fs_list_main(const char *directory)
{
    char path[PATH_MAX + NAME_MAX + 2] = ".";
    const int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0 || fchdir(fd) || ioctl(fd, FS_IOCTL_DATABASE, &(struct question){0})) {
        (void)fprintf(stderr, "rqlite mount: %s: %s\n", directory,
                      errno == ENOTTY ? "it is not in a running mount, so nothing is replicated"
                                      : strerror(errno));
        return SUPERVISOR_FAILED;
    }
    (void)close(fd);
    return directory_list(path) && fflush(stdout) == 0 ? 0 : SUPERVISOR_FAILED;
}
