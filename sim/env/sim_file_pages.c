/* sim_file_pages.c — file content in 4 KiB pages with reference counts. Cloning a disk copies only
 * pointers; a write copies one page. Only the disk calls it. */
#include "env/sim_blocks.h"
#include "env/sim_disk_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

static const uint8_t zeros[SIM_PAGE_BYTES];

static void page_unref(struct sim_page *p)
{
    if (p && --p->refs == 0)
        sim_block_free(p, sizeof(*p));
}

static void content_grow(struct sim_content *m, size_t pages)
{
    if (pages <= m->page_cap)
        return;
    size_t cap = m->page_cap ? m->page_cap : 8;
    while (cap < pages)
        cap *= 2;
    m->pages = realloc(m->pages, cap * sizeof(struct sim_page *));
    ASSERT(m->pages);
    memset(m->pages + m->page_cap, 0, (cap - m->page_cap) * sizeof(struct sim_page *));
    m->page_cap = cap;
}

void content_fini(struct sim_content *m)
{
    for (size_t i = 0; i < m->page_cap; i++)
        page_unref(m->pages[i]);
    free(m->pages);
    memset(m, 0, sizeof(*m));
}

void content_share(struct sim_content *to, const struct sim_content *from)
{
    ASSERT(to->page_cap == 0);
    content_grow(to, content_page_end(from));
    for (size_t i = 0; i < to->page_cap && i < from->page_cap; i++) {
        to->pages[i] = from->pages[i];
        if (to->pages[i])
            to->pages[i]->refs++;
    }
    to->size = from->size;
}

const uint8_t *content_page(const struct sim_content *m, size_t page)
{
    return page < m->page_cap && m->pages[page] ? m->pages[page]->bytes : zeros;
}

bool content_page_same(const struct sim_content *a, const struct sim_content *b, size_t page)
{
    return content_page(a, page) == content_page(b, page);
}

size_t content_page_end(const struct sim_content *m)
{
    size_t end = m->page_cap;
    while (end > 0 && !m->pages[end - 1])
        end--;
    return end;
}

void content_page_share(struct sim_content *to, const struct sim_content *from, size_t page)
{
    struct sim_page *p = page < from->page_cap ? from->pages[page] : NULL;

    if (!p && page >= to->page_cap)
        return;
    content_grow(to, page + 1);
    if (p)
        p->refs++;
    page_unref(to->pages[page]);
    to->pages[page] = p;
}

static uint8_t *page_own(struct sim_content *m, size_t page)
{
    content_grow(m, page + 1);
    struct sim_page *p = m->pages[page];
    if (p && p->refs == 1)
        return p->bytes;
    struct sim_page *copy = sim_block_alloc(sizeof(*copy));
    ASSERT(copy);
    copy->refs = 1;
    memcpy(copy->bytes, content_page(m, page), SIM_PAGE_BYTES);
    page_unref(p);
    m->pages[page] = copy;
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

    for (size_t i = first_removed; i < m->page_cap; i++) {
        page_unref(m->pages[i]);
        m->pages[i] = NULL;
    }
    size_t tail = (size_t)(size % SIM_PAGE_BYTES);
    size_t last = (size_t)(size / SIM_PAGE_BYTES);
    if (tail && last < m->page_cap && m->pages[last] &&
        memcmp(m->pages[last]->bytes + tail, zeros, SIM_PAGE_BYTES - tail) != 0)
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
