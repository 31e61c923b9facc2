/* snapshot_files.c — files of a generation, the two records, and buffered access to the journal.
 * snapshot_update.c and snapshot_sink.c determine the order of the writes. */
#include "snapshot_store_int.h"

#include <rq/util/newer.h>
#include <stdio.h>

static const char *const record_name[2] = {"record.a", "record.b"};
static const char *const set_name[SNAPSHOT_SET_COUNT] = {"main", "keys", "load"};

void snapshot_store_check(const struct snapshot_store *store)
{
    const struct snapshot_head *now = &store->now;
    const bool is_released = store->files != SNAPSHOT_FILES_HELD;

    ASSERT((now->number == 0) == (now->generation == 0));
    ASSERT(now->metadata.state.data == store->state);
    ASSERT(list_empty(&store->sends) ||
           (now->number != 0 && store->condition != SNAPSHOT_BAD_TABLES));
    if (store->update.phase == SNAPSHOT_STORE_IDLE) {
        ASSERT(!store->update.state);
        ASSERT(!store->window.data);
    } else {
        ASSERT(store->update.head.number == now->number + 1);
        ASSERT(!snapshot_is_damaged(store));
    }
    for (unsigned i = 0; now->number != 0 && !snapshot_is_damaged(store) && i < SNAPSHOT_SET_COUNT;
         i++) {
        ASSERT(store->set[i].table || is_released);
        ASSERT(store->set[i].pages || (i == SNAPSHOT_MAIN && store->live) ||
               (i == SNAPSHOT_LOAD && is_released));
        ASSERT(store->set[i].sums || now->metadata.set[i].page_count == 0);
        ASSERT(!store->set[i].written == now->is_v1 || now->metadata.set[i].page_count == 0);
    }
}

char *snapshot_path_of(const struct snapshot_store *store, const char *name)
{
    size_t dir_len = strlen(store->dir), name_len = strlen(name);
    char *path = mem_must_alloc(dir_len + name_len + 2);

    memcpy(path, store->dir, dir_len);
    path[dir_len] = '/';
    memcpy(path + dir_len + 1, name, name_len + 1);
    return path;
}

int snapshot_file_open(struct snapshot_store *store, const char *name, unsigned flags,
                       struct env_file **out)
{
    char *path = snapshot_path_of(store, name);
    int rc = env_file_open(store->env, path, flags, out);

    mem_free(path);
    return rc;
}

/* ---- a generation ---------------------------------------------------------------------------- */

void snapshot_set_name(char out[SNAPSHOT_NAME_MAX], uint64_t generation, enum snapshot_set set,
                       bool table)
{
    (void)snprintf(out, SNAPSHOT_NAME_MAX, "%016llx.%s%s", (unsigned long long)generation,
                   set_name[set], table ? ".sums" : "");
}

static int generation_file(struct snapshot_store *store, uint64_t generation, enum snapshot_set set,
                           bool table, bool empty, struct env_file **out)
{
    char name[SNAPSHOT_NAME_MAX];

    ASSERT(!*out); /* a file is open only once */
    snapshot_set_name(name, generation, set, table);
    int rc = snapshot_file_open(store, name, empty ? ENV_FILE_CREATE : 0, out);
    if (rc == 0 && empty)
        rc = env_file_truncate(*out, 0);
    return rc;
}

int snapshot_set_open(struct snapshot_store *store, uint64_t generation, enum snapshot_set set,
                      bool empty, struct snapshot_pages *out)
{
    int rc = generation_file(store, generation, set, false, empty, &out->pages);
    if (rc == 0)
        rc = generation_file(store, generation, set, true, empty, &out->table);
    return rc;
}

static int generation_open(struct snapshot_store *store, uint64_t generation, bool empty,
                           bool but_main, struct snapshot_pages set[SNAPSHOT_SET_COUNT])
{
    int rc = 0;

    ASSERT(generation != 0);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        if (i == SNAPSHOT_MAIN && but_main)
            rc = generation_file(store, generation, SNAPSHOT_MAIN, true, empty, &set[i].table);
        else
            rc = snapshot_set_open(store, generation, (enum snapshot_set)i, empty, &set[i]);
    }
    return rc;
}

