/* env.c — public functions of env.h: each validates the arguments, then calls the driver's
 * function.
 *
 * The assertions here only find wrong calls. Errors of the operating system are returned by the
 * driver and never asserted. */
#include <rq/env_impl.h>
#include <rq/util/assert.h>

#include <stdio.h>

static const struct env_ops *ops_of(const struct env *e)
{
    ASSERT(e != NULL);
    ASSERT(e->ops != NULL);
    return e->ops;
}

/* ---- time and random numbers ----------------------------------------------------------------- */

uint64_t env_now_ns(struct env *e)
{
    return ops_of(e)->now_ns(e);
}

int64_t env_wall_ns(struct env *e)
{
    return ops_of(e)->wall_ns(e);
}

uint64_t env_random_u64(struct env *e)
{
    return ops_of(e)->random_u64(e);
}

/* ---- timers ---------------------------------------------------------------------------------- */

void env_timer_init(struct env_timer *t, struct env *e, void (*fire)(struct env_timer *), void *ctx)
{
    ASSERT(fire != NULL);
    memset(t, 0, sizeof(*t));
    t->env = e;
    t->fire = fire;
    t->ctx = ctx;
}

void env_timer_arm_at(struct env_timer *t, uint64_t due_ns)
{
    ASSERT(t->fire != NULL);
    ops_of(t->env)->timer_arm(t, due_ns);
    ASSERT(env_timer_armed(t));
}

void env_timer_arm(struct env_timer *t, uint64_t after_ns)
{
    uint64_t now = env_now_ns(t->env);

    env_timer_arm_at(t, after_ns > UINT64_MAX - now ? UINT64_MAX : now + after_ns);
}

void env_timer_disarm(struct env_timer *t)
{
    if (!env_timer_armed(t))
        return; /* not armed, or only zeroed so far */
    ops_of(t->env)->timer_disarm(t);
    ASSERT(!env_timer_armed(t));
}

/* ---- end of the loop's turn ------------------------------------------------------------------ */

void env_turn_init(struct env_turn *t, struct env *e, void (*run)(struct env_turn *), void *ctx)
{
    ASSERT(run != NULL);
    memset(t, 0, sizeof(*t));
    t->env = e;
    t->run = run;
    t->ctx = ctx;
}

void env_turn_schedule(struct env_turn *t)
{
    ASSERT(t->run != NULL);
    if (!t->scheduled)
        ops_of(t->env)->turn_schedule(t);
    ASSERT(t->scheduled);
}

void env_turn_cancel(struct env_turn *t)
{
    if (t->scheduled)
        ops_of(t->env)->turn_cancel(t);
    ASSERT(!t->scheduled);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

void env_job_submit(struct env *e, enum env_lane lane, struct env_job *j)
{
    ASSERT(lane < ENV_LANE_COUNT);
    ASSERT(j->run != NULL);
    ASSERT(j->done != NULL);
    ASSERT(!j->submitted);
    j->submitted = true;
    j->env = e;
    j->lane = lane;
    j->next = NULL;
    ops_of(e)->job_submit(e, lane, j);
}

void env_job_computed(struct env *e, uint64_t steps)
{
    if (ops_of(e)->job_computed)
        ops_of(e)->job_computed(e, steps);
}

unsigned env_job_tick(struct env *e)
{
    return atomic_load_explicit(&e->tick, memory_order_relaxed);
}

void env_job_confine(struct env_job *j)
{
    ASSERT(j->submitted);
    if (ops_of(j->env)->job_confine)
        ops_of(j->env)->job_confine(j);
}

bool env_job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel)
{
    return ops_of(e)->job_sleep(e, ns, cancel);
}

/* ---- files ----------------------------------------------------------------------------------- */

