/* fs_tree.c — the files of the covered directory that the kernel knows.
 *
 * A node is found by its last name, because the kernel may know more files than a process can have
 * descriptors. Only a node whose known names were all removed keeps one; the kernel forgets such a
 * node when it is closed. Each opened file is compared with its
 * node, so a symbolic link never leads this process out of the directory. */
#include "fs_int.h"

#include <dirent.h>
#include <search.h>
#include <sys/syscall.h>

#define DISCARDED ((dev_t) - 1) /* as the device of a node */

struct fs_alias {
    struct fs_alias *next;
    struct fs_node *parent; /* with a reference */
    char *name;
};

static int node_compare(const void *left, const void *right)
{
    const struct fs_node *a = left, *b = right;

    if (a->device != b->device)
        return a->device < b->device ? -1 : 1;
    return a->inode < b->inode ? -1 : a->inode > b->inode;
}

struct fs_node *fs_node_of(struct fs *fs, fuse_ino_t number)
{
    return number == FUSE_ROOT_ID ? &fs->root : (struct fs_node *)(uintptr_t)number;
}

/* ---- with tree_mutex ------------------------------------------------------------------------- */

/* Returns its parent, whose reference the caller has to release. */
static struct fs_node *alias_remove(struct fs_alias **at)
{
    struct fs_alias *a = *at;
    struct fs_node *parent = a->parent;

    *at = a->next;
    mem_free(a->name);
    mem_free(a);
    return parent;
}

static void node_free(void *node)
{
    struct fs_node *n = node;

    if (n->pinned >= 0)
        (void)close(n->pinned);
    while (n->aliases)
        (void)alias_remove(&n->aliases);
    mem_free(n->name);
    mem_free(n);
}

/* Releases references. A node without any is freed, and then releases its parent. */
static void node_release(struct fs *fs, struct fs_node *n, uint64_t count)
{
    for (struct fs_node *parent; n && !n->embedded; n = parent, count = 1) {
        ASSERT(n->references >= count);
        if ((n->references -= count) > 0)
            return;
        ASSERT(list_empty(&n->lockers));
        ASSERT(!n->database || n->database->main != n);
        parent = n->parent;
        (void)tdelete(n, &fs->nodes, node_compare);
        node_free(n);
    }
}

/* Forgets the alias with this name, or with NULL all of them. */
static void aliases_forget(struct fs *fs, struct fs_node *n, const struct fs_place *p)
{
    for (struct fs_alias **at = &n->aliases; *at;) {
        if (!p || ((*at)->parent == p->parent && strcmp((*at)->name, p->name) == 0))
            node_release(fs, alias_remove(at), 1);
        else
            at = &(*at)->next;
    }
}

static bool node_has_name(const struct fs_node *n, const struct fs_place *p)
{
    return n->parent == p->parent && strcmp(n->name, p->name) == 0;
}

/* Before the node gets the name p: keeps its present one, which the kernel may still use. */
static void alias_add(struct fs_node *n, const struct fs_place *p)
{
    if (!n->name || n->pinned >= 0 || node_has_name(n, p))
        return;
    struct fs_alias *a = mem_must_alloc(sizeof(*a));
    *a = (struct fs_alias){n->aliases, n->parent, mem_must_strdup(n->name)};
    n->parent->references++;
    n->aliases = a;
}

/* Records the name by which the node is found from now on. */
static void node_move(struct fs *fs, struct fs_node *n, const struct fs_place *p)
{
    struct fs_node *former = n->parent;

    ASSERT(!n->embedded);
    ASSERT(n->references > 0);
    if (n->pinned >= 0)
        (void)close(n->pinned);
    n->pinned = -1;
    mem_free(n->name);
    n->name = mem_must_strdup(p->name);
    n->parent = p->parent;
    n->parent->references++;
    aliases_forget(fs, n, p);
    node_release(fs, former, 1);
}

/* After the name p of a pinned node was removed: it needs no descriptor if it has another name. */
static void node_unpin(struct fs *fs, struct fs_node *n, const struct fs_place *p)
{
    char name[NAME_MAX + 1];

    aliases_forget(fs, n, p);
    if (!n->aliases)
        return;
    (void)text_copy(name, sizeof(name), slice_str(n->aliases->name));
    node_move(fs, n, &(struct fs_place){.parent = n->aliases->parent, .name = name});
}

