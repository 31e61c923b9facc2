/* db_retained.c — frees the versions of pages that the published state has replaced, and keeps those that a
 * pin sees (internals/storage.md, "Readers do not hold the WAL"). So one reader costs at most one copy
 * of each page, however much is written.
 *
 * A version that is still in the main file costs nothing, until that file is written. All others are
 * *retained*: the first ones in the pool, further ones in the spill file. Their total is limited. At the
 * limit, or if memory or disk space is short, the oldest pin expires, and its next read of a page fails. A
 * write never fails because of a reader.
 *
 * The mutex of the files protects the tables; `changing` admits one thread at a time to move and free
 * published versions. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/util/clamp.h>

enum { STEP_VERSIONS = 1024 }; /* after so many, the mutex is released for waiting readers */

/* ---- pins: the caller holds the mutex of the files ------------------------------------------- */

static bool sees(const struct db_pin *pin, const struct db_version *v)
{
    return v->position <= pin->at.frames && pin->at.frames < v->until &&
           v->number <= pin->at.page_count;
}

/* Returns the oldest pin that sees this version; NULL: none. */
static struct db_pin *pin_of(const struct db_files *f, const struct db_version *v)
{
    for (struct list *l = f->wal.pins.next; l != &f->wal.pins; l = l->next)
        if (sees(LIST_ENTRY(l, struct db_pin, link), v))
            return LIST_ENTRY(l, struct db_pin, link);
    return NULL;
}

/* Returns the oldest pin that can see replaced versions; NULL: none. */
static struct db_pin *oldest_pin(const struct db_files *f)
{
    return pin_of(f, &(struct db_version){.until = f->wal.retained.through.frames});
}

/* The same, but leases come first. */
static struct db_pin *least_needed_pin(const struct db_files *f)
{
    for (struct list *l = f->wal.pins.next; l != &f->wal.pins; l = l->next) {
        struct db_pin *pin = LIST_ENTRY(l, struct db_pin, link);
        if (pin->leased && pin->at.frames < f->wal.retained.through.frames)
            return pin;
    }
    return oldest_pin(f);
}

/* Returns true if so many retained versions are too many. Despite the limit, there is room for one copy of
 * each page of the oldest reader. */
static bool exceeds_limit(const struct db_files *f, uint32_t count)
{
    if (count <= f->wal.retained.pages_max &&
        count <= db_temp_working_bytes(f->temp) / DB_PAGE_BYTES)
        return false;
    const struct db_pin *oldest = oldest_pin(f);
    return !oldest || count > oldest->at.page_count;
}

/* ---- replaced versions: the caller holds both mutexes ---------------------------------------- */

static void readers_admit(struct db_files *f, uint64_t step)
{
    if (step % STEP_VERSIONS != STEP_VERSIONS - 1)
        return;
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_enter(f->mutex);
}

/* Gives a replaced version its role, and frees its bytes if no pin sees it. Returns true if it stays. */
static bool version_judge(struct db_files *f, uint32_t element)
{
    struct db_version v;

    if (!db_page_table_older(&f->wal.table, element, &v))
        return false;
    f->wal.table.is_damaged |= v.until > f->wal.retained.through.frames;
    const bool is_for_snapshot = f->wal.snapshot && sees(f->wal.snapshot, &v);
    const bool stays = v.place != DB_NOWHERE && (is_for_snapshot || pin_of(f, &v));
    if (f->wal.table.is_damaged)
        return false;
    if (stays) {
        v.role = is_for_snapshot || v.place == DB_IN_MAIN_FILE ? DB_KEPT : DB_RETAINED;
    } else {
        db_place_free(f, &v, false);
        v.place = DB_NOWHERE;
        v.role = DB_DROPPED;
    }
    db_page_table_update(&f->wal.table, &v);
    PROBE(SNAPSHOT_OVERTAKEN, stays && is_for_snapshot);
    PROBE(PAGE_RETAINED, v.role == DB_RETAINED);
    return stays;
}

/* Judges the listed versions from this one on, and removes those that do not stay. All are judged before
 * any is removed, so that the versions of a page are passed only once. */
static void list_judge(struct db_files *f, uint32_t first)
{
    struct db_retained *r = &f->wal.retained;
    uint32_t end = first;

    for (uint32_t i = first; i < r->count; i++) {
        const uint32_t element = r->elements[i];
        if (version_judge(f, element)) {
            r->elements[i] = r->elements[end];
            r->elements[end++] = element;
        }
        readers_admit(f, i - first);
    }
    for (uint32_t i = end; i < r->count; i++) {
        db_page_table_prune(&f->wal.table, r->elements[i]);
        readers_admit(f, i - end);
    }
    r->count = end;
}

static void sweep(struct db_files *f)
{
    struct db_retained *r = &f->wal.retained;

    list_judge(f, 0);
    r->frames = 0;
    if (r->count == 0 && r->cap > STEP_VERSIONS) {
        mem_free(r->elements);
        r->elements = NULL;
        r->cap = 0;
    }
}

