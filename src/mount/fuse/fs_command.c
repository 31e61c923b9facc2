/* fs_command.c — starts and ends the mount.
 *
 * The parent of the program and the cache process are forked first, and wait until the mount answers.
 * So neither ever has /dev/fuse or the lock of the replicas. */
#include "fs_int.h"

#include <dirent.h>
#include <rq/env_uv.h>
#include <rq/format_marker.h>
#include <rq/mount_fuse.h>
#include <rq/util/newer.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/wait.h>

#define HIDDEN_INODE ((ino_t)1 << 62)

/* ---- directories ----------------------------------------------------------------------------- */

/* Sets fs->path, after it has removed what a killed mount has left. */
static int mount_point_find(struct fs *fs, struct err_text *why)
{
    char given[PATH_MAX];

    (void)text_copy(given, sizeof(given), slice_str(fs->options.directory));
    for (size_t len = strlen(given); len > 1 && given[len - 1] == '/';)
        given[--len] = '\0';
    if (!fs_session_remove_ended(given))
        return err_set(why, ERR_IO, "%s has a mount that has ended; remove it with umount", given);
    return realpath(given, fs->path) ? 0 : fs_system_error(why, given);
}

/* Returns the part of an absolute path below the mount point; NULL: it is elsewhere. */
static const char *path_within_mount(const struct fs *fs, const char *path)
{
    const size_t len = strlen(fs->path);

    if (strncmp(path, fs->path, len) != 0)
        return NULL;
    if (path[len] != '/' && path[len] != '\0')
        return NULL;
    return path + len;
}

/* For a mount with --state. After a lazy unmount, the programs of an earlier mount would use their main
 * file with a WAL of this one. The lock is not on the covered directory, where any reader could take it. */
static int hidden_lock(struct fs *fs, struct err_text *why)
{
    (void)mkdirat(fs->root.pinned, FS_HIDDEN, 0700);
    const int fd =
        openat(fs->root.pinned, FS_HIDDEN, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) && errno == EWOULDBLOCK)
        return err_set(why, ERR_BUSY, "an earlier mount of %s still runs; stop it first", fs->path);
    fs->locks_hidden = fd >= 0;
    return 0;
}

