/* db_backing.c — reads and writes the bytes of one SQLite file. The file is in memory (chunks that
 * are never moved), or an env file. The functions db_files_* share a file between threads: they use
 * the disk without the mutex, through a copy of the struct.
 *
 * db_config.tag is stored in reserved bytes of the header, which SQLite ignores. Only other
 * processes see it: reads return the bytes that were written. */
#include "db_int.h"
#include <rq/env_meter.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/mem_region.h>

/* Offsets in the header, https://sqlite.org/fileformat2.html §1.3. */
enum { WRITE_VERSION_AT = 18, TAG_AT = 72, TAG_END = 80, LIBRARY_AT = 96, HEADER_END = 100 };

static uint64_t tag_of(const uint8_t *header, uint64_t tag)
{
    return tag ^ crc32c(0, header, TAG_AT);
}

/* One write, so that a crash leaves no header without the tag. */
static int tagged_write(struct db_backing *s, const void *src, size_t len)
{
    uint8_t *copy = mem_alloc(len);

    if (!copy)
        return ERR_NOMEM;
    memcpy(copy, src, len);
    s->untagged = get_u64(copy + TAG_AT);
    put_u64(copy + TAG_AT, tag_of(copy, s->tag));
    int rc = env_meter_write(s->file, copy, len, 0);
    mem_free(copy);
    return rc;
}

enum db_file_origin db_file_origin(struct env *e, const char *path, uint64_t tag)
{
    static const char magic[] = "SQLite format 3";
    uint8_t header[HEADER_END] = {0};
    struct env_file *f = NULL;
    size_t got = 0;
    int library = 0;

    int rc = env_file_open(e, path, ENV_FILE_READONLY, &f);
    rc = rc ? rc : env_file_read(f, header, sizeof(header), 0, &got);
    env_file_close(f);
    if (rc != 0 || tag == 0)
        return DB_FILE_FOREIGN;
    uint64_t found = get_u64(header + TAG_AT);
    if (found == tag_of(header, tag))
        return DB_FILE_TAGGED;
    /* The first page has no tag in the WAL, but the version of the library that wrote it. */
    for (int i = LIBRARY_AT + 1; i < HEADER_END; i++)
        library = library << 8 | header[i];
    bool from_wal = header[WRITE_VERSION_AT] == 2 && library == SQLITE_VERSION_NUMBER;
    const bool lacks_header = memcmp(header, magic, sizeof(magic)) != 0;
    if (found != 0 || from_wal || lacks_header)
        return DB_FILE_UNCLEAR;
    return DB_FILE_FOREIGN;
}

static int store_reserve(struct db_backing *s, uint64_t size)
{
    size_t need = (size_t)((size + STORE_CHUNK_BYTES - 1) / STORE_CHUNK_BYTES);

    ASSERT(!s->file);
    ASSERT(s->chunk_count <= s->chunk_cap);
    if (need > s->chunk_cap) {
        uint8_t **grown =
            mem_realloc(s->chunks, mem_array_bytes(need + need / 2, sizeof(uint8_t *)));
        if (!grown)
            return ERR_NOMEM;
        s->chunks = grown;
        s->chunk_cap = need + need / 2;
    }
    while (s->chunk_count < need) {
        uint8_t *chunk = mem_region_zalloc(STORE_CHUNK_BYTES);
        if (!chunk)
            return ERR_NOMEM;
        s->chunks[s->chunk_count++] = chunk;
    }
    return 0;
}

/* Copies between `bytes` and a file in memory. out: from the file to `bytes`. */
static void store_copy(struct db_backing *s, uint8_t *bytes, size_t len, uint64_t offset, bool out)
{
    ASSERT(offset + len <= (uint64_t)s->chunk_count * STORE_CHUNK_BYTES);
    while (len) {
        size_t at = (size_t)(offset % STORE_CHUNK_BYTES);
        size_t n = STORE_CHUNK_BYTES - at < len ? STORE_CHUNK_BYTES - at : len;
        uint8_t *chunk = s->chunks[offset / STORE_CHUNK_BYTES];
        if (out)
            memcpy(bytes, chunk + at, n);
        else
            memcpy(chunk + at, bytes, n);
        bytes += n;
        offset += n;
        len -= n;
    }
}

