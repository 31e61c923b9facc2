/* snapshot_source.c — sends a snapshot as a sequence of chunks, while updates continue to change
 * it.
 *
 * A chunk contains page frames as in the journal, chained from 0. The last chunk contains only
 *
 *   | head of a frame: type 4, number: digest | head of a record | state |
 *
 * It is created when the current version of each page was sent. If an update changes a page, the
 * page is sent again. So at the end the receiver has all pages of one version. An increment has
 * the same form, without the pages that the receiver has from its parent.
 *
 * A summary of the receiver consists of frames for consecutive pages. Hash 0: it lacks the page.
 *
 *   | head of a frame: type 5, number: of the first page | salt u64 | hash u64 … |
 *
 * The answer is one frame. It has number 0 and size 0, except in the answer to the empty summary.
 * The number omits pages that overwrite those of an earlier transfer, because they need no space.
 *
 *   | head of a frame: type 6, number: bytes of pages to be sent | size of the snapshot u64 | */
#include "snapshot_store_int.h"
#include <rq/util/endian.h>

/* After each page was sent four times on average, the transfer is canceled. */
enum { ROUNDS_MAX = 4, ROUNDS_SPARE = 4096 };
enum { OMITTED_MAX = 1024 };

struct snapshot_source {
    struct list link;
    struct snapshot_store *store;        /* NULL: the stored snapshot was replaced */
    uint8_t *wanted[SNAPSHOT_SET_COUNT]; /* by page, from 0; 1: it still has to be sent */
    uint32_t count[SNAPSHOT_SET_COUNT];  /* pages of each set */
    uint64_t left, total;                /* wanted pages; all pages */
    uint64_t first_total;                /* all pages when the transfer began */
    uint64_t overwritten_bytes; /* of wanted pages for which the receiver has allocated space */
    uint32_t may_omit;          /* further damaged pages */
    uint64_t sent;              /* pages sent, including repeated ones */
    unsigned set;               /* position of the search for the next page … */
    uint32_t number;            /* … and its page number, from 0 */
    uint64_t parent_index;      /* of an increment; 0: a full transfer */
    bool selects;               /* increment_select has still to run */
    uint64_t start_index;       /* of the transfers that this one continues */
    uint32_t resumed_count;     /* pages of SNAPSHOT_MAIN that they have passed */
    bool has_left_main;         /* the search has reached its end */
};

static void want(struct snapshot_source *s, unsigned set, uint32_t number)
{
    ASSERT(number >= 1);
    if (number > s->count[set] || s->wanted[set][number - 1])
        return;
    s->wanted[set][number - 1] = 1;
    s->left++;
}

/* Adapt the tables to the current size of the stored snapshot. All new pages must be sent. */
static void resize(struct snapshot_source *s)
{
    s->total = 0;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        uint32_t old = s->count[i], count = s->store->now.metadata.set[i].page_count;
        uint8_t *wanted = mem_must_zalloc(count);
        for (uint32_t n = 0; n < old; n++) {
            if (n < count)
                wanted[n] = s->wanted[i][n];
            else
                s->left -= s->wanted[i][n];
        }
        mem_free(s->wanted[i]);
        s->wanted[i] = wanted;
        s->count[i] = count;
        for (uint32_t n = old; n < count; n++)
            if (n + 1 != snapshot_lock_page(s->store->now.metadata.set[i].page_bytes))
                want(s, i, n + 1);
        s->total += count;
    }
    ASSERT(s->left <= s->total);
}

static int source_begin(struct snapshot_store *store, uint32_t may_omit,
                        struct snapshot_source **out)
{
    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    if (store->now.number == 0)
        return ERR_NOT_FOUND;
    if (store->condition == SNAPSHOT_BAD_TABLES ||
        (store->condition == SNAPSHOT_BAD_PAGES && !may_omit))
        return ERR_CORRUPT;
    struct snapshot_source *s = mem_must_zalloc(sizeof(*s));
    s->store = store;
    s->may_omit = may_omit;
    list_push_back(&store->sends, &s->link);
    resize(s);
    s->first_total = s->total;
    *out = s;
    return 0;
}

