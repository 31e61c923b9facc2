/* db_page_table.c — the checksum and the place of each version of each page of a replicated file
 * (internals/replication.md, "Each page is verified against its version").
 *
 *   pages[7] ─► older[9] ─► older[4]        the versions of page 7, from new to old
 *
 * Each record has a check, so a flipped bit cannot lead to an intact older version. SQLite's writer finds
 * a page through the WAL index, and this table tells independently whether that is the right frame. So a
 * read fails if the page, the WAL index or the table is damaged. */
#include "db_int.h"

enum { ELEMENTS_MAX = INT32_MAX };

/* ---- records --------------------------------------------------------------------------------- */

/* Each bit of the fields changes one bit of the check. */
static uint16_t check_of(const struct db_page_record *r, const struct db_older_record *o)
{
    uint64_t bits = r->crc ^ r->place ^ r->older ^ r->position_low ^ r->position_high;

    if (o)
        bits ^= o->number ^ ((uint64_t)o->until << 8 | o->role);
    return (uint16_t)(bits ^ bits >> 16 ^ bits >> 32 ^ bits >> 48);
}

/* element: of `older`; 0: the newest version of the page. */
static struct db_page_record *record_at(const struct db_page_table *t, uint32_t number,
                                        uint32_t element)
{
    ASSERT(element != 0 || number < t->page_cap);
    return element ? &t->older[element].record : &t->pages[number];
}

static void record_seal(const struct db_page_table *t, uint32_t number, uint32_t element)
{
    struct db_page_record *r = record_at(t, number, element);

    r->check = check_of(r, element ? &t->older[element] : NULL);
}

static bool record_get(struct db_page_table *t, uint32_t number, uint32_t element,
                       struct db_version *out)
{
    t->is_damaged |= element > t->older_end || (element == 0 && number >= t->page_cap);
    if (t->is_damaged)
        return false;
    const struct db_page_record *r = record_at(t, number, element);
    const struct db_older_record *o = element ? &t->older[element] : NULL;
    t->is_damaged = r->check != check_of(r, o) || (o && o->number != number);
    *out = (struct db_version){.position = (uint64_t)r->position_high << 32 | r->position_low,
                               .until = o ? o->until : UINT64_MAX,
                               .number = number,
                               .crc = r->crc,
                               .place = r->place,
                               .older = element,
                               .role = o ? (enum db_role)o->role : DB_CURRENT};
    return !t->is_damaged;
}

/* Writes the record of v, at v->older. before: the element with the version before it. */
static void record_put(struct db_page_table *t, const struct db_version *v, uint32_t before)
{
    ASSERT(v->position >> 48 == 0);
    ASSERT(v->older != 0 || v->role == DB_CURRENT);
    if (v->older)
        t->older[v->older] = (struct db_older_record){
            .number = v->number, .until = v->until & (UINT64_MAX >> 8), .role = v->role};
    *record_at(t, v->number, v->older) =
        (struct db_page_record){.crc = v->crc,
                                .place = v->place,
                                .older = before,
                                .position_low = (uint32_t)v->position,
                                .position_high = (uint16_t)(v->position >> 32)};
    record_seal(t, v->number, v->older);
}

static uint32_t element_before(const struct db_page_table *t, const struct db_version *v)
{
    return record_at(t, v->number, v->older)->older;
}

