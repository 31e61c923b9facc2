/* names.c — finds names in a hash table. */
#include <rq/util/names.h>

#include <rq/util/assert.h>
#include <rq/util/prng.h>

static size_t slot_count(const struct names *n)
{
    return 2 * n->count_max + 1;
}

int names_init(struct names *n, size_t count_max, struct arena *arena)
{
    *n = (struct names){.count_max = count_max};
    n->at = arena_alloc(arena, count_max * sizeof(*n->at) + slot_count(n) * sizeof(*n->slots));
    if (!n->at)
        return ERR_NOMEM;
    n->slots = memset(n->at + count_max, 0, slot_count(n) * sizeof(*n->slots));
    return 0;
}

/* Clients choose the names. They do not know the address that seeds the hash, so they cannot make
 * the names collide. No result depends on the slots. */
static uint32_t *slot_of(const struct names *n, struct slice text)
{
    size_t i = prng_hash((uintptr_t)n->slots, text.data, text.len) % slot_count(n);

    while (n->slots[i] != 0 && !slice_equal(n->at[n->slots[i] - 1].text, text))
        i = (i + 1) % slot_count(n);
    return &n->slots[i];
}

struct names_entry *names_add(struct names *n, struct slice text)
{
    uint32_t *slot = slot_of(n, text);

    if (*slot == 0) {
        ASSERT(n->count < n->count_max);
        n->at[n->count++] = (struct names_entry){.text = text};
        *slot = (uint32_t)n->count;
    }
    return &n->at[*slot - 1];
}

uint32_t names_find(const struct names *n, struct slice text)
{
    const uint32_t slot = *slot_of(n, text);

    return slot ? n->at[slot - 1].number : 0;
}
