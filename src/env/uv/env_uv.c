/* env_uv.c — creation, run and destruction of the libuv driver; clock and random numbers; table of
 * functions. */
#include "env_uv_int.h"
#include <fcntl.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

struct uv_signal_watch {
    struct list link;
    uv_signal_t handle;
    void (*fn)(void *ctx, int signum);
    void *ctx;
};

/* ---- clock and random numbers ---------------------------------------------------------------- */

static uint64_t now_ns(struct env *e)
{
    (void)e;
    return uv_hrtime();
}

static int64_t wall_ns(struct env *e)
{
    struct timespec t;

    (void)e;
    (void)clock_gettime(CLOCK_REALTIME, &t);
    return (int64_t)t.tv_sec * (int64_t)ENV_S_NS + t.tv_nsec;
}

static void random_fill(struct env *e, void *dst, size_t len)
{
    if (uv_random(NULL, NULL, dst, len, 0, NULL) != 0)
        env_halt(e, "the kernel returned no random bytes");
}

/* The loop thread reads many numbers from the kernel at once, and erases each one after use. Other
 * threads read one at a time. */
static uint64_t random_u64(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    if (!uv_env_on_loop(u)) {
        uint64_t one;
        random_fill(e, &one, sizeof(one));
        return one;
    }
    if (u->random_left == 0) {
        random_fill(e, u->random, sizeof(u->random));
        u->random_left = UV_RANDOM_WORDS;
    }
    uint64_t word = u->random[--u->random_left];
    u->random[u->random_left] = 0;
    return word;
}

/* ---- use of the machine ---------------------------------------------------------------------- */

static uint64_t process_cpu_ns(void)
{
    struct timespec t = {0};

    (void)clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * ENV_S_NS + (uint64_t)t.tv_nsec;
}

static void process_totals(struct env *e, struct env_meter_totals *out)
{
    enum { BLOCK_BYTES = 512 }; /* the unit of getrusage(2) */
    uv_rusage_t used = {0};

    (void)e;
    (void)uv_getrusage(&used);
    out->cpu_ns = process_cpu_ns();
    out->read_bytes = used.ru_inblock * BLOCK_BYTES;
    out->written_bytes = used.ru_oublock * BLOCK_BYTES;
}

static uint64_t cpu_probe(struct env *e, uint64_t ns)
{
    const uint64_t end_ns = now_ns(e) + ns, before_ns = process_cpu_ns();

    while (now_ns(e) < end_ns)
        continue;
    return process_cpu_ns() - before_ns;
}

/* ---- outbound requests ----------------------------------------------------------------------- */

static int fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel,
                 struct err_text *why)
{
    ASSERT(uv_env_of_loop_thread != uv_env_of(e));
    return fetch_http(uv_env_of(e)->fetch, f, NULL, cancel, why);
}

static void fetch_all(struct env *e, struct env_fetch *all, size_t count, const atomic_bool *cancel)
{
    ASSERT(uv_env_of_loop_thread != uv_env_of(e));
    fetch_http_all(uv_env_of(e)->fetch, all, count, cancel);
}

static int resolve(struct env *e, const struct env_resolve *r, const atomic_bool *cancel,
                   struct err_text *why)
{
    ASSERT(uv_env_of_loop_thread != uv_env_of(e));
    return fetch_resolve(uv_env_of(e)->fetch, r, cancel, why);
}

