/* db_versions.c — gives librqlite the pages of the database as of an earlier entry, and tells it
 * which pages have changed since (docs/internals/programs.md).
 *
 *   changed_at[page]   the last transaction that changed it; complete for those after `from`
 *   ring               former content, oldest first; complete for transactions after `floor`
 *
 * The ring serves the snapshots that have no lease on this node (db_lease.c).
 * internals/storage.md, "Hard state" explains why both exist.
 *
 * Both contain commit numbers, because the leader notes a change before its entry has an index. A
 * version is the index of a transaction, so it contains a change if it is not below that number.
 *
 * Lane APPLY notes a change before it is published. So a reader that first fixes its position in
 * the WAL, and then finds no change after its version, reads the right content. A noted change may
 * never be published; that only makes a page look changed.
 *
 * Both are verified when they are used. Damage costs only the former versions, as if they had
 * become too old, so it needs no repair. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>

static struct db_former_page *ring_at(const struct db_versions *v, uint32_t i)
{
    ASSERT(i < v->cap);
    return &v->ring[(v->first + i) % v->cap];
}

static uint64_t check_of(const struct db_former_page *p)
{
    return p->index ^ p->sum ^ p->number;
}

static void ring_drop_damaged(struct db_versions *v)
{
    env_error(v->env, "store", "a former version of a page is damaged in memory: all are dropped");
    v->count = 0;
    v->floor = v->noted > v->floor ? v->noted : v->floor;
}

/* Verifies the elements that ring_after visits, without their pages. */
static void ring_verify(struct db_versions *v, uint64_t index)
{
    for (uint32_t i = v->count; i > 0 && v->count > 0; i--) {
        const struct db_former_page *p = ring_at(v, i - 1);
        if (p->check != check_of(p))
            ring_drop_damaged(v);
        else if (p->index <= index)
            return;
    }
}

/* Returns the position of the first element whose entry is after this one. */
static uint32_t ring_after(const struct db_versions *v, uint64_t index)
{
    uint32_t i = v->count;

    while (i > 0 && ring_at(v, i - 1)->index > index)
        i--;
    return i;
}

/* ---- noting changes -------------------------------------------------------------------------- */

void db_versions_reset(struct db *d)
{
    struct db_versions *v = &d->versions;

    for (uint32_t i = 0; v->ring && i < v->cap; i++)
        mem_free(v->ring[i].bytes);
    mem_free(v->ring);
    mem_free(v->changed_at);
    v->ring = NULL;
    v->changed_at = NULL;
    v->first = v->count = v->page_cap = 0;
    v->cap = (uint32_t)min_u64(d->config.limits.former_pages,
                               db_memory_plan(&d->config)->older_pages / DB_PAGE_BYTES);
    v->env = d->env;
    v->from = v->floor = v->noted = d->view.state.last_index;
    atomic_store(&v->published, d->view.state.last_index);
}

void db_versions_keep(struct db *d)
{
    sqlite3_mutex_enter(d->versions.mutex);
    d->versions.keeps_pages = true;
    sqlite3_mutex_leave(d->versions.mutex);
}

static void changed_at_set(struct db_versions *v, uint32_t number, uint64_t index)
{
    if (number >= v->page_cap) {
        const size_t cap = (size_t)number + number / 2 + 256;
        uint64_t *grown = mem_realloc(v->changed_at, mem_array_bytes(cap, sizeof(*grown)));
        if (!grown) {
            v->from = v->floor = index;
            return;
        }
        memset(grown + v->page_cap, 0, (cap - v->page_cap) * sizeof(*grown));
        v->changed_at = grown;
        v->page_cap = (uint32_t)cap;
    }
    v->changed_at[number] = index << 1 | (uint64_t)__builtin_parityll(index);
}

/* An element of changed_at has an even number of bits set, unless it is damaged. */
static bool may_have_changed(const struct db_versions *v, uint32_t number, uint64_t after)
{
    return number < v->page_cap &&
           (v->changed_at[number] >> 1 > after || __builtin_parityll(v->changed_at[number]));
}

/* Returns a new last element with room for a page; NULL: memory is short. */
static struct db_former_page *ring_push(struct db_versions *v, bool may_grow)
{
    if (!v->ring)
        v->ring = mem_zalloc(mem_array_bytes(v->cap, sizeof(*v->ring)));
    if (!v->ring)
        return NULL;
    if (v->count == v->cap && ring_at(v, 0)->check != check_of(ring_at(v, 0)))
        ring_drop_damaged(v);
    if (v->count == v->cap) {
        v->floor = ring_at(v, 0)->index > v->floor ? ring_at(v, 0)->index : v->floor;
        v->first = (v->first + 1) % v->cap;
        v->count--;
    }
    struct db_former_page *p = ring_at(v, v->count);
    if (!p->bytes && may_grow)
        p->bytes = mem_alloc(DB_PAGE_BYTES);
    if (!p->bytes)
        return NULL;
    v->count++;
    return p;
}

