/* fs_listing.c — makes the placeholders and their directories match the list of databases.
 *
 * Any missing name can be a database or a directory that another host has created. But most are
 * local files, which must not depend on the cluster. So a thread fetches the stored paths, and a
 * lookup waits for it only briefly, and for a small share of the time. */
#include "fs_int.h"

#include <dirent.h>

enum { RECORDS_BYTES = 64 << 20, PATIENCE_MS = 250, PAUSE_FACTOR = 10, PAUSE_MAX_MS = 5000 };

/* The cluster also accepts both `d` and `d/a.db` as paths. */
static void hidden_report(struct fs *fs, const struct fs_record *r)
{
    if (atomic_exchange(&fs->listing.hidden_ids[r->id % FS_HIDDEN_IDS], r->id + 1) != r->id + 1)
        (void)fs_refuse(
            fs, 0, "the database %s cannot be shown as %s: that is a directory, or is below a file",
            r->name, r->path);
}

/* The caller frees `records`, also after a failure. */
static int placeholders_create(struct fs *fs, bool all, enum fs_patience patience,
                               struct buf *records)
{
    const unsigned removals = fs->listing.removals;
    struct err_text why;
    struct fs_place p;
    struct stat st;

    buf_init(records, RECORDS_BYTES);
    const int rc = fs_cluster_list(fs, all, patience, records, &why);
    if (rc)
        return rc;
    for (size_t at = 0; at < buf_len(records); at += sizeof(struct fs_record)) {
        struct fs_record *r = (void *)(records->data + at), again;
        if (!r->path[0])
            continue;
        const int error = fs_errno_if(fstatat(fs->root.pinned, r->path, &st, AT_SYMLINK_NOFOLLOW));
        if (error == ENOTDIR || (!error && S_ISDIR(st.st_mode)))
            hidden_report(fs, r);
        if (!error && st.st_size > 0)
            continue;
        if (removals != fs->listing.removals &&
            fs_cluster_find(fs, r->name, patience, &again, &why))
            continue;
        if (fs_place_reach(fs, r->path, true, &p) == 0 && fs_placeholder_create(fs, &p) == 0)
            fs_placeholder_claim(fs, &p);
        fs_place_leave(fs, &p);
    }
    return 0;
}

/* Many programs run their installer if their database is missing. So the files of a successor wait for
 * a complete list, for as long as it holds the lease. */
static void required_await(struct fs *fs)
{
    enum { RETRY_MS = 100 };

    while (fs->listing.is_required && !fs->stopping) {
        struct buf records;
        fs->outage.resume_ns = 0;
        const int rc = placeholders_create(fs, true, FS_ASK_ONCE, &records);
        buf_fini(&records);
        if (rc == ERR_UNREACHABLE) {
            (void)fs_refuse(fs, EIO, "the program waits for the list of databases");
            fs_sleep(RETRY_MS);
        } else {
            fs->listing.is_required = false;
        }
    }
}

static int name_compare(const void *a, const void *b)
{
    return strcmp(a, b); /* the name is the first field of a record */
}

/* Removes a placeholder that the list does not have. The list may be older than the placeholder, so
 * the cluster is asked again. */
static int unlisted_remove(struct fs *fs, const char *path, void *list)
{
    const struct buf *records = list;
    char name[FS_NAME_BYTES];
    struct fs_record record;
    struct err_text why;

    if (!fs_placeholder_is_at(fs, path) ||
        !fs_options_database(&fs->options, slice_str(path), name))
        return 0;
    pthread_mutex_lock(&fs->mutex);
    const size_t count = buf_len(records) / sizeof(record);
    const struct fs_record *listed =
        count ? bsearch(name, records->data, count, sizeof(record), name_compare) : NULL;
    const bool is_listed = listed && strcmp(listed->path, path) == 0;
    pthread_mutex_unlock(&fs->mutex);
    if (is_listed)
        return 0;
    struct fs_database *d = fs_database_at(fs, path, false);
    const int rc = fs_cluster_find(fs, name, FS_ASK_ONCE, &record, &why);
    if (d && (rc == ERR_NO_DATABASE || (rc == 0 && strcmp(record.path, path) != 0)))
        (void)fs_database_dropped(d);
    return rc == ERR_UNREACHABLE;
}