int snapshot_source_begin(struct snapshot_store *store, struct snapshot_source **out)
{
    return source_begin(store, 0, out);
}

int snapshot_source_begin_damaged(struct snapshot_store *store, struct snapshot_source **out)
{
    return source_begin(store, OMITTED_MAX, out);
}

static int source_check(const struct snapshot_source *s, struct err_text *why)
{
    if (!s->store)
        return err_set(why, ERR_CANCELED, "the stored snapshot was replaced while it was sent");
    return s->store->poisoned ? err_set(why, ERR_IO, "%s", err_text_of(ERR_IO)) : 0;
}

/* ---- increments ------------------------------------------------------------------------------ */

/* Returns false only if page n, which counts from 0, had the same content at parent_index. The
 * table has 32 bits of each index, so the computed age is at most the true one. */
static bool may_have_changed(const struct snapshot_store *store, unsigned set, uint32_t n,
                             uint64_t parent_index)
{
    const uint64_t index = store->now.metadata.index;

    if (parent_index == 0 || parent_index > index || snapshot_is_damaged(store))
        return true;
    if (parent_index < store->now.tracked_from &&
        (parent_index < store->now.earlier_from || parent_index > store->now.earlier_to))
        return true;
    if (parent_index == index) /* the only case that is left with a table of version 1 */
        return false;
    const uint32_t age = (uint32_t)index - store->set[set].written[n];
    return age < index - parent_index;
}

uint64_t snapshot_bytes_since(const struct snapshot_store *store, uint64_t parent_index)
{
    const struct snapshot_metadata *m = &store->now.metadata;
    uint64_t bytes = 0;

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        for (uint32_t n = 0; n < m->set[i].page_count; n++)
            if (may_have_changed(store, i, n, parent_index))
                bytes += m->set[i].page_bytes;
    return bytes;
}

int snapshot_source_begin_since(struct snapshot_store *store, uint64_t parent_index,
                                struct snapshot_source **out)
{
    const int rc = source_begin(store, 0, out);

    if (rc)
        return rc;
    (*out)->parent_index = parent_index;
    (*out)->selects = true;
    return 0;
}

bool snapshot_source_resume(struct snapshot_source *s, uint64_t start_index, uint32_t page_count)
{
    ASSERT(s->selects);
    if (start_index < s->store->now.tracked_from || start_index > s->store->now.metadata.index)
        return false;
    s->start_index = start_index;
    s->number = s->resumed_count = page_count;
    return true;
}

uint32_t snapshot_source_passed(const struct snapshot_source *s)
{
    return s->has_left_main || s->left == 0 ? 0 : s->number + 1;
}

/* Stops wanting the pages that the parent has. That waits for the first chunk, because at the begin
 * an update may have written pages that the table in memory does not show yet. */
static void increment_select(struct snapshot_source *s)
{
    ASSERT(s->sent == 0);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        for (uint32_t n = 0; n < s->count[i]; n++) {
            const bool is_passed = i == SNAPSHOT_MAIN && n < s->resumed_count;
            const uint64_t index = is_passed ? s->start_index : s->parent_index;
            if (s->wanted[i][n] && !may_have_changed(s->store, i, n, index)) {
                s->wanted[i][n] = 0;
                s->left--;
            }
        }
    }
    s->selects = false;
}

/* ---- comparison ------------------------------------------------------------------------------ */

/* Stops wanting the pages for which the receiver has sent the right hash. A page that cannot be
 * read stays wanted; page_put reports it. */
static void hashes_compare(struct snapshot_source *s, const struct snapshot_frame *f,
                           const uint8_t *payload)
{
    uint32_t bytes = s->store->now.metadata.set[f->set].page_bytes;
    uint8_t *page = mem_must_alloc(bytes);
    uint64_t salt = get_u64(payload), number = f->number;

    ASSERT(s->sent == 0);
    for (size_t at = sizeof(salt); at < f->length && number <= s->count[f->set];
         at += SNAPSHOT_HASH_BYTES, number++) {
        uint64_t hash = get_u64(payload + at) & ~(uint64_t)SNAPSHOT_HASH_INCOMING;
        if (hash && s->wanted[f->set][number - 1] &&
            snapshot_page_salvage(s->store, f->set, (uint32_t)number, page) &&
            snapshot_page_hash(salt, page, bytes) == hash) {
            s->wanted[f->set][number - 1] = 0;
            s->left--;
        }
        if (s->wanted[f->set][number - 1] && (get_u64(payload + at) & SNAPSHOT_HASH_INCOMING))
            s->overwritten_bytes += bytes;
    }
    mem_free(page);
}

