/* snapshot_store.c — opens and closes the stored snapshot, and checks its pages.
 *
 * Open:  names ─► records ─► sealed journal? ─► (only reads so far)
 *        ─► sync the journal, or write the records again ─► apply the journal
 *        ─► checksum tables */
#include "snapshot_store_int.h"

#include <rq/util/hex.h>
#include <rq/util/newer.h>

/* ---- open ------------------------------------------------------------------------------------ */

struct leftovers {
    uint64_t keep; /* generation to keep; 0: none */
    uint64_t found[8];
    uint32_t count;
};

static void leftover_seen(void *ctx, const char *name)
{
    struct leftovers *l = ctx;
    uint64_t g = 0;

    if (strlen(name) <= 16 || !hex_parse(slice_of(name, 16), &g))
        return;
    if (name[16] != '.' || g == l->keep || l->count == 8)
        return; /* one crash leaves at most eight; the next open removes the rest */
    for (uint32_t i = 0; i < l->count; i++)
        if (l->found[i] == g)
            return;
    l->found[l->count++] = g;
}

static int leftovers_remove(struct snapshot_store *store)
{
    struct leftovers l = {.keep = store->now.number ? store->now.generation : 0};

    /* A first journal has files but no record. */
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    int rc = env_dir_list(store->env, store->dir, leftover_seen, &l);
    for (uint32_t i = 0; rc == 0 && i < l.count; i++)
        snapshot_generation_remove(store, l.found[i]);
    return rc;
}

static bool has_files(struct snapshot_store *store)
{
    static const char *const names[] = {"record.a", "record.b", "journal"};
    struct env_file_facts facts;
    int rc = ERR_NOT_FOUND;

    for (unsigned i = 0; rc == ERR_NOT_FOUND && i < 3; i++) {
        char *path = snapshot_path_of(store, names[i]);
        rc = env_file_stat(store->env, path, &facts);
        mem_free(path);
    }
    return rc != ERR_NOT_FOUND;
}

/* A lazy store that has no files gets only its directory. */
static int files_open(struct snapshot_store *store, struct err_text *why)
{
    int rc = store->is_lazy ? 0 : env_dir_create(store->env, store->dir);

    if (store->is_lazy && !has_files(store)) {
        char *parent = snapshot_parent_of(store->dir);
        rc = env_dir_create_unsynced(store->env, parent);
        rc = rc ? rc : env_dir_create_unsynced(store->env, store->dir);
        rc = rc ? rc : leftovers_remove(store);
        mem_free(parent);
        snapshot_condition_set(store, SNAPSHOT_USABLE);
    } else if (rc == 0) {
        rc = snapshot_records_open(store);
    }
    return rc ? err_set(why, rc, "%s: cannot be opened: %s", store->dir, err_text_of(rc)) : 0;
}

static bool has_generation(struct snapshot_store *store)
{
    struct leftovers all = {.keep = 0};

    return env_dir_list(store->env, store->dir, leftover_seen, &all) != 0 || all.count > 0;
}

static struct two_copies copies_of(const struct snapshot_records *found)
{
    return (struct two_copies){.valid = {found->good[COPY_A], found->good[COPY_B]},
                               .number = {found->head[COPY_A].number, found->head[COPY_B].number}};
}

static int journal_find(struct snapshot_store *store, struct err_text *why)
{
    const int rc = snapshot_update_find(store);

    return rc == ERR_VERSION ? err_set(why, rc, "%s/journal " NEWER_TEXT, store->dir) : rc;
}

/* Select the newer valid copy. If none is valid and b was never written, the first record was
 * incomplete, and nothing depends on it: its update is applied again from the journal. Without any
 * file that a record could describe, a power failure has left garbage in the new record files. */
int snapshot_record_choose(struct snapshot_store *store, struct snapshot_records *found,
                           struct err_text *why)
{
    const struct snapshot_head *a = &found->head[0], *b = &found->head[1];

