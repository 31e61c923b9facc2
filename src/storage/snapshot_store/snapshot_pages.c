/* snapshot_pages.c — reads and writes the pages of a set. They are in a file of the stored
 * snapshot, or in a live database file; the database opens the latter, and this module uses the
 * functions of struct snapshot_live.
 *
 * After a restart in the other mode, or after a snapshot was received, the main file may be in the
 * wrong directory. It is moved by adding the new name durably, then removing the old one: on some
 * file systems a rename that is interrupted by a power failure can leave a file without a name. */
#include "snapshot_store_int.h"
#include <rq/env_meter.h>

#include <rq/util/endian.h>
#include <stdio.h>

enum { KEPT_PATH_MAX = 4096 + 32 };

/* Returns true if only the database may open the file of this set (store->database). */
static bool is_borrowed(const struct snapshot_store *store, enum snapshot_set set)
{
    return set == SNAPSHOT_MAIN && store->live && !store->set[SNAPSHOT_MAIN].pages;
}

static int pages_read(struct snapshot_store *store, enum snapshot_set set, void *dst, size_t len,
                      uint64_t offset, size_t *got)
{
    if (!is_borrowed(store, set))
        return env_meter_read(store->set[set].pages, dst, len, offset, got);
    return store->database.read(store->database.ctx, dst, len, offset, got);
}

static void place_name(const struct snapshot_store *store, enum snapshot_set set, char *out,
                       size_t out_size)
{
    char name[SNAPSHOT_NAME_MAX];

    snapshot_set_name(name, store->now.generation, set, false);
    if (set == SNAPSHOT_MAIN && store->live)
        (void)snprintf(out, out_size, "%s", store->main_path);
    else
        (void)snprintf(out, out_size, "%s/%s", store->dir, name);
}

/* The page is not synced: a crash can only bring the damage back. */
static bool page_repair(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                        void *dst)
{
    const uint32_t crc = store->set[set].sums[number - 1];
    const size_t bytes = store->now.metadata.set[set].page_bytes;

    if (is_borrowed(store, set))
        return store->database.repair &&
               store->database.repair(store->database.ctx, number, crc, dst) == 0;
    if (set == SNAPSHOT_LOAD || !store->fetch ||
        !store->fetch(store->fetch_ctx, set, number, crc, dst) ||
        env_file_write(store->set[set].pages, dst, bytes, (uint64_t)(number - 1) * bytes))
        return false;
    env_warn(store->env, "repair", "repaired page %u in %s from another node: it was damaged",
             number, store->dir);
    return true;
}

int snapshot_page_read(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                       void *dst, struct err_text *why)
{
    enum { READ_ATTEMPTS = 2 }; /* a passing fault is no damage */
    uint32_t bytes = store->now.metadata.set[set].page_bytes;
    uint64_t offset = (uint64_t)(number - 1) * bytes;
    char name[192];
    size_t got = 0;

    ASSERT(number >= 1);
    ASSERT(number <= store->now.metadata.set[set].page_count);
    if (snapshot_is_damaged(store))
        return err_set(why, ERR_CORRUPT, "%s: the entire snapshot is damaged", store->dir);
    if (snapshot_is_applying(store) || (is_borrowed(store, set) && !store->database.read))
        return ERR_BUSY;
    place_name(store, set, name, sizeof(name));
    for (int i = 0; i < READ_ATTEMPTS; i++) {
        if (pages_read(store, set, dst, bytes, offset, &got) == 0)
            break;
        got = 0;
    }
    const bool is_intact =
        got == bytes && crc32c(0, dst, bytes) == store->set[set].sums[number - 1];
    if (!is_intact && !page_repair(store, set, number, dst))
        return err_set(why, ERR_CORRUPT, "%s: offset %llu: page %u is damaged", name,
                       (unsigned long long)offset, number);
    return 0;
}

/* The file is opened for each page, so that no handle is left when a database opens it. */
static int closed_read(struct snapshot_store *store, enum snapshot_set set, void *dst, size_t len,
                       uint64_t offset, size_t *got)
{
    char path[KEPT_PATH_MAX];
    struct env_file *f = NULL;

    place_name(store, set, path, sizeof(path));
    int rc = env_file_open(store->env, path, ENV_FILE_READONLY, &f);
    if (rc == 0)
        rc = env_meter_read(f, dst, len, offset, got);
    env_file_close(f);
    return rc;
}

bool snapshot_page_salvage(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                           uint8_t *dst)
{
    uint32_t bytes = store->now.metadata.set[set].page_bytes;
    bool open = store->set[set].pages || (is_borrowed(store, set) && store->database.read);
    size_t got = 0;

    ASSERT(number >= 1);
    if (number > store->now.metadata.set[set].page_count)
        return false;
    const uint64_t offset = (uint64_t)(number - 1) * bytes;
    const int rc = open ? pages_read(store, set, dst, bytes, offset, &got)
                        : closed_read(store, set, dst, bytes, offset, &got);
    if (rc || got != bytes)
        return false;
    return store->condition == SNAPSHOT_BAD_TABLES ||
           crc32c(0, dst, bytes) == store->set[set].sums[number - 1];
}

