/* sim_disk_sharing.c — what two processes share on one disk: locks of byte ranges, and mapped
 * memory. One process is the environment; the simulator acts as the other one.
 *
 * A mapping is a copy of the bytes, which is never written back. */
#include "env/sim_disk_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

/* The locks of one process on one file do not overlap. */
struct sim_range_lock {
    struct sim_range_lock *next;
    uint64_t inode, from, to;
    bool exclusive, other; /* other: it belongs to the other process */
};

struct sim_mapping {
    struct sim_mapping *next;
    uint64_t offset, len;
    uint64_t bytes[];
};

static struct sim_inode *inode_at(const struct sim_disk *d, const char *path)
{
    char normal[SIM_PATH_MAX];

    disk_path(path, normal);
    const struct sim_entry *entry = disk_entry(d, normal);
    return entry ? entry->cache : NULL;
}

uint64_t sim_disk_inode(const struct sim_disk *d, const char *path)
{
    const struct sim_inode *n = inode_at(d, path);

    return n ? n->id : 0;
}

/* ---- locks ----------------------------------------------------------------------------------- */

static bool overlap(const struct sim_range_lock *a, const struct sim_range_lock *b)
{
    return a->inode == b->inode && a->from < b->to && b->from < a->to;
}

static void lock_add(struct sim_disk *d, struct sim_range_lock lock, uint64_t from, uint64_t to)
{
    if (from >= to)
        return;
    struct sim_range_lock *added = malloc(sizeof(*added));
    ASSERT(added);
    *added = lock;
    added->from = from;
    added->to = to;
    added->next = d->range_locks;
    d->range_locks = added;
}

static void range_unlock(struct sim_disk *d, const struct sim_range_lock *range)
{
    for (struct sim_range_lock **at = &d->range_locks; *at;) {
        struct sim_range_lock *old = *at;
        if (old->other != range->other || !overlap(old, range)) {
            at = &old->next;
            continue;
        }
        *at = old->next;
        lock_add(d, *old, old->from, range->from);
        lock_add(d, *old, range->to, old->to);
        free(old);
    }
}

static int lock_set(struct sim_disk *d, struct sim_range_lock range, enum env_file_lock lock)
{
    range.exclusive = lock == ENV_LOCKED_EXCLUSIVE;
    for (const struct sim_range_lock *l = d->range_locks; l && lock != ENV_UNLOCKED; l = l->next)
        if (l->other != range.other && overlap(l, &range) && (l->exclusive || range.exclusive))
            return ERR_BUSY;
    range_unlock(d, &range);
    if (lock != ENV_UNLOCKED)
        lock_add(d, range, range.from, range.to);
    return 0;
}

int disk_range_lock(struct sim_disk *d, const struct sim_inode *n, enum env_file_lock lock,
                    uint64_t offset, uint64_t len)
{
    return lock_set(d, (struct sim_range_lock){.inode = n->id, .from = offset, .to = offset + len},
                    lock);
}

bool disk_other_has_lock(const struct sim_disk *d, const struct sim_inode *n)
{
    for (const struct sim_range_lock *l = d->range_locks; l; l = l->next)
        if (l->other && l->inode == n->id)
            return true;
    return false;
}

int sim_disk_other_lock(struct sim_disk *d, const char *path, enum env_file_lock lock,
                        uint64_t offset, uint64_t len)
{
    const struct sim_inode *n = inode_at(d, path);

    if (!n)
        return ERR_NOT_FOUND;
    return lock_set(
        d,
        (struct sim_range_lock){.inode = n->id, .from = offset, .to = offset + len, .other = true},
        lock);
}

void sim_disk_other_exit(struct sim_disk *d)
{
    for (struct sim_range_lock **at = &d->range_locks; *at;) {
        struct sim_range_lock *lock = *at;
        if (lock->other) {
            *at = lock->next;
            free(lock);
        } else {
            at = &lock->next;
        }
    }
}

/* ---- mappings -------------------------------------------------------------------------------- */

void *disk_map(struct sim_inode *n, uint64_t offset, size_t len)
{
    struct sim_mapping *m = malloc(sizeof(*m) + len);

    ASSERT(m);
    *m = (struct sim_mapping){.next = n->mappings, .offset = offset, .len = len};
    size_t got = content_read(&n->cache, m->bytes, len, offset);
    ASSERT(got == len); /* an access after the end of a real file raises SIGBUS */
    n->mappings = m;
    return m->bytes;
}

void *sim_disk_mapped(const struct sim_disk *d, const char *path, uint64_t offset)
{
    const struct sim_inode *n = inode_at(d, path);

    for (struct sim_mapping *m = n ? n->mappings : NULL; m; m = m->next)
        if (offset >= m->offset && offset - m->offset < m->len)
            return (uint8_t *)m->bytes + (offset - m->offset);
    return NULL;
}

void disk_sharing_end(struct sim_disk *d, struct sim_inode *n)
{
    range_unlock(d, &(struct sim_range_lock){.inode = n->id, .to = UINT64_MAX});
    for (struct sim_mapping *m; (m = n->mappings) != NULL; free(m))
        n->mappings = m->next;
}
