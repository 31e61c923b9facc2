/* catalog_lineage.c — the stretches of the log (rq/catalog/lineage.h).
 *
 *   encoded:  u64 each: cluster, backup and index of the source; first index and id of each stretch */
#include <rq/catalog/lineage.h>

#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/prng.h>
#include <rq/util/search.h>

enum { SOURCE_BYTES = 24, STRETCH_BYTES = 16, HAS_COMMAND = 1, NOT_ZERO = 2 };

/* The high half of the id depends on the entry, and the low half on the previous stretch. The low half is
 * only NOT_ZERO until the node has noted a command: after an upgrade from 1.1, each node begins to note
 * entries at its own snapshot. */
static bool lacks_previous(uint64_t id)
{
    return (uint32_t)id <= NOT_ZERO;
}

static uint64_t term_id(uint64_t index, uint64_t term, uint64_t previous)
{
    const uint32_t low = lacks_previous(previous) ? 0 : (uint32_t)prng_mix(previous, index);

    return prng_mix(index, term) << 32 | (low & ~(uint32_t)HAS_COMMAND);
}

bool catalog_lineage_ids_match(uint64_t a, uint64_t b)
{
    return lacks_previous(a) || lacks_previous(b) ? a >> 32 == b >> 32 : a == b;
}

/* One process writes all entries of a term, and its first command identifies that process: a command
 * has the leader's time in nanoseconds. Before that command, the data is that of the previous stretch. */
void catalog_lineage_note(struct catalog_lineage *l, uint64_t index, uint64_t term,
                          enum raft_entry_kind kind, struct slice payload)
{
    const uint64_t previous = l->count > 0 ? l->stretches[l->count - 1].id : 0;
    uint64_t id;

    if (kind == RAFT_ENTRY_NOOP && payload.len == 0)
        id = term_id(index, term, previous);
    else if (kind == RAFT_ENTRY_NORMAL && previous != 0 && !(previous & HAS_COMMAND))
        id = prng_hash(prng_mix(index, term), payload.data, payload.len) | HAS_COMMAND;
    else
        return;
    if (l->count > 0)
        ASSERT(index > l->stretches[l->count - 1].first_index);
    if (l->count == CATALOG_STRETCHES_MAX)
        memmove(l->stretches, l->stretches + 1, --l->count * sizeof(l->stretches[0]));
    l->stretches[l->count++] = (struct catalog_stretch){index, id | NOT_ZERO};
}

static bool has_begun(const void *stretches, size_t at, const void *index)
{
    return ((const struct catalog_stretch *)stretches)[at].first_index <= *(const uint64_t *)index;
}

void catalog_lineage_rewind(struct catalog_lineage *l, uint64_t index)
{
    l->count = (uint32_t)search_lower_bound(l->stretches, l->count, &index, has_begun);
}

uint64_t catalog_lineage_at(const struct catalog_lineage *l, uint64_t index)
{
    const size_t count = search_lower_bound(l->stretches, l->count, &index, has_begun);

    return count > 0 ? l->stretches[count - 1].id : 0;
}

static bool is_empty(const struct catalog_lineage *l)
{
    return l->count == 0 && l->source.backup_id == 0;
}

void catalog_lineage_put(struct buf *out, const struct catalog_lineage *l)
{
    uint8_t bytes[SOURCE_BYTES];

    if (is_empty(l))
        return;
    put_u64(bytes, l->source.cluster_id);
    put_u64(bytes + 8, l->source.backup_id);
    put_u64(bytes + 16, l->source.index);
    (void)buf_append(out, bytes, SOURCE_BYTES);
    for (uint32_t i = 0; i < l->count; i++) {
        put_u64(bytes, l->stretches[i].first_index);
        put_u64(bytes + 8, l->stretches[i].id);
        (void)buf_append(out, bytes, STRETCH_BYTES);
    }
}

int catalog_lineage_get(struct slice bytes, uint64_t index, struct catalog_lineage *l)
{
    uint64_t previous_index = 0;

    if (bytes.len == 0)
        return 0;
    if (bytes.len < SOURCE_BYTES || (bytes.len - SOURCE_BYTES) % STRETCH_BYTES != 0)
        return ERR_PROTOCOL;
    l->source = (struct wire_restore_source){get_u64(bytes.data), get_u64(bytes.data + 8),
                                             get_u64(bytes.data + 16)};
    for (size_t at = SOURCE_BYTES; at < bytes.len; at += STRETCH_BYTES) {
        const struct catalog_stretch s = {get_u64(bytes.data + at), get_u64(bytes.data + at + 8)};
        const bool is_in_order = s.first_index > previous_index && s.first_index <= index;
        if (l->count == CATALOG_STRETCHES_MAX || !is_in_order || s.id == 0)
            return ERR_PROTOCOL;
        l->stretches[l->count++] = s;
        previous_index = s.first_index;
    }
    return is_empty(l) ? ERR_PROTOCOL : 0;
}
