/* batch.c — sends to many sockets, or receives from many, with one system call
 * (internals/runtime.md, "Batches of socket transfers"). */
#include "env_uv_int.h"

enum { BATCH_BYTES = UV_BATCH_MAX * UV_BATCH_TRANSFER_BYTES };

static void ring_failed(struct uv_env *u, int uv_rc)
{
    u->batches.allowed = false;
    if (uv_rc != UV_ENOTSUP)
        env_warn(&u->base, "rqlited", "io_uring is not available (%s): continuing without it",
                 uv_strerror(uv_rc));
}

static void ring_create(struct uv_env *u)
{
    uint8_t *bytes = mem_alloc(2 * BATCH_BYTES);
    int rc = bytes ? platform_ring_create(UV_BATCH_MAX, &u->batches.ring) : UV_ENOMEM;

    if (rc != 0) {
        mem_free(bytes);
        ring_failed(u, rc);
        return;
    }
    u->batches.input.bytes = bytes;
    u->batches.output.bytes = bytes + BATCH_BYTES;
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
    ASSERT(b->count < UV_BATCH_MAX);
    ASSERT(len <= UV_BATCH_TRANSFER_BYTES);
    struct uv_transfer *t = &b->transfers[b->count];
    uint8_t *bytes = b->count > 0 ? t[-1].bytes + t[-1].len : b->bytes;

    *t = (struct uv_transfer){.stream = s, .bytes = bytes, .len = len, .result = UV_EAGAIN};
    b->count++;
    return bytes;
}

void uv_env_batch_run(struct uv_env *u, struct uv_batch *b)
{
    bool sends = b == &u->batches.output;
    uv_os_fd_t fd;

    if (b->count == 0 || !u->batches.allowed || uv_env_halted(&u->base))
        return;
    for (struct uv_transfer *t = b->transfers; t < b->transfers + b->count; t++)
        if ((sends || t->stream->reading) && uv_fileno((uv_handle_t *)&t->stream->tcp, &fd) == 0)
            platform_ring_add(u->batches.ring, fd, sends, t->bytes, t->len, &t->result);
    int rc = platform_ring_run(u->batches.ring);
    if (rc == UV_EIO)
        uv_env_fail(u, "io_uring has lost a result; start the node with -io-uring=false");
    if (rc != 0)
        ring_failed(u, rc);
}

void uv_env_batches_fini(struct uv_env *u)
{
    platform_ring_destroy(u->batches.ring);
    mem_free(u->batches.input.bytes);
}
