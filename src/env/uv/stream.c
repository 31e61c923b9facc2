/* stream.c — one TCP connection.
 *
 *   new ─► [looking up] ─► connecting ⇄ retrying ─► open ─► finishing ─► closing ─► freed
 *    │                        │ no address left                ▲  ▲
 *    │                        └─► opened(rc) deferred ─────────┼──┘
 *    └─ accepted ─► open ──────────── env_stream_close ────────┘
 *
 * Output: uv_try_write sends the caller's data without a copy. Data that the kernel does not accept
 * is copied. There are two buffers: `sending` is borrowed by libuv and does not move; `waiting`
 * collects new data. They are swapped when libuv has finished. So at most one write is active, and
 * each one is as large as possible.
 *
 * Under high load, short reads and short writes of all streams are collected in two batches
 * (batch.c). For the owner, a byte in a batch is like a byte in the buffers of the kernel.
 * Dialed connections write at once, so that a message to another node overtakes the responses.
 *
 * env_stream_finish: after a close with unread input, the kernel sends RST, which can destroy
 * the last response on its way (RFC 9112 §9.6). So after FIN, input is read and discarded until
 * the peer's FIN, for at most a second; then the socket is closed. */
#include "env_uv_int.h"
#include <errno.h>
#include <netdb.h>

enum {
    STREAM_KEEP_BYTES = 128 * 1024,
    STREAM_PARTS_AT_ONCE = 128,
    STREAM_LINGER_MS = 1000,
};

static struct uv_stream *stream_of(const struct env_stream *s)
{
    return (struct uv_stream *)(uintptr_t)s;
}

static uv_stream_t *transport(struct uv_stream *s)
{
    return (uv_stream_t *)&s->tcp;
}

/* Call before anything that must follow the stream's last write. */
static void send_batched(struct uv_stream *s)
{
    if (s->in_output_batch)
        uv_env_streams_send(s->u);
}

/* ---- closing --------------------------------------------------------------------------------- */

static void release(struct uv_stream *s)
{
    if (s->lookup_busy)
        return; /* on_found calls release again */
    if (s->found)
        uv_freeaddrinfo(s->found);
    mem_free(s->lookup_job);
    list_remove(&s->link);
    buf_fini(&s->sending);
    buf_fini(&s->waiting);
    buf_fini(&s->unread);
    mem_free(s);
}

static void gone(struct uv_stream *s)
{
    if (s->base.events && !s->u->destroying)
        UV_ENV_CALL(s->u, s->base.ctx, .plain = s->base.events->closed);
    s->base.events = NULL;
    release(s);
}

static void on_closed(uv_handle_t *handle)
{
    gone(handle->data);
}

static void start_close(struct uv_stream *s)
{
    if (s->closing)
        return;
    send_batched(s);
    s->closing = true;
    list_remove(&s->resume.link);
    list_remove(&s->deferred.link);
    env_timer_disarm(&s->linger);
    uv_env_held_remove(&s->held);
    if (s->lookup_busy && !s->u->guest)
        (void)uv_cancel((uv_req_t *)&s->lookup);
    if (!s->retrying) /* on_retry_closed continues otherwise */
        uv_close((uv_handle_t *)&s->tcp, on_closed);
}

void uv_env_stream_abandon(struct uv_stream *s)
{
    if (!s->u->destroying)
        s->base.events = NULL;
    start_close(s);
}

void uv_env_stream_close(struct env_stream *base)
{
    struct uv_stream *s = stream_of(base);

    uv_env_check_loop(s->u);
    ASSERT(!s->close_called);
    s->close_called = true;
    start_close(s);
}

/* ---- errors ---------------------------------------------------------------------------------- */

static void run_deferred(struct uv_deferred *d)
{
    struct uv_stream *s = LIST_ENTRY(d, struct uv_stream, deferred);

    ASSERT(!s->closing);
    if (s->open)
        UV_ENV_CALL(s->u, s->base.ctx, .with_rc = s->base.events->ended, .rc = s->deferred_rc);
    else
        UV_ENV_CALL(s->u, s->base.ctx, .with_rc = s->base.events->opened, .rc = s->deferred_rc);
}

