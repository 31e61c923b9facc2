/* db_retained.c — keeps the versions of pages that a checkpoint replaces, as long as a pin needs
 * them (docs/decisions/0050). A version that no pin can see is not kept, so one reader costs at most
 * one copy of each page, however much is written.
 *
 * The total is limited. At the limit, or if memory or disk space is short, the oldest pin expires,
 * and its next read of a page fails. A checkpoint never fails or waits because of a reader.
 *
 * Element i of `pages` describes the content of slot i. The first slots are in memory, the others in
 * a temporary file. The mutex of the files protects the tables; `changing` admits one thread at a
 * time to change them and the content. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/util/clamp.h>

enum { SWEEP_STEP = 1024, SPACE_CHECK_PAGES = 256 };

/* ---- the tables: the caller holds the mutex of the files ------------------------------------- */

static uint64_t check_of(const struct db_retained_page *p)
{
    return p->from ^ p->until ^ p->number;
}

static uint32_t *bucket_of(const struct db_retained *r, uint32_t number)
{
    ASSERT(r->cap > 0);
    return &r->pages[number % r->cap].bucket;
}

static bool link_is_valid(const struct db_retained *r, uint32_t link)
{
    const uint32_t i = db_link_get(link);

    return i > 0 && i <= r->count && r->pages[i - 1].check == check_of(&r->pages[i - 1]);
}

static struct db_retained_page *page_at(const struct db_retained *r, uint32_t link)
{
    return &r->pages[db_link_get(link) - 1];
}

static void bucket_add(struct db_retained *r, uint32_t i)
{
    r->pages[i].next = *bucket_of(r, r->pages[i].number);
    *bucket_of(r, r->pages[i].number) = db_link_put(i + 1);
}

static void bucket_remove(struct db_retained *r, uint32_t i)
{
    uint32_t *link = bucket_of(r, r->pages[i].number);

    while (link_is_valid(r, *link) && db_link_get(*link) != i + 1)
        link = &page_at(r, *link)->next;
    if (db_link_get(*link) == i + 1)
        *link = r->pages[i].next;
    r->pages[i].number = 0;
}

static struct db_page_place place_of(const struct db_retained *r, uint32_t i, uint32_t crc)
{
    const bool in_memory = i < r->memory_pages;

    return (struct db_page_place){.slot = in_memory ? DB_SLOT_RETAINED : DB_SLOT_RETAINED_FILE,
                                  .offset = (uint64_t)(in_memory ? i : i - r->memory_pages) *
                                            DB_PAGE_BYTES,
                                  .version.crc = crc};
}

int db_retained_damaged(const struct db_files *f)
{
    env_error(f->env, "store", "%s: an older version of a page is damaged: its readers fail",
              f->path);
    return ERR_ABORTED;
}

int db_retained_find(const struct db_files *f, uint64_t view, uint32_t number,
                     struct db_page_place *out)
{
    const struct db_retained *r = &f->wal.retained;

    if (r->count == 0 || view >= r->through.frames)
        return ERR_NOT_FOUND;
    for (uint32_t link = *bucket_of(r, number); link; link = page_at(r, link)->next) {
        if (!link_is_valid(r, link))
            return db_retained_damaged(f);
        const struct db_retained_page *p = page_at(r, link);
        if (p->number == number && p->from <= view && view < p->until) {
            *out = place_of(r, db_link_get(link) - 1, p->crc);
            return 0;
        }
    }
    return ERR_NOT_FOUND;
}

/* Returns the first state in which no retained version of the page is valid any more. */
static uint64_t retained_until(const struct db_retained *r, uint32_t number)
{
    uint64_t until = 0;

    for (uint32_t link = r->count ? *bucket_of(r, number) : 0; link_is_valid(r, link);
         link = page_at(r, link)->next)
        if (page_at(r, link)->number == number && page_at(r, link)->until > until)
            until = page_at(r, link)->until;
    return until;
}

/* Returns the oldest pin that sees this version; NULL: none. */
static struct db_pin *pin_of(const struct db_files *f, const struct db_retained_page *p)
{
    for (struct list *l = f->wal.pins.next; l != &f->wal.pins; l = l->next) {
        struct db_pin *pin = LIST_ENTRY(l, struct db_pin, link);
        if (p->from <= pin->at.frames && pin->at.frames < p->until &&
            p->number <= pin->at.page_count)
            return pin;
    }
    return NULL;
}