static int plan_put(const struct snapshot_source *s, bool known, struct buf *out)
{
    const struct snapshot_metadata *m = &s->store->now.metadata;
    uint8_t total[sizeof(uint64_t)];
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PLAN, .length = sizeof(total)};
    uint32_t chain = 0;

    for (unsigned i = 0; known && i < SNAPSHOT_SET_COUNT; i++)
        for (uint32_t n = 0; n < s->count[i]; n++)
            f.needed_bytes += s->wanted[i][n] ? m->set[i].page_bytes : 0;
    f.needed_bytes -= s->overwritten_bytes < f.needed_bytes ? s->overwritten_bytes : f.needed_bytes;
    put_u64(total, known ? snapshot_total_bytes(m) : 0);
    return snapshot_frame_append(out, &chain, &f, total);
}

int snapshot_source_compare(struct snapshot_source *s, struct slice summary, struct buf *out,
                            struct err_text *why)
{
    uint32_t chain = 0, pages = 0;
    int rc = source_check(s, why);

    buf_truncate(out, 0);
    if (rc || snapshot_is_applying(s->store))
        return rc;
    for (struct slice rest = summary; rest.len > 0;) {
        struct snapshot_frame f;
        const uint8_t *payload = snapshot_frame_take(&rest, &chain, &f);
        if (!payload || f.type != SNAPSHOT_FRAME_HASHES || f.number == 0 ||
            f.length <= SNAPSHOT_HASH_BYTES || f.length % SNAPSHOT_HASH_BYTES != 0 ||
            f.length / SNAPSHOT_HASH_BYTES - 1 > SNAPSHOT_SUMMARY_PAGES - pages)
            return err_set(why, ERR_PROTOCOL, "the summary of the receiver's pages is malformed");
        pages += f.length / SNAPSHOT_HASH_BYTES - 1;
        hashes_compare(s, &f, payload);
    }
    return plan_put(s, summary.len == 0, out);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

static int metadata_put(const struct snapshot_source *s, struct buf *out)
{
    const struct snapshot_store *store = s->store;
    const uint32_t *const sums[] = {store->set[0].sums, store->set[1].sums, store->set[2].sums};
    struct snapshot_head h = store->now;
    uint8_t frame[SNAPSHOT_FRAME_HEAD], head[SNAPSHOT_SECTOR];

    ASSERT(s->count[SNAPSHOT_MAIN] == h.metadata.set[SNAPSHOT_MAIN].page_count);
    h.is_v1 = true;
    h.parent_index = s->parent_index;
    snapshot_head_put(head, SNAPSHOT_HEAD_RECORD, &h);
    uint32_t crc = crc32c(0, head, sizeof(head));
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_METADATA,
                               .length = (uint32_t)(SNAPSHOT_SECTOR + h.metadata.state.len),
                               .digest = snapshot_digest(&h.metadata, sums),
                               .crc = crc32c(crc, h.metadata.state.data, h.metadata.state.len)};
    snapshot_frame_put(frame, 0, &f);
    (void)buf_append(out, frame, sizeof(frame));
    (void)buf_append(out, head, sizeof(head));
    return buf_append_slice(out, h.metadata.state);
}

/* Advance to the next page that must be sent; left must be > 0. */
static void search(struct snapshot_source *s)
{
    ASSERT(s->left > 0);
    for (;;) {
        if (s->number >= s->count[s->set]) {
            s->set = (s->set + 1) % SNAPSHOT_SET_COUNT;
            s->number = 0;
            s->has_left_main = true;
        } else if (s->wanted[s->set][s->number]) {
            return;
        } else {
            s->number++;
        }
    }
}