static void reading_update(struct uv_stream *s);

/* The connection failed: nothing can be sent or read any more. Returns true if the caller must
 * report ended(). */
static bool break_off(struct uv_stream *s)
{
    bool report = !s->ended && !s->finishing && !s->closing;

    s->broken = true;
    s->ended = true;
    reading_update(s);
    if (s->finishing)
        start_close(s);
    return report;
}

static void break_now(struct uv_stream *s)
{
    if (break_off(s))
        UV_ENV_CALL(s->u, s->base.ctx, .with_rc = s->base.events->ended, .rc = ERR_RESET);
}

static void break_later(struct uv_stream *s)
{
    if (!break_off(s))
        return;
    s->deferred_rc = ERR_RESET;
    uv_env_defer(s->u, &s->deferred);
}

/* ---- input ----------------------------------------------------------------------------------- */

static bool wants_data(const struct uv_stream *s)
{
    return s->open && s->want_read && !s->ended && !s->finishing && !s->closing;
}

static void deliver(struct uv_stream *s, struct slice bytes)
{
    uv_env_load_input(s->u);
    s->short_input = bytes.len < UV_BATCH_TRANSFER_BYTES;
    if (wants_data(s))
        UV_ENV_CALL(s->u, s->base.ctx, .with_bytes = s->base.events->data, .bytes = bytes);
    else if (!s->finishing && buf_append_slice(&s->unread, bytes) != 0)
        break_later(s);
}

static void deliver_unread(struct uv_deferred *d)
{
    struct uv_stream *s = LIST_ENTRY(d, struct uv_stream, resume);
    struct buf bytes = s->unread;

    buf_init(&s->unread, bytes.max_bytes);
    deliver(s, buf_slice(&bytes));
    buf_fini(&bytes);
    reading_update(s);
}

void uv_env_streams_receive(struct uv_env *u)
{
    struct uv_batch *b = &u->batches.input;

    uv_env_batch_run(u, b);
    for (unsigned i = 0; i < b->count; i++) {
        const struct uv_transfer *t = &b->transfers[i];
        struct uv_stream *s = t->stream;
        s->in_input_batch = s->short_input = false; /* libuv reads the end of the input again */
        if (t->result > 0)
            deliver(s, slice_of(t->bytes, (size_t)t->result));
        else if (t->result < 0 && t->result != UV_EAGAIN)
            break_later(s);
    }
    b->count = 0;
}

static void input_batch_add(struct uv_stream *s)
{
    struct uv_batch *b = &s->u->batches.input;

    if (s->in_input_batch)
        return;
    s->in_input_batch = true;
    (void)uv_env_batch_add(b, s, UV_BATCH_TRANSFER_BYTES);
    if (b->count == UV_BATCH_MAX)
        uv_env_streams_receive(s->u);
}

/* With an empty buffer libuv reads nothing, and calls on_read with UV_ENOBUFS (uv_alloc_cb). */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *out)
{
    struct uv_stream *s = handle->data;

    (void)suggested;
    out->base = (char *)s->u->read_bytes;
    if (s->short_input && uv_env_batches_wanted(s->u))
        out->len = 0;
    else if (s->base.bulk)
        out->len = ENV_BULK_BYTES;
    else
        out->len = UV_READ_BYTES;
}

static void on_read(uv_stream_t *handle, ssize_t count, const uv_buf_t *bytes)
{
    struct uv_stream *s = handle->data;

    if (s->closing || count == 0)
        return;
    if (count > 0) {
        deliver(s, slice_of(bytes->base, (size_t)count));
        return;
    }
    if (count == UV_ENOBUFS && bytes->len == 0) {
        input_batch_add(s);
        return;
    }
    if (count != UV_EOF) {
        break_now(s);
        return;
    }
    s->saw_eof = true;
    if (s->finishing) {
        start_close(s);
        return;
    }
    s->ended = true;
    reading_update(s);
    UV_ENV_CALL(s->u, s->base.ctx, .with_rc = s->base.events->ended, .rc = ERR_EOF);
}

