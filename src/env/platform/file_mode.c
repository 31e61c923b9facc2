/* file_mode.c — gives a file the permissions of another one. */
#include <rq/platform.h>

#include <sys/stat.h>
#include <unistd.h>

void platform_copy_mode(const char *path, const struct stat *model)
{
    const uid_t owner = geteuid() == 0 ? model->st_uid : (uid_t)-1; /* -1: it stays */
    const bool has_group = PLATFORM_RETRY(chown(path, owner, model->st_gid)) == 0;

    /* The permissions of the group were not meant for another one. */
    (void)PLATFORM_RETRY(chmod(path, model->st_mode & (has_group ? 0777 : 0707)));
}