int env_file_open(struct env *e, const char *path, unsigned flags, struct env_file **out)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    ASSERT(flags < 2 * ENV_FILE_SCRATCH);
    ASSERT(!(flags & ENV_FILE_SHARED) || (flags & ENV_FILE_READONLY));
    ASSERT(!(flags & ENV_FILE_EXCLUSIVE) || (flags & ENV_FILE_CREATE));
    ASSERT(!(flags & ENV_FILE_READONLY) || !(flags & ENV_FILE_CREATE));
    struct env_disk *disk = env_disk_of(e, path);
    atomic_uint *running = env_disk_begin(disk);
    const int rc = env_disk_end(running, ops_of(e)->file_open(e, path, flags, out));
    if (rc == 0)
        (*out)->disk = disk;
    return rc;
}

void env_file_close(struct env_file *f)
{
    if (!f)
        return;
    atomic_uint *running = env_disk_begin(f->disk);
    ops_of(f->env)->file_close(f);
    (void)env_disk_end(running, 0);
}

/* Offsets outside the range of off_t are a bug of the caller. */
static void check_range(size_t len, uint64_t offset)
{
    ASSERT(offset <= (uint64_t)INT64_MAX);
    ASSERT(len <= (uint64_t)INT64_MAX - offset);
}

int env_file_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    ASSERT(dst != NULL || len == 0);
    check_range(len, offset);
    atomic_uint *running = env_disk_begin(f->disk);
    int rc = env_disk_end(running, ops_of(f->env)->file_read(f, dst, len, offset, got));
    ASSERT(rc != 0 || *got <= len);
    return rc;
}

int env_file_read_cached(struct env_file *f, void *dst, size_t len, uint64_t offset)
{
    ASSERT(len >= 1);
    check_range(len, offset);
    return ops_of(f->env)->file_read_cached(f, dst, len, offset);
}

void env_file_read_ahead(struct env_file *f, size_t len, uint64_t offset)
{
    ASSERT(len >= 1);
    check_range(len, offset);
    if (!ops_of(f->env)->file_read_ahead)
        return;
    atomic_uint *running = env_disk_begin(f->disk);
    ops_of(f->env)->file_read_ahead(f, len, offset);
    (void)env_disk_end(running, 0);
}

int env_file_write(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    ASSERT(src != NULL || len == 0);
    check_range(len, offset);
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->file_write(f, src, len, offset));
}

int env_file_write_direct(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    check_range(len, offset);
    if (!ops_of(f->env)->file_write_direct)
        return env_file_write(f, src, len, offset);
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->file_write_direct(f, src, len, offset));
}

int env_file_sync(struct env_file *f)
{
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->file_sync(f));
}

int env_file_truncate(struct env_file *f, uint64_t size)
{
    check_range(0, size);
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->file_truncate(f, size));
}

int env_file_size(struct env_file *f, uint64_t *out)
{
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->file_size(f, out));
}

int env_file_rename(struct env *e, const char *from, const char *to)
{
    ASSERT(from != NULL);
    ASSERT(to != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, from));
    return env_disk_end(running, ops_of(e)->file_rename(e, from, to));
}

int env_file_link(struct env *e, const char *from, const char *to)
{
    ASSERT(from != NULL);
    ASSERT(to != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, from));
    return env_disk_end(running, ops_of(e)->file_link(e, from, to));
}

int env_file_stat(struct env *e, const char *path, struct env_file_facts *out)
{
    ASSERT(path != NULL);
    ASSERT(out != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->file_stat(e, path, out));
}

int env_file_protect(struct env *e, const char *path, bool on)
{
    ASSERT(path != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->file_protect(e, path, on));
}

int env_file_copy_mode(struct env *e, const char *path, const char *model)
{
    ASSERT(path != NULL && model != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->sharing.copy_mode(e, path, model));
}

int env_file_lock(struct env_file *f, enum env_file_lock lock, uint64_t offset, uint64_t len)
{
    ASSERT(lock <= ENV_LOCKED_EXCLUSIVE);
    ASSERT(len >= 1);
    check_range(len, offset);
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->sharing.lock(f, lock, offset, len));
}

bool env_file_is_open_elsewhere(struct env_file *f)
{
    return ops_of(f->env)->sharing.is_open_elsewhere(f);
}

