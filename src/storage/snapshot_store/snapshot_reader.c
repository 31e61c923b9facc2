/* snapshot_reader.c — reads a stored snapshot without writing (rq/snapshot_store/read_only.h).
 *
 * The record and the journal are chosen as at a start. A sealed journal is not applied; its pages and
 * checksums are read in place of those in the files. */
#include "snapshot_store_int.h"
#include <rq/env_meter.h>

#include <rq/snapshot_store/read_only.h>

/* A file of pages, or of sectors with checksums. */
struct block_file {
    char *path;
    struct env_file *file; /* NULL: it is missing */
    uint64_t *in_journal;  /* for each block its offset there, or 0; NULL: no journal is sealed */
};

struct snapshot_reader {
    struct snapshot_store *store; /* has only the records and the journal open */
    const struct snapshot_head *head;
    struct snapshot_reader_facts facts;
    struct reader_set {
        struct block_file pages, table;
        uint32_t sector; /* of `sums`; UINT32_MAX: none was read */
        bool has_sums;
        uint32_t sums[SNAPSHOT_SUMS_PER_SECTOR_V1];
    } set[SNAPSHOT_SET_COUNT];
};

/* Returns the place for a description of damage; NULL if an earlier one is there. */
static struct err_text *first_damage(struct snapshot_reader *r)
{
    return r->facts.damage.text[0] == '\0' ? &r->facts.damage : NULL;
}

/* ---- open and close -------------------------------------------------------------------------- */

/* A file that is lost stays NULL. A running node may have it open too (snapshot_position_read). */
static int file_open(struct env *e, const char *path, struct env_file **out, struct err_text *why)
{
    const int rc = env_file_open(e, path, ENV_FILE_READONLY | ENV_FILE_SHARED, out);

    if (rc == 0 || rc == ERR_NOT_FOUND || rc == ERR_IO)
        return 0;
    return err_set(why, rc, "%s: cannot be opened: %s", path, err_text_of(rc));
}

static int head_read(struct snapshot_reader *r, struct err_text *why)
{
    /* Release 1.0 named the journal `cut`. */
    static const char *const names[] = {"record.a", "record.b", "journal", "cut"};
    struct snapshot_store *store = r->store;
    struct env_file **files[] = {&store->record[COPY_A], &store->record[COPY_B], &store->journal,
                                 &store->journal};
    struct snapshot_records found = {.good = {false}};
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < sizeof(names) / sizeof(names[0]); i++) {
        char *path = snapshot_path_of(store, names[i]);
        rc = *files[i] ? 0 : file_open(store->env, path, files[i], why);
        mem_free(path);
    }
    rc = rc ? rc : snapshot_records_inspect(store, &found, why);
    if (rc == 0) {
        rc = snapshot_record_choose(store, &found, why);
        if (rc == ERR_IO)
            (void)err_set(why, rc, "%s/journal: cannot be read", store->dir);
    }
    mem_free(found.state[COPY_A]);
    mem_free(found.state[COPY_B]);
    r->head = snapshot_is_sealed(store) ? &store->update.head : &store->now;
    r->facts.metadata = r->head->metadata;
    r->facts.has_bad_record = found.good[COPY_A] != found.good[COPY_B];
    return rc;
}

static int block_file_open(struct snapshot_reader *r, enum snapshot_set set, bool is_table,
                           struct err_text *why)
{
    struct snapshot_store *store = r->store;
    struct block_file *f = is_table ? &r->set[set].table : &r->set[set].pages;
    const uint32_t pages = r->head->metadata.set[set].page_count;
    const size_t blocks = is_table ? snapshot_table_sectors(r->head, set) : pages;
    const bool is_sealed = snapshot_is_sealed(store);
    struct env_file_facts facts;
    char name[SNAPSHOT_NAME_MAX];

    /* As in snapshot_place_move, a main file in the directory has priority over the live one. */
    const bool is_live = set == SNAPSHOT_MAIN && !is_table &&
                         !snapshot_own_is_there(store, r->head->generation, &facts);
    snapshot_set_name(name, r->head->generation, set, is_table);
    f->path = is_live ? mem_must_strdup(store->main_path) : snapshot_path_of(store, name);
    if (is_sealed)
        f->in_journal = mem_must_zalloc(mem_array_bytes(blocks, sizeof(*f->in_journal)));
    const int rc = file_open(store->env, f->path, &f->file, why);
    if (f->file || (is_sealed && set == SNAPSHOT_LOAD)) /* see snapshot_load_recover */
        return rc;
    if (is_live)
        (void)err_set(first_damage(r), 0, "neither %s nor %s/%s exists", f->path, store->dir, name);
    else
        (void)err_set(first_damage(r), 0, "%s is missing", f->path);
    return rc;
}

static int journal_index(struct snapshot_reader *r, struct err_text *why)
{
    struct snapshot_frame f;
    uint64_t offset;
    int rc;

    while ((rc = snapshot_update_skip_frame(r->store, &f, &offset)) == 0) {
        if (f.type == SNAPSHOT_FRAME_PAGE)
            r->set[f.set].pages.in_journal[f.number - 1] = offset;
        else
            r->set[f.set].table.in_journal[f.sector] = offset;
    }
    return rc == ERR_EOF ? 0 : err_set(why, rc, "%s/journal: cannot be read", r->store->dir);
}

