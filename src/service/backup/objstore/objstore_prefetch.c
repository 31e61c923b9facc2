/* objstore_prefetch.c — downloads small objects at the same time, and keeps them in memory until they are
 * read. Each gets one attempt. Whatever fails is left to the ordinary download, which repeats it and reports
 * the reason. */
#include "objstore_int.h"

#include <rq/util/crc.h>
#include <rq/util/text.h>

static_assert((int)OBJSTORE_PREFETCH_MAX <= (int)ENV_FETCH_ALL_MAX, "one call sends them all");

enum { LIMIT_S = 20 };

static void slot_free(struct objstore_prefetched *p)
{
    if (p->name)
        buf_fini(&p->content);
    mem_free(p->name);
    *p = (struct objstore_prefetched){.name = NULL};
}

void objstore_prefetched_drop(struct objstore *s)
{
    for (size_t i = 0; i < OBJSTORE_PREFETCH_MAX; i++)
        slot_free(&s->prefetched[i]);
}

bool objstore_may_prefetch(const struct objstore *s)
{
    return s->kind->get_prepare && s->pace.bytes_per_s == 0;
}

/* Returns false if there can be no request for it. */
static bool slot_prepare(struct objstore *s, struct objstore_prefetched *p, const char *name,
                         struct env_fetch *request, struct arena *a,
                         const struct objstore_limits *l)
{
    struct objstore_exchange *x = arena_alloc(a, sizeof(*x));
    struct err_text unused;

    if (!x || s->kind->get_prepare(s, name, x, a, l, &unused) != 0)
        return false;
    p->name = mem_alloc(strlen(name) + 1);
    if (!p->name)
        return false;
    memcpy(p->name, name, strlen(name) + 1);
    buf_init(&p->content, OBJSTORE_PREFETCH_BYTES);
    *request = objstore_request_of(x, l);
    request->timeout_ms = LIMIT_S * UINT64_C(1000);
    request->answer = &p->content;
    return true;
}

static bool has_whole_object(const struct env_fetch *request)
{
    const struct objstore_exchange *x = request->ctx;
    const struct slice content = buf_slice(request->answer);
    uint64_t announced;

    return request->status == STATUS_OK &&
           text_number(slice_str(x->length), INT64_MAX, &announced) && announced == content.len &&
           objstore_checksum_allows(&x->checksum, crc32c(0, content.data, content.len));
}

void objstore_prefetch(struct objstore *s, const char *const *names, size_t count,
                       const atomic_bool *cancel)
{
    const struct objstore_limits l = {
        .env = s->env, .cancel = cancel, .deadline_ns = env_now_ns(s->env) + LIMIT_S * ENV_S_NS};
    struct env_fetch requests[OBJSTORE_PREFETCH_MAX];
    struct arena a;
    size_t made = 0;

    objstore_prefetched_drop(s);
    if (!objstore_may_prefetch(s))
        return;
    arena_init(&a, 4 * (size_t)OBJSTORE_CONFIG_MAX);
    while (made < count &&
           slot_prepare(s, &s->prefetched[made], names[made], &requests[made], &a, &l))
        made++;
    env_fetch_all(s->env, requests, made, cancel);
    for (size_t i = 0; i < made; i++)
        s->prefetched[i].is_complete = has_whole_object(&requests[i]);
    arena_fini(&a);
}

int objstore_prefetched_find(const struct objstore *s, const char *name)
{
    for (int i = 0; i < OBJSTORE_PREFETCH_MAX; i++)
        if (s->prefetched[i].name && strcmp(s->prefetched[i].name, name) == 0)
            return i;
    return -1;
}

bool objstore_prefetched_take(struct objstore *s, const char *name, struct env_file *into)
{
    const int slot = objstore_prefetched_find(s, name);

    if (slot < 0)
        return false;
    struct objstore_prefetched *p = &s->prefetched[slot];
    const struct slice content = buf_slice(&p->content);
    const bool is_taken = p->is_complete && content.len > 0 && env_file_truncate(into, 0) == 0 &&
                          env_file_write(into, content.data, content.len, 0) == 0;
    slot_free(p);
    return is_taken;
}
