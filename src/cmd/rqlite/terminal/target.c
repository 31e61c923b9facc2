/* target.c — replaces a file atomically. */
#include "target.h"

#include "reason.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int errno_report(struct err_text *why, const char *verb, const char *path)
{
    return err_set(why, ERR_IO, "%s %s: %s", verb, path, reason_of(errno));
}

int target_open(struct target *t, const char *path, struct err_text *why)
{
    struct stat facts;
    bool replace = stat(path, &facts) != 0 || S_ISREG(facts.st_mode);
    const mode_t mask = umask(0); /* the mask can only be read by setting it */

    (void)umask(mask);
    *t = (struct target){.path = path};
    if (replace) {
        (void)snprintf(t->temporary, sizeof(t->temporary), "%s.XXXXXX", path);
        const int fd = mkstemp(t->temporary);
        t->file = NULL;
        if (fd >= 0) {
            (void)fchmod(fd, 0644 & ~mask);
            t->file = fdopen(fd, "wb");
        }
    } else {
        t->file = fopen(path, "wb");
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
    return rc;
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