static struct snapshot_reader *reader_create(struct env *e, const char *dir)
{
    struct snapshot_reader *r = mem_must_zalloc(sizeof(*r));

    r->store = mem_must_zalloc(sizeof(*r->store));
    r->store->env = e;
    r->store->dir = mem_must_strdup(dir);
    list_init(&r->store->sends);
    return r;
}

int snapshot_version_1_read(struct env *e, const char *dir, uint64_t *index, uint64_t *term,
                            struct buf *state)
{
    struct snapshot_reader *r = reader_create(e, dir);
    struct err_text ignored;
    int rc = head_read(r, &ignored);

    if (rc == 0)
        rc = r->head->is_v1 ? buf_append_slice(state, r->facts.metadata.state) : ERR_NOT_FOUND;
    *index = r->facts.metadata.index;
    *term = r->facts.metadata.term;
    snapshot_reader_close(r);
    return rc;
}

int snapshot_position_read(struct env *e, const char *dir, uint64_t *index, uint64_t *term)
{
    struct snapshot_reader *r = reader_create(e, dir);
    struct err_text ignored;
    const int rc = head_read(r, &ignored);

    *index = r->facts.metadata.index;
    *term = r->facts.metadata.term;
    snapshot_reader_close(r);
    return rc;
}

int snapshot_reader_open(struct env *e, const char *dir, const char *main_path,
                         struct snapshot_reader **out, struct err_text *why)
{
    struct snapshot_reader *r = reader_create(e, dir);

    r->store->main_path = mem_must_strdup(main_path);
    int rc = head_read(r, why);
    for (unsigned i = 0; rc == 0 && r->head->number != 0 && i < SNAPSHOT_SET_COUNT; i++) {
        r->set[i].sector = UINT32_MAX;
        rc = block_file_open(r, (enum snapshot_set)i, false, why);
        rc = rc ? rc : block_file_open(r, (enum snapshot_set)i, true, why);
    }
    if (rc == 0 && snapshot_is_sealed(r->store))
        rc = journal_index(r, why);
    if (rc)
        snapshot_reader_close(r);
    else
        *out = r;
    return rc;
}

static void block_file_close(struct block_file *f)
{
    env_file_close(f->file);
    mem_free(f->in_journal);
    mem_free(f->path);
}

void snapshot_reader_close(struct snapshot_reader *r)
{
    if (!r)
        return;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        block_file_close(&r->set[i].pages);
        block_file_close(&r->set[i].table);
    }
    snapshot_store_close(r->store);
    mem_free(r);
}

const struct snapshot_reader_facts *snapshot_reader_facts(const struct snapshot_reader *r)
{
    return &r->facts;
}

/* ---- pages ----------------------------------------------------------------------------------- */

/* block: from 0. Returns false if zeros had to replace a part of it. */
static bool block_read(const struct snapshot_reader *r, const struct block_file *f, uint32_t block,
                       uint8_t *dst, size_t len)
{
    const bool in_journal = f->in_journal && f->in_journal[block] != 0;
    struct env_file *file = in_journal ? r->store->journal : f->file;
    const uint64_t offset = in_journal ? f->in_journal[block] : (uint64_t)block * len;
    size_t got = 0;

    if (file && env_meter_read(file, dst, len, offset, &got) != 0)
        got = 0;
    memset(dst + got, 0, len - got);
    return got == len;
}

static void sums_read(struct snapshot_reader *r, struct reader_set *s, uint32_t sector)
{
    uint8_t bytes[SNAPSHOT_SECTOR];
    uint32_t written[SNAPSHOT_SUMS_PER_SECTOR];

    s->sector = sector;
    s->has_sums = block_read(r, &s->table, sector, bytes, sizeof(bytes)) &&
                  snapshot_sums_get(bytes, sector, s->sums, r->head->is_v1 ? NULL : written);
    if (!s->has_sums)
        (void)err_set(first_damage(r), 0, "%s: offset %llu: damaged checksums", s->table.path,
                      (unsigned long long)sector * SNAPSHOT_SECTOR);
}

bool snapshot_reader_page(struct snapshot_reader *r, enum snapshot_set set, uint32_t number,
                          void *dst, struct err_text *why)
{
    const uint32_t bytes = r->head->metadata.set[set].page_bytes, block = number - 1;
    const uint32_t per_sector = snapshot_sums_per_sector(r->head);
    struct reader_set *s = &r->set[set];

    ASSERT(block < r->head->metadata.set[set].page_count);
    if (s->sector != block / per_sector)
        sums_read(r, s, block / per_sector);
    const bool was_read = block_read(r, &s->pages, block, dst, bytes);
    if (s->has_sums ? crc32c(0, dst, bytes) == s->sums[block % per_sector] : was_read)
        return true;
    (void)err_set(why, ERR_CORRUPT, "%s: offset %llu: page %u is damaged", s->pages.path,
                  (unsigned long long)block * bytes, number);
    return false;
}
