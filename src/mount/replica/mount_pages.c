/* mount_pages.c — where a replica has each page, and which checksum it has. The checksums are those
 * of the cluster's pages, so their sum verifies each new version. */
#include "mount_int.h"

#include <stdlib.h>

void replica_release(struct replica *r)
{
    ASSERT(r->references > 0);
    if (--r->references > 0)
        return;
    ASSERT(r->users == 0);
    ASSERT(r->journal_users == 0);
    for (struct list *l; (l = list_pop_front(&r->owners));)
        mem_free(LIST_ENTRY(l, struct lock_owner, link));
    for (size_t i = 0; i < SHM_REGIONS; i++)
        mem_free(r->wal.shm[i]);
    for (size_t i = 0; i <= MOUNT_JOURNAL; i++)
        mem_free(r->blocks[i].at);
    mem_free(r->wal.page_of);
    mem_free(r->pages);
    mem_free(r->name);
    mem_free(r);
}

/* These invariants hold before and after each change. */
static void replica_check(const struct replica *r)
{
    const struct replica_wal *w = &r->wal;

    ASSERT(w->copied <= w->published);
    ASSERT(w->published <= w->committed);
    ASSERT(w->committed <= w->tail);
    if (w->tail > 0)
        ASSERT(w->tail < w->cap);
    ASSERT(r->cache.first <= r->cache.last);
    ASSERT(r->fresh_ns <= r->confirmed_ns);
    ASSERT((r->exclusive & ~r->held) == 0);
    ASSERT(r->users <= r->references);
}

bool replica_busy_try(struct replica *r)
{
    if (r->busy)
        return false;
    replica_check(r);
    r->busy = true;
    return true;
}

bool replica_busy_try_between_writes(struct replica *r)
{
    return !program_may_write(r) && replica_busy_try(r);
}

void replica_busy_end(struct replica *r)
{
    ASSERT(r->busy);
    replica_check(r);
    r->busy = false;
    mount_wake(r->mount, r);
}

struct lock_owner *owner_find(const struct replica *r, uint64_t id)
{
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next)
        if (LIST_ENTRY(l, struct lock_owner, link)->id == id)
            return LIST_ENTRY(l, struct lock_owner, link);
    return NULL;
}

/* ---- pages ----------------------------------------------------------------------------------- */

int pages_reserve(struct replica *r, uint32_t page_count)
{
    struct replica_page *pages =
        replica_array_grow(r->pages, &r->page_cap, sizeof(*pages), page_count);

    if (!pages)
        return replica_fail(r, ERR_NOMEM, "out of memory for %u pages", page_count);
    r->pages = pages;
    return 0;
}

int page_read(struct replica *r, uint32_t number, bool staged, uint8_t *page)
{
    ASSERT(number > 0);
    ASSERT(number < r->page_cap);
    const struct replica_page *p = &r->pages[number];
    const uint32_t frame = staged && p->staged_frame ? p->staged_frame : p->frame;

    if (frame > r->wal.copied)
        return replica_read(r, MOUNT_WAL, page, PAGE,
                            wal_frame_offset(frame) + WAL_FRAME_HEADER_BYTES);
    return replica_read(r, MOUNT_MAIN, page, PAGE, (uint64_t)(number - 1) * PAGE);
}

int page_write(struct replica *r, uint32_t number, const uint8_t *page)
{
    int rc = replica_write(r, MOUNT_MAIN, slice_of(page, PAGE), (uint64_t)(number - 1) * PAGE);

    if (rc == 0 && number > r->cache.page_count)
        r->cache.page_count = number;
    return rc;
}

void page_cache_outdate(struct replica *r, uint32_t number)
{
    struct replica_cache *c = &r->cache;

    ASSERT(number > 0);
    ASSERT(number < r->page_cap);
    r->pages[number].cache_is_old = true;
    if (c->first == 0 || number < c->first)
        c->first = number;
    if (number > c->last)
        c->last = number;
}

/* With a journal, SQLite drops its cache if the change counter differs, which the cluster does not
 * maintain. */
