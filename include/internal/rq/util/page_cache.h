/* page_cache.h — the cache of pages from disk, one for all databases and connections of a node
 * (docs/decisions/0104).
 *
 * It has at most one version of each page. A caller names the version that it wants, so nothing is ever
 * invalidated. Each page is compared with its checksum whenever it is taken out, so a flipped bit in the
 * cache never reaches a caller. Memory is allocated as pages arrive, and counts for no account.
 *
 * Thread: any. A call waits only for other calls, which copy one page or free memory. */
#ifndef RQ_UTIL_PAGE_CACHE_H
#define RQ_UTIL_PAGE_CACHE_H

#include <rq/util/mem.h>
#include <stdint.h>

enum { PAGE_CACHE_PAGE_BYTES = 4096 };

struct page_cache;

struct page_cache_key {
    uint64_t file; /* from page_cache_new_file */
    uint32_t number;
    uint32_t version; /* two contents of one page must differ in this, or in their checksum */
};

struct page_cache_stat {
    uint64_t bytes, bytes_max; /* of the pages */
    uint64_t hits, misses, evictions;
    uint64_t damaged; /* pages that had lost their checksum */
};

/* bytes_max: of the pages; the tables add 1 %. The caller frees the cache with page_cache_destroy. */
struct page_cache *page_cache_create(uint64_t bytes_max) MUST_USE;
void page_cache_destroy(struct page_cache *c); /* no other call may be running */

/* Returns an id that no earlier call has returned. */
uint64_t page_cache_new_file(struct page_cache *c);
/* Frees the pages of a file whose numbers are below number_end. */
void page_cache_remove_file(struct page_cache *c, uint64_t file, uint32_t number_end);

/* Copies that version to `page`, and returns true. Returns false if the cache lacks it, or if it does
 * not have this crc32c; the content of `page` is then undefined. */
bool page_cache_get(struct page_cache *c, struct page_cache_key key, uint32_t crc, void *page);
/* Stores a copy, in place of any other version of that page. A full cache evicts a page that was not
 * read lately (CLOCK: Corbató, 1968). No effect if memory is short. */
void page_cache_put(struct page_cache *c, struct page_cache_key key, const void *page);
/* The same for a page that a query has read. A full cache takes only one of so many. Otherwise it would
 * hold the pages that were read last, which the operating system has too; a page that is read often gets
 * in nevertheless (bimodal insertion: Qureshi et al., ISCA 2007). */
enum { PAGE_CACHE_OFFERS_PER_EVICTION = 127 };
void page_cache_offer(struct page_cache *c, struct page_cache_key key, const void *page);

/* Changes the limit. Returns the bytes that this has freed. */
uint64_t page_cache_resize(struct page_cache *c, uint64_t bytes_max);
struct page_cache_stat page_cache_stat(struct page_cache *c);

#endif
