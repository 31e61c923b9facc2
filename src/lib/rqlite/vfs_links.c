/* vfs_links.c — keeps the links of closed databases. Web frameworks open a database for each
 * request, and would otherwise connect and fill a cache each time. */
#include "vfs_int.h"

#include <pthread.h>

enum { IDLE_MAX = 8 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct list in_use = {&in_use, &in_use};
static struct client_http *idle[IDLE_MAX]; /* the most recent is last */
static size_t idle_count;

static void lock(void)
{
    (void)pthread_mutex_lock(&mutex);
}

static void unlock(void)
{
    (void)pthread_mutex_unlock(&mutex);
}

/* The child may close all descriptors and open others, so the sockets are closed now. An open link
 * may have been in use by another thread, so the rest of it is left until the child uses it. */
static void after_fork_in_child(void)
{
    for (size_t i = 0; i < idle_count; i++)
        client_http_forked(idle[i]);
    for (struct list *l = in_use.next; l != &in_use; l = l->next) {
        struct vfs_link *open = LIST_ENTRY(l, struct vfs_link, in_use);
        client_http_socket_close(open->link);
        open->forked = true;
    }
    unlock();
}

static void fork_handlers_install(void)
{
    (void)pthread_atfork(lock, unlock, after_fork_in_child);
}

static struct client_http *idle_remove(size_t i)
{
    struct client_http *link = idle[i];

    for (idle_count--; i < idle_count; i++)
        idle[i] = idle[i + 1];
    return link;
}

int vfs_link_take(struct vfs_link *l, const char *name, const struct client_http_options *o,
                  struct err_text *why)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct client_http *created;

    (void)pthread_once(&once, fork_handlers_install);
    int rc = client_http_create(o, &created, why);
    if (rc)
        return rc;
    *l = (struct vfs_link){.link = created,
                           .name = name,
                           .journal = sqlite3_filename_journal(name),
                           .wal = sqlite3_filename_wal(name)};
    list_init(&l->in_use);
    lock();
    for (size_t i = idle_count; i > 0 && l->link == created; i--)
        if (client_http_equal(idle[i - 1], created))
            l->link = idle_remove(i - 1);
    list_push_back(&in_use, &l->in_use);
    unlock();
    if (l->link != created)
        client_http_destroy(created);
    return 0;
}

void vfs_link_give(struct vfs_link *l, bool keep)
{
    struct client_http *unused = keep ? NULL : l->link;

    lock();
    list_remove(&l->in_use);
    if (keep && idle_count == IDLE_MAX)
        unused = idle_remove(0);
    if (keep)
        idle[idle_count++] = l->link;
    unlock();
    client_http_destroy(unused);
}

bool vfs_link_owns(const char *name)
{
    bool owned = false;

    lock();
    for (struct list *l = in_use.next; l != &in_use && !owned; l = l->next) {
        const struct vfs_link *open = LIST_ENTRY(l, struct vfs_link, in_use);
        owned = name == open->journal || name == open->wal;
    }
    unlock();
    return owned;
}

bool vfs_link_any(void)
{
    lock();
    const bool any = !list_empty(&in_use);
    unlock();
    return any;
}