void db_versions_note(struct db *d, const struct db_replicated *before, uint32_t number,
                      const uint8_t *old)
{
    struct db_versions *v = &d->versions;
    const uint64_t index = db_commit_number(before);

    sqlite3_mutex_enter(v->mutex);
    v->noted = index;
    changed_at_set(v, number, index);
    struct db_former_page *p =
        old && v->keeps_pages ? ring_push(v, !mem_budget_is_short(d->config.budget)) : NULL;
    if (p) {
        *p = (struct db_former_page){.bytes = memcpy(p->bytes, old, DB_PAGE_BYTES),
                                     .index = index,
                                     .sum = before->files[DB_SET_MAIN].sum,
                                     .number = number,
                                     .crc = crc32c(0, old, DB_PAGE_BYTES)};
        p->check = check_of(p);
    } else if (old) {
        v->floor = index;
    }
    sqlite3_mutex_leave(v->mutex);
}

/* With auto_vacuum, many small transactions shorten the file, so their pages are kept too. */
int db_versions_note_size(struct db *d, const struct db_replicated *before, struct db_position base,
                          uint32_t page_count)
{
    struct db_versions *v = &d->versions;
    const uint64_t index = db_commit_number(before);
    uint8_t old[DB_PAGE_BYTES];
    int rc = 0;

    if (page_count >= base.page_count)
        return 0;
    sqlite3_mutex_enter(v->mutex);
    const bool keeps = v->keeps_pages && base.page_count - page_count < v->cap;
    for (uint32_t number = base.page_count; !keeps && number > page_count; number--)
        changed_at_set(v, number, index);
    if (!keeps)
        v->floor = index;
    sqlite3_mutex_leave(v->mutex);
    for (uint32_t number = base.page_count; keeps && rc == 0 && number > page_count; number--) {
        if (number == DB_LOCK_PAGE)
            continue;
        rc = db_wal_read(&d->files, base, number, old, NULL);
        if (rc == 0)
            db_versions_note(d, before, number, old);
    }
    return rc;
}

void db_versions_rewind(struct db *d)
{
    struct db_versions *v = &d->versions;
    const uint64_t index = d->view.state.last_index;

    sqlite3_mutex_enter(v->mutex);
    ring_verify(v, index);
    v->count = ring_after(v, index);
    v->noted = index;
    v->floor = v->floor < index ? v->floor : index;
    v->from = v->from < index ? v->from : index;
    sqlite3_mutex_leave(v->mutex);
}

/* ---- what has changed ------------------------------------------------------------------------ */

uint32_t db_versions_next_changed(struct db *d, uint64_t version, uint32_t number, uint32_t last)
{
    struct db_versions *v = &d->versions;

    sqlite3_mutex_enter(v->mutex);
    while (version >= v->from && number <= last && !may_have_changed(v, number, version))
        number++;
    sqlite3_mutex_leave(v->mutex);
    return number;
}

enum match { MATCH_NO, MATCH_POSSIBLE, MATCH_VERIFIED };

/* Finds out if the client's version is one of this database. Only the checksum verifies that: after
 * a forced recovery, or a start from a copy of the directory, an index is used again. */
static enum match version_match(struct db_versions *v, const struct wire_version *known,
                                const struct wire_version *now)
{
    const bool current = known->index >= atomic_load(&v->published);

    ring_verify(v, known->index);
    if (!wire_version_same_database(known, now) || known->index > now->index ||
        (!current && known->index < v->from))
        return MATCH_NO;
    if (known->sum == 0 || (!current && known->index < v->floor))
        return MATCH_POSSIBLE;
    const uint32_t next = current ? v->count : ring_after(v, known->index);
    /* An element of the ring has the checksum that the file had before its transaction. */
    const uint64_t sum = next < v->count ? ring_at(v, next)->sum : now->sum;
    return known->sum == sum ? MATCH_VERIFIED : MATCH_NO;
}

static void changes_put(const struct db_versions *v, const struct wire_version *known,
                        const struct wire_version *now, struct buf *out)
{
    if (known->index >= atomic_load(&v->published))
        return;
    for (uint32_t i = ring_after(v, known->index); i < v->count; i++)
        if (ring_at(v, i)->index <= now->index)
            db_append_u32(out, ring_at(v, i)->number);
}

/* Returns the first page from `number` on that may have changed after that index; `end` if there is
 * none before it. */
