/* snapshot_store.c — opens and closes the stored snapshot, and checks its pages.
 *
 * Open:  names ─► records ─► sealed journal? ─► (only reads so far)
 *        ─► sync all files that are needed ─► apply the journal, or repair the records
 *        ─► checksum tables */
#include "snapshot_store_int.h"

#include <rq/util/hex.h>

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

static int leftovers_remove(struct snapshot_store *im)
{
    struct leftovers l = {.keep = im->now.number ? im->now.generation : 0};
    int rc = env_dir_list(im->env, im->dir, leftover_seen, &l);

    for (uint32_t i = 0; rc == 0 && i < l.count; i++)
        snapshot_generation_remove(im, l.found[i]);
    return rc;
}

static int files_open(struct snapshot_store *im, struct err_text *why)
{
    static const char *const names[] = {"record.a", "record.b", "cut"};
    struct env_file **files[] = {&im->record[0], &im->record[1], &im->journal};
    int rc = env_dir_create(im->env, im->dir);

    for (unsigned i = 0; rc == 0 && i < 3; i++)
        rc = snapshot_file_open(im, names[i], ENV_FILE_CREATE, files[i]);
    for (unsigned i = 0; rc == 0 && i < 2; i++)
        rc = snapshot_record_prepare(im, i);
    return rc ? err_set(why, rc, "%s: cannot be opened: %s", im->dir, err_text_of(rc)) : 0;
}

/* Select the newer valid copy. If none is valid and b was never written, the first record was
 * incomplete, and nothing depends on it: its update is applied again from the journal. */
static int record_choose(struct snapshot_store *im, struct snapshot_records *found,
                         struct err_text *why)
{
    const struct snapshot_head *a = &found->head[0], *b = &found->head[1];

    if (!found->good[0] && !found->good[1]) {
        int rc = snapshot_update_find(im);
        if (rc || im->update.phase == SNAPSHOT_SEALED || found->empty[1])
            return rc;
        return err_set(why, ERR_CORRUPT, "%s/record.a, record.b: offset 0: no good copy", im->dir);
    }
    if (found->good[0] && found->good[1] && a->number == b->number &&
        (a->metadata.index != b->metadata.index || a->generation != b->generation))
        return err_set(why, ERR_CORRUPT,
                       "%s/record.a, record.b: offset 16: two good copies contradict each other",
                       im->dir);
    unsigned newer = found->good[1] && (!found->good[0] || b->number > a->number);
    snapshot_store_now_set(im, &found->head[newer], found->state[newer]);
    found->state[newer] = NULL;
    return snapshot_update_find(im);
}

/* Data of a crashed process may only be in the page cache, and a power failure would destroy it. So
 * sync before using it. */
static int recovered_sync(struct snapshot_store *im)
{
    int rc = im->update.phase == SNAPSHOT_SEALED ? env_file_sync(im->journal) : 0;

    if (rc == 0 && im->now.number == 0 && im->update.phase == SNAPSHOT_STORE_IDLE)
        return 0;
    uint64_t generation = im->now.number ? im->now.generation : 1;
    /* Required before snapshot_place_move removes the file of the previous record. */
    for (unsigned i = 0; rc == 0 && im->main_path && im->now.number && i < 2; i++)
        rc = env_file_sync(im->record[i]);
    if (rc == 0)
        rc = snapshot_place_move(im, generation);
    if (rc == 0)
        rc = snapshot_present_open(im, generation, false);
    return rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc;
}

static int records_finalize(struct snapshot_store *im, const struct snapshot_records *found)
{
    bool equal = found->good[0] && found->good[1] && found->head[0].number == found->head[1].number;
    int rc = 0;

    if (im->now.number ==
        0) /* the remains of a first record must not be read together with the next one */
        return found->empty[0] ? 0 : snapshot_record_clear(im, 0);
    if (!equal) /* equal numbers: the write of b began after a was durable */
        rc = snapshot_record_write(im, 0);
    return rc ? rc : snapshot_record_write(im, 1);
}

/* The live file was changed from outside, or possibly changed: power failure, restored copy,
 * another program after a crash. So compare all pages with their checksums. Nothing is repaired
 * here, because the changed file may be the only copy of some data. */
