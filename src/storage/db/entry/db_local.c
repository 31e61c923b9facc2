/* db_local.c — readers on threads of the application (rq/db/local.h).
 *
 * A reader uses its database only while it holds its own mutex, so the database can close as soon
 * as it has detached each reader under that mutex. The mutex of the files protects the list, and is
 * taken second. */
#include "db_int.h"

#include <rq/db/local.h>

struct db_local {
    struct list link; /* in db.local_readers */
    atomic_uint references;
    sqlite3_mutex *mutex;
    struct db *db; /* NULL: detached */
    struct db_pin pin;
    bool short_digits;
    atomic_bool has_read; /* since db_local_any_has_read */
};

struct db_local *db_local_create(void)
{
    struct db_local *r = mem_zalloc(sizeof(*r));

    if (!r)
        return NULL;
    r->mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    if (!r->mutex) {
        mem_free(r);
        return NULL;
    }
    list_init(&r->link);
    list_init(&r->pin.link);
    atomic_init(&r->references, 1);
    return r;
}

static void unref(struct db_local *r)
{
    if (atomic_fetch_sub(&r->references, 1) > 1)
        return;
    ASSERT(!r->db);
    sqlite3_mutex_free(r->mutex);
    mem_free(r);
}

static void detach_locked(struct db_local *r)
{
    if (!r->db)
        return;
    db_pin_end(&r->pin);
    sqlite3_mutex_enter(r->db->files.mutex);
    list_remove(&r->link);
    sqlite3_mutex_leave(r->db->files.mutex);
    r->db = NULL;
}

void db_local_detach(struct db_local *r)
{
    sqlite3_mutex_enter(r->mutex);
    detach_locked(r);
    sqlite3_mutex_leave(r->mutex);
}

void db_local_destroy(struct db_local *r)
{
    if (!r)
        return;
    db_local_detach(r);
    unref(r);
}

bool db_local_attach(struct db_local *r, struct db *d)
{
    sqlite3_mutex_enter(r->mutex);
    const bool is_new = r->db != d;
    if (is_new) {
        detach_locked(r);
        r->db = d;
        sqlite3_mutex_enter(d->files.mutex);
        list_push_back(&d->local_readers, &r->link);
        sqlite3_mutex_leave(d->files.mutex);
    }
    sqlite3_mutex_leave(r->mutex);
    return is_new;
}

bool db_local_any_attached(struct db *d)
{
    sqlite3_mutex_enter(d->files.mutex);
    const bool any = !list_empty(&d->local_readers);
    sqlite3_mutex_leave(d->files.mutex);
    return any;
}

bool db_local_any_pinned(struct db *d)
{
    bool any = false;

    sqlite3_mutex_enter(d->files.mutex);
    for (struct list *l = d->local_readers.next; l != &d->local_readers && !any; l = l->next)
        any = !list_empty(&LIST_ENTRY(l, struct db_local, link)->pin.link);
    sqlite3_mutex_leave(d->files.mutex);
    return any;
}

bool db_local_any_has_read(struct db *d)
{
    bool any = false;

    sqlite3_mutex_enter(d->files.mutex);
    for (struct list *l = d->local_readers.next; l != &d->local_readers; l = l->next)
        any |= atomic_exchange(&LIST_ENTRY(l, struct db_local, link)->has_read, false);
    sqlite3_mutex_leave(d->files.mutex);
    return any;
}

void db_local_detach_all(struct db *d)
{
    sqlite3_mutex_enter(d->files.mutex);
    while (!list_empty(&d->local_readers)) {
        struct list *l = list_pop_front(&d->local_readers);
        struct db_local *r = LIST_ENTRY(l, struct db_local, link);
        atomic_fetch_add(&r->references, 1); /* its owner may destroy it meanwhile */
        sqlite3_mutex_leave(d->files.mutex);
        sqlite3_mutex_enter(r->mutex);
        if (r->db == d)
            detach_locked(r);
        sqlite3_mutex_leave(r->mutex);
        unref(r);
        sqlite3_mutex_enter(d->files.mutex);
    }
    sqlite3_mutex_leave(d->files.mutex);
}

/* db_local_pin, with the mutex of the reader held. The database is unchanged only if no entry after
 * v->index has changed a page. Equal checksums alone would not show that: a page that ends with the
 * CRC of its data has the same CRC whatever the data is. */
static enum db_local_state pin_locked(struct db_local *r, struct wire_version *v, bool if_unchanged)
{
    struct db_files *f = &r->db->files;
    const struct db_leases *now = &f->wal.leases;

    sqlite3_mutex_enter(f->mutex);
    const bool unchanged = v->index <= now->index && (v->sum == 0 || v->sum == now->sum) &&
                           v->index >= atomic_load(&r->db->versions.published);
    if (unchanged || !if_unchanged) {
        ASSERT(now->at.frames >= f->wal.retained.through.frames);
        if (r->pin.files)
            list_remove(&r->pin.link);
        db_pin_begin_at(&r->pin, f, now->at);
        *v = (struct wire_version){v->cluster_id, v->database_id, now->index, now->sum,
                                   now->at.page_count};
    }
    sqlite3_mutex_leave(f->mutex);
    r->short_digits = db_settings_published(f).real_digits == FILE_DIGITS_SHORT;
    return unchanged ? DB_LOCAL_UNCHANGED : DB_LOCAL_CHANGED;
}

bool db_local_short_digits(const struct db_local *r)
{
    return r->short_digits;
}

enum db_local_state db_local_pin(struct db_local *r, struct wire_version *version,
                                 bool if_unchanged)
{
    sqlite3_mutex_enter(r->mutex);
    const enum db_local_state state =
        r->db ? pin_locked(r, version, if_unchanged) : DB_LOCAL_DETACHED;
    sqlite3_mutex_leave(r->mutex);
    return state;
}

void db_local_unpin(struct db_local *r)
{
    sqlite3_mutex_enter(r->mutex);
    db_pin_end(&r->pin);
    sqlite3_mutex_leave(r->mutex);
}

int db_local_read(struct db_local *r, uint32_t number, uint8_t *page)
{
    struct db_exec_context *context = db_exec_context();

    sqlite3_mutex_enter(r->mutex);
    context->page_reads_max = 1; /* like a short read, it must not wait for a repair */
    int rc = r->pin.files ? db_pin_read(&r->pin, number, page, NULL) : ERR_ABORTED;
    context->page_reads_max = 0;
    atomic_store_explicit(&r->has_read, true, memory_order_relaxed);
    sqlite3_mutex_leave(r->mutex);
    return rc;
}