static const struct env_ops uv_ops = {
    .now_ns = now_ns,
    .wall_ns = wall_ns,
    .random_u64 = random_u64,
    .timer_arm = uv_env_timer_arm,
    .timer_disarm = uv_env_timer_disarm,
    .turn_schedule = uv_env_turn_schedule,
    .turn_cancel = uv_env_turn_cancel,
    .job_submit = uv_env_job_submit,
    .job_computed = uv_env_job_computed,
    .job_confine = uv_env_job_confine,
    .job_sleep = uv_env_job_sleep,
    .coroutine = {uv_env_coroutine_create, uv_env_coroutine_resume, uv_env_coroutine_yield},
    .process_totals = process_totals,
    .cpu_probe = cpu_probe,
    .file_open = uv_env_file_open,
    .file_close = uv_env_file_close,
    .file_read = uv_env_file_read,
    .file_read_cached = uv_env_file_read_cached,
    .file_read_ahead = uv_env_file_read_ahead,
    .file_write = uv_env_file_write,
    .file_write_direct = uv_env_file_write_direct,
    .file_sync = uv_env_file_sync,
    .file_truncate = uv_env_file_truncate,
    .file_size = uv_env_file_size,
    .file_rename = uv_env_file_rename,
    .file_link = uv_env_file_link,
    .file_stat = uv_env_file_stat,
    .file_protect = uv_env_file_protect,
    .sharing.copy_mode = uv_env_file_copy_mode,
    .sharing.lock = uv_env_file_lock,
    .sharing.is_open_elsewhere = uv_env_file_is_open_elsewhere,
    .sharing.map = uv_env_file_map,
    .file_remove = uv_env_file_remove,
    .dir_remove = uv_env_dir_remove,
    .dir_create = uv_env_dir_create,
    .dir_create_unsynced = uv_env_dir_create_unsynced,
    .dir_sync = uv_env_dir_sync,
    .dir_list = uv_env_dir_list,
    .dir_scan = uv_env_dir_scan,
    .lock_take = uv_env_lock_take,
    .lock_release = uv_env_lock_release,
    .disk_free = uv_env_disk_free,
    .disk_size = uv_env_disk_size,
    .stream_connect = uv_env_stream_connect,
    .stream_read_start = uv_env_stream_read_start,
    .stream_read_stop = uv_env_stream_read_stop,
    .stream_write = uv_env_stream_write,
    .stream_pending = uv_env_stream_pending,
    .stream_peer = uv_env_stream_peer,
    .stream_finish = uv_env_stream_finish,
    .stream_require_finish = uv_env_stream_require_finish,
    .stream_close = uv_env_stream_close,
    .listen = uv_env_listen,
    .listener_addr = uv_env_listener_addr,
    .listener_close = uv_env_listener_close,
    .fetch = fetch,
    .fetch_all = fetch_all,
    .resolve = resolve,
    .variable = uv_env_variable,
    .file_load = uv_env_file_load,
    .stdout_write = uv_env_stdout_write,
    .log = uv_env_log,
    .halt = uv_env_halt,
    .halted = uv_env_halted,
    .watch.log_dropped = uv_env_log_dropped,
    .watch.log_wait_ns = uv_env_log_wait_ns,
};

/* ---- lifecycle ------------------------------------------------------------------------------- */

/* libuv aborts the process when it must close a descriptor below 3, which it gets if the program has
 * closed a standard stream. A stray printf would also write to a file of the node. */
static void standard_descriptors_fill(void)
{
    int fd;

    do
        fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0)
        (void)close(fd);
}

static void process_prepare(bool guest)
{
    if (guest) {
        uv_env_thread_isolate();
        uv_env_held_start();
        standard_descriptors_fill();
    } else {
        (void)signal(SIGPIPE, SIG_IGN);
        (void)signal(SIGXFSZ, SIG_IGN); /* the write fails instead, and file.c logs the reason */
    }
}

int env_uv_create(const struct env_uv_config *config, struct env **out, struct err_text *why)
{
    ASSERT(config->read_threads >= 1);
    process_prepare(config->guest);
    struct uv_env *u = mem_zalloc(sizeof(*u));
    if (!u)
        return err_set(why, ERR_NOMEM, "out of memory");
    u->base.ops = &uv_ops;
    u->batches.allowed = config->io_uring;
    u->log.options = config->log;
    u->log.output = config->log.line ? NULL : uv_stderr_create();
    if (!config->log.line && !u->log.output) {
        mem_free(u);
        return err_set(why, ERR_NOMEM, "cannot start threads");
    }
    u->guest = config->guest;
    u->wake.woken = config->woken;
    u->wake.ctx = config->woken_ctx;
    u->creator = uv_thread_self();
    list_init(&u->streams);
    list_init(&u->listeners);
    list_init(&u->signals);
    list_init(&u->coroutines);
    u->read_bytes = mem_must_alloc(ENV_BULK_BYTES);
    int rc = uv_loop_init(&u->loop);
    if (rc != 0) {
        uv_stderr_destroy(u->log.output);
        mem_free(u->read_bytes);
        mem_free(u);
        return err_set(why, ERR_IO, "event loop: %s", uv_strerror(rc));
    }
    rc = uv_mutex_init(&u->halt.mutex);
    ASSERT(rc == 0);
    u->memory = u->guest ? mem_region_create() : NULL;
    u->fetch = fetch_create();
    uv_env_turn_init(u);
    uv_env_round_init(u);
    uv_env_timers_init(u);
    rc = uv_env_jobs_start(u, config->read_threads);
    int workers_rc = uv_env_workers_start(u);
    if (rc == 0)
        rc = workers_rc;
    if (rc != 0) {
        env_uv_destroy(&u->base);
        return err_set(why, rc, "cannot start threads");
    }
    *out = &u->base;
    return 0;
}

