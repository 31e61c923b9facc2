/* db_replace.c — replaces the main file by a loaded or a vacuumed one. The files close, the snapshot files
 * switch to the new file (struct db_replacer), and the database opens again from them, as
 * after a start. After a crash before the switch the entry is applied again; after a crash after
 * the switch, it is not. Called by db_apply.c. */
#include "db_int.h"

static int files_switch(struct db *d, const struct db_entry *e, const struct db_replicated *next,
                        struct err_text *why)
{
    const struct db_replacer *r = d->config.replacer;
    uint8_t state[DB_STATE_BYTES] = {0};
    struct db_source source = {.ctx = NULL};
    const struct db_snapshot_metadata m = {
        .index = e->index, .term = e->term, .state = db_state_put(d, next, state)};

    ASSERT(e->prepared);
    ASSERT(r);
    ASSERT(d->stage.older_use == DB_OLDER_UNUSED);
    ASSERT(d->stage.now.id == 0);
    db_view_advance(d, e, true);
    (void)db_capture_flush(d);
    /* The entry is not applied again after the switch, so its events are synced now. If that fails
     * and the node then crashes, consumers are told that the entry is missing. */
    if (d->config.capture)
        (void)d->config.capture->sync(d->config.capture->ctx, e->index);
    db_disconnect(d, r->old_file);
    int rc = r->replace(r->ctx, &m, &source, why);
    if (rc)
        return rc;
    rc = db_connect(d, &source, why);
    while (rc && r->repeats && r->repeats(r->ctx, rc)) {
        db_disconnect(d, NULL);
        rc = db_connect(d, &source, why);
    }
    return rc;
}

int db_replace(struct db *d, const struct db_entry *e, const struct wire_cmd *cmd,
               const struct db_head *head, struct err_text *why)
{
    struct db_replicated loaded = d->view.state;

    if (cmd->load.has_settings) {
        db_settings_store(&loaded, cmd->load.settings, e->index);
        db_settings_complete(&d->config, &loaded);
    }
    loaded.files[DB_SET_MAIN].page_count = head->page_count;
    loaded.files[DB_SET_MAIN].sum = cmd->load.sum;
    loaded.freelist_count = head->freelist_count;
    loaded.last_index = loaded.changed_index = loaded.plans_index = e->index;
    loaded.changed_by_many = loaded.auto_vacuum = 0;
    loaded.build = cmd->build; /* its SQLite has checked the indexes of the file (db_import.c) */
    if (cmd->load.index_build)
        loaded.build = cmd->load.index_build;
    if (cmd->load.origin)
        d->view.origin = (struct db_origin){.fingerprint = cmd->load.origin, .index = e->index};
    if (cmd->load.migration.id)
        d->view.migration_id = cmd->load.migration.id;
    d->counters.loads++;
    env_log(d->env, "load", "%sindex %llu: a %s file of %u pages replaces the database",
            text_or(d->config.label, ""), (unsigned long long)e->index,
            cmd->load.migration.id ? "migrated" : "loaded", head->page_count);
    db_view_log_schema(d, e->index, cmd->load.migration.commands, false);
    db_view_capture(d, e->index, slice_str("{\"op\":\"LOAD\"}"));
    return files_switch(d, e, &loaded, why);
}

int db_replace_vacuumed(struct db *d, const struct db_entry *e, const struct wire_delta *delta,
                        struct err_text *why)
{
    struct db_replicated next;

    if (!db_replicated_get(delta->state, e->index, &next) || d->series.on)
        return ERR_CORRUPT;
    /* The staged chunks must be the complete file of this leader's VACUUM. */
    if (d->stage.now.id != db_vacuum_load_id(e->term) || db_load_staging_is_abandoned(d) ||
        d->stage.now.bytes != next.files[DB_SET_MAIN].page_count * DB_PAGE_BYTES)
        return ERR_CORRUPT;
    if (!e->prepared)
        return DB_PREPARE;
    PROBE(VACUUM_INSTALLED, true);
    env_log(d->env, "store", "index %llu: a vacuumed file of %u pages replaces the database",
            (unsigned long long)e->index, db_load_staging_pages(d));
    db_load_staging_drop(d); /* the stored snapshot contains the chunks */
    db_view_announce(d, e, &next, delta);
    return files_switch(d, e, &next, why);
}
