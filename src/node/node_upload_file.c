/* node_upload_file.c — the jobs of a load (node_upload.c): they store the received file, check it,
 * convert it to a database with this node's page size, and read that back in chunks.
 *
 * The next start removes the files of a crashed process. */
#include "node_upload_int.h"
#include <rq/util/crc.h>

enum { SPACE_CHECK_BYTES = 16 * 1024 * 1024, HOLE_BYTES = 4096, GUNZIP_BYTES = 256 * 1024 };

void node_upload_paths(const struct node *n, char *body, char *pages, size_t cap)
{
    (void)snprintf(body, cap, "%s/rqlite-load-body", n->dir);
    (void)snprintf(pages, cap, "%s/rqlite-load-pages", n->dir);
}

void node_upload_remove_leftovers(struct node *n)
{
    char body[DB_PATH_MAX + 32], pages[DB_PATH_MAX + 32];

    node_upload_paths(n, body, pages, sizeof(body));
    /* If this fails, the file is removed before the next load. */
    (void)!env_file_remove(n->env, body);
    (void)!env_file_remove(n->env, pages);
}

void node_upload_close_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    env_file_close(u->file);
    u->file = NULL;
    node_upload_remove_leftovers(u->node);
}

/* Checks if the disk has space for so many bytes more. */
static int space_check(struct node_upload *u, uint64_t bytes)
{
    uint64_t free_bytes = 0, need = bytes + LIMIT_DISK_RESERVE_BYTES;

    int rc = env_disk_free(u->node->env, u->node->dir, &free_bytes);
    if (rc)
        return err_set(&u->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    u->space_checked = u->written;
    u->spare_bytes = free_bytes - need;
    if (free_bytes >= need)
        return 0;
    return err_set(&u->why, ERR_NOSPC, "loading needs %llu MB of free disk space, there are %llu",
                   (unsigned long long)(need >> 20), (unsigned long long)(free_bytes >> 20));
}

/* Returns the disk space that the chunks need in addition to the received file. */
static uint64_t chunks_bytes(const struct node_upload *u, uint64_t bytes)
{
    return u->punches ? 0 : bytes;
}

static int probe_holes(struct node_upload *u)
{
    int rc = env_file_truncate(u->file, HOLE_BYTES);

    if (rc == 0)
        u->punches = env_file_punch(u->file, 0, HOLE_BYTES) == 0;
    return rc ? rc : env_file_truncate(u->file, 0);
}

void node_upload_open_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    ASSERT(!u->file);
    node_upload_remove_leftovers(u->node);
    u->rc =
        env_file_open(u->node->env, u->body_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &u->file);
    if (u->rc == 0)
        u->rc = probe_holes(u);
    if (u->rc == 0)
        u->rc = space_check(u, u->config.bytes + chunks_bytes(u, u->config.bytes));
    if (u->rc && u->why.text[0] == '\0')
        (void)err_set(&u->why, u->rc, "%s: %s", u->body_path, err_text_of(u->rc));
}

/* Appends bytes to u->file. They no longer count as free space. */
static void file_append(struct node_upload *u, struct slice bytes)
{
    bool announced = u->config.bytes && !u->gunzip && u->state == UPLOAD_WRITING;

    ASSERT(u->written <= LIMIT_LOAD_BYTES);
    ASSERT(u->space_checked <= u->written);
    if (bytes.len == 0)
        return;
    if (bytes.len > LIMIT_LOAD_BYTES - u->written)
        u->rc = err_set(&u->why, ERR_INVALID, "the database is larger than the limit");
    else if (u->written - u->space_checked >= SPACE_CHECK_BYTES)
        u->rc = space_check(u, announced ? 0 : chunks_bytes(u, u->written));
    if (u->rc)
        return;
    u->rc = env_file_write(u->file, bytes.data, bytes.len, u->written);
    u->written += bytes.len;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "a file in %s cannot be written: %s", u->node->dir,
                      err_text_of(u->rc));
}

static void decompress(struct node_upload *u, struct slice bytes)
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

