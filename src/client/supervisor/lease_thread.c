/* lease_thread.c — sends the requests for the lease. They block, so they have their own thread. */
#include "supervisor_int.h"

enum { RELEASE_MS = 1500 }; /* enough to skip one silent node */

void lease_give_up(struct client_http *client, struct client_lease *l)
{
    const uint64_t end_ns = client_http_now_ns() + RELEASE_MS * ENV_MS_NS;

    if (!client_lease_has_ended(l))
        client_lease_release(l);
    while (!client_lease_has_ended(l) && client_http_now_ns() < end_ns)
        client_http_lease_step(client, l);
}

static void *thread_run(void *argument)
{
    struct lease_thread *t = argument;

    pthread_mutex_lock(&t->mutex);
    struct client_lease l = t->lease;
    while (t->order != LEASE_STOP) {
        /* Also a lost one: after a recovery, standbys wait until the invalid grant is released. */
        if (t->order != LEASE_CONTINUE && l.state != CLIENT_LEASE_RELEASED)
            client_lease_release(&l);
        if (!client_lease_has_ended(&l)) {
            pthread_mutex_unlock(&t->mutex);
            client_http_lease_step(t->client, &l);
            pthread_mutex_lock(&t->mutex);
            if (t->order == LEASE_CONTINUE)
                t->lease = l;
            (void)eventfd_write(t->event_fd, 1);
        } else if (t->order == LEASE_RESTART) {
            l = t->lease;
            t->order = LEASE_CONTINUE;
        } else {
            pthread_cond_wait(&t->has_order, &t->mutex);
        }
    }
    pthread_mutex_unlock(&t->mutex);
    lease_give_up(t->client, &l);
    return NULL;
}

int lease_thread_start(struct lease_thread *t, const struct client_http_options *remote,
                       const struct client_lease *first, int event_fd, struct err_text *why)
{
    *t = (struct lease_thread){.event_fd = event_fd,
                               .mutex = PTHREAD_MUTEX_INITIALIZER,
                               .has_order = PTHREAD_COND_INITIALIZER,
                               .lease = *first};
    const int rc = client_http_create(remote, &t->client, why);
    if (rc || pthread_create(&t->thread, NULL, thread_run, t) == 0)
        return rc;
    client_http_destroy(t->client);
    t->client = NULL;
    return err_set(why, ERR_NOMEM, "cannot start a thread");
}

struct client_lease lease_thread_get(struct lease_thread *t)
{
    pthread_mutex_lock(&t->mutex);
    const struct client_lease l = t->lease;
    pthread_mutex_unlock(&t->mutex);
    return l;
}

void lease_thread_release(struct lease_thread *t)
{
    pthread_mutex_lock(&t->mutex);
    ASSERT(t->order == LEASE_CONTINUE);
    t->order = LEASE_RELEASE;
    pthread_cond_signal(&t->has_order);
    pthread_mutex_unlock(&t->mutex);
}

void lease_thread_restart(struct lease_thread *t, const struct client_lease *next)
{
    pthread_mutex_lock(&t->mutex);
    ASSERT(t->order == LEASE_RELEASE);
    t->order = LEASE_RESTART;
    t->lease = *next;
    pthread_cond_signal(&t->has_order);
    pthread_mutex_unlock(&t->mutex);
}

void lease_thread_stop(struct lease_thread *t)
{
    if (!t->client)
        return;
    pthread_mutex_lock(&t->mutex);
    t->order = LEASE_STOP;
    pthread_cond_signal(&t->has_order);
    pthread_mutex_unlock(&t->mutex);
    pthread_join(t->thread, NULL);
    client_http_destroy(t->client);
    t->client = NULL;
}
