/* log_store_hard.c — stores term, vote and ids in two copies, and the commit hint.
 *
 * A save writes A, syncs, writes B, syncs. rq/util/two_copies.h has the rule for that. Writing in
 * place costs a third of an atomic replacement by rename.
 *
 * The hint is written without a sync, alternately to A and B, so that one copy survives a torn
 * write of the other. It contains only what was already true when it was written, so an old hint is
 * harmless. An invalid hint is ignored. */
#include "log_store_int.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdio.h>
#include <string.h>

static const char *const copy_name[2] = {"hard.a", "hard.b"};
static const char *const fresh_name[2] = {"hard.a.new", "hard.b.new"};

/* ---- reading --------------------------------------------------------------------------------- */

static int sector_read(struct env_file *f, uint64_t offset, uint8_t sector[LOG_STORE_SECTOR])
{
    size_t got = 0;

    memset(sector, 0, LOG_STORE_SECTOR); /* a truncated file gives an invalid record */
    return env_file_read(f, sector, LOG_STORE_SECTOR, offset, &got) ? ERR_IO : 0;
}

static int copy_inspect(struct log_store *l, unsigned i, struct log_store_hard_found *found,
                        struct err_text *why)
{
    struct env_file *f = l->hard_file[i];
    uint8_t sector[LOG_STORE_SECTOR];
    struct log_store_hint_rec hint;

    if (sector_read(f, 0, sector))
        return err_set(why, ERR_IO, "%s/%s: cannot be read", l->dir, copy_name[i]);
    int rc = log_store_hard_rec_get(sector, &found->rec[i]);
    if (rc == ERR_VERSION)
        return err_set(why, rc, "%s/%s " LOG_STORE_VERSION_TEXT, l->dir, copy_name[i]);
    found->good[i] = rc == 0 && found->rec[i].copy == "ab"[i];
    if (sector_read(f, LOG_STORE_HINT_OFFSET, sector))
        return err_set(why, ERR_IO, "%s/%s: cannot be read", l->dir, copy_name[i]);
    if (log_store_hint_rec_get(sector, &hint) == 0 && hint.batch > found->hint.batch)
        found->hint = hint;
    return 0;
}

int log_store_hard_inspect(struct log_store *l, struct log_store_hard_found *found,
                           struct err_text *why)
{
    *found = (struct log_store_hard_found){0};
    for (unsigned i = 0; i < 2; i++) {
        int rc = log_store_file_open(l, copy_name[i], 0, &l->hard_file[i]);
        if (rc == ERR_NOT_FOUND)
            continue;
        if (rc)
            return err_set(why, rc, "%s/%s: cannot be opened: %s", l->dir, copy_name[i],
                           err_text_of(rc));
        found->there[i] = true;
        rc = copy_inspect(l, i, found, why);
        if (rc)
            return rc;
    }
    return 0;
}

struct two_copies log_store_hard_copies(const struct log_store_hard_found *found)
{
    return (struct two_copies){.valid = {found->good[COPY_A], found->good[COPY_B]},
                               .number = {found->rec[COPY_A].number, found->rec[COPY_B].number}};
}

void log_store_hard_close(struct log_store *l)
{
    for (unsigned i = 0; i < 2; i++) {
        env_file_close(l->hard_file[i]);
        l->hard_file[i] = NULL;
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

static int copy_write(struct log_store *l, unsigned i)
{
    uint8_t sector[LOG_STORE_SECTOR];

    ASSERT(!l->poisoned);
    ASSERT(l->hard.store_id != 0);
    l->hard.copy = "ab"[i];
    log_store_hard_rec_put(sector, &l->hard);
    if (env_file_write(l->hard_file[i], sector, sizeof(sector), 0))
        return log_store_poison(l, ERR_IO);
    return log_store_file_sync(l, l->hard_file[i]);
}

int log_store_hard_put(struct log_store *l)
{
    l->hard.number++;
    int rc = copy_write(l, 0);
    return rc ? rc : copy_write(l, 1);
}

int log_store_hint_put(struct log_store *l)
{
    uint8_t sector[LOG_STORE_SECTOR];

    ASSERT(l->hint.store_id == l->hard.store_id);
    log_store_hint_rec_put(sector, &l->hint);
    l->hint_turn ^= 1U;
    const int rc =
        env_file_write(l->hard_file[l->hint_turn], sector, sizeof(sector), LOG_STORE_HINT_OFFSET);
    if (rc == 0 || rc == ERR_NOSPC) /* a full disk must not stop the node */
        return 0;
    return log_store_poison(l, ERR_IO);
}

void log_store_hint_sync(struct log_store *l)
{
    for (unsigned i = 0; i < 2; i++)
        if (l->hard_file[i])
            (void)!env_file_sync(l->hard_file[i]);
}

/* ---- creation and repair --------------------------------------------------------------------- */

/* Write the complete file under a temporary name, sync, then rename. So an existing copy was
 * complete once. */
static int copy_create(struct log_store *l, unsigned i)
{
    uint8_t file[LOG_STORE_HARD_BYTES] = {0};

    int rc = log_store_file_remove(l, fresh_name[i]);
    if (rc == 0)
        rc = log_store_file_open(l, fresh_name[i], ENV_FILE_CREATE, &l->hard_file[i]);
    if (rc)
        return rc;
    l->hard.copy = "ab"[i];
    log_store_hard_rec_put(file, &l->hard);
    rc = env_file_write(l->hard_file[i], file, sizeof(file), 0);
    if (rc == 0)
        rc = log_store_file_sync(l, l->hard_file[i]);
    return rc ? rc : log_store_file_rename(l, fresh_name[i], copy_name[i]);
}

int log_store_hard_create(struct log_store *l, uint64_t store_id)
{
    ASSERT(l->segment_count == 0);
    log_store_hard_close(l); /* files of an interrupted creation */
    l->hard = (struct log_store_hard_rec){.number = 1, .store_id = store_id};
    int rc = copy_create(l, 0);
    if (rc == 0)
        rc = copy_create(l, 1);
    return rc ? rc : log_store_dir_sync(l);
}

int log_store_hard_finalize(struct log_store *l, const struct log_store_hard_found *found,
                            bool *repaired)
{
    bool equal = found->good[0] && found->good[1] && found->rec[0].number == found->rec[1].number;
    int rc = 0;

    ASSERT(found->good[0] || found->good[1]);
    ASSERT(l->hard.number > 0);
    PROBE(LOG_HARD_UNEQUAL, !equal);
    *repaired = !found->good[0] || !found->good[1];
    for (unsigned i = 0; rc == 0 && i < 2; i++)
        if (!found->there[i])
            rc = copy_create(l, i);
    if (rc == 0 && (!found->there[0] || !found->there[1]))
        rc = log_store_dir_sync(l);
    if (rc)
        return rc;
    if (two_copies_must_write_a(log_store_hard_copies(found)))
        rc = copy_write(l, COPY_A);
    else if (!found->good[COPY_B]) /* only an equal B shows that A was synced */
        rc = log_store_file_sync(l, l->hard_file[COPY_A]);
    /* The node may acknowledge the recovered batches. If an earlier process was killed just after a
     * failed sync, the last one is only in the page cache. A durable hint reveals its loss. */
    l->hint.batch = l->batch;
    l->hint_turn = COPY_A; /* so this hint goes to B, and is synced with it */
    rc = rc ? rc : log_store_hint_put(l);
    return rc ? rc : copy_write(l, COPY_B);
}