/* Reads as the context of the thread demands. With cached_only, a read that needs the disk fails. With
 * disk_waits, that counter is odd while such a read waits. */
static int file_read(struct env_file *file, void *dst, size_t len, uint64_t offset, size_t *got)
{
    struct db_exec_context *c = db_exec_context();
    int rc = c->cached_only || c->disk_waits ? env_file_read_cached(file, dst, len, offset)
                                             : ERR_NOT_SUPPORTED;

    *got = len;
    if (rc == 0 || c->cached_only)
        return rc;
    if (rc == ERR_NOT_SUPPORTED) {
        c->disk_waits = NULL;
        return env_meter_read(file, dst, len, offset, got);
    }
    atomic_uint *waits = c->disk_waits;
    atomic_fetch_add(waits, 1);
    rc = env_meter_read(file, dst, len, offset, got);
    atomic_fetch_add(waits, 1);
    return rc;
}

int db_backing_read(struct db_backing *s, void *dst, size_t len, uint64_t offset, size_t *got)
{
    ASSERT(s->exists);
    *got = 0;
    if (s->read) {
        const uint64_t available = offset < s->size ? s->size - offset : 0;
        *got = available < len ? (size_t)available : len;
        return *got ? s->read(s->read_ctx, dst, *got, offset) : 0;
    }
    if (s->file) {
        int rc = file_read(s->file, dst, len, offset, got);
        if (rc == 0 && s->tag && offset == 0 && *got >= TAG_END)
            put_u64((uint8_t *)dst + TAG_AT, s->untagged);
        return rc;
    }
    ASSERT(s->size <= (uint64_t)s->chunk_count * STORE_CHUNK_BYTES);
    if (offset >= s->size)
        return 0;
    *got = s->size - offset < len ? (size_t)(s->size - offset) : len;
    store_copy(s, dst, *got, offset, true);
    return 0;
}

int db_backing_write(struct db_backing *s, const void *src, size_t len, uint64_t offset)
{
    int rc;

    ASSERT(!s->read);
    if (s->file && s->tag && offset == 0 && len >= TAG_END)
        rc = tagged_write(s, src, len);
    else if (s->file)
        rc = env_meter_write(s->file, src, len, offset);
    else
        rc = store_reserve(s, offset + len);
    if (rc)
        return rc;
    if (!s->file)
        store_copy(s, (uint8_t *)(uintptr_t)src, len, offset, false);
    if (offset + len > s->size)
        s->size = offset + len;
    return 0;
}

int db_backing_truncate(struct db_backing *s, uint64_t size)
{
    ASSERT(!s->read);
    if (s->file) {
        int rc = env_meter_truncate(s->file, size);
        if (rc == 0)
            s->size = size;
        return rc;
    }
    if (size > s->size) {
        int rc = store_reserve(s, size);
        if (rc)
            return rc;
        s->size = size;
        return 0;
    }
    size_t keep = (size_t)((size + STORE_CHUNK_BYTES - 1) / STORE_CHUNK_BYTES);
    ASSERT(keep <= s->chunk_count);
    while (s->chunk_count > keep)
        mem_region_free(s->chunks[--s->chunk_count]);
    /* Bytes after the end must be zeros when the file grows again. */
    if (keep && size % STORE_CHUNK_BYTES)
        memset(s->chunks[keep - 1] + size % STORE_CHUNK_BYTES, 0,
               STORE_CHUNK_BYTES - size % STORE_CHUNK_BYTES);
    s->size = size;
    return 0;
}