/* change: 1, or -1 for a version that is removed. */
static void version_count(struct db_page_table *t, const struct db_version *v, int change)
{
    const uint32_t in_pool = v->place == DB_IN_POOL ? (uint32_t)change : 0;

    t->in_pool += in_pool;
    t->in_spill_file += v->place >= DB_IN_SPILL_FILE ? (uint32_t)change : 0;
    if (v->role == DB_RETAINED) {
        t->retained += (uint32_t)change;
        t->retained_in_pool += in_pool;
    }
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* Returns the table with an element `at`; NULL: memory is short. New elements are zeros. */
static void *table_grow(void *table, uint32_t *cap, size_t element_bytes, uint32_t at)
{
    if (at < *cap)
        return table;
    const uint64_t count = (uint64_t)at + at / 8 + 64;
    uint8_t *grown =
        count <= ELEMENTS_MAX ? mem_realloc(table, mem_array_bytes(count, element_bytes)) : NULL;
    if (!grown)
        return NULL;
    memset(grown + *cap * element_bytes, 0, (count - *cap) * element_bytes);
    *cap = (uint32_t)count;
    return grown;
}

static bool pages_reserve(struct db_page_table *t, uint32_t number)
{
    struct db_page_record *pages = table_grow(t->pages, &t->page_cap, sizeof(*pages), number);

    t->pages = pages ? pages : t->pages;
    return pages != NULL;
}

/* Returns a free element of `older`; 0: memory is short, or the table is damaged. */
static uint32_t element_take(struct db_page_table *t)
{
    uint32_t element = t->first_free;
    struct db_version unused;

    if (element != 0) {
        if (!record_get(t, 0, element, &unused))
            return 0;
        t->first_free = t->older[element].record.older;
    } else {
        struct db_older_record *older =
            table_grow(t->older, &t->older_cap, sizeof(*older), t->older_end + 1);
        if (!older)
            return 0;
        t->older = older;
        element = ++t->older_end;
    }
    t->older_count++;
    return element;
}

static void element_free(struct db_page_table *t, uint32_t element)
{
    record_put(t, &(struct db_version){.older = element}, t->first_free);
    t->first_free = element;
    t->older_count--;
}

void db_page_table_fini(struct db_page_table *t)
{
    mem_free(t->pages);
    mem_free(t->older);
    mem_free(t->frames);
    *t = (struct db_page_table){.pages = NULL};
}

/* ---- versions -------------------------------------------------------------------------------- */

int db_page_table_set(struct db_page_table *t, uint32_t number, uint32_t crc, uint32_t place)
{
    const struct db_version v = {.number = number, .crc = crc, .place = place};

    if (!pages_reserve(t, number))
        return ERR_NOMEM;
    ASSERT(t->pages[number].place == DB_NOWHERE);
    record_put(t, &v, 0);
    version_count(t, &v, 1);
    return 0;
}

bool db_page_table_find(struct db_page_table *t, uint64_t view, uint32_t number,
                        struct db_version *out)
{
    for (uint32_t element = 0; number < t->page_cap && record_get(t, number, element, out);) {
        if (out->position <= view && view < out->until)
            return true;
        element = element_before(t, out);
        if (element == 0 || out->position <= view)
            break;
    }
    *out = (struct db_version){.number = number};
    return !t->is_damaged;
}

bool db_page_table_older(struct db_page_table *t, uint32_t element, struct db_version *out)
{
    return element != 0 && element <= t->older_end &&
           record_get(t, t->older[element].number, element, out) && out->number != 0;
}

bool db_page_table_before(struct db_page_table *t, struct db_version *v)
{
    return v->number < t->page_cap && element_before(t, v) != 0 &&
           record_get(t, v->number, element_before(t, v), v);
}

void db_page_table_update(struct db_page_table *t, const struct db_version *v)
{
    struct db_version old;

    if (!record_get(t, v->number, v->older, &old))
        return;
    ASSERT(old.position == v->position);
    version_count(t, &old, -1);
    record_put(t, v, element_before(t, &old));
    version_count(t, v, 1);
}

/* Moves `old` to a new element, and writes `next` in its place. Returns that element; 0: it has failed. */
static uint32_t version_replace(struct db_page_table *t, struct db_version old,
                                struct db_version next)
{
    const uint32_t before = element_before(t, &old);

    next.older = old.older;
    next.until = old.until;
    old.older = element_take(t);
    old.until = next.position;
    if (old.older == 0)
        return 0;
    record_put(t, &old, before);
    record_put(t, &next, old.older);
    return old.older;
}

int db_page_table_cut(struct db_page_table *t, uint32_t number, uint64_t position,
                      uint32_t *element)
{
    struct db_version old;

    *element = 0;
    if (!db_page_table_find(t, position, number, &old) || old.place == DB_NOWHERE)
        return 0;
    *element = version_replace(t, old, (struct db_version){.position = position, .number = number});
    return *element != 0 || t->is_damaged ? 0 : ERR_NOMEM;
}

void db_page_table_prune(struct db_page_table *t, uint32_t element)
{
    struct db_version newer;
    struct db_version v;

    if (!db_page_table_older(t, element, &v) || v.role != DB_DROPPED ||
        !record_get(t, v.number, 0, &newer))
        return;
    while (element_before(t, &newer) != 0 &&
           record_get(t, newer.number, element_before(t, &newer), &v)) {
        if (v.role != DB_DROPPED) {
            newer = v;
            continue;
        }
        ASSERT(v.place == DB_NOWHERE);
        record_put(t, &newer, element_before(t, &v));
        element_free(t, v.older);
    }
}

/* ---- frames ---------------------------------------------------------------------------------- */

int db_page_table_push(struct db_page_table *t, uint32_t number, uint32_t crc, uint32_t place)
{
    const struct db_version v = {
        .position = t->dropped + t->frame_count + 1, .number = number, .crc = crc, .place = place};
    struct db_frame *frames =
        table_grow(t->frames, &t->frame_cap, sizeof(*frames), t->frame_count + 1);
    struct db_version old;
    uint32_t replaced = 0;

    t->frames = frames ? frames : t->frames;
    if (!frames || !pages_reserve(t, number))
        return ERR_NOMEM;
    if (!record_get(t, number, 0, &old))
        return ERR_CORRUPT;
    const bool is_new_page =
        old.position == 0 && old.place == DB_NOWHERE && element_before(t, &old) == 0;
    if (is_new_page)
        record_put(t, &v, 0);
    else if ((replaced = version_replace(t, old, v)) == 0)
        return t->is_damaged ? ERR_CORRUPT : ERR_NOMEM;
    version_count(t, &v, 1);
    frames[++t->frame_count] = (struct db_frame){.number = number, .replaced = replaced};
    return 0;
}

bool db_page_table_pop(struct db_page_table *t, struct db_version *out)
{
    ASSERT(t->frame_count > 0);
    const uint64_t position = t->dropped + t->frame_count;
    const uint32_t number = t->frames[t->frame_count--].number;
    struct db_version old = {.number = number};

    if (!record_get(t, number, 0, out))
        return false;
    const uint32_t element = element_before(t, out);
    t->is_damaged = out->position != position;
    if (t->is_damaged || (element != 0 && !record_get(t, number, element, &old)))
        return false;
    const uint32_t before = element ? element_before(t, &old) : 0;
    old.older = 0;
    record_put(t, &old, before);
    if (element != 0)
        element_free(t, element);
    version_count(t, out, -1);
    return true;
}

/* The tables of a large transaction are freed, unless other versions still use them. */
void db_page_table_drop_frames(struct db_page_table *t, uint32_t count)
{
    enum { KEPT_ELEMENTS = 2 * WAL_REGION_FRAMES };

    ASSERT(count <= t->frame_count);
    t->dropped += count;
    t->frame_count -= count;
    if (t->frame_count > 0)
        memmove(t->frames + 1, t->frames + 1 + count, t->frame_count * sizeof(*t->frames));
    if (t->frame_count == 0 && t->frame_cap > KEPT_ELEMENTS) {
        mem_free(t->frames);
        t->frames = NULL;
        t->frame_cap = 0;
    }
    if (t->older_count == 0 && t->older_cap > KEPT_ELEMENTS) {
        mem_free(t->older);
        t->older = NULL;
        t->older_cap = t->older_end = t->first_free = 0;
    }
}
