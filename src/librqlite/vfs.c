/* vfs.c — the VFS "rqlite". A database is on a cluster if its URI names this VFS, or if
 * RQLITE_DATABASES lists its path. That variable has lines of the form PATH=URLS.
 *
 * Under `rqlite run` a copy of it is the default VFS. Only that opens a local main database. */
#include "vfs_int.h"

#include <pthread.h>
#include <rqlite.h>
#include <stdio.h>
#include <stdlib.h>

SQLITE_EXTENSION_INIT1

enum { URLS_MAX = 4096 };

static sqlite3_vfs vfs; /* a copy of *base, with some other methods */
static sqlite3_vfs default_vfs;
static sqlite3_vfs *base; /* the default before this one was registered */
static char *databases;   /* RQLITE_DATABASES at that time; NULL: none */

static bool path_is_mapped(const char *path, char urls[URLS_MAX])
{
    const size_t len = strlen(path);

    for (const char *line = databases; line && *line; line += strcspn(line, "\n")) {
        line += *line == '\n';
        if (strncmp(line, path, len) == 0 && strncmp(line + len, "=http", 5) == 0) {
            line += len + 1;
            (void)snprintf(urls, URLS_MAX, "%.*s", (int)strcspn(line, "\n"), line);
            return true;
        }
    }
    return false;
}

/* An attached database inherits the VFS without naming it, and is a local file. */
static bool is_remote(const char *name, char urls[URLS_MAX], struct remote_options *o)
{
    const char *named = sqlite3_uri_parameter(name, "vfs");

    *o = (struct remote_options){.url = sqlite3_uri_parameter(name, "url"),
                                 .user = sqlite3_uri_parameter(name, "user"),
                                 .ca_cert = sqlite3_uri_parameter(name, "ca_cert"),
                                 .cache_mb = sqlite3_uri_parameter(name, "cache_mb"),
                                 .staleness = sqlite3_uri_parameter(name, "staleness"),
                                 .timeout = sqlite3_uri_parameter(name, "timeout")};
    if (!o->url && path_is_mapped(name, urls))
        o->url = urls;
    return o->url || (named && strcmp(named, vfs.zName) == 0);
}

/* Drivers for Go have parameters that begin with "_". No message has a value, or a key that may be
 * the rest of a password. */
static bool parameters_are_known(const char *name)
{
    static const char *const known[] = {"url",     "user", "ca_cert", "cache_mb", "staleness",
                                        "timeout", "vfs",  "mode",    "cache",    "immutable",
                                        "nolock",  "psow", "modeof"};
    enum { COUNT = sizeof(known) / sizeof(known[0]) };
    bool seen[COUNT] = {false};
    struct err_text why;
    const char *key;

    for (int i = 0; (key = sqlite3_uri_key(name, i)); i++) {
        size_t k = 0;
        while (k < COUNT && strcmp(key, known[k]) != 0)
            k++;
        if (k < COUNT && !seen[k]) {
            seen[k] = true;
        } else if (key[0] != '_') {
            (void)err_set(&why, ERR_INVALID,
                          "parameter %d of the URI is %s; librqlite has url, user, ca_cert, "
                          "cache_mb, staleness and timeout",
                          i + 1, k < COUNT ? "repeated" : "unknown");
            (void)vfs_report(SQLITE_CANTOPEN, name, NULL, why.text);
            return false;
        }
    }
    return true;
}

/* Two databases would commit separately. Locks do not show which ones a transaction changes, because
 * BEGIN IMMEDIATE locks all. After an I/O error, SQLite rolls back the whole transaction. */
static int journal_open(const char *name, sqlite3_file *file)
{
    const char *other = vfs_link_change_begin(name);

    return other ? vfs_report(SQLITE_IOERR_WRITE, other, NULL,
                              "a transaction cannot change two databases of a cluster: commit "
                              "this one before changing the next")
                 : vfs_journal_open(base, file);
}

static int vfs_open(sqlite3_vfs *self, const char *name, sqlite3_file *file, int flags,
                    int *out_flags)
{
    const bool journal = (flags & SQLITE_OPEN_MAIN_JOURNAL) && vfs_link_owns(name);
    struct remote_options options;
    char urls[URLS_MAX];

    /* With locking_mode=EXCLUSIVE, SQLite could use a WAL, and commit to that local file. */
    if ((flags & SQLITE_OPEN_WAL) && vfs_link_owns(name))
        return SQLITE_CANTOPEN;
    const bool database = name && (flags & SQLITE_OPEN_MAIN_DB);
    if (!journal && !(database && is_remote(name, urls, &options)))
        return database && self == &vfs ? vfs_local_open(base, name, file, flags, out_flags)
                                        : base->xOpen(base, name, file, flags, out_flags);
    /* The parameters of a mapped path belong to an unchanged program. */
    if (!journal && options.url != urls && !parameters_are_known(name))
        return SQLITE_CANTOPEN;
    if (out_flags)
        *out_flags = flags;
    return journal ? journal_open(name, file)
                   : vfs_database_open(base, file, name, &options, flags & SQLITE_OPEN_READONLY);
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

/* SQLite's busy handler sleeps here. The writer must not be idle until it wakes. */
static int vfs_sleep(sqlite3_vfs *self, int microseconds)
{
    (void)self;
    return remote_link_sleep(microseconds / 1000) ? microseconds : base->xSleep(base, microseconds);
}

static int larger(int bytes, size_t other)
{
    return (size_t)bytes > other ? bytes : (int)other;
}

static int vfs_create(const sqlite3_api_routines *api)
{
    const char *variable = remote_link_variable("RQLITE_DATABASES");

    if (api->libversion_number() < 3031000 || !(base = api->vfs_find(NULL)) ||
        (variable && !(databases = strdup(variable))))
        return SQLITE_ERROR;
    sqlite3_api = api;
    vfs = *base;
    vfs.zName = "rqlite";
    vfs.szOsFile = larger(larger(base->szOsFile, vfs_database_bytes), vfs_journal_bytes);
    vfs.xOpen = vfs_open;
    vfs.xDelete = vfs_delete;
    vfs.xAccess = vfs_access;
    vfs.xSleep = vfs_sleep;
    default_vfs = vfs;
    default_vfs.zName = "rqlite-run";
    return sqlite3_vfs_register(&vfs, false);
}

VFS_EXPORT int sqlite3_rqlite_init(sqlite3 *db, char **error, const sqlite3_api_routines *api)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

    (void)db;
    (void)pthread_mutex_lock(&mutex);
    int rc = !sqlite3_api ? vfs_create(api) : sqlite3_api == api ? SQLITE_OK : SQLITE_ERROR;
    (void)pthread_mutex_unlock(&mutex);
    if (rc && error)
        *error = api->mprintf("librqlite needs SQLite 3.31, and works with one copy in a process");
    return rc;
}

void vfs_make_default(void)
{
    if (sqlite3_vfs_find(NULL) == base)
        (void)sqlite3_vfs_register(&default_vfs, true);
}
