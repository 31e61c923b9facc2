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

static void paths_get(const struct node *n, uint32_t place, char *body, char *pages, size_t cap)
{
    /* "%.0u" prints nothing for 0. */
    (void)snprintf(body, cap, "%s/" FILE_PREFIX "body%.0u", n->dir, place);
    (void)snprintf(pages, cap, "%s/" FILE_PREFIX "pages%.0u", n->dir, place);
}

static void files_remove(const struct node *n, uint32_t place)
{
    char body[DB_PATH_MAX + 32], pages[DB_PATH_MAX + 32];

    paths_get(n, place, body, pages, sizeof(body));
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

void load_files_init(struct load_files *f, struct node_load *u)
{
    *f = (struct load_files){.load = u, .bytes = &u->bytes, .if_index = u->config.if_index};
    paths_get(u->node, u->place, f->body_path, f->pages_path, sizeof(f->body_path));
    (void)SHA256_Init(&f->sha256);
}

static void file_close(struct load_files *f)
{
    env_file_close(f->file);
    f->file = NULL;
}

int load_files_close(void *files, struct err_text *)
{
    file_close(files);
    return 0;
}

int load_files_remove(void *files, struct err_text *)
{
    struct load_files *f = files;
    const struct node_load *u = f->load;
    struct offer_paths offer;

    file_close(f);
    files_remove(u->node, u->place);
    if (!u->database)
        return 0;
    offer_paths_get(u, &offer);
    (void)!env_file_remove(u->node->env, offer.file); /* or the next start does */
    return 0;
}

/* Checks if the disk has space for so many bytes more. */
static int space_check(struct load_files *f, uint64_t bytes)
{
    /* A load leaves a third of what it has taken to the other databases (catalog_share_allows). */
    const bool shares = atomic_load(&f->load->node->is_shared);
    const uint64_t taken = f->written > f->hole_bytes ? f->written - f->hole_bytes : 0;
    const uint64_t for_others = shares ? taken / 3 : 0;
    struct disk_room room;

    int rc = disk_room_measure(f->load->node->env, f->load->node->dir, &room);
    if (rc)
        return err_set(&f->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    const uint64_t need = max_u64(bytes, for_others) + room.reserve_bytes;
    const uint64_t free_bytes = room.free_bytes;
    f->space.checked = f->written;
    f->space.spare_bytes = shares ? (free_bytes - need) / 4 * 3 : free_bytes - need;
    if (free_bytes >= need)
        return 0;
    return err_set(&f->why, ERR_NOSPC, "loading needs %llu MB of free disk space, there are %llu",
                   (unsigned long long)(need >> 20), (unsigned long long)(free_bytes >> 20));
}

int load_files_create(void *files, struct err_text *)
{
    struct load_files *f = files;
    const struct node_load *u = f->load;

    ASSERT(!f->file);
    files_remove(u->node, u->place);
    const int rc =
        env_file_open(u->node->env, f->body_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f->file);
    if (rc)
        return err_set(&f->why, rc, "%s: %s", f->body_path, err_text_of(rc));
    return space_check(f, u->config.bytes);
}

/* Writes at the end of f->file. Zeros up to the end of a page, or of the bytes, become a hole. */
static int sparse_write(struct load_files *f, struct slice bytes)
{
    size_t from = 0;
    int rc = 0;

    for (size_t at = 0, len; rc == 0 && at < bytes.len; at += len) {
        len = WIRE_PAGE_BYTES - (size_t)((f->written + at) % WIRE_PAGE_BYTES);
        if (len > bytes.len - at)
            len = bytes.len - at;
        if (!slice_is_zeros(slice_of(bytes.data + at, len)))
            continue;
        if (from < at)
            rc = env_file_write(f->file, bytes.data + from, at - from, f->written + from);
        from = at + len;
        f->hole_bytes += len;
    }
    if (rc)
        return rc;
    if (from == bytes.len) /* the file ends with a hole */
        return env_file_truncate(f->file, f->written + bytes.len);
    return env_file_write(f->file, bytes.data + from, bytes.len - from, f->written + from);
}

/* Appends bytes to f->file. They no longer count as free space. */
static int file_append(struct load_files *f, struct slice bytes)
{
    ASSERT(f->written <= LIMIT_LOAD_BYTES);
    ASSERT(f->space.checked <= f->written);
    if (bytes.len == 0)
        return 0;
    if (f->written + bytes.len > f->bytes_max)
        return err_set(&f->why, ERR_INVALID, "the database is larger than the limit");
    if (f->written - f->space.checked >= SPACE_CHECK_BYTES)
        TRY(space_check(f, 0));
    const int rc = sparse_write(f, bytes);
    if (rc)
        return err_set(&f->why, rc, "a file in %s cannot be written: %s", f->load->node->dir,
                       err_text_of(rc));
    f->written += bytes.len;
    return 0;
}

static int decompress(struct load_files *f, struct slice bytes)
{
    [[gnu::cleanup(buf_fini)]] struct buf plain;

    buf_init(&plain, GUNZIP_BYTES);
    do {
        buf_truncate(&plain, 0);
        const int rc = gunzip_step(f->gunzip, &bytes, GUNZIP_BYTES, &plain);
        if (rc == ERR_INVALID)
            return err_set(&f->why, rc, "the compressed file is damaged");
        TRY(rc);
        TRY(file_append(f, buf_slice(&plain)));
    } while (bytes.len > 0 || buf_len(&plain) > 0);
    if (f->load->client.has_given_all && !gunzip_is_complete(f->gunzip))
        return err_set(&f->why, ERR_INVALID, "the compressed file is incomplete");
    return 0;
}

/* Returns false if these are the last bytes, and the file is not the announced one. */
static bool digest_add(struct load_files *f, struct slice bytes)
{
    uint8_t digest[NODE_LOAD_SHA256_BYTES];

    (void)SHA256_Update(&f->sha256, bytes.data, bytes.len);
    return !f->load->client.has_given_all ||
           (SHA256_Final(digest, &f->sha256) == 1 &&
            memcmp(digest, f->load->config.sha256, sizeof(digest)) == 0);
}

int load_files_receive(void *files, struct err_text *)
{
    struct load_files *f = files;
    const struct slice bytes = buf_slice(f->bytes);

    ASSERT(f->file);
    if (f->load->config.resumable && !digest_add(f, bytes))
        return err_set(&f->why, ERR_INVALID, "the received file does not match its Repr-Digest");
    if (f->written == 0 && !f->gunzip && gzip_is_start(bytes)) {
        f->gunzip = gunzip_new();
        if (!f->gunzip)
            return ERR_NOMEM;
    }
    return f->gunzip ? decompress(f, bytes) : file_append(f, bytes);
}

int load_files_append(void *files, struct err_text *)
{
    struct load_files *f = files;

    return file_append(f, buf_slice(f->bytes));
}

/* Reads len bytes of f->file into f->bytes. */
static int file_read(struct load_files *f, uint64_t offset, size_t len)
{
    size_t got = 0;

    buf_reset(f->bytes, len);
    if (len == 0)
        return 0;
    uint8_t *to = buf_reserve(f->bytes, len);
    int rc = to ? env_file_read(f->file, to, len, offset, &got) : ERR_NOMEM;
    if (rc == 0 && got != len)
        rc = ERR_IO;
    if (rc)
        return err_set(&f->why, rc, "the file that was received cannot be read: %s",
                       err_text_of(rc));
    buf_commit(f->bytes, len);
    return 0;
}

static struct db_import_limits limits_of(const struct load_files *f)
{
    const struct db_config *c = &f->load->node->config.db;
    const uint64_t room = f->total + f->space.spare_bytes;

    return (struct db_import_limits){
        .memory_bytes = db_memory_plan(c)->write,
        .cache_bytes = mem_budget_cache_max(c->budget, db_memory_plan(c)->check_cache),
        .timeout_ns = f->statement_ns,
        .copy_bytes = room < f->bytes_max ? room : f->bytes_max,
        .real_digits = f->facts.settings.real_digits,
        .canceled = &f->load->proc.cancel};
}

/* Erases the remains of deleted rows, so that a fork does not disclose them. */
static int deleted_erase(struct load_files *f)
{
    const struct db_erase erase = {.path = f->body_path, .limits = limits_of(f)};

    return db_erase_deleted(f->load->node->env, &erase, &f->facts.bytes, &f->why);
}

static int content_check(struct load_files *f)
{
    const struct node_load *u = f->load;

    if (f->content == LOAD_SMALL_TEXT)
        TRY(file_read(f, 0, (size_t)f->written));
    file_close(f);
    if (f->content == LOAD_DATABASE)
        TRY(db_import_check(u->node->env, f->body_path, u->config.checks, limits_of(f), &f->facts,
                            &f->why));
    return u->config.fork.on && !u->config.fork.is_exact ? deleted_erase(f) : 0;
}

int load_files_check(void *files, struct err_text *)
{
    struct load_files *f = files;
    const struct node_load *u = f->load;
    const struct slice magic = slice_str("SQLite format");

    TRY(file_read(f, 0, (size_t)min_u64(f->written, magic.len)));
    if (slice_equal(buf_slice(f->bytes), magic))
        f->content = LOAD_DATABASE;
    else if (u->config.text && f->written <= u->node->config.load.text_bytes)
        f->content = LOAD_SMALL_TEXT;
    else
        f->content = LOAD_TEXT;
    const struct mem_scope outer = mem_enter(f->memory, MEM_LIMITED);
    const int rc = content_check(f);
    (void)mem_leave(outer);
    f->total = f->facts.bytes;
    return rc;
}

int load_files_append_copy(void *files, struct err_text *)
{
    struct load_files *f = files;

    ASSERT(f->if_index > 0);
    if (!f->file)
        TRY(env_file_open(f->load->node->env, f->pages_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE,
                          &f->file));
    return file_append(f, buf_slice(f->bytes));
}

int load_files_execute(void *files, struct err_text *)
{
    struct load_files *f = files;
    struct env *e = f->load->node->env;

    ASSERT(f->content == LOAD_TEXT);
    file_close(f);
    TRY(space_check(f, 0));
    f->dump.bytes_max = min_u64(f->written + f->space.spare_bytes, f->bytes_max);
    const struct mem_scope outer = mem_enter(f->memory, MEM_LIMITED);
    const int rc = db_import_dump(e, &f->dump, &f->total, &f->why);
    (void)mem_leave(outer);
    (void)!env_file_remove(e, f->body_path); /* or it is removed at the end */
    return rc;
}

int load_files_rewrite(void *files, struct err_text *)
{
    struct load_files *f = files;
    struct env *e = f->load->node->env;

    ASSERT(f->content == LOAD_DATABASE);
    TRY(space_check(f, f->total));
    const struct mem_scope outer = mem_enter(f->memory, MEM_LIMITED);
    const int rc =
        db_import_rewrite(e, f->body_path, f->pages_path, limits_of(f), &f->total, &f->why);
    (void)mem_leave(outer);
    TRY(rc);
    (void)!env_file_remove(e, f->body_path); /* or it is removed at the end */
    return 0;
}

/* Gives the file the exact bytes that the stored snapshot expects, durably. */
static int file_prepare(struct env *e, const char *path, uint64_t bytes)
{
    enum { LOCK_PAGE_AT = 0x40000000 }; /* https://sqlite.org/fileformat2.html §1.4 */
    static const uint8_t zeros[WIRE_PAGE_BYTES];
    uint8_t first[WIRE_PAGE_BYTES] = {0};
    struct env_file *f = NULL;
    size_t got = 0;

    int rc = env_file_open(e, path, 0, &f);
    if (rc == 0)
        rc = env_file_read(f, first, sizeof(first), 0, &got);
    db_import_prepare(first, sizeof(first));
    if (rc == 0)
        rc = env_file_write(f, first, got, 0);
    if (rc == 0 && bytes > LOCK_PAGE_AT)
        rc = env_file_write(f, zeros, sizeof(zeros), LOCK_PAGE_AT);
    if (rc == 0)
        rc = env_file_sync(f);
    env_file_close(f);
    return rc;
}

int load_files_offer(void *files, struct err_text *)
{
    struct load_files *f = files;
    const struct node *n = f->load->node;
    const char *path = f->content == LOAD_TEXT || f->facts.rewrite ? f->pages_path : f->body_path;
    struct offer_paths offer;

    ASSERT(!f->file);
    offer_paths_get(f->load, &offer);
    int rc = file_prepare(n->env, path, f->total);
    /* If the file cannot be moved there, this node stores the chunks like the others. */
    if (rc == 0 && n->config.load.chunk_bytes % WIRE_PAGE_BYTES == 0 &&
        env_file_rename(n->env, path, offer.file) == 0) {
        path = offer.file;
        rc = env_dir_sync(n->env, n->dir);
        if (rc == 0)
            rc = env_dir_sync(n->env, offer.dir);
    }
    if (rc == 0)
        rc = env_file_open(n->env, path, ENV_FILE_READONLY | ENV_FILE_SHARED, &f->file);
    return rc ? err_set(&f->why, rc, "%.400s: %s", path, err_text_of(rc)) : 0;
}

static int chunk_read(struct load_reader *r, struct buf *entry)
{
    struct load_files *f = r->files;
    const struct node_load *u = f->load;

    TRY(file_read(f, r->at, (size_t)min_u64(f->total - r->at, u->node->config.load.chunk_bytes)));
    const struct wire_load chunk = {.id = u->id,
                                    .at = r->at,
                                    .bytes = buf_slice(f->bytes),
                                    .was_stored = u->config.checks == DB_IMPORT_HEADER};
    /* The checksums already include a chunk that is read again. */
    ASSERT(r->at <= r->checksum.bytes);
    if (r->at == r->checksum.bytes) {
        r->digest = crc32c(r->digest, chunk.bytes.data, chunk.bytes.len);
        db_checksum_add(&r->checksum, chunk.bytes);
    }
    r->at += chunk.bytes.len;
    return wire_cmd_load(entry, WIRE_CMD_LOAD_CHUNK, &chunk);
}

int load_files_read_chunks(void *reader, struct err_text *)
{
    struct load_reader *r = reader;

    for (size_t i = 0; i < LIMIT_LOAD_WINDOW && r->at < r->files->total; i++)
        TRY(chunk_read(r, &r->chunks[i]));
    return 0;
}
