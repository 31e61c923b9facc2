/* format_marker.c — checks and creates the markers of rq/format_marker.h. */
#include <rq/format_marker.h>

#include <rq/util/newer.h>
#include <stdio.h>

enum { PATH_BYTES = 8192 };

static const char *path_of(const char *dir, unsigned version, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/format.%u", dir, version);
    return out;
}

int format_marker_check(struct env *e, const char *dir, unsigned version_max, struct err_text *why)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;
    const int rc = env_file_stat(e, path_of(dir, version_max + 1, path), &facts);

    if (rc == ERR_IO)
        return err_set(why, rc, "%.400s: %s", path, err_text_of(rc));
    if (rc != 0) /* with any other error, the caller cannot open its files either */
        return 0;
    return err_set(why, ERR_VERSION,
                   "%.200s has the file format.%u, so it " NEWER_TEXT "; nothing was changed", dir,
                   version_max + 1);
}

int format_marker_write(struct env *e, const char *dir, unsigned version)
{
    char path[PATH_BYTES];
    int rc = 0;

    for (unsigned marked = 2; rc == 0 && marked <= version; marked++) {
        struct env_file *file = NULL;
        rc = env_file_open(e, path_of(dir, marked, path), ENV_FILE_CREATE, &file);
        env_file_close(file);
        if (rc == 0)
            rc = env_dir_sync(e, dir);
    }
    return rc;
}
