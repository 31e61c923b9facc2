/* db_rebuild.c — replays a log without a node, and saves the result (rq/db/rebuild.h). */
#include <rq/db/rebuild.h>

#include <rq/util/assert.h>

enum { PART_BYTES = 1024 * 1024 };

static uint32_t applied_count(struct db *d, const struct db_entry *entries, uint32_t count)
{
    struct db_state state;
    uint32_t applied = 0;

    db_state(d, &state);
    while (applied < count && entries[applied].index <= state.applied_index)
        applied++;
    return applied;
}

int db_rebuild_apply(struct db *d, struct db_entry *entries, uint32_t count,
                     db_rebuild_prepare_fn *prepare, void *ctx, struct err_text *why)
{
    int rc = count > 0 ? db_apply(d, entries, count, why) : 0;

    while (rc == DB_PREPARE) {
        const uint32_t next = applied_count(d, entries, count);
        ASSERT(next < count);
        entries[next].prepared = true;
        TRY(prepare(ctx, why));
        rc = db_apply(d, entries + next, count - next, why);
    }
    return rc;
}

static void backup_end(struct db_backup **backup)
{
    if (*backup)
        db_backup_end(*backup);
}

int db_rebuild_save(struct db *d, struct env_file *file, db_rebuild_part_fn *on_part, void *ctx,
                    struct err_text *why)
{
    static const struct db_backup_config config = {.format = DB_BACKUP_DELETE};
    [[gnu::cleanup(backup_end)]] struct db_backup *backup = NULL;
    [[gnu::cleanup(buf_fini)]] struct buf part;

    buf_init(&part, 2 * (size_t)PART_BYTES);
    TRY(db_backup_begin(d, &config, &backup, why));
    for (uint64_t offset = 0;; offset += buf_len(&part)) {
        buf_truncate(&part, 0);
        const int rc = db_backup_step(backup, &part, PART_BYTES, why);
        if ((rc != 0 && rc != DB_MORE) || buf_len(&part) == 0)
            return rc;
        TRY(on_part(ctx, offset, buf_slice(&part)));
        if (file)
            TRY(env_file_write(file, buf_slice(&part).data, buf_len(&part), offset));
        if (rc == 0)
            return 0;
    }
}