    ASSERT(store->now.number == 0);
    if (!found->good[0] && !found->good[1]) {
        int rc = journal_find(store, why);
        if (rc || snapshot_is_sealed(store) || found->empty[1] || !has_generation(store))
            return rc;
        return err_set(why, ERR_CORRUPT, "%s/record.a, record.b: offset 0: no good copy",
                       store->dir);
    }
    if (found->good[0] && found->good[1] && a->number == b->number &&
        (a->metadata.index != b->metadata.index || a->generation != b->generation))
        return err_set(why, ERR_CORRUPT,
                       "%s/record.a, record.b: offset 16: two good copies contradict each other",
                       store->dir);
    const unsigned newer = two_copies_newest(copies_of(found));
    snapshot_store_now_set(store, &found->head[newer], found->state[newer]);
    found->state[newer] = NULL;
    return journal_find(store, why);
}

/* Makes both records equal and durable. */
static int records_finalize(struct snapshot_store *store, const struct snapshot_records *found)
{
    int rc = 0;

    /* The remains of a first record must not be read together with the next one. */
    if (store->now.number == 0) {
        for (unsigned i = 0; rc == 0 && i < 2; i++)
            if (!found->empty[i])
                rc = snapshot_record_clear(store, i);
        return rc;
    }
    /* The very first save has no durable copy to protect, and its sync of A may have failed. With no
     * valid copy at all, the version comes from the journal. */
    const bool is_first_save = found->empty[COPY_B] && store->now.number == 1;
    const bool has_copy = found->good[COPY_A] || found->good[COPY_B];
    if (is_first_save || !has_copy || two_copies_must_write_a(copies_of(found)))
        rc = snapshot_record_write(store, COPY_A);
    else
        rc = env_file_sync(store->record[COPY_A]);
    return rc ? rc : snapshot_record_write(store, COPY_B);
}

/* Data of a crashed process may only be in the page cache, and a power failure would destroy it. So it
 * is made durable before snapshot_place_move removes the file of the previous record. The records are
 * written again, because their sync may have failed. A sealed journal follows durable records. */
static int recovered_sync(struct snapshot_store *store, const struct snapshot_records *found)
{
    int rc =
        snapshot_is_sealed(store) ? snapshot_journal_sync(store) : records_finalize(store, found);

    if (rc == 0 && store->now.number == 0 && store->update.phase == SNAPSHOT_STORE_IDLE)
        return 0;
    uint64_t generation = store->now.number ? store->now.generation : 1;
    if (rc == 0 && snapshot_is_sealed(store))
        rc = snapshot_load_recover(store);
    if (rc == 0)
        rc = snapshot_place_move(store, generation);
    if (rc == 0)
        rc = snapshot_present_open(store, generation, false);
    return rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc;
}

/* The live file was changed from outside, or possibly changed: power failure, restored copy,
 * another program after a crash. So compare all pages with their checksums. Nothing is repaired
 * here, because the changed file may be the only copy of some data. */
static int main_verify(struct snapshot_store *store, struct err_text *why)
{
    struct err_text page;

    ASSERT(store->live);
    PROBE(SNAPSHOT_VERIFIED, true);
    int rc = snapshot_pages_verify(store, SNAPSHOT_MAIN, &page);
    return rc == 0 ? 0
                   : err_set(why, rc,
                             "%.300s: the file is not as this node left it, another program may "
                             "have changed it. Put it back as it was; or empty the data directory "
                             "and join the cluster again, which then sends everything",
                             page.text);
}

/* If the attributes of the live file differ from the record, verifies its pages and records the new
 * attributes. verified: the caller has already verified the pages. */
static int main_trust(struct snapshot_store *store, bool verified, struct err_text *why)
{
    if (!store->live || store->now.number == 0 || snapshot_main_is_known(store))
        return 0;
    int rc = verified ? 0 : main_verify(store, why);
    if (rc)
        return rc;
    rc = snapshot_main_inspect(store, true);
    return rc ? rc : snapshot_records_save(store);
}

/* The same check after an interrupted update was applied again, but before its record is written:
 * if the file is invalid and the user restores it, the update can be applied once more. */
static int redone_verify(struct snapshot_store *store, struct err_text *why)
{
    const struct snapshot_head before = store->now;

    store->now = store->update.head; /* the checks below use the new sizes and version */
    snapshot_update_phase_set(store, SNAPSHOT_VERIFYING);
    int rc = snapshot_sums_load(store, SNAPSHOT_MAIN, why);
    if (rc == 0)
        rc = main_verify(store, why);
    snapshot_update_phase_set(store, SNAPSHOT_WRITTEN);
    store->now = before;
    return rc;
}