static uint32_t changed_next(struct db_versions *v, uint64_t after, uint32_t number, uint32_t end)
{
    enum { STEP_PAGES = 16384 }; /* lane APPLY waits for no more than one step */

    for (bool found = false; !found && number < end;) {
        sqlite3_mutex_enter(v->mutex);
        const bool all = after == 0 || after < v->from;
        for (uint32_t i = 0; !found && number < end && i < STEP_PAGES; i++) {
            found = number != DB_LOCK_PAGE && (all || may_have_changed(v, number, after));
            if (!found)
                number++;
        }
        sqlite3_mutex_leave(v->mutex);
    }
    return number < end ? number : end;
}

/* For a version that is older than the ring. Its work grows with the database. */
static void changes_search(struct db_versions *v, uint64_t after, uint32_t page_count,
                           struct buf *out)
{
    const uint32_t end = page_count + 1;

    for (uint32_t number = 1; !out->failed; number++) {
        number = changed_next(v, after, number, end);
        if (number == end)
            return;
        db_append_u32(out, number);
    }
}

int db_pages_sync(struct db *d, const struct wire_pages_request *q, const struct wire_version *now,
                  bool may_wait, struct buf *out)
{
    const struct wire_version *known = &q->version;
    struct db_versions *v = &d->versions;
    struct wire_pages_reply reply = {.format = q->format, .version = *now};
    struct buf list;

    if (may_wait)
        sqlite3_mutex_enter(v->mutex);
    else if (sqlite3_mutex_try(v->mutex) != SQLITE_OK)
        return ERR_BUSY;
    /* The list of changed pages usually comes from the ring. For an older version that a lease has
     * verified, a slow search of changed_at finds them. Otherwise all pages count as changed. */
    const bool searches = known->index < v->floor && known->sum != now->sum &&
                          version_match(v, known, now) == MATCH_POSSIBLE &&
                          db_lease_verifies(&d->files, known);
    if (searches && !may_wait) {
        sqlite3_mutex_leave(v->mutex);
        return ERR_BUSY;
    }
    if (q->operation == WIRE_PAGES_SYNC)
        db_lease_take(&d->files, q->lease_id, &reply.version);
    else if (q->operation == WIRE_PAGES_LOCK)
        db_lease_release(&d->files, q->lease_id);
    const bool follows = version_match(v, known, &reply.version) == MATCH_VERIFIED;
    buf_init(&list, 4 * WIRE_PAGES_CHANGED_MAX);
    if (follows)
        changes_put(v, known, &reply.version, &list);
    reply.flags = v->keeps_pages ? 0 : WIRE_PAGES_VERSIONS_BEGUN;
    if (db_settings_published(&d->files).real_digits == FILE_DIGITS_SHORT)
        reply.flags |= WIRE_PAGES_SHORT_DIGITS;
    v->keeps_pages = true;
    sqlite3_mutex_leave(v->mutex);
    if (searches)
        changes_search(v, known->index, reply.version.page_count, &list);
    if (!(follows || searches) || list.failed)
        reply.flags |= WIRE_PAGES_ALL_CHANGED;
    wire_pages_reply_put(out, &reply);
    if (!list.failed)
        (void)buf_append_slice(out, buf_slice(&list));
    buf_fini(&list);
    return 0;
}

/* ---- pages ----------------------------------------------------------------------------------- */

enum source { SOURCE_FILE, SOURCE_RING, SOURCE_NONE };

/* The first change of the page after that version has kept its content in the ring. Without such a
 * change, the file still has that content. The caller holds the mutex. */
static enum source ring_find(struct db_versions *v, uint64_t index, uint32_t number, uint8_t *page)
{
    ring_verify(v, index);
    if (index < v->floor || index < v->from)
        return SOURCE_NONE;
    for (uint32_t i = ring_after(v, index); i < v->count; i++) {
        const struct db_former_page *former = ring_at(v, i);
        if (former->number != number)
            continue;
        memcpy(page, former->bytes, DB_PAGE_BYTES);
        if (crc32c(0, page, DB_PAGE_BYTES) == former->crc)
            return SOURCE_RING;
        ring_drop_damaged(v);
        return SOURCE_NONE;
    }
    return SOURCE_FILE;
}

/* Returns where the page of that version is. RING: it was copied to `page`. */
static enum source page_find(struct db_versions *v, uint64_t index, uint32_t number, uint8_t *page)
{
    enum source source = SOURCE_FILE;

    if (index >= atomic_load(&v->published))
        return source;
    sqlite3_mutex_enter(v->mutex);
    if (index < v->from || may_have_changed(v, number, index))
        source = ring_find(v, index, number, page);
    sqlite3_mutex_leave(v->mutex);
    return source;
}

struct version_read { /* of one request */
    struct db_versions *versions;
    const struct wire_pages_request *request;
    struct db_pin pin;
    bool known; /* the version may be one of this database */
};

