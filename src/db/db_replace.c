/* db_replace.c — replaces the main file at the end of the entry that requested it. The connections
 * close, the snapshot files (image) switch to the new file (struct db_replacer), and the
 * connections open again from them, as after a start. The state that is stored with the file
 * contains the digest and all other changes of the entry. After a crash before the switch the entry
 * is applied again; after a crash after the switch, it is not. Called by db_apply.c. */
#include "db_int.h"
#include <rq/util/endian.h>

int db_replace(struct db *d, const struct db_entry *e, struct err_text *why)
{
    const struct db_replacer *r = d->config.replacer;
    uint8_t state[DB_STATE_BYTES] = {0};
    struct db_source source = {.ctx = NULL};
    struct db_snapshot_metadata m = {
        .index = e->index, .term = e->term, .state = slice_of(state, db_state_bytes(d))};

    ASSERT(d->next.set && e->prepared == DB_PREPARED && r);
    ASSERT(!d->stage.in_snapshot && !d->keys.in_transaction);
    enum db_replacement by = d->next.by;
    d->next.set = false;
    db_context_query(0, 0);
    int rc = db_state_put(d, state);
    if (rc)
        return rc;
    /* The SQLite of the leader has checked the indexes of the file (db_import.c). */
    if (by == DB_BY_LOAD)
        put_u64(state + DB_STATE_BUILD, d->next.build);
    if (d->capture) {
        db_capture_publish(d->capture, e->index);
        /* After a failure and a crash, readers are told that the entry is missing. */
        (void)d->config.capture->sync(d->config.capture->ctx, e->index);
    }
    db_disconnect(d);
    ASSERT(d->files.shared_count == 0); /* otherwise a reader is active */
    rc = r->replace(r->ctx, by, &m, &source, why);
    if (rc)
        return rc;
    db_context_entry(0, 0, e->index);
    rc = db_connect(d, &source, why);
    ASSERT(rc || d->applied_index == e->index);
    return rc;
}
