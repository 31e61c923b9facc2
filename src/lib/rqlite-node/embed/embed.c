/* embed.c — opens and closes nodes, and stops them when the process exits. */
#include "embed_int.h"

#include <openssl/crypto.h>
#include <stdlib.h>
#include <unistd.h>

enum { OPTIONS_MAX = 1024, STRINGS_BYTES_MAX = 4 * 1024 * 1024, EXIT_S = 30 };

const char *rqlite_node_version(void)
{
    return RQ_RELEASE;
}

const char *rqlite_node_code_text(int code)
{
    static const char *const texts[] = {
        [RQLITE_NODE_OK] = "no error",
        [RQLITE_NODE_MISUSE] = "the library was used incorrectly",
        [RQLITE_NODE_OPTION] = "an option is wrong",
        [RQLITE_NODE_LOCKED] = "the directory is in use",
        [RQLITE_NODE_BUSY] = "a connection is open",
        [RQLITE_NODE_TIMEOUT] = "timed out",
        [RQLITE_NODE_CLUSTER] = "the cluster has refused the request",
        [RQLITE_NODE_FAILED] = "the node has failed",
        [RQLITE_NODE_NOMEM] = "out of memory",
        [RQLITE_NODE_INTERRUPTED] = "interrupted by a signal",
    };

    return (size_t)code < sizeof(texts) / sizeof(texts[0]) ? texts[code] : "unknown code";
}

/* ---- exit ------------------------------------------------------------------------------------ */

static void stop_request(struct embed_node *n)
{
    n->stop_wanted = true;
    handles_wake_loop(n);
    uv_cond_broadcast(&n->changed);
}

/* Later exit handlers free the state of OpenSSL and libuv, which a running node uses. Nothing is freed
 * here, because other threads may still use their handles and connections. */
static void nodes_stop(void)
{
    const uint64_t until_ns = uv_hrtime() + EXIT_S * ENV_S_NS;

    callbacks_mute_all();
    for (bool waits = true; waits && uv_hrtime() < until_ns;) {
        waits = false;
        handles_lock();
        struct list *all = handles_at_exit();
        for (struct list *l = all->next; l != all; l = l->next) {
            struct embed_node *n = LIST_ENTRY(l, struct embed_node, link);
            stop_request(n);
            waits |= n->phase != EMBED_DRAINED;
        }
        handles_unlock();
        if (waits)
            uv_sleep(1);
    }
}

/* Exit handlers run in reverse order, so OpenSSL must register its own first. */
static void exit_watch(void)
{
    (void)OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CRYPTO_STRINGS, NULL);
    (void)atexit(nodes_stop);
}

/* ---- open and close -------------------------------------------------------------------------- */

static int out_of_memory(void)
{
    return handles_error(RQLITE_NODE_NOMEM, "not enough memory or threads");
}

static int options_parse(struct embed_node *n, const char *directory, const char *const *options)
{
    char working_dir[RUNNER_PATH_BYTES];
    const struct flags_embedded embedded = {
        .dir = directory,
        .working_dir = getcwd(working_dir, sizeof(working_dir)) ? working_dir : "",
        .path_exists = runner_path_exists,
        .arena = &n->strings,
    };
    struct err_text why = {""};
    size_t count = 0;

    while (options && options[count])
        if (++count > OPTIONS_MAX)
            return handles_error(RQLITE_NODE_OPTION, "there are more than %d options", OPTIONS_MAX);
    /* For the log and /debug/vars they have the form of a command line. */
    n->args = arena_alloc(&n->strings, (count + 3) * sizeof(n->args[0]));
    if (!n->args)
        return out_of_memory();
    n->args[0] = "rqlite_node_open";
    for (size_t i = 0; i < count; i++) {
        n->args[i + 1] = arena_dup(&n->strings, options[i], strlen(options[i]));
        if (!n->args[i + 1])
            return out_of_memory();
    }
    n->args[count + 1] = n->flags.dir;
    n->args[count + 2] = NULL;
    int rc = flags_parse_embedded((int)count, n->args + 1, &embedded, &n->flags, &why);
    rc = rc ? rc : runner_log_options(&n->flags, &n->log, &why);
    if (rc == ERR_NOMEM)
        return out_of_memory();
    return rc ? handles_error(RQLITE_NODE_OPTION, "%s", why.text) : RQLITE_NODE_OK;
}