static void reading_update(struct uv_stream *s)
{
    bool wanted = wants_data(s) && buf_len(&s->unread) == 0;

    if (wants_data(s) && !wanted && list_empty(&s->resume.link))
        uv_env_defer(s->u, &s->resume);
    if (wanted == s->reading)
        return;
    s->reading = wanted;
    if (!wanted)
        (void)uv_read_stop(transport(s));
    else if (uv_read_start(transport(s), on_alloc, on_read) != 0)
        break_later(s);
}

void uv_env_stream_read_start(struct env_stream *base)
{
    struct uv_stream *s = stream_of(base);

    uv_env_check_loop(s->u);
    s->want_read = true;
    reading_update(s);
}

void uv_env_stream_read_stop(struct env_stream *base)
{
    struct uv_stream *s = stream_of(base);

    uv_env_check_loop(s->u);
    s->want_read = false;
    reading_update(s);
}

/* ---- output ---------------------------------------------------------------------------------- */

size_t uv_env_stream_pending(const struct env_stream *base)
{
    const struct uv_stream *s = stream_of(base);
    size_t sending = s->write_busy && !s->sending_hidden ? s->tcp.write_queue_size : 0;

    return sending + buf_len(&s->waiting);
}

static void on_lingered(struct env_timer *t)
{
    start_close(t->ctx);
}

static void on_shutdown(uv_shutdown_t *req, int status)
{
    struct uv_stream *s = req->data;

    if (s->closing)
        return;
    if (status != 0 || s->saw_eof || uv_read_start(transport(s), on_alloc, on_read) != 0)
        start_close(s);
    else
        env_timer_arm(&s->linger, STREAM_LINGER_MS * ENV_MS_NS);
}

/* With a linger time of 0, the kernel resets the connection when its socket is closed, and discards the
 * output that it still has. */
static void resets_set(struct uv_stream *s, bool resets)
{
    const struct linger linger = {.l_onoff = resets};
    uv_os_fd_t fd;

    if (s->resets != resets && uv_fileno((uv_handle_t *)&s->tcp, &fd) == 0)
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
    s->resets = resets;
}

void uv_env_stream_require_finish(struct env_stream *base)
{
    struct uv_stream *s = stream_of(base);

    uv_env_check_loop(s->u);
    ASSERT(!s->finishing);
    resets_set(s, true);
}

static void start_shutdown(struct uv_stream *s)
{
    resets_set(s, false);
    s->shutdown.data = s;
    if (uv_shutdown(&s->shutdown, transport(s), on_shutdown) != 0)
        start_close(s);
}

static void start_write(struct uv_stream *s);

static void on_written(uv_write_t *req, int status)
{
    struct uv_stream *s = req->data;
    bool hidden = s->sending_hidden;

    s->write_busy = s->sending_hidden = false;
    if (s->closing)
        return;
    /* An idle stream keeps no buffer memory: there may be thousands of streams. */
    buf_reset(&s->sending, buf_len(&s->waiting) ? STREAM_KEEP_BYTES : 0);
    if (!buf_len(&s->waiting))
        buf_reset(&s->waiting, 0);
    if (status != 0)
        break_now(s);
    else if (buf_len(&s->waiting))
        start_write(s);
    else if (s->finishing)
        start_shutdown(s);
    else if (!s->broken && !hidden)
        UV_ENV_CALL(s->u, s->base.ctx, .plain = s->base.events->drained);
}

static void start_write(struct uv_stream *s)
{
    struct buf filled = s->waiting;
    struct slice bytes = buf_slice(&filled);
    uv_buf_t chunk = {.base = (char *)(uintptr_t)bytes.data, .len = bytes.len};

    ASSERT(!s->write_busy);
    s->waiting = s->sending;
    s->sending = filled;
    s->write.data = s;
    if (uv_env_halted(s->base.env) || uv_write(&s->write, transport(s), &chunk, 1, on_written) != 0)
        break_later(s);
    else
        s->write_busy = true;
}

