/* fs_names.c — the operations of FUSE on directories. The kernel has checked the permissions, and
 * locks a directory while one of its names changes. */
#include "fs_int.h"

#include <dirent.h>
#include <sys/syscall.h>

struct call { /* a request about one name */
    fuse_req_t req;
    struct fs *fs;
    struct fs_place place;
    struct fs_node *node; /* with a reference; NULL: the name does not exist */
    struct stat st;
    bool is_repeated; /* node and st are from before a change of fs_retry.c */
};

/* Looks the name up; a missing name is no error. Call call_end also after an error. asks_cluster:
 * as for fs_databases_find. */
static int call_begin(struct call *c, fuse_req_t req, fuse_ino_t parent, const char *name,
                      bool asks_cluster)
{
    c->req = req;
    c->fs = libfuse.req_userdata(req);
    c->node = NULL;
    c->is_repeated = false;
    int error = fs_place_open(c->fs, fs_node_of(c->fs, parent), name, &c->place);
    if (error)
        return error;
    c->is_repeated =
        fs_retry_lookup(c->fs, libfuse.req_ctx(req)->pid, c->place.path, &c->node, &c->st);
    if (c->is_repeated)
        return 0;
    error = fs_databases_find(c->fs, &c->place, asks_cluster, &c->node, &c->st);
    return error == ENOENT ? 0 : error;
}

static void call_end(struct call *c)
{
    fs_node_forget(c->fs, c->node, 1);
    fs_place_close(c->fs, &c->place);
}

/* A local file such as app.db-wal must be hidden at once when app.db becomes a database. Each lookup of a main file is needed for fs_current.c. */
static bool entry_may_be_cached(const struct call *c)
{
    char name[NAME_MAX + 1];

    if (c->place.parent == &c->fs->hidden || c->is_repeated)
        return false;
    if (c->node->database)
        return c->node->kind == MOUNT_SHM;
    if (fs_files_cached_s(c->node, &c->st) == 0)
        return false;
    return !c->place.name || !text_copy(name, sizeof(name), slice_str(c->place.name)) ||
           fs_ending_cut(name) == MOUNT_MAIN;
}

/* Replies with the error or the node, and ends the call. fi: opens it too, with fd if that is >= 0. */
static void entry_reply(struct call *c, int error, struct fuse_file_info *fi, int fd)
{
    struct fs_node *n = c->node;

    if (!error && !n)
        error = ENOENT;
    if (!error && n->database) {
        error = fs_database_stat(n, &c->st);
        if (error == ENOENT && fi) /* this call creates the WAL or journal */
            error = 0;
        if (error == ENOENT && c->is_repeated)
            error = 0;
    }
    if (!error && fi)
        error = fs_handle_open(c->req, n, fd, fi);
    else if (fd >= 0)
        (void)close(fd);
    if (error) {
        libfuse.reply_err(c->req, error);
    } else {
        const struct fuse_entry_param e = {.ino = (uintptr_t)n,
                                           .attr = c->st,
                                           .attr_timeout = fs_files_cached_s(n, &c->st),
                                           .entry_timeout =
                                               entry_may_be_cached(c) ? FS_CACHED_S : 0};
        if ((fi ? libfuse.reply_create(c->req, &e, fi) : libfuse.reply_entry(c->req, &e)) == 0)
            c->node = NULL; /* the kernel has the reference */
        else if (fi)
            fs_handle_close(c->fs, fs_handle_of(fi));
    }
    call_end(c);
}

