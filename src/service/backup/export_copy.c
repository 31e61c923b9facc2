/* export_copy.c — implements export_copy.h. files_write has the order.
 *
 * The copy is a file, so that neither compression nor a slow server delays the restart of the database's WAL.
 * Compression writes a second file. With encryption, the last of the two is encrypted while it is written.
 *
 * Requests of clients have priority: after each step, the copy pauses for as long as the step took. */
#include "export_copy.h"

#include <rq/env_room.h>
#include <rq/limits.h>
#include <rq/node/export.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>

#include <stdio.h>

enum {
    PAUSE_MAX_MS = 200,
    REQUEST_BYTES_MAX = 1024,
    SPACE_CHECK_BYTES = 16 * 1024 * 1024,
    STEP_BYTES = 1024 * 1024,
    SLICE_BYTES = 8 * 1024, /* are compressed before other threads may get the processor */
    SYNC_BYTES = 2 * 1024 * 1024,
    PART_BYTES_MAX = 4 * STEP_BYTES,
};
/* The node removes files of this kind when it opens its directory (request_backup.c). */
static const char copy_name[] = "rqlite-backup-temp-upload";

struct copy_file {
    char path[EXPORT_COPY_PATH_MAX];
    struct env_file *file; /* NULL: nothing was written yet */
    uint64_t bytes;
};

struct copier {
    struct env_proc *proc;
    struct env *env;
    struct node *node;
    const char *dir;
    const struct objstore_config *settings;
    bool vacuum;

    /* The request to the node. Only a refusal can arrive while a job runs. */
    uint64_t ticket; /* 0: it has ended */
    struct buf part;
    bool has_part, is_last_part;
    int refusal; /* 0: none */
    struct err_text refusal_why;

    struct copy_file plain, packed;
    const struct copy_file *result; /* one of those; NULL: the copy is incomplete */
    struct gzip *gzip;
    struct age_writer *age;
    struct buf packed_part, encrypted_part;
    uint64_t compressed;    /* bytes of `plain` */
    uint64_t checked_bytes; /* in both files, at the last check of the free space */
    uint32_t crc, content_crc;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* Checks that the copy does not use the node's reserve of disk space. */
static int space_check(struct copier *c, struct err_text *why)
{
    const uint64_t written = c->plain.bytes + c->packed.bytes;

    if (written > 0 && written - c->checked_bytes < SPACE_CHECK_BYTES)
        return 0;
    c->checked_bytes = written;
    if (disk_room_spare_at(c->env, c->dir) >= SPACE_CHECK_BYTES)
        return 0;
    return err_set(why, ERR_NOSPC, "a copy of the database does not fit on the disk of %s", c->dir);
}

/* The files need not be durable. But left alone, the kernel would write hundreds of megabytes at once, and
 * syncs of the log would wait for that. */
static int file_append(struct copier *c, struct copy_file *f, struct slice part,
                       struct err_text *why)
{
    const uint64_t offset = f->bytes;

