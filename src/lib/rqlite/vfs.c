/* vfs.c — the VFS "rqlite". A database is on a cluster if its URI names this VFS, or if
 * RQLITE_DATABASES or RQLITE_DIRECTORIES maps its path (client_path_find).
 *
 * Under `rqlite run` a copy of it is the default VFS. Only that opens a local main database. */
#include "vfs_int.h"

#include <limits.h>
#include <rqlite.h>
#include <stdio.h>
#include <stdlib.h>

static sqlite3_vfs vfs; /* a copy of *base, with some other methods */
static sqlite3_vfs default_vfs;
static sqlite3_vfs *base; /* the default before this one was registered */
static char *databases;   /* RQLITE_DATABASES at that time; NULL: none */
static char *directories; /* the same for RQLITE_DIRECTORIES */

/* Finds out where a database is, and sets its options; o->url may point to `urls`. An attached database
 * inherits the VFS without naming it, and is a local file. */
static enum client_path kind_of(const char *name, char urls[CLIENT_PATH_URLS_BYTES],
                                struct client_http_options *o)
{
    const char *named = sqlite3_uri_parameter(name, "vfs");

    *o = (struct client_http_options){.url = sqlite3_uri_parameter(name, "url"),
                                      .user = sqlite3_uri_parameter(name, "user"),
                                      .ca_cert = sqlite3_uri_parameter(name, "ca_cert"),
                                      .cache_mb = sqlite3_uri_parameter(name, "cache_mb"),
                                      .staleness = sqlite3_uri_parameter(name, "staleness"),
                                      .timeout = sqlite3_uri_parameter(name, "timeout"),
                                      .cluster = sqlite3_uri_parameter(name, "cluster")};
    if (o->url)
        return CLIENT_PATH_FILE;
    const enum client_path kind = client_path_find(databases, directories, name, urls);
    if (kind != CLIENT_PATH_LOCAL) {
        o->url = urls;
        return kind;
    }
    if (named && strcmp(named, vfs.zName) == 0)
        return CLIENT_PATH_FILE; /* opening it reports the missing URL */
    return CLIENT_PATH_LOCAL;
}

static int database_open(sqlite3_file *file, const char *name, enum client_path kind,
                         const struct client_http_options *o, int flags)
{
    const bool is_mapped = !sqlite3_uri_parameter(name, "url") && o->url;

    if (kind == CLIENT_PATH_FILE && is_mapped && client_path_has_data(name))
        return vfs_report(SQLITE_CANTOPEN, name, NULL,
                          "a local file has replaced the placeholder: load it with .restore of the "
                          "shell if it has the right data, and move it away");
    if (kind == CLIENT_PATH_FILE) /* its database must exist */
        return vfs_remote_open(base, file, name, o, flags & ~SQLITE_OPEN_CREATE);
    if (kind == CLIENT_PATH_REFUSED)
        return vfs_report(
            SQLITE_CANTOPEN, name, NULL,
            "with --dir, a database is DIR/NAME.db, and NAME has only a-z, 0-9, - and _: "
            "change --suffix, map this file with --db, or keep it here with --local");
    if (client_path_has_data(name))
        return vfs_report(SQLITE_CANTOPEN, name, NULL,
                          "this is a local file: add --import to load it into the cluster, or "
                          "--local to keep it here");
    int rc = vfs_remote_open(base, file, name, o, flags);
    if (rc == SQLITE_OK)
        client_path_reserve(name);
    return rc;
}

static bool parameters_are_known(const char *name)
{
    static const char *const known[] = {"url",     "user", "ca_cert", "cache_mb", "staleness",
                                        "timeout", "vfs",  "mode",    "cache",    "immutable",
                                        "nolock",  "psow", "modeof",  "cluster",  NULL};
    struct err_text why;
    const int rc = vfs_setup_check_uri(
        name, known, "librqlite has url, user, ca_cert, cache_mb, staleness, timeout and cluster",
        &why);

    if (rc)
        (void)vfs_report(SQLITE_CANTOPEN, name, NULL, why.text);
    return rc == 0;
}

static int refuse(const char *name)
{
    return vfs_report(SQLITE_CANTOPEN, strchr(name, '?') ? "the database" : name, NULL,
                      "no URL has reached the VFS rqlite: open "
                      "file:NAME?vfs=rqlite&url=http://HOST:PORT as a URI, including \"file:\"");
}

