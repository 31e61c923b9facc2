/* vfs_writers.c — the databases that are in a write transaction. SQLite does not tell a VFS which
 * files belong to one transaction. Reads never use this list. */
#include "client_vfs_int.h"

#include <pthread.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct list writers = {&writers, &writers};

static void lock(void)
{
    (void)pthread_mutex_lock(&mutex);
}

static void unlock(void)
{
    (void)pthread_mutex_unlock(&mutex);
}

static void fork_handlers_install(void)
{
    (void)pthread_atfork(lock, unlock, unlock);
}

void vfs_writers_add(struct vfs_database *d)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, fork_handlers_install);
    d->writer.db = d->db ? *d->db : NULL;
    d->writer.has_changed = d->writer.is_confirmed = false;
    list_init(&d->writer.link);
    lock();
    list_push_front(&writers, &d->writer.link);
    unlock();
}

void vfs_writers_remove(struct vfs_database *d)
{
    lock();
    list_remove(&d->writer.link);
    unlock();
}

struct vfs_database *vfs_writers_find(const char *journal)
{
    struct vfs_database *found = NULL;

    lock();
    for (struct list *l = writers.next; l != &writers && !found; l = l->next) {
        struct vfs_database *d = LIST_ENTRY(l, struct vfs_database, writer.link);
        if (d->journal == journal)
            found = d;
    }
    unlock();
    return found;
}

struct vfs_database *vfs_writers_other_changed(const struct vfs_database *d)
{
    struct vfs_database *found = NULL;

    lock();
    for (struct list *l = writers.next; l != &writers && d->writer.db && !found; l = l->next) {
        struct vfs_database *other = LIST_ENTRY(l, struct vfs_database, writer.link);
        if (other != d && other->writer.db == d->writer.db && other->writer.has_changed)
            found = other;
    }
    unlock();
    return found;
}
