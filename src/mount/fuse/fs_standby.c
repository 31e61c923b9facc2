/* fs_standby.c — with --single: keeps the replicas open while another host runs the program, so that a
 * takeover has little to fetch. A replica that is not kept only delays its first open(2). */
#include "fs_int.h"

enum { ROUND_MS = 2000, POLL_MS = 100, KEPT_MAX = 256, NAMES_BYTES = 64 << 20 };

/* Looks the path up as the kernel would. Returns its node with a reference; NULL: none. */
static struct fs_node *path_find(struct fs *fs, char *path)
{
    struct fs_node *n = &fs->root;

    fs_node_hold(fs, n);
    while (n && path) {
        struct fs_node *child = NULL;
        struct fs_place p;
        struct stat st;
        if (fs_place_open(fs, n, strsep(&path, "/"), &p) ||
            fs_databases_find(fs, &p, true, &child, &st))
            child = NULL;
        fs_place_close(fs, &p);
        fs_node_forget(fs, n, 1);
        n = child;
    }
    return n;
}

static void database_keep(struct fs *fs, const char *name)
{
    char path[PATH_MAX];

    fs_options_path(&fs->options, name, path);
    struct fs_node *n = path_find(fs, path);
    if (n && n->database)
        mount_keep(fs->mount, n->database->name);
    fs_node_forget(fs, n, 1);
}

static bool is_standby(const struct fs *fs)
{
    return !fs->standby.is_active && !fs->stopping;
}

static void round_run(struct fs *fs)
{
    struct err_text why;
    struct buf names;

    buf_init(&names, NAMES_BYTES);
    const size_t count = fs_cluster_list(fs, &names, &why) ? 0 : buf_len(&names) / FS_NAME_BYTES;
    for (size_t i = 0; i < count && i < KEPT_MAX && is_standby(fs); i++)
        database_keep(fs, (const char *)names.data + i * FS_NAME_BYTES);
    buf_fini(&names);
}

static void *thread_run(void *argument)
{
    struct fs *fs = argument;

    /* The first round waits too, because a free lease is granted at once. */
    for (unsigned ms = ROUND_MS - 5 * POLL_MS; !fs->stopping; ms = (ms + POLL_MS) % ROUND_MS) {
        if (ms == 0 && is_standby(fs))
            round_run(fs);
        fs_sleep(POLL_MS);
    }
    return NULL;
}

int fs_standby_start(struct fs *fs, struct err_text *why)
{
    if (!fs->options.supervisor.single)
        return 0;
    fs->standby.has_thread = pthread_create(&fs->standby.thread, NULL, thread_run, fs) == 0;
    return fs->standby.has_thread ? 0 : err_set(why, ERR_NOMEM, "cannot start a thread");
}

void fs_standby_set_active(void *ctx, bool active)
{
    struct fs *fs = ctx;

    fs->standby.is_active = active;
    if (active) /* a node has just answered */
        fs->unreachable_ns = 0;
    mount_require_current(fs->mount, active);
}

void fs_standby_join(struct fs *fs)
{
    ASSERT(fs->stopping);
    if (fs->standby.has_thread)
        pthread_join(fs->standby.thread, NULL);
}