const uint32_t *snapshot_sums(const struct snapshot_store *store, enum snapshot_set set)
{
    return store->set[set].sums;
}

int snapshot_pages_write(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                         const void *bytes, size_t len)
{
    ASSERT(snapshot_is_sealed(store));
    ASSERT(len == store->update.head.metadata.set[set].page_bytes);
    if (!is_borrowed(store, set))
        return env_file_write(store->set[set].pages, bytes, len, (uint64_t)(number - 1) * len);
    ASSERT(store->database.write);
    return store->database.write(store->database.ctx, number, bytes, len);
}

int snapshot_pages_sync(struct snapshot_store *store, enum snapshot_set set)
{
    ASSERT(snapshot_is_sealed(store));
    return is_borrowed(store, set) ? store->database.finalize(store->database.ctx, 0)
                                   : env_file_sync(store->set[set].pages);
}

/* Most databases have no keys and no load, so most updates need not sync those files. */
static bool is_untouched(const struct snapshot_store *store, const struct snapshot_metadata *m,
                         unsigned i)
{
    if (i == SNAPSHOT_MAIN || store->update.set[i].changed)
        return false;
    if (m->set[i].page_count != store->now.metadata.set[i].page_count)
        return false;
    if (i == SNAPSHOT_KEYS)
        return store->now.number != 0; /* the first update has created the files */
    return m->set[i].page_count == 0;
}

int snapshot_pages_finalize(struct snapshot_store *store, const struct snapshot_metadata *m)
{
    int rc = 0;

    ASSERT(store->update.phase == SNAPSHOT_WRITTEN);
    if (!snapshot_load_is_adopted(store))
        store->set[SNAPSHOT_LOAD].adopted_id = 0;
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        uint64_t bytes = (uint64_t)m->set[i].page_bytes * m->set[i].page_count;
        /* The file may also grow: SQLite's lock page can be the last one. */
        if (is_borrowed(store, (enum snapshot_set)i))
            rc = store->database.finalize(store->database.ctx, bytes);
        else if (store->set[i].adopted_id == 0)
            rc = env_file_truncate(store->set[i].pages, bytes);
        if (rc == 0)
            rc = env_file_truncate(store->set[i].table,
                                   (uint64_t)snapshot_table_sectors(&store->update.head, i) *
                                       SNAPSHOT_SECTOR);
    }
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        if (!is_untouched(store, m, i))
            rc = snapshot_set_sync(&store->set[i]);
    return rc;
}

/* ---- location of the main file --------------------------------------------------------------- */

void snapshot_live_begin(struct snapshot_store *store, const struct snapshot_live *live)
{
    ASSERT(store->live);
    ASSERT(!store->set[SNAPSHOT_MAIN].pages);
    ASSERT(!store->database.read);
    store->database = *live;
    struct env_file_facts facts;
    store->live_inode = env_file_stat(store->env, store->main_path, &facts) == 0 ? facts.inode : 0;
}

void snapshot_live_end(struct snapshot_store *store)
{
    store->database = (struct snapshot_live){.read = NULL};
}

/* Adds a name to a file. If the file system does not support that, renames it. */
static int second_name(struct snapshot_store *store, const char *from, const char *to)
{
    struct env_file_facts source, target;

    /* A crash during a move in the other direction has left both names. Only `to` is known to be
     * durable, so it must not be removed. */
    const bool replaces = env_file_stat(store->env, to, &target) == 0;
    if (replaces && env_file_stat(store->env, from, &source) == 0 && source.inode == target.inode)
        return 0;
    /* The operator may have chosen who can read the file. */
    int rc = replaces ? env_file_copy_mode(store->env, from, to) : 0;
    if (rc == 0)
        rc = env_file_remove(store->env, to);
    if (rc && rc != ERR_NOT_FOUND)
        return rc;
    rc = env_file_link(store->env, from, to);
    return rc == ERR_NOT_SUPPORTED ? env_file_rename(store->env, from, to) : rc;
}

