/* node_load_file.c — the jobs of a load (node_load.c): they store the received file, check it,
 * convert it to a database with this node's page size, and read that back in chunks.
 *
 * The next start removes the files of a crashed process. */
#include "node_load_int.h"
#include <rq/db/erase.h>
#include <rq/db/memory.h>
#include <rq/node/upload.h>
#include <rq/snapshot_store.h>
#include <rq/util/crc.h>

enum { SPACE_CHECK_BYTES = 16 * 1024 * 1024, GUNZIP_BYTES = 256 * 1024 };

#define FILE_PREFIX "rqlite-load-"

void node_load_paths(const struct node *n, uint32_t place, char *body, char *pages, size_t cap)
{
    /* "%.0u" prints nothing for 0. */
    (void)snprintf(body, cap, "%s/" FILE_PREFIX "body%.0u", n->dir, place);
    (void)snprintf(pages, cap, "%s/" FILE_PREFIX "pages%.0u", n->dir, place);
}

static void files_remove(const struct node *n, uint32_t place)
{
    char body[DB_PATH_MAX + 32], pages[DB_PATH_MAX + 32];

    node_load_paths(n, place, body, pages, sizeof(body));
    /* If this fails, the file is removed before the next load. */
    (void)!env_file_remove(n->env, body);
    (void)!env_file_remove(n->env, pages);
}

void node_upload_path(const struct node *n, uint32_t place, char out[NODE_UPLOAD_PATH_MAX])
{
    ASSERT(place < NODE_UPLOADS);
    (void)snprintf(out, NODE_UPLOAD_PATH_MAX, "%s/" FILE_PREFIX "upload%u", n->dir, place);
}

static void leftover_note(void *found, const char *name)
{
    *(bool *)found |= slice_begins_with(slice_str(name), FILE_PREFIX);
}

void node_load_remove_leftovers(struct node *n)
{
    bool found = false;

    if (env_dir_list(n->env, n->dir, leftover_note, &found) == 0 && !found)
        return;
    for (uint32_t place = 0; place < NODE_LOADS; place++)
        files_remove(n, place);
    for (uint32_t place = 0; place < NODE_UPLOADS; place++) {
        char path[NODE_UPLOAD_PATH_MAX];
        node_upload_path(n, place, path);
        (void)!env_file_remove(n->env, path);
    }
}

struct offer_paths {
    char dir[DB_PATH_MAX + 32], file[DB_PATH_MAX + 96];
};

static void offer_paths_get(const struct node_load *u, struct offer_paths *out)
{
    (void)snprintf(out->dir, sizeof(out->dir), "%s/snapshot", u->database->dir);
    snapshot_load_offer_path(out->dir, u->id, out->file, sizeof(out->file));
}

void node_load_close_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);
    struct offer_paths offer;

    env_file_close(u->file);
    u->file = NULL;
    files_remove(u->node, u->place);
    if (!u->database)
        return;
    offer_paths_get(u, &offer);
    (void)!env_file_remove(u->node->env, offer.file); /* or the next start does */
}

/* Checks if the disk has space for so many bytes more. */
static int space_check(struct node_load *u, uint64_t bytes)
{
    /* A load leaves a third of what it has taken to the other databases (catalog_share_allows). */
    const bool shares = atomic_load(&u->node->is_shared);
    const uint64_t taken = u->written > u->hole_bytes ? u->written - u->hole_bytes : 0;
    const uint64_t for_others = shares ? taken / 3 : 0;
    const uint64_t need = (bytes > for_others ? bytes : for_others) + LIMIT_DISK_RESERVE_BYTES;
    uint64_t free_bytes = 0;

    int rc = env_disk_free(u->node->env, u->node->dir, &free_bytes);
    if (rc)
        return err_set(&u->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    u->space.checked = u->written;
    u->space.spare_bytes = shares ? (free_bytes - need) / 4 * 3 : free_bytes - need;
    if (free_bytes >= need)
        return 0;
    return err_set(&u->why, ERR_NOSPC, "loading needs %llu MB of free disk space, there are %llu",
                   (unsigned long long)(need >> 20), (unsigned long long)(free_bytes >> 20));
}

void node_load_open_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);

    ASSERT(!u->file);
    (void)SHA256_Init(&u->client.sha256);
    files_remove(u->node, u->place);
    u->rc =
        env_file_open(u->node->env, u->body_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &u->file);
    if (u->rc == 0)
        u->rc = space_check(u, u->config.bytes);
    if (u->rc && u->why.text[0] == '\0')
        (void)err_set(&u->why, u->rc, "%s: %s", u->body_path, err_text_of(u->rc));
}