    if (!f->file)
        TRY(env_file_open(c->env, f->path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &f->file));
    TRY(space_check(c, why));
    if (part.len > 0)
        TRY(env_file_write(f->file, part.data, part.len, offset));
    f->bytes += part.len;
    return offset / SYNC_BYTES != f->bytes / SYNC_BYTES ? env_file_sync(f->file) : 0;
}

static void crc_add(uint32_t *crc, struct slice bytes)
{
    if (bytes.len > 0)
        *crc = crc32c(*crc, bytes.data, bytes.len);
}

static int part_encrypt(struct copier *c, struct slice part, bool is_last)
{
    buf_truncate(&c->encrypted_part, 0);
    if (!c->age)
        TRY(age_writer_open(age_random_of(c->env), &c->settings->recipients, &c->encrypted_part,
                            &c->age));
    return age_write(c->age, part, is_last, &c->encrypted_part);
}

/* Appends to the file that will be uploaded. */
static int object_append(struct copier *c, struct copy_file *f, struct slice part, bool is_last,
                         struct err_text *why)
{
    if (c->settings->recipients.count > 0) {
        const int rc = part_encrypt(c, part, is_last);
        if (rc != 0)
            return err_set(why, rc, "cannot encrypt: %s", err_text_of(rc));
        part = buf_slice(&c->encrypted_part);
    }
    crc_add(&c->crc, part);
    return file_append(c, f, part, why);
}

static int part_write(void *copier, struct err_text *why)
{
    struct copier *c = copier;
    const struct slice part = buf_slice(&c->part);

    crc_add(&c->content_crc, part);
    const int rc = c->settings->no_compress
                       ? object_append(c, &c->plain, part, c->is_last_part, why)
                       : file_append(c, &c->plain, part, why);
    if (rc != 0 && why->text[0] == '\0')
        (void)err_set(why, rc, "%s: %s", c->plain.path, err_text_of(rc));
    return rc;
}

/* Compresses the next STEP_BYTES of the plain file into the other one. */
static int part_compress(void *copier, struct err_text *why)
{
    struct copier *c = copier;
    size_t got = 0;

    buf_reset(&c->part, STEP_BYTES);
    buf_reset(&c->packed_part, PART_BYTES_MAX);
    uint8_t *bytes = buf_reserve(&c->part, STEP_BYTES);
    if (!c->gzip)
        c->gzip = gzip_new();
    if (!bytes || !c->gzip)
        return ERR_NOMEM;
    TRY(env_file_read(c->plain.file, bytes, STEP_BYTES, c->compressed, &got));
    if (got == 0)
        return ERR_IO;
    c->compressed += got;
    const bool is_last = c->compressed == c->plain.bytes;
    for (size_t at = 0; at < got; at += SLICE_BYTES) {
        const size_t len = min_u64(got - at, SLICE_BYTES);
        TRY(gzip_add(c->gzip, slice_of(bytes + at, len), is_last && at + len == got,
                     &c->packed_part));
        env_job_computed(c->env, len); /* a byte takes about as long as an instruction of SQLite */
    }
    return object_append(c, &c->packed, buf_slice(&c->packed_part), is_last, why);
}

static void file_close(const struct copier *c, const struct copy_file *f)
{
    env_file_close(f->file);
    if (f != c->result)
        (void)!env_file_remove(c->env, f->path); /* it may not exist */
}

/* Leaves only the result. */
static int copier_close(void *copier, struct err_text *)
{
    struct copier *c = copier;

    file_close(c, &c->plain);
    file_close(c, &c->packed);
    gzip_free(c->gzip);
    age_writer_close(c->age);
    buf_fini(&c->part);
    buf_fini(&c->packed_part);
    buf_fini(&c->encrypted_part);
    return 0;
}

/* ---- in the procedure ------------------------------------------------------------------------ */

static void node_replied(void *copier, const struct node_answer *a)
{
    struct copier *c = copier;

    if (!a->more)
        c->ticket = 0;
    if (a->rc != 0) {
        c->refusal = err_set(&c->refusal_why, a->rc, "%s", text_or(a->text, err_text_of(a->rc)));
    } else {
        buf_reset(&c->part, PART_BYTES_MAX);
        (void)buf_append_slice(&c->part, a->body); /* part_await reports it */
        c->has_part = true;
        c->is_last_part = !a->more;
    }
    env_proc_wake(c->proc);
}

static int request_submit(struct copier *c)
{
    const struct wire_backup want = {.format = c->vacuum ? WIRE_BACKUP_VACUUM : WIRE_BACKUP_BINARY,
                                     .reader = WIRE_BACKUP_FOR_STORE};
    [[gnu::cleanup(buf_fini)]] struct buf payload;

    buf_init(&payload, REQUEST_BYTES_MAX);
    TRY(wire_backup_put(&payload, &want));
    const struct node_request r = {.f = {.kind = WIRE_BACKUP,
                                         .level = WIRE_LEVEL_NONE,
                                         .in_parts = true,
                                         .payload = buf_slice(&payload)}};
    return node_submit(c->node, &r, node_replied, c, &c->ticket);
}

static int part_await(struct copier *c, struct err_text *why)
{
    while (!c->has_part && c->refusal == 0)
        TRY(env_proc_wait(c->proc, ENV_NEVER));
    c->has_part = false;
    if (c->refusal != 0)
        return err_set(why, c->refusal, "%s", c->refusal_why.text);
    return c->part.failed;
}

/* *began_ns: the start of the step that has ended; afterwards that of the next one. */
static int step_pause(struct copier *c, uint64_t *began_ns)
{
    const uint64_t took_ns = env_now_ns(c->env) - *began_ns;

    TRY(env_proc_sleep(c->proc, min_u64(took_ns, PAUSE_MAX_MS * ENV_MS_NS)));
    *began_ns = env_now_ns(c->env);
    return 0;
}

static int plain_write(struct copier *c, struct err_text *why)
{
    uint64_t began_ns = env_now_ns(c->env);

    TRY(request_submit(c));
    for (;;) {
        TRY(part_await(c, why));
        TRY(env_proc_job(c->proc, ENV_LANE_READ, part_write, c, why));
        if (c->is_last_part)
            return 0;
        TRY(step_pause(c, &began_ns));
        if (c->refusal == 0)
            node_request_next_part(c->node, c->ticket);
    }
}

static int packed_write(struct copier *c, struct err_text *why)
{
    uint64_t began_ns = env_now_ns(c->env);

    for (;;) {
        TRY(env_proc_job(c->proc, ENV_LANE_READ, part_compress, c, why));
        if (c->compressed >= c->plain.bytes)
            return 0;
        TRY(step_pause(c, &began_ns));
    }
}

static int files_write(struct copier *c, struct err_text *why)
{
    TRY(plain_write(c, why));
    if (!node_export_position(c->node).leads) {
        env_log(c->env, "uploader", "backup dropped: the new leader uploads the next one");
        return ERR_NOT_LEADER;
    }
    if (!c->settings->no_compress)
        TRY(packed_write(c, why));
    c->result = c->settings->no_compress ? &c->plain : &c->packed;
    return 0;
}

/* c: only with its arguments, up to `vacuum`. */
static int copy_try(struct copier *c, struct export_copy *out, struct err_text *why)
{
    (void)snprintf(c->plain.path, sizeof(c->plain.path), "%s/%s", c->dir, copy_name);
    (void)snprintf(c->packed.path, sizeof(c->packed.path), "%s/%s.gz", c->dir, copy_name);
    buf_init(&c->part, PART_BYTES_MAX);
    buf_init(&c->packed_part, PART_BYTES_MAX);
    buf_init(&c->encrypted_part, 2 * PART_BYTES_MAX);
    why->text[0] = '\0';
    const int rc = files_write(c, why);
    if (c->ticket != 0)
        node_abandon(c->node, c->ticket);
    (void)!env_proc_job_always(c->proc, ENV_LANE_READ, copier_close, c, NULL);
    if (rc != 0)
        return why->text[0] != '\0' ? rc : err_set(why, rc, "%s", err_text_of(rc));
    *out = (struct export_copy){
        .bytes = c->result->bytes, .crc = c->crc, .content_crc = c->content_crc};
    memcpy(out->path, c->result->path, sizeof(out->path));
    return 0;
}

int export_copy_make(struct env_proc *p, struct node *n, const char *dir,
                     const struct objstore_config *settings, struct export_copy *out,
                     struct err_text *why)
{
    const struct copier fresh = {
        .proc = p, .env = p->env, .node = n, .dir = dir, .settings = settings};
    struct copier c = fresh;

    c.vacuum = settings->vacuum;
    const int rc = copy_try(&c, out, why);
    const bool has_vacuum_failed =
        c.vacuum && (c.refusal == ERR_SQL || c.refusal == ERR_NOMEM || c.refusal == ERR_NOSPC);
    if (!has_vacuum_failed || env_proc_is_stopping(p))
        return rc;
    env_warn(p->env, "uploader", "the database default is copied without vacuum: %s",
             c.refusal_why.text);
    c = fresh;
    return copy_try(&c, out, why);
}