static int main_verify(struct snapshot_store *im, struct err_text *why)
{
    struct err_text page;

    PROBE(SNAPSHOT_VERIFIED, true);
    int rc = snapshot_pages_verify(im, SNAPSHOT_MAIN, &page);
    return rc == 0 ? 0
                   : err_set(why, rc,
                             "%.300s: the file is not as this node left it, another program may "
                             "have changed it. Put it back as it was; or empty the data directory "
                             "and join the cluster again, which then sends everything",
                             page.text);
}

static int main_trust(struct snapshot_store *im, bool verified, struct err_text *why)
{
    if (!im->live || im->now.number == 0 || snapshot_main_is_known(im))
        return 0;
    int rc = verified ? 0 : main_verify(im, why);
    if (rc)
        return rc;
    rc = snapshot_main_inspect(im, true);
    for (unsigned i = 0; rc == 0 && i < 2; i++)
        rc = snapshot_record_write(im, i);
    return rc;
}

/* The same check after an interrupted update was applied again, but before its record is written:
 * if the file is invalid and the user restores it, the update can be applied once more. */
static int redone_verify(struct snapshot_store *im, struct err_text *why)
{
    const struct snapshot_metadata before = im->now.metadata;

    im->now.metadata = im->update.head.metadata; /* the checks below use the new metadata */
    im->update.phase = SNAPSHOT_STORE_IDLE;
    int rc = snapshot_sums_load(im, SNAPSHOT_MAIN, why);
    if (rc == 0)
        rc = main_verify(im, why);
    im->update.phase = SNAPSHOT_SEALED;
    im->now.metadata = before;
    return rc;
}

static int redo(struct snapshot_store *im, bool *verified, struct err_text *why)
{
    bool done;

    PROBE(SNAPSHOT_REDONE, true);
    *verified = im->live && im->now.number != 0;
    int rc = snapshot_update_write(im, UINT64_MAX, &done);
    if (rc == 0 && *verified)
        rc = snapshot_pages_finalize(im, &im->update.head.metadata);
    if (rc)
        return err_set(why, rc, "%s: cannot be recovered: %s", im->dir, err_text_of(rc));
    if (*verified)
        rc = redone_verify(im, why);
    if (rc)
        return rc;
    rc = snapshot_update_apply(im, UINT64_MAX, &done);
    return rc ? err_set(why, rc, "%s: cannot be recovered: %s", im->dir, err_text_of(rc)) : 0;
}

/* Before the main file is moved: the file at main_path may be a user's. If the stored snapshot has
 * its own, the other one is kept, unless the record describes it. Otherwise it is moved into the
 * stored snapshot only if it is valid. */
static int place_check(struct snapshot_store *im, struct err_text *why)
{
    struct env_file_facts own, placed;

    if (!im->keeps || env_file_stat(im->env, im->main_path, &placed) != 0)
        return 0;
    if (snapshot_own_is_there(im, im->now.number ? im->now.generation : 1, &own))
        return im->live && own.inode != placed.inode && !snapshot_main_is_known(im)
                   ? snapshot_file_keep(im->env, im->main_path, why)
                   : 0;
    if (im->live || im->now.number == 0 || im->update.phase == SNAPSHOT_SEALED ||
        snapshot_main_is_known(im))
        return 0;
    im->live = true;
    int rc = snapshot_present_open(im, im->now.generation, false);
    if (rc)
        rc = err_set(why, rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc, "%s: cannot be recovered: %s",
                     im->dir, err_text_of(rc));
    rc = rc ? rc : snapshot_sums_load(im, SNAPSHOT_MAIN, why);
    rc = rc ? rc : main_verify(im, why);
    snapshot_generation_close(im->set);
    im->live = false;
    return rc;
}

static int snapshot_store_recover(struct snapshot_store *im, struct snapshot_records *found,
                                  struct err_text *why)
{
    bool verified = false;