/* Returns the oldest pin that can need retained pages; NULL: none. */
static struct db_pin *oldest_pin(const struct db_files *f)
{
    return pin_of(f, &(struct db_retained_page){.until = f->wal.retained.through.frames});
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

static void pin_expire(struct db_pin *p)
{
    ASSERT(!p->expired);
    p->expired = true;
    list_remove(&p->link);
    if (!p->leased)
        p->files->wal.retained.expired_pins++;
}

static int table_grow(struct db_retained *r)
{
    const uint32_t cap = r->cap + r->cap / 2 + 255;
    struct db_retained_page *pages =
        cap <= DB_LINK_MAX ? mem_realloc(r->pages, (size_t)cap * sizeof(*pages)) : NULL;

    ASSERT(r->count == r->cap);
    if (!pages)
        return ERR_NOMEM;
    r->pages = pages;
    r->cap = cap;
    for (uint32_t i = 0; i < cap; i++)
        pages[i].bucket = 0;
    for (uint32_t i = 0; i < r->count; i++)
        bucket_add(r, i);
    return 0;
}

/* ---- space: the caller holds `changing` ------------------------------------------------------ */

/* A read by a pin that has just expired may still use the file. */
static void file_shrink(struct db_files *f)
{
    struct db_retained *r = &f->wal.retained;
    struct db_backing *store = &f->stores[DB_SLOT_RETAINED_FILE];
    struct env_file *file = store->file;
    const uint64_t bytes = r->count > r->memory_pages ? place_of(r, r->count, 0).offset : 0;

    sqlite3_mutex_enter(f->mutex);
    const bool removes = file && bytes == 0 && atomic_load(&r->file_reads) == 0;
    if (removes)
        *store = (struct db_backing){.exists = false};
    sqlite3_mutex_leave(f->mutex);
    if (removes)
        db_temp_remove(r->temp, r->file_number, file);
    else if (store->size / 2 > bytes) /* after a failure the file only keeps its space */
        (void)db_files_truncate(f, DB_SLOT_RETAINED_FILE, bytes);
}

/* Frees the versions that no pin sees. The lowest free slots are used first, so the end of the
 * content becomes free. Returns the number of versions that stay. */
static uint32_t sweep(struct db_files *f)
{
    struct db_retained *r = &f->wal.retained;
    struct db_backing *memory = &f->stores[DB_SLOT_RETAINED];
    uint32_t kept = 0;

    sqlite3_mutex_enter(f->mutex);
    if (!oldest_pin(f))
        r->count = 0;
    for (uint32_t i = r->count; i-- > 0;) {
        const struct db_retained_page *p = &r->pages[i];
        if (p->number && p->check == check_of(p) && !pin_of(f, p))
            bucket_remove(r, i);
        if (p->number != 0)
            kept++;
        else if (i + 1 == r->count)
            r->count--;
        if (i % SWEEP_STEP == SWEEP_STEP - 1) { /* lets waiting readers continue */
            sqlite3_mutex_leave(f->mutex);
            sqlite3_mutex_enter(f->mutex);
        }
    }
    r->first_free = r->added = 0;
    if (r->count == 0) {
        mem_free(r->pages);
        r->pages = NULL;
        r->cap = 0;
    }
    if (memory->size > (uint64_t)r->count * DB_PAGE_BYTES)
        (void)db_backing_truncate(memory, (uint64_t)r->count * DB_PAGE_BYTES);
    sqlite3_mutex_leave(f->mutex);
    file_shrink(f);
    return kept;
}

static int file_prepare(struct db_files *f, uint64_t offset)
{
    struct db_retained *r = &f->wal.retained;
    struct db_backing *store = &f->stores[DB_SLOT_RETAINED_FILE];
    struct env_file *file = NULL;

    /* Twice the reserve, so that a reader does not make the node refuse writes. */
    if (offset >= store->size && offset / DB_PAGE_BYTES % SPACE_CHECK_PAGES == 0 &&
        db_temp_space_check(r->temp, 2))
        return ERR_NOSPC;
    if (store->file)
        return 0;
    int rc = db_temp_create(r->temp, &r->file_number, &file);
    sqlite3_mutex_enter(f->mutex);
    *store = (struct db_backing){.exists = rc == 0, .file = file};
    sqlite3_mutex_leave(f->mutex);
    return rc;
}

/* Returns 0; ERR_FULL: the limit is reached; a system error. */
static int version_store(struct db_files *f, struct db_retained_page version, const uint8_t *page)
{
    struct db_retained *r = &f->wal.retained;

    while (r->first_free < r->count && r->pages[r->first_free].number != 0)
        r->first_free++;
    const uint32_t i = r->first_free;
    const struct db_page_place place = place_of(r, i, version.crc);
    sqlite3_mutex_enter(f->mutex);
    const struct db_pin *oldest = oldest_pin(f);
    const bool at_limit = i >= r->pages_max || i >= db_temp_working_bytes(r->temp) / DB_PAGE_BYTES;
    /* Despite the limit, there is room for one copy of each page of the oldest reader. */
    const bool within_one_copy = oldest && i < oldest->at.page_count;
    int rc = at_limit && !within_one_copy ? ERR_FULL : 0;
    if (rc == 0 && i == r->cap)
        rc = table_grow(r);
    sqlite3_mutex_leave(f->mutex);
    if (rc == 0 && place.slot == DB_SLOT_RETAINED_FILE)
        rc = file_prepare(f, place.offset);
    if (rc == 0)
        rc = db_files_write(f, place.slot, page, DB_PAGE_BYTES, place.offset);
    if (rc)
        return rc;
    sqlite3_mutex_enter(f->mutex);
    ASSERT(i <= r->count);
    version.bucket = r->pages[i].bucket;
    version.check = check_of(&version);
    r->pages[i] = version;
    if (i == r->count)
        r->count++;
    r->added++;
    bucket_add(r, i);
    sqlite3_mutex_leave(f->mutex);
    PROBE(PAGE_RETAINED, true);
    return 0;
}

/* Expires the oldest of all pins, or the oldest that sees the version. Returns true if the version
 * is still needed. */
static bool oldest_expire(struct db_files *f, const struct db_retained_page *version, bool of_all,
                          int reason)
{
    sqlite3_mutex_enter(f->mutex);
    struct db_pin *pin = pin_of(f, version);
    if (pin && of_all)
        pin = least_needed_pin(f);
    if (pin)
        pin_expire(pin);
    const bool ends_reader = pin && !pin->leased;
    const bool needed = pin_of(f, version) != NULL;
    sqlite3_mutex_leave(f->mutex);
    if (ends_reader)
        env_warn(f->env, "db",
                 "ended the oldest query or backup: its older versions of pages cannot be kept: %s",
                 reason == ERR_FULL ? "they have reached their limit" : err_text_of(reason));
    return needed;
}

/* Stores a version. If there is no room, first frees the versions that no pin sees, and then expires
 * pins until the version fits or is not needed any more. Returns the result of the last attempt. */
static int version_store_making_room(struct db_files *f, const struct db_retained_page *version,
                                     const uint8_t *page)
{
    for (bool has_swept = false;; has_swept = true) {
        const int rc = version_store(f, *version, page);
        if (rc == 0)
            return 0;
        bool needed = true;
        if (has_swept)
            needed = oldest_expire(f, version, true, rc);
        const uint32_t slots = f->wal.retained.count;
        const uint32_t freed = slots - sweep(f);
        /* With so little room, nearly each further page would need a sweep of its own. */
        if (needed && freed > 0 && freed < slots / SWEEP_STEP)
            needed = oldest_expire(f, version, true, rc);
        if (!needed)
            return rc;
    }
}

/* Keeps the version that the page has in the state `view`, for the pins before state `until`. */
static int version_retain(struct db_files *f, uint32_t number, uint64_t view, uint64_t until)
{
    struct db_retained *r = &f->wal.retained;
    struct db_retained_page version = {.until = until, .number = number};
    uint8_t page[DB_PAGE_BYTES];
    struct db_version found;

    sqlite3_mutex_enter(f->mutex);
    (void)db_page_sums_find(&f->wal.sums, view, number, &found);
    version.from = retained_until(r, number);
    if (found.position > version.from)
        version.from = found.position;
    const struct db_pin before = {.files = f, .at = {version.from, number}, .is_bulk = true};
    bool needed = number != DB_LOCK_PAGE && pin_of(f, &version);
    sqlite3_mutex_leave(f->mutex);
    int rc = needed ? db_pin_read(&before, number, page, &version.crc) : 0;
    while (needed && rc) /* the version is unreadable, so all pins that see it expire */
        needed = oldest_expire(f, &version, false, rc);
    if (needed)
        rc = version_store_making_room(f, &version, page);
    return rc == ERR_IO ? rc : 0;
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

/* Returns the page of the frame at this position, and in *previous the position of the version that it
 * replaces. Returns 0 if the tables are damaged, so that it is unknown what the pins lose. */
static uint32_t frame_get(struct db_files *f, uint64_t position, uint64_t *previous)
{
    const struct db_page_sums *s = &f->wal.sums;

    sqlite3_mutex_enter(f->mutex);
    const uint32_t frame = (uint32_t)(position - s->dropped), number = db_page_sums_page(s, frame);
    const bool damaged = !db_page_sums_previous(s, frame, previous);
    while (damaged && oldest_pin(f))
        pin_expire(oldest_pin(f));
    sqlite3_mutex_leave(f->mutex);
    return damaged ? 0 : number;
}

/* A restart of the WAL begins with this call, so it cannot remove the frames that another lane is
 * visiting here. */
int db_retained_advance(struct db_files *f, struct db_position to)
{
    struct db_retained *r = &f->wal.retained;
    int rc = 0;

    sqlite3_mutex_enter(r->changing);
    sqlite3_mutex_enter(f->mutex);
    const struct db_position from = r->through;
    ASSERT(f->wal.sums.dropped <= from.frames);
    if (to.frames <= from.frames)
        to = from;
    r->through = to;
    const bool pinned = oldest_pin(f) != NULL;
    sqlite3_mutex_leave(f->mutex);
    if (r->cap > 0 && (!pinned || r->added > r->count / 8))
        (void)sweep(f);
    uint32_t highest = from.page_count;
    for (uint64_t at = from.frames + 1; pinned && rc == 0 && at <= to.frames; at++) {
        uint64_t previous;
        const uint32_t number = frame_get(f, at, &previous);
        highest = number > highest ? number : highest;
        rc = number ? version_retain(f, number, previous, at) : 0;
    }
    for (; pinned && rc == 0 && highest > to.page_count; highest--) /* the file has shrunk */
        rc = version_retain(f, highest, to.frames, to.frames);
    sqlite3_mutex_leave(r->changing);
    return rc;
}

void db_retained_trim(struct db_files *f)
{
    struct db_retained *r = &f->wal.retained;

    if (sqlite3_mutex_try(r->changing) != SQLITE_OK)
        return;
    sqlite3_mutex_enter(f->mutex);
    const bool unused = (r->cap > 0 || f->stores[DB_SLOT_RETAINED_FILE].file) && !oldest_pin(f);
    sqlite3_mutex_leave(f->mutex);
    if (unused)
        (void)sweep(f);
    sqlite3_mutex_leave(r->changing);
}

int db_retained_init(struct db_files *f, struct db_temp *temp, const struct db_config *config)
{
    enum { LIMIT_SHARE = 8 };
    uint64_t memory_bytes = config->limits.retained_bytes / LIMIT_SHARE;

    ASSERT(!f->wal.retained.changing);
    memory_bytes = min_u64(memory_bytes, db_memory_plan(config)->older_pages);
    if (config->share_bytes && memory_bytes > config->share_bytes)
        memory_bytes = config->share_bytes;
    f->wal.retained = (struct db_retained){
        .changing = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST),
        .temp = temp,
        .memory_pages = temp->dir[0] ? (uint32_t)(memory_bytes / DB_PAGE_BYTES) : UINT32_MAX,
        .pages_max = (uint32_t)(config->limits.retained_bytes / DB_PAGE_BYTES)};
    f->stores[DB_SLOT_RETAINED].exists = true;
    return f->wal.retained.changing ? 0 : ERR_NOMEM;
}

void db_retained_fini(struct db_files *f)
{
    if (!f->wal.retained.changing)
        return;
    ASSERT(list_empty(&f->wal.pins));
    db_retained_trim(f);
    sqlite3_mutex_free(f->wal.retained.changing);
}
