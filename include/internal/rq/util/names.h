/* names.h — a hash table from names to numbers above 0, in an arena. It has a fixed size and open
 * addressing. Pure: any thread. */
#ifndef RQ_UTIL_NAMES_H
#define RQ_UTIL_NAMES_H

#include <rq/util/mem.h>
#include <rq/util/slice.h>

struct names {
    struct names_entry {
        struct slice text; /* borrowed */
        uint32_t number;
    } *at; /* in the order of their addition */
    size_t count, count_max;
    uint32_t *slots; /* private */
};

/* Makes a table for count_max names. Returns 0 or ERR_NOMEM. */
int names_init(struct names *n, size_t count_max, struct arena *arena) MUST_USE;
/* Returns the entry of the name. A new one needs count < count_max, and has the number 0. */
struct names_entry *names_add(struct names *n, struct slice text);
/* Returns the number of the name; 0: it has none. */
uint32_t names_find(const struct names *n, struct slice text);

#endif
