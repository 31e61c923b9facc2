/* main.c — librqlite-preload.so. `rqlite run` puts it into LD_PRELOAD. Before the program opens a
 * database, it makes the VFS the default. It cannot do that earlier: the program may load SQLite
 * later, and may configure it first. */
#define _GNU_SOURCE /* dladdr, RTLD_NEXT */
#include "../vfs_int.h"

#include <dlfcn.h>
#include <stdatomic.h>

#undef sqlite3_open
#undef sqlite3_open16
#undef sqlite3_open_v2

int sqlite3_rqlite_init(sqlite3 *db, char **error, const sqlite3_api_routines *api);

struct sqlite { /* the functions of the SQLite that the caller is linked with */
    int (*open)(const char *name, sqlite3 **db);
    int (*open16)(const void *name, sqlite3 **db);
    int (*open_v2)(const char *name, sqlite3 **db, int flags, const char *vfs);
    int (*close)(sqlite3 *db);
    int (*add_extension)(void (*entry)(void));
};

/* php-fpm, for example, clears the environment of its workers before they open a database. */
__attribute__((constructor)) static void before_main(void)
{
    client_http_variables_save();
}

static void function_find(void *library, const char *name, void *field)
{
    void *function = dlsym(library, name);

    memcpy(field, (const void *)&function, sizeof(function));
}

/* Returns false if the scope has no SQLite. */
static bool sqlite_find(void *scope, struct sqlite *s)
{
    function_find(scope, "sqlite3_open", (void *)&s->open);
    function_find(scope, "sqlite3_open16", (void *)&s->open16);
    function_find(scope, "sqlite3_open_v2", (void *)&s->open_v2);
    function_find(scope, "sqlite3_close", (void *)&s->close);
    function_find(scope, "sqlite3_auto_extension", (void *)&s->add_extension);
    return s->open_v2 && s->open_v2 != sqlite3_open_v2;
}

/* If this fails, SQLite finds the placeholder of `rqlite run`, which is no database. */
static void vfs_install(const struct sqlite *s)
{
    static atomic_bool registered;
    sqlite3 *db = NULL;

    if (!registered && s->add_extension && s->close &&
        s->add_extension((void (*)(void))sqlite3_rqlite_init) == SQLITE_OK) {
        (void)s->open_v2(":memory:", &db, SQLITE_OPEN_READWRITE, NULL);
        (void)s->close(db);
        registered = sqlite3_api != NULL;
    }
    if (registered)
        vfs_make_default();
}

/* A module of an interpreter has its SQLite in a scope of its own, which RTLD_NEXT does not search.
 */
static bool prepare(const void *caller, struct sqlite *s)
{
    Dl_info info;
    void *module = dladdr(caller, &info) ? dlopen(info.dli_fname, RTLD_LAZY | RTLD_NOLOAD) : NULL;
    const bool found = (module && sqlite_find(module, s)) || sqlite_find(RTLD_NEXT, s);

    if (module)
        (void)dlclose(module);
    if (found)
        vfs_install(s);
    return found;
}

#ifdef RTLD_DEEPBIND
typedef void *dlopen_fn(const char *name, int flags);

NOINLINE static dlopen_fn *next_dlopen(void)
{
    dlopen_fn *next;

    function_find(RTLD_NEXT, "dlopen", (void *)&next);
    return next;
}

/* PHP loads its modules so that they do not see the functions below. */
NOINLINE static void *deep_dlopen(const char *name, int flags)
{
    void *module = next_dlopen()(name, flags);
    struct sqlite s;

    if (module && sqlite_find(module, &s))
        vfs_install(&s);
    if (module)
        (void)dlerror();
    return module;
}

/* This must compile to a jump: dlopen searches the run path of the object that it returns to. */
VFS_EXPORT void *dlopen(const char *name, int flags)
{
    return (flags & RTLD_DEEPBIND ? deep_dlopen : next_dlopen())(name, flags);
}
#endif

VFS_EXPORT int sqlite3_open(const char *name, sqlite3 **db)
{
    struct sqlite s;

    *db = NULL;
    return prepare(__builtin_return_address(0), &s) ? s.open(name, db) : SQLITE_CANTOPEN;
}

VFS_EXPORT int sqlite3_open16(const void *name, sqlite3 **db)
{
    struct sqlite s;

    *db = NULL;
    return prepare(__builtin_return_address(0), &s) ? s.open16(name, db) : SQLITE_CANTOPEN;
}

VFS_EXPORT int sqlite3_open_v2(const char *name, sqlite3 **db, int flags, const char *vfs)
{
    struct sqlite s;

    *db = NULL;
    return prepare(__builtin_return_address(0), &s) ? s.open_v2(name, db, flags, vfs)
                                                    : SQLITE_CANTOPEN;
}