/* uv_try_write, but a single part bypasses the file layer of the kernel. */
static ssize_t try_write(struct uv_stream *s, const uv_buf_t *chunks, unsigned count)
{
    uv_os_fd_t fd;

    if (count > 1 || uv_fileno((uv_handle_t *)&s->tcp, &fd) != 0)
        return uv_try_write(transport(s), chunks, count);
    ssize_t sent = send(fd, chunks->base, chunks->len, MSG_NOSIGNAL);
    if (sent >= 0)
        return sent;
    if (errno == EINTR || errno == ENOBUFS)
        return UV_EAGAIN;
    return -errno;
}

/* Write without blocking. Returns the number of bytes that the kernel accepted, or UV_E*. */
static ssize_t write_now(struct uv_stream *s, const struct slice *parts, size_t count)
{
    uv_buf_t chunks[STREAM_PARTS_AT_ONCE];
    size_t taken = 0;

    for (size_t at = 0; at < count;) {
        unsigned n = 0;
        size_t offered = 0;
        for (; n < STREAM_PARTS_AT_ONCE && at < count; n++, at++) {
            chunks[n].base = (char *)(uintptr_t)parts[at].data;
            chunks[n].len = parts[at].len;
            offered += parts[at].len;
        }
        if (!offered)
            continue;
        ssize_t rc = try_write(s, chunks, n);
        if (rc == UV_EAGAIN)
            break;
        if (rc < 0)
            return rc;
        taken += (size_t)rc;
        if ((size_t)rc < offered)
            break;
    }
    return (ssize_t)taken;
}

/* Copy all bytes except the first `taken` ones. */
static int keep_rest(struct uv_stream *s, const struct slice *parts, size_t count, size_t taken)
{
    int rc = 0;

    for (size_t i = 0; i < count && rc == 0; i++) {
        size_t skip = taken < parts[i].len ? taken : parts[i].len;
        taken -= skip;
        if (parts[i].len > skip)
            rc = buf_append(&s->waiting, parts[i].data + skip, parts[i].len - skip);
    }
    return rc;
}

/* taken: the result of an attempt to send the parts. libuv sends the rest. */
static void write_rest(struct uv_stream *s, const struct slice *parts, size_t count, ssize_t taken)
{
    if (taken < 0 || keep_rest(s, parts, count, (size_t)taken) != 0)
        break_later(s);
    else if (!s->write_busy && buf_len(&s->waiting) > 0)
        start_write(s);
}

void uv_env_streams_send(struct uv_env *u)
{
    struct uv_batch *b = &u->batches.output;

    uv_env_batch_run(u, b);
    for (unsigned i = 0; i < b->count; i++) {
        const struct uv_transfer *t = &b->transfers[i];
        const struct slice bytes = slice_of(t->bytes, t->len);
        struct uv_stream *s = t->stream;
        s->in_output_batch = false;
        write_rest(s, &bytes, 1, t->result == UV_EAGAIN ? 0 : t->result);
        s->sending_hidden = s->write_busy;
    }
    b->count = 0;
}

static void output_batch_add(struct uv_stream *s, const struct slice *parts, size_t count,
                             size_t total)
{
    struct uv_batch *b = &s->u->batches.output;
    uint8_t *at = uv_env_batch_add(b, s, total);

    for (size_t i = 0; i < count; at += parts[i++].len)
        if (parts[i].len > 0)
            memcpy(at, parts[i].data, parts[i].len);
    s->in_output_batch = true;
    if (b->count == UV_BATCH_MAX)
        uv_env_streams_send(s->u);
}