/* Returns EPERM if the name is a file of a database, and otherwise 0. */
static int database_refuse(const struct call *c, const char *action)
{
    if (!c->node || !c->node->database)
        return 0;
    fs_database_settle(c->node->database); /* the WAL of another file may follow */
    return fs_refuse(
        c->fs, EPERM,
        "%s: the files of a database cannot be %s; use .database or .restore in the shell",
        c->place.path, action);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns the file that the cache process means, with a reference; or NULL. */
static struct fs_node *hidden_find(struct fs *fs, fuse_req_t req, const char *name)
{
    struct fs_database *d = fs_database_known(fs, name + 1);

    if (!d || !fs_cache_is_caller(fs, libfuse.req_ctx(req)->pid))
        return NULL;
    pthread_mutex_lock(&fs->tree_mutex);
    struct fs_node *n = name[0] == '0' + MOUNT_SHM ? &d->nodes[MOUNT_SHM] : d->main;
    if (n)
        n->references++;
    pthread_mutex_unlock(&fs->tree_mutex);
    return n;
}

/* Brings the result of a lookup up to date with the cluster. */
static int lookup_update(struct call *c)
{
    const struct fs_options *o = &c->fs->options;

    if (!c->node) {
        if (fs_options_is_declared(o, c->place.path) || fs_options_is_local(o, c->place.path) ||
            !fs_listing_update(c->fs))
            return 0;
        return fs_databases_find(c->fs, &c->place, false, &c->node, &c->st);
    }
    if (!c->node->database && c->st.st_size == 0 && fs_options_is_declared(o, c->place.path))
        fs_placeholder_claim(c->fs, &c->place);
    struct fs_database *d = c->node->database;
    if (!d || c->node->kind != MOUNT_MAIN)
        return 0;
    if (!fs_current_lookup(d))
        (void)fs_database_dropped(d);
    return fs_node_is_stale(c->node) ? ENOENT : 0;
}

static void on_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct fs *fs = libfuse.req_userdata(req);
    struct call c = {.req = req,
                     .fs = fs,
                     .place = {.parent = fs_node_of(fs, parent), .fd = -1},
                     .st = fs->hidden_facts};
    int error = 0;

    if (c.place.parent == &fs->hidden)
        c.node = hidden_find(fs, req, name);
    else if (c.place.parent == &fs->root && strcmp(name, FS_HIDDEN) == 0)
        c.node = &fs->hidden;
    else if ((error = call_begin(&c, req, parent, name, true)) == 0 && !c.is_repeated)
        error = lookup_update(&c);
    entry_reply(&c, error, NULL, -1);
}

static void on_forget(fuse_req_t req, fuse_ino_t number, uint64_t count)
{
    struct fs *fs = libfuse.req_userdata(req);

    fs_node_forget(fs, fs_node_of(fs, number), count);
    libfuse.reply_none(req);
}

/* Warns of a symbolic link at the path of a database. SQLite opens the target itself, so if that is
 * outside of the mount, reading the link is the only call that the mount gets. */
static void link_report(struct fs *fs, struct fs_node *n, const char *target)
{
    char path[PATH_MAX];

    if (strchr(target, '/') && fs_node_path(fs, n, NULL, path) == 0 &&
        fs_options_is_declared(&fs->options, path))
        (void)fs_refuse(
            fs, 0, "%s is a symbolic link; a file outside of the mount is not replicated", path);
}

static void on_readlink(fuse_req_t req, fuse_ino_t number)
{
    struct fs *fs = libfuse.req_userdata(req);
    const int fd = fs_node_open(fs, fs_node_of(fs, number), O_PATH);
    char target[PATH_MAX + 1] = "";
    const int error = fs_errno_if(fd < 0 || readlinkat(fd, "", target, PATH_MAX) < 0);

    link_report(fs, fs_node_of(fs, number), target);
    if (error)
        libfuse.reply_err(req, error);
    else
        libfuse.reply_readlink(req, target);
    if (fd >= 0)
        (void)close(fd);
}

/* Hides the guards, and the companions that were imported. But the guard of a WAL that a backup needs
 * is listed as that file, which changes *st. */
static bool entry_is_hidden(struct fs *fs, fuse_ino_t directory, const struct dirent64 *e,
                            struct stat *st)
{
    struct mount_state state;
    char path[PATH_MAX];

