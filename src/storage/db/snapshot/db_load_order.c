/* db_load_order.c — the numbers of the pages in the chunks of a migration. Such a chunk can replace pages
 * of earlier ones, and can shorten the file. A snapshot takes each page once, in ascending order. */
#include "db_int.h"

#include <stdlib.h>

static size_t count_of(struct slice numbers)
{
    return numbers.len / sizeof(uint32_t);
}

static uint32_t number_at(struct slice numbers, size_t i)
{
    return get_u32(numbers.data + i * sizeof(uint32_t));
}

bool db_load_order_fits(uint32_t page_count, const struct wire_load_migration *chunk)
{
    uint32_t count = page_count < chunk->page_count ? page_count : chunk->page_count;

    for (size_t i = 0; i < count_of(chunk->numbers); i++) {
        const uint32_t number = number_at(chunk->numbers, i);
        if (number == 0 || number > count + 1)
            return false;
        count += number > count;
    }
    return count == chunk->page_count;
}

static int u64_compare(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;

    return *x < *y ? -1 : *x > *y;
}

int db_load_order_sort(struct db_load_order *o, uint32_t page_count)
{
    const struct slice numbers = buf_slice(&o->numbers);
    const size_t count = count_of(numbers);

    ASSERT(!o->sorted && count > 0);
    o->sorted = mem_alloc(mem_array_bytes(count, sizeof(*o->sorted)));
    if (!o->sorted)
        return ERR_NOMEM;
    for (size_t i = 0; i < count; i++)
        o->sorted[i] = (uint64_t)number_at(numbers, i) << 32 | i;
    qsort(o->sorted, count, sizeof(*o->sorted), u64_compare);
    for (size_t i = 0; i < count && o->sorted[i] >> 32 <= page_count; i++)
        if (i + 1 == count || o->sorted[i + 1] >> 32 != o->sorted[i] >> 32)
            o->sorted[o->sorted_count++] = o->sorted[i];
    o->covered_bytes = numbers.len;
    return 0;
}

void db_load_order_end(struct db_load_order *o, bool is_stored)
{
    if (o->sorted && is_stored)
        buf_consume(&o->numbers, o->covered_bytes);
    mem_free(o->sorted);
    o->sorted = NULL;
    o->sorted_count = 0;
}