/* Returns 0; ERR_NOT_FOUND: that version of the page is not kept; an error of db_pin_read. */
static int page_read(const struct version_read *r, uint32_t number, uint8_t *page)
{
    if (!r->known)
        return ERR_NOT_FOUND;
    if (!r->pin.leased) { /* then the pin is at the published state, which may be newer */
        const enum source source = page_find(r->versions, r->request->version.index, number, page);
        if (source == SOURCE_RING)
            return 0;
        if (source == SOURCE_NONE)
            return ERR_NOT_FOUND;
    }
    const int rc = db_pin_read(&r->pin, number, page, NULL);
    return rc == ERR_EOF || rc == ERR_ABORTED ? ERR_NOT_FOUND : rc;
}

static int pages_put(const struct version_read *r, struct buf *out)
{
    enum { ELEMENT_BYTES = 4 + DB_PAGE_BYTES };
    const struct wire_pages_request *q = r->request;

    wire_pages_reply_put(out,
                         &(struct wire_pages_reply){.format = q->format, .version = q->version});
    if (!r->known || out->failed)
        return 0;
    size_t count = q->list.len / 4, room = (out->max_bytes - buf_len(out)) / ELEMENT_BYTES;
    count = count < room ? count : room;
    /* One allocation instead of repeated growth. */
    (void)!buf_reserve(out, count * ELEMENT_BYTES);
    for (size_t i = 0; i < count; i++) {
        const uint32_t number = get_u32(q->list.data + 4 * i);
        uint8_t *element = buf_reserve(out, ELEMENT_BYTES);
        int rc = element ? page_read(r, number, element + 4) : ERR_NOMEM;
        if (rc && rc != ERR_NOT_FOUND)
            return rc;
        put_u32(element, number);
        buf_commit(out, rc == 0 ? ELEMENT_BYTES : 0);
    }
    return 0;
}

/* Appends the reply to a COMPARE: number and digest of each page that may have changed since
 * since_index, as many as fit. A page that is no longer kept gets a digest of zeros. */
static int digests_put(const struct version_read *r, struct buf *out)
{
    enum { ELEMENT_BYTES = 4 + WIRE_PAGE_DIGEST_BYTES, HEAD_BYTES = 64, RANGE_PAGES = 1 << 22 };
    const struct wire_pages_request *q = r->request;
    const uint64_t after = r->known && q->since_index <= q->version.index ? q->since_index : 0;
    const size_t room = (out->max_bytes - HEAD_BYTES) / ELEMENT_BYTES;
    struct wire_pages_reply reply = {.format = q->format, .version = q->version};
    uint32_t numbers[WIRE_PAGES_COMPARE_MAX], count = 0;
    uint32_t next = q->first_page ? q->first_page : 1, end = q->version.page_count + 1;

    ASSERT(out->max_bytes >= HEAD_BYTES + ELEMENT_BYTES);
    if (next < end && end - next > RANGE_PAGES)
        end = next + RANGE_PAGES;
    next = changed_next(r->versions, after, next, end);
    while (next < end && count < WIRE_PAGES_COMPARE_MAX && count < room) {
        numbers[count++] = next;
        next = changed_next(r->versions, after, next + 1, end);
    }
    reply.next_page = next <= q->version.page_count ? next : 0;
    wire_pages_reply_put(out, &reply);
    for (uint32_t i = 0; i < count; i++) {
        uint8_t page[DB_PAGE_BYTES], element[ELEMENT_BYTES] = {0};
        int rc = page_read(r, numbers[i], page);
        if (rc && rc != ERR_NOT_FOUND)
            return rc;
        put_u32(element, numbers[i]);
        if (rc == 0)
            wire_page_digest(page, element + 4);
        (void)buf_append(out, element, sizeof(element));
    }
    return 0;
}

int db_pages_read(struct db_reader *r, const struct wire_pages_request *q,
                  const struct wire_version *now, struct buf *out, struct err_text *why)
{
    struct db_versions *v = &r->db->versions;
    struct version_read read = {.versions = v, .request = q};

    ASSERT(r->phase == DB_READER_IDLE);
    ASSERT(!r->holds);
    sqlite3_mutex_enter(v->mutex);
    read.known = version_match(v, &q->version, now) != MATCH_NO;
    v->keeps_pages = true;
    sqlite3_mutex_leave(v->mutex);
    if (!read.known || !db_lease_pin(&read.pin, &r->db->files, q->lease_id, &q->version))
        db_pin_begin(&read.pin, &r->db->files);
    int rc = q->operation == WIRE_PAGES_COMPARE ? digests_put(&read, out) : pages_put(&read, out);
    db_pin_end(&read.pin);
    return rc ? err_set(why, rc, "%s", err_text_of(rc)) : 0;
}

void db_pages_expire(struct db *d)
{
    if (!d->keys.files.shm[0])
        return; /* replacing the main file has failed */
    db_context_query(0);
    db_lease_expire(&d->files);
    db_retained_trim(&d->files);
    db_context_idle();
}
