/* fs_identity.c — stores the id of the cluster beside the replicas, so that the next start uses the same
 * cluster (docs/internals/cluster.md). An id is stored only after a node has confirmed it, so a mistyped
 * --cluster changes nothing. */
#include "fs_int.h"

#include <dirent.h>
#include <rq/util/hex.h>

#define FILE_NAME "cluster" /* the digits and a line end */
enum { DIGITS = 16 };

static int file_read(struct fs_identity *id)
{
    const int fd = openat(id->state_fd, FILE_NAME, O_RDONLY | O_CLOEXEC);
    uint64_t cluster;

    if (fd < 0)
        return errno == ENOENT ? 0 : ERR_IO;
    const ssize_t got = read(fd, id->option, DIGITS);
    (void)close(fd);
    if (got != DIGITS || !hex_parse(slice_of(id->option, DIGITS), &cluster))
        return ERR_IO;
    id->stored = cluster;
    return 0;
}

int fs_identity_load(struct fs *fs, int state_fd, struct err_text *why)
{
    struct fs_identity *id = &fs->identity;
    struct client_http_options *o = &fs->options.remote;

    id->state_fd = state_fd;
    pthread_mutex_init(&id->mutex, NULL);
    if (file_read(id) && !o->cluster)
        return err_set(why, ERR_IO,
                       "%s/" FILE_NAME " is damaged or unreadable; name the cluster with --cluster",
                       text_or(fs->options.state, FS_HIDDEN));
    if (!o->cluster && id->stored)
        o->cluster = id->option;
    return client_http_create(o, &id->link, why);
}

bool fs_identity_is_moving(const struct fs *fs)
{
    return fs->identity.stored && fs->identity.stored != client_http_cluster(fs->identity.link);
}

/* A replica without its version is compared with the cluster before it is used (mount_disk.c). */
static bool versions_remove(int state_fd)
{
    DIR *state = opendir(fs_fd_path(state_fd).text);
    bool removed = true;

    if (!state)
        return false;
    for (const struct dirent *e; removed && (e = readdir(state));)
        if (strcmp(text_or(strchr(e->d_name, '.'), ""), ".version") == 0)
            removed = unlinkat(state_fd, e->d_name, 0) == 0 || errno == ENOENT;
    (void)closedir(state);
    return removed && fsync(state_fd) == 0;
}

static bool file_write(int state_fd, unsigned long long cluster)
{
    const int fd =
        openat(state_fd, FILE_NAME ".new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    if (fd < 0)
        return false;
    const bool written = dprintf(fd, "%016llx\n", cluster) == DIGITS + 1 && fsync(fd) == 0;
    (void)close(fd);
    return written && renameat(state_fd, FILE_NAME ".new", state_fd, FILE_NAME) == 0 &&
           fsync(state_fd) == 0;
}

static void stored_replace(struct fs *fs, unsigned long long cluster)
{
    struct fs_identity *id = &fs->identity;

    if ((id->stored && !versions_remove(id->state_fd)) || !file_write(id->state_fd, cluster)) {
        (void)fs_refuse(fs, EIO, "cannot store the ID of the cluster: %s", strerror(errno));
        return;
    }
    if (id->stored)
        env_log(fs->env, "mount", "moved from cluster %016llx to %016llx",
                (unsigned long long)id->stored, cluster);
    id->stored = cluster;
}

void fs_identity_store(struct fs *fs)
{
    struct fs_identity *id = &fs->identity;

    if (id->stored == client_http_cluster(id->link))
        return;
    pthread_mutex_lock(&id->mutex);
    if (id->stored != client_http_cluster(id->link))
        stored_replace(fs, client_http_cluster(id->link));
    pthread_mutex_unlock(&id->mutex);
}
