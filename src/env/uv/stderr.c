/* stderr.c — a thread that writes the log lines, because the standard error may be a full pipe or a
 * file on a disk that hangs (internals/runtime.md, "Operations that hang").
 *
 * The thread that logs normally waits until its line is written, so that a crash loses no line. It
 * does not wait while the output is behind. Lines are then queued, and dropped if the queue is full. */
#include "env_uv_int.h"
#include <errno.h>
#include <poll.h>
#include <unistd.h>

enum {
    QUEUE_BYTES = 256 * 1024,
    RESERVE_BYTES = 32 * 1024, /* once for errors, and once more for the fatal one */
    WAIT_MS = 100,             /* of all threads together, in each second */
    FLUSH_MS = 2000,
    STACK_BYTES = 256 * 1024,
};

struct uv_stderr {
    uv_thread_t thread;
    _Atomic uint64_t dropped;
    _Atomic uint64_t write_began_ns; /* 0: no line is being written */
    uv_mutex_t mutex;                /* for all fields below */
    uv_cond_t has_work, has_written;
    enum { RUNNING, FAILING, STOPPING, ABANDONED } state;
    uint64_t queued, written; /* bytes since the start */
    bool is_behind;           /* a wait has timed out, and the queue has not been empty since */
    uint64_t second, waited_ns;
    char queue[QUEUE_BYTES];
};

static void stderr_free(struct uv_stderr *s)
{
    uv_cond_destroy(&s->has_work);
    uv_cond_destroy(&s->has_written);
    uv_mutex_destroy(&s->mutex);
    mem_free(s);
}

/* One write(2), so that the lines of several processes are not mixed. */
static bool line_write(const char *line, size_t len)
{
    for (size_t done = 0; done < len;) {
        const ssize_t written = write(STDERR_FILENO, line + done, len - done);
        if (written > 0)
            done += (size_t)written;
        else if (written < 0 && errno == EAGAIN) /* another process has set O_NONBLOCK */
            (void)poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, -1);
        else if (written == 0 || errno != EINTR)
            return false;
    }
    return true;
}

static void thread_main(void *arg)
{
    struct uv_stderr *s = arg;
    char line[UV_LOG_LINE_BYTES];

    uv_mutex_lock(&s->mutex);
    while (s->state < STOPPING) {
        if (s->written == s->queued) {
            s->is_behind = false;
            uv_cond_wait(&s->has_work, &s->mutex);
            continue;
        }
        size_t len = 0;
        do
            line[len] = s->queue[(s->written + len) % QUEUE_BYTES];
        while (line[len++] != '\n');
        uv_mutex_unlock(&s->mutex);
        atomic_store(&s->write_began_ns, uv_hrtime());
        if (!line_write(line, len))
            atomic_fetch_add(&s->dropped, 1);
        atomic_store(&s->write_began_ns, 0);
        uv_mutex_lock(&s->mutex);
        s->written += len;
        uv_cond_broadcast(&s->has_written);
    }
    const bool is_owner = s->state == ABANDONED;
    uv_mutex_unlock(&s->mutex);
    if (is_owner)
        stderr_free(s);
}

/* Returns true if all lines that are queued now were written in time. The mutex is locked. */
static bool written_await(struct uv_stderr *s, uint64_t limit_ns)
{
    const uint64_t end = s->queued, until_ns = uv_hrtime() + limit_ns;

    for (uint64_t now_ns; s->written < end && (now_ns = uv_hrtime()) < until_ns;)
        (void)uv_cond_timedwait(&s->has_written, &s->mutex, until_ns - now_ns);
    return s->written >= end;
}

static void line_await(struct uv_stderr *s)
{
    const uint64_t began_ns = uv_hrtime(), limit_ns = WAIT_MS * ENV_MS_NS;

    if (s->second != began_ns / ENV_S_NS)
        s->waited_ns = 0;
    s->second = began_ns / ENV_S_NS;
    if (s->is_behind || s->waited_ns >= limit_ns)
        return;
    if (!written_await(s, limit_ns - s->waited_ns))
        s->is_behind = true;
    s->waited_ns += uv_hrtime() - began_ns;
}

static size_t queue_limit(const struct uv_stderr *s, enum env_log_level level)
{
    if (level < ENV_LOG_ERROR)
        return QUEUE_BYTES - 2 * RESERVE_BYTES;
    return s->state == FAILING ? QUEUE_BYTES : QUEUE_BYTES - RESERVE_BYTES;
}

void uv_stderr_put(struct uv_stderr *s, enum env_log_level level, const char *line, size_t len)
{
    ASSERT(len <= UV_LOG_LINE_BYTES);
    ASSERT(line[len - 1] == '\n');
    uv_mutex_lock(&s->mutex);
    if (s->queued - s->written + len > queue_limit(s, level)) {
        atomic_fetch_add(&s->dropped, 1);
    } else {
        for (size_t i = 0; i < len; i++)
            s->queue[s->queued++ % QUEUE_BYTES] = line[i];
        uv_cond_signal(&s->has_work);
        if (s->state == FAILING && level == ENV_LOG_ERROR)
            (void)written_await(s, FLUSH_MS * ENV_MS_NS);
        else
            line_await(s);
    }
    uv_mutex_unlock(&s->mutex);
}

void uv_stderr_expect_fatal(struct uv_stderr *s)
{
    if (!s)
        return;
    uv_mutex_lock(&s->mutex);
    s->state = FAILING;
    uv_mutex_unlock(&s->mutex);
}

uint64_t uv_env_log_wait_ns(struct env *e)
{
    struct uv_stderr *s = uv_env_of(e)->log.output;
    const uint64_t began_ns = s ? atomic_load(&s->write_began_ns) : 0;

    return began_ns ? uv_hrtime() - began_ns : 0;
}

uint64_t uv_env_log_dropped(struct env *e)
{
    struct uv_stderr *s = uv_env_of(e)->log.output;

    return s ? atomic_load(&s->dropped) : 0;
}

struct uv_stderr *uv_stderr_create(void)
{
    const uv_thread_options_t options = {.flags = UV_THREAD_HAS_STACK_SIZE,
                                         .stack_size = STACK_BYTES};
    struct uv_stderr *s = mem_must_zalloc(sizeof(*s));
    const int rc =
        uv_mutex_init(&s->mutex) | uv_cond_init(&s->has_work) | uv_cond_init(&s->has_written);

    ASSERT(rc == 0);
    if (uv_thread_create_ex(&s->thread, &options, thread_main, s) == 0)
        return s;
    stderr_free(s);
    return NULL;
}

void uv_stderr_destroy(struct uv_stderr *s)
{
    if (!s)
        return;
    uv_thread_t thread = s->thread;
    uv_mutex_lock(&s->mutex);
    const bool is_idle = written_await(s, FLUSH_MS * ENV_MS_NS);
    s->state = is_idle ? STOPPING : ABANDONED;
    uv_cond_signal(&s->has_work);
    uv_mutex_unlock(&s->mutex);
    if (is_idle) {
        (void)uv_thread_join(&thread);
        stderr_free(s);
    } else {
        (void)pthread_detach(thread);
    }
}