static int place_change(struct snapshot_store *store, const char *own)
{
    const char *from = store->live ? own : store->main_path,
               *to = store->live ? store->main_path : own;
    int rc = second_name(store, from, to);

    if (rc == 0)
        rc = store->live ? snapshot_parent_sync(store->env, store->main_path)
                         : env_dir_sync(store->env, store->dir);
    if (rc == 0)
        rc = env_file_protect(store->env, to, false);
    /* If a power failure restores the old name, the next start moves the file again: both names
     * refer to one file. */
    if (rc == 0)
        rc = env_file_remove(store->env, from);
    if (rc == ERR_NOT_FOUND) /* the file was renamed */
        rc = 0;
    /* The removal of main_path must be durable nevertheless. If that name came back after another
     * generation has replaced the file, it would look like the file of a user. */
    if (rc || store->live)
        return rc;
    return snapshot_parent_sync(store->env, from);
}

int snapshot_place_move(struct snapshot_store *store, uint64_t generation)
{
    char name[SNAPSHOT_NAME_MAX];
    struct env_file_facts own_facts, placed;

    ASSERT(!store->database.read);
    ASSERT(!store->set[SNAPSHOT_MAIN].pages);
    if (!store->main_path)
        return 0;
    snapshot_set_name(name, generation, SNAPSHOT_MAIN, false);
    char *own = snapshot_path_of(store, name);
    bool has_own = env_file_stat(store->env, own, &own_facts) == 0;
    bool has_placed = env_file_stat(store->env, store->main_path, &placed) == 0;
    /* If both names exist and the files differ, the file at main_path is not the snapshot's. */
    bool placed_is_own = has_placed && (!has_own || own_facts.inode == placed.inode);
    bool moves = store->live ? has_own : placed_is_own;
    int rc = moves ? place_change(store, own) : 0;
    mem_free(own);
    return rc;
}

bool snapshot_own_is_there(struct snapshot_store *store, uint64_t generation,
                           struct env_file_facts *facts)
{
    char name[SNAPSHOT_NAME_MAX];

    snapshot_set_name(name, generation, SNAPSHOT_MAIN, false);
    char *own = snapshot_path_of(store, name);
    int rc = env_file_stat(store->env, own, facts);
    mem_free(own);
    return rc == 0;
}

/* Returns true if the header of that file or of its WAL allows for a table, or cannot be read. The
 * WAL of a node has no header. */
static bool may_have_tables(struct env *e, const char *path, const char *wal, uint64_t size)
{
    enum { NEW_PAGE_BYTES = 4096 };
    uint8_t header[2][18] = {{0}};
    const char *paths[2] = {path, wal};

    for (unsigned i = 0; i < 2; i++) {
        struct env_file *f = NULL;
        size_t got = 0;
        int rc = env_file_open(e, paths[i], ENV_FILE_READONLY, &f);
        if (rc == 0)
            rc = env_file_read(f, header[i], sizeof(header[i]), 0, &got);
        env_file_close(f);
        if (rc != 0 && rc != ERR_NOT_FOUND)
            return true;
    }
    /* The first page has only the schema. Its size: https://sqlite.org/fileformat2.html §1.3.2. A
     * power failure can leave the first page of a new node without its header. */
    uint64_t page_bytes = get_be16(header[0] + 16);
    return size > (page_bytes < 512 ? NEW_PAGE_BYTES : page_bytes) || header[1][0] != 0;
}