int snapshot_present_open(struct snapshot_store *store, uint64_t generation, bool empty)
{
    ASSERT(!empty || store->now.number == 0);
    int rc = generation_open(store, generation, empty, store->live, store->set);
    if (rc == 0 && store->live && !empty && !store->is_lazy)
        rc = env_file_protect(store->env, store->main_path, false);
    if (rc == 0 && store->live && !empty)
        rc = env_file_open(store->env, store->main_path, 0, &store->set[SNAPSHOT_MAIN].pages);
    return rc;
}

char *snapshot_parent_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    char *directory = mem_must_strdup(slash ? path : ".");

    if (slash)
        directory[slash == path ? 1 : slash - path] = '\0';
    return directory;
}

int snapshot_parent_sync(struct env *e, const char *path)
{
    char *directory = snapshot_parent_of(path);
    int rc = env_dir_sync(e, directory);

    mem_free(directory);
    return rc;
}

void snapshot_generation_close(struct snapshot_pages set[SNAPSHOT_SET_COUNT])
{
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        env_file_close(set[i].pages);
        env_file_close(set[i].table);
        mem_free(set[i].sums);
        mem_free(set[i].written);
        set[i] = (struct snapshot_pages){0};
    }
}

void snapshot_generation_remove(struct snapshot_store *store, uint64_t generation)
{
    ASSERT(store->now.number == 0 || generation != store->now.generation);
    for (unsigned i = 0; i < 2 * SNAPSHOT_SET_COUNT; i++) {
        char name[SNAPSHOT_NAME_MAX];
        snapshot_set_name(name, generation, (enum snapshot_set)(i / 2), i % 2 == 1);
        char *path = snapshot_path_of(store, name);
        (void)!env_file_remove(store->env, path); /* after an error the next open tries again */
        mem_free(path);
    }
}

int snapshot_set_sync(struct snapshot_pages *set)
{
    int rc = set->pages ? env_file_sync(set->pages) : 0;
    return rc ? rc : env_file_sync(set->table);
}

int snapshot_sums_load(struct snapshot_store *store, enum snapshot_set set, struct err_text *why)
{
    struct snapshot_pages *p = &store->set[set];
    const uint32_t sectors = snapshot_table_sectors(&store->now, set);
    const size_t per_sector = snapshot_sums_per_sector(&store->now);
    char name[SNAPSHOT_NAME_MAX];

    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE || store->update.phase == SNAPSHOT_VERIFYING);
    ASSERT(store->now.generation != 0);
    snapshot_set_name(name, store->now.generation, set, true);
    mem_free(p->sums);
    mem_free(p->written);
    p->sums = mem_must_zalloc(mem_array_bytes(sectors * per_sector, sizeof(uint32_t)));
    p->written = store->now.is_v1
                     ? NULL
                     : mem_must_zalloc(mem_array_bytes(sectors * per_sector, sizeof(uint32_t)));
    for (uint32_t i = 0; i < sectors; i++) {
        uint8_t sector[SNAPSHOT_SECTOR];
        size_t got = 0;
        int rc =
            env_file_read(p->table, sector, sizeof(sector), (uint64_t)i * SNAPSHOT_SECTOR, &got);
        if (rc)
            return err_set(why, ERR_IO, "%s/%s: cannot be read", store->dir, name);
        uint32_t *written = p->written ? p->written + i * per_sector : NULL;
        if (got != sizeof(sector) ||
            !snapshot_sums_get(sector, i, p->sums + i * per_sector, written))
            return err_set(why, ERR_CORRUPT, "%s/%s: offset %llu: damaged checksums", store->dir,
                           name, (unsigned long long)i * SNAPSHOT_SECTOR);
    }
    return 0;
}

