/* catalog_leases.c — the leases of applications in memory (rq/catalog/leases.h).
 *
 *   encoded:  u32 count, records by ascending name (rq/wire/catalog.h) */
#include <rq/catalog/leases.h>

#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/search.h>
#include <rq/util/text.h>

enum { COUNT_BYTES = 4 };

void catalog_leases_fini(struct catalog_leases *all)
{
    mem_free(all->at);
}

static bool name_is_below(const void *leases, size_t at, const void *key)
{
    const struct catalog_lease *l = leases;
    const struct slice *name = key;

    return strncmp(l[at].stored.name, (const char *)name->data, name->len) < 0;
}

struct catalog_lease *catalog_leases_find(const struct catalog_leases *all, struct slice name)
{
    const size_t at = search_lower_bound(all->at, all->count, &name, name_is_below);

    return at < all->count && slice_equal_str(name, all->at[at].stored.name) ? &all->at[at] : NULL;
}

struct catalog_lease *catalog_leases_find_token(const struct catalog_leases *all, uint64_t token)
{
    for (uint32_t i = 0; i < all->count; i++)
        if (all->at[i].stored.grant.token == token)
            return &all->at[i];
    return NULL;
}

/* Returns the place for a new record. */
static struct catalog_lease *place_make(struct catalog_leases *all, struct slice name)
{
    const size_t at = search_lower_bound(all->at, all->count, &name, name_is_below);
    struct catalog_lease *grown = mem_must_alloc(mem_array_bytes(all->count + 1, sizeof(*grown)));

    for (size_t i = 0; i < all->count; i++)
        grown[i < at ? i : i + 1] = all->at[i];
    mem_free(all->at);
    all->at = grown;
    all->count++;
    return &grown[at];
}

void catalog_leases_apply(struct catalog_leases *all, const struct wire_catalog_change *change,
                          uint64_t index, int64_t wall_ns)
{
    const bool grants = change->operation == WIRE_CATALOG_GRANT;
    struct catalog_lease *l = catalog_leases_find(all, change->name);

    if (!l && grants && all->count < CATALOG_LEASES_MAX)
        l = place_make(all, change->name);
    if (!l)
        return;
    if (grants) {
        *l = (struct catalog_lease){
            .stored = {.grant = change->grant, .index = index, .granted_ns = wall_ns}};
        (void)text_copy(l->stored.name, sizeof(l->stored.name), change->name);
    } else {
        all->count--;
        memmove(l, l + 1, (size_t)(all->at + all->count - l) * sizeof(*l));
    }
}

void catalog_leases_put(struct buf *out, const struct catalog_leases *all)
{
    uint8_t count[COUNT_BYTES];

    put_u32(count, all->count);
    (void)buf_append(out, count, sizeof(count));
    for (uint32_t i = 0; i < all->count; i++)
        wire_lease_put(out, &all->at[i].stored);
}

int catalog_leases_take(struct slice *rest, struct catalog_leases *all)
{
    const uint32_t count = rest->len >= COUNT_BYTES ? get_u32(rest->data) : 0;
    const char *previous = "";

    if (count == 0 || count > CATALOG_LEASES_MAX)
        return ERR_PROTOCOL;
    *rest = slice_of(rest->data + COUNT_BYTES, rest->len - COUNT_BYTES);
    all->at = mem_must_zalloc(mem_array_bytes(count, sizeof(*all->at)));
    for (; all->count < count; all->count++) {
        struct wire_lease *l = &all->at[all->count].stored;
        if (wire_lease_take(rest, l) || strcmp(l->name, previous) <= 0)
            return ERR_PROTOCOL;
        previous = l->name;
    }
    return 0;
}