void node_upload_write_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    struct slice bytes = buf_slice(&u->bytes);

    ASSERT(u->file);
    if (u->written == 0 && !u->gunzip && gzip_is_start(bytes) && !(u->gunzip = gunzip_new()))
        u->rc = ERR_NOMEM;
    else if (u->gunzip)
        decompress(u, bytes);
    else
        file_append(u, bytes);
}

/* Reads len bytes of u->file into u->bytes. */
static void file_read(struct node_upload *u, uint64_t offset, size_t len)
{
    size_t got = 0;

    buf_reset(&u->bytes, len);
    uint8_t *to = buf_reserve(&u->bytes, len);
    u->rc = len == 0 ? 0 : to ? env_file_read(u->file, to, len, offset, &got) : ERR_NOMEM;
    if (u->rc == 0 && got != len)
        u->rc = ERR_IO;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "the file that was received cannot be read: %s",
                      err_text_of(u->rc));
    else
        buf_commit(&u->bytes, len);
}

void node_upload_check_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    const struct slice magic = slice_str("SQLite format");

    ASSERT(u->last);
    file_read(u, 0, u->written < magic.len ? (size_t)u->written : magic.len);
    u->is_text = !slice_equal(buf_slice(&u->bytes), magic);
    u->pass_text = u->is_text && u->config.text && u->written <= u->node->config.load.text_bytes;
    if (u->rc == 0 && u->pass_text)
        file_read(u, 0, (size_t)u->written);
    env_file_close(u->file);
    u->file = NULL;
    if (u->rc == 0 && !u->is_text)
        u->rc = db_import_check(u->node->env, u->body_path, u->node->config.db.memory_bytes / 2,
                                &u->file_facts, &u->why);
    u->total = u->file_facts.bytes;
}

void node_upload_copy_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    ASSERT(u->copy_index > 0);
    if (!u->file)
        u->rc = env_file_open(u->node->env, u->pages_path, ENV_FILE_CREATE, &u->file);
    if (u->rc == 0)
        file_append(u, buf_slice(&u->bytes));
}

void node_upload_execute_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    ASSERT(!u->pass_text);
    env_file_close(u->file);
    u->file = NULL;
    u->rc = space_check(u, 0);
    if (u->rc)
        return;
    uint64_t bytes = u->written + u->spare_bytes / (u->punches ? 1 : 2);
    u->dump.bytes_max = bytes < LIMIT_LOAD_BYTES ? bytes : LIMIT_LOAD_BYTES;
    u->rc = db_import_dump(u->node->env, &u->dump, &u->total, &u->why);
    /* If this fails, the file is removed at the end. */
    (void)!env_file_remove(u->node->env, u->body_path);
}

void node_upload_rewrite_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    ASSERT(!u->is_text);
    u->rc = space_check(u, u->total);
    if (u->rc == 0)
        u->rc = db_import_rewrite(u->node->env, u->body_path, u->pages_path, &u->total, &u->why);
    /* If this fails, the file is removed at the end. */
    if (u->rc == 0)
        (void)!env_file_remove(u->node->env, u->body_path);
}

void node_upload_read_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    uint64_t left = u->total - u->sent;
    size_t max = u->node->config.load.chunk_bytes, len = left < max ? (size_t)left : max;
    const char *path = u->is_text || u->file_facts.rewrite ? u->pages_path : u->body_path;

    ASSERT(u->sent < u->total);
    ASSERT(u->checksum.bytes == u->sent); /* each chunk is read once, in order */
    if (!u->file && (u->rc = env_file_open(u->node->env, path, 0, &u->file)) != 0)
        (void)err_set(&u->why, u->rc, "%s: %s", path, err_text_of(u->rc));
    if (u->rc == 0)
        file_read(u, u->sent, len);
    if (u->rc)
        return;
    uint8_t *to = u->bytes.data + u->bytes.start;
    if (u->punches && env_file_punch(u->file, u->sent, len) != 0)
        u->punches = false; /* continue without, if there is enough space */
    if (u->sent == 0)
        db_import_prepare(to, len);
    u->digest = crc32c(u->digest, to, len);
    db_checksum_add(&u->checksum, slice_of(to, len));
}
