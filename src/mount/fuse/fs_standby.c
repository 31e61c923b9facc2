/* fs_standby.c — with --single: keeps the replicas open while another host runs the program, so that a
 * takeover has little to fetch. A replica that is not kept only delays its first open(2). */
#include "fs_int.h"

enum { ROUND_MS = 2000, POLL_MS = 100, KEPT_MAX = 256, RECORDS_BYTES = 64 << 20 };

static bool is_standby(const struct fs *fs)
{
    return !fs->standby.is_active && !fs->stopping;
}

static void round_run(struct fs *fs)
{
    struct err_text why;
    struct buf list;

    buf_init(&list, RECORDS_BYTES);
    const size_t count = fs_cluster_list(fs, true, FS_ASK_ONCE, &list, &why)
                             ? 0
                             : buf_len(&list) / sizeof(struct fs_record);
    const struct fs_record *records = (const void *)list.data;
    for (size_t i = 0; i < count && i < KEPT_MAX && is_standby(fs); i++)
        if (records[i].path[0] && fs_database_at(fs, records[i].path, true))
            mount_keep(fs->mount, records[i].name);
        else if (fs_prepare_check_path(fs, &records[i], &why))
            (void)fs_refuse(fs, 0, "%s", why.text);
    buf_fini(&list);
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
        fs->outage.began_ns = fs->outage.resume_ns = 0;
    fs->listing.is_required = active;
    mount_require_current(fs->mount, active);
}

void fs_standby_join(struct fs *fs)
{
    ASSERT(fs->stopping);
    if (fs->standby.has_thread)
        pthread_join(fs->standby.thread, NULL);
}
