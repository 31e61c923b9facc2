/* vfs_setup.c — binds a library to the SQLite of the program, and checks the parameters of a URI. */
#include "client_vfs_int.h"

#include <pthread.h>

enum { OLDEST_SQLITE = 3031000 };

const sqlite3_api_routines *sqlite3_api;

int vfs_setup(const sqlite3_api_routines *api, int (*create)(sqlite3_vfs *base),
              const char *library, char **error)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

    if (!api) /* SQLITE_OMIT_LOAD_EXTENSION */
        return SQLITE_MISUSE;
    (void)pthread_mutex_lock(&mutex);
    if (!sqlite3_api && api->libversion_number() >= OLDEST_SQLITE && api->vfs_find(NULL)) {
        sqlite3_api = api;
        if (create(api->vfs_find(NULL)))
            sqlite3_api = NULL;
    }
    const int rc = sqlite3_api == api ? SQLITE_OK : SQLITE_ERROR;
    (void)pthread_mutex_unlock(&mutex);
    if (rc && error)
        *error =
            api->mprintf("%s needs SQLite 3.31, and works with one copy in a process", library);
    return rc;
}

sqlite3_vfs vfs_setup_copy(const sqlite3_vfs *base, const char *name)
{
    sqlite3_vfs vfs = *base;

    vfs.zName = name;
    if ((size_t)vfs.szOsFile < sizeof(struct vfs_journal))
        vfs.szOsFile = (int)sizeof(struct vfs_journal);
    return vfs;
}

/* Keys that begin with "_" are allowed, because drivers for Go add them. The error names a
 * parameter only by its position: a value may be a password, and an unknown key may be the rest of
 * one. */
int vfs_setup_check_uri(const char *name, const char *const *known, const char *hint,
                        struct err_text *why)
{
    uint32_t seen = 0;

    for (int i = 0;; i++) {
        const char *key = sqlite3_uri_key(name, i);
        if (!key)
            break;
        size_t k = 0;
        while (known[k] && strcmp(key, known[k]) != 0)
            k++;
        if (known[k] && !(seen & 1U << k))
            seen |= 1U << k;
        else if (key[0] != '_')
            return err_set(why, ERR_INVALID, "parameter %d of the URI is %s; %s", i + 1,
                           known[k] ? "repeated" : "unknown", hint);
    }
    return 0;
}
