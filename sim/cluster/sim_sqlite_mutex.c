/* sim_sqlite_mutex.c — SQLite's mutexes in the simulator. The database module locks its files and
 * its published view with them, so its locking runs as in production.
 *
 * SQLite's static mutexes belong to the process, which all hosts share. They have no effect: SQLite
 * makes no file call while it holds one, so no other job can run meanwhile. The same is true of the
 * only recursive one, that of sqlite3_initialize; connections have none. */
#include "env/sim_mutex.h"
#include "sim_int.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <sqlite3.h>

struct sqlite3_mutex {
    struct sim_mutex mutex;
};

static sqlite3_mutex without_effect;

static int mutex_nothing(void)
{
    return SQLITE_OK;
}

/* From the pool of the host, so that a crash frees it. */
static sqlite3_mutex *mutex_alloc(int kind)
{
    return kind == SQLITE_MUTEX_FAST ? mem_zalloc(sizeof(sqlite3_mutex)) : &without_effect;
}

static void mutex_free(sqlite3_mutex *m)
{
    if (m == &without_effect)
        return;
    ASSERT(!m->mutex.locked);
    mem_free(m);
}

static void mutex_enter(sqlite3_mutex *m)
{
    if (m != &without_effect)
        sim_mutex_lock(&m->mutex);
}

static int mutex_try(sqlite3_mutex *m)
{
    return m == &without_effect || sim_mutex_try(&m->mutex) ? SQLITE_OK : SQLITE_BUSY;
}

static void mutex_leave(sqlite3_mutex *m)
{
    if (m != &without_effect)
        sim_mutex_unlock(&m->mutex);
}

int sim_sqlite_init(void)
{
    static const sqlite3_mutex_methods methods = {.xMutexInit = mutex_nothing,
                                                  .xMutexEnd = mutex_nothing,
                                                  .xMutexAlloc = mutex_alloc,
                                                  .xMutexFree = mutex_free,
                                                  .xMutexEnter = mutex_enter,
                                                  .xMutexTry = mutex_try,
                                                  .xMutexLeave = mutex_leave};

    return sqlite3_config(SQLITE_CONFIG_MUTEX, &methods) ? ERR_NOT_SUPPORTED
                                                         : db_library_init(false);
}
