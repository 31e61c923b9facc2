/* snapshot_fixture.h — a model of the expected snapshot, pages generated from (set, number,
 * version), and helpers that update a snapshot to match the model. Shared by the stored snapshot
 * tests. All definitions are static. */
#ifndef SNAPSHOT_FIXTURE_H
#define SNAPSHOT_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env/env_sim.h"
#include "snapshot_format.h"
#include <rq/env_impl.h>
#include <rq/snapshot_store.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define DIR "n1/snapshot"
#define UNUSED __attribute__((unused))

enum { PAGES_MAX = 600 };
enum { OF_LOAD = 1 << 30 };  /* in a page's version: the set for which the page was generated */
enum { SAME_CRC = 1 << 29 }; /* in a page's version: all such pages have one checksum */

struct model { /* index 0: no snapshot */
    uint64_t index, term;
    uint32_t page_bytes[SNAPSHOT_SET_COUNT], count[SNAPSHOT_SET_COUNT];
    uint32_t version[SNAPSHOT_SET_COUNT][PAGES_MAX]; /* of each page; 0: never written */
    uint32_t state_bytes;
    uint64_t tracked_from; /* index of the last receive or replacement */
    uint64_t earlier_from, earlier_to;
};

/* m: received in place of old. */
static UNUSED void model_receive(struct model *m, const struct model *old, bool is_patch)
{
    const bool ends_range =
        m->index != old->tracked_from && (old->tracked_from < old->index || old->earlier_to == 0);

    m->tracked_from = m->index;
    m->earlier_from = ends_range ? old->tracked_from : old->earlier_from;
    m->earlier_to = ends_range ? old->index : old->earlier_to;
    if (!is_patch)
        m->earlier_to = 0;
}

static UNUSED bool model_tracks(const struct model *m, uint64_t index)
{
    return index >= m->tracked_from || (index >= m->earlier_from && index <= m->earlier_to);
}

static UNUSED void page_make(uint8_t *dst, unsigned set, uint32_t number, uint32_t version,
                             uint32_t bytes)
{
    struct prng p;
    uint64_t made_as = version & OF_LOAD ? SNAPSHOT_LOAD : set;
    prng_init(&p, prng_mix(prng_mix(made_as, number), version));
    prng_fill(&p, dst, bytes);
    if (version & SAME_CRC)
        put_u32(dst + bytes - 4, crc32c(0, dst, bytes - 4));
}

static UNUSED void state_make(const struct model *m, uint8_t *dst)
{
    memset(dst, (int)(m->index % 251), m->state_bytes);
}

static UNUSED struct snapshot_metadata metadata_of(const struct model *m,
                                                   uint8_t state[SNAPSHOT_STATE_MAX])
{
    struct snapshot_metadata out = {.index = m->index, .term = m->term};

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        out.set[i].page_count = m->count[i];
        out.set[i].page_bytes = m->count[i] ? m->page_bytes[i] : 0;
    }
    state_make(m, state);
    out.state = slice_of(state, m->state_bytes);
    return out;
}

/* Begin, give what differs between the two, seal. */
static UNUSED int update_seal(struct snapshot_store *store, const struct model *from,
                              const struct model *to)
{
    static uint8_t page[SNAPSHOT_PAGE_MAX], state[SNAPSHOT_STATE_MAX];
    struct snapshot_metadata m = metadata_of(to, state);
    int rc = snapshot_update_begin(store, &m);

    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        bool same = from->count[i] && from->page_bytes[i] == to->page_bytes[i];
        for (uint32_t n = to->count[i]; rc == 0 && n >= 1; n--) { /* any order will do */
            if (same && n <= from->count[i] && from->version[i][n - 1] == to->version[i][n - 1])
                continue;
            page_make(page, i, n, to->version[i][n - 1], to->page_bytes[i]);
            rc = snapshot_update_page(store, (enum snapshot_set)i, n, page);
        }
    }
    return rc ? rc : snapshot_update_seal(store);
}

static UNUSED int update_apply(struct snapshot_store *store, uint64_t bytes_max)
{
    bool done = false;
    int rc = 0;

    while (rc == 0 && !done)
        rc = snapshot_update_apply(store, bytes_max, &done);
    return rc;
}

