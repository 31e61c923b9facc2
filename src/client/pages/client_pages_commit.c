/* client_pages_commit.c — sends the changed pages of a transaction.
 *
 * A COMMIT succeeds if its version is current and its transaction has the writer. If that is lost, the
 * leader discards any parts, and this transaction number can never commit. The commit then starts
 * again with a new one:
 *
 *   ┌─► LOCK ─► PART ─► … ─► COMMIT
 *   └────────────┴─ conflict ──┘ */
#include "client_pages_int.h"

#include <rq/util/assert.h>
#include <rq/util/crc.h>

enum {
    PART_PAGES = 2048,
    COMMIT_LOCKS_MAX = 5,
};

void client_pages_spill_set(struct client_pages *r, const struct client_pages_spill *spill)
{
    ASSERT(r->changed.memory.count == 0);
    ASSERT(!spill || (spill->memory_pages >= 2 && spill->memory_pages <= WIRE_PAGES_COMMIT_MAX));
    r->changed.spill = spill ? *spill : (struct client_pages_spill){0};
}

int client_pages_write(struct client_pages *r, uint32_t number, const uint8_t *bytes)
{
    return changed_pages_put(&r->changed, number, bytes, &r->error);
}

int client_pages_commit_lock(struct client_pages *r, uint64_t now_ns)
{
    ASSERT(is_committing(r));
    r->commit.locks++;
    if (r->commit.locks > COMMIT_LOCKS_MAX)
        return ERR_ABORTED;
    r->commit.part = r->commit.next = 0;
    r->keeps_snapshot = true;
    r->locked = false;
    client_pages_lock_prepare(r, now_ns, r->transaction);
    return client_pages_operation_begin(r, now_ns);
}

/* Appends the next pages that differ, and counts them. */
static int part_fill(struct client_pages *r, uint32_t *count)
{
    struct client_pages_commit *c = &r->commit;

    while (c->next < c->changes.count && *count < PART_PAGES &&
           (*count == 0 || buf_len(&r->body) < r->config.part_bytes)) {
        struct client_pages_change change;
        int rc = c->changes.get(c->changes.ctx, c->next++, &change);
        if (rc)
            return err_set(&r->error, rc, "cannot read a changed page: %s", err_text_of(rc));
        const struct wire_page p = {.file = change.old ? WIRE_PAGE_FROM_BASE : WIRE_PAGE_FROM_ZEROS,
                                    .number = change.number,
                                    .crc = crc32c(0, change.now, WIRE_PAGE_BYTES)};
        *count += wire_delta_page(&r->body, &p, change.old, change.now);
    }
    return r->body.failed ? err_set(&r->error, ERR_NOMEM, "out of memory") : 0;
}

int client_pages_part_send(struct client_pages *r, uint64_t now_ns)
{
    const struct client_pages_commit *c = &r->commit;
    uint32_t count = 0;

    ASSERT(is_committing(r));
    ASSERT(c->next <= c->changes.count);
    client_pages_body_begin(r, WIRE_PAGES_COMMIT);
    int rc = part_fill(r, &count);
    if (rc)
        return rc;
    const bool changes_nothing =
        count == 0 && c->part == 0 && c->page_count == r->version.page_count;
    if (changes_nothing) {
        r->generation++;
        return client_pages_end(r, now_ns);
    }
    if (!r->locked)
        return client_pages_commit_lock(r, now_ns);
    ASSERT(r->transaction != 0);
    if (c->next < c->changes.count) {
        r->operation = WIRE_PAGES_PART;
        r->body.data[WIRE_PAGES_OPERATION_AT] = WIRE_PAGES_PART;
    }
    return client_pages_operation_begin(r, now_ns);
}

static int commit_begin(struct client_pages *r, uint64_t now_ns, uint32_t page_count,
                        const struct client_pages_changes *changes)
{
    if (page_count == 0 || page_count > WIRE_PAGES_COUNT_MAX)
        return err_set(&r->error, ERR_NOSPC, "a database cannot have %u pages", page_count);
    r->commit = (struct client_pages_commit){.changes = *changes, .page_count = page_count};
    return client_pages_part_send(r, now_ns);
}

int client_pages_commit_changes(struct client_pages *r, uint64_t now_ns,
                                const struct wire_version *base, uint32_t page_count,
                                const struct client_pages_changes *changes)
{
    ASSERT(r->changed.memory.count == 0);
    page_map_truncate(&r->cache, 0);
    r->version = *base;
    r->fresh_until_ns = 0;
    return commit_begin(r, now_ns, page_count, changes);
}

static int own_change_get(void *ctx, uint32_t at, struct client_pages_change *out)
{
    struct client_pages *r = ctx;
    const uint32_t number = r->changed.numbers[at];
    const struct page_map_entry *old = page_map_find(&r->cache, number);

    *out =
        (struct client_pages_change){number, old ? old->bytes : NULL, client_pages_read(r, number)};
    return out->now ? 0 : ERR_IO;
}

int client_pages_commit(struct client_pages *r, uint64_t now_ns, uint32_t page_count)
{
    if (!r->locked)
        return err_set(&r->error, ERR_INVALID, "a transaction cannot continue after fork()");
    if (!changed_pages_list(&r->changed, page_count))
        return err_set(&r->error, ERR_NOMEM, "out of memory");
    return commit_begin(r, now_ns, page_count,
                        &(struct client_pages_changes){r->changed.count, own_change_get, r});
}

static void changes_forget(struct client_pages *r)
{
    changed_pages_reset(&r->changed);
    r->commit = (struct client_pages_commit){.part = 0};
}

int client_pages_commit_replied(struct client_pages *r, const struct wire_pages_reply *reply)
{
    const uint32_t page_count = r->commit.page_count;

    if (page_count < r->version.page_count)
        page_map_truncate(&r->cache, page_count);
    for (uint32_t i = 0; i < r->changed.count; i++) {
        const struct page_map_entry *p = page_map_find(&r->changed.memory, r->changed.numbers[i]);
        if (p)
            (void)page_map_put(&r->cache, p->number, p->bytes);
        else
            (void)page_map_remove(&r->cache, r->changed.numbers[i]);
    }
    changes_forget(r);
    r->version.index = reply->version.index;
    r->version.sum = reply->version.sum;
    r->version.page_count = page_count;
    r->generation++;
    r->transaction = 0;
    r->locked = false;
    return 0;
}

int client_pages_end(struct client_pages *r, uint64_t now_ns)
{
    changes_forget(r);
    return client_pages_unlock(r, now_ns, 0);
}