    if (directory == FUSE_ROOT_ID && strcmp(e->d_name, FS_HIDDEN) == 0)
        return true;
    if (!strchr(e->d_name, '-') || fs_node_path(fs, fs_node_of(fs, directory), e->d_name, path))
        return false;
    const enum mount_kind kind = fs_ending_cut(path);
    const struct fs_database *d = kind == MOUNT_MAIN ? NULL : fs_database_at(fs, path, false);
    if (!d)
        return false;
    st->st_mode = S_IFREG;
    return kind != MOUNT_WAL || !mount_state(fs->mount, d->name, &state) || !state.needs_wal;
}

static void on_readdir(fuse_req_t req, fuse_ino_t number, size_t cap, off_t offset,
                       struct fuse_file_info *fi)
{
    enum { BYTES = 4096 };
    alignas(struct dirent64) char in[BYTES + sizeof(struct dirent64)];
    char out[BYTES];
    const int fd = fs_handle_of(fi)->fd;
    size_t len = 0;

    cap = cap < BYTES ? cap : BYTES;
    if (offset == 0)
        fs_listing_refresh(libfuse.req_userdata(req), fs_handle_of(fi)->node);
    long got = lseek(fd, offset, SEEK_SET) < 0 ? -1 : 0;
    /* An empty reply would end the listing. */
    for (long at = 0; at < got || (got >= 0 && len == 0);) {
        if (at == got) {
            at = 0;
            if ((got = syscall(SYS_getdents64, fd, in, BYTES)) <= 0)
                break;
        }
        const struct dirent64 *e = (const void *)(in + at);
        struct stat st = {.st_ino = e->d_ino, .st_mode = (mode_t)DTTOIF(e->d_type)};
        at += e->d_reclen;
        if (entry_is_hidden(libfuse.req_userdata(req), number, e, &st))
            continue;
        const size_t needed =
            libfuse.add_direntry(req, out + len, cap - len, e->d_name, &st, e->d_off);
        if (needed > cap - len)
            break;
        len += needed;
    }
    if (got < 0)
        libfuse.reply_err(req, errno);
    else
        libfuse.reply_buf(req, out, len);
}

/* ---- creating -------------------------------------------------------------------------------- */

/* Gives a new file to the caller, which only root can do, and finds its node. */
static int new_file_finish(struct call *c)
{
    const struct fuse_ctx *caller = libfuse.req_ctx(c->req);
    const struct fs_place *p = &c->place;
    struct stat parent;

    if (c->fs->options.allow_other && fstat(p->fd, &parent) == 0)
        (void)!fchownat(p->fd, p->name, caller->uid,
                        parent.st_mode & S_ISGID ? (gid_t)-1 : caller->gid, AT_SYMLINK_NOFOLLOW);
    return fs_tree_find(c->fs, p, &c->node, &c->st);
}

/* A new file belongs to the user of the mount at first, so it gets no set-ID bits. */
static mode_t mode_of(mode_t wanted)
{
    return wanted & ~(mode_t)(S_ISUID | S_ISGID);
}

static bool creator_has_group(const struct call *c, gid_t group)
{
    enum { GROUPS_MAX = 1024 };
    const struct fuse_ctx *caller = libfuse.req_ctx(c->req);
    gid_t groups[GROUPS_MAX];

    if (caller->gid == group)
        return true;
    const int count = libfuse.req_getgroups(c->req, GROUPS_MAX, groups);
    for (int i = 0; i < count && i < GROUPS_MAX; i++)
        if (groups[i] == group)
            return true;
    return false;
}

/* For a new file the kernel checks only the directory. But a WAL or journal gives access to the
 * pages of its database. */