int uv_env_stream_write(struct env_stream *base, const struct slice *parts, size_t count,
                        size_t pending_max)
{
    struct uv_stream *s = stream_of(base);
    size_t pending = uv_env_stream_pending(base);
    size_t total = 0;

    uv_env_check_loop(s->u);
    send_batched(s);
    if (!s->open || s->broken || s->finishing || s->closing || uv_env_halted(base->env))
        return ERR_RESET;
    for (size_t i = 0; i < count; i++)
        total += parts[i].len;
    if (pending > pending_max || total > pending_max - pending)
        return ERR_FULL;
    if (s->write_busy)
        write_rest(s, parts, count, 0);
    else if (total <= UV_BATCH_TRANSFER_BYTES && s->batches_output && uv_env_batches_wanted(s->u))
        output_batch_add(s, parts, count, total);
    else
        write_rest(s, parts, count, write_now(s, parts, count));
    return s->broken ? ERR_RESET : 0;
}

void uv_env_stream_finish(struct env_stream *base)
{
    struct uv_stream *s = stream_of(base);

    uv_env_check_loop(s->u);
    ASSERT(!s->finishing);
    ASSERT(!s->close_called);
    send_batched(s);
    s->finishing = true;
    list_remove(&s->deferred.link);
    reading_update(s);
    if (!s->open || s->broken)
        start_close(s);
    else if (!s->write_busy)
        start_shutdown(s);
}

/* ---- opening --------------------------------------------------------------------------------- */

const char *uv_env_stream_peer(const struct env_stream *base)
{
    return stream_of(base)->peer;
}

struct uv_stream *uv_env_stream_new(struct uv_env *u)
{
    struct uv_stream *s = mem_zalloc(sizeof(*s));

    if (!s)
        return NULL;
    s->base.env = &u->base;
    s->u = u;
    s->peer[0] = '?';
    s->deferred.run = run_deferred;
    list_init(&s->deferred.link);
    s->resume.run = deliver_unread;
    list_init(&s->resume.link);
    buf_init(&s->unread, ENV_BULK_BYTES);
    env_timer_init(&s->linger, &u->base, on_lingered, s);
    buf_init(&s->sending, SIZE_MAX / 4); /* each write has its limit in pending_max */
    buf_init(&s->waiting, SIZE_MAX / 4);
    (void)uv_tcp_init(&u->loop, &s->tcp);
    s->tcp.data = s;
    list_push_back(&u->streams, &s->link);
    return s;
}

static void set_open(struct uv_stream *s)
{
    struct sockaddr_storage sa;
    int len = sizeof(sa);

    s->open = true;
    (void)uv_tcp_nodelay(&s->tcp, 1);
    if (uv_tcp_getpeername(&s->tcp, (struct sockaddr *)&sa, &len) == 0)
        uv_env_addr_text((struct sockaddr *)&sa, s->peer);
}

void uv_env_stream_accepted(struct uv_stream *s)
{
    s->batches_output = true;
    uv_env_held_add_socket(s->u, &s->held, &s->tcp);
    set_open(s);
}

static void try_next(struct uv_stream *s, int last_rc);

static void on_connect(uv_connect_t *req, int status)
{
    struct uv_stream *s = req->data;

    if (s->closing || s->retrying)
        return;
    if (status != 0) {
        try_next(s, status);
        return;
    }
    set_open(s);
    UV_ENV_CALL(s->u, s->base.ctx, .with_rc = s->base.events->opened, .rc = 0);
    reading_update(s);
}

static void connect_to(struct uv_stream *s, const struct sockaddr *sa)
{
    s->connect.data = s;
    int rc = uv_tcp_connect(&s->connect, &s->tcp, sa, on_connect);
    uv_env_held_add_socket(s->u, &s->held, &s->tcp);
    if (rc != 0)
        try_next(s, rc);
}

/* After a failed connect a socket cannot be used again: the next address needs a new one. */
static void on_retry_closed(uv_handle_t *handle)
{
    struct uv_stream *s = handle->data;
    struct addrinfo *to = s->next_try;

    s->retrying = false;
    if (s->closing) {
        gone(s);
        return;
    }
    (void)uv_tcp_init(&s->u->loop, &s->tcp);
    s->tcp.data = s;
    s->next_try = to->ai_next;
    connect_to(s, to->ai_addr);
}

