/* fs_command.c — starts and ends the mount, and supervises the program.
 *
 * The program and the cache process are forked first, and wait until the mount answers. So neither
 * ever has /dev/fuse or the lock of the replicas. */
#include "fs_int.h"

#include <rq/env_uv.h>
#include <rq/mount_fuse.h>
#include <rq/platform.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>

#define HIDDEN_INODE ((ino_t)1 << 62)

static sigset_t signals_handled(void)
{
    static const int numbers[] = {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2};
    sigset_t set;

    sigemptyset(&set);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        sigaddset(&set, numbers[i]);
    return set;
}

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

/* The child executes the program when supervise() sends it a byte. */
static int program_fork(struct fs *fs, struct err_text *why)
{
    char **program = fs->options.program, directory[PATH_MAX], byte;
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) || (fs->program_pid = fork()) < 0)
        return fs_system_error(why, "cannot start the program");
    fs->program_socket = pair[0];
    if (fs->program_pid != 0) {
        (void)close(pair[1]);
        return 0;
    }
    (void)close(pair[0]);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (read(pair[1], &byte, 1) != 1)
        _exit(FS_FAILED);
    /* Without a new chdir, relative paths would lead to the covered directory. */
    const bool must_reenter =
        getcwd(directory, sizeof(directory)) && path_within_mount(fs, directory);
    if (!must_reenter || chdir(directory) == 0)
        execvp(*program, program);
    (void)fprintf(stderr, "rqlite mount: %s: %s\n", *program, strerror(errno));
    _exit(FS_NOT_STARTED);
}

/* Returns the exit status if the mount has to end; else -1. As process 1 it also reaps orphans. */
static int children_check(struct fs *fs)
{
    for (;;) {
        siginfo_t child = {0};
        /* WNOWAIT: the program and the cache process keep their ids until stop(). */
        if (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) || child.si_pid == 0)
            return -1;
        if (child.si_pid == fs->program_pid)
            return child.si_status + (child.si_code == CLD_EXITED ? 0 : 128);
        if (child.si_pid == fs->cache_pid) {
            env_error(fs->env, "mount", "the cache process has ended, so the mount ends too");
            return FS_FAILED;
        }
        (void)waitpid(child.si_pid, NULL, 0);
    }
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

/* Lets the program begin, and forwards signals to it until the mount has to end. Returns the exit
 * status. */
static int supervise(struct fs *fs)
{
    const sigset_t handled = signals_handled();
    int status;

    env_log(fs->env, "mount", "%s is mounted", fs->path);
    platform_notify_service_manager("READY=1");
    if (fs->program_pid)
        (void)send(fs->program_socket, "", 1, MSG_NOSIGNAL);
    while ((status = children_check(fs)) < 0) {
        siginfo_t info;
        if (fs->ended || (!has_open_files(fs) && fs_session_is_unmounted(fs))) {
            env_warn(fs->env, "mount", "another process has ended the mount");
            return fs->program_pid ? FS_FAILED : 0;
        }
        const int number = sigtimedwait(&handled, &info, &(struct timespec){.tv_sec = 1});
        if (number < 0 || number == SIGCHLD)
            continue;
        if (!fs->program_pid && number != SIGUSR1 && number != SIGUSR2)
            return 0;
        /* A terminal sends the signals of its keys to the program too. */
        if (fs->program_pid && (info.si_code != SI_KERNEL || number == SIGHUP))
            (void)kill(fs->program_pid, number);
    }
    return status;
}

/* ---- start and stop -------------------------------------------------------------------------- */

static int processes_start(struct fs *fs, struct err_text *why)
{
    const sigset_t handled = signals_handled();
    struct rlimit files;

    (void)signal(SIGCHLD, SIG_DFL);
    int rc = *fs->options.program ? program_fork(fs, why) : 0;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0)
        (void)setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
    (void)setenv("no_proxy", "*", 1); /* for libcurl, because client_http uses none either */
    pthread_sigmask(SIG_BLOCK, &handled, NULL);
    rc = rc ? rc : fs_cache_fork(fs, why);
    rc = rc ? rc
            : env_uv_create(&(struct env_uv_config){.log.level = ENV_LOG_INFO, .read_threads = 1},
                            &fs->env, why);
    pthread_sigmask(SIG_UNBLOCK, &handled, NULL); /* until there is a mount to remove */
    return rc;
}

static int start(struct fs *fs, struct err_text *why)
{
    const sigset_t handled = signals_handled();
    struct fuse_lowlevel_ops ops = {0};
    int state_fd = -1, rc = fs_session_load(why);

    rc = rc ? rc : mount_point_find(fs, why);
    rc = rc ? rc : processes_start(fs, why);
    rc = rc ? rc : directories_open(fs, &state_fd, why);
    rc = rc ? rc : fs_identity_load(fs, state_fd, why);
    rc = rc ? rc : fs_databases_prepare(fs, why);
    rc = rc ? rc : paths_detach(fs, state_fd, why);
    if (rc)
        return rc;
    pthread_sigmask(SIG_BLOCK, &handled, NULL);
    (void)umask(0); /* the kernel applies that of the caller */
    fs_names_register(&ops);
    fs_files_register(&ops);
    fs_locks_register(&ops);
    rc = fs_host_create(fs, ".", why);
    rc = rc ? rc : fs_session_start(fs, &ops, why);
    return rc ? rc : fs_cache_attach(fs, why);
}

static void stop(struct fs *fs)
{
    if (fs->program_pid > 0)
        (void)kill(fs->program_pid, SIGKILL);
    fs->stopping = true;
    if (fs->mount)
        mount_stop(fs->mount);
    /* A pending COMMIT gets its result. */
    for (int64_t ms = fs->options.timeout_ns / (int64_t)ENV_MS_NS; fs->changes > 0 && ms > 0; ms--)
        fs_sleep(1);
    /* The cache process must close its files while the mount still answers. */
    if (fs->cache_pid > 0 && kill(fs->cache_pid, SIGKILL) == 0)
        (void)waitpid(fs->cache_pid, NULL, 0);
    fs_session_stop(fs);
    if (fs->program_pid > 0)
        (void)waitpid(fs->program_pid, NULL, 0);
    fs_host_destroy(fs);
    while (!list_empty(&fs->handles)) {
        struct fs_handle *h = LIST_ENTRY(fs->handles.next, struct fs_handle, link);
        h->file = NULL; /* mount_destroy has closed it */
        fs_locks_release(fs, h);
        fs_handle_close(fs, h);
    }
    fs_tree_fini(fs);
    fs_databases_fini(fs);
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
        return argc ? 0 : FS_FAILED;
    }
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
    const int status = rc ? FS_FAILED : supervise(&fs);
    stop(&fs);
    return status;
}
