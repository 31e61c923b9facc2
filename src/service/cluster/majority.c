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

struct majority {
    struct env *env;
    struct node *node;
    struct join_config config; /* of the present request */
    struct join *join;
    struct tally listed, granted;
    void (*done)(void *ctx, int rc, const char *why);
    void *ctx;
    uint32_t at, count;
    const char *addrs[]; /* sorted, without repetitions */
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

static void majority_end(struct majority *m, int rc)
{
    struct err_text why;

    (void)err_set(&why, rc,
                  "only %u of %u listed addresses have answered that they are in no cluster, but "
                  "more than half must. Start the other nodes, or list only those that exist",
                  tally_largest(&m->granted), tally_largest(&m->listed));
    m->done(m->ctx, rc, why.text);
    mem_free(m);
}

static void answered(void *ctx, int rc, const char *addr);

static int ask(struct majority *m)
{
    m->config.addrs = &m->addrs[m->at];
    m->config.count = 1;
    return join_start(m->env, m->node, &m->config, answered, m, &m->join);
}

static void answered(void *ctx, int rc, const char *addr)
{
    struct majority *m = ctx;

    m->join = NULL;
    if (rc == 0)
        tally_add(&m->granted, addr);
    if (rc == ERR_BUSY)
        majority_end(m, rc);
    else if (tally_largest(&m->granted) > tally_largest(&m->listed) / 2)
        majority_end(m, 0);
    else if (++m->at == m->count || ask(m) != 0)
        majority_end(m, ERR_REFUSED);
}

static int addr_compare(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

int majority_start(struct env *e, struct node *n, const struct join_config *config,
                   uint32_t missing_count, void (*done)(void *ctx, int rc, const char *why),
                   void *ctx, struct majority **out)
{
    const size_t bytes = config->count * sizeof(config->addrs[0]);
    struct majority *m = mem_alloc(sizeof(*m) + bytes);

    ASSERT(config->purpose == JOIN_RESERVE);
    ASSERT(config->count > 0);
    if (!m)
        return ERR_NOMEM;
    *m = (struct majority){.env = e, .node = n, .config = *config, .done = done, .ctx = ctx};
    m->listed = (struct tally){.ipv4 = missing_count, .ipv6 = missing_count};
    memcpy((void *)m->addrs, (const void *)config->addrs, bytes);
    qsort((void *)m->addrs, config->count, sizeof(m->addrs[0]), addr_compare);
    for (uint32_t i = 0; i < config->count; i++) {
        if (m->count > 0 && strcmp(m->addrs[i], m->addrs[m->count - 1]) == 0)
            continue;
        tally_add(&m->listed, m->addrs[i]);
        m->addrs[m->count++] = m->addrs[i];
    }
    const int rc = ask(m);
    if (rc)
        mem_free(m);
    else
        *out = m;
    return rc;
}

void majority_cancel(struct majority *m)
{
    if (m)
        join_cancel(m->join);
    mem_free(m);
}