static void try_next(struct uv_stream *s, int last_rc)
{
    if (s->next_try) {
        s->retrying = true;
        uv_env_held_remove(&s->held);
        uv_close((uv_handle_t *)&s->tcp, on_retry_closed);
        return;
    }
    s->deferred_rc = uv_env_connect_error(last_rc);
    uv_env_defer(s->u, &s->deferred);
}

static void on_found(uv_getaddrinfo_t *req, int status, struct addrinfo *found)
{
    struct uv_stream *s = req->data;

    s->lookup_busy = false;
    s->found = found;
    if (s->closing) {
        if (!s->base.events) /* closed() was called; only the memory must be freed */
            release(s);
        return;
    }
    if (status != 0 || !found) {
        try_next(s, status ? status : UV_EAI_NONAME);
        return;
    }
    s->next_try = found->ai_next;
    connect_to(s, found->ai_addr);
}

static const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};

/* A guest does not use the threads of libuv: they would outlive it, and exit() in a child of fork()
 * would wait for them. */
struct uv_lookup {
    struct env_job job;
    struct uv_stream *stream;
    struct uv_host_port to;
};

static void lookup_run(struct env_job *job)
{
    struct uv_lookup *l = LIST_ENTRY(job, struct uv_lookup, job);

    if (getaddrinfo(l->to.host, l->to.port, &hints, &l->stream->found) != 0)
        l->stream->found = NULL;
}

static void lookup_done(struct env_job *job)
{
    struct uv_stream *s = LIST_ENTRY(job, struct uv_lookup, job)->stream;

    on_found(&s->lookup, 0, s->found);
}

static int lookup_submit(struct uv_stream *s, const struct uv_host_port *to)
{
    s->lookup_job = mem_alloc(sizeof(*s->lookup_job));
    if (!s->lookup_job)
        return ERR_NOMEM;
    *s->lookup_job = (struct uv_lookup){{.run = lookup_run, .done = lookup_done}, s, *to};
    s->lookup_busy = true;
    env_job_submit(s->base.env, ENV_LANE_DATABASES, &s->lookup_job->job);
    return 0;
}

void uv_env_lookups_discard(struct uv_env *u)
{
    for (struct list *l = u->streams.next, *next; l != &u->streams; l = next) {
        struct uv_stream *s = LIST_ENTRY(l, struct uv_stream, link);
        next = l->next;
        ASSERT(s->closing);
        ASSERT(s->lookup_job);
        lookup_done(&s->lookup_job->job);
    }
}

static int start_lookup(struct uv_stream *s, const struct uv_host_port *to)
{
    s->lookup.data = s;
    if (s->u->guest)
        return lookup_submit(s, to);
    int rc = uv_getaddrinfo(&s->u->loop, &s->lookup, on_found, to->host, to->port, &hints);
    if (rc == UV_ENOMEM)
        return ERR_NOMEM;
    if (rc != 0)
        return ERR_INVALID; /* invalid host name */
    s->lookup_busy = true;
    return 0;
}

int uv_env_stream_connect(struct env *e, const char *addr, const struct env_stream_events *events,
                          void *ctx, struct env_stream **out)
{
    struct uv_env *u = uv_env_of(e);
    struct sockaddr_storage sa;
    struct uv_host_port to;
    int rc = 0;

    uv_env_check_loop(u);
    const char *at = strchr(addr, '@');
    if (uv_env_addr_split(at ? at + 1 : addr, &to) != 0 || to.host[0] == '\0')
        return ERR_INVALID;
    struct uv_stream *s = uv_env_stream_new(u);
    if (!s)
        return ERR_NOMEM;
    s->base.events = events;
    s->base.ctx = ctx;
    if (uv_env_addr_numeric(&to, &sa))
        connect_to(s, (struct sockaddr *)&sa);
    else
        rc = start_lookup(s, &to);
    if (rc != 0) {
        uv_env_stream_abandon(s);
        return rc;
    }
    *out = &s->base;
    return 0;
}
