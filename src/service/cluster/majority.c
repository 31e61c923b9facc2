/* majority.c — asks the listed addresses for a reservation, one after another, until a majority has granted
 * one. An address that does not answer may belong to a member of an existing cluster. Two majorities have
 * a node in common, which grants one reservation at a time, so they cannot both create a cluster.
 *
 * All nodes ask in the same order, and give up at the first refusal. So of several that ask at once, the
 * one that has the first reservation gets the others too.
 *
 * A list can have each node twice, with IPv4 and with IPv6, and a node may listen on only one of them. So
 * each family is counted separately. Either suffices, but it must reach more than half of the larger one.
 * A host name counts for both, and so does a node whose address is unknown. */
#include "majority.h"

#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdlib.h>
#include <string.h>

struct tally {
    uint32_t ipv4, ipv6;
};

static void tally_add(struct tally *t, const char *addr)
{
    struct slice authority = join_authority(addr);
    const bool is_ipv6 = slice_begins_with(authority, "[");
    const struct slice host = text_cut(&authority, ':');
    /* The text continues behind the host, with a character that ends this span. */
    const bool is_ipv4 = !is_ipv6 && strspn((const char *)host.data, "0123456789.") >= host.len;

    t->ipv4 += !is_ipv6;
    t->ipv6 += !is_ipv4;
}

static uint32_t tally_largest(const struct tally *t)
{
    return (uint32_t)max_u64(t->ipv4, t->ipv6);
}

/* addrs: sorted, without repetitions. */
static int addrs_ask(struct join *j, const char *const *addrs, uint32_t count,
                     uint32_t missing_count, struct err_text *why)
{
    struct tally listed = {.ipv4 = missing_count, .ipv6 = missing_count}, granted = {};

    for (uint32_t i = 0; i < count; i++)
        tally_add(&listed, addrs[i]);
    for (uint32_t i = 0; i < count; i++) {
        const int rc = join_reserve(j, addrs[i]);
        if (rc == ERR_BUSY || rc == ERR_CANCELED)
            return rc;
        if (rc == 0)
            tally_add(&granted, addrs[i]);
        if (tally_largest(&granted) > tally_largest(&listed) / 2)
            return 0;
    }
    return err_set(why, ERR_REFUSED,
                   "only %u of %u listed addresses have answered that they are in no cluster, but "
                   "more than half must. Start the other nodes, or list only those that exist",
                   tally_largest(&granted), tally_largest(&listed));
}

static int addr_compare(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

int majority_reserve(struct join *j, const char *const *addrs, uint32_t count,
                     uint32_t missing_count, struct err_text *why)
{
    const size_t bytes = mem_array_bytes(count, sizeof(addrs[0]));
    uint32_t distinct_count = 1;

    ASSERT(count > 0);
    const char **sorted = (const char **)mem_alloc(bytes);
    if (!sorted)
        return ERR_NOMEM;
    memcpy((void *)sorted, (const void *)addrs, bytes);
    qsort((void *)sorted, count, sizeof(sorted[0]), addr_compare);
    for (uint32_t i = 1; i < count; i++)
        if (strcmp(sorted[i], sorted[distinct_count - 1]) != 0)
            sorted[distinct_count++] = sorted[i];
    const int rc = addrs_ask(j, sorted, distinct_count, missing_count, why);
    mem_free((void *)sorted);
    return rc;
}
