/* sim_file_pages.c — file content in 4 KiB pages with reference counts. Two contents share their table
 * of pages; a write copies that table, and one page. Only the disk calls it. */
#include "env/sim_blocks.h"
#include "env/sim_disk_int.h"
#include <rq/util/assert.h>
#include <string.h>

struct sim_page_table {
    uint32_t refs;
    uint64_t version;
    size_t cap;
    /* NULL: zeros. Only during a power failure there may be pages after the end of the file. */
    struct sim_page *pages[];
};

static const uint8_t zeros[SIM_PAGE_BYTES];
static uint64_t last_version; /* an allowed global: versions of different disks are compared */

static void page_unref(struct sim_page *p)
{
    if (p && --p->refs == 0)
        sim_block_free(p, sizeof(*p));
}

static size_t table_bytes(size_t cap)
{
    return sizeof(struct sim_page_table) + cap * sizeof(struct sim_page *);
}

static size_t cap_of(const struct sim_content *m)
{
    return m->table ? m->table->cap : 0;
}

static struct sim_page *page_at(const struct sim_content *m, size_t page)
{
    return page < cap_of(m) ? m->table->pages[page] : NULL;
}

/* Gives m a table of its own with at least page_count places. */
static void table_copy(struct sim_content *m, size_t page_count)
{
    struct sim_page_table *old = m->table;
    size_t cap = old ? old->cap : 8;

    while (cap < page_count)
        cap *= 2;
    struct sim_page_table *copy = sim_block_must_zalloc(table_bytes(cap));
    copy->refs = 1;
    copy->cap = cap;
    m->table = copy;
    if (!old)
        return;
    memcpy(copy->pages, old->pages, old->cap * sizeof(struct sim_page *));
    if (--old->refs == 0) {
        sim_block_free(old, table_bytes(old->cap));
        return;
    }
    for (size_t i = 0; i < old->cap; i++)
        if (old->pages[i])
            old->pages[i]->refs++;
}

/* Returns the place of a page in the table. Every change of a page must begin with this call. */
static struct sim_page **place_own(struct sim_content *m, size_t page)
{
    if (page >= cap_of(m) || m->table->refs > 1)
        table_copy(m, page + 1);
    m->table->version = ++last_version;
    return &m->table->pages[page];
}

/* p: may be NULL. */
static void page_set(struct sim_content *m, size_t page, struct sim_page *p)
{
    if (page_at(m, page) == p)
        return;
    struct sim_page **place = place_own(m, page);
    if (p)
        p->refs++;
    page_unref(*place);
    *place = p;
}

void content_fini(struct sim_content *m)
{
    if (m->table && --m->table->refs == 0) {
        for (size_t i = 0; i < m->table->cap; i++)
            page_unref(m->table->pages[i]);
        sim_block_free(m->table, table_bytes(m->table->cap));
    }
    memset(m, 0, sizeof(*m));
}

void content_share(struct sim_content *to, const struct sim_content *from)
{
    ASSERT(!to->table);
    *to = *from;
    if (to->table)
        to->table->refs++;
}

uint64_t content_version(const struct sim_content *m)
{
    return m->table ? m->table->version : 0;
}

const uint8_t *content_page(const struct sim_content *m, size_t page)
{
    const struct sim_page *p = page_at(m, page);

    return p ? p->bytes : zeros;
}

bool content_page_same(const struct sim_content *a, const struct sim_content *b, size_t page)
{
    return page_at(a, page) == page_at(b, page);
}

void content_page_share(struct sim_content *to, const struct sim_content *from, size_t page)
{
    page_set(to, page, page_at(from, page));
}

static uint8_t *page_own(struct sim_content *m, size_t page)
{
    struct sim_page **place = place_own(m, page), *p = *place;

    if (p && p->refs == 1)
        return p->bytes;
    struct sim_page *copy = sim_block_alloc(sizeof(*copy));
    ASSERT(copy);
    copy->refs = 1;
    memcpy(copy->bytes, content_page(m, page), SIM_PAGE_BYTES);
    page_unref(p);
    *place = copy;
    return copy->bytes;
}

size_t content_read(const struct sim_content *m, void *dst, size_t len, uint64_t offset)
{
    if (offset >= m->size)
        return 0;
    if (len > m->size - offset)
        len = (size_t)(m->size - offset);
    uint8_t *out = dst;
    for (size_t left = len; left;) {
        size_t in_page = (size_t)(offset % SIM_PAGE_BYTES);
        size_t n = SIM_PAGE_BYTES - in_page < left ? SIM_PAGE_BYTES - in_page : left;
        memcpy(out, content_page(m, (size_t)(offset / SIM_PAGE_BYTES)) + in_page, n);
        out += n;
        offset += n;
        left -= n;
    }
    return len;
}

void content_write(struct sim_content *m, const void *src, size_t len, uint64_t offset)
{
    const uint8_t *in = src;
    while (len) {
        size_t in_page = (size_t)(offset % SIM_PAGE_BYTES);
        size_t n = SIM_PAGE_BYTES - in_page < len ? SIM_PAGE_BYTES - in_page : len;
        size_t page = (size_t)(offset / SIM_PAGE_BYTES);
        /* New segments of the log are filled with zeros, which need no page. */
        if (content_page(m, page) != zeros || memcmp(in, zeros, n) != 0)
            memcpy(page_own(m, page) + in_page, in, n);
        in += n;
        offset += n;
        len -= n;
    }
}

void content_resize(struct sim_content *m, uint64_t size)
{
    size_t first_removed = (size_t)((size + SIM_PAGE_BYTES - 1) / SIM_PAGE_BYTES);

    for (size_t i = first_removed; i < cap_of(m); i++)
        page_set(m, i, NULL);
    size_t tail = (size_t)(size % SIM_PAGE_BYTES);
    size_t last = (size_t)(size / SIM_PAGE_BYTES);
    if (tail && page_at(m, last) &&
        memcmp(content_page(m, last) + tail, zeros, SIM_PAGE_BYTES - tail) != 0)
        memset(page_own(m, last) + tail, 0, SIM_PAGE_BYTES - tail);
    m->size = size;
}

bool content_range_equal(const struct sim_content *a, const struct sim_content *b, uint64_t offset,
                         uint64_t len)
{
    while (len) {
        size_t page = (size_t)(offset / SIM_PAGE_BYTES);
        size_t in_page = (size_t)(offset % SIM_PAGE_BYTES);
        size_t n = SIM_PAGE_BYTES - in_page < len ? SIM_PAGE_BYTES - in_page : (size_t)len;
        if (!content_page_same(a, b, page) &&
            memcmp(content_page(a, page) + in_page, content_page(b, page) + in_page, n) != 0)
            return false;
        offset += n;
        len -= n;
    }
    return true;
}
