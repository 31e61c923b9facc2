/* db_lease.c — keeps the last snapshot of each client of librqlite readable (docs/internals/programs.md).
 *
 * A lease is a pin that no request ends: it moves with the client's next snapshot, or expires. So a
 * busy client costs nothing, and an idle one at most one copy of each page (db_retained.c). A lease
 * can be lost at any time; the client then depends on db_versions.c. The mutex of the files protects
 * all of this. */
#include "db_int.h"

enum { LEASES_MAX = 256 };

struct lease {
    struct list link;
    struct db_pin pin; /* also `expired` after a release */
    uint64_t index, sum, used_ns;
    uint32_t reader;
};

static void pin_release(struct lease *lease)
{
    ASSERT(lease->pin.leased);
    lease->pin.expired = true;
    list_remove(&lease->pin.link);
}

static struct lease *find_reader(const struct db_leases *all, uint32_t reader)
{
    for (struct list *l = all->by_use.next; l != &all->by_use; l = l->next)
        if (LIST_ENTRY(l, struct lease, link)->reader == reader)
            return LIST_ENTRY(l, struct lease, link);
    return NULL;
}

static struct lease *find_version(const struct db_leases *all, const struct wire_version *v,
                                  bool needs_pages)
{
    for (struct list *l = all->by_use.next; l != &all->by_use; l = l->next) {
        struct lease *lease = LIST_ENTRY(l, struct lease, link);
        if (lease->index == v->index && lease->sum == v->sum &&
            !(needs_pages && lease->pin.expired))
            return lease;
    }
    return NULL;
}

static void renew(struct db_files *f, struct lease *lease)
{
    lease->used_ns = env_now_ns(f->env);
    list_remove(&lease->link);
    list_push_front(&f->wal.leases.by_use, &lease->link);
}

/* Gives the reader a lease of the published state. At LEASES_MAX, a new reader takes over the least
 * recently used lease. Without memory the reader gets no lease. */
static void move_to_published(struct db_files *f, uint32_t reader)
{
    struct db_leases *all = &f->wal.leases;
    struct lease *lease = find_reader(all, reader);

    ASSERT(reader != 0);
    ASSERT(all->count <= LEASES_MAX);
    ASSERT(all->at.frames >= f->wal.retained.through.frames);
    if (!lease && all->count == LEASES_MAX)
        lease = LIST_ENTRY(all->by_use.prev, struct lease, link);
    if (lease) {
        pin_release(lease);
    } else {
        lease = mem_alloc(sizeof(*lease));
        if (!lease)
            return;
        list_init(&lease->link);
        all->count++;
    }
    db_pin_begin_at(&lease->pin, f, all->at);
    lease->pin.leased = true;
    lease->index = all->index;
    lease->sum = all->sum;
    lease->reader = reader;
    renew(f, lease);
}

void db_lease_publish(struct db_files *f, struct db_position at, uint64_t index, uint64_t sum)
{
    sqlite3_mutex_enter(f->mutex);
    f->wal.leases.at = at;
    f->wal.leases.index = index;
    f->wal.leases.sum = sum;
    sqlite3_mutex_leave(f->mutex);
}

/* On a follower, lane APPLY publishes an entry before the LOOP learns of it. So the published state
 * can be newer than *now, which the LOOP has determined. */
void db_lease_take(struct db_files *f, uint32_t reader, struct wire_version *now)
{
    const struct db_leases *all = &f->wal.leases;

    sqlite3_mutex_enter(f->mutex);
    if (reader != 0 && all->index >= now->index) {
        *now = (struct wire_version){now->cluster_id, now->database_id, all->index, all->sum,
                                     all->at.page_count};
        move_to_published(f, reader);
    }
    sqlite3_mutex_leave(f->mutex);
}

void db_lease_release(struct db_files *f, uint32_t reader)
{
    sqlite3_mutex_enter(f->mutex);
    struct lease *lease = find_reader(&f->wal.leases, reader);
    if (lease)
        pin_release(lease);
    sqlite3_mutex_leave(f->mutex);
}

bool db_lease_verifies(struct db_files *f, const struct wire_version *v)
{
    sqlite3_mutex_enter(f->mutex);
    const bool found = find_version(&f->wal.leases, v, false) != NULL;
    sqlite3_mutex_leave(f->mutex);
    return found;
}

bool db_lease_pin(struct db_pin *p, struct db_files *f, uint32_t reader,
                  const struct wire_version *v)
{
    const struct db_leases *all = &f->wal.leases;

    sqlite3_mutex_enter(f->mutex);
    /* The reader may lack a lease of v, if it got v from another node or from its own COMMIT. */
    if (reader != 0 && v->index == all->index && v->sum == all->sum)
        move_to_published(f, reader);
    struct lease *own = find_reader(all, reader), *lease = find_version(all, v, true);
    if (own && own->index == v->index)
        renew(f, own);
    if (lease) {
        *p = (struct db_pin){.files = f, .at = lease->pin.at, .leased = true};
        list_init(&p->link);
        list_push_front(&lease->pin.link, &p->link); /* the pins stay in the order of their age */
    }
    sqlite3_mutex_leave(f->mutex);
    return lease != NULL;
}

void db_lease_expire(struct db_files *f)
{
    const struct list *all = &f->wal.leases.by_use;

    sqlite3_mutex_enter(f->mutex);
    const uint64_t now_ns = env_now_ns(f->env);
    for (struct list *l = all->next; l != all; l = l->next) {
        struct lease *lease = LIST_ENTRY(l, struct lease, link);
        if (now_ns >= lease->used_ns + LIMIT_TRANSACTION_MS * ENV_MS_NS)
            pin_release(lease);
    }
    sqlite3_mutex_leave(f->mutex);
}

void db_lease_fini(struct db_files *f)
{
    for (struct db_leases *all = &f->wal.leases; all->count > 0; all->count--) {
        struct lease *lease = LIST_ENTRY(list_pop_front(&all->by_use), struct lease, link);
        pin_release(lease);
        mem_free(lease);
    }
}