static int page_put(struct snapshot_source *s, struct buf *out, uint32_t *chain,
                    struct err_text *why)
{
    uint32_t bytes = s->store->now.metadata.set[s->set].page_bytes;
    uint8_t *at = buf_reserve(out, SNAPSHOT_FRAME_HEAD + (size_t)bytes);

    ASSERT(s->wanted[s->set][s->number]);
    if (!at)
        return out->failed;
    s->wanted[s->set][s->number] = 0;
    s->left--;
    const enum snapshot_set set = (enum snapshot_set)s->set;
    uint8_t *page = at + SNAPSHOT_FRAME_HEAD;
    if (s->may_omit == 0) {
        const int rc = snapshot_page_read(s->store, set, s->number + 1, page, why);
        if (rc)
            return rc;
    } else if (!snapshot_page_salvage(s->store, set, s->number + 1, page)) {
        s->may_omit--;
        return s->may_omit > 0 ? 0 : err_set(why, ERR_CORRUPT, "too many pages are damaged");
    }
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE,
                               .set = (enum snapshot_set)s->set,
                               .length = bytes,
                               .number = s->number + 1,
                               .crc = s->store->set[s->set].sums[s->number]};
    snapshot_frame_put(at, *chain, &f);
    *chain = f.chain;
    buf_commit(out, SNAPSHOT_FRAME_HEAD + (size_t)bytes);
    s->sent++;
    return 0;
}

int snapshot_source_next(struct snapshot_source *s, size_t bytes_max, struct buf *out, bool *last,
                         struct err_text *why)
{
    uint32_t chain = 0;
    int rc = source_check(s, why);

    *last = false;
    buf_truncate(out, 0);
    if (rc || snapshot_is_applying(s->store))
        return rc;
    if (s->selects)
        increment_select(s);
    if (s->left > 0 && s->sent > ROUNDS_MAX * s->total + ROUNDS_SPARE)
        return err_set(
            why, ERR_TIMEOUT,
            "pages change faster than they are taken: %llu were sent, %llu of %llu are left",
            (unsigned long long)s->sent, (unsigned long long)s->left, (unsigned long long)s->total);
    if (s->left == 0) {
        *last = true;
        return metadata_put(s, out);
    }
    while (rc == 0 && s->left > 0 && (buf_len(out) == 0 || buf_len(out) < bytes_max)) {
        search(s);
        rc = page_put(s, out, &chain, why);
    }
    return rc;
}

bool snapshot_source_is_outrun(const struct snapshot_source *s)
{
    /* A snapshot that grows as fast as it is sent is always larger than what was sent. */
    return s->sent > 2 * s->total || s->sent > 2 * s->first_total;
}

void snapshot_source_end(struct snapshot_source *s)
{
    if (!s)
        return;
    list_remove(&s->link);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        mem_free(s->wanted[i]);
    mem_free(s);
}

/* ---- changes of the stored snapshot during a transfer
 * -------------------------------------------------- */

void snapshot_sources_changed(struct snapshot_store *store, enum snapshot_set set, uint32_t number)
{
    ASSERT(snapshot_is_sealed(store));
    snapshot_sink_forget(store->sink, set, number, number);
    for (struct list *l = store->sends.next; l != &store->sends; l = l->next)
        want(LIST_ENTRY(l, struct snapshot_source, link), set, number);
}

void snapshot_sources_resized(struct snapshot_store *store)
{
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        snapshot_sink_forget(store->sink, i, store->now.metadata.set[i].page_count + 1, UINT32_MAX);
    for (struct list *l = store->sends.next; l != &store->sends; l = l->next)
        resize(LIST_ENTRY(l, struct snapshot_source, link));
}

void snapshot_sources_ended(struct snapshot_store *store)
{
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        snapshot_sink_forget(store->sink, i, 1, UINT32_MAX);
    while (!list_empty(&store->sends)) {
        struct list *l = list_pop_front(&store->sends);
        LIST_ENTRY(l, struct snapshot_source, link)->store = NULL;
        list_init(l);
    }
}
