/* sim_pending.c — the changes between cache and disk: one item per written sector, size change
 * or name change, in the order of the operations; and how each item reaches the disk.
 *
 * Called by the operations (sim_disk_ops.c) and the power failure (sim_disk_power_cut.c). */
#include "env/sim_blocks.h"
#include "env/sim_disk_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

/* More pending names than this: the oldest ones move to the disk automatically. */
enum { NAMES_MAX = 4096 };

static size_t item_bytes(enum sim_disk_pending_kind kind)
{
    return sizeof(struct sim_item) + (kind == SIM_PENDING_SECTOR ? SIM_SECTOR_BYTES : 0);
}

static struct sim_item *item_new(struct sim_disk *d, enum sim_disk_pending_kind kind,
                                 struct sim_inode *n)
{
    struct sim_item *it = sim_block_alloc(item_bytes(kind));
    ASSERT(it);
    *it = (struct sim_item){.kind = kind, .inode = n};
    n->refs++;
    list_push_back(&d->pending, &it->in_disk);
    d->pending_count++;
    if (kind == SIM_PENDING_SECTOR || kind == SIM_PENDING_SIZE) {
        list_push_back(&n->pending, &it->in_inode);
        n->pending_count++;
    } else {
        list_push_back(&d->pending_names, &it->in_inode);
        d->name_count++;
    }
    return it;
}

void pending_free(struct sim_disk *d, struct sim_item *it)
{
    struct sim_inode *n = it->inode;

    list_remove(&it->in_disk);
    list_remove(&it->in_inode);
    d->pending_count--;
    if (it->kind == SIM_PENDING_SECTOR || it->kind == SIM_PENDING_SIZE) {
        n->pending_count--;
    } else {
        d->name_count--;
        free(it->path);
        free(it->from);
    }
    sim_block_free(it, item_bytes(it->kind));
    disk_inode_unref(n);
}

struct sim_item *pending_copy(struct sim_disk *d, const struct sim_item *it, struct sim_inode *n)
{
    struct sim_item *copy = item_new(d, it->kind, n);
    copy->value = it->value;
    copy->path = it->path ? strdup(it->path) : NULL;
    copy->from = it->from ? strdup(it->from) : NULL;
    if (it->kind == SIM_PENDING_SECTOR)
        memcpy(copy->bytes, it->bytes, SIM_SECTOR_BYTES);
    return copy;
}

/* KEEP: applies one item to the disk. */
void pending_apply(struct sim_disk *d, struct sim_item *it)
{
    struct sim_inode *n = it->inode;

    d->durable_changes++;
    switch (it->kind) {
    case SIM_PENDING_SECTOR:
        content_write(&n->durable_copy, it->bytes, SIM_SECTOR_BYTES, it->value);
        return;
    case SIM_PENDING_SIZE:
        if (it->value < n->durable_copy.size)
            content_resize(&n->durable_copy, it->value);
        else
            n->durable_copy.size = it->value;
        return;
    case SIM_PENDING_LINK:
        disk_entry_set(&disk_entry_make(d, it->path)->durable_copy, n);
        return;
    case SIM_PENDING_UNLINK:
        disk_entry_set(&disk_entry_make(d, it->path)->durable_copy, NULL);
        return;
    case SIM_PENDING_RENAME:
        disk_entry_set(&disk_entry_make(d, it->from)->durable_copy, NULL);
        disk_entry_set(&disk_entry_make(d, it->path)->durable_copy, n);
        return;
    }
    UNREACHABLE();
}

/* Like the write-back of a kernel: limits the memory for files that are never synced. Allowed at
 * any time. */
static void writeback(struct sim_disk *d, struct sim_inode *n)
{
    while (n->pending_count > d->config.writeback_sectors) {
        struct sim_item *it = LIST_ENTRY(n->pending.next, struct sim_item, in_inode);
        pending_apply(d, it);
        pending_free(d, it);
    }
}

void pending_write(struct sim_disk *d, struct sim_inode *n, uint64_t offset, size_t len)
{
    uint64_t first = offset / SIM_SECTOR_BYTES * SIM_SECTOR_BYTES;

    for (uint64_t at = first; at < offset + len; at += SIM_SECTOR_BYTES) {
        struct sim_item *it = item_new(d, SIM_PENDING_SECTOR, n);
        it->value = at;
        size_t in_page = (size_t)(at % SIM_PAGE_BYTES);
        memcpy(it->bytes, content_page(&n->cache, (size_t)(at / SIM_PAGE_BYTES)) + in_page,
               SIM_SECTOR_BYTES);
    }
    writeback(d, n);
}

void pending_size(struct sim_disk *d, struct sim_inode *n)
{
    item_new(d, SIM_PENDING_SIZE, n)->value = n->cache.size;
    writeback(d, n);
}

static void names_writeback(struct sim_disk *d)
{
    while (d->name_count > NAMES_MAX) {
        struct sim_item *it = LIST_ENTRY(d->pending_names.next, struct sim_item, in_inode);
        pending_apply(d, it);
        pending_free(d, it);
    }
}

void pending_name(struct sim_disk *d, enum sim_disk_pending_kind kind, struct sim_inode *n,
                  const char *path, const char *from)
{
    struct sim_item *it = item_new(d, kind, n);
    it->path = strdup(path);
    it->from = from ? strdup(from) : NULL;
    ASSERT(it->path && (it->from || !from));
    names_writeback(d);
}

/* After a sync the page of each pending sector equals the page in the cache, so it is shared
 * instead of copied. */
void pending_sync(struct sim_disk *d, struct sim_inode *n)
{
    d->durable_changes++;
    while (!list_empty(&n->pending)) {
        struct sim_item *it = LIST_ENTRY(n->pending.next, struct sim_item, in_inode);
        if (it->kind == SIM_PENDING_SECTOR)
            content_page_share(&n->durable_copy, &n->cache, (size_t)(it->value / SIM_PAGE_BYTES));
        else
            pending_apply(d, it);
        pending_free(d, it);
    }
    if (n->durable_copy.size > n->cache.size)
        content_resize(&n->durable_copy, n->cache.size);
    n->durable_copy.size = n->cache.size;
}

void pending_sync_names(struct sim_disk *d, const char *dir)
{
    for (struct list *l = d->pending_names.next, *next; l != &d->pending_names; l = next) {
        struct sim_item *it = LIST_ENTRY(l, struct sim_item, in_inode);
        next = l->next;
        if (!disk_path_in(it->path, dir) && !(it->from && disk_path_in(it->from, dir)))
            continue;
        pending_apply(d, it);
        pending_free(d, it);
    }
    disk_entries_trim(d);
}

void pending_discard(struct sim_disk *d, struct sim_inode *n)
{
    while (!list_empty(&n->pending))
        pending_free(d, LIST_ENTRY(n->pending.next, struct sim_item, in_inode));
}

void pending_reload(struct sim_inode *n)
{
    struct sim_content reloaded = {.size = 0};

    content_share(&reloaded, &n->durable_copy);
    for (const struct list *l = n->pending.next; l != &n->pending; l = l->next) {
        const struct sim_item *it = LIST_ENTRY(l, struct sim_item, in_inode);
        if (it->kind == SIM_PENDING_SECTOR)
            content_page_share(&reloaded, &n->cache, (size_t)(it->value / SIM_PAGE_BYTES));
        else if (it->value < reloaded.size)
            content_resize(&reloaded, it->value); /* a truncation is not undone */
    }
    content_resize(&reloaded, n->cache.size);
    content_fini(&n->cache);
    n->cache = reloaded;
    n->may_reload = false;
}
