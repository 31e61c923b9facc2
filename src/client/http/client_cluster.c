/* client_cluster.c — the cluster that each list of nodes stands for in this process. The records outlive
 * the clients, because many programs open their database for each request. They consist of atomic
 * words, so threads and fork() need no lock. */
#include "client_http_int.h"

#include <rq/util/hex.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <stdatomic.h>
#include <stdlib.h>

static const char variable[] = "RQLITE_KNOWN_CLUSTERS"; /* KEY=ID,KEY=ID, in hexadecimal */

static struct record {
    _Atomic uint64_t key;     /* 0: this record and all later ones are free */
    _Atomic uint64_t cluster; /* 0: not known yet */
} records[CLIENT_CLUSTERS_MAX];

/* Returns a hash of the list of nodes, never 0. It depends neither on the order of the nodes nor on the
 * database. The start of the path counts, because a proxy may choose a cluster by it. */
static uint64_t key_of(const struct client_options *o)
{
    uint64_t key = prng_mix(o->cluster, 1);

    for (const struct client_node *n = o->nodes; n < o->nodes + o->config.node_count; n++) {
        const char *database = strstr(n->prefix, "/databases/");
        key += prng_hash(0, n->url, strlen(n->url) - (database ? strlen(database) : 0));
    }
    return key | 1;
}

/* Returns the cluster that a parent process has exported for this key, or else `otherwise`. */
static uint64_t inherited_or(uint64_t key, uint64_t otherwise)
{
    for (struct slice rest = slice_str(text_or(client_http_variable(variable), ""));
         rest.len > 0;) {
        struct slice pair = text_cut(&rest, ',');
        uint64_t listed, cluster;
        if (hex_parse(text_cut(&pair, '='), &listed) && listed == key && hex_parse(pair, &cluster))
            return cluster;
    }
    return otherwise;
}

_Atomic uint64_t *client_cluster_find(const struct client_options *o)
{
    const uint64_t key = key_of(o);

    for (struct record *r = records; r < records + CLIENT_CLUSTERS_MAX; r++) {
        uint64_t found = 0, unknown = 0;
        /* Claim the record if it is free. Otherwise `found` gets its key. */
        if (!atomic_compare_exchange_strong(&r->key, &found, key) && found != key)
            continue;
        (void)atomic_compare_exchange_strong(&r->cluster, &unknown, inherited_or(key, o->cluster));
        return &r->cluster;
    }
    return NULL;
}

int client_http_clusters_export(void)
{
    struct buf text;

    buf_init(&text, 64 * 1024);
    for (const struct record *r = records; r < records + CLIENT_CLUSTERS_MAX && r->key; r++)
        (void)buf_printf(&text, "%llx=%llx,", (unsigned long long)r->key,
                         (unsigned long long)r->cluster);
    (void)buf_append_str(&text, text_or(getenv(variable), ""));
    const bool failed =
        buf_append_byte(&text, '\0') || setenv(variable, (const char *)text.data, 1);
    buf_fini(&text);
    return failed ? ERR_NOMEM : 0;
}
