/* db_apply.c — applies committed entries, in order. No SQL is executed.
 *
 *   of this node's writer, or without content   db_view.c publishes it
 *   pages of another node's writer              db_delta_apply.c appends and publishes them
 *   part of a load or a large VACUUM            db_load_entry.c; the last one: db_replace.c
 *
 * All entries of a leader precede those of later terms. So when an entry of a newer term is
 * applied, what is still unpublished will never be committed: writes of this node as the former
 * leader, or a series without its end. */
#include "db_int.h"

enum { LINES_BYTES_MAX = 1024 * 1024 }; /* captured rows that are passed to the sink together */

static int load_apply(struct db *d, struct db_entry *e, const struct wire_cmd *cmd,
                      struct err_text *why)
{
    bool installs = cmd->kind == WIRE_CMD_LOAD_INSTALL;
    struct db_head head;

    if (installs && !e->prepared)
        return DB_PREPARE;
    db_series_drop(d); /* its leader has given it up */
    db_load_staging_age(d, e->index);
    int rc = db_load_entry_apply(d, e, cmd, &head);
    if (rc)
        return rc;
    d->view.wall_ns = cmd->wall_ns;
    if (installs && !e->refused)
        return db_replace(d, e, cmd, &head, why);
    db_view_advance(d, e, true);
    return 0;
}

static int entry_apply(struct db *d, struct db_entry *e, struct err_text *why)
{
    struct wire_delta delta;
    struct wire_cmd cmd;

    ASSERT(e->index > d->view.index);
    ASSERT(d->view.complete_index <= d->view.index);
    e->refused = NULL;
    if (d->view.damaged || (e->kind == RAFT_ENTRY_NORMAL && wire_cmd_open(e->payload, true, &cmd)))
        return ERR_CORRUPT;
    if (e->kind == RAFT_ENTRY_NORMAL &&
        (cmd.kind == WIRE_CMD_CATALOG || wire_cmd_database(e->payload) != d->config.id))
        return ERR_CORRUPT;
    if (e->term > d->view.term) {
        db_writer_end(d);
        db_series_drop(d);
    }
    if (db_view_apply(d, e, &cmd))
        return 0;
    if (wire_cmd_loads(&cmd))
        return load_apply(d, e, &cmd, why);
    wire_delta_open(&cmd, &delta);
    if (delta.flags & WIRE_DELTA_FILE)
        return db_replace_vacuumed(d, e, &delta, why);
    if (d->writer.term)
        return ERR_CORRUPT; /* a term has one leader */
    int rc = d->series.on ? 0 : db_checkpoint(d);
    return rc ? rc : db_delta_apply(d, e, &delta, why);
}

int db_apply(struct db *d, struct db_entry *entries, uint32_t count, struct err_text *why)
{
    int rc = 0;

    ASSERT(count > 0);
    ASSERT(entries[0].index > d->view.index);
    why->text[0] = '\0';
    db_context_query(0);
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        if (buf_len(&d->view.lines) >= LINES_BYTES_MAX)
            (void)db_capture_flush(d);
        rc = entry_apply(d, &entries[i], why);
        if (rc && rc != DB_PREPARE && why->text[0] == '\0')
            (void)err_set(why, rc, "entry %llu: %s", (unsigned long long)entries[i].index,
                          err_text_of(rc));
    }
    (void)db_capture_flush(d);
    ASSERT(rc || d->view.index == entries[count - 1].index);
    db_context_idle();
    return rc;
}
