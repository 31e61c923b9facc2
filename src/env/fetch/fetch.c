/* fetch.c — what requests share: the initialization of the libraries, and kept connections. The
 * libraries are initialized by the first request, because that takes memory and most nodes never
 * send one. */
#include "fetch_int.h"

#include <ares.h>
#include <pthread.h>
#include <rq/util/mem.h>

struct fetch {
    atomic_bool canceled;
    bool curl_started, ares_started;
    struct fetch_handles kept; /* NULL members: none */
};

/* Allowed global: it protects all clients, because the libraries count their users without a lock. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

struct fetch *fetch_create(void)
{
    return mem_must_zalloc(sizeof(struct fetch));
}

void fetch_cancel_all(struct fetch *client)
{
    atomic_store(&client->canceled, true);
}

bool fetch_is_canceled(const struct fetch *client, const atomic_bool *cancel)
{
    return atomic_load(cancel) || atomic_load(&client->canceled);
}

void fetch_destroy(struct fetch *client)
{
    fetch_handles_release(client, client->kept, false);
    (void)pthread_mutex_lock(&mutex);
    if (client->ares_started)
        ares_library_cleanup();
    if (client->curl_started)
        curl_global_cleanup();
    (void)pthread_mutex_unlock(&mutex);
    mem_free(client);
}

int fetch_libraries_start(struct fetch *client, struct err_text *why)
{
    (void)pthread_mutex_lock(&mutex);
    if (!client->curl_started)
        client->curl_started = curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK;
    if (!client->ares_started)
        client->ares_started = ares_library_init(ARES_LIB_INIT_ALL) == ARES_SUCCESS;
    bool started = client->curl_started && client->ares_started;
    (void)pthread_mutex_unlock(&mutex);
    return started ? 0 : err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
}

static struct fetch_handles kept_exchange(struct fetch *client, struct fetch_handles h)
{
    (void)pthread_mutex_lock(&mutex);
    const struct fetch_handles before = client->kept;
    client->kept = h;
    (void)pthread_mutex_unlock(&mutex);
    return before;
}

struct fetch_handles fetch_handles_take(struct fetch *client, bool kept)
{
    struct fetch_handles h = {NULL, NULL};

    if (kept)
        h = kept_exchange(client, h);
    return h.curl ? h : (struct fetch_handles){curl_easy_init(), curl_multi_init()};
}

void fetch_handles_release(struct fetch *client, struct fetch_handles h, bool keep)
{
    if (keep && h.curl && h.multi) {
        curl_easy_reset(h.curl);
        h = kept_exchange(client, h);
    }
    if (h.curl)
        curl_easy_cleanup(h.curl);
    if (h.multi)
        (void)curl_multi_cleanup(h.multi);
}
