/* page_pool.h — the versions of pages that are in memory, for all databases and connections of a node
 * (internals/storage.md, "Versions of pages").
 *
 * A *held* page exists nowhere else, and stays until its owner releases or removes it. A *copy* is also in
 * a file, so the pool evicts it when it needs the room. The pool limits only the copies; whoever holds a
 * page has asked the memory budget.
 *
 * A caller names the version that it wants, so nothing is ever invalidated. Each page is compared with its
 * checksum whenever it is taken out. Memory is allocated as pages arrive, and counts for no account.
 *
 * Thread: any. A call waits only for other calls, which copy one page or free memory. */
#ifndef RQ_UTIL_PAGE_POOL_H
#define RQ_UTIL_PAGE_POOL_H

#include <rq/util/mem.h>
#include <stdint.h>

enum { PAGE_POOL_PAGE_BYTES = 4096 };

struct page_pool;

struct page_key {
    uint64_t file; /* from page_pool_new_file */
    uint64_t version;
    uint32_t number;
};

struct page_pool_stat {
    uint64_t held_bytes;
    uint64_t copy_bytes, copy_bytes_max;
    uint64_t hits, misses, evictions;
    uint64_t damaged; /* copies that had lost their checksum */
};

/* The tables add 1 % to the bytes of the pages. The caller frees the pool with page_pool_destroy. */
struct page_pool *page_pool_create(uint64_t copy_bytes_max) MUST_USE;
void page_pool_destroy(struct page_pool *p); /* no other call may be running */

/* Returns an id that no earlier call has returned. */
uint64_t page_pool_new_file(struct page_pool *p);

/* Copies that version to `page`. Returns 0; ERR_NOT_FOUND; ERR_CORRUPT: it is held, and lacks this
 * crc32c. A copy that lacks it is dropped, and is not found. After an error `page` is undefined. */
int page_pool_get(struct page_pool *p, struct page_key key, uint32_t crc, void *page) MUST_USE;

/* Stores a held page, in place of any page with that key. Returns 0; ERR_NOMEM, only for a new key. */
int page_pool_hold(struct page_pool *p, struct page_key key, const void *page) MUST_USE;
/* Turns a held page into a copy. */
void page_pool_release(struct page_pool *p, struct page_key key);

/* Stores a copy, unless the pool has the page or memory is short. At the limit it takes the place of a
 * copy that was not read lately (CLOCK: Corbató, 1968). */
void page_pool_cache(struct page_pool *p, struct page_key key, const void *page);
/* The same for a page that a query has read. At the limit, the pool takes only one of so many. Otherwise
 * it would have the pages that were read last, which the operating system has too; a page that is read
 * often gets in nevertheless (bimodal insertion: Qureshi et al., ISCA 2007). */
enum { PAGE_POOL_OFFERS_PER_EVICTION = 127 };
void page_pool_offer(struct page_pool *p, struct page_key key, const void *page);

void page_pool_remove(struct page_pool *p, struct page_key key); /* it may be missing */
/* These two visit all pages. They are for owners who no longer know their keys. */
void page_pool_remove_file(struct page_pool *p, uint64_t file);
void page_pool_remove_all(struct page_pool *p);

/* Changes the limit of the copies. Returns the bytes that the pool has freed since the last call. */
uint64_t page_pool_resize(struct page_pool *p, uint64_t copy_bytes_max);
struct page_pool_stat page_pool_stat(struct page_pool *p);

#endif
