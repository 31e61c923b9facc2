/* env_fetch.c — public functions of env_fetch.h, and what both drivers do with the bodies of a
 * request and a response. */
#include <rq/env_impl.h>
#include <rq/util/assert.h>

int env_fetch(struct env *e, struct env_fetch *f, const atomic_bool *cancel, struct err_text *why)
{
    ASSERT(f->method != NULL);
    ASSERT(f->url != NULL);
    ASSERT(cancel != NULL);
    ASSERT(f->timeout_ms > 0 || f->stall_ms > 0);
    ASSERT(f->body.file != NULL || f->body.len == 0);
    f->status = 0;
    return e->ops->fetch(e, f, cancel, why);
}

void env_fetch_all(struct env *e, struct env_fetch *all, size_t count, const atomic_bool *cancel)
{
    struct err_text unused;

    ASSERT(count <= ENV_FETCH_ALL_MAX);
    if (e->ops->fetch_all) {
        e->ops->fetch_all(e, all, count, cancel);
        return;
    }
    for (size_t i = 0; i < count; i++)
        if (env_fetch(e, &all[i], cancel, &unused) != 0)
            all[i].status = 0;
}

int env_resolve(struct env *e, const struct env_resolve *r, const atomic_bool *cancel,
                struct err_text *why)
{
    ASSERT(r->name != NULL);
    ASSERT(r->servers != NULL);
    ASSERT(r->found != NULL);
    ASSERT(cancel != NULL);
    return e->ops->resolve(e, r, cancel, why);
}

uint64_t env_fetch_body_len(const struct env_fetch_body *b)
{
    return b->head.len + b->len + b->tail.len;
}

static size_t copy_from(struct slice s, uint64_t at, void *dst, size_t cap)
{
    size_t left = s.len - (size_t)at;
    size_t len = left < cap ? left : cap;

    memcpy(dst, s.data + at, len);
    return len;
}

int env_fetch_body_read(const struct env_fetch_body *b, uint64_t at, void *dst, size_t cap,
                        size_t *got)
{
    uint64_t file_end = b->head.len + b->len;

    *got = 0;
    if (at < b->head.len) {
        *got = copy_from(b->head, at, dst, cap);
    } else if (at < file_end) {
        size_t len = file_end - at < cap ? (size_t)(file_end - at) : cap;
        int rc = env_file_read(b->file, dst, len, b->offset + (at - b->head.len), got);
        if (rc != 0)
            return rc;
        if (*got == 0)
            return ERR_IO; /* the file is shorter than announced */
    } else if (at < env_fetch_body_len(b)) {
        *got = copy_from(b->tail, at - file_end, dst, cap);
    }
    return 0;
}

int env_fetch_deliver(struct env_fetch *f, struct slice bytes)
{
    if (f->on_body)
        return f->on_body(f->ctx, f->status, bytes);
    return f->answer ? buf_append(f->answer, bytes.data, bytes.len) : 0;
}