static int companion_access_check(struct call *c, int flags)
{
    const uid_t user = libfuse.req_ctx(c->req)->uid;
    const mode_t needed = (flags & O_ACCMODE) == O_RDONLY ? S_IROTH : S_IROTH | S_IWOTH;

    if (fs_database_stat(c->node, &c->st) == ESTALE)
        return ESTALE;
    if (user == 0 || user == c->st.st_uid)
        return 0;
    mode_t granted = c->st.st_mode;
    if (creator_has_group(c, c->st.st_gid))
        granted >>= 3; /* the bits of the group replace those of other users */
    return needed & ~granted ? EACCES : 0;
}

static void on_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
                      struct fuse_file_info *fi)
{
    struct call c;
    int fd = -1, error = call_begin(&c, req, parent, name, false);

    if (!error && !c.node)
        error = fs_guards_check_new(c.fs, &c.place);
    if (!error && !c.node) {
        fd = openat(c.place.fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode_of(mode));
        error = fd < 0 ? errno : new_file_finish(&c);
    } else if (!error && c.node->kind == MOUNT_MAIN) {
        error = ESTALE; /* the kernel looks it up again, and checks its permissions */
    } else if (!error) {
        error = companion_access_check(&c, fi->flags);
    }
    entry_reply(&c, error, fi, fd);
}

/* Begins a call that makes a local file. */
static int making_begin(struct call *c, fuse_req_t req, fuse_ino_t parent, const char *name)
{
    int error = call_begin(c, req, parent, name, false);

    error = error ? error : database_refuse(c, "replaced");
    if (!error && c->node)
        return EEXIST;
    return error;
}

static void on_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t device)
{
    struct call c;
    int error = making_begin(&c, req, parent, name);

    error = error ? error : fs_errno_if(mknodat(c.place.fd, name, mode_of(mode), device));
    entry_reply(&c, error ? error : new_file_finish(&c), NULL, -1);
}

static void on_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
    struct call c;
    int error = making_begin(&c, req, parent, name);

    error = error ? error : fs_errno_if(mkdirat(c.place.fd, name, mode));
    entry_reply(&c, error ? error : new_file_finish(&c), NULL, -1);
}

static void on_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
    struct call c;
    int error = making_begin(&c, req, parent, name);

    error = error ? error : fs_errno_if(symlinkat(target, c.place.fd, name));
    entry_reply(&c, error ? error : new_file_finish(&c), NULL, -1);
}

/* Checks that a file may get the name of `to`, and stay a local file. */
static int new_name_check(struct fs_node *n, const struct call *to)
{
    if (n->database)
        return fs_refuse(
            to->fs, EPERM,
            "%s: the files of a database cannot be renamed or linked; use .database or "
            ".backup in the shell",
            n->database->name);
    if (fs_import_is_needed(to->fs, n, to->place.path))
        return fs_refuse(to->fs, EPERM,
                         "%s: a link or an exchange does not import a SQLite file; use cp or mv",
                         to->place.path);
    return database_refuse(to, "replaced");
}

static void on_link(fuse_req_t req, fuse_ino_t number, fuse_ino_t parent, const char *name)
{
    struct call c;
    int fd = -1, error = making_begin(&c, req, parent, name);
    struct fs_node *n = fs_node_of(c.fs, number);

    error = error ? error : new_name_check(n, &c);
    if (!error)
        error =
            fs_errno_if((fd = fs_node_open(c.fs, n, O_PATH)) < 0 ||
                        linkat(AT_FDCWD, fs_fd_path(fd).text, c.place.fd, name, AT_SYMLINK_FOLLOW));
    entry_reply(&c, error ? error : fs_tree_find(c.fs, &c.place, &c.node, &c.st), NULL, fd);
}

/* ---- removing and renaming ------------------------------------------------------------------- */

/* to: NULL for unlink(2). */
static int change_run(const struct call *from, const struct call *to,
                      int (*run)(struct fs *fs, const struct fs_change *change))
{
    return fs_retry_run(from->fs, &(struct fs_change){.run = run,
                                                      .thread = libfuse.req_ctx(from->req)->pid,
                                                      .directory = from->place.parent,
                                                      .node = from->node,
                                                      .replaced = to ? to->node : NULL,
                                                      .facts = from->st,
                                                      .path = from->place.path,
                                                      .new_path = to ? to->place.path : ""});
}