static int vfs_open(sqlite3_vfs *self, const char *name, sqlite3_file *file, int flags,
                    int *out_flags)
{
    const bool journal = (flags & SQLITE_OPEN_MAIN_JOURNAL) && vfs_link_owns(name);
    struct client_http_options options;
    char urls[CLIENT_PATH_URLS_BYTES];

    if (!name)
        return vfs_unnamed_open(base, file, flags, out_flags);
    /* With locking_mode=EXCLUSIVE, SQLite could use a WAL, and commit to that local file. */
    if ((flags & SQLITE_OPEN_WAL) && vfs_link_owns(name))
        return SQLITE_CANTOPEN;
    const bool database = flags & SQLITE_OPEN_MAIN_DB;
    const enum client_path kind = database ? kind_of(name, urls, &options) : CLIENT_PATH_LOCAL;
    const bool may_have_lost_url = database && self == &vfs; /* see vfs_local_open */
    if (!journal && kind == CLIENT_PATH_LOCAL && !may_have_lost_url)
        return base->xOpen(base, name, file, flags, out_flags);
    if (out_flags)
        *out_flags = flags;
    if (journal)
        return vfs_database_journal_open(base, name, file);
    if (kind == CLIENT_PATH_LOCAL) /* it can only be attached to an open database */
        return vfs_link_any() ? vfs_local_open(base, name, file, flags, refuse) : refuse(name);
    /* The parameters of a mapped path belong to an unchanged program. */
    if (options.url != urls && !parameters_are_known(name))
        return SQLITE_CANTOPEN;
    return database_open(file, name, kind, &options, flags);
}

static int vfs_delete(sqlite3_vfs *self, const char *name, int sync)
{
    (void)self;
    return vfs_link_owns(name) ? SQLITE_OK : base->xDelete(base, name, sync);
}

static int vfs_access(sqlite3_vfs *self, const char *name, int flags, int *result)
{
    (void)self;
    *result = 0;
    return vfs_link_owns(name) ? SQLITE_OK : base->xAccess(base, name, flags, result);
}

/* SQLite 3.38 leaves a link among the directories unresolved, and 3.32 also "." and "..". Such a
 * path would match no mapping, and the program would commit to a local file. */
static int vfs_full_pathname(sqlite3_vfs *self, const char *name, int size, char *out)
{
    const int rc = base->xFullPathname(base, name, size, out);
    char *slash = (rc & 0xff) == SQLITE_OK ? strrchr(out, '/') : NULL;
    char real[PATH_MAX];

    (void)self;
    if (!slash)
        return rc;
    *slash = '\0';
    const bool exists = realpath(out, real) != NULL;
    *slash = '/';
    if (!exists)
        return rc;
    const size_t len = strcmp(real, "/") == 0 ? 0 : strlen(real);
    const size_t rest = strlen(slash) + 1;
    if (len + rest > (size_t)size)
        return SQLITE_CANTOPEN;
    memmove(out + len, slash, rest);
    memcpy(out, real, len);
    return rc;
}

/* SQLite's busy handler sleeps here. The writer must not be idle until it wakes. */
static int vfs_sleep(sqlite3_vfs *self, int microseconds)
{
    (void)self;
    return client_http_sleep(microseconds / 1000) ? microseconds : base->xSleep(base, microseconds);
}

/* Returns false if memory is short. */
static bool variable_copy(const char *name, char **copy)
{
    const char *value = client_http_variable(name);

    free(*copy);
    *copy = value ? strdup(value) : NULL;
    return *copy || !value;
}

static int vfs_create(sqlite3_vfs *found)
{
    if (!variable_copy("RQLITE_DATABASES", &databases) ||
        !variable_copy("RQLITE_DIRECTORIES", &directories))
        return SQLITE_ERROR;
    base = found;
    vfs = vfs_setup_copy(base, "rqlite");
    vfs.xOpen = vfs_open;
    vfs.xDelete = vfs_delete;
    vfs.xAccess = vfs_access;
    vfs.xFullPathname = vfs_full_pathname;
    vfs.xSleep = vfs_sleep;
    default_vfs = vfs;
    default_vfs.zName = "rqlite-run";
    return sqlite3_vfs_register(&vfs, false);
}

VFS_EXPORT int sqlite3_rqlite_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    (void)db;
    return vfs_setup(api, vfs_create, "librqlite", error);
}

void vfs_make_default(void)
{
    if (sqlite3_vfs_find(NULL) == base)
        (void)sqlite3_vfs_register(&default_vfs, true);
}