/* Writes at the end of u->file. Zeros up to the end of a page, or of the bytes, become a hole. */
static int sparse_write(struct node_load *u, struct slice bytes)
{
    size_t from = 0;
    int rc = 0;

    for (size_t at = 0, len; rc == 0 && at < bytes.len; at += len) {
        len = WIRE_PAGE_BYTES - (size_t)((u->written + at) % WIRE_PAGE_BYTES);
        if (len > bytes.len - at)
            len = bytes.len - at;
        if (!slice_is_zeros(slice_of(bytes.data + at, len)))
            continue;
        if (from < at)
            rc = env_file_write(u->file, bytes.data + from, at - from, u->written + from);
        from = at + len;
        u->hole_bytes += len;
    }
    if (rc)
        return rc;
    if (from == bytes.len) /* the file ends with a hole */
        return env_file_truncate(u->file, u->written + bytes.len);
    return env_file_write(u->file, bytes.data + from, bytes.len - from, u->written + from);
}

/* Appends bytes to u->file. They no longer count as free space. */
static void file_append(struct node_load *u, struct slice bytes)
{
    ASSERT(u->written <= LIMIT_LOAD_BYTES);
    ASSERT(u->space.checked <= u->written);
    if (bytes.len == 0)
        return;
    if (u->written + bytes.len > u->space.bytes_max)
        u->rc = err_set(&u->why, ERR_INVALID, "the database is larger than the limit");
    else if (u->written - u->space.checked >= SPACE_CHECK_BYTES)
        u->rc = space_check(u, 0);
    if (u->rc)
        return;
    u->rc = sparse_write(u, bytes);
    u->written += bytes.len;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "a file in %s cannot be written: %s", u->node->dir,
                      err_text_of(u->rc));
}

static void decompress(struct node_load *u, struct slice bytes)
{
    struct buf plain;

    buf_init(&plain, GUNZIP_BYTES);
    do {
        buf_truncate(&plain, 0);
        u->rc = gunzip_step(u->gunzip, &bytes, GUNZIP_BYTES, &plain);
        if (u->rc == ERR_INVALID)
            (void)err_set(&u->why, u->rc, "the compressed file is damaged");
        if (u->rc == 0)
            file_append(u, buf_slice(&plain));
    } while (u->rc == 0 && (bytes.len > 0 || buf_len(&plain) > 0));
    buf_fini(&plain);
    if (u->rc == 0 && u->last && !gunzip_is_complete(u->gunzip))
        u->rc = err_set(&u->why, ERR_INVALID, "the compressed file is incomplete");
}

/* Returns false if these are the last bytes, and the file is not the announced one. */
static bool digest_add(struct node_load *u, struct slice bytes)
{
    uint8_t digest[NODE_LOAD_SHA256_BYTES];

    (void)SHA256_Update(&u->client.sha256, bytes.data, bytes.len);
    return !u->last || (SHA256_Final(digest, &u->client.sha256) == 1 &&
                        memcmp(digest, u->config.sha256, sizeof(digest)) == 0);
}

void node_load_write_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);
    struct slice bytes = buf_slice(&u->bytes);

    ASSERT(u->file);
    if (u->config.resumable && !digest_add(u, bytes)) {
        u->rc = err_set(&u->why, ERR_INVALID, "the received file does not match its Repr-Digest");
        return;
    }
    if (u->written == 0 && !u->gunzip && gzip_is_start(bytes)) {
        u->gunzip = gunzip_new();
        if (!u->gunzip) {
            u->rc = ERR_NOMEM;
            return;
        }
    }
    if (u->gunzip)
        decompress(u, bytes);
    else
        file_append(u, bytes);
}

/* Reads len bytes of u->file into u->bytes. */
static void file_read(struct node_load *u, uint64_t offset, size_t len)
{
    size_t got = 0;

    buf_reset(&u->bytes, len);
    uint8_t *to = buf_reserve(&u->bytes, len);
    if (len == 0)
        u->rc = 0;
    else if (!to)
        u->rc = ERR_NOMEM;
    else
        u->rc = env_file_read(u->file, to, len, offset, &got);
    if (u->rc == 0 && got != len)
        u->rc = ERR_IO;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "the file that was received cannot be read: %s",
                      err_text_of(u->rc));
    else
        buf_commit(&u->bytes, len);
}

static struct db_import_limits limits_of(const struct node_load *u)
{
    const struct db_config *c = &u->node->config.db;
    const uint64_t room = u->total + u->space.spare_bytes;

    return (struct db_import_limits){
        .memory_bytes = db_memory_plan(c)->write,
        .cache_bytes = mem_budget_cache_max(c->budget, db_memory_plan(c)->check_cache),
        .timeout_ns = u->long_job.statement_ns,
        .copy_bytes = room < u->space.bytes_max ? room : u->space.bytes_max,
        .real_digits = u->file_facts.settings.real_digits,
        .canceled = &u->canceled};
}

/* Erases the remains of deleted rows, so that a fork does not disclose them. */
static int deleted_erase(struct node_load *u)
{
    const struct db_erase erase = {.path = u->body_path, .limits = limits_of(u)};

    return db_erase_deleted(u->node->env, &erase, &u->file_facts.bytes, &u->why);
}