int snapshot_table_write(struct snapshot_pages *set, const struct snapshot_head *h, unsigned i)
{
    const uint32_t per_sector = snapshot_sums_per_sector(h);
    int rc = 0;

    for (uint32_t s = 0; rc == 0 && s < snapshot_table_sectors(h, i); s++) {
        uint8_t sector[SNAPSHOT_SECTOR];
        const uint32_t first = s * per_sector, left = h->metadata.set[i].page_count - first;
        const uint32_t *written = h->is_v1 ? NULL : set->written + first;
        snapshot_sums_put(sector, s, set->sums + first, written,
                          left < per_sector ? left : per_sector);
        rc = env_file_write(set->table, sector, sizeof(sector), (uint64_t)s * SNAPSHOT_SECTOR);
    }
    return rc;
}

uint32_t snapshot_sum_of_zeros(uint32_t page_bytes)
{
    static const uint8_t zeros[SNAPSHOT_PAGE_MIN];
    uint32_t crc = 0;

    for (uint32_t at = 0; at < page_bytes; at += SNAPSHOT_PAGE_MIN)
        crc = crc32c(crc, zeros, sizeof(zeros));
    return crc;
}

/* ---- records --------------------------------------------------------------------------------- */

/* Allocate and sync the full size before the first record, so that a full disk cannot interrupt the
 * end of an update. The names are synced later: before the first journal, before an install. */
static int record_prepare(struct snapshot_store *store, unsigned copy)
{
    static const uint8_t zeros[SNAPSHOT_SECTOR + SNAPSHOT_STATE_MAX];
    uint64_t size;
    int rc = env_file_size(store->record[copy], &size);

    if (rc || size >= sizeof(zeros))
        return rc;
    rc = env_file_write(store->record[copy], zeros, sizeof(zeros) - (size_t)size, size);
    return rc ? rc : env_file_sync(store->record[copy]);
}

int snapshot_records_open(struct snapshot_store *store)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < 2; i++)
        rc = snapshot_file_open(store, record_name[i], ENV_FILE_CREATE, &store->record[i]);
    if (rc == 0)
        rc = snapshot_file_open(store, "journal", ENV_FILE_CREATE | ENV_FILE_RELOAD,
                                &store->journal);
    for (unsigned i = 0; rc == 0 && i < 2; i++)
        rc = record_prepare(store, i);
    return rc;
}

static int record_inspect(struct snapshot_store *store, unsigned copy,
                          struct snapshot_records *found, struct err_text *why)
{
    uint8_t sector[SNAPSHOT_SECTOR];
    size_t got = 0;
    struct snapshot_head *h = &found->head[copy];

    found->empty[copy] = !store->record[copy]; /* snapshot_reader.c creates no missing file */
    if (found->empty[copy])
        return 0;
    int rc = env_file_read(store->record[copy], sector, sizeof(sector), 0, &got);
    if (rc)
        return err_set(why, ERR_IO, "%s/%s: cannot be read", store->dir, record_name[copy]);
    static const uint8_t zeros[SNAPSHOT_SECTOR];
    found->empty[copy] = memcmp(sector, zeros, got) == 0;
    rc = got == sizeof(sector) ? snapshot_head_get(sector, SNAPSHOT_HEAD_RECORD, h) : ERR_CORRUPT;
    if (rc == ERR_VERSION)
        return err_set(why, rc, "%s/%s " NEWER_TEXT, store->dir, record_name[copy]);
    if (rc)
        return 0;
    size_t len = h->metadata.state.len;
    uint8_t *state = mem_must_alloc(len);
    rc = env_file_read(store->record[copy], state, len, SNAPSHOT_SECTOR, &got);
    found->state[copy] = state;
    if (rc)
        return err_set(why, ERR_IO, "%s/%s: cannot be read", store->dir, record_name[copy]);
    found->good[copy] = got == len && crc32c(0, state, len) == h->state_crc;
    return 0;
}

int snapshot_records_inspect(struct snapshot_store *store, struct snapshot_records *found,
                             struct err_text *why)
{
    *found = (struct snapshot_records){.good = {false}};
    int rc = record_inspect(store, 0, found, why);
    return rc ? rc : record_inspect(store, 1, found, why);
}

