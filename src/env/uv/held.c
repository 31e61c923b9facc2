/* held.c — the files, locks and sockets of all guests in the process. The child of fork() closes
 * them, or it would keep the ports and the directory of a parent that has died. After a halt, the
 * list tells which files their owners have left open. */
#include "env_uv_int.h"
#include <pthread.h>
#include <unistd.h>

/* Allowed globals: the handlers of fork() have no context. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct list all = {&all, &all};

static void lock(void)
{
    (void)pthread_mutex_lock(&mutex);
}

static void unlock(void)
{
    (void)pthread_mutex_unlock(&mutex);
}

/* Only close(): the parent shares the epoll set, the locks and the state of each socket. */
static void after_fork_in_child(void)
{
    for (struct list *l = all.next; l != &all; l = l->next)
        (void)close(LIST_ENTRY(l, struct uv_held, link)->fd);
    list_init(&all);
    unlock();
}

static void handlers_install(void)
{
    (void)pthread_atfork(lock, unlock, after_fork_in_child);
}

void uv_env_held_start(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, handlers_install);
}

void uv_env_held_add(struct uv_env *u, struct uv_held *h, enum uv_held_kind kind, int fd)
{
    if (!u->guest)
        return;
    *h = (struct uv_held){.env = u, .kind = kind, .fd = fd};
    lock();
    list_push_back(&all, &h->link);
    unlock();
}

void uv_env_held_add_socket(struct uv_env *u, struct uv_held *h, const uv_tcp_t *tcp)
{
    uv_os_fd_t fd;

    if (uv_fileno((const uv_handle_t *)tcp, &fd) == 0)
        uv_env_held_add(u, h, UV_HELD_SOCKET, fd);
}

void uv_env_held_remove(struct uv_held *h)
{
    if (!h->env)
        return;
    lock();
    list_remove(&h->link);
    unlock();
    h->env = NULL;
}

struct uv_held *uv_env_held_find(const struct uv_env *u, enum uv_held_kind kind)
{
    struct uv_held *found = NULL;

    lock();
    for (struct list *l = all.next; l != &all && !found; l = l->next) {
        struct uv_held *h = LIST_ENTRY(l, struct uv_held, link);
        if (h->env == u && h->kind == kind)
            found = h;
    }
    unlock();
    return found;
}
