/* snapshot_crash.h — shared by the crash tests of the stored snapshot: the two states that are
 * valid after a crash, and the chunks of a complete snapshot to receive. All definitions are
 * static. */
#ifndef SNAPSHOT_CRASH_H
#define SNAPSHOT_CRASH_H

#include "snapshot_fixture.h"

#include "crash_search.h"

struct expectation {
    struct model old, new; /* durable; in progress */
};

/* The version of a page is the index that wrote it, so the model gives the size of each increment. */
static void increments_check(struct crash_run *l, struct snapshot_store *store,
                             const struct model *m)
{
    for (uint64_t parent = 0; parent <= m->index; parent++) {
        uint64_t bytes = 0;
        for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
            for (uint32_t n = 0; n < m->count[i]; n++)
                if (!model_tracks(m, parent) || m->version[i][n] % OF_LOAD > parent)
                    bytes += m->page_bytes[i];
        if (snapshot_bytes_since(store, parent) != bytes)
            crash_violation(l, "the increment from %llu to %llu has a wrong size",
                            (unsigned long long)parent, (unsigned long long)m->index);
    }
}

static void expectation_settle(struct crash_run *l, struct snapshot_store *store)
{
    struct expectation *b = l->expectation;
    const char *old = model_differs(store, &b->old), *new = model_differs(store, &b->new);

    if (old && new)
        crash_violation(l,
                        "the stored snapshot is neither before (%s) nor after (%s): index %llu, "
                        "wanted %llu or %llu",
                        old, new, (unsigned long long)snapshot_store_now(store)->index,
                        (unsigned long long)b->old.index, (unsigned long long)b->new.index);
    if (old)
        b->old = b->new;
    else
        b->new = b->old;
    if (!l->violation[0])
        increments_check(l, store, &b->old);
}

/* The chunks of a complete snapshot. They are built in advance on a separate disk, because no other
 * snapshot may be open during a crash. */
static struct {
    uint8_t *bytes;
    size_t len;
} chunks[64];
static size_t chunk_count;

static void chunks_drop(void)
{
    while (chunk_count > 0)
        free(chunks[--chunk_count].bytes);
}

/* summary: of the pages that the receiver has; may be empty. */
static void chunks_make(const struct model *m, struct slice summary)
{
    struct sim_disk_config c;
    sim_disk_config_default(&c, 1);
    struct sim_disk *disk = sim_disk_create(&c);
    struct env *env = env_sim_create(disk, 3);
    static const struct model none;
    struct snapshot_store *from;
    struct snapshot_source *s;
    struct buf chunk;
    struct err_text why;
    bool last = false;

    chunks_drop();
    assert_int_equal(snapshot_store_open(env, DIR, &from, &why), 0);
    assert_int_equal(update_seal(from, &none, m), 0);
    assert_int_equal(update_apply(from, UINT64_MAX), 0);
    assert_int_equal(snapshot_source_begin(from, &s), 0);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_compare(s, summary, &chunk, &why), 0);
    while (!last) {
        assert_int_equal(snapshot_source_next(s, 700, &chunk, &last, &why), 0);
        assert_true(chunk_count < sizeof(chunks) / sizeof(chunks[0]));
        chunks[chunk_count].len = buf_len(&chunk);
        chunks[chunk_count].bytes = malloc(buf_len(&chunk));
        memcpy(chunks[chunk_count++].bytes, buf_slice(&chunk).data, buf_len(&chunk));
    }
    buf_fini(&chunk);
    snapshot_source_end(s);
    snapshot_store_close(from);
    env_sim_destroy(env);
    sim_disk_destroy(disk);
}

#endif