    int rc = record_choose(im, found, why);
    if (rc == 0)
        rc = place_check(im, why);
    if (rc)
        return rc;
    rc = recovered_sync(im);
    if (rc == ERR_CORRUPT && im->live && !snapshot_main_is_there(im))
        return err_set(why, rc,
                       "%s is missing: it holds the database. Put it back; or empty the data "
                       "directory and join the cluster again, which then sends everything",
                       im->main_path);
    if (rc == 0 && im->update.phase == SNAPSHOT_SEALED) {
        rc = redo(im, &verified, why);
        if (rc)
            return rc;
    } else if (rc == 0) {
        rc = records_finalize(im, found);
    }
    if (rc == 0)
        rc = leftovers_remove(im);
    if (rc)
        return err_set(why, rc, "%s: cannot be recovered: %s", im->dir, err_text_of(rc));
    for (unsigned i = 0; rc == 0 && im->now.number && i < SNAPSHOT_SET_COUNT; i++)
        rc = snapshot_sums_load(im, (enum snapshot_set)i, why);
    return rc ? rc : main_trust(im, verified, why);
}

/* From now on the database opens the live file. */
static void main_lend(struct snapshot_store *im)
{
    if (!im->live)
        return;
    env_file_close(im->set[SNAPSHOT_MAIN].pages);
    im->set[SNAPSHOT_MAIN].pages = NULL;
}

int snapshot_store_open_placed(struct env *e, const char *dir, const struct snapshot_place *place,
                               struct snapshot_store **out, struct err_text *why)
{
    struct snapshot_store *im = mem_must_zalloc(sizeof(*im));
    struct snapshot_records found = {.good = {false}};

    im->env = e;
    im->dir = mem_must_strdup(dir);
    list_init(&im->sends);
    im->live = place->live;
    im->keeps = place->keeps;
    im->main_path = place->main_path ? mem_must_strdup(place->main_path) : NULL;
    ASSERT(im->main_path || !im->live);
    int rc = files_open(im, why);
    if (rc == 0)
        rc = snapshot_records_inspect(im, &found, why);
    if (rc == 0)
        rc = snapshot_store_recover(im, &found, why);
    if (rc == ERR_CORRUPT && im->now.number != 0) { /* one record is valid: write both copies */
        snapshot_update_fini(im);
        im->damaged = records_finalize(im, &found) == 0;
    }
    mem_free(found.state[0]);
    mem_free(found.state[1]);
    *out = NULL;
    if (rc && !im->damaged) {
        snapshot_store_close(im);
        return rc;
    }
    main_lend(im);
    *out = im;
    return rc;
}

int snapshot_store_open(struct env *e, const char *dir, struct snapshot_store **out,
                        struct err_text *why)
{
    static const struct snapshot_place own = {.main_path = NULL};
    return snapshot_store_open_placed(e, dir, &own, out, why);
}

void snapshot_store_close(struct snapshot_store *im)
{
    if (!im)
        return;
    ASSERT(list_empty(&im->sends));
    snapshot_update_fini(im);
    snapshot_generation_close(im->set);
    env_file_close(im->record[0]);
    env_file_close(im->record[1]);
    env_file_close(im->journal);
    mem_free(im->state);
    mem_free(im->dir);
    mem_free(im->main_path);
    mem_free(im);
}

const struct snapshot_metadata *snapshot_store_now(const struct snapshot_store *im)
{
    return &im->now.metadata;
}

/* ---- pages ----------------------------------------------------------------------------------- */

int snapshot_store_scrub(struct snapshot_store *im, enum snapshot_set *set, uint32_t *number,
                         uint32_t count, struct err_text *why)
{
    uint8_t *page = mem_must_alloc(SNAPSHOT_PAGE_MAX);
    int rc = 0;

    ASSERT(*number >= 1 && *set < SNAPSHOT_SET_COUNT);
    for (; rc == 0 && count > 0; count--) {
        if (*number > im->now.metadata.set[*set].page_count) {
            *set = (enum snapshot_set)((*set + 1) % SNAPSHOT_SET_COUNT);
            *number = 1;
            continue;
        }
        rc = snapshot_page_read(im, *set, (*number)++, page, why);
    }
    mem_free(page);
    return rc;
}