static int journal_remove(struct fs *fs, const struct fs_change *c)
{
    return fs_errno_of(mount_remove(fs->mount, c->node->database->name, MOUNT_JOURNAL));
}

static int name_remove(struct call *c, int flags)
{
    const pid_t thread = libfuse.req_ctx(c->req)->pid;
    struct fs_node *n = c->node;
    int error;

    if (fs_retry_result(c->fs, thread, c->place.path, &error))
        return error;
    if (!n || !n->database) {
        fs_copy_release(c->fs, n);
        return fs_tree_remove(c->fs, &c->place, flags);
    }
    if (n->kind == MOUNT_MAIN)
        return fs_database_vacate(n->database);
    /* A program that removes a database may begin with its other files. */
    struct mount_state state;
    const bool is_in_use = mount_state(c->fs->mount, n->database->name, &state) && !state.is_quiet;
    if (c->fs->options.allow_drop && n->kind != MOUNT_JOURNAL && !is_in_use &&
        fs_database_await_closed(n->database))
        return 0;
    c->fs->changes++;
    error = n->kind == MOUNT_JOURNAL
                ? change_run(c, NULL, journal_remove)
                : fs_errno_of(mount_remove(c->fs->mount, n->database->name, n->kind));
    c->fs->changes--;
    return error;
}

static void removal_reply(fuse_req_t req, fuse_ino_t parent, const char *name, int flags)
{
    struct call c;
    int error = call_begin(&c, req, parent, name, false);

    error = error ? error : name_remove(&c, flags);
    call_end(&c);
    libfuse.reply_err(req, error);
}

static void on_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    removal_reply(req, parent, name, 0);
}

static void on_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    removal_reply(req, parent, name, AT_REMOVEDIR);
}

static bool has_databases(const struct call *c)
{
    return c->node && !c->node->database && S_ISDIR(c->st.st_mode) &&
           fs_tree_walk(c->fs, c->place.path, true, fs_placeholder_visit, NULL);
}

struct move {
    const struct fs_place *from, *to;
};

static int leaves_local_visit(struct fs *fs, const char *path, void *ctx)
{
    const struct move *move = ctx;
    char new_path[PATH_MAX + FS_PATH_BYTES];

    (void)snprintf(new_path, sizeof(new_path), "%s%s", move->to->path,
                   path + strlen(move->from->path));
    if (!fs_options_is_local(&fs->options, path) || fs_options_is_local(&fs->options, new_path) ||
        fs_content_take(fs_content_open(fs->root.pinned, path)) != FS_SQLITE)
        return 0;
    return fs_refuse(
        fs, EPERM,
        "%s cannot be renamed to %s: the SQLite file %s would be neither replicated nor "
        "named by --local; move that file by itself",
        move->from->path, move->to->path, path);
}

/* Refuses to rename a directory if a SQLite file in it would no longer match --local. */
static int local_files_check(const struct call *from, const struct call *to)
{
    struct move move = {&from->place, &to->place};

    if (from->fs->options.local_count == 0 || !from->node || from->node->database ||
        !S_ISDIR(from->st.st_mode))
        return 0;
    return fs_tree_walk(from->fs, from->place.path, true, leaves_local_visit, &move);
}

