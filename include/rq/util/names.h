/* names.h — a hash table from names to numbers above 0, in an arena. It has a fixed size and open
 * addressing. Pure: any thread. */
#ifndef RQ_UTIL_NAMES_H
#define RQ_UTIL_NAMES_H

#include <rq/util/mem.h>
#include <rq/util/slice.h>

struct names {
    struct names_entry {
        struct slice text; /* borrowed */
        uint32_t number;   /* 0: unused entry */
    } *at;
    size_t size; /* entries */
};

/* Makes a table for count_max names. It has one entry more than twice as many, and one entry must
 * always stay unused. Returns 0 or ERR_NOMEM. */
int names_init(struct names *n, size_t count_max, struct arena *arena) MUST_USE;
/* Returns the entry of the name. If it is new, its number is 0, and the caller can set it. */
struct names_entry *names_find(const struct names *n, struct slice text);

#endif
