/* local_pages.c — the pages that a connection sees. Only a lost snapshot or a damaged page needs the
 * LOOP. */
#include "local_int.h"

static const uint8_t zeros[WIRE_PAGE_BYTES];

uint32_t local_page_count(const struct local_conn *c)
{
    return c->version.page_count;
}

uint32_t local_generation(const struct local_conn *c)
{
    return c->generation;
}

uint32_t local_replacements(const struct local_conn *c)
{
    return c->replacements;
}

bool local_short_digits(const struct local_conn *c)
{
    return db_local_short_digits(c->reader);
}

void local_pages_drop(struct local_conn *c)
{
    struct local_bundle *g = c->bundle;

    if (c->changed.memory.count > 0)
        changed_pages_reset(&c->changed);
    if (!g)
        return;
    local_mutex_lock(c->local);
    ASSERT(g->references > 0);
    const bool unused = --g->references == 0;
    local_mutex_unlock(c->local);
    c->bundle = NULL;
    c->bundle_count = 0;
    if (!unused)
        return;
    ASSERT(g->phase == LOCAL_BUNDLE_DONE);
    for (uint32_t i = 0; i < g->count; i++)
        mem_free(g->pages[i]);
    mem_free(g);
}

enum db_local_state local_pages_pin(struct local_conn *c, bool if_unchanged)
{
    const enum db_local_state state = db_local_pin(c->reader, &c->version, if_unchanged);
    const bool changed = state == DB_LOCAL_CHANGED;

    if (state == DB_LOCAL_DETACHED || (changed && if_unchanged))
        return state;
    local_pages_drop(c);
    if (changed)
        c->generation++;
    if (changed && c->reattached)
        c->replacements++;
    if (changed || c->pinned.index != c->version.index)
        c->has_first = false;
    c->pinned = c->version;
    c->reattached = false;
    c->has_snapshot = true;
    return state;
}

int local_pages_get(struct local_conn *c, uint32_t bundle_count, uint32_t number,
                    const uint8_t **page)
{
    uint8_t *bytes = number == 1 ? c->first : c->page;

    for (uint32_t i = bundle_count; i-- > 0;) {
        if (c->bundle->numbers[i] == number) {
            *page = c->bundle->pages[i]->bytes;
            return 0;
        }
    }
    *page = bytes;
    if (number == 1 && c->has_first)
        return 0;
    const int rc = db_local_read(c->reader, number, bytes);
    if (rc) {
        *page = zeros;
        return rc == ERR_EOF ? 0 : rc;
    }
    if (number == 1)
        c->has_first = true;
    return 0;
}

/* The node repairs a page that it cannot read, or stops. A database that it has closed or repaired may
 * still have the pages of the snapshot. */
static int page_recover(struct local_conn *c, int failure, uint32_t number, const uint8_t **page)
{
    int rc = local_call_sync(c, WIRE_LEVEL_NONE);

    if (rc == 0 && failure != ERR_ABORTED) {
        local_call_read(c, number);
        rc = local_call_sync(c, WIRE_LEVEL_NONE);
    }
    if (rc)
        return rc;
    (void)db_local_pin(c->reader, &c->pinned, true);
    rc = local_pages_get(c, 0, number, page);
    if (rc == ERR_ABORTED)
        return err_set(&c->error, ERR_STALE,
                       "the snapshot of this transaction is too old: others have changed too much "
                       "since it began, or the database was replaced");
    return rc ? err_set(&c->error, ERR_IO, "cannot read page %u: %s", number, err_text_of(rc)) : 0;
}

int local_page(struct local_conn *c, uint32_t number, const uint8_t **page)
{
    if (!c->has_snapshot)
        return err_set(&c->error, ERR_STALE, "the snapshot has changes that were not committed");
    if (changed_pages_has(&c->changed, number)) {
        *page = changed_pages_get(&c->changed, number);
        if (*page)
            return 0;
        return err_set(&c->error, ERR_IO, "cannot read the temporary file of the transaction");
    }
    *page = zeros;
    int rc =
        number <= c->version.page_count ? local_pages_get(c, c->bundle_count, number, page) : 0;
    return rc ? page_recover(c, rc, number, page) : 0;
}

int local_page_write(struct local_conn *c, uint32_t number, const uint8_t *bytes)
{
    ASSERT(c->writes);
    return changed_pages_put(&c->changed, number, bytes, &c->error);
}