static void sockets_close(struct uv_env *u)
{
    u->destroying = true;
    for (struct list *item = u->streams.next; item != &u->streams; item = item->next)
        uv_env_stream_abandon(LIST_ENTRY(item, struct uv_stream, link));
    uv_env_listeners_close(u);
}

void env_uv_run(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    uv_env_check_loop(u);
    ASSERT(!u->running);
    u->running = true;
    uv_env_workers_run(u);
    u->running = u->stop_wanted = false;
    if (uv_env_halted(e)) {
        sockets_close(u);
        uv_stderr_expect_fatal(u->log.output);
        env_error(e, "rqlited", "FATAL: %s", u->halt.reason.text);
    }
}

void env_uv_stop(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    uv_env_check_loop(u);
    u->stop_wanted = true;
    uv_stop(&u->loop);
}

const char *env_uv_halt_reason(struct env *e)
{
    return uv_env_halted(e) ? uv_env_of(e)->halt.reason.text : NULL;
}

static void on_signal(uv_signal_t *handle, int signum)
{
    struct uv_signal_watch *w = handle->data;

    w->fn(w->ctx, signum);
}

void env_uv_on_signal(struct env *e, int signum, void (*fn)(void *ctx, int signum), void *ctx)
{
    struct uv_env *u = uv_env_of(e);
    struct uv_signal_watch *w = mem_must_zalloc(sizeof(*w));

    uv_env_check_loop(u);
    ASSERT(fn != NULL);
    w->fn = fn;
    w->ctx = ctx;
    w->handle.data = w;
    list_push_back(&u->signals, &w->link);
    if (uv_signal_init(&u->loop, &w->handle) != 0 ||
        uv_signal_start(&w->handle, on_signal, signum) != 0)
        env_halt(e, "cannot watch for signals");
}

static void on_signal_closed(uv_handle_t *handle)
{
    mem_free(handle->data);
}

static void close_signals(struct uv_env *u)
{
    struct list *item;

    while ((item = list_pop_front(&u->signals)) != NULL) {
        struct uv_signal_watch *w = LIST_ENTRY(item, struct uv_signal_watch, link);
        uv_close((uv_handle_t *)&w->handle, on_signal_closed);
    }
}

void env_uv_threads_end(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    uv_env_check_loop(u);
    ASSERT(!u->running);
    if (u->workers.ending)
        return;
    uv_env_workers_stop(u);
    uv_env_jobs_stop(u);
}

void env_uv_destroy(struct env *e)
{
    struct uv_env *u = uv_env_of(e);

    env_uv_threads_end(e);
    platform_waiter_destroy(u->workers.waiter); /* until here, a job could halt */
    sockets_close(u);
    close_signals(u);
    uv_close((uv_handle_t *)&u->finished_async, NULL);
    uv_close((uv_handle_t *)&u->alarm, NULL);
    uv_close((uv_handle_t *)&u->idle, NULL);
    uv_close((uv_handle_t *)&u->check, NULL);
    uv_close((uv_handle_t *)&u->prepare, NULL);
    while (uv_run(&u->loop, UV_RUN_DEFAULT) != 0) {
        /* a late env_uv_stop can end uv_run early: repeat */
    }
    uv_env_lookups_discard(u);
    ASSERT(list_empty(&u->streams));
    int rc = uv_loop_close(&u->loop);
    ASSERT(rc == 0);
    uv_env_coroutines_abandon(u);
    uv_env_batches_fini(u);
    fetch_destroy(u->fetch);
    uv_env_files_close(u);
    uv_stderr_destroy(u->log.output);
    mem_region_destroy(u->memory);
    if (u->guest) /* malloc would keep the memory in the arenas of the ended threads */
        mem_trim();
    uv_mutex_destroy(&u->halt.mutex);
    mem_free(u->heap);
    mem_free(u->read_bytes);
    mem_free(u);
}