/* The placeholder of a dropped database can be in a directory that is never listed again. */
static void unlisted_replicas_remove(struct fs *fs, const struct buf *records)
{
    DIR *state = opendir(fs_fd_path(fs->identity.state_fd).text);
    const size_t count = buf_len(records) / sizeof(struct fs_record);
    char name[FS_NAME_BYTES];
    struct fs_record record;
    struct err_text why;

    if (!state)
        return;
    for (const struct dirent *e; (e = readdir(state));) {
        struct slice ending = slice_str(e->d_name);
        if (!text_copy(name, sizeof(name), text_cut(&ending, '.')) ||
            !slice_equal_str(ending, "pages") ||
            (count > 0 && bsearch(name, records->data, count, sizeof(record), name_compare)))
            continue;
        if (fs_cluster_find(fs, name, FS_ASK_ONCE, &record, &why) == ERR_NO_DATABASE)
            mount_forget(fs->mount, name);
    }
    (void)closedir(state);
}

void fs_databases_refresh(struct fs *fs)
{
    struct buf records;

    if (placeholders_create(fs, true, FS_AWAIT_UNLESS_STALE, &records) == 0) {
        (void)fs_tree_walk(fs, "", false, unlisted_remove, &records);
        unlisted_replicas_remove(fs, &records);
    }
    buf_fini(&records);
}

void fs_listing_refresh(struct fs *fs, struct fs_node *directory)
{
    char path[PATH_MAX];

    required_await(fs);
    if (directory == &fs->root) {
        fs_databases_refresh(fs);
    } else if (fs_node_path(fs, directory, NULL, path) == 0) {
        (void)fs_listing_update(fs);
        (void)fs_tree_walk(fs, path, false, unlisted_remove, &fs->listing.records);
    }
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* With the mutex. Returns false at end_ns, which is a time of client_http_now_ns. */
static bool change_await(struct fs *fs, uint64_t end_ns)
{
    const struct timespec end = {(time_t)(end_ns / ENV_S_NS), (long)(end_ns % ENV_S_NS)};

    return pthread_cond_timedwait(&fs->listing.changed, &fs->mutex, &end) == 0;
}

static void list_fetch(struct fs *fs)
{
    struct fs_listing *l = &fs->listing;
    struct buf records;
    const bool fetched = placeholders_create(fs, false, FS_ASK_ONCE, &records) == 0;

    pthread_mutex_lock(&fs->mutex);
    buf_fini(fetched ? &l->records : &records);
    if (fetched)
        l->records = records;
    const uint64_t now_ns = client_http_now_ns(), most_ns = PAUSE_MAX_MS * ENV_MS_NS;
    const uint64_t pause_ns = PAUSE_FACTOR * (now_ns - l->wanted_ns);
    l->next_ns = now_ns + (pause_ns < most_ns ? pause_ns : most_ns);
    l->is_wanted = false;
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&fs->mutex);
}

static void *thread_run(void *argument)
{
    struct fs *fs = argument;

    while (!fs->stopping) {
        pthread_mutex_lock(&fs->mutex);
        if (!fs->listing.is_wanted && !fs->stopping)
            pthread_cond_wait(&fs->listing.changed, &fs->mutex);
        const bool is_wanted = fs->listing.is_wanted;
        pthread_mutex_unlock(&fs->mutex);
        if (is_wanted)
            list_fetch(fs);
    }
    return NULL;
}

bool fs_listing_update(struct fs *fs)
{
    struct fs_listing *l = &fs->listing;

    if (l->is_required) {
        required_await(fs);
        return true;
    }
    pthread_mutex_lock(&fs->mutex);
    if (!l->is_wanted && client_http_now_ns() >= l->next_ns) {
        l->is_wanted = true;
        l->wanted_ns = client_http_now_ns();
        pthread_cond_broadcast(&l->changed);
    }
    const bool was_wanted = l->is_wanted;
    while (l->is_wanted && change_await(fs, l->wanted_ns + PATIENCE_MS * ENV_MS_NS))
        continue;
    pthread_mutex_unlock(&fs->mutex);
    return was_wanted;
}

int fs_listing_start(struct fs *fs, struct err_text *why)
{
    struct fs_listing *l = &fs->listing;
    pthread_condattr_t monotonic;

    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&l->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);
    buf_init(&l->records, RECORDS_BYTES);
    if (fs->outage.resume_ns == 0) /* the program must find its files, however long that takes */
        (void)placeholders_create(fs, false, FS_AWAIT_UNLESS_STALE, &l->records);
    l->has_thread = pthread_create(&l->thread, NULL, thread_run, fs) == 0;
    return l->has_thread ? 0 : err_set(why, ERR_NOMEM, "cannot start a thread");
}

void fs_listing_stop(struct fs *fs)
{
    struct fs_listing *l = &fs->listing;

    if (!l->has_thread)
        return;
    pthread_mutex_lock(&fs->mutex);
    pthread_cond_broadcast(&l->changed);
    pthread_mutex_unlock(&fs->mutex);
    pthread_join(l->thread, NULL);
    buf_fini(&l->records);
}