static int rename_check(const struct call *from, const struct call *to, unsigned flags)
{
    const struct fs_options *o = &from->fs->options;

    if (fs_options_is_parent(o, from->place.path) || fs_options_is_parent(o, to->place.path))
        return fs_refuse(from->fs, EPERM, "%s cannot be renamed to %s: --db names a file below it",
                         from->place.path, to->place.path);
    if (!from->node)
        return ENOENT;
    if (has_databases(from) || has_databases(to))
        return fs_refuse(from->fs, EPERM, "%s cannot be renamed to %s: the directory has databases",
                         from->place.path, to->place.path);
    int error = local_files_check(from, to);
    if (!error && flags & FS_RENAME_EXCHANGE)
        error = local_files_check(to, from);
    if (error)
        return error;
    if (!(flags & FS_RENAME_EXCHANGE) && from->node->kind == MOUNT_MAIN)
        return database_refuse(to, "replaced");
    error = new_name_check(from->node, to);
    if (!error && to->node)
        error = new_name_check(to->node, from);
    return error;
}

/* If a file shall replace a database, moves that to the trash. What can be refused here is refused first. */
static int target_vacate(const struct call *from, struct call *to)
{
    struct fs_node *source = from->node, *n = to->node;

    if (!source || source == n || source->kind != MOUNT_MAIN || !n || !n->database ||
        n->kind != MOUNT_MAIN || (!source->database && !S_ISREG(from->st.st_mode)))
        return 0;
    if (source->database && (fs_default_has_path(to->fs, from->place.path) ||
                             fs_default_has_path(to->fs, to->place.path)))
        return 0; /* it cannot be renamed */
    if (source->database && !fs_database_await_closed(source->database))
        return fs_refuse(to->fs, EBUSY, "%s was not renamed: a program on this host has it open",
                         from->place.path);
    fs_database_settle(n->database); /* the WAL of the other file may follow */
    int error = source->database ? 0 : fs_import_check(to->fs, source, to->place.path);
    error = error ? error : fs_database_vacate(n->database);
    if (error)
        return error;
    fs_node_forget(to->fs, n, 1);
    to->node = NULL;
    return 0;
}

/* For rename(2), EINVAL means that a directory would become a subdirectory of itself, and mv says so. */
static int rename_errno(int error)
{
    return error == EINVAL ? EPERM : error;
}

static int name_change(const struct call *from, struct call *to, unsigned flags)
{
    const pid_t thread = libfuse.req_ctx(to->req)->pid;
    struct fs_node *n = from->node;
    int error;

    if (fs_retry_result(to->fs, thread, from->place.path, &error))
        return rename_errno(error);
    if (flags == 0 && (error = target_vacate(from, to)))
        return rename_errno(error);
    if ((error = rename_check(from, to, flags)))
        return error;
    if (n->database && to->node)
        return database_refuse(from, "moved onto a local file");
    if (n->database)
        return rename_errno(fs_import_move(n->database, to->place.path));
    if (flags & FS_RENAME_EXCHANGE)
        return fs_tree_rename(to->fs, &from->place, &to->place, flags);
    fs_copy_release(to->fs, to->node);
    if (S_ISREG(from->st.st_mode) && fs_import_is_needed(to->fs, n, to->place.path))
        return rename_errno(change_run(from, to, fs_import_at_rename));
    return fs_tree_rename(to->fs, &from->place, &to->place, flags);
}

static void on_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                      const char *new_name, unsigned flags)
{
    struct call from, to;
    const int from_error = call_begin(&from, req, parent, name, false);
    const int to_error = call_begin(&to, req, new_parent, new_name, false);
    int error = from_error ? from_error : to_error;

    error = error ? error : name_change(&from, &to, flags);
    call_end(&from);
    call_end(&to);
    libfuse.reply_err(req, error);
}

void fs_names_register(struct fuse_lowlevel_ops *ops)
{
    ops->lookup = on_lookup;
    ops->forget = on_forget;
    ops->readlink = on_readlink;
    ops->readdir = on_readdir;
    ops->create = on_create;
    ops->mknod = on_mknod;
    ops->mkdir = on_mkdir;
    ops->symlink = on_symlink;
    ops->link = on_link;
    ops->unlink = on_unlink;
    ops->rmdir = on_rmdir;
    ops->rename = on_rename;
}