static int redo(struct snapshot_store *store, bool *verified, struct err_text *why)
{
    bool done;

    PROBE(SNAPSHOT_REDONE, true);
    *verified = store->live && store->now.number != 0;
    int rc = snapshot_update_write(store, UINT64_MAX, &done);
    if (rc == 0 && *verified)
        rc = snapshot_pages_finalize(store, &store->update.head.metadata);
    if (rc)
        return err_set(why, rc, "%s: cannot be recovered: %s", store->dir, err_text_of(rc));
    if (*verified)
        rc = redone_verify(store, why);
    if (rc)
        return rc;
    rc = snapshot_update_apply(store, UINT64_MAX, &done);
    ASSERT(rc || done);
    return rc ? err_set(why, rc, "%s: cannot be recovered: %s", store->dir, err_text_of(rc)) : 0;
}

/* Before the main file is moved: the file at main_path may be a user's. If the stored snapshot has
 * its own, the other one is kept, unless the record describes it. Otherwise it is moved into the
 * stored snapshot only if it is valid. */
static int place_check(struct snapshot_store *store, struct err_text *why)
{
    struct env_file_facts own, placed;

    if (!store->keeps || env_file_stat(store->env, store->main_path, &placed) != 0)
        return 0;
    const uint64_t generation = store->now.number ? store->now.generation : 1;
    if (snapshot_own_is_there(store, generation, &own)) {
        const bool will_be_replaced = store->live && own.inode != placed.inode;
        if (will_be_replaced && !snapshot_main_is_known(store))
            return snapshot_file_keep(store->env, store->main_path, why);
        return 0;
    }
    if (store->live || store->now.number == 0 || snapshot_is_sealed(store) ||
        snapshot_main_is_known(store))
        return 0;
    store->live = true; /* only for the verification, which then reads the file at main_path */
    int rc = snapshot_present_open(store, store->now.generation, false);
    if (rc)
        rc = err_set(why, rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc, "%s: cannot be recovered: %s",
                     store->dir, err_text_of(rc));
    rc = rc ? rc : snapshot_sums_load(store, SNAPSHOT_MAIN, why);
    rc = rc ? rc : main_verify(store, why);
    snapshot_generation_close(store->set);
    store->live = false;
    return rc;
}

static int snapshot_store_recover(struct snapshot_store *store, struct snapshot_records *found,
                                  struct err_text *why)
{
    bool verified = false;

    int rc = snapshot_record_choose(store, found, why);
    if (rc == 0)
        rc = place_check(store, why);
    if (rc)
        return rc;
    rc = recovered_sync(store, found);
    if (rc == ERR_CORRUPT && store->live && !snapshot_main_is_there(store))
        return err_set(why, rc,
                       "%s is missing: it holds the database. Put it back; or empty the data "
                       "directory and join the cluster again, which then sends everything",
                       store->main_path);
    if (rc == 0 && snapshot_is_sealed(store)) {
        rc = redo(store, &verified, why);
        if (rc)
            return rc;
    }
    if (rc == 0)
        rc = leftovers_remove(store);
    if (rc)
        return err_set(why, rc, "%s: cannot be recovered: %s", store->dir, err_text_of(rc));
    for (unsigned i = 0; rc == 0 && store->now.number && i < SNAPSHOT_SET_COUNT; i++)
        rc = snapshot_sums_load(store, (enum snapshot_set)i, why);
    if (rc)
        return rc;
    snapshot_condition_set(store, SNAPSHOT_USABLE);
    return main_trust(store, verified, why);
}

/* Opens a lazy store that needs no recovery, and only reads. Returns false, with the store as it
 * was, if anything is unusual. One of two equal records is durable: the write of the second began
 * after the sync of the first. */
