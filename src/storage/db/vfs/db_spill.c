/* db_spill.c — the temporary file for the versions of pages that memory cannot hold: those of a large
 * transaction, of many writes between two snapshots, or of a long reader.
 *
 * It consists of slots of one page. The lowest free slot is used first, so the end of the file becomes
 * free. The mutex of the files protects the record of the slots. */
#include "db_int.h"

enum { WORD_BITS = 64, SPACE_CHECK_PAGES = 256 };

/* Returns 0 or ERR_NOMEM. */
static int slot_take(struct db_spill *s, uint32_t *slot)
{
    while (s->first_free < s->word_count && s->used[s->first_free] == UINT64_MAX)
        s->first_free++;
    if (s->first_free == s->word_count) {
        const uint32_t count = s->word_count + s->word_count / 2 + 16;
        uint64_t *used = count <= INT32_MAX / WORD_BITS
                             ? mem_realloc(s->used, mem_array_bytes(count, sizeof(*used)))
                             : NULL;
        if (!used)
            return ERR_NOMEM;
        memset(used + s->word_count, 0, (count - s->word_count) * sizeof(*used));
        s->used = used;
        s->word_count = count;
    }
    const unsigned bit = (unsigned)__builtin_ctzll(~s->used[s->first_free]);
    s->used[s->first_free] |= UINT64_C(1) << bit;
    *slot = s->first_free * WORD_BITS + bit;
    return 0;
}

void db_spill_free(struct db_files *f, uint32_t place)
{
    struct db_spill *s = &f->wal.spill;
    const uint32_t slot = place - DB_IN_SPILL_FILE;

    ASSERT(place >= DB_IN_SPILL_FILE);
    ASSERT(slot / WORD_BITS < s->word_count);
    s->used[slot / WORD_BITS] &= ~(UINT64_C(1) << slot % WORD_BITS);
    if (slot / WORD_BITS < s->first_free)
        s->first_free = slot / WORD_BITS;
}

/* The caller holds f->writing[DB_SLOT_SPILL]. */
static int slot_write(struct db_files *f, uint32_t slot, const uint8_t *page, unsigned reserves)
{
    struct db_backing *store = &f->stores[DB_SLOT_SPILL];
    const uint64_t offset = (uint64_t)slot * DB_PAGE_BYTES;

    if (reserves > 0 && offset >= store->size && slot % SPACE_CHECK_PAGES == 0 &&
        db_temp_space_check(f->temp, reserves))
        return ERR_NOSPC;
    if (!store->file) {
        struct env_file *file = NULL;
        const int rc = db_temp_create(f->temp, DB_TEMP_SPILL, &f->wal.spill.file_number, &file);
        if (rc)
            return rc;
        sqlite3_mutex_enter(f->mutex);
        *store = (struct db_backing){.exists = true, .file = file};
        sqlite3_mutex_leave(f->mutex);
    }
    return db_files_change(f, DB_SLOT_SPILL, page, DB_PAGE_BYTES, offset);
}

int db_spill_store(struct db_files *f, const uint8_t *page, unsigned reserves, uint32_t *place)
{
    uint32_t slot = 0;

    sqlite3_mutex_enter(f->mutex);
    int rc = slot_take(&f->wal.spill, &slot);
    sqlite3_mutex_leave(f->mutex);
    if (rc)
        return rc;
    sqlite3_mutex_enter(f->writing[DB_SLOT_SPILL]);
    rc = slot_write(f, slot, page, reserves);
    sqlite3_mutex_leave(f->writing[DB_SLOT_SPILL]);
    if (rc) {
        sqlite3_mutex_enter(f->mutex);
        db_spill_free(f, DB_IN_SPILL_FILE + slot);
        sqlite3_mutex_leave(f->mutex);
        return rc;
    }
    *place = DB_IN_SPILL_FILE + slot;
    PROBE(PAGE_SPILLED, true);
    return 0;
}

/* Returns about the size up to the last slot in use. */
static uint64_t bytes_in_use(const struct db_spill *s)
{
    uint32_t words = s->word_count;

    while (words > 0 && s->used[words - 1] == 0)
        words--;
    return (uint64_t)words * WORD_BITS * DB_PAGE_BYTES;
}

/* A read of a version that has just moved may still use the file. Freeing much space takes long, so no
 * mutex is held while the file is removed. */
void db_spill_shrink(struct db_files *f)
{
    struct db_backing *store = &f->stores[DB_SLOT_SPILL];
    struct db_spill *s = &f->wal.spill;

    sqlite3_mutex_enter(f->writing[DB_SLOT_SPILL]);
    sqlite3_mutex_enter(f->mutex);
    struct env_file *file = store->file;
    const uint32_t file_number = s->file_number;
    const uint64_t bytes = bytes_in_use(s);
    const bool removes = file && bytes == 0 && atomic_load(&s->reads) == 0;
    if (removes)
        *store = (struct db_backing){.exists = false};
    sqlite3_mutex_leave(f->mutex);
    if (store->size / 2 > bytes) /* after a failure the file only keeps its space */
        (void)db_files_change(f, DB_SLOT_SPILL, NULL, 0, bytes);
    sqlite3_mutex_leave(f->writing[DB_SLOT_SPILL]);
    if (removes)
        db_temp_remove(f->temp, DB_TEMP_SPILL, file_number, file);
}

void db_spill_fini(struct db_files *f)
{
    struct db_backing *store = &f->stores[DB_SLOT_SPILL];

    if (store->file)
        db_temp_remove(f->temp, DB_TEMP_SPILL, f->wal.spill.file_number, store->file);
    *store = (struct db_backing){.exists = false};
    mem_free(f->wal.spill.used);
    f->wal.spill = (struct db_spill){.used = NULL};
}
