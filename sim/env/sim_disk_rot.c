/* sim_disk_rot.c — flips single durable bits. They stay flipped until they are overwritten. */
#include "env/sim_disk_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

static void flip(struct sim_disk *d, struct sim_inode *n, uint64_t offset, unsigned bit)
{
    size_t page = (size_t)(offset / SIM_PAGE_BYTES);
    bool clean = content_page_same(&n->cache, &n->durable_copy, page);
    uint8_t byte = content_page(&n->durable_copy, page)[offset % SIM_PAGE_BYTES];

    byte = (uint8_t)(byte ^ (1U << bit));
    content_write(&n->durable_copy, &byte, 1, offset);
    d->durable_changes++;
    if (clean)
        content_page_share(&n->cache, &n->durable_copy, page);
    disk_event(d, SIM_DISK_ROT, disk_path_of(d, n), offset);
}

int sim_disk_flip(struct sim_disk *d, const char *path, uint64_t offset, unsigned bit)
{
    char p[SIM_PATH_MAX];
    disk_path(path, p);
    struct sim_entry *en = disk_entry(d, p);
    if (!en || !en->durable_copy)
        return ERR_NOT_FOUND;
    if (offset >= en->durable_copy->durable_copy.size || bit > 7)
        return ERR_INVALID;
    flip(d, en->durable_copy, offset, bit);
    return 0;
}

int sim_disk_flip_cached(struct sim_disk *d, const char *path, uint64_t offset, unsigned bit)
{
    char p[SIM_PATH_MAX];
    uint8_t byte;

    disk_path(path, p);
    struct sim_entry *en = disk_entry(d, p);
    if (!en || !en->cache)
        return ERR_NOT_FOUND;
    if (bit > 7 || content_read(&en->cache->cache, &byte, 1, offset) == 0)
        return ERR_INVALID;
    byte = (uint8_t)(byte ^ (1U << bit));
    content_write(&en->cache->cache, &byte, 1, offset);
    disk_event(d, SIM_DISK_ROT, p, offset);
    return 0;
}

bool sim_disk_rot(struct sim_disk *d, const char *part)
{
    uint64_t total = 0;

    for (size_t i = 0; i < d->entry_count; i++)
        if (d->entries[i].durable_copy && (!part || strstr(d->entries[i].path, part)))
            total += d->entries[i].durable_copy->durable_copy.size;
    if (total == 0)
        return false;
    uint64_t at = prng_below(&d->prng, total);
    unsigned bit = (unsigned)prng_below(&d->prng, 8);
    for (size_t i = 0; i < d->entry_count; i++) {
        struct sim_inode *n = d->entries[i].durable_copy;
        if (!n || (part && !strstr(d->entries[i].path, part)))
            continue;
        if (at < n->durable_copy.size) {
            flip(d, n, at, bit);
            return true;
        }
        at -= n->durable_copy.size;
    }
    UNREACHABLE();
}
