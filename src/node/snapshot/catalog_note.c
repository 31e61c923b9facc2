/* catalog_note.c — copies the state of an open database to its record in the catalog, and finds its
 * first entry that is in no snapshot. catalog_save.c derives the saved index from that. */
#include "snapshot_module_int.h"

void catalog_save_note(struct database *d)
{
    struct database_slot *s = d->slot;
    const struct db_state *state = &d->state;
    const uint64_t stored = d->stored.index;

    if (!s->record || d->phase != NODE_OPEN)
        return;
    struct wire_database_local *local = &s->record->database.local;
    /* Also for a damaged snapshot: the routing skips its entries, and this index tells a member that
     * catches up which snapshot it needs. */
    if (stored > local->stored_index) {
        local->stored_index = stored;
        d->node->catalog_is_changed = true;
    }
    if (d->snapshot->repair.exclusive)
        return;
    if (s->unsaved_index && stored >= s->unsaved_index)
        s->unsaved_index = stored >= s->routed_index ? 0 : stored + 1;
    const struct queued_entry *next = stored == d->applied_index ? database_slot_oldest(s) : NULL;
    if (next && s->unsaved_index)
        s->unsaved_index = next->index;
    local->bytes = state->page_count * WIRE_PAGE_BYTES;
    local->written_ns = state->entry_wall_ns;
}
