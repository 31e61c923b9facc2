/* search.h — binary search for a position, which bsearch() does not return. Pure: any thread. */
#ifndef RQ_UTIL_SEARCH_H
#define RQ_UTIL_SEARCH_H

#include <stddef.h>

/* Returns the first position in a sorted collection whose item is not below the key; count: none. */
static inline size_t search_lower_bound(const void *items, size_t count, const void *key,
                                        bool (*is_below)(const void *items, size_t at,
                                                         const void *key))
{
    size_t low = 0, high = count;

    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (is_below(items, middle, key))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

#endif