static struct embed_node *node_new(void)
{
    struct embed_node *n = mem_zalloc(sizeof(*n));

    if (!n || uv_cond_init(&n->changed) != 0) {
        mem_free(n);
        return NULL;
    }
    (void)pthread_mutex_init(&n->local_mutex, NULL);
    arena_init(&n->strings, STRINGS_BYTES_MAX);
    list_init(&n->link);
    list_init(&n->queued);
    list_init(&n->started);
    return n;
}

static void node_free(struct embed_node *n)
{
    handles_lock();
    list_remove(&n->link);
    handles_unlock();
    callbacks_destroy(n->callbacks);
    requests_free(n);
    arena_fini(&n->strings);
    pthread_mutex_destroy(&n->local_mutex);
    uv_cond_destroy(&n->changed);
    mem_free(n);
}

/* Stops the node, and waits for its calls and its thread. No further call can begin. */
static void owner_end(struct embed_node *n)
{
    handles_lock();
    ASSERT(n->connections == 0);
    stop_request(n);
    while (n->phase != EMBED_DRAINED || n->calls > 0)
        (void)handles_wait(n, UINT64_MAX);
    owner_phase_set(n, EMBED_RELEASED);
    handles_unlock();
    (void)pthread_join(n->owner, NULL);
}

static int threads_start(struct embed_node *n, const struct rqlite_node_callbacks *callbacks,
                         rqlite_node *out)
{
    static uv_once_t once = UV_ONCE_INIT;

    uv_once(&once, exit_watch);
    n->callbacks = callbacks ? callbacks_create(callbacks) : NULL;
    n->log.line = callbacks_log;
    n->log.ctx = n->callbacks;
    /* Once the handle is valid, another thread could guess it and close the node before this
     * one wakes up. The close waits for this call. */
    n->calls = 1;
    if ((callbacks && !n->callbacks) || !embed_thread_start(&n->owner, owner_main, n))
        return out_of_memory();
    handles_lock();
    while (n->phase == EMBED_PREPARING || n->phase == EMBED_OPENING)
        (void)handles_wait(n, UINT64_MAX);
    *out = n->handle_phase == EMBED_HANDLE_HIDDEN ? 0 : n->handle;
    handles_unlock();
    handles_call_end(n);
    if (*out != 0)
        return RQLITE_NODE_OK;
    owner_end(n);
    return handles_error(n->failure_code, "%s", n->failure.text);
}

int rqlite_node_open(const char *directory, const char *const *options,
                     const struct rqlite_node_callbacks *callbacks, rqlite_node *node)
{
    if (node)
        *node = 0;
    if (!directory || !node)
        return handles_error(RQLITE_NODE_MISUSE, "%s is NULL", node ? "directory" : "node");
    if (callbacks && callbacks->size != sizeof(*callbacks))
        return handles_error(RQLITE_NODE_MISUSE, "the size of callbacks is not %zu",
                             sizeof(*callbacks));
    struct embed_node *n = node_new();
    if (!n)
        return out_of_memory();
    int code = handles_add(n);
    code = code ? code : options_parse(n, directory, options);
    code = code ? code : threads_start(n, callbacks, node);
    if (code != RQLITE_NODE_OK)
        node_free(n);
    return code;
}

int rqlite_node_close(rqlite_node node)
{
    struct embed_node *n = NULL;

    handles_lock();
    int code = handles_find(node, &n);
    if (code == RQLITE_NODE_OK && n->connections > 0)
        code = handles_error(RQLITE_NODE_BUSY,
                             "close the SQLite connections of the node first: it has %u",
                             n->connections);
    if (code == RQLITE_NODE_OK)
        handles_phase_set(n, EMBED_HANDLE_CLOSED);
    handles_unlock();
    if (code != RQLITE_NODE_OK)
        return code;
    owner_end(n);
    node_free(n);
    return RQLITE_NODE_OK;
}