static bool list_reserve(struct db_retained *r, uint64_t more)
{
    const uint64_t cap = r->count + r->count / 2 + more;

    if (r->count + more <= r->cap)
        return true;
    uint32_t *elements =
        cap <= INT32_MAX ? mem_realloc(r->elements, mem_array_bytes(cap, sizeof(*elements))) : NULL;
    if (!elements)
        return false;
    r->elements = elements;
    r->cap = (uint32_t)cap;
    return true;
}

/* Lists the versions that the frames up to `to` have replaced, and those of the pages that this state lacks.
 * Returns 0 or ERR_NOMEM. */
static int list_extend(struct db_files *f, struct db_position to)
{
    struct db_retained *r = &f->wal.retained;
    struct db_page_table *t = &f->wal.table;
    const uint32_t first = (uint32_t)(r->through.frames - t->dropped) + 1;
    const uint32_t last = (uint32_t)(to.frames - t->dropped);
    uint32_t highest = r->through.page_count;

    if (db_wal_index_check(f, first, last))
        return ERR_CORRUPT;
    for (uint32_t frame = first; frame <= last; frame++)
        highest = t->frames[frame].number > highest ? t->frames[frame].number : highest;
    if (!list_reserve(r, (uint64_t)last + 1 - first + highest - min_u64(highest, to.page_count)))
        return ERR_NOMEM;
    for (uint32_t frame = first; frame <= last; frame++) {
        const uint32_t element = t->frames[frame].replaced;
        struct db_version v;
        t->is_damaged |=
            element != 0 && (!db_page_table_older(t, element, &v) || v.until != t->dropped + frame);
        if (element != 0)
            r->elements[r->count++] = element;
    }
    r->frames += last + 1 - first;
    /* The page count is lowered with each cut, so that the next call continues after an error. */
    r->through = (struct db_position){to.frames, highest > to.page_count ? highest : to.page_count};
    for (; r->through.page_count > to.page_count; r->through.page_count--) {
        uint32_t element = 0;
        if (db_page_table_cut(t, r->through.page_count, to.frames, &element))
            return ERR_NOMEM;
        if (element != 0)
            r->elements[r->count++] = element;
    }
    return 0;
}

/* Expires the oldest pin that sees v; with NULL, the least needed of all. */
static void pin_expire(struct db_files *f, const struct db_version *v, int reason)
{
    struct db_pin *pin = v ? pin_of(f, v) : least_needed_pin(f);

    if (!pin)
        return;
    pin->expired = true;
    list_remove(&pin->link);
    if (pin->leased)
        return;
    f->wal.retained.expired_pins++;
    sqlite3_mutex_leave(f->mutex);
    env_warn(f->env, "db",
             "ended the oldest query or backup: its older versions of pages cannot be kept: %s",
             reason == ERR_FULL ? "they have reached their limit" : err_text_of(reason));
    sqlite3_mutex_enter(f->mutex);
}

/* Frees what pins that have ended leave. If that is so little that nearly each further version would need a
 * sweep of its own, a pin expires. */
static void room_make(struct db_files *f, int reason)
{
    const uint32_t before = f->wal.retained.count;

    sweep(f);
    if (before - f->wal.retained.count > before / STEP_VERSIONS)
        return;
    pin_expire(f, NULL, reason);
    sweep(f);
}

static bool has_memory_for(const struct db_files *f, uint32_t count)
{
    return count <= f->wal.retained.memory_pages || f->temp->dir[0] == '\0';
}

/* Moves a listed version out of the main file or the pool. Returns 0; ERR_ABORTED: it is unreadable, so its
 * pins have expired; a system error. */
static int version_move(struct db_files *f, const struct db_version *from)
{
    const bool fits =
        from->place == DB_IN_MAIN_FILE && has_memory_for(f, f->wal.table.retained_in_pool + 1);
    struct db_version to;
    uint8_t page[DB_PAGE_BYTES];

    sqlite3_mutex_leave(f->mutex);
    const int read_rc = db_version_read(f, from->position, from->number, false, page, &to);
    int rc = read_rc;
    if (rc == 0)
        rc = fits ? db_place_store(f, &to, page)
                  : db_spill_store(f, page, DB_READER_RESERVES, &to.place);
    sqlite3_mutex_enter(f->mutex);
    while (read_rc && pin_of(f, from))
        pin_expire(f, from, read_rc);
    if (rc)
        return read_rc && read_rc != ERR_IO ? ERR_ABORTED : rc;
    if (from->place == DB_IN_POOL)
        db_place_free(f, from, false);
    to.role = DB_RETAINED;
    db_page_table_update(&f->wal.table, &to);
    if (f->wal.table.is_damaged) /* the version is in no table */
        db_place_free(f, &to, false);
    PROBE(PAGE_RETAINED, true);
    return 0;
}

/* Returns true if a listed version cannot stay where it is. main_state: what the main file will get; 0:
 * nothing. */