/* NULL: the stored snapshot is exactly m; else what differs. */
static UNUSED const char *model_differs(struct snapshot_store *store, const struct model *m)
{
    static uint8_t want[SNAPSHOT_PAGE_MAX], got[SNAPSHOT_PAGE_MAX], state[SNAPSHOT_STATE_MAX];
    const struct snapshot_metadata *now = snapshot_store_now(store);
    struct snapshot_metadata expected = metadata_of(m, state);

    if (now->index != m->index || now->term != m->term)
        return "index or term";
    if (m->index == 0)
        return NULL;
    if (!slice_equal(now->state, expected.state))
        return "state";
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        if (now->set[i].page_count != expected.set[i].page_count ||
            now->set[i].page_bytes != expected.set[i].page_bytes)
            return "size of a page set";
        for (uint32_t n = 1; n <= m->count[i]; n++) {
            struct err_text why;
            if (snapshot_page_read(store, (enum snapshot_set)i, n, got, &why))
                return "a page that cannot be read";
            page_make(want, i, n, m->version[i][n - 1], m->page_bytes[i]);
            if (memcmp(want, got, m->page_bytes[i]) != 0)
                return "content of a page";
        }
    }
    return NULL;
}

/* Advances the model: every stride-th page changes, and the sets get these sizes. */
static UNUSED void model_step_all(struct model *m, uint64_t index,
                                  const uint32_t count[SNAPSHOT_SET_COUNT], uint32_t stride)
{

    m->index = index;
    m->term = 1 + index / 10;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        if (!m->page_bytes[i])
            m->page_bytes[i] = 512;
        for (uint32_t n = 0; n < count[i]; n++)
            if (n >= m->count[i] || n % stride == 0)
                m->version[i][n] = (uint32_t)index | (i == SNAPSHOT_LOAD ? OF_LOAD : 0);
        m->count[i] = count[i];
    }
}

static UNUSED void model_step(struct model *m, uint64_t index, uint32_t main, uint32_t keys,
                              uint32_t stride)
{
    const uint32_t count[SNAPSHOT_SET_COUNT] = {main, keys};
    model_step_all(m, index, count, stride);
}

/* Advances the model: the pages of the load become the main set. */
static UNUSED void model_replace(struct model *m, uint64_t index)
{
    m->index = index;
    m->term = 1 + index / 10;
    m->tracked_from = index;
    m->earlier_to = 0;
    memcpy(m->version[SNAPSHOT_MAIN], m->version[SNAPSHOT_LOAD], sizeof(m->version[SNAPSHOT_MAIN]));
    m->page_bytes[SNAPSHOT_MAIN] = m->page_bytes[SNAPSHOT_LOAD];
    m->count[SNAPSHOT_MAIN] = m->count[SNAPSHOT_LOAD];
    m->count[SNAPSHOT_LOAD] = 0;
}

/* Replaces the main set of store to match the model. */
static UNUSED int replace(struct snapshot_store *store, const struct model *to)
{
    static uint8_t state[SNAPSHOT_STATE_MAX];
    struct snapshot_metadata m = metadata_of(to, state);

    return snapshot_replace(store, &m);
}

/* Makes a closed store look as if version 1 had written it. Its records must be equal. */
static UNUSED void version_1_make(struct sim_disk *disk, const struct model *m)
{
    static const char *const sets[] = {"main", "keys", "load"};
    static uint8_t record[SNAPSHOT_SECTOR + SNAPSHOT_STATE_MAX], page[SNAPSHOT_PAGE_MAX];
    size_t got;

    assert_int_equal(sim_disk_cache_read(disk, DIR "/record.a", record, sizeof(record), 0, &got),
                     0);
    put_u32(record + 8, 1);
    memset(record + 112, 0, 16);
    put_u32(record + 12, crc32c(crc32c(0, record, 12), record + 16, SNAPSHOT_SECTOR - 16));
    sim_disk_file_put(disk, DIR "/record.a", record, got);
    sim_disk_file_put(disk, DIR "/record.b", record, got);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        uint8_t table[PAGES_MAX / 127 + 1][SNAPSHOT_SECTOR] = {{0}};
        const uint32_t sectors = (m->count[i] + 126) / 127;
        char path[64];
        for (uint32_t n = 0; n < m->count[i]; n++) {
            page_make(page, i, n + 1, m->version[i][n], m->page_bytes[i]);
            put_u32(table[n / 127] + (size_t)4 * (n % 127), crc32c(0, page, m->page_bytes[i]));
        }
        for (uint32_t s = 0; s < sectors; s++)
            put_u32(table[s] + 508, crc32c(s, table[s], 508));
        (void)snprintf(path, sizeof(path), DIR "/%016llx.%s.sums",
                       (unsigned long long)get_u64(record + 24), sets[i]);
        sim_disk_file_put(disk, path, table, sectors * sizeof(table[0]));
    }
}

#endif
