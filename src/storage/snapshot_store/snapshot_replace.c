/* snapshot_replace.c — replaces the main file by that of a load. No page is copied: the existing
 * files get names of the next generation, and a new record selects that generation.
 *
 *   add names: H.main = G.load;  H.keys = G.keys;  H.load = new
 *              ─► sync the directory
 *   record.a, sync, record.b, sync ─► remove the names of G
 *
 * If a crash occurs before the new record is durable, the next open removes the names of H,
 * otherwise those of G. */
#include "snapshot_store_int.h"
#include <stdio.h>

enum { COPY_BYTES = 256 * 1024 };

struct replacing {
    struct snapshot_store *store;
    uint64_t generation; /* H in the diagram above */
    struct snapshot_pages set[SNAPSHOT_SET_COUNT];
    struct snapshot_head head;
    uint8_t *state;
};

/* ---- names ----------------------------------------------------------------------------------- */

/* Used if the file system does not support a second name for a file. */
static int copy(struct env *e, const char *from, const char *to)
{
    struct env_file *source = NULL, *target = NULL;
    int rc = env_file_open(e, from, ENV_FILE_READONLY, &source);

    if (rc == 0)
        rc = env_file_open(e, to, ENV_FILE_CREATE, &target);
    if (rc == 0) {
        uint8_t *bytes = mem_must_alloc(COPY_BYTES);
        size_t got = COPY_BYTES;
        rc = env_file_truncate(target, 0);
        for (uint64_t at = 0; rc == 0 && got == COPY_BYTES; at += got) {
            rc = env_file_read(source, bytes, COPY_BYTES, at, &got);
            if (rc == 0 && got)
                rc = env_file_write(target, bytes, got, at);
        }
        mem_free(bytes);
        rc = rc ? rc : env_file_sync(target);
    }
    env_file_close(source);
    env_file_close(target);
    return rc;
}

/* Give the current file of set `from` the name of set `to` in the next generation; table: its
 * checksum table. */
static int set_name_give(struct replacing *r, enum snapshot_set to, enum snapshot_set from,
                         bool table)
{
    char old_name[SNAPSHOT_NAME_MAX], new_name[SNAPSHOT_NAME_MAX];

    ASSERT(r->generation != r->store->now.generation);
    snapshot_set_name(old_name, r->store->now.generation, from, table);
    snapshot_set_name(new_name, r->generation, to, table);
    char *old_path = snapshot_path_of(r->store, old_name),
         *new_path = snapshot_path_of(r->store, new_name);
    int rc = env_file_remove(r->store->env, new_path);
    if (rc == 0 || rc == ERR_NOT_FOUND) {
        rc = env_file_link(r->store->env, old_path, new_path);
        if (rc == ERR_NOT_SUPPORTED)
            rc = copy(r->store->env, old_path, new_path);
    }
    mem_free(old_path);
    mem_free(new_path);
    return rc;
}

static int set_give(struct replacing *r, enum snapshot_set to, enum snapshot_set from)
{
    int rc = set_name_give(r, to, from, false);
    if (rc == 0)
        rc = set_name_give(r, to, from, true);
    /* A file may be open only once: open it again under the new name. */
    env_file_close(r->store->set[from].pages);
    env_file_close(r->store->set[from].table);
    r->store->set[from].pages = r->store->set[from].table = NULL;
    return rc ? rc : snapshot_set_open(r->store, r->generation, to, false, &r->set[to]);
}

/* ---- the complete replacement ---------------------------------------------------------------- */

static int files_make(struct replacing *r)
{
    struct snapshot_metadata *m = &r->head.metadata;
    int rc = set_give(r, SNAPSHOT_KEYS, SNAPSHOT_KEYS);

    m->set[SNAPSHOT_MAIN] = m->set[SNAPSHOT_LOAD];
    m->set[SNAPSHOT_LOAD].page_bytes = m->set[SNAPSHOT_LOAD].page_count = 0;
    if (rc == 0)
        rc = set_give(r, SNAPSHOT_MAIN, SNAPSHOT_LOAD);
    if (rc == 0)
        rc =
            snapshot_set_open(r->store, r->generation, SNAPSHOT_LOAD, true, &r->set[SNAPSHOT_LOAD]);
    return rc ? rc : env_dir_sync(r->store->env, r->store->dir);
}

static void sums_move(struct snapshot_pages *to, struct snapshot_pages *from)
{
    ASSERT(!to->sums);
    to->sums = from->sums;
    to->written = from->written;
    from->sums = from->written = NULL;
}

/* The new files are durable: write the record. */
static int record_switch(struct replacing *r)
{
    struct snapshot_store *store = r->store;
    uint64_t old = store->now.generation;

    ASSERT(r->head.number == store->now.number + 1);
    ASSERT(r->head.metadata.set[SNAPSHOT_LOAD].page_count == 0);
    sums_move(&r->set[SNAPSHOT_KEYS], &store->set[SNAPSHOT_KEYS]);
    sums_move(&r->set[SNAPSHOT_MAIN], &store->set[SNAPSHOT_LOAD]);
    r->set[SNAPSHOT_LOAD].sums = mem_must_zalloc(sizeof(uint32_t));
    snapshot_sources_ended(store);
    snapshot_generation_close(store->set);
    memcpy(store->set, r->set, sizeof(store->set));
    memset(r->set, 0, sizeof(r->set));
    snapshot_store_now_set(store, &r->head, r->state);
    r->state = NULL;
    return snapshot_records_switch(store, old);
}

/* Undo files_make: remove the new names, open the old files again. */
static int files_discard(struct replacing *r)
{
    int rc = 0;

    snapshot_generation_close(r->set);
    snapshot_generation_remove(r->store, r->generation);
    mem_free(r->state);
    for (unsigned i = SNAPSHOT_KEYS; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        if (!r->store->set[i].table)
            rc = snapshot_set_open(r->store, r->store->now.generation, (enum snapshot_set)i, false,
                                   &r->store->set[i]);
    return rc;
}

int snapshot_replace(struct snapshot_store *store, const struct snapshot_metadata *m)
{
    struct replacing r = {.store = store, .head = store->now};

    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    ASSERT(store->now.number != 0);
    ASSERT(!snapshot_is_damaged(store));
    ASSERT(store->update.phase == SNAPSHOT_STORE_IDLE);
    ASSERT(!store->database.read);
    ASSERT(m->index > store->now.metadata.index);
    ASSERT(store->now.metadata.set[SNAPSHOT_LOAD].page_count > 0);
    int rc = snapshot_files_acquire(store);
    if (rc)
        return rc == ERR_NOSPC ? rc : snapshot_store_poison(store, ERR_IO);
    r.generation = store->now.generation + 1;
    if (store->sink) /* the snapshot that is being received will use that generation */
        r.generation++;
    r.head.number++;
    r.head.generation = r.generation;
    r.head.tracked_from = m->index; /* the table of the load says nothing about the old main set */
    r.head.metadata.index = m->index;
    r.head.metadata.term = m->term;
    r.head.metadata.state = m->state;
    r.head.earlier_from = r.head.earlier_to = 0;
    r.head.state_crc = crc32c(0, m->state.data, m->state.len);
    r.state = mem_must_alloc(m->state.len);
    if (m->state.len)
        memcpy(r.state, m->state.data, m->state.len);
    rc = files_make(&r);
    if (rc) {
        bool back = files_discard(&r) == 0;
        return rc == ERR_NOSPC && back ? rc : snapshot_store_poison(store, ERR_IO);
    }
    return snapshot_store_poison(store, record_switch(&r) ? ERR_IO : 0);
}