int db_backing_open(struct db_files *files, struct db_backing *s)
{
    char path[DB_SLOT_PATH_BYTES];
    int rc = 0;

    sqlite3_mutex_enter(files->mutex);
    bool on_disk = files->on_disk && s != &files->stores[DB_SLOT_JOURNAL];
    if (!s->exists && on_disk)
        rc = env_file_open(files->env, db_backing_path(files, s, path), ENV_FILE_CREATE, &s->file);
    if (rc == 0 && !s->exists)
        s->exists = true;
    sqlite3_mutex_leave(files->mutex);
    return rc;
}

void db_backing_drop(struct db_backing *s)
{
    ASSERT(!s->file || s->chunk_count == 0);
    if (s->file)
        env_file_close(s->file);
    for (size_t i = 0; i < s->chunk_count; i++)
        mem_region_free(s->chunks[i]);
    mem_free(s->chunks);
    memset(s, 0, sizeof(*s));
}

const char *db_backing_path(const struct db_files *f, const struct db_backing *s,
                            char out[DB_SLOT_PATH_BYTES])
{
    (void)snprintf(out, DB_SLOT_PATH_BYTES, "%s%s", f->path,
                   s == &f->stores[DB_SLOT_WAL] ? "-wal" : "");
    return out;
}

/* ---- files that several threads use ---------------------------------------------------------- */

int db_files_read_and_unlock(struct db_files *f, enum db_slot slot, void *dst, size_t len,
                             uint64_t offset, size_t *got)
{
    struct db_backing s = f->stores[slot];

    if (s.file)
        sqlite3_mutex_leave(f->mutex);
    int rc = db_backing_read(&s, dst, len, offset, got);
    if (!s.file)
        sqlite3_mutex_leave(f->mutex);
    return rc;
}

int db_files_change(struct db_files *f, enum db_slot slot, const void *src, size_t len,
                    uint64_t offset)
{
    sqlite3_mutex_enter(f->mutex);
    struct db_backing copy = f->stores[slot], *s = copy.file ? &copy : &f->stores[slot];
    if (copy.file)
        sqlite3_mutex_leave(f->mutex);
    int rc = src ? db_backing_write(s, src, len, offset) : db_backing_truncate(s, offset);
    if (copy.file) {
        sqlite3_mutex_enter(f->mutex);
        f->stores[slot].size = copy.size;
        f->stores[slot].untagged = copy.untagged;
    }
    sqlite3_mutex_leave(f->mutex);
    return rc;
}

int db_files_write(struct db_files *f, enum db_slot slot, const void *src, size_t len,
                   uint64_t offset)
{
    sqlite3_mutex_enter(f->writing[slot]);
    int rc = db_files_change(f, slot, src, len, offset);
    sqlite3_mutex_leave(f->writing[slot]);
    return rc;
}

int db_files_truncate(struct db_files *f, enum db_slot slot, uint64_t size)
{
    return db_files_write(f, slot, NULL, 0, size);
}

static bool main_is_in_pool(const struct db_files *f)
{
    return db_files_are_replicated(f) && !f->stores[DB_SLOT_MAIN].file;
}

uint64_t db_files_main_bytes(const struct db_files *f)
{
    return main_is_in_pool(f) ? (uint64_t)db_wal_published(f).page_count * DB_PAGE_BYTES
                              : f->stores[DB_SLOT_MAIN].size;
}

uint64_t db_files_wal_bytes(const struct db_files *f)
{
    const struct db_page_table *t = &f->wal.table;
    const uint64_t bytes = ((uint64_t)t->in_pool + t->in_spill_file - t->retained) * DB_PAGE_BYTES;

    if (!db_files_are_replicated(f))
        return f->stores[DB_SLOT_WAL].size;
    return main_is_in_pool(f) ? bytes - min_u64(bytes, db_files_main_bytes(f)) : bytes;
}

uint64_t db_files_bytes(struct db_files *f)
{
    sqlite3_mutex_enter(f->mutex);
    const uint64_t bytes = db_files_main_bytes(f) + db_files_wal_bytes(f);
    sqlite3_mutex_leave(f->mutex);
    return bytes;
}
