/* fs_prepare.c — before the mount: imports or refuses local SQLite files, and waits for the cluster. The
 * subdirectories can have millions of files, so only the first start and --import search them. A running
 * mount lets no further such file in. */
#include "fs_int.h"

#include <dirent.h>

enum { RECORDS_BYTES = 64 << 20, PAUSE_MS = 200 };

static int file_import(struct fs *fs, const char *path, const char *name, struct err_text *why)
{
    char urls[FS_URLS_BYTES], mapping[2 * PATH_MAX + FS_URLS_BYTES];
    const int top = fs->root.pinned;
    struct stat st;
    bool created = false;

    if (!fs->options.imports)
        return err_set(why, ERR_EXISTS,
                       "%s is a local SQLite file: add --import to load it into the cluster, or "
                       "--local to keep it; if another host has imported it, move it away",
                       path);
    const int rc = fstatat(top, path, &st, 0) ? fs_system_error(why, path)
                                              : fs_cluster_create(fs, path, &created, why);
    if (rc)
        return rc;
    env_log(fs->env, "mount", "importing %s (%lld MB) into the database %s", path,
            (long long)st.st_size >> 20, name);
    fs_options_urls(&fs->options, name, urls);
    (void)snprintf(mapping, sizeof(mapping), "%s/%s=%s", fs->path, path, urls);
    char cluster[24];
    (void)snprintf(cluster, sizeof(cluster), "%.0llx", /* empty for 0 */
                   (unsigned long long)client_http_cluster(fs->identity.link));
    (void)setenv("RQLITE_CLUSTER", cluster, 1);
    (void)setenv("RQLITE_USER", text_or(fs->options.remote.user, ""), 1);
    (void)setenv("RQLITE_CA_CERT", text_or(fs->options.remote.ca_cert, ""), 1);
    const bool imported = fs_command_run(
        (const char *[]){"/proc/self/exe", "run", "--import", "--db", mapping, NULL});
    (void)unsetenv("RQLITE_CLUSTER"); /* all links of the mount need the same option */
    if (!imported && created)
        fs_cluster_drop_empty(fs, name);
    if (!imported)
        return err_set(why, ERR_IO, "%s was not imported", path);
    const int fd = openat(top, path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return fs_system_error(why, path);
    (void)!fchown(fd, st.st_uid, st.st_gid);
    (void)fchmod(fd, st.st_mode & 0666);
    (void)close(fd);
    return 0;
}

/* Imports a local SQLite file, or refuses it. Another host would create its database empty. */
static int file_prepare(struct fs *fs, const char *path, void *why)
{
    char name[FS_NAME_BYTES];
    struct stat st;

    if (!fs_options_database(&fs->options, slice_str(path), name))
        return 0;
    const int fd = fs_content_open(fs->root.pinned, path);
    const char *variant = fs_content_variant(fd);
    const enum fs_content content = fs_content_take(fd);
    if (content != FS_SQLITE && !fs_options_is_declared(&fs->options, path))
        return 0;
    const bool is_empty = fstatat(fs->root.pinned, path, &st, 0) == 0 && st.st_size == 0;
    const bool is_wanted = content == FS_SQLITE;
    if (variant && (fs->options.imports || is_wanted))
        return err_set(why, ERR_INVALID, "%s cannot be imported: %s", path, variant);
    if (variant || (fs->options.imports && fd >= 0 && content == FS_OTHER && !is_empty))
        env_warn(fs->env, "mount", "%s stays local: %s", path,
                 text_or(variant, "it is not a SQLite file"));
    if ((content == FS_SQLITE || is_empty) && fs_guards_is_open(fs, path))
        return err_set(why, ERR_BUSY,
                       "%s is open in another program, which would go on using the local file; "
                       "stop that program first",
                       path);
    return is_wanted ? file_import(fs, path, name, why) : 0;
}

static bool has_replica(const struct fs *fs)
{
    DIR *state = opendir(fs_fd_path(fs->identity.state_fd).text);
    bool found = false;

    if (!state)
        return false;
    for (const struct dirent *e; !found && (e = readdir(state));)
        found = strstr(e->d_name, ".pages") != NULL;
    (void)closedir(state);
    return found;
}

int fs_prepare_check_path(struct fs *fs, const struct fs_record *r, struct err_text *why)
{
    if (fs_content_take(fs_content_open(fs->root.pinned, r->path)) != FS_SQLITE)
        return 0;
    return err_set(why, ERR_EXISTS,
                   "%s is a local SQLite file, and hides the database %s; move it away", r->path,
                   r->name);
}

/* Waits until the cluster answers. known: the directory has databases, so the mount also starts
 * without the cluster: at once if they may be read then, and otherwise after --timeout. */
static int cluster_check(struct fs *fs, bool known, struct err_text *why)
{
    const uint64_t end_ns = env_now_ns(fs->env) + (uint64_t)fs->options.timeout_ns;

    for (bool first = true;; first = false, fs_sleep(PAUSE_MS)) {
        struct buf names;
        buf_init(&names, RECORDS_BYTES);
        fs->outage.resume_ns = 0;
        int rc = fs_cluster_list(fs, true, FS_ASK_ONCE, &names, why);
        for (size_t at = 0; rc == 0 && at < buf_len(&names); at += sizeof(struct fs_record))
            rc = fs_prepare_check_path(fs, (const void *)(names.data + at), why);
        buf_fini(&names);
        const bool is_late = env_now_ns(fs->env) >= end_ns;
        if (rc != ERR_UNREACHABLE || (is_late && !known))
            return rc;
        if (known && (is_late || fs_options_allows_stale_reads(&fs->options))) {
            env_warn(fs->env, "mount", "starting without the cluster: %s", why->text);
            return 0;
        }
        if (first)
            env_warn(fs->env, "mount", "waiting for the cluster: %s", why->text);
    }
}

/* Removes the guards that a killed mount has left. */
static void old_guards_remove(struct fs *fs, DIR *top)
{
    char path[PATH_MAX];

    for (const struct dirent *e; (e = readdir(top));)
        if (text_copy(path, sizeof(path), slice_str(e->d_name)) &&
            fs_ending_cut(path) != MOUNT_MAIN &&
            (fs_options_is_declared(&fs->options, path) || fs_placeholder_is_at(fs, path)))
            fs_guards_remove(fs, path);
    for (size_t i = 0; i < fs->options.mapping_count; i++)
        if (text_copy(path, sizeof(path), fs->options.mappings[i].path))
            fs_guards_remove(fs, path);
}

/* Warns of `--db data/app.db=NAME data`. It is no error, because the program may create data/data. */
static void repeated_directory_warn(struct fs *fs, const struct fs_mapping *m)
{
    const char *directory = fs->options.directory;
    struct slice rest = m->path;

    if (text_take(&rest, directory) && (rest.data[-1] == '/' || text_take(&rest, "/")) &&
        faccessat(fs->root.pinned, directory, F_OK, 0) != 0)
        env_warn(fs->env, "mount", "the path of --db is relative to %s: did you mean --db %.*s=%s?",
                 directory, (int)rest.len, (const char *)rest.data, m->name);
}

int fs_databases_prepare(struct fs *fs, struct err_text *why)
{
    DIR *top = opendir(fs_fd_path(fs->root.pinned).text);
    char path[PATH_MAX];

    if (!top)
        return fs_system_error(why, fs->path);
    old_guards_remove(fs, top);
    (void)closedir(top);
    fs_copy_clean(fs);
    for (size_t i = 0; i < fs->options.mapping_count; i++)
        repeated_directory_warn(fs, &fs->options.mappings[i]);
    const bool is_first_start = fs->identity.stored == 0;
    int rc = fs_tree_walk(fs, "", fs->options.imports || is_first_start, file_prepare, why);
    for (size_t i = 0; rc == 0 && i < fs->options.mapping_count; i++) {
        (void)text_copy(path, sizeof(path), fs->options.mappings[i].path);
        rc = file_prepare(fs, path, why);
    }
    if (rc)
        return rc;
    const bool known = has_replica(fs) || fs_tree_walk(fs, "", false, fs_placeholder_visit, NULL);
    return cluster_check(fs, known && !fs_identity_is_moving(fs), why);
}
