/* handles.c — the table of nodes. A node is not freed while a call or a connection is counted. */
#include "embed_int.h"

#include <rq/util/machine.h>
#include <stdio.h>

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct list nodes = {&nodes, &nodes};
static struct list inherited = {&inherited, &inherited}; /* their threads are in another process */
static rqlite_node last_handle;
static bool exiting;
static atomic_uint forks;
static thread_local struct err_text last_error;

int handles_error(int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(last_error.text, sizeof(last_error.text), format, args);
    va_end(args);
    return code;
}

const char *rqlite_node_error(void)
{
    return last_error.text;
}

void handles_lock(void)
{
    pthread_mutex_lock(&mutex);
}

void handles_unlock(void)
{
    pthread_mutex_unlock(&mutex);
}

bool handles_wait(struct embed_node *n, uint64_t until_ns)
{
    const uint64_t now_ns = uv_hrtime();

    if (until_ns == UINT64_MAX)
        uv_cond_wait(&n->changed, &mutex);
    else if (now_ns < until_ns)
        (void)uv_cond_timedwait(&n->changed, &mutex, until_ns - now_ns);
    return now_ns < until_ns;
}

void handles_wake_loop(struct embed_node *n)
{
    atomic_store(&n->has_news, true);
    if (n->phase == EMBED_OPENING || n->phase == EMBED_RUNNING)
        env_uv_wake(n->runner.env);
}

/* ---- fork and exit --------------------------------------------------------------------------- */

static void in_child(void)
{
    while (!list_empty(&nodes))
        list_push_back(&inherited, list_pop_front(&nodes));
    atomic_fetch_add(&forks, 1);
    handles_unlock();
}

static int atfork_rc;

static void forks_watch(void)
{
    atfork_rc = pthread_atfork(handles_lock, handles_unlock, in_child);
}

unsigned embed_forks(void)
{
    return atomic_load_explicit(&forks, memory_order_relaxed);
}

struct list *handles_at_exit(void)
{
    exiting = true;
    return &nodes;
}

/* ---- the table ------------------------------------------------------------------------------- */

static int refuse_callback(void)
{
    return handles_error(RQLITE_NODE_MISUSE,
                         "a callback cannot use a node: pass the work to another thread");
}

int handles_add(struct embed_node *n)
{
    static uv_once_t once = UV_ONCE_INIT;
    int code = RQLITE_NODE_OK;

    if (embed_in_callback())
        return refuse_callback();
    uv_once(&once, forks_watch);
    if (atfork_rc != 0)
        return handles_error(RQLITE_NODE_NOMEM, "out of memory");
    handles_lock();
    if (exiting) {
        code = handles_error(RQLITE_NODE_FAILED, "the process is exiting");
    } else if (!list_empty(&inherited)) {
        /* The threads of those nodes may have held mutexes of SQLite or OpenSSL. */
        code = handles_error(
            RQLITE_NODE_MISUSE,
            "this process was forked while a node was open: fork first, or call exec");
    } else {
        n->handle = ++last_handle;
        list_push_back(&nodes, &n->link);
    }
    handles_unlock();
    return code;
}

/* Returns the number of open nodes in the list with this handle, or with any for 0; *out is one. */
static unsigned search(struct list *all, rqlite_node handle, struct embed_node **out)
{
    unsigned count = 0;

    for (struct list *l = all->next; l != all; l = l->next) {
        struct embed_node *n = LIST_ENTRY(l, struct embed_node, link);
        if (n->handle_phase == EMBED_HANDLE_VALID && (handle == 0 || n->handle == handle)) {
            *out = n;
            count++;
        }
    }
    return count;
}

int handles_find(rqlite_node handle, struct embed_node **out)
{
    if (embed_in_callback()) {
        (void)refuse_callback();
        return RQLITE_NODE_MISUSE;
    }
    if (handle != 0 && search(&nodes, handle, out) > 0)
        return RQLITE_NODE_OK;
    const char *reason = "is not open";
    if (search(&inherited, handle, out) > 0)
        reason = "belongs to the process from which this one was forked";
    (void)handles_error(RQLITE_NODE_MISUSE, "node %llu %s", (unsigned long long)handle, reason);
    return RQLITE_NODE_MISUSE;
}

static const struct machine_state handle_states[] = {
    [EMBED_HANDLE_HIDDEN] = {"hidden", TO(EMBED_HANDLE_VALID)},
    [EMBED_HANDLE_VALID] = {"valid", TO(EMBED_HANDLE_CLOSED)},
    [EMBED_HANDLE_CLOSED] = {"closed", 0},
};
static const struct machine handle_machine = MACHINE("embed_handle", handle_states);

void handles_phase_set(struct embed_node *n, enum embed_handle_phase phase)
{
    machine_check(&handle_machine, n->handle_phase, phase);
    ASSERT(n->connections == 0);
    n->handle_phase = phase;
}

int handles_check_running(const struct embed_node *n)
{
    if (n->handle_phase == EMBED_HANDLE_CLOSED)
        return handles_error(RQLITE_NODE_MISUSE, "the node was closed during this call");
    if (n->phase != EMBED_RUNNING)
        return handles_error(RQLITE_NODE_FAILED, "the node has stopped: %s", n->failure.text);
    return RQLITE_NODE_OK;
}

int handles_call_begin(rqlite_node handle, struct embed_node **out)
{
    handles_lock();
    int code = handles_find(handle, out);
    code = code ? code : handles_check_running(*out);
    if (code == RQLITE_NODE_OK)
        (*out)->calls++;
    handles_unlock();
    return code;
}

void handles_call_end(struct embed_node *n)
{
    handles_lock();
    ASSERT(n->calls > 0);
    if (--n->calls == 0)
        uv_cond_broadcast(&n->changed);
    handles_unlock();
}

/* ---- for the VFS ----------------------------------------------------------------------------- */

/* embed_connection_begin under the mutex. A handle of 0 stands for the only open node. */
static int connection_add(uint64_t *handle, struct local **out, struct err_text *why)
{
    struct embed_node *n = NULL;

    if (*handle == 0 && search(&nodes, 0, &n) != 1)
        return err_set(why, ERR_INVALID, "%s",
                       n ? "several nodes are open: add node=HANDLE to the URI"
                         : "no node is open in this process");
    if (handles_find(n ? n->handle : *handle, &n) != RQLITE_NODE_OK)
        return err_set(why, ERR_INVALID, "%s", last_error.text);
    if (handles_check_running(n) != RQLITE_NODE_OK)
        return err_set(why, ERR_UNREACHABLE, "%s", last_error.text);
    n->connections++;
    *handle = n->handle;
    *out = n->local;
    return 0;
}

int embed_connection_begin(uint64_t *handle, struct local **out, struct err_text *why)
{
    handles_lock();
    const int rc = connection_add(handle, out, why);
    handles_unlock();
    return rc;
}

void embed_connection_end(uint64_t handle)
{
    struct embed_node *n;

    ASSERT(handle != 0);
    handles_lock();
    if (search(&nodes, handle, &n) > 0) {
        ASSERT(n->connections > 0);
        n->connections--;
    }
    handles_unlock();
}

void embed_error_set(const char *text)
{
    (void)handles_error(0, "%s", text);
}

void embed_log(uint64_t handle, const char *text)
{
    struct embed_node *n = NULL;

    if (embed_in_callback()) /* the log callback could cause its own next call forever */
        return;
    handles_lock();
    if (search(&nodes, handle, &n) > 0)
        n->calls++;
    handles_unlock();
    if (!n)
        return;
    env_warn(n->runner.env, "vfs", "%s", text);
    handles_call_end(n);
}
