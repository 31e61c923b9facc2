/* target.c — creates and replaces the files that the shell writes. */
#include "target.h"

#include "reason.h"

#include <rq/platform.h>

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int errno_report(struct err_text *why, const char *verb, const char *path)
{
    return err_set(why, ERR_IO, "%s %s: %s", verb, path, reason_of(errno));
}

FILE *target_direct(const char *path, bool append)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | (append ? O_APPEND : O_TRUNC), 0600);
    FILE *f = fd < 0 ? NULL : fdopen(fd, "wb");

    if (fd >= 0 && !f)
        (void)close(fd);
    return f;
}

int target_name_sync(const char *path, struct err_text *why)
{
    char copy[PATH_MAX];
    int rc = 0;

    (void)snprintf(copy, sizeof(copy), "%s", path);
    const char *parent = dirname(copy);
    const int fd = open(parent, O_RDONLY | O_CLOEXEC);
    /* The user may lack the right to read the parent, and some file systems cannot sync a directory. */
    if (fd < 0 ? errno != EACCES : fsync(fd) != 0 && errno != EINVAL)
        rc = errno_report(why, "sync", parent);
    if (fd >= 0)
        (void)close(fd);
    return rc;
}

int target_open(struct target *t, const char *path, struct err_text *why)
{
    struct stat old;
    const bool exists = stat(path, &old) == 0;

    *t = (struct target){};
    if (!realpath(path, t->path))
        (void)snprintf(t->path, sizeof(t->path), "%s", path);
    if (exists && !S_ISREG(old.st_mode)) {
        t->file = target_direct(path, false);
    } else {
        (void)snprintf(t->temporary, sizeof(t->temporary), "%s.XXXXXX", t->path);
        const int fd = mkstemp(t->temporary);
        if (fd >= 0 && exists)
            platform_copy_mode(t->temporary, &old);
        t->file = fd < 0 ? NULL : fdopen(fd, "wb");
    }
    return t->file ? 0 : errno_report(why, "open", path);
}

int target_commit(struct target *t, struct err_text *why)
{
    int rc = 0;

    if (fflush(t->file) != 0 || (t->temporary[0] && fsync(fileno(t->file)) != 0))
        rc = errno_report(why, "write", t->path);
    if (fclose(t->file) != 0 && rc == 0)
        rc = errno_report(why, "write", t->path);
    if (rc == 0 && t->temporary[0] && rename(t->temporary, t->path) != 0)
        rc = errno_report(why, "rename", t->path);
    if (rc != 0 && t->temporary[0])
        (void)unlink(t->temporary);
    return rc == 0 && t->temporary[0] ? target_name_sync(t->path, why) : rc;
}

void target_abort(struct target *t)
{
    (void)fclose(t->file);
    if (t->temporary[0])
        (void)unlink(t->temporary);
}

FILE *target_temporary(char path[PATH_MAX])
{
    const char *folder = getenv("TMPDIR");
    char own[PATH_MAX], *name = path ? path : own;

    (void)snprintf(name, PATH_MAX, "%s/rqlite-XXXXXX", folder && folder[0] ? folder : "/tmp");
    int fd = mkstemp(name);
    FILE *f = fd < 0 ? NULL : fdopen(fd, "w+b");
    if (fd >= 0 && (!f || !path))
        (void)unlink(name);
    if (fd >= 0 && !f)
        (void)close(fd);
    return f;
}
