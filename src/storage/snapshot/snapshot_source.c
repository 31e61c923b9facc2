/* snapshot_source.c — sends a snapshot as a sequence of chunks, while updates continue to change
 * it.
 *
 * A chunk contains page frames as in the journal, chained from 0. The last chunk contains only
 *
 *   | head of a frame: type 4, number: digest | head of a record | state |
 *
 * It is created when the current version of each page was sent. If an update changes a page, the
 * page is sent again. So at the end the receiver has all pages of one version. */
#include "snapshot_store_int.h"
#include <rq/util/endian.h>

/* After each page was sent four times on average, the transfer is canceled. */
enum { ROUNDS_MAX = 4, ROUNDS_SPARE = 4096 };

struct snapshot_source {
    struct list link;
    struct snapshot_store *store; /* NULL: the stored snapshot was replaced */
    uint8_t *wanted[SNAPSHOT_SET_COUNT];
    uint32_t count[SNAPSHOT_SET_COUNT];
    uint64_t left, total;
    uint64_t sent;   /* pages sent, including repeated ones */
    unsigned set;    /* position of the search for the next page … */
    uint32_t number; /* … and its page number, from 0 */
};

uint64_t snapshot_digest(const struct snapshot_metadata *m,
                         const uint32_t *const sums[SNAPSHOT_SET_COUNT])
{
    uint32_t crc[SNAPSHOT_SET_COUNT] = {0};

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        for (uint32_t n = 0; n < m->set[i].page_count; n++) {
            uint8_t bytes[4];
            put_u32(bytes, sums[i][n]);
            crc[i] = crc32c(crc[i], bytes, sizeof(bytes));
        }
    }
    return (uint64_t)crc[SNAPSHOT_MAIN] << 32 | (crc[SNAPSHOT_KEYS] ^ crc[SNAPSHOT_LOAD]);
}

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

int snapshot_source_begin(struct snapshot_store *store, struct snapshot_source **out)
{
    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    if (store->now.number == 0 || store->damaged)
        return store->damaged ? ERR_CORRUPT : ERR_NOT_FOUND;
    struct snapshot_source *s = mem_must_zalloc(sizeof(*s));
    s->store = store;
    list_push_back(&store->sends, &s->link);
    resize(s);
    *out = s;
    return 0;
}

static int metadata_put(const struct snapshot_source *s, struct buf *out)
{
    const struct snapshot_store *store = s->store;
    const uint32_t *const sums[] = {store->set[0].sums, store->set[1].sums, store->set[2].sums};
    struct snapshot_head h = store->now;
    uint8_t frame[SNAPSHOT_FRAME_HEAD], head[SNAPSHOT_SECTOR];

    ASSERT(s->count[SNAPSHOT_MAIN] == h.metadata.set[SNAPSHOT_MAIN].page_count);
    snapshot_head_put(head, SNAPSHOT_HEAD_RECORD, &h);
    uint32_t crc = crc32c(0, head, sizeof(head));
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_METADATA,
                               .length = (uint32_t)(SNAPSHOT_SECTOR + h.metadata.state.len),
                               .number = snapshot_digest(&h.metadata, sums),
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
    int rc = snapshot_page_read(s->store, (enum snapshot_set)s->set, s->number + 1,
                                at + SNAPSHOT_FRAME_HEAD, why);
    if (rc)
        return rc;
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE,
                               .set = (enum snapshot_set)s->set,
                               .length = bytes,
                               .number = s->number + 1,
                               .crc = s->store->set[s->set].sums[s->number]};
    snapshot_frame_put(at, *chain, &f);
    *chain = f.chain;
    buf_commit(out, SNAPSHOT_FRAME_HEAD + (size_t)bytes);
    s->wanted[s->set][s->number] = 0;
    s->left--;
    s->sent++;
    return 0;
}

int snapshot_source_next(struct snapshot_source *s, size_t bytes_max, struct buf *out, bool *last,
                         struct err_text *why)
{
    uint32_t chain = 0;
    int rc = 0;

    *last = false;
    buf_truncate(out, 0);
    if (!s->store)
        return err_set(why, ERR_CANCELED, "the stored snapshot was replaced while it was sent");
    if (s->store->poisoned)
        return err_set(why, ERR_IO, "%s", err_text_of(ERR_IO));
    if (snapshot_is_applying(s->store))
        return 0;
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

bool snapshot_source_repeats(const struct snapshot_source *s)
{
    return s->sent > 2 * s->total;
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
    ASSERT(store->update.phase == SNAPSHOT_SEALED);
    for (struct list *l = store->sends.next; l != &store->sends; l = l->next)
        want(LIST_ENTRY(l, struct snapshot_source, link), set, number);
}

void snapshot_sources_resized(struct snapshot_store *store)
{
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    for (struct list *l = store->sends.next; l != &store->sends; l = l->next)
        resize(LIST_ENTRY(l, struct snapshot_source, link));
}

void snapshot_sources_ended(struct snapshot_store *store)
{
    for (struct list *l; (l = list_pop_front(&store->sends));) {
        LIST_ENTRY(l, struct snapshot_source, link)->store = NULL;
        list_init(l);
    }
}