static int name_add(struct env *e, const char *from, const char *to)
{
    int rc = env_file_link(e, from, to);

    if (rc == ERR_NOT_SUPPORTED)
        rc = env_file_rename(e, from, to);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* Gives a database and its WAL their new names, durably. An interrupted start may have given either
 * name already. */
static int names_add(struct env *e, const char *path, const char *wal, const char *kept)
{
    char kept_wal[KEPT_PATH_MAX + 8];
    struct env_file_facts facts;
    const bool has_wal = env_file_stat(e, wal, &facts) == 0;
    const bool is_new = env_file_stat(e, kept, &facts) != 0;

    (void)snprintf(kept_wal, sizeof(kept_wal), "%s-wal", kept);
    if (is_new && has_wal)
        (void)!env_file_remove(e, kept_wal); /* left by a crash, or missing */
    int rc = env_file_stat(e, kept_wal, &facts) == 0 ? 0 : name_add(e, wal, kept_wal);
    if (rc == 0 && is_new)
        rc = name_add(e, path, kept);
    /* With hard links the WAL was not renamed, so this one would belong to another database. */
    if (rc == 0 && is_new && !has_wal && env_file_stat(e, path, &facts) == 0)
        (void)!env_file_remove(e, kept_wal);
    return rc ? rc : snapshot_parent_sync(e, kept);
}

int snapshot_file_keep(struct env *e, const char *path, struct err_text *why)
{
    char wal[KEPT_PATH_MAX], kept[KEPT_PATH_MAX];
    struct env_file_facts facts, other;
    bool was_kept = false; /* by an earlier start */

    (void)snprintf(wal, sizeof(wal), "%s-wal", path);
    if (env_file_stat(e, path, &facts) != 0 || !may_have_tables(e, path, wal, facts.size))
        return 0;
    for (unsigned long long number = facts.inode; !was_kept; number++) {
        (void)snprintf(kept, sizeof(kept), "%s.kept-%llu", path, number);
        if (env_file_stat(e, kept, &other) != 0)
            break;
        was_kept = other.inode == facts.inode;
    }
    int rc = names_add(e, path, wal, kept);
    if (rc)
        return err_set(why, rc,
                       "%.200s may not be the database of this node, and cannot be kept under "
                       "another name: %s. Move it away",
                       path, err_text_of(rc));
    if (was_kept)
        return 0;
    env_error(e, "store",
              "%s is damaged or is not the database of this node. It is kept as %s: remove that "
              "file, or load it with POST /boot or POST /db/load",
              path, kept);
    return 0;
}

bool snapshot_main_is_there(struct snapshot_store *store)
{
    struct env_file_facts facts;
    return env_file_stat(store->env, store->main_path, &facts) == 0;
}

int snapshot_main_inspect(struct snapshot_store *store, bool trusted)
{
    ASSERT(store->now.number != 0);
    store->now.main = (struct env_file_facts){.size = 0};
    return store->live && trusted ? env_file_stat(store->env, store->main_path, &store->now.main)
                                  : 0;
}

int snapshot_records_switch(struct snapshot_store *store, uint64_t old_generation)
{
    ASSERT(list_empty(&store->sends));
    ASSERT(!snapshot_is_damaged(store));
    if (snapshot_main_inspect(store, true))
        store->now.main = (struct env_file_facts){.size = 0}; /* it is missing */
    const int rc = snapshot_records_save(store);
    if (rc == 0)
        snapshot_generation_remove(store, old_generation);
    return rc;
}

bool snapshot_main_is_known(struct snapshot_store *store)
{
    struct env_file_facts facts;
    const struct env_file_facts *recorded = &store->now.main;

    return env_file_stat(store->env, store->main_path, &facts) == 0 &&
           facts.size == recorded->size && facts.inode == recorded->inode &&
           facts.changed_ns == recorded->changed_ns;
}

/* Returns the first of these pages with a wrong checksum. If all are valid: the number after the
 * last one. */
static uint32_t first_bad(const struct snapshot_store *store, enum snapshot_set set,
                          uint32_t number, struct slice pages)
{
    uint32_t bytes = store->now.metadata.set[set].page_bytes;

    ASSERT(number - 1 + pages.len / bytes <= store->now.metadata.set[set].page_count);
    for (; pages.len >= bytes; pages = slice_of(pages.data + bytes, pages.len - bytes)) {
        if (crc32c(0, pages.data, bytes) != store->set[set].sums[number - 1])
            break;
        number++;
    }
    return number;
}

int snapshot_pages_verify(struct snapshot_store *store, enum snapshot_set set, struct err_text *why)
{
    uint32_t bytes = store->now.metadata.set[set].page_bytes,
             count = store->now.metadata.set[set].page_count;
    uint8_t *pages = mem_must_alloc(SNAPSHOT_BUF_BYTES);
    int rc = 0;

    ASSERT(!snapshot_is_applying(store));
    for (uint32_t n = 1, step = SNAPSHOT_BUF_BYTES / (bytes ? bytes : 1); rc == 0 && n <= count;) {
        size_t len = (size_t)(count - n + 1 < step ? count - n + 1 : step) * bytes, got = 0;
        uint32_t next = n;
        if (pages_read(store, set, pages, len, (uint64_t)(n - 1) * bytes, &got) == 0)
            next = first_bad(store, set, n, slice_of(pages, got));
        if (next < n + len / bytes) /* snapshot_page_read sets the error text */
            rc = snapshot_page_read(store, set, next++, pages, why);
        n = next;
    }
    mem_free(pages);
    return rc;
}

struct env_file *snapshot_main_take(struct snapshot_store *store)
{
    struct env_file *file = store->set[SNAPSHOT_MAIN].pages;

    ASSERT(store->live);
    store->set[SNAPSHOT_MAIN].pages = NULL;
    return file;
}

int snapshot_place_finalize(struct snapshot_store *store, struct err_text *why)
{
    ASSERT(store->live);
    ASSERT(!store->database.read);
    env_file_close(snapshot_main_take(store));
    int rc = snapshot_files_acquire(store);
    rc = rc ? rc : snapshot_place_move(store, store->now.generation);
    if (rc == ERR_NOSPC)
        return err_set(why, rc, "%s: %s", store->main_path, err_text_of(rc));
    if (rc == 0)
        rc = snapshot_main_inspect(store, true);
    if (rc == 0)
        rc = snapshot_records_save(store);
    return rc ? err_set(why, ERR_IO, "%s: the received database cannot replace it: %s",
                        store->main_path, err_text_of(rc))
              : 0;
}
