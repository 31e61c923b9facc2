/* mount_disk.c — the files of a replica between two uses. Nothing is synced while it is open,
 * because the cluster has all commits. NAME.version exists only after an orderly close, and says
 * which version NAME.pages has. Without it, programs may have seen a later state, so the pages only
 * shorten the next copy. */
#include "mount_int.h"

#include <rq/util/crc.h>
#include <stdio.h>

/* NAME.version: a reply to SYNC (rq/wire/pages.h), u8 uses_journal, u32 crc32c. */
enum { VERSION_BYTES_MAX = 64, TRAILER_BYTES = 5, VERIFY_PAGES = 64 };

static const char *const suffixes[] = {
    [MOUNT_MAIN] = "pages", [MOUNT_WAL] = "frames", [MOUNT_JOURNAL] = "journal"};

struct path {
    char text[4200];
};

static struct path path_of(const struct mount *m, const char *name, const char *suffix)
{
    struct path p;

    (void)snprintf(p.text, sizeof(p.text), "%s/%s.%s", m->config.directory, name, suffix);
    return p;
}

uint64_t replica_stored_bytes(struct mount *m, const char *name)
{
    struct env_file_facts facts;

    mount_leave(m);
    int rc = env_file_stat(m->config.env, path_of(m, name, suffixes[MOUNT_MAIN]).text, &facts);
    mount_enter(m);
    return rc ? 0 : facts.size;
}

/* Opens the files, with an empty WAL and journal. It reads NAME.version into `out`, and removes
 * that file durably before any page can change. Called without the mutex. */
static int files_open(struct replica *r, struct buf *out)
{
    const struct mount *m = r->mount;
    const struct path version = path_of(m, r->name, "version");
    struct err_text why;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i <= MOUNT_JOURNAL; i++)
        if (suffixes[i])
            rc = env_file_open(m->config.env, path_of(m, r->name, suffixes[i]).text,
                               ENV_FILE_CREATE, &r->files[i]);
    rc = rc ? rc : env_file_truncate(r->files[MOUNT_WAL], 0);
    rc = rc ? rc : env_file_truncate(r->files[MOUNT_JOURNAL], 0);
    if (rc == 0 && env_file_load(m->config.env, version.text, out, &why) != ERR_NOT_FOUND)
        rc = env_file_remove(m->config.env, version.text);
    return rc ? rc : env_dir_sync(m->config.env, m->config.directory);
}

/* Computes the checksum of each stored page. If together they are the version v, the replica is
 * complete. Damage is no error, because the next update repairs it. */
static int pages_verify(struct replica *r, const struct wire_version *v)
{
    uint8_t *pages = mem_alloc(VERIFY_PAGES * PAGE);
    uint64_t sum = 0;
    int rc = pages ? page_read(r, 1, false, r->first) : ERR_NOMEM;

    for (uint32_t i = 0; rc == 0 && i < v->page_count; i++) {
        if (i % VERIFY_PAGES == 0)
            rc = replica_read(r, MOUNT_MAIN, pages, VERIFY_PAGES * PAGE, (uint64_t)i * PAGE);
        if (rc)
            break;
        r->pages[i + 1].crc = crc32c(0, pages + i % VERIFY_PAGES * PAGE, PAGE);
        sum += wire_page_share(i + 1, r->pages[i + 1].crc);
    }
    if (rc == 0 && sum == v->sum) {
        r->is_complete = true;
        r->version = *v;
        memcpy(pages, r->first, PAGE);
        header_for_programs(r, pages, v->page_count);
        rc = page_write(r, 1, pages);
    } else if (rc == 0) {
        (void)replica_fail(r, 0, "the replica is damaged, and will be compared with the cluster");
    }
    mem_free(pages);
    return rc;
}

/* Returns false if the content of NAME.version is missing or damaged. */
static bool version_parse(struct slice s, struct wire_pages_reply *out)
{
    if (s.len <= TRAILER_BYTES)
        return false;
    if (crc32c(0, s.data, s.len - 4) != get_u32(s.data + s.len - 4))
        return false;
    return wire_pages_reply_get(slice_of(s.data, s.len - TRAILER_BYTES), WIRE_PAGES_SYNC, out) == 0;
}

int replica_load(struct replica *r)
{
    struct wire_pages_reply stored;
    struct buf file;

    buf_init(&file, VERSION_BYTES_MAX);
    mount_leave(r->mount);
    int rc = files_open(r, &file);
    mount_enter(r->mount);
    r->cache.page_count = (uint32_t)(replica_stored_bytes(r->mount, r->name) / PAGE);
    rc = rc ? rc : pages_reserve(r, r->cache.page_count);
    const struct slice s = buf_slice(&file);
    if (rc == 0 && version_parse(s, &stored) && stored.version.page_count == r->cache.page_count) {
        r->uses_journal = s.data[s.len - TRAILER_BYTES];
        rc = pages_verify(r, &stored.version);
    }
    buf_fini(&file);
    return rc ? replica_fail(r, rc, "the replica cannot be opened: %s", err_text_of(rc)) : 0;
}

/* Syncs the pages, and then writes NAME.version. Called without the mutex. */
static int version_write(const struct replica *r)
{
    const struct mount *m = r->mount;
    struct env_file *f = NULL;
    struct buf file;
    uint8_t crc[4];

    buf_init(&file, VERSION_BYTES_MAX);
    wire_pages_reply_put(&file, &(struct wire_pages_reply){.version = r->version});
    int rc = buf_append_byte(&file, r->uses_journal);
    put_u32(crc, rc ? 0 : crc32c(0, file.data, buf_len(&file)));
    rc = buf_append(&file, crc, sizeof(crc));
    rc = rc ? rc : env_file_sync(r->files[MOUNT_MAIN]);
    if (rc == 0)
        rc = env_file_open(m->config.env, path_of(m, r->name, "version").text, ENV_FILE_CREATE, &f);
    rc = rc ? rc : env_file_write(f, file.data, buf_len(&file), 0);
    rc = rc ? rc : env_file_sync(f);
    env_file_close(f);
    buf_fini(&file);
    return rc ? rc : env_dir_sync(m->config.env, m->config.directory);
}

void replica_save(struct replica *r)
{
    const struct mount *m = r->mount;
    const bool is_dropped = r->refusal == ERR_NO_DATABASE;
    bool is_whole = r->is_complete && !r->is_suspect && !is_dropped;

    ASSERT(r->busy);
    ASSERT(r->phase == REPLICA_CLOSING);
    if (is_whole) /* the file gets all commits, and the first page as the cluster has it */
        is_whole = wal_copy(r, r->wal.committed) == 0 && page_write(r, 1, r->first) == 0;
    mount_leave(m);
    int rc = is_whole ? version_write(r) : 0;
    if (is_dropped)
        (void)!env_file_remove(m->config.env, path_of(m, r->name, "version").text);
    for (size_t i = 0; i <= MOUNT_JOURNAL; i++) {
        env_file_close(r->files[i]);
        if (suffixes[i] && (i != MOUNT_MAIN || is_dropped))
            (void)!env_file_remove(m->config.env, path_of(m, r->name, suffixes[i]).text);
    }
    mount_enter(m);
    if (rc)
        (void)replica_fail(r, rc, "the replica could not be saved: %s", err_text_of(rc));
}
