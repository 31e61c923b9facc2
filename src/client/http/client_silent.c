/* client_silent.c — the nodes for which a client in this process has recently waited in vain, so
 * that the other clients do not wait again. It only changes the order in which nodes are tried.
 *
 * Each record is one atomic word, so threads and fork() need no lock. Two nodes may share a slot; then
 * the later failure replaces the earlier one. */
#include "client_http_int.h"

#include <rq/util/prng.h>
#include <stdatomic.h>

enum { SLOTS = 509, AVOID_S = 300, S_NS = 1000 * 1000 * 1000 };

static _Atomic uint64_t records[SLOTS]; /* key << 32 | the second at which it ends */

static uint32_t key_of(const struct client_node *node)
{
    return (uint32_t)prng_hash(node->tls, node->authority, strlen(node->authority));
}

void client_silent_note(const struct client_node *node, bool silent)
{
    const uint32_t key = key_of(node);

    if (silent)
        records[key % SLOTS] = (uint64_t)key << 32 | (client_http_now_ns() / S_NS + AVOID_S);
    else if (records[key % SLOTS] >> 32 == key)
        records[key % SLOTS] = 0;
}

uint32_t client_silent_skip(const struct client_options *o, uint32_t first)
{
    for (uint32_t i = 0; i < o->config.node_count; i++) {
        const uint32_t node = (first + i) % o->config.node_count;
        const uint32_t key = key_of(&o->nodes[node]);
        const uint64_t record = records[key % SLOTS];
        const uint32_t until_s = (uint32_t)record;
        const bool is_silent = record >> 32 == key && client_http_now_ns() / S_NS < until_s;
        if (!is_silent)
            return node;
    }
    return first;
}