/* Write only one copy: the other one is durable, with the same or the previous number. */
int snapshot_record_write(struct snapshot_store *store, unsigned copy)
{
    uint8_t sector[SNAPSHOT_SECTOR];
    struct slice state = store->now.metadata.state;

    ASSERT(store->now.number != 0);
    ASSERT(copy < 2);
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    snapshot_head_put(sector, SNAPSHOT_HEAD_RECORD, &store->now);
    int rc = env_file_write(store->record[copy], sector, sizeof(sector), 0);
    if (rc == 0 && state.len)
        rc = env_file_write(store->record[copy], state.data, state.len, SNAPSHOT_SECTOR);
    return rc ? rc : env_file_sync(store->record[copy]);
}

int snapshot_records_save(struct snapshot_store *store)
{
    const int rc = snapshot_record_write(store, COPY_A);

    return rc ? rc : snapshot_record_write(store, COPY_B);
}

int snapshot_record_clear(struct snapshot_store *store, unsigned copy)
{
    static const uint8_t zeros[SNAPSHOT_SECTOR];

    ASSERT(store->now.number == 0);
    int rc = env_file_write(store->record[copy], zeros, sizeof(zeros), 0);
    return rc ? rc : env_file_sync(store->record[copy]);
}

void snapshot_store_now_set(struct snapshot_store *store, const struct snapshot_head *h,
                            uint8_t *state)
{
    ASSERT(h->number > store->now.number);
    mem_free(store->state);
    store->now = *h;
    store->now.nonce = 0;
    store->state = state;
    store->now.metadata.state.data = state;
}

/* ---- a lazy store ---------------------------------------------------------------------------- */

static void file_release(struct env_file **f)
{
    env_file_close(*f);
    *f = NULL;
}

void snapshot_files_release(struct snapshot_store *store)
{
    const bool is_held = store->files == SNAPSHOT_FILES_HELD;

    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    if (!store->is_lazy || snapshot_is_damaged(store) || (store->sink && is_held))
        return;
    file_release(&store->record[0]);
    file_release(&store->record[1]);
    file_release(&store->journal);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        file_release(&store->set[i].table);
    if (store->now.metadata.set[SNAPSHOT_LOAD].page_count == 0)
        file_release(&store->set[SNAPSHOT_LOAD].pages);
    if (is_held)
        snapshot_files_phase_set(store, SNAPSHOT_FILES_RELEASED);
}

/* The open has created the directory and its parent without a sync. */
static int directories_sync(struct snapshot_store *store)
{
    char *parent = snapshot_parent_of(store->dir);
    int rc = snapshot_parent_sync(store->env, parent);

    rc = rc ? rc : env_dir_sync(store->env, parent);
    mem_free(parent);
    return rc;
}

/* A table that was removed meanwhile is written again from memory. */
static int set_acquire(struct snapshot_store *store, enum snapshot_set set)
{
    struct snapshot_pages *p = &store->set[set];
    const uint64_t generation = store->now.generation;
    int rc = generation_file(store, generation, set, true, false, &p->table);
    bool creates = rc == ERR_NOT_FOUND;

    if (creates) {
        rc = generation_file(store, generation, set, true, true, &p->table);
        rc = rc ? rc : snapshot_table_write(p, &store->now, set);
        rc = rc ? rc : env_file_sync(p->table);
    }
    if (rc == 0 && set == SNAPSHOT_LOAD && !p->pages) {
        rc = generation_file(store, generation, set, false, false, &p->pages);
        creates |= rc == ERR_NOT_FOUND;
        if (rc == ERR_NOT_FOUND)
            rc = generation_file(store, generation, set, false, true, &p->pages);
    }
    return rc == 0 && creates ? env_dir_sync(store->env, store->dir) : rc;
}