/* Sets *out to NULL if the file has no node. */
static int node_at(struct fs *fs, const struct fs_place *p, struct fs_node **out, struct stat *st)
{
    *out = NULL;
    if (fstatat(p->fd, p->name, st, AT_SYMLINK_NOFOLLOW))
        return errno;
    const struct fs_node key = {.device = st->st_dev, .inode = st->st_ino};
    struct fs_node **found = tfind(&key, &fs->nodes, node_compare);
    *out = found ? *found : NULL;
    return 0;
}

/* Before a name is removed: gives its node a descriptor, by which the file stays accessible. *out:
 * that node, or NULL. */
static int node_pin(struct fs *fs, const struct fs_place *p, struct fs_node **out)
{
    struct stat st;

    if (node_at(fs, p, out, &st) || !*out || (*out)->pinned >= 0)
        return 0;
    if ((*out)->aliases) /* a lookup may have given it another name than p */
        alias_add(*out, p);
    (*out)->pinned = openat(p->fd, p->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    return fs_errno_if((*out)->pinned < 0);
}

/* Writes the path of n from the top directory, followed by `name` unless that is NULL. The path is
 * built from its end. */
static int path_build(const struct fs_node *n, const char *name, char path[PATH_MAX])
{
    size_t at = PATH_MAX;

    path[0] = '\0';
    for (; n; name = n->name, n = n->parent) {
        if (!name)
            continue;
        const size_t len = strlen(name);
        if (len >= at)
            return ENAMETOOLONG;
        path[at - 1] = at == PATH_MAX ? '\0' : '/';
        at -= len + 1;
        memcpy(path + at, name, len);
    }
    memmove(path, path + at, PATH_MAX - at);
    return 0;
}

/* Returns a new descriptor of the file, or -1 with errno; ESTALE: its name now leads to another
 * file. */
static int node_resolve(struct fs *fs, const struct fs_node *n)
{
    char path[PATH_MAX];
    struct stat st;

    errno = ESTALE;
    if (n->device == DISCARDED)
        return -1;
    if (n->pinned >= 0)
        return fcntl(n->pinned, F_DUPFD_CLOEXEC, 0);
    errno = n->embedded ? EACCES : path_build(n, NULL, path);
    if (errno)
        return -1;
    const int fd = openat(fs->root.pinned, path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0 && errno == ENOENT) /* the kernel may have cached a WAL that the mount has removed */
        errno = ESTALE;
    if (fd < 0 || (fstat(fd, &st) == 0 && st.st_dev == n->device && st.st_ino == n->inode))
        return fd;
    (void)close(fd);
    errno = ESTALE;
    return -1;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

int fs_node_open(struct fs *fs, struct fs_node *n, int flags)
{
    pthread_mutex_lock(&fs->tree_mutex);
    const int found = node_resolve(fs, n);
    pthread_mutex_unlock(&fs->tree_mutex);
    if (found < 0 || flags == O_PATH)
        return found;
    const int fd = open(fs_fd_path(found).text, flags | O_CLOEXEC, 0), error = errno;
    (void)close(found);
    errno = error;
    return fd;
}

int fs_node_path(struct fs *fs, struct fs_node *n, const char *name, char path[PATH_MAX])
{
    pthread_mutex_lock(&fs->tree_mutex);
    const int error = path_build(n, name, path);
    pthread_mutex_unlock(&fs->tree_mutex);
    return error;
}

void fs_node_hold(struct fs *fs, struct fs_node *n)
{
    pthread_mutex_lock(&fs->tree_mutex);
    n->references++;
    pthread_mutex_unlock(&fs->tree_mutex);
}

void fs_node_forget(struct fs *fs, struct fs_node *n, uint64_t count)
{
    int last = -1;

    pthread_mutex_lock(&fs->tree_mutex);
    if (n && !n->embedded && n->references == count) {
        aliases_forget(fs, n, NULL);
        last = n->pinned;
        n->pinned = -1;
    }
    node_release(fs, n, count);
    pthread_mutex_unlock(&fs->tree_mutex);
    if (last >= 0) /* this deletes a removed file, which can take long */
        (void)close(last);
}

/* ---- names ----------------------------------------------------------------------------------- */

int fs_place_open(struct fs *fs, struct fs_node *parent, const char *name, struct fs_place *p)
{
    p->parent = parent;
    p->name = name;
    p->fd = parent == &fs->root ? parent->pinned : fs_node_open(fs, parent, O_PATH);
    if (p->fd < 0)
        return errno;
    if (parent == &fs->root && strcmp(name, FS_HIDDEN) == 0)
        return EPERM;
    return fs_node_path(fs, parent, name, p->path);
}

void fs_place_close(struct fs *fs, struct fs_place *p)
{
    if (p->fd >= 0 && p->parent != &fs->root)
        (void)close(p->fd);
}

static struct fs_node *node_create(struct fs *fs, const struct stat *st)
{
    struct fs_node *n = mem_alloc(sizeof(*n));

    if (!n)
        return NULL;
    *n = (struct fs_node){.device = st->st_dev,
                          .inode = st->st_ino,
                          .pinned = -1,
                          .copy.mutex = PTHREAD_MUTEX_INITIALIZER};
    list_init(&n->lockers);
    if (tsearch(n, &fs->nodes, node_compare))
        return n;
    mem_free(n);
    return NULL;
}

int fs_tree_find(struct fs *fs, const struct fs_place *p, struct fs_node **out, struct stat *st)
{
    pthread_mutex_lock(&fs->tree_mutex);
    int error = node_at(fs, p, out, st);
    if (!error && !*out && !(*out = node_create(fs, st)))
        error = ENOMEM;
    if (!error) {
        (*out)->references++;
        if (st->st_nlink > 1 && !S_ISDIR(st->st_mode))
            alias_add(*out, p);
        node_move(fs, *out, p);
    }
    pthread_mutex_unlock(&fs->tree_mutex);
    return error;
}

int fs_tree_remove(struct fs *fs, const struct fs_place *p, int flags)
{
    struct fs_node *n;

    pthread_mutex_lock(&fs->tree_mutex);
    int error = node_pin(fs, p, &n);
    error = error ? error : fs_errno_if(unlinkat(p->fd, p->name, flags));
    if (error && n)
        node_move(fs, n, p);
    else if (n)
        node_unpin(fs, n, p);
    pthread_mutex_unlock(&fs->tree_mutex);
    return error;
}

int fs_tree_rename(struct fs *fs, const struct fs_place *from, const struct fs_place *to,
                   unsigned flags)
{
    struct fs_node *moved, *replaced = NULL;
    struct stat st;

    pthread_mutex_lock(&fs->tree_mutex);
    int error = node_at(fs, from, &moved, &st);
    error = error ? error : node_pin(fs, to, &replaced);
    if (!error)
        error = fs_errno_if(syscall(SYS_renameat2, from->fd, from->name, to->fd, to->name, flags));
    if (replaced && error) /* it keeps its name, so it needs no descriptor */
        node_move(fs, replaced, to);
    else if (replaced && flags & FS_RENAME_EXCHANGE)
        node_move(fs, replaced, from);
    else if (replaced)
        node_unpin(fs, replaced, to);
    if (moved && !error) {
        if (moved->aliases) /* a lookup may have given it another name than `from` */
            alias_add(moved, from);
        aliases_forget(fs, moved, from);
        node_move(fs, moved, to);
    }
    pthread_mutex_unlock(&fs->tree_mutex);
    return error;
}

/* With a negative offset this concerns only attributes, so it waits for no page. */
void fs_tree_attributes_expire(struct fs *fs, const struct fs_node *n)
{
    (void)libfuse.lowlevel_notify_inval_inode(fs->session,
                                              n == &fs->root ? FUSE_ROOT_ID : (uintptr_t)n, -1, 0);
}

/* The kernel can keep the node for long, so a descriptor would keep the space of the file. Without
 * one, the next file can get the same inode, so the node gets another key. */
void fs_tree_discard(struct fs *fs, struct fs_node *n)
{
    pthread_mutex_lock(&fs->tree_mutex);
    const int file = n->pinned < 0 ? node_resolve(fs, n) : -1;
    const int parent = file >= 0 ? node_resolve(fs, n->parent) : -1;
    if (parent >= 0)
        (void)unlinkat(parent, n->name, 0);
    (void)tdelete(n, &fs->nodes, node_compare);
    n->device = DISCARDED;
    n->inode = (uintptr_t)n;
    (void)tsearch(n, &fs->nodes, node_compare);
    pthread_mutex_unlock(&fs->tree_mutex);
    fs_close(parent);
    fs_close(file);
}

/* ---- paths ----------------------------------------------------------------------------------- */

/* Returns 0, also if the name exists, or an errno value. The directory gets the mode of its parent, because
 * fs_command.c has set the umask to 0. It also gets the owner and group, if this process may set them. */
static int directory_create(struct fs *fs, const struct fs_place *p)
{
    struct stat st;

    pthread_mutex_lock(&fs->tree_mutex);
    int error = fs_errno_if(fstat(p->fd, &st) != 0);
    error = error ? error : fs_errno_if(mkdirat(p->fd, p->name, st.st_mode & 07777) != 0);
    if (!error)
        (void)!fchownat(p->fd, p->name, st.st_uid, st.st_gid, AT_SYMLINK_NOFOLLOW);
    pthread_mutex_unlock(&fs->tree_mutex);
    return error == EEXIST ? 0 : error;
}

int fs_place_reach(struct fs *fs, const char *path, bool creates, struct fs_place *p)
{
    struct fs_node *parent = &fs->root;
    char name[NAME_MAX + 1];
    struct stat st;

    for (const char *slash; (slash = strchr(path, '/')); path = slash + 1) {
        (void)text_copy(name, sizeof(name), slice_of(path, (size_t)(slash - path)));
        int error = fs_place_open(fs, parent, name, p);
        const int create_error = !error && creates ? directory_create(fs, p) : 0;
        error = error ? error : fs_tree_find(fs, p, &parent, &st);
        if (error == ENOENT && create_error) /* it matters only if the directory is missing */
            error = create_error;
        p->name = NULL;
        if (error)
            return error;
        if (!S_ISDIR(st.st_mode)) {
            fs_node_forget(fs, parent, 1);
            return ENOTDIR;
        }
        fs_place_leave(fs, p);
    }
    return fs_place_open(fs, parent, path, p);
}

void fs_place_leave(struct fs *fs, struct fs_place *p)
{
    fs_place_close(fs, p);
    fs_node_forget(fs, p->parent, 1);
}

/* NOLINTNEXTLINE(misc-no-recursion): the length of a path limits the depth */
int fs_tree_walk(struct fs *fs, const char *directory, bool deep,
                 int (*visit)(struct fs *fs, const char *path, void *ctx), void *ctx)
{
    const int fd = openat(fs->root.pinned, text_or(directory, "."),
                          O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *list = fd < 0 ? NULL : fdopendir(fd);
    char path[FS_PATH_BYTES];
    int result = 0;

    if (!list) {
        fs_close(fd);
        return 0;
    }
    for (const struct dirent *e; result == 0 && (e = readdir(list));) {
        struct stat st = {.st_mode = (mode_t)DTTOIF(e->d_type)};
        if (snprintf(path, sizeof(path), "%s%s%s", directory, directory[0] ? "/" : "", e->d_name) >=
            FS_PATH_BYTES)
            continue; /* no database has such a path */
        if (e->d_type == DT_UNKNOWN)
            (void)fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW);
        if (S_ISREG(st.st_mode))
            result = visit(fs, path, ctx);
        else if (deep && S_ISDIR(st.st_mode) && !text_is_one_of(slice_str(e->d_name), ". ..") &&
                 strcmp(path, FS_HIDDEN) != 0)
            result = fs_tree_walk(fs, path, true, visit, ctx);
    }
    (void)closedir(list);
    return result;
}

void fs_tree_fini(struct fs *fs)
{
    tdestroy(fs->nodes, node_free);
}