void header_for_programs(struct replica *r, uint8_t *page, uint32_t page_count)
{
    page[FILE_WRITE_VERSION_AT] = page[FILE_READ_VERSION_AT] = r->uses_journal ? 1 : 2;
    put_be32(page + FILE_CHANGE_COUNTER_AT, ++r->change_counter);
    put_be32(page + FILE_VALID_FOR_AT, r->change_counter);
    put_be32(page + FILE_PAGE_COUNT_AT, page_count);
    put_be32(page + FILE_SCHEMA_COOKIE_AT,
             get_be32(page + FILE_SCHEMA_COOKIE_AT) + r->cookie_shift);
}

void header_for_cluster(const struct replica *r, uint8_t *page)
{
    file_header_restore(page, r->first, r->cookie_shift);
}

static int number_compare(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

int numbers_complete(struct buf *list, uint32_t from, uint32_t page_count)
{
    size_t kept = 0;

    for (uint32_t number = from + 1; number <= page_count && !list->failed; number++)
        (void)buf_append(list, &number, sizeof(number));
    if (list->failed)
        return ERR_NOMEM;
    if (buf_len(list) == 0)
        return 0;
    uint32_t *numbers = (uint32_t *)(void *)list->data;
    qsort(numbers, buf_len(list) / 4, 4, number_compare);
    for (size_t i = 0; i < buf_len(list) / 4 && numbers[i] <= page_count; i++)
        if (numbers[i] != FILE_LOCK_PAGE && (kept == 0 || numbers[kept - 1] != numbers[i]))
            numbers[kept++] = numbers[i];
    buf_truncate(list, 4 * kept);
    return 0;
}

/* ---- staged frames --------------------------------------------------------------------------- */

int frame_note(struct replica *r, uint32_t frame, uint32_t number)
{
    struct replica_wal *w = &r->wal;

    ASSERT(r->busy);
    ASSERT(frame > w->committed);
    ASSERT(frame <= w->tail + 1);
    if (wal_region_of(frame) >= SHM_REGIONS)
        return replica_fail(r, ERR_NOSPC, "the WAL is full: end the oldest read transaction");
    uint32_t *page_of = replica_array_grow(w->page_of, &w->cap, sizeof(*page_of), frame);
    if (!page_of)
        return replica_fail(r, ERR_NOMEM, "out of memory for %u frames", frame);
    w->page_of = page_of;
    if (pages_reserve(r, number))
        return ERR_NOMEM;
    page_of[frame] = number;
    w->tail = frame;
    return 0;
}

uint64_t staged_sum(const struct replica *r, const struct buf *numbers, uint32_t page_count)
{
    uint64_t sum = r->version.sum;

    for (uint32_t number = r->version.page_count; number > page_count; number--)
        sum -= wire_page_share(number, r->pages[number].crc);
    for (size_t i = 0; i < buf_len(numbers) / 4; i++) {
        const uint32_t number = numbers_at(numbers, i);
        sum += wire_page_share(number, r->pages[number].staged_crc);
        if (number <= r->version.page_count)
            sum -= wire_page_share(number, r->pages[number].crc);
    }
    return sum;
}

void staged_accept(struct replica *r, const struct buf *numbers, const struct wire_version *v)
{
    ASSERT(r->busy);
    for (size_t i = 0; i < buf_len(numbers) / 4; i++) {
        struct replica_page *p = &r->pages[numbers_at(numbers, i)];
        p->crc = p->staged_crc;
    }
    while (r->wal.committed < r->wal.tail) {
        struct replica_page *p = &r->pages[r->wal.page_of[++r->wal.committed]];
        p->frame = r->wal.committed;
        p->staged_frame = 0;
    }
    r->wal.committed_ns = mount_now_ns(r->mount);
    r->version = *v;
}

void staged_discard(struct replica *r)
{
    const uint64_t end = wal_frame_offset(r->wal.committed + 1);

    for (; r->wal.tail > r->wal.committed; r->wal.tail--)
        r->pages[r->wal.page_of[r->wal.tail]].staged_frame = 0;
    if (r->wal.bytes > end)
        r->wal.bytes = end;
}
