/* snapshot_sink_install.c — makes a completely received snapshot the stored one, in one of two ways.
 * After a crash the open finds the old snapshot or the new one.
 *
 *   patch       received pages ─► journal ─► seal ─► existing files ─► records
 *   new files   other pages ─► incoming files ─► names of the next generation ─► sync ─► records */
#include "snapshot_store_int.h"

#include <rq/sqlite_lock.h>

/* Reads a page into sink->page, from where the sink has it. */
static int page_get(struct snapshot_sink *sink, unsigned i, uint32_t number)
{
    uint8_t have = sink->got[i].have[number - 1];
    bool read = false;

    if (have == SNAPSHOT_INCOMING)
        read = snapshot_incoming_read(sink, i, number);
    else if (have == SNAPSHOT_IN_STORE)
        read = snapshot_page_salvage(sink->store, (enum snapshot_set)i, number, sink->page);

    if (!read || crc32c(0, sink->page, sink->got[i].page_bytes) != sink->set[i].sums[number - 1])
        return ERR_CANCELED;
    return 0;
}

static int failure(int rc, struct err_text *why)
{
    return err_set(why, rc, "%s",
                   rc == ERR_CANCELED ? "the files of this node have changed during the transfer"
                                      : err_text_of(rc));
}

/* ---- patch ----------------------------------------------------------------------------------- */

static int set_journal(struct snapshot_sink *sink, unsigned i)
{
    int rc = 0;

    for (uint32_t n = 1; rc == 0 && n <= sink->head.metadata.set[i].page_count; n++) {
        if (sink->got[i].have[n - 1] == SNAPSHOT_IN_STORE)
            continue;
        rc = page_get(sink, i, n);
        if (rc == 0)
            rc = snapshot_update_page(sink->store, (enum snapshot_set)i, n, sink->page);
    }
    return rc;
}

int snapshot_sink_seal(struct snapshot_sink *sink, struct err_text *why)
{
    struct snapshot_store *store = sink->store;

    ASSERT(snapshot_sink_is_patch(sink));
    int rc = snapshot_can_be_patched(store)
                 ? snapshot_update_begin_patch(store, &sink->head.metadata)
                 : ERR_CANCELED;
    if (rc)
        return failure(rc, why);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = set_journal(sink, i);
    if (rc == 0)
        rc = snapshot_update_seal(store);
    if (rc && rc != ERR_IO)
        snapshot_update_drop(store);
    if (rc)
        return failure(rc, why);
    PROBE(SNAPSHOT_PATCHED, true);
    snapshot_sink_end(sink); /* this frees at least the space by which the files grow */
    return 0;
}

/* The lock keeps other processes from reading pages of two versions. */
static int live_open(struct snapshot_store *store)
{
    struct env_file **file = &store->set[SNAPSHOT_MAIN].pages;
    int rc = *file ? 0 : env_file_protect(store->env, store->main_path, false);

    if (rc == 0 && !*file)
        rc = env_file_open(store->env, store->main_path, 0, file);
    if (rc || !store->keeps)
        return rc;
    rc = env_file_protect(store->env, store->main_path, true);
    return rc ? rc : sqlite_lock_exclude_others(*file);
}

int snapshot_patch_apply(struct snapshot_store *store)
{
    bool done = false;

    ASSERT(!store->database.read);
    int rc = store->live ? live_open(store) : 0;
    if (rc == 0)
        rc = snapshot_update_apply(store, UINT64_MAX, &done);
    ASSERT(rc || done);
    return rc;
}

/* ---- new files ------------------------------------------------------------------------------- */

int snapshot_sink_fill(struct snapshot_sink *sink, uint64_t bytes_max, bool *all,
                       struct err_text *why)
{
    uint64_t bytes = 0;

    ASSERT(!snapshot_sink_is_patch(sink));
    *all = false;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        while (sink->got[i].filled < sink->head.metadata.set[i].page_count) {
            if (bytes >= bytes_max)
                return 0;
            uint32_t number = ++sink->got[i].filled;
            if (sink->got[i].have[number - 1] == SNAPSHOT_INCOMING)
                continue;
            PROBE(SNAPSHOT_FILLED, bytes == 0);
            int rc = page_get(sink, i, number);
            if (rc == 0)
                rc = snapshot_incoming_write(sink, i, number, sink->page);
            if (rc)
                return failure(rc, why);
            bytes += sink->got[i].page_bytes;
        }
    }
    *all = true;
    return 0;
}