int env_file_map(struct env_file *f, uint64_t offset, size_t len, void **out)
{
    ASSERT(offset % 8 == 0);
    ASSERT(len >= 1);
    check_range(len, offset);
    atomic_uint *running = env_disk_begin(f->disk);
    return env_disk_end(running, ops_of(f->env)->sharing.map(f, offset, len, out));
}

int env_file_remove(struct env *e, const char *path)
{
    ASSERT(path != NULL);
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->file_remove(e, path));
}

int env_dir_create(struct env *e, const char *path)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->dir_create(e, path));
}

int env_dir_create_unsynced(struct env *e, const char *path)
{
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->dir_create_unsynced(e, path));
}

int env_dir_remove(struct env *e, const char *path)
{
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->dir_remove(e, path));
}

int env_dir_sync(struct env *e, const char *path)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->dir_sync(e, path));
}

/* The two listings are not counted as operations, because entry() may work for any time. */
int env_dir_list(struct env *e, const char *path, void (*entry)(void *ctx, const char *name),
                 void *ctx)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    ASSERT(entry != NULL);
    return ops_of(e)->dir_list(e, path, entry, ctx);
}

int env_dir_scan(struct env *e, const char *path, env_dir_scan_fn *entry, void *ctx)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    ASSERT(entry != NULL);
    return ops_of(e)->dir_scan(e, path, entry, ctx);
}

int env_lock_take(struct env *e, const char *path, struct env_lock **out)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->lock_take(e, path, out));
}

void env_lock_release(struct env_lock *l)
{
    if (l)
        ops_of(l->env)->lock_release(l);
}

int env_disk_free(struct env *e, const char *path, uint64_t *out)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->disk_free(e, path, out));
}

int env_disk_size(struct env *e, const char *path, uint64_t *out)
{
    ASSERT(path != NULL);
    ASSERT(path[0] != '\0');
    atomic_uint *running = env_disk_begin(env_disk_of(e, path));
    return env_disk_end(running, ops_of(e)->disk_size(e, path, out));
}

/* ---- streams --------------------------------------------------------------------------------- */

static void check_events(const struct env_stream_events *events)
{
    ASSERT(events != NULL);
    ASSERT(events->data != NULL);
    ASSERT(events->ended != NULL);
    ASSERT(events->drained != NULL);
    ASSERT(events->closed != NULL);
}

int env_stream_connect(struct env *e, const char *addr, const struct env_stream_events *events,
                       void *ctx, struct env_stream **out)
{
    ASSERT(addr != NULL);
    check_events(events);
    ASSERT(events->opened != NULL);
    return ops_of(e)->stream_connect(e, addr, events, ctx, out);
}

/* Before env_stream_attach, an accepted stream has no owner, and only env_stream_peer may be
 * called. */
static const struct env_ops *ops_of_owned(const struct env_stream *s)
{
    ASSERT(s->events != NULL);
    return ops_of(s->env);
}

void env_stream_attach(struct env_stream *s, const struct env_stream_events *events, void *ctx)
{
    check_events(events);
    ASSERT(s->events == NULL);
    s->events = events;
    s->ctx = ctx;
}

void env_stream_read_start(struct env_stream *s)
{
    ops_of_owned(s)->stream_read_start(s);
}

void env_stream_read_bulk(struct env_stream *s, bool bulk)
{
    s->bulk = bulk;
}

void env_stream_read_stop(struct env_stream *s)
{
    ops_of_owned(s)->stream_read_stop(s);
}

int env_stream_write(struct env_stream *s, const struct slice *parts, size_t count,
                     size_t pending_max)
{
    ASSERT(parts != NULL || count == 0);
    return ops_of_owned(s)->stream_write(s, parts, count, pending_max);
}

size_t env_stream_pending(const struct env_stream *s)
{
    return ops_of_owned(s)->stream_pending(s);
}

const char *env_stream_peer(const struct env_stream *s)
{
    return ops_of(s->env)->stream_peer(s); /* allowed before env_stream_attach */
}

