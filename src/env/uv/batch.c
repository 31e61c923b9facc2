/* batch.c — sends to many sockets, or receives from many, with one system call (io_uring(7),
 * docs/decisions/0021).
 *
 * Each transfer has MSG_DONTWAIT and ends within that call. So the kernel keeps no buffer and no
 * socket afterwards, and the next batch may come from another thread. */
#define _GNU_SOURCE /* liburing.h */
#include "env_uv_int.h"
#include <liburing.h>

struct uv_ring {
    struct io_uring queue;
    uint8_t bytes[2][UV_BATCH_MAX * UV_BATCH_TRANSFER_BYTES];
};

static void ring_failed(struct uv_env *u, int uv_rc)
{
    u->batches.allowed = false;
    env_log(&u->base, "rqlited", "io_uring is not available (%s): continuing without it",
            uv_strerror(uv_rc));
}

static void ring_create(struct uv_env *u)
{
    struct uv_ring *r = mem_alloc(sizeof(*r));
    /* The flag also excludes kernels before 5.18. */
    int rc = r ? io_uring_queue_init(UV_BATCH_MAX, &r->queue, IORING_SETUP_SUBMIT_ALL) : UV_ENOMEM;

    if (rc != 0) {
        mem_free(r);
        ring_failed(u, rc);
        return;
    }
    u->batches.ring = r;
    u->batches.input.bytes = r->bytes[0];
    u->batches.output.bytes = r->bytes[1];
}

bool uv_env_batches_wanted(struct uv_env *u)
{
    if (!u->workers.keeps_loop)
        return false;
    if (u->batches.allowed && !u->batches.ring)
        ring_create(u);
    return u->batches.allowed;
}

uint8_t *uv_env_batch_add(struct uv_batch *b, struct uv_stream *s, size_t len)
{
    ASSERT(b->count < UV_BATCH_MAX && len <= UV_BATCH_TRANSFER_BYTES);
    struct uv_transfer *t = &b->transfers[b->count];
    uint8_t *bytes = b->count > 0 ? t[-1].bytes + t[-1].len : b->bytes;

    *t = (struct uv_transfer){.stream = s, .bytes = bytes, .len = len, .result = UV_EAGAIN};
    b->count++;
    return bytes;
}

/* Returns false if the stream no longer needs the transfer. */
static bool prepare(struct io_uring *queue, struct uv_transfer *t, bool sends)
{
    uv_os_fd_t fd;

    if ((!sends && !t->stream->reading) || uv_fileno((uv_handle_t *)&t->stream->tcp, &fd) != 0)
        return false;
    struct io_uring_sqe *request = io_uring_get_sqe(queue);
    ASSERT(request);
    if (sends)
        io_uring_prep_send(request, fd, t->bytes, t->len, MSG_DONTWAIT | MSG_NOSIGNAL);
    else
        io_uring_prep_recv(request, fd, t->bytes, t->len, MSG_DONTWAIT);
    io_uring_sqe_set_data(request, t);
    return true;
}

static void take_result(struct uv_env *u, struct io_uring *queue)
{
    struct io_uring_cqe *done;
    int rc;

    do
        rc = io_uring_wait_cqe(queue, &done);
    while (rc == UV_EINTR);
    if (rc != 0)
        env_halt(&u->base, "io_uring has lost a result; start the node with -io-uring=false");
    struct uv_transfer *t = io_uring_cqe_get_data(done);
    bool temporary = done->res == UV_EINTR || done->res == UV_ENOBUFS || done->res == UV_ENOMEM;
    t->result = temporary ? UV_EAGAIN : done->res;
    io_uring_cqe_seen(queue, done);
}

void uv_env_batch_run(struct uv_env *u, struct uv_batch *b)
{
    int count = 0;

    if (b->count == 0 || !u->batches.allowed)
        return;
    struct io_uring *queue = &u->batches.ring->queue;
    for (unsigned i = 0; i < b->count; i++)
        count += prepare(queue, &b->transfers[i], b == &u->batches.output);
    int submitted = io_uring_submit(queue);
    for (int i = 0; i < submitted; i++)
        take_result(u, queue);
    if (submitted < count) /* the rest stays in the queue, which is never submitted again */
        ring_failed(u, submitted < 0 ? submitted : UV_ENOMEM);
}

void uv_env_batches_fini(struct uv_env *u)
{
    if (u->batches.ring)
        io_uring_queue_exit(&u->batches.ring->queue);
    mem_free(u->batches.ring);
}