/* Renames the incoming file of set i to the new generation, and creates an empty checksum table. A
 * power failure during the rename may lose both names, which is harmless: no record refers to the
 * file yet. */
static int set_name_give(struct snapshot_sink *sink, unsigned i)
{
    struct snapshot_store *store = sink->store;
    char name[SNAPSHOT_NAME_MAX];

    snapshot_set_name(name, sink->generation, (enum snapshot_set)i, false);
    char *from = snapshot_incoming_path(store, i), *to = snapshot_path_of(store, name);
    env_file_close(sink->set[i].pages);
    sink->set[i].pages = NULL;
    int rc = env_file_rename(store->env, from, to);
    mem_free(from);
    mem_free(to);
    if (rc == 0)
        rc = snapshot_file_open(store, name, 0, &sink->set[i].pages);
    snapshot_set_name(name, sink->generation, (enum snapshot_set)i, true);
    if (rc == 0)
        rc = snapshot_file_open(store, name, ENV_FILE_CREATE, &sink->set[i].table);
    return rc ? rc : env_file_truncate(sink->set[i].table, 0);
}

int snapshot_sink_finalize(struct snapshot_sink *sink)
{
    struct snapshot_store *store = sink->store;

    if (store->poisoned)
        return ERR_IO;
    ASSERT(sink->phase == SNAPSHOT_SINK_COMPLETE);
    sink->head.earlier_from = sink->head.earlier_to = 0;
    sink->generation = (store->now.number ? store->now.generation : 1) + 1;
    sink->head.is_v1 = false;
    sink->head.parent_index = 0;
    sink->head.tracked_from = sink->head.metadata.index;
    int rc = snapshot_files_acquire(store);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        uint64_t page_bytes = sink->head.metadata.set[i].page_bytes;
        uint32_t count = sink->head.metadata.set[i].page_count;
        ASSERT(count <= sink->got[i].high);
        ASSERT(sink->got[i].in_store == 0 || sink->got[i].filled == count);
        sink->set[i].written = mem_must_zalloc(mem_array_bytes(count, sizeof(uint32_t)));
        rc = set_name_give(sink, i);
        if (rc == 0)
            rc = env_file_truncate(sink->set[i].pages, page_bytes * count);
        if (rc == 0)
            rc = snapshot_table_write(&sink->set[i], &sink->head, i);
    }
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = snapshot_set_sync(&sink->set[i]);
    if (rc == 0)
        rc = env_dir_sync(store->env, store->dir);
    if (rc == 0)
        snapshot_sink_phase_set(sink, SNAPSHOT_SINK_SETTLED);
    return rc == ERR_NOSPC ? rc : snapshot_store_poison(store, rc);
}

int snapshot_sink_install(struct snapshot_sink *sink)
{
    struct snapshot_store *store = sink->store;
    uint64_t old = store->now.number ? store->now.generation : 1;

    ASSERT(sink->phase == SNAPSHOT_SINK_SETTLED);
    ASSERT(sink->head.metadata.index >= store->now.metadata.index);
    ASSERT(store->update.phase != SNAPSHOT_UPDATING);
    ASSERT(sink->generation != old);
    if (store->poisoned) {
        snapshot_sink_end(sink);
        return ERR_IO;
    }
    /* A sealed update of the old snapshot is obsolete: its number is not the next one any more. */
    snapshot_update_fini(store);
    snapshot_sources_ended(store);
    snapshot_generation_close(store->set);
    memcpy(store->set, sink->set, sizeof(store->set));
    memset(sink->set, 0, sizeof(sink->set));
    if (snapshot_is_damaged(store))
        snapshot_condition_set(store, SNAPSHOT_USABLE);
    sink->head.number = store->now.number + 1;
    sink->head.generation = sink->generation;
    sink->generation = 0;
    snapshot_store_now_set(store, &sink->head, sink->state);
    sink->state = NULL;
    int rc = snapshot_records_switch(store, old);
    snapshot_sink_end(sink);
    return snapshot_store_poison(store, rc ? ERR_IO : 0);
}