void node_load_check_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);
    const struct slice magic = slice_str("SQLite format");

    ASSERT(u->last);
    file_read(u, 0, u->written < magic.len ? (size_t)u->written : magic.len);
    u->is_text = !slice_equal(buf_slice(&u->bytes), magic);
    u->pass_text = u->is_text && u->config.text && u->written <= u->node->config.load.text_bytes;
    const struct mem_scope outer = mem_enter(u->target.memory, MEM_LIMITED);
    if (u->rc == 0 && u->pass_text)
        file_read(u, 0, (size_t)u->written);
    env_file_close(u->file);
    u->file = NULL;
    if (u->rc == 0 && !u->is_text)
        u->rc = db_import_check(u->node->env, u->body_path, u->config.checks, limits_of(u),
                                &u->file_facts, &u->why);
    if (u->rc == 0 && u->config.fork.on && !u->config.fork.is_exact)
        u->rc = deleted_erase(u);
    (void)mem_leave(outer);
    u->total = u->file_facts.bytes;
}

void node_load_copy_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);

    ASSERT(u->copy.index > 0);
    if (!u->file)
        u->rc = env_file_open(u->node->env, u->pages_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE,
                              &u->file);
    if (u->rc == 0)
        file_append(u, buf_slice(&u->bytes));
}

void node_load_execute_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);

    ASSERT(!u->pass_text);
    env_file_close(u->file);
    u->file = NULL;
    u->rc = space_check(u, 0);
    if (u->rc)
        return;
    uint64_t bytes = u->written + u->space.spare_bytes;
    u->dump.bytes_max = bytes < u->space.bytes_max ? bytes : u->space.bytes_max;
    const struct mem_scope outer = mem_enter(u->target.memory, MEM_LIMITED);
    u->rc = db_import_dump(u->node->env, &u->dump, &u->total, &u->why);
    (void)mem_leave(outer);
    /* If this fails, the file is removed at the end. */
    (void)!env_file_remove(u->node->env, u->body_path);
}

void node_load_rewrite_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);

    ASSERT(!u->is_text);
    u->rc = space_check(u, u->total);
    const struct mem_scope outer = mem_enter(u->target.memory, MEM_LIMITED);
    if (u->rc == 0)
        u->rc = db_import_rewrite(u->node->env, u->body_path, u->pages_path, limits_of(u),
                                  &u->total, &u->why);
    (void)mem_leave(outer);
    /* If this fails, the file is removed at the end. */
    if (u->rc == 0)
        (void)!env_file_remove(u->node->env, u->body_path);
}

/* Gives the file the exact bytes that the stored snapshot expects, durably. */
static int file_prepare(struct node_load *u, const char *path)
{
    enum { LOCK_PAGE_AT = 0x40000000 }; /* https://sqlite.org/fileformat2.html §1.4 */
    static const uint8_t zeros[WIRE_PAGE_BYTES];
    uint8_t first[WIRE_PAGE_BYTES] = {0};
    struct env_file *f = NULL;
    size_t got = 0;

    int rc = env_file_open(u->node->env, path, 0, &f);
    if (rc == 0)
        rc = env_file_read(f, first, sizeof(first), 0, &got);
    db_import_prepare(first, sizeof(first));
    if (rc == 0)
        rc = env_file_write(f, first, got, 0);
    if (rc == 0 && u->total > LOCK_PAGE_AT)
        rc = env_file_write(f, zeros, sizeof(zeros), LOCK_PAGE_AT);
    if (rc == 0)
        rc = env_file_sync(f);
    env_file_close(f);
    return rc;
}

void node_load_offer_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);
    struct env *e = u->node->env;
    const char *path = u->is_text || u->file_facts.rewrite ? u->pages_path : u->body_path;
    struct offer_paths offer;

    ASSERT(!u->file);
    offer_paths_get(u, &offer);
    int rc = file_prepare(u, path);
    /* If the file cannot be moved there, this node stores the chunks like the others. */
    if (rc == 0 && u->node->config.load.chunk_bytes % WIRE_PAGE_BYTES == 0 &&
        env_file_rename(e, path, offer.file) == 0) {
        path = offer.file;
        rc = env_dir_sync(e, u->node->dir);
        if (rc == 0)
            rc = env_dir_sync(e, offer.dir);
    }
    if (rc == 0)
        rc = env_file_open(e, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &u->file);
    u->rc = rc ? err_set(&u->why, rc, "%.400s: %s", path, err_text_of(rc)) : 0;
}

void node_load_read_run(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);
    uint64_t left = u->total - u->sent;
    size_t max = (size_t)LIMIT_LOAD_WINDOW * u->node->config.load.chunk_bytes,
           len = left < max ? (size_t)left : max;

    ASSERT(u->sent <= u->checksum.bytes);
    if (len == 0) { /* the database will lock this file */
        env_file_close(u->file);
        u->file = NULL;
        return;
    }
    file_read(u, u->sent, len);
    /* After a rewind, the checksums already include the chunks that are read again. */
    const uint64_t counted = u->checksum.bytes - u->sent;
    if (u->rc || counted >= len)
        return;
    const struct slice fresh = slice_of(buf_slice(&u->bytes).data + counted, len - (size_t)counted);
    u->digest = crc32c(u->digest, fresh.data, fresh.len);
    db_checksum_add(&u->checksum, fresh);
}