static bool reopen(struct snapshot_store *store, struct snapshot_records *found,
                   const struct snapshot_place *place)
{
    struct env_file_facts facts;

    if (!place->lazy || !found->good[0] || !found->good[1] ||
        found->head[0].number != found->head[1].number ||
        found->head[0].crc != found->head[1].crc ||
        found->head[0].metadata.index != place->durable_index)
        return false;
    snapshot_store_now_set(store, &found->head[0], found->state[0]);
    bool ok = place->clean ||
              (snapshot_update_find(store) == 0 && store->update.phase == SNAPSHOT_STORE_IDLE);
    if (store->live)
        ok = ok && snapshot_main_is_known(store) &&
             !snapshot_own_is_there(store, store->now.generation, &facts);
    else if (store->main_path)
        ok = ok && !snapshot_main_is_there(store);
    if (ok && !place->clean) {
        struct leftovers l = {.keep = store->now.generation};
        ok = env_dir_list(store->env, store->dir, leftover_seen, &l) == 0 && l.count == 0;
    }
    ok = ok && snapshot_present_open(store, store->now.generation, false) == 0;
    for (unsigned i = 0; ok && i < SNAPSHOT_SET_COUNT; i++)
        ok = snapshot_sums_load(store, (enum snapshot_set)i, NULL) == 0;
    if (ok) {
        found->state[0] = NULL;
        snapshot_condition_set(store, SNAPSHOT_USABLE);
        if (!place->clean) /* the open releases the files at its end */
            snapshot_files_phase_set(store, SNAPSHOT_FILES_UNSETTLED);
        return true;
    }
    snapshot_update_fini(store);
    snapshot_generation_close(store->set);
    store->now = (struct snapshot_head){.number = 0};
    store->state = NULL;
    return false;
}

int snapshot_store_open_placed(struct env *e, const char *dir, const struct snapshot_place *place,
                               struct snapshot_store **out, struct err_text *why)
{
    struct snapshot_store *store = mem_must_zalloc(sizeof(*store));
    struct snapshot_records found = {.good = {false}};

    store->env = e;
    store->dir = mem_must_strdup(dir);
    list_init(&store->sends);
    store->live = place->live;
    store->keeps = place->keeps;
    store->is_lazy = place->lazy;
    store->main_path = place->main_path ? mem_must_strdup(place->main_path) : NULL;
    ASSERT(store->main_path || !store->live);
    int rc = files_open(store, why);
    if (rc == 0 && store->journal)
        rc = snapshot_records_inspect(store, &found, why);
    if (rc == 0 && store->journal && !reopen(store, &found, place))
        rc = snapshot_store_recover(store, &found, why);
    if (rc == ERR_CORRUPT && store->now.number != 0) { /* one record is valid: write both copies */
        snapshot_update_fini(store);
        const bool has_tables = store->condition == SNAPSHOT_USABLE;
        if (records_finalize(store, &found) == 0)
            snapshot_condition_set(store, has_tables ? SNAPSHOT_BAD_PAGES : SNAPSHOT_BAD_TABLES);
    }
    mem_free(found.state[0]);
    mem_free(found.state[1]);
    *out = NULL;
    if (rc && !snapshot_is_damaged(store)) {
        snapshot_store_close(store);
        return rc;
    }
    if (store->live) { /* from now on the database opens the file */
        env_file_close(store->set[SNAPSHOT_MAIN].pages);
        store->set[SNAPSHOT_MAIN].pages = NULL;
    }
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    snapshot_files_release(store);
    store->fetch = place->fetch; /* the open repairs no page */
    store->fetch_ctx = place->fetch_ctx;
    *out = store;
    return rc;
}

int snapshot_store_open(struct env *e, const char *dir, struct snapshot_store **out,
                        struct err_text *why)
{
    static const struct snapshot_place own = {.main_path = NULL};
    return snapshot_store_open_placed(e, dir, &own, out, why);
}

void snapshot_store_close(struct snapshot_store *store)
{
    if (!store)
        return;
    ASSERT(!store->sink);
    ASSERT(list_empty(&store->sends));
    snapshot_update_fini(store);
    snapshot_generation_close(store->set);
    env_file_close(store->record[0]);
    env_file_close(store->record[1]);
    env_file_close(store->journal);
    mem_free(store->state);
    mem_free(store->dir);
    mem_free(store->main_path);
    mem_free(store);
}

const struct snapshot_metadata *snapshot_store_now(const struct snapshot_store *store)
{
    return &store->now.metadata;
}
