/* other_sqlite.c — keeps a SQLite that does not use librqlite from making a local database at a path
 * that `rqlite run` has mapped. Such a SQLite is compiled into the program, or was told to use
 * another VFS. Before it reads or writes a file it locks certain bytes with fcntl(2), which librqlite
 * never does for a mapped path. */
#define _GNU_SOURCE /* RTLD_NEXT, F_OFD_SETLK */
#include "../vfs_int.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SQLITE_PENDING_BYTE = 0x40000000 }; /* the first one that it locks; fileformat2.html §1.4 */

typedef int fcntl_fn(int fd, int command, ...);

static fcntl_fn *next_fcntl;

/* Programs call fcntl in signal handlers and after fork(), where dlsym is not safe. */
__attribute__((constructor)) static void next_find(void)
{
    void *function = dlsym(RTLD_NEXT, "fcntl");

    memcpy((void *)&next_fcntl, (const void *)&function, sizeof(function));
}

static bool sets_lock(int command)
{
#ifdef F_OFD_SETLK
    if (command == F_OFD_SETLK || command == F_OFD_SETLKW)
        return true;
#endif
    return command == F_SETLK || command == F_SETLKW;
}

static bool is_lock_of_sqlite(int command, const struct flock *range)
{
    if (!sets_lock(command))
        return false;
    return range && range->l_type != F_UNLCK && range->l_start == SQLITE_PENDING_BYTE;
}

/* Returns true, and prints why, if SQLite must not use this file. It rejects a placeholder itself. */
NOINLINE static bool file_refuse(int fd)
{
    char link[32], path[PATH_MAX] = "", urls[CLIENT_PATH_URLS_BYTES];
    struct stat st;

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof(path) - 1) < 0 || fstat(fd, &st))
        return false;
    if (client_path_find(client_http_variable("RQLITE_DATABASES"),
                         client_http_variable("RQLITE_DIRECTORIES"), path,
                         urls) == CLIENT_PATH_LOCAL)
        return false;
    if (st.st_size > 0 && !client_path_has_data(path))
        return false;
    (void)fprintf(stderr,
                  "librqlite: %s: the program uses its own SQLite or another VFS, so this file "
                  "would stay local: start it with `rqlite mount --url URLS DIR -- PROGRAM`, or "
                  "keep the file here with --local\n",
                  path);
    return true;
}

/* glibc has two names for it. The labels keep its header from renaming one to the other. */
int fcntl_checked(int fd, int command, ...) __asm__("fcntl");
VFS_EXPORT int fcntl_checked(int fd, int command, ...)
{
    va_list rest;

    va_start(rest, command);
    void *argument = va_arg(rest, void *); /* an integer, or none, is passed on as it is */
    va_end(rest);
    if (is_lock_of_sqlite(command, argument) && file_refuse(fd)) {
        errno = EPERM;
        return -1;
    }
    if (!next_fcntl) /* the caller is the constructor of another library */
        next_find();
    return next_fcntl(fd, command, argument);
}
#ifdef __GLIBC__
VFS_EXPORT int fcntl64_checked(int fd, int command, ...) __asm__("fcntl64")
    __attribute__((alias("fcntl")));
#endif