int snapshot_files_acquire(struct snapshot_store *store)
{
    if (store->files == SNAPSHOT_FILES_HELD)
        return 0;
    int rc = snapshot_records_open(store);
    if (rc == 0 && store->now.number == 0)
        rc = directories_sync(store);
    for (unsigned i = 0; rc == 0 && store->now.number && i < SNAPSHOT_SET_COUNT; i++)
        rc = set_acquire(store, (enum snapshot_set)i);
    /* The open found equal records, and wrote nothing. */
    if (rc == 0 && store->files == SNAPSHOT_FILES_UNSETTLED) {
        rc = env_file_sync(store->record[COPY_A]);
        rc = rc ? rc : snapshot_record_write(store, COPY_B);
    }
    if (rc)
        snapshot_files_release(store);
    else
        snapshot_files_phase_set(store, SNAPSHOT_FILES_HELD);
    return snapshot_store_poison(store, rc);
}

bool snapshot_store_is_clean(const struct snapshot_store *store)
{
    return store && store->files == SNAPSHOT_FILES_RELEASED && !store->poisoned;
}

/* ---- bytes of the journal -------------------------------------------------------------------- */

static uint8_t *window_data(struct snapshot_store *store)
{
    if (!store->window.data)
        store->window.data =
            mem_must_alloc(SNAPSHOT_BUF_BYTES + SNAPSHOT_FRAME_HEAD + SNAPSHOT_PAGE_MAX);
    return store->window.data;
}

void snapshot_window_begin(struct snapshot_store *store, uint64_t offset)
{
    store->window.offset = offset;
    store->window.len = 0;
}

int snapshot_window_flush(struct snapshot_store *store)
{
    struct snapshot_window *w = &store->window;

    ASSERT(store->update.phase == SNAPSHOT_UPDATING); /* a sealed journal never changes */
    int rc = w->len ? env_file_write(store->journal, w->data, w->len, w->offset) : 0;
    w->offset += w->len;
    w->len = 0;
    return rc;
}

int snapshot_journal_sync(struct snapshot_store *store)
{
    struct snapshot_window *w = &store->window;
    const int rc = env_file_sync(store->journal);

    if (rc == 0)
        return 0;
    snapshot_window_begin(store, 0);
    for (;;) { /* writes each byte again, so that the sync of the next start covers it */
        uint8_t *bytes = window_data(store);
        size_t got = 0;
        if (env_file_read(store->journal, bytes, SNAPSHOT_BUF_BYTES, w->offset, &got) != 0)
            break;
        if (got == 0 || env_file_write(store->journal, bytes, got, w->offset) != 0)
            break;
        w->offset += got;
    }
    return rc;
}

int snapshot_window_put(struct snapshot_store *store, const void *src, size_t len)
{
    struct snapshot_window *w = &store->window;

    ASSERT(len <= SNAPSHOT_FRAME_HEAD + SNAPSHOT_PAGE_MAX);
    ASSERT(w->len < SNAPSHOT_BUF_BYTES);
    if (len)
        memcpy(window_data(store) + w->len, src, len);
    w->len += len;
    return w->len >= SNAPSHOT_BUF_BYTES ? snapshot_window_flush(store) : 0;
}

int snapshot_window_get(struct snapshot_store *store, uint64_t offset, size_t len,
                        const uint8_t **out)
{
    struct snapshot_window *w = &store->window;

    ASSERT(len <= SNAPSHOT_FRAME_HEAD + SNAPSHOT_PAGE_MAX);
    /* The buffer would hold unwritten frames. */
    ASSERT(store->update.phase != SNAPSHOT_UPDATING);
    if (offset < w->offset || offset + len > w->offset + w->len) {
        w->offset = offset;
        w->len = 0;
        int rc =
            env_file_read(store->journal, window_data(store), SNAPSHOT_BUF_BYTES, offset, &w->len);
        if (rc)
            return rc;
    }
    *out = len <= w->len ? w->data + (offset - w->offset) : NULL;
    return 0;
}

void snapshot_window_free(struct snapshot_store *store)
{
    mem_free(store->window.data);
    store->window = (struct snapshot_window){0};
}