static bool must_move(const struct db_files *f, const struct db_version *v, uint64_t main_state)
{
    if (v->place == DB_IN_MAIN_FILE)
        return v->until <= main_state;
    return v->place == DB_IN_POOL && v->role == DB_RETAINED &&
           !has_memory_for(f, f->wal.table.retained_in_pool);
}

/* Moves the versions that must_move names, the newest first. Returns 0; ERR_FULL: the limit is exceeded; the
 * errors of version_move. */
static int versions_move(struct db_files *f, uint64_t main_state)
{
    struct db_page_table *t = &f->wal.table;
    int rc = exceeds_limit(f, t->retained) ? ERR_FULL : 0;

    for (uint32_t i = f->wal.retained.count; rc == 0 && i-- > 0;) {
        struct db_version v;
        if (main_state == 0 && has_memory_for(f, t->retained_in_pool))
            break;
        readers_admit(f, i);
        if (!db_page_table_older(t, f->wal.retained.elements[i], &v) ||
            !must_move(f, &v, main_state))
            continue;
        if (v.place == DB_IN_MAIN_FILE && exceeds_limit(f, t->retained + 1))
            return ERR_FULL;
        rc = version_move(f, &v);
    }
    return rc;
}

/* Repeats versions_move, with fewer pins each time. Returns 0, ERR_IO or ERR_CORRUPT. */
static int versions_fit(struct db_files *f, uint64_t main_state)
{
    for (;;) {
        const int rc = versions_move(f, main_state);
        if (f->wal.table.is_damaged)
            return db_page_table_damaged(f);
        if (rc == 0 || rc == ERR_IO)
            return rc;
        if (rc == ERR_ABORTED)
            sweep(f);
        else
            room_make(f, rc);
    }
}

/* ---- interface ------------------------------------------------------------------------------- */

int db_retained_advance(struct db_files *f, struct db_position to, bool is_thorough)
{
    struct db_retained *r = &f->wal.retained;

    if (is_thorough)
        sqlite3_mutex_enter(r->changing);
    else if (sqlite3_mutex_try(r->changing) != SQLITE_OK)
        return ERR_BUSY;
    sqlite3_mutex_enter(f->mutex);
    ASSERT(to.frames >= r->through.frames);
    const bool had_retained = f->wal.table.retained > 0;
    const uint64_t expired_pins = r->expired_pins;
    const bool was_unpinned = !oldest_pin(f) && !f->wal.snapshot;
    const uint32_t first = r->count;
    int rc = list_extend(f, to);
    /* A sweep visits each listed version, so the more there are, the rarer it must be. */
    if (is_thorough || was_unpinned || r->frames > first / 8)
        sweep(f);
    else
        list_judge(f, first);
    rc = rc ? rc : versions_fit(f, 0);
    const bool has_lost_readers =
        (had_retained && f->wal.table.retained == 0) || r->expired_pins > expired_pins;
    const bool shrinks = f->stores[DB_SLOT_SPILL].file && (is_thorough || has_lost_readers);
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_leave(r->changing);
    if (shrinks)
        db_spill_shrink(f);
    return rc;
}

int db_retained_leave_main(struct db_files *f, struct db_position at)
{
    struct db_retained *r = &f->wal.retained;

    sqlite3_mutex_enter(r->changing);
    sqlite3_mutex_enter(f->mutex);
    ASSERT(at.frames <= r->through.frames);
    sweep(f);
    const int rc = versions_fit(f, at.frames);
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_leave(r->changing);
    return rc;
}

void db_retained_trim(struct db_files *f)
{
    struct db_retained *r = &f->wal.retained;

    if (sqlite3_mutex_try(r->changing) != SQLITE_OK)
        return;
    sqlite3_mutex_enter(f->mutex);
    const bool is_unused = f->wal.table.retained > 0 && !oldest_pin(f);
    if (is_unused)
        sweep(f);
    const bool shrinks = is_unused && f->stores[DB_SLOT_SPILL].file;
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_leave(r->changing);
    if (shrinks)
        db_spill_shrink(f);
}

int db_retained_init(struct db_files *f, const struct db_config *config)
{
    enum { LIMIT_SHARE = 8 };
    uint64_t memory_bytes = config->limits.retained_bytes / LIMIT_SHARE;

    ASSERT(!f->wal.retained.changing);
    memory_bytes = min_u64(memory_bytes, db_memory_plan(config)->older_pages);
    if (config->share_bytes && memory_bytes > config->share_bytes)
        memory_bytes = config->share_bytes;
    f->wal.retained = (struct db_retained){
        .changing = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST),
        .memory_pages = (uint32_t)(memory_bytes / DB_PAGE_BYTES),
        .pages_max = (uint32_t)(config->limits.retained_bytes / DB_PAGE_BYTES)};
    return f->wal.retained.changing ? 0 : ERR_NOMEM;
}

void db_retained_fini(struct db_files *f)
{
    if (!f->wal.retained.changing)
        return;
    ASSERT(list_empty(&f->wal.pins));
    mem_free(f->wal.retained.elements);
    sqlite3_mutex_free(f->wal.retained.changing);
}