/* Creates the directory if it is missing. Returns its descriptor, or -1 with errno. */
static int directory_ensure(int parent_fd, const char *path, int flags)
{
    if (mkdirat(parent_fd, path, 0700) && errno != EEXIST)
        return -1;
    return openat(parent_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
}

/* Opens the directory of --state. */
static int given_state_open(const struct fs *fs, int *state_fd, struct err_text *why)
{
    char path[PATH_MAX];

    *state_fd = directory_ensure(AT_FDCWD, fs->options.state, 0);
    if (*state_fd < 0)
        return fs_system_error(why, fs->options.state);
    if (realpath(fs->options.state, path) && path_within_mount(fs, path))
        return err_set(why, ERR_INVALID, "--state must be outside of %s", fs->path);
    return 0;
}

/* Without --state, the replicas are in the covered directory. */
static int hidden_state_open(const struct fs *fs, int *state_fd, struct err_text *why)
{
    struct stat st;

    *state_fd = directory_ensure(fs->root.pinned, FS_HIDDEN, O_NOFOLLOW);
    if (*state_fd < 0)
        return err_set(why, ERR_IO, "%s/%s: %s", fs->path, FS_HIDDEN, strerror(errno));
    /* Its owner could make this process write to other files, with symbolic links. */
    if (fstat(*state_fd, &st) || st.st_uid != geteuid())
        return err_set(why, ERR_PERMISSION,
                       "%s/%s belongs to another user; delete it, or use --state", fs->path,
                       FS_HIDDEN);
    return 0;
}

/* The replicas are only a cache, so the user may also do without them. */
static int state_format_check(const struct fs *fs, int state_fd, struct err_text *why)
{
    enum { STATE_FORMAT = 1 };
    const char *given = fs->options.state;
    const int rc = format_marker_check(fs->env, fs_fd_path(state_fd).text, STATE_FORMAT, why);

    if (rc != ERR_VERSION)
        return rc;
    return err_set(why, rc,
                   "%.200s%s " NEWER_TEXT
                   ", or give an empty directory with --state; nothing was changed",
                   text_or(given, fs->path), given ? "" : "/" FS_HIDDEN);
}

/* Opens the covered directory, and locks that of the replicas until the process ends. */
static int directories_open(struct fs *fs, int *state_fd, struct err_text *why)
{
    const char *given = fs->options.state;
    struct stat st;

    fs->root.pinned = open(fs->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fs->root.pinned < 0)
        return fs_system_error(why, fs->path);
    if (fstatat(fs->root.pinned, FS_HIDDEN, &st, 0) == 0 && st.st_ino == HIDDEN_INODE)
        return err_set(why, ERR_BUSY, "%s is mounted already", fs->path);
    const int rc =
        given ? given_state_open(fs, state_fd, why) : hidden_state_open(fs, state_fd, why);
    if (rc)
        return rc;
    if (flock(*state_fd, LOCK_EX | LOCK_NB))
        return err_set(why, ERR_BUSY, "another mount uses the replicas in %s",
                       given ? given : fs->path);
    return given ? hidden_lock(fs, why) : 0;
}

/* From now on, no path that this process uses leads into the mount. */
static int paths_detach(struct fs *fs, int state_fd, struct err_text *why)
{
    const char **ca_cert = &fs->options.remote.ca_cert;
    char path[PATH_MAX];

    if (*ca_cert) {
        if (!realpath(*ca_cert, path))
            return fs_system_error(why, *ca_cert);
        const char *rest = path_within_mount(fs, path);
        const struct fs_fd_path top = fs_fd_path(fs->root.pinned);
        (void)snprintf(fs->ca_cert, sizeof(fs->ca_cert), "%s%s", rest ? top.text : "",
                       rest ? rest : path);
        *ca_cert = fs->ca_cert;
    }
    return fchdir(state_fd) ? fs_system_error(why, "fchdir") : 0;
}

/* ---- the program ----------------------------------------------------------------------------- */

static int program_prepare(void *ctx, uint64_t token, struct err_text *why)
{
    const struct fs *fs = ctx;
    char directory[PATH_MAX];
    /* A listing makes the mount find the databases that the former holder has created or dropped. */
    DIR *top = token ? opendir(fs->path) : NULL;

    if (top) {
        while (readdir(top))
            continue;
        (void)closedir(top);
    }
    if (token) /* with these credentials the program could write without the token */
        (void)unsetenv("RQLITE_USER");
    /* Without a new chdir, relative paths would lead to the covered directory. */
    if (getcwd(directory, sizeof(directory)) && path_within_mount(fs, directory) &&
        chdir(directory))
        return fs_system_error(why, directory);
    return 0;
}

static bool has_open_files(struct fs *fs)
{
    bool found = false;

    pthread_mutex_lock(&fs->mutex);
    for (struct list *l = fs->handles.next; !found && l != &fs->handles; l = l->next)
        found = !LIST_ENTRY(l, struct fs_handle, link)->of_cache;
    pthread_mutex_unlock(&fs->mutex);
    return found;
}

/* Returns the exit status if the mount has to end; else -1. */
static int end_check(void *ctx)
{
    struct fs *fs = ctx;
    siginfo_t child = {0};

    /* WNOWAIT: the cache process keeps its id until stop(). */
    if (waitid(P_PID, (id_t)fs->cache_pid, &child, WEXITED | WNOHANG | WNOWAIT) || child.si_pid) {
        env_error(fs->env, "mount", "the cache process has ended, so the mount ends too");
        return SUPERVISOR_FAILED;
    }
    if (fs->ended || (!has_open_files(fs) && fs_session_is_unmounted(fs))) {
        env_warn(fs->env, "mount", "another process has ended the mount");
        return *fs->options.program ? SUPERVISOR_FAILED : 0;
    }
    return -1;
}

static void metrics_put(void *ctx, struct buf *out)
{
    mount_metrics(((struct fs *)ctx)->mount, out);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static int processes_start(struct fs *fs, struct err_text *why)
{
    const struct supervisor_config config = {.command = "mount",
                                             .program = fs->options.program,
                                             .options = fs->options.supervisor,
                                             .remote = &fs->options.remote,
                                             .ctx = fs,
                                             .prepare = program_prepare,
                                             .set_active = fs_standby_set_active,
                                             .check = end_check,
                                             .metrics = metrics_put,
                                             .report = fs_host_report};
    struct rlimit files;

    int rc = supervisor_create(&config, &fs->supervisor, why);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    (void)setenv("no_proxy", "*", 1); /* for libcurl, because client_http uses none either */
    supervisor_signals_block(true);
    rc = rc ? rc : fs_cache_fork(fs, why);
    rc = rc ? rc
            : env_uv_create(&(struct env_uv_config){.log.level = ENV_LOG_INFO, .read_threads = 1},
                            &fs->env, why);
    supervisor_signals_block(false); /* until there is a mount to remove */
    return rc;
}

static int start(struct fs *fs, struct err_text *why)
{
    struct fuse_lowlevel_ops ops = {0};
    int state_fd = -1, rc = fs_session_load(why);

    rc = rc ? rc : mount_point_find(fs, why);
    rc = rc ? rc : processes_start(fs, why);
    rc = rc ? rc : directories_open(fs, &state_fd, why);
    rc = rc ? rc : state_format_check(fs, state_fd, why);
    rc = rc ? rc : fs_identity_load(fs, state_fd, why);
    rc = rc ? rc : fs_databases_prepare(fs, why);
    rc = rc ? rc : paths_detach(fs, state_fd, why);
    rc = rc ? rc : supervisor_start(fs->supervisor, fs->env, fs->cache_pid, why);
    if (rc)
        return rc;
    supervisor_signals_block(true);
    (void)umask(0); /* the kernel applies that of the caller */
    fs_names_register(&ops);
    fs_files_register(&ops);
    fs_locks_register(&ops);
    fs_list_register(&ops);
    rc = fs_host_create(fs, ".", why);
    rc = rc ? rc : fs_listing_start(fs, why);
    rc = rc ? rc : fs_session_start(fs, &ops, why);
    rc = rc ? rc : fs_cache_attach(fs, why);
    return rc ? rc : fs_standby_start(fs, why);
}

static void stop(struct fs *fs)
{
    supervisor_stop(fs->supervisor);
    fs->stopping = true;
    if (fs->mount)
        mount_stop(fs->mount);
    fs_standby_join(fs);
    /* A pending COMMIT gets its result. */
    for (int64_t ms = fs->options.timeout_ns / (int64_t)ENV_MS_NS; fs->changes > 0 && ms > 0; ms--)
        fs_sleep(1);
    /* The cache process must close its files while the mount still answers. */
    if (fs->cache_pid > 0 && kill(fs->cache_pid, SIGKILL) == 0)
        (void)waitpid(fs->cache_pid, NULL, 0);
    fs_session_stop(fs);
    supervisor_destroy(fs->supervisor);
    fs_listing_stop(fs);
    fs_host_destroy(fs);
    while (!list_empty(&fs->handles)) {
        struct fs_handle *h = LIST_ENTRY(fs->handles.next, struct fs_handle, link);
        h->file = NULL; /* mount_destroy has closed it */
        fs_locks_release(fs, h);
        fs_handle_close(fs, h);
    }
    fs_tree_fini(fs);
    fs_databases_fini(fs);
    fs_import_fini(fs);
    client_http_destroy(fs->identity.link);
    if (fs->locks_hidden)
        (void)unlinkat(fs->root.pinned, FS_HIDDEN, AT_REMOVEDIR);
    if (fs->env)
        env_uv_destroy(fs->env);
}

int mount_fs_main(int argc, char **argv)
{
    static struct fs fs = {.tree_mutex = PTHREAD_MUTEX_INITIALIZER,
                           .mutex = PTHREAD_MUTEX_INITIALIZER};
    struct err_text why;

    int rc = fs_options_parse(&fs.options, argc, argv, &why);
    if (argc == 0 || fs.options.help) {
        (void)fputs(fs_usage, argc ? stdout : stderr);
        return argc ? 0 : SUPERVISOR_FAILED;
    }
    if (rc == 0 && fs.options.lists)
        return fs_list_main(fs.options.directory);
    fs.root = fs.hidden = (struct fs_node){.pinned = -1, .embedded = true};
    fs.hidden_facts = (struct stat){.st_ino = HIDDEN_INODE,
                                    .st_mode = S_IFDIR | S_IXUSR,
                                    .st_nlink = 2,
                                    .st_uid = geteuid(),
                                    .st_gid = getegid()};
    list_init(&fs.root.lockers);
    list_init(&fs.handles);
    list_init(&fs.workers);
    rc = rc ? rc : start(&fs, &why);
    if (rc)
        (void)fprintf(stderr, "rqlite mount: %s\n", why.text);
    else
        env_log(fs.env, "mount", "%s is mounted", fs.path);
    const int status = rc ? SUPERVISOR_FAILED : supervisor_run(fs.supervisor);
    stop(&fs);
    return status;
}
