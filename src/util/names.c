/* names.c — finds names in a hash table. */
#include <rq/util/names.h>

#include <rq/util/prng.h>

int names_init(struct names *n, size_t count_max, struct arena *arena)
{
    n->size = 2 * count_max + 1;
    n->at = arena_alloc(arena, n->size * sizeof(*n->at));
    if (n->at)
        memset(n->at, 0, n->size * sizeof(*n->at));
    return n->at ? 0 : ERR_NOMEM;
}

struct names_entry *names_find(const struct names *n, struct slice text)
{
    size_t i = prng_hash(0, text.data, text.len) % n->size;

    while (n->at[i].number != 0 && !slice_equal(n->at[i].text, text))
        i = (i + 1) % n->size;
    n->at[i].text = text;
    return &n->at[i];
}