void env_stream_finish(struct env_stream *s)
{
    ops_of_owned(s)->stream_finish(s);
}

void env_stream_require_finish(struct env_stream *s)
{
    if (ops_of_owned(s)->stream_require_finish)
        ops_of_owned(s)->stream_require_finish(s);
}

void env_stream_close(struct env_stream *s)
{
    ops_of_owned(s)->stream_close(s);
}

int env_listen(struct env *e, const char *bind_addr,
               void (*accepted)(void *ctx, struct env_stream *s), void *ctx,
               struct env_listener **out, struct err_text *why)
{
    ASSERT(bind_addr != NULL);
    ASSERT(accepted != NULL);
    return ops_of(e)->listen(e, bind_addr, accepted, ctx, out, why);
}

const char *env_listener_addr(const struct env_listener *l)
{
    return ops_of(l->env)->listener_addr(l);
}

void env_listener_close(struct env_listener *l)
{
    ops_of(l->env)->listener_close(l);
}

/* ---- log, halt ------------------------------------------------------------------------------- */

static const char *const level_names[] = {"debug", "info", "warn", "error"};

const char *env_log_level_name(enum env_log_level level)
{
    return level_names[level];
}

bool env_log_level_parse(const char *name, enum env_log_level *out)
{
    for (*out = ENV_LOG_ERROR; *out > ENV_LOG_DEBUG; (*out)--)
        if (slice_equal_str_nocase(slice_str(name), level_names[*out]))
            return true;
    return slice_equal_str_nocase(slice_str(name), level_names[*out]);
}

void env_log_limited(struct env *e, struct env_log_limit *limit, enum env_log_level level,
                     const char *component, const char *fmt, ...)
{
    const uint64_t now_ns = env_now_ns(e);
    char message[1000];
    va_list args;

    if (now_ns >= limit->until_ns) {
        limit->until_ns = now_ns + ENV_LOG_LIMIT_S * ENV_S_NS;
        limit->logged = 0;
    }
    if (limit->logged == ENV_LOG_LIMIT_LINES) {
        limit->omitted++;
        return;
    }
    va_start(args, fmt);
    (void)vsnprintf(message, sizeof(message), fmt, args);
    va_end(args);
    if (limit->omitted > 0)
        env_log_at(e, level, component, "%s (%u similar lines were omitted)", message,
                   limit->omitted);
    else
        env_log_at(e, level, component, "%s", message);
    limit->logged++;
    limit->omitted = 0;
}

void env_log_at(struct env *e, enum env_log_level level, const char *component, const char *fmt,
                ...)
{
    va_list args;

    va_start(args, fmt);
    ops_of(e)->log(e, level, component, fmt, args);
    va_end(args);
}

[[noreturn]] void env_halt(struct env *e, const char *reason)
{
    ops_of(e)->halt(e, reason);
    UNREACHABLE();
}

bool env_halted(struct env *e)
{
    return ops_of(e)->halted && ops_of(e)->halted(e);
}

/* ---- the process ----------------------------------------------------------------------------- */

void **env_loaded_code(struct env *e)
{
    ASSERT(e != NULL);
    return &e->loaded_code;
}

const char *env_variable(struct env *e, const char *name)
{
    ASSERT(name != NULL);
    return ops_of(e)->variable(e, name);
}

bool env_file_is_pipe(struct env *e, const char *path)
{
    struct env_file_facts facts;

    return path && env_file_stat(e, path, &facts) == 0 && facts.kind == ENV_KIND_OTHER;
}

const char *env_variable_text(struct env *e, const char *name)
{
    const char *value = env_variable(e, name);
    return value ? value : "";
}

int env_file_load(struct env *e, const char *path, struct buf *out, struct err_text *why)
{
    ASSERT(path != NULL);
    return ops_of(e)->file_load(e, path, out, why);
}

int env_stdout_write(struct env *e, struct slice bytes, const atomic_bool *cancel,
                     struct err_text *why)
{
    ASSERT(cancel != NULL);
    return ops_of(e)->stdout_write(e, bytes, cancel, why);
}
