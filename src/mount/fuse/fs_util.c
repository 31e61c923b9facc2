/* fs_util.c — errors, threads and processes, for all files of the module. */
#include "fs_int.h"

#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>

/* A program gets only an errno, so the log is the only place that has the reason. Each reason has its
 * own limit, so that a program that repeats a refused call does not hide the other reasons. If the
 * table is full, further reasons share its last entry. */
static struct env_log_limit *limit_of_reason(struct fs *fs, const char *format)
{
    size_t i = 0;

    while (i < FS_REASONS_MAX - 1 && fs->reasons[i].format && fs->reasons[i].format != format)
        i++;
    fs->reasons[i].format = format;
    return &fs->reasons[i].limit;
}

int fs_refuse(struct fs *fs, int error, const char *fmt, ...)
{
    char text[1000];
    va_list args;

    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    pthread_mutex_lock(&fs->mutex);
    env_log_limited(fs->env, limit_of_reason(fs, fmt), ENV_LOG_WARN, "mount", "%s", text);
    pthread_mutex_unlock(&fs->mutex);
    return error;
}

int fs_system_error(struct err_text *why, const char *what)
{
    return err_set(why, ERR_IO, "%s: %s", what, strerror(errno));
}

int fs_errno_of(int rc)
{
    switch (rc) {
    case 0:
        return 0;
    case ERR_BUSY:
        return EAGAIN;
    case ERR_NOSPC:
        return ENOSPC;
    case ERR_NOMEM:
        return ENOMEM;
    case ERR_NOT_FOUND:
    case ERR_NO_DATABASE:
        return ENOENT;
    case ERR_DENIED: /* SQLite takes EACCES of a lock for a conflict */
    case ERR_PERMISSION:
        return EPERM;
    default:
        return EIO;
    }
}

struct fs_fd_path fs_fd_path(int fd)
{
    struct fs_fd_path path;

    (void)snprintf(path.text, sizeof(path.text), "/proc/self/fd/%d", fd);
    return path;
}

struct start {
    void (*run)(void *argument);
    void *argument;
};

static void *thread_main(void *argument)
{
    const struct start s = *(struct start *)argument;

    mem_free(argument);
    s.run(s.argument);
    return NULL;
}

bool fs_thread_start(void (*run)(void *argument), void *argument)
{
    struct start *s = mem_alloc(sizeof(*s));
    pthread_t thread;

    if (!s)
        return false;
    *s = (struct start){run, argument};
    if (pthread_create(&thread, NULL, thread_main, s) == 0)
        return pthread_detach(thread) == 0;
    mem_free(s);
    return false;
}

bool fs_command_run(const char *const *argv)
{
    pid_t child;
    int status;

    return posix_spawnp(&child, argv[0], NULL, NULL, (char *const *)argv, environ) == 0 &&
           waitpid(child, &status, 0) == child && status == 0;
}

void fs_sleep(int milliseconds)
{
    (void)poll(NULL, 0, milliseconds);
}

void fs_close(int fd)
{
    if (fd >= 0)
        (void)close(fd);
}

const char *const fs_endings[FS_KINDS] = {
    [MOUNT_WAL] = "-wal", [MOUNT_SHM] = "-shm", [MOUNT_JOURNAL] = "-journal"};

enum mount_kind fs_ending_cut(char *path)
{
    char *ending = strrchr(path, '-');

    for (enum mount_kind kind = MOUNT_WAL; ending && kind <= MOUNT_JOURNAL; kind++)
        if (strcmp(ending, fs_endings[kind]) == 0) {
            *ending = '\0';
            return kind;
        }
    return MOUNT_MAIN;
}
